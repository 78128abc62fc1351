//! Keeps scripts available through every proxy, although nodes neither replicate nor migrate them.
//!
//! `SCRIPT LOAD` reaches all working nodes. A proxy that meets an unknown digest gets the script from
//! them, and can then load it wherever it is missing.

use std::collections::BTreeSet;

use shoal_commands::Attributes;

use super::confirm::start_over;
use super::keys::Slots;
use super::{Finish, Next};
use crate::class::Class;
use crate::context::Context;
use crate::exchange::{Exchange, SHARED_MAX, Target, Traits};
use crate::link::Expect;
use crate::merge::{Merge, first_error};
use crate::request::Request;
use crate::scripts::parse_sha;
use crate::wire;

/// The traits of a part that the client's command can do without.
const OPTIONAL: Traits = (Traits::REPEATABLE.union(Traits::OPTIONAL)).union(Traits::SHARED);
/// The most scripts that are fetched for one `SCRIPT EXISTS`.
const FETCHED_MAX: usize = 1024;

/// A session's search for the scripts that its next command names. The search precedes the command,
/// because repeating the command after `NOSCRIPT` would let later ones overtake it.
#[derive(Clone, Copy, Default, Eq, PartialEq)]
pub(crate) enum Search {
    #[default]
    Idle,
    /// The node that will run the command has been asked.
    AskedOwner,
    AskedAll,
    /// The user may not run `SCRIPT SHOW`, or has a script that is too large for the cache.
    Futile,
}

impl Search {
    /// Returns what must happen before `request` is planned, if anything.
    #[inline]
    pub(crate) fn precede(
        &mut self,
        cx: &Context,
        exchange: &mut Exchange,
        request: Request<'_>,
    ) -> Option<Next> {
        let runs_script = request.attributes.contains(Attributes::RUNS_CACHED_SCRIPT);
        let names_script = runs_script || request.class == Class::Broadcast(Merge::ScriptExists);
        if !names_script || !cx.topology.is_shoal || *self == Self::Futile {
            return None;
        }
        self.advance(cx, exchange, request, runs_script)
    }

    fn advance(
        &mut self,
        cx: &Context,
        exchange: &mut Exchange,
        request: Request<'_>,
        runs_script: bool,
    ) -> Option<Next> {
        let (first, count, last_step) = match runs_script {
            true => (1, 1, Self::AskedAll),
            false => (2, FETCHED_MAX, Self::AskedOwner),
        };
        let digests = request.args.iter().skip(first).take(count);
        let unknown = BTreeSet::from_iter(digests.filter(|it| is_unknown(cx, it)));
        if unknown.is_empty() || *self == last_step {
            *self = Self::Idle;
            return None;
        }
        if !exchange.job.is_empty() {
            return Some(Next::Later);
        }
        let targets = if *self == Self::Idle {
            *self = Self::AskedOwner;
            let slots = Slots::of(request, exchange.router.database_slot(cx));
            vec![slots.route(cx).0]
        } else {
            *self = Self::AskedAll;
            Vec::from_iter(cx.topology.alive_nodes().map(|it| Target::Node(it.0)))
        };
        exchange.job.caching = Traits::empty();
        for digest in unknown {
            let show = wire::command(&[b"SCRIPT", b"SHOW", digest]);
            for target in &targets {
                exchange.job.push(&show, *target, OPTIONAL);
            }
        }
        Some(Next::finish(Finish::ScriptSearch))
    }

    /// Caches the scripts that were found, and ends the job without a reply.
    pub(crate) fn finish(&mut self, cx: &mut Context, exchange: &mut Exchange) -> Next {
        let job = &exchange.job;
        let mut is_futile = job.is_oversized;
        for part in &job.parts {
            is_futile |= wire::has_code(&part.reply, "NOPERM");
            let frame = wire::decode(&part.reply).filter(|_| part.reply.starts_with(b"$"));
            if let Some(body) = frame.as_ref().and_then(|it| it.as_bytes()) {
                cx.cache_script(body);
                let digest = wire::bulks(&job.requests[part.request.clone()]).last();
                is_futile |= digest.is_some_and(|it| is_unknown(cx, it));
            }
        }
        if is_futile {
            *self = Self::Futile;
        }
        Next::conclude(exchange, &[])
    }
}

fn is_unknown(cx: &Context, digest: &[u8]) -> bool {
    parse_sha(digest).is_some_and(|sha| cx.scripts.load_command(&sha).is_none())
}

/// Plans `SCRIPT LOAD` or `SCRIPT FLUSH`, which must succeed on the primaries of the client's database.
pub(crate) fn change(
    cx: &Context,
    exchange: &mut Exchange,
    request: Request<'_>,
    is_load: bool,
) -> Next {
    let (shards, job) = (exchange.router.shards(cx), &mut exchange.job);
    (job.original, job.caching) = (request.bytes.to_vec(), Traits::empty());
    for shard in &shards {
        job.push(request.bytes, Target::Slot(shard.slot), Traits::REPEATABLE);
    }
    let nodes = cx.topology.alive_nodes().map(|it| it.0);
    for node in nodes.filter(|node| shards.iter().all(|it| it.primary != *node)) {
        // Only a flush waits for the reply, because a search would bring the scripts back.
        if !is_load {
            job.push(request.bytes, Target::Node(node), OPTIONAL);
        } else if request.bytes.len() <= SHARED_MAX {
            job.push(&[], Target::Node(node), OPTIONAL | Traits::PROBE);
        }
    }
    Next::finish(Finish::ScriptChange { is_load })
}

pub(crate) fn finish_change(cx: &mut Context, exchange: &mut Exchange, is_load: bool) -> Next {
    let job = &exchange.job;
    let required = job.parts.iter().filter(|it| !it.is(Traits::OPTIONAL));
    let replies = Vec::from_iter(required.map(|it| &it.reply[..]));
    if !is_load && job.parts.iter().any(|it| it.reply == wire::OK) {
        cx.scripts.flush();
    }
    if let Some(error) = first_error(&replies, false) {
        return Next::conclude(exchange, &error);
    }
    if replies.is_empty() {
        return start_over(cx, exchange);
    }
    if is_load {
        cx.cache_script(wire::bulks(&job.original).last().unwrap_or_default());
        // The link of a probe that has failed is unset.
        for part in job.parts.iter().filter(|it| it.is(Traits::PROBE)) {
            if let Some(link) = cx.links.get_mut(part.link) {
                link.send(&job.original, Expect::Ignored);
                cx.links.flush(part.link, &mut cx.outbox);
            }
        }
    }
    Next::forward(exchange, 0)
}
