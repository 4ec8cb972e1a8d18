// Invitations and revocations, in the portal and in the API.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { confirm, inspect, open, press, says, signedIn } from "./browser.js";
import { Cluster, key } from "./cluster.js";

const cluster = new Cluster();

before(async () => {
  await cluster.start(1);
  await cluster.adopt();
  await cluster.escrow(key(1));
});
after(() => cluster.stop());

test("an officer invites a person in the browser, and a revocation ends that person's session", async () => {
  const officer = await signedIn(cluster, "officer");
  await press(officer, "Staff");
  await officer.getByLabel("Account name").fill("user1");
  await press(officer, "Create invitation");
  assert.match(await officer.getByRole("alert").innerText(), /Role: .*Expected one or more of/);
  for (const role of ["Advanced help desk", "Auditor"]) await officer.getByLabel(role, { exact: true }).check();
  await press(officer, "Create invitation");
  await inspect(officer, "access");
  const token = (await officer.locator(".command code").innerText()).split(" ")[2];
  assert.match(await cluster.cli("user1", "login", token), /strongroom portal/);

  const person = await open(await cluster.cli("user1", "portal"));
  const pages = await person.getByRole("navigation").getByRole("link").allInnerTexts();
  assert.ok(pages.includes("Recover a key") && pages.includes("Audit trail"), `${pages}`);
  await cluster.ok("user1", "/api/v1/audit");

  await officer.goto("/access");
  await confirm(officer, "Revoke user1");
  await person.reload();
  await says(person, "Sign in");
  assert.equal((await cluster.call("user1", "/api/v1/audit")).status, 403);
});

test("a second officer approves an invitation through the API", async () => {
  await cluster.setPolicy({ invitations: { second_person: true } });
  const body = { name: "user2", roles: ["helpdesk"] };
  const { invitation, token } = await cluster.ok("officer", "/api/v1/invitations", { body });
  assert.equal(invitation.state, "waits for approval");
  await assert.rejects(cluster.cli("user2", "login", token), /invitation requires approval/);
  const [path, approve] = [`/api/v1/invitations/${invitation.id}`, { body: { decision: "approve" } }];
  assert.equal((await cluster.call("officer", path, approve)).status, 403);
  await cluster.ok(await cluster.issue("officer", "second"), path, approve);
  await cluster.cli("user2", "login", token);
  assert.equal((await cluster.ok("auditor", "/api/v1/access")).profiles[0].name, "user2");
  assert.deepEqual((await cluster.ok("officer", "/api/v1/access/user2/revoke", { body: {} })).profiles, []);
});

test("an account is shown as Windows writes it", async () => {
  const body = { name: "CORP\\user3", roles: ["self-service"] };
  await cluster.ok("officer", "/api/v1/invitations", { body });
  const officer = await signedIn(cluster, "officer");
  await officer.goto("/access");
  await says(officer, "CORP\\user3");
  assert.equal(await officer.getByText("CORP/user3").count(), 0);
});
