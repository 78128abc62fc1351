//! The append-only log: every change of the data, written to files from which a later start makes the same data again.
//!
//! What enters the replication stream (on replicas the primary's own stream) is appended here, is written once per turn, and
//! with `appendfsync always` replies wait until it is synced ([`appender`]). Which files there are is in the manifest
//! ([`files`]), which changes step by step ([`chain`]): when the node starts ([`start`]), when a new base is written
//! ([`rewrite`]), when the log is switched on or off.

mod appender;
mod chain;
mod files;
mod group_commit;
mod loader;
mod output;
mod rewrite;
mod start;
mod unread;
mod unsynced;

use core::time::Duration;

use shoal_aof::{BaseForm, write_timestamp};
use shoal_config::AppendOnly;
use shoal_resp::{ReplyWriter, Version};
use shoal_slots::{Instant, ReplOffset, UnixMillis};

use appender::{Appender, State};
use chain::{Step, Then};
use files::Files;
pub(crate) use loader::{LogDamage, LogEnd, LogLoader, Logged};
use rewrite::Rewrite;
use start::{LogStart, Outcome, Progress, Reason, StartStep};
pub(crate) use unread::Unread;

use super::files::DiskResult;
use super::loading::LoadEnd;
use super::snapshots::Snapshots;
use crate::data_plane::clients::replies::barrier;
use crate::data_plane::commands::info::{Lines, lines};
use crate::data_plane::event::LogLevel;
use crate::data_plane::outbox::{Followup, Outbox};
use crate::disk::{DiskOperation, FileKey};
use crate::messages::Ticket;

const NOT_LOADED: &str = "ERR Error trying to load the AOF files, check server logs.";

/// What an operation of the log was for.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum LogPurpose {
    /// To append.
    Write(FileKey),
    /// To remove what a failed write may have left.
    CutOff(FileKey),
    /// To make everything up to this position safe.
    Sync {
        /// Of this file.
        file: FileKey,
        /// A position in the log.
        target: u64,
    },
    /// To change which files there are: a step of the chain of this number.
    Step(u64),
    /// To find out what there is to be loaded.
    Start(StartStep),
}

/// What the log has to know of the node around it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Surroundings {
    /// A snapshot is being written.
    pub(crate) snapshot: bool,
    /// It is one that `BGSAVE` or a replica asked for.
    pub(crate) saving: bool,
    /// Writes come from a primary.
    pub(crate) replica: bool,
}

impl Surroundings {
    pub(crate) fn new(snapshots: &Snapshots, replica: bool) -> Self {
        Self {
            snapshot: snapshots.is_busy(),
            saving: snapshots.is_saving_in_background(),
            replica,
        }
    }
}

/// What the log says to the end of the process.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum LogAtEnd {
    /// It may come.
    Safe,
    /// [`Followup::ContinueShutdown`] says when it may.
    Waits,
    /// It must not come: there is no base yet.
    Unfinished,
}

/// The log of this node.
#[derive(Debug)]
pub(crate) struct Aof {
    files: Files,
    appender: Appender,
    rewrite: Rewrite,
    /// While files are being loaded.
    start: Option<Box<LogStart>>,
    /// `DEBUG LOADAOF` waits for what was appended to be written.
    reload: Option<Ticket>,
}

impl Aof {
    pub(crate) fn new(options: AppendOnly, directory: String) -> Self {
        let mut appender = Appender::default();
        appender.set_options(&options);
        Self {
            files: Files::new(options, directory),
            appender,
            rewrite: Rewrite::default(),
            start: None,
            reload: None,
        }
    }

    /// A command of this database happened.
    #[inline]
    pub(crate) fn command(&mut self, now: UnixMillis, db: u32, command: &[u8]) {
        self.appender.command(now, db, command);
    }

    /// The frame of a transaction happened: `MULTI` or `EXEC`.
    pub(crate) fn frame(&mut self, now: UnixMillis, command: &[u8]) {
        self.appender.frame(now, command);
    }

    // What others ask.

    /// Whether changes are to be told to the log.
    pub(crate) const fn is_fed(&self) -> bool {
        self.appender.is_fed()
    }

