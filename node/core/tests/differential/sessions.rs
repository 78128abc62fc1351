//! Sends the same random commands over one connection to Shoal and to Valkey, and compares the
//! replies. The commands include `SELECT`, transactions and scripts.

use std::io::Cursor;
use std::path::Path;
use std::time::{Duration, Instant};

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_core::ClientId;
use shoal_keyspace::command::resolve;
use shoal_resp::Args;
use shoal_slots::Slot;
use shoal_testkit::differential::{
    Family, Redis, commands, conditions, fields, frame, pick, random_command, same_reply, seed,
    show, unix_millis,
};
use shoal_testkit::{Connection, VALKEY_9, request};

use crate::support::{Rig, whole_cluster};

const DATABASES: &str = "4";
/// Templates of transaction and cross-database commands, which are mixed into the random commands
/// for each data type. `d` is replaced by a valid database index, and `d?` by an invalid one.
const SESSION_COMMANDS: &[&str] = &[
    "SELECT d",
    "SELECT d",
    "SELECT d?",
    "MULTI",
    "MULTI",
    "EXEC",
    "EXEC",
    "EXEC",
    "EXEC",
    "DISCARD",
    "WATCH K",
    "UNWATCH",
    "MOVE K d",
    "MOVE K d",
    "MOVE K d?",
    "COPY K K DB d",
    "COPY K K DB d REPLACE",
    "COPY K K REPLACE DB d?",
    "SWAPDB d d",
    "KEYS *",
    "SCAN 0 COUNT 1000",
    "FLUSHDB",
    "PING",
];
/// A script that executes its arguments as a command. It has no spaces, which separate arguments.
const SCRIPT: &[u8] = b"return(redis.pcall(unpack(ARGV)))";

/// The data plane under test, with a clock that follows real time as Valkey's does.
struct Ours {
    rig: Rig,
    client: ClientId,
    begun: Instant,
    spent: Duration,
}

impl Ours {
    fn new(mut rig: Rig) -> Self {
        rig.now.unix_micros = unix_millis().cast_unsigned() * 1000;
        Self {
            client: rig.client(),
            rig,
            begun: Instant::now(),
            spent: Duration::ZERO,
        }
    }

    fn call(&mut self, args: &[&[u8]]) -> Vec<u8> {
        let spent = self.begun.elapsed();
        self.rig.advance(spent - self.spent);
        self.spent = spent;
        self.rig
            .plane
            .handle_input(self.rig.now, self.client, &request(args));
        self.rig.drain();
        self.rig.read_bytes(self.client)
    }
}

fn random_request(rng: &mut Pcg64Mcg, family: Family, cluster: bool) -> Vec<Vec<u8>> {
    let session_commands = Family {
        token: |rng, token| match token {
            "d" => Some((rng.next_u32() % 4).to_string().into()),
            "d?" => Some(pick(rng, &["4", "-1", "x", "99999999999", ""]).into()),
            _ => None,
        },
        ..Family::new(SESSION_COMMANDS)
    };
    let from = if rng.next_u32().is_multiple_of(8) {
        session_commands
    } else {
        family
    };
    let mut words = random_command(rng, from);
    if cluster {
        // Add a hash tag, so that most keys are in one slot.
        for word in &mut words {
            if word.len() == 2 && word[0] == b'k' && word[1].is_ascii_digit() {
                word.splice(..0, *b"{t}");
            }
        }
    }
    words
}

/// Returns `true` if a command is not allowed in scripts or changes the connection's state.
fn is_unscriptable(words: &[Vec<u8>]) -> bool {
    let names: [&[u8]; 8] = [
        b"SELECT", b"MULTI", b"EXEC", b"DISCARD", b"WATCH", b"UNWATCH", b"SWAPDB", b"PING",
    ];
    words.len() < 2 || names.contains(&&words[0][..])
}

fn is_cross_slot(words: &[Vec<u8>]) -> bool {
    let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
    let args = Args::from_slices(&words);
    resolve(args).is_ok_and(|spec| {
        let mut slots = spec.keys(args).map(|position| Slot::of_key(position.key));
        // Valkey 9.1.2 does not check the slots of `MSETEX` keys. Treat that command as cross-slot
        // unless all its keys are in the slot of the usual hash tag, `{t}`.
        let usual = (words[0] == b"MSETEX").then(|| Slot::of_key(b"t"));
        let first = usual.or_else(|| slots.next());
        slots.any(|slot| Some(slot) != first)
    })
}

fn same(family: Family, args: &[&[u8]], theirs: &[u8], ours: &[u8]) -> bool {
    theirs == ours
        || (family.same)(args, theirs, ours).unwrap_or_else(|| same_reply(args, theirs, ours))
}

/// Splits an `EXEC` reply into its elements. Returns `None` for an error or a null reply.
fn replies_in(reply: &[u8]) -> Option<Vec<Vec<u8>>> {
    frame(reply).as_items()?;
    let at = reply.iter().position(|byte| *byte == b'\n')?;
    let mut elements = Connection::over(Cursor::new(reply[at + 1..].to_vec()));
    let next = || Some(elements.receive_with_bytes().ok()?.1);
    Some(core::iter::from_fn(next).collect())
}

