//! The event loop of an I/O thread.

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
use super::scaling::{LoadMeter, assigned_worker};
use super::{InlineExecutor, MovedConnection, Order, Part, Report};
use crate::clients::{Batch, ClientStream, Connections, Outputs};
use crate::context::{self, supervise};
use crate::fairness::continue_after_others;
use crate::tls::Tls;

/// Number of batches per worker, so that one can be filled while others are executed.
const BATCHES: usize = 4;
/// Maximum number of messages from the data thread handled between reads.
const ORDERS_PER_POLL: usize = 64;

/// The channels between a worker and the data thread.
pub(super) struct Queues {
    pub(super) number: usize,
    pub(super) orders: UnboundedReceiver<Order>,
    pub(super) reports: UnboundedSender<(usize, Report)>,
    /// Number of non-empty [`Order::Answer`] messages that are queued or being assembled.
    pub(super) unanswered: Arc<AtomicUsize>,
}

/// Starts a worker that runs until `stopped` is closed, and returns its runtime.
pub(super) fn start(
    queues: Queues,
    tls: Tls,
    executor: InlineExecutor,
    stopped: oneshot::Receiver<()>,
) -> io::Result<Handle> {
    let name = format!("shoal-io-{}", queues.number + 1);
    let runtime = context::runtime()?;
    let handle = runtime.handle().clone();
    let run = move || {
        let mut worker = Worker {
            load: LoadMeter::new(executor.clock.instant()),
            active_count: 0,
            queues,
            tls,
            executor,
            connections: Connections::default(),
            backlogs: Backlogs::default(),
            spare: std::iter::repeat_with(Batch::default)
                .take(BATCHES)
                .collect(),
            closed: Vec::new(),
        };
        // tokio's cooperative budget suits one connection per task, and this task serves all.
        runtime.spawn(supervise(unconstrained(poll_fn(move |cx| worker.poll(cx)))));
        let _ = runtime.block_on(stopped);
    };
    context::spawn_thread(&name, None, run)?;
    Ok(handle)
}

struct Worker {
    queues: Queues,
    tls: Tls,
    executor: InlineExecutor,
    connections: Connections,
    backlogs: Backlogs,
    /// The batches that are not with the data thread.
    spare: Vec<Batch>,
    /// Disconnected clients to report in the next batch.
    closed: Vec<ClientId>,
    active_count: usize,
    load: LoadMeter,
}

impl Worker {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.connections.take_woken();
        self.take_orders(cx);
        while (self.connections.has_reads() || !self.closed.is_empty())
            && let Some(batch) = self.spare.pop()
        {
            self.process_batch(batch);
            self.take_orders(cx);
        }
        if let Some(percent) = self.load.read(self.executor.clock.instant()) {
            self.report(Report::Load(percent));
        }
        self.connections.wait(cx.waker());
        Poll::Pending
    }

    /// Reads a batch, and executes it inline or sends it to the data thread.
    fn process_batch(&mut self, mut batch: Batch) {
        for client in self.closed.drain(..) {
            batch.push_end(client);
        }
        // Only the plane knows about large arguments, and that hint is not worth taking the lock.
        self.connections.read(&mut batch, |_| 0);
        // Inline execution must not overtake batches that were sent to the data thread.
        let may_inline = self.spare.len() + 1 == BATCHES && !batch.has_ends();
        let unanswered = &self.queues.unanswered;
        if batch.is_empty()
            || may_inline
                && self
                    .executor
                    .execute(&batch, &mut self.backlogs, unanswered)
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

    /// Handles queued messages from the data thread, then writes all output.
    fn take_orders(&mut self, cx: &mut Context<'_>) {
        let mut answers = 0;
        for left in (0..ORDERS_PER_POLL).rev() {
            let Poll::Ready(Some(order)) = self.queues.orders.poll_recv(cx) else {
                break;
            };
            answers += usize::from(matches!(&order, Order::Answer(parts, _) if !parts.is_empty()));
            self.execute(order);
            if left == 0 {
                continue_after_others(cx);
            }
        }
        self.write();
        // Decrement only after the write, because shutdown waits for this counter.
        if answers > 0 {
            self.queues.unanswered.fetch_sub(answers, Ordering::Relaxed);
        }
    }

    fn execute(&mut self, order: Order) {
        match order {
            Order::Serve(client, stream) => match TcpStream::from_std(stream) {
                Ok(stream) => self.serve(client, Box::new(stream), Backlog::default()),
                Err(_) => self.closed.push(client),
            },
            Order::Handshake(stream, peer, permit) => {
                let (tls, reports) = (self.tls.clone(), self.queues.reports.clone());
                let number = self.queues.number;
                tokio::spawn(supervise(async move {
                    // A failure has already been logged, and reported to the client by a TLS alert.
                    if let Ok(stream) = TcpStream::from_std(stream)
                        && let Some(Ok(stream)) = permit.run(tls.accept(stream)).await
                    {
                        let _ = reports.send((number, Report::Secured(Box::new(stream), peer)));
                    }
                }));
            }
            Order::Adopt(client, MovedConnection { stream, backlog }) => {
                self.serve(client, stream, backlog);
                self.connections.announce(client);
            }
            Order::ActiveCount(size) => self.active_count = size,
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
            Part::Leave(runtime) => self.release(client, &runtime),
            Part::LeaveWithoutBacklog(runtime) => {
                self.write();
                if self.backlogs.output(client).is_empty() {
                    self.release(client, &runtime);
                } else {
                    self.report(Report::Left(client, None));
                }
            }
        }
    }

    fn release(&mut self, client: ClientId, runtime: &Handle) {
        let stream = self.connections.release(client, runtime);
        let moved = stream.map(|stream| MovedConnection {
            stream,
            backlog: self.backlogs.remove(client),
        });
        self.report(Report::Left(client, moved));
    }

    /// Queues a write, and requests migration if needed. Idle clients cost nothing, so they stay.
    fn announce(&mut self, client: ClientId) {
        self.connections.announce(client);
        if assigned_worker(client, self.active_count)
            .is_some_and(|target| target != self.queues.number)
        {
            self.report(Report::Misplaced(client));
        }
    }

    fn serve(&mut self, client: ClientId, stream: Box<dyn ClientStream>, backlog: Backlog) {
        // The previous client with this index may still have its final write pending.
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
