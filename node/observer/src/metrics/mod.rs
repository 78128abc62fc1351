//! Prometheus metrics for a node. The series match those of redis_exporter and derive from the same
//! replies, so that existing dashboards and alerts keep working.

mod comparison;
mod families;
mod help;
mod management;
mod proxy;
#[cfg(test)]
mod reference;
mod series;
mod sync;

use std::collections::BTreeMap;

use shoal_config::info_fields::{LIMITS_ACTING_MS, MAXMEMORY_EFFECTIVE, SHOAL_VERSION};
use shoal_resp::Frame;

use crate::Info;
use crate::management::Management;
use families::Families;
use families::Kind::{Counter, Gauge, Histogram, Summary};
use series::series;

pub use proxy::proxy_page;

#[doc(hidden)]
#[allow(deprecated, reason = "re-exports the old name")]
pub use crate::compat::QUESTIONS;

/// The commands whose replies [`page`] expects, in this order. Error replies are allowed.
pub const COMMANDS: [&[&str]; 10] = [
    &["INFO", "ALL"],
    &[
        "CONFIG",
        "GET",
        "databases",
        "io-threads",
        "maxclients",
        "maxmemory",
        "repl-backlog-size",
        "repl-compare-interval",
        "client-output-buffer-limit",
        "commandlog-*",
    ],
    &["CLUSTER", "INFO"],
    &["SLOWLOG", "LEN"],
    &["SLOWLOG", "GET", "1"],
    &["LATENCY", "LATEST"],
    &["LATENCY", "HISTOGRAM"],
    &["COMMANDLOG", "LEN", "slow"],
    &["COMMANDLOG", "LEN", "large-request"],
    &["COMMANDLOG", "LEN", "large-reply"],
];

/// Renders the body of a Prometheus `/metrics` response from the `replies` to [`COMMANDS`]. `now`
/// is Unix time in seconds.
///
/// Series whose command failed are omitted. `redis_up` is 0 if `INFO` failed.
#[must_use]
pub fn page(now: u64, replies: &[Frame]) -> String {
    let mut page = Page::default();
    let reply = |index: usize| {
        replies
            .get(index)
            .filter(|reply| reply.as_error().is_none())
    };
    let info = reply(0).map(Info::from).unwrap_or_default();
    page.gauge("up", &[], u8::from(info != Info::default()));
    let config = reply(1).map(pairs).unwrap_or_default();
    page.add_info(now, &info);
    let interval = value(&config, "repl-compare-interval");
    comparison::add(&mut page.families, &info, interval);
    sync::add(&mut page.families, &info);
    page.add_config(&config);
    page.add_cluster_info(&reply(2).map(Info::from).unwrap_or_default());
    page.add_databases(&info, &config);
    page.add_slow_log(reply(3), reply(4));
    page.add_spikes(reply(5));
    page.add_latencies(reply(6));
    let logs = ["slow", "large_request", "large_reply"];
    for (index, log) in (7..).zip(logs) {
        if let Some(len) = reply(index).and_then(Frame::as_integer) {
            page.gauge(&format!("commandlog_{log}_length"), &[], len);
        }
    }
    page.families.text()
}

type Labels<'a> = &'a [(&'a str, &'a str)];

#[derive(Default)]
struct Page {
    families: Families,
    /// The call count and total microseconds of each command.
    commands: BTreeMap<String, (f64, f64)>,
}

impl Page {
    fn gauge(&mut self, name: &str, labels: Labels<'_>, value: impl core::fmt::Display) {
        self.families.add(Gauge, &redis(name), labels, value);
    }

    fn counter(&mut self, name: &str, labels: Labels<'_>, value: impl core::fmt::Display) {
        self.families.add(Counter, &redis(name), labels, value);
    }

