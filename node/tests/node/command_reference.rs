//! Generates the command reference of the manual from the command tables, and checks that
//! the committed page is current.

use std::{env, fs};

use shoal_keyspace::Extension;
use shoal_keyspace::shoal_commands::{ArgFlags, ArgKind, ArgSpec, Command, Group, TABLE};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/commands.md");
const UPDATE: &str = "SHOAL_UPDATE_DOCS=1 cargo test --test node reference";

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

static EXTENSIONS: [(&Extension, &str); 2] = [
    (&shoal_json::JSON, "JSON"),
    (&shoal_bloom::BLOOM, "Bloom filters"),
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
    let sections = sections();
    let contents = sections.iter().map(|(title, _)| {
        let anchor = title.to_lowercase().replace(' ', "-");
        format!("[{title}](#{anchor})")
    });
    let mut page = format!(
        "# Command reference\n\n\
         <!-- Generated from the command tables by `{UPDATE}`. -->\n\n\
         {INTRODUCTION}\n\n{}\n",
        Vec::from_iter(contents).join(" ·\n")
    );
    for (title, rows) in sections {
        page += &format!("\n## {title}\n\n| Syntax | Summary | ACL categories |\n");
        page += "| --- | --- | --- |\n";
        page += &rows;
    }
    page
}

/// Returns the title and the table rows of each section.
fn sections() -> Vec<(&'static str, String)> {
    let built_in = GROUPS.map(|(group, title)| {
        let commands = TABLE.all().iter().filter(|it| it.group == group);
        (title, table_rows(commands, None))
    });
    let added = EXTENSIONS.map(|(extension, title)| {
        let set = extension.commands();
        (
            title,
            table_rows(set.commands().iter(), Some(set.category())),
        )
    });
    built_in.into_iter().chain(added).collect()
}

/// `category` is the ACL category of the extension that has the commands.
fn table_rows<'a>(commands: impl Iterator<Item = &'a Command>, category: Option<&str>) -> String {
    // A container such as `CONFIG` is omitted, unless it can run without a subcommand.
    let commands = commands.filter(|it| it.subcommands.is_empty() || it.accepts_arg_count(1));
    let mut commands = Vec::from_iter(commands);
    commands.sort_by_key(|command| command.name.replace('|', " "));
    commands.iter().map(|it| table_row(it, category)).collect()
}

fn table_row(command: &Command, category: Option<&str>) -> String {
    let mut summary = command.summary.to_owned();
    if let Some((_, replacement)) = command.deprecated {
        summary += &format!(" *Deprecated* in favor of {replacement}.");
    }
    if command.internal {
        summary += " *Internal.*";
    }
    let syntax = command_syntax(command).replace('|', "\\|");
    let mut categories = Vec::from_iter(command.categories().names().map(str::to_owned));
    categories.extend(category.map(|name| format!("@{name}")));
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
