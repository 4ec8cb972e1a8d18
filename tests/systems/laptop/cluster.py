"""`strongroom dev` on the host's loopback, and the people who work with it. One node leaves the cores to QEMU."""

import json
import subprocess
import tomllib

from claims import wait_for

ORGANISATION = "Acme Works"
HELP_CONTACT = "+1 202 555 0100"  # `strongroom dev` sets it


class Cluster:
    def __init__(self, program, folder):
        self.program, self.folder = program, folder
        self.enrolment_key = folder / "rollout.key"
        self.ports = []
        self.process = None

    def create(self):
        self.start()
        settings = tomllib.loads((self.folder / "node-1/node.toml").read_text())
        self.ports = [int(settings["listen"]["api"].split(":")[1])]
        policy = self.folder / "compliance.json"
        policy.write_text(json.dumps({"organisation": ORGANISATION}))
        self.ask("officer", "compliance", "policy", "set", policy)
        self.ask("officer", "enrolment", "create", "--devices", "10", "--out", self.enrolment_key)

    def start(self):
        command = [self.program, "dev", "--nodes", "1", "--dir", self.folder]
        with open(self.folder.parent / "cluster.log", "a") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log)
        wait_for("the cluster", lambda: (self.folder / "cluster.json").exists() or self.process.poll() is not None)
        if self.process.poll() is not None:
            raise RuntimeError("the cluster has not started; see cluster.log")

    def stop(self):
        if self.process:
            self.process.terminate()
            self.process.wait()

    def ask(self, role, *words):
        endpoints = ",".join(f"127.0.0.1:{port}" for port in self.ports)
        connection = ["--endpoints", endpoints, "--profile", self.folder / "profiles" / role, "--timeout", "120"]
        return json.loads(subprocess.check_output([self.program, *words, "--output", "json", *connection]))

    def key_ids(self, *search):
        found = self.ask("helpdesk-advanced", "find", *search, "--consistency", "quorum")
        return [key["key_id"] for key in found["keys"]]

    def reveal(self, key_id):
        return self.ask("helpdesk-advanced", "recover", key_id, "--reason", "locked out")["secret"]

    def error_code(self, machine):
        """The code of the error in the machine's last report, if it has one."""
        return (self._compliance(machine)["document"]["error"] or {}).get("code")

    def status(self, machine):
        return self._compliance(machine)["compliance"]["status"]

    def findings(self, machine):
        return self._compliance(machine)["compliance"]["findings"]

    def _compliance(self, machine):
        return self.ask("officer", "compliance", "get", machine, "--consistency", "quorum")
