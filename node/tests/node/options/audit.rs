//! Checks that every option of Redis 8.8 and Valkey 9.1 works, warns, or has no visible effect, as
//! the option reference says.

use std::collections::BTreeMap;
use std::path::Path;

use shoal_config::options::{self, Definition, Id};
use shoal_config::{Config, Flags, Host, Kind, SetContext};

use crate::config::all_options;
use crate::harness::{Client, Server, tool, valkey};

const REFERENCE: &str = include_str!("../../../docs/options.md");
const TABLE: &str = include_str!("../../../config/src/table.rs");
const UNRESTRICTED: SetContext = SetContext {
    protected_allowed: true,
    loading: false,
};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Class {
    Works,
    Warns,
    Invisible,
}

/// Returns the class of each name and alias in the option reference.
fn documented_classes() -> BTreeMap<&'static str, Class> {
    let (mut classes, mut class) = (BTreeMap::new(), Class::Works);
    for line in REFERENCE.lines() {
        match line {
            "### Ignored with a warning" => class = Class::Warns,
            "### No visible effect" => class = Class::Invisible,
            _ if line.starts_with("| `") => {
                let names = line.split('|').nth(1).unwrap().split('`');
                for name in names.skip(1).step_by(2) {
                    assert_eq!(classes.insert(name, class), None, "{name} is listed twice");
                }
            }
            _ => {}
        }
    }
    classes
}

/// Appends the code in `folder` to `code`, without comments, unit tests and white space.
fn append_code(folder: &Path, code: &mut String) {
    for entry in folder.read_dir().unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap();
        if path.is_dir() {
            append_code(&path, code);
        } else if !["table.rs", "compat.rs", "tests.rs"].contains(&name) {
            let text = std::fs::read_to_string(&path).unwrap();
            let lines = text.split("#[cfg(test)]\nmod ").next().unwrap().lines();
            let lines = lines.filter(|line| !line.trim_start().starts_with("//"));
            code.extend(lines.flat_map(str::split_whitespace));
        }
    }
}

/// Returns whether `code` reads the option through its key, its ID or its getter.
fn is_read(option: &Definition, code: &str) -> bool {
    let key = option.name.to_uppercase().replace('-', "_");
    let row = TABLE
        .lines()
        .find(|line| line.starts_with(&format!("    ({key}: ")));
    let mut reads = vec![
        format!("options::{key})"),
        format!("options::{key},"),
        format!("options::{key}}}"),
        format!(".raw(Id::{key})"),
    ];
    if let Some((_, getter)) = row.unwrap().split_once(" => ") {
        let getter = getter.trim_end_matches(',');
        reads.extend(["config", "config()"].map(|owner| format!("{owner}.{getter}()")));
    }
    reads.iter().any(|read| code.contains(read))
}

#[test]
fn every_option_that_claims_to_work_is_read_by_the_server() {
    let mut code = String::new();
    for folder in [
        "config",
        "core",
        "manager",
        "platform",
        "proxy/server",
        "server",
    ] {
        let node = Path::new(env!("CARGO_MANIFEST_DIR"));
        append_code(&node.join(folder).join("src"), &mut code);
    }
    assert!(!is_read(Id::ACTIVEREHASHING.definition(), &code));
    let working = options::all().iter().filter(|it| it.is_implemented());
    let unread: Vec<&str> = working
        .filter(|it| !is_read(it, &code))
        .map(|it| it.name)
        .collect();
    assert_eq!(unread, [""; 0]);
}

struct NoFiles;

impl Host for NoFiles {
    fn read(&mut self, _: &[u8]) -> Result<Vec<u8>, String> {
        Err("no files".into())
    }

    fn change_dir(&mut self, path: &[u8]) -> Result<Vec<u8>, String> {
        Ok(path.to_vec())
    }
}

/// Finds a non-default value that a file can give the option. Returns it with the file's warnings.
fn load_other_value(name: &str, option: &Definition) -> Option<(String, Vec<String>)> {
    let values: Vec<String> = match option.kind {
        Kind::Enum(keywords) => keywords.iter().map(|(word, _)| (*word).into()).collect(),
        Kind::Int(min, max) | Kind::Memory(min, max) => vec![max.to_string(), min.to_string()],
        _ => [
            "yes",
            "no",
            "1",
            "1 1",
            "1 1 1",
            "normal 1 1 1",
            "K",
            "127.0.0.1",
            "::1",
        ]
        .map(String::from)
        .into(),
    };
    values.into_iter().find_map(|value| {
        let (mut config, line) = (Config::new(), format!("{name} {value}"));
        let warnings = config.load(None, line.as_bytes(), &mut NoFiles).ok()?;
        (!config.has_default(option.id)).then_some((value, warnings))
    })
}

/// Checks that Shoal accepts every keyword that the peer lists in its error for an invalid one.
fn check_keywords(name: &str, peer: &mut Client) {
    let error = peer.text(&["CONFIG", "SET", name, "?"]);
    let Some((_, keywords)) = error.split_once("one of the following: ") else {
        return;
    };
    for keyword in keywords.split(", ") {
        let result = Config::new().update(&[(name.as_bytes(), keyword.as_bytes())], UNRESTRICTED);
        assert!(result.is_ok(), "{name} {keyword}: {result:?}");
    }
}

fn audit(program: &Path) {
    let (peer, ours) = (Server::start_program(program, &[]), Server::start(&[]));
    let (mut peer_client, mut client) = (peer.client(), ours.client());
    let (classes, mut seen) = (documented_classes(), Vec::new());
    for (name, peer_value) in all_options(&peer) {
        let class = classes.get(name.as_str());
        let class = *class.unwrap_or_else(|| panic!("the manual lacks {name}"));
        let (option, _) = options::find(name.as_bytes()).unwrap();
        seen.push(class);
        assert_eq!(option.is_implemented(), class == Class::Works, "{name}");
        assert!(client.text(&["CONFIG", "GET", &name]).starts_with(&name));

        let is_mutable = !option.flags.contains(Flags::IMMUTABLE);
        if !is_mutable {
            let reply = peer_client.text(&["CONFIG", "SET", &name, &peer_value]);
            assert!(reply.contains("immutable"), "{name}: {reply}");
        } else if matches!(option.kind, Kind::Bool | Kind::Enum(_)) {
            check_keywords(&name, &mut peer_client);
        }

        let Some((value, warnings)) = load_other_value(&name, option) else {
            assert_eq!(
                name, "rdma-port",
                "only this option refuses every other value"
            );
            continue;
        };
        let warning = format!("The option '{}' is accepted but has no effect", option.name);
        let warns = warnings.iter().any(|it| it.starts_with(&warning));
        assert_eq!(warns, class == Class::Warns, "{name} {value}: {warnings:?}");
        if is_mutable && class != Class::Works {
            client.ok(&["CONFIG", "SET", &name, &value]);
            assert_eq!(ours.log().contains(&warning), warns, "{name} {value}");
        }
    }
    assert!(
        [Class::Works, Class::Warns, Class::Invisible]
            .iter()
            .all(|it| seen.contains(it))
    );
}

#[test]
#[ignore = "needs Redis 8.8"]
fn every_option_of_redis_8_8_works_warns_or_is_listed_as_invisible() {
    audit(&tool("redis-server-8.8"));
}

#[test]
#[ignore = "needs Valkey 9"]
fn every_option_of_valkey_9_works_warns_or_is_listed_as_invisible() {
    audit(valkey());
}
