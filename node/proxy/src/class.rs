//! The way in which the proxy handles each command.
//!
//! For the built-in commands, the tips cannot decide this: they allow `MSETEX` to be split despite
//! `NX`, and send `PING` to all shards.

use shoal_commands::{Attributes, Command, CommandFlags, TABLE};

use crate::merge::{Layout, Merge};
use crate::profile::Setting;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Class {
    /// Goes to the owner of its keys, or of slot 0 if it has none.
    Keyed,
    /// Like `Keyed`, but is split if its keys are in several slots.
    Split,
    /// Like `Keyed`, but may return any error after it has written.
    Script,
    /// Like `Keyed`, but may block its link.
    Blocking,
    /// Like `Keyed`, but never goes to a replica, whose statistics of a key lack the primary's reads.
    Object,
    /// Like `Keyed`, but its reply precedes the client's own copy of the message.
    Publish,
    /// Changes nothing, and any primary can answer it.
    Any,
    /// Goes to several nodes.
    Broadcast(Merge),
    /// Changes the users or options that a managed cluster shares.
    Edit,
    /// Changes the client's profile.
    Setting(Setting),
    Scan,
    Hello,
    Reset,
    Quit,
    /// Is answered by the proxy, after a node has checked the permission.
    Connection,
    /// Like `Connection`, but needs the table of all clients.
    Clients,
    /// Like `Any`, but also checks the links that deliver pushes.
    Ping,
    Multi,
    Exec,
    Discard,
    Watch,
    Unwatch,
    Wait,
    Subscribe,
    Unsubscribe,
    Tracking,
    Caching,
    /// Exists only in cluster mode.
    Cluster,
    /// Concerns one node.
    Refused,
}

impl Class {
    /// Returns the classes of all commands, by their numbers in the table.
    pub(crate) fn table() -> Vec<Self> {
        let class = |command| Self::of(command).unwrap_or(Self::Refused);
        TABLE.all().iter().map(class).collect()
    }

    /// Returns the class of an extension's command, which follows from its keys, flags and tips.
    pub(crate) fn of_extension(command: &Command) -> Self {
        let has_keys = !command.key_specs.is_empty();
        let has_policy = (command.tips.iter()).any(|tip| tip.starts_with("request_policy:"));
        if Layout::of(command).is_some() {
            Self::Split
        } else if has_keys {
            Self::Keyed
        } else if has_policy || command.flags.contains(CommandFlags::ADMIN) {
            // One node's reply would pass for that of the whole cluster.
            Self::Refused
        } else if command.may_write() {
            Self::Keyed
        } else {
            Self::Any
        }
    }

    fn of(command: &'static Command) -> Option<Self> {
        const SCRIPTS: Attributes = Attributes::RUNS_SCRIPT
            .union(Attributes::RUNS_CACHED_SCRIPT)
            .union(Attributes::RUNS_FUNCTION);
        const OF_ONE_NODE: Attributes =
            Attributes::NEEDS_OWN_PORT.union(Attributes::NEEDS_ONE_SERVER);
        let attributes = Attributes::of(TABLE.number_of(command));
        let (container, own) = command.name.split_once('|').unwrap_or((command.name, ""));
        Some(match (container, own) {
            ("acl", "deluser" | "setuser")
            | ("cluster", "config-set" | "config-unset")
            | ("config", "set") => Self::Edit,
            ("cluster" | "clusterscan" | "asking" | "restore-asking" | "trimslots", _) => {
                Self::Cluster
            }
            ("module", "list") => Self::Any,
            ("swapdb", _) => Self::Refused,
            _ if attributes.intersects(OF_ONE_NODE) => Self::Refused,

            ("del" | "exists" | "mget" | "mset" | "touch" | "unlink", _) => Self::Split,
            ("publish" | "spublish", _) => Self::Publish,
            ("scan", _) => Self::Scan,
            ("dbsize", _) => Self::Broadcast(Merge::Count),
            ("keys", _) => Self::Broadcast(Merge::Keys),
            ("randomkey", _) => Self::Broadcast(Merge::RandomKey),
            ("flushall" | "flushdb", _) => Self::Broadcast(Merge::Write),
            ("info", _) => Self::Broadcast(Merge::Info),
            ("config", "resetstat") => Self::Broadcast(Merge::ResetStats),
            ("function", "delete" | "flush" | "load" | "restore") => {
                Self::Broadcast(Merge::Libraries)
            }
            ("function" | "script", "kill") => Self::Broadcast(Merge::Kill),
            ("script", "exists") => Self::Broadcast(Merge::ScriptExists),
            ("script", "flush") => Self::Broadcast(Merge::ScriptFlush),
            ("script", "load") => Self::Broadcast(Merge::ScriptLoad),
            ("pubsub", "channels" | "shardchannels") => Self::Broadcast(Merge::Channels),
            ("pubsub", "numsub" | "shardnumsub") => Self::Broadcast(Merge::Subscribers),
            ("pubsub", "numpat") => Self::Broadcast(Merge::Patterns),

            ("auth", _) => Self::Setting(Setting::Login),
            ("select", _) => Self::Setting(Setting::Database),
            ("readonly" | "readwrite", _) => Self::Setting(Setting::ReplicaReads),
            ("client", "no-evict") => Self::Setting(Setting::NoEvict),
            ("client", "no-touch") => Self::Setting(Setting::NoTouch),
            ("client", "sync-replication") => Self::Setting(Setting::SyncReplication),
            ("hello", _) => Self::Hello,
            ("reset", _) => Self::Reset,
            ("quit", _) => Self::Quit,
            ("client", "capa" | "getname" | "id" | "reply" | "setinfo" | "setname")
            | ("role", _) => Self::Connection,
            ("client", "info" | "kill" | "list") => Self::Clients,
            ("ping", _) => Self::Ping,
            ("client", "tracking") => Self::Tracking,
            ("client", "caching") => Self::Caching,
            ("multi", _) => Self::Multi,
            ("exec", _) => Self::Exec,
            ("discard", _) => Self::Discard,
            ("watch", _) => Self::Watch,
            ("unwatch", _) => Self::Unwatch,
            ("wait" | "waitaof", _) => Self::Wait,
            ("subscribe" | "psubscribe" | "ssubscribe", _) => Self::Subscribe,
            ("unsubscribe" | "punsubscribe" | "sunsubscribe", _) => Self::Unsubscribe,

            ("command" | "echo" | "lastsave" | "lolwut" | "time", _)
            | ("acl", "cat" | "dryrun" | "genpass" | "getuser" | "list" | "users" | "whoami")
            | ("client", "getredir" | "trackinginfo")
            | ("config", "get")
            | ("function", "dump" | "list" | "stats")
            | ("script", "show")
            | (_, "help") => Self::Any,
            // A container without a subcommand is an arity error.
            _ if !command.subcommands.is_empty() => Self::Any,
            ("object", _) => Self::Object,
            _ if command.key_specs.is_empty() => return None,
            _ if attributes.intersects(SCRIPTS) => Self::Script,
            _ if command.flags.contains(CommandFlags::BLOCKING) => Self::Blocking,
            _ => Self::Keyed,
        })
    }
}

