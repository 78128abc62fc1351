//! Checks the manual's lists of error replies, `INFO` fields and the autopilot's reasons to wait.
//!
//! Most errors and many fields appear only in rare states, so the tests read the source instead of
//! querying a node.

use std::collections::BTreeSet;

use crate::manual::{code, files, root, sources};

/// The directories with code that replies to clients.
const SERVER: [&str; 9] = [
    "gossip/coordinator/src",
    "node/acl/src",
    "node/commands/src",
    "node/core/src",
    "node/keyspace/src",
    "node/manager/src",
    "node/proxy/src",
    "node/settings/src",
    "replication/src",
];

/// The error codes of Redis and Valkey that need no entry.
const REDIS_CODES: &str = "BUSYGROUP BUSYKEY EXECABORT INPROG INVALIDOBJ IOERR NOAUTH NOGOODSLAVE \
    NOGROUP NOPROTO NOQUORUM NOREPLICAS NOSCRIPT NOTBUSY READONLY REDIRECT TESTFAILED UNBLOCKED \
    UNKILLABLE WRONGPASS WRONGTYPE";

/// The words in capitals that begin other texts, such as log messages.
const OTHER_WORDS: &str = "AOF HMAC MASTER POSIX RDB UPDATE";

/// The prefixes of the fields of Redis that its recorded replies lack.
const REDIS_FIELDS: &str = "aof_base_size aof_buffer_length aof_current_size aof_delayed_fsync \
    aof_pending_ cluster_current_epoch cluster_enabled cluster_known_nodes cluster_my_epoch \
    cluster_size cluster_slots_ cluster_state config_file eventloop_ executable gcc_version \
    loading_ master_link_down_since_seconds master_sync_ min_slaves_good_slaves os process_id \
    redis_build_id run_id shutdown_in_milliseconds total_cluster_links_ used_cpu_";

fn read(path: &str) -> String {
    std::fs::read_to_string(root().join(path)).unwrap()
}

/// Returns the code spans in the first column of the tables of a page.
fn entries(page: &str) -> BTreeSet<&str> {
    let rows = page.lines().filter(|line| line.starts_with("| `"));
    rows.flat_map(|row| code(row.split('|').nth(1).unwrap()))
        .collect()
}

/// Returns the lowercase identifiers in `text` that stand between `before` and `after`.
fn names<'a>(text: &'a str, before: &'a str, after: &'a str) -> impl Iterator<Item = &'a str> {
    text.match_indices(before).filter_map(move |(index, _)| {
        let rest = &text[index + before.len()..];
        let len = rest.find(|char| !matches!(char, 'a'..='z' | '0'..='9' | '_'))?;
        (len > 0 && rest[len..].starts_with(after)).then_some(&rest[..len])
    })
}

/// Returns the first word of a string that looks like an error reply: capitals, and then prose.
fn error_code(text: &str) -> Option<&str> {
    let (word, rest) = text.trim_start_matches('-').split_once(' ')?;
    let is_code = word.len() > 2 && word.bytes().all(|byte| byte.is_ascii_uppercase());
    let is_prose = matches!(
        rest.as_bytes(),
        [b'A'..=b'Z' | b'a'..=b'z', b'a'..=b'z' | b' ', ..]
    );
    (is_code && is_prose).then_some(word)
}

/// Asserts that `source` has the fixed parts of each message, in which `…` marks a variable part.
#[track_caller]
fn assert_in_source<'a>(messages: impl Iterator<Item = &'a str>, source: &str) {
    let parts = Vec::from_iter(messages.flat_map(|text| text.split('…')).map(str::trim));
    assert!(parts.len() > 10, "{parts:?}");
    let unknown = Vec::from_iter(parts.iter().filter(|part| !source.contains(**part)));
    assert!(unknown.is_empty(), "not in the source: {unknown:#?}");
}

#[test]
fn documented_autopilot_reasons_appear_in_source() {
    let page = read("node/docs/alerts.md");
    let mut sections = page.split("\n## ");
    let section = sections.find(|text| text.starts_with("ShoalAutopilotWaiting"));
    let source = sources(&["node/autopilot/src"]).concat();
    assert_in_source(entries(section.unwrap()).into_iter(), &source);
}

#[test]
fn every_error_code_is_documented() {
    let (page, source) = (read("node/docs/errors.md"), sources(&SERVER).concat());
    let mut codes = BTreeSet::from_iter(source.split('"').filter_map(error_code));
    assert!(codes.contains("STALELOCK"), "{codes:?}");
    let commands = read("node/docs/commands.md");
    let known = entries(&page).into_iter().chain(entries(&commands));
    let known = known.filter_map(|entry| entry.split(' ').next());
    for word in known
        .chain(REDIS_CODES.split(' '))
        .chain(OTHER_WORDS.split(' '))
    {
        codes.remove(word);
    }
    assert!(codes.is_empty(), "add to node/docs/errors.md: {codes:?}");
}

#[test]
fn documented_errors_appear_in_source() {
    let page = read("node/docs/errors.md");
    // The source often adds the code to the text in another place.
    let parts = entries(&page)
        .into_iter()
        .flat_map(|entry| entry.splitn(2, ' '));
    assert_in_source(parts, &sources(&SERVER).concat());
}

#[test]
fn documented_info_fields_match_the_source() {
    let core = sources(&["node/core/src"]);
    let constants = read("node/config/src/info_fields.rs");
    let proxy = read("node/proxy/src/stats.rs");
    let cluster = sources(&["node/core/src/control_plane/admin"]).concat();
    let sections = core.iter().filter(|text| text.contains("lines! {"));
    let mut fields = BTreeSet::from_iter(sections.flat_map(|text| names(text, "\"", "\": ")));
    fields.extend(names(&constants, "\"", "\";"));
    fields.extend(names(&proxy, "(\"", "\", self."));
    let merged = read("node/proxy/src/merge/info.rs");
    fields.extend(names(&merged, "(\"", "\", nodes)"));
    fields.extend(names(&cluster, "\"", ":").chain(names(&cluster, "\\n", ":")));

    let page = read("node/docs/info.md");
    let documented = entries(&page);
    // The source assembles these names at run time.
    let is_literal = |name: &&&str| {
        let prefixes = ["tls_", "set_aside_file0", "proxy_primary0"];
        !prefixes.iter().any(|it| name.starts_with(it))
    };
    let unknown = Vec::from_iter(documented.difference(&fields).filter(is_literal));
    assert!(unknown.is_empty(), "not in the source: {unknown:?}");

    let replies = files(&root().join("node/observer/tests/replies/redis-8"), ".txt");
    let redis = String::from_iter(
        replies
            .iter()
            .map(|path| std::fs::read_to_string(path).unwrap()),
    );
    // The Sentinel port has the fields of Redis Sentinel.
    let sentinel = sources(&["node/core/src/data_plane/sentinel"]).concat();
    for name in names(&redis, "\n", ":").chain(names(&sentinel, "\"", "\": ")) {
        fields.remove(name);
    }
    fields.retain(|name| {
        !REDIS_FIELDS
            .split(' ')
            .any(|prefix| name.starts_with(prefix))
    });
    let missing = Vec::from_iter(fields.difference(&documented));
    assert!(missing.is_empty(), "add to node/docs/info.md: {missing:?}");
}
