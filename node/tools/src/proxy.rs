//! `shoal proxy`: presents a cluster as one standalone server.

use std::net::TcpListener;
use std::path::Path;
use std::process::ExitCode;
use std::sync::LazyLock;
use std::time::Duration;
use std::{io, thread};

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::routing::get;
use clap::Parser;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use shoal_config::options::AUDIT_COMMANDS;
use shoal_config::{Config, SetContext};
use shoal_observer::metrics::proxy_page;
use shoal_platform::gate::{descriptor_limit, pool_size};
use shoal_platform::log_writer::LogWriter;
use shoal_platform::tls::Contexts;
use shoal_platform::{error_text, http, net};
use shoal_proxy_server::{AuditLog, Handle, Server};

use crate::extensions::extensions;
use crate::remote::{Endpoints, Login};
use crate::terminal::{self, stop_signal};

/// The descriptors for listeners, runtimes and files.
const DESCRIPTORS_BASE: u64 = 32;

static LOG: LazyLock<LogWriter> = LazyLock::new(LogWriter::default);

/// Present a Shoal, Redis or Valkey cluster as one standalone server.
///
/// Clients log in with their own users and passwords. The login of the connection options is used
/// only to ask for the topology, and needs CLUSTER SHARDS and CLUSTER INFO.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal proxy", bin_name = "shoal proxy", version)]
pub(crate) struct Options {
    /// One or more nodes of the cluster. The other nodes are discovered automatically.
    #[arg(value_name = "NODE", required = true)]
    nodes: Vec<Endpoints>,
    /// Port for clients, or 0 for any free port.
    #[arg(long, default_value_t = 6379)]
    port: u16,
    /// Address to listen on. Can be repeated [default: all addresses].
    #[arg(long, value_name = "IP")]
    bind: Vec<String>,
    /// Accept only local clients while the default user has no password [default: yes].
    #[arg(long, value_name = "yes|no")]
    protected_mode: Option<String>,
    /// Maximum number of clients [default: 10000].
    #[arg(long, value_name = "COUNT")]
    maxclients: Option<String>,
    /// Zone whose replicas serve the clients that have sent READONLY [default: all replicas].
    #[arg(long, value_name = "ZONE")]
    availability_zone: Option<String>,
    /// Time for which a command may wait for a failover or a migration, in milliseconds or with a
    /// unit (4s) [default: 30000].
    #[arg(long, value_name = "TIME", value_parser = terminal::milliseconds)]
    proxy_hold_timeout: Option<u32>,
    /// Whether a command such as MSET or MGET with keys in several slots is refused, or runs in
    /// parts that are not atomic together [default: atomic].
    #[arg(long, value_name = "atomic|split")]
    proxy_multi_key: Option<String>,
    /// Commands of a pipeline that execute in the order sent: all, or only those of one slot
    /// [default: strict].
    #[arg(long, value_name = "strict|slot")]
    proxy_order: Option<String>,
    /// Whether a transaction with keys in several slots is refused, or runs as one transaction per
    /// slot [default: atomic].
    #[arg(long, value_name = "atomic|split")]
    proxy_transactions: Option<String>,
    /// Seconds after which an idle client is closed [default: never].
    #[arg(long, value_name = "SECONDS")]
    timeout: Option<String>,
    /// Limit for all buffers and cached scripts. A request may take a third of it [default: 256mb].
    #[arg(long, value_name = "SIZE")]
    proxy_maxmemory: Option<String>,
    /// Batch reads and writes with io_uring where it is available [default: yes].
    #[arg(long, value_name = "yes|no")]
    io_uring: Option<String>,
    /// Port for the HTTP endpoints /metrics, /health and /ready.
    #[arg(long, value_name = "PORT")]
    metrics_port: Option<u16>,
    /// Seconds for which the commands in flight may take after SIGTERM or SIGINT.
    #[arg(long, value_name = "SECONDS", default_value_t = 10)]
    shutdown_timeout: u32,
    /// Least important lines to print: verbose, notice, warning or nothing [default: notice].
    #[arg(long, value_name = "LEVEL")]
    loglevel: Option<String>,
    /// File for a record of the clients' logins, denials and selected commands, or stdout.
    #[arg(long, value_name = "FILE")]
    audit_log: Option<String>,
    /// Commands that the audit log records, as ACL rules [default: +@admin +@dangerous
    /// +function].
    #[arg(
        long,
        value_name = "RULES",
        requires = "audit_log",
        allow_hyphen_values = true
    )]
    audit_commands: Option<String>,
    /// Certificate for clients, which must then use TLS.
    #[arg(long, value_name = "FILE", requires = "tls_key_file")]
    tls_cert_file: Option<String>,
    /// Private key of that certificate.
    #[arg(long, value_name = "FILE", requires = "tls_cert_file")]
    tls_key_file: Option<String>,
    /// CA certificates for verifying clients.
    #[arg(long, value_name = "FILE", requires = "tls_cert_file")]
    tls_ca_cert_file: Option<String>,
    /// Whether clients need a certificate [default: yes].
    #[arg(long, value_name = "yes|no|optional", requires = "tls_cert_file")]
    tls_auth_clients: Option<String>,
    #[command(flatten)]
    login: Login,
}

