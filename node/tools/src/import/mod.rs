//! `shoal import`: copies servers or a snapshot file into a cluster, over the network, and compares what has arrived.
//!
//! It is a client of both sides: SCAN and DUMP here, RESTORE there. So it works with every server that speaks these commands, and
//! needs no files of theirs. While some keys are written the next ones are read.

mod budget;
mod entry;
mod functions;
mod info;
mod journal;
mod names;
mod servers;
mod snapshot;
mod source;
mod target;

use std::io::{BufRead, IsTerminal, stdin};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::{Parser, ValueEnum};
use indicatif::{HumanCount, ProgressBar, ProgressState, ProgressStyle};
use shoal_rdb::{Family, Limits, TimedField, Value, dump};
use shoal_resp::{Frame, write_command};

use crate::remote::{Address, Login};
use crate::terminal::{self, say};
use budget::Budget;
use entry::{Databases, Entry, now_ms};
use journal::{Journal, Rules};
use names::MergedNames;
use source::{Batch, Place, Source, refusal};
use target::Target;

/// How many keys are named that could not be copied.
const NAMED: usize = 10;
/// The number of comparisons after which an import that still finds differences fails.
const ROUNDS: u32 = 3;
/// Times to live are known to the millisecond, and asked for one after the other.
const LATE: i64 = 2000;
/// The interval between checks for evictions in the target while keys are copied.
const EVICTION_CHECK: Duration = Duration::from_secs(1);

/// Copy a server, a cluster or a snapshot file into a cluster, and compare what has arrived.
///
/// Clients may go on writing to the source. When they have stopped, the same command with --replace
/// copies the changes. The exit status is 0 only if the last comparison found nothing left to copy.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal import", version)]
struct Options {
    /// A server or any node of a cluster, as HOST:PORT or a local PORT, or a snapshot file.
    source: String,
    /// Any node of the cluster that gets the keys.
    target: Address,
    /// What becomes of databases above 0. Asked for if there are some that the cluster does not have.
    #[arg(long)]
    databases: Option<Databases>,
    /// Overwrite keys and function libraries that the cluster has already.
    #[arg(long, conflicts_with = "keep")]
    replace: bool,
    /// Leave keys and function libraries alone that the cluster has already.
    #[arg(long)]
    keep: bool,
    /// The password of the source, if it has another one.
    #[arg(long, value_name = "PASSWORD")]
    from_pass: Option<String>,
    /// The user of the source.
    #[arg(long, value_name = "NAME")]
    from_user: Option<String>,
    /// Connect to the source with TLS, too.
    #[arg(long, requires = "tls")]
    from_tls: bool,
    /// Where it is written down how far it has come [default: a file in ~/.local/state/shoal].
    #[arg(long, value_name = "FILE")]
    state: Option<PathBuf>,
    #[command(flatten)]
    login: Login,
}

/// Runs the import to its end.
pub fn main() -> ExitCode {
    terminal::run(run(terminal::options()))
}

async fn run(options: Options) -> Result<(), String> {
    let stopped = terminal::stop_signal()?;
    tokio::select! {
        result = import(&options) => result,
        () = stopped => Err("Stopped. The same command goes on from here".into()),
    }
}

