"""A second, small cluster as `setup` and `join` make it: with its own CA, and with audit records that have expired."""

import json
import os
import shutil

from check import NODES
from make_cluster import AGE_DAYS, Making, set_clock, until


def place(m: Making, node: int) -> list[str]:
    host, port = NODES[node].split(":")
    return ["--dir", m.path(f"node-{node}"), "--address", host, "--base-port", port, "--timeout", "60"]


def keep_audit(m: Making, days: int) -> None:
    m.must("officer", "policy", "set", m.file("policy.json", json.dumps({"retention": {"audit_days": days}})))


def set_up(m: Making) -> None:
    os.makedirs(m.path("profiles"))
    identity = ["--offline-identity-out", m.path("offline-identity.txt")]
    created = m.offline("setup", "--cluster", "acme", "--admin", "admin", *identity, *place(m, 1))
    m.expected.update(cluster=created["cluster"], fingerprint=created["ca_fingerprint"])
    # The administrator has all the roles that the helpers use.
    shutil.move(created["profile"], m.path("profiles", "operator"))
    for role in ("officer", "importer", "auditor"):
        os.symlink("operator", m.path("profiles", role))
    m.start(1)
    m.must("operator", "status", nodes=[1])
    for node in (2, 3):
        m.offline("join", created["join_token"], *place(m, node))
        m.start(node)
        until(f"node {node} votes", lambda last=node: m.voters() == list(range(1, last + 1)))
    m.agree()


def fill(m: Making) -> None:
    set_clock(AGE_DAYS + 60)
    set_up(m)
    old = m.escrow("OLD-1")
    for name in ("asleep", "revoked"):
        m.invite(name, "--role", "helpdesk-advanced")
    keep_audit(m, 30)
    m.agree()
    assert not m.stop(*NODES)

    set_clock(AGE_DAYS)
    m.start(*NODES)
    new = m.escrow("NEW-1")
    m.must("officer", "access", "revoke", "revoked")
    until("records have expired", lambda: m.must("auditor", "audit", "verify").get("expired_to"))
    keep_audit(m, 36500)
    m.must("operator", "cert", "rotate")
    until("all keys are sealed anew", lambda: not m.must("operator", "keyring", "status")["has_old_data_keys"])
    m.invite("desk", "--role", "helpdesk-advanced")
    for key_id in (old, new):
        m.decides("the profile has the newest CA", key_id, "shown", "desk")
    m.decides("the profile has missed the change of the CA", old, "shown", "asleep")
    m.decides("the person is revoked", old, "denied", "revoked")
    m.must("operator", "backup", "create", m.path("cluster.backup"))
    m.expected["expired_to"] = m.must("auditor", "audit", "verify")["expired_to"]
    m.agree()
    assert not m.stop(*NODES)
    m.save_expected()
