// From a fresh `setup` to two-person control: the checklist from top to bottom, "Add computers", and the move from MBAM.

import assert from "node:assert/strict";
import { randomBytes, randomInt, X509Certificate } from "node:crypto";
import fs from "node:fs";
import net from "node:net";
import { after, before, test } from "node:test";
import { confirm, inspect, press, says, signedIn } from "./browser.js";
import { Cluster, eventually, key, listen, program, run } from "./cluster.js";

const cluster = new Cluster();
const { dir } = cluster;
const windows = `${dir}/prefix/share/strongroom/windows`;
/** More than one page of the list. */
const IMPORTED = Array.from({ length: 52 }, (_, n) => key(n + 1));
let token = "";

/** The first of four free ports, below those that the system gives out. */
async function freePorts() {
  const isFree = (/** @type {number} */ port) => {
    const server = net.createServer();
    return listen(server, port).then(() => new Promise((closed) => server.close(closed)));
  };
  return eventually(async () => {
    const base = randomInt(10_000, 15_000);
    for (const port of [0, 1, 2, 3]) await isFree(base + port);
    return base;
  });
}

/** Runs `setup` or `join` for the next node, starts the node, and returns what the command has printed.
 * @param {string[]} words
 * @param {Record<string, string>} [settings] */
async function addNode(words, settings) {
  const [id, port] = [cluster.nodes.length + 1, await freePorts()];
  const home = `${dir}/node-${id}`;
  const place = ["--dir", home, "--address", "127.0.0.1", "--base-port", `${port}`, "--output", "json"];
  const { stdout } = await run(program, [...words, ...place, "--timeout", "60"]);
  const [api, web] = [port, port + 3].map((own) => `127.0.0.1:${own}`);
  cluster.nodes.push({ id, pid: 0, api, web, config: `${home}/node.toml`, log: `${home}.log` });
  await cluster.launch([id], settings);
  return JSON.parse(stdout);
}

/** @typedef {import("./browser.js").Page} Page */

/** Runs a command of a page as `profile`.
 * @param {string} profile
 * @param {string} command */
const type = (profile, command) => cluster.cli(profile, ...command.split(" ").slice(1));

/** @param {Page} page
 * @param {string} name */
async function line(page, name) {
  await page.goto("/cluster/checklist");
  return page.locator(`.checklist > #${name}`);
}

/** Presses a button or a link of one step.
 * @param {Page} page
 * @param {string} step
 * @param {string} name */
async function pressIn(page, step, name) {
  const place = await line(page, step);
  const control = place.getByRole("button", { name }).or(place.getByRole("link", { name }));
  await Promise.all([page.waitForEvent("load"), control.first().click()]);
}

/** Sends the invitation form with the roles that the link to it has chosen, and logs the person in.
 * @param {Page} page
 * @param {string} name */
async function invite(page, name) {
  await page.getByLabel("Account name").fill(name);
  await press(page, "Create invitation");
  return type(name, await page.locator(".command code").innerText());
}

/** @returns {Promise<{step: string, done: boolean, missing_at: number[], command: string}[]>} */
const steps = async (as = "admin") => (await cluster.ok(as, "/api/v1/cluster/checklist")).steps;
const step = async (/** @type {string} */ name) => (await steps()).find((own) => own.step === name) ?? assert.fail();
const isDone = async (/** @type {string} */ name) => (await step(name)).done;

/** @param {Page} page
 * @param {string} name */
async function download(page, name) {
  const [file] = await Promise.all([page.waitForEvent("download"), page.getByRole("link", { name }).click()]);
  return fs.readFileSync(await file.path());
}

before(async () => {
  process.on("exit", () => cluster.children.map((child) => child.kill("SIGKILL")));
  // A node looks for the files for Windows below the prefix of its program.
  cluster.program = `${dir}/prefix/bin/strongroom`;
  fs.mkdirSync(`${dir}/prefix/bin`, { recursive: true });
  await run("ln", ["-L", program, cluster.program]).catch(() => fs.copyFileSync(program, cluster.program));
  const own = ["--offline-identity-out", `${dir}/offline.key`, "--profile", cluster.profile("admin")];
  token = (await addNode(["setup", "--cluster", "acme", "--admin", "admin", ...own])).join_token;
  cluster.ca = `${cluster.profile("admin")}/ca.crt`;
  await eventually(() => cluster.ok("admin", "/api/v1/keys?machine=PC-0&consistency=quorum"));
});
after(() => cluster.stop());

