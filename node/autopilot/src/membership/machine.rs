//! The state machine of one node.

use std::collections::BTreeSet;

use shoal_slots::NodeId;

use super::identity::{Binding, Stage};
use super::{
    Answer, ClusterId, Data, Identity, Local, Obstacle, RecordState, Report, Silence, Standing,
    Survey, founding,
};

/// The maximum number of members that a joining node meets at once.
const CONTACTS_MAX: usize = 3;

/// Decides how one node founds, joins and rejoins its cluster.
///
/// The driver calls [`observe`](Self::observe) whenever the node's state has changed. While
/// [`scope`](Self::scope) names nodes, it asks them again and again, and passes their answers to
/// [`decide`](Self::decide). Only [`Action::Save`] needs a result: any other action that fails is
/// simply decided again.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Membership {
    /// The identity that has reached the disk.
    stored: Identity,
    saving: Option<Identity>,
    /// The node ID at the last call of `observe`.
    node: NodeId,
    has_founders: bool,
    is_first_founder: bool,
    /// Whether the node has been in a cluster since it started or last reset itself.
    was_member: bool,
    /// Whether the node had left its cluster when it started, and has had no record since.
    has_started_outside: bool,
    /// Whether the last survey has confirmed the removal of this node, which is still cut off.
    is_removed: bool,
    /// Whether the next change of the node ID is the result of an [`Action::Reset`].
    is_resetting: bool,
    /// Whether an operator's `CLUSTER RESET HARD` has yet to clear the stored ID.
    must_clear: bool,
    /// Whether this node has data of its own, and has found a cluster behind its seeds. It may be a
    /// member that has lost its files, whose local users the cluster has revoked.
    is_shut_out: bool,
    refuses_clients: bool,
}

/// A step that the driver performs. The node IDs are those of the last [`Survey`].
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum Action {
    /// Store this identity durably, and then call [`Membership::handle_saved`].
    Save(Identity),
    /// Have these founders call [`Membership::handle_offer`].
    Offer(ClusterId, Vec<NodeId>),
    /// Run `CLUSTER MEET` for these nodes.
    Meet(Vec<NodeId>),
    /// Run `CLUSTER FORGET` for these peers, which were founders before they lost their files.
    Forget(Vec<NodeId>),
    /// Run `CLUSTER ADDVOTER` with these nodes.
    AddVoters(Vec<NodeId>),
    /// Write the register `cluster`, unless it exists by now.
    Register {
        /// The cluster ID.
        cluster: ClusterId,
        /// Whether the cluster was founded, and needs its first layout.
        is_new: bool,
    },
    /// Run `CLUSTER RESET HARD`. The node has no keys.
    Reset,
    /// Survey the cluster of this member. If it serves all slots without this node, save the keys in
    /// a separate file, run `CLUSTER RESET HARD`, and delete them.
    Discard(NodeId),
}

/// The nodes that a [`Survey`] must cover.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum Scope {
    /// The founders, and some of the seeds and the peers.
    Sample,
    /// The founders and all seeds. The survey may end at the first established member.
    AllSeeds,
    /// All peers, and nothing else.
    AllPeers,
}

impl Membership {
    /// Creates the state machine of a node that has just started.
    #[must_use]
    pub fn new(stored: Identity, has_founders: bool, local: &Local) -> Self {
        let mut membership = Self {
            stored,
            saving: None,
            node: local.node,
            has_founders,
            is_first_founder: false,
            was_member: false,
            has_started_outside: false,
            is_removed: false,
            is_resetting: false,
            must_clear: false,
            is_shut_out: false,
            refuses_clients: false,
        };
        membership.has_started_outside = membership.stage() == Some(Stage::Left);
        // A node that has lost its nodes.conf claims the slots of the keys that it loads. One that has
        // left can have stray peers, from which it receives no shared settings.
        let is_stray = match membership.stage() {
            Some(stage) => stage == Stage::Left && (local.peers.is_empty() || !local.has_slots),
            None => local.peers.is_empty() && local.record.is_none(),
        };
        membership.refuses_clients = local.is_blank() || is_stray || membership.is_entering();
        membership
    }

    /// Returns the cluster ID that has reached the disk.
    #[must_use]
    pub fn cluster(&self) -> Option<ClusterId> {
        self.stored.cluster()
    }

