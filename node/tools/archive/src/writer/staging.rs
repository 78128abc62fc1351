//! Builds large values under temporary names, so that no reader sees a part of one.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use shoal_resp::{Args, Frame, write_args, write_command};

use super::joiner::Joiner;
use super::{Command, Entry, Outcome, WATCH_INTERVAL, Writer, is_forbidden};
use crate::error::{Error, Result};
use crate::piece::{Kind, Piece, STAGING_PREFIX, aside_name, split, staging_name};

/// A set in database 0 with the member `writer database name` for each unfinished value.
const UNFINISHED: &str = "shoal:piece:unfinished";
/// The number of interruptions without progress after which a value counts as rejected.
const INTERRUPTIONS_MAX: u8 = 5;

#[derive(Default)]
pub(super) struct Staging {
    /// Whether [`UNFINISHED`] is not written, because the caller finds temporary keys by name.
    pub(super) is_unlisted: bool,
    /// The random ID of the writer, once it has begun a value.
    owner: Option<u64>,
    builds: BTreeMap<(u32, Vec<u8>), Build>,
    /// The writer's own part of [`UNFINISHED`], which the target can evict or lose.
    names: BTreeSet<(u32, Bytes)>,
    /// Whether the target permits all commands for a [`Kind`].
    permitted: BTreeMap<u8, bool>,
    /// The furthest piece at which each value was interrupted, and the interruptions since then.
    interruptions: BTreeMap<(u32, Vec<u8>), (u64, u8)>,
}

struct Build {
    name: Bytes,
    /// The number of the next piece.
    next: u64,
    /// The target's number of possible losses before the first piece.
    losses: u64,
    /// The result, if no further piece is to be sent.
    outcome: Option<Outcome>,
    /// The value so far, if the target may refuse one of its pieces.
    whole: Option<Box<Joiner>>,
    /// The payload that `whole` has become.
    joined: Option<Bytes>,
}

impl Writer {
    /// Deletes the temporary keys of unfinished values, also those of other writers. A writer that
    /// is still running then starts over.
    pub async fn sweep(&mut self) -> Result<()> {
        self.sweep_matching("").await
    }

    /// Deletes the temporary keys of the values that this writer has not finished.
    pub(crate) async fn sweep_own(&mut self) -> Result<()> {
        match self.staging.owner {
            Some(owner) => self.sweep_matching(&format!("{owner} ")).await,
            None => Ok(()),
        }
    }

    /// Frees the memory of unfinished values if `error` ends the copy for lack of memory.
    pub async fn give_up(&mut self, error: &Error) {
        if matches!(error, Error::Full(..) | Error::Evicted(_)) {
            // An observation would report the evictions again.
            self.watch_at = self.io.now() + WATCH_INTERVAL;
            // If this fails too, the next run frees the memory.
            _ = self.sweep_own().await;
        }
    }

    async fn sweep_matching(&mut self, prefix: &str) -> Result<()> {
        self.staging.builds.clear();
        while let Some((db, name)) = self.staging.names.first().cloned() {
            self.unlink(db, &name).await?;
            self.staging.names.pop_first();
        }
        let members = self.on_unfinished("SMEMBERS", None).await?;
        let members = members.as_items().unwrap_or_default().iter();
        for member in members.filter_map(|it| str::from_utf8(it.as_bytes()?).ok()) {
            if let [_, db, name] = Vec::from_iter(member.splitn(3, ' '))[..]
                && let Ok(db) = db.parse()
                && member.starts_with(prefix)
                && name.starts_with(STAGING_PREFIX)
            {
                self.unlink(db, name.as_bytes()).await?;
                self.on_unfinished("SREM", Some(member)).await?;
            }
        }
        Ok(())
    }

    /// Returns whether the target holds a part of a value.
    pub(crate) fn is_building(&self) -> bool {
        !self.staging.names.is_empty()
    }

