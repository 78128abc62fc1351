// Joins the parts: messages come in, and whatever changed is shown, at most once a frame.

class Page {
  #cluster = null;
  #seen = {};
  #waiting = false;
  #at = 0;
  #connected = true;

  constructor({ operations, seek }) {
    this.state = new StateView();
    /** Which part shows what, by the versions of the cluster that it depends on. */
    this.views = [
      [new FindingsView(), ["findings", "nodes"]],
      [new AutopilotView(), ["autopilot", "nodes"]],
      [new SlotsView(), ["nodes", "heat", "migrations"]],
      [new ActivityView(operations), ["nodes", "migrations", "operation"]],
      [new TopologyView(operations), ["nodes"]],
      [new CommandLogView(), ["commands"]],
      [new EventsView(seek), ["events", "autopilot"]],
    ];
    if (seek) this.views.push([new SimulatedWritesView(), ["history"]]);
    else this.views.push([new OverviewView(), ["nodes", "findings"]]);
    if (operations) this.views.push([operations, ["nodes"]]);
  }

  /** The cluster has changed, or time has passed. */
  show(cluster, at) {
    this.#at = at;
    if (this.#cluster !== cluster) this.#seen = {};
    this.#cluster = cluster;
    this.#paintSoon();
  }

  /** Whether somebody tells how the cluster is. */
  connected(connected) {
    this.#connected = connected;
    document.body.classList.toggle("stale", !connected);
    if (this.#cluster) this.#paintSoon();
  }

  #paintSoon() {
    if (this.#waiting) return;
    this.#waiting = true;
    requestAnimationFrame(() => {
      this.#waiting = false;
      this.#paint();
    });
  }

  #paint() {
    const { version } = this.#cluster;
    const seen = this.#seen;
    this.#seen = { ...version };
    for (const [view, parts] of this.views) {
      if (parts.some((part) => version[part] !== seen[part])) view.update(this.#cluster);
    }
    this.state.update(this.#cluster, this.#at, this.#connected);
  }
}

/** Shows a running cluster, as its server tells of it. */
function follow(token) {
  const dialog = new Dialog();
  const { name, is_standalone: isStandalone, is_read_only: isReadOnly } = JSON.parse(byId("settings").textContent);
  const page = new Page({ operations: isStandalone || isReadOnly ? undefined : new Operations(dialog) });
  if (!isStandalone) new Rehearsal(dialog);
  document.body.classList.toggle("standalone", isStandalone);
  show(byId("mode"), isReadOnly);
  // Without a name, a standalone server is displayed under its address.
  const cluster = Object.assign(new Cluster(), { isStandalone, name: name || (isStandalone ? "" : "Cluster") });
  new MetricsView(cluster);
  const source = new EventSource(`/feed${token ? `?token=${encodeURIComponent(token)}` : ""}`);
  let heard = 0;
  source.addEventListener("message", ({ data }) => {
    cluster.apply(JSON.parse(data));
    heard = performance.now();
    page.show(cluster, cluster.at);
  });
  // The browser tries again by itself.
  source.addEventListener("open", () => page.connected(true));
  source.addEventListener("error", () => page.connected(false));
  // While slots are missed, whoever looks counts with us.
  setInterval(() => {
    if (cluster.outage) page.show(cluster, cluster.at + performance.now() - heard);
  }, 100);
}

/** Plays what is in the document. */
function replay({ messages, scenario }) {
  say(document.querySelector("#scenario pre"), scenario);
  show(byId("scenario"), true);
  const page = new Page({ seek: (at) => player.seek(at) });
  const player = new Player(messages, (cluster, at) => page.show(cluster, at));
  const asked = /^#t=([0-9.]+)$/.exec(location.hash);
  player.seek(asked ? Number(asked[1]) * 1000 : player.begin);
  if (!asked && !matchMedia("(prefers-reduced-motion: reduce)").matches) player.toggle();
}

const recording = byId("recording");
if (recording) replay(JSON.parse(recording.textContent));
else follow(document.querySelector('meta[name="shoal-token"]')?.content);