test("an empty cluster begins with the checklist, which explains each step and follows the security advice", async () => {
  const page = await signedIn(cluster, "admin");
  assert.equal(new URL(page.url()).pathname, "/cluster/checklist");
  await says(page, "Steps done: 0 of 8", "member invite", "portal.pfx", "Still to do on: Node 1");
  await says(page, "/var/backups/strongroom", "Revoke the first administrator, admin");
  const order = (await steps()).map(({ step }) => step).join(" ");
  assert.equal(order, "nodes certificate sign-in backup import computer recovery second-administrator");
  const roles = (await step("sign-in")).command.split("[directory.roles]")[1].match(/^\w+/gm);
  assert.deepEqual(roles, ["helpdesk", "helpdesk_advanced", "auditor", "self_service"]);
  await inspect(page, "checklist");
  await press(page, "Move from MBAM");
  await says(page, "No computer has imported keys", "strongroom import csv keys.csv");
  await inspect(page, "migration-empty");
  await press(page, "Staff");
  await says(page, "invited by Node 1", "First administrator, created by setup");
  await page.getByText("What each role can do").click();
  await inspect(page, "staff-first");
  await press(page, "Cluster");
  await says(page, "follow the setup checklist first", "plain file", "systemd-creds encrypt");
  await inspect(page, "cluster-new");
  for (const path of ["/cluster/checklist", "/cluster", "/computers/add", "/computers/migration"])
    assert.doesNotMatch((await cluster.call("admin", path)).text, /shred|\.md\b/, path);
});

test("a step can be skipped and reopened without scripts, and skipping does not make it done", async () => {
  const page = await signedIn(cluster, "admin", { javaScriptEnabled: false });
  for (const name of ["import", "sign-in"]) await pressIn(page, name, "Skip this step");
  await says(page, "Steps done: 0 of 8. Skipped: 2.");
  assert.equal(await isDone("import"), false);
  await pressIn(page, "sign-in", "Reopen");
  await says(page, "Skipped: 1.", "[directory]");
  assert.equal(await (await line(page, "import")).getAttribute("class"), "skipped");

  for (const name of ["computer", "recovery", "second-administrator"]) {
    await page.goto("/");
    assert.equal(new URL(page.url()).pathname, "/cluster/checklist");
    await pressIn(page, name, "Skip this step");
  }
  await page.goto("/");
  assert.notEqual(new URL(page.url()).pathname, "/cluster/checklist");
});

test("three nodes complete a step, and a setting that differs is advice and no warning", async () => {
  await addNode(["join", token]);
  assert.equal(await isDone("nodes"), false);
  await addNode(["join", token], { "web.help_contact": "4400", "limits.max_connections": "500" });
  await eventually(async () => assert.ok(await isDone("nodes")));
  const sentence = /nodes differ in web\.help_contact \(nodes 1, 2 versus node 3\)/;
  await eventually(async () => {
    const { advice, warnings, health } = JSON.parse(await cluster.cli("admin", "status", "--output", "json"));
    assert.match(advice.join(), sentence);
    assert.doesNotMatch(warnings.join(), /differ in/);
    assert.equal(health === "healthy", warnings.length === 0);
  });
  await eventually(async () => assert.match((await cluster.call("admin", "/cluster")).text, sentence));
});

// Before the portal gets another certificate, because the downloaded CA is checked against the portal.
test("Add computers has the install lines and the CA, and the installer once the node has it", async () => {
  const page = await signedIn(cluster, "admin");
  await page.goto("/computers");
  await press(page, "Add computers");
  const endpoints = cluster.nodes.map(({ api }) => api);
  await says(page, `ENDPOINTS="${endpoints.join()}"`, `endpoints = ["${endpoints.join('", "')}"]`);
  const tls = { ca: await download(page, "ca.crt") };
  for (const node of [1, 2, 3]) await cluster.ok("admin", "/api/v1/cluster", { node, tls });
  assert.match(`${await download(page, "install.cmd")}`, /^msiexec .*ENDPOINTS=.*\r\n.*\r\n.* agent enrol .*\r\n$/);
  if (!fs.existsSync("/usr/share/strongroom/windows")) {
    await says(page, "Not on this node", "install -D -m 644");
    await inspect(page, "add-computers-missing");
  }

  fs.cpSync(new URL("../../cluster/windows/policy", import.meta.url), windows, { recursive: true });
  // One file ends with a whole piece, and one within a piece.
  const files = { "strongroom.msi": randomBytes(512 * 1024), "strongroom.exe": randomBytes(300_000) };
  for (const [name, content] of Object.entries({ ...files, "notes.txt": "private" }))
    fs.writeFileSync(`${windows}/${name}`, content);
  await page.reload();
  assert.equal(await page.getByText("Not on this node").count(), 0);
  for (const [name, content] of Object.entries(files)) assert.ok(content.equals(await download(page, name)), name);
  assert.match(`${await download(page, "Strongroom.adml")}`, /Nodes of the cluster/);
  assert.equal((await cluster.call("admin", "/computers/add/notes.txt")).status, 404);
  await inspect(page, "add-computers");
});

