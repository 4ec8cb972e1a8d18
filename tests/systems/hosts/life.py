"""The life of a cluster, by the manual. Each step builds on those before it. `run` starts this with its arguments."""

import json
import re
import shutil
import sys
import time

from machines import DOMAIN, NO_TPM_QUESTION, Failure, Network, expect, wait_for
from manual import REPOSITORY, Manual

PROFILE = ".config/strongroom/profile"
CONFIG = "/etc/strongroom/node.toml"
CURL = "curl --silent --show-error --max-time 20"
AS_PERSON = f"{CURL} --cacert {PROFILE}/ca.crt --cert {PROFILE}/client.crt --key {PROFILE}/client.key"
# For the cluster with a CA of one's own, whose profiles know no endpoints.
AS_OPERATOR = f"--endpoints host-1.{DOMAIN}:7420 --profile profiles/ops"
JOURNAL_LINES = 25
UNATTENDED = ("hosts", "Unattended installation")
# A key that the survivor of a lost quorum has never seen.
LATE_KEY_ID = "3f1c0d52-7b1e-4a53-9a59-3c1f6f0a7d11"
LATE_KEY = "000000-000011-000022-000033-000044-000055-000066-000077"


def ask(host, command):
    return json.loads(host.run(f"strongroom {command} --output json 2>errors || {{ cat errors; false; }}"))


def carry(source, name, target, new_name=None):
    copy = shutil.copytree if source.path(name).is_dir() else shutil.copy
    copy(source.path(name), target.path(new_name or name))


def process_of(node):
    return node.run("systemctl show --property=MainPID,InvocationID strongroom")


