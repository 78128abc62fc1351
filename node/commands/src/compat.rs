//! Deprecated items, kept so that existing programs compile.
//!
//! The enums are frozen: a new variant would break exhaustive matches, so new commands get none.

#![allow(deprecated)]

use crate::const_str::str_eq;
use crate::{ArgSpec, COMMAND_COUNT, Command, Group, KeyFlags, KeySpec};

#[doc(hidden)]
#[deprecated = "renamed to `COMMAND_COUNT`"]
pub const NUMBERS: usize = COMMAND_COUNT;

impl<H: Copy> Command<H> {
    /// Creates a container command, which requires a subcommand.
    #[doc(hidden)]
    #[deprecated = "define commands as entries of the `table` macro"]
    #[must_use]
    pub fn container(
        name: &'static str,
        group: Group,
        since: &'static str,
        subcommands: &'static [Self],
    ) -> Self
    where
        H: Default,
    {
        Self {
            subcommands,
            ..Self::new(name, -2, group, since, H::default())
        }
    }
}

impl<H> Command<H> {
    #[doc(hidden)]
    #[deprecated = "renamed to `accepts_arg_count`"]
    #[inline]
    #[must_use]
    pub const fn takes(&self, count: usize) -> bool {
        self.accepts_arg_count(count)
    }
}

impl ArgSpec {
    #[doc(hidden)]
    #[deprecated = "renamed to `with_key_spec`"]
    #[must_use]
    pub const fn led_by(self, key_spec: u8) -> Self {
        self.with_key_spec(key_spec)
    }
}

impl KeySpec {
    #[doc(hidden)]
    #[deprecated = "renamed to `after_keyword`"]
    #[must_use]
    pub const fn behind(word: &'static str, start_from: i16, flags: KeyFlags) -> Self {
        Self::after_keyword(word, start_from, flags)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `with_notes`"]
    #[must_use]
    pub const fn noting(self, notes: &'static str) -> Self {
        self.with_notes(notes)
    }
}

macro_rules! frozen_enums {
    (
        node { $($node:ident,)* }
        $($kind:ident $container:ident($enum:ident) { $($subcommand:ident,)* })*
    ) => {
        /// The commands that the node executes itself, as opposed to those that only access keys.
        /// Commands added in later releases have no variant.
        #[deprecated(note = "has no variants for new commands; use `Command::name` or `Attributes`")]
        #[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
        #[doc(hidden)]
        pub enum NodeCommand {
            $($container($enum),)*
            $($node,)*
        }

        $(
            #[doc = concat!("The subcommands in [`NodeCommand::", stringify!($container), "`].")]
            #[deprecated(note = "has no variants for new subcommands; use `Command::name`")]
            #[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
            #[doc(hidden)]
            pub enum $enum { $($subcommand,)* }
        )*

        impl NodeCommand {
            /// Returns the variant for the command table entry with this kind and name, or `None`
            /// if the command was added after this enum was frozen.
            #[doc(hidden)]
            #[must_use]
            pub const fn of_row(kind: &str, name: &str) -> Option<Self> {
                if str_eq(kind, "node") {
                    $(if str_eq(name, stringify!($node)) {
                        return Some(Self::$node);
                    })*
                }
                $(if str_eq(kind, stringify!($kind)) {
                    $(if str_eq(name, stringify!($subcommand)) {
                        return Some(Self::$container($enum::$subcommand));
                    })*
                })*
                None
            }
        }
    };
}

frozen_enums! {
    node {
        Migrate, Discard, Exec, Multi, Unwatch, Watch, Auth, Echo, Hello, Ping, Quit, Reset, Select,
        Clusterscan, Asking, Readonly, Readwrite, Bgrewriteaof, Bgsave, Lastsave, Save, Monitor,
        Debug, Info, Lolwut, Shutdown, Time, Failover, Psync, Replconf, Replicaof, Role, Slaveof,
        Sync, Wait, Waitaof, Psubscribe, Publish, Punsubscribe, Spublish, Ssubscribe, Subscribe,
        Sunsubscribe, Unsubscribe, Eval, Evalsha, EvalshaRo, EvalRo, Fcall, FcallRo,
    }
    acl Acl(AclCommand) {
        Cat, Deluser, Dryrun, Genpass, Getuser, Help, List, Load, Log, Save, Setuser, Users, Whoami,
    }
    client Client(ClientCommand) {
        Caching, Capa, Getname, Getredir, Help, Id, Info, Kill, List, NoEvict, NoTouch, Pause,
        Reply, Setinfo, Setname, Tracking, Trackinginfo, Unblock, Unpause,
    }
    cluster Cluster(ClusterCommand) {
        Addslots, Addslotsrange, Bumpepoch, Cancelslotmigrations, CountFailureReports,
        Countkeysinslot, Delslots, Delslotsrange, Events, Failover, Flushslot, Flushslots, Forget,
        Getkeysinslot, Getslotmigrations, Help, Info, Keyslot, Links, Meet, Migrateslots, Myid,
        Myshardid, Nodes, Replicas, Replicate, Reset, Saveconfig, SetConfigEpoch, Setslot, Shards,
        Slaves, Slotimport, SlotStats, Slots,
    }
    command Command(CommandCommand) {
        All, Count, Docs, Getkeys, Getkeysandflags, Help, Info, List,
    }
    commandlog Commandlog(CommandlogCommand) {
        Get, Help, Len, Reset,
    }
    config Config(ConfigCommand) {
        Get, Help, Resetstat, Rewrite, Set,
    }
    function Function(FunctionCommand) {
        Delete, Dump, Flush, Help, Kill, List, Load, Restore, Stats,
    }
    hotkeys Hotkeys(HotkeysCommand) {
        Get, Help, Reset, Start, Stop,
    }
    latency Latency(LatencyCommand) {
        Doctor, Graph, Help, Histogram, History, Latest, Reset,
    }
    memory Memory(MemoryCommand) {
        Doctor, Help, MallocStats, Purge, Stats,
    }
    module Module(ModuleCommand) {
        Help, List, Load, Loadex, Unload,
    }
    pubsub Pubsub(PubsubCommand) {
        Channels, Help, Numpat, Numsub, Shardchannels, Shardnumsub,
    }
    script Script(ScriptCommand) {
        Debug, Exists, Flush, Help, Kill, Load, Show,
    }
    slowlog Slowlog(SlowlogCommand) {
        Get, Help, Len, Reset,
    }
}
