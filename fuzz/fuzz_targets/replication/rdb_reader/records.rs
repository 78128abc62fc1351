//! The records of a file whose meaning depends on its version or on the reader's options.

use shoal_rdb::{Attributes, Bytes, Item, RdbErrorKind, Value};

use super::encodings::{element, listpack_forms, listpack_of};
use super::module::Module;
use super::rdb_output::Output;

pub const STRING_MAX: u64 = 1000;

pub struct File<'a, 'm> {
    pub output: Output<'a>,
    pub version: u16,
    pub skips: bool,
    pub keeps_all: bool,
    /// A value of the module type that the reader always keeps.
    pub kept: &'m Module,
    pub expected: Vec<Expected<'m>>,
    pub imports: Vec<Import>,
}

type Import = (Vec<u8>, Vec<(u16, u16)>);
type Head = (Bytes, Attributes);
/// The error, and the key that the reader must name.
type Failure = (RdbErrorKind, Option<Bytes>);

pub enum Expected<'m> {
    Item(Item),
    Hash(Head, Vec<(Bytes, Bytes)>),
    /// The value of the kept type, unless another one follows.
    Module(Head, &'m Module, Option<Module>),
}

/// Returns a listpack in which each integer has the form of an integer.
pub fn canonical_listpack(texts: &[Vec<u8>]) -> Vec<u8> {
    let entries = texts.iter().map(|text| listpack_forms(text).remove(0));
    listpack_of(&Vec::from_iter(entries), texts.len() as u16)
}

impl File<'_, '_> {
    pub fn record(&mut self) -> Result<(), Failure> {
        let is_new_redis = (12..80).contains(&self.version);
        match self.output.draw.below(24) {
            0..=2 => self.string()?,
            3 => self.empty(),
            4..=6 => self.module()?,
            7 => {
                self.output.out.push(0xf7);
                self.kept.encode(&mut self.output);
                self.leave_out(None, RdbErrorKind::Module(self.kept.name))?;
            }
            8..=11 if is_new_redis => self.template()?,
            8..=11 if self.version >= 80 => self.import()?,
            12..=15 if self.version > 11 => self.unsupported()?,
            16 => return Err(self.invalid()),
            17 | 18 if self.version > 11 => {
                self.output.out.push(0xf4);
                (0..3).for_each(|_| self.number());
            }
            19 if is_new_redis => self.output.out.push(0xf1),
            20 | 21 if is_new_redis => {
                self.output.out.push(0xf3);
                for _ in 0..self.count() {
                    self.output.out.extend(b"clas");
                    Module::generate(self.output.draw).encode_items(&mut self.output);
                }
            }
            _ => self.string()?,
        }
        Ok(())
    }

    fn number(&mut self) {
        let number = self.output.draw.number(u64::MAX);
        self.output.length(number);
    }

    fn count(&mut self) -> usize {
        let count = self.output.draw.below(3);
        self.output.length(count as u64);
        count
    }

    fn text(&mut self) -> Bytes {
        let text = element(self.output.draw, 30);
        self.output.string(&text);
        text.into()
    }

    fn head(&mut self, kind: u8) -> Head {
        let freq = self.output.draw.maybe(|draw| draw.word() as u8);
        self.output
            .out
            .extend(freq.iter().flat_map(|freq| [0xf9, *freq]));
        self.output.out.push(kind);
        (
            self.text(),
            Attributes {
                freq,
                ..Attributes::default()
            },
        )
    }

    fn leave_out(&mut self, key: Option<Bytes>, why: RdbErrorKind) -> Result<(), Failure> {
        assert!(why.is_unsupported());
        if !self.skips {
            return Err((why, key));
        }
        self.expected
            .push(Expected::Item(Item::LeftOut { key, why }));
        Ok(())
    }

