"""From the packages of a release to a recovered key, by the portal's checklist alone. `run` starts this.

Each command comes from a page, or from the output of the command before it. The test prints how many were typed.
"""

import json
import re
import shutil
import sys
from collections import Counter
from pathlib import Path

from company import ADDRESS, CONTROLLER, PASSWORD, Domain
from life import CONFIG, CURL, LATE_KEY, LATE_KEY_ID, UNATTENDED, Life, ask, play, process_of
from machines import expect, wait_for
from playwright.sync_api import sync_playwright

INSTALL = "apt install -y ./strongroom_*.deb"
WINDOWS_FILES = ["strongroom.msi", "strongroom.exe", "Strongroom.admx", "Strongroom.adml"]


def press(page, name):
    with page.expect_event("load"):
        page.get_by_role("button", name=name).or_(page.get_by_role("link", name=name)).first.click()


def commands(place):
    return place.locator(".command code").all_text_contents()


def download(page, name):
    with page.expect_download() as started:
        page.get_by_role("link", name=name).click()
    return Path(started.value.path())


class FirstHour(Life):
    def __init__(self, debian, package, folder, playwright):
        super().__init__(debian, package, folder)
        self.domain = Domain(Path(folder) / "domain")
        self.domain.add_group("Service desk leads", "lena")
        self.domain.add_group("Security auditors", "arno")
        self.domain.add_group("Service desk", "hanna")
        self.domain.tool("user", "create", "svc-keys", PASSWORD)
        names = [f"MAP {node.dns_name} {node.address}" for node in self.nodes]
        self.browser = playwright.chromium.launch(
            executable_path=shutil.which("chromium"),
            args=["--no-proxy-server", f"--host-resolver-rules={', '.join(names)}, MAP * ~NOTFOUND"],
        )
        self.typed = Counter()

    def type(self, step, host, command, answer=None):
        self.typed[step] += 1
        print(f"  {host.name}# {re.sub(r'[!-~]{100,}', 'TOKEN', command)}", flush=True)
        return host.run(command, answer)

    def visit(self, url):
        # A person clicks the warning away until the second step. curl then checks the certificate.
        page = self.browser.new_page(base_url=url, ignore_https_errors=True, locale="en-GB")
        page.goto(url)
        return page

    def sign_in(self, name, node):
        page = self.visit(f"https://{node.dns_name}:7443/")
        page.get_by_label("User name").fill(name)
        page.get_by_label("Password").fill(PASSWORD)
        press(page, "Sign in")
        return page

    def line(self, title):
        self.page.goto("/cluster/checklist")
        return self.page.locator(".checklist > li", has=self.page.get_by_role("heading", name=title))

    def follow_link(self, title, name):
        with self.page.expect_event("load", predicate=lambda page: "/checklist" not in page.url):
            self.line(title).get_by_role("link", name=name).click()

    def wait_until_done(self, title):
        wait_for(f"the checklist has ticked off: {title}", lambda: self.line(title).get_attribute("class") == "done")

    def restart_each(self, step, command, prepare, answer=None):
        for node in self.nodes:
            prepare(node)
            self.type(step, node, command, answer)
            node.run("strongroom health --wait 60")

    def invite(self, name):
        """Returns the command that logs the person in, with the roles that the link to the form has chosen."""
        self.page.get_by_label("Account name").last.fill(name)
        press(self.page, "Create invitation")
        (login,) = commands(self.page)
        return login

    def setup_leads_to_the_checklist(self):
        self.buy(*self.nodes, self.laptop, self.desk, self.portal)
        welcome = self.type("setup", self.one, f"{INSTALL} && strongroom setup --cluster acme", self.copy_identity)
        self.page = self.visit(re.search(r"https://\S+/signin/\S+", welcome)[0])
        expect(self.page.url.endswith("/cluster/checklist"), self.page.url)

    def three_nodes_run(self):
        (invite,) = commands(self.line("three nodes"))
        for node in self.two, self.three:
            join = re.search(r"strongroom join \S{100,}", self.type("nodes", self.one, invite))[0]
            self.type("nodes", node, f"{INSTALL} && {join}")
        self.wait_until_done("three nodes")

    def browsers_get_the_certificate_of_a_pfx_file(self):
        def copy_pfx(node):
            shutil.copy(self.domain.issue(node.dns_name), node.path("portal.pfx"))

        def type_password(shown):
            return PASSWORD if shown.endswith("Password:") else None

        (command,) = commands(self.line("certificate"))
        self.restart_each("certificate", command, copy_pfx, type_password)
        shutil.copy(self.domain.folder / "ca.crt", self.desk.path("corp-ca.crt"))
        for node in self.nodes:
            self.desk.run(f"{CURL} --fail --cacert corp-ca.crt https://{node.dns_name}:7443/health")
            mode = node.run("stat -c %a /etc/strongroom/portal.pem").strip()
            expect(mode == "600", f"others can read the portal's key: {mode}")
        self.wait_until_done("certificate")

    def people_sign_in_with_their_domain_accounts(self):
        def add_section(node):
            node.write("/etc/hosts", f"{node.path('/etc/hosts').read_text()}{ADDRESS} {CONTROLLER}\n")
            shutil.copy(self.domain.folder / "ca.crt", node.path("corp-ca.crt"))
            node.write("directory-password", PASSWORD + "\r\n")
            self.type("sign-in", node, f"cat >>{CONFIG} <<'END'\n{section}\nEND")

        section, command, check = commands(self.line("sign in"))
        self.restart_each("sign-in", command, add_section)
        roles = self.type("sign-in", self.one, check.replace("USER_NAME", "lena"))
        expect("helpdesk-advanced" in roles and "warning" not in roles, roles)
        self.follow_link("sign in", "Invite")
        self.type("sign-in", self.portal, f"{INSTALL} && {self.invite('emergency')}")
        self.wait_until_done("sign in")
        self.wait_until_healthy()

    def the_backups_are_copied_off_the_hosts(self):
        wait_for(
            "a backup is verified", lambda: self.line("backups").get_by_role("button", name="Mark as done").count()
        )
        folder = self.line("backups").locator(".code").inner_text()
        expect(any(node.run(f"ls {folder}").strip() for node in self.nodes), f"{folder} has no backup")
        press(self.page, "Mark as done")
        self.wait_until_done("backups")

    def old_keys_are_imported(self):
        self.follow_link("Import", "Move from MBAM")
        imports = [command for command in commands(self.page) if command.startswith("strongroom import")]
        press(self.page, "Invite an importer")
        self.type("import", self.desk, f"{INSTALL} && {self.invite('import')}")
        self.desk.write("machines.csv", "machine,users\r\nPC-0001,CORP\\kim\r\n")
        self.desk.write("keys.csv", f"machine,volume,key_id,secret\r\nPC-0001,C:,{LATE_KEY_ID},{LATE_KEY}\r\n")
        for command in imports:
            self.type("import", self.desk, command)
        self.wait_until_done("Import")

    def the_other_sources_of_keys_can_be_imported_too(self):
        self.one.write("keys.csv", self.desk.run("cat keys.csv"))
        # The first command is for a Windows domain controller.
        _, invite, *others = commands(self.line("Import"))
        token = re.search(r"login (\S{100,})", self.one.run(invite))[1]
        for command in others:
            self.one.run(command.replace("TOKEN", token))

    def the_portal_has_the_files_of_the_release(self):
        self.follow_link("first computer", "Add computers")
        for name in WINDOWS_FILES:
            released = Path(self.package).with_name(name).read_bytes()
            expect(download(self.page, name).read_bytes() == released, f"the portal serves another {name}")

    def a_computer_enrols_with_the_line_of_the_portal(self):
        (line,) = [command for command in commands(self.page) if command.startswith("apt ")]
        press(self.page, "Create an enrolment key")
        press(self.page, "Create key")
        shutil.copy(download(self.page, "Save as a file"), self.laptop.path("rollout.key"))
        self.type("computer", self.laptop, line)
        # A container has no disk that the agent could find, and no user to ask.
        self.give_laptop_a_disk()
        self.laptop.run("systemctl restart strongroom-agent")
        wait_for("the laptop is protected", lambda: "opens the disk" in self.laptop.run("strongroom agent status"))
        self.wait_until_done("first computer")

    def the_help_desk_recovers_its_key(self):
        def offers_key():
            desk.goto("/")
            desk.get_by_role("searchbox").fill("laptop")
            press(desk, "Find")
            return desk.get_by_role("link", name="Get this key").count()

        desk = self.sign_in("hanna", self.one)
        wait_for("the laptop has reported its user", lambda: "bob" in self.computer_page())
        wait_for("the help desk finds the key", offers_key)
        press(desk, "Get this key")
        desk.get_by_label("Caller’s user name").fill(".\\bob")
        desk.get_by_label("Reason").fill("test of the installation")
        press(desk, "Reveal the key")
        key = "-".join(desk.locator(".digits").all_text_contents())
        expect(self.opens_laptop(key), "the key on the page opens the disk")
        self.wait_until_done("Test a key recovery")

    def two_administrators_replace_the_first(self):
        title = "first administrator"
        for name in "olga", "omar":
            self.follow_link(title, "Invite")
            self.type("administrators", self.desk, f"{self.invite(name)} --profile {name}")
        (portal,) = commands(self.line(title))
        link = re.search(r"https://\S+", self.type("administrators", self.desk, f"{portal} --profile olga"))[0]
        first, self.page = self.page, self.visit(link)
        expect(self.page.url.endswith("/cluster/checklist"), self.page.url)
        self.follow_link(title, "Staff accounts")
        for name in "Revoke admin", "Confirm", "Switch on":
            press(self.page, name)
        self.wait_until_done(title)
        first.reload()
        expect(first.get_by_label("Password").is_visible(), "the administrator of setup is signed out")
        # Another browser does not know that the backups are copied.
        press(self.page, "Mark as done")
        expect("8 of 8" in self.page.locator("main").inner_text(), "a step is still open")
        status = ask(self.desk, "status")
        expect(status["health"] == "healthy", status["warnings"])
        print(f"  typed at a terminal: {self.typed.total()} commands, {dict(self.typed)}", flush=True)

    def computer_page(self):
        self.page.goto("/computer?name=laptop")
        return self.page.locator("main").inner_text()

    def hosts_are_installed_without_a_terminal_again_and_again(self):
        def carry_token():
            token = json.loads(self.one.path("setup.json").read_text())["join_token"]
            for node in self.two, self.three:
                node.write("token", token)

        def install():
            self.manual.follow(*UNATTENDED, before={"join": carry_token}, has_terminal=False)
            self.wait_until_healthy()
            return [process_of(node) + node.path(CONFIG).read_text() for node in self.nodes]

        self.laptop.destroy()
        self.buy(*self.nodes, tpm=True)
        self.manual.words["RECIPIENT"] = re.search(r"age1\w+", self.desk.run("age-keygen"))[0]
        expect(install() == install(), "the second run has restarted a node, or changed its settings")
        expect(not ask(self.one, "access list")["invitations"], "an invitation is left over")

    def follows(self, section):
        return section == UNATTENDED

    STEPS = (
        setup_leads_to_the_checklist,
        three_nodes_run,
        browsers_get_the_certificate_of_a_pfx_file,
        people_sign_in_with_their_domain_accounts,
        the_backups_are_copied_off_the_hosts,
        old_keys_are_imported,
        the_other_sources_of_keys_can_be_imported_too,
        the_portal_has_the_files_of_the_release,
        a_computer_enrols_with_the_line_of_the_portal,
        the_help_desk_recovers_its_key,
        two_administrators_replace_the_first,
        hosts_are_installed_without_a_terminal_again_and_again,
    )


if __name__ == "__main__":
    with sync_playwright() as playwright:
        play(FirstHour(*sys.argv[1:], playwright))
