//! The replies of the commands, and the accuracy of filters.

use crate::support::{Db, items};

const WRONG_TYPE: &str = "WRONGTYPE Operation against a key holding the wrong kind of value";

/// Runs each line of `script`, which has the form `command => reply`.
fn assert_replies(db: &mut Db, script: &str) {
    for line in script.lines().map(str::trim).filter(|it| !it.is_empty()) {
        let (command, reply) = line.split_once(" => ").unwrap();
        assert_eq!(db.run(command), reply, "{command}");
    }
}

#[test]
fn add_to_missing_key_creates_default_filter() {
    let script = "
        BF.CARD k => 0
        BF.MEXISTS k a b => [false, false]
        BF.ADD k a => true
        BF.MADD k a b b => [false, true, false]
        BF.EXISTS k b => true
        BF.MEXISTS k a c => [true, false]
        BF.CARD k => 2
        TYPE k => MBbloom--
        BF.INFO k => Capacity: 100, Size: 240, Number of filters: 1, \
            Number of items inserted: 2, Expansion rate: 2
        BF.INFO k size => Size: 240
        BF.DEBUG k => [size:2, bytes:144 bits:1152 hashes:8 hashwidth:64 capacity:100 size:2 \
            ratio:0.005]";
    assert_replies(&mut Db::new(), script);
}

#[test]
fn insert_options_apply_only_to_new_filter() {
    let script = "
        BF.INSERT k NOCREATE ITEMS a => ERR not found
        BF.INSERT k CAPACITY 10 ERROR 0.1 EXPANSION 4 ITEMS a items => [true, true]
        BF.INSERT k CAPACITY 99 NONSCALING NOCREATE ITEMS a b => [false, true]
        BF.INFO k CAPACITY => Capacity: 10
        BF.INFO k EXPANSION => Expansion rate: 4
        BF.INSERT short c 10 er 0.1 e 4 i a items b => [true, true, true]
        BF.INSERT fixed EXPANSION 0 ITEMS a => [true]
        BF.INFO fixed EXPANSION => Expansion rate: null";
    let mut db = Db::new();
    assert_replies(&mut db, script);
    assert_eq!(db.dump("short"), db.dump("k"));
}

#[test]
fn reserve_with_stray_words_matches_redis() {
    let script = "
        BF.RESERVE k 0.1 10 unknown => OK
        BF.RESERVE k 0.1 10 => ERR item exists
        BF.RESERVE nonscaling 0.1 10 => OK
        BF.INFO nonscaling EXPANSION => Expansion rate: null
        BF.RESERVE expansion 0.1 10 => ERR bad expansion";
    assert_replies(&mut Db::new(), script);
}

#[test]
fn invalid_arguments_get_redis_errors_and_create_nothing() {
    let script = "
        BF.RESERVE k nan 10 => ERR bad error rate
        BF.RESERVE k 1e-400 10 => ERR bad error rate
        BF.RESERVE k 1 10 => ERR error rate must be in the range (0.000000, 1.000000)
        BF.RESERVE k 5e-324 10 => ERR could not create filter
        BF.RESERVE k 0.1 +5 => ERR bad capacity
        BF.RESERVE k 0.1 0 => ERR capacity must be in the range [1, 1073741824]
        BF.RESERVE k 0.1 1073741825 => ERR capacity must be in the range [1, 1073741824]
        BF.RESERVE k 0.1 1 EXPANSION => ERR no expansion
        BF.RESERVE k 0.1 1 EXPANSION 32769 => ERR expansion must be in the range [0, 32768]
        BF.RESERVE k 0.1 1 NONSCALING EXPANSION 2 => Nonscaling filters cannot expand
        BF.RESERVE k 0.1 1 a b c d => ERR wrong number of arguments for 'bf.reserve' command
        BF.INSERT k ERROR 0 ITEMS a => Bad error rate
        BF.INSERT k CAPACITY 0 ITEMS a => Bad capacity
        BF.INSERT k EXPANSION -1 ITEMS a => Bad expansion
        BF.INSERT k unknown ITEMS a => Unknown argument received
        BF.INSERT k NONSCALING ITEMS => ERR wrong number of arguments for 'bf.insert' command
        BF.INSERT k CAPACITY 10 => ERR wrong number of arguments for 'bf.insert' command
        BF.INFO k SIZE ITEMS => ERR wrong number of arguments for 'bf.info' command
        BF.INFO k => ERR not found
        BF.DEBUG k => ERR not found
        BF.SCANDUMP k x => ERR not found
        BF.LOADCHUNK k 2 data => ERR not found
        BF.LOADCHUNK k x data => ERR Second argument must be numeric
        DBSIZE => 0
        BF.ADD k a => true
        BF.INFO k unknown => Invalid information value
        BF.SCANDUMP k x => Second argument must be numeric";
    assert_replies(&mut Db::new(), script);
}

