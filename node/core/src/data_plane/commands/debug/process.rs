//! `DEBUG` subcommands that sleep, log, crash, restart or control the allocator.

use core::time::Duration;

use crate::data_plane::DataPlane;
use crate::data_plane::base::{
    AllocatorRequest, Call, DataEvent, Flow, LogLevel, Outbox, Outcome, Reply, ShutdownRequest,
    printable,
};
use crate::data_plane::commands::memory::{AllocatorContext, ask_allocator};
use crate::data_plane::commands::server::shut_down;
use crate::data_plane::stats::timing::Timing;

/// `DEBUG SLEEP seconds`.
pub(super) fn sleep(timing: &mut Timing, outbox: &mut Outbox, call: &Call<'_>) -> Outcome {
    let parse = |text| Duration::try_from_secs_f64(str::from_utf8(text).ok()?.parse().ok()?).ok();
    let pause = call.arg(2).and_then(parse).unwrap_or_default();
    timing.sleep(pause);
    outbox.push(DataEvent::Stall(pause));
    Ok(Reply::Ok)
}

/// `DEBUG LOG message`.
pub(super) fn log(outbox: &mut Outbox, call: &Call<'_>) -> Outcome {
    let text = format!("DEBUG LOG: {}", printable(call.arg(2).unwrap_or_default()));
    outbox.log(LogLevel::Warning, text);
    Ok(Reply::Ok)
}

/// `DEBUG SEGFAULT`, `PANIC`, `ASSERT` and `OOM`, which all crash the process in the same way.
pub(super) fn crash(outbox: &mut Outbox, subcommand: &[u8]) -> Outcome {
    let reason = format!("Crash requested by DEBUG {}", printable(subcommand));
    outbox.push(DataEvent::Crash { reason });
    Flow::Stop.into()
}

/// `DEBUG RESTART [ms]`: rewrites the configuration, shuts down like `SHUTDOWN NOW`, and executes
/// the binary again.
pub(super) fn restart(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    let request = ShutdownRequest {
        now: true,
        restart: Some(pause_before_start(call)?),
        ..ShutdownRequest::default()
    };
    // Rewrite the configuration file before restarting. The restart proceeds even if the rewrite
    // fails because the node has no configuration file.
    let ticket = plane.outbox.new_ticket();
    plane.outbox.push(DataEvent::RewriteConfig { ticket });
    shut_down(plane, call.client, request.into()).into()
}

/// `DEBUG CRASH-AND-RECOVER [ms]`: executes the binary again without shutting down.
pub(super) fn crash_and_recover(outbox: &mut Outbox, call: &Call<'_>) -> Outcome {
    let pause = pause_before_start(call)?;
    outbox.push(DataEvent::StartAgain { pause });
    Flow::Stop.into()
}

fn pause_before_start(call: &Call<'_>) -> Result<Duration, &'static str> {
    let millis = call.optional_i64(2)?.unwrap_or(0);
    Ok(Duration::from_millis(u64::try_from(millis).unwrap_or(0)))
}

/// `DEBUG LEAK text`: leaks a copy of the text.
pub(super) fn leak(call: &Call<'_>) -> Outcome {
    core::mem::forget(call.arg(2).unwrap_or_default().to_vec());
    Ok(Reply::Ok)
}

/// `DEBUG MALLCTL-STR name [value]`.
pub(super) fn mallctl_str(cx: AllocatorContext<'_>, call: &Call<'_>) -> Outcome {
    let name = call.arg(2).unwrap_or_default().to_vec();
    let value = call.arg(3).map(<[u8]>::to_vec);
    ask_allocator(cx, call, AllocatorRequest::Text { name, value }).into()
}

/// `DEBUG MALLCTL name [value]`.
pub(super) fn mallctl(cx: AllocatorContext<'_>, call: &Call<'_>) -> Outcome {
    let name = call.arg(2).unwrap_or_default().to_vec();
    let value = call.optional_i64(3)?;
    ask_allocator(cx, call, AllocatorRequest::Control { name, value }).into()
}
