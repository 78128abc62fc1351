//! Command execution, from the bytes of a client to the handler.
//!
//! `input.rs` parses requests and passes each to [`DataPlane::execute_request`]. A keyspace command
//! takes the fast path in this file if neither the session nor the node is in a special state. All
//! other commands pass the checks in `checks.rs`, which use `routing.rs`, `refusals.rs` and
//! `holds.rs`. Both paths end in `run.rs`, which calls the handler and propagates its effects.

pub(crate) mod call;
mod checks;
mod holds;
pub(crate) mod input;
pub(crate) mod names;
pub(crate) mod own_queries;
pub(crate) mod owned_request;
pub(crate) mod prefetch;
pub(crate) mod recorder;
pub(crate) mod refusals;
pub(crate) mod reply;
pub(crate) mod routing;
pub(crate) mod run;
pub(crate) mod slow_path;

use shoal_keyspace::command::{
    Attributes, BeginSearch, CommandFlags, CommandSpec, FindKeys, Handler, KeyspaceHandler,
    attributes, lookup,
};
use shoal_keyspace::{KeyAhead, Keyspace, KnownKey};
use shoal_resp::Args;
use shoal_slots::{ClusterView, Slot, plain_slot};

use super::clients::acl::Permissions;
use super::clients::session::Flags;
use super::dataset::large_payloads::LARGE;
use super::{ClientId, DataPlane, Notifier, Visit};
use call::Flow;
use names::Names;
use owned_request::encoded_len;
use refusals::Refusals;
use slow_path::SlowPath;

/// What a pause of writes holds back.
pub(crate) const MAY_WRITE: CommandFlags = CommandFlags::WRITE.union(CommandFlags::MAY_REPLICATE);

/// A request as it came.
#[derive(Clone, Copy)]
pub(crate) struct Request<'a> {
    pub(crate) args: Args<'a>,
    /// Its bytes, if they can be put into the stream as they are (not those of an inline request).
    pub(crate) raw: Option<&'a [u8]>,
}

impl Request<'_> {
    /// How many bytes it has as an array of strings.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        match self.raw {
            Some(raw) => raw.len(),
            None => encoded_len(self.args),
        }
    }
}

/// A command on the keyspace that a request is about, found before its turn.
#[derive(Clone, Copy)]
pub(crate) struct Foreseen {
    spec: &'static CommandSpec,
    run: KeyspaceHandler,
    /// Its only key, if the command has exactly one.
    key: Option<KnownKey>,
}

impl Foreseen {
    /// What a request is about, if it is a command on the keyspace. That depends on nothing but its bytes: requests that came
    /// together are looked at before the first of them runs (`prefetch.rs`).
    #[inline(always)]
    pub(crate) fn of(args: Args<'_>, names: &Names, keyspace: &Keyspace) -> Option<Self> {
        if !names.are_usual() {
            // What names mean is found out when it is time.
            return None;
        }
        let spec = lookup(args.first()?)?;
        let Handler::Keyspace(run) = spec.handler else {
            return None;
        };
        if spec.flags.contains(CommandFlags::BLOCKING)
            || attributes(spec).contains(Attributes::RETURNS_PAYLOAD)
        {
            // Its client may have to wait.
            return None;
        }
        let key = only_key(spec).and_then(|index| args.get(index));
        Some(Self {
            spec,
            run,
            key: key.map(|key| keyspace.know(key)),
        })
    }

    /// Returns the slot of the keys if this node serves it without further checks.
    /// `replica_will_do` is set if the client accepts reads from a replica.
    #[inline]
    fn plain_slot(self, view: &ClusterView, args: Args<'_>, replica_will_do: bool) -> Option<Slot> {
        let Some(key) = self.key else {
            let mut keys = self.spec.keys(args).map(|position| position.key);
            let several = !replica_will_do;
            return several.then(|| plain_slot(view, &mut keys))?;
        };
        let slot = key.slot()?;
        let plain = if replica_will_do {
            view.serves_reads_plainly(slot)
        } else {
            view.serves_plainly(slot)
        };
        plain.then_some(slot)
    }

