//! Change capture of slot migrations between real primaries.

use std::collections::BTreeSet;
use std::path::Path;

use shoal_capture::{Bytes, Change, Config, Slot};

use super::{Follower, start_with};
use crate::harness::{REDIS_8_8, Server, shoal, valkey, wait_for_long, words};

/// The slot of the keys with the hash tag `b`.
const SLOT: &str = "3300";

/// A consumer that tracks the names of a shard's keys by the transactions alone.
struct Consumer {
    follower: Follower,
    keys: BTreeSet<Bytes>,
    /// The names of the events so far.
    events: Vec<String>,
}

impl Consumer {
    fn start(server: &Server) -> Self {
        let mut follower = Follower::new(server, Config::default(), None);
        let changes = follower.snapshot().0;
        let (keys, events) = Default::default();
        let mut consumer = Self {
            follower,
            keys,
            events,
        };
        changes.into_iter().for_each(|it| consumer.apply(it));
        consumer
    }

    fn apply(&mut self, change: Change) {
        match change {
            Change::Key { key, .. } => drop(self.keys.insert(key)),
            Change::Transaction { commands, .. } => {
                for args in commands.into_iter().map(|command| command.args) {
                    match &args[0].to_ascii_uppercase()[..] {
                        b"SET" | b"MSET" => drop(self.keys.insert(args[1].clone())),
                        b"DEL" | b"UNLINK" => self.keys.retain(|key| !args[1..].contains(key)),
                        b"TRIMSLOTS" => {
                            assert_eq!(args[2..], ["1", SLOT, SLOT]);
                            self.keys
                                .retain(|key| Slot::of_key(key).to_string() != SLOT);
                        }
                        b"FUNCTION" => assert_eq!(args[1], "RESTORE"),
                        _ => panic!("not a write: {args:?}"),
                    }
                }
            }
            Change::Migration { event, .. } => {
                let text = format!("{event:?}");
                self.events
                    .extend(text.split(' ').next().map(str::to_owned));
            }
            _ => {}
        }
    }

    /// Consumes changes until the shard has `keys` keys, and `event` has arrived.
    fn wait_for(&mut self, keys: usize, event: Option<&str>) {
        wait_for_long(&format!("{keys} keys and {event:?}"), || {
            while let Some(change) = self.follower.poll().unwrap() {
                self.apply(change);
            }
            let has_event = event.is_none_or(|event| self.events.iter().any(|it| it == event));
            self.keys.len() == keys && has_event
        });
    }
}

#[derive(Clone, Copy, Eq, PartialEq)]
enum Product {
    Shoal,
    Valkey,
    Redis,
}

/// Two primaries, of which the first owns [`SLOT`].
struct Pair {
    product: Product,
    source: Server,
    target: Server,
}

impl Pair {
    fn start(program: &Path, product: Product) -> Self {
        let options = words("--cluster-enabled yes --cluster-node-timeout 60000");
        let [source, target] = [(); 2].map(|()| start_with(program, &options));
        for (node, epoch, first, last) in
            [(&source, "1", "0", "8191"), (&target, "2", "8192", "16383")]
        {
            node.client().ok(&["CLUSTER", "SET-CONFIG-EPOCH", epoch]);
            node.client().ok(&["CLUSTER", "ADDSLOTSRANGE", first, last]);
        }
        source
            .client()
            .ok(&["CLUSTER", "MEET", "127.0.0.1", &target.port.to_string()]);
        for node in [&source, &target] {
            let info = || node.client().text(&["CLUSTER", "INFO"]);
            wait_for_long("the cluster", || info().contains("cluster_state:ok"));
        }
        Self {
            product,
            source,
            target,
        }
    }

    /// Sets whether migrations stop after they have copied the keys.
    fn hold(&self, is_held: bool) {
        self.source.client().ok(&match (self.product, is_held) {
            (Product::Redis, true) => {
                words("DEBUG ASM-FAILPOINT migrate-main-channel handoff-prep")
            }
            (Product::Redis, false) => vec!["DEBUG", "ASM-FAILPOINT", "", ""],
            (_, true) => words("DEBUG SLOTMIGRATION PREVENT-PAUSE 1"),
            (_, false) => words("DEBUG SLOTMIGRATION PREVENT-PAUSE 0"),
        });
    }

