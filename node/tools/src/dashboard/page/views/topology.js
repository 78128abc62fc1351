// The shards and their nodes, as cards or as a compact grid.

/**
 * The symbol and the description of each health state.
 * @type {Record<Health, [string, string]>}
 */
const HEALTH = {
  well: ["", "healthy"],
  loading: ["…", "loading"],
  silent: ["?", "unreachable"],
  suspected: ["!", "suspected down"],
  failed: ["✕", "failed"],
};

/**
 * The symbol and the description of each state in which a primary commits no writes.
 * @type {Record<string, [string, string] | undefined>}
 */
const SYNC_PROBLEMS = {
  starting: ["…", "forming sync set"],
  "too-few-replicas": ["!", "too few replicas"],
  "awaiting-promotion": ["!", "awaiting promotion"],
};

/** The number of nodes above which the grid is the default layout. */
const CARD_NODES_MAX = 18;
/** The number of nodes above which the search field and the layout switch appear. */
const SMALL_CLUSTER_NODES_MAX = 12;

class TopologyView {
  #panel;
  #cluster = new Cluster();
  #search = query("#find", HTMLInputElement);
  #layout = query("#layout", HTMLElement);
  #hasChosenLayout = false;
  /** The ID of the grid's node that has the pointer or the focus. */
  #pointed = "";
  /** @type {Rows<Shard>} */
  #cards = new Rows(query("#shards .cards", HTMLElement), (it) => it.number, () => this.#card());
  /** @type {Rows<Shard>} */
  #tiles = new Rows(query("#grid .tiles", HTMLElement), (it) => it.number, () => this.#tile());

  /** @param {Operations} [operations] Absent if the page cannot change the cluster. */
  constructor(operations) {
    this.#panel = new NodePanel(operations);
    this.buttonLabel = operations ? "Manage" : "Details";
    this.#search.addEventListener("input", () => this.update(this.#cluster));
    this.#layout.addEventListener("change", () => {
      this.#hasChosenLayout = true;
      this.update(this.#cluster);
    });
  }

  /** @param {Cluster} cluster */
  update(cluster) {
    this.#cluster = cluster;
    const hasOneShard = cluster.isStandalone || cluster.isSingleManagedShard;
    say(query("#shards-title", HTMLElement), hasOneShard ? "Nodes" : "Shards");
    const isSmall = cluster.nodes.size <= SMALL_CLUSTER_NODES_MAX;
    show(this.#search, !isSmall);
    show(this.#layout, !isSmall);
    if (!this.#hasChosenLayout || isSmall) {
      const layout = cluster.nodes.size > CARD_NODES_MAX ? "grid" : "cards";
      query(`#layout [value=${layout}]`, HTMLInputElement).checked = true;
    }
    const isGrid = query("#layout [value=grid]", HTMLInputElement).checked;
    const text = isSmall ? "" : this.#search.value.trim().toLowerCase();
    const shards = cluster.shards.filter(({ nodes }) => nodes.some((it) => isMatch(it, text)));
    this.#cards.update(isGrid ? [] : shards);
    this.#tiles.update(isGrid ? shards : []);
    show(query("#grid", HTMLElement), isGrid);
    this.#describePointed();
    this.#panel.update(cluster);
  }

  /** @returns {Row<Shard>} */
  #card() {
    const [name, slots, list] = [element("h3"), element("span", { class: "quiet" }), element("ul")];
    const card = element("article", {}, element("header", {}, name, slots), list);
    /** @type {Rows<ClusterNode>} */
    const rows = new Rows(list, ({ id }) => id, ({ id }) => this.#nodeRow(id));
    /** @param {Shard} shard */
    const update = (shard) => {
      const { isStandalone, isSingleManagedShard, refuses } = this.#cluster;
      const count = isSingleManagedShard ? "all keys" : plural(shard.slots, "slot", "slots");
      const served = isLost(shard) ? "not served" : refuses ? `${count}, cluster down` : count;
      mark(card, "class", isLost(shard) ? "lost" : undefined);
      card.style.setProperty("--hue", String(hueOf(shard.number)));
      say(name, isStandalone ? "Standalone server" : shardName(shard));
      mark(card, "aria-label", name.textContent ?? "");
      say(slots, isStandalone || !shard.number ? "" : shard.slots ? served : "no slots");
      mark(slots, "title", shard.owner ? `Slots ${ranges(shard.owner.slots, 20)}` : undefined);
      rows.update(primaryFirst(shard));
    };
    return { element: card, update };
  }

  /**
   * @param {string} id
   * @returns {Row<ClusterNode>}
   */
  #nodeRow(id) {
    const names = ["role", "address", "vote", "sync", "health", "more"];
    const spans = names.map((name) => element("span", { class: name }));
    const [role, address, vote, sync, health, more] = spans;
    const label = element("span", { class: "open" }, this.buttonLabel);
    const click = () => this.#panel.open(id, this.#cluster);
    const attributes = { type: "button", "aria-haspopup": "dialog", click };
    const status = element("span", { class: "status" }, vote, sync, health, more);
    const row = element("li", {}, element("button", attributes, role, address, status, label));
    /** @param {ClusterNode} node */
    const update = (node) => {
      const [symbol, condition] = conditionOf(node);
      mark(row, "class", nodeClasses(node));
      say(role, roleOf(node));
      say(address, node.name);
      say(vote, node.vote ?? "");
      show(vote, Boolean(node.vote));
      const isMember = node.sync?.state === "ok" || node.sync?.state === "member";
      say(sync, isMember ? "sync" : "");
      show(sync, isMember);
      say(health, symbol && `${symbol} ${condition}`);
      say(more, loadOf(node));
    };
    return { element: row, update };
  }

  /** @returns {Row<Shard>} */
  #tile() {
    const [name, list] = [element("span", { class: "quiet" }), element("div")];
    const tile = element("div", { role: "group" }, name, list);
    /** @type {Rows<ClusterNode>} */
    const cells = new Rows(list, ({ id }) => id, ({ id }) => this.#nodeCell(id));
    /** @param {Shard} shard */
    const update = (shard) => {
      mark(tile, "class", isLost(shard) ? "tile lost" : "tile");
      mark(tile, "aria-label", shardName(shard));
      say(name, shard.number ? String(shard.number) : "–");
      cells.update(primaryFirst(shard));
    };
    return { element: tile, update };
  }

  /**
   * @param {string} id
   * @returns {Row<ClusterNode>}
   */
  #nodeCell(id) {
    const point = () => {
      this.#pointed = id;
      this.#describePointed();
    };
    const click = () => this.#panel.open(id, this.#cluster);
    const cell = element("button", { type: "button", click, pointerenter: point, focus: point });
    /** @param {ClusterNode} node */
    const update = (node) => {
      const [symbol] = conditionOf(node);
      mark(cell, "class", `cell ${nodeClasses(node)}${symbol ? " unhealthy" : ""}`);
      mark(cell, "aria-label", summaryOf(node));
      say(cell, symbol || (node.isArbiter ? "A" : node.role === "primary" ? "P" : "R"));
    };
    return { element: cell, update };
  }

  #describePointed() {
    const node = this.#cluster.nodes.get(this.#pointed);
    const parts = node ? [summaryOf(node), loadOf(node)] : ["Select a node for its details."];
    say(query("#grid-text", HTMLElement), parts.filter(Boolean).join(" · "));
  }
}

