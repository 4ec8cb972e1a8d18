// A pilot of the agents in the portal: what an agent reports, and an unusual recovery.
// Slow: this file runs only by name, or in `tests/long portal`.

import assert from "node:assert/strict";
import { once } from "node:events";
import fs from "node:fs";
import http2 from "node:http2";
import { after, before, test } from "node:test";
import { inspect, press, says, signedIn } from "./browser.js";
import { Cluster, eventually, key } from "./cluster.js";

const cluster = new Cluster();
const { machine, key_id } = key(1);

/** Reports as an agent does, over gRPC: the JSON API takes no report on an agent's own work.
 * @param {object} own */
async function report(own) {
  const volumes = [{ volume: "C:", kind: "os", protection: "on", conversion: "encrypted", method: "xts-aes-256" }];
  const document = { machine, at: new Date(), tpm: "ready", policy: { enforcement: "enforced" }, volumes };
  // Two text fields of protobuf, each with a length of two bytes.
  const fields = [document, own].map((value, place) => {
    const text = Buffer.from(JSON.stringify(value));
    return Buffer.concat([Buffer.from([(place + 1) * 8 + 2, (text.length % 128) + 128, text.length >> 7]), text]);
  });
  const frame = Buffer.concat([Buffer.alloc(5), ...fields]);
  frame.writeUInt32BE(frame.length - 5, 1);
  const [cert, key] = ["crt", "key"].map((end) => fs.readFileSync(`${cluster.profile("importer")}/client.${end}`));
  const session = http2.connect(`https://${cluster.nodes[0].api}`, { ca: fs.readFileSync(cluster.ca), cert, key });
  const path = "/strongroom.v1.ComplianceService/Put";
  const call = session.request({ ":method": "POST", ":path": path, "content-type": "application/grpc" });
  await once(call.end(frame).resume(), "close");
  session.close();
}

before(async () => {
  await cluster.start(1);
  await cluster.escrow(key(1), key(2));
});
after(() => cluster.stop());

test("a computer shows what its agent reports, and an unusual recovery needs attention", async () => {
  const own = {
    errors: [
      { code: 0x80310030, text: "C: <b>bootable media</b> is in the computer" },
      { code: 0xa0530002, text: "D: a person must unlock the drive" },
    ],
    would_do: ["D: encrypt, and unlock it automatically"],
    changed_at: Date.now() - 60_000,
    secure_boot_binding: "not-possible",
    hardware_test: "failed",
  };
  await eventually(async () => {
    await report(own);
    assert.deepEqual((await cluster.ok("auditor", `/api/v1/machines/${machine}`)).agent.errors, own.errors);
  });
  await cluster.ok("helpdesk-advanced", `/api/v1/keys/${key_id}/reveal`, { body: { reason: "locked out" } });
  const { machines } = await cluster.ok("auditor", "/api/v1/fleet?finding=unusual-recovery");
  assert.deepEqual([machines.length, machines[0].findings], [1, ["unusual-recovery"]]);

  const page = await signedIn(cluster, "auditor");
  await page.goto("/computers");
  await press(page, "Unusual recovery");
  await says(page, machine, "twice in a week");
  await inspect(page, "pilot-fleet");
  await page.goto(`/computer?name=${machine}`);
  await says(page, "Unusual recovery", `Error 0x80310030 ${own.errors[0].text}`, own.errors[1].text, own.would_do[0]);
  await says(page, "Binding to Secure Boot\nNot possible", "Hardware test\nFailed", "Last change by the agent");
  await inspect(page, "pilot-computer");
  const shown = await cluster.cli("auditor", "compliance", "get", machine);
  assert.match(shown, /hardware test +failed.*error 0xA0530002: D: a person.*would do: D: encrypt/s);
});
