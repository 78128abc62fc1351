//! `ACL LOAD` and `ACL SAVE`. The client blocks while a disk thread reads or replaces the file.

use shoal_config::read_text;

use bytes::Bytes;
use shoal_resp::{ReplyWriter, Version};

use super::Access;
use crate::data_plane::base::{
    AclStep, ClientId, DiskPurpose, DiskResult, Followup, LogLevel, Outbox,
};
use crate::data_plane::clients::Clients;
use crate::disk::{DiskDone, DiskError, DiskOperation, Lane};
use crate::messages::Ticket;

const NOT_SAVED: &str = "ERR There was an error trying to save the ACLs. Please check the server logs for more \
     information";

impl AclStep {
    /// Returns the prefix of the log message for a failure of this step.
    const fn failure(self) -> &'static str {
        match self {
            Self::Length | Self::Read => "Reading ACL file for ACL LOAD",
            Self::Create(_) => "Opening temp ACL file for ACL SAVE",
            Self::Write(_) => "Writing ACL file for ACL SAVE",
            Self::Sync(_) | Self::Close => "Syncing ACL file for ACL SAVE",
            Self::Rename => "Renaming ACL file for ACL SAVE",
        }
    }
}

/// An `ACL LOAD` or `ACL SAVE` in progress. `ticket` identifies the client that waits for it.
#[derive(Debug)]
pub(crate) struct AclFile {
    path: String,
    /// The temporary file that `ACL SAVE` renames to `path`.
    new_path: String,
    ticket: Ticket,
    is_sentinel_port: bool,
}

impl AclFile {
    pub(crate) fn new(access: &Access, path: String, process: u32, ticket: Ticket) -> Self {
        let new_path = format!("{path}.tmp-{process}-{}", ticket.0);
        Self {
            path,
            new_path,
            ticket,
            is_sentinel_port: access.is_sentinel_port,
        }
    }

    pub(crate) fn load(&self, outbox: &mut Outbox) {
        let path = self.path.clone();
        self.submit(DiskOperation::Length { path }, AclStep::Length, outbox);
    }

    pub(crate) fn save(&self, outbox: &mut Outbox) {
        let file = outbox.new_file_key();
        let path = self.new_path.clone();
        let create = DiskOperation::Create { file, path };
        self.submit(create, AclStep::Create(file), outbox);
    }

    fn submit(&self, operation: DiskOperation, step: AclStep, outbox: &mut Outbox) {
        let purpose = DiskPurpose::Acl {
            step,
            ticket: self.ticket,
            is_sentinel_port: self.is_sentinel_port,
        };
        outbox.submit_disk_op(Lane::Load, operation, purpose);
    }

    /// Handles the result of a disk operation, and starts the next one or replies to the client.
    pub(crate) fn step_done(
        &self,
        step: AclStep,
        result: DiskResult,
        access: &mut Access,
        clients: &mut Clients,
        outbox: &mut Outbox,
    ) {
        let management = clients.management.as_mut();
        let overrides = management.and_then(|it| it.settings.overrides.as_mut());
        if let Some(overrides) = overrides.filter(|_| !self.is_sentinel_port) {
            let mut users = access.users.clone();
            let is_known = match (&result, step) {
                (Ok(DiskDone::Read { bytes }), AclStep::Read) => {
                    read_text(bytes).is_ok_and(|text| users.load(&text, "").is_ok())
                }
                _ => result.is_ok() && matches!(step, AclStep::Rename),
            };
            if is_known {
                overrides.set_users(users, &access.users);
            }
        }
        match (result, step) {
            (Ok(DiskDone::Length { len }), AclStep::Length) => {
                let read = DiskOperation::Read {
                    path: self.path.clone(),
                    offset: 0,
                    len: usize::try_from(len).unwrap_or(usize::MAX),
                };
                self.submit(read, AclStep::Read, outbox);
            }
            (Ok(DiskDone::Read { bytes }), AclStep::Read) => {
                self.loaded(&bytes, access, clients, outbox);
            }
            (Ok(_), _) => self.continue_save(step, access, outbox),
            (Err(error), AclStep::Length | AclStep::Read) => {
                let path = &self.path;
                let text = format!("ERR Error loading ACLs, opening file '{path}': {error}");
                self.answer(Err(&text), outbox);
            }
            (Err(error), _) => self.saving_failed(step, &error, outbox),
        }
    }

    /// Replaces all users with those of the file, or passes the file to the manager.
    fn loaded(&self, text: &[u8], access: &mut Access, clients: &mut Clients, outbox: &mut Outbox) {
        let issuer = clients
            .waiting()
            .client_for(self.ticket)
            .unwrap_or(ClientId::REPLAY);
        if access.is_shared(clients, issuer) {
            let args = [text, self.path.as_bytes()];
            if let Err(error) = clients.send_edit(issuer, self.ticket, "acl|load", &args, outbox) {
                self.answer(Err(&error), outbox);
            }
            return;
        }
        let old = access.users.clone();
        if let Err(why) = access.load(text, &self.path) {
            return self.answer(Err(&format!("ERR {why}")), outbox);
        }
        let closes_issuer = access.users_replaced(&old, issuer, clients, outbox);
        self.answer(Ok(()), outbox);
        if closes_issuer {
            outbox.then(Followup::CloseAfterReply(issuer));
        }
    }

    fn continue_save(&self, step: AclStep, access: &Access, outbox: &mut Outbox) {
        let (operation, next) = match step {
            AclStep::Create(file) => {
                let bytes = Bytes::from(access.users.save());
                (DiskOperation::Write { file, bytes }, AclStep::Write(file))
            }
            AclStep::Write(file) => (DiskOperation::Sync { file }, AclStep::Sync(file)),
            AclStep::Sync(file) => (DiskOperation::Close { file }, AclStep::Close),
            AclStep::Close => {
                let (from, to) = (self.new_path.clone(), self.path.clone());
                (DiskOperation::Rename { from, to }, AclStep::Rename)
            }
            AclStep::Rename | AclStep::Length | AclStep::Read => {
                return self.answer(Ok(()), outbox);
            }
        };
        self.submit(operation, next, outbox);
    }

    fn saving_failed(&self, step: AclStep, error: &DiskError, outbox: &mut Outbox) {
        outbox.log(LogLevel::Warning, format!("{}: {error}", step.failure()));
        if let AclStep::Write(file) | AclStep::Sync(file) = step {
            let close = DiskOperation::Close { file };
            outbox.submit_disk_op(Lane::Load, close, DiskPurpose::Cleanup);
        }
        let path = self.new_path.clone();
        let remove = DiskOperation::Remove { path };
        outbox.submit_disk_op(Lane::Load, remove, DiskPurpose::Cleanup);
        self.answer(Err(NOT_SAVED), outbox);
    }

    fn answer(&self, result: Result<(), &str>, outbox: &mut Outbox) {
        let mut reply = Vec::new();
        let mut writer = ReplyWriter::new(&mut reply, Version::Resp2);
        match result {
            Ok(()) => writer.ok(),
            Err(text) => writer.error(text),
        }
        outbox.answer(self.ticket, reply);
    }
}
