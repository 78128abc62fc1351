//! Checks that the manual lists exactly the Shoal-specific options, with their defaults, and the
//! options that have no effect.

use std::collections::{BTreeMap, BTreeSet};

use shoal_config::options;

const PAGE: &str = include_str!("../data/options.md");
/// The option names of redis-server 7.2.
const REDIS: &str = include_str!("../data/redis-7.2-options.txt");

/// Returns the cells of each table row under a heading of the manual.
fn rows(heading: &str) -> impl Iterator<Item = Vec<&'static str>> {
    let (_, section) = PAGE.split_once(&format!("\n## {heading}\n")).unwrap();
    let section = section.split("\n## ").next().unwrap();
    let rows = section.lines().filter(|line| line.starts_with("| `"));
    rows.map(|row| row.trim_matches('|').split('|').map(str::trim).collect())
}

/// Returns the option's name without its aliases.
fn name(cell: &str) -> &str {
    cell.split('`').nth(1).unwrap()
}

/// Returns a default as the option table writes it.
fn default(cell: &str) -> String {
    let text = cell.trim_matches('`');
    match text.strip_suffix("mb").map(str::parse::<u64>) {
        Some(Ok(megabytes)) => (megabytes << 20).to_string(),
        _ if text == "Empty" => String::new(),
        _ => text.to_owned(),
    }
}

#[test]
fn manual_lists_exactly_the_options_that_have_no_effect() {
    let listed: BTreeSet<&str> = rows("Options that do nothing")
        .map(|row| name(row[0]))
        .collect();
    let unimplemented: BTreeSet<&str> = options::all()
        .iter()
        .filter(|spec| !spec.is_implemented())
        .map(|spec| spec.name)
        .collect();
    assert_eq!(listed, unimplemented);
}

#[test]
fn manual_lists_options_that_redis_lacks_with_their_defaults() {
    let listed: BTreeMap<&str, String> = rows("Options that Redis does not have")
        .map(|row| (name(row[0]), default(row[2])))
        .collect();
    let redis: BTreeSet<&str> = REDIS.lines().collect();
    let own: BTreeMap<&str, String> = options::all()
        .iter()
        .filter(|spec| spec.is_implemented() && !redis.contains(spec.name))
        .map(|spec| (spec.name, spec.default.to_owned()))
        .collect();
    assert_eq!(listed, own);
}
