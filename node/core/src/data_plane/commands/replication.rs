//! Commands of replication: `REPLICAOF`, `ROLE`, `REPLCONF`, `PSYNC`, `SYNC`, `FAILOVER`.

use core::time::Duration;

use shoal_replication::{
    PsyncAnswer, PsyncRefusal, PsyncRequest, ReplconfReply, ReplicaStage, Upstream,
};

use crate::data_plane::clients::session::Flags;
use crate::data_plane::event::LogLevel;
use crate::data_plane::execution::call::{Call, Flow, is_word, parse_i64};
use crate::data_plane::replication::handover::{Patience, Target};
use crate::data_plane::replication::key_of;
use crate::data_plane::{DataEvent, DataPlane};

const NOT_A_NUMBER: &str = "ERR value is not an integer or out of range";
const SYNTAX: &str = "ERR syntax error";

/// `REPLICAOF host port`, `REPLICAOF NO ONE` (and `SLAVEOF`).
pub(crate) fn replicaof(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    if plane.settings.cluster_enabled {
        return plane
            .clients
            .error(call.client, "ERR REPLICAOF not allowed in cluster mode.");
    }
    if plane.handover.is_active() {
        return plane
            .clients
            .error(call.client, "ERR REPLICAOF not allowed while failing over.");
    }
    if call.arg_is(1, "no") && call.arg_is(2, "one") {
        if plane.is_replica() {
            plane.become_primary();
            let who = plane.clients.peer_of(call.client);
            let text = format!("MASTER MODE enabled (user request from '{who}')");
            plane.outbox.log(LogLevel::Notice, text);
        }
        plane.clients.reply(call.client).ok();
        return Flow::Next;
    }
    if plane.clients.flags_of(call.client).contains(Flags::REPLICA) {
        return plane.clients.error(
            call.client,
            "ERR Command is not valid when client is a replica.",
        );
    }
    let port = call.arg_i64(2).and_then(|port| u16::try_from(port).ok());
    let Some(port) = port else {
        return plane.clients.error(call.client, "ERR Invalid master port");
    };
    let host = String::from_utf8_lossy(call.arg(1).unwrap_or_default()).into_owned();
    if plane
        .upstream
        .as_ref()
        .is_some_and(|upstream| upstream.is_at(&host, port))
    {
        plane.outbox.log(LogLevel::Notice, "REPLICAOF would result into synchronization with the master we are already connected with. No operation performed.");
        plane
            .clients
            .reply(call.client)
            .simple("OK Already connected to specified master");
        return Flow::Next;
    }
    plane.follow(&host, port);
    plane.clients.ok(call.client)
}

/// `ROLE`.
pub(crate) fn role(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let offset = i64::try_from(plane.offset().0).unwrap_or(i64::MAX);
    if let Some(upstream) = &plane.upstream {
        let (host, port, state) = (upstream.host.clone(), upstream.port, upstream.state_word());
        let offset = if upstream.is_up() { offset } else { -1 };
        let mut reply = plane.clients.reply(call.client);
        reply.array(5);
        reply.bulk(b"slave");
        reply.bulk(host.as_bytes());
        reply.integer(i64::from(port));
        reply.bulk(state.as_bytes());
        reply.integer(offset);
        return Flow::Next;
    }
    let replicas: Vec<(String, u16, u64)> = plane
        .primary
        .replicas()
        .filter(|info| info.stage == ReplicaStage::Online)
        .map(|info| (plane.replica_address(&info), info.port, info.acked.0))
        .collect();
    let mut reply = plane.clients.reply(call.client);
    reply.array(3);
    reply.bulk(b"master");
    reply.integer(offset);
    reply.array(replicas.len());
    for (ip, port, acked) in replicas {
        reply.array(3);
        reply.bulk(ip.as_bytes());
        reply.bulk(port.to_string().as_bytes());
        reply.bulk(acked.to_string().as_bytes());
    }
    Flow::Next
}

/// `REPLCONF option value ...`.
pub(crate) fn replconf(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    match plane
        .primary
        .replconf(call.now, key_of(call.client), call.args.slice(1..))
    {
        ReplconfReply::Ok => plane.clients.reply(call.client).ok(),
        ReplconfReply::Silent => {}
        ReplconfReply::Acked => {
            plane.look_at_waiting();
            plane.look_at_slot_changes();
            plane.look_at_handover();
            plane.look_at_shutdown();
        }
        ReplconfReply::Refused(refusal) => {
            return plane.clients.error(call.client, &refusal.to_string());
        }
    }
    Flow::Next
}

