// Two-person control in the portal and the API: the queue, refusals at the desk, and confirmations.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { act, ask, confirm, hides, inspect, open, press, says, signedIn } from "./browser.js";
import { BROKEN, Cluster, key } from "./cluster.js";

const cluster = new Cluster();
let second = "";

const access = (/** @type {number} */ n) => `/api/v1/machines/${key(n).machine}/access`;
const queue = () => cluster.ok("officer", "/api/v1/control/requests");
const policy = async () => (await cluster.ok("officer", "/api/v1/policies/reveals")).policy;

/** @param {string} profile */
async function approvalsOf(profile) {
  const page = await signedIn(cluster, profile);
  await page.goto("/approvals?still=1");
  return page;
}

/** Runs `steps` with the control on.
 * @param {() => Promise<void>} steps */
async function controlled(steps) {
  await cluster.ok("officer", "/api/v1/control", { body: { on: true } });
  try {
    await steps();
  } finally {
    for (const profile of ["officer", second]) await cluster.call(profile, "/api/v1/control", { body: { on: false } });
  }
}

before(async () => {
  await cluster.start(1);
  await cluster.adopt();
  await cluster.escrow(...[1, 2, 3, 4, 5, 6, 7].map(key));
  await cluster.setPolicy({ retention: { purge_after_days: 0 }, reasons: { listed: ["Forgotten PIN"] } });
  second = await cluster.issue("officer", "second");
});
after(() => cluster.stop());

test("a change of the policy waits, a second officer sees the difference, and its sender completes it", () =>
  controlled(async () => {
    const sender = await signedIn(cluster, "officer");
    await sender.goto("/rules/reveals");
    await sender.getByLabel("Per person and day").fill("777");
    await press(sender, "Preview");
    await says(sender, "A second officer must approve this change");
    await press(sender, "Save");
    await says(sender, "Nothing has changed yet", "send the form again");
    assert.equal(await sender.getByLabel("Per person and day").inputValue(), "777");
    await inspect(sender, "policy-waits");
    await press(sender, "Show the request");
    await says(sender, "This is your own request");
    assert.equal(await sender.getByRole("button", { name: "Approve" }).count(), 0, BROKEN);
    assert.equal(await sender.locator(".badge").count(), 0);

    const other = await approvalsOf(second);
    assert.equal(await other.locator(".badge").innerText(), "1");
    await says(other, "Change the policy for access to keys", "person_per_day", "777");
    await inspect(other, "approvals-policy");
    await press(other, "Approve Change the policy for access to keys");
    assert.equal(await other.getByRole("button", { name: "Save this policy now" }).count(), 0);
    assert.notEqual((await policy()).limits.person_per_day, 777, BROKEN);

    await sender.reload();
    await press(sender, "Save this policy now");
    assert.equal((await policy()).limits.person_per_day, 777);
    assert.deepEqual((await queue()).requests, []);
  }));

test("switching the control off asks first, waits for a second officer, and works when it is sent again", async () => {
  const page = await signedIn(cluster, "officer");
  await page.goto("/cluster");
  await says(page, "approval require on");
  await page.goto("/access");
  await press(page, "Switch on");
  await says(page, "Two-person control is switched on", "It is on.");
  await confirm(page, "Switch off");
  await says(page, "This request needs approval", "It is on.");

  const { status, json } = await cluster.call("officer", "/api/v1/control", { body: { on: false } });
  assert.deepEqual([status, json.error.code], [403, "denied"], BROKEN);
  const { request } = await cluster.ok(second, `/api/v1/control/requests/${json.error.approval}`);
  assert.equal(request.kind, "end-control");
  await cluster.ok(second, `/api/v1/approvals/${request.id}`, { body: { granted: true } });
  await press(page, "Send again");
  await says(page, "Two-person control is switched off", "It is off.");
  assert.equal((await queue()).control.on, false);
});

test("a list of purges is one request, and a list that has grown unseen is not granted", async () => {
  const purge = (/** @type {number} */ n) => cluster.ok("officer", access(n), { body: { change: "purge" } });
  for (const n of [2, 3, 4]) await cluster.ok("officer", access(n), { body: { change: "retire" } });
  for (const n of [2, 3]) await purge(n);
  const page = await approvalsOf(second);
  await purge(4);
  await press(page, "Approve Delete computers");
  await says(page, "it has changed");
  assert.equal((await purge(4)).is_gone, false, BROKEN);

  assert.equal(await page.locator("article").count(), 1);
  await press(page, "Show the list");
  await says(page, ...[2, 3, 4].map((n) => key(n).machine));
  await inspect(page, "request-purge");
  await press(page, "Approve Delete computers");
  for (const n of [2, 3, 4]) assert.equal((await purge(n)).is_gone, true);
});

