//! Clusters with `cluster-managed yes`.

mod login;
mod turning_off;

mod founding;
mod unsharded_start;

// document

mod distribution;

mod lock;

mod autopilot;
mod broken_machine;
mod comparison;
mod confirmation;
mod conversion;
mod damage;
mod database_limit;
mod durability;
mod full;
mod health;
mod lost_data;
mod memory;
mod one_server;
mod thaw;

mod races;

mod forgotten_replica;

mod fault_runs;

use core::time::Duration;

use shoal_observer::Info;
use shoal_resp::{Decoder, Frame, Limits};
use shoal_sim::{Connection, HostId, Options, World};

pub const SECRET: &str = "0123456789abcdef0123456789abcdef";

/// Returns the options of `nodes` managed nodes that also have `lines`.
pub fn options(nodes: u32, lines: &str) -> Options {
    let conf = format!(
        "cluster-name orders\ncluster-auth require\ncluster-auth-secret {SECRET}\n\
         cluster-managed yes\n{lines}"
    );
    Options {
        nodes,
        conf,
        ..Options::default()
    }
}

/// Returns a managed cluster of `shards` shards, whose first three nodes are voters.
pub fn cluster(seed: u64, nodes: u32, shards: u16, lines: &str) -> World {
    let mut world = World::preconfigured(seed, options(nodes, lines), shards).unwrap();
    let limit = Duration::from_secs(30);
    world.run_until(limit, World::is_fully_healthy).unwrap();
    world.add_voters(&world.hosts()[..3]).unwrap();
    world.run_for(Duration::from_secs(2)).unwrap();
    world
}

/// Returns `machines` stopped machines that have `lines`, and the seed `nodes`, which resolves to the
/// first `started` of them. The first three are the founders `node-0`, `node-1` and `node-2`.
pub fn unfounded(seed: u64, machines: u32, started: usize, lines: &str) -> World {
    let lines = format!("cluster-seeds nodes\ncluster-founders node-0 node-1 node-2\n{lines}");
    let mut world = World::stopped(seed, options(machines, &lines));
    let hosts = world.hosts();
    for host in &hosts {
        world.set_dns(&format!("node-{}", host.0), &[*host]);
    }
    world.set_dns("nodes", &hosts[..started]);
    world
}

/// Starts the first `started` machines of [`unfounded`], and waits for the cluster that they found.
pub fn founded(seed: u64, machines: u32, started: usize, lines: &str) -> World {
    let mut world = unfounded(seed, machines, started, lines);
    for host in &world.hosts()[..started] {
        world.restart(*host).unwrap();
    }
    await_founded(&mut world);
    world
}

/// Waits until the first layout is complete, and all running nodes serve clients.
pub fn await_founded(world: &mut World) {
    let is_ready = |world: &mut World, host| {
        !world.is_running(host)
            || field(world, host, "cluster_membership").is_some_and(|it| it == "member")
                && field(world, host, "cluster_membership_detail").is_none()
                && field(world, host, "cluster_refusing_clients").is_none()
                && world.is_in_sync(host)
                && knows_all_roles(world, host)
    };
    wait_for(world, "the first layout", |world| {
        world.is_healthy() && world.hosts().into_iter().all(|host| is_ready(world, host))
    });
}

/// Returns whether `host` lists each running node with the role that the node has.
fn knows_all_roles(world: &World, host: HostId) -> bool {
    let mut nodes = world.hosts().into_iter().filter_map(|it| world.gossip(it));
    nodes.all(|node| {
        let listed = world.gossip(host).and_then(|it| it.node(&node.my_id()));
        listed.is_some_and(|it| it.primary == node.myself().primary)
    })
}

/// Advances time until `is_met`, for at most two minutes. A failure shows each node's `CLUSTER INFO`.
pub fn wait_for(world: &mut World, what: &str, mut is_met: impl FnMut(&mut World) -> bool) {
    let deadline = world.elapsed() + Duration::from_secs(120);
    while !is_met(world) {
        if world.elapsed() > deadline {
            let mut infos = String::new();
            for host in world.hosts() {
                let info = world.connect_internal(host);
                let info = info.map(|it| text_on(world, it, &["CLUSTER", "INFO"]));
                infos += &format!("\n{host:?}: {}", info.unwrap_or_default());
            }
            panic!("seed {}: timed out waiting for {what}{infos}", world.seed());
        }
        world.run_for(Duration::from_millis(100)).unwrap();
    }
}

/// Sends a command, and advances time until its reply. Returns `None` if the connection closes.
pub fn ask_on(world: &mut World, connection: Connection, args: &[&str]) -> Option<Frame> {
    let mut input = shoal_resp::BytesMut::from(&world.request(connection, args)[..]);
    let mut decoder = Decoder::new(Limits::default());
    for _ in 0..6000 {
        input.extend(world.receive(connection));
        match decoder.decode(&mut input).unwrap() {
            None if world.is_connected(connection) => {}
            reply => return reply,
        }
        world.run_for(Duration::from_millis(10)).unwrap();
    }
    panic!("no reply to {args:?}")
}

/// Like [`ask_on`], but returns the reply as text. Errors start with `-`.
pub fn text_on(world: &mut World, connection: Connection, args: &[&str]) -> String {
    let reply = ask_on(world, connection, args);
    reply.map_or("(closed)".into(), |it| shoal_testkit::text_of(&it))
}

/// Sends a command as the default user on a new connection, and returns the reply as text.
pub fn text(world: &mut World, host: HostId, args: &[&str]) -> String {
    let connection = world.connect(host).unwrap();
    let reply = text_on(world, connection, args);
    world.disconnect(connection);
    reply
}

/// Returns a field of `CLUSTER INFO`, even while the node refuses clients.
pub fn field(world: &mut World, host: HostId, name: &str) -> Option<String> {
    let connection = world.connect_internal(host)?;
    let reply = ask_on(world, connection, &["CLUSTER", "INFO"]);
    world.disconnect(connection);
    Info::from(&reply?).get(name).map(Into::into)
}
