//! AOF rewrite: replaces the existing files with a point-in-time snapshot, the new base file.
//!
//! 1. An empty incremental file is created.
//! 2. The snapshot starts. This moment is the *cut point*, and later commands are buffered.
//! 3. The old incremental file is written and synced up to the cut point.
//! 4. The new incremental file is added to the manifest, and receives the buffered commands.
//! 5. The finished snapshot becomes the base file. The earlier files become history files.
//!
//! After a failure at any step, the manifest on disk still covers all data and appending continues.

use core::time::Duration;

use shoal_aof::Manifest;
use shoal_slots::{Instant, Now};

use super::appender::{Appender, State};
use super::chain::{Continuation, Step};
use super::files::Files;
use crate::data_plane::base::{DiskPurpose, Followup, Lines, LogLevel, Outbox, lines};
use crate::disk::{DiskOperation, FileKey, Lane};

/// The number of consecutive failures after which rewrites back off.
const FAILURES_BEFORE_BACKOFF: u32 = 3;
const BACKOFF_MINUTES_MAX: u64 = 60;
/// The minimum delay between attempts to repair a replica's AOF with a rewrite. The AOF needs
/// repair after write errors have forced the replica to discard buffered commands.
const RECOVERY_DELAY_MIN: Duration = Duration::from_secs(5);
/// Sets the minimum delay before a failed repair of a replica's AOF is retried. The delay is this
/// factor times the duration of the failed rewrite.
const RECOVERY_DELAY_FACTOR: u32 = 4;

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) enum Phase {
    #[default]
    Idle,
    /// Creating the new incremental file.
    Opening,
    /// Waiting to start the snapshot, possibly after another snapshot.
    Queued,
    /// The snapshot has started, and the commands that precede it are being written and synced to
    /// the old incremental file.
    Cutting,
    /// Adding the new incremental file to the manifest.
    Listing,
    /// Writing the snapshot.
    Writing,
    /// Installing the snapshot as the base file.
    Finishing,
    /// Deleting the superseded files.
    RemovingHistory,
}

/// The running rewrite, and statistics about earlier ones.
#[derive(Debug, Default)]
pub(super) struct Rewrite {
    phase: Phase,
    /// Whether a rewrite should start as soon as possible.
    scheduled: bool,
    started: Option<Now>,
    /// The duration of the last rewrite, in seconds.
    last_took: Option<u64>,
    last_failed: bool,
    total: u64,
    failures: u32,
    backoff: Backoff,
    /// The earliest time at which a rewrite may start to repair the AOF. A repair is needed when
    /// buffered commands were discarded after a write error.
    recovery_retry_at: Instant,
    /// The newly created incremental file, until commands start being appended to it.
    next: Option<FileKey>,
    /// The manifest that is being written.
    manifest: Manifest,
    /// Whether the snapshot is complete but cannot become the base file yet, because the manifest
    /// must first list the new incremental file.
    snapshot_complete: bool,
    /// The fingerprint of the complete snapshot.
    pub(super) fingerprint: shoal_aof::Fingerprint,
}

impl Rewrite {
    pub(super) fn is_running(&self) -> bool {
        self.phase != Phase::Idle
    }

    /// Returns whether the finished snapshot is replacing the base file.
    pub(super) fn is_installing(&self) -> bool {
        self.phase == Phase::Finishing
    }

    /// Returns whether the rewrite is waiting to start its snapshot.
    pub(super) fn wants_snapshot(&self) -> bool {
        self.phase == Phase::Queued
    }

    pub(super) const fn set_scheduled(&mut self, scheduled: bool) {
        self.scheduled = scheduled;
    }

    /// Schedules a rewrite, bypassing the backoff after earlier failures.
    pub(super) const fn schedule(&mut self) {
        self.scheduled = true;
        self.failures = 0;
    }

    /// Starts an AOF rewrite if one is scheduled, or if the AOF has grown too much or needs repair.
    ///
    /// `growth` is the AOF's growth in percent. It is `None` unless the AOF has grown enough for an
    /// automatic rewrite.
    pub(super) fn begin_if_due(
        &mut self,
        growth: Option<u64>,
        appender: &Appender,
        files: &mut Files,
        outbox: &mut Outbox,
    ) {
        if appender.needs_repair() {
            // Retry after a short delay, because the normal backoff can last up to an hour.
            if self.recovery_retry_at <= outbox.now.instant {
                self.begin(appender, files, outbox);
            }
            return;
        }
        let is_due = self.scheduled || growth.is_some();
        if !is_due || !appender.needs_base() && self.is_backing_off(outbox) {
            return;
        }
        if let Some(growth) = growth.filter(|_| !self.scheduled) {
            let text = format!("Starting automatic rewriting of AOF on {growth}% growth");
            outbox.log(LogLevel::Notice, text);
        }
        self.begin(appender, files, outbox);
    }

