//! `HOTKEYS`, as in Redis 8.6 and in Valkey 9.2.

use core::ops::Range;
use core::time::Duration;
use std::sync::Arc;

use shoal_config::Config;
use shoal_resp::ReplyWriter;
use shoal_slots::{ClusterView, SlotSet};

use super::top::Top;
use super::{COUNTERS_PER_KEY, HotKeyOptions, HotKeySession, HotKeys, Sampler, Totals};
use crate::data_plane::base::{
    Call, Flow, INVALID_SLOT, Outcome, ProcessInfo, Reply, ReplyWriterExt, SYNTAX, Settings,
    is_word,
};
use crate::data_plane::clients::Clients;
use crate::data_plane::clients::visibility::Visibility;
use crate::data_plane::stats::Stats;
use crate::data_plane::stats::timing::Timing;

/// The default of `COUNT` in `HOTKEYS START`.
const COUNT: usize = 10;
const COUNT_MAX: i64 = 64;

/// The state that `HOTKEYS` controls and reports.
pub(crate) struct HotKeysContext<'a> {
    pub(crate) hot_keys: &'a mut HotKeys,
    pub(crate) clients: &'a mut Clients,
    pub(crate) timing: &'a Timing,
    pub(crate) stats: &'a Stats,
    pub(crate) process: &'a ProcessInfo,
    pub(crate) config: &'a Config,
    pub(crate) settings: &'a Settings,
    pub(crate) view: &'a Arc<ClusterView>,
}

impl HotKeysContext<'_> {
    /// Ends the counting window or the `HOTKEYS START` session if its time is up. Returns the
    /// node's current CPU and traffic totals.
    fn refresh(&mut self, call: &Call<'_>) -> Totals {
        let totals = Totals::of(self.timing, self.stats, self.process);
        self.hot_keys.expire(call.now.instant, totals);
        totals
    }

    fn active_session(&mut self) -> Option<&mut HotKeySession> {
        let session = self.hot_keys.session.as_deref_mut();
        session.filter(|session| session.end.is_none())
    }
}

/// Handles `HOTKEYS START`.
pub(crate) fn start(mut cx: HotKeysContext<'_>, call: &Call<'_>) -> Outcome {
    let totals = cx.refresh(call);
    if cx.active_session().is_some() {
        return Err("ERR hotkey tracking session already in progress".into());
    }
    cx.hot_keys.session = Some(Box::new(session(&cx, call, totals)?));
    cx.hot_keys.update_next_sample();
    Ok(Reply::Ok)
}

/// Handles `HOTKEYS STOP`.
pub(crate) fn stop(mut cx: HotKeysContext<'_>, call: &Call<'_>) -> Outcome {
    let totals = cx.refresh(call);
    let session = cx.active_session();
    let session = session.ok_or("ERR no hotkey tracking session in progress")?;
    session.end = Some((call.now.instant, totals));
    cx.hot_keys.update_next_sample();
    Ok(Reply::Ok)
}

/// Handles `HOTKEYS RESET`.
pub(crate) fn reset(mut cx: HotKeysContext<'_>, call: &Call<'_>) -> Outcome {
    cx.refresh(call);
    if cx.active_session().is_some() {
        return Err("ERR hotkey tracking session in progress, stop tracking first".into());
    }
    cx.hot_keys.session = None;
    cx.hot_keys.window = None;
    cx.hot_keys
        .reconfigure(HotKeyOptions::of(cx.config), call.now.instant);
    Ok(Reply::Ok)
}

