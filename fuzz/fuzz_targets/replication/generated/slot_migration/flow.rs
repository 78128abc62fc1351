//! The source's flow control, with a target that lags by amounts next to each limit.

use shoal_migration::{Bytes, Export, Failure, Instant, MigrationConfig, Outcome, SourceStatus};

use super::basics::{around, at, drain, later, ms};
use super::draw::Draw;
use super::export::new_export;
use super::messages::encode;

const KIB: u64 = 1024;
const MIB: u64 = 1024 * KIB;

struct Flow {
    export: Export,
    now: Instant,
    /// The bytes that were queued after the handshake, and that were written in total.
    queued: u64,
    written: u64,
    has_extensions: bool,
}

pub fn check(draw: &mut Draw) {
    let mut config = MigrationConfig::default();
    config.pause_backlog_max = draw.pick(&[None, Some(0), Some(1000)]);
    config.backlog_max = draw.pick(&[None, Some(MIB), Some(20 * MIB)]);
    config.writer_patience = ms(draw.pick(&[0, 300, 300]));
    let mut flow = Flow::new(config, draw.flag());
    match draw.below(4) {
        0 => flow.check_room(draw),
        1 => flow.check_pause(draw, config),
        2 => flow.check_backlog(draw),
        _ => flow.check_writers(draw, config),
    }
}

fn zeros(len: u64) -> Bytes {
    static ZEROS: std::sync::LazyLock<Vec<u8>> =
        std::sync::LazyLock::new(|| vec![0; 5 * MIB as usize]);
    Bytes::from_static(&ZEROS[..len as usize])
}

impl Flow {
    /// Returns an export at the start of its snapshot.
    fn new(config: MigrationConfig, has_extensions: bool) -> Self {
        let (export, now) = (new_export(config), Instant::ORIGIN);
        let mut flow = Self {
            export,
            now,
            queued: 0,
            written: 0,
            has_extensions,
        };
        flow.export.handle_connected(None, None);
        flow.write_all_but(0);
        flow.queued = 0;
        flow.export.handle_bytes(at(now), b"+OK\r\n");
        flow.receive(if has_extensions {
            "CAPA shoal-1"
        } else {
            "ACK"
        });
        flow.now += ms(20);
        flow.advance(false);
        flow.write_all_but(0);
        flow
    }

    fn receive(&mut self, text: &str) {
        self.export.handle_bytes(at(self.now), &encode(text));
    }

    fn advance(&mut self, is_ready: bool) {
        let mut status = SourceStatus::default();
        (status.all_sent, status.may_pause) = (is_ready, is_ready);
        self.export.advance(at(self.now), status);
    }

    /// Takes the new output, and reports all but `unsent` of its bytes as written.
    fn write_all_but(&mut self, unsent: u64) {
        let len: usize = drain(|| self.export.poll_transmit())
            .iter()
            .map(Bytes::len)
            .sum();
        (self.queued, self.written) =
            (self.queued + len as u64, self.written + len as u64 - unsent);
        self.export.handle_written(len - unsent as usize);
        assert_eq!(
            (self.export.bytes_written(), self.export.bytes_unsent()),
            (self.written, unsent)
        );
    }

    /// Lets a target with the extensions report all but `unprocessed` bytes as applied.
    fn process_all_but(&mut self, unprocessed: u64) {
        if self.has_extensions {
            self.receive(&format!("PROCESSED {}", self.queued - unprocessed));
        }
    }

    fn check_room(&mut self, draw: &mut Draw) {
        self.export.send_snapshot(zeros(3 * MIB));
        let (unsent, unprocessed) = (around(draw, 256 * KIB), around(draw, 2 * MIB));
        self.write_all_but(unsent);
        // A target that has not reported yet has applied nothing.
        assert_eq!(
            self.export.wants_snapshot(),
            unsent < 256 * KIB && !self.has_extensions
        );
        self.process_all_but(unprocessed);
        // Later changes do not count.
        self.export.send_changes(zeros(MIB));
        let has_room = unsent < 256 * KIB && (!self.has_extensions || unprocessed < 2 * MIB);
        assert_eq!(self.export.wants_snapshot(), has_room);
        self.export.handle_written(usize::MAX);
        assert_eq!(self.export.bytes_unsent(), 0);
    }

    fn check_pause(&mut self, draw: &mut Draw, config: MigrationConfig) {
        self.advance(true);
        self.receive("REQUEST-PAUSE");
        self.export.send_changes(zeros(MIB / 2));
        let max = config.pause_backlog_max.unwrap_or(0) + 64 * KIB;
        let (unsent, unprocessed) = (around(draw, max), around(draw, max + 128 * KIB));
        self.write_all_but(unsent);
        self.process_all_but(unprocessed);
        self.advance(true);
        let is_close = unsent <= max && (!self.has_extensions || unprocessed <= max + 128 * KIB);
        assert_eq!(
            self.export.pauses_writes(),
            is_close || config.pause_backlog_max.is_none()
        );
    }

    fn check_backlog(&mut self, draw: &mut Draw) {
        let (mut config, unsent) = (MigrationConfig::default(), around(draw, MIB));
        config.backlog_max = draw.maybe(|_| MIB);
        self.export.set_config(config);
        // The snapshot does not count, whether it is sent or not.
        self.export.send_snapshot(zeros(2 * MIB));
        self.export.send_changes(zeros(unsent + 5));
        let is_sent = draw.flag();
        self.write_all_but(if is_sent { unsent } else { unsent + MIB });
        self.advance(false);
        let backlog = if is_sent { unsent } else { unsent + 5 };
        let fails = config.backlog_max.is_some() && backlog > MIB;
        assert_eq!(
            self.export.outcome(),
            fails.then_some(&Outcome::Failed(Failure::Backlog(backlog)))
        );
    }

    fn check_writers(&mut self, draw: &mut Draw, config: MigrationConfig) {
        let max = if config.backlog_max == Some(MIB) {
            MIB / 4
        } else {
            4 * MIB
        };
        let (is_streaming, lag, unqueued) = (draw.flag(), around(draw, max), draw.pick(&[0, 9]));
        self.export.send_snapshot(zeros(100));
        self.advance(is_streaming);
        self.export.send_changes(zeros(lag - unqueued));
        self.write_all_but(lag - unqueued);
        let (patience, mut since) = (config.writer_patience, self.now);
        let is_lagging = lag > max && !patience.is_zero();
        assert_eq!(self.export.is_lagging(unqueued), is_lagging);
        // Writers stay slow below the limit, for as long as the target makes progress.
        for step in 0..4 {
            let pauses = self
                .export
                .should_pause_writers(at(self.now), if step == 0 { unqueued } else { 0 });
            assert_eq!(pauses, is_lagging && self.now < since + patience);
            self.now = later(draw, self.now, &[Some(since + patience)]);
            match draw.below(3) {
                0 => self.export.handle_written(10),
                1 if self.has_extensions => self.receive(&format!("PROCESSED {}", step + 1)),
                _ => continue,
            }
            since = self.now;
        }
        // The pause ends once the target is close, or the snapshot has had its share.
        let (shortfall, unsent) = (u64::from(draw.flag()), self.export.bytes_unsent());
        if is_streaming {
            self.export
                .handle_written((unsent - 64 * KIB - shortfall) as usize);
            self.process_all_but(0);
        } else {
            self.export.send_snapshot(zeros(max - shortfall));
            self.export.handle_written(1);
        }
        assert_eq!(
            self.export.should_pause_writers(at(self.now), 0),
            is_lagging && shortfall > 0
        );
    }
}
