// Working off problems: the list and its causes, actions on many computers, and the page of one.

import assert from "node:assert/strict";
import fs from "node:fs";
import { after, before, test } from "node:test";
import { act, confirm, inspect, listed, press, says, signedIn } from "./browser.js";
import { BROKEN, Cluster, eventually, key, run } from "./cluster.js";

/** @typedef {import("./browser.js").Page} Page */

const cluster = new Cluster();
const TPM_OFF = "the TPM is switched off in the firmware";
const MEDIA = "C: <b>bootable media</b> is in the computer, & more";
const ENCRYPTED = { protection: "on", conversion: "encrypted", method: "xts-aes-256", protectors: ["tpm"] };
const PLAIN = { protection: "off", conversion: "decrypted", method: "none" };
const name = (/** @type {number} */ n) => key(n).machine;

/** The report of computer `n`.
 * @param {number} n
 * @param {string} model
 * @param {string} [text] the sentence of its agent, whose disk is then not encrypted */
function reportOf(n, model, text) {
  const volumes = [{ volume: "C:", kind: "os", ...(text ? PLAIN : ENCRYPTED) }];
  const error = text ? { error: { code: 0x80310018, text } } : {};
  return { machine: name(n), model, at: new Date(), policy: { enforcement: "enforced" }, volumes, ...error };
}

/** @param {object[]} reports */
async function upload(...reports) {
  const file = `${cluster.dir}/reports.jsonl`;
  fs.writeFileSync(file, reports.map((report) => JSON.stringify(report)).join("\n"));
  await cluster.cli("importer", "compliance", "put", "--many", file);
}

/** Waits until so many computers pass the filters.
 * @param {Record<string, string>} filters
 * @param {number} count */
function matches(filters, count) {
  const path = `/api/v1/fleet?${new URLSearchParams(filters)}`;
  return eventually(async () => assert.equal((await cluster.ok("auditor", path)).matches, count));
}

before(async () => {
  await cluster.start(1);
});
after(() => cluster.stop());

test("nothing needs attention only if every computer is known to be well", async () => {
  const page = await signedIn(cluster, "auditor");
  const shows = (/** @type {string} */ text, isWell = false) =>
    eventually(async () => {
      await page.goto("/computers");
      await says(page, text);
      assert.equal(await page.getByText("Nothing needs attention").count(), Number(isWell));
    });
  await shows("No computer is known yet");
  await cluster.escrow(key(1), key(2));
  await shows("Needs attention\n2\nUnknown");
  await press(page, "2 Unknown");
  await says(page, "No recent report shows that their drives are protected.");
  await upload(reportOf(1, "X13"), { ...reportOf(2, "X13"), error: { code: 1, text: "the test of the key failed" } });
  await shows("Compliant, with a problem");
  await upload(reportOf(2, "X13"));
  await shows("2 in all", true);
});

test("the list starts on the first screen, groups by the agent's sentence, and filters by model", async () => {
  const many = Array.from({ length: 300 }, (_, place) => reportOf(101 + place, "Latitude 5440", TPM_OFF));
  await upload(...many, reportOf(11, "X13", MEDIA), reportOf(12, "Latitude 7450", MEDIA));
  await matches({ status: "non-compliant" }, 302);
  const page = await signedIn(cluster, "operator");
  await says(page, `300\n${TPM_OFF}`, `2\n${MEDIA}`);
  const first = await page.getByRole("rowheader").first().boundingBox();
  assert.ok(first && first.y + first.height < 720, `the first computer is at ${first?.y}`);
  await inspect(page, "problems");
  await press(page, MEDIA);
  assert.deepEqual(await listed(page), [name(11), name(12)]);
  await page.getByRole("searchbox").fill("latitude");
  await press(page, "Find");
  assert.deepEqual(await listed(page), [name(12)]);
  const csv = await page.request.get((await page.getByText("Download as CSV").getAttribute("href")) ?? "");
  assert.deepEqual((await csv.text()).match(/^"PC-\d+"/gm), [`"${name(12)}"`]);
  await matches({ model: "latitude" }, 301);
  assert.equal((await cluster.call("auditor", "/api/v1/fleet?model=x&at=2020-01-01")).status, 400);
});

test("`machine list` has the same filters, and its JSON is a list for other commands", async () => {
  const table = await cluster.cli("auditor", "machine", "list", "--model", "7450");
  assert.match(
    table,
    /^MACHINE +STATUS +MODEL +PROBLEM\nPC-0012 +non-compliant +Latitude 7450 +C: <b>.*not-encrypted[^\n]*$/,
  );
  const file = `${cluster.dir}/list.json`;
  fs.writeFileSync(file, await cluster.cli("auditor", "machine", "list", "--error", MEDIA, "--output", "json"));
  const retired = await cluster.cli("officer", "machine", "retire", "--from", file, "--dry-run");
  assert.deepEqual(retired.match(/PC-\d+/g), [name(11), name(12)]);
});

