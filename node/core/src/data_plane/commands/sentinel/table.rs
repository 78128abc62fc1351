//! The commands of the Sentinel port. These are the commands of Valkey's Sentinel, and `QUIT`.

use std::sync::LazyLock;

use shoal_keyspace::command::{
    CommandFlags, CommandSpec, Group, Handler as NoHandler, find_by_full_name, reply,
};
use shoal_resp::Args;

use crate::data_plane::DataPlane;
use crate::data_plane::base::{Call, Flow, Outcome, is_word};
use crate::data_plane::clients::acl::commands::AclContext;
use crate::data_plane::clients::acl::{Access, AclFile, commands as acl};
use crate::data_plane::clients::pubsub::Topic;
use crate::data_plane::commands::command::describe_with;
use crate::data_plane::commands::connection::ConnectionContext;
use crate::data_plane::commands::{connection, help, pubsub};
use crate::data_plane::sentinel::command;
use crate::data_plane::sentinel::command::Subcommand;

/// How the Sentinel port executes a command.
#[derive(Clone, Copy)]
pub(super) enum Handler {
    /// With the same handler as the data port.
    Shared,
    /// With a handler of its own.
    Own(fn(&mut DataPlane, &Call<'_>) -> Outcome),
    /// With the users of the Sentinel port, like the next two.
    Login(fn(ConnectionContext<'_>, &Call<'_>) -> Outcome),
    Acl(fn(AclContext<'_>, &Call<'_>) -> Outcome),
    Users(fn(&mut Access, &Call<'_>) -> Outcome),
    /// With the channels of the Sentinel port.
    Subscription(
        fn(pubsub::SubscriptionContext<'_>, &Call<'_>, Topic) -> Flow,
        Topic,
    ),
    /// A subcommand of `SENTINEL`.
    Sentinel(Subcommand),
    /// Not at all. The text completes the error reply.
    Refused(&'static str),
}

const NO_PAUSE: Handler = Handler::Refused("Clients must always be able to find the primary");
const FIXED: Handler =
    Handler::Refused("The port describes its own cluster, under the name sentinel-master-name");
const NO_MONITORING: Handler = Handler::Refused("Use the cluster-* options of the data port");
const DESCRIBE: Handler = Handler::Own(|plane, call| {
    describe_with(plane, call, |_, args, out| {
        reply::describe_only(&COMMANDS, args, out)
    })
    .into()
});

const SHOW_HELP: Handler =
    Handler::Own(|plane, call| help::show(&mut plane.clients, call, HELP).into());

#[rustfmt::skip]
const HELP: help::Lines = &[
    ("CKQUORUM <master-name>", "Check that this node reaches a majority of the voters."),
    ("CONFIG GET <pattern> [<pattern> ...]", "Return the options that correspond to Sentinel's."),
    ("FAILOVER <master-name> [COORDINATED]", "Promote this node if it is a suitable replica, and otherwise the best replica."),
    ("FLUSHCONFIG", "Do nothing, because each change of the cluster is saved at once."),
    ("GET-MASTER-ADDR-BY-NAME <master-name>", "Return the host and port of the primary."),
    ("IS-MASTER-DOWN-BY-ADDR <host> <port> <epoch> <runid>", "Return whether the primary has this address and is down."),
    ("MASTER <master-name>", "Describe the primary."),
    ("MASTERS", "Describe the primary, as a list with one element."),
    ("MYID", "Return the ID of this node."),
    ("PENDING-SCRIPTS", "Return an empty list, because no scripts are run."),
    ("REPLICAS <master-name>", "Describe the replicas."),
    ("RESET <pattern>", "Stop listing the replicas that are down, until they return."),
    ("SENTINELS <master-name>", "Describe the other voters."),
];

/// The commands that the data port has too. Each subcommand follows its container.
#[rustfmt::skip]
static COMMON: &[(&str, Handler)] = &[
    ("acl", Handler::Shared),
    ("acl|cat", Handler::Own(|plane, call| acl::cat_among(&mut plane.clients, call, COMMANDS.iter(), &[]))),
    ("acl|deluser", Handler::Acl(acl::deluser)),
    ("acl|dryrun", Handler::Acl(|cx, call| acl::dryrun_of(cx, call, find(call.args.slice(3..))))),
    ("acl|genpass", Handler::Shared),
    ("acl|getuser", Handler::Acl(|cx, call| acl::getuser(cx, call).into())),
    ("acl|help", Handler::Shared),
    ("acl|list", Handler::Users(acl::list)),
    ("acl|load", Handler::Acl(|cx, call| acl::wait_for_file(cx, call, AclFile::load))),
    ("acl|log", Handler::Acl(acl::log)),
    ("acl|save", Handler::Acl(|cx, call| acl::wait_for_file(cx, call, AclFile::save))),
    ("acl|setuser", Handler::Acl(acl::setuser)),
    ("acl|users", Handler::Users(acl::users)),
    ("acl|whoami", Handler::Shared),
    ("auth", Handler::Login(connection::auth)),
    ("client", Handler::Shared),
    ("client|caching", Handler::Shared),
    ("client|getname", Handler::Shared),
    ("client|getredir", Handler::Shared),
    ("client|help", Handler::Shared),
    ("client|id", Handler::Shared),
    ("client|info", Handler::Shared),
    ("client|kill", Handler::Shared),
    ("client|list", Handler::Shared),
    ("client|no-evict", Handler::Shared),
    ("client|pause", NO_PAUSE),
    ("client|reply", Handler::Shared),
    ("client|setinfo", Handler::Shared),
    ("client|setname", Handler::Shared),
    ("client|tracking", Handler::Shared),
    ("client|trackinginfo", Handler::Shared),
    ("client|unblock", Handler::Shared),
    ("client|unpause", NO_PAUSE),
    ("command", DESCRIBE),
    ("command|count", DESCRIBE),
    ("command|docs", DESCRIBE),
    ("command|getkeys", Handler::Own(get_keys)),
    ("command|getkeysandflags", Handler::Own(get_keys)),
    ("command|help", Handler::Shared),
    ("command|info", DESCRIBE),
    ("command|list", DESCRIBE),
    ("hello", Handler::Login(connection::hello)),
    ("info", Handler::Shared),
    ("ping", Handler::Shared),
    ("psubscribe", Handler::Subscription(pubsub::add_names, Topic::Pattern)),
    ("publish", Handler::Refused("Sentinel processes cannot join a Shoal cluster")),
    ("punsubscribe", Handler::Subscription(pubsub::unsubscribe, Topic::Pattern)),
    ("quit", Handler::Shared),
    ("role", Handler::Own(|plane, call| command::role(plane.into(), call))),
    ("shutdown", Handler::Refused("It would stop the whole node, so send it to the data port")),
    ("subscribe", Handler::Subscription(pubsub::add_names, Topic::Channel)),
    ("unsubscribe", Handler::Subscription(pubsub::unsubscribe, Topic::Channel)),
];

/// `SENTINEL` and its subcommands, each with its arity and summary.
#[rustfmt::skip]
static SENTINEL: &[(&str, i8, Handler, &str)] = {
    use Handler::Sentinel as Run;
    use Subcommand::*;
    const UNSUPPORTED: &str = "Not supported.";
    &[
        ("sentinel", -2, SHOW_HELP, "A container for Sentinel commands."),
        ("sentinel|ckquorum", 3, Run(CheckQuorum), "Checks that this node reaches a majority of the voters."),
        ("sentinel|config", -4, Run(Config), "Returns the options that correspond to Sentinel's."),
        ("sentinel|debug", -2, NO_MONITORING, UNSUPPORTED),
        ("sentinel|failover", -3, Run(Failover), "Promotes a replica."),
        ("sentinel|flushconfig", 2, Run(FlushConfig), "Does nothing, because each change of the cluster is saved at once."),
        ("sentinel|get-master-addr-by-name", 3, Run(MasterAddress), "Returns the host and port of the primary."),
        ("sentinel|get-primary-addr-by-name", 3, Run(MasterAddress), "Returns the host and port of the primary."),
        ("sentinel|help", 2, SHOW_HELP, "Lists the subcommands."),
        ("sentinel|info-cache", -3, Handler::Refused("Send INFO to the data ports"), UNSUPPORTED),
        ("sentinel|is-master-down-by-addr", 6, Run(IsMasterDown), "Returns whether an address is that of a primary that is down."),
        ("sentinel|is-primary-down-by-addr", 6, Run(IsMasterDown), "Returns whether an address is that of a primary that is down."),
        ("sentinel|master", 3, Run(Master), "Describes the primary."),
        ("sentinel|masters", 2, Run(Masters), "Describes the primary, as a list with one element."),
        ("sentinel|monitor", 6, FIXED, UNSUPPORTED),
        ("sentinel|myid", 2, Run(MyId), "Returns the ID of this node."),
        ("sentinel|pending-scripts", 2, Run(PendingScripts), "Returns an empty list, because no scripts are run."),
        ("sentinel|primaries", 2, Run(Masters), "Describes the primary, as a list with one element."),
        ("sentinel|primary", 3, Run(Master), "Describes the primary."),
        ("sentinel|remove", 3, FIXED, UNSUPPORTED),
        ("sentinel|replicas", 3, Run(Replicas), "Describes the replicas."),
        ("sentinel|reset", 3, Run(Reset), "Stops listing the replicas that are down, until they return."),
        ("sentinel|sentinels", 3, Run(Sentinels), "Describes the other voters."),
        ("sentinel|set", -5, NO_MONITORING, UNSUPPORTED),
        ("sentinel|simulate-failure", -3, Handler::Refused("It would crash the whole node"), UNSUPPORTED),
        ("sentinel|slaves", 3, Run(Replicas), "Describes the replicas."),
    ]
};

/// The full names of `SENTINEL` and its subcommands, for ACL rules.
pub(crate) static EXTRA_NAMES: LazyLock<Vec<&str>> =
    LazyLock::new(|| SENTINEL.iter().map(|(name, ..)| *name).collect());

/// The top-level commands. A container lists only the subcommands that the port has.
static COMMANDS: LazyLock<Vec<CommandSpec>> = LazyLock::new(|| {
    let common = COMMON
        .iter()
        .filter_map(|(name, _)| find_by_full_name(name.as_bytes()).copied());
    let own = SENTINEL.iter().map(|&(name, arity, _, summary)| {
        let flags = match name {
            "sentinel|help" => CommandFlags::LOADING | CommandFlags::STALE,
            _ => CommandFlags::ADMIN,
        };
        let spec = CommandSpec::new(name, arity, Group::Server, "2.8.4", NoHandler::Container);
        spec.flags(flags).doc(summary, "")
    });
    let all = Vec::from_iter(common.chain(own)).leak();
    let families = all.chunk_by(|_, next| next.name.contains('|'));
    families
        .filter_map(<[_]>::split_first)
        .map(|(container, subcommands)| container.subcommands(subcommands))
        .collect()
});

/// Looks up a top-level command by name, ignoring case.
pub(super) fn lookup(name: &[u8]) -> Option<&'static CommandSpec> {
    COMMANDS.iter().find(|spec| is_word(name, spec.name))
}

pub(super) fn handler_of(spec: &CommandSpec) -> Option<Handler> {
    let own = SENTINEL
        .iter()
        .map(|(name, _, handler, _)| (*name, *handler));
    let mut all = COMMON.iter().copied().chain(own);
    all.find_map(|(name, handler)| (name == spec.name).then_some(handler))
}

/// Returns the command or subcommand that a request names, without checking its arity.
fn find(args: Args<'_>) -> Option<&'static CommandSpec> {
    let command = lookup(args.first()?)?;
    match args.get(1) {
        Some(word) if !command.subcommands.is_empty() => command.subcommand(word),
        _ => Some(command),
    }
}

/// `COMMAND GETKEYS` and `COMMAND GETKEYSANDFLAGS`.
fn get_keys(_: &mut DataPlane, call: &Call<'_>) -> Outcome {
    Err(match find(call.args.slice(2..)) {
        Some(_) => "ERR The command has no key arguments".into(),
        None => "ERR Invalid command specified".into(),
    })
}