#[test]
fn key_of_another_type_fails_except_in_exists() {
    let mut db = Db::new();
    db.frame("SET k text");
    let commands = "ADD k a,MADD k a,INSERT k ITEMS a,RESERVE k 0.1 1,CARD k,INFO k,DEBUG k,\
        SCANDUMP k 0,LOADCHUNK k 1 a";
    for command in commands.split(',') {
        assert_eq!(db.run(&format!("BF.{command}")), WRONG_TYPE, "{command}");
    }
    assert_eq!(db.run("BF.EXISTS k a"), "false");
    assert_eq!(db.run("BF.MEXISTS k a b"), "[false, false]");
}

#[test]
fn full_non_scaling_filter_ends_reply_at_first_refused_item() {
    let script = "
        BF.INSERT k CAPACITY 2 NONSCALING ITEMS a b a c a => \
            [true, true, false, ERR non scaling filter is full]
        BF.ADD k c => ERR non scaling filter is full
        BF.ADD k a => false
        BF.CARD k => 2";
    assert_replies(&mut Db::new(), script);
}

#[test]
fn full_scaling_filter_adds_larger_sub_filter() {
    let script = "
        BF.INSERT k CAPACITY 2 EXPANSION 3 ITEMS a b a => [true, true, false]
        BF.INFO k FILTERS => Number of filters: 1
        BF.ADD k c => true
        BF.INFO k FILTERS => Number of filters: 2
        BF.INFO k CAPACITY => Capacity: 8";
    assert_replies(&mut Db::new(), script);
}

#[test]
fn filled_filter_has_every_item_and_keeps_its_error_rate() {
    for options in ["10000 NONSCALING", "1000", "2000 EXPANSION 1"] {
        let mut db = Db::new();
        db.frame(&format!("BF.RESERVE k 0.01 {options}"));
        db.frame(&format!("BF.MADD k {}", items(0..10_000)));
        let added = db.run(&format!("BF.MEXISTS k {}", items(0..10_000)));
        assert_eq!(added.matches("true").count(), 10_000);
        // The expected number is about 500, with a standard deviation of 22.
        let others = db.run(&format!("BF.MEXISTS k {}", items(10_000..60_000)));
        let false_positives = others.matches("true").count();
        assert!(
            (400..600).contains(&false_positives),
            "{options}: {false_positives}"
        );
        db.assert_round_trips("k");
    }
}

/// The number of hashes is within a few units in the last place of an integer for these rates.
#[test]
fn power_of_two_error_rates_give_hash_counts_of_redis() {
    let (mut db, mut rate) = (Db::new(), 0.5);
    for exponent in 2..=1074 {
        rate /= 2.0_f64;
        db.frame(&format!("BF.RESERVE {exponent} {rate:e} 1 NONSCALING"));
        let line = db.run(&format!("BF.DEBUG {exponent}"));
        assert!(
            line.contains(&format!("hashes:{} ", exponent + 1)),
            "{line}"
        );
    }
}

#[test]
fn memory_usage_follows_growth_and_deletion() {
    let mut db = Db::new();
    db.frame("BF.INSERT k CAPACITY 1 EXPANSION 32768 ITEMS a");
    let small = db.0.memory_used();
    db.frame("BF.ADD k b");
    // The second sub-filter has 12.47 bits for each of 32768 items.
    assert!((51_000..52_000).contains(&(db.0.memory_used() - small)));
    db.frame("DEL k");
    assert!(db.0.memory_used() < small);
}
