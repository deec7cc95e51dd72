// Opens the lists of the console with a fleet, and prints how long each takes. Pictures go to the directory in $PICTURES.
// usage: cargo xtask fleet --run 'POLLUX_BIN=target/release/pollux node tests/console/fleet.mjs'

import { execFileSync } from "node:child_process";
import { join } from "node:path";

import { newPage, startBrowser } from "./browser.mjs";

const { POLLUX_BIN = "", POLLUX_DIR = "", PICTURES } = process.env;
const printed = execFileSync(POLLUX_BIN, ["user", "link", "admin", "--dir", POLLUX_DIR], { encoding: "utf8" });
const link = new URL(/https?:\S+/.exec(printed)?.[0] ?? "");

const browser = await startBrowser();
try {
  const { page } = await newPage(browser);
  const timed = async (/** @type {string} */ name, /** @type {() => Promise<unknown>} */ action) => {
    const begun = Date.now();
    await action();
    console.log(`console: ${name}: ${Date.now() - begun} ms, ${await page.getByRole("row").count()} rows`);
    if (PICTURES) await page.screenshot({ path: join(PICTURES, `${name}.png`) });
  };
  const open = async (/** @type {string} */ path, /** @type {string} */ text) => {
    await page.goto(`${link.origin}/console/${path}`);
    await page.getByText(text).first().waitFor();
  };
  await page.goto(link.href);
  await page.getByRole("button", { name: "Not now" }).click();
  await timed("instances", () => open("", "i1"));
  await timed("search", async () => {
    await page.getByRole("searchbox").first().fill("i29");
    await page.getByRole("link", { name: "i29", exact: true }).first().waitFor();
  });
  await timed("shards", () => open("instances/i0", "shard-1"));
  await timed("hosts", () => open("hosts", "Loss of the largest zone"));
  await timed("rebalance", async () => {
    await page.getByRole("button", { name: "Rebalance…" }).click();
    await page.getByText(/Nodes that move|nothing to do/).waitFor();
  });
} finally {
  await browser.close();
}
