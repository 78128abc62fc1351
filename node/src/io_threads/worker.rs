//! One of the I/O threads.

use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};

use shoal_core::ClientId;
use tokio::net::TcpStream;
use tokio::runtime::Builder;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};
use tokio::task::coop::unconstrained;

use super::backlog::Backlogs;
use super::{Order, Part, Report, Visitor};
use crate::clients::{Batch, ClientStream, Connections};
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

/// Starts a worker, which runs until the process ends.
///
/// # Errors
/// What the system says.
pub(super) fn start(queues: Queues, tls: Tls, visitor: Visitor) -> io::Result<()> {
    let name = format!("shoal-io-{}", queues.number + 1);
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let run = move || {
        let mut worker = Worker {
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
        let task = runtime.spawn(unconstrained(poll_fn(move |cx| worker.poll(cx))));
        // A panic has ended the process before this could tell of it.
        let _ = runtime.block_on(task);
    };
    std::thread::Builder::new().name(name).spawn(run)?;
    Ok(())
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
                self.connections.announce(input.client);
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
                Ok(stream) => self.serve(client, Box::new(stream)),
                Err(_) => self.closed.push(client),
            },
            Order::Handshake(stream, peer, permit) => {
                let (tls, reports) = (self.tls.clone(), self.queues.reports.clone());
                let number = self.queues.number;
                tokio::spawn(async move {
                    // Why it failed was logged, and the client was told by TLS itself.
                    if let Ok(stream) = TcpStream::from_std(stream)
                        && let Ok(stream) = tls.accept(stream).await
                    {
                        let _ = reports.send((number, Report::Secured(Box::new(stream), peer)));
                    }
                    drop(permit);
                });
            }
            Order::ServeSecured(client, stream) => self.serve(client, stream),
            Order::MergeWrites(client) => self.connections.merge_writes(client),
            Order::UseRing(io_uring) => self.connections.use_ring(io_uring),
            Order::Answer(parts, batch) => {
                for (client, part) in parts {
                    match part {
                        Part::Output(bytes) => self.backlogs.push_counted(client, bytes),
                        Part::Close(close) => self.connections.close(client, close),
                    }
                    self.connections.announce(client);
                }
                if let Some(mut batch) = batch {
                    batch.clear();
                    self.spare.push(batch);
                }
            }
        }
    }

    fn serve(&mut self, client: ClientId, stream: Box<dyn ClientStream>) {
        // The client that had this place in the tables may still wait for its last write.
        self.write();
        self.backlogs.add(client);
        self.connections.add(client, stream);
    }

    fn write(&mut self) {
        self.connections.write(&mut self.backlogs);
        while let Some(client) = self.connections.next_closed() {
            self.backlogs.remove(client);
            self.closed.push(client);
        }
        while let Some((client, len)) = self.backlogs.next_taken() {
            self.report(Report::Taken(client, len));
        }
    }

    fn report(&self, report: Report) {
        // The data thread ends with the process only.
        let _ = self.queues.reports.send((self.queues.number, report));
    }
}
