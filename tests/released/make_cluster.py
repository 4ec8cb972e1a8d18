"""The cluster that `make.py` fills: its certificates, its settings, its clock, and notes of what it must give back."""

import base64
import calendar
import json
import os
import random
import re
import shutil
import signal
import subprocess
import time
import uuid
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, TypeVar

from check import NODES, PATIENCE_SECONDS, Cluster
from check_5651a1f import SecondRelease

T = TypeVar("T")

CERTIFICATE_DAYS = "36500"
# The data is made a year in the past. So its certificates are valid on a machine whose clock is behind, and the first
# run of the check already shows an answer that depends on the day.
AGE_DAYS = 365
# What differs from run to run, or with who answers.
VARYING = {"freshness", "node", "answered_by", "index", "applied", "term", "leader", "role", "reachable"}


def tool(*command: str, given: bytes = b"") -> bytes:
    ended = subprocess.run(command, input=given, capture_output=True)
    assert not ended.returncode, (command, ended.stderr)
    return ended.stdout


def version_of(program: str) -> str:
    return tool(program, "--version").decode().split()[1]


def set_clock(days_back: float) -> None:
    """Sets the clock of every program that is started from now on."""
    if "FAKETIME" not in os.environ:
        library = tool("faketime", "-m", "-f", "+0", "printenv", "LD_PRELOAD").decode().strip()
        os.environ.update(LD_PRELOAD=library, FAKETIME_DONT_FAKE_MONOTONIC="1")
    os.environ["FAKETIME"] = f"-{days_back}d"


def set_clock_after(made_at: str, minutes: int) -> None:
    then = calendar.timegm(time.strptime(made_at, "%Y-%m-%dT%H:%M:%SZ")) + 60 * minutes
    set_clock((time.time() - then) / 86400)


def now() -> float:
    """The time by the cluster's clock."""
    return time.time() - AGE_DAYS * 86400


def days_ago(days: float) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(now() - days * 86400))


def bitlocker() -> str:
    return "-".join(f"{random.randrange(65536) * 11:06d}" for _ in range(8))


def luks() -> str:
    return "-".join("".join(random.choices("cbdefghijklnrtuv", k=8)) for _ in range(8))


def filevault() -> str:
    return "-".join("".join(random.choices("ABCDEFGHJKLMNPQRSTUVWXYZ23456789", k=4)) for _ in range(6))


def text(count: int) -> str:
    """`count` random bytes in Base64."""
    return base64.b64encode(random.randbytes(count)).decode()


def new_id() -> str:
    return str(uuid.uuid4())


def without(value: Any, names: Iterable[str]) -> Any:
    """`value` without the fields of these names, at any depth."""
    if isinstance(value, dict):
        return {name: without(inner, names) for name, inner in value.items() if name not in names}
    return [without(inner, names) for inner in value] if isinstance(value, list) else value


def until(what: str, holds: Callable[[], T | None]) -> T:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not (held := holds()):
        assert time.monotonic() < deadline, f"waited in vain until {what}"
        time.sleep(0.2)
    return held