    fn migrate(&self) {
        let (mut source, mut target) = (self.source.client(), self.target.client());
        let id = target.text(&["CLUSTER", "MYID"]);
        // The nodes refuse until both have ended the previous migration.
        wait_for_long("the migration to start", || {
            let reply = match self.product {
                Product::Redis => target.ask(&["CLUSTER", "MIGRATION", "IMPORT", SLOT, SLOT]),
                _ => source.ask(&[
                    "CLUSTER",
                    "MIGRATESLOTS",
                    "SLOTSRANGE",
                    SLOT,
                    SLOT,
                    "NODE",
                    &id,
                ]),
            };
            reply.as_error().is_none()
        });
    }

    fn cancel(&self) {
        match self.product {
            Product::Redis => drop(
                self.target
                    .client()
                    .number(&words("CLUSTER MIGRATION CANCEL ALL")),
            ),
            _ => self
                .source
                .client()
                .ok(&["CLUSTER", "CANCELSLOTMIGRATIONS"]),
        }
    }
}

/// Cancels a migration and repeats it. During the second one, a new capture of the target starts,
/// and the existing one reconnects.
fn check_migration(program: &Path, product: Product, source_events: &str, target_events: &str) {
    let pair = Pair::start(program, product);
    let mut client = pair.source.client();
    client.ok(&["SET", "{b}1", "x"]);
    let library = "#!lua name=l\nredis.register_function('f', function() end)";
    assert_eq!(client.text(&["FUNCTION", "LOAD", library]), "l");
    let (mut source, mut target) = (Consumer::start(&pair.source), Consumer::start(&pair.target));

    pair.hold(true);
    pair.migrate();
    target.wait_for(1, Some("ImportStarted"));
    pair.cancel();
    target.wait_for(0, Some("ImportFailed"));

    pair.migrate();
    target.wait_for(1, None);
    let mut late = Consumer::start(&pair.target);
    assert_eq!(
        (late.events.join(" "), late.keys.len()),
        ("ImportStarted".into(), 1)
    );
    let position = target.follower.capture.position();
    target.follower = Follower::new(&pair.target, Config::default(), position);
    assert!(matches!(target.follower.next(), Ok(Change::Resumed { .. })));

    client.ok(&["SET", "{b}2", "x"]);
    pair.hold(false);
    target.wait_for(2, Some("ImportSucceeded"));
    late.wait_for(2, Some("ImportSucceeded"));
    wait_for_long("the source's events", || {
        source.wait_for(0, None);
        source.events.len() >= source_events.split_whitespace().count()
    });
    assert_eq!(source.events.join(" "), source_events);
    assert_eq!(target.events.join(" "), target_events);
}

#[test]
#[ignore = "slow"]
fn migration_on_shoal_is_reported_by_both_shards() {
    let source = "ExportStarted ExportEnded ExportStarted SlotsRemoved ExportEnded";
    let target = "ImportStarted SlotsRemoved ImportFailed ImportStarted ImportSucceeded";
    check_migration(&shoal(), Product::Shoal, source, target);
}

#[test]
#[ignore = "needs Valkey 9"]
fn migration_on_valkey_is_reported_by_the_target() {
    let target = "ImportStarted ImportFailed ImportStarted ImportSucceeded";
    check_migration(valkey(), Product::Valkey, "", target);
}

#[test]
#[ignore = "needs Redis 8.8"]
fn migration_on_redis_is_reported_by_both_shards() {
    let source = "ExportStarted ExportEnded ExportStarted ExportEnded SlotsRemoved";
    let target = "ImportStarted ImportFailed SlotsRemoved ImportStarted ImportSucceeded";
    check_migration(REDIS_8_8.require(), Product::Redis, source, target);
}
