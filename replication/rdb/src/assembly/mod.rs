//! Incremental decoding of values that are stored as a sequence of records.
//!
//! A *record* is one element as stored in the file, such as a set member, a field-value pair or a
//! quicklist node. A large value is returned in *parts*, each of which holds a bounded number of
//! records, so memory use depends on the largest element instead of the whole value. Part
//! boundaries depend only on the data, not on how the input is chunked.

mod stream;

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;

use self::stream::StreamAssembly;
use crate::check;
use crate::cursor::Stop;
use crate::error::RdbErrorKind;
use crate::input::{Budget, Input};
use crate::module::ModuleValue;
use crate::record::{Millis, Record, TextScore};
use crate::template::Names;
use crate::types::ValueType;
use crate::value::{FieldWithTtl, ListNode, Value};

/// A large value is returned in several parts. A part is complete once it holds `PART_RECORDS`
/// records (elements) or `PART_BYTES` decoded bytes, whichever comes first.
const PART_RECORDS: u64 = 1024;
const PART_BYTES: usize = 64 * 1024;

/// The state of a collection that is being decoded: the progress through its elements, and the
/// elements that have been decoded but not yet returned.
#[derive(Debug)]
pub(crate) enum Assembly {
    List(Sequence, Vec<Bytes>),
    Ziplists(Sequence, Vec<ListNode>),
    Nodes(Sequence, Vec<ListNode>),
    Set(Sequence, Vec<Bytes>),
    Zset(Sequence, Vec<(Bytes, f64)>),
    TextZset(Sequence, Vec<(Bytes, f64)>),
    Hash(Sequence, Vec<(Bytes, Bytes)>),
    /// A hash with field TTLs in Redis' format. Each field is preceded by its expiry time, stored
    /// as an offset from a base time. The `i64` is that base time in Unix milliseconds.
    TimedHash(Sequence, i64, Vec<FieldWithTtl>),
    /// A hash with field TTLs in Valkey's format, where each value is followed by its expiry time.
    ValkeyHash(Sequence, Vec<FieldWithTtl>),
    /// A hash that stores only values, because its field names were read earlier. The `usize` is
    /// the index of the name that belongs to the next value.
    NamedHash(Sequence, Names, usize, Vec<(Bytes, Bytes)>),
    Stream(Box<StreamAssembly>),
    /// A module value, which is returned whole because only its module can split it.
    Module(ModuleValue),
}

#[derive(Debug)]
pub(crate) enum Assembled {
    /// There is nothing to return yet, because the current batch of elements is not complete.
    Nothing,
    /// One part of the value, with more to follow.
    Part(Value),
    /// The last or only part of the value.
    End(Value),
}

impl Assembly {
    /// Starts decoding a value that consists of `count` records (elements or nodes). `base` is the
    /// time to which the expiry times of hash fields are relative, unless they are absolute.
    /// Returns `None` if values of type `kind` are not stored as a sequence of records. For a
    /// module value, `count` is the module ID.
    pub(crate) fn new(kind: ValueType, base: Option<i64>, count: u64) -> Option<Self> {
        let sequence = Sequence::new(count);
        Some(match kind {
            ValueType::List => Self::List(sequence, Vec::new()),
            ValueType::ListQuicklist => Self::Ziplists(sequence, Vec::new()),
            ValueType::ListQuicklist2 => Self::Nodes(sequence, Vec::new()),
            ValueType::Set => Self::Set(sequence, Vec::new()),
            ValueType::Zset => Self::Zset(sequence, Vec::new()),
            ValueType::ZsetText => Self::TextZset(sequence, Vec::new()),
            ValueType::Hash => Self::Hash(sequence, Vec::new()),
            // A stored time is its offset from the base plus 1, so a base of 1 leaves it unchanged.
            ValueType::HashTimed => Self::TimedHash(sequence, base.unwrap_or(1), Vec::new()),
            ValueType::HashTimedValkey => Self::ValkeyHash(sequence, Vec::new()),
            ValueType::Stream => Self::Stream(Box::new(StreamAssembly::new(1, sequence))),
            ValueType::Stream2 => Self::Stream(Box::new(StreamAssembly::new(2, sequence))),
            ValueType::Stream3 => Self::Stream(Box::new(StreamAssembly::new(3, sequence))),
            ValueType::Stream4 => Self::Stream(Box::new(StreamAssembly::new(4, sequence))),
            ValueType::Stream5 => Self::Stream(Box::new(StreamAssembly::new(5, sequence))),
            ValueType::Module => Self::Module(ModuleValue::new(count)),
            ValueType::String
            | ValueType::ModuleOld
            | ValueType::HashZipmap
            | ValueType::ListZiplist
            | ValueType::SetIntset
            | ValueType::ZsetZiplist
            | ValueType::HashZiplist
            | ValueType::HashListpack
            | ValueType::ZsetListpack
            | ValueType::SetListpack
            | ValueType::HashTimedListpack
            | ValueType::HashNamedListpack
            | ValueType::HashTemplateListpack
            | ValueType::HashNamed
            | ValueType::HashTemplate => return None,
        })
    }

