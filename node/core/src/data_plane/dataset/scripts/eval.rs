//! `EVAL`, `EVALSHA`, `FCALL` and their read-only forms.

use std::borrow::Cow;

use shoal_keyspace::command::CommandFlags;
use shoal_resp::Version;
use shoal_script::{Execution, Run, ScriptFlags, StartError, sha1_hex};
use shoal_slots::Slot;
use smallvec::SmallVec;

use super::busy::Suspended;
use super::host::{Rights, State};
use super::{Running, Sha, sha_of};
use crate::data_plane::clients::session::Flags;
use crate::data_plane::dataset::evict::Room;
use crate::data_plane::execution::call::{Call, Flow, parse_i64};
use crate::data_plane::execution::slow_path::SlowPath;
use crate::data_plane::{ClientId, DataPlane};

const NO_SCRIPT: &str = "NOSCRIPT No matching script. Please use EVAL.";

/// `EVAL script numkeys [key ...] [arg ...]`, or `EVAL_RO`.
pub(crate) fn eval(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let text = call.arg(1).unwrap_or_default();
    let known = plane.scripts.at_hand.take();
    let keys = match split_keys(call, "ERR value is not an integer or out of range") {
        Ok(keys) => keys,
        Err(text) => return plane.clients.error(call.client, text),
    };
    let sha = known.unwrap_or_else(|| sha1_hex(text));
    let scripts = &mut plane.scripts.scripts;
    let loaded = if call.client.is_nobody() {
        // Before version 7, Redis replicates and logs EVALSHA for any script that it has sent once.
        // Evicting the script would lose the writes of those calls.
        scripts.load(sha, text)
    } else {
        let evicted = scripts.load_evictable(sha, text);
        evicted.map(|evicted| plane.stats.evicted_scripts += evicted as u64)
    };
    if let Err(error) = loaded {
        let text = [b"ERR ", &error.0[..]].concat();
        plane.clients.reply(call.client).error_bytes(&text);
        return Flow::Next;
    }
    run_script(plane, call, &sha, keys)
}

/// `EVALSHA sha1 numkeys [key ...] [arg ...]`, or `EVALSHA_RO`.
pub(crate) fn evalsha(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let Some(sha) = call.arg(1).and_then(sha_of) else {
        return plane.clients.error(call.client, NO_SCRIPT);
    };
    let keys = match split_keys(call, "ERR value is not an integer or out of range") {
        Ok(keys) => keys,
        Err(text) => return plane.clients.error(call.client, text),
    };
    run_script(plane, call, &sha, keys)
}

/// `FCALL function numkeys [key ...] [arg ...]`, or `FCALL_RO`.
pub(crate) fn fcall(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let name = call.arg(1).unwrap_or_default();
    let function = plane.scripts.functions.libraries.function(name);
    let Some((name, flags)) = function.map(|(name, function)| (name.to_vec(), function.flags))
    else {
        return plane.clients.error(call.client, "ERR Function not found");
    };
    let keys = match split_keys(call, "ERR Bad number of keys provided") {
        Ok(keys) => keys,
        Err(text) => return plane.clients.error(call.client, text),
    };
    let started =
        |plane: &DataPlane, run: &Run<'_>| plane.scripts.functions.libraries.start(&name, run);
    execute(plane, call, flags, &name, keys, started)
}

/// How many of the arguments from the third on are keys.
fn split_keys(call: &Call<'_>, not_a_number: &'static str) -> Result<usize, &'static str> {
    let count = call.arg(2).and_then(parse_i64).ok_or(not_a_number)?;
    let given = call.args.len().saturating_sub(3);
    match usize::try_from(count) {
        Ok(count) if count <= given => Ok(count),
        Ok(_) => Err("ERR Number of keys can't be greater than number of args"),
        Err(_) => Err("ERR Number of keys can't be negative"),
    }
}

fn run_script(plane: &mut DataPlane, call: &Call<'_>, sha: &Sha, keys: usize) -> Flow {
    let Some(flags) = plane.scripts.scripts.flags(sha) else {
        return plane.clients.error(call.client, NO_SCRIPT);
    };
    let started = |plane: &DataPlane, run: &Run<'_>| plane.scripts.scripts.start(sha, run);
    execute(plane, call, flags, sha, keys, started)
}

