// Sessions across nodes, and the pages while nodes are down.
// Slow: this file runs only by name, or in `tests/long portal`.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { ask, hides, inspect, open, press, says, search, signedIn } from "./browser.js";
import { BROKEN, Cluster, eventually, key } from "./cluster.js";

const cluster = new Cluster();
const POLICY = { reasons: { listed: ["Forgotten PIN"] }, approval: { machines: ["PC-002?"] } };

before(async () => {
  await cluster.start();
  await cluster.setPolicy(POLICY);
  await cluster.escrow(...[1, 2, 3, 4, 20, 33].map(key));
  await cluster.cli("officer", "machine", "user", "remove", key(33).machine, key(33).user);
});
after(() => cluster.stop());

/** Copies the cookie of a browser, and returns a function that tells whether a node accepts the copy.
 * @param {import("./browser.js").Page} page */
async function copyOfCookie(page) {
  const [{ name, value, httpOnly, secure }] = await page.context().cookies();
  assert.ok(httpOnly && secure);
  return async (/** @type {number} */ node) =>
    (await cluster.call(null, `/keys/${key(1).key_id}`, { node, headers: { cookie: `${name}=${value}` } })).status ===
    200;
}

test("every node accepts a session, and none after signing out", async () => {
  const link = await cluster.cli("helpdesk", "portal");
  const page = await open(link);
  const isAccepted = await copyOfCookie(page);
  assert.deepEqual(await Promise.all([1, 2, 3].map(isAccepted)), [true, true, true]);
  await press(page, "Sign out");
  await says(page, "You are signed out.");
  await inspect(page, "signed-out");
  assert.deepEqual(await Promise.all([1, 2, 3].map(isAccepted)), [false, false, false]);
  await page.goto(link);
  await says(page, "This link no longer works.");
});

test("a revocation list ends the links of a certificate, and their sessions", async () => {
  const profile = await cluster.issue("helpdesk", "leaver");
  const link = await cluster.cli(profile, "portal");
  const page = await open(link);
  const isAccepted = await copyOfCookie(page);
  assert.ok(await isAccepted(2));
  await cluster.cli("operator", "cert", "revoke", "--dir", `${cluster.dir}/ca`, "--file", cluster.profile(profile));
  for (const node of [1, 2, 3]) await eventually(async () => assert.equal(await isAccepted(node), false, BROKEN));
  await page.goto(link);
  await says(page, "This link no longer works.");
});

test("a session that has expired shows no key, but still signs its person out", async () => {
  const idle = await signedIn(cluster, "helpdesk-advanced");
  const isAccepted = await copyOfCookie(await signedIn(cluster, "helpdesk-advanced"));
  const page = await signedIn(cluster, "helpdesk-advanced");
  await search(page, "655FC901");
  await page.getByLabel("Forgotten PIN").check();
  await Promise.all([cluster.restart([1], { "web.idle_timeout_ms": "1000" }), sleep(1000)]);
  await press(page, "Reveal the key");
  await says(page, "Your session has expired.");
  assert.deepEqual(await cluster.reveals(key(1)), [], BROKEN);
  assert.equal(await isAccepted(2), true);
  await press(idle, "Sign out");
  await says(idle, "You are signed out.");
  assert.equal(await isAccepted(2), false, BROKEN);
  await cluster.restart([1]);
});

test("a node is killed between two steps, and another one goes on", async () => {
  const page = await signedIn(cluster, "helpdesk-advanced", { at: await cluster.balancer() });
  await search(page, "655FC901");
  await page.getByLabel("Forgotten PIN").check();
  await cluster.kill(1);
  await press(page, "Reveal the key");
  await says(page, key(1).secret, "Node 2");
  await eventually(async () => assert.equal((await cluster.reveals(key(1))).length, 1));
  await eventually(() => page.goto("/").then(() => says(page, "Node 1 is down. Keys stay available.")));
  await cluster.restart([1]);
});

