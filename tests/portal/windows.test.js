// The PowerShell module for BitLocker against real nodes, and its requests made with curl.
// Slow: this file runs only by name, or in `tests/long portal`.

import assert from "node:assert/strict";
import { randomUUID, sign, X509Certificate } from "node:crypto";
import fs from "node:fs";
import https from "node:https";
import net from "node:net";
import { after, before, test } from "node:test";
import { fileURLToPath } from "node:url";
import { BROKEN, Cluster, key, listen, run } from "./cluster.js";
import {
  DECRYPTING,
  DECRYPTION_PAUSED,
  Device,
  ENCRYPTED,
  ENCRYPTING,
  ENCRYPTION_PAUSED,
  EXTERNAL_KEY,
  RECOVERY,
  shell,
  TPM,
  TPM_PIN,
  volume,
} from "./windows/device.js";

const [INSTALL, ROUND, STATUS] = ["Install-StrongroomAgent", "Invoke-StrongroomRound", "Get-StrongroomStatus"];
const [ENCRYPT, ROTATE] = ["Protect-StrongroomVolume", "Update-StrongroomKey"];
const [ADD, DELETE] = ["ProtectKeyWithNumericalPassword", "DeleteKeyProtector"];
const [ADD_TPM, ENABLE] = ["ProtectKeyWithTPM", "EnableKeyProtectors"];
const pwsh = { skip: !shell && "SKIPPED: pwsh is not installed" };
const [cluster, stranger] = [new Cluster(), new Cluster()];
let passwords = 0;
const password = () => ({ id: randomUUID(), type: RECOVERY, secret: key(++passwords).secret });
const pin = { id: randomUUID(), type: TPM_PIN };
const tpm = { id: randomUUID(), type: TPM };
const external = { id: randomUUID(), type: EXTERNAL_KEY };
const DATA = { DriveLetter: "D:", VolumeType: 1 };

before(() => Promise.all([cluster.start(1), stranger.start(1)]));
after(() => Promise.all([shell?.stdin.end(), cluster.stop(), stranger.stop()]));

/** @param {ReturnType<typeof volume>[]} volumes */
async function installed(...volumes) {
  const pc = new Device(cluster.dir, volumes);
  pc.profile = cluster.profile(await cluster.issue("agent", pc.machine));
  await pc.ok(`${INSTALL} ${cluster.nodes[0].web} -Thumbprint ${"a".repeat(40)} -CaFile '${cluster.ca}'`);
  return pc;
}

/** @param {{machine: string}} pc
 * @returns {Promise<Record<string, string>>} the states of its keys, by id */
async function escrowed({ machine }) {
  const { keys } = await cluster.ok("auditor", `/api/v1/keys?machine=${machine}&consistency=quorum`);
  return Object.fromEntries(keys.map((/** @type {Record<string, string>} */ found) => [found.key_id, found.state]));
}

/** @param {{id: string}} protector */
function reveal({ id }) {
  return cluster.ok("helpdesk-advanced", `/api/v1/keys/${id}/reveal`, { body: { reason: "locked out" } });
}

/** @param {string[]} more */
async function enrolmentKeyFile(...more) {
  const file = `${cluster.dir}/${randomUUID()}.key`;
  await cluster.cli("officer", "enrolment", "create", "--devices", "1", "--days", "1", "--out", file, ...more);
  return file;
}

/** Signs a receipt as a node would, with the key of a profile.
 * @param {Record<string, string>} receipt
 * @param {string} files the path of certificate and key, without the extension */
function signed(receipt, files) {
  const { raw, subjectAltName } = new X509Certificate(fs.readFileSync(`${files}.crt`));
  const node = subjectAltName?.match(/spiffe:[^,]+/)?.[0] ?? "";
  const hex = (/** @type {string} */ text) => Buffer.from(text.replaceAll("-", ""), "hex");
  const number = (/** @type {unknown} */ value, bytes = 8) =>
    hex(
      Number(value)
        .toString(16)
        .padStart(2 * bytes, "0"),
    );
  const fields = [
    ...["strongroom receipt v1", hex(receipt.cluster), receipt.cluster_name, number(receipt.term)],
    ...[number(receipt.index), receipt.machine, receipt.volume, hex(receipt.key_id), hex(receipt.fingerprint)],
    ...[number(Date.parse(receipt.at)), number(receipt.already_escrowed, 1), node, number(1), raw],
  ];
  const bytes = Buffer.concat(fields.flatMap((field) => [number(field.length, 4), Buffer.from(field)]));
  const signature = sign("sha256", bytes, fs.readFileSync(`${files}.key`)).toString("base64");
  return { ...receipt, node, signature, certificates: [raw.toString("base64")] };
}

