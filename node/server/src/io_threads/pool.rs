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
use super::{
    ClientAction, FromWorker, InlineExecutor, MovedConnection, OUTPUT_WINDOW, ToWorker, worker,
};
use crate::clients::{self, Batch, ClientTable, Close, Connections};
use crate::data::Data;
use crate::fairness::continue_after_others;
use crate::outbox::TaskWaker;
use crate::tls::Tls;

/// Maximum number of worker reports handled before other tasks run.
const REPORTS_PER_POLL: usize = 16;
/// Maximum bytes of output passed to a worker when a client is closed immediately. More would be
/// useless: the worker makes only one more write attempt, and no socket accepts this much at once.
const LAST_WRITE_MAX: usize = 8 * OUTPUT_WINDOW;

/// Returns the thread count for `io-threads auto`, including the data thread.
///
/// One CPU is reserved for the kernel, the cluster bus and the disk threads. Machines with fewer
/// than four CPUs get no I/O threads: at most one would fit, and a single I/O thread gains nothing.
fn auto_thread_count(cpus: usize) -> usize {
    match cpus {
        0..4 => 1,
        _ => (cpus - 1).min(8),
    }
}

/// The workers and the assignment of clients to them.
pub(crate) struct IoThreads {
    threads: Vec<Thread>,
    active: ActiveWorkers,
    /// Number of TLS handshakes dispatched, for round-robin assignment.
    handshakes: usize,
    clients: ClientTable<RemoteClient>,
    /// Clients for which the data plane may have output to pass to their workers.
    output_queue: Vec<ClientId>,
    /// Closed clients that have not yet been reported to the data plane.
    closed: Vec<ClientId>,
    reporter: UnboundedSender<(usize, FromWorker)>,
    reports: UnboundedReceiver<(usize, FromWorker)>,
    /// Wakes the [`serve`] task when a client has output.
    waker: TaskWaker,
    tls: Tls,
    executor: InlineExecutor,
}

struct Thread {
    to_worker: UnboundedSender<ToWorker>,
    runtime: Handle,
    /// Dropping this sender stops the worker.
    _stop: oneshot::Sender<()>,
    /// The client output and instructions collected for the worker's next [`ToWorker::Replies`]
    /// message.
    actions: Vec<(ClientId, ClientAction)>,
    /// Number of non-empty [`ToWorker::Replies`] messages that the worker has not yet processed.
    pending_replies: Arc<AtomicUsize>,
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
    /// Set once the client has become a replica and the pool has tried to move its connection to
    /// the data thread. The move is attempted only once.
    is_replica: bool,
    is_queued: bool,
    /// The worker has closed the socket.
    is_closed: bool,
    /// A close request not yet sent to the worker.
    close: Option<Close>,
    merges_writes: bool,
    /// Whether the connection has yet to be requested for the proxy.
    wants_proxy: bool,
    /// A request to stop or resume reading that is not yet sent to the worker.
    pause_input: Option<bool>,
}

/// The target of a connection migration.
#[derive(Clone, Copy)]
enum Destination {
    Worker(usize),
    DataThread,
    Proxy,
}

impl IoThreads {
    pub(crate) fn new(tls: Tls, executor: InlineExecutor) -> Self {
        let (reporter, reports) = unbounded_channel();
        Self {
            threads: Vec::new(),
            active: ActiveWorkers::default(),
            handshakes: 0,
            clients: ClientTable::default(),
            output_queue: Vec::new(),
            closed: Vec::new(),
            reporter,
            reports,
            waker: TaskWaker::default(),
            tls,
            executor,
        }
    }

    /// Applies `io-threads` and related options. Fails if a thread cannot be started.
    ///
    /// Returns the number of threads, including the data thread. A result of 1 means that no I/O
    /// thread is active, so the data thread serves new clients itself.
    pub(crate) fn configure(&mut self, config: &Config) -> io::Result<usize> {
        let cpus = std::thread::available_parallelism().map_or(1, usize::from);
        let io_threads = config.io_threads().unwrap_or(auto_thread_count(cpus));
        let workers = io_threads.saturating_sub(1);
        self.start_workers(workers)?;
        if config.io_threads_always_active() {
            self.active.keep_all_active(workers);
        } else {
            self.active.scale_with_load(workers, cpus);
        }
        for thread in &self.threads {
            thread.send(ToWorker::UseRing(config.io_uring()));
        }
        self.send_active_count();
        Ok(io_threads)
    }

    fn start_workers(&mut self, count: usize) -> io::Result<()> {
        while self.threads.len() < count {
            let (to_worker, receiver) = unbounded_channel();
            let pending_replies = Arc::<AtomicUsize>::default();
            let queues = worker::Queues {
                number: self.threads.len(),
                to_worker: receiver,
                reports: self.reporter.clone(),
                pending_replies: pending_replies.clone(),
            };
            let (_stop, stopped) = oneshot::channel();
            let runtime = worker::start(queues, self.tls.clone(), self.executor.clone(), stopped)?;
            self.threads.push(Thread {
                to_worker,
                runtime,
                _stop,
                actions: Vec::new(),
                pending_replies,
            });
        }
        Ok(())
    }

