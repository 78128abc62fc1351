//! `INFO`: which sections, in which order. What stands in them is in the files beside this one.
//!
//! The field names are the reference server's, because tools look for them. What does not exist here
//! (forks, defragmentation) is shown as the idle value where a tool is known to read it.

mod memory;
mod persistence;
mod replication;
mod server;
mod stats;

use crate::data_plane::DataPlane;
use crate::data_plane::execution::call::{Call, Flow, is_word};

/// Lines of one section.
pub(crate) type Lines = Vec<(&'static str, String)>;

struct Section {
    name: &'static str,
    title: &'static str,
    /// Shown without being asked for.
    default: bool,
    write: fn(&DataPlane, &mut String),
}

static SECTIONS: &[Section] = &[
    Section {
        name: "server",
        title: "Server",
        default: true,
        write: server::server,
    },
    Section {
        name: "clients",
        title: "Clients",
        default: true,
        write: server::clients,
    },
    Section {
        name: "memory",
        title: "Memory",
        default: true,
        write: memory::memory,
    },
    Section {
        name: "persistence",
        title: "Persistence",
        default: true,
        write: persistence::persistence,
    },
    Section {
        name: "stats",
        title: "Stats",
        default: true,
        write: stats::stats,
    },
    Section {
        name: "replication",
        title: "Replication",
        default: true,
        write: replication::replication,
    },
    Section {
        name: "cpu",
        title: "CPU",
        default: true,
        write: server::cpu,
    },
    Section {
        name: "modules",
        title: "Modules",
        default: true,
        write: |_, _| {},
    },
    Section {
        name: "commandstats",
        title: "Commandstats",
        default: false,
        write: stats::commandstats,
    },
    Section {
        name: "errorstats",
        title: "Errorstats",
        default: true,
        write: stats::errorstats,
    },
    Section {
        name: "latencystats",
        title: "Latencystats",
        default: false,
        write: stats::latencystats,
    },
    Section {
        name: "cluster",
        title: "Cluster",
        default: true,
        write: server::cluster,
    },
    Section {
        name: "keyspace",
        title: "Keyspace",
        default: true,
        write: server::keyspace,
    },
    Section {
        name: "debug",
        title: "Debug",
        default: false,
        write: stats::debug,
    },
];

/// `INFO [section ...]`.
pub(crate) fn info(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let asked: Vec<&[u8]> = call.args.slice(1..).iter().collect();
    let mut text = String::with_capacity(4096);
    for section in SECTIONS
        .iter()
        .filter(|section| section.is_asked_for(&asked))
    {
        if !text.is_empty() {
            text.push_str("\r\n");
        }
        text.push_str("# ");
        text.push_str(section.title);
        text.push_str("\r\n");
        (section.write)(plane, &mut text);
    }
    plane
        .clients
        .reply(call.client)
        .verbatim(b"txt", text.as_bytes());
    Flow::Next
}

impl Section {
    fn is_asked_for(&self, asked: &[&[u8]]) -> bool {
        if asked.is_empty() {
            return self.default;
        }
        asked.iter().any(|word| {
            is_word(word, self.name)
                || (self.name != "debug" && (is_word(word, "all") || is_word(word, "everything")))
                || (self.default && is_word(word, "default"))
        })
    }
}

/// Writes `name:value` lines.
pub(crate) fn put(text: &mut String, lines: Lines) {
    for (name, value) in lines {
        text.push_str(name);
        text.push(':');
        push_value(text, &value);
        text.push_str("\r\n");
    }
}

/// Appends a value, with line breaks replaced so that it cannot add fields.
fn push_value(text: &mut String, value: &str) {
    if value.contains(['\r', '\n']) {
        text.push_str(&value.replace(['\r', '\n'], "_"));
    } else {
        text.push_str(value);
    }
}

/// A number, a word, anything that can be shown, as a line's value.
macro_rules! lines {
    ($($name:literal: $value:expr),* $(,)?) => { vec![$(($name, $value.to_string())),*] };
}
pub(crate) use lines;

/// Bytes with a unit, as `used_memory_human` shows them: `1.50M`.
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
