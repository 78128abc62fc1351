// What happened, the newest first, so that a failover can be read: who missed whom, who asked for votes, who voted, and how
// long writes stopped.

/** So many are in the document. */
const EVENTS_SHOWN = 250;

const are = (nodes) => (nodes.length === 1 ? "is" : "are");

/** A sign for each kind of event, and what it says. `names` turns ids into names. */
const EVENTS = {
  done: ["›", ({ text }) => text],
  refused: ["✕", ({ nodes, text }, names) => (nodes.length ? `Action failed on ${names(nodes)}: ${text}` : `Failed: ${text}`)],
  noted: ["·", ({ nodes, text }, names) => `${names(nodes)}: ${text}`],
  suspected: ["?", ({ nodes, by }, names) => `${names(nodes)} ${are(nodes)} suspected down by ${by.length ? names(by) : "at least one node"}`],
  failed: ["✕", ({ nodes }, names) => `${names(nodes)} marked as failed`],
  recovered: ["✓", ({ nodes }, names) => `${names(nodes)} ${are(nodes)} reachable again`],
  stands: ["△", ({ nodes }, names) => `${names(nodes)} started an election`],
  voted: ["△", ({ nodes }, names) => `${names(nodes)} is a failover candidate`],
  promoted: ["▲", ({ nodes }, names) => `${names(nodes)} promoted to primary`],
  replaced: ["▽", ({ nodes }, names) => `${names(nodes)} ${are(nodes)} no longer serving slots`],
  unserved: ["✕", ({ text }, _, cluster) => unservedText(cluster) ?? `${number.format(text)} of ${number.format(SLOTS)} slots are served`],
  served: ["✓", ({ outage, inferred }, _, cluster) => servedText(cluster) + (outage ? ` again after an outage of ${elapsed(outage, inferred)}` : "")],
  moved: ["→", ({ nodes, text }, names) => `Slots ${text} moved from ${names(nodes.slice(0, 1))} to ${names(nodes.slice(1))}`],
  well: ["✓", () => "Cluster is healthy: all nodes agree, and all replicas are connected"],
  autopilot: ["»", ({ text }) => `The autopilot is ${text}`],
  lock: ["»", ({ text }) => (text ? `The topology lock was taken by ${text}` : "The topology lock was released")],
};

class EventsView {
  #cluster = null;

  /** `seek(at)` goes to that time, if there is a player. */
  constructor(seek) {
    this.seek = seek;
    this.logs = byId("logs");
    this.logs.addEventListener("change", () => this.#cluster && this.update(this.#cluster));
    this.rows = new Rows(document.querySelector("#events ol"), (event) => event.key, (event) => this.#row(event));
  }

  update(cluster) {
    this.#cluster = cluster;
    const last = cluster.events.slice(-EVENTS_SHOWN);
    if (this.logs.checked) last.push(...cluster.logs.slice(-EVENTS_SHOWN));
    const shown = last.sort((one, other) => other.at - one.at || other.key - one.key).slice(0, EVENTS_SHOWN);
    this.rows.update(shown);
    show(byId("no-events"), !shown.length);
  }

  #row(event) {
    const [time, sign, text] = [this.#time(event), element("span", { class: "sign", "aria-hidden": "true" }), element("p")];
    const told = element("div", {}, text);
    const row = element("li", {}, time, sign, told);
    const votes = new Votes(told);
    let parts = "[]";
    const update = (event) => {
      mark(row, "class", event.kind);
      say(time, boundOf(event) + clock(event.at, this.#cluster.simulated));
      say(sign, (EVENTS[event.kind] ?? ["·"])[0]);
      say(text, this.#sentence(event));
      votes.update(event.votes.map((id) => this.#cluster.nameOf(id)));
      const now = event.outage ? this.#cluster.partsOf(event) : [];
      if (JSON.stringify(now) === parts) return;
      parts = JSON.stringify(now);
      told.querySelector(".outage")?.remove();
      told.append(outageBar(now));
    };
    return { element: row, update };
  }

  #sentence(event) {
    const names = (ids) => list(ids.map((id) => this.#cluster.nameOf(id)));
    return EVENTS[event.kind]?.[1](event, names, this.#cluster) ?? `${event.kind} ${event.text}`;
  }

  #time(event) {
    if (!this.seek) return element("time");
    return element("button", { type: "button", class: "time", title: "Go to this time", click: () => this.seek(event.at) });
  }
}

/** Who voted for a candidate. A few are read sooner than they are opened. */
class Votes {
  #chosen = false;

  constructor(parent) {
    this.parent = parent;
    this.count = element("summary", { click: () => (this.#chosen = true) });
    this.names = element("p");
    this.element = element("details", {}, this.count, this.names);
  }

  update(names) {
    if (!names.length) return this.element.remove();
    if (!this.element.isConnected) this.parent.append(this.element);
    say(this.count, `${plural(names.length, "vote", "votes")} received`);
    say(this.names, names.join(", "));
    if (!this.#chosen) this.element.open = names.length <= 5;
  }
}

/** Returns the word that precedes an event's time if that time is only a bound. */
function boundOf({ inferred }) {
  if (!inferred || inferred.earliest === inferred.latest) return "";
  return inferred.earliest === undefined ? "before " : "after ";
}

/** 22.050 as the simulator prints it, or the time of day. */
function clock(at, simulated) {
  return simulated ? (at / 1000).toFixed(3) : new Date(at).toLocaleTimeString("en-GB");
}

/** How the time went in which some slot was not served. */
function outageBar(parts) {
  const bar = element("div", { class: "bar", "aria-hidden": "true" });
  const legend = element("ul", { class: "parts" });
  for (const { kind, name, time, isLonger } of parts) {
    const piece = element("span", { class: kind });
    piece.style.flexGrow = time;
    bar.append(piece);
    legend.append(element("li", { class: kind }, element("b", {}, elapsed(time, isLonger)), ` ${name}`));
  }
  return element("div", { class: "outage" }, bar, legend);
}
