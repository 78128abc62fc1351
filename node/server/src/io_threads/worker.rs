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
use super::inline::Replies;
use super::scaling::{LoadMeter, assigned_worker};
use super::{ClientAction, FromWorker, InlineExecutor, MovedConnection, ToWorker};
use crate::clients::{Batch, ClientStream, Connections, Outputs};
use crate::context::{self, supervise};
use crate::fairness::continue_after_others;
use crate::tls::Tls;

/// Number of input batch buffers per worker, so that the worker can fill one while the data thread
/// executes others.
const BATCHES: usize = 4;
/// Maximum number of messages from the data thread handled between reads.
const MESSAGES_PER_POLL: usize = 64;

/// The channels between a worker and the data thread.
pub(super) struct Queues {
    pub(super) number: usize,
    pub(super) to_worker: UnboundedReceiver<ToWorker>,
    pub(super) reports: UnboundedSender<(usize, FromWorker)>,
    /// Number of non-empty [`ToWorker::Replies`] messages that this worker has yet to process. The
    /// count includes a message that the data thread is still assembling.
    pub(super) pending_replies: Arc<AtomicUsize>,
}

/// Spawns an I/O thread, and returns a handle to its tokio runtime. The thread exits when the
/// sender of `stopped` is dropped.
pub(super) fn start(
    queues: Queues,
    tls: Tls,
    executor: InlineExecutor,
    stopped: oneshot::Receiver<()>,
) -> io::Result<Handle> {
    let name = format!("shoal-io-{}", queues.number + 1);
    let runtime = context::runtime_builder().build()?;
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
            replies: Replies::default(),
            spare: std::iter::repeat_with(Batch::default)
                .take(BATCHES)
                .collect(),
            closed: Vec::new(),
        };
        // Disable tokio's cooperative scheduling budget. It is sized for one connection per task,
        // whereas this task serves all connections of the thread.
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
    replies: Replies,
    /// The batch buffers that are free for reading. A buffer is absent while the data thread
    /// executes its batch.
    spare: Vec<Batch>,
    /// Disconnected clients to report in the next batch.
    closed: Vec<ClientId>,
    active_count: usize,
    load: LoadMeter,
}

