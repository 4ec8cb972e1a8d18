"""Whatever a node depends on fails, one thing at a time. `run` starts this.

For each row of the table, the help desk must get a key, `status` must name the cause, and the cluster must become
healthy by itself once the cause is gone. Most warnings need a minute, so a row takes about two.
"""

import re
import shutil
import sys
import time
from collections.abc import Callable
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from company import CONTROLLER, PASSWORD
from first_hour import FirstHour, commands, press
from life import CONFIG, CURL, LATE_KEY, LATE_KEY_ID, ask, play
from machines import Failure, expect, wait_for
from playwright.sync_api import Error as BrowserError
from playwright.sync_api import sync_playwright
from servers import EXPIRED, REFUSED, SILENT, WORKING, Controller, IdentityProvider, MailRelay, NameServer

DATA, BACKUPS, SETTINGS = "/var/lib/strongroom", "/var/backups/strongroom", "/etc/strongroom"
# Large enough for no warning about free space.
DISK_SIZE = "2G"
MOUNT = f"mount -t tmpfs tmpfs -o size={DISK_SIZE},mode=700"
RESTART = "systemctl restart strongroom"
DRY_RUN = "strongroom server --dry-run"
MORE_SETTINGS = """
[web.oidc]
issuer = "https://login.corp.example"
client_id = "strongroom"
client_secret_file = "oidc-secret"
ca = "corp-ca.crt"
domains = ["corp.example"]
roles = { helpdesk = "Desk" }

[notify.mail]
url = "smtp://mail.corp.example:25"
secret_file = "mail.secret"
ca = "corp-ca.crt"
from = "keys@corp.example"
to = ["audit@corp.example"]
events = ["reveal"]
"""


class Row(NamedTuple):
    name: str
    # Gives a context in which the failure lasts.
    failure: Callable
    # A regular expression for the warning of `status`.
    cause: str
    # The emergency profile must always work.
    has_domain_sign_in: bool = True


@contextmanager
def switched(mode, *servers):
    for server in servers:
        server.switch(mode)
    yield
    for server in servers:
        server.switch(WORKING)


@contextmanager
def between(before, after, *hosts):
    for host in hosts:
        host.run(before)
    yield
    for host in hosts:
        host.run(after)


def unreadable(path, *hosts):
    return between(f"stat -c %a {path} >mode && chmod 000 {path}", f"chmod $(cat mode) {path}", *hosts)


def full(folder, *hosts):
    fill = f"mount -o remount,size=200M {folder} && ! cat /dev/zero >{folder}/filler"
    return between(fill, f"rm {folder}/filler && mount -o remount,size={DISK_SIZE} {folder}", *hosts)


