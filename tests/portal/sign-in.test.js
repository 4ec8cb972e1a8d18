// Single sign-on, bearer tokens and certificates.

import assert from "node:assert/strict";
import fs from "node:fs";
import http from "node:http";
import net from "node:net";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { inspect, open, press, says } from "./browser.js";
import { BROKEN, Cluster, eventually, key, listen, run } from "./cluster.js";
import { AUDIENCE, CLIENT_SECRET, IdentityProvider } from "./provider.js";

const cluster = new Cluster();
const provider = new IdentityProvider(cluster);
const DESK = { preferred_username: "User1@corp.example", roles: ["Leads", "Staff"] };
const SSO = "Continue with your work account";
const settings = () => ({
  "web.sign_in_links": "false",
  "web.oidc.issuer": provider.issuer,
  "web.oidc.ca": cluster.ca,
  "web.oidc.client_id": "portal",
  "web.oidc.client_secret_file": `${cluster.dir}/secret`,
  "web.oidc.domains": "corp.example",
  "web.oidc.api_audience": AUDIENCE,
  "web.oidc.roles.helpdesk_advanced": "Leads",
  "web.oidc.roles.self_service": '["Staff", "Guests"]',
  "web.oidc.roles.agent": "Devices",
});

before(async () => {
  await cluster.start(2);
  await provider.start();
  // As Notepad saves it.
  fs.writeFileSync(`${cluster.dir}/secret`, `\ufeff${CLIENT_SECRET}\r\n`, { mode: 0o600 });
  await cluster.restart([1, 2], settings());
  await cluster.setPolicy({ domains: { "corp.example": "CORP" }, approval: { machines: ["PC-0020"] } });
  await cluster.escrow(...[1, 3, 4, 20].map(key));
});
after(() => cluster.stop());

/** @param {object} person */
async function signIn(person, path = "/") {
  provider.person = person;
  const page = await open(cluster.url() + path);
  await press(page, SSO);
  return page;
}

/** A browser with the certificate of `profile`.
 * @param {string} profile */
function holderOf(profile) {
  const [certPath, keyPath] = ["crt", "key"].map((end) => `${cluster.profile(profile)}/client.${end}`);
  return open(cluster.url(), { clientCertificates: [{ origin: cluster.url(), certPath, keyPath }] });
}

/** Signs in, and asks for the key of computer `n`.
 * @param {object} person
 * @param {number} n */
async function askAs(person, n) {
  const page = await signIn(person, `/keys/${key(n).key_id}`);
  await page.getByLabel("Reason").fill("locked out");
  await press(page, "Reveal the key");
  return page;
}

/** @param {Record<string, string>} headers */
const statusOf = async (headers) => (await cluster.call(null, "/api/v1/me", { headers })).status;

test("single sign-on leads to the page that was wanted, as one person in all roles", async () => {
  await inspect(await open(cluster.url()), "sign-in");
  const page = await askAs(DESK, 1);
  assert.equal((await cluster.reveals(key(1)))[0].actor, "spiffe://dev/helpdesk-advanced/user1");
  await press(page, "My computers");
  await says(page, "PC-0001");
  await inspect(page, "three-roles");
  const logins = provider.logins;
  await press(page, "Sign out");
  await press(page, SSO);
  assert.equal(provider.logins, logins + 1, "the provider asks again who it is");
  await says(page, "Sign out");
});

test("after a session has expired, the provider asks again who it is", async () => {
  const page = await signIn(DESK);
  const logins = provider.logins;
  // A new data key ends all sessions.
  await cluster.cli("officer", "keyring", "rotate");
  await eventually(() => page.reload().then(() => says(page, "Your session has expired.")));
  await press(page, SSO);
  assert.equal(provider.logins, logins + 1);
});

test("another node finishes a sign-in, but only for the browser that began it", async () => {
  provider.person = DESK;
  const [own, other] = [await cluster.call(null, "/signin/oidc"), await cluster.call(null, "/signin/oidc")];
  const stranger = await open(own.headers.location);
  await says(stranger, "Signing in did not work.");
  const finish = (/** @type {string} */ cookie) =>
    cluster.call(null, `/signin/callback${new URL(stranger.url()).search}`, { node: 2, headers: { cookie } });
  assert.equal((await finish(other.cookie)).status, 401, BROKEN);
  assert.equal((await finish(own.cookie)).status, 303);
  assert.equal((await finish(own.cookie)).status, 401, "a code is good once");
});

