//! The properties of a request that decide how a checker can predict its result.

use shoal_commands::{Attributes, Command, CommandFlags, Group, TABLE};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Class {
    pub(crate) reply: Reply,
    pub(crate) effect: Effect,
    pub(crate) scope: Scope,
    /// Whether the reply may wait for another client or a timeout. The timeout is always finite.
    pub(crate) blocks: bool,
    /// Whether the request may affect how later requests on its connection are handled.
    pub(crate) changes_connection: bool,
}

/// How the replies of two servers with the same data compare.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Reply {
    /// Equal, except that `EVALSHA` fails on a node that lacks the script.
    Deterministic,
    /// Equal except for the order of the elements.
    Unordered,
    Random,
    /// Equal if their clocks are, and have been for earlier writes.
    TimeDependent,
    /// Unrelated, because they describe a node, a connection or the encoding of a value.
    NodeLocal,
}

/// How a request changes keys and function libraries.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Effect {
    None,
    Deterministic,
    /// The server chooses the elements to remove.
    Random,
    TimeDependent,
}

/// The state that a request accesses.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Scope {
    /// The keys among its arguments.
    Keys,
    /// Any key of the node, or its function libraries.
    Dataset,
    /// No data.
    Node,
    /// No data, but the request interrupts other clients or changes the node's role.
    Disruptive,
}

impl Class {
    pub(super) fn of(spec: &Command, args: &[Vec<u8>]) -> Self {
        let has_word = |word: &&str| args.iter().any(|arg| arg == word.as_bytes());
        let has = |words: &[&str]| words.iter().any(has_word);
        let scope = Scope::of(spec);
        let effect = Effect::of(spec, scope, has);
        let attributes = Attributes::of(TABLE.number_of(spec));
        let blocks = if attributes.contains(Attributes::OPTIONAL_BLOCKING) {
            has(&["BLOCK"])
        } else {
            spec.flags.contains(CommandFlags::BLOCKING) || matches!(spec.name, "wait" | "waitaof")
        };
        Self {
            reply: Reply::of(spec, scope, effect, has),
            effect,
            scope,
            blocks,
            changes_connection: scope != Scope::Disruptive && changes_connection(spec),
        }
    }
}

impl Reply {
    fn of(spec: &Command, scope: Scope, effect: Effect, has: impl Fn(&[&str]) -> bool) -> Self {
        match spec.name {
            "ping" | "echo" => Self::Deterministic,
            _ if scope != Scope::Keys && effect == Effect::None => Self::NodeLocal,
            "dump" | "memory|usage" | "xinfo|stream" | "xinfo|consumers" => Self::NodeLocal,
            "json.debug" => Self::NodeLocal,
            name if name.starts_with("object|") => Self::NodeLocal,
            name if name.ends_with("ttl") || name.ends_with("expiretime") => Self::TimeDependent,
            "xclaim" | "xautoclaim" | "xpending" | "xidmprecord" => Self::TimeDependent,
            _ if effect == Effect::Random => Self::Random,
            _ if effect == Effect::TimeDependent && has(&["*", "GT", "LT"]) => Self::TimeDependent,
            "xadd" | "xtrim" => Self::Deterministic,
            _ if spec.tips.contains(&"nondeterministic_output") => Self::Random,
            _ if spec.tips.contains(&"nondeterministic_output_order") => Self::Unordered,
            _ => Self::Deterministic,
        }
    }
}

impl Effect {
    fn of(spec: &Command, scope: Scope, has: impl Fn(&[&str]) -> bool) -> Self {
        match spec.name {
            "cluster|flushslot" => Self::Deterministic,
            _ if !spec.may_write() || !matches!(scope, Scope::Keys | Scope::Dataset) => Self::None,
            "spop" => Self::Random,
            // Approximate trimming depends on how the entries are stored.
            "xadd" | "xtrim" if has(&["~"]) => Self::Random,
            "setex"
            | "psetex"
            | "restore"
            | "restore-asking"
            | "xreadgroup"
            | "xclaim"
            | "xautoclaim"
            | "xidmprecord"
            | "xgroup|createconsumer" => Self::TimeDependent,
            name if name.contains("expire") => Self::TimeDependent,
            _ if has(&["EX", "PX", "EXAT", "PXAT", "*"]) => Self::TimeDependent,
            _ => Self::Deterministic,
        }
    }
}

impl Scope {
    fn of(spec: &Command) -> Self {
        match spec.name.split_once('|').unwrap_or((spec.name, "")) {
            ("shutdown", _)
            | (_, "kill")
            | ("client", "pause" | "unpause" | "unblock" | "import-lease")
            | ("cluster", "failover" | "cancelslotmigrations") => Self::Disruptive,
            _ if spec.group == Group::PubSub => Self::Node,
            _ if !spec.key_specs.is_empty() && spec.name != "clusterscan" => Self::Keys,
            ("dbsize" | "keys" | "scan" | "randomkey" | "clusterscan", _)
            | ("function", "list" | "dump")
            | ("cluster", "flushslot" | "countkeysinslot" | "getkeysinslot") => Self::Dataset,
            _ if spec.flags.contains(CommandFlags::WRITE) => Self::Dataset,
            _ => Self::Node,
        }
    }
}

fn changes_connection(spec: &Command) -> bool {
    match spec.name.split_once('|').unwrap_or((spec.name, "")) {
        ("ping" | "echo", _)
        | ("client", "getname" | "getredir" | "help" | "id" | "info" | "list" | "trackinginfo") => {
            false
        }
        ("monitor" | "asking" | "readonly" | "readwrite", _) | ("script", "debug") => true,
        (name, _) if name.ends_with("subscribe") => true,
        _ => matches!(spec.group, Group::Connection | Group::Transactions),
    }
}
