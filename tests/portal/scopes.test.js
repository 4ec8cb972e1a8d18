// Desks that are limited to groups: every route, the portal, a claim, and a node without a quorum.

import assert from "node:assert/strict";
import fs from "node:fs";
import { after, before, test } from "node:test";
import { inspect, press, says, search, signedIn } from "./browser.js";
import { BROKEN, Cluster, eventually, key } from "./cluster.js";
import { AUDIENCE, IdentityProvider } from "./provider.js";

const cluster = new Cluster();
const provider = new IdentityProvider(cluster);
const OWN = key(1);
const OTHER = { ...key(2), machine: "PC-PARIS7", user: "CORP\\user1.paris" };
/** It has the same user as the desk's own computer. */
const SHARED = { ...key(3), machine: "PC-PARIS8", user: OWN.user };
const UNKNOWN = { ...key(9), machine: "PC-NOWHERE", user: "CORP\\nobody" };
const GROUPS = { berlin: ["corp.example/Sites/Berlin"], paris: ["PC-PARIS*"] };
const reveal = (/** @type {{key_id: string}} */ { key_id }) => `/api/v1/keys/${key_id}/reveal`;
/** The request for the approval of the other desk's key. */
let approval = "";

before(async () => {
  await cluster.start(2);
  await cluster.adopt();
  await cluster.setPolicy({ groups: GROUPS, approval: { machines: [OTHER.machine] } });
  await cluster.escrow(OWN, OTHER, SHARED);
  const table = `${cluster.dir}/computers.csv`;
  fs.writeFileSync(
    table,
    `Name,DistinguishedName\r\nPC-0001,"CN=PC-0001,OU=Sales,OU=Berlin,OU=Sites,DC=corp,DC=example"\r\n`,
  );
  await cluster.cli("importer", "import", "csv", table);
  for (const role of ["helpdesk", "helpdesk-advanced"]) {
    const invited = await cluster.cli("officer", "access", "invite", `b-${role}`, "--role", role, "--group", "Berlin");
    await cluster.cli(`b-${role}`, "login", invited.split(" ").at(-1) ?? "");
  }
  await cluster.ok("operator", "/api/v1/exemptions", { body: { machine: OTHER.machine, reason: "kiosk" } });
  await cluster.call("helpdesk", reveal(OTHER), { body: { reason: "locked out", user: OTHER.user } });
  approval = (await cluster.cli("officer", "approval", "list")).match(/[0-9a-f-]{36}/)?.[0] ?? assert.fail();
});
after(() => cluster.stop());

/** Asks for a route about the computer of `about`.
 * @param {string} profile
 * @param {string} method
 * @param {string} route
 * @param {typeof OWN} about */
async function walk(profile, method, route, { machine, key_id, user }) {
  const { cookie, text } = await cluster.call(profile, "/nothing");
  const session = text.match(/name="session" value="(.*?)"/)?.[1] ?? "";
  const name = route === "/person" ? user : machine;
  const form = new URLSearchParams({ session, name, user, reason: "walk", approval, granted: "true" });
  /** @type {Record<string, object>} */
  const bodies = {
    "/api/v1/keys/{id}/reveal": { reason: "walk", user },
    "/api/v1/keys/{id}/escalate": { reason: "walk", user },
    "/api/v1/approvals/{id}": { granted: true },
    "/api/v1/exemptions": { machine, reason: "walk" },
  };
  const body = method === "GET" ? undefined : (bodies[route] ?? form.toString());
  const searches = [key_id, machine, user, "pc-p", "paris", "user1"].map((text) => `?q=${text}`);
  /** @type {Record<string, string[]>} */
  const queries = {
    "/": [key_id, machine, user, "pc-p", "paris", "user1", `${key_id.slice(0, 7)}f`].map((text) => `?q=${text}`),
    "/api/v1/keys": [`?prefix=${key_id}`, `?machine=${machine}`, `?user=${user}`, `?user=${OWN.user}`],
    "/api/v1/search": [key_id, machine, user, "pc-p", "paris", `${key_id.slice(0, 7)}f`].map((text) => `?text=${text}`),
    "/api/v1/fleet": ["", `?name=${machine}`, "?sort=name", "?condition=rotation-due", ...searches],
    "/api/v1/fleet/export": ["", ...searches],
    "/computers": ["", ...searches],
    "/computer": [`?name=${name}`],
    "/person": [`?name=${name}`, `?name=${OWN.user}`],
  };
  const ids = { machines: machine, people: user, approvals: approval, requests: approval, policies: "reveals" };
  const id = Object.entries(ids).find(([part]) => route.includes(part))?.[1] ?? key_id;
  const answers = [];
  for (const query of (!body && queries[route]) || [""]) {
    const path = encodeURI(route.replace("{id}", id) + query);
    answers.push({ path, ...(await cluster.call(profile, path, { body, headers: { cookie } })) });
  }
  return answers;
}

