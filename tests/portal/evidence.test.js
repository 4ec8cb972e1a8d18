// The auditor's evidence and filters, exemptions under "Approvals", and the page of enrolment keys.
// Slow: this file runs only by name, or in `tests/long portal`.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import fs from "node:fs";
import { after, before, test } from "node:test";
import { inspect, press, says, signedIn } from "./browser.js";
import { BROKEN, Cluster, key, program, run } from "./cluster.js";

const cluster = new Cluster();
const HOSTILE = "=1+1<img src=x>";
const reveal = (/** @type {number} */ n, user = key(n).user) =>
  cluster.call("helpdesk", `/api/v1/keys/${key(n).key_id}/reveal`, { body: { reason: HOSTILE, user } });

/** @param {import("./browser.js").Page} page
 * @param {string} name */
async function download(page, name) {
  const [file] = await Promise.all([page.waitForEvent("download"), page.getByRole("link", { name }).click()]);
  return fs.readFileSync(await file.path(), "utf8");
}

before(async () => {
  await cluster.start(1);
  await cluster.escrow(key(1), key(2), key(3));
  await cluster.setPolicy({ approval: { machines: ["PC-0002"] } });
  await reveal(1);
  await reveal(1, "CORP\\stranger");
  const { approval } = (await reveal(2)).json.error;
  await cluster.ok("officer", `/api/v1/approvals/${approval}`, { body: { granted: true } });
  assert.equal((await reveal(2)).status, 200);
  await cluster.setPolicy({ approval: { machines: ["PC-0003"] } });
});
after(() => cluster.stop());

