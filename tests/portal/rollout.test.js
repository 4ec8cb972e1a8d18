// A rollout in the portal: the modes of groups, computers that wait for their OU, and computers that are renamed.

import assert from "node:assert/strict";
import fs from "node:fs";
import { after, before, test } from "node:test";
import { ask, confirm, inspect, press, says, search, signedIn } from "./browser.js";
import { BROKEN, Cluster, key } from "./cluster.js";

/** @typedef {import("./browser.js").Page} Page */

const cluster = new Cluster();
const [UNSET, REPORT, KEYS] = ["Not set by Strongroom", "Report only", "Escrow and rotate keys"];
const [ENCRYPT, PIN, SAME] = ["Encrypt", "Encrypt with PIN", "Same as all computers"];
const ALL = "All computers";
const PLAIN = { volume: "C:", kind: "os", protection: "off", conversion: "decrypted", method: "none" };
const name = (/** @type {number} */ n) => key(n).machine;
const COMPUTERS = [1, 2, 3, 4, 5, 6, 7, 8].map(name);
/** The computers of each row of the Policy page. The first four are in the OU Berlin.
 * @type {Record<string, string[]>} */
const members = { [ALL]: COMPUTERS };

/** @param {string} machine
 * @param {object} [more] */
async function report(machine, more) {
  const file = `${cluster.dir}/report.json`;
  const document = { machine, at: new Date(), policy: { enforcement: "enforced" }, volumes: [PLAIN], ...more };
  fs.writeFileSync(file, JSON.stringify(document));
  await cluster.cli("importer", "compliance", "put", "--many", file);
}

/** @param {string[]} rows of a name and an OU below corp.example */
async function importUnits(...rows) {
  const file = `${cluster.dir}/computers.csv`;
  fs.writeFileSync(file, ["machine,ou", ...rows.map((row) => row.replace(",", ",corp.example/"))].join("\n"));
  await cluster.cli("importer", "import", "csv", file);
}

/** What the agent of a computer is told, asked with its own certificate.
 * @param {string} machine */
const told = (machine) => cluster.ok(`agent-${machine}`, `/api/v1/machines/${machine}/requirements`);

/** The mode that an agent carries out with these requirements.
 * @param {{may_change: string | null, enforce: boolean, os: {required: boolean}, os_protectors: string[]}} answer */
function modeOf({ may_change, enforce, os, os_protectors }) {
  if (enforce && os.required) return os_protectors.includes("tpm-pin") ? PIN : ENCRYPT;
  return { nothing: REPORT, passwords: KEYS, unset: UNSET }[may_change ?? "unset"];
}

/** @param {Page} page
 * @param {string} group
 * @param {Record<string, string>} fields */
async function previewGroup(page, group, fields) {
  await page.goto("/rules");
  await page.getByText("New group").click();
  await page.getByLabel("Name of the group").fill(group);
  for (const [label, value] of Object.entries(fields)) await page.getByLabel(label).fill(value);
  await press(page, "Preview");
}

/** @param {Page} page
 * @param {string} row
 * @param {string} mode
 * @param {string} [priority] */
async function previewMode(page, row, mode, priority) {
  await page.goto("/rules");
  const form = page.getByRole("form", { name: row, exact: true });
  await form.getByLabel("Mode").selectOption({ label: mode });
  if (priority) await form.getByLabel("Order of the groups").selectOption(priority);
  await Promise.all([page.waitForEvent("load"), form.getByRole("button").click()]);
}

/** Saves a preview, unless it has no changes.
 * @param {Page} page */
async function save(page) {
  if (await page.getByRole("button", { name: "Save" }).count()) await press(page, "Save");
  else await page.goto("/rules");
}

/** The rows of the Policy page as a visitor reads them, from the top.
 * @param {Page} page */
const rowsOf = (page) =>
  page.locator("form.modes").evaluateAll((forms) =>
    forms.map((form) => ({
      row: form.parentElement?.querySelector("b span")?.textContent ?? "",
      mode: form.querySelector("[name=mode] option:checked")?.textContent ?? "",
      followers: Number(form.parentElement?.textContent?.match(/follow this row: (\d+)/)?.[1] ?? 0),
    })),
  );

before(async () => {
  await cluster.start(1);
  await cluster.setPolicy({ reasons: { listed: ["Forgotten PIN"] } });
  await importUnits(...COMPUTERS.map((machine, place) => `${machine},${place < 4 ? "Berlin" : "Paris"}`));
  for (const machine of [...COMPUTERS, "NEW-1"]) {
    // The cluster comes with the profile of one agent.
    if (!fs.existsSync(cluster.profile(`agent-${machine}`))) await cluster.issue("agent", machine);
  }
  for (const machine of COMPUTERS) await report(machine);
});
after(() => cluster.stop());

