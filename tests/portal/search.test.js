// The forgiving search: the page, the JSON API and the command line.
// Slow: this file runs only by name, or in `tests/long portal`.

import assert from "node:assert/strict";
import fs from "node:fs";
import { after, before, test } from "node:test";
import { inspect, press, says, search, signedIn } from "./browser.js";
import { BROKEN, Cluster, eventually, key } from "./cluster.js";

const cluster = new Cluster();
const LAPTOP = { ...key(1), machine: "LON-LT-0001", user: "CORP\\anna.schmidt" };
/** Its id is its serial number, and the source of its key named no disk. */
const MAC = { ...key(0x22), machine: "C02XBOARD001", volume: "unknown" };
/** Its disk has a key that is not stored. */
const CHANGED = { ...key(0x33), machine: "LON-LT-0002" };

/** @param {string} machine
 * @param {object} volume
 * @param {object} [more] */
function report(machine, volume, more) {
  const volumes = [{ volume: "C:", kind: "os", protection: "on", conversion: "encrypted", ...volume }];
  const body = { machine, at: new Date(), policy: { enforcement: "enforced" }, volumes, ...more };
  return cluster.ok("importer", "/api/v1/compliance", { body });
}

/** @param {string} profile
 * @param {string} text */
const api = (profile, text) => cluster.call(profile, `/api/v1/search?${new URLSearchParams({ text })}`);

before(async () => {
  await cluster.start(1);
  await cluster.escrow(LAPTOP, MAC, CHANGED);
  const described = { make: "Lenovo", model: "ThinkPad T14", os: "Windows 11" };
  await report(LAPTOP.machine, { recovery_keys: [LAPTOP.key_id] }, described);
  await report(MAC.machine, { recovery_keys: [MAC.key_id] }, { name: "CEO-MacBook" });
  await report(CHANGED.machine, { recovery_keys: [key(0x44).key_id] });
  await report("LON-LT-0003", { recovery_keys: [key(0x55).key_id] });
  await report("LON-LT-0004", { protection: "off", conversion: "decrypted" });
  fs.writeFileSync(`${cluster.dir}/computers.csv`, `Hostname,Serial\r\n${LAPTOP.machine},5CG1234XYZ\r\n`);
  await cluster.cli("importer", "import", "csv", `${cluster.dir}/computers.csv`);
  const lost = { change: "lost", reason: "left on a train" };
  await cluster.ok("officer", `/api/v1/machines/${CHANGED.machine}/access`, { body: lost });
  await eventually(async () => assert.equal((await api("helpdesk", "lon")).json.indexing, false));
});
after(() => cluster.stop());

test("a part of a name finds the computer, and the next step keeps the user and the way back", async () => {
  const page = await signedIn(cluster, "helpdesk-advanced");
  for (const words of ["LT-0001", "lonlt0001", "234xyz", "Anna Schmidt", "schmidt"]) {
    await search(page, words);
    await says(page, LAPTOP.machine, "Lenovo ThinkPad T14", "Windows 11", "5CG1234XYZ", "Current key for C:");
  }
  await press(page, "Get this key");
  assert.deepEqual([await page.inputValue("#user"), await page.inputValue("[name=q]")], [LAPTOP.user, "schmidt"]);
  await search(page, "macbook");
  await says(page, "CEO-MacBook (C02XBOARD001)", "Current key\n");
  await press(page, "CEO-MacBook");
  assert.match(page.url(), /\/computer\?name=C02XBOARD001$/);
});

test("a known computer always appears, and says which key is missing", async () => {
  const page = await signedIn(cluster, "helpdesk");
  await search(page, "lon lt");
  await says(page, "Lost or stolen", "The current key for C: is not escrowed", "655FC933\nLast escrowed key for C:");
  await says(page, "Encrypted, but no key is escrowed", "Not encrypted at its last report");
  assert.doesNotMatch(await page.content(), /schmidt/i, BROKEN);
  await inspect(page, "search-found");
});

test("a wrong character is a suggestion, and the advice fits what was typed", async () => {
  const page = await signedIn(cluster, "helpdesk");
  await search(page, "655FC981");
  await says(page, "No matches for 655FC981", "Did you mean", "655FC901", "read the ID again");
  await inspect(page, "search-suggested");
  await press(page, "Get this key 655FC901");
  assert.ok(page.url().includes(LAPTOP.key_id));
  await search(page, "schmidt");
  await says(page, "No matches for schmidt", "whole user name");
  assert.doesNotMatch(await page.innerText("main"), /read the ID again|LON-LT/);
  await inspect(page, "search-none");
  await search(page, "lo");
  await says(page, "LON-LT");
  await search(page, "lt");
  await says(page, "at least 3 letters");
  await page.goto(`/?q=${"x".repeat(300)}`);
  await says(page, "at most 256 characters");
});

test("a recovery key is not repeated, even in part or with a wrong digit", async () => {
  const page = await signedIn(cluster, "helpdesk");
  const first = LAPTOP.secret.slice(0, 6);
  for (const words of [LAPTOP.secret, LAPTOP.secret.slice(0, 20), `${LAPTOP.secret.slice(0, -1)}0`]) {
    await search(page, words);
    await says(page, "That is a recovery key");
    const answer = await api("helpdesk", words);
    assert.equal(answer.status, 400);
    assert.ok(!(answer.text + (await page.content())).includes(first), BROKEN);
  }
  await assert.rejects(cluster.cli("helpdesk", "find", ...LAPTOP.secret.split("-")), (error) => {
    const { code, stderr } = /** @type {{code: number, stderr: string}} */ (error);
    return code === 2 && stderr.includes("This is a recovery key") && !stderr.includes(first);
  });
});

test("the API and the command line give the same answers", async () => {
  const printed = JSON.parse(await cluster.cli("helpdesk-advanced", "find", "anna", "schmidt", "--output", "json"));
  assert.deepEqual(printed.machines, (await api("helpdesk-advanced", "anna schmidt")).json.machines);
  assert.deepEqual([printed.machines[0].found_as, printed.machines[0].keys[0].key_id], [LAPTOP.user, LAPTOP.key_id]);
  const table = await cluster.cli("helpdesk", "find", "lon-lt");
  for (const words of [LAPTOP.key_id, "ThinkPad T14", "lost or stolen", "it is not encrypted"])
    assert.ok(table.includes(words), table);
  assert.match(await cluster.cli("helpdesk", "find", "lon-lt", "--limit", "1"), /there may be more/);
  assert.match(await cluster.cli("helpdesk", "find", "655FC981"), /did you mean[\s\S]*655fc901/);
  assert.match(await cluster.cli("helpdesk", "find", "schmidt"), /^no matches\n/);
  await assert.rejects(cluster.cli("helpdesk", "find", "lon", "--machine", "PC-1"), { code: 2 });
});
