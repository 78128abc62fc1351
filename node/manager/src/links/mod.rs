//! The manager's connections to its own node and to other nodes.

mod call;
mod link;

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_config::Config;
use shoal_core::LinkInput;
use shoal_slots::{Instant, NodeId};

use crate::output::{Id, Outbox, Output};
use crate::service::Input;
pub(crate) use call::{Call, CallError, Replies, Response};
use link::Link;

/// The time after which a connection without calls is closed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(90);

/// The other end of a connection.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Target {
    /// This node.
    Local,
    /// The client port of a node that has to prove that it has the secret.
    Peer(SocketAddr),
}

/// Names a connection. Commands that can block need a channel of their own.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct Channel {
    pub(crate) purpose: &'static str,
    pub(crate) target: Target,
}

/// The open connections, at most one per [`Channel`].
pub(crate) struct Links {
    ids: BTreeMap<Channel, Id>,
    links: BTreeMap<Id, Link>,
    /// The [`Link::deadline`] of each link that has one. A manager can have a link to every member,
    /// and its driver asks for the earliest deadline after each event.
    deadlines: BTreeSet<(Instant, Id)>,
    nonces: Pcg64Mcg,
}

impl Links {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            ids: BTreeMap::new(),
            links: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            nonces: Pcg64Mcg::seed_from_u64(seed),
        }
    }

    pub(crate) fn call(
        &mut self,
        now: Instant,
        channel: Channel,
        call: Call,
        outbox: &mut Outbox,
    ) -> Id {
        self.check_invariants();
        let link = *self.ids.entry(channel).or_insert_with(|| {
            let link = outbox.new_id();
            let peer = match channel.target {
                Target::Local => None,
                Target::Peer(address) => Some(address),
            };
            outbox.push(Output::Connect { link, peer });
            link
        });
        let new = || Link::new(link, channel, self.nonces.next_u64());
        let link = self.links.entry(link).or_insert_with(new);
        update(&mut self.deadlines, link, |it| it.call(now, call, outbox))
    }

    /// Returns whether the channel has a connection, or is opening one.
    pub(crate) fn is_open(&self, channel: Channel) -> bool {
        self.ids.contains_key(&channel)
    }

    /// Returns the ID with which the peer of a channel has answered the login.
    pub(crate) fn node_of(&self, channel: Channel) -> Option<NodeId> {
        self.links.get(self.ids.get(&channel)?)?.node
    }

    pub(crate) fn disconnect(
        &mut self,
        channel: Channel,
        outbox: &mut Outbox,
        inputs: &mut VecDeque<Input>,
    ) {
        if let Some(id) = self.ids.get(&channel).copied() {
            let error = CallError::Unreachable("the connection was closed".into());
            self.close(id, &error, outbox, inputs);
        }
    }

    pub(crate) fn handle(
        &mut self,
        now: Instant,
        config: &Config,
        (id, input): (Id, LinkInput<'_>),
        outbox: &mut Outbox,
        inputs: &mut VecDeque<Input>,
    ) {
        let handle = |link: &mut Link| link.handle(now, config, input, outbox, inputs);
        if let Some(link) = self.links.get_mut(&id)
            && let Err(error) = update(&mut self.deadlines, link, handle)
        {
            inputs.push_back(Input::Disconnected(link.channel));
            self.close(id, &error, outbox, inputs);
        }
    }

    pub(crate) fn timeout(&self) -> Option<Instant> {
        self.deadlines.first().map(|it| it.0)
    }

    pub(crate) fn handle_timeout(
        &mut self,
        now: Instant,
        outbox: &mut Outbox,
        inputs: &mut VecDeque<Input>,
    ) {
        let due = self.deadlines.iter().take_while(|it| it.0 <= now);
        let due = due.map(|(_, id)| (*id, self.links[id].channel));
        for (id, channel) in Vec::from_iter(due) {
            inputs.push_back(Input::Disconnected(channel));
            let error = self.links[&id].failure("no reply");
            self.close(id, &error, outbox, inputs);
        }
    }

    fn close(
        &mut self,
        id: Id,
        error: &CallError,
        outbox: &mut Outbox,
        inputs: &mut VecDeque<Input>,
    ) {
        if let Some(link) = self.links.remove(&id) {
            self.ids.remove(&link.channel);
            if let Some(at) = link.deadline() {
                self.deadlines.remove(&(at, id));
            }
            outbox.push(Output::Close(id));
            let failed = |call| Input::Response(call, Err(error.clone()));
            inputs.extend(link.into_calls().map(failed));
        }
        self.check_invariants();
    }

    /// In debug builds, panics if the indexes do not match the links.
    fn check_invariants(&self) {
        debug_assert!(
            self.ids.len() == self.links.len() && self.deadlines.len() <= self.links.len(),
            "a stale entry would direct calls or timeouts to a closed connection"
        );
    }
}

/// Calls `change` on `link`, and updates the link's entry in `deadlines`.
fn update<T>(
    deadlines: &mut BTreeSet<(Instant, Id)>,
    link: &mut Link,
    change: impl FnOnce(&mut Link) -> T,
) -> T {
    if let Some(at) = link.deadline() {
        deadlines.remove(&(at, link.id));
    }
    let result = change(link);
    deadlines.extend(link.deadline().map(|at| (at, link.id)));
    result
}
