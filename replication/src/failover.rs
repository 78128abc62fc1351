//! How a replica replaces its failed primary. The types are in the crate root.
//!
//! The replica runs an [`Election`], and each primary with slots runs a [`Voter`]. A voter votes once
//! per epoch, and saves its vote before it sends it. An epoch therefore has at most one winner, whose
//! claim to the slots overrides every claim with a lower epoch.
//!
//! These state machines neither detect failures nor send packets. The driver describes the cluster
//! in each call, and carries the requests and votes. `shoal-coordinator` does both over the cluster
//! bus. To elect a leader for a service without slots, use `shoal-group` instead.
//!
//! # Promote a replica
//!
//! One of three primaries has failed. Its replica needs the votes of the other two.
//!
//! ```
//! use std::time::Duration;
//! use shoal_replication::{
//!     Candidate, Election, ElectionAction, ElectionContext, Epoch, NodeId, Now, PrimaryLink,
//!     ReplOffset, Timing, VoteRequest, Voter, VoterAction, VoterContext,
//! };
//!
//! let [replica, failed, second, third] =
//!     [1, 2, 3, 4].map(|number| format!("{number:040}").parse::<NodeId>().unwrap());
//! let timing = Timing::redis(Duration::from_secs(15));
//! let mut now = Now::default();
//! let mut election = Election::new(timing, 7);
//! // After a restart, a voter starts with the last epoch that it has saved.
//! let mut voters = [second, third].map(|id| (id, Voter::new(timing, Epoch(0))));
//!
//! // The cluster as the replica sees it.
//! let mut cluster = ElectionContext {
//!     myself: replica,
//!     primary: Some(failed),
//!     primary_failed: true,
//!     failed_since: Some(now.instant),
//!     failed_primaries: vec![failed],
//!     primary_has_slots: true,
//!     current_epoch: Epoch(3),
//!     quorum: 2,
//!     offset: ReplOffset(1000),
//!     link: PrimaryLink::Down { since: now.instant },
//!     siblings: Vec::new(),
//!     no_failover: false,
//!     manual: false,
//! };
//!
//! let mut saved_votes = Vec::new();
//! let won_in = loop {
//!     election.handle_timeout(now, &cluster);
//!     match election.poll_action() {
//!         Some(ElectionAction::RequestVotes { epoch, force }) => {
//!             cluster.current_epoch = epoch; // Save it before you send the request.
//!             let config_epoch = Epoch(1); // The epoch of the failed primary's slots.
//!             let request = VoteRequest { from: replica, current_epoch: epoch, config_epoch, force };
//!             // The candidate as each voter sees it.
//!             let candidate = Candidate { is_replica: true, primary: Some(failed), primary_failed: true };
//!             let context = VoterContext {
//!                 voting_primary: true,
//!                 current_epoch: epoch,
//!                 candidate: Some(candidate),
//!                 newer_owner: None,
//!             };
//!             for (id, voter) in &mut voters {
//!                 voter.handle_request(now, &request, &context)?;
//!                 while let Some(action) = voter.poll_action() {
//!                     match action {
//!                         VoterAction::Persist { epoch } => {
//!                             saved_votes.push(epoch); // and fsync
//!                             voter.persisted(epoch);
//!                         }
//!                         VoterAction::SendVote { epoch, .. } => {
//!                             election.vote_received(now, *id, true, epoch, &cluster);
//!                         }
//!                     }
//!                 }
//!             }
//!         }
//!         Some(ElectionAction::Won { epoch }) => break epoch,
//!         // The other actions matter only with several replicas, or if packets are lost.
//!         Some(_) => {}
//!         None => now.instant = election.poll_timeout().unwrap(),
//!     }
//! };
//!
//! // The replica now claims the slots with this epoch.
//! assert_eq!(won_in, Epoch(4));
//! assert_eq!(saved_votes, [Epoch(4), Epoch(4)]);
//! # Ok::<(), shoal_replication::VoteError>(())
//! ```
//!
//! # The state machines
//!
//! | Type | Runs on | Input | Output |
//! | --- | --- | --- | --- |
//! | [`Election`] | Each replica | [`ElectionContext`], and votes | [`ElectionAction`] |
//! | [`Voter`] | Each primary with slots | [`VoteRequest`] and [`VoterContext`] | [`VoterAction`] |
//!
//! [`Timing`] has their delays. Replicas with greater offsets request votes earlier, so the newest
//! data usually wins. [`ElectionError`] and [`VoteError`] explain why nothing happens.
//!
//! A full server adds two more:
//!
//! | Type | Purpose |
//! | --- | --- |
//! | [`ManualFailover`] | Implements `CLUSTER FAILOVER` on both nodes. The primary pauses writes until the replica has caught up, and [`ElectionContext::manual`] then starts the election. |
//! | [`Migration`] | Decides whether a spare replica moves to a primary that has none. |

#[cfg(doc)]
use crate::{
    Election, ElectionAction, ElectionContext, ElectionError, ManualFailover, Migration, Timing,
    VoteError, VoteRequest, Voter, VoterAction, VoterContext,
};
