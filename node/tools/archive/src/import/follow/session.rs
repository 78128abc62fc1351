//! One attempt to copy and follow the source, from the snapshots to the cut-over.

use core::cell::RefCell;
use core::time::Duration;
use std::rc::Rc;

use shoal_capture::{Change, Command};
use shoal_observer::Info;
use shoal_slots::{Address, Instant, SlotSet};

use super::adoption::has_keys;
use super::batch::Batch;
use super::cut_over::{Checkpoint, WriteWatch, compare_counts};
use super::feed::Feed;
use super::history::{Continuity, CopiedShard, History, count_keys, lost_writes};
use super::inbox::Event;
use super::mirror::Mirror;
use super::overwritten::Overwritten;
use super::pause;
use super::replay::Action;
use super::shard::Shard;
use super::shards::Shards;
use super::status::Status;
use super::{Follower, Stop};
use crate::command::is_client_write;
use crate::import::answer::{confirmed_primary, newest_primary};
use crate::import::event::ImportEvent;
use crate::import::report::CopyErrors;
use crate::import::servers::Servers;
use crate::import::source::describe_key;
use crate::io::{Io, interruptible, suspend};
use crate::link::LinkError;
use crate::writer::Refusal;

/// The [size](Batch::size) that one shard may add to a batch.
const BATCH_SIZE: usize = 2 << 20;
/// The interval between checks of the source's offsets and of the target's primaries.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The longest wait for the source's stream before timers are checked.
const TICK: Duration = Duration::from_millis(20);
/// The time after which an attempt to reach zero lag is abandoned and repeated.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(500);
/// The time for which the source is watched for writes after the cut-over.
const LATE_WRITE_PERIOD: Duration = Duration::from_secs(1);
/// The time that the streams get to deliver that period.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of snapshots of one shard without a complete verification in between.
const SNAPSHOTS_MAX: u32 = 5;

pub(super) struct Session<'a> {
    io: Io,
    follower: &'a mut Follower,
    mirror: Mirror,
    shards: Shards,
    batch: Batch,
    writes: WriteWatch,
    /// Whether the function libraries must be copied again.
    are_functions_stale: bool,
    function_errors: Vec<String>,
    /// The reason why the source could not be queried for its functions, or why a cut-over was not
    /// possible. The attempt is repeated after the next poll.
    obstacle: Option<String>,
}

/// A state in which the target equals the source.
struct CutOver {
    keys: u64,
    source: Servers,
    /// The reason why a primary of the source may still accept writes, although it should not.
    denial: Option<String>,
}

impl<'a> Session<'a> {
    /// Follows the source until the cut-over. Returns the closing message.
    pub(super) async fn run(
        follower: &'a mut Follower,
        source: &Servers,
        mirror: Mirror,
    ) -> Result<String, Stop> {
        let io = follower.io.clone();
        let feed = Rc::new(RefCell::new(Feed::open(&io.for_source(), source).await?));
        let mut session = Self {
            shards: Shards::new(feed.clone(), follower, source, mirror.unsharded()),
            writes: WriteWatch::new(io.now(), follower.options.quiet_period),
            io,
            follower,
            mirror,
            batch: Batch::default(),
            are_functions_stale: false,
            function_errors: Vec::new(),
            obstacle: None,
        };
        let read = || feed.borrow_mut().fill().err().map(Err);
        let result = interruptible(read, session.follow()).await;
        let history = |shard: &Shard| {
            Some(CopiedShard {
                slots: shard.replay.slots().followed().clone(),
                primary: shard.address().clone(),
                history: shard.history?,
            })
        };
        session.follower.histories = session.shards.active().filter_map(history).collect();
        match result {
            // Starting over would delete the data of the clients that have switched.
            Err(Stop::Restart(reason)) if session.follower.has_switched => Err(reason.into()),
            result => result,
        }
    }

