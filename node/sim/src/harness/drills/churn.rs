//! Drills that change and move large values while a node copies them.

use core::time::Duration;

use shoal_simworld::Contents;
use shoal_slots::SlotSet;

use super::shard::{KEY_PREFIX, Performed, Shard, ask, check_reply};
use super::slots::await_sole_owner;
use crate::harness::cluster::Cluster;
use crate::harness::layout::Place;
use crate::harness::run::Run;

/// The hash tag of the keys that get the same writes, but do not migrate.
const TWIN_TAG: &str = "twin";
const WRITES: usize = 30;
const KEYS: [&str; 8] = [
    "list", "hash", "set", "text", "list2", "set2", "text2", "text3",
];
/// A word that begins with `@` is a key. Each large value takes several parts.
const FILL: &str = "EVAL for/i=1,150/do/local/v=string.rep('x',400)..i/\
    redis.call('RPUSH',KEYS[1],v,i%5)/redis.call('HSET',KEYS[2],i,v)/\
    redis.call('SADD',KEYS[3],v,i)/redis.call('APPEND',KEYS[4],v..v)/end 4 @list @hash @set @text";
/// `#` stands for a random number.
const CHANGES: &[&str] = &[
    "LMOVE @list @list2 LEFT RIGHT",
    "LMOVE @list2 @list RIGHT LEFT",
    "LPOP @list 2",
    "RPUSH @list #",
    "LPUSH @list2 #",
    "LREM @list 1 3",
    "LSET @list # changed",
    "HSET @hash # changed",
    "HDEL @hash #",
    "HPEXPIREAT @hash 4000000000000 FIELDS 1 #",
    "SMOVE @set @set2 #",
    "SADD @set2 #",
    "SREM @set #",
    "SINTERSTORE @set2 @set @set2",
    "SETRANGE @text # changed",
    "APPEND @text #",
    "MSET @text2 # @text3 #",
    "RENAME @text2 @text3",
    "COPY @text3 @text2 REPLACE",
    "DEL @text2 @set2",
    "EXPIREAT @list 4000000000",
    "PERSIST @list",
    "RENAME @hash @text3",
    "UNLINK @text",
];

/// A full resync includes each write once, and sets nothing aside.
pub(super) fn write_during_resync(run: &mut Run, shard: &Shard) -> Performed {
    churn(run, shard, &[(0, shard.tag)], |cluster| {
        cluster.send(shard.primary, "DEBUG CHANGE-REPL-ID");
        cluster.send(shard.primary, "CLIENT KILL TYPE replica");
    })
}

/// The keys of a migrated slot equal those of a slot that has stayed.
pub(super) fn write_during_migration(run: &mut Run, shard: &Shard) -> Performed {
    let target = shard.migration_target(run);
    // If database 0 is unsharded, only the keys of another database stay.
    let twin = (run.cluster.probes()[2].0, TWIN_TAG);
    let (tags, slots) = ([(0, shard.tag), twin], SlotSet::from_iter([shard.slot]));
    churn(run, shard, &tags, |it| {
        _ = it.migrate(shard.primary, target, &slots)
    })?;
    await_sole_owner(run, shard.slot, target)?;
    let [moved, twin] = tags.map(|(db, tag)| {
        let owner = run.cluster.owner_of(db, tag).unwrap_or(target);
        let mut contents = Contents::read(&mut run.cluster.world, owner);
        KEYS.map(|name| contents.keys.remove(&(db, key(name, tag).into_bytes())))
    });
    ensure!(moved == twin, "{KEYS:?} are {moved:?}, and not {twin:?}");
    Ok(())
}

/// Fills the keys, and changes them after `begin` has started a slow copy.
fn churn(
    run: &mut Run,
    shard: &Shard,
    tags: &[(usize, &str)],
    begin: impl FnOnce(&mut Cluster),
) -> Performed {
    let cluster = &mut run.cluster;
    for command in [
        &format!("DEL @{}", KEYS.join(" @")),
        FILL,
        "MSET @text2 1 @text3 1",
        "SADD @set2 1",
        "RPUSH @list2 1",
    ] {
        write(cluster, tags, command)?;
    }
    let option = ask(cluster, shard.primary, "CONFIG GET rdb-key-save-delay")?;
    check_reply(
        cluster,
        shard.primary,
        "CONFIG SET rdb-key-save-delay 3000",
        "OK",
    )?;
    begin(cluster);
    let pause = Duration::from_millis(run.draw.pick(&[1, 3, 8]));
    for _ in 0..WRITES {
        cluster.run_for(pause)?;
        let change = run
            .draw
            .pick(CHANGES)
            .replace('#', &run.draw.below(150).to_string());
        write(cluster, tags, &change)?;
    }
    check_reply(
        cluster,
        shard.primary,
        &format!("CONFIG SET {option}"),
        "OK",
    )
}

/// Executes a command once for each database and hash tag.
/// `/` stands for a space within an argument.
fn write(cluster: &mut Cluster, tags: &[(usize, &str)], command: &str) -> Performed {
    for &(db, tag) in tags {
        let expand = |word: &str| {
            word.strip_prefix('@')
                .map_or_else(|| word.replace('/', " "), |it| key(it, tag))
        };
        let words = Vec::from_iter(command.split(' ').map(expand));
        let words = Vec::from_iter(words.iter().map(String::as_str));
        let is_final = |error: &[u8]| error.starts_with(b"ERR") || error.starts_with(b"WRONGTYPE");
        cluster.ask_owner_until(db, cluster.slot_of(Place::of(db, tag)), &words, is_final)?;
    }
    Ok(())
}

fn key(name: &str, tag: &str) -> String {
    format!("{KEY_PREFIX}{name}{{{tag}}}")
}
