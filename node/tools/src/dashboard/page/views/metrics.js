// The charts of a live cluster, and the chart of a recorded simulation.

/** @param {number} value */
const formatPercent = (value) => `${short(value)}%`;
/** @param {number} value */
const formatCount = (value) => short(value).replace(".0", "");
/** @param {number} value */
const formatBytes = (value) => bytes(value).replace(".0 ", " ");
/** @param {number} micros */
const formatLatency = (micros) => (micros < 10 ? `${short(micros)} µs` : duration(micros));

/**
 * The charts, under the names that metrics/charts.rs uses.
 * @type {Record<string, ChartKind>}
 */
const CHART_KINDS = {
  throughput: { title: "Throughput", unit: "commands/s", format: formatCount },
  latency: {
    title: "Latency",
    unit: "execution time",
    format: formatLatency,
    emptyText: "No measured commands",
  },
  cpu: { title: "CPU", unit: "% of one core", format: formatPercent },
  memory: { title: "Memory", unit: "used", format: formatBytes, isBinary: true },
  hit_rate: {
    title: "Hit rate",
    unit: "% of key lookups",
    format: formatPercent,
    emptyText: "No key lookups in this range",
  },
  evictions: { title: "Evictions", unit: "keys/s", format: formatCount },
  keys: { title: "Keys", unit: "all databases", format: formatCount },
  clients: { title: "Clients", unit: "connections", format: formatCount },
  network: { title: "Network", unit: "in + out per second", format: formatBytes, isBinary: true },
};

/** The number of `color-N` CSS classes. */
const COLOR_COUNT = 8;
const CHART_REFRESH_MS = 2000;

/** The charts of a live cluster, which are fetched from the server periodically. */
class MetricsView {
  #charts = Object.entries(CHART_KINDS).map(([name, kind]) => ({
    name,
    chart: new TimeChart(kind),
  }));
  #scope = query("#chart-scope", HTMLSelectElement);
  /** @type {Rows<string>} */
  #nodeOptions = new Rows(query("#chart-scope optgroup", HTMLElement), String, (address) => {
    const option = element("option", { value: address });
    return { element: option, update: () => say(option, this.#nameAt(address)) };
  });
  #cluster;
  /** The number of the latest request. Responses to earlier requests are discarded. */
  #request = 0;
  #timer = 0;

  /** @param {Cluster} cluster */
  constructor(cluster) {
    this.#cluster = cluster;
    query("#charts .row", HTMLElement).append(...this.#charts.map(({ chart }) => chart.element));
    const controls = query("#chart-controls", HTMLElement);
    controls.addEventListener("change", () => this.#refresh());
    document.addEventListener("visibilitychange", () => this.#refresh());
    show(controls, true);
    show(query("#charts", HTMLElement), true);
    this.#refresh();
  }

  async #refresh() {
    clearTimeout(this.#timer);
    if (document.hidden) return;
    const request = (this.#request += 1);
    const range = query("#chart-range :checked", HTMLInputElement).value;
    const parameters = new URLSearchParams({ range, node: this.#scope.value });
    // The header reports a lost connection, so a failed request is only repeated.
    const data = await ask(`/charts?${parameters}`).then((it) => it.json()).catch(() => null);
    if (request !== this.#request) return;
    this.#timer = setTimeout(() => this.#refresh(), CHART_REFRESH_MS);
    if (data) this.#display(data);
  }

  /**
   * Returns the name of the node at an address, or else the address.
   * @param {string} address
   */
  #nameAt(address) {
    const nodes = [...this.#cluster.nodes.values()].filter((node) => node.address === address);
    // A new node can have the address of a failed one.
    return (nodes.find(Cluster.answers) ?? nodes[0])?.name ?? address;
  }

  /** @param {ChartData} data */
  #display({ start, step, len, nodes, removed, charts }) {
    const isPerNode = this.#scope.value === "";
    const times = Array.from({ length: len }, (_, index) => start + index * step);
    const hosts = new Set(nodes.map((address) => address.replace(/:\d+$/, "")));
    const ports = new Set(nodes.map((address) => address.replace(/.*:/, "")));
    /**
     * Returns a node's name, or else its address without a host or a port that all nodes share.
     * @param {string} name
     */
    const abbreviate = (name) => {
      if (!isPerNode) return name;
      const hostname = this.#nameAt(name);
      if (hostname !== name || nodes.length === 1) return hostname;
      if (hosts.size === 1) return name.replace(/.*:/, ":");
      return ports.size === 1 ? name.replace(/:\d+$/, "") : name;
    };
    // If there are enough colors, a node has the same color in all charts.
    const hasFixedColors = isPerNode && nodes.length <= COLOR_COUNT;
    for (const { name, chart } of this.#charts) {
      const series = charts[name].map((line, index) => ({
        name: abbreviate(line.name) + (removed.includes(line.name) ? " (removed)" : ""),
        color: hasFixedColors ? nodes.indexOf(line.name) : index,
        values: line.values,
      }));
      if (hasFixedColors) {
        series.sort((one, other) => one.name.localeCompare(other.name, "en", { numeric: true }));
      }
      const unit = name === "latency" && isPerNode ? "p99 execution time" : undefined;
      chart.update({ span: [start, start + (len - 1) * step], times, series }, unit);
    }
    const members = nodes.length - removed.length;
    const note = `Each chart shows the ${COLOR_COUNT} of ${members} nodes with the highest peaks, or
      the lowest hit rates. Nodes that are down come last.`;
    say(query("#chart-note", HTMLElement), isPerNode && members > COLOR_COUNT ? note : "");
    this.#nodeOptions.update(nodes);
  }
}

/** The acknowledged writes of a recorded simulation. */
class SimulatedWritesView {
  #chart = new TimeChart({ title: "Acknowledged writes", unit: "writes/s", format: formatCount });

  constructor() {
    query("#charts .row", HTMLElement).append(this.#chart.element);
  }

  /** @param {Cluster} cluster */
  update({ history, span }) {
    show(query("#charts", HTMLElement), history.length > 1);
    if (!span) return;
    const points = history.filter(({ at }) => at >= span[0]);
    const series = [{ name: "All clients", color: 0, values: points.map(({ writes }) => writes) }];
    this.#chart.update({ span, times: points.map(({ at }) => at), series, isSimulated: true });
  }
}
