//! The CPU time that self-management adds to an idle cluster of six nodes with three voters.

use std::error::Error;
use std::thread;
use std::time::{Duration, Instant};

use crate::parts::comparison::Comparison;
use crate::program::Program;
use crate::server::Server;
use crate::{Scale, chosen};

const NODES: usize = 6;
const TIME: Duration = Duration::from_secs(20);
const COMMON: &str = "--cluster-enabled yes --cluster-name bench --cluster-auth require \
    --cluster-auth-secret 0123456789abcdef0123456789abcdef --repl-diskless-sync-delay 0";
const MANAGED: &str = "--cluster-managed yes --cluster-autopilot yes";

pub(crate) fn compare(scale: Scale) -> Result<(), Box<dyn Error>> {
    if !chosen("self-management", "self-management") {
        return Ok(());
    }
    let mut clusters = [create(MANAGED)?, create("")?];
    // The autopilot is idle only after the members have been unchanged for a minute.
    thread::sleep(scale.settle_time * 4);
    let metrics = Comparison::measure(&mut clusters, scale.scenarios, |servers| {
        let spent = || {
            servers
                .iter()
                .map(Server::cpu_seconds)
                .sum::<Result<f64, _>>()
        };
        let (before, began) = (spent()?, Instant::now());
        thread::sleep(TIME.mul_f64(scale.time));
        Ok(vec![
            (spent()? - before) * 1e3 / began.elapsed().as_secs_f64(),
        ])
    })?;
    let names = ["managed", "voters"].map(String::from);
    println!("\n{}", Comparison::header_of("Six idle nodes", &names));
    println!("{}", metrics[0].row("CPU ms/s"));
    Ok(())
}

fn create(options: &str) -> Result<Vec<Server>, Box<dyn Error>> {
    let options = Vec::from_iter(COMMON.split_whitespace().chain(options.split_whitespace()));
    let servers = Vec::from_iter((0..NODES).map(|_| Server::start_alone(Program::Shoal, &options)));
    let mut create = Program::Shoal.command();
    create.args(["create", "--voters", "3"]);
    for server in &servers {
        server.wait_for_keys(0)?;
        create.arg(format!("127.0.0.1:{}", server.port()));
    }
    let output = create.output()?;
    match output.status.success() {
        true => Ok(servers),
        false => Err(format!("shoal create failed: {output:?}").into()),
    }
}
