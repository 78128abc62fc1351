//! Workloads that need connection state: transactions, scripts, Pub/Sub, ACLs and client tracking.

use shoal_testkit::command;

use crate::operations::{Operation, nothing, set_string};

/// A script with a single call. [`SCRIPT_SHA`] is its SHA-1.
const SCRIPT: &str = "return redis.call('GET', KEYS[1])";
const SCRIPT_SHA: &str = "d3c21d0c2b9ca22f82737626a27bcaf5d288f99f";
/// The number of subscribers in the `PUBLISH` workload.
const SUBSCRIBERS: usize = 100;
const CHANNEL: &str = "news";

/// An operation whose connections need setup.
pub(crate) struct Session {
    /// The commands that every connection sends first.
    pub(crate) setup: &'static [&'static [&'static str]],
    /// The number of subscribers to [`CHANNEL`], each of which receives one message per command.
    pub(crate) subscribers: usize,
    /// The approximate relative cost of one command. The command count is divided by it.
    pub(crate) weight: u64,
    pub(crate) operation: Operation,
}

impl Session {
    pub(crate) const CHANNEL: &str = CHANNEL;
}

pub(crate) const SESSIONS: [Session; 5] = [
    Session {
        setup: &[],
        subscribers: 0,
        weight: 10,
        operation: Operation {
            name: "MULTI (10)",
            keys: 100_000,
            prepare: nothing,
            write: transaction,
        },
    },
    Session {
        setup: &[&["SCRIPT", "LOAD", SCRIPT]],
        subscribers: 0,
        weight: 2,
        operation: Operation {
            name: "EVALSHA",
            keys: u32::MAX,
            prepare: set_string,
            write: |key, _, out| {
                command(
                    out,
                    &["EVALSHA", SCRIPT_SHA, "1", &format!("key:{key:012}")],
                )
            },
        },
    },
    Session {
        setup: &[],
        subscribers: SUBSCRIBERS,
        weight: 100,
        operation: Operation {
            name: "PUBLISH (100)",
            keys: u32::MAX,
            prepare: nothing,
            write: |key, _, out| command(out, &["PUBLISH", CHANNEL, &format!("message {key:08}")]),
        },
    },
    Session {
        setup: &[
            &[
                "ACL", "SETUSER", "reader", "on", ">secret", "~key:*", "+@read",
            ],
            &["AUTH", "reader", "secret"],
        ],
        subscribers: 0,
        weight: 1,
        operation: Operation {
            name: "GET, ACL",
            keys: u32::MAX,
            prepare: set_string,
            write: get_string,
        },
    },
    Session {
        setup: &[&["HELLO", "3"], &["CLIENT", "TRACKING", "ON"]],
        subscribers: 0,
        weight: 1,
        operation: Operation {
            name: "GET, tracked",
            keys: u32::MAX,
            prepare: set_string,
            write: get_string,
        },
    },
];

fn get_string(key: u32, _: u32, out: &mut Vec<u8>) -> usize {
    command(out, &["GET", &format!("key:{key:012}")])
}

/// Appends a transaction of ten `SET` commands, and returns the number of replies.
fn transaction(key: u32, random: u32, out: &mut Vec<u8>) -> usize {
    let mut replies = command(out, &["MULTI"]);
    for nth in 0..10 {
        let (key, value) = (format!("{{{key:06}}}:{nth}"), random.to_string());
        replies += command(out, &["SET", &key, &value]);
    }
    replies + command(out, &["EXEC"])
}
