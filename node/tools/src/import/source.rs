//! Opens the source of an import.

use std::path::Path;

use shoal_archive::import::{Input, SENTINEL_ADVICE};
use shoal_platform::clock::unix_micros;

use super::Options;
use super::contact::connect_seed;
use super::snapshot::Snapshot;
use crate::console::Console;
use crate::remote::sentinels::{Lookup, Sentinels};
use crate::remote::{Access, Endpoint, Endpoints};

/// The source of an import.
pub(super) struct Source {
    /// The source's part of the name of the state file.
    pub(super) name: String,
    pub(super) input: Input,
    /// The login for a live source.
    pub(super) access: Access,
    pub(super) sentinels: Option<Sentinels>,
}

impl Source {
    /// Validates the file, or contacts the server, that `options` name.
    pub(super) async fn open(options: &Options, console: &Console) -> Result<Self, String> {
        let text = &options.source;
        if !is_file(text) {
            return Self::of_server(options, console).await;
        }
        let snapshot = open_file(text.as_ref())?;
        snapshot.warnings.iter().for_each(|text| console.warn(text));
        // Canonicalize the path, so that the state file gets the same name from any directory.
        let path = std::fs::canonicalize(text);
        let name = path.map_or(text.clone(), |path| path.display().to_string());
        Ok(Self::of_files(name, snapshot))
    }

    pub(super) fn of_files(name: String, snapshot: Snapshot) -> Self {
        Self {
            name,
            input: Input::Files(Box::new(snapshot)),
            access: Access::default(),
            sentinels: None,
        }
    }

    async fn of_server(options: &Options, console: &Console) -> Result<Self, String> {
        let text = &options.source;
        let prepare = |source: &Endpoint| options.source_login.prepare(source, &options.login);
        let endpoints: Endpoints = text.parse()?;
        let access = prepare(endpoints.first())?;
        let endpoint = endpoints.choose_endpoint(&access).await;
        // A URL can contain a password, which must not become part of a file name.
        let name = match text.contains("://") {
            true => endpoint.address.to_string(),
            false => text.clone(),
        };
        let lookup = Lookup {
            options: &options.sentinel,
            source: endpoint,
            access: &access,
            prepare: &prepare,
        };
        let sentinels = match options.follow.enabled {
            true => lookup.any(|text| console.warn(text)).await?,
            false => lookup.named().await?,
        };
        if let Some(mut sentinels) = sentinels {
            let contact =
                async { connect_seed(&access, &sentinels.confirmed_primary().await?).await };
            (contact.await).map_err(|why| format!("{why}. {SENTINEL_ADVICE}"))?;
            return Ok(Self {
                name: format!("{name}/{}", sentinels.name),
                input: Input::Sentinels,
                access,
                sentinels: Some(sentinels),
            });
        }
        if let Err(why) = connect_seed(&access, &endpoint.address).await {
            return Err(match why.contains("NOAUTH") || why.contains("WRONGPASS") {
                true => format!("{why}\nFor a Sentinel with its own login, add --sentinel-pass"),
                false => why,
            });
        }
        Ok(Self {
            name,
            input: Input::Node(endpoint.address.clone().into()),
            access,
            sentinels: None,
        })
    }
}

pub(super) fn now_ms() -> i64 {
    i64::try_from(unix_micros() / 1000).unwrap_or(i64::MAX)
}

/// Returns `true` if `text` looks like a path, and not like the address of a server.
pub(super) fn is_file(text: &str) -> bool {
    let is_path = text.contains('/') || text.ends_with(".rdb");
    // A directory is never a source, so its name must not hide an address such as `7000`.
    let is_address = Path::new(text).is_dir() && text.parse::<Endpoint>().is_ok();
    (Path::new(text).exists() && !is_address) || (is_path && !text.contains("://"))
}

fn open_file(path: &Path) -> Result<Snapshot, String> {
    if path.is_dir() {
        return Err(format!(
            "{} is a directory. Specify an RDB file, or load a backup with 'shoal restore'. To \
             import an AOF, start a server that loads it, and import from that server",
            path.display()
        ));
    }
    Snapshot::of_file(path)
}
