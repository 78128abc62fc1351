//! A dataset that arrives from a primary, and how it takes the place of ours (`repl-diskless-load`).
//!
//! What is short is loaded as a whole, between two commands. What is not is loaded as it comes: into the keyspace where that
//! is empty (`on-empty-db`), or beside the old data, which it replaces when it is complete (`swapdb`). Otherwise it goes to a
//! file first, and the old data stays until that is whole (`disabled`): then there is never more than one dataset in memory.
//! A payload that cannot be read leaves the old data, its file, and the history that they belong to, as they were.

use bytes::Bytes;
use shoal_config::DisklessLoad;
use shoal_keyspace::{Keyspace, KeyspaceConfig};
use shoal_rdb::Header;
use shoal_slots::{Instant, Now};

use super::LoadProgress;
use super::chunks::Chunks;
use super::probe::Probe;
use super::rdb::{Accepted, Duplicates, LoadError, RdbLoader};
use crate::data_plane::event::LogLevel;
use crate::data_plane::outbox::Outbox;
use crate::data_plane::persistence::files::DiskResult;
use crate::data_plane::persistence::snapshots::{Pace, SnapshotFile, SnapshotStep};
use crate::data_plane::settings::Saving;
use crate::disk::FileKey;

/// What is loaded within a turn, in bytes.
const SHORT: usize = 1024 * 1024;
/// How many bytes may wait to be loaded before the link is not read any more.
const WAITING_MAX: usize = 1024 * 1024;
/// How much is looked at before it is asked whether the time has come for more, if the load is slowed down.
const PIECE: usize = 16 * 1024;

/// What is known when a copy begins.
#[derive(Debug)]
pub(crate) struct CopyPlan {
    /// How many bytes were announced.
    pub(crate) len: Option<u64>,
    pub(crate) started: Now,
    pub(crate) way: DisklessLoad,
    /// It belongs to the same history as what is here: that may be shown meanwhile.
    pub(crate) same_history: bool,
    pub(crate) accepted: Accepted,
    /// How many databases there are.
    pub(crate) databases: usize,
    pub(crate) keyspace: KeyspaceConfig,
    pub(crate) seed: u64,
    /// Where it is stored until it is whole, and which name it has then.
    pub(crate) aside: String,
    pub(crate) target: String,
}

impl CopyPlan {
    fn new_keyspace(&self) -> Keyspace {
        let mut keyspace = Keyspace::new(self.keyspace.clone(), self.seed);
        // Keys that are past their time stay until the primary deletes them.
        keyspace.set_replica(true);
        keyspace
    }

    /// Whether so many bytes are loaded between two commands. What is slowed down (`key-load-delay`) is not.
    const fn is_short(len: usize, saving: &Saving) -> bool {
        len <= SHORT && saving.load_delay == 0
    }

    /// Loads a short payload as a whole, without touching what is here.
    fn load_beside(&self, chunks: &Chunks, outbox: &mut Outbox) -> Result<LoadedCopy, LoadError> {
        let mut keyspace = self.new_keyspace();
        let mut loader = RdbLoader::new(self.accepted, Duplicates::Refused);
        for bytes in chunks.iter() {
            loader.feed(bytes);
        }
        let loaded = loader.advance(&mut keyspace, outbox.now, usize::MAX);
        let ended = loaded.and_then(|_| loader.finish());
        loader.log_lines(outbox);
        ended?;
        Ok(LoadedCopy {
            keyspace: Some(keyspace),
            loader,
            streamed: false,
            file: None,
        })
    }
}

/// A copy that is here as a whole.
#[derive(Debug)]
pub(crate) struct LoadedCopy {
    /// `None`: it is in our keyspace already.
    pub(crate) keyspace: Option<Keyspace>,
    pub(crate) loader: RdbLoader,
    /// It was loaded as it came.
    pub(crate) streamed: bool,
    /// The file that it was stored in.
    pub(crate) file: Option<String>,
}

/// What a copy needs of the rest of the node.
#[derive(Debug)]
pub(crate) enum CopyStep {
    /// Nothing, until more has come, the disk has answered, or time has passed.
    Wait,
    /// The old data goes, and with it the place in the stream that it belongs to.
    MakeRoom,
    /// Could these libraries of functions, which end at this offset, take the place of ours? If so, it is
    /// [told](IncomingCopy::functions_accepted).
    TryFunctions(Vec<Bytes>, u64),
    /// The old data goes, and the new is loaded from this file.
    LoadFile(String),
    /// It is complete, and takes the place of our data.
    Complete,
    /// It cannot be loaded, for this reason.
    Fail(String),
}

