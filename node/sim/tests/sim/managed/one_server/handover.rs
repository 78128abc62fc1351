//! A planned failover moves every client, with its state.

use core::time::Duration;
use std::collections::BTreeSet;

use shoal_sim::World;

use super::{Client, SYNCHRONOUS, begin_failover, cluster, encode, fail_over, roles, settle};

/// One client of each kind on one node.
struct Load {
    writer: Client,
    sent: u64,
    answered: u64,
    subscriber: Client,
    received: u64,
}

impl Load {
    /// Keeps some writes in flight, and checks that each has run once. Node 0 also publishes.
    fn step(&mut self, world: &mut World, node: usize, may_send: bool) {
        if may_send && self.sent < self.answered + 4 {
            self.sent += 1;
            let publish = if node == 0 {
                "redis.call('PUBLISH','news',n)"
            } else {
                ""
            };
            let script = format!("local\tn=redis.call('INCR','count{node}');{publish}return(n)");
            self.writer.send(world, &format!("EVAL {script} 0"));
        }
        while let Some(reply) = self.writer.poll(world) {
            self.answered += 1;
            assert_eq!(reply, self.answered.to_string());
        }
        while let Some(message) = self.subscriber.poll(world) {
            self.received += 1;
            assert_eq!(message, format!("message news {}", self.received));
        }
    }
}

fn twenty_failovers(seed: u64, lines: &str) {
    let mut world = cluster(seed, lines);
    let (hosts, world) = (world.hosts(), &mut world);
    let mut loads = Vec::from_iter(hosts.iter().map(|host| Load {
        writer: Client::connect(world, *host),
        sent: 0,
        answered: 0,
        subscriber: Client::prepare(world, *host, &["SUBSCRIBE news"]),
        received: 0,
    }));
    let mut waiters = Vec::from_iter([2, 0, 1, 1, 2, 0].map(|node| {
        let waiter = Client::connect(world, hosts[node]);
        waiter.send(world, "BLPOP jobs 0");
        world.run_for(Duration::from_millis(100)).unwrap();
        waiter
    }));
    let mut run = |world: &mut World, steps, may_send| {
        for _ in 0..steps {
            (loads.iter_mut().enumerate()).for_each(|(node, it)| it.step(world, node, may_send));
            world.run_for(Duration::from_millis(3)).unwrap();
        }
    };
    for round in 0..20 {
        let successor = roles(world)[1 + round % 2];
        run(world, 20, true);
        begin_failover(world, successor);
        for attempt in 0.. {
            assert!(attempt < 100, "round {round} has no failover");
            run(world, 50, true);
            if world.owner_of(b"any") == Some(successor) {
                break;
            }
        }
        run(world, 100, true);
        settle(world);
    }
    run(world, 300, false);
    for load in &loads {
        assert!(load.sent > 100);
        assert_eq!((load.answered, load.received), (load.sent, loads[0].sent));
    }
    Client::prepare(world, hosts[0], &["RPUSH jobs 0 1 2 3 4 5"]);
    for (index, waiter) in waiters.iter_mut().enumerate() {
        assert_eq!(waiter.next(world), format!("jobs {index}"));
    }
}

#[test]
fn twenty_failovers_lose_no_reply_message_or_place_in_a_queue() {
    twenty_failovers(1, "");
}

#[test]
fn twenty_synchronous_failovers_lose_no_reply_message_or_place_in_a_queue() {
    twenty_failovers(2, SYNCHRONOUS);
}

