"""The boot prompt says whom to call, and the laptop boots whatever its headers hold."""

import contextlib
import json
import shlex
import time

from claims import claim, wait_for
from guest import BOOT_PROMPT, CHEAP, LUKS_DEVICE, PASSPHRASE, SPARE_DISKS

MACHINE, KEY, CONTACT = "LNX-0042", "39d7f1ca", "Müller IT, +1 555 0100"
OTHER_KEY, HOSTILE = "0badcafe", 'hostile\x1b[2J\x9b2J"\\ $(reboot)'
SECOND_DISK = SPARE_DISKS[0]
LATE_SECONDS = 60
DRACUT = "dracut --quiet --hostonly --hostonly-cmdline --no-compress --nostrip --no-early-microcode"
# The modules of each image, and its prompt.
DRACUT_IMAGES = {
    "dracut with systemd": ("systemd systemd-initrd dracut-systemd", r"Please enter \w+ .*for disk"),
    "dracut without systemd": ("", r"Enter passphrase for"),
}


def add_token(guest, device, key, machine, contact):
    token = {
        "type": "systemd-recovery",
        "keyslots": ["0"],
        "strongroom-key-id": f"{key}-0000-4000-8000-000000000000",
        "strongroom-owner": f"acme/{machine}",
        "strongroom-help": contact,
    }
    guest.run(f"printf %s {shlex.quote(json.dumps(token))} | cryptsetup token import {device}")


def copy_out(guest, name, *path):
    guest.use_initramfs(*path)
    return guest.initramfs.rename(guest.folder / f"{name}.img")


def notice(guest, initramfs, prompt=BOOT_PROMPT):
    """Starts the laptop, and returns its screen once that has the prompt and the notice of both disks."""
    guest.initramfs = initramfs
    guest.power_on(prompt=prompt)
    # The boot waits only four seconds for the notice, and emulation on a busy machine can take longer.
    with contextlib.suppress(TimeoutError):
        wait_for("the notice", lambda: KEY in guest.screen.text() and OTHER_KEY in guest.screen.text(), LATE_SECONDS)
    return guest.screen.text()


def says_whom_to_call(screen):
    return all(text in screen for text in (f"computer {MACHINE}, key ID {KEY}", CONTACT, "lower case"))


def boots(guest):
    """Whether the passphrase leads to the system on the disk. That need not finish its start."""
    time.sleep(3)  # The prompt discards what is typed before it reads.
    guest.screen.type(PASSPHRASE)
    return "root-shell-ready" in guest.shell.expect("root-shell-ready")


def play(guest, _cluster):
    guest.start()
    guest.install("strongroom-agent", rebuild_initramfs=True)
    installed = copy_out(guest, "installed")
    images = {"initramfs-tools": (installed, BOOT_PROMPT)}
    for name, (modules, prompt) in DRACUT_IMAGES.items():
        guest.run(f"{DRACUT} --force --modules '{modules} base kernel-modules crypt lvm strongroom' /root/dracut.img")
        images[name] = copy_out(guest, name.replace(" ", "-"), "/root/dracut.img"), prompt
    guest.run("dpkg --remove strongroom-agent")
    removed = copy_out(guest, "removed")

    # The tokens come after the initramfs, as they do at each rotation.
    add_token(guest, LUKS_DEVICE, KEY, MACHINE, CONTACT)
    guest.run(f"printf other | cryptsetup luksFormat {CHEAP} {SECOND_DISK} -")
    add_token(guest, SECOND_DISK, OTHER_KEY, HOSTILE, HOSTILE)
    guest.power_off()

    for name, (initramfs, prompt) in images.items():
        screen = notice(guest, initramfs, prompt)
        claim(f"the prompt of {name} names the contact, the machine and the key", says_whom_to_call(screen))
        claim("it leaves out the text of a hostile token", OTHER_KEY in screen and "hostile" not in screen)
        claim("the laptop boots with that token", boots(guest))
        guest.pull_plug()

    guest.initramfs = removed
    guest.power_on()
    claim("the laptop boots after the package is removed", guest.unlock(PASSPHRASE))
    claim("the notice is gone", "Locked out" not in guest.screen.text())

    # cryptsetup falls back to the second copy of the metadata.
    guest.run(f"wipefs --all {SECOND_DISK} && dd if=/dev/urandom of={LUKS_DEVICE} bs=4096 seek=1 count=3 conv=fsync")
    guest.pull_plug()
    guest.initramfs = installed
    guest.power_on()
    claim("the laptop boots with a damaged header", boots(guest))
    claim("its prompt names the host", "This is computer ada-laptop." in guest.screen.text())
