"""A cluster with two-person control and its open requests, new roots, and a node that has lost its identity."""

import json
import os
import shutil
from pathlib import Path

import make_own_ca as own_ca
from check import NODES, REASON, Cluster
from check_control import attempt, requests
from make_cluster import AGE_DAYS, Making, bitlocker, new_id, set_clock, tool, until, without
from make_people import import_accounts

# More than one person may change in a day.
MANY = 101


def add_staff(m: Making) -> None:
    """The profile of `setup` approves nothing. So Ann takes its place in the helpers, and Bob is the second person."""
    for name in ("ann", "bob"):
        m.invite(name, *(f"--role={role}" for role in ("operator", "officer", "auditor", "importer")))
    m.invite("desk", "--role", "helpdesk-advanced")
    m.invite("first-line", "--role", "helpdesk")
    os.rename(m.path("profiles", "operator"), m.path("profiles", "admin"))
    os.symlink("ann", m.path("profiles", "operator"))


def save_an_address(m: Making) -> None:
    """A profile saves the IP address of a node's name, which resolves only on the made-up host."""
    m.expected["named_endpoint"] = endpoint = "node-1.invalid:31900"
    tool("mount", "--bind", m.file("hosts", "127.0.0.1 localhost node-1.invalid\n"), "/etc/hosts")
    token = m.must("ann", "access", "invite", "by-name", "--role", "auditor")["token"]
    m.offline("login", token, "--profile", m.path("profiles", "by-name"), "--endpoints", endpoint, "--timeout", "60")
    assert os.path.exists(m.path("profiles", "by-name", "addresses"))


def recipient(m: Making, name: str) -> str:
    identity = os.path.join(m.scratch, f"{name}-identity.txt")
    tool("age-keygen", "-o", identity)
    return tool("age-keygen", "-y", identity).decode().strip()


def ask(m: Making, what: str, profile: str, *command: str, is_granted: bool = False) -> None:
    """Notes a command that needs a second person. `{}` stands for the folder of the cluster."""
    before = requests(m)
    error = attempt(m, profile, command)
    assert error and error.startswith("exit code 4:"), (what, error)
    (request,) = set(requests(m)) - set(before)
    if is_granted:
        m.must("bob", "approval", "grant", request)
    noted = {"what": what, "profile": profile, "command": command, "id": request, "is_granted": is_granted}
    m.expected["requests"].append(noted)


def ask_for_keys(m: Making) -> None:
    """Many keys, of which some are shown already, and a key for somebody who is not its user."""
    for group in ("WAVE", "NEXT"):
        for number in range(3):
            m.import_key(f"{group}-{number}")
        many = ["reveal", "--pattern", f"{group}-*", "--reason", "failed update", "--csv-out"]
        ask(m, f"the keys of {group}", "desk", *many, f"{{}}/{group}.csv", is_granted=group == "WAVE")
        if group == "WAVE":
            m.must("desk", *many, os.path.join(m.scratch, "wave.csv"))
    for machine in ("RETURNED", "LOANED"):
        other = ["reveal", m.import_key(machine, "CORP\\owner"), "--user", "CORP\\guest", "--reason", REASON]
        ask(m, "a denial is overruled", "first-line", *other, "--escalate", is_granted=True)
        if machine == "RETURNED":
            assert not attempt(m, "first-line", m.expected["requests"].pop()["command"])


