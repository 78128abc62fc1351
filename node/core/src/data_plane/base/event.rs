//! The types that the data plane exchanges with its driver.

use core::ops::Range;
use core::time::Duration;

use bytes::Bytes;
use shoal_acl::Users;
use shoal_keyspace::LazyFreeQueue;
use shoal_keyspace::shoal_commands::clients::ClientFilter;
use shoal_resp::{ReplyWriter, Version};
use shoal_slots::UnixMillis;

use super::{ClientId, DriverOption};
use crate::disk::DiskRequest;
use crate::link::DataLinkId;
use crate::management::ToManager;
use crate::messages::Ticket;

pub use shoal_script::LogLevel;

/// The location of one client's input within the buffer passed to
/// [`DataPlane::handle_inputs`](crate::DataPlane::handle_inputs). That buffer holds the input of
/// several clients.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ClientInput {
    /// The client that sent the bytes.
    pub client: ClientId,
    /// The position of the bytes in the buffer.
    pub range: Range<usize>,
}

/// The addresses and transport of a client connection.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct PeerInfo {
    /// The peer's address in `CLIENT LIST` format: `127.0.0.1:50000`, `[::1]:50000` or
    /// `/path/to/socket:0`.
    pub addr: String,
    /// The local address of the connection, in the same format as `addr`.
    pub local_addr: String,
    /// Whether the connection uses a Unix socket.
    pub unix: bool,
    /// Whether the connection uses TLS.
    pub tls: bool,
    /// Whether the client connects from outside this node's networks. Redirections for such a
    /// client use `cluster-outside-host`.
    ///
    /// A connection from a network's gateway counts as outside, because connections to a
    /// container's published ports appear to come from the gateway.
    pub outside: bool,
}

/// The local address of the in-memory connections from the node's own proxy.
const OWN_PROXY: &str = "proxy:0";

impl PeerInfo {
    /// Describes the in-memory connection with this `number` from the node's own proxy.
    #[doc(hidden)]
    #[must_use]
    pub fn of_own_proxy(number: u64) -> Self {
        Self {
            addr: format!("proxy:{number}"),
            local_addr: OWN_PROXY.into(),
            unix: true,
            ..Self::default()
        }
    }

    /// Returns whether this is a link of the node's own proxy, whose clients count in its place.
    pub(crate) fn is_own_proxy(&self) -> bool {
        self.local_addr == OWN_PROXY
    }

    /// Returns whether the peer is local, for protected mode and `enable-debug-command local`.
    #[must_use]
    pub fn is_local(&self) -> bool {
        self.unix
            || self.addr.starts_with("127.")
            || self.addr.starts_with("[::1]")
            || self.addr.starts_with("::1")
    }

    /// Returns whether the peer is connected over IPv6.
    pub(crate) fn is_ipv6(&self) -> bool {
        !self.unix && self.addr.starts_with('[')
    }

    /// Returns the peer's address without the port, as used by `REPLCONF` and `ROLE`.
    #[must_use]
    pub fn ip(&self) -> &str {
        without_port(&self.addr)
    }

    /// Returns the local address of the connection without the port.
    pub(crate) fn local_ip(&self) -> &str {
        without_port(&self.local_addr)
    }
}

fn without_port(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_start_matches('[').trim_end_matches(']')
}

/// A refused connection. The driver writes the reply and then closes the connection.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Rejected {
    /// A RESP-encoded error reply.
    pub reply: Vec<u8>,
}

impl Rejected {
    pub(crate) fn because(reason: &str) -> Self {
        let mut reply = Vec::new();
        ReplyWriter::new(&mut reply, Version::Resp2).error(reason);
        Self { reply }
    }
}

/// An event on the connection requested by [`DataEvent::ConnectPrimary`].
#[derive(Clone, Copy, Debug)]
pub enum PrimaryLinkInput<'a> {
    /// The addresses of both ends of the connection, formatted as in [`PeerInfo`]. This event is
    /// optional. If the driver sends it, it must do so before `Connected`.
    Addresses {
        /// The primary's address.
        primary: &'a str,
        /// The local address.
        local: &'a str,
    },
    /// The connection is established.
    Connected,
    /// Bytes were received.
    Bytes(&'a [u8]),
    /// The connection attempt failed, or the connection was closed.
    Closed,
}