/// Creates a tracking session from the arguments of `HOTKEYS START`: `METRICS count [CPU] [NET]
/// [COUNT k] [DURATION seconds] [SAMPLE ratio] [SLOTS count slot...]`.
fn session(
    cx: &HotKeysContext<'_>,
    call: &Call<'_>,
    before: Totals,
) -> Result<HotKeySession, String> {
    if !call.arg_is(2, "METRICS") {
        return Err("ERR METRICS parameter is required".to_owned());
    }
    let metrics = call
        .arg_i64(3)
        .and_then(|count| usize::try_from(count).ok());
    let metrics = metrics.filter(|count| *count > 0);
    let metrics = metrics.ok_or("ERR METRICS count must be a positive integer")?;
    let mut next = metrics.saturating_add(4);
    if next > call.args.len() {
        return Err("ERR METRICS count does not match number of metric types provided".to_owned());
    }
    let given = |name: &str| (4..next).filter(|at| call.arg_is(*at, name)).count();
    let (cpu, net) = (given("CPU"), given("NET"));
    for (name, times) in [("CPU", cpu), ("NET", net)] {
        if times > 1 {
            return Err(format!("ERR METRICS {name} defined more than once"));
        }
    }
    if cpu + net == 0 {
        return Err("ERR METRICS no valid metrics passed, supported: CPU, NET".to_owned());
    }
    let (mut count, mut until, mut every, mut slots) = (COUNT, None, 1, None);
    while let Some(word) = call.arg(next) {
        let value = call.arg_i64(next + 1);
        let positive = value.and_then(|value| u64::try_from(value).ok());
        let positive = positive.filter(|value| *value > 0);
        next += 2;
        if next > call.args.len() {
            return Err(SYNTAX.to_owned());
        } else if is_word(word, "COUNT") {
            let allowed = value.filter(|value| (1..=COUNT_MAX).contains(value));
            let allowed = allowed.and_then(|value| usize::try_from(value).ok());
            count = allowed.ok_or("ERR COUNT must be between 1 and 64")?;
        } else if is_word(word, "DURATION") {
            let seconds = positive.ok_or("ERR DURATION must be positive")?;
            until = Some(call.now.instant + Duration::from_secs(seconds.min(u64::from(u32::MAX))));
        } else if is_word(word, "SAMPLE") {
            let ratio = positive.ok_or("ERR SAMPLE ratio must be positive")?;
            every = ratio.min(u64::from(u32::MAX));
        } else if is_word(word, "SLOTS") {
            if !cx.settings.cluster_enabled {
                return Err("ERR SLOTS parameter cannot be used in non-cluster mode".to_owned());
            }
            if slots.is_some() {
                return Err("ERR SLOTS parameter already specified".to_owned());
            }
            let count = positive.ok_or("ERR SLOTS count must be positive")?;
            let end = next.saturating_add(usize::try_from(count).unwrap_or(usize::MAX));
            if end > call.args.len() {
                return Err("ERR not enough slot numbers provided".to_owned());
            }
            slots = Some(selected(cx.view, call, next..end)?);
            next = end;
        } else {
            return Err(SYNTAX.to_owned());
        }
    }
    let top = |wanted: usize| (wanted > 0).then(|| Top::new(count * COUNTERS_PER_KEY));
    Ok(HotKeySession {
        began: call.now,
        until,
        end: None,
        sampler: Sampler::new(every),
        count,
        slots,
        by_nanos: top(cpu),
        by_bytes: top(net),
        before,
        sampled: Totals::default(),
    })
}

/// Parses the slots in `args`, which must be distinct and belong to this node's shard.
fn selected(view: &ClusterView, call: &Call<'_>, args: Range<usize>) -> Result<SlotSet, String> {
    let mut slots = SlotSet::new();
    for at in args {
        let slot = call.arg_slot(at).ok_or(INVALID_SLOT)?;
        if !view.is_mine(slot) && !view.is_owned_by_my_primary(slot) {
            return Err(format!("ERR slot {slot} not handled by this node"));
        }
        if slots.contains(slot) {
            return Err("ERR duplicate slot number".to_owned());
        }
        slots.insert(slot);
    }
    Ok(slots)
}

