"""A user gets the agent, forgets the passphrase, and calls the help desk."""

import time

from claims import claim
from guest import CHEAP, LUKS_DEVICE, PASSPHRASE
from user import COMMAND, User

from agent import PERSON_NEEDED, STATE_DIR, Agent
from cluster import HELP_CONTACT, ORGANISATION

MACHINE = "ada-laptop"
NEW_PASSPHRASE = "battery staple 2"
LAST_PASSPHRASE = "battery staple 3"
# The agent offers a question for a minute after a node has answered.
OFFER_SECONDS = 65


def play(guest, cluster):
    agent, ada = Agent(guest), User(guest)
    guest.start()
    guest.install("strongroom-agent", rebuild_initramfs=True)
    guest.use_initramfs()
    ask(guest, cluster, agent, ada)
    take_over(guest, cluster, agent, ada)
    copy_own_key(guest)
    revealed = recover(guest, cluster, agent, ada)
    rotate(guest, cluster, agent, revealed)
    recover_in_an_outage(guest, cluster, agent, ada)


def ask(guest, cluster, agent, ada):
    ada.sit_down()
    ada.sign_in()
    agent.set_up()
    guest.run("systemctl enable strongroom-agent")
    agent.round()
    claim("the service enrols, and has a question", agent.question(LUKS_DEVICE) == "authorise")
    has_asked = guest.succeeds("compgen -G '/run/systemd/ask-password/ask.*'")
    claim("it asks nobody by broadcast", not has_asked and not guest.screen.unread().strip())
    claim("`agent status` names the command that answers", COMMAND in agent.status().split("to do")[1])
    claim("the report says that a person is needed", cluster.error_code(MACHINE) == PERSON_NEEDED)
    claim("no key is in escrow before the answer", not cluster.key_ids("--machine", MACHINE))

    claim("a terminal login names the command and the organisation", ORGANISATION in ada.notice())
    claim("a later login does so again", ada.notice())
    cluster.stop()
    time.sleep(OFFER_SECONDS)
    # The second login would get a late result of the first one's look for a node.
    claim("nobody is asked while all nodes are down", COMMAND not in ada.sign_in_again() + ada.sign_in_again())
    cluster.start()
    claim("the question comes when they are back", ada.notice())


def take_over(guest, cluster, agent, ada):
    ada.sign_out()
    visitor = User(guest, "visitor")
    visitor.sign_in()
    claim("a user without a seat is refused", not visitor.answer(PASSPHRASE))
    visitor.sign_out()
    ada.sign_in()
    claim("a wrong passphrase is refused", not ada.answer("wrong horse"))
    claim("neither has added a key", not agent.volume(LUKS_DEVICE)["has_own_key"])

    claim("the user answers without sudo", ada.answer(PASSPHRASE))
    key_id = agent.next_key(LUKS_DEVICE)
    volume = agent.volume(LUKS_DEVICE)
    claim("the mapped root volume is taken over", volume["state"] == "protected" and volume["has_own_key"])
    claim("the help desk finds that key, and no other, by its user", cluster.key_ids("--user", r".\ada") == [key_id])
    claim("nothing is left to do", "to do nothing" in agent.status() and not cluster.error_code(MACHINE))
    claim("a login no longer asks", COMMAND not in ada.sign_in_again())


def copy_own_key(guest):
    files = f"{STATE_DIR}/own-keys/*"
    guest.run(f"getfattr --absolute-names --match - --dump --only-values {files} >/run/own")
    opens = guest.succeeds(f"cryptsetup open --test-passphrase --key-file /run/own {LUKS_DEVICE}")
    claim("the agent's own key opens the disk", opens)
    claim("a user cannot read it", not guest.run(f"runuser -u ada -- getfattr -m - -d {files} 2>&-", check=False))
    guest.run(f"mkdir /root/copies && tar -cf /root/copies/state.tar {STATE_DIR} && cp -r {STATE_DIR} /root/copies")
    has_key = guest.succeeds("grep -rqaFf /run/own /root/copies") or guest.run("getfattr -R -m - -d /root/copies")
    claim("it is in no copy by tar or cp -r", opens and not has_key)


