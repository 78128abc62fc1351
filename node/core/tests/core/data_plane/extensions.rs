//! The services that a node provides to the commands and the value type of an extension.

use shoal_core::{ClientId, DataPlane, Extensions, MemoryDisk};
use shoal_keyspace::UnixMillis;
use shoal_keyspace::extension::{Call, Edit, Error, ModuleReader, ModuleWriter, ValueType};
use shoal_keyspace::shoal_rdb::{ModuleName, dump};
use shoal_slots::Now;

use crate::support::files::{digest, fatal};
use crate::support::{Rig, START, assert_contains, bulk, config, encode, half_a_cluster};

const OK: &str = "+OK\r\n";

/// Text, of which `bad` is invalid when stored, and `growing` stands for 2 MiB.
#[derive(Clone, Debug)]
struct Note(Vec<u8>);

impl ValueType for Note {
    const NAME: &str = "test-note";
    const VERSION: u16 = 2;

    fn save(&self, out: &mut ModuleWriter<'_>) {
        out.string(&self.0);
    }

    fn load(input: &mut ModuleReader, _: u16) -> Result<Self, Error> {
        match input.string()?.to_vec() {
            text if text == b"bad" => Err(Error::new("a bad note")),
            text if text == b"growing" => Ok(Self(vec![0; 2 << 20])),
            text => Ok(Self(text)),
        }
    }

    fn heap_bytes(&self) -> usize {
        self.0.len()
    }
}

fn get(call: &mut Call<'_>) -> Result<(), Error> {
    match call.db.get::<Note>(call.key()?)? {
        Some(note) => call.reply.bulk(&note.0),
        None => call.reply.null(),
    }
    Ok(())
}

fn set(call: &mut Call<'_>) -> Result<(), Error> {
    let (key, text) = (call.key()?, call.arg(2));
    let updated = call.db.update(key, |note: &mut Edit<'_, Note>| {
        if note.0 != text {
            note.0 = text.to_vec();
        }
        Ok(())
    })?;
    updated.map_or_else(|| call.db.insert(key, Note(text.to_vec())), Ok)?;
    call.db.notify("note.set", key);
    Ok(())
}

fn pad(call: &mut Call<'_>) -> Result<(), Error> {
    let note = Note(vec![b'x'; call.integer(2)? as usize]);
    call.db.insert(call.key()?, note)
}

fn stamp(call: &mut Call<'_>) -> Result<(), Error> {
    let (key, time) = (call.key()?, call.now().0.to_string().into_bytes());
    call.db.replicate_as(&[b"DEL", key.name()]);
    call.db.replicate_as(&[b"NOTE.SET", key.name(), &time]);
    call.db.insert(key, Note(time))
}

fn fail_late(call: &mut Call<'_>) -> Result<(), Error> {
    set(call)?;
    call.reply.array(3);
    Err(Error::new("ERR too\nlate"))
}

/// Runs each further argument as a step, and replies with the TTL that the handler then sees.
fn steps(call: &mut Call<'_>) -> Result<(), Error> {
    let (key, now) = (call.key()?, call.now());
    for at in 2..call.args.len() {
        match call.arg(at) {
            b"insert" => call.db.insert(key, Note(b"x".to_vec()))?,
            b"remove" => _ = call.db.remove(key)?,
            b"persist" => _ = call.db.set_expiry(key, None)?,
            b"replace" => call.db.replicate_as(&[b"NOTE.SET", key.name(), b"x"]),
            b"fail" => return Err(Error::SYNTAX),
            // Whether this step changes the TTL depends on the clock.
            b"extend" if call.db.expiry(key) >= Some(UnixMillis(now.0 + 100)) => {}
            b"extend" => _ = call.db.set_expiry(key, Some(UnixMillis(now.0 + 100)))?,
            _ => {
                let when = UnixMillis(now.0 + call.integer(at)?);
                call.db.set_expiry(key, Some(when))?;
            }
        }
    }
    let ttl = call.db.expiry(key).map_or(-1, |when| when.0 - now.0);
    call.reply.integer(ttl);
    Ok(())
}

fn undeclared_steps(call: &mut Call<'_>) -> Result<(), Error> {
    steps(call)
}

/// Changes a note, and then runs the steps.
fn grow(call: &mut Call<'_>) -> Result<(), Error> {
    call.db.update(call.key()?, |note: &mut Edit<'_, Note>| {
        note.0.push(b'x');
        Ok(())
    })?;
    steps(call)
}