test("without a majority, one node signs in, shows, approves and signs out; the others learn of it later", async () => {
  const waiting = await signedIn(cluster, "helpdesk-advanced");
  await ask(waiting, key(20));
  await press(waiting, "Stop updating");
  await Promise.all([cluster.kill(2), cluster.kill(3)]);
  const page = await signedIn(cluster, "helpdesk");
  await eventually(() =>
    page.reload().then(() => says(page, "The cluster has no quorum", "Node 1 is answering alone")),
  );
  await ask(page, key(2));
  await says(
    page,
    key(2).secret,
    "Node 1 cannot reach the other nodes",
    "Saved on node 1 until the cluster has a quorum again",
  );
  await inspect(page, "key-alone");
  await press(page, "Recover another key");
  await says(page, "PC-0002", "Key revealed");
  await ask(page, key(33));
  await says(page, "an officer has removed them", "Do not give this person the key");

  await waiting.reload();
  await inspect(waiting, "waiting-alone");
  await press(waiting, "Ask again");
  await says(waiting, "Only node 1 knows this request.");
  const officer = await signedIn(cluster, "officer");
  await press(officer, "Stop updating");
  await press(officer, "Approve PC-0020");
  await waiting.getByText("Approved by officer").waitFor();
  await press(waiting, "Reveal the key");
  await says(waiting, key(20).secret);

  const { status, headers, json } = await cluster.call("importer", "/api/v1/keys", { body: key(9) });
  assert.deepEqual([status, headers["retry-after"], json.error.code], [503, "2", "unavailable"]);
  const isAccepted = await copyOfCookie(page);
  await press(page, "Sign out");
  await says(page, "Your other browsers follow");
  assert.equal(await isAccepted(1), false, BROKEN);
  await cluster.launch([1]);
  await eventually(() => cluster.ok(null, "/"));
  assert.equal(await isAccepted(1), false, BROKEN);
  await cluster.restart([2, 3]);
  await eventually(async () => assert.equal(await isAccepted(2), false));
  await eventually(async () => assert.equal((await cluster.reveals(key(2))).length, 1));
});

test("a node that has missed a sign-out asks for a new sign-in, which outlasts the outage", async () => {
  const page = await signedIn(cluster, "helpdesk-advanced");
  const left = await signedIn(cluster, "helpdesk-advanced", { at: cluster.url(3) });
  await left.goto(`${cluster.url(3)}/keys/${key(4).key_id}`);
  await left.getByLabel("Forgotten PIN").check();
  await cluster.kill(3);
  await cluster.quorum(1);
  await press(page, "Sign out");
  await Promise.all([cluster.kill(1), cluster.kill(2)]);
  await cluster.launch([3]);
  await eventually(() => cluster.ok(null, "/", { node: 3 }));
  await press(left, "Reveal the key");
  await hides(left, key(4));
  await says(left, "Your session has expired.");

  const fresh = await open(await cluster.cli("helpdesk-advanced", "portal"));
  await fresh.goto(`${cluster.url(3)}/keys/${key(4).key_id}`);
  await fresh.getByLabel("Forgotten PIN").check();
  await press(fresh, "Reveal the key");
  await says(fresh, key(4).secret);
  const isAccepted = await copyOfCookie(fresh);
  await cluster.restart([1, 2]);
  await cluster.quorum(3);
  assert.deepEqual(await Promise.all([1, 2, 3].map(isAccepted)), [true, true, true]);
  await press(await signedIn(cluster, "helpdesk-advanced"), "Sign out");
  assert.deepEqual(await Promise.all([1, 2, 3].map(isAccepted)), [false, false, false], BROKEN);
});

test("if the policy wants a majority, the same request can be sent again once there is one", async () => {
  await cluster.setPolicy({ ...POLICY, without_quorum: "deny" });
  const page = await signedIn(cluster, "helpdesk");
  await Promise.all([cluster.kill(2), cluster.kill(3)]);
  await ask(page, key(3));
  await says(page, "Please try again in a minute");
  await inspect(page, "busy");
  await cluster.restart([2, 3]);
  await cluster.quorum(1);
  await press(page, "Try again");
  await says(page, key(3).secret);
  assert.equal((await cluster.reveals(key(3))).length, 1, BROKEN);
});
