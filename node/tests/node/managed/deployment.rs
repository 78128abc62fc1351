//! The Helm chart and the Compose files of managed clusters. Their configurations, commands and
//! probes run as real processes, but without Kubernetes or a container engine. `.ci/kubernetes`
//! tests upgrades of the chart on a real cluster.

mod container;
mod hook;
mod release;
mod values;

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::process::Command;
use std::rc::Rc;

use serde_json::{Value, json};

use crate::harness::cluster::wait_long;
use crate::harness::netns::{Host, Namespaces};
use crate::harness::{
    expect_failure, expect_success, poll_until, python, run_with_input, succeeded, tool, wait_for,
    words,
};
use crate::tls::Authority;
use container::{Container, PROBE_INTERVAL, READY_MAX, publish_names};
use release::{Pod, Release, helm, helm_offline, selects};

const SEEDS: &str = "orders-shoal-nodes.shop.svc.cluster.local";
const EVERYTHING: &str = "backup.enabled=true,tls.existingSecret=certificates,zones.enabled=true";
/// Keys in the first, second and last third of the slots.
const KEYS: [&str; 3] = ["b", "c", "a"];

fn parse_yaml(documents: &str) -> Vec<Value> {
    let script =
        "import json, sys, yaml; json.dump(list(yaml.safe_load_all(sys.stdin)), sys.stdout)";
    let output = run_with_input(Command::new(python("yaml")).args(["-c", script]), documents);
    serde_json::from_str(&succeeded(&output)).unwrap()
}

#[track_caller]
fn text(value: &Value) -> &str {
    value
        .as_str()
        .unwrap_or_else(|| panic!("{value} is no string"))
}

fn strings(list: &Value) -> Vec<String> {
    let items = list.as_array().into_iter().flatten();
    items.map(|it| text(it).into()).collect()
}

/// Returns a container for redis-cli, which has the clients' password but not the cluster's secret.
fn application(host: Host, password: &str) -> Container {
    tool("redis-cli");
    let mut container = Container::new(host, "application");
    (container.environment).insert("REDISCLI_AUTH".into(), password.into());
    container
}

fn redis_cli(application: &Container, args: &str) -> String {
    let output = expect_success(application.run(&words(&format!("redis-cli {args}"))));
    output.trim_end().into()
}

fn publish(pods: &[Pod], others: &[&Container]) {
    let pods = pods.iter().map(|pod| &pod.container);
    publish_names(pods.chain(others.iter().copied()));
}

#[test]
#[ignore = "needs helm"]
fn chart_passes_lint_and_rejects_values_that_cannot_work() {
    for values in [
        "nodes=6",
        EVERYTHING,
        "sentinel.enabled=true,founders=false",
        "standby.enabled=true,standby.url=s3://a",
    ] {
        expect_success(helm_offline("lint --strict", values));
    }
    for (values, reason) in [
        ("nodes=2", "/nodes"),
        ("replicas=3", "'replicas' not allowed"),
        ("autopilot.balance=keys", "/autopilot/balance"),
        ("autopilot.shards=4", "at least 8"),
        (
            "autopilot.shards=3,syncReplication.enabled=true",
            "at least 9",
        ),
        ("autopilot.shards=2,sentinel.enabled=true", "only one shard"),
        (
            "tls.requireClientCertificate=true",
            "needs tls.existingSecret",
        ),
        ("config=requirepass secret", "no password"),
        ("auth.clusterSecret=short", "/auth/clusterSecret"),
        ("auth.existingSecret=a,auth.password=b", "only one"),
        ("resources.limits.memory=1GB", "not a quantity"),
        ("archive.enabled=true", "either archive.url or"),
        ("standby.url=/data", "/standby/url"),
        (
            "standby.enabled=true,standby.url=s3://a,archive.enabled=true,archive.url=s3://b",
            "archive of its own",
        ),
    ] {
        expect_failure(helm_offline("template orders", values), reason);
    }
    let version = format!("appVersion: {}\n", env!("CARGO_PKG_VERSION"));
    assert_contains!(
        include_str!("../../../packaging/helm/shoal/Chart.yaml"),
        &version
    );
}

