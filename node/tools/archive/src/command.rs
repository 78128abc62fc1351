//! Classifies the commands of a replication stream, for imports, archives, restores and standbys.

mod dialect;

use core::str::FromStr;

use bytes::Bytes;
use shoal_commands::{Args, Catalog, Command, KeyFlags};
use shoal_keyspace::idmpauto_id;
use shoal_slots::{DatabaseSet, Slot, SlotSet};

use crate::error::{Error, Result};
use crate::format::Record;
use crate::mark::slot_of;
pub use dialect::Dialect;

/// The start of the names of a follower's own keys, which are not archived.
pub(crate) const OWN_KEY_PREFIX: &str = "shoal:standby:";

/// The name of the record `AMBIGUOUS key command...`, which stands for a write of Valkey that may
/// have another result here. No release knows this command, so none replays the write.
const AMBIGUOUS: &str = "SHOAL-AMBIGUOUS";

/// The meaning of a replicated command.
#[derive(Debug)]
#[non_exhaustive]
pub enum Class<'a> {
    /// The command changes keys.
    Write(Effect<'a>),
    /// The command equals one command of this name for each group of this many arguments.
    Split(&'static str, usize),
    /// The command stores a key that has migrated from another shard. The key is argument 1.
    MigratedKey,
    /// The command changes the function libraries.
    Functions,
    /// The command publishes a Pub/Sub message.
    Publish,
    /// The command is a script, which can write keys that it does not declare. Only servers before
    /// Redis 7 can replicate a script instead of its writes.
    Script,
    /// This program does not know the keys of the command.
    Unknown,
    /// The command changes no data.
    Nothing,
}

impl<'a> Class<'a> {
    /// Classifies a command as a server has replicated it.
    #[must_use]
    pub fn of(catalog: &Catalog, args: Args<'a>) -> Self {
        let Some(command) = catalog.find(args) else {
            return Self::Unknown;
        };
        match command.name.split('|').next().unwrap_or_default() {
            "del" | "unlink" => Self::Split("UNLINK", 1),
            // A server replicates MSETNX only if it has set all keys.
            "mset" | "msetnx" => Self::Split("SET", 2),
            "restore-asking" if args.len() > 1 => Self::MigratedKey,
            "move" if number::<u32>(args, 2).is_none() => Self::Unknown,
            "function" => Self::Functions,
            "publish" | "spublish" => Self::Publish,
            "ping" | "replconf" | "script" => Self::Nothing,
            _ => Self::of_whole(command, args),
        }
    }

    fn of_whole(command: &'static Command, args: Args<'a>) -> Self {
        Self::Write(match (command.name, command.keys(args).next()) {
            ("eval" | "evalsha" | "fcall", _) => return Self::Script,
            (_, Some(first)) => Effect::Keys(first.key, command),
            ("flushall", _) => Effect::Clear(Box::new(SlotSet::full())),
            ("flushdb", _) => Effect::FlushDb,
            ("swapdb", _) => Effect::SwapDb,
            _ => match removed_slots(args) {
                Some(slots) => Effect::Clear(Box::new(slots)),
                None => return Self::Unknown,
            },
        })
    }
}

/// The data that a replicated command changes.
#[derive(Debug)]
#[non_exhaustive]
pub enum Effect<'a> {
    /// The command accesses this key, and possibly others.
    Keys(&'a [u8], &'static Command),
    /// The command deletes the keys of these slots in all databases.
    Clear(Box<SlotSet>),
    /// The command deletes the keys of its database.
    FlushDb,
    /// The command swaps two databases.
    SwapDb,
}

impl<'a> Effect<'a> {
    /// Returns the effect of an archived command. Fails if it cannot be replayed.
    pub(crate) fn of(catalog: &Catalog, args: Args<'a>) -> Result<Self> {
        match catalog.find(args).map(|it| Class::of_whole(it, args)) {
            Some(Class::Write(effect)) => Ok(effect),
            _ if is(args, 0, AMBIGUOUS) => {
                let [key, name] = [1, 2].map(|at| args.get(at).unwrap_or_default().escape_ascii());
                Err(Error::Replay(format!(
                    "{name}: Valkey may have computed another value for the key '{key}'"
                )))
            }
            _ => Err(replay_error(
                args,
                b"this program does not know the command's effect",
            )),
        }
    }
}

