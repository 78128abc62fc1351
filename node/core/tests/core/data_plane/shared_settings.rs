//! The hooks for the shared settings of a managed cluster. The tests play the manager.

use core::time::Duration;

use shoal_core::management::{FromManager, ManagerCommand, ToManager};
use shoal_core::{ClientId, DataEvent, NotApplied, Ticket, ToData};
use shoal_resp::{BytesMut, Decoder, Frame, Limits};

use crate::support::files::disk_with;
use crate::support::{Rig, assert_contains, bulk, encode_args, node_id, whole_cluster};

const OK: &str = "+OK\r\n";
const MANAGED: &str = "cluster-enabled yes\ncluster-name orders\ncluster-auth require\n\
    cluster-auth-secret 0123456789abcdef0123456789abcdef\ncluster-managed yes\n\
    repl-diskless-sync no\n";

/// A managed node, with the connection of its manager, a client, and the current document.
struct Node {
    rig: Rig,
    manager: ClientId,
    client: ClientId,
    document: Vec<u8>,
}

impl Node {
    /// Returns a node that serves clients, and has no shared settings yet.
    fn local(lines: &str) -> Self {
        Self::of(Rig::standalone(&format!("{MANAGED}{lines}")))
    }

    fn of(mut rig: Rig) -> Self {
        rig.set_view(whole_cluster());
        rig.run_pending();
        let manager = rig.plane.connect_manager(rig.now).expect("managed");
        rig.plane.handle_manager(rig.now, FromManager::Refuse(None));
        let client = rig.client();
        Self {
            rig,
            manager,
            client,
            document: Vec::new(),
        }
    }

    /// Returns a node that has applied its own settings as the first document.
    fn shared(lines: &str) -> Self {
        Self::local(lines).share()
    }

    fn share(mut self) -> Self {
        self.document = self.export();
        assert_eq!(self.apply("APPLY"), OK);
        self
    }

    fn request(&mut self, args: &[&[u8]]) -> Frame {
        let request = [&[b"CLUSTER".as_slice(), b"MANAGER"], args].concat();
        self.rig.write(self.manager, &encode_args(request));
        self.rig.drain();
        let mut reply = BytesMut::from(&self.rig.read_bytes(self.manager)[..]);
        let frame = Decoder::new(Limits::default()).decode(&mut reply);
        frame.expect("valid RESP").expect("a reply")
    }

    fn export(&mut self) -> Vec<u8> {
        let reply = self.request(&[b"EXPORT"]);
        reply.as_bytes().expect("a document").to_vec()
    }

    fn apply(&mut self, request: &str) -> String {
        let args: [&[u8]; 4] = [b"CLUSTER", b"MANAGER", request.as_bytes(), &self.document];
        self.rig.call(self.manager, &args)
    }

    fn take_command(&mut self) -> Option<ManagerCommand> {
        let mut events = core::mem::take(&mut self.rig.events).into_iter();
        events.find_map(|event| match event {
            DataEvent::Manager(ToManager::Command(command)) => Some(command),
            _ => None,
        })
    }

    /// Executes a forwarded command on the document, and returns the encoded reply.
    fn execute(&mut self, command: &ManagerCommand) -> Vec<u8> {
        let document = self.document.clone();
        let mut args = vec![b"EDIT".as_slice(), &document, command.name.as_bytes()];
        args.extend(command.args.iter().map(|arg| &arg[..]));
        match self.request(&args) {
            Frame::Array(items) => {
                let item = |index: usize| items[index].as_bytes().expect("a bulk").to_vec();
                self.document = item(0);
                item(1)
            }
            error => [b"-", error.as_error().expect("an error"), b"\r\n"].concat(),
        }
    }

    /// Sends an edit, and answers it without applying the new document.
    fn edit_only(&mut self, args: &[&[u8]]) -> String {
        self.edit_as(self.client, args, &[])
    }

    fn edit_as(&mut self, client: ClientId, args: &[&[u8]], requests: &[&str]) -> String {
        assert_eq!(self.rig.call(client, args), "");
        let command = self.take_command().expect("a forwarded command");
        let reply = self.execute(&command);
        for request in requests {
            assert_eq!(self.apply(request), OK);
        }
        let message = FromManager::Reply(command.ticket, reply);
        self.rig.plane.handle_manager(self.rig.now, message);
        self.rig.drain();
        self.rig.read(client)
    }

