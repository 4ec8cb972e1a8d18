"""Who has access, and who is told: invitations, limited desks, a revocation list, sign-ins and notifications."""

import json
import re
import time
from pathlib import Path

import outside
from check import REASON
from make_cluster import Making, now, text, tool, until
from make_devices import FORM

SETTINGS = f"""\
[web.oidc]
issuer = "{outside.URL}"
client_id = "portal"
ca = "../ca/ca.crt"
domains = ["corp.example"]
api_audience = "{outside.AUDIENCE}"

[web.oidc.roles]
self_service = ["Staff"]

[notify.siem]
url = "{outside.URL}/events"
ca = "../ca/ca.crt"
secret_file = "../webhook.secret"
events = ["rotation-requested"]"""


def configure(m: Making) -> None:
    """The identity provider, and a receiver of notifications."""
    m.add_settings(SETTINGS)
    secret = Path(m.path("webhook.secret"))
    secret.touch(0o600)
    secret.write_text(f"whsec_{text(32)}\n")
    parsed = tool("openssl", "asn1parse", given=tool("openssl", "genrsa", "-traditional", "2048")).decode()
    _, modulus, _, private, *_ = (int(number, 16) for number in re.findall(r"INTEGER +:(\w+)", parsed))
    m.expected["provider"] = {"modulus": modulus, "private": private}


def invite(m: Making) -> None:
    """The cluster adopts a CA. Desks for groups, a revoked person, and invitations that are not used."""
    tool(m.program, "cert", "adopt", "--config", m.path("node-1", "node.toml"), "--timeout", "60")
    m.calm()
    berlin, paris = m.import_key("BER-1"), m.import_key("PAR-1")
    m.import_table("machine,ou", "BER-1,corp.example/Sites/Berlin/Sales")
    for name, limit in (("dana", ["--group", "berlin"]), ("pierre", ["--group", "paris"]), ("rita", [])):
        m.invite(name, "--role", "helpdesk-advanced", *limit, approver="second-officer")
    m.must("officer", "access", "revoke", "rita")
    for name, own, other in (("dana", berlin, paris), ("pierre", paris, berlin)):
        m.decides("the machine is in the desk's group", own, "shown", name)
        m.decides("the machine is in another group", other, "denied", name)
    m.decides("the policy narrows the desk's group", m.import_key("PAR-22"), "denied", "pierre")
    m.decides("the person is revoked", berlin, "denied", "rita")
    for name, role, withdrawn in (("waits", "helpdesk", False), ("wrong", "auditor", True)):
        invitation = m.must("officer", "access", "invite", name, "--role", role)
        if withdrawn:
            m.must("officer", "access", "withdraw", invitation["id"])
        m.expiring["invitations"][name] = {"id": invitation["id"], "token": invitation["token"], "withdrawn": withdrawn}


def revoke_certificate(m: Making) -> None:
    """The cluster stores the list. The nodes lose the file, so that only the stored list refuses the profile."""
    m.issue("auditor", "leaver")
    m.must("leaver", "status")
    m.certificate("revoke", "--identity", "spiffe://dev/auditor/leaver")

    def is_stored() -> bool:
        lines = m.ask("auditor", "audit", "export")[0]
        return any(line["details"]["entries"] for line in lines if line.get("event") == "revocation-list-stored")

    until("the list is stored", is_stored)
    m.configure(lambda old: re.sub(r"(?m)^crl = .*\n", "", old))


def use_the_portal(m: Making, key_id: str) -> None:
    """A reveal with an idempotency key, a sign-in and a sign-out."""
    m.expiring["repeatable"] = reveal = {
        "path": f"/api/v1/keys/{key_id}/reveal",
        "body": json.dumps({"reason": REASON}),
        "headers": {"Idempotency-Key": "ticket-1"},
        "profile": "helpdesk-advanced",
    }
    said = m.web(1, "POST", **reveal)
    assert said[0] == 200, said
    sign_in_and_out(m, 1)


def sign_in_and_out(m: Making, node: int) -> None:
    _, headers, _ = m.web(node, "GET", "/signin/certificate", profile="helpdesk")
    cookie = {"Cookie": "; ".join(line.split(";")[0] for line in headers.get_all("Set-Cookie"))}
    (session, *_) = re.findall(r'name="session" value="([^"]*)"', m.web(node, "GET", "/", None, cookie, "helpdesk")[2])
    said = m.web(node, "POST", "/signout", f"session={session}", cookie | FORM, "helpdesk")
    assert said[0] == 303, said


def bind_accounts(m: Making) -> None:
    """A name is bound to its account. Another is released, and bound to the new account of the same person."""

    def reveal(account: str, name: str, key_id: str) -> None:
        token = outside.bearer(m.expected["provider"], now(), account, name)
        said = m.web(1, "POST", f"/api/v1/keys/{key_id}/reveal", json.dumps({"reason": REASON}), token)
        assert said[0] == 200, said

    m.expected["accounts"] = []
    for name, former, holder in (("sam@corp.example", None, "sam-1"), ("kim@corp.example", "kim-1", "kim-2")):
        key_id = m.import_key(f"SSO-{holder.upper()}", name)
        if former:
            reveal(former, name, key_id)
            m.must("officer", "person", "release", name, "--keep-machines")
            m.agree()
        reveal(holder, name, key_id)
        m.expected["accounts"].append({"name": name, "key": key_id, "holder": holder, "other": former or "stranger"})


def notify(m: Making, received: list[int]) -> None:
    """The receiver is forgotten once, and then gets one message."""
    m.must("officer", "notify", "forget", "siem")
    m.calm()

    def is_told() -> bool:
        # Until the leader has registered the receiver again, it gets nothing.
        machine = f"ROTATE-{len(m.keys)}"
        m.escrow(machine)
        m.must("officer", "machine", "rotate", machine)
        time.sleep(2)
        return bool(received)

    until("the receiver has a message", is_told)


def leave_a_message(m: Making) -> None:
    """One that the receiver, which is away by now, gets from the next release."""
    m.escrow("ROTATE-LAST")
    m.must("officer", "machine", "rotate", "ROTATE-LAST")
    lines = m.ask("auditor", "audit", "export")[0]
    m.expected["undelivered"] = max(line["seq"] for line in lines if line.get("event") == "rotation-requested")