class Failures(FirstHour):
    def __init__(self, debian, package, folder, selection, playwright):
        super().__init__(debian, package, folder, playwright)
        self.selection = selection
        self.controllers = [Controller(f"dc{n}.corp.example", f"192.0.2.3{n}", self.domain) for n in (1, 2)]
        self.provider = IdentityProvider("login.corp.example", "192.0.2.33", self.domain)
        self.relay = MailRelay("mail.corp.example", "192.0.2.34", self.domain)
        self.records = {host.dns_name: host.address for host in self.hosts.values()}
        self.records |= {server.name: server.address for server in (*self.controllers, self.provider, self.relay)}
        self.name_servers = [NameServer(f"192.0.2.5{n}", self.records) for n in (1, 2)]

    def rows(self):
        one, nodes, dns, (dc1, _) = self.one, self.nodes, self.name_servers, self.controllers
        slow, unresolved = "DNS lookups take several seconds", "since .*, the name .* could not be resolved"
        other_works, no_sign_in = "still works through ldaps://dc2.*dc1.*", "domain accounts cannot sign in.*"
        no_sso, no_mail, expired = "single sign-on fails.*", "notification channel mail.*", "certificate expired at"
        no_room = "is low on disk space"
        return [
            Row("first name server: silent", lambda: self.restarted(switched(SILENT, dns[0]), cold=True), slow),
            Row("all name servers: silent", lambda: self.restarted(switched(SILENT, *dns)), unresolved),
            Row("all name servers: refused", lambda: self.restarted(switched(REFUSED, *dns)), unresolved),
            Row("first controller: refused", lambda: switched(REFUSED, dc1), other_works + "refused"),
            Row("first controller: silent", lambda: switched(SILENT, dc1), other_works + "did not respond"),
            Row("first controller: expired", lambda: switched(EXPIRED, dc1), other_works + expired),
            Row("all controllers: silent", lambda: switched(SILENT, *self.controllers), no_sign_in, False),
            Row("identity provider: refused", lambda: switched(REFUSED, self.provider), no_sso + "refused"),
            Row("identity provider: silent", lambda: switched(SILENT, self.provider), no_sso + "did not answer"),
            Row("identity provider: expired", lambda: switched(EXPIRED, self.provider), no_sso + expired),
            Row("mail relay: refused", lambda: switched(REFUSED, self.relay), no_mail + "refused"),
            Row("mail relay: silent", lambda: switched(SILENT, self.relay), no_mail + "did not respond"),
            Row("mail relay: expired", lambda: switched(EXPIRED, self.relay), no_mail + expired),
            Row("backup share: full", lambda: full(BACKUPS, one), "backup of node 1 failed.*space"),
            Row("backup share: unreadable", lambda: unreadable(BACKUPS, one), "backup of node 1 failed.*denied"),
            Row("one data disk: full", lambda: full(DATA, self.two), f"node 2 ({no_room}|is offline.*disk was full)"),
            Row("all data disks: full", lambda: self.restarted(self.full_data_disks(*nodes)), rf"node \d {no_room}"),
            Row("clock: an hour ahead", lambda: self.clock_ahead(self.two), "node 2 refuses changes until its clock"),
            Row("portal certificate: expired", self.expired_portal, "node 1, the portal's certificate .* expired"),
            Row("portal key: unreadable", lambda: unreadable(f"{SETTINGS}/portal.pem", one), "portal.pem.*denied"),
            Row("revocation list: empty", self.empty_list, "node 2 .*crl.pem.* no certificate revocation list"),
            Row(
                "directory password: unreadable",
                lambda: unreadable(f"{SETTINGS}/directory-password", *nodes),
                no_sign_in + "directory-password.*denied",
                False,
            ),
            Row("identity file: unreadable", lambda: unreadable(f"{DATA}/identity.key", one), "read .*identity.key"),
            Row("company's CA file: unreadable", lambda: unreadable(f"{SETTINGS}/corp-ca.crt", one), "corp-ca.crt"),
            Row("client secret: unreadable", lambda: unreadable(f"{SETTINGS}/oidc-secret", one), "oidc-secret.*denied"),
            Row(
                "mail secret: unreadable", lambda: unreadable(f"{SETTINGS}/mail.secret", *nodes), "mail.secret.*denied"
            ),
        ]

    def full_data_disks(self, *nodes):
        """A node needs some seconds to allocate its reserve again, if an earlier row has made it use that."""
        for node in nodes:
            wait_for("the node has its reserve", lambda node=node: node.attempt(f"test -e {DATA}/reserve")[0] == 0)
        return full(DATA, *nodes)

    @contextmanager
    def restarted(self, failure, cold=False):
        """All nodes restart during the failure. If it is `cold`, nobody has saved an address."""
        with failure:
            if cold:
                self.portal.run("rm .config/strongroom/profile/addresses")
            for node in self.nodes:
                node.run("systemctl stop strongroom" + (f" && rm {DATA}/addresses" if cold else ""))
            for node in self.nodes:
                node.run("systemctl start strongroom")
            for node in self.nodes:
                node.run("strongroom health --wait 120")
            if cold:
                self.one.run("strongroom notify test")
                self.one.run("strongroom person check hanna")
                self.three.run(
                    f"{CURL} --insecure --head --request GET https://localhost:7443/signin/oidc | grep login.corp"
                )
            yield

    @contextmanager
    def clock_ahead(self, node):
        """All hosts share the kernel's clock, so a library shifts that of the one service."""
        drop_in = "/etc/systemd/system/strongroom.service.d/clock.conf"
        shutil.copy(next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")), node.path("/usr/lib/faketime.so"))
        node.write("/etc/faketimerc", "+0\n")
        variables = "LD_PRELOAD=/usr/lib/faketime.so FAKETIME_CACHE_DURATION=1 FAKETIME_DONT_FAKE_MONOTONIC=1"
        node.write(drop_in, f"[Service]\nEnvironment={variables}\n")
        node.run(f"systemctl daemon-reload && {RESTART} && strongroom health --wait 120")
        with between("echo +1h >/etc/faketimerc", "echo +0 >/etc/faketimerc", node):
            yield
        self.wait_until_healthy()
        node.run(f"rm {drop_in} && systemctl daemon-reload && {RESTART}")

    def expired_portal(self):
        shutil.copy(self.domain.issue_expired(self.one.dns_name), self.one.path("expired.pem"))
        pem = f"{SETTINGS}/portal.pem"
        return between(f"cp {pem} valid.pem && cat expired.pem >{pem}", f"cat valid.pem >{pem}", self.one)

    def empty_list(self):
        """On the second host, because root on the first asks for the status, and would refuse the file too."""
        path = f"{SETTINGS}/tls/crl.pem"
        return between(f"install -D -m 644 /dev/null {path}", f"rm {path}", self.two)

    def buy(self, *hosts, tpm=False):
        super().buy(*hosts, tpm=tpm)
        for host in hosts:
            host.write("/etc/hosts", f"127.0.0.1 localhost\n{host.address} {host.dns_name} {host.name}\n")
            host.write("/etc/resolv.conf", "".join(f"nameserver {server.address}\n" for server in self.name_servers))
            if host in self.nodes:
                host.run(f"mkdir {DATA} && {MOUNT} {DATA}")

    def warnings(self):
        return "\n".join(ask(self.one, "status")["warnings"])

    def reveal_in_portal(self, node):
        desk = self.sign_in("hanna", node)
        try:
            desk.goto("/")
            desk.get_by_role("searchbox").fill("PC-0001")
            press(desk, "Find")
            press(desk, "Get this key")
            desk.get_by_label("Caller’s user name").fill("CORP\\kim")
            desk.get_by_label("Reason").fill("locked out")
            press(desk, "Reveal the key")
            expect("-".join(desk.locator(".digits").all_text_contents()) == LATE_KEY, desk.inner_text("main"))
        except BrowserError as error:
            raise Failure(f"{error}\n{desk.inner_text('body')}") from error
        desk.close()

    def reveal_with_emergency_profile(self):
        expect(ask(self.portal, f"reveal {LATE_KEY_ID} --reason 'locked out'")["secret"] == LATE_KEY, "another key")

    def the_nodes_get_a_second_controller_a_provider_and_a_relay(self):
        escrow = f"escrow --machine PC-0001 --volume C: --kind bitlocker-password --key-id {LATE_KEY_ID}"
        self.one.run(f"echo {LATE_KEY} | strongroom {escrow} --user 'CORP\\kim'")
        self.allow_many_reveals()
        for node in self.nodes:
            node.write("/etc/hosts", re.sub(f".* {CONTROLLER}\n", "", node.path("/etc/hosts").read_text()))
            settings = node.path(CONFIG).read_text().replace(f'"{CONTROLLER}"', f'"{CONTROLLER}", "dc2.corp.example"')
            node.write(CONFIG, re.sub(r"(?m)^every = .*", 'every = "30s"', settings) + MORE_SETTINGS)
            node.write("oidc-secret", "secret")
            node.write("mail.secret", f"keys:{PASSWORD}")
            # The CA in DER, as Windows exports it.
            node.run(f"""openssl x509 -in corp-ca.crt -outform DER -out {SETTINGS}/corp-ca.crt
                {MOUNT} {BACKUPS} && chown strongroom {BACKUPS}
                install -o strongroom -m 600 oidc-secret mail.secret {SETTINGS}/
                {DRY_RUN} && {RESTART} && strongroom health --wait 120""")
        self.wait_until_healthy()

    def the_dry_run_fails_if_the_service_would_and_its_advice_works(self):
        for name in "portal.pem", "directory-password", "oidc-secret":
            for mode in 600, 644:
                self.one.run(f"chown root:root {SETTINGS}/{name} && chmod {mode} {SETTINGS}/{name}")
                code, said = self.one.attempt(DRY_RUN)
                expect(code == 2, f"{name} of root with the mode {mode} passes: {said}")
                self.one.run(re.search("`(chown .*)`", said)[1] + f" && {DRY_RUN}")
        self.one.run(f"install -m 644 {SETTINGS}/corp-ca.crt /tmp/")
        for setting, fault in ("directory.ca=/tmp/corp-ca.crt", "PrivateTmp"), ("web.listen=0.0.0.0:443", "port 443"):
            code, said = self.one.attempt(f"{DRY_RUN} --set {setting}")
            expect(code == 2 and fault in said, said)
        self.one.run(f"chown root:strongroom {SETTINGS}/portal.pem && chmod 640 {SETTINGS}/portal.pem")
        self.one.run(f"{DRY_RUN} && {RESTART} && strongroom health --wait 120")
        self.one.run(f"chown strongroom {SETTINGS}/portal.pem && chmod 600 {SETTINGS}/portal.pem")

    def a_pfx_file_that_cannot_be_used_leaves_the_certificate_alone(self):
        before = self.one.path(f"{SETTINGS}/portal.pem").read_text()
        for flags in "-legacy", "-nokeys":
            export = (
                f"openssl pkcs12 -export {flags} -in {SETTINGS}/portal.pem -passout pass:{PASSWORD} -out portal.pfx"
            )
            self.one.run(export)
            code, said = self.one.attempt(self.install_pfx, lambda shown: PASSWORD if shown.endswith("word:") else None)
            expect(code != 0 and self.one.path(f"{SETTINGS}/portal.pem").read_text() == before, said)

    def the_checklist_has_a_command_for_pfx_files(self):
        (self.install_pfx,) = commands(self.line("certificate"))

    def root_does_the_work_of_an_operator_without_a_profile(self):
        self.one.run("strongroom access revoke admin")
        # The first host has the revoked profile, and the second has none.
        for node in self.one, self.two:
            for command in (
                "backup create acme.backup",
                "backup verify acme.backup",
                "backup drill",
                "cert status",
                "access list",
                "notify test",
                "report enterprise",
                "machine list",
                "member transfer --dry-run",
                f"custody {LATE_KEY_ID}",
                "status",
            ):
                expect("failed with your profile" not in (said := node.run(f"strongroom {command}")), said)
            for command in f"reveal {LATE_KEY_ID} --reason curious", "access invite eve --role officer":
                expect(node.attempt(f"strongroom {command}")[0] != 0, f"root can run {command} without --as-node")

    def each_dependency_fails_alone(self):
        for row in (row for row in self.rows() if re.search(self.selection, row.name)):
            print(f"  {row.name}", flush=True)
            mails, began = len(self.relay.mails), time.monotonic()
            with row.failure():
                self.reveal_with_emergency_profile()
                if row.has_domain_sign_in:
                    self.reveal_in_portal(self.three)
                warning = wait_for(
                    f"status says: {row.cause}",
                    lambda row=row: re.search(f".*({row.cause}).*", said := self.warnings()) or expect(False, said),
                )
                print(f"    after {time.monotonic() - began:.0f} s: {warning[0]}", flush=True)
                self.reveal_with_emergency_profile()
                self.three.run(f"{CURL} --fail --insecure https://localhost:7443/health")
            began = time.monotonic()
            self.wait_until_healthy()
            wait_for("the reveals are mailed", lambda mails=mails: len(self.relay.mails) > mails)
            print(f"    healthy again after {time.monotonic() - began:.0f} s", flush=True)

    def a_replaced_host_without_the_sign_in_is_not_healthy(self):
        self.two.destroy()
        self.buy(self.four)
        wait_for("the node is missed", lambda: "2 is offline" in self.warnings())
        expect("--replace" not in (said := self.one.run("strongroom status")), f"the first step is a new host: {said}")
        invite = re.search(r"strongroom member invite --replace \d+", self.one.run("strongroom status --steps"))[0]
        join = re.search(r"strongroom join \S{100,}", self.one.run(invite))[0]
        self.four.run(f"apt install -y ./strongroom_*.deb && {join}")
        no_sign_in = "node 4, users cannot sign in with domain accounts"
        wait_for("status names the missing sign-in", lambda: no_sign_in in self.warnings())
        self.four.run(f"{CURL} --fail --insecure https://localhost:7443/health/quorum")
        self.four.write(CONFIG, self.four.path(CONFIG).read_text() + '[status]\nignore = ["sign-in-settings"]\n')
        self.four.run(f"{DRY_RUN} && {RESTART} && strongroom health --wait 120")
        expect(no_sign_in not in (said := self.warnings()), f"the warning cannot be accepted: {said}")

    def follows(self, section):
        return False

    STEPS = (
        FirstHour.setup_leads_to_the_checklist,
        FirstHour.three_nodes_run,
        the_checklist_has_a_command_for_pfx_files,
        FirstHour.browsers_get_the_certificate_of_a_pfx_file,
        FirstHour.people_sign_in_with_their_domain_accounts,
        the_nodes_get_a_second_controller_a_provider_and_a_relay,
        the_dry_run_fails_if_the_service_would_and_its_advice_works,
        a_pfx_file_that_cannot_be_used_leaves_the_certificate_alone,
        root_does_the_work_of_an_operator_without_a_profile,
        each_dependency_fails_alone,
        a_replaced_host_without_the_sign_in_is_not_healthy,
    )


if __name__ == "__main__":
    with sync_playwright() as playwright:
        play(Failures(*sys.argv[1:], playwright))
