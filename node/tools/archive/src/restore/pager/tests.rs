//! Compares a pager with a keyspace that holds everything.

use shoal_rdb::{Limits, dump};
use shoal_slots::{Address, UnixMillis};

use super::*;
use crate::action::{Action, MemoryStore};
use crate::io::Job;

/// Commands by type, the first of which fills a key. In them, `K` is a key, `E` an element, `N` a
/// small number, `I` an index, `T` a time, `S` a side, `X` a new entry ID, and `O` an old one.
const FAMILIES: [&str; 6] = [
    "RPUSH K E E E E; LPUSH K E E E; RPUSHX K E; LPOP K; RPOP K N; LMOVE K K S S; RPOPLPUSH K K; \
     LTRIM K 1 -2; LSET K I E; LREM K 1 E; LREM K -2 E; LREM K 0 E; LINSERT K AFTER E E; LINSERT K BEFORE E E",
    "SADD K E E E E; SREM K E E; SMOVE K K E",
    "ZADD K I E I E I E; ZADD K GT I E; ZINCRBY K I E; ZREM K E; ZPOPMIN K N; ZPOPMAX K; \
     ZREMRANGEBYSCORE K I I; ZREMRANGEBYRANK K 0 N; ZREMRANGEBYRANK K -2 -1",
    "HSET K E N E N E N; HDEL K E E; HINCRBY K E I; HSETNX K E N; HPEXPIREAT K T FIELDS 2 E E; HPERSIST K FIELDS 1 E",
    "APPEND K E; SETRANGE K T E; SETBIT K T 1; SETBIT K T 0",
    "XADD K X E E; XADD K MAXLEN = 300 X E E N N; XDEL K O; XGROUP CREATE K N 0; XCLAIM K N N 0 O O O FORCE JUSTID; \
     XACK K N O; XGROUP SETID K N O; XADD K MINID N X E E",
];
const RARE: &str = "PEXPIREAT K T; PEXPIREAT K T; PERSIST K; RENAME K K; RENAMENX K K; COPY K K REPLACE; COPY K K DB 1; \
    MOVE K 1; SWAPDB 0 1; UNLINK K; FLUSHDB; LPOP K 9999; LTRIM K I I; ZPOPMIN K 9999; ZREMRANGEBYRANK K 3 5; \
    SUNIONSTORE K K K; SORT K ALPHA STORE K; BITOP NOT K K; XTRIM K MAXLEN N";

fn config(partition_len: usize) -> RestoreConfig {
    let mut config = RestoreConfig::new("127.0.0.1:1".parse::<Address>().unwrap());
    (config.partition_len, config.piece_len) = (partition_len, 200);
    config
}

fn replica() -> Replica {
    Replica::new(1, &Default::default(), 0, UnixMillis(1000)).unwrap()
}

/// Runs `test` with temporary storage, which must be empty afterward.
fn run(seed: u64, test: impl AsyncFnOnce(Io) + 'static) {
    let (io, mut store) = (Io::new(seed), MemoryStore::default());
    let mut job = Job::start(test(io.clone()));
    while job.poll().is_none() {
        let mut mailbox = io.mailbox();
        while let Some(Action::Scratch(id, request)) = mailbox.actions.pop_front() {
            mailbox
                .responses
                .insert(id, Some(Ok(store.execute(request))));
        }
    }
    assert!(store.objects.is_empty());
}

fn draw(io: &Io, templates: &str, step: u64, elements: u64) -> Vec<Bytes> {
    let (below, all) = (
        |end| io.random() % end,
        Vec::from_iter(templates.split("; ")),
    );
    let words = all[below(all.len() as u64) as usize].split(' ');
    let words = words.map(|word| match word {
        "K" => format!("key{}", below(5) / 4),
        "E" => format!("element{:0>50}", below(elements)),
        "N" => (1 + below(3)).to_string(),
        "I" => (below(100) as i64 - 50).to_string(),
        "T" => (1 + below(2000)).to_string(),
        "S" => ["LEFT", "RIGHT"][below(2) as usize].into(),
        "X" => format!("{step}-1"),
        "O" => format!("{}-1", below(step)),
        _ => word.into(),
    });
    words.map(Bytes::from).collect()
}

