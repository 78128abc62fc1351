//! Sends commands to all primaries at once, and repeats those that were refused.

use std::collections::{BTreeMap, BTreeSet};

use shoal_rdb::VERSION_WITH_FIELD_TTLS;
use shoal_resp::{Frame, write_command};
use shoal_slots::{Address, DatabaseSet, RedirectKind, Slot};

use super::{Boxed, Command, Refusal, Writer};
use crate::error::{Error, Result};
use crate::libraries::PORTABLE_VERSION;
use crate::target::Target;

/// The RDB versions to try if a server rejects a payload: those of Redis 7.0, Redis 7.4 and Valkey 9.
const FALLBACK_VERSIONS: [u16; 3] = [PORTABLE_VERSION, VERSION_WITH_FIELD_TTLS, 80];
/// The number of redirections that a command follows without a pause.
const HOPS_MAX: u8 = 3;

/// A command that has no final reply yet.
struct Attempt<'a> {
    index: usize,
    command: &'a Command,
    /// The index of the primary to which the command was last sent.
    primary: usize,
    redirect: Option<(Address, RedirectKind)>,
    hops: u8,
    version: Option<u16>,
    /// The number of fallback versions that have been tried.
    fallbacks: usize,
}

impl<'a> Attempt<'a> {
    fn all(commands: &'a [Command], version: Option<u16>) -> Vec<Self> {
        let attempts = commands.iter().enumerate().map(|(index, command)| Self {
            index,
            command,
            primary: 0,
            redirect: None,
            hops: 0,
            version,
            fallbacks: 0,
        });
        attempts.collect()
    }

    const fn is_asking(&self) -> bool {
        matches!(self.redirect, Some((_, RedirectKind::Ask)))
    }

    /// Selects the next fallback version, if one may cure `error`.
    fn fall_back(&mut self, error: &[u8]) -> bool {
        let may_cure = (error.starts_with(b"ERR DUMP payload")
            || error.starts_with(b"ERR Bad data format"))
            && self.command.is_convertible()
            && self.fallbacks < FALLBACK_VERSIONS.len();
        if may_cure {
            self.version = Some(FALLBACK_VERSIONS[self.fallbacks]);
            self.fallbacks += 1;
        }
        may_cure
    }
}

/// The consequence of an attempt.
enum Verdict {
    Final(Frame),
    /// The command was not executed, and can be repeated at once.
    Repeat,
    /// The command was not executed, and can be repeated after a pause.
    Wait(Error),
    /// The command may have been executed.
    Unknown(Error),
}

impl Writer {
    /// Executes each command at most once, and those of one key in order. Returns the replies, of
    /// which none is an error that [may pass](Refusal::may_pass).
    ///
    /// # Errors
    /// Returns [`Error::Lost`] if an outcome is unknown. The next [`Self::check`] does so too.
    pub async fn execute(&mut self, commands: &[Command]) -> Result<Vec<Frame>> {
        let replies = self.send_boxed(commands, false).await?;
        self.count_writes(commands, &replies);
        Ok(replies)
    }

    /// Like [`Self::execute`], for commands that may be repeated and reordered.
    pub async fn query(&mut self, commands: &[Command]) -> Result<Vec<Frame>> {
        let replies = self.send_boxed(commands, true).await?;
        self.count_writes(commands, &replies);
        Ok(replies)
    }

