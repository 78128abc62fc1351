//! The routing of a command, according to the command table.

use std::time::Duration;

use shoal_client::{Destination, Request, Slot};
use shoal_commands::{Attributes, Catalog, CommandFlags, Group, TABLE};
use shoal_resp::Args;
use smallvec::SmallVec;

use crate::effect::Effect;
use crate::engine::Handle;
use crate::{Command, Error};

/// The read-only commands of the extensions that come with a node, as far as they start with a key.
/// Their catalog would make the client depend on the keyspace.
const BUNDLED_READS: [&str; 15] = [
    "BF.CARD",
    "BF.DEBUG",
    "BF.EXISTS",
    "BF.INFO",
    "BF.MEXISTS",
    "BF.SCANDUMP",
    "JSON.ARRINDEX",
    "JSON.ARRLEN",
    "JSON.GET",
    "JSON.MGET",
    "JSON.OBJKEYS",
    "JSON.OBJLEN",
    "JSON.RESP",
    "JSON.STRLEN",
    "JSON.TYPE",
];

/// A command, with the facts that decide where and how it is sent.
pub(crate) struct Route<'a> {
    args: Args<'a>,
    spec: Option<&'static shoal_commands::Command>,
    pub(crate) effect: Effect,
}

/// The keys that a request accesses.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Keys<'a> {
    None,
    One(&'a [u8]),
    /// Several keys in this slot.
    Slot(Slot),
    /// Keys in several slots, of which this is the first.
    CrossSlot(Slot),
}

/// The requests with which those of a pipeline are ordered.
#[derive(Clone, Copy, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Order {
    /// Those of all callers for the same slot.
    #[default]
    Shared,
    /// Those of the pipeline for the same slot.
    Own,
    /// All of the pipeline. A command that links keys whose names have different slots always needs
    /// this. A node executes it in an unsharded database, or with `cluster-allow-cross-slot-keys`.
    AcrossSlots,
}

/// The nodes that receive a command in a cluster.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum Scope {
    One,
    Primaries,
    AllNodes,
}

impl<'a> Route<'a> {
    /// Looks a command up. Fails if the command cannot work on a shared connection.
    pub(crate) fn of(catalog: &Catalog, command: &'a Command) -> Result<Self, Error> {
        let args = command.args();
        if args.is_empty() {
            return Err(Error::unsupported("the command is empty"));
        }
        let spec = catalog.resolve(args).ok();
        if let Some(spec) = spec
            && let Some(advice) = refusal(spec.name)
        {
            return Err(Error::unsupported(format!("{} {advice}", title(spec))));
        }
        let is_named = |name: &&str| {
            args.first()
                .is_some_and(|it| it.eq_ignore_ascii_case(name.as_bytes()))
        };
        let effect = match spec {
            Some(spec) => effect_of(spec),
            None if BUNDLED_READS.iter().any(is_named) => Effect::Read,
            None => Effect::Unknown,
        };
        Ok(Self { args, spec, effect })
    }

