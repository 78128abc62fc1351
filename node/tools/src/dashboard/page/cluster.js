// The cluster as the messages tell it. Nothing here knows the document.

/** How many events are kept, and how many lines of logs. */
const EVENTS_KEPT = 3000;
/** What is told of a node within this belongs together, in milliseconds. */
const SAME_MATTER = 10_000;
/** How long the charts reach back, in milliseconds. */
const HISTORY = 5 * 60_000;
/** The titles of the notes that have a section of their own. */
const SHOWN_ELSEWHERE = /^(Migration of |The autopilot is |The topology lock is )/;

class Cluster {
  nodes = new Map();
  shards = [];
  events = [];
  /** What nodes write into their logs: much more, which must not push out the events. */
  logs = [];
  findings = [];
  /** The running atomic slot migrations. Failed ones are listed as findings. */
  migrations = [];
  /** The status of the latest operation that was started from this dashboard. */
  operation = null;
  isStandalone = false;
  /** The latest `voters` message. */
  voters = { voters: [], arbiters: [] };
  /** The status of synchronous replication by node ID. Empty if the mode is off. */
  sync = {};
  /** The latest `autopilot` message. Only a managed cluster has one. */
  autopilot = null;
  /** The latest `overview` message. */
  overview = { is_standby: false, comparisons: {}, memory_problems: {}, refusing: [] };
  commands = null;
  heat = null;
  /** The acknowledged writes per second in a simulation. */
  history = [];
  /** From when to when the charts reach, if that is known: of a recording. */
  span = null;
  name = "";
  simulated = false;
  served = null;
  /** Since when some slots are not served, if so. */
  outage = null;
  /** The time of the newest message. */
  at = 0;
  /** Grows with every change of the nodes, the events, and so on: who shows them sees whether there is news. */
  version = { nodes: 0, events: 0, findings: 0, migrations: 0, operation: 0, autopilot: 0, commands: 0, heat: 0, history: 0 };

  #shardOf = new Map();
  #shardCount = 0;
  #eventCount = 0;
  /** The `inferred` message that applies to the next event. */
  #inferred = null;

  apply(message) {
    this.at = Math.max(this.at, message.at ?? 0);
    switch (message.what) {
      case "cluster":
        // A live cluster keeps the name from the settings.
        if (message.simulated || !this.name) this.name = message.name;
        this.simulated = message.simulated;
        this.served = message.served;
        if (message.writes !== undefined) this.#addPoint(message.at, message.writes);
        this.version.nodes += 1;
        break;
      case "nodes":
        this.#takeNodes(message);
        break;
      case "voters":
        this.voters = message;
        for (const node of this.nodes.values()) this.#annotate(node);
        this.version.nodes += 1;
        break;
      case "sync-replication":
        this.sync = message.nodes;
        for (const node of this.nodes.values()) node.sync = this.sync[node.id];
        this.version.nodes += 1;
        break;
      case "autopilot":
        this.autopilot = message;
        for (const node of this.nodes.values()) this.#annotate(node);
        this.version.nodes += 1;
        this.version.autopilot += 1;
        break;
      case "overview":
        this.overview = message;
        for (const node of this.nodes.values()) this.#annotate(node);
        this.version.nodes += 1;
        break;
      case "inferred":
        this.#inferred = message;
        break;
      case "event":
        this.#takeEvent(message, this.#inferred?.at === message.at ? this.#inferred : null);
        this.#inferred = null;
        break;
      case "heat":
        this.heat = message;
        this.version.heat += 1;
        break;
      case "findings":
        this.findings = message.findings.filter(({ level, title }) => level !== "note" || !SHOWN_ELSEWHERE.test(title));
        this.version.findings += 1;
        break;
      case "migrations":
        this.migrations = message.migrations.filter(({ failure }) => failure === undefined);
        this.version.migrations += 1;
        break;
      case "operation":
        this.operation = message;
        this.version.operation += 1;
        break;
      case "commands":
        this.commands = message;
        this.version.commands += 1;
        break;
    }
  }

