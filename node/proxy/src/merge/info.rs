//! The `INFO` of one standalone primary, from that of several cluster nodes.

use core::fmt::Write;

use crate::Stats;

/// Fields whose values describe the proxy.
const FIXED: [(&str, &str); 5] = [
    ("redis_mode", "standalone"),
    ("server_mode", "standalone"),
    ("cluster_enabled", "0"),
    ("role", "master"),
    ("connected_slaves", "0"),
];

/// The sections whose numbers are added up. All other fields come from the first node.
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

struct Section<'a> {
    name: &'a str,
    fields: Vec<(&'a str, String)>,
}

/// Merges the texts of the primaries. With `has_proxy_section`, appends the proxy's own figures.
pub(crate) fn merge_info(texts: &[String], stats: &Stats, has_proxy_section: bool) -> String {
    let mut merged: Vec<Section<'_>> = Vec::new();
    for section in texts.iter().flat_map(|text| parse(text)) {
        match merged.iter_mut().find(|it| it.name == section.name) {
            Some(total) if SUMMED.contains(&total.name) => total.add(section),
            Some(_) => {}
            None => merged.push(section),
        }
    }
    if has_proxy_section {
        let fields = stats
            .fields()
            .map(|(name, value)| (name, value.to_string()));
        merged.push(Section {
            name: "Proxy",
            fields: fields.collect(),
        });
    }
    let texts = merged.iter().map(|section| section.render(stats));
    Vec::from_iter(texts).join("\r\n")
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

    fn render(&self, stats: &Stats) -> String {
        let mut text = format!("# {}\r\n", self.name);
        for (name, value) in &self.fields {
            let bytes = name.strip_suffix("_human").and_then(|plain| {
                let field = self.fields.iter().find(|it| it.0 == plain)?;
                field.1.parse().ok()
            });
            let is_replica = name
                .strip_prefix("slave")
                .is_some_and(|it| it.parse::<u32>().is_ok());
            let value = match FIXED.iter().find(|it| it.0 == *name) {
                _ if is_replica => continue,
                Some((_, fixed)) => (*fixed).to_owned(),
                None if *name == "connected_clients" => stats.clients.to_string(),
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

/// Adds values of the form `keys=1,expires=0`.
fn add_lists(one: &str, other: &str) -> String {
    let sums = one.split(',').zip(other.split(',')).map(|pair| {
        match (pair.0.split_once('='), pair.1.split_once('=')) {
            (Some((name, one)), Some((other_name, other))) if name == other_name => {
                format!("{name}={}", add_numbers(name, one, other))
            }
            _ => pair.0.to_owned(),
        }
    });
    Vec::from_iter(sums).join(",")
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
            merge_info(&[node(1), node(2)], &Stats::default(), false),
            "# Server\r\nredis_mode:standalone\r\ntcp_port:7001\r\n\r\n# Memory\r\nused_memory:2048\r\n\
             used_memory_human:2.00K\r\n\r\n# Replication\r\n\r\n# Keyspace\r\ndb0:keys=4,avg_ttl=5\r\n\
             db1:keys=1,avg_ttl=0\r\ndb2:keys=1,avg_ttl=0\r\n"
        );
    }
}