    /// Starts decoding a hash whose field `names` are already known. The input holds only the
    /// values, one per name.
    pub(crate) fn named_hash(names: Names) -> Self {
        Self::NamedHash(Sequence::new(names.len() as u64), names, 0, Vec::new())
    }

    /// Decodes the elements that have arrived in `input`. The elements are buffered, and are
    /// returned as one batch when the batch is full or the value ends.
    pub(crate) fn step(&mut self, input: &mut Input) -> Result<Assembled, Stop> {
        let progress = match self {
            Self::List(sequence, decoded) | Self::Set(sequence, decoded) => {
                sequence.collect(input, decoded)?
            }
            Self::Zset(sequence, decoded) => sequence.collect(input, decoded)?,
            Self::Hash(sequence, decoded) => sequence.collect(input, decoded)?,
            Self::TimedHash(sequence, base, decoded) => {
                sequence.step(input, |(time, (field, value)): (u64, (Bytes, Bytes))| {
                    let after = |offset: u64| base.checked_add_unsigned(offset);
                    let expire_at = match time.checked_sub(1).map(after) {
                        Some(None | Some(..0)) => return Err(RdbErrorKind::BadFieldTime),
                        time => time.flatten(),
                    };
                    decoded.push(FieldWithTtl {
                        field,
                        value,
                        expire_at,
                    });
                    Ok(())
                })?
            }
            Self::ValkeyHash(sequence, decoded) => {
                sequence.step(input, |((field, value), time): ((Bytes, Bytes), Millis)| {
                    let expire_at = match time.0 {
                        -1 => None,
                        time @ 0.. => Some(time),
                        _ => return Err(RdbErrorKind::BadFieldTime),
                    };
                    decoded.push(FieldWithTtl {
                        field,
                        value,
                        expire_at,
                    });
                    Ok(())
                })?
            }
            Self::NamedHash(sequence, names, next, decoded) => {
                sequence.step(input, |value: Bytes| {
                    let name = names.get(*next).ok_or(RdbErrorKind::OddHash)?;
                    decoded.push((name.clone(), value));
                    *next += 1;
                    Ok(())
                })?
            }
            Self::TextZset(sequence, decoded) => {
                sequence.step(input, |(member, score): (_, TextScore)| {
                    decoded.push((member, score.0));
                    Ok(())
                })?
            }
            Self::Ziplists(sequence, nodes) => {
                sequence.step(input, |bytes: Bytes| check::list_ziplist(&bytes, nodes))?
            }
            Self::Nodes(sequence, nodes) => sequence
                .step(input, |(kind, bytes): (u64, Bytes)| {
                    check::list_node(kind, bytes, nodes)
                })?,
            Self::Stream(stream) => return stream.step(input),
            Self::Module(value) => match value.step(input)? {
                true => Progress::End,
                false => Progress::Incomplete,
            },
        };
        Ok(match progress {
            Progress::Incomplete => Assembled::Nothing,
            Progress::Part => Assembled::Part(self.take()),
            Progress::End => Assembled::End(self.take()),
        })
    }

