// Corrections, and machines that leave: in the JSON API, and on the page of a computer.
// Slow: this file runs only by name, or in `tests/long portal`.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { act, confirm, inspect, press, says, search, signedIn } from "./browser.js";
import { BROKEN, Cluster, key } from "./cluster.js";

/** @typedef {ReturnType<typeof key>} Key */

const cluster = new Cluster();
const PACKAGE = "AAH+/w==";
const access = (/** @type {{machine: string}} */ { machine }) => `/api/v1/machines/${machine}/access`;
const shown = (/** @type {{machine: string}} */ pc) => cluster.ok("auditor", access(pc));
const short = (/** @type {{key_id: string}} */ { key_id }) => key_id.slice(0, 8).toUpperCase();
const assign = (/** @type {{machine: string, user: string}} */ { machine, user }) =>
  cluster.cli("officer", "machine", "user", "add", machine, user);

/** @param {object[]} keys */
function imported(keys, correct = false) {
  return cluster.ok("importer", "/api/v1/imports", { body: { keys, correct } });
}

/** @param {object[]} keys
 * @returns {Promise<{is_there: boolean, remark: string | null}[]>} */
async function verified(keys) {
  return (await cluster.ok("importer", "/api/v1/verifications", { body: { keys } })).answers;
}

/** Checks that each key is in use under its machine, and opens.
 * @param {Key[]} keys */
async function hasExactly(keys) {
  const answers = (await verified(keys)).map((answer, n) => ({ ...answer, machine: keys[n].machine }));
  assert.deepEqual(
    answers.filter(({ is_there, remark }) => !is_there || remark),
    [],
  );
}

/** The secret that a profile gets under a key id, if any.
 * @param {{key_id: string}} key */
async function secretOf({ key_id }, profile = "helpdesk-advanced") {
  return (await cluster.call(profile, `/api/v1/keys/${key_id}/reveal`, { body: { reason: "locked out" } })).json.secret;
}

/** Makes a correction step by step, and returns the changes of each step.
 * @param {string} profile
 * @param {string} path */
async function steps(profile, path, dry_run = false) {
  /** @type {Record<string, string>[][]} */
  const all = [];
  let next = null;
  do {
    const step = await cluster.ok(profile, path, { body: { after: next, dry_run } });
    all.push(step.changes);
    next = step.next;
  } while (next);
  return all;
}

/** The device of a machine escrows a key, and reports that the key protects its disk.
 * @param {Key} body */
async function fromDevice(body) {
  const { machine, key_id } = body;
  const agent = await cluster.issue("agent", machine);
  await cluster.ok(agent, "/api/v1/keys", { body });
  const disk = { volume: "C:", kind: "os", protection: "on", conversion: "encrypted", method: "xts-aes-256" };
  const volumes = [{ ...disk, protectors: ["tpm", "recovery-password"], recovery_keys: [key_id] }];
  const report = { machine, at: new Date(), policy: { enforcement: "enforced" }, volumes };
  await cluster.ok(agent, "/api/v1/compliance", { body: report });
}

/** Imports another secret under the id of `right`, and then lets the device send `right`. Returns the imported key.
 * @param {Key} right
 * @param {string} secret */
async function disputed(right, secret) {
  await imported([{ ...right, secret }]);
  await fromDevice(right);
  const { keys } = await shown(right);
  return { secret, ...keys.find((/** @type {{state: string}} */ { state }) => state === "disputed") };
}

/** @param {string} profile
 * @param {{machine: string}} pc */
async function pageOf(profile, { machine }) {
  const page = await signedIn(cluster, profile);
  await page.goto(`/computer?name=${machine}`);
  return page;
}

/** Presses a button in the row of a key in doubt.
 * @param {import("./browser.js").Page} page
 * @param {{key_id: string}} key
 * @param {string} hasText */
function decide(page, key, hasText) {
  const row = page.getByRole("rowheader", { name: short(key) }).locator("..");
  return Promise.all([page.waitForEvent("load"), row.locator("button", { hasText }).click()]);
}

before(async () => {
  await cluster.start(1);
  await cluster.setPolicy({ retention: { purge_after_days: 0 } });
});
after(() => cluster.stop());

