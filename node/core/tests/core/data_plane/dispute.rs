//! A replica restarts with data that has differed from its primary's, and needs a full resync.

use shoal_core::{DataPlane, DiskAnswer, DiskOperation, DiskRequest};

use crate::support::files::io_error;
use crate::support::net::Net;
use crate::support::{Rig, config};

/// Restarts the replica, and returns its request to list `dir`, which is not executed.
fn restart_disputed() -> (Net, DiskRequest) {
    let mut old = Net::replicated("enable-debug-command yes");
    old.expect(0, "SET key right", "+OK\r\n");
    old.ask(1, "SAVE");
    old.advance_ms(100);
    let mut replica = Rig::standalone("");
    replica.disk = old.rigs.pop().expect("the replica").disk;
    replica.disk.put("dump.rdb.disputed", b"");
    let config = config("port 7001\nreplicaof 127.0.0.1 7000");
    replica.plane = DataPlane::from_disk(config, 2, replica.now);
    replica.disk_stalls = true;
    let listing = loop {
        replica.advance_ms(1);
        let next = replica.disk_queue.front().map(|request| &request.operation);
        if matches!(next, Some(DiskOperation::List { .. })) {
            break replica.disk_queue.pop_front().expect("the listing");
        }
        replica.disk_step();
    };
    replica.resume_disk();
    old.ask_locally(0, "CLIENT KILL TYPE replica");
    old.ask_locally(0, "DEBUG CHANGE-REPL-ID");
    let net = Net::new(vec![old.rigs.remove(0), replica]);
    (net, listing)
}

#[test]
fn late_or_failed_listing_of_dir_keeps_the_dispute() {
    for fails in [false, true] {
        let (mut net, listing) = restart_disputed();
        net.advance_ms(2000);
        assert_eq!(net.info(1, "master_link_status"), "down");
        let replica = &mut net.rigs[1];
        let answer = DiskAnswer {
            ticket: listing.ticket,
            result: match fails {
                true => Err(io_error()),
                false => replica.disk.execute(listing.operation),
            },
            took: replica.disk_latency,
        };
        replica.plane.handle_disk_result(replica.now, answer);
        net.advance_ms(2000);
        assert_eq!(net.info(1, "master_link_status"), "up");
        assert_eq!(net.info(1, "set_aside_files"), "1");
    }
}
