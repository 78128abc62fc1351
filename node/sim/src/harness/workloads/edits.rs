//! Edits of the shared settings, and a model of the values that they may leave.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use shoal_rdb::dump_functions;
use shoal_resp::Frame;
use shoal_simnet::HostId;
use shoal_simworld::{Draw, SimError, World};

use super::{Action, Workload, number};
use crate::harness::cluster::{Cluster, TIMEOUT};
use crate::harness::machine::Machine;
use crate::harness::tool::{Command, Tool, target_of};

/// Options that can be shared, and that have no effect on a run.
const OPTIONS: [&str; 2] = ["slowlog-max-len", "acllog-max-len"];

/// Something that an edit changes.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum Subject {
    /// A user, whose value is its only password.
    User(u32),
    /// A library, whose value is the suffix of its only function.
    Library(u32),
    Option(&'static str),
}

/// A number that only one edit writes. `None` if the subject does not exist, or is not shared.
type Value = Option<u32>;

#[derive(Default)]
struct History {
    /// The value of the last edit that was acknowledged, and the time of the reply.
    acknowledged: (Value, Duration),
    /// The values of the edits that are pending or have failed. They may take effect at any time.
    uncertain: BTreeSet<Value>,
    /// The values that an acknowledged edit has replaced.
    replaced: Vec<u32>,
}

impl History {
    fn allows(&self, value: Value) -> bool {
        self.acknowledged.0 == value || self.uncertain.contains(&value)
    }
}

/// A change whose result has not arrived.
struct Edit {
    client: Editor,
    subject: Subject,
    value: Value,
    sent: Duration,
}

enum Editor {
    Command(Box<Command>),
    Apply(Box<Tool>),
}

#[derive(Default)]
pub(crate) struct Edits {
    subjects: BTreeMap<Subject, History>,
    pending: Vec<Edit>,
    last_value: u32,
    /// For each machine, the start time of the last process whose logins were checked.
    checked: BTreeMap<HostId, Duration>,
}

impl Workload for Edits {
    fn act(
        &mut self,
        action: Action,
        cluster: &mut Cluster,
        draw: &mut Draw,
    ) -> Result<bool, SimError> {
        let count = match action {
            Action::EditSettings => 1 + draw.below(3),
            Action::ApplyFile => 1,
            _ => return Ok(false),
        };
        (0..count).for_each(|_| self.begin(cluster, action, draw));
        Ok(true)
    }

    /// Collects the replies, and checks the logins of the nodes that have begun to serve.
    fn watch(&mut self, cluster: &mut Cluster) -> Result<(), SimError> {
        for mut edit in core::mem::take(&mut self.pending) {
            let world = &mut cluster.world;
            let result = match &mut edit.client {
                Editor::Command(command) => command.poll(world).map(|reply| reply.map(drop)),
                Editor::Apply(tool) => tool.poll(world),
            };
            let Some(result) = result else {
                self.pending.push(edit);
                continue;
            };
            match result {
                Ok(()) => self.acknowledge(cluster, &edit)?,
                Err(error) => cluster.note(HostId(0), format_args!("> edit fails: {error}")),
            }
            match edit.client {
                Editor::Command(command) => command.close(&mut cluster.world),
                Editor::Apply(tool) => tool.close(&mut cluster.world),
            }
        }
        for host in Vec::from_iter(cluster.world.running_hosts()) {
            let machine = cluster.machine(host);
            let started = machine.started;
            if machine.lacked_majority.is_none()
                && self.checked.get(&host) != Some(&started)
                && is_served(&mut cluster.world, host, &["PING"])
            {
                self.checked.insert(host, started);
                self.check_logins(cluster, host, started)?;
            }
        }
        Ok(())
    }

    fn verify(&mut self, cluster: &mut Cluster, _: &mut Draw) -> Result<(), SimError> {
        let deadline = cluster.world.now() + TIMEOUT;
        while let Some(problem) = self.find_problem(cluster) {
            ensure!(
                cluster.world.now() < deadline,
                "the shared settings are wrong: {problem}"
            );
            cluster.run_for(Duration::from_millis(250))?;
            self.watch(cluster)?;
        }
        Ok(())
    }
}

