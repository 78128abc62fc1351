//! Generates the manual's page of configuration options from the option table, and checks that the
//! committed page is up to date.
//!
//! The generator is a unit test because it needs private data: the description of each option, and
//! the names that newer Redis and Valkey versions use.

use std::{env, fs};

use crate::newer::RENAMED;
use crate::number::show_memory;
use crate::options::{self, Definition, Id};
use crate::table::DOC_COMMENTS;
use crate::{Flags, Kind};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/options.md");
const UPDATE: &str = "SHOAL_UPDATE_DOCS=1 cargo test --workspace --lib reference";

/// The option names of redis-server 7.2, one per line.
const REDIS_OPTIONS: &str = include_str!("../tests/data/redis-7.2-options.txt");

const INTRODUCTION: &str = "\
This page lists every option that Shoal accepts. [Configuration](configuration.md) explains how to
set options, and which ones to set first.

- Names in parentheses are aliases.
- A *size* is a number of bytes with an optional unit: `k`, `m` and `g` are powers of 1000, and
  `kb`, `mb` and `gb` are powers of 1024.
- A CPU list has the form `0,2,8-11`, or `0-7:2` for every second CPU.
- The column *CONFIG SET* shows whether the option can be changed at run time. Changing a
  *protected* option requires `enable-protected-configs`.
- `CONFIG GET` returns a *hidden* option only for its exact name, not for a pattern.