    /// Sends an edit, applies the new document, and returns the client's reply.
    fn edit(&mut self, command: &str) -> String {
        self.edit_as(self.client, &words(command), &["APPLY"])
    }

    fn load(&mut self, code: &str) -> String {
        self.edit_only(&[b"FUNCTION", b"LOAD", code.as_bytes()])
    }

    fn ask(&mut self, command: &str) -> String {
        self.rig.ask(self.client, command)
    }

    fn login(&mut self, name_and_password: &str) -> ClientId {
        let client = self.rig.client();
        let command = format!("AUTH {name_and_password}");
        self.rig.expect(client, &command, OK);
        client
    }
}

fn words(command: &str) -> Vec<&[u8]> {
    command.split(' ').map(str::as_bytes).collect()
}

fn library(name: &str, function: &str) -> String {
    format!("#!lua name={name}\nredis.register_function('{function}', function() return 7 end)")
}

#[test]
fn edits_are_local_until_the_first_document() {
    let mut node = Node::local("");
    assert_eq!(node.ask("ACL SETUSER app on >pw"), OK);
    assert_eq!(node.ask("CONFIG SET requirepass pw"), OK);
    assert_contains(&node.ask("CLUSTER CONFIG-SET hz 20"), "no shared settings");
    assert!(node.take_command().is_none());
    let mut node = node.share();
    // The local password has revoked the client's login.
    assert_eq!(node.rig.closed, [node.client].into());
    node.client = node.login("pw");
    node.login("app pw");
    assert_eq!(node.edit_only(&words("ACL DELUSER app")), ":1\r\n");
    node.login("app pw");
}

#[test]
fn shared_edits_reply_like_local_commands_and_give_the_same_settings() {
    let (mut local, mut shared) = (Node::local(""), Node::shared(""));
    let (one, clash) = (library("one", "f"), library("two", "F"));
    let mut source = Node::local("");
    let load: [&[u8]; 3] = [b"FUNCTION", b"LOAD", one.as_bytes()];
    source.rig.call(source.client, &load);
    source.rig.write(source.client, b"FUNCTION DUMP\r\n");
    let dump = source.rig.read_bytes(source.client);
    let start = dump.iter().position(|byte| *byte == b'\n').unwrap() + 1;
    let dump = &dump[start..dump.len() - 2];
    let mut commands: Vec<Vec<&[u8]>> = vec![
        load.into(),
        load.into(),
        vec![b"FUNCTION", b"LOAD", b"REPLACE", one.as_bytes()],
        vec![b"FUNCTION", b"LOAD", b"NOW", one.as_bytes()],
        vec![b"FUNCTION", b"LOAD", clash.as_bytes()],
        vec![b"FUNCTION", b"LOAD", b"#!lua name=bad\nreturn ("],
        vec![b"FUNCTION", b"RESTORE", dump],
        vec![b"FUNCTION", b"RESTORE", dump, b"REPLACE"],
        words("FUNCTION DELETE one"),
        vec![b"FUNCTION", b"RESTORE", dump, b"FLUSH"],
        vec![b"ACL", b"SETUSER", b"a b"],
    ];
    let lines = [
        "FUNCTION RESTORE garbage",
        "FUNCTION RESTORE garbage HOW",
        "FUNCTION DELETE two",
        "FUNCTION FLUSH NOW",
        "FUNCTION FLUSH SYNC SYNC",
        "FUNCTION FLUSH async",
        "ACL SETUSER app on >pw ~a* +@read (+set ~b)",
        "ACL SETUSER app +get +nothing",
        "ACL SETUSER app (+get",
        "ACL SETUSER other",
        "ACL DELUSER other default",
        "ACL DELUSER other other nobody",
    ];
    commands.extend(lines.map(words));
    for args in commands {
        let reply = shared.edit_as(shared.client, &args, &["APPLY", "APPLY-LIBRARIES"]);
        assert_eq!(reply, local.rig.call(local.client, &args));
        assert_eq!(shared.document, local.export(), "after {reply}");
        for query in ["ACL LIST", "FUNCTION LIST WITHCODE"] {
            assert_eq!(shared.ask(query), local.ask(query));
        }
    }
}