test("all files parse, without the syntax and characters that Windows PowerShell lacks", pwsh, async () => {
  const folder = fileURLToPath(new URL("../../cluster/windows", import.meta.url));
  for (const name of fs.readdirSync(folder).filter((name) => /\.(ps.?1|cs)$/.test(name)))
    assert.doesNotMatch(fs.readFileSync(`${folder}/${name}`, "utf8"), /[^\n -~]/);
  const { output } = await new Device(cluster.dir, []).ok(`
    foreach ($file in Get-ChildItem '${folder}/*.ps*1') {
      $tokens = $errors = $null
      $null = [Management.Automation.Language.Parser]::ParseFile($file, [ref]$tokens, [ref]$errors)
      $errors; $tokens | Where-Object Kind -match '^(Question|AndAnd|OrOr)'
    }
    Add-Type -CompilerOptions '-langversion:5' ((Get-Content -Raw '${folder}/Trust.cs') -replace 'Strongroom', 'Old')`);
  assert.deepEqual(output, []);
});

test("encryption waits quietly for a node, and then starts with an escrowed key", pwsh, async () => {
  const pc = await installed(volume(), volume([], DATA));
  const down = `127.0.0.1:${await listen(net.createServer((socket) => socket.destroy()))}`;
  await pc.ok(`${INSTALL} ${down}`);
  const refused = await pc.run(ENCRYPT);
  assert.match(refused.error, /no node is available/);
  const { pauses, changes, output } = await pc.run(`${ROUND} -Retry`);
  assert.deepEqual([refused.changes, changes, output], [[], [], []], BROKEN);
  for (let n = 1; n < 7; n++) assert.ok(pauses[n] > pauses[n - 1]);
  assert.match((await pc.ok(STATUS)).output.join("\n"), /^.+\n.+none\n.+C: encryption\n.+never\n.+no node.+$/);

  await pc.ok(`${INSTALL} ${down},${cluster.nodes[0].web}`);
  assert.equal((await pc.run(ROUND, { refuse: "." })).requests.length, 2, "the next node is asked after a refusal");
  const first = await pc.ok(`${ROUND} -Retry`);
  assert.deepEqual(first.changes, ["PrepareVolume", ADD, ADD_TPM, "Encrypt", ENABLE]);
  const sent = first.requests.find((/** @type {string} */ url) => /\/(compliance|keys)$/.test(url));
  assert.match(sent, /compliance$/, "the new disk is reported before its key");
  pc.finishEncryption();
  assert.equal((await pc.run(`${ENCRYPT} D:`, { failing: "EnableAutoUnlock" })).document.error.code, 0x80070057);
  assert.deepEqual((await pc.ok(`${ENCRYPT} D: -Cancel`)).changes, []);
  assert.deepEqual((await pc.ok(`${ENCRYPT} d:\\`)).changes, ["EnableAutoUnlock", "Encrypt", ENABLE]);
  assert.deepEqual(pc.volumes[1].protectors.map(({ type }) => type).sort(), [EXTERNAL_KEY, RECOVERY]);
  const states = await escrowed(pc);
  for (const protector of [...pc.passwords(0), ...pc.passwords(1)]) {
    assert.deepEqual([states[protector.id], (await reveal(protector)).secret], ["active", protector.secret], BROKEN);
  }
  fs.writeFileSync(`${pc.dir}/receipt.json`, JSON.stringify(pc.file("agent-state").volumes[0].key.receipt));
  await cluster.cli("auditor", "receipt", "verify", `${pc.dir}/receipt.json`);
});

test("a take-over changes nothing, and a reveal or the schedule rotates", pwsh, async () => {
  const [one, two] = [password(), password()];
  const locked = volume([password()], { ...DATA, locked: true });
  const pc = await installed(volume([pin, one, two], { clearKey: true }), locked);
  const { changes, document } = await pc.ok(ROUND, { user: "CORP\\user1" });
  assert.deepEqual(
    [changes, document.users, document.volumes[0].recovery_keys],
    [[], ["CORP\\user1"], [one.id, two.id]],
  );
  assert.deepEqual(await escrowed(pc), { [one.id]: "active", [two.id]: "active" });
  assert.deepEqual((await pc.ok(ENCRYPT)).changes, [ENABLE]);
  await reveal(one);
  assert.deepEqual((await pc.ok(ROUND)).changes, [ADD, DELETE, DELETE]);
  assert.deepEqual(await escrowed(pc), { [one.id]: "retired", [two.id]: "retired", [pc.passwords()[0].id]: "active" });
  await pc.ok(`${INSTALL} -RotateDays 30`);
  assert.deepEqual((await pc.ok(ROUND, { daysAhead: 29 })).changes, []);
  assert.deepEqual((await pc.ok(ROUND, { daysAhead: 31 })).changes, [ADD, DELETE]);
  assert.deepEqual(pc.volumes[0].protectors[0], pin, BROKEN);
  assert.deepEqual((await pc.ok("Uninstall-StrongroomAgent")).changes, [], BROKEN);
  assert.match((await pc.run(ROUND)).error, /not installed/);
});

test("uninstalling leaves the key pair only to an installed service", pwsh, async () => {
  for (const hasService of [true, false]) {
    const pc = await installed(volume([pin]));
    fs.writeFileSync(`${pc.dir}/pair.pem`, "");
    if (hasService) fs.mkdirSync(`${pc.dir}/Strongroom Agent`);
    await pc.ok("Uninstall-StrongroomAgent");
    assert.equal(fs.existsSync(`${pc.dir}/pair.pem`), hasService);
  }
});

