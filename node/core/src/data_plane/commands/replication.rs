//! Commands of replication: `REPLICAOF`, `ROLE`, `REPLCONF`, `PSYNC`, `SYNC`, `FAILOVER`.

use core::time::Duration;

use shoal_config::options;
use shoal_keyspace::Keyspace;
use shoal_replication::{
    ComparisonAnswer, ManualKind, PsyncError, PsyncOutcome, PsyncRequest, ReplconfReply,
    ReplicaStage, Upstream,
};

use super::role::ReportedRole;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{
    Call, DataEvent, Env, Flow, LogLevel, Outbox, ReplyWriterExt, SYNTAX, SlowPath, Target,
    is_word, parse_i64,
};
use crate::data_plane::clients::{Clients, Flags, key_of, replica_address, replica_name};
use crate::data_plane::dataset::dialect::REFUSAL;
use crate::data_plane::persistence::lost_data::LostData;
use crate::data_plane::replication::handover::{FailoverTimeout, synced_replicas};
use crate::data_plane::replication::{Replication, offset};
use crate::data_plane::resharding::slot_changes::SlotReplicator;
use crate::data_plane::services::partial_replicas::{self, SEVERAL_SHARDS};
use crate::data_plane::services::unblock;
use crate::data_plane::stats::Stats;
use crate::data_plane::workflows::{
    advance_comparison, apply_delayed, become_primary, follow, follow_up, poll_shutdown,
    send_failover_command,
};

const NOT_A_NUMBER: &str = "ERR value is not an integer or out of range";
const PENDING_OUTPUT: &str = "ERR SYNC and PSYNC are invalid with pending output";

/// The parts of the data plane that `ROLE`, `SYNC`, `PSYNC` and `FAILOVER` use. Changing this
/// node's role needs the whole data plane.
pub(crate) struct ReplicationContext<'a> {
    pub(crate) replication: &'a mut Replication,
    pub(crate) clients: &'a mut Clients,
    pub(crate) stats: &'a mut Stats,
    pub(crate) outbox: &'a mut Outbox,
    pub(crate) lost_data: &'a LostData,
    pub(crate) keyspace: &'a Keyspace,
    pub(crate) env: &'a Env,
    pub(crate) slow_path: &'a SlowPath,
}

