// An officer accepts and rejects devices without their ids, by the command line and by the API.

import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import fs from "node:fs";
import { after, before, test } from "node:test";
import { BROKEN, Cluster, key, run } from "./cluster.js";

const cluster = new Cluster();
const [rollout, list] = [`${cluster.dir}/rollout.key`, `${cluster.dir}/list.csv`];

before(async () => {
  await cluster.start(1);
  for (const n of [1, 2, 3, 4]) await cluster.escrow(key(n));
  await cluster.cli("officer", "enrolment", "create", "--known-machines", "--devices", "9", "--out", rollout);
});
after(() => cluster.stop());

/** A device enrols under the name of computer `n`, and stores another key than the imported one.
 * @param {number} n
 * @param {number} other */
async function claim(n, other) {
  const [{ machine }, pem] = [key(n), `${cluster.dir}/device-${other}.key`];
  const words = "req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=device -keyout".split(" ");
  const { stdout: request } = await run("openssl", [...words, pem]);
  const body = { machine, request, enrolment_key: fs.readFileSync(rollout, "utf8") };
  const [der] = (await cluster.ok(null, "/api/v1/enrolments", { body })).certificates;
  const tls = { cert: new X509Certificate(Buffer.from(der, "base64")).toString(), key: fs.readFileSync(pem) };
  await cluster.ok(null, "/api/v1/keys", { tls, body: { ...key(other), machine } });
}

/** @param {number} n
 * @returns {Promise<{id: string, standing: string}[]>} */
const devices = async (n) => (await cluster.ok("auditor", `/api/v1/machines/${key(n).machine}/access`)).devices;
const standings = async (/** @type {number} */ n) => (await devices(n)).map(({ standing }) => standing).sort();
const accept = (/** @type {string[]} */ ...words) => cluster.cli("officer", "machine", "device", "accept", ...words);

test("a list accepts the only unproved device of each machine, and names the candidates of the others", async () => {
  await claim(1, 101);
  await claim(2, 102);
  await claim(2, 103);
  fs.writeFileSync(list, "PC-0001\r\nPC-0002\r\nPC-0003\r\n");
  await assert.rejects(accept("--from", list, "--dry-run"), { code: 1 });
  await assert.rejects(accept("PC-0001", ""), { code: 2 });
  assert.deepEqual(await standings(1), ["unproved"], BROKEN);

  const { code, stderr } = await accept("--from", list).catch((error) => error);
  assert.equal(code, 1);
  assert.match(stderr, /line 3: .*no device has called as PC-0003/);
  const candidates = await devices(2);
  for (const { id } of candidates) assert.ok(stderr.includes(id), stderr);
  assert.deepEqual(await standings(1), ["accepted"]);
  assert.deepEqual(await standings(2), ["unproved", "unproved"], BROKEN);

  fs.writeFileSync(list, `machine;device\r\nPC-0001;\r\nPC-0002;${candidates[0].id}\r\n`);
  await accept("--from", list);
  assert.equal((await devices(2)).find(({ id }) => id === candidates[0].id)?.standing, "accepted");
});

test("the API rejects the only unproved device without a target, and a repeat is no failure", async () => {
  await claim(4, 104);
  for (let round = 0; round < 2; round++) {
    await cluster.ok("officer", "/api/v1/machines/PC-0004/access", { body: { change: "reject-device" } });
    assert.deepEqual(await standings(4), ["rejected"]);
  }
  await assert.rejects(accept("PC-0004"), { code: 2, stderr: /no unproved device.*\(rejected\)/s });
});