test("300 computers are exempted in at most 10 clicks, those of the second person included", async () => {
  const [asker, officer] = [await signedIn(cluster, "helpdesk"), await signedIn(cluster, "officer")];
  let clicks = 0;
  const click = (/** @type {Page} */ page, /** @type {string} */ control) => ++clicks && press(page, control);
  await click(asker, "Computers");
  await click(asker, TPM_OFF);
  await click(asker, "For all 300");
  await says(asker, "Computers: 300", name(101), name(400));
  await inspect(asker, "list-review");
  // It matches after the review, so it is left alone.
  await upload(reportOf(401, "Latitude 5440", TPM_OFF));
  clicks++;
  await asker.getByLabel("Why they cannot").fill("replaced in March");
  await click(asker, "Confirm for 300");
  await says(asker, "Done: 300. Refused: 0.", "wait for an officer");
  await inspect(asker, "list-result");
  await matches({ status: "exempt" }, 0);

  await click(officer, "Approvals");
  await click(officer, "Review the list");
  await says(officer, "replaced in March", TPM_OFF, name(400));
  await inspect(officer, "list-decision");
  await click(officer, "Approve all 300");
  await says(officer, "Done: 300. Refused: 0.");
  assert.ok(clicks <= 10, `${clicks} clicks`);
  await matches({ status: "exempt" }, 300);
  await matches({ error: TPM_OFF }, 1);
});

test("a list takes a second person, who grants only the requests that were shown", async () => {
  const both = { auditor: "auditor", officer: await cluster.issue("officer", "operator") };
  const ask = (/** @type {number} */ n, reason = "lab") =>
    cluster.ok("operator", "/api/v1/exemptions", { body: { machine: name(n), reason } });
  for (const n of [1, 2, 11, 12, 401]) await ask(n);
  const page = await signedIn(cluster, "officer");
  await page.goto("/approvals?still=1");
  await inspect(page, "list-card");
  await press(page, "Review the list");
  const requests = await page.locator("[name=requests]").inputValue();
  for (const [role, profile] of Object.entries(both)) {
    const other = await signedIn(cluster, profile);
    const session = await other.locator("[name=session]").first().inputValue();
    const answer = await other.request.post("/exemptions", { form: { session, requests, decision: "grant" } });
    assert.ok(role === "auditor" ? answer.status() === 403 : (await answer.text()).includes("Done: 0."), BROKEN);
  }
  await ask(11, "something else");
  await press(page, "Deny all");
  await says(page, "Done: 4. Refused: 1.", name(11));
  await inspect(page, "list-refused");
});

test("an action applies to the selected computers, after a review and without scripts", async () => {
  const page = await signedIn(cluster, "officer", { javaScriptEnabled: false });
  await page.goto("/computers?name=PC-001");
  await press(page, "For the selected");
  await says(page, "No computer is selected.");
  await press(page, "Back to the computers");
  await page.getByRole("checkbox", { name: name(12) }).check();
  await page.getByLabel("Actions").selectOption("Retire");
  await press(page, "For the selected");
  await says(page, "Computers: 1", name(12));
  assert.deepEqual((await cluster.ok("officer", "/api/v1/departures")).machines, [], BROKEN);
  await press(page, "Confirm for 1");
  await says(page, "Done: 1. Refused: 0.");
  await matches({ name: "PC-001" }, 1);

  const desk = await signedIn(cluster, "helpdesk");
  const session = await desk.locator("[name=session]").first().inputValue();
  const send = (/** @type {Record<string, string>} */ more) =>
    desk.request.post("/computers", { form: { session, machines: name(11), confirmed: "yes", ...more } });
  assert.equal((await send({ task: "retire" })).status(), 403, BROKEN);
  const late = await send({ task: "exempt", why: "lab", until: "2020-01-01" });
  assert.ok(late.status() === 400 && (await late.text()).includes("Confirm for 1"), "the form is shown again");
});

test("a computer's page says first what is wrong and what to do, and has one menu", async () => {
  const page = await signedIn(cluster, "officer");
  await page.goto(`/computer?name=${name(401)}`);
  assert.equal(await page.locator("main h2").first().innerText(), "What is wrong");
  await says(page, `What is wrong\n${TPM_OFF}`, "What to do", "Fix the cause on the computer.");
  assert.deepEqual(await page.locator("main").getByRole("button").allInnerTexts(), ["Show"]);
  await page.getByText("Actions", { exact: true }).click();
  await inspect(page, "computer-menu");
});

test("a user is chosen among known people, and an unknown name takes a warning", async () => {
  const page = await signedIn(cluster, "officer");
  await page.goto(`/computer?name=${name(1)}`);
  await act(page, "Assign a user");
  for (const typed of ["ser2", "CROP\\user2"]) {
    await page.getByLabel("User name").fill(typed);
    await press(page, "Find");
    await says(page, "Assign CORP\\user2");
  }
  await says(page, "Nobody is known as CROP\\user2");
  await inspect(page, "computer-assign");
  await press(page, "Assign CORP\\user2");
  await says(page, "CORP\\user2 gets");
});

