//! The client connection to a source primary, which reads keys together with replication offsets.

use core::time::Duration;
use std::collections::VecDeque;

use bytes::Bytes;
use shoal_observer::Info;
use shoal_observer::reply::text_of;
use shoal_rdb::{Family, VERSION_MAX, Value};
use shoal_resp::{Frame, write_command};
use shoal_slots::{Address, SlotSet};

use super::cut_over::Checkpoint;
use super::key::Key;
use super::ranges::Ranges;
use super::replay::{Content, Replay, Sample, Scope};
use super::spooled::Spooled;
use crate::connection::Connection;
use crate::import::entry::{expires_in, write_payload};
use crate::import::info::{free_memory, predates_functions};
use crate::import::keyspace::{Keyspace, reported_databases};
use crate::import::scan::{Budget, Scan};
use crate::import::servers::slots_of;
use crate::import::source::{PAYLOAD_MAX, TOO_LONG, convert_payload};
use crate::io::Io;
use crate::link::{Link, LinkError, encode};
use crate::probe::slot_map;
use crate::writer::{Refusal, is_forbidden};

/// The longest wait for a quick command. The other shards are not replayed meanwhile.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// The number of replies to the transaction that reads one sample.
const REPLIES: usize = 5;
/// The memory usage above which a value is compared in ranges, and copied through temporary storage.
const WHOLE_SIZE_MAX: u64 = 8 << 20;

pub(super) struct Sampler {
    /// The handle for the source.
    io: Io,
    pub(super) address: Address,
    /// The connection and its selected database.
    connection: Option<(Connection, u32)>,
    budget: Budget,
    /// Whether the server has `PEXPIRETIME`. `None` until its `INFO` has been read.
    has_expire_time: Option<bool>,
    /// The keys that are still to be verified.
    unverified: SourceScan,
    /// The large value that is being verified.
    ranges: Option<Ranges>,
    /// Whether a user lacks the commands for ranges.
    uses_dumps: bool,
    /// The first large key whose elements could not all be read for the verification.
    pub(super) partly_verified: Option<Key>,
}

/// A position in a scan of all databases of a primary.
#[derive(Clone)]
pub(super) struct SourceScan {
    /// The remaining databases; `None` until the scan starts.
    databases: Option<VecDeque<u32>>,
    keys: Scan,
    /// [`Scan::last_size`], which outlasts the end of a database.
    last_size: Option<u64>,
}

impl SourceScan {
    pub(super) const fn new() -> Self {
        Self {
            databases: None,
            keys: Scan::new(),
            last_size: None,
        }
    }
}

impl Sampler {
    pub(super) fn new(io: Io, address: Address) -> Self {
        Self {
            io,
            address,
            connection: None,
            budget: Budget::SMALLEST,
            has_expire_time: None,
            unverified: SourceScan::new(),
            ranges: None,
            uses_dumps: false,
            partly_verified: None,
        }
    }

    pub(super) fn set_primary(&mut self, address: Address) {
        *self = Self {
            partly_verified: self.partly_verified.take(),
            ..Self::new(self.io.clone(), address)
        };
    }

    pub(super) fn restart_verification(&mut self) {
        (self.unverified, self.ranges) = (SourceScan::new(), None);
    }

    /// Restarts the verification with `DUMP` for large values. Returns `false` if it already uses that.
    pub(super) fn verify_with_dumps(&mut self) -> bool {
        let is_new = !core::mem::replace(&mut self.uses_dumps, true);
        if is_new {
            self.restart_verification();
        }
        is_new
    }

    /// Returns whether [`Self::next_unverified`] has returned every key.
    pub(super) fn has_scanned_all(&self) -> bool {
        self.ranges.is_none()
            && self
                .unverified
                .databases
                .as_ref()
                .is_some_and(VecDeque::is_empty)
    }

    pub(super) async fn info(&mut self) -> Result<Info, LinkError> {
        let (mut client, db) = self.take_connection();
        let info = client.info(&["INFO"]).await?;
        self.connection = Some((client, db));
        self.budget.free = free_memory(&info);
        // `PEXPIRETIME` is as old as functions.
        self.has_expire_time = Some(!predates_functions(&info));
        Ok(info)
    }

