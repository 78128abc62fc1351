//! The drill of `shoal apply`.

use core::time::Duration;

use shoal_config::{Config, options};
use shoal_lifecycle::{Members, NodeRef, Target};
use shoal_simnet::HostId;
use shoal_simworld::{SECRET, SimError};
use shoal_slots::{NodeId, SyncMode};

use super::shard::{KEY_PREFIX, Performed, Shard, ask, check_reply, text};
use crate::harness::cluster::{Cluster, TAGS, TIMEOUT};
use crate::harness::operator::members;
use crate::harness::recovery::reach_target;
use crate::harness::run::Run;
use crate::harness::setup::Policy;
use crate::harness::target;
use crate::harness::tool::{KILLED, Tool, complete_target_of, target_of};

const SECRETS: [&str; 2] = [SECRET, "another-secret-of-the-simulated-cluster"];
/// The options that differ between the nodes' files.
const OWN_OPTIONS: [&str; 2] = ["availability-zone ", "cluster-announce-hostname "];
/// The time for which one file may take.
const TIME_LIMIT: Duration = Duration::from_secs(300);
const WRITE_INTERVAL: Duration = Duration::from_millis(100);

/// The values in a configuration file, and the member that leaves.
#[derive(Clone, Copy)]
struct File {
    policy: Policy,
    mode: SyncMode,
    secret: &'static str,
    /// The value of a shared option, of a local one, and of an administrator's password.
    number: u32,
    drained: Option<NodeId>,
    /// Whether the lines follow those of the nodes' own file, and describe the whole cluster.
    is_complete: bool,
}

impl File {
    fn lines(&self, cluster: &Cluster) -> String {
        let (number, mode) = (self.number, self.mode.as_str());
        // The list keeps a second shard from converting database 0, of which other checks must know.
        format!(
            "{}sync-replication {mode}\ncluster-auth-secret {}\nlatency-monitor-threshold {number}000\n\
             masterauth {number}\nuser administrator on >{number} ~* &* +@all\n\
             cluster-databases {}\ncluster-unsharded-databases \"{}\"\n",
            self.policy.options('\n'),
            self.secret,
            cluster.setup.database_count(),
            cluster.layout.unsharded,
        )
    }

    /// Returns the target for an operation that connects to `member`.
    fn target(&self, cluster: &Cluster, member: HostId) -> Target {
        let mut target = match cluster.world.conf_of(member).filter(|_| self.is_complete) {
            Some(own_file) => {
                let is_common =
                    |line: &&str| !OWN_OPTIONS.iter().any(|name| line.starts_with(name));
                complete_target_of(&Vec::from_iter(own_file.lines().filter(is_common)).join("\n"))
            }
            None => target_of(&self.lines(cluster)),
        };
        target.secrets = SECRETS.map(Into::into).into();
        target.drain.extend(self.drained.map(|id| Members::Named {
            text: id.to_string(),
            node: NodeRef::Id(id),
        }));
        target
    }
}

/// Random files are applied by operations that are each killed after one change. Some files are
/// reversed halfway. No write is lost, nobody is locked out, and the last file is in force. As a
/// complete file, it then undoes changes that were made by hand.
pub(super) fn apply_files(run: &mut Run, _: &Shard) -> Performed {
    let (setup, world) = (&run.cluster.setup, &run.cluster.world);
    let shards = world.newest_record().map_or(0, |it| it.shards().len());
    let policy = Policy {
        shards: Some(shards),
        balance: "slots",
        ..run.operator.policy
    };
    let first = File {
        policy,
        mode: setup.mode,
        secret: SECRET,
        number: 1,
        drained: None,
        is_complete: false,
    };
    let mut file = File {
        secret: run.draw.pick(&[SECRETS[0], SECRETS[1], SECRETS[1]]),
        number: 2 + run.draw.below(100),
        ..first
    };
    if policy.replicas > 0 && !setup.is_synchronous() && run.draw.one_in(2) {
        file.mode = SyncMode::Yes;
    }
    file.policy.replicas = run.draw.pick(&[policy.replicas, 1, 2]);
    let changes_shards = setup.management.is_some_and(|it| it.fixed_shards.is_none());
    if changes_shards && run.draw.one_in(3) {
        file.policy.shards = Some(3 - shards);
    }
    if run.draw.one_in(3) {
        let host = run.draw.pick(&run.cluster.hosts());
        file.drained = run.cluster.world.id_of(host);
    }
    let mut drill = Drill { run, written: 0 };
    drill.apply(&first, None)?;
    drill.add_nodes(&file)?;
    let kills = drill.run.draw.one_in(2).then(|| drill.run.draw.below(16));
    drill.apply(&file, kills)?;
    // The rest of the run depends on the secret and the mode. A marked member cannot be kept.
    let last = File {
        drained: file.drained,
        ..first
    };
    drill.apply(&last, None)?;
    drill.remove_drift(&last)?;
    for index in 0..drill.written {
        let value = text(&drill.run.cluster.ask_key(&format!("GET {}", key(index)))?);
        ensure!(value == "1", "the acknowledged write {index} is lost");
    }
    reach_target(run)
}