impl Options {
    /// Returns the options that a node has too, parsed as a node would.
    fn config(&self) -> Result<Config, String> {
        let bind = (!self.bind.is_empty()).then(|| self.bind.join(" "));
        let hold_timeout = self.proxy_hold_timeout.map(|it| it.to_string());
        let mut config = Config::new();
        for (name, value) in [
            ("availability-zone", &self.availability_zone),
            ("bind", &bind),
            ("io-uring", &self.io_uring),
            ("loglevel", &self.loglevel),
            ("maxclients", &self.maxclients),
            ("protected-mode", &self.protected_mode),
            ("proxy-hold-timeout", &hold_timeout),
            ("proxy-maxmemory", &self.proxy_maxmemory),
            ("proxy-multi-key", &self.proxy_multi_key),
            ("proxy-order", &self.proxy_order),
            ("proxy-transactions", &self.proxy_transactions),
            ("timeout", &self.timeout),
            ("tls-auth-clients", &self.tls_auth_clients),
            ("tls-ca-cert-file", &self.tls_ca_cert_file),
            ("tls-cert-file", &self.tls_cert_file),
            ("tls-key-file", &self.tls_key_file),
        ] {
            let Some(value) = value else { continue };
            let pair = (name.as_bytes(), value.as_bytes());
            config
                .update(&[pair], SetContext::default())
                .map_err(|error| {
                    let text = error.to_string();
                    let reason = text.split_once(") - ").map_or(&text[..], |it| it.1);
                    format!("Invalid value '{value}' for --{name}: {reason}")
                })?;
        }
        Ok(config)
    }

    /// Starts the audit log, if there is one, and makes a server with `options` use it.
    fn start_audit(
        &self,
        options: &mut shoal_proxy_server::Options,
    ) -> Result<Option<AuditLog>, String> {
        let Some(target) = &self.audit_log else {
            return Ok(None);
        };
        let default = Config::new().read(AUDIT_COMMANDS).unwrap_or_default();
        let rules = self.audit_commands.as_ref().unwrap_or(&default);
        let audit = AuditLog::start((Path::new(""), target), self.port, log)?;
        let result = options.audit(audit.clone(), rules);
        result.map_err(|reason| format!("Invalid value for --audit-commands: {reason}"))?;
        Ok(Some(audit))
    }

    fn server_options(&self, config: &Config) -> Result<shoal_proxy_server::Options, String> {
        let access = self.login.prepare(self.nodes[0].first())?;
        let nodes = self.nodes.iter().flat_map(Endpoints::iter);
        let seeds = Vec::from_iter(nodes.map(|it| it.address.clone().into()));
        let mut options = shoal_proxy_server::Options::new(Clone::clone(&seeds[0]));
        options.apply(config);
        options.proxy.seeds = seeds;
        // The cluster's node timeout is unknown. A longer hold timeout shows that it is longer too.
        let proxy = &mut options.proxy;
        proxy.node_timeout = proxy.node_timeout.max(proxy.hold_timeout / 2);
        options.proxy.catalog = extensions().catalog();
        // A user with `nopass` accepts any password, so a user name alone is a valid login.
        let user = access.named_user();
        let password = access.passwords().next().or(user.and(Some("")));
        options.proxy.topology_user = user.map(Into::into);
        options.proxy.topology_password = password.map(Into::into);
        (options.proxy.max_clients, options.proxy.max_links) =
            fit_clients(options.proxy.max_clients);
        options.connector = access.connector();
        if self.tls_cert_file.is_some() {
            options.acceptor = Some(Contexts::load(config, Path::new(""))?.clients);
        }
        Ok(options)
    }
}

/// Runs `shoal proxy` with the arguments of the process, until SIGTERM or SIGINT.
pub(crate) fn main() -> ExitCode {
    let code = terminal::run(serve(terminal::options()));
    LOG.flush();
    code
}

