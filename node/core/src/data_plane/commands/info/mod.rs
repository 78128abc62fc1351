//! `INFO`: selects and orders the sections, which the submodules produce.
//!
//! Field names match Redis, because tools parse them. If a tool is known to read a field about a
//! feature that Shoal lacks, such as forking, the field is present with a
//! constant value such as 0.

mod health;
mod memory;
mod persistence;
mod proxy;
mod replication;
mod server;
mod stats;
pub(crate) mod tls;

use core::time::Duration;

use shoal_acl::{Databases, User};
use shoal_keyspace::command::resolve;
use shoal_resp::Args;

use super::mode::Mode;
use crate::data_plane::base::{Call, ClientId, Lines, Outcome, PeerInfo, Reply, is_word};
use crate::data_plane::clients::Flags;
use crate::data_plane::{DataPlane, sentinel};

/// Determines whether `INFO default`, `INFO all` and `INFO everything` include a section. Every
/// section can also be requested by its name.
#[derive(Clone, Copy, Eq, PartialEq)]
enum Group {
    /// Included in `INFO` without arguments, and with `default`, `all` or `everything`.
    Default,
    /// Included only in `INFO all` and `INFO everything`.
    All,
    None,
}

/// The name of a section, its group, and the function that produces its lines.
type Section = (&'static str, Group, fn(&DataPlane, &Caller<'_>) -> Lines);

/// The properties of the calling client that affect the reply.
struct Caller<'a> {
    id: ClientId,
    flags: Flags,
    mode: Mode,
    peer: &'a PeerInfo,
    user: Option<&'a User>,
}

#[rustfmt::skip]
static SECTIONS: &[Section] = &[
    ("Server", Group::Default, |plane, caller| server::server(plane, caller.mode)),
    ("TLS", Group::All, |plane, _| tls::tls(plane)),
    ("Clients", Group::Default, |plane, caller| server::clients(plane, caller.flags)),
    ("Memory", Group::Default, |plane, _| memory::memory(plane)),
    ("Persistence", Group::Default, |plane, _| persistence::persistence(plane)),
    ("Stats", Group::Default, |plane, caller| stats::stats(plane, caller.flags)),
    ("Replication", Group::Default, |plane, caller| replication::replication(plane, caller.flags)),
    ("CPU", Group::Default, |plane, _| server::cpu(&plane.env.process, &plane.telemetry.timing)),
    ("Modules", Group::Default, |plane, _| server::modules(plane.keyspace.extensions())),
    ("Commandstats", Group::All, |plane, _| stats::commandstats(&plane.telemetry.timing)),
    ("Errorstats", Group::Default, |plane, _| stats::errorstats(&plane.clients)),
    ("Latencystats", Group::All, |plane, _| stats::latencystats(&plane.telemetry.timing, &plane.env.settings)),
    ("Cluster", Group::Default, |plane, caller| server::cluster(plane, caller.mode)),
    ("Keyspace", Group::Default, |plane, _| server::keyspace(&plane.keyspace, &plane.env.settings)),
    ("Sharding", Group::None, sharding),
    ("Health", Group::None, |plane, _| health::health(plane)),
    ("Debug", Group::None, |plane, _| stats::debug(&plane.telemetry.timing)),
];

/// The sections for a connection to the Sentinel port.
#[rustfmt::skip]
static SENTINEL_SECTIONS: &[Section] = &[
    ("Server", Group::Default, |plane, caller| server::server(plane, caller.mode)),
    ("Clients", Group::Default, |plane, _| sentinel::info::clients(&plane.clients, &plane.env.settings)),
    ("Stats", Group::Default, |plane, _| sentinel::info::stats(plane.sentinel.as_deref())),
    ("CPU", Group::Default, |plane, _| server::cpu(&plane.env.process, &plane.telemetry.timing)),
    ("Sentinel", Group::Default, |plane, caller| sentinel::info::sentinel(plane.sentinel.as_deref(), &plane.env, caller.peer)),
];

/// `INFO [section ...]`.
pub(crate) fn info(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    let has = |word: &str| call.args.iter().skip(1).any(|arg| is_word(arg, word));
    let all = has("all") || has("everything");
    let default = call.args.len() == 1 || has("default");
    let mut text = String::with_capacity(4096);
    // A script can call `INFO` after its client has disconnected.
    let (session, unknown) = (plane.clients.get(call.client), PeerInfo::default());
    let flags = plane.clients.flags_of(call.client);
    // Cluster clients and tools recognize a node by its mode, whatever their database. Only a
    // script asks in order to learn which keys it may use.
    let unsharded = plane.keyspace.unsharded_databases();
    let hides_cluster = plane.executor.scripts.is_running_for(call.client)
        && session.is_some_and(|session| unsharded.contains(session.db));
    let caller = Caller {
        id: call.client,
        flags,
        mode: match hides_cluster {
            true => Mode::Standalone,
            false => Mode::of(flags, &plane.env.settings),
        },
        peer: session.map_or(&unknown, |session| &session.info.peer),
        user: session.map(|session| &*session.user),
    };
    let sections = match caller.mode {
        Mode::Sentinel => SENTINEL_SECTIONS,
        Mode::Standalone | Mode::Cluster => SECTIONS,
    };
    for &(name, group, lines) in sections {
        if has(name) || (all && group != Group::None) || (default && group == Group::Default) {
            push_section(&mut text, name, lines(plane, &caller));
        }
    }
    if flags.contains(Flags::ONE_SERVER) && (has("proxy") || all || default) {
        let lines = proxy::proxy(plane, &caller, &text);
        push_section(&mut text, "Proxy", lines);
    }
    Ok(Reply::Text(text))
}

/// Shows the names of keys only to a user who may list and read all keys of their database.
fn sharding(plane: &DataPlane, caller: &Caller<'_>) -> Lines {
    let words: [&[u8]; 2] = [b"SCAN", b"0"];
    let (args, count) = (Args::from_slices(&words), plane.env.settings.databases);
    let shows_keys = |selected| {
        let databases = Databases { selected, count };
        (caller.user.zip(resolve(args).ok()))
            .is_some_and(|(user, scan)| user.may_read_all_keys_in(databases, scan, args))
    };
    (plane.telemetry.sharding).info(plane.outbox.now.instant, shows_keys)
}

fn push_section(text: &mut String, name: &str, lines: Lines) {
    let separator = if text.is_empty() { "" } else { "\r\n" };
    text.extend([separator, "# ", name, "\r\n"]);
    for (name, mut value) in lines {
        // Replace line breaks, so that a value cannot inject additional `INFO` fields.
        if value.contains(['\r', '\n']) {
            value = value.replace(['\r', '\n'], "_");
        }
        text.extend([&*name, ":", &value, "\r\n"]);
    }
}

/// Formats `part` as a percentage of `total`, which may be 0.
fn percent(part: u64, total: u64) -> String {
    match total {
        0 => "0.00".to_owned(),
        _ => format!("{:.2}", part as f64 * 100.0 / total as f64),
    }
}

/// Returns a duration in whole seconds, or -1 if there is none.
fn seconds(duration: Option<Duration>) -> i128 {
    duration.map_or(-1, |duration| duration.as_secs().into())
}

/// Formats a byte count as `used_memory_human` does, such as `1.50M`.
pub(crate) fn human(bytes: u64) -> String {
    let mut value = bytes as f64;
    if bytes < 1024 {
        return format!("{bytes}B");
    }
    for unit in ["K", "M", "G", "T"] {
        value /= 1024.0;
        if value < 1024.0 {
            return format!("{value:.2}{unit}");
        }
    }
    format!("{:.2}P", value / 1024.0)
}
