//! Decoding of the body of an RDB file: the opcodes and key-value pairs between the header and the
//! checksum.
//!
//! The reader works in steps, and each step normally consumes a whole item or nothing. The
//! exception is a collection that is stored element by element, which can take several steps.

use alloc::vec::Vec;

use bytes::Bytes;

use super::{Reader, State, Step};
use crate::assembly::{Assembled, Assembly};
use crate::blob::Blob;
use crate::cursor::Stop;
use crate::error::RdbErrorKind;
use crate::header::Family;
use crate::item::{Attributes, Item};
use crate::module::{self, ModuleName};
use crate::record::text;
use crate::skip::{Skipper, unsupported};
use crate::string_assembly::{self, StringAssembly};
use crate::types::{VERSION_MAX, ValueType, opcode};
use crate::value::Value;
use crate::writer::VERSION_VALKEY;

/// A key whose value is partially decoded.
#[derive(Debug)]
pub(super) struct Partial {
    pub(super) key: Bytes,
    attributes: Attributes,
    /// Whether the first part of the value has been returned as an `Item::Entry`. All later parts
    /// are returned as `Item::More`.
    begun: bool,
    pub(super) assembly: Assembly,
}

impl Reader {
    /// Returns the next item if it is a complete and valid entry with a short string value.
    /// Otherwise, consumes nothing.
    ///
    /// Such entries are the most common items, and passing one through the results of the general
    /// steps takes longer than decoding it.
    #[inline(always)]
    pub(super) fn short_string(&mut self) -> Option<Item> {
        let mut cursor = self.cursor();
        let is_next = matches!(self.state, State::Body) && self.notice.is_none();
        if !is_next || cursor.byte().ok()? != ValueType::String.id() {
            return None;
        }
        let (key, value) = (cursor.string().ok()?, cursor.string().ok()?);
        if cursor.decoded_size() > string_assembly::STEP {
            return None;
        }
        let (used, bytes) = (cursor.position(), self.input.shared());
        let (key, value) = (text(&key, bytes).ok()?, text(&value, bytes).ok()?);
        self.input.advance(used);
        Some(Item::Entry {
            key,
            value: Value::String(value),
            attributes: core::mem::take(&mut self.attributes),
        })
    }

    pub(super) fn body(&mut self) -> Result<Step, Stop> {
        let mut cursor = self.cursor();
        let code = cursor.byte()?;
        let newer = self.header.version > VERSION_MAX;
        let is_redis = self.header.family == Family::Redis;
        match code {
            opcode::EOF => {
                self.skip(1);
                self.state = State::Checksum;
                Ok(Step::Continue)
            }
            opcode::EXPIRE_MS | opcode::EXPIRE_SECS | opcode::FREQ | opcode::IDLE => {
                self.attribute(code)
            }
            opcode::SELECT_DB | opcode::RESIZE_DB => self.database(code),
            opcode::AUX | opcode::FUNCTION => self.aux_or_function(code),
            opcode::MODULE_AUX => {
                let why = RdbErrorKind::Module(ModuleName::of_id(cursor.number()?));
                if !self.skips_unsupported {
                    return Err(Stop::bad(why, 0));
                }
                self.begin_skipping(1, Skipper::module(), Some(Item::LeftOut { key: None, why }));
                Ok(Step::Continue)
            }
            opcode::SLOT_INFO if newer => self.slot_info(),
            opcode::KEY_METADATA if newer && is_redis => {
                self.begin_skipping(1, Skipper::metadata(), None);
                Ok(Step::Continue)
            }
            opcode::KEY_METADATA if newer => self.slot_import(),
            opcode::TEMPLATE if newer && is_redis => self.template(),
            opcode::PROTECTED if newer && is_redis => {
                self.skip(1);
                Ok(Step::Continue)
            }
            opcode::FUNCTION_PRE_RELEASE => Err(Stop::bad(RdbErrorKind::OldFunction, 0)),
            // Accept a hash with field TTLs even if the RDB version in the header predates that
            // type, as Redis 8 does. Such a file results when a streaming writer sends the header
            // before it reaches the hash; see `Writer::check_version`.
            _ if code == ValueType::HashTimed.id() && is_redis => self.entry(ValueType::HashTimed),
            // An extended stream does not raise the version in the header of the files that this
            // crate writes; see `ValueWriter::extended_stream`.
            _ if code == ValueType::Stream5.id() && self.header.version <= VERSION_VALKEY => {
                self.entry(ValueType::Stream5)
            }
            _ => match ValueType::for_header(self.header, code) {
                Some(ValueType::Module) => {
                    cursor.string()?;
                    let name = ModuleName::of_id(cursor.number()?);
                    if self
                        .kept_modules
                        .as_ref()
                        .is_none_or(|kept| kept.contains(&name))
                    {
                        self.entry(ValueType::Module)
                    } else if self.skips_unsupported {
                        self.skip_key(code, RdbErrorKind::Module(name))
                    } else {
                        Err(self.module())
                    }
                }
                Some(kind) => self.entry(kind),
                None if self.skips_unsupported => {
                    self.skip_key(code, unsupported(self.header, code))
                }
                None => Err(self.refuse(code)),
            },
        }
    }

