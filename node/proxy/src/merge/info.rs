//! The `INFO` of one standalone primary, from that of several cluster nodes.

use core::fmt::Write;

use crate::Stats;
use crate::stats::Totals;

/// Fields whose values describe the proxy.
const FIXED: [(&str, &str); 4] = [
    ("redis_mode", "standalone"),
    ("server_mode", "standalone"),
    ("cluster_enabled", "0"),
    ("role", "master"),
];

/// The counts of replicas. Like `WAIT`, they report the minimum over the primaries.
const MINIMIZED: [&str; 2] = ["connected_slaves", "min_slaves_good_slaves"];

/// The sections whose numbers are added up. The other sections come from the first node, except for
/// some fields of `Persistence` and `Replication`.
const SUMMED: [&str; 6] = [
    "Clients",
    "Memory",
    "Stats",
    "Commandstats",
    "Errorstats",
    "Keyspace",
];

/// Parts of the names of numbers that make no sense as a sum.
const NOT_SUMMED: [&str; 7] = [
    "avg_",
    "_max_",
    "latest_",
    "maxclients",
    "perc",
    "ratio",
    "total_system",
];

/// The fields that the section `Proxy` repeats for each primary. With them, `shoal restore` detects a
/// failover or a restart behind the proxy, and waits for the replicas.
const PER_PRIMARY: [&str; 8] = [
    "role",
    "run_id",
    "server_time_usec",
    "master_replid",
    "master_repl_offset",
    "evicted_keys",
    "maxmemory",
    "maxmemory_rss",
];

struct Section<'a> {
    name: &'a str,
    fields: Vec<(&'a str, String)>,
}

/// Merges the texts of the primaries with the proxy's `totals` since `CONFIG RESETSTAT`. With a list
/// of `nodes`, appends the proxy's own section.
pub(crate) fn merge_info(
    texts: &[String],
    stats: &Stats,
    totals: Totals,
    nodes: Option<String>,
) -> String {
    let mut merged: Vec<Section<'_>> = Vec::new();
    for section in texts.iter().flat_map(|text| parse(text)) {
        match merged.iter_mut().find(|it| it.name == section.name) {
            Some(total) if SUMMED.contains(&total.name) => total.add(section),
            Some(total) if total.name == "Persistence" => total.add_persistence(section),
            Some(total) if total.name == "Replication" => total.add_replication(section),
            Some(_) => {}
            None => merged.push(section),
        }
    }
    for section in &mut merged {
        section.add_own(stats, totals);
    }
    let mut primaries = String::new();
    if let Some(nodes) = nodes {
        primaries.extend(texts.iter().enumerate().filter_map(describe_primary));
        let fields = stats
            .fields()
            .map(|(name, value)| (name, value.to_string()));
        merged.push(Section {
            name: "Proxy",
            fields: fields.chain([("proxy_nodes", nodes)]).collect(),
        });
    }
    let texts = merged.iter().map(Section::render);
    Vec::from_iter(texts).join("\r\n") + &primaries
}

/// Returns the lines for a primary and its replicas, if its text has the section `Replication`.
fn describe_primary((number, text): (usize, &String)) -> Option<String> {
    let fields = || text.lines().filter_map(|line| line.split_once(':'));
    fields().find(|it| it.0 == "role")?;
    let own = fields().filter(|it| PER_PRIMARY.contains(&it.0));
    let own = Vec::from_iter(own.map(|(name, value)| format!("{name}={value}")));
    let mut lines = format!("proxy_primary{number}:{}\r\n", own.join(","));
    for (name, value) in fields().filter(|it| is_replica(it.0)) {
        let _ = write!(lines, "proxy_primary{number}_{name}:{value}\r\n");
    }
    Some(lines)
}

fn is_replica(field: &str) -> bool {
    (field.strip_prefix("slave")).is_some_and(|it| it.parse::<u32>().is_ok())
}

fn parse(text: &str) -> Vec<Section<'_>> {
    let mut sections = Vec::new();
    for line in text.lines() {
        if let Some(name) = line.strip_prefix("# ") {
            let fields = Vec::new();
            sections.push(Section { name, fields });
        } else if let Some((name, value)) = line.split_once(':')
            && let Some(section) = sections.last_mut()
        {
            section.fields.push((name, value.to_owned()));
        }
    }
    sections
}