test("an account that gets no session is told why", async () => {
  const overage = {
    _claim_names: { roles: "one" },
    _claim_sources: { one: { endpoint: `${provider.issuer}/groups` } },
  };
  await says(await signIn({ ...DESK, roles: ["Sales"] }), "has no access to Strongroom yet");
  await says(await signIn({ ...DESK, roles: ["Leads", "Devices"] }), "has no access to Strongroom yet");
  await says(await signIn({ ...DESK, preferred_username: "user1@other.example" }), "cannot use the name");
  await says(await signIn({ preferred_username: DESK.preferred_username, ...overage }), "so many groups");
});

test("a successor with a leaver's address is refused until it is released, and inherits nothing", async () => {
  const leaver = { sub: "leaver", preferred_username: "user3@corp.example", roles: ["Staff"] };
  const successor = { ...leaver, sub: "successor" };
  const old = await signIn(leaver);
  await says(old, "PC-0003");
  const refused = await signIn(successor);
  assert.doesNotMatch(await refused.content(), /PC-0003|Sign out/, BROKEN);
  await says(refused, "Your name belongs to another account");
  await inspect(refused, "name-taken");

  await cluster.cli("officer", "person", "release", leaver.preferred_username);
  await cluster.quorum(1);
  const page = await signIn(successor);
  const session = await page.locator("[name=session]").first().inputValue();
  const form = { session, key: key(3).key_id, reason: "locked out", words: "locked out", notice: "on" };
  const answer = await (await page.request.post("/self", { form })).text();
  assert.deepEqual(await cluster.reveals(key(3)), [], BROKEN);
  assert.match(answer, /None of your computers has a key with this ID/);
  await says(page, "No key is available");
  await old.reload();
  await says(old, SSO);
  await says(await signIn(leaver), "Your name belongs to another account");
});

test("one account with two addresses is one person, and the records name the account", async () => {
  const lead = { sub: "lead", preferred_username: "lead1@corp.example", roles: ["Leads"] };
  const page = await askAs(lead, 20);
  await press(page, "Stop updating");
  const approval = new URL(page.url()).pathname.split("/").pop() ?? "";
  const twin = await signIn({ ...lead, preferred_username: "lead.one@corp.example" }, "/approvals?still=1");
  await says(twin, "This is your own request");
  const session = await twin.locator("[name=session]").first().inputValue();
  await twin.request.post("/approvals", { form: { session, approval, granted: "true" } });
  assert.equal((await cluster.ok("officer", "/api/v1/approvals")).requests[0].state, "waiting", BROKEN);

  await press(await signIn(DESK, "/approvals?still=1"), "Approve PC-0020");
  await page.reload();
  await press(page, "Reveal the key");
  assert.deepEqual(
    (await cluster.reveals(key(20))).map(({ actor, subject }) => [actor, subject]),
    [["spiffe://dev/helpdesk-advanced/lead1", `${provider.issuer}#lead`]],
  );
  const officer = await holderOf("officer");
  await officer.goto("/person?name=lead.one@corp.example");
  await says(officer, `${provider.issuer}#lead`, "acts as corp.example\\lead1");
  await inspect(officer, "person-bound");
});

test("after a rename a user has the computers of both names", async () => {
  await cluster.escrow(key(5), key(6));
  const person = { sub: "renamed", preferred_username: "user5@corp.example", roles: ["Staff"] };
  await says(await signIn(person), "PC-0005");
  await says(await signIn({ ...person, preferred_username: "user6@corp.example" }), "PC-0005", "PC-0006");

  // The former name still means the renamed person, who has no right to the computer of its next holder.
  const body = { reason: "locked out", user: person.preferred_username };
  await cluster.escrow({ ...key(15), user: body.user });
  const own = await cluster.ok("helpdesk-advanced", `/api/v1/keys/${key(5).key_id}/reveal`, { body });
  const other = await cluster.ok("helpdesk-advanced", `/api/v1/keys/${key(15).key_id}/reveal`, { body });
  assert.ok(!own.stranger, own.stranger);
  assert.deepEqual([other.users, other.stranger], [[], "corp.example\\user5"]);
});

test("without a majority a new colleague signs in and reveals, and is bound once there is one", async () => {
  const colleague = { sub: "new", preferred_username: "lead4@corp.example", roles: ["Leads"] };
  await cluster.kill(2);
  const page = await askAs(colleague, 4);
  await says(page, key(4).secret, "Saved on node 1 until the cluster has a quorum again");
  for (const { preferred_username } of [colleague, DESK]) {
    const other = await signIn({ ...colleague, preferred_username, sub: "other" });
    assert.doesNotMatch(await other.content(), /Sign out/, BROKEN);
    await says(other, "Your name belongs to another account");
  }
  await cluster.restart([2], settings());
  const subject = `${provider.issuer}#new`;
  await eventually(async () => assert.ok((await cluster.cli("officer", "person", "show", "lead4")).includes(subject)));
  await eventually(async () => assert.equal((await cluster.reveals(key(4))).length, 1));
  assert.equal((await cluster.reveals(key(4)))[0].subject, subject);
  await page.goto("/");
  await says(page, "Sign out");
});