#[test]
#[ignore = "needs helm and PyYAML"]
fn chart_has_restricted_pods_and_keeps_its_secrets_in_the_secret() {
    let release = Release::render(EVERYTHING);
    let kinds = BTreeSet::from_iter(release.objects.iter().map(|it| text(&it["kind"])));
    let expected = "ConfigMap CronJob Job PersistentVolumeClaim PodDisruptionBudget Secret Service StatefulSet";
    assert_eq!(Vec::from_iter(kinds), words(expected));
    let all = Value::from(release.objects.clone()).to_string();
    for secret in release.secrets["orders-shoal"].values() {
        assert!(secret.len() >= 32 && !all.contains(secret));
    }
    let (node, backup) = (release.node_template(), release.backup_template());
    let hook = release.hook_template();
    for spec in [&node["spec"], &backup["spec"], &hook["spec"]] {
        let (pod, container) = (&spec["securityContext"], &spec["containers"][0]);
        assert_eq!(pod["runAsNonRoot"], true);
        assert_eq!(pod["seccompProfile"]["type"], "RuntimeDefault");
        assert_eq!(
            container["securityContext"]["allowPrivilegeEscalation"],
            false
        );
        assert_eq!(
            container["securityContext"]["capabilities"],
            json!({"drop": ["ALL"]})
        );
    }
    for selector in (release.objects.iter()).filter_map(|it| it["spec"].get("selector")) {
        let selector = selector.get("matchLabels").unwrap_or(selector);
        assert!(selects(selector, &node["metadata"]["labels"]));
        assert!(!selects(selector, &backup["metadata"]["labels"]));
        assert!(!selects(selector, &hook["metadata"]["labels"]));
    }

    let configuration = |release: &Release| release.object("ConfigMap")["data"].to_string();
    assert_contains!(configuration(&release), "cluster-founders");
    assert!(!configuration(&Release::render("founders=false")).contains("cluster-founders"));
}

/// Answers the requests of `helm template --dry-run=server` for a cluster that has `secret`.
fn serve_kubernetes_api(listener: &TcpListener, secret: &Value) {
    let group = |name: &str| {
        let version = json!({"groupVersion": format!("{name}/v1"), "version": "v1"});
        json!({"name": name, "versions": [version]})
    };
    let resources = |version: &str, kinds: &[&str]| {
        let resource = |kind: &&str| json!({"name": kind.to_lowercase() + "s", "kind": kind, "namespaced": true});
        json!({"groupVersion": version, "resources": Vec::from_iter(kinds.iter().map(resource))})
    };
    for mut stream in listener.incoming().map_while(Result::ok) {
        let lines = BufReader::new(&stream).lines().map_while(Result::ok);
        let request = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
        let path = request.first().and_then(|it| it.split([' ', '?']).nth(1));
        let (status, body) = match path.unwrap_or_default() {
            "/version" => (
                200,
                json!({"major": "1", "minor": "35", "gitVersion": "v1.35.0"}),
            ),
            "/api" => (200, json!({"versions": ["v1"]})),
            "/apis" => (200, json!({"groups": [group("apps"), group("policy")]})),
            "/api/v1" => (200, resources("v1", &["ConfigMap", "Secret", "Service"])),
            "/apis/apps/v1" => (200, resources("apps/v1", &["StatefulSet"])),
            "/apis/policy/v1" => (200, resources("policy/v1", &["PodDisruptionBudget"])),
            "/api/v1/namespaces/shop/secrets/orders-shoal" => (200, secret.clone()),
            _ => (404, json!({})),
        };
        let headers = "Content-Type: application/json\r\nConnection: close";
        let _ = write!(stream, "HTTP/1.1 {status} \r\n{headers}\r\n\r\n{body}");
    }
}

