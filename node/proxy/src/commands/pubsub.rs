//! Subscriptions.
//!
//! One node, the session's *home*, delivers all channels and patterns. It is the owner of the home
//! slot, where `PUBLISH` goes too, because the cluster bus can lose messages from other nodes. Keyspace
//! notifications stay on the node that emits them, so they need all primaries of their database, the
//! *notifiers*. A shard channel needs the owner of its slot.
//!
//! The links use RESP3, in which messages are distinct from replies. The proxy writes the
//! confirmations itself, because each node knows only some of the subscriptions.

use std::collections::{BTreeMap, BTreeSet};

use shoal_resp::{ReplyWriter, Version};
use shoal_slots::Slot;

use super::confirm::start_over;
use super::topics::{Kind, Scope, Topics};
use super::{Finish, Next};
use crate::cluster::NodeIndex;
use crate::context::Context;
use crate::exchange::{Abort, Exchange, FIRST_SLOT, Job, SHARD_LOST, Target, Traits};
use crate::id::LinkId;
use crate::request::Request;
use crate::scanner::Scanner;
use crate::wire;

const TRAITS: Traits = Traits::REPEATABLE.union(Traits::CONTROL);
/// The memory of a subscription in addition to its name.
const OVERHEAD: usize = 64;

/// A client's subscriptions, and the nodes that deliver them.
#[derive(Default)]
pub(crate) struct Subscriptions {
    /// The names of each [`Kind`], including those that are not confirmed yet. A shard channel comes
    /// with its link.
    names: [BTreeMap<Vec<u8>, LinkId>; 3],
    size: usize,
    /// The home, and the database that was selected at the first subscription.
    home: Option<(NodeIndex, usize)>,
    /// Whether the home has confirmed a subscription.
    is_at_home: bool,
    notifiers: BTreeMap<Scope, Notifiers>,
    /// The links that have confirmed a subscription.
    links: Vec<LinkId>,
}

/// The nodes that deliver the keyspace notifications of one [`Scope`].
struct Notifiers {
    nodes: Vec<NodeIndex>,
    /// Whether all of them have confirmed a subscription.
    is_confirmed: bool,
}

impl Subscriptions {
    pub(crate) const fn memory(&self) -> usize {
        self.size
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.size == 0
    }

    pub(crate) fn subscribe(
        &mut self,
        cx: &Context,
        exchange: &mut Exchange,
        request: Request<'_>,
    ) -> Next {
        let (kind, names) = (Kind::of(request), request.args.slice(1..));
        let topics = Topics {
            command: request.command.name,
            kind,
            names: names.iter().map(<[u8]>::to_vec).collect(),
            added: names.iter().map(|name| self.insert(kind, name)).collect(),
        };
        if kind != Kind::Shard && self.home.is_none() {
            let database = exchange.router.database();
            self.home = home_of(cx, database).map(|node| (node, database));
        }
        for scope in names.iter().filter_map(|name| kind.scope(name)) {
            self.notifiers.entry(scope).or_insert_with(|| Notifiers {
                nodes: primaries(cx, scope),
                is_confirmed: false,
            });
        }
        self.send(&mut exchange.job, &topics, |name, _| {
            Some((Target::Slot(Slot::of_key(name)), TRAITS))
        });
        exchange.job.original = request.bytes.to_vec();
        Next::finish(Finish::Subscribe(topics))
    }

    /// Adds the parts of a subscription command. `route` returns the target of a shard channel,
    /// given its name and its current link.
    fn send(
        &self,
        job: &mut Job,
        topics: &Topics,
        route: impl Fn(&[u8], Option<LinkId>) -> Option<(Target, Traits)>,
    ) {
        job.caching = Traits::empty();
        let mut send = |names: Vec<&[u8]>, (target, traits)| {
            if !names.is_empty() {
                let request = wire::command(&[&[topics.command.as_bytes()], &names[..]].concat());
                job.push(&request, target, traits).extra().confirmations = names.len();
            }
        };
        let names = topics.names.iter().map(Vec::as_slice);
        if topics.kind == Kind::Shard {
            for name in names {
                let link = self.names[Kind::Shard as usize].get(name).copied();
                route(name, link)
                    .into_iter()
                    .for_each(|route| send(vec![name], route));
            }
        } else if let Some((home, _)) = self.home {
            let to = |node| (Target::Node(node), TRAITS | Traits::OPTIONAL);
            send(names.clone().collect(), to(home));
            let nodes = self.notifiers.values().flat_map(|it| &it.nodes);
            for node in BTreeSet::from_iter(nodes.copied().filter(|it| *it != home)) {
                let is_needed = |name: &&[u8]| self.is_notifier(node, topics.kind, name);
                send(names.clone().filter(is_needed).collect(), to(node));
            }
        }
    }

