//! The lag of an archiver or a follower, as progress lines and as metrics.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use axum::Router;
use axum::http::StatusCode;
use axum::routing::get;
use clap::Args;
use jiff::Timestamp;
use serde_json::json;
use shoal_platform::{error_text, http};
use shoal_slots::UnixMillis;
use tokio::net::TcpListener;

use super::Driver;
use crate::console::Console;

/// The interval between lines of text about the position, which go to a log for months.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// The lag in seconds above which `/ready` fails.
const READY_LAG_MAX: f64 = 60.0;

#[derive(Clone, Debug, Args)]
pub(crate) struct MetricsOptions {
    /// With --follow, the port for the HTTP endpoints /metrics, /health and /ready.
    #[arg(long, value_name = "PORT", requires = "follow")]
    metrics_port: Option<u16>,
    /// The IP address on which --metrics-port listens [default: 127.0.0.1].
    #[arg(long, value_name = "ADDRESS", requires = "metrics_port")]
    bind: Option<IpAddr>,
}

pub(super) struct Lag {
    gauges: Arc<Gauges>,
    /// The last argument of [`Self::advance`].
    reached: Option<Timestamp>,
    logged: Option<Instant>,
}

impl Lag {
    /// Starts to serve the metrics, whose names begin with `prefix`.
    pub(super) async fn start(
        options: &MetricsOptions,
        prefix: &'static str,
        driver: &Driver,
    ) -> Result<Self, String> {
        let gauges = Arc::new(Gauges {
            position: Timestamp::now().as_millisecond().into(),
            ..Gauges::default()
        });
        if let Some(port) = options.metrics_port {
            let ip = options.bind.unwrap_or(Ipv4Addr::LOCALHOST.into());
            let listener = TcpListener::bind((ip, port)).await.map_err(|error| {
                let reason = error_text(&error);
                format!("Cannot listen on port {port}: {reason}. Check --metrics-port and --bind")
            })?;
            let (shared, errors) = (gauges.clone(), driver.store_errors.clone());
            let page = async move || shared.page(prefix, errors.load(Ordering::Relaxed));
            let shared = gauges.clone();
            let routes = Router::new()
                .route("/metrics", get(page))
                .route("/ready", get(async move || shared.readiness()))
                .route("/health", get(async || "ok\n"));
            tokio::spawn(http::serve(vec![listener], routes));
        }
        Ok(Self {
            gauges,
            reached: None,
            logged: None,
        })
    }

    /// Records that a follower has applied the whole archive, however old that is.
    pub(super) fn note_caught_up(&self) {
        self.gauges
            .caught_up
            .store(Timestamp::now().as_millisecond(), Ordering::Relaxed);
    }

    pub(super) fn set_oldest_snapshot(&self, time: Option<UnixMillis>) {
        self.gauges
            .snapshot
            .store(time.map_or(0, |it| it.0), Ordering::Relaxed);
    }

    /// Sets the time from which the age of a follower's last comparison counts.
    pub(super) fn set_compared(&self, time: Timestamp) {
        (self.gauges.compared).store(time.as_millisecond(), Ordering::Relaxed);
    }

    pub(super) fn count_differing(&self, slots: usize) {
        self.gauges.differing.fetch_add(slots, Ordering::Relaxed);
    }

    /// Records that `time` has been reached, and reports it after the words `subject`.
    pub(super) fn advance(&mut self, console: &Console, subject: &str, time: Timestamp) {
        // The archive's time can be ahead of this clock, which must not hide a stall.
        if self.reached.replace(time) != Some(time) {
            let millis = time.min(Timestamp::now()).as_millisecond();
            self.gauges.position.store(millis, Ordering::Relaxed);
            self.gauges.caught_up.fetch_max(millis, Ordering::Relaxed);
        }
        let (lag, time) = (seconds_since(&self.gauges.position), format!("{time:.0}"));
        let text = format!("{subject} up to {time} ({lag:.1} s ago)");
        if console.has_status_line() {
            console.progress(text);
        } else if console.is_json() || self.logged.is_none_or(|it| it.elapsed() >= LOG_INTERVAL) {
            self.logged = Some(Instant::now());
            let event =
                json!({"event": "position", "time": time, "lag_seconds": lag, "text": text});
            console.emit(event, &text);
        }
    }
}

/// The values behind the HTTP endpoints. Times are Unix milliseconds.
#[derive(Default)]
struct Gauges {
    /// The time that has been reached, or else that of the start.
    position: AtomicI64,
    /// The last time at which no work was left, or 0.
    caught_up: AtomicI64,
    /// The time of the oldest snapshot in use, or 0.
    snapshot: AtomicI64,
    /// The start of the last complete comparison or else of the follower, or 0 without comparisons.
    compared: AtomicI64,
    /// The number of slots that have differed from the archive.
    differing: AtomicUsize,
}

impl Gauges {
    fn page(&self, prefix: &str, errors: u64) -> String {
        let (lag, age) = (seconds_since(&self.position), seconds_since(&self.snapshot));
        let mut page = format!(
            "# HELP {prefix}_lag_seconds Age of the newest complete state.\n\
             # TYPE {prefix}_lag_seconds gauge\n\
             {prefix}_lag_seconds {lag}\n\
             # HELP {prefix}_store_errors_total Failed requests to the store.\n\
             # TYPE {prefix}_store_errors_total counter\n\
             {prefix}_store_errors_total {errors}\n"
        );
        page.extend((self.snapshot.load(Ordering::Relaxed) > 0).then(|| {
            format!(
                "# HELP {prefix}_snapshot_age_seconds Age of the oldest snapshot in use.\n\
                 # TYPE {prefix}_snapshot_age_seconds gauge\n\
                 {prefix}_snapshot_age_seconds {age}\n"
            )
        }));
        page.extend((self.compared.load(Ordering::Relaxed) > 0).then(|| {
            let age = seconds_since(&self.compared);
            let differing = self.differing.load(Ordering::Relaxed);
            format!(
                "# HELP {prefix}_comparison_age_seconds Age of the last complete comparison.\n\
                 # TYPE {prefix}_comparison_age_seconds gauge\n\
                 {prefix}_comparison_age_seconds {age}\n\
                 # HELP {prefix}_differing_slots_total Slots that have differed from the archive.\n\
                 # TYPE {prefix}_differing_slots_total counter\n\
                 {prefix}_differing_slots_total {differing}\n"
            )
        }));
        page
    }

    fn readiness(&self) -> (StatusCode, String) {
        let problem = match seconds_since(&self.caught_up) {
            _ if self.caught_up.load(Ordering::Relaxed) == 0 => "no state is complete yet\n".into(),
            lag if lag > READY_LAG_MAX => format!("the lag is {lag:.0} seconds\n"),
            _ => return (StatusCode::OK, "ok\n".into()),
        };
        (StatusCode::SERVICE_UNAVAILABLE, problem)
    }
}

fn seconds_since(position: &AtomicI64) -> f64 {
    let millis = Timestamp::now().as_millisecond() - position.load(Ordering::Relaxed);
    millis.max(0) as f64 / 1000.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readiness_needs_a_recent_position() {
        let now = Timestamp::now().as_millisecond();
        for (time, status) in [(0, 503), (now - 61_000, 503), (i64::MAX, 200)] {
            let gauges = Gauges {
                caught_up: time.into(),
                ..Gauges::default()
            };
            assert_eq!(gauges.readiness().0.as_u16(), status);
        }
    }
}