/// Rewrites script errors from the wording of Redis 7.2 to that of Valkey.
fn use_valkey_wording(reply: &mut Vec<u8>) {
    let words: [[&[u8]; 2]; 2] = [
        [b"calling Redis command from", b"calling command from"],
        [b"-ERR Script attempted to", b"-ERR Attempted to"],
    ];
    for [old, new] in words {
        while let Some(at) = reply.windows(old.len()).position(|part| part == old) {
            reply.splice(at..at + old.len(), new.iter().copied());
        }
    }
}

fn compare_sessions(
    mut redis: Redis,
    mut ours: Ours,
    family: Family,
    version: &[u8],
    cluster: bool,
) {
    for reply in [
        redis.call(&[b"HELLO", version]),
        ours.call(&[b"HELLO", version]),
    ] {
        assert!(frame(&reply).as_error().is_none());
    }
    let mut rng = Pcg64Mcg::seed_from_u64(seed());
    let (mut history, mut queued) = (Vec::new(), Vec::<Vec<Vec<u8>>>::new());
    let mut in_transaction = false;
    for _ in 0..commands() / 4 {
        let words = random_request(&mut rng, family, cluster);
        if in_transaction && matches!(&words[0][..], b"MULTI" | b"WATCH") {
            // Skip `MULTI` and `WATCH` inside a transaction. Valkey aborts the transaction, whereas
            // Shoal, like Redis 7.2, only returns an error.
            continue;
        }
        let cross_slot = cluster && is_cross_slot(&words);
        if cross_slot && words[0] == b"MSETEX" {
            continue;
        }
        // After one cross-slot error in a script, Valkey 9.1.2 rejects all keys in all scripts.
        let may_be_scripted = !is_unscriptable(&words) && !cross_slot;
        let scripted = may_be_scripted && rng.next_u32().is_multiple_of(10);
        let plain: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        let sent = if scripted {
            [&[b"EVAL", SCRIPT, b"1", plain[1]], &plain[..]].concat()
        } else {
            plain.clone()
        };
        history.push(show(&sent));
        let (theirs, mut mine) = (redis.call(&sent), ours.call(&sent));
        use_valkey_wording(&mut mine);
        let executed = (replies_in(&theirs), replies_in(&mine));
        let is_same = match (&plain[..], executed) {
            ([b"EXEC"], (Some(theirs), Some(mine))) => {
                let mut all = theirs.iter().zip(&mine).zip(&queued);
                theirs.len() == mine.len()
                    && all.all(|((theirs, mine), words)| {
                        let args: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
                        same(family, &args, theirs, mine)
                    })
            }
            // If `EXEC` has two reasons to fail, the servers may report different ones, because
            // Shoal checks slots first, as Redis 7.2 does. Require only that both fail.
            ([b"EXEC"], _) if theirs[0] == b'-' => mine[0] == b'-',
            _ => same(family, &plain, &theirs, &mine),
        };
        if theirs == b"+QUEUED\r\n" {
            queued.push(words.clone());
        } else if matches!(&plain[..], [b"EXEC" | b"DISCARD"]) {
            queued.clear();
            in_transaction = false;
        } else if plain == [b"MULTI"] {
            in_transaction = true;
        }
        let recent = &history[history.len().saturating_sub(30)..];
        assert!(
            is_same,
            "{}\n theirs: {}\n ours: {}\nseed {}, after {recent:#?}",
            show(&sent),
            theirs.escape_ascii(),
            mine.escape_ascii(),
            seed()
        );
    }
}

const VERSIONS: [&[u8]; 2] = [b"2", b"3"];

#[test]
#[ignore = "needs Valkey 9"]
fn standalone_replies_match_valkey_9() {
    let program = VALKEY_9.require();
    for family in [fields::FAMILY, conditions::OF_VALKEY] {
        for version in VERSIONS {
            let options = [("databases", DATABASES)];
            let redis = Redis::start_program(program, false, &options);
            let ours = Ours::new(Rig::standalone(&format!("databases {DATABASES}\n{LIMITS}")));
            compare_sessions(redis, ours, family, version, false);
        }
    }
}

#[test]
#[ignore = "needs Valkey 9"]
fn cluster_replies_match_valkey_9() {
    let program = VALKEY_9.require();
    for family in [fields::FAMILY, conditions::OF_VALKEY] {
        for version in VERSIONS {
            let redis = cluster_of_one(program);
            let text = format!("cluster-databases {DATABASES}\n{LIMITS}");
            let ours = Ours::new(Rig::cluster(whole_cluster(), &text));
            compare_sessions(redis, ours, family, version, true);
        }
    }
}

/// Starts a Valkey node that owns all slots.
fn cluster_of_one(program: &Path) -> Redis {
    let options = [("cluster-enabled", "yes"), ("cluster-databases", DATABASES)];
    let mut redis = Redis::start_program(program, false, &options);
    redis.call(&[b"CLUSTER", b"ADDSLOTSRANGE", b"0", b"16383"]);
    redis.server.client().wait_for_reply(&["GET", "k"], "(nil)");
    redis
}

/// The encoding limits with which Valkey is started.
const LIMITS: &str = "hash-max-listpack-entries 8\nhash-max-listpack-value 20";
