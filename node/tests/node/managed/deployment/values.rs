//! The effect of the chart's values on its rendered objects.

use std::process::Command;

use serde_json::{Value, json};

use super::release::{CHART, Release, helm_offline, selects};
use super::{parse_yaml, text};
use crate::harness::cluster::run_to_end;
use crate::harness::{expect_success, tool};

const ARCHIVE: &str = "archive.enabled=true,archive.url=s3://bucket/a,archive.existingSecret=s3";
const STANDBY: &str = "standby.enabled=true,standby.existingClaim=shared";
const ALERTS: &str = "metrics.prometheusOperator.enabled=true,backup.enabled=true";

#[test]
#[ignore = "needs helm and PyYAML"]
fn chart_restarts_its_pods_only_for_values_that_need_it() {
    let render = |values: &str| {
        Release::render(&format!(
            "auth.password=first,auth.clusterSecret=0123456789abcdef,{values}"
        ))
    };
    let installed = render("nodes=6");
    assert_eq!(render("nodes=6").objects, installed.objects);
    for (values, restarts) in [
        ("nodes=8,autopilot.shards=4,auth.previousPassword=a", false),
        ("autopilot.shards=auto", false),
        // As after `--reuse-values` on a release of the first version of the chart.
        (
            "hook=null,service=null,serviceAccount=null,networkPolicy=null,preStopSeconds=null",
            false,
        ),
        ("archive=null,standby=null", false),
        (
            "userId=null,podSecurityContext=null,commonPodLabels=null",
            false,
        ),
        (ARCHIVE, false),
        (STANDBY, false),
        ("auth.password=second", true),
        ("auth.clusterSecret=fedcba9876543210", true),
        ("maxmemory=100mb", true),
    ] {
        let differs = render(values).node_template() != installed.node_template();
        assert_eq!(differs, restarts, "{values}");
    }
}

#[test]
#[ignore = "needs helm and PyYAML"]
fn chart_sets_maxmemory_only_without_a_memory_limit() {
    for (values, line) in [
        ("resources.limits.memory=8Gi", "\nmaxmemory 0\n"),
        ("resources.limits=null", "\nmaxmemory 768mb\n"),
    ] {
        let release = Release::render(values);
        let files = &release.object("ConfigMap")["data"];
        assert_contains!(text(&files["shoal.conf"]), line);
    }
}

#[test]
#[ignore = "needs helm and PyYAML"]
fn chart_passes_on_the_values_for_kubernetes() {
    let release = Release::render(
        "service.type=NodePort,serviceAccount.create=true,priorityClassName=high,\
         affinity.podAffinity.a=b,extraVolumes[0].name=more,extraVolumeMounts[0].name=more,\
         networkPolicy.enabled=true",
    );
    assert_eq!(release.object("Service")["spec"]["type"], "NodePort");
    let pod = &release.node_template()["spec"];
    let account = &release.object("ServiceAccount")["metadata"]["name"];
    assert_eq!(pod["serviceAccountName"], *account);
    assert_eq!(pod["priorityClassName"], "high");
    assert_eq!(pod["affinity"], json!({"podAffinity": {"a": "b"}}));
    for list in [&pod["volumes"], &pod["containers"][0]["volumeMounts"]] {
        assert!(list.as_array().unwrap().contains(&json!({"name": "more"})));
    }
    let rules = &release.object("NetworkPolicy")["spec"]["ingress"];
    let (own, others) = rules.as_array().unwrap().split_first().unwrap();
    assert_contains!(own["from"].to_string(), "orders");
    let has_bus = |rule: &Value| rule["ports"].is_null() || rule.to_string().contains("16379");
    assert!(has_bus(own) && !others.iter().any(has_bus));
}

#[test]
#[ignore = "needs helm and PyYAML"]
fn chart_publishes_only_the_proxy_port_in_its_proxy_service() {
    let name = "orders-shoal-proxy";
    let plain = Release::render("proxyService=null");
    assert!(plain.find("Service", name).is_none());
    let release = Release::render("proxyService.type=LoadBalancer,proxyService.annotations.a=b");
    let service = release.find("Service", name).unwrap();
    assert_eq!(service["metadata"]["annotations"], json!({"a": "b"}));
    let spec = &service["spec"];
    assert_eq!(spec["type"], "LoadBalancer");
    assert_eq!(spec["ports"], json!([{"name": "proxy", "port": 6380}]));
    let labels = &release.node_template()["metadata"]["labels"];
    assert!(selects(&spec["selector"], labels));
    assert_eq!(release.object("Service"), plain.object("Service"));
}

