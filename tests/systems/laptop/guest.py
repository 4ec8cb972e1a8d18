"""A laptop under QEMU's software emulation.

It has two serial ports: its user sees and types on `screen`, and `run` uses a root shell on the other.
All state is in the files of one folder, so a second process can attach to a running guest and look around.
Unlike a real laptop it has no desktop, its kernel is booted directly, and its first passphrase has a cheap hash.
"""

import subprocess
import tarfile
import time
import uuid
from pathlib import Path

from claims import PATIENCE_SECONDS
from console import Console

PASSPHRASE = "correct horse"  # make-disk has the same
LUKS_DEVICE = "/dev/vda2"
SPARE_DISKS = ["/dev/vdb", "/dev/vdc"]
NODES_ADDRESS = "10.0.2.100"
BOOT_PROMPT = r"Please unlock disk \S+: ?"
HARDWARE = "5a1f7c1e-0000-4000-8000-000000000001"
# Options of cryptsetup for a slot that opens quickly.
CHEAP = "--batch-mode --pbkdf pbkdf2 --pbkdf-force-iterations 1000"
KERNEL_OPTIONS = "root=/dev/mapper/laptop--vg-root ro quiet console=ttyS0"
FOR_EMULATION = "mitigations=off no_timer_check cryptomgr.notests"
QEMU = "qemu-system-x86_64 -accel tcg -cpu Westmere -m 1536 -nodefaults -display none -no-reboot"
TPM_OPTIONS = "-chardev socket,id=tpm,path=tpm.sock -tpmdev emulator,id=tpm,chardev=tpm -device tpm-tis,tpmdev=tpm"
OUTBOX_BYTES = 256 << 20


