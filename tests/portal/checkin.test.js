// The check-in of Crypt's clients, with the real curl, and FileVault envelopes made by openssl.

import assert from "node:assert/strict";
import { createHash, randomBytes } from "node:crypto";
import fs from "node:fs";
import { after, before, beforeEach, test } from "node:test";
import { BROKEN, Cluster, eventually, key, run } from "./cluster.js";

const cluster = new Cluster();
const [MACS, PCS, SHORT] = [24, 24, 4].map((bytes) => randomBytes(bytes).toString("hex"));
const FLEET = { headers: { "x-api-key": MACS } };
const STAND_IN = /^NO-MACHINE-[0-9A-F]{16}$/;
const EC = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
const file = (/** @type {string} */ name) => `${cluster.dir}/${name}`;
const openssl = (/** @type {string} */ words) => run("openssl", words.split(" "), { cwd: cluster.dir });
/** A reveal marks a secret under every machine, so each test has a series of keys of its own. */
let series = 0;
const fileVault = (/** @type {number} */ n, of = series) =>
  ["BBBB-TEST-ONLY-KEYS", ...[of, n].map((part) => String(part).padStart(4, "0"))].join("-");
const SETTINGS = {
  "web.checkin.fleet_keys": JSON.stringify(
    Object.entries({ macs: MACS, pcs: PCS, short: SHORT }).map(
      ([name, text]) => `${name}:sha256:${createHash("sha256").update(text).digest("hex")}`,
    ),
  ),
  "web.checkin.device_ca": file("devices.crt"),
  "web.checkin.device_crl": file("devices.crl"),
  "web.checkin.envelope_key": file("envelope.key"),
};

/** @typedef {NonNullable<Parameters<Cluster["call"]>[2]> & {profile?: string}} Sender */

/** Runs curl as Crypt does, and returns the JSON of the answer.
 * @param {string} path
 * @param {Record<string, string>} [form] */
async function curl(path, form, node = 1) {
  const running = run("curl", ["--fail", "--silent", "--show-error", "--location", "--config", "-"]);
  const config = {
    url: cluster.url(node) + path,
    cacert: cluster.ca,
    noproxy: "127.0.0.1",
    "netrc-file": file("netrc"),
    "write-out": "%{stderr}%{http_code} after %{num_redirects} redirects",
    ...(form && { data: new URLSearchParams(form) }),
  };
  running.child.stdin?.end(
    Object.entries(config)
      .map(([name, value]) => `${name} = "${value}"\n`)
      .join(""),
  );
  const { stdout, stderr } = await running;
  assert.equal(stderr, "200 after 0 redirects");
  return JSON.parse(stdout);
}

/** @param {string} serial
 * @param {string} recovery_password
 * @param {Sender} sender */
function checkIn(serial, recovery_password, sender = FLEET, username = "") {
  return post({ serial, recovery_password, username }, sender);
}

/** Checks in until `check` passes, as a device does every hour. A busy node answers for a stored key without having
 * recorded its proof, user or name, and leaves that to the next check-in.
 * @param {() => Promise<unknown>} send
 * @param {() => Promise<unknown>} check */
function repeatUntil(send, check) {
  return eventually(() => send().then(check));
}

/** A check-in with any fields.
 * @param {Record<string, string>} form
 * @param {Sender} sender */
function post(form, sender = FLEET) {
  return cluster.call(sender.profile ?? null, "/checkin/", { ...sender, body: new URLSearchParams(form).toString() });
}

/** The keys of a machine, the newest first. The node is up to date afterwards.
 * @param {string} serial
 * @returns {Promise<Record<string, string>[]>} */
async function keys(serial, node = 1) {
  return (await cluster.ok("auditor", `/api/v1/keys?machine=${serial}&consistency=quorum`, { node })).keys;
}
const states = async (/** @type {string} */ serial) => (await keys(serial)).map(({ state }) => state);

/** Reveals the newest key of a machine, or that at another `place` in its list.
 * @param {string} serial */
async function reveal(serial, profile = "helpdesk-advanced", place = 0) {
  const { key_id } = (await keys(serial))[place];
  const { json } = await cluster.call(profile, `/api/v1/keys/${key_id}/reveal`, { body: { reason: "locked out" } });
  // A busy node reveals by its journal, and the state of the key follows later.
  if (json.journal) await eventually(async () => assert.notEqual((await states(serial))[place], "active"));
  await keys(serial);
  return json.secret;
}

/** A certificate of the organisation's device CA.
 * @param {string} name */
async function device(name, alternative = "DNS:device.corp.example", ca = "devices") {
  const extensions = `-addext basicConstraints=CA:FALSE -addext subjectAltName=${alternative}`;
  await openssl(
    `req -x509 ${EC} -subj /CN=${name} ${extensions} -CA ${ca}.crt -CAkey ${ca}.key -keyout ${name}.key -out ${name}.crt`,
  );
  return { tls: { cert: fs.readFileSync(file(`${name}.crt`)), key: fs.readFileSync(file(`${name}.key`)) } };
}
const deviceCa = (/** @type {string} */ words) =>
  openssl(`ca -config ca.cnf -name devices -cert devices.crt -keyfile devices.key -md sha256 ${words}`);
