//! The operator's connections: single commands, and operations of `shoal-lifecycle`.

use core::time::Duration;
use std::collections::BTreeMap;

use shoal_lifecycle::{
    Action, Address, Catalog, Config, ConfigFile, Goal, Operation, Request, Response, Target,
};
use shoal_resp::{Frame, write_command};
use shoal_simnet::HostId;
use shoal_simworld::{CLIENT_PORT, NoFiles, Session, World};
use shoal_slots::Instant;

/// The time after which the operator gives up on a command.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);
/// The time after which a tool gives up on a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The error of a tool that has been [killed](Tool::killed_after).
pub(super) const KILLED: &str = "killed";

/// Returns the target of a valid part of a configuration file.
pub(super) fn target_of(text: &str) -> Target {
    let file = ConfigFile::parse_part(b"file", text.as_bytes(), &mut NoFiles, Catalog::default());
    Target::new(file.expect("the file is valid"))
}

/// Returns the target of a valid file that describes the whole cluster.
#[cfg(test)]
pub(super) fn complete_target_of(text: &str) -> Target {
    let file = ConfigFile::parse(b"file", text.as_bytes(), &mut NoFiles, Catalog::default());
    Target::new(file.expect("the file is valid and complete"))
}

/// Sends commands whose arguments are separated by spaces. Returns `None` if the node is down.
pub(super) fn open_session(world: &mut World, host: HostId, lines: &[String]) -> Option<Session> {
    let words = Vec::from_iter(lines.iter().map(|it| Vec::from_iter(it.split(' '))));
    let commands = Vec::from_iter(words.iter().map(Vec::as_slice));
    Session::open(world, host, &commands)
}

/// A command that awaits its reply.
pub(super) struct Command {
    host: HostId,
    session: Option<Session>,
    deadline: Duration,
}

impl Command {
    pub(super) fn send(world: &mut World, host: HostId, words: &[impl AsRef<[u8]>]) -> Self {
        let words = Vec::from_iter(words.iter().map(AsRef::as_ref));
        let text = String::from_utf8_lossy(&words.join(&b' ')).replace(char::is_control, " ");
        world.note(host, format_args!("> operator sends {text}"));
        let mut request = Vec::new();
        write_command(&mut request, &words);
        Self {
            host,
            session: Session::open(world, host, &[]).inspect(|it| it.send(world, &request)),
            deadline: world.elapsed() + COMMAND_TIMEOUT,
        }
    }

    /// Returns the reply or the error once the command has ended. The connection stays open.
    pub(super) fn poll(&mut self, world: &mut World) -> Option<Result<Frame, String>> {
        let result = match self.session.as_mut().map(|it| (it.poll_reply(world), it)) {
            Some((Some(reply), _)) => match reply.as_error() {
                Some(error) => Err(String::from_utf8_lossy(error).into_owned()),
                None => Ok(reply),
            },
            Some((None, it)) if it.is_open(world) && world.elapsed() < self.deadline => {
                return None;
            }
            _ => Err("no reply".into()),
        };
        let text = result.as_ref().err().map_or("success", String::as_str);
        world.note(self.host, format_args!("> operator receives {text}"));
        Some(result)
    }

    pub(super) fn close(self, world: &mut World) {
        if let Some(session) = self.session {
            session.disconnect(world);
        }
    }
}

/// A lifecycle command that holds the topology lock. Partitions do not affect its connections.
pub(super) struct Tool {
    operation: Operation,
    sessions: BTreeMap<HostId, Session>,
    /// The requests that were sent, and their replies so far.
    requests: Vec<(Request, Response)>,
    /// The time at which the requests time out, or the operation's sleep ends.
    deadline: Instant,
    /// The number of requests that may still change a setting or a mark.
    changes_left: usize,
    /// Whether the tool logs in with the cluster secret, which needs no majority of the voters.
    pub(super) has_secret: bool,
}

impl Tool {
    pub(super) fn new(member: HostId, goal: Goal) -> Self {
        Self::start(member, REQUEST_TIMEOUT, |member, config| {
            Operation::new(member, goal, config)
        })
    }

