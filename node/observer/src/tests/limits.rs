//! Tests of the findings and the metrics for resource limits.

use super::*;

/// Returns a cluster, and the address of a node whose `INFO` has the additional `lines`.
fn cluster_with(lines: &str) -> (MockCluster, String) {
    let mut servers = MockCluster::new(&SHOAL);
    let node = servers.at(" 5461-10922");
    servers.add_info(&node, lines);
    (servers, node)
}

/// Returns the samples of Shoal's own metrics for an `INFO` reply.
fn samples(info: &'static str) -> Vec<String> {
    let page = crate::metrics::page(0, &[Frame::bulk(info)]);
    let lines = page.lines().filter(|line| line.starts_with("shoal_"));
    let mut samples: Vec<_> = lines.map(str::to_owned).collect();
    samples.sort();
    samples
}

#[test]
fn acting_limit_is_reported_alone_with_its_level_effect_and_remedy() {
    #[rustfmt::skip]
    let limits = [
        ("maxmemory", Level::Note, "been at its maxmemory", "normal for a cache"),
        ("maxmemory-rss", Level::Note, "been at the data limit of its maxmemory-rss", "normal for a cache"),
        ("memory-pressure", Level::Warning, "been close to its maxmemory-rss", "INFO memory"),
        ("replica-lag", Level::Warning, "slowed writes for a replica", "repl-lag-patience 0"),
        ("migration-lag", Level::Warning, "slowed writes for a slot migration", "cancel the migration"),
        ("aof-backlog", Level::Warning, "slowed writes for its AOF", "faster disk"),
        ("snapshot-buffer", Level::Warning, "slowed writes for a snapshot", "disk or the replica"),
        ("disk", Level::Warning, "been unable to write to its disk", "Free disk space"),
        ("maxclients", Level::Warning, "been at its maxclients", "connection leaks"),
    ];
    for (name, level, effect, remedy) in limits {
        let (mut servers, node) = cluster_with(&format!("limits_acting_ms:{name}=93810\n"));
        let advice = servers.expect(level, &format!("{node} has {effect} for 93 s"));
        assert!(advice.contains(remedy), "{advice}");
        let findings = servers.findings().findings;
        let reported = findings.iter().filter(|it| it.title.ends_with("for 93 s"));
        assert_eq!(reported.count(), 1, "{findings:#?}");
    }
}

#[test]
fn limit_is_reported_from_five_seconds_until_it_stops_acting() {
    let (mut servers, node) = cluster_with("limits_acting_ms:replica-lag=4999,disk=5000\n");
    servers.expect(Level::Warning, "unable to write to its disk for 5 s");
    servers.expect_none("slowed writes");
    servers.change(&node, "limits_acting_ms", "replica-lag=7000");
    servers.run(Duration::from_secs(2));
    servers.expect(Level::Warning, "slowed writes for a replica for 7 s");
    servers.expect_none("unable to write");
}

#[test]
fn full_node_is_reported_with_the_option_that_sets_the_lower_limit() {
    let budget = ("the data limit of its maxmemory-rss", "maxmemory-rss BYTES");
    for (maxmemory, (limit, option)) in [
        ("0", budget),
        ("2000", budget),
        ("1000", ("its maxmemory", "maxmemory BYTES")),
    ] {
        let (mut servers, node) = cluster_with("maxmemory_effective:1000\n");
        servers.change(&node, "maxmemory", maxmemory);
        servers.change(&node, "used_memory", "950");
        let advice = servers.expect(Level::Warning, &format!("{node} uses 95% of {limit}"));
        assert!(advice.contains(option), "{advice}");
    }
}

#[test]
fn metrics_count_the_lost_lines_of_the_audit_log() {
    assert_eq!(
        samples("audit_lines_lost:7"),
        ["shoal_audit_lines_lost_total 7"]
    );
}

#[test]
fn metrics_give_the_budget_in_bytes_and_each_limit_in_seconds() {
    let info = "maxmemory_rss:1000\nmaxmemory_effective:600\nmem_pool_size:90\nmem_pool_used:7\n\
                limits_acting_ms:maxmemory-rss=1500\n\
                limits_total_ms:maxmemory=250,maxmemory-rss=4000,disk=0\n";
    let expected = [
        r#"shoal_limit_acting_seconds{limit="disk"} 0"#,
        r#"shoal_limit_acting_seconds{limit="maxmemory"} 0"#,
        r#"shoal_limit_acting_seconds{limit="maxmemory-rss"} 1.5"#,
        r#"shoal_limit_seconds_total{limit="disk"} 0"#,
        r#"shoal_limit_seconds_total{limit="maxmemory"} 0.25"#,
        r#"shoal_limit_seconds_total{limit="maxmemory-rss"} 4"#,
        "shoal_memory_budget_bytes 1000",
        "shoal_memory_data_limit_bytes 600",
        "shoal_memory_pool_bytes 90",
        "shoal_memory_pool_used_bytes 7",
    ];
    assert_eq!(samples(info), expected);
}