    /// Returns the reply to `CLUSTER INFO`, which is empty if the source denies the command.
    pub(super) async fn cluster_info(&mut self) -> Result<Info, LinkError> {
        let (mut client, db) = self.take_connection();
        let info = match client.info(&["CLUSTER", "INFO"]).await {
            Err(LinkError::Refused(_)) => Info::default(),
            info => info?,
        };
        self.connection = Some((client, db));
        Ok(info)
    }

    /// Executes a command whose reply does not matter unless it is an error.
    pub(super) async fn execute(&mut self, args: &[&str]) -> Result<(), LinkError> {
        let (mut client, db) = self.take_connection();
        client.request(args).await?;
        self.connection = Some((client, db));
        Ok(())
    }

    /// Returns the slots that the primary serves now.
    pub(super) async fn slots(&mut self) -> Result<SlotSet, LinkError> {
        let (mut client, db) = self.take_connection();
        let map = slot_map(&mut client, &self.address.host).await;
        let map = map.map_err(|error| LinkError::Unreachable(error.to_string()))?;
        self.connection = Some((client, db));
        Ok(slots_of(&map, &self.address))
    }

    /// Returns the primary's current offset in the stream of `replay`.
    pub(super) async fn offset(&mut self, replay: &Replay) -> Result<u64, LinkError> {
        offset_in(&self.info().await?, replay)
    }

    /// Returns those of `names` that do not exist.
    pub(super) async fn missing(
        &mut self,
        db: u32,
        names: Vec<Bytes>,
    ) -> Result<Vec<Bytes>, LinkError> {
        let (mut client, mut request) = (self.select(db).await?, Vec::new());
        for name in &names {
            write_command(&mut request, &[self.expiry_command(), name]);
        }
        let replies = client.exchange(&request, names.len()).await?;
        self.connection = Some((client, db));
        replies.iter().try_for_each(LinkError::check)?;
        let missing = names
            .into_iter()
            .zip(replies)
            .filter(|it| it.1 == Frame::Integer(-2));
        Ok(missing.map(|(name, _)| name).collect())
    }

    /// Returns the source's list of the keys of a command.
    pub(super) async fn keys_of(&mut self, args: &[Bytes]) -> Result<Vec<Bytes>, LinkError> {
        let request = [&["COMMAND".into(), "GETKEYS".into()], args].concat();
        let (mut client, db) = self.take_connection();
        let replies = client.exchange(&encode(&request), 1).await?;
        self.connection = Some((client, db));
        replies.iter().try_for_each(LinkError::check)?;
        let name = |frame: &Frame| frame.as_bytes().map(Bytes::copy_from_slice);
        let names = replies.first().and_then(Frame::as_items);
        let names = names.and_then(|names| names.iter().map(name).collect());
        names.ok_or_else(|| LinkError::Refused("unexpected reply to COMMAND GETKEYS".into()))
    }

    /// Reads samples of `names`, or of as many of them as fit into about `bytes_max` bytes.
    pub(super) async fn read(
        &mut self,
        db: u32,
        names: Vec<Bytes>,
        bytes_max: usize,
        replay: &Replay,
    ) -> Result<Vec<Sample>, LinkError> {
        let mut client = self.select(db).await?;
        let mut scan = Scan::of_keys(&mut client, names, self.budget).await?;
        let (mut samples, mut bytes) = (Vec::new(), 0);
        while !scan.is_done() && bytes < bytes_max {
            let names = scan.next_keys(&mut client).await?;
            let is_large = scan.last_size > Some(PAYLOAD_MAX as u64);
            let spooled = match &names[..] {
                [name] if !is_large && scan.last_size > Some(WHOLE_SIZE_MAX) => {
                    self.read_spooled(&mut client, Key::new(db, name), replay)
                        .await?
                }
                _ => None,
            };
            let read = match spooled {
                Some(sample) => vec![sample],
                None => {
                    self.read_group(&mut client, db, names, is_large, replay)
                        .await?
                }
            };
            bytes += read.iter().map(Sample::size).sum::<usize>();
            samples.extend(read);
        }
        self.connection = Some((client, db));
        Ok(samples)
    }

