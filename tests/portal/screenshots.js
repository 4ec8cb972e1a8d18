// Makes the pictures in docs/images from the sample fleet of `strongroom demo --stay`, from a new cluster, and from one in an outage.
// Run it with `tests/portal/run --screenshots`.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import { chromium } from "playwright-core";
import { Cluster, eventually, key, program, run } from "./cluster.js";

const FOLDER = new URL("../../docs/images/", import.meta.url).pathname;
/** The first of the new cluster's four ports. */
const PORT = 17420;
/** The repository and the package carry every picture. */
const PICTURE_MAX_BYTES = 150_000;

/** The sign-in links that the demo prints: for the staff, and for an end user.
 * @param {import("node:stream").Readable} output */
async function links(output) {
  let printed = "";
  // The demo writes its last step into this pipe, so it must stay open.
  for await (const text of output.iterator({ destroyOnReturn: false })) {
    printed += text;
    if (printed.includes("Ctrl-C stops")) break;
  }
  return printed.match(/https:\S+\/signin\/link\S+/g) ?? assert.fail(printed);
}

/** @typedef {import("playwright-core").Page} Page */

/** @param {string} url */
async function open(url) {
  const options = { baseURL: url, ignoreHTTPSErrors: true, locale: "en-GB", timezoneId: "UTC" };
  const page = await browser.newPage({ ...options, colorScheme: "light" });
  await page.goto(url);
  return page;
}

/** The heights end each picture between two parts of its page.
 * @param {Page} page
 * @param {string} name */
async function picture(page, name, height = 800) {
  await page.waitForLoadState();
  await page.setViewportSize({ width: 1280, height });
  const { length } = await page.screenshot({ path: `${FOLDER}${name}.png` });
  assert.ok(length <= PICTURE_MAX_BYTES, `${name}.png has ${length} bytes`);
}

/** @param {Page} page
 * @param {[string, string, number][]} pages the name, the path and the height of each */
async function pictures(page, pages) {
  for (const [name, path, height] of pages) {
    assert.ok((await page.goto(path))?.ok(), path);
    await picture(page, name, height);
  }
}

/** @param {Cluster} cluster */
async function ofNewCluster(cluster) {
  // As the package of a release has them.
  const windows = `${cluster.dir}/prefix/share/strongroom/windows`;
  fs.cpSync(new URL("../../cluster/windows/policy", import.meta.url), windows, { recursive: true });
  for (const name of ["strongroom.msi", "strongroom.exe"]) fs.writeFileSync(`${windows}/${name}`, "");
  cluster.program = `${cluster.dir}/prefix/bin/strongroom`;
  fs.cpSync(program, cluster.program);
  const home = `${cluster.dir}/node`;
  const place = ["--dir", home, "--address", "127.0.0.1", "--base-port", `${PORT}`];
  const own = ["--offline-identity-out", `${cluster.dir}/offline.key`, "--profile", cluster.profile("admin")];
  await run(program, ["setup", "--cluster", "acme", "--admin", "admin", ...place, ...own]);
  const [api, web] = [PORT, PORT + 3].map((port) => `127.0.0.1:${port}`);
  cluster.nodes.push({ id: 1, pid: 0, api, web, config: `${home}/node.toml`, log: `${home}.log` });
  cluster.ca = `${cluster.profile("admin")}/ca.crt`;
  const restart = async (/** @type {Record<string, string>} */ settings) => {
    await cluster.launch([1], settings);
    await eventually(() => cluster.ok("admin", "/api/v1/keys?machine=PC-0&consistency=quorum"));
  };
  await restart({});
  const page = await open(await cluster.cli("admin", "portal"));
  await picture(page, "checklist", 748);
  await cluster.ok("admin", "/api/v1/imports", { body: { keys: Array.from({ length: 40 }, (_, n) => key(n + 1)) } });
  for (const name of ["jane.ejemplo", "max.muster"]) {
    const token = JSON.parse(
      await cluster.cli("admin", "access", "invite", name, "--role=helpdesk", "--output=json"),
    ).token;
    if (name === "jane.ejemplo") await cluster.cli(name, "login", token);
  }
  await pictures(page, [
    ["add-computers", "/computers/add", 690],
    ["migration", "/computers/migration", 614],
    ["access", "/access", 660],
    ["enrolment", "/enrolment", 702],
  ]);
  await eventually(async () => {
    await page.goto("/computers");
    await page.getByText("PC-0001").waitFor({ timeout: 1000 });
  });
  await picture(page, "imported", 715);

  fs.writeFileSync(`${cluster.dir}/password`, "unused", { mode: 0o600 });
  await restart({
    "directory.controllers": "127.0.0.1:1",
    "directory.user": "svc-keys@corp.example",
    "directory.password_file": `${cluster.dir}/password`,
    "directory.ca": cluster.ca,
    "directory.roles.self_service": "*",
  });
  await picture(await open(cluster.url()), "sign-in", 600);
}

/** @param {Cluster} three */
async function ofOutage(three) {
  await three.start();
  const page = await open(await three.cli("operator", "portal"));
  await three.kill(3);
  await eventually(async () => {
    await page.goto(`${three.url()}/cluster`);
    await page.getByText("Running: 2 of 3").waitFor({ timeout: 1000 });
  });
  await picture(page, "outage", 780);
}

/** @param {Page} page */
async function ofDemo(page) {
  const save = (/** @type {string} */ name, /** @type {number} */ height) => picture(page, name, height);
  await page.goto("/computers");
  await page.getByText("in all, as of").waitFor();
  await save("fleet", 715);
  await pictures(page, [
    ["computer", "/computer?name=BER-LT-0052", 1035],
    ["audit", "/audit", 785],
    ["policy", "/rules", 720],
    ["approvals", "/approvals?still=1", 590],
    ["evidence", "/evidence", 700],
    ["many-keys", "/many", 640],
    ["search", "/?q=jane", 795],
  ]);
  await page.goto("/?q=TOR-LT-0009");
  await page.getByRole("link", { name: "Get this key" }).click();
  await page.getByLabel("Caller’s user name").fill("EXAMPLE\\jane.ejemplo");
  await page.getByLabel("Forgotten PIN").check();
  await page.getByLabel("Ticket").fill("INC20452");
  await page.getByRole("button", { name: "Reveal the key" }).click();
  for (const group of [0, 1]) await page.locator(".key").getByRole("checkbox").nth(group).check();
  await save("key", 730);
}

fs.mkdirSync(FOLDER, { recursive: true });
const browser = await chromium.launch({
  executablePath: (await run("sh", ["-c", "command -v chromium"])).stdout.trim(),
  // The browser reaches nothing but this machine.
  args: ["--disable-quic", "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"],
});
const demo = spawn(program, ["demo", "--stay"], { stdio: ["ignore", "pipe", "inherit"] });
const ended = once(demo, "exit");
const [cluster, three] = [new Cluster(), new Cluster()];
try {
  const [staff, user] = await links(demo.stdout);
  await ofDemo(await open(staff));
  await picture(await open(user), "self-service", 700);
  await ofNewCluster(cluster);
  await ofOutage(three);
} finally {
  await browser.close();
  demo.kill();
  await Promise.all([ended, cluster.stop(), three.stop()]);
}
