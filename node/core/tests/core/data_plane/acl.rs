//! ACL enforcement, and the effect of user changes on connected clients.

use crate::support::{Rig, assert_contains, encode};

/// Returns a server, a client of the default user, and a client of `alice`, who has `rules`.
fn with_alice(rules: &str) -> (Rig, shoal_core::ClientId, shoal_core::ClientId) {
    let (mut rig, [admin]) = Rig::standalone("").with_clients();
    let command = format!("ACL SETUSER alice on >secret {rules}");
    rig.expect(admin, &command, "+OK\r\n");
    let alice = rig.client();
    rig.expect(alice, "AUTH alice secret", "+OK\r\n");
    (rig, admin, alice)
}

#[test]
fn denied_command_key_or_channel_returns_redis_noperm_error() {
    let (mut rig, _, alice) = with_alice("+get +publish +config|get ~a* &news");
    for (command, reply) in [
        ("GET a1", "$-1\r\n"),
        ("GET b", "-NOPERM No permissions to access a key\r\n"),
        (
            "SET a1 x",
            "-NOPERM User alice has no permissions to run the 'set' command\r\n",
        ),
        (
            "CONFIG SET maxmemory 1",
            "-NOPERM User alice has no permissions to run the 'config|set' command\r\n",
        ),
        ("PUBLISH news x", ":0\r\n"),
        (
            "PUBLISH other x",
            "-NOPERM No permissions to access a channel\r\n",
        ),
    ] {
        rig.expect(alice, command, reply);
    }
}

#[test]
fn noperm_errors_use_old_wording_when_emulating_redis_7_0() {
    let (mut rig, [client]) = Rig::standalone("encoding-version 7.0\n").with_clients();
    rig.ask(client, "ACL SETUSER alice on nopass +get +acl|whoami ~a");
    rig.ask(client, "AUTH alice x");
    let expected =
        "-NOPERM this user has no permissions to access one of the keys used as arguments\r\n";
    rig.expect(client, "GET b", expected);
    let expected = "-NOPERM this user has no permissions to run the 'del' command\r\n";
    rig.expect(client, "DEL a", expected);
}

#[test]
fn key_read_and_write_permissions_are_checked_separately() {
    let (mut rig, _, alice) = with_alice("+@all %R~r %W~w %RW~rw");
    for (command, allowed) in [
        ("GET r", true),
        ("SET r x", false),
        ("SET w x", true),
        ("SET w x GET", false),
        ("SET rw x GET", true),
        ("COPY r w", true),
        ("COPY w r", false),
        ("BITFIELD r GET u8 0", true),
        ("BITFIELD r SET u8 0 1", false),
        ("DEL w", true),
        ("DEL r", false),
    ] {
        let denied = rig.ask(alice, command).starts_with("-NOPERM");
        assert_eq!(denied, !allowed, "{command}");
    }
}

#[test]
fn exec_rechecks_permissions_of_queued_commands() {
    let (mut rig, admin, alice) = with_alice("+@all ~*");
    rig.ask(alice, "MULTI");
    rig.expect(alice, "INCR a", "+QUEUED\r\n");
    rig.ask(admin, "ACL SETUSER alice -incr");
    let expected = "*1\r\n-NOPERM ACLs rules changed between the moment";
    rig.expect_prefix(alice, "EXEC", expected);
    rig.expect_contains(admin, "ACL LOG", "multi");
    rig.ask(alice, "MULTI");
    rig.expect_prefix(alice, "INCR a", "-NOPERM");
    rig.expect_prefix(alice, "EXEC", "-EXECABORT");
}

#[test]
fn script_runs_with_permissions_of_its_caller() {
    let (mut rig, admin, alice) = with_alice("+@all -incr ~a*");
    let script =
        encode("EVAL return{redis.acl_check_cmd('get','a1'),redis.acl_check_cmd('incr','a')} 0");
    assert_eq!(rig.send(alice, &script), "*2\r\n:1\r\n$-1\r\n");
    let reply = rig.ask(alice, "EVAL return(redis.call('incr','a1')) 0");
    let text = "ACL failure in script: User alice has no permissions to run the 'incr' command";
    assert_contains(&reply, text);
    rig.expect_contains(admin, "ACL LOG 1", "lua");
}