test("a new exception overrules an older group, after a preview that counts the effect", async () => {
  const page = await signedIn(cluster, "officer");
  await previewGroup(page, "berlin", {});
  assert.match(await page.getByRole("alert").innerText(), /The group is empty.*computer names/);
  await inspect(page, "policy-new-group");
  await previewGroup(page, "berlin", { "organisational unit": "corp.example/Berlin" });
  await says(page, "4\nIn the new group berlin");
  await save(page);
  await previewMode(page, "Group berlin", PIN);
  await says(page, "4\nWill start encrypting", "4\nThe agent asks the user for a PIN", "additional authentication");
  await inspect(page, "policy-mode-preview");
  await save(page);

  members["Group berlin"] = COMPUTERS.slice(0, 4);
  members["Group spared"] = [name(1), name(5)];
  await previewGroup(page, "spared", { "Single computers": members["Group spared"].join("\n") });
  await save(page);
  await previewMode(page, "Group spared", REPORT);
  await says(page, "1\nNo longer follows the group berlin", "spared, berlin");
  await save(page);
  assert.deepEqual(await rowsOf(page), [
    { row: ALL, mode: UNSET, followers: 3 },
    { row: "Group spared", mode: REPORT, followers: 2 },
    { row: "Group berlin", mode: PIN, followers: 3 },
  ]);
  await inspect(page, "policy-modes");
  assert.deepEqual([modeOf(await told(name(1))), modeOf(await told(name(2)))], [REPORT, PIN]);

  await page.goto("/rules/compliance");
  await page.getByLabel("Other settings for groups of computers").fill("berlin: grace_days=3");
  await press(page, "Preview");
  await save(page);
  const { grace_days, ...answer } = await told(name(2));
  assert.deepEqual([modeOf(await told(name(1))), modeOf(answer), grace_days], [REPORT, PIN, 3]);
  // A group with other settings and no mode would lend them to the computers of later groups.
  await page.goto("/rules/compliance");
  await page.getByLabel("Other settings for groups of computers").fill("");
  await press(page, "Preview");
  await save(page);
});

test("the key page announces no rotation and no new PIN under Report only", async () => {
  await cluster.escrow(key(1), key(2));
  const desk = await signedIn(cluster, "helpdesk");
  await ask(desk, key(1));
  await says(desk, "This key stays valid", "an administrator must set the new PIN");
  assert.doesNotMatch(await desk.locator("main").innerText(), /asked to rotate|a window offers/);
  await ask(desk, key(2));
  await says(desk, "asked to rotate this key", "a window offers to set a new PIN");
});

test("for random overlapping groups, the pages show the mode that each agent is told", async () => {
  let state = Number(process.env.STRONGROOM_SEARCH_FROM ?? 109);
  /** @template T
   * @param {T[]} choices */
  const pick = (choices) => {
    state = (state * 48_271) % 2_147_483_647;
    return choices[state % choices.length];
  };
  const page = await signedIn(cluster, "officer");
  for (const group of ["one", "two", "three"]) {
    const names = [...new Set([1, 2, 3, 4, 5].map(() => pick(COMPUTERS)))];
    members[`Group ${group}`] = names;
    await previewGroup(page, group, { "Single computers": names.join("\n") });
    await save(page);
  }
  const modes = () => Promise.all(COMPUTERS.map(async (machine) => modeOf(await told(machine))));
  const encrypts = (/** @type {string | undefined} */ mode) => mode === ENCRYPT || mode === PIN;
  let before = await modes();
  for (let step = 0; step < (process.env.STRONGROOM_LONG ? 150 : 25); step++) {
    const row = pick(Object.keys(members));
    const mode = pick([REPORT, KEYS, ENCRYPT, PIN, row === ALL ? UNSET : SAME]);
    const priorities = page.getByRole("form", { name: row, exact: true }).locator("[name=priority] option");
    const places = await priorities.evaluateAll((options) => options.map((own) => own.getAttribute("value") ?? ""));
    await previewMode(page, row, mode, pick(["", pick(["", ...places])]));
    const announced = (await page.locator("main").innerText()).match(/(\d+)\nWill start encrypting/)?.[1] ?? 0;
    await save(page);

    const [rows, now] = [await rowsOf(page), await modes()];
    const story = `${BROKEN} at step ${step}, ${row}: ${mode}; ${JSON.stringify({ rows, members })}`;
    assert.equal(rows.find((own) => own.row === row)?.mode, mode, story);
    const followed = COMPUTERS.map(
      (machine) => rows.slice(1).find((own) => own.mode !== SAME && members[own.row].includes(machine)) ?? rows[0],
    );
    for (const [place, machine] of COMPUTERS.entries()) {
      const html = await (await page.request.get(`/computer?name=${machine}`)).text();
      assert.ok(html.includes(`<dd>${now[place]} (${followed[place].row})</dd>`), `${machine}: ${story}`);
      assert.equal(followed[place].mode, now[place], `${machine}: ${story}`);
    }
    for (const own of rows) assert.equal(own.followers, followed.filter((other) => other === own).length, story);
    const started = now.filter((own, place) => encrypts(own) && !encrypts(before[place]));
    assert.equal(Number(announced), started.length, story);
    before = now;
  }
});