    /// What it will look at, if it has a single key.
    #[inline(always)]
    pub(crate) fn ahead(&self, db: usize, args: Args<'_>, keyspace: &Keyspace) -> Option<KeyAhead> {
        Some(keyspace.foresee(db, self.key?, self.spec, args))
    }
}

/// What is known of the keys of a command.
#[derive(Clone, Copy, Default)]
pub(crate) struct KnownKeys {
    /// The slot of all of them.
    slot: Option<Slot>,
    /// The hash of the only one.
    hash: Option<u64>,
}

impl DataPlane {
    /// Executes one request of a client.
    #[inline]
    pub(crate) fn execute_request(
        &mut self,
        client: ClientId,
        request: Request<'_>,
        foreseen: Option<Foreseen>,
    ) -> Flow {
        self.reconcile_clients();
        // One that is so long may be worth doing in steps.
        let is_plain = |foreseen: &Foreseen| {
            let may_run = match self.visit {
                Visit::No => true,
                Visit::Goes => !foreseen.spec.key_specs.is_empty(),
                Visit::Over => false,
            };
            may_run && request.len() < LARGE
        };
        let done = foreseen
            .filter(is_plain)
            .and_then(|foreseen| self.execute_fast(client, request, foreseen));
        done.unwrap_or_else(|| match self.visit {
            Visit::No => self.execute_slowly(client, request),
            Visit::Goes | Visit::Over => {
                // An I/O thread leaves the command to `catch_up` on the data thread.
                self.visit = Visit::Over;
                self.clients.resume_later(client);
                Flow::Hold
            }
        })
    }

    /// The fast path; `None` if it is not open to this request.
    #[inline]
    fn execute_fast(
        &mut self,
        client: ClientId,
        request: Request<'_>,
        foreseen: Foreseen,
    ) -> Option<Flow> {
        let Foreseen { spec, run, key } = foreseen;
        let session = self.clients.get_mut(client)?;
        session.last_command = Some(spec);
        let caller = session.flags;
        let args = request.args;
        let reads = spec.flags.contains(CommandFlags::READONLY);
        if caller.intersects(Flags::SPECIAL) {
            let db = session.db;
            // A client that tracks keys and writes may have to hear of it behind the reply; and CLIENT CACHING holds for one
            // command.
            let tracks =
                caller.contains(Flags::TRACKING) && !(reads && caller.contains(Flags::REMEMBERED));
            if caller.intersects(Flags::CAREFUL)
                || tracks
                || Refusals::of(self).may_redirect(caller)
                || (caller.contains(Flags::LIMITED)
                    && !Permissions::of(self).permits(client, db, spec, args))
            {
                return None;
            }
        }
        let unusual = match reads {
            true => SlowPath::READS,
            false => SlowPath::all(),
        };
        if self.slow_path.intersects(unusual) || !spec.takes(args.len()) {
            return None;
        }
        let mut keys = KnownKeys {
            slot: None,
            hash: key.map(|key| key.hash()),
        };
        if self.settings.cluster_enabled {
            let replica_will_do = reads && caller.contains(Flags::READONLY);
            keys.slot = Some(foreseen.plain_slot(&self.view, args, replica_will_do)?);
        }
        self.stats.commands += 1;
        if let Some(start) = self.run_on_keyspace(client, spec, run, request, keys) {
            if self.clients.flags_of(client).contains(Flags::CLOSING) {
                self.serve_ready();
                return Some(Flow::Stop);
            }
            self.clients.count_error_at(client, start);
        }
        if caller.contains(Flags::TRACKING) {
            Notifier::of(self).track_reads(client, None, spec, args);
        }
        self.serve_ready();
        Some(Flow::Next)
    }
}

/// The position of a command's only key, if its rule is that simple.
#[inline]
pub(crate) fn only_key(spec: &CommandSpec) -> Option<usize> {
    match spec.key_specs {
        [rule] => match (rule.begin, rule.find) {
            (BeginSearch::Index(at), FindKeys::Range { last: 0, .. }) => Some(usize::from(at)),
            _ => None,
        },
        _ => None,
    }
}