#[test]
#[ignore = "needs helm and PyYAML"]
fn chart_gives_the_archiver_and_the_follower_an_account_that_the_nodes_lack() {
    for (role, values) in [("archive", ARCHIVE), ("standby", STANDBY)] {
        let render = |account: &str| {
            Release::render(&format!(
                "{values},serviceAccount.name=common,{role}.serviceAccount{account}"
            ))
        };
        let own = format!("orders-shoal-{role}");
        for (account, expected) in [
            ("=null", "common"),
            (".name=mine", "mine"),
            (".create=true", &own),
        ] {
            let release = render(account);
            let pod = &release.object("Deployment")["spec"]["template"];
            assert_eq!(pod["spec"]["serviceAccountName"], expected);
            let node = release.node_template();
            assert_eq!(node["spec"]["serviceAccountName"], "common");
        }
        let release = render(&format!(
            ".create=true,{role}.serviceAccount.annotations.role=writer"
        ));
        let account = release.find("ServiceAccount", &own).unwrap();
        assert_eq!(account["metadata"]["annotations"]["role"], "writer");
    }
}

#[test]
#[ignore = "needs helm"]
fn chart_notes_point_out_surplus_pods_and_a_published_administration_port() {
    let advice = ["Set nodes=3 unless", "use proxyService.type instead"];
    for (values, expected) in [
        ("founders=true", [true, false]),
        ("nodes=3,service.type=LoadBalancer", [false, true]),
        ("autopilot.shards=3,service=null", [false, false]),
    ] {
        let notes = expect_success(helm_offline("install orders --dry-run=client", values));
        assert_eq!(
            advice.map(|text| notes.contains(text)),
            expected,
            "{values}"
        );
    }
}

#[test]
#[ignore = "needs helm and PyYAML"]
fn chart_converts_the_memory_limit_to_bytes() {
    for (quantity, bytes) in [
        ("1.5Gi", 3_u64 << 29),
        ("5e7", 50_000_000),
        ("300M", 300_000_000),
        ("200000000000m", 200_000_000),
        ("8589934592", 8 << 30),
        ("null", 0),
    ] {
        let release = Release::render(&format!("resources.limits.memory={quantity}"));
        let facts = text(&release.object("ConfigMap")["data"]["release.conf"]);
        assert_contains!(facts, &format!("\nmemory-limit {bytes}\n"));
    }
}

#[test]
#[ignore = "needs helm and PyYAML"]
fn chart_passes_common_overrides_to_all_pods() {
    let release = Release::render(&format!(
        "{ARCHIVE},backup.enabled=true,userId=,podSecurityContext.fsGroup=7,\
         commonPodLabels.mesh=no,podLabels.mesh=yes,commonPodAnnotations.team=shop"
    ));
    let pods = Vec::from_iter(release.objects.iter().filter_map(|it| {
        let nested = it.pointer("/spec/jobTemplate/spec/template");
        nested.or(it.pointer("/spec/template"))
    }));
    assert_eq!(pods.len(), 7);
    for pod in pods {
        let is_node = pod == release.node_template();
        let (metadata, context) = (&pod["metadata"], &pod["spec"]["securityContext"]);
        assert_eq!(
            metadata["labels"]["mesh"],
            if is_node { "yes" } else { "no" }
        );
        assert_eq!(metadata["annotations"]["team"], "shop");
        assert!(context["runAsUser"].is_null() && context["fsGroup"] == 7);
    }
}

#[test]
#[ignore = "needs helm"]
fn chart_is_a_dependency_with_a_condition() {
    let parent = tempfile::tempdir().unwrap();
    let chart = "{apiVersion: v2, name: app, version: 1.0.0, \
                 dependencies: [{name: shoal, version: '*', condition: shoal.enabled}]}";
    std::fs::write(parent.path().join("Chart.yaml"), chart).unwrap();
    std::fs::create_dir(parent.path().join("charts")).unwrap();
    std::os::unix::fs::symlink(CHART, parent.path().join("charts/shoal")).unwrap();
    let mut helm = Command::new(tool("helm"));
    helm.env_clear().env("HOME", parent.path());
    helm.args(["template", "--set", "shoal.enabled=true"]);
    helm.arg(parent.path());
    let objects = expect_success(run_to_end(helm));
    assert_contains!(objects, "kind: StatefulSet");
}

