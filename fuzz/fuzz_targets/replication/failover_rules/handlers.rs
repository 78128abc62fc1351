//! `dispatch` calls the handler's method for an action, with that action's fields.

use shoal_replication::{ElectionAction, ElectionHandler, ManualAction, ManualEnd, ManualHandler};
use shoal_slots::{Epoch, Instant, NodeId};

/// A handler that rebuilds the action.
struct Echo<T>(Option<T>);

pub fn dispatched_election(action: ElectionAction) -> ElectionAction {
    let mut echo = Echo(None);
    action.dispatch(&mut echo);
    echo.0.unwrap()
}

pub fn dispatched_manual(action: ManualAction) -> ManualAction {
    let mut echo = Echo(None);
    action.dispatch(&mut echo);
    echo.0.unwrap()
}

impl ElectionHandler for Echo<ElectionAction> {
    fn announce_offset(&mut self) {
        self.0 = Some(ElectionAction::AnnounceOffset);
    }

    fn announce_failure(&mut self, primary: NodeId) {
        self.0 = Some(ElectionAction::AnnounceFailure { primary });
    }

    fn request_votes(&mut self, epoch: Epoch, force: bool) {
        self.0 = Some(ElectionAction::RequestVotes { epoch, force });
    }

    fn repeat_request(&mut self, epoch: Epoch, force: bool) {
        self.0 = Some(ElectionAction::RepeatRequest { epoch, force });
    }

    fn won(&mut self, epoch: Epoch) {
        self.0 = Some(ElectionAction::Won { epoch });
    }
}

impl ManualHandler for Echo<ManualAction> {
    fn send_mfstart(&mut self, to: NodeId) {
        self.0 = Some(ManualAction::SendMfStart { to });
    }

    fn start_election(&mut self) {
        self.0 = Some(ManualAction::StartElection);
    }

    fn take_over_without_votes(&mut self) {
        self.0 = Some(ManualAction::TakeOver);
    }

    fn pause_writes(&mut self, until: Instant) {
        self.0 = Some(ManualAction::PauseWrites { until });
    }

    fn ping_replica(&mut self, to: NodeId) {
        self.0 = Some(ManualAction::PingReplica { to });
    }

    fn resume_writes(&mut self) {
        self.0 = Some(ManualAction::ResumeWrites);
    }

    fn ended(&mut self, how: ManualEnd) {
        self.0 = Some(ManualAction::Ended(how));
    }
}
