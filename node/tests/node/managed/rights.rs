//! The rule that permission follows the effect of a command, for the whole command table.

use std::collections::BTreeSet;

use shoal_acl::shoal_commands::{Args, Attributes, Command, Group, TABLE};

use super::{founded, founding_lines, start_node_at};
use crate::harness::cluster::{Node, wait_long};
use crate::harness::{Client, free_port, shoal, words};
use crate::proxy::{ProxyProcess, connect};

/// Each ordinary command, with the requests that have its effect.
const EFFECTS: [(&str, &[&str]); 9] = [
    (
        "config|set",
        &[
            "CONFIG SET maxmemory-samples 9",
            "CONFIG SET CLUSTER maxmemory-samples 9",
            "CLUSTER CONFIG-SET maxmemory-samples 9",
            "CLUSTER CONFIG-SET sync-replication yes",
            "CLUSTER CONFIG-SET requirepass mine",
            "CLUSTER CONFIG-UNSET hz",
            "CLIENT IMPORT-LEASE ACQUIRE mine 60000",
        ],
    ),
    (
        "acl|setuser",
        &[
            "ACL SETUSER other on",
            "CONFIG SET requirepass mine",
            "CONFIG SET CLUSTER requirepass mine",
            "CLUSTER CONFIG-SET hz 9 RequirePass mine",
            "CONFIG SET cluster-auth-secret mine",
            "CONFIG SET cluster-auth-other-secret mine",
        ],
    ),
    ("scan", &["SCAN 0", "CLUSTERSCAN 0", "HOTKEYS GET"]),
    ("slowlog|get", &["SLOWLOG GET", "COMMANDLOG GET 1 slow"]),
    ("slowlog|reset", &["SLOWLOG RESET", "COMMANDLOG RESET slow"]),
    (
        "flushall",
        &["FLUSHALL", "CLUSTER FLUSHSLOT 0", "TRIMSLOTS RANGES 1 0 0"],
    ),
    (
        "cluster|failover",
        &["CLUSTER FAILOVER", "CLUSTER AUTOPILOT DRAIN $id"],
    ),
    (
        "cluster|forget",
        &[
            "CLUSTER FORGET $id",
            "CLUSTER AUTOPILOT DRAIN $id",
            "CLUSTER AUTOPILOT UNDRAIN $id",
        ],
    ),
    (
        "cluster|reset",
        &["CLUSTER RESET", "CLUSTER AUTOPILOT DRAIN $id"],
    ),
];

/// The other ways to change an option, a user, a library or the topology. Each is its own right.
const OWN_RIGHTS: &[&str] = &[
    "ACL DELUSER app",
    "ACL LOAD",
    "ACL SAVE",
    "CONFIG REWRITE",
    "FUNCTION DELETE lib",
    "FUNCTION FLUSH",
    "FUNCTION LOAD code",
    "FUNCTION RESTORE dump",
    "CLUSTER ADDSLOTS 0",
    "CLUSTER ADDSLOTSRANGE 0 1",
    "CLUSTER ADDVOTER $id",
    "CLUSTER BUMPEPOCH",
    "CLUSTER CANCELSLOTMIGRATIONS",
    "CLUSTER DELSLOTS 0",
    "CLUSTER DELSLOTSRANGE 0 1",
    "CLUSTER DELVOTER $id",
    "CLUSTER FLUSHSLOTS",
    "CLUSTER LOCK ACQUIRE",
    "CLUSTER MANAGER EXPORT",
    "CLUSTER MEET 127.0.0.1 $port",
    "CLUSTER MIGRATESLOTS SLOTSRANGE 0 0 NODE $id",
    "CLUSTER REPLICATE $id",
    "CLUSTER RESETVOTERS",
    "CLUSTER SET-CONFIG-EPOCH 9",
    "CLUSTER SETSLOT 0 NODE $id",
    "CLUSTER SLOTIMPORT begin name",
    "CLUSTER SYNCSLOTS FINISH",
    "DEBUG RELOAD",
    "FAILOVER",
    "MODULE LOAD path",
    "MODULE LOADEX path",
    "MODULE UNLOAD name",
    "REPLICAOF NO ONE",
    "SLAVEOF NO ONE",
    "SHUTDOWN FAILOVER",
];