test("a bearer token counts for its audience and its role, and that of a device never reveals", async () => {
  const [tickets, device] = [await provider.bearer("tickets"), await provider.bearer("PC-0001")];
  const [path, body] = [`/api/v1/keys/${key(1).key_id}/reveal`, { reason: "ticket 7" }];
  assert.equal((await cluster.ok(null, path, { body, headers: tickets })).secret, key(1).secret);
  assert.equal((await cluster.call(null, path, { body, headers: device })).status, 403, BROKEN);
  await cluster.ok(null, "/api/v1/keys", { body: key(1), headers: device });
  assert.equal((await cluster.call(null, "/api/v1/keys", { body: key(2), headers: device })).status, 403);
  assert.equal(await statusOf(await provider.bearer("tickets", "urn:other")), 401, BROKEN);
  const [head, claims] = tickets.authorization.split(".");
  const unsigned = Buffer.from('{"alg":"none"}').toString("base64url");
  for (const authorization of [
    `${head}.${claims}.${device.authorization.split(".")[2]}`,
    `Bearer ${unsigned}.${claims}.`,
    "Basic eDp5",
  ]) {
    assert.equal(await statusOf({ authorization }), 401, BROKEN);
  }
});

test("a token of Okta's shape is bound as the sign-in is, and an ID token is refused", async () => {
  const [iss, name] = [provider.issuer, "lead7@corp.example"];
  await says(await signIn({ sub: "00u7", preferred_username: name, roles: ["Leads"] }), "Sign out");
  const token = { iss, jti: "AT.1", cid: "tool", sub: name, roles: ["Leads"] };
  assert.equal(await statusOf(provider.signed({ ...token, uid: "00u7" })), 200);
  assert.equal(await statusOf(provider.signed({ ...token, uid: "00u8" })), 403, BROKEN);
  assert.equal(await statusOf(provider.signed({ ...token, sub: "tool" })), 403, BROKEN);
  const idToken = { iss, jti: "ID.1", sub: "00u7", preferred_username: name, roles: ["Leads"] };
  assert.equal(await statusOf(provider.signed(idToken)), 401, BROKEN);
});

test("sign-in and tokens of AD FS's shape work through an outbound proxy that asks for a password", async () => {
  let tunnels = 0;
  const proxy = http.createServer().on("connect", (request, client) => {
    if (request.headers["proxy-authorization"] !== `Basic ${btoa("node:right")}`)
      return client.end("HTTP/1.1 407 Proxy Authentication Required\r\n\r\n");
    tunnels += 1;
    const server = net.connect(provider.port, "127.0.0.1");
    client.write("HTTP/1.1 200 OK\r\n\r\n");
    client.on("error", () => server.destroy()).pipe(server);
    server.on("error", () => client.destroy()).pipe(client);
  });
  const [iss, secret] = ["http://localhost/adfs/services/trust", `${cluster.dir}/proxy-secret`];
  provider.rotateKeys({ discovery: { access_token_issuer: iss } });
  fs.writeFileSync(secret, "node:wrong\n", { mode: 0o600 });
  await cluster.restart([1], {
    ...settings(),
    "web.oidc.proxy": `http://127.0.0.1:${await listen(proxy)}`,
    "web.oidc.proxy_secret_file": secret,
    "web.oidc.roles.auditor": "Audit",
  });
  const service = { appid: "siem", roles: ["Audit", "Leads"] };
  const headers = provider.signed({ iss, ...service });
  assert.match((await cluster.call(null, "/api/v1/me", { headers })).text, /proxy authorization required/);
  fs.writeFileSync(secret, "node:right\n");
  await cluster.ok(null, "/api/v1/audit", { headers });
  const reveal = { headers, body: { reason: "ticket 8" } };
  assert.equal((await cluster.call(null, `/api/v1/keys/${key(1).key_id}/reveal`, reveal)).status, 403, BROKEN);
  assert.equal(await statusOf(provider.signed({ iss: provider.issuer, ...service })), 401, BROKEN);
  const earlier = tunnels;
  await says(await signIn(DESK), "Sign out");
  assert.ok(tunnels > earlier);
  provider.rotateKeys();
  await cluster.restart([1], settings());
});

