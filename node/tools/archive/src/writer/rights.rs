//! Detects that the target may refuse a later piece of a value, although it accepts the first.

use bytes::Bytes;

use super::{Command, Writer};
use crate::error::Result;
use crate::piece::Kind;

/// The commands that only later pieces use, with `K` for the key. None creates a key.
const FOR_ALL: &[&str] = &["RENAME K K", "RENAMENX K K", "PEXPIRE K 1", "PEXPIREAT K 1"];
const FOR_HASHES: &[&str] = &["HDEL K f", "HPEXPIREAT K 1 FIELDS 1 f"];
const FOR_STREAMS: &[&str] = &[
    "XGROUP CREATE K g 0",
    "XGROUP CREATECONSUMER K g c",
    "XGROUP SETID K g 0",
    "XCLAIM K g c 0 1-1",
    "XSETID K 1-1",
    "XTRIM K MAXLEN 0",
    "XLEN K",
    "XRANGE K 0 0",
    "EVAL return 1 K",
    "XNACK K g FAIL IDS 1 1-1",
    "XCFGSET K IDMP-MAXSIZE 1",
    "XIDMPRECORD K p i 1-1",
];
/// A server without one of these commands cannot store its effect with `RESTORE` either.
const RECENT: [&str; 4] = ["HPEXPIREAT", "XNACK", "XCFGSET", "XIDMPRECORD"];

impl Writer {
    /// Returns whether the target permits every command that a value of `kind` can need. Tries them
    /// on the `unused` key.
    pub(super) async fn may_build(&mut self, kind: Kind, db: u32, unused: &Bytes) -> Result<bool> {
        let own = match kind {
            Kind::Hash => FOR_HASHES,
            Kind::Entries | Kind::StreamState => FOR_STREAMS,
            _ => &[],
        };
        let lines = [FOR_ALL, own].concat();
        let commands = lines.iter().map(|line| {
            let args = line.split(' ').map(|word| match word {
                "K" => &unused[..],
                _ => word.as_bytes(),
            });
            Command::new(db, unused, &Vec::from_iter(args))
        });
        let replies = self.query(&Vec::from_iter(commands)).await?;
        Ok(!lines.iter().zip(replies).any(|(line, reply)| {
            let error = String::from_utf8_lossy(reply.as_error().unwrap_or_default());
            match RECENT.iter().any(|it| line.starts_with(it)) {
                true => error.contains("NOPERM"),
                false => is_forbidden(&error),
            }
        }))
    }
}

/// Returns whether an error shows that an ACL rule or `rename-command` forbids a command.
#[must_use]
pub fn is_forbidden(error: &str) -> bool {
    error.contains("NOPERM") || error.contains("unknown command")
}
