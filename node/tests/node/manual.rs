//! Checks that the links, subcommands, commands, options and log messages in the manual exist,
//! and that the front page of each library follows the conventions.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use shoal_config::options;

use crate::harness::{Client, Server, run, shoal};

pub(crate) fn root() -> PathBuf {
    let node = Path::new(env!("CARGO_MANIFEST_DIR"));
    node.parent().unwrap().to_owned()
}

/// Returns all files below `folder` with this suffix, skipping `target`, hidden directories and
/// symbolic links.
pub(crate) fn files(folder: &Path, ending: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        if path.is_dir() && !name.starts_with('.') && name != "target" {
            found.extend(files(&path, ending));
        } else if name.ends_with(ending) && !path.is_symlink() {
            found.push(path);
        }
    }
    found
}

/// Returns the text of each Rust file below `dirs`, except those in `tests` directories. String
/// literals that continue on the next line are joined.
pub(crate) fn sources(dirs: &[&str]) -> Vec<String> {
    let paths = dirs.iter().flat_map(|dir| files(&root().join(dir), ".rs"));
    let paths = paths.filter(|path| !path.to_string_lossy().contains("/tests/"));
    let text = |path| {
        let text = std::fs::read_to_string(path).unwrap().replace("\\\"", "\"");
        text.split("\\\n").map(str::trim_start).collect()
    };
    paths.map(text).collect()
}

/// Returns the path and text of each page of the manual.
fn pages() -> Vec<(String, String)> {
    let root = root();
    let mut pages = files(&root.join("node/docs"), ".md");
    pages.extend([root.join("README.md"), root.join("node/README.md")]);
    assert!(pages.len() > 20, "{pages:?}");
    let text = |path: &PathBuf| std::fs::read_to_string(path).unwrap();
    let name = |path: &Path| path.strip_prefix(&root).unwrap().display().to_string();
    pages.iter().map(|path| (name(path), text(path))).collect()
}

/// Returns the lines in code blocks of language `kind`, or outside all code blocks for `None`.
fn lines<'a>(text: &'a str, kind: Option<&str>) -> Vec<&'a str> {
    let mut open = None;
    let mut found = Vec::new();
    for line in text.lines() {
        match (line.trim_start().strip_prefix("```"), open) {
            (Some(_), Some(_)) => open = None,
            (Some(kind), None) => open = Some(kind),
            (None, _) if open == kind => found.push(line),
            (None, _) => {}
        }
    }
    found
}

/// Returns the inline code spans of a line.
pub(crate) fn code(line: &str) -> impl Iterator<Item = &str> {
    line.split('`').skip(1).step_by(2)
}

pub(crate) fn anchors(text: &str) -> BTreeSet<String> {
    let headings = lines(text, None)
        .into_iter()
        .filter(|line| line.starts_with('#'));
    let anchor = |heading: &str| {
        let kept = heading.trim_start_matches('#').trim().to_lowercase();
        let kept = kept
            .chars()
            .filter(|char| char.is_alphanumeric() || " -_".contains(*char));
        kept.collect::<String>().replace(' ', "-")
    };
    headings.map(anchor).collect()
}

#[test]
fn relative_links_and_anchors_resolve() {
    let mut dead = Vec::new();
    for page in files(&root(), ".md") {
        let text = std::fs::read_to_string(&page).unwrap();
        for line in lines(&text, None) {
            for link in line.split("](").skip(1) {
                let link = link.split(')').next().unwrap();
                if link.contains("://") || link.contains(' ') {
                    continue;
                }
                let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
                let target = match path {
                    "" => page.clone(),
                    path => page.parent().unwrap().join(path),
                };
                let there = target.exists()
                    && (anchor.is_empty()
                        || anchors(&std::fs::read_to_string(&target).unwrap()).contains(anchor));
                if !there {
                    dead.push(format!("{}: {link}", page.display()));
                }
            }
        }
    }
    assert!(dead.is_empty(), "{dead:#?}");
}

/// Returns the arguments of each invocation of `program` in a shell line.
fn calls<'a>(line: &'a str, program: &str) -> Vec<Vec<&'a str>> {
    let mut calls = Vec::new();
    let commands = line.split([';', '|', '&', '(', ')', '#', '\n']);
    for mut command in commands {
        // To these programs, `shoal` is the name of a release, unless it follows `--`.
        if command.starts_with("helm ") || command.starts_with("kubectl ") {
            command = command.split_once(" -- ").unwrap_or_default().1;
        }
        let mut args = command
            .split_whitespace()
            .map(|word| word.trim_matches(['"', '\'']));
        if args.any(|word| word == program) {
            calls.push(args.collect());
        }
    }
    calls
}

