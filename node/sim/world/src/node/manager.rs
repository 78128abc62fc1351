//! The simulated driver of a node's manager. It pauses whenever the data plane does.

use std::collections::{BTreeMap, VecDeque};

use bytes::{Bytes, BytesMut};
use shoal_core::management::FromManager;
use shoal_core::{
    ClientId, DiskAnswer, DiskOperation, DiskRequest, FileKey, Lane, LinkInput, PeerInfo,
};
use shoal_manager::{Id, Manager, Output};
use shoal_resp::{Decoder, Frame, Limits};
use shoal_simnet::Transport;
use shoal_slots::Instant;

use super::driver::Driver;
use crate::disk::MANAGER_TICKET;
use crate::log::NodeEvent;
use crate::wires::Wire;

const FILE: FileKey = FileKey(u64::MAX);

/// The subcommands of `CLUSTER` that change roles, slots, voters or members.
const TOPOLOGY_COMMANDS: [&str; 12] = [
    "ADDSLOTS",
    "ADDSLOTSRANGE",
    "ADDVOTER",
    "DELSLOTS",
    "DELVOTER",
    "FAILOVER",
    "FORGET",
    "MIGRATESLOTS",
    "REPLICATE",
    "RESET",
    "RESETVOTERS",
    "SETSLOT",
];
/// The command with which a former member discards its keys. A manager has no other use for it.
const DISCARD: &[u8] = b"*1\r\n$8\r\nFLUSHALL\r\n";
/// The number of [`SentCommand`]s that a manager keeps.
const SENT_MAX: usize = 1024;

/// A command with which a manager has changed the topology.
#[derive(Debug)]
#[doc(hidden)]
pub struct SentCommand {
    /// Whether the command went to the manager's own node.
    pub is_local: bool,
    /// The words after `CLUSTER`.
    pub words: Vec<String>,
}

/// A manager and its pending I/O.
pub(crate) struct ManagerThread {
    pub(crate) manager: Manager,
    /// The connection of each client that the manager has on its own node.
    local: BTreeMap<ClientId, Id>,
    /// The remaining operations of each save.
    saves: VecDeque<(Id, VecDeque<DiskOperation>)>,
    is_disk_busy: bool,
    /// The manager's fields of `CLUSTER INFO`.
    info: BTreeMap<String, String>,
    pub(crate) sent: VecDeque<SentCommand>,
}

impl ManagerThread {
    pub(super) const fn new(manager: Manager) -> Self {
        Self {
            manager,
            local: BTreeMap::new(),
            saves: VecDeque::new(),
            is_disk_busy: false,
            info: BTreeMap::new(),
            sent: VecDeque::new(),
        }
    }

    pub(crate) fn field(&self, name: &str) -> Option<&str> {
        self.info.get(name).map(String::as_str)
    }

    /// Stores the lines of `CLUSTER INFO`. Returns the autopilot's activity if that has changed.
    fn set_info(&mut self, info: &str) -> Option<String> {
        let old = self.activity();
        let fields = info.lines().filter_map(|line| line.split_once(':'));
        self.info = fields.map(|it| (it.0.into(), it.1.into())).collect();
        self.activity().filter(|new| Some(new) != old.as_ref())
    }

    fn activity(&self) -> Option<String> {
        let detail = self.field("cluster_autopilot_detail")?;
        Some(format!("{}: {detail}", self.field("cluster_autopilot")?))
    }

    fn record_commands(&mut self, link: Id, bytes: &[u8]) {
        let is_local = self.client_of(link).is_some();
        let (mut input, mut decoder) = (BytesMut::from(bytes), Decoder::new(Limits::default()));
        while let Ok(Some(frame)) = decoder.decode(&mut input) {
            let words = frame.as_items().unwrap_or_default().iter();
            let words = words.filter_map(Frame::as_bytes);
            let mut words = words.map(|it| String::from_utf8_lossy(it));
            if words.next().is_some_and(|it| it == "CLUSTER")
                && (words.clone().next()).is_some_and(|it| TOPOLOGY_COMMANDS.contains(&&*it))
            {
                if self.sent.len() == SENT_MAX {
                    self.sent.pop_front();
                }
                let words = words.map(String::from).collect();
                self.sent.push_back(SentCommand { is_local, words });
            }
        }
    }

    /// Handles the answer to a disk operation with [`MANAGER_TICKET`].
    pub(super) fn handle_disk_answer(&mut self, now: Instant, answer: DiskAnswer) {
        self.is_disk_busy = false;
        let result = answer.result.map(drop).map_err(|error| error.to_string());
        let has_ended = |(_, rest): &mut (Id, VecDeque<_>)| rest.is_empty() || result.is_err();
        if let Some((id, _)) = self.saves.pop_front_if(has_ended) {
            self.manager.handle_saved(now, id, result);
        }
    }

