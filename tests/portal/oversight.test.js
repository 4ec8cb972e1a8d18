// The pages of auditors, officers and operators, and the same in the API.
// Slow: this file runs only by name, or in `tests/long portal`.

import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import fs from "node:fs";
import { after, before, test } from "node:test";
import { act, confirm, inspect, listed, press, says, signedIn } from "./browser.js";
import { BROKEN, Cluster, eventually, key, run } from "./cluster.js";

/** @typedef {import("./browser.js").Page} Page */

const cluster = new Cluster();
const HOSTILE = '=1+1;<img src=x>"</svg>';
const daysAgo = (/** @type {number} */ days) => new Date(Date.now() - days * 86_400_000).toISOString();
const ENCRYPTED = { volume: "C:", kind: "os", protection: "on", conversion: "encrypted", method: "xts-aes-256" };
const PLAIN = { protection: "off", conversion: "decrypted", method: "none" };

/** Computer `n` reports its disk as it was some days ago.
 * @param {number} n
 * @param {number} days */
function report(n, days, disk = {}, more = {}) {
  const volumes = [{ ...ENCRYPTED, protectors: ["tpm", "recovery-password"], ...disk }];
  const body = { machine: key(n).machine, at: daysAgo(days), policy: { enforcement: "enforced" }, volumes, ...more };
  return eventually(() => cluster.ok("importer", "/api/v1/compliance", { body }));
}

/** @param {Page} page
 * @param {string} name */
async function download(page, name) {
  const [file] = await Promise.all([page.waitForEvent("download"), page.getByRole("link", { name }).click()]);
  return file.path();
}

/** @param {Page} page
 * @param {string} query */
async function computers(page, query) {
  await page.goto(`/computers?${query}`);
  await page.getByText("in all, as of").waitFor();
}

before(async () => {
  await cluster.start();
  // 1 to 56 comply, and ten of them were encrypted over the last weeks.
  await Promise.all(
    Array.from({ length: 56 }, async (_, place) => {
      const n = place + 1;
      await cluster.escrow(key(n));
      for (let days = 90; n <= 10 && days > 7 * n; days -= 20) await report(n, days, PLAIN);
      await report(n, 0, n <= 3 ? { method: "aes-128" } : {});
    }),
  );
  await cluster.escrow(key(59));
  await report(57, 45, PLAIN);
  await report(58, 0, PLAIN, { name: HOSTILE, model: HOSTILE });
  await report(59, 0, { recovery_keys: [key(99).key_id] });
  await report(60, 0, { volume: "$(reboot):" });
  for (const user of [key(1).user, key(2).user]) {
    await cluster.call("helpdesk", `/api/v1/keys/${key(1).key_id}/reveal`, { body: { reason: HOSTILE, user } });
  }
  await eventually(async () => assert.equal((await cluster.ok("auditor", "/api/v1/fleet")).total, 60));
});
after(() => cluster.stop());

test("each role has its own pages, and all of them work without scripts", async () => {
  for (const [role, names] of Object.entries({
    helpdesk: ["Recover a key", "Computers"],
    "helpdesk-advanced": ["Recover a key", "Approvals", "Computers"],
    officer: ["Approvals", "Computers", "Enrolment", "Policy", "Staff", "Cluster"],
    auditor: ["Computers", "Enrolment", "Audit trail", "Policy", "Staff", "Cluster"],
    operator: ["Computers", "Enrolment", "Policy", "Staff", "Cluster"],
  })) {
    const page = await signedIn(cluster, role, { javaScriptEnabled: false });
    const links = page.getByRole("navigation").getByRole("link");
    assert.deepEqual(await links.allInnerTexts(), names);
    for (const place of names.keys()) {
      assert.equal((await page.goto((await links.nth(place).getAttribute("href")) ?? ""))?.status(), 200);
    }
  }
});