/// One key of a command.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct KeyAccess {
    /// The key's database.
    pub db: u32,
    /// The index of the argument with the key's name.
    pub index: usize,
    /// Whether the command can change the key.
    pub is_write: bool,
}

/// Returns the keys that a command names if it runs in `db`.
pub fn accesses(
    command: &'static Command,
    db: u32,
    args: Args<'_>,
) -> impl Iterator<Item = KeyAccess> {
    let moved = (command.name == "move").then(|| number(args, 2)).flatten();
    let option = || (3..args.len()).rfind(|at| is(args, *at, "DB"));
    let copied = (command.name == "copy")
        .then(|| number(args, option()? + 1))
        .flatten();
    let named = command.keys(args).map(move |found| {
        let is_write = !command.flags_of(&found, args).contains(KeyFlags::RO);
        KeyAccess {
            db: copied.filter(|_| is_write).unwrap_or(db),
            index: found.index,
            is_write,
        }
    });
    named.chain(moved.map(|db| KeyAccess {
        db,
        index: 1,
        is_write: true,
    }))
}

/// Returns whether a primary can use a command to delete the keys of slots that it has lost.
#[must_use]
pub fn is_deletion(args: &[Bytes]) -> bool {
    let names = [
        "DEL",
        "UNLINK",
        "FLUSHALL",
        "FLUSHDB",
        "TRIMSLOTS",
        "CLUSTER",
    ];
    names.iter().any(|name| is(Args::from_bytes(args), 0, name))
}

/// Returns whether a replicated command proves that a client still writes to the source.
///
/// A deletion proves nothing, because the source also replicates an expiry or eviction as one.
#[must_use]
pub fn is_client_write(args: &[Bytes]) -> bool {
    let is = |name| is(Args::from_bytes(args), 0, name);
    let is_expiry = is("HDEL") || (args.len() == 2 && (is("DEL") || is("UNLINK")));
    !(is_expiry || is("PUBLISH") || is("SPUBLISH") || is("PING") || is("REPLCONF"))
}

/// Returns whether the keys of a command are in several slots, which `sentinel-port` permits.
pub(crate) fn spans_slots(
    command: &'static Command,
    Record { db, args, .. }: Record<'_>,
    unsharded: Option<DatabaseSet>,
) -> bool {
    let (mut keys, slot) = (command.keys(args).map(|it| it.key), |key| {
        slot_of(unsharded, db, key)
    });
    keys.next()
        .is_some_and(|first| keys.any(|key| slot(key) != slot(first)))
}

/// Returns the highest database that a command needs if it runs in `db`.
pub(crate) fn highest_db(db: u32, args: Args<'_>) -> u32 {
    let first = [("SWAPDB", 1), ("MOVE", 2), ("COPY", 3)]
        .into_iter()
        .find_map(|(name, first)| is(args, 0, name).then_some(first));
    let named = (first.unwrap_or(args.len())..args.len()).filter_map(|at| number(args, at));
    named.fold(db, u32::max)
}

pub(crate) fn replay_error(args: Args<'_>, reason: &[u8]) -> Error {
    let name = args.first().unwrap_or_default().escape_ascii();
    Error::Replay(format!("{name}: {}", String::from_utf8_lossy(reason)))
}

/// Returns whether the argument at `index` is `word`, in any letter case.
pub(crate) fn is(args: Args<'_>, index: usize, word: &str) -> bool {
    (args.get(index)).is_some_and(|it| it.eq_ignore_ascii_case(word.as_bytes()))
}

pub(crate) fn number<T: FromStr>(args: Args<'_>, index: usize) -> Option<T> {
    str::from_utf8(args.get(index)?).ok()?.parse().ok()
}

