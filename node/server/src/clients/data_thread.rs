//! The client loop of the data thread, which writes directly from the data plane's buffers.

use std::future::poll_fn;
use std::rc::Rc;
use std::task::Poll;

use shoal_core::{ClientId, DataPlane};
use tokio::task::coop::unconstrained;

use super::{Outputs, split_at_disconnects};
use crate::data::Data;

/// Serves the data thread's clients until the node stops.
pub(crate) async fn serve(data: Rc<Data>) {
    // Disable tokio's cooperative scheduling budget. It is sized for one connection per task,
    // whereas this task serves all connections of the thread.
    unconstrained(poll_fn(|cx| {
        serve_ready(&data);
        data.io.connections.borrow().wait(cx.waker());
        Poll::Pending
    }))
    .await
}

/// Serves each ready connection once: reads its input, executes the commands and writes the
/// replies.
pub(crate) fn serve_ready(data: &Rc<Data>) {
    let connections = &data.io.connections;
    let mut batch = data.io.batch.borrow_mut();
    connections.borrow_mut().queue_ready();
    write(data);
    while connections.borrow().has_reads() {
        let is_short = data.io.notifier.is_short_of_input_room();
        let read_directly =
            (connections.borrow_mut()).read(&mut batch, Some(&data.plane), is_short);
        for (inputs, ended) in split_at_disconnects(batch.inputs()) {
            data.execute(batch.buffer(), inputs);
            if let Some(client) = ended
                && let Some(close) = data.end_input(client)
            {
                connections.borrow_mut().close(client, close);
            }
            write(data);
        }
        batch.clear();
        if let Some(client) = read_directly {
            let now = data.clock.now();
            data.call(|plane| plane.handle_input(now, client, &[]));
            connections.borrow_mut().schedule_write(client);
            write(data);
        }
    }
}

/// Writes all queued output. Loops, because closing a client may produce output for others.
pub(crate) fn write(data: &Rc<Data>) {
    let connections = &data.io.connections;
    loop {
        let next_closed = || connections.borrow_mut().next_closed();
        while let Some(client) = next_closed() {
            data.closed(client);
        }
        if !connections.borrow().has_writes() {
            return;
        }
        data.take_output(|plane| connections.borrow_mut().write(plane));
    }
}

impl Outputs for DataPlane {
    fn output(&self, client: ClientId) -> &[u8] {
        self.output(client)
    }

    fn later_output(&self, client: ClientId) -> impl Iterator<Item = &[u8]> {
        self.later_output(client)
    }

    fn written(&mut self, client: ClientId, len: usize) {
        self.output_written(client, len);
    }
}
