//! Keeps a standby current, and promotes it.

mod batch;
mod fence;
mod follower;
mod layout;
mod marker;

use core::convert::Infallible;
use core::time::Duration;
use std::rc::Rc;

use shoal_keyspace::Extensions;
use shoal_observer::Info;
use shoal_resp::write_command;
use shoal_slots::{Address, UnixMillis};

use crate::archive::Archive;
use crate::connection::{Connection, text};
use crate::error::{Error, Result};
use crate::event::Event;
use crate::format::Index;
use crate::io::Io;
use crate::mark::{FIRST_SLOT, slot_of};
use crate::probe;
use crate::restore::{Evaluator, Keys, Loader, RestoreConfig};
use crate::store::{RETRY_TIMEOUT, Store};
use crate::target::{Locator, Target};
use fence::{Fence, become_writer};
use follower::Follower;

/// The interval at which a follower looks for the next index.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The number of reads after which a follower lists the store instead, which costs more.
const POLLS_MAX: u32 = 10;

/// The settings of [`Task::follow`](crate::Task::follow) and [`Task::promote`](crate::Task::promote).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct StandbyConfig {
    /// Any node of the standby. All its nodes must have the option `standby yes`.
    pub node: Address,
    /// The extensions whose commands the archive may have. Default: none.
    pub extensions: Extensions,
    /// Whether a promotion takes the standby as it is, without reading the archive. A slot that was
    /// being rebuilt is then incomplete. Default: `false`.
    pub force: bool,
}

impl StandbyConfig {
    /// Returns the default settings.
    #[must_use]
    pub fn new(node: Address) -> Self {
        Self {
            node,
            extensions: Extensions::default(),
            force: false,
        }
    }
}

pub(crate) async fn follow(io: Io, config: StandbyConfig) -> Result<()> {
    let mut head = Archive::new(Store::new(&io)).head().await?;
    let mut standby = Standby {
        archive: Archive::new(Store::retrying_forever(&io)),
        locator: Locator::new(&io, &config.node, Duration::MAX),
        fence: Fence::new(&io, false),
        io,
        config,
    };
    loop {
        let target = standby.locator.connect().await?;
        let Err(error) = standby.follow(target, &mut head).await;
        // Pruning can overtake a slow follower.
        if !matches!(error, Error::Missing(_)) || standby.archive.head().await?.first == head.first
        {
            standby.locator.back_off(error).await?;
        }
    }
}

pub(crate) async fn promote(io: Io, config: StandbyConfig) -> Result<()> {
    let mut standby = Standby {
        archive: Archive::new(Store::new(&io)),
        locator: Locator::new(&io, &config.node, RETRY_TIMEOUT),
        fence: Fence::new(&io, true),
        io,
        config,
    };
    let mut decision = None;
    loop {
        let target = standby.locator.connect().await?;
        match standby.promote(target, &mut decision).await {
            Ok(()) => return Ok(()),
            Err(error) => standby.locator.back_off(error).await?,
        }
    }
}

struct Standby {
    io: Io,
    config: StandbyConfig,
    archive: Archive,
    locator: Locator,
    fence: Fence,
}

/// The record that a promotion has finished writing data, with the last time applied. The standby
/// stores it until the promotion ends, so that a repeated promotion never overwrites clients' writes.
#[derive(Clone, Copy)]
struct Decision(Option<UnixMillis>);

impl Decision {
    fn key() -> Vec<u8> {
        [&marker::key(FIRST_SLOT)[..], b":promoted"].concat()
    }

    fn connection(target: &mut Target) -> &mut Connection {
        target.connection_for(slot_of(target.unsharded, 0, &Self::key()))
    }

    async fn read(target: &mut Target) -> Result<Option<Self>> {
        let value = Self::connection(target)
            .call(&[b"GET", &Self::key()])
            .await?;
        Ok((!value.is_null()).then(|| Self(text(&value).parse().ok().map(UnixMillis))))
    }

    async fn write(self, target: &mut Target) -> Result<()> {
        let value = self.0.map(|it| it.0.to_string()).unwrap_or_default();
        Self::connection(target)
            .call(&[b"SET", &Self::key(), value.as_bytes()])
            .await?;
        target.await_replicas().await
    }
}

impl Standby {
    async fn follow(&mut self, mut target: Target, head: &mut Rc<Index>) -> Result<Infallible> {
        self.fence.raise(&mut target).await?;
        become_writer(&mut target).await?;
        if Decision::read(&mut target).await?.is_some() {
            return Err(Error::NotStandby(self.config.node.clone()));
        }
        // An earlier follower may have applied further indexes before it was fenced.
        *head = self.archive.head().await?;
        let (catalog, id) = (self.config.extensions.catalog(), head.archive);
        let mut follower = Follower::open(&self.io, &self.archive, catalog, target, head).await?;
        while head.archive == id {
            follower.advance(head, false).await?;
            self.locator.reset_timeout();
            if let Some(time) = follower.applied {
                self.io.emit(Event::Applied(time));
            }
            *head = self.next_head(head.number).await?;
        }
        Err(Error::Unsuitable(
            "The location now holds another archive".into(),
        ))
    }