    /// Whether it is being loaded: what is in it is done again, and nothing else happens.
    pub(crate) const fn is_loading(&self) -> bool {
        self.start.is_some() || self.reload.is_some()
    }

    pub(crate) fn is_rewriting(&self) -> bool {
        self.rewrite.is_running()
    }

    /// Whether the snapshot of a rewrite is to begin as soon as no other is being made.
    pub(crate) fn wants_snapshot(&self) -> bool {
        self.rewrite.wants_snapshot()
    }

    /// Why writes are refused: the log cannot be written.
    pub(crate) fn refusal(&self) -> Option<String> {
        let error = self.appender.error()?;
        let refused = self.appender.state() != State::Off;
        refused.then(|| format!("MISCONF Errors writing to the AOF file: {error}"))
    }

    /// The position of what was appended last.
    pub(crate) const fn position(&self) -> u64 {
        self.appender.position()
    }

    /// Whether everything up to here is on the disk.
    pub(crate) fn has_synced(&self, position: u64) -> bool {
        self.appender.has_synced(position)
    }

    /// Whether `has_synced` may answer otherwise than when this was asked last.
    pub(crate) fn has_synced_more(&mut self) -> bool {
        self.appender.has_synced_more()
    }

    /// The stream of our primary has come to `offset`: how far it is synced.
    pub(crate) fn synced_offset(&mut self, offset: ReplOffset) -> Option<ReplOffset> {
        self.appender.synced_offset(offset)
    }

    /// Bytes that wait to be written.
    pub(crate) fn buffered(&self) -> usize {
        self.appender.buffered()
    }

    /// How much memory they take.
    pub(crate) const fn memory(&self) -> u64 {
        self.appender.memory() as u64
    }