const publishList = () => deviceCa("-gencrl -crldays 2 -out devices.crl");

/** @param {string} content */
async function envelope(content, options = "-des3", recipient = "envelope") {
  fs.writeFileSync(file("content"), content);
  await openssl(`cms -encrypt -binary -in content -outform DER -out content.dat ${options} ${recipient}.crt`);
  return fs.readFileSync(file("content.dat"));
}

/** @param {string} serial
 * @param {Buffer} body
 * @param {Sender} sender */
function upload(serial, body, sender = FLEET) {
  return cluster.call(null, `/checkin/filevault/${serial}/`, { ...sender, body });
}

before(async () => {
  await cluster.start();
  for (const name of ["devices", "envelope", "other", "second", "third"])
    await openssl(`req -x509 -newkey rsa:2048 -nodes -subj /CN=${name} -keyout ${name}.key -out ${name}.crt`);
  fs.writeFileSync(file("ca.cnf"), "[devices]\ndatabase = issued\ncrlnumber = number\n");
  fs.writeFileSync(file("issued"), "");
  fs.writeFileSync(file("number"), "01\n");
  fs.writeFileSync(file("netrc"), `machine 127.0.0.1 login macs password ${MACS}\n`);
  await publishList();
  await cluster.restart([1, 2, 3], SETTINGS);
  await cluster.escrow(key(2));
});
beforeEach(() => series++);
after(() => cluster.stop());

test("curl with Crypt's options checks in, is told to rotate, and verifies", async () => {
  const [serial, username] = ["MAC1", "user1"];
  const form = (/** @type {number} */ n) => ({ serial, recovery_password: fileVault(n), username, macname: "A Mac" });
  const stored = { serial, username, rotation_required: false, new_secret_escrowed: true };
  const known = { ...stored, new_secret_escrowed: false };
  await assert.rejects(curl("/verify/MAC1/recovery_key/"), /error: 404/);
  assert.deepEqual(await curl("/checkin/", form(1)), stored);
  assert.deepEqual(await curl("/checkin", form(1), 2), known);
  assert.equal(await reveal(serial), fileVault(1));
  assert.deepEqual(await curl("/checkin/", form(1)), { ...known, rotation_required: true });
  assert.deepEqual(await curl("/checkin/", form(2), 3), stored);
  assert.deepEqual(await states(serial), ["active", "retired"]);
  assert.equal((await cluster.ok("importer", "/api/v1/machines/MAC1/rotation")).owed_since, null);
  const date_escrowed = (await keys(serial))[0].escrowed_at;
  assert.deepEqual(await curl("/verify/MAC1/recovery_key/"), { escrowed: true, date_escrowed });
  assert.deepEqual(await curl("/verify/mac1/unlock_pin"), { escrowed: false });
  assert.deepEqual(await curl("/checkin/", form(1)), { ...known, rotation_required: true });
  assert.deepEqual(await states(serial), ["active", "retired"], "a late retry brings no old key back");
});

test("no method or path is redirected, or succeeds without a credential", async () => {
  for (const path of [
    "/checkin",
    "/checkin/",
    "//checkin/",
    "/checkin//",
    "/crypt/checkin/",
    "/verify/MAC1/",
    "/verify/MAC1/recovery_key/",
    "/verify/%ff/x/",
    "/checkin/filevault/MAC1/",
  ])
    for (const body of [undefined, "serial=MAC1"]) {
      const { status, headers } = await cluster.call(null, path, { body });
      assert.ok(status >= 400 && status < 500 && !headers.location, `${path}: ${status}`);
    }
  for (const wrong of [`${MACS}0`, SHORT])
    assert.equal((await checkIn("MAC1", fileVault(3), { headers: { "x-api-key": wrong } })).status, 401, BROKEN);
  assert.equal(
    (await checkIn("MAC1", fileVault(3), { headers: { ...FLEET.headers, origin: "https://other.example" } })).status,
    403,
    BROKEN,
  );
});

test("concurrent retries store one key, and repeated check-ins make no log entry", async () => {
  const answers = await Promise.all([1, 2, 3].map((node) => checkIn("MAC2", fileVault(1), { ...FLEET, node })));
  assert.deepEqual([answers.map(({ status }) => status), await states("MAC2")], [[200, 200, 200], ["active"]]);
  const mark = async (/** @type {number} */ n) =>
    (await cluster.ok("importer", "/api/v1/keys", { body: key(n) })).index;
  const first = await mark(30);
  for (let n = 0; n < 20; n++)
    assert.equal((await checkIn("mac2", fileVault(1).toLowerCase(), FLEET, `user${n}`)).status, 200);
  assert.equal(await mark(31), first + 1);
});

