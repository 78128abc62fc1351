//! The encodings of the module type `ReJSON-RL` in snapshots and `DUMP` payloads.
//!
//! | Version | Written by | Contents |
//! | --- | --- | --- |
//! | 0 | RedisJSON 1 | A tag and the data of each value |
//! | 2 | Early RedisJSON 2 | JSON text, followed by the name and path of an optional index |
//! | 3 | RedisJSON 2 and Redis 8 before 8.8, valkey-json | JSON text |
//! | 4 | Redis 8.8 | CBOR |
//!
//! Each decoder produces JSON text, which is then parsed like any other.

mod cbor;
mod tagged;

use shoal_keyspace::extension::{Error, ModuleReader, ModuleWriter, ValueType};

use crate::limits::Source;
use crate::text;
use crate::tree::Node;

impl ValueType for Node {
    const NAME: &str = "ReJSON-RL";
    /// The newest version that both Redis and Valkey load.
    const VERSION: u16 = 3;

    fn save(&self, out: &mut ModuleWriter<'_>) {
        out.string(&self.value().to_text());
    }

    fn load(input: &mut ModuleReader, version: u16) -> Result<Self, Error> {
        let text = match version {
            0 => tagged::to_json(input)?.into(),
            2 => {
                let text = input.string()?;
                if input.unsigned()? != 0 {
                    input.string()?;
                    input.string()?;
                }
                text
            }
            3 => input.string()?,
            4 => cbor::to_json(&input.string()?)?.into(),
            _ => return Err(invalid(&format!("unknown encoding version {version}"))),
        };
        let parsed = text::parse(&text, Source::Replay).map_err(|reason| invalid(&reason))?;
        Ok(Self::new(&parsed.text))
    }

    fn heap_bytes(&self) -> usize {
        self.value().heap_bytes()
    }
}

fn invalid(reason: &str) -> Error {
    Error::new(format!("ERR cannot load the JSON document: {reason}"))
}
