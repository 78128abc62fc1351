//! What an application sees of the recommended setup, beside peers with the same copies and persistence.
//!
//! All servers share one core, and the client has another. A *route* is one way to reach a setup.
//! Each cell has a route's median, and its ratio to the best peer. Training skips this section.

mod callgrind;
pub(crate) mod hot_functions;
mod pool;
mod trio;
pub(crate) mod wake_ups;

use std::error::Error;
use std::time::{Duration, Instant};
use std::{io, thread};

use shoal_testkit::{Connection, request};

use self::pool::{Pace, Pool, VALUE, Write};
use self::trio::Trio;
use crate::affinity::OneCore;
use crate::bare_server::BareServer;
use crate::parts::{self, cpu_time, median};
use crate::program::Program;
use crate::{Scale, chosen};

const VARIANTS: [(&str, bool); 2] = [("default variant", false), ("synchronous variant", true)];
const PACES: [Pace; 4] = [
    Pace::Fixed(2_000),
    Pace::Fixed(10_000),
    Pace::Highest(1),
    Pace::Highest(16),
];
/// Long enough to include one periodic fsync.
const RUN_TIME: Duration = Duration::from_secs(1);
const RUNS_MAX: usize = 7;

struct Route<'a> {
    name: String,
    pool: Pool,
    /// Returns the CPU time of all processes of the setup, in nanoseconds.
    cpu_nanos: Box<dyn Fn() -> io::Result<u64> + 'a>,
}

pub(crate) fn compare(scale: Scale) -> Result<(), Box<dyn Error>> {
    let mut variants = VARIANTS.to_vec();
    variants.retain(|(name, _)| chosen("recommended", name) && !parts::is_training());
    parts::for_each(&variants, scale.concurrency, |&(name, is_synchronous)| {
        compare_variant(name, is_synchronous, scale)
    })
}

fn compare_variant(name: &str, is_synchronous: bool, scale: Scale) -> Result<(), Box<dyn Error>> {
    let (pinned, keys) = (OneCore::pin()?, scale.keys / 10);
    let mut peers = Vec::new();
    for program in Program::peers() {
        let trio = Trio::peer(&Program::command, program, is_synchronous)?;
        trio.fill(keys)?;
        peers.push((program.label(), trio.start_haproxy()?, trio));
    }
    let mut watched = Vec::new();
    if let Some(program) = Program::peers().last().filter(|_| !is_synchronous) {
        let mut trio = Trio::peer(&Program::command, program, false)?;
        trio.add_sentinels(program)?;
        trio.fill(keys)?;
        watched.push((format!("{}, Sentinel", program.label()), trio));
    }
    let mut shoals = Vec::new();
    for (name, options) in [
        ("Shoal", &[][..]),
        ("Shoal without io_uring", &["--io-uring", "no"]),
    ] {
        let trio = Trio::shoal(&Program::command, is_synchronous, options)?;
        trio.fill(keys)?;
        shoals.push((name, trio));
    }
    let reply = [format!("${}\r\n", VALUE.len()).as_bytes(), &VALUE, b"\r\n"].concat();
    let bare = BareServer::start(request(&["GET", &pool::key(0)]).len(), reply)?;
    drop(pinned);
    let _pinned = OneCore::pin_to_first()?;

    let pool = |port, write| Pool::connect(port, scale.connections, keys, write);
    let mut routes = Vec::new();
    for (name, _, trio) in &peers {
        routes.push(Route::new(name, pool(trio.port(), Write::Set)?, || {
            trio.cpu_nanos()
        }));
    }
    for (name, trio) in &watched {
        routes.push(Route::new(name, pool(trio.port(), Write::Set)?, || {
            trio.cpu_nanos()
        }));
    }
    for (name, haproxy, trio) in &peers {
        if !is_synchronous {
            let cpu = || Ok(trio.cpu_nanos()? + cpu_time::nanos(haproxy.pid())?);
            routes.push(Route::new(
                format!("{name}, HAProxy"),
                pool(haproxy.port, Write::Set)?,
                cpu,
            ));
        } else if has_waitaof(trio)? {
            let pool = pool(trio.port(), Write::SetAndWait)?;
            routes.push(Route::new(format!("{name}, `WAITAOF`"), pool, || {
                trio.cpu_nanos()
            }));
        }
    }
    for (name, trio) in &shoals {
        for (way, port) in [
            ("data port", trio.port()),
            ("direct", trio.proxies[0]),
            ("relayed", trio.proxies[1]),
        ] {
            routes.push(Route::new(
                format!("{name}, {way}"),
                pool(port, Write::Set)?,
                || trio.cpu_nanos(),
            ));
        }
    }
    routes.push(Route::new(
        "One bare server, reads only",
        pool(bare.port, Write::None)?,
        || bare.cpu_nanos(),
    ));
    print_idle_cost(name, &routes, scale)?;
    for pace in PACES {
        compare_routes(name, &mut routes, pace, scale)?;
    }
    drop(routes);
    Ok(bare.stop()?)
}