test("the form of a key decides its kind, and rubbish is refused", async () => {
  await checkIn("VM 56 4d", key(3).secret, { headers: { authorization: `Bearer ${PCS}` } });
  await checkIn("VM 56 4d", Array(8).fill("cbdefghi").join("-"));
  assert.deepEqual(
    (await keys("VM-56-4d")).map(({ kind, volume }) => `${kind} ${volume}`),
    ["luks-recovery /", "bitlocker-password C:"],
  );
  const placeholders = ["", " ", "(null)", "N/A", "****", "No Recovery Passwords on Disk", "ERROR: no key"];
  for (const text of [...placeholders, "a\ufffdb", "a\u001bb", "x".repeat(4097)])
    assert.match((await checkIn("MAC3", text)).json.error.message, /^recovery_password: /);
  const body = `serial=MAC3&serial=MAC1&recovery_password=${fileVault(1)}`;
  assert.equal((await cluster.call(null, "/checkin/", { ...FLEET, body })).status, 400);
  assert.deepEqual(await keys("MAC3"), []);
});

test("a damaged key or an error text is kept aside, and is no escrow", async () => {
  const texts = [`1${key(3).secret.slice(1)}`, fileVault(1).slice(0, -2), "fdesetup: command not found"];
  for (const text of texts)
    assert.match((await checkIn("MAC75", text)).json.error.message, /does not count as an escrowed key/);
  assert.deepEqual(
    (await keys("MAC75")).map(({ kind, volume }) => `${kind} ${volume}`),
    texts.map(() => "generic crypt-doubtful"),
  );
  assert.deepEqual(await curl("/verify/MAC75/recovery_key/"), { escrowed: false });
  assert.equal((await checkIn("MAC75", fileVault(75))).json.new_secret_escrowed, true);
});

test("a secret of unknown form is kept as generic, verified by its type, and rotated", async () => {
  const [serial, passphrase] = ["LNX1", "otter.TEST-ONLY.lantern.meadow"];
  const verified = async (/** @type {string} */ type) => (await curl(`/verify/${serial}/${type}/`)).escrowed;
  await post({ serial, recovery_password: "246810", secret_type: "unlock_pin" });
  assert.deepEqual([await verified("unlock_pin"), await verified("recovery_key")], [true, false]);
  assert.equal(await reveal(serial), "246810");
  const form = { macname: "lnx-1", recovery_password: passphrase, serial, username: "user1" };
  assert.equal((await curl("/checkin/", form)).new_secret_escrowed, true);
  assert.deepEqual([await verified("recovery_key"), await verified("password")], [true, false]);
  assert.equal(await reveal(serial), passphrase);
  assert.equal((await curl("/checkin/", form)).rotation_required, true);
  assert.equal((await checkIn(serial, `${passphrase}.2`)).json.rotation_required, false);
  assert.deepEqual(
    (await keys(serial)).map(({ kind, volume, state }) => `${kind} ${volume} ${state}`),
    ["generic / active", "generic / retired", "generic crypt:unlock_pin disclosed"],
  );
});

test("a key without a usable serial number gets a machine of its own, and is found by the computer's name", async () => {
  await cluster.escrow(key(40));
  const serials = ["", "To be filled by O.E.M.", "X".repeat(64), "a*b", fileVault(1), "no-machine-0123456789abcdef"];
  for (const [n, serial] of serials.entries()) {
    const form = { serial, recovery_password: fileVault(100 + n), macname: `Board ${n}` };
    assert.equal((await post(form)).json.new_secret_escrowed, true, serial);
    assert.equal((await post({ ...form, serial: "None" }, { ...FLEET, node: 2 })).json.new_secret_escrowed, false);
    await repeatUntil(
      () => post(form),
      async () => assert.match((await keys(`Board-${n}`)).map(({ machine }) => machine).join(), STAND_IN),
    );
    assert.equal(await reveal(`Board-${n}`), fileVault(100 + n), BROKEN);
    assert.equal((await post(form)).json.rotation_required, true);
  }
  await post({ serial: "", recovery_password: key(41).secret, macname: "PC-0040" });
  assert.equal((await keys("PC-0040")).filter(({ machine }) => machine === "PC-0040").length, 1, BROKEN);
  assert.equal((await cluster.call(null, "/verify/None/recovery_key/", FLEET)).status, 404);
  for (const [serial, machine] of [
    ["/7XK2/CN1234/", "7XK2-CN1234"],
    ["MAC40.other.example", "MAC40-other-example"],
    ["CORP\\MAC40", "CORP-MAC40"],
  ]) {
    await checkIn(serial, fileVault(1));
    assert.equal((await keys(machine))[0].machine, machine);
  }
  await cluster.escrow({ ...key(42), machine: "7.42" });
  await keys("7.42");
  assert.equal((await checkIn("7.42", key(42).secret)).json.new_secret_escrowed, false, "stored with its dot");
});

test("a certificate names the machine of a key without a serial number, or its holder is limited", async () => {
  /** @type {Record<string, Sender>} */
  const senders = { MAC41: await device("MAC41"), MAC42: { profile: await cluster.issue("agent", "MAC42") } };
  for (const [machine, sender] of Object.entries(senders)) {
    assert.equal((await checkIn("Default string", fileVault(1), sender)).status, 200);
    assert.deepEqual(await states(machine), ["active"]);
    assert.equal((await cluster.ok(sender.profile ?? null, "/verify/None/recovery_key/", sender)).escrowed, true);
  }
  const nameless = await device("Unknown");
  for (let n = 0; n <= 10; n++)
    assert.equal((await checkIn("Unknown", fileVault(200 + n), nameless)).status, n < 10 ? 200 : 429);
  const wrong = await envelope("No Recovery Passwords on Disk");
  for (let n = 0; n <= 60; n++) {
    // Another RSA block gives the envelope another key id, and so another machine.
    wrong[wrong.length - 150] = n;
    assert.equal((await upload("Unknown", wrong, { ...nameless, node: 2 })).status, n < 60 ? 400 : 429, BROKEN);
  }
});