    /// Returns whether the node must refuse clients, because it has yet to enter its cluster.
    #[must_use]
    pub const fn refuses_clients(&self) -> bool {
        self.refuses_clients
    }

    /// Returns the value of `cluster_membership` in `CLUSTER INFO`.
    #[must_use]
    pub fn label(&self, local: &Local) -> &'static str {
        match self.stage() {
            Some(Stage::Founder | Stage::Cofounder) => "founding",
            Some(Stage::Joining) => "joining",
            _ if self.is_out(local) || self.is_forgotten(local) => "out",
            _ if self.refuses_clients => "searching",
            _ if local.peers.is_empty() && local.record.is_none() => "alone",
            _ => "member",
        }
    }

    /// Returns the standing that this node reports to others.
    #[must_use]
    pub fn standing(&self, local: &Local) -> Standing {
        let is_unused = local.is_blank() && !self.was_member;
        match (self.cluster().zip(self.stage()), local.data) {
            (Some((id, Stage::Left)), _) => Standing::Left(id),
            (Some((id, _)), _) if local.register() == Some(id) && !self.is_forgotten(local) => {
                Standing::Established(id)
            }
            (Some((id, stage)), _) if stage.is_founding() => Standing::Founding(id),
            (Some((id, _)), _) => Standing::Bound(id),
            (None, Data::Empty) if is_unused && self.saving.is_none() => Standing::Fresh,
            (None, Data::Empty | Data::Unknown) if is_unused => Standing::Busy,
            (None, _) => Standing::Occupied,
        }
    }

    /// Takes note of the node's state. May return an [`Action::Save`].
    pub fn observe(&mut self, local: &Local) -> Option<Action> {
        if core::mem::replace(&mut self.node, local.node) != local.node {
            match core::mem::take(&mut self.is_resetting) {
                true => (self.was_member, self.refuses_clients) = (false, true),
                false => self.must_clear = true,
            }
        }
        self.is_removed &= local.is_cut_off();
        self.has_started_outside &= local.record.is_none();
        // Peers alone do not end the search of a node that has started fresh with founders.
        let is_searching = self.has_founders && self.refuses_clients && self.cluster().is_none();
        let is_in_cluster = local.record.is_some() || !local.peers.is_empty() && !is_searching;
        let is_founding = self.stage().is_some_and(Stage::is_founding);
        self.was_member |= is_in_cluster && !self.is_entering();
        let has_own_data = local.has_slots || local.data == Data::Keys;
        if local.register().is_some()
            || local.record.is_some() && !is_founding
            || has_own_data && self.cluster().is_none() && !local.peers.is_empty()
        {
            self.refuses_clients = false;
        }
        if self.saving.is_some() {
            return None;
        }
        self.must_clear &= self.cluster().is_some();
        if self.must_clear {
            return Some(self.save(Identity::default()));
        }
        match (local.register(), self.cluster().zip(self.stage())) {
            (Some(id), None | Some((_, Stage::Left))) => Some(self.bind(id, Stage::Member)),
            (Some(id), Some((own, stage))) if id == own && stage != Stage::Member => {
                Some(self.bind(id, Stage::Member))
            }
            (None, Some((own, Stage::Member))) if local.is_blank() => {
                Some(self.bind(own, Stage::Left))
            }
            _ => None,
        }
    }

    /// Handles the end of an [`Action::Save`]. Call [`Self::observe`] afterward.
    pub fn handle_saved(&mut self, is_durable: bool) {
        if let Some(identity) = self.saving.take().filter(|_| is_durable) {
            self.stored = identity;
        }
    }

    /// Handles the first founder's offer of a cluster ID, which only a fresh node accepts.
    pub fn handle_offer(&mut self, local: &Local, cluster: ClusterId) -> Option<Action> {
        (self.standing(local) == Standing::Fresh).then(|| self.bind(cluster, Stage::Cofounder))
    }

    /// Lets a lone node without founders serve clients. Call this one node timeout after its start.
    pub fn handle_search_timeout(&mut self) {
        self.refuses_clients &= self.has_founders
            || self.is_shut_out
            || self.cluster().is_some()
            || self.saving.is_some();
    }

    /// Returns an obstacle if an operator has added this node to a cluster with another ID.
    #[must_use]
    pub fn conflict(&self, local: &Local) -> Option<Obstacle> {
        let (own, other) = self.cluster().zip(local.register())?;
        (own != other && self.stage() != Some(Stage::Left)).then(|| {
            Obstacle::fault(format!(
                "this node has the cluster ID {own}, but is a member of the cluster {other}. \
                 Remove it from that cluster"
            ))
        })
    }

    /// Returns the nodes to ask, or `None` if the node has nothing to find out.
    #[must_use]
    pub fn scope(&self, local: &Local) -> Option<Scope> {
        match local.record {
            Some(_) if local.is_cut_off() => Some(Scope::Sample),
            Some(record) => {
                (record.is_leader && record.cluster.is_none()).then_some(Scope::AllPeers)
            }
            None if self.has_started_outside && self.has_stray_peers(local) => Some(Scope::Sample),
            None if self.was_member => None,
            None if self.is_first_founder && self.cluster().is_none() => Some(Scope::AllSeeds),
            None if self.is_shut_out => Some(Scope::Sample),
            None if self.refuses_clients && (!self.has_founders || local.has_slots) => {
                Some(Scope::AllSeeds)
            }
            None => Some(Scope::Sample),
        }
    }

    /// Returns the next step. `unused_id` must be random; it becomes the ID of a new cluster.
    ///
    /// # Errors
    /// Returns the reason why the node takes no step now.
    pub fn decide(
        &mut self,
        local: &Local,
        survey: &Survey,
        unused_id: ClusterId,
    ) -> Result<Action, Obstacle> {
        if self.saving.is_some() || self.must_clear || self.scope(local).is_none() {
            return Err(Obstacle::wait("the state of this node has just changed"));
        }
        match local.record {
            Some(record) if local.is_cut_off() => self.rejoin(local, record, survey),
            Some(record) => {
                let cluster = self.agreed_id(survey)?.unwrap_or(unused_id);
                let is_new = self.stage().is_some_and(Stage::is_founding) && !record.has_shards;
                Ok(Action::Register { cluster, is_new })
            }
            None => self.enter(local, survey, unused_id),
        }
    }

    /// Joins the cluster that the survey shows, or else founds one.
    fn enter(
        &mut self,
        local: &Local,
        survey: &Survey,
        unused_id: ClusterId,
    ) -> Result<Action, Obstacle> {
        let clusters = survey.clusters();
        let is_silent = |it: &Answer| matches!(it.reply, Err(Silence::Unreachable(_)));
        let has_searched = survey.is_complete && !survey.answers.iter().any(is_silent);
        let has_own_data = local.has_slots || local.data == Data::Keys;
        let is_stray = has_own_data && local.peers.is_empty() && self.cluster().is_none();
        let has_members = survey.reports().any(|it| it.standing.cluster().is_some());
        self.is_shut_out = is_stray && (self.is_shut_out || has_members);
        let stays_alone = clusters.is_empty() && (is_stray || !self.has_founders);
        if self.is_shut_out {
            self.refuses_clients = true;
        } else if has_searched && stays_alone && local.peers.is_empty() {
            self.refuses_clients &= self.stage().is_some_and(Stage::is_founding);
        }
        if local.data == Data::Unknown {
            return Err(Obstacle::wait("this node is loading its data"));
        }
        // The node has lost its nodes.conf, or has crashed during its reset.
        if local.data == Data::Keys
            && !local.has_slots
            && let Some((own, Stage::Left | Stage::Joining)) = self.cluster().zip(self.stage())
            && (clusters.is_empty() || clusters.contains(&own))
        {
            let Some(witness) = survey.members_of(own).find(|it| it.has_majority) else {
                return Err(Obstacle::wait(
                    "this node has lost its membership, and keeps its keys until a seed reaches a \
                     majority of the voters",
                ));
            };
            return self.start_over(local, witness);
        }
        if has_own_data {
            return Err(Obstacle {
                needs_operator: !clusters.is_empty() || self.refuses_clients,
                text:
                    "this node has keys or slots of its own, so it joins no cluster by itself. To \
                       let it join, stop it, move its files away, and start it again"
                        .into(),
            });
        }
        if self.cluster().is_none() && !local.peers.is_empty() {
            founding::check_met_by_founder(survey, &local.peers)?;
            self.is_resetting = true;
            return Ok(Action::Reset);
        }
        match (self.cluster(), &Vec::from_iter(clusters)[..]) {
            (_, []) => self.found(local, survey, unused_id),
            (Some(own), ids) if ids.contains(&own) => Ok(self.join(survey, own)),
            (Some(own), [other, ..]) => Err(Obstacle::fault(format!(
                "this node has the cluster ID {own}, but the seeds lead to the cluster {other}. To \
                 let it join that one, empty its data directory, or run CLUSTER RESET HARD"
            ))),
            (None, [only]) => Ok(self.bind(*only, Stage::Joining)),
            (None, [one, other, ..]) => Err(Obstacle::fault(format!(
                "the seeds lead to the two clusters {one} and {other}, so this node joins neither. \
                 Stop the nodes of one, or correct cluster-seeds"
            ))),
        }
    }

    /// Joins the cluster whose ID this node has stored.
    fn join(&mut self, survey: &Survey, cluster: ClusterId) -> Action {
        if self.stage() != Some(Stage::Left) {
            self.refuses_clients = true;
            let contacts = survey.members_of(cluster).map(|it| it.node);
            return Action::Meet(contacts.take(CONTACTS_MAX).collect());
        }
        // The members may still have the old node ID on their blacklists.
        if self.stored.0.is_some_and(|it| it.node == self.node) {
            self.is_resetting = true;
            return Action::Reset;
        }
        self.bind(cluster, Stage::Joining)
    }

    fn found(
        &mut self,
        local: &Local,
        survey: &Survey,
        unused_id: ClusterId,
    ) -> Result<Action, Obstacle> {
        let first = founding::first_founder(survey);
        self.is_first_founder = first.is_some_and(|it| it.node == local.node);
        let waits = |text: String| Err(survey.refusal().unwrap_or(Obstacle::wait(text)));
        match self.cluster().zip(self.stage()) {
            Some((id, stage)) if stage.is_founding() => Self::assemble(local, survey, id, stage),
            Some((id, _)) => waits(format!("no seed is a member of this node's cluster {id}")),
            None if self.is_first_founder => {
                survey.refusal().map_or(Ok(()), Err)?;
                founding::check_all_fresh(survey)?;
                Ok(self.bind(unused_id, Stage::Founder))
            }
            None if self.has_founders => {
                survey.refusal().map_or(Ok(()), Err)?;
                founding::founders(survey)?;
                waits("the first founder has not founded the cluster yet".into())
            }
            None => waits("no seed is a member of a managed cluster with voters".into()),
        }
    }

    /// Binds all founders to `cluster`, connects them, and makes them voters, in that order.
    fn assemble(
        local: &Local,
        survey: &Survey,
        cluster: ClusterId,
        stage: Stage,
    ) -> Result<Action, Obstacle> {
        founding::check_first_founder(survey, cluster)?;
        let founders = founding::founders(survey)?;
        let ids = Vec::from_iter(founders.iter().map(|it| it.1.node));
        let mut unbound = Vec::new();
        for (answer, report) in &founders {
            if report.standing != Standing::Founding(cluster) {
                founding::check_fresh(answer, report)?;
                unbound.push(report.node);
            }
        }
        if !ids.contains(&local.node) {
            return Err(Obstacle::wait(
                "no name in cluster-founders leads to this node",
            ));
        }
        // Both sides send `CLUSTER MEET`, because a power failure can undo either side of a handshake.
        let is_unmet = |id: &&NodeId| **id != local.node && !local.peers.contains(id);
        let unmet = Vec::from_iter(ids.iter().filter(is_unmet).copied());
        let stale = Vec::from_iter(local.down.iter().filter(|id| !ids.contains(id)).copied());
        match stage {
            Stage::Founder if !unbound.is_empty() => Ok(Action::Offer(cluster, unbound)),
            _ if unbound.is_empty() && !unmet.is_empty() => Ok(Action::Meet(unmet)),
            _ if unbound.is_empty() && !stale.is_empty() => Ok(Action::Forget(stale)),
            Stage::Founder => Ok(Action::AddVoters(ids)),
            _ => Err(Obstacle::wait(
                "the first founder has not appointed the voters yet",
            )),
        }
    }

    /// Returns the ID that the members have stored, or `None` if it is certain that none has one.
    fn agreed_id(&self, survey: &Survey) -> Result<Option<ClusterId>, Obstacle> {
        if let Some(refusal) = survey.refusal() {
            let text = format!("not all members are managed yet: {}", refusal.text);
            return Err(Obstacle::wait(text));
        }
        let own = self.cluster().filter(|_| self.stage() != Some(Stage::Left));
        let others = survey.reports().filter_map(|it| it.standing.cluster());
        match Vec::from_iter(BTreeSet::from_iter(others.chain(own)))[..] {
            [] => (survey.answers.iter()).try_fold(None, |_, it| it.report().map(|_| None)),
            [only] => Ok(Some(only)),
            [one, other, ..] => Err(Obstacle::fault(format!(
                "the members have the different cluster IDs {one} and {other}. Remove the nodes \
                 that came from the other cluster"
            ))),
        }
    }

    /// Lets a node that is cut off start over, once the cluster has confirmed its removal.
    fn rejoin(
        &mut self,
        local: &Local,
        record: RecordState,
        survey: &Survey,
    ) -> Result<Action, Obstacle> {
        let members = self
            .cluster()
            .into_iter()
            .flat_map(|id| survey.members_of(id));
        let witness = members.clone().find(|it| it.has_majority);
        // Until the bus shows the removal, this node reports itself as a member, and so do others
        // that were removed with it.
        let objects = |it: &Report| it.knows_asker && (it.has_majority || record.is_forgotten);
        let witness = witness.filter(|_| !members.clone().any(objects));
        self.is_removed = witness.is_some();
        let Some(witness) = witness else {
            return Err(Obstacle::wait(match record.is_forgotten {
                true => "the voters do not list this node at present",
                false => "this node reaches no majority of its voters",
            }));
        };
        if !local.was_away {
            return Err(Obstacle::wait(match witness.has_autopilot {
                true => {
                    "this node was removed while it was running, and joins again unless it \
                         is reset or stopped"
                }
                false => {
                    "this node was removed while it was running, and stays out until it restarts"
                }
            }));
        }
        // An empty node loses nothing. It may have joined just before the members lost power.
        if !witness.has_autopilot && local.data == Data::Keys {
            return Err(Obstacle::fault(
                "this node was forgotten, and stays out because cluster-autopilot is off. To let it \
                 join, stop it, move its files away, and start it again",
            ));
        }
        self.start_over(local, witness)
    }

    /// Returns the step that leaves this node empty, and with a new ID.
    fn start_over(&mut self, local: &Local, witness: &Report) -> Result<Action, Obstacle> {
        let action = match local.data {
            Data::Unknown => return Err(Obstacle::wait("this node is loading its data")),
            Data::Empty => Action::Reset,
            Data::Keys => Action::Discard(witness.node),
        };
        self.is_resetting = true;
        Ok(action)
    }

    fn stage(&self) -> Option<Stage> {
        let stage = |it: Binding| match it.node == self.node {
            true => it.stage,
            false => Stage::Left,
        };
        self.stored.0.map(stage)
    }

    fn is_forgotten(&self, local: &Local) -> bool {
        (local.record).is_some_and(|it| it.is_forgotten || it.is_cut_off && self.is_removed)
    }

    fn is_entering(&self) -> bool {
        (self.stage()).is_some_and(|it| it.is_founding() || it == Stage::Joining)
    }

    /// Returns whether an operator or the autopilot has reset this node since it started.
    fn is_out(&self, local: &Local) -> bool {
        self.was_member && (local.is_blank() || self.has_stray_peers(local))
    }

    /// Returns whether this node has left, and has since learned of members that do not know it. A
    /// joining node causes that if its `CLUSTER MEET` arrives just after the reset.
    fn has_stray_peers(&self, local: &Local) -> bool {
        self.stage() == Some(Stage::Left) && local.record.is_none() && local.is_unknown
    }

    fn bind(&mut self, cluster: ClusterId, stage: Stage) -> Action {
        self.refuses_clients |= !matches!(stage, Stage::Member | Stage::Left);
        let node = self.node;
        self.save(Identity(Some(Binding {
            cluster,
            node,
            stage,
        })))
    }

    const fn save(&mut self, identity: Identity) -> Action {
        self.saving = Some(identity);
        Action::Save(identity)
    }
}
