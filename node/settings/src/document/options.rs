//! The options of a document. Each is stored under its canonical name, with its whole value.

use std::collections::BTreeSet;

use shoal_config::options::{self, Definition, Id};
use shoal_config::{Config, Flags, SetContext, SetError, Update};

use super::{Document, EditError, Remarks, Section};

const ALWAYS_SHARED: [Id; 5] = [
    Id::CLUSTER_AUTOPILOT,
    Id::CLUSTER_AUTOPILOT_BALANCE,
    Id::CLUSTER_AUTOPILOT_GRACE,
    Id::CLUSTER_AUTOPILOT_REPLICAS,
    Id::CLUSTER_AUTOPILOT_SHARDS,
];

/// The cluster-wide options that the voters store in their record instead.
const VOTED: [Id; 4] = [
    Id::CLUSTER_UNSHARDED_DATABASES,
    Id::SYNC_REPLICATION,
    Id::MIN_SYNC_REPLICAS,
    Id::SYNC_READ_LEASE,
];

/// The options that decide which data a starting node loads, or discards.
const LOAD_OPTIONS: [Id; 4] = [
    Id::AOF_LOAD_CORRUPT_TAIL_MAX_SIZE,
    Id::AOF_LOAD_TRUNCATED,
    Id::RDB_SKIP_UNKNOWN,
    Id::RDB_VERSION_CHECK,
];

/// Precedes the name of a *tombstone*: the entry that records an option's last `CONFIG-UNSET`. Its
/// value is the number of such removals, a space, and the option's last value.
const TOMBSTONE: &[u8] = b"-";

/// The lowest shared `maxclients`. Other nodes and the operator need connections to raise it again.
const CLIENTS_MIN: u32 = 32;
/// The lowest shared limit on a normal client's buffers, in bytes. A request between nodes can hold
/// a document and an edit.
const BUFFER_MIN: u64 = 4 * Document::LEN_MAX as u64;

/// The result of [`Document::apply_options`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct OptionChanges {
    /// The options that the document sets, whether they have changed or not.
    pub shared: BTreeSet<Id>,
    /// The options that have changed, which the caller puts into effect.
    pub updates: Vec<Update>,
}

/// Returns whether every document has the option, as is the case for `cluster-autopilot*`.
#[must_use]
pub fn is_always_shared(id: Id) -> bool {
    ALWAYS_SHARED.contains(&id)
}

/// Returns whether a document may have the option.
///
/// ```
/// use shoal_settings::document::can_share;
/// use shoal_settings::shoal_config::options::Id;
///
/// assert!(can_share(Id::MAXMEMORY) && !can_share(Id::PORT));
/// ```
#[must_use]
pub fn can_share(id: Id) -> bool {
    reason_not_to_share(id.definition()).is_none()
}

fn reason_not_to_share(option: &Definition) -> Option<&'static str> {
    let (name, has) = (option.name, |flag| option.flags.contains(flag));
    let is_set_by_tools = matches!(
        option.id,
        Id::CLUSTER_ALLOW_REPLICA_MIGRATION | Id::IMPORT_MODE
    );
    let reason = if LOAD_OPTIONS.contains(&option.id) {
        "a node loads its data before it has the shared settings. Set it in each configuration file"
    } else if VOTED.contains(&option.id) {
        "the voters store it. Set it in a CLUSTER CONFIG-SET of its own"
    } else if has(Flags::SENSITIVE) {
        "its value is a secret. Use CONFIG SET on each node"
    } else if has(Flags::IMMUTABLE) || has(Flags::PROTECTED) || has(Flags::DENY_LOADING) {
        // A node that starts without a shared `appendonly yes` would load an outdated snapshot.
        "a node needs it before it has the shared settings. Set it in each configuration file"
    } else if name.starts_with("tls-") || name.starts_with("cluster-auth") || name == "cluster-name"
    {
        "a wrong value would disconnect the nodes. Use CONFIG SET on each node"
    } else if options::is_local(name) || option.id == Id::PORT || is_set_by_tools {
        "it describes a single node. Use CONFIG SET on that node"
    } else {
        return None;
    };
    Some(reason)
}

pub(super) fn export(config: &Config) -> Section {
    ALWAYS_SHARED.map(|id| entry(config, id)).into()
}

fn entry(config: &Config, id: Id) -> (Vec<u8>, Vec<u8>) {
    let value = match id {
        // `CONFIG GET` omits the class `n` whenever it shows `A`.
        Id::NOTIFY_KEYSPACE_EVENTS => config.notify_keyspace_events(),
        Id::REPL_BACKLOG_SIZE if config.has_default(id) => b"auto".into(),
        _ => config.display(id),
    };
    (id.definition().name.into(), value)
}

pub(super) fn apply(
    section: &Section,
    config: &mut Config,
    remarks: &mut Remarks,
) -> OptionChanges {
    let mut changes = OptionChanges::default();
    for (name, value) in section.iter().filter(|it| !it.0.starts_with(TOMBSTONE)) {
        let shown = name.escape_ascii();
        let id = options::find(name).map(|(option, _)| option.id);
        let Some(id) = id.filter(|id| can_share(*id)) else {
            let text =
                format!("Skipping the shared option '{shown}', which this release cannot share");
            remarks.warnings.push(text);
            continue;
        };
        changes.shared.insert(id);
        match config.update(&[(name, value)], SetContext::default()) {
            Ok(updates) => changes.updates.extend(updates),
            Err(SetError::Refused { reason, .. }) => {
                remarks
                    .failures
                    .push(format!("option '{shown}' ({reason})"));
            }
            Err(error) => remarks.failures.push(format!("option '{shown}' ({error})")),
        }
    }
    let warnings = changes.updates.iter().filter_map(|it| it.warning.clone());
    remarks.warnings.extend(warnings);
    changes
}

