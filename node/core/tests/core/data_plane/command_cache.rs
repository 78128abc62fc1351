//! The cached replies of `COMMAND`.

use shoal_keyspace::command::reply;
use shoal_resp::{Args, ReplyWriter, Version};

use crate::support::{Rig, encode};

type Write = fn(Args<'_>, &mut ReplyWriter<'_>);

#[test]
fn cached_command_reply_matches_the_subcommand_arguments_and_resp_version() {
    let mut rig = Rig::standalone("");
    let clients = [
        (rig.client(), Version::Resp2),
        (rig.resp3_client(), Version::Resp3),
    ];
    let cases: [(&str, Write); 5] = [
        ("COMMAND", |_, out| reply::all(out)),
        ("COMMAND DOCS", reply::docs),
        ("COMMAND DOCS get", reply::docs),
        ("COMMAND LIST", reply::list),
        ("COMMAND INFO set", reply::info),
    ];
    for (command, write) in cases.repeat(2) {
        for (client, version) in clients {
            let (args, mut expected) = (
                Vec::from_iter(command.split(' ').map(str::as_bytes)),
                Vec::new(),
            );
            write(
                Args::from_slices(&args),
                &mut ReplyWriter::new(&mut expected, version),
            );
            rig.write(client, &encode(command));
            assert!(
                rig.read_bytes(client) == expected,
                "{command} in {version:?}"
            );
        }
    }
}