async fn import(options: &Options) -> Result<(), String> {
    let access = options.login.prepare()?;
    let (user, password) = (options.from_user.clone(), options.from_pass.clone());
    let from = access.of_others(user, password, options.from_tls);
    let mut target = Target::open(access, options.target.clone()).await?;
    let mut source = Source::open(&options.source, from).await?;
    let usual = || {
        // A file is the same one from wherever it is named.
        let file = std::fs::canonicalize(&options.source).ok();
        let source = file.map_or(options.source.clone(), |file| file.display().to_string());
        Journal::usual_path(&source, &options.target.to_string())
    };
    let path = options.state.clone().unwrap_or_else(usual);
    let target_databases = target.databases().await?;
    let (mut journal, existing) =
        plan(options, &path, &source, &mut target, target_databases).await?;
    let databases = journal.rules.databases;
    if databases == Databases::Skip {
        source.keep_first();
    }
    let mut import = Import {
        target,
        target_databases,
        databases,
        existing,
        names: None,
        refused: Refusals::default(),
    };
    let evicted_before = source.evicted_keys();
    import.check_evictions().await?;
    if !matches!(journal.place, Some(Place::End | Place::Done)) {
        import.copy(&mut source, &mut journal).await?;
    }
    let libraries = import.copy_functions(&source, options).await?;
    let last = import.converge(&mut source).await?;
    journal.note(Place::Done)?;

    let evicted = source.evicted_keys().saturating_sub(evicted_before);
    if evicted > 0 {
        let evicted = HumanCount(evicted);
        say(&format!(
            "Warning: the source evicted {evicted} keys during the import"
        ));
    }
    import.refused.extend(libraries);
    let failures = import.failures(&last);
    if !failures.is_empty() {
        return Err(failures.join("\n"));
    }
    let (there, total) = (import.target.count().await?, source.key_count());
    if last.taken + last.shadowed == 0 && there > total {
        say(&format!(
            "The cluster has {} keys more than the source: they were deleted there meanwhile, or are new here",
            HumanCount(there - total)
        ));
    }
    say(
        "If clients have written to the source since, the same command with --replace copies what has changed",
    );
    Ok(())
}

/// The treatment of keys that the target has already.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Existing {
    Replace,
    Keep,
    /// They are kept, and the import fails if any of them differs from the source.
    Fail,
}

/// Decides whether the state file at `path` applies, and how existing keys are treated.
///
/// The command line overrules the state file. The file never permits overwriting, because clients
/// may have written to the target since it was saved.
async fn plan(
    options: &Options,
    path: &Path,
    source: &Source,
    target: &mut Target,
    target_databases: u32,
) -> Result<(Journal, Existing), String> {
    let (keys, databases) = (target.count().await?, source.databases());
    let earlier = Journal::read(path)?.filter(|journal| {
        let chosen = journal.rules.databases;
        (keys > 0 || journal.place != Some(Place::Done))
            && options.databases.is_none_or(|option| option == chosen)
            && check_fit(chosen, &databases, target_databases).is_ok()
    });
    let interrupted = earlier
        .as_ref()
        .filter(|journal| journal.place != Some(Place::Done));
    let existing = match interrupted {
        _ if options.keep => Existing::Keep,
        _ if options.replace || keys == 0 => Existing::Replace,
        Some(journal) if journal.rules.keep => Existing::Keep,
        Some(_) => Existing::Fail,
        None => {
            return Err(format!(
                "The cluster has {} keys already. --replace overwrites those that the source has, too; --keep leaves them \
                 as they are",
                HumanCount(keys)
            ));
        }
    };
    let keep = existing == Existing::Keep;
    let journal = match earlier {
        Some(mut journal) => {
            journal.rules.keep = keep;
            if keys == 0 {
                (journal.place, journal.copied) = (Some(Place::Start), 0);
            }
            journal
        }
        None => {
            let databases = choose(options.databases, &databases, target_databases)?;
            Journal::new(path, Rules { databases, keep })
        }
    };
    Ok((journal, existing))
}

/// Fails if `chosen` needs a database beyond the `there` databases of the target.
fn check_fit(chosen: Databases, databases: &[(u32, u64)], there: u32) -> Result<(), String> {
    match databases.iter().find(|(database, _)| *database >= there) {
        Some((database, _)) if chosen == Databases::Same => Err(format!(
            "The cluster has {there} databases, and the source has keys in database {database}. Start the nodes with \
             more `cluster-databases`, or choose another --databases"
        )),
        _ => Ok(()),
    }
}

