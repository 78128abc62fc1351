//! The data thread's side of the I/O thread pool.

use std::future::poll_fn;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;

use shoal_config::Config;
use shoal_core::{ClientId, DataPlane, PeerInfo};
use shoal_platform::gate::Permit;
use tokio::runtime::Handle;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;

use super::backlog::{Backlog, Progress};
use super::scaling::{ActiveWorkers, assigned_worker};
use super::{InlineExecutor, MovedConnection, Order, Part, Report, WINDOW, worker};
use crate::clients::{self, Batch, ClientTable, Close, Connections};
use crate::data::Data;
use crate::fairness::continue_after_others;
use crate::outbox::TaskWaker;
use crate::tls::Tls;

/// Maximum number of worker reports handled before other tasks run.
const REPORTS_PER_POLL: usize = 16;
/// Maximum output for the final write to a closing client. Exceeds what a socket accepts at once.
const LAST_WRITE_MAX: usize = 8 * WINDOW;

/// Returns the thread count for `io-threads auto`, including the data thread.
///
/// One CPU is left to the kernel, the bus and the disk. A single worker would gain nothing.
fn count_for(processors: usize) -> usize {
    match processors {
        0..4 => 1,
        _ => (processors - 1).min(8),
    }
}

/// The workers and the assignment of clients to them.
pub(crate) struct IoThreads {
    threads: Vec<Thread>,
    active: ActiveWorkers,
    /// Number of TLS handshakes dispatched, for round-robin assignment.
    handshakes: usize,
    clients: ClientTable<RemoteClient>,
    /// Clients that may have output.
    announced: Vec<ClientId>,
    /// Closed clients that have not yet been reported to the plane.
    ended: Vec<ClientId>,
    reporter: UnboundedSender<(usize, Report)>,
    reports: UnboundedReceiver<(usize, Report)>,
    /// Wakes [`serve`].
    waker: TaskWaker,
    tls: Tls,
    executor: InlineExecutor,
}

struct Thread {
    orders: UnboundedSender<Order>,
    runtime: Handle,
    /// Dropping it stops the worker.
    _stop: oneshot::Sender<()>,
    /// The contents of the next [`Order::Answer`].
    parts: Vec<(ClientId, Part)>,
    /// Number of non-empty [`Order::Answer`] messages that the worker has not yet processed.
    unanswered: Arc<AtomicUsize>,
}

/// A client whose connection belongs to a worker.
struct RemoteClient {
    thread: usize,
    /// Bytes sent to the worker that it has not yet reported as written.
    in_flight: usize,
    /// The client's socket is full.
    is_blocked: bool,
    /// The thread that the connection is migrating to.
    moves_to: Option<Destination>,
    /// The client is a replica, and its migration to the data thread has been attempted.
    is_replica: bool,
    is_announced: bool,
    /// A close request not yet sent to the worker.
    close: Option<Close>,
    merges_writes: bool,
}

/// The target of a connection migration.
#[derive(Clone, Copy)]
enum Destination {
    Worker(usize),
    DataThread,
}

impl IoThreads {
    pub(crate) fn new(tls: Tls, executor: InlineExecutor) -> Self {
        let (reporter, reports) = unbounded_channel();
        Self {
            threads: Vec::new(),
            active: ActiveWorkers::default(),
            handshakes: 0,
            clients: ClientTable::default(),
            announced: Vec::new(),
            ended: Vec::new(),
            reporter,
            reports,
            waker: TaskWaker::default(),
            tls,
            executor,
        }
    }

    /// Applies `io-threads` and related options. Returns the thread count including the data
    /// thread, which serves new clients only if the count is 1. Fails if a thread cannot start.
    pub(crate) fn follow(&mut self, config: &Config) -> io::Result<usize> {
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        let io_threads = config.io_threads().unwrap_or(count_for(processors));
        let workers = io_threads.saturating_sub(1);
        self.start_workers(workers)?;
        if config.io_threads_always_active() {
            self.active.fix(workers);
        } else {
            self.active.follow_load(workers, processors);
        }
        for thread in &self.threads {
            thread.order(Order::UseRing(config.io_uring()));
        }
        self.send_active_count();
        Ok(io_threads)
    }