    fn is_notifier(&self, node: NodeIndex, kind: Kind, name: &[u8]) -> bool {
        let notifiers = kind.scope(name).and_then(|it| self.notifiers.get(&it));
        notifiers.is_some_and(|it| it.nodes.contains(&node))
    }

    pub(crate) fn finish_subscribe(
        &mut self,
        cx: &mut Context,
        exchange: &mut Exchange,
        topics: Topics,
    ) -> Next {
        let (parts, kind) = (&exchange.job.parts, topics.kind);
        let failed = parts.iter().position(|it| wire::is_error(&it.reply));
        let has_lost_shard = parts.iter().any(|it| {
            it.reply.is_empty() && matches!(it.target, Target::Node(node) if cx.is_lost(node))
        });
        let is_complete = !parts.is_empty()
            && parts
                .iter()
                .all(|it| !it.reply.is_empty() && cx.links.get(it.link).is_some())
            && match kind {
                Kind::Shard => !(parts.iter().zip(&topics.names))
                    .any(|(it, name)| has_moved(cx, name, it.link)),
                _ => !self.has_home_moved(cx),
            }
            && (self.notifiers.iter()).all(|(scope, it)| it.nodes == primaries(cx, *scope));
        if failed.is_some() || !is_complete {
            // A node may keep these subscriptions, but their messages are dropped from now on.
            let added = topics.names.iter().zip(&topics.added).filter(|it| *it.1);
            added.for_each(|(name, _)| self.remove(kind, name));
            self.tidy();
            self.drop_unsubscribed_messages(exchange);
            return match failed {
                Some(index) => Next::forward(exchange, index),
                None if has_lost_shard => Next::conclude(exchange, &wire::error(SHARD_LOST)),
                None => start_over(cx, exchange),
            };
        }
        (self.notifiers.values_mut()).for_each(|it| it.is_confirmed = true);
        self.is_at_home |= kind != Kind::Shard;
        for (part, name) in parts.iter().zip(topics.names.iter().cycle()) {
            if !self.links.contains(&part.link) {
                self.links.push(part.link);
            }
            if kind == Kind::Shard {
                self.names[kind as usize].insert(name.clone(), part.link);
            }
        }
        let mut count = self.count(kind) - topics.added.iter().filter(|it| **it).count();
        let reply = exchange.encode(|out| {
            for (name, is_new) in topics.names.iter().zip(topics.added) {
                count += usize::from(is_new);
                write_confirmation(out, topics.command, Some(name), count);
            }
        });
        conclude_with_pushes(exchange, &reply)
    }

    /// Drops the waiting messages of the subscriptions that a failed attempt has taken back. If
    /// another attempt succeeded, they would be followed by a gap.
    fn drop_unsubscribed_messages(&self, exchange: &mut Exchange) {
        let pushes = core::mem::take(&mut exchange.job.pushes);
        let mut rest = &pushes[..];
        while let Ok(Some(end)) = Scanner::default().scan(rest) {
            let push;
            (push, rest) = rest.split_at(end);
            let mut words = wire::bulks(push);
            let kind = words.next().and_then(Kind::of_message);
            let name = words.next().unwrap_or_default();
            if kind.is_none_or(|kind| self.contains(kind, name)) {
                exchange.job.pushes.extend_from_slice(push);
            }
        }
        exchange.job.buffered -= pushes.len() - exchange.job.pushes.len();
    }

