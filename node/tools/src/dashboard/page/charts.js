// What the cluster has done in the last minutes, as lines.

const CHARTS = [
  { name: "Acknowledged writes/sec", lines: [["", "writes"]], format: short },
  { name: "Ops/sec", lines: [["", "rate"]], format: short },
  { name: "Latency", lines: [["median", "latency"], ["max", "slowest"]], format: duration },
  { name: "Network", lines: [["in", "input"], ["out", "output"]], format: (value) => `${bytes(value)}/s` },
];

class ChartsView {
  constructor() {
    this.section = byId("charts");
    this.charts = CHARTS.map((chart) => new Chart(chart));
    this.section.querySelector(".row").append(...this.charts.map((chart) => chart.element));
  }

  update(cluster) {
    show(this.section, cluster.history.length > 1);
    for (const chart of this.charts) chart.update(cluster.history, cluster.span);
  }
}

class Chart {
  #points = [];
  #span = null;

  constructor({ name, lines, format }) {
    Object.assign(this, { lines, format });
    this.now = element("span", { class: "now" });
    const canvas = element("canvas", { role: "img", "aria-label": `${name} over time` });
    this.element = element("figure", {}, element("figcaption", {}, name, this.now), canvas);
    this.picture = new Picture(canvas, (...page) => this.#draw(...page));
  }

  update(history, span) {
    const points = history.filter((point) => point[this.lines[0][1]] !== undefined);
    this.#points = points;
    this.#span = span;
    const last = points.at(-1);
    show(this.element, Boolean(last));
    if (!last) return;
    say(this.now, this.lines.map(([name, field]) => `${this.format(last[field])} ${name}`.trim()).join(" · "));
    this.picture.paint();
  }

  #draw(pen, width, height, colour) {
    const points = this.#points;
    if (points.length < 2) return;
    const now = points.at(-1).at;
    // At least a minute: a line that has just begun does not fill the width.
    const [begin, end] = this.#span ?? [Math.min(points[0].at, now - 60_000), now];
    const most = Math.max(1, ...points.flatMap((point) => this.lines.map(([, field]) => point[field])));
    const x = (at) => ((at - begin) / (end - begin)) * width;
    const y = (value) => height - 1 - (value / most) * (height - 16);
    pen.fillStyle = colour("line");
    pen.fillRect(0, height - 1, width, 1);
    pen.fillRect(0, y(most), width, 0.5);
    this.lines.forEach(([, field], place) => {
      pen.beginPath();
      for (const point of points) pen.lineTo(x(point.at), y(point[field]));
      pen.strokeStyle = colour(place ? "second" : "accent");
      pen.setLineDash(place ? [4, 3] : []);
      pen.lineWidth = 1.5;
      pen.stroke();
      if (place) return;
      pen.lineTo(x(now), height);
      pen.lineTo(x(points[0].at), height);
      pen.globalAlpha = 0.1;
      pen.fillStyle = colour("accent");
      pen.fill();
      pen.globalAlpha = 1;
    });
    pen.setLineDash([]);
    pen.fillStyle = colour("quiet");
    pen.font = `10px ${colour("font")}`;
    pen.textBaseline = "bottom";
    pen.fillText(this.format(most), 0, y(most) - 2);
  }
}
