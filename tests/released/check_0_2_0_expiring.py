#!/usr/bin/env python3
"""Opens an archive from 0.2.0 on with the clock set to its day, and uses the requests, tokens and counts that expire.

usage: check_0_2_0_expiring.py STRONGROOM ARCHIVE

It needs faketime and openssl. Ends with 0 if everything is there.
"""

import json
import os
from pathlib import Path
from typing import Any

from check import NODES, REASON, check, difference, run_script, with_ties
from check_0_2_0 import outcome, recipients_in_force
from check_5651a1f import SecondRelease
from make_cluster import set_clock_after, until, version_of
from make_devices import signing_request


def saved_censuses(released: SecondRelease) -> set[bytes]:
    return {file.read_bytes() for node in NODES for file in Path(released.path(f"node-{node}")).rglob("census")}


def check_census(released: SecondRelease, saved: set[bytes]) -> None:
    """A node reads only the census of its own release. Either way it must give the figures of then."""
    if released.expected.get("made_by") != version_of(released.program):
        until("each node has replaced its saved census", lambda: not saved & saved_censuses(released))
    for name in ("enterprise", "enterprise --details", "enterprise --group berlin"):
        (then,) = (one for one in released.expected["answers"] if one["command"].startswith(f"report {name} --at"))
        for node in NODES:
            now, error = released.ask("auditor", "report", *name.split(), nodes=[node])
            wrong = error or difference(with_ties(then["answer"][1:], now[1:]), now[1:])
            check(f"report {name}: the census of node {node} has the figures of then", not wrong, wrong)


def check_approvals(released: SecondRelease, approvals: dict[str, Any]) -> None:
    _, error = released.ask("officer", "approval", "grant", approvals["waiting"]["id"])
    check("the request that waited is granted", not error, error)
    for fate, request in approvals.items():
        expected = ["shown" if fate in ("granted", "waiting") else "denied", "denied"]
        now = [outcome(released, released.keys, request["profile"], request["key"]) for _ in expected]
        check(f"an approval that was {fate}: {', then '.join(expected)}", now == expected, now)


def check_enrolment_keys(released: SecondRelease, keys: dict[str, Any]) -> None:
    for name, machine, status in (
        ("leaked", "LATE-1", 403),
        ("rollout", "LATE-2", 200),
        ("rollout", "PAR-1", 403),
        ("known", "PAR-1", 200),
        ("one", "LATE-3", 403),
        ("one", "DEVICE-9", 200),
        ("laptop", "LATE-4", 403),
    ):
        request = signing_request(machine, os.path.join(released.scratch, "device.key"))
        body = {"machine": machine, "request": request, "enrolment_key": keys[name]["key"]}
        said = released.web(1, "POST", "/api/v1/enrolments", json.dumps(body))
        check(f"the enrolment key {name} for {machine}: {status}", said[0] == status, said[::2])


def check_invitations(released: SecondRelease, invitations: dict[str, Any]) -> None:
    for name, invitation in invitations.items():
        login = ["login", invitation["token"], "--profile", released.path("profiles", name), "--timeout", "60"]
        _, error = released.run(*login)
        check(f"the invitation {name} is refused without a second person", "exit code 4:" in str(error), error)
        released.ask("second-officer", "access", "approve", invitation["id"])
        _, error = released.run(*login)
        check(f"with one, {name} works unless it was withdrawn", bool(error) == invitation["withdrawn"], error)


def check_second_officer(released: SecondRelease, machine: str, recipient: str) -> None:
    key_id = next(key_id for key_id, key in released.keys.items() if key["machine"] == machine)
    _, error = released.ask("second-officer", "machine", "purge", machine)
    gone = outcome(released, released.keys, "helpdesk-advanced", key_id)
    check("the second officer completes the purge", gone.startswith("exit code 3:"), error or gone)
    _, error = released.ask("second-officer", "keyring", "recipient", "add", recipient)
    released.settle()
    check("the second officer completes the recipient", recipient in recipients_in_force(released), error)


def check_reveals(released: SecondRelease, denied: dict[str, str], repeatable: dict[str, Any]) -> None:
    def reveals() -> int:
        lines, _ = released.ask("auditor", "audit", "export", "--consistency", "quorum")
        return sum(line.get("event") == "reveal" for line in lines)

    before = reveals()
    said = released.web(1, "POST", **repeatable)
    check("a repeated reveal makes no second record", said[0] == 200 and reveals() == before > 0, said[0])
    path = f"/api/v1/keys/{denied['key']}/reveal"
    said = released.web(1, "POST", path, json.dumps({"reason": REASON}), profile=denied["profile"])
    # An ordinary denial has the status 403.
    check("the denials of the last hour still count", said[0] == 429, said[::2])


def main(program: str, archive: str) -> None:
    with SecondRelease.unpacked(program, archive, "on its day") as released:
        expiring, saved = released.expected["expiring"], saved_censuses(released)
        set_clock_after(released.expected["made_at"], minutes=1)
        if released.check_start():
            check_census(released, saved)
            check_reveals(released, expiring["denied_often"], expiring["repeatable"])
            check_approvals(released, expiring["approvals"])
            check_enrolment_keys(released, expiring["enrolment_keys"])
            check_invitations(released, expiring["invitations"])
            check_second_officer(released, expiring["purge"]["machine"], expiring["recipient"]["recipient"])


if __name__ == "__main__":
    run_script(main, __doc__)