test("a refusal at the desk becomes a request with its caller and its cause", async () => {
  const pc = key(5);
  await cluster.ok("officer", access(5), { body: { change: "remove-user", target: pc.user } });
  const desk = await signedIn(cluster, "helpdesk");
  await ask(desk, pc);
  await inspect(desk, "denied-escalate");
  await press(desk, "Ask for approval");
  await says(desk, "This request needs approval");
  await hides(desk, pc);
  const waiting = new URL(desk.url()).pathname;
  await desk.goto(`${waiting}?still=1`);

  const officer = await approvalsOf("officer");
  await says(officer, "Your approval overrides that", `${pc.user} does not get the key`, "Do not give this person");
  await inspect(officer, "approvals-overrules");
  await press(officer, `Approve ${pc.machine}`);
  await desk.goto(waiting);
  await press(desk, "Reveal the key");
  assert.equal(await desk.locator(".key").count(), 1);
  assert.equal((await cluster.reveals(pc)).length, 1);
});

test("the API escalates a denial, and no page steers its caller to the advanced desk", async () => {
  const [pc, body] = [key(6), { reason: "Forgotten PIN", user: "CORP\\stranger" }];
  const desk = await signedIn(cluster, "helpdesk");
  await ask(desk, { ...pc, user: body.user });
  assert.doesNotMatch(await desk.locator("main").innerText(), /advanced/i);
  const { status, json } = await cluster.call("helpdesk", `/api/v1/keys/${pc.key_id}/escalate`, { body });
  assert.equal(status, 403, BROKEN);
  await cluster.ok("officer", `/api/v1/approvals/${json.error.approval}`, { body: { granted: true } });
  assert.equal((await cluster.ok("helpdesk", `/api/v1/keys/${pc.key_id}/reveal`, { body })).secret, pc.secret);
});

test("an officer sees her own request for an exemption once, and it does not count", async () => {
  await cluster.ok(await cluster.issue("operator", "second"), "/api/v1/exemptions", {
    body: { machine: key(1).machine, reason: "kiosk" },
  });
  const page = await approvalsOf(second);
  await says(page, "kiosk", "This is your own request");
  assert.deepEqual([await page.locator("article").count(), await page.locator(".badge").count()], [1, 0]);
});

test("a destructive action does nothing until it is confirmed, also without scripts", async () => {
  const page = await signedIn(cluster, "officer", { javaScriptEnabled: false });
  const isRetired = async () => Boolean((await cluster.ok("officer", access(7))).departure);
  await page.goto(`/computer?name=${key(7).machine}`);
  await act(page, "Retire");
  await press(page, "Retire");
  await says(page, `Retire ${key(7).machine}?`);
  await press(page, "Cancel");
  assert.equal(await isRetired(), false, BROKEN);
  await act(page, "Retire");
  await page.getByLabel("Why it is no longer used").fill("Sold");
  await confirm(page, "Retire");
  await says(page, "The computer is retired.", "Sold");
  assert.equal(await isRetired(), true);
});

test("the last officer cannot revoke herself", async () => {
  const admit = async (/** @type {string} */ name) => {
    const { token } = await cluster.ok("officer", "/api/v1/invitations", { body: { name, roles: ["officer"] } });
    await cluster.cli(name, "login", token);
  };
  await admit("chief");
  const page = await open(await cluster.cli("chief", "portal"));
  await page.goto("/access");
  await press(page, "Revoke chief");
  await says(page, "no other security officer would remain", "strongroom access revoke");
  await inspect(page, "access-last-officer");
  await cluster.ok("chief", "/api/v1/access");

  await admit("deputy");
  await page.goto("/access");
  await press(page, "Revoke chief");
  await inspect(page, "confirm");
  await press(page, "Confirm");
  await says(page, "The access is revoked");
  assert.equal((await cluster.call("chief", "/api/v1/access")).status, 403);
});

test("an officer lifts the block on a desk employee", async () => {
  const [pc, employee] = [key(1), await cluster.issue("helpdesk", "hasty")];
  const body = { reason: "Forgotten PIN", user: "CORP\\stranger" };
  for (let n = 0; n < 100; n++) await cluster.call(employee, `/api/v1/keys/${pc.key_id}/reveal`, { body });
  const desk = await signedIn(cluster, employee);
  await ask(desk, pc);
  await says(desk, "you are blocked until", "can unblock hasty");
  await hides(desk, pc);
  assert.equal(await desk.getByRole("button", { name: "Ask for approval" }).count(), 0);

  const officer = await signedIn(cluster, "officer");
  await officer.goto("/access");
  await officer.getByLabel("Blocked person").fill("hasty");
  await press(officer, "Lift the block");
  await says(officer, "The block is lifted");
  await ask(desk, pc);
  assert.equal(await desk.locator(".key").count(), 1);
});