def recover(guest, cluster, agent, ada):
    """Returns the key that was revealed."""
    key_id, before = agent.key_id(LUKS_DEVICE), agent.state()
    guest.power_off()
    prompt = guest.power_on()
    claim("the boot prompt names the machine and the key", MACHINE in prompt.lower() and key_id[:8] in prompt)
    claim("it says whom to call", ORGANISATION in prompt and HELP_CONTACT in prompt)
    secret = cluster.reveal(key_id)
    claim("the revealed key boots the laptop", guest.unlock(secret))
    # Nobody is signed in yet, as after most boots.
    agent.wait_for_report(before)
    claim("the agent waits for a new passphrase", agent.question(LUKS_DEVICE) == "new-passphrase")
    claim("until then the revealed key works", guest.opens(LUKS_DEVICE, secret))

    ada.sit_down()
    claim("a user who signs in later is shown the question", COMMAND in ada.sign_in() or ada.notice())
    is_done = ada.answer(secret[::-1], NEW_PASSPHRASE, NEW_PASSPHRASE)
    claim("a wrong proof sets no passphrase", not is_done and not guest.opens(LUKS_DEVICE, NEW_PASSPHRASE))
    claim("with the recovery key, the user sets one", ada.answer(secret, NEW_PASSPHRASE, NEW_PASSPHRASE))
    claim("the forgotten passphrase is gone", not guest.opens(LUKS_DEVICE, PASSPHRASE))
    agent.next_key(LUKS_DEVICE, key_id)
    claim("the revealed key is then replaced, and nothing is left to do", "to do nothing" in agent.status())
    return secret


def rotate(guest, cluster, agent, revealed):
    key_id, before = agent.key_id(LUKS_DEVICE), agent.state()
    agent.configure(recovery_days=0)
    guest.power_off()
    cluster.reveal(key_id)
    guest.power_on()
    claim("the revealed key no longer boots the laptop", not guest.unlock(revealed))
    claim("the new passphrase boots it", guest.unlock(NEW_PASSPHRASE))
    agent.wait_for_report(before)
    claim("past `recovery_days`, a rotation after a restart needs nobody", agent.key_id(LUKS_DEVICE) != key_id)
    agent.configure(recovery_days=3)


def recover_in_an_outage(guest, cluster, agent, ada):
    key_id = agent.key_id(LUKS_DEVICE)
    guest.power_off()
    secret = cluster.reveal(key_id)
    cluster.stop()
    guest.power_on()
    claim("the new key boots the laptop, with all nodes down", guest.unlock(secret))
    agent.wait_for("a round without nodes", lambda state: state.get("is_cut_off"))
    ada.sit_down()
    claim("nobody is asked in that outage", COMMAND not in ada.sign_in())
    is_done = ada.answer(secret, LAST_PASSPHRASE, LAST_PASSPHRASE, unasked=True)
    claim("the user sets a passphrase without a node", is_done and guest.opens(LUKS_DEVICE, LAST_PASSPHRASE))
    claim("the key in escrow stays meanwhile", guest.opens(LUKS_DEVICE, secret))
    cluster.start()
    agent.round()
    claim("it is replaced without a question when the nodes are back", not guest.opens(LUKS_DEVICE, secret))

    # An administrator turns the recovery key into a passphrase, which takes its slot.
    key_id = agent.key_id(LUKS_DEVICE)
    guest.run(
        f"printf %s {cluster.reveal(key_id)} >/run/old; printf %s changed >/run/new; "
        f"cryptsetup luksChangeKey {CHEAP} --key-file /run/old {LUKS_DEVICE} /run/new"
    )
    agent.round(after_restart=True)
    claim("a key that no longer opens the disk is replaced without a question", agent.key_id(LUKS_DEVICE) != key_id)
    claim("the passphrase that took its place stays", guest.opens(LUKS_DEVICE, "changed"))
