//! Generates the value of a module type.
#![allow(dead_code, reason = "each target uses only some of the methods")]

use shoal_rdb::{ModuleName, ModuleValue, ModuleWriter};

use super::draw::Draw;
use super::rdb_output::Output;

const ALPHABET: &str = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

#[derive(Debug)]
pub struct Module {
    pub name: ModuleName,
    pub version: u16,
    id: u64,
    items: Vec<Item>,
}

#[derive(Debug)]
enum Item {
    Signed(i64),
    Unsigned(u64),
    Float(f32),
    Double(f64),
    String(Vec<u8>),
}

impl Module {
    pub fn generate(draw: &mut Draw) -> Self {
        let (codes, version) = (draw.list(9, |draw| draw.below(64)), draw.number(1023));
        let name = String::from_iter(codes.iter().map(|code| &ALPHABET[*code..][..1]));
        for invalid in [&name[1..], &format!("{name}a"), &format!("{}.", &name[1..])] {
            assert_eq!(ModuleName::new(invalid), None);
        }
        Self {
            name: ModuleName::new(&name).unwrap(),
            version: version as u16,
            id: codes.iter().fold(0, |id, code| id * 64 + *code as u64) * 1024 + version,
            items: draw.up_to(5, |draw| match draw.below(6) {
                0 => Item::Signed(draw.signed()),
                1 => Item::Unsigned(draw.number(u64::MAX)),
                2 => Item::Float(draw.double() as f32),
                3 => Item::Double(draw.double()),
                _ => Item::String(draw.bytes(300)),
            }),
        }
    }

    pub fn encode(&self, output: &mut Output<'_>) {
        output.length(self.id);
        self.encode_items(output);
    }

    pub fn encode_items(&self, output: &mut Output<'_>) {
        for item in &self.items {
            // Redis writes the tag of an unsigned integer for a signed one, but reads both.
            let signed = if output.is_canonical { 2 } else { 1 };
            output.length(match item {
                Item::Signed(_) => signed,
                Item::Unsigned(_) => 2,
                Item::Float(_) => 3,
                Item::Double(_) => 4,
                Item::String(_) => 5,
            });
            match item {
                Item::Signed(number) => output.length(*number as u64),
                Item::Unsigned(number) => output.length(*number),
                Item::Float(number) => output.out.extend(number.to_le_bytes()),
                Item::Double(number) => output.out.extend(number.to_le_bytes()),
                Item::String(text) => output.string(text),
            }
        }
        output.length(0);
    }

    pub fn save(&self, writer: &mut ModuleWriter<'_>) {
        for item in &self.items {
            match item {
                Item::Signed(number) => writer.signed(*number),
                Item::Unsigned(number) => writer.unsigned(*number),
                Item::Float(number) => writer.float(*number),
                Item::Double(number) => writer.double(*number),
                Item::String(text) => writer.string(text),
            }
        }
    }

    pub fn check(&self, value: &ModuleValue) {
        assert_eq!((value.name(), value.version()), (self.name, self.version));
        let mut reader = value.clone().into_reader();
        for item in &self.items {
            assert!(!reader.is_empty());
            match item {
                Item::Signed(number) => assert_eq!(reader.signed(), Ok(*number)),
                Item::Unsigned(number) => assert_eq!(reader.unsigned(), Ok(*number)),
                Item::Float(number) => assert_eq!(reader.float(), Ok(*number)),
                Item::Double(number) => assert_eq!(reader.double(), Ok(*number)),
                Item::String(text) => assert_eq!(reader.string().unwrap(), text),
            }
        }
        assert!(reader.is_empty() && reader.string().is_err());

        let first = || value.clone().into_reader();
        let kinds = [
            first().unsigned().is_ok(),
            first().float().is_ok(),
            first().double().is_ok(),
            first().string().is_ok(),
        ];
        assert_eq!(
            kinds.into_iter().filter(|it| *it).count(),
            self.items.len().min(1)
        );
    }
}
