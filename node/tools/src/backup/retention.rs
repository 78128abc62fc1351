//! `shoal backup --keep`: the names of the backups in a directory, and the deletion of old ones.
//!
//! A run deletes only backups whose names sort before its own, so the newest backup survives any
//! number of concurrent runs, even without locks. A local file is accessed relative to an open
//! directory, and links are not followed.

use std::collections::BTreeMap;
use std::fs::{File, TryLockError};
use std::io;
use std::num::NonZeroUsize;

use jiff::Timestamp;
use jiff::civil::DateTime;
use rustix::fs::{AtFlags, FileType, Mode, OFlags, openat, renameat, statat, unlinkat};
use rustix::io::Errno;
use shoal_platform::error_text;

use super::loss;
use super::manifest::{FILE_NAME, LEN_MAX, Manifest, Origin, RECEIPT_NAME, is_plain_name};
use crate::store::{PARTIAL, Prefix, Store};

/// The format of a backup's name, which sorts by time.
const NAME_FORMAT: &str = "%Y-%m-%dT%H-%M-%S%.6fZ";
/// The name of the manifest while its backup is being deleted. The backup is then no longer complete,
/// and a later run can finish the deletion.
const DELETING: &str = "manifest.json.deleting";
/// The name of the file that marks the last backup before a loss of data. The backups that showed the
/// loss are deleted in their turn, so a later run could not detect it again.
const BEFORE_LOSS: &str = "before-loss.txt";
const BEFORE_LOSS_TEXT: &str =
    "The source lost data after this backup, so 'shoal backup --keep' does not delete it.\n";

/// The treatment of an earlier backup that [`prune`] reports.
pub(super) enum Outcome {
    Deleted,
    KeptBeforeLoss,
}

/// Returns the name of a backup that begins at `time`.
pub(super) fn name(time: Timestamp) -> String {
    time.strftime(NAME_FORMAT).to_string()
}

pub(super) fn is_name(text: &str) -> bool {
    let time = DateTime::strptime(NAME_FORMAT, text);
    time.is_ok_and(|time| time.strftime(NAME_FORMAT).to_string() == text)
}

/// Returns the names of the backups in `parent`, complete or not, in the order of time.
pub(super) fn names(parent: &Store) -> io::Result<Vec<String>> {
    let mut names = match parent {
        Store::Directory(directory) => match directory.0.read_dir() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            entries => entries?
                .map(|it| Ok(it?.file_name().display().to_string()))
                .collect::<io::Result<_>>()?,
        },
        Store::S3(prefix) => prefix.children()?,
    };
    names.retain(|name| is_name(name));
    names.sort_unstable();
    Ok(names)
}

/// Returns the newest backup in `parent` that has a valid manifest.
pub(crate) fn newest(parent: &Store) -> Option<Store> {
    let mut dirs = names(parent).ok()?.into_iter().map(|it| parent.join(&it));
    dirs.rfind(|dir| Manifest::read(dir).is_ok())
}

/// Returns the complete backups in `parent` that began before the backup `name`, oldest first.
pub(super) fn complete_before(parent: &Store, name: &str) -> io::Result<Vec<(String, Backup)>> {
    let mut names = names(parent)?;
    names.retain(|earlier| earlier.as_str() < name);
    let mut backups = Vec::new();
    if !names.is_empty() {
        let opened = Parent::open(parent)?;
        for name in names {
            let backup = opened
                .find(&name)?
                .filter(|backup| !backup.is_being_deleted);
            backups.extend(backup.map(|backup| (name, backup)));
        }
    }
    Ok(backups)
}

