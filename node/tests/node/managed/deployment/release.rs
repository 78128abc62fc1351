//! Renders the Helm chart, and builds containers from its objects as a kubelet would.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use super::container::Container;
use super::{parse_yaml, strings, text};
use crate::harness::cluster::run_to_end;
use crate::harness::netns::Host;
use crate::harness::{expect_success, tool, words};

pub(super) const CHART: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/helm/shoal");
const NAMESPACE: &str = "shop";
/// Requests the path `$0` from the metrics port, as an `httpGet` probe does.
const HTTP_PROBE: &str = r#"
    exec 3<>/dev/tcp/127.0.0.1/9121
    printf 'GET %s HTTP/1.1\r\nHost: pod\r\nConnection: close\r\n\r\n' "$0" >&3
    reply=$(cat <&3)
    echo "$reply"
    [[ $reply = 'HTTP/1.1 200 '* ]]
"#;

/// Runs helm on the chart, with `kubeconfig` in place of the user's. Returns whether it succeeded,
/// and its output.
pub(super) fn helm(subcommand: &str, values: &str, kubeconfig: &Path) -> (bool, String) {
    let (mut command, home) = (Command::new(tool("helm")), tempfile::tempdir().unwrap());
    command.env_clear().env("HOME", home.path());
    command.args(words(subcommand)).arg(CHART);
    command.args(["--namespace", NAMESPACE, "--set", values]);
    command.arg("--kubeconfig").arg(kubeconfig);
    run_to_end(command)
}

/// Like [`helm`], without a Kubernetes cluster.
pub(super) fn helm_offline(subcommand: &str, values: &str) -> (bool, String) {
    let kubeconfig = tempfile::NamedTempFile::new().unwrap();
    helm(subcommand, values, kubeconfig.path())
}

/// The objects of the release `orders`.
pub(super) struct Release {
    pub(super) objects: Vec<Value>,
    /// The decoded keys of each Secret, including those that the chart expects to exist.
    pub(super) secrets: BTreeMap<String, BTreeMap<String, String>>,
}

impl Release {
    /// Renders the chart with `values`, in the format of `--set`.
    pub(super) fn render(values: &str) -> Self {
        Self::parse(&expect_success(helm_offline("template orders", values)))
    }

    pub(super) fn parse(manifests: &str) -> Self {
        let objects = parse_yaml(manifests);
        let decode = |(key, value): (&String, &Value)| {
            let mut base64 = Command::new("base64");
            let output = crate::harness::run_with_input(base64.arg("--decode"), text(value));
            (key.clone(), crate::harness::succeeded(&output))
        };
        let secrets = objects.iter().filter(|it| it["kind"] == "Secret");
        let secrets = secrets.map(|it| {
            let keys = it["data"].as_object().unwrap().iter().map(decode);
            (text(&it["metadata"]["name"]).into(), keys.collect())
        });
        let secrets = secrets.collect();
        Self { objects, secrets }
    }

    pub(super) fn add_secret(&mut self, name: &str, keys: &[(&str, &str)]) {
        let keys = keys.iter().map(|&(key, value)| (key.into(), value.into()));
        self.secrets.insert(name.into(), keys.collect());
    }

    /// Returns the first object of this kind.
    pub(super) fn object(&self, kind: &str) -> &Value {
        let found = self.objects.iter().find(|it| it["kind"] == kind);
        found.unwrap_or_else(|| panic!("the release has no {kind}"))
    }

    pub(super) fn find(&self, kind: &str, name: &str) -> Option<&Value> {
        let mut objects = self.objects.iter();
        objects.find(|it| it["kind"] == kind && it["metadata"]["name"] == name)
    }

    pub(super) fn hook_template(&self) -> &Value {
        &self.find("Job", "orders-shoal-change").unwrap()["spec"]["template"]
    }