impl Edits {
    /// Starts to change a subject at a random member, unless a change of it is pending.
    fn begin(&mut self, cluster: &mut Cluster, action: Action, draw: &mut Draw) {
        let subject = match draw.below(if action == Action::ApplyFile { 4 } else { 6 }) {
            0..3 => Subject::User(draw.below(2)),
            3 => Subject::Option(draw.pick(&OPTIONS)),
            _ => Subject::Library(draw.below(2)),
        };
        let is_free = self.pending.iter().all(|edit| edit.subject != subject);
        let member = cluster.pick(draw, |host| cluster.is_member(host));
        let Some(host) = member.filter(|_| is_free) else {
            return;
        };
        self.last_value += 1;
        let history = self.subjects.entry(subject).or_default();
        let deletes = history.acknowledged.0.is_some() && draw.one_in(4);
        let value = (!deletes).then_some(1000 + self.last_value);
        history.uncertain.insert(value);
        let client = match subject.line(value).filter(|_| action == Action::ApplyFile) {
            Some(line) => {
                let tool = Tool::applying(host, target_of(&line), cluster.setup.node_timeout() * 6);
                Editor::Apply(Box::new(tool.killed_after(draw.pick(&[
                    0,
                    1,
                    usize::MAX,
                    usize::MAX,
                ]))))
            }
            None => {
                let command = Command::send(&mut cluster.world, host, &subject.edit(value));
                Editor::Command(Box::new(command))
            }
        };
        let sent = cluster.world.elapsed();
        self.pending.push(Edit {
            client,
            subject,
            value,
            sent,
        });
    }

    /// Records a success, and checks that every member has the change unless a fault interferes.
    fn acknowledge(&mut self, cluster: &mut Cluster, edit: &Edit) -> Result<(), SimError> {
        let Edit {
            subject,
            value,
            sent,
            ..
        } = *edit;
        let history = self.subjects.entry(subject).or_default();
        history.uncertain.remove(&value);
        history.replaced.extend(history.acknowledged.0);
        history.acknowledged = (value, cluster.world.elapsed());
        // A member is waited for once its links are up again.
        let undisturbed_since = sent.saturating_sub(cluster.setup.node_timeout() * 2);
        let is_undisturbed = |machine: &Machine| machine.is_undisturbed_since(undisturbed_since);
        if value.is_none()
            || !history.uncertain.is_empty()
            || !cluster.machines.iter().all(is_undisturbed)
        {
            return Ok(());
        }
        let members = cluster.hosts_where(|host, machine| {
            machine.emptied < undisturbed_since && cluster.is_member(host)
        });
        for host in members {
            if matches!(subject, Subject::Library(_)) && !cluster.world.owns_slots(host) {
                continue;
            }
            let found = subject.read(&mut cluster.world, host, history);
            // A node withholds replies while it loads, or waits for an fsync or a commit.
            ensure!(
                found == value || !is_served(&mut cluster.world, host, &["FUNCTION", "LIST"]),
                "{subject:?} is acknowledged as {value:?}, and {host} has {found:?}"
            );
        }
        cluster.count("check: every member has an edit");
        Ok(())
    }

    /// Checks that a node has the passwords that were acknowledged before it was `started`.
    fn check_logins(
        &self,
        cluster: &mut Cluster,
        host: HostId,
        started: Duration,
    ) -> Result<(), SimError> {
        for (subject, history) in &self.subjects {
            let (Subject::User(user), (current, at)) = (subject, history.acknowledged) else {
                continue;
            };
            if at > started {
                continue;
            }
            let revoked = history.replaced.iter().map(|it| (*it, false));
            let current = current.filter(|_| history.uncertain.is_empty());
            for (password, is_valid) in revoked.chain(current.map(|it| (it, true))) {
                ensure!(
                    logs_in(&mut cluster.world, host, *user, password) == is_valid,
                    "{host} serves with outdated users: the password {password} of user{user} \
                     should be {}",
                    if is_valid { "valid" } else { "revoked" }
                );
                cluster.count(match is_valid {
                    true => "check: new password after a start",
                    false => "check: revoked password after a start",
                });
            }
        }
        Ok(())
    }

