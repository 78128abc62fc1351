//! Generates the command reference of the manual from the command table, and checks that the
//! committed page is current.

use std::{env, fs};

use shoal_commands::{ArgFlags, ArgKind, ArgSpec, Command, Group, TABLE};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/commands.md");
const UPDATE: &str = "SHOAL_UPDATE_DOCS=1 cargo test -p shoal-commands reference";

const INTRODUCTION: &str = "\
This page lists every command that Shoal executes. [Differences from Redis](differences/commands.md)
describes deviations and the commands that are newer than Redis 7.2. `COMMAND DOCS` also returns the
time complexity and history of a command. The [Sentinel port](sentinel.md) has its own commands.

In the syntax, uppercase words are keywords, `[a]` is optional, `a | b` is a choice, and `a...` can
be repeated. Parentheses only group arguments. *Internal* commands are not meant for applications.";

const GROUPS: [(Group, &str); 16] = [
    (Group::Generic, "Generic"),
    (Group::String, "Strings"),
    (Group::Bitmap, "Bitmaps"),
    (Group::HyperLogLog, "HyperLogLog"),
    (Group::Hash, "Hashes"),
    (Group::List, "Lists"),
    (Group::Set, "Sets"),
    (Group::SortedSet, "Sorted sets"),
    (Group::Geo, "Geospatial indexes"),
    (Group::Stream, "Streams"),
    (Group::PubSub, "Publish and subscribe"),
    (Group::Transactions, "Transactions"),
    (Group::Scripting, "Scripts and functions"),
    (Group::Connection, "Connections"),
    (Group::Cluster, "Cluster"),
    (Group::Server, "Server"),
];

#[test]
fn command_reference_page_matches_command_table() {
    let expected = page();
    if env::var_os("SHOAL_UPDATE_DOCS").is_some() {
        fs::write(PAGE, &expected).unwrap();
    }
    assert!(
        fs::read_to_string(PAGE).is_ok_and(|page| page == expected),
        "node/docs/commands.md is out of date; regenerate it with `{UPDATE}`"
    );
}

#[test]
fn command_reference_has_a_section_for_every_command_group() {
    for command in TABLE.all() {
        let has_section = GROUPS.iter().any(|(group, _)| *group == command.group);
        assert!(has_section, "add {:?} to GROUPS", command.group);
    }
}

fn page() -> String {
    let contents = GROUPS.map(|(_, title)| {
        let anchor = title.to_lowercase().replace(' ', "-");
        format!("[{title}](#{anchor})")
    });
    let mut page = format!(
        "# Command reference\n\n\
         <!-- Generated from node/commands/src/table.rs by `{UPDATE}`. -->\n\n\
         {INTRODUCTION}\n\n{}\n",
        contents.join(" ·\n")
    );
    // A container such as `CONFIG` is omitted, unless it can run without a subcommand.
    let mut commands: Vec<&Command> = TABLE
        .all()
        .iter()
        .filter(|command| command.subcommands.is_empty() || command.accepts_arg_count(1))
        .collect();
    commands.sort_by_key(|command| command.name.replace('|', " "));
    for (group, title) in GROUPS {
        page += &format!("\n## {title}\n\n| Syntax | Summary | ACL categories |\n");
        page += "| --- | --- | --- |\n";
        let in_group = commands.iter().filter(|command| command.group == group);
        page.extend(in_group.map(|command| table_row(command)));
    }
    page
}

fn table_row(command: &Command) -> String {
    let mut summary = command.summary.to_owned();
    if let Some((_, replacement)) = command.deprecated {
        summary += &format!(" *Deprecated* in favor of {replacement}.");
    }
    if command.internal {
        summary += " *Internal.*";
    }
    let syntax = command_syntax(command).replace('|', "\\|");
    let categories: Vec<&str> = command.categories().names().collect();
    format!("| `{syntax}` | {summary} | `{}` |\n", categories.join(" "))
}

fn command_syntax(command: &Command) -> String {
    let name = command.name.to_uppercase();
    let mut parts: Vec<String> = name.split('|').map(str::to_owned).collect();
    // The table does not describe the arguments of a few commands, such as `COMMAND GETKEYS`.
    if command.arguments.is_empty() && !command.accepts_arg_count(parts.len()) {
        parts.push("argument...".into());
    }
    parts.extend(command.arguments.iter().map(argument_syntax));
    parts.join(" ")
}

fn argument_syntax(arg: &ArgSpec) -> String {
    let is_choice = arg.kind == ArgKind::OneOf;
    let is_optional = arg.flags.contains(ArgFlags::OPTIONAL);
    let repeats_token = arg.flags.contains(ArgFlags::MULTIPLE_TOKEN);
    let repeats_value = arg.flags.contains(ArgFlags::MULTIPLE) && !repeats_token;

    let children: Vec<String> = arg.arguments.iter().map(argument_syntax).collect();
    let mut text = match arg.kind {
        ArgKind::PureToken => String::new(),
        ArgKind::OneOf => children.join(" | "),
        ArgKind::Block => children.join(" "),
        _ => arg.display.unwrap_or(arg.name).to_lowercase(),
    };
    // The brackets of an optional choice without a keyword already enclose its alternatives.
    let choice_needs_parentheses = is_choice && (!is_optional || arg.token.is_some());
    if choice_needs_parentheses || (repeats_value && children.len() > 1) {
        text = format!("({text})");
    }
    if repeats_value {
        text += "...";
    }
    if let Some(token) = arg.token {
        text = format!("{token} {text}").trim_end().to_owned();
    }
    if is_optional {
        text = format!("[{text}]");
    }
    if repeats_token {
        text += "...";
    }
    text
}