    /// Returns the stored length of a stream if it differs from the actual number of entries.
    pub(crate) fn wrong_length(&self) -> Option<u64> {
        match self {
            Self::Stream(stream) => stream.wrong_length(),
            _ => None,
        }
    }

    /// Returns the number of members or fields that a set or a plain hash has yet to decode.
    pub(crate) const fn missing_elements(&self) -> Option<u64> {
        match self {
            Self::Set(sequence, _) | Self::Hash(sequence, _) => Some(sequence.missing),
            _ => None,
        }
    }

    fn take(&mut self) -> Value {
        use core::mem::take;
        match self {
            Self::List(_, decoded) => Value::List(check::list_elements(&take(decoded))),
            Self::Ziplists(_, nodes) | Self::Nodes(_, nodes) => Value::List(take(nodes)),
            Self::Set(_, decoded) => Value::Set(take(decoded)),
            Self::Zset(_, decoded) | Self::TextZset(_, decoded) => Value::Zset(take(decoded)),
            Self::Hash(_, decoded) | Self::NamedHash(_, _, _, decoded) => {
                Value::Hash(take(decoded))
            }
            Self::TimedHash(_, _, decoded) | Self::ValkeyHash(_, decoded) => hash_of(take(decoded)),
            Self::Stream(stream) => Value::StreamNodes(take(&mut stream.nodes)),
            Self::Module(value) => Value::Module(core::mem::replace(value, ModuleValue::new(0))),
        }
    }
}

fn hash_of(fields: Vec<FieldWithTtl>) -> Value {
    if fields.iter().any(|entry| entry.expire_at.is_some()) {
        return Value::TimedHash(fields);
    }
    let pairs = fields.into_iter().map(|entry| (entry.field, entry.value));
    Value::Hash(pairs.collect())
}

/// Progress through a sequence with a known number of records.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sequence {
    missing: u64,
    /// Number of records read since the last part of the value was returned.
    records: u64,
    bytes: usize,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Progress {
    Incomplete,
    Part,
    End,
}

impl Sequence {
    const fn new(missing: u64) -> Self {
        Self {
            missing,
            records: 0,
            bytes: 0,
        }
    }

    /// Decodes the available records of the sequence, and passes each one to `accept`. Stops early
    /// when the current batch reaches `PART_RECORDS` records or `PART_BYTES` bytes, so that the
    /// caller can return the batch.
    fn step<R: Record>(
        &mut self,
        input: &mut Input,
        accept: impl FnMut(R) -> Result<(), RdbErrorKind>,
    ) -> Result<Progress, Stop> {
        if self.missing == 0 {
            return Ok(Progress::End);
        }
        let budget = Budget {
            records: self.missing.min(PART_RECORDS - self.records),
            bytes: PART_BYTES.saturating_sub(self.bytes),
        };
        let taken = input.records(budget, accept)?;
        self.missing -= taken.records;
        self.records += taken.records;
        self.bytes += taken.bytes;
        let full = self.records >= PART_RECORDS || self.bytes >= PART_BYTES;
        if full {
            (self.records, self.bytes) = (0, 0);
        }
        Ok(match (self.missing, full) {
            (0, _) => Progress::End,
            (_, true) => Progress::Part,
            (_, false) => Progress::Incomplete,
        })
    }

    fn collect<R: Record>(
        &mut self,
        input: &mut Input,
        decoded: &mut Vec<R>,
    ) -> Result<Progress, Stop> {
        let expected = self.missing.min(PART_RECORDS - self.records) as usize;
        decoded.reserve(expected.min(input.len()));
        self.step(input, |record| {
            decoded.push(record);
            Ok(())
        })
    }
}
