//! The manifest of a backup, which lists its files with their checksums.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use shoal_slots::SlotSet;

use super::checked::{CheckedFile, hex};
use crate::store::Store;

pub(crate) const FILE_NAME: &str = "manifest.json";
/// The checksum of the manifest, in the format of `sha256sum`. It is written after the manifest and
/// deleted before it, and so distinguishes a lost manifest from an unfinished backup.
pub(super) const RECEIPT_NAME: &str = "manifest.sha256";
/// Changes only if earlier releases must not read the backup. They ignore unknown fields.
const FORMAT: u32 = 1;
/// The size above which a file cannot be a manifest: 16,384 shards need about 5 MB.
pub(super) const LEN_MAX: u64 = 16 << 20;

#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct Manifest {
    format: u32,
    /// The time at which the backup began, in RFC 3339 form.
    pub(crate) created: String,
    pub(crate) shards: Vec<Shard>,
    /// Missing in backups of earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) origin: Option<Origin>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) users: Option<Attachment>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) options: Option<Attachment>,
    /// Whether the source reported no keys. Backups of earlier releases count as having keys.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) empty: bool,
    /// Whether the copies of a shard differed, and no majority confirmed the saved one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) disputed: bool,
    /// Whether the backup was not verified, and the operator had not accepted that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) unverified: bool,
    /// Missing in backups without `--keep`, and in those of earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) history: Option<History>,
}

/// The relation of a backup to the earlier ones in its directory.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum History {
    Continuous,
    /// The source has lost data since the backup of this name.
    AfterLoss(String),
    /// This source has taken the place of the one in the backup of this name.
    AfterOtherSource(String),
}

/// The identity of the cluster or the server that was saved.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Origin {
    /// The IDs of all members.
    Cluster(BTreeSet<String>),
    /// The address of a standalone server.
    Server(String),
}

impl Origin {
    /// Returns `true` for the same server, or for clusters that share most members of the smaller
    /// one. A single node that has moved between two clusters does not make them the same.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Server(one), Self::Server(other)) => one == other,
            (Self::Cluster(one), Self::Cluster(other)) => {
                one.intersection(other).count() * 2 > one.len().min(other.len())
            }
            _ => false,
        }
    }
}

/// A file with ACL users or options.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Attachment {
    pub(super) file: String,
    /// The address of the node that they were read from.
    pub(super) node: String,
    pub(super) bytes: u64,
    pub(super) sha256: String,
}

impl Attachment {
    /// Returns the content of the file in `store`, after checking it against its checksum.
    pub(super) fn read(&self, store: &Store) -> Result<Vec<u8>, String> {
        let (file, mut bytes) = (
            locate(store, &self.file, self.bytes, &self.sha256)?,
            Vec::new(),
        );
        let read = file.open().and_then(|mut it| it.read_to_end(&mut bytes));
        read.map_err(|error| store.describe(&self.file, &error))?;
        Ok(bytes)
    }
}

#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct Shard {
    /// The name of the RDB file in the backup's directory.
    pub(crate) file: String,
    /// The shard's slots, such as `0-99 200`.
    pub(crate) slots: String,
    /// The address of the node that wrote the file.
    pub(crate) node: String,
    pub(crate) bytes: u64,
    pub(crate) sha256: String,
    /// The shard's keys before the backup. Missing in backups of earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) before: Option<KeyCount>,
    /// The shard's keys after the backup. Missing in backups of earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) after: Option<KeyCount>,
}

/// The number of keys that a shard has reported.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct KeyCount {
    /// An ID that changes if the shard's data is replaced: the `run_id` of its primary, or the
    /// replication ID of a standalone replica.
    pub(super) holder: String,
    pub(super) keys: u64,
    /// The time at which the shard last started without its data, or 0. Missing for other servers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) empty_start_ms: Option<u64>,
}

impl Manifest {
    pub(super) const fn new(created: String, origin: Origin, shards: Vec<Shard>) -> Self {
        Self {
            format: FORMAT,
            created,
            shards,
            origin: Some(origin),
            users: None,
            options: None,
            empty: false,
            disputed: false,
            unverified: false,
            history: None,
        }
    }

    /// Returns whether this backup can stand in for an earlier one.
    pub(super) const fn is_trusted(&self) -> bool {
        !self.disputed && !self.unverified
    }

    pub(super) fn has_origin(&self, origin: &Origin) -> bool {
        self.origin.as_ref().is_some_and(|own| own.is_same(origin))
    }

    /// Returns the name and the size of each file other than the manifest.
    pub(super) fn files(&self) -> impl Iterator<Item = (&str, u64)> {
        let shards = self.shards.iter().map(|it| (it.file.as_str(), it.bytes));
        let attachments = self.users.iter().chain(&self.options);
        shards.chain(attachments.map(|it| (it.file.as_str(), it.bytes)))
    }

    /// Returns a short name that differs between backups.
    pub(crate) fn id(&self) -> String {
        let digest = self.shards.first().and_then(|shard| shard.sha256.get(..16));
        format!("{}-{}", self.created, digest.unwrap_or_default())
    }

    /// Writes the manifest atomically. Its presence marks the backup as complete.
    pub(crate) fn write(&self, store: &Store) -> io::Result<()> {
        store.put_new(FILE_NAME, self.text()?.as_bytes())
    }

