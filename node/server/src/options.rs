//! Applies `CONFIG SET` to the options that affect sockets, threads, TLS or the process, which the
//! sans-IO data plane cannot apply itself. Rolls the change back on failure.

use std::rc::Rc;

use shoal_config::Config;
use shoal_core::{Concern, DriverOption, NotApplied, Ticket};
use shoal_platform::error_text;
use shoal_slots::Role;
use tokio::sync::mpsc;

use crate::data::Data;
use crate::listeners::{Accepting, Kind, Ports};
use crate::{allocator, context, descriptors, features, log, process, tls};

/// The options that one `CONFIG SET` changed, and the ticket that identifies the request. The
/// ticket is passed back to the data plane with the result.
pub(crate) type Changed = (Ticket, Vec<DriverOption>);

/// Applies the options that `CONFIG SET` changes, and reports each result to the data plane. Runs
/// until the node stops.
pub(crate) async fn apply_changes(
    data: Rc<Data>,
    mut accepting: Accepting,
    mut changes: mpsc::UnboundedReceiver<Changed>,
) {
    while let Some((ticket, options)) = changes.recv().await {
        let mut result = features::check(data.plane.lock().config());
        if result.is_ok() {
            result = apply_all(&data, &mut accepting, &options).await;
        }
        let failed = result.is_err();
        let now = data.clock.now();
        data.call(|plane| plane.options_applied(now, ticket, result));
        if failed {
            roll_back(&data, &mut accepting, options).await;
        }
    }
}

/// Applies `options` again after the data plane has restored their old values.
///
/// One option can fail until another has been restored, for example because that one holds its
/// port, so the failed ones are retried as long as any succeeds.
async fn roll_back(data: &Data, accepting: &mut Accepting, mut options: Vec<DriverOption>) {
    loop {
        let (count, mut failed) = (options.len(), Vec::new());
        for option in options {
            let result = apply_all(data, accepting, std::slice::from_ref(&option)).await;
            failed.extend(result.is_err().then_some(option));
        }
        if failed.len() == count {
            return;
        }
        options = failed;
    }
}

async fn apply_all(
    data: &Data,
    accepting: &mut Accepting,
    options: &[DriverOption],
) -> Result<(), NotApplied> {
    let config = data.plane.lock().config().clone();
    for option in options {
        let applied = apply(data, accepting, option.concern, &config).await;
        applied.map_err(|reason| NotApplied {
            option: option.name,
            reason,
        })?;
    }
    data.io.proxy.configure(&config);
    // Update the process title, which may include ports and addresses that have just changed.
    process::show_title(&config, data.io.config_file.as_deref());
    Ok(())
}

async fn apply(
    data: &Data,
    accepting: &mut Accepting,
    concern: Concern,
    config: &Config,
) -> Result<(), String> {
    const NO_PORT: &str = "Unable to listen on this port. Check server logs.";
    const NO_ADDRESS: &str = "Failed to bind to specified addresses.";
    match concern {
        Concern::LogLevel => context::current().log.reconfigure(config),
        Concern::CrashLog => {
            context::current().log.reconfigure(config);
            process::install_panic_hook(config);
        }
        Concern::Allocator => allocator::work_in_background(config.jemalloc_bg_thread()),
        Concern::OomScore => {
            let role = data.plane.lock().replication_status().role;
            process::change_role(config, role == Role::Replica)?;
        }
        Concern::Descriptors => {
            if let Err(shortage) = descriptors::raise_limit(config) {
                let possible = shortage.maxclients;
                return Err(format!(
                    "The operating system is not able to handle the specified number of clients, try with {possible}"
                ));
            }
        }
        Concern::Directory => {
            let context = context::current();
            let requested = config.dir();
            let changed = context.dir.change(requested.as_ref());
            changed.map_err(|error| error_text(&error))?;
            let canonical = context.dir.absolute();
            data.plane.lock().set_working_dir(&requested, &canonical);
        }
        Concern::Port => accepting
            .rebind(Kind::Plain, config)
            .await
            .map_err(|()| NO_PORT)?,
        Concern::Addresses => {
            for kind in Kind::ALL {
                accepting
                    .rebind(kind, config)
                    .await
                    .map_err(|()| NO_ADDRESS)?;
            }
            data.io.proxy.rebind(config).await.map_err(|_| NO_ADDRESS)?;
            let served = data.io.metrics.serve(config, &mut Ports::default());
            served.map_err(|_| NO_ADDRESS)?;
            if let Some(control) = &data.io.to_control {
                control.rebind(config).await.map_err(|_| NO_ADDRESS)?;
            }
        }
        Concern::TlsPort => {
            descriptors::raise_limit_for_port("tls-port", config);
            configure_tls(data, config).await?;
            accepting
                .rebind(Kind::Tls, config)
                .await
                .map_err(|()| NO_PORT)?;
        }
        Concern::Tls => configure_tls(data, config).await?,
        Concern::MetricsPort => {
            let served = data.io.metrics.serve(config, &mut Ports::default());
            served.map_err(|error| error.to_string())?;
        }
        Concern::BusAuth => crate::bus_auth::store(config)?,
        Concern::IoThreads => data.use_io_threads(config)?,
        // `apply_all` updates the proxy and the process title whenever options change.
        Concern::ProcessTitle => {}
    }
    Ok(())
}

async fn configure_tls(data: &Data, config: &Config) -> Result<(), String> {
    let (tls, config) = (data.io.tls.clone(), config.clone());
    let result = tokio::task::spawn_blocking(move || tls.configure(&config)).await;
    tls::report_certificates(data);
    let result = result.unwrap_or_else(|error| Err(error.to_string()));
    result.map_err(|reason| {
        log::warning(&reason);
        "Unable to update TLS configuration. Check server logs.".to_owned()
    })
}
