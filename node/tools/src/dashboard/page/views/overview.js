// The four figures at the top of a live page: service, copies, memory and replication mode.

/**
 * @typedef {object} Figure
 * @property {string} value
 * @property {string} detail
 * @property {"well" | "warning" | "error"} [tone] Absent if the figure is neither good nor bad.
 * @property {number} [fraction] The filled share of the figure's meter, if it has one.
 */

/** @type {Figure} */
const UNKNOWN_FIGURE = { value: "Unknown", detail: "No node reports it" };
const TONE_SIGNS = { well: "✓", warning: "!", error: "✕" };

class OverviewView {
  #tiles = Object.entries({
    Clients: serviceFigure,
    Copies: copiesFigure,
    Memory: memoryFigure,
    Replication: replicationFigure,
  }).map(([title, describe]) => ({ describe, tile: figureTile(title) }));
  #section = query("#overview", HTMLElement);

  constructor() {
    this.#section.append(...this.#tiles.map(({ tile }) => tile.element));
    show(this.#section, true);
  }

  /** @param {Cluster} cluster */
  update(cluster) {
    for (const { describe, tile } of this.#tiles) tile.update(describe(cluster));
  }
}

/**
 * @param {string} title
 * @returns {Row<Figure>}
 */
function figureTile(title) {
  const sign = element("span", { class: "sign", "aria-hidden": "true" });
  const value = element("span");
  const detail = element("p", { class: "quiet" });
  const meter = element("progress", { "aria-hidden": "true", hidden: true });
  const parts = [element("h2", {}, title), meter, element("strong", {}, sign, value), detail];
  const tile = element("div", { role: "group", "aria-label": title }, ...parts);
  /** @param {Figure} figure */
  const update = (figure) => {
    mark(tile, "class", figure.tone);
    say(sign, figure.tone ? TONE_SIGNS[figure.tone] : "");
    say(value, figure.value);
    say(detail, figure.detail);
    mark(detail, "title", figure.detail);
    mark(meter, "value", figure.fraction?.toFixed(3));
    show(meter, figure.fraction !== undefined);
  };
  return { element: tile, update };
}

/**
 * Describes whether clients are served. A node that serves its slots can still reject writes, so
 * any error of the health checks qualifies the answer.
 * @param {Cluster} cluster
 * @returns {Figure}
 */
function serviceFigure(cluster) {
  const { served, findings, overview } = cluster;
  if (served === null) return UNKNOWN_FIGURE;
  const error = findings.find(({ level }) => level === "error")?.title;
  if (served < SLOTS) {
    const value = served ? "Partly served" : "Not served";
    return { value, detail: error ?? "Checking the cause", tone: "error" };
  }
  if (error) return { value: "Served, with errors", detail: error, tone: "warning" };
  if (overview.is_standby) return { value: "Reads only", detail: "The cluster is a standby" };
  const owners = cluster.shards.flatMap(({ owner }) => owner ?? []);
  const primaries = owners.length === 1 ? `the primary ${owners[0].name}` : `${owners.length} primaries`;
  return { value: "Served", detail: `By ${primaries}`, tone: "well" };
}

/**
 * Describes the running copies of the shard that has the fewest, and the comparisons of all shards.
 * @param {Cluster} cluster
 * @returns {Figure}
 */
function copiesFigure(cluster) {
  const shards = cluster.shards.filter(({ owner }) => owner);
  if (!shards.length) return UNKNOWN_FIGURE;
  // A failed primary that was replaced has left its shard, but is a missing copy of the only one.
  const replaced = cluster.shards.filter(({ owner }) => !owner).flatMap(({ nodes }) => nodes)
    .filter((node) => roleOf(node) === "replaced");
  const counts = shards.map((shard) => ({
    number: shard.number,
    running: runningCopies(shard),
    total: shard.nodes.length + (shards.length === 1 ? replaced.length : 0),
  }));
  const [fewest] = counts.toSorted((one, other) => one.running - other.running || other.total - one.total);
  const isEven = counts.every(({ running, total }) => running === fewest.running && total === fewest.total);
  const place = shards.length === 1 ? "running" : isEven ? "per shard" : `in shard ${fewest.number}`;
  const comparisons = shards.map(({ owner }) => cluster.overview.comparisons[owner?.id ?? ""] ?? {});
  const problems = comparisons.flatMap(({ problem }) => problem ?? []);
  const isReduced = fewest.running < 2 || counts.some(({ running, total }) => running < total);
  const isError = !fewest.running || problems.includes("error");
  return {
    value: `${fewest.running} of ${fewest.total} ${place}`,
    detail: problems.length ? "A comparison has found a difference" : comparisonText(comparisons),
    tone: isError ? "error" : isReduced || problems.length ? "warning" : "well",
  };
}

/**
 * Returns the number of a shard's nodes that serve or refuse clients. While the primary serves
 * them, a replica counts only if it is connected.
 * @param {Shard} shard
 */
function runningCopies({ nodes, owner }) {
  const isOwnerUp = owner !== null && Cluster.answers(owner);
  const running = nodes.filter((node) => Cluster.answers(node) || node.isRefusing);
  return running.filter((node) => !isOwnerUp || node.connected !== false).length;
}

/** @param {Comparison[]} comparisons One for each shard. */
function comparisonText(comparisons) {
  const ages = comparisons.flatMap(({ seconds_ago: age }) => age ?? []);
  if (!ages.length) return "No comparison result";
  if (ages.length < comparisons.length) {
    return `Found equal in ${ages.length} of ${comparisons.length} shards`;
  }
  const minutes = Math.floor(Math.max(...ages) / 60);
  const age = minutes < 120 ? `${minutes || "under 1"} min` : `${Math.floor(minutes / 60)} h`;
  if (comparisons.length > 1) return `Found equal in each shard, the oldest ${age} ago`;
  return `${comparisons[0].copies} copies found equal ${age} ago`;
}

/**
 * Describes the node with the worst memory problem, or else the one that is closest to its limit.
 * @param {Cluster} cluster
 * @returns {Figure}
 */
function memoryFigure({ nodes, overview }) {
  const usages = [...nodes.values()].flatMap(({ id, name, memory, memory_max: limit, isArbiter }) => {
    if (memory === undefined || isArbiter) return [];
    const problem = overview.memory_problems[id];
    const severity = problem === "error" ? 2 : problem ? 1 : 0;
    return { name, memory, limit, problem, severity, fraction: limit ? memory / limit : 0 };
  });
  usages.sort((one, other) =>
    other.severity - one.severity || other.fraction - one.fraction || other.memory - one.memory);
  if (!usages.length) return UNKNOWN_FIGURE;
  const [{ name, memory, limit, problem, fraction }] = usages;
  const place = usages.length > 1 ? `${name}, the fullest node` : name;
  if (!limit) return { value: `${bytes(memory)}, no limit`, detail: `On ${place}` };
  return {
    value: `${bytes(memory)} of ${bytes(limit)}`,
    detail: `${Math.floor(fraction * 100)}% of the limit on ${place}`,
    tone: problem,
    fraction,
  };
}

/**
 * Describes the replication mode of each shard's primary, or of a replica while that is down.
 * @param {Cluster} cluster
 * @returns {Figure}
 */
function replicationFigure({ shards }) {
  const statuses = shards.filter(({ owner }) => owner).flatMap((shard) => {
    const reporter = primaryFirst(shard).find(({ memory }) => memory !== undefined);
    return reporter ? [reporter.sync] : [];
  });
  if (!statuses.length) return UNKNOWN_FIGURE;
  const modes = new Set(statuses.map((sync) => sync?.is_optin));
  if (modes.size > 1) return { value: "Mixed", detail: "The primaries use different modes", tone: "warning" };
  const [first] = statuses;
  if (!first) return { value: "Asynchronous", detail: "A failover can lose recent writes" };
  const value = first.is_optin ? "Synchronous, opt-in" : "Synchronous";
  const [problem] = statuses.flatMap((sync) => SYNC_PROBLEMS[sync?.state ?? ""]?.[1] ?? []);
  if (problem) return { value, detail: `Commits no writes: ${problem}`, tone: "warning" };
  const writes = first.is_optin ? "Writes that opt in" : "Writes";
  return { value, detail: `${writes} wait for the replicas` };
}