    #[inline(never)]
    pub(super) fn send_boxed<'a>(
        &'a mut self,
        commands: &'a [Command],
        is_repeatable: bool,
    ) -> Boxed<'a, Vec<Frame>> {
        Box::pin(self.send(commands, is_repeatable))
    }

    async fn send(&mut self, commands: &[Command], is_repeatable: bool) -> Result<Vec<Frame>> {
        let (mut replies, mut done) = (vec![Frame::Null; commands.len()], 0);
        for run in commands.chunk_by(|one, other| one.db == other.db) {
            self.observe_if_due().await?;
            self.reset_timeout();
            let mut open = Attempt::all(run, self.version);
            while !open.is_empty() {
                let replies = &mut replies[done..];
                if let Some(error) = self.attempt(&mut open, replies, is_repeatable).await? {
                    // The commands of one key must not take different routes.
                    for attempt in &mut open {
                        (attempt.redirect, attempt.hops) = (None, 0);
                    }
                    self.back_off(error).await?;
                }
            }
            done += run.len();
        }
        Ok(replies)
    }

    /// Sends the `open` commands of one database, and removes those that get a final reply. Returns
    /// the reason to pause before the next attempt, if there is one.
    async fn attempt(
        &mut self,
        open: &mut Vec<Attempt<'_>>,
        replies: &mut [Frame],
        is_repeatable: bool,
    ) -> Result<Option<Error>> {
        let mut target = self.take_target().await?;
        if let Err(error) = target.select(open[0].command.db).await {
            return Ok(Some(error));
        }
        let results = target.round(open).await;
        let (count, is_intact) = (open.len(), results.iter().all(Result::is_ok));
        let (mut pause, mut postponed) = (None, Postponed::default());
        let unsharded = target.unsharded;
        for (mut attempt, result) in core::mem::take(open).into_iter().zip(results) {
            match self.judge(&mut target, &mut attempt, result) {
                Verdict::Final(_) if postponed.must_precede(attempt.command, unsharded) => {
                    return Err(match pause {
                        Some(full @ Error::Full(..)) => full,
                        _ => (self.watch).lose("a write has overtaken one that was refused".into()),
                    });
                }
                Verdict::Final(reply) => {
                    replies[attempt.index] = reply;
                    continue;
                }
                Verdict::Unknown(error) if !is_repeatable => {
                    return Err(match pause {
                        Some(full @ Error::Full(..)) => full,
                        _ => self.watch.lose(error.to_string()),
                    });
                }
                Verdict::Unknown(error) | Verdict::Wait(error) => _ = pause.get_or_insert(error),
                Verdict::Repeat => {}
            }
            if !is_repeatable {
                postponed.insert(attempt.command, unsharded);
            }
            open.push(attempt);
        }
        if open.len() < count {
            self.reset_timeout();
        }
        self.target = is_intact.then_some(target);
        Ok(pause)
    }

    /// Classifies the result of an attempt, and prepares the next one.
    fn judge(
        &mut self,
        target: &mut Target,
        attempt: &mut Attempt<'_>,
        result: Result<Frame>,
    ) -> Verdict {
        let reply = match result {
            Ok(reply) => reply,
            Err(error) => return Verdict::Unknown(error),
        };
        let Some(error) = reply.as_error() else {
            if attempt.fallbacks > 0 {
                self.version = attempt.version;
            }
            return Verdict::Final(reply);
        };
        let node = &target.primaries[attempt.primary].connection.address;
        let redirect = match Refusal::of(error) {
            Refusal::Invalid if attempt.fall_back(error) => return Verdict::Repeat,
            Refusal::Invalid | Refusal::Denied => return Verdict::Final(reply),
            Refusal::Interrupted => return Verdict::Unknown(Error::of_reply(node, error)),
            Refusal::Redirect(redirect) if attempt.hops < HOPS_MAX => redirect,
            _ => return Verdict::Wait(Error::of_reply(node, error)),
        };
        let (Some(to), Some(locator)) = (redirect.address(&node.host), &mut self.locator) else {
            return Verdict::Wait(Error::of_reply(node, error));
        };
        // Another slot means that the database has become sharded or unsharded.
        self.is_stale |= redirect.slot != attempt.command.slot(target.unsharded);
        match target.index_of(&to) {
            Some(owner) if redirect.kind == RedirectKind::Moved => {
                target.set_owner(redirect.slot, owner);
            }
            Some(_) => {}
            None => {
                locator.named.insert(to.clone());
                self.is_stale = true;
            }
        }
        (attempt.redirect, attempt.hops) = (Some((to, redirect.kind)), attempt.hops + 1);
        Verdict::Repeat
    }
}

/// The keys of the commands that are to be repeated, by slot. `None` stands for any key.
#[derive(Default)]
struct Postponed<'a>(BTreeMap<Slot, BTreeSet<Option<&'a [u8]>>>);

impl<'a> Postponed<'a> {
    fn insert(&mut self, command: &'a Command, unsharded: Option<DatabaseSet>) {
        let keys = self.0.entry(command.slot(unsharded)).or_default();
        keys.insert((!command.has_other_keys).then_some(&command.key));
    }

    /// Returns whether one of the commands may share a key with `later`.
    fn must_precede(&self, later: &'a Command, unsharded: Option<DatabaseSet>) -> bool {
        !self.0.is_empty()
            && self.0.get(&later.slot(unsharded)).is_some_and(|keys| {
                later.has_other_keys || keys.contains(&None) || keys.contains(&Some(&later.key))
            })
    }
}

impl Target {
    /// Sends each command once, in the selected database. Returns the replies, including errors.
    pub(crate) async fn exchange(&mut self, commands: &[Command]) -> Result<Vec<Frame>> {
        let results = self.round(&mut Attempt::all(commands, None)).await;
        results.into_iter().collect()
    }

    /// Returns the first error reply or else the last reply of each attempt, or the failure of its
    /// connection.
    async fn round(&mut self, attempts: &mut [Attempt<'_>]) -> Vec<Result<Frame>> {
        let mut outputs = vec![Vec::new(); self.primaries.len()];
        let now = self.io().unix();
        for attempt in &mut *attempts {
            let named = (attempt.redirect.as_ref()).and_then(|it| self.index_of(&it.0));
            attempt.primary =
                named.unwrap_or_else(|| self.owner(attempt.command.slot(self.unsharded)));
            let output = &mut outputs[attempt.primary];
            if attempt.is_asking() {
                write_command(output, &[b"ASKING"]);
            }
            attempt.command.encode(attempt.version, now, output);
        }
        for (primary, output) in self.primaries.iter().zip(outputs) {
            primary.connection.send(output);
        }
        let mut failures = vec![None; self.primaries.len()];
        let mut results = Vec::with_capacity(attempts.len());
        for attempt in &*attempts {
            let connection = &mut self.primaries[attempt.primary].connection;
            let (failure, mut reply) = (&mut failures[attempt.primary], Frame::Null);
            let mut due = usize::from(attempt.is_asking()) + attempt.command.reply_count();
            while due > 0 && failure.is_none() {
                match connection.reply().await {
                    Ok(next) if reply.as_error().is_none() => reply = next,
                    Ok(_) => {}
                    Err(error) => *failure = Some(error),
                }
                due -= 1;
            }
            results.push(failure.clone().map_or(Ok(reply), Err));
        }
        results
    }
}
