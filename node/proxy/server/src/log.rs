//! The server's log.

use std::time::Duration;

use shoal_config::LogLevel;
use shoal_proxy::Instant;

/// The minimum interval between two warnings about failed connections.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

type Sink = Box<dyn Fn(LogLevel, &str) + Send>;

pub(crate) struct Log {
    sink: Sink,
    quiet_until: Instant,
}

impl Log {
    pub(crate) fn new(sink: impl Fn(LogLevel, &str) + Send + 'static) -> Self {
        Self {
            sink: Box::new(sink),
            quiet_until: Instant::ORIGIN,
        }
    }

    pub(crate) fn write(&self, level: LogLevel, text: &str) {
        (self.sink)(level, text);
    }

    /// Logs a failure that can repeat many times per second.
    pub(crate) fn failure(&mut self, now: Instant, text: &str) {
        if now < self.quiet_until {
            return self.write(LogLevel::Verbose, text);
        }
        self.quiet_until = now + WARNING_INTERVAL;
        self.write(LogLevel::Warning, text);
    }
}