impl Worker {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.connections.queue_ready();
        self.handle_messages(cx);
        while (self.connections.has_reads() || !self.closed.is_empty())
            // While room is short, reading ahead would overtake the pauses that a batch causes.
            && (self.spare.len() == BATCHES || !self.executor.notifier.is_short_of_input_room())
            && let Some(batch) = self.spare.pop()
        {
            self.process_batch(batch);
            self.handle_messages(cx);
        }
        if let Some(percent) = self.load.read(self.executor.clock.instant()) {
            self.report(FromWorker::Load(percent));
        }
        self.connections.wait(cx.waker());
        Poll::Pending
    }

    /// Reads client input into `batch`. Executes the batch on this thread if possible, and
    /// otherwise sends it to the data thread.
    fn process_batch(&mut self, mut batch: Batch) {
        for client in self.closed.drain(..) {
            batch.push_disconnect(client);
        }
        // Always use the default read size. A larger read would help a client that is sending a
        // large argument. However, only the data plane can detect such a client, and locking it for
        // that check costs too much.
        let is_short = self.executor.notifier.is_short_of_input_room();
        self.connections.read(&mut batch, None, is_short);
        batch.prepare();
        // Execute the batch on this thread if possible. The data thread must execute it in two
        // cases:
        // - The data thread still has an earlier batch, whose commands must run first.
        // - The batch reports a client's disconnection.
        let may_inline = self.spare.len() + 1 == BATCHES && !batch.has_disconnect();
        let pending_replies = &self.queues.pending_replies;
        if batch.is_empty()
            || may_inline
                && self.executor.execute(
                    &mut batch,
                    &mut self.replies,
                    &mut self.backlogs,
                    pending_replies,
                )
        {
            for input in batch.inputs() {
                self.schedule_write(input.client);
            }
            batch.clear();
            self.spare.push(batch);
        } else {
            self.report(FromWorker::Batch(batch));
        }
    }

    /// Handles queued messages from the data thread, then writes all output.
    fn handle_messages(&mut self, cx: &mut Context<'_>) {
        let mut reply_messages = 0;
        for left in (0..MESSAGES_PER_POLL).rev() {
            let Poll::Ready(Some(message)) = self.queues.to_worker.poll_recv(cx) else {
                break;
            };
            reply_messages += usize::from(
                matches!(&message, ToWorker::Replies(actions, _) if !actions.is_empty()),
            );
            self.execute(message);
            if left == 0 {
                continue_after_others(cx);
            }
        }
        self.write();
        // Decrement only after writing the replies. Shutdown waits for this counter to reach zero,
        // so that the last replies are not lost.
        if reply_messages > 0 {
            self.queues
                .pending_replies
                .fetch_sub(reply_messages, Ordering::Relaxed);
        }
    }

    fn execute(&mut self, message: ToWorker) {
        match message {
            ToWorker::Serve(client, stream) => match TcpStream::from_std(stream) {
                Ok(stream) => self.serve(client, Box::new(stream), Backlog::default()),
                Err(_) => self.closed.push(client),
            },
            ToWorker::Handshake(stream, peer, permit) => {
                let (tls, reports) = (self.tls.clone(), self.queues.reports.clone());
                let number = self.queues.number;
                tokio::spawn(supervise(async move {
                    // A failed handshake needs no handling here. It has already been logged, and
                    // reported to the client by a TLS alert.
                    if let Ok(stream) = TcpStream::from_std(stream)
                        && let Some(Ok(stream)) = permit.run(tls.accept(stream)).await
                    {
                        let _ = reports
                            .send((number, FromWorker::HandshakeDone(Box::new(stream), peer)));
                    }
                }));
            }
            ToWorker::Adopt(client, MovedConnection { stream, backlog }) => {
                self.serve(client, stream, backlog);
                self.connections.schedule_write(client);
            }
            ToWorker::ActiveCount(size) => self.active_count = size,
            ToWorker::UseRing(io_uring) => self.connections.use_ring(io_uring),
            ToWorker::Replies(actions, batch) => {
                for (client, action) in actions {
                    self.apply_action(client, action);
                }
                if let Some(mut batch) = batch {
                    batch.clear();
                    self.spare.push(batch);
                }
            }
        }
    }

    fn apply_action(&mut self, client: ClientId, action: ClientAction) {
        match action {
            ClientAction::Output(bytes) => {
                self.backlogs.push_counted(client, bytes);
                self.schedule_write(client);
            }
            ClientAction::Close(close) => self.connections.close(client, close),
            ClientAction::MergeWrites => self.connections.merge_writes(client),
            ClientAction::PauseInput(paused) => self.connections.pause_input(client, paused),
            ClientAction::ExpectInput(missing) => self.connections.expect_input(client, missing),
            ClientAction::Release(runtime) => self.release(client, &runtime),
            ClientAction::ReleaseForProxy(runtime) => {
                let stream = self.connections.take(client, &runtime);
                self.report_released(client, stream);
            }
            ClientAction::ReleaseIfDrained(runtime) => {
                self.write();
                if self.backlogs.output(client).is_empty() {
                    self.release(client, &runtime);
                } else {
                    self.report(FromWorker::Released(client, None));
                }
            }
        }
    }

    fn release(&mut self, client: ClientId, runtime: &Handle) {
        let stream = self.connections.release(client, runtime);
        self.report_released(client, stream);
    }

    fn report_released(&mut self, client: ClientId, stream: Option<Box<dyn ClientStream>>) {
        let moved = stream.map(|stream| MovedConnection {
            stream,
            backlog: self.backlogs.remove(client),
        });
        self.report(FromWorker::Released(client, moved));
    }

    /// Queues a write to the client. If the client is now assigned to another I/O thread, also asks
    /// the data thread to move the connection there. Idle clients add no load, so they are not
    /// moved until they have output.
    fn schedule_write(&mut self, client: ClientId) {
        self.connections.schedule_write(client);
        if assigned_worker(client, self.active_count)
            .is_some_and(|target| target != self.queues.number)
        {
            self.report(FromWorker::NeedsMigration(client));
        }
    }

    fn serve(&mut self, client: ClientId, stream: Box<dyn ClientStream>, backlog: Backlog) {
        // Write pending output before adding the client. The new client may reuse the table index
        // of a closed client, and would then overwrite that client's unsent final output.
        self.write();
        self.backlogs.add(client, backlog);
        self.connections.add(client, stream);
    }

    fn write(&mut self) {
        self.connections.write(&mut self.backlogs);
        while let Some(client) = self.connections.next_closed() {
            self.backlogs.remove(client);
            self.report(FromWorker::Closed(client));
            self.closed.push(client);
        }
        while let Some((client, progress)) = self.backlogs.next_progress() {
            self.report(FromWorker::Progress(client, progress));
        }
    }

    fn report(&self, report: FromWorker) {
        // Ignore a send error, which occurs only while the node is stopping.
        let _ = self.queues.reports.send((self.queues.number, report));
    }
}
