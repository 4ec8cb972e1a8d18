"""Compliance: documents with a past, the policy, and exemptions."""

import json
from typing import Any

from make_cluster import Making, days_ago

POLICY = {
    "minimum_cipher": {"os": "xts-aes-128"},
    "stale_days": 45,
    "organisation": "Example Ltd",
    "enforce": True,
    "groups": [
        {"group": "berlin", "os_protectors": ["tpm-pin"], "grace_days": 3, "may_change": "everything"},
        {"group": "paris", "enforce": False, "may_change": "nothing", "required": {"fixed": False}},
    ],
}


def document(machine: str, days: int, volumes: int = 0) -> dict[str, Any]:
    encrypted = days < 40
    system = {
        "volume": "C:",
        "kind": "os",
        "label": f"System {days}",
        "protection": "on" if encrypted else "off",
        "conversion": "encrypted" if encrypted else "decrypted",
        "method": "xts-aes-256" if encrypted else "none",
        "protectors": ["tpm", "recovery-password"] if encrypted else [],
    }
    fixed = [
        {
            "volume": f"V{n}:",
            "kind": "fixed",
            "label": f"Data {n}",
            "protection": "on",
            "conversion": "encrypted",
            "method": "xts-aes-128",
            "protectors": ["recovery-password"],
        }
        for n in range(volumes)
    ]
    return {
        "machine": machine,
        "at": days_ago(days),
        "domain": "CORP",
        "name": f"name-{machine}",
        "make": "Contoso",
        "model": "X13",
        "type": "portable",
        "os": "Windows 11",
        "agent": "0.1",
        "users": ["CORP\\user1", "CORP\\zoë"],
        "policy": {"enforcement": "enforced", "cipher": "xts-aes-256", "os": "required"},
        "volumes": [system, *fixed],
    }


def report_compliance(m: Making) -> None:
    """Documents with a past of 40 days, and the policy that judges them."""
    documents = [{**document("LNX-0001", 50), "error": {"code": 2147942405, "text": "Access is denied"}}]
    for days in (40, 20, 2):
        documents += [document(f"PC-{n:04}", days) for n in range(1, 5)]
        documents += [document(f"BIG-{n:03}", days, volumes=2 if days == 2 else 45) for n in range(4)]
    lines = "\n".join(map(json.dumps, documents)) + "\n"
    m.must("importer", "compliance", "put", "--many", m.file("documents.jsonl", lines))
    m.must("officer", "compliance", "policy", "set", m.file("compliance.json", json.dumps(POLICY)))


def exempt(m: Making) -> None:
    """Exemptions of each state. That of LNX-0001 waits."""
    for n, machine in enumerate(("PC-0002", "PC-0003", "PC-0004", "SRV-0002", "LNX-0001")):
        ends = ["--until", "2126-01-01"] if n % 2 else []
        reason = ["--reason", f"a reason, number {n} – ✓"]
        m.must("helpdesk-advanced", "compliance", "exempt", "request", machine, *reason, *ends)
    decisions = ("grant PC-0002", "grant PC-0003", "revoke PC-0003", "reject PC-0004", "grant SRV-0002 --for-good")
    for decision in decisions:
        m.must("officer", "compliance", "exempt", *decision.split())
