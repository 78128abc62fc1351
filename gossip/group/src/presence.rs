//! Connects to the configured addresses, forgets the processes that are gone, and reports which
//! processes are up.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::ToString;
use alloc::vec::Vec;
use core::net::SocketAddr;

use shoal_coordinator::{Command, Coordinator};
use shoal_slots::{Instant, Now};

use crate::config::Config;
use crate::event::{Event, Member};
use crate::view::View;

#[derive(Debug, Default)]
pub(crate) struct Presence {
    /// The other processes that were last reported as up.
    up: Vec<Member>,
    /// The configured addresses without a member, and when to report each. `None` after the report.
    missing: BTreeMap<SocketAddr, Option<Instant>>,
}

impl Presence {
    /// Reports the processes that have come up or gone down since the last call.
    pub(crate) fn observe(&mut self, view: View<'_>, events: &mut VecDeque<Event>) {
        let others = view.members().filter(|member| member.id != view.my_id());
        let up: Vec<Member> = others.collect();
        let left = self.up.iter().filter(|member| !up.contains(member));
        events.extend(left.copied().map(Event::MemberDown));
        let arrived = up.iter().filter(|member| !self.up.contains(member));
        events.extend(arrived.copied().map(Event::MemberUp));
        self.up = up;
    }

    pub(crate) fn tick(
        &mut self,
        now: Now,
        config: &Config,
        coordinator: &mut Coordinator,
        events: &mut VecDeque<Event>,
    ) {
        forget_departed(now, coordinator);
        for &address in &config.members {
            if address == config.address || self.up.iter().any(|up| up.address == address) {
                self.missing.remove(&address);
                continue;
            }
            let deadline = Some(now.instant + config.timeout);
            let report_at = self.missing.entry(address).or_insert(deadline);
            if report_at.take_if(|at| *at <= now.instant).is_some() {
                events.push_back(Event::Unreachable(address));
            }
            let port = address.port().into();
            let meet = Command::Meet {
                host: &address.ip().to_string(),
                port,
                bus_port: Some(port),
            };
            let result = coordinator.submit(now, meet);
            debug_assert!(result.is_ok(), "the address was validated");
        }
    }
}

/// Removes the processes that are down and have no vote. They would fill the node table, and keep
/// the group from being founded.
fn forget_departed(now: Now, coordinator: &mut Coordinator) {
    let down = coordinator.gossip().suspected_or_failed();
    let down: Vec<_> = down.map(|peer| peer.id).collect();
    for id in down {
        if !coordinator.gossip().is_voter(&id) {
            // The coordinator refuses this for a voter of a record that is still being enabled.
            let _ = coordinator.submit(now, Command::Forget(id.as_str()));
        }
    }
}
