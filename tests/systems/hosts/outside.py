"""The manual's recipes with other people's software, each server on a host of its own. `run` starts this.

The nodes have the names and addresses of the examples, so the shipped files and the Vault recipe run unchanged.
"""

import re
import shutil
import sys
import tomllib
from pathlib import Path

from company import ADDRESS, NEW_KEY
from first_hour import INSTALL, press
from life import CONFIG, LATE_KEY, LATE_KEY_ID, Life, carry, play
from machines import DOMAIN, Network, expect, sh, wait_for
from manual import REPOSITORY, Manual
from playwright.sync_api import sync_playwright
from postfix import mails_of, start_postfix, text_of
from prometheus import Prometheus, dashboard_queries, shipped_alerts
from provider import CLIENT_SECRET, DESK_USER, OTHER_USER, enter_password, start_provider
from recipes import read_page, section
from vault import Vault

HOSTS = "strongroom-1 strongroom-2 strongroom-3 portal login mail vault monitor".split()
# All hosts share one Debian root, and each starts only the server that it is for.
UNITS = "lemonldap|nginx|postfix|prometheus"
PACKAGES = "haproxy liblemonldap-ng-portal-perl postfix prometheus restic"
RESTART = "strongroom server --dry-run && systemctl restart strongroom && strongroom health --wait 60"
IDENTITY = "/var/lib/strongroom/identity.key"
CALLER = f"kim@{DOMAIN}"
# Enough for the rules and panels that compute a rate.
SCRAPES_MIN = 5
# By default, systemd gives up after this many starts in quick succession.
START_LIMIT = 5


