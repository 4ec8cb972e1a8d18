"""A person at the guest's screen, who may not use sudo."""

import re
import time

COMMAND = "strongroom agent answer"
NO_QUESTION = "no question to answer"
SHELL_PROMPT = r"\w+@\S+\$ $"
SECRET_PROMPT = r"(?i:passphrase|PIN|again): ?$"
CTRL_C = "\x03"
# A login waits only seconds for a node, which a slow guest may miss. The agent remembers an outage for a minute.
RETRY_SECONDS = 180


class User:
    def __init__(self, guest, name="ada"):
        self.guest, self.screen, self.name = guest, guest.screen, name

    def sit_down(self):
        """Gives the user a session at the seat, as a desktop does. A login on a serial port has no seat."""
        self.guest.run(
            f"systemctl stop getty@tty1; systemd-run --quiet -p User={self.name} -p PAMName=login "
            "-p TTYPath=/dev/tty1 -p StandardInput=tty -E XDG_SEAT=seat0 -E XDG_VTNR=1 sleep infinity; "
            f"until loginctl list-sessions | grep -q '{self.name} *seat0'; do sleep 1; done"
        )

    def sign_in(self):
        """Returns what the terminal shows between the password and the first prompt, on one line."""
        for prompt in "login: $", "Password: ?":
            self.screen.expect(prompt)
            self._type(self.name)
        return " ".join(self.screen.expect(SHELL_PROMPT).split())

    def sign_out(self):
        self.screen.type("exit")

    def sign_in_again(self):
        self.sign_out()
        return self.sign_in()

    def notice(self):
        """Signs in again until the terminal names the command. Returns what it shows, or nothing if it never does."""
        deadline = time.monotonic() + RETRY_SECONDS
        while time.monotonic() < deadline:
            if COMMAND in (shown := self.sign_in_again()):
                return shown
        return ""

    def answer(self, *secrets, unasked=False):
        """Runs the command, and types a secret at each prompt. Returns whether it says that it is done.

        The user gives up at a prompt too many. `unasked` takes the offer that comes when no question is open.
        """
        deadline = time.monotonic() + RETRY_SECONDS
        while True:
            self.screen.type(COMMAND)
            left, shown = list(secrets), ""
            while not re.search(SHELL_PROMPT, shown):
                shown += self.screen.expect(f"{SECRET_PROMPT}|{SHELL_PROMPT}")
                is_expected = unasked or NO_QUESTION not in shown
                if re.search(SECRET_PROMPT, shown):
                    self._type(left.pop(0) if left and is_expected else CTRL_C)
            if is_expected or time.monotonic() > deadline:
                return bool(re.search("^Done", shown, re.MULTILINE))

    def _type(self, secret):
        time.sleep(1)  # A prompt may discard what is typed before it turns the echo off.
        self.screen.type(secret, end="" if secret == CTRL_C else "\n")
