//! Runs an operation of `shoal-lifecycle` over the manager's connections.

use core::net::{IpAddr, SocketAddr};
use core::time::Duration;
use std::io;

use shoal_lifecycle::{Action, Address, Operation, Request, Response};
use shoal_slots::Instant;

use crate::context::Context;
use crate::links::{Call, Channel, Target};
use crate::output::Id;
use crate::service::Input;

/// The timeouts for the replies to a request, and to one that is [slow](Request::is_slow).
const REPLY_TIMEOUTS: [Duration; 2] = [Duration::from_secs(5), Duration::from_secs(600)];
/// The time for which a survey waits for the members that are suspected of having failed, after all
/// others have replied. Their addresses may drop all packets, and a repair takes many surveys.
const SUSPECT_TIMEOUT: Duration = Duration::from_millis(150);
/// The purpose of the channel on which an operation holds the topology lock.
const LOCK_PURPOSE: &str = "lock holder";
/// The time after a survey for which its changes must use its connections. A migration that takes
/// longer may find the connection to its target closed for being idle.
const PINNED_FOR: Duration = Duration::from_secs(60);

/// The driver of one [`Operation`]. Call [`Self::stop`] before dropping one that has not ended, or
/// it keeps the topology lock.
pub(crate) struct Runner<T = ()> {
    operation: Operation<T>,
    /// The purpose of the operation's channels.
    purpose: &'static str,
    /// The call of each request that has been sent, and its response.
    calls: Vec<(Option<Id>, Option<Response>)>,
    /// The channels of those calls.
    channels: Vec<(Id, Channel)>,
    /// The open channel on which the operation has requested the lock.
    lock: Option<Channel>,
    sleeps_until: Option<Instant>,
    /// The end of the [`SUSPECT_TIMEOUT`], while it runs.
    gives_up_at: Option<Instant>,
    /// The time of the survey whose changes are being made.
    surveyed_at: Option<Instant>,
}

impl<T> Runner<T> {
    pub(crate) const fn new(purpose: &'static str, operation: Operation<T>) -> Self {
        Self {
            operation,
            purpose,
            calls: Vec::new(),
            channels: Vec::new(),
            lock: None,
            sleeps_until: None,
            gives_up_at: None,
            surveyed_at: None,
        }
    }

    /// Takes note of an input. Call [`Self::poll`] afterward.
    pub(crate) fn handle(&mut self, input: &Input) {
        if let Input::Disconnected(channel) = input {
            self.lock.take_if(|it| it == channel);
        }
        if let Input::Response(id, response) = input
            && let Some((_, slot)) = self.calls.iter_mut().find(|it| it.0 == Some(*id))
        {
            let frames = response.clone().map(|replies| replies.frames);
            *slot = Some(frames.map_err(|error| error.to_string()));
        }
    }

    /// Ends the operation: gives up its lock, and closes the connections of its pending requests. A
    /// step that has begun may continue on the nodes. Do not call [`Self::poll`] afterward.
    pub(crate) fn stop(&mut self, cx: &mut Context) {
        for channel in self
            .channels
            .drain(..)
            .map(|it| it.1)
            .chain(self.lock.take())
        {
            cx.disconnect(channel);
        }
        (self.sleeps_until, self.gives_up_at) = (None, None);
    }

    pub(crate) const fn operation(&mut self) -> &mut Operation<T> {
        &mut self.operation
    }

    pub(crate) const fn timeout(&self) -> Option<Instant> {
        match self.sleeps_until {
            None => self.gives_up_at,
            until => until,
        }
    }

