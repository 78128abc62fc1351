//! The inputs other than those of clients, the results of requests to the driver, and the polls.

use shoal_config::SetError;
use shoal_config::options::Id;
use shoal_resp::{ReplyWriter, Version};
use shoal_slots::{Instant, Now};

use crate::data_plane::DataPlane;
use crate::data_plane::base::{
    AllocatorAnswer, DataEvent, LogLevel, NotApplied, PrimaryLinkInput, ShutdownRequest,
};
use crate::data_plane::clients::Flags;
use crate::data_plane::commands::config::answer_set;
use crate::data_plane::commands::shared_settings;
use crate::data_plane::gate::Input;
use crate::data_plane::persistence::shutdown;
use crate::data_plane::workflows::{
    advance_key_migrations, apply_link_input, begin_shutdown, fire_timers, next_timer, one_server,
    options_changed, run_call, run_timed_call, submit,
};
use crate::disk::DiskAnswer;
use crate::link::{DataLinkId, LinkInput};
use crate::messages::{Ticket, ToControl, ToData};

impl DataPlane {
    /// Handles an event on the link to the primary.
    pub fn handle_primary_link(&mut self, now: Now, input: PrimaryLinkInput<'_>) {
        run_timed_call(self, now, |plane| {
            // Copy the bytes only if they have to wait.
            if plane.gate.is_closed() {
                let (generation, event) = (plane.outbox.primary_link_generation(), input.into());
                submit(plane, Input::PrimaryLink { generation, event });
            } else {
                apply_link_input(plane, input);
            }
        });
    }

    /// Handles an event on a connection requested by [`DataEvent::LinkConnect`].
    pub fn handle_link(&mut self, now: Now, link: DataLinkId, input: LinkInput<'_>) {
        run_call(self, now, |plane| {
            if link.is_relay() {
                return one_server::handle_uplink(plane, link, input);
            }
            let migrations = &mut plane.resharding.slot_migrations;
            if !migrations.handle_link(link, input, &mut plane.outbox) {
                plane
                    .resharding
                    .key_migrations
                    .handle_link(link, input, &mut plane.outbox);
                advance_key_migrations(plane);
            }
        });
    }

    /// Handles a message from the control plane.
    pub fn handle_control(&mut self, now: Now, message: ToData) {
        run_call(self, now, |plane| submit(plane, Input::Control(message)));
    }

    /// Runs the timers that are due. Early or repeated calls have no effect.
    pub fn handle_timeout(&mut self, now: Now) {
        run_timed_call(self, now, |plane| {
            fire_timers(plane);
            plane.schedule.timers_ended = match plane.clients.has_resumed() {
                true => plane.telemetry.timing.read(),
                false => None,
            };
        });
    }

    /// Starts a shutdown on a signal. Acts like `SHUTDOWN` without a client to reply to. The
    /// shutdown is deferred while `DEBUG PAUSE-CRON` is on.
    pub fn request_shutdown(&mut self, now: Now, request: ShutdownRequest) {
        self.request_shutdown_with(now, request.into());
    }

    /// Starts a shutdown on a signal, with the behavior of `SHUTDOWN SAFE`. A cluster primary that
    /// owns slots exits only if `request.force` is set, or if `request.failover` is set and a
    /// replica catches up. Otherwise the same as [`Self::request_shutdown`].
    pub fn request_safe_shutdown(&mut self, now: Now, request: ShutdownRequest) {
        let safe = true;
        self.request_shutdown_with(now, shutdown::ShutdownOptions { request, safe });
    }

    fn request_shutdown_with(&mut self, now: Now, options: shutdown::ShutdownOptions) {
        run_call(self, now, |plane| {
            if plane.schedule.cron_paused {
                plane.persistence.shutdown.want(options);
            } else {
                begin_shutdown(plane, options);
            }
        });
    }

    /// Handles the result of a disk operation that the data plane requested.
    pub fn handle_disk_result(&mut self, now: Now, answer: DiskAnswer) {
        run_call(self, now, |plane| {
            if let Some(purpose) = plane.outbox.purpose_of(answer.ticket) {
                submit(plane, Input::Disk(purpose, answer));
            }
        });
    }

    /// Replaces the `requested` value of `dir` with the `canonical` path of that directory. The data
    /// plane recognizes its files by their paths.
    #[doc(hidden)]
    pub fn set_working_dir(&mut self, requested: &str, canonical: &[u8]) {
        // A later `CONFIG SET` may have named another directory.
        if self.env.config.dir() == requested {
            self.env.config.set_working_dir(canonical);
        }
    }

