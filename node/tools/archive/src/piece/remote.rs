//! Reads a value from a server in ranges, because a `DUMP` would be too large or is refused.

use core::str::FromStr;

use bytes::Bytes;
use shoal_rdb::{
    ExtendedStream, FieldWithTtl, PendingEntry, StreamConsumer, StreamGroup, StreamId, Value,
};
use shoal_resp::Frame;

use super::cutter::Cutter;
use super::element::{Kind, pack};

/// The greatest number of elements to request, because their size can rise at any point.
const COUNT_MAX: usize = 1024;

/// Alternates between [`Self::request`] and [`Self::handle`], and yields pieces.
///
/// The reads are not atomic, so the pieces of a value that changes meanwhile can be inconsistent.
/// A missing key yields none.
#[derive(Debug)]
pub struct RangeReader {
    key: Bytes,
    reply_len: usize,
    count: usize,
    step: Step,
    cutter: Cutter,
    has_field_ttls: bool,
    stream: ExtendedStream,
    is_lossy: bool,
}

/// The reason why a [`RangeReader`] cannot continue.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum RangeError {
    /// The value is that of a module.
    #[error("only DUMP can read this type")]
    Type,
    /// The server has sent this error, or an unexpected reply.
    #[error("{0}")]
    Reply(String),
}

#[derive(Debug)]
enum Step {
    Type,
    Text(usize),
    List(usize),
    Scan(Kind, u64),
    /// Holds the fields of one `HSCAN`, and the next cursor.
    FieldTtls(Vec<FieldWithTtl>, u64),
    StreamInfo,
    Entries(StreamId),
    Groups,
    /// Holds the index of a group.
    Consumers(usize),
    Pending(usize, StreamId),
    Done,
}

impl RangeReader {
    /// Returns a reader that requests replies of about `reply_len` bytes.
    #[must_use]
    pub fn new(key: Bytes, reply_len: usize, piece_len: usize) -> Self {
        Self {
            key,
            reply_len: reply_len.max(1),
            count: 1,
            step: Step::Type,
            cutter: Cutter::new(piece_len),
            has_field_ttls: true,
            stream: ExtendedStream::default(),
            is_lossy: false,
        }
    }

    /// Returns the next command, or `None` at the end.
    #[must_use]
    pub fn request(&self) -> Option<Vec<Bytes>> {
        let (stream, count) = (&self.stream.stream, self.count);
        let (name, rest) = match &self.step {
            Step::Type => ("TYPE", String::new()),
            Step::Text(at) => ("GETRANGE", format!("{at} {}", at + self.reply_len - 1)),
            Step::List(at) => ("LRANGE", format!("{at} {}", at + count - 1)),
            Step::Scan(Kind::Set, cursor) => ("SSCAN", format!("{cursor} COUNT {count}")),
            Step::Scan(Kind::Zset, cursor) => ("ZSCAN", format!("{cursor} COUNT {count}")),
            Step::Scan(_, cursor) => ("HSCAN", format!("{cursor} COUNT {count}")),
            Step::FieldTtls(fields, _) => ("HPEXPIRETIME", format!("FIELDS {}", fields.len())),
            Step::StreamInfo => ("XINFO STREAM", String::new()),
            Step::Entries(from) => ("XRANGE", format!("{from} {} COUNT {count}", stream.last_id)),
            Step::Groups => ("XINFO GROUPS", String::new()),
            Step::Consumers(_) => ("XINFO CONSUMERS", String::new()),
            Step::Pending(_, from) => ("XPENDING", format!("{from} + {count}")),
            Step::Done => return None,
        };
        let mut args = Vec::from_iter(name.split(' ').map(Bytes::from));
        args.push(self.key.clone());
        if let Step::Consumers(group) | Step::Pending(group, _) = self.step {
            args.push(stream.groups[group].name.clone());
        }
        args.extend(rest.split_whitespace().map(|it| Bytes::from(it.to_owned())));
        if let Step::FieldTtls(fields, _) = &self.step {
            args.extend(fields.iter().map(|it| it.field.clone()));
        }
        Some(args)
    }

