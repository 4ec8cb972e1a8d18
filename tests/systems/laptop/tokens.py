"""Volumes that a TPM, clevis or the kernel's keyring opens, and a state on other hardware."""

from claims import claim
from guest import CHEAP, SPARE_DISKS
from user import User

from agent import OTHER_HARDWARE, Agent

MACHINE = "tpm-laptop"
TPM_DISK, PIN_DISK = SPARE_DISKS
ENROL = "PASSWORD=first systemd-cryptenroll --tpm2-device=auto --tpm2-pcrs=7"
FINDING = "tpm-does-not-open"
OLD_PIN, NEW_PIN = "11223344", "55667788"


def play(guest, cluster):
    agent, ada = Agent(guest), User(guest)
    guest.start(tpm=True)
    guest.install("strongroom-agent")
    guest.run("printf %s first >/run/first")
    agent.set_up(machine=MACHINE)
    ada.sit_down()
    ada.sign_in()
    tpm(guest, cluster, agent)
    new_firmware(guest, cluster, agent, ada)
    tpm_with_pin(guest, cluster, agent, ada)
    other_tokens(guest, agent)
    other_hardware(guest, cluster, agent)


def tpm(guest, cluster, agent):
    guest.mount_encrypted(TPM_DISK, "/run/first")
    guest.run(f"{ENROL} --wipe-slot=password {TPM_DISK}")
    agent.configure(devices=[TPM_DISK])
    agent.round()
    key_id = agent.key_id(TPM_DISK)
    claim("a volume with a TPM is taken over without a question", key_id and agent.volume(TPM_DISK)["has_own_key"])
    secret = cluster.reveal(key_id)
    agent.round(after_restart=True)
    claim("its revealed key is replaced without a question", not guest.opens(TPM_DISK, secret))
    claim("a TPM that opens the volume is no finding", FINDING not in cluster.findings(MACHINE))


def new_firmware(guest, cluster, agent, ada):
    """The TPM refuses, and the user boots with the recovery key."""
    guest.run(f"tpm2_pcrextend -T device:/dev/tpmrm0 7:sha256={'ab' * 32}")
    key_id = agent.key_id(TPM_DISK)
    secret = cluster.reveal(key_id)
    agent.round(after_restart=True)
    claim("a TPM that no longer opens the volume is a finding", FINDING in cluster.findings(MACHINE))
    claim("the agent offers to enrol it again", agent.question(TPM_DISK) == "enrol-tpm")
    claim("until then the revealed key works", guest.opens(TPM_DISK, secret))
    claim("with the recovery key, the user enrols it", ada.answer(secret) and tpm_opens(guest, TPM_DISK))
    agent.next_key(TPM_DISK, key_id)
    claim("the revealed key then goes", not guest.opens(TPM_DISK, secret))
    claim("so does the finding", FINDING not in cluster.findings(MACHINE))


def tpm_with_pin(guest, cluster, agent, ada):
    guest.mount_encrypted(PIN_DISK, "/run/first")
    guest.run(f"NEWPIN={OLD_PIN} {ENROL} --tpm2-with-pin=yes {PIN_DISK}")
    agent.configure(devices=[PIN_DISK])
    agent.round()
    claim("a volume with a TPM and a PIN needs its user once", ada.answer("first"))
    key_id = agent.next_key(PIN_DISK)
    claim("a PIN is no finding", FINDING not in cluster.findings(MACHINE))
    secret = cluster.reveal(key_id)
    agent.round(after_restart=True)
    claim("after a reveal the agent offers a new PIN", agent.question(PIN_DISK) == "enrol-tpm-with-pin")
    claim("with the recovery key, the user sets one", ada.answer(secret, NEW_PIN, NEW_PIN))
    claim("the new PIN opens the volume", tpm_opens(guest, PIN_DISK, NEW_PIN))
    claim("the old one does not", not tpm_opens(guest, PIN_DISK, OLD_PIN))
    agent.next_key(PIN_DISK, key_id)
    claim("that revealed key goes too", not guest.opens(PIN_DISK, secret))


def other_tokens(guest, agent):
    for name, bind in {
        "clevis": "clevis luks bind -y -k /run/first -d /root/clevis.img tpm2 '{}'",
        "keyring": "keyctl padd user disk:key @u </run/first && "
        "cryptsetup token add --key-description disk:key --key-slot 0 /root/keyring.img",
    }.items():
        image = f"/root/{name}.img"
        guest.run(f"truncate -s 24M {image} && cryptsetup luksFormat {CHEAP} {image} /run/first && {bind}")
        agent.configure(devices=[image])
        agent.round()
        claim(f"a volume with a {name} token is taken over without a question", agent.key_id(image))


def other_hardware(guest, cluster, agent):
    """A mount over the hardware's id spares a boot."""
    claim("on its own hardware the agent has no warning", "warning" not in agent.status())
    guest.run("uuid=/run/uuid; cat /proc/sys/kernel/random/uuid >$uuid; mount -B $uuid /sys/class/dmi/id/product_uuid")
    agent.round(after_restart=True)
    claim("a state from other hardware is a warning in `agent status`", "warning" in agent.status())
    claim("the report has it too", cluster.error_code(MACHINE) == OTHER_HARDWARE)


def tpm_opens(guest, device, pin=""):
    only_tpm = "--token-only --token-type systemd-tpm2"
    return guest.succeeds(f"printf %s {pin} | cryptsetup open --test-passphrase {only_tpm} {device}")