    fn record_load(&mut self, thread: usize, percent: usize) {
        let before = self.active.size();
        self.active
            .record_load(thread, percent, self.executor.clock.instant());
        if self.active.size() != before {
            self.send_active_count();
        }
    }

    fn send_active_count(&self) {
        for thread in &self.threads {
            thread.send(ToWorker::ActiveCount(self.active.size()));
        }
    }

    /// Returns whether workers serve new clients.
    pub(crate) const fn has_active_workers(&self) -> bool {
        self.active.size() > 0
    }

    /// Returns whether replies are in transit to a worker.
    pub(crate) fn has_output(&self) -> bool {
        let waits = |thread: &Thread| thread.pending_replies.load(Ordering::Relaxed) > 0;
        self.threads.iter().any(waits)
    }

    /// Passes a new client's connection to its worker. At least one worker must be active.
    pub(crate) fn serve(&mut self, client: ClientId, stream: std::net::TcpStream) {
        let thread = assigned_worker(client, self.active.size());
        self.add(client, thread.unwrap_or(0), ToWorker::Serve(client, stream));
    }

    /// Passes a new connection to a worker for its TLS handshake. The worker is chosen round-robin,
    /// because the connection has no client ID yet from which to compute its assigned worker.
    pub(crate) fn start_handshake(
        &mut self,
        stream: std::net::TcpStream,
        peer: PeerInfo,
        permit: Permit,
    ) {
        self.handshakes = self.handshakes.wrapping_add(1);
        self.threads[self.handshakes % self.active.size()]
            .send(ToWorker::Handshake(stream, peer, permit));
    }

    fn add(&mut self, client: ClientId, thread: usize, message: ToWorker) {
        self.threads[thread].send(message);
        let remote = RemoteClient {
            thread,
            in_flight: 0,
            is_blocked: false,
            moves_to: None,
            is_replica: false,
            is_queued: false,
            is_closed: false,
            close: None,
            merges_writes: false,
            wants_proxy: false,
            pause_input: None,
        };
        self.clients.insert(client, remote);
    }

    /// Schedules a client's output to be passed to its worker. Does nothing if the data thread
    /// serves the client itself.
    pub(crate) fn schedule_write(&mut self, client: ClientId) {
        if self.queue(client) && self.output_queue.len() == 1 {
            self.waker.wake();
        }
    }

    pub(crate) fn close(&mut self, client: ClientId, close: Close) {
        if let Some(remote) = self.clients.get_mut(client) {
            remote.close = remote.close.max(Some(close));
            self.schedule_write(client);
        }
    }

    pub(crate) fn merge_writes(&mut self, client: ClientId) {
        if let Some(remote) = self.clients.get_mut(client) {
            remote.merges_writes = true;
            self.schedule_write(client);
        }
    }

    /// Starts to move a connection to the proxy. Returns `false` if no I/O thread serves it.
    pub(crate) fn move_to_proxy(&mut self, client: ClientId) -> bool {
        let is_remote = (self.clients.get_mut(client))
            .map(|it| it.wants_proxy = true)
            .is_some();
        self.schedule_write(client);
        is_remote
    }

    pub(crate) fn pause_input(&mut self, client: ClientId, paused: bool) {
        if let Some(remote) = self.clients.get_mut(client) {
            remote.pause_input = Some(paused);
            self.schedule_write(client);
        }
    }

    /// Adds a client to `output_queue`, so that [`Self::collect`] passes its output to its I/O
    /// thread. Returns `false` if the client is already queued or no I/O thread serves it.
    fn queue(&mut self, client: ClientId) -> bool {
        let remote = self.clients.get_mut(client);
        let is_new = remote.is_some_and(|it| !std::mem::replace(&mut it.is_queued, true));
        self.output_queue.extend(is_new.then_some(client));
        is_new
    }

