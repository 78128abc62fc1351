//! Per-direction partitions and extra latency between hosts.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use crate::host::HostId;

#[derive(Debug, Default)]
pub(crate) struct Links {
    /// The `(from, to)` pairs between which traffic is blocked.
    blocked: BTreeSet<(HostId, HostId)>,
    /// The listening ports whose connections carry no traffic.
    pub(crate) blocked_ports: BTreeSet<(HostId, u16)>,
    /// The extra latency for each `(from, to)` pair.
    slow: BTreeMap<(HostId, HostId), Duration>,
}

impl Links {
    pub(crate) fn cut(&mut self, from: HostId, to: HostId) {
        self.blocked.insert((from, to));
    }

    pub(crate) fn slow_down(&mut self, from: HostId, to: HostId, by: Duration) {
        self.slow.insert((from, to), by);
    }

    pub(crate) fn heal(&mut self) {
        *self = Self::default();
    }

    pub(crate) fn recover(&mut self, host: HostId) {
        let elsewhere = |(from, to): &(HostId, HostId)| *from != host && *to != host;
        self.blocked.retain(elsewhere);
        self.blocked_ports.retain(|it| it.0 != host);
        self.slow.retain(|link, _| elsewhere(link));
    }

    pub(crate) fn any_blocked(&self) -> bool {
        !self.blocked.is_empty() || !self.blocked_ports.is_empty()
    }

    pub(crate) fn is_blocked(&self, from: HostId, to: HostId) -> bool {
        self.blocked.contains(&(from, to))
    }

    pub(crate) fn extra_latency(&self, from: HostId, to: HostId) -> Duration {
        self.slow.get(&(from, to)).copied().unwrap_or_default()
    }
}
