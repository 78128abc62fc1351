//! `BF.SCANDUMP` and `BF.LOADCHUNK`, alone and mixed with other commands.

use crate::support::{Db, NOW, items};

/// Returns a store whose key `k` has three sub-filters, of 16, 48 and 160 bytes.
fn source() -> Db {
    let mut db = Db::new();
    db.frame(&format!(
        "BF.INSERT k CAPACITY 10 EXPANSION 3 ITEMS {}",
        items(0..50)
    ));
    db
}

#[test]
fn large_sub_filter_is_split_into_chunks_of_16_mib() {
    let mut db = Db::new();
    db.frame(&format!(
        "BF.INSERT k CAPACITY 12500000 ITEMS {}",
        items(0..100)
    ));
    let chunks = db.chunks("k");
    assert_eq!((chunks.len(), chunks[1].1.len()), (3, 16 << 20));
    db.load_chunks("copy", &chunks);
    assert!(db.chunks("copy") == chunks);
}

#[test]
fn chunks_repeated_and_out_of_order_give_same_filter() {
    let mut db = source();
    let chunks = db.chunks("k");
    db.load_chunks("copy", &[0, 3, 1, 3, 2].map(|at| chunks[at].clone()));
    assert_eq!(db.dump("copy"), db.dump("k"));
}

#[test]
fn transfer_continues_after_reload_between_any_two_chunks() {
    let mut source = source();
    let mut target = Db::new();
    for chunk in source.chunks("k") {
        target.load_chunks("k", &[chunk]);
        target.assert_round_trips("k");
        target = Db::from_rdb(&target.0.to_rdb(NOW));
    }
    assert_eq!(target.dump("k"), source.dump("k"));
}

#[test]
fn target_that_grows_during_transfer_accepts_remaining_chunks() {
    let mut db = source();
    let chunks = db.chunks("k");
    db.load_chunks("copy", &chunks[..2]);
    db.frame(&format!("BF.MADD copy {}", items(1000..1200)));
    db.load_chunks("copy", &chunks[2..]);
    assert_eq!(db.run("BF.INFO copy FILTERS"), "Number of filters: 4");
    let found = db.run(&format!("BF.MEXISTS copy {}", items(0..50)));
    assert_eq!(found.matches("true").count(), 50);
    db.assert_round_trips("copy");
}

#[test]
fn source_that_grows_during_transfer_fails_at_new_sub_filter() {
    let mut db = source();
    let before = db.chunks("k");
    db.load_chunks("copy", &before);
    db.frame(&format!("BF.MADD k {}", items(50..200)));
    let (iterator, chunk) = db.chunks("k").swap_remove(before.len());
    let reply = db.run_with(&format!("BF.LOADCHUNK copy {iterator}"), &chunk);
    assert_eq!(reply, "ERR invalid offset - no link found");
}

#[test]
fn misplaced_chunk_fails_and_changes_nothing() {
    let mut db = source();
    let (payload, header) = (db.dump("k"), db.chunks("k").swap_remove(0).1);
    for (iterator, chunk, error) in [
        (1, &header[..], "ERR received bad data"),
        (0, b"", "ERR received bad data"),
        (i64::MIN, b"ab", "ERR received bad data"),
        (2, b"ab", "ERR invalid offset - no link found"),
        (227, b"ab", "ERR invalid offset - no link found"),
        (i64::MAX, b"ab", "ERR invalid offset - no link found"),
        (18, b"ab", "ERR invalid chunk - Too big for current filter"),
    ] {
        assert_eq!(
            db.run_with(&format!("BF.LOADCHUNK k {iterator}"), chunk),
            error
        );
        assert_eq!(db.dump("k"), payload);
    }
}

#[test]
fn scandump_outside_filter_ends_iteration() {
    let mut db = source();
    for iterator in [i64::MIN, -1, 225, i64::MAX] {
        assert_eq!(db.run(&format!("BF.SCANDUMP k {iterator}")), "[0, ]");
    }
}
