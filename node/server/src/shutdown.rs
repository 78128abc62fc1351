//! Signals: SIGTERM and SIGINT ask for the same orderly end as SHUTDOWN.

use std::cell::Cell;
use std::rc::Rc;

use shoal_config::{Config, ShutdownFlags};
use shoal_core::ShutdownRequest;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Notify;

use crate::data::Data;
use crate::log;

/// The end, once the data plane is ready for it.
#[derive(Debug, Default)]
pub(crate) struct Shutdown {
    request: Cell<Option<ShutdownRequest>>,
    news: Notify,
}

impl Shutdown {
    /// Nothing is left to be saved.
    pub(crate) fn begin(&self, request: ShutdownRequest) {
        self.request.set(Some(request));
        self.news.notify_one();
    }

    /// Waits for that.
    pub(crate) async fn requested(&self) -> ShutdownRequest {
        loop {
            if let Some(request) = self.request.get() {
                return request;
            }
            self.news.notified().await;
        }
    }
}

/// What `shutdown-on-sigterm` and `shutdown-on-sigint` make of a signal.
pub(crate) fn request_of(flags: ShutdownFlags) -> ShutdownRequest {
    let save = match (flags.save, flags.nosave) {
        (true, _) => Some(true),
        (_, true) => Some(false),
        _ => None,
    };
    ShutdownRequest {
        save,
        now: flags.now,
        force: flags.force,
        failover: flags.failover,
        restart: None,
    }
}

/// What a signal means today: `CONFIG SET` may have changed it.
fn flags_of(signal: &str, config: &Config) -> ShutdownFlags {
    match signal {
        "SIGINT" => config.shutdown_on_sigint(),
        _ => config.shutdown_on_sigterm(),
    }
}

/// Turns signals into requests, and a SIGINT while one is being followed into an immediate exit.
pub(crate) async fn hear_signals(data: Rc<Data>) {
    let (Ok(mut term), Ok(mut int)) = (
        signal(SignalKind::terminate()),
        signal(SignalKind::interrupt()),
    ) else {
        log::warning("Signals cannot be handled; they will end the process at once");
        return;
    };
    // A terminal that goes away is no reason to end. The handler lives as long as this value.
    let _hangup = signal(SignalKind::hangup());
    loop {
        let name = tokio::select! {
            _ = term.recv() => "SIGTERM",
            _ = int.recv() => "SIGINT",
        };
        if name == "SIGINT" && data.plane.lock().is_ending() {
            log::warning("You insist... exiting now.");
            if let Some(path) = data.plane.lock().unfinished_snapshot() {
                let _ = std::fs::remove_file(path);
            }
            std::process::exit(1);
        }
        let flags = flags_of(name, data.plane.lock().config());
        log::warning(&format!("Received {name} scheduling shutdown..."));
        let now = data.clock.now();
        data.call(|plane| plane.request_shutdown(now, request_of(flags)));
    }
}
