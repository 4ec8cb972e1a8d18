"""What happens to the cluster itself: an upgrade, lost data, members, the keyring, a lost quorum and backups."""

import gzip
import os
import shutil
from collections.abc import Iterable
from pathlib import Path

from check import NODES, REASON
from make_cluster import Making, bitlocker, new_id, tool, until, without
from make_keys import request_approval
from make_staff import sign_in_and_out


def begin(m: Making) -> None:
    """Forms the cluster, and escrows keys under three names of one machine."""
    identity = ["--offline-identity-out", m.path("offline-identity.txt")]
    tool(m.program, "init", "--config", m.path("node-1", "node.toml"), *identity)
    m.start(*NODES)
    add_member(m, "127.0.0.1:31911")
    add_member(m, "127.0.0.1:31921")
    for name in ("JOIN-0001", "join-0001", "join-0001.corp.example"):
        key_id = m.escrow(name, "--user", "CORP\\joined")
        m.keys[key_id]["machine"] = "JOIN-0001"
    m.goes_to("the user of a machine with three names", key_id, "CORP\\joined", not_to=["CORP\\user1"])
    until("the names are one machine", lambda: len(m.keys_of("JOIN-0001")) == 3)


def add_member(m: Making, peer: str) -> None:
    until(f"{peer} is a member", lambda: not m.ask("operator", "member", "add", peer, nodes=[1])[1])


def stop_and_copy(m: Making, name: str) -> None:
    m.calm()
    assert not m.stop(*NODES)
    for node in NODES:
        shutil.copytree(m.path(f"node-{node}", "data"), Path(m.scratch, f"{name}-{node}"))


def put_back(m: Making, name: str, nodes: Iterable[int]) -> None:
    for node in nodes:
        shutil.rmtree(m.path(f"node-{node}", "data"))
        shutil.copytree(Path(m.scratch, f"{name}-{node}"), m.path(f"node-{node}", "data"))


def lose_and_salvage(m: Making) -> None:
    """Nodes are put back to an earlier time. `salvage` gives keys back, and so does a node that still has them."""
    stop_and_copy(m, "first")
    m.start(*NODES)
    withheld = m.escrow("OLD-DISK-1", "--user", "CORP\\disk", package="AAECAwQFBgcICQ==")
    released = m.escrow("OLD-DISK-3", "--user", "CORP\\disk")
    twice, first = new_id(), bitlocker()
    m.escrow("OLD-DISK-2", "--key-id", twice, secret=first)
    stop_and_copy(m, "second")
    put_back(m, "first", NODES)
    m.start(*NODES)
    m.escrow("OLD-DISK-2", "--key-id", twice)
    disk = os.path.join(m.scratch, "second-1")
    m.must("officer", "salvage", disk, "--identity", m.path("offline-identity.txt"), "--apply")
    m.keep_found("OLD-DISK-2", first)
    for machine in ("OLD-DISK-1", "OLD-DISK-3"):
        m.must("officer", "machine", "user", "add", machine, "CORP\\disk")
    m.must("officer", "key", "accept", released)
    m.goes_to("a key that came back is withheld", withheld, not_to=["CORP\\disk"])
    m.goes_to("an officer has released a key that came back", released, "CORP\\disk")

    stop_and_copy(m, "third")
    m.start(*NODES)
    m.reveal(m.escrow("LOST-0001"), "in a history that was lost")
    m.escrow("LOST-0001", "--pending")
    m.calm()
    assert not m.stop(*NODES)
    put_back(m, "third", (1, 2))
    m.start(1, 2)
    m.escrow("NEW-HISTORY")
    m.start(3)
    find = ("auditor", "find", "--machine", "LOST-0001")
    until("node 3 has given its keys back", lambda: any(len(found["keys"]) == 2 for found in m.ask(*find)[0]))
    m.calm()


def lose_endings(m: Making) -> None:
    """`salvage` brings back the ends of rights, and a key with its need for approval."""
    removed, retired, withdrawn, lost = (m.import_key(f"ENDED-{n}", "CORP\\eda") for n in range(4))
    stop_and_copy(m, "before")
    m.start(*NODES)
    m.must("officer", "machine", "user", "remove", "ENDED-0", "CORP\\eda")
    m.must("officer", "machine", "retire", "ENDED-1", "--reason", "sold")
    m.must("officer", "key", "withdraw", withdrawn, "--reason", "mistyped")
    m.must("officer", "machine", "lost", "ENDED-3", "--reason", "stolen")
    guarded = m.import_key("ENDED-4", "CORP\\chair")
    stop_and_copy(m, "after")
    put_back(m, "before", NODES)
    m.start(*NODES)
    m.escrow("AFTER-THE-LOSS")
    disk = os.path.join(m.scratch, "after-1")
    m.must("officer", "salvage", disk, "--identity", m.path("offline-identity.txt"), "--apply")
    for key_id in (removed, retired, withdrawn):
        m.goes_to("the end of a right came back", key_id, not_to=["CORP\\eda"])
    m.needs_approval("the loss of the machine came back", lost)
    m.needs_approval("the key came back with its need", guarded)


