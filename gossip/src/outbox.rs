//! The output queue. Within a call, the request to save nodes.conf precedes all other outputs.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::mem::{Discriminant, discriminant, take};

use bytes::Bytes;
use shoal_prefetch::prefetch;

use crate::event::{Event, LinkId, Output, Transmit};
use crate::notice::Notice;

/// The outputs that the driver has not polled yet.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outbox {
    ready: VecDeque<Output>,
    /// The outputs of the `Gossip` method that is running. They move to `ready` when the method
    /// returns, after any request to save nodes.conf.
    current: Vec<Output>,
    save: bool,
    fsync: bool,
    view: bool,
    /// Whether the cluster state must be recomputed.
    state: bool,
    rate_limited: Vec<Discriminant<Notice>>,
}

impl Outbox {
    pub(crate) fn event(&mut self, event: Event) {
        self.current.push(Output::Event(event));
    }

    pub(crate) fn notice(&mut self, notice: Notice) {
        self.event(Event::Notice(notice));
    }

    /// Queues a notice, unless one of the same variant was queued since the last
    /// [`Self::reset_rate_limit`]. Use this for notices that a hostile peer could trigger with
    /// every packet.
    pub(crate) fn notice_rate_limited(&mut self, notice: Notice) {
        let kind = discriminant(&notice);
        if !self.rate_limited.contains(&kind) {
            self.rate_limited.push(kind);
            self.notice(notice);
        }
    }

    pub(crate) fn reset_rate_limit(&mut self) {
        self.rate_limited.clear();
    }

    pub(crate) fn transmit(&mut self, link: LinkId, packet: Bytes) {
        self.current
            .push(Output::Transmit(Transmit { link, packet }));
    }

    /// Requests a save of nodes.conf.
    pub(crate) const fn save(&mut self) {
        self.save = true;
    }

    /// Requests a save of nodes.conf with fsync. The driver completes the save before it sends any
    /// packet that the running `Gossip` method produces.
    pub(crate) const fn save_durably(&mut self) {
        self.save = true;
        self.fsync = true;
    }

    /// Requests an [`Event::ViewChanged`], which makes the driver rebuild its routing table.
    pub(crate) const fn view(&mut self) {
        self.view = true;
    }

    /// Requests a recomputation of the cluster state.
    pub(crate) const fn state(&mut self) {
        self.state = true;
    }

    pub(crate) const fn cluster_changed(&mut self) {
        self.save = true;
        self.view = true;
        self.state = true;
    }

    pub(crate) const fn take_state(&mut self) -> bool {
        core::mem::replace(&mut self.state, false)
    }

    /// Makes the outputs of the current call available to the driver: first any request to save
    /// nodes.conf, then any `ViewChanged`, then the other events and packets.
    pub(crate) fn end_call(&mut self) {
        if take(&mut self.save) {
            let fsync = take(&mut self.fsync);
            let event = Event::ConfigChanged { fsync };
            self.ready.push_back(Output::Event(event));
        }
        if take(&mut self.view) {
            self.ready.push_back(Output::Event(Event::ViewChanged));
        }
        self.ready.extend(self.current.drain(..));
    }

    pub(crate) fn prefetch(&self) {
        prefetch(self.current.as_ptr());
        prefetch(self.ready.as_slices().0.as_ptr());
    }

    pub(crate) fn has_output(&self) -> bool {
        !self.ready.is_empty()
    }

    pub(crate) fn poll(&mut self) -> Option<Output> {
        self.ready.pop_front()
    }
}
