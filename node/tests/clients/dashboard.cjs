// Watches a failover on the page of `shoal local`, as somebody would who kills a primary in another terminal, and rehearses one.
//
// usage: node dashboard.cjs CHROMIUM URL PID ADDRESS    (NODE_PATH names the folder that holds playwright-core)
// PID is the process of the first primary of six nodes, ADDRESS is where it listens. The other nodes have the next ports, and
// `cluster-replica-no-failover yes`: the outage lasts until the page has shown it, however slow the browser is.

const assert = require("node:assert");
const { once } = require("node:events");
const { connect } = require("node:net");
const { main, withPage } = require("./browser.cjs");

const [program, url, pid, address] = process.argv.slice(2);

async function allowFailovers() {
  const [host, port] = address.split(":");
  for (let offset = 1; offset < 6; offset += 1) {
    const socket = connect(Number(port) + offset, host);
    socket.write("CONFIG SET cluster-replica-no-failover no\r\n");
    const [reply] = await once(socket, "data");
    socket.destroy();
    assert.strictEqual(String(reply), "+OK\r\n");
  }
}

async function aFailoverCanBeRead(page) {
  const state = page.locator("#state-text");
  const events = page.locator("#events ol");
  const shard = page.locator("article", { hasText: address });
  const says = (where, text) => where.filter({ hasText: text }).waitFor();
  await says(state, "All slots are served");
  assert.strictEqual(await page.locator("article").count(), 3);
  assert.strictEqual(await shard.locator("li.owner", { hasText: address }).count(), 1);

  const killed = performance.now();
  process.kill(Number(pid), "SIGKILL");
  await says(state, "slots are not served");
  console.log(`the page shows it after ${Math.round(performance.now() - killed)} ms`);
  await says(shard, "not served");

  await says(events, `${address} marked as failed`);
  await allowFailovers();
  await says(events, /started an election\s*\d votes? received/);
  await says(events, "promoted to primary");
  await says(events, /All slots are served again after an outage of (at least )?\d+\.\d\d s/);
  await says(state, "All slots are served");
  // Another node has its place, and what is wrong now is said with what to do about it.
  await shard.locator("li.owner:not(.gone)").waitFor();
  assert.strictEqual(await shard.locator("li.owner", { hasText: address }).count(), 0);
  await page.locator("#findings li", { hasText: address }).first().waitFor();
}

/** A scenario is picked and changed, and its run opens as a page of its own. */
async function aFailureIsRehearsed(page) {
  await page.getByRole("button", { name: "Simulate a failure…" }).click();
  await page.getByLabel("Failure type").selectOption("kill-one");
  const scenario = page.getByLabel("Scenario definition");
  assert.match(await scenario.inputValue(), /^nodes 6$/m);
  await scenario.fill("nodes 6\nexplode 1\n");
  await page.getByRole("button", { name: "Run simulation" }).click();
  await page.getByText('line 2: unknown word "explode"').waitFor();

  await scenario.fill("nodes 8\nprimaries 4\nquiet 1s\nkill 2\nuntil served\n");
  await page.getByRole("button", { name: "Run simulation" }).click();
  const link = page.getByRole("link", { name: "Open the replay" });
  await link.waitFor();
  const opened = page.waitForEvent("popup");
  await link.click();
  const run = await opened;
  await run.locator("#name", { hasText: "8 simulated nodes" }).waitFor();
  await run.keyboard.press("End");
  await run.locator("#events li", { hasText: "10.0.0.6 promoted to primary" }).waitFor();
}

main(() =>
  withPage(program, url, async (page) => {
    await aFailoverCanBeRead(page);
    await aFailureIsRehearsed(page);
  }),
);