test("an imported password is kept whatever its package, and one of another machine is left alone", pwsh, async () => {
  for (const [stored, expected] of [
    [{ package: "AQID" }, []],
    [{ package: "AQIDBA==" }, []],
    [{ machine: "ORIGINAL" }, [ADD]],
  ]) {
    const old = password();
    const pc = await installed(volume([pin, old]));
    await cluster.escrow({ ...key(passwords), machine: pc.machine, volume: randomUUID(), key_id: old.id, ...stored });
    const { changes, error } = await pc.run(ROUND);
    assert.deepEqual([changes, Boolean(error), (await pc.run(ROUND)).changes], [expected, "machine" in stored, []]);
    const { volume: name } = await reveal(old);
    assert.equal(name === "C:", !error);
  }
});

test("a PC keeps its protector after an import with a wrong password, or a row number as volume", pwsh, async () => {
  for (const [stored, aside] of /** @type {const} */ ([
    [{ secret: password().secret }, ["disputed"]],
    [{ volume: "4711" }, []],
  ])) {
    const own = password();
    const pc = await installed(volume([pin, own]));
    const keys = [{ ...key(passwords), machine: pc.machine, key_id: own.id, ...stored }];
    await cluster.ok("importer", "/api/v1/imports", { body: { keys } });
    assert.deepEqual([(await pc.ok(ROUND)).changes, (await pc.ok(ROUND)).changes], [[], []], BROKEN);
    const { [own.id]: state, ...others } = await escrowed(pc);
    const found = await reveal(own);
    assert.deepEqual([state, found.volume, found.secret, Object.values(others)], ["active", "C:", own.secret, aside]);
  }
});

test("a moved disk gets one password of its own, and loses the old one once an officer moves it", pwsh, async () => {
  const old = password();
  const pc = await installed(volume([pin, old]));
  await cluster.escrow({ ...key(passwords), machine: "FIRST-LAPTOP", key_id: old.id });
  assert.deepEqual((await pc.run(ROUND)).changes, [ADD]);
  const states = await escrowed(pc);
  assert.deepEqual(Object.values(states).sort(), ["active", "disputed"]);
  await reveal(old);
  assert.deepEqual([(await pc.run(ROUND)).changes, await escrowed(pc)], [[], states]);
  await cluster.cli("officer", "key", "move", old.id, "--to", pc.machine);
  assert.deepEqual([(await pc.ok(ROUND)).changes, (await pc.ok(ROUND)).changes], [[ADD, DELETE, DELETE], []]);
});

test("a self-named device proves its imported passwords, and does not rotate for ever for others", pwsh, async () => {
  const [one, two, gone, mistyped] = [password(), password(), password(), password()];
  const pc = new Device(cluster.dir, [volume([pin, one, two, mistyped])]);
  for (const { id, secret } of [one, two, gone, { ...mistyped, secret: password().secret }]) {
    await cluster.escrow({ ...key(passwords), machine: pc.machine, key_id: id, secret });
  }
  await pc.ok(`${INSTALL} ${cluster.nodes[0].web} -EnrolmentKeyFile '${await enrolmentKeyFile("--known-machines")}'`);
  const { changes, sentKeys } = await pc.ok(ROUND);
  assert.deepEqual([changes, [...new Set(sentKeys)]], [[], [one.id, two.id, mistyped.id]]);
  // The device has not proved the newest imported keys, but others, so the imported password is the one that is kept aside.
  const { devices, keys } = await cluster.ok("auditor", `/api/v1/machines/${pc.machine}/access`);
  const aside = keys.find((/** @type {{state: string}} */ { state }) => state === "disputed");
  assert.deepEqual([devices[0].standing, aside.stands_for], ["unproved", mistyped.id]);
  await reveal(gone);
  await reveal(mistyped);
  assert.deepEqual((await pc.run(ROUND)).changes, [ADD, DELETE, DELETE, DELETE]);
  assert.deepEqual((await pc.run(ROUND)).changes, []);
  const states = await escrowed(pc);
  assert.deepEqual(
    [one, two, gone, mistyped, ...pc.passwords()].map(({ id }) => states[id]),
    ["retired", "retired", "disclosed", "retired", "active"],
  );
});

test("a revealed key that contradicts the disk causes no rotation after the agent has its own", pwsh, async () => {
  const mistyped = password();
  const pc = await installed(volume([pin, mistyped]));
  // An imported key would give way to the password on the disk.
  const body = { ...key(++passwords), machine: pc.machine, volume: "Z:", key_id: mistyped.id };
  await cluster.ok(`agent-${pc.machine}`, "/api/v1/keys", { body });
  assert.deepEqual((await pc.run(ROUND)).changes, [ADD]);
  await reveal(mistyped);
  assert.deepEqual((await pc.run(ROUND)).changes, []);
});

