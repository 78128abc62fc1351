// What a person can do from here. Each thing says first what will happen, and is done only after that.

/** The dialog of the page: one question at a time. */
class Dialog {
  #go = null;
  #again = false;

  constructor() {
    this.dialog = byId("dialog");
    this.answer = byId("dialog-answer");
    this.button = byId("dialog-go");
    byId("dialog-cancel").addEventListener("click", () => this.dialog.close());
    this.dialog.querySelector("form").addEventListener("submit", (event) => {
      event.preventDefault();
      this.#submit();
    });
  }

  /** `go()` does it, and returns what there is to say about it: a text, or an element. `again`: it may be done once more. */
  ask({ title, body, verb, go, wide = false, again = false }) {
    this.#go = go;
    this.#again = again;
    this.dialog.classList.toggle("wide", wide);
    say(byId("dialog-title"), title);
    byId("dialog-body").replaceChildren(...body);
    say(this.answer, "");
    say(this.button, verb);
    say(byId("dialog-cancel"), "Cancel");
    show(this.button, true);
    this.button.disabled = false;
    this.dialog.showModal();
  }

  async #submit() {
    this.button.disabled = true;
    say(this.answer, "Working…");
    try {
      this.answer.replaceChildren(await this.#go());
      this.button.disabled = false;
      show(this.button, this.#again);
      say(byId("dialog-cancel"), "Close");
    } catch (error) {
      say(this.answer, error.message);
      this.button.disabled = false;
    }
  }
}

/** Asks the server that serves this page; what has a body is a wish. */
async function ask(path, { type, body } = {}) {
  const headers = { "X-Shoal-Token": document.querySelector('meta[name="shoal-token"]').content };
  if (body) headers["Content-Type"] = type;
  const answer = await fetch(path, { method: body ? "POST" : "GET", headers, body });
  if (!answer.ok) throw new Error((await answer.text()) || `Request failed with HTTP status ${answer.status}`);
  return answer;
}

class Actions {
  constructor(dialog) {
    this.dialog = dialog;
  }

  /** What can be done to a node, as it is now. */
  of(node, cluster) {
    if (!Cluster.answers(node)) return [];
    if (node.role === "replica") return [{ name: "Promote to primary…", start: () => this.#handOver(node, cluster) }];
    const replicas = [...cluster.nodes.values()].filter((other) => other.primary === node.id && Cluster.answers(other));
    return [
      replicas.length && { name: "Fail over…", start: () => this.#handOver(node, cluster) },
      node.slots.length && { name: "Migrate slots…", start: () => this.#moveSlots(node, cluster) },
      { name: "Add a replica…", start: () => this.#addReplica(node) },
    ].filter(Boolean);
  }

  #ask(title, body, verb, command) {
    const go = async () => (await (await ask("/act", { type: "application/json", body: JSON.stringify(command()) })).json()).text;
    this.dialog.ask({ title, body, verb, go });
  }

  #handOver(node, cluster) {
    const change =
      node.role === "replica"
        ? `${node.address} takes over from ${cluster.nameOf(node.primary)}, which becomes its replica.`
        : `The replica with the lowest replication lag takes over from ${node.address}, which becomes its replica.`;
    const text = `${change} Writes pause briefly, and none are lost.`;
    this.#ask("Manual failover", [element("p", {}, text)], "Fail over", () => ({ do: "hand-over", node: node.id }));
  }

  #moveSlots(node, cluster) {
    const others = [...cluster.nodes.values()].filter((other) => other.role === "primary" && other.id !== node.id && Cluster.answers(other));
    const owned = node.slots.reduce((sum, [first, last]) => sum + last - first + 1, 0);
    const to = element("select", { required: true }, ...others.map(({ id, address }) => element("option", { value: id }, address)));
    const slots = element("input", { type: "number", min: 1, max: owned, value: Math.min(owned, 100), required: true });
    const body = [
      element("p", {}, `Migrate slots and their keys from ${node.address} to another primary without downtime. Slots owned: ${number.format(owned)}.`),
      element("label", {}, "Number of slots", slots),
      element("label", {}, "Target primary", to),
    ];
    this.#ask("Migrate slots", body, "Migrate", () => ({ do: "move-slots", from: node.id, to: to.value, slots: Number(slots.value) }));
  }

  #addReplica(node) {
    const address = element("input", { placeholder: "127.0.0.1:7006", required: true, pattern: ".+:[0-9]+", title: "HOST:PORT" });
    const body = [
      element("p", {}, `Add a running, empty node to the cluster as a replica of ${node.address}. This starts a full resync.`),
      element("label", {}, "Node address", address),
    ];
    this.#ask("Add a replica", body, "Add replica", () => ({ do: "add-replica", address: address.value, primary: node.id }));
  }
}
