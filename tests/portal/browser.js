// Headless Chromium, and the checks that every page must pass.

import assert from "node:assert/strict";
import { after, afterEach } from "node:test";
import axe from "axe-core";
import { chromium } from "playwright-core";
import { BROKEN, run, SOON_MS } from "./cluster.js";

/** @typedef {import("playwright-core").Page} Page */
/** @typedef {import("playwright-core").BrowserContextOptions} Options */

/** The accessibility checker is slow. The long run uses it on every page, and CI on the way to a key. */
const CHECKED_IN_GATE = ["start-1280-light", "reason-360-dark", "key-1280-light", "self-360-dark"];

/** The headless shell has Chromium's engine without its windows, and needs less time. The long run uses the whole browser. */
const PROGRAMS = process.env.STRONGROOM_LONG ? ["chromium"] : ["chromium-headless-shell", "chromium"];
const lookUp = PROGRAMS.map((program) => `command -v ${program}`).join(" || ");

const browser = await chromium.launch({
  executablePath: (await run("sh", ["-c", lookUp])).stdout.trim(),
  // The browser reaches nothing but this machine.
  args: [
    "--disable-quic",
    "--no-proxy-server",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost",
  ],
});
/** Errors of scripts, and violations of the content security policy.
 * @type {string[]} */
const complaints = [];

afterEach(async () => {
  for (const context of browser.contexts()) await context.close();
  assert.deepEqual(complaints.splice(0), []);
});
after(() => browser.close());

/** A browser of its own, at `url`.
 * @param {string} url
 * @param {Options} [options] */
export async function open(url, options) {
  const permissions = ["clipboard-read", "clipboard-write"];
  const context = await browser.newContext({
    ignoreHTTPSErrors: true,
    baseURL: url,
    permissions,
    locale: "en-GB",
    ...options,
  });
  context.setDefaultTimeout(SOON_MS);
  const page = await context.newPage();
  page.on("pageerror", (error) => complaints.push(error.message));
  page.on("console", (line) => /Content Security Policy/.test(line.text()) && complaints.push(line.text()));
  await page.goto(url);
  return page;
}

/** A browser that is signed in as `profile`, by a link.
 * @param {import("./cluster.js").Cluster} cluster
 * @param {string} profile
 * @param {Options & {at?: string}} options */
export async function signedIn(cluster, profile, { at = cluster.url(), ...options } = {}) {
  return open(`${at}/signin/link${new URL(await cluster.cli(profile, "portal")).search}`, options);
}

/** Presses a button or a link, and waits for the next page.
 * @param {Page} page
 * @param {string} name */
export async function press(page, name) {
  const control = page.getByRole("button", { name }).or(page.getByRole("link", { name }));
  await Promise.all([page.waitForEvent("load"), control.first().click()]);
}

/** Chooses an entry in the menu of a computer.
 * @param {Page} page
 * @param {string} name */
export async function act(page, name) {
  await page.getByText("Actions", { exact: true }).click();
  await press(page, name);
}

/** Presses the button of a destructive action, and confirms it.
 * @param {Page} page
 * @param {string} name */
export async function confirm(page, name) {
  await press(page, name);
  await press(page, "Confirm");
}

/** @param {Page} page
 * @param {string} words */
export async function search(page, words) {
  await page.goto("/");
  await page.getByRole("searchbox").fill(words);
  await press(page, "Find");
}

/** The names in the list on the Computers page.
 * @param {Page} page */
export function listed(page) {
  return page
    .getByRole("table", { name: "List of computers" })
    .getByRole("rowheader")
    .getByRole("link")
    .allInnerTexts();
}

/** Asks for a key at the desk, for the reason "Forgotten PIN" or in own words.
 * @param {Page} page
 * @param {{key_id: string, user: string}} key
 * @param {string} [words] */
export async function ask(page, { key_id, user }, words) {
  await search(page, key_id.slice(0, 8));
  await page.getByLabel("Caller’s user name").fill(user);
  await page.getByLabel(words ? "Another reason" : "Forgotten PIN").check();
  if (words) await page.getByLabel("In your own words").fill(words);
  await press(page, "Reveal the key");
}

/** @param {Page} page
 * @param {{secret: string}} key */
export async function hides(page, { secret }) {
  assert.ok(!(await page.content()).includes(secret) && !(await page.locator(".key").count()), BROKEN);
}

/** @param {Page} page
 * @param {string[]} texts */
export async function says(page, ...texts) {
  const shown = await page.locator("body").innerText();
  for (const text of texts) assert.ok(shown.includes(text), `the page does not say "${text}":\n${shown}`);
}

/** Checks the page on a phone and on a desk, light and dark: it fits, and the accessibility checker finds nothing.
 * @param {Page} page
 * @param {string} name */
export async function inspect(page, name) {
  const folder = process.env.STRONGROOM_SCREENSHOTS;
  for (const width of [360, 1280]) {
    for (const colorScheme of /** @type {const} */ (["dark", "light"])) {
      const state = `${name}-${width}-${colorScheme}`;
      await page.setViewportSize({ width, height: 720 });
      await page.emulateMedia({ colorScheme });
      if (folder) await page.screenshot({ path: `${folder}/${state}.png`, fullPage: true, caret: "initial" });
      assert.equal(await page.evaluate("document.documentElement.scrollWidth"), width, `${state} is too wide`);
      if (!process.env.STRONGROOM_LONG && !CHECKED_IN_GATE.includes(state)) continue;
      await page.evaluate(axe.source);
      /** @type {axe.Result[]} */
      const findings = await page.evaluate("axe.run({preload: false}).then((result) => result.violations)");
      assert.deepEqual(
        findings.flatMap(({ help, nodes }) => nodes.map(({ html }) => `${state}: ${help}: ${html}`)),
        [],
      );
    }
  }
}