    pub(crate) fn unsubscribe(&self, exchange: &mut Exchange, request: Request<'_>) -> Next {
        let kind = Kind::of(request);
        let mut names = Vec::from_iter(request.args.iter().skip(1).map(<[u8]>::to_vec));
        if names.is_empty() {
            names.extend(self.names[kind as usize].keys().cloned());
        }
        let topics = Topics {
            command: request.command.name,
            kind,
            names,
            added: Vec::new(),
        };
        self.send(&mut exchange.job, &topics, |_, link| {
            Some((Target::Link(link?), TRAITS | Traits::OPTIONAL))
        });
        Next::finish(Finish::Unsubscribe(topics))
    }

    pub(crate) fn finish_unsubscribe(&mut self, exchange: &mut Exchange, topics: Topics) -> Next {
        if let Some(index) = exchange
            .job
            .replies()
            .iter()
            .position(|it| wire::is_error(it))
        {
            return Next::forward(exchange, index);
        }
        let reply = exchange.encode(|out| {
            for name in &topics.names {
                self.remove(topics.kind, name);
                write_confirmation(out, topics.command, Some(name), self.count(topics.kind));
            }
            if topics.names.is_empty() {
                write_confirmation(out, topics.command, None, self.count(topics.kind));
            }
        });
        self.tidy();
        conclude_with_pushes(exchange, &reply)
    }

    /// Forgets the nodes that the remaining subscriptions do not need.
    fn tidy(&mut self) {
        self.notifiers.retain(|scope, notifiers| {
            let is_needed = |kind: Kind| {
                (self.names[kind as usize].keys()).any(|it| kind.scope(it) == Some(*scope))
            };
            notifiers.is_confirmed && [Kind::Channel, Kind::Pattern].into_iter().any(is_needed)
        });
        if self.count(Kind::Channel) == 0 {
            (self.home, self.is_at_home) = (None, false);
        }
    }

    /// Handles a message or a confirmation on the link `id`. `awaited` is the subscription command
    /// in flight.
    pub(crate) fn handle_push(
        &self,
        cx: &mut Context,
        exchange: &mut Exchange,
        id: LinkId,
        push: &[u8],
        awaited: Option<&str>,
    ) -> Result<(), Abort> {
        let mut words = wire::bulks(push);
        let mut next = || words.next().unwrap_or_default();
        let (event, name) = (next(), next());
        if let Some(kind) = Kind::of_message(event) {
            let channel = if kind == Kind::Pattern { next() } else { name };
            if self.is_source(cx, &exchange.job, id, kind, [name, channel]) {
                let is_resp2 = exchange.router.version() == Version::Resp2;
                exchange.deliver_message(id, [if is_resp2 { b"*" } else { b">" }, &push[1..]]);
            }
            return Ok(());
        }
        let is_awaited = awaited.is_some_and(|it| it.as_bytes() == event);
        let link = cx.links.get_mut(id).filter(|_| is_awaited);
        if let Some((part, is_last)) = link.and_then(|it| it.count_confirmation()) {
            exchange.handle_piece(
                cx,
                part.index,
                if is_last { wire::OK } else { &[] },
                is_last,
            );
        } else if event == b"sunsubscribe" && self.contains(Kind::Shard, name) {
            return Err(Abort("the slot of its shard channel has moved"));
        }
        Ok(())
    }

    /// Returns whether the subscription `name` takes the messages of `channel` from the link `id`.
    fn is_source(
        &self,
        cx: &Context,
        job: &Job,
        id: LinkId,
        kind: Kind,
        [name, channel]: [&[u8]; 2],
    ) -> bool {
        let (Some(link), Some(shard_link)) =
            (cx.links.get(id), self.names[kind as usize].get(name))
        else {
            return false;
        };
        match kind {
            // The node of an earlier attempt may have kept the subscription, and delivers copies.
            Kind::Shard if *shard_link == LinkId::NONE => {
                let target = Target::Slot(Slot::of_key(name));
                (job.parts.iter()).any(|it| (it.link, it.target) == (id, target))
            }
            Kind::Shard => *shard_link == id,
            _ if Kind::Channel.is_notified(channel) => self.is_notifier(link.node, kind, name),
            _ => self.home.is_some_and(|it| it.0 == link.node),
        }
    }