[Options of Redis 7.2](#options-of-redis-72) ·
[Options that Redis does not have](#options-that-redis-does-not-have) ·
[Options that do nothing](#options-that-do-nothing)
";

#[test]
fn option_reference_page_matches_option_table() {
    let expected = page();
    if env::var_os("SHOAL_UPDATE_DOCS").is_some() {
        fs::write(PAGE, &expected).unwrap();
    }
    assert!(
        fs::read_to_string(PAGE).is_ok_and(|page| page == expected),
        "node/docs/options.md is out of date; regenerate it with `{UPDATE}`"
    );
}

fn page() -> String {
    let in_redis = |option: &Definition| REDIS_OPTIONS.lines().any(|name| name == option.name);
    let is_silent = |option: &Definition| option.flags.contains(Flags::SILENT);
    [
        format!("# Option reference\n\n<!-- Generated from node/config/src by `{UPDATE}`. -->\n"),
        INTRODUCTION.into(),
        "## Options of Redis 7.2\n".into(),
        option_table(|option| option.is_implemented() && in_redis(option)),
        "## Options that Redis does not have\n\n\
         Redis 7.2 lacks these options. None of them has to be set.\n"
            .into(),
        option_table(|option| option.is_implemented() && !in_redis(option)),
        "## Options that do nothing\n\n\
         Shoal accepts, stores and reports these options so that files written for Redis and \
         Valkey load. Only `rdma-port` is refused unless it has its default.\n\n\
         ### Ignored with a warning\n\n\
         Shoal logs a warning when a file or `CONFIG SET` gives one of these options a non-default \
         value.\n"
            .into(),
        option_table(|option| !option.is_implemented() && !is_silent(option)),
        "### No visible effect\n\n\
         These options tune internals that Shoal does not have, and cause no warning.\n"
            .into(),
        option_table(is_silent),
    ]
    .join("\n")
}

fn option_table(include: impl Fn(&Definition) -> bool) -> String {
    let mut table = "| Option | Values | Default | CONFIG SET | Description |\n".to_owned();
    table += "| --- | --- | --- | --- | --- |\n";
    for option in options::all() {
        if include(option) && option.id != Id::A_TEST_PERIOD {
            let cells = [names, values, default, config_set, description].map(|cell| cell(option));
            table += &format!("| {} |\n", cells.join(" | "));
        }
    }
    table
}

fn names(option: &Definition) -> String {
    let newer_names = RENAMED.iter().filter(|(_, id)| *id == option.id);
    let mut aliases: Vec<&str> = newer_names.map(|(name, _)| *name).collect();
    aliases.extend(Some(option.alias).filter(|alias| !alias.is_empty()));
    if aliases.is_empty() {
        return format!("`{}`", option.name);
    }
    format!("`{}` ({})", option.name, code_list(&aliases))
}

fn values(option: &Definition) -> String {
    match option.kind {
        Kind::Bool => "`yes`, `no`".into(),
        Kind::Int(min, max) if option.flags.contains(Flags::AUTO) => {
            format!("{} to {}, or `auto`", bound(min), bound(max))
        }
        Kind::Int(min, max) => format!("{} to {}", bound(min), bound(max)),
        Kind::Memory(-1, max) => format!("Size, 0 to {}, or `-1`", bound(max)),
        Kind::Memory(min, max) if option.flags.contains(Flags::AUTO) => {
            format!("Size, {} to {}, or `auto`", show_memory(min), bound(max))
        }
        Kind::Memory(min, max) => format!("Size, {} to {}", show_memory(min), bound(max)),
        Kind::MemoryOrPercent(max) => format!("Size, or 0% to {max}%"),
        Kind::Octal(max) => format!("Octal, 0 to {max:o}"),
        Kind::Enum(keywords) => {
            let keywords: Vec<&str> = keywords.iter().map(|(keyword, _)| *keyword).collect();
            let prefix = if option.is_multi() { "Any of " } else { "" };
            format!("{prefix}{}", code_list(&keywords))
        }
        Kind::Text(_) | Kind::OptionalText(_) | Kind::Dir => "Text".into(),
        Kind::Bind => "Up to 16 addresses".into(),
        Kind::Seeds => "List of `host`, `host:port` or `host:port@bus-port`".into(),
        Kind::Save => "List of `seconds changes`".into(),
        Kind::BufferLimits => "List of `class hard-size soft-size seconds`".into(),
        Kind::OomValues => "Three numbers, -2000 to 2000".into(),
        Kind::Events => "Letters from `KEAg$lshzxetdnm`".into(),
        Kind::ReplicaOf => "`host port`, `no one`".into(),
        Kind::Percentiles => "List of numbers, 0 to 100".into(),
    }
}

/// Formats a bound of a numeric range, writing the limits of integer types as powers of two.
fn bound(number: i128) -> String {
    match number {
        -0x8000_0000 => "-2³¹".into(),
        0x7fff_ffff => "2³¹-1".into(),
        0xffff_ffff => "2³²-1".into(),
        0x7fff_ffff_ffff_ffff => "2⁶³-1".into(),
        0xffff_ffff_ffff_ffff => "2⁶⁴-1".into(),
        _ => number.to_string(),
    }
}

fn default(option: &Definition) -> String {
    match (option.kind, option.default) {
        (_, "") => "Empty".into(),
        (Kind::Memory(..), bytes) if bytes != "auto" => {
            format!("`{}`", show_memory(bytes.parse().unwrap()))
        }
        (_, text) => format!("`{text}`"),
    }
}

fn config_set(option: &Definition) -> String {
    let mut text = if option.flags.contains(Flags::IMMUTABLE) {
        "No".to_owned()
    } else if option.flags.contains(Flags::PROTECTED) {
        "Protected".to_owned()
    } else {
        "Yes".to_owned()
    };
    if option.flags.contains(Flags::DENY_LOADING) {
        text += ", but not while loading";
    }
    text
}

/// Returns the first paragraph of the option's doc comment in the option table.
fn description(option: &Definition) -> String {
    let lines = DOC_COMMENTS[option.id.index()].iter();
    let mut lines: Vec<&str> = lines
        .map(|line| line.trim())
        .take_while(|line| !line.is_empty())
        .collect();
    assert!(!lines.is_empty(), "{} needs a doc comment", option.name);
    if option.flags.contains(Flags::HIDDEN) {
        lines.push("*Hidden.*");
    }
    lines.join(" ").replace('|', "\\|")
}

fn code_list(items: &[&str]) -> String {
    let items: Vec<String> = items.iter().map(|item| format!("`{item}`")).collect();
    items.join(", ")
}