#[test]
#[ignore = "needs helm, PyYAML and promtool"]
fn chart_alerts_fire_only_for_their_faults() {
    check_alerts(
        ARCHIVE,
        [
            "SlotsNotServed redis_cluster_slots_ok pod='a' 16384 8192",
            "SlotsNotServed redis_cluster_state pod='a' 1 0",
            "NodeDown up pod='a' 1 0",
            "NodeDown redis_cluster_nodes_fail pod='a' 0 1",
            "AutopilotWaiting shoal_autopilot_state state='waiting' 0 1",
            "SettingsLag shoal_settings_version pod='a' 2 1",
            "SettingsLag shoal_settings_version pod='b' 2 3",
            "ProxyFailing shoal_proxy_hold_timeouts_total pod='a' 5 5+1",
            "ProxyFailing shoal_proxy_evictions_total pod='a' 5 5+1",
            "ProxyFailing shoal_proxy_refused_connections_total pod='a' 5 5+1",
            "BackupOld kube_cronjob_status_last_successful_time cronjob='orders-shoal-backup' 0+60 0",
            "ArchiveLag shoal_archive_lag_seconds service='orders-shoal-archive' 5 61",
            "ArchiveLag up service='orders-shoal-archive' 1 0",
        ],
    );
    // The value `_` is a missing sample, as from a pod that is down.
    let standby = "StandbyLag shoal_standby_lag_seconds service='orders-shoal-standby' 5 _";
    let nodes = [
        "SlotsNotServed up pod='a' 1 _",
        "SlotsNotServed redis_cluster_slots_ok pod='a' 16384 _",
        "SlotsNotServed redis_cluster_state pod='a' 1 _",
    ];
    check_alerts(STANDBY, [standby, nodes[0], nodes[1], nodes[2]]);
}

/// Checks the alerts of a release with `values`. Each of `series` has an alert, its metric, a further
/// label, and the samples without and with the fault.
fn check_alerts<const N: usize>(values: &str, series: [&str; N]) {
    let release = Release::render(&format!("{ALERTS},backup.alertAfterSeconds=600,{values}"));
    let series = series.map(|row| Vec::from_iter(row.split(' ')));
    let case = |faulty: &Vec<&str>| {
        let inputs = series.iter().map(|row| {
            let labels = match row[2] {
                own if own.starts_with("service") => format!("namespace='shop',{own}"),
                other => format!("namespace='shop',service='orders-shoal-metrics',{other}"),
            };
            let values = if row == faulty { row[4] } else { row[3] };
            json!({"series": format!("{}{{{labels}}}", row[1]), "values": format!("{values}x20")})
        });
        json!({
            "interval": "1m",
            "input_series": Vec::from_iter(inputs),
            "promql_expr_test": [{
                "expr": "count by (alertname) (ALERTS{alertstate='firing'})",
                "eval_time": "20m",
                "exp_samples": [{"labels": format!("{{alertname='Shoal{}'}}", faulty[0]), "value": 1}],
            }],
        })
    };
    let tests = json!({"rule_files": ["rules"], "tests": Vec::from_iter(series.iter().map(case))});
    let directory = tempfile::tempdir().unwrap();
    let rules = &release.object("PrometheusRule")["spec"];
    for (name, content) in [("rules", rules), ("tests", &tests)] {
        std::fs::write(directory.path().join(name), content.to_string()).unwrap();
    }
    let mut promtool = Command::new(tool("promtool"));
    promtool.args(["test", "rules", "tests"]);
    promtool.current_dir(&directory);
    expect_success(run_to_end(promtool));
}