/// Deletes the backups in `parent` that have the origin of the complete backup `newest`, so that it
/// and `keep - 1` earlier ones remain. The last backup before each loss of data also remains, and so
/// does the newest backup with keys, because a source may have been flushed by mistake.
pub(super) fn prune(
    parent: &Store,
    newest: &str,
    manifest: &Manifest,
    keep: NonZeroUsize,
    report: impl Fn(&Store, Outcome),
) -> Result<(), String> {
    let Some(origin) = &manifest.origin else {
        return Ok(());
    };
    let listed = Parent::open(parent).and_then(|opened| {
        // The new directory must survive a power loss before an old one is deleted.
        if let Parent::Directory(dir) = &opened {
            dir.sync_all()?;
        }
        Ok((opened, names(parent)?))
    });
    let (opened, mut names) =
        listed.map_err(|error| format!("{parent}: {}", error_text(&error)))?;
    names.retain(|name| name.as_str() < newest);

    // Every loss is marked before the first deletion, which may remove its evidence.
    let mut surplus = Vec::new();
    let mut successor = None;
    let mut newer_count = 1;
    let mut are_all_empty = manifest.empty;
    for name in names.iter().rev() {
        let failed = |error| parent.describe(name, &error);
        let found = opened.find(name).map_err(failed)?;
        let Some(backup) = found.filter(|backup| backup.manifest.has_origin(origin)) else {
            continue;
        };
        if backup.is_being_deleted {
            surplus.push(name);
            continue;
        }
        let is_newest_with_keys = are_all_empty && !backup.manifest.empty;
        let newer = successor.as_ref().unwrap_or(manifest);
        let dir = parent.join(name);
        if backup.is_before_loss {
            report(&dir, Outcome::KeptBeforeLoss);
        } else if loss::is_between(&backup.manifest, newer) {
            let marked = dir.put_new(BEFORE_LOSS, BEFORE_LOSS_TEXT.as_bytes());
            marked.map_err(failed)?;
            report(&dir, Outcome::KeptBeforeLoss);
        } else if newer_count >= keep.get() && !is_newest_with_keys {
            surplus.push(name);
        }
        if backup.manifest.is_trusted() {
            newer_count += 1;
            are_all_empty &= backup.manifest.empty;
            successor = Some(backup.manifest);
        }
    }

    let mut result = Ok(());
    // The oldest goes first, so that an interruption leaves no gap that would look like a loss.
    for name in surplus.into_iter().rev() {
        match opened.delete(name, origin) {
            Ok(true) => report(&parent.join(name), Outcome::Deleted),
            Ok(false) => {}
            Err(error) => result = Err(parent.describe(name, &error)),
        }
    }
    result
}

/// Returns the remains of the killed runs in `parent` that began before the backup `newest`. On S3,
/// which has no locks, these include the runs that are still writing.
///
/// They are never deleted, because their source is unknown without a manifest.
pub(super) fn interrupted(parent: &Store, newest: &str) -> Vec<Store> {
    let is_interrupted = |files: Vec<String>| {
        let has_data = |it: &String| it.ends_with(".rdb") || it.starts_with(PARTIAL);
        let was_complete = |it: &String| [FILE_NAME, DELETING, RECEIPT_NAME].contains(&it.as_str());
        files.iter().any(has_data) && !files.iter().any(was_complete)
    };
    let names = names(parent).unwrap_or_default();
    let earlier = names.iter().filter(|name| name.as_str() < newest);
    let dirs = earlier.map(|name| parent.join(name));
    let is_locked = |dir: &Store| {
        let lock = dir
            .path()
            .and_then(|it| Some(File::open(it).ok()?.try_lock_shared()));
        matches!(lock, Some(Err(TryLockError::WouldBlock)))
    };
    // The lock is tested last, because it would hinder a run that begins or deletes that backup.
    dirs.filter(|dir| file_names(dir).is_ok_and(is_interrupted) && !is_locked(dir))
        .collect()
}

/// Returns the names of the files in `dir`, including temporary ones. A link has none.
fn file_names(dir: &Store) -> io::Result<Vec<String>> {
    match dir.path() {
        None => dir.list("", "", usize::MAX),
        Some(path) if path.is_symlink() => Ok(Vec::new()),
        Some(path) => (path.read_dir()?)
            .map(|it| Ok(it?.file_name().display().to_string()))
            .collect(),
    }
}

enum Parent<'a> {
    Directory(File),
    S3(&'a Prefix),
}

impl<'a> Parent<'a> {
    fn open(store: &'a Store) -> io::Result<Self> {
        Ok(match store {
            Store::Directory(directory) => Self::Directory(File::open(&directory.0)?),
            Store::S3(prefix) => Self::S3(prefix),
        })
    }

    /// Returns `None` unless the entry `name` is a [`Backup`].
    fn find(&self, name: &str) -> io::Result<Option<Backup>> {
        Ok(match self {
            Self::Directory(dir) => LocalBackup::open(dir, name).map(|local| local.backup),
            Self::S3(prefix) => S3Backup::open(prefix.join(name))?.map(|s3| s3.backup),
        })
    }