    async fn follow(&mut self) -> Result<String, Stop> {
        let (mut poll_at, mut was_ready) = (self.io.now(), false);
        loop {
            self.shards.prune();
            self.shards.receive()?;
            let mut is_busy = false;
            for index in 0..self.shards.len() {
                is_busy |= self.read_stream(index, u64::MAX).await?;
            }
            self.apply().await?;
            let is_settled = self.shards.settle();
            for index in 0..self.shards.len() {
                let shard = &mut self.shards[index];
                is_busy |= shard.copy_adopted(&mut self.mirror, self.follower).await?;
                is_busy |= shard.sample(self.follower.scope, &mut self.batch).await?;
                self.apply().await?;
            }
            self.watch_writes();
            if self.io.now() >= poll_at {
                self.poll().await?;
                poll_at = self.io.now() + POLL_INTERVAL;
            }
            if self.are_functions_stale && self.obstacle.is_none() {
                self.copy_functions().await?;
            }
            let is_ready = is_settled && self.shards.active().all(Shard::is_verified);
            if is_ready && !was_ready {
                self.follower.restarts = 0;
                let status = Status::of(&self.shards);
                status.report_ready(self.follower, self.errors());
            }
            was_ready = is_ready;
            let is_requested = is_ready && self.follower.is_requested();
            if is_requested && self.writes.is_probe_due(self.io.now()) {
                self.probe().await?;
            }
            if is_requested && self.may_cut_over() {
                if let Some(cut_over) = self.attempt_cut_over().await? {
                    return self.finish(cut_over).await;
                }
            } else if !is_busy {
                self.shards.wait(TICK).await?;
            }
        }
    }

    /// Handles the waiting events of one shard, up to the offset `limit`. Returns whether there
    /// were any.
    async fn read_stream(&mut self, index: usize, limit: u64) -> Result<bool, Stop> {
        let (mut any, mut events) = (false, 0);
        let size_max = self.batch.size() + BATCH_SIZE;
        // Count the events too, because commands on stale keys add nothing to the batch.
        while self.batch.size() < size_max && events < BATCH_SIZE / 128 {
            let shard = &mut self.shards[index];
            if matches!(shard.inbox.peek(), Some(Event::Transaction(_, end)) if *end > limit) {
                shard.replay.advance(limit, &mut self.batch);
                break;
            }
            if shard.inbox.awaits_mark() && shard.is_active() {
                break;
            }
            match shard.inbox.pop() {
                None => break,
                Some(Event::SnapshotKey(key, content)) => {
                    if let Some(names) = &mut shard.overwritten {
                        names.insert(key.db, &key.name);
                    }
                    (shard.replay).handle_snapshot_key(key, content, &mut self.batch)?;
                }
                Some(Event::Transaction(commands, end)) => {
                    self.replay(index, commands, end).await?
                }
                Some(Event::Change(change)) => self.handle_change(index, *change).await?,
                Some(Event::Offset(offset)) => shard.replay.advance(offset, &mut self.batch),
                Some(Event::Mark(mark)) => {
                    for (former, slots) in self.shards.adopt(index, &mark) {
                        self.check_handover(former, index, &slots).await?;
                    }
                }
            }
            (any, events) = (true, events + 1);
        }
        Ok(any)
    }

    /// Replays a transaction that ends at the offset `end`.
    async fn replay(&mut self, index: usize, commands: Vec<Command>, end: u64) -> Result<(), Stop> {
        (self.shards[index].replay).advance(end.saturating_sub(1), &mut self.batch);
        for Command { db, args, .. } in commands {
            let shard = &mut self.shards[index];
            if let Some(history) = &mut shard.history
                && self.follower.scope.includes(db)
                && is_client_write(&args)
            {
                history.written = end;
            }
            let action = match end <= shard.inbox.confirmed {
                true => shard.replay.handle_command(db, args, &mut self.batch)?,
                false => shard.replay.handle_unconfirmed(db, args, &mut self.batch)?,
            };
            if let Some(action) = action {
                self.perform(index, db, action).await?;
            }
        }
        self.shards[index].replay.advance(end, &mut self.batch);
        Ok(())
    }

    async fn handle_change(&mut self, index: usize, change: Change) -> Result<(), Stop> {
        let shard = &mut self.shards[index];
        match change {
            Change::FullResync => self.begin_snapshot(index).await?,
            Change::FunctionLibrary(_) => self.are_functions_stale = true,
            Change::SnapshotEnd { position } | Change::Resumed { position } => {
                self.delete_leftovers(index).await?;
                self.shards[index].handle_stream_start(position);
            }
            Change::Migration { event, .. } => shard.replay.handle_migration(event),
            other => return Err(format!("Unexpected change in the source: {other:?}").into()),
        }
        Ok(())
    }

