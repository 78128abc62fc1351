//! The values that a plan shows, the lines that it cannot confirm, and the effects that it awaits.

use super::*;

#[test]
fn plan_shows_former_values_but_no_secret() {
    let mut harness = cluster(&THREE, "masterauth hidden-1\n");
    let steps = described(&harness.apply(&target("user app on >hidden-1 ~* +get")).plan);
    assert!(steps.contains("(a new user: on ~* "), "{steps}");
    let file = "timeout 60\nreplica-priority 7\nmasterauth hidden-2\ntcp-backlog 99\n\
                tls-cluster yes\nsentinel-requirepass hidden-3\nuser app on >hidden-2 ~* +set\n";
    let plan = harness.apply(&target(file)).plan;
    let text = format!("{}\n{}", described(&plan), plan.warnings.join("\n"));
    for part in [
        "Set timeout to 60 in the cluster (was 0)\n",
        "Set replica-priority to 7 on 3 nodes (was 100)\n",
        "Set masterauth to the file's value on 3 nodes\n",
        "-@all +get; becomes on ~* ",
        "-@all +set; adds 1 password; revokes 1 password)\n",
        "tcp-backlog changes from 511 to 99 at a restart",
        "Stop all nodes",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    assert!(!text.contains("hidden") && !text.contains('#'), "{text}");
}

#[test]
fn line_without_effect_is_named_with_a_remedy() {
    let mut harness = cluster(&THREE, "dir /data\nnotify-keyspace-events AKE\n");
    harness.apply(&target("notify-keyspace-events AKE"));
    harness.is_dry_run = true;
    for (lines, remark) in [
        (
            "rename-command flushdb hidden\nrename-command keys \"\"",
            "rename-command (FLUSHDB, KEYS) were not compared",
        ),
        ("dir /other", "has dir /other, but the nodes use /data"),
        ("dir data", "dir cannot be compared"),
        (
            "requirepass hidden\nuser default on nopass ~* &* +@all",
            "the line 'user default' overrides it",
        ),
        ("requirepass hidden\naclfile users.acl", "aclfile overrides"),
        ("aclfile absent.acl", "absent.acl cannot be compared"),
        ("databases 32", "use cluster-databases"),
        ("cluster-announce-hostname a", "a value of their own"),
        ("cluster-unsharded-databases \"\"", "use shoal shard"),
        (
            "notify-keyspace-events AKEn",
            "send CLUSTER CONFIG-SET notify-keyspace-events 'g$lshzxetdnKE'",
        ),
    ] {
        let found = harness.apply_killed(&target(lines), 0).plan.unverified;
        assert!(
            matches!(&found[..], [text] if text.contains(remark) && !text.contains("hidden")),
            "{lines}: {found:?}"
        );
    }
    // `CONFIG REWRITE` writes such lines.
    let consistent = target("dir /data/\nrequirepass a\nuser default on >a ~* &* +@all");
    let found = harness.apply_killed(&consistent, 0).plan.unverified;
    assert_eq!(found, [""; 0]);
}

#[test]
fn last_plan_omits_the_option_that_the_operation_has_just_set() {
    let mut harness = cluster(&THREE, "");
    let trace = harness.apply(&target("notify-keyspace-events AKEn"));
    assert_eq!(trace.last_plan, Some(shoal_lifecycle::Plan::default()));
}

#[test]
fn shared_backlog_changes_between_automatic_and_fixed() {
    let mut harness = cluster(&THREE, "maxmemory-rss 1gb\n");
    for (value, former) in [("1mb", "auto"), ("auto", "1048576"), ("1mb", "auto")] {
        let trace = harness.apply(&target(&format!("repl-backlog-size {value}")));
        let steps = described(&trace.plan);
        assert!(steps.ends_with(&format!("(was {former})")), "{steps}");
    }
}

#[test]
fn repeated_run_waits_for_the_first_aof() {
    let mut harness = cluster(&THREE, "appendonly no\nrdb-key-save-delay 50000\n");
    let wanted = target("appendonly yes");
    for host in THREE {
        assert_eq!(
            harness.command(host, "CONFIG SET appendonly yes"),
            "+OK\r\n"
        );
    }
    assert_eq!(
        harness.apply(&wanted).plan.steps.first().map(Step::kind),
        Some("await-aof")
    );
    for host in THREE {
        let info = harness.command(host, "INFO persistence");
        assert!(!info.contains("aof_awaiting_base"), "{info}");
    }
}

#[test]
fn repeated_run_waits_for_the_keys_of_a_converted_database() {
    let mut harness = cluster(&THREE, "");
    let end = harness.world.elapsed() + Duration::from_secs(5);
    harness.intercept = Some(Box::new(move |harness, request| {
        let mark = |frame: Frame| match frame.as_bytes() {
            Some(text) if text.starts_with(b"# Server") => {
                Frame::bulk([text, b"cluster_placing_keys:1\r\n"].concat())
            }
            _ => frame,
        };
        let frames = (harness.world.elapsed() < end).then(|| harness.exchange(request).unwrap())?;
        Some(Ok(frames.into_iter().map(mark).collect()))
    }));
    let trace = harness.apply(&target("cluster-unsharded-databases 0-15"));
    assert_eq!(trace.kinds(), "await-conversion");
    assert!(harness.world.elapsed() >= end);
}

#[test]
fn more_replicas_exist_when_the_operation_ends() {
    let mut harness = cluster(&SIX, "cluster-autopilot-shards 3\n");
    let wanted = target("cluster-autopilot-shards 2\ncluster-autopilot-replicas 2");
    let trace = harness.apply(&wanted);
    assert!(trace.kinds().ends_with("await-replicas"), "{trace:#?}");
    assert_eq!(trace.last_plan.unwrap().unverified, [""; 0]);
}
