//! What stands between the header and the checksum: opcodes, and keys with their values. Every step reads one of
//! them completely or nothing of it; only values that are rows of records are read in several steps.

use alloc::vec::Vec;

use bytes::Bytes;

use super::{Reader, State, Step};
use crate::assembly::{Assembled, Assembly};
use crate::blob::Blob;
use crate::cursor::Stop;
use crate::error::{ModuleName, RdbErrorKind};
use crate::header::Family;
use crate::item::{Attributes, Item};
use crate::record::text;
use crate::skip::PassOver;
use crate::types::{VERSION_MAX, ValueType, opcode};
use crate::value::Value;

/// A key of whose value something may be missing.
#[derive(Debug)]
pub(super) struct Partial {
    pub(super) key: Bytes,
    attributes: Attributes,
    /// Whether a part was handed out.
    begun: bool,
    assembly: Assembly,
}

impl Reader {
    pub(super) fn body(&mut self) -> Result<Step, Stop> {
        let mut cursor = self.cursor();
        let code = cursor.byte()?;
        let newer = self.header.version > VERSION_MAX;
        let is_redis = self.header.family == Family::Redis;
        match code {
            opcode::EOF => {
                self.skip(1);
                self.state = State::Checksum;
                Ok(Step::Silent)
            }
            opcode::EXPIRE_MS | opcode::EXPIRE_SECS | opcode::FREQ | opcode::IDLE => {
                self.attribute(code)
            }
            opcode::SELECT_DB | opcode::RESIZE_DB => self.database(code),
            opcode::AUX | opcode::FUNCTION => self.about(code),
            opcode::MODULE_AUX => {
                let why = RdbErrorKind::Module(ModuleName::of_id(cursor.number()?));
                if !self.leaves_out {
                    return Err(Stop::bad(why, 0));
                }
                self.begin_passing(
                    1,
                    PassOver::module(),
                    Some(Item::LeftOut { key: None, why }),
                );
                Ok(Step::Silent)
            }
            opcode::SLOT_INFO if newer => self.slot_info(),
            opcode::KEY_METADATA if newer => {
                let what = match is_redis {
                    true => PassOver::metadata(),
                    false => PassOver::slot_import(),
                };
                self.begin_passing(1, what, None);
                Ok(Step::Silent)
            }
            opcode::TEMPLATE if newer && is_redis => self.template(),
            opcode::PROTECTED if newer && is_redis => {
                self.skip(1);
                Ok(Step::Silent)
            }
            opcode::FUNCTION_PRE_RELEASE => Err(Stop::bad(RdbErrorKind::OldFunction, 0)),
            // A streaming writer may have sent its header before it met this type; see
            // `Writer::check_version`. Redis 8 accepts such files too.
            _ if code == ValueType::HashTimed.id() && is_redis => self.entry(ValueType::HashTimed),
            _ => match ValueType::known_by(self.header, code) {
                Some(ValueType::Module) if self.leaves_out => {
                    cursor.string()?;
                    let module = ModuleName::of_id(cursor.number()?);
                    self.leave_out(code, RdbErrorKind::Module(module))
                }
                Some(kind) => self.entry(kind),
                None if self.leaves_out => self.leave_out(code, RdbErrorKind::UnknownOpcode(code)),
                None => Err(self.unknown(code)),
            },
        }
    }

    /// Names of fields that hashes have in common.
    fn template(&mut self) -> Result<Step, Stop> {
        let mut cursor = self.cursor();
        cursor.byte()?;
        let (id, count) = (cursor.number()?, cursor.number()?);
        let used = cursor.position();
        self.skip(used);
        let row = Assembly::new(ValueType::Set, None, count);
        let row = row.ok_or(Stop::bad(RdbErrorKind::EmptyAggregate, 0))?;
        self.state = State::Names(id, Vec::new(), row);
        Ok(Step::Silent)
    }

    /// Some more of them.
    pub(super) fn names(&mut self) -> Result<Step, Stop> {
        let State::Names(id, names, row) = &mut self.state else {
            return Ok(Step::Silent);
        };
        let (part, ended) = match row.step(&mut self.input)? {
            Assembled::Nothing => return Ok(Step::Silent),
            Assembled::Part(part) => (part, false),
            Assembled::End(part) => (part, true),
        };
        if let Value::Set(part) = part {
            names.extend(part);
        }
        if ended {
            self.templates.insert(*id, core::mem::take(names));
            self.state = State::Body;
        }
        Ok(Step::Silent)
    }