    /// When a write that waits for others goes without them.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.appender.deadline()
    }

    /// Whether the time is written.
    pub(crate) const fn writes_timestamps(&self) -> bool {
        self.files.options().timestamps
    }

    /// How a base is written.
    pub(crate) const fn base_form(&self) -> BaseForm {
        self.files.base_form()
    }

    /// Where a new base is written.
    pub(crate) fn rewrite_file(&self) -> String {
        self.files.rewrite_file()
    }

    /// The lines of `INFO persistence` on the log and its rewrites.
    pub(crate) fn lines(&self, now: Instant, snapshot_memory: u64) -> Lines {
        let enabled = self.appender.state() != State::Off;
        let mut lines = lines! { "aof_enabled": u8::from(enabled) };
        lines.extend(self.rewrite.lines(now));
        lines.extend(lines! {
            "aof_last_write_status": if self.appender.error().is_some() { "err" } else { "ok" },
            "aof_last_cow_size": snapshot_memory,
        });
        lines
    }

    /// Those that are there only with a log.
    pub(crate) fn size_lines(&self) -> Lines {
        if self.appender.state() == State::Off {
            return Lines::new();
        }
        let (base, current) = self.appender.sizes();
        let mut lines = lines! {
            "aof_current_size": current,
            "aof_base_size": base,
            "aof_pending_rewrite": u8::from(self.rewrite.is_scheduled()),
        };
        lines.extend(self.appender.lines());
        if self.appender.state() == State::Waiting {
            lines.extend(lines! { "aof_awaiting_base": 1 });
        }
        lines
    }

    // Clients that wait for the disk.

    /// Whether clients wait for the disk before they read what may tell of a change.
    #[inline]
    pub(crate) fn holds_output(&self) -> bool {
        self.appender.holds_output()
    }

    /// Returns the positions for the reply barrier. `snapshot` is whether a snapshot is running.
    pub(crate) fn progress(&self, snapshot: bool) -> barrier::Progress {
        self.appender.progress(snapshot)
    }

    /// Sets the number of clients whose replies are held, which group commit compares.
    pub(crate) const fn set_waiting_clients(&mut self, clients: usize) {
        self.appender.set_waiting_clients(clients);
    }

    // Time passes, the disk answers.

    /// Gives the disk what was appended. Called at the end of every turn.
    pub(crate) fn flush(&mut self, around: Surroundings, outbox: &mut Outbox) {
        if around.replica && self.appender.is_overflowing() {
            let text = "The AOF cannot be written and its buffer is full: discarding the buffer. \
                        The AOF is out of date until it can be rewritten.";
            outbox.log(LogLevel::Warning, text);
            if self.is_rewriting() {
                self.give_up_rewrite(outbox);
            }
            self.appender.abandon_file(outbox);
        }
        self.appender.flush(around, outbox);
    }

    /// Returns `true` if appended commands can be written to the file now.
    pub(crate) fn has_unwritten(&self) -> bool {
        self.appender.has_unwritten()
    }

    /// Whether `flush` has something to do.
    #[inline]
    pub(crate) const fn wants_flush(&self) -> bool {
        self.appender.wants_flush()
    }

    /// Runs the periodic work. No rewrite begins while `loading`, as the dataset is incomplete.
    pub(crate) fn cron(&mut self, loading: bool, around: Surroundings, outbox: &mut Outbox) {
        self.appender.retry(outbox);
        self.appender.flush(around, outbox);
        if loading || self.is_loading() || self.is_rewriting() || around.snapshot {
            return;
        }
        let growth = self.growth();
        self.rewrite
            .begin_if_due(growth, &self.appender, &mut self.files, outbox);
    }

    /// By how many percent the log has grown, if that is reason enough to rewrite it.
    fn growth(&self) -> Option<u64> {
        let options = self.files.options();
        let (base, current) = self.appender.sizes();
        if self.appender.state() != State::On
            || options.rewrite_percentage == 0
            || current <= options.rewrite_min_size
        {
            return None;
        }
        let growth = (current.saturating_mul(100) / base.max(1)).checked_sub(100)?;
        (growth >= options.rewrite_percentage).then_some(growth)
    }

    /// The disk answered; it took so long.
    pub(crate) fn answered(
        &mut self,
        purpose: LogPurpose,
        result: DiskResult,
        took: Duration,
        around: Surroundings,
        outbox: &mut Outbox,
    ) {
        let Self {
            files,
            appender,
            rewrite,
            ..
        } = self;
        let sound = match purpose {
            LogPurpose::CutOff(file) => return appender.cut_off(file, result, outbox),
            LogPurpose::Step(chain) => return self.stepped(chain, result, outbox),
            LogPurpose::Start(step) => {
                return self.advance_start(outbox, |start, files, outbox| {
                    start.answered(step, result, files, outbox)
                });
            }
            LogPurpose::Write(file) => appender.written(file, result, outbox),
            LogPurpose::Sync { file, target } => {
                appender.synced(file, target, result, took, outbox)
            }
        };
        appender.watch(around, outbox);
        match sound {
            true => rewrite.look_at_cut(appender, files, outbox),
            false => rewrite.cut_failed(appender, files, outbox),
        }
        self.look_at_reload(outbox);
        if self.appender.is_ending() && self.appender.finish(around, outbox) {
            self.appender.set_ending(false);
            outbox.then(Followup::ContinueShutdown);
        }
    }

    /// The disk did, or could not do, a step that changes which files there are.
    fn stepped(&mut self, chain: u64, result: DiskResult, outbox: &mut Outbox) {
        if let Some((then, done)) = self.files.chain().answered(chain, result, outbox) {
            let (appender, files) = (&mut self.appender, &mut self.files);
            match then {
                Then::Rewrite(phase) => self.rewrite.stepped(phase, done, appender, files, outbox),
                // A file that stays in the manifest's history is tidied up at the next start.
                Then::Tidied => {}
                Then::Moved => self.advance_start(outbox, |start, files, outbox| {
                    start.moved(done, files, outbox)
                }),
                Then::Opened(file) => self.opened(file, done, outbox),
            }
        }
        self.files.chain().go_on(outbox);
    }

    // Switching it on and off.

    /// Options changed.
    pub(crate) fn set_options(
        &mut self,
        options: AppendOnly,
        directory: String,
        starting: bool,
        around: Surroundings,
        outbox: &mut Outbox,
    ) {
        let (was, is) = (self.appender.state() != State::Off, options.enabled);
        self.appender.set_options(&options);
        self.files.set_options(options, directory);
        if starting || self.is_loading() {
            return;
        }
        match (was, is) {
            (false, true) => self.switch_on(around, outbox),
            (true, false) => self.switch_off(outbox),
            _ => {}
        }
        if !self.is_rewriting() {
            self.tidy(outbox);
        }
        // What was not synced may have to be synced now.
        self.flush(around, outbox);
    }

    /// The process: its temporary files are named after it.
    pub(crate) const fn set_pid(&mut self, pid: u32) {
        self.files.set_pid(pid);
    }

    /// `DEBUG AOF-FLUSH-SLEEP`, in microseconds.
    pub(crate) const fn set_flush_sleep(&mut self, micros: u64) {
        self.appender.set_flush_sleep(micros);
    }

    /// `CONFIG SET appendonly yes`: a base is made first.
    fn switch_on(&mut self, around: Surroundings, outbox: &mut Outbox) {
        self.appender.wait_for_base(outbox);
        if self.is_rewriting() {
            let text = "AOF was enabled but there is already an AOF rewriting in background. Stopping background AOF \
                        and starting a rewrite now.";
            outbox.log(LogLevel::Notice, text);
            self.give_up_rewrite(outbox);
        } else if around.snapshot {
            let text = "AOF was enabled but there is already another background operation. An AOF background was \
                        scheduled to start when possible.";
            outbox.log(LogLevel::Notice, text);
            return self.rewrite.set_scheduled(true);
        }
        if !self.begin_rewrite(around, outbox) {
            self.rewrite.set_scheduled(true);
        }
    }

    /// `CONFIG SET appendonly no`.
    fn switch_off(&mut self, outbox: &mut Outbox) {
        if self.is_rewriting() {
            let pid = self.files.pid();
            let text = format!("Killing running AOF rewrite child: {pid}");
            outbox.log(LogLevel::Notice, text);
            self.give_up_rewrite(outbox);
        }
        self.rewrite.set_scheduled(false);
        self.appender.close(outbox);
    }

    /// The data came from somewhere else, as a whole: the log begins anew with it.
    pub(crate) fn restart(&mut self, around: Surroundings, outbox: &mut Outbox) {
        if self.appender.state() != State::Off {
            self.switch_off(outbox);
            self.appender.forget_stream();
            self.switch_on(around, outbox);
        }
    }

    /// The process is about to end.
    pub(crate) fn end(
        &mut self,
        force: bool,
        around: Surroundings,
        outbox: &mut Outbox,
    ) -> LogAtEnd {
        if self.appender.state() == State::Off {
            return LogAtEnd::Safe;
        }
        if self.appender.has_discarded() {
            // A replica recovers the discarded writes from its primary. A primary would restart
            // without them and then replace its replicas' data.
            if !force && !around.replica {
                let text = "The AOF is out of date and has not been rewritten yet, can't exit. \
                            Free disk space and try again, or use SHUTDOWN FORCE to lose the data.";
                outbox.log(LogLevel::Warning, text);
                return LogAtEnd::Unfinished;
            }
            outbox.log(LogLevel::Warning, "The AOF is out of date. Exit anyway.");
        }
        if self.is_rewriting() {
            if self.appender.state() == State::Waiting && !self.appender.has_discarded() {
                let what = match force {
                    true => ". Exit anyway.",
                    false => ", can't exit.",
                };
                outbox.log(LogLevel::Warning, format!("Writing initial AOF{what}"));
                if !force {
                    return LogAtEnd::Unfinished;
                }
            }
            let text = "There is a child saving an .aof. Killing it!";
            outbox.log(LogLevel::Warning, text);
            self.give_up_rewrite(outbox);
        }
        let text = "Calling fsync() on the AOF file.";
        outbox.log(LogLevel::Notice, text);
        self.appender.set_ending(true);
        if self.appender.finish(around, outbox) {
            self.appender.set_ending(false);
            return LogAtEnd::Safe;
        }
        LogAtEnd::Waits
    }

    /// The process does not end after all.
    pub(crate) const fn resume(&mut self) {
        self.appender.set_ending(false);
    }

    // A new base.

    /// A rewrite begins as soon as it can, whatever became of those before.
    pub(crate) const fn schedule_rewrite(&mut self) {
        self.rewrite.schedule();
    }

    /// Begins a rewrite. Answers whether it could.
    pub(crate) fn begin_rewrite(&mut self, around: Surroundings, outbox: &mut Outbox) -> bool {
        let (appender, files) = (&self.appender, &mut self.files);
        !around.saving && self.rewrite.begin(appender, files, outbox)
    }

    fn give_up_rewrite(&mut self, outbox: &mut Outbox) {
        self.rewrite
            .give_up(&mut self.appender, &mut self.files, outbox);
    }

    /// The snapshot of a rewrite begins at this moment.
    pub(crate) fn cut(&mut self, outbox: &mut Outbox) {
        self.rewrite
            .cut(&mut self.appender, &mut self.files, outbox);
    }

    /// The snapshot of a rewrite is complete in its file, synced and closed; or it failed.
    pub(crate) fn snapshot_ended(&mut self, succeeded: bool, outbox: &mut Outbox) {
        let (appender, files) = (&mut self.appender, &mut self.files);
        self.rewrite
            .snapshot_ended(succeeded, appender, files, outbox);
    }

    /// Removes files that are no part of the log any more.
    pub(crate) fn tidy(&mut self, outbox: &mut Outbox) {
        self.files.remove_history(Then::Tidied, outbox);
    }

    // Loading it.

    /// Looks for a log, and loads it if there is to be one.
    pub(crate) fn find(&mut self, outbox: &mut Outbox) {
        self.start = Some(Box::new(LogStart::begin(
            Reason::Start,
            &self.files,
            outbox,
        )));
    }

    /// `DEBUG LOADAOF`: loads the log again. The client that waits under this ticket is answered at the end.
    pub(crate) fn reload(&mut self, ticket: Ticket, outbox: &mut Outbox) {
        self.reload = Some(ticket);
        self.look_at_reload(outbox);
    }

    /// The files are read when all that was appended is in them.
    fn look_at_reload(&mut self, outbox: &mut Outbox) {
        let Some(ticket) = self.reload else {
            return;
        };
        self.appender.write(outbox);
        match self.appender.has_written_all() {
            Some(false) => {}
            Some(true) => outbox.then(Followup::ReloadLog),
            None => self.end_reload(ticket, false, outbox),
        }
    }

    /// All keys are gone: they come back from the log.
    pub(crate) fn begin_reload(&mut self, outbox: &mut Outbox) {
        if let Some(ticket) = self.reload.take() {
            let start = LogStart::begin(Reason::Reload(ticket), &self.files, outbox);
            self.start = Some(Box::new(start));
        }
    }

    fn end_reload(&mut self, ticket: Ticket, loaded: bool, outbox: &mut Outbox) {
        self.start = None;
        self.reload = None;
        let mut reply = Vec::new();
        let mut writer = ReplyWriter::new(&mut reply, Version::Resp2);
        match loaded {
            true => writer.ok(),
            false => writer.error(NOT_LOADED),
        }
        outbox.then(Followup::LogReloaded { loaded });
        outbox.answer(ticket, reply);
    }

    /// A file was read to its end, or not.
    pub(crate) fn file_ended(&mut self, end: LoadEnd, took: Duration, outbox: &mut Outbox) {
        self.advance_start(outbox, |start, files, outbox| {
            start.file_ended(end, took, files, outbox)
        });
    }

    /// The node has started: looks for data that it has not read. `snapshot` is the path of `dbfilename`.
    pub(crate) fn look_for_unread(&self, snapshot: String, outbox: &mut Outbox) {
        Unread::ask(&self.files, snapshot, outbox);
    }

    /// The disk answered that. `empty`: this node has no data, and no primary to give it some.
    pub(crate) fn report_unread(
        &self,
        what: Unread,
        result: &DiskResult,
        snapshot: &str,
        empty: bool,
        outbox: &mut Outbox,
    ) {
        what.report(result, &self.files, snapshot, empty, outbox);
    }

    /// One more command was not applied. Returns the file that it stands in, and how many there are.
    pub(crate) fn count_unapplied(&mut self) -> (&str, u64) {
        let start = self.start.as_mut();
        start.map_or(("", 0), |start| start.count_unapplied())
    }

    fn advance_start(
        &mut self,
        outbox: &mut Outbox,
        step: impl FnOnce(&mut LogStart, &mut Files, &mut Outbox) -> Outcome,
    ) {
        let Some(start) = &mut self.start else {
            return;
        };
        match step(start, &mut self.files, outbox) {
            Ok(Progress::Waits) => {}
            Ok(Progress::NoLog) => {
                self.start = None;
                outbox.then(Followup::LoadSavedSnapshot);
            }
            Ok(Progress::Loaded) => {
                let (base, current) = start.sizes(&self.files);
                self.appender.set_sizes(base, current);
                start.report(outbox);
                match start.reason() {
                    Reason::Start => outbox.then(Followup::OpenLog),
                    Reason::Reload(ticket) => {
                        let text = "Append Only File loaded by DEBUG LOADAOF";
                        outbox.log(LogLevel::Notice, text);
                        self.end_reload(ticket, true, outbox);
                    }
                }
            }
            Err(reason) => self.fail_start(reason, outbox),
        }
    }

    /// The log cannot be used.
    fn fail_start(&mut self, reason: String, outbox: &mut Outbox) {
        match self.start.take().map(|start| start.reason()) {
            Some(Reason::Reload(ticket)) => {
                outbox.log(LogLevel::Warning, reason);
                self.end_reload(ticket, false, outbox);
            }
            _ => outbox.give_up(reason),
        }
    }

    /// Opens the log for writing. One without files gets a base without keys, and an increment. `empty` is such a base as
    /// RDB.
    pub(crate) fn open(&mut self, empty: Vec<u8>, outbox: &mut Outbox) {
        let files = &mut self.files;
        let mut manifest = files.manifest().clone();
        let mut steps = vec![files.directory_step()];
        if manifest.is_empty() {
            let form = files.base_form();
            let base = manifest.replace_base(files.names(), form).name.clone();
            let bytes = match form {
                BaseForm::Rdb => empty,
                BaseForm::Commands => {
                    let mut bytes = Vec::new();
                    if files.options().timestamps {
                        write_timestamp(&mut bytes, outbox.now.unix());
                    }
                    bytes
                }
            };
            steps.extend(files.base_steps(&base, bytes, outbox));
        }
        let opened = manifest.increments().last().map(|last| last.name.clone());
        let (what, name) = match opened {
            Some(name) => ("Opening", name),
            None => ("Creating", manifest.add_increment(files.names())),
        };
        let file = outbox.name_file();
        let path = files.path(&name);
        let failure = format!("Can't open the append-only file {name}");
        let open = Step::new(DiskOperation::OpenAppend { file, path }, failure.clone());
        steps.push(open.then_log(format!("{what} AOF incr file {name} on server start")));
        // The process before this one may have ended before it synced what was just loaded, and clients that see it now
        // must be able to rely on it.
        steps.push(Step::new(DiskOperation::Sync { file }, failure));
        if manifest != *files.manifest() {
            steps.extend(files.manifest_steps(&manifest, outbox));
        }
        files.set_manifest(manifest);
        files.chain().run(steps, Then::Opened(file), outbox);
    }

    fn opened(&mut self, file: FileKey, succeeded: bool, outbox: &mut Outbox) {
        if !succeeded {
            let text = "Fatal error: the append only file cannot be opened for writing";
            return self.fail_start(text.to_owned(), outbox);
        }
        let len = self.files.chain().file_len();
        self.appender.open(file, len, outbox.now);
        let empty = self.start.take().is_none_or(|start| start.is_empty());
        outbox.then(Followup::BeginService { empty });
    }
}
