// Commands and keys that cost the most.

const TABLES = [
  { name: "Slow commands", rows: "slow", heads: ["Duration", "Command", "Node"], cells: (it) => [duration(it.cost), it.text, it.node] },
  { name: "Large requests and replies", rows: "large", heads: ["Size", "Command", "Node"], cells: (it) => [bytes(it.cost), it.text, it.node] },
  { name: "Hot keys", rows: "hot_keys", heads: ["Accesses", "Key", "Node"], cells: (it) => [`${short(it.rate)}/s`, it.key, it.node] },
];

class CommandsView {
  constructor() {
    this.section = byId("commands");
    this.tables = TABLES.map((table) => new CommandTable(table));
    this.section.querySelector(".row").append(...this.tables.map((table) => table.element));
  }

  update(cluster) {
    const { commands } = cluster;
    show(this.section, Boolean(commands) && TABLES.some(({ rows }) => commands[rows].length));
    if (commands) for (const table of this.tables) table.update(cluster);
  }
}

class CommandTable {
  constructor({ name, rows, heads, cells }) {
    const body = element("tbody");
    const head = element("tr", {}, ...heads.map((text) => element("th", { scope: "col" }, text)));
    this.element = element("table", {}, element("caption", {}, name), element("thead", {}, head), body);
    this.field = rows;
    this.cells = cells;
    // The same command may be there twice, so that its place is its name.
    this.rows = new Rows(body, ({ place }) => place, () => {
      const fields = heads.map(() => element("td"));
      const update = ({ texts }) => texts.forEach((text, place) => say(fields[place], text));
      return { element: element("tr", {}, ...fields), update };
    });
  }

  update(cluster) {
    const all = cluster.commands[this.field].slice(0, 10);
    show(this.element, all.length > 0);
    this.rows.update(all.map((it, place) => {
      const [cost, text, node] = this.cells(it);
      return { place, texts: [cost, text, cluster.nameOf(node)] };
    }));
  }
}