    /// Writes the receipt, in place of one whose manifest was deleted by hand.
    pub(super) fn write_receipt(&self, store: &Store) -> io::Result<()> {
        let receipt = receipt_of(self.text()?.as_bytes());
        match store.put_new(RECEIPT_NAME, receipt.as_bytes()) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                store.delete(RECEIPT_NAME)?;
                store.put_new(RECEIPT_NAME, receipt.as_bytes())
            }
            result => result,
        }
    }

    /// Fails if `store` has a receipt, but not the manifest for which it was written.
    pub(super) fn check_receipt(store: &Store) -> Result<(), String> {
        let read = |name| match store.get(name, LEN_MAX) {
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) =>
            {
                Ok(None)
            }
            result => result
                .map(Some)
                .map_err(|error| store.describe(name, &error)),
        };
        let (Some(receipt), path) = (read(RECEIPT_NAME)?, store.join(FILE_NAME)) else {
            return Ok(());
        };
        match read(FILE_NAME)? {
            Some(text) if receipt_of(&text).as_bytes() == receipt => Ok(()),
            Some(_) => Err(format!(
                "{path} or its checksum in {} is damaged. Replace both with copies",
                store.join(RECEIPT_NAME)
            )),
            // `--keep` has begun to delete the backup.
            None if read(RECEIPT_NAME)?.is_none() => Ok(()),
            // `--keep` of an earlier release deletes all other files.
            None if store.list("", "", 2).is_ok_and(|it| it == [RECEIPT_NAME]) => Ok(()),
            None => Err(format!("{path} is missing. Put it back")),
        }
    }

    fn text(&self) -> io::Result<String> {
        Ok(serde_json::to_string_pretty(self)? + "\n")
    }

    pub(crate) fn read(store: &Store) -> Result<Self, String> {
        Self::read_or_suggest(store, || None)
    }

    /// Like [`Self::read`]. If `store` has no manifest, the error names the backup from `newest`.
    pub(crate) fn read_or_suggest(
        store: &Store,
        newest: impl FnOnce() -> Option<Store>,
    ) -> Result<Self, String> {
        let bytes = store.get(FILE_NAME, LEN_MAX).map_err(|error| {
            let reason = store.describe(FILE_NAME, &error);
            match error.kind() {
                ErrorKind::NotFound | ErrorKind::NotADirectory => {
                    let newest = newest().map(|it| format!("\nThe newest backup there is {it}"));
                    format!(
                        "{reason}. Specify a directory that 'shoal backup' has completed, as \
                         'shoal backup --list' shows it. For an archive, add --until{}",
                        newest.unwrap_or_default()
                    )
                }
                _ => reason,
            }
        })?;
        let (path, text) = (store.join(FILE_NAME), String::from_utf8_lossy(&bytes));
        let manifest = serde_json::from_str::<Self>(text.trim_start_matches('\u{feff}'));
        match manifest.map_err(|error| format!("{path}: {error}"))? {
            manifest if manifest.format == FORMAT => Ok(manifest),
            Self { format, .. } => Err(format!(
                "{path}: format {format} is unknown. Restore it with a later version of Shoal"
            )),
        }
    }

    /// Parses an open manifest. Returns `None` unless it is valid and has a known format.
    pub(super) fn parse(file: &mut dyn Read) -> Option<Self> {
        let manifest = serde_json::from_reader::<_, Self>(io::BufReader::new(file.take(LEN_MAX)));
        manifest.ok().filter(|manifest| manifest.format == FORMAT)
    }

    /// Returns the file and the slots of each shard. Fails unless each slot has exactly one file.
    pub(crate) fn shard_files(&self, store: &Store) -> Result<Vec<(CheckedFile, SlotSet)>, String> {
        let (mut files, mut covered) = (Vec::new(), SlotSet::new());
        for shard in &self.shards {
            let file = locate(store, &shard.file, shard.bytes, &shard.sha256)?;
            let invalid = |reason: &str| format!("{}: {reason}", store.join(&shard.file));
            let slots = shard.slots.parse::<SlotSet>().ok();
            let slots = slots.filter(|slots| !slots.intersects(&covered));
            let slots = slots.ok_or_else(|| invalid("its slots in the manifest are invalid"))?;
            covered.union_with(&slots);
            files.push((file, slots));
        }
        match SlotSet::full().difference(&covered) {
            missing if missing.is_empty() => Ok(files),
            missing => Err(format!(
                "The manifest lists no file for the slots {missing}"
            )),
        }
    }
}

fn receipt_of(manifest: &[u8]) -> String {
    format!("{}  {FILE_NAME}\n", hex(Sha256::new_with_prefix(manifest)))
}

/// Returns a file that the manifest in `store` names.
fn locate(store: &Store, name: &str, len: u64, sha256: &str) -> Result<CheckedFile, String> {
    match is_plain_name(name) {
        true => Ok(CheckedFile {
            store: store.clone(),
            name: name.into(),
            len,
            sha256: sha256.into(),
        }),
        false => Err(format!(
            "{}: the manifest names a file outside the backup",
            store.join(name)
        )),
    }
}

pub(super) fn is_plain_name(name: &str) -> bool {
    Path::new(name).file_name() == Some(name.as_ref())
}
