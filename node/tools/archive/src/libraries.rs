//! The function libraries of a server.

use std::collections::BTreeMap;

use bytes::Bytes;
use shoal_rdb::dump_functions;
use shoal_resp::{Args, split_args};

use crate::command::is;

/// The RDB version of Redis 7.0, which every server with functions reads.
pub(crate) const PORTABLE_VERSION: u16 = 10;
const CODE_LEN_MAX: u64 = 512 << 20;

/// The source code of each library, by name.
#[derive(Clone, Default, Eq, PartialEq)]
pub(crate) struct Libraries(pub(crate) BTreeMap<Vec<u8>, Vec<u8>>);

impl Libraries {
    /// Parses a payload of `FUNCTION DUMP`.
    pub(crate) fn parse(payload: &[u8]) -> Option<Self> {
        let mut all = Self::default();
        for code in dump_functions::read(payload, CODE_LEN_MAX).ok()? {
            all.load(&code);
        }
        Some(all)
    }

    pub(crate) fn payload(&self) -> Vec<u8> {
        dump_functions::write(PORTABLE_VERSION, false, self.0.values().map(Vec::as_slice))
    }

    pub(crate) fn codes(&self) -> Vec<Bytes> {
        self.0.values().cloned().map(Bytes::from).collect()
    }

    /// Adds a library, whose first line has the form `#!lua name=library`.
    pub(crate) fn load(&mut self, code: &[u8]) {
        let line = code.split(|it| *it == b'\n').next().unwrap_or_default();
        for word in split_args(line).unwrap_or_default() {
            if let Some((field, name)) = word.split_at_checked("name=".len())
                && field.eq_ignore_ascii_case(b"name=")
            {
                self.0.insert(name.into(), code.into());
            }
        }
    }

    /// Applies a replicated `FUNCTION` command. Returns `None` if its effect is unknown.
    pub(crate) fn apply(&mut self, args: Args<'_>) -> Option<()> {
        if is(args, 1, "LOAD") {
            self.load(args.last()?);
        } else if is(args, 1, "DELETE") {
            self.0.remove(args.last()?);
        } else if is(args, 1, "FLUSH") {
            self.0.clear();
        } else {
            let restored = Self::parse(args.get(2).filter(|_| is(args, 1, "RESTORE"))?)?;
            if is(args, 3, "FLUSH") {
                self.0.clear();
            }
            self.0.extend(restored.0);
        }
        Some(())
    }
}
