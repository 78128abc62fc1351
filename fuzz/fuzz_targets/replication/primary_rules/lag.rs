//! One replica lags by amounts next to the limits. The primary pauses writers, and disconnects the
//! replica, at exactly the documented amounts and times.
//!
//! All commands have one length, which is also the allowance for the longest command. It equals the
//! interval between two checks of the hard limit.

use shoal_replication::{
    Args, BACKLOG_SIZE_MIN, CloseReason, LagLimit, Primary, PrimaryConfig, PrimaryEvent,
    PsyncRequest, ReplicaKey, Upstream,
};
use shoal_slots::Instant;

use super::basics::{around, at, drain, earliest, later, ms};
use super::draw::Draw;

pub const KEY: ReplicaKey = ReplicaKey(1);
const LEN: u64 = BACKLOG_SIZE_MIN;

/// Returns a primary that sends no PINGs, and has an online replica at offset 0.
pub fn primary_with_replica(mut config: PrimaryConfig, capability: &str) -> Primary {
    config.timeout = ms(1 << 30);
    let (mut primary, now) = (Primary::new(config, 0), at(Instant::ORIGIN));
    primary.keep_backlog(true);
    primary.set_paused(true);
    primary.replconf(
        now,
        KEY,
        Args::from_slices(&[b"capa", capability.as_bytes()]),
    );
    primary.psync(
        now,
        KEY,
        PsyncRequest::new(Some(primary.history())),
        Upstream::None,
    );
    primary.output_written(now, KEY, primary.output(KEY).len());
    assert_eq!(drain(|| primary.poll_event()), [PrimaryEvent::Online(KEY)]);
    primary
}

#[derive(Default)]
struct Replica {
    lag: u64,
    acked: u64,
    progressed: Instant,
    over_soft_since: Option<Instant>,
    is_paced: bool,
}

struct Model {
    primary: Primary,
    config: PrimaryConfig,
    replica: Replica,
    now: Instant,
    tick: Instant,
    is_pausing: bool,
}

/// The replica was disconnected.
struct Closed;

pub fn check(draw: &mut Draw) {
    let mut config = PrimaryConfig::new();
    config.backlog_size = LEN * draw.pick(&[1, 3]);
    config.writer_patience = ms(draw.pick(&[0, 500, 2500]));
    config.lag_limit = LagLimit {
        hard_len: LEN
            * if draw.one_in(30) {
                70
            } else {
                draw.pick(&[0, 2, 6, 6])
            },
        soft_len: LEN * draw.pick(&[0, 1, 2]),
        soft_for: ms(draw.pick(&[0, 1000, 2000])),
    };
    let (is_passive, may_delay) = (draw.one_in(8), !draw.one_in(8));
    let mut model = Model {
        primary: primary_with_replica(config.clone(), if is_passive { "passive" } else { "eof" }),
        replica: Replica::default(),
        now: Instant::ORIGIN,
        tick: Instant::ORIGIN + ms(1000),
        is_pausing: false,
        config,
    };
    model.primary.set_may_delay_writes(KEY, may_delay);
    model.replica.is_paced = may_delay && !is_passive;
    assert_eq!(model.primary.may_delay_writes(KEY), model.replica.is_paced);
    let _ = (0..16).try_for_each(|_| model.step(draw));
}

impl Model {
    /// Returns the lag that a limit of `len` allows.
    fn allowed(&self, len: u64) -> Option<u64> {
        (len > 0).then(|| len.max(self.config.backlog_size) + LEN)
    }

    fn pause_above(&self) -> Option<u64> {
        let hard = self.allowed(self.config.lag_limit.hard_len)?;
        let resume_at = (hard / 2).max((hard * 3 / 4).saturating_sub(256 * 1024));
        let lag = if self.is_pausing {
            resume_at
        } else {
            hard * 3 / 4
        };
        (!self.config.writer_patience.is_zero()).then_some(lag)
    }

    fn stalls_at(&self) -> Instant {
        self.replica.progressed + self.config.writer_patience
    }

