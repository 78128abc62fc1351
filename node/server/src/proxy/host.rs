//! The node as the host of its proxy.

use std::net::TcpStream;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use shoal_config::Config;
use shoal_core::PeerInfo;
use shoal_proxy_server::{Host, Transport};
use shoal_slots::NodeId;
use tokio::sync::mpsc;

use super::NewClients;
use super::pipe::{Pipe, Pipes};
use crate::allocator::Exemption;
use crate::context::lock;
use crate::data::Data;
use crate::{clients, listeners};

/// The most links that wait for the data thread to accept them. Further ones use sockets.
const BACKLOG: usize = 1024;

pub(super) struct OwnNode {
    pub(super) exemption: Exemption,
    pub(super) pipes: Arc<Pipes>,
    id: Mutex<Option<NodeId>>,
    offers_thread: AtomicBool,
    backlog: mpsc::Sender<Pipe>,
    clients: Arc<NewClients>,
}

impl OwnNode {
    /// Also returns the queue for [`accept`].
    pub(super) fn new(clients: Arc<NewClients>) -> (Arc<Self>, mpsc::Receiver<Pipe>) {
        let ((backlog, links), exemption) = (mpsc::channel(BACKLOG), Exemption::new());
        let node = Self {
            exemption,
            pipes: Arc::new(Pipes::new(exemption)),
            id: Mutex::default(),
            offers_thread: AtomicBool::default(),
            backlog,
            clients,
        };
        (Arc::new(node), links)
    }

    pub(super) fn set_id(&self, id: NodeId) {
        *lock(&self.id) = Some(id);
    }

    pub(super) fn configure(&self, config: &Config) {
        // With I/O threads, the operator has asked to keep socket work off the data thread.
        let offers = config.io_threads() == Some(1) && self.exemption.is_effective();
        self.offers_thread.store(offers, Ordering::Relaxed);
    }
}

impl Host for OwnNode {
    fn connect(&self, node: NodeId) -> Option<Box<dyn Transport>> {
        if *lock(&self.id) != Some(node) {
            return None;
        }
        let [ours, theirs] = self.pipes.open();
        self.backlog.try_send(ours).ok()?;
        Some(Box::new(theirs))
    }

    fn offers_thread(&self) -> bool {
        self.offers_thread.load(Ordering::Relaxed)
    }

    fn takes_clients(&self) -> bool {
        self.clients.are_taken()
    }

    fn take_client(&self, socket: TcpStream) {
        self.clients.add(socket);
    }

    fn return_client(&self) -> Option<TcpStream> {
        self.clients.take_back()
    }
}

/// Serves the proxy's links as ordinary clients, which must log in. Runs until the node stops.
pub(super) async fn accept(data: Rc<Data>, mut links: mpsc::Receiver<Pipe>) {
    let mut number = 0;
    while let Some(link) = links.recv().await {
        number += 1;
        let mut peer = PeerInfo::of_own_proxy(number);
        // Redirections must name the ports to which the proxy connects.
        peer.tls = listeners::prefers_tls(data.plane.lock().config());
        clients::admit(&data, Box::new(link), peer, |client, link| {
            data.io.connections.borrow_mut().add(client, link);
        });
    }
}
