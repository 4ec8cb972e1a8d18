// The Computers page as a dashboard, and the search that all staff share.

import assert from "node:assert/strict";
import fs from "node:fs";
import { after, before, test } from "node:test";
import { confirm, inspect, listed, press, says, search, signedIn } from "./browser.js";
import { BROKEN, Cluster, eventually, key } from "./cluster.js";

/** @typedef {import("./browser.js").Page} Page */

const cluster = new Cluster();
const ANNA = { ...key(1), machine: "LON-LT-0001", user: "CORP\\anna.schmidt-oberhausen" };
const LOST = { ...key(2), machine: "LON-LT-0002" };
const RETIRED = { ...key(3), machine: "LON-LT-0003" };
const PLAIN = { ...key(4), machine: "BER-PC-0004" };

/** @param {Page} page
 * @param {string} words */
async function find(page, words) {
  await page.goto("/computers");
  await page.getByRole("searchbox").fill(words);
  await press(page, "Find");
  return (await listed(page)).sort();
}

before(async () => {
  await cluster.start(1);
  await cluster.escrow(ANNA, LOST, RETIRED, PLAIN);
  for (const { machine } of [ANNA, LOST, RETIRED, PLAIN]) {
    const isPlain = machine === PLAIN.machine;
    const state = isPlain
      ? { protection: "off", conversion: "decrypted", method: "none" }
      : { protection: "on", conversion: "encrypted", method: "xts-aes-256", protectors: ["tpm"] };
    const described = isPlain ? { make: "Contoso", model: "Tower 3" } : { make: "Contoso", model: "Book 14" };
    const volumes = [{ volume: "C:", kind: "os", ...state }];
    const body = { machine, at: new Date(), policy: { enforcement: "enforced" }, volumes, ...described };
    await eventually(() => cluster.ok("importer", "/api/v1/compliance", { body }));
  }
  fs.writeFileSync(`${cluster.dir}/computers.csv`, `Hostname,Serial\r\n${ANNA.machine},5CG1234XYZ\r\n`);
  await cluster.cli("importer", "import", "csv", `${cluster.dir}/computers.csv`);
  await cluster.cli("officer", "machine", "lost", LOST.machine, "--reason", "left on a train");
  await cluster.cli("officer", "machine", "retire", RETIRED.machine);
  await eventually(async () => assert.equal((await cluster.ok("auditor", "/api/v1/fleet")).conditions.retired, 1));
});
after(() => cluster.stop());

test("the first screen has the totals, the problems, the search and the first computers, each on one line", async () => {
  const page = await signedIn(cluster, "officer", { viewport: { width: 1280, height: 720 } });
  await page.goto("/computers");
  const parts = [
    page.getByRole("link", { name: "Not compliant 1" }),
    page.getByRole("link", { name: "1 Not encrypted" }),
    page.getByRole("searchbox"),
    page.getByLabel("Problem or status"),
    ...(await page.getByRole("row").all()),
  ];
  for (const part of parts) {
    const box = (await part.boundingBox()) ?? assert.fail(`${part} is hidden`);
    assert.ok(box.y + box.height <= 720 && box.height < 48, `${part} is at ${JSON.stringify(box)}`);
  }
  await inspect(page, "dashboard");
});

test("every number leads to a list of that many computers, and the filter then names that list", async () => {
  const page = await signedIn(cluster, "auditor");
  await page.goto("/computers");
  const links = page.locator(".dashboard a[href^='/computers?']");
  const numbers = [];
  for (const link of await links.all()) {
    numbers.push({ text: await link.innerText(), href: (await link.getAttribute("href")) ?? "" });
  }
  assert.ok(numbers.length >= 9, JSON.stringify(numbers));
  for (const { text, href } of numbers) {
    await page.goto(href);
    assert.equal((await listed(page)).length, Number(text.match(/\d+/)), text);
    assert.ok(text.includes(await page.locator("#show option:checked").innerText()), text);
  }
});