#[test]
fn blocked_command_rechecks_permissions_when_woken() {
    let (mut rig, admin, alice) = with_alice("+@all allkeys");
    rig.block(alice, "BLPOP list 0");
    rig.ask(admin, "ACL SETUSER alice resetkeys");
    rig.ask(admin, "LPUSH list x");
    rig.expect_output(alice, "-NOPERM No permissions to access a key\r\n");
}

#[test]
fn acl_deluser_disconnects_clients_of_deleted_user() {
    let (mut rig, admin, alice) = with_alice("+@all");
    rig.expect(admin, "ACL DELUSER alice bob", ":1\r\n");
    assert!(rig.closed.contains(&alice) && !rig.closed.contains(&admin));
    let (mut rig, _, alice) = with_alice("+@all");
    rig.expect(alice, "ACL DELUSER alice", ":1\r\n");
    assert!(rig.closed.contains(&alice));
    let admin = rig.client();
    let expected = "-ERR The 'default' user cannot be removed\r\n";
    rig.expect(admin, "ACL DELUSER default", expected);
}

#[test]
fn commands_get_noperm_after_a_transaction_deletes_its_own_acl_user() {
    let (mut rig, admin, alice) = with_alice("+@all ~a*");
    rig.ask(admin, "SET a1 x");
    rig.ask_all(alice, &["MULTI", "ACL DELUSER alice", "GET a1", "SET a1 y"]);
    let reply = rig.ask(alice, "EXEC");
    let answers: Vec<&str> = reply.split("\r\n").collect();
    assert_eq!(answers[..2], ["*3", ":1"]);
    for answer in &answers[2..4] {
        assert!(answer.starts_with("-NOPERM "), "{reply}");
    }
    assert!(rig.closed.contains(&alice));
    rig.expect(admin, "GET a1", "$1\r\nx\r\n");
}

#[test]
fn acl_rules_still_apply_to_a_running_script_after_its_caller_disconnects() {
    let (mut rig, admin, alice) = with_alice("+eval +set +sort ~a*");
    rig.ask(admin, "RPUSH a2 1");
    let script = "for _ = 1, 30000000 do end redis.pcall('set', 'a1', 1) redis.pcall('set', 'b1', 1) \
         redis.pcall('sort', 'a2', 'by', 'x*', 'store', 'a3') return 1";
    assert_eq!(rig.call(alice, &[b"EVAL", script.as_bytes(), b"0"]), "");
    rig.disconnect(alice);
    rig.advance_ms(500);
    rig.expect(admin, "GET a1", "$1\r\n1\r\n");
    rig.expect(admin, "EXISTS b1 a3", ":0\r\n");
}

#[test]
fn acl_users_survive_config_rewrite_and_restart() {
    let (mut rig, [admin]) = Rig::standalone("").with_clients();
    for user in [
        "o'brien on >secret +get ~it's*",
        "\" on nopass +select|' ~\"a\" (+set ~'b &\"c)",
        " on +get ~a",
        "#1 off ~(a) &b)",
        "(x on +@all -@dangerous %R~#b",
        "жук on ~ж*",
    ] {
        rig.expect(admin, &format!("ACL SETUSER {user}"), "+OK\r\n");
    }
    let users = rig.ask(admin, "ACL LIST");
    let text = String::from_utf8(rig.plane.rewritten_config(b"")).expect("text");
    let mut rig = Rig::standalone(&text);
    rig.plane.load_acl_users(None).expect("valid users");
    let admin = rig.client();
    rig.expect(admin, "ACL LIST", &users);
    // A rule that a config file cannot represent is rejected by `ACL SETUSER`.
    assert_eq!(
        rig.call(admin, &[b"ACL", b"SETUSER", b"u", b"(~ab) +get)"]),
        "-ERR Error in ACL SETUSER modifier '(~ab) +get)': Syntax error\r\n"
    );
}

#[test]
fn acl_setuser_disconnects_subscriber_of_revoked_channel() {
    for (rules, closed) in [
        ("resetchannels &other", true),
        ("resetchannels &news* &other", false),
        ("allchannels", false),
        ("-@all +ping", false),
    ] {
        let (mut rig, admin, alice) = with_alice("+@all &news*");
        rig.expect_prefix(alice, "PSUBSCRIBE news", "-NOPERM");
        rig.ask(alice, "SUBSCRIBE news.sport");
        rig.ask(admin, &format!("ACL SETUSER alice {rules}"));
        assert_eq!(rig.closed.contains(&alice), closed, "{rules}");
    }
}

