"""Devices: check-ins, enrolments, what self-named devices have proved, and the state of a real agent."""

import base64
import hashlib
import json
import os
import shutil
import ssl
import tempfile
import urllib.parse
from pathlib import Path
from unittest import mock

from check import NODES, REASON
from make_cluster import CERTIFICATE_DAYS, Making, filevault, tool

FORM = {"Content-Type": "application/x-www-form-urlencoded"}
NEW_KEY = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
# The agent reports this path. `make.py` has a /dev/shm of its own.
DISK = "/dev/shm/disk.img"
# The agent finds no other disk and nobody at the screen, and its questions appear nowhere.
STUBS = {"lsblk": """echo '{"blockdevices": []}'""", "loginctl": "exit 0", "systemd-ask-password": "exit 1"}


def configure(m: Making) -> None:
    """A fleet key, a key for FileVault envelopes, and a company CA for computers."""
    m.expected["fleet_key"] = os.urandom(24).hex()
    digest = hashlib.sha256(m.expected["fleet_key"].encode()).hexdigest()
    m.add_settings(f'[web.checkin]\nfleet_keys = ["macs:sha256:{digest}"]\nenvelope_key = "../envelope.key"')
    certify = ["openssl", "req", "-x509", "-days", CERTIFICATE_DAYS]
    envelope = ["-keyout", m.path("envelope.key"), "-out", m.path("envelope.crt")]
    tool(*certify, "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=FileVault", *envelope)

    ca, key = os.path.join(m.scratch, "company.crt"), os.path.join(m.scratch, "company.key")
    tool(*certify, *NEW_KEY, "-subj", "/CN=Company", "-keyout", key, "-out", ca)
    for node in NODES:
        shutil.copy(ca, m.path(f"node-{node}", "agent-ca.crt"))
    # Both have one name. The unused one comes last, because an older certificate would be refused too.
    for profile in (m.path("profiles", name) for name in ("computer", "unused-computer")):
        os.mkdir(profile, 0o700)
        computer = ["-subj", "/CN=computer", "-keyout", f"{profile}/client.key", "-out", f"{profile}/client.crt"]
        for extension in ("subjectAltName=DNS:dom-1.corp.example", "extendedKeyUsage=clientAuth"):
            computer += ["-addext", extension]
        tool(*certify, *NEW_KEY, *computer, "-addext", "basicConstraints=CA:FALSE", "-CA", ca, "-CAkey", key)


def check_in(m: Making) -> None:
    """With the fleet key, with a certificate, and with an envelope."""
    fleet = {"X-API-Key": m.expected["fleet_key"], **FORM}
    m.expected["checkins"] = {}
    for serial, profile in (("C02FLEET0001", None), ("C02FLEET0002", None), ("C02CERT00001", "importer")):
        secret = filevault()
        form = urllib.parse.urlencode({"serial": serial, "recovery_password": secret, "username": "ada"})
        said = m.web(1, "POST", "/checkin/", form, FORM if profile else fleet, profile)
        assert said[0] == 200, said
        key_id = m.keep_found(serial, secret)
        if seen := serial == "C02FLEET0002":
            m.reveal(key_id, REASON)
        if not profile:
            m.expected["checkins"][serial] = {"form": form, "rotation_required": seen}
    secret = filevault()
    encrypt = ["openssl", "cms", "-encrypt", "-binary", "-outform", "DER", "-des3", m.path("envelope.crt")]
    envelope = tool(*encrypt, given=secret.encode())
    Path(m.path("envelope.dat")).write_bytes(envelope)
    said = m.web(3, "POST", "/checkin/filevault/C02ENVELOPE1/", envelope, fleet)
    assert said[0] == 200, said
    m.keep_found("C02ENVELOPE1", secret)


def enrolment_key(m: Making, name: str, *more: str) -> tuple[str, str]:
    """The id and the text of a new enrolment key."""
    path = Path(m.scratch, f"{name}.enrolment")
    created = m.must("officer", "enrolment", "create", "--days", "300", "--out", str(path), *more)
    key = path.read_text().strip()
    m.expiring["enrolment_keys"][name] = {"id": created["id"], "key": key, "options": more, "revoked": False}
    return created["id"], key


def signing_request(machine: str, key_file: str) -> str:
    return tool("openssl", "req", "-new", *NEW_KEY, "-subj", f"/CN={machine}", "-keyout", key_file).decode()


def enrol(m: Making, machine: str, key: str | None, revoked: bool = False) -> None:
    """Makes the profile of a device, with an enrolment key or else with the computer certificate."""
    profile = Path(m.path("profiles", machine))
    profile.mkdir(0o700)
    request = signing_request(machine, str(profile / "client.key"))
    body = {"machine": machine, "request": request} | ({"enrolment_key": key} if key else {})
    status, _, answer = m.web(1, "POST", "/api/v1/enrolments", json.dumps(body), profile=None if key else "computer")
    assert status == 200, answer
    chain = map(base64.b64decode, json.loads(answer)["certificates"])
    (profile / "client.crt").write_text("".join(map(ssl.DER_cert_to_PEM_cert, chain)))
    shutil.copy(m.path("ca", "ca.crt"), profile)
    m.expected["devices"][machine] = {"request": request, "revoked": revoked}
    m.agree()