/// `PSYNC replid offset`.
pub(crate) fn psync(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let request = match PsyncRequest::parse(call.args.slice(1..)) {
        Ok(request) => request,
        Err(refusal) => {
            let name = plane.replica_name(call.client);
            let text = format!("Replica {name} asks for synchronization but with a wrong offset");
            plane.outbox.log(LogLevel::Warning, text);
            return plane.clients.error(call.client, &refusal.to_string());
        }
    };
    if has_pending_output(plane, call) {
        return plane.clients.error(
            call.client,
            "ERR SYNC and PSYNC are invalid with pending output",
        );
    }
    let name = plane.replica_name(call.client);
    plane.outbox.log(
        LogLevel::Notice,
        format!("Replica {name} asks for synchronization"),
    );
    let (primary, now) = (&mut plane.primary, call.now.instant);
    let heir = plane
        .lost_data
        .hear_claim(key_of(call.client), &name, request, primary, now);
    let source = match heir {
        Some(_) => Upstream::None,
        None => source_of(plane),
    };
    let timed_fields = plane.keyspace.has_timed_fields();
    plane.primary.set_timed_fields(timed_fields);
    let refused = plane.primary.stats().partial_refused;
    let mut answer = plane
        .primary
        .psync(call.now, key_of(call.client), request, source);
    if answer == PsyncAnswer::BecomePrimary {
        take_role(plane, call);
        let request = PsyncRequest {
            failover: false,
            ..request
        };
        let source = source_of(plane);
        answer = plane
            .primary
            .psync(call.now, key_of(call.client), request, source);
    }
    plane.stats.sync_partial_err += plane.primary.stats().partial_refused - refused;
    let flow = attach(plane, call, answer);
    if let Some(id) = heir {
        plane.tell_to_take_over(id, &name);
    }
    flow
}

/// Our primary hands its role to us.
fn take_role(plane: &mut DataPlane, call: &Call<'_>) {
    let replid = call.arg(1).unwrap_or_default().escape_ascii().to_string();
    let text = format!("Failover request received for replid {replid}.");
    plane.outbox.log(LogLevel::Notice, text);
    plane.become_primary();
    let who = plane.clients.peer_of(call.client);
    let text = format!("MASTER MODE enabled (failover request from '{who}')");
    plane.outbox.log(LogLevel::Notice, text);
}

/// `SYNC`.
pub(crate) fn sync(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    if has_pending_output(plane, call) {
        return plane.clients.error(
            call.client,
            "ERR SYNC and PSYNC are invalid with pending output",
        );
    }
    let source = source_of(plane);
    let timed_fields = plane.keyspace.has_timed_fields();
    plane.primary.set_timed_fields(timed_fields);
    let answer = plane.primary.sync(call.now, key_of(call.client), source);
    attach(plane, call, answer)
}

/// Where our data comes from, as `PSYNC` must know.
fn source_of(plane: &DataPlane) -> Upstream {
    match &plane.upstream {
        _ if plane.handover.is_active() => Upstream::FailingOver,
        // There is nothing to copy.
        None if plane.lost_data.is_lost() => Upstream::Down,
        None => Upstream::None,
        Some(link) if link.is_up() => Upstream::Up,
        Some(_) => Upstream::Down,
    }
}

fn has_pending_output(plane: &DataPlane, call: &Call<'_>) -> bool {
    plane
        .clients
        .get(call.client)
        .is_some_and(|session| session.unsent() > 0 && !session.is_replica())
}

fn attach(plane: &mut DataPlane, call: &Call<'_>, answer: PsyncAnswer) -> Flow {
    let name = plane.replica_name(call.client);
    match answer {
        PsyncAnswer::Ignored | PsyncAnswer::BecomePrimary => return Flow::Next,
        PsyncAnswer::Refused(refusal) => {
            let text = refusal.to_string();
            if let PsyncRefusal::NeedsUpgrade(_) = refusal {
                let why = text.trim_start_matches("NOMASTERLINK ");
                let line = format!("Synchronization with replica {name} refused: {why}.");
                plane.outbox.log(LogLevel::Warning, line);
                plane.clients.error(call.client, &text);
                plane.clients.close_after_reply(call.client);
                return Flow::Stop;
            }
            return plane.clients.error(call.client, &text);
        }
        PsyncAnswer::Continue => {
            plane.stats.sync_partial_ok += 1;
            plane.outbox.log(
                LogLevel::Notice,
                format!("Partial resynchronization request from {name} accepted."),
            );
        }
        PsyncAnswer::FullSync => {
            plane.stats.sync_full += 1;
            plane.outbox.log(
                LogLevel::Notice,
                format!("Full resync requested by replica {name}"),
            );
        }
    }
    if let Some(session) = plane.clients.get_mut(call.client) {
        session.flags.insert(Flags::REPLICA);
    }
    if plane.config.repl_disable_tcp_nodelay() {
        plane.outbox.push(DataEvent::MergeWrites(call.client));
    }
    plane.clients.announce(call.client, &mut plane.outbox);
    Flow::Next
}

