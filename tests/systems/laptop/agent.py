"""The agent in the guest, as its administrator handles it.

The program starts slowly under emulation, so all waiting is done by reading the state file.
"""

import json

from claims import wait_for
from guest import NODES_ADDRESS

STATE_DIR = "/var/lib/strongroom-agent"
POLL_SECONDS = 3
# Codes in its report.
PERSON_NEEDED = 0xA0530002
OTHER_HARDWARE = 0xA0530006


class Agent:
    def __init__(self, guest):
        self.guest = guest

    def set_up(self, **settings):
        """As docs/computers/linux.md says, but without the random delay. The service is not started."""
        self.guest.run(
            "cp /usr/share/strongroom/agent.toml /etc/strongroom/ && "
            f"install -D -m 600 /root/rollout.key {STATE_DIR}/enrolment.key"
        )
        endpoints = [f"{NODES_ADDRESS}:{port}" for port in self.guest.ports]
        self.configure(endpoints=endpoints, start_delay_seconds=0, **settings)

    def configure(self, **settings):
        for name, value in settings.items():
            self.guest.run(
                f"sed -i '/^{name} /d' /etc/strongroom/agent.toml && "
                f"echo '{name} = {json.dumps(value)}' >>/etc/strongroom/agent.toml"
            )

    def round(self, after_restart=False):
        """Restarts the service, and waits until it has reported. A restart of the machine empties its memory."""
        self.guest.run("systemctl stop strongroom-agent")
        if after_restart:
            self.guest.run("rm -rf /run/strongroom-agent/*")
        before = self.state()
        self.guest.run("systemctl start strongroom-agent")
        self.wait_for_report(before)

    def wait_for_report(self, before):
        """Waits for the end of a round that has reported since the state `before`.

        A slow guest may miss an answer, and take a node for away. The service then tries again.
        """
        old = before.get("reported_at")
        self.wait_for("a report", lambda state: state.get("reported_at") != old and state["problem_kind"] != "away")

    def wait_for(self, what, holds):
        """Waits until the state is as `holds` wants it, and no round is running."""
        wait_for(what, lambda: holds(self.state()), pause=POLL_SECONDS)
        self.settle()

    def key_id(self, device):
        """The confirmed key of `device`, if it has one."""
        volumes = self.state().get("volumes", [])
        return next((volume["key"]["id"] for volume in volumes if volume["device"] == device and volume["key"]), None)

    def next_key(self, device, old=None):
        """Waits until the service has confirmed another key than `old`, and returns its id."""
        wait_for(f"a new key of {device}", lambda: self.key_id(device) not in (None, old), pause=POLL_SECONDS)
        self.settle()
        return self.key_id(device)

    def question(self, device):
        return self.volume(device)["question"]

    def settle(self):
        self.guest.run(f"flock {STATE_DIR}/agent.lock true")

    def state(self):
        return json.loads(self.guest.run(f"cat {STATE_DIR}/agent-state.json 2>/dev/null || echo {{}}"))

    def volume(self, device):
        """What `agent status` says of `device`."""
        volumes = json.loads(self.guest.run("strongroom agent status --output json"))["volumes"]
        return next(volume for volume in volumes if volume["device"] == device)

    def status(self):
        """The text of `agent status`, on one line."""
        return " ".join(self.guest.run("strongroom agent status | cat").split())
