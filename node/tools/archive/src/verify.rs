//! Reads every kept object of an archive, compares its replay with its later snapshots, and replays
//! its newest state, without a cluster.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use shoal_commands::Catalog;
use shoal_keyspace::Extensions;
use shoal_slots::Address;

use crate::archive::{Archive, READ_AHEAD};
use crate::command::Effect;
use crate::error::{Error, Result};
use crate::event::Event;
use crate::format::{Index, Records, Series, Snapshot, index_name, open};
use crate::io::{Io, Job};
use crate::renewals::Renewals;
use crate::restore::{Evaluator, RestoreConfig};
use crate::store::Store;

/// The number of faults after which no further objects are read.
const FAULTS_MAX: usize = 100;

pub(crate) async fn run(io: Io, extensions: Extensions) -> Result<()> {
    let archive = Archive::new(Store::new(&io));
    let (head, newest) = archive.readable_head().await?;
    let mut verifier = Verifier {
        io: &io,
        archive: &archive,
        catalog: extensions.catalog(),
        first: head.first,
        seen: BTreeSet::new(),
        reads: VecDeque::new(),
        renewals: Renewals::default(),
        faults: Vec::new(),
    };
    verifier.read_all(&head, newest).await?;
    // An evaluation connects to no node.
    let mut config = RestoreConfig::new(Address::new("", 0));
    config.extensions = extensions;
    verifier.compare_renewals(&config).await?;
    let replayed = replay_newest(&io, &archive, &config).await;
    verifier.faults.into_iter().next().map_or(replayed, Err)
}

async fn replay_newest(io: &Io, archive: &Archive, config: &RestoreConfig) -> Result<()> {
    let (head, newest) = archive.readable_head().await?;
    if newest > head.number {
        return Err(archive.loss_of(newest).await);
    }
    let cut = &head.latest;
    let time = cut.time().ok_or(Error::Gap(cut.missing()))?;
    let mut evaluator = Evaluator::new(io, archive, config, time);
    for part in &cut.parts {
        evaluator.add_part(part).await?;
    }
    evaluator.plan.libraries = archive.libraries_at(cut).await?.0.len();
    io.emit(Event::Plan(evaluator.plan));
    Ok(())
}

struct Verifier<'a> {
    io: &'a Io,
    archive: &'a Archive,
    catalog: Catalog,
    /// The first index that pruning has kept.
    first: u64,
    /// The IDs of the snapshots and libraries so far, to which many indexes refer.
    seen: BTreeSet<u64>,
    reads: VecDeque<Read>,
    renewals: Renewals,
    faults: Vec<Error>,
}

struct Read {
    name: String,
    index: u64,
    /// Whether the segment has writes for times that are listed as restorable.
    must_replay: bool,
    data: Job<Result<Bytes>>,
}

impl Verifier<'_> {
    async fn read_all(&mut self, head: &Index, newest: u64) -> Result<()> {
        let oldest = self.archive.oldest(head).await?;
        if oldest > head.first {
            self.report(oldest - 1, Error::Missing(index_name(oldest - 1)))
                .await?;
        }
        let mut indexes = self.archive.indexes(oldest..newest + 1);
        while self.faults.len() < FAULTS_MAX
            && let Some((number, index)) = indexes.next().await
        {
            match index {
                Ok(index) if index.archive == head.archive => self.read_segments(&index).await?,
                Ok(_) => {
                    self.report(number, Error::Damaged(index_name(number)))
                        .await?
                }
                Err(error) => self.report(number, error).await?,
            }
            self.io
                .progress("Checking the objects", number - oldest, newest - oldest);
        }
        self.drain(0).await
    }

    async fn compare_renewals(&mut self, config: &RestoreConfig) -> Result<()> {
        let mut equal = 0;
        for renewal in core::mem::take(&mut self.renewals.found) {
            let start = renewal.previous.keys.index;
            if start < self.first || self.faults.len() >= FAULTS_MAX {
                continue;
            }
            match renewal.compare(self.io, self.archive, config).await {
                Ok(()) => equal += 1,
                Err(error) => {
                    Store::clear_scratch(self.io).await?;
                    self.report(start, error).await?;
                }
            }
        }
        if equal > 0 {
            let text = "Snapshots that equal the replay of the earlier writes";
            self.io.notice(format!("{text}: {equal}"));
        }
        Ok(())
    }

    async fn read_empty_starts(&self, snapshot: &Snapshot) -> Result<()> {
        self.archive.empty_start(snapshot).await?;
        let mut time = 0;
        while let Some(next) = self.archive.imported_empty_start(snapshot, time).await?
            && next > time
        {
            time = next;
        }
        Ok(())
    }

    async fn read_segments(&mut self, index: &Index) -> Result<()> {
        self.renewals.add(index);
        let of_points = index.points.iter().map(|it| (it.snapshot, it.libraries));
        let of_tracks = index.tracks.iter().map(|it| (it.snapshot, it.libraries));
        for (snapshot, libraries) in of_points.chain(of_tracks) {
            if !self.seen.contains(&snapshot.keys.id)
                && let Err(error) = self.read_empty_starts(&snapshot).await
            {
                self.report(snapshot.keys.index, error).await?;
            }
            for series in libraries.into_iter().chain([snapshot.keys]) {
                if self.seen.insert(series.id) {
                    self.read(series, false).await?;
                }
            }
        }
        for state in &index.tracks {
            self.read(state.writes, !state.snapshot.is_broken()).await?;
        }
        Ok(())
    }

    async fn read(&mut self, series: Series, must_replay: bool) -> Result<()> {
        for name in series.names() {
            if series.index < self.first || self.faults.len() >= FAULTS_MAX {
                break;
            }
            let data = Job::start(self.archive.store.clone().get(name.clone()));
            self.reads.push_back(Read {
                name,
                index: series.index,
                must_replay,
                data,
            });
            self.drain(READ_AHEAD).await?;
        }
        Ok(())
    }

    /// Checks the requested segments until at most `left` remain.
    async fn drain(&mut self, left: usize) -> Result<()> {
        while self.reads.len() > left
            && let Some(read) = self.reads.pop_front()
        {
            let checked = read.data.join().await.and_then(|data| {
                let content = open(&read.name, &data)?;
                let mut records = Records::new(&read.name, &content);
                while read.must_replay
                    && let Some(record) = records.next()?
                {
                    Effect::of(&self.catalog, record.args)?;
                }
                Ok(())
            });
            if let Err(error) = checked {
                self.report(read.index, error).await?;
            }
        }
        Ok(())
    }

    /// Reports the fault of an object with the index number `index`, unless it has been pruned.
    async fn report(&mut self, index: u64, error: Error) -> Result<()> {
        match error {
            Error::Missing(_) if index >= self.first => {
                self.first = self.archive.readable_head().await?.0.first
            }
            Error::Missing(_) | Error::Damaged(_) | Error::Replay(_) => {}
            _ => return Err(error),
        }
        if index >= self.first && !self.faults.contains(&error) {
            self.io.notice(error.to_string());
            self.faults.push(error);
        }
        Ok(())
    }
}
