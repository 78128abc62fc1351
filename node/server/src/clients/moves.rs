//! Passes the connection of a client of `proxy-port` to the proxy.

use std::rc::Rc;

use shoal_core::ClientId;
use tokio::runtime::Handle;

use super::{ClientStream, Close};
use crate::context::spawn_local;
use crate::data::Data;

/// Carries out [`DataEvent::MoveToProxy`](shoal_core::DataEvent::MoveToProxy).
pub(crate) fn move_to_proxy(data: &Rc<Data>, client: ClientId) {
    if data.io.io_threads.borrow_mut().move_to_proxy(client) {
        return;
    }
    // Between two tasks, no input has been read but not yet passed to the data plane.
    let data = data.clone();
    spawn_local(async move {
        if data.io.io_threads.borrow_mut().move_to_proxy(client) {
            return;
        }
        let stream = (data.io.connections.borrow_mut()).take(client, &Handle::current());
        match stream {
            Some(stream) => finish_move(&data, client, stream, Vec::new()),
            None => (data.io.connections.borrow_mut()).close(client, Close::AfterOutput),
        }
    });
}

/// Gives the proxy a connection that no thread serves any longer. `unwritten` is the output that an
/// I/O thread had taken from the data plane.
pub(crate) fn finish_move(
    data: &Rc<Data>,
    client: ClientId,
    stream: Box<dyn ClientStream>,
    unwritten: Vec<u8>,
) {
    let now = data.clock.now();
    match data.call(|plane| plane.take_moved_client(now, client)) {
        Some(mut departure) => {
            departure.output.splice(..0, unwritten);
            data.io.proxy.adopt(stream, departure);
        }
        None => data.closed(client),
    }
}