fn undeclared_write(call: &mut Call<'_>) -> Result<(), Error> {
    call.args = call.args.slice(1..);
    call.db.remove(call.key()?).map(drop)
}

fn unlisted_type(call: &mut Call<'_>) -> Result<(), Error> {
    call.db.insert(call.key()?, Note(Vec::new()))
}

shoal_keyspace::extension! {
    static NOTES { name: "notes", version: 7, category: "note", types: [Note] }
    /// Returns a note.
    fn get "NOTE.GET key" { flags: "readonly fast", keys: "RO access" }
    /// Stores a note.
    fn set "NOTE.SET key text" { flags: "write denyoom", keys: "RW update" }
    /// Stores a note of a given length.
    fn pad "NOTE.PAD key length" { flags: "write denyoom", keys: "OW update" }
    /// Stores the time.
    fn stamp "NOTE.STAMP key" { flags: "write denyoom", keys: "OW update" }
    /// Stores a note, and then fails.
    fn fail_late "NOTE.FAIL key text" { flags: "write denyoom", keys: "RW update" }
    /// Deletes a key, although the command is read-only.
    fn undeclared_write "NOTE.SNEAK key" { flags: "readonly", keys: "RW update" }
}

shoal_keyspace::extension! {
    static TTLS { name: "ttls", version: 1, category: "ttl", types: [] }
    /// Runs steps that change a note and its TTL.
    fn steps "TTL.STEPS key [step...]" { flags: "write", keys: "RW update" }
    /// Changes a note, and runs the steps.
    fn grow "TTL.GROW key [step...]" { flags: "write", keys: "RW update" }
    /// Runs the steps, although the command is read-only.
    fn undeclared_steps "TTL.READ key [step...]" { flags: "readonly", keys: "RO access" }
}

shoal_keyspace::extension! {
    static TYPELESS { name: "typeless", version: 1, category: "typeless", types: [] }
    /// Stores a value whose type is not listed.
    fn unlisted_type "TYPELESS.SET key" { flags: "write", keys: "OW update" }
}

shoal_keyspace::extension! {
    static CLASH { name: "clash", version: 1, category: "clash", types: [] }
    /// Has the name of a built-in command.
    fn get "GET key" { flags: "readonly", keys: "RO" }
}

shoal_keyspace::extension! {
    static GROUPS { name: "groups", version: 1, category: "groups", types: [] }
    /// Has groups with and without a name.
    fn get "GROUPS.GET key (name amount:integer)... unit=[KB | MB]" { flags: "readonly", keys: "RO" }
}

fn boot(text: &str, disk: MemoryDisk) -> (Rig, ClientId) {
    boot_at(text, disk, START)
}

fn boot_at(text: &str, disk: MemoryDisk, now: Now) -> (Rig, ClientId) {
    let text = format!("enable-debug-command yes\nrepl-diskless-sync no\n{text}");
    let (mut rig, notes) = (
        Rig::standalone(""),
        Extensions::new([&NOTES, &TTLS]).expect("no conflict"),
    );
    rig.plane = DataPlane::from_disk_with_extensions(config(&text), notes, 1, now);
    (rig.disk, rig.now) = (disk, now);
    rig.run_pending();
    let client = rig.client();
    (rig, client)
}

fn start(text: &str) -> (Rig, ClientId) {
    boot(text, MemoryDisk::default())
}