    /// Returns whether the writer has had the first piece of a value, but not its last.
    pub(crate) fn has_begun(&self, db: u32, key: &[u8]) -> bool {
        self.staging.builds.contains_key(&(db, key.to_vec()))
    }

    /// Replaces the random ID in the temporary names.
    pub(crate) const fn with_owner(mut self, owner: u64) -> Self {
        self.staging.owner = Some(owner);
        self
    }

    /// Returns whether `entry` needs [`Self::stage`].
    pub(super) fn is_large(&self, entry: &Entry) -> bool {
        self.is_large_payload(&entry.payload)
    }

    pub(crate) fn is_large_payload(&self, payload: &[u8]) -> bool {
        payload.len() > self.config.piece_len || Piece::parse(payload).is_some()
    }

    /// Writes pieces and large whole values.
    pub(super) async fn stage(&mut self, entries: &[Entry], replace: bool) -> Result<Vec<Outcome>> {
        let mut outcomes = Vec::new();
        for entry in entries {
            outcomes.push(self.stage_entry(entry, replace).await?);
        }
        Ok(outcomes)
    }

    async fn stage_entry(&mut self, entry: &Entry, replace: bool) -> Result<Outcome> {
        if let Some(piece) = Piece::parse(&entry.payload) {
            return self.stage_piece(entry, piece, replace).await;
        }
        let Some(pieces) = split(&entry.payload, self.config.piece_len) else {
            let whole = self.restore(core::slice::from_ref(entry), replace).await;
            return Ok(whole?.remove(0));
        };
        let mut outcome = Outcome::Pending;
        for payload in pieces {
            if let Some(piece) = Piece::parse(&payload?) {
                outcome = self.stage_piece(entry, piece, replace).await?;
            }
        }
        Ok(outcome)
    }

    async fn stage_piece(
        &mut self,
        entry: &Entry,
        piece: Piece<'_>,
        replace: bool,
    ) -> Result<Outcome> {
        let id = (entry.database, entry.key.to_vec());
        let mut build = match self.staging.builds.remove(&id) {
            _ if piece.number == 0 => self.begin(entry, piece.kind, replace).await?,
            Some(build) if piece.number == build.next => build,
            _ => return Err(self.watch.lose("a large value was interrupted".into())),
        };
        let result = self.extend(&mut build, entry, piece, replace).await;
        match result {
            Ok(_) if !piece.is_last => build.next += 1,
            // The caller may free memory, and then repeat the piece.
            Err(Error::Full(..)) => {}
            _ => return result,
        }
        self.staging.builds.insert(id, build);
        result
    }

    /// Adds `piece` to the value. The outcome is pending until the last one.
    async fn extend(
        &mut self,
        build: &mut Build,
        entry: &Entry,
        piece: Piece<'_>,
        replace: bool,
    ) -> Result<Outcome> {
        let id = (entry.database, entry.key.to_vec());
        if build.outcome.is_none() {
            build.outcome = match self.send_piece(entry, piece, build, replace).await {
                // The next check reports the loss.
                Err(Error::Lost(_)) => {
                    let (furthest, count) =
                        self.staging.interruptions.entry(id.clone()).or_default();
                    *count = if piece.number > *furthest {
                        1
                    } else {
                        *count + 1
                    };
                    *furthest = piece.number.max(*furthest);
                    Some(Outcome::Pending)
                }
                other => other?,
            };
            if let Some(outcome) = &build.outcome {
                if *outcome == Outcome::Written {
                    self.staging.interruptions.remove(&id);
                } else {
                    self.unlink(entry.database, &build.name).await?;
                }
                self.staging
                    .names
                    .remove(&(entry.database, build.name.clone()));
                self.register("SREM", entry, &build.name).await?;
            }
        }
        if let Some(Outcome::Rejected(why)) = &mut build.outcome {
            if piece.number == 0 && is_forbidden(why) {
                build.whole = Some(Box::new(Joiner::new(&self.io)?));
            }
            match build.whole.as_mut().map_or(Ok(None), |it| it.add(piece)) {
                Ok(None) => {}
                Ok(Some(payload)) => (build.joined, build.whole) = (Some(payload.into()), None),
                Err(error) => (*why, build.whole) = (format!("{why} ({error})"), None),
            }
        } else if build.outcome.is_none() {
            // A value that outgrows one `RESTORE` can still succeed in pieces.
            build.whole.take_if(|it| it.add(piece).is_err());
        }
        if let Some(payload) = &build.joined {
            let mut whole = entry.clone();
            whole.payload = payload.clone();
            return Ok(self.restore(&[whole], replace).await?.remove(0));
        }
        Ok((build.outcome.take_if(|_| piece.is_last)).unwrap_or(Outcome::Pending))
    }

