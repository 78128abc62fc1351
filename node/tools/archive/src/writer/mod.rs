//! Writes copied data to a server or a cluster, and proves that it has arrived.
//!
//! Imports, restores and standbys share these safeguards:
//!
//! | Module | Safeguard |
//! | --- | --- |
//! | `room` | Refuses data that cannot fit, before the first write |
//! | `refusal` | Decides which failed commands are sent again |
//! | `watch` | Detects evictions, and changes of the primaries that may have lost writes |
//! | `replicas` | Waits until the replicas have the writes |
//! | `proof` | Reads the keys back, and fails for a difference that no client explains |
//!
//! The module is designed for Shoal's own tools and simulator. Like every released item, it stays
//! compatible in later releases.

mod command;
mod contents;
mod entry;
mod flushes;
mod functions;
mod joiner;
mod keys;
mod pipeline;
mod proof;
mod refusal;
mod replicas;
mod report;
mod rights;
mod room;
mod staging;
mod watch;

use core::cell::Cell;
use core::fmt;
use core::time::Duration;
use std::rc::Rc;

use shoal_keyspace::Extensions;
use shoal_resp::{Frame, write_command};
use shoal_slots::{Address, Instant, NodeId};

use crate::connection::Connection;
use crate::error::{Error, Result};
use crate::io::Io;
use crate::piece::PIECE_LEN;
use crate::store::RETRY_TIMEOUT;
use crate::target::{Locator, Target};
pub use command::Command;
pub use entry::Entry;
pub use flushes::Flushes;
pub use functions::{Conflict, Loaded, parse_libraries};
pub use keys::{Copied, Outcome, Source};
pub use refusal::Refusal;
pub use replicas::Checkpoint;
pub(crate) use report::evicted_keys;
pub use rights::is_forbidden;
pub use room::Demand;
use staging::Staging;
pub(crate) use watch::Watch;

/// The future of an operation that works on many keys.
///
/// The body of an `async fn` is compiled in the crate that awaits it, at that crate's optimization
/// level. A function that returns this type, and is never inlined, keeps the body in this crate.
type Boxed<'a, T> = core::pin::Pin<Box<dyn Future<Output = Result<T>> + 'a>>;

/// The longest time between two checks for evictions while commands are sent.
const WATCH_INTERVAL: Duration = Duration::from_secs(2);

/// The settings of a [`Writer`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct WriteConfig {
    /// Any node of a cluster, a proxy, or a standalone server.
    pub node: Address,
    /// The longest time without progress. Default: 60 seconds, which outlasts a failover.
    pub timeout: Duration,
    /// Whether [`Writer::put`] skips expired keys, and preserves the remaining TTLs on a target with
    /// another clock. Default: `false`, which always sends the exact expiry times.
    pub relative_ttls: bool,
    /// The size in bytes above which a whole value is written in pieces. Default: 1 MB.
    pub piece_len: usize,
    /// The extensions whose values [`Writer::copy`] can compare. Default: none.
    pub(crate) extensions: Extensions,
    /// Whether [`Writer::copy`] also compares the keys that it has kept. Default: `false`.
    pub(crate) verifies_kept: bool,
}

impl WriteConfig {
    /// Returns the default settings.
    #[must_use]
    pub fn new(node: Address) -> Self {
        Self {
            node,
            timeout: RETRY_TIMEOUT,
            relative_ttls: false,
            piece_len: PIECE_LEN,
            extensions: Extensions::default(),
            verifies_kept: false,
        }
    }
}

/// The writer of a [`Task::write`](crate::Task::write). A reply proves nothing by itself: data is
/// in the target only once [`Self::confirm`] has succeeded.
pub struct Writer {
    io: Io,
    config: WriteConfig,
    /// `None` if the connections are the caller's, and must not be replaced.
    locator: Option<Locator>,
    /// `None` while replies are outstanding, so that a canceled call closes the connections.
    target: Option<Target>,
    /// Whether the slot map must be read again before the next command.
    is_stale: bool,
    staging: Staging,
    watch: Watch,
    watch_at: Instant,
    /// The last fallback version of `DUMP` payloads that the target has accepted.
    version: Option<u16>,
    /// During a copy, the number of writes that the target reports if it has no other writers.
    expected_writes: Option<u64>,
    /// Whether a copy is reading its keys back. A source can share this to label its progress.
    pub(crate) is_proving: Rc<Cell<bool>>,
}

