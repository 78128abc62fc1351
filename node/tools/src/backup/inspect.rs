//! `shoal backup --list` and `--verify`, for a backup, the backups of `--keep`, or an archive.

use std::io::{self, ErrorKind};

use indicatif::HumanBytes;
use serde_json::json;
use shoal_platform::error_text;

use super::copies::DISPUTED;
use super::manifest::{FILE_NAME, History, Manifest};
use super::retention;
use crate::archive;
use crate::console::Console;
use crate::import::snapshot::count_keys;
use crate::store::Store;
use crate::terminal::plural;

#[derive(Clone, Copy)]
pub(super) enum Mode {
    List,
    Verify,
}

pub(super) async fn run(store: &Store, mode: Mode, console: &Console) -> Result<String, String> {
    let failed = |error| format!("{store}: {}", error_text(&error));
    let (mut count, mut faults) = (0, Vec::new());
    let names = retention::names(store).map_err(failed)?;
    for (dir, is_child) in names
        .iter()
        .map(|it| (store.join(it), true))
        .chain([(store.clone(), false)])
    {
        if let Mode::Verify = mode
            && let Err(fault) = Manifest::check_receipt(&dir)
        {
            faults.push(fault);
            continue;
        }
        let result = Manifest::read(&dir).and_then(|manifest| match mode {
            Mode::List => {
                list(&dir, &manifest, console);
                Ok(())
            }
            Mode::Verify => verify(&dir, &manifest, console),
        });
        match result {
            Ok(()) => count += 1,
            Err(fault) if has_manifest(&dir).map_err(failed)? => faults.push(fault),
            // Another run may be writing or deleting the backup.
            Err(_) if is_child => console.warn(&format!("{dir} is incomplete: it has no manifest")),
            Err(_) => {}
        }
    }
    let mut summary = Vec::from_iter((count > 0).then(|| match mode {
        Mode::List => format!("Found {}", plural(count, "backup", "backups")),
        Mode::Verify => format!("{} intact", plural(count, "backup is", "backups are")),
    }));
    let has_any = |prefix| Ok::<_, String>(!store.list(prefix, "", 1).map_err(failed)?.is_empty());
    // Receipts remain if all indexes are lost.
    if has_any("index/")? || has_any("commit/")? {
        let result = match mode {
            Mode::List => archive::list::run(store, console).await,
            Mode::Verify => archive::verify::run(store, console).await,
        };
        match result {
            Ok(text) => summary.push(text),
            Err(fault) => faults.push(fault),
        }
    }
    match (&faults[..], &summary[..]) {
        ([], []) => Err("There is no archive at this location, and no complete backup".into()),
        ([], _) => Ok(summary.join(". ")),
        _ => Err(faults.join("\n")),
    }
}

fn has_manifest(dir: &Store) -> io::Result<bool> {
    match dir.get(FILE_NAME, 1) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            Ok(false)
        }
        result => result.map(|_| true),
    }
}

fn list(dir: &Store, manifest: &Manifest, console: &Console) {
    let history = History::of(dir, manifest);
    let (dir, time, shards) = (
        dir.to_string(),
        &manifest.created,
        manifest.shards.len() as u64,
    );
    let bytes = manifest.files().map(|it| it.1).fold(0, u64::saturating_add);
    let mut event =
        json!({"event": "backup", "dir": dir, "time": time, "shards": shards, "bytes": bytes});
    let mut marks = String::new();
    match history {
        History::Continuous => {}
        History::AfterLoss(name) => {
            event["after_loss"] = name.into();
            marks += ", after a loss of data";
        }
        History::AfterOtherSource(name) => {
            event["after_other_source"] = name.into();
            marks += ", from another source";
        }
    }
    if !manifest.is_trusted() {
        event["unverified"] = true.into();
        marks += ", not verified";
    }
    let (time, shards, size) = (
        time.escape_debug(),
        plural(shards, "shard", "shards"),
        HumanBytes(bytes),
    );
    console.emit(
        event,
        &format!("Backup      {time}, {shards} ({size}){marks} in {dir}"),
    );
}

fn verify(dir: &Store, manifest: &Manifest, console: &Console) -> Result<(), String> {
    for attachment in manifest.users.iter().chain(&manifest.options) {
        attachment.read(dir)?;
    }
    if manifest.disputed {
        console.unverified(&format!("{dir}: {DISPUTED}"));
    }
    let (keys, time) = (count_keys(manifest.shard_files(dir)?)?, &manifest.created);
    let event = json!({"event": "verified", "dir": dir.to_string(), "time": time, "keys": keys});
    console.emit(
        event,
        &format!(
            "{dir} has {} of {}",
            plural(keys, "key", "keys"),
            time.escape_debug()
        ),
    );
    Ok(())
}