    /// Fails if the lost link `id` carried a subscription.
    pub(crate) fn check_lost_link(&self, id: LinkId) -> Result<(), Abort> {
        match self.links.contains(&id) {
            true => Err(Abort("its subscriptions may have missed messages")),
            false => Ok(()),
        }
    }

    fn has_home_moved(&self, cx: &Context) -> bool {
        (self.home).is_some_and(|(node, database)| home_of(cx, database) != Some(node))
    }

    /// Fails if messages or notifications may now come from a node that the client does not hear.
    pub(crate) fn check_sources(&self, cx: &Context) -> Result<(), Abort> {
        let mut shard_channels = self.names[Kind::Shard as usize].iter();
        if (self.is_at_home && self.has_home_moved(cx))
            || shard_channels.any(|(name, link)| has_moved(cx, name, *link))
        {
            return Err(Abort("its messages are now published on another node"));
        }
        let mut confirmed = self.notifiers.iter().filter(|it| it.1.is_confirmed);
        match confirmed.any(|(scope, it)| it.nodes != primaries(cx, *scope)) {
            true => Err(Abort(
                "it may have missed keyspace notifications of a new primary",
            )),
            false => Ok(()),
        }
    }

    /// Returns the numbers of channels, patterns and shard channels.
    pub(crate) fn counts(&self) -> [usize; 3] {
        self.names.each_ref().map(BTreeMap::len)
    }

    fn contains(&self, kind: Kind, name: &[u8]) -> bool {
        self.names[kind as usize].contains_key(name)
    }

    /// Returns the number that a confirmation reports.
    fn count(&self, kind: Kind) -> usize {
        match kind {
            Kind::Shard => self.names[Kind::Shard as usize].len(),
            _ => {
                self.names[Kind::Channel as usize].len() + self.names[Kind::Pattern as usize].len()
            }
        }
    }

    fn insert(&mut self, kind: Kind, name: &[u8]) -> bool {
        let names = &mut self.names[kind as usize];
        let is_new = !names.contains_key(name);
        if is_new {
            names.insert(name.to_vec(), LinkId::NONE);
            self.size += name.len() + OVERHEAD;
        }
        is_new
    }

    fn remove(&mut self, kind: Kind, name: &[u8]) {
        if self.names[kind as usize].remove(name).is_some() {
            self.size -= name.len() + OVERHEAD;
        }
    }
}

/// Ends the job with confirmations, which `CLIENT REPLY` does not suppress.
fn conclude_with_pushes(exchange: &mut Exchange, confirmations: &[u8]) -> Next {
    exchange
        .job
        .pushes
        .splice(..0, confirmations.iter().copied());
    Next::conclude(exchange, &[])
}

fn home_of(cx: &Context, database: usize) -> Option<NodeIndex> {
    let slot = cx.topology.unsharded.slot_of(database);
    cx.topology.home(slot.unwrap_or(FIRST_SLOT))
}

/// Returns whether a shard channel belongs to another node than that of `link`. A demoted primary
/// keeps such a subscription, but gets its messages over the cluster bus.
fn has_moved(cx: &Context, name: &[u8], link: LinkId) -> bool {
    let owner = cx.topology.home(Slot::of_key(name));
    cx.links.get(link).is_some_and(|it| Some(it.node) != owner)
}

fn primaries(cx: &Context, scope: Scope) -> Vec<NodeIndex> {
    let shards = cx.topology.shards_of(scope.map(usize::from));
    let mut primaries = Vec::from_iter(shards.iter().map(|it| it.primary));
    primaries.sort_unstable();
    primaries
}

fn write_confirmation(out: &mut ReplyWriter<'_>, command: &str, name: Option<&[u8]>, count: usize) {
    out.push(3);
    out.bulk(command.as_bytes());
    match name {
        Some(name) => out.bulk(name),
        None => out.null(),
    }
    out.integer(count as i64);
}
