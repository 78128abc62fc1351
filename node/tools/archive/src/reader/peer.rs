//! The stream and the marks of one node.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use shoal_capture::{Change, Config, Position};
use shoal_slots::{Address, DatabaseSet, Instant, SlotSet};

use super::link::Link;
use super::prober::Prober;
use crate::error::{Error, Result};
use crate::event::ReadEvent;
use crate::io::Io;
use crate::mark::{Mark, TrackId};

/// The number of marks that can wait for the stream: ten minutes at the default interval.
const PENDING_MAX: usize = 3000;
const BACKOFF_MIN: Duration = Duration::from_millis(100);
/// The longest pause between attempts that have not cost the node a snapshot.
const BACKOFF_MAX: Duration = Duration::from_secs(1);
const SNAPSHOT_BACKOFF_MAX: Duration = Duration::from_secs(60);

/// The state that all peers share.
pub(super) struct Shared {
    pub(super) io: Io,
    /// The tracks whose snapshot is complete.
    pub(super) tracks: BTreeMap<TrackId, Track>,
    pub(super) events: VecDeque<ReadEvent>,
}

pub(crate) struct Track {
    pub(crate) position: Position,
    /// The offset of the snapshot.
    pub(crate) start: u64,
    pub(crate) unsharded: Option<DatabaseSet>,
    /// The slots of the last mark that no other track has claimed since.
    pub(crate) slots: Rc<SlotSet>,
    /// The time at which the track has lost its connection.
    pub(crate) detached: Option<Instant>,
}

impl Shared {
    pub(super) fn end(&mut self, track: TrackId) {
        self.tracks.remove(&track);
        self.events.push_back(ReadEvent::Ended { track });
    }
}

pub(super) struct Peer {
    pub(super) prober: Prober,
    pub(super) stream: Option<Stream>,
    /// The marks whose offset the stream has not reached.
    pub(super) pending: VecDeque<Mark>,
    pub(super) has_slots: bool,
    /// The last time at which a survey has listed the node.
    pub(super) listed: Instant,
    pub(super) retry_at: Instant,
    backoff: Duration,
    /// The slots of the last mark, whose memory the next one usually shares.
    last_slots: Option<Rc<SlotSet>>,
}

pub(super) struct Stream {
    link: Link,
    /// The position of the last [`ReadEvent::Advanced`].
    reported: Option<Position>,
    /// Until `accepted`, the track that the node was asked to continue.
    pub(super) track: Option<TrackId>,
    /// The time of the reply to `PSYNC`.
    pub(super) accepted: Option<Instant>,
    pub(super) unsharded: Option<DatabaseSet>,
    pub(super) layout_version: u64,
}

impl Stream {
    pub(super) fn position(&self) -> Option<Position> {
        self.accepted.and(self.link.position())
    }
}

impl Peer {
    pub(super) fn new(address: Address, now: Instant) -> Self {
        Self {
            prober: Prober::new(address),
            stream: None,
            pending: VecDeque::new(),
            has_slots: false,
            listed: now,
            retry_at: now,
            backoff: BACKOFF_MIN,
            last_slots: None,
        }
    }

    pub(super) fn track(&self) -> Option<TrackId> {
        self.stream.as_ref()?.track
    }

    pub(super) fn connect(
        &mut self,
        shared: &mut Shared,
        config: &Config,
        track: Option<TrackId>,
        unsharded: Option<DatabaseSet>,
        layout_version: u64,
    ) {
        let from = track
            .and_then(|it| shared.tracks.get_mut(&it))
            .map(|track| {
                track.detached = None;
                track.position
            });
        let link = Link::open(&shared.io, &self.prober.address, config, from);
        self.stream = Some(Stream {
            link,
            reported: None,
            track,
            accepted: None,
            unsharded,
            layout_version,
        });
    }