/// Handles `HOTKEYS GET`. Replies with the results of the `HOTKEYS START` session if there is one,
/// and otherwise with those of the last complete window of continuous tracking.
pub(crate) fn get(mut cx: HotKeysContext<'_>, call: &Call<'_>) -> Flow {
    let totals = cx.refresh(call);
    let all_slots = if cx.settings.cluster_enabled {
        cx.view.my_slots()
    } else {
        SlotSet::full()
    };
    let visibility = cx.clients.visibility(call.client);
    let mut reply = cx.clients.reply(call.client);
    if let Some(session) = &cx.hot_keys.session {
        let (end, after) = session.end.unwrap_or((call.now.instant, totals));
        let duration = end.since(session.began.instant);
        write_session(
            &mut reply,
            session,
            duration,
            after,
            &all_slots,
            &visibility,
        );
    } else if let Some(window) = &cx.hot_keys.window {
        let visible = (window.last.iter()).filter(|hot| visibility.has_key(hot.db, &hot.key));
        reply.array(visible.clone().count());
        for hot in visible {
            reply.map(3);
            reply.field("key").bulk(&hot.key);
            reply.counts(&[("db", hot.db as u64), ("qps", hot.per_second)]);
        }
    } else {
        reply.null();
    }
    Flow::Next
}

fn write_session(
    reply: &mut ReplyWriter<'_>,
    session: &HotKeySession,
    duration: Duration,
    after: Totals,
    all_slots: &SlotSet,
    visibility: &Visibility,
) {
    let (before, sampled, every) = (session.before, session.sampled, session.sampler.every);
    let (cpu, net) = (&session.by_nanos, &session.by_bytes);
    let slots = session.slots.is_some();
    let samples = slots && every > 1;
    let micros = after.command_nanos.saturating_sub(before.command_nanos) / 1000;
    let bytes = after.net_bytes.saturating_sub(before.net_bytes);
    let sampled_micros = sampled.command_nanos / 1000;
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let began = u64::try_from(session.began.unix().0).unwrap_or(0);
    let user = millis(after.cpu_user.saturating_sub(before.cpu_user));
    let sys = millis(after.cpu_sys.saturating_sub(before.cpu_sys));
    let active = u64::from(session.end.is_none());
    let first = [("tracking-active", active), ("sample-ratio", every)];
    let fields = [
        (
            samples,
            "sampled-commands-selected-slots-us",
            sampled_micros,
        ),
        (
            slots,
            "all-commands-selected-slots-us",
            sampled_micros * every,
        ),
        (true, "all-commands-all-slots-us", micros),
        (
            samples,
            "net-bytes-sampled-commands-selected-slots",
            sampled.net_bytes,
        ),
        (
            slots,
            "net-bytes-all-commands-selected-slots",
            sampled.net_bytes * every,
        ),
        (true, "net-bytes-all-commands-all-slots", bytes),
        (true, "collection-start-time-unix-ms", began),
        (true, "collection-duration-ms", millis(duration)),
        (cpu.is_some(), "total-cpu-time-user-ms", user),
        (cpu.is_some(), "total-cpu-time-sys-ms", sys),
        (net.is_some(), "total-net-bytes", bytes),
    ];
    let fields = fields.iter().filter(|(is_there, ..)| *is_there);
    let lists = [("by-cpu-time-us", cpu, 1000), ("by-net-bytes", net, 1)];
    let lists = lists
        .iter()
        .filter_map(|(name, top, unit)| Some((name, top.as_ref()?, unit)));
    reply.array(1);
    reply.map(first.len() + 1 + fields.clone().count() + lists.clone().count());
    reply.counts(&first);
    reply.bulk(b"selected-slots");
    write_slots(reply, session.slots.as_ref().unwrap_or(all_slots));
    for (_, name, value) in fields {
        reply.field(name).count(*value);
    }
    for (name, top, unit) in lists {
        let visible = top
            .iter()
            .filter(|hot| visibility.has_key(hot.db, &hot.key));
        let weights = visible.map(|hot| (hot, hot.weight() * every / unit));
        let hot: Vec<_> = weights.take(session.count).collect();
        reply.field(name).array(2 * hot.len());
        for (counter, weight) in hot {
            reply.bulk(&counter.key);
            reply.count(weight);
        }
    }
}

/// Writes each range as `[first, last]`, or as `[slot]` for a single slot.
fn write_slots(reply: &mut ReplyWriter<'_>, slots: &SlotSet) {
    reply.array(slots.ranges().count());
    for range in slots.ranges() {
        let (first, last) = (range.start(), range.end());
        reply.array(if first == last { 1 } else { 2 });
        reply.integer(i64::from(first.get()));
        if first != last {
            reply.integer(i64::from(last.get()));
        }
    }
}
