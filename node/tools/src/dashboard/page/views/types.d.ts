// The types of the server's messages, and of the untyped scripts in the parent directory. All
// scripts of the page are concatenated, and therefore share one global scope.

type SlotRange = [number, number];
type Health = "well" | "loading" | "silent" | "suspected" | "failed";

/** `shoal_observer::SyncStatus`. */
interface SyncStatus {
  is_optin: boolean;
  state: string;
  is_eligible: boolean;
  members: string[];
  min_replicas: number;
  replicas: number;
  commit_lag_bytes: number;
  commit_lag_ms: number;
  held_clients: number;
}

/** `shoal_observer::Node`, with the node's part of `Voters` and `SyncReplication`. */
interface ClusterNode {
  id: string;
  address: string;
  role: "primary" | "replica";
  health: Health;
  slots: SlotRange[];
  vote?: "voter";
  isArbiter: boolean;
  isDraining: boolean;
  /** Whether the node is running, but refuses clients. */
  isRefusing: boolean;
  /** The short hostname, or else the address. */
  name: string;
  sync?: SyncStatus;
  primary?: string;
  answers?: boolean;
  connected?: boolean;
  lag?: number;
  memory?: number;
  memory_max?: number;
  keys?: number;
  clients?: number;
  rate?: number;
  input?: number;
  output?: number;
  latency?: number;
  server?: string;
}

interface Shard {
  /** The number that the page displays, or 0 for the nodes that belong to no shard. */
  number: number;
  nodes: ClusterNode[];
  owner: ClusterNode | null;
  slots: number;
}

/** `shoal_observer::Migration`. */
interface Migration {
  name: string;
  source: string;
  target: string;
  slots: SlotRange[];
  state: string;
  keys_done?: number;
  keys_remaining?: number;
  bytes_done?: number;
  bytes_remaining?: number;
  keys_received?: number;
  elapsed?: number;
  stalled?: number;
}

/** `shoal_observer::Autopilot`. */
interface Autopilot {
  state: "off" | "standby" | "idle" | "working" | "waiting" | "unknown";
  leader?: string;
  detail?: string;
  lock_holder?: string;
}

/** `shoal_observer::Comparison`. */
interface Comparison {
  seconds_ago?: number;
  copies?: number;
  problem?: "error" | "warning";
}

/** `shoal_observer::Overview`. */
interface Overview {
  is_standby: boolean;
  comparisons: Record<string, Comparison | undefined>;
  memory_problems: Record<string, "error" | "warning" | undefined>;
}

/** `shoal_observer::Command`. */
interface LoggedCommand {
  at: number;
  node: string;
  cost: number;
  text: string;
}

/** `shoal_observer::Commands`. */
interface CommandLists {
  slow: LoggedCommand[];
  large: LoggedCommand[];
  hot_keys: { node: string; key: string; rate: number }[];
}

/** `Status` in runner.rs. */
interface OperationStatus {
  id: number;
  title: string;
  state: "idle" | "running" | "canceling" | "done" | "failed" | "canceled";
  steps_planned: number;
  steps_begun: number;
  step: string;
  detail: string;
}

/** `Proposal` in runner.rs. */
interface Proposal {
  id: number;
  title: string;
  steps: string[];
  warnings: string[];
}

/** `Charts` in metrics/charts.rs. */
interface ChartData {
  start: number;
  step: number;
  len: number;
  nodes: string[];
  removed: string[];
  charts: Record<string, { name: string; values: (number | null)[] }[]>;
}

declare class Cluster {
  static answers(node: ClusterNode): boolean;
  static serves(owner: ClusterNode): boolean;
  nodes: Map<string, ClusterNode>;
  shards: Shard[];
  migrations: Migration[];
  operation: OperationStatus | null;
  autopilot: Autopilot | null;
  overview: Overview;
  findings: { level: "error" | "warning" | "note"; title: string }[];
  /** The number of slots that are served, or `null` until it is known. */
  served: number | null;
  commands: CommandLists | null;
  history: { at: number; writes: number }[];
  span: [number, number] | null;
  isStandalone: boolean;
  readonly isSingleManagedShard: boolean;
  readonly refuses: boolean;
  nameOf(id: string): string;
}

interface Row<T> {
  element: Element;
  update(item: T): void;
}

declare class Rows<T> {
  constructor(parent: Element, key: (item: T) => unknown, create: (item: T) => Row<T>);
  update(items: T[]): void;
}

declare function element<Tag extends keyof HTMLElementTagNameMap>(
  tag: Tag,
  attributes?: Record<string, string | number | boolean | undefined | ((event: Event) => unknown)>,
  ...children: (Node | string | undefined)[]
): HTMLElementTagNameMap[Tag];
declare function say(target: Element, text: string): void;
declare function mark(target: Element, name: string, value?: string | number | boolean): void;
declare function show(target: HTMLElement, isVisible: boolean): void;

declare const SLOTS: number;
declare const number: Intl.NumberFormat;
declare function short(value: number): string;
declare function bytes(value: number): string;
declare function duration(micros: number): string;
declare function plural(count: number, one: string, many: string): string;
declare function ranges(slots: SlotRange[], limit?: number): string;
declare function clock(at: number, isSimulated: boolean): string;
declare function hueOf(shard: number): number;
