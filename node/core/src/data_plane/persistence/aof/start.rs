//! Locates and loads the AOF's files, at startup and for `DEBUG LOADAOF`.
//!
//! The manifest is read even if the AOF is disabled, to learn which file names are in use. The
//! files are then loaded in order. If the AOF is disabled or missing, `dbfilename` is loaded instead.
//! Startup fails if a listed file is missing or corrupt. Only the last file may be incomplete,
//! because a crash can interrupt a write to it.

use core::time::Duration;
use std::borrow::Cow;

use shoal_aof::{
    AofErrorKind, Fingerprint, Manifest, ManifestError, ManifestErrorKind, TruncatedAof,
    TruncationKind,
};
use shoal_config::read_text;
use shoal_slots::Now;

use super::chain::{Continuation, Step};
use super::files::Files;
use super::{AofLoadError, AofOutcome};
use crate::data_plane::base::{
    AofPurpose, DiskPurpose, DiskResult, Followup, LoadedPart, LogLevel, Outbox, StartStep,
};
use crate::data_plane::persistence::loading::LoadOutcome;
use crate::disk::{DiskDone, DiskErrorKind, DiskOperation, Lane};
use crate::messages::Ticket;

/// An upper bound on the size of a manifest, in bytes.
const MANIFEST_MAX: usize = 16 * 1024 * 1024;

/// The reason for loading the AOF.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Reason {
    Start,
    /// `DEBUG LOADAOF`, with the ID of the request to answer.
    Reload(Ticket),
}

/// The state of loading the AOF, after a disk operation or a file has completed.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Progress {
    /// A disk operation or the load of a file is in progress.
    Waits,
    /// The AOF is disabled.
    AofDisabled,
    /// All files are loaded.
    Loaded,
}

/// The progress of the load, or a fatal error message for the server log.
pub(super) type Outcome = Result<Progress, String>;

/// The state of an AOF load.
#[derive(Debug)]
pub(super) struct AofLoad {
    reason: Reason,
    began: Now,
    /// The names of the files to load, with their lengths in bytes.
    files: Vec<(String, u64)>,
    /// The index of the file being loaded.
    at: usize,
    /// Set if the last AOF file ends in an incomplete command or transaction. Holds the offset at
    /// which to truncate the file, and the file's load time.
    torn: Option<(TruncatedAof, Duration)>,
    /// The number of commands that failed to replay.
    unapplied: u64,
    /// Whether a failure of the current step is due to a corrupt or missing file.
    is_damaged: bool,
    has_replaced_base: bool,
}

impl AofLoad {
    pub(super) fn begin(reason: Reason, files: &Files, outbox: &mut Outbox) -> Self {
        let read = DiskOperation::Read {
            path: files.path(&files.names().manifest()),
            offset: 0,
            len: MANIFEST_MAX,
        };
        submit(read, StartStep::Manifest, outbox);
        Self {
            reason,
            began: outbox.now,
            files: Vec::new(),
            at: 0,
            torn: None,
            unapplied: 0,
            is_damaged: false,
            has_replaced_base: false,
        }
    }

    pub(super) const fn reason(&self) -> Reason {
        self.reason
    }

    /// Returns whether the start has failed because a file is corrupt or missing.
    pub(super) fn has_found_damage(&self) -> bool {
        self.is_damaged && self.reason == Reason::Start
    }

    /// Returns whether the base file differs from the one that the manifest was written for.
    pub(super) const fn has_replaced_base(&self) -> bool {
        self.has_replaced_base
    }

    /// Returns whether there was no file to load.
    pub(super) const fn is_empty(&self) -> bool {
        self.files.is_empty()
    }

    /// Returns whether a command could not be replayed.
    pub(super) const fn has_unapplied(&self) -> bool {
        self.unapplied > 0
    }

    /// Returns the size of the base file and the total size, in bytes.
    pub(super) fn sizes(&self, files: &Files) -> (u64, u64) {
        let base = files.manifest().base().and(self.files.first());
        let all = self.files.iter().map(|(_, len)| len).sum();
        (base.map_or(0, |(_, len)| *len), all)
    }

    /// Returns the name of the file that is being loaded, or was loaded last.
    pub(super) fn current(&self) -> &str {
        self.files.get(self.at).map_or("", |(name, _)| name)
    }