    pub(crate) fn keys(&self) -> Keys<'a> {
        match self.spec {
            Some(spec)
                if matches!(
                    spec.name,
                    "cluster|countkeysinslot" | "cluster|getkeysinslot"
                ) =>
            {
                let number = self
                    .args
                    .get(2)
                    .and_then(|it| str::from_utf8(it).ok()?.parse().ok());
                number.and_then(Slot::new).map_or(Keys::None, Keys::Slot)
            }
            Some(spec) => Keys::of(spec.keys(self.args).map(|found| found.key)),
            // Most commands of modules start with a key. If not, the node redirects the command.
            None => Keys::of(self.args.get(1)),
        }
    }

    pub(crate) fn scope(&self) -> Scope {
        match self.tip("request_policy:") {
            // A health check should not depend on the slowest node.
            _ if self.is_named("ping") => Scope::One,
            Some("all_shards" | "special") => Scope::Primaries,
            Some("all_nodes") => Scope::AllNodes,
            _ => Scope::One,
        }
    }

    /// Returns the rule by which the replies of several nodes are merged.
    pub(crate) fn response_policy(&self) -> Option<&'static str> {
        self.tip("response_policy:")
    }

    /// Returns a value from the tips of a command without keys.
    fn tip(&self, prefix: &str) -> Option<&'static str> {
        let spec = self.spec.filter(|spec| spec.key_specs.is_empty())?;
        spec.tips.iter().find_map(|tip| tip.strip_prefix(prefix))
    }

    fn is_named(&self, name: &str) -> bool {
        self.spec.is_some_and(|spec| spec.name == name)
    }

    /// Returns an error that names the command, followed by `advice`.
    pub(crate) fn refuse(&self, advice: &str) -> Error {
        let name = self.spec.map_or_else(|| "the command".into(), title);
        Error::unsupported(format!("{name} {advice}"))
    }

    /// Fails if the command would have to wait for replicas, which the caller cannot arrange.
    pub(crate) fn check_unconfirmed(&self, handle: &Handle) -> Result<(), Error> {
        let advice = "cannot wait for replicas here; send it without `Client::with_wait`";
        // The script cache is not data, and a missing script is loaded again.
        match handle.confirms(self.effect) && !self.is_named("script|load") {
            true => Err(self.refuse(advice)),
            false => Ok(()),
        }
    }

    /// Returns the longest time for which the command blocks, if it is a blocking command.
    pub(crate) fn blocks_for(&self) -> Option<Duration> {
        // These must not wait behind the script on the shared connection.
        if self.is_named("script|kill") || self.is_named("function|kill") {
            return Some(Duration::ZERO);
        }
        let spec = self
            .spec
            .filter(|it| it.flags.contains(CommandFlags::BLOCKING))?;
        let (timeout, unit) = if attributes(spec).contains(Attributes::OPTIONAL_BLOCKING) {
            (block_option(self.args)?, 0.001)
        } else if spec.arguments.first()?.name == "timeout" {
            (self.args.get(1)?, 1.0)
        } else {
            (self.args.last()?, 1.0)
        };
        // Zero means forever. The node answers an invalid timeout with an error.
        let number = str::from_utf8(timeout).ok().and_then(|it| it.parse().ok());
        let duration = number.and_then(|it: f64| Duration::try_from_secs_f64(it * unit).ok());
        Some(duration.filter(|it| !it.is_zero()).unwrap_or(Duration::MAX))
    }

    /// Returns the request for the node that owns the command's keys.
    pub(crate) fn request(&self, handle: &Handle) -> Request {
        let build = |destination| self.request_to(destination);
        handle.confirmed(self.keys().request(self.effect, handle, build), self.effect)
    }

    /// Returns the request for a pipeline, and the order that the pipeline needs for it.
    pub(crate) fn pipelined_request(&self, standalone: bool) -> (Request, Order) {
        let keys = if standalone { Keys::None } else { self.keys() };
        let destination = match (keys, self.spec) {
            (Keys::Slot(slot) | Keys::CrossSlot(slot), Some(spec)) => {
                Destination::keys(slot, spec.keys(self.args).map(|found| found.key))
            }
            // All commands count as commands for one key, which keeps the order of those with
            // undeclared keys or none.
            _ if standalone => Destination::key(""),
            _ => keys.destination(self.effect, false),
        };
        let order = match keys {
            Keys::CrossSlot(_) => Order::AcrossSlots,
            Keys::None | Keys::One(_) if !standalone => Order::Shared,
            _ => Order::Own,
        };
        (self.request_to(destination), order)
    }

    pub(crate) fn request_to(&self, destination: Destination) -> Request {
        let args: SmallVec<&[u8], 8> = self.args.iter().collect();
        let mut request = Request::new(destination, &args);
        if self.effect == Effect::Read {
            request = request.read_only();
        }
        match self.blocks_for() {
            Some(timeout) => request.blocking(timeout),
            None => request,
        }
    }
}

impl<'a> Keys<'a> {
    pub(crate) fn of(keys: impl IntoIterator<Item = &'a [u8]>) -> Self {
        keys.into_iter().map(Self::One).fold(Self::None, Self::and)
    }