    fn is_backing_off(&mut self, outbox: &mut Outbox) -> bool {
        match self.backoff.check(self.failures, outbox.now.instant) {
            Ok(limited) => limited,
            Err(minutes) => {
                let text = format!(
                    "Background AOF rewrite has repeatedly failed and triggered the limit, will retry in {minutes} minutes"
                );
                outbox.log(LogLevel::Warning, text);
                true
            }
        }
    }

    /// Starts a rewrite. Returns `false` if one is running or the AOF cannot be written.
    pub(super) fn begin(
        &mut self,
        appender: &Appender,
        files: &mut Files,
        outbox: &mut Outbox,
    ) -> bool {
        if self.is_running() {
            return false;
        }
        if appender.cannot_write() {
            let text = "Can't rewrite append only file in background: writes to the current AOF \
                file are failing. Check the disk.";
            outbox.log(LogLevel::Warning, text);
            self.last_failed = true;
            return false;
        }
        self.total += 1;
        self.scheduled = false;
        self.started = Some(outbox.now);
        self.snapshot_complete = false;
        self.manifest = files.manifest().clone();
        let mut steps = vec![files.directory_step()];
        if appender.state() != State::Off {
            let key = outbox.new_file_key();
            let name = match appender.state() {
                State::Waiting => files.names().temporary_increment(),
                _ => self.manifest.add_increment(files.names()),
            };
            let text = format!("Creating AOF incr file {name} on background rewrite");
            steps.push(files.create_step(key, &name).then_log(text));
            self.next = Some(key);
        }
        self.enter(Phase::Opening, steps, files, outbox);
        true
    }

    fn enter(&mut self, phase: Phase, steps: Vec<Step>, files: &mut Files, outbox: &mut Outbox) {
        self.phase = phase;
        files
            .chain()
            .run(steps, Continuation::Rewrite(phase), outbox);
    }

    /// Advances the rewrite after the disk operations of `phase` have ended.
    pub(super) fn step_done(
        &mut self,
        phase: Phase,
        succeeded: bool,
        appender: &mut Appender,
        files: &mut Files,
        outbox: &mut Outbox,
    ) {
        if self.phase != phase {
            return;
        }
        match (phase, succeeded) {
            // Failing to delete the old files does not fail the rewrite. They are deleted at the
            // next startup.
            (Phase::RemovingHistory, _) => self.succeed(outbox),
            (_, false) => self.fail(appender, files, outbox),
            (Phase::Opening, true) => {
                self.phase = Phase::Queued;
                outbox.then(Followup::BeginRewriteSnapshot);
            }
            (Phase::Listing, true) => self.switch_increment(appender, files, outbox),
            (Phase::Finishing, true) => {
                files.set_manifest(core::mem::take(&mut self.manifest));
                appender.base_file_installed(files.chain().file_len());
                self.phase = Phase::RemovingHistory;
                if !files.remove_history(Continuation::Rewrite(Phase::RemovingHistory), outbox) {
                    self.succeed(outbox);
                }
            }
            _ => {}
        }
    }

    /// Directs later commands to the new incremental file, because the rewrite's snapshot has just
    /// started and will not contain them.
    pub(super) fn cut(&mut self, appender: &mut Appender, files: &mut Files, outbox: &mut Outbox) {
        let pid = files.pid();
        let text = format!("Background append only file rewriting started by pid {pid}");
        outbox.log(LogLevel::Notice, text);
        appender.begin_file();
        match appender.state() {
            State::Off => self.phase = Phase::Writing,
            // The AOF has no usable files yet, so there is no old incremental file to sync first.
            State::Waiting => self.switch_increment(appender, files, outbox),
            State::On => {
                // The commands that precede the snapshot are written to the old file by the regular
                // flush at the end of this event-loop iteration.
                self.phase = Phase::Cutting;
                appender.cut();
                self.poll_cut_point(appender, files, outbox);
            }
        }
    }

    /// Adds the new incremental file to the manifest. Does nothing until the old incremental file
    /// durably holds every command that ran before the rewrite's snapshot started.
    pub(super) fn poll_cut_point(
        &mut self,
        appender: &mut Appender,
        files: &mut Files,
        outbox: &mut Outbox,
    ) {
        // Sync the old file first. Otherwise a crash could leave a manifest that lists the new file
        // after an incomplete old one, and the AOF would have a gap.
        if self.phase == Phase::Cutting && appender.sync_to_cut_point(outbox) {
            let steps = files.manifest_steps(&self.manifest, outbox);
            self.enter(Phase::Listing, steps, files, outbox);
        }
    }

