//! Subscriptions.
//!
//! The cluster bus carries every message to every node, so one node, the session's *home*, delivers
//! all channels and patterns. Keyspace notifications stay on the node that emits them, so they need
//! all primaries, the *notifiers*. A shard channel needs the owner of its slot.
//!
//! The links use RESP3, in which messages are distinct from replies. The proxy writes the
//! confirmations itself, because each node knows only some of the subscriptions.

use std::collections::BTreeMap;

use shoal_resp::{ReplyWriter, Version};
use shoal_slots::Slot;

use super::keys::Slots;
use super::{Finish, Request};
use crate::cluster::NodeIndex;
use crate::context::Context;
use crate::id::LinkId;
use crate::scanner::Scanner;
use crate::session::Session;
use crate::session::job::{Target, Traits};
use crate::wire;

const TRAITS: Traits = Traits::REPEATABLE.union(Traits::CONTROL);
/// The memory of a subscription in addition to its name.
const OVERHEAD: usize = 64;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Kind {
    Channel,
    Pattern,
    Shard,
}

impl Kind {
    fn of(request: Request<'_>) -> Self {
        match request.command.name {
            "subscribe" | "unsubscribe" => Self::Channel,
            "psubscribe" | "punsubscribe" => Self::Pattern,
            _ => Self::Shard,
        }
    }

    /// Returns the kind of subscription that receives a push, or `None` if it is no message.
    fn of_message(event: &[u8]) -> Option<Self> {
        match event {
            b"message" => Some(Self::Channel),
            b"pmessage" => Some(Self::Pattern),
            b"smessage" => Some(Self::Shard),
            _ => None,
        }
    }

    /// Returns whether a subscription to `name` can receive keyspace notifications.
    fn is_notified(self, name: &[u8]) -> bool {
        let literal = name.split(|byte| b"*?[\\".contains(byte)).next();
        let literal = literal.filter(|it| self == Self::Pattern && it.len() < name.len());
        let matches = |prefix: &&[u8]| {
            name.starts_with(prefix) || literal.is_some_and(|it| prefix.starts_with(it))
        };
        self != Self::Shard && [&b"__keyspace@"[..], b"__keyevent@"].iter().any(matches)
    }
}

/// The names in a subscription command.
pub(crate) struct Topics {
    command: &'static str,
    kind: Kind,
    names: Vec<Vec<u8>>,
    /// For each name, whether this command has added it.
    added: Vec<bool>,
}

#[derive(Default)]
pub(crate) struct Subscriptions {
    /// The names of each [`Kind`], including those that are not confirmed yet. A shard channel comes
    /// with its link.
    names: [BTreeMap<Vec<u8>, LinkId>; 3],
    size: usize,
    home: Option<NodeIndex>,
    notifiers: Vec<NodeIndex>,
    /// Whether a subscription that needs the notifiers is confirmed.
    is_notified: bool,
    /// The links that have confirmed a subscription.
    links: Vec<LinkId>,
}