#[test]
fn acl_log_groups_repeated_denials_into_one_entry_with_a_count() {
    let (mut rig, admin, alice) = with_alice("+get ~a");
    for _ in 0..3 {
        rig.ask(alice, "GET b");
    }
    rig.ask(alice, "AUTH alice wrong");
    let log = rig.ask(admin, "ACL LOG");
    assert!(log.starts_with("*2\r\n"), "{log}");
    assert_contains(&log, "$5\r\ncount\r\n:3\r\n$6\r\nreason\r\n$3\r\nkey\r\n");
    assert!(log.contains("user=alice") && log.contains("entry-id\r\n:1\r\n"));
    let info = rig.ask(admin, "INFO stats");
    assert!(info.contains("acl_access_denied_key:3") && info.contains("acl_access_denied_auth:1"));
    rig.ask(admin, "ACL LOG RESET");
    rig.expect(admin, "ACL LOG", "*0\r\n");
    rig.ask(admin, "CONFIG SET acllog-max-len 1");
    for key in ["x", "y"] {
        rig.ask(alice, &format!("GET {key}"));
    }
    rig.expect_prefix(admin, "ACL LOG", "*1\r\n");
}

#[test]
fn setting_requirepass_affects_only_new_connections() {
    let (mut rig, [old]) = Rig::standalone("").with_clients();
    rig.expect(old, "CONFIG SET requirepass secret", "+OK\r\n");
    rig.expect(old, "PING", "+PONG\r\n");
    let new = rig.client();
    rig.expect(new, "PING", "-NOAUTH Authentication required.\r\n");
    rig.expect(new, "AUTH secret", "+OK\r\n");
    let third = rig.client();
    rig.ask(old, "CONFIG SET requirepass ");
    let expected = "-ERR AUTH <password> called without any password";
    rig.expect_prefix(third, "AUTH x", expected);
    rig.expect(third, "PING", "+PONG\r\n");
}

#[test]
fn by_and_get_options_of_sort_require_permission_to_read_all_keys() {
    let (mut rig, _, alice) = with_alice("+@all ~list %R~w_*");
    rig.ask(alice, "LPUSH list 1 2");
    let denied = "-ERR BY option of SORT denied due to insufficient ACL permissions.\r\n";
    rig.expect(alice, "SORT list BY w_*", denied);
    let denied = "-ERR GET option of SORT denied due to insufficient ACL permissions.\r\n";
    rig.expect(alice, "SORT list GET #", denied);
    let (mut rig, _, alice) = with_alice("+@all ~list %R~*");
    rig.expect(alice, "SORT list BY w_*", "*0\r\n");
}

#[test]
fn acl_load_restores_users_written_by_acl_save() {
    let (mut rig, [admin]) = Rig::standalone("aclfile users.acl\n").with_clients();
    rig.ask(admin, "ACL SETUSER alice on nopass +@all ~*");
    let alice = rig.client();
    rig.ask(alice, "AUTH alice x");
    rig.expect(admin, "ACL SAVE", "+OK\r\n");
    rig.ask(admin, "ACL SETUSER alice off");
    rig.expect(admin, "ACL LOAD", "+OK\r\n");
    rig.expect(alice, "ACL WHOAMI", "$5\r\nalice\r\n");
    rig.expect_contains(admin, "ACL LIST", "user alice on nopass");
}

#[track_caller]
fn load_file(rig: &mut Rig, client: shoal_core::ClientId, text: &str) {
    rig.disk.put("users.acl", text.as_bytes());
    rig.expect(client, "ACL LOAD", "+OK\r\n");
}

/// Creates an unrestricted user and returns a client that is authenticated as that user.
fn log_in(rig: &mut Rig, name: &str) -> shoal_core::ClientId {
    let client = rig.client();
    rig.ask(client, &format!("ACL SETUSER {name} on nopass ~* &* +@all"));
    rig.expect(client, &format!("AUTH {name} x"), "+OK\r\n");
    client
}