    /// Reads samples of the next keys that have not been verified.
    pub(super) async fn next_unverified(
        &mut self,
        scope: Scope,
        replay: &Replay,
    ) -> Result<Vec<Sample>, LinkError> {
        if let Some(mut ranges) = self.ranges.take()
            && let Some(args) = ranges.request()
            && replay.slots().follows(ranges.key.db, &ranges.key.name)
        {
            let samples = self.read_range(&mut ranges, &args, replay).await;
            self.ranges = Some(ranges);
            return samples;
        }
        // Advance a copy of the scan, so that a failed attempt skips no key.
        let (mut scan, mut samples) = (self.unverified.clone(), Vec::new());
        let follows = |db, name: &[u8]| replay.slots().follows(db, name);
        if let Some((db, names)) = self.scan(&mut scan, scope, follows).await? {
            let mut client = self.select(db).await?;
            let whole_max = match self.uses_dumps {
                true => PAYLOAD_MAX as u64,
                false => WHOLE_SIZE_MAX,
            };
            let is_large = scan.last_size > Some(whole_max);
            samples = self
                .read_group(&mut client, db, names, is_large, replay)
                .await?;
            self.connection = Some((client, db));
        }
        if let [Sample { key, content, .. }] = &samples[..]
            && let Content::Length(_, len, _) = content
        {
            if self.uses_dumps {
                self.partly_verified.get_or_insert_with(|| key.clone());
            } else {
                self.ranges = Some(Ranges::new(key.clone(), *len, self.budget.range_len()));
            }
        }
        self.unverified = scan;
        Ok(samples)
    }

    /// Returns a database and its next keys that `select` accepts, or `None` at the end. `scan` is
    /// invalid after an error.
    pub(super) async fn scan(
        &mut self,
        scan: &mut SourceScan,
        scope: Scope,
        select: impl Fn(u32, &[u8]) -> bool,
    ) -> Result<Option<(u32, Vec<Bytes>)>, LinkError> {
        if scan.databases.is_none() {
            let mut client = Connection::open(&self.io, &self.address);
            let reported =
                reported_databases(&text_of(&client.request(&["INFO", "keyspace"]).await?));
            let found = Keyspace::search(client, reported.as_deref()).await?;
            let databases = found.counts.into_keys();
            scan.databases = Some(databases.filter(|db| scope.includes(*db)).collect());
        }
        let Some(&db) = scan.databases.iter().flatten().next() else {
            return Ok(None);
        };
        let mut client = self.select(db).await?;
        let names = scan
            .keys
            .next_selected(&mut client, |name| select(db, name))
            .await?;
        scan.last_size = scan.keys.last_size;
        if scan.keys.is_done() {
            scan.databases.as_mut().and_then(VecDeque::pop_front);
            scan.keys = Scan::new();
        }
        self.connection = Some((client, db));
        Ok(Some((db, names)))
    }