def move_a_node(m: Making) -> None:
    """Only its zone changes: the checks know the nodes by their ports."""
    assert not m.stop(3)
    m.configure(lambda old: old.replace("zone-3", "moved"), [3])
    m.start(3)
    until("the cluster knows the zone", lambda: "moved" in str(m.must("operator", "member", "list")))


def change_recipients(m: Making) -> None:
    """Offline recipients: one is added, one is added and removed, and one waits for the second officer."""
    for name in ("added", "removed", "waiting"):
        identity = m.path(f"{name}-identity.txt")
        tool("age-keygen", "-o", identity)
        recipient = tool("age-keygen", "-y", identity).decode().strip()
        m.must("officer", "keyring", "recipient", "add", recipient)
        if name == "waiting":
            m.expiring["recipient"] = {"recipient": recipient, "profile": "officer"}
        else:
            m.must("second-officer", "keyring", "recipient", "add", recipient)
        if name == "removed":
            m.must("officer", "keyring", "recipient", "remove", recipient)


def admit_and_remove(m: Making) -> None:
    """A fourth node comes and goes. Its removal rotates the data key, and so does the operator after it."""
    os.mkdir(m.path("node-4"))
    m.issue("node", "4", "node-4", "tls")
    settings = Path(m.path("node-1", "node.toml")).read_text(encoding="utf-8")
    settings = settings.replace("node_id = 1", "node_id = 4").replace("zone-1", "zone-4")
    for port in range(4):
        settings = settings.replace(f":3190{port}", f":3193{port}")
    for name in ("ca.crt", "node.crt", "node.key"):
        settings = settings.replace(f'"{name}"', f'"tls/{name}"')
    Path(m.path("node-4", "node.toml")).write_text(settings, encoding="utf-8")
    m.start(4)
    add_member(m, "127.0.0.1:31931")
    m.must("operator", "member", "remove", "4")
    m.stop(4)
    shutil.rmtree(m.path("node-4"))
    m.must("operator", "keyring", "rotate")
    until("all keys are sealed anew", lambda: not m.must("operator", "keyring", "status")["has_old_data_keys"])


def reveal_alone(m: Making, key_id: str, needs_approval: str) -> None:
    """A reveal and an approval at node 3 alone, which come on record afterwards."""
    m.agree()
    assert not m.stop(1, 2)
    m.reveal(key_id, "alone", nodes=[3])
    request = request_approval(m, needs_approval, "used without a quorum", nodes=[3])
    m.must("officer", "approval", "grant", request, nodes=[3])
    m.reveal(needs_approval, REASON, nodes=[3])
    m.start(1, 2)
    m.calm()


def save_census(m: Making) -> None:
    """A small fleet is saved only after an hour, or if the node finds an older file at its start."""
    assert not m.stop(*NODES)
    files = [Path(m.path(f"node-{node}", "data", "census")) for node in NODES]
    for file in files:
        file.touch(0o600)
    m.start(*NODES)
    until("each node has saved its census", lambda: all(file.stat().st_size for file in files))
    m.calm()


def back_up(m: Making) -> None:
    """A verified backup in the folder of node 1, a drill, and one that node 2 exported, which cuts its log."""
    for step in ("freeze", "thaw"):
        tool(m.program, "backup", "hook", step, "--config", m.path("node-1", "node.toml"), "--timeout", "60")
    m.must("operator", "backup", "drill", nodes=[1])
    m.must("operator", "backup", "create", os.path.join(m.scratch, "early.backup"), nodes=[2])
    until("node 2 has cut its log", lambda: m.must("operator", "status")["nodes"][1]["purged"])
    m.calm()


def stop_with_a_journal(m: Making, key_id: str) -> None:
    """One more reveal stays in the journal of node 3, told to nobody. A sign-out waits there too."""
    m.expected["journal"] = {"reason": "still in the journal"}
    assert not m.stop(1, 2)
    m.reveal(key_id, m.expected["journal"]["reason"], nodes=[3])
    sign_in_and_out(m, 3)
    assert not m.stop(3)


def add_backup_and_restored_node(m: Making) -> None:
    """Both come from a copy of the stopped cluster, which has put the journal on record."""
    stored, backup = os.path.join(m.scratch, "stored"), os.path.join(m.scratch, "cluster.backup")
    identity = ["--identity", m.path("offline-identity.txt")]
    shutil.copytree(m.folder, stored)
    m.start(*NODES)
    m.calm()
    m.must("operator", "backup", "create", backup)
    assert not m.stop(*NODES)
    shutil.rmtree(m.path("node-1", "data"))
    restored = m.offline("restore", backup, *identity, "--yes", "--config", m.path("node-1", "node.toml"))
    m.expected["restored"] = restored["cluster"]
    shutil.move(m.path("node-1", "data"), os.path.join(stored, "restored-data"))
    shutil.rmtree(m.folder)
    shutil.move(stored, m.folder)
    Path(m.path("cluster.backup.gz")).write_bytes(gzip.compress(Path(backup).read_bytes(), mtime=0))
    verified = m.offline("backup", "verify", backup, *identity, "--ca", m.path("ca", "ca.crt"))
    m.expected["backup"] = without(verified, {"file", "age_ms"})