    /// Handles the result of a disk operation.
    pub(super) fn handle_result(
        &mut self,
        step: StartStep,
        result: DiskResult,
        files: &mut Files,
        outbox: &mut Outbox,
    ) -> Outcome {
        let missing = matches!(&result, Err(error) if error.kind == DiskErrorKind::NotFound);
        self.is_damaged = missing || result.is_ok();
        match (step, result) {
            (StartStep::Unlisted | StartStep::UnlistedLength, result) => {
                check_unlisted(result, files, outbox)
            }
            (StartStep::Manifest, result) => self.take_manifest(result, files, outbox),
            (StartStep::Length(at), result) => self.measured(at, result, files, outbox),
            (StartStep::BaseEnd, result) => self.base_end_read(result, files, outbox),
            (StartStep::Truncate, result) => self.truncated(result, files, outbox),
            (StartStep::OldFile, Ok(_)) => self.upgrade_legacy_aof(files, outbox),
            (StartStep::MovedFile, Ok(_)) => self.measure(0, files, outbox),
            (StartStep::OldFile, Err(_)) if missing && files.manifest().is_empty() => {
                let path = files.working_path(files.names().directory());
                submit(DiskOperation::List { path }, StartStep::Unlisted, outbox);
                Ok(Progress::Waits)
            }
            (StartStep::OldFile, Err(_)) if missing => self.measure(0, files, outbox),
            (StartStep::MovedFile, Err(_)) if missing => Ok(move_legacy_aof(files, outbox)),
            (StartStep::OldFile | StartStep::MovedFile, Err(error)) => Err(format!(
                "Fatal error: can't check for an old-style AOF file {}: {error}",
                files.names().file()
            )),
        }
    }

    fn take_manifest(
        &mut self,
        result: DiskResult,
        files: &mut Files,
        outbox: &mut Outbox,
    ) -> Outcome {
        let path = files.path(&files.names().manifest());
        let manifest = match result {
            Ok(DiskDone::Read { bytes }) => {
                // Accept text encodings such as UTF-16 and CRLF line ends, because an operator who
                // restores a backup may have written the manifest in an editor.
                let text = read_text(&bytes).unwrap_or(Cow::Borrowed(&bytes));
                Manifest::parse(&text).map_err(|error| {
                    log_manifest_error(&path, &error, outbox);
                    match error.kind {
                        ManifestErrorKind::Checksum => {
                            format!("{}. {}", error.kind, edit_command(files))
                        }
                        kind => kind.to_string(),
                    }
                })?
            }
            Err(error) if error.kind != DiskErrorKind::NotFound => {
                return Err(format!(
                    "Fatal error: can't open the AOF manifest file {path} for reading: {error}"
                ));
            }
            _ => Manifest::default(),
        };
        files.set_manifest(manifest);
        if self.reason != Reason::Start {
            return self.measure(0, files, outbox);
        }
        if !files.options().enabled {
            return Ok(Progress::AofDisabled);
        }
        let path = files.working_path(files.names().file());
        submit(DiskOperation::Length { path }, StartStep::OldFile, outbox);
        Ok(Progress::Waits)
    }

    /// Moves a single-file AOF from before Redis 7.0 into the AOF directory, unless the manifest
    /// shows that a multi-part AOF is already in use.
    fn upgrade_legacy_aof(&mut self, files: &mut Files, outbox: &mut Outbox) -> Outcome {
        let (manifest, old) = (files.manifest(), files.names().file());
        let adopted = manifest.base().is_some_and(|base| base.name == old);
        if manifest.is_empty() {
            Ok(move_legacy_aof(files, outbox))
        } else if adopted && manifest.increments().is_empty() {
            let path = files.path(old);
            submit(DiskOperation::Length { path }, StartStep::MovedFile, outbox);
            Ok(Progress::Waits)
        } else {
            self.measure(0, files, outbox)
        }
    }

    /// Handles the result of moving a legacy AOF (a single file, from before Redis 7.0) into the
    /// AOF directory. Loading continues if the move succeeded. A failed move is a fatal error.
    pub(super) fn moved(&mut self, succeeded: bool, files: &Files, outbox: &mut Outbox) -> Outcome {
        self.is_damaged = false;
        if succeeded {
            self.measure(0, files, outbox)
        } else {
            Err("Fatal error: can't move the old-style AOF file into the AOF directory".to_owned())
        }
    }