    /// Reports the result of [`DataEvent::OptionsChanged`]. After an error, the driver must have
    /// left its own state unchanged; the options are reverted.
    pub fn options_applied(&mut self, now: Now, ticket: Ticket, result: Result<(), NotApplied>) {
        run_call(self, now, |plane| {
            let pending_options = &mut plane.env.pending_options;
            let changes = pending_options.remove(&ticket).unwrap_or_default();
            let settings = plane.clients.management.as_mut().map(|it| &mut it.settings);
            let applying = settings.and_then(|it| it.applying.take_if(|it| it.0 == ticket));
            if let Some((_, failures)) = applying {
                shared_settings::options_applied(plane, ticket, changes, failures, result);
                return plane.pause.release(&mut plane.clients, &plane.outbox);
            }
            let access = &mut plane.registry.access;
            access.finish_password(result.is_err(), &mut plane.clients, &mut plane.outbox);
            let mut reply = Vec::new();
            let mut writer = ReplyWriter::new(&mut reply, Version::Resp2);
            match result {
                Ok(()) => writer.ok(),
                Err(NotApplied { option, reason }) => {
                    plane.env.config.revert(changes.clone());
                    let others = changes.iter().filter(|it| it.id != Id::REQUIREPASS);
                    options_changed(plane, &Vec::from_iter(others.cloned()));
                    plane.clients.close_revoked(None, &mut plane.outbox);
                    let refused = SetError::Refused {
                        argument: option.to_owned(),
                        reason,
                    };
                    writer.error(&refused.to_string());
                }
            }
            answer_set(
                ticket,
                reply,
                &changes,
                &plane.env.settings,
                &mut plane.outbox,
            );
            // Retry the `CONFIG` commands that waited for this result.
            plane.pause.release(&mut plane.clients, &plane.outbox);
        });
    }

    /// Handles the result of a [`DataEvent::RewriteConfig`] and replies to the client.
    pub fn config_rewritten(
        &mut self,
        now: shoal_slots::Now,
        ticket: Ticket,
        result: Result<(), String>,
    ) {
        run_call(self, now, |plane| {
            let (level, line) = match &result {
                Ok(()) => (
                    LogLevel::Notice,
                    "CONFIG REWRITE executed with success.".into(),
                ),
                Err(reason) => (
                    LogLevel::Warning,
                    format!("CONFIG REWRITE failed: {reason}"),
                ),
            };
            plane.outbox.log(level, line);
            let mut reply = Vec::new();
            let mut writer = ReplyWriter::new(&mut reply, Version::Resp2);
            match result {
                Ok(()) => writer.ok(),
                Err(reason) => writer.error(&format!("ERR Rewriting config file: {reason}")),
            }
            plane.outbox.answer(ticket, reply);
        });
    }

    /// Handles the result of a [`DataEvent::Allocator`] request and replies to the client.
    pub fn handle_allocator_result(
        &mut self,
        now: shoal_slots::Now,
        ticket: Ticket,
        answer: Result<AllocatorAnswer, String>,
    ) {
        run_call(self, now, |plane| {
            let client = plane.clients.waiting().client_for(ticket);
            let session = client.and_then(|client| plane.clients.get(client));
            let version = session.map(|session| session.version);
            let version = version.or_else(|| plane.executor.scripts.awaits(ticket));
            let mut reply = Vec::new();
            let mut writer = ReplyWriter::new(&mut reply, version.unwrap_or(Version::Resp2));
            match answer {
                Ok(AllocatorAnswer::Done) => writer.ok(),
                Ok(AllocatorAnswer::Number(number)) => writer.integer(number),
                Ok(AllocatorAnswer::Text(text)) => writer.bulk(&text),
                Ok(AllocatorAnswer::Report(text)) => writer.verbatim(b"txt", text.as_bytes()),
                Err(reason) => writer.error(&format!("ERR {reason}")),
            }
            plane.outbox.answer(ticket, reply);
        });
    }

    /// Returns the next event for the driver.
    #[must_use]
    pub fn poll_event(&mut self) -> Option<DataEvent> {
        debug_assert!(
            !self.clients.has_changes(),
            "a call returned without running `reconcile_clients`"
        );
        let event = self.outbox.poll_event()?;
        if let DataEvent::Output(client) = &event
            && let Some(session) = self.clients.get_mut(*client)
        {
            session.flags.remove(Flags::ANNOUNCED);
        }
        Some(event)
    }

    /// Returns the next message for the control plane.
    #[must_use]
    pub fn poll_to_control(&mut self) -> Option<ToControl> {
        self.outbox.poll_to_control()
    }

    /// Returns the time at which to call [`Self::handle_timeout`] next.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.schedule.polled_timeout.set(next_timer(self));
        self.schedule.polled_timeout.get()
    }

    /// Returns whether the driver must call [`Self::poll_timeout`] again, and clears that flag.
    /// Writing output to a replica sets the flag, because it can make the next timeout earlier.
    pub const fn take_timeout_changed(&mut self) -> bool {
        core::mem::replace(&mut self.clients.room.timeout_changed, false)
    }
}
