//! Shutdown requests from signals and from the [`Server`](crate::Server) handle.

use std::error::Error;
use std::rc::Rc;
use std::time::Duration;

use shoal_config::{Config, ShutdownFlags, options};
use shoal_core::{DataPlane, ShutdownRequest};
use shoal_slots::Now;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, oneshot};

use crate::data::Data;
use crate::listeners::Ports;
use crate::{Exit, ShutdownError, context, log};

/// Interval between checks of whether a shutdown has failed. Polling is necessary because the data
/// plane emits no event for a failed shutdown.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Maximum time for which the commands in flight in the proxy delay a shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// Executes shutdown requests from the [`Server`](crate::Server) handle, and sends an error to the
/// callers if the shutdown fails or is aborted.
pub(crate) async fn serve_requests(
    data: Rc<Data>,
    mut requests: mpsc::Receiver<oneshot::Sender<ShutdownError>>,
) {
    // The error channels of the callers that are waiting. Concurrent requests share one shutdown,
    // so a failure is sent to all of them.
    let mut reports: Vec<oneshot::Sender<_>> = Vec::new();
    loop {
        let request = tokio::select! {
            Some(report) = requests.recv() => Some(report),
            () = tokio::time::sleep(POLL_INTERVAL), if !reports.is_empty() => None,
            else => return,
        };
        if is_canceled(&data) {
            reports.drain(..).for_each(|it| _ = it.send(ShutdownError));
        }
        if let Some(report) = request {
            reports.push(report);
            shut_down(
                &data,
                DataPlane::request_shutdown,
                ShutdownRequest::default(),
            )
            .await;
        }
    }
}

/// Drains the proxy, and then calls `start`. The proxy comes first, because the shutdown pauses
/// writes and the node must not keep running after its final save.
async fn shut_down(
    data: &Rc<Data>,
    start: fn(&mut DataPlane, Now, ShutdownRequest),
    request: ShutdownRequest,
) {
    let (had_proxy, _) = tokio::join!(
        data.io.proxy.drain(DRAIN_TIMEOUT),
        tokio::time::timeout(DRAIN_TIMEOUT, dismiss_proxy_port(data))
    );
    data.call(|plane| start(plane, data.clock.now(), request));
    if had_proxy {
        context::spawn_local(restart_proxy_if_canceled(data.clone()));
    }
}

/// Returns once the data plane has closed its clients of `proxy-port`, including any that the proxy
/// accepts for it meanwhile.
async fn dismiss_proxy_port(data: &Rc<Data>) {
    while data.plane.lock().proxy_port_stats().clients > 0 {
        data.call(|plane| plane.dismiss_proxy_port(data.clock.now()));
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn restart_proxy_if_canceled(data: Rc<Data>) {
    while !is_canceled(&data) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let config = data.plane.lock().config().clone();
    if let Err(error) = data.io.proxy.start(&config, &mut Ports::default()) {
        // The dataset may be unsaved, so the node continues without its proxy.
        let port = config.read(options::PROXY_PORT);
        let cause = error.source().map(ToString::to_string).unwrap_or_default();
        log::warning(&format!(
            "Cannot reopen proxy-port {port}: {cause}. Restart the node."
        ));
    }
}

/// Returns whether the node keeps running after a request to shut down.
fn is_canceled(data: &Data) -> bool {
    !data.plane.lock().is_shutting_down() && context::current().lifetime.exit().is_none()
}

/// Converts the flags of `shutdown-on-sigterm` or `shutdown-on-sigint` into a request.
fn request_of(flags: ShutdownFlags) -> ShutdownRequest {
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

/// Returns the current value of `shutdown-on-sigint` or `shutdown-on-sigterm`, depending on
/// `signal`, and whether that value includes `safe`. `CONFIG SET` can change both options at run
/// time.
fn flags_of(signal: &str, config: &Config) -> (ShutdownFlags, bool) {
    let option = match signal {
        "SIGINT" => options::SHUTDOWN_ON_SIGINT,
        _ => options::SHUTDOWN_ON_SIGTERM,
    };
    (config.read(option), config.has_safe_flag(option))
}

/// Turns signals into shutdown requests. A SIGINT during a shutdown exits immediately.
pub(crate) async fn handle_signals(data: Rc<Data>) {
    let (Ok(mut term), Ok(mut int)) = (
        signal(SignalKind::terminate()),
        signal(SignalKind::interrupt()),
    ) else {
        log::warning("Cannot install signal handlers: SIGTERM and SIGINT will exit without saving");
        return;
    };
    // Ignore SIGHUP, so that closing the terminal does not stop the node.
    let _hangup = signal(SignalKind::hangup());
    loop {
        let name = tokio::select! {
            _ = term.recv() => "SIGTERM",
            _ = int.recv() => "SIGINT",
        };
        if name == "SIGINT" && data.plane.lock().is_shutting_down() {
            log::warning("You insist... exiting now.");
            if let Some(path) = data.plane.lock().unfinished_snapshot() {
                let _ = std::fs::remove_file(path);
            }
            context::halt(Exit::Failed("SIGINT interrupted the shutdown".into()));
        }
        let (flags, safe) = flags_of(name, data.plane.lock().config());
        log::warning(&format!("Received {name} scheduling shutdown..."));
        let start = match safe {
            true => DataPlane::request_safe_shutdown,
            false => DataPlane::request_shutdown,
        };
        shut_down(&data, start, request_of(flags)).await;
    }
}
