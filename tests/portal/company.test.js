// The portal as a company's own: name, logo, languages, local times, tickets, and end users in an outage.
// Slow: this file runs only by name, or in `tests/long portal`.

import assert from "node:assert/strict";
import fs from "node:fs";
import { after, before, test } from "node:test";
import { ask, hides, inspect, open, press, says, signedIn } from "./browser.js";
import { Cluster, eventually, key } from "./cluster.js";

const cluster = new Cluster();
const tpm = { ...key(3), volume: "tpm", kind: "tpm-owner", secret: "AAECAwQFBgcICQoLDA0ODxAREhM=" };

before(async () => {
  await cluster.start();
  const logo = `${cluster.dir}/logo.svg`;
  fs.writeFileSync(
    logo,
    '<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 9 9"><circle cx="4" cy="4" r="4"/></svg>',
  );
  await cluster.restart([1], {
    "web.logo": logo,
    "web.self_service_reasons": "Forgotten PIN",
    "web.texts.de.notice": "Nur für mich.",
    "web.texts.de.reasons": '{ "Forgotten PIN" = "PIN vergessen" }',
  });
  await cluster.setPolicy({
    reasons: { listed: ["Forgotten PIN", "New mainboard"], free_text: false },
    approval: { machines: ["PC-0020"], expires_minutes: 30 },
  });
  const body = { policy: { organisation: "Example Ltd" }, replaces: 0 };
  await cluster.ok("officer", "/api/v1/policies/compliance", { body });
  await cluster.escrow(key(1), key(2), key(4), key(20), tpm);
});
after(() => cluster.stop());

test("the sign-in page has the company's name and logo, and the switch stays in the portal", async () => {
  const page = await open(cluster.url());
  assert.equal(await page.title(), "Sign in – Example Ltd");
  await inspect(page, "company-sign-in");
  assert.match((await cluster.call(null, "/logo")).headers["content-security-policy"], /default-src 'none'.*sandbox/);
  assert.equal((await cluster.call(null, "/language?to=de&next=//other.example")).headers.location, "/");
});

test("a ticket is recorded with a listed reason, a name needs no domain, and Back finds the form filled", async () => {
  const page = await signedIn(cluster, "helpdesk");
  await page.goto(`/keys/${key(1).key_id}`);
  assert.equal(await page.innerText(".nav [aria-current]"), "Recover a key");
  await page.fill("#user", "user1");
  await page.getByLabel("New mainboard").check();
  await page.getByLabel("Ticket number").fill("INC-7");
  await inspect(page, "company-ask");
  await press(page, "Reveal the key");
  await says(page, key(1).secret, "Change BitLocker PIN");
  await inspect(page, "company-key");
  await press(page, "Recover another key");
  await page.goBack();
  assert.deepEqual([await page.inputValue("#user"), await page.inputValue("#ticket")], ["user1", "INC-7"]);
  await hides(page, key(1));
  await cluster.cli("helpdesk-advanced", "recover", key(1).key_id, "--reason", "New mainboard", "--ticket", "INC-8");
  const body = { reason: "New mainboard", ticket: "INC-9" };
  await cluster.ok("helpdesk-advanced", `/api/v1/keys/${key(1).key_id}/reveal`, { body });
  assert.deepEqual(
    (await cluster.reveals(key(1))).map(({ details }) => details.reason),
    [7, 8, 9].map((number) => `New mainboard [ticket INC-${number}]`),
  );
});

test("times are local in Tokyo, and say UTC without scripts", async () => {
  const page = await signedIn(cluster, "helpdesk", { timezoneId: "Asia/Tokyo" });
  await ask(page, key(20));
  await press(page, "Stop updating");
  const time = page.locator("[aria-current=step] time");
  const tokyo = new Date(Date.parse((await time.getAttribute("datetime")) ?? "") + 9 * 3_600_000);
  assert.match(await time.innerText(), new RegExp(`${tokyo.toISOString().slice(11, 16)} \\(in \\d+ minutes\\)`));
  await says(page, "Asia/Tokyo");
  const plain = await signedIn(cluster, "helpdesk", { javaScriptEnabled: false });
  await plain.goto(page.url());
  assert.match(await plain.innerText("[aria-current=step] time"), /\d UTC$/);
});

test("a TPM owner password has its own page and file", async () => {
  const page = await signedIn(cluster, "helpdesk");
  await ask(page, tpm);
  await says(page, "TPM owner password for PC-0003", "Unblock-Tpm -File PC-0003-655FC903.tpm");
  await inspect(page, "company-tpm");
  const [file] = await Promise.all([page.waitForEvent("download"), page.getByText("Save as file").click()]);
  assert.ok(fs.readFileSync(await file.path(), "utf8").includes(`<ownerAuth>${tpm.secret}</ownerAuth>`));
});

test("the switch works without scripts, and the trail keeps the policy's reason", async () => {
  const page = await signedIn(cluster, await cluster.issue("self-service", "CORP/user2"), { javaScriptEnabled: false });
  await press(page, "Deutsch");
  assert.doesNotMatch(await page.content(), /New mainboard/);
  for (const label of ["PIN vergessen", "Nur für mich."]) await page.getByLabel(label).check();
  await press(page, "Meinen Schlüssel anzeigen");
  await press(page, "日本語");
  await hides(page, key(2));
  assert.deepEqual(
    (await cluster.reveals(key(2))).map(({ details }) => details.reason),
    ["Forgotten PIN"],
  );
});

test("access and cluster are translated", async () => {
  const page = await signedIn(cluster, "officer", { locale: "de" });
  for (const [name, text] of Object.entries({ access: "Offene Einladungen", cluster: "Was zu tun ist" })) {
    await page.goto(`/${name}`);
    await says(page, text);
    await inspect(page, `company-${name}`);
  }
});

test("an end user reads nothing about nodes, also in an outage", async () => {
  const profile = await cluster.issue("self-service", "CORP/user4");
  const { nodes, backup } = await cluster.ok(profile, "/api/v1/cluster");
  assert.deepEqual([nodes, backup], [[], null]);
  const page = await signedIn(cluster, profile);
  await Promise.all([cluster.kill(2), cluster.kill(3)]);
  await eventually(() => page.reload().then(() => says(page, "There is an outage")));
  await inspect(page, "company-self");
  for (const label of ["Forgotten PIN", "I will not share this key"]) await page.getByLabel(label).check();
  for (const name of ["Show my key", "My computer is unlocked"]) {
    assert.doesNotMatch(await page.innerText("body"), /node|majority/i);
    await press(page, name);
  }
  assert.doesNotMatch(await page.innerText("body"), /node|majority/i);
});