#[test]
fn applied_users_keep_their_clients_and_deleted_users_lose_them() {
    let mut node = Node::shared("");
    node.edit("ACL SETUSER app on >pw ~* &* +@all");
    node.edit("ACL SETUSER old on >pw ~* +@all");
    let [app, subscriber, old] = ["app pw", "app pw", "old pw"].map(|it| node.login(it));
    node.rig.ask(subscriber, "SUBSCRIBE news");
    assert_eq!(node.apply("APPLY"), OK);
    node.edit("ACL SETUSER app -set >new");
    assert!(node.rig.closed.is_empty());
    node.rig.expect(app, "GET a", "$-1\r\n");
    node.rig.expect_prefix(app, "SET a 1", "-NOPERM");
    node.edit("ACL DELUSER old");
    node.edit("ACL SETUSER app resetchannels");
    assert_eq!(node.rig.closed, [subscriber, old].into());
}

/// Lets the node freeze, and returns the ticket of the check that it then requests.
fn thaw(node: &mut Node) -> Ticket {
    node.rig.now.instant += Duration::from_secs(20);
    node.rig.expect(node.client, "GET a", "");
    let check = node.rig.events.iter().rev().find_map(|event| match event {
        DataEvent::Manager(ToManager::CheckSettings(check)) => Some(*check),
        _ => None,
    });
    check.expect("a check of the settings")
}

#[test]
fn thawed_node_withholds_replies_and_messages_until_its_last_check() {
    let mut node = Node::shared("");
    node.edit("ACL SETUSER app on >old >new ~* &* +@all");
    let [revoked, valid] = ["app old", "app new"].map(|login| node.login(login));
    for subscriber in [revoked, valid] {
        node.rig.ask(subscriber, "SUBSCRIBE news");
    }
    node.edit_only(&words("ACL SETUSER app <old"));
    let (first, last) = (thaw(&mut node), thaw(&mut node));
    node.rig.control(ToData::Published {
        channel: "news".into(),
        message: "secret".into(),
        shard: false,
    });
    for check in [first, last] {
        for client in [node.client, revoked, valid] {
            assert_eq!(node.rig.read(client), "");
        }
        assert_eq!(node.apply("APPLY"), OK);
        let message = FromManager::SettingsChecked(check);
        node.rig.plane.handle_manager(node.rig.now, message);
        node.rig.drain();
    }
    node.rig.expect_output(node.client, "$-1\r\n$-1\r\n");
    assert_contains(&node.rig.read(valid), "secret");
    assert_eq!(node.rig.read(revoked), "");
    assert_eq!(node.rig.closed, [revoked].into());
}

#[test]
fn deleting_a_user_discards_the_replies_of_its_closing_client() {
    let mut node = Node::local("");
    assert_eq!(node.ask("ACL SETUSER app on >pw ~* +@all"), OK);
    let app = node.login("app pw");
    node.rig.write(app, b"SET a secret\r\nGET a\r\nQUIT\r\n");
    assert_eq!(node.ask("ACL DELUSER app"), ":1\r\n");
    assert!(node.rig.plane.should_discard_output(app));
    assert_eq!(node.rig.read(app), "");
}

#[test]
fn hello_with_a_second_login_is_not_exempt_from_renaming() {
    let mut node = Node::local("rename-command HELLO \"\"");
    let reply = node.ask("HELLO 2 AUTH shoal-node x AUTH default x");
    assert!(reply.starts_with("-ERR unknown command"), "{reply}");
}

#[test]
fn client_that_deletes_its_own_user_gets_the_reply_and_is_then_closed() {
    let mut node = Node::shared("");
    node.edit("ACL SETUSER admin on >pw +@all");
    let admin = node.login("admin pw");
    let reply = node.edit_as(admin, &words("ACL DELUSER admin"), &["APPLY"]);
    assert_eq!(reply, ":1\r\n");
    assert_eq!(node.rig.closed, [admin].into());
}

