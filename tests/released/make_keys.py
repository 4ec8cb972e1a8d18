"""Keys of each kind and state, from escrows and imports, with receipts, the policy of reveals and approvals."""

import base64
import collections
import io
import json
import os
import re
import time
import uuid
from pathlib import Path
from typing import Any

from check import NODES, REASON
from make_cluster import Making, bitlocker, filevault, luks, new_id, text, tool

POLICY = {
    "reasons": {"listed": [REASON, "new mainboard"], "min_chars": 3},
    "limits": {"person_per_hour": 1000, "cluster_per_day": 5000},
    "groups": {
        "board": ["CEO-*", "CFO-*"],
        "berlin": ["corp.example/Sites/Berlin"],
        "paris": ["PAR-*"],
    },
    "approval": {"groups": ["board"], "machines": ["SRV-0001", "CORP\\chair"], "expires_minutes": 10080},
    "kinds": {"helpdesk": ["bitlocker-password"]},
    "domains": {"ad.example": "CORP"},
    "desk_groups": {"paris": ["PAR-?"]},
    "users": {"lapse_days": 20, "never": ["CORP\\tech-*"]},
    "invitations": {"second_person": True},
    # With a shorter period, the trail would expire while the check reads it.
    "retention": {"audit_days": 36500, "purge_after_days": 0},
}


def store_keys(m: Making) -> str:
    """Keys of each kind, and in each state. Returns one that has been revealed."""
    agent = "agent-PC-0001"
    m.issue("agent", "PC-0001", "profiles", agent)
    m.issue("agent", "LNX-0001")
    receipts = m.path("receipts")
    os.mkdir(receipts)
    more = ["--user", "CORP\\user1", "--receipt-out", os.path.join(receipts, "escrow.json")]
    old = m.escrow("PC-0001", *more, package=text(300), profile=agent)
    data = m.escrow("PC-0001", volume="D:", profile=agent)
    m.escrow("PC-0001", kind="bitlocker-package", secret=text(400), profile=agent)
    tpm = m.escrow("PC-0001", volume="TPM", kind="tpm-owner", secret=text(20), profile=agent)
    m.goes_to("the policy keeps this kind from the help desk", tpm, not_to=["CORP\\user1"])
    linux = {"volume": "/dev/sda3", "kind": "luks-recovery", "profile": "LNX-0001"}
    m.escrow("LNX-0001", "--user", "CORP\\zoë", secret=luks(), **linux)
    m.escrow("MAC-0001", volume="disk3s1", kind="filevault-recovery", secret=filevault())
    vault = m.escrow("SRV-0001", volume="vault", kind="generic", secret="correct horse – battery staple ✓")
    m.needs_approval("the policy names the machine", vault)
    own_id, rival = m.escrow("PC-0002", "--key-id", new_id()), bitlocker()
    again = ["--machine", "PC-0002", "--volume", "C:", "--kind", "bitlocker-password", "--key-id", own_id]
    assert m.ask("importer", "escrow", *again, secret=rival)[1], "another secret under the same id is refused"
    m.keep_found("PC-0002", rival)

    m.reveal(data, REASON, "--ticket", "INC0012345", "--receipt-out", os.path.join(receipts, "reveal.json"))
    m.reveal(old, "locked out", "--user", "CORP\\user1", profile="helpdesk")
    m.goes_to("the user of a trusted device", m.rotate("PC-0001", agent), "CORP\\user1", not_to=["CORP\\joined"])
    # Pending; pending and seen; seen before it was confirmed; more pending ones than a device may leave.
    m.escrow("LNX-0001", "--pending", secret=luks(), **linux)
    m.reveal(m.escrow("PC-0002", "--pending"), "which one opens it?")
    m.escrow("PC-0003")
    seen = m.escrow("PC-0003", "--pending")
    m.reveal(seen, "seen before it was confirmed")
    m.must("importer", "rotation", "confirm", seen, "--machine", "PC-0003")
    for _ in range(10):
        m.escrow("PC-0004", "--pending")
    return own_id