test("the system disk of another PC is neither escrowed nor changed, not even by order", pwsh, async () => {
  const [owner, technician] = [await installed(volume([tpm, password()])), await installed(volume([tpm, password()]))];
  await owner.ok(ROUND);
  const [old] = owner.passwords();
  await reveal(old);
  technician.volumes.push({ ...owner.volumes[0], ...DATA });
  const { changes, sentKeys } = await technician.ok(ROUND, { user: "CORP\\technician" });
  assert.deepEqual([changes, sentKeys], [[], [technician.passwords()[0].id]], BROKEN);
  for (const order of [ROTATE, ENCRYPT]) {
    const refused = await technician.run(`${order} D:`);
    assert.deepEqual(refused.changes, [], BROKEN);
    assert.match(refused.error, /^D: the volume is the system disk of another PC/);
  }
  await technician.ok(ROUND);
  owner.volumes[0].protectors = technician.volumes[1].protectors;
  assert.deepEqual((await owner.ok(ROUND)).changes, [ADD, DELETE]);
  assert.deepEqual(await escrowed(owner), { [old.id]: "retired", [owner.passwords()[0].id]: "active" });
});

test("a data volume gets a password only if it unlocks automatically here, or by order", pwsh, async () => {
  const foreign = password();
  await cluster.escrow({ ...key(passwords), machine: "OWNER", key_id: foreign.id });
  const pc = await installed(volume([pin, password()]), volume([external, foreign], DATA));
  const visit = await pc.run(ROUND);
  assert.deepEqual(visit.changes, [], BROKEN);
  assert.match(visit.document.error.text, /run Update-StrongroomKey D: .* answered 409/);

  pc.volumes[1] = volume([external, password()], DATA);
  assert.deepEqual((await pc.ok(ROUND)).changes, []);
  await reveal(pc.passwords(1)[0]);
  const due = await pc.run(ROUND);
  assert.deepEqual([due.changes, /run Update-StrongroomKey D:$/.test(due.error)], [[], true]);
  assert.deepEqual((await pc.ok(`${ROTATE} D:`)).changes, [ADD, DELETE]);

  pc.volumes[1] = volume([external], { ...DATA, autoUnlock: external.id });
  assert.deepEqual((await pc.ok(ROUND)).changes, [ADD]);
});

test("the users of a PC get the keys of its own data volumes, and not that of a visiting one", pwsh, async () => {
  const [visiting, automatic, imported, withOldNode] = [password(), password(), password(), password()];
  const pc = await installed(
    volume([pin, password()]),
    volume([external, visiting], DATA),
    volume([external, automatic], { ...DATA, DriveLetter: "E:", autoUnlock: external.id }),
    volume([external, imported], { ...DATA, DriveLetter: "F:" }),
  );
  const { id: key_id, secret } = imported;
  await cluster.escrow({ ...key(passwords), machine: pc.machine, volume: randomUUID(), key_id, secret });
  const user = "CORP\\technician2";
  /** @param {{id: string}} protector */
  const isGiven = async ({ id }) => {
    const body = { reason: "locked out", user };
    return (await cluster.call("helpdesk", `/api/v1/keys/${id}/reveal`, { body })).status === 200;
  };
  await pc.ok(ROUND, { user });
  const { changes, document } = await pc.ok(ROUND, { user });
  assert.deepEqual([changes, document.volumes[1].volume.split("-")[0]], [[], "removable"]);
  pc.volumes.push(volume([external, withOldNode], { ...DATA, DriveLetter: "G:" }));
  await pc.ok(ROUND, { user, oldNode: true });
  assert.deepEqual([await isGiven(visiting), await isGiven(withOldNode)], [false, false], BROKEN);
  assert.equal((await reveal(visiting)).secret, visiting.secret);

  // An order makes the volume this PC's, and so does its new password from then on.
  assert.deepEqual((await pc.ok(`${ROTATE} D:`, { user })).changes, [ADD, DELETE]);
  assert.equal((await escrowed(pc))[visiting.id], "retired");
  assert.equal((await pc.ok(ROUND, { user })).document.volumes[1].volume.split("-")[0], "data");
  for (const own of [automatic, imported, ...pc.passwords(1)]) assert.ok(await isGiven(own));
});

test("virtual and removable data volumes are skipped", pwsh, async () => {
  const pc = await installed(
    volume([pin, password()], { bus: 15 }),
    volume([external], { ...DATA, bus: 15, autoUnlock: external.id }),
    volume([password()], { DriveLetter: "E:", VolumeType: 2 }),
    volume([password()], { ...DATA, DriveLetter: "F:" }),
  );
  const { changes, sentKeys, document } = await pc.ok(ROUND);
  assert.deepEqual(
    [changes, sentKeys, document.volumes.length],
    [[], [pc.passwords(0)[0].id, pc.passwords(3)[0].id], 2],
  );
  assert.match((await pc.run(`${ENCRYPT} D:`)).error, /not a fixed volume/);
  assert.equal((await pc.ok(ROUND, { missing: "Storage" })).document.volumes.length, 3);
});

test("a retry does not send a refused password again", pwsh, async () => {
  const old = password();
  const pc = await installed(volume([pin, old]));
  await cluster.escrow({ ...key(passwords), machine: "CLONED", key_id: old.id });
  await pc.run(ROUND);
  const { sentKeys, pauses, error } = await pc.run(`${ROUND} -Retry`);
  assert.deepEqual([sentKeys.filter((/** @type {string} */ id) => id === old.id).length, pauses.length], [1, 7]);
  assert.match(error, /answered 409/);
});