    /// Handles a failed AOF write or fsync. If the rewrite is still switching to the new
    /// incremental file, the rewrite fails too. The switch is safe only if the old incremental file
    /// is complete.
    pub(super) fn fail_if_old_file_incomplete(
        &mut self,
        appender: &mut Appender,
        files: &mut Files,
        outbox: &mut Outbox,
    ) {
        if matches!(self.phase, Phase::Cutting | Phase::Listing) {
            self.fail(appender, files, outbox);
        }
    }

    /// Starts appending to the new incremental file.
    fn switch_increment(
        &mut self,
        appender: &mut Appender,
        files: &mut Files,
        outbox: &mut Outbox,
    ) {
        let Some(next) = self.next.take() else {
            return;
        };
        self.phase = Phase::Writing;
        if appender.state() == State::On {
            files.set_manifest(self.manifest.clone());
        }
        appender.switch_to(next, outbox);
        if core::mem::take(&mut self.snapshot_complete) {
            self.install_base(appender, files, outbox);
        }
    }

    /// Handles the end of the rewrite's snapshot. If it `succeeded`, its file has already been
    /// synced and closed.
    pub(super) fn snapshot_ended(
        &mut self,
        succeeded: bool,
        appender: &mut Appender,
        files: &mut Files,
        outbox: &mut Outbox,
    ) {
        match self.phase {
            Phase::Cutting | Phase::Listing if succeeded => self.snapshot_complete = true,
            Phase::Writing if succeeded => self.install_base(appender, files, outbox),
            Phase::Cutting | Phase::Listing | Phase::Writing => self.fail(appender, files, outbox),
            _ => {}
        }
    }

    /// Renames the snapshot to the new base file and updates the manifest.
    fn install_base(&mut self, appender: &Appender, files: &mut Files, outbox: &mut Outbox) {
        let temp_path = files.rewrite_file();
        for text in [
            format!("Successfully created the temporary AOF base file {temp_path}"),
            "Background AOF rewrite terminated with success".to_owned(),
        ] {
            outbox.log(LogLevel::Notice, text);
        }
        let names = files.names();
        let mut manifest = files.manifest().clone();
        let base = manifest.replace_base(names, files.base_form()).name.clone();
        manifest.set_base_fingerprint(self.fingerprint);
        let (from, to) = (files.working_path(&temp_path), files.path(&base));
        let failed =
            format!("Error trying to rename the temporary AOF base file {temp_path} into {to}");
        let done =
            format!("Successfully renamed the temporary AOF base file {temp_path} into {base}");
        let length = DiskOperation::Length { path: to.clone() };
        let mut steps = vec![
            Step::new(DiskOperation::Rename { from, to }, failed).then_log(done),
            Step::new(
                length,
                format!("Unable to obtain the AOF file {base} length"),
            ),
        ];
        if appender.state() == State::Waiting {
            let temporary = names.temporary_increment();
            manifest.retire_increments(false);
            let increment = manifest.add_increment(names);
            let (from, to) = (files.path(&temporary), files.path(&increment));
            let failed =
                format!("Error trying to rename the temporary AOF incr file {from} into {to}");
            let done = format!(
                "Successfully renamed the temporary AOF incr file {temporary} into {increment}"
            );
            steps.push(Step::new(DiskOperation::Rename { from, to }, failed).then_log(done));
        } else {
            manifest.retire_increments(appender.state() == State::On);
        }
        steps.extend(files.manifest_steps(&manifest, outbox));
        self.manifest = manifest;
        self.enter(Phase::Finishing, steps, files, outbox);
    }

    fn succeed(&mut self, outbox: &mut Outbox) {
        self.last_failed = false;
        self.failures = 0;
        let text = "Background AOF rewrite finished successfully";
        outbox.log(LogLevel::Notice, text);
        self.end(outbox);
    }

    fn fail(&mut self, appender: &mut Appender, files: &mut Files, outbox: &mut Outbox) {
        self.last_failed = true;
        self.failures += 1;
        let text = "Background AOF rewrite terminated with error";
        outbox.log(LogLevel::Warning, text);
        self.abandon(appender, files, outbox);
        appender.note_failed_rewrite();
    }

    /// Cancels the rewrite and its queued disk operations.
    pub(super) fn cancel(
        &mut self,
        appender: &mut Appender,
        files: &mut Files,
        outbox: &mut Outbox,
    ) {
        files.chain().cancel();
        self.abandon(appender, files, outbox);
    }

