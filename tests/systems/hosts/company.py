"""The domain CORP.EXAMPLE, with a Samba on the hosts' network as its controller, and the company's CA."""

import socket
import subprocess

from machines import expect, sh, wait_for

ADDRESS = "192.0.2.1"
CONTROLLER = "dc1.corp.example"
PASSWORD = "Test-pass-1"
NEW_KEY = "openssl req -x509 -newkey rsa:2048 -noenc"


class Domain:
    """It ends with the namespace of the test."""

    def __init__(self, folder):
        self.folder = folder
        folder.mkdir()
        sh(f"""ip link set lo up && ip address add {ADDRESS}/24 dev switch && cd {folder} && : >empty.conf
            {NEW_KEY} -subj /CN=corp -keyout ca.key -out ca.crt 2>/dev/null""")
        self.issue(CONTROLLER)
        options = {
            "server services": "ldap",
            "interfaces": ADDRESS,
            "bind interfaces only": "yes",
            "pid directory": folder,
            "ncalrpc dir": folder / "rpc",
            "log file": folder / "log",
            "vfs objects": "dfs_samba4 acl_xattr xattr_tdb",
            "tls keyfile": folder / f"{CONTROLLER}.key",
            "tls certfile": folder / f"{CONTROLLER}.crt",
            "tls cafile": folder / "ca.crt",
        }
        self.config = folder / "empty.conf"
        self.tool(
            *"domain provision --realm=CORP.EXAMPLE --domain=CORP --server-role=dc --host-name=dc1".split(),
            *[f"--host-ip={ADDRESS}", f"--targetdir={folder}", f"--adminpass={PASSWORD}"],
            *[f"--option={name}={value}" for name, value in options.items()],
        )
        self.config = folder / "etc/smb.conf"
        subprocess.Popen(["samba", "-s", self.config, "-M", "single", "--foreground"], stdout=subprocess.DEVNULL)
        wait_for("the controller listens", self.is_listening)

    def is_listening(self):
        with socket.socket() as probe:
            return probe.connect_ex((ADDRESS, 636)) == 0

    def tool(self, *words):
        done = subprocess.run(["samba-tool", *words, "-s", self.config], capture_output=True, text=True)
        expect(done.returncode == 0, done.stderr)

    def add_group(self, group, *users):
        self.tool("group", "add", group)
        for user in users:
            self.tool("user", "create", user, PASSWORD)
        self.tool("group", "addmembers", group, ",".join(users))

    def issue_expired(self, name):
        """Returns the path of a PEM file with a key, and a certificate for `name` that expired two days ago."""
        sh(f"""cd {self.folder}
            faketime '32 days ago' {NEW_KEY} -days 30 -subj /CN={name} -keyout old.key -out old.crt -CA ca.crt \\
                -CAkey ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:{name} 2>/dev/null
            cat old.crt old.key >{name}.expired""")
        return self.folder / f"{name}.expired"

    def issue(self, name):
        """Issues a certificate for a server, and returns the path of its PFX file."""
        sh(f"""cd {self.folder}
            {NEW_KEY} -subj /CN={name} -keyout {name}.key -out {name}.crt -CA ca.crt -CAkey ca.key \\
                -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:{name} 2>/dev/null
            openssl pkcs12 -export -in {name}.crt -inkey {name}.key -passout pass:{PASSWORD} -out {name}.pfx""")
        return self.folder / f"{name}.pfx"