test("an import is listed and verified, and its undo takes several steps and spares a device's key", async () => {
  const keys = Array.from({ length: 70 }, (_, n) => key(100 + n));
  assert.ok((await verified(keys)).every(({ is_there }) => !is_there));
  const { import: id, answers } = await imported([...keys, { ...key(99), secret: "123456" }]);
  assert.deepEqual(
    answers.map((/** @type {{key_id: string}} */ { key_id }) => key_id),
    [...keys.map(({ key_id }) => key_id), null],
  );
  assert.match(answers[70].refused, /secret/);
  await hasExactly(keys);
  await fromDevice(keys[0]);

  const undo = `/api/v1/imports/${id}/undo`;
  const newest = async () => (await cluster.ok("auditor", "/api/v1/imports")).imports[0];
  const planned = await steps("importer", undo, true);
  const listed = await newest();
  assert.deepEqual([listed.id, listed.keys, listed.undone_at], [id, 70, null]);
  const done = await steps("importer", undo);
  assert.ok(done.filter((changes) => changes.some(({ key_id }) => key_id)).length > 1);
  const ofKeys = (/** @type {typeof done} */ all) => all.flat().filter(({ key_id }) => key_id);
  assert.deepEqual(ofKeys(planned), ofKeys(done));
  assert.ok((await newest()).undone_at);
  const [kept, ...others] = await verified(keys);
  assert.deepEqual(kept, { is_there: true, remark: null });
  for (const { is_there, remark } of others) assert.ok(is_there && remark?.includes("withdrawn"), `${remark}`);
  assert.equal(await secretOf(keys[69]), keys[69].secret, BROKEN);
  assert.equal(await secretOf(keys[69], await cluster.issue("self-service", "CORP/user169")), undefined, BROKEN);
});

test("the command line undoes a wrong correction, and each secret opens where it was", async () => {
  const right = Array.from({ length: 70 }, (_, n) => ({ ...key(200 + n), package: PACKAGE }));
  await imported(right);
  const wrong = right.map((own, n) => ({ ...own, machine: right[(n + 1) % right.length].machine }));
  wrong[0] = { ...right[0], secret: key(299).secret };
  const { import: id } = await imported(wrong, true);
  await hasExactly(wrong);
  assert.ok((await cluster.cli("importer", "import", "list")).includes(id.slice(0, 8)));
  await cluster.cli("officer", "import", "undo", id.slice(0, 8));
  await hasExactly(right);
  // The first key has never left its computer. The user of a key that has moved returns as a proposal.
  assert.equal((await shown(right[69])).people[0].answer.reason, "proposed");
  await assign(right[69]);
  for (const n of [0, 69]) {
    const user = await cluster.issue("self-service", right[n].user.replace("\\", "/"));
    assert.equal(await secretOf(right[n], user), right[n].secret);
    assert.equal(await secretOf(right[68], user), undefined, BROKEN);
  }
  assert.equal(await cluster.cli("importer", "import", "undo", id), "there is nothing to change");
});

test("a key is moved, withdrawn and restored, and opens with its package", async () => {
  const [moved, { machine }] = [{ ...key(2), volume: "D:", package: PACKAGE }, key(3)];
  await imported([moved, key(3)]);
  const user = await cluster.issue("self-service", "CORP/user3");
  const change = (/** @type {object} */ body) => cluster.ok("officer", `/api/v1/keys/${short(moved)}/change`, { body });
  assert.equal((await change({ change: "move", machine, dry_run: true })).keys.length, 2);
  assert.equal(await secretOf(moved, user), undefined, BROKEN);
  await change({ change: "move", machine });
  assert.equal(await secretOf(moved, user), undefined, `${BROKEN}: a move makes no tie`);
  await assign(key(3));
  assert.equal(await secretOf(moved, user), moved.secret);
  await change({ change: "withdraw", reason: "mistyped" });
  assert.equal(await secretOf(moved, user), undefined, BROKEN);
  await change({ change: "restore" });
  assert.equal(await secretOf(moved, user), moved.secret);
  const body = { reason: "damaged disk", package: true };
  assert.equal(
    (await cluster.ok("helpdesk-advanced", `/api/v1/keys/${moved.key_id}/reveal`, { body })).package,
    PACKAGE,
  );
});

