// The keys of many computers with one approval: the portal, printed sheets, and the API.

import assert from "node:assert/strict";
import fs from "node:fs";
import { after, before, test } from "node:test";
import { hides, inspect, listed, open, press, says, signedIn } from "./browser.js";
import { BROKEN, Cluster, eventually, key, run } from "./cluster.js";

const cluster = new Cluster();
const DESK = "helpdesk-advanced";
const MAC = { ...key(4), kind: "filevault-recovery", secret: "ABCD-EFGH-JKLM-NPQR-STUV-WX23" };
const LINUX = {
  ...key(5),
  kind: "luks-recovery",
  secret: "cbdefghi-jklnrtuv-vutrnlkj-ihgfedbc-ccbbddee-ffgghhii-jjkkllnn-rrttuuvv",
};

/** Prints the page, and returns what a decoder reads from the paper.
 * @param {import("./browser.js").Page} page */
async function scanned(page) {
  const folder = fs.mkdtempSync(`${cluster.dir}/paper-`);
  await page.pdf({ path: `${folder}/sheets.pdf`, format: "A4" });
  await run("pdftoppm", ["-r", "300", "-gray", "-png", `${folder}/sheets.pdf`, `${folder}/page`]);
  const pictures = fs.readdirSync(folder).filter((name) => name.endsWith(".png"));
  const symbols = ["-Sdisable", "-Scode128.enable", "-Sqrcode.enable"];
  const { stdout } = await run("zbarimg", ["--quiet", ...symbols, ...pictures], { cwd: folder });
  return stdout.trim().split("\n").sort();
}

/** Presses a button, and returns the file that it sends.
 * @param {import("./browser.js").Page} page
 * @param {string} name */
async function downloaded(page, name) {
  const downloading = page.waitForEvent("download");
  await page.getByRole("button", { name }).click();
  const download = await downloading;
  return { name: download.suggestedFilename(), text: fs.readFileSync(await download.path(), "utf8") };
}

const bars = (/** @type {number} */ n) => `CODE-128:${key(n).secret.replaceAll("-", "")}`;

before(async () => {
  await cluster.start(1);
  await cluster.escrow(key(1), key(2), key(3), MAC, LINUX, key(11), key(12));
});
after(() => cluster.stop());

test("a pasted list is approved once, and a decoder reads each key from the printed sheets", async () => {
  const page = await signedIn(cluster, DESK);
  await press(page, "Many locked computers");
  await page.getByLabel("Names of the computers").fill("PC-0001\npc-0002, PC-0004\nPC-0005\nNOWHERE-1\n");
  await page.getByLabel("Reason").fill("failed update");
  await inspect(page, "many-keys");
  await press(page, "Ask for approval");
  await says(page, "Computers in it: 4", "or more than one: NOWHERE-1");
  await press(page, "Show the request");
  await says(page, "This request needs approval", "many computers always needs approval");
  const request = new URL(page.url()).pathname;
  await page.goto(`${request}?still=1`);
  await hides(page, key(1));
  const early = await cluster.call(DESK, request.replace("/many", "/api/v1/reveals"), { body: {} });
  assert.equal(early.status, 403, BROKEN);

  const second = await signedIn(cluster, await cluster.issue(DESK, "second"));
  await second.goto("/approvals?still=1");
  await press(second, "Show the list");
  await says(second, "failed update", "PC-0005");
  await press(second, "Approve Reveal the keys of many computers");
  assert.equal((await second.goto(request))?.status(), 404, BROKEN);

  await page.reload();
  await inspect(page, "many-keys-approved");
  const forBoot = await downloaded(page, "Download for boot media");
  assert.equal(forBoot.name, "BitLockerKeys.csv");
  assert.deepEqual(
    forBoot.text
      .trim()
      .split("\n")
      .slice(1)
      .map((row) => row.split(",", 2).join()),
    [key(1), key(2)].map(({ key_id, secret }) => `"${key_id}","${secret}"`),
  );
  const omitted = page.getByRole("table", { name: "Not in the file for boot media" });
  assert.deepEqual(await omitted.getByRole("rowheader").allInnerTexts(), [MAC.machine, LINUX.machine]);
  assert.equal((await cluster.reveals(MAC)).length, 0, "an omitted key is not revealed");
  const { text: csv } = await downloaded(page, "Download CSV");
  assert.ok(csv.startsWith("KeyID,RecoveryKey,") && csv.includes(`"${key(2).key_id}","${key(2).secret}"`));
  assert.ok(!csv.includes(key(3).secret), BROKEN);

  const answering = page.waitForResponse((response) => response.request().method() === "POST");
  await press(page, "Open sheets to print");
  const headers = (await answering).headers();
  assert.equal(headers["cache-control"], "no-store");
  assert.match(headers["content-security-policy"], /^default-src 'none'/);
  await says(page, "PC-0001", key(1).key_id.toUpperCase(), key(1).secret, "End of the list");
  assert.deepEqual(await scanned(page), [bars(1), bars(2), `CODE-128:${MAC.secret}`, `QR-Code:${LINUX.secret}`].sort());
  assert.equal((await cluster.reveals(MAC)).length, 1, "the sheets repeat the pages of the CSV file");
  assert.equal((await cluster.reveals(key(1))).length, 2, "the file for boot media has other pages");

  const officer = await signedIn(cluster, "officer");
  await eventually(async () => {
    await officer.goto("/computers");
    await says(officer, "Keys revealed in bulk within the last 24 hours");
    await press(officer, "Key rotation is pending");
    assert.ok((await listed(officer)).includes(key(1).machine));
  });
});

test("the API reveals a filter after one approval, and the command prints the same keys as sheets", async () => {
  const body = { reason: "failed update", pattern: "PC-001?" };
  const { id, machines, granted_by } = await cluster.ok(DESK, "/api/v1/reveals", { body });
  assert.deepEqual([machines, granted_by], [2, null]);
  await cluster.ok("officer", `/api/v1/approvals/${id}`, { body: { granted: true } });
  /** @type {{keys: {secret: string}[], next: string | null}} */
  const { keys, next } = await cluster.ok(DESK, `/api/v1/reveals/${id}`, { body: {} });
  assert.deepEqual([keys.map(({ secret }) => secret), next], [[key(11).secret, key(12).secret], null]);
  assert.ok((await cluster.ok("operator", "/api/v1/reveals")).wave.rotations_left >= 2);

  const file = `${cluster.dir}/sheets.html`;
  await cluster.cli(DESK, "reveal", "--pattern", body.pattern, "--reason", body.reason, "--sheets-out", file);
  assert.deepEqual(await scanned(await open(`file://${file}`)), [bars(11), bars(12)].sort());
});