test("a fleet key makes nobody a user, and retires no key that was not revealed", async () => {
  const other = await cluster.issue("self-service", "CORP/user9");
  await checkIn("MAC4", fileVault(1), FLEET, "CORP\\user9");
  await checkIn("MAC4", fileVault(2), FLEET, "CORP\\user4");
  await checkIn("PC-0002", key(2).secret, FLEET, "CORP\\user9");
  for (const serial of ["MAC4", "PC-0002"]) assert.equal(await reveal(serial, other), undefined, BROKEN);
  assert.deepEqual(await states("MAC4"), ["active", "active"]);
});

test("a fleet key replaces a revealed key of another identity once it has sent that key", async () => {
  await reveal("PC-0002");
  assert.equal((await checkIn("PC-0002", key(2).secret)).json.rotation_required, true);
  assert.equal((await checkIn("PC-0002", key(98).secret)).json.rotation_required, false);
  await repeatUntil(
    () => checkIn("PC-0002", key(2).secret).then(() => checkIn("PC-0002", key(98).secret)),
    async () => assert.deepEqual(await states("PC-0002"), ["active", "retired"]),
  );
});

test("a check-in neither retires nor buries a key that its sender has not proved", async () => {
  await cluster.escrow(key(9));
  await reveal("PC-0009");
  assert.equal((await checkIn("PC-0009", key(100).secret)).json.rotation_required, false);
  assert.deepEqual(await states("PC-0009"), ["pending", "disclosed"], BROKEN);
  await cluster.escrow({ ...key(99), machine: "PC-0009", pending: true });
  const statuses = [];
  for (let n = 1; n <= 17; n++)
    statuses.push((await checkIn("PC-0009", key(100 + n).secret, { ...FLEET, node: n <= 10 ? 1 : 2 })).status);
  assert.deepEqual(statuses, [...Array(9).fill(200), 429, ...Array(7).fill(200)]);
  assert.equal((await checkIn("PC-0009", key(120).secret, await device("PC-0009"))).status, 200);
  assert.ok(!(await states("PC-0009")).includes("retired"), BROKEN);
});

test("a machine with the most keys takes the successor of a revealed one", async () => {
  for (let n = 1; n <= 16; n++)
    assert.equal((await checkIn("MAC17", fileVault(n), { ...FLEET, node: 1 + (n % 3) })).status, 200);
  await reveal("MAC17");
  assert.equal((await checkIn("MAC17", fileVault(16))).json.rotation_required, true);
  assert.equal((await checkIn("MAC17", fileVault(17))).status, 200, BROKEN);
  assert.deepEqual(await states("MAC17"), ["active", ...Array(16).fill("retired")]);
});

test("false keys of a fleet keep no real key out, and it is still rotated", async () => {
  for (let n = 1; n <= 17; n++)
    assert.equal((await checkIn("MAC91", fileVault(n), { ...FLEET, node: 1 + (n % 3) })).status, 200, BROKEN);
  assert.equal(await reveal("MAC91", "helpdesk-advanced", 16), fileVault(17), BROKEN);
  assert.equal((await checkIn("MAC91", fileVault(17))).json.rotation_required, true);
  assert.equal((await checkIn("MAC91", fileVault(18))).json.rotation_required, false);
  assert.deepEqual(
    (await keys("MAC91")).map(({ volume, state }) => `${volume} ${state}`),
    [...Array(16).fill("/ active"), "crypt-doubtful active", "crypt-doubtful retired"],
  );
});

test("a sender that has used up the hourly limit of a Mac does not keep that Mac's key out", async () => {
  for (let n = 0; n <= 10; n++) assert.equal((await checkIn("MAC92", fileVault(n))).status, n < 10 ? 200 : 429);
  const mac = { ...FLEET, tls: { localAddress: "127.0.0.7" } };
  assert.equal((await checkIn("MAC92", fileVault(11), mac)).json.new_secret_escrowed, true, BROKEN);
  assert.equal((await checkIn("MAC92", fileVault(12), mac)).status, 429);
  // Many addresses must not fill the Mac.
  for (let n = 12; n <= 17; n++) {
    const other = { ...FLEET, tls: { localAddress: `127.0.0.${100 + n}` } };
    assert.equal((await checkIn("MAC92", fileVault(n), other)).status, n < 17 ? 200 : 429);
  }
});

test("the key of another volume makes no key wait", async () => {
  await cluster.escrow({ ...key(18), volume: "D:" });
  await checkIn("PC-0018", key(19).secret);
  assert.deepEqual(await states("PC-0018"), ["active", "active"]);
});