    fn start_workers(&mut self, count: usize) -> io::Result<()> {
        while self.threads.len() < count {
            let (orders, receiver) = unbounded_channel();
            let unanswered = Arc::<AtomicUsize>::default();
            let queues = worker::Queues {
                number: self.threads.len(),
                orders: receiver,
                reports: self.reporter.clone(),
                unanswered: unanswered.clone(),
            };
            let (_stop, stopped) = oneshot::channel();
            let runtime = worker::start(queues, self.tls.clone(), self.executor.clone(), stopped)?;
            self.threads.push(Thread {
                orders,
                runtime,
                _stop,
                parts: Vec::new(),
                unanswered,
            });
        }
        Ok(())
    }

    fn note_load(&mut self, thread: usize, percent: usize) {
        let before = self.active.size();
        self.active
            .note_load(thread, percent, self.executor.clock.instant());
        if self.active.size() != before {
            self.send_active_count();
        }
    }

    fn send_active_count(&self) {
        for thread in &self.threads {
            thread.order(Order::ActiveCount(self.active.size()));
        }
    }

    /// Returns whether workers serve new clients.
    pub(crate) const fn are_on(&self) -> bool {
        self.active.size() > 0
    }

    /// Returns whether replies are in transit to a worker.
    pub(crate) fn has_output(&self) -> bool {
        let waits = |thread: &Thread| thread.unanswered.load(Ordering::Relaxed) > 0;
        self.threads.iter().any(waits)
    }

    /// Passes an admitted client to its worker. Requires [`Self::are_on`].
    pub(crate) fn serve(&mut self, client: ClientId, stream: std::net::TcpStream) {
        let thread = assigned_worker(client, self.active.size());
        self.add(client, thread.unwrap_or(0), Order::Serve(client, stream));
    }

    /// Dispatches a TLS handshake round-robin, because the connection has no client ID yet.
    pub(crate) fn secure(&mut self, stream: std::net::TcpStream, peer: PeerInfo, permit: Permit) {
        self.handshakes = self.handshakes.wrapping_add(1);
        self.threads[self.handshakes % self.active.size()]
            .order(Order::Handshake(stream, peer, permit));
    }

    fn add(&mut self, client: ClientId, thread: usize, order: Order) {
        self.threads[thread].order(order);
        let remote = RemoteClient {
            thread,
            in_flight: 0,
            is_blocked: false,
            moves_to: None,
            is_replica: false,
            is_announced: false,
            close: None,
            merges_writes: false,
        };
        self.clients.insert(client, remote);
    }

    /// Queues a client that has output. Like the methods below, ignores data-thread clients.
    pub(crate) fn announce(&mut self, client: ClientId) {
        if self.queue(client) && self.announced.len() == 1 {
            self.waker.wake();
        }
    }

    pub(crate) fn close(&mut self, client: ClientId, close: Close) {
        if let Some(remote) = self.clients.get_mut(client) {
            remote.close = remote.close.max(Some(close));
            self.announce(client);
        }
    }

    pub(crate) fn merge_writes(&mut self, client: ClientId) {
        if let Some(remote) = self.clients.get_mut(client) {
            remote.merges_writes = true;
            self.announce(client);
        }
    }

    /// Queues a client for output collection. Returns whether it was newly queued.
    fn queue(&mut self, client: ClientId) -> bool {
        let remote = self.clients.get_mut(client);
        let is_new = remote.is_some_and(|it| !std::mem::replace(&mut it.is_announced, true));
        self.announced.extend(is_new.then_some(client));
        is_new
    }