#[test]
#[ignore = "needs helm and PyYAML"]
fn chart_generates_secrets_unless_the_cluster_has_them() {
    let first = Release::render("nodes=6");
    assert_ne!(Release::render("nodes=6").secrets, first.secrets);

    let (listener, secret) = (
        TcpListener::bind("127.0.0.1:0").unwrap(),
        first.object("Secret").clone(),
    );
    let server = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || serve_kubernetes_api(&listener, &secret));
    let kubeconfig = tempfile::NamedTempFile::new().unwrap();
    let content = json!({
        "clusters": [{"name": "mock", "cluster": {"server": server}}],
        "contexts": [{"name": "mock", "context": {"cluster": "mock"}}],
        "current-context": "mock",
    });
    std::fs::write(&kubeconfig, content.to_string()).unwrap();
    let upgrade = "template orders --is-upgrade --dry-run=server --disable-openapi-validation";
    let upgraded = expect_success(helm(upgrade, "nodes=8", kubeconfig.path()));
    assert_eq!(Release::parse(&upgraded).secrets, first.secrets);
}

#[test]
#[ignore = "needs root, helm, PyYAML and redis-cli"]
fn chart_with_tls_forms_shards_grows_with_new_pods_and_is_backed_up() {
    let values =
        format!("{EVERYTHING},tls.requireClientCertificate=true,backup.keep=1,autopilot.grace=2");
    // These containers have no memory limit, of which `shoal doctor` would warn.
    let values = values + ",autopilot.shards=auto,config=maxmemory-rss 1gb";
    let (mut release, network, authority) = (
        Release::render(&values),
        Namespaces::new(10),
        Authority::new(),
    );
    let files = [("node", "crt"), ("node", "key"), ("ca", "crt")];
    let [certificate, key, ca] =
        files.map(|(name, kind)| std::fs::read_to_string(authority.path(name, kind)).unwrap());
    let files = [
        ("tls.crt", &*certificate),
        ("tls.key", &key),
        ("ca.crt", &ca),
    ];
    release.add_secret("certificates", &files);
    let client = application(
        network.host(8),
        &release.secrets["orders-shoal"]["password"],
    );
    files
        .iter()
        .for_each(|(name, text)| client.write(name, text));
    let tls = "--tls --cacert /ca.crt --cert /tls.crt --key /tls.key";
    let cli = |command: &str| redis_cli(&client, &format!("-c -h {SEEDS} {tls} {command}"));
    let backup = release.pod(release.backup_template(), "backup", 0, network.host(9));
    let mut pods = Vec::from_iter((0..6).map(|it| release.node(it, network.host(it))));
    publish(&pods, &[&client, &backup.container]);

    // A pod without the founders is alive, but not ready.
    pods[5].start();
    pods[5].container.wait_for_success(&pods[5].liveness);
    expect_failure(pods[5].container.run(&pods[5].readiness), "refuses clients");
    assert_eq!(
        ["/health", "/ready"].map(|it| pods[5].get(it).0),
        [200, 503]
    );

    pods[..5].iter_mut().for_each(Pod::start);
    pods.iter().for_each(Pod::wait_until_ready);
    assert_contains!(cli("cluster info"), "cluster_size:3");
    assert_contains!(cli("config get availability-zone"), "zone-");
    for key in KEYS {
        assert_eq!(cli(&format!("set {key} 1")), "OK");
    }

    for key in KEYS {
        let through_proxy = format!("-h {SEEDS} -p 6380 {tls} exists {key}");
        assert_eq!(redis_cli(&client, &through_proxy), "1");
    }

    // The certificate names none of the pods.
    let doctor = format!("shoal doctor orders-shoal-0.{SEEDS} {tls} --no-verify-hostname");
    assert_contains!(
        client.wait_for_success(&words(&doctor)),
        "No problems found"
    );

    let output = backup.container.wait_for_success(&backup.args);
    assert_contains!(output, "Saved 3 shards");
    // The second backup does not find the first pod.
    publish(&pods[1..], &[&backup.container]);
    let output = backup.container.wait_for_success(&backup.args);
    assert_contains!(output, "Saved 3 shards");
    let backups = backup.container.path("/backups");
    assert_eq!(backups.read_dir().unwrap().count(), 1);

    let job = release.find("CronJob", "orders-shoal-restore").unwrap();
    let template = &job["spec"]["jobTemplate"]["spec"]["template"];
    let mut restore = release.pod(template, "restore", 0, network.host(9));
    std::fs::rename(backups, restore.container.path("/backups")).unwrap();
    publish(&pods, &[&restore.container]);
    assert_eq!(cli("set a 2"), "OK");
    expect_failure(restore.run(), "--replace");
    (restore.container.environment).insert("OPTIONS".into(), "--replace".into());
    expect_success(restore.run());
    assert_eq!(cli("get a"), "1");

    pods.extend((6..8).map(|it| release.node(it, network.host(it))));
    publish(&pods, &[&client]);
    pods[6..].iter_mut().for_each(Pod::start);
    pods.iter().for_each(Pod::wait_until_ready);
    let get = |path| pods[7].get(path);
    let has_fourth_shard = || get("/metrics").1.contains("\nredis_cluster_size 4\n");
    let grown = poll_until(READY_MAX, PROBE_INTERVAL, has_fourth_shard);
    assert!(grown.is_some(), "{}", cli("cluster autopilot status"));
    wait_for("/ready", || get("/ready").0 == 200);
    let secret = &release.secrets["orders-shoal"]["cluster-secret"];
    assert!(pods.iter().all(|pod| !pod.container.log().contains(secret)));
    assert_contains!(cli("config get cluster-require-full-coverage"), "\nno");
}

