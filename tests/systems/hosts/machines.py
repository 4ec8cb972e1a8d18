"""Debian hosts on one network, each booted by systemd-nspawn on an overlay of the same root."""

import os
import pty
import re
import select
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

DOMAIN = "acme.example"
COMMAND_SECONDS = 600
WAIT_SECONDS = 300
# A host gets no TPM device, so systemd and its tools reach a software TPM by a socket in this folder.
TPM_FOLDER = "/var/lib/swtpm"
NO_TPM_QUESTION = "in an unencrypted file? Type yes: "


class Failure(Exception):
    pass


def expect(holds, claim):
    if not holds:
        raise Failure(claim)


def wait_for(claim, look):
    """Returns the first true result of `look`, which may fail until then."""
    deadline = time.monotonic() + WAIT_SECONDS
    while True:
        try:
            if result := look():
                return result
            reason = "it is not so"
        except Failure as failure:
            reason = failure
        expect(time.monotonic() < deadline, f"waited in vain until {claim}: {reason}")
        time.sleep(1)


def sh(script):
    subprocess.run(["sh", "-ec", script], check=True)


class Network:
    """Must be made in new namespaces for mounts, the network and cgroups: it changes all three."""

    def __init__(self, debian, folder, names):
        self.folder = Path(folder)
        sh(f"""
            mount -t tmpfs tmpfs /run
            mount -t tmpfs tmpfs /sys/fs/cgroup
            mount -t cgroup2 cgroup2 /sys/fs/cgroup
            mount -t tmpfs tmpfs {folder}
            mkdir {folder}/debian
            tar -xf {debian} --numeric-owner -C {folder}/debian
            ip link add switch type bridge
            ip link set switch up
        """)
        self.addresses = {name: f"192.0.2.{number}" for number, name in enumerate(names, 11)}
        self.hosts = {name: Host(self, name) for name in names}


