//! Drills in which a proxy must hide a change of the cluster, or report it.

use core::cell::RefCell;
use core::time::Duration;
use std::rc::Rc;

use bytes::BytesMut;
use shoal_proxy::{Address, Config};
use shoal_resp::{Decoder, Limits};
use shoal_simworld::{CLIENT_PORT, SimError};
use shoal_slots::SlotSet;

use super::shard::{Performed, SHORT_STALL, Shard, check_reply, stall, text};
use super::slots::await_sole_owner;
use crate::harness::cluster::FAILOVER_MARGIN;
use crate::harness::run::Run;
use crate::proxy::{Pipe, ProxyHost};

/// The reply that stands for the end of a connection.
const CLOSED: &str = "closed";
const SCRIPT: &str = "return(redis.call('INCR',KEYS[1]))";

/// A proxy on a machine of its own.
struct Endpoint(ProxyHost);

type Client = Rc<RefCell<Pipe>>;

/// `WAIT` does not confirm a write whose connection to the node is lost.
pub(super) fn lose_unconfirmed_link(run: &mut Run, shard: &Shard) -> Performed {
    let mut proxy = Endpoint::start(run, shard)?;
    let client = proxy.connect()?;
    stall(&mut run.cluster, &shard.replicas);
    proxy.check_reply(
        run,
        &client,
        &format!("SET {} 1", shard.key("unconfirmed")),
        "OK",
    )?;
    run.cluster.send(shard.primary, "CLIENT KILL TYPE normal");
    proxy.advance(run, SHORT_STALL)?;
    proxy.check_reply(run, &client, "WAIT 1 20", "0")?;
    proxy.stop(run)
}

/// A slot moves while a command for all shards has reached only one end of the migration.
pub(super) fn migrate_behind_proxy(run: &mut Run, shard: &Shard) -> Performed {
    let target = shard.migration_target(run);
    change_owner(run, shard, |run, proxy| {
        let (client, marker) = (proxy.connect()?, shard.key("marker"));
        proxy.check_reply(run, &client, &format!("KEYS {marker}"), &marker)?;
        let late = run.draw.pick(&[shard.primary, target]);
        run.cluster.world.network_mut().cut(proxy.0.host, late);
        send(&client, &format!("KEYS {marker}"));
        proxy.advance(run, SHORT_STALL)?;
        run.cluster
            .migrate(shard.primary, target, &SlotSet::from_iter([shard.slot]));
        await_sole_owner(run, shard.slot, target)?;
        run.cluster.world.network_mut().heal();
        let keys = proxy.receive(run, &client)?;
        ensure!(keys == marker, "KEYS returns {keys:?} across a migration");
        Ok(())
    })
}

/// A flush covers all shards, but only with the client's own permissions.
pub(super) fn flush_behind_proxy(run: &mut Run, shard: &Shard) -> Performed {
    let mut proxy = Endpoint::start(run, shard)?;
    let (admin, guest) = (proxy.connect()?, proxy.connect()?);
    for host in run.cluster.hosts() {
        check_reply(
            &mut run.cluster,
            host,
            "ACL SETUSER guest on nopass ~*marker* +@read +@connection",
            "OK",
        )?;
    }
    let read = format!("GET {}", shard.key("marker"));
    proxy.check_reply(run, &admin, &read, "1")?;
    for (command, reply) in [("AUTH guest any", "OK"), ("READONLY", "OK"), (&read, "1")] {
        proxy.check_reply(run, &guest, command, reply)?;
    }
    for command in ["FLUSHALL", &format!("M{read} x y z")] {
        let refusal = proxy.call(run, &guest, command)?;
        ensure!(
            refusal.starts_with("NOPERM"),
            "{command} without permission gets {refusal}"
        );
    }
    run.cluster.ledger.release(!0);
    proxy.check_reply(run, &admin, "FLUSHALL", "OK")?;
    let world = &run.cluster.world;
    let has_keys = |host| {
        world
            .data(host)
            .is_some_and(|it| it.keyspace().total_keys() > 0)
    };
    let missed = world
        .running_hosts()
        .find(|it| world.owns_slots(*it) && has_keys(*it));
    ensure!(missed.is_none(), "a flush has missed {missed:?}");
    proxy.stop(run)
}

