//! The manifest of a backup, which lists each shard's file with its slots and its checksum.

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use shoal_platform::error_text;
use shoal_slots::SlotSet;

pub(crate) const FILE_NAME: &str = "manifest.json";
const FORMAT: u32 = 1;
/// The size above which a file cannot be a manifest: 16,384 shards need about 5 MB.
const LEN_MAX: u64 = 16 << 20;

#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct Manifest {
    format: u32,
    /// The time at which the backup began, in RFC 3339 form.
    pub(crate) created: String,
    pub(crate) shards: Vec<Shard>,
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
    pub(crate) const fn new(created: String, shards: Vec<Shard>) -> Self {
        Self {
            format: FORMAT,
            created,
            shards,
        }
    }

    /// Returns a short name that differs between backups.
    pub(crate) fn id(&self) -> String {
        let digest = self.shards.first().and_then(|shard| shard.sha256.get(..16));
        format!("{}-{}", self.created, digest.unwrap_or_default())
    }

    /// Writes the manifest atomically. Its presence marks the backup as complete.
    pub(crate) fn write(&self, dir: &Path) -> io::Result<()> {
        let temporary = dir.join(format!("{FILE_NAME}.partial"));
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

    /// Checks each file against its checksum. Returns the path and the slots of each.
    pub(crate) fn verify(&self, dir: &Path) -> Result<Vec<(PathBuf, SlotSet)>, String> {
        let (mut files, mut covered) = (Vec::new(), SlotSet::new());
        for shard in &self.shards {
            let path = dir.join(&shard.file);
            let invalid = |reason: &str| format!("{}: {reason}", path.display());
            if Path::new(&shard.file).file_name() != Some(shard.file.as_ref()) {
                return Err(invalid("the manifest names a file outside the backup"));
            }
            let slots = shard.slots.parse::<SlotSet>().ok();
            let slots = slots.filter(|slots| !slots.intersects(&covered));
            let slots = slots.ok_or_else(|| invalid("its slots in the manifest are invalid"))?;
            if checksum(&path).map_err(|error| invalid(&error_text(&error)))? != shard.sha256 {
                return Err(invalid(
                    "the file is damaged: its checksum differs from the manifest",
                ));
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
