// What is wrong and what to do about it, and the line at the top that says how the cluster is.

const LEVELS = { error: ["✕", "Error"], warning: ["!", "Warning"], note: ["i", "Note"] };

const servedText = ({ isStandalone }) => (isStandalone ? "The primary is available" : "All slots are served");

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
        const row = element("li", {}, sign, element("div", {}, level, title, advice));
        const update = (finding) => {
          const [shape, word] = LEVELS[finding.level] ?? LEVELS.note;
          mark(row, "class", finding.level);
          say(sign, shape);
          say(level, `${word}: `);
          say(title, finding.title);
          say(advice, finding.advice);
        };
        return { element: row, update };
      },
    );
  }

  update(cluster) {
    const count = cluster.findings.filter(({ level }) => level !== "note").length;
    say(byId("findings-title"), count ? `Problems (${count})` : cluster.findings.length ? "Notes" : "Problems");
    this.rows.update(cluster.findings);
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
    const missing = cluster.isStandalone ? "The primary is unavailable" : `${number.format(SLOTS - served)} of ${number.format(SLOTS)} slots are not served`;
    if (known) say(byId("state-text"), whole ? servedText(cluster) : missing);
    else if (!connected) say(byId("state-text"), "Disconnected from the dashboard server: showing the last known state");
    say(byId("since"), known && !whole && cluster.outage && !cluster.isStandalone ? stageOf(cluster, at) : "");

    const all = [...nodes.values()];
    const sum = (field) => all.reduce((sum, node) => sum + (node[field] ?? 0), 0);
    const told = (field) => all.some((node) => node[field] !== undefined);
    const unwell = all.filter((node) => node.health !== "well").length;
    this.#total("nodes", all.length ? String(all.length) : "");
    this.#total("unhealthy", unwell ? String(unwell) : "");
    this.#total("ops/sec", told("rate") ? short(cluster.rate) : "");
    this.#total("keys", told("keys") ? short(all.reduce((sum, node) => sum + (node.role === "primary" ? node.keys ?? 0 : 0), 0)) : "");
    this.#total("memory", told("memory") ? bytes(sum("memory")) : "");
  }

  #total(name, value) {
    let entry = this.#totals.get(name);
    if (!entry) {
      const text = element("dd");
      entry = { text, element: element("div", {}, element("dt", {}, name), text) };
      this.#totals.set(name, entry);
      byId("totals").append(entry.element);
    }
    say(entry.text, value);
    show(entry.element, value !== "");
  }
}

/** For how long clients have missed slots, and what is waited for. */
function stageOf(cluster, at) {
  const { begin, isLonger } = cluster.outage;
  const steps = cluster.stepsBetween(begin, Infinity);
  const waiting = cluster.shards.filter(({ owner }) => owner && !Cluster.answers(owner)).length;
  const time = elapsed(Math.max(0, at - begin), isLonger);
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
