// An officer confirms the users whom imports propose, and resumes the ties that a restore has suspended.

import assert from "node:assert/strict";
import fs from "node:fs";
import { after, before, test } from "node:test";
import { inspect, press, says, signedIn } from "./browser.js";
import { BROKEN, Cluster, key, program, run } from "./cluster.js";

const cluster = new Cluster();
const [PAGE, CONFIRM, RESUME] = ["/computers/proposals", "/api/v1/assignments/confirm", "/api/v1/assignments/resume"];
const [SELECT_ALL, CONFIRM_SELECTED] = ["Select all without a warning", "Confirm the selected users"];
const [TECH, COLLEAGUE] = ["CORP\\tech", "CORP\\colleague"];
const SPARES = [11, 12, 13, 14, 15];
let files = 0;

/** @param {string[]} lines */
function load(...lines) {
  const file = `${cluster.dir}/import-${++files}.csv`;
  fs.writeFileSync(file, lines.join("\n"));
  return cluster.cli("importer", "import", "csv", file);
}

/** Imports the keys of these computers, and a list of their users.
 * @param {number[]} numbers */
async function propose(numbers, usersOf = (/** @type {number} */ n) => key(n).user) {
  const rows = numbers.map(key).map(({ machine, key_id, secret }) => `${machine},C:,${key_id},${secret}`);
  await load("machine,volume,key_id,secret", ...rows);
  await load("machine,users", ...numbers.map((n) => `${key(n).machine},${usersOf(n)}`));
}

/** The agent of computer `n` reports these users, one after another.
 * @param {number} n
 * @param {string[]} users */
async function signIn(n, ...users) {
  const { machine } = key(n);
  const agent = await cluster.issue("agent", machine);
  await cluster.ok(agent, "/api/v1/keys", { body: { ...key(n), user: null } });
  for (const user of users) {
    const body = { machine, at: new Date(), policy: { enforcement: "enforced" }, volumes: [], users: [user] };
    await cluster.ok(agent, "/api/v1/compliance", { body });
  }
}

/** Whether the basic help desk is given the key of computer `n` for `user`.
 * @param {number} n */
async function gets(n, user = key(n).user) {
  const body = { reason: "locked out", user };
  return (await cluster.call("helpdesk", `/api/v1/keys/${key(n).key_id}/reveal`, { body })).status === 200;
}

/** @param {number} n */
function proposal(n, user = key(n).user) {
  return { machine: key(n).machine, key_id: key(n).key_id, user };
}

/** How many audit records have this event.
 * @param {string} event */
async function recorded(event) {
  const lines = (await cluster.cli("auditor", "audit", "export", "--consistency", "quorum")).split("\n");
  return lines.filter((line) => line.includes(`"event":"${event}"`)).length;
}

before(async () => {
  await cluster.start(1);
  /** @type {Record<number, string>} */
  const shared = { 4: `CORP\\visitor;${key(4).user}`, ...Object.fromEntries(SPARES.map((n) => [n, TECH])) };
  await propose([1, 2, 3, 4, 5, 6, 7, ...SPARES], (n) => shared[n] ?? key(n).user);
  await signIn(5, COLLEAGUE, key(5).user);
  await signIn(7, key(7).user, COLLEAGUE);
});
after(() => cluster.stop());

test("the page shows what is known about each proposal, and only an officer can confirm one", async () => {
  const page = await signedIn(cluster, "auditor");
  await page.goto("/computers");
  await press(page, "Proposed users");
  const row = (/** @type {number} */ n) => page.getByRole("row", { name: key(n).machine }).innerText();
  assert.match(await row(1), /CORP\\user1\s+Imported \d{4}-\d\d-\d\d by importer\s*$/);
  assert.match(await row(4), /visitor.+One of several.+user4.+One of several/s);
  assert.match(await row(5), /user5.+Last signed in.+CORP\\colleague\s+Last signed in/s);
  assert.match(await row(7), /user7.+Somebody else may have this computer now/s);
  assert.match(await row(11), /tech.+Listed for many computers/s);
  assert.equal(await page.locator("main :is(input, button)").count(), 0);

  const listed = JSON.parse(await cluster.cli("officer", "machine", "unassigned", "--proposed", "--output", "json"));
  const users = listed.machines.map((/** @type {{user: string}} */ { user }) => user);
  assert.deepEqual(
    users,
    [1, 2, 3, 5, 6].map((n) => key(n).user),
  );
});

