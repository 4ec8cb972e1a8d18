// Domain accounts of a real Samba, on a phone. `tests/long directory` runs this file.

import assert from "node:assert/strict";
import fs from "node:fs";
import net from "node:net";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { ask, hides, inspect, open, press, says } from "./browser.js";
import { BROKEN, Cluster, eventually, key, listen, program, run } from "./cluster.js";
import { PASSWORD, Samba } from "./samba.js";

const cluster = new Cluster();
const samba = new Samba();
const PHONE = { viewport: { width: 360, height: 720 }, hasTouch: true };
const REFUSED = "The name or the password is wrong";

/** @param {string[]} controllers */
const settings = (...controllers) => ({
  "directory.controllers": JSON.stringify(controllers),
  "directory.user": "svc-keys@corp.example",
  "directory.password_file": `${cluster.dir}/password`,
  "directory.ca": `${samba.dir}/ca.crt`,
  "directory.roles.helpdesk": '["Desk", "Site-{group}"]',
  "directory.roles.self_service": "*",
});

before(async () => {
  await Promise.all([samba.start(), cluster.start(1)]);
  const users = ["svc-keys", "user1", "user2", "user3", "user4", "hanna", "prim", "jürgen"];
  await samba.tool(
    ...users.map((name) => `user create ${name} ${PASSWORD}`),
    ...["Desk", "Night-shift", "Site-Berlin"].map((name) => `group add ${name}`),
    "group addmembers Desk Night-shift,prim",
    "group addmembers Night-shift hanna",
    "group addmembers Site-Berlin jürgen",
    "user setprimarygroup prim Desk",
    "user rename user1 --upn=ada.lovelace@corp.example",
    "user disable user2",
    "domain passwordsettings set --account-lockout-threshold=3",
  );
  fs.writeFileSync(`${cluster.dir}/password`, `${PASSWORD}\n`, { mode: 0o600 });
  await cluster.restart([1], settings("127.0.0.1"));
  await cluster.setPolicy({ reasons: { listed: ["Forgotten PIN"] } });
  await cluster.escrow(...[1, 2, 3, 4].map(key));
});
after(() => Promise.all([cluster.stop(), samba.stop()]));

/** @param {string} name */
async function signIn(name, password = PASSWORD) {
  const page = await open(cluster.url(), PHONE);
  await page.getByLabel("User name").fill(name);
  await page.getByLabel("Password").fill(password);
  await press(page, "Sign in");
  return page;
}

/** What `person check` prints, over StartTLS.
 * @param {string} name */
async function check(name) {
  const flags = Object.entries(settings("ldap://127.0.0.1")).map(([field, value]) => `--set=${field}=${value}`);
  const words = ["person", "check", name, "--output=json", `--config=${cluster.nodes[0].config}`, ...flags];
  return JSON.parse((await run(program, words)).stdout);
}

/** The status, with its lines joined. */
const status = async () =>
  (await cluster.cli("operator", "status").catch((error) => error.stdout)).replace(/\s+/g, " ");

test("a user signs in under each of her names, and gets her key", async () => {
  await inspect(await open(cluster.url()), "sign-in-domain");
  for (const name of ["CORP\\user1", "ada.lovelace@corp.example"]) await says(await signIn(name), "PC-0001");
  const page = await signIn("user1");
  assert.equal(await page.locator("[name=key]").count(), 1, BROKEN);
  for (const label of ["655FC901", "Forgotten PIN", "I will not share this key"]) await page.getByLabel(label).check();
  await press(page, "Show my key");
  assert.deepEqual(await page.locator(".digits").allTextContents(), key(1).secret.split("-"));
  const [record] = await cluster.reveals(key(1));
  assert.equal(record.subject, `active-directory#${(await check("user1")).sid}`);
  assert.ok(!fs.readFileSync(cluster.nodes[0].log, "utf8").includes(PASSWORD), BROKEN);
});

