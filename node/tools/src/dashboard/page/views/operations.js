// The forms that change the cluster. Each leads to a plan, which runs only after confirmation.

/** @typedef {{ name: string, start: () => void }} MenuItem */

class Operations {
  #dialog;

  /** @param {Dialog} dialog */
  constructor(dialog) {
    this.#dialog = dialog;
    const buttons = Object.entries({
      "Add shard…": () => this.#addShard(),
      "Add replica…": () => this.#addReplica(),
      "Rebalance…": () => this.#rebalance(),
    }).map(([name, click]) => element("button", { type: "button", click }, name));
    query("#cluster-actions", HTMLElement).append(...buttons);
  }

  /** @param {Cluster} cluster */
  update(cluster) {
    show(query("#cluster-actions", HTMLElement), allowsLayoutChanges(cluster));
    show(query("#autopilot-hint", HTMLElement), !allowsLayoutChanges(cluster));
  }

  /**
   * Returns the actions that apply to a node in its current state.
   * @param {ClusterNode} node
   * @param {Cluster} cluster
   * @returns {MenuItem[]}
   */
  menuFor(node, cluster) {
    const isUp = Cluster.answers(node);
    const primary = cluster.nodes.get(node.primary ?? "");
    const isPrimaryUp = Boolean(primary && Cluster.answers(primary));
    const others = [...cluster.nodes.values()].filter((it) => it !== node && Cluster.answers(it));
    const targets = others.filter(({ role, isArbiter }) => role === "primary" && !isArbiter);
    const hasReplica = others.some((other) => other.primary === node.id);
    const isPrimary = node.role === "primary";
    const canMigrate = isUp && node.slots.length > 0 && targets.length > 0;
    /** @type {[boolean, string, () => void][]} */
    const failovers = [
      [isUp && isPrimaryUp, "Promote to primary…", () => this.#failOver(node)],
      [isUp && !isPrimary && !isPrimaryUp, "Force failover…", () => this.#forceFailover(node)],
      [isUp && hasReplica, "Fail over…", () => this.#failOver(node)],
    ];
    /** @type {typeof failovers} */
    const layoutChanges = [
      [canMigrate, "Migrate slots…", () => this.#migrate(node, targets)],
      [isUp && isPrimary && !node.isArbiter, "Add replica…", () => this.#addReplica(node)],
      [true, "Replace…", () => this.#replace(node)],
      [isPrimary, "Remove shard…", () => this.#removeShard(node)],
    ];
    const items = allowsLayoutChanges(cluster) ? [...failovers, ...layoutChanges] : failovers;
    return items.filter(([applies]) => applies).map(([, name, start]) => ({ name, start }));
  }

  /** @param {OperationStatus} operation */
  cancelOperation({ id, title }) {
    const text = `${title} stops, and its running slot migration is canceled. Completed steps
      remain in effect.`;
    this.#confirmCancel("Cancel operation", text, "/cancel", { id });
  }

  /**
   * @param {Migration} migration
   * @param {Cluster} cluster
   */
  cancelMigration({ source }, cluster) {
    const text = `All running slot migrations from ${cluster.nameOf(source)} stop. Their slots and
      keys remain on that node.`;
    this.#confirmCancel("Cancel migration", text, "/cancel-migrations", { source });
  }

  /**
   * @param {string} title
   * @param {string} text
   * @param {string} path
   * @param {object} request
   */
  #confirmCancel(title, text, path, request) {
    const body = [element("p", {}, text)];
    const go = async () => void (await post(path, request));
    this.#dialog.ask({ title, body, verb: title, go, isDangerous: true, dismiss: "Keep running" });
  }

  /**
   * Displays a form, and then the plan for the action that `read` builds from the form's fields.
   * @param {string} title
   * @param {string} text
   * @param {Record<string, HTMLElement>} fields The inputs, by label.
   * @param {() => object} read
   */
  #form(title, text, fields, read, isDangerous = false) {
    const labels = Object.entries(fields).map(([name, input]) => element("label", {}, name, input));
    const go = async () => {
      const proposal = /** @type {Proposal} */ (await post("/plan", read()));
      return planQuestion(proposal, isDangerous);
    };
    this.#dialog.ask({ title, body: [element("p", {}, text), ...labels], verb: "Show plan", go });
  }

  #addShard() {
    const primary = addressInput();
    const replicas = element("input", { placeholder: "HOST:PORT, HOST:PORT" });
    const text = "Join running, empty nodes as a new shard. A rebalance then gives it slots.";
    this.#form("Add a shard", text, { Primary: primary, Replicas: replicas }, () => ({
      do: "add-shard",
      primary: primary.value.trim(),
      replicas: replicas.value.split(/[\s,]+/).filter(Boolean),
    }));
  }

  /** @param {ClusterNode} [primary] */
  #addReplica(primary) {
    const address = addressInput();
    const shard = primary?.name ?? "the shard with the fewest running nodes";
    const text = `Join a running, empty node as a replica of ${shard}. This starts a full resync.`;
    this.#form("Add a replica", text, { "New node": address }, () => ({
      do: "add-replica",
      address: address.value.trim(),
      primary: primary?.id,
    }));
  }

  #rebalance() {
    const options = ["slots", "keys", "memory"].map((name) => element("option", {}, name));
    const by = element("select", {}, ...options);
    const text = `Even out the shards with the least movement, and spread the primaries over the
      hosts.`;
    this.#form("Rebalance", text, { "Even out": by }, () => ({ do: "rebalance", by: by.value }));
  }

  /** @param {ClusterNode} node */
  #failOver(node) {
    const candidate = node.role === "replica" ? node.name : "The replica with the least lag";
    const text = `${candidate} becomes the primary. Writes pause briefly, and none are lost.`;
    this.#form("Manual failover", text, {}, () => ({ do: "hand-over", node: node.id }));
  }

  /** @param {ClusterNode} node */
  #forceFailover(node) {
    const text = `${node.name} becomes the primary without an election. Use this only if the old
      primary is stopped and the cluster cannot elect a replacement.`;
    this.#form("Forced failover", text, {}, () => ({ do: "force-failover", node: node.id }), true);
  }

  /**
   * @param {ClusterNode} node
   * @param {ClusterNode[]} targets
   */
  #migrate(node, targets) {
    const max = node.slots.reduce((sum, [first, last]) => sum + last - first + 1, 0);
    const value = Math.min(max, 100);
    const count = element("input", { type: "number", min: 1, max, value, required: true });
    const options = targets.map(({ id, name }) => element("option", { value: id }, name));
    const target = element("select", {}, ...options);
    const text = `Move some of the ${number.format(max)} slots of ${node.name}, with their keys,
      to another primary without downtime.`;
    const fields = { "Number of slots": count, "Target primary": target };
    this.#form("Migrate slots", text, fields, () => ({
      do: "move-slots",
      from: node.id,
      to: target.value,
      slots: count.valueAsNumber,
    }));
  }

  /** @param {ClusterNode} node */
  #replace(node) {
    const [address, force] = [addressInput(), element("input", { type: "checkbox" })];
    const isLost = node.slots.length > 0 && !Cluster.answers(node);
    const fields = { "New node": address, ...(isLost && { "Force, accepting data loss": force }) };
    const text = `A running, empty node takes the role of ${node.name}, which leaves the
      cluster.`;
    const read = () => ({
      do: "replace",
      node: node.id,
      address: address.value.trim(),
      force: force.checked,
    });
    this.#form("Replace a node", text, fields, read, true);
  }

  /** @param {ClusterNode} node */
  #removeShard(node) {
    const text = `The slots of ${node.name} move to the other shards. The primary and its
      replicas then leave the cluster.`;
    this.#form("Remove a shard", text, {}, () => ({ do: "remove-shard", node: node.id }), true);
  }
}