    /// Returns the pod of the hook, as Helm runs it before it installs this release, or before it
    /// replaces `installed` with it.
    pub(super) fn hook(self, installed: Option<&Self>, host: Host) -> Pod {
        self.hook_for("pre-upgrade", installed, host)
    }

    /// Like [`Self::hook`], for the Job of any `event`.
    pub(super) fn hook_for(mut self, event: &str, installed: Option<&Self>, host: Host) -> Pod {
        let is_hook = |it: &Value| it["metadata"]["annotations"]["helm.sh/hook"].is_string();
        self.objects.retain(is_hook);
        self.secrets.remove("orders-shoal");
        if let Some(installed) = installed {
            let objects = installed.objects.iter().filter(|it| !is_hook(it));
            self.objects.extend(objects.cloned());
            for (name, keys) in &installed.secrets {
                self.secrets.entry(name.clone()).or_insert(keys.clone());
            }
        }
        let has_event = |job: &&Value| {
            job["kind"] == "Job"
                && text(&job["metadata"]["annotations"]["helm.sh/hook"]).contains(event)
        };
        let job = self.objects.iter().find(has_event).unwrap();
        self.pod(&job["spec"]["template"], "hook", 0, host)
    }

    pub(super) fn node_template(&self) -> &Value {
        &self.object("StatefulSet")["spec"]["template"]
    }

    pub(super) fn backup_template(&self) -> &Value {
        &self.object("CronJob")["spec"]["jobTemplate"]["spec"]["template"]
    }

    /// Returns the pod of the StatefulSet with this ordinal. The pods are in three zones.
    pub(super) fn node(&self, ordinal: usize, host: Host) -> Pod {
        let set = self.object("StatefulSet");
        let name = format!("{}-{ordinal}", text(&set["metadata"]["name"]));
        let mut pod = self.pod(self.node_template(), &name, ordinal, host);
        let service = &set["spec"]["serviceName"];
        let domain = format!("{}.{NAMESPACE}.svc.cluster.local", text(service));
        assert!(pod.container.names.contains(&domain), "{domain}");
        pod.container.names.insert(0, format!("{name}.{domain}"));
        pod
    }

    /// Returns a pod that is not started yet.
    pub(super) fn pod(&self, template: &Value, name: &str, machine: usize, host: Host) -> Pod {
        let (spec, mut container) = (&template["spec"], Container::new(host, name));
        let main = &spec["containers"][0];
        for variable in main["env"].as_array().unwrap() {
            let (source, secret) = (
                &variable["valueFrom"],
                &variable["valueFrom"]["secretKeyRef"],
            );
            let value = match source["fieldRef"]["fieldPath"].as_str() {
                Some("metadata.name") => name.into(),
                Some("metadata.namespace") => NAMESPACE.into(),
                Some("status.podIP") => container.host.ip(),
                Some("spec.nodeName") => format!("machine-{machine}"),
                Some("metadata.labels['topology.kubernetes.io/zone']") => {
                    format!("zone-{}", machine % 3)
                }
                Some(other) => panic!("unknown field {other}"),
                None if source.is_null() => expand(text(&variable["value"]), &container),
                None => {
                    let keys = self.secrets.get(text(&secret["name"]));
                    let Some(value) = keys.and_then(|it| it.get(text(&secret["key"]))) else {
                        assert_eq!(secret["optional"], true, "{secret}");
                        continue;
                    };
                    value.clone()
                }
            };
            let name = text(&variable["name"]).into();
            container.environment.insert(name, value);
        }
        for mount in main["volumeMounts"].as_array().into_iter().flatten() {
            self.mount(template, mount, &container);
        }
        container.names = self.headless_names(&template["metadata"]["labels"]);
        let args = [strings(&main["command"]), strings(&main["args"])].concat();
        let probe = |name: &str| match main[name]["httpGet"]["path"].as_str() {
            Some(path) => ["bash", "-ec", HTTP_PROBE, path].map(String::from).into(),
            None => strings(&main[name]["exec"]["command"]),
        };
        Pod {
            args: args.iter().map(|arg| expand(arg, &container)).collect(),
            liveness: probe("livenessProbe"),
            readiness: probe("readinessProbe"),
            container,
        }
    }

