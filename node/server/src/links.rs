//! Connections that the data plane asked for, to our primary and to other servers: dials them, and carries bytes both ways. What they
//! mean is the plane's affair.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::net::Shutdown;
use std::os::fd::AsFd;
use std::rc::Rc;

use bytes::Bytes;
use shoal_core::{DataLinkId, LinkInput, PrimaryLinkInput};
use shoal_platform::system_text;
use tokio::net::TcpStream;
use tokio::task::AbortHandle;

use crate::connection::{Protocol, carry};
use crate::context::spawn_local;
use crate::data::Data;
use crate::outbox::Outbox;
use crate::tls::Purpose;
use crate::{clients, log, socket};

/// Whom a connection leads to.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Remote {
    /// The server that we replicate.
    Primary,
    /// Any other.
    Server(DataLinkId),
}

/// The present connections.
#[derive(Default)]
pub(crate) struct Links {
    links: RefCell<BTreeMap<Remote, (Rc<Link>, AbortHandle)>>,
    /// For all reads.
    buffer: RefCell<Vec<u8>>,
}

struct Link {
    remote: Remote,
    outbox: Outbox,
    /// It is not read at the moment.
    paused: Cell<bool>,
    /// The connection, once there is one: to end it at once, and not when its task gets a turn.
    socket: OnceCell<std::net::TcpStream>,
}

impl Links {
    /// Dials a server. An earlier connection of this name ends.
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

    /// Queues bytes. Without a connection they go nowhere.
    pub(crate) fn write(&self, remote: Remote, bytes: Bytes) {
        if let Some((link, _)) = self.links.borrow().get(&remote) {
            link.outbox.push(bytes);
        }
    }

    /// Stops reading, or goes on with it.
    pub(crate) fn pause(&self, remote: Remote, paused: bool) {
        if let Some((link, _)) = self.links.borrow().get(&remote) {
            link.paused.set(paused);
            link.outbox.bell.ring();
        }
    }

    /// Ends a connection without telling the plane.
    pub(crate) fn close(&self, remote: Remote) {
        if let Some((link, task)) = self.links.borrow_mut().remove(&remote) {
            task.abort();
            if let Some(socket) = link.socket.get() {
                // The other side may have been faster.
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
    // However it ended: the plane decides what that means.
    let _ = session.run(&host, port).await;
    let links = &session.data.shell.links;
    if links.has(&session.link) {
        links.links.borrow_mut().remove(&session.link.remote);
        session.tell(LinkInput::Closed);
    }
}

/// What the task of a connection works with.
struct Session {
    data: Rc<Data>,
    link: Rc<Link>,
}

impl Session {
    async fn run(&mut self, host: &str, port: u16) -> io::Result<()> {
        let (data, link) = (self.data.clone(), self.link.clone());
        let mut stream = match link.remote {
            Remote::Server(_) => {
                let stream = data.shell.tls.dial(host, port, Purpose::Cluster).await?;
                socket::tune(stream.tcp(), None);
                stream
            }
            Remote::Primary => {
                let dialled = data.shell.tls.dial(host, port, Purpose::Replication);
                let stream = dialled.await.inspect_err(|error| {
                    let reason = system_text(error);
                    log::warning(&format!("Error condition on socket for SYNC: {reason}"));
                })?;
                let keepalive = data.plane.lock().config().tcp_keepalive();
                socket::tune(stream.tcp(), keepalive);
                self.tell_addresses(stream.tcp());
                stream
            }
        };
        if let Ok(socket) = stream.tcp().as_fd().try_clone_to_owned() {
            // It is set once.
            let _ = link.socket.set(socket.into());
        }
        self.tell(LinkInput::Connected);
        let buffer = &data.shell.links.buffer;
        carry(self, &link.outbox, &mut stream, buffer).await
    }

    fn tell_addresses(&self, stream: &TcpStream) {
        let ends = clients::peer_info(stream, false);
        let (primary, local) = (&ends.addr, &ends.local_addr);
        let now = self.data.clock.now();
        let addresses = PrimaryLinkInput::Addresses { primary, local };
        self.data
            .call(|plane| plane.handle_primary_link(now, addresses));
    }

    fn tell(&self, input: LinkInput<'_>) {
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
            // The primary's stream waits for nothing that we say.
            (Remote::Primary, LinkInput::Written(_)) => {}
        });
    }
}

impl Protocol for Session {
    const READ_LEN: usize = 64 * 1024;

    fn is_open(&self) -> bool {
        self.data.shell.links.has(&self.link)
    }

    fn is_paused(&self) -> bool {
        self.link.paused.get()
    }

    fn sent(&mut self, bytes: usize) -> io::Result<()> {
        if bytes > 0 && self.link.remote != Remote::Primary {
            self.tell(LinkInput::Written(bytes));
        }
        Ok(())
    }

    fn received(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.tell(LinkInput::Bytes(bytes));
        Ok(())
    }
}
