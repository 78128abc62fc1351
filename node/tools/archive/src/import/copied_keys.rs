//! The file that lists the keys that an import has copied.

use std::rc::Rc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;

use super::storage::{Lines, Storage, missing};
use crate::origin::Origin;
use crate::writer::Entry;

const FILE: &str = ".keys";
const NEW_FILE: &str = ".keys.new";

/// The list. The first line names the source and the target. Each
/// later line has a source database, a key in Base64, and a period that marks the line as complete.
/// Each run also adds a line with its [`Origin`].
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
        if first_line.transpose()?.is_none_or(|line| line != header) || is_first {
            storage.create(FILE, header.as_bytes())?;
        }
        Ok(Self {
            storage: storage.clone(),
            suffix: FILE,
            header: header.into(),
        })
    }

    /// Returns an empty list, which takes the place of this one in [`Self::commit`].
    pub(super) fn successor(&self) -> Result<Self, String> {
        self.storage.create(NEW_FILE, self.header.as_bytes())?;
        Ok(Self {
            storage: self.storage.clone(),
            suffix: NEW_FILE,
            header: self.header.clone(),
        })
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
        let mut text = String::new();
        // The line break comes first, so that it ends a line that a killed run left incomplete.
        for Entry { database, key, .. } in entries {
            text.extend(["\n", itoa::Buffer::new().format(*database), " "]);
            STANDARD.encode_string(key, &mut text);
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

    pub(super) fn has_lost_origin(&self, now: &Origin) -> Result<bool, String> {
        for line in self.lines()? {
            if Origin::parse(&line?).is_some_and(|origin| origin.is_lost(now)) {
                return Ok(self.read()?.next().is_some());
            }
        }
        Ok(false)
    }

    /// Returns the listed keys as entries without values.
    pub(super) fn read(
        &self,
    ) -> Result<impl Iterator<Item = Result<Entry, String>> + use<>, String> {
        Ok(self
            .lines()?
            .filter_map(|line| line.map(|line| parse(&line)).transpose()))
    }

    /// Returns the lines after the header.
    fn lines(&self) -> Result<Lines, String> {
        let lines = Lines::open(&self.storage, self.suffix)?;
        let mut lines = lines.ok_or_else(|| missing(&*self.storage, self.suffix))?;
        lines.next().transpose()?;
        Ok(lines)
    }
}

fn parse(line: &str) -> Option<Entry> {
    let (database, key) = line.strip_suffix('.')?.split_once(' ')?;
    Some(Entry {
        database: database.parse().ok()?,
        key: STANDARD.decode(key).ok()?.into(),
        payload: Bytes::new(),
        expires: None,
    })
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
            let entries = list.read().unwrap().map(Result::unwrap);
            Vec::from_iter(entries.map(|entry| (entry.database, entry.key)))
        };
        let entry = parse("3 YQpi.").unwrap();
        open("old").append([&entry].into_iter()).unwrap();
        storage.append(FILE, b"\n0 YQpi").unwrap();
        let list = open("old");
        list.append([&entry; 9].into_iter()).unwrap();
        assert_eq!(names(&list), vec![(3, Bytes::from("a\nb")); 10]);
        assert_eq!(names(&open("other")), []);
    }
}