#[cfg(test)]
mod tests {
    use shoal_commands::{Group, KeyFlags, KeySpec};

    use super::*;

    #[test]
    fn every_command_has_a_class() {
        let missing = TABLE.all().iter().filter(|it| Class::of(it).is_none());
        assert_eq!(Vec::from_iter(missing.map(|it| it.name)), [""; 0]);
    }

    /// A node counts these commands in `INFO sharding` by their attribute.
    #[test]
    fn attribute_marks_the_commands_that_only_a_proxy_refuses_in_a_transaction() {
        for command in TABLE.all() {
            let attributes = Attributes::of(TABLE.number_of(command));
            let is_refused = match Class::of(command) {
                Some(Class::Broadcast(Merge::ScriptExists | Merge::ScriptLoad)) => false,
                Some(Class::Broadcast(merge)) => !merge.covers_keys(),
                Some(Class::Setting(setting)) => setting != Setting::Database,
                Some(Class::Scan | Class::Hello | Class::Connection | Class::Clients) => true,
                Some(Class::Wait | Class::Subscribe | Class::Unsubscribe) => true,
                class => matches!(class, Some(Class::Tracking | Class::Caching)),
            };
            let is_marked = attributes.contains(Attributes::NO_PROXY_MULTI);
            assert_eq!(is_marked, is_refused, "{}", command.name);
        }
    }

    #[test]
    fn every_split_command_has_a_layout() {
        let is_split = |it: &&'static Command| Class::of(it) == Some(Class::Split);
        for command in TABLE.all().iter().filter(is_split) {
            assert!(Layout::of(command).is_some(), "{}", command.name);
        }
    }

    #[test]
    fn extension_command_is_classified_by_its_keys_flags_and_tips() {
        const KEYS: &[KeySpec] = &[KeySpec::range(1, -1, 1, KeyFlags::RO)];
        let blank = Command::new("x.do", -1, Group::Module, "", ());
        let keyed = blank.keys_at(KEYS);
        for (command, class) in [
            (keyed, Class::Keyed),
            (keyed.tips(&["request_policy:multi_shard"]), Class::Split),
            (blank, Class::Any),
            (blank.flags(CommandFlags::WRITE), Class::Keyed),
            (blank.flags(CommandFlags::ADMIN), Class::Refused),
            (blank.tips(&["request_policy:all_shards"]), Class::Refused),
        ] {
            assert_eq!(Class::of_extension(&command), class, "{command:?}");
        }
    }

    #[test]
    fn no_administrative_command_is_routed_by_keys_except_pfdebug() {
        let is_forwarded = |it: &&'static Command| Class::of(it) == Some(Class::Keyed);
        let admin = TABLE.all().iter().filter(is_forwarded);
        let admin = admin.filter(|it| it.flags.contains(CommandFlags::ADMIN));
        assert_eq!(Vec::from_iter(admin.map(|it| it.name)), ["pfdebug"]);
    }
}