    /// Leaves a key out, if it is known where its value ends.
    fn leave_out(&mut self, code: u8, why: RdbErrorKind) -> Result<Step, Stop> {
        let Some(value) = PassOver::value(self.header, code) else {
            return Err(self.unknown(code));
        };
        let mut cursor = self.cursor();
        cursor.byte()?;
        let key = cursor.string()?;
        let used = cursor.position();
        let key = self.input.consume(used, |bytes| text(&key, bytes))?;
        self.attributes = Attributes::default();
        self.begin_passing(
            0,
            value,
            Some(Item::LeftOut {
                key: Some(key),
                why,
            }),
        );
        Ok(Step::Silent)
    }

    fn begin_passing(&mut self, used: usize, what: PassOver, remark: Option<Item>) {
        self.skip(used);
        self.state = State::PassingOver(what, remark);
    }

    /// Passes over some more of what is not kept.
    pub(super) fn pass_over(&mut self) -> Result<Step, Stop> {
        let State::PassingOver(what, remark) = &mut self.state else {
            return Ok(Step::Silent);
        };
        if !what.step(&mut self.input)? {
            return Ok(Step::Silent);
        }
        let remark = remark.take();
        self.state = State::Body;
        Ok(remark.map_or(Step::Silent, Step::Item))
    }

    /// Newer versions have types that are not known here. Before the key of such a value is there, it is waited for.
    fn unknown(&mut self, code: u8) -> Stop {
        let newer = self.header.version > VERSION_MAX && code < opcode::PROTECTED;
        if newer && self.refused_key.is_none() {
            let mut cursor = self.cursor();
            let key = cursor.byte().and_then(|_| cursor.string());
            let used = cursor.position();
            match key {
                Ok(key) => {
                    let key = self.input.consume(used, |bytes| text(&key, bytes));
                    self.refused_key = key.ok();
                }
                Err(Stop::Incomplete) => return Stop::Incomplete,
                Err(Stop::Bad(..)) => {}
            }
        }
        Stop::bad(RdbErrorKind::UnknownOpcode(code), 0)
    }

    /// Why a module's data cannot be read: its name stands behind the key.
    fn module(&mut self) -> Stop {
        let mut cursor = self.cursor();
        let mut parts = || Ok((cursor.byte()?, cursor.string()?, cursor.number()?));
        match parts() {
            Ok((_, key, id)) => {
                self.refused_key = self.input.consume(0, |bytes| text(&key, bytes)).ok();
                Stop::bad(RdbErrorKind::Module(ModuleName::of_id(id)), 0)
            }
            Err(stop) => stop,
        }
    }

    /// How many keys of a slot follow: a hint that is not needed.
    fn slot_info(&mut self) -> Result<Step, Stop> {
        let mut cursor = self.cursor();
        cursor.byte()?;
        for _ in 0..3 {
            cursor.number()?;
        }
        let used = cursor.position();
        self.skip(used);
        Ok(Step::Silent)
    }

    fn attribute(&mut self, code: u8) -> Result<Step, Stop> {
        let mut cursor = self.cursor();
        cursor.byte()?;
        let mut attributes = self.attributes;
        match code {
            opcode::EXPIRE_MS => attributes.expire_at = Some(i64::from_le_bytes(cursor.array()?)),
            opcode::EXPIRE_SECS => {
                attributes.expire_at = Some(i64::from(i32::from_le_bytes(cursor.array()?)) * 1000);
            }
            opcode::FREQ => attributes.freq = Some(cursor.byte()?),
            _ => attributes.idle_secs = Some(cursor.number()?),
        }
        let used = cursor.position();
        self.attributes = attributes;
        self.skip(used);
        Ok(Step::Silent)
    }

    fn database(&mut self, code: u8) -> Result<Step, Stop> {
        let mut cursor = self.cursor();
        cursor.byte()?;
        let first = cursor.number()?;
        let item = if code == opcode::SELECT_DB {
            let database = u32::try_from(first)
                .ok()
                .filter(|&number| number < i32::MAX.cast_unsigned());
            Item::SelectDb(database.ok_or(Stop::bad(RdbErrorKind::BadDatabase(first), 1))?)
        } else {
            Item::ResizeDb {
                keys: first,
                expires: cursor.number()?,
            }
        };
        let used = cursor.position();
        self.skip(used);
        Ok(Step::Item(item))
    }