#[test]
fn edit_in_a_transaction_or_script_is_refused() {
    let mut node = Node::local("");
    let early = node.rig.client();
    node.rig
        .multi(early, &["ACL SETUSER app", "FUNCTION FLUSH"]);
    let mut node = node.share();
    let refusal = "-ERR Command not allowed inside a transaction\r\n";
    assert_eq!(
        node.rig.ask(early, "EXEC"),
        format!("*2\r\n{refusal}{refusal}")
    );
    for command in ["ACL SETUSER app", "ACL LOAD", "FUNCTION FLUSH"] {
        node.ask("MULTI");
        assert_eq!(node.ask(command), refusal);
        assert_contains(&node.ask("EXEC"), "EXECABORT");
    }
    node.rig.multi(node.client, &["CLUSTER CONFIG-SET hz 20"]);
    assert_eq!(node.ask("EXEC"), format!("*1\r\n{refusal}"));
    for call in ["'ACL','SETUSER','a'", "'CLUSTER','CONFIG-SET','hz','20'"] {
        assert!(
            node.ask(&format!("EVAL redis.call({call}) 0"))
                .starts_with("-ERR")
        );
    }
    assert!(node.take_command().is_none());
}

#[test]
fn replica_forwards_library_edits_but_does_not_apply_libraries() {
    let mut node = Node::shared("");
    node.rig.become_replica_of(node_id(b'b'), "10.0.0.2", 6379);
    assert_eq!(node.load(&library("one", "f")), bulk("one"));
    assert_contains(&node.apply("APPLY-LIBRARIES"), "-READONLY");
    assert_eq!(node.ask("FUNCTION LIST"), "*0\r\n");
}

#[test]
fn applied_libraries_are_one_write_that_waits_for_a_pause() {
    let mut node = Node::shared("");
    let replica = node.rig.replica();
    node.rig.run_pending();
    node.rig.read(replica);
    node.ask("CLIENT PAUSE 100000 WRITE");
    assert_eq!(node.apply("APPLY-LIBRARIES"), OK);
    node.load(&library("one", "f"));
    node.load(&library("two", "g"));
    assert_eq!(node.apply("APPLY-LIBRARIES"), "");
    assert_eq!(node.ask("FUNCTION LIST"), "*0\r\n");
    node.ask("CLIENT UNPAUSE");
    node.rig.expect_output(node.manager, OK);
    assert_eq!(node.ask("FCALL g 0"), ":7\r\n");
    assert_eq!(node.apply("APPLY-LIBRARIES"), OK);
    assert_eq!(node.rig.read(replica).matches("RESTORE").count(), 1);
}

#[test]
fn applied_libraries_wait_for_a_running_script() {
    let mut node = Node::shared("");
    node.load(&library("one", "f"));
    let script: [&[u8]; 3] = [b"EVAL", b"for _ = 1, 5e6 do end return 1", b"0"];
    assert_eq!(node.rig.call(node.client, &script), "");
    assert_eq!(node.apply("APPLY-LIBRARIES"), "");
    node.rig.advance_ms(50);
    node.rig.expect_output(node.client, ":1\r\n");
    node.rig.expect_output(node.manager, OK);
    assert_eq!(node.ask("FCALL f 0"), ":7\r\n");
}

#[test]
fn applied_libraries_are_refused_like_other_writes_unless_nothing_changes() {
    let mut node = Node::shared("min-replicas-to-write 1");
    assert_eq!(node.apply("APPLY-LIBRARIES"), OK);
    assert_eq!(node.load(&library("one", "f")), bulk("one"));
    assert_contains(&node.apply("APPLY-LIBRARIES"), "-NOREPLICAS");
}

#[test]
fn applied_libraries_return_from_the_aof_although_edits_are_forwarded() {
    let lines = format!("{MANAGED}appendonly yes\nappendfsync always");
    let mut node = Node::of(Rig::from_disk(&lines, Default::default())).share();
    node.load(&library("one", "f"));
    assert_eq!(node.apply("APPLY-LIBRARIES"), OK);
    node.rig.run_pending();
    let mut rig = Rig::from_disk(&lines, node.rig.disk);
    let manager = rig.plane.connect_manager(rig.now).unwrap();
    for (request, reply) in [("APPLY", OK), ("APPLY-LIBRARIES", "-LOADING")] {
        let args: [&[u8]; 4] = [b"CLUSTER", b"MANAGER", request.as_bytes(), &node.document];
        assert_contains(&rig.call(manager, &args), reply);
    }
    assert_eq!(Node::of(rig).ask("FCALL f 0"), ":7\r\n");
}

