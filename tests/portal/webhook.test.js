// A signed webhook at one node, audited sign-ins, and an export that follows the trail.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import fs from "node:fs";
import { after, before, test } from "node:test";
import { BROKEN, Cluster, eventually, key, program } from "./cluster.js";
import { certificates, Webhook } from "./receivers.js";

const [cluster, hook] = [new Cluster(), new Webhook()];
const reveal = (/** @type {string} */ reason) =>
  cluster.ok("helpdesk-advanced", `/api/v1/keys/${key(1).key_id}/reveal`, { body: { reason } });
const arrived = (/** @type {string} */ reason) =>
  eventually(() => assert.ok(hook.taken.some(({ data }) => data.details?.reason === reason)));
const warned = (/** @type {RegExp} */ warning) =>
  eventually(async () => assert.match(await cluster.cli("operator", "status", "--output", "json"), warning));

before(async () => {
  await cluster.start(1);
  await cluster.restart([1], await hook.start(await certificates(cluster.dir)));
  await cluster.escrow(key(1));
  await eventually(async () => {
    await cluster.cli("operator", "notify", "forget", "hook");
  });
  await eventually(async () => {
    // The receiver misses what happens until its node has registered it again.
    await reveal("first");
    assert.ok(hook.taken.some(({ data }) => data.details?.reason === "first"));
  });
});
after(() => cluster.stop());

test("a new receiver gets no history, and a test message", async () => {
  assert.ok(!hook.taken.some(({ data }) => data.seq === 1));
  assert.match(await cluster.cli("officer", "notify", "test"), /hook +delivered/);
  assert.ok(hook.taken.some(({ type }) => type === "strongroom.test"));
});

test("a receiver that rejects everything loses nothing, and one rejected message blocks no other", async () => {
  hook.answer = () => 400;
  await reveal("waits");
  await warned(/cannot deliver to the notification channel hook: the webhook returned HTTP status 400/);
  hook.answer = (body) => (body.includes("poison") ? 400 : 204);
  await reveal("poison");
  await reveal("after");
  await arrived("waits");
  await arrived("after");
  await warned(/has missed 1 message that could not be delivered/);
  assert.ok(!JSON.stringify(hook.taken).includes(key(1).secret), BROKEN);
});

test("a certificate without cookies leaves one record of a sign-in", async () => {
  for (const profile of ["auditor", "auditor", "auditor", "officer"]) await cluster.call(profile, "/nothing");
  const roles = () =>
    hook.taken.filter(({ data }) => data.event === "signed-in").map(({ data }) => data.details?.roles);
  await eventually(() => assert.deepEqual(roles(), [["auditor"], ["officer"]]));
});

test("an export follows the trail through a rotation and an outage, and a node without the receiver warns", async () => {
  const [file, old] = [`${cluster.dir}/audit.jsonl`, `${cluster.dir}/audit.1`];
  const words = ["audit", "export", "--follow", "--append", file, "--cursor", `${cluster.dir}/cursor`];
  cluster.children.push(
    spawn(program, [...words, "--profile", cluster.profile("auditor"), "--endpoints", cluster.nodes[0].api]),
  );
  await eventually(() => fs.statSync(`${cluster.dir}/cursor`));
  fs.renameSync(file, old);
  await cluster.restart([1]);
  await reveal("rotated");
  await eventually(() => assert.match(fs.readFileSync(file, "utf8"), /"rotated".*\n/));
  await cluster.cli("auditor", "audit", "verify", old, file);
  await warned(/node 1 has no \[notify\.hook\] section/);
});
