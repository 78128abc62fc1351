//! The data plane's outbound links, to the primary and to other servers. This module only connects
//! and transfers bytes; the data plane implements the protocols.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::net::Shutdown;
use std::os::fd::AsFd;
use std::rc::Rc;

use bytes::Bytes;
use shoal_core::{DataLinkId, LinkInput, PrimaryLinkInput};
use shoal_platform::error_text;
use tokio::net::TcpStream;
use tokio::task::AbortHandle;

use crate::connection::{Protocol, transfer};
use crate::context::spawn_local;
use crate::data::Data;
use crate::outbox::Outbox;
use crate::socket::Purpose;
use crate::tls;
use crate::{clients, log, socket};

/// The server that an outbound link connects to, which also identifies the link.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Remote {
    /// This node's primary.
    Primary,
    /// Another server, such as a migration target.
    Server(DataLinkId),
}

#[derive(Default)]
pub(crate) struct Links {
    links: RefCell<BTreeMap<Remote, (Rc<Link>, AbortHandle)>>,
    /// The read buffer shared by all links.
    buffer: RefCell<Vec<u8>>,
}

struct Link {
    remote: Remote,
    outbox: Outbox,
    /// Whether reading is suspended.
    paused: Cell<bool>,
    /// A duplicate of the socket's file descriptor. `Links::close` uses it to shut the connection
    /// down immediately, because aborting the task that owns the socket takes effect only later.
    socket: OnceCell<std::net::TcpStream>,
}

impl Links {
    /// Connects to a server, closing any existing link for `remote`.
    pub(crate) fn connect(&self, data: &Rc<Data>, remote: Remote, host: String, port: u16) {
        self.close(remote);
        let link = Rc::new(Link {
            remote,
            outbox: Outbox::default(),
            paused: Cell::new(false),
            socket: OnceCell::new(),
        });
        let task = run(data.clone(), link.clone(), host, port);
        let task = spawn_local(task).abort_handle();
        self.links.borrow_mut().insert(remote, (link, task));
    }

    /// Queues bytes, or discards them if the link does not exist.
    pub(crate) fn write(&self, remote: Remote, bytes: Bytes) {
        if let Some((link, _)) = self.links.borrow().get(&remote) {
            link.outbox.push(bytes);
        }
    }

    /// Suspends or resumes reading.
    pub(crate) fn pause(&self, remote: Remote, paused: bool) {
        if let Some((link, _)) = self.links.borrow().get(&remote) {
            link.paused.set(paused);
            link.outbox.waker.wake();
        }
    }

    /// Closes a link without reporting that to the data plane.
    pub(crate) fn close(&self, remote: Remote) {
        if let Some((link, task)) = self.links.borrow_mut().remove(&remote) {
            task.abort();
            if let Some(socket) = link.socket.get() {
                // The peer may have closed the connection already.
                let _ = socket.shutdown(Shutdown::Both);
            }
        }
    }

    fn has(&self, link: &Rc<Link>) -> bool {
        let links = self.links.borrow();
        let present = links.get(&link.remote);
        present.is_some_and(|(present, _)| Rc::ptr_eq(present, link))
    }
}

async fn run(data: Rc<Data>, link: Rc<Link>, host: String, port: u16) {
    let mut session = Session { data, link };
    // Discard the error, because the data plane handles all causes of a disconnection in the same
    // way.
    let _ = session.run(&host, port).await;
    let links = &session.data.io.links;
    if links.has(&session.link) {
        links.links.borrow_mut().remove(&session.link.remote);
        session.report(LinkInput::Closed);
    }
}

/// The state of the task that connects one outbound link and transfers its bytes.
struct Session {
    data: Rc<Data>,
    link: Rc<Link>,
}

impl Session {
    async fn run(&mut self, host: &str, port: u16) -> io::Result<()> {
        let (data, link) = (self.data.clone(), self.link.clone());
        let mut stream = match link.remote {
            Remote::Server(id) => {
                let purpose = if id.is_relay() {
                    Purpose::Replication
                } else {
                    Purpose::Cluster
                };
                let stream = data.io.tls.dial(host, port, purpose).await?;
                socket::tune(tls::tcp(&stream), None);
                stream
            }
            Remote::Primary => {
                let dialed = data.io.tls.dial(host, port, Purpose::Replication);
                let stream = dialed.await.inspect_err(|error| {
                    let reason = error_text(error);
                    log::warning(&format!("Error condition on socket for SYNC: {reason}"));
                })?;
                let keepalive = data.plane.lock().config().tcp_keepalive();
                socket::tune(tls::tcp(&stream), keepalive);
                self.report_addresses(tls::tcp(&stream));
                stream
            }
        };
        if let Ok(socket) = tls::tcp(&stream).as_fd().try_clone_to_owned() {
            let _ = link.socket.set(socket.into());
        }
        self.report(LinkInput::Connected);
        let buffer = &data.io.links.buffer;
        transfer(self, &link.outbox, &mut stream, buffer).await
    }

    fn report_addresses(&self, stream: &TcpStream) {
        let ends = clients::peer_info(stream, false);
        let (primary, local) = (&ends.addr, &ends.local_addr);
        let now = self.data.clock.now();
        let addresses = PrimaryLinkInput::Addresses { primary, local };
        self.data
            .call(|plane| plane.handle_primary_link(now, addresses));
    }

    fn report(&self, input: LinkInput<'_>) {
        let now = self.data.clock.now();
        self.data.call(|plane| match (self.link.remote, input) {
            (Remote::Server(link), input) => plane.handle_link(now, link, input),
            (Remote::Primary, LinkInput::Connected) => {
                plane.handle_primary_link(now, PrimaryLinkInput::Connected);
            }
            (Remote::Primary, LinkInput::Bytes(bytes)) => {
                plane.handle_primary_link(now, PrimaryLinkInput::Bytes(bytes));
            }
            (Remote::Primary, LinkInput::Closed) => {
                plane.handle_primary_link(now, PrimaryLinkInput::Closed);
            }
            // The data plane applies no flow control to what it sends to the primary, so it does
            // not need the number of bytes written.
            (Remote::Primary, LinkInput::Written(_)) => {}
        });
    }
}

impl Protocol for Session {
    const READ_LEN: usize = 64 * 1024;

    fn is_open(&self) -> bool {
        self.data.io.links.has(&self.link)
    }

    fn is_paused(&self) -> bool {
        self.link.paused.get()
    }

    fn sent(&mut self, bytes: usize) -> io::Result<()> {
        if bytes > 0 && matches!(self.link.remote, Remote::Server(id) if !id.is_relay()) {
            self.report(LinkInput::Written(bytes));
        }
        Ok(())
    }

    fn received(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.report(LinkInput::Bytes(bytes));
        Ok(())
    }
}