fn payload(save: impl FnOnce(&mut ModuleWriter<'_>)) -> Vec<u8> {
    let name = ModuleName::new(Note::NAME).expect("a valid name");
    dump::write(10, false, |value| value.module(name, 2, save))
}

#[test]
fn duplicate_names_are_rejected() {
    let error = |all: &[_]| {
        Extensions::new(all.iter().copied())
            .unwrap_err()
            .to_string()
    };
    assert_contains(
        &error(&[&NOTES, &NOTES]),
        "the extension 'notes' already exists",
    );
    assert_contains(&error(&[&CLASH]), "the command 'get' already exists");
}

#[test]
fn extension_is_described_by_command_module_list_info_and_acl_cat() {
    let (mut rig, client) = start("");
    for (command, part) in [
        ("COMMAND", "note.stamp"),
        ("COMMAND INFO note.get", "+@read\r\n+@fast\r\n+@note\r\n"),
        ("COMMAND DOCS note.get", "$6\r\nmodule\r\n$5\r\nnotes\r\n"),
        ("COMMAND GETKEYS note.set k v", "*1\r\n$1\r\nk\r\n"),
        ("COMMAND LIST FILTERBY MODULE notes", "*6\r\n"),
        ("COMMAND LIST FILTERBY ACLCAT note", "*6\r\n"),
        ("MODULE LIST", "$5\r\nnotes\r\n$3\r\nver\r\n:7\r\n"),
        ("INFO modules", "module:name=notes,ver=7,"),
        ("ACL CAT", "$4\r\nnote\r\n"),
        ("ACL CAT note", "*6\r\n"),
        ("ACL CAT write", "note.set"),
        ("NOTE.GET", "wrong number of arguments for 'note.get'"),
        ("INFO commandstats", "cmdstat_note.get:calls=0"),
    ] {
        rig.expect_contains(client, command, part);
    }
}

#[test]
fn group_in_the_syntax_needs_no_name() {
    let arguments = GROUPS.commands().commands()[0].arguments;
    let names = Vec::from_iter(arguments.iter().map(|it| it.name));
    assert_eq!(names, ["key", "name", "unit"]);
}

#[test]
fn generic_commands_and_expiry_apply_to_the_type() {
    let (mut rig, client) = start("");
    rig.ask_all(client, &["NOTE.SET a one", "SET s x", "PEXPIRE a 100"]);
    rig.expect(client, "TYPE a", "+test-note\r\n");
    rig.expect_contains(client, "SCAN 0 TYPE test-note", "*1\r\n$1\r\na\r\n");
    for command in ["GET a", "LPUSH a x", "NOTE.GET s", "NOTE.SET s x"] {
        rig.expect_prefix(client, command, "-WRONGTYPE");
    }
    rig.ask_all(
        client,
        &["COPY a b", "PERSIST b", "RENAME b c", "NOTE.SET a two"],
    );
    rig.ask_and_run(client, "DEBUG RELOAD");
    rig.expect_output(client, OK);
    rig.expect(client, "PTTL a", ":100\r\n");
    rig.advance_ms(101);
    rig.expect(client, "NOTE.GET a", "$-1\r\n");
    rig.expect(client, "NOTE.GET c", &bulk("one"));
}

#[test]
fn only_a_change_aborts_a_transaction_and_invalidates_a_cache() {
    for (text, is_change) in [("same", false), ("other", true)] {
        let (mut rig, writer) = start("");
        let (watcher, tracker) = (rig.client(), rig.resp3_client());
        rig.ask(writer, "NOTE.SET a same");
        rig.ask_all(watcher, &["WATCH a", "MULTI", "NOTE.GET a"]);
        rig.ask_all(tracker, &["CLIENT TRACKING ON", "NOTE.GET a"]);
        rig.ask(writer, &format!("NOTE.SET a {text}"));
        assert_eq!(rig.ask(watcher, "EXEC") == "*-1\r\n", is_change);
        assert_eq!(rig.read(tracker).contains("invalidate"), is_change);
    }
}

#[test]
fn notification_needs_the_class_d() {
    for (classes, is_published) in [("Ed", true), ("EA", true), ("Eg$", false)] {
        let (mut rig, client) = start(&format!("notify-keyspace-events {classes}"));
        let subscriber = rig.client();
        rig.ask(subscriber, "SUBSCRIBE __keyevent@0__:note.set");
        rig.ask(client, "NOTE.SET a x");
        assert_eq!(rig.read(subscriber).contains("message"), is_published);
    }
}

#[test]
fn acl_rules_cover_the_commands_and_their_keys() {
    for version in ["7.0", "7.2"] {
        let (mut rig, client) = start(&format!("encoding-version {version}"));
        for (rules, may_get, may_set) in [
            ("~* +@all", true, true),
            ("~* +@all -@note", false, false),
            ("~* +@all -@write", true, false),
            ("~* +@all -note.get", false, true),
            ("~* +@all -@note +@read", true, false),
            ("~* +get +set", false, false),
            ("~* +@note", true, true),
            ("~* +note.get|a", true, false),
            ("%R~a +@all", true, false),
            ("(~a +note.set)", false, true),
        ] {
            rig.expect(client, &format!("ACL SETUSER u reset {rules}"), OK);
            // The listed rules must describe the same permissions.
            let list = rig.ask(client, "ACL LIST");
            let listed = list
                .lines()
                .find_map(|it| it.strip_prefix("user u "))
                .unwrap();
            rig.expect(client, &format!("ACL SETUSER copy reset {listed}"), OK);
            for user in ["u", "copy"] {
                let mut may =
                    |command| rig.ask(client, &format!("ACL DRYRUN {user} {command}")) == OK;
                assert_eq!(
                    (may("NOTE.GET a"), may("NOTE.SET a x")),
                    (may_get, may_set),
                    "{rules}"
                );
            }
        }
        rig.ask_all(
            client,
            &["ACL SETUSER u reset on nopass ~* +@all -@note", "AUTH u x"],
        );
        rig.expect_prefix(client, "NOTE.GET a", "-NOPERM");
    }
}

#[test]
fn scripts_call_the_commands_according_to_their_flags() {
    let (mut rig, client) = start("");
    let script = "return(redis.call('note.set',KEYS[1],'x')) 1 a";
    rig.expect_contains(client, &format!("EVAL_RO {script}"), "not allowed");
    rig.expect(client, &format!("EVAL {script}"), OK);
    rig.expect(
        client,
        "EVAL_RO return(redis.call('note.get','a')) 0",
        &bulk("x"),
    );
}

#[test]
fn cluster_routes_the_commands() {
    let mut rig = Rig::standalone("");
    let notes = Extensions::new([&NOTES]).unwrap();
    rig.plane = DataPlane::with_extensions(config("cluster-enabled yes"), notes, 1, START);
    rig.set_view(half_a_cluster());
    let client = rig.client();
    rig.expect(client, "NOTE.SET b x", OK);
    rig.expect_prefix(client, "NOTE.SET a x", "-MOVED 15495");
}

#[test]
fn values_count_toward_maxmemory() {
    let (mut rig, client) = start("maxmemory 4mb");
    rig.expect(client, "NOTE.PAD a 5000000", OK);
    rig.expect_prefix(client, "MEMORY USAGE a", ":5000");
    rig.advance_ms(200);
    rig.expect_prefix(client, "NOTE.SET b x", "-OOM");
    rig.ask(client, "CONFIG SET maxmemory-policy allkeys-lru");
    rig.advance_ms(200);
    rig.expect(client, "NOTE.SET b x", OK);
    rig.expect(client, "EXISTS a", ":0\r\n");
}

#[test]
fn replica_receives_changes_and_replacements_but_no_write_without_effect() {
    let (mut rig, client) = start("");
    let replica = rig.replica();
    rig.ask(client, "NOTE.SET a x");
    rig.run_pending();
    assert_contains(&rig.read(replica), "NOTE.SET");
    rig.ask(client, "NOTE.SET a x");
    rig.expect_output(replica, "");
    rig.ask(client, "NOTE.STAMP a");
    let expected = ["MULTI", "DEL a", "NOTE.SET a 1767225600000", "EXEC"].map(encode);
    assert_eq!(rig.read_bytes(replica), expected.concat());
    rig.ask(client, "COPY a b");
    assert_contains(&rig.read(replica), "RESTORE\r\n$1\r\nb\r\n");
}

#[test]
fn handler_reads_and_sets_the_ttl_of_any_type() {
    let (mut rig, client) = start("");
    for (command, seen, ttl) in [
        ("TTL.STEPS a 100", -1, -2),
        ("TTL.STEPS a insert 100", 100, 100),
        ("TTL.READ a", 100, 100),
        ("TTL.STEPS a 50 70", 70, 70),
        ("TTL.STEPS a persist", -1, -1),
        ("TTL.STEPS a 100 insert", -1, -1),
        ("TTL.STEPS a 100 remove", -1, -2),
        ("TTL.STEPS a insert 0", 0, -2),
        ("SETNX a x", 1, -1),
        ("TTL.STEPS a 100", 100, 100),
    ] {
        rig.expect(client, command, &format!(":{seen}\r\n"));
        assert_eq!(
            rig.ask(client, "PTTL a"),
            format!(":{ttl}\r\n"),
            "{command}"
        );
    }
    rig.expect_contains(client, "TTL.READ a 5", "declares this key as read-only");
    rig.advance_ms(101);
    rig.expect(client, "TTL.READ a", ":-1\r\n");
}

#[test]
fn change_of_a_ttl_is_replicated_with_an_absolute_time_after_the_command() {
    const EXPIRE: &str = "PEXPIREAT a 1767225600100";
    let (mut rig, client) = start("lazyfree-lazy-expire no");
    let replica = rig.replica();
    rig.ask(client, "NOTE.SET a x");
    rig.run_pending();
    rig.read_bytes(replica);
    for (steps, expected) in [
        ("100", &[EXPIRE][..]),
        ("persist", &["PERSIST a"]),
        ("persist", &[]),
        ("insert persist", &["TTL.STEPS a insert persist"]),
        (
            "insert 100",
            &["MULTI", "TTL.STEPS a insert 100", EXPIRE, "EXEC"],
        ),
        (
            "insert 100 replace",
            &["MULTI", "NOTE.SET a x", EXPIRE, "EXEC"],
        ),
        ("100 fail", &[EXPIRE]),
        ("-5", &["DEL a"]),
        ("100", &[]),
    ] {
        rig.ask(client, &format!("TTL.STEPS a {steps}"));
        let expected = Vec::from_iter(expected.iter().flat_map(|it| encode(it)));
        assert_eq!(rig.read(replica).as_bytes(), expected, "{steps}");
    }
}

#[test]
fn aof_that_is_replayed_later_restores_the_same_expiry_times() {
    let (mut rig, client) = start("appendonly yes");
    let commands = [
        "TTL.STEPS a insert 9000",
        "TTL.STEPS b insert 9000 fail",
        "TTL.STEPS c insert 100",
        "TTL.GROW c extend",
        "TTL.STEPS d insert 9000",
        "TTL.GROW d persist",
        "TTL.STEPS e insert -1",
        "TTL.GROW e",
    ];
    rig.ask_all(client, &commands);
    rig.advance_ms(50);
    let (mut restarted, other) = boot_at("appendonly yes", rig.disk.clone(), rig.now);
    for key in ["a", "b", "c", "d", "e"] {
        let command = format!("PEXPIRETIME {key}");
        assert_eq!(restarted.ask(other, &command), rig.ask(client, &command));
    }
    assert_eq!(digest(&mut restarted), digest(&mut rig));
}

#[test]
fn change_of_a_ttl_aborts_a_transaction_invalidates_a_cache_and_is_published() {
    for (step, event) in [("100", "expire"), ("persist", "persist"), ("0", "del")] {
        let (mut rig, writer) = start("notify-keyspace-events Kg");
        let (watcher, tracker, subscriber) = (rig.client(), rig.resp3_client(), rig.client());
        rig.ask(writer, "TTL.STEPS a insert 500");
        rig.ask_all(watcher, &["WATCH a", "MULTI", "NOTE.GET a"]);
        rig.ask_all(tracker, &["CLIENT TRACKING ON", "TTL.READ a"]);
        rig.ask(subscriber, "SUBSCRIBE __keyspace@0__:a");
        rig.ask(writer, &format!("TTL.STEPS a {step}"));
        rig.expect(watcher, "EXEC", "*-1\r\n");
        assert_contains(&rig.read(tracker), "invalidate");
        assert!(rig.read(subscriber).ends_with(&bulk(event)), "{event}");
    }
}

#[test]
fn values_survive_a_restart_with_every_kind_of_persistence() {
    for (text, save) in [
        ("", "SAVE"),
        ("appendonly yes", "PING"),
        ("appendonly yes", "BGREWRITEAOF"),
        ("appendonly yes\naof-use-rdb-preamble no", "BGREWRITEAOF"),
        (
            "appendonly yes\naof-use-rdb-preamble no\nrename-command RESTORE \"\"",
            "BGREWRITEAOF",
        ),
    ] {
        // One value is longer than any argument may be.
        let text = format!("proto-max-bulk-len 1mb\n{text}");
        let (mut rig, client) = start(&text);
        rig.ask_all(
            client,
            &[
                "NOTE.SET a x",
                "EXPIRE a 100",
                "NOTE.PAD b 2000000",
                "NOTE.STAMP c",
            ],
        );
        // The error replaces the partial reply, and the change is kept with the key's TTL.
        rig.expect(client, "NOTE.FAIL a y", "-ERR too late\r\n");
        rig.ask_and_run(client, save);
        rig.advance_ms(2000);
        let (mut restarted, client) = boot(&text, rig.disk.clone());
        assert_eq!(digest(&mut restarted), digest(&mut rig), "{text}");
        restarted.expect(client, "NOTE.GET a", &bulk("y"));
        restarted.expect(client, "TTL a", ":100\r\n");
        assert_eq!(restarted.stat(client, "unexpected_error_replies"), 0);
    }
}

#[test]
fn node_without_the_extension_refuses_its_files_and_names_the_cause() {
    const IN_RDB: &str = "key 'a' cannot be loaded: data of module test-note";
    for (text, save, cause) in [
        ("", "SAVE", IN_RDB),
        ("appendonly yes", "PING", "NOTE.SET"),
        ("appendonly yes", "BGREWRITEAOF", IN_RDB),
        (
            "appendonly yes\naof-use-rdb-preamble no",
            "BGREWRITEAOF",
            "key 'a' is not supported by this server: data of module test-note",
        ),
    ] {
        let (mut rig, client) = start(text);
        rig.ask(client, "NOTE.SET a x");
        rig.ask_and_run(client, save);
        rig.advance_ms(2000);
        let options = format!("hide-user-data-from-log no\n{text}");
        let plain = Rig::boot(&options, rig.disk.clone());
        assert!(fatal(&plain), "{text}");
        assert_contains(&format!("{:?} {:?}", plain.log, plain.events), cause);
    }
}

#[test]
fn node_without_the_extension_skips_its_values_on_request() {
    for (text, save) in [
        ("", "SAVE"),
        ("appendonly yes\naof-use-rdb-preamble no", "BGREWRITEAOF"),
    ] {
        let (mut rig, client) = start(text);
        rig.ask_all(client, &["NOTE.SET a x", "SET b x"]);
        rig.ask_and_run(client, save);
        rig.advance_ms(2000);
        let options = format!("rdb-skip-unknown yes\nhide-user-data-from-log no\n{text}");
        let mut plain = Rig::boot(&options, rig.disk.clone());
        assert!(
            !fatal(&plain) && plain.logged("test-note"),
            "{:?}",
            plain.log
        );
        let client = plain.client();
        plain.expect(client, "KEYS *", "*1\r\n$1\r\nb\r\n");
    }
}

#[test]
fn extension_cannot_be_unloaded() {
    let (mut rig, client) = start("enable-module-command yes");
    rig.expect_contains(client, "MODULE UNLOAD notes", "compiled in");
    rig.expect(client, "NOTE.SET a x", OK);
}

#[test]
fn value_that_the_extension_rejects_stops_the_load_with_its_reason() {
    let (mut rig, client) = start("");
    rig.ask_all(client, &["NOTE.SET a bad", "SAVE"]);
    let (restarted, _) = boot("hide-user-data-from-log no", rig.disk.clone());
    let reason = "the test-note value of key 'a' cannot be loaded: a bad note";
    assert!(fatal(&restarted) && restarted.logged(reason));
}

#[test]
fn restore_accepts_only_a_complete_valid_value_of_a_known_type() {
    let (mut rig, client) = start("proto-max-bulk-len 1mb");
    let restore = |rig: &mut Rig, client, payload: &[u8]| {
        rig.call(client, &[b"RESTORE", b"a", b"0", payload, b"REPLACE"])
    };
    let good = payload(|out| out.string(b"x"));
    assert_eq!(restore(&mut rig, client, &good), OK);
    for bad in [
        payload(|_| {}),
        payload(|out| out.unsigned(1)),
        payload(|out| out.string(b"bad")),
        payload(|out| [b"x", b"y"].iter().for_each(|it| out.string(*it))),
    ] {
        assert_eq!(restore(&mut rig, client, &bad), "-ERR Bad data format\r\n");
    }
    let growing = payload(|out| out.string(b"growing"));
    assert_contains(&restore(&mut rig, client, &growing), "proto-max-bulk-len");
    rig.expect(client, "NOTE.GET a", &bulk("x"));

    let (mut plain, [client]) = Rig::standalone("").with_clients();
    let reply = restore(&mut plain, client, &good);
    assert_contains(
        &reply,
        "key 'a' is not supported by this server: data of module test-note",
    );
}

#[test]
fn handler_cannot_exceed_its_declaration() {
    let (mut rig, client) = start("");
    rig.ask(client, "SET a x");
    rig.expect_contains(client, "NOTE.SNEAK a", "declares this key as read-only");
    rig.expect(client, "EXISTS a", ":1\r\n");

    let typeless = Extensions::new([&TYPELESS]).unwrap();
    rig.plane = DataPlane::with_extensions(config(""), typeless, 1, START);
    let client = rig.client();
    rig.expect_contains(client, "TYPELESS.SET a", "does not list the type test-note");
}