#[test]
fn standard_memory_metric_is_the_effective_limit_if_the_server_has_one() {
    for (info, limit) in [
        ("maxmemory:0\nmaxmemory_effective:600\n", 600),
        ("maxmemory:900\nmaxmemory_effective:600\n", 600),
        ("maxmemory:900\n", 900),
    ] {
        let page = crate::metrics::page(0, &[Frame::bulk(info)]);
        let sample = format!("\nredis_memory_max_bytes {limit}\n");
        assert!(page.contains(&sample), "{page}");
    }
}

#[test]
fn metrics_of_a_server_without_a_budget_field_omit_the_limits() {
    assert_eq!(samples("maxmemory:1000\n"), [""; 0]);
}

#[test]
fn difference_between_copies_is_reported_by_its_kind() {
    for (kind, level, title) in [
        (
            "replica",
            Level::Warning,
            "has had other data than the majority",
        ),
        ("primary", Level::Error, "has other data than the majority"),
        ("tie", Level::Error, "differ, and none was replaced"),
    ] {
        let (mut servers, _) = cluster_with(&format!("comparison_difference:{kind}\n"));
        servers.expect(level, title);
    }
}

#[test]
fn metrics_show_the_last_comparison_of_the_copies() {
    let info = "comparison_difference:tie\ncomparison_seconds_ago:7\ncomparison_copies:3\n";
    let expected = [
        "shoal_copies_compared 3",
        "shoal_copies_compared_seconds_ago 7",
        "shoal_copies_differ 1",
    ];
    assert_eq!(samples(info), expected);
    assert_eq!(
        samples("comparison_difference:none\n"),
        ["shoal_copies_differ 0"]
    );
}

#[test]
fn damaged_files_are_reported() {
    let (mut servers, _) = cluster_with("damaged_files:3\n");
    servers.expect(Level::Warning, "keeps its damaged files");
}

#[test]
fn overview_has_the_last_comparison_and_the_levels_of_the_findings() {
    let overview = |servers: &mut MockCluster| {
        servers.run(Duration::from_secs(4));
        let mut state = servers.observer.current_state(servers.now).into_iter();
        state.find_map(|message| match message {
            Message::Overview(overview) => Some(overview),
            _ => None,
        })
    };
    assert_eq!(overview(&mut MockCluster::new(&SHOAL)), None);

    let info = "comparison_difference:none\ncomparison_seconds_ago:7\ncomparison_copies:3\n";
    let (mut servers, address) = cluster_with(info);
    let healthy = overview(&mut servers).unwrap();
    let id = servers.node(&address).id;
    let comparison = &healthy.comparisons[&id];
    assert_eq!(
        (comparison.seconds_ago, comparison.copies),
        (Some(7), Some(3))
    );
    assert_eq!(comparison.problem, None);
    assert!(healthy.memory_problems.is_empty() && !healthy.is_standby);
    assert_eq!(overview(&mut servers), Some(healthy));

    servers.change(&address, "comparison_difference", "tie");
    servers.change(&address, "maxmemory", "1000");
    servers.change(&address, "used_memory", "950");
    servers.add_info(&address, "standby:1\n");
    let troubled = overview(&mut servers).unwrap();
    assert_eq!(troubled.comparisons[&id].problem, Some(Level::Error));
    assert_eq!(
        troubled.memory_problems,
        [(id.clone(), Level::Warning)].into()
    );
    assert!(troubled.is_standby);
    assert!(servers.seen.contains(&Message::Overview(troubled)));

    let refusal = Frame::error("LOADING This node does not serve clients yet: it waits");
    servers
        .overrides
        .insert((address.clone(), Query::Info), refusal);
    assert_eq!(overview(&mut servers).unwrap().refusing, [id].into());

    servers.unreachable.push(address);
    let stopped = overview(&mut servers).unwrap();
    assert!(stopped.comparisons.is_empty() && stopped.refusing.is_empty());
}
