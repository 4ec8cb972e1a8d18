// Why a person does or does not get a key: on a computer's page, at the desk, in the trail and on the command line.

import assert from "node:assert/strict";
import fs from "node:fs";
import { after, before, test } from "node:test";
import { ask, hides, inspect, press, says, search, signedIn } from "./browser.js";
import { BROKEN, Cluster, key } from "./cluster.js";

const cluster = new Cluster();
const REMOVED = "does not get the key, because an officer has removed them from this computer";
const DO_NOT_GIVE = "Do not give this person the key";
const reveal = (/** @type {string} */ profile, /** @type {string[]} */ ...more) =>
  cluster.cli(profile, "reveal", key(1).key_id, "--reason", "Forgotten PIN", ...more);
const oneLine = (/** @type {string} */ text) => text.replace(/\s+/g, " ");

before(async () => {
  await cluster.start(1);
  await cluster.setPolicy({ reasons: { listed: ["Forgotten PIN"] } });
  await cluster.escrow(key(1), key(2));
  await cluster.cli("officer", "machine", "user", "remove", key(1).machine, key(1).user);
  await cluster.cli("officer", "machine", "user", "add", key(1).machine, "CORP\\next");
});
after(() => cluster.stop());

test("a computer says in one sentence for each person why they do or do not get its key", async () => {
  const { machine, user } = key(1);
  const sentences = ["CORP\\next gets the key, because an officer has assigned them.", `${user} ${REMOVED}.`];
  const shown = oneLine(await cluster.cli("auditor", "machine", "show", machine));
  assert.ok(shown.includes(sentences.join(" ")), shown);

  /** @type {{people: {user: string, answer: {gets_key: boolean, reason: string}}[]}} */
  const { people } = await cluster.ok("auditor", `/api/v1/machines/${machine}/access`);
  assert.deepEqual(
    people.map(({ user, answer }) => `${user} ${answer.gets_key} ${answer.reason}`),
    ["CORP\\next true assigned", `${user} false removed`],
  );
  assert.deepEqual(
    JSON.parse(await cluster.cli("auditor", "machine", "show", machine, "--output", "json")).people,
    people,
  );

  const page = await signedIn(cluster, "auditor");
  await page.goto(`/computer?name=${machine}`);
  assert.deepEqual(await page.locator("#answers li").allInnerTexts(), sentences);
  await inspect(page, "machine-reasons");
});

test("the desk is told not to give a removed user the key, and is shown no other way to it", async () => {
  const page = await signedIn(cluster, "helpdesk");
  await ask(page, key(1));
  await hides(page, key(1));
  await says(page, `${key(1).user} ${REMOVED}`, DO_NOT_GIVE);
  assert.doesNotMatch(await page.locator("main").innerText(), /advanced|spelled|Change the request/, BROKEN);
  await inspect(page, "denied-removed");

  const { code, stderr } = await reveal("helpdesk", "--user", key(1).user).catch((error) => error);
  assert.equal(code, 4);
  assert.ok(oneLine(stderr).includes(REMOVED) && oneLine(stderr).includes(DO_NOT_GIVE), stderr);
  assert.doesNotMatch(oneLine(stderr), /machine user add/);

  const trail = await signedIn(cluster, "auditor");
  await trail.goto("/audit");
  await says(trail, `The user ${REMOVED}`);
});

test("a removed user learns nothing from self-service", async () => {
  const profile = await cluster.issue("self-service", key(1).user.replace("\\", "/"));
  const body = { reason: "Forgotten PIN" };
  const messages = [];
  for (const { key_id } of [key(1), key(2)]) {
    const { status, json } = await cluster.call(profile, `/api/v1/keys/${key_id}/reveal`, { body });
    assert.equal(status, 403, BROKEN);
    messages.push(json.error.message);
  }
  assert.equal(messages[0], messages[1], BROKEN);
});

test("the advanced desk is warned of a recent removal if it names nobody", async () => {
  const page = await signedIn(cluster, "helpdesk-advanced");
  await ask(page, { ...key(1), user: "" });
  await says(page, key(1).secret, "An officer unassigned a user from this computer on");
  assert.match(await reveal("helpdesk-advanced"), /warning +an officer removed a user/);
  const named = JSON.parse(await reveal("helpdesk-advanced", "--user", key(1).user, "--output", "json"));
  assert.deepEqual([named.stranger_reason, named.user_removed_at], ["removed", undefined]);
  for (const harmless of [
    { ...key(1), user: "CORP\\next" },
    { ...key(2), user: "" },
  ]) {
    await ask(page, harmless);
    await says(page, harmless.secret);
    assert.equal(await page.locator(".note.warn").count(), 0);
  }
});

test("the desk is told why a listed user has no tie, can ask for approval, and gets the key once there is one", async () => {
  const [listed, shared] = [key(3), key(4)];
  const newcomer = { ...shared, user: "CORP\\newcomer" };
  await cluster.escrow({ ...listed, user: null });
  fs.writeFileSync(`${cluster.dir}/users.csv`, `machine,users\n${listed.machine},${listed.user}\n`);
  await cluster.cli("importer", "import", "csv", `${cluster.dir}/users.csv`);
  const agent = await cluster.issue("agent", shared.machine);
  await cluster.ok(agent, "/api/v1/keys", { body: { ...shared, user: null } });
  await cluster.cli("officer", "machine", "user", "add", shared.machine, shared.user);
  const report = { machine: shared.machine, at: new Date(), policy: { enforcement: "enforced" }, volumes: [] };
  await cluster.ok(agent, "/api/v1/compliance", { body: { ...report, users: [newcomer.user] } });

  const desk = await signedIn(cluster, "helpdesk");
  for (const { name, caller, why } of [
    { name: "proposed", caller: listed, why: "an import lists them for this computer, and no officer has confirmed" },
    { name: "resting", caller: shared, why: "the computer may have changed hands" },
    { name: "too-few-days", caller: newcomer, why: "they have not yet signed in" },
  ]) {
    const refusal = `${caller.user} does not get the key, because ${why}`;
    await search(desk, caller.user);
    await inspect(desk, `found-${name}`);
    await says(desk, refusal, "To ask for approval, search for the key ID");
    await ask(desk, caller);
    await hides(desk, caller);
    await says(desk, refusal, "Ask for approval");
    await inspect(desk, `denied-${name}`);
    const own = await signedIn(cluster, await cluster.issue("self-service", caller.user.replace("\\", "/")));
    assert.equal(await own.locator("[name=key]").count(), 0, BROKEN);
    await inspect(own, `self-${name}`);

    await cluster.cli("officer", "machine", "user", "add", caller.machine, caller.user);
    await ask(desk, caller);
    await says(desk, caller.secret);
    await own.reload();
    await inspect(own, "self-tied");
    for (const label of ["Forgotten PIN", caller.machine, "I will not share this key"])
      await own.getByLabel(label).check();
    await press(own, "Show my key");
    assert.deepEqual(await own.locator(".digits").allTextContents(), caller.secret.split("-"));
  }
});