    /// Adds the metric that corresponds to a field of `INFO` or `CLUSTER INFO`. Skips a field that
    /// has no metric or whose value is not numeric.
    fn add_field(&mut self, field: &str, value: &str) {
        if let (Some((kind, name)), Some(value)) = (series(field), number(value)) {
            self.families.add(kind, &redis(name), &[], value);
        }
    }

    fn add_cluster_info(&mut self, info: &Info) {
        for (field, value) in info.fields().filter(|it| !Management::is_field(it.0)) {
            self.add_field(field, value);
        }
        if let Some(node) = Management::parse(info) {
            management::add(&mut self.families, &node);
        }
    }

    fn add_info(&mut self, now: u64, info: &Info) {
        let of = |field: &str| info.get(field).unwrap_or_default();
        let primary = [
            ("master_host", of("master_host")),
            ("master_port", of("master_port")),
        ];
        for (field, value) in info.fields() {
            if let Some(command) = field.strip_prefix("cmdstat_") {
                self.add_command(command, value);
            } else if let Some(error) = field.strip_prefix("errorstat_") {
                let count = Info::subfield(value, "count").unwrap_or("0");
                self.counter("errors_total", &[("err", error)], count);
            } else if field.starts_with("slave") && value.starts_with("ip=") {
                self.add_replica(value);
            } else if field == "slot_exports" {
                self.add_migrations("export", value);
            } else if field == "slot_imports" {
                self.add_migrations("import", value);
            } else if field == "maxmemory" {
                // Rules and dashboards divide by this metric, so it must also reflect the budget.
                self.add_field(field, info.get(MAXMEMORY_EFFECTIVE).unwrap_or(value));
            } else {
                self.add_field(field, value);
            }
        }
        // A latency summary includes the call count from the command's `cmdstat_*` field. Add the
        // summaries in a second pass, when all of those fields have been read.
        for (field, value) in info.fields() {
            if let Some(command) = field.strip_prefix("latency_percentiles_usec_") {
                self.add_percentiles(command, value);
            }
        }
        for (name, seconds) in crate::doctor::certificate_lifetimes(info) {
            let (metric, labels) = ("shoal_tls_cert_expires_in_seconds", [("cert", name)]);
            self.families.add(Gauge, metric, &labels, seconds);
        }
        self.add_limits(info);
        if let Some(count) = info.get("audit_lines_lost") {
            (self.families).add(Counter, "shoal_audit_lines_lost_total", &[], count);
        }
        if let Some(micros) = info.get("lock_held_usec").and_then(number) {
            let metric = "shoal_lock_held_seconds_total";
            self.families.add(Counter, metric, &[], micros / 1e6);
        }
        if let Some(uptime) = info.number("uptime_in_seconds") {
            self.gauge("start_time_seconds", &[], now.saturating_sub(uptime));
        }
        if let Some(took) = info.get("latest_fork_usec").and_then(number) {
            self.gauge("latest_fork_seconds", &[], took / 1e6);
        }
        if let Some(status) = info.get("master_link_status") {
            self.gauge("master_link_up", &primary, u8::from(status == "up"));
            let labels = [&primary[..], &[("read_only", of("slave_read_only"))]].concat();
            self.gauge("slave_info", &labels, 1);
        }
        for field in [
            "master_last_io_seconds_ago",
            "master_sync_in_progress",
            "slave_repl_offset",
        ] {
            if let Some(value) = info.get(field) {
                self.gauge(field, &primary, value);
            }
        }
        let about = [
            "role",
            "redis_version",
            "redis_build_id",
            "redis_mode",
            "os",
            "maxmemory_policy",
            "tcp_port",
            "run_id",
            "process_id",
            "master_replid",
        ];
        if info.fields().next().is_some() {
            self.gauge("instance_info", &about.map(|field| (field, of(field))), 1);
        }
        if let Some(version) = info.get(SHOAL_VERSION) {
            let labels = [
                ("version", version),
                ("commit", of("redis_git_sha1")),
                ("dirty", of("redis_git_dirty")),
            ];
            self.families.add(Gauge, "shoal_build_info", &labels, 1);
            // `INFO` omits these fields while there is no such file.
            for field in ["damaged_files", "set_aside_files"] {
                let count = info.get(field).unwrap_or("0");
                (self.families).add(Gauge, &format!("shoal_{field}"), &[], count);
            }
        }
    }

