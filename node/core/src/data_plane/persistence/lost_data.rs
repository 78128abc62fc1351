//! A primary that starts without its data.
//!
//! It owns slots and has replicas, says nodes.conf, and there is no file to load: it was restarted without persistence, or
//! its disk is gone. Replicas that copy from it now lose everything, too. So it serves no client at first and gives no copies.
//! Replicas that come back say how far they are. The one that has the most may go on in its own history, where the next thing
//! is the request to take over, as at the end of a primary (`shutdown`). A replica that does not understand that takes over by
//! itself when this node falls silent.

use core::time::Duration;
use std::collections::BTreeMap;

use shoal_replication::{History, Primary, PsyncRequest, ReplicaKey};
use shoal_slots::{ClusterView, Instant, NodeId, Role};

use crate::data_plane::event::LogLevel;
use crate::data_plane::outbox::Outbox;
use crate::messages::ToControl;

/// Replicas come once a second: by then it is known who has the most.
const ROLL_CALL: Duration = Duration::from_millis(1500);
/// A replica that has not asked for so long has gone, or copies from another node.
const CLAIM_AGE_MAX: Duration = Duration::from_secs(5);
/// A replica that was told to take over has been elected by then, or has failed.
const ELECTION_MAX: Duration = Duration::from_secs(5);

/// Whether this node lost its data, and what is known of the replicas that may have it.
#[derive(Debug, Default)]
pub(crate) struct LostData {
    loss: Option<Loss>,
}

#[derive(Debug)]
struct Loss {
    /// Since the start.
    since: Instant,
    /// The replicas that asked for a copy, by address.
    claims: BTreeMap<String, Claim>,
    stage: Stage,
}

/// What a replica has.
#[derive(Clone, Copy, Debug)]
struct Claim {
    history: Option<History>,
    /// Known of those that understand the request to take over.
    id: Option<NodeId>,
    /// When it last said so.
    at: Instant,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Stage {
    /// Replicas say what they have, since then.
    Asking(Instant),
    /// One of them stands for election, at the latest until then.
    Named(Instant),
    /// Other nodes look upon this one as failed, so that a replica takes over.
    Silent,
}

impl LostData {
    /// There was no file at the start. If that is a loss, replicas are asked first.
    pub(crate) fn note_empty_start(
        &mut self,
        view: &ClusterView,
        patience: Duration,
        outbox: &mut Outbox,
    ) {
        let replicas = view.replicas_of(view.myself()).count();
        let owner = view.my_role() == Role::Primary && !view.my_slots().is_empty();
        if !owner || replicas == 0 || patience.is_zero() {
            return;
        }
        self.loss = Some(Loss {
            since: outbox.now.instant,
            claims: BTreeMap::new(),
            stage: Stage::Asking(outbox.now.instant),
        });
        outbox.tell_control(ToControl::DataLost(true));
        let text = format!(
            "This node owns slots and has no data. Its {replicas} replicas may have it: one of them is to take over."
        );
        outbox.log(LogLevel::Warning, text);
    }

    /// Whether there is nothing to copy here.
    pub(crate) const fn is_lost(&self) -> bool {
        self.loss.is_some()
    }

    /// A replica at this address asks for a copy. Returns its id if it may go on where it is, and is to be told to take over.
    pub(crate) fn hear_claim(
        &mut self,
        replica: ReplicaKey,
        host: &str,
        request: PsyncRequest,
        primary: &mut Primary,
        now: Instant,
    ) -> Option<NodeId> {
        let loss = self.loss.as_mut()?;
        let (port, id) = primary.introduction(replica);
        let name = format!("{host}:{port}");
        let history = request.replid.zip(request.offset());
        let history = history.map(|(replid, offset)| History { replid, offset });
        // A node that has just started names a history of its own, of no bytes.
        let history = history.filter(|history| history.offset.0 > 0);
        let claim = Claim {
            history,
            id,
            at: now,
        };
        loss.claims.insert(name.clone(), claim);
        let over = matches!(loss.stage, Stage::Asking(since) if now.since(since) >= ROLL_CALL);
        let (best, claim) = loss.best()?;
        if !over || best != name || claim.id.is_none() {
            return None;
        }
        loss.stage = Stage::Named(now + ELECTION_MAX);
        primary.adopt(claim.history?);
        claim.id
    }

    /// Goes on when replicas have had their time.
    pub(crate) fn look(
        &mut self,
        view: &ClusterView,
        patience: Duration,
        primary: &mut Primary,
        outbox: &mut Outbox,
    ) {
        let Some(loss) = &mut self.loss else {
            return;
        };
        let now = outbox.now.instant;
        loss.claims
            .retain(|_, claim| now.since(claim.at) <= CLAIM_AGE_MAX);
        let best = loss.best().map(|(_, claim)| claim);
        let none_has_any = || loss.claims.len() >= view.replicas_of(view.myself()).count();
        let reason = match loss.stage {
            _ if patience.is_zero() => "the operator wants it so",
            Stage::Named(until) if until <= now => {
                loss.stage = Stage::Asking(now);
                loss.claims.clear();
                // It is not to copy from here after all.
                return primary.adopt_unnamed();
            }
            Stage::Asking(since) if now.since(since) >= ROLL_CALL => match best {
                Some(Claim { id: None, .. }) => {
                    // The replica that has the data does not understand what it would be told.
                    loss.stage = Stage::Silent;
                    outbox.tell_control(ToControl::Starting);
                    let text = "This node falls silent, so that a replica takes over. If none does, tell one: CLUSTER FAILOVER TAKEOVER";
                    return outbox.log(LogLevel::Warning, text);
                }
                None if none_has_any() => "the replicas have none either",
                None if now.since(loss.since) >= patience => "no replica came that has it",
                _ => return,
            },
            _ => return,
        };
        let text = format!("Starting without data: {reason}");
        outbox.log(LogLevel::Warning, text);
        self.end(primary, outbox);
    }

    /// Another node has the role now, or none has the data.
    pub(crate) fn end(&mut self, primary: &mut Primary, outbox: &mut Outbox) {
        let Some(loss) = self.loss.take() else {
            return;
        };
        // A history that was taken over for a replica's sake says nothing about what is here.
        primary.adopt_unnamed();
        if loss.stage == Stage::Silent {
            let slots = Box::default();
            outbox.tell_control(ToControl::Loaded { slots });
        }
        outbox.tell_control(ToControl::DataLost(false));
    }
}

impl Loss {
    /// The replica that has the most, if any has something; of those that can be told to take over, if there are some.
    fn best(&self) -> Option<(&str, Claim)> {
        let having = self.claims.iter().filter_map(|(name, claim)| {
            let offset = claim.history?.offset;
            Some(((claim.id.is_some(), offset), name.as_str(), *claim))
        });
        let (_, name, claim) = having.max_by_key(|(rank, ..)| *rank)?;
        Some((name, claim))
    }
}