    fn about(&mut self, code: u8) -> Result<Step, Stop> {
        let mut cursor = self.cursor();
        cursor.byte()?;
        let name = cursor.string()?;
        let value = if code == opcode::AUX {
            Some(cursor.string()?)
        } else {
            None
        };
        let used = cursor.position();
        let (name, value) = self.input.consume(used, |bytes| {
            let value = value.map(|value| text(&value, bytes));
            (text(&name, bytes), value)
        });
        let name = name?;
        Ok(Step::Item(match value {
            Some(value) => Item::Aux {
                name,
                value: value?,
            },
            None => Item::Function(name),
        }))
    }

    /// A key with its value, or with the number of records that make it.
    fn entry(&mut self, kind: ValueType) -> Result<Step, Stop> {
        match kind {
            ValueType::Module | ValueType::ModuleOld => return Err(self.module()),
            ValueType::HashTemplateListpack => {
                let templates = core::mem::take(&mut self.templates);
                let step = self.blob(false, |bytes| templates.hash(&bytes));
                self.templates = templates;
                return step;
            }
            ValueType::HashNamed | ValueType::HashNamedListpack => {
                return Err(self.unknown(kind.id()));
            }
            _ => {}
        }
        if let Some(blob) = Blob::of(kind) {
            return self.blob(kind.begins_with_time(), |bytes| blob.decode(bytes));
        }
        let mut cursor = self.cursor();
        cursor.byte()?;
        let key = cursor.string()?;
        let base = match kind.begins_with_time() {
            true => Some(i64::from_le_bytes(cursor.array()?)),
            false => None,
        };
        let count = cursor.number()?;
        let used = cursor.position();
        let key = self.input.consume(used, |bytes| text(&key, bytes));
        let assembly = match kind {
            ValueType::HashTemplate => {
                let names = self.templates.get(count);
                Some(Assembly::named_hash(
                    names.map_err(|kind| Stop::bad(kind, 0))?,
                ))
            }
            _ => Assembly::new(kind, base, count),
        };
        self.state = State::Value(Partial {
            key: key?,
            attributes: core::mem::take(&mut self.attributes),
            begun: false,
            assembly: assembly.ok_or(Stop::bad(RdbErrorKind::UnknownOpcode(kind.id()), 0))?,
        });
        Ok(Step::Silent)
    }

    /// A key whose value is one string.
    fn blob(
        &mut self,
        after_time: bool,
        decode: impl FnOnce(Bytes) -> Result<Value, RdbErrorKind>,
    ) -> Result<Step, Stop> {
        let mut cursor = self.cursor();
        cursor.byte()?;
        let key = cursor.string()?;
        if after_time {
            cursor.array::<8>()?;
        }
        let at = cursor.position();
        let value = cursor.string()?;
        let used = cursor.position();
        let (key, value) = self
            .input
            .consume(used, |bytes| (text(&key, bytes), text(&value, bytes)));
        let key = key?;
        let attributes = core::mem::take(&mut self.attributes);
        let value = match decode(value?) {
            Ok(value) => value,
            Err(kind) => {
                self.refused_key = Some(key);
                return Err(Stop::bad(kind, at));
            }
        };
        Ok(self.finish_entry(key, value, attributes))
    }

    /// Some more records of a value, or its end.
    pub(super) fn value(&mut self) -> Result<Step, Stop> {
        let State::Value(partial) = &mut self.state else {
            return Ok(Step::Silent);
        };
        let (value, ended) = match partial.assembly.step(&mut self.input)? {
            Assembled::Nothing => return Ok(Step::Silent),
            // Empty list nodes are dropped, and only the end shows whether the whole list is empty.
            Assembled::Part(value) if value.is_empty_aggregate() => return Ok(Step::Silent),
            Assembled::Part(value) => (value, false),
            Assembled::End(value) => (value, true),
        };
        let (key, begun) = (partial.key.clone(), partial.begun);
        let attributes = core::mem::take(&mut partial.attributes);
        partial.begun = true;
        if ended {
            let said = partial.assembly.wrong_length();
            self.remark = said.map(|said| Item::Recounted {
                key: key.clone(),
                said,
            });
            self.state = State::Body;
        }
        Ok(if begun {
            Step::Item(Item::More { key, value })
        } else {
            self.finish_entry(key, value, attributes)
        })
    }

    fn finish_entry(&mut self, key: Bytes, value: Value, attributes: Attributes) -> Step {
        if value.is_empty_aggregate() {
            self.skipped_empty += 1;
            return Step::Item(Item::Empty { key });
        }
        Step::Item(Item::Entry {
            key,
            value,
            attributes,
        })
    }
}