/// What becomes of databases above 0, if the cluster has so many: what was said, or what the person at the terminal answers.
fn choose(
    said: Option<Databases>,
    databases: &[(u32, u64)],
    there: u32,
) -> Result<Databases, String> {
    let chosen = said.unwrap_or(Databases::Same);
    let fit = check_fit(chosen, databases, there);
    if said.is_some() || fit.is_ok() {
        return fit.map(|()| chosen);
    }
    let others: Vec<String> = databases
        .iter()
        .filter(|(database, _)| *database > 0)
        .map(|(database, keys)| format!("{} in database {database}", HumanCount(*keys)))
        .collect();
    let question = format!(
        "The cluster has databases up to {}, and the source has more keys: {}.\n  \
         merge   they keep their names; where two databases have the same one, the lower database counts\n  \
         prefix  key 'a' of database 3 is called 'db3:a'\n  \
         skip    only database 0 is copied",
        there - 1,
        others.join(", ")
    );
    if !stdin().is_terminal() {
        return Err(format!("{question}\nSay which with --databases"));
    }
    loop {
        say(&format!("{question}\nWhich one?"));
        let mut line = String::new();
        let read = stdin().lock().read_line(&mut line);
        if read.map_err(|error| error.to_string())? == 0 {
            return Err("No answer: nothing was copied".into());
        }
        if let Ok(chosen) = Databases::from_str(line.trim(), true) {
            return check_fit(chosen, databases, there).map(|()| chosen);
        }
    }
}

/// The keys and libraries that cannot be copied: their number, and the first few with the reason.
#[derive(Debug, Default)]
struct Refusals {
    count: usize,
    named: Vec<String>,
}

impl Refusals {
    fn extend(&mut self, refusals: impl IntoIterator<Item = String>) {
        for refusal in refusals {
            self.count += 1;
            if self.named.len() < NAMED {
                self.named.push(refusal);
            }
        }
    }

    fn report(&self) -> Option<String> {
        let (count, mut named) = (self.count, self.named.join("\n  "));
        if count > NAMED {
            named += &format!("\n  and {} more", count - NAMED);
        }
        (count > 0).then(|| format!("{count} could not be copied:\n  {named}"))
    }
}

/// The result of one pass over the source.
#[derive(Debug, Default)]
struct Tally {
    /// Keys written to the target.
    written: u64,
    /// Keys not written because the target has their name.
    taken: u64,
    /// Keys not written because a lower database of the source has their name.
    shadowed: u64,
    /// Whether slots of the source changed their primary during the pass.
    resharded: bool,
}

/// A running import.
struct Import {
    target: Target,
    /// The number of databases in the target.
    target_databases: u32,
    databases: Databases,
    existing: Existing,
    /// Present if several databases are merged.
    names: Option<MergedNames>,
    refused: Refusals,
}

impl Import {
    /// Copies everything from the place of the journal on.
    async fn copy(&mut self, source: &mut Source, journal: &mut Journal) -> Result<(), String> {
        let bar = self.begin_pass("copying", source)?;
        match journal.place.clone() {
            Some(place) if source.go_to(&place) => {
                let copied = HumanCount(journal.copied);
                bar.suspend(|| {
                    say(&format!(
                        "Going on after {copied} keys that were copied before"
                    ))
                });
            }
            Some(_) => {
                bar.suspend(|| say("The source was started again or has changed: copying anew"));
                journal.copied = 0;
            }
            // Saved before the first write, so that any interruption can be resumed.
            None => journal.note(Place::Start)?,
        }
        let (began, before) = (Instant::now(), journal.copied);
        let (mut tally, mut checked) = (Tally::default(), began);
        bar.set_position(before);
        let mut batch = source.next().await?;
        while let Some(Batch {
            entries,
            read,
            place,
            ..
        }) = batch
        {
            self.record_names(&entries);
            // The next keys are read while these are written.
            let (next, stored) = tokio::join!(source.next(), self.store(entries, &mut tally));
            stored?;
            journal.copied = before + tally.written;
            journal.note(place)?;
            bar.inc(read);
            if checked.elapsed() >= EVICTION_CHECK {
                self.check_evictions().await?;
                checked = Instant::now();
            }
            batch = next?;
        }
        journal.note(Place::End)?;
        bar.finish_and_clear();
        self.check_evictions().await?;
        say(&speed("copied", tally.written, began.elapsed()));
        Ok(())
    }

    /// Adapts to the databases that the source has now, and returns a progress bar.
    fn begin_pass(&mut self, what: &'static str, source: &Source) -> Result<ProgressBar, String> {
        let databases = source.databases();
        check_fit(self.databases, &databases, self.target_databases)?;
        if self.databases == Databases::Merge && databases.len() > 1 {
            self.names.get_or_insert_default();
        }
        Ok(bar(what, source.key_count()))
    }

