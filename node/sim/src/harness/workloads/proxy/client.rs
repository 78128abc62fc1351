//! The choice of a client's commands.

use core::time::Duration;

use shoal_script::sha1_hex;
use shoal_simworld::{Draw, World};
use shoal_slots::Instant;

use super::history::{History, static_keys};
use super::mirror::Mirror;
use super::request::{
    APPEND, CHANNELS, COUNTER, FORGE, FORGERIES, LISTS, NO_CLUSTER, QUEUE, Request, Storage,
    UNDECLARED, list_key, mark_key,
};
use super::session::Session;
use super::{Rules, SimError, TAGS};
use crate::harness::workloads::{Args, words};
use crate::proxy::ProxyHost;

/// The number of outstanding replies from which a worker sends nothing more.
const OUTSTANDING_MAX: usize = 12;

pub(super) enum Role {
    /// Sends pipelines of all kinds of writes and reads.
    Worker,
    Scanner,
    Subscriber,
    /// Caches the lengths of the lists, and reads only those that are not cached.
    Tracker,
    /// Sends generated commands.
    Mirrored(Box<Mirror>),
}

/// A client without cluster support. It connects again when its connection ends, but repeats no
/// command.
pub(super) struct Client {
    role: Role,
    pub(super) session: Option<Session>,
    /// Whether the next pipeline must wait for all earlier replies.
    must_wait: bool,
    due: Instant,
}

impl Client {
    pub(super) const fn new(role: Role) -> Self {
        Self {
            role,
            session: None,
            must_wait: false,
            due: Instant::ORIGIN,
        }
    }

    pub(super) fn receive(
        &mut self,
        world: &mut World,
        history: &mut History,
    ) -> Result<(), SimError> {
        if let Some(session) = &mut self.session
            && !session.receive(world, history)?
        {
            self.session = None;
        }
        Ok(())
    }

    /// Connects or sends a pipeline, if that is due.
    pub(super) fn send(
        &mut self,
        world: &mut World,
        proxy: &mut ProxyHost,
        history: &mut History,
        draw: &mut Draw,
    ) -> Result<(), SimError> {
        if world.now() < self.due {
            return Ok(());
        }
        // Each read returns a whole list, so a long run would take quadratic time at a fixed rate.
        let think = 80 * (1 + history.acknowledged as u32 / 300);
        self.due = world.now() + Duration::from_millis(draw.below(think).into());
        let is_new = self.session.is_none();
        if is_new {
            self.session = Session::open(proxy, history, world.elapsed());
        } else if matches!(self.role, Role::Worker) && draw.one_in(100) {
            // The commands in flight may or may not execute.
            self.session = None;
        }
        let Some(session) = &mut self.session else {
            return Ok(());
        };
        let limit = if self.must_wait { 0 } else { OUTSTANDING_MAX };
        if !is_new && session.outstanding() > limit {
            return Ok(());
        }
        let mut pipeline = Pipeline {
            session,
            draw,
            rules: history.rules,
            connections: history.connections,
            commands: Vec::new(),
        };
        self.must_wait = true;
        match &mut self.role {
            role if is_new => pipeline.greet(role),
            Role::Worker => self.must_wait = pipeline.work(),
            Role::Scanner => pipeline.scan(),
            Role::Subscriber if pipeline.draw.one_in(4) => pipeline.add(Request::Ping, "PING"),
            Role::Subscriber => {}
            Role::Tracker => pipeline.fill_cache(),
            Role::Mirrored(mirror) => {
                let connection = pipeline.session.number();
                pipeline.commands = mirror.draw(connection, history.rules, pipeline.draw)?;
            }
        }
        let commands = pipeline.commands;
        if !commands.is_empty() {
            session.send(world, history, commands);
        }
        Ok(())
    }
}

/// The commands that a client is about to send.
struct Pipeline<'a> {
    session: &'a mut Session,
    draw: &'a mut Draw,
    rules: Rules,
    /// The number of the newest connection.
    connections: u64,
    commands: Vec<(Request, Args)>,
}