test("the computers that need attention come first, and the list is filtered, sorted and paged", async () => {
  const page = await signedIn(cluster, "auditor");
  await says(page, "60 in all", "Not compliant: from 10 to 3", "93.3\u00a0%", HOSTILE);
  // One of 60 is 1.67 %. Shares are rounded down, as in the evidence.
  await says(page, "1.6\u00a0%");
  assert.equal(await page.locator(".fleet rect").count(), 100);
  assert.equal(await page.locator("main img").count(), 0);
  await inspect(page, "fleet");
  const first = await listed(page);
  assert.deepEqual(first.slice(0, 5), ["PC-0059", "PC-0060", "PC-0058", "PC-0057", "PC-0001"]);
  await press(page, "Next page");
  assert.equal(new Set([...first, ...(await listed(page))]).size, 60);
  await press(page, "Previous page");
  assert.deepEqual(await listed(page), first);
  await press(page, "Escrowed key does not match");
  assert.deepEqual(await listed(page), ["PC-0059"]);
  await says(page, "Matches: 1");
  assert.equal(await page.getByText("Drive C: key not escrowed").count(), 0);
  await inspect(page, "fleet-filtered");
  await press(page, "PC-0059");
  await says(page, "Does not match the drive");
  assert.equal(await page.getByText("Current key", { exact: true }).count(), 0);
  assert.equal(await page.getByText("no key is escrowed").count(), 0);

  // PC-0057 is not encrypted either, but its report is too old to say so.
  await computers(page, "");
  await press(page, "Not encrypted");
  assert.deepEqual(await listed(page), ["PC-0058"]);
  const { unprotected, matches } = await cluster.ok("auditor", "/api/v1/fleet?reason=not-encrypted");
  assert.deepEqual([unprotected, matches], [{ "not-encrypted": 1, "protection-off": 0 }, 2]);
  const { text, headers } = await cluster.call("auditor", "/api/v1/fleet/export?reason=not-encrypted");
  assert.deepEqual(text.match(/^"PC-\d+"/gm), ['"PC-0057"', '"PC-0058"']);
  assert.match(`${headers["content-disposition"]}`, /"computers-\d{4}-\d\d-\d\d\.csv"/);
  assert.equal((await cluster.call("auditor", "/api/v1/fleet?reason=nonsense")).status, 400);
  await press(page, "Show all computers");
  assert.deepEqual(await listed(page), first);

  await computers(page, "sort=name");
  await press(page, "Next page");
  assert.deepEqual(
    await listed(page),
    Array.from({ length: 10 }, (_, place) => key(51 + place).machine),
  );
  await page.getByRole("searchbox").fill(" pc-005 ");
  await page.getByLabel("Problem or status").selectOption("Not compliant");
  await press(page, "Find");
  await press(page, "Last report");
  assert.deepEqual(await listed(page), ["PC-0058", "PC-0059"]);
  await press(page, "Last report");
  assert.deepEqual(await listed(page), ["PC-0059", "PC-0058"]);
  const csv = fs.readFileSync(await download(page, "Download as CSV"), "utf8");
  assert.ok(csv.split("\n").length === 4 && csv.includes(`"'=1+1;<img src=x>""</svg>"`), csv);

  for (const user of ["USER7@corp", "User7"]) {
    await computers(page, `user=${user}`);
    assert.deepEqual(await listed(page), ["PC-0007"]);
  }
  await computers(page, "user=user7@other");
  await says(page, "No computer matches");
  await computers(page, `name=${key(1).secret}`);
  assert.ok((await page.getByRole("alert").isVisible()) && !(await page.content()).includes(key(1).secret));
});

test("each week of the course, and a day in the past, have the figures of the report of that time", async () => {
  const { course } = await cluster.ok("auditor", "/api/v1/fleet");
  assert.equal(course.length, 13);
  for (const { at, machines } of course.slice(0, -1)) {
    const lines = await cluster.cli("auditor", "report", "enterprise", "--format", "json", "--as-of", at);
    const rows = lines
      .split("\n")
      .map((line) => JSON.parse(line).row)
      .filter((row) => row?.machines);
    assert.deepEqual(machines, Object.fromEntries(rows.map((row) => [row.status, row.machines])), at);
  }
  const page = await signedIn(cluster, "operator");
  await page.getByLabel("As it was on").fill(daysAgo(80).slice(0, 10));
  await page.getByRole("button", { name: "Show", exact: true }).click();
  await page.getByText("10 in all").waitFor();
  await press(page, "PC-0004");
  await says(page, "Drive C: not encrypted", "No key is escrowed", "As of", "Reported only afterwards");
});

