//! The state machine: passes inputs to the coordinator, and merges all results into one queue.

use alloc::collections::VecDeque;
use alloc::string::{String, ToString};
use core::net::SocketAddr;

use shoal_coordinator::{Coordinator, Input, Output as BusOutput, VoterEvent};
use shoal_gossip::{LinkChange, LinkId};
use shoal_slots::{Instant, Now};

use crate::config::Config;
use crate::error::StartError;
use crate::event::{Event, Leader, Member};
use crate::leadership::Leadership;
use crate::links::{Links, MAX_PACKET_LEN};
use crate::output::Output;
use crate::presence::Presence;
use crate::start;
use crate::view::View;
use crate::voters::Voters;

const TICKS_PER_TIMEOUT: u32 = 10;
/// The number of timeouts after which a connection from an unknown process is closed.
const STRANGER_TIMEOUTS: u32 = 2;

/// One process's part in a group that has a leader. See the crate documentation for a driver.
///
/// Drain [`Self::poll_output`] after [`Self::new`] and after each `handle_*` call. Calls for a
/// connection that is unknown or already closed are ignored.
// Not `Clone`, because two copies of a voter could vote twice in one election.
#[derive(Debug)]
pub struct Group {
    config: Config,
    coordinator: Coordinator,
    links: Links,
    presence: Presence,
    leadership: Leadership,
    voters: Voters,
    /// The time of the last input.
    now: Now,
    next_tick: Instant,
    /// Whether the state has changed since the last [`Output::Save`], which precedes both queues.
    must_save: bool,
    actions: VecDeque<Output>,
    events: VecDeque<Event>,
    /// The token with which the driver leads, according to the events that it has received.
    reported_token: Option<u64>,
}

impl Group {
    /// Starts a process. `saved` is the content of its last [`Output::Save`], or `None` if it has
    /// none. `seed` must be random, and differ at every start.
    ///
    /// # Errors
    /// Returns an error if the configuration is invalid, or if `saved` is damaged or belongs to
    /// another process or group.
    pub fn new(
        config: Config,
        saved: Option<&[u8]>,
        seed: u64,
        now: Now,
    ) -> Result<Self, StartError> {
        config.validate()?;
        let mut group = Self {
            coordinator: start::coordinator(&config, saved, seed, now)?,
            config,
            links: Links::default(),
            presence: Presence::default(),
            leadership: Leadership::default(),
            voters: Voters::default(),
            now,
            next_tick: now.instant,
            must_save: false,
            actions: VecDeque::new(),
            events: VecDeque::new(),
            reported_token: None,
        };
        group.collect();
        Ok(group)
    }

    /// Handles a connection that the listener has accepted, and returns an ID for it.
    pub fn handle_accepted(&mut self, now: Now) -> LinkId {
        self.begin(now);
        let link = self.links.accept(self.now.instant);
        let change = LinkChange::Accepted {
            // Every member announces its address, so the source of a connection is never needed.
            peer_ip: String::new(),
            local_ip: self.config.address.ip().to_string(),
        };
        self.report(link, change);
        self.collect();
        link
    }

    /// Handles the success of an [`Output::Connect`].
    pub fn handle_connected(&mut self, now: Now, link: LinkId) {
        self.begin(now);
        if self.links.establish(link) {
            let local_ip = self.config.address.ip().to_string();
            self.report(link, LinkChange::Connected { local_ip });
        }
        self.collect();
    }

    /// Handles received bytes, which may end anywhere in a packet. Bytes that violate the protocol
    /// cause an [`Output::Close`].
    pub fn handle_bytes(&mut self, now: Now, link: LinkId, bytes: &[u8]) {
        self.begin(now);
        for chunk in bytes.chunks(MAX_PACKET_LEN) {
            self.links.push(link, chunk);
            while let Some(packet) = self.links.next_packet(link).transpose() {
                let result = packet.and_then(|packet| {
                    let packet = &packet;
                    self.coordinator
                        .handle(self.now, Input::Packet { link, packet })
                });
                if result.is_err_and(|error| error.is_fatal()) {
                    self.close(link);
                }
                self.collect();
            }
        }
    }

    /// Handles the end of a connection, or the failure of an [`Output::Connect`].
    pub fn handle_closed(&mut self, now: Now, link: LinkId) {
        self.begin(now);
        self.forget_link(link);
        self.collect();
    }

    /// Performs the work that is due at [`Self::poll_timeout`]. An early call is harmless.
    pub fn handle_timeout(&mut self, now: Now) {
        self.begin(now);
        self.pass(Input::Timeout);
        self.collect();
        if self.next_tick <= self.now.instant {
            self.next_tick = self.now.instant + self.config.timeout / TICKS_PER_TIMEOUT;
            self.tick();
        }
    }

    /// Returns the next action for the driver.
    #[must_use]
    pub fn poll_output(&mut self) -> Option<Output> {
        if core::mem::take(&mut self.must_save) {
            let text = start::state(&self.config, &mut self.coordinator);
            return Some(Output::Save(text.into()));
        }
        if let Some(action) = self.actions.pop_front() {
            return Some(action);
        }
        let event = self.events.pop_front()?;
        match event {
            Event::Elected(token) => self.reported_token = Some(token),
            Event::LeadershipLost(_) => self.reported_token = None,
            _ => {}
        }
        Some(Output::Event(event))
    }

