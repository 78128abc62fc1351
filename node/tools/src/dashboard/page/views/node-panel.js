// The dialog with the details and the actions of one node.

class NodePanel {
  #operations;
  #dialog = query("#node", HTMLDialogElement);
  /** The ID of the displayed node. */
  #id = "";
  /** @type {Rows<[string, string]>} */
  #details = new Rows(query("#node dl", HTMLElement), ([name]) => name, detailRow);
  /** @type {Rows<MenuItem>} */
  #menu = new Rows(query("#node menu", HTMLElement), ({ name }) => name, (it) => this.#button(it));

  /** @param {Operations} [operations] Absent if the page cannot change the cluster. */
  constructor(operations) {
    this.#operations = operations;
    query("#node .head button", HTMLElement).addEventListener("click", () => this.#dialog.close());
  }

  /**
   * @param {string} id
   * @param {Cluster} cluster
   */
  open(id, cluster) {
    this.#id = id;
    this.#dialog.showModal();
    this.update(cluster);
  }

  /** @param {Cluster} cluster */
  update(cluster) {
    if (!this.#dialog.open) return;
    const node = cluster.nodes.get(this.#id);
    if (!node) return this.#dialog.close();
    say(query("#node h2", HTMLElement), node.name);
    this.#details.update(nodeDetails(node, cluster));
    this.#menu.update(this.#operations?.menuFor(node, cluster) ?? []);
  }

  /**
   * @param {MenuItem} item
   * @returns {Row<MenuItem>}
   */
  #button(item) {
    const click = () => {
      this.#dialog.close();
      item.start();
    };
    const button = element("button", { type: "button", click }, item.name);
    return { element: button, update: (current) => void (item = current) };
  }
}

/**
 * @param {[string, string]} detail
 * @returns {Row<[string, string]>}
 */
function detailRow([name]) {
  const value = element("dd");
  const row = element("div", {}, element("dt", {}, name), value);
  return { element: row, update: ([, text]) => say(value, text) };
}

/**
 * Returns the label and the text of each known property of a node.
 * @param {ClusterNode} node
 * @param {Cluster} cluster
 * @returns {[string, string][]}
 */
function nodeDetails(node, cluster) {
  /** @type {(value: number | undefined, format: (value: number) => string) => string} */
  const known = (value, format) => (value === undefined ? "" : format(value));
  const limit = node.memory_max ? ` of ${bytes(node.memory_max)}` : "";
  const isSharded = !cluster.isStandalone;
  const role = node.isArbiter ? "arbiter" : node.role;
  return Object.entries({
    Role: node.primary ? `replica of ${cluster.nameOf(node.primary)}` : role,
    Vote: node.vote ?? "",
    State: conditionOf(node)[1],
    Version: node.server ?? "",
    Slots: isSharded ? ranges(node.slots, 12) : "",
    "Replication lag": known(node.lag, bytes),
    ...(node.sync && syncDetails(node.sync, cluster)),
    Memory: known(node.memory, (used) => bytes(used) + limit),
    Keys: known(node.keys, number.format),
    Clients: known(node.clients, number.format),
    Commands: known(node.rate, (rate) => `${short(rate)}/s`),
    "Network in": known(node.input, (rate) => `${bytes(rate)}/s`),
    "Network out": known(node.output, (rate) => `${bytes(rate)}/s`),
    "Round trip": known(node.latency, duration),
    Address: node.name === node.address ? "" : node.address,
    "Node ID": isSharded && node.id !== node.address ? node.id : "",
  }).filter(([, text]) => text);
}

/**
 * Returns the text for each property of synchronous replication, by label.
 * @param {SyncStatus} sync
 * @param {Cluster} cluster
 * @returns {Record<string, string>}
 */
function syncDetails(sync, cluster) {
  const members = sync.members.map((id) => cluster.nameOf(id)).toSorted();
  const minimum = plural(sync.min_replicas, "replica", "replicas");
  return {
    "Sync replication": `${sync.is_optin ? "opt-in" : "on"}, at least ${minimum}`,
    "Sync state": sync.is_eligible ? sync.state : `${sync.state} (sync-eligible no)`,
    "Sync set": members.join(", ") || "none yet",
    "Commit lag": `${bytes(sync.commit_lag_bytes)}, ${number.format(sync.commit_lag_ms)} ms`,
    "Waiting clients": number.format(sync.held_clients),
  };
}