class Host:
    def __init__(self, network, name):
        self.network, self.name, self.address = network, name, network.addresses[name]
        self.dns_name = f"{name}.{DOMAIN}"
        self.folder = network.folder / name
        self.root = self.folder / "root"
        self.nspawn = self.tpm = self.init = None
        sh(f"""
            ip netns add {name}
            ip link add {name} type veth peer name eth0 netns {name}
            ip link set {name} master switch up
            ip -n {name} address add {self.address}/24 dev eth0
            ip -n {name} link set lo up
        """)

    def install_debian(self, tpm=False):
        """Gives the host a new disk, and a new TPM if it is to have one."""
        self.destroy()
        for part in "upper", "work", "root":
            (self.folder / part).mkdir(parents=True)
        if tpm:
            (self.folder / "tpm").mkdir()
        layers = f"lowerdir={self.network.folder}/debian,upperdir={self.folder}/upper,workdir={self.folder}/work"
        sh(f"mount -t overlay -o {layers} overlay {self.root}")
        # Debian's installer maps the host's own name to a loopback address. The other lines stand for the DNS.
        names = [(self.name, "127.0.1.1"), *self.network.addresses.items()]
        lines = [f"{address} {name}.{DOMAIN} {name}\n" for name, address in names]
        self.write("/etc/hosts", "127.0.0.1 localhost\n" + "".join(lines))
        self.write("/etc/hostname", f"{self.name}\n")
        self.write("/etc/machine-id", os.urandom(16).hex() + "\n")
        self.write("/etc/resolv.conf", "")
        self.path("/etc/systemd/system/multi-user.target.wants/haproxy.service").unlink()

    def boot(self):
        options, self.environment = [], {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/root", "TERM": "dumb"}
        cgroup = Path("/sys/fs/cgroup") / f"{self.name}-{time.monotonic_ns()}"
        cgroup.mkdir()
        with open(self.folder / "console", "ab") as console:
            start = {"stdin": subprocess.DEVNULL, "stdout": console, "stderr": console}
            if (tpm := self.folder / "tpm").exists():
                self.tpm = subprocess.Popen([sys.executable, Path(__file__).with_name("tpm.py"), tpm], **start)
                wait_for("the TPM runs", lambda: (tpm / "socket").exists() and (tpm / "socket.ctrl").exists())
                self.environment["SYSTEMD_TPM2_DEVICE"] = device = f"swtpm:path={TPM_FOLDER}/socket"
                options = [f"--bind={tpm}:{TPM_FOLDER}", f"--setenv=SYSTEMD_TPM2_DEVICE={device}"]
            nspawn = f"""systemd-nspawn --boot --register=no --keep-unit --network-namespace-path=/run/netns/{self.name}
                --directory={self.root} --machine={self.name} --resolv-conf=off --link-journal=no --console=read-only"""
            self.nspawn = subprocess.Popen(
                nspawn.split() + options, preexec_fn=lambda: (cgroup / "cgroup.procs").write_text("0"), **start
            )
        sh(f"ip -n {self.name} link set eth0 up")
        self.init = wait_for(f"{self.name} has an init", self._find_init)
        wait_for(f"{self.name} has booted", lambda: self.run("systemctl is-active basic.target dbus.socket"))

    def _find_init(self):
        if self.nspawn.poll() is not None:
            raise RuntimeError((self.folder / "console").read_text())
        found = subprocess.run(["pgrep", "-P", str(self.nspawn.pid), "-x", "systemd"], capture_output=True).stdout
        return found and int(found)

    def renumber(self, address):
        """Gives the host another IP address. Its name still leads to the old one, where nobody answers."""
        sh(f"ip -n {self.name} address flush dev eth0 && ip -n {self.name} address add {address}/24 dev eth0")
        self.address = address

    def plug(self, is_connected):
        sh(f"ip link set {self.name} {'master switch' if is_connected else 'nomaster'}")

    def cut_power(self):
        if self.init:
            sh(f"ip -n {self.name} link set eth0 down")
            os.kill(self.init, signal.SIGKILL)
            self.nspawn.wait()
        if self.tpm:
            self.tpm.terminate()
            self.tpm.wait()
        self.nspawn = self.tpm = self.init = None

    def destroy(self):
        self.cut_power()
        if self.folder.exists():
            sh(f"umount {self.root}")
            shutil.rmtree(self.folder)

    def path(self, inside):
        """Where a file of the host is. A relative one is in root's home, where the commands run."""
        return self.root / str(Path("/root") / inside).lstrip("/")

    def write(self, inside, text):
        self.path(inside).write_text(text)

    def attempt(self, script, answer=None):
        """Runs `script` as root at a terminal, and returns its exit code and what the terminal showed.

        `answer` is given all that was shown since its last answer, and returns a line to type or None. On a host
        without a TPM, the person agrees to a plain file.
        """
        pid, terminal = pty.fork()
        if not pid:
            command = ["--target", str(self.init), "--all", "bash", "-eo", "pipefail", "-c", f"cd\n{script}"]
            os.execve(shutil.which("nsenter"), ["nsenter", *command], self.environment)
        shown, answered, deadline = b"", 0, time.monotonic() + COMMAND_SECONDS
        try:
            while select.select([terminal], [], [], max(0, deadline - time.monotonic()))[0]:
                shown += os.read(terminal, 65536)
                text = plain(shown[answered:])
                if text.endswith(NO_TPM_QUESTION):
                    line = "no" if self.tpm else "yes"
                else:
                    line = answer(text) if answer else None
                if line is not None:
                    answered = len(shown)
                    os.write(terminal, f"{line}\n".encode())
            os.kill(pid, signal.SIGKILL)
        except OSError:
            pass  # Linux reports the end of a terminal as an error.
        status = os.waitpid(pid, 0)[1]
        os.close(terminal)
        return os.waitstatus_to_exitcode(status), plain(shown)

    def run(self, script, answer=None):
        code, shown = self.attempt(script, answer)
        expect(code == 0, f"{self.name}# {script}\n{shown}\nexit code {code}")
        return shown


def plain(shown):
    return re.sub(r"\r|\x1b\[[0-9;?]*[A-Za-z]", "", shown.decode(errors="replace"))