    /// Requests the length of the manifest's file at index `at`. The request also checks that the
    /// file exists. If `at` is past the last file, starts loading the files instead.
    fn measure(&mut self, at: usize, files: &Files, outbox: &mut Outbox) -> Outcome {
        let Some(file) = files.manifest().files().nth(at) else {
            return Ok(self.load(0, files, outbox));
        };
        let path = files.path(&file.name);
        submit(
            DiskOperation::Length { path },
            StartStep::Length(at),
            outbox,
        );
        Ok(Progress::Waits)
    }

    fn measured(
        &mut self,
        at: usize,
        result: DiskResult,
        files: &Files,
        outbox: &mut Outbox,
    ) -> Outcome {
        let file = files.manifest().files().nth(at);
        let name = file.map(|file| file.name.clone()).unwrap_or_default();
        match result {
            // An empty RDB base file means that data was lost, because a valid RDB file is never
            // empty. An incremental file, in contrast, may be empty.
            Ok(DiskDone::Length { len: 0 }) if at == 0 && name.ends_with(".base.rdb") => {
                outbox.log(
                    LogLevel::Warning,
                    format!("{name}: empty RDB file, no header at offset 0"),
                );
                Err(format!(
                    "Error reading the RDB base file {name}, AOF loading aborted"
                ))
            }
            Ok(DiskDone::Length { len }) if at == 0 && files.manifest().has_base_fingerprint() => {
                let read = DiskOperation::Read {
                    path: files.path(&name),
                    offset: len.saturating_sub(Fingerprint::END_LEN as u64),
                    len: Fingerprint::END_LEN,
                };
                self.files.push((name, len));
                submit(read, StartStep::BaseEnd, outbox);
                Ok(Progress::Waits)
            }
            Ok(DiskDone::Length { len }) => {
                self.files.push((name, len));
                self.measure(at + 1, files, outbox)
            }
            Ok(_) => Ok(Progress::Waits),
            Err(error) => Err(format!(
                "Unable to obtain the AOF file {name} length. stat: {error}"
            )),
        }
    }

    /// Compares the base file with its fingerprint. Replacing that file is a way to restore data in
    /// Redis, so a difference does not prevent the start. The load reports a read error.
    fn base_end_read(&mut self, result: DiskResult, files: &Files, outbox: &mut Outbox) -> Outcome {
        if let (Ok(DiskDone::Read { bytes }), Some((name, len))) = (result, self.files.first())
            && !files.manifest().matches_base(Fingerprint::of(*len, &bytes))
        {
            self.has_replaced_base = true;
            let text = format!(
                "The AOF base file {name} was replaced or changed, so the position of its data in \
                 the replication stream is unknown"
            );
            outbox.log(LogLevel::Warning, text);
        }
        self.measure(1, files, outbox)
    }

    /// Starts loading the first non-empty file from index `at` on.
    fn load(&mut self, at: usize, files: &Files, outbox: &mut Outbox) -> Progress {
        let mut left = self.files.iter().enumerate().skip(at);
        let Some((at, (name, _))) = left.find(|(_, (_, len))| *len > 0) else {
            return Progress::Loaded;
        };
        self.at = at;
        let len = |(_, len): &(String, u64)| *len;
        outbox.then(Followup::LoadAofFile {
            path: files.path(name),
            old: name == files.names().file(),
            part: LoadedPart {
                began: Some(self.began),
                before: self.files.iter().take(at).map(len).sum(),
                total: self.files.iter().map(len).sum(),
            },
        });
        Progress::Waits
    }