    async fn begin(&mut self, entry: &Entry, kind: Kind, replace: bool) -> Result<Build> {
        let owner = *self.staging.owner.get_or_insert_with(|| self.io.random());
        let name = Bytes::from(staging_name(owner, &entry.key));
        let exists = [Command::new(
            entry.database,
            &entry.key,
            &[b"EXISTS", &entry.key[..]],
        )];
        let id = (entry.database, entry.key.to_vec());
        let interruptions = self.staging.interruptions.get(&id).map_or(0, |it| it.1);
        let outcome = if self.config.relative_ttls
            && entry.expires.is_some_and(|it| it <= self.io.unix().0)
        {
            Some(Outcome::Expired)
        } else if !replace && self.query(&exists).await? == [Frame::Integer(1)] {
            Some(Outcome::Kept)
        } else if interruptions >= INTERRUPTIONS_MAX {
            Some(Outcome::Rejected(format!(
                "The transfer was interrupted {interruptions} times without progress. Check the \
                 target's log, its client-query-buffer-limit and its proto-max-bulk-len"
            )))
        } else {
            self.staging.names.insert((entry.database, name.clone()));
            self.register("SADD", entry, &name).await?;
            None
        };
        let is_permitted = match self.staging.permitted.get(&(kind as u8)) {
            _ if outcome.is_some() => true,
            Some(is_permitted) => *is_permitted,
            None => {
                let found = self.may_build(kind, entry.database, &name).await?;
                *self.staging.permitted.entry(kind as u8).or_insert(found)
            }
        };
        let whole = (!is_permitted).then(|| Joiner::new(&self.io).map(Box::new));
        Ok(Build {
            name,
            next: 0,
            losses: self.watch.losses,
            outcome,
            whole: whole.transpose()?,
            joined: None,
        })
    }

    /// Returns the outcome of the value if this piece decides it.
    async fn send_piece(
        &mut self,
        entry: &Entry,
        piece: Piece<'_>,
        build: &Build,
        replace: bool,
    ) -> Result<Option<Outcome>> {
        // A promoted replica can lack the last pieces, unless it has the key under this name.
        let complete = complete_name(&build.name);
        let commands = |emit: &mut dyn FnMut(Args<'_>)| match piece.is_last {
            true => emit(Args::from_slices(&[b"RENAME", &build.name, &complete])),
            false => piece.commands(&build.name, &entry.key, None, emit),
        };
        let replies = self.transact(entry, commands).await?;
        if self.watch.losses != build.losses {
            return Err(self
                .watch
                .lose("the primaries changed during a large value".into()));
        }
        match self.rejection(&replies).await? {
            None if piece.is_last => self
                .publish(entry, piece.kind, &build.name, replace)
                .await
                .map(Some),
            outcome => Ok(outcome),
        }
    }