    pub(super) fn disconnect(&mut self, shared: &mut Shared, reason: &str) {
        let Some(Stream {
            track: Some(track),
            accepted,
            ..
        }) = self.stream.take()
        else {
            return;
        };
        if accepted.is_some() {
            let reason = reason.into();
            shared
                .events
                .push_back(ReadEvent::Disconnected { track, reason });
        }
        match shared.tracks.get_mut(&track) {
            Some(track) => track.detached = Some(shared.io.now()),
            None => shared.end(track),
        }
    }

    pub(super) fn queue(&mut self, mut mark: Mark) {
        if let Some(last) = self.last_slots.take().filter(|it| *it == mark.slots) {
            mark.slots = last;
        }
        self.last_slots = Some(mark.slots.clone());
        if self.pending.len() == PENDING_MAX {
            self.pending.pop_front();
        }
        self.pending.push_back(mark);
    }

    /// Queues the events of the next change, if there is one.
    pub(super) fn read(&mut self, shared: &mut Shared, may_read: bool) -> Result<()> {
        let Some(stream) = &mut self.stream else {
            return Ok(());
        };
        let change = stream.link.poll(may_read)?;
        if let Some(Change::FullResync) = change
            && let Some(refused) = stream
                .track
                .replace(TrackId::new(shared.io.random(), stream.layout_version))
        {
            shared.end(refused);
        }
        let Some(track) = stream.track else {
            return Ok(());
        };
        match change {
            Some(Change::FullResync | Change::Resumed { .. }) => {
                stream.accepted = Some(shared.io.now());
                let address = self.prober.address.clone();
                shared
                    .events
                    .push_back(ReadEvent::Connected { track, address });
            }
            Some(Change::SnapshotEnd { position }) => {
                let (start, unsharded) = (position.offset.0, stream.unsharded);
                let state = Track {
                    position,
                    start,
                    unsharded,
                    slots: Rc::default(),
                    detached: None,
                };
                shared.tracks.insert(track, state);
            }
            _ => {}
        }
        let is_drained = change.is_none();
        shared
            .events
            .extend(change.map(|change| ReadEvent::Change { track, change }));
        let (Some(position), Some(state)) = (stream.position(), shared.tracks.get_mut(&track))
        else {
            return Ok(());
        };
        state.position = position;
        if is_drained && stream.reported.replace(position) != Some(position) {
            shared
                .events
                .push_back(ReadEvent::Advanced { track, position });
        }
        let is_ours =
            |mark: &Mark| mark.replid == position.replid && mark.unsharded == state.unsharded;
        let is_decided = |mark: &mut Mark| !is_ours(mark) || mark.offset <= position.offset.0;
        while may_read && let Some(mark) = self.pending.pop_front_if(is_decided) {
            if is_ours(&mark) && mark.offset >= state.start {
                (state.slots, self.backoff) = (mark.slots.clone(), BACKOFF_MIN);
                shared.events.push_back(ReadEvent::Mark { track, mark });
            }
        }
        Ok(())
    }

    /// Closes the stream after an error, and delays the next attempt.
    pub(super) fn fail(&mut self, shared: &mut Shared, error: &Error) {
        let was_accepted = self.stream.as_ref().is_some_and(|it| it.accepted.is_some());
        let limit = if was_accepted {
            SNAPSHOT_BACKOFF_MAX
        } else {
            BACKOFF_MAX
        };
        self.retry_at = shared.io.now() + self.backoff.min(limit);
        self.backoff = self.backoff.max(limit.min(self.backoff * 2));
        self.report(shared, error);
        self.disconnect(shared, &error.to_string());
    }

    pub(super) fn report(&self, shared: &mut Shared, error: &Error) {
        if self.has_slots
            && let Error::Unavailable(address, reason) | Error::Refused(address, reason) =
                error.clone()
        {
            shared.events.push_back(ReadEvent::Failed {
                address,
                reason,
                is_permanent: matches!(error, Error::Refused(..)),
            });
        }
    }
}