    fn step(&mut self, draw: &mut Draw) -> Result<(), Closed> {
        let (limit, now) = (self.config.lag_limit, at(self.now));
        match draw.below(12) {
            0..=3 => {
                let (hard, soft) = (self.allowed(limit.hard_len), self.allowed(limit.soft_len));
                let lag = draw.pick(&[
                    hard,
                    soft,
                    soft,
                    self.pause_above(),
                    self.pause_above(),
                    None,
                ]);
                self.set_lag(around(draw, lag.unwrap_or(0)))?;
            }
            4 => {
                let sent = self.primary.offset().0 - self.replica.lag;
                let offset = draw.pick(&[self.replica.acked, sent.saturating_sub(1), sent]);
                let text = offset.to_string();
                (self.primary).replconf(now, KEY, Args::from_slices(&[b"ack", text.as_bytes()]));
                if offset == sent || offset > self.replica.acked {
                    (self.replica.progressed, self.replica.acked) = (self.now, offset);
                }
            }
            5 if self.replica.lag > LEN => {
                let max = around(draw, self.replica.lag - LEN);
                self.primary.close_unawaited(now, max);
                self.expect_close(!self.is_awaited() && self.replica.lag > max + LEN)?;
            }
            // Outside a full resync, other input is no progress.
            6 => self.primary.touch(now, KEY),
            _ => self.wait(draw)?,
        }
        self.check_pause();
        Ok(())
    }

    fn is_awaited(&self) -> bool {
        self.replica.is_paced && self.now < self.stalls_at()
    }

    fn check_pause(&mut self) {
        let (now, lag) = (at(self.now), self.replica.lag);
        let pauses = self.is_awaited() && self.pause_above().is_some_and(|it| lag > it);
        assert!(
            self.primary
                .lags(now)
                .map(|it| (it.len, it.is_awaited))
                .eq([(lag, self.is_awaited())])
        );
        assert_eq!(
            self.primary.can_resume_writers(now),
            self.is_pausing && !pauses
        );
        assert_eq!(self.primary.should_pause_writers(now), pauses);
        assert_eq!(self.primary.is_near_lag_limit(), pauses);
        self.is_pausing = pauses;
        let deadlines = [Some(self.tick), pauses.then(|| self.stalls_at())];
        assert_eq!(self.primary.poll_timeout(), earliest(&deadlines));
    }

    fn set_lag(&mut self, lag: u64) -> Result<(), Closed> {
        while self.replica.lag < lag {
            self.read(
                (self.replica.lag + LEN)
                    .saturating_sub(lag)
                    .min(self.replica.lag),
            );
            self.primary.feed_without_select(&[0; LEN as usize]);
            self.replica.lag += LEN;
            let exceeds = |limit: Option<u64>| limit.is_some_and(|it| self.replica.lag > it);
            let is_near = exceeds(self.pause_above());
            self.expect_close(exceeds(self.allowed(self.config.lag_limit.hard_len)))?;
            assert_eq!(self.primary.is_near_lag_limit(), is_near);
        }
        self.read(self.replica.lag - lag);
        let (kept, size) = (
            self.primary.backlog().unwrap().len(),
            self.config.backlog_size,
        );
        assert!(kept >= lag && kept <= (lag + LEN).max(size + 2 * LEN));
        Ok(())
    }

    fn read(&mut self, len: u64) {
        if len > 0 {
            self.primary.output_written(at(self.now), KEY, len as usize);
            (self.replica.lag, self.replica.progressed) = (self.replica.lag - len, self.now);
        }
    }

    fn wait(&mut self, draw: &mut Draw) -> Result<(), Closed> {
        let (limit, since) = (self.config.lag_limit, self.replica.over_soft_since);
        let deadlines = [
            Some(self.tick),
            Some(self.stalls_at()),
            since.map(|it| it + limit.soft_for),
        ];
        self.now = later(draw, self.now, &deadlines);
        self.primary.handle_timeout(at(self.now));
        if self.now < self.tick {
            return self.expect_close(false);
        }
        self.tick = self.now + ms(1000);
        let is_excused = self.pause_above().is_some() && self.now < self.stalls_at();
        let is_over = !is_excused
            && self
                .allowed(limit.soft_len)
                .is_some_and(|it| self.replica.lag > it);
        self.replica.over_soft_since = is_over.then(|| since.unwrap_or(self.now));
        self.expect_close(is_over && since.is_some_and(|it| it + limit.soft_for < self.now))
    }

    fn expect_close(&mut self, is_closed: bool) -> Result<(), Closed> {
        let reason = CloseReason::LagLimit {
            lag: self.replica.lag,
        };
        let event = is_closed.then_some(PrimaryEvent::Close {
            replica: KEY,
            reason,
        });
        assert_eq!(drain(|| self.primary.poll_event()), event.as_slice());
        assert_eq!(self.primary.stats().lag_cuts, u64::from(is_closed));
        if is_closed { Err(Closed) } else { Ok(()) }
    }
}
