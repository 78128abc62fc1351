//! The faults that can strike in any stage, and the reconnection that follows them.

use shoal_replication::{DisconnectReason, LinkState, ReplicaEvent, SyncIdentity};
use shoal_slots::{Epoch, Incarnation, Instant};

use super::basics::{at, drain, later, ms, node};
use super::link::{Closed, Link, Stage};

impl Link<'_> {
    /// Lets time pass, closes the connection, changes the identity, or does nothing.
    pub fn disturb(&mut self) -> Result<(), Closed> {
        match self.draw.below(90) {
            0 => self.wait(self.deadline()),
            1..=20 => self.wait(self.next_heartbeat()),
            21 => self.close(),
            22 => self.change_identity(),
            _ => Ok(()),
        }
    }

    pub fn wait(&mut self, until: Option<Instant>) -> Result<(), Closed> {
        self.now = later(self.draw, self.now, &[until]);
        self.replica.handle_timeout(at(self.now));
        if self.deadline().is_some_and(|it| it <= self.now) {
            return self.fail(Some(match self.stage {
                Stage::Confirmation => DisconnectReason::PrimaryUnconfirmed,
                Stage::Header | Stage::Payload => DisconnectReason::PayloadTimeout,
                Stage::Commands => DisconnectReason::Timeout,
                _ => DisconnectReason::HandshakeTimeout,
            }));
        }
        if self.next_heartbeat().is_some_and(|it| it <= self.now) {
            self.heartbeat = self.now + self.config.ack_period;
            match self.stage {
                Stage::Commands => self.expect_ack(),
                _ => self.output.push(b'\n'),
            }
        }
        self.expect(&[]);
        Ok(())
    }

    pub fn close(&mut self) -> Result<(), Closed> {
        if matches!(
            self.stage,
            Stage::Replies | Stage::PsyncReply | Stage::Header
        ) {
            // The next connection must not continue this line.
            self.read(b"-ERR");
        }
        self.replica.handle_closed(at(self.now));
        let Stage::Load { is_connected } = &mut self.stage else {
            return self.fail(None);
        };
        *is_connected = false;
        self.expect(&[]);
        Ok(())
    }

    pub fn change_identity(&mut self) -> Result<(), Closed> {
        let identity = self.draw.maybe(|draw| {
            let (incarnation, epoch) = (Incarnation(draw.word()), Epoch(draw.number(u64::MAX)));
            SyncIdentity::new(node(2), incarnation, epoch, draw.flag())
        });
        self.replica.set_sync_identity(at(self.now), identity);
        let has_changed = std::mem::replace(&mut self.identity, identity) != identity;
        match self.stage {
            Stage::Connection => {}
            Stage::Retry(_) if has_changed => self.stage = Stage::Retry(self.now),
            _ if has_changed => return self.fail(Some(DisconnectReason::Stopped)),
            _ => {}
        }
        self.expect(&[]);
        Ok(())
    }

    /// Returns the time of the next connection. The delay doubles with each repeated failure.
    fn retry_at(&mut self, reason: Option<&DisconnectReason>) -> Instant {
        use DisconnectReason::{Aborted, LoadFailed, NotApplicable, Stopped, Stream};
        let (count, max) = match reason {
            Some(Stopped) => return self.now,
            Some(Stream(_) | LoadFailed | NotApplicable) => {
                let max = self.config.retry_delay_max;
                if self.up_since.take().is_some_and(|it| it + max <= self.now) {
                    self.failures = 0;
                }
                (&mut self.failures, max)
            }
            None | Some(Aborted(_)) if matches!(self.stage, Stage::Header | Stage::Payload) => {
                self.reports_version = true;
                (&mut self.aborts, self.config.aborted_retry_delay_max)
            }
            _ => return self.now + self.config.retry_delay,
        };
        let (first, doublings) = (
            self.config.retry_delay,
            std::mem::replace(count, *count + 1),
        );
        self.now + (first * (1 << doublings)).min(max).max(first)
    }

    /// Expects the end of the connection, and waits until the replica connects again.
    #[track_caller]
    pub fn fail<T>(&mut self, reason: Option<DisconnectReason>) -> Result<T, Closed> {
        let retry_at = self.retry_at(reason.as_ref());
        let is_lost = self.stage
            == Stage::Load {
                is_connected: false,
            };
        let reason = reason.filter(|it| !is_lost || *it == DisconnectReason::Stopped);
        let mut events = Vec::from_iter(reason.map(ReplicaEvent::Disconnect));
        events.extend((self.stage == Stage::Payload).then_some(ReplicaEvent::SnapshotAborted));
        self.output.clear();
        if self.stage == Stage::Commands {
            self.down_since = Some(self.now);
            if self.position.replid.is_some() {
                return self.reconnect(events);
            }
        }
        self.stage = Stage::Retry(retry_at);
        self.expect(&events);
        if self.draw.one_in(4) {
            self.read(b"+late\r\n");
            self.replica.handle_connected(at(self.now));
            self.replica.handle_closed(at(self.now));
            self.change_identity()?;
        }
        loop {
            let deadline = self.deadline();
            self.now = later(self.draw, self.now, &[deadline]);
            self.replica.handle_timeout(at(self.now));
            if deadline <= Some(self.now) {
                return self.reconnect(Vec::new());
            }
            self.expect(&[]);
        }
    }

    #[track_caller]
    pub fn reconnect<T>(&mut self, mut events: Vec<ReplicaEvent>) -> Result<T, Closed> {
        (self.stage, self.last_io) = (Stage::Connection, self.now);
        events.push(ReplicaEvent::Connect);
        self.expect(&events);
        Err(Closed)
    }

    /// Stops the replica, which must send nothing more and never connect again.
    pub fn stop(mut self) {
        self.replica.handle_connected(at(self.now));
        self.replica.stop();
        self.replica.stop();
        self.replica.handle_timeout(at(self.now + ms(1 << 30)));
        let stopped = ReplicaEvent::Disconnect(DisconnectReason::Stopped);
        assert_eq!(drain(|| self.replica.poll_event()), [stopped]);
        assert_eq!(
            (self.replica.poll_transmit(), self.replica.poll_timeout()),
            (None, None)
        );
        assert_eq!(
            (self.replica.link(), self.replica.history()),
            (LinkState::Down, self.position.history())
        );
    }
}
