// Who is there: a card for each shard, a row for each node, and what else is known of a node once somebody asks.

/** A sign and a word for how a node is. */
const HEALTH = {
  well: ["", "healthy"],
  loading: ["…", "loading"],
  silent: ["?", "unreachable"],
  suspected: ["!", "suspected down"],
  failed: ["✕", "failed"],
};

class ShardsView {
  #open = new Set();
  #cluster = null;

  /** `actions` is what can be done to a node, if anything can. */
  constructor(actions) {
    this.actions = actions;
    this.find = byId("find");
    this.find.addEventListener("input", () => this.update(this.#cluster));
    this.cards = new Rows(
      document.querySelector("#shards .cards"),
      (shard) => shard.number,
      () => this.#card(),
    );
  }

  update(cluster) {
    this.#cluster = cluster;
    show(this.find, cluster.nodes.size > 12);
    const sought = this.find.value.trim().toLowerCase();
    const matches = (node) => node.address.toLowerCase().includes(sought) || node.id.startsWith(sought) || node.health.includes(sought) || HEALTH[node.health]?.[1].includes(sought);
    const shards = sought ? cluster.shards.filter((shard) => shard.nodes.some(matches)) : cluster.shards;
    this.cards.update(shards);
    mark(byId("shards"), "class", cluster.nodes.size > 24 ? "many" : undefined);
  }

  #card() {
    const [name, slots] = [element("h3"), element("span", { class: "quiet" })];
    const nodes = element("ul");
    const card = element("article", {}, element("header", {}, name, slots), nodes);
    const rows = new Rows(nodes, (node) => node.id, (node) => this.#node(node.id));
    const update = (shard) => {
      const lost = shard.owner && (!Cluster.answers(shard.owner) || this.#cluster.refuses);
      mark(card, "aria-label", shard.number ? `Shard ${shard.number}` : "Nodes without slots");
      mark(card, "class", lost ? "lost" : undefined);
      card.style.setProperty("--hue", hueOf(shard.number));
      say(name, shard.number ? `Shard ${shard.number}` : "No slots");
      const served = lost ? "not served" : plural(shard.slots, "slot", "slots");
      say(slots, shard.slots ? served : shard.number ? "no slots" : "");
      mark(slots, "title", shard.owner ? `Slots ${ranges(shard.owner.slots, 20)}` : undefined);
      rows.update(shard.nodes);
    };
    return { element: card, update };
  }

  #node(id) {
    const [role, address, state, load, more] = ["role", "address", "health", "load", "more"].map((name) => element("span", { class: name }));
    const button = element("button", { type: "button", "aria-expanded": "false", click: () => this.#toggle(id) }, role, address, state, load, more);
    const row = element("li", {}, button);
    let details = null;
    const update = (node) => {
      const answers = Cluster.answers(node);
      const replaced = node.role === "primary" && !node.slots.length && !answers;
      mark(row, "class", `${node.slots.length ? "owner " : ""}${answers ? "" : "gone "}${node.health}`);
      say(role, replaced ? "replaced" : node.role);
      say(address, node.address);
      say(state, troubleOf(node));
      say(load, answers && node.rate !== undefined ? `${short(node.rate)}/s` : "");
      say(more, answers ? factsOf(node) : "");
      const open = this.#open.has(id);
      mark(button, "aria-expanded", open);
      if (open) {
        details ??= new NodeDetails(id, this.actions);
        if (!details.element.isConnected) row.append(details.element);
        details.update(node, this.#cluster);
      } else if (details) {
        details.element.remove();
        details = null;
      }
    };
    return { element: row, update };
  }

  #toggle(id) {
    if (!this.#open.delete(id)) this.#open.add(id);
    this.update(this.#cluster);
  }
}

/** What is wrong with a node, if anything. A replica without a link to its primary gets no writes. */
function troubleOf({ health, connected, answers }) {
  if (health === "well" && connected === false) return "! link down";
  // The others have not taken back yet what they said of it.
  if (health === "failed" && answers) return "… recovering";
  return health === "well" ? "" : HEALTH[health].join(" ");
}

function factsOf({ memory, lag }) {
  const facts = [memory !== undefined && bytes(memory), lag !== undefined && (lag ? `lag ${bytes(lag)}` : "in sync")];
  return facts.filter(Boolean).join(" · ");
}

class NodeDetails {
  constructor(id, actions) {
    this.list = element("dl");
    this.element = element("div", { class: "details" }, this.list);
    this.rows = new Rows(this.list, ([name]) => name, ([name]) => {
      const value = element("dd");
      return { element: element("div", {}, element("dt", {}, name), value), update: ([, text]) => say(value, text) };
    });
    if (actions) {
      this.buttons = new Rows(this.element.appendChild(element("menu")), ({ name }) => name, ({ name, start }) => {
        const button = element("button", { type: "button", click: start }, name);
        return { element: button, update: () => {} };
      });
      this.actionsFor = (node, cluster) => actions.of(node, cluster);
    }
  }

  update(node, cluster) {
    const told = (value, text) => (value === undefined ? "" : text(value));
    const memory = (value) => bytes(value) + (node.memory_max ? ` of ${bytes(node.memory_max)}` : "");
    const facts = [
      ["Version", node.server ?? ""],
      ["Slots", node.slots.length ? ranges(node.slots, 12) : ""],
      ["Replica of", node.primary ? cluster.nameOf(node.primary) : ""],
      ["Replication lag", told(node.lag, bytes)],
      ["Memory", told(node.memory, memory)],
      ["Keys", told(node.keys, (keys) => number.format(keys))],
      ["Clients", told(node.clients, (clients) => number.format(clients))],
      ["Network in", told(node.input, (rate) => `${bytes(rate)}/s`)],
      ["Network out", told(node.output, (rate) => `${bytes(rate)}/s`)],
      ["Latency", told(node.latency, duration)],
      ["Node ID", node.id === node.address ? "" : node.id],
    ];
    this.rows.update(facts.filter(([, value]) => value));
    this.buttons?.update(this.actionsFor(node, cluster));
  }
}
