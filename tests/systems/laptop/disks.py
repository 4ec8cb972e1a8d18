"""A default host name, and a Btrfs file system over two encrypted disks, as Fedora installs them."""

from claims import claim
from guest import CHEAP, LUKS_DEVICE, PASSPHRASE, SPARE_DISKS
from user import COMMAND, User

from agent import Agent

MACHINE = "ada-workstation"
MOUNT = "mount --mkdir /dev/mapper/part0 /srv/work"
CHECKSUM = "sha256sum /srv/work/data"


def play(guest, cluster):
    agent, ada = Agent(guest), User(guest)
    guest.start()
    claim("the installer says how to get the question", COMMAND in guest.install("strongroom-agent"))
    checksum = make_file_system(guest)
    enrol(guest, cluster, agent)

    ada.sit_down()
    ada.sign_in()
    claim("the user answers once", ada.answer(PASSPHRASE))
    key_ids = [agent.next_key(device) for device in [*SPARE_DISKS, LUKS_DEVICE]]
    claim("each disk has a key in escrow", sorted(cluster.key_ids("--machine", MACHINE)) == sorted(key_ids))
    claim("the laptop is then compliant", cluster.status(MACHINE) == "compliant")

    guest.power_off()
    *secrets, system_secret = map(cluster.reveal, key_ids)
    guest.power_on()
    claim("the system starts with its revealed key", guest.unlock(system_secret))
    open_part(guest, 0, secrets[0])
    claim("one disk alone does not give the file system", not guest.succeeds(MOUNT))
    open_part(guest, 1, secrets[1])
    guest.run(f"btrfs device scan && {MOUNT}")
    claim("both revealed keys recover all its data", guest.run(CHECKSUM) == checksum)


def make_file_system(guest):
    """Returns the checksum of a file that has a part on each disk."""
    for number, device in enumerate(SPARE_DISKS):
        guest.run(f"printf %s '{PASSPHRASE}' | cryptsetup luksFormat {CHEAP} {device} -")
        open_part(guest, number, PASSPHRASE)
    guest.run(f"mkfs.btrfs --quiet --data raid0 /dev/mapper/part[01] && udevadm settle && {MOUNT}")
    guest.run("head -c 2M /dev/urandom >/srv/work/data && sync")
    listed = guest.run("lsblk --noheadings --output MOUNTPOINTS /dev/mapper/part[01]")
    claim("lsblk shows the mount point on only one of the disks", listed.count("/srv/work") == 1)
    return guest.run(CHECKSUM)


def open_part(guest, number, secret):
    guest.run(f"printf %s '{secret}' | cryptsetup open --key-file - {SPARE_DISKS[number]} part{number}")


def enrol(guest, cluster, agent):
    agent.set_up()
    guest.run("hostnamectl set-hostname debian && systemctl start strongroom-agent")
    agent.wait_for("a round", lambda state: state.get("enrolment_problem"))
    status = agent.status()
    claim("a default host name is not enrolled", status.startswith("enrolled no") and "hostnamectl" in status)
    guest.run(f"hostnamectl set-hostname {MACHINE}")
    agent.round()
    claim("with a name of its own, it enrols", not agent.status().startswith("enrolled"))
    claim("it is not compliant before the answer", cluster.status(MACHINE) == "non-compliant")