    fn string(&mut self) -> Result<(), Failure> {
        let (key, attributes) = self.head(0);
        let len =
            self.output
                .draw
                .pick(&[0, 1, 2, 3, 4, 5, 6, 7, 8, 9, STRING_MAX, STRING_MAX + 1]);
        let text = vec![b'x'; len as usize];
        self.output.string(&text);
        if len > STRING_MAX {
            return Err((
                RdbErrorKind::StringTooLong {
                    len,
                    max: STRING_MAX,
                },
                None,
            ));
        }
        let value = Value::String(text.into());
        self.expected.push(Expected::Item(Item::Entry {
            key,
            value,
            attributes,
        }));
        Ok(())
    }

    fn empty(&mut self) {
        let kind = self.output.draw.pick(&[1, 2, 3, 4, 5, 11, 16, 17, 18, 20]);
        let (key, _) = self.head(kind);
        match kind {
            ..11 => self.output.length(0),
            11 => self.output.string(&[2, 0, 0, 0, 0, 0, 0, 0]),
            _ => {
                // One node, which is a listpack.
                self.output.out.extend([1, 2].iter().filter(|_| kind == 18));
                self.output.string(&canonical_listpack(&[]));
            }
        }
        self.expected.push(Expected::Item(Item::Empty { key }));
    }

    fn module(&mut self) -> Result<(), Failure> {
        let is_pre_release = self.output.draw.one_in(10);
        let head = self.head(if is_pre_release { 6 } else { 7 });
        let other = self.output.draw.maybe(Module::generate);
        let module = other.as_ref().unwrap_or(self.kept);
        module.encode(&mut self.output);
        let why = RdbErrorKind::Module(module.name);
        if is_pre_release {
            return Err((why, Some(head.0)));
        }
        if other.is_some() && !self.keeps_all {
            return self.leave_out(Some(head.0), why);
        }
        self.expected.push(Expected::Module(head, self.kept, other));
        Ok(())
    }

    /// Appends two templates, and a hash that uses one of them or an unknown one.
    fn template(&mut self) -> Result<(), Failure> {
        let first = self.output.draw.number(1 << 40) * 3;
        let templates = [&["a", "7", ""][..], &["b"]];
        for (id, names) in (first..).zip(templates) {
            self.output.out.push(0xf2);
            self.output.length(id);
            self.output.length(names.len() as u64);
            names
                .iter()
                .for_each(|name| self.output.string(name.as_bytes()));
        }
        let (index, is_packed) = (
            self.output.draw.pick(&[0, 0, 0, 1, 1, 2]),
            self.output.draw.flag(),
        );
        let (id, names) = (first + index as u64, templates[index % 2]);
        let mut values = self.output.draw.list(names.len(), |draw| element(draw, 30));
        let head = self.head(if is_packed { 30 } else { 32 });
        let is_odd = is_packed && self.output.draw.one_in(8);
        if is_packed {
            values.resize(names.len() + usize::from(is_odd), Vec::new());
            self.output.string(&canonical_listpack(
                &[&[id.to_string().into()], &values[..]].concat(),
            ));
        } else {
            self.output.length(id);
            values.iter().for_each(|value| self.output.string(value));
        }
        if index == 2 || is_odd {
            let kind = if index == 2 {
                RdbErrorKind::UnknownTemplate(id)
            } else {
                RdbErrorKind::OddHash
            };
            return Err((kind, is_packed.then_some(head.0)));
        }
        let pairs = names
            .iter()
            .zip(values)
            .map(|(name, value)| (Bytes::from(*name), value.into()));
        self.expected.push(Expected::Hash(head, pairs.collect()));
        Ok(())
    }