    /// Creates `shoal apply`, which gives up after `timeout` without progress.
    pub(super) fn applying(member: HostId, target: Target, timeout: Duration) -> Self {
        Self::start(member, timeout, |member, config| {
            Operation::apply(member, target, config)
        })
    }

    /// Makes the tool end with [`KILLED`] just before a further change of a setting or a mark.
    pub(super) const fn killed_after(mut self, changes: usize) -> Self {
        self.changes_left = changes;
        self
    }

    fn start(
        member: HostId,
        timeout: Duration,
        operation: impl FnOnce(Address, Config) -> Operation,
    ) -> Self {
        let mut config = Config::default();
        config.lock = Some("operator".into());
        // The operator repeats a removal that was interrupted.
        config.require_member = false;
        (config.timeout, config.transfer_timeout) = (timeout, timeout);
        Self {
            operation: operation(Address::new(member.to_string(), CLIENT_PORT), config),
            changes_left: usize::MAX,
            has_secret: false,
            sessions: BTreeMap::new(),
            requests: Vec::new(),
            deadline: Instant::ORIGIN,
        }
    }

    /// Advances the operation, and returns its result once it has ended.
    pub(super) fn poll(&mut self, world: &mut World) -> Option<Result<(), String>> {
        loop {
            if !self.requests.is_empty() {
                let responses = self.take_responses(world)?;
                self.operation.handle_responses(responses);
            } else if world.now() < self.deadline {
                return None;
            }
            self.deadline = world.now();
            match self.operation.poll(world.now()) {
                Action::Send(requests) => {
                    self.deadline = world.now() + REQUEST_TIMEOUT;
                    for request in requests {
                        let text = String::from_utf8_lossy(request.bytes());
                        if ["SET\r", "SETUSER", "DRAIN"]
                            .iter()
                            .any(|it| text.contains(it))
                        {
                            let Some(left) = self.changes_left.checked_sub(1) else {
                                return Some(Err(KILLED.into()));
                            };
                            self.changes_left = left;
                        }
                        self.send(world, request);
                    }
                }
                Action::Sleep(until) => self.deadline = until,
                Action::Begin(step) => world.note(HostId(0), format_args!("> tool: {step}")),
                Action::Finished(result) => return Some(result.map_err(|it| it.to_string())),
                _ => {}
            }
        }
    }

    fn send(&mut self, world: &mut World, request: Request) {
        if let Some(host) = HostId::from_ip(&request.address().host) {
            if !self.sessions.get(&host).is_some_and(|it| it.is_open(world)) {
                self.sessions.remove(&host);
                let session = match self.has_secret {
                    true => Session::open_as_node(world, host),
                    false => Session::open(world, host, &[]),
                };
                self.sessions.extend(session.map(|it| (host, it)));
            }
            if let Some(session) = self.sessions.get(&host) {
                session.send(world, request.bytes());
            }
        }
        self.requests.push((request, Ok(Vec::new())));
    }

    /// Returns the responses, once all requests have ended.
    fn take_responses(&mut self, world: &mut World) -> Option<Vec<Response>> {
        for (request, response) in &mut self.requests {
            let host = HostId::from_ip(&request.address().host);
            while let Ok(frames) = response
                && frames.len() < request.command_count()
            {
                let Some(session) = host.and_then(|it| self.sessions.get_mut(&it)) else {
                    *response = Err("connection refused".into());
                    break;
                };
                match session.poll_reply(world) {
                    Some(frame) => frames.push(frame),
                    None if session.is_open(world) && world.now() < self.deadline => return None,
                    None => {
                        let session = host.and_then(|it| self.sessions.remove(&it));
                        session.into_iter().for_each(|it| it.disconnect(world));
                    }
                }
            }
        }
        Some(self.requests.drain(..).map(|it| it.1).collect())
    }

    pub(super) fn close(self, world: &mut World) {
        let sessions = self.sessions.into_values();
        sessions.for_each(|session| session.disconnect(world));
    }
}