test("keys imported in the name of a fleet are its own, and a retry finishes their rotation", async () => {
  const importer = await cluster.issue("importer", "fleet-key-macs");
  await cluster.ok(importer, "/api/v1/keys", { body: key(5) });
  await reveal("PC-0005");
  await cluster.ok(importer, "/api/v1/keys", { body: { ...key(6), machine: "PC-0005" } });
  await checkIn("PC-0005", key(6).secret, { headers: { "x-api-key": PCS } });
  assert.deepEqual(await states("PC-0005"), ["active", "disclosed"], BROKEN);
  await repeatUntil(
    () => checkIn("PC-0005", key(6).secret),
    async () => assert.deepEqual(await states("PC-0005"), ["active", "retired"]),
  );
});

test("a certificate speaks for its own machine, and names its users", async () => {
  const user = await cluster.issue("self-service", "CORP/user5");
  /** @type {Record<string, Sender>} */
  const senders = {
    MAC5: await device("MAC5"),
    MAC6: { tls: { ...(await device("laptop", "DNS:mac6")).tls, maxVersion: "TLSv1.2" } },
    "PC-0001": { profile: "agent-PC-0001" },
  };
  for (const [serial, sender] of Object.entries(senders)) {
    series++;
    for (const n of [1, 2]) assert.equal((await checkIn(serial, fileVault(n), sender)).status, 200);
    assert.deepEqual(await states(serial), ["active", "retired"]);
    await repeatUntil(
      () => checkIn(serial, fileVault(2), sender, "CORP\\user5"),
      async () => assert.deepEqual((await keys(serial))[0].users, ["CORP\\user5"]),
    );
    assert.equal(await reveal(serial, user), fileVault(2));
    assert.equal((await checkIn("MAC1", fileVault(2), sender)).status, 403, BROKEN);
    assert.equal((await cluster.call(sender.profile ?? null, "/verify/MAC1/recovery_key/", sender)).status, 403);
    // Any Mac of the fleet may have sent this key: it is stored, but it replaces nothing and goes to no user.
    assert.equal((await checkIn(serial, fileVault(3))).status, 200, BROKEN);
    assert.deepEqual(await states(serial), ["pending", "disclosed", "retired"], BROKEN);
    assert.equal(await reveal(serial, user), undefined, BROKEN);
  }
  assert.equal((await checkIn("MAC1", fileVault(2), { profile: "helpdesk" })).status, 403, BROKEN);
});

test("a Mac takes over its key from a dump of Crypt-Server, and its rotation retires that key", async () => {
  const [serial, old, next] = ["C02SAME3051", fileVault(3051), fileVault(3052)];
  const dump = [
    { model: "server.computer", pk: 51, fields: { serial, username: "user51", computername: "mac-3051" } },
    { model: "server.secret", pk: 510, fields: { computer: 51, secret: old, secret_type: "recovery_key" } },
  ];
  fs.writeFileSync(file("crypt.json"), JSON.stringify(dump));
  await cluster.cli("importer", "import", "json", file("crypt.json"));
  const mac = await device(serial);
  await keys(serial);
  assert.equal((await checkIn(serial, old, mac)).json.new_secret_escrowed, false);
  assert.equal(await reveal(serial), old);
  assert.equal((await checkIn(serial, old, mac)).json.rotation_required, true);
  await repeatUntil(
    () => checkIn(serial, next, mac),
    async () => assert.deepEqual(await states(serial), ["active", "retired"]),
  );
  assert.equal((await cluster.ok("importer", `/api/v1/machines/${serial}/rotation`)).owed_since, null);
});

test("two Macs with one certificate stop replacing each other's keys, and are a finding", async () => {
  const [serial, image, disks] = ["CLONED", await device("CLONED"), [4001, 4002]];
  let made = 4002;
  for (let round = 0; round < 10; round++) {
    const mac = round % 2;
    const { status, json, text } = await checkIn(serial, fileVault(disks[mac]), image);
    assert.equal(status, 200, text);
    if (json.rotation_required) {
      assert.ok(round < 6, "the rotation does not end");
      disks[mac] = ++made;
      await checkIn(serial, fileVault(made), image);
    }
    await keys(serial);
  }
  assert.equal((await states(serial)).filter((state) => state === "active").length, 2);
  await eventually(async () =>
    assert.match(await cluster.cli("auditor", "report", "findings", "--machine", serial), /machine-cloned/),
  );
});

test("a pattern matches a Mac by the name in its check-in, also after a rename", async () => {
  const [serial, policy] = ["C02XBOARD001", { approval: { machines: ["CEO-*"] } }];
  const preview = async () =>
    (await cluster.ok("officer", "/api/v1/policies/reveals/preview", { body: policy })).effects;
  assert.equal((await preview())[0].effect, "The pattern CEO-* matches no computer");
  const effect = { effect: "Keys need a second person", machines: 1, examples: [serial] };
  await repeatUntil(
    () => curl("/checkin/", { serial, recovery_password: fileVault(1), macname: "CEO-MacBook" }),
    async () => assert.deepEqual(await preview(), [effect]),
  );
  await cluster.setPolicy(policy);
  assert.equal(await reveal(serial), undefined, BROKEN);
  await curl("/checkin/", { serial, recovery_password: fileVault(2), macname: "Spare" });
  assert.equal(await reveal(serial), undefined, BROKEN);
});