test("a PC keeps its password after an import of MBAM's usual export", pwsh, async () => {
  for (const [column, value] of [
    ["VolumeId", "4711"],
    ["VolumeType", "OS Volume"],
  ]) {
    const own = password();
    const pc = await installed(volume([tpm, own]));
    const file = `${pc.dir}/mbam.csv`;
    fs.writeFileSync(
      file,
      `Name,${column},RecoveryKeyId,RecoveryKey\n${pc.machine},${value},${own.id},${own.secret}\n`,
    );
    await cluster.cli("importer", "import", "csv", file);
    assert.deepEqual([(await pc.ok(ROUND)).changes, (await pc.ok(ROUND)).changes], [[], []], BROKEN);
    assert.deepEqual([await escrowed(pc), (await reveal(own)).volume], [{ [own.id]: "active" }, "C:"]);
    assert.deepEqual((await pc.ok(ROUND)).changes, [ADD, DELETE]);
    assert.deepEqual((await cluster.ok(`agent-${pc.machine}`, `/api/v1/machines/${pc.machine}/rotation`)).keys, []);
  }
});

test("a password stays if the cluster keeps it under another name for the volume", pwsh, async () => {
  const pc = await installed(volume([tpm, password()]));
  for (let n = 0; n < 2; n++) assert.deepEqual((await pc.ok(ROUND, { otherVolume: "4711" })).changes, [], BROKEN);
});

test("a first round removes no password, even if it was revealed", pwsh, async () => {
  const own = password();
  const pc = await installed(volume([tpm, own]));
  await cluster.escrow({ ...key(passwords), machine: pc.machine, key_id: own.id });
  await reveal(own);
  assert.deepEqual([(await pc.ok(ROUND)).changes, (await pc.ok(ROUND)).changes], [[], [ADD, DELETE]]);
  const prepared = await installed(volume([tpm, password()], { conversion: 0 }));
  assert.deepEqual((await prepared.ok(ENCRYPT)).changes, ["Encrypt", ENABLE]);
});

test("a password of another manager is adopted, unless somebody may have seen it", pwsh, async () => {
  const [first, second, third] = [password(), password(), password()];
  const pc = await installed(volume([tpm, first]));
  await pc.ok(ROUND);
  await reveal(first);
  pc.volumes[0].protectors = [tpm, second, third];
  assert.deepEqual([(await pc.ok(ROUND)).changes, (await pc.ok(ROUND)).changes], [[], []], BROKEN);
  assert.deepEqual(await escrowed(pc), { [first.id]: "retired", [second.id]: "active", [third.id]: "active" });

  // The cluster asks for no rotation of a retired key, but it refuses to confirm one.
  pc.volumes[0].protectors = [tpm, first];
  assert.deepEqual((await pc.ok(ROUND)).changes, [ADD, DELETE], BROKEN);

  const seen = password();
  await cluster.escrow({ ...key(passwords), machine: pc.machine, key_id: seen.id });
  await reveal(seen);
  pc.volumes[0].protectors = [tpm, seen];
  assert.deepEqual((await pc.ok(ROUND)).changes, [ADD, DELETE], BROKEN);
});

test("an order removes the clear key in every state, and stands until protection is on", pwsh, async () => {
  const pc = await installed();
  for (const [conversion, calls] of /** @type {const} */ ([
    [ENCRYPTED, []],
    [ENCRYPTING, []],
    [ENCRYPTION_PAUSED, ["ResumeConversion"]],
    [DECRYPTING, ["Encrypt"]],
    [DECRYPTION_PAUSED, ["Encrypt"]],
  ])) {
    pc.volumes = [volume([], { conversion, clearKey: true, method: 6 })];
    assert.deepEqual((await pc.ok(ENCRYPT)).changes, [ADD, ADD_TPM, ...calls, ENABLE]);
    assert.equal(pc.volumes[0].clearKey, false, BROKEN);
    assert.match((await pc.ok(STATUS)).output[2], conversion === ENCRYPTED ? /none$/ : /C: encryption$/);
    pc.finishEncryption();
    const { changes, document } = await pc.ok(ROUND);
    assert.deepEqual([changes, document.volumes[0].protection], [[], "on"]);
    assert.equal(pc.file("agent-state").volumes[0].encrypt, null);
  }
});

test("protection is not turned on while only the recovery password would start the PC", pwsh, async () => {
  const pc = await installed(volume([external, password()], { clearKey: true }));
  const unclear = await pc.run(ENCRYPT);
  assert.deepEqual(unclear.changes, [], BROKEN);
  assert.match(unclear.error, /-StartWith startup-key or -StartWith tpm/);
  assert.deepEqual((await pc.ok(`${ENCRYPT} -StartWith startup-key`)).changes, [ENABLE]);
  assert.deepEqual((await pc.ok(ENCRYPT)).changes, [], BROKEN);
  pc.volumes[0].clearKey = true;
  assert.deepEqual((await pc.ok(`${ENCRYPT} -StartWith tpm`)).changes, [ADD_TPM, ENABLE]);

  pc.volumes[0] = volume(pc.passwords(), { clearKey: true });
  for (const [command, faults, words] of /** @type {const} */ ([
    [`${ENCRYPT} -StartWith startup-key`, {}, /no start-up key/],
    [ENCRYPT, { noTpm: true }, /0x80284008/],
    [ENCRYPT, { policy: { pin: true } }, /0x80310066/],
  ])) {
    const { changes, error } = await pc.run(command, faults);
    assert.deepEqual(changes, [], BROKEN);
    assert.match(error, words);
  }
});

