//! Takes a Shoal cluster and a Valkey deployment with three Sentinels through the same states, and
//! compares how their Sentinel ports describe them.

use std::path::Path;

use shoal_resp::Frame;

use super::{Deployment, start_node};
use crate::harness::cluster::wait_long;
use crate::harness::{Client, Server, text_of, valkey, words};

/// The fields whose values must be equal. The others are times, counters and IDs.
const COMPARED: [&str; 12] = [
    "ip",
    "link-refcount",
    "down-after-milliseconds",
    "role-reported",
    "num-slaves",
    "num-other-sentinels",
    "quorum",
    "master-link-down-time",
    "master-link-status",
    "master-host",
    "slave-priority",
    "replica-announced",
];

/// A primary and two replicas, each with a Sentinel.
struct Valkey {
    servers: Vec<Server>,
    sentinels: Vec<Server>,
}

impl Valkey {
    fn start(program: &Path) -> Self {
        let start = |more: &[&str]| {
            let options = ["--save", "", "--repl-diskless-sync-delay", "0"];
            Server::start_program(program, &[&options, more].concat())
        };
        let primary = start(&[]);
        let port = primary.port.to_string();
        let replica = |priority| {
            let line = format!("--replicaof 127.0.0.1 {port} --replica-priority {priority}");
            start(&words(&line))
        };
        let servers = vec![primary, replica("10"), replica("100")];
        let timeouts = "sentinel down-after-milliseconds mymaster 2000\n\
                        sentinel failover-timeout mymaster 5000";
        let sentinel = |_| Server::start_sentinel(program, servers[0].port, timeouts);
        let sentinels = Vec::from_iter((0..3).map(sentinel));
        sentinels.iter().for_each(speed_up);
        Self { servers, sentinels }
    }

    fn kill(&mut self, index: usize) {
        self.servers[index].kill();
        self.sentinels[index].kill();
    }

    fn restart_empty(&mut self, index: usize) {
        let _ = std::fs::remove_file(self.servers[index].file("dump.rdb"));
        self.servers[index].restart();
        self.sentinels[index].restart();
        speed_up(&self.sentinels[index]);
    }
}

/// Shortens the polling intervals, and keeps a loaded machine from triggering TILT mode.
fn speed_up(sentinel: &Server) {
    let command =
        "SENTINEL DEBUG info-period 500 publish-period 300 ask-period 300 tilt-trigger 60000";
    sentinel.ok(&words(command));
}

/// Returns one line per instance that `sentinel` lists, with all field names in their order. `ports`
/// are the data ports and then the Sentinel ports, which are replaced by their node's index.
fn describe(sentinel: &mut Client, ports: &[u16]) -> String {
    let line = |instance: &Frame| {
        let pairs = instance.as_pairs().unwrap();
        let fields = Vec::from_iter(pairs.map(|(name, value)| (text_of(name), text_of(value))));
        let is_down = fields.iter().any(|(name, _)| name == "s-down-time");
        let show = |(name, value): &(String, String)| match name.as_str() {
            "port" | "master-port" => {
                let index = ports.iter().position(|port| port.to_string() == *value);
                format!(
                    "{name}={}",
                    index.map_or("none".into(), |it| (it % 3).to_string())
                )
            }
            // Sentinel keeps the last value that a dead replica has reported.
            "master-link-status" if is_down => name.clone(),
            // After a failover, Sentinel can keep this flag from the previous primary.
            "flags" => format!("flags={}", value.replace(",master_down", "")),
            name if COMPARED.contains(&name) => format!("{name}={value}"),
            name => name.to_owned(),
        };
        Vec::from_iter(fields.iter().map(show)).join(" ")
    };
    let mut lines = vec![line(&sentinel.ask(&["SENTINEL", "MASTER", "mymaster"]))];
    for subcommand in ["REPLICAS", "SENTINELS"] {
        let reply = sentinel.ask(&["SENTINEL", subcommand, "mymaster"]);
        let mut instances = Vec::from_iter(reply.as_items().unwrap().iter().map(line));
        instances.sort();
        lines.extend(instances);
    }
    lines.push(
        sentinel
            .info("master0")
            .split(",address")
            .next()
            .unwrap()
            .to_owned(),
    );
    lines.join("\n")
}

/// Waits until the Sentinels of node 1 give the same description, which contains all of `parts`.
#[expect(
    clippy::print_stderr,
    reason = "shows the descriptions if the test fails"
)]
fn expect_same(shoal: &Deployment, valkey: &Valkey, parts: &[&str]) {
    let data_ports = shoal.nodes.iter().map(|it| it.port);
    let our_ports = Vec::from_iter(data_ports.chain(shoal.sentinel_ports()));
    let their_ports = Vec::from_iter(
        valkey
            .servers
            .iter()
            .chain(&valkey.sentinels)
            .map(|it| it.port),
    );
    let (mut ours, mut theirs) = (shoal.sentinel(1), valkey.sentinels[1].client());
    let mut last = Default::default();
    wait_long(&format!("equal descriptions with {parts:?}"), || {
        let new = (
            describe(&mut ours, &our_ports),
            describe(&mut theirs, &their_ports),
        );
        if new != last {
            eprintln!("Shoal:\n{}\nValkey:\n{}\n", new.0, new.1);
            last = new;
        }
        last.0 == last.1 && parts.iter().all(|part| last.0.contains(part))
    });
}

fn set_on_both(shoal: &Deployment, valkey: &Valkey, index: usize, name: &str, value: &str) {
    let command = ["CONFIG", "SET", name, value];
    shoal.nodes[index].ok(&command);
    valkey.servers[index].client().ok(&command);
}

#[test]
#[ignore = "needs Valkey 9"]
fn healthy_syncing_dead_and_failed_over_shards_are_described_as_by_valkey() {
    let program = valkey();
    let mut valkey = Valkey::start(program);
    let nodes = [&[][..], &["replica-priority 10"], &[]].map(start_node);
    let mut shoal = Deployment::form(nodes, 2);
    let healthy = [
        "port=0 runid flags=master ",
        "master-link-status=ok master-host=127.0.0.1 master-port=0 slave-priority=10 ",
        "master-link-status=ok master-host=127.0.0.1 master-port=0 slave-priority=100 ",
        "port=2 runid flags=sentinel ",
    ];
    expect_same(&shoal, &valkey, &healthy);

    shoal.nodes[2].kill();
    valkey.kill(2);
    let dead = [
        "flags=s_down,slave,disconnected ",
        "flags=s_down,sentinel,disconnected ",
    ];
    expect_same(&shoal, &valkey, &dead);

    set_on_both(&shoal, &valkey, 0, "repl-diskless-sync-delay", "1000");
    shoal.restart_empty(2);
    valkey.restart_empty(2);
    let syncing = ["master-link-down-time=-1000 master-link-status=err "];
    expect_same(&shoal, &valkey, &syncing);
    set_on_both(&shoal, &valkey, 0, "repl-diskless-sync-delay", "0");
    expect_same(&shoal, &valkey, &healthy);

    // Priority 0 makes both systems promote node 1, whatever the offsets are.
    set_on_both(&shoal, &valkey, 2, "replica-priority", "0");
    expect_same(&shoal, &valkey, &["slave-priority=0 "]);
    shoal.nodes[0].kill();
    valkey.kill(0);
    let failed_over = [
        "port=1 runid flags=master ",
        "port=0 runid flags=s_down,slave,disconnected ",
        "master-link-status=ok master-host=127.0.0.1 master-port=1 ",
    ];
    expect_same(&shoal, &valkey, &failed_over);
}
