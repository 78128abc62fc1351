//! Applying a configuration file to the recommended setup.

mod complete;
mod report;

use core::time::Duration;

use shoal_lifecycle::{
    Catalog, ConfigFile, Error, Force, Frame, Goal, Host, Members, Operation, Shards, Step, Target,
};
use shoal_sim::{HostId, Options, World};

use crate::harness::*;

const RECOMMENDED: &str = include_str!("../data/recommended.conf");
const SECRET: &str = "0123456789abcdef0123456789abcdef";
const SYNCHRONOUS: &str = "sync-replication yes\nappendfsync always\ncluster-autopilot-replicas 2\n\
                           sync-read-lease 1000\n";
const THREE: [HostId; 3] = [A, B, C];
const SIX: [HostId; 6] = [A, B, C, D, E, F];

/// Has the files `part.conf`, `bad.conf` and `users.acl`.
struct Files;

impl Host for Files {
    fn read(&mut self, path: &[u8]) -> Result<Vec<u8>, String> {
        match path {
            b"part.conf" => Ok("maxmemory 1gb\n".into()),
            b"bad.conf" => Ok("\n\nhz often\n".into()),
            b"users.acl" => Ok("user reader on >hidden ~* +get\r\n".into()),
            _ => Err("no such file".into()),
        }
    }

    fn change_dir(&mut self, path: &[u8]) -> Result<Vec<u8>, String> {
        Ok(path.into())
    }
}

fn parse(text: &str) -> Result<ConfigFile, Error> {
    ConfigFile::parse_part(
        b"shoal.conf",
        text.as_bytes(),
        &mut Files,
        Catalog::default(),
    )
}

fn target(text: &str) -> Target {
    let mut target = Target::new(parse(text).unwrap());
    target.secrets = vec![SECRET.into(), "second".into()];
    target
}

fn before_restart(text: &str) -> Target {
    let mut target = target(text);
    target.is_before_restart = true;
    target
}

fn pods_from(first: u32) -> Vec<Members> {
    let prefix = "pod-".into();
    vec![Members::Numbered { prefix, first }]
}

fn own_lines() -> String {
    format!(
        "{RECOMMENDED}cluster-name orders\ncluster-seeds nodes\ncluster-auth-secret {SECRET}\n\
         cluster-founders node-0 node-1 node-2\ncluster-autopilot-grace 2\n"
    )
}

fn cluster(hosts: &[HostId], lines: &str) -> Harness {
    let options = Options {
        nodes: 8,
        conf: own_lines() + lines,
        ..Options::default()
    };
    let mut world = World::stopped(1, options);
    world.set_dns("nodes", hosts);
    for host in hosts {
        world.set_dns(&format!("node-{}", host.0), &[*host]);
        world.append_conf(
            *host,
            &format!("\ncluster-announce-hostname pod-{}.db\n", host.0),
        );
    }
    hosts.iter().for_each(|it| world.restart(*it).unwrap());
    let mut harness = Harness::of(world);
    harness.config.timeout = Duration::from_secs(20);
    await_idle(&mut harness, hosts);
    harness.wait_until(|it| it.writer.acknowledged >= 64);
    harness
}

fn await_idle(harness: &mut Harness, hosts: &[HostId]) {
    let known = format!("cluster_known_nodes:{}", hosts.len());
    for seconds in 0.. {
        harness.world.run_for(Duration::from_secs(1)).unwrap();
        let infos = Vec::from_iter(hosts.iter().map(|it| harness.command(*it, "CLUSTER INFO")));
        let is_ready = |it: &String| it.contains(&known) && it.contains("cluster_state:ok");
        if infos.iter().all(is_ready) && infos.concat().contains("at its target") {
            return;
        }
        assert!(seconds < 100, "{infos:#?}");
    }
}

fn option(harness: &mut Harness, host: HostId, name: &str) -> String {
    let reply = harness.command(host, &format!("CONFIG GET {name}"));
    reply.lines().last().unwrap().into()
}

/// Returns the steps of `plan` as the operator sees them, one on each line.
fn described(plan: &shoal_lifecycle::Plan) -> String {
    Vec::from_iter(plan.steps.iter().map(|step| plan.describe(step))).join("\n")
}