impl Pipeline<'_> {
    /// Adds a command whose words are separated by spaces.
    fn add(&mut self, request: Request, command: &str) {
        self.add_words(request, command.split(' '));
    }

    fn add_words<'w>(&mut self, request: Request, args: impl IntoIterator<Item = &'w str>) {
        self.commands.push((request, words(args)));
    }

    /// Adds the first commands of a connection. Few profiles are drawn, so that links are shared.
    fn greet(&mut self, role: &Role) {
        let is_resp3 = match role {
            Role::Tracker => true,
            // The model replies in RESP2.
            Role::Mirrored(_) => false,
            _ => self.draw.one_in(4),
        };
        match (is_resp3, self.draw.one_in(4)) {
            (true, true) => self.add(Request::Prepare, "HELLO 3 AUTH app secret"),
            (true, false) => self.add(Request::Prepare, "HELLO 3"),
            (false, true) => self.add(Request::Prepare, "AUTH app secret"),
            (false, false) => self.add(Request::Prepare, "PING"),
        }
        let name = format!("CLIENT SETNAME client{}", self.session.number());
        self.add(Request::Prepare, &name);
        if self.rules.db != 0 {
            self.add(Request::Prepare, &format!("SELECT {}", self.rules.db));
        }
        match role {
            Role::Worker => {
                self.add_words(Request::Prepare, ["SCRIPT", "LOAD", APPEND]);
                if self.rules.storage == Storage::Json {
                    let script = Storage::Json.script(APPEND);
                    self.add_words(Request::Prepare, ["SCRIPT", "LOAD", &script]);
                }
            }
            Role::Scanner | Role::Mirrored(_) => {}
            Role::Subscriber => {
                let channel = self.draw.pick(&[0, 1]);
                let name = ["SUBSCRIBE", "SSUBSCRIBE"][channel];
                self.add_words(Request::Subscribe(channel), [name, CHANNELS[channel]]);
            }
            Role::Tracker => {
                let mode = self.draw.pick(&["", "", " BCAST"]);
                self.add(Request::Prepare, &format!("CLIENT TRACKING ON{mode}"));
            }
        }
    }

    /// Adds a worker's commands. Returns whether the next ones depend on their replies.
    fn work(&mut self) -> bool {
        if let Some(value) = self.session.counter.take() {
            self.add(Request::Prepare, "MULTI");
            self.add(Request::Prepare, &self.rules.storage.set_counter(value + 1));
            self.add(Request::Commit(value + 1), "EXEC");
        }
        let favorite = self.draw.below(LISTS as u32) as usize;
        for _ in 0..self.draw.pick(&[1, 2, 3, 6]) {
            let any = self.draw.below(LISTS as u32) as usize;
            let list = self.draw.pick(&[favorite, any]);
            match self.draw.below(8) {
                0..5 => self.append(list),
                5 => {
                    let read = Request::Read(list, self.session.stamp());
                    self.add(read, &self.rules.storage_of(list).read(&list_key(list)));
                }
                _ => self.add_other(),
            }
        }
        let watches = self.draw.one_in(6);
        if watches {
            self.add(Request::Prepare, &format!("WATCH {COUNTER}"));
            self.add(Request::ReadCounter, &self.rules.storage.get_counter());
        }
        watches
    }

    fn append(&mut self, list: usize) {
        let (key, stamp) = (list_key(list), self.session.stamp());
        let storage = self.rules.storage_of(list);
        let (mut entries, value) = (vec![(list, stamp)], storage.element(stamp));
        let [script, forge] = [APPEND, FORGE].map(|it| storage.script(it));
        let append = |entries, forgery| Request::Append {
            entries,
            forgery,
            message: None,
            selects: false,
        };
        match self.draw.below(10) {
            5 if self.rules.is_unsharded => {
                let shebang = ["", NO_CLUSTER][stamp.0 as usize % 2];
                let script = [shebang, UNDECLARED, &script].concat();
                self.add_words(append(entries, None), ["EVAL", &script, "0", &key, &value]);
            }
            0 => self.add_words(append(entries, None), ["EVAL", &script, "1", &key, &value]),
            1 => {
                let sha = sha1_hex(script.as_bytes()).escape_ascii().to_string();
                self.add_words(append(entries, None), ["EVALSHA", &sha, "1", &key, &value]);
            }
            2 => {
                let error = self.draw.pick(&FORGERIES);
                let args = ["EVAL", &forge, "1", &key, &value, error];
                self.add_words(append(entries, Some(error)), args);
            }
            3 | 4 => {
                if self.draw.one_in(2) {
                    entries.push(((list + TAGS.len()) % LISTS, self.session.stamp()));
                }
                if (self.rules.splits || self.rules.is_unsharded) && self.draw.one_in(2) {
                    entries.push(((list + 1) % LISTS, self.session.stamp()));
                }
                self.add(Request::Prepare, "MULTI");
                for (list, stamp) in &entries {
                    let command = self.rules.storage_of(*list).append(*list, *stamp);
                    self.add(Request::Prepare, &command);
                }
                let message = self.draw.one_in(3).then(|| self.session.stamp());
                if let Some(stamp) = message {
                    self.add(
                        Request::Prepare,
                        &format!("PUBLISH {} {}", CHANNELS[0], stamp.0),
                    );
                }
                let selects = stamp.0.is_multiple_of(3);
                if selects {
                    self.add(Request::Prepare, &format!("SELECT {}", self.rules.db));
                }
                self.add(Request::Prepare, "TIME");
                self.add(
                    Request::Append {
                        entries,
                        forgery: None,
                        message,
                        selects,
                    },
                    "EXEC",
                );
            }
            _ => self.add(append(entries, None), &storage.append(list, stamp)),
        }
    }

    fn add_other(&mut self) {
        let stamp = self.session.stamp();
        let own = TAGS.map(|tag| format!("own{}{{{tag}}}", self.session.number()));
        match self.draw.below(38) {
            0..6 => self.add(Request::Push(stamp), &format!("RPUSH {QUEUE} {}", stamp.0)),
            6..12 => {
                let timeout = self.draw.pick(&["0.01", "0.05", "0.4"]);
                let keys = if !self.rules.is_unsharded {
                    &[QUEUE][..]
                } else {
                    &["empty", QUEUE]
                };
                self.add_words(Request::Pop, [&["BLPOP"], keys, &[timeout]].concat());
            }
            12..16 => {
                let pairs = own.map(|key| format!("{key} {}", stamp.0));
                self.add(Request::SetOwn(stamp), &format!("MSET {}", pairs.join(" ")));
            }
            16..20 => self.add(Request::GetOwn, &format!("MGET {}", own.join(" "))),
            // `WAIT` moves a connection to private links, so half of them never send it.
            20..24 if self.session.number().is_multiple_of(2) => self.wait(),
            24 => {
                let commands = ["CLIENT LIST", "CLIENT LIST NOT-FLAGS P", "CLIENT INFO"];
                let command = commands[stamp.0 as usize % commands.len()];
                self.add(Request::ListClients, command);
            }
            25 if self.draw.one_in(2) => {
                let number = self.connections.saturating_sub(self.draw.below(8).into());
                self.add(
                    Request::Kill(number),
                    &format!("CLIENT KILL NAME client{number}"),
                );
            }
            26 => self.append_without_reply(),
            _ => {
                let channel = self.draw.pick(&[0, 1]);
                let name = ["PUBLISH", "SPUBLISH"][channel];
                let command = format!("{name} {} {}", CHANNELS[channel], stamp.0);
                self.add(Request::Publish(channel, stamp), &command);
            }
        }
    }

    /// Adds a write and `WAIT`, with a command between them that may use another link.
    fn wait(&mut self) {
        let key = self.mark();
        match self.draw.below(5) {
            0 => self.add(Request::Prepare, &format!("BLPOP empty-{key} 0.001")),
            1 => {
                for command in [
                    &format!("WATCH {key}"),
                    "MULTI",
                    &format!("SETNX {key} 2"),
                    "EXEC",
                ] {
                    self.add(Request::Prepare, command);
                }
            }
            2 => self.add(Request::Prepare, &format!("DEL missing-{key}")),
            3 => {
                self.add(Request::Wait(2), "WAIT 2 1");
                self.mark();
            }
            _ => {}
        }
        let wanted = self.draw.pick(&[1, 1, 2]);
        let millis = self.draw.pick(&[1, 20, 150]);
        self.add(Request::Wait(wanted), &format!("WAIT {wanted} {millis}"));
    }

    /// Adds a write of a new key, and returns that key.
    fn mark(&mut self) -> String {
        let stamp = self.session.stamp();
        let key = mark_key(stamp);
        self.add(Request::Mark(stamp), &format!("SET {key} 1"));
        key
    }

    fn append_without_reply(&mut self) {
        let (list, stamp) = (self.draw.below(LISTS as u32) as usize, self.session.stamp());
        let (first, last) = self.draw.pick(&[
            ("CLIENT REPLY SKIP", "ECHO OK"),
            ("CLIENT REPLY OFF", "CLIENT REPLY ON"),
        ]);
        self.add(Request::Muted(None), first);
        let append = self.rules.storage_of(list).append(list, stamp);
        self.add(Request::Muted(Some((list, stamp))), &append);
        self.add(Request::Unmuted, last);
    }

    fn scan(&mut self) {
        let keys = Vec::from_iter(static_keys());
        let all = Request::AtLeast(keys.len() as i64);
        match self.draw.below(8) {
            0 => self.add(all, "DBSIZE"),
            1 => self.add(all, &format!("EXISTS {}", keys.join(" "))),
            2 => self.add(Request::Keys, "KEYS static*"),
            _ => {}
        }
        let (cursor, count) = (self.session.cursor, self.draw.pick(&[5, 20, 100]));
        self.add(Request::Scan, &format!("SCAN {cursor} COUNT {count}"));
    }

    fn fill_cache(&mut self) {
        if self.draw.one_in(2) {
            self.add(Request::Ping, "PING");
        }
        for list in 0..LISTS {
            if !self.session.cache.contains_key(&list) && self.draw.one_in(2) {
                let command = self.rules.storage_of(list).length(list);
                self.add(Request::Cache(list), &command);
            }
        }
    }
}
