//! Failover for a service that is not Redis, in virtual time. Three primaries each run a counter.
//! A standby copies the counter of the first primary, and continues it after that primary crashes.
#![allow(clippy::print_stdout, reason = "a program that prints")]

use std::time::Duration;

use shoal_coordinator::{Command, DataStatus, Input, MemberEvent, Output, PrimaryLink};
use shoal_simbus::{Event, HostId, SimCluster};
use shoal_slots::{ClusterState, Instant, ReplOffset, Slot, SlotSet};

const TICK: Duration = Duration::from_millis(100);

/// The service's state on one node. The counter doubles as the replication offset.
#[derive(Clone, Copy)]
struct Service {
    counter: u64,
    source: Option<HostId>,
    link: PrimaryLink,
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut cluster = SimCluster::new(7);
    let hosts @ [first, .., standby] = [(); 4].map(|()| cluster.add(Duration::from_secs(2)));
    let slots: Vec<Slot> = Slot::all().collect();
    for (host, share) in hosts.into_iter().zip(slots.chunks(slots.len().div_ceil(3))) {
        cluster.execute(host, Command::AddSlots(share))?;
        cluster.meet(host, standby)?;
    }
    let mut services = hosts.map(|_| Service {
        counter: 0,
        source: None,
        link: PrimaryLink::Never,
    });
    for tick in 1..=150 {
        while let Some((host, event)) = cluster.poll(Instant::ORIGIN + TICK * tick) {
            let service = &mut services[host.0 as usize];
            match event {
                Event::Member(MemberEvent::Added(id)) if host == standby => {
                    println!("tick {tick}: {id} joined");
                    if id == cluster.id(first) {
                        let (node, has_keys) = (id.as_str(), false);
                        cluster.execute(host, Command::Replicate { node, has_keys })?;
                    }
                }
                Event::Output(Output::Replicate { host: ip, .. }) => {
                    service.source = HostId::from_ip(&ip);
                }
                Event::Output(Output::StopReplicating) => {
                    println!("tick {tick}: {host} takes over at {}", service.counter);
                    service.source = None;
                }
                Event::Output(Output::NameSlots) => {
                    cluster.handle(host, Input::Loaded(&SlotSet::new()));
                }
                _ => {}
            }
        }
        if tick == 80 {
            println!("tick {tick}: {first} crashes at {}", services[0].counter);
            cluster.crash(first);
        }
        for host in hosts {
            if cluster.is_running(host) {
                services[host.0 as usize] = work(&mut cluster, host, &services);
            }
        }
    }
    println!("{standby} has counted to {}", services[3].counter);
    Ok(())
}

/// Runs the service on `host` for one tick, and reports its progress to the coordinator.
fn work(cluster: &mut SimCluster, host: HostId, services: &[Service]) -> Service {
    let (mut service, now) = (services[host.0 as usize], cluster.now());
    let view = cluster.coordinator(host).gossip();
    if view.state() == ClusterState::Ok && view.slot_count_of(&view.my_id()) > 0 {
        service.counter += 1;
    } else if let Some(source) = service.source.filter(|it| cluster.is_running(*it)) {
        service.counter = services[source.0 as usize].counter;
        service.link = PrimaryLink::Up { last_io: now };
    }
    let status = DataStatus {
        primary: service.source.map(|source| cluster.id(source)),
        offset: ReplOffset(service.counter),
        link: service.link,
    };
    cluster.handle(host, Input::Data(status));
    cluster.handle(host, Input::DataTurned(now));
    service
}
