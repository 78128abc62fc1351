//! A client's line of `CLIENT LIST`.

use alloc::borrow::Cow;
use alloc::string::String;
use core::fmt;

use bitflags::bitflags;

/// The state of a client. It displays as a line of `CLIENT LIST`, without the newline.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ClientInfo<'a> {
    pub id: u64,
    pub addr: Cow<'a, str>,
    pub local_addr: Cow<'a, str>,
    /// A unique number in place of the file descriptor, which only the I/O driver knows.
    pub descriptor: usize,
    pub name: &'a [u8],
    pub age_seconds: u64,
    pub idle_seconds: u64,
    pub flags: ClientFlags,
    /// Whether the client has sent `CLIENT CAPA redirect`.
    pub follows_redirects: bool,
    pub db: usize,
    pub channels: usize,
    pub patterns: usize,
    pub shard_channels: usize,
    /// The number of queued commands, if a transaction is open.
    pub queued: Option<usize>,
    pub watched_keys: usize,
    /// The bytes of input that are not parsed yet.
    pub input_len: usize,
    /// The unused capacity of the input buffer.
    pub input_free: usize,
    /// The bytes of input that are parsed, but not executed yet.
    pub arguments_len: usize,
    pub transaction_memory: usize,
    pub output_capacity: usize,
    pub output_len: usize,
    pub memory: usize,
    pub last_command: Option<&'a str>,
    pub user: &'a [u8],
    /// With tracking, the ID of the client that gets the invalidations, or 0 for this one.
    pub redirect: Option<i64>,
    pub is_resp3: bool,
    pub lib_name: &'a [u8],
    pub lib_version: &'a [u8],
    pub bytes_received: u64,
    pub bytes_sent: u64,
    pub commands: u64,
}

impl fmt::Display for ClientInfo<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lossy = String::from_utf8_lossy;
        write!(
            f,
            "id={} addr={} laddr={} fd={} name={} age={} idle={} flags={}{} ",
            self.id,
            self.addr,
            self.local_addr,
            self.descriptor,
            lossy(self.name),
            self.age_seconds,
            self.idle_seconds,
            self.flags.letters(),
            if self.follows_redirects {
                " capa=r"
            } else {
                ""
            },
        )?;
        write!(
            f,
            "db={} sub={} psub={} ssub={} multi={} watch={} ",
            self.db,
            self.channels,
            self.patterns,
            self.shard_channels,
            self.queued.map_or(-1, |count| count as i64),
            self.watched_keys,
        )?;
        write!(
            f,
            "qbuf={} qbuf-free={} argv-mem={} multi-mem={} rbs={} rbp=0 obl={output} oll=0 \
             omem={output} tot-mem={} events=r ",
            self.input_len,
            self.input_free,
            self.arguments_len,
            self.transaction_memory,
            self.output_capacity,
            self.memory,
            output = self.output_len,
        )?;
        write!(
            f,
            "cmd={} user={} redir={} resp={} lib-name={} lib-ver={} tot-net-in={} tot-net-out={} \
             tot-cmds={}",
            self.last_command.unwrap_or("NULL"),
            lossy(self.user),
            self.redirect.unwrap_or(-1),
            if self.is_resp3 { 3 } else { 2 },
            lossy(self.lib_name),
            lossy(self.lib_version),
            self.bytes_received,
            self.bytes_sent,
            self.commands,
        )
    }
}

bitflags! {
    /// The `flags` field of `CLIENT LIST`.
    #[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
    pub struct ClientFlags: u32 {
        const REPLICA = 1;
        const PRIMARY = 1 << 1;
        const MONITOR = 1 << 2;
        const SUBSCRIBED = 1 << 3;
        const MULTI = 1 << 4;
        const BLOCKED = 1 << 5;
        const WATCH_TOUCHED = 1 << 6;
        const TRACKING = 1 << 7;
        const TRACKING_BROKEN = 1 << 8;
        const TRACKING_BROADCAST = 1 << 9;
        const CLOSING = 1 << 10;
        const READONLY = 1 << 11;
        const UNIX_SOCKET = 1 << 12;
        const NO_EVICT = 1 << 13;
        const NO_TOUCH = 1 << 14;
        const IMPORT_SOURCE = 1 << 15;
        const SLOT_IMPORT = 1 << 16;
    }
}

impl ClientFlags {
    pub(super) fn letters(self) -> String {
        if self.is_empty() {
            return "N".into();
        }
        let letters = [
            (Self::REPLICA, 'S'),
            (Self::PRIMARY, 'M'),
            (Self::MONITOR, 'O'),
            (Self::SUBSCRIBED, 'P'),
            (Self::MULTI, 'x'),
            (Self::BLOCKED, 'b'),
            (Self::WATCH_TOUCHED, 'd'),
            (Self::TRACKING, 't'),
            (Self::TRACKING_BROKEN, 'R'),
            (Self::TRACKING_BROADCAST, 'B'),
            (Self::CLOSING, 'c'),
            (Self::READONLY, 'r'),
            (Self::UNIX_SOCKET, 'U'),
            (Self::NO_EVICT, 'e'),
            (Self::NO_TOUCH, 'T'),
            (Self::IMPORT_SOURCE, 'I'),
            (Self::SLOT_IMPORT, 'i'),
        ];
        let set = letters.into_iter().filter(|(flag, _)| self.contains(*flag));
        set.map(|(_, letter)| letter).collect()
    }
}