    async fn begin_snapshot(&mut self, index: usize) -> Result<(), Stop> {
        self.apply().await?;
        let Some((old, slots)) = self.shards.predecessor(index).await else {
            return Ok(());
        };
        self.check_history(old, index).await?;
        let has_copy = self.shards[old].has_copy;
        self.shards.replace(old, index, slots);
        let shard = &self.shards[index];
        let address = shard.address();
        if shard.unverified_snapshots > SNAPSHOTS_MAX {
            return Err(Stop::Fail(format!(
                "The source {address} keeps closing the replication connection. Raise its \
                 client-output-buffer-limit for replicas and its repl-backlog-size, then run the \
                 command again with --flush"
            )));
        }
        if has_copy {
            let text = format!("The source {address} cannot resume its stream. Copying it again");
            self.follower.io.warn(text);
        } else if !self.follower.keeps_earlier_copy {
            return Ok(());
        }
        self.are_functions_stale = true;
        match self.follower.accepts_loss {
            true => self.mirror.flush(None, Some(shard.replay.slots())).await?,
            false => self.shards[index].overwritten = Some(Overwritten::new(self.io.random())),
        }
        Ok(())
    }

    /// Deletes the keys of an earlier copy that a complete snapshot has not overwritten. This must
    /// precede the stream, whose commands would otherwise continue from their old values.
    async fn delete_leftovers(&mut self, index: usize) -> Result<(), Stop> {
        let Some(names) = self.shards[index].overwritten.take() else {
            return Ok(());
        };
        let shard = &self.shards[index];
        let (slots, is_leftover) = (shard.replay.slots(), names.into_complement());
        let unproven = self.follower.unproven.intersection(slots.followed());
        let mut scan = self.mirror.start_scan(None, &unproven).await?;
        while let Some((db, mut names)) = self.mirror.scan(&mut scan, slots, &unproven).await? {
            names.retain(|name| is_leftover(db, name));
            if let Some(name) = self.mirror.first_lasting(db, names).await? {
                self.follower.handle_loss(&format!(
                    "The source {} may have lost its data: it does not continue the copied \
                     replication history, and lacks the key {}",
                    shard.address(),
                    describe_key(db, &name)
                ))?;
            }
        }
        self.follower.unproven.subtract(&unproven);
        self.mirror.delete(None, slots, is_leftover).await
    }

    /// Fails if the snapshot of shard `new` would replace the copy of `old` after a loss of data.
    async fn check_history(&mut self, old: usize, new: usize) -> Result<(), Stop> {
        let (shard, scope) = (&mut self.shards[new], self.follower.scope);
        let info = shard.sampler.info().await;
        let address = &shard.address().clone();
        let info =
            info.map_err(|why| Stop::Restart(format!("Cannot query the source {address}: {why}")))?;
        // Even a part of the snapshot can become the only copy.
        shard.history = History::of(&info, scope);
        let is_start_known = self.follower.empty_starts.has_own(&info);
        self.follower.empty_starts.add_own(&info);
        let Some(mut history) = self.shards[old].history else {
            return Ok(());
        };
        let slots = self.shards[old].replay.slots().followed().clone();
        // During a snapshot, the target's count says nothing about the source's.
        if history.is_copied && slots.is_full() {
            history.keys = count_keys(self.mirror.counts().await?, scope);
        }
        if history.keys > 0 {
            self.follower.judge_import(address, &info)?;
        }
        // The slots may have moved to a shard with an earlier empty start of its own.
        history.empty_start.take_if(|_| is_start_known);
        let continuity = history.continuity(&info, address == self.shards[old].address());
        match history.check(address, &info, scope) {
            Ok(()) => self.judge(continuity, new, &slots).await,
            Err(loss) => Ok(self.follower.handle_loss(&loss)?),
        }
    }