test("a new computer waits for its OU, and its page says so", async () => {
  const page = await signedIn(cluster, "officer");
  for (const [row, mode] of [
    ["Group berlin", REPORT],
    [ALL, ENCRYPT],
  ]) {
    await previewMode(page, row, mode);
    await save(page);
  }
  await report("NEW-1");
  const { enforce, os, fixed, waits_for_unit } = await told("NEW-1");
  assert.deepEqual([enforce, os.required, fixed.required, waits_for_unit], [false, false, false, true], BROKEN);
  await page.reload();
  await says(page, "because their OU is not known: 1");
  await page.goto("/computer?name=NEW-1");
  await says(page, "does not encrypt until its OU is known", "the group berlin", "Import the directory");
  await inspect(page, "machine-waits");
  await importUnits("NEW-1,Paris");
  assert.equal(modeOf(await told("NEW-1")), ENCRYPT);
});

test("automatic device encryption raises no alarm, and gets advice that works", async () => {
  const volumes = [{ ...PLAIN, conversion: "encrypted", method: "xts-aes-128", protectors: [], recovery_keys: [] }];
  await report("AUTO-1", { volumes });
  await importUnits("AUTO-1,Berlin");
  const page = await signedIn(cluster, "officer");
  await page.goto("/computer?name=AUTO-1");
  await says(page, "Windows has encrypted the drive automatically");
  assert.doesNotMatch(await page.locator("main").innerText(), /Resume the protection|not escrowed/i);
  await inspect(page, "machine-clear-key");
});

test("the desk finds a renamed computer by its new name, and an officer joins its records", async () => {
  const renamed = { ...key(20), machine: "DESKTOP-7H2K9QF" };
  await cluster.escrow(renamed);
  await report(renamed.machine, { name: "PAR-0142" });
  await importUnits("PAR-0142.corp.example,Paris");
  const desk = await signedIn(cluster, "helpdesk");
  await search(desk, "PAR-0142");
  assert.match(await desk.locator("article").first().innerText(), new RegExp(renamed.key_id.slice(0, 8), "i"));
  await says(desk, "probably renamed: look at DESKTOP-7H2K9QF");
  await inspect(desk, "search-renamed");

  const shown = await cluster.cli("officer", "machine", "show", renamed.machine, "--output", "table");
  assert.match(shown, /strongroom machine merge DESKTOP-7H2K9QF --into PAR-0142.corp.example/);
  const officer = await signedIn(cluster, "officer");
  await officer.goto("/computer?name=PAR-0142.corp.example");
  await inspect(officer, "machine-renamed");
  await confirm(officer, "Merge the records");
  await says(officer, "The records are merged");
  await search(desk, "PAR-0142");
  assert.equal(await desk.locator("article").count(), 1);
  await ask(desk, renamed);
  await says(desk, renamed.secret);
});

test("the approver of a changed group sees how many computers will start encrypting", async () => {
  const { groups } = (await cluster.ok("auditor", "/api/v1/policies/reveals")).policy;
  await cluster.setPolicy({ groups: { ...groups, berlin: ["corp.example/Berlin", "LATE-*"] } });
  await report("LATE-1");
  await importUnits("LATE-1,Paris");
  await cluster.cli("officer", "approval", "require", "on");
  const page = await signedIn(cluster, "officer");
  await page.goto("/rules/reveals");
  const lines = page.getByLabel("Groups of computers");
  await lines.fill((await lines.inputValue()).replace(", LATE-*", ""));
  await press(page, "Preview");
  await press(page, "Save");
  await says(page, "This request needs approval");
  assert.equal(modeOf(await cluster.ok("auditor", "/api/v1/machines/LATE-1/requirements")), REPORT, BROKEN);

  const second = await cluster.issue("officer", "second");
  const approver = await signedIn(cluster, second);
  await approver.goto("/approvals");
  await says(approver, "1\nWill start encrypting", "Such as LATE-1");
  await inspect(approver, "approvals-policy");
  const id = await approver.locator("[name=approval]").inputValue();
  assert.match(await cluster.cli(second, "approval", "show", id), /will start encrypting: 1/);
});
