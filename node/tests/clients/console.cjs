// Operates the dashboard's page in a browser.
//
// Usage: node console.cjs CHROMIUM SCENARIO URL [ARGUMENT...]
// NODE_PATH must name the directory that contains playwright-core.

const assert = require("node:assert");
const fs = require("node:fs");
const { main, withPage } = require("./browser.cjs");

const [program, scenario, url, ...args] = process.argv.slice(2);

const waitForText = (page, selector, hasText) =>
  page.locator(selector, { hasText }).first().waitFor();
const press = (scope, name) => scope.getByRole("button", { name, exact: true }).click();
const figure = (page, name, hasText, tone = "") =>
  waitForText(page, `#overview [aria-label=${name}]${tone}`, hasText);
const chart = (page, name) => page.getByRole("figure", { name, exact: true });

async function runPlan(page, step) {
  await press(page, "Show plan");
  await waitForText(page, ".plan li", step);
  await press(page, "Run plan");
}

/** Replaces the messages of a replay, and shows its end. */
async function replay(page, messages) {
  const file = new URL(url);
  const html = fs.readFileSync(file, "utf8");
  const recording = JSON.stringify({ scenario: "", messages });
  fs.writeFileSync(file, html.replace(/(?<=id="recording">)[^<]*/, recording));
  await page.reload();
  await page.keyboard.press("End");
}

/** Reloads a live page, which then receives `messages` in place of those from its server. */
async function feed(page, messages) {
  const body = messages.map((message) => `data: ${JSON.stringify(message)}\n\n`).join("");
  await page.unrouteAll();
  await page.route("**/feed*", (route) => route.fulfill({ contentType: "text/event-stream", body }));
  await page.reload();
}

/** Returns the actions in the details of the first node whose row contains `hasText`. */
async function actionsOf(page, hasText) {
  await page.locator("article button", { hasText }).first().click();
  const actions = await page.locator("#node menu button").allInnerTexts();
  await press(page, "Close");
  return actions;
}

/** Asserts that the overview comes first and shows its whole values, in windows of several widths. */
async function checkOverviewLayout(page) {
  const isClipped = (values) => values.some((value) => value.scrollWidth > value.clientWidth);
  for (const width of [1440, 1280, 1024, 830, 390]) {
    await page.setViewportSize({ width, height: 800 });
    assert.strictEqual(await page.evaluate("document.documentElement.scrollWidth"), width);
    assert.ok(!(await page.locator("#overview strong").evaluateAll(isClipped)), `at ${width}`);
    const overview = await page.locator("#overview").boundingBox();
    for (const selector of ["#findings", "#shards"]) {
      assert.ok(overview.y <= (await page.locator(selector).boundingBox()).y, `at ${width}`);
    }
  }
}

/** Returns a message with three shards of 1,000 keys. `down` maps node numbers to their health. */
function sixNodes(down) {
  const nodes = [0, 1, 2, 3, 4, 5].map((index) => ({
    id: `n${index}`,
    address: `10.0.0.${index}:6379`,
    ...(down[index] ? { health: down[index], answers: false } : { health: "well", keys: 1000 }),
    ...(index < 3
      ? { role: "primary", slots: [[index * 5000, index * 5000 + 4999]] }
      : { role: "replica", primary: `n${index - 3}` }),
  }));
  return { what: "nodes", at: 9000, nodes };
}

