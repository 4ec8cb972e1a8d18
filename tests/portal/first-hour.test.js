// From a fresh `setup` to a recovered key: the checklist, "Add computers", and the move from MBAM.

import assert from "node:assert/strict";
import { randomBytes, randomInt, X509Certificate } from "node:crypto";
import fs from "node:fs";
import net from "node:net";
import { after, before, test } from "node:test";
import { inspect, press, says, signedIn } from "./browser.js";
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

/** @param {string} name
 * @param {string} roles */
async function invite(name, roles) {
  const printed = await cluster.cli("admin", "access", "invite", name, "--role", roles);
  await run(program, ["login", printed.match(/login (\S{100,})/)?.[1] ?? "", "--profile", cluster.profile(name)]);
}

/** @returns {Promise<{step: string, done: boolean, missing_at: number[], command: string}[]>} */
const steps = async () => (await cluster.ok("admin", "/api/v1/cluster/checklist")).steps;
const step = async (/** @type {string} */ name) => (await steps()).find((own) => own.step === name) ?? assert.fail();
const isDone = async (/** @type {string} */ name) => (await step(name)).done;

/** @param {import("./browser.js").Page} page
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

test("an empty cluster begins with the checklist, and each open step has a command or a link", async () => {
  const page = await signedIn(cluster, "admin");
  assert.equal(new URL(page.url()).pathname, "/cluster/checklist");
  await says(page, "strongroom member invite", "portal.pfx", "[directory]", "Nodes that still need this: 1");
  const open = (await steps()).filter(({ step, done }) => !done && step !== "backup").map(({ step }) => step);
  assert.deepEqual(open, ["nodes", "certificate", "sign-in", "second-administrator", "import", "computer", "recovery"]);
  assert.equal(await page.locator(".checklist > li:has(.command, a)").count(), 8);
  await inspect(page, "checklist");
  await press(page, "Move from MBAM");
  await says(page, "No computer has imported keys", "strongroom import csv keys.csv");
  await inspect(page, "migration-empty");
  await page.goto("/access");
  await says(page, "invited by Node 1");
});

test("three nodes complete a step, and a setting that differs is advice and no warning", async () => {
  await addNode(["join", token]);
  assert.equal(await isDone("nodes"), false);
  await addNode(["join", token], { "web.help_contact": "4400", "limits.max_connections": "500" });
  await eventually(async () => assert.ok(await isDone("nodes")));
  const sentence = /nodes differ in web\.help_contact \(nodes 1, 2 against node 3\)/;
  await eventually(async () => {
    const { advice, warnings, health } = JSON.parse(await cluster.cli("admin", "status", "--output", "json"));
    assert.match(advice.join(), sentence);
    assert.doesNotMatch(warnings.join(), /differ in/);
    assert.equal(health === "healthy", warnings.length === 0);
  });
  await eventually(async () => assert.match((await cluster.call("admin", "/cluster")).text, sentence));
  await eventually(async () => assert.ok(await isDone("backup")));
});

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

test("an import and a first computer complete their steps, and the move from MBAM counts them", async () => {
  await eventually(() => cluster.ok("admin", "/api/v1/imports", { body: { keys: IMPORTED } }));
  await eventually(async () => assert.ok(await isDone("import")));
  assert.equal(await isDone("computer"), false);

  const { enrolment_key } = await cluster.ok("admin", "/api/v1/enrolments/keys", {
    body: { known_machines: true, devices: 2 },
  });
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

  const page = await signedIn(cluster, "admin");
  await press(page, "Move from MBAM");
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

test("a recovery completes its step, and the administrator then begins with the approvals", async () => {
  await invite("ada", "helpdesk-advanced");
  assert.equal(await isDone("recovery"), false);
  await cluster.cli("ada", "reveal", key(1).key_id, "--reason", "test of the installation");
  await eventually(async () => assert.ok(await isDone("recovery")));
  assert.equal((await cluster.call("admin", "/")).headers.location, "/approvals");
});

test("two-person control completes its step only with two officers beside the one of setup", async () => {
  await invite("olga", "officer");
  await cluster.cli("admin", "approval", "require", "on");
  assert.equal(await isDone("second-administrator"), false);
  const root = ["--as-node", cluster.nodes[0].config];
  const { stdout } = await run(program, ["access", "invite", "omar", "--role", "officer", ...root]);
  await run(program, ["login", stdout.match(/login (\S{100,})/)?.[1] ?? "", "--profile", cluster.profile("omar")]);
  await eventually(async () => assert.ok(await isDone("second-administrator")));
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
  await says(page, "Steps done: 8 of 8");
  await inspect(page, "checklist-done");
});