#[test]
fn failovers_without_a_pause_keep_subscribers_and_the_order_of_waiters() {
    for lines in ["", SYNCHRONOUS] {
        let mut world = cluster(9, lines);
        let (hosts, world) = (roles(&world), &mut world);
        let mut waiters = [2, 0, 1, 1, 2, 0].map(|node| {
            let waiter = Client::connect(world, hosts[node]);
            waiter.send(world, "BLPOP jobs 0");
            world.run_for(Duration::from_millis(100)).unwrap();
            waiter
        });
        let mut subscribers = hosts.map(|it| Client::prepare(world, it, &["SUBSCRIBE news"]));
        for successor in hosts.into_iter().cycle().skip(1).take(6) {
            for attempt in 0.. {
                assert!(attempt < 20_000, "no failover");
                if super::text(world, successor, &["ROLE"]).starts_with("master") {
                    break;
                } else if attempt % 50 == 0 {
                    world.command(successor, &["CLUSTER", "FAILOVER"]);
                }
                world.run_for(Duration::from_millis(1)).unwrap();
            }
        }
        settle(world);
        Client::prepare(
            world,
            hosts[0],
            &["RPUSH jobs 0 1 2 3 4 5", "PUBLISH news 1"],
        );
        for subscriber in &mut subscribers {
            assert_eq!(subscriber.next(world), "message news 1");
        }
        for (index, waiter) in waiters.iter_mut().enumerate() {
            assert_eq!(waiter.next(world), format!("jobs {index}"));
        }
    }
}

#[test]
fn library_can_be_called_after_a_load_that_crosses_a_failover() {
    let mut world = cluster(11, "");
    let world = &mut world;
    let entry = roles(world)[2];
    let mut client = Client::connect(world, entry);
    for round in 0..24 {
        let body = format!("redis.register_function('f',function()return({round})end)");
        let source = format!("#!lua name=library\n{body}");
        let mut load = Vec::new();
        shoal_resp::write_command(
            &mut load,
            &["FUNCTION", "LOAD", "REPLACE", &source].map(str::as_bytes),
        );
        client.expect(world, &[("MULTI", "OK"), ("ACL SETUSER app", "QUEUED")]);
        world.send(client.connection, &load);
        assert_eq!(client.next(world), "QUEUED");
        client.send(world, "EXEC");
        client.send(world, "FCALL f 0");
        world.run_for(Duration::from_millis(round)).unwrap();
        let successor = roles(world)[1];
        fail_over(world, successor);
        assert_eq!(client.next(world), "OK library");
        assert_eq!(client.next(world), round.to_string());
    }
}

#[test]
fn skipped_reply_of_a_blocked_command_stays_skipped() {
    let mut world = cluster(10, "");
    let (hosts, world) = (roles(&world), &mut world);
    let mut clients = ["BLPOP jobs 0", "WAIT 3 20000"].map(|command| {
        let client = Client::prepare(world, hosts[2], &["SET a 1"]);
        for command in ["CLIENT REPLY SKIP", command, "ECHO next"] {
            client.send(world, command);
        }
        client
    });
    fail_over(world, hosts[1]);
    Client::prepare(world, hosts[0], &["RPUSH jobs first"]);
    assert_eq!(clients.each_mut().map(|it| it.next(world)), ["next"; 2]);
}

#[test]
fn client_keeps_its_identity_transaction_and_scripts() {
    for place in 0..3 {
        let mut world = cluster(3, "");
        let (hosts, world) = (roles(&world), &mut world);
        let setup = [
            "ACL SETUSER app on >pw +@all ~*",
            "AUTH app pw",
            "CLIENT SETNAME kept",
        ];
        let mut client = Client::prepare(world, hosts[place], &setup);
        let (id, sha) = (
            client.ask(world, "CLIENT ID"),
            client.ask(world, "SCRIPT LOAD return(7)"),
        );
        client.expect(
            world,
            &[("SELECT 2", "OK"), ("MULTI", "OK"), ("INCR a", "QUEUED")],
        );
        let mut watcher = Client::prepare(world, hosts[place], &["WATCH a"]);
        let mut monitor = Client::prepare(world, hosts[place], &["MONITOR"]);
        fail_over(world, hosts[1]);
        client.expect(
            world,
            &[
                ("INCR a", "QUEUED"),
                ("EXEC", "1 2"),
                ("CLIENT ID", &id),
                ("CLIENT GETNAME", "kept"),
                ("ACL WHOAMI", "app"),
                (&format!("EVALSHA {sha} 0"), "7"),
                ("WAIT 2 0", "2"),
            ],
        );
        watcher.expect(
            world,
            &[("MULTI", "OK"), ("PING", "QUEUED"), ("EXEC", "(nil)")],
        );
        let mut lines = (0..20).map(|_| monitor.next(world));
        assert!(lines.any(|line| line.ends_with("[2 127.0.0.9:50000] \"EXEC\"")));
    }
}

