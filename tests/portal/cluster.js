// A cluster of real nodes, made by `strongroom dev`, and plain HTTPS calls to it.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import https from "node:https";
import net from "node:net";
import os from "node:os";
import { buffer } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

export const run = promisify(execFile);
/** Longest wait for something that should happen soon, on a busy machine. */
export const SOON_MS = 90_000;
/** The message of a failure that is no matter of luck. */
export const BROKEN = "A PROMISE WAS BROKEN";
export const program = process.env.STRONGROOM_PROGRAM ?? assert.fail("start the tests with tests/portal/run");

/** Repeats `check` until it does not throw.
 * @template T
 * @param {() => T | Promise<T>} check */
export async function eventually(check) {
  for (const end = performance.now() + SOON_MS; ; await sleep(100)) {
    try {
      return await check();
    } catch (error) {
      if (performance.now() > end) throw error;
    }
  }
}

/** The BitLocker key of computer `n`, as the body of an escrow.
 * @param {number} n */
export function key(n) {
  return {
    machine: `PC-${String(n).padStart(4, "0")}`,
    volume: "C:",
    kind: "bitlocker-password",
    key_id: `${(0x655fc900 + n).toString(16)}-6a1a-4a86-819f-b086ade9f278`,
    secret: [1, 2, 3, 4, 5, 6, 7, 8].map((group) => String(11 * (group * 7001 + n)).padStart(6, "0")).join("-"),
    user: `CORP\\user${n}`,
  };
}

/** Listens on a free port of the loopback interface, and returns the port.
 * @param {net.Server} server */
export async function listen(server, port = 0) {
  await once(server.listen(port, "127.0.0.1").unref(), "listening");
  return /** @type {net.AddressInfo} */ (server.address()).port;
}

export class Cluster {
  dir = fs.mkdtempSync(`${os.tmpdir()}/strongroom-portal-`);
  /** @type {{id: number, pid: number, api: string, web: string, config: string, log: string}[]} */
  nodes = [];
  /** @type {import("node:child_process").ChildProcess[]} */
  children = [];
  /** What `dev` has printed. */
  printed = "";
  ca = `${this.dir}/ca/ca.crt`;
  /** The program that `launch` starts. */
  program = program;

  async start(nodes = 3) {
    process.on("exit", () => this.children.map((child) => child.kill("SIGKILL")));
    const dev = spawn(program, ["dev", "--dir", this.dir, "--nodes", `${nodes}`]);
    this.children.push(dev);
    for (const stream of [dev.stdout, dev.stderr])
      stream.on("data", (text) => {
        this.printed += text;
      });
    await eventually(() => assert.match(this.printed, /Ctrl-C stops/));
    this.nodes = JSON.parse(fs.readFileSync(`${this.dir}/cluster.json`, "utf8")).nodes;
  }

  async stop() {
    const running = this.children.filter((child) => child.exitCode === null && child.signalCode === null);
    await Promise.all(running.map((child) => child.kill() && once(child, "exit")));
    fs.rmSync(this.dir, { recursive: true });
  }

  url(node = 1) {
    return `https://${this.nodes[node - 1].web}`;
  }

  /** Like a load balancer: one address that leads to the first node that runs. */
  async balancer() {
    const server = net.createServer((client) => {
      const node = net.connect(Number(this.nodes.find(({ pid }) => pid)?.web.split(":")[1]), "127.0.0.1");
      client.on("error", () => node.destroy()).pipe(node);
      node.on("error", () => client.destroy()).pipe(client);
    });
    return `https://127.0.0.1:${await listen(server)}`;
  }

  /** @param {number} id */
  async kill(id) {
    const { pid } = this.nodes[id - 1];
    if (!pid) return;
    this.nodes[id - 1].pid = 0;
    process.kill(pid, "SIGKILL");
    await eventually(() => assert.throws(() => process.kill(pid, 0)));
  }

  /** Starts nodes again with more settings.
   * @param {number[]} ids
   * @param {Record<string, string>} settings */
  async launch(ids, settings = {}) {
    const flags = Object.entries(settings).map(([name, value]) => `--set=${name}=${value}`);
    for (const node of ids.map((id) => this.nodes[id - 1])) {
      await this.kill(node.id);
      const log = fs.openSync(node.log, "a");
      const words = ["server", "--config", node.config, ...flags];
      const child = spawn(this.program, words, { stdio: ["ignore", log, log] });
      this.children.push(child);
      node.pid = child.pid ?? 0;
    }
  }

