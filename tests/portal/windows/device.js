// A Windows device for tests: the real module in PowerShell 7, with the fakes of fakes.ps1.

import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import fs from "node:fs";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { BROKEN } from "../cluster.js";

/** Types of protectors, as WMI numbers them. */
export const [TPM, EXTERNAL_KEY, RECOVERY, TPM_PIN] = [1, 2, 3, 4];

const env = { ...process.env, POWERSHELL_TELEMETRY_OPTOUT: "1", POWERSHELL_UPDATECHECK: "Off" };
const words = ["-NoProfile", "-NonInteractive", "-File", fileURLToPath(new URL("host.ps1", import.meta.url))];
/** One process serves all devices, since each start costs seconds. Null if there is no PowerShell. */
export const shell =
  spawnSync("pwsh", ["-Version"], { env }).status === 0
    ? spawn("pwsh", words, { env, stdio: ["pipe", "pipe", "inherit"] })
    : null;
const answers = shell && createInterface(shell.stdout)[Symbol.asyncIterator]();
let devices = 0;

/** States of conversion, as WMI numbers them. */
export const [DECRYPTED, ENCRYPTED, ENCRYPTING, DECRYPTING, ENCRYPTION_PAUSED, DECRYPTION_PAUSED] = [0, 1, 2, 3, 4, 5];

/** A system volume, which is encrypted with XTS-AES-256 if it has protectors. `more` may also set `locked`, `bus`, and
 * `autoUnlock`, the id of an external key.
 * @param {{id: string, type: number, secret?: string}[]} protectors */
export function volume(protectors = [], more = {}) {
  const [DeviceID, conversion] = [`\\\\?\\Volume{${randomUUID()}}\\`, protectors.length ? ENCRYPTED : DECRYPTED];
  return { DriveLetter: "C:", DeviceID, VolumeType: 0, conversion, method: 7, clearKey: false, protectors, ...more };
}

export class Device {
  machine = `WIN-${++devices}`;
  profile = "";

  /** @param {string} parent
   * @param {ReturnType<typeof volume>[]} volumes */
  constructor(parent, volumes) {
    this.dir = `${parent}/${this.machine}`;
    this.volumes = volumes;
  }

  /** @param {string} name */
  file(name) {
    return JSON.parse(fs.readFileSync(`${this.dir}/Strongroom/${name}.json`, "utf8"));
  }

  passwords(index = 0) {
    return this.volumes[index].protectors.filter(({ type }) => type === RECOVERY);
  }

  /** Lets the time pass that encryption takes. */
  finishEncryption() {
    for (const disk of this.volumes) if (disk.conversion === ENCRYPTING) disk.conversion = ENCRYPTED;
  }

  /** Runs a command with the faults that fakes.ps1 knows, and checks that it leaks no password.
   * @param {string} command */
  async run(command, faults = {}) {
    shell?.stdin.write(`${JSON.stringify({ ...this, ...faults, command })}\n`);
    const { volumes, ...result } = JSON.parse((await answers?.next())?.value ?? "");
    this.volumes = volumes;
    const folder = `${this.dir}/Strongroom`;
    const files = fs.existsSync(folder)
      ? fs.readdirSync(folder).map((name) => fs.readFileSync(`${folder}/${name}`))
      : [];
    assert.doesNotMatch(JSON.stringify(result) + files.join(), /(\d{6}-){7}/, BROKEN);
    return result;
  }

  /** As `run`, for a command that must succeed.
   * @param {string} command */
  async ok(command, faults = {}) {
    const result = await this.run(command, faults);
    assert.equal(result.error, "");
    return result;
  }
}