    /// Handles an [`Output::Save`] that has been running for [`Config::timeout`]. The process sends
    /// nothing meanwhile, so the others replace it if it leads.
    ///
    /// Returns [`Event::LeadershipLost`] in that case, which the driver must deliver without waiting
    /// for the save. [`Self::poll_output`] does not repeat the event.
    #[must_use]
    pub fn handle_slow_save(&mut self) -> Option<Event> {
        self.leadership.resign(&mut self.events);
        let loss = Event::LeadershipLost(self.reported_token.take()?);
        self.events.retain(|event| *event != loss);
        Some(loss)
    }

    /// Returns the time at which to call [`Self::handle_timeout`].
    #[must_use]
    pub fn poll_timeout(&self) -> Instant {
        let deadline = self.coordinator.poll_timeout();
        deadline.map_or(self.next_tick, |deadline| deadline.min(self.next_tick))
    }

    /// Returns the last known leader, which may be this process, unless that leader is down. The
    /// result is valid once the outputs are drained, and may be outdated.
    #[must_use]
    pub fn leader(&self) -> Option<Leader> {
        self.leadership.leader(View::new(&self.coordinator))
    }

    /// Returns this process.
    #[must_use]
    pub fn myself(&self) -> Member {
        Member {
            id: self.coordinator.gossip().my_id(),
            address: self.config.address,
        }
    }

    fn begin(&mut self, now: Now) {
        // The others may have replaced a leader that was suspended for this long.
        if now.instant - self.now.instant > self.config.timeout {
            self.leadership.resign(&mut self.events);
            self.voters.handle_pause();
        }
        let instant = now.instant.max(self.now.instant);
        self.now = Now { instant, ..now };
        self.pass(Input::DataTurned(instant));
    }

    fn tick(&mut self) {
        self.close_strangers();
        let (now, config) = (self.now, &self.config);
        let (coordinator, events) = (&mut self.coordinator, &mut self.events);
        let is_leading = self.leadership.is_leading();
        self.presence.tick(now, config, coordinator, events);
        self.voters
            .tick(now, config, is_leading, coordinator, events);
        self.leadership.tick(now, config.timeout, coordinator);
        self.collect();
    }

    /// Closes the old inbound connections that belong to no known process, so that they cannot
    /// exhaust the limit.
    fn close_strangers(&mut self) {
        let lifetime = self.config.timeout * STRANGER_TIMEOUTS;
        let is_old = |opened_at| self.now.instant - opened_at > lifetime;
        for link in self.links.old_inbound(is_old) {
            let gossip = self.coordinator.gossip();
            let is_known = gossip.nodes().any(|peer| peer.inbound == Some(link));
            if !is_known {
                self.close(link);
            }
        }
    }

    fn close(&mut self, link: LinkId) {
        self.forget_link(link);
        self.actions.push_back(Output::Close { link });
    }

    fn forget_link(&mut self, link: LinkId) {
        if let Some(change) = self.links.remove(link) {
            self.report(link, change);
        }
    }

    fn report(&mut self, link: LinkId, change: LinkChange) {
        self.pass(Input::Link { link, change });
    }

    fn pass(&mut self, input: Input<'_>) {
        let result = self.coordinator.handle(self.now, input);
        debug_assert!(result.is_ok(), "only a packet can be rejected");
    }

    /// Drains the coordinator, and queues the events that follow from its new state.
    fn collect(&mut self) {
        while let Some(output) = self.coordinator.poll_output() {
            self.translate(output);
        }
        while let Some(event) = self.coordinator.poll_voter_event() {
            match event {
                VoterEvent::Completed(request, _) => self.voters.handle_completed(request),
                VoterEvent::Written(write, outcome) => {
                    self.leadership.handle_outcome(write, outcome);
                }
                _ => {}
            }
        }
        let view = View::new(&self.coordinator);
        self.presence.observe(view, &mut self.events);
        self.voters.observe(view, &mut self.events);
        self.leadership.observe(view, &mut self.events);
    }

    fn translate(&mut self, output: BusOutput) {
        match output {
            BusOutput::Save { .. } => self.must_save = true,
            BusOutput::Transmit(transmit) => self.actions.push_back(Output::Send {
                link: transmit.link,
                bytes: transmit.packet,
            }),
            BusOutput::Connect { link, ip, port } => match ip.parse() {
                Ok(ip) => {
                    self.links.insert(self.now.instant, link);
                    let address = SocketAddr::new(ip, port);
                    self.actions.push_back(Output::Connect { link, address });
                }
                Err(_) => self.report(link, LinkChange::ConnectFailed),
            },
            BusOutput::Close { link } => {
                self.links.remove(link);
                self.actions.push_back(Output::Close { link });
            }
            // Members announce no host names, and a group has no slots, replicas or subscribers.
            BusOutput::LookUp(_)
            | BusOutput::View
            | BusOutput::Replicate { .. }
            | BusOutput::StopReplicating
            | BusOutput::DropAll
            | BusOutput::DropSlots(_)
            | BusOutput::NameSlots
            | BusOutput::PauseWrites { .. }
            | BusOutput::ResumeWrites
            | BusOutput::AwaitOffset(_)
            | BusOutput::Deliver { .. }
            | BusOutput::Notice(_) => {}
        }
    }
}
