//! Translates the node's facts for the state machine, and encodes the register `cluster`.

use bytes::Bytes;
use shoal_autopilot::membership::{ClusterId, Data, Local, RecordState};
use shoal_config::options;
use shoal_slots::{Instant, ViewNode};

use crate::context::Context;

/// The name of the register with the cluster ID.
pub(super) const REGISTER: &str = "cluster";
/// Follows the ID while the first layout of a founded cluster is incomplete.
const NEW: &str = " new";

pub(super) fn register_value(cluster: ClusterId, is_new: bool) -> Bytes {
    format!("{cluster}{}", if is_new { NEW } else { "" }).into()
}

/// Returns the cluster ID in the register, and whether the first layout is incomplete.
pub(super) fn registered(cx: &Context) -> Option<(ClusterId, bool)> {
    let value = cx.facts.register(REGISTER)?.value?;
    let text = str::from_utf8(&value).ok()?;
    let id = text.strip_suffix(NEW);
    Some((ClusterId::parse(id.unwrap_or(text))?, id.is_some()))
}

/// Returns whether this node is the online voter with the lowest ID, and reaches a majority.
pub(super) fn is_leader(cx: &Context) -> bool {
    cx.facts.has_majority() && cx.facts.online_voters.iter().min() == Some(&cx.my_id())
}

/// Returns the number of slots that have an owner in the record.
pub(super) fn assigned_slots(cx: &Context) -> usize {
    let shards = cx.facts.record.iter().flat_map(|it| it.shards());
    shards.map(|it| it.1.slots.len()).sum()
}

/// Returns whether this node has an option that works only with one shard.
pub(super) fn needs_one_shard(cx: &Context) -> bool {
    cx.config.read(options::SENTINEL_PORT) != 0
        || cx.config.read(options::CLUSTER_ALLOW_CROSS_SLOT_KEYS)
}

pub(super) const fn is_down(node: &ViewNode) -> bool {
    node.failing || node.suspected || !node.has_address()
}

pub(super) fn local(cx: &Context, data: Data, was_away: bool) -> Local {
    let (view, mut local) = (&cx.facts.view, Local::new(cx.my_id()));
    let peers = view.nodes().iter().filter(|it| it.id != view.me().id);
    local.peers = peers.clone().map(|it| it.id).collect();
    local.down = peers.filter(|it| is_down(it)).map(|it| it.id).collect();
    local.has_slots = !view.my_slots().is_empty();
    (local.data, local.was_away) = (data, was_away);
    local.is_unknown = cx.facts.is_forgotten;
    local.record = cx.facts.record.as_ref().map(|record| {
        let mut state = RecordState::default();
        state.cluster = registered(cx).map(|it| it.0);
        state.has_shards = !record.shards().is_empty();
        state.is_leader = is_leader(cx);
        state.is_forgotten = cx.facts.is_forgotten;
        state.is_cut_off = !cx.facts.has_majority();
        state
    });
    local
}

/// The number of node timeouts that whoever removes a running node has to reset or stop it.
const REMOVAL_TIMEOUTS: u32 = 12;

/// Distinguishes a node that returns forgotten from one that is removed while it runs.
pub(super) struct Absence {
    /// The time since which the node has reached a majority of the voters without a break.
    present_since: Option<Instant>,
    /// The verdict and the time when voters that do not know the node took its majority.
    verdict: Option<(bool, Instant)>,
}

impl Absence {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            present_since: Some(now),
            verdict: None,
        }
    }

    /// Takes note of new facts, and returns [`Local::was_away`].
    pub(super) fn update(&mut self, cx: &Context) -> bool {
        let has_majority = cx.facts.has_majority();
        if cx.facts.is_forgotten || !has_majority && cx.facts.unaware_voters > 0 {
            // Unreachable voters count as online for up to one and a half node timeouts.
            let is_recent = |since| cx.now.since(since) < cx.config.cluster_node_timeout() * 2;
            let was_away = self.present_since.take().is_none_or(is_recent);
            return self.verdict.get_or_insert((was_away, cx.now)).0;
        }
        self.verdict = None;
        let since = self.present_since.unwrap_or(cx.now);
        self.present_since = has_majority.then_some(since);
        !has_majority
    }

    /// Returns whether nobody has reset or stopped the node in time since its removal.
    pub(super) fn is_abandoned(&self, cx: &Context) -> bool {
        let patience = cx.config.cluster_node_timeout() * REMOVAL_TIMEOUTS;
        (self.verdict).is_some_and(|(_, since)| cx.now.since(since) >= patience)
    }
}