impl Subscriptions {
    pub(crate) const fn memory(&self) -> usize {
        self.size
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

fn primaries(cx: &Context) -> Vec<NodeIndex> {
    let mut primaries = Vec::from_iter(cx.topology.shards().iter().map(|it| it.primary));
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

impl Session {
    /// Returns whether the client may send only subscription commands.
    #[inline]
    pub(super) fn is_in_subscriber_mode(&self) -> bool {
        self.subscriptions.is_some() && self.membership.version == Version::Resp2
    }

    pub(super) fn ping_as_subscriber(&mut self, request: Request<'_>) {
        self.job
            .push(request.bytes, Target::Any, Traits::REPEATABLE);
        let message = request.args.get(1).unwrap_or_default();
        self.finish_with(Finish::Replace(wire::command(&[b"pong", message])));
    }

    pub(super) fn subscribe(&mut self, cx: &Context, request: Request<'_>) {
        let (kind, names) = (Kind::of(request), request.args.slice(1..));
        let subscriptions = self.subscriptions.get_or_insert_default();
        let topics = Topics {
            command: request.command.name,
            kind,
            names: names.iter().map(<[u8]>::to_vec).collect(),
            added: names
                .iter()
                .map(|name| subscriptions.insert(kind, name))
                .collect(),
        };
        if kind != Kind::Shard && subscriptions.home.is_none() {
            // PUBLISH goes to the same node, so that it can count the subscribers.
            subscriptions.home = match Slots::None.route(cx).0 {
                Target::Slot(slot) => cx.topology.owner(slot),
                _ => None,
            };
            let any = cx.topology.any_primary(0, cx.now);
            subscriptions.home = subscriptions
                .home
                .filter(|it| !cx.topology.is_down(*it, cx.now))
                .or(any);
        }
        if !subscriptions.is_notified {
            let is_notified = names.iter().any(|name| kind.is_notified(name));
            subscriptions.notifiers = if is_notified {
                primaries(cx)
            } else {
                Vec::new()
            };
        }
        self.send_topics(&topics, |name, _| {
            Some((Target::Slot(Slot::of_key(name)), TRAITS))
        });
        self.job.original = request.bytes.to_vec();
        self.finish_with(Finish::Subscribe(topics));
    }

    /// Adds the parts of a subscription command. `route` returns the target of a shard channel,
    /// given its name and its current link.
    fn send_topics(
        &mut self,
        topics: &Topics,
        route: impl Fn(&[u8], Option<LinkId>) -> Option<(Target, Traits)>,
    ) {
        let Some(subscriptions) = &self.subscriptions else {
            return;
        };
        self.job.caching = Traits::empty();
        let mut send = |names: Vec<&[u8]>, (target, traits)| {
            if !names.is_empty() {
                let request = wire::command(&[&[topics.command.as_bytes()], &names[..]].concat());
                self.job
                    .push(&request, target, traits)
                    .extra()
                    .confirmations = names.len();
            }
        };
        let names = topics.names.iter().map(Vec::as_slice);
        if topics.kind == Kind::Shard {
            for name in names {
                let link = subscriptions.names[Kind::Shard as usize].get(name).copied();
                route(name, link)
                    .into_iter()
                    .for_each(|route| send(vec![name], route));
            }
        } else if let Some(home) = subscriptions.home {
            let to = |node| (Target::Node(node), TRAITS | Traits::OPTIONAL);
            send(names.clone().collect(), to(home));
            for node in subscriptions.notifiers.iter().filter(|it| **it != home) {
                send(
                    names
                        .clone()
                        .filter(|it| topics.kind.is_notified(it))
                        .collect(),
                    to(*node),
                );
            }
        }
    }

    pub(super) fn finish_subscribe(&mut self, cx: &mut Context, topics: Topics) {
        let (parts, kind) = (&self.job.parts, topics.kind);
        let Some(subscriptions) = &mut self.subscriptions else {
            return self.conclude(&[]);
        };
        let failed = parts.iter().position(|it| wire::is_error(&it.reply));
        let is_notified = topics.names.iter().any(|name| kind.is_notified(name));
        let is_complete = !parts.is_empty()
            && parts
                .iter()
                .all(|it| !it.reply.is_empty() && cx.links.get(it.link).is_some())
            && (!is_notified || subscriptions.notifiers == primaries(cx));
        if failed.is_some() || !is_complete {
            // A node may keep these subscriptions, but their messages are dropped from now on.
            let added = topics.names.iter().zip(&topics.added).filter(|it| *it.1);
            added.for_each(|(name, _)| subscriptions.remove(kind, name));
            self.tidy_subscriptions();
            self.drop_unsubscribed_messages();
            let Some(index) = failed else {
                return self.start_over(cx);
            };
            return self.conclude_with_part(index);
        }
        subscriptions.is_notified |= is_notified;
        for (part, name) in parts.iter().zip(topics.names.iter().cycle()) {
            if !subscriptions.links.contains(&part.link) {
                subscriptions.links.push(part.link);
            }
            if kind == Kind::Shard {
                subscriptions.names[kind as usize].insert(name.clone(), part.link);
            }
        }
        let mut count = subscriptions.count(kind) - topics.added.iter().filter(|it| **it).count();
        self.conclude(&wire::reply(self.membership.version, |out| {
            for (name, is_new) in topics.names.iter().zip(topics.added) {
                count += usize::from(is_new);
                write_confirmation(out, topics.command, Some(name), count);
            }
        }));
    }

    /// Drops the waiting messages of the subscriptions that a failed attempt has taken back. If
    /// another attempt succeeded, they would be followed by a gap.
    fn drop_unsubscribed_messages(&mut self) {
        let pushes = core::mem::take(&mut self.job.pushes);
        let mut rest = &pushes[..];
        while let Ok(Some(end)) = Scanner::default().scan(rest) {
            let push;
            (push, rest) = rest.split_at(end);
            let mut words = wire::bulks(push);
            let kind = words.next().and_then(Kind::of_message);
            let name = words.next().unwrap_or_default();
            let is_subscribed = |kind: Kind| {
                (self.subscriptions.as_ref())
                    .is_some_and(|it| it.names[kind as usize].contains_key(name))
            };
            if kind.is_none_or(is_subscribed) {
                self.job.pushes.extend_from_slice(push);
            }
        }
        self.job.buffered -= pushes.len() - self.job.pushes.len();
    }

    pub(super) fn unsubscribe(&mut self, request: Request<'_>) {
        let kind = Kind::of(request);
        let mut names = Vec::from_iter(request.args.iter().skip(1).map(<[u8]>::to_vec));
        if let Some(subscriptions) = self.subscriptions.as_ref().filter(|_| names.is_empty()) {
            names.extend(subscriptions.names[kind as usize].keys().cloned());
        }
        let topics = Topics {
            command: request.command.name,
            kind,
            names,
            added: Vec::new(),
        };
        self.send_topics(&topics, |_, link| {
            Some((Target::Link(link?), TRAITS | Traits::OPTIONAL))
        });
        self.finish_with(Finish::Unsubscribe(topics));
    }

    pub(super) fn finish_unsubscribe(&mut self, topics: Topics) {
        if let Some(index) = self.job.replies().iter().position(|it| wire::is_error(it)) {
            return self.conclude_with_part(index);
        }
        let subscriptions = self.subscriptions.get_or_insert_default();
        let reply = wire::reply(self.membership.version, |out| {
            for name in &topics.names {
                subscriptions.remove(topics.kind, name);
                write_confirmation(
                    out,
                    topics.command,
                    Some(name),
                    subscriptions.count(topics.kind),
                );
            }
            if topics.names.is_empty() {
                write_confirmation(out, topics.command, None, subscriptions.count(topics.kind));
            }
        });
        self.tidy_subscriptions();
        self.conclude(&reply);
    }

    /// Forgets the nodes that the remaining subscriptions do not need.
    fn tidy_subscriptions(&mut self) {
        self.subscriptions.take_if(|it| it.size == 0);
        let Some(subscriptions) = &mut self.subscriptions else {
            return;
        };
        let needs_notifiers = |kind: Kind| {
            subscriptions.names[kind as usize]
                .keys()
                .any(|it| kind.is_notified(it))
        };
        subscriptions.is_notified = subscriptions.is_notified
            && [Kind::Channel, Kind::Pattern]
                .into_iter()
                .any(needs_notifiers);
        if subscriptions.count(Kind::Channel) == 0 {
            subscriptions.home = None;
        }
    }

    /// Handles a push on one of the session's private links.
    pub(crate) fn handle_push(&mut self, cx: &mut Context, id: LinkId, push: &[u8]) {
        let mut words = wire::bulks(push);
        let (event, name) = (
            words.next().unwrap_or_default(),
            words.next().unwrap_or_default(),
        );
        let (kind, channel) = match Kind::of_message(event) {
            Some(Kind::Pattern) => (Kind::Pattern, words.next().unwrap_or_default()),
            Some(kind) => (kind, name),
            None if event == b"invalidate" => return self.handle_invalidation(id, push),
            None => return self.handle_confirmation(cx, id, event, name),
        };
        let (Some(subscriptions), Some(link)) = (&self.subscriptions, cx.links.get(id)) else {
            return;
        };
        let Some(shard_link) = subscriptions.names[kind as usize].get(name) else {
            return;
        };
        let is_source = match kind {
            Kind::Shard => [id, LinkId::NONE].contains(shard_link),
            _ if Kind::Channel.is_notified(channel) => subscriptions.notifiers.contains(&link.node),
            _ => subscriptions.home == Some(link.node),
        };
        if is_source {
            let marker = if self.membership.version == Version::Resp2 {
                b"*"
            } else {
                b">"
            };
            self.deliver_push(id, [marker, &push[1..]]);
        }
    }

    fn handle_confirmation(&mut self, cx: &mut Context, id: LinkId, event: &[u8], name: &[u8]) {
        let is_awaited = match self.job.finish.as_deref() {
            Some(Finish::Subscribe(it) | Finish::Unsubscribe(it)) => it.command.as_bytes() == event,
            _ => false,
        };
        let link = cx.links.get_mut(id).filter(|_| is_awaited);
        if let Some((part, is_last)) = link.and_then(|it| it.count_confirmation()) {
            return self.handle_piece(
                cx,
                part.index,
                if is_last { wire::OK } else { &[] },
                is_last,
            );
        }
        let channels = self
            .subscriptions
            .as_ref()
            .map(|it| &it.names[Kind::Shard as usize]);
        if event == b"sunsubscribe" && channels.is_some_and(|it| it.contains_key(name)) {
            self.abort(cx, "the slot of its shard channel has moved");
        }
    }

    /// Closes the client if the lost link `id` carried a subscription.
    pub(in crate::session) fn check_subscription_link(&mut self, cx: &mut Context, id: LinkId) {
        if self
            .subscriptions
            .as_ref()
            .is_some_and(|it| it.links.contains(&id))
        {
            self.abort(cx, "its subscriptions may have missed messages");
        }
    }

    /// Closes the client if a primary has emitted notifications that it did not receive.
    pub(in crate::session) fn check_notifiers(&mut self, cx: &mut Context) {
        if (self.subscriptions.as_ref())
            .is_some_and(|it| it.is_notified && it.notifiers != primaries(cx))
        {
            self.abort(
                cx,
                "it may have missed keyspace notifications of a new primary",
            );
        }
    }
}
