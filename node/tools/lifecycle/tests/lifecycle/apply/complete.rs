//! Applying a file that describes the whole cluster.

use shoal_config::options;
use shoal_lifecycle::Plan;

use super::*;

/// The lines that the simulator gives every node.
const SIMULATED: &str = "port 7000\nprotected-mode no\nenable-debug-command yes\n\
                         cluster-allow-reads-when-down yes\n";

/// Returns the file with which the nodes start, followed by `lines`.
fn whole(lines: &str) -> String {
    format!("{SIMULATED}{}{lines}", own_lines())
}

/// Returns the nodes' file without the lines of one option.
fn without(name: &str) -> String {
    let (text, start) = (whole(""), format!("{name} "));
    let lines = text.lines().filter(|line| !line.starts_with(&start));
    Vec::from_iter(lines).join("\n")
}

fn parse_complete(text: &str) -> Result<ConfigFile, Error> {
    ConfigFile::parse(
        b"shoal.conf",
        text.as_bytes(),
        &mut Files,
        Catalog::default(),
    )
}

fn complete(text: &str) -> Target {
    let mut target = target("");
    target.file = parse_complete(text).unwrap();
    target
}

#[test]
fn file_that_cannot_describe_the_cluster_is_rejected() {
    for (text, reason) in [
        ("timeout 60".into(), "lacks cluster-enabled"),
        (without("cluster-name"), "lacks cluster-name"),
        (without("cluster-auth-secret"), "lacks cluster-auth-secret"),
        (whole("aclfile absent.acl"), "cannot be compared"),
        (
            whole("requirepass hidden\nuser default on >other ~* +@all"),
            "requirepass has no effect",
        ),
    ] {
        let error = parse_complete(&text).unwrap_err().to_string();
        assert!(
            error.contains(reason) && !error.contains("hidden"),
            "{error}"
        );
    }
}

#[test]
fn file_of_a_new_cluster_has_no_drift_but_dropped_founders_are_named() {
    let mut harness = cluster(&THREE, "");
    assert_eq!(harness.apply(&complete(&whole(""))).plan, Plan::default());
    let plan = harness.apply(&complete(&without("cluster-founders"))).plan;
    assert!(
        plan.steps.is_empty() && plan.needs_restart.is_empty(),
        "{plan:#?}"
    );
    assert!(plan.outdated_files[0].contains("still have cluster-founders"));
}

#[test]
fn defaults_of_an_earlier_release_are_no_drift() {
    let earlier = "cluster-lost-data-patience 60\nhide-user-data-from-log no\n\
                   lua-enable-insecure-api yes\nproxy-order slot\n";
    let mut harness = cluster(&THREE, earlier);
    harness.is_dry_run = true;
    let wanted = complete(&whole(""));
    assert_eq!(harness.apply_killed(&wanted, 1).plan.steps.len(), 3);

    harness.intercept = Some(Box::new(|harness, request| {
        let without_new_option = |frame: &Frame| {
            let pairs = frame.as_items()?.chunks(2);
            let known = pairs.filter(|pair| pair[0].as_bytes() != Some(b"proxy-multi-key"));
            Some(Frame::array(known.flatten().cloned()))
        };
        let frames = harness.exchange(request).ok()?.into_iter();
        let frames = frames.map(|frame| without_new_option(&frame).unwrap_or(frame));
        Some(Ok(frames.collect()))
    }));
    assert_eq!(harness.apply_killed(&wanted, 1).plan, Plan::default());
}

#[test]
fn tls_port_may_take_the_number_of_the_port_that_it_closes() {
    let mut harness = cluster(&THREE, "");
    let lines = "tls-port 7000\ntls-cert-file /node.crt\ntls-key-file /node.key\n\
                 tls-ca-cert-file /ca.crt\n";
    let wanted = complete(&format!("{}\n{lines}", without("port")));
    let restart = harness.apply(&wanted).plan.needs_restart;
    assert!(restart.contains(&"port"), "{restart:?}");
}

