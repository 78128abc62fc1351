//! The RDB files in which a node keeps data that it had to discard without knowing of another copy.
//!
//! The node never loads, replaces or deletes such a file. Each may be the last copy of its data, so
//! at the limit the node writes no more of them, and keeps the data instead.

use core::time::Duration;

use shoal_config::{Config, options};
use shoal_slots::{Instant, SlotSet};

use crate::data_plane::base::{
    DiskPurpose, DiskResult, Env, Lines, LogLevel, Outbox, lines, path_of, rdb_path,
};
use crate::disk::{DiskDone, DiskErrorKind, DiskOperation, Lane};
use crate::management::set_aside_file;
use crate::messages::Ticket;

/// The beginnings of the file names.
const PREFIXES: [&str; 3] = ["set-aside-", "lost-slots-", "forgotten-"];
/// The interval at which the node looks for deleted files, and repeats a refused attempt.
const POLL_PERIOD: Duration = Duration::from_secs(1);
/// The pause after a failed write. Each attempt can fill the disk, and so make the AOF fail.
const RETRY_DELAY: Duration = Duration::from_secs(60);
const AT_LIMIT: &str = "set-aside-max-files is reached. Move a file away, or raise the limit";

/// The reason for a file.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Cause {
    /// A full resync is about to replace the dataset, which may be that of another shard.
    Resync { is_foreign: bool },
    /// A majority of the shard's copies has other data, which is about to replace the dataset.
    Outvoted,
    /// The node is about to delete the keys of these slots.
    LostSlots(Box<SlotSet>),
    /// The manager is about to reset this forgotten node, and waits for the reply with this ticket.
    Forgotten(Ticket),
}

/// The existing files, and the one that is being written.
#[derive(Debug, Default)]
pub(crate) struct SetAside {
    /// The names of the files in `dir`, in ascending order.
    files: Vec<String>,
    /// The number of files that the repair of a managed node has renamed.
    damaged: usize,
    poll_at: Instant,
    job: Option<Job>,
    /// The new name of the RDB file that [`Self::rename_unloaded`] is renaming.
    renamed: Option<String>,
    /// Whether that rename has failed, and is repeated at each poll.
    must_rename: bool,
    /// The reason why the node keeps data that it should discard.
    failure: Option<String>,
    /// The progress of the file for a full resync. It applies only while the dataset is unchanged.
    pub(crate) for_resync: Option<Progress>,
    /// The slots of other nodes whose keys wait for a file.
    pub(crate) lost_slots: Option<Box<SlotSet>>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Progress {
    Writing,
    Durable,
}

#[derive(Debug)]
struct Job {
    cause: Cause,
    name: String,
    disk_error: Option<String>,
}

impl SetAside {
    /// Returns whether `set-aside-max-files` is above 0.
    pub(crate) fn is_enabled(config: &Config) -> bool {
        config.read(options::SET_ASIDE_MAX_FILES) > 0
    }

    /// Returns the path of the file that is being written.
    pub(crate) fn target(&self, config: &Config) -> Option<String> {
        self.job.as_ref().map(|job| path_of(config, &job.name))
    }

    /// Chooses an unused name for a new file, and returns its path. The caller writes the file, and
    /// then calls [`Self::end`].
    ///
    /// # Errors
    /// Returns the reason why no file can be written now.
    pub(crate) fn begin(
        &mut self,
        cause: Cause,
        env: &Env,
        outbox: &mut Outbox,
    ) -> Result<String, String> {
        if self.job.is_some() {
            return Err("another file is being written".into());
        }
        if self.files.len() >= env.config.read(options::SET_ASIDE_MAX_FILES) {
            return Err(self.fail(AT_LIMIT.into(), outbox));
        }
        let time = outbox.now.unix().secs();
        let usual = match cause {
            Cause::Resync { is_foreign: false } | Cause::Outvoted => {
                format!("{}{time}.rdb", PREFIXES[0])
            }
            // The owners of these keys may have newer values.
            Cause::Resync { .. } | Cause::LostSlots(_) => format!("{}{time}.rdb", PREFIXES[1]),
            Cause::Forgotten(_) => set_aside_file(env.view.me().id),
        };
        let name = self.unused_name(&usual);
        let path = path_of(&env.config, &name);
        self.job = Some(Job {
            cause,
            name,
            disk_error: None,
        });
        Ok(path)
    }

