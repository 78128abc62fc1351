//! A scripted node's side of a connection.
//!
//! The nodes store no data. They check logins and slots, and run transactions. A command without
//! a fixed reply returns its last argument, so that a reply shows to which request it belongs.

use shoal_resp::{Limits, Progress, ReplyWriter, RequestParser, Version};

use super::cluster::{Cluster, Fault, redirection};

/// The codes of the errors that stop a connection after `CLIENT ORDERED ON`.
const STOPPING: [&str; 8] = [
    "ASK",
    "BUSY",
    "CLUSTERDOWN",
    "CROSSSLOT",
    "LOADING",
    "MOVED",
    "READONLY",
    "TRYAGAIN",
];

/// A queued command, and the fault of its execution.
type Queued = (String, Option<Fault>);

pub(crate) struct Link {
    pub(crate) node: usize,
    pub(crate) input: Vec<u8>,
    parser: RequestParser,
    pub(crate) output: Vec<u8>,
    /// The bytes of a generated string that follow `output`.
    pub(super) to_generate: usize,
    /// Whether the node closes the connection after `output`.
    pub(crate) is_closing: bool,
    /// Whether a blocking command has not been answered.
    pub(crate) is_blocked: bool,
    pub(crate) is_subscribed: bool,
    pub(crate) is_tracking: bool,
    pub(crate) version: Version,
    /// The last request.
    pub(crate) last: String,
    /// The client ID, once the proxy has asked for it.
    id: i64,
    user: Option<String>,
    is_asking: bool,
    is_ordered: bool,
    has_stopped: bool,
    /// The queued commands, and whether one was rejected.
    transaction: Option<(Vec<Queued>, bool)>,
}

impl Link {
    pub(super) fn new(node: usize, cluster: &Cluster) -> Self {
        Self {
            node,
            input: Vec::new(),
            parser: RequestParser::new(Limits::default()),
            output: Vec::new(),
            to_generate: 0,
            is_closing: false,
            is_blocked: false,
            is_subscribed: false,
            is_tracking: false,
            version: Version::Resp2,
            last: String::new(),
            id: 0,
            user: cluster.certificate_user.map(str::to_owned),
            is_asking: false,
            is_ordered: false,
            has_stopped: false,
            transaction: None,
        }
    }

    /// Handles the requests that have arrived. Returns whether there were any.
    pub(crate) fn serve(&mut self, cluster: &mut Cluster) -> bool {
        if cluster.waits.get(&self.id) == Some(&true) {
            self.unblock("*-1\r\n");
        }
        let mut at = 0;
        while !self.is_blocked && self.is_between_replies() {
            let rest = &self.input[at..];
            let Progress::Request { consumed } = self.parser.parse(rest).unwrap() else {
                break;
            };
            let args = self.parser.args(rest).iter().map(String::from_utf8_lossy);
            let mut words = Vec::from_iter(args);
            words[0] = words[0].to_uppercase().into();
            self.handle(cluster, &words.join(" "));
            at += consumed;
        }
        self.input.drain(..at);
        match self.is_blocked {
            true => cluster.waits.insert(self.id, false),
            false => cluster.waits.remove(&self.id),
        };
        at > 0
    }

    fn handle(&mut self, cluster: &mut Cluster, command: &str) {
        cluster.received.push(format!("{}: {command}", self.node));
        command.clone_into(&mut self.last);
        let words = Vec::from_iter(command.split(' '));
        if self.has_stopped && !command.starts_with("CLIENT ORDERED") {
            return self.reply().error("SKIPPED");
        }
        let is_asking = self.is_asking;
        self.is_asking &= self.transaction.is_some() || command == "MULTI";
        let fault = cluster.nodes[self.node].take_fault(command);
        let is_locked = self.user.is_none() && self.password(cluster, "default").is_some();
        let misplaced = key(&words).filter(|key| cluster.owner(key) != self.node && !is_asking);
        match (&fault, misplaced, &mut self.transaction) {
            (Some(Fault::Reject(error)), ..) => return self.reject(command, error),
            _ if is_locked && words[0] != "AUTH" && !command.starts_with("CLIENT ORDERED") => {
                return self.reject(command, "NOAUTH Authentication required.");
            }
            (_, Some(key), _) => {
                return self.reject(command, &redirection("MOVED", key, cluster.owner(key)));
            }
            (.., Some((queue, _))) if command != "EXEC" && !self.has_stopped => {
                queue.push((command.to_owned(), fault));
                return self.output.extend(b"+QUEUED\r\n");
            }
            _ => {}
        }
        self.execute_with_fault(cluster, command, fault);
    }

