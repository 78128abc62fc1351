//! The chart's hook, as Helm runs it before an installation or an upgrade.

use super::container::publish_names;
use super::release::{Pod, Release};
use super::{publish, redis_cli};
use crate::harness::netns::Namespaces;
use crate::harness::{expect_failure, expect_success};

const TYPO: &str = "config=maxmemory-polcy allkeys-lru";

fn render(values: &str) -> Release {
    Release::render(&format!(
        "nodes=3,auth.password=first,auth.clusterSecret=0123456789abcdef,{values}"
    ))
}

#[test]
#[ignore = "needs root, helm and PyYAML"]
fn hook_before_an_installation_validates_the_configuration() {
    let network = Namespaces::new(1);
    let run = |release: Release| release.hook(None, network.host(0)).run();
    expect_success(run(render("sentinel.enabled=true")));
    expect_success(run(Release::render("auth.existingSecret=not-yet")));
    expect_failure(run(render(TYPO)), "maxmemory-policy");
}

#[test]
#[ignore = "needs root, helm and PyYAML"]
fn hook_without_a_cluster_or_apply_admits_only_changes_that_need_neither() {
    let network = Namespaces::new(1);
    let sync = "nodes=4,syncReplication.enabled=true";
    let installed = render(&format!("{sync},{TYPO}"));
    for (values, refusal) in [
        ("image.tag=new,nodes=5,resources.limits.memory=2Gi", None),
        ("nodes=3", Some("nodes 3")),
        ("autopilot.grace=5", Some("cluster-autopilot-grace 5")),
        (
            "syncReplication.enabled=false",
            Some("without sync-replication"),
        ),
        ("maxmemory=1gb", Some("maxmemory 1gb")),
        ("resources.limits.memory=1G", Some("memory-limit")),
        ("auth.password=second", Some("other credentials")),
        ("config=appendonly no", Some("appendonly no")),
    ] {
        let mut hook = render(&format!("{sync},{values}")).hook(Some(&installed), network.host(0));
        for reason in ["need a running cluster", "hook.image"] {
            match refusal {
                None => drop(expect_success(hook.run())),
                Some(change) => {
                    let (success, output) = hook.run();
                    assert!(!success, "{values}: {output}");
                    assert_contains!(output, reason);
                    assert_contains!(output, change);
                }
            }
            // From here on, the image is one without `shoal apply`.
            hook.container.write("/old/shoal", "#!/bin/sh\n");
            let path = ["env", "PATH=/old:/usr/bin"].map(String::from);
            hook.args.splice(..0, path);
        }
    }
}