    fn record_names(&mut self, entries: &[Entry]) {
        if let Some(names) = &mut self.names {
            names.record(entries);
        }
    }

    /// Fails if the target has evicted keys since the last check.
    async fn check_evictions(&mut self) -> Result<(), String> {
        match self.target.newly_evicted().await? {
            0 => Ok(()),
            evicted => Err(format!(
                "The cluster evicted {} keys during the import, so the copy is incomplete. Raise its maxmemory, then \
                 run the same command again",
                HumanCount(evicted)
            )),
        }
    }

    /// Writes keys into the target.
    async fn store(&mut self, mut entries: Vec<Entry>, tally: &mut Tally) -> Result<(), String> {
        if let Some(names) = &self.names {
            let before = entries.len();
            entries.retain(|entry| !names.is_shadowed(entry));
            tally.shadowed += (before - entries.len()) as u64;
        }
        // Redis and Valkey encode hash field TTLs differently, and one cluster may contain both.
        // Shoal reads either encoding.
        let mut for_valkey = Vec::new();
        for (entry, error) in self.restore(entries, tally).await? {
            let version = Family::Valkey.version_with_timed_fields();
            let converted = dump::family(&entry.payload)
                .and_then(|_| dump::for_version(&entry.payload, version).ok())
                .map(|payload| payload.into_owned().into());
            match converted {
                Some(payload) => for_valkey.push(Entry { payload, ..entry }),
                None => self
                    .refused
                    .extend([refusal(entry.database, &entry.key, &error)]),
            }
        }
        for (entry, error) in self.restore(for_valkey, tally).await? {
            let why = format!("{error} (hash field TTLs need Redis 7.4, Valkey 9 or Shoal)");
            self.refused
                .extend([refusal(entry.database, &entry.key, &why)]);
        }
        Ok(())
    }

    /// Sends RESTORE for each entry that has not expired. Returns the rejected ones with the error.
    async fn restore(
        &mut self,
        entries: Vec<Entry>,
        tally: &mut Tally,
    ) -> Result<Vec<(Entry, String)>, String> {
        let alive = entries.into_iter().filter_map(|entry| {
            let left = entry.time_to_live()?;
            Some((entry, left.to_string()))
        });
        let (entries, lefts): (Vec<Entry>, Vec<String>) = alive.unzip();
        let count = if self.existing == Existing::Replace {
            5
        } else {
            4
        };
        let write = |index: usize, key: &[u8], out: &mut Vec<u8>| {
            if let (Some(entry), Some(left)) = (entries.get(index), lefts.get(index)) {
                let words: [&[u8]; 5] =
                    [b"RESTORE", key, left.as_bytes(), &entry.payload, b"REPLACE"];
                write_command(out, words.get(..count).unwrap_or_default());
            }
        };
        let replies = self.ask(&entries, 1, write).await?;
        let mut rejected = Vec::new();
        for (entry, reply) in entries.into_iter().zip(replies) {
            let error = reply.iter().find_map(Frame::as_error);
            match error.map(String::from_utf8_lossy) {
                None => tally.written += 1,
                Some(error) if error.starts_with("BUSYKEY") => tally.taken += 1,
                Some(error) if error.starts_with("OOM") => {
                    return Err(format!("The cluster is full: {error}"));
                }
                Some(error) => rejected.push((entry, error.into_owned())),
            }
        }
        Ok(rejected)
    }

    /// Sends the `width` commands that `write` produces for each entry's index and target name.
    /// Returns their replies per entry, after the reply to SELECT if that is needed.
    async fn ask(
        &mut self,
        entries: &[Entry],
        width: usize,
        write: impl Fn(usize, &[u8], &mut Vec<u8>),
    ) -> Result<Vec<Vec<Frame>>, String> {
        let names: Vec<_> = entries
            .iter()
            .map(|entry| self.databases.name(entry))
            .collect();
        let keys: Vec<&[u8]> = names.iter().map(|name| &**name).collect();
        let selects = self.databases == Databases::Same && self.target_databases > 1;
        let write = |index: usize, out: &mut Vec<u8>| {
            let (Some(entry), Some(key)) = (entries.get(index), keys.get(index)) else {
                return;
            };
            if selects {
                write_command(out, &[b"SELECT", entry.database.to_string().as_bytes()]);
            }
            write(index, key, out);
        };
        self.target
            .ask(&keys, width + usize::from(selects), write)
            .await
    }