def receipt_of(message: bytes) -> dict[str, Any]:
    """The JSON form of a `Receipt` of escrow.proto."""
    stream = io.BytesIO(message)
    fields: dict[int, list[Any]] = collections.defaultdict(list)

    def number(shift: int = 0) -> int:
        byte = stream.read(1)[0]
        return (byte & 127) << shift | (number(shift + 7) if byte > 127 else 0)

    def encoded(field: int) -> list[str]:
        return [base64.b64encode(value).decode() for value in fields[field]]

    # The receipt is the only field of the answer: skip its tag and its length.
    number()
    number()
    while stream.tell() < len(message):
        tag = number()
        fields[tag >> 3].append(stream.read(number()) if tag & 7 else number())
    texts = {"cluster": 1, "cluster_name": 2, "machine": 5, "volume": 6, "key_id": 7, "fingerprint": 8, "node": 11}
    seconds, milliseconds = divmod(fields[9][0], 1000)
    return {
        **{name: fields[field][0].decode() for name, field in texts.items()},
        "term": fields[3][0],
        "index": fields[4][0],
        "at": time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(seconds)) + f".{milliseconds:03}Z",
        "already_escrowed": bool(fields[10]),
        "signature": encoded(12)[0],
        "certificates": encoded(13),
        "proof": encoded(14),
    }


def grpc_call(m: Making, method: str) -> list[str]:
    """The arguments with which curl calls node 1 as the importer."""
    profile = m.path("profiles", "importer")
    tls = ["--cacert", f"{profile}/ca.crt", "--cert", f"{profile}/client.crt", "--key", f"{profile}/client.key"]
    grpc = ["--http2", "-H", "content-type: application/grpc", f"https://{NODES[1]}/strongroom.v1.{method}"]
    return ["-sS", "--noproxy", "*", *tls, *grpc]


def receipt_with_a_proof(m: Making) -> None:
    """Receipts of one moment share a signature if their clients accept that. The command line does not; curl asks."""
    call = grpc_call(m, "EscrowService/Escrow")
    accepts_proofs = b"\x60\x01"
    for attempt in range(5):
        command, secrets = ["curl", "--parallel"], {}
        for n in range(8):
            fields = {1: new_id(), 2: "GROUP-1", 3: f"V{attempt}{n}:", 4: "bitlocker-password", 6: bitlocker()}
            parts = (bytes([number << 3 | 2, len(value)]) + value.encode() for number, value in fields.items())
            message = b"".join(parts) + accepts_proofs
            body = m.file(f"ask-{n}", b"\0" + len(message).to_bytes(4, "big") + message)
            secrets[f"{body}.answer"] = fields[6]
            command += [*call, "--data-binary", f"@{body}", "-o", f"{body}.answer"]
            command.append("--next")
        tool(*command[:-1])
        proved = None
        for answer, secret in secrets.items():
            receipt = receipt_of(Path(answer).read_bytes()[5:])
            m.keep(receipt["key_id"], "GROUP-1", secret)
            proved = receipt if receipt["proof"] else proved
        if proved:
            Path(m.path("receipts", "proof.json")).write_text(json.dumps(proved, indent=1))
            return
    raise AssertionError("no receipt has a proof")


def import_tables(m: Making) -> None:
    """Keys with packages, users and the time at which they were made; machines; a name with spaces."""
    rows = ["machine,volume,kind,key_id,secret,package,user"]
    for n in range(6):
        machine, key_id, secret, package = f"IMP-{n}", new_id(), bitlocker(), text(100) if n % 2 else None
        rows.append(f"{machine},C:,bitlocker-password,{key_id},{secret},{package or ''},CORP\\imp{n}")
        m.keep(key_id, machine, secret, package)
    m.import_table(*rows)
    m.goes_to("an imported user", key_id, "CORP\\imp5", not_to=["CORP\\imp4"])
    m.import_table(
        "machine,domain,name,make,model,type,os,users",
        "PC-0003,corp.example,laptop-3,Contoso,X13,portable,Windows 11,CORP\\user3; CORP\\user4",
        "SRV-0002,corp.example,,,,server,,",
        "MAC-0001,,Front desk iMac,,,,,",
    )
    rows = ["DeviceName,RecoveryKeyId,CreatedDateTime,RecoveryKey,volume"]
    for made in ("2022-04-20T07:12:33Z", "2024-04-20T07:12:33Z"):
        key_id, secret = new_id(), bitlocker()
        rows.append(f"ENTRA-1,{key_id},{made},{secret},C:")
        m.keep(key_id, "ENTRA-1", secret)
    m.import_table(*rows)
    # Only the newer one is on the disk.
    m.report("importer", "ENTRA-1", key_id)


