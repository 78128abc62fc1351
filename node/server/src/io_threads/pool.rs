//! The workers as the data thread sees them.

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
use super::scaling::{Crew, home_of};
use super::{Order, Part, Report, Traveller, Visitor, WINDOW, worker};
use crate::clients::{self, Batch, ClientTable, Close, Connections};
use crate::data::Data;
use crate::fairness::continue_after_others;
use crate::outbox::Bell;
use crate::tls::Tls;

/// How many reports are taken before other tasks of the data thread get a turn.
const REPORTS_PER_TURN: usize = 16;
/// How much a connection gets for its last write: more than the system takes at once.
const LAST_WRITE_MAX: usize = 8 * WINDOW;

/// How many threads `io-threads auto` means on so many processors, the data thread included.
///
/// One processor is left to the kernel, the bus and the disk. A single worker would only move the work of the data thread.
fn count_for(processors: usize) -> usize {
    match processors {
        0..4 => 1,
        _ => (processors - 1).min(8),
    }
}

/// The workers, and which client belongs to which.
pub(crate) struct IoThreads {
    threads: Vec<Thread>,
    crew: Crew,
    /// How many TLS handshakes were given out.
    handshakes: usize,
    clients: ClientTable<RemoteClient>,
    /// Clients that may have output.
    announced: Vec<ClientId>,
    /// Clients that have had their last output, of which the plane is yet to hear.
    ended: Vec<ClientId>,
    reporter: UnboundedSender<(usize, Report)>,
    reports: UnboundedReceiver<(usize, Report)>,
    /// Wakes [`serve`].
    bell: Bell,
    tls: Tls,
    visitor: Visitor,
}

struct Thread {
    orders: UnboundedSender<Order>,
    runtime: Handle,
    /// Dropping it stops the worker.
    _stop: oneshot::Sender<()>,
    /// What its clients get with the next answer.
    parts: Vec<(ClientId, Part)>,
    /// How many answers with parts it has not taken yet.
    unanswered: Arc<AtomicUsize>,
}

/// A client whose connection belongs to a worker.
struct RemoteClient {
    thread: usize,
    /// Bytes of its output that it has not taken yet, as far as the data thread knows.
    in_flight: usize,
    /// The system takes no more of its output.
    is_blocked: bool,
    /// The thread that the connection is migrating to.
    moves_to: Option<Destination>,
    /// The client is a replica, and its migration to the data thread has been attempted.
    is_replica: bool,
    is_announced: bool,
    /// What its worker is yet to be told.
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
    pub(crate) fn new(tls: Tls, visitor: Visitor) -> Self {
        let (reporter, reports) = unbounded_channel();
        Self {
            threads: Vec::new(),
            crew: Crew::default(),
            handshakes: 0,
            clients: ClientTable::default(),
            announced: Vec::new(),
            ended: Vec::new(),
            reporter,
            reports,
            bell: Bell::default(),
            tls,
            visitor,
        }
    }

    /// Follows `io-threads` and the options that go with it. Returns how many threads that means, the data thread included: with 1
    /// that serves new clients, with more it only executes.
    ///
    /// # Errors
    /// What the system says.
    pub(crate) fn follow(&mut self, config: &Config) -> io::Result<usize> {
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        let io_threads = config.io_threads().unwrap_or(count_for(processors));
        let workers = io_threads.saturating_sub(1);
        self.start_workers(workers)?;
        match config.io_threads_always_active() {
            true => self.crew.fix(workers),
            false => self.crew.follow_load(workers, processors),
        }
        for thread in &self.threads {
            thread.order(Order::UseRing(config.io_uring()));
        }
        self.tell_crew_size();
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
            let runtime = worker::start(queues, self.tls.clone(), self.visitor.clone(), stopped)?;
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
        let before = self.crew.size();
        self.crew
            .note_load(thread, percent, self.visitor.clock.instant());
        if self.crew.size() != before {
            self.tell_crew_size();
        }
    }

    fn tell_crew_size(&self) {
        for thread in &self.threads {
            thread.order(Order::CrewSize(self.crew.size()));
        }
    }

    /// Whether new clients are served by workers.
    pub(crate) const fn are_on(&self) -> bool {
        self.crew.size() > 0
    }

    /// Whether replies are on their way to a worker.
    pub(crate) fn has_output(&self) -> bool {
        let waits = |thread: &Thread| thread.unanswered.load(Ordering::Relaxed) > 0;
        self.threads.iter().any(waits)
    }

