//! One of the I/O threads.

use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};

use shoal_core::ClientId;
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};
use tokio::sync::oneshot;
use tokio::task::coop::unconstrained;

use super::backlog::{Backlog, Backlogs};
use super::scaling::{LoadMeter, home_of};
use super::{Order, Part, Report, Traveller, Visitor};
use crate::clients::{Batch, ClientStream, Connections, Outputs};
use crate::context::{self, supervise};
use crate::fairness::continue_after_others;
use crate::tls::Tls;

/// How many batches a worker has: one is filled while others are executed.
const BATCHES: usize = 4;
/// How many orders are carried out before connections are read.
const ORDERS_PER_TURN: usize = 64;

/// What joins a worker with the data thread.
pub(super) struct Queues {
    pub(super) number: usize,
    pub(super) orders: UnboundedReceiver<Order>,
    pub(super) reports: UnboundedSender<(usize, Report)>,
    /// How many answers with parts are among the orders, or about to be.
    pub(super) unanswered: Arc<AtomicUsize>,
}

/// Starts a worker, which runs until `stopped` is closed, and returns its runtime.
///
/// # Errors
/// What the system says.
pub(super) fn start(
    queues: Queues,
    tls: Tls,
    visitor: Visitor,
    stopped: oneshot::Receiver<()>,
) -> io::Result<Handle> {
    let name = format!("shoal-io-{}", queues.number + 1);
    let runtime = context::runtime()?;
    let handle = runtime.handle().clone();
    let run = move || {
        let mut worker = Worker {
            load: LoadMeter::new(visitor.clock.instant()),
            crew_size: 0,
            queues,
            tls,
            visitor,
            connections: Connections::default(),
            backlogs: Backlogs::default(),
            spare: std::iter::repeat_with(Batch::default)
                .take(BATCHES)
                .collect(),
            closed: Vec::new(),
        };
        // The runtime's budget is meant for one connection, not for all.
        runtime.spawn(supervise(unconstrained(poll_fn(move |cx| worker.poll(cx)))));
        let _ = runtime.block_on(stopped);
    };
    context::spawn_thread(&name, None, run)?;
    Ok(handle)
}

struct Worker {
    queues: Queues,
    tls: Tls,
    visitor: Visitor,
    connections: Connections,
    backlogs: Backlogs,
    /// The batches that the data thread does not have.
    spare: Vec<Batch>,
    /// Clients whose connections have ended, for the next batch.
    closed: Vec<ClientId>,
    crew_size: usize,
    load: LoadMeter,
}

