"""The part of `check_0_2_0_extra.py` for the clusters that `make_control.py` describes."""

import json
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from check import NODES, REASON, Cluster, check, difference
from check_0_2_0 import outcome


def attempt(cluster: Cluster, profile: str, command: Iterable[str]) -> str | None:
    """The error of a noted command, if it fails."""
    error: str | None = cluster.ask(profile, *(word.replace("{}", cluster.folder) for word in command))[1]
    return error


def requests(cluster: Cluster) -> dict[str, Any]:
    """The open requests and approvals, by their ids."""
    (listed,), _ = cluster.ask("bob", "approval", "list", "--consistency", "quorum")
    return {one["id"]: one for one in listed["approvals"] + listed["requests"]}


def end_of_invitation(cluster: Cluster, name: str) -> Any:
    (listed,), _ = cluster.ask("bob", "access", "list")
    (end,) = (one["expires_at"] for one in listed["invitations"] if one["name"] == name)
    return end


def expected_of(cluster: Cluster) -> Any:
    return json.loads(Path(cluster.path("EXPECTED.json")).read_text(encoding="utf-8"))


def check_guarded(cluster: Cluster) -> None:
    expected = expected_of(cluster)
    keys = expected["keys"]
    loaned = next(key_id for key_id, key in keys.items() if key["machine"] == "LOANED")
    cluster.start(*NODES)
    _, error = cluster.settle()
    check("the nodes start and agree", not error, error)
    shown, error = cluster.ask("desk", "reveal", loaned, "--reason", REASON, nodes=[3])
    check("the node with a new identity opens a key", not error and shown[0]["secret"] == keys[loaned]["secret"], error)
    # From 0.4.0 on.
    if endpoint := expected.get("named_endpoint"):
        by_name = ["--profile", cluster.path("profiles", "by-name"), "--endpoints", endpoint, "--timeout", "60"]
        _, error = cluster.run("find", "--machine", "LOANED", *by_name)
        check("a profile uses the saved address of a name that no longer resolves", not error, error)
    # Old releases listed a week for an admission too, although it ended with its invitation.
    (admission,) = (request["id"] for request in expected["requests"] if request["what"] == "an admission")
    expected["listed"][admission]["expires_at"] = end_of_invitation(cluster, "newcomer")
    wrong = difference(expected["listed"], requests(cluster))
    check("the same requests are open", not wrong, wrong)
    for request in expected["requests"]:
        what, again = request["what"], (cluster, request["profile"], request["command"])
        if not request["is_granted"]:
            error = attempt(*again)
            check(f"{what}: it still waits", "exit code 4:" in str(error), error)
            _, error = cluster.ask("bob", "approval", "grant", request["id"])
            check(f"{what}: it is granted", not error, error)
        error = attempt(*again)
        check(f"{what}: it is carried out", not error, error)
    for group in ("WAVE", "NEXT"):
        table = Path(cluster.path(f"{group}.csv")).read_text(encoding="utf-8")
        found = {key["machine"] for key in keys.values() if key["secret"] in table}
        check(f"the file of {group} has its keys, and no other", found == {f"{group}-{n}" for n in range(3)}, found)
    _, error = cluster.ask("bob", "audit", "verify")
    check("the trail holds", not error, error)


def check_restored(cluster: Cluster) -> None:
    keys = expected_of(cluster)["keys"]
    key_id = next(key_id for key_id, key in keys.items() if key["machine"] == "WAVE-0")
    (aside,) = Path(cluster.path("node-1", "data")).glob("before-restore-*")
    identity = ["--identity", cluster.path("offline-identity.txt"), "--reason", REASON]
    shown, error = cluster.run("key", "show", str(aside), "--machine", "WAVE-0", *identity)
    check("the data that was moved aside gives a key", keys[key_id]["secret"] in str(shown), error)
    cluster.start(1)
    now = outcome(cluster, keys, "desk", key_id)
    check("a profile of the original cluster gets a key", now == "shown", now)
    error = attempt(cluster, "ann", ["approval", "require", "off"])
    check("the control is still on", "exit code 4:" in str(error), error)