class Outside(Life):
    def __init__(self, debian, package, folder, vault_program, playwright):
        self.package, self.folder = package, Path(folder)
        self.hosts = Network(debian, folder, HOSTS).hosts
        self.one, self.two, self.three, self.portal, self.login, self.mail, _, self.monitor = self.hosts.values()
        self.nodes, self.manual = [self.one, self.two, self.three], Manual(self.hosts)
        self.url = f"https://{self.portal.dns_name}:7443"
        sh(f"""cd {folder}
            ip link set lo up && ip address add {ADDRESS}/24 dev switch
            {NEW_KEY} -subj /CN=corp -keyout ca.key -out ca.crt 2>/dev/null
            cp ca.crt debian/usr/local/share/ca-certificates/corp.crt
            chroot debian update-ca-certificates >/dev/null 2>&1
            find debian/etc/systemd/system -regextype egrep -regex '.*[.]wants/.*({UNITS}).*' -delete
            dpkg-query --admindir debian/var/lib/dpkg --show {PACKAGES}""")
        self.has_vault = Path(vault_program).exists()
        if self.has_vault:
            shutil.copy(vault_program, self.folder / "debian/usr/bin")
        names = [f"MAP {host.dns_name} {host.address}" for host in (self.portal, self.login)]
        self.browser = playwright.chromium.launch(
            executable_path=shutil.which("chromium"),
            args=["--no-proxy-server", f"--host-resolver-rules={', '.join(names)}, MAP * ~NOTFOUND"],
        )

    def issue_certificate(self, host):
        """Gives the host a certificate of the company's CA, which all hosts trust."""
        sh(f"""cd {self.folder}
            {NEW_KEY} -subj /CN={host.dns_name} -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE \\
                -addext subjectAltName=DNS:{host.dns_name} -keyout {host.path("/etc/ssl/host.key")} \\
                -out {host.path("/etc/ssl/host.crt")} 2>/dev/null""")

    def sign_in(self, user):
        # The browser knows neither the company's CA nor the cluster's.
        page = self.browser.new_page(base_url=self.url, ignore_https_errors=True, locale="en-GB")
        page.goto("/")
        press(page, "Continue with your work account")
        enter_password(page, user)
        page.get_by_role("button", name="Sign out").wait_for(state="attached")
        return page

    def reveal_in_portal(self, reason):
        self.page.goto("/")
        self.page.get_by_role("searchbox").fill("PC-0001")
        press(self.page, "Find")
        press(self.page, "Get this key")
        self.form_url = self.page.url
        self.page.get_by_label("Caller’s user name").fill(CALLER)
        self.page.get_by_label("Reason").fill(reason)
        press(self.page, "Reveal the key")
        expect("-".join(self.page.locator(".digits").all_text_contents()) == LATE_KEY, self.page.inner_text("main"))

    def three_nodes_hold_a_key(self):
        # All hosts boot now, because Chromium aborts a request when a network interface comes up.
        self.buy(*self.hosts.values())
        welcome = self.one.run(f"{INSTALL} && strongroom setup --cluster acme", self.copy_identity)
        for node in self.two, self.three:
            node.run(f"{INSTALL} && " + re.search(r"strongroom join \S{100,}", welcome)[0])
        self.wait_until_healthy()
        escrow = f"escrow --machine PC-0001 --volume C: --kind bitlocker-password --key-id {LATE_KEY_ID}"
        self.one.run(f"echo {LATE_KEY} | strongroom {escrow} --user {CALLER}")

    def the_nodes_get_a_balancer_a_provider_a_relay_and_monitoring(self):
        for host in self.login, self.mail:
            self.issue_certificate(host)
        start_provider(self.login, f"{self.url}/signin/callback")
        start_postfix(self.mail, "approvers", "kim")
        # This Postfix asks for no password.
        mail = re.sub(r"(?m)^secret_file.*\n", "", section("servers/alerts", "notify.mail"))
        listen = f'[listen]\ntrusted_proxies = ["{self.portal.address}"]\nadmin = "0.0.0.0:7422"\n'
        for node in self.nodes:
            settings = node.path(CONFIG).read_text()
            settings = settings.replace("[web]\n", f'[web]\nadvertise = "{self.portal.dns_name}:7443"\n')
            node.write(CONFIG, "\n".join([settings, listen, section("start/sign-in", "web.oidc"), mail]))
            node.write("oidc-secret", CLIENT_SECRET)
            node.run(f"install -o strongroom -m 600 oidc-secret /etc/strongroom/ && {RESTART}")
        self.wait_until_healthy()
        shutil.copy(REPOSITORY / "cluster/haproxy/haproxy.cfg", self.portal.path("/etc/haproxy"))
        self.portal.run("systemctl start haproxy")
        self.prometheus = Prometheus(self.monitor)

    def the_help_desk_signs_in_at_the_provider_and_gets_the_key_through_haproxy(self):
        self.page = self.sign_in(DESK_USER)
        self.reveal_in_portal("locked out")
        records = self.one.run("strongroom audit export 2>/dev/null").splitlines()
        record = next((record for record in records if "locked out" in record), "")
        expect(DESK_USER in record, f"the audit trail lacks the provider's name of the person: {records}")
        expect(re.search(rf'"{re.escape(ADDRESS)}\b', record), f"the record lacks the browser's address: {record}")

    def an_account_without_the_role_is_refused(self):
        page = self.sign_in(OTHER_USER)
        expect(page.goto(self.form_url).status == 403, page.inner_text("body"))

    def postfix_delivers_the_mail_that_came_over_starttls(self):
        self.one.run("strongroom notify test")
        for user, subject in ("approvers", "test"), ("kim", "PC-0001"):
            mail, *_ = wait_for(f"{user} has mail", lambda user=user: mails_of(self.mail, user))
            text = text_of(mail)
            expect(subject.lower() in mail["Subject"].lower() and LATE_KEY not in text, text)
            expect("using TLSv1." in mail["Received"], f"Postfix has not recorded TLS: {text}")

    def restic_skips_the_identity_and_restores_a_backup_that_verifies(self):
        def restored_by_restic(flags, target):
            node.run(f"""export RESTIC_REPOSITORY={target}.restic RESTIC_PASSWORD=password
                restic init && restic backup {flags} /etc/strongroom /var/lib/strongroom /var/backups/strongroom
                restic restore latest --target {target}""")
            return node.attempt(f"grep -rl AGE-SECRET-KEY- {target}")[1].split()

        node, flag = self.two, "--exclude-caches"
        expect(flag in read_page("reference/failures"), f"the manual no longer advises {flag}")
        # Otherwise restic could copy only a backup from before the key was escrowed.
        node.run("strongroom backup hook freeze --timeout 60 && strongroom backup hook thaw")
        found = restored_by_restic("", "everything")
        expect(f"everything{IDENTITY}" in found, f"without {flag}, the search should find the identity: {found}")
        expect(not (found := restored_by_restic(flag, "advised")), f"restic has copied an identity: {found}")
        newest = node.run("ls -t advised/var/backups/strongroom/*.backup | cat").split()[0]
        verified = node.run(f"strongroom backup verify {newest} --identity -", self.open_the_safe)
        expect("keys: 1," in verified and "every key can be decrypted" in verified, verified)

    def no_alert_fires_while_the_cluster_is_healthy(self):
        self.wait_until_healthy()
        scraped = f"count(sum_over_time(up[1h]) >= {SCRAPES_MIN})"
        wait_for("every node was scraped", lambda: self.prometheus.values(scraped) == [len(self.nodes)])
        wait_for("every rule evaluates", lambda: self.prometheus.evaluated_alerts() == shipped_alerts())
        # This includes the pending alerts, because some would fire only after hours.
        expect(not (alerts := self.prometheus.history("ALERTS")), f"a healthy cluster has raised {alerts}")
        print(f"  {len(shipped_alerts())} alerts are quiet", flush=True)

    def vault_decrypts_the_identity_only_for_its_node(self):
        if not self.has_vault:
            print("SKIPPED: the recipe for Vault, which micromamba could not install", flush=True)
            return
        self.issue_certificate(self.hosts["vault"])
        self.vault = Vault(self.hosts["vault"])
        print(" ", self.vault.run("vault version").split(",")[0], flush=True)
        self.vault.keep_identity_of(self.one)
        self.one.run(f"{RESTART} && shred --remove {IDENTITY} && {RESTART}")
        found = self.one.attempt("grep -rls AGE-SECRET-KEY- /etc /var/lib/strongroom /var/log /root/.config")[1]
        expect(not found, f"the node's disk still has an identity: {found}")
        expect("proven" in (said := self.one.run(f"strongroom custody {LATE_KEY_ID}")), said)

        command = " ".join(tomllib.loads(self.one.path(CONFIG).read_text())["identity"]["command"])
        expect("AGE-SECRET-KEY-" in self.one.run(command), "the command prints no identity")
        for name in "unseal", "identity.json":
            carry(self.one, f"/etc/strongroom/{name}", self.three)
        code, said = self.three.attempt(command)
        expect(code != 0 and "returned error: 400" in said, f"Vault should refuse another address: {said}")

    def a_node_waits_for_a_sealed_vault_and_starts_by_itself(self):
        def refusals():
            return self.one.run("journalctl -u strongroom | cat").count("returned error: 503")

        if not self.has_vault:
            return
        self.vault.seal()
        self.one.run("systemctl --no-block restart strongroom")
        wait_for("the node keeps asking Vault", lambda: refusals() > START_LIMIT)
        expect(self.one.attempt("strongroom health")[0] != 0, "the node runs without its identity")
        expect("unseal" in (said := self.one.run("strongroom status")).replace("/unseal", ""), f"no advice: {said}")
        self.vault.unseal()
        self.one.run("strongroom health --wait 120")
        self.wait_until_healthy()

    def a_stopped_node_fires_an_alert_and_the_portal_goes_on(self):
        alerts = {("StrongroomNodeDown", f"{self.two.dns_name}:7422"), ("StrongroomNoFailureTolerated", None)}
        (tolerated,) = [query for query in dashboard_queries() if "failure_tolerance" in query]
        wait_for("the dashboard tolerates one failure", lambda: self.prometheus.values(tolerated) == [1])
        self.two.run("systemctl stop strongroom")
        wait_for("the alerts fire", lambda: expect(alerts <= (firing := self.prometheus.firing()), firing) or True)
        expect((shown := self.prometheus.values(tolerated)) == [0], f"the dashboard tolerates {shown} more failures")
        self.reveal_in_portal("a node is down")
        self.two.run("systemctl start strongroom")
        wait_for("the alerts end", lambda: not alerts & self.prometheus.firing())
        self.wait_until_healthy()

    def the_provider_asks_for_the_password_again_after_a_sign_out(self):
        self.page.goto("/")
        press(self.page, "Sign out")
        press(self.page, "Continue with your work account")
        expect(self.login.dns_name in self.page.url, f"the provider's session alone has signed in: {self.page.url}")
        press(self.page, "Renew session")
        enter_password(self.page, DESK_USER)
        self.reveal_in_portal("signed in again")

    def every_query_of_the_dashboard_has_returned_data(self):
        def all_have_data():
            empty = [query for query in queries if not self.prometheus.history(query)]
            expect(queries and not empty, f"these have returned nothing: {empty}")
            return True

        queries = dashboard_queries()
        # One query marks the restarts.
        self.three.run(RESTART)
        wait_for("all queries have data", all_have_data)
        print(f"  {len(queries)} queries", flush=True)

    def follows(self, section):
        return False

    STEPS = (
        three_nodes_hold_a_key,
        the_nodes_get_a_balancer_a_provider_a_relay_and_monitoring,
        the_help_desk_signs_in_at_the_provider_and_gets_the_key_through_haproxy,
        an_account_without_the_role_is_refused,
        postfix_delivers_the_mail_that_came_over_starttls,
        restic_skips_the_identity_and_restores_a_backup_that_verifies,
        no_alert_fires_while_the_cluster_is_healthy,
        vault_decrypts_the_identity_only_for_its_node,
        a_node_waits_for_a_sealed_vault_and_starts_by_itself,
        a_stopped_node_fires_an_alert_and_the_portal_goes_on,
        the_provider_asks_for_the_password_again_after_a_sign_out,
        every_query_of_the_dashboard_has_returned_data,
    )


if __name__ == "__main__":
    with sync_playwright() as playwright:
        play(Outside(*sys.argv[1:], playwright))