    /// Checks that no data of `slots` was lost before they passed from shard `old` to shard `new`.
    async fn check_handover(
        &mut self,
        old: usize,
        new: usize,
        slots: &SlotSet,
    ) -> Result<(), Stop> {
        let history = self.shards[old].history;
        if let Some(history) = history
            && let Ok(info) = self.shards[new].sampler.info().await
            && history.is_related(&info)
        {
            return self
                .judge(history.continuity(&info, false), new, slots)
                .await;
        }
        if self.shards[old].is_in_contact() {
            return Ok(());
        }
        // The old owner may have restarted, and only an atomic migration passes an empty start on.
        let continuity = match (self.shards[old].sampler.info().await, history) {
            (Ok(info), Some(history)) if history.is_from_process(&info) => Continuity::Proven,
            (Ok(info), Some(history)) => history.continuity(&info, true),
            _ => Continuity::Unknown,
        };
        self.judge(continuity, old, slots).await
    }

    /// Handles the `continuity` of the primary of shard `index` with the copy of `slots`.
    async fn judge(
        &mut self,
        continuity: Continuity,
        index: usize,
        slots: &SlotSet,
    ) -> Result<(), Stop> {
        self.apply().await?;
        let shard = &self.shards[index];
        match continuity {
            Continuity::Proven => {}
            Continuity::Unknown => self.follower.unproven.union_with(slots),
            Continuity::Broken => {
                if has_keys(&mut self.mirror, shard.replay.slots(), slots).await? {
                    self.follower.handle_loss(&lost_writes(shard.address()))?;
                }
            }
        }
        Ok(())
    }

    async fn perform(&mut self, index: usize, db: u32, action: Action) -> Result<(), Stop> {
        match action {
            Action::CopyFunctions => self.are_functions_stale = true,
            _ if !self.shards[index].is_active() => {}
            Action::Flush(db) => {
                self.apply().await?;
                let shard = &mut self.shards[index];
                self.mirror.flush(db, Some(shard.replay.slots())).await?;
                shard.handle_flushed(db);
            }
            Action::FindKeys(args) => self.shards[index].invalidate_keys_of(db, &args).await?,
            Action::StartOver => return Err(Stop::Restart("The source executed SWAPDB".into())),
        }
        Ok(())
    }

    /// Executes the batch, and the deletions of the keys that the target rejects.
    async fn apply(&mut self) -> Result<(), Stop> {
        while self.batch.size() > 0 {
            for (key, defect) in self.mirror.apply(&mut self.batch).await? {
                let mut replays = self.shards.iter_mut().map(|shard| &mut shard.replay);
                if let Some(replay) = replays.find(|it| it.slots().follows(key.db, &key.name)) {
                    replay.handle_defect(key, defect, &mut self.batch)?;
                }
            }
        }
        Ok(())
    }

    /// Checks both sides for changed primaries, and shows the lag.
    async fn poll(&mut self) -> Result<(), Stop> {
        self.mirror.check_unchanged().await?;
        // Prefer the current primaries to nodes that may have left the source.
        for shard in self.shards.active().filter(|it| it.is_connected) {
            let nodes = &mut self.follower.source_nodes;
            nodes.retain(|node| node != shard.address());
            nodes.insert(0, shard.address().clone());
        }
        let (primary, missing_majority) = self.newest_primary().await;
        if let Some(primary) = primary {
            self.shards.set_server(&primary);
        }
        self.probe().await?;
        let pending = missing_majority.unwrap_or_else(|| self.writes.describe());
        Status::of(&self.shards).report(self.follower, self.obstacle.take(), pending);
        Ok(())
    }

    /// Returns the newest primary that the source's Sentinels know, if it has any, and an error
    /// message if no majority of them replies.
    async fn newest_primary(&self) -> (Option<Address>, Option<String>) {
        match self.follower.has_sentinels {
            true => newest_primary(&self.io).await,
            false => (None, None),
        }
    }