test("a device that has enrolled under the name of a machine locks no other sender out", async () => {
  await cluster.cli("officer", "enrolment", "create", "--out", file("enrolment"));
  const { stdout: request } = await openssl(`req ${EC} -subj /CN=enrolled -keyout enrolled.key`);
  const enrolment_key = fs.readFileSync(file("enrolment"), "utf8");
  await cluster.ok(null, "/api/v1/enrolments", { body: { machine: "PC-0007", request, enrolment_key } });
  for (const sender of [FLEET, await device("PC-0007")])
    assert.equal((await checkIn("pc-0007", key(7).secret, sender)).status, 200, BROKEN);
  assert.equal(await reveal("PC-0007"), key(7).secret, BROKEN);
});

test("the device CA and fleet keys open nothing else, and a revocation needs no restart", async () => {
  const own = await device("PC-0008");
  for (const sender of [own, FLEET, { headers: { authorization: `Bearer ${MACS}` } }]) {
    assert.equal((await cluster.call(null, "/api/v1/keys", { ...sender, body: key(8) })).status, 401, BROKEN);
    assert.equal((await cluster.call(null, "/api/v1/me", sender)).status, 401, BROKEN);
    assert.match((await cluster.call(null, "/signin/certificate", sender)).text, /<h1>Sign in/);
  }
  await assert.rejects(
    cluster.call(null, "/api/v1/me", await device("officer", "URI:spiffe://dev/officer/officer")),
    BROKEN,
  );
  await assert.rejects(checkIn("MAC8", fileVault(1), await device("MAC8", "DNS:mac8", "other")), BROKEN);
  assert.equal((await checkIn("PC-0008", key(8).secret, own)).status, 200);
  await deviceCa("-revoke PC-0008.crt");
  await publishList();
  await eventually(() => assert.rejects(checkIn("PC-0008", key(8).secret, own), /revoked/));
});

test("the status warns of an outdated list of the device CA", async () => {
  const warnings = async () => JSON.parse(await cluster.cli("operator", "status", "--output", "json")).warnings.join();
  await deviceCa("-gencrl -crlsec 1 -out devices.crl");
  await eventually(async () => assert.match(await warnings(), /is out of date/));
  await publishList();
  await eventually(async () => assert.doesNotMatch(await warnings(), /is out of date/));
});

test("envelopes are escrowed and rotated, in DER and BER", async () => {
  for (const [n, options] of ["-des3", "-des3 -stream", "-aes128 -keyid", "-aes256"].entries()) {
    const body = await envelope(fileVault(n), options);
    const answer = { serial: "MAC10", username: "", rotation_required: false, new_secret_escrowed: true };
    assert.deepEqual((await upload("MAC10", body)).json, answer);
    assert.equal(await reveal("MAC10"), fileVault(n));
    assert.deepEqual((await upload("MAC10", body)).json, {
      ...answer,
      rotation_required: true,
      new_secret_escrowed: false,
    });
  }
  assert.equal(
    (await upload("MAC10", await envelope(fileVault(3)))).json.rotation_required,
    true,
    "a new envelope is no new key",
  );
  assert.deepEqual(await states("MAC10"), ["disclosed", "disclosed", "retired", "retired", "retired"]);
});

test("an envelope without a serial number is kept, unless it is a copy", async () => {
  const [body, ofMac] = [await envelope(fileVault(300)), await envelope(fileVault(301))];
  assert.equal((await upload("", body)).json.new_secret_escrowed, true);
  await repeatUntil(
    () => cluster.ok(null, "/checkin/filevault/0/?macname=Spare-Mac", { ...FLEET, body }),
    async () => assert.equal((await keys("Spare-Mac")).length, 1),
  );
  const [{ machine, key_id }] = await keys("Spare-Mac");
  assert.equal(machine, `NO-MACHINE-${key_id.replaceAll("-", "").slice(0, 16).toUpperCase()}`);
  assert.equal((await upload("MAC43", ofMac)).status, 200);
  assert.equal((await upload("", ofMac)).status, 400, BROKEN);
});

test("a late envelope of a replaced key retires nothing", async () => {
  const sender = await device("MAC18");
  for (const n of [1, 2]) await checkIn("MAC18", fileVault(n), sender);
  const body = await envelope(fileVault(1));
  for (const attempt of ["first", "second"])
    assert.equal((await upload("MAC18", body, sender)).json.rotation_required, true, attempt);
  assert.deepEqual(await states("MAC18"), ["pending", "active", "retired"], BROKEN);
});