    /// Ends an unfinished rewrite and removes its temporary files.
    fn abandon(&mut self, appender: &mut Appender, files: &mut Files, outbox: &mut Outbox) {
        outbox.then(Followup::DropRewriteSnapshot);
        appender.cancel_cut();
        // Close the new incremental file but do not delete it, because the manifest on disk may
        // already list it.
        if let Some(file) = self.next.take() {
            let close = DiskOperation::Close { file };
            outbox.submit_disk_op(Lane::Log, close, DiskPurpose::Cleanup);
        }
        if matches!(self.phase, Phase::Listing | Phase::Finishing) {
            // The abandoned rewrite may already have written its manifest to disk. Reserve the file
            // sequence numbers in that manifest, so that no later AOF file reuses one of the listed
            // names.
            let mut manifest = files.manifest().clone();
            manifest.reserve_seqs_of(&self.manifest);
            files.set_manifest(manifest);
        }
        if appender.state() == State::Waiting
            && let Some(file) = appender.discard()
        {
            let path = files.path(&files.names().temporary_increment());
            for operation in [
                DiskOperation::Close { file },
                DiskOperation::Remove { path },
            ] {
                outbox.submit_disk_op(Lane::Log, operation, DiskPurpose::Cleanup);
            }
        }
        // A newly enabled AOF needs a base file, so try again.
        self.scheduled |= appender.state() == State::Waiting;
        self.end(outbox);
    }

    fn end(&mut self, outbox: &Outbox) {
        let started = self.started.take();
        let now = outbox.now.instant;
        let took = started.map(|started| now.since(started.instant));
        self.last_took = took.map(|took| took.as_secs());
        let delay = took.unwrap_or_default() * RECOVERY_DELAY_FACTOR;
        self.recovery_retry_at = now + delay.max(RECOVERY_DELAY_MIN);
        self.phase = Phase::Idle;
    }

    /// Returns the `INFO` fields about rewrites.
    pub(super) fn lines(&self, now: Instant) -> Lines {
        let seconds = |seconds: Option<u64>| match seconds {
            Some(seconds) => seconds.to_string(),
            None => "-1".to_owned(),
        };
        let since = self
            .started
            .map(|started| now.since(started.instant).as_secs());
        lines! {
            "aof_rewrite_in_progress": u8::from(self.is_running()),
            "aof_rewrite_scheduled": u8::from(self.scheduled),
            "aof_last_rewrite_time_sec": seconds(self.last_took),
            "aof_current_rewrite_time_sec": seconds(since),
            "aof_last_bgrewrite_status": if self.last_failed { "err" } else { "ok" },
            "aof_rewrites": self.total,
            "aof_rewrites_consecutive_failures": self.failures,
        }
    }

    pub(super) const fn is_scheduled(&self) -> bool {
        self.scheduled
    }
}

/// Exponential backoff for repeatedly failing rewrites: 1, 2, 4, … 60 minutes.
#[derive(Debug, Default)]
struct Backoff {
    minutes: u64,
    until: Option<Instant>,
}

impl Backoff {
    /// Checks whether the next rewrite must wait after `failures` consecutive failures. Returns:
    ///
    /// - `Ok(false)` if the rewrite may start.
    /// - `Ok(true)` if a backoff period is still running.
    /// - `Err(minutes)` if this call has started a backoff period of that length.
    fn check(&mut self, failures: u32, now: Instant) -> Result<bool, u64> {
        if failures < FAILURES_BEFORE_BACKOFF {
            *self = Self::default();
            return Ok(false);
        }
        if let Some(until) = self.until {
            if now < until {
                return Ok(true);
            }
            self.until = None;
            return Ok(false);
        }
        self.minutes = (self.minutes * 2).clamp(1, BACKOFF_MINUTES_MAX);
        self.until = Some(now + Duration::from_secs(self.minutes * 60));
        Err(self.minutes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn aof_rewrite_retry_delay_doubles_up_to_an_hour_after_three_failures() {
        let mut backoff = Backoff::default();
        let mut now = Instant::from_micros(0);
        assert_eq!(backoff.check(2, now), Ok(false));
        for minutes in [1, 2, 4, 8, 16, 32, 60, 60] {
            assert_eq!(backoff.check(3, now), Err(minutes));
            assert_eq!(backoff.check(3, now), Ok(true));
            now += Duration::from_secs(minutes * 60);
            assert_eq!(backoff.check(3, now), Ok(false), "one attempt");
        }
        assert_eq!(backoff.check(0, now), Ok(false));
        assert_eq!(backoff.check(3, now), Err(1));
    }
}