    /// Adds the memory budget, and the time for which each resource limit has acted.
    fn add_limits(&mut self, info: &Info) {
        for (field, metric) in [
            ("maxmemory_rss", "shoal_memory_budget_bytes"),
            (MAXMEMORY_EFFECTIVE, "shoal_memory_data_limit_bytes"),
            ("mem_pool_size", "shoal_memory_pool_bytes"),
            ("mem_pool_used", "shoal_memory_pool_used_bytes"),
        ] {
            if let Some(bytes) = info.get(field) {
                self.families.add(Gauge, metric, &[], bytes);
            }
        }
        let acting = info.get(LIMITS_ACTING_MS).unwrap_or_default();
        let totals = info.get("limits_total_ms").unwrap_or_default().split(',');
        for (limit, total) in totals.filter_map(|pair| pair.split_once('=')) {
            for (kind, metric, millis) in [
                (
                    Gauge,
                    "shoal_limit_acting_seconds",
                    Info::subfield(acting, limit),
                ),
                (Counter, "shoal_limit_seconds_total", Some(total)),
            ] {
                let seconds = millis.and_then(number).unwrap_or(0.0) / 1e3;
                self.families
                    .add(kind, metric, &[("limit", limit)], seconds);
            }
        }
    }

    /// Adds a `cmdstat_*` field, such as `calls=2,usec=31,rejected_calls=0,failed_calls=0`.
    fn add_command(&mut self, command: &str, value: &str) {
        let labels = [("cmd", command)];
        let count = |name| Info::subfield(value, name).and_then(number);
        let (calls, micros) = (count("calls").unwrap_or(0.0), count("usec").unwrap_or(0.0));
        self.commands.insert(command.to_owned(), (calls, micros));
        self.counter("commands_total", &labels, calls);
        self.counter("commands_duration_seconds_total", &labels, micros / 1e6);
        for (field, name) in [
            ("rejected_calls", "commands_rejected_calls_total"),
            ("failed_calls", "commands_failed_calls_total"),
        ] {
            if let Some(count) = count(field) {
                self.counter(name, &labels, count);
            }
        }
    }

    /// Adds a command's latency percentiles, such as `p50=1.003,p99=15.039`.
    fn add_percentiles(&mut self, command: &str, value: &str) {
        const NAME: &str = "redis_latency_percentiles_usec";
        let Some((calls, micros)) = self.commands.get(command).copied() else {
            return;
        };
        for (percentile, value) in value.split(',').filter_map(|part| part.split_once('=')) {
            let percentile = percentile.trim_start_matches('p');
            if percentile.parse::<f64>().is_err() {
                continue;
            }
            let labels = [("cmd", command), ("quantile", percentile)];
            self.families.add(Summary, NAME, &labels, value);
        }
        let labels = [("cmd", command)];
        self.families
            .add_part(Summary, NAME, "_sum", &labels, micros);
        self.families
            .add_part(Summary, NAME, "_count", &labels, calls);
    }

    /// Adds a `slaveN` field, such as `ip=10.0.0.2,port=6379,state=online,offset=98,lag=0`.
    fn add_replica(&mut self, value: &str) {
        let of = |name| Info::subfield(value, name).unwrap_or_default();
        let labels = [
            ("slave_ip", of("ip")),
            ("slave_port", of("port")),
            ("slave_state", of("state")),
        ];
        self.gauge("connected_slave_offset_bytes", &labels, of("offset"));
        self.gauge("connected_slave_lag_seconds", &labels, of("lag"));
    }

