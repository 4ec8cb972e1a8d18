"""/boot is inside LUKS, so GRUB asks for the passphrase."""

from claims import claim
from guest import SPARE_DISKS
from user import User

from agent import Agent

DISKS = dict(zip(["LUKS2", "LUKS1"], SPARE_DISKS, strict=True))
LUKS2, LUKS1 = (f"{disk}1" for disk in DISKS.values())
NEW_PASSPHRASE = "battery staple"


def play(guest, cluster):
    agent, ada = Agent(guest), User(guest)
    guest.start()
    guest.install("strongroom-agent")
    guest.run("printf %s first >/run/first; echo GRUB_ENABLE_CRYPTODISK=y >/etc/default/grub")
    for kind, disk in DISKS.items():
        guest.run(f"echo 2MiB,,,* | sfdisk --quiet {disk} && udevadm settle")
        boot = guest.mount_encrypted(f"{disk}1", "/run/first", kind.lower())
        guest.run(f"grub-install --target=i386-pc --locales= --fonts= --boot-directory={boot} {disk}")
    take_over(guest, cluster, agent)

    ada.sit_down()
    ada.sign_in()
    key_ids = {kind: recover(cluster, agent, ada, kind, f"{disk}1") for kind, disk in DISKS.items()}
    guest.power_off()
    for kind, disk in DISKS.items():
        claim(f"GRUB opens {kind} with that passphrase", guest.grub_opens(disk, NEW_PASSPHRASE))
        claim(f"GRUB opens {kind} with the key in escrow", guest.grub_opens(disk, cluster.reveal(key_ids[kind])))
    claim("GRUB refuses a wrong passphrase", not guest.grub_opens(DISKS["LUKS2"], "wrong"))


def take_over(guest, cluster, agent):
    """The two ways of an administrator who has the passphrase."""
    agent.set_up(machine="grub-laptop", devices=[LUKS1])
    cluster.stop()
    has_key = guest.succeeds("strongroom agent take-over --unlock-key-file /run/first")
    claim("an installer takes a volume over without a node", has_key and agent.volume(LUKS1)["has_own_key"])
    cluster.start()
    agent.configure(devices=[LUKS1, LUKS2])
    agent.round()
    claim("the service then escrows its key without a question", agent.key_id(LUKS1))
    is_open = agent.question(LUKS2) == "authorise"
    rotates = guest.succeeds(f"strongroom agent rotate {LUKS2} --unlock-key-file /run/first")
    claim("`agent rotate` works while a question is open", is_open and rotates)
    claim("that closes the question", not agent.question(LUKS2))


def recover(cluster, agent, ada, kind, device):
    """Returns the id of the key that replaces the revealed one."""
    key_id = agent.key_id(device)
    secret = cluster.reveal(key_id)
    agent.round(after_restart=True)
    claim(f"after a reveal the user sets a passphrase on {kind}", ada.answer(secret, NEW_PASSPHRASE, NEW_PASSPHRASE))
    return agent.next_key(device, key_id)