test("the checklist's command installs a PFX file, and a setting counts once every node has it", async () => {
  const shell = (/** @type {string} */ script) => run("sh", ["-ec", script], { cwd: dir });
  const pair = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
  await shell(`${pair} -subj /CN=corp -keyout corp.key -out corp.crt
    ${pair} -subj /CN=portal -keyout portal.key -out portal.crt -CA corp.crt -CAkey corp.key \
      -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE
    openssl pkcs12 -export -in portal.crt -inkey portal.key -certfile corp.crt -passout pass:secret -out portal.pfx
    cat corp.crt ${cluster.ca} > both.crt`);
  cluster.ca = `${dir}/both.crt`;
  const controller = `127.0.0.1:${await listen(net.createServer((socket) => socket.destroy()))}`;
  const section = (await step("sign-in")).command.replace("dc1.corp.example", controller);
  // Without the parts that need an installed host.
  const parts = (await step("certificate")).command.split(" && ").filter((part) => /^(openssl|mv|sed) /.test(part));

  for (const { id, config } of cluster.nodes) {
    const home = `${dir}/node-${id}`;
    const script = parts.join("\n").replaceAll("/etc/strongroom", home);
    // The second run is a renewal.
    for (const _ of [1, 2]) await shell(script.replace("-nodes", "-nodes -passin pass:secret"));
    // Some PFX files have the CA first.
    if (id === 2) await shell(`cat corp.crt portal.crt portal.key > ${home}/portal.pem`);
    fs.appendFileSync(config, `\n${section}\n`);
    fs.writeFileSync(`${home}/directory-password`, "secret", { mode: 0o600 });
    fs.copyFileSync(`${dir}/corp.crt`, `${home}/corp-ca.crt`);
    await cluster.launch([id]);
    const tls = { ca: fs.readFileSync(`${dir}/corp.crt`) };
    await eventually(() => cluster.ok("admin", "/api/v1/keys?machine=PC-0&consistency=quorum", { node: id, tls }));
    const missing = [1, 2, 3].slice(id);
    await eventually(async () => {
      const settings = (await steps()).slice(1, 3).map(({ missing_at }) => missing_at);
      assert.deepEqual(settings, [missing, missing]);
    });
  }
  const page = await signedIn(cluster, "admin");
  await page.goto("/cluster");
  assert.equal(await page.getByText("nodes differ").count(), 0);
  await inspect(page, "cluster-first-hour");
  await press(page, "Setup checklist");
  await says(page, "Only the emergency account is missing");
  await pressIn(page, "sign-in", "Invite a help desk employee");
  await invite(page, "emergency");
  await eventually(async () => assert.ok(await isDone("sign-in")));
});

test("a verified backup leaves its step open until somebody confirms the copy off the hosts", async () => {
  await eventually(async () => assert.ok(await isDone("backup")));
  const page = await signedIn(cluster, "admin");
  await says(page, "Steps done: 3 of 8", "Have your backup software copy");
  await pressIn(page, "backup", "Mark as done");
  await says(page, "Steps done: 4 of 8");
  await pressIn(page, "import", "Skip this step");
  // The command of a finished step is needed again, for a renewal.
  await page.locator("#certificate summary").click();
  await says(page, "openssl pkcs12");
  await inspect(page, "checklist-half");
  await pressIn(page, "import", "Reopen");
  for (const source of ["from Active Directory", "a CSV file"]) await page.getByText(`Import ${source}`).click();
  await inspect(page, "checklist-imports");
});