/**
 * Returns whether the page offers to change the members and the slots. An autopilot that keeps one
 * shard assigns new nodes by itself, and would revert such changes.
 * @param {Cluster} cluster
 */
function allowsLayoutChanges({ isSingleManagedShard, autopilot }) {
  return !isSingleManagedShard || autopilot?.state === "off";
}

function addressInput() {
  return element("input", { placeholder: "HOST:PORT", required: true, spellcheck: "false" });
}

/**
 * Returns the question that displays a plan and starts it on confirmation.
 * @param {Proposal} proposal
 * @param {boolean} isDangerous
 * @returns {Question}
 */
function planQuestion({ id, title, steps, warnings }, isDangerous) {
  const length = plural(steps.length, "step", "steps");
  const body = [
    element("p", {}, `Nothing has changed yet. The plan has ${length}:`),
    element("ol", { class: "plan", tabindex: 0 }, ...steps.map((step) => element("li", {}, step))),
    ...warnings.map((text) => element("p", { class: "warning" }, `Warning: ${text}`)),
  ];
  const go = async () => {
    await post("/start", { id });
    query("#activity-anchor", HTMLElement).scrollIntoView({ block: "nearest" });
  };
  // A plan holds the topology lock of a managed cluster until it is discarded or expires.
  const abandon = () => void post("/discard", { id }).catch(() => {});
  return { title, body, verb: "Run plan", go, abandon, wide: true, isDangerous };
}