    /// Handles the result of loading one file.
    pub(super) fn file_ended(
        &mut self,
        end: LoadOutcome,
        took: Duration,
        files: &Files,
        outbox: &mut Outbox,
    ) -> Outcome {
        self.is_damaged = end.is_corrupt();
        let name = self.current();
        match end {
            LoadOutcome::Aof(AofOutcome::Whole) => {
                self.log_loaded(took, files, outbox);
                Ok(self.load(self.at + 1, files, outbox))
            }
            LoadOutcome::Aof(AofOutcome::Torn(torn)) => self.repair(torn, took, files, outbox),
            LoadOutcome::Aof(AofOutcome::Damaged(damage)) => {
                let is_old = name == files.names().file();
                let corruption = match &damage {
                    AofLoadError::Corrupt(error) => Some(error.kind),
                    _ => None,
                };
                let (line, mut reason) = damage.describe(name, is_old, outbox.redaction);
                outbox.log(LogLevel::Warning, line);
                if corruption.is_some() {
                    reason += &format!(". {}", repair_command(files));
                }
                if corruption == Some(AofErrorKind::Checksum) {
                    reason += &format!(". {}", edit_command(files));
                }
                Err(reason)
            }
            LoadOutcome::Disk(error) => Err(format!(
                "Fatal error: can't open the append log file {name} for reading: {error}"
            )),
            _ => Err(format!("The append log file {name} doesn't exist")),
        }
    }

    fn log_loaded(&self, took: Duration, files: &Files, outbox: &mut Outbox) {
        let what = if self.at == 0 && files.manifest().base().is_some() {
            "base"
        } else {
            "incr"
        };
        let (name, seconds) = (self.current(), took.as_secs_f64());
        let text = format!("DB loaded from {what} file {name}: {seconds:.3} seconds");
        outbox.log(LogLevel::Notice, text);
    }

    /// Truncates an incomplete file if it is the last one and `aof-load-truncated` is set.
    fn repair(
        &mut self,
        torn: TruncatedAof,
        took: Duration,
        files: &Files,
        outbox: &mut Outbox,
    ) -> Outcome {
        let name = self.current();
        if torn.kind == TruncationKind::Transaction {
            let text = format!("Revert incomplete MULTI/EXEC transaction in AOF file {name}");
            outbox.log(LogLevel::Warning, text);
        }
        if !files.options().load_truncated {
            let text = format!("{name}: {} at offset {}", torn.kind, torn.keep);
            outbox.log(LogLevel::Warning, text);
            return Err(format!(
                "Unexpected end of file reading the append only file {name}. You can: 1) Make a backup of your AOF \
                 file, then use ./redis-check-aof --fix <filename.manifest>. 2) Alternatively you can set the \
                 'aof-load-truncated' configuration option to yes and restart the server. {}",
                repair_command(files)
            ));
        }
        let text = format!("!!! Warning: short read while loading the AOF file {name}!!!");
        outbox.log(LogLevel::Warning, text);
        let mut later = self.files.iter().skip(self.at + 1);
        if later.any(|(_, len)| *len > 0) {
            return Err("Fatal error: the truncated file is not the last file".to_owned());
        }
        let (path, len) = (files.path(name), torn.keep);
        let text = format!("!!! Truncating the AOF {name} at offset {len} !!!");
        outbox.log(LogLevel::Warning, text);
        let truncate = DiskOperation::Truncate { path, len };
        submit(truncate, StartStep::Truncate, outbox);
        self.torn = Some((torn, took));
        Ok(Progress::Waits)
    }

    fn truncated(&mut self, result: DiskResult, files: &Files, outbox: &mut Outbox) -> Outcome {
        let name = self.current();
        if let Err(error) = result {
            return Err(format!("Error truncating the AOF file {name}: {error}"));
        }
        let text = format!("AOF {name} loaded anyway because aof-load-truncated is enabled");
        outbox.log(LogLevel::Warning, text);
        if let (Some((torn, took)), Some((_, len))) =
            (self.torn.take(), self.files.get_mut(self.at))
        {
            *len = torn.keep;
            self.log_loaded(took, files, outbox);
        }
        Ok(Progress::Loaded)
    }

    /// Counts a command that failed to replay. Returns the current file name and the total count.
    pub(super) fn count_unapplied(&mut self) -> (&str, u64) {
        self.unapplied += 1;
        (self.current(), self.unapplied)
    }

    /// Logs a summary of the load.
    pub(super) fn report(&self, outbox: &mut Outbox) {
        let unapplied = self.unapplied;
        if unapplied > 0 {
            let text = format!(
                "{unapplied} commands in the append only file could not be executed, so the \
                 loaded dataset is incomplete. If another server wrote the file, run \
                 BGREWRITEAOF on that server and copy the new files."
            );
            outbox.log(LogLevel::Warning, text);
        }
        if self.reason == Reason::Start && !self.is_empty() {
            let took = outbox.now.instant.since(self.began.instant).as_secs_f64();
            let text = format!("DB loaded from append only file: {took:.3} seconds");
            outbox.log(LogLevel::Notice, text);
        }
    }
}