#[test]
#[ignore = "needs root, helm, PyYAML and redis-cli"]
fn chart_with_one_shard_keeps_its_data_when_the_primary_returns_empty() {
    let mut release = Release::render(
        "nodes=3,sentinel.enabled=true,syncReplication.enabled=true,persistence.enabled=false,\
         auth.existingSecret=mine",
    );
    let password = "a \"b\" $c \\d 'e'";
    let secret = "0123456789abcdef\n";
    release.add_secret(
        "mine",
        &[("password", password), ("cluster-secret", secret)],
    );
    let network = Namespaces::new(5);
    let client = application(network.host(3), password);
    let mut pods = Vec::from_iter((0..3).map(|it| release.node(it, network.host(it))));
    publish(&pods, &[&client]);
    pods.iter_mut().for_each(Pod::start);
    pods.iter().for_each(Pod::wait_until_ready);

    let sentinel = format!("-h {SEEDS} -p 26379 sentinel get-master-addr-by-name mymaster");
    let primary = || redis_cli(&client, &sentinel).replace("\n6379", "");
    let cli = |command: &str| redis_cli(&client, &format!("-h {} {command}", primary()));
    assert_eq!(cli("mset a 1 b 2"), "OK");
    assert_contains!(cli("info replication"), "sync_replication:yes");
    assert_contains!(cli("config get appendfsync"), "always");
    assert_contains!(cli("config get availability-zone"), "machine-");
    assert_eq!(
        redis_cli(&client, &format!("-h {SEEDS} -p 6380 mget a b")),
        "1\n2"
    );
    for port in [6379, 6380, 26379] {
        let anonymous = format!("redis-cli -h {SEEDS} -p {port} ping");
        assert_contains!(pods[0].container.run(&words(&anonymous)).1, "NOAUTH");
    }

    // Kubernetes replaces the pod with one that has the same name, another address and no files.
    let old = primary();
    let index = (pods.iter().position(|pod| pod.container.host.ip() == old)).unwrap();
    let mut process = pods[index].container.process.take().unwrap();
    process.signal("TERM");
    assert!(process.wait_for_exit().success());
    pods[index] = release.node(index, network.host(4));
    publish(&pods, &[&client]);
    pods[index].start();
    pods.iter().for_each(Pod::wait_until_ready);
    assert_eq!(cli("mget a b"), "1\n2");
    // The next pod of a rolling restart may stop now, so the new node must have the old one's vote.
    let (_, page) = pods[index].get("/metrics");
    assert_contains!(page, "\nredis_cluster_voters_reachable 3\n");
}

