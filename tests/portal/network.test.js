// The health route, and the address of a client behind a proxy.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import { once } from "node:events";
import fs from "node:fs";
import net from "node:net";
import { after, before, test } from "node:test";
import { Cluster, eventually, key, listen, program, run } from "./cluster.js";

const cluster = new Cluster();
const FLEET_KEY = randomBytes(24).toString("hex");
const HAPROXY = "/usr/sbin/haproxy";
const SETTINGS = {
  "listen.trusted_proxies": "127.0.0.1",
  "web.checkin.fleet_keys": `macs:sha256:${createHash("sha256").update(FLEET_KEY).digest("hex")}`,
  "web.checkin.requests_per_hour": "1",
};
/** Options for a connection from an address that is not trusted. */
const STRANGER = { localAddress: "127.0.0.7" };

before(async () => {
  await cluster.start(2);
  await cluster.restart([1], SETTINGS);
  await cluster.escrow(key(1));
});
after(() => cluster.stop());

/** Reveals a key at node 1, and returns the IP address in its audit record.
 * @param {string | null} profile
 * @param {Parameters<Cluster["call"]>[2]} options */
async function recordedAddress(profile, options) {
  const body = { reason: "locked out" };
  await cluster.ok(profile, `/api/v1/keys/${key(1).key_id}/reveal`, { body, ...options });
  return (await cluster.reveals(key(1))).at(-1).address.split(":")[0];
}

/** A connection to node 1 that begins with a PROXY header. It is still connecting, because Node.js refuses a socket on which
 * the server's handshake has already arrived. */
function proxied() {
  const socket = net.connect(Number(new URL(cluster.url()).port), "127.0.0.1");
  socket.write("PROXY TCP4 192.0.2.7 192.0.2.1 4000 7443\r\n");
  return /** @type {import("node:https").RequestOptions} */ ({ socket });
}

const health = async (path = "/health") => {
  const { status, text } = await cluster.call(null, path);
  return `${status} ${text.trim()}`;
};

test("the audit trail has the address in a PROXY header, and not one that a client has written", async () => {
  const headers = { "x-forwarded-for": "198.51.100.6" };
  assert.equal(await recordedAddress("helpdesk-advanced", { headers, tls: proxied() }), "192.0.2.7");
  assert.equal(await recordedAddress("helpdesk-advanced", { headers }), "127.0.0.1");
});

test("the limit of an address counts the client that a trusted proxy names, and nobody else can name one", async () => {
  /** @param {string} client
   * @param {import("node:https").RequestOptions} [tls] */
  const isLimited = async (client, tls) => {
    const headers = { "x-api-key": FLEET_KEY, "x-forwarded-for": client };
    return (await cluster.call(null, "/verify/MAC1/recovery_key/", { headers, tls })).status === 429;
  };
  assert.deepEqual([await isLimited("192.0.2.1"), await isLimited("192.0.2.2")], [false, false]);
  assert.ok(await isLimited("198.51.100.6, 192.0.2.1"));
  assert.deepEqual([await isLimited("192.0.2.3", STRANGER), await isLimited("192.0.2.4", STRANGER)], [false, true]);
  assert.equal(await isLimited("192.0.2.5", proxied()), false);
  assert.ok(await isLimited("192.0.2.6", proxied()));
});

test("the shipped configuration of HAProxy names the client", {
  skip: !fs.existsSync(HAPROXY) && "SKIPPED: haproxy is not installed",
}, async () => {
  let config = fs.readFileSync(new URL("../../cluster/haproxy/haproxy.cfg", import.meta.url), "utf8");
  /** @type {number[]} */
  const ports = [];
  for (const bound of [":7443", ":7420"]) {
    const server = net.createServer();
    ports.push(await listen(server));
    await once(server.close(), "close");
    config = config.replace(`bind ${bound}`, `bind 127.0.0.1:${ports.at(-1)}`);
  }
  // Node 2 does not trust the balancer, and there is no node 3: the checks must take both out.
  config = config
    .replace(/^ +(user|group|log \/dev).*$/gm, "")
    .replace(/strongroom-(\d)\.acme\.example:(\d+)/g, (_, id, port) => {
      const { api, web } = cluster.nodes[Math.min(id, 2) - 1];
      return port === "7443" ? web : api;
    });
  fs.writeFileSync(`${cluster.dir}/haproxy.cfg`, config);
  const haproxy = spawn(HAPROXY, ["-db", "-f", `${cluster.dir}/haproxy.cfg`]);
  cluster.children.push(haproxy);
  let said = "";
  haproxy.stderr.on("data", (text) => {
    said += text;
  });
  await eventually(() => assert.equal(said.match(/strongroom-[23] is DOWN/g)?.length, 8, said));
  assert.equal(await recordedAddress("helpdesk-advanced", { tls: { ...STRANGER, port: ports[0] } }), "127.0.0.7");
  const flags = ["--profile", cluster.profile("auditor"), "--endpoints", `127.0.0.1:${ports[1]}`];
  assert.match((await run(program, ["find", "--machine", key(1).machine, ...flags])).stdout, /PC-0001/);
  haproxy.kill();
});

test("the last survivor is healthy while it can reveal", async () => {
  assert.equal(await health(), "200 can reveal");
  await eventually(async () => assert.equal(await health("/health/quorum"), "200 can reveal with a quorum"));
  await cluster.kill(2);
  await cluster.launch([1]);
  await eventually(async () => assert.equal(await health(), "200 can reveal"));
  assert.equal(
    await health("/health/quorum"),
    "503 cannot reveal: this node has no quorum. Start the nodes that are offline, or repair the network",
  );

  await cluster.restart([2]);
  await cluster.setPolicy({ without_quorum: "deny" });
  await cluster.quorum(1);
  assert.equal(await health(), "200 can reveal");
  await cluster.kill(2);
  await eventually(async () => assert.match(await health(), /^503 .* has no quorum/));
});

test("a node with a damaged journal, and one that belongs to no cluster, say why they cannot reveal", async () => {
  await cluster.kill(1);
  const { config } = cluster.nodes[0];
  const data = fs.readFileSync(config, "utf8").match(/^data_dir = "(.*)"/m)?.[1] ?? "";
  fs.writeFileSync(new URL(`${data}/journal/own`, `file://${config}`), "damaged");
  await cluster.launch([1]);
  const why =
    "this node cannot record reveals during a cluster outage, because its disk is full, or its file for " +
    "those records is full or damaged. Use another node, and follow the advice of `strongroom status`";
  await eventually(async () => assert.equal(await health(), `503 cannot reveal: ${why}`));
  const empty = `${cluster.dir}/empty`;
  await cluster.launch([1], { data_dir: empty, "identity.node_key": `${empty}/identity.key` });
  await eventually(async () => assert.match(await health(), /^503 .* has not been added to a cluster/));
});