    /// Reads the offset of each primary of the source, and checks that it accepts writes.
    async fn probe(&mut self) -> Result<(), Stop> {
        let is_cluster = self.shards.is_cluster;
        let can_fail_over = is_cluster || self.follower.has_sentinels;
        // An operator who requests the cut-over may have made the source refuse writes on purpose.
        let counts_refusals = self.follower.is_automatic();
        let (began, mut latency) = (self.io.now(), Duration::ZERO);
        // The replies of the primaries that continue their streams.
        let mut infos = Vec::new();
        for shard in self.shards.iter_mut().filter(|it| it.is_active()) {
            let sent = self.io.now();
            let report = shard.report(is_cluster).await;
            let now = self.io.now();
            let interruption = match report {
                Ok((info, cluster)) => {
                    latency = latency.max(now - sent);
                    shard.handle_info(&info, self.follower, can_fail_over)?;
                    let found =
                        (shard.interruptions).inspect(now, &info, &cluster, counts_refusals);
                    if Checkpoint::of(&info).is_some_and(|point| point.belongs_to(&shard.replay)) {
                        infos.push(info);
                    }
                    found
                }
                Err(failure) => {
                    shard.handle_failure(&failure.to_string())?;
                    Some(format!("is unavailable: {failure}"))
                }
            };
            if let Some(interruption) = interruption {
                let reason = format!("The source {} {interruption}", shard.address());
                self.writes.handle_interruption(now, reason);
            }
        }
        (self.writes).handle_probe(began, self.io.now(), latency);
        self.note_empty_starts(&infos);
        Ok(())
    }

    /// Records the empty starts in `infos` as harmless, if those are from the owners of all slots and
    /// the copy follows them. A later resync would otherwise take them for a loss.
    fn note_empty_starts(&mut self, infos: &[Info]) {
        if infos.len() == self.shards.active().count() && self.shards.moving_slots() == 0 {
            for info in infos {
                self.follower.empty_starts.add_own(info);
                self.follower.empty_starts.add_import(info);
            }
        }
    }

    /// Postpones the cut-over because of a state of the source in which clients may fail to write.
    fn interrupt(&mut self, obstacle: String) {
        (self.writes).handle_interruption(self.io.now(), obstacle.clone());
        self.obstacle = Some(obstacle);
    }

    /// Queries all primaries of the source. Returns `None` if the source is not healthy.
    async fn survey(&mut self) -> Result<Option<Servers>, Stop> {
        let servers = match self.follower.survey().await {
            Ok(servers) => servers,
            Err(obstacle) => {
                self.interrupt(obstacle);
                return Ok(None);
            }
        };
        if self.follower.has_sentinels {
            self.shards.set_server(servers.first_node());
        }
        Ok(Some(servers))
    }

    /// Fails if the source's Sentinels do not confirm the primary that is being replicated.
    async fn confirm_primary(&mut self) -> Result<(), String> {
        if !self.follower.has_sentinels {
            return Ok(());
        }
        match confirmed_primary(&self.io).await? {
            primary if primary == self.shards.server() => Ok(()),
            primary => Err(format!("The source has failed over to {primary}")),
        }
    }

    /// Replaces the target's libraries with those that any primary of the source has now.
    async fn copy_functions(&mut self) -> Result<(), Stop> {
        let Some(servers) = self.survey().await? else {
            return Ok(());
        };
        self.function_errors = match servers.functions(&self.io.for_source()).await {
            Ok(libraries) => self.mirror.replace_functions(libraries).await?,
            Err(error) => vec![format!("all function libraries: {error}")],
        };
        self.are_functions_stale = false;
        Ok(())
    }

    /// Restarts the quiet period after new writes or interruptions.
    fn watch_writes(&mut self) {
        for text in self.shards.interruptions.drain(..) {
            self.io.warn(text.clone());
            self.writes.handle_interruption(self.io.now(), text);
        }
        let writes = self
            .shards
            .iter()
            .map(|it| it.replay.counters.client_writes)
            .sum();
        self.writes.handle_writes(self.io.now(), writes);
    }

    fn may_cut_over(&mut self) -> bool {
        self.watch_writes();
        self.writes.is_quiet()
            && self.shards.settle()
            && self.shards.active().all(|shard| shard.replay.is_exact())
            && !self.are_functions_stale
            && self.obstacle.is_none()
    }

    /// Makes the target equal to the source, and the source's state final. Returns `None` if that
    /// must be attempted again.
    async fn attempt_cut_over(&mut self) -> Result<Option<CutOver>, Stop> {
        // The first round finds any obstacle, such as a slow replica, before clients have to wait.
        let unpaused = self.reach_zero_lag().await?;
        if unpaused.is_none() || self.follower.options.keep_source_writable {
            return Ok(unpaused);
        }
        let paused = self.reach_zero_lag_in_pause().await?;
        if paused.is_none() {
            self.follower.paused.resume(&self.io.for_source()).await;
            let reason = "The import has briefly paused its writes".into();
            self.writes.handle_interruption(self.io.now(), reason);
        }
        Ok(paused)
    }

