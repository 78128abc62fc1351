//! Fuzzes the Sentinel ports of a shard of three voters with commands and faults.
//!
//! - Every command gets exactly one reply, and all output is valid RESP.
//! - No command stops a node, or changes the keys, the users or the clients of its data port.
//! - Without a fault, the primary changes only after `SENTINEL FAILOVER` has replied `OK`.
//! - Once the faults end, every port names the real primary, its replicas and the other voters.
//!
//! Each line is a step:
//!
//! | Line | Meaning |
//! | --- | --- |
//! | `c` node commands | A new client sends commands, which `;` separates. |
//! | `t` n | n + 1 times 200 ms pass. |
//! | `k` node, `r` node | Crash or restart a node. |
//! | `i` node, `h` | Isolate a node, or heal the network. |
#![no_main]

#[path = "../shared/fake_stacks.rs"]
mod fake_stacks;

use std::time::Duration;

use libfuzzer_sys::fuzz_target;
use shoal_resp::{BytesMut, Decoder, Frame, Limits};
use shoal_sim::{ArchiveProcess, Connection, HostId, Loss, Options, World};

const HOSTS: [HostId; 3] = [HostId(0), HostId(1), HostId(2)];
const CONF: &str = "sentinel-port 26379\ndatabases 1\nappendonly yes\nappendfsync always\n";
const LINES_MAX: usize = 40;
const COMMANDS_MAX: usize = 10;
const RECOVERY_TIME: Duration = Duration::from_secs(60);

struct Shard {
    world: World,
    /// A client of each data port.
    bystanders: [Connection; 3],
    /// Whether a command may have locked other clients out of each Sentinel port.
    has_changed_users: [bool; 3],
    may_fail_over: bool,
}

fuzz_target!(|data: &[u8]| {
    let mut shard = Shard::new();
    let state_of = |world: &mut World| {
        HOSTS.map(|host| (world.digest_of(host), world.command(host, &["ACL", "LIST"])))
    };
    let before = state_of(&mut shard.world);
    for line in data.split(|it| *it == b'\n').take(LINES_MAX) {
        shard.step(line);
    }
    shard.recover();
    assert_eq!(state_of(&mut shard.world), before);
    shard.check_topology();
});

impl Shard {
    fn new() -> Self {
        let options = Options {
            nodes: 3,
            node_timeout: Duration::from_millis(500),
            conf: format!("{CONF}repl-diskless-sync-delay 0\n"),
            ..Options::default()
        };
        let mut world = World::preconfigured(0, options, 1).unwrap();
        (world.run_until(RECOVERY_TIME, World::is_fully_healthy)).unwrap();
        world.add_voters(&HOSTS).unwrap();
        world.command(HOSTS[0], &["SET", "key", "value"]);
        world.run_for(Duration::from_millis(1500)).unwrap();
        Self {
            bystanders: HOSTS.map(|host| world.connect(host).unwrap()),
            world,
            has_changed_users: [false; 3],
            may_fail_over: false,
        }
    }

    fn step(&mut self, line: &[u8]) {
        let digit = line.get(1).map_or(0, |it| it.wrapping_sub(b'0') % 10);
        let (host, world) = (HOSTS[usize::from(digit % 3)], &mut self.world);
        self.may_fail_over |= matches!(line, [b'k' | b'i', ..]);
        match line {
            [b'c', _, commands @ ..] => self.run_client(host, commands),
            [b't', ..] => {
                let time = Duration::from_millis(200) * (u32::from(digit) + 1);
                world.run_for(time).unwrap();
            }
            [b'k', ..] => world.crash(host, Loss::Nothing),
            [b'r', ..] if !world.is_running(host) => {
                world.restart(host).unwrap();
                self.bystanders[host.0 as usize] = world.connect(host).unwrap();
            }
            [b'i', ..] => world.network_mut().isolate(host, HOSTS),
            [b'h', ..] => world.network_mut().heal(),
            _ => {}
        }
    }

