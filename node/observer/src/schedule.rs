//! The per-node polling schedule.

use core::time::Duration;

use shoal_slots::{Instant, NodeId};

use crate::events::Position;
use crate::member::micros;
use crate::request::Query;

/// The queries that are sent periodically.
const PERIODIC_QUERIES: [Query; 13] = [
    Query::Events(0),
    Query::Nodes,
    Query::State,
    Query::Info,
    Query::Migrations,
    Query::Voters,
    Query::Settings,
    Query::Slow,
    Query::LargeRequests,
    Query::LargeReplies,
    Query::HotKeys,
    Query::Users,
    Query::Libraries,
];

/// Retry interval for a command that the node does not support or permit.
const UNSUPPORTED_RETRY: Duration = Duration::from_secs(300);
/// Retry interval for a command that failed with `LOADING` or `MASTERDOWN`.
const TEMPORARY_ERROR_RETRY: Duration = Duration::from_secs(2);
/// A query that is due within this time is sent early, so that it shares a request with the queries
/// that are due now.
const BATCH_WINDOW: Duration = Duration::from_millis(20);
/// How long to postpone a Shoal- or Valkey-specific query while the node's `INFO` reply has not yet
/// identified the server.
const UNKNOWN_SERVER_RETRY: Duration = Duration::from_millis(100);
/// The interval of `CLUSTER INFO` on the leader of the autopilot, between cluster events.
const LEADER_PERIOD: Duration = Duration::from_millis(250);
pub(crate) const NEVER: Instant = Instant::from_micros(u64::MAX);

/// The due times of one node's queries.
#[derive(Clone, Debug)]
pub(crate) struct Schedule {
    due: [Instant; PERIODIC_QUERIES.len()],
    in_flight: bool,
    /// Whether the node has replied since its last failure.
    is_responsive: bool,
    /// Earliest time of the next request, after the node failed to respond.
    not_before: Instant,
    /// One-time queries for slot statistics, which are added to the next request.
    pub(crate) extra: Vec<Query>,
    /// Whether this node is the reference node, whose view of the cluster the observer reports.
    pub(crate) is_reference: bool,
    /// Whether the node is not in cluster mode, and would reject `CLUSTER` commands.
    pub(crate) is_standalone: bool,
    /// Whether `CLUSTER GETSLOTMIGRATIONS` is sent only rarely, because its reply is long and lists
    /// no running migration.
    pub(crate) has_long_migration_log: bool,
    /// The node's part in self-management, which determines how often it gets `CLUSTER INFO`.
    pub(crate) duty: Duty,
    /// The ID after which the next `CLUSTER EVENTS` starts.
    pub(crate) last_event: u64,
    /// The last entry of `CLUSTER EVENTS` that this node has sent.
    pub(crate) seen_event: Position,
    /// The delay from the start of each polling period until this node is polled.
    ///
    /// All nodes of a shard have the same delay. Their replication offsets are thus sampled at the
    /// same time, which gives an accurate replication lag. Different shards have different delays,
    /// which spreads the requests over time.
    phase: Duration,
}

/// A node's part in self-management.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Duty {
    Unmanaged,
    Managed,
    AutopilotLeader,
}