test("copied, altered and wrong envelopes get one answer, and are limited", async () => {
  const [body, unsent] = [await envelope(fileVault(1)), await envelope(fileVault(2))];
  assert.equal((await upload("MAC11", body)).status, 200);
  const flipped = (/** @type {Buffer} */ bytes, /** @type {number} */ fromEnd, bits = 1) =>
    Buffer.from(bytes.map((byte, place) => (place === bytes.length - fromEnd ? byte ^ bits : byte)));
  // Counted from the end. The first byte of the vector turns the B of the key into C, b or a control character.
  const [PADDING, VECTOR, RSA] = [9, 42, 150];
  const wrong = [
    ...[1, 0x20, 0x40].map((bits) => flipped(body, VECTOR, bits)),
    ...[body, unsent].flatMap((bytes) => [flipped(bytes, PADDING), flipped(bytes, RSA)]),
    await envelope(fileVault(1), "-des3", "other"),
    await envelope("No Recovery Passwords on Disk"),
  ];
  const copied = await upload("MAC12", body);
  assert.equal(copied.status, 400, BROKEN);
  for (const serial of ["MAC11", "MAC12"])
    for (const bytes of wrong) {
      const { status, json } = await upload(serial, bytes);
      assert.deepEqual([status, json.error?.message], [400, copied.json.error.message], BROKEN);
    }
  for (const bytes of [
    Buffer.alloc(0),
    body.subarray(0, -1),
    Buffer.alloc(4000, "3080", "hex"),
    Buffer.from("30800488ffffffffffffffff", "hex"),
    Buffer.alloc(5000),
  ])
    assert.match((await upload("MAC12", bytes)).json.error.message, /FileVaultPRK/);
  assert.deepEqual([await states("MAC11"), await states("MAC12")], [["active"], []]);
  for (let n = 1; n <= 10; n++) assert.equal((await checkIn("MAC16", fileVault(1600 + n))).status, 200);
  for (const bytes of [unsent, flipped(unsent, PADDING)])
    assert.equal((await upload("MAC16", bytes)).status, 429, "other refusals do not depend on the content");
  const pcs = { headers: { "x-api-key": PCS } };
  for (let n = 0; n <= 60; n++) assert.equal((await upload("MAC12", body, pcs)).status, n < 60 ? 400 : 429);
});

test("refusals are counted, logged once, and listed for all nodes without their secrets", async () => {
  const wrongKey = { headers: { "x-api-key": `${MACS}0` } };
  for (const node of [1, 1, 2]) await checkIn("MAC50", fileVault(1), { ...wrongKey, node });
  await checkIn("MAC51", "null");
  await checkIn(fileVault(1), fileVault(1), wrongKey);
  await cluster.call(null, "/verify/MAC52/recovery_key/", FLEET);
  const printed = await cluster.cli("auditor", "enrolment", "refused", "--output", "json");
  /** @type {{refusals: Record<string, string>[], unanswered: number[]}} */
  const { refusals, unanswered } = JSON.parse(printed);
  const of = (/** @type {string} */ name) => refusals.filter(({ machine }) => machine === name);
  const [{ first_at, last_at, message, ...stranger }] = of("MAC50");
  assert.deepEqual(stranger, {
    request: "check-in",
    machine: "MAC50",
    address: "127.0.0.1",
    authenticated: false,
    reason: "unauthenticated",
    count: 3,
    nodes: [1, 2],
  });
  assert.ok(first_at < last_at && message.includes("fleet key"), printed);
  assert.deepEqual([of("MAC51")[0].reason, of("MAC51")[0].authenticated], ["invalid", true]);
  assert.deepEqual([of("MAC52"), unanswered], [[], []]);
  assert.deepEqual(new Set(of("MAC12").map(({ reason }) => reason)), new Set(["invalid", "limit"]));
  assert.ok(!printed.includes("TEST-ONLY") && !printed.includes(MACS), BROKEN);
  await assert.rejects(cluster.cli("helpdesk", "enrolment", "refused"), { code: 4 }, BROKEN);
  const logged = () => fs.readFileSync(cluster.nodes[0].log, "utf8").match(/^.*WARN.*MAC50.*$/gm) ?? [];
  await eventually(() => assert.equal(logged().length, 1));
  const admin = fs.readFileSync(cluster.nodes[1].config, "utf8").match(/^admin = "(.*)"/m)?.[1];
  const metrics = await (await fetch(`http://${admin}/metrics`)).text();
  assert.match(metrics, /^strongroom_checkins_refused_total\{reason="unauthenticated"\} 1$/m);
});

test("several envelope keys are told apart by the recipient, and fail alike", async () => {
  const before = await envelope(fileVault(60));
  assert.equal((await upload("MAC60", before)).status, 200);
  await reveal("MAC60");
  for (const name of ["second", "third"]) fs.appendFileSync(file(`${name}.key`), fs.readFileSync(file(`${name}.crt`)));
  const files = (/** @type {string[]} */ ...names) => JSON.stringify(names.map((name) => file(`${name}.key`)));
  await cluster.restart([3], { ...SETTINGS, "web.checkin.envelope_key": files("second", "envelope", "third") });
  const sender = { ...FLEET, node: 3 };
  assert.equal((await upload("MAC60", before, sender)).json.rotation_required, true);
  for (const [n, [recipient, options]] of [
    ["second", "-des3"],
    ["third", "-des3 -stream"],
    ["third", "-aes256 -keyid"],
  ].entries()) {
    assert.equal((await upload("MAC60", await envelope(fileVault(61 + n), options, recipient), sender)).status, 200);
    assert.equal(await reveal("MAC60"), fileVault(61 + n));
  }
  const unknown = await upload("MAC60", await envelope(fileVault(1), "-des3", "other"), sender);
  const malformed = await upload("MAC60", await envelope("No Recovery Passwords on Disk", "-des3", "third"), sender);
  assert.deepEqual([unknown.status, unknown.json.error.message], [400, malformed.json.error.message], BROKEN);
});