test("a purge needs a retirement and two officers, and no import brings the key back", async () => {
  const pc = key(4);
  await imported([pc]);
  const purge = (profile = "officer") => cluster.call(profile, access(pc), { body: { change: "purge" } });
  const departure = async () =>
    (await cluster.ok("auditor", "/api/v1/departures")).machines.find(
      (/** @type {Key} */ { machine }) => machine === pc.machine,
    );
  assert.equal((await purge()).status, 409, BROKEN);
  await cluster.ok("officer", access(pc), { body: { change: "retire", reason: "scrapped" } });
  for (const _ of [1, 2]) assert.equal((await purge()).json.is_gone, false, BROKEN);
  const { retire_reason, purge_asked_by } = await departure();
  assert.deepEqual([retire_reason, purge_asked_by], ["scrapped", "spiffe://dev/officer/officer"]);
  assert.equal(await secretOf(pc), pc.secret, BROKEN);
  assert.equal((await purge(await cluster.issue("officer", "second"))).json.is_gone, true);
  assert.match((await imported([pc])).answers[0].refused, /purged/);
  assert.deepEqual(await verified([pc]), [{ is_there: false, remark: "this key was purged" }]);
  assert.deepEqual([await secretOf(pc), await departure()], [undefined, undefined], BROKEN);
});

test("a purge names the key of a new computer with a retired name, and keeps it", async () => {
  const old = key(40);
  const next = { ...key(41), machine: old.machine };
  await imported([old]);
  await cluster.ok("officer", access(old), { body: { change: "retire", reason: "scrapped" } });
  await imported([next]);
  const { status, text } = await cluster.call("officer", access(old), { body: { change: "purge" } });
  assert.equal(status, 409);
  assert.deepEqual([text.includes(next.key_id), text.includes(old.key_id)], [true, false], text);
  assert.equal(await secretOf(next), next.secret);
});

test("a person is erased from every machine", async () => {
  const pcs = [key(5), { ...key(6), user: key(5).user }];
  await imported(pcs);
  const forget = `/api/v1/people/${encodeURIComponent(key(5).user)}/forget`;
  for (const dry_run of [true, false]) {
    const machines = (await steps("officer", forget, dry_run)).flat().map(({ machine }) => machine);
    assert.deepEqual(machines.filter(Boolean), ["PC-0005", "PC-0006"]);
    for (const pc of pcs) assert.equal((await shown(pc)).assignments.length, dry_run ? 1 : 0);
  }
});

test("the report on a migration says which devices have proved their keys", async () => {
  await imported([key(7), key(8)]);
  await fromDevice(key(7));
  const { text } = await cluster.call("auditor", "/api/v1/fleet/migration");
  assert.match(text, /^"PC-0007",.*,"proved",1,1,/m);
  assert.match(text, /^"PC-0008",.*,"waiting",1,0,/m);
});

// The walk in api.test.js tries each route with each role, but only one change of a machine.
test("only an officer changes the life or the name of a machine, also in a dry run", async () => {
  await imported([key(1), key(9)]);
  const before = await shown(key(1));
  for (const profile of ["importer", "helpdesk-advanced", "agent-PC-0001"])
    for (const change of ["rename", "merge", "retire", "lost", "reactivate", "rotate", "purge"])
      for (const dry_run of [true, false]) {
        const body = { change, dry_run, target: change === "lost" ? null : key(9).machine };
        assert.equal((await cluster.call(profile, access(key(1)), { body })).status, 403, `${BROKEN}: ${change}`);
      }
  assert.deepEqual(await shown(key(1)), before, BROKEN);
});

test("an officer asks for new keys, retires a computer, takes that back, and marks it as lost", async () => {
  const pc = key(10);
  await fromDevice(pc);
  await assign(pc);
  assert.deepEqual((await shown(pc)).keys[0].users, [pc.user]);
  const page = await pageOf("officer", pc);
  await act(page, "Rotate keys");
  await says(page, "Key rotation pending since");
  assert.equal((await cluster.ok("importer", `/api/v1/machines/${pc.machine}/rotation`)).keys[0].key_id, pc.key_id);
  await act(page, "Retire");
  await page.getByLabel("Why it is no longer used").fill("Sold to a dealer");
  await confirm(page, "Retire");
  await says(page, "Retired on", "Sold to a dealer");
  const desk = await pageOf("helpdesk", pc);
  /** How often the officer and the help desk are told that it is compliant. */
  const compliant = async () => {
    await desk.reload();
    return Promise.all([page, desk].map((own) => own.locator(".head .state", { hasText: /^Compliant/ }).count()));
  };
  assert.deepEqual(await compliant(), [0, 0]);
  assert.deepEqual((await shown(pc)).keys[0].users, []);
  await act(page, "Return to service");
  assert.deepEqual((await shown(pc)).keys[0].users, [], BROKEN);
  await act(page, "Mark as lost");
  await page.getByLabel("How it was lost or stolen").fill("Left on a train");
  await press(page, "Mark as lost");
  await says(page, "Lost or stolen on", "Left on a train", "It was encrypted");
  assert.deepEqual(await compliant(), [0, 0]);
  const auditor = await signedIn(cluster, "auditor");
  await auditor.goto(`/computers?name=${pc.machine}`);
  await says(auditor, "Lost or stolen");
  assert.equal(await secretOf(pc), undefined, BROKEN);
  await act(page, "Retire");
  await confirm(page, "Retire");
  await inspect(page, "computer-lost-and-retired");
  await says(page, "Key rotation requested");
  assert.equal(await page.getByText("counts as revealed").count(), 0, "nobody could have seen the key");
});