#[test]
fn shared_option_is_refused_by_config_set_until_it_is_unset() {
    let mut node = Node::shared("");
    assert_eq!(node.edit("CLUSTER CONFIG-SET maxmemory 1gb timeout 9"), OK);
    for pairs in ["hz 20 TIMEOUT 1", "requirepass pw", "cluster-autopilot yes"] {
        let reply = node.ask(&format!("CONFIG SET {pairs}"));
        assert_contains(&reply, "use CLUSTER CONFIG-SET");
    }
    assert_eq!(node.rig.plane.config().hz(), 10);
    assert_eq!(node.edit("CLUSTER CONFIG-UNSET timeout"), OK);
    assert_contains(&node.ask("CONFIG GET timeout"), &bulk(9));
    assert_eq!(node.ask("CONFIG SET timeout 1"), OK);
}

#[test]
fn node_user_overrides_a_shared_option_until_the_next_document() {
    let mut node = Node::shared("");
    node.edit("CLUSTER CONFIG-SET timeout 9");
    node.rig.expect(node.manager, "CONFIG SET timeout 1", OK);
    assert!(node.rig.logged("overrides the shared option 'timeout'"));
    node.rig
        .expect_prefix(node.manager, "CONFIG SET requirepass pw", "-ERR");
    node.apply("APPLY");
    assert_contains(&node.ask("CONFIG GET timeout"), &bulk(9));
}

#[test]
fn options_of_synchronous_replication_go_to_the_voters_only_alone() {
    let mut node = Node::shared("");
    let reply = node.edit("CLUSTER CONFIG-SET timeout 9 sync-replication yes");
    assert_contains(&reply, "of its own");
    node.rig
        .block(node.client, "CLUSTER CONFIG-SET sync-replication yes");
    assert!(node.take_command().is_none());
    let mut messages = node.rig.messages().into_iter();
    assert!(messages.any(|it| matches!(it, shoal_core::ToControl::Voters { .. })));
}

#[test]
fn option_that_the_driver_refuses_leaves_users_and_other_options_applied() {
    let mut node = Node::shared("");
    node.edit_only(&words(
        "CLUSTER CONFIG-SET maxclients 99999 loglevel warning timeout 9",
    ));
    node.edit_only(&words("ACL SETUSER app on >pw"));
    node.rig.options_refused = Some(NotApplied {
        option: "maxclients",
        reason: "too few descriptors".into(),
    });
    let reply = node.apply("APPLY");
    assert!(reply.starts_with("-PARTIAL "), "{reply}");
    assert_contains(&reply, "option 'maxclients' (too few descriptors)");
    node.login("app pw");
    assert_eq!(node.rig.plane.config().maxclients(), 10_000);
    assert_contains(&node.ask("CONFIG GET timeout"), &bulk(9));
    assert!(node.rig.has_event(
        |it| matches!(it, DataEvent::OptionsChanged { names, .. } if names == &["loglevel"])
    ));
    assert_eq!(node.apply("APPLY"), OK);
    assert_eq!(node.rig.plane.config().maxclients(), 99_999);
}

#[test]
fn config_rewrite_writes_no_shared_option_or_user() {
    let mut node = Node::local("timeout 5");
    assert_eq!(
        node.ask("CONFIG SET requirepass first lfu-log-factor 2"),
        OK
    );
    assert_eq!(node.ask("AUTH first"), OK);
    let mut node = node.share();
    node.edit("CLUSTER CONFIG-SET timeout 9 maxmemory 1gb requirepass second");
    node.client = node.login("second");
    node.edit("ACL SETUSER app on >pw");
    let text = String::from_utf8(node.rig.plane.rewritten_config(b"timeout 5\n")).unwrap();
    assert!(
        text.starts_with("timeout 5\n") && text.contains("\nlfu-log-factor 2\n"),
        "{text}"
    );
    for part in ["timeout 9", "maxmemory ", "requirepass", "user "] {
        assert!(!text.contains(part), "{text}");
    }
}