/** @param {Shard} shard */
function shardName({ number, nodes }) {
  if (number) return `Shard ${number}`;
  return nodes.every(({ isArbiter }) => isArbiter) ? "Arbiters" : "No slots";
}

/** @param {Shard} shard */
function isLost({ owner }) {
  return owner !== null && !Cluster.serves(owner);
}

/** @param {Shard} shard */
function primaryFirst({ nodes, owner }) {
  /** @param {ClusterNode} node */
  const rank = (node) => (node === owner ? 0 : roleOf(node) === "primary" ? 1 : 2);
  return nodes.toSorted((one, other) => rank(one) - rank(other));
}

/** @param {ClusterNode} node */
function roleOf(node) {
  if (node.isArbiter) return "arbiter";
  const isReplaced = node.role === "primary" && !node.slots.length && !Cluster.answers(node);
  return isReplaced ? "replaced" : node.role;
}

/**
 * Returns the symbol and the description of a node's condition. A healthy node has no symbol.
 * @param {ClusterNode} node
 * @returns {[string, string]}
 */
function conditionOf({ health, connected, answers, slots, sync, isDraining, isRefusing }) {
  if (isRefusing) return ["!", "refuses clients"];
  if (health === "well" && connected === false) return ["!", "link down"];
  if (health === "well" && sync) {
    const problem = SYNC_PROBLEMS[sync.state];
    if (problem && slots.length) return problem;
    const isExcluded = sync.state === "not-member" && sync.members.length > 0;
    if (isExcluded && sync.is_eligible) return ["!", "not in sync set"];
  }
  // The node replies again, but its peers have not cleared the FAIL flag yet.
  if (health === "failed" && answers) return ["…", "recovering"];
  return health === "well" && isDraining ? ["↓", "draining"] : HEALTH[health];
}

/** @param {ClusterNode} node */
function summaryOf(node) {
  const parts = [roleOf(node), node.vote, conditionOf(node)[1]];
  return `${node.name}: ${parts.filter(Boolean).join(", ")}`;
}

/** @param {ClusterNode} node */
function nodeClasses(node) {
  const classes = [node.slots.length && "owner", !Cluster.answers(node) && "gone", node.health];
  return classes.filter(Boolean).join(" ");
}

/** @param {ClusterNode} node */
function loadOf(node) {
  const { rate, memory, lag, sync } = node;
  // With sync sets, "in sync" would suggest membership.
  const noLag = sync ? "" : "in sync";
  const parts = [
    sync?.commit_lag_ms && `commit lag ${duration(sync.commit_lag_ms * 1000)}`,
    rate !== undefined && `${short(rate)}/s`,
    memory !== undefined && bytes(memory),
    lag !== undefined && node.connected !== false && (lag ? `lag ${bytes(lag)}` : noLag),
  ];
  return Cluster.answers(node) ? parts.filter(Boolean).join(" · ") : "";
}

/**
 * @param {ClusterNode} node
 * @param {string} text The lowercase search text.
 */
function isMatch(node, text) {
  const description = `${node.address} ${summaryOf(node)}`;
  return node.id.startsWith(text) || description.toLowerCase().includes(text);
}