test("a nested or a primary group makes a help desk, and a group's name limits one", async () => {
  const page = await signIn("hanna");
  await ask(page, key(4));
  assert.deepEqual(await page.locator(".digits").allTextContents(), key(4).secret.split("-"));
  assert.deepEqual((await check("prim")).roles, { helpdesk: [], "self-service": [] });
  assert.deepEqual((await check("jürgen")).roles, { helpdesk: ["berlin"], "self-service": [] });
  const limited = await signIn("jürgen");
  await limited.goto(`/keys/${key(4).key_id}`);
  assert.equal(await limited.getByRole("button", { name: "Reveal the key" }).count(), 0, BROKEN);
});

test("a disabled user and a recreated namesake are refused", async () => {
  const disabled = await signIn("user2");
  await says(disabled, REFUSED);
  await inspect(disabled, "sign-in-refused");
  await assert.rejects(check("user2"), /is disabled/);
  await says(await signIn("user3"), "PC-0003");
  await samba.tool("user delete user3", `user create user3 ${PASSWORD}`);
  const namesake = await signIn("user3");
  await says(namesake, "Your name belongs to another account");
  await namesake.goto("/self");
  await hides(namesake, key(3));
  await says(namesake, "User name");
});

test("an import of the domain brings its computers, and ends the session of a leaver", async () => {
  await samba.tool("computer create LAB-1", `user create leaver ${PASSWORD}`, "group addmembers Desk leaver");
  const config = `${cluster.dir}/directory.toml`;
  const lines = [`controllers = ["127.0.0.1"]`, `user = "svc-keys@corp.example"`, `password_file = "password"`];
  fs.writeFileSync(config, `[directory]\n${lines.join("\n")}\nca = "${samba.dir}/ca.crt"\n`);
  const importDomain = async () => {
    // The namesake of the test before is rejected, so the command ends with 1.
    const words = ["import", "ldap", "--config", config, "--output", "json"];
    return JSON.parse(await cluster.cli("importer", ...words).catch((error) => error.stdout));
  };
  const desk = await signIn("leaver");
  const first = await importDomain();
  assert.deepEqual([first.changes.machines_added, first.people.rejected], [2, 1], "LAB-1 and the controller");
  assert.equal((await importDomain()).import, null);
  await samba.tool("user disable leaver");
  assert.equal((await importDomain()).people.ended, 1);
  await desk.goto(`/keys/${key(4).key_id}`);
  await says(desk, "Your session has expired");
});

test("wrong passwords at the portal do not lock an account", async () => {
  for (const guess of ["a", "b", "c", "d"]) await says(await signIn("user4", guess), REFUSED);
  const shown = await samba.tool("user show user4 --attributes=badPwdCount,lockoutTime");
  assert.match(shown, /badPwdCount: 2\n/);
  assert.doesNotMatch(shown, /lockoutTime: [1-9]/);
});

test("status warns until a desk has a profile for emergencies", async () => {
  await cluster.adopt();
  /** @param {string} role */
  const invite = async (role) => {
    const words = ["access", "invite", `new-${role}`, "--role", role, "--output", "json"];
    const { token } = JSON.parse(await eventually(() => cluster.cli("officer", ...words)));
    await cluster.cli(`new-${role}`, "login", token);
  };
  await invite("auditor");
  assert.match(await status(), /warning: there is no emergency help desk account/);
  await invite("helpdesk");
  assert.doesNotMatch(await status(), /no emergency help desk account/);
});

test("a frozen controller costs seconds, stops no reveal, and shows in the status", async () => {
  const silent = `127.0.0.1:${await listen(net.createServer((socket) => socket.on("error", () => {}).resume()))}`;
  await cluster.restart([1], settings(silent, "127.0.0.1"));
  const desk = await signIn("hanna");
  samba.server?.kill("SIGSTOP");
  // The page has this text only if a time limit of the node has ended the wait.
  await says(await signIn("user1"), "no domain controller is responding");
  assert.match(fs.readFileSync(cluster.nodes[0].log, "utf8"), /636 did not respond within 4 s/);
  await ask(desk, key(1));
  assert.deepEqual(await desk.locator(".digits").allTextContents(), key(1).secret.split("-"));
  samba.server?.kill("SIGCONT");
  await says(await signIn("user1"), "PC-0001");
  // A duty is reported once it has failed for a minute.
  await sleep(60_000);
  await eventually(async () =>
    assert.match(await status(), new RegExp(`sign-in still works through .*${silent} did not respond`)),
  );
});