/// Executes `CLUSTER CONFIG-SET`. Returns the value of `requirepass`, if that is among `args`.
pub(super) fn set<'a>(
    section: &mut Section,
    args: &[&'a [u8]],
    local: &Config,
) -> Result<Option<&'a [u8]>, EditError> {
    let pairs = Vec::from_iter(
        args.as_chunks()
            .0
            .iter()
            .map(|&[name, value]| (name, value)),
    );
    let (mut ids, mut password) = (Vec::new(), None);
    for (name, value) in &pairs {
        let option = find(name)?;
        match reason_not_to_share(option) {
            _ if option.id == Id::REQUIREPASS => password = Some(*value),
            Some(reason) => return Err(cannot_share(option.id, reason)),
            None => ids.push(option.id),
        }
    }
    let mut config = local.clone();
    apply(section, &mut config, &mut Remarks::default());
    let updated = config.update(&pairs, SetContext::default());
    updated.map_err(|error| EditError::new(error.to_string()))?;
    for id in ids {
        check_keeps_nodes_connected(&config, id)?;
        section.extend([entry(&config, id)]);
    }
    Ok(password)
}

/// Refuses a value that would close the connections over which the next document travels.
fn check_keeps_nodes_connected(config: &Config, id: Id) -> Result<(), EditError> {
    let [normal, ..] = config.output_buffer_limits();
    let is_low = |limit: u64| (1..BUFFER_MIN).contains(&limit);
    let minimum = match id {
        Id::MAXCLIENTS if config.maxclients() < CLIENTS_MIN => CLIENTS_MIN.into(),
        Id::CLIENT_OUTPUT_BUFFER_LIMIT if is_low(normal.hard) || is_low(normal.soft) => BUFFER_MIN,
        Id::CLIENT_QUERY_BUFFER_LIMIT if is_low(config.client_query_buffer_limit()) => BUFFER_MIN,
        Id::PROTO_MAX_BULK_LEN if is_low(config.proto_max_bulk_len()) => BUFFER_MIN,
        _ => return Ok(()),
    };
    let reason = format!("a limit below {minimum} would disconnect the nodes. Use a higher one");
    Err(cannot_share(id, &reason))
}

/// Executes `CLUSTER CONFIG-UNSET`. The name may be one that only a later release knows.
pub(super) fn unset(section: &mut Section, name: &[u8]) -> Result<(), EditError> {
    let option = match find(name) {
        Err(_) if !name.starts_with(TOMBSTONE) && bury(section, &name.to_ascii_lowercase()) => {
            return Ok(());
        }
        found => found?,
    };
    if is_always_shared(option.id) || VOTED.contains(&option.id) || option.id == Id::REQUIREPASS {
        return Err(EditError::new(format!(
            "ERR The option '{}' is always shared. Change it with CLUSTER CONFIG-SET",
            option.name
        )));
    }
    bury(section, option.name.as_bytes());
    Ok(())
}

/// Replaces an option with its tombstone. Returns `false` if the option is not shared.
fn bury(section: &mut Section, name: &[u8]) -> bool {
    let Some(value) = section.remove(name) else {
        return false;
    };
    let tombstone = section.entry([TOMBSTONE, name].concat()).or_default();
    let count = parse_tombstone(tombstone).map_or(0, |it| it.0);
    *tombstone = [format!("{} ", count.wrapping_add(1)).as_bytes(), &value].concat();
    true
}

fn parse_tombstone(text: &[u8]) -> Option<(u64, &[u8])> {
    let (count, rest) = text.split_at(text.iter().position(|byte| *byte == b' ')?);
    Some((str::from_utf8(count).ok()?.parse().ok()?, &rest[1..]))
}

/// Turns each tombstone that `earlier` lacks back into its option, unless that is shared again.
pub(super) fn restore_unset(section: &mut Section, earlier: &Section) {
    let is_new = |name: &Vec<u8>, value: &mut Vec<u8>| {
        name.starts_with(TOMBSTONE) && earlier.get(name) != Some(value)
    };
    for (name, tombstone) in Vec::from_iter(section.extract_if(.., is_new)) {
        if let Some((_, value)) = parse_tombstone(&tombstone) {
            let option = section.entry(name[TOMBSTONE.len()..].into());
            option.or_insert_with(|| value.into());
        }
    }
}

fn find(name: &[u8]) -> Result<&'static Definition, EditError> {
    let unknown = || SetError::Unknown(String::from_utf8_lossy(name).into_owned());
    let (option, _) = options::find(name).ok_or_else(|| EditError::new(unknown().to_string()))?;
    Ok(option)
}

fn cannot_share(id: Id, reason: &str) -> EditError {
    let name = id.definition().name;
    EditError::new(format!(
        "ERR The option '{name}' cannot be shared: {reason}"
    ))
}