#[test]
fn acl_load_keeps_clients_of_remaining_users_and_applies_new_rules() {
    let mut rig = Rig::standalone("aclfile users.acl\n");
    let [same, limited, queued, blocked, disabled, removed] =
        ["same", "app", "app", "app", "disabled", "removed"].map(|name| log_in(&mut rig, name));
    rig.multi(queued, &["SET k v"]);
    rig.ask(blocked, "BLPOP list 0");
    let file = "user same on nopass ~* &* +@all\n\
                user app on >other ~* +@all -@write\n\
                user disabled off ~* +@all\n";
    load_file(&mut rig, same, file);
    assert_eq!(rig.closed, [removed].into());
    rig.expect(disabled, "PING", "+PONG\r\n");
    rig.expect(limited, "GET k", "$-1\r\n");
    rig.expect_prefix(limited, "SET k v", "-NOPERM ");
    rig.expect_prefix(queued, "EXEC", "*1\r\n-NOPERM ");
    rig.expect(same, "RPUSH list x", ":1\r\n");
    assert!(rig.read(blocked).starts_with("-NOPERM "));

    // Clients that stayed connected through `ACL LOAD` are still affected by later changes to their
    // user.
    load_file(&mut rig, same, file);
    rig.ask(same, "ACL SETUSER app +set");
    rig.expect(limited, "SET k v", "+OK\r\n");
    rig.ask(same, "ACL DELUSER app");
    assert!(rig.closed.contains(&limited));
}

#[test]
fn acl_load_closes_only_subscribers_of_denied_channels() {
    for user in ["app", "default"] {
        let (mut rig, [admin]) = Rig::standalone("aclfile users.acl\n").with_clients();
        let mut subscribe = |command: &str| {
            let client = log_in(&mut rig, user);
            rig.ask(client, command);
            client
        };
        let denied = ["SUBSCRIBE a1 b", "PSUBSCRIBE *", "SSUBSCRIBE b"].map(&mut subscribe);
        let [allowed, ..] = ["SUBSCRIBE a1", "PSUBSCRIBE a*", "SSUBSCRIBE a1"].map(subscribe);
        let file = format!("user {user} on nopass ~* &a* +@all\n");
        load_file(&mut rig, admin, &file);
        assert_eq!(rig.closed, denied.into(), "{user}");
        rig.ask(admin, "PUBLISH a1 hello");
        assert!(rig.read(allowed).contains("hello"));
    }
}

#[test]
fn acl_load_replies_to_caller_before_disconnecting_it() {
    for file in ["user bob on nopass\n", "user alice on nopass +@all\n"] {
        let mut rig = Rig::standalone("aclfile users.acl\n");
        let alice = log_in(&mut rig, "alice");
        rig.ask(alice, "HELLO 3");
        rig.ask(alice, "SUBSCRIBE news");
        load_file(&mut rig, alice, file);
        assert!(rig.closed.contains(&alice), "{file}");
    }
}

#[test]
fn acl_load_without_file_fails_and_keeps_users() {
    let (mut rig, [admin]) = Rig::standalone("aclfile users.acl\n").with_clients();
    rig.ask(admin, "ACL SETUSER alice on nopass +@all ~*");
    rig.expect_prefix(admin, "ACL LOAD", "-ERR Error loading ACLs, opening file");
    rig.expect_contains(admin, "ACL USERS", "alice");
    let (mut rig, [admin]) = Rig::standalone("").with_clients();
    let expected = "-ERR This Redis instance is not configured";
    rig.expect_prefix(admin, "ACL LOAD", expected);
}

#[test]
fn users_in_config_are_loaded_and_validated_at_startup() {
    let mut rig = Rig::standalone("user alice on nopass +@all ~*\nuser default off\n");
    assert_eq!(rig.plane.load_acl_users(None), Ok(()));
    let client = rig.client();
    rig.expect(client, "PING", "-NOAUTH Authentication required.\r\n");
    rig.expect(client, "AUTH alice x", "+OK\r\n");
    rig.expect(client, "ACL WHOAMI", "$5\r\nalice\r\n");
    rig.ask(client, "RESET");
    rig.expect(client, "PING", "-NOAUTH Authentication required.\r\n");

    let mut rig = Rig::standalone("user alice +nothing\nhide-user-data-from-log no\n");
    let why = rig.plane.load_acl_users(None).unwrap_err();
    let expected = "Error loading ACL rule '+nothing' for the user named 'alice'";
    assert_contains(&why, expected);
}

