//! The part of a large value that is in memory.

use core::ops::Range;

use shoal_resp::{Args, Frame};

use super::shelf::Shelf;
use crate::command::number;
use crate::error::Result;
use crate::piece::{Cutter, Kind};
use crate::replica::Replica;

/// One key of a [`Replica`], and the storage for the rest of its value.
pub(super) struct Resident<'a> {
    pub(super) replica: &'a mut Replica,
    pub(super) shelf: &'a Shelf,
    pub(super) db: u32,
    pub(super) key: &'a [u8],
}

impl Resident<'_> {
    /// Executes an archived command.
    pub(super) fn execute(&mut self, args: Args<'_>) -> Result<()> {
        self.replica.execute(self.db, args)
    }

    /// Executes the command `name` on the key.
    pub(super) fn call(&mut self, name: &str, rest: &[&[u8]]) -> Result<Frame> {
        let args = [&[name.as_bytes(), self.key], rest].concat();
        self.replica.call(self.db, &args)
    }

    pub(super) fn count(&mut self, name: &str) -> Result<usize> {
        Ok(self.call(name, &[])?.as_integer().unwrap_or(0) as usize)
    }

    pub(super) fn memory(&mut self) -> Result<usize> {
        let usage = self
            .replica
            .call(self.db, &[b"MEMORY", b"USAGE", self.key])?;
        Ok(usage.as_integer().unwrap_or(0) as usize)
    }

    pub(super) fn expiry(&mut self) -> Result<Option<i64>> {
        let time = self.call("PEXPIRETIME", &[])?.as_integer();
        Ok(time.filter(|it| *it >= 0))
    }

    pub(super) fn set_expiry(&mut self, expiry: Option<i64>) -> Result<()> {
        if let Some(time) = expiry {
            self.call("PEXPIREAT", &[time.to_string().as_bytes()])?;
        }
        Ok(())
    }

    /// Adds the elements of a piece or a page.
    pub(super) fn append(&mut self, kind: Kind, body: &[u8]) -> Result<()> {
        self.replica.append(self.db, self.key, kind, body)
    }

    /// Passes the elements in memory to `cutter`.
    pub(super) fn cut(&self, cutter: &mut Cutter) -> Result<()> {
        let payload = self.replica.payload(self.db, self.key);
        payload.map_or(Ok(()), |it| cutter.add_payload(&it))
    }
}

/// Resolves the inclusive and possibly negative indexes in the arguments 2 and 3.
pub(super) fn index_range(args: Args<'_>, len: usize) -> Option<Range<usize>> {
    let len = len as i64;
    let index = |at| number(args, at).map(|it: i64| if it < 0 { it + len } else { it });
    let start = index(2)?.clamp(0, len);
    Some(start as usize..index(3)?.saturating_add(1).clamp(start, len) as usize)
}
