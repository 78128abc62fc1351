//! What the pages name exists: files and headings, subcommands and their options, commands, options of redis.conf, lines of the log.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use shoal_config::options;

use crate::harness::{Client, Server, run, shoal};

/// Options of newer servers, which are known and have no counterpart.
const NEWER: &str = include_str!("../../config/src/newer.rs");

fn root() -> PathBuf {
    let node = Path::new(env!("CARGO_MANIFEST_DIR"));
    node.parent().unwrap().to_owned()
}

/// All files with this ending, but for what was built and what others wrote.
fn files(folder: &Path, ending: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        if path.is_dir() && !name.starts_with('.') && name != "target" {
            found.extend(files(&path, ending));
        } else if name.ends_with(ending) {
            found.push(path);
        }
    }
    found
}

/// The pages of the manual, with their texts.
fn pages() -> Vec<(String, String)> {
    let root = root();
    let mut pages = files(&root.join("node/docs"), ".md");
    pages.extend([root.join("README.md"), root.join("node/README.md")]);
    assert!(pages.len() > 20, "{pages:?}");
    let text = |path: &PathBuf| std::fs::read_to_string(path).unwrap();
    let name = |path: &Path| path.strip_prefix(&root).unwrap().display().to_string();
    pages.iter().map(|path| (name(path), text(path))).collect()
}

/// The lines outside of blocks of code, or those inside of blocks of this kind.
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

/// What stands between backticks.
fn code(line: &str) -> impl Iterator<Item = &str> {
    line.split('`').skip(1).step_by(2)
}

/// How a heading is called behind the `#` of a link.
fn anchors(text: &str) -> BTreeSet<String> {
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
fn links_lead_somewhere() {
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

/// The words behind each call of a program in a line of a shell, up to the end of that command.
fn calls<'a>(line: &'a str, program: &str) -> Vec<Vec<&'a str>> {
    let mut calls = Vec::new();
    let commands = line.split([';', '|', '&', '(', ')', '#', '\n']);
    for command in commands {
        let mut words = command
            .split_whitespace()
            .map(|word| word.trim_matches(['"', '\'']));
        if words.any(|word| word == program) {
            calls.push(words.collect());
        }
    }
    calls
}

/// Every call of a program that the pages show, in blocks and in the text.
fn shown(program: &str) -> Vec<(String, Vec<String>)> {
    let mut shown = Vec::new();
    for (page, text) in pages() {
        let mut add = |line: &str| {
            for call in calls(line, program) {
                let words = call.into_iter().map(str::to_owned).collect();
                shown.push((page.clone(), words));
            }
        };
        lines(&text, Some("sh")).into_iter().for_each(&mut add);
        let spans = lines(&text, None).into_iter().flat_map(code);
        spans
            .filter(|span| span.starts_with(program))
            .for_each(&mut add);
    }
    assert!(shown.len() > 5, "{program}: {shown:?}");
    shown
}

