// Chromium of the system, and what tests do with its pages.

import assert from "node:assert/strict";
import { existsSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";

/** Where tests/install has put them. */
const tools = createRequire(new URL("../../target/console-tools/package.json", import.meta.url));
const { chromium } = tools("playwright-core");
const axe = readFileSync(tools.resolve("axe-core/axe.min.js"), "utf8");

const WEB = fileURLToPath(new URL("../../crates/control/console/web/", import.meta.url));
const PROGRAMS = [process.env.CHROMIUM, "/usr/bin/chromium", "/usr/bin/chromium-browser", "/usr/bin/google-chrome"];
const RULES = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa", "best-practice"];
/** Longest wait for something to be seen. */
const SEEN_MS = 30_000;

export function startBrowser() {
  const executablePath = PROGRAMS.find((path) => path && existsSync(path));
  assert.ok(executablePath, "there is no Chromium; on Debian: apt-get install chromium");
  // Its own sandbox does not start for root, as whom tests run in containers.
  const args = process.getuid?.() === 0 ? ["--no-sandbox"] : [];
  return chromium.launch({ executablePath, args });
}

/**
 * A page of somebody of their own: what it says of errors makes the test fail.
 * @param {import("playwright-core").Browser} browser
 * @param {object} [options]
 */
export async function newPage(browser, options = {}) {
  const context = await browser.newContext({ viewport: { width: 1440, height: 900 }, ...options });
  if (process.env.CONSOLE_FROM_DISK) {
    const files = /^.*\/console\/files\/\w+\//;
    await context.route(files, (route) => route.fulfill({ path: route.request().url().replace(files, WEB) }));
  }
  const page = await context.newPage();
  page.setDefaultTimeout(SEEN_MS);
  const errors = [];
  page.on("pageerror", (error) => errors.push(error.message));
  page.on("console", (message) => {
    // The browser reports each answer that is no success; pages say them to the person.
    const isAnswer = message.text().startsWith("Failed to load resource");
    if (message.type() === "error" && !isAnswer) errors.push(message.text());
  });
  return { page, errors, close: () => context.close() };
}

/**
 * What axe-core finds on the page as it is now.
 * @param {import("playwright-core").Page} page
 * @returns {Promise<string[]>}
 */
export async function findings(page) {
  if (!(await page.evaluate(() => "axe" in window))) await page.evaluate(axe);
  const { violations } = await page.evaluate((runOnly) => window.axe.run(document, { runOnly }), RULES);
  return violations.map(({ id, nodes }) => `${id}: ${nodes.map((node) => node.target.join(" ")).join(", ")}`);
}

/**
 * Fills in a form by the labels of its fields.
 * @param {import("playwright-core").Locator} form
 * @param {Record<string, string>} values
 */
export async function fill(form, values) {
  for (const [label, value] of Object.entries(values)) {
    await form
      .getByRole("textbox", { name: label })
      .or(form.getByRole("spinbutton", { name: label }))
      .first()
      .fill(value);
  }
}
