// rsyslog, an SMTP server and a webhook: frozen, killed, and with the leader killed meanwhile.
// Slow: this file runs only by name, or in `tests/long portal`.

import assert from "node:assert/strict";
import fs from "node:fs";
import { after, test } from "node:test";
import { BROKEN, Cluster, eventually, key } from "./cluster.js";
import { certificates, freePort, serve, Webhook } from "./receivers.js";

const [cluster, hook] = [new Cluster(), new Webhook()];
after(() => cluster.stop());

test("no event is missing at any receiver", async () => {
  await cluster.start(3);
  const { dir } = cluster;
  const [tls, syslogPort, smtpPort] = [await certificates(dir), await freePort(), await freePort()];
  fs.writeFileSync(
    `${dir}/rsyslog.conf`,
    `global(workDirectory="${dir}" maxMessageSize="256k" defaultNetstreamDriverCAFile="${tls.ca}"
       defaultNetstreamDriverCertFile="${tls.cert}" defaultNetstreamDriverKeyFile="${tls.key}")
     module(load="imtcp" streamDriver.name="gtls" streamDriver.mode="1" streamDriver.authMode="x509/certvalid")
     input(type="imtcp" address="127.0.0.1" port="${syslogPort}")
     action(type="omfile" file="${dir}/syslog.txt")\n`,
  );
  const rsyslog = ["/usr/sbin/rsyslogd", "-n", "-iNONE", "-f", `${dir}/rsyslog.conf`];
  const smtp = ["/usr/bin/python3", "-m", "aiosmtpd", "-n", "-l", `127.0.0.1:${smtpPort}`];
  smtp.push("--tlscert", tls.cert, "--tlskey", tls.key, "-c", "aiosmtpd.handlers.Mailbox", `${dir}/mail`);
  const start = () => Promise.all([serve(cluster, syslogPort, rsyslog), serve(cluster, smtpPort, smtp)]);
  const servers = await start();
  await cluster.restart([1, 2, 3], {
    ...(await hook.start(tls)),
    "notify.siem.url": `syslog://127.0.0.1:${syslogPort}`,
    "notify.siem.ca": tls.ca,
    "notify.siem.cert": tls.cert,
    "notify.siem.key": tls.key,
    "notify.mail.url": `smtp://127.0.0.1:${smtpPort}`,
    "notify.mail.ca": tls.ca,
    "notify.mail.from": "keys@corp.example",
    "notify.mail.to": "approvers@corp.example",
    "notify.mail.user_domains": "CORP=corp.example",
  });
  await cluster.setPolicy({ approval: { machines: ["PC-0009"] } });
  await cluster.escrow(...[1, 2, 3, 9].map(key));
  await cluster.cli("operator", "notify", "test");
  const status = async () => JSON.parse(await cluster.cli("operator", "status", "--output", "json"));
  const reveal = (/** @type {number} */ n, node = 1) =>
    cluster.call("helpdesk-advanced", `/api/v1/keys/${key(n).key_id}/reveal`, { node, body: { reason: `case ${n}` } });
  const mails = () =>
    fs.readdirSync(`${dir}/mail/new`).map((name) => fs.readFileSync(`${dir}/mail/new/${name}`, "utf8"));

  hook.answer = () => 0;
  for (const server of servers) server.kill("SIGSTOP");
  assert.equal((await reveal(1)).status, 200);
  await reveal(9);
  await eventually(async () =>
    assert.match((await status()).warnings.join(), /cannot deliver to the notification channel siem/),
  );
  for (const server of servers) server.kill("SIGKILL");
  const { leader } = await status();
  assert.equal((await reveal(2)).status, 200);
  await cluster.kill(leader);
  await eventually(async () => assert.equal((await reveal(3, (leader % 3) + 1)).status, 200));
  await start();
  hook.answer = () => 204;

  await eventually(async () => {
    const trail = (await cluster.cli("auditor", "audit", "export", "--consistency", "quorum")).split("\n");
    const syslog = fs.readFileSync(`${dir}/syslog.txt`, "utf8");
    for (const line of trail.slice(trail.findIndex((line) => line.includes("case 1")))) {
      assert.ok(syslog.includes(line), `syslog lacks ${line}`);
      assert.ok(hook.taken.some(({ data }) => data.seq === JSON.parse(line).seq));
    }
    for (const n of [1, 2, 3]) assert.match(mails().join(), new RegExp(`^To: user${n}@corp.example`, "m"));
    assert.ok(mails().some((mail) => mail.includes("To: approvers@corp.example") && mail.includes("case 9")));
  });
  assert.ok(!(mails().join() + fs.readFileSync(`${dir}/syslog.txt`)).includes(key(1).secret), BROKEN);
});
