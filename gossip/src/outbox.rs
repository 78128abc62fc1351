//! The queue of outputs, and the order within a call: first what must be on disk, then what depends on it.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::mem::{Discriminant, discriminant, take};

use bytes::Bytes;
use shoal_prefetch::prefetch;

use crate::event::{Event, LinkId, Output, Transmit};
use crate::notice::Notice;

/// What a call has produced, until the driver polls it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outbox {
    ready: VecDeque<Output>,
    /// Of the call that is running; goes behind its `ConfigChanged` when the call ends.
    round: Vec<Output>,
    save: bool,
    fsync: bool,
    view: bool,
    /// The cluster state depends on something that has changed.
    state: bool,
    complaints: Vec<Discriminant<Notice>>,
}

impl Outbox {
    pub(crate) fn event(&mut self, event: Event) {
        self.round.push(Output::Event(event));
    }

    pub(crate) fn notice(&mut self, notice: Notice) {
        self.event(Event::Notice(notice));
    }

    /// A notice that a hostile peer could cause with every packet: there is one of its kind until
    /// [`Self::forget_complaints`].
    pub(crate) fn complain(&mut self, notice: Notice) {
        let kind = discriminant(&notice);
        if !self.complaints.contains(&kind) {
            self.complaints.push(kind);
            self.notice(notice);
        }
    }

    pub(crate) fn forget_complaints(&mut self) {
        self.complaints.clear();
    }

    pub(crate) fn transmit(&mut self, link: LinkId, packet: Bytes) {
        self.round.push(Output::Transmit(Transmit { link, packet }));
    }

    /// nodes.conf would be different now.
    pub(crate) const fn save(&mut self) {
        self.save = true;
    }

    /// The same, and it has to be on disk before this call's packets leave.
    pub(crate) const fn save_durably(&mut self) {
        self.save = true;
        self.fsync = true;
    }

    /// The view would be different now.
    pub(crate) const fn view(&mut self) {
        self.view = true;
    }

    /// The cluster state has to be evaluated again.
    pub(crate) const fn state(&mut self) {
        self.state = true;
    }

    /// nodes.conf, the view and perhaps the cluster state would be different now.
    pub(crate) const fn cluster_changed(&mut self) {
        self.save = true;
        self.view = true;
        self.state = true;
    }

    /// Whether [`Self::state`] was asked for since the last time.
    pub(crate) const fn take_state(&mut self) -> bool {
        core::mem::replace(&mut self.state, false)
    }

    /// Ends a call: orders its outputs.
    pub(crate) fn end_round(&mut self) {
        if take(&mut self.save) {
            let fsync = take(&mut self.fsync);
            let event = Event::ConfigChanged { fsync };
            self.ready.push_back(Output::Event(event));
        }
        if take(&mut self.view) {
            self.ready.push_back(Output::Event(Event::ViewChanged));
        }
        self.ready.extend(self.round.drain(..));
    }

    /// See [`crate::prefetch`].
    pub(crate) fn prefetch(&self) {
        prefetch(self.round.as_ptr());
        prefetch(self.ready.as_slices().0.as_ptr());
    }

    pub(crate) fn poll(&mut self) -> Option<Output> {
        self.ready.pop_front()
    }
}
