//! One execution of a load, with its connections and its random numbers.

use std::io;
use std::sync::LazyLock;
use std::thread;
use std::time::Duration;

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64;
use shoal_testkit::{Connection, request};

use crate::MIB;
use crate::cluster::{self, Cluster, HOME};
use crate::report::Report;

/// The time after which a client gives up on a read or a write.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Letters that a snapshot cannot compress.
static NOISE: LazyLock<String> = LazyLock::new(|| {
    let mut draw = Draw::new(0);
    (0..MIB)
        .map(|_| char::from(b'a' + draw.below(26) as u8))
        .collect()
});

pub(crate) fn value(len: usize) -> String {
    NOISE.repeat(len / MIB) + &NOISE[..len % MIB]
}

#[derive(Clone, Copy)]
pub(crate) struct Load {
    pub(crate) name: &'static str,
    kind: Kind,
    run: fn(&mut Task<'_>) -> io::Result<()>,
}

#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum Kind {
    /// Clients that read their replies, and whose requests fit. Their errors are counted.
    Healthy,
    /// Clients that a node may refuse or close.
    Greedy,
    /// Like `Healthy`, but starts with the round and uses no proxy.
    Operator,
}

impl Load {
    pub(crate) const fn new(
        name: &'static str,
        kind: Kind,
        run: fn(&mut Task<'_>) -> io::Result<()>,
    ) -> Self {
        Self { name, kind, run }
    }
}

#[derive(Clone, Copy, Debug)]
enum Route {
    Direct,
    Proxy,
    ReplicaProxy,
}

pub(crate) struct Task<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) report: &'a Report,
    pub(crate) draw: Draw,
    /// A name for keys and channels that no other task uses.
    pub(crate) id: String,
    load: Load,
    route: Route,
    port: u16,
}

impl<'a> Task<'a> {
    pub(crate) fn new(
        load: Load,
        cluster: &'a Cluster,
        report: &'a Report,
        draw: &mut Draw,
    ) -> Self {
        let seed = draw.0.next_u64();
        let route = match load.kind {
            Kind::Operator => Route::Direct,
            _ => draw.pick(&[
                Route::Direct,
                Route::Direct,
                Route::Proxy,
                Route::ReplicaProxy,
            ]),
        };
        // An operation may freeze a node, so the port is chosen before the round starts.
        let primary = cluster.owner(HOME).unwrap();
        let port = match route {
            Route::Direct => primary.server.port,
            Route::Proxy => primary.proxy,
            Route::ReplicaProxy => cluster.replicas(primary).pop().unwrap_or(primary).proxy,
        };
        Self {
            cluster,
            report,
            draw: Draw::new(seed),
            id: format!("{seed:x}"),
            load,
            route,
            port,
        }
    }

    pub(crate) fn name(&self) -> String {
        match self.route {
            Route::Direct => self.load.name.into(),
            route => format!("{} ({route:?})", self.load.name),
        }
    }

    pub(crate) fn run(mut self) {
        if self.load.kind != Kind::Operator {
            thread::sleep(Duration::from_millis(self.draw.below(2000) as u64));
        }
        self.report.begin(&self.name());
        let result = (self.load.run)(&mut self);
        self.count(result);
        self.report.end(&self.name());
    }

    /// Returns a share of the budget, in bytes.
    pub(crate) const fn percent(&self, percent: usize) -> usize {
        self.cluster.budget / 100 * percent
    }

    /// Connects to the full database.
    pub(crate) fn connect(&self) -> io::Result<Connection> {
        let mut client = cluster::connect(self.port, TIMEOUT)?;
        client.run_all(&[&["SELECT", HOME]])?;
        Ok(client)
    }

    /// Runs `work` on `count` connections at once.
    pub(crate) fn in_parallel(
        &self,
        count: usize,
        work: impl Fn(usize, &mut Connection) -> io::Result<()> + Sync,
    ) {
        thread::scope(|scope| {
            for index in 0..count {
                let work = &work;
                scope.spawn(move || {
                    self.count(self.connect().and_then(|mut it| work(index, &mut it)))
                });
            }
        });
    }

    pub(crate) fn call(&self, client: &mut Connection, args: &[&str]) -> io::Result<()> {
        self.pipeline(client, 1, |_| request(args))
    }

    /// Sends `count` requests, and only then reads their replies.
    pub(crate) fn pipeline(
        &self,
        client: &mut Connection,
        count: usize,
        request: impl FnMut(usize) -> Vec<u8>,
    ) -> io::Result<()> {
        client.send(&Vec::from_iter((0..count).map(request)).concat())?;
        self.receive(client, count)
    }

    /// Like [`Self::pipeline`], with 500 requests at a time.
    pub(crate) fn batches(
        &self,
        client: &mut Connection,
        count: usize,
        mut request: impl FnMut(usize) -> Vec<u8>,
    ) -> io::Result<()> {
        (0..count).step_by(500).try_for_each(|first| {
            self.pipeline(client, (count - first).min(500), |it| request(first + it))
        })
    }

    pub(crate) fn receive(&self, client: &mut Connection, count: usize) -> io::Result<()> {
        for _ in 0..count {
            match client.receive()?.as_error() {
                Some(error) => self.count(Err(io::Error::other(String::from_utf8_lossy(error)))),
                None if self.load.kind == Kind::Greedy => {}
                None => self.report.count_reply(),
            }
        }
        Ok(())
    }

    fn count(&self, result: io::Result<()>) {
        if let Some(error) = result.err().filter(|_| self.load.kind != Kind::Greedy) {
            self.report.count_error(&self.name(), &error.to_string());
        }
    }
}

pub(crate) struct Draw(Pcg64);

impl Draw {
    pub(crate) fn new(seed: u64) -> Self {
        Self(Pcg64::seed_from_u64(seed))
    }

    pub(crate) fn below(&mut self, limit: usize) -> usize {
        self.0.next_u32() as usize % limit
    }

    pub(crate) fn pick<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.below(items.len())]
    }
}
