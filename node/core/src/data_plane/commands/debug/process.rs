//! `DEBUG` on the process: sleeping, logging, ending, and the allocator.

use core::time::Duration;

use super::ok;
use crate::data_plane::commands::memory::ask_allocator;
use crate::data_plane::commands::server::shut_down;
use crate::data_plane::event::{AllocatorRequest, LogLevel, ShutdownRequest};
use crate::data_plane::execution::call::{Call, Flow, printable};
use crate::data_plane::{DataEvent, DataPlane};

const NOT_AN_INTEGER: &str = "ERR value is not an integer or out of range";

/// `DEBUG SLEEP seconds`.
pub(super) fn sleep(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let seconds = call
        .arg(2)
        .and_then(|text| core::str::from_utf8(text).ok()?.parse::<f64>().ok());
    let pause = seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    plane.sleep(pause.unwrap_or_default());
    ok(plane, call)
}

impl DataPlane {
    /// Nothing happens for a while.
    fn sleep(&mut self, pause: Duration) {
        self.timing.sleep(pause);
        self.outbox.push(DataEvent::Stall(pause));
    }
}

/// `DEBUG LOG message`.
pub(super) fn log(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let text = format!("DEBUG LOG: {}", printable(call.arg(2).unwrap_or_default()));
    plane.outbox.log(LogLevel::Warning, text);
    ok(plane, call)
}

/// `DEBUG SEGFAULT`, `PANIC`, `ASSERT`, `OOM`: the process ends, whatever the reason is called.
pub(super) fn crash(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let name = call.arg(1).unwrap_or_default().to_ascii_uppercase();
    let reason = format!("DEBUG {} was asked for", printable(&name));
    plane.outbox.push(DataEvent::Crash { reason });
    Flow::Stop
}

/// `DEBUG RESTART [ms]`: the configuration is written, the process ends as by `SHUTDOWN NOW`, and the binary starts again
/// in its place.
pub(super) fn restart(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let Ok(restart) = pause_before_start(call) else {
        return plane.clients.error(call.client, NOT_AN_INTEGER);
    };
    // Without a configuration file there is nothing to be written.
    let ticket = plane.outbox.draw_ticket();
    plane.outbox.push(DataEvent::RewriteConfig { ticket });
    let request = ShutdownRequest {
        now: true,
        restart: Some(restart),
        ..ShutdownRequest::default()
    };
    shut_down(plane, call.client, request)
}

/// `DEBUG CRASH-AND-RECOVER [ms]`: the binary starts again without another word.
pub(super) fn crash_and_recover(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let Ok(pause) = pause_before_start(call) else {
        return plane.clients.error(call.client, NOT_AN_INTEGER);
    };
    plane.outbox.push(DataEvent::StartAgain { pause });
    Flow::Stop
}

fn pause_before_start(call: &Call<'_>) -> Result<Duration, ()> {
    if call.arg(2).is_none() {
        return Ok(Duration::ZERO);
    }
    let millis = call.arg_i64(2).ok_or(())?;
    Ok(Duration::from_millis(
        u64::try_from(millis).unwrap_or_default(),
    ))
}

/// `DEBUG LEAK text`: so much memory is never given back.
pub(super) fn leak(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    core::mem::forget(call.arg(2).unwrap_or_default().to_vec());
    ok(plane, call)
}

/// `DEBUG MALLCTL-STR name [value]`.
pub(super) fn mallctl_str(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let name = call.arg(2).unwrap_or_default().to_vec();
    let value = call.arg(3).map(<[u8]>::to_vec);
    ask_allocator(plane, call, AllocatorRequest::Text { name, value })
}

/// `DEBUG MALLCTL name [value]`.
pub(super) fn mallctl(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let value = call.arg_i64(3);
    if call.arg(3).is_some() && value.is_none() {
        return plane.clients.error(call.client, NOT_AN_INTEGER);
    }
    let name = call.arg(2).unwrap_or_default().to_vec();
    ask_allocator(plane, call, AllocatorRequest::Control { name, value })
}