test("only an auditor learns who saw a key, and the help desk learns no user", async () => {
  const [auditor, desk] = [await signedIn(cluster, "auditor"), await signedIn(cluster, "helpdesk")];
  await press(auditor, "PC-0001");
  await says(auditor, "Users\nCORP\\user1", "Rotation pending", "on every node", "Help desk", HOSTILE);
  await inspect(auditor, "machine");
  for (const path of [
    "/computers",
    "/computers/export",
    "/computer?name=pc-0001",
    "/api/v1/fleet",
    "/api/v1/machines/PC-0001",
  ]) {
    for (const role of ["helpdesk", "operator"]) {
      const { text } = await cluster.call(role, path);
      assert.equal(text.includes("user1"), role === "operator", `${role} at ${path}`);
      assert.ok(!text.includes(key(1).secret) && !text.includes("/audit/"), BROKEN);
    }
  }
  await desk.goto("/computer?name=PC-0060");
  await says(desk, "Current key is not escrowed", "$(reboot):");
  await desk.getByRole("button", { name: "Copy" }).first().click();
  assert.equal(await desk.evaluate("navigator.clipboard.readText()"), "manage-bde -protectors -get DISK");
  await inspect(desk, "machine-without-key");
  assert.equal((await desk.goto("/computer?name=PC-9999"))?.status(), 404);
  await desk.goto("/computer?name=PC-0002");
  await press(desk, "Recover a key of this computer");
  await says(desk, "655FC902");
});

test("an officer sees what a change of the rules does before it is saved, and overwrites nobody", async () => {
  const [page, other] = [await signedIn(cluster, "officer"), await signedIn(cluster, "officer")];
  await other.goto("/rules/compliance");
  await page.goto("/rules");
  await says(page, "The help desk can see every kind of key", "own computers: BitLocker keys, LUKS keys");
  await inspect(page, "rules");
  await press(page, "Change Compliance");
  await page.getByLabel("Minimum cipher of system drives").selectOption("XTS-AES-128");
  await page.getByLabel("Days until a report is too old").fill("99999");
  await press(page, "Preview");
  assert.match(await page.locator(".problem").innerText(), /3650/);
  await says(page, "Please correct: Days until a report is too old");
  await inspect(page, "rules-form");
  await page.getByLabel("Days until a report is too old").fill("60");
  await press(page, "Preview");
  await says(
    page,
    "Not compliant instead of compliant",
    "Such as PC-0001, PC-0002, PC-0003",
    "Not compliant instead of unknown",
  );
  await inspect(page, "rules-preview");
  assert.equal((await cluster.ok("auditor", "/api/v1/policies/compliance")).version, 0);
  await press(page, "Back to the form");
  await press(page, "Preview");
  await press(page, "Save");
  await says(page, "The policy is saved", "Version 1, by officer", "XTS-AES-128");
  await eventually(async () =>
    assert.equal((await cluster.ok("auditor", "/api/v1/fleet")).course[12].machines["non-compliant"], 7),
  );
  await press(other, "Preview");
  await says(other, "Somebody else has changed the policy");
  assert.equal(await other.getByLabel("Days until a report is too old").inputValue(), "60");

  await press(page, "Change Access to keys");
  await page.getByLabel("Groups of computers").fill("board: pc-001?, PC-0020, CEO-*\n\n");
  await page.getByLabel("Groups whose keys require approval").fill(" board ");
  await page.getByLabel("Reasons to choose from").fill("</textarea><b>\nForgotten PIN");
  await press(page, "Preview");
  await says(page, "11\nKeys require approval", "</textarea><b>; Forgotten PIN");
  await says(page, "The pattern CEO-* matches no computer");
  await inspect(page, "rules-unmatched");
  await press(page, "Save");
  await says(page, "and so do the keys of: board");
  const { json } = await cluster.call("helpdesk-advanced", `/api/v1/keys/${key(20).key_id}/reveal`, {
    body: { reason: "x" },
  });
  assert.ok(json.error.approval, BROKEN);
  const { effects } = await cluster.ok("officer", "/api/v1/policies/reveals/preview", { body: {} });
  assert.deepEqual([effects[0].effect, effects[0].machines], ["Keys no longer need a second person", 11]);
});