async fn serve(options: Options) -> Result<(), String> {
    let (config, stopped) = (options.config()?, stop_signal()?);
    let level = config.loglevel();
    let mut server_options = options.server_options(&config)?;
    let audit = options.start_audit(&mut server_options)?;
    let server = Server::new(server_options).with_log(move |of_line, text| {
        if of_line as u8 >= level as u8 {
            log(text);
        }
    });
    let listeners = listen(&config, "--port", options.port)?;
    if let Some(port) = options.metrics_port {
        let listeners = listen(&config, "--metrics-port", port)?;
        announce("Serving metrics on", &listeners);
        serve_metrics(listeners, server.handle(), audit.clone())
            .map_err(|error| error_text(&error))?;
    }
    announce("Serving the cluster on", &listeners);
    let handle = server.handle();
    let thread = thread::Builder::new().name("shoal-proxy".into());
    let thread = thread.spawn(move || server.run(listeners));
    let thread =
        thread.map_err(|error| format!("Cannot start a thread: {}", error_text(&error)))?;
    let shut_down = async {
        stopped.await;
        let stopped_again = stop_signal();
        log("Shutting down after the commands in flight");
        handle.shut_down(Duration::from_secs(options.shutdown_timeout.into()));
        if let Ok(stopped_again) = stopped_again {
            stopped_again.await;
            handle.shut_down(Duration::ZERO);
        }
        handle.stopped().await;
    };
    tokio::select! {
        () = shut_down => {}
        () = handle.stopped() => {}
    }
    let result = thread.join().map_err(|_| "The proxy has crashed")?;
    audit.inspect(AuditLog::close);
    result.map_err(|error| format!("The proxy has failed: {}", error_text(&error)))
}

fn log(text: &str) {
    let line = |text: &str| format!("{:.3} {text}\n", jiff::Timestamp::now());
    LOG.write(None, line(text), line);
}

fn listen(config: &Config, option: &str, port: u16) -> Result<Vec<TcpListener>, String> {
    net::listen(config, port, |_| {}).map_err(|error| {
        let reason = error_text(&error);
        format!("Cannot listen on port {port}: {reason}. Check {option} and --bind")
    })
}

fn announce(prefix: &str, listeners: &[TcpListener]) {
    let addresses = listeners.iter().flat_map(TcpListener::local_addr);
    let addresses = Vec::from_iter(addresses.map(|it| it.to_string()));
    log(&format!("{prefix} {}", addresses.join(" and ")));
}

/// Raises the limit on open files as far as possible. Returns the number of clients that it allows
/// if each has a link of its own, but at most `wanted`. Also returns the number of links.
fn fit_clients(wanted: usize) -> (usize, usize) {
    // Shared links, metrics requests, TLS handshakes and closing connections have one pool each.
    let reserve = || DESCRIPTORS_BASE + 4 * pool_size() as u64;
    let maximum = getrlimit(Resource::Nofile).maximum;
    let current = maximum.or(Some(descriptor_limit().max(2 * wanted as u64 + (1 << 12))));
    // A failure leaves the old limit.
    let _ = setrlimit(Resource::Nofile, Rlimit { current, maximum });
    let possible = (descriptor_limit().saturating_sub(reserve()) / 2).max(1);
    let possible = usize::try_from(possible).unwrap_or(usize::MAX);
    if possible < wanted {
        log(&format!(
            "The limit on open files allows only {possible} clients. Raise 'ulimit -n'"
        ));
    }
    let clients = possible.min(wanted);
    (
        clients,
        (possible - clients)
            .saturating_add(possible)
            .saturating_add(pool_size()),
    )
}

fn serve_metrics(
    listeners: Vec<TcpListener>,
    handle: Handle,
    audit: Option<AuditLog>,
) -> io::Result<()> {
    const TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";
    let metrics = async move |State(handle): State<Handle>| {
        let lost = audit.as_ref().map(|it| ("audit_lines_lost", it.lost()));
        (
            [(header::CONTENT_TYPE, TEXT)],
            proxy_page(handle.stats().fields().chain(lost)),
        )
    };
    let ready = async |State(handle): State<Handle>| match handle.stats().shards {
        0 => (
            StatusCode::SERVICE_UNAVAILABLE,
            "the topology is not known yet\n",
        ),
        _ => (StatusCode::OK, "ok\n"),
    };
    let routes = Router::new()
        .route("/metrics", get(metrics))
        .route("/health", get(async || "ok\n"))
        .route("/ready", get(ready))
        .with_state(handle);
    let listeners = listeners.into_iter().map(tokio::net::TcpListener::from_std);
    tokio::spawn(http::serve(listeners.collect::<io::Result<_>>()?, routes));
    Ok(())
}