    /// Copies the function libraries. Returns a description of each one that could not be copied.
    async fn copy_functions(
        &mut self,
        source: &Source,
        options: &Options,
    ) -> Result<Vec<String>, String> {
        let libraries = match source.functions().await {
            Ok(libraries) => libraries,
            Err(error) => return Ok(vec![format!("the function libraries: {error}")]),
        };
        let outcome = functions::copy(&mut self.target, libraries, options.replace).await?;
        if outcome.copied > 0 {
            say(&format!("{} libraries of functions copied", outcome.copied));
        }
        let mut errors = outcome.refused;
        for error in &mut errors {
            if error.starts_with("ERR Function ") && error.ends_with("already exists") {
                error.push_str(
                    " in another library of the cluster; remove that library with FUNCTION DELETE \
                     on every primary, and run the command again",
                );
            }
        }
        for error in outcome.taken {
            if self.existing == Existing::Keep {
                say(&format!(
                    "A function library of the cluster is kept: {error}"
                ));
            } else {
                errors.push(format!("{error} with other code; use --replace or --keep"));
            }
        }
        let described = errors
            .iter()
            .map(|error| format!("a library of functions: {error}"));
        Ok(described.collect())
    }

    /// Compares until a pass finds nothing to copy, at most [`ROUNDS`] times. Returns the last pass.
    async fn converge(&mut self, source: &mut Source) -> Result<Tally, String> {
        let only_first = self.databases == Databases::Skip;
        source.rewind(only_first).await?;
        let mut tally = Tally::default();
        for _ in 0..ROUNDS {
            tally = self.compare(source).await?;
            self.check_evictions().await?;
            tally.resharded = !source.rewind(only_first).await?;
            if tally.written == 0 && !tally.resharded {
                break;
            }
        }
        Ok(tally)
    }

    /// Returns the reasons why the copy is incomplete after the comparison `last`.
    fn failures(&self, last: &Tally) -> Vec<String> {
        let mut failures: Vec<String> = self.refused.report().into_iter().collect();
        if last.written > 0 {
            failures.push(format!(
                "{} keys still differed after {ROUNDS} comparisons. Stop the clients that write to the source or the \
                 cluster, then run the same command with --replace",
                HumanCount(last.written)
            ));
        }
        if last.resharded {
            failures.push(
                "Slots of the source moved during the last comparison. Run the same command with --replace".into(),
            );
        }
        if self.existing == Existing::Fail && last.taken > 0 {
            failures.push(format!(
                "{} keys differ between the source and the cluster since the import was interrupted. --replace \
                 overwrites them; --keep leaves them as they are",
                HumanCount(last.taken)
            ));
        }
        failures
    }

    /// Reads both sides, and copies the keys that differ.
    async fn compare(&mut self, source: &mut Source) -> Result<Tally, String> {
        let (began, mut equal, mut tally) = (Instant::now(), 0, Tally::default());
        // This pass meets every refused key again.
        self.refused = Refusals::default();
        let bar = self.begin_pass("comparing", source)?;
        let budget = self.target.budget().await?;
        let mut batch = source.next().await?;
        while let Some(current) = batch {
            self.record_names(&current.entries);
            let (next, differing) =
                tokio::join!(source.next(), self.differing(&current.entries, budget));
            let differing = differing?;
            equal += (current.entries.len() - differing.len()) as u64;
            self.store(differing, &mut tally).await?;
            self.refused.extend(current.refused);
            bar.inc(current.read);
            batch = next?;
        }
        bar.finish_and_clear();
        say(&speed("compared and equal", equal, began.elapsed()));
        if tally.written > 0 {
            say(&format!(
                "{} had changed, and were copied again",
                HumanCount(tally.written)
            ));
        }
        if tally.taken + tally.shadowed > 0 {
            say(&format!(
                "{} have another value in the cluster, which stays: their name was taken",
                HumanCount(tally.taken + tally.shadowed)
            ));
        }
        Ok(tally)
    }