    /// Handles the RESP2 reply to the last request, at `now` in Unix milliseconds.
    pub fn handle(&mut self, reply: &Frame, now: i64) -> Result<(), RangeError> {
        let step = core::mem::replace(&mut self.step, Step::Done);
        self.step = match (step, reply.as_error()) {
            (Step::FieldTtls(fields, cursor), Some(error))
                if error.starts_with(b"ERR unknown command") =>
            {
                self.has_field_ttls = false;
                self.add_scanned(Kind::Hash, Value::TimedHash(fields), cursor)
            }
            (_, Some(error)) => {
                return Err(RangeError::Reply(String::from_utf8_lossy(error).into()));
            }
            (Step::Type, None) => match reply.as_bytes().unwrap_or_default() {
                b"none" => Step::Done,
                b"string" => Step::Text(0),
                b"list" => Step::List(0),
                b"set" => Step::Scan(Kind::Set, 0),
                b"zset" => Step::Scan(Kind::Zset, 0),
                b"hash" => Step::Scan(Kind::Hash, 0),
                b"stream" => Step::StreamInfo,
                _ => return Err(RangeError::Type),
            },
            (step, None) => (self.advance(step, reply, now))
                .ok_or_else(|| RangeError::Reply("unexpected reply".into()))?,
        };
        if matches!(self.step, Step::Done) {
            self.cutter.end();
        }
        Ok(())
    }

    /// Returns whether the value has idempotent IDs, which only `DUMP` reveals. The result is final
    /// before the first piece.
    #[must_use]
    pub const fn is_lossy(&self) -> bool {
        self.is_lossy
    }

    /// Returns the next piece.
    pub fn pop(&mut self) -> Option<Vec<u8>> {
        self.cutter.pop()
    }

    fn advance(&mut self, step: Step, reply: &Frame, now: i64) -> Option<Step> {
        if let Step::Text(at) = step {
            let text = reply.as_bytes()?;
            self.cutter.add_text(text);
            let is_last = text.len() < self.reply_len;
            return Some(if is_last {
                Step::Done
            } else {
                Step::Text(at + text.len())
            });
        }
        let items = reply.as_items()?;
        if !matches!(step, Step::FieldTtls(..)) {
            let fitting = self.count.saturating_mul(self.reply_len) / len_of(reply);
            self.count = fitting.clamp(1, COUNT_MAX.min(2 * self.count));
        }
        Some(match step {
            Step::List(at) if !items.is_empty() => {
                for item in items {
                    self.cutter.add(Kind::List, item.as_bytes()?, b"");
                }
                Step::List(at + items.len())
            }
            Step::Scan(kind, _) => self.scanned(kind, parse(items.first()?)?, items.get(1)?)?,
            Step::FieldTtls(fields, cursor) => {
                let mut kept = Vec::new();
                for (at, field) in fields.into_iter().enumerate() {
                    let expire_at = match items.get(at)?.as_integer()? {
                        -2 => continue,
                        time => (time >= 0).then_some(time),
                    };
                    kept.push(FieldWithTtl { expire_at, ..field });
                }
                self.add_scanned(Kind::Hash, Value::TimedHash(kept), cursor)
            }
            Step::StreamInfo => self.stream_info(reply)?,
            Step::Entries(_) => self.entries(items)?,
            Step::Groups => self.groups(items)?,
            Step::Consumers(group) => {
                for item in items {
                    let name = field(item, "name")?.as_bytes()?;
                    consumer(&mut self.stream.stream.groups[group], name);
                }
                Step::Pending(group, StreamId::default())
            }
            Step::Pending(group, _) => self.pending(group, items, now)?,
            Step::Type | Step::Text(_) | Step::List(_) | Step::Done => Step::Done,
        })
    }

    fn scanned(&mut self, kind: Kind, cursor: u64, items: &Frame) -> Option<Step> {
        let part = match kind {
            Kind::Set => Value::Set(items.as_items()?.iter().map(owned).collect::<Option<_>>()?),
            Kind::Zset => {
                let members = items.as_pairs()?.map(|it| owned(it.0).zip(parse(it.1)));
                Value::Zset(members.collect::<Option<_>>()?)
            }
            _ => {
                let pairs = items.as_pairs()?.map(|it| owned(it.0).zip(owned(it.1)));
                Value::Hash(pairs.collect::<Option<_>>()?)
            }
        };
        Some(match part.fields_with_ttls() {
            Some(fields) if self.has_field_ttls && !fields.is_empty() => {
                Step::FieldTtls(fields, cursor)
            }
            _ => self.add_scanned(kind, part, cursor),
        })
    }

    fn add_scanned(&mut self, kind: Kind, part: Value, cursor: u64) -> Step {
        self.cutter.add_part(part);
        match cursor {
            0 => Step::Done,
            _ => Step::Scan(kind, cursor),
        }
    }

