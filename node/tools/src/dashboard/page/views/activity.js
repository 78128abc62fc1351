// The latest operation and the running slot migrations, with progress bars and cancel buttons.

/**
 * @typedef {object} Activity
 * @property {string} key
 * @property {string} kind The CSS class.
 * @property {string} title
 * @property {string[]} lines
 * @property {number | undefined} fraction The share that is done, or `undefined` if unknown.
 * @property {MenuItem | undefined} button
 */

const OPERATION_RESULTS = new Map([
  ["done", "Finished"],
  ["failed", "Failed"],
  ["canceled", "Canceled"],
]);

class ActivityView {
  #operations;
  #section = query("#activity", HTMLElement);
  /** @type {Rows<Activity>} */
  #rows = new Rows(query("#activity ul", HTMLElement), ({ key }) => key, activityRow);
  /** The ID of the ended operation that the user has dismissed. */
  #dismissed = 0;

  /** @param {Operations} [operations] Absent if the page cannot change the cluster. */
  constructor(operations) {
    this.#operations = operations;
  }

  /** @param {Cluster} cluster */
  update(cluster) {
    const { operation, migrations } = cluster;
    const activities = migrations.map((migration) => this.#ofMigration(migration, cluster));
    if (operation && operation.state !== "idle" && operation.id !== this.#dismissed) {
      activities.unshift(this.#ofOperation(operation, cluster));
    }
    show(this.#section, activities.length > 0);
    this.#rows.update(activities);
  }

  /**
   * @param {OperationStatus} operation
   * @param {Cluster} cluster
   * @returns {Activity}
   */
  #ofOperation(operation, cluster) {
    const { id, title, state, step, detail, steps_begun: begun } = operation;
    // An operation takes more steps than planned if the cluster changes in the meantime.
    const total = Math.max(begun, operation.steps_planned);
    const result = OPERATION_RESULTS.get(state);
    const common = {
      key: `operation ${id}`,
      kind: `operation ${state}`,
      fraction: state === "done" ? 1 : Math.max(0, begun - 1) / total,
    };
    if (result) {
      const start = () => {
        this.#dismissed = id;
        this.update(cluster);
      };
      const button = { name: "Dismiss", start };
      return { ...common, title: `${result}: ${title}`, lines: [detail], button };
    }
    const current = begun ? `Step ${begun} of ${total}: ${step}` : "Starting";
    // A running migration has its own row, with the same progress.
    const progress = cluster.migrations.length ? "" : detail;
    const lines = [current, state === "canceling" ? "Canceling…" : progress];
    const start = () => this.#operations?.cancelOperation(operation);
    const button = state === "running" ? { name: "Cancel…", start } : undefined;
    return { ...common, title, lines, button };
  }

  /**
   * @param {Migration} migration
   * @param {Cluster} cluster
   * @returns {Activity}
   */
  #ofMigration(migration, cluster) {
    const { keys_received: received, elapsed, stalled } = migration;
    const keys = formatAmount(migration.keys_done, migration.keys_remaining, number.format);
    const progress = [
      migration.state,
      keys && `${keys} keys sent`,
      received !== undefined && `${number.format(received)} received`,
      formatAmount(migration.bytes_done, migration.bytes_remaining, bytes),
    ];
    const route = `From ${cluster.nameOf(migration.source)} to ${cluster.nameOf(migration.target)}`;
    const start = () => this.#operations?.cancelMigration(migration, cluster);
    return {
      key: `migration ${migration.name}`,
      kind: stalled ? "migration stalled" : "migration",
      title: `Migrating slots ${ranges(migration.slots, 4)}`,
      lines: [
        route + (elapsed === undefined ? "" : `, running for ${formatSeconds(elapsed)}`),
        progress.filter(Boolean).join(", "),
        stalled ? `Stalled: no progress for at least ${formatSeconds(stalled)}` : "",
      ],
      fraction: fractionOf(migration),
      button: this.#operations && { name: "Cancel…", start },
    };
  }
}

/** @returns {Row<Activity>} */
function activityRow() {
  /** @type {MenuItem | undefined} */
  let action;
  const button = element("button", { type: "button", click: () => action?.start() });
  const [title, bar] = [element("strong"), element("progress")];
  const lines = [element("p"), element("p"), element("p")];
  const row = element("li", {}, element("div", {}, title, button), bar, ...lines);
  return {
    element: row,
    update(activity) {
      action = activity.button;
      mark(row, "class", activity.kind);
      say(title, activity.title);
      mark(bar, "aria-label", activity.title);
      mark(bar, "value", activity.fraction?.toFixed(3));
      lines.forEach((line, index) => say(line, activity.lines[index] ?? ""));
      say(button, action?.name ?? "");
      show(button, Boolean(action));
    },
  };
}

/**
 * Formats an amount as `3`, or as `3 of 12` if the remaining amount is known.
 * @param {number | undefined} done
 * @param {number | undefined} remaining
 * @param {(value: number) => string} format
 */
function formatAmount(done, remaining, format) {
  if (done === undefined) return "";
  return format(done) + (remaining === undefined ? "" : ` of ${format(done + remaining)}`);
}

/**
 * Returns the share of a migration that is done, or `undefined` if it is unknown.
 * @param {Migration} migration
 */
function fractionOf(migration) {
  const { keys_done: keys = 0, keys_remaining: keysLeft = 0, keys_received: received } = migration;
  const { bytes_done: sent, bytes_remaining: unsent } = migration;
  // A Valkey source reports no amounts.
  if (sent === undefined || unsent === undefined || sent + unsent === 0) return undefined;
  const share = sent / (sent + unsent);
  // Data that the source has sent may still be in a socket buffer, so only the target can confirm
  // that the transfer is complete.
  if (received === undefined) return unsent > 0 ? share : undefined;
  return keys + keysLeft > 0 ? Math.min(share, received / (keys + keysLeft)) : share;
}

/** @param {number} time A duration in whole seconds. */
function formatSeconds(time) {
  return time < 60 ? `${time} s` : `${Math.floor(time / 60)} min ${time % 60} s`;
}