/// Starts three nodes, and returns them with the pod of `role`, which is not started yet.
fn install_with(role: &str, hosts: [Host; 4]) -> (Vec<Pod>, Pod) {
    let values = format!("nodes=3,{role}.enabled=true,{role}.existingClaim=archive");
    let (release, [host, others @ ..]) = (Release::render(&values), hosts);
    let template = &release.object("Deployment")["spec"]["template"];
    let pod = release.pod(template, role, 0, host);
    let mut nodes = Vec::from_iter((0..).zip(others).map(|(it, host)| release.node(it, host)));
    publish(&nodes, &[&pod.container]);
    nodes.iter_mut().for_each(Pod::start);
    (nodes, pod)
}

#[test]
#[ignore = "needs root, helm, PyYAML and redis-cli"]
fn chart_standby_follows_the_archive_and_stays_promoted_when_all_pods_restart() {
    let network = Namespaces::new(8);
    let cli = |nodes: &[Pod], command: &str| {
        nodes.iter().for_each(Pod::wait_until_ready);
        let node = &nodes[0].container;
        let password = &node.environment["CLIENT_PASSWORD"];
        redis_cli(
            node,
            &format!("-p 6380 --no-auth-warning -a {password} {command}"),
        )
    };
    let expect_log = |pod: &Pod, part| pod.container.wait_for_success(&["grep", part, "/log"]);
    let (source, mut archiver) = install_with("archive", [0, 1, 2, 3].map(|it| network.host(it)));
    let (mut nodes, mut follower) =
        install_with("standby", [4, 5, 6, 7].map(|it| network.host(it)));
    assert_eq!(cli(&source, "incr k"), "1");
    let probe = words("bash /etc/shoal/follow.sh ready");
    expect_failure(archiver.container.run(&probe), "9121");
    archiver.start();
    archiver.wait_until_ready();
    expect_log(&archiver, "is restorable up to");
    assert_contains!(archiver.get("/metrics").1, "\nshoal_archive_lag_seconds ");
    let restore = "bash /etc/shoal/follow.sh restore --until latest --keep --yes";
    expect_success(archiver.container.run(&words(restore)));
    archiver.container.process = None;
    let [from, to] = [&archiver, &follower].map(|it| it.container.path("/volume"));
    std::fs::rename(from, to).unwrap();
    drop(source);

    follower.start();
    follower.wait_until_ready();
    let copied = poll_until(READY_MAX, PROBE_INTERVAL, || cli(&nodes, "get k") == "1");
    assert!(copied.is_some(), "{}", follower.container.log());
    assert_contains!(follower.get("/metrics").1, "\nshoal_standby_lag_seconds ");
    assert_contains!(cli(&nodes, "incr k"), "STANDBY");
    follower
        .container
        .wait_for_success(&words("bash /etc/shoal/follow.sh promote"));
    assert_eq!(cli(&nodes, "incr k"), "2");
    expect_log(&follower, "standby.enabled=false");

    for pod in nodes.iter_mut().chain([&mut follower]) {
        let mut process = pod.container.process.take().unwrap();
        process.signal("TERM");
        assert!(process.wait_for_exit().success());
        pod.start();
        pod.wait_until_ready();
    }
    expect_log(&follower, "standby.enabled=false");
    assert_eq!(cli(&nodes, "incr k"), "3");

    // A new installation on these volumes would copy nothing.
    let mut process = follower.container.process.take().unwrap();
    process.signal("TERM");
    assert!(process.wait_for_exit().success());
    expect_success(follower.container.run(&words("rm /scratch/followed")));
    follower.start();
    expect_log(&follower, "is no standby");
    expect_failure(follower.container.run(&probe), "9121");
}

