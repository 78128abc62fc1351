//! Tests that a command accesses only the keys that its key specs declare.
//!
//! ACLs, slot routing and tracking rely on the key specs, whereas a handler parses its arguments
//! itself. The test runs every keyspace command with random requests, including reordered and
//! repeated options and keys that resemble options, and records the keys that are looked up.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_resp::{Args, ReplyWriter, Version};
use shoal_slots::UnixMillis;

use super::{
    ArgFlags, ArgKind, ArgSpec, BeginSearch, CommandSpec, FindKeys, Group, Handler, KeySpec,
    commands,
};
use crate::blocking::Blocking;
use crate::ctx::Ctx;
use crate::effects::Effects;
use crate::keyspace::{Keyspace, KeyspaceConfig};

/// Number of random requests per command.
const REQUESTS: usize = 400;

/// The strings that requests use as keys, members, groups and other names. Many are also option
/// keywords, to catch a handler or key spec that confuses the two.
const NAMES: [&str; 12] = [
    "a",
    "b",
    "STORE",
    "storedist",
    "streams",
    "keys",
    "get",
    "limit",
    "count",
    "group",
    "block",
    "1",
];

thread_local! {
    static LOOKED_UP: RefCell<BTreeSet<Vec<u8>>> = const { RefCell::new(BTreeSet::new()) };
}

/// Records a key lookup.
pub(crate) fn note(key: &[u8]) {
    LOOKED_UP.with_borrow_mut(|keys| keys.insert(key.to_vec()));
}

struct RequestGenerator(Pcg64Mcg);

impl RequestGenerator {
    fn below(&mut self, count: usize) -> usize {
        self.0.next_u32() as usize % count
    }

    fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }

    fn pick(&mut self, tokens: &[&str]) -> String {
        tokens[self.below(tokens.len())].to_owned()
    }

    /// Generates a random request for a command. The leading positional arguments keep their order.
    /// The remaining arguments are sometimes swapped or repeated.
    fn request(&mut self, spec: &CommandSpec) -> Vec<String> {
        let mut tokens: Vec<String> = spec.name.split('|').map(str::to_owned).collect();
        let positional =
            |arg: &&ArgSpec| arg.token.is_none() && !arg.flags.contains(ArgFlags::OPTIONAL);
        let fixed = spec.arguments.iter().take_while(positional).count();
        let (positional, others) = spec.arguments.split_at(fixed);
        for arg in positional {
            self.argument(arg, &mut tokens);
        }
        let mut others: Vec<&ArgSpec> = others.iter().collect();
        if !others.is_empty() {
            if self.one_in(3) {
                let (one, other) = (self.below(others.len()), self.below(others.len()));
                others.swap(one, other);
            }
            if self.one_in(3) {
                let again = others[self.below(others.len())];
                others.insert(self.below(others.len()), again);
            }
        }
        for arg in others {
            self.argument(arg, &mut tokens);
        }
        tokens
    }

    fn argument(&mut self, arg: &ArgSpec, tokens: &mut Vec<String>) {
        if arg.flags.contains(ArgFlags::OPTIONAL) && self.one_in(2) {
            return;
        }
        let times = if arg.flags.contains(ArgFlags::MULTIPLE) {
            1 + self.below(2)
        } else {
            1
        };
        for time in 0..times {
            if time == 0 || arg.flags.contains(ArgFlags::MULTIPLE_TOKEN) {
                tokens.extend(arg.token.map(str::to_owned));
            }
            match arg.kind {
                ArgKind::PureToken => {}
                ArgKind::OneOf => {
                    let chosen = self.below(arg.arguments.len());
                    self.argument(&arg.arguments[chosen], tokens);
                }
                ArgKind::Block => {
                    for part in arg.arguments {
                        self.argument(part, tokens);
                    }
                }
                ArgKind::Integer | ArgKind::Double | ArgKind::UnixTime => {
                    tokens.push(self.pick(&["1", "1", "2", "0"]));
                }
                ArgKind::String if self.one_in(3) => {
                    tokens.push(self.pick(&["0", ">", "0-0", "1"]))
                }
                ArgKind::String | ArgKind::Key | ArgKind::Pattern => tokens.push(self.pick(&NAMES)),
            }
        }
    }
}