def enrol_devices(m: Making) -> None:
    """Enrolment keys that are open and revoked; devices that are enrolled and revoked."""
    leaked_id, leaked = enrolment_key(m, "leaked", "--devices", "5")
    enrol(m, "STRANGER-1", leaked, revoked=True)
    m.must("officer", "enrolment", "revoke", leaked_id, "--with-devices")
    m.expiring["enrolment_keys"]["leaked"]["revoked"] = True
    _, rollout = enrolment_key(m, "rollout", "--devices", "100")
    enrol(m, "DEVICE-1", rollout)
    own = m.escrow("DEVICE-1", "--user", "CORP\\dev", profile="DEVICE-1")
    m.goes_to("a self-named device has sent the key", own, "CORP\\dev")
    enrol(m, "STOLEN-1", rollout, revoked=True)
    stolen = m.escrow("STOLEN-1", "--user", "CORP\\thief", profile="STOLEN-1")
    m.must("officer", "enrolment", "revoke", "--machine", "STOLEN-1")
    m.goes_to("the device that named the user is revoked", stolen, not_to=["CORP\\thief"])
    enrol(m, "RELEASED-1", rollout, revoked=True)
    m.escrow("RELEASED-1", profile="RELEASED-1")
    m.must("officer", "machine", "release", "RELEASED-1")
    enrolment_key(m, "one", "--machine", "DEVICE-9")

    enrol(m, "dom-1.corp.example", None)
    again = signing_request("dom-1.corp.example", os.path.join(m.scratch, "another.key"))
    m.expected["computer_enrolment"] = {"machine": "dom-1.corp.example", "request": again}


def claim_machines(m: Making) -> None:
    """Self-named devices claim imported machines. One proves the key, one is accepted, one rejected, one just waits."""
    _, known = enrolment_key(m, "known", "--known-machines", "--devices", "10")
    for fate in ("unproved", "proved", "accept", "reject"):
        machine = f"CLAIM-{fate.upper()}"
        imported = m.import_key(machine, "CORP\\owner")
        enrol(m, machine, known, revoked=fate == "reject")
        if fate == "proved":
            m.escrow(machine, "--key-id", imported, secret=m.keys[imported]["secret"], profile=machine)
        if fate == "unproved":
            own = m.escrow(machine, volume="D:", profile=machine)
            m.goes_to("an unproved device has stored the key", own, "CORP\\claimant", not_to=["CORP\\owner"])
        # The report is older than the import, or else the owner would lapse one day.
        m.report(machine, machine, imported, 1, users=["CORP\\claimant"])
        if fate in ("accept", "reject"):
            (device,) = m.must("officer", "machine", "show", machine)["devices"]
            m.must("officer", "machine", "device", fate, machine, device["id"])
        if fate in ("proved", "accept"):
            m.goes_to(f"the device of {machine} is believed", imported, "CORP\\claimant")
        else:
            why = f"the device of {machine} is not believed"
            m.goes_to(why, imported, "CORP\\owner", not_to=["CORP\\claimant"])


def run_agent(m: Making) -> None:
    """A real agent enrols, encrypts a file and rotates its key. After a reveal it waits for a new passphrase."""
    Path(DISK).write_bytes(os.urandom(1 << 20))
    for name, script in STUBS.items():
        os.chmod(m.file(name, f"#!/bin/sh\n{script}\n"), 0o700)
    stubbed = mock.patch.dict(os.environ, PATH=f"{m.scratch}:{os.environ['PATH']}")
    laptop = Path(m.path("profiles", "laptop"))
    laptop.mkdir(0o700)
    (laptop / "enrolment.key").write_text(enrolment_key(m, "laptop")[1])
    settings = 'machine = "LNX-0042"\nendpoints = ["127.0.0.1:31900"]\nusers = ["CORP\\\\zoe"]\n'
    Path(m.path("agent.toml")).write_text(settings)
    with stubbed, tempfile.TemporaryDirectory(dir="/dev/shm") as runtime:
        config = ["--config", m.file("agent.toml", f'{settings}runtime_dir = "{runtime}"\ndevices = ["{DISK}"]\n')]
        for step in ("encrypt", "rotate"):
            m.must("laptop", "agent", step, DISK, *config)
        # Only the cluster knows the secrets.
        for key in m.keys_of("LNX-0042"):
            revealed = m.must("helpdesk-advanced", "reveal", key["key_id"], "--reason", "forgotten passphrase")
            m.keep(key["key_id"], "LNX-0042", revealed["secret"])
            if key["state"] == "active":
                quickly = ["--pbkdf", "pbkdf2", "--pbkdf-force-iterations", "1000"]
                files = ["--key-file", m.file("recovery", revealed["secret"]), DISK, m.file("passphrase", "forgotten")]
                tool("cryptsetup", "luksAddKey", *quickly, *files)
        _, error = m.ask("laptop", "agent", "run", "--once", *config)
        assert error and error.startswith("exit code 4"), f"the agent waits for its user: {error}"
    m.expected["agent"] = m.offline("agent", "status", "--profile", str(laptop), "--config", m.path("agent.toml"))
