// One bulk action sends one mail and one chat message, while a program gets every record.

import assert from "node:assert/strict";
import fs from "node:fs";
import { after, before, test } from "node:test";
import { press, says, signedIn } from "./browser.js";
import { BROKEN, Cluster, eventually, key } from "./cluster.js";
import { certificates, MailServer, Webhook } from "./receivers.js";

const [cluster, mail, chat, feed] = [new Cluster(), new MailServer(), new Webhook(), new Webhook()];
const DESK = "helpdesk-advanced";
const KEYS = Array.from({ length: 300 }, (_, n) => key(n + 1));
const NAMES = KEYS.map(({ machine }) => machine);
const EVENTS = JSON.stringify([
  "exemption-requested",
  "exemption-decided",
  "machine-retired",
  "request-made",
  "reveal",
]);
/** @type {Record<string, string>} */
let settings;

/** The mails to the approvers that match.
 * @param {RegExp} pattern */
const mails = (pattern) => mail.mails.filter((text) => text.includes("To: approvers@") && pattern.test(text));
const posts = (/** @type {RegExp} */ pattern) => chat.taken.filter((post) => pattern.test(JSON.stringify(post)));
const reveal = (/** @type {string} */ reason) =>
  cluster.ok(DESK, `/api/v1/keys/${key(1).key_id}/reveal`, { body: { reason } });

/** Waits until the mail and the chat have this summary, and checks that nothing else matches `related`.
 * @param {RegExp} summary
 * @param {RegExp} related */
async function onlyMail(summary, related) {
  await eventually(() => assert.ok(mails(summary).length && posts(summary).length, mail.text));
  assert.deepEqual([mails(related).length, posts(related).length], [1, 1], mail.text);
  return mails(summary)[0];
}

/** Waits until the program has so many different records of `event`.
 * @param {string} event
 * @param {number} count */
function fed(event, count) {
  const records = () => new Set(feed.taken.filter(({ data }) => data.event === event).map(({ data }) => data.seq));
  return eventually(() => assert.equal(records().size, count));
}

/** Opens the link that follows `label` in a mail.
 * @param {string} profile
 * @param {string} text
 * @param {string} label */
async function follow(profile, text, label) {
  const [page, lines] = [await signedIn(cluster, profile), text.split("\n")];
  const { pathname, search } = new URL(lines[lines.findIndex((line) => line.startsWith(label)) + 1]);
  await page.goto(pathname + search);
  return page;
}

/** @param {string[]} names */
function listFile(names) {
  fs.writeFileSync(`${cluster.dir}/list.txt`, names.join("\n"));
  return `${cluster.dir}/list.txt`;
}

before(async () => {
  await cluster.start(1);
  const tls = await certificates(cluster.dir);
  chat.secret = feed.secret;
  const hook = await chat.start(tls);
  fs.writeFileSync(`${cluster.dir}/chat.url`, hook["notify.hook.url"], { mode: 0o600 });
  settings = {
    ...(await feed.start(tls)),
    "notify.chat.url_file": `${cluster.dir}/chat.url`,
    "notify.chat.ca": tls.ca,
    "notify.chat.secret_file": hook["notify.hook.secret_file"],
    "notify.chat.format": "slack",
    "notify.chat.events": EVENTS,
    "notify.mail.url": await mail.start(),
    "notify.mail.from": "keys@corp.example",
    "notify.mail.to": "approvers@corp.example",
    "notify.mail.events": EVENTS,
    "notify.mail.user_domains": "CORP=corp.example",
  };
  await cluster.restart([1], settings);
  // The first three computers have the same user, and the others have none.
  const keys = KEYS.map((own, n) => ({ ...own, user: n < 3 ? "CORP\\ann" : undefined }));
  for (let n = 0; n < keys.length; n += 20) await Promise.all(keys.slice(n, n + 20).map((own) => cluster.escrow(own)));
  // All receivers must be registered before the tests begin.
  await eventually(async () => {
    await reveal("first");
    assert.ok(mail.taken.length && chat.taken.length && feed.taken.length);
  });
});
after(() => cluster.stop());

test("exemptions for 300 computers are requested and approved with one message each", async () => {
  const desk = await signedIn(cluster, "helpdesk");
  const session = await desk.locator("[name=session]").first().inputValue();
  const form = { session, task: "exempt", confirmed: "yes", machines: NAMES.join("\n"), why: "Lab PCs have no TPM" };
  assert.ok((await desk.request.post("/computers", { form })).ok());
  await reveal("a caller is waiting");
  const request = await onlyMail(/requested an exemption for 300 computers/, /Lab PCs/);
  assert.match(request, /^Subject: A request for an exemption waits for approval: 300 computers$/m);
  assert.match(request, /^Computers: PC-0001, .* PC-0010 and 290 more$/m);
  assert.ok(mail.text.indexOf("Lab PCs") > mail.text.search(/a caller is waiting/), "the reveal was not held");
  assert.equal(mails(/a caller is waiting/).length, 1);
  await fed("exemption-requested", 300);
  await says(await follow("auditor", request, "Open the audit trail"), "Exemption requested", "PC-0300");

  const officer = await follow("officer", request, "Approve or deny");
  await officer.goto((await officer.locator('a[href^="/exemptions?list="]').getAttribute("href")) ?? "");
  await press(officer, "Approve");
  const decision = await onlyMail(/approved the exemption of 300 computers/, /exemption-decided/);
  await says(await follow("officer", decision, "Open the exemptions"), "PC-0001");
  await fed("exemption-decided", 300);
});

test("a reveal of many keys is one message, and one mail for a user with three of them", async () => {
  const { id } = await cluster.ok(DESK, "/api/v1/reveals", { body: { reason: "Bad update", machines: NAMES } });
  await onlyMail(/Computers listed so far: 300 \(PC-0001, .* and 290 more\)/, /Bad update/);
  await cluster.cli("officer", "approval", "grant", id);
  let after = "";
  do after = (await cluster.ok(DESK, `/api/v1/reveals/${id}`, { body: { after } })).next;
  while (after);
  await onlyMail(/revealed the recovery keys of 300 computers/, /Reason: Bad update/);
  const own = () => mail.mails.filter((text) => text.includes("To: ann@") && text.includes("PC-0003"));
  await eventually(() => assert.equal(own().length, 1));
  assert.match(own()[0], /^Computers: PC-0001, PC-0002, PC-0003$/m);
  assert.doesNotMatch(own()[0], /Bad update|audit/i);
  assert.ok(!KEYS.some(({ secret }) => (mail.text + JSON.stringify(chat.taken)).includes(secret)), BROKEN);
});

test("a summary that was being held when the node was killed is sent after its restart", async () => {
  await cluster.cli("officer", "machine", "retire", "--from", listFile(NAMES.slice(100)), "--reason", "Sold");
  await cluster.restart([1], settings);
  const summary = await onlyMail(/retired 200 computers/, /Reason: Sold/);
  await says(await follow("officer", summary, "Open the retired computers"), "PC-0101");
  await fed("machine-retired", 200);
});

test("a request to purge a list is one message, which counts the whole list", async () => {
  await cluster.setPolicy({ retention: { purge_after_days: 0 } });
  await cluster.cli("officer", "machine", "purge", "--from", listFile(NAMES.slice(200)));
  await onlyMail(/Computers listed so far: 100 \(PC-0201, /, /delete machines/);
});