/// Executes a command, and appends it to `window` if a server would replicate it.
fn record(model: &mut Replica, args: &[Bytes], window: &mut Vec<u8>) {
    let (offset, db, args) = (1, 0, Args::from_bytes(args));
    if model.execute(db, args).is_ok()
        && !(is(args, 0, "SMOVE")
            && (args.get(1) == args.get(2) || model.reply() == Ok(Frame::Integer(0))))
    {
        Record { offset, db, args }.write(window);
    }
}

async fn assert_equal(mut pager: Pager, mut model: Replica, case: &str) {
    let mut pieces = Vec::new();
    while pager.drain(&mut pieces).await.unwrap() {}
    // As in a snapshot, the pieces are the input of a pager.
    pager.execute(&pieces).await.unwrap();
    for name in [0, 1]
        .into_iter()
        .flat_map(|db| ["key0", "key1"].map(|it| (db, Vec::from(it))))
    {
        pager.load(name.clone()).await.unwrap();
        let [found, expected] = [&mut pager.replica, &mut model].map(|it| {
            let value = it
                .payload(name.0, &name.1)
                .map(|it| dump::read(&it, &Limits::default()).unwrap());
            (
                value,
                it.call(name.0, &[b"PEXPIRETIME", &name.1]),
                it.call(name.0, &[b"DBSIZE"]),
            )
        });
        assert_eq!((found.1, found.2), (expected.1, expected.2), "{case}");
        assert!(
            found
                .0
                .zip(expected.0)
                .is_none_or(|it| it.0.has_same_content(&it.1)),
            "{case}"
        );
    }
}

#[test]
fn random_writes_have_the_same_result_as_in_memory() {
    for (seed, family) in (0..24).zip(FAMILIES.into_iter().cycle()) {
        run(seed, async move |io| {
            let mut pager = Pager::new(&io, replica(), &config(4096 << (seed / 6 % 4)));
            let (mut model, mut window) = (replica(), Vec::new());
            for step in 1..=800 {
                let templates = match io.random() % 80 {
                    0 => RARE,
                    1..40 => family,
                    _ => family.split("; ").next().unwrap(),
                };
                record(&mut model, &draw(&io, templates, step, 200), &mut window);
                if step % 40 == 0 {
                    pager.execute(&core::mem::take(&mut window)).await.unwrap();
                }
            }
            assert_equal(pager, model, &format!("seed {seed}")).await;
        });
    }
}

#[test]
fn common_writes_leave_most_of_a_large_value_in_storage() {
    for family in FAMILIES {
        run(0, async move |io| {
            let mut pager = Pager::new(&io, replica(), &config(128 << 10));
            let (mut model, mut window, mut peak) = (replica(), Vec::new(), [0; 2]);
            for step in 1..=5000 {
                let fill = family.split("; ").next().filter(|_| step < 4900);
                record(
                    &mut model,
                    &draw(&io, fill.unwrap_or(family), step, u64::MAX),
                    &mut window,
                );
                if step % 100 == 0 {
                    pager.execute(&core::mem::take(&mut window)).await.unwrap();
                    for (peak, it) in peak.iter_mut().zip([&mut pager.replica, &mut model]) {
                        *peak = resident(it, &pager.shelf, &(0, "key0".into()))
                            .memory()
                            .unwrap()
                            .max(*peak);
                    }
                }
            }
            assert!(
                pager.pinned.is_empty() && 5 * peak[0] < peak[1],
                "{family}: {peak:?}"
            );
            assert_equal(pager, model, family).await;
        });
    }
}

#[test]
fn deleted_or_overwritten_value_is_not_loaded() {
    for command in [
        "DEL key1 key0",
        "SUNIONSTORE key0 key1",
        "ZINTERSTORE key0 2 key1 missing",
        "BITOP NOT key0 missing",
        "SORT key1 ALPHA STORE key0",
    ] {
        run(0, async move |io| {
            let mut pager = Pager::new(&io, replica(), &config(4096));
            let mut model = replica();
            for line in ["RPUSH key0 E E E E"; 20]
                .into_iter()
                .chain(["SADD key1 a", command])
            {
                assert!(line != command || pager.large.len() == 1);
                let mut window = Vec::new();
                record(&mut model, &draw(&io, line, 1, 200), &mut window);
                pager.execute(&window).await.unwrap();
            }
            assert!(
                pager.pinned.is_empty() && pager.large.is_empty(),
                "{command}"
            );
            assert_equal(pager, model, command).await;
        });
    }
}
