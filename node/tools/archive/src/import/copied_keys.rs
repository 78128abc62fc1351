//! The files that list the keys that an import has copied.

use std::rc::Rc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;

use super::storage::{Lines, Storage, missing};
use crate::origin::Origin;
use crate::writer::Entry;

/// The number of keys that are read at a time.
const BATCH_LEN: usize = 1000;
const FILE: &str = ".keys";
const NEW_FILE: &str = ".keys.new";
/// The keys of a write whose outcome is unknown.
const PENDING_FILE: &str = ".keys.pending";
/// The keys that the current run is about to remove.
const DUE_FILE: &str = ".keys.due";

/// One line of a list.
pub(super) struct Listed {
    /// The key, without its value.
    pub(super) entry: Entry,
    /// The checksum of the copy, if a run has begun to remove it. A key with another value is a
    /// client's.
    pub(super) removed: Option<u64>,
}

/// A list. The first line names the source and the target. Each later line has a source database, a
/// key in Base64, an optional [checksum](Listed::removed), and a period that marks the line as
/// complete. Each run also adds a line with its [`Origin`].
#[derive(Clone)]
pub(super) struct CopiedKeys {
    storage: Rc<dyn Storage>,
    suffix: &'static str,
    header: String,
}

impl CopiedKeys {
    /// Opens the list. Starts an empty one if `is_first` is set, or if it has another `header`.
    pub(super) fn open(
        storage: &Rc<dyn Storage>,
        header: &str,
        is_first: bool,
    ) -> Result<Self, String> {
        let first_line = Lines::open(storage, FILE)?.and_then(|mut lines| lines.next());
        let list = Self {
            storage: storage.clone(),
            suffix: FILE,
            header: header.into(),
        };
        let is_new = first_line.transpose()?.is_none_or(|line| line != header) || is_first;
        if is_new || Lines::open(storage, PENDING_FILE)?.is_none() {
            list.pending().clear()?;
        }
        if is_new {
            list.clear()?;
        }
        Ok(list)
    }

    /// Returns an empty list, which takes the place of this one in [`Self::commit`].
    pub(super) fn successor(&self) -> Result<Self, String> {
        let list = self.neighbor(NEW_FILE);
        list.clear().map(|()| list)
    }

    /// Returns the list of the keys that may have been written, and are not in this list yet.
    pub(super) fn pending(&self) -> Self {
        self.neighbor(PENDING_FILE)
    }

    /// Returns the list of the keys that are about to be removed.
    pub(super) fn due(&self) -> Self {
        self.neighbor(DUE_FILE)
    }

    fn neighbor(&self, suffix: &'static str) -> Self {
        Self {
            suffix,
            ..self.clone()
        }
    }

    pub(super) fn clear(&self) -> Result<(), String> {
        self.storage.create(self.suffix, self.header.as_bytes())
    }

    pub(super) fn commit(self) -> Result<(), String> {
        self.storage.rename(self.suffix, FILE)
    }

    pub(super) fn path(&self) -> String {
        self.storage.path(self.suffix)
    }

    pub(super) fn append<'a>(
        &self,
        entries: impl Iterator<Item = &'a Entry>,
    ) -> Result<(), String> {
        self.append_removed(entries.map(|entry| (entry, None)))
    }

    /// Like [`Self::append`], with the value of [`Listed::removed`] for each key.
    pub(super) fn append_removed<'a>(
        &self,
        entries: impl Iterator<Item = (&'a Entry, Option<u64>)>,
    ) -> Result<(), String> {
        let mut text = String::new();
        // The line break comes first, so that it ends a line that a killed run left incomplete.
        for (Entry { database, key, .. }, removed) in entries {
            text.extend(["\n", itoa::Buffer::new().format(*database), " "]);
            STANDARD.encode_string(key, &mut text);
            if let Some(checksum) = removed {
                text.extend([" ", itoa::Buffer::new().format(checksum)]);
            }
            text.push('.');
        }
        match text.is_empty() {
            true => Ok(()),
            false => self.storage.append(self.suffix, text.as_bytes()),
        }
    }

    pub(super) fn add_origin(&self, origin: &Origin) -> Result<(), String> {
        let line = format!("\n{}", origin.line());
        self.storage.append(self.suffix, line.as_bytes())
    }

    /// Returns the state of the source at each run that has added keys.
    pub(super) fn origins(&self) -> Result<Vec<Origin>, String> {
        let parse = |line: Result<String, _>| line.map(|line| Origin::parse(&line)).transpose();
        self.lines()?.filter_map(parse).collect()
    }

    pub(super) fn read(&self) -> Result<Batches, String> {
        self.lines().map(Batches)
    }

    /// Replaces this list with one that lacks the removed keys.
    pub(super) fn forget_removed(&self) -> Result<(), String> {
        let rest = self.successor()?;
        for origin in self.origins()? {
            rest.add_origin(&origin)?;
        }
        for batch in self.read()? {
            let batch = batch?;
            let remaining = batch.iter().filter(|listed| listed.removed.is_none());
            rest.append(remaining.map(|listed| &listed.entry))?;
        }
        rest.commit()
    }

    /// Returns the lines after the header.
    fn lines(&self) -> Result<Lines, String> {
        let lines = Lines::open(&self.storage, self.suffix)?;
        let mut lines = lines.ok_or_else(|| missing(&*self.storage, self.suffix))?;
        lines.next().transpose()?;
        Ok(lines)
    }
}

/// The keys of a list, in groups of at most [`BATCH_LEN`].
pub(super) struct Batches(Lines);

impl Iterator for Batches {
    type Item = Result<Vec<Listed>, String>;

    fn next(&mut self) -> Option<Self::Item> {
        let Self(lines) = self;
        let keys = lines.filter_map(|line| line.map(|line| parse(&line)).transpose());
        let batch: Self::Item = keys.take(BATCH_LEN).collect();
        (!batch.as_ref().is_ok_and(Vec::is_empty)).then_some(batch)
    }
}

fn parse(line: &str) -> Option<Listed> {
    let mut words = line.strip_suffix('.')?.split(' ');
    let entry = Entry {
        database: words.next()?.parse().ok()?,
        key: STANDARD.decode(words.next()?).ok()?.into(),
        payload: Bytes::new(),
        expires: None,
    };
    let removed = words.next().map(str::parse).transpose().ok()?;
    Some(Listed { entry, removed })
}

#[cfg(test)]
mod tests {
    use super::super::MemoryStorage;
    use super::*;

    #[test]
    fn list_survives_an_incomplete_line_and_is_not_used_for_another_source() {
        let storage: Rc<dyn Storage> = Rc::new(MemoryStorage::default());
        let open = |header| CopiedKeys::open(&storage, header, false).unwrap();
        let names = |list: &CopiedKeys| {
            let entries = list.read().unwrap().flat_map(Result::unwrap);
            Vec::from_iter(entries.map(|Listed { entry, .. }| (entry.database, entry.key)))
        };
        let entry = parse("3 YQpi.").unwrap().entry;
        open("old").append([&entry].into_iter()).unwrap();
        storage.append(FILE, b"\n0 YQpi").unwrap();
        let list = open("old");
        list.append([&entry; 9].into_iter()).unwrap();
        assert_eq!(names(&list), vec![(3, Bytes::from("a\nb")); 10]);
        assert_eq!(names(&open("other")), []);
    }
}
