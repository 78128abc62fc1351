//! The inputs from the manager of a node with `cluster-managed`.

use std::sync::Arc;

use shoal_config::Config;
use shoal_slots::Now;

use crate::data_plane::DataPlane;
use crate::data_plane::base::{ClientId, PeerInfo};
use crate::data_plane::clients::Flags;
use crate::data_plane::clients::acl::check_user_lines;
use crate::data_plane::clients::next_start::NextStart;
use crate::data_plane::services::{update_import_mode, update_slow_path};
use crate::data_plane::workflows::{one_server, run_call, stale_settings};
use crate::management::FromManager;
use crate::messages::ToControl;

impl DataPlane {
    /// Registers a connection of this node's manager, which is logged in as a node and exempt from
    /// `maxclients`. Returns `None` without `cluster-managed`.
    pub fn connect_manager(&mut self, now: Now) -> Option<ClientId> {
        self.outbox.now = now;
        let user = Arc::clone(&self.clients.management.as_ref()?.node_user);
        let peer = PeerInfo {
            addr: "manager:0".into(),
            local_addr: "manager:0".into(),
            // Replies must name the ports that the manager connects to.
            tls: self.env.config.tls_cluster(),
            ..PeerInfo::default()
        };
        let client = self.clients.connect(peer, &user, now);
        (self.clients).set_flag(client, Flags::NODE | Flags::MANAGER, true);
        (self.clients).set_flag(client, Flags::UNAUTHENTICATED, false);
        Some(client)
    }

    /// Returns whether a [`DataEvent::Fatal`](crate::DataEvent::Fatal) at startup is due to a
    /// corrupt or missing data file, and not to an I/O error, an option or a missing feature.
    #[must_use]
    pub const fn has_damaged_files(&self) -> bool {
        self.outbox.has_damaged_files
    }

    /// Records, for `INFO`, the configuration that a restart would read, or the reason why it would
    /// fail, or `None` if that is unknown. The first call must pass the configuration with which this
    /// node has started. Does nothing without `cluster-managed`.
    pub fn handle_config_file(&mut self, file: Option<Result<Config, String>>) {
        let Some(management) = &mut self.clients.management else {
            return;
        };
        match (&mut management.settings.next_start, file) {
            (Some(next_start), Some(file)) => {
                let catalog = self.registry.access.users().catalog();
                next_start.file =
                    file.and_then(|file| check_user_lines(&file, catalog).map(|()| file));
            }
            (next_start, file) => {
                let first = file.and_then(Result::ok);
                *next_start = first.map(|file| NextStart::new(file, &self.env.config));
            }
        }
    }

    /// Handles a message from the manager.
    pub fn handle_manager(&mut self, now: Now, message: FromManager) {
        run_call(self, now, |plane| {
            let outbox = &mut plane.outbox;
            match message {
                FromManager::Reply(ticket, reply) => {
                    outbox.answer(ticket, reply);
                    if let Some(management) = &mut plane.clients.management {
                        management.settings.handle_answered(ticket, outbox);
                    }
                }
                FromManager::Write(write) => outbox.send_to_control(ToControl::Register(write)),
                FromManager::Info(text) => outbox.send_to_control(ToControl::ManagerInfo(text)),
                FromManager::Quarantine(id) => outbox.send_to_control(ToControl::Quarantine(id)),
                FromManager::RefuseLogins(reason) => {
                    let access = &mut plane.registry.access;
                    access.refuse_logins(reason.as_deref(), &mut plane.clients, outbox);
                }
                FromManager::SettingsChecked(check) => stale_settings::handle_checked(plane, check),
                FromManager::ProxyClients {
                    ticket,
                    lines,
                    silent,
                } => (plane.registry.proxy_queries).handle_answer(ticket, lines, silent, outbox),
                FromManager::LimitDatabases(limit) => {
                    if let Some(management) = &mut plane.clients.management {
                        management.database_limit = limit;
                    }
                    update_slow_path(plane);
                }
                FromManager::Refuse(reason) => {
                    plane.clients.refuse(reason.as_deref(), outbox);
                    update_import_mode(plane);
                    one_server::update_role(plane);
                }
            }
        });
    }
}
