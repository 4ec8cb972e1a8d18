// Makes the pictures in docs/images from the sample fleet of `strongroom demo --stay`.
// Run it with `tests/portal/run --screenshots`.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import { chromium } from "playwright-core";
import { program, run } from "./cluster.js";

const FOLDER = new URL("../../docs/images/", import.meta.url).pathname;
/** The repository and the package carry every picture. */
const PICTURE_MAX_BYTES = 150_000;

/** The first sign-in link that the demo prints.
 * @param {import("node:stream").Readable} output */
async function link(output) {
  let printed = "";
  // The demo writes its last step into this pipe, so it must stay open.
  for await (const text of output.iterator({ destroyOnReturn: false })) {
    printed += text;
    if (printed.includes("Ctrl-C stops")) break;
  }
  return printed.match(/https:\S+\/signin\/link\S+/)?.[0] ?? assert.fail(printed);
}

/** @param {import("playwright-core").Page} page */
async function takePictures(page) {
  // The heights end each picture between two parts of its page.
  const save = async (/** @type {string} */ name, height = 800) => {
    await page.waitForLoadState();
    await page.setViewportSize({ width: 1280, height });
    const { length } = await page.screenshot({ path: `${FOLDER}${name}.png` });
    assert.ok(length <= PICTURE_MAX_BYTES, `${name}.png has ${length} bytes`);
  };

  await page.goto("/computers");
  await page.getByText("in all, as of").waitFor();
  await save("fleet", 640);
  await page.goto("/computer?name=BER-LT-0052");
  await save("computer", 1035);
  await page.goto("/audit");
  await save("audit", 785);
  await page.goto("/cluster");
  await save("cluster");

  await page.goto("/?q=jane");
  await save("search", 795);
  await page.goto("/?q=TOR-LT-0009");
  await page.getByRole("link", { name: "Get this key" }).click();
  await page.getByLabel("Caller’s user name").fill("EXAMPLE\\jane.ejemplo");
  await page.getByLabel("Forgotten PIN").check();
  await page.getByLabel("Ticket").fill("INC20452");
  await page.getByRole("button", { name: "Show the key" }).click();
  for (const group of [0, 1]) await page.locator(".key").getByRole("checkbox").nth(group).check();
  await save("key", 730);
}

fs.mkdirSync(FOLDER, { recursive: true });
const browser = await chromium.launch({
  executablePath: (await run("sh", ["-c", "command -v chromium"])).stdout.trim(),
  // The browser reaches nothing but this machine.
  args: ["--disable-quic", "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"],
});
const demo = spawn(program, ["demo", "--stay"], { stdio: ["ignore", "pipe", "inherit"] });
const ended = once(demo, "exit");
try {
  const url = await link(demo.stdout);
  const page = await browser.newPage({
    baseURL: url,
    ignoreHTTPSErrors: true,
    colorScheme: "light",
    locale: "en-GB",
    timezoneId: "UTC",
  });
  await page.goto(url);
  await takePictures(page);
} finally {
  await browser.close();
  demo.kill();
  await ended;
}
