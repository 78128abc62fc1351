//! The nodes of the model. A command is a line of words, and a key is a word that starts with `{`.
//!
//! Node 0 owns the keys of `{a}`, and has the replicas 2 and 3. Node 1 owns those of `{b}` and
//! `{c}`, and has the replica 4. Node 5 has no slots. The reply to a data command is the position
//! of its execution in [`Cluster::executed`].

use std::collections::BTreeSet;

use shoal_client::{Address, Config, Frame, Slot, Version};

const TAGS: [&str; 3] = ["{a}", "{b}", "{c}"];

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Health {
    Up,
    /// The node accepts bytes, but does not reply.
    Frozen,
    /// The node accepts no bytes.
    Unreachable,
    /// The node refuses connections.
    Down,
}

#[derive(Clone)]
pub struct Cluster {
    pub health: [Health; 6],
    pub primary_of: [Option<usize>; 6],
    /// The owners of the three tags, and of the slot of the client's database.
    pub owners: [usize; 4],
    slots: [Slot; 4],
    pub is_unsharded: bool,
    /// The target of a migration of `{a}`, and the keys that have arrived there.
    pub migration: Option<(usize, BTreeSet<String>)>,
    /// The node that the name of a standalone server resolves to.
    pub standalone: Option<usize>,
    pub has_script: bool,
    /// The result of every script, in place of its position.
    pub script_result: Option<Frame>,
    /// The reply to WAIT.
    pub acknowledgments: i64,
    /// Each executed data command, with its node.
    pub executed: Vec<(String, usize)>,
}

/// The state that a node keeps for one connection.
#[derive(Default)]
pub struct Session {
    pub node: usize,
    pub version: Version,
    is_readonly: bool,
    is_asking: bool,
    queue: Option<Vec<String>>,
    is_aborted: bool,
}

pub fn address(node: usize) -> Address {
    Address::new(format!("host-{}", node % 2), 7000 + node as u16)
}

pub fn slot_of(key: &str) -> Slot {
    Slot::of_key(key.as_bytes())
}

impl Cluster {
    pub fn new(config: &Config) -> Self {
        let [a, b, c] = TAGS.map(slot_of);
        let database = Slot::of_database(config.database as usize).or(Slot::new(32));
        Self {
            health: [Health::Up; 6],
            primary_of: [None, None, Some(0), Some(0), Some(1), None],
            owners: [0, 1, 1, 1],
            slots: [a, b, c, database.unwrap()],
            is_unsharded: false,
            migration: None,
            standalone: config.standalone.then_some(0),
            has_script: false,
            script_result: None,
            acknowledgments: 2,
            executed: Vec::new(),
        }
    }

    pub fn connect(&self, address: &Address) -> Session {
        let node = usize::from(address.port - 7000);
        assert_eq!(*address, self::address(node));
        Session {
            node: self.standalone.unwrap_or(node),
            ..Session::default()
        }
    }

    /// Exchanges the roles of `replica` and its primary.
    pub fn promote(&mut self, replica: usize) {
        let Some(old) = self.primary_of[replica].take() else {
            return;
        };
        self.primary_of[old] = Some(old);
        let references = self.primary_of.iter_mut().flatten().chain(&mut self.owners);
        references
            .filter(|it| **it == old)
            .for_each(|it| *it = replica);
    }

    /// Returns the reply to CLUSTER SLOTS.
    pub fn map(&self) -> Frame {
        let shard = |(slot, owner): (Slot, usize)| {
            let replicas = (0..6).filter(|node| self.primary_of[*node] == Some(owner));
            let nodes = [owner].into_iter().chain(replicas).map(address);
            let nodes = nodes.map(|it| Frame::array([it.host.into(), i64::from(it.port).into()]));
            let range = [i64::from(slot.get()); 2].map(Frame::Integer);
            Frame::array(range.into_iter().chain(nodes))
        };
        Frame::array(self.slots.into_iter().zip(self.owners).map(shard))
    }

