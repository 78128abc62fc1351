//! `CONFIG GET`, `SET`, `REWRITE`, `RESETSTAT`: the table is `shoal-config`'s, its effects are here.

use shoal_config::options::Id;
use shoal_config::{Allowed, SetContext, SetError, Update, Value};

use crate::data_plane::clients::blocked::Blocked;
use crate::data_plane::clients::session::Flags;
use crate::data_plane::event::LogLevel;
use crate::data_plane::execution::call::{Call, Flow};
use crate::data_plane::persistence::aof::Surroundings;
use crate::data_plane::persistence::loading::LoadState;
use crate::data_plane::replication::link_config;
use crate::data_plane::settings::{self, Settings};
use crate::data_plane::{DataEvent, DataPlane};
use crate::messages::{Ticket, ToControl};

/// `CONFIG GET pattern ...`.
pub(crate) fn get(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let patterns: Vec<&[u8]> = call.args.slice(2..).iter().collect();
    let found = plane.config.get(&patterns);
    let told = found.iter().any(|(name, _)| name == b"cluster-databases");
    if let Some(session) = plane.clients.get_mut(call.client).filter(|_| told) {
        session.flags.insert(Flags::KNOWS_DATABASES);
    }
    let mut reply = plane.clients.reply(call.client);
    reply.map(found.len());
    for (name, value) in found {
        reply.bulk(&name);
        reply.bulk(&value);
    }
    Flow::Next
}

/// `CONFIG SET name value ...`: all or none.
pub(crate) fn set(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let words: Vec<&[u8]> = call.args.slice(2..).iter().collect();
    if !words.len().is_multiple_of(2) {
        return plane
            .clients
            .error(call.client, &SetError::Syntax.to_string());
    }
    let pairs: Vec<(&[u8], &[u8])> = words
        .chunks_exact(2)
        .filter_map(|pair| Some((*pair.first()?, *pair.get(1)?)))
        .collect();
    let context = SetContext {
        protected_allowed: plane.is_allowed(plane.config.enable_protected_configs(), call.client),
        loading: plane.is_loading() || LoadState::of(plane).is_async_loading(),
    };
    match plane.config.update(&pairs, context) {
        Ok(changes) => {
            plane.options_changed(&changes);
            plane.settle_options(call.client, changes)
        }
        Err(error) => plane.clients.error(call.client, &error.to_string()),
    }
}

/// `CONFIG RESETSTAT`.
pub(crate) fn resetstat(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    plane.stats.reset();
    plane.hot_keys.count_anew();
    plane.clients.reset_stats();
    plane.access.reset_stats();
    plane.timing.reset();
    plane.keyspace.reset_stats();
    plane.expiry.reset();
    plane.slot_stats.reset();
    plane.clients.ok(call.client)
}

/// `CONFIG REWRITE`: the shell has the file, so the client waits for it.
pub(crate) fn rewrite(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    if plane.process.config_file.is_empty() {
        return plane.clients.error(
            call.client,
            "ERR The server is running without a config file",
        );
    }
    let ticket = plane.outbox.draw_ticket();
    plane.clients.block(call.client, Blocked::Shell(ticket));
    plane.outbox.push(DataEvent::RewriteConfig { ticket });
    Flow::Stop
}

impl DataPlane {
    /// What `CONFIG REWRITE` makes of the old text of the configuration file.
    #[must_use]
    pub fn rewritten_config(&self, old: &[u8]) -> Vec<u8> {
        // With a file of their own, users are not in the configuration.
        let users = match self.acl_path() {
            Some(_) => Vec::new(),
            None => self.access.lines(),
        };
        self.config.rewrite(old, Some(&users))
    }

    /// The shell wrote the configuration file, or could not.
    pub fn config_rewritten(
        &mut self,
        now: shoal_slots::Now,
        ticket: Ticket,
        result: Result<(), String>,
    ) {
        self.turn(now, |plane| {
            let mut reply = Vec::new();
            let mut writer = shoal_resp::ReplyWriter::new(&mut reply, shoal_resp::Version::Resp2);
            match result {
                Ok(()) => {
                    writer.ok();
                    plane
                        .outbox
                        .log(LogLevel::Notice, "CONFIG REWRITE executed with success.");
                }
                Err(reason) => {
                    writer.error(&format!("ERR Rewriting config file: {reason}"));
                    plane.outbox.log(
                        LogLevel::Warning,
                        format!("CONFIG REWRITE failed: {reason}"),
                    );
                }
            }
            plane.outbox.answer(ticket, reply);
        });
    }

    /// Whether an option of the kind `no`, `yes`, `local` opens something to this client.
    pub(crate) fn is_allowed(&self, allowed: Allowed, client: crate::ClientId) -> bool {
        match allowed {
            Allowed::No => false,
            Allowed::Yes => true,
            Allowed::Local => self
                .clients
                .get(client)
                .is_some_and(|session| session.about.peer.is_local()),
        }
    }

    /// A relative `dir` counts from the one before.
    fn resolve_dir(&mut self, changes: &[Update]) {
        let before = changes.iter().find(|change| change.id == Id::DIR);
        let Some(Value::Text(Some(before))) = before.map(|change| &change.old) else {
            return;
        };
        let dir = self.config.dir();
        if !dir.starts_with('/') {
            let whole = [before.as_slice(), b"/", dir.as_bytes()].concat();
            self.config.set_working_dir(&whole);
        }
    }

    /// Makes changed options felt.
    pub(crate) fn options_changed(&mut self, changes: &[Update]) {
        if changes.is_empty() {
            return;
        }
        self.resolve_dir(changes);
        self.settings = Settings::of(&self.config);
        self.timing.follow(&self.settings);
        self.hot_keys
            .follow(self.settings.hot_keys, self.outbox.now.instant);
        self.clients.follow(&self.settings);
        self.access.follow(&self.config);
        self.effects.wanted_events = self.settings.notifications.classes();
        self.primary
            .set_config(settings::primary_config(&self.config));
        let config = link_config(&self.config, &self.view);
        if let Some(upstream) = &mut self.upstream {
            upstream.set_config(config);
        }
        settings::tune_keyspace(&self.config, self.keyspace.options_mut());
        self.slot_stats.switch(self.settings.slot_stats);
        self.watch_memory();
        self.limit_tracking_table();
        let around = Surroundings::new(&self.snapshots, self.is_replica());
        let (options, dir) = (self.config.append_only(), self.config.dir());
        let starting = self.loading.is_starting();
        self.aof
            .set_options(options, dir, starting, around, &mut self.outbox);
        self.follow_up();
        for change in changes {
            if change.id == Id::REQUIREPASS {
                let password = self.config.requirepass();
                let (clients, outbox) = (&mut self.clients, &mut self.outbox);
                self.access
                    .set_default_password(password.as_deref(), clients, outbox);
            }
            let spec = change.id.definition();
            if !spec.is_built() {
                let text = format!(
                    "CONFIG SET {}: accepted, but nothing acts on this option yet.",
                    spec.name
                );
                self.outbox.log(LogLevel::Warning, text);
            }
            if concerns_control(change.id, spec.name) {
                self.outbox.tell_control(ToControl::Option {
                    name: spec.name,
                    value: String::from_utf8_lossy(&self.config.display(change.id)).into_owned(),
                });
            }
        }
    }
}

/// The control plane announces our ports and keeps every `cluster-*` option.
fn concerns_control(id: Id, name: &str) -> bool {
    name.starts_with("cluster-") || matches!(id, Id::PORT | Id::TLS_PORT | Id::HZ)
}
