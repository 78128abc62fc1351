//! Checks the simulated cluster, and the inputs that the coordinator needs from a service.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test may fail")]

mod voters;

use std::time::Duration;

use shoal_coordinator::{
    Command, DataStatus, Input, ManualKind, MemberEvent, Notice, Output, PrimaryLink,
};
use shoal_simbus::{Event, HostId, SimCluster};
use shoal_slots::{ReplOffset, Role, Slot, SlotSet};

const HOSTS: [HostId; 4] = [HostId(0), HostId(1), HostId(2), HostId(3)];
const PRIMARY: HostId = HostId(0);
const OTHER: HostId = HostId(1);
const STANDBY: HostId = HostId(3);

/// Three primaries and a standby, with a service that can omit some of its reports.
struct Service {
    cluster: SimCluster,
    events: Vec<(HostId, Event)>,
    synced: bool,
    hung: Option<HostId>,
    pauses: bool,
}

impl Service {
    fn start(seed: u64, synced: bool) -> Self {
        let mut cluster = SimCluster::new(seed);
        assert_eq!(HOSTS.map(|_| cluster.add(Duration::from_secs(2))), HOSTS);
        let slots: Vec<Slot> = Slot::all().collect();
        for (host, share) in HOSTS.into_iter().zip(slots.chunks(5462)) {
            cluster.execute(host, Command::AddSlots(share)).unwrap();
            cluster.meet(host, STANDBY).unwrap();
        }
        let mut service = Self {
            cluster,
            events: Vec::new(),
            synced,
            hung: None,
            pauses: true,
        };
        service.run_for(5);
        let primary = service.cluster.id(PRIMARY);
        let (node, has_keys) = (primary.as_str(), false);
        service.execute(STANDBY, Command::Replicate { node, has_keys });
        service
    }

    fn execute(&mut self, host: HostId, command: Command<'_>) {
        self.cluster.execute(host, command).unwrap();
        self.run_for(10);
    }

    fn run_for(&mut self, secs: u32) {
        for _ in 0..10 * secs {
            let now = self.cluster.now();
            for host in HOSTS.into_iter().filter(|host| self.hung != Some(*host)) {
                self.cluster.handle(host, Input::DataTurned(now));
            }
            if self.synced {
                let status = DataStatus {
                    primary: Some(self.cluster.id(PRIMARY)),
                    offset: ReplOffset(0),
                    link: PrimaryLink::Up { last_io: now },
                };
                self.cluster.handle(STANDBY, Input::Data(status));
            }
            while let Some((host, event)) = self.cluster.poll(now + Duration::from_millis(100)) {
                if self.pauses && matches!(event, Event::Output(Output::PauseWrites { .. })) {
                    self.cluster
                        .handle(host, Input::WritesPaused(ReplOffset(0)));
                }
                self.events.push((host, event));
            }
        }
    }

    fn role(&self, host: HostId) -> Role {
        self.cluster.coordinator(host).gossip().my_role()
    }

    fn count(&self, host: HostId, event: MemberEvent) -> usize {
        let wanted = (host, Event::Member(event));
        self.events.iter().filter(|it| **it == wanted).count()
    }

    fn has_notice(&self, wanted: fn(&Notice) -> bool) -> bool {
        let mut events = self.events.iter();
        events.any(|(_, event)| matches!(event, Event::Output(Output::Notice(it)) if wanted(it)))
    }
}

#[test]
fn standby_replaces_crashed_primary_which_restarts_as_its_replica() {
    for seed in 0..10 {
        let mut service = Service::start(seed, true);
        let id = service.cluster.id(PRIMARY);
        service.cluster.crash(PRIMARY);
        service.run_for(10);
        assert_eq!(service.role(STANDBY), Role::Primary, "seed {seed}");
        service.cluster.restart(PRIMARY).unwrap();
        service.run_for(10);
        assert_eq!(service.cluster.id(PRIMARY), id);
        assert_eq!(service.role(PRIMARY), Role::Replica, "seed {seed}");
    }
}

#[test]
fn member_events_report_join_failure_recovery_role_and_removal() {
    let mut service = Service::start(1, true);
    let id = service.cluster.id(STANDBY);
    service.cluster.network_mut().isolate(STANDBY, HOSTS);
    service.run_for(10);
    service.cluster.network_mut().heal();
    service.run_for(10);
    service.execute(OTHER, Command::Forget(id.as_str()));
    for event in [
        MemberEvent::Added(id),
        MemberEvent::RoleChanged(id),
        MemberEvent::Failed(id),
        MemberEvent::Recovered(id),
        MemberEvent::Removed(id),
    ] {
        assert_eq!(service.count(OTHER, event), 1, "{event:?}");
    }
}

#[test]
fn primary_without_data_turned_is_failed_over() {
    let mut service = Service::start(1, true);
    service.hung = Some(PRIMARY);
    service.run_for(10);
    assert_eq!(service.role(STANDBY), Role::Primary);
}

#[test]
fn standby_that_never_reported_its_link_up_does_not_run_for_election() {
    let mut service = Service::start(1, false);
    service.cluster.crash(PRIMARY);
    service.run_for(20);
    assert_eq!(service.role(STANDBY), Role::Replica);
    assert!(service.has_notice(|it| matches!(it, Notice::CannotStand(_))));
}

#[test]
fn manual_failover_completes_only_if_pause_writes_is_answered() {
    for (pauses, role) in [(true, Role::Primary), (false, Role::Replica)] {
        let mut service = Service::start(1, true);
        service.pauses = pauses;
        service.execute(STANDBY, Command::Failover(ManualKind::Plain));
        assert_eq!(service.role(STANDBY), role);
        assert!(pauses || service.has_notice(|it| *it == Notice::ManualTimedOut));
    }
}

#[test]
fn slot_lost_during_loading_is_dropped_after_loading_and_not_marked_importing() {
    let mut service = Service::start(1, true);
    let set = |text: &str| text.parse::<SlotSet>().unwrap();
    let (lost, foreign) = (set("7"), set("16000"));
    let (slots, source) = (&lost, service.cluster.id(PRIMARY));
    service.cluster.handle(PRIMARY, Input::Loading);
    for command in [
        Command::BeginImport { slots, source },
        Command::TakeImport { slots, source },
    ] {
        service.cluster.execute(OTHER, command).unwrap();
    }
    service.run_for(1);
    service.events.clear();
    let loaded = lost.union(&foreign);
    service.cluster.handle(PRIMARY, Input::Loaded(&loaded));
    service.run_for(1);
    let gossip = service.cluster.coordinator(PRIMARY).gossip();
    let importing: SlotSet = gossip.importing().map(|(slot, _)| slot).collect();
    assert_eq!(importing, foreign);
    let dropped = Event::Output(Output::DropSlots(Box::new(lost)));
    assert!(service.events.contains(&(PRIMARY, dropped)));
}

#[test]
fn same_seed_produces_the_same_events() {
    let events = |seed| Service::start(seed, true).events;
    assert_eq!(events(1), events(1));
    assert_ne!(events(1), events(2));
}