impl Writer {
    pub(crate) fn new(io: &Io, config: WriteConfig) -> Self {
        Self {
            io: io.clone(),
            locator: Some(Locator::new(io, &config.node, config.timeout).following_redirects()),
            config,
            target: None,
            is_stale: false,
            staging: Staging::default(),
            watch: Watch::default(),
            watch_at: io.now(),
            version: None,
            expected_writes: None,
            is_proving: Rc::default(),
        }
    }

    /// Returns a writer for the connections of a standby, which works only within [`Self::using`].
    /// It fails instead of waiting, and writes no key outside the slots of its values.
    pub(crate) fn for_standby(target: &Target) -> Self {
        let Connection { io, address, .. } = &target.primaries[0].connection;
        let mut writer = Self::new(io, WriteConfig::new(address.clone()));
        (writer.locator, writer.staging.is_unlisted) = (None, true);
        writer
    }

    /// Runs `work` on the connections of `target`, which may then have any database selected.
    /// A possible loss of writes becomes [`Error::Unavailable`], after which `target` is unusable.
    pub(crate) async fn using<T>(
        &mut self,
        target: &mut Target,
        work: impl AsyncFnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        self.target = Some(target.take());
        let result = work(self).await;
        let result = self.watch.take_loss().and(result);
        let cause = match (self.target.take(), result) {
            (_, Err(error @ Error::Unavailable(..))) => return Err(error),
            (_, Err(error @ Error::Lost(_))) | (None, Err(error)) => error.to_string(),
            (None, Ok(_)) => "disconnected".into(),
            (Some(connections), result) => {
                *target = connections;
                return result;
            }
        };
        Err(Error::Unavailable(self.config.node.clone(), cause))
    }

    /// Returns the settings. A change of the node or the timeout does not affect the connections.
    pub const fn config_mut(&mut self) -> &mut WriteConfig {
        &mut self.config
    }