fn has_waitaof(trio: &Trio) -> io::Result<bool> {
    let reply = Connection::open(trio.port())?.ask(&["WAITAOF", "0", "0", "0"])?;
    Ok(reply.as_error().is_none())
}

fn print_idle_cost(variant: &str, routes: &[Route<'_>], scale: Scale) -> io::Result<()> {
    let read = || io::Result::<Vec<_>>::from_iter(routes.iter().map(|it| (it.cpu_nanos)()));
    let (before, start) = (read()?, Instant::now());
    thread::sleep(scale.settle_time / 2);
    let (after, seconds) = (read()?, start.elapsed().as_secs_f64());
    println!("\n| Idle, {variant} | CPU ms per second |\n| --- | ---: |");
    for ((route, before), after) in routes.iter().zip(before).zip(after) {
        let millis = (after - before) as f64 / 1e6 / seconds;
        println!("| {} | {millis:.1} |", route.name);
    }
    Ok(())
}

/// Measures the routes in turn, and prints a table. The direct routes to the peers come first.
fn compare_routes(
    variant: &str,
    routes: &mut [Route<'_>],
    pace: Pace,
    scale: Scale,
) -> io::Result<()> {
    // Indexed by run, route and metric.
    let mut runs: Vec<Vec<Vec<f64>>> = Vec::new();
    for _ in 0..scale.runs.min(RUNS_MAX) {
        let measure = |route: &mut Route<'_>| route.measure(pace, RUN_TIME.mul_f64(scale.time));
        runs.push(routes.iter_mut().map(measure).collect::<Result<_, _>>()?);
    }
    let (load, metrics, better): (_, &[_], fn(f64, f64) -> f64) = match pace {
        Pace::Fixed(rate) => {
            let metrics = &["CPU µs", "Median µs", "99th percentile", "Median of writes"];
            (format!("{rate} per second"), metrics, f64::min)
        }
        Pace::Highest(len) => (
            format!("Pipeline {len}"),
            &["Requests per second"],
            f64::max,
        ),
    };
    println!("\n| {load}, {variant} | {} |", metrics.join(" | "));
    println!("| --- |{}", " ---: |".repeat(metrics.len()));
    for (index, route) in routes.iter().enumerate() {
        let cells = (0..metrics.len()).map(|metric| {
            let value = median(runs.iter().map(|run| run[index][metric]));
            let ratio = median(runs.iter().map(|run| {
                let peers = run[..Program::peers().count()].iter().map(|it| it[metric]);
                run[index][metric] / peers.fold(f64::NAN, better)
            }));
            format!("{value:.0} ({ratio:.2})")
        });
        println!("| {} | {} |", route.name, Vec::from_iter(cells).join(" | "));
    }
    Ok(())
}

impl<'a> Route<'a> {
    fn new(
        name: impl Into<String>,
        pool: Pool,
        cpu_nanos: impl Fn() -> io::Result<u64> + 'a,
    ) -> Self {
        Self {
            name: name.into(),
            pool,
            cpu_nanos: Box::new(cpu_nanos),
        }
    }

    fn measure(&mut self, pace: Pace, duration: Duration) -> io::Result<Vec<f64>> {
        // Warm up the caches, which another setup has just used.
        self.pool.run(pace, duration / 20)?;
        let before = (self.cpu_nanos)()?;
        let mut run = self.pool.run(pace, duration)?;
        let (nanos, requests) = ((self.cpu_nanos)()? - before, run.requests as f64);
        run.latencies.sort_by(f64::total_cmp);
        let percentile = |percent| run.latencies[run.latencies.len() * percent / 100];
        Ok(match pace {
            Pace::Fixed(_) => vec![
                nanos as f64 / 1000.0 / requests,
                percentile(50),
                percentile(99),
                median(run.write_latencies.into_iter()),
            ],
            // The last `WAITAOF` can take a second, so the wait for the last replies does not count.
            Pace::Highest(_) => vec![requests / duration.as_secs_f64()],
        })
    }
}