test("new keys of the provider work at once, and withdrawn ones no longer", async () => {
  const old = await provider.bearer("tickets");
  provider.rotateKeys({ claimsInIdToken: false });
  assert.deepEqual([await statusOf(await provider.bearer("tickets")), await statusOf(old)], [200, 401]);
  await says(await signIn(DESK), "Sign out");
});

test("a provider whose clock is a little wrong is believed, and one that is far off is named", async () => {
  for (const minutes of [60, -60, 1, -1, 0]) {
    provider.aheadMs = minutes * 60_000;
    await says(
      await signIn(DESK),
      Math.abs(minutes) > 1 ? "The clocks of single sign-on and Strongroom differ" : "Sign out",
    );
  }
});

test("a client secret that the provider refuses is named as the cause, and a new one works at once", async () => {
  fs.writeFileSync(`${cluster.dir}/secret`, "has-expired");
  await says(await signIn(DESK), "Trying again will not help");
  const log = fs.readFileSync(cluster.nodes[0].log, "utf8");
  assert.match(log, /refused the portal's client ID or secret.*client authentication failed/);
  // A duty is reported once it has failed for a minute.
  if (process.env.STRONGROOM_LONG) {
    await sleep(60_000);
    const status = () => cluster.cli("operator", "status").catch((error) => error.stdout);
    const unwrapped = async () => (await status()).replaceAll(/\n +/g, " ");
    await eventually(async () => assert.match(await unwrapped(), /single sign-on fails: .* refused the portal/));
  }
  fs.writeFileSync(`${cluster.dir}/secret`, CLIENT_SECRET);
  await says(await signIn(DESK), "Sign out");
});

test("while the provider is gone, sessions, tokens and certificates work", async () => {
  const [signedIn, token] = [await signIn(DESK), await provider.bearer("tickets")];
  // Opened first, because the node's own check of the provider changes this page.
  const page = await open(cluster.url());
  provider.stop();
  await press(page, SSO);
  await says(page, "Single sign-on has not answered since");
  await inspect(page, "sign-in-down");
  await press(page, "Use a certificate");
  await says(page, "showed no personal certificate");
  await signedIn.reload();
  await says(signedIn, "Sign out");
  assert.equal(await statusOf(token), 200);

  const holder = await holderOf("helpdesk");
  await press(holder, "Sign out");
  await press(holder, "Use a certificate");
  await says(holder, "Key ID, computer, user, serial number or model");
  await provider.resume();
  await press(page, "Try single sign-on again");
  await says(page, "Sign out");
});

test("the session of a certificate needs that certificate, and ends when it is revoked", async () => {
  const profile = await cluster.issue("officer", "leaver");
  const headers = { cookie: (await cluster.call(profile, "/")).cookie };
  await cluster.ok(profile, "/approvals", { headers, node: 2 });
  for (const other of [null, "officer"])
    assert.equal((await cluster.call(other, "/approvals", { headers })).status, 401, BROKEN);
  await assert.rejects(cluster.cli(profile, "portal"), /Sign-in links for the portal are turned off/);
  await cluster.cli("operator", "cert", "revoke", "--dir", `${cluster.dir}/ca`, "--file", cluster.profile(profile));
  await eventually(() => assert.rejects(cluster.ok(profile, "/approvals", { headers })));
  assert.match((await cluster.call(profile, "/")).text, /<h1>Sign in/);
  assert.equal((await cluster.call(profile, "/api/v1/me")).status, 401, BROKEN);
});

test("a web certificate of another CA is served, and replaced without a restart", async () => {
  const [cert, keyFile] = [`${cluster.dir}/web.crt`, `${cluster.dir}/web.key`];
  const renew = async () => {
    const words = "req -x509 -newkey rsa:2048 -nodes -subj /CN=portal -addext subjectAltName=IP:127.0.0.1".split(" ");
    await run("openssl", [...words, "-out", cert, "-keyout", keyFile]);
    return { node: 2, tls: { ca: fs.readFileSync(cert) } };
  };
  cluster.ca = cert;
  await renew();
  await cluster.restart([2], { "web.cert": cert, "web.key": keyFile });
  const renewed = await renew();
  await eventually(() => cluster.ok("helpdesk", "/api/v1/me", renewed));
  fs.writeFileSync(cert, "half a file");
  await eventually(() =>
    assert.match(fs.readFileSync(cluster.nodes[1].log, "utf8"), /certificate .* previous one stays in use/),
  );
  await cluster.ok("helpdesk", "/api/v1/me", renewed);
});
