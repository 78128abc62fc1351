// Plays the page of a simulated run as a person would: looks, goes back and forth, and plays it to its end.
//
// usage: node recording.cjs CHROMIUM PAGE OUTAGE    (NODE_PATH names the folder that holds playwright-core)
// OUTAGE is for how long some slot was not served, as the simulator printed it. The first of six nodes is killed.

const assert = require("node:assert");
const { pathToFileURL } = require("node:url");
const { main, withPage } = require("./browser.cjs");

const [program, file, outage] = process.argv.slice(2);

main(() =>
  withPage(program, pathToFileURL(file).href, async (page) => {
    const state = page.locator("#state-text");
    const events = page.locator("#events ol");
    const first = page.locator("article", { hasText: "Shard 1" });
    const says = (where, text) => where.filter({ hasText: text }).waitFor();

    // It begins before anything happens, and waits for whoever wants no motion.
    await says(state, "All slots are served");
    assert.strictEqual(await page.locator("article").count(), 3);
    assert.strictEqual(await page.locator("#play").getAttribute("aria-label"), "Play");

    await page.getByText("The scenario of this run").click();
    await page.locator("#scenario pre", { hasText: "until served" }).waitFor();

    // From event to event, until the node is dead.
    for (let steps = 0; !(await state.textContent()).includes("not served"); steps += 1) {
      assert.ok(steps < 10, "the page never showed an outage");
      await page.keyboard.press("ArrowRight");
      await page.evaluate(() => new Promise(requestAnimationFrame));
    }
    await says(first, "not served");
    await says(first, /10\.0\.0\.1\s*\? unreachable/);
    // What an operator has said stays text.
    await says(events, "</script><b>bold</b>");
    assert.strictEqual(await page.locator("#events ol p b").count(), 0);

    // The end: who was elected, by whom, and how long it took.
    await page.keyboard.press("End");
    await says(state, "All slots are served");
    await says(events, `after an outage of ${outage}`);
    await says(events, "10.0.0.4 started an election");
    await says(events, /2 votes received\s*10\.0\.0\.[23], 10\.0\.0\.[23]/);
    await says(first, /primary\s*10\.0\.0\.4/);

    // Back to the kill: what comes later is not known any more.
    await events.locator("li.done", { hasText: "kill 1" }).locator("button").click();
    await says(state, "are not served");
    await says(first, /primary\s*10\.0\.0\.1/);
    assert.strictEqual(await events.locator("li.promoted").count(), 0);

    // From here it plays by itself until all is well.
    await page.locator("#speed").selectOption("10");
    await page.locator("#play").click();
    await says(events, "Cluster is healthy");
    await says(state, "All slots are served");
  }),
);