impl Schedule {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            due: [now; PERIODIC_QUERIES.len()],
            in_flight: false,
            is_responsive: false,
            not_before: now,
            extra: Vec::new(),
            is_reference: false,
            is_standalone: false,
            has_long_migration_log: false,
            duty: Duty::Unmanaged,
            last_event: 0,
            seen_event: Position::default(),
            phase: Duration::ZERO,
        }
    }

    /// Sets the offset of this node's polls within the polling period. The offset is derived from
    /// the ID of the shard's primary, so that all nodes of a shard are polled at the same time.
    pub(crate) fn align_with_shard(&mut self, primary: NodeId) {
        let [a, b, ..] = *primary.as_bytes();
        // The first two hex digits of the primary's ID select one of 256 offsets within a second.
        let digit = |byte: u8| char::from(byte).to_digit(36).unwrap_or(0) % 16;
        self.phase = Duration::from_millis(u64::from(digit(a) * 16 + digit(b)) * 1000 / 256);
    }

    pub(crate) fn next(&self) -> Instant {
        let due = if self.extra.is_empty() {
            self.due.into_iter().fold(NEVER, Instant::min)
        } else {
            self.not_before
        };
        if self.in_flight {
            NEVER
        } else {
            due.max(self.not_before)
        }
    }

    /// Returns the queries that are due for this node, and records that a request is in flight.
    /// `server` is the node's software and version, such as `redis 7.2.4`, if known.
    pub(crate) fn begin(&mut self, now: Instant, server: Option<&str>) -> Vec<Query> {
        let mut queries = Vec::new();
        if now < self.next() {
            return queries;
        }
        // A withheld reply would take those of the other queries with it.
        let mut periodic = PERIODIC_QUERIES.into_iter().zip(self.due);
        if self.is_responsive
            && let Some((query, _)) = periodic.find(|(it, due)| it.reads_data() && *due <= now)
        {
            self.in_flight = true;
            return vec![query];
        }
        for (query, due) in PERIODIC_QUERIES.into_iter().zip(&mut self.due) {
            if *due > now + BATCH_WINDOW || query.reads_data() {
                continue;
            }
            if self.is_standalone && query.needs_cluster_mode() {
                *due = NEVER;
                continue;
            }
            // Until the server type is known, send only commands that all servers support.
            if !query.is_supported_by(server.unwrap_or("redis")) {
                *due = now + server.map_or(UNKNOWN_SERVER_RETRY, |_| UNSUPPORTED_RETRY);
                continue;
            }
            queries.push(match query {
                Query::Events(_) => Query::Events(self.last_event),
                query => query,
            });
        }
        queries.append(&mut self.extra);
        self.in_flight = !queries.is_empty();
        queries
    }

    /// Schedules the next poll of each query in `sent`, after the node has replied. Queries in
    /// `refused` returned an error, and are retried only after [`UNSUPPORTED_RETRY`].
    pub(crate) fn finish(&mut self, now: Instant, sent: &[Query], refused: &[Query], fast: bool) {
        (self.in_flight, self.is_responsive) = (false, true);
        for (query, due) in PERIODIC_QUERIES.into_iter().zip(&mut self.due) {
            let matches_query =
                |other: &Query| core::mem::discriminant(other) == core::mem::discriminant(&query);
            if refused.iter().any(matches_query) {
                *due = now + UNSUPPORTED_RETRY;
            } else if sent.iter().any(matches_query) {
                let period = match query {
                    Query::Migrations if !self.has_long_migration_log => Duration::from_secs(1),
                    // Many goals of the autopilot take less than a second.
                    Query::State if self.duty == Duty::AutopilotLeader && fast => {
                        period(query, true, true)
                    }
                    Query::State if self.duty == Duty::AutopilotLeader => LEADER_PERIOD,
                    Query::State if self.duty == Duty::Managed => {
                        period(query, true, self.is_reference && fast)
                    }
                    _ => period(query, self.is_reference, fast),
                };
                // The node is polled at the times `n * period + self.phase`. Choose the first such
                // time that is at least half a period from now.
                let cycle = micros(period).max(1);
                let early = micros(self.phase) % cycle;
                let soon = (now + period / 2).as_micros().saturating_sub(early);
                *due = Instant::from_micros(soon.div_ceil(cycle).saturating_mul(cycle) + early);
            }
        }
    }

    /// Backs off after the node failed to respond.
    pub(crate) fn fail(&mut self, now: Instant, fast: bool) {
        (self.in_flight, self.is_responsive) = (false, false);
        self.not_before = now + Duration::from_millis(if fast { 250 } else { 2000 });
        // The node may come back with a different server version or configuration, so repeat every
        // query on the next attempt.
        self.due = [self.not_before; PERIODIC_QUERIES.len()];
        self.last_event = 0;
    }

    /// Repeats `queries` soon, because their replies were temporary errors or are outdated.
    pub(crate) fn retry_soon(&mut self, now: Instant, queries: &[Query]) {
        for (query, due) in PERIODIC_QUERIES.into_iter().zip(&mut self.due) {
            if queries.contains(&query) {
                *due = (*due).min(now + TEMPORARY_ERROR_RETRY);
            }
        }
    }

    /// Makes all cheap queries due immediately.
    pub(crate) fn expedite(&mut self, now: Instant) {
        self.not_before = now;
        for (query, due) in PERIODIC_QUERIES.into_iter().zip(&mut self.due) {
            if query.is_cheap() {
                *due = now;
            }
        }
    }
}

fn period(query: Query, is_reference: bool, fast: bool) -> Duration {
    Duration::from_millis(match query {
        Query::Nodes | Query::State if is_reference && fast => 100,
        Query::Events(_) if fast => 200,
        Query::Nodes | Query::State | Query::Voters if is_reference => 1000,
        Query::Events(_) | Query::Info => 1000,
        Query::Settings | Query::Users | Query::Libraries => 60_000,
        _ => 10_000,
    })
}
