//! Finds the witnesses that a machine could load after a crash, and also after a power loss.

use std::collections::BTreeMap;

use shoal_core::shoal_keyspace::shoal_rdb::{self, Item, Reader, Value};
use shoal_resp::{Limits, Progress, RequestParser};
use shoal_simnet::HostId;
use shoal_simworld::World;

use super::{PREFIX, Set};

const AOF_DIRECTORY: &str = "appendonlydir";

/// The witnesses in the files of one machine.
#[derive(Clone, Default)]
pub(super) struct Files {
    /// The witnesses in RDB files, including those that were set aside.
    snapshots: Set,
    aof: Replay,
    /// The witnesses in each RDB file so far, by its length and checksum. `None` if it is invalid.
    parsed: BTreeMap<(usize, [u8; 8]), Option<Set>>,
    /// The disk's numbers of replacements and of syncs when it was read.
    version: Option<(u64, u64)>,
}

/// The state of a replay of the AOF.
#[derive(Clone, Default)]
struct Replay {
    /// The path of each part so far, and the number of its bytes that have been read.
    parts: Vec<(String, usize)>,
    witnesses: Set,
    /// The witnesses before the current transaction, which a load would undo.
    before_multi: Option<Set>,
}

impl Files {
    /// Returns the witnesses on the disk of `host`, and reads only what has changed.
    pub(super) fn read(&mut self, world: &World, host: HostId, has_aof: bool) -> Set {
        let version = (world.disk_replacements(host), world.disk_syncs(host));
        let known = self.version.replace(version);
        if known != self.version {
            self.snapshots = 0;
            for (path, _) in world.files(host) {
                // A node that repairs itself also renames the files that are sound.
                let is_rdb = path.ends_with(".rdb") || path.contains(".rdb.damaged-");
                // A node with an AOF never loads its snapshot.
                let is_ignored = has_aof && path == "dump.rdb";
                if is_rdb && !is_ignored && !path.contains("temp-") && !path.contains('/') {
                    let bytes = world.durable_file(host, &path);
                    self.snapshots |= bytes.and_then(|it| self.parse(it)).unwrap_or(0);
                }
            }
            let has_grown = |(path, len): &(String, usize)| {
                world
                    .durable_file(host, path)
                    .is_some_and(|it| it.len() > *len)
            };
            if known.is_some_and(|it| it.0 != version.0)
                || self.aof.parts.iter().rev().skip(1).any(has_grown)
            {
                self.aof = Replay::default();
            }
            if !has_aof || self.read_aof(world, host).is_none() {
                self.aof = Replay::default();
            }
        }
        self.snapshots | self.aof.before_multi.unwrap_or(self.aof.witnesses)
    }

    /// Continues the replay. Returns `None` if a part is missing or invalid.
    fn read_aof(&mut self, world: &World, host: HostId) -> Option<()> {
        let manifest =
            world.durable_file(host, &format!("{AOF_DIRECTORY}/appendonly.aof.manifest"))?;
        let paths = str::from_utf8(manifest).ok()?.lines().filter_map(|line| {
            // Parts of type `h` are history, and are not loaded.
            match Vec::from_iter(line.split(' '))[..] {
                ["file", name, "seq", _, "type", "b" | "i", ..] => {
                    Some(format!("{AOF_DIRECTORY}/{name}"))
                }
                _ => None,
            }
        });
        for path in paths.skip(self.aof.parts.len().saturating_sub(1)) {
            let bytes = world.durable_file(host, &path)?;
            let start = self
                .aof
                .parts
                .pop_if(|it| it.0 == path)
                .map_or(0, |it| it.1);
            let end = if path.ends_with(".rdb") {
                self.aof.witnesses = self.parse(bytes)?;
                bytes.len()
            } else {
                self.aof.apply(bytes, start)?
            };
            self.aof.parts.push((path, end));
        }
        Some(())
    }

    fn parse(&mut self, rdb: &[u8]) -> Option<Set> {
        let entry = self.parsed.entry((rdb.len(), *rdb.last_chunk()?));
        *entry.or_insert_with(|| witnesses_in(rdb))
    }
}

impl Replay {
    /// Applies the whole commands from `offset` on, and returns their end.
    fn apply(&mut self, bytes: &[u8], mut offset: usize) -> Option<usize> {
        // An annotation parses as an inline command.
        let mut parser = RequestParser::new(Limits::default());
        while let Progress::Request { consumed } = parser.parse(bytes.get(offset..)?).ok()? {
            let args = parser.args(&bytes[offset..]);
            let keys = args.iter().fold(0, |set, arg| set | witness_named(arg));
            match &args.get(0).unwrap_or_default().to_ascii_uppercase()[..] {
                b"MULTI" => self.before_multi = Some(self.witnesses),
                b"EXEC" => self.before_multi = None,
                // No client sends `FLUSHDB` to a database with witnesses.
                b"FLUSHALL" => self.witnesses = 0,
                b"DEL" | b"UNLINK" => self.witnesses &= !keys,
                _ => self.witnesses |= keys,
            }
            offset += consumed;
        }
        Some(offset)
    }
}

/// Returns the witnesses that have their right values in an RDB file, unless it is invalid.
fn witnesses_in(rdb: &[u8]) -> Option<Set> {
    let (mut reader, mut set) = (Reader::new(shoal_rdb::Limits::default()), 0);
    reader.keep_module_values();
    reader.feed(rdb);
    while let Some(item) = reader.next().ok()? {
        if let Item::Entry {
            key,
            value: Value::String(value),
            attributes,
        } = item
            && value.ends_with(&key)
            && attributes.expire_at.is_none()
        {
            set |= witness_named(&key);
        }
    }
    reader.finish().ok().map(|()| set)
}

/// Returns the witness with this key, as a set.
fn witness_named(key: &[u8]) -> Set {
    let number = || {
        let digits = key.strip_prefix(PREFIX.as_bytes())?.get(..3)?;
        Set::checked_shl(1, str::from_utf8(digits).ok()?.parse().ok()?)
    };
    number().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use shoal_rdb::{Attributes, Writer, WriterConfig};

    use super::*;

    #[test]
    fn rdb_file_counts_only_if_complete_and_with_the_right_value() {
        let mut writer = Writer::new(WriterConfig::default());
        writer.string(&Attributes::default(), b"witness000", b"other");
        writer.string(&Attributes::default(), b"witness001", b"witness001");
        let file = writer.finish();
        assert_eq!(witnesses_in(&file), Some(0b10));
        assert!((0..file.len()).all(|len| witnesses_in(&file[..len]).is_none()));
    }
}
