//! The simulated driver of [`Manager::repair`]. The machine has no running node meanwhile.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;
use shoal_core::LinkInput;
use shoal_manager::{Id, Manager, Output};
use shoal_simnet::{Arrival, ConnId, HostId, Transport};
use shoal_slots::Instant;

use super::{Node, NodeContext, config};

/// A manager without a node, and its pending I/O.
pub(crate) struct Repair {
    manager: Manager,
    links: BTreeMap<Id, ConnId>,
    /// The time at which the pending rename takes effect, its ID and its paths.
    rename: Option<(Instant, Id, [String; 2])>,
    pub(crate) is_done: bool,
}

impl Node {
    /// Begins the repair after a failed start. Returns `false` if the process exits instead.
    pub(crate) fn begin_repair(
        &mut self,
        world: &mut NodeContext<'_>,
        node_timeout: Duration,
    ) -> bool {
        let read = |path: &str| Ok(self.disk.file(path).map(Vec::from));
        let (seed, now) = (self.seed ^ self.starts, world.now.instant);
        let config = config::config(node_timeout, &self.conf).ok();
        let manager =
            config.and_then(|it| Manager::repair(it, self.has_found_damage, read, seed, now));
        self.repair = manager.map(|manager| {
            Box::new(Repair {
                manager,
                links: BTreeMap::new(),
                rename: None,
                is_done: false,
            })
        });
        self.advance_repair(world, None);
        self.repair.is_some()
    }

    /// Passes a network event to the repair, and does its work that is due.
    pub(crate) fn advance_repair(
        &mut self,
        world: &mut NodeContext<'_>,
        arrival: Option<&Arrival<Bytes>>,
    ) {
        let (Some(repair), now) = (&mut self.repair, world.now.instant) else {
            return;
        };
        if let Some(arrival) = arrival {
            repair.handle_arrival(now, arrival);
        }
        if let Some((_, id, [from, to])) = repair.rename.take_if(|it| it.0 <= now) {
            repair
                .manager
                .handle_saved(now, id, self.disk.rename_new(&from, &to));
        }
        repair.manager.handle_timeout(now);
        while let Some(output) = repair.manager.poll_output() {
            repair.perform(world, self.host, output);
        }
    }
}

impl Repair {
    pub(super) fn next_timeout(&self) -> Option<Instant> {
        let rename = self.rename.iter().map(|it| it.0);
        rename.chain(self.manager.poll_timeout()).min()
    }

    fn handle_arrival(&mut self, now: Instant, arrival: &Arrival<Bytes>) {
        let input = match arrival {
            Arrival::Connected { .. } => LinkInput::Connected,
            Arrival::Delivered { payload, .. } => LinkInput::Bytes(payload),
            _ => LinkInput::Closed,
        };
        if let Some((link, _)) = self.links.iter().find(|it| *it.1 == arrival.conn()) {
            self.manager.handle_link(now, *link, input);
        }
    }

    fn perform(&mut self, world: &mut NodeContext<'_>, host: HostId, output: Output) {
        let (now, true_now) = (world.now.instant, world.true_now);
        match output {
            Output::Connect { link, peer } => {
                let peer = peer.and_then(|it| {
                    world
                        .addresses
                        .resolve_client(&it.ip().to_string(), it.port())
                });
                let Some((to, port)) = peer.filter(|it| it.0 != host) else {
                    return self.manager.handle_link(now, link, LinkInput::Closed);
                };
                let conn = (world.network).dial(true_now, host, to, port, Transport::Stream);
                self.links.insert(link, conn);
            }
            Output::Write(link, bytes) => {
                if let Some(conn) = self.links.get(&link) {
                    world.network.send(true_now, *conn, host, bytes);
                }
            }
            Output::Close(link) => {
                if let Some(conn) = self.links.remove(&link) {
                    world.network.close(true_now, conn, host);
                }
            }
            Output::LookUp(id, name) => self.manager.handle_lookup(now, id, world.look_up(&name)),
            Output::Rename { id, from, to } => {
                self.rename = Some((now + world.disk_delay, id, [from, to]));
            }
            Output::Repaired => self.is_done = true,
            Output::Log(_, text) => world.log.add(true_now, host, format_args!("{text}")),
            _ => {}
        }
    }
}
