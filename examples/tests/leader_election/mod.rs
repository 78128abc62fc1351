//! Runs three processes of the example `leader_election`, and breaks them.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use shoal_testkit::{Process, free_ports, wait_up_to};
use tempfile::TempDir;

const PATIENCE: Duration = Duration::from_secs(60);

struct Member {
    process: Process,
    output: Receiver<String>,
    lines: Vec<String>,
}

struct Service {
    /// Declared first, so that the processes end before their directory is removed.
    members: Vec<Member>,
    directory: TempDir,
    first_port: u16,
    /// The tokens with which a process has been elected.
    tokens: Vec<u64>,
}

impl Service {
    fn start() -> Self {
        let mut service = Self {
            members: Vec::new(),
            directory: TempDir::new().expect("a directory"),
            first_port: free_ports(3),
            tokens: Vec::new(),
        };
        service.members = (0..3).map(|index| service.spawn(index)).collect();
        service
    }

    fn spawn(&self, index: usize) -> Member {
        let addresses = [0, 1, 2].map(|offset| format!("127.0.0.1:{}", self.first_port + offset));
        let mut command = Command::new(env!("CARGO_BIN_EXE_leader_election"));
        command.arg(self.state_file(index));
        let mut process = Process::piped(command.args([&addresses[index], &addresses.join(",")]));
        Member {
            output: process.lines(),
            process,
            lines: Vec::new(),
        }
    }

    fn state_file(&self, index: usize) -> PathBuf {
        self.directory.path().join(index.to_string())
    }

    fn kill(&mut self, index: usize) {
        let process = &mut self.members[index].process;
        process.kill().expect("a running process");
        process.wait_for_exit();
    }

    fn read_output(&mut self) {
        for member in &mut self.members {
            for line in member.output.try_iter() {
                assert!(!line.contains("founding the group again"));
                if let Some(token) = line.strip_prefix("elected with token ") {
                    let token = token.parse().expect("a number");
                    assert!(!self.tokens.contains(&token), "{token} is used twice");
                    self.tokens.push(token);
                }
                member.lines.push(line);
            }
        }
    }

    fn wait_for_line(&mut self, index: usize, line: &str) {
        wait_up_to(PATIENCE, line, || {
            self.read_output();
            self.members[index].lines.iter().any(|seen| seen == line)
        });
    }

    /// Waits until a process works with the greatest token, which exceeds `old`. Returns both.
    fn wait_for_leader(&mut self, old: u64) -> (usize, u64) {
        wait_up_to(PATIENCE, "a new leader", || {
            self.read_output();
            let token = *self.tokens.iter().max().filter(|token| **token > old)?;
            let line = format!("working with token {token}");
            let works = |member: &Member| member.lines.contains(&line);
            Some((self.members.iter().position(works)?, token))
        })
    }
}

#[test]
fn leader_election_elects_a_leader() {
    let mut service = Service::start();
    let (leader, token) = service.wait_for_leader(0);
    let port = service.first_port + leader as u16;
    let line = format!("127.0.0.1:{port} leads with token {token}");
    service.wait_for_line((leader + 1) % 3, &line);
}

#[test]
#[ignore = "slow"]
fn leader_election_survives_a_crash_a_freeze_and_the_replacement_of_every_process() {
    let mut service = Service::start();
    let (crashed, token) = service.wait_for_leader(0);
    service.kill(crashed);
    let (frozen, token) = service.wait_for_leader(token);
    service.members[crashed] = service.spawn(crashed);

    service.members[frozen].process.signal("STOP");
    let (_, last) = service.wait_for_leader(token);
    service.members[frozen].process.signal("CONT");
    service.wait_for_line(frozen, &format!("lost the leadership with token {token}"));

    for index in 0..3 {
        service.kill(index);
        fs::remove_file(service.state_file(index)).expect("a state file");
        service.members[index] = service.spawn(index);
        service.wait_for_line(index, "became a voter");
    }
    service.wait_for_leader(last);
}
