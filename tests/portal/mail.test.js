// Mail and a chat at one node, with the refusals and limits of Exchange Online and Slack.

import assert from "node:assert/strict";
import fs from "node:fs";
import { after, before, test } from "node:test";
import { ask, inspect, press, says, search, signedIn } from "./browser.js";
import { BROKEN, Cluster, eventually, key } from "./cluster.js";
import { certificates, MailServer, Webhook } from "./receivers.js";

const [cluster, mail, chat] = [new Cluster(), new MailServer(), new Webhook()];
const [LEAVER, FULL, OTHER, GUARDED] = [1, 2, 3, 9];
const APPROVERS = "approvers@corp.example";
const address = (/** @type {number} */ n) => `user${n}@corp.example`;
const reveal = (/** @type {number} */ n, reason = "a caller") =>
  cluster.call("helpdesk-advanced", `/api/v1/keys/${key(n).key_id}/reveal`, { body: { reason } });
const arrived = (/** @type {string} */ to) => eventually(() => assert.ok(mail.taken.includes(to), to));
const warnings = async () => JSON.parse(await cluster.cli("operator", "status", "--output", "json")).warnings.join();
const writeSecret = (/** @type {string} */ name, /** @type {string} */ text) => {
  const file = `${cluster.dir}/${name}`;
  fs.writeFileSync(`${file}.new`, text, { mode: 0o600 });
  fs.renameSync(`${file}.new`, file);
  return file;
};

before(async () => {
  await cluster.start(1);
  const hook = await chat.start(await certificates(cluster.dir));
  await cluster.restart([1], {
    "advertise.api": cluster.nodes[0].api.replace("127.0.0.1", "localhost"),
    "notify.chat.url_file": writeSecret("chat.url", hook["notify.hook.url"]),
    "notify.chat.ca": hook["notify.hook.ca"],
    "notify.chat.secret_file": hook["notify.hook.secret_file"],
    "notify.chat.format": "slack",
    "notify.mail.url": await mail.start(),
    "notify.mail.secret_file": writeSecret("mail.secret", "keys:right"),
    "notify.mail.from": "keys@corp.example",
    "notify.mail.to": APPROVERS,
    "notify.mail.user_domains": "CORP=corp.example",
  });
  await cluster.setPolicy({ approval: { machines: [key(GUARDED).machine] } });
  await cluster.escrow(...[LEAVER, FULL, OTHER, GUARDED].map(key));
  // Both receivers must be registered before the tests begin.
  await eventually(async () => {
    await reveal(OTHER);
    assert.ok(mail.taken.length && chat.taken.length);
  });
});
after(() => cluster.stop());

test("a node greets with its name", () => assert.equal(mail.greeted, "localhost"));

test("a missing and a full mailbox hold up no other mail", async () => {
  mail.refusals[address(LEAVER)] = "550 5.4.1 Recipient address rejected: Access denied";
  mail.refusals[address(FULL)] = "452 4.2.2 Mailbox full";
  for (const n of [LEAVER, FULL]) await reveal(n);
  await eventually(async () => assert.match(await warnings(), /a mail to a user has failed with the SMTP status 452/));
  mail.taken = [];
  for (const n of [OTHER, GUARDED]) await reveal(n);
  await arrived(APPROVERS);
  await arrived(address(OTHER));
  mail.refusals = {};
  await arrived(address(FULL));
  await eventually(async () => assert.doesNotMatch(await warnings(), /channel/));
  assert.deepEqual(mail.taken.sort(), [APPROVERS, address(FULL), address(OTHER)]);
});

test("a chat gets nothing before Retry-After, and then one message a second", async () => {
  /** @type {number[]} */
  const times = [];
  chat.headers = { "retry-after": "4" };
  chat.answer = () => (times.push(performance.now()) === 1 ? 429 : 204);
  for (const reason of ["first of three", "second of three", "last of three"]) await reveal(OTHER, reason);
  await eventually(() => assert.match(JSON.stringify(chat.taken), /first of three.*second of three.*last of three/));
  const gaps = times.slice(1).map((time, n) => time - times[n]);
  assert.ok(gaps[0] >= 4000 && gaps.every((gap) => gap >= 1000), gaps.join());
});

test("a refused password is tried once, until the file changes or somebody tests it", async () => {
  const refuse = async (/** @type {string} */ password) => {
    Object.assign(mail, { password, signIns: [], taken: [] });
    await reveal(FULL);
    await eventually(async () => assert.match(await warnings(), /the mail server refused the password/));
  };
  await refuse("new");
  // The chat is the clock: these take three seconds, in which two retries would be due.
  for (const n of [1, 2, 3, 4]) await reveal(OTHER, `tick ${n}`);
  await eventually(() => assert.match(JSON.stringify(chat.taken), /tick 4/));
  assert.deepEqual(mail.signIns, ["right"]);
  writeSecret("mail.secret", "keys:new");
  await eventually(() => assert.equal(mail.taken.length, 5));

  await refuse("locked");
  mail.password = "new";
  await cluster.cli("operator", "notify", "test");
  await arrived(address(FULL));
});