test("an operator asks for an exemption, and an officer approves and ends it", async () => {
  const [operator, officer] = [await signedIn(cluster, "operator"), await signedIn(cluster, "officer")];
  const day = daysAgo(-30).slice(0, 10);
  await press(operator, "PC-0058");
  await act(operator, "Ask for an exemption");
  await press(operator, "Request the exemption");
  assert.match(await operator.getByRole("alert").innerText(), /The reason is missing/);
  await operator.getByLabel("Why it cannot").fill(HOSTILE);
  await operator.getByLabel("Last day").fill(day);
  await press(operator, "Request the exemption");
  await says(operator, `Requested, last day ${day}: ${HOSTILE}`);
  await officer.goto("/exemptions");
  await says(officer, "Violations that it would cover", "Drive C: not encrypted");
  await inspect(officer, "exemptions");
  await press(officer, "Approve PC-0058");
  await operator.reload();
  await says(operator, `Temporarily exempt, until ${day}`);
  await confirm(officer, "Revoke");
  assert.equal((await cluster.ok("auditor", "/api/v1/machines/PC-0058")).summary.status, "non-compliant");
});

test("a grant through the API ends as requested, unless it says otherwise", async () => {
  const [machine, until] = [key(57).machine, `${daysAgo(-7).slice(0, 10)}T12:00:00Z`];
  for (const more of [{}, { until: until.slice(0, 10) }, { for_good: true }]) {
    const { exemption } = await cluster.ok("operator", "/api/v1/exemptions", {
      body: { machine, reason: "lab", until },
    });
    await cluster.ok("officer", `/api/v1/exemptions/${exemption}`, { body: { machine, decision: "grant", ...more } });
    const { summary } = await cluster.ok("auditor", `/api/v1/machines/${machine}`);
    assert.equal(Date.parse(summary.status_until), more.for_good ? Number.NaN : Date.parse(until));
    await cluster.ok("officer", `/api/v1/exemptions/${exemption}`, { body: { machine, decision: "revoke" } });
  }
});

test("an auditor filters the trail, reads a record, and downloads an export that verifies", async () => {
  const page = await signedIn(cluster, "auditor");
  await press(page, "Audit trail");
  await says(
    page,
    "The hash chain is intact from record 1 to",
    "identical on 3 of 3 nodes",
    "Compliance policy changed",
    "Exemption ended",
  );
  await inspect(page, "audit");
  for (let n = 0; n < 50; n++)
    await cluster.ok("helpdesk-advanced", `/api/v1/keys/${key(2).key_id}/reveal`, { body: { reason: "x" } });
  await page.reload();
  const numbers = await page.getByRole("rowheader").allInnerTexts();
  do {
    await press(page, "Older records");
    numbers.push(...(await page.getByRole("rowheader").allInnerTexts()));
  } while (numbers.at(-1) !== "1");
  assert.deepEqual(
    numbers,
    numbers.map((_, place) => `${numbers.length - place}`),
  );

  await page.getByLabel("To", { exact: true }).fill(daysAgo(0).slice(0, 10));
  await page.getByLabel("Computer", { exact: true }).fill("pc-0001");
  await page.getByText("More options").click();
  await page.getByLabel("Result").selectOption("Denied");
  await press(page, "Filter");
  const csv = fs.readFileSync(await download(page, "Download as CSV"), "utf8");
  assert.ok(csv.split("\n").length === 3 && csv.includes(`"'=1+1;`), csv);
  await page.getByText("Verify the audit trail yourself").click();
  await cluster.cli(
    "auditor",
    "audit",
    "verify",
    await download(page, "Download the signed export"),
    "--expect-seq",
    numbers[0],
  );
  await page.goto(`/audit/${await page.getByRole("rowheader").innerText()}`);
  await says(page, "Key denied", "helpdesk (Help desk)", "CORP\\user2", HOSTILE);
  await inspect(page, "record");
  assert.equal((await page.goto("/audit/99999"))?.status(), 404);
  assert.equal((await cluster.call("auditor", "/api/v1/audit/export?machine=PC-0001")).status, 400);
});