    /// Adds the `slot_exports` or `slot_imports` field, such as `running=1,success=2,keys_done=70`.
    fn add_migrations(&mut self, direction: &str, value: &str) {
        let direction = ("direction", direction);
        for (name, value) in value.split(',').filter_map(|part| part.split_once('=')) {
            if matches!(name, "success" | "failed" | "cancelled") {
                let labels = [direction, ("outcome", name)];
                self.families
                    .add(Counter, "shoal_slot_migrations_total", &labels, value);
            } else {
                let name = format!("shoal_slot_migrations_{name}");
                self.families.add(Gauge, &name, &[direction], value);
            }
        }
    }

    /// Adds per-database key counts, including zeros for the empty databases that `INFO` omits.
    fn add_databases(&mut self, info: &Info, config: &[(String, String)]) {
        let databases = match info.get("cluster_enabled") {
            Some("1") => Some(1),
            _ => value(config, "databases").and_then(|count| count.parse().ok()),
        };
        let all: BTreeMap<&str, &str> = info.fields().collect();
        let empty = (0..databases.unwrap_or(0)).map(|number: u32| format!("db{number}"));
        let empty: Vec<String> = empty.filter(|name| !all.contains_key(&name[..])).collect();
        let empty = empty.iter().map(|name| (&name[..], "keys=0,expires=0"));
        let filled = all.iter().map(|(name, value)| (*name, *value));
        let is_database = |name: &str| {
            let number = name.strip_prefix("db");
            number.is_some_and(|number| number.parse::<u32>().is_ok())
        };
        for (name, value) in filled.filter(|(name, _)| is_database(name)).chain(empty) {
            let of = |name| Info::subfield(value, name);
            let labels = [("db", name)];
            self.gauge("db_keys", &labels, of("keys").unwrap_or("0"));
            self.gauge("db_keys_expiring", &labels, of("expires").unwrap_or("0"));
            if let Some(ttl) = of("avg_ttl").and_then(number) {
                self.gauge("db_avg_ttl_seconds", &labels, ttl / 1e3);
            }
        }
    }

    fn add_config(&mut self, config: &[(String, String)]) {
        for (name, value) in config {
            let is_series = name.starts_with("commandlog-");
            let is_limit = ["io-threads", "maxclients", "maxmemory", "repl-backlog-size"];
            if let Some(value) = number(value).filter(|_| is_series) {
                self.gauge(&name.replace('-', "_"), &[], value);
            } else if let Some(value) = number(value).filter(|_| is_limit.contains(&&name[..])) {
                self.gauge(&format!("config_{}", name.replace('-', "_")), &[], value);
            }
        }
        let limits = value(config, "client-output-buffer-limit").unwrap_or_default();
        let tokens: Vec<&str> = limits.split(' ').collect();
        for [class, hard, soft, seconds] in tokens.as_chunks().0 {
            const BYTES: &str = "config_client_output_buffer_limit_bytes";
            const SECONDS: &str = "config_client_output_buffer_limit_overcome_seconds";
            self.gauge(BYTES, &[("class", class), ("limit", "hard")], hard);
            self.gauge(BYTES, &[("class", class), ("limit", "soft")], soft);
            self.gauge(SECONDS, &[("class", class), ("limit", "soft")], seconds);
        }
    }

    fn add_slow_log(&mut self, len: Option<&Frame>, last: Option<&Frame>) {
        if let Some(len) = len.and_then(Frame::as_integer) {
            self.gauge("slowlog_length", &[], len);
        }
        let Some(entries) = last.and_then(Frame::as_items) else {
            return;
        };
        let entry = entries
            .first()
            .and_then(Frame::as_items)
            .unwrap_or_default();
        let number = |index| entry.get(index).and_then(Frame::as_integer).unwrap_or(0);
        self.gauge("slowlog_last_id", &[], number(0));
        let seconds = number(2) as f64 / 1e6;
        self.gauge("last_slow_execution_duration_seconds", &[], seconds);
    }