  /** As `launch`, and waits until the nodes have a quorum.
   * @param {number[]} ids
   * @param {Record<string, string>} [settings] */
  async restart(ids, settings) {
    await this.launch(ids, settings);
    for (const id of ids) await this.quorum(id);
  }

  /** @param {number} node */
  quorum(node) {
    return eventually(() => this.ok("auditor", "/api/v1/keys?machine=PC-0&consistency=quorum", { node }));
  }

  /** @param {string} name */
  profile(name) {
    return `${this.dir}/profiles/${name}`;
  }

  /** Runs the command line, and returns what it prints.
   * @param {string} profile
   * @param {string[]} words */
  async cli(profile, ...words) {
    const endpoints = this.nodes.filter(({ pid }) => pid).map(({ api }) => api);
    const flags = ["--profile", this.profile(profile), "--endpoints", endpoints.join(), "--timeout", "60"];
    return (await run(program, [...words, ...flags])).stdout.trim();
  }

  /** Gives the cluster a CA of its own, so that officers can invite people. */
  adopt() {
    return eventually(() => run(program, ["cert", "adopt", "--config", this.nodes[0].config]));
  }

  /** Makes a profile, and returns its name.
   * @param {string} role
   * @param {string} name
   * @param {string[]} more */
  async issue(role, name, ...more) {
    const profile = `${role}-${name.replace("/", "-")}`;
    const where = ["--dir", `${this.dir}/ca`, "--out", this.profile(profile)];
    await run(program, ["cert", "issue", "--role", role, "--name", name, ...where, ...more]);
    return profile;
  }

  /** @param {object} policy */
  async setPolicy(policy) {
    fs.writeFileSync(`${this.dir}/policy.json`, JSON.stringify(policy));
    await this.cli("officer", "policy", "set", `${this.dir}/policy.json`);
  }

  /** @param {object[]} keys */
  async escrow(...keys) {
    for (const body of keys) await eventually(() => this.ok("importer", "/api/v1/keys", { body }));
  }

  /** The audit records that say that a key was shown.
   * @param {{key_id: string}} key */
  async reveals({ key_id }) {
    const lines = (await this.cli("auditor", "audit", "export", "--consistency", "quorum")).split("\n");
    const records = lines.filter((line) => line.includes(key_id)).map((line) => JSON.parse(line));
    return records.filter(({ event, outcome }) => /^reveal(-reconciled)?$/.test(event) && outcome === "allowed");
  }

  /** @typedef {{node?: number, body?: object | string, headers?: Record<string, string>, tls?: https.RequestOptions}} Options */

  /** One request, with the certificate of `profile` or with none. It is a POST if it has a body.
   * @param {string | null} profile
   * @param {string} path
   * @param {Options} options */
  async call(profile, path, { node, body, headers, tls } = {}) {
    const [cert, key] = profile
      ? ["crt", "key"].map((end) => fs.readFileSync(`${this.profile(profile)}/client.${end}`))
      : [];
    const [method, ca] = [body === undefined ? "GET" : "POST", fs.readFileSync(this.ca)];
    const request = https.request(this.url(node) + path, { method, headers, ca, cert, key, agent: false, ...tls });
    request.end(typeof body === "string" || Buffer.isBuffer(body) ? body : JSON.stringify(body));
    const [answer] = await once(request, "response");
    const text = (await buffer(answer)).toString();
    const json = answer.headers["content-type"] === "application/json" ? JSON.parse(text) : null;
    const cookie = answer.headers["set-cookie"]?.[0].split(";")[0] ?? "";
    return { status: answer.statusCode, headers: answer.headers, text, json, cookie };
  }

  /** As `call`, for a request that must succeed. Returns its JSON.
   * @param {string | null} profile
   * @param {string} path
   * @param {Options} [options] */
  async ok(profile, path, options) {
    const { status, text, json } = await this.call(profile, path, options);
    assert.equal(status, 200, text);
    return json;
  }
}