    fn save(&mut self, id: Id, to: String, bytes: Bytes) {
        let (file, path) = (FILE, format!("{to}.tmp"));
        let from = path.clone();
        let operations = [
            DiskOperation::Create { file, path },
            DiskOperation::Write { file, bytes },
            DiskOperation::Sync { file },
            DiskOperation::Close { file },
            DiskOperation::Rename { from, to },
        ];
        self.saves.push_back((id, operations.into()));
    }

    fn next_disk_request(&mut self) -> Option<DiskRequest> {
        let (_, rest) = self.saves.front_mut().filter(|_| !self.is_disk_busy)?;
        let (lane, ticket, operation) = (Lane::Load, MANAGER_TICKET, rest.pop_front()?);
        self.is_disk_busy = true;
        Some(DiskRequest {
            lane,
            ticket,
            operation,
        })
    }

    fn client_of(&self, link: Id) -> Option<ClientId> {
        self.local.iter().find(|it| *it.1 == link).map(|it| *it.0)
    }
}

impl Driver<'_, '_> {
    /// Passes the data plane's replies to the manager, and performs the manager's next output.
    /// Returns whether there was anything to do.
    pub(super) fn serve_manager(&mut self) -> bool {
        let (now, data) = (self.world.now, &mut self.process.data);
        let Some(thread) = &mut self.process.manager else {
            return false;
        };
        for (client, link) in &thread.local {
            while let bytes @ [_, ..] = data.output(*client) {
                let len = bytes.len();
                (thread.manager).handle_link(now.instant, *link, LinkInput::Bytes(bytes));
                data.output_written(*client, len);
            }
        }
        if let Some(request) = thread.next_disk_request() {
            (self.disk).submit(now.instant, self.world.disk_delay, request);
        }
        let output = thread.manager.poll_output();
        output.map(|output| self.perform(output)).is_some()
    }

    /// Tells the manager if `client`, which the data plane has closed, is one of its connections.
    pub(super) fn close_manager_client(&mut self, client: ClientId) {
        if let Some(thread) = &mut self.process.manager
            && let Some(link) = thread.local.remove(&client)
        {
            (thread.manager).handle_link(self.world.now.instant, link, LinkInput::Closed);
        }
    }

    fn perform(&mut self, output: Output) {
        let (now, data) = (self.world.now, &mut self.process.data);
        let Some(thread) = &mut self.process.manager else {
            return;
        };
        match output {
            Output::Node(message) => {
                if let FromManager::Info(info) = &message
                    && let Some(activity) = thread.set_info(info)
                {
                    let event = || NodeEvent::Autopilot(self.host, activity);
                    self.world.log.emit(self.world.true_now, event);
                }
                data.handle_manager(now, message);
            }
            Output::Connect { link, peer: None } => {
                (thread.local).extend(data.connect_manager(now).map(|client| (client, link)));
                (thread.manager).handle_link(now.instant, link, LinkInput::Connected);
            }
            Output::Connect {
                link,
                peer: Some(peer),
            } => match (self.world.addresses).resolve_client(&peer.ip().to_string(), peer.port()) {
                // The simulated network cannot connect a host to itself.
                Some((to, _)) if to == self.host => {
                    let info = PeerInfo {
                        addr: format!("{}:50000", peer.ip()),
                        local_addr: peer.to_string(),
                        ..PeerInfo::default()
                    };
                    let client = data.connect(now, info).ok();
                    thread.local.extend(client.map(|client| (client, link)));
                    let input = client.map_or(LinkInput::Closed, |_| LinkInput::Connected);
                    thread.manager.handle_link(now.instant, link, input);
                }
                Some((to, port)) => self.dial(to, port, Transport::Stream, Wire::Manager(link)),
                None => (thread.manager).handle_link(now.instant, link, LinkInput::Closed),
            },
            Output::Write(link, bytes) => {
                thread.record_commands(link, &bytes);
                if bytes.ends_with(DISCARD) {
                    let event = || NodeEvent::Discards(self.host);
                    self.world.log.emit(self.world.true_now, event);
                }
                if let Some(client) = thread.client_of(link) {
                    data.handle_input(now, client, &bytes);
                } else if let Some(conn) = self.process.wires.manager(link) {
                    self.send(conn, bytes);
                }
            }
            Output::Close(link) => match thread.client_of(link) {
                Some(client) => {
                    thread.local.remove(&client);
                    data.handle_closed(now, client);
                }
                None => self.disconnect(self.process.wires.manager(link)),
            },
            Output::LookUp(_, host) if host.ends_with(".unanswered") => {}
            Output::LookUp(id, host) => {
                (thread.manager).handle_lookup(now.instant, id, self.world.look_up(&host));
            }
            Output::Save { id, path, content } => thread.save(id, path, content),
            Output::Log(level, text) => self.write_log(level, &text),
            _ => {}
        }
    }
}