    /// Handles an I/O thread's report on how much of a client's output it has written.
    ///
    /// If the client's socket is full, returns the number of bytes that the I/O thread still
    /// buffers. Returns 0 when that buffer has drained. The caller must pass this number to the
    /// data plane. Returns `None` if there is nothing to pass on.
    fn record_progress(&mut self, client: ClientId, progress: Progress) -> Option<usize> {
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

    /// Asks a client's current worker to release the connection for migration to its assigned
    /// worker. The request is queued behind the output already collected for the client.
    fn start_migration(&mut self, client: ClientId) {
        if let Some(remote) = self.clients.get_mut(client)
            && let Some(target) = assigned_worker(client, self.active.size())
            && target != remote.thread
            && remote.moves_to.is_none()
        {
            remote.moves_to = Some(Destination::Worker(target));
            let runtime = self.threads[target].runtime.clone();
            self.threads[remote.thread].push(client, ClientAction::Release(runtime));
        }
    }

    /// Completes the move of a client's connection to another thread. `moved` is `None` if the old
    /// I/O thread kept the connection.
    ///
    /// `local` holds the data thread's own connections. Returns a connection for the proxy.
    fn finish_migration(
        &mut self,
        client: ClientId,
        moved: Option<MovedConnection>,
        local: &mut Connections,
    ) -> Option<MovedConnection> {
        let remote = self.clients.get_mut(client)?;
        if matches!((remote.moves_to, &moved), (Some(Destination::Proxy), None)) {
            remote.close = remote.close.max(Some(Close::AfterOutput));
        }
        match remote.moves_to.take().zip(moved) {
            Some((Destination::Proxy, moved)) => {
                self.clients.remove(client);
                return Some(moved);
            }
            Some((Destination::Worker(target), moved)) => {
                remote.thread = target;
                self.threads[target].send(ToWorker::Adopt(client, moved));
            }
            Some((Destination::DataThread, moved)) => {
                local.add(client, moved.stream);
                local.schedule_write(client);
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
        None
    }

    /// Moves the output of the queued clients from the data plane into the next message for their
    /// workers, up to [`OUTPUT_WINDOW`] bytes in transit per client.
    fn collect(&mut self, plane: &mut DataPlane) {
        for client in self.output_queue.drain(..) {
            let Some(remote) = self.clients.get_mut(client) else {
                continue;
            };
            remote.is_queued = false;
            if remote.moves_to.is_some() {
                continue;
            }
            let thread = &mut self.threads[remote.thread];
            if !remote.is_replica && remote.close.is_none() && plane.is_replica_client(client) {
                remote.is_replica = true;
                remote.moves_to = Some(Destination::DataThread);
                thread.push(client, ClientAction::ReleaseIfDrained(Handle::current()));
                continue;
            }
            if std::mem::take(&mut remote.merges_writes) {
                thread.push(client, ClientAction::MergeWrites);
            }
            if let Some(paused) = remote.pause_input.take() {
                thread.push(client, ClientAction::PauseInput(paused));
            }
            if std::mem::take(&mut remote.wants_proxy) && remote.close.is_none() {
                remote.moves_to = Some(Destination::Proxy);
                thread.push(client, ClientAction::ReleaseForProxy(Handle::current()));
                continue;
            }
            if plane.is_short_of_input_room()
                && let missing @ 1.. = plane.missing_input_len(client)
            {
                thread.push(client, ClientAction::ExpectInput(missing));
            }
            let is_last = remote.close >= Some(Close::Now);
            let window = match (is_last, remote.is_blocked) {
                (true, _) => LAST_WRITE_MAX,
                (false, true) => 0,
                (false, false) => OUTPUT_WINDOW,
            };
            while let Some(bytes) =
                plane.take_output(client, window.saturating_sub(remote.in_flight))
            {
                remote.in_flight += bytes.len();
                thread.push(client, ClientAction::Output(bytes));
            }
            if let Some(close) = remote
                .close
                .take_if(|_| is_last || plane.output(client).is_empty())
            {
                thread.push(client, ClientAction::Close(close));
            }
            // Remove the client now, without waiting for its worker to close the socket. The next
            // command must see the client as closed, as it would without I/O threads.
            if is_last {
                self.clients.remove(client);
                self.closed.push(client);
            }
        }
    }

    fn is_closed(&self, client: ClientId) -> bool {
        self.clients.get(client).is_none_or(|it| it.is_closed)
    }

    /// Handles a client's EOF: sends the pending output and closes the connection.
    fn handle_disconnect(&mut self, client: ClientId, close: Close) {
        // Cancel any pending migration of the connection to another thread. The migration would
        // never complete, because an I/O thread does not hand over a disconnected client.
        if let Some(remote) = self.clients.get_mut(client) {
            remote.moves_to = None;
        }
        self.close(client, close);
    }

    /// Sends the collected client output to the I/O threads.
    ///
    /// `executed` is a finished input batch, with the index of the I/O thread that read it. The
    /// batch is sent back to that thread for reuse.
    fn send_replies(&mut self, mut executed: Option<(usize, Batch)>) {
        for (number, thread) in self.threads.iter_mut().enumerate() {
            let batch = executed.take_if(|(owner, _)| *owner == number);
            if batch.is_some() || !thread.actions.is_empty() {
                let actions = std::mem::take(&mut thread.actions);
                thread.send(ToWorker::Replies(actions, batch.map(|(_, batch)| batch)));
            }
        }
    }
}

impl Thread {
    fn send(&self, message: ToWorker) {
        // Ignore a send error, because a worker exits only when the node is stopping.
        let _ = self.to_worker.send(message);
    }

    /// Adds client output or an instruction to the next message for this I/O thread.
    ///
    /// Starting a new message increments `pending_replies`. While that counter is nonzero, the I/O
    /// thread executes no commands itself, so newer replies cannot overtake this output. The thread
    /// cannot miss the increment, because it checks the counter under the same data plane lock that
    /// is held while output is added.
    fn push(&mut self, client: ClientId, action: ClientAction) {
        if self.actions.is_empty() {
            self.pending_replies.fetch_add(1, Ordering::Relaxed);
        }
        self.actions.push((client, action));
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
                send_replies(&data, None);
                return Poll::Pending;
            };
            match report {
                FromWorker::Batch(batch) => execute(&data, thread, batch),
                FromWorker::Progress(client, progress) => {
                    let waiting = pool.borrow_mut().record_progress(client, progress);
                    if let Some(len) = waiting {
                        let now = data.clock.now();
                        data.call(|plane| plane.report_buffered_output(now, client, len));
                    }
                }
                FromWorker::Load(percent) => pool.borrow_mut().record_load(thread, percent),
                FromWorker::NeedsMigration(client) => pool.borrow_mut().start_migration(client),
                FromWorker::Closed(client) => {
                    if let Some(remote) = pool.borrow_mut().clients.get_mut(client) {
                        remote.is_closed = true;
                    }
                }
                FromWorker::Released(client, moved) => {
                    let local = &data.io.connections;
                    let wants_proxy =
                        (pool.borrow().clients.get(client)).is_some_and(|it| it.wants_proxy);
                    let moved = (pool.borrow_mut()).finish_migration(
                        client,
                        moved,
                        &mut local.borrow_mut(),
                    );
                    if let Some(MovedConnection { stream, backlog }) = moved {
                        clients::finish_move(&data, client, stream, backlog.into_bytes());
                    } else if wants_proxy {
                        clients::move_to_proxy(&data, client);
                    }
                }
                FromWorker::HandshakeDone(stream, peer) => {
                    clients::admit(&data, stream, peer, |client, stream| {
                        let backlog = Backlog::default();
                        let message = ToWorker::Adopt(client, MovedConnection { stream, backlog });
                        pool.borrow_mut().add(client, thread, message);
                    });
                }
            }
        }
        send_replies(&data, None);
        continue_after_others(cx);
        Poll::Pending
    })
    .await
}

