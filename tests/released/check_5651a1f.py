#!/usr/bin/env python3
"""As `check.py`, for the archive of commit 5651a1f. It also has backups, an agent, enrolled devices and check-ins.

usage: check_5651a1f.py STRONGROOM ARCHIVE

The nodes listen on ports 31900 to 31923 on the loopback interface. Ends with 0 if everything is there.
"""

import http.client
import json
import os
import shutil
import ssl
import tempfile

from check import NODES, PATIENCE_SECONDS, Released, check, difference, run_script, with_ties


class SecondRelease(Released):
    def web(self, node, method, path, body=None, headers=None, profile=None):
        """Status, headers and body of an answer of the web port."""
        context = ssl.create_default_context(cafile=self.path("ca", "ca.crt"))
        context.check_hostname = False
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        if profile:
            context.load_cert_chain(
                self.path("profiles", profile, "client.crt"), self.path("profiles", profile, "client.key")
            )
        port = int(NODES[node].split(":")[1]) + 3
        connection = http.client.HTTPSConnection("127.0.0.1", port, context=context, timeout=PATIENCE_SECONDS)
        try:
            connection.request(method, path, body, headers or {})
            answer = connection.getresponse()
            return answer.status, answer.headers, answer.read().decode()
        finally:
            connection.close()

    def check_files(self):
        """The backup and the state of an agent, without a node."""
        ca = ["--ca", self.path("ca", "ca.crt")]
        identity = ["--identity", self.path("offline-identity.txt")]
        backup = self.unzipped(self.path("cluster.backup.gz"))
        now, error = self.run("backup", "verify", backup, *ca, *identity)
        wrong = error or difference(self.expected["backup"], now[0])
        check("the backup says what it said then", not wrong, wrong)
        now, error = self.run("key", "show", backup, "--machine", "PC-0004", "--reason", "a check", *ca, *identity)
        wrong = error or [
            key_id for key_id, key in self.keys.items() if key["machine"] == "PC-0004" and key["secret"] not in str(now)
        ]
        check("keys of one machine come out of the backup", not wrong, wrong)

        laptop = self.path("profiles", "laptop")
        now, error = self.run("agent", "status", "--profile", laptop, "--config", self.path("agent.toml"))
        wrong = error or difference(self.expected["agent"], now[0])
        check("the agent reads its state", not wrong, wrong)
        with open(os.path.join(laptop, "agent-state.json"), encoding="utf-8") as file:
            receipt = json.load(file)["volumes"][0]["key"]["receipt"]
        path = os.path.join(self.scratch, "agent-receipt.json")
        with open(path, "w", encoding="utf-8") as file:
            json.dump(receipt, file)
        for what, saved in (("in it", path), ("with a proof", self.path("receipts", "proof.json"))):
            _, error = self.run("receipt", "verify", saved, *ca)
            check(f"the receipt {what} holds", not error, error)

    def check_devices(self):
        """What enrolment and check-ins left behind. It changes nothing but the time of a contact."""
        fleet = {"X-API-Key": self.expected["fleet_key"], "Content-Type": "application/x-www-form-urlencoded"}
        for serial, told in self.expected["checkins"].items():
            status, _, body = self.web(2, "POST", "/checkin/", told["form"], fleet)
            holds = status == 200 and json.loads(body)["rotation_required"] == told["rotation_required"]
            check(f"{serial} checks in, and hears the same about rotation", holds, (status, body))
        with open(self.path("envelope.dat"), "rb") as file:
            envelope = file.read()
        said = [
            self.web(3, "POST", f"/checkin/filevault/{serial}/", envelope, fleet)[0]
            for serial in ("C02OTHER0009", "C02ENVELOPE1")
        ]
        check("an envelope is tied to its Mac", said == [400, 200], said)
        # Certificates of devices last 90 days, and renew even when they have expired.
        for machine, device in self.expected["devices"].items():
            request = json.dumps({"machine": machine, "request": device["request"]})
            status, _, body = self.web(1, "POST", "/api/v1/enrolments", request)
            holds = status in (401, 403) if device["revoked"] else status == 200
            check(
                f"{machine} {'stays revoked' if device['revoked'] else 'renews its certificate'}", holds, (status, body)
            )

    def check_contents(self, changed=()):
        self.check_answers(changed)
        # After the reports, which show the last contact, and before the reveals, which make rotations due.
        self.check_devices()
        self.check_keys()
        self.check_trail()
        self.check_escrow()

    def check_restored_node(self):
        """The data directory that a restore made then. Returns whether its node runs."""
        for node in NODES:
            shutil.rmtree(self.path(f"node-{node}", "data"))
        shutil.move(self.path("restored-data"), self.path("node-1", "data"))
        self.scratch = tempfile.mkdtemp(dir=self.scratch)
        self.start(1)
        status, error = self.settle()
        check(
            "the node that was restored then starts",
            status and status["cluster"] == self.expected["restored"],
            error or status,
        )
        if status:
            wrong = {key_id: why for key_id, key in self.keys.items() if (why := self.reveal(1, key_id, key))}
            check("keys and packages come back from it", not wrong, wrong)
            now, error = self.ask("auditor", "audit", "export")
            events = [line.get("event") for line in now]
            check("its trail says that it was restored", events.count("cluster-restored") == 1, error or events[-5:])
        return bool(status)

    def check_replay(self):
        """Without their databases the nodes apply all stored entries again, and node 2 reads its snapshot.

        Returns whether they run.
        """
        for node in NODES:
            shutil.rmtree(self.path(f"node-{node}", "data", "base"))
            if node != 2:
                shutil.rmtree(self.path(f"node-{node}", "data", "snapshots"))
        self.is_replayed = True
        if started := self.check_start():
            self.check_answers(())
            self.check_trail()
        return started


class WithNewFinding(SecondRelease):
    """A device has enrolled as IMP-0, and has not proved its imported key. 5651a1f had no finding for that."""

    def check_answers(self, changed):
        findings, details = (
            next(asked for asked in self.expected["answers"] if asked["command"].startswith(command))
            for command in ("report findings", "report enterprise --details --at")
        )
        (row,) = (line["row"] for line in details["answer"] if line.get("row", {}).get("machine") == "IMP-0")
        row["findings"] = ["C: key-not-proved"]
        super().check_answers([*changed, findings["command"]])

        now, error = self.ask(findings["profile"], *findings["command"].split())
        new = [line for line in now or [] if line.get("row", {}).get("finding") == "key-not-proved"]
        check("only IMP-0 has a new finding", [line["row"]["machine"] for line in new] == ["IMP-0"], error or new)
        if new:
            now[-1]["totals"]["rows"] -= 1
            now = [line for line in now if line not in new]
            wrong = difference(with_ties(findings["answer"], now, self.is_replayed), now)
            check(findings["command"], not wrong, wrong)


def main(program, archive):
    with WithNewFinding.unpacked(program, archive, "as stored") as released:
        released.check_without_nodes()
        released.check_files()
        if released.check_start():
            released.check_contents()
        if released.check_restore(released.path("cluster.backup.gz")):
            # A restore draws a new data key.
            released.check_contents(changed=["keyring status"])
    with WithNewFinding.unpacked(program, archive, "from the logs") as released:
        released.check_replay()
    with WithNewFinding.unpacked(program, archive, "restored then") as released:
        released.check_restored_node()


if __name__ == "__main__":
    run_script(main, __doc__)