impl Worker {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.connections.take_woken();
        self.take_orders(cx);
        while (self.connections.has_reads() || !self.closed.is_empty())
            && let Some(batch) = self.spare.pop()
        {
            self.take_turn(batch);
            self.take_orders(cx);
        }
        if let Some(percent) = self.load.read(self.visitor.clock.instant()) {
            self.report(Report::Load(percent));
        }
        self.connections.wait(cx.waker());
        Poll::Pending
    }

    /// Reads a batch, and executes it or hands it over.
    fn take_turn(&mut self, mut batch: Batch) {
        for client in self.closed.drain(..) {
            batch.push_end(client);
        }
        // Only the plane knows of large arguments, and is not locked for that.
        self.connections.read(&mut batch, |_| 0);
        // A visit must not overtake what was handed over.
        let may_visit = self.spare.len() + 1 == BATCHES && !batch.has_ends();
        let unanswered = &self.queues.unanswered;
        if batch.is_empty()
            || may_visit && self.visitor.execute(&batch, &mut self.backlogs, unanswered)
        {
            for input in batch.inputs() {
                self.announce(input.client);
            }
            batch.clear();
            self.spare.push(batch);
        } else {
            self.report(Report::Batch(batch));
        }
    }

    /// Carries out the orders that have come, and writes all output.
    fn take_orders(&mut self, cx: &mut Context<'_>) {
        let mut answers = 0;
        for left in (0..ORDERS_PER_TURN).rev() {
            let Poll::Ready(Some(order)) = self.queues.orders.poll_recv(cx) else {
                break;
            };
            answers += usize::from(matches!(&order, Order::Answer(parts, _) if !parts.is_empty()));
            self.carry_out(order);
            if left == 0 {
                continue_after_others(cx);
            }
        }
        self.write();
        // After the write: the end of the process waits for this.
        if answers > 0 {
            self.queues.unanswered.fetch_sub(answers, Ordering::Relaxed);
        }
    }

    fn carry_out(&mut self, order: Order) {
        match order {
            Order::Serve(client, stream) => match TcpStream::from_std(stream) {
                Ok(stream) => self.serve(client, Box::new(stream), Backlog::default()),
                Err(_) => self.closed.push(client),
            },
            Order::Handshake(stream, peer, permit) => {
                let (tls, reports) = (self.tls.clone(), self.queues.reports.clone());
                let number = self.queues.number;
                tokio::spawn(supervise(async move {
                    // Why it failed was logged, and the client was told by TLS itself.
                    if let Ok(stream) = TcpStream::from_std(stream)
                        && let Some(Ok(stream)) = permit.run(tls.accept(stream)).await
                    {
                        let _ = reports.send((number, Report::Secured(Box::new(stream), peer)));
                    }
                }));
            }
            Order::Adopt(client, Traveller { stream, backlog }) => {
                self.serve(client, stream, backlog);
                self.connections.announce(client);
            }
            Order::CrewSize(size) => self.crew_size = size,
            Order::UseRing(io_uring) => self.connections.use_ring(io_uring),
            Order::Answer(parts, batch) => {
                for (client, part) in parts {
                    self.take_part(client, part);
                }
                if let Some(mut batch) = batch {
                    batch.clear();
                    self.spare.push(batch);
                }
            }
        }
    }

    fn take_part(&mut self, client: ClientId, part: Part) {
        match part {
            Part::Output(bytes) => {
                self.backlogs.push_counted(client, bytes);
                self.announce(client);
            }
            Part::Close(close) => self.connections.close(client, close),
            Part::MergeWrites => self.connections.merge_writes(client),
            Part::Leave(runtime) => self.give_away(client, &runtime),
            Part::LeaveWithoutBacklog(runtime) => {
                self.write();
                if self.backlogs.output(client).is_empty() {
                    self.give_away(client, &runtime);
                } else {
                    self.report(Report::Left(client, None));
                }
            }
        }
    }

    fn give_away(&mut self, client: ClientId, runtime: &Handle) {
        let stream = self.connections.give_away(client, runtime);
        let traveller = stream.map(|stream| Traveller {
            stream,
            backlog: self.backlogs.remove(client),
        });
        self.report(Report::Left(client, traveller));
    }

    /// A client has output. Only such clients move to other workers: idle ones cost nothing where they are.
    fn announce(&mut self, client: ClientId) {
        self.connections.announce(client);
        if home_of(client, self.crew_size).is_some_and(|home| home != self.queues.number) {
            self.report(Report::Astray(client));
        }
    }

    fn serve(&mut self, client: ClientId, stream: Box<dyn ClientStream>, backlog: Backlog) {
        // The client that had this place in the tables may still wait for its last write.
        self.write();
        self.backlogs.add(client, backlog);
        self.connections.add(client, stream);
    }

    fn write(&mut self) {
        self.connections.write(&mut self.backlogs);
        while let Some(client) = self.connections.next_closed() {
            self.backlogs.remove(client);
            self.closed.push(client);
        }
        while let Some((client, progress)) = self.backlogs.next_progress() {
            self.report(Report::Progress(client, progress));
        }
    }

    fn report(&self, report: Report) {
        // The data thread is gone only if the node is stopping.
        let _ = self.queues.reports.send((self.queues.number, report));
    }
}