test("a computer whose device is revoked is no longer called compliant", async () => {
  const [pc, enrolment, pem] = [key(500), `${cluster.dir}/enrolment`, `${cluster.dir}/device.key`];
  await cluster.adopt();
  await cluster.cli("officer", "enrolment", "create", "--out", enrolment);
  const words = "req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=device -keyout".split(" ");
  const { stdout: request } = await run("openssl", [...words, pem]);
  const body = { machine: pc.machine, request, enrolment_key: fs.readFileSync(enrolment, "utf8") };
  const [der] = (await cluster.ok(null, "/api/v1/enrolments", { body })).certificates;
  const tls = { cert: `-----BEGIN CERTIFICATE-----\n${der}\n-----END CERTIFICATE-----`, key: fs.readFileSync(pem) };
  await cluster.ok(null, "/api/v1/keys", { tls, body: pc });
  await cluster.ok(null, "/api/v1/compliance", { tls, body: reportOf(500, "X13") });
  const page = await signedIn(cluster, "officer");
  await page.goto(`/computer?name=${pc.machine}`);
  const compliant = page.getByText("Compliant", { exact: true });
  assert.equal(await compliant.count(), 1);
  await page.getByText("Actions", { exact: true }).click();
  await confirm(page, "Revoke enrolled devices");
  await says(page, "Unknown: device revoked", "Enrol the computer again");
  assert.equal(await compliant.count(), 0);
  await page.goto(`/computers?q=${pc.machine}`);
  assert.match(await page.getByRole("row").last().innerText(), /Unknown: device revoked\s+Its device is revoked/);
});

test("the evidence lists the failing computers and the role holders", async () => {
  const { token } = await cluster.ok("officer", "/api/v1/invitations", { body: { name: "ada", roles: ["auditor"] } });
  await cluster.cli("ada", "login", token);
  const { failing, role_holders } = (await cluster.ok("auditor", "/api/v1/audit/evidence")).report;
  const entries = [11, 401].map((n) => ({ machine: name(n), reasons: ["not-encrypted"] }));
  assert.deepEqual(failing, { total: 2, truncated: false, entries });
  assert.deepEqual([role_holders.total, role_holders.entries[0].roles], [1, ["auditor"]]);
  const page = await signedIn(cluster, "auditor");
  await page.goto("/evidence");
  assert.match(await page.getByRole("table", { name: "did not comply" }).innerText(), /PC-0401\s+Not encrypted/);
  assert.match(await page.getByRole("region", { name: "Role holders" }).innerText(), /ada Auditor/);
});

test("an officer assigns a user from the list of computers whose key goes to nobody", async () => {
  const { machine, key_id, secret } = key(21);
  const file = `${cluster.dir}/no-user.csv`;
  fs.writeFileSync(file, `machine,key_id,secret\n${machine},${key_id},${secret}\n`);
  await cluster.cli("importer", "import", "csv", file);
  const path = "/api/v1/assignments/missing";
  const isOwn = (/** @type {{machine: string}} */ row) => row.machine === machine;
  const missing = async () => (await cluster.ok("auditor", path)).machines.filter(isOwn);
  assert.deepEqual(await missing(), [
    {
      machine,
      name: null,
      serial: null,
      key_id,
      last_user: null,
      user: "",
      proposals: [],
      other_users: [],
      reason: "no-user",
      cause: "no-assignment",
      problem: "no-confirmed-user",
    },
  ]);
  assert.equal((await cluster.call("helpdesk", path)).status, 403);

  const page = await signedIn(cluster, "officer");
  await page.goto("/computers");
  await press(page, "Computers without a user");
  await says(page, machine, "No agent, import or officer has named a user.");
  await inspect(page, "unassigned");
  await press(page, `Assign a user: ${machine}`);
  await page.getByLabel("User name").fill("user2");
  await press(page, "Find");
  await press(page, "Assign CORP\\user2");
  await page.goto("/computers/unassigned");
  await says(page, "Computers without a user");
  assert.equal(await page.getByText(machine).count(), 0);
  assert.deepEqual(await missing(), []);
});

test("an officer chooses which of two keys under one name a user gets", async () => {
  const [theirs, other] = [key(901), { ...key(902), machine: name(901) }];
  await cluster.escrow(theirs, other);
  const page = await signedIn(cluster, "officer");
  await page.goto(`/computer?name=${name(901)}`);
  await act(page, "Assign a user");
  await page.getByLabel("User name").fill("CORP\\user901");
  await press(page, "Find");
  await press(page, "Assign this name anyway");
  await says(page, "Nobody was assigned");
  await page.getByLabel("Key that the user gets").selectOption(theirs.key_id);
  await inspect(page, "computer-assign-key");
  await press(page, "Assign this name anyway");
  const { keys } = await cluster.ok("officer", `/api/v1/machines/${name(901)}/access`);
  const gets = (/** @type {{users: string[]}} */ { users }) => users.includes("CORP\\user901");
  assert.deepEqual(
    keys.filter(gets).map((/** @type {{key_id: string}} */ { key_id }) => key_id),
    [theirs.key_id],
  );
});