    async fn publish(
        &mut self,
        entry: &Entry,
        kind: Kind,
        name: &[u8],
        replace: bool,
    ) -> Result<Outcome> {
        let complete = complete_name(name);
        let (expire, origin) = match self.sends_relative_ttls() {
            true => ("PEXPIRE", self.io.unix().0),
            false => ("PEXPIREAT", 0),
        };
        let commands = |emit: &mut dyn FnMut(Args<'_>)| {
            let mut run = |args: &[&[u8]]| emit(Args::from_slices(args));
            run(&[b"RENAME", &complete, &complete]);
            if kind == Kind::Hash {
                run(&[b"HDEL", &complete, name]);
            }
            if let Some(time) = entry
                .expires
                .map(|it| it.saturating_sub(origin).to_string())
            {
                run(&[expire.as_bytes(), &complete, time.as_bytes()]);
            }
            run(&[
                if replace { b"RENAME" } else { b"RENAMENX" },
                &complete,
                &entry.key,
            ]);
        };
        let mut replies = self.transact(entry, commands).await?;
        // The key, or all of its fields, may have expired just before the last command.
        if replies.len() > 1 && replies.pop_if(|it| is_missing(it)).is_some() {
            if replace && replies.iter().all(|it| it.as_error().is_none()) {
                let unlink = Command::new(entry.database, &entry.key, &[b"UNLINK", &entry.key[..]]);
                replies = self.query(&[unlink]).await?;
            }
        } else if replies.last() == Some(&Frame::Integer(0)) {
            return Ok(Outcome::Kept);
        }
        Ok(self.rejection(&replies).await?.unwrap_or(Outcome::Written))
    }

    /// Returns the replies of a transaction, or the error that has aborted it.
    async fn transact(
        &mut self,
        entry: &Entry,
        commands: impl FnOnce(&mut dyn FnMut(Args<'_>)),
    ) -> Result<Vec<Frame>> {
        let (mut bytes, mut count) = (Vec::new(), 2);
        write_command(&mut bytes, &[b"MULTI"]);
        commands(&mut |args| {
            write_args(&mut bytes, args);
            count += 1;
        });
        write_command(&mut bytes, &[b"EXEC"]);
        let command = Command::encoded_for(entry, bytes, count);
        let reply = self.execute(&[command]).await?.remove(0);
        Ok(reply.as_items().map(Vec::from).unwrap_or(vec![reply]))
    }

    /// Returns the first error in `replies`. Fails if the temporary key has vanished.
    async fn rejection(&mut self, replies: &[Frame]) -> Result<Option<Outcome>> {
        let failed = replies.iter().find(|it| it.as_error().is_some());
        if failed.is_some_and(is_missing) {
            self.observe().await?;
            return Err(self
                .watch
                .lose("the temporary key of a large value has vanished".into()));
        }
        let error = failed.and_then(Frame::as_error);
        Ok(error.map(|it| Outcome::Rejected(String::from_utf8_lossy(it).into())))
    }

    async fn unlink(&mut self, db: u32, name: &[u8]) -> Result<()> {
        let names = [name.into(), aside_name(name), complete_name(name)].map(Bytes::from);
        let commands = names.map(|it| Command::new(db, &it, &[b"UNLINK", &it[..]]));
        self.query(&commands).await.map(drop)
    }

    async fn register(&mut self, command: &str, entry: &Entry, name: &[u8]) -> Result<()> {
        if self.staging.is_unlisted {
            return Ok(());
        }
        let (owner, name) = (
            self.staging.owner.unwrap_or(0),
            String::from_utf8_lossy(name),
        );
        let member = format!("{owner} {} {name}", entry.database);
        self.on_unfinished(command, Some(&member)).await.map(drop)
    }

    /// Sends a command for [`UNFINISHED`].
    async fn on_unfinished(&mut self, command: &str, member: Option<&str>) -> Result<Frame> {
        let key = Bytes::from(UNFINISHED);
        let mut args = vec![command.as_bytes(), &key];
        args.extend(member.map(str::as_bytes));
        Ok(self.query(&[Command::new(0, &key, &args)]).await?.remove(0))
    }
}

fn complete_name(name: &[u8]) -> Vec<u8> {
    [name, b":complete"].concat()
}

fn is_missing(reply: &Frame) -> bool {
    reply
        .as_error()
        .is_some_and(|it| it.starts_with(b"ERR no such key"))
}