    fn expiry_command(&self) -> &'static [u8] {
        match self.has_expire_time == Some(true) {
            true => b"PEXPIRETIME",
            false => b"PTTL",
        }
    }

    /// Takes the connection out of `self`, so that it is closed if a request fails.
    fn take_connection(&mut self) -> (Connection, u32) {
        self.connection.take().unwrap_or_else(|| {
            let mut connection = Connection::open(&self.io, &self.address);
            connection.timeout = REQUEST_TIMEOUT;
            (connection, 0)
        })
    }

    async fn select(&mut self, db: u32) -> Result<Connection, LinkError> {
        if self.connection.is_none() || self.has_expire_time.is_none() {
            self.info().await?;
        }
        let (mut client, selected) = self.take_connection();
        if selected != db {
            client.request(&["SELECT", &db.to_string()]).await?;
        }
        Ok(client)
    }

    /// Reads the range that `args` requests. After an error, `ranges` is unchanged.
    async fn read_range(
        &mut self,
        ranges: &mut Ranges,
        args: &[Bytes],
        replay: &Replay,
    ) -> Result<Vec<Sample>, LinkError> {
        let key = ranges.key.clone();
        let mut client = self.select(key.db).await?;
        let frames = client
            .exchange(&self.transaction(&key.name, args), REPLIES)
            .await?;
        offset_in(&client.info(&["INFO", "replication"]).await?, replay)?;
        let results = frames.last().and_then(Frame::as_items).unwrap_or_default();
        let error = frames
            .iter()
            .chain(results)
            .find(|it| it.as_error().is_some());
        let reply = error.or(results.last()).ok_or_else(replaced)?;
        let mut samples = Vec::new();
        if let Err(LinkError::Refused(text)) = LinkError::check(reply) {
            // A source can lack the memory for one large element for good.
            let refusal = Refusal::of(text.as_bytes());
            if refusal.may_pass() && refusal != Refusal::Full {
                return Err(LinkError::Refused(text));
            } else if refusal == Refusal::Full {
                self.partly_verified.get_or_insert(key);
            } else if is_forbidden(&text)
                && (args[0] != "HPEXPIRETIME" || refusal == Refusal::Denied)
            {
                let names = vec![key.name];
                samples = self
                    .read_group(&mut client, key.db, names, false, replay)
                    .await?;
            }
            ranges.handle(reply);
        } else {
            let (offset, _) = self.moment(results).ok_or_else(replaced)?;
            // The stream deletes an expired key only after this offset.
            let range = ranges
                .handle(reply)
                .filter(|_| results[0] != Frame::Integer(-2));
            samples.extend(range.map(|it| Sample {
                key,
                offset,
                content: Content::Range(it),
            }));
        }
        self.connection = Some((client, ranges.key.db));
        Ok(samples)
    }

    /// Reads a value into temporary storage. Returns `None` if the source has not sent one, or it
    /// cannot be stored.
    async fn read_spooled(
        &self,
        client: &mut Connection,
        key: Key,
        replay: &Replay,
    ) -> Result<Option<Sample>, LinkError> {
        let request = self.transaction(&key.name, &[b"DUMP", &key.name[..]]);
        let queued = client.exchange(&request, REPLIES - 1).await?;
        let (mut results, mut len) = (Vec::new(), None);
        if queued.iter().all(|it| it.as_error().is_none())
            && client.read_header(b'*').await?.is_some()
        {
            results = client.exchange(&[], 2).await?;
            len = client.read_header(b'$').await?;
        }
        let Some(len) = len else {
            return client.exchange(&[], 1).await.map(|_| None);
        };
        let spooled = Spooled::read(client, len).await?;
        offset_in(&client.info(&["INFO", "replication"]).await?, replay)?;
        let (offset, expires) = self.moment(&results).ok_or_else(replaced)?;
        Ok(spooled.map(|mut spooled| {
            spooled.expires = expires;
            Sample {
                key,
                offset,
                content: Content::Spooled(spooled),
            }
        }))
    }

    /// Returns a transaction that reads the expiry time of a key and the offset, and runs `args`.
    fn transaction(&self, name: &[u8], args: &[impl AsRef<[u8]>]) -> Vec<u8> {
        let mut request = encode(&["MULTI"]);
        write_command(&mut request, &[self.expiry_command(), name]);
        write_command(&mut request, &[b"ROLE"]);
        request.extend(encode(args));
        write_command(&mut request, &[b"EXEC"]);
        request
    }

    /// Reads the values of a group of keys. Of a single key that `is_large`, or that the source has
    /// no memory to send, reads only the length if that is possible.
    async fn read_group(
        &self,
        client: &mut Connection,
        db: u32,
        names: Vec<Bytes>,
        is_large: bool,
        replay: &Replay,
    ) -> Result<Vec<Sample>, LinkError> {
        if !is_large || names.len() != 1 {
            match self.read_pipeline(client, db, &names, "DUMP", replay).await {
                Err(failure) if failure.is("OOM") && names.len() == 1 => {}
                result => return result,
            }
        }
        let replies = client
            .exchange(&encode(&[b"TYPE", &names[0][..]]), 1)
            .await?;
        let command = match replies[0].as_bytes().unwrap_or_default() {
            b"string" => "STRLEN",
            b"list" => "LLEN",
            b"set" => "SCARD",
            b"zset" => "ZCARD",
            b"hash" => "HLEN",
            b"stream" => "XLEN",
            _ => "DUMP",
        };
        match self
            .read_pipeline(client, db, &names, command, replay)
            .await
        {
            Err(failure) if is_forbidden(&failure.to_string()) || failure.is("WRONGTYPE") => {
                self.read_pipeline(client, db, &names, "DUMP", replay).await
            }
            result => result,
        }
    }

    /// Runs `command` for each key, in a transaction with `ROLE`, which returns the replication offset.
    async fn read_pipeline(
        &self,
        client: &mut Connection,
        db: u32,
        names: &[Bytes],
        command: &'static str,
        replay: &Replay,
    ) -> Result<Vec<Sample>, LinkError> {
        let mut request = Vec::new();
        for name in names {
            request.extend(self.transaction(name, &[command.as_bytes(), name]));
        }
        let frames = client.exchange(&request, REPLIES * names.len()).await?;
        frames.iter().try_for_each(LinkError::check)?;
        offset_in(&client.info(&["INFO", "replication"]).await?, replay)?;
        let samples = names.iter().zip(frames.chunks(REPLIES));
        let samples = samples.map(|(name, frames)| {
            let results = frames.last().and_then(Frame::as_items).unwrap_or_default();
            results.iter().try_for_each(LinkError::check)?;
            self.sample(Key::new(db, name), command, results)
                .ok_or_else(replaced)
        });
        samples.collect()
    }

    /// Returns the offset and the expiry time in the results of a [`Self::transaction`].
    fn moment(&self, results: &[Frame]) -> Option<(u64, Option<i64>)> {
        let [Frame::Integer(expiry), role, ..] = results else {
            return None;
        };
        let offset = role.as_items()?.get(1)?.as_integer()?.try_into().ok()?;
        let expires = match self.has_expire_time == Some(true) {
            true => Some(*expiry).filter(|at| *at >= 0),
            false => expires_in(*expiry, self.io.unix().0),
        };
        Some((offset, expires))
    }

    fn sample(&self, key: Key, command: &'static str, results: &[Frame]) -> Option<Sample> {
        let [Frame::Integer(expiry), _, value] = results else {
            return None;
        };
        let (offset, expires) = self.moment(results)?;
        let content = match value {
            Frame::Bulk(payload) => {
                match convert_payload(payload, [VERSION_MAX, TIMED_HASH], self.io.unix().0) {
                    Ok(payload) => Content::Value(payload, expires),
                    Err(why) => Content::Unsupported(why),
                }
            }
            Frame::Integer(len) if *expiry != -2 => Content::Length(command, *len, expires),
            Frame::Null | Frame::Integer(_) => Content::Missing,
            _ => return None,
        };
        Some(Sample {
            key,
            offset,
            content,
        })
    }
}