    /// Returns the union of two sets of keys.
    pub(crate) fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::None, keys) | (keys, Self::None) => keys,
            _ if self == other => self,
            (Self::CrossSlot(slot), _) | (_, Self::CrossSlot(slot)) => Self::CrossSlot(slot),
            _ => match (self.slot(), other.slot()) {
                (Some(slot), Some(other)) if slot == other => Self::Slot(slot),
                (slot, _) => slot.map_or(Self::None, Self::CrossSlot),
            },
        }
    }

    pub(crate) fn slot(self) -> Option<Slot> {
        match self {
            Self::None => None,
            Self::One(key) => Some(Slot::of_key(key)),
            Self::Slot(slot) | Self::CrossSlot(slot) => Some(slot),
        }
    }

    /// Returns the request that `build` creates for the destination of these keys.
    ///
    /// A request for several keys gets a sequence of its own, so that it is pipelined with those of
    /// other callers and its retries do not delay them. So does one without keys on a standalone
    /// server, which may execute it while it rejects the others.
    pub(crate) fn request(
        self,
        effect: Effect,
        handle: &Handle,
        build: impl FnOnce(Destination) -> Request,
    ) -> Request {
        let standalone = handle.config().standalone;
        let request = build(self.destination(effect, standalone));
        match self {
            Self::One(_) => request,
            Self::None if !standalone => request,
            _ => request.in_sequence(handle.new_sequence()),
        }
    }

    pub(crate) fn destination(self, effect: Effect, standalone: bool) -> Destination {
        match self {
            // A standalone server has no slots, so any will do.
            Self::One(key) if standalone => Destination::keys(Slot::of_key(b""), [key]),
            // A script or a transaction may write, so it needs a primary.
            Self::None if effect == Effect::Partial => Destination::key(""),
            Self::None => Destination::any(),
            Self::One(key) => Destination::key(key),
            Self::Slot(slot) | Self::CrossSlot(slot) => Destination::slot(slot),
        }
    }
}

fn effect_of(spec: &'static shoal_commands::Command) -> Effect {
    const PARTIAL: Attributes = Attributes::RUNS_SCRIPT
        .union(Attributes::RUNS_CACHED_SCRIPT)
        .union(Attributes::RUNS_FUNCTION)
        .union(Attributes::MIGRATES_KEYS);
    let is_probe = matches!(spec.name, "echo" | "info" | "ping" | "time");
    // XREADGROUP creates its consumer before it blocks.
    let may_stop_halfway = spec.flags.contains(CommandFlags::ADMIN) || spec.name == "xreadgroup";
    if spec.flags.contains(CommandFlags::READONLY) || is_probe {
        Effect::Read
    } else if spec.group == Group::Module {
        Effect::Unknown
    } else if attributes(spec).intersects(PARTIAL) || may_stop_halfway {
        Effect::Partial
    } else {
        Effect::Atomic
    }
}

/// Returns the reason why a command is never sent, and its alternative.
fn refusal(name: &str) -> Option<&'static str> {
    Some(match name {
        "multi" | "exec" | "discard" => "cannot be sent alone; use `Client::transaction`",
        "watch" | "unwatch" => "cannot be sent alone; use `Client::watch`",
        "subscribe" | "psubscribe" | "ssubscribe" | "unsubscribe" | "punsubscribe"
        | "sunsubscribe" => "cannot be sent alone; use `Client::subscriber`",
        "auth" | "hello" | "select" | "readonly" | "readwrite" => {
            "would change a shared connection; use the URL or the `Config`"
        }
        "wait" => "needs a connection of its own; use `Client::with_wait`",
        "waitaof" | "client|tracking" | "client|caching" => {
            "needs a connection of its own, which this client does not offer"
        }
        _ => return None,
    })
}

/// Returns the value of the option BLOCK of XREAD or XREADGROUP.
fn block_option(args: Args<'_>) -> Option<&[u8]> {
    let mut words = args.iter().skip(1);
    loop {
        match words.next()? {
            word if word.eq_ignore_ascii_case(b"BLOCK") => return words.next(),
            word if word.eq_ignore_ascii_case(b"STREAMS") => return None,
            // The names of the group and the consumer may look like options.
            word if word.eq_ignore_ascii_case(b"GROUP") => _ = words.nth(1),
            _ => {}
        }
    }
}

fn attributes(spec: &'static shoal_commands::Command) -> Attributes {
    Attributes::of(TABLE.number_of(spec))
}

fn title(spec: &shoal_commands::Command) -> String {
    spec.name.replace('|', " ").to_uppercase()
}
