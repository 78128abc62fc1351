//! The error that a command gets, as a list of rules of which the first that applies decides.

use shoal_slots::CommandKind::{Read, ShardPubSub, Write};
use shoal_slots::{
    ClusterView, EndpointType, Role, RouteRequest, fast_path_slot, route, route_blocked,
};

use super::draw::Draw;
use super::view::Cluster;

const NOT_SERVED: &str = "CLUSTERDOWN Hash slot not served";
const DOWN: &str = "CLUSTERDOWN The cluster is down";
const READ_ONLY: &str = "CLUSTERDOWN The cluster is down and only accepts read commands";
const CROSS_SLOT: &str = "CROSSSLOT Keys in request don't hash to the same slot";
const TRY_AGAIN: &str = "TRYAGAIN Multiple keys request during rehashing of slot";

pub fn check(draw: &mut Draw, cluster: &Cluster, view: &ClusterView) {
    let request = RouteRequest {
        readonly_client: draw.flag(),
        asking: draw.flag(),
        is_migrate: draw.one_in(8),
        ..RouteRequest::of(draw.pick(&[Read, Read, Write, Write, ShardPubSub]))
    };
    let (kind, position) = (request.kind, draw.below(3));
    let state = &cluster.slots[position];
    // A key exists if its name ends in `+`.
    let key = |slot: usize, name: &str| {
        [
            b"{",
            &cluster.slots[slot].slot.tag()[..],
            b"}",
            name.as_bytes(),
        ]
        .concat()
    };
    let len = 1 + draw.below(3);
    let mut keys = draw.list(len, |draw| {
        key(position, draw.pick(&["a+", "b+", "c", "d"]))
    });
    let is_cross_slot = draw.one_in(8);
    if is_cross_slot {
        keys.insert(1 + draw.below(len), key((position + 1) % 3, "a+"));
    }
    let keys = || keys.iter().map(Vec::as_slice);
    let exists = |key: &[u8]| key.ends_with(b"+");

    let (tls, options) = (draw.flag(), cluster.options);
    let fixed_host = draw.maybe(Draw::host);
    let redirect = |code: &str, target: Option<usize>| {
        let node = target.map(|it| &cluster.nodes[it]);
        let Some(node) = node.filter(|it| it.port > 0 || it.tls_port > 0) else {
            return Some(NOT_SERVED.to_owned());
        };
        let host = fixed_host.as_deref().unwrap_or(match options.endpoint {
            EndpointType::Ip => &node.ip,
            EndpointType::Hostname if !node.hostname.is_empty() => &node.hostname,
            EndpointType::Hostname => "?",
            EndpointType::Unknown => "",
        });
        let uses_tls = node.port == 0 || (tls && node.tls_port > 0);
        let port = if uses_tls { node.tls_port } else { node.port };
        Some(format!("{code} {} {host}:{port}", state.slot))
    };
    let error = |text: &str| Some(text.to_owned());

    let reads_copy = kind == ShardPubSub || (kind == Read && request.readonly_client);
    let has_copy = state.owner.is_some() && state.owner == cluster.primary();
    let serves = state.owner == Some(0) || (has_copy && reads_copy);
    let is_source = serves && state.migrating.is_some();
    let is_replica_write = cluster.nodes[0].role == Role::Replica && kind == Write;
    let is_target = !is_source && state.importing.is_some() && !is_replica_write;
    let lacks_key = kind != ShardPubSub && !keys().all(exists);
    let has_several = keys().any(|it| Some(it) != keys().next());
    let survives_down = match kind {
        Read => options.allow_reads_when_down,
        ShardPubSub => options.allow_pubsubshard_when_down,
        Write => false,
    };
    let rules = [
        (state.owner.is_none(), error(NOT_SERVED)),
        (is_cross_slot, error(CROSS_SLOT)),
        (
            !cluster.is_up && kind == Write && options.allow_reads_when_down,
            error(READ_ONLY),
        ),
        (!cluster.is_up && !survives_down, error(DOWN)),
        ((is_source || is_target) && request.is_migrate, None),
        (
            is_source && lacks_key && keys().any(exists),
            error(TRY_AGAIN),
        ),
        (is_source && lacks_key, redirect("ASK", state.migrating)),
        (
            is_target && request.asking && lacks_key && has_several,
            error(TRY_AGAIN),
        ),
        ((is_target && request.asking) || serves, None),
        (true, redirect("MOVED", state.owner)),
    ];
    let expected = rules.into_iter().find(|rule| rule.0).unwrap().1;

    let text = |route: shoal_slots::Route<'_>| match &fixed_host {
        Some(host) => route.error_text_at(host, tls),
        None => route.error_text(options.endpoint, tls),
    };
    let found = route(view, &request, keys(), exists);
    assert_eq!(text(found), expected, "{request:?}");
    assert_eq!(text(route(view, &request, keys().take(0), exists)), None);
    let ending = expected.map(|it| match &it[..] {
        DOWN => "a command while the cluster is down",
        READ_ONLY => "a write command while the cluster is down and readonly",
        _ => "a non local key in a cluster node",
    });
    let in_script = found.script_error_text();
    assert_eq!(
        in_script.map(|it| it.splitn(5, ' ').last().unwrap()),
        ending
    );

    let is_plain = cluster.is_up && state.owner == Some(0) && state.is_stable() && !is_cross_slot;
    assert_eq!(fast_path_slot(view, keys()), is_plain.then_some(state.slot));

    let unblocked = match cluster.is_up {
        false => error(DOWN),
        true if serves || state.importing.is_some() => None,
        true => redirect("MOVED", state.owner),
    };
    assert_eq!(
        route_blocked(view, &request, state.slot).map(text),
        unblocked.map(Some)
    );
}