    /// Like [`Self::reach_zero_lag`], and leaves the source [paused](pause).
    async fn reach_zero_lag_in_pause(&mut self) -> Result<Option<CutOver>, Stop> {
        for shard in self.shards.iter_mut().filter(|shard| shard.is_active()) {
            // The lasting pause reports a failure.
            let _ = shard.sampler.execute(&pause::BRIEF).await;
        }
        let Some(mut cut_over) = self.reach_zero_lag().await? else {
            return Ok(None);
        };
        let io = self.io.for_source();
        for (node, _) in cut_over.source.nodes() {
            match self.follower.paused.add(&io, node).await {
                Ok(()) => {}
                Err(LinkError::Refused(text)) if !Refusal::of(text.as_bytes()).may_pass() => {
                    cut_over.denial = Some(format!(
                        "the source {node} refuses CLIENT PAUSE ({text}), so it may still accept \
                         writes that the cluster lacks"
                    ));
                }
                Err(failure) => {
                    self.obstacle = Some(format!("Cannot pause the source {node}: {failure}"));
                    return Ok(None);
                }
            }
        }
        let may_pause = cut_over.denial.is_none();
        let replicas = pause::successors(&cut_over.source, self.follower.has_sentinels);
        for node in replicas.iter().filter(|_| may_pause) {
            if let Err(failure) = self.follower.paused.add(&io, node).await {
                self.io.warn(format!(
                    "Cannot pause the source's replica {node}: {failure}. It would accept writes \
                     after a failover"
                ));
            }
        }
        // The brief pause may have ended too early.
        self.probe().await?;
        let has_writers = may_pause && self.may_have_unread_write().await?;
        Ok((!has_writers && self.may_cut_over()).then_some(cut_over))
    }

    /// Applies each stream up to the current offset of its primary, and compares the key counts.
    /// Returns `None` if the cut-over must be attempted again.
    async fn reach_zero_lag(&mut self) -> Result<Option<CutOver>, Stop> {
        let Some(servers) = self.survey().await? else {
            return Ok(None);
        };
        let Some(checkpoints) = self.shards.checkpoints(&servers) else {
            self.interrupt("A primary of the source is being replaced, or slots are moving".into());
            return Ok(None);
        };
        let deadline = self.io.now() + DRAIN_TIMEOUT;
        loop {
            let (mut is_busy, mut is_behind) = (false, false);
            for (index, checkpoint) in &checkpoints {
                is_busy |= self.read_stream(*index, checkpoint.offset).await?;
                is_behind |= !checkpoint.is_reached_by(&self.shards[*index].replay);
            }
            self.apply().await?;
            if !self.may_cut_over() || self.io.now() >= deadline && is_behind {
                return Ok(None);
            }
            if !is_behind {
                break;
            }
            if !is_busy {
                self.shards.wait(TICK).await?;
            }
        }
        if let Some(replica) = self.mirror.await_replicas().await? {
            self.obstacle = Some(format!("waiting for the cluster's replica {replica}"));
            return Ok(None);
        }
        // A primary that was deposed meanwhile is quiet, because clients write to its successor.
        if let Err(obstacle) = self.confirm_primary().await {
            self.interrupt(obstacle);
            return Ok(None);
        }
        let counts = self.mirror.final_counts().await?;
        self.mirror.check_unchanged().await?;
        // The steps above can take seconds, in which a pause can begin or the writes can resume.
        self.probe().await?;
        let has_writers = self.writes.waits_for_writers() && self.may_have_unread_write().await?;
        if has_writers || !self.may_cut_over() {
            return Ok(None);
        }
        let shards = (checkpoints.iter()).map(|(index, it)| (it, &self.shards[*index].replay));
        match compare_counts(shards, &counts, self.follower.scope) {
            Err(_) if self.shards.may_have_duplicates() => {
                self.obstacle = Some("waiting for the source to finish a migration".into());
                Ok(None)
            }
            keys => Ok(Some(CutOver {
                keys: keys?,
                source: servers,
                denial: None,
            })),
        }
    }