/// Resets every key to a value of the type that the commands of `group` expect.
fn fill(keyspace: &mut Keyspace, group: Group) {
    keyspace.flush(None);
    for key in NAMES {
        let command = match group {
            Group::Hash => format!("hset {key} a 1 b 2"),
            Group::Set => format!("sadd {key} a b 1"),
            Group::SortedSet | Group::Geo => format!("geoadd {key} 1 1 a 1 1 b"),
            Group::Stream => format!("xgroup create {key} group 0 mkstream"),
            Group::HyperLogLog => format!("pfadd {key} a b"),
            Group::List | Group::Generic => format!("rpush {key} 1 2"),
            _ => format!("set {key} 1"),
        };
        let reply = run(keyspace, &command.split(' ').collect::<Vec<_>>());
        assert_ne!(reply.first(), Some(&b'-'), "{command}");
    }
}

fn run(keyspace: &mut Keyspace, tokens: &[&str]) -> Vec<u8> {
    let tokens: Vec<&[u8]> = tokens.iter().map(|token| token.as_bytes()).collect();
    let args = Args::from_slices(&tokens);
    let mut reply = Vec::new();
    if let Ok(spec) = super::resolve(args)
        && let Handler::Keyspace(handler) = spec.handler
    {
        handler(&mut Ctx {
            keyspace,
            args,
            reply: ReplyWriter::new(&mut reply, Version::Resp2),
            db: 0,
            slot: None,
            hash: None,
            now: UnixMillis(1_800_000_000_000),
            from_primary: false,
            all_keys: false,
            blocking: Blocking::Forbidden,
            effects: &mut Effects::new(true),
        });
    }
    reply
}

/// Returns all keyspace commands, including subcommands.
fn all_commands() -> impl Iterator<Item = &'static CommandSpec> {
    let own = |spec: &'static CommandSpec| std::iter::once(spec).chain(spec.subcommands);
    let runs = |spec: &&CommandSpec| matches!(spec.handler, Handler::Keyspace(_));
    commands().flat_map(own).filter(runs)
}

/// Returns `true` if a command has a single key at a fixed index.
fn has_fixed_key(spec: &CommandSpec) -> bool {
    matches!(
        spec.key_specs,
        [KeySpec {
            begin: BeginSearch::Index(_),
            find: FindKeys::Range { last: 0, .. },
            ..
        }]
    )
}

#[test]
fn commands_access_only_keys_declared_by_key_specs() {
    let mut keyspace = Keyspace::new(KeyspaceConfig::standalone(2), 7);
    let mut generator = RequestGenerator(Pcg64Mcg::seed_from_u64(48));
    let (mut undeclared, mut never_succeeded) = (BTreeMap::new(), Vec::new());
    for spec in all_commands() {
        let mut successes = 0;
        for number in 0..REQUESTS {
            if number % 20 == 0 {
                fill(&mut keyspace, spec.group);
            }
            let request = generator.request(spec);
            let tokens: Vec<&str> = request.iter().map(String::as_str).collect();
            LOOKED_UP.take();
            let reply = run(&mut keyspace, &tokens);
            let used = LOOKED_UP.take();
            successes += usize::from(!reply.is_empty() && reply[0] != b'-');
            let bytes: Vec<&[u8]> = tokens.iter().map(|token| token.as_bytes()).collect();
            let keys = spec.keys(Args::from_slices(&bytes));
            let declared: BTreeSet<_> = keys.map(|found| found.key.to_vec()).collect();
            // `RANDOMKEY` is exempt, because it looks up keys but has no key arguments.
            if !used.is_subset(&declared) && spec.name != "randomkey" {
                undeclared
                    .entry(spec.name)
                    .or_insert_with(|| request.join(" "));
            }
        }
        if successes == 0 && !has_fixed_key(spec) {
            never_succeeded.push(spec.name);
        }
    }
    assert_eq!(undeclared, BTreeMap::new());
    // Require each command to succeed at least once. A command that always failed may never have
    // looked up its keys, so the check above would prove nothing. Commands with a single key at a
    // fixed position are exempt.
    assert_eq!(never_succeeded, [""; 0]);
}