#[test]
fn other_value_of_any_option_is_reported() {
    let mut harness = cluster(&THREE, "");
    harness.is_dry_run = true;
    let (wanted, mut unnoticed) = (complete(&whole("")), Vec::new());
    for name in options::all().iter().map(|option| option.name) {
        harness.intercept = Some(Box::new(move |harness, request| {
            let replace = |frame: Frame| {
                let Some(pairs) = frame.as_pairs() else {
                    return frame;
                };
                let pairs = pairs.into_iter().flat_map(|(key, value)| {
                    let value = match (key.as_bytes() == Some(name.as_bytes()), value.as_bytes()) {
                        (false, _) => value.clone(),
                        (true, Some(b"no")) => Frame::bulk("yes"),
                        // A lower value can come from the limit of open files.
                        (true, _) if name == "maxclients" => Frame::bulk("77777"),
                        (true, _) => Frame::bulk("77"),
                    };
                    [key.clone(), value]
                });
                Frame::array(pairs)
            };
            let is_query = request.bytes().starts_with(b"*10\r\n$6\r\nCONFIG\r\n");
            let frames = is_query.then(|| harness.exchange(request).unwrap())?;
            Some(Ok(frames.into_iter().map(replace).collect()))
        }));
        let trace = harness.apply_killed(&wanted, 0);
        if trace.result.is_none() && trace.plan == Plan::default() {
            unnoticed.push(name);
        }
    }
    unnoticed.sort_unstable();
    // The unsharded databases and the password are compared in other replies.
    let expected = "cluster-allow-replica-migration cluster-unsharded-databases daemonize \
                    databases import-mode pidfile replicaof requirepass supervised";
    assert_eq!(unnoticed.join(" "), expected);
}

#[test]
fn omitted_options_return_to_their_defaults_and_stay_after_restarts() {
    let mut harness = cluster(&THREE, "");
    let all_options = |harness: &mut Harness| {
        let names = options::all().iter().map(|option| option.name);
        let names = Vec::from_iter(names.filter(|name| *name != "replicaof"));
        let command = format!("CONFIG GET {}", names.join(" "));
        THREE.map(|host| harness.command(host, &command))
    };
    let before = all_options(&mut harness);
    harness.apply(&complete(&whole(&format!(
        "{SYNCHRONOUS}timeout 3600\nreplica-priority 7\nmasterauth hidden\n"
    ))));
    harness.command(B, "CONFIG SET hz 17");
    assert_eq!(harness.apply(&target(&whole(""))).kinds(), "");

    let plan = harness.apply(&complete(&whole(""))).plan;
    let steps = described(&plan);
    for part in [
        "Set appendfsync to everysec in the cluster (was always; the file omits it)",
        "Set hz to 10 in the cluster (was 10 or 17; the file omits it)",
        "Set replica-priority to 100 on 3 nodes (was 7; the file omits it)",
        "Set sync-replication to no in the cluster (was yes; the file omits it)",
    ] {
        assert!(steps.contains(part), "{steps}");
    }
    assert!(!format!("{plan:?}").contains("hidden"), "{plan:?}");
    assert_eq!(all_options(&mut harness), before);
    for host in THREE {
        harness.kill(host);
        harness.world.restart(host).unwrap();
        await_idle(&mut harness, &THREE);
    }
    assert_eq!(all_options(&mut harness), before);
}

#[test]
fn unlisted_user_is_deleted_and_the_user_default_regains_its_rules() {
    let mut harness = cluster(&THREE, "");
    let file = whole("user app on >a ~* +get\n");
    harness.apply(&target(
        "user app on >a ~* +get\nuser intern on nopass ~* +@all\n\
         user default on nopass ~* &* +@all -flushall",
    ));
    assert_eq!(harness.apply(&target(&file)).kinds(), "");
    let steps = described(&harness.apply(&complete(&file)).plan);
    assert_eq!(
        steps,
        "Delete the user intern, which the file lacks\nGive the user default the file's rules (was \
         on ~* &* +@all -flushall; becomes on ~* &* +@all)"
    );
    for host in THREE {
        let users = harness.command(host, "ACL LIST");
        assert!(users.contains("user app ") && !users.contains("intern"));
        assert!(!users.contains("flushall"), "{users}");
    }
}

