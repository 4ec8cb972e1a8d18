"""The units of a node, as docs/reference/own-ca.md sets them up."""

import re

from claims import PATIENCE_SECONDS, claim, wait_for

KEY_ID = "3f1c0d52-7b1e-4a53-9a59-3c1f6f0a7d11"
SLOW = f"--timeout {PATIENCE_SECONDS}"
RECOVER = f"strongroom recover {KEY_ID} --reason test --profile helpdesk-advanced {SLOW}"
IDENTITY = "/var/lib/strongroom/identity.key"
UNSEAL = '["systemd-creds", "decrypt", "--name=identity", "/etc/strongroom/identity.cred", "-"]'


def play(guest, cluster):
    recipient = re.search(r"age1\w+", (cluster.folder / "offline-identity.txt").read_text())[0]
    cluster.stop()
    guest.start(tpm=True)
    guest.install("strongroom")
    guest.run("""
        export STRONGROOM_ENDPOINTS=127.0.0.1:7420
        strongroom cert ca --dir ca --cluster acme &&
        strongroom cert issue --dir ca --role node --name 1 --out tls &&
        strongroom cert issue --dir ca --role importer --name migration --out importer &&
        strongroom cert issue --dir ca --role helpdesk-advanced --name desk --out helpdesk-advanced &&
        sed s/strongroom-1.acme.example/127.0.0.1/ /usr/share/strongroom/node.toml >/etc/strongroom/node.toml &&
        install -D -m 644 -t /etc/strongroom/tls tls/ca.crt ca/crl.pem tls/node.crt &&
        install -m 600 tls/node.key /etc/strongroom/tls/""")

    claim(
        "the documented check of the configuration passes on a new host",
        guest.succeeds("strongroom server --check --config /etc/strongroom/node.toml"),
    )
    claim("strongroom-init@ makes the cluster", guest.succeeds(f"systemctl start strongroom-init@{recipient}.service"))
    journal = guest.run("journalctl --unit 'strongroom-init@*'")
    claim("it does not warn of the backup folder", not re.search("backup.folder|/var/backups", journal))
    claim(
        "the node starts in its sandbox, and says when it serves",
        guest.succeeds(f"systemctl enable --now strongroom && strongroom health {SLOW}"),
    )

    guest.run(
        "echo 000000-000011-000022-000033-000044-000055-000066-000077 | strongroom escrow --machine PC-1 "
        f"--volume C: --kind bitlocker-password --key-id {KEY_ID} --profile importer {SLOW}"
    )
    backup = wait_for("a backup", lambda: guest.succeeds("ls /var/backups/strongroom/*.backup"), pause=5)
    claim("it writes a backup", backup)

    # As docs/reference/identity.md says.
    guest.run(f"""
        systemd-creds encrypt --with-key=tpm2 --tpm2-pcrs=7 --name=identity {IDENTITY} /etc/strongroom/identity.cred &&
        printf '%s\\n' '[identity]' 'command = {UNSEAL}' >>/etc/strongroom/node.toml &&
        install -D -m 644 -t /etc/systemd/system/strongroom.service.d /usr/share/strongroom/sealed-identity.conf &&
        shred --remove {IDENTITY} && systemctl daemon-reload""")
    claim("it starts with its identity sealed to the TPM", guest.succeeds(f"systemctl restart strongroom && {RECOVER}"))

    guest.run("systemctl kill --kill-whom=main --signal=STOP strongroom")
    wait_for("a restart", lambda: guest.run("systemctl show -P NRestarts strongroom") != "0", pause=10)
    claim("the watchdog restarts a node that hangs", guest.succeeds(f"strongroom health --wait 300 && {RECOVER}"))
    guest.run("dpkg --purge strongroom")
    claim(
        "removing the package stops it, and keeps its data",
        guest.succeeds("! systemctl is-active strongroom && ls /var/lib/strongroom/storage.json"),
    )