test("a user from an import and from the device is listed once, and a removal is no reveal", async () => {
  const pc = key(15);
  await imported([{ ...pc, user: pc.user.toUpperCase() }]);
  await fromDevice(pc);
  assert.equal((await shown(pc)).assignments.length, 2);
  const page = await pageOf("officer", pc);
  const users = page.getByRole("table", { name: "Users" }).getByRole("rowheader");
  assert.equal(await users.count(), 1);
  await says(page, "By an import", "By the computer");
  await inspect(page, "computer-two-sources");
  await press(page, pc.user);
  assert.equal(await page.getByRole("link", { name: pc.machine }).count(), 1);
  await says(page, "By an import", "By the computer");

  await press(page, pc.machine);
  await confirm(page, `Remove ${pc.user}`);
  assert.equal(await users.count(), 1);
  await says(page, "removed by an officer", "Key counts as revealed");
  assert.deepEqual(await cluster.reveals(pc), []);
  assert.equal(await page.getByText("Key revealed").count(), 0, "the history reports a reveal that did not happen");
});

test("the date from an import is not called the day on which the key was stored", async () => {
  const [dated, undated] = [{ ...key(16), created: "2020-02-03T04:05:06Z" }, key(17)];
  await imported([dated, undated]);
  const page = await signedIn(cluster, "helpdesk-advanced");
  await search(page, dated.machine);
  await says(page, "Imported, dated 2020-02-03");
  await search(page, undated.machine);
  assert.match(await page.locator(".found li").innerText(), /Escrowed \d{4}-/);
});

test("an officer settles keys in doubt, and an auditor only sees them", async () => {
  const [first, second, copy] = [key(11), key(12), { ...key(13), secret: key(11).secret }];
  const [used, withdrawn] = [await disputed(first, key(21).secret), await disputed(second, key(22).secret)];
  await fromDevice(copy);
  const reader = await pageOf("auditor", first);
  await says(reader, "Conflicting key", `It has the ID ${short(first)}`, `is escrowed for ${copy.machine}`);
  assert.equal(await reader.locator('form[action="/computer/access"]').count(), 0);

  const page = await pageOf("officer", first);
  await inspect(page, "computer-keys-in-doubt");
  await decide(page, used, "Use this key");
  assert.equal(await page.getByRole("heading", { name: "Conflicting keys" }).count(), 0);
  assert.equal(await secretOf(first), used.secret);
  assert.equal((await verified([first]))[0].is_there, true, BROKEN);

  await page.goto(`/computer?name=${second.machine}`);
  await decide(page, withdrawn, "Withdraw");
  await press(page, "Confirm");
  await says(page, "Withdrawn");
  assert.equal(await page.getByText("Conflicting").count(), 0);
  assert.deepEqual([await secretOf(second), await secretOf(withdrawn)], [second.secret, withdrawn.secret], BROKEN);
});

test("the help desk is offered the device's key first, and the one in doubt after it", async () => {
  const pc = key(14);
  const { secret } = await disputed(pc, key(24).secret);
  const page = await signedIn(cluster, "helpdesk-advanced");
  await search(page, short(pc));
  const [own, other] = await page.locator(".found li").allInnerTexts();
  assert.ok(own.startsWith(short(pc)) && !own.includes("Conflicting"), own);
  assert.match(other, /Conflicting key for C:/);
  await Promise.all([page.waitForEvent("load"), page.locator(".found li a").first().click()]);
  assert.equal(await page.locator("p.id").innerText(), short(pc), "the form shows the key that it will reveal");
  await search(page, short(pc));
  await Promise.all([page.waitForEvent("load"), page.locator(".found li a").last().click()]);
  await page.getByLabel("Reason").fill("The first key failed");
  await press(page, "Reveal the key");
  assert.ok((await page.content()).includes(secret));
});
