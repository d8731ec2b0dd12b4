// Opens the documentation site in a browser, from its files. `SITE` is its folder, and `CHROMIUM` the browser.

import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { createRequire } from "node:module";
import { after, test } from "node:test";

const { chromium } = createRequire(new URL("../../../console/package.json", import.meta.url))("playwright-core");
const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: ["--no-sandbox"] });
after(() => browser.close());

/** Opens a page. Fails if it asks another host for something, or has an error. */
async function open(path, options = {}) {
  const context = await browser.newContext({ viewport: { width: 390, height: 800 }, ...options });
  const page = await context.newPage();
  page.setDefaultTimeout(120_000); // Other tests may keep the machine busy.
  page.on("request", (request) => assert.match(request.url(), /^(file|data):/));
  page.on("pageerror", (error) => assert.fail(error));
  await page.goto(`file://${process.env.SITE}/${path}`);
  return page;
}

test("tabs show one language, can be used by keyboard, and are remembered", async () => {
  const page = await open("guides/ci.html");
  const shown = () => page.locator('[role="tabpanel"]:visible code').getAttribute("class");
  assert.match(await shown(), /python/);
  await page.getByRole("tab", { name: "Go" }).click();
  assert.match(await shown(), /go/);
  await page.keyboard.press("ArrowRight");
  assert.match(await shown(), /rust/);
  await page.goto(`file://${process.env.SITE}/guides/schedules.html`);
  assert.match(await shown(), /rust/);
});

test("without JavaScript, each language can be opened", async () => {
  const page = await open("guides/ci.html", { javaScriptEnabled: false });
  await page.getByText("TypeScript", { exact: true }).click();
  assert.ok(await page.locator("code.language-ts").isVisible());
});

test("the search finds pages without a server", async () => {
  const page = await open("index.html");
  await page.keyboard.press("/");
  await page.keyboard.type("fencing token");
  await page.locator("#mdbook-searchresults a").first().waitFor();
});

test("on a phone, no page is wider than the screen", async () => {
  const files = readdirSync(process.env.SITE, { recursive: true });
  const pages = files.filter((file) => /^(start|concepts|guides|kubernetes|reference|operating|internals|[a-z-]+\.html)/.test(file));
  const page = await open("index.html");
  for (const file of pages.filter((file) => file.endsWith(".html") && !/^(print|toc|api)\.html/.test(file))) {
    await page.goto(`file://${process.env.SITE}/${file}`);
    const isTooWide = await page.evaluate(() => document.documentElement.scrollWidth > innerWidth);
    assert.ok(!isTooWide, file);
  }
});