    fn unused_name(&self, usual: &str) -> String {
        let pending = self.job.iter().map(|job| &job.name).chain(&self.renamed);
        let taken = Vec::from_iter(self.files.iter().chain(pending));
        let (mut name, mut number) = (usual.to_owned(), 1);
        while taken.contains(&&name) {
            number += 1;
            name = usual.replace(".rdb", &format!("-{number}.rdb"));
        }
        name
    }

    /// Sets aside the RDB file of an interrupted full resync, for a node that has stopped being a
    /// replica. A rename needs no room, so it proceeds while another file is being written, and up
    /// to twice the limit.
    pub(crate) fn rename_unloaded(&mut self, config: &Config, outbox: &mut Outbox) {
        self.must_rename = false;
        if !Self::is_enabled(config) {
            return;
        }
        if self.files.len() / 2 >= config.read(options::SET_ASIDE_MAX_FILES) {
            return self.fail_rename(AT_LIMIT, outbox);
        }
        let name = self.unused_name(&format!("{}{}.rdb", PREFIXES[0], outbox.now.unix().secs()));
        let (from, to) = (rdb_path(config), path_of(config, &name));
        self.renamed = Some(name);
        let rename = DiskOperation::Rename { from, to };
        outbox.submit_disk_op(Lane::Snapshot, rename, DiskPurpose::UnloadedRename);
    }

    /// Handles the result of [`Self::rename_unloaded`].
    pub(crate) fn handle_renamed(&mut self, result: DiskResult, outbox: &mut Outbox) {
        match (self.renamed.take(), result) {
            (Some(name), Ok(_)) => self.add_file(&name, outbox),
            (_, Err(error)) if error.kind != DiskErrorKind::NotFound => {
                self.fail_rename(&error.to_string(), outbox);
            }
            _ => {}
        }
    }

    fn fail_rename(&mut self, reason: &str, outbox: &mut Outbox) {
        self.must_rename = true;
        let reason = format!(
            "the RDB file of an interrupted full resync cannot be renamed, so saves fail: {reason}"
        );
        self.fail(reason, outbox);
    }

    pub(crate) const fn is_renaming(&self) -> bool {
        self.renamed.is_some()
    }

    /// Returns whether the RDB file must be renamed before anything replaces it.
    pub(crate) const fn needs_rdb_file(&self) -> bool {
        self.must_rename || self.is_renaming()
    }

    /// Cancels the deletion of the keys of `slots`. The file that is being written no longer counts
    /// for them, because it lacks the keys that they get from now on.
    pub(crate) fn keep_slots(&mut self, slots: &SlotSet) {
        if let Some(Cause::LostSlots(saved)) = self.job.as_mut().map(|job| &mut job.cause) {
            saved.subtract(slots);
        }
        if let Some(waiting) = &mut self.lost_slots {
            waiting.subtract(slots);
        }
        self.lost_slots.take_if(|it| it.is_empty());
    }

    /// Remembers the error of a disk operation, which may explain a failure of the current file.
    pub(crate) fn note_result(&mut self, result: &DiskResult) {
        if let (Some(job), Err(error)) = (&mut self.job, result) {
            job.disk_error = Some(error.to_string());
        }
    }

    /// Records that there was no RDB file to rename.
    pub(crate) fn note_no_file(&mut self) {
        if let Some(job) = &mut self.job {
            job.name.clear();
        }
    }

