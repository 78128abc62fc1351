//! The CPU time of `GET` and `SET` for values of 1 KiB to 1 MiB, over many keys.
//!
//! The last column compares with a [`BareServer`]. The servers are standalone, and share one core
//! with the clients.

use std::error::Error;
use std::time::Duration;

use crate::affinity::OneCore;
use crate::bare_server::BareServer;
use crate::clients::{Clients, Workload};
use crate::parts::comparison::Comparison;
use crate::program::Program;
use crate::server::Server;
use crate::strings::Strings;
use crate::{Scale, chosen};

const CASES: [[Strings; 2]; 5] = [
    get_and_set::<{ 1 << 10 }>(),
    get_and_set::<{ 4 << 10 }>(),
    get_and_set::<{ 16 << 10 }>(),
    get_and_set::<{ 128 << 10 }>(),
    get_and_set::<{ 1 << 20 }>(),
];
const RUN_TIME: Duration = Duration::from_millis(25);

pub(crate) fn compare(scale: Scale) -> Result<(), Box<dyn Error>> {
    let mut cases = CASES.concat();
    cases.retain(|case| chosen("values", &format!("{case}, many keys")));
    if cases.is_empty() {
        return Ok(());
    }
    let _pinned = OneCore::pin()?;
    let servers = Program::all().map(|program| Server::start_standalone(program, &[]));
    let servers = servers.collect::<Result<Vec<_>, _>>()?;
    let names = Vec::from_iter(
        Program::all()
            .map(Program::label)
            .chain(["bare server".into()]),
    );
    println!("\n{}", Comparison::header_of("CPU µs per command", &names));
    for case in cases {
        for server in &servers {
            case.load(server.port(), scale)?;
        }
        for workload in case.workloads(scale) {
            let label = format!("{case}, many keys, pipeline {}", workload.pipeline);
            println!("{}", measure(&servers, workload, scale)?.row(&label));
        }
    }
    Ok(())
}

const fn get_and_set<const LEN: usize>() -> [Strings; 2] {
    [Strings::get::<LEN>(), Strings::set::<LEN>()]
}

fn measure(
    servers: &[Server],
    workload: Workload,
    scale: Scale,
) -> Result<Comparison, Box<dyn Error>> {
    // All requests of a workload have the same length and the same reply.
    let (mut request, mut connection) = (Vec::new(), servers[0].connect()?);
    (workload.operation.write)(0, 0, &mut request);
    connection.send(&request)?;
    let bare = BareServer::start(request.len(), connection.receive_with_bytes()?.1)?;

    let mut sides = Vec::new();
    for server in servers.iter().map(Some).chain([None]) {
        let port = server.map_or(bare.port, Server::port);
        sides.push((server, Clients::connect(port, workload)?));
    }
    let mut cpu = Comparison::measure(&mut sides, scale.runs.div_ceil(3), |(server, clients)| {
        clients.cpu_per_command(RUN_TIME.mul_f64(scale.time), || {
            Ok([server.map_or_else(|| bare.cpu_nanos(), Server::cpu_nanos)?])
        })
    })?;
    bare.stop()?;
    Ok(cpu.remove(0))
}