    /// Handles a command. With `refusal`, the node sends that reply and does not execute it.
    pub fn handle(
        &mut self,
        session: &mut Session,
        command: &str,
        refusal: Option<Frame>,
    ) -> Frame {
        let refusal = refusal.or_else(|| self.route(session, command));
        let reply = match (command, refusal, session.queue.take()) {
            ("EXEC", Some(refusal), _) => refusal,
            (_, Some(refusal), queue) => {
                (session.is_aborted, session.queue) = (true, queue);
                refusal
            }
            ("EXEC", None, None) => Frame::error("ERR EXEC without MULTI"),
            ("EXEC", None, Some(_)) if session.is_aborted => {
                Frame::error("EXECABORT Transaction discarded because of previous errors.")
            }
            ("EXEC", None, Some(queue)) => {
                let refusal = queue.iter().find_map(|it| self.route(session, it));
                let run = || Frame::array(queue.iter().map(|it| self.execute(session, it)));
                refusal.unwrap_or_else(run)
            }
            (_, None, Some(mut queue)) => {
                queue.push(command.into());
                session.queue = Some(queue);
                "QUEUED".into()
            }
            (_, None, None) => self.execute(session, command),
        };
        session.is_asking = command == "ASKING" || (session.is_asking && session.queue.is_some());
        reply
    }

    /// Returns the error for a command whose keys the node does not serve.
    fn route(&self, session: &Session, command: &str) -> Option<Frame> {
        let keys = Vec::from_iter(command.split(' ').filter(|it| it.starts_with('{')));
        let tag = TAGS
            .iter()
            .position(|tag| keys.iter().any(|it| it.starts_with(tag)))?;
        let (node, is_write) = (session.node, command.starts_with("SET"));
        if self.standalone.is_some() {
            let is_refused = is_write && self.primary_of[node].is_some();
            return is_refused.then(|| Frame::error("READONLY You can't write against a replica."));
        }
        let tag = if self.is_unsharded { 3 } else { tag };
        let redirect = |code, target: usize| {
            let Address { host, port } = address(target);
            let host = if target % 2 == node % 2 { "" } else { &host };
            Some(Frame::error(&format!(
                "{code} {} {host}:{port}",
                self.slots[tag]
            )))
        };
        let owner = self.owners[tag];
        if let Some((target, arrived)) = self.migration.as_ref().filter(|_| tag == 0)
            && (node == owner || (node == *target && session.is_asking))
        {
            return match keys.iter().filter(|it| arrived.contains(**it)).count() {
                0 if node == owner => None,
                count if count < keys.len() => Some(Frame::error(
                    "TRYAGAIN Multiple keys request during rehashing of slot",
                )),
                _ if node == owner => redirect("ASK", *target),
                _ => None,
            };
        }
        let is_copy = session.is_readonly && !is_write && self.primary_of[node] == Some(owner);
        redirect("MOVED", owner).filter(|_| node != owner && !is_copy)
    }

    fn execute(&mut self, session: &mut Session, command: &str) -> Frame {
        let name = command.split(' ').next().unwrap();
        match name {
            "AUTH" | "ASKING" | "PING" | "SELECT" | "UNWATCH" => {}
            "CLIENT" if command == "CLIENT CAPA cluster" => {}
            "READONLY" => session.is_readonly = true,
            "MULTI" => (session.queue, session.is_aborted) = (Some(Vec::new()), false),
            "HELLO" => {
                if command == "HELLO 3" {
                    session.version = Version::Resp3;
                }
                let role = self.primary_of[session.node].map_or("master", |_| "replica");
                let fields = [("mode", "any"), ("role", role)].into_iter();
                return Frame::Map(fields.map(|it| (it.0.into(), it.1.into())).collect());
            }
            "CLUSTER" if command == "CLUSTER SLOTS" => return self.map(),
            "CLUSTER" => return "cluster_state:ok\r\n".into(),
            "WAIT" => return self.acknowledgments.into(),
            "SCRIPT" if command.starts_with("SCRIPT EXISTS") => {
                return Frame::from_iter([i64::from(self.has_script)]);
            }
            "EVALSHA" if !self.has_script => return Frame::error("NOSCRIPT No matching script."),
            _ if name.ends_with("SUBSCRIBE") => return Frame::Push(vec![command.into()].into()),
            _ => {
                let position = Frame::Integer(self.executed.len() as i64);
                self.executed.push((command.into(), session.node));
                self.has_script |= name == "EVAL";
                let result = self
                    .script_result
                    .clone()
                    .filter(|_| name.starts_with("EVAL"));
                return result.unwrap_or(position);
            }
        }
        "OK".into()
    }
}