    /// Deletes a backup of `origin`. Returns `false` if another process has deleted or marked it, or
    /// is using it.
    fn delete(&self, name: &str, origin: &Origin) -> io::Result<bool> {
        let may_delete =
            |backup: &Backup| backup.manifest.has_origin(origin) && !backup.is_before_loss;
        match self {
            Self::Directory(dir) => LocalBackup::open(dir, name)
                .filter(|local| may_delete(&local.backup))
                .map_or(Ok(false), |local| local.delete(dir, name)),
            Self::S3(prefix) => S3Backup::open(prefix.join(name))?
                .filter(|s3| may_delete(&s3.backup))
                .map_or(Ok(false), |s3| s3.delete().map(|()| true)),
        }
    }
}

/// A backup that is complete, or whose deletion has begun.
pub(super) struct Backup {
    pub(super) manifest: Manifest,
    is_being_deleted: bool,
    /// Whether it has the file [`BEFORE_LOSS`].
    pub(super) is_before_loss: bool,
}

struct S3Backup {
    store: Store,
    manifest_text: Vec<u8>,
    backup: Backup,
}

impl S3Backup {
    /// Returns `None` unless `prefix` holds a backup.
    fn open(prefix: Prefix) -> io::Result<Option<Self>> {
        let sizes = BTreeMap::from_iter(prefix.list("", "", usize::MAX)?);
        let store = Store::S3(prefix);
        let is_being_deleted = !sizes.contains_key(FILE_NAME);
        let name = if is_being_deleted {
            DELETING
        } else {
            FILE_NAME
        };
        let manifest_text = match store.get(name, LEN_MAX) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            text => text?,
        };
        let is_intact = |(name, len): (&str, u64)| {
            is_plain_name(name) && sizes.get(name).map_or(is_being_deleted, |it| *it == len)
        };
        let manifest =
            Manifest::parse(&mut &manifest_text[..]).filter(|it| it.files().all(is_intact));
        Ok(manifest.map(|manifest| Self {
            store,
            manifest_text,
            backup: Backup {
                manifest,
                is_being_deleted,
                is_before_loss: sizes.contains_key(BEFORE_LOSS),
            },
        }))
    }

    fn delete(self) -> io::Result<()> {
        let store = self.store;
        store.put_new(DELETING, &self.manifest_text)?;
        store.delete(RECEIPT_NAME)?;
        store.delete(FILE_NAME)?;
        for (name, _) in self.backup.manifest.files() {
            store.delete(name)?;
        }
        store.delete(DELETING)
    }
}

struct LocalBackup {
    dir: File,
    backup: Backup,
}

impl LocalBackup {
    /// Returns `None` unless the entry `name` of `parent` is a backup.
    fn open(parent: &File, name: &str) -> Option<Self> {
        let open = |dir: &File, name: &str, flags| {
            // Opening a FIFO would otherwise block.
            let flags = flags | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
            openat(dir, name, flags, Mode::empty()).map(File::from)
        };
        let dir = open(parent, name, OFlags::DIRECTORY).ok()?;
        let (mut file, is_being_deleted) = match open(&dir, FILE_NAME, OFlags::RDONLY) {
            Err(Errno::NOENT) => (open(&dir, DELETING, OFlags::RDONLY).ok()?, true),
            file => (file.ok()?, false),
        };
        let manifest = Manifest::parse(&mut file)?;
        let is_intact = |(name, len): (&str, u64)| {
            is_plain_name(name)
                && match statat(&dir, name, AtFlags::SYMLINK_NOFOLLOW) {
                    Ok(stat) => {
                        FileType::from_raw_mode(stat.st_mode) == FileType::RegularFile
                            && u64::try_from(stat.st_size) == Ok(len)
                    }
                    Err(error) => error == Errno::NOENT && is_being_deleted,
                }
        };
        let has_all_files = manifest.files().all(is_intact);
        let mark = statat(&dir, BEFORE_LOSS, AtFlags::SYMLINK_NOFOLLOW);
        let backup = Backup {
            manifest,
            is_being_deleted,
            is_before_loss: !matches!(mark, Err(Errno::NOENT)),
        };
        has_all_files.then_some(Self { dir, backup })
    }