#[test]
fn former_file_reverses_an_interrupted_split_but_merges_no_shards() {
    let mut harness = cluster(&SIX, "");
    let split = complete(&whole("cluster-autopilot-shards 2\n"));
    let former = complete(&whole(""));
    assert_eq!(harness.apply_killed(&split, 1).result, None);
    harness.advance(Duration::from_secs(3));
    let has_unsharded = |harness: &mut Harness, list: &str| {
        let line = format!("cluster_unsharded_databases:{list}\r");
        harness.command(A, "CLUSTER INFO").contains(&line)
    };
    assert!(has_unsharded(&mut harness, "1-15"));
    assert_eq!(harness.apply(&former).kinds(), "unshard");
    assert!(has_unsharded(&mut harness, "0-15"));

    harness.apply(&split);
    harness.assert_not_applied(&former, "Add 'cluster-autopilot-shards 2'");
    let merged = whole("cluster-autopilot-shards 1\ncluster-unsharded-databases 1-15\n");
    let trace = harness.apply(&complete(&merged));
    assert_eq!(trace.kinds(), "set-option await-shards");
}

#[test]
fn omission_that_endangers_data_or_access_changes_nothing() {
    let mut harness = cluster(&THREE, "dir /data\n");
    harness.writer.is_paused = true;
    let primary = harness.world.owner_of(b"key").unwrap();
    let client = harness.world.connect(primary).unwrap();
    harness.world.request(client, &["SELECT", "5"]);
    harness.world.request(client, &["SET", "key", "1"]);
    harness.advance(Duration::from_secs(1));
    let hosts = Vec::from_iter(THREE.map(|host| harness.command(host, "INFO keyspace")));
    assert!(hosts.concat().contains("db5:"), "{hosts:?}");
    harness.assert_not_applied(&complete(&whole("")), "no absolute path");
    let complete = |text: &str| complete(&format!("dir /data\n{text}"));
    for (text, reason) in [
        (without("appendonly"), "stop writing their AOF"),
        (without("protected-mode"), "could be locked out"),
        (without("cluster-start-unsharded"), "Database 5 has keys"),
        (whole("dir /other"), "nodes use /data"),
        (whole("appenddirname other"), "without its files"),
        (whole("maxmemory 1kb"), "leave room for 1024"),
        (whole("cluster-name other"), "for the cluster 'other'"),
        (whole("user default off"), "nobody could log in"),
    ] {
        harness.assert_not_applied(&complete(&format!("hz 17\n{text}")), reason);
    }
    // The file lacks the only administrator that would remain.
    harness.apply(&target("user root on >a ~* +@all"));
    let disabled = complete(&whole("user default off"));
    harness.assert_not_applied(&disabled, "nobody could log in");

    harness.intercept = Some(Box::new(|harness, request| {
        let is_query = request.bytes().ends_with(b"WHOAMI\r\n");
        let mut frames = is_query.then(|| harness.exchange(request).unwrap())?;
        *frames.last_mut()? = Frame::bulk("root");
        Some(Ok(frames))
    }));
    harness.assert_not_applied(&complete(&whole("")), "lacks the user root");
    harness.intercept = None;

    harness.has_secret = true;
    let protected = complete(&whole("requirepass hidden"));
    let trace = harness.apply_killed(&protected, usize::MAX);
    assert_eq!(trace.kinds(), "set-password delete-user");
    harness.assert_not_applied(&complete(&whole("")), "anyone could log in");
}

#[test]
fn omission_neither_removes_a_limit_nor_empowers_anonymous_clients() {
    let mut harness = cluster(&THREE, "");
    harness.apply(&target("maxmemory-policy allkeys-lru"));
    harness.assert_not_applied(&complete(&whole("")), "would refuse writes");
    harness.apply(&target("maxmemory-policy noeviction\nmaxmemory 1gb"));
    harness.assert_not_applied(&complete(&whole("")), "run out of memory");
    harness.apply(&target(
        "maxmemory 0\nuser root on >a ~* +@all\nuser default on nopass ~* &* +@all -acl|setuser",
    ));
    let file = complete(&whole("user root on >a ~* +@all"));
    harness.assert_not_applied(&file, "anyone could log in");
}

