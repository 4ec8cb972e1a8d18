#!/usr/bin/env -S python3 -B
"""Makes the second archive of a release: laptops with their disks, a plugin, a delta list, and further clusters.

usage: make_extra.py STRONGROOM NAME.extra.tar.xz

It needs what `make.py` needs, and the program that `cargo test` builds: no other lets a test kill its agent.
"""

import json
import os
import random
import re
import shutil
import subprocess
import sys
import time
from pathlib import Path

import make_control as control
import make_own_ca as own_ca
from check import REASON
from check_0_2_0_extra import PLUGIN_RECIPIENT, add_plugin, events, has_handed_over, served
from laptop import NEW_PASSPHRASE, PASSPHRASE, Laptop
from make import archiving, making
from make_cluster import CERTIFICATE_DAYS, Making, tool, until
from make_devices import enrolment_key

# The format of each laptop's disk, and where its agent is killed in a rotation.
LAPTOPS = {
    "SETTLED": ("luks1", ""),
    "REVEALED": ("luks2", ""),
    "NEW-KEY-ADDED": ("luks2", "after-added"),
    "OWN-KEY-ADDED": ("luks2", "own-key-added"),
    "FORGOTTEN": ("luks2", "passphrase-added"),
}
# The number of the base list. The CA has numbered its first list by the nanoseconds of its clock.
BASE = 1 << 62


def add_laptops(m: Making) -> None:
    m.expected["laptops"] = {}
    passphrase = m.file("passphrase", PASSPHRASE)
    m.must("officer", "compliance", "policy", "set", m.file("compliance.json", '{"may_change": "passwords"}'))
    os.mkdir(m.path("laptops"))
    # The state and the reports name the path of the disk.
    tool("mount", "--bind", m.path("laptops"), "/mnt")
    for name, (kind, moment) in LAPTOPS.items():
        laptop = Laptop(m.program, f"/mnt/{name}")
        laptop.profile.mkdir(0o700, parents=True)
        (laptop.profile / "enrolment.key").write_text(enrolment_key(m, name)[1])
        # Key slots cannot be compressed. So they are small, and the disks of one format begin as copies.
        image = os.path.join(m.scratch, kind)
        if not os.path.exists(image):
            m.file(kind, bytes(3 << 20))
            small = ["--cipher", "aes-cbc-essiv:sha256", "--key-size", "128", "--offset", "2048", "--type", kind]
            quickly = ["--pbkdf", "pbkdf2", "--pbkdf-force-iterations", "1000"]
            tool("cryptsetup", "luksFormat", "-q", *small, *quickly, image, passphrase)
            m.file(kind, Path(image).read_bytes()[: 96 << 10].ljust(3 << 20, b"\0"))
        shutil.copy(image, laptop.disk)
        ended = laptop.agent("rotate", "--unlock-key-file", passphrase)
        assert not ended.returncode, ended
        m.expected["laptops"][name] = noted = {"key": laptop.key_id(), "killed_at": moment, "revealed": None}
        if name in ("REVEALED", "FORGOTTEN"):
            noted["revealed"] = m.must("helpdesk-advanced", "reveal", noted["key"], "--reason", REASON)["secret"]
            assert laptop.agent("run", "--once").returncode == 4, "the agent waits for its user"
        if moment:
            answers = [noted["revealed"], NEW_PASSPHRASE, NEW_PASSPHRASE] if noted["revealed"] else []
            ended = laptop.agent("rotate", killed_at=moment, answers=answers)
            assert ended.returncode < 0, f"it is not killed: {ended}"
        noted.update(own_keys=laptop.own_keys(), status=laptop.status())
        assert noted["own_keys"]


def add_refused_laptop(m: Making) -> None:
    """Its enrolment key is revoked, and its agent stores why it is not enrolled. A valid key waits for the check."""
    laptop = Laptop(m.program, "/mnt/REFUSED")
    laptop.profile.mkdir(0o700, parents=True)
    shutil.copy(os.path.join(m.scratch, "luks2"), laptop.disk)
    key_id, revoked = enrolment_key(m, "revoked")
    m.must("officer", "enrolment", "revoke", key_id)
    (laptop.profile / "enrolment.key").write_text(revoked)
    ended = laptop.agent("run", "--once")
    status = laptop.status()
    assert status["enrolment_problem"], (ended, status)
    m.expected["refused_laptop"] = {"status": status, "enrolment_key": enrolment_key(m, "valid")[1]}


def revocation_list(m: Making, number: int, base: int | None, reasons: dict[str, str]) -> bytes:
    """A list of the cluster's CA with these profiles. With a `base` it is a delta list."""
    rows = ""
    for profile, reason in reasons.items():
        serial = tool("openssl", "x509", "-noout", "-serial", "-in", m.path("profiles", profile, "client.crt"))
        rows += f"R\t491231000000Z\t200101000000Z,{reason}\t{serial.decode().strip()[7:]}\tunknown\t/CN={profile}\n"
    settings = [
        "[lists]",
        f"database = {m.file('index', rows)}",
        f"crlnumber = {m.file('number', f'{number:x}')}",
        "[extensions]",
        "authorityKeyIdentifier = keyid",
        f"deltaCRL = critical, ASN1:INTEGER:{base}" if base else "",
    ]
    config = ["-config", m.file("openssl.cnf", "\n".join(settings)), "-name", "lists", "-crlexts", "extensions"]
    signer = ["-cert", m.path("ca", "ca.crt"), "-keyfile", m.path("ca", "ca.key"), "-md", "sha256"]
    return tool("openssl", "ca", "-gencrl", "-crldays", CERTIFICATE_DAYS, *config, *signer)