def ask_for_changes(m: Making, earlier_import: str, removed: str) -> None:
    """The check carries them out in this order."""
    ask(m, "a purge", "ann", "machine", "purge", "SOLD")
    ask(m, "the end of a loss", "ann", "machine", "reactivate", "FOUND", is_granted=True)
    ask(m, "a new recipient", "ann", "keyring", "recipient", "add", recipient(m, "next"))
    ask(m, "the removal of a recipient", "ann", "keyring", "recipient", "remove", removed)
    ask(m, "a former link is forgotten", "ann", "person", "release", "boss@corp.example", "--keep-machines")
    ask(m, "the undo of an import", "ann", "import", "undo", earlier_import)
    rows = "".join(f"FLEET-{number},CORP\\next{number}\n" for number in range(MANY + 5))
    Path(m.path("users.csv")).write_text(f"machine,users\n{rows}")
    ask(m, "an import of users", "ann", "import", "csv", "{}/users.csv")
    token = m.must("ann", "access", "invite", "newcomer", "--role", "helpdesk")["token"]
    ask(m, "an admission", "newcomer", "login", token)
    Path(m.path("policy.json")).write_text("{}")
    ask(m, "a policy", "ann", "policy", "set", "{}/policy.json", is_granted=True)
    ask(m, "the end of the control", "ann", "approval", "require", "off")


def import_fleet(m: Making, prefix: str) -> str:
    rows = [f"{prefix}-{n},C:,{new_id()},{bitlocker()},CORP\\user{n}" for n in range(MANY + 5)]
    return m.import_table("machine,volume,key_id,secret,user", *rows)


def restore(m: Making, *arguments: str) -> None:
    m.offline("restore", *arguments, "--identity", m.path("offline-identity.txt"), "--yes")


def restore_a_copy(m: Making) -> None:
    """The copy `restored` has node 1 after a restore on its own host. The other two nodes meet it, and note that."""
    copy = Cluster(m.program, shutil.copytree(m.folder, m.path("..", "restored"), symlinks=True))
    for node in (2, 3):
        shutil.rmtree(copy.path(f"node-{node}"))
    restore(m, m.path("cluster.backup"), "--ca", m.path("profiles", "ann", "ca.crt"), "--dir", copy.path("node-1"))
    m.start(2, 3)
    m.must("ann", "find", "--machine", "FOUND", "--consistency", "quorum", nodes=[2, 3])
    copy.start(1)
    until("a node has noted its quorum", lambda: any(Path(m.folder).glob("node-*/data/quorum.json")))
    assert not copy.stop(1) + m.stop(2, 3)
    os.remove(copy.path("node-1", "log"))


def lose_an_identity(m: Making) -> None:
    os.remove(m.path("node-3", "data", "identity.key"))
    restore(m, "--dir", m.path("node-3"))
    assert os.path.exists(m.path("node-3", "data", "keyring.stand-in"))


def fill(m: Making) -> None:
    # A purge needs a week since the retirement.
    set_clock(AGE_DAYS + 8)
    own_ca.set_up(m)
    add_staff(m)
    policy = {"approval": {"machines": ["CORP\\chair"]}, "retention": {"purge_after_days": 0}}
    m.must("ann", "policy", "set", m.file("policy.json", json.dumps(policy)))
    m.escrow("SOLD")
    m.must("ann", "machine", "retire", "SOLD", "--reason", "sold")
    m.agree()
    assert not m.stop(*NODES)

    set_clock(AGE_DAYS)
    m.start(*NODES)
    m.must("ann", "cert", "rotate", "--roots")
    until("all keys are sealed anew", lambda: not m.must("ann", "keyring", "status")["has_old_data_keys"])
    removed = recipient(m, "former")
    for officer in ("ann", "bob"):
        m.must(officer, "keyring", "recipient", "add", removed)
    m.escrow("FOUND")
    m.must("ann", "machine", "lost", "FOUND", "--reason", "left on a train")
    import_accounts(m, "boss@corp.example,chair,,")
    import_accounts(m, "boss@corp.example,boss,,")
    import_fleet(m, "FLEET")
    mistake = import_fleet(m, "MISTAKE")
    save_an_address(m)
    m.must("ann", "approval", "require", "on")
    m.expected["requests"] = []
    ask_for_keys(m)
    ask_for_changes(m, mistake, removed)
    m.expected["listed"] = without(requests(m), {"what", "details", "obstacle", "overrules"})
    m.must("ann", "backup", "create", m.path("cluster.backup"))
    m.agree()
    assert not m.stop(*NODES)
    m.save_expected()
    restore_a_copy(m)
    lose_an_identity(m)
    m.save_expected()