#[test]
fn subcommands_and_their_options_exist() {
    let usage = run(&shoal(), &["--help"]).stdout;
    let usage = String::from_utf8(usage).unwrap();
    for (page, words) in shown("shoal") {
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        let Some((first, rest)) = words.split_first() else {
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
        // The tools that Redis has, too, have no option for help; their usage is in ours.
        let help = match *first {
            "check-aof" | "check-rdb" => usage.clone(),
            first if subcommand => {
                String::from_utf8(run(&shoal(), &[first, "--help"]).stdout).unwrap()
            }
            _ => String::new(),
        };
        let options = [first]
            .into_iter()
            .chain(rest)
            .filter_map(|word| word.strip_prefix("--"));
        for option in options {
            let option = option.split('=').next().unwrap();
            let known = match subcommand {
                true => help.contains(&format!("--{option}")),
                false => {
                    options::find(option.as_bytes()).is_some()
                        || ["help", "version"].contains(&option)
                }
            };
            assert!(known, "{page}: --{option} of shoal {first}");
        }
    }
}

#[test]
fn commands_of_redis_cli_exist() {
    let server = Server::start_node(&[]);
    let mut client = server.client();
    for (page, words) in shown("redis-cli") {
        let mut words = words.iter().map(String::as_str);
        let mut command = words.next();
        while let Some(option) = command.filter(|word| word.starts_with('-')) {
            let has_value = ["-p", "-h", "-a", "--cacert", "--cert", "--key"].contains(&option);
            // Its other modes, such as --cluster, are its own.
            let is_mode = !has_value && !["-c", "--tls"].contains(&option);
            command = if is_mode {
                None
            } else {
                words.nth(usize::from(has_value))
            };
        }
        let Some(command) = command else {
            continue;
        };
        let words: Vec<&str> = words.collect();
        check_command(&mut client, &page, command, &words);
    }
}

/// Asks a server whether it has this command and, if it has parts, this part.
fn check_command(client: &mut Client, page: &str, command: &str, words: &[&str]) {
    let mut exists = |name: &str| client.text(&["COMMAND", "INFO", name]) != "(nil)";
    assert!(exists(command), "{page}: {command}");
    let parts = [
        "acl", "client", "cluster", "config", "function", "latency", "memory", "script",
    ];
    if let (true, Some(part)) = (
        parts.contains(&command.to_lowercase().as_str()),
        words.first(),
    ) {
        assert!(
            exists(&format!("{command}|{part}")),
            "{page}: {command} {part}"
        );
    }
    if words
        .first()
        .is_some_and(|part| part.eq_ignore_ascii_case("set"))
        && command == "config"
    {
        let option = words[1];
        assert!(
            options::find(option.as_bytes()).is_some(),
            "{page}: config set {option}"
        );
    }
}

#[test]
fn commands_and_options_in_the_text_exist() {
    let server = Server::start_node(&[]);
    let mut client = server.client();
    let beginnings: BTreeSet<&str> = options::all()
        .iter()
        .filter_map(|spec| Some(spec.name.split_once('-')?.0))
        .collect();
    // What begins like an option and is another thing, or is one of others.
    let others = [
        "client-side",
        "cluster-scale",
        "slave-priority",
        "replica-of",
    ];
    let parts = [
        "ACL", "CLIENT", "CLUSTER", "CONFIG", "FUNCTION", "LATENCY", "MEMORY", "SCRIPT",
    ];
    for (page, text) in pages() {
        for span in lines(&text, None).into_iter().flat_map(code) {
            let words: Vec<&str> = span.split_whitespace().collect();
            let [first, rest @ ..] = words.as_slice() else {
                continue;
            };
            let part = rest
                .first()
                .filter(|part| part.chars().all(|char| char.is_ascii_uppercase()));
            // Valkey's nodes say this to each other.
            if parts.contains(first) && part.is_some_and(|part| *part != "SYNCSLOTS") {
                check_command(&mut client, &page, first, rest);
            }
            let is_name =
                |char: char| char.is_ascii_lowercase() || char.is_ascii_digit() || char == '-';
            let begins = first
                .split_once('-')
                .is_some_and(|(begin, rest)| beginnings.contains(begin) && !rest.is_empty());
            if begins && first.chars().all(is_name) && !others.contains(first) {
                let known = options::find(first.as_bytes()).is_some()
                    || NEWER.contains(&format!("\"{first}\""));
                assert!(known, "{page}: {first}");
            }
        }
    }
}

#[test]
fn lines_of_the_log_are_written_by_the_program() {
    let root = root();
    let rooms = ["gossip", "node", "replication"];
    let sources = rooms.iter().flat_map(|room| files(&root.join(room), ".rs"));
    let sources = sources.filter(|path| !path.to_string_lossy().contains("/tests/"));
    let mut program = String::new();
    for source in sources {
        // A text may go on in the next line.
        let text = std::fs::read_to_string(source)
            .unwrap()
            .replace("\\\"", "\"");
        let mut parts = text.split("\\\n");
        program.push_str(parts.next().unwrap());
        parts.for_each(|part| program.push_str(part.trim_start()));
    }
    let page = std::fs::read_to_string(root.join("node/docs/log.md")).unwrap();
    let rows = lines(&page, None)
        .into_iter()
        .filter(|line| line.starts_with("| `"));
    let mut count = 0;
    for row in rows {
        let cell = row.split('|').nth(1).unwrap();
        for piece in code(cell).flat_map(|span| span.split('…')).map(str::trim) {
            assert!(program.contains(piece), "the program never says {piece:?}");
            count += 1;
        }
    }
    assert!(count > 30, "{count}");
}

#[test]
fn programs_that_cargo_shall_run_exist() {
    let sources: BTreeSet<String> = files(&root(), ".rs")
        .iter()
        .flat_map(|path| {
            let folder = path.parent().unwrap().file_name().unwrap();
            [path.file_stem().unwrap(), folder].map(|name| name.to_string_lossy().into_owned())
        })
        .collect();
    for (page, words) in shown("cargo") {
        for pair in words.windows(2) {
            if ["--bin", "--bench", "--example"].contains(&pair[0].as_str()) {
                assert!(sources.contains(&pair[1]), "{page}: {}", pair[1]);
            }
        }
    }
}