impl Harness {
    /// Runs the operation, and kills it after `changes` changes.
    fn apply_killed(&mut self, target: &Target, changes: usize) -> Trace {
        let operation = Operation::apply(address(A), target.clone(), self.config.clone());
        self.run_operation(operation, |_, count| count < changes)
    }

    /// Applies `target`, checks that a second run has nothing to do, and returns the first.
    #[track_caller]
    fn apply(&mut self, target: &Target) -> Trace {
        let trace = self.apply_killed(target, usize::MAX);
        assert_eq!(trace.result, Some(Ok(())), "{trace:#?}");
        assert_eq!(trace.steps, trace.plan.steps);
        let again = self.apply_killed(target, 1);
        assert_eq!((again.result, again.plan.steps), (Some(Ok(())), Vec::new()));
        self.writer.verify(&mut self.world);
        trace
    }

    #[track_caller]
    fn assert_not_applied(&mut self, target: &Target, reason: &str) {
        let trace = self.apply_killed(target, 1);
        assert_eq!(trace.mutations, 0, "{trace:#?}");
        let error = trace.result.unwrap().unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn invalid_file_is_reported_with_its_line_and_without_secrets() {
    for (text, expected) in [
        (
            "\nmaxmemory-polcy allkeys-lru",
            "shoal.conf:2: 'maxmemory-polcy' is not an option. Did you mean 'maxmemory-policy'?",
        ),
        ("requirepas hidden", "Did you mean 'requirepass'?"),
        (
            "requirepass=hidden",
            "shoal.conf:1: the line does not begin with an option",
        ),
        (
            "requirepass\nhidden",
            "shoal.conf:1: requirepass: wrong number of arguments",
        ),
        (
            "requirepass \"hidden",
            "shoal.conf:1: requirepass: Unbalanced quotes",
        ),
        ("user app on >hidden +gte", "shoal.conf:1: user: "),
        ("user app on hidden", "shoal.conf:1: user: "),
        ("user app on <hidden", "shoal.conf:1: user: "),
        ("user shoal-node on", "reserved"),
        (
            "user app on >hidden &a\nacl-pubsub-default allchannels",
            "user app: a rule is invalid",
        ),
        ("include bad.conf", "bad.conf:3: hz: "),
        ("include part.conf\nhz often", "shoal.conf:2: hz: "),
        (
            "include absent.conf",
            "Cannot read absent.conf: no such file",
        ),
        ("cluster-auth prefer", "needs 'cluster-auth require'"),
        (
            "cluster-auth-secret ${hidden}",
            "variables are not expanded",
        ),
        ("aclfile users.acl\nuser app on", "cannot be combined"),
    ] {
        let error = parse(text).unwrap_err().to_string();
        assert!(
            error.contains(expected) && !error.contains("hidden"),
            "{text}: {error}"
        );
    }
    let whole = ConfigFile::parse(b"f", RECOMMENDED.as_bytes(), &mut Files, Catalog::default());
    assert!(
        whole
            .unwrap_err()
            .to_string()
            .contains("lacks cluster-name")
    );
}

#[test]
fn ordinary_variants_of_a_file_give_the_same_plan() {
    let mut harness = cluster(&THREE, "");
    let unchanged = harness.apply(&target(&own_lines()));
    assert_eq!(unchanged.plan, shoal_lifecycle::Plan::default());
    harness.is_dry_run = true;
    let plans = [
        "maxmemory 1gb\nreplica-priority 7\nuser app on >a ~* +get\n",
        "\u{feff}MAXMEMORY 1GB\r\nSlave-Priority 7\r\nUSER app ON >a allkeys +GET\r\n",
        "  user app on >a ~* +get\n\n# text\nreplica-priority\t\"7\"\nmaxmemory 1073741824",
        "maxmemory 5mb\ninclude part.conf\nreplica-priority 7 # text\nuser app ~* +get on >a\n",
    ]
    .map(|text| harness.apply_killed(&target(text), 0).plan);
    let kinds = Vec::from_iter(plans[0].steps.iter().map(|it| it.kind()));
    assert_eq!(kinds, ["set-local-option", "set-option", "set-user"]);
    assert!(plans.iter().all(|it| *it == plans[0]), "{plans:#?}");
}

#[test]
fn each_option_is_set_where_it_lives_and_the_rest_is_left_alone() {
    let mut harness = cluster(&THREE, "");
    harness.apply(&target("maxclients 500\nuser other on"));
    let trace = harness.apply(&target(
        "maxmemory-policy allkeys-lru\nmasterauth hidden\nsave \"\"\nnotify-keyspace-events AKn\n\
         tcp-backlog 99\nproxy-port 7\ncluster-announce-hostname pod-0.db\naclfile users.acl\n",
    ));
    assert_eq!(
        trace.plan.needs_restart,
        ["aclfile", "proxy-port", "tcp-backlog"]
    );
    assert!(!format!("{trace:?}").contains("hidden"), "{trace:?}");
    for host in THREE {
        assert_eq!(option(&mut harness, host, "masterauth"), "hidden");
        assert_eq!(option(&mut harness, host, "maxclients"), "500");
        assert_eq!(harness.command(host, "AUTH reader hidden"), "+OK\r\n");
        assert!(harness.command(host, "ACL USERS").contains("other"));
    }
    assert_eq!(
        option(&mut harness, B, "cluster-announce-hostname"),
        "pod-1.db"
    );
    harness.kill(C);
    harness.world.restart(C).unwrap();
    await_idle(&mut harness, &THREE);
    assert_eq!(option(&mut harness, C, "maxmemory-policy"), "allkeys-lru");
}

#[test]
fn unsafe_file_changes_nothing() {
    let mut harness = cluster(&THREE, "");
    for (lines, reason) in [
        ("cluster-name other", "for the cluster 'other'"),
        ("cluster-autopilot-shards 2", "need 4 nodes"),
        ("cluster-autopilot-replicas 3", "need 4 nodes"),
        (
            "cluster-autopilot no\ncluster-autopilot-shards 2",
            "autopilot is off",
        ),
        ("replica-priority 0", "no replica could take over"),
        ("sync-eligible no", "no replica could take over"),
        (
            "cluster-autopilot-replicas 0\ncluster-autopilot-shards 2\nsentinel-port 1",
            "must keep one shard",
        ),
        ("cluster-node-timeout 5", "is in milliseconds"),
        ("port 0", "port and tls-port are both 0"),
        ("metrics-port 6380", "both use port 6380"),
        ("proxy-port 17000", "both use port 17000"),
        ("maxclients 3", "would disconnect the nodes"),
        ("maxmemory 1kb", "leave room for 1024"),
        ("standby yes", "cannot become a standby"),
        ("user default off", "nobody could log in"),
        (
            "cluster-auth-other-secret x",
            "also needs cluster-auth-secret",
        ),
    ] {
        harness.assert_not_applied(&target(&format!("hz 17\nmasterauth x\n{lines}")), reason);
    }
    let mut wanted = target("hz 17\ncluster-auth-secret third");
    wanted.secrets.clear();
    harness.assert_not_applied(&wanted, "run with another cluster secret");
    wanted.drain = pods_from(2);
    harness.assert_not_applied(&wanted, "needs 3 members");
    harness.assert_not_applied(&before_restart("tls-cluster yes"), "Stop all nodes");
    harness.assert_not_applied(&before_restart("appenddirname other"), "without its files");
    harness.assert_not_applied(&before_restart("dir /other"), "without its files");
    let mut wanted = before_restart("maxmemory-policy allkeys-lru");
    wanted.memory_limit = Some(1000);
    harness.assert_not_applied(&wanted, "leave room for");
    (wanted.memory_limit, wanted.nodes) = (None, Some(2));
    harness.assert_not_applied(&wanted, "Drain the others");
    let mut wanted = target("requirepass new");
    wanted.previous_password = Some("mistyped".into());
    harness.assert_not_applied(&wanted, "is not a password");

    harness.kill(C);
    harness.advance(Duration::from_secs(8));
    harness.assert_not_applied(&target("hz 17\ncluster-auth-secret second"), "must run");
    let trace = harness.apply(&target("hz 17"));
    assert!(trace.plan.warnings[0].contains("is down"), "{trace:#?}");

    harness.kill(B);
    // No member has flagged the second voter yet.
    harness.assert_not_applied(&target("hz 17"), "no majority");
    harness.advance(Duration::from_secs(8));
    harness.assert_not_applied(&target("hz 17"), "no majority");
}

#[test]
fn synchronous_replication_needs_its_replicas_and_is_in_force_at_the_end() {
    let mut harness = cluster(&THREE, "");
    let set_eligible = |harness: &mut Harness, value: &str| {
        THREE.map(|it| harness.command(it, &format!("CONFIG SET sync-eligible {value}")))
    };
    harness.apply(&target("sync-replication optin"));
    set_eligible(&mut harness, "no");
    harness.assert_not_applied(&target(SYNCHRONOUS), "would refuse writes");
    harness.apply(&target("sync-replication no"));
    harness.assert_not_applied(&target(SYNCHRONOUS), "would refuse writes");
    set_eligible(&mut harness, "yes");
    harness.apply(&target(SYNCHRONOUS));
    let primary = harness.world.owner_of(b"key").unwrap();
    assert!(
        harness
            .command(primary, "INFO replication")
            .contains("sync_state:ok")
    );
    harness.apply(&target("sync-replication no"));
    assert_eq!(option(&mut harness, B, "sync-replication"), "no");
    assert_eq!(option(&mut harness, B, "appendfsync"), "always");
}

#[test]
fn interrupted_rotation_is_completed_or_reversed_without_a_partition() {
    let mut harness = cluster(&THREE, "");
    let secrets = |harness: &mut Harness| {
        let names = ["cluster-auth-secret", "cluster-auth-other-secret"];
        THREE.map(|host| names.map(|name| option(harness, host, name)))
    };
    let (old, new) = (target(&own_lines()), target("cluster-auth-secret second"));
    let before = secrets(&mut harness);
    for changes in 1..=9 {
        assert_eq!(harness.apply_killed(&new, changes).result, None);
        let state = secrets(&mut harness);
        for [own, _] in &state {
            assert!(
                state.iter().all(|it| it.contains(own)),
                "{changes}: {state:?}"
            );
        }
        if changes == 4 {
            harness.assert_not_applied(&target("cluster-auth-secret third"), "has a third");
        }
        if changes % 2 == 0 {
            harness.apply(&new);
            assert!(
                secrets(&mut harness)
                    .iter()
                    .all(|it| it[0] != before[0][0] && it[1].is_empty())
            );
        }
        harness.apply(&old);
        assert_eq!(secrets(&mut harness), before);
    }
}

#[test]
fn one_shard_becomes_three_and_one_again_while_a_client_writes() {
    let mut harness = cluster(&SIX, "");
    let trace = harness.apply(&target("cluster-autopilot-shards 3"));
    assert_eq!(trace.kinds(), "shard set-option await-shards");
    assert!(
        harness
            .command(A, "CLUSTER INFO")
            .contains("cluster_size:3")
    );
    harness.assert_not_applied(&target(SYNCHRONOUS), "need 9 nodes");
    let unsharded = "cluster-databases 16\ncluster-unsharded-databases 0-15\n";
    harness.assert_not_applied(&target(unsharded), "only while the cluster has one shard");
    let mut wanted = target(&format!("cluster-autopilot-shards 1\n{unsharded}"));
    wanted.drain = pods_from(3);
    let trace = harness.apply(&wanted);
    assert_eq!(
        trace.kinds(),
        "set-option await-shards drain drain drain unshard"
    );
    await_idle(&mut harness, &THREE);
}

#[test]
fn smaller_deployment_merges_shards_and_keeps_auto() {
    let mut harness = cluster(&SIX, "cluster-start-unsharded no\n");
    let mut wanted = before_restart("");
    wanted.drain = pods_from(4);
    harness.assert_not_applied(&wanted, "need 6 nodes");
    wanted.nodes = Some(4);
    // The second round must still know the option's first value.
    let mut refusals = 0..5;
    harness.intercept = Some(Box::new(move |_, request| {
        let is_refused = request.bytes().ends_with(b"auto\r\n") && refusals.next().is_some();
        is_refused.then(|| {
            Ok(vec![Frame::error(
                "TRYAGAIN The shared settings were not changed",
            )])
        })
    }));
    assert_eq!(
        harness.apply_killed(&wanted, usize::MAX).result,
        Some(Ok(()))
    );
    assert_eq!(option(&mut harness, A, "cluster-autopilot-shards"), "auto");
    assert!(
        harness
            .command(A, "CLUSTER INFO")
            .contains("cluster_size:2")
    );
    harness.writer.verify(&mut harness.world);
}

#[test]
fn fewer_replicas_warn_of_new_shards_unless_the_file_states_their_number() {
    let mut harness = cluster(&SIX, "cluster-start-unsharded no\n");
    harness.is_dry_run = true;
    let mut warnings = |text| harness.apply_killed(&target(text), 0).plan.warnings;
    let auto = warnings("cluster-autopilot-replicas 0");
    assert!(
        matches!(&auto[..], [it] if it.contains("6 instead of 3")),
        "{auto:?}"
    );
    let stated = warnings("cluster-autopilot-replicas 0\ncluster-autopilot-shards 3");
    assert_eq!(stated, [""; 0]);
    harness.is_dry_run = false;
    harness.apply(&target("cluster-autopilot-replicas 0"));
    harness.advance(Duration::from_secs(3));
    await_idle(&mut harness, &SIX);
    assert!(
        harness
            .command(A, "CLUSTER INFO")
            .contains("cluster_size:6")
    );
}

#[test]
fn shard_whose_slots_several_nodes_or_none_claim_counts_once() {
    let mut harness = cluster(&THREE, "cluster-autopilot-shards 1\n");
    harness.is_dry_run = true;
    let wanted = target("cluster-autopilot-shards 1\nmaxmemory 1gb");
    let expected = harness.apply_killed(&wanted, 0).plan;
    assert!(!expected.steps.is_empty());
    for all_claim in [true, false] {
        harness.intercept = Some(Box::new(move |harness, request| {
            if !String::from_utf8_lossy(request.bytes()).contains("NODES") {
                return None;
            }
            let mut frames = harness.exchange(request).unwrap();
            let text = String::from_utf8_lossy(frames[0].as_bytes().unwrap()).into_owned();
            let lines = text.lines().map(|line| {
                let mut fields = Vec::from_iter(line.split(' '));
                let is_own = line.contains("myself");
                if is_own || all_claim {
                    fields.truncate(8);
                }
                if is_own && all_claim {
                    fields[2..4].copy_from_slice(&["myself,master", "-"]);
                    fields.push("0-16383");
                }
                fields.join(" ") + "\n"
            });
            frames[0] = Frame::bulk(String::from_iter(lines));
            Some(Ok(frames))
        }));
        let trace = harness.apply_killed(&wanted, 0);
        assert_eq!((trace.result, &trace.plan), (None, &expected));
    }
}

#[test]
fn wait_for_the_autopilot_reports_only_changes() {
    let mut harness = cluster(&SIX, "cluster-autopilot-shards 3\n");
    let lock = harness.world.connect(B).unwrap();
    harness.world.request(lock, &["CLUSTER", "LOCK", "ACQUIRE"]);
    harness.advance(Duration::from_secs(1));
    let trace = harness.apply_killed(&target("cluster-autopilot-shards 1"), usize::MAX);
    let step = trace.steps.last().unwrap();
    assert_eq!(step.to_string(), "Wait until the cluster has 1 shard");
    let texts = Vec::from_iter(trace.reports.iter().map(|it| &it.text));
    assert!(!texts.is_empty());
    assert!(texts.windows(2).all(|it| it[0] != it[1]), "{texts:#?}");
}

#[test]
fn merge_without_progress_restores_the_number_of_shards() {
    let mut harness = cluster(&SIX, "cluster-autopilot-shards 3\n");
    let lock = harness.world.connect(B).unwrap();
    harness.world.request(lock, &["CLUSTER", "LOCK", "ACQUIRE"]);
    harness.advance(Duration::from_secs(1));
    harness.config.timeout = Duration::from_secs(3);
    let trace = harness.apply_killed(&target("cluster-autopilot-shards 1\nhz 17"), usize::MAX);
    let error = trace.result.unwrap().unwrap_err().to_string();
    assert!(
        error.ends_with("cluster-autopilot-shards is 3 again"),
        "{error}"
    );
    assert_eq!(option(&mut harness, A, "cluster-autopilot-shards"), "3");
    assert_ne!(option(&mut harness, A, "hz"), "17");
}

#[test]
fn run_before_a_restart_changes_only_what_the_restart_cannot() {
    let mut harness = cluster(&THREE, "");
    harness.apply(&target("maxmemory 2gb"));
    let id = harness.world.id_of(C).unwrap().to_string();
    let operator = harness.world.connect(A).unwrap();
    (harness.world).request(operator, &["CLUSTER", "AUTOPILOT", "DRAIN", &id]);
    harness.advance(Duration::from_secs(1));
    let mut wanted = before_restart(
        "maxmemory 1gb\nhz 17\nreplica-priority 7\ncluster-auth-secret second\n\
         cluster-autopilot-shards 3\n",
    );
    (wanted.nodes, wanted.drain) = (Some(6), pods_from(6));
    let trace = harness.apply(&wanted);
    assert_eq!(
        trace.kinds(),
        "undrain unset-option set-option rotate-secret"
    );
    assert_eq!(
        trace.plan.needs_restart,
        ["hz", "maxmemory", "replica-priority"]
    );
    assert_ne!(option(&mut harness, A, "cluster-auth-other-secret"), "");
    assert!(
        harness
            .command(A, "CLUSTER INFO")
            .contains("cluster_unsharded_databases:0-15")
    );
}

#[test]
fn file_that_replaces_another_removes_only_what_that_one_had() {
    let mut harness = cluster(&THREE, "");
    let previous =
        "hz 17\nUSER former on\nuser kept on\nuser default on nopass ~* &* +@all -keys\n";
    harness.apply(&target(previous));
    harness.apply(&target("user reader on\nuser manual on\ntimeout 3600"));
    let previous = format!("{previous}aclfile users.acl\nmistyped line\n");
    let mut wanted = before_restart("user kept on");
    wanted.file = wanted.file.replacing(previous.as_bytes(), &mut Files);
    let trace = harness.apply(&wanted);
    assert_eq!(
        trace.kinds(),
        "unset-option delete-user delete-user set-user"
    );
    assert_eq!(trace.plan.needs_restart, ["hz"]);
    let users = harness.command(B, "ACL LIST");
    let parts = ["former", "reader", "-keys", "kept", "manual"];
    assert_eq!(
        parts.map(|part| users.contains(part)),
        [false, false, false, true, true]
    );
}

#[test]
fn member_that_misses_a_revocation_is_named_in_every_run() {
    let mut harness = cluster(&[A, B, C], "");
    assert!(
        harness
            .apply(&target("user app on >old\n"))
            .notices
            .is_empty()
    );
    harness.reach(&Goal::Promote(member(A)));
    harness.world.network_mut().isolate(C, [A, B]);
    harness.has_secret = true;
    harness.advance(Duration::from_secs(12));
    let revoked = target("user app on >new\n");
    let notices = harness.apply(&revoked).notices.concat();
    assert!(notices.contains("These members are down or cut off"));
    assert!(notices.ends_with(&address(C).to_string()), "{notices}");
    assert!(harness.apply(&revoked).plan.absence().is_some());
}

/// Makes `host` report this version of the shared settings.
fn fake_settings_version(harness: &mut Harness, host: HostId, version: u64) {
    const FIELD: &str = "cluster_settings_version:";
    harness.intercept = Some(Box::new(move |harness, request| {
        if *request.address() != address(host) {
            return None;
        }
        let replace = |frame: &Frame| {
            let (before, rest) = str::from_utf8(frame.as_bytes()?).ok()?.split_once(FIELD)?;
            let after = rest.trim_start_matches(|it: char| it.is_ascii_digit());
            Some(Frame::bulk(format!("{before}{FIELD}{version}{after}")))
        };
        let frames = harness.exchange(request).ok()?.into_iter();
        Some(Ok(frames.map(|it| replace(&it).unwrap_or(it)).collect()))
    }));
}

#[test]
fn member_without_the_shared_settings_is_named() {
    let mut harness = cluster(&THREE, "");
    harness.is_dry_run = true;
    fake_settings_version(&mut harness, C, 0);
    let plan = harness.apply_killed(&target(""), 0).plan;
    assert!(plan.absence().unwrap().ends_with(&address(C).to_string()));
}

#[test]
fn settings_of_a_failing_member_do_not_count_although_their_version_is_higher() {
    let mut harness = cluster(&THREE, "");
    harness.apply(&target("user app on >old\n"));
    harness.reach(&Goal::Promote(member(A)));
    harness.world.network_mut().isolate(C, [A, B]);
    harness.has_secret = true;
    harness.advance(Duration::from_secs(12));
    fake_settings_version(&mut harness, C, 1000);
    let trace = harness.apply(&target("user app on >new\n"));
    assert!(!trace.notices.concat().contains(&address(B).to_string()));
}

#[test]
fn synchronous_primary_that_is_cut_off_and_replaced_is_named_but_not_awaited() {
    let mut harness = cluster(&[A, B, C], SYNCHRONOUS);
    harness.reach(&Goal::Promote(member(C)));
    harness.world.network_mut().isolate(C, [A, B]);
    harness.has_secret = true;
    harness.advance(Duration::from_secs(12));
    let file = target(&format!("{SYNCHRONOUS}user app on >new\n"));
    let notices = harness.apply(&file).notices.concat();
    assert!(notices.ends_with(&address(C).to_string()), "{notices}");
}

#[test]
fn new_administrator_exists_before_the_old_one_is_disabled() {
    let mut harness = cluster(&THREE, "");
    harness.writer.is_paused = true;
    let wanted = target("user default off\nuser root on >a ~* +@all\nuser zed on\n");
    assert_eq!(harness.apply_killed(&wanted, 1).result, None);
    assert_eq!(harness.command(B, "AUTH root a"), "+OK\r\n");
    assert_eq!(harness.command(B, "PING"), "+PONG\r\n");
    // The operation itself is logged in as `default`, which must therefore come last.
    assert_eq!(
        harness.apply_killed(&wanted, usize::MAX).result,
        Some(Ok(()))
    );
    assert!(harness.command(B, "PING").starts_with("-NOAUTH"));
}

#[test]
fn values_that_belong_to_single_nodes_and_other_spellings_are_no_difference() {
    let mut harness = cluster(&THREE, "maxmemory-rss 1gb\n");
    harness.command(B, "CONFIG SET replica-priority 0 availability-zone b");
    let mut wanted = target("replica-priority 100\navailability-zone b\nmaxmemory-rss 1024MB");
    wanted.drain = vec![Members::Numbered {
        prefix: "db-".into(),
        first: 3,
    }];
    harness.config.require_member = true;
    harness.assert_not_applied(&wanted, "No member has a hostname of db-");
    harness.config.require_member = false;
    let plan = harness.apply(&wanted).plan;
    assert!(
        plan.steps.is_empty() && plan.needs_restart.is_empty(),
        "{plan:#?}"
    );
    assert!(
        plan.warnings[0].starts_with("No member has a hostname of db-"),
        "{plan:#?}"
    );
    assert!(
        plan.unverified
            .concat()
            .contains("keeps its own replica-priority 0"),
        "{plan:#?}"
    );
    // One node has restarted with a new port already.
    harness.command(B, "CONFIG SET metrics-port 9122");
    let plan = harness.apply(&target("metrics-port 9122")).plan;
    assert_eq!(plan.needs_restart, ["metrics-port"]);
    // `CONFIG GET` shows this value for `auto` too.
    assert_eq!(
        harness.apply(&target("repl-backlog-size 1mb")).kinds(),
        "set-option"
    );
}

#[test]
fn part_that_cannot_be_reached_fails_the_operation_after_the_rest() {
    let mut harness = cluster(&THREE, "");
    harness.apply(&before_restart("cluster-auth-secret second"));
    harness.kill(C);
    harness.advance(Duration::from_secs(8));
    let trace = harness.apply_killed(&target("cluster-auth-secret second\nhz 17"), usize::MAX);
    let error = trace.result.unwrap().unwrap_err().to_string();
    assert!(error.contains("another second secret"), "{error}");
    assert_eq!(option(&mut harness, A, "hz"), "17");
}

#[test]
fn aof_is_written_before_a_restart_that_would_load_it() {
    let mut harness = cluster(&THREE, "appendonly no\nrdb-key-save-delay 20000\n");
    assert_eq!(
        harness.apply(&before_restart("appendonly yes")).kinds(),
        "set-local-option"
    );
    for host in THREE {
        let info = harness.command(host, "INFO persistence");
        assert!(
            info.contains("aof_enabled:1") && info.contains("aof_rewrite_in_progress:0"),
            "{info}"
        );
    }
    // A node that restarted with its former file would load an AOF that has ended.
    assert_eq!(harness.apply(&before_restart("appendonly no")).kinds(), "");
}

#[test]
fn lone_survivor_accepts_a_file_and_is_reported_to_lack_replicas() {
    let mut harness = cluster(&THREE, "");
    harness.has_secret = true;
    harness.reach(&Goal::Promote(member(A)));
    harness.kill(C);
    harness.kill(B);
    harness.writer.is_paused = true;
    harness.advance(Duration::from_secs(8));
    harness.reach(&Goal::Failover {
        shards: Shards::Stopped,
        force: Force::ResetVoters,
        unclean: false,
    });
    let trace = harness.apply(&target("hz 17\ncluster-autopilot-replicas 1"));
    assert_eq!(option(&mut harness, A, "hz"), "17");
    let remarks = trace.last_plan.unwrap().unverified.concat();
    assert!(remarks.contains("has 0 of the 1 replica"), "{remarks}");
}

#[test]
fn errors_with_ever_new_texts_end_at_the_timeout() {
    let mut harness = cluster(&THREE, "");
    harness.intercept = Some(Box::new(|harness, request| {
        let error = Frame::error(&format!("TRYAGAIN at {:?}", harness.world.elapsed()));
        request
            .bytes()
            .ends_with(b"17\r\n")
            .then(|| Ok(vec![error]))
    }));
    let trace = harness.apply_killed(&target("hz 17"), usize::MAX);
    assert!(
        trace
            .result
            .unwrap()
            .unwrap_err()
            .to_string()
            .contains("TRYAGAIN")
    );
}

#[test]
fn restart_that_would_cost_the_quorum_is_refused() {
    for (down, is_restarted_first) in [(B, false), (C, true)] {
        let mut harness = cluster(&THREE, "");
        harness.reach(&Goal::Promote(member(A)));
        harness.kill(down);
        let mut wanted = before_restart("user app on");
        wanted.drain = pods_from(3);
        harness.assert_not_applied(&wanted, "would cost the quorum");
        harness.advance(Duration::from_secs(8));
        harness.assert_not_applied(&wanted, "would cost the quorum");
        wanted.restarts_highest_first = true;
        if !is_restarted_first {
            harness.assert_not_applied(&wanted, "would cost the quorum");
            wanted.allows_outage = true;
        }
        assert_eq!(harness.apply(&wanted).kinds(), "set-user");
    }
}

#[test]
fn restart_that_would_stop_a_last_copy_is_refused() {
    let mut harness = cluster(&SIX, "cluster-autopilot-shards 3\n");
    harness.apply(&target("cluster-autopilot no"));
    harness.apply(&before_restart(""));
    let voters = harness.command(A, "CLUSTER VOTERS");
    let has_no_vote =
        |host: &HostId| !voters.contains(harness.world.id_of(*host).unwrap().as_str());
    let down = SIX[1..].iter().copied().find(has_no_vote).unwrap();
    harness.kill(down);
    harness.assert_not_applied(&before_restart(""), "the last copy");
    harness.advance(Duration::from_secs(8));
    harness.assert_not_applied(&before_restart(""), "the last copy");
}
