//! Closes and opens the gate, and applies the inputs that pass it.

use super::{Input, LINK_BYTES_MAX, Operation, QUEUE_LEN_MAX};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{ClientId, LogLevel};
use crate::data_plane::persistence::loading::FullResync;
use crate::data_plane::persistence::snapshots::Scheduler;
use crate::messages::Ticket;
use crate::topology::NewRole;

impl DataPlane {
    /// Applies `input`, or queues it until the gate opens.
    pub(crate) fn submit(&mut self, input: Input) {
        if self.gate.is_closed() && !self.gate.admits(&input, &self.clients, self.is_resyncing()) {
            if let Input::Closed(client) = input {
                self.clients.note_disconnected(client);
            }
            self.gate.enqueue(input);
            if self.gate.link_bytes >= LINK_BYTES_MAX
                && let Some(upstream) = &mut self.upstream
            {
                upstream.pause(&mut self.outbox);
            }
            return;
        }
        match input {
            Input::Control(message) => self.apply_control(message),
            Input::PrimaryLink { generation, event } => {
                if generation == self.outbox.primary_link_generation() {
                    self.apply_link_input(event.as_input());
                }
            }
            Input::Disk(purpose, answer) => self.apply_disk_result(purpose, answer),
            Input::Followup(followup) => self.apply_followup(followup),
            Input::Closed(client) => self.remove_client(client),
        }
    }

    /// Suspends the running script or transaction of `client`, and closes the gate. `awaited` is the
    /// request that the operation waits for, if any.
    pub(crate) fn suspend_operation(&mut self, client: ClientId, awaited: Option<Ticket>) {
        self.gate.closed_at.get_or_insert(self.outbox.now.instant);
        let operation = self.gate.operation.get_or_insert(Operation {
            client,
            conditions: self.slow_path,
            is_running: false,
            awaited,
            transaction: None,
        });
        (operation.is_running, operation.awaited) = (false, awaited);
        if self.stream.has_buffered_writes() {
            self.clients.submit_output(client);
            self.clients.park_submitted();
        }
        self.update_slow_path();
    }

    /// Continues the operation after the script or command that suspended it has completed.
    pub(crate) fn continue_operation(&mut self) {
        self.gate.resume();
        if let Some(operation) = &mut self.gate.operation
            && let Some(transaction) = operation.transaction.take()
        {
            let client = operation.client;
            self.resume_transaction(client, transaction);
        }
        if let Some(ended) = self.gate.operation.take_if(|it| it.is_running) {
            (self.gate.is_opening, self.gate.last_client) = (true, Some(ended.client));
        }
    }

    /// Does everything that has waited for the gate. This precedes the next command, so that a
    /// series of long scripts cannot delay anything indefinitely.
    #[cold]
    pub(crate) fn open_gate(&mut self) {
        let inputs = self.gate.open();
        if let Some(since) = self.gate.closed_at.take() {
            let stall = self.outbox.now.instant.since(since);
            self.migrations.extend_deadlines(stall);
        }
        self.clients.unpark_submitted(&mut self.outbox);
        self.update_slow_path();
        // The operation's reply needs its commit marker before a failover can pause the stream.
        self.propagate();
        for input in inputs {
            self.submit(input);
            self.propagate();
        }
        if !self.cron_paused
            && let Some(request) = self.shutdown.take_wanted()
        {
            self.begin_shutdown(request);
        }
        Scheduler::of(self).begin_due_snapshots();
        // Blocked clients come first, as they do after any command.
        self.update_slow_path();
        self.serve_ready();
        self.run_slow_expiry();
        self.fire_timers();
        self.propagate();
        self.pause.release(&mut self.clients, &self.outbox);
        // Otherwise a client that pipelines long scripts would always close the gate first.
        if let Some(client) = self.gate.last_client.take() {
            self.clients.resume_last(client);
        }
    }

    /// Gives up a script that has exceeded `busy-reply-threshold` if it delays a role change, or too
    /// many other inputs. Such a script may never end.
    pub(crate) fn abort_obstructing_script(&mut self) {
        let Some(script) = self.scripts.slow_script().filter(|it| !it.from_replication) else {
            return;
        };
        let (wrote, is_full) = (script.wrote, self.gate.queue.len() >= QUEUE_LEN_MAX);
        match self.gate.next_role.clone() {
            Some(NewRole::ReplicaOf { host, port, .. })
                if wrote || self.stream.has_buffered_writes() =>
            {
                self.abort_writes(&host, port);
            }
            role if !wrote && (role.is_some() || is_full) => {
                let text = "Killing a slow script that delays a change of the cluster";
                self.outbox.log(LogLevel::Warning, text);
                self.kill_script();
            }
            _ if is_full => {
                let text =
                    "Exiting, because too many inputs wait for a slow script that has written";
                self.outbox.fatal(text.to_owned());
            }
            _ => {}
        }
    }

    /// Aborts the operation of a primary that the node at `host` has replaced. The writes cannot be
    /// undone, and nobody may see only a part of them, so the whole dataset is discarded.
    fn abort_writes(&mut self, host: &str, port: u16) {
        if let Some(operation) = &mut self.gate.operation {
            operation.transaction = None;
            self.clients.close_now(operation.client, &mut self.outbox);
        }
        self.stream.discard_unit();
        self.kill_script();
        self.mark_diverged("a slow script was aborted because this primary has been replaced");
        self.follow(host, port);
        FullResync::of(self).discard_dataset();
    }
}
