//! `SCAN` over all shards.

use shoal_slots::Slot;

use super::{Finish, Request};
use crate::context::Context;
use crate::merge::Cursor;
use crate::session::Session;
use crate::session::job::{Target, Traits};
use crate::wire;

impl Session {
    pub(super) fn scan(&mut self, cx: &Context, request: Request<'_>) {
        let text = str::from_utf8(request.args.get(1).unwrap_or_default());
        let cursor = match text.ok().and_then(|it| it.parse().ok()) {
            Some(0) if cx.topology.is_shoal => Slot::new(0).map(|slot| Cursor::Slot {
                slot,
                fingerprint: 0,
                position: 0,
            }),
            number => number.and_then(Cursor::unpack),
        };
        match cursor {
            Some(cursor) => self.scan_from(cx, request, cursor),
            None => self.reply_error("ERR invalid cursor"),
        }
    }

    fn scan_from(&mut self, cx: &Context, request: Request<'_>, mut cursor: Cursor) {
        let (shards, first) = (
            cx.topology.shards(),
            Cursor::first_shard(cx.topology.identity()),
        );
        if let (Cursor::Shard { index, map, .. }, Cursor::Shard { map: current, .. }) =
            (cursor, first)
            && (map != current || index >= shards.len())
        {
            cursor = first;
        }
        let (name, slot) = match cursor {
            Cursor::Slot { slot, .. } => ("CLUSTERSCAN", Some(slot)),
            Cursor::Shard { index, .. } => ("SCAN", shards.get(index).map(|it| it.slot)),
        };
        let argument = cursor.to_argument();
        let mut args = Vec::from_iter(request.args);
        args[..2].copy_from_slice(&[name.as_bytes(), argument.as_bytes()]);
        let target = slot.map_or(Target::Any, Target::Slot);
        self.job
            .push(&wire::command(&args), target, Traits::REPEATABLE);
        self.job.original = request.bytes.to_vec();
        self.finish_with(Finish::Scan(cursor));
    }

    pub(super) fn finish_scan(&mut self, cx: &mut Context, cursor: Cursor) {
        let reply = &self.job.parts[0].reply;
        let is_pair = wire::array(reply).is_some_and(|(len, _)| len == 2);
        let text = wire::bulks(reply).next().filter(|_| is_pair);
        let text = text.unwrap_or_default();
        let next = match cursor {
            Cursor::Slot { .. } if text == b"0" => Some(0),
            Cursor::Slot { .. } => Cursor::parse_slot(text).and_then(Cursor::pack),
            Cursor::Shard { index, map, .. } => {
                match str::from_utf8(text).ok().and_then(|it| it.parse().ok()) {
                    Some(0) if index + 1 >= cx.topology.shards().len() => Some(0),
                    Some(position) => {
                        let index = index + usize::from(position == 0);
                        Cursor::Shard {
                            index,
                            map,
                            position,
                        }
                        .pack()
                    }
                    None => None,
                }
            }
        };
        let is_by_slot = matches!(cursor, Cursor::Slot { .. });
        // Unlike SCAN, CLUSTERSCAN also refuses an unknown type name.
        let needs_scan = wire::has_code(reply, "NOPERM") || reply.starts_with(b"-ERR unknown ");
        let Some(next) = next else {
            return if is_by_slot && (needs_scan || !wire::is_error(reply)) {
                let first = Cursor::first_shard(cx.topology.identity());
                self.with_original(cx, |session, cx, request| {
                    session.scan_from(cx, request, first)
                });
            } else if wire::is_error(reply) {
                self.conclude_with_part(0);
            } else {
                self.conclude(&wire::error(
                    "ERR The node's cursor is invalid or too large for the proxy",
                ));
            };
        };
        // The keys are the second element, which follows three line ends.
        let keys = reply
            .splitn(4, |byte| *byte == b'\n')
            .nth(3)
            .unwrap_or(b"*0\r\n");
        let reply = wire::reply(self.membership.version, |out| {
            out.array(2);
            out.bulk(next.to_string().as_bytes());
            out.raw(keys);
        });
        match cursor {
            Cursor::Shard { map, .. } if next == 0 => {
                match Cursor::first_shard(cx.topology.identity()) {
                    Cursor::Shard { map: current, .. } if current != map => self.start_over(cx),
                    _ => self.confirm(cx, reply, false, cx.topology.identity()),
                }
            }
            _ => self.conclude(&reply),
        }
    }
}