    /// Applies a progress report. Returns the worker's backlog size if the plane needs an update.
    fn note_progress(&mut self, client: ClientId, progress: Progress) -> Option<usize> {
        let remote = self.clients.get_mut(client)?;
        match progress {
            Progress::Blocked(waiting) => {
                remote.is_blocked = true;
                Some(waiting)
            }
            Progress::Done(taken) => {
                remote.in_flight -= taken;
                let was_blocked = std::mem::take(&mut remote.is_blocked);
                self.queue(client);
                was_blocked.then_some(0)
            }
        }
    }

    /// Starts migrating a client to its assigned worker, after the output already sent.
    fn start_migration(&mut self, client: ClientId) {
        if let Some(remote) = self.clients.get_mut(client)
            && let Some(target) = assigned_worker(client, self.active.size())
            && target != remote.thread
            && remote.moves_to.is_none()
        {
            remote.moves_to = Some(Destination::Worker(target));
            let runtime = self.threads[target].runtime.clone();
            self.threads[remote.thread].push(client, Part::Leave(runtime));
        }
    }

    /// Completes a connection migration. If `moved` is `None`, the client stays with its worker.
    ///
    /// `local` holds the data thread's own connections.
    fn finish_migration(
        &mut self,
        client: ClientId,
        moved: Option<MovedConnection>,
        local: &mut Connections,
    ) {
        let Some(remote) = self.clients.get_mut(client) else {
            return;
        };
        match remote.moves_to.take().zip(moved) {
            Some((Destination::Worker(target), moved)) => {
                remote.thread = target;
                self.threads[target].order(Order::Adopt(client, moved));
            }
            Some((Destination::DataThread, moved)) => {
                local.add(client, moved.stream);
                local.announce(client);
                if remote.merges_writes {
                    local.merge_writes(client);
                }
                if let Some(close) = remote.close {
                    local.close(client, close);
                }
                self.clients.remove(client);
            }
            None => {}
        }
        self.queue(client);
    }

    /// Takes the output of queued clients from the plane, up to each client's window.
    fn collect(&mut self, plane: &mut DataPlane) {
        for client in self.announced.drain(..) {
            let Some(remote) = self.clients.get_mut(client) else {
                continue;
            };
            remote.is_announced = false;
            if remote.moves_to.is_some() {
                continue;
            }
            let thread = &mut self.threads[remote.thread];
            if !remote.is_replica && remote.close.is_none() && plane.is_replica_client(client) {
                remote.is_replica = true;
                remote.moves_to = Some(Destination::DataThread);
                thread.push(client, Part::LeaveWithoutBacklog(Handle::current()));
                continue;
            }
            if std::mem::take(&mut remote.merges_writes) {
                thread.push(client, Part::MergeWrites);
            }
            let is_last = remote.close == Some(Close::Now);
            let window = match (is_last, remote.is_blocked) {
                (true, _) => LAST_WRITE_MAX,
                (false, true) => 0,
                (false, false) => WINDOW,
            };
            while let Some(bytes) =
                plane.take_output(client, window.saturating_sub(remote.in_flight))
            {
                remote.in_flight += bytes.len();
                thread.push(client, Part::Output(bytes));
            }
            if let Some(close) = remote
                .close
                .take_if(|_| is_last || plane.output(client).is_empty())
            {
                thread.push(client, Part::Close(close));
            }
            // The next command must see the client as closed, as it would without I/O threads.
            if is_last {
                self.clients.remove(client);
                self.ended.push(client);
            }
        }
    }

    /// Handles a client's EOF: sends the pending output and closes the connection.
    fn end(&mut self, client: ClientId) {
        // A worker never releases a disconnected client, so cancel any migration.
        if let Some(remote) = self.clients.get_mut(client) {
            remote.moves_to = None;
        }
        self.close(client, Close::Now);
    }

