// A line chart with a time axis, a value axis and a legend.

/**
 * @typedef {object} Series
 * @property {string} name
 * @property {number} color The number of a `color-N` CSS class.
 * @property {(number | null)[]} values The value at each time, or `null` for a gap.
 */

/**
 * @typedef {object} Plot
 * @property {[number, number]} span The first and the last time of the axis, in milliseconds.
 * @property {number[]} times
 * @property {Series[]} series
 * @property {boolean} [isSimulated] Whether times count from the start of a simulation.
 */

/**
 * @typedef {object} ChartKind
 * @property {string} title
 * @property {string} unit
 * @property {(value: number) => string} format
 * @property {boolean} [isBinary] Whether the axis has multiples of powers of two, for bytes.
 * @property {string} [emptyText] The text that replaces a chart without values.
 */

/** The space around the plot area, in pixels. */
const MARGIN = { top: 8, right: 6, bottom: 20, left: 54 };
/** The possible distances between two labels of the time axis, in seconds. */
const TIME_STEPS = [1, 2, 5, 10, 30, 60, 120, 300, 600, 1200, 1800, 3600, 7200, 21600, 43200];
/** The minimum distance between two labels of the time axis, in pixels. */
const TIME_LABEL_WIDTH = 48;

class TimeChart {
  #kind;
  #svg = /** @type {SVGSVGElement} */ (svgElement("svg", { role: "img" }));
  #unit = element("span", { class: "quiet" });
  #time = element("time", { class: "quiet" });
  #legend;
  /** @type {Plot} */
  #plot = { span: [0, 1], times: [], series: [] };
  /** @type {number | null} The pointer's distance from the left edge, in pixels. */
  #pointer = null;

  /** @param {ChartKind} kind */
  constructor(kind) {
    this.#kind = kind;
    const legend = element("ul", { class: "legend" });
    /** @type {Rows<{ series: Series, text: string }>} */
    this.#legend = new Rows(legend, ({ series }) => series.name, legendRow);
    const title = element("b", {}, kind.title);
    const caption = element("figcaption", {}, title, this.#unit, this.#time);
    this.element = element("figure", { "aria-label": kind.title }, caption, this.#svg, legend);
    mark(this.#svg, "aria-label", `${kind.title} over time`);
    new ResizeObserver(() => this.#draw()).observe(this.#svg);
    this.#svg.addEventListener("pointermove", ({ clientX }) => {
      this.#pointer = clientX - this.#svg.getBoundingClientRect().left;
      this.#draw();
    });
    this.#svg.addEventListener("pointerleave", () => {
      this.#pointer = null;
      this.#draw();
    });
  }

  /** @param {Plot} plot */
  update(plot, unit = this.#kind.unit) {
    this.#plot = plot;
    say(this.#unit, unit);
    this.#draw();
  }

  #draw() {
    const { clientWidth: width, clientHeight: height } = this.#svg;
    if (!width) return;
    const { span, times, series, isSimulated = false } = this.#plot;
    const { format, isBinary = false, emptyText = "No samples in this range" } = this.#kind;
    const [left, right, bottom] = [MARGIN.left, width - MARGIN.right, height - MARGIN.bottom];
    const values = series.flatMap((it) => it.values).filter((value) => value !== null);
    const top = axisMaximum(values.reduce((one, other) => Math.max(one, other), 0), isBinary);
    /** @param {number} time */
    const x = (time) => left + ((time - span[0]) / (span[1] - span[0] || 1)) * (right - left);
    /** @param {number} value */
    const y = (value) => bottom - (value / top) * (bottom - MARGIN.top);

    const parts = [];
    for (const value of values.length ? [0, top / 2, top] : [0]) {
      parts.push(svgElement("path", { class: "rule", d: `M${left} ${y(value)}H${right}` }));
      const position = { class: "value", x: left - 6, y: y(value) + 3 };
      parts.push(svgElement("text", position, value ? format(value) : "0"));
    }
    for (const time of timeTicks(span, (right - left) / TIME_LABEL_WIDTH, isSimulated)) {
      const label = isSimulated ? `${time / 1000} s` : clock(time, false).slice(0, 5);
      parts.push(svgElement("path", { class: "rule", d: `M${x(time)} ${bottom}v4` }));
      if (x(time) + TIME_LABEL_WIDTH / 3 > width) continue;
      parts.push(svgElement("text", { class: "time", x: x(time), y: height - 4 }, label));
    }
    const xs = times.map(x);
    for (const line of series) {
      const d = linePath(xs, line.values.map((value) => (value === null ? null : y(value))));
      parts.push(svgElement("path", { class: `line color-${line.color}`, d }));
    }
    if (!values.length) {
      const position = { class: "empty", x: (left + right) / 2, y: bottom / 2 + 6 };
      parts.push(svgElement("text", position, emptyText));
    }

    const isPointing = this.#pointer !== null && xs.length > 0;
    const index = nearestIndex(xs, this.#pointer ?? right);
    if (isPointing) {
      const d = `M${xs[index]} ${MARGIN.top}V${bottom}`;
      parts.push(svgElement("path", { class: "cursor", d }));
    }
    this.#svg.replaceChildren(...parts);
    say(this.#time, isPointing ? clock(times[index], isSimulated) : "");
    this.#legend.update(series.map((line) => {
      const value = line.values[index] ?? null;
      return { series: line, text: value === null ? "–" : format(value) };
    }));
  }
}