#[test]
fn acl_file_is_written_by_save_and_imported_only_by_load() {
    let mut node = Node::local("aclfile /users.acl");
    node.rig.disk = disk_with("/users.acl", b"user filed on >pw +@all\n");
    let mut node = node.share();
    node.edit("ACL SETUSER app on >pw");
    assert!(!node.ask("ACL USERS").contains("filed"));
    assert_eq!(node.edit("ACL LOAD"), OK);
    assert_eq!(
        node.ask("ACL USERS"),
        format!("*2\r\n{}{}", bulk("default"), bulk("filed"))
    );
    node.edit("ACL SETUSER saved");
    assert_eq!(node.ask("ACL SAVE"), OK);
    node.edit("ACL DELUSER saved");
    node.edit("ACL LOAD");
    assert_contains(&node.ask("ACL USERS"), "saved");
    node.rig.disk = disk_with("/users.acl", b"nonsense");
    assert_contains(&node.edit("ACL LOAD"), "-ERR /users.acl:1 should start");
}

#[test]
fn users_of_the_sentinel_port_stay_local() {
    let mut node = Node::shared("sentinel-port 26379");
    let peer = shoal_core::PeerInfo {
        addr: "127.0.0.1:50001".into(),
        ..Default::default()
    };
    let sentinel = node.rig.plane.connect_sentinel(node.rig.now, peer).unwrap();
    node.rig.expect(sentinel, "ACL SETUSER watcher", OK);
    node.edit("ACL SETUSER app");
    let users = format!("*2\r\n{}{}", bulk("default"), bulk("watcher"));
    node.rig.expect(sentinel, "ACL USERS", &users);
}

#[test]
fn thawed_node_lets_no_inherited_password_administer_the_sentinel_port() {
    let mut node = Node::shared("sentinel-port 26379");
    node.edit("ACL SETUSER default >old");
    node.client = node.login("old");
    let peer = shoal_core::PeerInfo::default();
    let sentinel = node.rig.plane.connect_sentinel(node.rig.now, peer).unwrap();
    let check = thaw(&mut node);
    node.rig.expect(sentinel, "AUTH old", OK);
    let create = "ACL SETUSER late on >pw +@all";
    for command in [create, "SENTINEL FAILOVER mymaster"] {
        node.rig.expect_prefix(sentinel, command, "-NOPERM");
    }
    let message = FromManager::SettingsChecked(check);
    node.rig.plane.handle_manager(node.rig.now, message);
    node.rig.expect(sentinel, create, OK);
}

#[test]
fn monitor_and_slow_log_hide_the_channels_that_a_reader_of_all_keys_may_not_use() {
    let mut node = Node::shared("slowlog-log-slower-than 0");
    node.edit("ACL SETUSER app on >pw ~* resetchannels &news +@all");
    let [app, monitor] = ["app pw"; 2].map(|login| node.login(login));
    node.rig.expect(monitor, "MONITOR", OK);
    node.ask("GET some-key");
    node.ask("PUBLISH news headline");
    node.ask("PUBLISH private text");
    node.ask("SPUBLISH private text");
    node.ask("SUBSCRIBE private");
    let watched = node.rig.read(monitor);
    assert_contains(&watched, "headline");
    for report in [watched, node.rig.ask(app, "SLOWLOG GET -1")] {
        assert_contains(&report, "some-key");
        assert!(!report.contains("private"), "{report}");
    }
}

#[test]
fn passwords_appear_in_no_log_reply_or_document() {
    let mut node = Node::shared("slowlog-log-slower-than 0\nloglevel debug");
    node.edit("ACL SETUSER admin on >pw ~* &* +@all");
    node.client = node.login("admin pw");
    let monitor = node.login("admin pw");
    node.rig.ask(monitor, "MONITOR");
    let edits = [
        "CLUSTER CONFIG-SET timeout 9 requirepass hunter2",
        "CLUSTER CONFIG-SET masterauth hunter2",
        "CLUSTER CONFIG-SET timeout requirepass hunter2 x x",
        "ACL SETUSER app >hunter2",
        "ACL SETUSER app <hunter22",
        "ACL SETUSER app (+get >hunter2)",
    ];
    let mut shown = String::new();
    for edit in edits {
        shown += &node.edit(edit);
    }
    node.login("hunter2");
    shown += &node.ask("SLOWLOG GET 100");
    assert_contains(&shown, "CONFIG-SET");
    shown += &(node.rig.read(monitor) + &node.rig.log.concat());
    shown += &String::from_utf8_lossy(&node.document);
    assert!(!shown.contains("hunter2"), "{shown}");
}