#[test]
#[ignore = "needs root, PyYAML and redis-cli"]
fn manifest_forms_a_cluster_with_a_password_and_an_authenticated_bus() {
    let manifest = include_str!("../../../packaging/kubernetes/shoal.yaml");
    let manifest = manifest.replace("\nmetadata:\n", "\nmetadata:\n  namespace: shop\n");
    let (mut release, network) = (Release::parse(&manifest), Namespaces::new(4));
    let keys = [
        ("password", "first"),
        ("cluster-secret", "0123456789abcdef"),
    ];
    release.add_secret("shoal", &keys);
    let mut pods = Vec::from_iter((0..3).map(|index| release.node(index, network.host(index))));
    for (index, pod) in pods.iter_mut().enumerate() {
        let names = [format!("shoal-{index}.shoal-nodes"), "shoal-nodes".into()];
        pod.container.names.extend(names);
    }
    let template = &release.object("Job")["spec"]["template"];
    let mut job = release.pod(template, "create", 0, network.host(3));
    job.args.truncate(job.args.len() - 3);
    job.args.insert(0, "entrypoint.sh".into());
    publish(&pods, &[&job.container]);
    pods.iter_mut().for_each(Pod::start);
    expect_success(job.run());
    pods.iter().for_each(Pod::wait_until_ready);
    let option = redis_cli(&job.container, "-h shoal-nodes config get cluster-auth");
    assert_eq!(option, "cluster-auth\nrequire");
    job.container.environment.clear();
    let anonymous = job.container.run(&words("redis-cli -h shoal-nodes ping"));
    assert_contains!(anonymous.1, "NOAUTH");
}

/// The image's directory for recommended.conf, and its substitute in a [`Container`], whose /usr is
/// that of the machine.
const IMAGE_SHARE: &str = "/usr/share/shoal/";
const TEST_SHARE: &str = "/opt/share/";

/// Returns a container of a service in the Compose file.
fn compose_container(service: &Value, name: &str, host: Host) -> Container {
    let hostname = text(&service["hostname"]);
    let mut container = Container::new(host, hostname);
    container.add_volume("/data");
    let recommended = include_str!("../../../packaging/recommended.conf");
    container.write(&format!("{TEST_SHARE}recommended.conf"), recommended);
    container.names = vec![hostname.into(), name.into()];
    (container.names).extend(strings(&service["networks"]["shoal"]["aliases"]));
    for (name, value) in service["environment"].as_object().unwrap() {
        assert!(text(value).starts_with(&format!("${{{name}:?")), "{value}");
        container
            .environment
            .insert(name.clone(), format!("value of {name}"));
    }
    container
}

/// The containers of a Compose file, and one for a client.
struct Project {
    file: Value,
    /// Each container with the name of its service.
    nodes: Vec<(String, Container)>,
    client: Container,
    network: Rc<Namespaces>,
}

impl Project {
    fn new(file: &str) -> Self {
        let network = Namespaces::new(8);
        Self {
            file: parse_yaml(file).remove(0),
            nodes: Vec::new(),
            client: application(network.host(7), "value of SHOAL_PASSWORD"),
            network,
        }
    }

