//! A replica may run for election exactly if no documented reason forbids it, and its rank is its
//! position among the replicas that can run.

use std::cmp::Reverse;
use std::time::Duration;

use shoal_replication::{ElectionContext, ElectionError, PrimaryLink, Sibling, Timing};
use shoal_slots::{Epoch, Instant, ReplOffset};

use super::basics::{around, at, ms, node};
use super::draw::Draw;
use super::timing::timing;

/// Returns the context of an eligible replica whose primary has failed at `now`.
pub fn context(draw: &mut Draw, now: Instant) -> ElectionContext {
    let mut siblings = Vec::from([0, 1, 3, 4].map(|number| Sibling {
        id: node(number),
        offset: ReplOffset(around(draw, 5)),
        heard: (!draw.one_in(6)).then(|| Instant::from_micros(around(draw, now.as_micros()))),
        failed: draw.one_in(5),
        no_failover: draw.one_in(5),
    }));
    siblings.retain(|_| draw.one_in(3));
    ElectionContext {
        myself: node(2),
        primary: Some(node(12)),
        failed_since: (!draw.one_in(8)).then_some(now),
        primary_failed: true,
        primary_has_slots: true,
        no_failover: false,
        manual: false,
        current_epoch: Epoch(draw.number(1 << 40)),
        quorum: 1 + draw.below(3),
        offset: ReplOffset(5),
        link: PrimaryLink::Up {
            last_io: now + ms(1 << 40),
        },
        siblings,
        failed_primaries: (10..15).filter(|_| draw.flag()).map(node).collect(),
    }
}

pub fn check(draw: &mut Draw) {
    let (timing, since) = (timing(draw), Instant::ORIGIN + ms(1000));
    let mut context = context(draw, since);
    check_ranks(&context);
    context.primary.take_if(|_| draw.one_in(10));
    (context.primary_failed, context.primary_has_slots) = (!draw.one_in(6), !draw.one_in(8));
    (context.no_failover, context.manual) = (draw.one_in(6), draw.one_in(4));
    let (up, down) = (
        PrimaryLink::Up { last_io: since },
        PrimaryLink::Down { since },
    );
    context.link = draw.pick(&[PrimaryLink::Never, PrimaryLink::Unknown, up, up, down, down]);

    let max = timing.ping_period + timing.node_timeout * timing.validity_factor;
    let boundary = draw.pick(&[ms(0), max]) + timing.node_timeout + ms(draw.pick(&[0, 1000]));
    let silence = Duration::from_micros(around(draw, boundary.as_micros() as u64));
    let age = [up, down]
        .contains(&context.link)
        .then(|| age(silence, &timing));
    let now = at(since + silence);
    assert_eq!(context.data_age(now, &timing), age);

    let is_limited = !context.manual && timing.validity_factor > 0;
    let too_old = ElectionError::DataTooOld {
        age: age.unwrap_or_default(),
        max,
    };
    let reasons = [
        (context.primary.is_none(), ElectionError::NotAReplica),
        (
            !context.manual && !context.primary_failed,
            ElectionError::PrimaryAlive,
        ),
        (
            !context.manual && context.no_failover,
            ElectionError::NoFailover,
        ),
        (
            !context.primary_has_slots,
            ElectionError::PrimaryWithoutSlots,
        ),
        (
            context.link == PrimaryLink::Never,
            ElectionError::NeverSynced,
        ),
        (is_limited && age.is_none(), ElectionError::DataOfUnknownAge),
        (is_limited && age > Some(max), too_old),
    ];
    let expected = reasons
        .iter()
        .find(|it| it.0)
        .map_or(Ok(node(12)), |it| Err(it.1));
    assert_eq!(context.eligible(now, &timing), expected);
}

/// Returns the whole seconds of `silence`, less the node timeout if they exceed it.
fn age(silence: Duration, timing: &Timing) -> Duration {
    let seconds = Duration::from_secs(silence.as_secs());
    let excess = seconds.checked_sub(timing.node_timeout);
    excess.filter(|it| !it.is_zero()).unwrap_or(seconds)
}

fn check_ranks(context: &ElectionContext) {
    let mut rivals = context.siblings.clone();
    rivals.retain(|it| !(it.failed || it.no_failover));
    let mut order = Vec::from_iter(rivals.iter().map(|it| (Reverse(it.offset), it.id)));
    order.push((Reverse(context.offset), context.myself));
    order.sort();
    assert_eq!(order[context.rank() as usize].1, context.myself);

    let turn = context.failed_primaries.binary_search(&node(12));
    assert_eq!(
        context.shard_rank(node(12)) as usize,
        turn.unwrap_or_else(|it| it)
    );
    let is_outdated = |it: &Sibling| it.heard < context.failed_since;
    let have_reported = context.failed_since.is_some() && !rivals.iter().any(is_outdated);
    assert_eq!(context.siblings_reported_offsets(), have_reported);
}