    /// Returns the entries that the target lacks or has with another value or TTL.
    async fn differing(
        &mut self,
        mut entries: &[Entry],
        budget: Budget,
    ) -> Result<Vec<Entry>, String> {
        // The target's values may be much larger than those of the source.
        let mut sizes = vec![0; entries.len()];
        if budget.free.is_some() {
            let replies = self
                .ask(entries, 1, |_, key, out| Budget::measure(key, out))
                .await?;
            sizes = replies
                .iter()
                .map(|reply| budget.size_in(reply.last()))
                .collect();
        }
        let write = |_: usize, key: &[u8], out: &mut Vec<u8>| {
            write_command(out, &[b"PTTL", key]);
            write_command(out, &[b"DUMP", key]);
        };
        let mut differing = Vec::new();
        while !entries.is_empty() {
            let count = budget.fitting(sizes.iter().copied());
            sizes.drain(..count);
            let pipeline = entries.split_off(..count).unwrap_or_default();
            let replies = self.ask(pipeline, 2, write).await?;
            let pairs = pipeline.iter().zip(&replies);
            let found = pairs.filter(|(entry, reply)| !is_there(entry, reply));
            differing.extend(found.map(|(entry, _)| entry.clone()));
        }
        Ok(differing)
    }
}

/// Returns whether the target has this entry, judging by its replies to PTTL and DUMP.
fn is_there(entry: &Entry, reply: &[Frame]) -> bool {
    let Some(left) = entry.time_to_live() else {
        return true;
    };
    match reply {
        _ if reply.iter().any(|frame| frame.as_error().is_some()) => false,
        [.., Frame::Integer(there), Frame::Bulk(payload)] => {
            let in_time = match (*there, left) {
                (-1, 0) => true,
                (-1, _) | (_, 0) => false,
                (there, left) => (there - left).abs() < LATE,
            };
            in_time && is_same(&entry.payload, payload)
        }
        // The key is missing, which is correct if it or all of its fields are about to expire.
        _ => {
            let no_fields_left = || {
                let value = dump::read(&entry.payload, &Limits::default());
                value.is_ok_and(|value| lasting(value, now_ms() + LATE).is_empty_aggregate())
            };
            (1..LATE).contains(&left)
                || (dump::family(&entry.payload).is_some() && no_fields_left())
        }
    }
}

fn is_same(one: &[u8], other: &[u8]) -> bool {
    if one == other {
        return true;
    }
    let until = now_ms() + LATE;
    let read = |payload| dump::read(payload, &Limits::default()).map(|value| lasting(value, until));
    matches!((read(one), read(other)), (Ok(one), Ok(other)) if one.holds_same(&other))
}

/// Removes the hash fields that expire by `until`: a server may or may not have deleted them yet.
fn lasting(mut value: Value, until: i64) -> Value {
    if let Value::TimedHash(fields) = &mut value {
        fields.retain(|TimedField { expire_at, .. }| expire_at.is_none_or(|at| at > until));
    }
    value
}

fn bar(what: &'static str, total: u64) -> ProgressBar {
    let bar = ProgressBar::new(total).with_message(what);
    let template = "{msg} {wide_bar} {human_pos} of {human_len} keys, {rate} a second, {eta} left";
    match ProgressStyle::with_template(template) {
        Ok(style) => bar.with_style(style.with_key("rate", write_rate)),
        Err(_) => bar,
    }
}

fn write_rate(state: &ProgressState, out: &mut dyn std::fmt::Write) {
    // Writing into a string does not fail.
    let _ = write!(out, "{}", HumanCount(state.per_sec() as u64));
}

/// `200,000 keys copied in 2.5 s, 80,000 a second`
fn speed(what: &str, keys: u64, took: Duration) -> String {
    let seconds = took.as_secs_f64();
    let rate = (keys as f64 / seconds.max(1e-3)) as u64;
    let (keys, rate) = (HumanCount(keys), HumanCount(rate));
    format!("{keys} keys {what} in {seconds:.1} s, {rate} a second")
}