  /** Returns the short hostname of a node, or else its address. */
  nameOf(id) {
    return this.nodes.get(id)?.name || id.slice(0, 8);
  }

  /** Whether this is a managed cluster with one shard, whose slots are of no interest. */
  get isSingleManagedShard() {
    return this.autopilot !== null && this.shards.some(({ slots }) => slots === SLOTS);
  }

  /** Whether clients get answers from it, as far as is known. */
  static answers({ health, answers }) {
    return answers ?? (health === "well" || health === "suspected");
  }

  /** Returns whether synchronous replication makes a primary refuse commands. */
  static lacksSyncSet({ sync }) {
    return sync?.state === "awaiting-promotion" || (sync?.state === "too-few-replicas" && !sync.is_optin);
  }

  /** Returns whether a primary can serve its slots. */
  static serves(owner) {
    return Cluster.answers(owner) && !Cluster.lacksSyncSet(owner);
  }

  /** Commands a second of all primaries. Their replicas repeat the writes, which are not to be counted twice. */
  get rate() {
    return [...this.nodes.values()].reduce((sum, node) => sum + (node.role === "primary" ? node.rate ?? 0 : 0), 0);
  }

  /** Whether primaries refuse what clients want of them, since other slots have none. */
  get refuses() {
    return this.served === 0 && this.shards.some(({ owner }) => owner && Cluster.serves(owner));
  }

  #takeNodes({ nodes, gone = [] }) {
    for (const id of gone) {
      this.nodes.delete(id);
      this.#shardOf.delete(id);
    }
    // Who is new finds its place once, and keeps it: the primary first, then by address.
    const order = (one, other) => one.role.localeCompare(other.role) || one.address.localeCompare(other.address, "en", { numeric: true });
    for (const node of nodes.toSorted(order)) this.nodes.set(node.id, this.#annotate({ slots: [], moving: [], sync: this.sync[node.id], ...node }));
    this.#divide();
    this.version.nodes += 1;
  }

