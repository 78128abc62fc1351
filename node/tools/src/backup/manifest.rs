//! The manifest of a backup, which lists its files with their checksums.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use shoal_platform::error_text;
use shoal_slots::SlotSet;

pub(crate) const FILE_NAME: &str = "manifest.json";
pub(super) const PARTIAL_FILE_NAME: &str = "manifest.json.partial";
/// Changes only if earlier releases must not read the backup. They ignore unknown fields.
const FORMAT: u32 = 1;
/// The size above which a file cannot be a manifest: 16,384 shards need about 5 MB.
const LEN_MAX: u64 = 16 << 20;
const DAMAGED: &str = "the file is damaged: its checksum differs from the manifest";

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
    /// Returns the content of the file in `dir`, after checking it against its checksum.
    pub(super) fn read(&self, dir: &Path) -> Result<Vec<u8>, String> {
        let (path, mut bytes) = (locate(dir, &self.file)?, Vec::new());
        let read = File::open(&path).and_then(|it| it.take(self.bytes).read_to_end(&mut bytes));
        read.map_err(|error| format!("{}: {}", path.display(), error_text(&error)))?;
        match hex(Sha256::new_with_prefix(&bytes)) == self.sha256 {
            true => Ok(bytes),
            false => Err(format!("{}: {DAMAGED}", path.display())),
        }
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
        }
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
    pub(crate) fn write(&self, dir: &Path) -> io::Result<()> {
        let temporary = dir.join(PARTIAL_FILE_NAME);
        let mut file = File::create(&temporary)?;
        writeln!(file, "{}", serde_json::to_string_pretty(self)?)?;
        file.sync_all()?;
        std::fs::rename(temporary, dir.join(FILE_NAME))?;
        File::open(dir)?.sync_all()
    }

    pub(crate) fn read(dir: &Path) -> Result<Self, String> {
        let path = dir.join(FILE_NAME);
        let mut text = String::new();
        let read = File::open(&path).and_then(|it| it.take(LEN_MAX).read_to_string(&mut text));
        read.map_err(|error| {
            let (path, reason) = (path.display(), error_text(&error));
            format!("{path}: {reason}. Specify a directory that 'shoal backup' has completed")
        })?;
        let manifest = serde_json::from_str::<Self>(text.trim_start_matches('\u{feff}'));
        match manifest.map_err(|error| format!("{}: {error}", path.display()))? {
            manifest if manifest.format == FORMAT => Ok(manifest),
            Self { format, .. } => Err(format!(
                "{}: format {format} is unknown. Restore it with a later version of Shoal",
                path.display()
            )),
        }
    }

    /// Parses an open manifest. Returns `None` unless it is valid and has a known format.
    pub(super) fn parse(file: File) -> Option<Self> {
        let manifest = serde_json::from_reader::<_, Self>(io::BufReader::new(file.take(LEN_MAX)));
        manifest.ok().filter(|manifest| manifest.format == FORMAT)
    }

    /// Checks each shard's file against its checksum. Returns the path and the slots of each.
    pub(crate) fn verify(&self, dir: &Path) -> Result<Vec<(PathBuf, SlotSet)>, String> {
        let (mut files, mut covered) = (Vec::new(), SlotSet::new());
        for shard in &self.shards {
            let path = locate(dir, &shard.file)?;
            let invalid = |reason: &str| format!("{}: {reason}", path.display());
            let slots = shard.slots.parse::<SlotSet>().ok();
            let slots = slots.filter(|slots| !slots.intersects(&covered));
            let slots = slots.ok_or_else(|| invalid("its slots in the manifest are invalid"))?;
            if checksum(&path).map_err(|error| invalid(&error_text(&error)))? != shard.sha256 {
                return Err(invalid(DAMAGED));
            }
            covered.union_with(&slots);
            files.push((path, slots));
        }
        match SlotSet::full().difference(&covered) {
            missing if missing.is_empty() => Ok(files),
            missing => Err(format!(
                "The manifest lists no file for the slots {missing}"
            )),
        }
    }
}

/// Returns the path of a file that the manifest in `dir` names.
fn locate(dir: &Path, name: &str) -> Result<PathBuf, String> {
    let path = dir.join(name);
    match is_plain_name(name) {
        true => Ok(path),
        false => Err(format!(
            "{}: the manifest names a file outside the backup",
            path.display()
        )),
    }
}

pub(super) fn is_plain_name(name: &str) -> bool {
    Path::new(name).file_name() == Some(name.as_ref())
}

fn checksum(path: &Path) -> io::Result<String> {
    let (mut file, mut hasher, mut buffer) = (File::open(path)?, Sha256::new(), vec![0; 1 << 20]);
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(hex(hasher)),
            len => hasher.update(&buffer[..len]),
        }
    }
}

pub(super) fn hex(hasher: Sha256) -> String {
    let bytes = hasher.finalize();
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