test("only an officer changes the users and devices of a computer, and releases the name of a person", async () => {
  const [{ machine }, path] = [key(30), "/computer?name=PC-0030"];
  const [enrolment, pem] = [`${cluster.dir}/enrolment`, `${cluster.dir}/device.key`];
  await cluster.cli("officer", "enrolment", "create", "--known-machines", "--out", enrolment);
  const words = "req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=device -keyout".split(" ");
  const { stdout: request } = await run("openssl", [...words, pem]);
  const body = { machine, request, enrolment_key: fs.readFileSync(enrolment, "utf8") };
  const [der] = (await cluster.ok(null, "/api/v1/enrolments", { body })).certificates;
  const tls = { cert: new X509Certificate(Buffer.from(der, "base64")).toString(), key: fs.readFileSync(pem) };
  await cluster.ok(null, "/api/v1/keys", { tls, body: { ...key(130), machine, user: "CORP\\claimed" } });
  /** The secret of key `n`, by default the imported one, if the help desk gets it for this user. */
  const secretFor = async (/** @type {string} */ user, n = 30) =>
    (await cluster.call("helpdesk", `/api/v1/keys/${key(n).key_id}/reveal`, { body: { reason: "x", user } })).json
      .secret;
  const findings = () => cluster.cli("auditor", "report", "findings", "--machine", machine, "--consistency", "quorum");

  const [device] = (await cluster.ok("auditor", `/api/v1/machines/${machine}/access`)).devices;
  for (const role of ["auditor", "helpdesk"]) {
    const page = await signedIn(cluster, role);
    await page.goto(path);
    assert.equal(await page.getByRole("button", { name: /Assign|Remove|Accept/ }).count(), 0);
    assert.equal((await page.content()).includes("claimed"), role === "auditor");
    const session = await page.locator("[name=session]").first().inputValue();
    for (const [change, target] of Object.entries({ "add-user": "CORP\\guest", "accept-device": device.id })) {
      const form = { session, name: machine, change, target };
      assert.equal((await page.request.post("/computer/access", { form })).status(), 403, BROKEN);
    }
  }
  for (const user of ["CORP\\guest", "CORP\\claimed"]) assert.equal(await secretFor(user), undefined, BROKEN);

  const page = await signedIn(cluster, "officer");
  await page.goto(path);
  await act(page, "Assign a user");
  await page.getByLabel("User name").fill("guest");
  await press(page, "Find");
  await says(page, "type the whole name with its domain");
  assert.equal(await page.getByRole("button", { name: "Assign" }).count(), 0);
  await page.getByLabel("User name").fill("CORP\\guest");
  await press(page, "Find");
  await press(page, "Assign this name anyway");
  // An officer gives only the newest key of a drive.
  assert.equal(await secretFor("CORP\\guest"), undefined, BROKEN);
  assert.equal(await secretFor("CORP\\guest", 130), key(130).secret);
  await confirm(page, "Remove CORP\\guest");
  assert.equal(await secretFor("CORP\\guest", 130), undefined, BROKEN);
  await says(page, "removed by an officer", "Unverified");
  await inspect(page, "machine-access");
  assert.match(await findings(), /key-not-proved/);
  await press(page, "Accept");
  await says(page, "Named or accepted by an officer");
  assert.doesNotMatch(await findings(), /key-not-proved/);
  assert.equal(await secretFor("CORP\\claimed", 130), undefined, `${BROKEN}: accepting a device makes no tie`);
  await cluster.cli("officer", "machine", "user", "add", machine, "CORP\\claimed");
  // The imported key is of the installation before.
  assert.equal(await secretFor("CORP\\claimed"), undefined, BROKEN);
  assert.equal(await secretFor("CORP\\claimed", 130), key(130).secret);

  await press(page, "CORP\\claimed");
  await says(page, "Has not signed in", machine, "By the computer");
  await inspect(page, "person");
  await confirm(page, "This person has left");
  await says(page, "The name is now free");
  assert.equal(await secretFor("CORP\\claimed", 130), undefined, BROKEN);
});

