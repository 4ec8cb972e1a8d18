// The requests of the PowerShell modules that are still installed, made with curl. Up to 0.4.0 they were a Windows agent.

import assert from "node:assert/strict";
import { verify, X509Certificate } from "node:crypto";
import fs from "node:fs";
import { after, before, test } from "node:test";
import { BROKEN, Cluster, key, run } from "./cluster.js";

const cluster = new Cluster();
const rollout = `${cluster.dir}/rollout.key`;

before(async () => {
  await cluster.start(1);
  await cluster.cli("officer", "enrolment", "create", "--devices", "1", "--out", rollout);
});
after(() => cluster.stop());

/** Makes requests as .NET Framework does: over TLS 1.2, and with `Expect` before every body.
 * @param {string} [files] the path of certificate and key, without the extension */
function client(files) {
  const flags = ["-sS", "--noproxy", "*", "--tls-max", "1.2", "--cacert", cluster.ca, "-w", "\n%{http_code}"];
  if (files) flags.push("--cert", `${files}.crt`, "--key", `${files}.key`);
  /** @param {string} path
   * @param {object} [body] */
  return async (path, body, expected = 200) => {
    const headers = ["-H", "Expect: 100-continue", "-H", "Content-Type: application/json"];
    const post = body ? [...headers, "-d", JSON.stringify(body)] : [];
    const { stdout } = await run("curl", [...flags, ...post, `${cluster.url()}/api/v1/${path}`]);
    assert.equal(Number(stdout.slice(-3)), expected, stdout);
    return JSON.parse(stdout.slice(0, -3));
  };
}

/** The client of computer `n`, with a certificate that an administrator has issued.
 * @param {number} n */
const installed = async (n) => client(`${cluster.profile(await cluster.issue("agent", key(n).machine))}/client`);

/** The module names no user with a key.
 * @param {number} n */
const deposit = (n) => ({ ...key(n), user: undefined, pending: false });

/** @param {number} n */
const report = (n) => ({
  machine: key(n).machine,
  at: new Date(),
  agent: "strongroom-powershell 0.4.0",
  policy: { enforcement: "not-enforced" },
  volumes: [{ volume: "C:", kind: "os", protection: "on", conversion: "encrypted", recovery_keys: [key(n).key_id] }],
});

/** @param {number} n */
const reveal = (n) =>
  cluster.ok("helpdesk-advanced", `/api/v1/keys/${key(n).key_id}/reveal`, { body: { reason: "locked out" } });

/** @param {string} query
 * @returns {Promise<{key_id: string, state: string}[]>} */
const find = async (query) => (await cluster.ok("auditor", `/api/v1/keys?${query}&consistency=quorum`)).keys;

test("a module enrols, renews, escrows, confirms, reports and hears of a reveal", async () => {
  const [{ machine, key_id }, files] = [key(1), `${cluster.dir}/enrolled`];
  const words = "req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=device -keyout".split(" ");
  const pem = (await run("openssl", [...words, `${files}.key`])).stdout;
  const request = pem.replace(/-----.*-----|\s/g, "");
  const first = await client()("enrolments", { machine, request, enrolment_key: fs.readFileSync(rollout, "utf8") });
  const { certificates, authorities } = await client()("enrolments", { machine, request });
  assert.notEqual(certificates[0], first.certificates[0]);
  assert.ok(authorities.includes(new X509Certificate(fs.readFileSync(cluster.ca)).raw.toString("base64")));
  fs.writeFileSync(`${files}.crt`, new X509Certificate(Buffer.from(certificates[0], "base64")).toString());

  const call = client(files);
  assert.equal((await call("keys", { ...deposit(1), package: "AQID", pending: true })).key_id, key_id);
  assert.equal((await call(`machines/${machine}/rotation`)).keys[0].state, "pending");
  assert.equal((await call(`keys/${key_id}/confirm`, { machine })).state, "active");
  assert.equal((await call("keys", deposit(1))).already_escrowed, true);
  assert.equal((await call("compliance", report(1))).outcome, "newest");
  await reveal(1);
  const [owed] = (await call(`machines/${machine}/rotation`)).keys;
  assert.deepEqual([owed.key_id, owed.kind, owed.volume], [key_id, "bitlocker-password", "C:"]);
  assert.ok(Date.parse(owed.owes_since) >= Date.parse(owed.escrowed_at));
});

