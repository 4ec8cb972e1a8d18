"""A person at the guest's screen, who may not use sudo."""

import re
import time

SHELL_PROMPT = r"\w+@\S+\$ $"
SECRET_PROMPT = r"(?i:passphrase|PIN|again): ?$"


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
        self.screen.expect("login: $")
        self._type(self.name)
        self.screen.expect("Password: ?")
        self._type(self.name)
        return " ".join(self.screen.expect(SHELL_PROMPT).split())

    def sign_out(self):
        self.screen.type("exit")

    def sign_in_again(self):
        self.sign_out()
        return self.sign_in()

    def answer(self, *secrets):
        """Runs `strongroom agent answer`, and types a secret at each prompt. Gives up at a prompt too many.

        Returns whether it says that it is done.
        """
        self.screen.type("strongroom agent answer")
        left, shown = list(secrets), ""
        while True:
            shown += self.screen.expect(f"{SECRET_PROMPT}|{SHELL_PROMPT}")
            if re.search(SHELL_PROMPT, shown):
                return bool(re.search("^Done", shown, re.MULTILINE))
            self._type(left.pop(0) if left else "\x03")

    def _type(self, secret):
        time.sleep(1)  # A prompt discards what is typed before it turns the echo off.
        self.screen.type(secret, end="" if secret == "\x03" else "\n")