#[test]
fn pipelined_get_of_denied_key_fails_between_allowed_commands() {
    let (mut rig, _, alice) = with_alice("+get +set ~a*");
    let pipeline = ["SET a 1", "GET a", "GET b", "GET a"].map(encode).concat();
    assert_eq!(
        rig.send(alice, &pipeline),
        "+OK\r\n$1\r\n1\r\n-NOPERM No permissions to access a key\r\n$1\r\n1\r\n"
    );
}

#[test]
fn acl_file_accepts_bom_utf16_and_any_line_ending() {
    let text = "user default on nopass ~* &* +@all\nuser жук on >secret ~a* +get\n";
    let utf16: Vec<u8> = format!("\u{feff}{text}")
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    let users = |file: Vec<u8>| {
        let mut rig = Rig::standalone("aclfile /users.acl\n");
        rig.plane.load_acl_users(Some(Ok(file)))?;
        let admin = rig.client();
        Ok::<_, String>(rig.ask(admin, "ACL LIST"))
    };
    let clean = users(text.into()).expect("sound");
    assert!(clean.starts_with("*2\r\n"), "{clean}");
    for saved in [
        format!("\u{feff}{text}").into_bytes(),
        text.replace('\n', "\r\n").into(),
        text.replace('\n', "\r").into(),
        utf16,
    ] {
        assert_eq!(users(saved).as_ref(), Ok(&clean));
    }
    let error = users(b"\xff\xfe\0\0u\0\0\0".into()).unwrap_err();
    assert!(
        error.ends_with("/users.acl: it is encoded in UTF-32; save it as UTF-8"),
        "{error}"
    );
}

/// The expected replies are those of Valkey 9.1.2.
#[test]
fn denied_database_returns_valkey_noperm_error() {
    const DENIED: &str = "-NOPERM No permissions to access database\r\n";
    let (mut rig, admin, alice) = with_alice("+@all ~* &* db=1,2");
    for (command, reply) in [
        ("SET k v", DENIED),
        ("PING", "+PONG\r\n"),
        ("SELECT 0", DENIED),
        ("SELECT 99", "-ERR DB index is out of range\r\n"),
        ("SELECT 1", "+OK\r\n"),
        ("SET k v", "+OK\r\n"),
        ("GET k", "$1\r\nv\r\n"),
        ("MOVE k 0", DENIED),
        ("MOVE k 2", ":1\r\n"),
        ("FLUSHALL", DENIED),
        (
            "ACL DRYRUN alice MOVE k 0",
            "$50\r\nUser alice has no permissions to access database 0\r\n",
        ),
        (
            "ACL DRYRUN alice FLUSHALL",
            "$57\r\nUser alice has no permissions to access database FLUSHALL\r\n",
        ),
    ] {
        rig.expect(alice, command, reply);
    }
    let script = "EVAL return(redis.call('select',0)) 0";
    let reply = rig.ask(alice, script);
    let text = "ACL failure in script: No permissions to access database";
    assert_contains(&reply, text);
    let script = "EVAL return{redis.call('select',2),redis.call('get','k')} 0";
    rig.expect(alice, script, "*2\r\n+OK\r\n$1\r\nv\r\n");
    let log = rig.ask(admin, "ACL LOG");
    for word in ["database", "set", "flushall", "lua"] {
        assert!(log.contains(&format!("\r\n{word}\r\n")), "{word}: {log}");
    }
    rig.expect(alice, "MULTI", "+OK\r\n");
    rig.expect(alice, "GET k", "+QUEUED\r\n");
    rig.ask(admin, "ACL SETUSER alice db=0");
    let reply = rig.ask(alice, "EXEC");
    assert!(
        reply.ends_with("following reason: no permission\r\n"),
        "{reply}"
    );
    let expected = "$9\r\ndatabases\r\n$4\r\ndb=0\r\n";
    rig.expect_contains(admin, "ACL GETUSER alice", expected);
    // `databases` is omitted for unrestricted users, because older clients do not expect it.
    let user = rig.ask(admin, "ACL GETUSER default");
    assert!(!user.contains("databases"), "{user}");
}