/// The commands that change none of those, except the commands of the data types. The commands of a
/// script or a transaction are checked one by one.
const OTHERS: &str = "\
    acl|cat acl|dryrun acl|genpass acl|getuser acl|list acl|log acl|users acl|whoami asking auth \
    bgrewriteaof bgsave client|caching client|capa client|getname client|getredir client|id \
    client|import-source client|info client|kill client|list client|no-evict client|no-touch \
    client|ordered client|pause client|proxy client|reply client|setinfo client|setname client|sync-replication \
    client|tracking client|trackinginfo client|unblock client|unpause \
    cluster|count-failure-reports cluster|countkeysinslot cluster|events cluster|getkeysinslot \
    cluster|getslotmigrations cluster|identify cluster|info cluster|keyslot cluster|links \
    cluster|myid cluster|myshardid cluster|nodes cluster|replicas cluster|saveconfig \
    cluster|shards cluster|slaves cluster|slot-stats cluster|slots cluster|voters commandlog|len \
    command|count command|docs command|getkeys command|getkeysandflags command|info command|list \
    config|get config|resetstat dbsize discard echo eval eval_ro evalsha evalsha_ro exec fcall \
    fcall_ro flushdb function|dump function|kill function|list function|stats hello hotkeys|reset \
    hotkeys|start hotkeys|stop info keys lastsave latency|doctor latency|graph latency|histogram \
    latency|history latency|latest latency|reset lolwut memory|doctor memory|malloc-stats \
    memory|purge memory|stats memory|usage module|list monitor multi pfselftest ping psubscribe \
    psync publish pubsub|channels pubsub|numpat pubsub|numsub pubsub|shardchannels \
    pubsub|shardnumsub punsubscribe quit randomkey readonly readwrite replconf reset \
    restore-asking role save script|debug script|exists script|flush script|kill script|load \
    script|show select slowlog|len spublish ssubscribe subscribe sunsubscribe swapdb sync time \
    unsubscribe unwatch wait waitaof watch";

fn command_of(request: &str) -> &'static Command {
    let words = Vec::from_iter(request.split(' ').map(str::as_bytes));
    TABLE.resolve(Args::from_slices(&words)).expect(request)
}

/// Returns each request of the tables with the right that it needs.
fn requests() -> impl Iterator<Item = (&'static str, &'static str)> {
    let effects = EFFECTS.iter();
    let effects = effects.flat_map(|(right, requests)| requests.iter().map(|it| (*right, *it)));
    effects.chain(OWN_RIGHTS.iter().map(|it| (command_of(it).name, *it)))
}

#[test]
fn every_command_is_classified() {
    const CHANGES: Attributes = Attributes::CHANGES_TOPOLOGY
        .union(Attributes::EDITS_SETTINGS)
        .union(Attributes::SETS_OPTIONS)
        .union(Attributes::RETIRES_NODES);
    let changing = BTreeSet::from_iter(requests().map(|(_, it)| command_of(it).name));
    let is_classified = |command: &'static Command| {
        let is_for_data = !matches!(
            command.group,
            Group::Cluster | Group::Connection | Group::Scripting | Group::Server
        );
        let is_for_keys = is_for_data && !command.key_specs.is_empty();
        let is_help = command.name.ends_with("|help") || !command.subcommands.is_empty();
        let is_listed = OTHERS.split(' ').any(|it| it == command.name);
        let changes = Attributes::of(TABLE.number_of(command)).intersects(CHANGES);
        changing.contains(command.name) || ((is_for_keys || is_help || is_listed) && !changes)
    };
    let missing = TABLE.all().iter().filter(|it| !is_classified(it));
    let missing = Vec::from_iter(missing.map(|it| it.name));
    assert_eq!(missing, [""; 0], "add these to a table in this file");
}

/// Returns the options, users, libraries, roles, slots and voters of each node.
fn state(nodes: &[Node]) -> Vec<String> {
    let of_node = |node: &Node| {
        let queries = ["CONFIG GET *", "ACL LIST", "FUNCTION LIST"];
        let info = node.text(&["CLUSTER", "INFO"]) + &node.text(&["INFO", "clients"]);
        let is_stable = |line: &&str| {
            let names = ["cluster_known_nodes", "cluster_settings_v", "import_lease"];
            names.iter().any(|it| line.starts_with(it)) || line.starts_with("cluster_voters:")
        };
        let info = String::from_iter(info.lines().filter(is_stable));
        // `CLUSTER SLOTS` would change by itself, once the replicas have an offset.
        let members = node.text(&["CLUSTER", "NODES"]);
        let own = members.lines().find(|it| it.contains("myself")).unwrap();
        let own = Vec::from_iter(own.split(' '));
        let role = [&own[2..4], &own[8..]].concat().join(" ");
        queries.map(|it| node.text(&words(it))).concat() + &info + &role
    };
    nodes.iter().map(of_node).collect()
}

/// Sends an edit until the new cluster accepts it.
fn edit(client: &mut Client, request: &str) {
    wait_long(request, || client.text(&words(request)) == "OK");
}