test("an order gives the TPM to a protected system volume that has only a recovery password", pwsh, async () => {
  const pc = await installed(volume([password()]));
  const { changes, document } = await pc.ok(ROUND);
  assert.deepEqual([changes, document.volumes[0].protectors], [[], ["recovery-password"]]);
  assert.deepEqual((await pc.ok(ENCRYPT)).changes, [ADD_TPM]);
});

test("a data volume keeps its clear key until it can unlock automatically", pwsh, async () => {
  const unprotected = { conversion: ENCRYPTED, clearKey: true };
  const pc = await installed(volume([tpm, password()], unprotected), volume([], { ...DATA, ...unprotected }));
  const { changes, error } = await pc.run(`${ENCRYPT} D:`);
  assert.deepEqual([changes, /0x80310020/.test(error)], [[ADD, "ProtectKeyWithExternalKey"], true]);
  assert.deepEqual((await pc.run(`${ENCRYPT} D:`)).changes, [], BROKEN);
  assert.deepEqual((await pc.ok(ENCRYPT)).changes, [ENABLE, "EnableAutoUnlock", ENABLE]);
});

test("the report names the module, claims no enforcement, and says if BitLocker is missing", pwsh, async () => {
  const pc = await installed(volume());
  const { changes, document } = await pc.ok(ROUND);
  assert.deepEqual([changes, document.policy], [[], { enforcement: "not-enforced" }]);
  assert.match(document.agent, /^strongroom-powershell \d+\.\d+\.\d+$/);
  const without = await pc.run(ROUND, { missing: "MicrosoftVolumeEncryption" });
  assert.equal(without.document.error.text, "BitLocker is not available: Invalid namespace");
});

test("the fake of BitLocker refuses what Microsoft's pages say that Windows refuses", pwsh, async () => {
  const only = password();
  const id = (/** @type {{id: string}} */ { id }) => `@{ VolumeKeyProtectorID = '{${id}}' }`;
  const method = (/** @type {number} */ number) => `Encrypt @{ EncryptionMethod = [uint32]${number} }`;
  /** @type {[ReturnType<typeof volume>, string, string][]} */
  const cases = [
    [volume(), "GetKeyProtectors", "0x80310008"],
    [volume(), method(0), "0x8031002E"],
    [volume([tpm], { conversion: 0 }), method(7), "0x80070057"],
    [volume([tpm], { conversion: ENCRYPTION_PAUSED }), method(6), "0x8031002D"],
    [volume([], { conversion: ENCRYPTED, clearKey: true }), ENABLE, "0x80310007"],
    [volume([tpm]), ADD_TPM, "0x80310031"],
    [volume([only], DATA), ADD_TPM, "0x80310023"],
    [volume([only], DATA), `EnableAutoUnlock ${id(only)}`, "0x80070057"],
    [volume([only]), `${DELETE} ${id(only)}`, "0x8031001D"],
    [volume([only, external], { ...DATA, autoUnlock: external.id }), `${DELETE} ${id(external)}`, "0x8031001F"],
    [volume([tpm]), "IsAutoUnlockEnabled", "0x80310019"],
    [volume([tpm]), "Encrypt @{ EncryptionMetod = [uint32]6 }", "Invalid parameter EncryptionMetod"],
    [volume([tpm]), "Encrypt @{ EncryptionMethod = 6 }", "Invalid parameter EncryptionMethod"],
  ];
  for (const [disk, call, words] of cases) {
    const command = `& (Get-Module Strongroom) { Invoke-Volume @(Get-FixedVolume)[0] ${call} }`;
    const { error } = await new Device(cluster.dir, [disk]).run(command, { policy: { method: 6 } });
    assert.ok(error.endsWith(words), `${call}: ${error}`);
  }
});

test("the node takes a report with a serial number or a placeholder at the first attempt", pwsh, async () => {
  for (const serial of ["5CG1234XYZ", "To be filled by O.E.M."]) {
    assert.deepEqual((await (await installed()).ok(ROUND, { serial })).serials, [serial]);
  }
});

test("the serial number is left out if it is unusable, or if an older node refuses it", pwsh, async () => {
  const pc = await installed();
  for (const serial of [null, "  ", "5CG\u00011234", "5CG\u200b1234", "7".repeat(129)]) {
    assert.deepEqual((await pc.ok(ROUND, { serial })).serials, [null]);
  }
  assert.deepEqual((await pc.ok(ROUND, { serial: "5CG1", failing: "Win32_BIOS" })).serials, [null]);
  assert.deepEqual((await pc.ok(ROUND, { serial: " 5CG1  ", oldNode: true })).serials, ["5CG1", null]);
  const { requests, error } = await pc.run(ROUND, { serial: "5CG1", refuse: "compliance" });
  assert.match(error, /answered 403/);
  assert.equal(requests.filter((/** @type {string} */ url) => url.endsWith("compliance")).length, 1);
});