test("no route tells a limited desk anything of another group", async () => {
  const table = fs.readFileSync(new URL("../../docs/reference/api.md", import.meta.url), "utf8");
  const routes = [...table.matchAll(/^\| `(GET|POST) (\S+)` \|/gm)].filter(([, , route]) => !/^\/sign/.test(route));
  for (const profile of ["b-helpdesk", "b-helpdesk-advanced"]) {
    for (const [, method, route] of routes) {
      const [other, unknown] = await Promise.all([OTHER, UNKNOWN].map((about) => walk(profile, method, route, about)));
      for (const [place, { path, status, text }] of other.entries()) {
        const where = `${BROKEN}: ${method} ${path} as ${profile}: ${text}`;
        assert.equal(status, unknown[place].status, where);
        // An answer may repeat what was asked, and the caller's own requests are listed.
        const asked = decodeURI(path) + (method === "POST" ? OTHER.machine + OTHER.user : "");
        const own = text.replaceAll(/user1\.paris/g, "");
        for (const foreign of [OTHER.machine, SHARED.machine, SHARED.key_id, OTHER.secret, "kiosk", "PARIS*"])
          assert.ok(asked.includes(foreign) || !own.includes(foreign), `${foreign} in ${where}`);
        assert.ok(status < 500, where);
      }
    }
  }
  assert.equal((await cluster.reveals(OTHER)).length, 0, BROKEN);
  assert.match(await cluster.cli("officer", "approval", "list"), /PC-PARIS7/);
});

test("a limited desk has its own computers, figures and keys", async () => {
  const desk = "b-helpdesk-advanced";
  assert.equal((await cluster.ok(desk, reveal(OWN), { body: { reason: "x" } })).secret, OWN.secret);
  assert.deepEqual((await cluster.ok(desk, "/api/v1/me")).groups, ["berlin"]);
  const figures = async (/** @type {string} */ profile, query = "") => {
    const { total, groups } = await cluster.ok(profile, `/api/v1/fleet${query}`);
    return [total, ...groups.map((/** @type {{group: string, total: number}} */ one) => `${one.group} ${one.total}`)];
  };
  assert.deepEqual(await figures(desk), [1, "berlin 1"]);
  assert.deepEqual(await figures("auditor", "?group=paris"), [2, "berlin 1", "paris 2"]);
  assert.equal((await cluster.call(desk, "/api/v1/fleet?group=paris")).status, 400);
  for (const words of [[desk], ["auditor", "--group", "berlin"]]) {
    const report = await cluster.cli(words[0], "report", "enterprise", "--details", ...words.slice(1));
    assert.ok(report.includes(OWN.machine) && !report.includes("PARIS"), report);
  }
  const page = await signedIn(cluster, desk);
  await search(page, "pc-0");
  await says(page, OWN.machine, "berlin");
  const officer = await signedIn(cluster, "officer");
  await officer.goto("/computers");
  await inspect(officer, "groups");
  await Promise.all([officer.waitForEvent("load"), officer.getByRole("link", { name: "paris", exact: true }).click()]);
  await says(officer, SHARED.machine);
  await officer.goto("/access");
  await officer.getByLabel("Account name").fill("pia");
  await officer.getByLabel("Help desk", { exact: true }).check();
  await officer.getByLabel("paris", { exact: true }).check();
  await press(officer, "Create invitation");
  await inspect(officer, "access-groups");
  assert.match(await cluster.cli("officer", "access", "list"), /pia as helpdesk for paris/);
});

test("a claim limits a desk, also at a node without a quorum", async () => {
  await provider.start();
  await cluster.restart([1, 2], {
    "web.oidc.issuer": provider.issuer,
    "web.oidc.ca": cluster.ca,
    "web.oidc.client_id": "portal",
    "web.oidc.domains": "corp.example",
    "web.oidc.api_audience": AUDIENCE,
    "web.oidc.roles.helpdesk_advanced": "Leads.{group}",
  });
  const claims = { sub: "dana", preferred_username: "dana@corp.example", roles: ["Leads.berlin"] };
  const headers = provider.signed({
    ...claims,
    iss: provider.issuer,
    scope: "api",
    jti: "AT.1",
    cid: "tool",
    uid: "dana",
  });
  const check = async () => {
    for (const profile of [null, "b-helpdesk-advanced"]) {
      const options = { body: { reason: "x" }, headers: profile ? {} : headers };
      assert.equal((await cluster.ok(profile, reveal(OWN), options)).secret, OWN.secret);
      const { status, text } = await cluster.call(profile, reveal(SHARED), options);
      assert.ok(status === 403 && !text.includes("PARIS"), `${BROKEN}: ${text}`);
    }
  };
  await check();
  await cluster.kill(2);
  await check();
  await cluster.restart([2]);
  await eventually(async () => {
    const { records } = await cluster.ok("auditor", `/api/v1/audit?machine=${SHARED.machine}&outcome=denied`);
    assert.equal(records.length, 4);
  });
  await cluster.cli("auditor", "audit", "verify");
});