class Guest:
    def __init__(self, folder, image):
        """`image` is the folder of make-disk."""
        self.folder, self.image = Path(folder).resolve(), Path(image).resolve()
        self.folder.mkdir(parents=True, exist_ok=True)
        self.screen = Console(self.folder / "screen", self._has_stopped)
        self.shell = Console(self.folder / "shell", self._has_stopped)
        self.initramfs = self.image / "initrd.img"
        self.ports = []
        self.process = None

    def prepare(self, files, ports):
        """Gives the guest a fresh disk, blank spare disks, and `files` for its /root.

        It reaches these `ports` of the host's loopback at NODES_ADDRESS, and nothing else.
        """
        self.ports = ports
        self._create("disk", "-F", "raw", "-b", self.image / "disk.img")
        for device in SPARE_DISKS:
            self._create(Path(device).name, "-o", "size=400M")
        with tarfile.open(self.folder / "inbox.tar", "w") as inbox:
            for file in files:
                inbox.add(file, file.name)
        with open(self.folder / "outbox.tar", "wb") as outbox:
            outbox.truncate(OUTBOX_BYTES)

    def start(self, tpm=False):
        """The first boot. It leaves the root shell in /root, with the files of `prepare`."""
        self.power_on(tpm)
        if not self.unlock(PASSPHRASE):
            raise RuntimeError("the passphrase does not open the image")
        self.run("tar -xf /dev/vdd --no-same-owner")

    def install(self, package, rebuild_initramfs=False):
        """A rebuild takes minutes, so only a scene that boots its result asks for it."""
        setting = f"update_initramfs={'yes' if rebuild_initramfs else 'no'}"
        self.run(f"sed -i 's/^update_initramfs=.*/{setting}/' /etc/initramfs-tools/update-initramfs.conf")
        return self.run(f"dpkg --install /root/{package}_*.deb")

    def use_initramfs(self, path="/boot/initrd.img-$(uname -r)"):
        """Copies an initramfs out of the running guest. All later boots use it."""
        self.run(f"tar -chf /dev/vde {path} && sync /dev/vde")
        self.initramfs = self.folder / "initrd.img"
        with tarfile.open(self.folder / "outbox.tar") as outbox:
            self.initramfs.write_bytes(outbox.extractfile(outbox.next()).read())

    def power_on(self, tpm=False, hardware=HARDWARE, prompt=BOOT_PROMPT, kernel_options=""):
        """Returns all that the screen shows up to the question for the passphrase."""
        self.shell.reset()
        forwards = "".join(
            f",guestfwd=tcp:{NODES_ADDRESS}:{port}-cmd:socat -lf /dev/null - TCP:127.0.0.1:{port}"
            for port in self.ports
        )
        self._qemu(
            *("-kernel", self.image / "vmlinuz", "-initrd", self.initramfs),
            *("-append", f"{KERNEL_OPTIONS} {FOR_EMULATION} {kernel_options}", "-uuid", hardware),
            *("-serial", f"pipe:{self.shell.path}", "-device", "virtio-rng-pci"),
            *("-drive", "file=disk.qcow2,if=virtio,cache=unsafe"),
            *("-drive", "file=vdb.qcow2,if=virtio,cache=unsafe"),
            *("-drive", "file=vdc.qcow2,if=virtio,cache=unsafe"),
            *("-drive", "file=inbox.tar,if=virtio,format=raw,readonly=on"),
            *("-drive", "file=outbox.tar,if=virtio,format=raw,cache=unsafe"),
            *("-nic", f"user,model=virtio-net-pci,restrict=on,ipv6=off{forwards}"),
            *(self._start_tpm() if tpm else ()),
        )
        return self.screen.expect(prompt)

    def unlock(self, secret):
        """Types `secret` at the boot prompt of initramfs-tools, and returns whether the laptop boots."""
        time.sleep(1)  # The prompt discards what is typed before it reads.
        self.screen.type(secret)
        if "successfully" not in self.screen.expect(r"set up successfully|bad password or options"):
            self.screen.expect(f"{BOOT_PROMPT}|maximum number of tries")
            return False
        self.wait_until_up()
        return True

    def wait_until_up(self):
        self.shell.expect("root-shell-ready")
        self.run("stty -F /dev/ttyS1 -echo; PS1=; PS2=; cd /root; systemctl is-system-running --wait", check=False)

    def grub_opens(self, disk, secret):
        """Starts the guest from a spare disk, and returns whether GRUB opens that with `secret`."""
        self.shell.reset()
        self._qemu("-machine", "graphics=off", "-drive", f"file={Path(disk).name}.qcow2,if=virtio,snapshot=on")
        try:
            self.screen.expect("Enter passphrase")
            # The firmware's keyboard buffer is short.
            for letter in f"{secret}\r":
                time.sleep(0.3)
                self.screen.type(letter, end="")
            return "grub rescue" not in self.screen.expect(r"Slot \S+ opened|grub rescue")
        finally:
            self._kill()

    def run(self, script, check=True, seconds=PATIENCE_SECONDS):
        """Runs `script` as root, and returns its output."""
        mark = uuid.uuid4().hex[:8]
        self.shell.type(f"{{ echo begin-''{mark}; {script}\n}} </dev/null 2>&1; echo end-''{mark}=$?")
        said = self.shell.expect(rf"end-{mark}=\d+\n", seconds).split(f"begin-{mark}\n")[1]
        output, code = said.rsplit(f"end-{mark}=", 1)
        if check and int(code):
            raise RuntimeError(f"`{script}` ended with {int(code)}:\n{output}")
        return output.strip()

    def mount_encrypted(self, device, key_file, kind="luks2"):
        """Makes a LUKS volume with a file system on `device`, and returns where that is mounted."""
        name = Path(device).name
        self.run(
            f"cryptsetup luksFormat {CHEAP} --type {kind} {device} {key_file} && "
            f"cryptsetup open --key-file {key_file} {device} {name}_crypt && "
            f"mkfs.ext4 -q /dev/mapper/{name}_crypt && mount --mkdir /dev/mapper/{name}_crypt /mnt/{name}"
        )
        return f"/mnt/{name}"

    def opens(self, device, secret):
        # A token would open the volume whatever the secret is.
        no_token = "--disable-external-tokens --token-type=none"
        return self.succeeds(f"printf %s '{secret}' | cryptsetup open --test-passphrase {no_token} -d - {device}")

    def succeeds(self, script):
        return self.run(f'({script}); echo " $?"').split()[-1] == "0"

    def power_off(self):
        self._save_journal()
        self.shell.type("systemctl poweroff")
        self.process.wait(PATIENCE_SECONDS)

    def pull_plug(self):
        if self.process and not self._has_stopped() and "root-shell-ready" in self.shell.text():
            self._save_journal()
        self._kill()

    def _save_journal(self):
        try:
            self.shell.type("\x03")
            said = self.run("journalctl --boot --unit 'strongroom*'", check=False, seconds=60)
        except (OSError, RuntimeError) as error:
            said = f"no journal: {error}"
        with open(self.folder / "journal.log", "a") as journal:
            print(said, file=journal)

    def _qemu(self, *options):
        self.screen.reset()
        command = [*QEMU.split(), "-serial", f"pipe:{self.screen.path}", *options]
        with open(self.folder / "qemu.log", "a") as log:
            self.process = subprocess.Popen(command, cwd=self.folder, stdin=subprocess.DEVNULL, stderr=log)

    def _has_stopped(self):
        return self.process and self.process.poll() is not None

    def _start_tpm(self):
        """Returns the options for QEMU. The TPM ends with the guest, and keeps its state."""
        (self.folder / "tpm").mkdir(exist_ok=True)
        paths = "--ctrl", f"type=unixio,path={self.folder}/tpm.sock", "--tpmstate", f"dir={self.folder}/tpm"
        subprocess.run(["swtpm", "socket", "--tpm2", "--daemon", "--terminate", *paths], check=True)
        return TPM_OPTIONS.split()

    def _kill(self):
        if self.process:
            self.process.terminate()
            self.process.wait()

    def _create(self, name, *options):
        subprocess.run(["qemu-img", "create", "-q", "-f", "qcow2", *options, self.folder / f"{name}.qcow2"], check=True)