test("an officer confirms the selected users without JavaScript, and is told of each refusal", async () => {
  const styled = await signedIn(cluster, "officer");
  await styled.goto(`${PAGE}?tick=all`);
  await inspect(styled, "proposals");

  const page = await signedIn(cluster, "officer", { javaScriptEnabled: false });
  await page.goto(PAGE);
  await press(page, CONFIRM_SELECTED);
  await says(page, "No computer is selected.");
  await press(page, `${SELECT_ALL} (5)`);
  await page.getByLabel("PC-0002: CORP\\user2").uncheck();
  await page.getByLabel("PC-0004: CORP\\user4").check();
  // While the officer reads, one computer is reinstalled and another loses its user.
  await load("machine,volume,key_id,secret", `PC-0003,C:,${key(33).key_id},${key(33).secret}`);
  await cluster.cli("officer", "machine", "user", "remove", "PC-0006", key(6).user);
  await press(page, CONFIRM_SELECTED);
  await says(page, "Confirmed: 3. Refused: 2.");
  const [reinstalled, removed] = await page.locator("main li").allInnerTexts();
  assert.match(reinstalled, /^PC-0003 CORP\\user3\s+The computer has another key by now/);
  assert.match(removed, /^PC-0006 CORP\\user6\s.+an officer has removed them/);
  for (const n of [1, 4, 5]) assert.ok(await gets(n));
  for (const refused of [gets(2), gets(3), gets(33, key(3).user), gets(4, "CORP\\visitor"), gets(6), gets(11, TECH)])
    assert.equal(await refused, false, BROKEN);
  await press(styled, "Clear the selection");
  assert.equal(await styled.locator(":checked").count(), 0);

  await cluster.cli("officer", "machine", "user", "remove", "PC-0001", key(1).user);
  await page.reload();
  await says(page, "Confirmed: 2. Refused: 3.");
  assert.equal(await gets(1), false, BROKEN);
  assert.equal(await recorded("user-added"), 3, "the second form has assigned nobody");
});

test("the API confirms only what is proposed", async () => {
  const proposals = [proposal(2), proposal(11, "CORP\\stranger"), proposal(99), { ...proposal(12, TECH), key_id: "x" }];
  for (const _ of ["first", "again"]) {
    /** @type {{confirmed: number, refused: {machine: string, reason: string}[]}} */
    const { confirmed, refused } = await cluster.ok("officer", CONFIRM, { body: { proposals } });
    assert.deepEqual([confirmed, refused.map(({ machine }) => machine)], [1, ["PC-0011", "PC-0099", "PC-0012"]]);
    assert.match(refused[0].reason, /^This is not a proposal/);
  }
  assert.deepEqual([await gets(2), await gets(11, "CORP\\stranger")], [true, false], BROKEN);
  assert.equal(await recorded("user-added"), 4);
  assert.equal((await cluster.call("officer", CONFIRM, { body: { proposals: [] } })).status, 400);
  const mistaken = await cluster.call("officer", CONFIRM, { body: { proposals: [proposal(2, key(2).secret)] } });
  assert.deepEqual([mistaken.status, mistaken.text.includes(key(2).secret)], [400, false], BROKEN);
});

test("a user who would get no key is not confirmed", async () => {
  // Nothing tells which of two undated keys is in use.
  const rows = [20, 21].map((n) => `PC-0020,C:,${key(n).key_id},${key(n).secret}`);
  await load("machine,volume,key_id,secret", ...rows);
  await load("machine,users", `PC-0020,${key(20).user}`);
  const page = await signedIn(cluster, "officer");
  await page.goto(PAGE);
  await page.getByLabel("PC-0020: CORP\\user20").check();
  await press(page, CONFIRM_SELECTED);
  await says(page, "Confirmed: 0. Refused: 1.", "nothing shows which of its system drive", "--key-id");
  await inspect(page, "proposals-refused");
});

