//! The clients of a node's `proxy-port` that its data plane serves or relays, and not its proxy.

use core::cell::RefCell;
use core::net::SocketAddr;
use std::rc::Rc;

use shoal_proxy::shoal_relay::Departure;
use shoal_simnet::HostId;
use shoal_simworld::{Connection, Draw, World};

use super::Pipe;
use super::driver::transfer_size;

#[derive(Default)]
pub(super) struct Served {
    clients: Vec<(Rc<RefCell<Pipe>>, Connection)>,
    /// The totals of the clients that the data plane has taken, and has given to the proxy.
    pub(super) totals: [u64; 2],
}

impl Served {
    /// Returns whether the data plane of `home` has taken the client.
    pub(super) fn offer(
        &mut self,
        world: &mut World,
        (home, peer): (HostId, SocketAddr),
        pipe: &Rc<RefCell<Pipe>>,
    ) -> bool {
        match world.connect_proxy_port(home, peer) {
            Some(Ok(connection)) => self.clients.push((Rc::clone(pipe), connection)),
            Some(Err(_)) => pipe.borrow_mut().is_closed = true,
            None => return false,
        }
        self.totals[0] += 1;
        true
    }

    pub(super) fn pipes(&self) -> impl Iterator<Item = &Rc<RefCell<Pipe>>> {
        self.clients.iter().map(|(pipe, _)| pipe)
    }

    /// Transfers bytes in both directions, and returns the clients that move to the proxy.
    pub(super) fn step(
        &mut self,
        world: &mut World,
        draw: &mut Draw,
    ) -> Vec<(Rc<RefCell<Pipe>>, Departure)> {
        let mut moved = Vec::new();
        self.clients.retain(|(shared, connection)| {
            let mut pipe = shared.borrow_mut();
            if world.is_connected(*connection) && !pipe.requests.is_empty() {
                let len = transfer_size(pipe.requests.len(), draw);
                world.send(*connection, pipe.requests.drain(..len).as_slice());
            }
            pipe.replies.append(&mut world.receive(*connection));
            if let Some(departure) = world.take_departure(*connection) {
                moved.push((Rc::clone(shared), departure));
            } else if !world.is_connected(*connection) {
                pipe.replies.append(&mut world.receive(*connection));
                pipe.is_closed = true;
            } else if !pipe.is_closed {
                return true;
            }
            world.disconnect(*connection);
            false
        });
        self.totals[1] += moved.len() as u64;
        moved
    }

    pub(super) fn close_all(self, world: &mut World) {
        for (pipe, connection) in self.clients {
            pipe.borrow_mut().is_closed = true;
            world.disconnect(connection);
        }
    }
}