/// Returns the page and arguments of each invocation of `program` in the manual.
fn documented_calls(program: &str) -> Vec<(String, Vec<String>)> {
    let mut found = Vec::new();
    for (page, text) in pages() {
        let mut add = |line: &str| {
            for call in calls(line, program) {
                let args = call.into_iter().map(str::to_owned).collect();
                found.push((page.clone(), args));
            }
        };
        lines(&text, Some("sh")).into_iter().for_each(&mut add);
        let spans = lines(&text, None).into_iter().flat_map(code);
        spans
            .filter(|span| span.starts_with(program))
            .for_each(&mut add);
    }
    assert!(found.len() > 5, "{program}: {found:?}");
    found
}

#[test]
fn documented_subcommands_and_flags_exist() {
    let usage = run(&shoal(), &["--help"]).stdout;
    let usage = String::from_utf8(usage).unwrap();
    for (page, args) in documented_calls("shoal") {
        let args: Vec<&str> = args.iter().map(String::as_str).collect();
        let Some((first, rest)) = args.split_first() else {
            continue;
        };
        let subcommand = first
            .chars()
            .all(|char| char.is_ascii_lowercase() || char == '-')
            && !first.starts_with('-');
        if subcommand {
            assert!(
                usage.contains(&format!("shoal {first} ")),
                "{page}: shoal {first}"
            );
        }
        let help = match subcommand {
            true => String::from_utf8(run(&shoal(), &["help", first]).stdout).unwrap(),
            false => String::new(),
        };
        let options = [first]
            .into_iter()
            .chain(rest)
            .filter_map(|word| word.strip_prefix("--"));
        for option in options {
            let option = option.split('=').next().unwrap();
            let known = if subcommand {
                help.contains(&format!("--{option}"))
            } else {
                options::find(option.as_bytes()).is_some() || ["help", "version"].contains(&option)
            };
            assert!(known, "{page}: --{option} of shoal {first}");
        }
    }
}

#[test]
fn commands_in_redis_cli_examples_exist() {
    let server = Server::start_node(&[]);
    let mut client = server.client();
    for (page, args) in documented_calls("redis-cli") {
        let mut args = args.iter().map(String::as_str);
        let mut command = args.next();
        while let Some(option) = command.filter(|word| word.starts_with('-')) {
            let has_value = ["-p", "-h", "-a", "--cacert", "--cert", "--key"].contains(&option);
            // Other modes, such as `--cluster`, take no server command.
            let is_mode = !has_value && !["-c", "--tls"].contains(&option);
            command = if is_mode {
                None
            } else {
                args.nth(usize::from(has_value))
            };
        }
        // `SENTINEL` exists only on the Sentinel port.
        let Some(command) = command.filter(|command| *command != "sentinel") else {
            continue;
        };
        let args: Vec<&str> = args.collect();
        check_command(&mut client, &page, command, &args);
    }
}

/// Checks that the server has this command and subcommand, and for `CONFIG SET` the option.
fn check_command(client: &mut Client, page: &str, command: &str, args: &[&str]) {
    let mut exists = |name: &str| client.text(&["COMMAND", "INFO", name]) != "(nil)";
    assert!(exists(command), "{page}: {command}");
    let parts = [
        "acl", "client", "cluster", "config", "function", "latency", "memory", "script",
    ];
    if let (true, Some(part)) = (
        parts.contains(&command.to_lowercase().as_str()),
        args.first(),
    ) {
        assert!(
            exists(&format!("{command}|{part}")),
            "{page}: {command} {part}"
        );
    }
    if args
        .first()
        .is_some_and(|part| part.eq_ignore_ascii_case("set"))
        && command == "config"
    {
        let option = args[1];
        assert!(
            options::find(option.as_bytes()).is_some(),
            "{page}: config set {option}"
        );
    }
}