    /// Starts reading a template, which is a list of field names that several hashes share.
    fn template(&mut self) -> Result<Step, Stop> {
        let mut cursor = self.cursor();
        cursor.byte()?;
        let (id, count) = (cursor.number()?, cursor.number()?);
        let used = cursor.position();
        self.skip(used);
        let assembly = Assembly::new(ValueType::Set, None, count);
        let assembly = assembly.ok_or(Stop::bad(RdbErrorKind::EmptyAggregate, 0))?;
        self.state = State::Names(id, Vec::new(), assembly);
        Ok(Step::Continue)
    }

    /// Reads more field names of the current hash template, which is a list of field names that
    /// several hashes share. Stores the template once it is complete.
    pub(super) fn names(&mut self) -> Result<Step, Stop> {
        let State::Names(id, names, assembly) = &mut self.state else {
            return Ok(Step::Continue);
        };
        let (part, ended) = match assembly.step(&mut self.input)? {
            Assembled::Nothing => return Ok(Step::Continue),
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
        Ok(Step::Continue)
    }

    /// Starts skipping a key with an unsupported value. Fails if the value's layout is unknown.
    fn skip_key(&mut self, code: u8, why: RdbErrorKind) -> Result<Step, Stop> {
        let Some(value) = Skipper::value(self.header, code) else {
            return Err(self.refuse(code));
        };
        let mut cursor = self.cursor();
        cursor.byte()?;
        let key = cursor.string()?;
        let used = cursor.position();
        let key = self.input.consume(used, |bytes| text(&key, bytes))?;
        self.attributes = Attributes::default();
        self.begin_skipping(
            0,
            value,
            Some(Item::LeftOut {
                key: Some(key),
                why,
            }),
        );
        Ok(Step::Continue)
    }

    fn begin_skipping(&mut self, used: usize, skipper: Skipper, notice: Option<Item>) {
        self.skip(used);
        self.state = State::Skipping(skipper, notice);
    }

    pub(super) fn continue_skipping(&mut self) -> Result<Step, Stop> {
        let State::Skipping(skipper, notice) = &mut self.state else {
            return Ok(Step::Continue);
        };
        if !skipper.step(&mut self.input)? {
            return Ok(Step::Continue);
        }
        let notice = notice.take();
        self.state = State::Body;
        Ok(notice.map_or(Step::Continue, Step::Item))
    }

    /// Returns the error for a type byte that cannot be decoded.
    ///
    /// If the byte is a known value type, a key follows. This method then reads it into
    /// `refused_key`, and returns `Stop::Incomplete` until it has arrived. Any other byte may be an
    /// opcode, whose operands would be mistaken for the length of a key.
    fn refuse(&mut self, code: u8) -> Stop {
        let why = unsupported(self.header, code);
        let has_key = matches!(why, RdbErrorKind::UnsupportedType(_))
            || ValueType::for_header(self.header, code).is_some();
        if has_key {
            let mut cursor = self.cursor();
            match cursor.byte().and_then(|_| cursor.string()) {
                Ok(key) => self.refused_key = self.input.consume(0, |bytes| text(&key, bytes)).ok(),
                Err(Stop::Incomplete) => return Stop::Incomplete,
                Err(Stop::Bad(..)) => {}
            }
        }
        Stop::bad(why, 0)
    }

    /// Returns the error for a key that holds module data. Reads the key and the module ID after
    /// it, so that the error can name the module.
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

    /// Skips the key count hint for a slot.
    fn slot_info(&mut self) -> Result<Step, Stop> {
        let mut cursor = self.cursor();
        cursor.byte()?;
        for _ in 0..3 {
            cursor.number()?;
        }
        let used = cursor.position();
        self.skip(used);
        Ok(Step::Continue)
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
        Ok(Step::Continue)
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

    fn aux_or_function(&mut self, code: u8) -> Result<Step, Stop> {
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

    /// Reads a key. If its value is stored as one string, reads the whole value too. Otherwise,
    /// reads the number of elements and prepares to decode them in later steps.
    fn entry(&mut self, kind: ValueType) -> Result<Step, Stop> {
        match kind {
            ValueType::ModuleOld => return Err(self.module()),
            ValueType::HashTemplateListpack => {
                let templates = core::mem::take(&mut self.templates);
                let step = self.blob(|bytes| templates.hash(&bytes));
                self.templates = templates;
                return step;
            }
            ValueType::HashNamed | ValueType::HashNamedListpack => {
                return Err(self.refuse(kind.id()));
            }
            _ => {}
        }
        if let Some(blob) = Blob::of(kind) {
            if kind == ValueType::String && self.begin_long_string()? {
                return Ok(Step::Continue);
            }
            return self.blob(|bytes| blob.decode(bytes));
        }
        let mut cursor = self.cursor();
        let code = cursor.byte()?;
        let key = cursor.string()?;
        let base = if ValueType::begins_with_time(code) {
            Some(i64::from_le_bytes(cursor.array()?))
        } else {
            None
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
        Ok(Step::Continue)
    }

    /// Reads the key of a string value, if that value is long.
    #[inline]
    fn begin_long_string(&mut self) -> Result<bool, Stop> {
        let mut cursor = self.cursor();
        cursor.byte()?;
        let key = cursor.string()?;
        let Some(string) = StringAssembly::begin(&mut cursor)? else {
            return Ok(false);
        };
        let used = cursor.position();
        let key = self.input.consume(used, |bytes| text(&key, bytes))?;
        (self.state, self.long_string) = (State::LongString(key), Some(string));
        Ok(true)
    }

    pub(super) fn continue_long_string(&mut self) -> Result<Step, Stop> {
        let string = self.long_string.as_mut();
        let is_complete = string.map_or(Ok(false), |it| it.step(&mut self.input))?;
        if let Some(item) = self.string_part(is_complete) {
            return Ok(Step::Item(item));
        }
        let Some(string) = self.long_string.take_if(|_| is_complete) else {
            return Ok(Step::Continue);
        };
        if let State::LongString(key) = &self.state {
            let (key, attributes) = (key.clone(), core::mem::take(&mut self.attributes));
            self.state = State::Body;
            return Ok(self.finish_entry(key, Value::String(string.finish()), attributes));
        }
        if let State::Value(partial) = &mut self.state
            && let Assembly::Module(value) = &mut partial.assembly
        {
            value.push_long_string(string.finish());
        }
        Ok(Step::Continue)
    }

    /// Returns the new text of a long string value, if the reader splits those and it is enough.
    fn string_part(&mut self, is_last: bool) -> Option<Item> {
        const LEN_MIN: usize = 256 * 1024;
        let (is_begun, State::LongString(key)) = (self.is_string_begun?, &self.state) else {
            return None;
        };
        let mut part = None;
        self.long_string.as_mut()?.hand_out(|text| {
            part = (is_last || text.len() >= LEN_MIN).then(|| Bytes::copy_from_slice(text));
            part.is_some()
        });
        let (value, key) = (Value::String(part?), key.clone());
        self.is_string_begun = Some(!is_last);
        if is_last {
            (self.state, self.long_string) = (State::Body, None);
        }
        let attributes = core::mem::take(&mut self.attributes);
        Some(match is_begun {
            true => Item::More { key, value },
            false => Item::Entry {
                key,
                value,
                attributes,
            },
        })
    }

    /// Reads a key whose value is stored as one string.
    fn blob(
        &mut self,
        decode: impl FnOnce(Bytes) -> Result<Value, RdbErrorKind>,
    ) -> Result<Step, Stop> {
        let mut cursor = self.cursor();
        let code = cursor.byte()?;
        let key = cursor.string()?;
        if ValueType::begins_with_time(code) {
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

    /// Decodes more elements of the current collection. Returns an item once a batch of elements is
    /// complete: `Item::Entry` for the first batch, and `Item::More` for later ones.
    pub(super) fn value(&mut self) -> Result<Step, Stop> {
        let State::Value(partial) = &mut self.state else {
            return Ok(Step::Continue);
        };
        let mut cursor = self.input.cursor();
        if matches!(partial.assembly, Assembly::Module(_))
            && module::is_string(&mut cursor)?
            && let Some(string) = StringAssembly::begin(&mut cursor)?
        {
            let used = cursor.position();
            self.long_string = Some(string);
            self.skip(used);
            return Ok(Step::Continue);
        }
        let (value, ended) = match partial.assembly.step(&mut self.input)? {
            Assembled::Nothing => return Ok(Step::Continue),
            // Skip a part that has no elements, which happens if all its quicklist nodes were
            // empty. The list itself may not be empty, because later nodes can have elements.
            Assembled::Part(value) if value.is_empty_aggregate() => return Ok(Step::Continue),
            Assembled::Part(value) => (value, false),
            Assembled::End(value) => (value.with_extensions(self.keeps_extended_streams), true),
        };
        let (key, begun) = (partial.key.clone(), partial.begun);
        let attributes = core::mem::take(&mut partial.attributes);
        partial.begun = true;
        if ended {
            let stored_length = partial.assembly.wrong_length();
            self.notice = stored_length.map(|said| Item::Recounted {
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