    /// Sends the collected output to the workers, and returns an executed batch to its owner.
    fn answer(&mut self, mut executed: Option<(usize, Batch)>) {
        for (number, thread) in self.threads.iter_mut().enumerate() {
            let batch = executed.take_if(|(owner, _)| *owner == number);
            if batch.is_some() || !thread.parts.is_empty() {
                let parts = std::mem::take(&mut thread.parts);
                thread.order(Order::Answer(parts, batch.map(|(_, batch)| batch)));
            }
        }
    }
}

impl Thread {
    fn order(&self, order: Order) {
        // A worker exits only when the node stops.
        let _ = self.orders.send(order);
    }

    /// Queues a part. Output is queued under the plane's lock, so inline execution sees
    /// `unanswered` before it can take later output of the same client.
    fn push(&mut self, client: ClientId, part: Part) {
        if self.parts.is_empty() {
            self.unanswered.fetch_add(1, Ordering::Relaxed);
        }
        self.parts.push((client, part));
    }
}

/// Handles worker reports and sends client output to the workers until the node stops.
pub(crate) async fn serve(data: Rc<Data>) {
    let pool = &data.io.io_threads;
    poll_fn(|cx| {
        pool.borrow().waker.register(cx.waker());
        for _ in 0..REPORTS_PER_POLL {
            let Poll::Ready(Some((thread, report))) = pool.borrow_mut().reports.poll_recv(cx)
            else {
                answer(&data, None);
                return Poll::Pending;
            };
            match report {
                Report::Batch(batch) => execute(&data, thread, batch),
                Report::Progress(client, progress) => {
                    let waiting = pool.borrow_mut().note_progress(client, progress);
                    if let Some(len) = waiting {
                        let now = data.clock.now();
                        data.call(|plane| plane.output_waits(now, client, len));
                    }
                }
                Report::Load(percent) => pool.borrow_mut().note_load(thread, percent),
                Report::Misplaced(client) => pool.borrow_mut().start_migration(client),
                Report::Left(client, moved) => {
                    let connections = &mut data.io.connections.borrow_mut();
                    pool.borrow_mut()
                        .finish_migration(client, moved, connections);
                }
                Report::Secured(stream, peer) => {
                    if let Some((client, stream)) = clients::admit(&data, stream, peer) {
                        let backlog = Backlog::default();
                        let order = Order::Adopt(client, MovedConnection { stream, backlog });
                        pool.borrow_mut().add(client, thread, order);
                    }
                }
            }
        }
        answer(&data, None);
        continue_after_others(cx);
        Poll::Pending
    })
    .await
}

fn execute(data: &Rc<Data>, thread: usize, batch: Batch) {
    let pool = &data.io.io_threads;
    for (inputs, ended) in batch.runs() {
        for input in inputs {
            pool.borrow_mut().queue(input.client);
        }
        data.execute(batch.buffer(), inputs);
        if let Some(client) = ended {
            pool.borrow_mut().end(client);
            collect(data);
        }
    }
    answer(data, Some((thread, batch)));
}

fn answer(data: &Rc<Data>, executed: Option<(usize, Batch)>) {
    collect(data);
    // The collected replies may acknowledge writes, which go to the replicas first.
    clients::write(data);
    data.io.io_threads.borrow_mut().answer(executed);
}

/// Collects all queued output. Loops, because closing a client may produce output for others.
fn collect(data: &Rc<Data>) {
    let pool = &data.io.io_threads;
    while !pool.borrow().announced.is_empty() {
        data.take_output(|plane| pool.borrow_mut().collect(plane));
        let next_ended = || pool.borrow_mut().ended.pop();
        while let Some(client) = next_ended() {
            data.closed(client);
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn auto_thread_count_is_one_below_four_cpus_and_at_most_eight() {
        let counts = [1, 2, 3, 4, 8, 64].map(super::count_for);
        assert_eq!(counts, [1, 1, 1, 3, 7, 8]);
    }
}