test("the OpenAPI document is valid", async () => {
  const { text, json } = await cluster.call(null, "/checkin/openapi.json");
  assert.deepEqual(Object.keys(json.paths).sort(), [
    "/checkin/",
    "/checkin/filevault/{serial}/",
    "/verify/{serial}/{secret_type}/",
  ]);
  fs.writeFileSync(file("openapi.json"), text);
  await run("openapi-spec-validator", [file("openapi.json")]);
});

test("wrong settings are refused by name, without the key", async () => {
  for (const [name, value] of [
    ["fleet_keys", `macs:${MACS}`],
    ["device_crl", file("devices.crl")],
    ["envelope_key", file("MAC5.key")],
    ["envelope_key", JSON.stringify([file("envelope.key"), file("other.key")])],
  ]) {
    const words = ["server", "--check", "--config", cluster.nodes[0].config, `--set=web.checkin.${name}=${value}`];
    const { code, stderr } = await run(process.env.STRONGROOM_PROGRAM ?? "", words).catch((error) => error);
    assert.ok(code && stderr.includes(`web.checkin.${name}`) && !stderr.includes(MACS), stderr);
  }
});

test("the settings limit a fleet and an address", async () => {
  await cluster.restart([3], {
    ...SETTINGS,
    "web.checkin.new_keys_per_hour": "1",
    "web.checkin.requests_per_hour": "3",
  });
  const answers = [];
  for (const serial of ["MAC13", "MAC14", "MAC13", "MAC13"])
    answers.push(await checkIn(serial, fileVault(1), { ...FLEET, node: 3 }));
  assert.deepEqual(
    answers.map(({ status }) => status),
    [200, 429, 200, 429],
  );
  assert.ok(answers[1].headers["retry-after"] > 600);
  const elsewhere = { ...FLEET, node: 3, tls: { localAddress: "127.0.0.7" } };
  assert.equal((await checkIn("MAC14", fileVault(2), elsewhere)).status, 200, BROKEN);
  assert.equal((await checkIn("MAC14", fileVault(3), elsewhere)).status, 429);
  const third = { ...elsewhere, tls: { localAddress: "127.0.0.8" } };
  assert.equal((await checkIn("MAC14", fileVault(3), third)).status, 429, "twice the fleet's limit is the most");
});

test("a node that cannot record a proof answers in time, and a later check-in finishes the rotation", async () => {
  const importer = await cluster.issue("importer", "fleet-key-pcs");
  await cluster.ok(importer, "/api/v1/keys", { body: key(70) });
  await reveal("PC-0070");
  await cluster.ok(importer, "/api/v1/keys", { body: { ...key(71), machine: "PC-0070" } });
  await keys("PC-0070");
  const send = () => checkIn("PC-0070", key(71).secret, { headers: { "x-api-key": PCS } });
  const signal = (/** @type {string} */ name) => cluster.nodes.slice(1).map(({ pid }) => process.kill(pid, name));
  signal("SIGSTOP");
  assert.equal((await send().finally(() => signal("SIGCONT"))).status, 200);
  await cluster.quorum(1);
  assert.deepEqual(await eventually(() => states("PC-0070")), ["active", "disclosed"]);
  await repeatUntil(send, async () => assert.deepEqual(await states("PC-0070"), ["active", "retired"]));
});

test("without a quorum a known key gets 200, and a new one 503", async () => {
  for (const node of [2, 3]) await cluster.kill(node);
  const answers = await Promise.all([
    checkIn("MAC1", fileVault(2, 1)),
    cluster.call(null, "/verify/MAC1/recovery_key/", FLEET),
    checkIn("MAC1", fileVault(4)),
    upload("MAC15", await envelope(fileVault(1))),
    cluster.call(null, "/verify/MAC15/recovery_key/", FLEET),
  ]);
  assert.deepEqual(
    answers.map(({ status }) => status),
    [200, 200, 503, 503, 503],
    BROKEN,
  );
  const flags = ["--profile", cluster.profile("operator"), "--endpoints", cluster.nodes[0].api, "--timeout", "5"];
  await eventually(async () => {
    const { stdout } = await run(process.env.STRONGROOM_PROGRAM ?? "", ["enrolment", "refused", ...flags]);
    assert.match(stdout, /unavailable: [\s\S]*no answer from node 2, 3\n$/);
  });
  await cluster.restart([2], SETTINGS);
  await eventually(async () => assert.equal((await checkIn("MAC1", fileVault(4))).status, 200));
});

test("no log has a recovery key or a fleet key", () => {
  const logs = cluster.nodes.map(({ log }) => fs.readFileSync(log, "utf8")).join();
  for (const text of ["TEST-ONLY", key(2).secret, key(3).secret, MACS, PCS, "panicked"])
    assert.ok(!logs.includes(text), BROKEN);
});