    fn run_client(&mut self, host: HostId, commands: &[u8]) {
        let Some(client) = self.world.connect_sentinel(host) else {
            return assert!(!self.world.is_running(host));
        };
        let (index, mut has_one_reply) = (host.0 as usize, true);
        let had_bystander = self.world.is_connected(self.bystanders[index]);
        for command in commands.split(|it| *it == b';').take(COMMANDS_MAX) {
            let args = Vec::from_iter(command.trim_ascii().split(|it| *it == b' '));
            let text = String::from_utf8_lossy(command.trim_ascii()).to_ascii_uppercase();
            has_one_reply &= !text.contains("SUBSCRIBE") && !text.starts_with("CLIENT REPLY");
            self.has_changed_users[index] |= text.starts_with("ACL SETUSER");
            let replies = self.call(client, &args);
            let is_open = self.world.is_connected(client);
            let is_answered = replies.len() == 1 || !has_one_reply || !is_open;
            assert!(is_answered, "{text}: {replies:?}");
            let is_refused = replies.first().is_some_and(|it| it.as_error().is_some());
            self.may_fail_over |= text.starts_with("SENTINEL FAILOVER") && !is_refused;
        }
        self.world.disconnect(client);
        assert!(self.world.is_running(host));
        let has_bystander = self.world.is_connected(self.bystanders[index]);
        // A change of role closes the clients of the data port.
        assert!(has_bystander == had_bystander || self.may_fail_over);
    }

    fn call(&mut self, client: Connection, args: &[impl AsRef<[u8]>]) -> Vec<Frame> {
        let mut output = BytesMut::from(&self.world.request(client, args)[..]);
        self.world.run_for(Duration::from_millis(10)).unwrap();
        output.extend(self.world.receive(client));
        let mut decoder = Decoder::new(Limits::default());
        let mut frames = Vec::new();
        while !output.is_empty() {
            frames.push(decoder.decode(&mut output).unwrap().expect("a whole reply"));
        }
        frames
    }

    fn recover(&mut self) {
        for line in ["h", "r0", "r1", "r2"] {
            self.step(line.as_bytes());
        }
        // A requested failover ends or times out within five seconds.
        let pause = if self.may_fail_over { 6 } else { 1 };
        self.world.run_for(Duration::from_secs(pause)).unwrap();
        (self.world.run_until(RECOVERY_TIME, World::is_fully_healthy)).unwrap();
        self.world.run_for(Duration::from_secs(2)).unwrap();
    }

    fn check_topology(&mut self) {
        let primary = self.world.owner_of(b"key").unwrap();
        assert!(self.may_fail_over || primary == HOSTS[0]);
        let address = ArchiveProcess::address(primary);
        let address = [address.host, address.port.to_string()].map(Frame::bulk);
        for host in HOSTS {
            if self.has_changed_users[host.0 as usize] {
                continue;
            }
            let client = self.world.connect_sentinel(host).unwrap();
            let mut ask = |name| self.call(client, &["SENTINEL", name, "mymaster"]).remove(0);
            assert_eq!(ask("GET-MASTER-ADDR-BY-NAME").as_items().unwrap(), address);
            assert!(ask("CKQUORUM").as_bytes().unwrap().starts_with(b"OK 3 "));
            for (list, flags, absent) in [
                ("REPLICAS", "slave", primary),
                ("SENTINELS", "sentinel", host),
            ] {
                let others = HOSTS.iter().filter(|it| **it != absent);
                let expected = Vec::from_iter(others.map(|it| format!("{it} {flags}")));
                assert_eq!(describe(&ask(list)), expected, "{list} of {host}");
            }
        }
    }
}

/// Returns the address and the flags of each instance in a list, in sorted order.
fn describe(list: &Frame) -> Vec<String> {
    let instances = list.as_items().unwrap().iter().map(|instance| {
        let fields = instance.as_items().unwrap().chunks(2);
        let shown = fields.filter(|it| matches!(it[0].as_bytes(), Some(b"ip" | b"flags")));
        let values = shown.map(|it| String::from_utf8_lossy(it[1].as_bytes().unwrap()));
        Vec::from_iter(values).join(" ")
    });
    let mut instances = Vec::from_iter(instances);
    instances.sort();
    instances
}