test("an officer finds computers by name, user, serial number, model and key ID", async () => {
  const page = await signedIn(cluster, "officer", { javaScriptEnabled: false });
  const texts = ["lt 0001", "anna", "Schmidt-Oberhausen, Anna", ANNA.user, "234xyz", ANNA.key_id.slice(0, 8), "*1"];
  for (const words of texts) assert.deepEqual(await find(page, words), [ANNA.machine], words);
  assert.deepEqual(await find(page, "Contoso Book 14"), [ANNA.machine, LOST.machine]);
  const csv = await page.request.get((await page.getByText("Download as CSV").getAttribute("href")) ?? "");
  assert.deepEqual((await csv.text()).match(/^"\w+-\w+-\d+"/gm), [`"${ANNA.machine}"`, `"${LOST.machine}"`]);

  await find(page, "contoso");
  await page.getByLabel("Problem or status").selectOption("Not encrypted");
  await press(page, "Find");
  assert.deepEqual(await listed(page), [PLAIN.machine]);
  await press(page, "For all 1");
  await says(page, "Computers: 1", PLAIN.machine);
});

test("the help desk finds a model too, but learns no user from either search", async () => {
  const page = await signedIn(cluster, "helpdesk");
  await search(page, "tower 3");
  await says(page, PLAIN.machine, "Contoso Tower 3");
  assert.deepEqual(await find(page, "schmidt"), [], BROKEN);
  assert.deepEqual(await find(page, "anna.schmidt-oberhausen"), [ANNA.machine]);
  assert.equal(await page.locator("a[href^='/person']").count(), 0, BROKEN);
  assert.deepEqual((await cluster.ok("helpdesk", `/api/v1/fleet?q=anna.schmidt-oberhausen`)).people, [], BROKEN);
});

test("a recovery key in the search box is refused and not repeated, even in part", async () => {
  const page = await signedIn(cluster, "auditor");
  for (const words of [ANNA.secret, ANNA.secret.slice(0, 20)]) {
    await find(page, words);
    await says(page, "That is a recovery key");
    assert.ok(!(await page.content()).includes(ANNA.secret.slice(0, 13)), BROKEN);
  }
});

test("the audit filter takes the names that the search takes", async () => {
  const reveal = { reason: "locked out", user: ANNA.user };
  await cluster.ok("helpdesk", `/api/v1/keys/${ANNA.key_id}/reveal`, { body: reveal });
  const count = async (/** @type {Record<string, string>} */ filter) => {
    const query = new URLSearchParams({ ...filter, event: "keys-shown", match: "part" });
    return (await cluster.ok("auditor", `/api/v1/audit?${query}`)).records.length;
  };
  for (const machine of ["234xyz", "lonlt0001", "Book 14"]) assert.equal(await count({ machine }), 1, machine);
  for (const user of ["anna", "Anna Schmidt", "Schmidt, Anna"]) assert.equal(await count({ user }), 1, user);
  assert.equal(await count({ actor: "helpdesk@corp.example" }), 1);
  assert.deepEqual([await count({ machine: "Tower 3" }), await count({ user: "Anna Meyer" })], [0, 0]);
});

test("lost and retired computers are found, and the retired ones can be returned to service", async () => {
  const page = await signedIn(cluster, "officer");
  assert.deepEqual(await find(page, "lon-lt"), [ANNA.machine, LOST.machine, RETIRED.machine]);
  await says(page, "Matches: 3");
  assert.match(await page.getByRole("row", { name: RETIRED.machine }).innerText(), /Retired/);
  assert.match(await page.getByRole("row", { name: LOST.machine }).innerText(), /Lost or stolen/);
  await press(page, "Retired: 1");
  assert.deepEqual(await listed(page), [RETIRED.machine]);
  await inspect(page, "retired");
  await press(page, "For all 1");
  await says(page, "Return to service", RETIRED.machine);
  await press(page, "Confirm for 1");
  await says(page, "Done: 1. Refused: 0.");
  await page.goto("/computers");
  await says(page, "4 in all", "Retired: 0");
});

test("a leaver is found by a part of the name, also through the addresses of the former forms", async () => {
  const page = await signedIn(cluster, "officer");
  for (const path of ["/?q=anna", "/person?name=anna"]) {
    await page.goto(path);
    assert.deepEqual(await listed(page), [ANNA.machine], path);
  }
  await inspect(page, "people");
  await press(page, ANNA.user);
  await confirm(page, "This person has left");
  await says(page, "The name is now free for another account.", "no longer assigned to any computer");
  assert.deepEqual(await find(page, "anna"), []);
});

test("a download that is refused says what is wrong with its filter", async () => {
  const page = await signedIn(cluster, "officer", { javaScriptEnabled: false });
  const answer = await page.goto("/computers/export?model=Contoso&at=2020-01-31");
  assert.equal(answer?.status(), 400);
  await says(page, "Remove the date.");
});
