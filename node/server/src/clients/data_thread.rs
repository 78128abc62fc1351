//! The turns of the data thread. It writes straight from the output of the plane.

use std::future::poll_fn;
use std::rc::Rc;
use std::task::Poll;

use shoal_core::{ClientId, DataPlane};
use tokio::task::coop::unconstrained;

use super::{Close, Outputs};
use crate::data::Data;

/// Serves the clients of the data thread for as long as the node runs.
pub(crate) async fn serve(data: Rc<Data>) {
    // The runtime's budget is meant for one connection, not for all.
    unconstrained(poll_fn(|cx| {
        take_turns(&data);
        data.shell.connections.borrow().wait(cx.waker());
        Poll::Pending
    }))
    .await
}

/// Gives every connection that is ready one turn.
pub(crate) fn take_turns(data: &Rc<Data>) {
    let connections = &data.shell.connections;
    let mut batch = data.shell.batch.borrow_mut();
    connections.borrow_mut().take_woken();
    write(data);
    while connections.borrow().has_reads() {
        let missing = |client| data.plane.lock().missing_of(client);
        connections.borrow_mut().read(&mut batch, missing);
        for (inputs, ended) in batch.runs() {
            data.execute(batch.buffer(), inputs);
            for input in inputs {
                connections.borrow_mut().announce(input.client);
            }
            if let Some(client) = ended {
                connections.borrow_mut().close(client, Close::Now);
            }
            write(data);
        }
        batch.clear();
    }
}

/// Writes all that is announced. The end of one connection may give other clients more.
pub(crate) fn write(data: &Rc<Data>) {
    let connections = &data.shell.connections;
    while connections.borrow().has_writes() {
        data.take_output(|plane| connections.borrow_mut().write(plane));
        let next_closed = || connections.borrow_mut().next_closed();
        while let Some(client) = next_closed() {
            data.closed(client);
        }
    }
}

impl Outputs for DataPlane {
    fn output(&self, client: ClientId) -> &[u8] {
        self.output(client)
    }

    fn written(&mut self, client: ClientId, len: usize) {
        self.output_written(client, len);
    }
}
