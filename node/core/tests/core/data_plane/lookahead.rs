//! A replica prefetches the keys of the commands that it is about to apply.

use shoal_core::PrimaryLinkInput;

use crate::support::net::Net;
use crate::support::{bulk, encode};

#[test]
fn prefetched_commands_reach_their_keys_however_the_stream_is_split() {
    let mut stream = Vec::new();
    for n in 0..30 {
        let (incr, long) = (format!("INCR k{n}"), format!("RPUSH l{}", " e".repeat(70)));
        for command in [
            "SELECT 1", &incr, "PING", "MULTI", &incr, "SELECT 0", &incr, "EXEC",
        ] {
            stream.extend(encode(command));
        }
        if n % 10 == 9 {
            stream.extend([encode(&long), b"\nINCR inline\r\n".to_vec()].concat());
        }
    }
    for len in [1, 23, 100, 1000, stream.len()] {
        let (mut rig, [client]) = Net::replicated("").rigs.remove(1).with_clients();
        for part in stream.chunks(len) {
            rig.primary_link(PrimaryLinkInput::Bytes(part));
            rig.drain();
        }
        rig.expect(client, "LLEN l", ":210\r\n");
        rig.expect(client, "GET inline", &bulk(3));
        for db in 0..2 {
            rig.ask(client, &format!("SELECT {db}"));
            for n in 0..30 {
                rig.expect(client, &format!("GET k{n}"), &bulk(db + 1));
            }
        }
    }
}
