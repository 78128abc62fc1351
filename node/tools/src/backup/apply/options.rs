//! Chooses the options of a backup that can be applied to other nodes.

use std::collections::BTreeMap;

use shoal_config::{Flags, options};
use shoal_settings::document::can_share;

use super::{Command, Stage};
use crate::backup::settings::Settings;
use crate::remote::Client;

/// Returns `true` for an option that describes one node or its machine, or that is fixed when the
/// target is set up.
fn is_node_local(name: &str) -> bool {
    shoal_observer::Settings::is_local(name) || matches!(name, "cluster-enabled" | "hash-seed")
}

/// Returns `true` for an option that could disconnect clients or evict keys, that the cluster changes as
/// a whole, or that describes a temporary state.
fn is_excluded(name: &str) -> bool {
    const NAMES: &str = "cluster-name cluster-unsharded-databases import-mode maxmemory-rss min-sync-replicas protected-mode standby sync-read-lease sync-replication";
    const PREFIXES: [&str; 4] = ["cluster-auth", "cluster-autopilot", "sentinel-", "tls-"];
    shoal_config::is_sensitive(name.as_bytes())
        || NAMES.split(' ').any(|excluded| excluded == name)
        || PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

/// Returns `true` for an option that `CONFIG SET` refuses, at least by default.
fn needs_restart(flags: Flags) -> bool {
    flags.contains(Flags::IMMUTABLE) || flags.contains(Flags::PROTECTED)
}

/// Returns the stage that gives `nodes` the options of `backup`, unless they have them.
pub(super) fn plan(
    backup: &Settings,
    nodes: &[Settings],
    warnings: &mut Vec<String>,
) -> Option<Stage> {
    let is_cluster = backup.option("cluster-enabled") == Some(b"yes");
    let (mut commands, mut changed) = (Vec::new(), Vec::new());
    let mut skipped = BTreeMap::<&str, Vec<&str>>::new();
    for (name, value) in &backup.options {
        let differing = (0..nodes.len()).filter(|it| nodes[*it].options.get(name) != Some(value));
        let is_meaningless = match is_cluster {
            // `databases` only repeats that option.
            true => name == "databases" && backup.option("cluster-databases").is_some(),
            false => name.starts_with("cluster-"),
        };
        // `--users` applies the passwords.
        let is_login = ["masterauth", "masteruser", "requirepass"].contains(&name.as_str());
        if is_node_local(name) || is_meaningless || is_login || differing.clone().count() == 0 {
            continue;
        }
        let definition = options::find(name.as_bytes()).map(|(definition, _)| definition);
        let reason = match definition {
            _ if nodes.iter().any(|it| !it.options.contains_key(name)) => "the target lacks them",
            _ if is_excluded(name) => "they need steps of their own",
            Some(it) if needs_restart(it.flags) => "they need a restart",
            _ => {
                // An option that Shoal lacks could be a secret.
                changed.push(match definition {
                    Some(_) => format!("{name} \"{}\"", value.escape_ascii()),
                    None => name.clone(),
                });
                let sharing = nodes.iter().position(|node| node.is_shared);
                if let Some(node) =
                    sharing.filter(|_| definition.is_some_and(|it| can_share(it.id)))
                {
                    let args: [&[u8]; 4] = [b"CLUSTER", b"CONFIG-SET", name.as_bytes(), value];
                    commands.push(Command::new(
                        node,
                        format!("CLUSTER CONFIG-SET {name}"),
                        &args,
                    ));
                } else {
                    let args: [&[u8]; 4] = [b"CONFIG", b"SET", name.as_bytes(), value];
                    let label = format!("CONFIG SET {name}");
                    commands.extend(differing.map(|node| Command::new(node, label.clone(), &args)));
                }
                continue;
            }
        };
        skipped.entry(reason).or_default().push(name);
    }
    warnings.extend(skipped.iter().map(|(reason, names)| {
        format!(
            "These options are not restored, because {reason}: {}",
            names.join(", ")
        )
    }));
    let text = format!("Set {}", changed.join(", "));
    (!commands.is_empty()).then_some(Stage { text, commands })
}

/// Removes `maxmemory` from `stage` if a node uses more, because it could evict the restored keys.
/// Returns a message in that case.
pub(super) async fn drop_low_memory_limit(
    stage: &mut Stage,
    clients: &mut [Client],
) -> Option<String> {
    let is_limit = |command: &Command| command.args[2] == b"maxmemory";
    let value = stage.commands.iter().find(|it| is_limit(it))?.args.last()?;
    let limit: u64 = str::from_utf8(value)
        .ok()?
        .parse()
        .ok()
        .filter(|limit| *limit > 0)?;
    for client in clients {
        let info = client.info(&["INFO", "memory"]).await.unwrap_or_default();
        if info
            .number::<u64>("used_memory")
            .is_none_or(|used| used > limit)
        {
            stage.commands.retain(|command| !is_limit(command));
            return Some(format!(
                "maxmemory is not set to {limit}, because a node uses more memory and could evict keys"
            ));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::settings::parse_options;

    fn settings(text: &str) -> Settings {
        Settings {
            options: parse_options(text.replace(", ", "\n").as_bytes()),
            ..Settings::default()
        }
    }

    #[test]
    fn only_options_that_are_shared_safe_and_different_are_applied() {
        let same = "cluster-enabled yes, hz 10";
        let names = "port dir bind replicaof cluster-announce-ip server_cpulist tls-cert-file \
                     masterauth tls-cluster cluster-auth-secret databases slave-lazy-flush";
        let with = |value: &str| {
            let lines = names.split(' ').map(|name| format!("{name} {value}, "));
            lines.collect::<String>() + same
        };
        let backup = settings(&(with("saved") + ", newer 1"));
        let mut warnings = Vec::new();
        let stage = plan(&backup, &[settings(&with("own"))], &mut warnings).unwrap();
        assert_eq!(stage.text, "Set replica-lazy-flush \"saved\"");
        assert_eq!(stage.commands.len(), 1);
        let names = warnings.iter().filter_map(|it| it.split(": ").nth(1));
        let expected = ["newer", "databases", "cluster-auth-secret, tls-cluster"];
        assert_eq!(Vec::from_iter(names), expected);
    }

    #[test]
    fn managed_cluster_gets_each_option_once_and_keeps_its_target_layout() {
        let backup = settings("cluster-enabled yes, maxmemory 5, cluster-autopilot-shards 1");
        let node = || Settings {
            is_shared: true,
            ..settings("cluster-enabled yes, maxmemory 0, cluster-autopilot-shards 3")
        };
        let stage = plan(&backup, &[node(), node()], &mut Vec::new()).unwrap();
        let commands = Vec::from_iter(stage.commands.iter().map(|it| it.args.join(&b' ')));
        assert_eq!(commands, [b"CLUSTER CONFIG-SET maxmemory 5"]);
    }

    #[test]
    fn cluster_options_of_a_standalone_server_are_not_applied() {
        let backup = settings("cluster-enabled no, cluster-node-timeout 15000");
        let node = settings("cluster-enabled yes, cluster-node-timeout 2000");
        assert!(plan(&backup, &[node], &mut Vec::new()).is_none());
    }
}
