// The 16,384 slots as a strip: who owns them, how many keys they hold, what they cost, and which are on the move.

/** Neighbours differ, whatever their number, and none is red: that is for what is wrong. */
const hueOf = (shard) => Math.round(65 + ((shard * 137.5 + 100) % 360) * 0.78);

class SlotsView {
  #cluster = null;
  /** The slot under the pointer. */
  #slot = null;

  constructor() {
    this.canvas = byId("strip");
    this.picture = new Picture(this.canvas, (...page) => this.#draw(...page));
    byId("slots-by").addEventListener("change", () => this.#refresh());
    this.canvas.addEventListener("pointermove", ({ offsetX }) => {
      this.#slot = Math.min(SLOTS - 1, Math.max(0, Math.floor((offsetX / this.canvas.clientWidth) * SLOTS)));
      this.#refresh();
    });
    this.canvas.addEventListener("pointerleave", () => {
      this.#slot = null;
      this.#refresh();
    });
  }

  update(cluster) {
    this.#cluster = cluster;
    const { heat } = cluster;
    show(byId("slots"), !cluster.isSingleManagedShard);
    show(byId("slots-by"), Boolean(heat?.keys?.length || heat?.load?.length));
    // Older servers do not tell the load, and all of them need a while for it.
    for (const input of byId("slots-by").querySelectorAll("input")) {
      show(input.parentElement, input.value === "owner" || Boolean(heat?.[input.value]?.length));
    }
    this.#refresh();
  }

  #refresh() {
    if (!this.#cluster) return;
    this.picture.paint();
    const text = this.#slot === null ? this.#summary() : this.#describe(this.#slot);
    say(byId("strip-text"), text);
    mark(byId("strip-text"), "title", text);
    mark(this.canvas, "aria-label", `Slots by ${this.#by()}`);
  }

  #by() {
    return document.querySelector("#slots-by input:checked").value;
  }

  #summary() {
    const { nodes, shards } = this.#cluster;
    const lost = [];
    let free = SLOTS;
    for (const { owner, slots } of shards) {
      free -= slots;
      if (owner && !Cluster.serves(owner)) lost.push(...owner.slots);
    }
    const parts = [];
    if (lost.length) parts.push(`Slots with an unavailable primary: ${ranges(lost, 4)}.`);
    if (this.#cluster.refuses) parts.push("The cluster is down, so the other primaries also reject commands.");
    if (free && nodes.size) parts.push(`${plural(free, "slot has", "slots have")} no owner.`);
    const moves = [...nodes.values()].flatMap((node) => node.moving.map(({ slot, to }) => ({ slot, from: node.id, to })));
    if (moves.length) {
      const [{ slot, from, to }] = moves;
      const more = moves.length > 1 ? ` and ${plural(moves.length - 1, "more", "more")}` : "";
      parts.push(`Migrating slot ${slot}${more}, from ${this.#cluster.nameOf(from)} to ${this.#cluster.nameOf(to)}.`);
    }
    const sharing = shards.filter((shard) => shard.slots).length;
    return parts.join(" ") || (sharing ? `${plural(sharing, "shard shares", "shards share")} ${number.format(SLOTS)} slots.` : "");
  }

  #describe(slot) {
    const { shards, heat } = this.#cluster;
    const holds = ({ owner }) => owner?.slots.some(([first, last]) => first <= slot && slot <= last);
    const shard = shards.find(holds);
    if (!shard) return `Slot ${slot}: no owner.`;
    const state = shard.owner.health === "well" ? "" : `, ${HEALTH[shard.owner.health][1]}`;
    const group = Math.floor((slot * 256) / SLOTS);
    const about = [
      heat?.keys?.length && `${number.format(heat.keys[group])} keys`,
      heat?.load?.length && `load ${short(heat.load[group])}`,
    ].filter(Boolean);
    const near = about.length ? `; its group of 64 slots: ${about.join(", ")}` : "";
    return `Slot ${slot}: shard ${shard.number}, ${shard.owner.name}${state}${near}.`;
  }

  #draw(pen, width, height, colour) {
    if (!this.#cluster) return;
    const { shards, heat, nodes, refuses } = this.#cluster;
    const at = (slot) => (slot / SLOTS) * width;
    const values = heat?.[this.#by()];
    const hatch = stripes(pen, colour("error"));
    pen.fillStyle = hatch;
    pen.fillRect(0, 0, width, height);
    pen.font = `600 11px ${colour("font")}`;
    pen.textAlign = "center";
    pen.textBaseline = "middle";
    for (const { number, owner } of shards) {
      for (const [first, last] of owner?.slots ?? []) {
        const [left, right] = [at(first), at(last + 1)];
        pen.clearRect(left, 0, right - left, height);
        pen.fillStyle = `oklch(${colour("shard-light")} ${values ? 0.02 : colour("shard-chroma")} ${hueOf(number)})`;
        pen.fillRect(left, 0, right - left, height);
        const lost = !Cluster.serves(owner);
        if (lost || refuses) {
          // Who only refuses is still there.
          const high = lost ? height : height / 4;
          pen.fillStyle = colour("page");
          pen.fillRect(left, height - high, right - left, high);
          pen.fillStyle = hatch;
          pen.fillRect(left, height - high, right - left, high);
        }
        if (!lost && right - left > 18 && !values) {
          pen.fillStyle = colour("shard-text");
          pen.fillText(number, (left + right) / 2, height / 2 + 0.5);
        }
        pen.fillStyle = colour("page");
        pen.fillRect(right - 0.5, 0, 0.5, height);
      }
    }
    if (values) this.#drawValues(pen, width, height, values, colour);
    for (const node of nodes.values()) {
      for (const { slot } of node.moving) {
        pen.fillStyle = colour("text");
        pen.fillRect(at(slot) - 0.5, 0, Math.max(2, at(1)), 6);
      }
    }
    pen.fillStyle = colour("text");
    for (const [first, last] of this.#cluster.migrations.flatMap(({ slots }) => slots)) {
      pen.fillRect(at(first) - 0.5, 0, Math.max(2, at(last + 1 - first)), 6);
    }
    if (this.#slot !== null) {
      pen.fillStyle = colour("text");
      pen.fillRect(at(this.#slot), 0, 1, height);
    }
  }

  #drawValues(pen, width, height, values, colour) {
    const most = Math.max(...values, 1e-9);
    const wide = width / values.length;
    pen.fillStyle = colour("accent");
    values.forEach((value, place) => {
      const high = (value / most) * (height - 4);
      pen.fillRect(place * wide, height - high, Math.max(wide - 0.5, 0.5), high);
    });
  }
}

/** What is not served is striped: red alone would not tell everybody. */
function stripes(pen, colour) {
  const tile = new OffscreenCanvas(8, 8);
  const brush = tile.getContext("2d");
  brush.strokeStyle = colour;
  brush.lineWidth = 2.5;
  brush.beginPath();
  for (const shift of [-8, 0, 8]) {
    brush.moveTo(shift - 2, 10);
    brush.lineTo(shift + 10, -2);
  }
  brush.stroke();
  return pen.createPattern(tile, "repeat");
}