test("an Entra user is also reported by UPN, or else by SID", pwsh, async () => {
  const pc = await installed(volume([pin, password()]));
  const [user, sid, upn] = ["AzureAD\\AdaONeil", "S-1-12-1-11-22-33-44", "ada.o'neil@corp.example"];
  const [byUpn, bySid] = ["corp.example\\ada.o'neil", `SID\\${sid}`];
  /** @type {[object, string[]][]} */
  const cases = [
    [{ user, sid, upn }, [user, byUpn]],
    [{ user: "CORP\\ada", sid, upn }, ["CORP\\ada", byUpn]],
    [{ user: "AzureAD\\Ada O'Neil", sid, upn }, [byUpn]],
    [{ user, sid }, [user, bySid]],
    [{ user, sid, upn: "Ada" }, [user, bySid]],
    [{ user, sid, upn: `${"a".repeat(65)}@corp.example` }, [user, bySid]],
    [{ user, upn }, [user]],
    [{ user: "PC\\ada", sid: "S-1-5-21-1-2-3-1001", upn: "ada@home.example" }, ["PC\\ada"]],
    [{ sid, upn }, []],
  ];
  for (const [account, users] of cases) assert.deepEqual((await pc.ok(ROUND, account)).document.users, users);
  const { keys } = await cluster.ok("auditor", `/api/v1/keys?user=${encodeURIComponent(upn)}&consistency=quorum`);
  assert.equal(keys[0].key_id, pc.passwords()[0].id);
});

for (const command of [ENCRYPT, ROTATE]) {
  test(`${command} goes on with the same protector, wherever it is interrupted`, pwsh, async () => {
    const pc = await installed();
    const steps = new Set();
    for (let dieAfter = 1, dead = true; dead; dieAfter++) {
      fs.rmSync(`${pc.dir}/Strongroom/agent-state.json`, { force: true });
      pc.volumes = [volume(command === ROTATE ? [pin, password(), password()] : [])];
      const first = await pc.run(command, { dieAfter });
      dead = first.dead;
      steps.add(pc.file("agent-state").volumes[0].next?.step);
      if (first.changes.includes("Encrypt") || first.changes.includes(DELETE)) {
        assert.ok((await escrowed(pc))[pc.passwords().slice(-1)[0].id], BROKEN);
      }
      // These two calls are safe to repeat.
      const changes = [...first.changes, ...(await pc.ok(ROUND)).changes];
      assert.deepEqual(
        changes.filter((name) => name !== "PrepareVolume" && name !== ENABLE),
        command === ROTATE ? [ADD, DELETE, DELETE] : [ADD, ADD_TPM, "Encrypt"],
        BROKEN,
      );
      assert.equal(changes.includes(ENABLE), command === ENCRYPT);
      const inUse = Object.entries(await escrowed(pc)).filter(([, state]) => state !== "retired");
      assert.deepEqual(inUse, [[pc.passwords()[0].id, "active"]], BROKEN);
    }
    const encrypting = command === ENCRYPT ? ["prepared", "started"] : [];
    assert.deepEqual([...steps].filter(Boolean), ["made", "escrowed", ...encrypting, "added", "tested", "cleared"]);
  });
}

test("a forged receipt neither encrypts, resumes nor removes anything", pwsh, async () => {
  const genuine = await cluster.ok("importer", "/api/v1/keys", { body: key(999) });
  const pc = await installed(volume());
  await pc.run(ENCRYPT, { refuse: "keys$" });
  const altered = { ...genuine, key_id: pc.passwords()[0].id };
  const otherNode = `${stranger.profile(await stranger.issue("node", "9"))}/node`;
  const unsigned = `${cluster.profile(await cluster.issue("node", "9"))}/node`;
  const { raw } = new X509Certificate(fs.readFileSync(`${unsigned}.crt`));
  raw[raw.length - 1] ^= 1;
  fs.writeFileSync(`${unsigned}.crt`, raw);
  /** @type {[object, RegExp][]} */
  const cases = [
    [{ receipt: genuine }, /names another key/],
    [{ receipt: altered }, /wrong signature/],
    [{ receipt: signed(altered, `${pc.profile}/client`) }, /not signed by a node/],
    [{ receipt: signed(altered, otherNode) }, /not signed by a node/],
    [{ receipt: signed(altered, unsigned) }, /not signed by a node/],
    [{ otherVolume: "Z:" }, /names another volume/],
  ];
  for (const [faults, words] of cases) {
    const { changes, document } = await pc.run(ROUND, faults);
    assert.deepEqual([changes, document.error?.code], [[], 0xa0530003], BROKEN);
    assert.match(document.error.text, words);
  }
  const suspended = await installed(volume([pin, password()], { clearKey: true }));
  assert.deepEqual((await suspended.run(ENCRYPT, { receipt: genuine })).changes, [], BROKEN);
  assert.deepEqual((await suspended.run(ROTATE, { otherVolume: "Z:" })).changes, [ADD], BROKEN);
});

