//! The `rename-command` option, and the `MODULE` stubs.

use crate::support::{Rig, encode};

#[test]
fn renamed_command_is_available_only_under_new_name() {
    let mut rig = Rig::standalone("rename-command FLUSHDB badger\nrename-command keys \"\"\n");
    let client = rig.client();
    for (command, reply) in [
        (
            "FLUSHDB",
            "-ERR unknown command 'FLUSHDB', with args beginning with: \r\n",
        ),
        (
            "KEYS *",
            "-ERR unknown command 'KEYS', with args beginning with: '*' \r\n",
        ),
        ("Badger", "+OK\r\n"),
        ("SET a 1", "+OK\r\n"),
        ("CONFIG GET port", "*2\r\n$4\r\nport\r\n$4\r\n6379\r\n"),
    ] {
        rig.expect(client, command, reply);
    }
    let script = encode("EVAL return(redis.pcall('flushdb').err) 0");
    assert!(rig.send(client, &script).contains("Unknown Redis command"));
    let script = encode("EVAL return(redis.pcall('badger').ok) 0");
    assert_eq!(rig.send(client, &script), "$2\r\nOK\r\n");
}

#[test]
fn acl_rules_use_original_name_of_renamed_command() {
    let (mut rig, [client]) = Rig::standalone("rename-command GET fetch\n").with_clients();
    rig.ask(client, "ACL SETUSER alice on nopass +get ~*");
    rig.ask(client, "AUTH alice x");
    rig.expect(client, "FETCH a", "$-1\r\n");
    let expected = "-NOPERM User alice has no permissions to run the 'set' command\r\n";
    rig.expect(client, "SET a 1", expected);
}

#[test]
fn module_list_is_empty_and_module_load_fails() {
    let (mut rig, [client]) = Rig::standalone("enable-module-command yes\n").with_clients();
    rig.expect(client, "MODULE LIST", "*0\r\n");
    let expected = "-ERR Error loading the extension. Please check the server logs.\r\n";
    rig.expect(client, "MODULE LOAD /tmp/x.so", expected);
    assert!(rig.logged("Cannot load the module"));
    let expected = "-ERR Error unloading module: no such module with that name\r\n";
    rig.expect(client, "MODULE UNLOAD x", expected);
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    rig.expect_prefix(client, "MODULE LOAD x", "-ERR MODULE command not allowed.");
}
