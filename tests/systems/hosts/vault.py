"""A Vault server with file storage, and the manual's recipe that seals a node's identity with it."""

import json

from life import CONFIG, CURL
from machines import wait_for
from recipes import block

PAGE = "reference/identity"
SETTINGS = """
disable_mlock = true
storage "file" { path = "/var/lib/vault" }
listener "tcp" {
  address = "0.0.0.0:8200"
  tls_cert_file = "/etc/ssl/host.crt"
  tls_key_file = "/etc/ssl/host.key"
}
"""


class Vault:
    def __init__(self, host):
        self.host, self.url, self.token = host, f"https://{host.dns_name}:8200", ""
        host.write("/etc/vault.hcl", SETTINGS)
        host.run("systemd-run --unit=vault --setenv=HOME=/root vault server -config /etc/vault.hcl")
        wait_for("Vault answers", lambda: host.run(f"{CURL} --fail {self.url}/v1/sys/init"))
        secrets = json.loads(self.run("vault operator init -key-shares 1 -key-threshold 1 -format json | cat"))
        self.token, self.unseal_key = secrets["root_token"], secrets["unseal_keys_b64"][0]
        self.unseal()

    def run(self, script, on=None):
        """Runs `script` as Vault's administrator."""
        return (on or self.host).run(f"export VAULT_ADDR={self.url} VAULT_TOKEN={self.token}\n{script}")

    def seal(self):
        self.run("vault operator seal")

    def unseal(self):
        self.run(f"vault operator unseal {self.unseal_key}")

    def keep_identity_of(self, node):
        """The recipe is written for the node strongroom-1 at 192.0.2.11. The node still has to be restarted."""
        self.run(block(PAGE, "sh", "vault secrets enable transit"), on=node)
        node.write("/etc/strongroom/unseal", block(PAGE, "sh", "auth/approle/login"))
        node.run("chmod 0755 /etc/strongroom/unseal")
        node.write(CONFIG, node.path(CONFIG).read_text() + "\n" + block(PAGE, "toml", "/etc/strongroom/unseal"))