/// Submits a disk operation for loading the AOF. The operation uses the `Lane::Log` disk queue, so
/// it runs after any earlier AOF fsync or change to the set of AOF files.
fn submit(operation: DiskOperation, step: StartStep, outbox: &mut Outbox) {
    let purpose = DiskPurpose::Aof(AofPurpose::Start(step));
    outbox.submit_disk_op(Lane::Log, operation, purpose);
}

/// Fails if a directory without a manifest has more than an interrupted first start leaves: a base
/// file, and an empty first incremental file. `result` is the listing, or the length of that file.
fn check_unlisted(result: DiskResult, files: &Files, outbox: &mut Outbox) -> Outcome {
    let first = Manifest::default().add_increment(files.names());
    let prefix = format!("{}.", files.names().file());
    let is_later = |it: &str| it.starts_with(&prefix) && it.ends_with(".incr.aof") && it != first;
    match result {
        Ok(DiskDone::Read { bytes })
            if !String::from_utf8_lossy(&bytes).split('\0').any(is_later) =>
        {
            let path = files.path(&first);
            submit(
                DiskOperation::Length { path },
                StartStep::UnlistedLength,
                outbox,
            );
            Ok(Progress::Waits)
        }
        Ok(DiskDone::Length { len: 0 }) => Ok(Progress::Loaded),
        Err(error) if error.kind == DiskErrorKind::NotFound => Ok(Progress::Loaded),
        Err(error) => Err(format!(
            "Fatal error: can't check for AOF files in {}: {error}",
            files.working_path(files.names().directory())
        )),
        Ok(_) => Err(format!(
            "Fatal error: the AOF manifest {} is missing, but its directory has AOF files. Restore \
             or write the manifest, or move the directory away to start from the RDB file. A manifest has one \
             line per file, such as 'file {name}.2.base.rdb seq 2 type b' and \
             'file {name}.2.incr.aof seq 2 type i'",
            files.path(&files.names().manifest()),
            name = files.names().file()
        )),
    }
}

/// Returns a sentence with the command that Redis's messages call `redis-check-aof`.
fn repair_command(files: &Files) -> String {
    let manifest = files.path(&files.names().manifest());
    format!("For this node, the command is: shoal check-aof --fix {manifest}")
}

/// Returns a sentence with the command that accepts a deliberate edit.
fn edit_command(files: &Files) -> String {
    let manifest = files.path(&files.names().manifest());
    format!("If you have edited the file on purpose, run: shoal check-aof --accept-edit {manifest}")
}

/// Moves a single-file AOF from before Redis 7.0 into the AOF directory as the base file.
fn move_legacy_aof(files: &mut Files, outbox: &mut Outbox) -> Progress {
    let mut manifest = files.manifest().clone();
    manifest.adopt(files.names());
    let (file, directory) = (files.names().file(), files.names().directory());
    let mut steps = vec![files.directory_step()];
    steps.extend(files.manifest_steps(&manifest, outbox));
    let (from, to) = (files.working_path(file), files.path(file));
    let failure = format!("Error trying to move the old AOF file {file} into dir {directory}");
    let success = format!(
        "Successfully migrated an old-style AOF file ({file}) into the AOF directory ({directory})."
    );
    steps.push(Step::new(DiskOperation::Rename { from, to }, failure).then_log(success));
    files.set_manifest(manifest);
    files.chain().run(steps, Continuation::Moved, outbox);
    Progress::Waits
}

/// Logs the details of an invalid manifest.
fn log_manifest_error(path: &str, error: &ManifestError, outbox: &mut Outbox) {
    let heading = "\n*** FATAL AOF MANIFEST FILE ERROR ***\n";
    outbox.log(LogLevel::Warning, heading);
    outbox.log(
        LogLevel::Warning,
        format!("Invalid AOF manifest file: {path}"),
    );
    if let Some(text) = &error.text {
        let line = format!("Reading the manifest file, at line {}\n", error.line);
        outbox.log(LogLevel::Warning, line);
        outbox.log(LogLevel::Warning, format!(">>> '{text}'\n"));
    }
}
