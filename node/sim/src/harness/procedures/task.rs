//! The state of a procedure, and its commands.

use core::time::Duration;

use shoal_resp::Frame;
use shoal_simnet::HostId;
use shoal_simworld::{Draw, SimError, World};

use crate::harness::fault::{Fault, repair_all};
use crate::harness::run::Run;
use crate::harness::tool::open_session;

const REPLY_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) struct Task<'a> {
    pub(super) run: &'a mut Run,
    pub(super) draw: Draw,
}

impl Task<'_> {
    pub(super) const fn world(&self) -> &World {
        &self.run.cluster.world
    }

    pub(super) const fn node_timeout(&self) -> Duration {
        self.run.cluster.setup.node_timeout()
    }

    /// Ends all faults now.
    pub(super) fn repair_all(&mut self) -> Result<(), SimError> {
        self.run.nemesis.cancel_repairs();
        repair_all(&mut self.run.cluster)
    }

    /// Ends a fault at `host` after `delay`.
    pub(super) fn repair_after(&mut self, delay: Duration, fault: Fault, host: HostId) {
        let due = self.world().now() + delay;
        self.run.nemesis.repair_later(due, fault, host);
    }

    /// Advances time by a random part of `longest`.
    pub(super) fn pause(&mut self, longest: Duration) -> Result<(), SimError> {
        self.run.advance(longest * self.draw.below(1000) / 1000)
    }

    /// Decides at random whether to abandon the procedure halfway.
    pub(super) fn abandons(&mut self) -> bool {
        self.run.is_interruptible && self.draw.one_in(60)
    }

    /// Returns a random running node that `accept` returns `true` for.
    pub(super) fn pick(&mut self, accept: impl Fn(&World, HostId) -> bool) -> Option<HostId> {
        let cluster = &self.run.cluster;
        cluster.pick(&mut self.draw, |host| accept(&cluster.world, host))
    }

    /// Sends commands on one connection, and returns the reply to the last one. Returns `None` if
    /// the node is down, exits or times out. Spaces separate arguments, and `; ` commands.
    pub(super) fn call(&mut self, host: HostId, commands: &str) -> Result<Option<Frame>, SimError> {
        let world = &mut self.run.cluster.world;
        world.note(host, format_args!("operator sends {commands}"));
        let commands = Vec::from_iter(commands.split("; ").map(String::from));
        let Some(mut session) = open_session(world, host, &commands) else {
            return Ok(None);
        };
        let (mut replies, deadline) = (Vec::new(), world.now() + REPLY_TIMEOUT);
        while replies.len() < commands.len()
            && self.world().now() < deadline
            && session.is_alive(self.world())
        {
            match session.poll_reply(&mut self.run.cluster.world) {
                Some(reply) => replies.push(reply),
                None => self.run.advance(Duration::from_millis(1))?,
            }
        }
        let world = &mut self.run.cluster.world;
        session.disconnect(world);
        let reply = replies.into_iter().nth(commands.len() - 1);
        if let Some(error) = reply.as_ref().and_then(Frame::as_error) {
            world.note(host, format_args!("reply: {}", error.escape_ascii()));
        }
        Ok(reply)
    }

    /// Sends a command after a short pause, unless the procedure is abandoned. Returns whether the
    /// command succeeded.
    pub(super) fn step(&mut self, host: HostId, command: &str) -> Result<bool, SimError> {
        self.pause(Duration::from_millis(20))?;
        let is_success = |reply: Frame| reply.as_error().is_none();
        Ok(!self.abandons() && self.call(host, command)?.is_some_and(is_success))
    }
}
