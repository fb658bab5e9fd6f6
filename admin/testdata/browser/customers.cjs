// An operator finds a failing customer, and sends its events again. TestWebhooks in
// internal/test/manual sets the stage: two customers on one host have dead letters.

const assert = require("node:assert/strict");
const { chromium } = require("playwright-core");

const { ORIGIN, CUSTOMER, CHROMIUM, POSTRIDER_SCREENSHOTS } = process.env;
const patience = 120_000;

/** @type {(page: import("playwright-core").Page) => Promise<void>} */
async function sendAgain(page) {
  const picture = (name) => POSTRIDER_SCREENSHOTS && page.screenshot({ path: `${POSTRIDER_SCREENSHOTS}/${name}.png`, fullPage: true });
  await page.goto(ORIGIN);
  const row = page.getByRole("table", { name: "Destinations with trouble" }).getByRole("row", { name: "unknown product code" });
  await row.getByText(CUSTOMER).waitFor();
  assert.doesNotMatch(await page.innerText("body"), /globex/, "the page shows the path of a URL");
  await picture("customers-overview");

  await row.getByRole("link", { name: "2" }).click();
  await page.getByRole("table", { name: "Events" }).getByText(CUSTOMER).nth(1).waitFor();
  await picture("customers-events");
  await page.getByRole("button", { name: "Retry all that match" }).click();
  await page.getByLabel("Your name").fill("ann");
  await page.getByRole("button", { name: "Retry 2 dead letters" }).click();
  await page.getByText("finished: 2 done, 0 missed, 0 left").waitFor();
}

(async () => {
  const browser = await chromium.launch({ executablePath: CHROMIUM, args: ["--disable-gpu", "--no-proxy-server"], timeout: patience });
  const page = await browser.newPage();
  page.setDefaultTimeout(patience);
  const faults = [];
  page.on("pageerror", (error) => faults.push(error.stack));
  try {
    await sendAgain(page);
    assert.deepEqual(faults, []);
  } catch (error) {
    console.log(error, faults, await page.innerText("body"));
    process.exitCode = 1;
  } finally {
    await browser.close();
  }
})();