fn key(index: usize) -> String {
    format!("{KEY_PREFIX}applied{index}{{{}}}", TAGS[index % TAGS.len()])
}

fn text_of_option(config: &Config, name: &str) -> String {
    let (_, value) = config.get(&[name.as_bytes()]).remove(0);
    String::from_utf8_lossy(&value).into_owned()
}

struct Drill<'a> {
    run: &'a mut Run,
    /// The number of acknowledged writes.
    written: usize,
}

impl Drill<'_> {
    /// Starts the nodes that both `file` and the present layout need.
    fn add_nodes(&mut self, file: &File) -> Performed {
        let Run {
            cluster, operator, ..
        } = &mut *self.run;
        let copies = target::copies(cluster, operator).max(file.policy.replicas + 1);
        let copies = if file.mode.is_on() {
            copies.max(3)
        } else {
            copies
        };
        let shards = file.policy.shards.max(operator.policy.shards).unwrap_or(1);
        let needed = (shards * copies).max(3) + usize::from(file.drained.is_some());
        for _ in cluster.hosts().len()..needed {
            let host = cluster.add_machine();
            cluster.start(host)?;
        }
        reach_target(self.run)
    }

    /// Applies `file` until an operation succeeds, or until `kills` operations have been killed.
    fn apply(&mut self, file: &File, kills: Option<u32>) -> Performed {
        let operator = &mut self.run.operator;
        operator.policy = file.policy;
        operator.drains.extend(file.drained.map(|id| (id, true)));
        let deadline = self.run.cluster.world.now() + TIME_LIMIT;
        for _ in 0..kills.unwrap_or(u32::MAX) {
            match self.attempt(file, 1)? {
                Err(text) if text == KILLED => self.run.cluster.count("apply: killed"),
                result => {
                    ensure!(result.is_ok(), "the file is not applied: {result:?}");
                    return self.check_in_force(file);
                }
            }
            self.check_administrator()?;
            ensure!(
                self.run.cluster.world.now() < deadline,
                "the operations make no progress"
            );
        }
        self.run.cluster.count("apply: reversed");
        Ok(())
    }

    /// Copies `file`, which is in force, to the nodes. Then changes the cluster by hand, and undoes
    /// that with the complete file.
    fn remove_drift(&mut self, file: &File) -> Performed {
        let Run { cluster, draw, .. } = &mut *self.run;
        let member = cluster.pick(draw, |host| cluster.is_member(host));
        let member = member.ok_or(SimError::TimedOut)?;
        let running = cluster
            .world
            .data(member)
            .ok_or(SimError::TimedOut)?
            .config();
        let grace = text_of_option(running, "cluster-autopilot-grace");
        let lines = format!("{}cluster-autopilot-grace {grace}\n", file.lines(cluster));
        for host in cluster.hosts() {
            cluster.world.append_conf(host, &lines);
        }
        check_reply(cluster, member, "ACL SETUSER stray on >stray +get", "OK")?;
        check_reply(cluster, member, "CLUSTER CONFIG-SET timeout 77777", "OK")?;

        let complete = File {
            is_complete: true,
            ..*file
        };
        self.apply(&complete, None)?;
        let cluster = &mut self.run.cluster;
        for host in cluster.hosts_where(|host, _| cluster.is_member(host)) {
            let users = ask(cluster, host, "ACL USERS")?;
            ensure!(!users.contains("stray"), "{host} keeps an omitted user");
            let running = cluster.world.data(host).ok_or(SimError::TimedOut)?.config();
            let timeout = text_of_option(running, "timeout");
            ensure!(timeout == "0", "{host} keeps an omitted option");
            let info = ask(cluster, host, "INFO server")?;
            ensure!(
                !info.contains("restart_"),
                "a restart would change {host}: {info}"
            );
        }
        Ok(())
    }

    /// Runs one operation, which is killed instead of making more than `changes` changes.
    fn attempt(&mut self, file: &File, changes: usize) -> Result<Result<(), String>, SimError> {
        let Run { cluster, draw, .. } = &mut *self.run;
        let stays = |it| cluster.is_member(it) && cluster.world.id_of(it) != file.drained;
        let member = cluster.pick(draw, stays).ok_or(SimError::TimedOut)?;
        let target = file.target(cluster, member);
        let mut tool = Tool::applying(member, target, TIMEOUT).killed_after(changes);
        let mut next_write = cluster.world.now();
        loop {
            let cluster = &mut self.run.cluster;
            if let Some(result) = tool.poll(&mut cluster.world) {
                tool.close(&mut cluster.world);
                // Commands that were sent before the kill still take effect.
                self.run.advance(WRITE_INTERVAL)?;
                return Ok(result);
            }
            if cluster.world.now() >= next_write {
                cluster.ask_key(&format!("SET {} 1", key(self.written)))?;
                (self.written, next_write) =
                    (self.written + 1, cluster.world.now() + WRITE_INTERVAL);
            }
            check_secrets(cluster)?;
            self.run.advance(Duration::from_millis(10))?;
        }
    }

    /// Checks that the administrator, once created, has one password and all rights on each member.
    fn check_administrator(&mut self) -> Performed {
        let cluster = &mut self.run.cluster;
        for host in cluster.hosts_where(|it, _| cluster.is_member(it)) {
            let users = ask(cluster, host, "ACL LIST")?;
            let rules = users
                .split("user ")
                .find(|it| it.starts_with("administrator "));
            let is_usable =
                |it: &str| it.contains(" on ") && it.contains('#') && it.contains("+@all");
            ensure!(
                rules.is_none_or(is_usable),
                "{host} has locked out {rules:?}"
            );
        }
        Ok(())
    }

    fn check_in_force(&mut self, file: &File) -> Performed {
        let (cluster, number) = (&mut self.run.cluster, file.number);
        let shards = cluster.world.newest_record().map(|it| it.shards().len());
        ensure!(
            shards == file.policy.shards,
            "the cluster has {shards:?} shards"
        );
        let members = members(cluster);
        ensure!(
            file.drained.is_none_or(|it| !members.contains(&it)),
            "the drained node remains"
        );
        let is_member = |host| {
            cluster
                .world
                .id_of(host)
                .is_some_and(|it| members.contains(&it))
        };
        for host in cluster.hosts_where(|it, _| is_member(it) && cluster.is_member(it)) {
            let config = cluster.world.data(host).ok_or(SimError::TimedOut)?.config();
            for (name, value) in [
                ("cluster-auth-secret", file.secret.into()),
                ("cluster-auth-other-secret", String::new()),
                (
                    "cluster-autopilot-replicas",
                    file.policy.replicas.to_string(),
                ),
                ("latency-monitor-threshold", format!("{number}000")),
                ("masterauth", number.to_string()),
                ("sync-replication", file.mode.as_str().into()),
            ] {
                ensure!(
                    text_of_option(config, name) == value,
                    "{host} lacks the file's {name}"
                );
            }
            check_reply(cluster, host, &format!("AUTH administrator {number}"), "OK")?;
        }
        let again = self.attempt(file, 0)?;
        ensure!(again.is_ok(), "a second operation is not idle: {again:?}");
        Ok(())
    }
}

/// Checks that each member accepts the secret with which each other member signs.
fn check_secrets(cluster: &Cluster) -> Performed {
    let hosts = cluster.hosts_where(|it, _| cluster.is_member(it));
    let configs = Vec::from_iter(
        hosts
            .iter()
            .filter_map(|it| Some((it, cluster.world.data(*it)?.config()))),
    );
    for (signer, config) in &configs {
        let secret = config
            .read(options::CLUSTER_AUTH_SECRET)
            .unwrap_or_default();
        let other = configs
            .iter()
            .find(|it| !it.1.cluster_auth_secrets().contains(&secret));
        ensure!(
            other.is_none(),
            "{:?} has locked out {signer}",
            other.map(|it| it.0)
        );
    }
    Ok(())
}
