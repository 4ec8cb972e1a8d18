// Receivers of notifications on the loopback interface.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { createHmac, randomBytes } from "node:crypto";
import { once } from "node:events";
import fs from "node:fs";
import https from "node:https";
import net from "node:net";
import { buffer } from "node:stream/consumers";
import { eventually, listen, run } from "./cluster.js";

/** Makes a CA, and a certificate for 127.0.0.1 that servers and clients can use.
 * @param {string} dir */
export async function certificates(dir) {
  const [ca, cert, key] = ["receivers-ca.crt", "receiver.crt", "receiver.key"].map((name) => `${dir}/${name}`);
  const request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj".split(" ");
  await run("openssl", [...request, "/CN=receivers", "-keyout", `${ca}.key`, "-out", ca]);
  const leaf = ["-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE"];
  await run("openssl", [
    ...request,
    "/CN=one",
    "-keyout",
    key,
    "-out",
    cert,
    "-CA",
    ca,
    "-CAkey",
    `${ca}.key`,
    ...leaf,
  ]);
  return { ca, cert, key };
}

/** An HTTPS server that verifies signatures. */
export class Webhook {
  secret = randomBytes(32);
  /** @type {{type: string, data: {seq: number, event: string, details?: Record<string, unknown>}}[]} */
  taken = [];
  /** The status for a body; 0 for no answer.
   * @type {(body: string) => number} */
  answer = () => 204;

  /** Returns the settings of a receiver `hook`.
   * @param {{ca: string, cert: string, key: string}} tls */
  async start({ ca, cert, key }) {
    const server = https.createServer(
      { cert: fs.readFileSync(cert), key: fs.readFileSync(key) },
      async (call, reply) => {
        const body = (await buffer(call).catch(() => "")).toString();
        const signed = `${call.headers["webhook-id"]}.${call.headers["webhook-timestamp"]}.${body}`;
        const signature = `v1,${createHmac("sha256", this.secret).update(signed).digest("base64")}`;
        const status = call.headers["webhook-signature"] === signature ? this.answer(body) : 401;
        if (status === 204) this.taken.push(JSON.parse(body));
        if (status) reply.writeHead(status).end();
      },
    );
    fs.writeFileSync(`${ca}.secret`, `whsec_${this.secret.toString("base64")}\n`, { mode: 0o600 });
    return {
      "notify.hook.url": `https://127.0.0.1:${await listen(server)}/in`,
      "notify.hook.ca": ca,
      "notify.hook.secret_file": `${ca}.secret`,
    };
  }
}

export async function freePort() {
  const server = net.createServer();
  const port = await listen(server);
  await once(server.close(), "close");
  return port;
}

/** Starts a server, which ends with the cluster, and waits until it listens.
 * @param {import("./cluster.js").Cluster} cluster
 * @param {number} port
 * @param {string[]} command */
export async function serve(cluster, port, [program, ...words]) {
  const child = spawn(program, words, { stdio: "ignore" });
  cluster.children.push(child);
  await eventually(async () => {
    const socket = net.connect(port, "127.0.0.1");
    await once(socket, "connect");
    socket.destroy();
  });
  assert.equal(child.exitCode, null);
  return child;
}