    /// Starts the missing containers, like `docker compose up --wait`. `more` is the number of services
    /// to start of those that have a profile.
    fn up(&mut self, more: usize) {
        let services = &self.file["services"];
        let nodes = &mut self.nodes;
        let (optional, required): (Vec<_>, Vec<_>) = (services.as_object().unwrap().iter())
            .partition(|(_, service)| service["profiles"].is_array());
        let wanted = required.iter().chain(&optional[..more]);
        for (number, (name, service)) in wanted.enumerate().skip(nodes.len()) {
            let container = compose_container(service, name, self.network.host(number));
            nodes.push(((*name).clone(), container));
        }
        publish_names(nodes.iter().map(|it| &it.1).chain([&self.client]));
        for (name, container) in nodes.iter_mut().filter(|it| it.1.process.is_none()) {
            let command = strings(&services[&*name]["command"]).into_iter();
            let command =
                command.map(|arg| arg.replace("$$", "$").replace(IMAGE_SHARE, TEST_SHARE));
            container.start(&Vec::from_iter(
                ["entrypoint.sh".into()].into_iter().chain(command),
            ));
        }
        for (name, container) in &*nodes {
            let check = strings(&services[name]["healthcheck"]["test"]);
            container.wait_for_success(&check[1..]);
        }
    }

    fn cli(&self, command: &str) -> String {
        redis_cli(&self.client, &format!("-c -h shoal-nodes {command}"))
    }
}

#[test]
#[ignore = "needs PyYAML"]
fn compose_files_give_each_node_a_named_volume_of_its_own() {
    for file in [
        include_str!("../../../packaging/container/compose.autopilot.yaml"),
        include_str!("../../../packaging/container/compose.recommended.yaml"),
    ] {
        let file = parse_yaml(file).remove(0);
        for (name, service) in file["services"].as_object().unwrap() {
            assert_eq!(service["volumes"], json!([format!("{name}:/data")]));
            assert!(file["volumes"].get(name).is_some(), "{name}");
        }
    }
}

#[test]
#[ignore = "needs root, PyYAML and redis-cli"]
fn compose_file_forms_a_cluster_that_takes_in_further_containers() {
    let mut project = Project::new(include_str!(
        "../../../packaging/container/compose.autopilot.yaml"
    ));
    project.up(0);
    assert_contains!(project.cli("cluster info"), "cluster_size:3");
    for key in KEYS {
        assert_eq!(project.cli(&format!("set {key} 1")), "OK");
    }
    // A single new node would otherwise wait a minute for another, with which to form a shard.
    wait_long("all nodes to confirm the option", || {
        project.cli("cluster config-set cluster-autopilot-grace 2") == "OK"
    });
    project.up(1);
    wait_for("the new replica", || {
        project.cli("cluster nodes").matches("slave").count() == 4
    });
}

#[test]
#[ignore = "needs root, PyYAML and redis-cli"]
fn compose_file_forms_the_recommended_setup_and_shards_it_over_further_containers() {
    let copy = format!("node/packaging/recommended.conf {IMAGE_SHARE}\n");
    assert_contains!(include_str!("../../../../Dockerfile"), &copy);
    let mut project = Project::new(include_str!(
        "../../../packaging/container/compose.recommended.yaml"
    ));
    project.up(0);
    assert_contains!(project.cli("cluster info"), "cluster_known_nodes:3");
    for key in KEYS {
        assert_eq!(project.cli(&format!("-p 6380 set {key} 1")), "OK");
    }
    assert_eq!(project.cli("-p 6380 -n 15 msetnx a 1 b 2"), "1");

    project.up(3);
    // The autopilot would otherwise wait a minute before it adds a shard.
    let edit = "cluster-autopilot-grace 2\ncluster-autopilot-shards 3\n";
    let founder = &project.nodes[0].1;
    founder.write("/edit.conf", edit);
    founder.wait_for_success(&words("shoal apply /edit.conf 6379 --partial --yes"));
    let has_three_shards = || project.cli("cluster info").contains("cluster_size:3");
    let grown = poll_until(READY_MAX, PROBE_INTERVAL, has_three_shards);
    assert!(
        grown.is_some(),
        "{}",
        project.cli("cluster autopilot status")
    );
    for key in KEYS {
        assert_eq!(project.cli(&format!("-p 6380 get {key}")), "1");
    }
}