/// Checks whether a script may run at all, and runs it: to its end, or until others should have their turn.
fn execute(
    plane: &mut DataPlane,
    call: &Call<'_>,
    flags: ScriptFlags,
    name: &[u8],
    keys: usize,
    start: impl FnOnce(&DataPlane, &Run<'_>) -> Option<Result<Execution, StartError>>,
) -> Flow {
    let read_only = call.spec.flags.contains(CommandFlags::READONLY);
    let out_of_memory =
        !call.client.is_nobody() && plane.evictor.is_over() && plane.make_room() == Room::None;
    if let Some(text) = plane.refusal_of_script(call.client, flags, read_only, out_of_memory) {
        return plane.clients.error(call.client, &text);
    }
    let (version, kept_flags, kept_db) = match plane.clients.get(call.client) {
        Some(session) => (session.version, session.flags, session.db),
        None => (Version::Resp2, Flags::empty(), plane.scripts.applied_in),
    };
    let words: SmallVec<[&[u8]; 8]> = call.args.iter().skip(3).collect();
    let (keys, argv) = words.split_at_checked(keys).unwrap_or((&words, &[]));
    let mut rights = Rights {
        read_only,
        flags: match plane.settings.cross_slot_keys {
            true => flags | ScriptFlags::ALLOW_CROSS_SLOT_KEYS,
            false => flags,
        },
        out_of_memory,
        asking: plane.scripts.asking,
        slot: None,
    };
    if !rights.may_cross_slots() {
        rights.slot = keys.first().map(|key| Slot::of_key(key));
    }
    let run = Run {
        keys,
        argv,
        version,
    };
    let execution = match start(plane, &run) {
        Some(Ok(execution)) => execution,
        Some(Err(error)) => return plane.clients.error(call.client, &format!("ERR {error}")),
        None => return plane.clients.error(call.client, NO_SCRIPT),
    };
    plane.scripts.running = Some(Running::new(plane, call));
    let flow = plane.begin_script(
        execution,
        Suspended {
            state: State::new(call.client, rights, kept_db),
            kept_flags,
            kept_db,
            opens_unit: !call.client.is_nobody() && !plane.stream.is_open(),
            offset: plane.primary.offset(),
            now: call.now,
        },
    );
    if plane.scripts.is_suspended() {
        let user = plane.user_of(call.client).cloned();
        if let Some(running) = &mut plane.scripts.running {
            running.describe(call, name, user);
        }
    }
    flow
}

impl DataPlane {
    /// What forbids a script as a whole to run.
    fn refusal_of_script(
        &self,
        client: ClientId,
        flags: ScriptFlags,
        read_only: bool,
        out_of_memory: bool,
    ) -> Option<Cow<'static, str>> {
        if client.is_nobody() {
            return None;
        }
        let obeyed = self.clients.flags_of(client).contains(Flags::REPLICA);
        let stale = self.slow_path.contains(SlowPath::STALE);
        if flags.contains(ScriptFlags::UNDECLARED) {
            return stale.then_some(
                "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'."
                    .into(),
            );
        }
        if flags.contains(ScriptFlags::NO_CLUSTER) && self.settings.cluster_enabled {
            return Some("ERR Can not run script on cluster, 'no-cluster' flag is set.".into());
        }
        if stale && !flags.contains(ScriptFlags::ALLOW_STALE) {
            return Some("MASTERDOWN Link with MASTER is down, replica-serve-stale-data is set to 'no' and 'allow-stale' flag \
                 is not set on the script.".into());
        }
        if !flags.contains(ScriptFlags::NO_WRITES) {
            if self.is_replica() && self.settings.replica_read_only && !obeyed {
                return Some(
                    "READONLY Can not run script with write flag on readonly replica".into(),
                );
            }
            if self.slow_path.contains(SlowPath::DISK) && !obeyed && self.disk_refusal().is_some() {
                return self.disk_refusal_of_script().map(Cow::Owned);
            }
            if read_only {
                return Some(
                    "ERR Can not execute a script with write flag using *_ro command.".into(),
                );
            }
            if self.lacks_replicas() {
                return Some("NOREPLICAS Not enough good replicas to write.".into());
            }
        }
        let frugal = flags.intersects(ScriptFlags::ALLOW_OOM | ScriptFlags::NO_WRITES);
        (out_of_memory && !frugal).then_some("OOM allow-oom flag is not set on the script, can not run it when used memory > 'maxmemory'".into())
    }

    /// What scripts that may write are told while the disk fails.
    fn disk_refusal_of_script(&self) -> Option<String> {
        if self.save_refusal().is_some() {
            return Some(
                "MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to disk. \
                 Writable scripts are blocked. Use 'no-writes' flag for read only scripts."
                    .to_owned(),
            );
        }
        let text = self.aof.refusal()?;
        let (_, error) = text.rsplit_once(": ").unwrap_or(("", &text));
        Some(format!(
            "MISCONF Redis is configured to persist data to AOF, but it's currently unable to persist to disk. \
             Writable scripts are blocked. Use 'no-writes' flag for read only scripts. AOF error: {error}"
        ))
    }
}