#[test]
fn oversized_edit_or_invalid_document_is_refused_and_changes_nothing() {
    let mut node = Node::shared("");
    let padded = |name, len| format!("{}--{}", library(name, name), "x".repeat(len));
    assert_eq!(node.load(&padded("one", 600_000)), bulk("one"));
    let before = node.document.clone();
    assert_contains(&node.load(&padded("two", 600_000)), "limit is 983040");
    assert_eq!(node.document, before);
    let huge = padded("two", 1 << 20);
    let reply = node
        .rig
        .call(node.client, &[b"FUNCTION", b"LOAD", huge.as_bytes()]);
    assert_contains(&reply, "limit is 1048576");
    node.document.pop();
    for request in ["APPLY", "APPLY-LIBRARIES"] {
        assert_contains(
            &node.apply(request),
            "-ERR The settings document is damaged",
        );
    }
}

#[test]
fn node_that_refuses_clients_evicts_no_key() {
    let mut node = Node::local("maxmemory-policy allkeys-random");
    node.ask("SET a 1");
    let refuse = |node: &mut Node, reason| {
        let message = FromManager::Refuse(reason);
        node.rig.plane.handle_manager(node.rig.now, message);
        node.rig.ask(node.manager, "CONFIG SET maxmemory 1");
        node.rig.advance_ms(200);
        node.rig.ask(node.manager, "DBSIZE")
    };
    assert_eq!(refuse(&mut node, Some("starting".into())), ":1\r\n");
    assert_eq!(refuse(&mut node, None), ":0\r\n");
}

#[test]
fn full_node_refuses_to_add_shared_libraries_but_deletes_them() {
    let mut node = Node::shared("");
    node.ask("SET a 1");
    assert_eq!(node.edit("CLUSTER CONFIG-SET maxmemory 1"), OK);
    for command in ["FUNCTION LOAD code", "FUNCTION RESTORE payload"] {
        assert!(node.ask(command).starts_with("-OOM"), "{command}");
    }
    assert_eq!(node.edit("FUNCTION FLUSH"), OK);
}

#[test]
fn starting_node_expires_no_key_and_accepts_no_follower_before_it_has_the_shared_standby() {
    const FOLLOW: &str = "CLIENT IMPORT-SOURCE ON";
    let mut old = Node::shared("");
    assert_eq!(old.edit("CLUSTER CONFIG-SET standby yes"), OK);
    assert_contains(&old.ask("FUNCTION FLUSH"), "-STANDBY");
    old.rig.ask_all(old.client, &[FOLLOW, "SET k 1 PXAT 1"]);
    old.load(&library("one", "f"));
    assert_eq!(old.apply("APPLY-LIBRARIES"), OK);
    old.rig.ask_and_run(old.client, "SAVE");

    let mut rig = Rig::from_disk(MANAGED, old.rig.disk);
    rig.set_view(whole_cluster());
    rig.advance_ms(5000);
    let manager = rig.plane.connect_manager(rig.now).unwrap();
    rig.expect_prefix(manager, FOLLOW, "-LOADING");
    assert_eq!(
        rig.call(manager, &[b"CLUSTER", b"MANAGER", b"APPLY", &old.document]),
        OK
    );
    let mut node = Node::of(rig);
    node.rig.advance_ms(1000);
    assert_eq!(node.ask("DBSIZE"), ":1\r\n");
    node.document = old.document;
    assert_eq!(node.edit("CLUSTER CONFIG-SET standby no"), OK);
    node.rig.advance_ms(1000);
    assert_eq!(node.ask("DBSIZE"), ":0\r\n");
}
