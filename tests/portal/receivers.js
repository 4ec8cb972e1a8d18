// Receivers of notifications on the loopback interface.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { createHmac, randomBytes } from "node:crypto";
import { once } from "node:events";
import fs from "node:fs";
import https from "node:https";
import net from "node:net";
import readline from "node:readline";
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
  /** The headers of every answer.
   * @type {Record<string, string>} */
  headers = {};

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
        if (status) reply.writeHead(status, this.headers).end();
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

/** An SMTP server without TLS that asks for a password, and whose answers a test chooses. */
export class MailServer {
  password = "right";
  /** The password of each sign-in.
   * @type {string[]} */
  signIns = [];
  /** The answer for each address that gets no mail.
   * @type {Record<string, string>} */
  refusals = {};
  /** The address of each mail that it took.
   * @type {string[]} */
  taken = [];
  /** The text of all mails, without the soft line breaks of quoted-printable. */
  text = "";
  /** The same text, for each mail.
   * @type {string[]} */
  mails = [];
  /** The name in the last `EHLO`. */
  greeted = "";

  /** Returns its URL. */
  async start() {
    return `smtp://127.0.0.1:${await listen(net.createServer((socket) => this.talk(socket)))}`;
  }

  /** @param {net.Socket} socket */
  talk(socket) {
    let [to, text, isInData] = ["", "", false];
    const answer = (/** @type {string} */ line) => {
      const [verb, word, secret] = line.split(" ");
      if (isInData) {
        text += line.endsWith("=") ? line.slice(0, -1) : `${line}\n`;
        if (line !== ".") return null;
        isInData = false;
        this.taken.push(to);
        this.mails.push(text.replaceAll("=3D", "="));
        this.text += text;
        text = "";
      } else if (verb === "EHLO") {
        this.greeted = word;
        return "250-mail\r\n250 AUTH PLAIN";
      } else if (verb === "AUTH") {
        const password = Buffer.from(secret, "base64").toString().split("\0")[2];
        this.signIns.push(password);
        return password === this.password ? "235 2.7.0 Welcome" : "535 5.7.139 Authentication unsuccessful";
      } else if (verb === "RCPT") {
        to = word.slice("TO:<".length, -1);
        return this.refusals[to] ?? "250 2.1.5 OK";
      } else if (verb === "DATA") {
        isInData = true;
        return "354 Go on";
      }
      return verb === "QUIT" ? "221 Bye" : "250 OK";
    };
    const lines = readline.createInterface({ input: socket, crlfDelay: Infinity });
    lines.on("error", () => socket.destroy());
    lines.on("line", (line) => {
      const reply = answer(line);
      if (reply) socket.write(`${reply}\r\n`);
    });
    socket.write("220 mail\r\n");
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