/// Checks the state that clients have from before `change`, which gives the slot another primary.
fn change_owner(
    run: &mut Run,
    shard: &Shard,
    change: impl FnOnce(&mut Run, &mut Endpoint) -> Performed,
) -> Performed {
    let (mut proxy, key) = (Endpoint::start(run, shard)?, shard.key("proxied"));
    let [writer, watcher, tracker, subscriber] = [
        proxy.connect()?,
        proxy.connect()?,
        proxy.connect()?,
        proxy.connect()?,
    ];
    proxy.check_reply(run, &writer, &format!("SET {key} 0"), "OK")?;
    proxy.check_reply(run, &writer, &format!("EVAL {SCRIPT} 1 {key}"), "1")?;
    let sha = proxy.call(run, &writer, &format!("SCRIPT LOAD {SCRIPT}"))?;
    proxy.check_reply(run, &watcher, &format!("WATCH {key}"), "OK")?;
    proxy.call(run, &subscriber, &format!("SSUBSCRIBE {key}"))?;
    for command in ["HELLO 3", "CLIENT TRACKING ON", &format!("GET {key}")] {
        proxy.call(run, &tracker, command)?;
    }
    proxy.advance(run, SHORT_STALL)?;

    change(run, &mut proxy)?;

    // The script is refused at first, and the next write must not overtake it.
    run.cluster.send_all(&run.cluster.hosts(), "SCRIPT FLUSH");
    send(&writer, &format!("EVALSHA {sha} 1 {key}"));
    proxy.check_reply(run, &writer, &format!("INCR {key}"), "2")?;
    proxy.receive(run, &writer)?;
    proxy.call(run, &writer, &format!("SPUBLISH {key} news"))?;
    for (command, reply) in [
        ("MULTI", "OK"),
        (&format!("SET {key} 0"), "QUEUED"),
        ("EXEC", "nil"),
    ] {
        proxy.check_reply(run, &watcher, command, reply)?;
    }
    for (client, kind) in [(tracker, "invalidate"), (subscriber, "smessage")] {
        let push = proxy.receive(run, &client)?;
        ensure!(
            push.starts_with(kind) || push == CLOSED,
            "a client gets {push}, and not {kind}"
        );
    }
    proxy.stop(run)
}

fn send(client: &Client, command: &str) {
    let args = Vec::from_iter(command.split(' ').map(str::as_bytes));
    shoal_resp::write_command(&mut client.borrow_mut().requests, &args);
}

impl Endpoint {
    fn start(run: &mut Run, shard: &Shard) -> Result<Self, SimError> {
        let mut config = Config::new(Address::new(shard.primary.to_string(), CLIENT_PORT));
        config.splits_commands = true;
        let mut proxy = Self(ProxyHost::new(&mut run.cluster.world, config, false));
        proxy.advance(run, SHORT_STALL).map(|()| proxy)
    }

    fn connect(&mut self) -> Result<Client, SimError> {
        self.0.connect().ok_or(SimError::TimedOut)
    }

    fn advance(&mut self, run: &mut Run, time: Duration) -> Performed {
        let end = run.cluster.world.now() + time;
        while run.cluster.world.now() < end {
            self.0.step(&mut run.cluster.world, &mut run.draw)?;
            run.cluster.run_for(Duration::from_millis(4))?;
        }
        Ok(())
    }

    fn receive(&mut self, run: &mut Run, client: &Client) -> Result<String, SimError> {
        let deadline = run.cluster.world.now() + FAILOVER_MARGIN * 4;
        let (mut decoder, mut input) = (Decoder::new(Limits::default()), BytesMut::new());
        loop {
            self.advance(run, Duration::from_millis(1))?;
            let mut pipe = client.borrow_mut();
            input.extend(pipe.replies.drain(..));
            if let Ok(Some(reply)) = decoder.decode(&mut input) {
                pipe.replies = input.into();
                return Ok(text(&reply));
            } else if pipe.is_closed {
                return Ok(CLOSED.into());
            }
            ensure!(
                run.cluster.world.now() < deadline,
                "a client of the proxy receives nothing"
            );
        }
    }

    fn call(&mut self, run: &mut Run, client: &Client, command: &str) -> Result<String, SimError> {
        send(client, command);
        self.receive(run, client)
    }

    fn check_reply(
        &mut self,
        run: &mut Run,
        client: &Client,
        command: &str,
        expected: &str,
    ) -> Performed {
        let reply = self.call(run, client, command)?;
        ensure!(
            reply == expected,
            "the proxy answers {command} with {reply}, and not {expected}"
        );
        Ok(())
    }

    fn stop(mut self, run: &mut Run) -> Performed {
        self.0.kill(&mut run.cluster.world);
        Ok(())
    }
}
