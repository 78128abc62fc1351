//! Finds witnesses in the data files of a machine, without the code that loads those files.

use shoal_resp::{Limits, Progress, RequestParser};
use shoal_simnet::HostId;

use super::{PREFIX, Set};
use crate::world::World;

const AOF_DIRECTORY: &str = "appendonlydir";

/// The witnesses in the files of one machine.
#[derive(Clone, Default)]
pub(super) struct Files {
    /// The witnesses in RDB files, including those that were set aside.
    snapshots: Set,
    /// The witnesses that remain after a replay of the AOF.
    aof: Set,
    /// The last part of the AOF, and the number of its bytes that have been read.
    tail: Option<(String, usize)>,
    /// The disk's numbers of replacements and of changes when it was read.
    version: Option<(u64, u64)>,
}

impl Files {
    /// Returns the witnesses on the disk of `host`, and reads only what has changed.
    pub(super) fn read(&mut self, world: &World, host: HostId) -> Set {
        let version = (world.disk_replacements(host), world.disk_changes(host));
        match self.version.replace(version) {
            Some(known) if known == version => {}
            Some(known) if known.0 == version.0 => self.read_tail(world, host),
            _ => self.read_all(world, host),
        }
        self.snapshots | self.aof
    }

    fn read_all(&mut self, world: &World, host: HostId) {
        (self.snapshots, self.aof, self.tail) = (0, 0, None);
        for (path, _) in world.files(host) {
            if path.ends_with(".rdb") && !path.contains("temp-") && !path.contains('/') {
                self.snapshots |= witnesses_in(world.file(host, &path).unwrap_or_default());
            }
        }
        let manifest = world.file(host, &format!("{AOF_DIRECTORY}/appendonly.aof.manifest"));
        for line in String::from_utf8_lossy(manifest.unwrap_or_default()).lines() {
            // Parts of type `h` are history, and are not loaded.
            if let ["file", name, "seq", _, "type", "b" | "i", ..] =
                Vec::from_iter(line.split(' '))[..]
            {
                self.tail = Some((format!("{AOF_DIRECTORY}/{name}"), 0));
                self.read_tail(world, host);
            }
        }
    }

    fn read_tail(&mut self, world: &World, host: HostId) {
        let Some((path, offset)) = &mut self.tail else {
            return;
        };
        let bytes = world.file(host, path).unwrap_or_default();
        if path.ends_with(".rdb") {
            return self.aof = witnesses_in(bytes);
        }
        // An annotation parses as an inline command.
        let mut parser = RequestParser::new(Limits::default());
        while let Some(input) = bytes.get(*offset..)
            && let Ok(Progress::Request { consumed }) = parser.parse(input)
        {
            let args = parser.args(input);
            let keys = args.iter().fold(0, |set, arg| set | witness_at(arg));
            match &args.get(0).unwrap_or_default().to_ascii_uppercase()[..] {
                b"FLUSHALL" | b"FLUSHDB" => self.aof = 0,
                b"DEL" | b"UNLINK" => self.aof &= !keys,
                _ => self.aof |= keys,
            }
            *offset += consumed;
        }
    }
}

/// Returns the witnesses in an RDB file, which stores keys of up to 20 bytes without compression.
fn witnesses_in(bytes: &[u8]) -> Set {
    (0..bytes.len()).fold(0, |set, start| set | witness_at(&bytes[start..]))
}

/// Returns the witness whose key `bytes` start with, as a set.
fn witness_at(bytes: &[u8]) -> Set {
    let number = || {
        let digits = bytes.strip_prefix(PREFIX.as_bytes())?.get(..3)?;
        Set::checked_shl(1, str::from_utf8(digits).ok()?.parse().ok()?)
    };
    number().unwrap_or(0)
}