/// Passes the archived form of a command to `write`: nothing if it changes no data, and one command
/// per key if its keys are independent. That form means the same whatever the source's dialect.
pub(crate) fn normalize(dialect: &Dialect, args: Args<'_>, write: &mut dyn FnMut(Args<'_>)) {
    match Class::of(dialect.catalog(), args) {
        Class::Split(name, width) => {
            for end in (width..args.len()).step_by(width) {
                let [key, value] =
                    [end + 1 - width, end].map(|at| args.get(at).unwrap_or_default());
                write(Args::from_slices(&[name.as_bytes(), key, value][..=width]));
            }
        }
        Class::MigratedKey => {
            let restore = [&b"RESTORE"[..]].into_iter().chain(args.iter().skip(1));
            write(Args::from_slices(&Vec::from_iter(restore)));
        }
        Class::Write(Effect::Keys(key, command)) => match dialect.removed_ttls(command, args) {
            Some(keys) => {
                write(args);
                keys.iter()
                    .for_each(|key| write(Args::from_slices(&[b"PERSIST", key])));
            }
            None => {
                let marked = [AMBIGUOUS.as_bytes(), key].into_iter().chain(args.iter());
                write(Args::from_slices(&Vec::from_iter(marked)));
            }
        },
        Class::Publish | Class::Nothing => {}
        Class::Write(_) | Class::Functions | Class::Script | Class::Unknown => write(args),
    }
}

/// Returns the slots that `TRIMSLOTS` or `CLUSTER FLUSHSLOT` empties, or `None` for other commands.
#[must_use]
pub fn removed_slots(args: Args<'_>) -> Option<SlotSet> {
    let slot = |index| number::<Slot>(args, index);
    if is(args, 0, "CLUSTER") && is(args, 1, "FLUSHSLOT") {
        return Some(SlotSet::from_iter([slot(2)?]));
    }
    let starts = is(args, 0, "TRIMSLOTS").then(|| (3..args.len()).step_by(2))?;
    starts.map(|at| Some(slot(at)?..=slot(at + 1)?)).collect()
}

/// Rewrites an `XADD` with `IDMP` or `IDMPAUTO`. Returns `None` for any other `XADD`.
///
/// Redis replicates the option together with the generated entry ID, which a client may not
/// combine. Redis replicates a duplicate with its original `*`, although it has added nothing.
#[must_use]
pub fn rewrite_idempotent_add(args: &[Bytes]) -> Option<Vec<Vec<Bytes>>> {
    let (mut at, mut option) = (2, None);
    loop {
        let is =
            |name: &str| (args.get(at)).is_some_and(|it| it.eq_ignore_ascii_case(name.as_bytes()));
        at += if is("IDMP") || is("IDMPAUTO") {
            let len = if is("IDMP") { 3 } else { 2 };
            option = Some(at..at + len);
            len
        } else if is("MAXLEN") || is("MINID") {
            2 + usize::from(matches!(&args.get(at + 1)?[..], b"=" | b"~"))
        } else if is("LIMIT") {
            2
        } else if ["NOMKSTREAM", "KEEPREF", "DELREF", "ACKED"]
            .into_iter()
            .any(is)
        {
            1
        } else {
            break;
        };
    }
    let option = option?;
    let (id, fields) = args.get(at..)?.split_first()?;
    if id == "*" {
        return Some(Vec::new());
    }
    let (producer, idempotent_id) = match &args[option.clone()] {
        [_, producer, explicit] => (producer, explicit.clone()),
        [_, producer] => (
            producer,
            idmpauto_id(Args::from_bytes(fields)).to_vec().into(),
        ),
        _ => return None,
    };
    let add = [&args[..option.start], &args[option.end..]].concat();
    let (key, producer) = (args[1].clone(), producer.clone());
    let record = vec![
        "XIDMPRECORD".into(),
        key,
        producer,
        idempotent_id,
        id.clone(),
    ];
    Some(vec![add, record])
}