    /// Returns a writer for the same target, without connections or knowledge of earlier writes. It
    /// connects through any node that this writer knows, and sends `setup` to each primary.
    pub(crate) fn successor(&self, setup: &'static [&'static str]) -> Self {
        let mut writer = Self::new(&self.io, WriteConfig::new(self.config.node.clone()));
        if let Some(locator) = &mut writer.locator {
            locator.members = self.members().into();
            locator.ids = self.member_ids().collect();
            locator.setup = Some(setup);
        }
        writer
    }

    /// Returns the nodes that were known at the last connection, including replicas.
    #[must_use]
    pub fn members(&self) -> &[Address] {
        self.locator.as_ref().map_or(&[], |it| &it.members)
    }

    /// Returns the IDs of [`Self::members`], unless the target is a standalone server.
    pub fn member_ids(&self) -> impl Iterator<Item = NodeId> {
        self.locator.iter().flat_map(|it| it.ids.iter().copied())
    }

    /// Returns the primaries as of the last call, if that has succeeded.
    #[must_use]
    pub fn primaries(&self) -> Vec<Address> {
        let primaries = self.target.iter().flat_map(|it| &it.primaries);
        primaries.map(|it| it.connection.address.clone()).collect()
    }

    /// Sends a command that may be repeated to every primary, in any database. Returns the replies,
    /// ordered by address.
    pub async fn broadcast(&mut self, args: &[&[u8]]) -> Result<Vec<(Address, Frame)>> {
        let mut replies = self.retry(async |it| it.broadcast(args).await).await?;
        replies.sort_by(|one, other| one.0.cmp(&other.0));
        Ok(replies)
    }

    /// Sends a command that may be repeated to one primary.
    pub async fn call(&mut self, primary: &Address, db: u32, args: &[&[u8]]) -> Result<Frame> {
        self.retry(async |target| {
            let replaced = || Error::Lost(format!("{primary} is no longer a primary"));
            let index = target.index_of(primary).ok_or_else(replaced)?;
            target.select(db).await?;
            let connection = &mut target.primaries[index].connection;
            connection.final_call(args).await
        })
        .await
    }

    /// Returns the position of all writes so far.
    ///
    /// # Errors
    /// Returns [`Error::Evicted`] if the target has evicted keys since the first command. Returns
    /// [`Error::Lost`] once if earlier writes may be missing. The caller may then write them again.
    pub async fn check(&mut self) -> Result<Checkpoint> {
        self.observe().await?;
        self.watch.take_loss()?;
        Ok(Checkpoint::of(self.watch.reports()))
    }

    /// Runs `call`, and then [`Self::give_up`] if that fails.
    pub async fn run_or_give_up<T>(
        &mut self,
        call: impl AsyncFnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let result = call(self).await;
        if let Err(error) = &result {
            self.give_up(error).await;
        }
        result
    }

    /// Queries the primaries, and fails if they have evicted keys.
    async fn observe(&mut self) -> Result<()> {
        let reports = self.retry(async |it| it.reports().await).await?;
        self.watch.update(reports, self.io.now());
        self.watch_at = self.io.now() + WATCH_INTERVAL;
        self.watch.check_evictions()
    }

    /// Must precede each write, so that the first observation precedes them all.
    async fn observe_if_due(&mut self) -> Result<()> {
        match self.io.now() >= self.watch_at {
            true => self.observe().await,
            false => Ok(()),
        }
    }

    /// Runs `work`, and repeats it on new connections while it fails temporarily.
    pub(crate) async fn retry<T>(
        &mut self,
        mut work: impl AsyncFnMut(&mut Target) -> Result<T>,
    ) -> Result<T> {
        self.reset_timeout();
        loop {
            let mut target = self.take_target().await?;
            match work(&mut target).await {
                Ok(output) => {
                    self.target = Some(target);
                    return Ok(output);
                }
                Err(error) => {
                    drop(target);
                    self.back_off(error).await?;
                }
            }
        }
    }

    /// Takes the connections, after opening those that are missing.
    async fn take_target(&mut self) -> Result<Target> {
        let Some(locator) = &mut self.locator else {
            let closed = || Error::Unavailable(self.config.node.clone(), "disconnected".into());
            return self.target.take().ok_or_else(closed);
        };
        let is_stale = core::mem::take(&mut self.is_stale);
        if let Some(target) = self.target.take_if(|_| !is_stale) {
            return Ok(target);
        }
        loop {
            let mut target = locator.reconnect(self.target.take()).await?;
            if self.watch.reports().is_empty() {
                return Ok(target);
            }
            // No write may reach a primary that the watch has not seen.
            match target.reports().await {
                Ok(reports) => {
                    self.watch.update(reports, self.io.now());
                    return Ok(target);
                }
                Err(error) => locator.back_off(error).await?,
            }
        }
    }

    async fn back_off(&mut self, error: Error) -> Result<()> {
        self.is_stale = true;
        match &mut self.locator {
            Some(locator) => locator.back_off(error).await,
            None => Err(error),
        }
    }

    fn reset_timeout(&mut self) {
        if let Some(locator) = &mut self.locator {
            locator.reset_timeout();
        }
    }
}

impl fmt::Debug for Writer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Writer").finish_non_exhaustive()
    }
}

impl Target {
    /// Returns each primary's reply to a command. Fails on an error reply that may pass.
    async fn broadcast(&mut self, args: &[&[u8]]) -> Result<Vec<(Address, Frame)>> {
        let (mut bytes, mut replies) = (Vec::new(), Vec::new());
        write_command(&mut bytes, args);
        for primary in &self.primaries {
            primary.connection.send(bytes.clone());
        }
        for primary in &mut self.primaries {
            let reply = primary.connection.final_reply().await?;
            replies.push((primary.connection.address.clone(), reply));
        }
        Ok(replies)
    }
}