    /// Adds a `LATENCY LATEST` reply: each event's name, last time and duration in milliseconds.
    fn add_spikes(&mut self, spikes: Option<&Frame>) {
        for spike in spikes.and_then(Frame::as_items).unwrap_or_default() {
            if let Some([event, at, took, ..]) = spike.as_items()
                && let (Some(event), Some(at)) = (event.as_bytes(), at.as_integer())
            {
                let event = String::from_utf8_lossy(event);
                let labels = [("event_name", &event[..])];
                let seconds = took.as_integer().unwrap_or(0) as f64 / 1e3;
                self.gauge("latency_spike_last", &labels, at);
                self.gauge("latency_spike_duration_seconds", &labels, seconds);
            }
        }
    }

    /// Adds a `LATENCY HISTOGRAM` reply: each command's calls and cumulative microsecond buckets.
    fn add_latencies(&mut self, latencies: Option<&Frame>) {
        const NAME: &str = "redis_commands_latencies_usec";
        let commands = latencies.and_then(Frame::as_items).unwrap_or_default();
        for [name, about] in commands.as_chunks().0 {
            let (Some(name), Some(about)) = (name.as_bytes(), about.as_items()) else {
                continue;
            };
            let name = String::from_utf8_lossy(name);
            let [_, calls, _, buckets] = about else {
                continue;
            };
            let calls = calls.as_integer().unwrap_or(0);
            for [micros, count] in buckets.as_items().unwrap_or_default().as_chunks().0 {
                let micros = micros.as_integer().unwrap_or(0).to_string();
                let labels = [("cmd", &name[..]), ("le", &micros[..])];
                let count = count.as_integer().unwrap_or(0);
                self.families
                    .add_part(Histogram, NAME, "_bucket", &labels, count);
            }
            let all = [("cmd", &name[..]), ("le", "+Inf")];
            self.families
                .add_part(Histogram, NAME, "_bucket", &all, calls);
            let labels = [("cmd", &name[..])];
            let sum = self.micros_of(&name);
            self.families
                .add_part(Histogram, NAME, "_sum", &labels, sum);
            self.families
                .add_part(Histogram, NAME, "_count", &labels, calls);
        }
    }

    /// Returns the total microseconds spent in a command and its subcommands.
    fn micros_of(&self, command: &str) -> f64 {
        let all = self.commands.iter();
        let of_it =
            all.filter(|(name, _)| name.split('|').next() == Some(command) || *name == command);
        of_it.map(|(_, (_, micros))| micros).sum()
    }
}

fn redis(name: &str) -> String {
    format!("redis_{name}")
}

/// Parses a finite number, or maps a status such as `ok` or `err` to 1 or 0.
fn number(text: &str) -> Option<f64> {
    match text {
        "ok" | "true" => Some(1.0),
        "err" | "fail" | "false" => Some(0.0),
        text => text.parse().ok().filter(|number: &f64| number.is_finite()),
    }
}

fn pairs(reply: &Frame) -> Vec<(String, String)> {
    let text = |frame: &Frame| {
        frame
            .as_bytes()
            .map(|bytes| String::from_utf8_lossy(bytes).into_owned())
    };
    let (items, _) = reply.as_items().unwrap_or_default().as_chunks();
    let pair = |[name, value]: &[Frame; 2]| Some((text(name)?, text(value)?));
    items.iter().filter_map(pair).collect()
}

fn value<'a>(config: &'a [(String, String)], name: &str) -> Option<&'a str> {
    let found = config.iter().find(|(found, _)| found == name);
    found.map(|(_, value)| &value[..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_page_reports_only_that_the_server_is_down_if_the_server_did_not_reply() {
        let expected = "# HELP redis_up 1 if the server replied to `INFO`, otherwise 0.\n\
                        # TYPE redis_up gauge\nredis_up 0\n";
        assert_eq!(page(0, &[]), expected);
    }
}
