// The steps on healthy outboxes. page.cjs runs them, and serveHealthy in browser_test.go
// prepares the data.

const assert = require("node:assert/strict");

const { ORIGIN, CANARY } = process.env;

/**
 * @typedef {object} Helpers
 * @property {() => import("playwright-core").Page} currentPage
 * @property {(title: string) => Promise<void>} view waits until a view has loaded
 * @property {(title: string) => Promise<void>} still waits for a view and turns Live off
 * @property {(name: string) => Promise<void>} audit runs axe-core and takes screenshots
 * @property {(label: string, done?: number) => Promise<void>} confirm confirms the open dialog
 */

const payload = String.raw`{"b":12345678901234567890,"2":1.10,"1":[],"b":{"text":"a, \"b\": {<b>}","list":[1e400,null]}}`;
const formatted = String.raw`{
  "b": 12345678901234567890,
  "2": 1.10,
  "1": [],
  "b": {
    "text": "a, \"b\": {<b>}",
    "list": [
      1e400,
      null
    ]
  }
}`;

/**
 * Runs in the browser. It indents random documents and returns those that differ from
 * what JSON.stringify prints.
 * @returns {Promise<string[]>}
 */
async function fuzzIndentation() {
  const { indentJSON } = await import("./page/json.js");
  let seed = 1;
  /** @type {(n: number) => number} */
  const below = (n) => (seed = (seed * 48271) % 2147483647) % n;
  /** @type {<T>(make: () => T) => T[]} */
  const some = (make) => Array.from({ length: below(4) }, make);
  const text = () => some(() => ['"', "\\", "{", "]", ",", ":", " ", "\n", "\u2028", "é", "😀"][below(11)]).join("");
  /** @type {(depth: number) => unknown} */
  const value = (depth) => [
    text, () => below(2000) / 8 - 100, () => null, () => true,
    () => some(() => value(depth - 1)), () => Object.fromEntries(some(() => [text(), value(depth - 1)])),
  ][below(depth > 0 ? 6 : 4)]();
  /** @type {(source: string) => string | undefined} */
  const indent = (source) => indentJSON(source)?.map((piece) => piece.text).join("");
  const documents = Array.from({ length: 2000 }, () => value(4));
  return [
    ...documents.filter((d) => indent(JSON.stringify(d, null, ["", "\t"][below(2)])) !== JSON.stringify(d, null, 2)).map((d) => JSON.stringify(d)),
    ...["", "{", '{"a":1,}', "<b>", "[".repeat(5000) + "]".repeat(5000)].filter((source) => indent(source) !== undefined),
  ];
}

/**
 * @param {Helpers} helpers
 * @returns {Record<string, () => Promise<void>>}
 */