/// The words behind `FAILOVER`.
#[derive(Debug, Default)]
struct FailoverRequest {
    /// The replica. Any number is a port here; that there is none is found out later.
    to: Option<(String, i64)>,
    timeout: Option<Duration>,
    force: bool,
}

impl FailoverRequest {
    fn parse(call: &Call<'_>) -> Result<Self, &'static str> {
        let mut request = Self::default();
        let mut words = call.args.iter().skip(1).peekable();
        while let Some(word) = words.next() {
            if is_word(word, "timeout") && request.timeout.is_none() && words.peek().is_some() {
                let millis = words.next().and_then(parse_i64).ok_or(NOT_A_NUMBER)?;
                let millis = u64::try_from(millis).ok().filter(|millis| *millis > 0);
                let millis = millis.ok_or("ERR FAILOVER timeout must be greater than 0")?;
                request.timeout = Some(Duration::from_millis(millis));
            } else if is_word(word, "to") && request.to.is_none() {
                let (Some(host), Some(port)) = (words.next(), words.next()) else {
                    return Err(SYNTAX);
                };
                let port = parse_i64(port).ok_or(NOT_A_NUMBER)?;
                request.to = Some((String::from_utf8_lossy(host).into_owned(), port));
            } else if is_word(word, "force") && !request.force {
                request.force = true;
            } else {
                return Err(SYNTAX);
            }
        }
        Ok(request)
    }
}

/// `FAILOVER [TO host port [FORCE]] [ABORT] [TIMEOUT milliseconds]`.
pub(crate) fn failover(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    match begin_failover(plane, call) {
        Ok(()) => plane.clients.reply(call.client).ok(),
        Err(text) => return plane.clients.error(call.client, text),
    }
    Flow::Next
}

fn begin_failover(plane: &mut DataPlane, call: &Call<'_>) -> Result<(), &'static str> {
    if plane.settings.cluster_enabled {
        return Err(
            "ERR FAILOVER not allowed in cluster mode. Use CLUSTER FAILOVER command instead.",
        );
    }
    if call.args.len() == 2 && call.arg_is(1, "abort") {
        if !plane.handover.is_active() {
            return Err("ERR No failover in progress.");
        }
        let outbox = &mut plane.outbox;
        plane.handover.abort("Failover manually aborted", outbox);
        plane.follow_up();
        return Ok(());
    }
    let request = FailoverRequest::parse(call)?;
    let target = failover_target(plane, &request)?;
    let patience = request.timeout.map(|timeout| Patience {
        until: call.now.instant + timeout,
        force: request.force,
    });
    plane.handover.begin(target, patience, &mut plane.outbox);
    plane.follow_up();
    plane.look_at_handover();
    Ok(())
}

/// Whether it is possible here and now; to whom, if a replica was named.
fn failover_target(
    plane: &DataPlane,
    request: &FailoverRequest,
) -> Result<Option<Target>, &'static str> {
    if plane.handover.is_active() {
        return Err("ERR FAILOVER already in progress.");
    }
    if plane.is_replica() {
        return Err("ERR FAILOVER is not valid when server is a replica.");
    }
    if plane.primary.replicas().count() == 0 {
        return Err("ERR FAILOVER requires connected replicas.");
    }
    if request.force && (request.timeout.is_none() || request.to.is_none()) {
        return Err(
            "ERR FAILOVER with force option requires both a timeout and target HOST and IP.",
        );
    }
    let Some((host, port)) = &request.to else {
        return Ok(None);
    };
    let found = plane.primary.replicas().find(|info| {
        i64::from(info.port) == *port && plane.replica_address(info).eq_ignore_ascii_case(host)
    });
    match found {
        None => Err("ERR FAILOVER target HOST and PORT is not a replica."),
        Some(info) if info.stage != ReplicaStage::Online => {
            Err("ERR FAILOVER target replica is not online.")
        }
        Some(info) => Ok(Some(Target {
            host: plane.replica_address(&info),
            port: info.port,
        })),
    }
}