    fn execute_with_fault(&mut self, cluster: &mut Cluster, command: &str, fault: Option<Fault>) {
        let start = self.output.len();
        self.execute(cluster, command);
        if fault.is_some() {
            self.to_generate = 0;
        }
        let replacement = match fault {
            Some(Fault::Reply(bytes) | Fault::Crash(bytes)) => bytes.to_owned(),
            Some(Fault::Large(len)) => {
                self.to_generate = len;
                format!("${len}\r\n")
            }
            _ => return,
        };
        self.is_closing |= matches!(fault, Some(Fault::Crash(_)));
        self.is_blocked = false;
        self.output.truncate(start);
        self.output.extend(replacement.bytes());
    }

    fn reject(&mut self, command: &str, error: &str) {
        self.has_stopped |= self.is_ordered && STOPPING.iter().any(|it| error.starts_with(it));
        if command == "EXEC" {
            self.transaction = None;
        } else if let Some((_, has_failed)) = &mut self.transaction {
            *has_failed = true;
        }
        self.reply().error(error);
    }

    fn execute(&mut self, cluster: &mut Cluster, command: &str) {
        let words = Vec::from_iter(command.split(' '));
        match words[..] {
            ["CLUSTER", "SHARDS"] => {
                return match &cluster.nodes[self.node].stale_shards {
                    Some(shards) => self.output.extend(shards),
                    None => cluster.write_shards(&mut self.output),
                };
            }
            ["CLUSTER", "MYID"] => {
                let id = format!("{:040}", self.node);
                return self.reply().bulk(id.as_bytes());
            }
            ["CLIENT", "PROXY", "SLOTS"] => {
                let count = cluster.slot_count(self.node);
                return self.reply().integer(count as i64);
            }
            ["CLIENT", "PROXY", "ID"] | ["CLIENT", "ID"] => {
                cluster.last_id += 1;
                self.id = cluster.last_id;
                return self.reply().integer(cluster.last_id);
            }
            ["CLIENT", "PROXY", "UNBLOCK", id] | ["CLIENT", "UNBLOCK", id] => {
                let wait = cluster.waits.get_mut(&id.parse().unwrap());
                let was_blocked = wait.map(|has_ended| *has_ended = true).is_some();
                return self.reply().integer(was_blocked.into());
            }
            ["CLUSTER", "INFO"] => {
                let text = format!(
                    "cluster_unsharded_databases:{}\r\ncluster_sync_replication:{}\r\n{}",
                    cluster.unsharded,
                    u8::from(cluster.is_synchronous),
                    cluster.nodes[self.node].info
                );
                return self.reply().bulk(text.as_bytes());
            }
            ["EXISTS", _] => return self.reply().integer(0),
            ["SCRIPT", "SHOW", _] => return self.reply().error("NOSCRIPT"),
            ["CLIENT", "ORDERED", _] if !cluster.knows_ordered => {
                return self.reply().error("ERR unknown subcommand 'ORDERED'");
            }
            ["CLIENT", "ORDERED", "ON"] => self.is_ordered = true,
            ["CLIENT", "ORDERED", "OFF"] => {
                let has_stopped = self.has_stopped;
                (self.is_ordered, self.has_stopped, self.transaction) = (false, false, None);
                return self.reply().integer(has_stopped.into());
            }
            ["CLIENT", "TRACKING", mode, ..] => self.is_tracking = mode == "ON",
            ["AUTH", password] => return self.log_in(cluster, "default", password),
            ["AUTH", user, password] => return self.log_in(cluster, user, password),
            ["HELLO", ..] => {
                self.version = match words.get(1) {
                    Some(&"2") => Version::Resp2,
                    Some(_) => Version::Resp3,
                    None => self.version,
                };
                self.reply().map(1);
                return self.output.extend(b"+mode\r\n+cluster\r\n");
            }
            ["ASKING"] => self.is_asking = true,
            ["MULTI"] => self.transaction = Some(Default::default()),
            ["EXEC"] => return self.exec(cluster),
            [
                "CLIENT" | "CLUSTER" | "PING" | "READONLY" | "SELECT" | "WATCH",
                ..,
            ] => {}
            _ => return self.execute_on_data(cluster, command, &words),
        }
        self.reply().ok();
    }