/// The options of a `SHUTDOWN`.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct ShutdownRequest {
    /// `SAVE` or `NOSAVE`. With `None`, the node saves if save points are configured.
    pub save: Option<bool>,
    /// `NOW`: do not wait for lagging replicas.
    pub now: bool,
    /// `FORCE`: exit even if the snapshot fails.
    pub force: bool,
    /// `FAILOVER`: promote a replica first, if this node is a cluster primary that has one.
    pub failover: bool,
    /// `DEBUG RESTART`: restart after this delay.
    pub restart: Option<Duration>,
}

/// A request for the memory allocator.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum AllocatorRequest {
    /// `MEMORY PURGE`: return unused memory to the operating system.
    Purge,
    /// `MEMORY MALLOC-STATS`: return the allocator's statistics report.
    Stats,
    /// `DEBUG MALLCTL`: read a numeric allocator setting, and optionally change it.
    Control {
        /// The name of the setting.
        name: Vec<u8>,
        /// The new value.
        value: Option<i64>,
    },
    /// `DEBUG MALLCTL-STR`: read a string allocator setting, and optionally change it.
    Text {
        /// The name of the setting.
        name: Vec<u8>,
        /// The new value, or `None` to only read the setting. Clients pass the placeholder `VOID`
        /// for a jemalloc action that takes no value, such as `thread.tcache.flush`.
        value: Option<Vec<u8>>,
    },
}

/// The result of an [`AllocatorRequest`].
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum AllocatorAnswer {
    /// The request succeeded and has no value.
    Done,
    /// The value of a numeric setting.
    Number(i64),
    /// The value of a string setting.
    Text(Vec<u8>),
    /// A human-readable report.
    Report(String),
}