/// Returns the offset in a reply to `INFO`. Fails unless it refers to the stream of `replay`.
fn offset_in(info: &Info, replay: &Replay) -> Result<u64, LinkError> {
    let checkpoint = Checkpoint::of(info).filter(|it| it.belongs_to(replay));
    checkpoint.map(|it| it.offset).ok_or_else(replaced)
}

fn replaced() -> LinkError {
    LinkError::Unreachable("the primary has been replaced".into())
}

/// The RDB version for hashes with field TTLs. Only Shoal and Valkey have `import-mode`, and both
/// read Valkey's format.
const TIMED_HASH: u16 = Family::Valkey.version_with_field_ttls();

/// Converts a value of a snapshot.
pub(super) fn content_of(value: &Value, expires: Option<i64>, now: i64) -> Content {
    payload_of(value, now).map_or_else(Content::Unsupported, |it| Content::Value(it, expires))
}

/// Returns the payload for the target, or the reason why there is none.
pub(super) fn payload_of(value: &Value, now: i64) -> Result<Bytes, String> {
    let version = match value {
        Value::TimedHash(_) => TIMED_HASH,
        _ => VERSION_MAX,
    };
    match write_payload(value, version, now) {
        payload if payload.len() > PAYLOAD_MAX => Err(TOO_LONG.into()),
        payload => Ok(payload.into()),
    }
}
