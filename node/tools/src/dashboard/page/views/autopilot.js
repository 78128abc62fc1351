// The state of the autopilot, and the holder of the topology lock, in a managed cluster.

const AUTOPILOT_STATES = {
  off: "Off",
  standby: "No leader",
  idle: "Idle",
  working: "Working",
  waiting: "Waiting",
  unknown: "Unknown state",
};

class AutopilotView {
  #section = query("#autopilot", HTMLElement);
  #state = element("strong");
  #detail = element("span");
  #origin = element("span", { class: "quiet" });

  constructor() {
    query("#autopilot p", HTMLElement).append(this.#state, this.#detail, this.#origin);
  }

  /** @param {Cluster} cluster */
  update(cluster) {
    show(this.#section, cluster.autopilot !== null);
    if (!cluster.autopilot) return;
    const { state, detail, leader, lock_holder: holder } = cluster.autopilot;
    mark(this.#state, "class", state);
    say(this.#state, AUTOPILOT_STATES[state]);
    // A reason to wait can begin with the name of the state.
    say(this.#detail, (detail ? `: ${detail}` : "").replace(/^: Waiting /, " "));
    const lock = holder === undefined ? "Lock: free" : `Lock: held by ${holder}`;
    say(this.#origin, leader ? `Leader: ${cluster.nameOf(leader)}. ${lock}` : lock);
  }
}