    fn execute_on_data(&mut self, cluster: &mut Cluster, command: &str, words: &[&str]) {
        let (node, user) = (self.node, self.user.as_ref());
        cluster.executed.push(match user {
            Some(user) if user != "default" => format!("{node}: {user}: {command}"),
            _ => format!("{node}: {command}"),
        });
        match words[0] {
            "BLPOP" | "XREAD" => self.is_blocked = true,
            "FLUSHALL" | "MSET" | "SET" => self.reply().ok(),
            "DBSIZE" | "DEL" => self.reply().integer(1),
            "WAIT" => self.reply().integer(words[1].parse().unwrap_or(0)),
            "INFO" => {
                let text = format!("# Server\r\nrun_id:{}\r\n", cluster.nodes[node].restarts);
                self.reply().bulk(text.as_bytes());
            }
            // A scan has two steps, whose keys name the node and the cursor.
            "SCAN" => {
                let (mut out, key) = (self.reply(), format!("{node}/{}", words[1]));
                out.array(2);
                out.bulk(if words[1] == "0" { b"1" } else { b"0" });
                out.array(1);
                out.bulk(key.as_bytes());
            }
            "MGET" => {
                self.reply().array(words.len() - 1);
                (words[1..].iter()).for_each(|key| self.reply().bulk(key.as_bytes()));
            }
            name if name.ends_with("SUBSCRIBE") => {
                self.is_subscribed = true;
                for channel in &words[1..] {
                    self.push(&[&name.to_lowercase(), channel, "1"]);
                }
            }
            _ => self.reply().bulk(words[words.len() - 1].as_bytes()),
        }
    }

    fn password(&self, cluster: &Cluster, user: &str) -> Option<&'static str> {
        let is_open = user == "default" && cluster.nodes[self.node].is_open;
        cluster.passwords.get(user).copied().filter(|_| !is_open)
    }

    fn log_in(&mut self, cluster: &Cluster, user: &str, password: &str) {
        let expected = self.password(cluster, user);
        if expected.map_or(user != "default", |it| it != password) {
            return self.reply().error("WRONGPASS");
        }
        self.user = Some(user.to_owned());
        self.reply().ok();
    }

    fn exec(&mut self, cluster: &mut Cluster) {
        self.is_asking = false;
        match self.transaction.take() {
            None => self.reply().error("ERR EXEC without MULTI"),
            Some((_, true)) => self.reply().error("EXECABORT"),
            Some((queue, false)) => {
                self.reply().array(queue.len());
                for (command, fault) in queue {
                    // Nothing can follow a crash or a generated string.
                    if !self.is_between_replies() {
                        self.is_closing = true;
                        self.execute_unanswered(cluster, &command);
                        continue;
                    }
                    self.execute_with_fault(cluster, &command, fault);
                    if core::mem::take(&mut self.is_blocked) {
                        self.reply().null();
                    }
                }
            }
        }
    }

    fn execute_unanswered(&mut self, cluster: &mut Cluster, command: &str) {
        let start = self.output.len();
        self.execute(cluster, command);
        self.output.truncate(start);
    }

    /// Returns whether `output` ends with a whole reply, so that a push can follow.
    pub(crate) const fn is_between_replies(&self) -> bool {
        self.to_generate == 0 && !self.is_closing
    }

    /// Sends a RESP3 push.
    pub(crate) fn push(&mut self, words: &[&str]) {
        let mut out = ReplyWriter::new(&mut self.output, Version::Resp3);
        out.push(words.len());
        words.iter().for_each(|word| out.bulk(word.as_bytes()));
    }

    /// Answers a blocked command with `bytes`.
    pub(crate) fn unblock(&mut self, bytes: &str) {
        if core::mem::take(&mut self.is_blocked) {
            self.output.extend(bytes.bytes());
        }
    }

    fn reply(&mut self) -> ReplyWriter<'_> {
        ReplyWriter::new(&mut self.output, self.version)
    }
}

/// Returns the first key of a command.
fn key<'a>(words: &[&'a str]) -> Option<&'a str> {
    let index = match words[0] {
        "EVAL" | "EVAL_RO" | "EVALSHA" => 3,
        "XREAD" => words.len().checked_sub(2)?,
        "BLPOP" | "DEL" | "GET" | "HGET" | "LPUSH" | "MGET" | "MSET" | "SET" | "SSUBSCRIBE"
        | "WATCH" => 1,
        _ => return None,
    };
    words.get(index).copied()
}