#[test]
fn tracking_clients_drop_their_caches_and_go_on_tracking() {
    let mut world = cluster(4, "");
    let (hosts, world) = (roles(&world), &mut world);
    let mut pushed = Client::prepare(world, hosts[0], &["HELLO 3", "CLIENT TRACKING ON"]);
    let mut target = Client::connect(world, hosts[2]);
    let redirect = format!(
        "CLIENT TRACKING ON BCAST PREFIX a REDIRECT {}",
        target.ask(world, "CLIENT ID")
    );
    target.ask(world, "SUBSCRIBE __redis__:invalidate");
    let mut source = Client::prepare(world, hosts[1], &[&redirect]);
    fail_over(world, hosts[1]);
    assert_eq!(pushed.next(world), "invalidate (nil)");
    assert_eq!(target.next(world), "message __redis__:invalidate (nil)");
    pushed.expect(world, &[("GET a", "(nil)")]);
    source.expect(world, &[("SET a 1", "OK")]);
    assert_eq!(pushed.next(world), "invalidate a");
    assert_eq!(target.next(world), "message __redis__:invalidate a");
}

#[test]
fn blocked_commands_keep_their_timeouts_and_stream_positions() {
    let mut world = cluster(5, "");
    let (hosts, world) = (roles(&world), &mut world);
    let mut reader = Client::prepare(world, hosts[2], &["XADD log 1-1 old 1"]);
    let [mut popper, mut waiter] = [0, 2].map(|it| Client::prepare(world, hosts[it], &["SET a 1"]));
    let start = world.elapsed();
    reader.send(world, "XREAD BLOCK 0 STREAMS log $");
    popper.send(world, "BLPOP none 20");
    waiter.send(world, "WAIT 3 20000");
    fail_over(world, hosts[1]);
    Client::prepare(world, hosts[0], &["XADD log 2-2 new 1"]);
    assert_eq!(reader.next(world), "log 2-2 new 1");
    assert_eq!([popper.next(world), waiter.next(world)], ["(nil)", "2"]);
    assert_eq!((world.elapsed() - start).as_secs(), 20);
}

#[test]
fn request_with_large_arguments_continues_after_any_part_of_it() {
    const LEN: usize = 1_200_000;
    let mut world = cluster(6, "");
    let world = &mut world;
    let [a, b] = ["a", "b"].map(|it| it.repeat(LEN));
    let request = encode(&format!("MSET one {a} two {b} three {a}"));
    for (round, cut) in [LEN / 2, LEN + 5000, request.len() - 1]
        .into_iter()
        .enumerate()
    {
        let hosts = roles(world);
        let mut clients = hosts.map(|host| Client::prepare(world, host, &["FLUSHALL"]));
        for piece in request[..cut].chunks(50_000) {
            clients
                .iter()
                .for_each(|it| world.send(it.connection, piece));
            world.run_for(Duration::from_millis(50)).unwrap();
        }
        fail_over(world, hosts[1 + round % 2]);
        for client in &mut clients {
            world.send(client.connection, &request[cut..]);
            assert_eq!(client.next(world), "OK");
            assert!(client.ask(world, "MGET one two three") == format!("{a} {b} {a}"));
        }
    }
}

#[test]
fn scan_across_a_failover_omits_nothing() {
    let mut world = cluster(7, "");
    let (hosts, world) = (roles(&world), &mut world);
    let fill = "EVAL for\ti=1,2000\tdo\tredis.call('SET','key'..i,1)end 0";
    let mut client = Client::prepare(world, hosts[2], &[fill]);
    let (mut cursor, mut keys) = (0_u64, BTreeSet::new());
    for step in 0.. {
        let reply = client.ask(world, &format!("SCAN {cursor} COUNT 100"));
        let mut words = reply.split_whitespace().map(String::from);
        cursor = words.next().unwrap().parse().unwrap();
        keys.extend(words);
        assert!(cursor < 1 << 53 && step < 100);
        match step {
            _ if cursor == 0 => break,
            8 => fail_over(world, hosts[1]),
            _ => {}
        }
    }
    assert_eq!(keys.len(), 2000);
}