  /** Sets the properties of a node that come from the latest `voters`, `autopilot` and `overview` messages. */
  #annotate(node) {
    const { voters, arbiters } = this.voters;
    const isVoter = voters.some(({ id }) => id === node.id);
    node.name = this.autopilot?.names?.[node.id] ?? node.address;
    node.isDraining = this.autopilot?.draining?.includes(node.id) ?? false;
    node.isRefusing = this.overview.refusing.includes(node.id);
    return Object.assign(node, { vote: isVoter ? "voter" : undefined, isArbiter: arbiters.includes(node.id) });
  }

  /** A shard stays the same when another node becomes its primary: whoever reads finds it where it was. */
  #divide() {
    const count = (node) => node.slots.reduce((sum, [first, last]) => sum + last - first + 1, 0);
    const owners = [...this.nodes.values()].filter((node) => node.slots.length);
    owners.sort((one, other) => one.slots[0][0] - other.slots[0][0]);
    const owned = new Set();
    for (const node of owners) {
      let shard = this.#shardOf.get(node.id);
      if (!shard || owned.has(shard)) shard = this.#shardCount += 1;
      owned.add(shard);
      this.#shardOf.set(node.id, shard);
    }
    const shards = new Map();
    for (const node of this.nodes.values()) {
      const followed = node.role === "replica" && this.#shardOf.get(node.primary);
      const number = followed || this.#shardOf.get(node.id) || 0;
      if (followed) this.#shardOf.set(node.id, followed);
      if (!shards.has(number)) shards.set(number, { number, nodes: [], owner: null, slots: 0 });
      const shard = shards.get(number);
      shard.nodes.push(node);
      if (node.slots.length) Object.assign(shard, { owner: node, slots: count(node) });
    }
    // Whoever belongs to nobody comes last.
    this.shards = [...shards.values()].sort((one, other) => (one.number || Infinity) - (other.number || Infinity));
  }

  #addPoint(at, writes) {
    this.history.push({ at, writes });
    while (this.history[0].at < at - HISTORY) this.history.shift();
    this.version.history += 1;
  }

  /** Nodes tell what they remember when they are asked: an event may come later than what followed it. */
  #takeEvent({ at, kind, nodes = [], by = [], text = "" }, inferred) {
    // Skip the result of an action that the observer also reports, as a promotion or a migration.
    if (kind === "done" && nodes.length && !this.simulated) return;
    this.version.events += 1;
    if (this.#addToKnown(at, kind, nodes, by)) return;
    const event = { key: (this.#eventCount += 1), at, kind, nodes, by: [...by], text, votes: [], inferred };
    if (kind === "voted") Object.assign(event, { nodes: [nodes[1]], votes: [nodes[0]] });
    if (kind === "unserved") this.outage ??= { begin: inferred?.latest ?? at, isLonger: Boolean(inferred) };
    if (kind === "served" && this.outage) {
      event.outage = Number(text) || Math.max(0, at - this.outage.begin);
      this.outage = null;
    }
    const list = kind === "noted" ? this.logs : this.events;
    let place = list.length;
    while (place > 0 && list[place - 1].at > at) place -= 1;
    list.splice(place, 0, event);
    if (list.length > EVENTS_KEPT) list.splice(0, EVENTS_KEPT / 10);
  }

  /** Votes stand with the candidate that they are for, and those who miss a node stand together. */
  #addToKnown(at, kind, nodes, by) {
    if (kind !== "voted" && kind !== "stands" && kind !== "suspected") return false;
    const whom = String(kind === "voted" ? nodes[1] : nodes);
    for (let place = this.events.length - 1; place >= 0; place -= 1) {
      const event = this.events[place];
      if (event.at < at - SAME_MATTER) return false;
      if (kind === "suspected") {
        if (event.kind === "recovered" && event.nodes.some((node) => nodes.includes(node))) return false;
        if (event.kind !== "suspected" || String(event.nodes) !== whom) continue;
        event.by.push(...by);
        return true;
      }
      if ((event.kind !== "stands" && event.kind !== "voted") || String(event.nodes) !== whom) continue;
      if (kind === "voted") event.votes.push(nodes[0]);
      // It asked before it got them, and may do so once more.
      else if (event.kind === "voted") Object.assign(event, { kind, at });
      else return false;
      return true;
    }
    return false;
  }

  /** When each step of a failover was taken within a time: the first of its kind, and of elections the last. */
  stepsBetween(begin, end) {
    const steps = {};
    for (const { at, kind } of this.events) {
      if (at < begin || at > end) continue;
      if (kind === "promoted") steps[kind] = at;
      else steps[kind] ??= at;
    }
    // Nobody asks for votes before a majority has agreed; who tells of it may have looked later.
    if (steps.stands < steps.failed) steps.failed = steps.stands;
    return steps;
  }

  /** What was waited for while some slot was not served, one after the other. */
  partsOf({ at, outage, inferred }) {
    // The steps cannot be timed if the end of the outage was not observed.
    if (inferred && inferred.latest !== at) return [];
    const steps = this.stepsBetween(at - outage, at);
    const parts = [];
    let since = at - outage;
    for (const [kind, name] of [
      ["suspected", "until suspected down (PFAIL)"],
      ["failed", "until marked as failed (FAIL)"],
      ["stands", "until the election started"],
      ["promoted", "until a replica was promoted"],
      ["served", "until all slots were served"],
    ]) {
      const until = kind === "served" ? at : steps[kind];
      if (until > since) {
        parts.push({ kind, name, time: until - since, isLonger: Boolean(inferred) && !parts.length });
        since = until;
      }
    }
    return parts;
  }
}