    fn import(&mut self) -> Result<(), Failure> {
        self.output.out.push(0xf3);
        let name = vec![b'n'; self.output.draw.pick(&[40, 40, 40, 40, 256, 257])];
        self.output.length(name.len() as u64);
        self.output.out.extend(&name);
        if name.len() > 256 {
            return Err((RdbErrorKind::StringTooLong { len: 257, max: 256 }, None));
        }
        let declared: usize = self.imports.iter().map(|it| it.1.len().max(1)).sum();
        if self.output.draw.one_in(10) {
            let excess = self.output.draw.below(2);
            self.output.length((16384 - declared + excess) as u64);
            self.output.out.extend([2, 1]);
            let range = RdbErrorKind::BadImportRange { first: 2, last: 1 };
            return Err(([range, RdbErrorKind::TooManyImportRanges][excess], None));
        }
        let mut ranges = Vec::new();
        for _ in 0..self.count() {
            let last = self.output.draw.number(16384);
            let first = self.output.draw.number(last);
            self.output.length(first);
            self.output.length(last);
            if last > 16383 {
                return Err((RdbErrorKind::BadImportRange { first, last }, None));
            }
            ranges.push((first as u16, last as u16));
        }
        self.imports.push((name, ranges));
        Ok(())
    }

    /// Appends a value that the reader can only skip.
    fn unsupported(&mut self) -> Result<(), Failure> {
        const SET: &str = "Redis set with member TTLs";
        let (kind, name, layout) = match self.version {
            80.. => (23, "Valkey path hash", "*t*tt"),
            _ => self.output.draw.pick(&[
                (28, "Redis 8 array", "a"),
                (34, SET, "8t"),
                (35, SET, "8*nt"),
            ]),
        };
        let (key, _) = self.head(kind);
        if kind == 35 && self.output.draw.one_in(4) {
            // The reader skips 1024 fields in one step.
            self.fields("8");
            self.output.length(600);
            self.output.out.extend(b"\x07\x01m".repeat(600));
        } else {
            self.fields(layout);
        }
        self.leave_out(Some(key), RdbErrorKind::UnsupportedType(name))
    }

    /// Appends a number, a text, 8 bytes or an array for each letter. `*` repeats the rest.
    fn fields(&mut self, layout: &str) {
        for (index, letter) in layout.char_indices() {
            match letter {
                'n' => self.number(),
                't' => drop(self.text()),
                '8' => self.output.out.extend([0xff; 8]),
                '*' => return (0..self.count()).for_each(|_| self.fields(&layout[index + 1..])),
                _ => {
                    let (count, has_position) = (self.count(), self.output.draw.flag());
                    self.output.length(has_position.into());
                    self.fields(if has_position { "n" } else { "" });
                    for kind in self.output.draw.list(count, |draw| draw.below(4)) {
                        self.number();
                        self.output.length(kind as u64);
                        self.fields(["t", "8", "8", "t"][kind]);
                    }
                }
            }
        }
    }

    /// Appends a byte that has no meaning in the file's version, or an invalid record.
    fn invalid(&mut self) -> Failure {
        let (bytes, kind): (&[u8], _) = self.output.draw.pick(&[
            (&[0xf6][..], RdbErrorKind::OldFunction),
            (
                &[0xfe, 0x80, 0x7f, 0xff, 0xff, 0xff],
                RdbErrorKind::BadDatabase(i32::MAX as u64),
            ),
            (&[0xfe, 0x82], RdbErrorKind::BadLength(0x82)),
            (&[0xfe, 0xc1], RdbErrorKind::BadLength(0xc1)),
            (&[0xfa, 0xc4], RdbErrorKind::BadStringEncoding(4)),
        ]);
        if self.output.draw.one_in(3) {
            self.output.out.extend(bytes);
            return (kind, None);
        }
        let code = self.output.draw.pick(match self.version {
            ..12 => &[8, 22, 23, 25, 26, 28, 32, 34, 35, 0xf1, 0xf2, 0xf3, 0xf4],
            12..80 => &[8, 29, 31, 33, 107, 0xf0],
            _ => &[24, 25, 26, 28, 32, 34, 0xf1, 0xf2],
        });
        // Only DUMP payloads have these two types. Any bytes may follow the other codes.
        let key = if matches!(code, 29 | 31) {
            let (key, _) = self.head(code);
            Some(key)
        } else {
            let operands = self.output.draw.bytes(12);
            self.output.out.push(code);
            self.output.out.extend(operands);
            None
        };
        (RdbErrorKind::UnknownOpcode(code), key)
    }
}