test("a request for an exemption waits under Approvals, and counts in the badge of officers", async () => {
  await cluster.ok("operator", "/api/v1/exemptions", { body: { machine: "PC-0003", reason: HOSTILE } });
  assert.equal(await (await signedIn(cluster, "helpdesk-advanced")).locator(".badge").count(), 0);
  const page = await signedIn(cluster, "officer");
  await page.goto("/approvals?still=1");
  assert.equal(await page.locator(".badge").innerText(), "1");
  await inspect(page, "approvals-exemption");
  await press(page, "Approve PC-0003");
  assert.ok(page.url().endsWith("/approvals?still=1") && !(await page.locator(".badge").count()));
  await page.goto("/exemptions");
  await says(page, "Approved, permanent", "Decided by officer");
  await inspect(page, "exemptions-decided");
  assert.match(await download(page, "Download as CSV"), /"PC-0003","granted","'=1\+1.*officer\/officer","20/);
});

test("the page of the evidence names the digest of its download, which verifies with the CA alone", async () => {
  const page = await signedIn(cluster, "auditor");
  await page.goto("/audit");
  await press(page, "Audit evidence");
  await says(page, "Total: 2. With approval: 1.", "Approved by officer", "The hash chain is intact", HOSTILE);
  await inspect(page, "evidence");
  const folder = process.env.STRONGROOM_SCREENSHOTS;
  if (folder) await page.pdf({ path: `${folder}/evidence.pdf`, format: "A4" });
  const [text, digest] = [await download(page, "Download the signed file"), await page.locator("#digest").innerText()];
  assert.equal(createHash("sha256").update(text).digest("hex"), digest, BROKEN);
  assert.ok(!text.includes(key(1).secret), BROKEN);
  const { fleet, exempt, records } = JSON.parse(text).report;
  assert.deepEqual([fleet.total, exempt.total, records.policy.total], [3, 1, 2]);
  assert.deepEqual(records.policy.entries[1].policy_before.approval.machines, ["PC-0002"]);
  const file = `${cluster.dir}/evidence.json`;
  const verify = () => run(program, ["audit", "verify", file, "--ca", cluster.ca]);
  fs.writeFileSync(file, text);
  assert.ok((await verify()).stdout.includes(digest));
  fs.writeFileSync(file, text.replace('"reveals_approved":1', '"reveals_approved":2'));
  await assert.rejects(verify(), /changed after it was signed/, BROKEN);
  assert.equal((await page.goto("/evidence?since=2999-01-01"))?.status(), 400);
});

test("the command line and the API make evidence too, only for auditors and only of the period", async () => {
  const words = ["audit", "evidence", "--out", `${cluster.dir}/cli.json`];
  await assert.rejects(cluster.cli("officer", ...words), /may not read the audit trail/, BROKEN);
  assert.match(await cluster.cli("auditor", ...words), /reveals +2/);
  const { report } = await cluster.ok("auditor", "/api/v1/audit/evidence?until=2020-03-31");
  assert.deepEqual([report.fleet.total, report.exempt.total, report.records.range], [0, 0, null]);
});

test("the trail is filtered by event and by parts of names, and explains denials, approvals and changes", async () => {
  const page = await signedIn(cluster, "auditor");
  await page.goto("/audit");
  await says(page, "Key denied", "The user is not entitled to this key");
  await inspect(page, "trail");
  assert.match(await download(page, "Download as CSV"), /"the user who was named is not on record.*"127\.0\.0\.1/);
  await page.getByLabel("Event").selectOption("Keys revealed");
  await page.getByLabel("By", { exact: true }).fill("DESK");
  await page.getByLabel("Computer", { exact: true }).fill("0002");
  await press(page, "Filter");
  assert.equal(await page.getByRole("rowheader").count(), 1);
  await says(page, "Approved by officer");
  const found = async (/** @type {string} */ query) => (await cluster.ok("auditor", `/api/v1/audit?${query}`)).records;
  assert.deepEqual([(await found("machine=0002")).length, (await found("user=stranger")).length], [0, 1]);
  assert.equal((await cluster.call("auditor", "/api/v1/audit?event=nothing")).status, 400);
  const { records } = JSON.parse(await cluster.cli("auditor", "audit", "list", "--event=policy", "--output=json"));
  await page.goto(`/audit/${records[0].seq}`);
  assert.deepEqual(await page.getByRole("cell").allInnerTexts(), ["PC-0002", "PC-0003"]);
  await inspect(page, "record-policy");
});

test("an officer makes an enrolment key that is shown once, revokes it, and sees the refused device", async () => {
  const page = await signedIn(cluster, "officer");
  await page.goto("/enrolment");
  // If the list cannot be read, no key is made: nobody would see it.
  const make = page.getByRole("button", { name: "Create key" });
  await make.evaluate((button) =>
    button.insertAdjacentHTML("afterend", '<input type="hidden" name="after" value="x">'),
  );
  await press(page, "Create key");
  assert.deepEqual((await cluster.ok("officer", "/api/v1/enrolments/keys")).keys, []);
  await page.goto("/enrolment");
  assert.equal(await page.getByRole("radio", { name: "New computers" }).count(), 0);
  await page.getByLabel("Number of devices").fill("5");
  await press(page, "Create key");
  assert.equal((await cluster.ok("officer", "/api/v1/enrolments/keys")).keys[0].known_machines, true);
  const enrolment_key = await download(page, "Save as a file");
  await inspect(page, "enrolment-made");
  const words = "req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=device -keyout".split(" ");
  const { stdout: request } = await run("openssl", [...words, `${cluster.dir}/device.key`]);
  const enrol = (/** @type {string} */ machine) =>
    cluster.call(null, "/api/v1/enrolments", { body: { machine, request, enrolment_key } });
  assert.equal((await enrol("NEW-1")).status, 200);
  await page.goto("/enrolment");
  assert.ok(!(await page.content()).includes(enrolment_key.slice(0, 150)), BROKEN);
  await page.locator("main summary").click();
  await page
    .getByRole("button", { name: "Revoke the key" })
    .evaluate((button) => button.setAttribute("value", "other"));
  await press(page, "Revoke the key");
  assert.equal((await cluster.ok("officer", "/api/v1/enrolments/keys")).keys[0].state, "valid");
  await page.goto("/enrolment");
  await page.locator("main summary").click();
  await press(page, "Revoke the key");
  await press(page, "Confirm");
  assert.equal((await enrol("NEW-2")).status, 403, BROKEN);
  await page.reload();
  await says(page, "Revoked", "Enrolled: 1 of 5", "NEW-2", "Not allowed");
  await inspect(page, "enrolment");

  // The form of 0.2.0 also offered a key for new names only.
  await page.getByRole("radio", { checked: true }).evaluate((radio) => radio.setAttribute("value", "new"));
  await press(page, "Create key");
  await says(page, "New enrolment key", "New computers");
});