#[test]
fn omitted_maxclients_may_be_lower_unless_the_cluster_shares_it() {
    let mut harness = cluster(&THREE, "maxclients 6144\n");
    let file = complete(&whole(""));
    assert_eq!(harness.apply(&file).kinds(), "");
    harness.apply(&target("maxclients 5000"));
    harness.is_dry_run = true;
    let steps = described(&harness.apply_killed(&file, 0).plan);
    assert!(steps.contains("Set maxclients to 10000"), "{steps}");
    // A node that cannot have the default must not keep it as a shared value that fails forever.
    let plan = harness.apply_killed(&file, 0).plan;
    assert_eq!(
        plan.steps[0],
        shoal_lifecycle::Step::UnsetOption("maxclients")
    );
}

#[test]
fn option_for_a_restart_converts_no_database() {
    let mut harness = cluster(&THREE, "");
    for line in ["sentinel-port 26379", "cluster-databases 32"] {
        let trace = harness.apply_killed(&complete(&whole(line)), usize::MAX);
        assert_eq!(trace.kinds(), "", "{trace:#?}");
        assert!(!trace.plan.needs_restart.is_empty(), "{trace:#?}");
    }
}

#[test]
fn change_that_the_plan_has_not_shown_is_not_undone() {
    fn run(harness: &mut Harness, command: &str) {
        harness.command(A, command);
        harness.advance(Duration::from_secs(1));
    }
    let changes: [fn(&mut Harness); 2] = [
        |harness| run(harness, "ACL SETUSER late on"),
        |harness| run(harness, "CLUSTER CONFIG-SET hz 17"),
    ];
    for change in changes {
        let mut harness = cluster(&THREE, "");
        harness.before_confirmation = Some(change);
        let file = complete(&whole("timeout 3600"));
        harness.assert_not_applied(&file, "since the plan was shown");
    }
}

#[test]
fn standby_loses_an_omitted_user_but_keeps_the_layout_of_its_source() {
    let mut harness = cluster(&SIX, "");
    harness.apply(&target("cluster-autopilot-shards 2\nuser former on"));
    harness.is_dry_run = true;
    harness.command(A, "CLUSTER CONFIG-SET standby no");
    harness.advance(Duration::from_secs(1));
    let trace = harness.apply_killed(&complete(&whole("standby yes")), 0);
    let steps = described(&trace.plan);
    assert_eq!(
        steps, "Delete the user former, which the file lacks",
        "{trace:#?}"
    );
}

#[test]
fn run_before_a_restart_stops_sharing_an_omitted_option() {
    let mut harness = cluster(&THREE, "");
    harness.apply(&target("timeout 3600"));
    let mut wanted = complete(&whole(""));
    wanted.is_before_restart = true;
    let trace = harness.apply(&wanted);
    assert_eq!(trace.kinds(), "unset-option");
    assert_eq!(trace.plan.needs_restart, ["timeout"]);
}

#[test]
fn ordinary_variants_of_a_complete_file_give_the_same_plan() {
    let mut harness = cluster(&THREE, "");
    harness.apply(&target("timeout 3600\nuser intern on"));
    harness.is_dry_run = true;
    let plain = whole("maxmemory 1gb\nuser app on >a ~* +get\n");
    let upper_case = plain.lines().map(|line| match line.split_once(' ') {
        Some((name, values)) => format!("{} {values}\n", name.to_uppercase()),
        None => line.to_owned() + "\n",
    });
    let plans = [
        plain.clone(),
        format!("\u{feff}{}", plain.replace('\n', "\r\n")),
        upper_case.collect(),
        plain.replace("maxmemory 1gb", "include part.conf"),
    ]
    .map(|text| harness.apply_killed(&complete(&text), 0).plan);
    let kinds = Vec::from_iter(plans[0].steps.iter().map(|step| step.kind()));
    assert_eq!(
        kinds,
        ["set-option", "set-option", "set-user", "delete-user"]
    );
    assert!(plans.iter().all(|plan| *plan == plans[0]), "{plans:#?}");
}

#[test]
fn added_or_removed_rename_command_needs_a_restart() {
    let line = "rename-command keys \"\"\n";
    let mut harness = cluster(&THREE, line);
    assert_eq!(harness.apply(&complete(&whole(line))).plan, Plan::default());
    for wanted in [complete(&whole("")), target("rename-command flushdb \"\"")] {
        assert_eq!(
            harness.apply(&wanted).plan.needs_restart,
            ["rename-command"]
        );
    }
}