/// An action that the data plane requests from its driver.
#[derive(Debug)]
#[non_exhaustive]
pub enum DataEvent {
    /// Write the client's pending output to its connection. Emitted for output that is not the
    /// direct reply to received input, such as a Pub/Sub message or the reply to a blocked command.
    Output(ClientId),
    /// Write the client's remaining `output`, close the connection, and call `handle_closed`.
    /// Emitted again if the node gives up waiting for the client to read that output.
    Close(ClientId),
    /// Disable `TCP_NODELAY` for this replica's connection (`repl-disable-tcp-nodelay`).
    MergeWrites(ClientId),
    /// Stop or resume reading from a client whose writes are slowed, or that waits for its next
    /// turn or for memory. If a driver keeps reading, the input accumulates in the query buffer.
    PauseInput {
        /// The connection.
        client: ClientId,
        /// Whether to stop reading.
        paused: bool,
    },
    /// Connect to the primary. Any previous link has already been closed.
    ConnectPrimary {
        /// Host name or address.
        host: String,
        /// Client port.
        port: u16,
    },
    /// Write these bytes to the primary.
    PrimaryLinkWrite(Bytes),
    /// Pause (`true`) or resume reading from the primary, to apply backpressure.
    PausePrimaryLink(bool),
    /// Close the link to the primary, or cancel the connection attempt. The driver need not report
    /// [`PrimaryLinkInput::Closed`].
    ClosePrimaryLink,
    /// This node has become a replica or a primary.
    RoleChanged {
        /// Whether this node is now a replica.
        is_replica: bool,
    },
    /// Connect to another server, for example to migrate keys. Report the connection's events with
    /// `handle_link`.
    LinkConnect {
        /// The ID of the new connection.
        link: DataLinkId,
        /// Host name or address.
        host: String,
        /// Client port.
        port: u16,
    },
    /// Write to a connection opened by [`Self::LinkConnect`].
    LinkWrite {
        /// The ID of the connection.
        link: DataLinkId,
        /// The bytes to write.
        bytes: Bytes,
    },
    /// Close a connection opened by [`Self::LinkConnect`], or cancel the attempt, and report no
    /// more input for it. The connection may already be closed.
    LinkClose {
        /// The ID of the connection.
        link: DataLinkId,
    },
    /// `DEBUG SLEEP`: block this thread before writing any reply.
    Stall(Duration),
    /// Start accepting clients. Emitted once after
    /// [`DataPlane::from_disk`](crate::DataPlane::from_disk), when the dataset is loaded. If
    /// loading is slow, it is emitted earlier, and clients receive `LOADING` meanwhile.
    Serve,
    /// Exit the process. The wait for replicas and any final save have completed.
    Shutdown(ShutdownRequest),
    /// `CONFIG REWRITE`: pass the old file to `rewritten_config`, write the result, and call
    /// `config_rewritten`.
    RewriteConfig {
        /// The request ID to pass to `config_rewritten`.
        ticket: Ticket,
    },
    /// `CONFIG SET` changed options that the driver implements, such as `port`, `maxclients` or
    /// `tls-*`. Apply their values in [`DataPlane::config`](crate::DataPlane::config), and call
    /// `options_applied`.
    OptionsChanged {
        /// The request ID to pass to `options_applied`.
        ticket: Ticket,
        /// The canonical names of the changed options.
        names: Vec<&'static str>,
    },
    /// `DEBUG PANIC` and similar commands: log the reason and abort the process.
    Crash {
        /// The message to log.
        reason: String,
    },
    /// `DEBUG CRASH-AND-RECOVER`: re-execute the program without a graceful shutdown.
    StartAgain {
        /// The delay before the restart.
        pause: Duration,
    },
    /// Drop these values, preferably on another thread, because freeing them may be slow.
    Free(LazyFreeQueue),
    /// Pass a request to the allocator, and call `handle_allocator_result`.
    Allocator {
        /// The request ID to pass to `handle_allocator_result`.
        ticket: Ticket,
        /// The operation to perform.
        request: AllocatorRequest,
    },
    /// Perform a file operation, and call `handle_disk_result`.
    Disk(DiskRequest),
    /// Pass a message to the manager. Emitted only with `cluster-managed`.
    Manager(ToManager),
    /// Log an unrecoverable error and exit with a failure status.
    Fatal {
        /// The message to log.
        reason: String,
    },
    /// Write a line to the server log.
    Log {
        /// The severity.
        level: LogLevel,
        /// The message, without a timestamp or newline.
        text: String,
    },
    /// Write a line to the audit log. Occurs only with the option `audit-log`.
    Audit(Box<shoal_acl::audit::Event>),
    /// Stop serving a client of `connect_proxy_port`, call `take_moved_client`, and pass its
    /// connection to the proxy.
    MoveToProxy(ClientId),
    /// Find the proxy's clients that `filter` selects, and call `handle_proxy_clients`. Occurs only
    /// after `attach_proxy`.
    QueryProxy {
        /// The argument for `handle_proxy_clients`.
        ticket: Ticket,
        /// The conditions of `CLIENT LIST` or `CLIENT KILL`.
        filter: ClientFilter,
        /// Whether to close the clients.
        kills: bool,
    },
    /// Close the proxy's clients whose login the shared settings have revoked. Occurs only after
    /// `attach_proxy`.
    UsersReplaced {
        /// The former users.
        before: Box<Users>,
        /// The users that are now in force.
        after: Box<Users>,
    },
}