test("a server of another CA hears nothing, unless that CA is configured for the web port", pwsh, async () => {
  const pc = await installed(volume());
  for (const [name, ip, isHeard] of [
    ["7", "127.0.0.1", true],
    ["8", "127.0.0.2", false],
  ]) {
    const files = `${stranger.profile(await stranger.issue("node", `${name}`, "--ip", `${ip}`))}/node`;
    const tls = { cert: fs.readFileSync(`${files}.crt`), key: fs.readFileSync(`${files}.key`) };
    const port = await listen(https.createServer(tls, (_, answer) => answer.writeHead(503).end("{}")));
    await pc.ok(`${INSTALL} 127.0.0.1:${port} -WebCaFile '${cluster.ca}'`);
    assert.match((await pc.run(ROUND)).error, /certificate/, BROKEN);
    await pc.ok(`${INSTALL} -WebCaFile '${stranger.ca}'`);
    assert.match((await pc.run(ROUND)).error, isHeard ? /answered 503/ : /certificate/);
  }
});

test("a lost protector is replaced, and reported while it cannot be", pwsh, async () => {
  const pc = await installed(volume([tpm]));
  assert.deepEqual((await pc.ok(ROUND)).changes, [ADD]);
  const lost = pc.volumes[0].protectors.splice(1)[0];
  const { document, error } = await pc.run(ROUND, { failing: ADD });
  assert.match(error, /^the key in escrow does not open the disk/);
  assert.deepEqual([document.error.code, document.volumes[0].recovery_keys], [0xa0530001, []]);
  assert.equal((await pc.ok(ROUND)).document.error, undefined);
  assert.deepEqual(await escrowed(pc), { [lost.id]: "retired", [pc.passwords()[0].id]: "active" });
});

test("a device enrols despite a lost answer, forgets the enrolment key, and renews", pwsh, async () => {
  const pc = new Device(cluster.dir, [volume([pin, password()])]);
  const install = `${INSTALL} ${cluster.nodes[0].web} -EnrolmentKeyFile`;
  assert.match((await pc.run(`${install} '${cluster.ca}'`)).error, /no enrolment key/);
  const file = await enrolmentKeyFile();
  await pc.ok(`${install} '${file}'`);
  assert.ok((await pc.run(ROUND, { dieAfter: 1 })).dead);
  await pc.ok(ROUND);
  assert.deepEqual(await escrowed(pc), { [pc.passwords()[0].id]: "active" });
  assert.ok(!fs.existsSync(`${pc.dir}/Strongroom/enrolment.key`));
  assert.doesNotMatch((await pc.ok(ROUND)).requests.join(), /enrolments/);
  const [first] = pc.file("certificates").certificates;
  await pc.ok(ROUND, { daysAhead: 2, refuse: "enrolments" });
  assert.match(pc.file("agent-state").problem, /not renewed/);
  await pc.ok(ROUND, { daysAhead: 2 });
  assert.notEqual(pc.file("certificates").certificates[0], first);
  const second = new Device(cluster.dir, []);
  await second.ok(`${install} '${file}'`);
  assert.match((await second.run(ROUND)).error, /answered 403/);
});

test("curl enrols, renews and makes the other requests of the module, over TLS 1.2", async () => {
  const [pair, certificate] = [`${cluster.dir}/curl.key`, `${cluster.dir}/curl.crt`];
  const flags = ["-sS", "--fail-with-body", "--noproxy", "*", "--tls-max", "1.2", "--cacert", cluster.ca];
  /** @param {string} path
   * @param {object} [body] */
  const curl = async (path, body) => {
    // .NET Framework sends this header with every body.
    const post = body ? ["-H", "Expect: 100-continue", "-d", JSON.stringify(body)] : [];
    return JSON.parse((await run("curl", [...flags, ...post, `${cluster.url()}/api/v1/${path}`])).stdout);
  };
  const words = "req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=device -keyout";
  const { stdout: request } = await run("openssl", [...words.split(" "), pair]);
  const { machine, key_id } = key(998);
  await curl("enrolments", {
    machine,
    request,
    enrolment_key: fs.readFileSync(await enrolmentKeyFile(), "utf8").trim(),
  });
  const { certificates } = await curl("enrolments", { machine, request });
  fs.writeFileSync(certificate, new X509Certificate(Buffer.from(certificates[0], "base64")).toString());
  flags.push("--cert", certificate, "--key", pair);

  assert.equal((await curl("keys", { ...key(998), package: "AQID", pending: true })).key_id, key_id);
  assert.equal((await curl(`machines/${machine}/rotation`)).keys[0].state, "pending");
  assert.equal((await curl(`keys/${key_id}/confirm`, { machine })).state, "active");
  assert.equal((await curl("keys", key(998))).already_escrowed, true);
  const volumes = [{ volume: "C:", kind: "os", protection: "on", conversion: "encrypted", recovery_keys: [key_id] }];
  const document = { machine, at: new Date(), policy: { enforcement: "enforced" }, volumes };
  assert.equal((await curl("compliance", document)).outcome, "newest");
});