class Making(Cluster):
    # It uses only what every `Cluster` has.
    web: Any = SecondRelease.web

    def __init__(self, program: str, folder: str, scratch: str) -> None:
        super().__init__(program, folder)
        self.scratch = scratch
        self.keys: dict[str, dict[str, Any]] = {}
        # What has expired when the check runs. A check whose clock is set to `made_at` can use it.
        self.expiring: dict[str, Any] = {"enrolment_keys": {}, "invitations": {}, "approvals": {}}
        # It becomes EXPECTED.json.
        self.expected: dict[str, Any] = {"keys": self.keys, "answers": [], "decisions": [], "devices": {}}

    def file(self, name: str, content: str | bytes) -> str:
        """A file that does not go into the archive."""
        path = Path(self.scratch, name)
        path.write_bytes(content if isinstance(content, bytes) else content.encode())
        return str(path)

    def must(self, profile: str, *arguments: str, **how: Any) -> Any:
        """The first document that the command prints, if any."""
        documents, error = self.ask(profile, *arguments, **how)
        assert not error, (arguments, error)
        return documents[0] if documents else None

    def offline(self, *arguments: str) -> Any:
        """The same for a command that needs no profile."""
        documents, error = self.run(*arguments)
        assert not error, (arguments, error)
        return documents[0]

    def agree(self) -> None:
        """Waits until all nodes stand at one state."""
        _, error = self.settle()
        assert not error, error

    def calm(self) -> Any:
        """The status once nothing is left to be done. The receiver of notifications may be away."""

        def status() -> Any:
            status = self.settle()[0]
            return status and all("channel" in warning for warning in status["warnings"]) and status

        return until("the status has no warnings", status)

    def save_expected(self) -> None:
        for node in NODES:
            Path(self.path(f"node-{node}", "log")).unlink(missing_ok=True)
        self.expected.update(made_at=days_ago(0), made_by=version_of(self.program), expiring=self.expiring)
        expected = json.dumps(self.expected, indent=1, ensure_ascii=False)
        Path(self.path("EXPECTED.json")).write_text(expected, encoding="utf-8")

    # Certificates and settings

    def certificate(self, *arguments: str) -> None:
        tool(self.program, "cert", *arguments, "--dir", self.path("ca"))

    def issue(self, role: str, name: str, *folder: str) -> None:
        address = ["--ip", "127.0.0.1"] if role == "node" else []
        out = self.path(*(folder or ("profiles", name)))
        self.certificate("issue", "--role", role, "--name", name, "--days", CERTIFICATE_DAYS, *address, "--out", out)

    def configure(self, change: Callable[[str], str], nodes: Iterable[int] = NODES) -> None:
        for node in nodes:
            path = Path(self.path(f"node-{node}", "node.toml"))
            path.write_text(change(path.read_text(encoding="utf-8")), encoding="utf-8")

    def add_settings(self, settings: str, nodes: Iterable[int] = NODES) -> None:
        self.configure(lambda old: f"{old}\n{settings}\n", nodes)

    def lay_out(self) -> None:
        """Lets `dev` make the folders of a cluster. They get certificates that last, and lose their data."""
        command = [self.program, "dev", "--dir", self.folder, "--base-port", "31900"]
        dev = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)
        until("the cluster is up", lambda: os.path.exists(self.path("cluster.json")) or dev.poll() is not None)
        dev.send_signal(signal.SIGINT)
        assert dev.wait(PATIENCE_SECONDS) == 0, "dev failed"

        shutil.rmtree(self.path("profiles"))
        shutil.rmtree(self.path("ca"))
        os.remove(self.path("offline-identity.txt"))
        self.certificate("ca", "--cluster", "dev", "--days", CERTIFICATE_DAYS)
        for role in ("auditor", "helpdesk", "helpdesk-advanced", "importer", "officer", "operator"):
            self.issue(role, role)
        self.issue("helpdesk-advanced", "second-desk")
        self.issue("officer", "second-officer")
        for node in NODES:
            shutil.rmtree(self.path(f"node-{node}", "data"))
            for name in ("ca.crt", "node.crt", "node.key"):
                os.remove(self.path(f"node-{node}", name))
            self.issue("node", str(node), f"node-{node}")
        # The directory may lie anywhere.
        self.configure(lambda old: re.sub(re.escape(self.path("node-")) + "./", "", old).replace(self.path(""), "../"))
        # Node 2 will have a snapshot and a log that was cut, the others all of the log.
        self.add_settings("[raft]\nsnapshot_log_bytes = 1048576\nkeep_entries = 20", [2])

    def invite(self, name: str, *rights: str, approver: str | None = None) -> None:
        """Makes the profile of an invited person."""
        invitation = self.must("officer", "access", "invite", name, *rights)
        if approver:
            self.must(approver, "access", "approve", invitation["id"])
        self.offline("login", invitation["token"], "--profile", self.path("profiles", name), "--timeout", "60")

    # Keys

    def keep(self, key_id: str, machine: str, secret: str, package: str | None = None) -> None:
        self.keys[key_id] = {"machine": machine, "secret": secret, "package": package, "needs_approval": False}

    def escrow(
        self,
        machine: str,
        *more: str,
        volume: str = "C:",
        kind: str = "bitlocker-password",
        secret: str | None = None,
        package: str | None = None,
        profile: str = "importer",
    ) -> str:
        secret = secret or bitlocker()
        if package:
            more += ("--package-file", self.file("package", base64.b64decode(package)))
        about = ["--machine", machine, "--volume", volume, "--kind", kind, *more]
        key_id: str = self.must(profile, "escrow", *about, secret=secret)["key_id"]
        self.keep(key_id, machine, secret, package)
        return key_id

    def rotate(self, machine: str, profile: str = "importer") -> str:
        """Replaces the key of C:, and returns the new one."""
        key_id = self.escrow(machine, "--pending", profile=profile)
        self.must(profile, "rotation", "confirm", key_id, "--machine", machine)
        return key_id

    def keys_of(self, machine: str) -> list[dict[str, Any]]:
        return list(self.must("auditor", "find", "--machine", machine, "--consistency", "quorum")["keys"])

    def keep_found(self, machine: str, secret: str) -> str:
        """Notes the one key of `machine` whose id the cluster has chosen, and not told."""
        (key_id,) = (str(key["key_id"]) for key in self.keys_of(machine) if key["key_id"] not in self.keys)
        self.keep(key_id, machine, secret)
        return key_id

    def reveal(self, key_id: str, reason: str, *more: str, profile: str = "helpdesk-advanced", **how: Any) -> None:
        revealed = self.must(profile, "reveal", key_id, "--reason", reason, *more, **how)
        assert revealed["secret"] == self.keys[key_id]["secret"]

    def import_table(self, *lines: str, more: Iterable[str] = ()) -> str:
        """Returns the id of the import."""
        table = self.file("table.csv", "\n".join(lines) + "\n")
        return str(self.must("importer", "import", "csv", table, *more)["import"])

    def import_key(self, machine: str, user: str = "", **columns: str) -> str:
        key_id, secret = new_id(), bitlocker()
        row = {"machine": machine, "volume": "C:", "key_id": key_id, "secret": secret, "user": user, **columns}
        self.import_table(",".join(row), ",".join(row.values()))
        self.keep(key_id, machine, secret)
        return key_id

    def report(self, profile: str, machine: str, key_id: str, days: float = 0, **more: Any) -> None:
        """A compliance report of so many days ago, by which C: has this key."""
        volume = {
            "volume": "C:",
            "kind": "os",
            "protection": "on",
            "conversion": "encrypted",
            "method": "xts-aes-256",
            "protectors": ["tpm", "recovery-password"],
            "recovery_keys": [key_id],
        }
        about = {"machine": machine, "at": days_ago(days), "policy": {"enforcement": "enforced"}, "volumes": [volume]}
        self.must(profile, "compliance", "put", self.file("report.json", json.dumps(about | more)))

    # Who may get which key. The maker states this by the manual, and does not ask: a reveal would change the key.

    def decides(self, why: str, key_id: str, outcome: str, profile: str, user: str | None = None) -> None:
        """`outcome` is `shown`, `denied`, or `approval` if the reveal needs a second person."""
        decision = {"why": why, "key": key_id, "outcome": outcome, "profile": profile, "user": user}
        self.expected["decisions"].append(decision)

    def goes_to(self, why: str, key_id: str, *users: str, not_to: Iterable[str] = ()) -> None:
        """For which users the role helpdesk gets the key."""
        for outcome, names in (("shown", users), ("denied", not_to)):
            for name in names:
                self.decides(why, key_id, outcome, "helpdesk", name)

    def needs_approval(self, why: str, key_id: str) -> None:
        self.keys[key_id]["needs_approval"] = True
        self.decides(why, key_id, "approval", "helpdesk-advanced")