impl Section<'_> {
    fn add(&mut self, other: Self) {
        for (name, value) in other.fields {
            match self.fields.iter_mut().find(|it| it.0 == name) {
                Some((_, total)) if total.contains('=') => *total = add_lists(total, &value),
                Some((_, total)) => *total = add_numbers(name, total, &value),
                None => self.fields.push((name, value)),
            }
        }
    }

    /// Adds another node's unsaved changes, and adopts its failed and running saves.
    fn add_persistence(&mut self, other: Self) {
        for (name, value) in other.fields {
            let Some((_, total)) = self.fields.iter_mut().find(|it| it.0 == name) else {
                continue;
            };
            if name == "rdb_changes_since_last_save" {
                *total = add_numbers(name, total, &value);
            } else if value == "err" || (name.ends_with("_in_progress") && value == "1") {
                *total = value;
            }
        }
    }

    /// Adopts another primary's counts of replicas if they are lower.
    fn add_replication(&mut self, other: Self) {
        for (name, value) in other.fields {
            if MINIMIZED.contains(&name)
                && let Some((_, least)) = self.fields.iter_mut().find(|field| field.0 == name)
                && value.parse::<u64>().ok() < least.parse().ok()
            {
                *least = value;
            }
        }
    }

    /// Accounts for the connections and errors that only the proxy has seen.
    fn add_own(&mut self, stats: &Stats, totals: Totals) {
        for (name, value) in &mut self.fields {
            let plus = |count: u64| add_numbers(name, value, &count.to_string());
            *value = match *name {
                // The nodes count links, which stand for the same clients.
                "connected_clients" => stats.clients.to_string(),
                "total_connections_received" => totals.admitted().to_string(),
                // A Shoal node omits the refusals of its own proxy from the reply to any proxy.
                "rejected_connections" => plus(totals.refused_connections),
                "total_error_replies" => plus(totals.invalid_commands),
                _ => continue,
            };
        }
        if self.name == "Errorstats" && totals.invalid_commands > 0 {
            let count = format!("count={}", totals.invalid_commands);
            self.add(Self {
                name: self.name,
                fields: vec![("errorstat_ERR", count)],
            });
        }
    }

    fn render(&self) -> String {
        let mut text = format!("# {}\r\n", self.name);
        for (name, value) in &self.fields {
            let bytes = name.strip_suffix("_human").and_then(|plain| {
                let field = self.fields.iter().find(|it| it.0 == plain)?;
                field.1.parse().ok()
            });
            let value = match FIXED.iter().find(|it| it.0 == *name) {
                _ if is_replica(name) => continue,
                Some((_, fixed)) => (*fixed).to_owned(),
                None => bytes.map_or_else(|| value.clone(), human_size),
            };
            let _ = write!(text, "{name}:{value}\r\n");
        }
        text
    }
}

fn add_numbers(name: &str, one: &str, other: &str) -> String {
    match (one.parse::<i64>(), other.parse::<i64>()) {
        (Ok(one), Ok(other)) if !NOT_SUMMED.iter().any(|it| name.contains(it)) => {
            one.saturating_add(other).to_string()
        }
        _ => one.to_owned(),
    }
}

/// Adds values of the form `keys=1,expires=0`. A node may omit the items that are zero.
fn add_lists(one: &str, other: &str) -> String {
    let mut sums: Vec<(&str, String)> = Vec::new();
    let items = one.split(',').chain(other.split(','));
    for (name, value) in items.filter_map(|it| it.split_once('=')) {
        match sums.iter_mut().find(|it| it.0 == name) {
            Some((_, total)) => *total = add_numbers(name, total, value),
            None => sums.push((name, value.to_owned())),
        }
    }
    let items = sums.iter().map(|(name, total)| format!("{name}={total}"));
    Vec::from_iter(items).join(",")
}

fn human_size(bytes: u64) -> String {
    let power = (bytes.max(1).ilog2() / 10) as usize;
    match ["K", "M", "G", "T", "P", "E"].get(power.wrapping_sub(1)) {
        Some(unit) => format!("{:.2}{unit}", bytes as f64 / (1u64 << (10 * power)) as f64),
        None => format!("{bytes}B"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_and_keys_are_added_up_and_the_cluster_is_hidden() {
        let node = |db: u32| {
            format!(
                "# Server\r\nredis_mode:cluster\r\ntcp_port:700{db}\r\n\r\n# Memory\r\nused_memory:1024\r\n\
                 used_memory_human:1.00K\r\n\r\n# Replication\r\nslave0:ip=a\r\n\r\n\
                 # Keyspace\r\ndb0:keys=2,avg_ttl=5\r\ndb{db}:keys=1,avg_ttl=0\r\n"
            )
        };
        assert_eq!(
            merge_info(
                &[node(1), node(2)],
                &Stats::default(),
                Totals::default(),
                None
            ),
            "# Server\r\nredis_mode:standalone\r\ntcp_port:7001\r\n\r\n# Memory\r\nused_memory:2048\r\n\
             used_memory_human:2.00K\r\n\r\n# Replication\r\n\r\n# Keyspace\r\ndb0:keys=4,avg_ttl=5\r\n\
             db1:keys=1,avg_ttl=0\r\ndb2:keys=1,avg_ttl=0\r\n"
        );
    }

    #[test]
    fn proxy_section_lists_each_primary_with_its_replicas() {
        let nodes = ["a\r\nslave0:ip=r,offset=7", "b"]
            .map(|rest| format!("# Replication\r\nrole:master\r\nmaster_replid:{rest}\r\n"));
        let merged = merge_info(
            &nodes,
            &Stats::default(),
            Totals::default(),
            Some(String::new()),
        );
        assert!(merged.ends_with(
            "proxy_primary0:role=master,master_replid=a\r\nproxy_primary0_slave0:ip=r,offset=7\r\n\
             proxy_primary1:role=master,master_replid=b\r\n"
        ));
    }

    #[test]
    fn item_that_only_some_nodes_list_is_kept() {
        let nodes = ["", ",subexpiry=2", "", ",subexpiry=3"]
            .map(|item| format!("# Keyspace\r\ndb0:keys=5{item}\r\n"));
        assert_eq!(
            merge_info(&nodes, &Stats::default(), Totals::default(), None),
            "# Keyspace\r\ndb0:keys=20,subexpiry=5\r\n"
        );
    }

    #[test]
    fn persistence_shows_the_changes_saves_and_failures_of_every_node() {
        let node = |changes: u32, is_saving: u8, status: &str| {
            format!(
                "# Persistence\r\nrdb_changes_since_last_save:{changes}\r\naof_enabled:1\r\n\
                 rdb_bgsave_in_progress:{is_saving}\r\naof_last_write_status:{status}\r\n"
            )
        };
        let nodes = [node(1, 0, "ok"), node(2, 1, "err"), node(4, 0, "ok")];
        let merged = merge_info(&nodes, &Stats::default(), Totals::default(), None);
        assert_eq!(merged, node(7, 1, "err"));
    }
}