test("a large fleet is confirmed page by page", async (t) => {
  const count = Number(process.env.STRONGROOM_PROPOSALS ?? 800);
  const earlier = JSON.parse(await cluster.cli("officer", "machine", "unassigned", "--proposed", "--output", "json"));
  for (const { machine } of earlier.machines) await cluster.cli("officer", "machine", "retire", machine);
  await propose(Array.from({ length: count }, (_, n) => 1000 + n));
  const page = await signedIn(cluster, "officer");
  await page.goto(PAGE);
  const confirmed = [];
  const began = performance.now();
  for (let hasNext = true; hasNext; hasNext && (await press(page, "Next page"))) {
    await press(page, SELECT_ALL);
    await press(page, CONFIRM_SELECTED);
    confirmed.push(Number((await page.getByRole("status").innerText()).match(/^Confirmed: (\d+)\. Refused: 0\./)?.[1]));
    hasNext = (await page.getByRole("link", { name: "Next page" }).count()) > 0;
  }
  t.diagnostic(`${count} proposals took ${Math.round(performance.now() - began)} ms`);
  const all = confirmed.reduce((sum, own) => sum + own);
  assert.deepEqual([confirmed[0] >= 450 && confirmed[0] < 760, all], [true, count], confirmed.join());
  for (const n of [1000, 1499, 1500, 999 + count]) assert.ok(await gets(n));
});

test("the status and the overview say that a restore has suspended the ties, until an officer resumes them", async () => {
  const status = async () => JSON.parse(await cluster.cli("operator", "status", "--output", "json"));
  const isAdvised = async () =>
    /the restore of .+`strongroom machine user resume`/.test((await status()).advice.join());
  await cluster.escrow(key(8));
  assert.equal(await isAdvised(), false);
  assert.deepEqual(await cluster.ok("officer", RESUME, { body: {} }), { were_suspended: false });
  const restore = async () => {
    const [backup, { config }] = [`${cluster.dir}/${++files}.backup`, cluster.nodes[0]];
    await cluster.cli("operator", "backup", "create", backup);
    await cluster.kill(1);
    fs.copyFileSync(`${cluster.dir}/node-1/data/identity.key`, `${backup}.identity`);
    await run(program, ["restore", backup, "--config", config, "--identity", `${backup}.identity`, "--yes"]);
    await cluster.restart([1]);
    assert.deepEqual([await isAdvised(), await gets(8)], [true, false], BROKEN);
  };

  await restore();
  assert.doesNotMatch((await status()).warnings.join(), /suspended/);
  const [auditor, page] = [await signedIn(cluster, "auditor"), await signedIn(cluster, "officer")];
  for (const visitor of [auditor, page]) {
    await visitor.goto("/computers");
    await says(visitor, "has suspended the access of users");
  }
  assert.equal(await auditor.getByRole("button", { name: "Resume" }).count(), 0);
  await inspect(page, "suspended");
  await press(page, "Resume the access of all users");
  await says(page, "Users whose access ended after the backup was made will get their keys again.");
  assert.equal(await gets(8), false, BROKEN);
  await press(page, "Confirm");
  await says(page, "The access of users is no longer suspended.");
  assert.deepEqual([await isAdvised(), await gets(8)], [false, true]);
  await page.goto("/computers");
  assert.equal(await page.getByText("has suspended").count(), 0);

  await restore();
  assert.deepEqual(await cluster.ok("officer", RESUME, { body: {} }), { were_suspended: true });
  assert.deepEqual([await isAdvised(), await gets(8), await recorded("ties-resumed")], [false, true, 2]);
});

test("a former user keeps the warning after the other proposal is removed", async () => {
  const { machine, user } = key(22);
  await propose([22], () => `CORP\\former;${user}`);
  await cluster.cli("officer", "machine", "user", "remove", machine, user);
  const page = await signedIn(cluster, "officer");
  await page.goto(PAGE);
  assert.match(await page.getByRole("row", { name: machine }).innerText(), /former.+One of several/s, BROKEN);
});
