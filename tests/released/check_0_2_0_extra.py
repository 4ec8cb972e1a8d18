#!/usr/bin/env python3
"""Continues the second archive of a release, which `make_extra.py` describes, with the clock set to its day.

usage: check_0_2_0_extra.py STRONGROOM ARCHIVE

It needs cryptsetup, faketime, and extended attributes in the temporary folder. Ends with 0 if everything is there.
"""

import json
import os
import shutil
from collections.abc import Iterable
from pathlib import Path

import check_control
from check import NODES, REASON, Cluster, Released, check, difference, run_script
from check_0_2_0 import outcome
from laptop import NEW_PASSPHRASE, PASSPHRASE, Laptop
from make_cluster import set_clock_after, until

PLUGIN_RECIPIENT = "age1toy1w3hhjuj5ahe"
PLUGIN_IDENTITY = "AGE-PLUGIN-TOY-1W3HHJN6HVV8"


def add_plugin(folder: str) -> None:
    shutil.copy(Path(__file__).parent / "../nodes/keyring/age-plugin-toy", folder)
    Path(folder, "mode").touch()
    os.environ["PATH"] += f":{folder}:/usr/sbin:/sbin"


def events(cluster: Cluster, profile: str) -> list[str]:
    return [line.get("event") for line in cluster.ask(profile, "audit", "export")[0]]


def served(cluster: Cluster, profiles: Iterable[str], node: int = 1) -> dict[str, bool | str]:
    """For each profile, whether the node serves or refuses it, or else what went wrong."""
    errors = {profile: cluster.ask(profile, "status", nodes=[node])[1] for profile in profiles}
    return {name: not error or not error.startswith("exit code 4:") and error for name, error in errors.items()}


def has_handed_over(successor: Cluster, node: int) -> bool:
    warnings = [text for status in successor.ask("deputy", "status", nodes=[2])[0] for text in status["warnings"]]
    return any(f"node {node} " in text and "has handed over" in text for text in warnings)


def check_new_passphrase(laptop: Laptop, name: str, revealed: str) -> None:
    """The disk has two passphrases, and only the state says which of them is forgotten."""
    ended = laptop.agent("rotate", answers=[revealed, NEW_PASSPHRASE, NEW_PASSPHRASE])
    opens = [laptop.opens(secret.encode()) for secret in (NEW_PASSPHRASE, PASSPHRASE, revealed)]
    holds = not ended.returncode and opens == [True, False, False]
    check(f"{name}: the new passphrase replaces the forgotten one", holds, (opens, ended))


def check_laptop(released: Released, name: str) -> None:
    laptop, noted = Laptop(released.program, released.path("laptops", name)), released.expected["laptops"][name]
    laptop.restore_own_keys(noted["own_keys"])
    if "status" in noted:
        wrong = difference(noted["status"], laptop.status())
        check(f"{name}: the agent reads its state", not wrong, wrong)
    if noted["killed_at"] == "passphrase-added":
        return check_new_passphrase(laptop, name, noted["revealed"])
    ended = laptop.agent("run", "--once")
    if noted["revealed"]:
        waits = ended.returncode == 4 and laptop.opens(noted["revealed"].encode())
        check(f"{name}: the revealed key stays while its user has no new passphrase", waits, ended)
        return
    is_kept = laptop.key_id() == noted["key"]
    check(
        f"{name}: only a rotation that had begun goes on",
        not ended.returncode and is_kept != bool(noted["killed_at"]),
        ended,
    )
    before = laptop.key_id()
    ended = laptop.agent("rotate")
    check(f"{name}: the own key authorises a rotation", not ended.returncode and laptop.key_id() != before, ended)
    (shown,), _ = released.ask("helpdesk-advanced", "reveal", laptop.key_id(), "--reason", REASON)
    secrets = [PASSPHRASE.encode(), shown["secret"].encode(), *map(bytes.fromhex, laptop.own_keys().values())]
    found = [*map(laptop.opens, secrets), laptop.slots()]
    check(f"{name}: the passphrase, the key in escrow and one own key open it", found == [True] * 3 + [3], found)


def check_refused_laptop(released: Released) -> None:
    laptop, noted = Laptop(released.program, released.path("laptops", "REFUSED")), released.expected["refused_laptop"]
    wrong = difference(noted["status"], laptop.status())
    check("REFUSED: the agent remembers why it is not enrolled", not wrong, wrong)
    (laptop.profile / "enrolment.key").write_text(noted["enrolment_key"])
    ended = laptop.agent("run", "--once")
    holds = (laptop.profile / "client.crt").exists() and not laptop.status()["enrolment_problem"]
    check("REFUSED: it enrols with a valid key, and forgets the problem", holds, ended)