class Life:
    def __init__(self, debian, package, folder):
        self.package = package
        self.hosts = Network(debian, folder, "host-1 host-2 host-3 host-4 portal desk laptop".split()).hosts
        (self.one, self.two, self.three, self.four, self.portal, self.desk, self.laptop) = self.hosts.values()
        self.manual = Manual({**self.hosts, "olga": self.portal, "omar": self.four})
        self.nodes = [self.one, self.two, self.three]

    def buy(self, *hosts, tpm=False):
        for host in hosts:
            host.install_debian(tpm)
            for package in self.package, self.package.replace("/strongroom_", "/strongroom-agent_"):
                shutil.copy(package, host.path("."))
            host.boot()

    def wait_until_healthy(self, flags="", name_of=lambda node: node.dns_name):
        def is_healthy():
            status = ask(self.desk if flags else self.one, f"status {flags}")
            voters = {node["api"] for node in status["nodes"] if node["voter"]}
            expect(status["health"] == "healthy", status)
            expect(voters == {f"{name_of(node)}:7420" for node in self.nodes}, status)
            return True

        wait_for("three voters are healthy", is_healthy)

    def allow_many_reveals(self):
        """One person asks for a key after every step, which is more often than a new cluster allows in a day."""
        policy = ask(self.one, "policy show")["policy"]
        policy["limits"]["person_per_day"] = 1000
        self.one.write("policy.json", json.dumps(policy))
        self.one.run("strongroom policy set policy.json")

    def open_the_safe(self, shown):
        """Answers the questions for the offline identity and the fingerprint."""
        if shown.endswith("Offline identity (input is hidden): "):
            return self.offline_identity
        if shown.endswith("on this host? Type yes: "):
            return "yes"
        if shown.endswith("Type yes: "):
            expect(self.fingerprint in shown, f"setup printed another fingerprint of the CA: {shown}")
            return "yes"

    def certificate_of(self, node, part):
        fetch = f"{{ openssl s_client -connect {node.dns_name}:7420 </dev/null 2>/dev/null || true; }}"
        return self.desk.run(f"{fetch} | openssl x509 -noout {part}")

    def next_key_id(self, after=None):
        """Waits until the laptop uses a key that nobody has seen, other than `after`."""

        def look():
            keys = ask(self.desk, "find --machine laptop")["keys"]
            return [key["key_id"] for key in keys if key["state"] == "active" and key["key_id"] != after]

        return wait_for("the laptop has a new key", look)[0]

    def opens_laptop(self, key):
        return self.laptop.attempt(f"printf %s {key} | cryptsetup open --test-passphrase --key-file - disk.img")[0] == 0

    def reveal(self, at):
        """Asks one host for the laptop's key, as the person at the desk. Returns whatever comes back."""
        url = f"https://{at.dns_name}:7443/api/v1/keys/{self.key_id}/reveal"
        body = json.dumps({"reason": f"locked out, asking {at.name}"})
        return self.desk.attempt(f"{AS_PERSON} {url} -H 'Idempotency-Key: {time.time_ns()}' -d '{body}'")[1]

    def expect_reveals(self, *hosts):
        for host in hosts:
            wait_for(
                f"{host.name} reveals", lambda host=host: expect(self.key in (said := self.reveal(host)), said) or 1
            )

    def expect_profile_revoked(self):
        code, said = self.desk.attempt(f"strongroom reveal {self.key_id} --reason 'one more try'")
        expect(code == 4 and "revoked" in said, said)

    def copy_identity(self, shown):
        if asked := re.search(r"(AGE-SECRET-KEY-\w+).*Type the last (\d+) characters.*: $", shown, re.DOTALL):
            self.offline_identity = asked[1]
            return asked[1][-int(asked[2]) :]

    def give_laptop_a_disk(self):
        self.laptop.run("""
            truncate -s 32M disk.img && printf passphrase >disk.key && chmod 600 disk.key
            cryptsetup luksFormat --batch-mode --pbkdf pbkdf2 --pbkdf-force-iterations 1000 disk.img disk.key
            printf '%s\\n' 'devices = ["/root/disk.img"]' 'unlock_key_files = ["/root/disk.key"]' \\
                'start_delay_seconds = 0' 'interval_minutes = 1' 'recovery_days = 0' \\
                'users = ["bob"]' >>/etc/strongroom/agent.toml
        """)

    def six_commands_make_a_cluster(self):
        self.buy(self.one, self.three, tpm=True)
        self.buy(self.two)
        welcome, *joined = self.manual.follow("install", "Install three hosts", self.copy_identity)
        asked = [NO_TPM_QUESTION in shown for shown in (welcome, *joined[:2])]
        expect(asked == [False, True, False], f"only the host without a TPM asks: {asked}")
        self.wait_until_healthy()
        self.allow_many_reveals()
        self.fingerprint = re.search(r"^CA +(\S+)", welcome, re.MULTILINE)[1]
        link = re.search(r"https://\S+", welcome)[0]
        page = self.one.run(f"{CURL} --fail --location --cookie '' --cacert {PROFILE}/ca.crt '{link}'")
        expect("<form" in page, f"the link of setup leads to the portal: {page}")
        for node in self.nodes:
            found = node.attempt("grep -rls AGE-SECRET-KEY- /etc /var/lib/strongroom /var/log /root/.config")[1].split()
            plain = [] if node.tpm else ["/var/lib/strongroom/identity.key"]
            expect(found == plain, f"{node.name} has identities in {found}, and should have them in {plain}")

    def an_invited_person_gets_the_key_of_an_enrolled_laptop(self):
        self.buy(self.desk, self.laptop)
        self.manual.follow("install", "Invite a person")
        before = {
            "install -D": lambda: carry(self.one, "rollout.key", self.laptop),
            "systemctl": self.give_laptop_a_disk,
        }
        self.manual.follow("install", "Enrol a Linux computer", before=before)
        wait_for("the laptop is protected", lambda: "opens the disk" in self.laptop.run("strongroom agent status"))
        self.key_id = self.manual.words["KEY_ID"] = self.next_key_id()
        _, found, revealed = self.manual.follow("install", "Recover a key on the command line")
        expect(self.key_id in found, f"find shows the whole id: {found}")
        self.key = revealed.splitlines()[0]
        expect(self.opens_laptop(self.key), f"the first line of the answer opens the disk: {revealed}")

    def a_laptop_is_handed_on(self):
        def reveal_for(user, key_id):
            return f"reveal {key_id} --user '.\\{user}' --reason 'locked out' --profile hanna"

        def type_passphrase(shown):
            if shown.endswith(("echo) ", "passphrase: ", "key: ")):
                return "passphrase" if "current passphrase" in shown else "carol"

        # Unlike the advanced help desk, this role gets only the keys of the user that it names.
        token = ask(self.one, "access invite hanna --role helpdesk")["token"]
        self.desk.run(f"strongroom login {token} --profile hanna")
        key_of_bob = self.next_key_id()
        self.laptop.run("printf forgotten | cryptsetup luksAddKey --pbkdf pbkdf2 --key-file disk.key disk.img -")
        wait_for("the laptop has reported its user", lambda: "bob" in self.one.run("strongroom machine show laptop"))
        self.manual.follow("problems", "Give a computer to another user")
        replaced = self.next_key_id(after=key_of_bob)
        expect(self.opens_laptop("forgotten"), "the former user has a second passphrase")
        self.manual.words["DEVICE"] = "disk.img"
        slots = self.manual.follow("problems", "Lock the former user out", type_passphrase)[-1]
        expect(
            sorted(re.findall(r"\d+ (\w+)", slots)) == ["password", "recovery"], f"Carol's and the escrowed: {slots}"
        )
        for known in "passphrase", "forgotten":
            expect(not self.opens_laptop(known), f"{known} still opens the disk")
        expect(self.opens_laptop("carol"), "the new user's passphrase opens the disk")
        # This laptop has nobody to ask in later rotations.
        self.laptop.write("disk.key", "carol")
        self.key_id = self.next_key_id(after=replaced)
        expect(not self.opens_laptop(ask(self.desk, reveal_for("carol", replaced))["secret"]), "the old key is gone")
        for key_id in key_of_bob, self.key_id:
            code, said = self.desk.attempt(f"strongroom {reveal_for('bob', key_id)}")
            expect(code == 4, f"the former user is denied: {said}")
        self.key = ask(self.desk, reveal_for("carol", self.key_id))["secret"]
        expect(self.opens_laptop(self.key), "the key of the new user opens the disk")

    def each_node_makes_a_backup_by_itself(self):
        for node in self.nodes:
            wait_for(f"{node.name} has a backup", lambda node=node: node.run("ls /var/backups/strongroom/*.backup"))

    def a_backup_is_made_tested_and_read(self):
        verified = self.manual.follow("backup", "Make and verify a backup", self.open_the_safe)[-1]
        expect("every key can be decrypted" in verified, verified)
        shown = self.manual.follow("outages", "Show a key offline", self.open_the_safe)[-1]
        expect(self.key in shown, f"the backup has the laptop's key: {shown}")
        self.manual.follow("backup", "Run a restore test")
        self.manual.follow("failures", "Backup software")

    def a_drill_that_is_connected_later_harms_nobody(self):
        def warnings(host):
            return " ".join(ask(host, "status --as-node")["warnings"])

        def connect():
            expect(self.key_id in self.four.run("strongroom find --machine laptop"), "the drill has the laptop's key")
            self.four.plug(True)
            wait_for("the drill pauses", lambda: "this node is paused" in warnings(self.four))
            paused = rf"at {re.escape(self.four.dns_name)}\S* is paused"
            wait_for("the cluster names it", lambda: re.search(paused, warnings(self.one)))
            expect("paused" in self.four.run("systemctl status strongroom"), "systemd says so too")
            self.expect_reveals(*self.nodes)

        self.buy(self.four)
        carry(self.one, "acme.backup", self.four)
        self.manual.words["KEY_ID"] = self.key_id
        welcome, custody, *_ = self.manual.follow("backup", "Rehearse a restore", self.open_the_safe)
        expect("Make a copy" in welcome and "lost:" not in welcome, f"a copy alarms nobody: {welcome}")
        expect("proven" in custody, f"the copy opens the laptop's key: {custody}")
        self.four.destroy()

        # Again, without --copy.
        self.buy(self.four)
        carry(self.one, "acme.backup", self.four)
        self.four.plug(False)
        restore = "apt install ./strongroom_*.deb && strongroom restore acme.backup"
        welcome = self.four.run(restore, self.open_the_safe)
        expect("Not reached: node 1" in welcome, f"the restore says that it has reached no member: {welcome}")
        connect()
        self.four.destroy()
        self.wait_until_healthy()

    def the_hosts_get_new_addresses(self):
        def announce(node, old, new):
            node.run(f"sed -i 's/\"{old}:/\"{new}:/' {CONFIG} && systemctl restart strongroom")

        def name_of(node):
            return node.address if node in moved else node.dns_name

        moved = [self.two]
        self.two.renumber("192.0.2.112")
        self.manual.follow("nodes", "Change an address or a zone")
        self.wait_until_healthy(name_of=name_of)
        names = [name_of(node) for node in self.nodes]

        moved = self.nodes
        for number, node in enumerate(self.nodes, 211):
            node.renumber(f"192.0.2.{number}")
        for node, old in zip(self.nodes, names, strict=True):
            announce(node, old, node.address)
        self.manual.follow("nodes", "Change the addresses of all hosts at once")
        self.wait_until_healthy(name_of=name_of)
        found = ask(self.desk, f"find --machine laptop --endpoints {self.three.address}:7420")
        expect(self.key_id in str(found), found)

        # One by one, back to the names that the later steps use.
        moved = list(self.nodes)
        for node in self.nodes:
            old = node.address
            node.renumber(node.network.addresses[node.name])
            announce(node, old, node.dns_name)
            moved.remove(node)
            self.wait_until_healthy(name_of=name_of)
            ask(self.desk, "status")
        self.expect_reveals(*self.nodes)

    def the_nodes_restart_one_by_one(self):
        self.manual.follow("nodes", "Rolling restart")
        self.wait_until_healthy()

    def a_node_is_added_and_removed(self):
        self.buy(self.four)
        joined = self.manual.follow("nodes", "Add a node")[-1]
        expect("This node is a voter" in joined, joined)
        self.manual.follow("nodes", "Remove a node")
        self.wait_until_healthy()

    def a_lost_host_is_replaced(self):
        self.two.destroy()
        self.buy(self.four)
        self.manual.follow("nodes", "Replace a node")
        self.nodes = [self.one, self.three, self.four]
        self.wait_until_healthy()
        self.expect_reveals(*self.nodes)

    def the_ca_changes_without_a_restart(self):
        def issuer(node):
            return self.certificate_of(node, "-ext authorityKeyIdentifier")

        before = [(node, issuer(node), process_of(node)) for node in self.nodes]
        self.manual.follow("nodes", "Rotate the CA")
        for node, old_issuer, process in before:
            wait_for(f"{node.name} has a new certificate", lambda node=node, old=old_issuer: issuer(node) != old)
            expect(process_of(node) == process, f"{node.name} was restarted")
        self.expect_reveals(*self.nodes)
        wait_for("the laptop has the new CA", lambda: "1 of 1" in self.one.run("strongroom cert status"))
        self.wait_until_healthy()

    def the_last_survivor_reveals_behind_haproxy(self):
        def pool():
            rows = self.portal.run(f"{CURL} 'http://127.0.0.1:8404/;csv'").splitlines()
            return {row[1] for row in (row.split(",") for row in rows) if row[0] == "web" and row[17] == "UP"}

        self.buy(self.portal)
        config = (REPOSITORY / "cluster/haproxy/haproxy.cfg").read_text()
        for number, node in enumerate(self.nodes, 1):
            config = config.replace(f"strongroom-{number}.{DOMAIN}", node.dns_name)
            settings = node.path(CONFIG).read_text()
            settings = settings.replace("[web]\n", f'[web]\nadvertise = "{self.portal.dns_name}:7443"\n')
            node.write(CONFIG, f'{settings}\n[listen]\ntrusted_proxies = ["{self.portal.address}"]\n')
            self.manual.follow("hosts", "Apply new settings", on=node)
        statistics = "listen statistics\n    bind 127.0.0.1:8404\n    mode http\n    stats uri /\n"
        self.portal.write("/etc/haproxy/haproxy.cfg", config + statistics)
        self.portal.run("systemctl start haproxy")
        self.expect_reveals(self.portal)
        ask(self.desk, f"reveal {self.key_id} --reason 'asking portal by gRPC' --endpoints {self.portal.dns_name}:7420")

        self.one.cut_power()
        self.three.cut_power()
        wait_for("the survivor has no leader", lambda: self.four.attempt("strongroom health")[0])
        wait_for("the survivor alone is in the pool", lambda: pool() == {"strongroom-3", "BACKEND"})
        expect(self.key in (said := self.reveal(self.portal)), said)
        self.one.boot()
        self.three.boot()
        self.wait_until_healthy()

        def reveals():
            records = map(json.loads, self.one.run("strongroom audit export 2>/dev/null").splitlines())
            found = [record for record in records if "asking portal" in str(record)]
            return any("decided_at" in str(record) for record in found) and found

        for record in wait_for("the survivor's reveal is audited", reveals):
            expect(f"'{self.desk.address}" in str(record), f"the record lacks the address of the desk: {record}")

    def a_host_that_was_down_refuses_a_revoked_person(self):
        self.expect_reveals(*self.nodes)
        browse = f"{CURL} --location --cookie cookies --cookie-jar cookies --cacert {PROFILE}/ca.crt"
        link = self.desk.run("strongroom portal").strip()
        expect("Sign out" in self.desk.run(f"{browse} '{link}'"), "the link signs the person in")
        self.three.cut_power()
        self.manual.follow("problems", "Offboard a user")
        self.three.boot()

        def refuses(node):
            said = self.reveal(node)
            if self.key in said:
                raise RuntimeError(f"{node.name} showed the key to a revoked person")
            return expect("revoked" in said, said) or True

        # The host that was down is asked first, from the moment that it boots.
        for node in self.three, self.one, self.four:
            wait_for(f"{node.name} refuses", lambda node=node: refuses(node))
        self.expect_profile_revoked()
        page = self.desk.run(f"{browse} https://{self.portal.dns_name}:7443/")
        expect("Sign out" not in page, f"the session has outlived the revocation: {page}")
        self.wait_until_healthy()

    def browsers_get_a_certificate_of_another_ca(self):
        def issue():
            self.one.run(f"""openssl req -x509 -newkey rsa:2048 -noenc -keyout portal.key -out portal.crt \\
                -subj /CN=portal -addext subjectAltName=DNS:{self.one.dns_name} -addext basicConstraints=CA:FALSE""")

        def is_served():
            return self.one.run(f"{CURL} --fail --cacert portal.crt https://{self.one.dns_name}:7443/health")

        issue()
        self.manual.follow("install", "Install a certificate for browsers")
        wait_for("the certificate is served", is_served)
        process = process_of(self.one)
        issue()
        self.one.run(self.manual.sections["install", "Install a certificate for browsers"][0][1])
        wait_for("the next certificate is served", is_served)
        expect(process_of(self.one) == process, "the node was restarted")

    def a_backup_from_before_the_replacement_outlives_all_hosts(self):
        # It is older than the new host, two changes of the CA, and the revocation. Only an old disk knows of those.
        self.desk.path("backups").mkdir()
        carry(self.one, "acme.backup", self.desk, "backups/acme.backup")
        self.four.cut_power()
        carry(self.four, "/var/lib/strongroom", self.desk, "old-disk")
        self.four.destroy()
        self.nodes = [self.one, self.two, self.three]
        self.buy(self.one, tpm=True)
        self.buy(self.two)
        # This host has a sealed identity, so it has the most to move aside.
        self.manual.follow("nodes", "Reuse a host", on=self.three)
        carry(self.desk, "backups", self.one)
        welcome = self.manual.follow("outages", "Restore a backup", self.open_the_safe)[0]
        expect("ada (helpdesk-advanced" in welcome, f"the restore lists who can reveal: {welcome}")
        self.wait_until_healthy()
        expect(self.key_id in self.desk.run("strongroom find --machine laptop"), "the desk trusts the new nodes")
        carry(self.desk, "old-disk", self.two)
        # Root has no profile on this host.
        self.two.run("strongroom salvage old-disk --identity - --apply", self.open_the_safe)
        self.expect_profile_revoked()
        self.buy(self.desk)
        self.manual.follow("install", "Invite a person")
        self.expect_reveals(*self.nodes)
        self.laptop.run("strongroom agent rotate /root/disk.img")

    def one_survivor_and_an_old_disk_have_every_key(self):
        nodes = ask(self.one, "status")["nodes"]
        self.lost_ids = [node["id"] for node in nodes if not node["api"].startswith(self.one.dns_name)]
        carry(self.one, PROFILE, self.two, "admin")
        self.one.cut_power()
        escrow = f"strongroom escrow --machine PC-0001 --volume C: --kind bitlocker-password --key-id {LATE_KEY_ID}"
        wait_for("two nodes store a key", lambda: self.two.run(f"echo {LATE_KEY} | {escrow} --profile admin"))
        self.two.cut_power()
        self.three.cut_power()
        self.one.boot()
        carry(self.three, "/var/lib/strongroom", self.one, "/mnt/old/var/lib/strongroom")
        wait_for("the survivor runs", lambda: self.one.run("systemctl is-active strongroom"))
        show = "strongroom key show /mnt/old/var/lib/strongroom --machine laptop --reason 'locked out'"
        expect(self.key in (shown := self.one.run(show, self.open_the_safe)), f"the old disk has the key: {shown}")

        # On a stopped node the trial opens the storage as root. Whoever then decides against it starts the node again.
        self.one.run("systemctl stop strongroom")
        self.one.run("strongroom restore --dry-run")
        of_root = self.one.run("find /var/lib/strongroom ! -user strongroom")
        expect(not of_root, f"the trial has left files that the service cannot use: {of_root}")
        self.one.run("systemctl start strongroom")
        self.buy(self.two, self.three)
        self.manual.follow("outages", "Lost quorum", self.open_the_safe)
        self.wait_until_healthy()
        self.expect_reveals(*self.nodes)

        lacking = self.manual.follow("outages", "Salvage keys from an old disk", self.open_the_safe)[0]
        expect(LATE_KEY_ID in lacking, f"only the old disk has the last key: {lacking}")
        revealed = ask(self.desk, f"reveal {LATE_KEY_ID} --reason 'locked out'")
        expect(revealed["secret"] == LATE_KEY, revealed)

    def two_administrators_replace_the_first(self):
        olga = self.manual.hosts["olga"]
        self.buy(olga, self.manual.hosts["omar"])
        self.manual.words["FIRST_ADMIN"] = "admin"
        self.manual.follow("install", "Switch two-person control on")
        # Without the flag, root would act as the node's operator.
        with_profile = f"strongroom access list --profile {PROFILE}"
        wait_for("the profile on the host is refused", lambda: self.one.attempt(with_profile)[0] == 4)
        # The last step of outages.md gives this command in words.
        for node_id in self.lost_ids:
            olga.run(f"strongroom member revoke {node_id}")
        carry(olga, PROFILE, self.desk, "olga")
        self.wait_until_healthy("--profile olga")
        self.expect_reveals(*self.nodes)

    def a_new_person_waits_for_the_second_administrator(self):
        olga, omar = self.manual.hosts["olga"], self.manual.hosts["omar"]
        login = f"strongroom login {ask(olga, 'access invite hanna --role helpdesk')['token']} --profile hanna"
        code, said = self.desk.attempt(login)
        expect(code == 4, f"the login waits: {said}")
        grant = "strongroom approval grant " + re.search(r"request ([-0-9a-f]{36})", said)[1]
        expect(olga.attempt(grant)[0] == 4, "the inviter has approved the admission")
        omar.run(grant)
        self.desk.run(login)
        olga.destroy()
        omar.destroy()

    def a_cluster_with_a_ca_of_ones_own_starts(self):
        self.laptop.destroy()
        self.buy(self.desk, *self.nodes)
        self.desk.run("apt install ./strongroom_*.deb")
        shown = self.manual.follow("own-ca", "Issue the certificates")
        self.manual.words["RECIPIENT"] = re.search(r"age1\w+", shown[-1])[0]
        example = (REPOSITORY / "cluster/package/node.toml").read_text() + "[web]\n"
        for number, node in enumerate(self.nodes, 1):
            carry(self.desk, f"tls-{number}", node, "tls")
            settings = example.replace("node_id = 1", f"node_id = {number}").replace("strongroom-1", node.name)
            node.write("node.toml", settings)
            self.manual.follow("own-ca", "Prepare each host", on=node)
        self.manual.follow("own-ca", "Start the cluster")
        self.wait_until_healthy(AS_OPERATOR)
        self.desk.run(f"{CURL} --fail --cacert ca/ca.crt https://{self.three.dns_name}:7443/health")

    def its_certificates_are_renewed(self):
        serial = self.certificate_of(self.one, "-serial")
        before = {"install -m 644": lambda: carry(self.desk, "tls-1", self.one, "tls")}
        self.manual.follow("own-ca", "Renew", before=before)
        expect(self.certificate_of(self.one, "-serial") != serial, "the node serves the renewed certificate")
        self.wait_until_healthy(AS_OPERATOR)

    def its_backup_is_restored(self):
        self.offline_identity = self.desk.run("grep ^AGE-SECRET-KEY- offline-identity.txt").strip()
        old_cluster = ask(self.desk, f"backup create acme.backup {AS_OPERATOR}")["cluster"]
        carry(self.desk, "acme.backup", self.one)
        self.two.destroy()
        self.three.destroy()
        self.manual.follow("own-ca", "Restore", self.open_the_safe)
        status = ask(self.desk, f"status {AS_OPERATOR}")
        expect(status["cluster"] != old_cluster and status["leader"] == 1, status)

    def follows(self, section):
        """Whether this scene must run the marked blocks of a section. The other scenes have the rest."""
        return section[0] != "identity" and section != UNATTENDED

    STEPS = (
        six_commands_make_a_cluster,
        an_invited_person_gets_the_key_of_an_enrolled_laptop,
        a_laptop_is_handed_on,
        each_node_makes_a_backup_by_itself,
        a_backup_is_made_tested_and_read,
        a_drill_that_is_connected_later_harms_nobody,
        the_hosts_get_new_addresses,
        the_nodes_restart_one_by_one,
        a_node_is_added_and_removed,
        a_lost_host_is_replaced,
        the_ca_changes_without_a_restart,
        the_last_survivor_reveals_behind_haproxy,
        a_host_that_was_down_refuses_a_revoked_person,
        browsers_get_a_certificate_of_another_ca,
        a_backup_from_before_the_replacement_outlives_all_hosts,
        one_survivor_and_an_old_disk_have_every_key,
        two_administrators_replace_the_first,
        a_new_person_waits_for_the_second_administrator,
        a_cluster_with_a_ca_of_ones_own_starts,
        its_certificates_are_renewed,
        its_backup_is_restored,
    )


def play(life):
    start = time.monotonic()
    try:
        for step in life.STEPS:
            print(f"hosts: {step.__name__.replace('_', ' ')}", flush=True)
            step(life)
        life.manual.expect_all_run(life.follows)
    except (Failure, RuntimeError) as failure:
        for host in (host for host in life.hosts.values() if host.init):
            journal = host.attempt(f"journalctl --no-pager -u 'strongroom*' -u haproxy -n {JOURNAL_LINES}")[1]
            print(f"--- {host.name}\n{journal}", file=sys.stderr)
        sys.exit(f"FAILED: tests/systems/hosts: {failure}")
    print(f"hosts: ok, in {time.monotonic() - start:.0f} seconds")


if __name__ == "__main__":
    play(Life(*sys.argv[1:]))