fn read(path: &str) -> String {
    std::fs::read_to_string(format!("{}/{path}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

#[test]
#[ignore = "needs helm and PyYAML"]
fn chart_alerts_link_to_their_runbooks() {
    let runbooks = read("docs/alerts.md");
    for values in [ARCHIVE, STANDBY] {
        let manual = "metrics.prometheusOperator.manualUrl=https://docs.example/";
        let release = Release::render(&format!("{ALERTS},{manual},{values}"));
        let rules = &release.object("PrometheusRule")["spec"]["groups"][0]["rules"];
        for rule in rules.as_array().unwrap() {
            let name = text(&rule["alert"]);
            let url = format!("https://docs.example/alerts.html#{}", name.to_lowercase());
            assert_eq!(rule["annotations"]["runbook_url"], url);
            assert!(runbooks.contains(&format!("# {name}\n")), "{name}");
        }
    }
}

#[test]
#[ignore = "needs helm and PyYAML"]
fn chart_installs_the_alerts_of_the_guide_for_its_own_targets() {
    let file = parse_yaml(&read("packaging/helm/shoal/files/alerts.yml")).remove(0);
    let shared = file["groups"][0]["rules"].as_array().unwrap();
    let release = Release::render(&format!("{ALERTS},{ARCHIVE},archive.alertAfterSeconds=77"));
    let rules = &release.object("PrometheusRule")["spec"]["groups"][0]["rules"];
    let (common, own) = rules.as_array().unwrap().split_at(shared.len());
    for (rule, original) in common.iter().zip(shared) {
        let selector = r#"namespace="shop", service="orders-shoal-metrics""#;
        assert!(!text(&rule["expr"]).contains("job"), "{rule}");
        let expression = text(&rule["expr"])
            .replace(selector, r#"job="shoal""#)
            .replace("(namespace, service)", "(job)");
        let mut rule = rule.clone();
        rule["expr"] = expression.into();
        assert_eq!(rule, *original);
    }
    let names = Vec::from_iter(own.iter().map(|rule| text(&rule["alert"])));
    assert_eq!(names, ["ShoalArchiveLag", "ShoalBackupOld"]);
    assert_contains!(text(&own[0]["expr"]), "> 77 ");
}

#[test]
#[ignore = "needs helm and PyYAML"]
fn chart_has_the_recommended_options() {
    let file = read("packaging/recommended.conf");
    let options = file
        .split_inclusive('\n')
        .filter(|it| !it.starts_with(['#', '\n']))
        // start.sh adds this option.
        .filter(|it| *it != "cluster-start-unsharded yes\n");
    let release = Release::render("syncReplication.enabled=true");
    let rendered = text(&release.object("ConfigMap")["data"]["shoal.conf"]);
    let options = String::from_iter(options);
    assert_contains!(rendered, &options);
    assert_contains!(rendered, "cluster-autopilot-replicas 2\n");
    assert!(!rendered.contains("sync-read-lease"));

    let release = Release::render("syncReplication.enabled=true,syncReplication.readLease=1000");
    let rendered = text(&release.object("ConfigMap")["data"]["shoal.conf"]);
    let choice = file.split_once("# The one choice").unwrap().1;
    for line in choice.lines().skip(1).map_while(|it| it.strip_prefix("# ")) {
        assert_contains!(rendered, &format!("{line}\n"));
    }
}

#[test]
#[ignore = "needs PyYAML"]
fn chart_values_are_all_in_the_manual() {
    fn check(prefix: &str, values: &Value, page: &str) {
        for (name, value) in values.as_object().unwrap() {
            if !page.contains(&format!("`{prefix}{name}`")) {
                let is_group = value.as_object().is_some_and(|it| !it.is_empty());
                assert!(is_group, "{prefix}{name} is not documented");
                check(&format!("{prefix}{name}."), value, page);
            }
        }
    }
    let values = parse_yaml(&read("packaging/helm/shoal/values.yaml"));
    check("", &values[0], &read("docs/helm-values.md"));
}

#[test]
#[ignore = "needs helm and PyYAML"]
fn chart_follower_gets_the_interval_of_its_comparisons() {
    let values = "standby.enabled=true,standby.existingClaim=archive,standby.compareInterval=7d";
    let release = Release::render(values);
    let container = &release.object("Deployment")["spec"]["template"]["spec"]["containers"][0];
    assert_contains!(container["args"].to_string(), "--compare-interval=7d");
}

#[test]
#[ignore = "needs helm and PyYAML"]
fn chart_archiver_gets_the_store_and_each_new_secret_but_no_clients() {
    let render = |secret: &str| {
        let secret = secret.repeat(16);
        Release::render(&format!(
            "{ARCHIVE},auth.password=p,auth.clusterSecret={secret}"
        ))
    };
    let release = render("a");
    let pod = &release.object("Deployment")["spec"]["template"];
    assert_ne!(*pod, render("b").object("Deployment")["spec"]["template"]);
    let container = &pod["spec"]["containers"][0];
    assert_eq!(container["envFrom"], json!([{"secretRef": {"name": "s3"}}]));
    assert_contains!(container["env"].to_string(), "s3://bucket/a");
    let services = (release.objects.iter()).filter(|it| it["kind"] == "Service");
    let own = services.filter(|it| selects(&it["spec"]["selector"], &pod["metadata"]["labels"]));
    assert_eq!(
        Vec::from_iter(own.map(|it| text(&it["metadata"]["name"]))),
        ["orders-shoal-archive"]
    );
}