    fn stream_info(&mut self, info: &Frame) -> Option<Step> {
        let ExtendedStream {
            stream,
            idempotency,
            ..
        } = &mut self.stream;
        stream.last_id = parse(field(info, "last-generated-id")?)?;
        let deleted = field(info, "max-deleted-entry-id").and_then(parse);
        stream.max_deleted_id = deleted.unwrap_or_default();
        stream.entries_added = counter(info, "entries-added").unwrap_or(0);
        if let Some(settings) = counter(info, "idmp-duration").zip(counter(info, "idmp-maxsize")) {
            (idempotency.duration_secs, idempotency.max_size) = settings;
        }
        self.is_lossy = counter(info, "iids-tracked") > Some(0);
        // The groups come first, so that a denied command precedes the first piece.
        Some(Step::Groups)
    }

    fn entries(&mut self, entries: &[Frame]) -> Option<Step> {
        let mut next = None;
        for entry in entries {
            let [id, fields] = entry.as_items()? else {
                return None;
            };
            let id: StreamId = parse(id)?;
            let fields = pack(fields.as_items()?.iter().filter_map(Frame::as_bytes));
            self.cutter.add(Kind::Entries, &id.to_bytes(), &fields);
            next = successor(id);
        }
        if next.is_none() {
            self.cutter.add_stream(&self.stream);
        }
        Some(next.map_or(Step::Done, Step::Entries))
    }

    fn groups(&mut self, groups: &[Frame]) -> Option<Step> {
        for info in groups {
            self.stream.unowned.push(Vec::new());
            self.stream.stream.groups.push(StreamGroup {
                name: owned(field(info, "name")?)?,
                last_id: parse(field(info, "last-delivered-id")?)?,
                entries_read: counter(info, "entries-read"),
                ..StreamGroup::default()
            });
        }
        Some(self.begin_group(0))
    }

    fn begin_group(&self, group: usize) -> Step {
        if group < self.stream.stream.groups.len() {
            return Step::Consumers(group);
        }
        Step::Entries(StreamId::default())
    }

    fn pending(&mut self, index: usize, entries: &[Frame], now: i64) -> Option<Step> {
        let (group, mut next) = (&mut self.stream.stream.groups[index], None);
        for entry in entries {
            let [id, owner, Frame::Integer(idle), Frame::Integer(count)] = entry.as_items()? else {
                return None;
            };
            let entry = PendingEntry {
                id: parse(id)?,
                delivery_time_ms: now.saturating_sub(*idle),
                delivery_count: count.cast_unsigned(),
            };
            match owner.as_bytes()? {
                b"" if *idle < 0 => self.stream.unowned[index].push(entry),
                owner => {
                    group.pending.push(entry);
                    consumer(group, owner).pending.push(entry.id);
                }
            }
            next = successor(entry.id);
        }
        Some(next.map_or_else(
            || self.begin_group(index + 1),
            |id| Step::Pending(index, id),
        ))
    }
}

/// Finds or adds a consumer.
fn consumer<'a>(group: &'a mut StreamGroup, name: &[u8]) -> &'a mut StreamConsumer {
    let found = group.consumers.binary_search_by(|it| it.name[..].cmp(name));
    let at = found.unwrap_or_else(|at| {
        group.consumers.insert(at, StreamConsumer::default());
        group.consumers[at].name = Bytes::copy_from_slice(name);
        at
    });
    &mut group.consumers[at]
}

fn successor(id: StreamId) -> Option<StreamId> {
    let next = u128::from_be_bytes(id.to_bytes()).checked_add(1)?;
    Some(StreamId::from_bytes(next.to_be_bytes()))
}

fn field<'a>(map: &'a Frame, name: &str) -> Option<&'a Frame> {
    let mut pairs = map.as_pairs()?;
    Some(pairs.find(|it| it.0.as_bytes() == Some(name.as_bytes()))?.1)
}

fn counter(map: &Frame, name: &str) -> Option<u64> {
    field(map, name)?.as_integer()?.try_into().ok()
}

fn owned(frame: &Frame) -> Option<Bytes> {
    frame.as_bytes().map(Bytes::copy_from_slice)
}

fn parse<T: FromStr>(frame: &Frame) -> Option<T> {
    str::from_utf8(frame.as_bytes()?).ok()?.parse().ok()
}

/// Returns about the size of a reply, whose depth the decoder has limited.
fn len_of(frame: &Frame) -> usize {
    let items = frame.as_items().unwrap_or_default().iter();
    8 + frame.as_bytes().map_or(0, <[u8]>::len) + items.map(len_of).sum::<usize>()
}