test("the move from MBAM serves its script, and keeps technicians from becoming users", async () => {
  const page = await signedIn(cluster, "admin");
  await pressIn(page, "import", "Move from MBAM");
  const script = fs.readFileSync(new URL("../../cluster/mbam/Export-MbamKeys.ps1", import.meta.url));
  assert.ok(script.equals(await download(page, "Export-MbamKeys.ps1")));
  const commands = await page.locator(".command code", { hasText: /^strongroom import/ }).allTextContents();
  await press(page, "Accounts that never become users");
  await page.getByLabel("Accounts that never become users").fill("CORP\\tech-*");
  await press(page, "Preview");
  await press(page, "Save");
  await page.goto("/computers/migration");
  await press(page, "Invite an importer");
  assert.match(await invite(page, "mbam"), /strongroom import --help/);

  const rows = IMPORTED.map(({ machine, key_id, secret }) => `${machine},C:,${key_id},${secret}`);
  fs.writeFileSync(`${dir}/keys.csv`, ["machine,volume,key_id,secret", ...rows].join("\r\n"));
  fs.writeFileSync(`${dir}/machines.csv`, "machine,users\r\nPC-0001,CORP\\user1; CORP\\tech-tom\r\n");
  assert.equal(commands.length, 4);
  for (const command of commands) await type("mbam", command.replace(/\w+\.csv/, `${dir}/$&`));
  await eventually(async () => assert.ok(await isDone("import")));
  const show = () => cluster.cli("admin", "machine", "show", "PC-0001");
  const proposed = await show();
  assert.match(proposed, /user1 does not get the key, because an import lists them/);
  assert.doesNotMatch(proposed, /tech-tom/);
  const proposals = `${dir}/proposals.json`;
  fs.writeFileSync(proposals, await cluster.cli("admin", "machine", "unassigned", "--proposed", "--output", "json"));
  await cluster.cli("admin", "machine", "user", "add", "--from", proposals);
  assert.match(await show(), /user1 gets the key/);
});

test("the suggested enrolment key enrols several computers, and the move from MBAM counts them", async () => {
  assert.equal(await isDone("computer"), false);
  const page = await signedIn(cluster, "admin");
  await pressIn(page, "computer", "Add computers");
  await press(page, "Create an enrolment key");
  await inspect(page, "enrolment-empty");
  await press(page, "Create key");
  const enrolment_key = `${await download(page, "Save as a file")}`;
  // The first device sends its imported key, and the second another one.
  for (const body of [key(1), { ...key(99), machine: key(2).machine }]) {
    const words = "req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=device -keyout".split(" ");
    const { stdout: request } = await run("openssl", [...words, `${dir}/device.key`]);
    const enrolment = { machine: body.machine, request, enrolment_key };
    const [der] = (await cluster.ok(null, "/api/v1/enrolments", { body: enrolment })).certificates;
    const cert = new X509Certificate(Buffer.from(der, "base64")).toString();
    await cluster.ok(null, "/api/v1/keys", { tls: { cert, key: fs.readFileSync(`${dir}/device.key`) }, body });
  }
  assert.ok(await isDone("computer"));

  await page.goto("/computers/migration");
  await says(page, "1 of 52");
  assert.deepEqual(await page.locator(".findings b").allInnerTexts(), ["50", "1", "1"]);
  const listed = () => page.locator("tbody th").allInnerTexts();
  const left = IMPORTED.slice(1).map(({ machine }) => machine);
  assert.deepEqual(await listed(), left.slice(0, 50));
  await inspect(page, "migration");
  await press(page, "Next page");
  assert.deepEqual(await listed(), left.slice(50));
  await press(page, "Partly moved");
  assert.deepEqual(await listed(), ["PC-0002"]);
  assert.equal(`${await download(page, "Download as CSV")}`.match(/\bwaiting\b/g)?.length, 50);
});

test("a recovery by the emergency account completes its step", async () => {
  assert.equal(await isDone("recovery"), false);
  await cluster.cli("emergency", "reveal", key(1).key_id, "--reason", "test of the installation");
  await eventually(async () => assert.ok(await isDone("recovery")));
  assert.equal((await cluster.call("admin", "/")).headers.location, "/cluster/checklist");
});

test("the last step needs two new officers, the revocation of the first one, and two-person control", async () => {
  const first = await signedIn(cluster, "admin");
  for (const name of ["olga", "omar"]) {
    await pressIn(first, "second-administrator", "Invite an administrator");
    assert.match(await invite(first, name), /officer, auditor, operator/);
  }
  const page = await signedIn(cluster, "olga");
  assert.equal(new URL(page.url()).pathname, "/cluster/checklist");
  await pressIn(page, "second-administrator", "Two-person control");
  await press(page, "Switch on");
  assert.equal(await isDone("second-administrator"), false);
  await pressIn(page, "second-administrator", "Staff accounts");
  await confirm(page, "Revoke admin");
  await pressIn(page, "backup", "Mark as done");
  await says(page, "Steps done: 8 of 8", "Setup is complete");
  await inspect(page, "checklist-done");
  await page.goto("/");
  assert.notEqual(new URL(page.url()).pathname, "/cluster/checklist");

  await cluster.cli("olga", "access", "revoke", "omar");
  await eventually(async () => assert.equal((await steps("olga")).at(-1)?.done, false));
});
