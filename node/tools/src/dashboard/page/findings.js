// What is wrong and what to do about it, and the line at the top that says how the cluster is.

const LEVELS = { error: ["✕", "Error"], warning: ["!", "Warning"], note: ["i", "Note"] };

const servedText = ({ isStandalone, isSingleManagedShard }) =>
  isStandalone ? "The primary is available" : isSingleManagedShard ? "Clients are served" : "All slots are served";

/** Returns the text for an outage, or `undefined` if the number of slots describes it better. */
const unservedText = ({ isStandalone, isSingleManagedShard }) =>
  isStandalone ? "The primary is unavailable" : isSingleManagedShard ? "Clients are not served" : undefined;

/** The number of problems whose remedy is expanded until the user chooses otherwise. */
const REMEDIES_SHOWN = 3;

class FindingsView {
  constructor() {
    this.section = byId("findings");
    this.rows = new Rows(
      this.section.querySelector("ul"),
      (finding) => `${finding.level} ${finding.title}`,
      () => {
        const sign = element("span", { class: "sign", "aria-hidden": "true" });
        const level = element("span", { class: "unseen" });
        const [title, advice] = [element("strong"), element("p")];
        let isChosen = false;
        const summary = element("summary", { click: () => (isChosen = true) }, level, title);
        const details = element("details", {}, summary, advice);
        const row = element("li", {}, sign, details);
        const update = (finding) => {
          const [shape, word] = LEVELS[finding.level] ?? LEVELS.note;
          mark(row, "class", finding.level);
          say(sign, shape);
          say(level, `${word}: `);
          say(title, finding.title);
          say(advice, finding.advice);
          if (!isChosen) details.open = finding.rank < REMEDIES_SHOWN;
        };
        return { element: row, update };
      },
    );
  }

  update(cluster) {
    const count = cluster.findings.filter(({ level }) => level !== "note").length;
    say(byId("findings-title"), count ? `Problems (${count})` : cluster.findings.length ? "Notes" : "Problems");
    // The first findings arrive only after the requests to a failed node have timed out.
    const isUnwell = [...cluster.nodes.values()].some(({ health }) => health !== "well");
    this.section.classList.toggle("checking", isUnwell && !cluster.simulated);
    this.rows.update(cluster.findings.map((finding, rank) => ({ ...finding, rank })));
  }
}

class StateView {
  #totals = new Map();

  /** `connected` is false while nobody tells how the cluster is. */
  update(cluster, at, connected) {
    const { nodes, served } = cluster;
    if (cluster.name) {
      say(byId("name"), cluster.name);
      if (document.title !== cluster.name) document.title = cluster.name;
    }
    const known = served !== null && connected;
    const whole = served === SLOTS;
    mark(byId("state"), "class", !known ? undefined : whole ? "well" : "error");
    say(byId("state").querySelector(".sign"), !known ? "" : whole ? "✓" : "✕");
    const missing = unservedText(cluster) ?? `${number.format(SLOTS - served)} of ${number.format(SLOTS)} slots are not served`;
    if (known) say(byId("state-text"), whole ? servedText(cluster) : missing);
    else if (!connected) say(byId("state-text"), "Disconnected from the dashboard server: showing the last known state");
    const isDown = known && !whole && !cluster.isStandalone;
    const obstacle = isDown ? electionObstacle(cluster) : "";
    say(byId("since"), isDown && cluster.outage ? stageOf(cluster, at, obstacle) : obstacle);
    mark(byId("since"), "class", obstacle ? "blocked" : undefined);

    const all = [...nodes.values()];
    const sum = (field) => all.reduce((sum, node) => sum + (node[field] ?? 0), 0);
    const told = (field) => all.some((node) => node[field] !== undefined);
    const unwell = all.filter((node) => node.health !== "well").length;
    this.#total("nodes", all.length ? String(all.length) : "");
    this.#total("unhealthy", unwell ? String(unwell) : "");
    this.#total("ops/sec", told("rate") ? short(cluster.rate) : "");
    this.#total("keys", ...(told("keys") ? keyTotal(cluster) : [""]));
    this.#total("memory", told("memory") ? bytes(sum("memory")) : "");
  }

  #total(name, value, remark) {
    let entry = this.#totals.get(name);
    if (!entry) {
      const [label, text] = [element("dt"), element("dd")];
      entry = { label, text, element: element("div", {}, label, text) };
      this.#totals.set(name, entry);
      byId("totals").append(entry.element);
    }
    say(entry.label, remark ? `${name} (${remark})` : name);
    mark(entry.element, "class", remark && "inexact");
    say(entry.text, value);
    show(entry.element, value !== "");
  }
}

/**
 * Returns the number of keys in the cluster as text, and a remark if it is not exact. A shard whose
 * primary reports no keys is counted from a replica, so that an outage does not look like data loss.
 */
function keyTotal({ shards }) {
  const reports = ({ keys, health }) => keys !== undefined && health !== "loading";
  let [total, estimated, unknown] = [0, 0, 0];
  for (const { owner, nodes } of shards) {
    if (!owner) continue;
    const sources = reports(owner) ? [owner] : nodes.filter(reports);
    total += Math.max(0, ...sources.map(({ keys }) => keys));
    if (!sources.length) unknown += 1;
    else if (!reports(owner)) estimated += 1;
  }
  if (unknown) return [`≥ ${short(total)}`, `${plural(unknown, "shard", "shards")} unknown`];
  return estimated ? [`≈ ${short(total)}`, "estimated"] : [short(total)];
}

/** Returns the reason why no replica can be elected, or an empty string if one can. */
function electionObstacle({ nodes, shards, voters }) {
  // A node that only the dashboard cannot reach may still vote.
  const isDown = (node) => ["suspected", "failed"].includes(node?.health) && node.answers !== true;
  const owners = shards.map(({ owner }) => owner).filter(Boolean);
  const [electorate, lost] =
    voters.mode === "on"
      ? ["voters", voters.voters.map(({ id, health }) => health !== "online" || isDown(nodes.get(id)))]
      : ["primaries", owners.map(isDown)];
  const count = lost.filter(Boolean).length;
  if (count && 2 * count >= lost.length) {
    return `no election is possible without a majority (${count} of ${lost.length} ${electorate} down)`;
  }
  const waiting = shards.filter(({ owner }) => isDown(owner));
  const hasCandidate = (shard) => shard.nodes.some((node) => node.role === "replica" && !isDown(node));
  return waiting.length && !waiting.some(hasCandidate) ? "no election is possible without a running replica" : "";
}

/** For how long clients have missed slots, and what is waited for. */
function stageOf(cluster, at, obstacle) {
  const { begin, isLonger } = cluster.outage;
  const steps = cluster.stepsBetween(begin, Infinity);
  const waiting = cluster.shards.filter(({ owner }) => owner && !Cluster.answers(owner)).length;
  const time = elapsed(Math.max(0, at - begin), isLonger);
  if (obstacle) return `for ${time}: ${obstacle}`;
  if (!waiting && cluster.shards.some(({ owner }) => owner && Cluster.lacksSyncSet(owner))) {
    return `for ${time}: waiting for a member of the sync set`;
  }
  const waits = steps.promoted
    ? waiting
      ? `${plural(waiting, "shard is", "shards are")} waiting for failover`
      : "replica promoted, waiting for the other nodes to update"
    : steps.stands
      ? "election in progress"
      : steps.failed
        ? "marked as failed, waiting for an election"
        : steps.suspected
          ? "suspected down, waiting for a majority to agree"
          : "failure not detected yet";
  return `for ${time}: ${waits}`;
}
