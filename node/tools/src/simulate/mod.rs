//! `shoal simulate`: runs a failure scenario on a whole cluster, in one process and virtual time.
//! The nodes run the real server code with simulated I/O, and equal arguments give equal runs.

mod options;
mod output;
mod recommended;
mod trace;
mod view;

use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use shoal_config::Config;
use shoal_simworld::{Report, Scenario, ScenarioEvent, TimedEvent, Traffic};

use crate::extensions::extensions;
use crate::terminal::{self, plural, print};
pub(crate) use options::Options;
use output::Output;
use view::View;

/// The environment variable from which jemalloc reads its options at startup.
const ALLOCATOR: &str = "_RJEM_MALLOC_CONF";
/// The run time after which a progress indicator appears on a terminal.
const QUIET_FOR: Duration = Duration::from_secs(1);

/// Re-executes the process with jemalloc configured for large simulations, unless jemalloc's
/// environment variable is already set.
///
/// Transparent huge pages are enabled, because a thousand simulated nodes access gigabytes of
/// memory at random, and with small pages TLB misses take half of the run time. Returning freed
/// memory to the system is disabled, because that memory is soon reused.
fn use_huge_pages() {
    if std::env::var_os(ALLOCATOR).is_some() {
        return;
    }
    if let Ok(program) = std::env::current_exe() {
        let mut again = Command::new(program);
        again.args(std::env::args_os().skip(1));
        // `exec` returns only if it fails. In that case, continue without huge pages, which is
        // merely slower.
        let _ = again
            .env(
                ALLOCATOR,
                "thp:always,metadata_thp:always,dirty_decay_ms:-1",
            )
            .exec();
    }
}

/// Runs `shoal simulate` with the arguments of the process.
pub fn main() -> ExitCode {
    use_huge_pages();
    let options: Options = terminal::options();
    let scenario = match options.scenario() {
        Ok(scenario) => scenario,
        Err(error) => return terminal::print_error(&error),
    };
    if options.print {
        print(scenario.to_string().trim_end());
        return ExitCode::SUCCESS;
    }
    print(&format!(
        "{}, {}, seed {}\n{}\n",
        plural(scenario.options.nodes.into(), "node", "nodes"),
        plural(scenario.shards.into(), "primary", "primaries"),
        scenario.seed,
        timeout(scenario.options.node_timeout),
    ));
    let mut trace = match options.trace.as_deref().map(Output::create).transpose() {
        Ok(trace) => trace,
        Err(error) => {
            print(&format!("Cannot create the --trace file: {error}"));
            return ExitCode::FAILURE;
        }
    };
    let view = options.view.as_deref();
    let mut view = match view.map(|path| View::create(path, &scenario)).transpose() {
        Ok(view) => view,
        Err(error) => {
            print(&format!("Cannot create the --view file: {error}"));
            return ExitCode::FAILURE;
        }
    };
    let started = Instant::now();
    let spinner = ProgressBar::new_spinner();
    let mut on_event = |moment: &TimedEvent| {
        if let Some(trace) = &mut trace {
            trace.write(format_args!("{}\n", trace::line(moment)));
        }
        if is_printed(moment) {
            spinner.suspend(|| print(&moment.to_string()));
        }
    };
    let mut progress = |time: Duration| {
        if started.elapsed() > QUIET_FOR {
            spinner.set_message(format!("{:8.3} s", time.as_secs_f64()));
            spinner.tick();
        }
    };
    let report = match &mut view {
        Some(view) => {
            let show = &mut |message| view.add(&message);
            scenario.run_with_extensions(extensions(), &mut on_event, Some(show), &mut progress)
        }
        None => scenario.run_with_extensions(extensions(), &mut on_event, None, &mut progress),
    };
    spinner.finish_and_clear();
    show(&report, scenario.options.nodes, started.elapsed());
    let traced = trace.map_or(Ok(()), Output::finish);
    if let Err(error) = &traced {
        print(&format!("Cannot finish writing the --trace file: {error}"));
    }
    let viewed = view.map_or(Ok(()), |view| view.finish(&report));
    match (&viewed, &options.view) {
        (Err(error), _) => print(&format!("Cannot finish writing the --view file: {error}")),
        (Ok(()), Some(path)) => print(&format!(
            "\nTo replay the run, open {} in a browser.",
            path.display()
        )),
        (Ok(()), None) => {}
    }
    let Err(stuck) = &report.outcome.result else {
        return if traced.is_ok() && viewed.is_ok() {
            ExitCode::SUCCESS
        } else {
            ExitCode::FAILURE
        };
    };
    print(&format!(
        "\nSimulation failed: {stuck}. Run with the same arguments to reproduce the failure."
    ));
    if let Some(runs) = options.shrink {
        shrink(&scenario, runs);
    }
    ExitCode::FAILURE
}

