//! One node's part of the lock protocol: it writes the register `lock` for its own clients.

/// The number of writes for one request. A write also fails if another register is removed.
const ATTEMPTS: u8 = 4;

/// The value of the register. `N` identifies a node.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Grant<N> {
    /// The node that the holder is connected to.
    pub(crate) node: N,
    /// Distinguishes the requests to that node, also across its restarts.
    pub(crate) serial: u64,
    pub(crate) is_autopilot: bool,
}

/// A node's knowledge of the lock, which may be outdated.
#[derive(Clone, Copy, Debug)]
pub(crate) struct View<N> {
    /// The version of the register.
    pub(crate) version: u64,
    pub(crate) grant: Option<Grant<N>>,
    /// Whether the node of `grant` has failed, or is no member.
    pub(crate) is_node_gone: bool,
    pub(crate) has_majority: bool,
}

/// An event for a [`Grantor`]. `C` identifies a connection.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) enum Input<N, C> {
    /// Only the view has changed.
    Changed,
    /// A client requests this grant, whose serial must be new.
    Acquire(C, Grant<N>),
    Release(C),
    Closed(C),
    /// The [`Output::Write`] has ended. If it is not decided, it can still apply.
    Written {
        is_decided: bool,
    },
    /// The result of an [`Output::Ask`]. Without an answer, the grant counts as live.
    Answered {
        grant: Grant<N>,
        is_live: bool,
    },
    /// A pause has passed since [`Output::Pause`].
    Resume,
}

/// An action of a [`Grantor`].
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) enum Output<N, C> {
    /// Write the register, provided that it still has the version of the view.
    Write(Option<Grant<N>>),
    /// Ask the node of this grant for [`Grantor::is_live`].
    Ask(Grant<N>),
    /// Send [`Input::Resume`] after a while.
    Pause,
    /// The client holds the lock, with this token.
    Granted(C, u64),
    Released(C),
    Refused(C, Refusal),
}

/// The reason why a command has failed.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) enum Refusal {
    /// The register names another holder.
    Held,
    /// Another client of this node is acquiring the lock.
    Requested(u64),
    NoMajority,
    /// The writes have failed, or their outcome is unknown.
    Undecided,
    /// The client releases a lock that it does not hold.
    NotHolder,
}

/// Grants the lock to the clients of one node, and clears the grants that no client holds.
///
/// The grantor stores nothing. A grant that names this node but has no client is *abandoned*, whether
/// the client has left, the node has restarted, or a write has applied late.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Grantor<N, C> {
    me: N,
    holder: Option<(C, Grant<N>)>,
    request: Option<Request<N, C>>,
    /// The clients whose `RELEASE` awaits the end of a write.
    releasing: Vec<C>,
    write: Write<N>,
    /// Whether a failed attempt to clear the register delays the next.
    is_paused: bool,
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
struct Request<N, C> {
    client: C,
    grant: Grant<N>,
    attempts_left: u8,
    /// The grant that is in the way, and whether it is live, once its node has answered.
    asked: Option<(Grant<N>, Option<bool>)>,
}

/// The write whose outcome is due.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
enum Write<N> {
    None,
    Set(Grant<N>),
    Clear(Grant<N>),
}

impl<N: Copy + Eq, C: Copy + Eq> Grantor<N, C> {
    pub(crate) const fn new(me: N) -> Self {
        Self {
            me,
            holder: None,
            request: None,
            releasing: Vec::new(),
            write: Write::None,
            is_paused: false,
        }
    }

    /// Follows a change of the node's ID, after `CLUSTER RESET HARD`.
    pub(crate) const fn set_node(&mut self, me: N) {
        self.me = me;
    }

    /// Returns whether a client holds or awaits the grant with `serial`. For a grant that has been
    /// in the register, `false` is final.
    pub(crate) fn is_live(&self, serial: u64) -> bool {
        let requested = self.request.as_ref().map(|it| it.grant);
        let mut grants = self.holder.map(|it| it.1).into_iter().chain(requested);
        grants.any(|it| it.serial == serial)
    }

    /// Handles an input, and returns the actions to perform before the view changes again.
    pub(crate) fn handle(&mut self, view: &View<N>, input: Input<N, C>) -> Vec<Output<N, C>> {
        let mut out = Vec::new();
        self.holder.take_if(|it| view.grant != Some(it.1));
        if let Some(request) = self.request.take_if(|it| view.grant == Some(it.grant)) {
            self.holder = Some((request.client, request.grant));
            out.push(Output::Granted(request.client, view.version));
        }
        match input {
            Input::Changed => {}
            Input::Acquire(client, grant) => self.acquire(client, grant, &mut out),
            Input::Release(client) => match self.holder.take_if(|it| it.0 == client) {
                Some(_) => self.releasing.push(client),
                None => out.push(Output::Refused(client, Refusal::NotHolder)),
            },
            Input::Closed(client) => {
                self.holder.take_if(|it| it.0 == client);
                self.request.take_if(|it| it.client == client);
                self.releasing.retain(|it| *it != client);
            }
            Input::Written { is_decided } => self.end_write(view, is_decided, &mut out),
            Input::Answered { grant, is_live } => {
                let asked = self.request.as_mut().and_then(|it| it.asked.as_mut());
                if let Some(asked) = asked.filter(|it| **it == (grant, None)) {
                    asked.1 = Some(is_live);
                }
            }
            Input::Resume => self.is_paused = false,
        }
        let was_writing = self.write != Write::None;
        self.advance(view, &mut out);
        self.check_invariants(view, was_writing, &out);
        out
    }