/// See the module.
#[derive(Debug)]
pub(crate) struct IncomingCopy {
    plan: CopyPlan,
    received: u64,
    /// Nothing more comes.
    complete: bool,
    /// What has come and was not looked at.
    chunks: Chunks,
    form: Form,
}

/// Where the bytes go.
#[derive(Debug)]
enum Form {
    /// Nowhere yet: what has come is the beginning, or all of it if it is short.
    Held,
    /// They are loaded as they come.
    Parsed(Box<Parsed>),
    /// To a file.
    Stored(Box<Stored>),
    /// They are in a file, which is being loaded as soon as that was asked for.
    InFile { asked: bool },
    /// They were short, and are loaded.
    Loaded(Box<LoadedCopy>),
}

#[derive(Debug)]
struct Parsed {
    /// `None`: it goes straight into our keyspace.
    keyspace: Option<Keyspace>,
    loader: RdbLoader,
    /// What was fed holds more.
    unfinished: bool,
    pace: Pace,
}

#[derive(Debug)]
struct Stored {
    file: SnapshotFile,
    proof: Proof,
    /// All bytes were read, and nothing is wrong with them.
    proven: bool,
    /// What the disk said.
    failure: Option<String>,
}

/// What shows that a stored payload can be loaded, so that the old file, the old data and the history that they belong to go only
/// then.
#[derive(Debug)]
enum Proof {
    /// Nothing yet. It is short so far, and this is what has come of it.
    Short(Chunks),
    /// It is read.
    Probe(Box<Probe>),
    /// It was loaded, and takes the place of the old data when the file has its name.
    Loaded(Box<LoadedCopy>),
}

impl IncomingCopy {
    pub(crate) fn new(plan: CopyPlan) -> Self {
        Self {
            plan,
            received: 0,
            complete: false,
            chunks: Chunks::default(),
            form: Form::Held,
        }
    }

    /// How many bytes were announced (0: unknown) and have come.
    pub(crate) fn progress(&self) -> (u64, u64) {
        (self.plan.len.unwrap_or(0), self.received)
    }

    /// The same for `INFO persistence`, while it is being loaded.
    pub(crate) fn load_progress(&self) -> Option<LoadProgress> {
        let Form::Parsed(parsed) = &self.form else {
            return None;
        };
        Some(LoadProgress {
            started: self.plan.started,
            total: self.plan.len.unwrap_or(0),
            loaded: self.received,
            used_mem: parsed.loader.about.used_mem,
        })
    }

    /// While it is loaded as it comes: whether clients may read the old data meanwhile.
    pub(crate) fn shows_old(&self) -> Option<bool> {
        match &self.form {
            Form::Parsed(parsed) => Some(parsed.keyspace.is_some() && self.plan.same_history),
            _ => None,
        }
    }

    /// Whether it takes more bytes.
    pub(crate) fn has_room(&self) -> bool {
        match &self.form {
            Form::Parsed(_) => self.chunks.len() < WAITING_MAX,
            Form::Stored(stored) => stored.file.has_room(),
            Form::Held | Form::InFile { .. } | Form::Loaded(_) => true,
        }
    }

    /// When it goes on by itself.
    pub(crate) fn due(&self, saving: &Saving) -> Option<Instant> {
        match &self.form {
            Form::Parsed(parsed) if parsed.unfinished || self.chunks.len() > 0 => {
                Some(parsed.pace.next(saving.load_delay))
            }
            _ => None,
        }
    }

    /// The next bytes.
    pub(crate) fn push(&mut self, bytes: Bytes) {
        self.received += bytes.len() as u64;
        self.chunks.push(bytes);
    }

    /// All bytes have come.
    pub(crate) const fn end(&mut self) {
        self.complete = true;
    }