/// A handler with one method per [`DataEvent`], so that a driver cannot overlook a new event.
pub trait DataEventHandler {
    /// Writes a client's pending output. See [`DataEvent::Output`].
    fn output(&mut self, client: ClientId);
    /// Closes a client connection. See [`DataEvent::Close`].
    fn close(&mut self, client: ClientId);
    /// Disables `TCP_NODELAY` for a replica's connection. See [`DataEvent::MergeWrites`].
    fn merge_writes(&mut self, client: ClientId);
    /// Stops or resumes reading from a client. See [`DataEvent::PauseInput`].
    fn pause_input(&mut self, _client: ClientId, _paused: bool) {}
    /// Connects to the primary. See [`DataEvent::ConnectPrimary`].
    fn connect_primary(&mut self, host: String, port: u16);
    /// Writes bytes to the primary. See [`DataEvent::PrimaryLinkWrite`].
    fn write_primary_link(&mut self, bytes: Bytes);
    /// Pauses or resumes reading from the primary. See [`DataEvent::PausePrimaryLink`].
    fn pause_primary_link(&mut self, paused: bool);
    /// Closes the link to the primary. See [`DataEvent::ClosePrimaryLink`].
    fn close_primary_link(&mut self);
    /// Handles a change between primary and replica. See [`DataEvent::RoleChanged`].
    fn role_changed(&mut self, is_replica: bool);
    /// Connects to another server. See [`DataEvent::LinkConnect`].
    fn connect_link(&mut self, link: DataLinkId, host: String, port: u16);
    /// Writes bytes to another server. See [`DataEvent::LinkWrite`].
    fn write_link(&mut self, link: DataLinkId, bytes: Bytes);
    /// Closes the connection to another server. See [`DataEvent::LinkClose`].
    fn close_link(&mut self, link: DataLinkId);
    /// Blocks the thread for `DEBUG SLEEP`. See [`DataEvent::Stall`].
    fn stall(&mut self, duration: Duration);
    /// Starts accepting clients. See [`DataEvent::Serve`].
    fn serve(&mut self);
    /// Exits the process. See [`DataEvent::Shutdown`].
    fn shutdown(&mut self, request: ShutdownRequest);
    /// Rewrites the configuration file. See [`DataEvent::RewriteConfig`].
    fn rewrite_config(&mut self, ticket: Ticket);
    /// Applies changed options. See [`DataEvent::OptionsChanged`].
    fn options_changed(&mut self, ticket: Ticket, options: Vec<DriverOption>);
    /// Logs `reason` and aborts the process. See [`DataEvent::Crash`].
    fn crash(&mut self, reason: String);
    /// Restarts the program after `pause`. See [`DataEvent::StartAgain`].
    fn start_again(&mut self, pause: Duration);
    /// Frees deleted values, preferably on another thread. See [`DataEvent::Free`].
    fn free(&mut self, values: LazyFreeQueue);
    /// Passes a request to the memory allocator. See [`DataEvent::Allocator`].
    fn allocator(&mut self, ticket: Ticket, request: AllocatorRequest);
    /// Performs a file operation. See [`DataEvent::Disk`].
    fn disk(&mut self, request: DiskRequest);
    /// Logs an unrecoverable error and exits. See [`DataEvent::Fatal`].
    fn fatal(&mut self, reason: String);
    /// Writes a line to the server log. See [`DataEvent::Log`].
    fn log(&mut self, level: LogLevel, text: String);
    /// Writes a line to the audit log. See [`DataEvent::Audit`]. By default the node exits, because
    /// its operator relies on that log.
    fn audit(&mut self, _event: shoal_acl::audit::Event) {
        self.fatal("This program does not support audit-log".into());
    }
    /// Passes a connection to the proxy. See [`DataEvent::MoveToProxy`]. By default it is closed.
    fn move_to_proxy(&mut self, client: ClientId) {
        self.close(client);
    }
    /// Finds or closes clients of the proxy. See [`DataEvent::QueryProxy`].
    fn query_proxy(&mut self, _ticket: Ticket, _filter: ClientFilter, _kills: bool) {}
    /// Closes the proxy's revoked clients. See [`DataEvent::UsersReplaced`].
    fn users_replaced(&mut self, _before: Users, _after: Users) {}
    /// Passes a message to the manager. See [`DataEvent::Manager`]. By default the node exits,
    /// because it would never serve a client.
    fn manager(&mut self, _message: ToManager) {
        self.fatal("This program does not support cluster-managed".into());
    }
}