/// Formats the `cluster-node-timeout` of the simulation, which determines how long failovers take.
/// Also mentions the server's default if the simulation uses a different value.
fn timeout(assumed: Duration) -> String {
    let (assumed, default) = (assumed, Config::new().cluster_node_timeout());
    let line = format!("cluster-node-timeout {}", assumed.as_millis());
    if assumed == default {
        line
    } else {
        let default = default.as_millis();
        format!("{line} (to simulate the server default, use --node-timeout {default})")
    }
}

/// Returns whether an event is printed to the terminal. Server log lines, vote requests and votes
/// appear only in the `--trace` and `--view` files.
const fn is_printed(moment: &TimedEvent) -> bool {
    !matches!(
        moment.what,
        ScenarioEvent::Noted(..) | ScenarioEvent::Stands(_) | ScenarioEvent::Voted(_)
    )
}

/// Minimizes a failing scenario within `runs` runs, and prints the result.
fn shrink(scenario: &Scenario, runs: u32) {
    if let Some(shrunk) = scenario.shrink_with_extensions(extensions(), runs) {
        print(&format!(
            "\nSmallest failing scenario found in {} runs (save it to a file for --scenario):\n\n# \
             {}\n{}",
            shrunk.runs, shrunk.stuck, shrunk.scenario
        ));
    }
}

fn show(report: &Report, nodes: u32, took: Duration) {
    let (outcome, took) = (&report.outcome, took.as_secs_f64());
    let outage = match report.outage {
        Some(outage) => format!("{:.2} s", outage.as_secs_f64()),
        None => "none".to_owned(),
    };
    let virtual_time = outcome.elapsed.as_secs_f64();
    let speed = virtual_time / took.max(1e-6);
    let digits = if speed < 10.0 { 2 } else { 0 };
    let (events, hash) = (outcome.log.events(), outcome.log.fingerprint());
    print(&format!("\ntotal outage               {outage}"));
    if outcome.acknowledged > 0 {
        let (all, confirmed) = (outcome.acknowledged, outcome.confirmed);
        print(&format!(
            "acknowledged writes        {all} ({confirmed} confirmed by a replica)"
        ));
    }
    print(&format!(
        "bus traffic, idle          {}",
        per_node(report.idle, nodes)
    ));
    print(&format!(
        "bus traffic, during faults {}",
        per_node(report.busy, nodes)
    ));
    print(&format!(
        "virtual time               {virtual_time:.1} s, simulated in {took:.1} s ({speed:.digits$}x real time)"
    ));
    print(&format!(
        "events                     {events}, fingerprint {hash:016x}"
    ));
}

fn per_node(traffic: Traffic, nodes: u32) -> String {
    let nodes = f64::from(nodes);
    format!(
        "{:.1} packets/sec and {:.1} kB/sec sent per node",
        traffic.packets as f64 / nodes,
        traffic.bytes as f64 / nodes / 1e3,
    )
}