test("a receipt is signed over the fields that a module checks", async () => {
  const receipt = await (await installed(2))("keys", deposit(2));
  const hex = (/** @type {string} */ text) => Buffer.from(text.replaceAll("-", ""), "hex");
  const number = (/** @type {unknown} */ value, bytes = 8) =>
    hex(
      Number(value)
        .toString(16)
        .padStart(2 * bytes, "0"),
    );
  const chain = receipt.certificates.map((/** @type {string} */ text) => Buffer.from(text, "base64"));
  const fields = [
    ...["strongroom receipt v1", hex(receipt.cluster), receipt.cluster_name, number(receipt.term)],
    ...[number(receipt.index), receipt.machine, receipt.volume, hex(receipt.key_id), hex(receipt.fingerprint)],
    ...[number(Date.parse(receipt.at)), number(receipt.already_escrowed, 1), receipt.node, number(chain.length)],
    ...chain,
  ];
  const bytes = Buffer.concat(fields.flatMap((field) => [number(field.length, 4), Buffer.from(field)]));
  const signer = new X509Certificate(chain[0]);
  assert.ok(verify("sha256", bytes, signer.publicKey, Buffer.from(receipt.signature, "base64")));
  assert.equal(signer.subjectAltName?.match(/spiffe:[^,]+/)?.[0], receipt.node);
});

test("a module that names key ids hears only of those of its own computer", async () => {
  const [call, { machine, key_id }] = [await installed(3), key(3)];
  await cluster.escrow({ ...key(3), volume: "data-1" }, key(4));
  assert.deepEqual((await call(`machines/${machine}/rotation?key_ids=`)).keys, []);
  const { keys } = await call(`machines/${machine}/rotation?key_ids=${key_id},${key(4).key_id}`);
  assert.deepEqual([keys.length, keys[0].key_id, keys[0].volume], [1, key_id, "data-1"], BROKEN);
});

test("a module's password replaces an imported one that is wrong, or has a row number as volume", async () => {
  for (const [n, stored, aside] of /** @type {const} */ ([
    [5, { secret: key(50).secret }, ["disputed"]],
    [6, { volume: "4711" }, []],
  ])) {
    await cluster.ok("importer", "/api/v1/imports", { body: { keys: [{ ...key(n), ...stored }] } });
    assert.equal((await (await installed(n))("keys", deposit(n))).volume, "C:");
    const states = Object.fromEntries((await find(`machine=${key(n).machine}`)).map((one) => [one.key_id, one.state]));
    const [{ [key(n).key_id]: state, ...others }, { volume, secret }] = [states, await reveal(n)];
    assert.deepEqual([state, volume, secret, Object.values(others)], ["active", "C:", key(n).secret, aside], BROKEN);
  }
});

test("the password of a moved disk is kept aside, and is the computer's own once an officer moves it", async () => {
  const [call, { machine, key_id }] = [await installed(7), key(7)];
  await cluster.escrow({ ...key(7), machine: "FIRST-LAPTOP" });
  await call("keys", deposit(7), 409);
  assert.deepEqual(
    (await find(`machine=${machine}`)).map(({ state }) => state),
    ["disputed"],
  );
  await cluster.cli("officer", "key", "move", key_id, "--to", machine);
  assert.equal((await call("keys", deposit(7))).key_id, key_id);
});

test("a report may have a placeholder as serial number, an error, and the names of an Entra user", async () => {
  const call = await installed(8);
  await call("keys", deposit(8));
  for (const more of [
    { serial: "5CG1234XYZ" },
    { serial: "To be filled by O.E.M." },
    { error: { code: 0xa0530001, text: "the key in escrow does not open the disk" } },
    { users: ["AzureAD\\AdaONeil", "SID\\S-1-12-1-11-22-33-44"] },
    { users: ["AzureAD\\AdaONeil", "corp.example\\ada.o'neil"] },
  ]) {
    assert.equal((await call("compliance", { ...report(8), ...more })).outcome, "newest");
  }
  const { people } = await cluster.ok("auditor", `/api/v1/machines/${key(8).machine}/access`);
  const ada = people.find((/** @type {{user: string}} */ { user }) => user === "corp.example\\ada.o'neil");
  assert.equal(ada.answer.reason, "too-few-days");
  await cluster.cli("officer", "machine", "user", "add", key(8).machine, ada.user);
  assert.equal((await find(`user=${encodeURIComponent("ada.o'neil@corp.example")}`))[0].key_id, key(8).key_id);
});
