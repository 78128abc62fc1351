//! The interactive commands of `shoal local`, read from standard input.

use shoal_config::split_args;

pub(super) const HELP: &str = "  k [port]   kill a node to simulate a crash (default: a primary)
  e [port]   shut down a node gracefully, failing over to a replica first
  p [port]   pause a node, so that it stays alive but does not respond
  c [port]   cut a primary off while a client writes to it, and count the lost writes
  r [port]   restart or resume a node (default: all stopped and paused nodes)
  set, get   write or read a key through the proxy, as in: set user:1 Alice
  Enter      show all nodes
  q          stop all nodes, like Ctrl-C";
/// The commands that need `--autopilot` or `--recommended`.
pub(super) const AUTOPILOT_HELP: &str = "  a [count]  add empty nodes (default: one)
  w [port]   wipe a node: kill it, delete its files, and start it again (default: a primary)
  d [port]   drain a node, so that it leaves the cluster (default: the one with the highest port)";
/// The maximum number of nodes that one command adds. A larger number is probably a port.
const ADDED_MAX: u16 = 100;

/// An interactive command, with the port of the node that it applies to, if given.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum UserCommand {
    Show,
    Help,
    Quit,
    Kill(Option<u16>),
    Shutdown(Option<u16>),
    Pause(Option<u16>),
    Cut(Option<u16>),
    Revive(Option<u16>),
    /// Adds this many nodes.
    Add(u16),
    Wipe(Option<u16>),
    Drain(Option<u16>),
    /// A `SET` or `GET` command, with all its words.
    Request(Vec<Vec<u8>>),
}

impl UserCommand {
    /// Returns whether the command can only help a `set` or `get` that awaits its reply.
    pub(super) const fn may_overtake_request(&self) -> bool {
        matches!(self, Self::Show | Self::Help | Self::Revive(_))
    }

    /// Parses a line of input. Returns `None` if it is not a valid command.
    pub(super) fn parse(line: &str) -> Option<Self> {
        let mut tokens = line.split_whitespace();
        let (first, second) = (tokens.next(), tokens.next());
        if first.is_some_and(|name| matches!(&*name.to_lowercase(), "set" | "get")) {
            return split_args(line.trim().as_bytes()).map(Self::Request);
        }
        let port = second.map(str::parse).transpose().ok()?;
        let command = match (first, port) {
            (None, _) => Self::Show,
            (Some("k" | "kill"), port) => Self::Kill(port),
            (Some("e" | "end"), port) => Self::Shutdown(port),
            (Some("p" | "pause"), port) => Self::Pause(port),
            (Some("c" | "cut"), port) => Self::Cut(port),
            (Some("r" | "revive"), port) => Self::Revive(port),
            (Some("a" | "add"), count @ (None | Some(1..=ADDED_MAX))) => {
                Self::Add(count.unwrap_or(1))
            }
            (Some("w" | "wipe"), port) => Self::Wipe(port),
            (Some("d" | "drain"), port) => Self::Drain(port),
            (Some("q" | "quit" | "exit"), None) => Self::Quit,
            (Some("h" | "help" | "?"), None) => Self::Help,
            _ => return None,
        };
        tokens.next().is_none().then_some(command)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn console_input_parser_accepts_valid_commands_and_rejects_other_lines() {
        let request = |words: [&str; 2]| Some(UserCommand::Request(words.map(Vec::from).into()));
        for (line, command) in [
            ("\n", Some(UserCommand::Show)),
            ("k\n", Some(UserCommand::Kill(None))),
            (" kill 7000 ", Some(UserCommand::Kill(Some(7000)))),
            ("e 7001", Some(UserCommand::Shutdown(Some(7001)))),
            ("p", Some(UserCommand::Pause(None))),
            ("cut 7002", Some(UserCommand::Cut(Some(7002)))),
            ("r 7000", Some(UserCommand::Revive(Some(7000)))),
            ("a", Some(UserCommand::Add(1))),
            ("add 4", Some(UserCommand::Add(4))),
            ("a 7000", None),
            ("w 7001", Some(UserCommand::Wipe(Some(7001)))),
            ("d", Some(UserCommand::Drain(None))),
            ("?", Some(UserCommand::Help)),
            ("q", Some(UserCommand::Quit)),
            ("q 7000", None),
            ("k 70000", None),
            ("k seven", None),
            ("k 7000 7001", None),
            ("GET user:1\n", request(["GET", "user:1"])),
            ("get 'a b'", request(["get", "a b"])),
            ("get 'a", None),
            ("flushall", None),
        ] {
            assert_eq!(UserCommand::parse(line), command, "{line}");
        }
    }
}
