//! `CONFIG SET` of the options that the control plane applies.

use shoal_sim::World;

use crate::support::{A, B, WorldExt, cluster};

/// Sends the commands to A in one write, and returns the replies.
fn pipeline(world: &mut World, commands: &[&str]) -> String {
    let client = world.client(A);
    world.send(client, (commands.join("\r\n") + "\r\n").as_bytes());
    world.advance_ms(50);
    world.read(client)
}

#[test]
fn pipelined_command_sees_the_endpoint_type_of_the_preceding_config_set() {
    let set = "CONFIG SET cluster-preferred-endpoint-type unknown-endpoint";
    // The driver applies `maxclients`.
    for set in [set, &format!("{set} maxclients 500")] {
        let replies = pipeline(&mut cluster(&[]), &[set, "GET foo"]);
        assert_eq!(replies, "+OK\r\n-MOVED 12182 :7000\r\n");
    }
}

#[test]
fn pipelined_command_sees_the_host_name_of_the_preceding_config_set() {
    let mut world = cluster(&[]);
    let set = "CONFIG SET cluster-announce-hostname new.example";
    let replies = pipeline(&mut world, &["CLUSTER SLOTS", set, "CLUSTER SLOTS"]);
    assert_eq!(replies.matches("new.example").count(), 1, "{replies}");
}

#[test]
fn pipelined_command_sees_the_availability_rules_of_the_preceding_config_set() {
    for option in [
        "cluster-allow-reads-when-down yes",
        "cluster-require-full-coverage no",
    ] {
        let mut world = cluster(&[]);
        world.kill(B);
        world.wait_for(20_000, |world| !world.is_healthy());
        world.advance_ms(10_000);
        let set = format!("CONFIG SET {option}");
        let replies = pipeline(&mut world, &["GET b", &set, "GET b"]);
        assert_eq!(
            replies, "-CLUSTERDOWN The cluster is down\r\n+OK\r\n$-1\r\n",
            "{option}"
        );
    }
}

#[test]
fn config_set_in_a_transaction_takes_effect_before_the_next_request() {
    let set = "CONFIG SET cluster-preferred-endpoint-type unknown-endpoint";
    let commands = ["MULTI", "INCR b", set, "INCR b", "EXEC", "GET foo"];
    let replies = pipeline(&mut cluster(&[]), &commands);
    let expected = "*3\r\n:1\r\n+OK\r\n:2\r\n-MOVED 12182 :7000\r\n";
    assert!(replies.ends_with(expected), "{replies}");
}