def import_directory(m: Making) -> None:
    key_id, volume, secret, package = uuid.uuid4(), uuid.uuid4(), bitlocker(), text(120)
    m.keep(str(key_id), "AD-PC-1", secret, package)
    computer = "CN=AD-PC-1,OU=Laptops,DC=corp,DC=example"
    lines = [
        f"dn: {computer}",
        "objectClass: top",
        "objectClass: computer",
        "cn: AD-PC-1",
        "dNSHostName: ad-pc-1.corp.example",
        "operatingSystem: Windows 11 Enterprise",
        "",
        f"dn: CN=2024-03-01T10:00:00-00:00{{{str(key_id).upper()}}},{computer}",
        "objectClass: top",
        "objectClass: msFVE-RecoveryInformation",
        f"msFVE-KeyPackage:: {package}",
        f"msFVE-RecoveryGuid:: {base64.b64encode(key_id.bytes_le).decode()}",
        f"msFVE-RecoveryPassword: {secret}",
        f"msFVE-VolumeGuid:: {base64.b64encode(volume.bytes_le).decode()}",
        "\r\n",
    ]
    m.must("importer", "import", "ldif", m.file("directory.ldf", "\r\n".join(lines)))


def request_approval(m: Making, key_id: str, fate: str, profile: str = "helpdesk-advanced", **how: Any) -> str:
    """Returns the id of the request, and notes it under the `fate` that the caller gives it."""
    _, refused = m.ask(profile, "reveal", key_id, "--reason", REASON, **how)
    request = re.search(r"request ([0-9a-f-]{36})", refused)
    assert request, refused
    m.expiring["approvals"][fate] = {"id": request[1], "key": key_id, "profile": profile}
    return request[1]


def approve(m: Making) -> str:
    """The policy; approvals that are used, rejected, unused and waiting. Returns a key that nobody has asked for."""
    m.must("officer", "policy", "set", m.file("policy.json", json.dumps(POLICY)))
    used, rejected, granted, waits, untouched = keys = [m.escrow(f"CEO-{n}") for n in range(5)]
    for key_id in keys:
        m.needs_approval("the policy names a group of the machine, and no earlier approval counts", key_id)
    m.must("officer", "approval", "grant", request_approval(m, used, "used"))
    m.reveal(used, REASON)
    m.must("second-desk", "approval", "reject", request_approval(m, rejected, "rejected"))
    m.must("second-desk", "approval", "grant", request_approval(m, granted, "granted"))
    request_approval(m, waits, "waiting", "second-desk")
    return untouched


def deny_often(m: Making, key_id: str) -> None:
    """More often than a person may be denied. An officer lifts the block of one of the two."""
    m.expiring["denied_often"] = {"profile": "denied-often", "key": key_id}
    for profile in ("denied-often", "unblocked"):
        m.issue("helpdesk", profile)
        for _ in range(103):
            said = m.web(1, "POST", f"/api/v1/keys/{key_id}/reveal", '{"reason": "let me in"}', profile=profile)
            assert said[0] in (403, 429), said
    m.must("officer", "access", "unblock", "unblocked")
    m.decides("the block is lifted", m.import_key("UNBLOCKED-1", "CORP\\ulla"), "shown", "unblocked", "CORP\\ulla")