def check_plugin(released: Released) -> None:
    _, error = released.ask("operator", "keyring", "rotate")
    error = error or released.ask("operator", "backup", "create", released.path("new.backup"))[1]
    check("a new data key and a new backup are made", not error, error)
    for backup in ("cluster.backup", "new.backup"):
        verify = ["backup", "verify", released.path(backup), "--ca", released.path("ca", "ca.crt")]
        _, error = released.run(*verify, "--identity", "-", secret=PLUGIN_IDENTITY)
        check(f"the plugin's identity opens {backup}", not error, error)


def check_lists(released: Released) -> None:
    expected = released.expected["served"]
    now = served(released, expected)
    check("the stored base list and delta list count", now == expected, now)
    wrong = released.stop(1)
    check("the node ends in order", not wrong, wrong)
    config = Path(released.path("node-1", "node.toml"))
    config.write_text(config.read_text().replace("[tls]", '[tls]\ncrl = "../next-delta.pem"'))
    released.start(1)
    later = expected | {"in-next-delta": False}
    until("a later delta list builds on the stored base", lambda: served(released, expected) == later)


def check_successor(cluster: Cluster, is_interrupted: bool) -> None:
    expected = json.loads(Path(cluster.path("EXPECTED.json")).read_text(encoding="utf-8"))
    if is_interrupted:
        config = ["--config", cluster.path("node-2", "node.toml")]
        _, error = cluster.run("restore", "--yes", *config)
        check("the recovery is completed", not error, error)
    else:
        cluster.start(1)
        desk = ["--profile", cluster.path("profiles", "desk"), "--endpoints", NODES[1], "--timeout", "2"]
        find = ["find", "--machine", "KNOWN-1", *desk]
        if "made_by" in expected:
            # After 0.2.0 a node only pauses, and does not store that.
            until("node 1 alone serves again", lambda: not cluster.run(*find)[1])
            wrong = cluster.stop(1)
            check("the node ends in order", not wrong, wrong)
        else:
            ended = "an earlier release took"
            until("node 1 alone knows that it must not serve", lambda: ended in str(cluster.run(*find)[1]))
    cluster.start(2)
    status, error = cluster.ask("deputy", "status", nodes=[2])
    check("the successor has its id", not error and status[0]["cluster"] == expected["successor"], error or status)
    for node in (1, 3) if is_interrupted else (3,):
        cluster.start(node)
        until(f"node {node} has handed over", lambda old=node: has_handed_over(cluster, old))
    trail = events(cluster, "deputy")
    counts = [trail.count(event) for event in ("cluster-recovered", "key-salvaged", "reveal-reconciled")]
    check("the recovery, the last key and both reveals are audited once", counts == [1, 1, 2], trail)
    shown = [outcome(cluster, expected["keys"], "desk", key_id) for key_id in expected["keys"]]
    check("both keys come back", shown == ["shown"] * 2, shown)
    now = served(cluster, ["operator"], node=2)
    check("the first administrator is served unless node 1 is revoked", now == {"operator": is_interrupted}, now)
    _, error = cluster.ask("deputy", "audit", "verify")
    check("the trail holds", not error, error)


def main(program: str, archive: str) -> None:
    with Released.unpacked(program, archive, "one node") as released:
        set_clock_after(released.expected["made_at"], minutes=30)
        add_plugin(released.scratch)
        released.start(1)
        _, error = released.settle()
        check("the node starts", not error, error)
        for name in released.expected["laptops"]:
            check_laptop(released, name)
        # From 0.4.0 on.
        if "refused_laptop" in released.expected:
            check_refused_laptop(released)
        check_plugin(released)
        check_lists(released)
    for name in ("replaced", "interrupted"):
        with Released.unpacked(program, archive, name) as released:
            with Cluster(program, released.path(name)).watched() as cluster:
                check_successor(cluster, name == "interrupted")
    # 0.2.0 has no two-person control.
    if "made_by" in released.expected:
        for name, checks in (("guarded", check_control.check_guarded), ("restored", check_control.check_restored)):
            with Released.unpacked(program, archive, name) as released:
                with Cluster(program, released.path(name)).watched() as cluster:
                    checks(cluster)


if __name__ == "__main__":
    run_script(main, __doc__)