/// `REPLICAOF host port`, `REPLICAOF NO ONE` (and `SLAVEOF`).
pub(crate) fn replicaof(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    if plane.env.settings.cluster_enabled {
        return plane
            .clients
            .error(call.client, "ERR REPLICAOF not allowed in cluster mode.");
    }
    if plane.replication.handover.is_active() {
        return plane
            .clients
            .error(call.client, "ERR REPLICAOF not allowed while failing over.");
    }
    if call.arg_is(1, "no") && call.arg_is(2, "one") {
        // A write that waits for memory may be the first whose result differs.
        apply_delayed(plane);
        // Without a link, this replica may have the last copy.
        let is_linked = (plane.replication.upstream.as_ref()).is_some_and(|it| it.is_up());
        if is_linked && plane.replication.refuses_failover(&plane.env.settings) {
            return plane.clients.error(call.client, REFUSAL);
        }
        if plane.is_replica() {
            become_primary(plane);
            let peer = plane.clients.peer_addr(call.client);
            let text = format!("MASTER MODE enabled (user request from '{peer}')");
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
        .replication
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
    follow(plane, &host, port);
    plane.persistence.provenance.has_consent = true;
    plane.clients.ok(call.client)
}

/// Handles `ROLE`.
pub(crate) fn role(cx: ReplicationContext<'_>, call: &Call<'_>) -> Flow {
    let caller = cx.clients.flags_of(call.client);
    if let ReportedRole::Sentinel =
        ReportedRole::seen_by(caller, cx.replication, &cx.env.view, *cx.slow_path)
    {
        let mut reply = cx.clients.reply(call.client);
        reply.array(2);
        reply.bulk(b"sentinel");
        reply.bulks(&[cx.env.config.read(options::SENTINEL_MASTER_NAME)]);
        return Flow::Next;
    }
    let offset =
        i64::try_from(offset(&cx.replication.primary, cx.replication.upstream.as_deref()).0)
            .unwrap_or(i64::MAX);
    if let Some(upstream) = &cx.replication.upstream {
        let (host, port, state) = (upstream.host.clone(), upstream.port, upstream.state_name());
        let offset = if upstream.is_up() { offset } else { -1 };
        let mut reply = cx.clients.reply(call.client);
        reply.array(5);
        reply.bulk(b"slave");
        reply.bulk(host.as_bytes());
        reply.integer(i64::from(port));
        reply.bulk(state.as_bytes());
        reply.integer(offset);
        return Flow::Next;
    }
    let primary = &cx.replication.primary;
    let replicas: Vec<(String, u16, u64)> = primary
        .replicas()
        .filter(|info| info.stage == ReplicaStage::Online)
        .map(|info| (replica_address(cx.clients, &info), info.port, info.acked.0))
        .collect();
    let mut reply = cx.clients.reply(call.client);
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
    if call.args.len() == 3 && call.arg_is(1, "compare") && call.arg_is(2, "now") {
        return request_comparison(plane, call);
    }
    if plane.replication.primary.is_replica(key_of(call.client))
        && let Some(answer) = ComparisonAnswer::parse(call.args.slice(1..))
    {
        let protocol = &mut plane.replication.comparison.protocol;
        protocol.handle_answer(key_of(call.client), answer);
        advance_comparison(plane);
        return Flow::Next;
    }
    plane.clients.set_flag(call.client, Flags::HANDSHAKE, true);
    if call.arg_is(1, "set-cluster-node-id") {
        // The client is a cluster replica, which sends `CLUSTER MYID` next.
        plane
            .clients
            .set_flag(call.client, Flags::STANDALONE, false);
    }
    let primary = &mut plane.replication.primary;
    match primary.replconf(call.now, key_of(call.client), call.args.slice(1..)) {
        ReplconfReply::Ok => plane.clients.reply(call.client).ok(),
        ReplconfReply::Silent => {}
        ReplconfReply::Acked => {
            if let Some(sync) = &mut plane.replication.sync {
                sync.note_busy(call);
            }
            unblock::poll_waits(plane);
            SlotReplicator::of(plane).poll();
            plane.replication.handover.advance(
                synced_replicas(&plane.replication.primary, &plane.clients),
                &mut plane.outbox,
            );
            follow_up(plane);
            poll_shutdown(plane);
        }
        ReplconfReply::Refused(refusal) => {
            return plane.clients.error(call.client, &refusal.to_string());
        }
    }
    Flow::Next
}

/// `REPLCONF COMPARE NOW`.
fn request_comparison(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let replication = &mut plane.replication;
    if !replication.is_serving_primary(&plane.persistence) {
        let text = "ERR Only a primary compares the copies of its data";
        return plane.clients.error(call.client, text);
    }
    if replication.primary.comparable_replicas().next().is_none() {
        let text = "ERR No connected replica can compare its data";
        return plane.clients.error(call.client, text);
    }
    replication.comparison.protocol.request();
    plane.clients.ok(call.client)
}

/// `PSYNC replid offset`.
pub(crate) fn psync(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let request = match PsyncRequest::parse(call.args.slice(1..)) {
        Ok(request) => request,
        Err(refusal) => {
            let name = replica_name(&plane.replication.primary, &plane.clients, call.client);
            let text = format!("Replica {name} asks for synchronization but with a wrong offset");
            plane.outbox.log(LogLevel::Warning, text);
            return plane.clients.error(call.client, &refusal.to_string());
        }
    };
    if has_pending_output(&plane.clients, call) {
        return plane.clients.error(call.client, PENDING_OUTPUT);
    }
    if partial_replicas::is_partial(plane, call.client) {
        return plane.clients.error(call.client, SEVERAL_SHARDS);
    }
    // A replica can learn of a promotion before the new primary does, or later. Waiting until one of
    // them has caught up is faster than a refusal, which the replica would retry after a second.
    let identity = plane.replication.primary.sync_identity(key_of(call.client));
    let may_feed = |identity| {
        plane
            .replication
            .sync
            .as_ref()
            .is_some_and(|sync| sync.node.may_feed(&identity))
    };
    if identity.is_some_and(|identity| !may_feed(identity))
        && !plane.persistence.lost_data.is_lost()
    {
        return Flow::Hold;
    }
    let (view, primary) = (&plane.env.view, &plane.replication.primary);
    let (_, sender) = primary.announced_port_and_id(key_of(call.client));
    if sender.is_some_and(|id| plane.persistence.lost_data.is_unlisted(id, view))
        && !plane.env.settings.lost_data_timeout.is_zero()
    {
        return Flow::Hold;
    }
    let name = replica_name(&plane.replication.primary, &plane.clients, call.client);
    plane.outbox.log(
        LogLevel::Notice,
        format!("Replica {name} asks for synchronization"),
    );
    let (view, primary) = (&plane.env.view, &mut plane.replication.primary);
    let successor = plane.persistence.lost_data.handle_psync(
        key_of(call.client),
        &name,
        request,
        view,
        primary,
        call.now.instant,
    );
    let source = match successor {
        Some(_) => Upstream::None,
        None => upstream_state(&plane.into()),
    };
    // Offset 0 stands for no data, as in a replica that has yet to load its snapshot. A copy with
    // keys needs a higher one.
    if (source, successor) == (Upstream::None, None) && plane.keyspace.total_keys() > 0 {
        plane.replication.primary.begin_stream();
        plane.replication.stream.note_growth();
    }
    let timed_fields = plane.keyspace.has_field_ttls();
    plane.replication.primary.set_has_field_ttls(timed_fields);
    let refused = plane.replication.primary.stats().partial_refused;
    let mut answer =
        plane
            .replication
            .primary
            .psync(call.now, key_of(call.client), request, source);
    if answer == PsyncOutcome::BecomePrimary {
        apply_delayed(plane);
        if plane.replication.refuses_failover(&plane.env.settings) {
            let text = format!("Refusing the failover request from {name}: {REFUSAL}");
            plane.outbox.log(LogLevel::Warning, text);
            return plane.clients.error(call.client, REFUSAL);
        }
        let replid = call.arg(1).unwrap_or_default().escape_ascii();
        let text = format!("Failover request received for replid {replid}.");
        plane.outbox.log(LogLevel::Notice, text);
        become_primary(plane);
        let peer = plane.clients.peer_addr(call.client);
        let text = format!("MASTER MODE enabled (failover request from '{peer}')");
        plane.outbox.log(LogLevel::Notice, text);
        let request = PsyncRequest {
            failover: false,
            ..request
        };
        let source = upstream_state(&plane.into());
        answer = plane
            .replication
            .primary
            .psync(call.now, key_of(call.client), request, source);
    }
    plane.telemetry.stats.sync_partial_err +=
        plane.replication.primary.stats().partial_refused - refused;
    if matches!(answer, PsyncOutcome::Continue | PsyncOutcome::FullSync)
        && let Some((sync, identity)) = plane.replication.sync.as_mut().zip(identity)
    {
        sync.add_link(
            call.now.instant,
            call.client,
            identity,
            plane.replication.primary.offset(),
            &plane.env.view,
        );
    }
    if answer == PsyncOutcome::FullSync && plane.keyspace.total_keys() > 0 {
        // Unlike `name`, this has the port, because the connection is a replica by now.
        let address = replica_name(&plane.replication.primary, &plane.clients, call.client);
        plane.replication.comparison.note_full_resync(address);
    }
    let flow = register_replica(plane.into(), call, answer);
    if let Some(id) = successor {
        let (stream, primary) = (
            &mut plane.replication.stream,
            &mut plane.replication.primary,
        );
        send_failover_command(
            id,
            ManualKind::Force,
            &name,
            stream,
            primary,
            &mut plane.outbox,
        );
    }
    flow
}

/// Handles `SYNC`, the predecessor of `PSYNC`, which always starts a full resync.
pub(crate) fn sync(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    // Redis falls back to this command after an error reply to `PSYNC`.
    if partial_replicas::is_partial(plane, call.client) {
        return plane.clients.error(call.client, SEVERAL_SHARDS);
    }
    let cx = ReplicationContext::from(plane);
    if has_pending_output(cx.clients, call) {
        return cx.clients.error(call.client, PENDING_OUTPUT);
    }
    let source = upstream_state(&cx);
    let timed_fields = cx.keyspace.has_field_ttls();
    cx.replication.primary.set_has_field_ttls(timed_fields);
    let primary = &mut cx.replication.primary;
    let answer = primary.sync(call.now, key_of(call.client), source);
    register_replica(cx, call, answer)
}

/// Returns this node's replication state, which determines whether it may serve `SYNC` and `PSYNC`.
fn upstream_state(cx: &ReplicationContext<'_>) -> Upstream {
    match &cx.replication.upstream {
        _ if cx.replication.handover.is_active() => Upstream::FailingOver,
        // Refuse `SYNC` and `PSYNC`, as a replica does while its link is down. This primary
        // restarted without its data, so a full resync would erase its replicas' data.
        None if cx.lost_data.is_lost() => Upstream::Down,
        // The same danger exists until the voters have promoted a restarted primary again.
        None if cx
            .replication
            .sync
            .as_ref()
            .is_some_and(|sync| sync.node.set().is_none()) =>
        {
            Upstream::Down
        }
        None => Upstream::None,
        Some(link) if link.is_up() => Upstream::Up,
        Some(_) => Upstream::Down,
    }
}

fn has_pending_output(clients: &Clients, call: &Call<'_>) -> bool {
    let session = clients.get(call.client);
    session.is_some_and(|session| session.unsent() > 0 && !session.is_replica())
}

fn register_replica(cx: ReplicationContext<'_>, call: &Call<'_>, answer: PsyncOutcome) -> Flow {
    let name = replica_name(&cx.replication.primary, cx.clients, call.client);
    match answer {
        PsyncOutcome::Ignored | PsyncOutcome::BecomePrimary => return Flow::Next,
        PsyncOutcome::Refused(refusal) => {
            let text = refusal.to_string();
            if let PsyncError::NeedsUpgrade(_) = refusal {
                let why = text.trim_start_matches("NOMASTERLINK ");
                let line = format!("Synchronization with replica {name} refused: {why}.");
                cx.outbox.log(LogLevel::Warning, line);
                cx.clients.error(call.client, &text);
                cx.clients.close_after_reply(call.client);
                return Flow::Stop;
            }
            return cx.clients.error(call.client, &text);
        }
        PsyncOutcome::Continue => {
            cx.stats.sync_partial_ok += 1;
            cx.outbox.log(
                LogLevel::Notice,
                format!("Partial resynchronization request from {name} accepted."),
            );
        }
        PsyncOutcome::FullSync => {
            cx.stats.sync_full += 1;
            cx.outbox.log(
                LogLevel::Notice,
                format!("Full resync requested by replica {name}"),
            );
        }
    }
    if let Some(session) = cx.clients.get_mut(call.client) {
        session.flags.insert(Flags::REPLICA);
    }
    if cx.env.config.repl_disable_tcp_nodelay() {
        cx.outbox.push(DataEvent::MergeWrites(call.client));
    }
    cx.clients.announce(call.client, cx.outbox);
    Flow::Next
}

/// The parsed arguments of `FAILOVER`.
#[derive(Debug, Default)]
struct FailoverRequest {
    /// The target's host and port. An out-of-range port is accepted here and matches no replica.
    to: Option<(String, i64)>,
    timeout: Option<Duration>,
    force: bool,
}

impl FailoverRequest {
    fn parse(call: &Call<'_>) -> Result<Self, &'static str> {
        let mut request = Self::default();
        let mut args = call.args.iter().skip(1).peekable();
        while let Some(arg) = args.next() {
            if is_word(arg, "timeout") && request.timeout.is_none() && args.peek().is_some() {
                let millis = args.next().and_then(parse_i64).ok_or(NOT_A_NUMBER)?;
                let millis = u64::try_from(millis).ok().filter(|millis| *millis > 0);
                let millis = millis.ok_or("ERR FAILOVER timeout must be greater than 0")?;
                request.timeout = Some(Duration::from_millis(millis));
            } else if is_word(arg, "to") && request.to.is_none() {
                let (Some(host), Some(port)) = (args.next(), args.next()) else {
                    return Err(SYNTAX);
                };
                let port = parse_i64(port).ok_or(NOT_A_NUMBER)?;
                request.to = Some((String::from_utf8_lossy(host).into_owned(), port));
            } else if is_word(arg, "force") && !request.force {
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
    if let Err(text) = begin_failover(plane.into(), call) {
        return plane.clients.error(call.client, text);
    }
    // Pause writes before checking whether a replica has caught up. A write accepted after that
    // check would be missing on the promoted replica.
    follow_up(plane);
    plane.replication.handover.advance(
        synced_replicas(&plane.replication.primary, &plane.clients),
        &mut plane.outbox,
    );
    follow_up(plane);
    plane.clients.ok(call.client)
}

fn begin_failover(cx: ReplicationContext<'_>, call: &Call<'_>) -> Result<(), &'static str> {
    if cx.env.settings.cluster_enabled {
        return Err(
            "ERR FAILOVER not allowed in cluster mode. Use CLUSTER FAILOVER command instead.",
        );
    }
    if call.args.len() == 2 && call.arg_is(1, "abort") {
        if !cx.replication.handover.is_active() {
            return Err("ERR No failover in progress.");
        }
        let handover = &mut cx.replication.handover;
        handover.abort("Failover manually aborted", cx.outbox);
        return Ok(());
    }
    let request = FailoverRequest::parse(call)?;
    let target = failover_target(&cx, &request)?;
    let timeout = request.timeout.map(|timeout| FailoverTimeout {
        until: call.now.instant + timeout,
        force: request.force,
    });
    cx.replication.handover.begin(target, timeout, cx.outbox);
    Ok(())
}

/// Checks that a failover can start, and returns the target replica if one was specified.
fn failover_target(
    cx: &ReplicationContext<'_>,
    request: &FailoverRequest,
) -> Result<Option<Target>, &'static str> {
    if cx.replication.handover.is_active() {
        return Err("ERR FAILOVER already in progress.");
    }
    if cx.replication.upstream.is_some() {
        return Err("ERR FAILOVER is not valid when server is a replica.");
    }
    if cx.replication.primary.replicas().count() == 0 {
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
    let found = cx.replication.primary.replicas().find(|info| {
        i64::from(info.port) == *port
            && replica_address(cx.clients, info).eq_ignore_ascii_case(host)
    });
    match found {
        None => Err("ERR FAILOVER target HOST and PORT is not a replica."),
        Some(info) if info.stage != ReplicaStage::Online => {
            Err("ERR FAILOVER target replica is not online.")
        }
        Some(info) => Ok(Some(Target {
            host: replica_address(cx.clients, &info),
            port: info.port,
        })),
    }
}