    /// Goes on with what has come. `live`: our keyspace.
    pub(crate) fn advance(
        &mut self,
        live: &mut Keyspace,
        saving: &Saving,
        outbox: &mut Outbox,
    ) -> CopyStep {
        if matches!(self.form, Form::Held) {
            match self.decide(saving, outbox) {
                Ok(None) => {}
                Ok(Some(step)) => return step,
                Err(error) => return CopyStep::Fail(error.report()),
            }
        }
        let step = match &mut self.form {
            Form::Held => Ok(CopyStep::Wait),
            Form::Parsed(_) => self.parse(live, saving, outbox),
            Form::Stored(_) => self.store(saving, outbox),
            Form::InFile { asked } => Ok(match core::mem::replace(asked, true) {
                true => CopyStep::Wait,
                false => CopyStep::LoadFile(self.plan.target.clone()),
            }),
            Form::Loaded(_) => Ok(CopyStep::Complete),
        };
        step.unwrap_or_else(|error| CopyStep::Fail(error.report()))
    }

    /// Decides where the bytes go, as soon as that can be said. Nothing that is here is touched before the header is one that can
    /// be read.
    fn decide(
        &mut self,
        saving: &Saving,
        outbox: &mut Outbox,
    ) -> Result<Option<CopyStep>, LoadError> {
        let start = self.chunks.iter().flatten().take(Header::LEN);
        let header = Header::read(&start.copied().collect::<Vec<u8>>())?;
        if header.is_none() && !self.complete {
            return Ok(Some(CopyStep::Wait));
        }
        let way = self.plan.way;
        if way == DisklessLoad::Disabled {
            let (aside, target) = (self.plan.aside.clone(), self.plan.target.clone());
            self.form = Form::Stored(Box::new(Stored {
                file: SnapshotFile::create(aside, Some(target), saving, outbox),
                proof: Proof::Short(Chunks::default()),
                proven: false,
                failure: None,
            }));
        } else if !CopyPlan::is_short(self.chunks.len(), saving) {
            let beside = way == DisklessLoad::SwapDb;
            self.form = Form::Parsed(Box::new(Parsed {
                keyspace: beside.then(|| self.plan.new_keyspace()),
                loader: RdbLoader::new(self.plan.accepted, Duplicates::Refused),
                unfinished: false,
                pace: Pace::from(outbox.now.instant),
            }));
            if !beside {
                return Ok(Some(CopyStep::MakeRoom));
            }
            log_loading(outbox);
        } else if self.complete {
            let loaded = self.plan.load_beside(&self.chunks, outbox)?;
            self.form = Form::Loaded(Box::new(loaded));
        }
        Ok(None)
    }

    /// Loads what has come, unless that is slowed down (`key-load-delay`).
    fn parse(
        &mut self,
        live: &mut Keyspace,
        saving: &Saving,
        outbox: &mut Outbox,
    ) -> Result<CopyStep, LoadError> {
        let delay = saving.load_delay;
        let (piece, budget) = match delay {
            1.. => (PIECE, 1),
            _ => (usize::MAX, usize::MAX),
        };
        while let Some(due) = self.due(saving) {
            let Form::Parsed(parsed) = &mut self.form else {
                break;
            };
            if due > outbox.now.instant {
                return Ok(CopyStep::Wait);
            }
            if !parsed.unfinished {
                parsed.loader.feed(&self.chunks.take(piece));
            }
            let before = parsed.loader.keys();
            let keyspace = parsed.keyspace.as_mut().unwrap_or(live);
            let more = parsed.loader.advance(keyspace, outbox.now, budget);
            parsed.loader.log_lines(outbox);
            parsed.unfinished = more?;
            parsed.pace.spend(parsed.loader.keys() - before, delay);
        }
        if !self.complete {
            return Ok(CopyStep::Wait);
        }
        if let Form::Parsed(parsed) = &mut self.form {
            parsed.loader.finish()?;
            parsed.loader.log_lines(outbox);
        }
        Ok(CopyStep::Complete)
    }