#[test]
#[ignore = "needs root, helm, PyYAML and redis-cli"]
fn hook_applies_the_values_to_a_running_cluster() {
    let (release, network) = (render("autopilot.replicas=2"), Namespaces::new(4));
    let mut pods = Vec::from_iter((0..3).map(|it| release.node(it, network.host(it))));
    publish(&pods, &[]);
    pods.iter_mut().for_each(Pod::start);
    pods.iter().for_each(Pod::wait_until_ready);
    let node = &pods[0].container;
    let cli = |password: &str, command: &str| {
        redis_cli(node, &format!("--no-auth-warning -a {password} {command}"))
    };
    let expect_option = |name: &str, value: &str| {
        let reply = cli("first", &format!("config get {name}"));
        assert_eq!(reply.lines().last(), Some(value), "{name}");
    };
    let upgrade = |installed: &str, wanted: &str| {
        let [installed, wanted] =
            [installed, wanted].map(|it| render(&format!("autopilot.replicas=2,{it}")));
        let hook = wanted.hook(Some(&installed), network.host(3));
        publish_names((pods.iter().chain([&hook])).map(|it| &it.container));
        hook.run()
    };
    let info = cli("first", "cluster info");
    assert_contains!(info, "cluster_unsharded_databases:0-15");

    let mistake = format!("auth.password=second,{TYPO}");
    expect_failure(upgrade("nodes=3", &mistake), "maxmemory-policy");
    for (installed, wanted, shards) in [
        ("nodes=4", "nodes=3", "1"),
        ("nodes=3", "autopilot.shards=auto", "auto"),
        // Earlier versions of the chart had `auto` as the default.
        ("autopilot.shards=auto", "nodes=3", "auto"),
        ("nodes=3", "nodes=6,autopilot.shards=2", "2"),
        ("nodes=6", "autopilot.shards=1", "1"),
    ] {
        expect_success(upgrade(installed, wanted));
        expect_option("cluster-autopilot-shards", shards);
    }

    let sync = "syncReplication.enabled=true";
    for (installed, wanted, mode) in [
        ("nodes=3", sync, "yes"),
        // As if an operator had turned the mode on with a command.
        ("nodes=3", "image.tag=new", "yes"),
        (sync, "nodes=3", "no"),
    ] {
        expect_success(upgrade(installed, wanted));
        expect_option("sync-replication", mode);
    }

    let user = format!("config=user former on #{} +ping", "0".repeat(64));
    expect_success(upgrade("nodes=3", &user));
    assert_eq!(cli("first", "acl setuser manual on"), "OK");
    assert_contains!(cli("first", "acl users"), "former");
    expect_success(upgrade(&user, "nodes=3"));
    let users = cli("first", "acl users");
    assert!(
        users.contains("manual") && !users.contains("former"),
        "{users}"
    );

    // After two changes, the secret with which the pods have started is no longer valid.
    let [second, third] = ["b", "c"].map(|it| format!("auth.clusterSecret={}", it.repeat(16)));
    expect_success(upgrade("nodes=3", &second));
    expect_success(upgrade(&second, &format!("{third},auth.password=second")));
    assert_eq!(cli("second", "ping"), "PONG");
    expect_failure(node.run(&["shoal", "ping"]), "WRONGPASS");
    pods.iter().for_each(Pod::wait_until_ready);

    // A pod of an earlier image gets the new files if it restarts during an upgrade.
    node.write("/old/shoal", "#!/bin/sh\n[ $1 = --help ] || cat $1 -\n");
    let start = ["sh", "-c", "PATH=/old:$PATH /etc/shoal/start.sh"];
    let options = expect_success(node.run(&start));
    assert!(options.contains("requirepass") && !options.contains("cluster-start-unsharded"));
}

#[test]
#[ignore = "needs root, helm and PyYAML"]
fn hook_refuses_a_rolling_update_while_the_first_pod_is_down() {
    let (installed, network) = (render("nodes=3"), Namespaces::new(4));
    let mut pods = Vec::from_iter((0..3).map(|index| installed.node(index, network.host(index))));
    publish(&pods, &[]);
    pods.iter_mut().for_each(Pod::start);
    pods.iter().for_each(Pod::wait_until_ready);
    pods[0].container.process = None;
    let upgrade = |values: &str| {
        let hook = render(values).hook(Some(&installed), network.host(3));
        publish(&pods, &[&hook.container]);
        hook.run()
    };
    expect_failure(upgrade("image.tag=new"), "would cost the quorum");
    expect_success(upgrade("image.tag=new,hook.allowOutage=true"));
}

#[test]
#[ignore = "needs root, helm, PyYAML and redis-cli"]
fn rollback_brings_back_no_revoked_credential() {
    let (installed, network) = (render("maxmemory=100mb"), Namespaces::new(4));
    let mut pods = Vec::from_iter((0..3).map(|index| installed.node(index, network.host(index))));
    publish(&pods, &[]);
    pods.iter_mut().for_each(Pod::start);
    pods.iter().for_each(Pod::wait_until_ready);
    let roll_back = |values: &str| {
        let hook = render(values).hook_for("pre-rollback", Some(&installed), network.host(3));
        publish(&pods, &[&hook.container]);
        hook.run()
    };
    for values in [
        "auth.password=revoked",
        "auth.previousPassword=revoked",
        "auth.clusterSecret=revoked-0123456789",
        "config=user revoked on nopass",
    ] {
        expect_failure(roll_back(values), "may have been revoked");
    }
    expect_success(roll_back("maxmemory=200mb"));
    let login = |password| redis_cli(&pods[0].container, &format!("auth {password}"));
    assert_contains!(login("revoked"), "WRONGPASS");
    assert_eq!(login("first"), "OK");
}