    /// Ends the current file. Returns its cause, and its name or the reason for its failure.
    pub(crate) fn end(
        &mut self,
        is_durable: bool,
        outbox: &mut Outbox,
    ) -> Option<(Cause, Result<String, String>)> {
        let job = self.job.take()?;
        if !is_durable {
            if matches!(job.cause, Cause::LostSlots(_)) {
                self.poll_at = outbox.now.instant + RETRY_DELAY;
            }
            let error = job.disk_error.unwrap_or_default();
            let reason = format!("the file cannot be written: {error}");
            return Some((job.cause, Err(self.fail(reason, outbox))));
        }
        self.failure = None;
        if !job.name.is_empty() {
            self.add_file(&job.name, outbox);
        }
        Some((job.cause, Ok(job.name)))
    }

    fn add_file(&mut self, name: &str, outbox: &mut Outbox) {
        let text = format!(
            "Set the data aside in {name}, because it may be the last copy. Run shoal doctor"
        );
        outbox.log(LogLevel::Warning, text);
        self.files.push(name.into());
        self.files.sort();
        self.files.dedup();
    }

    fn fail(&mut self, reason: String, outbox: &mut Outbox) -> String {
        if self.failure.replace(reason.clone()).as_ref() != Some(&reason) {
            let text = format!("Keeping data that must be set aside first, because {reason}");
            outbox.log(LogLevel::Warning, text);
        }
        reason
    }

    /// Records that no full resync waits for a file any more.
    #[inline]
    pub(crate) fn clear_resync(&mut self) {
        self.for_resync = None;
        if self.lost_slots.is_none() && !self.needs_rdb_file() {
            self.failure = None;
        }
    }

    /// Returns `true` once per [`POLL_PERIOD`] while there are files, or data waits for one.
    pub(crate) fn is_poll_due(&mut self, now: Instant) -> bool {
        let is_idle = self.files.is_empty()
            && self.damaged == 0
            && self.lost_slots.is_none()
            && !self.must_rename;
        let is_due = !is_idle && now >= self.poll_at;
        if is_due {
            self.poll_at = now + POLL_PERIOD;
        }
        is_due
    }

    /// Requests the names in `dir`. The lane orders the result with the creation of new files.
    pub(crate) fn list(config: &Config, outbox: &mut Outbox) {
        let list = DiskOperation::List { path: config.dir() };
        outbox.submit_disk_op(Lane::Snapshot, list, DiskPurpose::SetAsideList);
    }

    /// Repeats a rename that has failed.
    pub(crate) fn retry_rename(&mut self, config: &Config, outbox: &mut Outbox) {
        if self.must_rename {
            self.rename_unloaded(config, outbox);
        }
    }

    pub(crate) fn handle_list(&mut self, result: DiskResult) {
        if let Ok(DiskDone::Read { bytes }) = result {
            let is_set_aside = |name: &&str| {
                PREFIXES.iter().any(|it| name.starts_with(it))
                    && name.ends_with(".rdb")
                    && !name.contains(char::is_control)
            };
            let names = String::from_utf8_lossy(&bytes);
            self.damaged = names.matches(".damaged-").count();
            self.files = (names.split('\0').filter(is_set_aside))
                .map(String::from)
                .collect();
            self.files.sort();
        }
    }

    /// Returns the fields of `INFO persistence`.
    pub(crate) fn lines(&self, config: &Config) -> Lines {
        let mut lines = Lines::default();
        if !self.files.is_empty() {
            lines.extend(lines! { "set_aside_files": self.files.len() });
        }
        for (index, name) in self.files.iter().enumerate() {
            lines.push((
                format!("set_aside_file{index}").into(),
                path_of(config, name),
            ));
        }
        if self.damaged > 0 {
            lines.extend(lines! { "damaged_files": self.damaged });
        }
        if let Some(reason) = &self.failure {
            lines.extend(lines! { "set_aside_error": reason });
        }
        lines
    }
}
