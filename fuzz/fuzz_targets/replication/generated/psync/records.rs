//! Generates a replication stream together with its meaning.

use std::collections::VecDeque;

use shoal_slots::{Epoch, ReplOffset, ShardId};

use super::basics::{any_case, words};
use super::draw::Draw;
use super::multibulk;

pub enum Record {
    Write(Vec<Vec<u8>>),
    Select(u32),
    GetAck,
    Commit {
        offset: ReplOffset,
        releases_lease: bool,
    },
    Epoch(ShardId, Epoch),
}

/// A command or a transaction. The replica's offset is always between two units.
pub struct Unit {
    pub records: Vec<Record>,
    pub is_transaction: bool,
    /// The position in the stream after the unit.
    pub end: usize,
}

#[derive(Default)]
pub struct Stream {
    pub bytes: Vec<u8>,
    /// The units that the replica has yet to process.
    pub units: VecDeque<Unit>,
    pub sent: usize,
    pub processed: usize,
}

impl Stream {
    pub fn new(draw: &mut Draw) -> Self {
        let mut stream = Self::default();
        for _ in 0..draw.below(8) {
            let (is_transaction, mut records) = (draw.one_in(3), Vec::new());
            if is_transaction {
                stream.command(draw, "MULTI");
                for _ in 0..draw.below(5) {
                    records.extend(stream.record(draw, "MULTI"));
                }
                let end = draw.pick(&["EXEC", "EXEC", "EXEC", "DISCARD"]);
                stream.command(draw, end);
                records.retain(|_| end == "EXEC");
            } else {
                let misplaced = draw.pick(&["EXEC", "DISCARD"]);
                records.extend(stream.record(draw, misplaced));
            }
            let end = stream.bytes.len();
            stream.units.push_back(Unit {
                records,
                is_transaction,
                end,
            });
        }
        stream
    }

    /// Returns some of the unsent bytes, possibly none.
    pub fn next_read(&mut self, draw: &mut Draw) -> Vec<u8> {
        let rest = &self.bytes[self.sent..];
        let len = draw.number(rest.len() as u64) as usize;
        self.sent += len;
        rest[..len].into()
    }

    fn command(&mut self, draw: &mut Draw, text: &str) {
        let (name, rest) = text.split_at(text.find(' ').unwrap_or(text.len()));
        self.bytes
            .extend(multibulk(&words(&(any_case(draw, name) + rest))));
    }

    /// Appends a command. Returns `None` if it only advances the offset, as `misplaced` does.
    fn record(&mut self, draw: &mut Draw, misplaced: &str) -> Option<Record> {
        let number = draw.number(i64::MAX as u64);
        let (text, record) = match draw.below(12) {
            0 | 1 => (
                format!("SELECT {}", number as u32),
                Some(Record::Select(number as u32)),
            ),
            2 => (
                format!("REPLCONF {} *", any_case(draw, "GetAck")),
                Some(Record::GetAck),
            ),
            3 | 4 => {
                let lease = draw.pick(&["", " LEASE 0", " LEASE 0", " LEASE 1", " LEASE"]);
                let (offset, releases_lease) = (ReplOffset(number), lease == " LEASE 0");
                let text = format!("REPLCONF COMMIT {number}{lease}");
                (
                    text,
                    Some(Record::Commit {
                        offset,
                        releases_lease,
                    }),
                )
            }
            5 => {
                let shard = ShardId::parse(draw.id().as_bytes()).unwrap();
                let text = format!("REPLCONF PRIMARY-EPOCH {shard} {number}");
                (text, Some(Record::Epoch(shard, Epoch(number))))
            }
            6 => {
                let ignored = [
                    "PING",
                    "REPLCONF",
                    "REPLCONF COMMIT -1",
                    "REPLCONF PRIMARY-EPOCH x 1",
                ];
                (
                    draw.maybe(|draw| draw.pick(&ignored))
                        .unwrap_or(misplaced)
                        .into(),
                    None,
                )
            }
            _ => {
                let mut args = draw.up_to(2, |draw| draw.bytes(100));
                if draw.one_in(400) {
                    // The replica reuses its buffer up to 256 KiB, and copies up to 4 MiB from it.
                    let len = draw.pick(&[256 << 10, 4 << 20]);
                    args.push(b"0123456\n".repeat(len / 8));
                }
                args.insert(0, draw.pick(&["SET", "HSET", "PINGS", "PEXPIREAT"]).into());
                self.bytes.extend(multibulk(&args));
                return Some(Record::Write(args));
            }
        };
        self.command(draw, &text);
        record
    }
}