    /// Returns a setting in which the nodes differ, or that has lost an acknowledged edit.
    fn find_problem(&self, cluster: &mut Cluster) -> Option<String> {
        if !self.pending.is_empty() {
            return Some("a reply is missing".into());
        }
        let world = &mut cluster.world;
        // The autopilot may complete a drain meanwhile.
        let stays = |it: &HostId| world.manager_field(*it, "cluster_membership") != Some("out");
        let hosts = Vec::from_iter(world.running_hosts().filter(stays));
        let users = Vec::from_iter(hosts.iter().map(|it| world.inspect(*it, &["ACL", "LIST"])));
        if let Some(index) = users.iter().position(|it| *it != users[0]) {
            let (one, other) = (hosts[0], hosts[index]);
            return Some(format!("{one} and {other} have different users"));
        }
        for (subject, history) in &self.subjects {
            // An option that is not shared may have any value on each node.
            if matches!(subject, Subject::Option(_)) && history.allows(None) {
                continue;
            }
            let values = hosts.iter().map(|it| subject.read(world, *it, history));
            let values = Vec::from_iter(values);
            let is_right = |it: &Value| *it == values[0] && history.allows(*it);
            if !values.iter().all(is_right) {
                let expected = history.acknowledged.0;
                return Some(format!("{subject:?} is {values:?} instead of {expected:?}"));
            }
        }
        None
    }
}

impl Subject {
    /// Returns the line of a configuration file that gives the subject a value, if there is one.
    fn line(self, value: Value) -> Option<String> {
        match self {
            Self::User(user) => Some(format!("user user{user} on >{} +ping\n", value?)),
            Self::Option(name) => Some(format!("{name} {}\n", value?)),
            Self::Library(_) => None,
        }
    }

    /// Returns the command that gives the subject a value.
    fn edit(self, value: Value) -> Vec<Vec<u8>> {
        let mut code = None;
        let text = match (self, value) {
            (Self::User(user), Some(password)) => {
                format!("ACL SETUSER user{user} on resetpass >{password} +ping")
            }
            (Self::User(user), None) => format!("ACL DELUSER user{user}"),
            (Self::Library(library), Some(suffix)) => {
                let source = format!(
                    "#!lua name=library{library}\n\
                     redis.register_function('f{suffix}', function() return 1 end)"
                );
                if suffix % 3 == 0 {
                    let payload = dump_functions::write(10, false, [source.as_bytes()]);
                    let words: [&[u8]; 5] =
                        [b"FUNCTION", b"RESTORE", &payload, b"REPLACE", b"NOTIMEOUT"];
                    return words.map(Vec::from).into();
                }
                code = Some(source.into_bytes());
                "FUNCTION LOAD REPLACE".into()
            }
            (Self::Library(library), None) => format!("FUNCTION DELETE library{library}"),
            (Self::Option(name), Some(value)) if value % 2 == 0 => {
                format!("CONFIG SET CLUSTER {name} {value}")
            }
            (Self::Option(name), Some(value)) => format!("CLUSTER CONFIG-SET {name} {value}"),
            (Self::Option(name), None) => format!("CLUSTER CONFIG-UNSET {name}"),
        };
        text.split(' ').map(Vec::from).chain(code).collect()
    }

    fn read(self, world: &mut World, host: HostId, history: &History) -> Value {
        match self {
            Self::User(user) => {
                let values = history.uncertain.iter().chain([&history.acknowledged.0]);
                let mut passwords = values.flatten().chain(&history.replaced).copied();
                passwords.find(|it| logs_in(world, host, user, *it))
            }
            Self::Library(library) => {
                let name = format!("library{library}");
                let reply = world.inspect(host, &["FUNCTION", "LIST", "LIBRARYNAME", &name])?;
                let functions = reply.as_items()?.first()?.as_items()?.get(5)?.as_items()?;
                let name = functions.first()?.as_items()?.get(1)?.as_bytes()?;
                str::from_utf8(name.strip_prefix(b"f")?).ok()?.parse().ok()
            }
            Self::Option(name) => {
                let reply = world.inspect(host, &["CONFIG", "GET", name])?;
                number(reply.as_items()?.get(1)?)
            }
        }
    }
}

fn logs_in(world: &mut World, host: HostId, user: u32, password: u32) -> bool {
    let (user, password) = (format!("user{user}"), password.to_string());
    is_served(world, host, &["AUTH", &user, &password])
}

/// Returns whether a new client's command succeeds at once.
fn is_served(world: &mut World, host: HostId, words: &[&str]) -> bool {
    let replies = world.send_commands(host, &[words]);
    replies.first().map(Frame::as_error) == Some(None)
}
