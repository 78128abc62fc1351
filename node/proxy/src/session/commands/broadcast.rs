//! Commands for all shards.

use rand_core::Rng;
use shoal_resp::Args;

use super::finish::map_hash;
use super::{Finish, Request};
use crate::context::Context;
use crate::merge::{Merge, merge_info};
use crate::session::Session;
use crate::session::job::{Target, Traits};
use crate::wire::{self, is_word};

impl Session {
    pub(super) fn broadcast(&mut self, cx: &mut Context, request: Request<'_>, merge: Merge) {
        if merge == Merge::Libraries && cx.topology.shares_settings {
            return self.edit(cx, request);
        }
        self.job.original = request.bytes.to_vec();
        // A write that starts from an outdated map could only end as partial.
        if merge.is_write() && !core::mem::replace(&mut self.job.has_fresh_map, true) {
            let query = cx.discovery.confirm();
            return self.finish_with(Finish::Again { query });
        }
        let traits = match merge {
            _ if merge.is_write() => Traits::empty(),
            // The script may block the link that the client's other commands use.
            Merge::Kill => Traits::REPEATABLE | Traits::OPTIONAL | Traits::CONTROL,
            // Clients send INFO when they connect, which must work during a failover.
            _ if merge == Merge::Info || merge.includes_replicas() => {
                Traits::REPEATABLE | Traits::OPTIONAL
            }
            _ => Traits::REPEATABLE,
        };
        let targets: Vec<Target> = match merge.includes_replicas() {
            true => cx
                .topology
                .alive_nodes()
                .map(|it| Target::Node(it.0))
                .collect(),
            false => cx
                .topology
                .shards()
                .iter()
                .map(|it| Target::Slot(it.slot))
                .collect(),
        };
        for target in targets {
            self.job.push(request.bytes, target, traits);
        }
        let needs_same_map = merge.covers_keys() || merge.is_write();
        let map = needs_same_map.then(|| map_hash(cx, merge.is_write()));
        self.finish_with(Finish::Broadcast(merge, map));
    }

    pub(super) fn finish_broadcast(&mut self, cx: &mut Context, merge: Merge, map: Option<u64>) {
        let mut replies = self.job.replies();
        replies.retain(|it| !it.is_empty());
        if replies.is_empty() {
            return self.start_over(cx);
        }
        let (version, original) = (self.membership.version, &self.job.original);
        let mut reply = merge.apply(&replies, version, cx.random.next_u32() as usize);
        match merge {
            Merge::ScriptFlush if !replies.iter().all(|it| wire::is_error(it)) => {
                cx.scripts.flush()
            }
            _ if wire::is_error(&reply) => return self.conclude(&reply),
            Merge::ScriptLoad => {
                wire::with_args(original, |args| {
                    cx.cache_script(args.last().unwrap_or_default())
                });
            }
            Merge::Info => {
                let frames = replies.iter().filter_map(|it| wire::decode(it));
                let texts = frames
                    .filter_map(|it| Some(String::from_utf8_lossy(it.as_bytes()?).into_owned()));
                let has_section = wire::with_args(original, includes_proxy_section) == Some(true);
                let text = merge_info(&Vec::from_iter(texts), &cx.stats(), has_section);
                reply = wire::reply(version, |out| out.verbatim(b"txt", text.as_bytes()));
            }
            _ => {}
        }
        match map {
            Some(map) => self.confirm(cx, reply, merge.is_write(), map),
            None => self.conclude(&reply),
        }
    }
}

fn includes_proxy_section(args: Args<'_>) -> bool {
    let includes = |arg| {
        ["proxy", "default", "all", "everything"]
            .iter()
            .any(|it| is_word(Some(arg), it))
    };
    args.len() == 1 || args.iter().skip(1).any(includes)
}