    /// Hands what has come to the disk, and reads it.
    fn store(&mut self, saving: &Saving, outbox: &mut Outbox) -> Result<CopyStep, LoadError> {
        let Form::Stored(stored) = &mut self.form else {
            return Ok(CopyStep::Wait);
        };
        if let Some(why) = stored.failure.take() {
            return Ok(CopyStep::Fail(why));
        }
        while self.chunks.len() > 0 {
            let bytes = self.chunks.take(usize::MAX);
            match &mut stored.proof {
                Proof::Short(chunks) => {
                    chunks.push(bytes.clone());
                    if !CopyPlan::is_short(chunks.len(), saving) {
                        let mut probe = Probe::new(self.plan.accepted, self.plan.databases);
                        chunks.iter().try_for_each(|bytes| probe.feed(bytes))?;
                        stored.proof = Proof::Probe(Box::new(probe));
                    }
                }
                Proof::Probe(probe) => probe.feed(&bytes)?,
                Proof::Loaded(_) => {}
            }
            stored.file.write(bytes, outbox);
        }
        if !self.complete || stored.proven {
            return Ok(CopyStep::Wait);
        }
        stored.proven = true;
        let (functions, offset) = match &mut stored.proof {
            Proof::Short(chunks) => {
                let loaded = self.plan.load_beside(chunks, outbox)?;
                let functions = loaded.loader.about.functions.clone();
                let offset = loaded.loader.offset();
                stored.proof = Proof::Loaded(Box::new(loaded));
                (functions, offset)
            }
            Proof::Probe(probe) => {
                probe.finish()?;
                (core::mem::take(&mut probe.functions), probe.offset())
            }
            Proof::Loaded(_) => return Ok(CopyStep::Wait),
        };
        Ok(CopyStep::TryFunctions(functions, offset))
    }

    /// The libraries that it has can take the place of ours: nothing is wrong with it, and its file is completed.
    pub(crate) fn functions_accepted(&self, outbox: &mut Outbox) {
        if let Form::Stored(stored) = &self.form {
            stored.file.finish(outbox);
        }
    }

    /// The disk did a step for this file, or could not. False: it is another file.
    pub(crate) fn file_step_done(
        &mut self,
        file: FileKey,
        step: SnapshotStep,
        result: &DiskResult,
        outbox: &mut Outbox,
    ) -> bool {
        let Form::Stored(stored) = &mut self.form else {
            return false;
        };
        if !stored.file.is(file) {
            return false;
        }
        if let Err(error) = result {
            let text = format!(
                "Write error or short write writing to the DB dump file needed for MASTER <-> REPLICA \
                 synchronization: {error}"
            );
            outbox.log(LogLevel::Warning, text);
            stored.failure = Some(format!("the DB dump file cannot be written: {error}"));
        } else if stored.file.step_done(step, outbox) {
            let proof = core::mem::replace(&mut stored.proof, Proof::Short(Chunks::default()));
            self.form = match proof {
                Proof::Loaded(mut loaded) => {
                    loaded.file = Some(self.plan.target.clone());
                    Form::Loaded(loaded)
                }
                Proof::Short(_) | Proof::Probe(_) => Form::InFile { asked: false },
            };
        }
        true
    }

    /// What loaded it, once it is complete.
    pub(crate) fn loader(&mut self) -> Option<&mut RdbLoader> {
        match &mut self.form {
            Form::Parsed(parsed) => Some(&mut parsed.loader),
            Form::Loaded(loaded) => Some(&mut loaded.loader),
            _ => None,
        }
    }

    /// The data, once it is complete.
    pub(crate) fn into_loaded(self) -> Option<LoadedCopy> {
        match self.form {
            Form::Parsed(parsed) => Some(LoadedCopy {
                keyspace: parsed.keyspace,
                loader: parsed.loader,
                streamed: true,
                file: None,
            }),
            Form::Loaded(loaded) => Some(*loaded),
            _ => None,
        }
    }

    /// Nothing becomes of it, for this reason. True if what is in our keyspace is not the old data any more, but a part of the new.
    pub(crate) fn discard(self, why: &str, live: &mut Keyspace, outbox: &mut Outbox) -> bool {
        let why = match &self.form {
            Form::Parsed(parsed) => {
                let offset = parsed.loader.offset();
                format!("Internal error in RDB reading offset {offset}: {why}")
            }
            _ => why.to_owned(),
        };
        outbox.log(LogLevel::Warning, why);
        let text = "Failed trying to load the MASTER synchronization DB, check server logs.";
        outbox.log(LogLevel::Warning, text);
        match self.form {
            Form::Held | Form::Loaded(_) => false,
            Form::InFile { .. } => true,
            Form::Stored(stored) => {
                stored.file.discard(outbox);
                false
            }
            Form::Parsed(parsed) => {
                let Some(keyspace) = parsed.keyspace else {
                    return true;
                };
                let text = "MASTER <-> REPLICA sync: Discarding temporary DB in background";
                outbox.log(LogLevel::Notice, text);
                live.bury(keyspace);
                false
            }
        }
    }
}

pub(crate) fn log_loading(outbox: &mut Outbox) {
    let text = "MASTER <-> REPLICA sync: Loading DB in memory";
    outbox.log(LogLevel::Notice, text);
}