#[test]
fn commands_and_options_in_inline_code_exist() {
    let server = Server::start_node(&[]);
    let mut client = server.client();
    let prefixes: BTreeSet<&str> = options::all()
        .iter()
        .filter_map(|spec| Some(spec.name.split_once('-')?.0))
        .collect();
    // Terms in the manual that look like Shoal options but are not.
    let others = [
        "aof-backlog",
        "client-side",
        "cluster-scale",
        "cluster-secret",
        "max-deleted-entry-id",
        "slave-priority",
        "repl-id",
        "repl-offset",
        "repl-stream-db",
        "replica-lag",
        "replica-of",
        "sync-takes",
        "tls-cert",
    ];
    let parts = [
        "ACL", "CLIENT", "CLUSTER", "CONFIG", "FUNCTION", "LATENCY", "MEMORY", "SCRIPT",
    ];
    for (page, text) in pages() {
        for span in lines(&text, None).into_iter().flat_map(code) {
            let args: Vec<&str> = span.split_whitespace().collect();
            let [first, rest @ ..] = args.as_slice() else {
                continue;
            };
            let part = rest
                .first()
                .filter(|part| part.chars().all(|char| char.is_ascii_uppercase()));
            // The manual lists this command of Redis 8 as missing.
            let is_missing = args == ["CLUSTER", "MIGRATION"];
            if parts.contains(first) && part.is_some() && !is_missing {
                check_command(&mut client, &page, first, rest);
            }
            let is_name =
                |char: char| char.is_ascii_lowercase() || char.is_ascii_digit() || char == '-';
            let begins = first
                .split_once('-')
                .is_some_and(|(begin, rest)| prefixes.contains(begin) && !rest.is_empty());
            if begins && first.chars().all(is_name) && !others.contains(first) {
                let known = options::find(first.as_bytes()).is_some();
                assert!(known, "{page}: {first}");
            }
        }
    }
}

#[test]
fn documented_log_messages_appear_in_source() {
    let root = root();
    let program = sources(&["gossip", "node", "replication"]).concat();
    let page = std::fs::read_to_string(root.join("node/docs/log.md")).unwrap();
    let rows = lines(&page, None)
        .into_iter()
        .filter(|line| line.starts_with("| `"));
    let mut count = 0;
    for row in rows {
        let cell = row.split('|').nth(1).unwrap();
        for piece in code(cell).flat_map(|span| span.split('…')).map(str::trim) {
            assert!(
                program.contains(piece),
                "the source contains no message with {piece:?}"
            );
            count += 1;
        }
    }
    assert!(count > 30, "{count}");
}

#[test]
fn documented_cargo_targets_exist() {
    let sources: BTreeSet<String> = files(&root(), ".rs")
        .iter()
        .flat_map(|path| {
            let folder = path.parent().unwrap().file_name().unwrap();
            [path.file_stem().unwrap(), folder].map(|name| name.to_string_lossy().into_owned())
        })
        .collect();
    for (page, args) in documented_calls("cargo") {
        for pair in args.windows(2) {
            if ["--bin", "--bench", "--example"].contains(&pair[0].as_str()) {
                assert!(sources.contains(&pair[1]), "{page}: {}", pair[1]);
            }
        }
    }
}

/// Returns the name, manifest and README of each library that programs are meant to depend on.
fn front_pages() -> Vec<(String, String, String)> {
    // These crates are published only as parts of other crates.
    let internal = [
        "shoal-connect",
        "shoal-platform",
        "shoal-simworld",
        "shoal-tools",
    ];
    let mut found = Vec::new();
    for manifest in files(&root(), "Cargo.toml") {
        let read = |name| std::fs::read_to_string(manifest.with_file_name(name));
        if !read("src/lib.rs").is_ok_and(|lib| lib.contains("../README.md")) {
            continue;
        }
        let manifest = read("Cargo.toml").unwrap();
        let name = manifest.split('"').nth(1).unwrap().to_owned();
        if !internal.contains(&name.as_str()) && !manifest.contains("publish = false") {
            found.push((name, manifest, read("README.md").unwrap()));
        }
    }
    assert!(found.len() > 20, "{}", found.len());
    found
}

#[test]
fn front_pages_have_a_dependency_line_and_an_example_without_hidden_lines() {
    for (name, manifest, text) in front_pages() {
        let line = text.split_once(&format!("\n{name} = {{ path = \"../shoal/"));
        let (_, rest) = line.unwrap_or_else(|| panic!("{name}: no dependency line"));
        let (path, _) = rest.split_once('"').unwrap();
        let found = std::fs::read_to_string(root().join(path).join("Cargo.toml"));
        assert!(found.is_ok_and(|it| it == manifest), "{name}: wrong path");
        let kinds = text.lines().filter_map(|line| line.strip_prefix("```"));
        let kinds = kinds.filter(|kind| kind.starts_with("rust"));
        let code: Vec<&str> = kinds.flat_map(|kind| lines(&text, Some(kind))).collect();
        assert!(!code.is_empty(), "{name}: no example");
        for line in code {
            assert_ne!(line.split_whitespace().next(), Some("#"), "{name}: {line}");
        }
        assert!(!text.contains("](../"), "{name}: a link leaves the package");
    }
}

#[test]
fn front_pages_list_their_optional_features() {
    for (name, manifest, text) in front_pages() {
        for feature in ["arbitrary", "serde", "std"] {
            let exists = manifest.contains(&format!("\n{feature} = ["));
            let is_listed = text.contains(&format!("\n| `{feature}` |"));
            assert_eq!(exists, is_listed, "{name}: {feature}");
        }
    }
}
