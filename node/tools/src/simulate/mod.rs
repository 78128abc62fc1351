//! `shoal simulate`: a whole cluster in this process and in virtual time, and something that goes wrong in it.
//!
//! What runs is the code of the real node, without its shell. The same arguments give the same run, event by event.

mod options;
mod output;
mod trace;
mod view;

use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use shoal_config::Config;
use shoal_sim::{Happening, Moment, Report, Scenario, Traffic};

use crate::terminal::{self, say};
use options::Options;
use output::Output;
use view::View;

/// The allocator's options, read when a process starts.
const ALLOCATOR: &str = "_RJEM_MALLOC_CONF";
/// A run that takes longer than this shows a terminal how far it is.
const QUIET_FOR: Duration = Duration::from_secs(1);

/// A thousand nodes are gigabytes, touched here and there: with small pages the processor looks for pages half of the time. What is
/// freed is needed again a moment later, so nothing goes back to the system.
fn use_large_pages() {
    if std::env::var_os(ALLOCATOR).is_some() {
        return;
    }
    if let Ok(program) = std::env::current_exe() {
        let mut again = Command::new(program);
        again.args(std::env::args_os().skip(1));
        // Returns only if it cannot be done; then it is slower.
        let _ = again
            .env(
                ALLOCATOR,
                "thp:always,metadata_thp:always,dirty_decay_ms:-1",
            )
            .exec();
    }
}

/// Runs the simulation to its end.
pub fn main() -> ExitCode {
    use_large_pages();
    let options: Options = terminal::options();
    let scenario = options.scenario();
    if options.print {
        say(scenario.to_string().trim_end());
        return ExitCode::SUCCESS;
    }
    say(&format!(
        "{} nodes, {} of them primaries; seed {}\n{}\n",
        scenario.options.nodes,
        scenario.shards,
        scenario.seed,
        timeout(scenario.options.node_timeout),
    ));
    let mut trace = match options.trace.as_deref().map(Output::create).transpose() {
        Ok(trace) => trace,
        Err(error) => {
            say(&format!("the trace cannot be written: {error}"));
            return ExitCode::FAILURE;
        }
    };
    let view = options.view.as_deref();
    let mut view = match view.map(|path| View::create(path, &scenario)).transpose() {
        Ok(view) => view,
        Err(error) => {
            say(&format!("the page cannot be written: {error}"));
            return ExitCode::FAILURE;
        }
    };
    let started = Instant::now();
    let spinner = ProgressBar::new_spinner();
    let mut tell = |moment: &Moment| {
        if let Some(trace) = &mut trace {
            trace.write(format_args!("{}\n", trace::line(moment)));
        }
        if is_told(moment) {
            spinner.suspend(|| say(&moment.to_string()));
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
            scenario.run_with_progress(&mut tell, Some(show), &mut progress)
        }
        None => scenario.run_with_progress(&mut tell, None, &mut progress),
    };
    spinner.finish_and_clear();
    show(&report, scenario.options.nodes, started.elapsed());
    let traced = trace.map_or(Ok(()), Output::finish);
    if let Err(error) = &traced {
        say(&format!("the trace is not complete: {error}"));
    }
    let viewed = view.map_or(Ok(()), |view| view.finish(&report));
    match (&viewed, &options.view) {
        (Err(error), _) => say(&format!("the page is not complete: {error}")),
        (Ok(()), Some(path)) => say(&format!(
            "\nTo watch it, open {} in a browser.",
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
    say(&format!(
        "\nNot well: {stuck}. The same arguments show it again."
    ));
    if let Some(runs) = options.shrink {
        shrink(&scenario, runs);
    }
    ExitCode::FAILURE
}

/// All times follow from this option, and a server that is not told otherwise has another one than these nodes.
fn timeout(assumed: Duration) -> String {
    let (assumed, usual) = (assumed, Config::new().cluster_node_timeout());
    let said = format!("cluster-node-timeout {}", assumed.as_millis());
    match assumed == usual {
        true => said,
        false => {
            let usual = usual.as_millis();
            format!("{said}; without that line a server has {usual}: --node-timeout {usual}")
        }
    }
}

/// Nodes write much into their logs, and vote much. That is for the trace and the page.
const fn is_told(moment: &Moment) -> bool {
    !matches!(
        moment.what,
        Happening::Noted(..) | Happening::Stands(_) | Happening::Voted(_)
    )
}

/// Shows how little it takes for the same to go wrong.
fn shrink(scenario: &Scenario, runs: u32) {
    if let Some(shrunk) = scenario.shrink(runs) {
        say(&format!(
            "\nThis is the least of it after {} runs, as a file for --scenario:\n\n# {}\n{}",
            shrunk.runs, shrunk.stuck, shrunk.scenario
        ));
    }
}

fn show(report: &Report, nodes: u32, took: Duration) {
    let (outcome, took) = (&report.outcome, took.as_secs_f64());
    let outage = match report.outage {
        Some(outage) => format!("{:.2} s", outage.as_secs_f64()),
        None => "never".to_owned(),
    };
    let virtual_time = outcome.elapsed.as_secs_f64();
    let speed = virtual_time / took.max(1e-6);
    let digits = if speed < 10.0 { 2 } else { 0 };
    let (events, hash) = (outcome.log.events(), outcome.log.fingerprint());
    say(&format!("\nsome slot was not served   {outage}"));
    if outcome.acknowledged > 0 {
        let (all, confirmed) = (outcome.acknowledged, outcome.confirmed);
        say(&format!(
            "writes                     {all}, {confirmed} of them confirmed by a replica"
        ));
    }
    say(&format!(
        "bus, when nothing happens  {}",
        per_node(report.idle, nodes)
    ));
    say(&format!(
        "bus, in trouble            {}",
        per_node(report.busy, nodes)
    ));
    say(&format!(
        "virtual time               {virtual_time:.1} s in {took:.1} s, {speed:.digits$} times as fast"
    ));
    say(&format!(
        "events                     {events}, fingerprint {hash:016x}"
    ));
}

fn per_node(traffic: Traffic, nodes: u32) -> String {
    let nodes = f64::from(nodes);
    format!(
        "{:.1} packets and {:.1} kB a second from each node",
        traffic.packets as f64 / nodes,
        traffic.bytes as f64 / nodes / 1e3,
    )
}