/** @returns {Row<{ series: Series, text: string }>} */
function legendRow() {
  const [name, value] = [element("span"), element("b")];
  const row = element("li", {}, name, value);
  return {
    element: row,
    update({ series, text }) {
      mark(row, "class", `color-${series.color}`);
      mark(name, "title", series.name);
      say(name, series.name);
      say(value, text);
    },
  };
}

/**
 * @param {string} tag
 * @param {Record<string, string | number>} attributes
 */
function svgElement(tag, attributes, text = "") {
  // The page contains no URL, so the namespace comes from an element that the parser has created.
  const { namespaceURI } = query("#svg-namespace", SVGSVGElement);
  const created = document.createElementNS(namespaceURI, tag);
  for (const [name, value] of Object.entries(attributes)) mark(created, name, value);
  created.textContent = text;
  return created;
}

/**
 * Returns SVG path data that is interrupted at each `null`. An isolated point becomes a dot.
 * @param {number[]} xs
 * @param {(number | null)[]} ys
 */
function linePath(xs, ys) {
  const segments = ys.map((y, index) => {
    if (y === null) return "";
    const point = `${xs[index].toFixed(1)} ${y.toFixed(1)}`;
    return (ys[index - 1] ?? null) === null ? `M${point}h0` : `L${point}`;
  });
  return segments.join("");
}

/**
 * Returns a round number that is at least `peak`, and whose half is also round.
 * @param {number} peak
 * @param {boolean} isBinary
 */
function axisMaximum(peak, isBinary) {
  if (peak <= 2) return 2;
  const unit = isBinary ? 2 ** Math.floor(Math.log2(peak)) : 10 ** Math.floor(Math.log10(peak));
  const factors = isBinary ? [1, 1.5] : [1, 2, 4, 6, 8];
  return unit * (factors.find((factor) => factor * unit >= peak) ?? (isBinary ? 2 : 10));
}

/**
 * Returns at most about `limit` round times within `span`.
 * @param {[number, number]} span
 * @param {number} limit
 * @param {boolean} isSimulated
 */
function timeTicks([first, last], limit, isSimulated) {
  // The labels of a live chart have no seconds.
  const steps = TIME_STEPS.filter((step) => isSimulated || step >= 60).map((step) => step * 1000);
  const step = steps.find((it) => (last - first) / it <= limit) ?? Math.max(...steps);
  const offset = isSimulated ? 0 : new Date(last).getTimezoneOffset() * 60_000;
  const ticks = [];
  for (let time = Math.ceil((first - offset) / step) * step + offset; time <= last; time += step) {
    ticks.push(time);
  }
  return ticks;
}

/**
 * @param {number[]} values
 * @param {number} target
 */
function nearestIndex(values, target) {
  /** @param {number} index */
  const distance = (index) => Math.abs(values[index] - target);
  return values.reduce((best, _, index) => (distance(index) < distance(best) ? index : best), 0);
}
