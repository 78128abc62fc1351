// Plays a recording: a time line to drag, and the cluster as it was at any time. Going back begins anew and applies every message
// up to there, so that what is shown depends on the time alone.

const SPEEDS = [0.1, 0.25, 0.5, 1, 2, 5, 10, 50];
/** A run is played within this, if nobody chooses a speed, in milliseconds. */
const LONG = 60_000;
/** What is marked on the time line, and how. */
const TICKS = { done: "text", failed: "error", promoted: "accent", well: "well" };

class Player {
  #next = 0;
  #playing = false;
  #shownAt = 0;

  /** `changed(cluster, at)` shows it. */
  constructor(messages, changed) {
    Object.assign(this, { messages, changed, cluster: new Cluster() });
    const events = messages.filter((message) => message.what === "event" && message.kind !== "noted");
    this.events = events;
    this.end = messages.at(-1)?.at ?? 0;
    // Before anybody does something, nothing happens for a while.
    const first = events.find((event) => event.kind === "done")?.at ?? events[0]?.at ?? 0;
    this.begin = Math.max(0, Math.min(first - 1000, this.end - 1000));
    this.at = this.begin;
    this.served = servedOver(messages, this.end);
    this.#build();
  }

  #build() {
    this.play = byId("play");
    this.range = byId("position");
    this.speed = byId("speed");
    Object.assign(this.range, { min: this.begin, max: this.end });
    const usual = SPEEDS.find((speed) => (this.end - this.begin) / speed <= LONG) ?? SPEEDS.at(-1);
    for (const speed of SPEEDS) this.speed.append(element("option", { value: speed, selected: speed === Math.max(1, usual) }, `${speed}×`));
    this.play.addEventListener("click", () => this.toggle());
    this.range.addEventListener("input", () => this.seek(Number(this.range.value)));
    document.addEventListener("keydown", (event) => this.#key(event));
    this.track = new Picture(document.querySelector("#track canvas"), (...page) => this.#draw(...page));
    byId("player").hidden = false;
    document.body.classList.add("recorded");
    this.#showButton();
  }

  toggle() {
    if (!this.#playing && this.at >= this.end) this.seek(this.begin);
    this.#playing = !this.#playing;
    this.#showButton();
    if (!this.#playing) return;
    let before = performance.now();
    const frame = (now) => {
      if (!this.#playing) return;
      this.#move(this.at + (now - before) * Number(this.speed.value));
      before = now;
      if (this.at >= this.end) this.toggle();
      else requestAnimationFrame(frame);
    };
    requestAnimationFrame(frame);
  }

  /** Goes there, and stays there. */
  seek(at) {
    if (this.#playing) this.toggle();
    this.#move(at);
  }

  #move(at) {
    this.at = Math.min(this.end, Math.max(this.begin, at));
    if (this.at < this.#shownAt) {
      this.cluster = new Cluster();
      this.#next = 0;
    }
    this.cluster.span = [this.begin, this.end];
    this.#shownAt = this.at;
    while (this.#next < this.messages.length && this.messages[this.#next].at <= this.at) {
      this.cluster.apply(this.messages[this.#next]);
      this.#next += 1;
    }
    this.changed(this.cluster, this.at);
    this.range.value = this.at;
    const text = `${(this.at / 1000).toFixed(3)} s`;
    say(byId("time"), text);
    mark(this.range, "aria-valuetext", text);
  }

  #showButton() {
    say(this.play, this.#playing ? "❚❚" : "▶");
    mark(this.play, "aria-label", this.#playing ? "Pause" : "Play");
  }

  /** Space plays, arrows go from event to event. A field that has the focus keeps its keys. */
  #key(event) {
    if (event.ctrlKey || event.metaKey || event.altKey || document.querySelector("dialog[open]")) return;
    const { target } = event;
    const typing = target.closest("input:not([type=range]), select, textarea");
    const keys = {
      " ": () => !target.closest("button, summary") && this.toggle(),
      ArrowLeft: () => this.seek(this.events.findLast((event) => event.at < this.at - 1)?.at ?? this.begin),
      ArrowRight: () => this.seek(this.events.find((event) => event.at > this.at + 1)?.at ?? this.end),
      Home: () => this.seek(this.begin),
      End: () => this.seek(this.end),
    };
    if (typing || !keys[event.key] || keys[event.key]() === false) return;
    event.preventDefault();
  }

  /** How many slots were served, and when something happened. */
  #draw(pen, width, height, colour) {
    const x = (at) => ((at - this.begin) / Math.max(1, this.end - this.begin)) * width;
    pen.fillStyle = colour("well");
    pen.globalAlpha = 0.22;
    pen.fillRect(0, 0, width, height);
    pen.globalAlpha = 1;
    for (const { from, to, served } of this.served) {
      if (served === SLOTS || to < this.begin) continue;
      const high = Math.max(4, (1 - served / SLOTS) * height);
      const [left, right] = [Math.max(0, x(from)), x(to)];
      pen.clearRect(left, 0, right - left, high);
      pen.fillStyle = stripes(pen, colour("error"));
      pen.fillRect(left, 0, Math.max(1, right - left), high);
    }
    for (const { at, kind } of this.events) {
      if (!TICKS[kind] || at < this.begin) continue;
      pen.fillStyle = colour(TICKS[kind]);
      const top = kind === "done" ? 0 : height - 7;
      pen.fillRect(Math.min(width - 2, x(at)) - 0.5, top, 2, height - top);
    }
  }
}

/** How many slots were served from when to when. */
function servedOver(messages, end) {
  const spans = [];
  for (const { what, at, served } of messages) {
    if (what !== "cluster" || spans.at(-1)?.served === served) continue;
    if (spans.length) spans.at(-1).to = at;
    spans.push({ from: at, to: end, served });
  }
  return spans;
}
