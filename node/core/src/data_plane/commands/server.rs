//! Commands about the server as a whole: `TIME`, `SHUTDOWN`, `LOLWUT`.

use rand_core::Rng;
use rand_pcg::Pcg64Mcg;

use crate::data_plane::base::{Call, ClientId, Flow, ShutdownRequest};
use crate::data_plane::clients::{Blocked, Clients};
use crate::data_plane::execution::scripts::Scripting;
use crate::data_plane::persistence::shutdown::ShutdownOptions;
use crate::data_plane::workflows::{begin_shutdown, run_shutdown_step};
use crate::data_plane::{DataPlane, REDIS_VERSION, SHOAL_VERSION};

/// The parts of the data plane that `TIME` and `LOLWUT` use.
pub(crate) struct ServerContext<'a> {
    pub(crate) clients: &'a mut Clients,
    pub(crate) rng: &'a mut Pcg64Mcg,
    pub(crate) scripts: &'a Scripting,
}

/// Handles `TIME`: returns the Unix time as two bulk strings, seconds and microseconds.
pub(crate) fn time(cx: ServerContext<'_>, call: &Call<'_>) -> Flow {
    let micros = call.now.unix_micros;
    let micros = micros.saturating_add(cx.scripts.waited_micros());
    let mut reply = cx.clients.reply(call.client);
    reply.array(2);
    reply.bulk_integer((micros / 1_000_000).cast_signed());
    reply.bulk_integer((micros % 1_000_000).cast_signed());
    Flow::Next
}

/// `SHUTDOWN [NOSAVE|SAVE] [NOW] [FORCE] [SAFE] [FAILOVER] [ABORT]`. A successful shutdown has no
/// reply.
pub(crate) fn shutdown(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let mut request = ShutdownRequest::default();
    let (mut safe, mut abort) = (false, false);
    for n in 1..call.args.len() {
        if call.arg_is(n, "NOSAVE") && request.save != Some(true) {
            request.save = Some(false);
        } else if call.arg_is(n, "SAVE") && request.save != Some(false) {
            request.save = Some(true);
        } else if call.arg_is(n, "NOW") {
            request.now = true;
        } else if call.arg_is(n, "FORCE") {
            request.force = true;
        } else if call.arg_is(n, "SAFE") {
            safe = true;
        } else if call.arg_is(n, "FAILOVER") {
            request.failover = true;
        } else if call.arg_is(n, "ABORT") {
            abort = true;
        } else {
            return plane.clients.error(call.client, "ERR syntax error");
        }
    }
    let options = ShutdownOptions { request, safe };
    if !abort {
        return shut_down(plane, call.client, options);
    }
    if options != ShutdownOptions::default() {
        return plane.clients.error(call.client, "ERR syntax error");
    }
    let Some(step) = plane.persistence.shutdown.abort(&mut plane.outbox) else {
        return plane
            .clients
            .error(call.client, "ERR No shutdown in progress.");
    };
    run_shutdown_step(plane, step);
    plane.clients.ok(call.client)
}

/// Starts a shutdown and blocks the client until it completes or fails.
pub(crate) fn shut_down(plane: &mut DataPlane, client: ClientId, options: ShutdownOptions) -> Flow {
    if options.request.save != Some(false)
        && let Some(text) = plane.executor.scripts.busy_text()
    {
        return plane.clients.error(client, text);
    }
    plane.clients.block(client, Blocked::Shutdown);
    begin_shutdown(plane, options);
    Flow::Stop
}

/// `LOLWUT [VERSION n ...]`: draws a random shoal of fish, followed by the server version.
pub(crate) fn lolwut(cx: ServerContext<'_>, call: &Call<'_>) -> Flow {
    const COLUMNS: usize = 64;
    const FISH: [&str; 6] = ["><>", "<><", "><(('>", "<'))><", "><>", "~"];
    let mut text = String::new();
    for _ in 0..9 {
        let mut line = String::new();
        while line.len() < COLUMNS {
            let gap = 1 + cx.rng.next_u32() as usize % 17;
            line.push_str(&" ".repeat(gap));
            let fish = FISH
                .get(cx.rng.next_u32() as usize % FISH.len())
                .copied()
                .unwrap_or("><>");
            if line.len() + fish.len() > COLUMNS {
                break;
            }
            line.push_str(fish);
        }
        text.push_str(line.trim_end());
        text.push('\n');
    }
    text.push_str(&format!(
        "\nMany small fish, one shoal. Shoal ver. {SHOAL_VERSION}, Redis ver. {REDIS_VERSION}\n"
    ));
    cx.clients
        .reply(call.client)
        .verbatim(b"txt", text.as_bytes());
    Flow::Next
}
