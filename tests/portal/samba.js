// The domain CORP.EXAMPLE, with a real Samba as its controller. Its ports are fixed: `run --directory` makes a network for it.

import { spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import net from "node:net";
import os from "node:os";
import { eventually, run } from "./cluster.js";

/** The password of every account. */
export const PASSWORD = "Test-pass-1";

export class Samba {
  dir = fs.mkdtempSync(`${os.tmpdir()}/strongroom-samba-`);
  config = `${this.dir}/etc/smb.conf`;
  /** @type {import("node:child_process").ChildProcess | undefined} */
  server;

  async start() {
    const { dir } = this;
    const certificate = (/** @type {string} */ words) =>
      run("openssl", `req -x509 -newkey rsa:2048 -nodes ${words}`.split(" "), { cwd: dir });
    await certificate("-subj /CN=ca -keyout ca.key -out ca.crt");
    const extensions = "-addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1";
    await certificate(`-subj /CN=dc1 -keyout dc.key -out dc.crt -CA ca.crt -CAkey ca.key ${extensions}`);
    fs.writeFileSync(`${dir}/empty.conf`, "");
    const options = [
      "server services=ldap",
      "interfaces=127.0.0.1",
      "bind interfaces only=yes",
      `pid directory=${dir}`,
      `ncalrpc dir=${dir}/rpc`,
      `log file=${dir}/log`,
      "vfs objects=dfs_samba4 acl_xattr xattr_tdb",
      `tls keyfile=${dir}/dc.key`,
      `tls certfile=${dir}/dc.crt`,
      `tls cafile=${dir}/ca.crt`,
    ].map((option) => `--option=${option}`);
    const names = "--realm=CORP.EXAMPLE --domain=CORP --server-role=dc --host-name=dc1 --host-ip=127.0.0.1".split(" ");
    const files = ["-s", `${dir}/empty.conf`, `--targetdir=${dir}`];
    await run("samba-tool", ["domain", "provision", ...files, ...names, `--adminpass=${PASSWORD}`, ...options]);
    this.server = spawn("samba", ["-s", this.config, "-M", "single", "--foreground"], { stdio: "ignore" });
    process.on("exit", () => this.server?.kill("SIGKILL"));
    await eventually(async () => {
      const socket = net.connect(636, "127.0.0.1");
      await once(socket, "connect");
      socket.destroy();
    });
  }

  async stop() {
    if (this.server?.kill("SIGKILL")) await once(this.server, "exit");
    fs.rmSync(this.dir, { recursive: true, force: true });
  }

  /** Runs `samba-tool` with each line, and returns what the last one prints.
   * @param {string[]} lines */
  async tool(...lines) {
    let printed = "";
    for (const line of lines) printed = (await run("samba-tool", [...line.split(" "), "-s", this.config])).stdout;
    return printed;
  }
}