    fn mount(&self, template: &Value, mount: &Value, container: &Container) {
        let directory = text(&mount["mountPath"]);
        let mut volumes = template["spec"]["volumes"].as_array().unwrap().iter();
        let Some(volume) = volumes.find(|it| it["name"] == mount["name"]) else {
            let claim = &self.object("StatefulSet")["spec"]["volumeClaimTemplates"][0];
            assert_eq!(claim["metadata"]["name"], mount["name"]);
            return container.add_volume(directory);
        };
        let write = |key: &str, text: &str| container.write(&format!("{directory}/{key}"), text);
        let sources = volume["projected"]["sources"].as_array();
        for source in sources.map_or(std::slice::from_ref(volume), Vec::as_slice) {
            if let Some(name) = source["secret"]["secretName"].as_str() {
                (self.secrets[name].iter()).for_each(|(key, value)| write(key, value));
            } else if let Some(source) = source.get("configMap") {
                let Some(map) = self.find("ConfigMap", text(&source["name"])) else {
                    assert_eq!(source["optional"], true, "{source}");
                    continue;
                };
                for (key, value) in map["data"].as_object().unwrap() {
                    let items = source["items"].as_array();
                    if items.is_none_or(|items| items.iter().any(|it| it["key"] == *key)) {
                        write(key, text(value));
                    }
                }
            } else if let Some(items) = source["downwardAPI"]["items"].as_array() {
                for item in items {
                    let field = text(&item["fieldRef"]["fieldPath"]);
                    let name = field.split('\'').nth(1).unwrap();
                    let value = &template["metadata"]["annotations"][name];
                    write(text(&item["path"]), text(value));
                }
            } else {
                container.add_volume(directory);
            }
        }
    }

    /// Returns the names of the headless Services that list a pod with `labels` before it is ready.
    fn headless_names(&self, labels: &Value) -> Vec<String> {
        let lists_pod = |service: &&Value| {
            let spec = &service["spec"];
            spec["clusterIP"] == "None"
                && spec["publishNotReadyAddresses"] == true
                && selects(&spec["selector"], labels)
        };
        let name = |it: &Value| {
            let (name, namespace) = (&it["metadata"]["name"], &it["metadata"]["namespace"]);
            format!("{}.{}.svc.cluster.local", text(name), text(namespace))
        };
        self.objects.iter().filter(lists_pod).map(name).collect()
    }
}

/// A container, and the commands that its specification names.
pub(super) struct Pod {
    pub(super) container: Container,
    pub(super) args: Vec<String>,
    pub(super) liveness: Vec<String>,
    pub(super) readiness: Vec<String>,
}

impl Pod {
    pub(super) fn start(&mut self) {
        self.container.start(&self.args);
    }

    /// Runs the main process to its end. Returns whether it succeeded, and its output.
    pub(super) fn run(&self) -> (bool, String) {
        self.container.run(&self.args)
    }

    /// Returns the status and the body of a page of the metrics port.
    pub(super) fn get(&self, path: &'static str) -> (u16, String) {
        let request = move || crate::metrics::get(9121, path);
        self.container.host.spawn(request).join().unwrap()
    }

    pub(super) fn wait_until_ready(&self) {
        self.container.wait_for_success(&self.readiness);
    }
}

pub(super) fn selects(selector: &Value, labels: &Value) -> bool {
    let mut wanted = selector.as_object().unwrap().iter();
    wanted.all(|(name, value)| labels[name] == *value)
}

/// Replaces each `$(NAME)` with the container's variable.
fn expand(text: &str, container: &Container) -> String {
    let variables = container.environment.iter();
    variables.fold(text.into(), |text: String, (name, value)| {
        text.replace(&format!("$({name})"), value)
    })
}
