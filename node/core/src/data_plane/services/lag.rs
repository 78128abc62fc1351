//! Applies [flow control](crate::data_plane::replication::flow) to replicas and migrations.

use crate::data_plane::DataPlane;
use crate::data_plane::base::{Pacer, settings};
use crate::data_plane::clients::pause::Slowdown;
use crate::data_plane::replication::flow::{Demand, FlowContext, FlowControl};
use crate::data_plane::stats::limits::Limit;

/// Derives the limits of replicas and migrations from the options and the pool.
pub(crate) fn limit_buffers(plane: &mut DataPlane) {
    let queued = plane.resharding.slot_migrations.memory();
    let (flow, mut cx) = borrow(plane);
    let mut config = settings::primary_config(&cx.env.config);
    config.backlog_size += cx.budget.extra_backlog;
    flow.configure(config, &mut cx);
    let max = flow.migration_limit(queued, &cx);
    plane.resharding.slot_migrations.set_backlog_max(max);
}

/// Advances the spool, and updates the rate of writes.
#[cold]
pub(crate) fn advance(plane: &mut DataPlane) {
    let aof_fails = plane.persistence.aof.refusal().is_some();
    let (flow, mut cx) = borrow(plane);
    if aof_fails && flow.spool.is_open() {
        (flow.spool).fail("the AOF cannot be written", cx.primary, cx.outbox);
    }
    flow.advance(&mut cx);
}

/// Returns the kind of receiver for which writes must wait now.
#[inline]
pub(super) fn slowdown(plane: &mut DataPlane) -> Option<Slowdown> {
    let (now, primary) = (plane.outbox.now, &mut plane.replication.primary);
    let (flow, migrations) = (
        &mut plane.replication.flow,
        &mut plane.resharding.slot_migrations,
    );
    let for_replicas = flow.demand(primary, now).map(|it| (it, Slowdown::Replica));
    let for_migrations = migrations.should_pause_writers(now).then(|| {
        let limit = (migrations.backlog_max()).unwrap_or(primary.config().backlog_size);
        (
            Demand::Rate(Pacer::minimum_rate(limit)),
            Slowdown::Migration,
        )
    });
    // The offset advances only with a backlog.
    let written = match primary.has_backlog() {
        true => primary.offset().0,
        false => migrations.recorded(),
    };
    let strictest = for_replicas
        .into_iter()
        .chain(for_migrations)
        .min_by_key(|it| it.0);
    if let Some((Demand::Rate(rate), _)) = strictest {
        let patience = primary.config().writer_patience;
        if !flow.pacer.pace_at(written, rate, patience, now.instant) {
            return None;
        }
    } else {
        flow.pacer.skip(written);
    }
    let (_, reason) = strictest?;
    let acting = match reason {
        Slowdown::Replica => Limit::ReplicaLag,
        _ => Limit::MigrationLag,
    };
    plane.telemetry.limits.note(acting, now.instant);
    Some(reason)
}

fn borrow(plane: &mut DataPlane) -> (&mut FlowControl, FlowContext<'_>) {
    let cx = FlowContext {
        primary: &mut plane.replication.primary,
        outbox: &mut plane.outbox,
        budget: &plane.dataset.budget,
        clients: &plane.clients,
        env: &plane.env,
        keyspace: &plane.keyspace,
        pause: &plane.pause,
    };
    (&mut plane.replication.flow, cx)
}
