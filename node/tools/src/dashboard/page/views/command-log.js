// The slowest commands, the largest requests and replies, and the hottest keys.

const TABLE_ROWS_MAX = 10;

class CommandLogView {
  #slow = new TextTable("Slow commands", ["Duration", "Command", "Node", "Time"]);
  #large = new TextTable("Large requests and replies", ["Size", "Command", "Node", "Time"]);
  #hot = new TextTable("Hot keys", ["Accesses", "Key", "Node"]);

  constructor() {
    const tables = [this.#slow, this.#large, this.#hot];
    query("#commands .row", HTMLElement).append(...tables.map((table) => table.element));
  }

  /** @param {Cluster} cluster */
  update(cluster) {
    const { slow = [], large = [], hot_keys: hot = [] } = cluster.commands ?? {};
    /** @type {(commands: LoggedCommand[], format: (cost: number) => string) => string[][]} */
    const costliestFirst = (commands, format) =>
      commands
        .toSorted((one, other) => other.cost - one.cost)
        .map(({ cost, text, node, at }) => [format(cost), text, cluster.nameOf(node), logTime(at)]);
    this.#slow.update(costliestFirst(slow, duration));
    this.#large.update(costliestFirst(large, bytes));
    this.#hot.update(hot.map((it) => [`${short(it.rate)}/s`, it.key, cluster.nameOf(it.node)]));
    show(query("#commands", HTMLElement), slow.length + large.length + hot.length > 0);
  }
}

/** A table that is hidden while it has no rows. */
class TextTable {
  #body = element("tbody");

  /**
   * @param {string} caption
   * @param {string[]} headings
   */
  constructor(caption, headings) {
    const cells = headings.map((text) => element("th", { scope: "col" }, text));
    const head = element("thead", {}, element("tr", {}, ...cells));
    this.element = element("table", {}, element("caption", {}, caption), head, this.#body);
  }

  /** @param {string[][]} rows */
  update(rows) {
    /** @param {string} text */
    const cell = (text) => element("td", { title: text }, text);
    const shown = rows.slice(0, TABLE_ROWS_MAX);
    this.#body.replaceChildren(...shown.map((row) => element("tr", {}, ...row.map(cell))));
    show(this.element, rows.length > 0);
  }
}

/**
 * Formats a Unix time in milliseconds as the time of day, with the date unless it is today's.
 * @param {number} at
 */
function logTime(at) {
  const date = new Date(at);
  if (date.toDateString() === new Date().toDateString()) return clock(at, false);
  return `${date.toLocaleDateString("en", { month: "short", day: "numeric" })} ${clock(at, false)}`;
}