    fn acquire(&mut self, client: C, grant: Grant<N>, out: &mut Vec<Output<N, C>>) {
        if let Some(other) = &self.request {
            if !displaces(grant, other.grant) {
                let refusal = Refusal::Requested(other.grant.serial);
                return out.push(Output::Refused(client, refusal));
            }
            let refusal = Refusal::Requested(grant.serial);
            out.push(Output::Refused(other.client, refusal));
        }
        self.request = Some(Request {
            client,
            grant,
            attempts_left: ATTEMPTS,
            asked: None,
        });
    }

    fn end_write(&mut self, view: &View<N>, is_decided: bool, out: &mut Vec<Output<N, C>>) {
        match core::mem::replace(&mut self.write, Write::None) {
            // The voters have been silent for seconds, and the client should not wait again.
            Write::Set(grant) if !is_decided => {
                if let Some(request) = self.request.take_if(|it| it.grant == grant) {
                    out.push(Output::Refused(request.client, Refusal::Undecided));
                }
            }
            Write::Clear(grant) if view.grant == Some(grant) => {
                self.is_paused = true;
                out.push(Output::Pause);
            }
            _ => {}
        }
    }

    /// Starts the next write, if none is under way.
    fn advance(&mut self, view: &View<N>, out: &mut Vec<Output<N, C>>) {
        let abandoned = (view.grant).filter(|it| it.node == self.me && self.holder.is_none());
        if self.write == Write::None
            && let Some(request) = &mut self.request
        {
            match request.next(view, abandoned.is_some()) {
                Ok(output) => {
                    if let Some(Output::Write(_)) = output {
                        self.write = Write::Set(request.grant);
                    }
                    out.extend(output);
                }
                Err(refusal) => {
                    out.push(Output::Refused(request.client, refusal));
                    self.request = None;
                }
            }
        }
        let may_clear = self.write == Write::None && view.has_majority && !self.is_paused;
        if let Some(grant) = abandoned.filter(|_| may_clear) {
            self.write = Write::Clear(grant);
            out.push(Output::Write(None));
        }
        if abandoned.is_none() || self.write == Write::None {
            out.extend(self.releasing.drain(..).map(Output::Released));
        }
    }

    /// In debug builds, panics if the state or the outputs of a call contradict `view`.
    fn check_invariants(&self, view: &View<N>, was_writing: bool, out: &[Output<N, C>]) {
        if !cfg!(debug_assertions) {
            return;
        }
        let held = self.holder.map(|(_, grant)| grant);
        // A holder that the register does not name would share the lock with another client.
        assert!(held.is_none() || held == view.grant);
        let writes = out
            .iter()
            .filter(|output| matches!(output, Output::Write(_)));
        // `Input::Written` names no write, so only one may be pending.
        assert!(writes.count() <= usize::from(!was_writing));
        if out.contains(&Output::Write(None)) {
            // Only the granting node can know that no client holds a grant.
            assert!(held.is_none() && view.grant.is_some_and(|grant| grant.node == self.me));
        }
    }
}

impl<N: Copy + Eq, C> Request<N, C> {
    /// Returns the next action for this request, or `None` while it awaits an answer.
    fn next(
        &mut self,
        view: &View<N>,
        is_abandoned: bool,
    ) -> Result<Option<Output<N, C>>, Refusal> {
        if !view.has_majority {
            return Err(Refusal::NoMajority);
        }
        let has_ended = is_abandoned || view.is_node_gone;
        let obstacle = (view.grant).filter(|it| !has_ended && !displaces(self.grant, *it));
        if let Some(other) = obstacle {
            match self.asked.filter(|it| it.0 == other).map(|it| it.1) {
                _ if other.node == self.grant.node => return Err(Refusal::Held),
                // The view may lag, or the other node may be unable to clear its grant.
                None => {
                    self.asked = Some((other, None));
                    return Ok(Some(Output::Ask(other)));
                }
                Some(None) => return Ok(None),
                Some(Some(true)) => return Err(Refusal::Held),
                Some(Some(false)) => {}
            }
        }
        self.attempts_left = (self.attempts_left.checked_sub(1)).ok_or(Refusal::Undecided)?;
        Ok(Some(Output::Write(Some(self.grant))))
    }
}

/// Returns whether `new` may take the lock from a live `old`.
const fn displaces<N: Copy>(new: Grant<N>, old: Grant<N>) -> bool {
    old.is_autopilot && !new.is_autopilot
}