fn execute(data: &Rc<Data>, thread: usize, mut batch: Batch) {
    let pool = &data.io.io_threads;
    let (buffer, inputs, prepared) = batch.parts();
    prepared.restart_prefetch();
    for (inputs, closed) in clients::split_at_disconnects(inputs) {
        for input in inputs {
            pool.borrow_mut().queue(input.client);
        }
        if !inputs.is_empty() {
            let now = data.clock.now();
            let execute = |plane: &mut DataPlane| plane.handle_inputs(now, buffer, inputs);
            data.call(|plane| {
                // Keep the lock while prefetching, because this thread may have to sleep whenever
                // it takes the lock again.
                while prepared.wants_addresses() {
                    plane.find_addresses(prepared);
                    prepared.prefetch();
                }
                plane.with_prepared(buffer, prepared, execute);
            });
        }
        let Some(client) = closed else {
            continue;
        };
        let is_closed = pool.borrow().is_closed(client);
        if let Some(close) = (is_closed.then_some(Close::Now)).or_else(|| data.end_input(client)) {
            pool.borrow_mut().handle_disconnect(client, close);
            collect(data);
        }
    }
    send_replies(data, Some((thread, batch)));
}

fn send_replies(data: &Rc<Data>, executed: Option<(usize, Batch)>) {
    collect(data);
    // Write the replication stream to the replicas before passing client replies to the workers.
    // Otherwise a client could see a write acknowledged before it was sent to the replicas. The
    // data thread serves the replica connections itself.
    clients::write(data);
    data.io.io_threads.borrow_mut().send_replies(executed);
}

/// Collects all queued output. Loops, because closing a client may produce output for others.
fn collect(data: &Rc<Data>) {
    let pool = &data.io.io_threads;
    while !pool.borrow().output_queue.is_empty() {
        data.take_output(|plane| pool.borrow_mut().collect(plane));
        let next_closed = || pool.borrow_mut().closed.pop();
        while let Some(client) = next_closed() {
            data.closed(client);
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn io_threads_auto_uses_one_thread_below_four_cpus_and_at_most_eight() {
        let counts = [1, 2, 3, 4, 8, 64].map(super::auto_thread_count);
        assert_eq!(counts, [1, 1, 1, 3, 7, 8]);
    }
}