module.exports = ({ currentPage, view, still, audit, confirm }) => {
  /** @type {(kind: string, name: string | RegExp) => import("playwright-core").Locator} */
  const role = (kind, name) => currentPage().getByRole(kind, { name }).first();
  /** @type {(text: string) => Promise<void>} */
  const see = (text) => currentPage().getByText(text).first().waitFor();
  /** @type {(topic: string, column: string) => Promise<string>} */
  const cell = (topic, column) => role("table", "Topics").getByRole("row", { name: topic }).locator(`[data-title="${column}"]`).innerText();
  /** @type {(type: string) => Promise<void>} */
  const write = async (type) => assert((await fetch(`${ORIGIN}/write?${new URLSearchParams({ type, payload })}`)).ok);
  /** @type {(type: string, generation: number) => Promise<void>} waits until that event is in the history */
  const delivered = async (type, generation) => {
    const address = `${ORIGIN}/busy/api/events?database=shop&state=delivered&type=${type}`;
    for (const end = Date.now() + 180_000; (await (await fetch(address)).json()).events[0]?.generation !== generation;) {
      assert(Date.now() < end, `${type} was not delivered`);
    }
  };
  const rows = () => role("table", "Events").locator("tbody tr");

  return {
    async "healthy topics and filled charts appear at the first visit"() {
      await currentPage().goto(`${ORIGIN}/busy/`);
      await still("Nothing is late, stuck or dead");
      await see("All relays, from the history");
      assert.deepEqual([await cell("orders", "Latency"), await cell("payments", "p99")], ["8ms", "40ms"]);
      assert.match(await cell("orders", "Throughput"), /^<?[\d.]+\/s$/); // its value depends on how long the earlier steps took
      const lines = await currentPage().locator("figure .line:not(.second)").evaluateAll((all) => all.map((line) => line.getBBox().width));
      assert.equal(lines.filter((width) => width > 200).length, 4, `the charts are 300 wide, their lines ${lines}`);
      await audit("busy");
      await role("link", "last 6 hours").click();
      await see("Delivered by this relay");
      await currentPage().goto(`${ORIGIN}/busy/#traffic?database=shop`);
      await view("Throughput and latency");
      assert.equal(await cell("payments", "Latency"), "40ms");
    },

    async "routes and brokers are shown without the password"() {
      await role("link", "Routes").click();
      await still("Routes and brokers");
      await see("nats://nats.example:4222");
      await role("table", "Routes").getByRole("row", { name: "{topic}" }).waitFor();
      assert(!(await currentPage().content()).includes(CANARY));
      await audit("routes");
    },

    async "the live list shows a new event first, and stands still while rows are selected"() {
      const page = currentPage();
      await role("link", "Events").click();
      await role("link", "Delivered 4,500").waitFor();
      await write("first");
      await delivered("first", 0);
      await page.getByLabel("Live").check();
      await rows().first().getByText("first").waitFor();
      await role("link", "Delivered 4,501").waitFor();
      await rows().nth(0).getByRole("checkbox").check();
      await see("1 selected (live updates paused)");
      await write("second");
      await delivered("second", 0);
      await rows().nth(2).getByRole("checkbox").check();
      await see("2 selected");
      assert.equal(await page.getByText("second").count(), 0);
      await page.getByLabel("Select all").check();
      await see("50 selected");
      await role("button", "Clear").click();
      await rows().first().getByText("second").waitFor();
      assert.equal(await page.locator(".select:checked").count(), 0);
    },

    async "selected events are replayed after a preview"() {
      const page = currentPage();
      for (const type of ["first", "second"]) await rows().filter({ hasText: type }).getByRole("checkbox").check();
      await see("2 selected");
      await audit("selection");
      await role("button", "Replay the selected events").click();
      await role("heading", "Replay 2 delivered events?").waitFor();
      await see("orders (2)");
      await audit("replay");
      await page.getByLabel("Your name").fill("ann");
      await confirm("Replay 2 delivered events", 2);
      await see("To replay a range");
    },

    async "a replay says that its period is longer than the history"() {
      const page = currentPage();
      await page.goto(`${ORIGIN}/busy/#events?state=delivered&topic=payments&since=30d`);
      await role("button", "Replay all that match").click();
      await see("may have expired");
      await page.keyboard.press("Escape");
      await page.goto(`${ORIGIN}/busy/#events?state=delivered`);
    },

    async "JSON is indented and nothing else changes"() {
      const page = currentPage();
      await delivered("first", 1);
      await delivered("second", 1);
      await page.reload();
      await rows().filter({ hasText: "first" }).getByRole("link").first().click();
      await see("Generation 1");
      await role("button", "Show payload").click();
      assert.equal(await page.locator("pre.json").textContent(), formatted);
      assert.equal(await page.locator("details pre").textContent(), payload);
      await audit("json");
      assert.deepEqual(await page.evaluate(fuzzIndentation), []);
    },

    async "without a history the page says so, and shows this relay's counts"() {
      await currentPage().goto(`${ORIGIN}/forgetful/`);
      await still("Nothing is late, stuck or dead");
      await see("No history is kept");
      assert.equal(await cell("orders", "Delivered"), "1");
      await audit("no-history");
      await role("link", "Events").click();
      await view("Delivered events");
      await see("cannot be replayed");
    },
  };
};