test("every page, command and message on the way to a key says that its computer is stolen", async () => {
  const [laptop, guarded] = [key(20), key(21)];
  const [BANNER, WARNING, CAUSE] = ["Lost or stolen computer", /LOST OR STOLEN/, /is reported lost or stolen/];
  const reasons = { listed: ["Forgotten PIN"] };
  await cluster.setPolicy({ approval: { machines: [guarded.machine] }, reasons });
  await cluster.escrow(laptop, guarded);
  const [desk, officer] = [await signedIn(cluster, "helpdesk"), await signedIn(cluster, "officer")];
  const newest = async () => (await cluster.ok("officer", "/api/v1/approvals")).requests[0];

  // A loss that is reported after the request cancels it.
  await ask(desk, guarded);
  await says(desk, "Why it needs approval: The policy requires approval");
  await eventually(() => assert.match(mail.text, /Why it needs approval: the policy .*\nComputer: PC-0021/));
  assert.doesNotMatch(mail.text + (await cluster.cli("officer", "approval", "list")), /stolen/i);
  const { approval } = await newest();
  await cluster.cli("officer", "machine", "lost", guarded.machine);
  await officer.goto("/approvals?still=1");
  await says(officer, `${guarded.machine}\nLost or stolen\nhelpdesk: Forgotten PIN\nExpired`);
  await assert.rejects(cluster.cli("officer", "approval", "grant", approval.id), BROKEN);

  // A loss before the request, in the portal.
  await cluster.cli("officer", "machine", "lost", laptop.machine);
  const warns = async (/** @type {string} */ name, page = desk) => {
    await says(page, BANNER);
    await inspect(page, `stolen-${name}`);
  };
  await desk.goto(`/computer?name=${laptop.machine}`);
  await warns("computer");
  await search(desk, laptop.key_id.slice(0, 8));
  await warns("ask");
  await ask(desk, { ...laptop, user: "CORP\\thief" });
  await warns("denied");
  await press(desk, "Ask for approval");
  assert.deepEqual((await newest()).approval.causes, ["lost", "user"]);
  await ask(desk, laptop);
  await desk.goto(`${desk.url()}?still=1`);
  await warns("request");
  await officer.reload();
  await warns("approvals", officer);
  await eventually(() => assert.match(mail.text, /LOST OR STOLEN.*\nWhy .* lost or stolen\nComputer: PC-0020/));
  await eventually(() => assert.match(JSON.stringify(chat.taken), /LOST OR STOLEN[^\]]*Why it needs[^\]]*PC-0020/));
  await cluster.cli("officer", "approval", "grant", (await newest()).approval.id);
  await desk.reload();
  await says(desk, BANNER);
  await press(desk, "Reveal the key");
  await warns("key");

  // The same on the command line.
  const command = (/** @type {string[]} */ ...words) =>
    cluster.cli("helpdesk-advanced", "reveal", "--reason", "Forgotten PIN", ...words);
  assert.match(await cluster.cli("helpdesk", "find", "--key-id", laptop.key_id), CAUSE);
  const forThief = ["reveal", laptop.key_id, "--reason", "Forgotten PIN", "--user", "CORP\\thief"];
  await assert.rejects(cluster.cli("helpdesk", ...forThief), /LOST\s+OR\s+STOLEN/);
  await assert.rejects(command(laptop.key_id), CAUSE);
  assert.match(await cluster.cli("officer", "approval", "list"), WARNING);
  assert.match(await cluster.cli("officer", "approval", "grant", (await newest()).approval.id), WARNING);
  assert.match(await command(laptop.key_id), WARNING);

  // A request for many keys leaves the key out, and so does self-service.
  const body = { reason: "Forgotten PIN", machines: [laptop.machine] };
  const { id } = await cluster.ok("helpdesk-advanced", "/api/v1/reveals", { body });
  assert.match(await cluster.cli("officer", "approval", "show", id), /PC-0020 +reported lost or stolen/);
  await cluster.cli("officer", "approval", "grant", id);
  const { left_out } = await cluster.ok("helpdesk-advanced", `/api/v1/reveals/${id}`, { body: {} });
  assert.match(left_out[0].why, CAUSE);
  const profile = await cluster.issue("self-service", "CORP/user20");
  const user = await signedIn(cluster, profile);
  assert.equal(await user.locator("[name=key]").count(), 0, BROKEN);
  const reveal = `/api/v1/keys/${laptop.key_id}/reveal`;
  const { status, text } = await cluster.call(profile, reveal, { body: { reason: "Forgotten PIN" } });
  assert.equal(status, 403, BROKEN);
  assert.match(text, /is reported lost/);
});
