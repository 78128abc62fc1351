//! Large values of every type, which change fastest while a snapshot or a migration copies them.

use core::time::Duration;

use shoal_resp::Frame;
use shoal_simworld::{Draw, SimError};

use super::client::{Client, Progress};
use super::{Args, Workload, split, transaction};
use crate::harness::cluster::{Cluster, TAGS};
use crate::harness::losses::Period;

/// The number of elements from which each value is written in parts.
const INITIAL: usize = 80;
const ELEMENT_LEN: usize = 250;
const WRITES_MAX: usize = 120;
/// The expiry time of the keys and of one field, in the year 2100.
const EXPIRY: i64 = 4_102_444_800_123;
/// For each type, its name and the commands that add an element and count them. An export must
/// split a move if it has sent only one of the two keys.
const TYPES: [[&str; 3]; 5] = [
    [
        "list",
        "RPUSH <key>2 <element>; LMOVE <key>2 <key> LEFT RIGHT",
        "LLEN",
    ],
    [
        "set",
        "SADD <key>2 <element>; SMOVE <key>2 <key> <element>",
        "SCARD",
    ],
    ["zset", "ZADD <key> 0.1 <element>", "ZCARD"],
    ["hash", "HSET <key> <element> 1", "HLEN"],
    ["stream", "XADD <key> * field <element>", "XLEN"],
];

/// Adds one element to each value in a transaction. The values must keep equal lengths, their
/// expiry times, and every acknowledged element.
pub(crate) struct Collections {
    tag: &'static str,
    client: Client,
    /// The number of elements that were sent.
    sent: usize,
    /// The times of each acknowledged transaction, and the length after it.
    acknowledged: Vec<(Period, i64)>,
}

impl Collections {
    pub(crate) fn new(cluster: &mut Cluster, draw: &mut Draw) -> Self {
        let tag = draw.pick(&TAGS);
        let client = Client::new(tag, 600);
        cluster.add_busy([client.place(); 3]);
        Self {
            tag,
            client,
            sent: 0,
            acknowledged: Vec::new(),
        }
    }

    fn key(&self, name: &str) -> String {
        format!("large-{name}{{{}}}", self.tag)
    }

    /// Returns a transaction whose reply starts with the old expiry times, and ends with the lengths.
    fn next_transaction(&mut self) -> Vec<Args> {
        let (count, width) = if self.sent == 0 {
            (INITIAL, ELEMENT_LEN)
        } else {
            (1, 1)
        };
        let (hash, stream) = (self.key("hash"), self.key("stream"));
        let keys = TYPES.map(|[name, ..]| self.key(name));
        let mut commands = Vec::from_iter(keys.iter().map(|key| format!("PEXPIRETIME {key}")));
        for (key, [_, add, _]) in keys.iter().zip(TYPES) {
            let elements = (self.sent..self.sent + count).map(|it| format!("{it:x>width$}"));
            commands.extend(elements.map(|it| add.replace("<key>", key).replace("<element>", &it)));
            commands.push(format!("PEXPIREAT {key} {EXPIRY} NX"));
        }
        commands.push(format!(
            "HEXPIRE {hash} 86400 FIELDS 1 {:x>width$}",
            self.sent
        ));
        commands.push(format!("XGROUP CREATE {stream} workers 0"));
        commands.push(format!(
            "XREADGROUP GROUP workers worker COUNT 1 STREAMS {stream} >"
        ));
        commands.extend(
            keys.iter()
                .zip(TYPES)
                .map(|(key, [.., count])| format!("{count} {key}")),
        );
        self.sent += count;
        transaction(commands.iter().flat_map(|it| it.split("; ")).map(split))
    }

    fn check_lengths(&self, cluster: &Cluster, lengths: &[Frame]) -> Result<i64, SimError> {
        let (place, length) = (self.client.place(), lengths[0].as_integer().unwrap_or(-1));
        let is_whole = lengths.iter().all(|it| *it == lengths[0]) && length <= self.sent as i64;
        ensure!(
            is_whole || cluster.losses.may_have_evicted(place, Duration::ZERO),
            "after {} elements, the large values have the lengths {lengths:?}",
            self.sent
        );
        let mut missing = self.acknowledged.iter().filter(|it| it.1 > length);
        let lost = missing.find(|it| !cluster.losses.excuses_volatile(place, it.0));
        ensure!(
            lost.is_none(),
            "the large values have {length} elements, and have lost {lost:?}"
        );
        Ok(length)
    }
}

impl Workload for Collections {
    fn step(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Result<(), SimError> {
        self.client.hurry_during_copy(cluster);
        match self.client.poll(cluster, draw)? {
            Progress::Ready if self.sent < INITIAL + WRITES_MAX => {
                if self.client.is_being_copied(cluster) {
                    cluster.count("write: to a value that is being copied");
                }
                let commands = self.next_transaction();
                self.client.call(&mut cluster.world, &commands);
            }
            Progress::Replied(replies) => {
                let results = replies.last().and_then(Frame::as_items).unwrap_or_default();
                let expiries = results.get(..TYPES.len());
                let is_kept = |it: &Frame| matches!(it.as_integer(), Some(EXPIRY | -2));
                ensure!(
                    expiries.is_some_and(|it| it.iter().all(is_kept)),
                    "the large values have the expiry times {expiries:?}"
                );
                let length =
                    self.check_lengths(cluster, &results[results.len() - TYPES.len()..])?;
                let mut repeated = self.acknowledged.iter().filter(|it| it.1 == length);
                ensure!(
                    repeated.all(|it| cluster.losses.excuses_volatile(self.client.place(), it.0)),
                    "the large values have lost their element {length}"
                );
                self.acknowledged
                    .push((self.client.period(&cluster.world), length));
            }
            _ => {}
        }
        Ok(())
    }

    fn stop(&mut self, cluster: &mut Cluster) {
        self.client.disconnect(&mut cluster.world);
    }

    fn verify(&mut self, cluster: &mut Cluster, _: &mut Draw) -> Result<(), SimError> {
        let lengths =
            TYPES.map(|[name, _, count]| cluster.ask_key(&format!("{count} {}", self.key(name))));
        let sources = format!("EXISTS {}2 {}2", self.key("list"), self.key("set"));
        let count = cluster.ask_key(&sources)?.as_integer();
        ensure!(count == Some(0), "a moved element is still in its source");
        let lengths: Vec<Frame> = Result::from_iter(lengths)?;
        self.check_lengths(cluster, &lengths).map(drop)
    }
}