impl DataEvent {
    /// Calls the method of `handler` that corresponds to this event.
    pub fn dispatch(self, handler: &mut impl DataEventHandler) {
        match self {
            Self::Output(client) => handler.output(client),
            Self::Close(client) => handler.close(client),
            Self::MergeWrites(client) => handler.merge_writes(client),
            Self::PauseInput { client, paused } => handler.pause_input(client, paused),
            Self::ConnectPrimary { host, port } => handler.connect_primary(host, port),
            Self::PrimaryLinkWrite(bytes) => handler.write_primary_link(bytes),
            Self::PausePrimaryLink(paused) => handler.pause_primary_link(paused),
            Self::ClosePrimaryLink => handler.close_primary_link(),
            Self::RoleChanged { is_replica } => handler.role_changed(is_replica),
            Self::LinkConnect { link, host, port } => handler.connect_link(link, host, port),
            Self::LinkWrite { link, bytes } => handler.write_link(link, bytes),
            Self::LinkClose { link } => handler.close_link(link),
            Self::Stall(duration) => handler.stall(duration),
            Self::Serve => handler.serve(),
            Self::Shutdown(request) => handler.shutdown(request),
            Self::RewriteConfig { ticket } => handler.rewrite_config(ticket),
            Self::OptionsChanged { ticket, names } => {
                let options = names.into_iter().filter_map(DriverOption::named);
                handler.options_changed(ticket, options.collect());
            }
            Self::Crash { reason } => handler.crash(reason),
            Self::StartAgain { pause } => handler.start_again(pause),
            Self::Free(values) => handler.free(values),
            Self::Allocator { ticket, request } => handler.allocator(ticket, request),
            Self::Disk(request) => handler.disk(request),
            Self::Manager(message) => handler.manager(message),
            Self::Audit(event) => handler.audit(*event),
            Self::MoveToProxy(client) => handler.move_to_proxy(client),
            Self::QueryProxy {
                ticket,
                filter,
                kills,
            } => handler.query_proxy(ticket, filter, kills),
            Self::UsersReplaced { before, after } => handler.users_replaced(*before, *after),
            Self::Fatal { reason } => handler.fatal(reason),
            Self::Log { level, text } => handler.log(level, text),
        }
    }
}

/// Memory statistics of the process and its allocator, for `INFO` and `maxmemory`. Values are in
/// bytes, and zero means unknown.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct MemoryStats {
    /// Resident memory of the process.
    pub rss: u64,
    /// Memory allocated by the application.
    pub allocated: u64,
    /// Size of the pages that contain allocations.
    pub active: u64,
    /// Size of all resident pages that the allocator holds.
    pub resident: u64,
}

/// Measures the process for `maxmemory-rss`. The data plane calls it whenever memory can have grown
/// much, which can be many times between two [`MemoryStats`].
pub trait MemoryGauge {
    /// Returns the resident memory of the process in bytes.
    fn resident(&mut self) -> u64;

    /// Returns the allocator's free pages to the operating system, and takes a sample.
    fn release(&mut self) -> MemoryStats;

    /// Returns the bytes of the kernel's socket buffers that count toward the container's limit.
    fn socket_buffers(&mut self) -> u64 {
        0
    }
}

/// Process information for `INFO`. The driver refreshes it about once per second.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ProcessInfo {
    /// The process ID.
    pub pid: u32,
    /// The operating system in `uname` format, such as `Linux 6.1.0 x86_64`.
    pub os: String,
    /// The path of the binary.
    pub executable: String,
    /// The process supervisor: `no`, `systemd` or `upstart`.
    pub supervised: &'static str,
    /// The path of the configuration file, or empty.
    pub config_file: String,
    /// The file in which the driver keeps the `cluster-auth` options across restarts, if it does.
    pub cluster_auth_file: Option<String>,
    /// The name of the allocator, with its version: `jemalloc-5.3.0`.
    pub allocator: String,
    /// Memory of the machine in bytes.
    pub system_memory_bytes: u64,
    /// CPU time in the kernel, of all threads.
    pub cpu_sys: Duration,
    /// CPU time in user space, of all threads.
    pub cpu_user: Duration,
    /// CPU time in the kernel, of the thread that executes commands.
    pub cpu_sys_main_thread: Duration,
    /// CPU time in user space, of the thread that executes commands.
    pub cpu_user_main_thread: Duration,
    /// Each listener in the format of `INFO server`: `name=tcp,bind=127.0.0.1,port=6379`.
    pub listeners: Vec<String>,
}

/// A TLS certificate that the driver has loaded.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct CertificateInfo {
    pub(crate) serial: String,
    pub(crate) expires: UnixMillis,
}

impl CertificateInfo {
    /// Describes a certificate by its serial number in hexadecimal, and the time of its expiry.
    #[must_use]
    pub const fn new(serial: String, expires: UnixMillis) -> Self {
        Self { serial, expires }
    }
}
