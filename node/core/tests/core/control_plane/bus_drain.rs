//! The wait for the send buffers of the cluster bus.

use core::time::Duration;

use shoal_core::{ControlEvent, ControlPlane, ToControl, ToData};
use shoal_gossip::{LinkChange, LinkId};
use shoal_slots::Now;

use crate::support::{START, config, node_id};

/// A node whose only peer accepts connections, but never answers.
struct Bus {
    plane: ControlPlane,
    now: Now,
    link: Option<LinkId>,
}

impl Bus {
    fn new() -> Self {
        let (me, peer) = (node_id(b'a'), node_id(b'b'));
        let nodes = format!(
            "{me} 127.0.0.1:7000@17000 myself,master - 0 0 1 connected 0-16383\n\
             {peer} 127.0.0.1:7001@17001 master - 0 0 2 connected\n\
             vars currentEpoch 2 lastVoteEpoch 0\n"
        );
        let plane = ControlPlane::new(config("cluster-enabled yes"), Some(&nodes), 1, START);
        Self {
            plane: plane.expect("starts"),
            now: START,
            link: None,
        }
    }

    /// Lets 100 ms pass, and returns whether the wait has ended.
    fn tick(&mut self) -> bool {
        self.now.instant += Duration::from_millis(100);
        self.now.unix_micros += 100_000;
        self.plane.handle_timeout(self.now);
        while let Some(event) = self.plane.poll_event() {
            match event {
                ControlEvent::Connect { link, .. } => {
                    let local_ip = "127.0.0.1".into();
                    (self.plane).handle_link(self.now, link, LinkChange::Connected { local_ip });
                    self.link = Some(link);
                }
                ControlEvent::Close { .. } => self.link = None,
                ControlEvent::Save { generation, .. } => self.plane.saved(self.now, generation),
                _ => {}
            }
        }
        std::iter::from_fn(|| self.plane.poll_to_data()).any(|it| matches!(it, ToData::BusDrained))
    }

    /// Returns the ticks that pass until a buffer of 100 bytes, which sends `rate` bytes in each, no
    /// longer exceeds 50.
    fn drain(&mut self, rate: u64) -> Option<u64> {
        let link = (0..50).find_map(|_| {
            self.tick();
            self.link
        })?;
        self.plane.handle_data(self.now, ToControl::DrainBus(50));
        (0..50).find(|tick| {
            let bytes = 100 - tick * rate;
            (self.plane).handle_link(self.now, link, LinkChange::SendBuffer { bytes });
            self.tick()
        })
    }
}

#[test]
fn slow_bus_link_stays_open_while_publishers_wait() {
    let mut bus = Bus::new();
    assert_eq!(bus.drain(2), Some(25));
    assert!(bus.link.is_some());
}

#[test]
fn frozen_peer_loses_its_link_and_delays_publishers_only_once() {
    let mut bus = Bus::new();
    assert_eq!((bus.drain(0), bus.link), (Some(10), None));
    assert_eq!((bus.drain(0), bus.link), (Some(0), None));
}