    /// Returns whether a client may have written before the last probe, and after the replay.
    async fn may_have_unread_write(&mut self) -> Result<bool, Stop> {
        let deadline = self.io.now() + DRAIN_TIMEOUT;
        self.shards.receive()?;
        // The reader pauses while the session is busy, so an empty inbox alone proves nothing.
        while !self.shards.active().all(Shard::has_received_all) {
            if self.io.now() >= deadline {
                return Ok(true);
            }
            self.shards.wait(TICK).await?;
        }
        Ok(self
            .shards
            .iter()
            .any(|shard| shard.inbox.has_client_write()))
    }

    /// Releases the target to the clients, and checks that no more writes reach the source.
    async fn finish(&mut self, cut_over: CutOver) -> Result<String, Stop> {
        let CutOver { keys, denial, .. } = cut_over;
        self.mirror.release(&mut self.follower.enabled).await?;
        self.follower.has_switched = true;
        let errors = self.errors();
        self.io.emit(ImportEvent::Switched { keys }.into());
        // The period begins once the driver has told the user, which can take long.
        suspend().await;

        let late = match self.count_late_writes().await {
            Ok(late) => late,
            Err(Stop::Restart(reason) | Stop::Fail(reason)) => {
                let reason = format!("cannot check for writes after the cut-over: {reason}");
                self.io.unverified(reason);
                0
            }
        };
        if let Some(reason) = denial {
            self.io.unverified(reason);
        }
        for key in (self.shards.active()).filter_map(|shard| shard.sampler.partly_verified.as_ref())
        {
            let key = describe_key(key.db, &key.name);
            (self.io).unverified(format!("the source cannot send all of the large key {key}"));
        }
        let is_paused = !self.follower.paused.is_empty();
        Ok(Status::of(&self.shards).conclude(errors, late, is_paused)?)
    }

    /// Counts the client writes that reach the source within [`LATE_WRITE_PERIOD`].
    async fn count_late_writes(&mut self) -> Result<u64, Stop> {
        let (end, mut late) = (self.io.now() + LATE_WRITE_PERIOD, 0);
        while self.io.now() < end {
            late += self.take_late_writes(end).await?;
        }
        // A stream that was interrupted or lags has not shown the whole period. The source may have
        // been stopped or reconfigured since the cut-over, so a failed probe is no error.
        let _ = self.probe().await;
        let deadline = self.io.now() + CATCH_UP_TIMEOUT;
        let is_read = |shard: &Shard| shard.has_received_all() && shard.inbox.peek().is_none();
        while late == 0 && !self.shards.active().all(is_read) {
            if self.io.now() >= deadline {
                return Err(Stop::Fail("the source's stream does not arrive".into()));
            }
            late += self.take_late_writes(deadline).await?;
        }
        if let (Some(primary), _) = self.newest_primary().await
            && primary != self.shards.server()
        {
            return Err(format!("The source has failed over to {primary}").into());
        }
        Ok(late)
    }

    /// Waits briefly for events, and takes them until `deadline`. Returns the number of client writes.
    async fn take_late_writes(&mut self, deadline: Instant) -> Result<u64, Stop> {
        self.shards.wait(TICK).await?;
        let mut late = 0;
        while self.io.now() < deadline
            && let Some(event) = self.shards.iter_mut().find_map(|shard| shard.inbox.pop())
        {
            let Event::Transaction(commands, _) = event else {
                continue;
            };
            for Command { db, args, .. } in &commands {
                let is_write = self.follower.scope.includes(*db)
                    && (is_client_write(args) || self.mirror.is_client_deletion(*db, args).await?);
                late += u64::from(is_write);
            }
        }
        Ok(late)
    }

    /// Returns a list of the keys and libraries that cannot be copied, if there are any.
    fn errors(&self) -> Option<String> {
        let mut errors = CopyErrors::default();
        let keys = self.shards.iter().flat_map(|shard| shard.replay.refused());
        errors.extend(keys.map(|(_, error)| error));
        errors.extend(self.function_errors.clone());
        errors.report()
    }
}
