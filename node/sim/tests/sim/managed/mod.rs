//! Clusters with `cluster-managed yes`.

mod login;

// founding

// document

// distribution

mod lock;

// autopilot

// runs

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