test("an officer gives a group other settings, and a later change keeps the group", async () => {
  const { machine } = key(1);
  await cluster.setPolicy({ groups: { pilot: [machine] } });
  await report(1, 0, { protectors: ["recovery-password"] }, { tpm: "off" });
  const page = await signedIn(cluster, "officer");
  await page.goto("/rules/compliance");
  await page.getByLabel("Other settings for groups of computers").fill("pilots: grace_days=9");
  await press(page, "Preview");
  assert.match(await page.locator(".problem").innerText(), /group pilots, but the access policy does not define/);
  await page.getByLabel("Other settings for groups of computers").fill("pilot: grace_days=9, os_protectors=tpm-pin");
  await press(page, "Preview");
  await says(page, "The rules for the group pilot apply");
  await press(page, "Save");
  await page.goto("/rules/compliance");
  await page.getByLabel("Organisation that users see in dialogs").fill("Example");
  await press(page, "Preview");
  await press(page, "Save");
  await eventually(async () => {
    const told = await cluster.ok("auditor", `/api/v1/machines/${machine}/requirements`);
    assert.deepEqual([told.grace_days, told.os_protectors, told.organisation], [9, ["tpm-pin"], "Example"]);
  });
  await page.goto(`/computer?name=${machine}`);
  await says(page, "TPM\nTurned off", "Will ask for recovery at the next start");
});

test("in Japanese, the pages of computers, people and the policy have no English left", async () => {
  const page = await signedIn(cluster, "officer", { locale: "ja" });
  // Names of products, the data of these tests, and the examples of hints.
  const foreign =
    /BitLocker|FileVault|Linux|Example|Forgotten PIN|<\/textarea><b>|CORP\\\w+|officer|board|pilot|\S+=\S+/g;
  const machines = [1, 30, 59].map((n) => `/computer?name=${key(n).machine}`);
  const policy = ["/rules", "/rules/reveals", "/rules/compliance"];
  for (const path of ["/computers?name=PC-000", ...machines, `/person?name=${key(2).user}`, ...policy]) {
    await page.goto(path);
    assert.equal(await page.locator("main").getAttribute("lang"), "ja");
    await page.evaluate("document.querySelectorAll('code, .code').forEach((code) => code.remove())");
    const text = (await page.locator("main").innerText()).replace(foreign, "");
    assert.equal(text.match(/\b[A-Za-z][a-z]{2,}\b/g), null, path);
  }
  const german = await signedIn(cluster, "officer", { locale: "de" });
  for (const [place, path] of ["/computers", machines[2], ...policy].entries()) {
    await german.goto(path);
    await inspect(german, `german-${place}`);
  }
});

test("the cluster names the command for each warning, and the last node still shows every page", async () => {
  const page = await signedIn(cluster, "auditor");
  const shows = (/** @type {string[]} */ ...texts) =>
    eventually(() => page.goto("/cluster").then(() => says(page, ...texts)));
  await shows("All nodes are running.", "Up to 1 of them can stop", "Leader", "Schedule backups");
  await cluster.cli("operator", "backup", "hook", "freeze", "--config", cluster.nodes[2].config);
  await shows("verified on node 3");
  const consistency = async () => (await cluster.call("auditor", "/api/v1/fleet")).headers["strongroom-consistency"];
  assert.equal(await consistency(), "quorum");
  await cluster.kill(3);
  await shows("Node 3 is down. Keys stay available.", "systemctl start strongroom", "strongroom member replace 3");
  await inspect(page, "cluster");
  await cluster.kill(2);
  await shows("The cluster has no quorum", "strongroom restore --dry-run");
  assert.equal(await consistency(), "local");
  for (const [path, text] of [
    ["/computers", "60 in all"],
    ["/computer?name=PC-0001", "1 of 3 nodes"],
    ["/audit", "1 of 3 nodes"],
    ["/rules", "Version 3"],
  ]) {
    await page.goto(path);
    await says(page, text, "answering alone");
  }
});