const SCENARIOS = {
  /**
   * Needs the recommended setup after a comparison, with nodes named db-0 to db-2. Takes the
   * primary's name, its memory limit in bytes, and the PIDs of both replicas to kill.
   */
  async recommended(page, primary, limit, ...replicas) {
    await waitForText(page, "#state-text", "Clients are served");
    await figure(page, "Clients", `ServedBy the primary ${primary}`, ".well");
    await figure(page, "Copies", /3 of 3 running3 copies found equal .* min ago/, ".well");
    await figure(page, "Memory", `MiB of ${Math.round(limit / 2 ** 20)} MiB`);
    await figure(page, "Replication", "AsynchronousA failover can lose recent writes");
    for (const name of ["db-0", "db-1", "db-2"]) {
      await waitForText(page, "article .address", name);
      await chart(page, "Memory").locator(".legend li", { hasText: name }).waitFor();
    }
    assert.doesNotMatch(await page.locator("main").innerText(), /slot|Add shard|Add replica|Rebalance/i);
    await waitForText(page, "#autopilot-hint", "shoal drain");
    assert.deepStrictEqual(await actionsOf(page, "primary"), ["Fail over…"]);
    assert.deepStrictEqual(await actionsOf(page, "replica"), ["Promote to primary…"]);
    await page.getByLabel("Nodes in the charts").selectOption({ label: primary });
    await chart(page, "Latency").getByText("p99.9").waitFor();
    await checkOverviewLayout(page);

    for (const pid of replicas) process.kill(Number(pid), "SIGKILL");
    await waitForText(page, "#state-text", "Clients are not served");
    await figure(page, "Clients", /Not served.*No majority.*Missing: db-\d/, ".error");
    await figure(page, "Copies", "1 of 3 running", ".warning");
    await waitForText(page, "#since", "2 of 3 voters down");
    assert.match(await page.locator("article .gone .address").allInnerTexts().then(String), /^db-\d,db-\d$/);
    assert.deepStrictEqual(await actionsOf(page, "replica"), []);
    await checkOverviewLayout(page);
  },

  /** Needs any dashboard of a cluster. Its messages are replaced. */
  async overview(page) {
    const served = (count) => ({ what: "cluster", at: 0, name: "shop", served: count });
    const overview = (fields) => ({ what: "overview", comparisons: {}, memory_problems: {}, refusing: [], ...fields });
    const withMemory = ({ nodes }) => ({
      what: "nodes",
      nodes: nodes.map((node, index) =>
        node.keys ? { ...node, memory: (90 + index) * 2 ** 20, memory_max: 100 * 2 ** 20 } : node),
    });
    const healthy = withMemory(sixNodes({}));
    const equal = (seconds) => ({ seconds_ago: seconds, copies: 2 });
    const managed = { what: "autopilot", state: "idle", names: { n4: "<i>db</i>" } };

    // A cache is at its limit without a problem. A sharded cluster keeps its slots and actions.
    const comparisons = { n0: equal(0), n1: equal(600), n2: equal(60) };
    await feed(page, [served(16384), healthy, managed, overview({ comparisons })]);
    await figure(page, "Clients", "By 3 primaries", ".well");
    await figure(page, "Copies", /2 of 2 per shard.*the oldest 10 min ago/, ".well");
    await figure(page, "Memory", "95% of the limit on 10.0.0.5:6379", ":not([class])");
    assert.ok(await page.locator("#slots").isVisible());
    assert.strictEqual(await page.locator("#cluster-actions button:visible").count(), 3);
    assert.ok((await actionsOf(page, "primary")).includes("Migrate slots…"));

    await feed(page, [
      served(16384),
      healthy,
      managed,
      { what: "findings", findings: [{ level: "error", title: "<b>full</b>", advice: "" }] },
      overview({ comparisons: { n0: { ...equal(0), problem: "error" } }, memory_problems: { n4: "error" } }),
    ]);
    await figure(page, "Clients", "Served, with errors<b>full</b>", ".warning");
    await figure(page, "Copies", "has found a difference", ".error");
    await figure(page, "Memory", "on <i>db</i>", ".error");
    assert.strictEqual(await page.locator("#overview :is(b, i)").count(), 0);
    await checkOverviewLayout(page);

    const degraded = withMemory(sixNodes({ 1: "failed" }));
    await feed(page, [served(10000), degraded, overview({ comparisons: { n0: equal(0) } })]);
    await figure(page, "Clients", "Partly served", ".error");
    await figure(page, "Copies", "1 of 2 in shard 2Found equal in 1 of 3 shards", ".warning");

    await feed(page, [served(16384), healthy, overview({ is_standby: true })]);
    await figure(page, "Clients", "Reads only");
    await figure(page, "Copies", "No comparison result");

    // Without a reply, the absence of a sync set does not show that replication is asynchronous.
    await feed(page, [served(0), sixNodes(Array(6).fill("silent"))]);
    await figure(page, "Copies", "0 of 2 per shard", ".error");
    await figure(page, "Replication", "Unknown");

    // A node that refuses the dashboard's password still has its copy.
    const refusing = overview({ refusing: ["n0"] });
    await feed(page, [served(0), sixNodes({ 0: "silent", 3: "suspected" }), refusing]);
    await figure(page, "Copies", "1 of 2 in shard 1", ".warning");
    await waitForText(page, "article .owner", "refuses clients");

    // One shard has failed over, and its autopilot is off.
    const [primary, , , replica] = healthy.nodes;
    const replaced = { id: "old", address: "10.0.0.9:6379", role: "primary", health: "failed", answers: false };
    const nodes = [{ ...primary, slots: [[0, 16383]] }, replica, replaced];
    await feed(page, [served(16384), { what: "nodes", nodes }, { ...managed, state: "off" }]);
    await figure(page, "Copies", "2 of 3 running", ".warning");
    assert.strictEqual(await page.locator("#cluster-actions button:visible").count(), 3);
  },

  /** Needs any replay. Its recording is replaced with the messages of a managed cluster. */
  async autopilot(page) {
    assert.ok(await page.locator("#autopilot").isHidden());
    const [detail, holder] = ["<b>no majority</b>", "<i>shoal rebalance</i>"];
    await replay(page, [
      sixNodes({}),
      {
        what: "autopilot", at: 9000, state: "waiting", leader: "n1", detail, lock_holder: holder,
        draining: ["n2"], names: { n2: "shoal-2" },
      },
      { what: "event", at: 9000, kind: "autopilot", nodes: ["n1"], text: `waiting: ${detail}` },
      { what: "event", at: 9000, kind: "lock", text: holder },
      { what: "event", at: 9000, kind: "lock" },
    ]);
    await waitForText(page, "#shards", "shoal-2");
    await waitForText(page, "#shards", "draining");
    await waitForText(page, "#autopilot", `Waiting: ${detail}`);
    await waitForText(page, "#autopilot", `Leader: 10.0.0.1:6379. Lock: held by ${holder}`);
    await waitForText(page, "#events", `The autopilot is waiting: ${detail}`);
    await waitForText(page, "#events", `The topology lock was taken by ${holder}`);
    await waitForText(page, "#events", "The topology lock was released");
    assert.strictEqual(await page.locator("aside :is(b, i)").count(), 0);
  },

  /** Needs any replay. Its recording is replaced with outages of a live cluster. */
  async outage(page) {
    const findings = Array.from({ length: 11 }, (_, index) => ({
      level: "error",
      title: `Problem ${index}`,
      advice: `${"A long explanation. ".repeat(12)}Remedy ${index}`,
    }));
    const migration = {
      name: "m",
      source: "n2",
      target: "n1",
      slots: [[0, 9]],
      state: "replicating",
      keys_done: 12719,
      keys_remaining: 0,
      keys_received: 0,
      bytes_done: 900,
      bytes_remaining: 0,
      elapsed: 75,
      stalled: 70,
    };
    const outage = [
      { what: "cluster", at: 0, name: "shop", served: 0 },
      { what: "inferred", at: 0, earliest: 0, latest: 900 },
      { what: "event", at: 0, kind: "recovered", nodes: ["n2"] },
      { what: "inferred", at: 1000, latest: 1000 },
      { what: "event", at: 1000, kind: "unserved", text: "0" },
      { what: "findings", at: 1000, findings },
      { what: "migrations", at: 1000, migrations: [migration] },
    ];
    await replay(page, [...outage, sixNodes({ 0: "suspected", 1: "suspected" })]);
    await waitForText(page, "#since", /for at least 8.00 s: no election .*2 of 3 primaries down/);
    await waitForText(page, "#totals .inexact", /keys \(estimated\)≈ 3.0k/);
    await waitForText(page, "#events .recovered", /^after \d/);
    await waitForText(page, "#events .unserved", /^before \d/);
    const stalled = page.locator("#activity .stalled");
    assert.match(await stalled.innerText(), /1 min 15 s[^]*, 0 received[^]*Stalled.* 1 min 10 s/);
    assert.strictEqual(await stalled.locator("progress").getAttribute("value"), "0.000");

    const isClipped = (it) => it.scrollHeight > it.clientHeight || it.scrollWidth > it.clientWidth;
    const top = async (selector) => (await page.locator(selector).boundingBox()).y;
    await page.getByText("Problem 10").click();
    for (const width of [1280, 390]) {
      await page.setViewportSize({ width, height: 800 });
      assert.strictEqual(await page.locator("#findings summary:visible").count(), 11);
      assert.strictEqual(await page.locator("#findings p:visible").count(), 4);
      for (const selector of ["#findings ul", "#since"]) {
        assert.ok(!(await page.locator(selector).evaluate(isClipped)), `${selector} at ${width}`);
      }
      assert.strictEqual(await page.evaluate("document.documentElement.scrollWidth"), width);
    }
    assert.ok((await top("#activity")) < (await top("#findings")));
    assert.ok((await top("#findings")) < (await top("#shards")));

    await replay(page, [...outage, sixNodes({ 0: "failed", 3: "failed" })]);
    await waitForText(page, "#since", "no election is possible without a running replica");
    await waitForText(page, "#totals .inexact", /keys \(1 shard unknown\)≥ 2.0k/);

    // Voters that are running can replace any number of primaries.
    const voters = ["n2", "n3", "n4"].map((id) => ({ id, health: "online" }));
    const electorate = { what: "voters", at: 1000, mode: "on", voters, arbiters: [] };
    const failed = { what: "event", at: 2000, kind: "failed", nodes: ["n0", "n1"] };
    await replay(page, [...outage, electorate, failed, sixNodes({ 0: "failed", 1: "failed" })]);
    await waitForText(page, "#since", "waiting for an election");

    await replay(page, [
      ...outage,
      sixNodes({}),
      { what: "inferred", at: 9000, earliest: 9000, latest: 9000 },
      { what: "event", at: 9000, kind: "served", text: "8000" },
    ]);
    await waitForText(page, "#events .served", "after an outage of at least 8.00 s");
    await waitForText(page, "#totals div:not(.inexact)", /^keys3.0k/);
  },

  /** Needs a shard with synchronous replication, and the PID of its only replica to kill. */
  async sync(page, pid) {
    await page.locator(".sync:visible").nth(1).waitFor();
    await figure(page, "Replication", "SynchronousWrites wait for the replicas");
    await page.locator("article button").first().click();
    await waitForText(page, "#node dd", "on, at least 1 replica");
    await press(page, "Close");
    process.kill(Number(pid), "SIGKILL");
    await waitForText(page, "article.lost", "too few replicas");
    await figure(page, "Replication", "too few replicas", ".warning");
    await page.getByText("waiting for a member of the sync set").waitFor();
  },

  /** Needs three shards whose slot migrations never complete, and the address of an empty node. */
  async operations(page, spare) {
    await press(page, "Add shard…");
    await page.getByLabel("Primary", { exact: true }).fill("<b>:x");
    await press(page, "Show plan");
    await page.locator("#dialog-answer.error").waitFor();
    await page.getByLabel("Primary", { exact: true }).fill(spare);
    await runPlan(page, `Join ${spare} to the cluster`);
    await waitForText(page, "#activity .done", "Rebalance to give it slots");

    for (const activity of ["operation", "migration"]) {
      await press(page, "Rebalance…");
      await runPlan(page, "Move 1365 slots");
      await waitForText(page, "#activity .running", "Step 1 of 3");
      await waitForText(page, "#activity .migration", `to ${spare}`);
      await press(page.locator(`#activity .${activity}`), "Cancel…");
      await press(page, `Cancel ${activity}`);
      await waitForText(page, "#activity .canceled", "Rebalance by slots");
      await page.locator("#activity .migration").waitFor({ state: "detached" });
    }

    await page.locator("article button", { hasText: spare }).click();
    await press(page, "Remove shard…");
    await runPlan(page, `Make all nodes forget ${spare}`);
    await waitForText(page, "#events li", `Removed the shard of ${spare}`);
    await page.locator("article", { hasText: spare }).waitFor({ state: "detached" });
  },

  /** Needs a read-only dashboard of a cluster with a slow log, and the PID of a primary to kill. */
  async monitoring(page, name, pid) {
    await waitForText(page, "#name", name);
    await waitForText(page, "#mode", "Read-only");
    await waitForText(page, "#commands td", "<i>key</i>");
    assert.strictEqual(await page.locator("#name *, #commands td *").count(), 0);
    const slowest = page.locator("#commands tbody tr").first();
    assert.match(await slowest.innerText(), /DEBUG SLEEP.*\d\d:\d\d:\d\d/);

    await page.locator("article button").first().click();
    await waitForText(page, "#node dd", "healthy");
    assert.strictEqual(await page.locator("#cluster-actions button, #node menu button").count(), 0);
    await press(page, "Close");

    const memory = chart(page, "Memory");
    await memory.locator(".legend li", { hasText: /[KM]iB/ }).nth(5).waitFor();
    assert.match(await memory.locator("text.time").first().textContent(), /^\d\d:\d\d$/);
    await page.getByLabel("Nodes in the charts").selectOption("total");
    await chart(page, "Latency").getByText("p99.9").waitFor();
    const response = page.waitForResponse(/range=3600/);
    await page.getByText("1 h", { exact: true }).click();
    assert.strictEqual((await (await response).json()).step, 20_000);
    assert.strictEqual(
      await page.evaluate("linePath([0, 1, 2, 3], [5, 6, null, 7])"),
      "M0.0 5.0h0L1.0 6.0M3.0 7.0h0",
    );

    const positions = () =>
      page.locator("#shards, #charts").evaluateAll((sections) =>
        sections.map((it) => it.offsetTop),
      );
    const before = await positions();
    process.kill(Number(pid), "SIGKILL");
    await page.locator("#findings li:is(.warning, .error)").first().waitFor();
    assert.deepStrictEqual(await positions(), before);
    await waitForText(page, "#events li", "promoted to primary");
    await page.locator("article li.gone:not(.owner):last-child").waitFor();
  },

  /** Needs a primary, a replica and an arbiter that are all voters. */
  async voters(page) {
    await waitForText(page, "article h3", "Arbiters");
    await waitForText(page, "article .vote", "voter");
    assert.strictEqual(await page.locator("article .vote", { hasText: "voter" }).count(), 3);
    await page.locator("article li", { hasText: "arbiter" }).getByRole("button").click();
    await waitForText(page, "#node dd", "arbiter");
    assert.doesNotMatch(await page.locator("#node menu").innerText(), /Add replica/);
  },

  /** Needs the dashboard of a standalone server. */
  async standalone(page) {
    await waitForText(page, "#state-text", "The primary is available");
    await waitForText(page, "article", "Standalone server");
    await figure(page, "Memory", "no limit");
    await chart(page, "Memory").locator(".legend li", { hasText: /[KM]iB/ }).waitFor();
    assert.doesNotMatch(await page.locator("body").innerText(), /slot|shard|Manage|Simulate/i);
  },

  /** Needs any replay. Its recording is replaced, because simulating 100 nodes takes too long. */
  async grid(page) {
    const id = (index) => `10.0.0.${index + 1}`;
    const nodes = Array.from({ length: 100 }, (_, index) => ({
      id: id(index),
      address: id(index),
      health: index === 0 ? "silent" : "well",
      ...(index < 50
        ? { role: "primary", slots: [[index * 327, index * 327 + 326]] }
        : { role: "replica", primary: id(index - 50) }),
    }));
    await replay(page, [{ what: "nodes", at: 0, nodes }]);
    await page.locator(".tile.lost").waitFor();
    assert.strictEqual(await page.locator(".tile.lost").count(), 1);
    assert.strictEqual(await page.locator(".tile button").count(), 100);
    const last = await page.locator(".tile").last().boundingBox();
    const player = await page.locator("#player").boundingBox();
    assert.ok(last.y + last.height < player.y, "the grid does not fit on the screen");
    await page.getByLabel("Find a node").fill("unreachable");
    assert.strictEqual(await page.locator(".tile").count(), 1);
    await page.locator(".tile .gone").click();
    await waitForText(page, "#node h2", "10.0.0.1");
  },
};

main(() => withPage(program, url, (page) => SCENARIOS[scenario](page, ...args)));