    /// Gives a client that was admitted to its worker. They must [be on](Self::are_on).
    pub(crate) fn serve(&mut self, client: ClientId, stream: std::net::TcpStream) {
        let thread = home_of(client, self.crew.size());
        self.add(client, thread.unwrap_or(0), Order::Serve(client, stream));
    }

    /// Gives a TLS connection to the next worker: it is no client yet, and has no home.
    pub(crate) fn secure(&mut self, stream: std::net::TcpStream, peer: PeerInfo, permit: Permit) {
        self.handshakes = self.handshakes.wrapping_add(1);
        self.threads[self.handshakes % self.crew.size()]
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

    /// The client has output. As with the two methods that follow, clients of the data thread are ignored.
    pub(crate) fn announce(&mut self, client: ClientId) {
        if self.queue(client) && self.announced.len() == 1 {
            self.bell.ring();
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

    /// Returns whether the client was not in the queue yet.
    fn queue(&mut self, client: ClientId) -> bool {
        let remote = self.clients.get_mut(client);
        let is_new = remote.is_some_and(|it| !std::mem::replace(&mut it.is_announced, true));
        self.announced.extend(is_new.then_some(client));
        is_new
    }

    /// Returns how many bytes wait at the worker, if the plane has to hear that.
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

    /// Lets a client leave for its home, behind all output that its worker was sent.
    fn send_home(&mut self, client: ClientId) {
        if let Some(remote) = self.clients.get_mut(client)
            && let Some(home) = home_of(client, self.crew.size())
            && home != remote.thread
            && remote.moves_to.is_none()
        {
            remote.moves_to = Some(Destination::Worker(home));
            let runtime = self.threads[home].runtime.clone();
            self.threads[remote.thread].push(client, Part::Leave(runtime));
        }
    }

    /// Completes a connection migration. Without a `traveller` the client stays with its worker.
    ///
    /// `local` holds the data thread's own connections.
    fn end_move(
        &mut self,
        client: ClientId,
        traveller: Option<Traveller>,
        local: &mut Connections,
    ) {
        let Some(remote) = self.clients.get_mut(client) else {
            return;
        };
        match remote.moves_to.take().zip(traveller) {
            Some((Destination::Worker(home), traveller)) => {
                remote.thread = home;
                self.threads[home].order(Order::Adopt(client, traveller));
            }
            Some((Destination::DataThread, traveller)) => {
                local.add(client, traveller.stream);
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

    /// Takes the output of announced clients from the plane, as far as their windows allow.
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
            // As without threads, the next command finds it gone.
            if is_last {
                self.clients.remove(client);
                self.ended.push(client);
            }
        }
    }

    /// A client says nothing more: it is to get what there is, and to be forgotten.
    fn end(&mut self, client: ClientId) {
        // A worker gives no connection away that has ended.
        if let Some(remote) = self.clients.get_mut(client) {
            remote.moves_to = None;
        }
        self.close(client, Close::Now);
    }

    /// Sends what was collected, and gives a worker its batch back.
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
        // It ends with the process only.
        let _ = self.orders.send(order);
    }

    /// Output is pushed while the plane is locked: so a visitor sees the count before it could take later output of the same client.
    fn push(&mut self, client: ClientId, part: Part) {
        if self.parts.is_empty() {
            self.unanswered.fetch_add(1, Ordering::Relaxed);
        }
        self.parts.push((client, part));
    }
}

/// Executes what workers hand over and sends them the output of their clients, for as long as the node runs.
pub(crate) async fn serve(data: Rc<Data>) {
    let pool = &data.shell.io_threads;
    poll_fn(|cx| {
        pool.borrow().bell.listen(cx.waker());
        for _ in 0..REPORTS_PER_TURN {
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
                Report::Astray(client) => pool.borrow_mut().send_home(client),
                Report::Left(client, traveller) => {
                    let connections = &mut data.shell.connections.borrow_mut();
                    pool.borrow_mut().end_move(client, traveller, connections);
                }
                Report::Secured(stream, peer) => {
                    if let Some((client, stream)) = clients::admit(&data, stream, peer) {
                        let backlog = Backlog::default();
                        let order = Order::Adopt(client, Traveller { stream, backlog });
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
    let pool = &data.shell.io_threads;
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
    data.shell.io_threads.borrow_mut().answer(executed);
}

/// Takes all output that is announced. The end of one connection may give other clients more.
fn collect(data: &Rc<Data>) {
    let pool = &data.shell.io_threads;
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
    fn small_machines_get_no_workers_and_large_ones_a_few() {
        let counts = [1, 2, 3, 4, 8, 64].map(super::count_for);
        assert_eq!(counts, [1, 1, 1, 3, 7, 8]);
    }
}