    /// Waits a few seconds for an index after `number`, and returns the newest one.
    async fn next_head(&self, mut number: u64) -> Result<Rc<Index>> {
        let mut newest = None;
        for _ in 0..POLLS_MAX {
            match (self.archive.index(number + 1).await, newest.take()) {
                (Err(Error::Missing(_)), Some(newest)) => return Ok(newest),
                (Err(Error::Missing(_)), None) => self.io.sleep(POLL_INTERVAL).await,
                (index, _) => (newest, number) = (Some(index?), number + 1),
            }
        }
        self.archive.head().await
    }

    async fn promote(&self, mut target: Target, decision: &mut Option<Decision>) -> Result<()> {
        self.fence.raise(&mut target).await?;
        let decided = match decision.or(Decision::read(&mut target).await?) {
            Some(decided) => decided,
            None => {
                let applied;
                become_writer(&mut target).await?;
                (target, applied) = self.finish(target).await?;
                target.await_replicas().await?;
                Decision(applied).write(&mut target).await?;
                Decision(applied)
            }
        };
        *decision = Some(decided);
        self.switch_off(&mut target).await?;
        let markers = marker::read_all(&mut target).await?.markers;
        for primary in &mut target.primaries {
            primary.connection.query("CLIENT IMPORT-SOURCE OFF").await?;
            let own = Vec::from_iter(markers.iter().filter(|it| primary.slots.contains(it.slot)));
            let connection = &mut primary.connection;
            for own in own.chunk_by(|one, other| one.db == other.db) {
                connection.query(&format!("SELECT {}", own[0].db)).await?;
                let mut commands = Vec::new();
                own.iter()
                    .for_each(|it| write_command(&mut commands, &[b"DEL", &it.key]));
                connection.send(commands);
                for _ in own {
                    connection.success().await?;
                }
            }
            connection.query("SELECT 0").await?;
        }
        target.await_replicas().await?;
        Decision::connection(&mut target)
            .call(&[b"DEL", &Decision::key()])
            .await?;
        self.io.emit(Event::Promoted(decided.0));
        Ok(())
    }

    /// Applies the rest of the archive, and returns the time that all slots have reached.
    async fn finish(&self, mut target: Target) -> Result<(Target, Option<UnixMillis>)> {
        let Self {
            io,
            archive,
            config,
            ..
        } = self;
        if config.force {
            let markers = marker::read_all(&mut target).await?.markers;
            let usable = marker::usable_slots(&mut target).await?;
            let applied = marker::applied(&markers, &target, &usable);
            // A rebuild has deleted keys that the standby had at that time.
            let mut valid = markers.iter().filter_map(|it| it.marker);
            let is_rebuilding = valid.any(|it| it.is_rebuilding());
            return Ok((target, applied.filter(|_| !is_rebuilding)));
        }
        let head = archive.head().await?;
        let time = head
            .latest
            .time()
            .ok_or(Error::Gap(head.latest.missing()))?;
        let mut follower =
            Follower::open(io, archive, config.extensions.catalog(), target, &head).await?;
        follower.advance(&head, true).await?;

        // Add the keys that had already left the slots that the source was moving key by key.
        let (mut target, mut restore) = (follower.target, RestoreConfig::new(config.node.clone()));
        restore.extensions = config.extensions.clone();
        let mut moved = Evaluator::new(io, archive, &restore, time);
        for part in &head.latest.parts {
            if let Some(importer) = &part.importer {
                target.keep_alive(moved.add(importer, &part.slots)).await?;
                for slot in &part.slots.intersection(&follower.usable) {
                    marker::invalidate(&mut target, slot).await?;
                }
            }
        }
        for number in 0..moved.keys.chunks() {
            let chunk = moved.keys.read(number).await?;
            Loader::new(false)
                .load(&mut target, &mut Keys::parse(&chunk)?)
                .await?;
        }
        Ok((target, Some(time)))
    }

    /// Sets `standby no` on all nodes. Fails unless that has taken effect on every primary.
    async fn switch_off(&self, target: &mut Target) -> Result<()> {
        let first = &mut target.primaries[0];
        if first.probe.cluster.get("cluster_membership").is_some() {
            first
                .connection
                .query("CLUSTER CONFIG-SET standby no")
                .await?;
        } else {
            let replicas = first
                .probe
                .replication
                .replicas()
                .filter(|_| target.unsharded.is_none());
            let replicas = replicas.filter_map(|line| {
                Some(Address::new(
                    Info::subfield(line, "ip")?,
                    Info::subfield(line, "port")?.parse().ok()?,
                ))
            });
            for address in self.locator.members.iter().cloned().chain(replicas) {
                if let Err(error) = self.switch_node_off(&address).await {
                    self.io.notice(format!(
                        "Set `standby no` in this node's configuration yourself. {error}"
                    ));
                }
            }
        }
        for primary in &mut target.primaries {
            if Info::from(&primary.connection.query("INFO replication").await?)
                .get("standby")
                .is_some()
            {
                return Err(primary
                    .connection
                    .unavailable("the node is still a standby"));
            }
        }
        Ok(())
    }

    async fn switch_node_off(&self, address: &Address) -> Result<()> {
        let (mut connection, _) = probe::connect(&self.io, address).await?;
        connection.query("CONFIG SET standby no").await?;
        connection.query("CONFIG REWRITE").await.map(drop)
    }
}