def add_delta_list(m: Making) -> None:
    """The node then loses the file, so that only the stored lists count. A later delta list waits for the check."""
    m.expected["served"] = {"in-base": False, "in-delta": False, "released": True, "in-next-delta": True}
    for profile in m.expected["served"]:
        m.issue("auditor", profile)
    base = revocation_list(m, BASE, None, {"in-base": "keyCompromise", "released": "certificateHold"})
    changes = {"in-delta": "keyCompromise", "released": "removeFromCRL"}
    os.replace(m.file("lists", base + revocation_list(m, BASE + 1, BASE, changes)), m.path("ca", "crl.pem"))
    until("both lists are stored", lambda: events(m, "auditor").count("revocation-list-stored") == 2)
    until("they count", lambda: served(m, m.expected["served"]) == m.expected["served"])
    later = revocation_list(m, BASE + 2, BASE, changes | {"in-next-delta": "keyCompromise"})
    Path(m.path("next-delta.pem")).write_bytes(later)
    m.configure(lambda old: re.sub(r"(?m)^crl = .*\n", "", old))


def fill_one_node(m: Making) -> None:
    m.lay_out()
    add_plugin(m.scratch)
    identity = ["--offline-identity-out", m.path("offline-identity.txt")]
    tool(m.program, "init", "--config", m.path("node-1", "node.toml"), *identity)
    m.start(1)
    m.agree()
    add_laptops(m)
    add_refused_laptop(m)
    for officer in ("officer", "second-officer"):
        m.must(officer, "keyring", "recipient", "add", PLUGIN_RECIPIENT)
    add_delta_list(m)
    m.must("operator", "backup", "create", m.path("cluster.backup"))
    assert not m.stop(1)
    m.save_expected()
    for node in (2, 3):
        shutil.rmtree(m.path(f"node-{node}"))


def lose_the_quorum(m: Making) -> None:
    """Node 2 lacks the last key. Nodes 1 and 3 each have a reveal that no other node knows of."""
    own_ca.set_up(m)
    m.invite("deputy", *(f"--role={role}" for role in ("operator", "officer", "auditor")))
    m.invite("desk", "--role", "helpdesk-advanced")
    known = m.escrow("KNOWN-1")
    m.agree()
    assert not m.stop(2)
    m.escrow("LAST-1")
    assert not m.stop(1, 3)
    for node in (1, 3):
        m.start(node)
        m.reveal(known, f"alone at node {node}", profile="desk", nodes=[node])
        assert not m.stop(node)


def interrupt(m: Making, recover: list[str]) -> str | None:
    """Returns the id of the new cluster. If the recovery was killed too early or too late, node 2 is put back."""
    node, before, trial = m.path("node-2"), Path(m.scratch, "before-recovery"), Path(m.scratch, "trial")
    shutil.copytree(node, before)
    note = Path(node, "data", "recovery.json")
    with subprocess.Popen([m.program, *recover, "--config", f"{node}/node.toml"], stdout=subprocess.DEVNULL) as begun:
        while not note.exists() and begun.poll() is None:
            pass
        # It writes the new membership, and then starts the node.
        time.sleep(random.uniform(0, 0.05))
        begun.kill()
    if note.exists():
        successor = str(json.loads(note.read_text())["cluster"])
        shutil.copytree(node, trial)
        is_continued = successor in str(m.offline(*recover, "--config", f"{trial}/node.toml"))
        shutil.rmtree(trial)
        if is_continued:
            return successor
    shutil.rmtree(node)
    shutil.move(before, node)
    return None


def fill_successor(m: Making) -> None:
    """A copy, `interrupted`, ends in the middle of a restore in place. Here node 1 hands over, and is revoked."""
    lose_the_quorum(m)
    m.save_expected()
    recover = ["restore", "--yes"]
    m.expected["successor"] = until("a recovery is killed in time", lambda: interrupt(m, recover))
    m.save_expected()
    shutil.copytree(m.folder, m.path("..", "interrupted"), symlinks=True)

    m.offline(*recover, "--config", m.path("node-2", "node.toml"))
    m.start(2, 1)
    until("node 1 has handed over", lambda: has_handed_over(m, 1))
    assert not m.stop(1)
    m.must("deputy", "member", "revoke", "1", nodes=[2])
    assert not m.stop(2)
    m.save_expected()


if __name__ == "__main__":
    if len(sys.argv) != 3 or not sys.argv[2].endswith(".extra.tar.xz"):
        sys.exit(__doc__)
    with archiving(sys.argv[2]) as (folder, scratch):
        for fill, place in ((fill_one_node, ""), (fill_successor, "replaced"), (control.fill, "guarded")):
            with making(sys.argv[1], os.path.join(folder, place), scratch) as m:
                fill(m)
