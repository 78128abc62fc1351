//! Prefetching for the replication stream, which is treated like a client's pipeline.

use std::collections::VecDeque;

use shoal_resp::{Limits, RequestParser};

use super::Resolved;
use super::prefetch::Batch;
use crate::data_plane::DataPlane;

/// The upcoming commands from the primary, whose keys have been prefetched.
#[derive(Default)]
pub(crate) struct Lookahead {
    batch: Batch,
    /// Each command, with the distance from its start to the end of the input. The distance
    /// identifies the command, although the link consumes some itself, such as `SELECT`.
    commands: VecDeque<(usize, Option<Resolved>)>,
}

impl Lookahead {
    /// Forgets the commands. Call this whenever the end of the input may have moved.
    pub(crate) fn clear(&mut self) {
        self.commands.clear();
    }
}

/// Resolves the first command in `input`, the unapplied part of the stream. Prefetches the next
/// batch of keys in `db` if the previous batch is used up.
#[inline]
pub(crate) fn resolve_ahead(plane: &mut DataPlane, db: usize, input: &[u8]) -> Option<Resolved> {
    let Lookahead { batch, commands } = &mut plane.executor.lookahead;
    while let Some((distance, resolved)) = commands.pop_front() {
        if distance == input.len() {
            return resolved;
        }
    }
    let parser = RequestParser::new(Limits::primary_link());
    batch.find(&parser, input, db, &plane.env.names, &plane.keyspace);
    let mut distance = input.len();
    for (request, resolved) in batch.iter(input) {
        commands.push_back((distance, resolved));
        distance -= request.bytes.len();
    }
    commands.pop_front()?.1
}