#[test]
fn user_without_the_ordinary_right_changes_nothing_directly_or_through_the_proxy() {
    let nodes = founded(3, &["enable-debug-command yes"]);
    let proxy = ProxyProcess::start(&nodes[0].address(), &[]);
    let mut admin = connect(proxy.port).long_timeout();
    edit(&mut admin, "CONFIG SET hz 11");
    let rights = BTreeSet::from_iter(requests().map(|(right, _)| right));
    for right in &rights {
        edit(
            &mut admin,
            &format!("ACL SETUSER {right} on >pw ~* &* +@all -{right}"),
        );
    }
    let before = state(&nodes);
    for (right, request) in requests() {
        let request = request.replace("$id", &nodes[1].id());
        let request = request.replace("$port", &nodes[1].port.to_string());
        let (mut direct, mut proxied) = (nodes[0].client(), connect(proxy.port));
        for client in [&mut direct, &mut proxied] {
            client.ok(&["AUTH", right, "pw"]);
        }
        let denial = format!("no permissions to run the '{right}' command");
        assert_contains!(direct.text(&words(&request)), &denial);
        let dry_run = nodes[0].text(&words(&format!("ACL DRYRUN {right} {request}")));
        assert_contains!(dry_run, &denial);
        let reply = proxied.text(&words(&request));
        let is_refused = reply.contains("does not forward") || reply.contains("support disabled");
        assert!(reply.contains(&denial) || is_refused, "{request}: {reply}");

        let script = [
            &["EVAL", "return redis.call(unpack(ARGV))", "0"],
            &words(&request)[..],
        ];
        assert!(direct.text(&script.concat()).starts_with('-'), "{request}");
        direct.ok(&["MULTI"]);
        assert!(direct.text(&words(&request)).starts_with('-'), "{request}");
    }
    assert_eq!(state(&nodes), before);

    // The ordinary right is enough through the proxy.
    edit(
        &mut admin,
        "ACL SETUSER tuner on >pw +@all -@admin +config|set",
    );
    admin.ok(&["AUTH", "tuner", "pw"]);
    admin.ok(&words("CONFIG SET hz 12"));
    assert_contains!(nodes[2].text(&words("CONFIG GET hz")), "12");
}

#[test]
fn renamed_command_has_no_other_spelling() {
    let renamed = ["rename-command CONFIG SECRET", "rename-command SCAN \"\""];
    let nodes = founded(3, &renamed);
    let proxy = ProxyProcess::start(&nodes[0].address(), &[]);
    let (mut direct, mut proxied) = (nodes[0].client().long_timeout(), connect(proxy.port));
    edit(&mut proxied, "ACL SETUSER app");
    for request in ["CONFIG SET hz 9", "CLUSTER CONFIG-SET hz 9", "SCAN 0"] {
        assert_contains!(direct.text(&words(request)), "unknown command");
        assert_contains!(proxied.text(&words(request)), "unknown command");
    }
    assert_contains!(direct.text(&["CLUSTERSCAN", "0"]), "rename-command");
    let script = "return redis.call('clusterscan', '0')";
    assert_contains!(direct.text(&["EVAL", script, "0"]), "rename-command");
    direct.ok(&words("SECRET SET CLUSTER hz 9"));
    assert_contains!(nodes[2].text(&words("SECRET GET hz")), "9");
}

#[test]
fn passwords_are_shown_only_to_a_user_that_may_change_them() {
    let users = [
        "masterauth copying",
        "sentinel-requirepass watching",
        "user backup on >pw +config|get",
    ];
    let (nodes, get) = (founded(3, &users), words("CONFIG GET masterauth"));
    assert_contains!(nodes[0].text(&get), "copying");
    let mut backup = nodes[0].client();
    backup.ok(&["AUTH", "backup", "pw"]);
    assert_eq!(backup.text(&get).trim_end(), "masterauth");
    assert!(!backup.text(&words("CONFIG GET *")).contains("watching"));
}

#[test]
fn migrate_to_a_member_needs_the_right_to_the_destination_database() {
    let lines = [
        "cluster-autopilot-replicas 0",
        "cluster-unsharded-databases 1-2",
        "user tenant on >pw ~* +@all db=1",
        "user mover on >pw ~* +@all db=1,2",
    ];
    let nodes = founded(3, &lines);
    let [(mut source, _), (mut target, port)] = ["1", "2"].map(|db| {
        wait_long("the owner of a database", || {
            nodes.iter().find_map(|node| {
                let mut client = node.client().long_timeout();
                client.ok(&["SELECT", db]);
                (client.text(&["MSET", "a", db, "b", db]) == "OK").then_some((client, node.port))
            })
        })
    });
    let migrate = format!("MIGRATE 127.0.0.1 {port} a 2 60000 REPLACE");
    for (user, reply, value) in [("tenant", "NOPERM", "2"), ("mover", "OK", "1")] {
        source.ok(&["AUTH", user, "pw"]);
        assert_contains!(source.text(&words(&migrate)), reply);
        assert_eq!(target.text(&["GET", "a"]), value);
    }
}

#[test]
fn sentinel_port_trusts_no_anonymous_client_before_the_node_has_the_shared_users() {
    let [port, founders @ ..] = [(); 4].map(|()| free_port());
    let lines = format!("sentinel-port {port}\n{}", founding_lines(&founders));
    let _node = start_node_at(founders[0], &[&lines]);
    let reply = connect(port).text(&words("ACL SETUSER mine on >pw +@all"));
    assert_contains!(reply, "NOPERM The data port does not serve clients yet");
}

#[test]
fn anonymous_client_of_the_sentinel_port_has_no_more_rights_than_on_the_data_port() {
    let port = free_port();
    let lines = [
        &*format!("sentinel-port {port}"),
        "user default on nopass ~* +@all -cluster|failover",
    ];
    let _node = Node::start(shoal(), &lines);
    let reply = connect(port).text(&words("SENTINEL FAILOVER mymaster"));
    assert_contains!(
        reply,
        "NOPERM The data port allows its default user no failover"
    );
}
