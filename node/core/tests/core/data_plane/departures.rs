//! The complete requests of a closed client outlast every wait that Redis does not have.

use shoal_core::{ClientId, MemoryDisk};

use crate::support::{Rig, bulk, encode};

const OK: &str = "+OK\r\n";

/// Closes several clients during a wait of writes, which `end` ends.
fn close_during_wait(mut rig: Rig, end: impl FnOnce(&mut Rig, ClientId)) {
    let [probe, half, closed, popper] = [(); 4].map(|()| rig.client());
    let clients = rig.stat(probe, "connected_clients");
    rig.ask_all(half, &["INCR h", "MULTI", "INCR h", "EXEC"]);
    rig.ask_all(
        closed,
        &["RPUSH list a", "RESET", "INCR c", "BLPOP none 0", "INCR c"],
    );
    rig.block(popper, "BLPOP list 0");
    rig.plane.handle_end_of_input(rig.now, half);
    rig.disconnect(closed);
    rig.disconnect(popper);
    rig.drain();
    assert!(rig.plane.has_delayed_requests(half) && rig.closed.is_empty());
    rig.expect_output(half, "");
    rig.expect(probe, "EXISTS h c list", ":0\r\n");
    rig.expect(probe, "CLIENT PROXY PAUSED", ":0\r\n");
    end(&mut rig, probe);
    rig.advance_ms(100);
    rig.expect_output(half, ":1\r\n+OK\r\n+QUEUED\r\n*1\r\n:2\r\n");
    assert_eq!(Vec::from_iter(&rig.closed), [&half]);
    rig.disconnect(half);
    rig.expect(probe, "GET c", &bulk(1));
    rig.expect(probe, "LLEN list", ":1\r\n");
    assert_eq!(rig.stat(probe, "connected_clients"), clients - 3);
}

/// Returns a node that may acknowledge no further write, because an fsync is overdue.
fn with_late_fsync(text: &str) -> (Rig, ClientId) {
    let text = format!("appendonly yes\nappendfsync everysec\n{text}");
    let (mut rig, [probe]) = Rig::boot(&text, MemoryDisk::default()).with_clients();
    rig.disk_stalls = true;
    rig.expect(probe, "SET first 1", OK);
    rig.advance_ms(3000);
    assert_eq!(rig.info(probe, "paused_reason"), "aof_backlog");
    (rig, probe)
}

fn send_and_close(rig: &mut Rig, commands: &[&str]) {
    let client = rig.client();
    rig.write(
        client,
        &Vec::from_iter(commands.iter().flat_map(|it| encode(it))),
    );
    rig.disconnect(client);
    rig.drain();
}

#[test]
fn writes_of_closed_clients_stay_behind_a_late_fsync_and_then_run() {
    close_during_wait(with_late_fsync("").0, |rig, _| rig.resume_disk());
}

#[test]
fn writes_of_closed_clients_outlast_a_slowdown() {
    let mut rig = Rig::standalone("maxmemory-rss 20mb\n");
    super::budget::slow_writes(&mut rig);
    close_during_wait(rig, |rig, probe| {
        rig.expect(probe, "CONFIG SET maxmemory-rss 0", OK)
    });
}

#[test]
fn writes_of_closed_clients_outlast_a_snapshot() {
    let (mut rig, [probe]) = Rig::boot("", MemoryDisk::default()).with_clients();
    let fields = String::from_iter((0..40_000).map(|it| format!(" {it} {it:0100}")));
    rig.ask(probe, &format!("HSET large{fields}"));
    rig.disk_stalls = true;
    send_and_close(&mut rig, &["SAVE", "INCR n"]);
    send_and_close(&mut rig, &["HSET large a 1", "INCR n"]);
    rig.expect(probe, "EXISTS n", ":0\r\n");
    rig.resume_disk();
    rig.advance_ms(1000);
    rig.expect(probe, "GET n", &bulk(2));
}

#[test]
fn write_of_a_closed_client_is_canceled_by_a_pause_or_a_kill() {
    let (mut rig, probe) = with_late_fsync("");
    send_and_close(&mut rig, &["INCR n"]);
    rig.expect(probe, "CLIENT KILL TYPE normal", ":1\r\n");
    rig.expect(probe, "CLIENT PAUSE 100 WRITE", OK);
    rig.expect(probe, "CLIENT PROXY PAUSED", ":1\r\n");
    send_and_close(&mut rig, &["INCR n"]);
    assert_eq!(rig.stat(probe, "connected_clients"), 1);
    rig.resume_disk();
    rig.advance_ms(200);
    rig.expect(probe, "EXISTS n", ":0\r\n");
}

#[test]
fn closed_clients_leave_half_of_the_free_connections() {
    let (mut rig, probe) = with_late_fsync("maxclients 21\n");
    (0..50).for_each(|_| send_and_close(&mut rig, &["INCR n"]));
    assert!(rig.logged("Dropping the waiting commands of a closed client"));
    rig.resume_disk();
    rig.expect(probe, "GET n", &bulk(10));
}

/// Returns a node whose replies wait for an fsync that does not end.
fn with_stalled_fsync(text: &str) -> Rig {
    let text = format!("appendonly yes\nappendfsync always\n{text}");
    let mut rig = Rig::boot(&text, MemoryDisk::default());
    rig.disk_stalls = true;
    rig
}

/// Sends `commands` and ends the input. Returns the client if the driver must keep its connection.
fn send_and_half_close(rig: &mut Rig, commands: &[&str]) -> Option<ClientId> {
    let client = rig.client();
    rig.ask_all(client, commands);
    rig.plane.handle_end_of_input(rig.now, client);
    rig.drain();
    if rig.plane.has_delayed_requests(client) {
        return Some(client);
    }
    rig.disconnect(client);
    None
}

#[test]
fn half_closed_client_gets_the_replies_that_wait_for_an_fsync() {
    for (commands, replies) in [
        (&["INCR n"][..], ":1\r\n"),
        (&["INCR n", "QUIT"], ":1\r\n+OK\r\n"),
        (&["INCR n", "BLPOP list 0", "INCR n"], ":1\r\n"),
    ] {
        let mut rig = with_stalled_fsync("");
        let client = send_and_half_close(&mut rig, commands).unwrap();
        let pusher = rig.client();
        rig.ask(pusher, "RPUSH list a");
        rig.expect_output(client, "");
        assert!(rig.closed.is_empty());
        rig.resume_disk();
        rig.advance_ms(100);
        rig.expect_output(client, replies);
        assert_eq!(Vec::from_iter(&rig.closed), [&client]);
        rig.expect_output(pusher, ":1\r\n");
        rig.expect(pusher, "LLEN list", ":1\r\n");
    }
}

#[test]
fn half_closed_clients_that_wait_for_an_fsync_leave_half_of_the_free_connections() {
    let mut rig = with_stalled_fsync("maxclients 21\n");
    let kept = (0..50).filter_map(|_| send_and_half_close(&mut rig, &["INCR n"]));
    assert_eq!(kept.count(), 11);
    assert!(rig.logged("Dropping the waiting replies of a closed client"));
}

#[test]
fn half_closed_client_that_waits_for_its_replies_can_be_killed() {
    let mut rig = with_stalled_fsync("");
    let client = send_and_half_close(&mut rig, &["INCR n"]).unwrap();
    let killer = rig.client();
    rig.ask(killer, "CLIENT KILL TYPE normal");
    assert!(rig.closed.contains(&client));
}
