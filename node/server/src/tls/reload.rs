//! Reloads the TLS files when their contents change (`tls-auto-reload-interval`).
//!
//! Files are read on tokio's blocking pool, so a slow disk delays no command.

use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use shoal_config::{Config, options};
use shoal_platform::tls::{Contexts, Fingerprint};
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::data::Data;
use crate::{context, log};

/// How long changed files must stay the same before they are loaded. A certificate chain or a CA
/// bundle that is still being written can be valid, but lack its last certificates.
const QUIET_PERIOD: Duration = Duration::from_secs(1);

/// The location of the files that the TLS contexts were loaded from.
pub(super) struct Files {
    pub(super) config: Config,
    /// The absolute working directory at the time of loading, which `CONFIG SET dir` can change.
    pub(super) dir: PathBuf,
    /// The contents of the files when the options were applied.
    pub(super) fingerprint: Fingerprint,
}

/// Watches the files of the current TLS options. Runs until the node stops.
pub(crate) async fn watch_files(data: Rc<Data>) {
    let tls = &data.io.tls;
    loop {
        let files = tls.state().files;
        let interval =
            (files.as_ref()).and_then(|it| it.config.read(options::TLS_AUTO_RELOAD_INTERVAL));
        match files.zip(interval) {
            Some((files, interval)) => tokio::select! {
                () = watch(&data, files, interval) => {}
                () = tls.configured.notified() => {}
            },
            None => tls.configured.notified().await,
        }
    }
}

/// Reloads `files` after each change. Returns when other files have been configured.
async fn watch(data: &Data, files: Arc<Files>, interval: Duration) {
    let (mut loaded, mut last_error) = (files.fingerprint, None);
    loop {
        sleep(interval).await;
        let Some((fingerprint, result)) = load_if_changed(&files, loaded).await else {
            continue;
        };
        match result {
            Ok(contexts) => {
                let mut state = context::lock(&data.io.tls.state);
                if !state
                    .files
                    .as_ref()
                    .is_some_and(|it| Arc::ptr_eq(it, &files))
                {
                    return;
                }
                state.contexts = Some(contexts);
                drop(state);
                (loaded, last_error) = (fingerprint, None);
                super::report_certificates(data);
                data.io.proxy.configure(data.plane.lock().config());
                log::notice("Reloaded the TLS certificates");
            }
            // The same files are tried again, because a certificate may only become valid later.
            Err(reason) => {
                let error = Some((fingerprint, reason.clone()));
                if error != last_error {
                    log::warning(&format!("Keeping the current TLS certificates. {reason}"));
                }
                last_error = error;
            }
        }
    }
}

/// Loads the files, unless they still have the contents `loaded` or are still changing.
async fn load_if_changed(
    files: &Arc<Files>,
    loaded: Fingerprint,
) -> Option<(Fingerprint, Result<Contexts, String>)> {
    let (first, second) = (files.clone(), files.clone());
    let before = spawn_blocking(move || Fingerprint::read(&first.config, &first.dir));
    let before = before.await.ok().filter(|before| *before != loaded)?;
    sleep(QUIET_PERIOD).await;
    let load = move || {
        let Files { config, dir, .. } = &*second;
        let result = Contexts::load_renewed(config, dir);
        (Fingerprint::read(config, dir) == before).then_some((before, result))
    };
    spawn_blocking(load).await.ok()?
}