    /// Deletes the backup's files, and its directory if that is then empty. Returns `false` if
    /// another process is using the backup, or has deleted it.
    fn delete(self, parent: &File, name: &str) -> io::Result<bool> {
        if let Err(TryLockError::WouldBlock) = self.dir.try_lock() {
            return Ok(false);
        }
        match unlinkat(&self.dir, RECEIPT_NAME, AtFlags::empty()) {
            Err(Errno::NOENT) => {}
            deleted => deleted?,
        }
        if !self.backup.is_being_deleted {
            match renameat(&self.dir, FILE_NAME, &self.dir, DELETING) {
                Err(Errno::NOENT) => return Ok(false),
                renamed => renamed?,
            }
            self.dir.sync_all()?;
        }
        for file in self
            .backup
            .manifest
            .files()
            .map(|(file, _)| file)
            .chain([DELETING])
        {
            match unlinkat(&self.dir, file, AtFlags::empty()) {
                Err(Errno::NOENT) => {}
                deleted => deleted?,
            }
        }
        match unlinkat(parent, name, AtFlags::REMOVEDIR) {
            Ok(()) | Err(Errno::NOENT | Errno::NOTEMPTY | Errno::EXIST) => Ok(true),
            Err(error) => Err(error.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;
    use std::path::{Path, PathBuf};

    use super::super::manifest::Shard;
    use super::*;

    fn cluster(ids: &str) -> Origin {
        Origin::Cluster(ids.chars().map(String::from).collect())
    }

    fn path(parent: &Path, second: i64) -> PathBuf {
        parent.join(name(Timestamp::from_second(second).unwrap()))
    }

    /// Writes a complete backup of the cluster with the one-letter node IDs `ids`.
    fn write(parent: &Path, second: i64, ids: &str) -> PathBuf {
        let dir = path(parent, second);
        fs::create_dir(&dir).unwrap();
        fs::write(dir.join("shard-1.rdb"), "data").unwrap();
        let shard = Shard {
            file: "shard-1.rdb".into(),
            slots: "0-16383".into(),
            node: String::new(),
            bytes: 4,
            sha256: String::new(),
            before: None,
            after: None,
        };
        let manifest = Manifest::new(String::new(), cluster(ids), vec![shard]);
        let store = Store::open(&dir).unwrap();
        manifest.write(&store).unwrap();
        manifest.write_receipt(&store).unwrap();
        dir
    }

    /// Prunes as the run of `second` would, and returns the seconds of the remaining directories.
    fn remaining(parent: &Path, second: i64, keep: usize) -> Vec<i64> {
        let keep = keep.try_into().unwrap();
        let newest = name(Timestamp::from_second(second).unwrap());
        let store = Store::open(parent).unwrap();
        let manifest = Manifest::read(&store.join(&newest)).unwrap();
        prune(&store, &newest, &manifest, keep, |_, _| {}).unwrap();
        (0..20).filter(|it| path(parent, *it).exists()).collect()
    }

    #[test]
    fn pruning_keeps_the_newest_backups_and_those_of_other_sources() {
        let parent = tempfile::tempdir().unwrap();
        for (second, ids) in (0..).zip(["abc", "xyz", "axy", "abx", "abcdef", "abc"]) {
            write(parent.path(), second, ids);
        }
        assert_eq!(remaining(parent.path(), 5, 2), [1, 2, 4, 5]);
    }

    #[test]
    fn pruning_by_concurrent_runs_keeps_the_newest_backup_and_one_that_is_in_use() {
        let parent = tempfile::tempdir().unwrap();
        let [used, ..] = [0, 1, 2, 3].map(|second| write(parent.path(), second, "abc"));
        let lock = File::open(used).unwrap();
        lock.lock_shared().unwrap();
        assert_eq!(remaining(parent.path(), 2, 1), [0, 2, 3]);
        assert_eq!(remaining(parent.path(), 3, 1), [0, 3]);
    }

    #[test]
    fn pruning_neither_counts_nor_touches_links_incomplete_backups_or_other_files() {
        let (home, elsewhere) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let parent = home.path();
        let [annotated, _, incomplete, truncated, linked, renamed] =
            [0, 1, 2, 3, 4, 5].map(|second| write(parent, second, "abc"));
        let outside = write(elsewhere.path(), 0, "abc");
        fs::write(annotated.join("notes"), "").unwrap();
        fs::remove_file(incomplete.join(FILE_NAME)).unwrap();
        fs::write(truncated.join("shard-1.rdb"), "").unwrap();
        fs::remove_file(linked.join("shard-1.rdb")).unwrap();
        symlink(outside.join("shard-1.rdb"), linked.join("shard-1.rdb")).unwrap();
        fs::rename(renamed, parent.join("0-renamed")).unwrap();
        symlink(&outside, path(parent, 6)).unwrap();
        write(parent, 7, "abc");

        assert_eq!(remaining(parent, 7, 2), [0, 1, 2, 3, 4, 6, 7]);
        assert_eq!(remaining(parent, 7, 1), [0, 2, 3, 4, 6, 7]);
        assert!(annotated.join("notes").exists() && !annotated.join("shard-1.rdb").exists());
        for dir in [
            incomplete,
            truncated,
            linked,
            outside,
            parent.join("0-renamed"),
        ] {
            assert!(dir.join("shard-1.rdb").exists(), "{dir:?}");
        }
    }

    #[test]
    fn only_earlier_unlocked_directories_with_data_and_no_manifest_count_as_interrupted() {
        let home = tempfile::tempdir().unwrap();
        let parent = home.path();
        let partial: &str = &format!("{PARTIAL}x");
        for (second, file) in [
            (0, "shard-1.rdb"),
            (1, partial),
            (2, "notes"),
            (3, partial),
            (8, partial),
        ] {
            fs::create_dir(path(parent, second)).unwrap();
            fs::write(path(parent, second).join(file), "").unwrap();
        }
        let writer = File::open(path(parent, 3)).unwrap();
        writer.lock().unwrap();
        let [damaged, _] = [4, 5].map(|second| write(parent, second, "abc"));
        fs::remove_file(damaged.join(FILE_NAME)).unwrap();
        symlink(path(parent, 0), path(parent, 6)).unwrap();

        let newest = name(Timestamp::from_second(7).unwrap());
        let found = interrupted(&Store::open(parent).unwrap(), &newest);
        let found = Vec::from_iter(found.iter().filter_map(Store::path));
        assert_eq!(found, [path(parent, 0), path(parent, 1)]);
    }

    #[test]
    fn loss_marks_the_last_intact_backup_which_then_stays() {
        let parent = tempfile::tempdir().unwrap();
        let dirs = [0, 1, 2, 3].map(|second| write(parent.path(), second, "abc"));
        for (dir, bytes) in dirs.iter().zip([100, 100, 100, 4]) {
            let store = Store::open(dir).unwrap();
            let mut manifest = Manifest::read(&store).unwrap();
            manifest.shards[0].bytes = bytes;
            fs::remove_file(dir.join(FILE_NAME)).unwrap();
            manifest.write(&store).unwrap();
        }
        for intact in &dirs[..2] {
            fs::write(intact.join("shard-1.rdb"), [0; 100]).unwrap();
        }
        assert_eq!(remaining(parent.path(), 3, 1), [1, 2, 3]);
        assert!(dirs[1].join(BEFORE_LOSS).exists());
    }

    #[test]
    fn disputed_backup_before_a_loss_does_not_replace_its_predecessor() {
        let parent = tempfile::tempdir().unwrap();
        let dirs = [0, 1, 2].map(|second| write(parent.path(), second, "abc"));
        for (dir, (bytes, disputed)) in dirs.iter().zip([(100, false), (100, true), (4, false)]) {
            let store = Store::open(dir).unwrap();
            let mut manifest = Manifest::read(&store).unwrap();
            manifest.shards[0].bytes = bytes;
            manifest.disputed = disputed;
            fs::remove_file(dir.join(FILE_NAME)).unwrap();
            manifest.write(&store).unwrap();
        }
        for intact in &dirs[..2] {
            fs::write(intact.join("shard-1.rdb"), [0; 100]).unwrap();
        }
        assert_eq!(remaining(parent.path(), 2, 1), [0, 1, 2]);
    }

    #[test]
    fn interrupted_deletion_is_finished_by_the_next_run() {
        let parent = tempfile::tempdir().unwrap();
        let [_, begun, almost, _] = [0, 1, 2, 3].map(|it| write(parent.path(), it, "abc"));
        for dir in [&begun, &almost] {
            fs::rename(dir.join(FILE_NAME), dir.join(DELETING)).unwrap();
        }
        fs::remove_file(almost.join("shard-1.rdb")).unwrap();
        assert_eq!(remaining(parent.path(), 3, 2), [0, 3]);
    }
}
