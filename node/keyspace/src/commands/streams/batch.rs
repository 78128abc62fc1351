//! The memory for the entries that one command delivers to a consumer.
//!
//! `COUNT` is only an upper bound, so a command delivers fewer entries if its room is short. A consumer
//! can thus drain a full node.

use crate::access::Location;
use crate::commands::Outcome;
use crate::ctx::Ctx;
use crate::encodings::stream::Entry;
use crate::reply_room::bulk_len;
use crate::room::{ELEMENT_BYTES, PROPAGATED_COPIES, Room};

/// The most bytes of an entry in a reply, without its fields.
const HEADER_LEN: usize = 96;
/// The bytes of each copy of a propagated `XCLAIM`, without its names.
const CLAIM_BYTES: usize = 320;

pub(super) struct Batch {
    room: Room,
    /// The bytes that record and propagate one delivery.
    per_entry: usize,
    reply: usize,
    temporary: usize,
}

impl Batch {
    /// `names` are those of the stream, the group and the consumer.
    pub(super) fn new(ctx: &Ctx<'_>, names: [&[u8]; 3]) -> Self {
        let claim = CLAIM_BYTES + names.iter().map(|it| it.len()).sum::<usize>();
        let copies = usize::from(ctx.effects.enabled) * PROPAGATED_COPIES;
        Self {
            // A replayed command must deliver what it has delivered elsewhere.
            room: if ctx.from_primary {
                Room::UNLIMITED
            } else {
                ctx.room()
            },
            per_entry: 2 * ELEMENT_BYTES + claim * copies,
            reply: 0,
            temporary: 0,
        }
    }

    /// Returns whether `count` entries of the stream at `location` must be measured.
    pub(super) fn may_lack_room(&self, ctx: &Ctx<'_>, location: Location, count: usize) -> bool {
        ctx.may_lack_room_for(location)
            || count.saturating_mul(2 * self.per_entry) > self.room.total()
    }

    /// Adds an entry, or only an ID.
    pub(super) fn add(&mut self, entry: Option<Entry<'_>>) {
        let fields = entry.into_iter().flat_map(|it| it.fields);
        self.reply += HEADER_LEN
            + fields
                .map(|(name, value)| bulk_len(name) + bulk_len(value))
                .sum::<usize>();
        self.temporary += self.per_entry;
    }

    /// Adds up to `count` entries. Returns the `COUNT` that fits, which is at least one.
    pub(super) fn fill<'e>(
        &mut self,
        entries: impl Iterator<Item = Option<Entry<'e>>>,
        count: usize,
    ) -> usize {
        for (added, entry) in entries.take(count).enumerate() {
            let before = (self.reply, self.temporary);
            self.add(entry);
            // Half of the room is left to further streams and commands.
            if added > 0
                && self
                    .room
                    .admit(0, 2 * (self.reply + self.temporary))
                    .is_err()
            {
                (self.reply, self.temporary) = before;
                return added;
            }
        }
        count
    }

    pub(super) fn admit(self, ctx: &mut Ctx<'_>) -> Outcome {
        Ok(ctx.admit_reply(self.reply, self.temporary)?)
    }
}