    /// Runs the operation until it has to wait, or has an action that is not I/O. Do not call this
    /// again after [`Action::Finished`].
    pub(crate) fn poll(&mut self, cx: &mut Context) -> Option<Action<T>> {
        loop {
            self.sleeps_until.take_if(|until| *until <= cx.now);
            self.give_up_on_suspects(cx);
            if self.sleeps_until.is_some() || self.calls.iter().any(|it| it.1.is_none()) {
                return None;
            }
            if !self.calls.is_empty() {
                self.channels.clear();
                let responses = self.calls.drain(..).filter_map(|it| it.1);
                self.operation.handle_responses(responses.collect());
            }
            match self.operation.poll(cx.now) {
                Action::Send(requests) => {
                    self.calls = requests.iter().map(|it| self.send(cx, it)).collect();
                }
                Action::Sleep(until) => self.sleeps_until = Some(until),
                // Members are listed by IP address, so there is nothing to resolve.
                Action::Probe(address) => {
                    let ip = address.host.parse::<IpAddr>();
                    self.operation.handle_probe(ip.map_err(io::Error::other));
                }
                action @ (Action::Finished(_) | Action::Created(_)) => {
                    self.stop(cx);
                    return Some(action);
                }
                action @ (Action::Surveyed(_) | Action::Changed(_)) => {
                    self.surveyed_at = matches!(action, Action::Surveyed(_)).then_some(cx.now);
                    return Some(action);
                }
                action => return Some(action),
            }
        }
    }

    /// Fails the pending calls once only suspected members have been silent for [`SUSPECT_TIMEOUT`].
    fn give_up_on_suspects(&mut self, cx: &mut Context) {
        let suspect = |call: Option<Id>| {
            let (_, channel) = self.channels.iter().find(|it| Some(it.0) == call)?;
            is_suspect(cx, channel.target).then_some(*channel)
        };
        let pending = self.calls.iter().filter(|it| it.1.is_none());
        let suspects: Option<Vec<Channel>> = pending.map(|it| suspect(it.0)).collect();
        let suspects = suspects.filter(|it| !it.is_empty() && self.surveyed_at.is_none());
        let deadline = self.gives_up_at.take().unwrap_or(cx.now + SUSPECT_TIMEOUT);
        match suspects {
            Some(_) if cx.now < deadline => self.gives_up_at = Some(deadline),
            Some(channels) => channels.into_iter().for_each(|it| cx.disconnect(it)),
            None => {}
        }
    }

    fn send(&mut self, cx: &mut Context, request: &Request) -> (Option<Id>, Option<Response>) {
        let Some(target) = target_of(cx, request.address()) else {
            return (None, Some(Err("the node has no IP address".into())));
        };
        let timeout = REPLY_TIMEOUTS[usize::from(request.is_slow())];
        let call = Call::encoded(request.bytes().to_vec(), request.command_count(), timeout);
        if !request.holds_lock() {
            let purpose = self.purpose;
            let channel = Channel { purpose, target };
            cx.disconnect_if_rejoined(channel);
            // A new connection could reach a restarted process, or another member at that address.
            let is_pinned = (self.surveyed_at).is_some_and(|at| cx.now.since(at) < PINNED_FOR);
            if is_pinned && !cx.links.is_open(channel) {
                let reason = "the connection has closed since the survey";
                return (None, Some(Err(reason.into())));
            }
            let id = cx.links.call(cx.now, channel, call, &mut cx.outbox);
            self.channels.push((id, channel));
            return (Some(id), None);
        }
        let purpose = LOCK_PURPOSE;
        let channel = Channel { purpose, target };
        if self.lock.is_none() && cx.links.is_open(channel) {
            let reason = "another operation of this node has the topology lock";
            return (None, Some(Err(reason.into())));
        }
        self.lock = Some(channel);
        (Some(cx.call(channel, call.keep_open())), None)
    }
}

/// Returns the address under which operations know this node, once it has met another.
pub(crate) fn own_address(cx: &Context) -> Option<Address> {
    let address = cx.address_of(cx.facts.view.me())?;
    Some(Address::new(address.ip().to_string(), address.port()))
}

/// Returns whether this node lists no healthy member at `target`.
fn is_suspect(cx: &Context, target: Target) -> bool {
    let mut healthy = (cx.facts.view.nodes().iter()).filter(|it| !it.failing && !it.suspected);
    // Without a majority, this node may be the one that is cut off or outdated.
    cx.facts.has_majority()
        && target != Target::Local
        && !healthy.any(|it| cx.address_of(it).map(Target::Peer) == Some(target))
}

fn target_of(cx: &Context, address: &Address) -> Option<Target> {
    let address = SocketAddr::new(address.host.parse().ok()?, address.port);
    Some(match cx.address_of(cx.facts.view.me()) == Some(address) {
        true => Target::Local,
        false => Target::Peer(address),
    })
}
