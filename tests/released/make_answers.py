"""Records the answers that a later release must repeat. None may depend on the day, or on the wording of a message."""

from typing import Any

from check_0_2_0 import recipients_in_force
from check_0_2_0_extra import events
from make_cluster import VARYING, Making, days_ago, without


def record(m: Making, profile: str, command: str, *omitted: str) -> Any:
    """Notes the answer without the `omitted` fields, and returns its first document for further cuts."""
    answer, error = m.ask(profile, *command.split())
    assert not error, (command, error)
    answer = without(answer, {*VARYING, *omitted})
    m.expected["answers"].append({"profile": profile, "command": command, "answer": answer})
    return answer[0]


def record_rules(m: Making) -> None:
    for command in ("policy show", "compliance policy show", "enrolment devices"):
        record(m, "officer", command)
    for machine in ("BER-1", "PAR-1"):
        record(m, "officer", f"compliance policy show --machine {machine}")
    # Whether a grant is in force, or an enrolment key is open, depends on the clock.
    for exemption in record(m, "officer", "compliance exempt list")["exemptions"]:
        if exemption["state"] == "granted":
            del exemption["state"]
    for key in record(m, "officer", "enrolment list")["keys"]:
        if key["state"] != "revoked":
            del key["state"]
    record(m, "operator", "member list")
    record(m, "operator", "keyring status")
    record(m, "officer", "access list", "invitations")
    m.expected["recipients"] = recipients_in_force(m)
    assert len(m.expected["recipients"]) == 2, m.expected["recipients"]
    # These change with the time: they are to answer.
    for profile, command in (
        ("officer", "approval list"),
        ("importer", "rotation owed --machine PC-0002"),
    ):
        m.expected["answers"].append({"profile": profile, "command": command})


def record_machines(m: Making) -> None:
    # How a machine stands is judged by the clock, and what it told is not.
    for machine in ("PC-0001", "HANDED-ON", "LNX-0042"):
        answer = record(m, "auditor", f"compliance get {machine}")
        for name in set(answer) - {"document", "agent"}:
            del answer[name]
    record(m, "auditor", f"compliance get PC-0002 --as-of {days_ago(30)}")
    for report in ("enterprise --details", "enterprise", "enterprise --group berlin", "findings", "stale", "migration"):
        record(m, "auditor", f"report {report} --at {days_ago(0)}")
    record(m, "auditor", f"report computer PC-0001 --at {days_ago(0)}")
    record(m, "auditor", f"report enterprise --details --as-of {days_ago(30)}")
    # The last three are found by a serial number, and by former names.
    for machine in (
        *("HANDED-ON", "NEW-DISK", "OFFICE-1", "DISPUTED", "UNDONE", "PERSON-FORGET", "LOST", "BER-1", "JOIN-0001"),
        *("LEAVER-DORA", "INTERN-1", "INTUNE-1", "ENDED-0", "ENDED-3"),
        *("CLAIM-UNPROVED", "CLAIM-PROVED", "CLAIM-ACCEPT", "CLAIM-REJECT", "SN-TWIN-1", "CFO-1", "MERGED-AWAY"),
    ):
        record(m, "officer", f"machine show {machine}")
    for person in ("CORP\\ada", "kim@corp.example", "CORP\\dora"):
        record(m, "officer", f"person show {person}")
    # A request for a purge expires.
    record(m, "officer", "machine departed", "purge_asked_by")
    record(m, "officer", "import list")


def assert_events(m: Making) -> None:
    """The steps have led to the events that no command of theirs names."""
    wanted = {"account-switched", "block-lifted", "change-salvaged", "drive-changed", "node-moved", "unusual-recovery"}
    assert not (missing := wanted - set(events(m, "auditor"))), missing


def record_all(m: Making) -> None:
    record_rules(m)
    record_machines(m)
    for machine in {key["machine"] for key in m.keys.values()}:
        for found in m.keys_of(machine):
            m.keys[found["key_id"]]["found"] = without(found, VARYING)
    assert all("found" in key for key in m.keys.values()), [key for key in m.keys.values() if "found" not in key]
    m.must("auditor", "audit", "evidence", "--out", m.path("evidence.json"))
    m.must("auditor", "audit", "export", "--append", m.path("audit.jsonl"))
    head = m.must("auditor", "audit", "verify")["head"]
    status = m.calm()
    purged = {node["id"]: node["purged"] > 0 for node in status["nodes"]}
    assert purged == {1: False, 2: True, 3: False}, f"node 2 alone has cut its log: {purged}"
    m.expected.update(
        cluster=status["cluster"],
        feature_level=status["feature_level"],
        applied=status["nodes"][0]["applied"],
        audit={"head": head},
    )
