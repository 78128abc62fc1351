//! Compares the propagation of random stream commands with the AOF that Redis writes.
//!
//! Commands of other data types are propagated verbatim, apart from a few exceptions that have
//! their own tests.

use rand_core::SeedableRng;
use rand_pcg::Pcg64Mcg;
use shoal_keyspace::Propagation;
use shoal_testkit::differential::{
    Family, Redis, commands, is_of_7_0, random_command, seed, show, unix_millis,
};

use crate::common::{Node, split};
use crate::compare::node;
use crate::streams;

type Command = Vec<Vec<u8>>;

#[test]
#[ignore = "needs redis-server"]
fn stream_propagation_matches_redis_aof() {
    let family = streams::family();
    let own: &[(&str, &str)] = &[("appendonly", "yes"), ("appendfsync", "no")];
    let options = [family.options, own].concat();
    let mut redis = Redis::start(&options);
    let (mut node, mut rng) = (node(family), Pcg64Mcg::seed_from_u64(seed()));
    let old = is_of_7_0();
    let (mut sent, mut got) = (Vec::new(), Vec::new());
    for _ in 0..commands() {
        let args = comparable_command(&mut rng, family, old);
        let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
        redis.call(&args);
        node.run(&args, unix_millis());
        let propagated = propagated(&node, &args);
        sent.extend(core::iter::repeat_n(show(&args), propagated.len()));
        got.extend(propagated);
    }
    let path = redis.server.file("appendonlydir/appendonly.aof.1.incr.aof");
    let want = commands_of(&std::fs::read(path).unwrap());
    for (nth, (want, got)) in want.iter().zip(&got).enumerate() {
        let shown =
            |command: &Command| show(&command.iter().map(|arg| &arg[..]).collect::<Vec<_>>());
        assert_eq!(shown(want), shown(got), "{}, seed {}", sent[nth], seed());
    }
    assert_eq!(want.len(), got.len());
    assert!(got.len() > commands() / 10, "only {}", got.len());
}

/// Returns a random command. If `old` is set, the server is Redis 7.0, which creates consumers at a
/// different point. Commands whose propagation depends on that are then skipped.
fn comparable_command(rng: &mut Pcg64Mcg, family: Family, old: bool) -> Command {
    const OF_CONSUMERS: [&[u8]; 3] = [b"NOACK", b"CREATECONSUMER", b"DELCONSUMER"];
    let differs = |arg: &Vec<u8>| old && OF_CONSUMERS.contains(&arg.as_slice());
    loop {
        let command = random_command(rng, family);
        if !command.iter().any(differs) {
            return command;
        }
    }
}

/// Returns the normalized commands that the keyspace propagated for `args`.
fn propagated(node: &Node, args: &[&[u8]]) -> Vec<Command> {
    let effects = &node.effects;
    let commands = match &effects.propagation {
        _ if effects.dirty == 0 => Vec::new(),
        Propagation::Nothing => Vec::new(),
        Propagation::Verbatim => vec![args.iter().map(|arg| arg.to_vec()).collect()],
        Propagation::Instead(commands) => commands.clone(),
    };
    // Redis 7.0 and 7.2 propagate `XGROUP SETID` only for `XREADGROUP` with `NOACK`. For other
    // reads, leave Shoal's `XGROUP` commands out of the comparison.
    let claims = args[0] == b"XREADGROUP" && !args.contains(&&b"NOACK"[..]);
    let commands = commands
        .into_iter()
        .filter(|command| !(makes_consumer(command) || claims && command[0] == b"XGROUP"));
    commands.map(normalized).collect()
}

/// Returns the normalized commands in an AOF, without SELECT, MULTI, EXEC and CREATECONSUMER.
fn commands_of(file: &[u8]) -> Vec<Command> {
    let is_compared = |command: &Command| {
        !matches!(&command[0][..], b"SELECT" | b"MULTI" | b"EXEC") && !makes_consumer(command)
    };
    let commands = split(file).into_iter().filter(is_compared);
    commands.map(normalized).collect()
}

/// Returns whether `command` is XGROUP CREATECONSUMER. These are not compared, because Redis omits
/// some, which lets its replicas diverge, whereas Shoal propagates all.
fn makes_consumer(command: &Command) -> bool {
    let token = command.get(1);
    token.is_some_and(|token| token.eq_ignore_ascii_case(b"CREATECONSUMER"))
}

/// Blanks out the arguments that may differ between the servers: a `TIME` that is the current time,
/// and the `ENTRIESREAD` of a group, which Redis 7 miscounts and does not cap.
fn normalized(mut command: Command) -> Command {
    for at in 1..command.len() {
        if command[at - 1] == b"ENTRIESREAD" {
            command[at].clear();
        }
        let recent = command[at].len() == 13 && command[at].starts_with(b"1");
        if recent && command[at - 1] == b"TIME" {
            command[at] = b"now".to_vec();
        }
    }
    command
}
