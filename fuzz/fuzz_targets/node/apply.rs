//! Fuzzes `shoal apply` with arbitrary files, against three nodes that only store what they are told.
//!
//! The input is the file. The value `hidden` stands for a secret.
#![no_main]

use std::time::Duration;

use bytes::BytesMut;
use libfuzzer_sys::fuzz_target;
use shoal_acl::{Policy, Users};
use shoal_config::{Config, Host, quote};
use shoal_lifecycle::{
    Action, Address, Catalog, ConfigFile, Error, Frame, Instant, Operation, Plan, Request, Target,
};
use shoal_resp::{Decoder, Limits};

const BASE_PORT: u16 = 7000;
const OWN_LINES: &[u8] = b"cluster-enabled yes\ncluster-managed yes\ncluster-name orders\n\
    cluster-autopilot yes\ncluster-autopilot-shards 1\nappendonly yes\n";
/// The time within which an operation must end, given a timeout of one second.
const DURATION_MAX: Duration = Duration::from_secs(120);

fuzz_target!(|text: &[u8]| {
    let Ok(file) = ConfigFile::parse_part(b"file", text, &mut NoFiles, Catalog::default()) else {
        return;
    };
    let (target, mut nodes) = (Target::new(file), Nodes::new());
    let (plan, result) = nodes.apply(&target);
    if target
        .file
        .value("masterauth")
        .is_some_and(|it| it == b"hidden")
    {
        let mut steps = plan.steps.iter().map(ToString::to_string);
        assert!(!steps.any(|it| it.starts_with("Set masterauth to hidden")));
    }
    match result {
        Ok(()) => assert_eq!(nodes.apply(&target).0.steps, [], "a second run has work"),
        Err(error) => assert!(
            !matches!(error, Error::Failed(_)),
            "no convergence: {error}"
        ),
    }
});

struct NoFiles;

impl Host for NoFiles {
    fn read(&mut self, _: &[u8]) -> Result<Vec<u8>, String> {
        Err("no such file".into())
    }

    fn change_dir(&mut self, path: &[u8]) -> Result<Vec<u8>, String> {
        Ok(path.into())
    }
}

struct Nodes {
    configs: [Config; 3],
    users: Users,
    shared: Vec<String>,
    changes: usize,
}

impl Nodes {
    fn new() -> Self {
        let mut config = Config::new();
        config.load(None, OWN_LINES, &mut NoFiles).unwrap();
        Self {
            configs: [config.clone(), config.clone(), config],
            users: Users::new(Policy::default()),
            shared: Vec::new(),
            changes: 0,
        }
    }

    fn apply(&mut self, target: &Target) -> (Plan, Result<(), Error>) {
        let mut config = shoal_lifecycle::Config::default();
        config.timeout = Duration::from_secs(1);
        let member = Address::new("127.0.0.1", BASE_PORT);
        let mut operation = Operation::apply(member, target.clone(), config);
        let (mut now, mut plan, changes) = (Instant::ORIGIN, Plan::default(), self.changes);
        loop {
            match operation.poll(now) {
                Action::Send(requests) => {
                    let responses = requests.iter().map(|it| Ok(self.respond(it)));
                    operation.handle_responses(responses.collect());
                }
                Action::Sleep(until) => now = until,
                Action::Confirm(shown) => {
                    assert_eq!(self.changes, changes, "a change preceded the plan");
                    plan = shown;
                }
                Action::Finished(result) => return (plan, result),
                _ => {}
            }
            assert!(now.since(Instant::ORIGIN) < DURATION_MAX);
        }
    }

    fn respond(&mut self, request: &Request) -> Vec<Frame> {
        let me = usize::from(request.address().port - BASE_PORT);
        let (mut decoder, mut input) = (
            Decoder::new(Limits::default()),
            BytesMut::from(request.bytes()),
        );
        let commands = std::iter::from_fn(|| decoder.decode(&mut input).unwrap());
        let execute = |command: Frame| {
            let args = command.as_items().unwrap().iter();
            self.execute(me, &Vec::from_iter(args.map(|it| it.as_bytes().unwrap())))
        };
        commands.map(execute).collect()
    }

    fn execute(&mut self, me: usize, args: &[&[u8]]) -> Frame {
        match *args {
            [b"CLUSTER", b"NODES"] => Frame::bulk(view(me)),
            [b"CLUSTER", b"INFO"] => Frame::bulk("cluster_state:ok\ncluster_settings_version:1"),
            [b"INFO", ..] => Frame::bulk(format!(
                "master_link_status:up\nsettings_shared_options:{}",
                self.shared.join(",")
            )),
            [b"CONFIG", b"GET", ref names @ ..] => {
                let pairs = self.configs[me].get(names).into_iter();
                Frame::array(
                    pairs
                        .flat_map(|(name, value)| [name, value])
                        .map(Frame::bulk),
                )
            }
            [b"ACL", b"LIST"] => Frame::array(
                (self.users.iter()).map(|it| Frame::bulk(it.line(self.users.policy()))),
            ),
            [b"ACL", b"SETUSER", name, ref rules @ ..] => {
                self.changes += 1;
                self.users.set(name, rules).unwrap();
                Frame::bulk("OK")
            }
            [b"CONFIG", b"SET", name, value] => self.set(me..me + 1, name, value),
            [b"CLUSTER", b"CONFIG-SET", name, value] => {
                self.shared.push(String::from_utf8_lossy(name).into());
                self.set(0..3, name, value)
            }
            _ => Frame::error("ERR unknown command"),
        }
    }

    /// Sets an option with `CONFIG SET`, or as a line of a file if only the voters can change it.
    fn set(&mut self, nodes: std::ops::Range<usize>, name: &[u8], value: &[u8]) -> Frame {
        self.changes += 1;
        for config in &mut self.configs[nodes] {
            let mut line = [name, b" "].concat();
            quote(value, &mut line);
            if config.update(&[(name, value)], Default::default()).is_err()
                && config.load(None, &line, &mut NoFiles).is_err()
            {
                return Frame::error("ERR invalid value");
            }
        }
        let config = &self.configs[0];
        self.users.set_policy(Policy {
            open_channels: config.get(&[b"acl-pubsub-default"])[0].1 == b"allchannels",
            as_7_0: config.get(&[b"encoding-version"])[0].1 == b"7.0",
        });
        Frame::bulk("OK")
    }
}

/// Returns the reply to `CLUSTER NODES` in a cluster of one primary and two replicas.
fn view(me: usize) -> String {
    let line = |node: usize| {
        let (port, myself) = (
            usize::from(BASE_PORT) + node,
            if node == me { "myself," } else { "" },
        );
        let (role, slots) = match node {
            0 => ("master -".into(), " 0-16383"),
            _ => (format!("slave {:040x}", 1), ""),
        };
        format!(
            "{:040x} 127.0.0.1:{port}@1{port} {myself}{role} 0 0 1 connected{slots}\n",
            node + 1
        )
    };
    (0..3).map(line).collect()
}
