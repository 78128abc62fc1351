//! A Redis store without a server, copied through an RDB snapshot. The caller supplies the time.
#![allow(clippy::print_stdout, reason = "a program that prints")]

use shoal_keyspace::{Store, UnixMillis};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let (mut store, now) = (Store::new(42), UnixMillis(1_700_000_000_000));
    store.call(now, &["SET", "greeting", "hello", "EX", "10"])?;
    store.call(now, &["HSET", "user:1", "name", "Alice", "token", "secret"])?;
    store.call(now, &["HEXPIRE", "user:1", "10", "FIELDS", "1", "token"])?;

    let mut copy = Store::new(7);
    copy.load_rdb(now, &store.to_rdb(now))?;
    for time in [now, UnixMillis(now.0 + 11_000)] {
        println!("{:?}", copy.call(time, &["GET", "greeting"])?);
        println!("{:?}", copy.call(time, &["HGET", "user:1", "token"])?);
    }
    Ok(())
}
