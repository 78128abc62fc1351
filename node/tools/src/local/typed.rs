//! What the person at the terminal types while the cluster runs.

use std::io::{BufRead, IsTerminal, stdin};
use std::os::fd::AsFd;
use std::thread;
use std::time::Duration;

use rustix::process::getpgrp;
use rustix::termios::tcgetpgrp;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

/// How often it is looked whether this process has come to the foreground.
const BACKGROUND: Duration = Duration::from_millis(500);

/// What can be typed, and what it does.
pub(super) const HELP: &str =
    "  k [port]   kill a node, as a crash does (without a port: a primary)
  e [port]   end it as planned: a replica takes over first
  p [port]   pause it: it is there, and does not answer
  r [port]   bring it back (without a port: all that are gone or paused)
  Enter      show all nodes
  q          stop all nodes, like Ctrl-C";

/// What a user wants.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Wish {
    Show,
    Help,
    Quit,
    Kill(Option<u16>),
    End(Option<u16>),
    Pause(Option<u16>),
    Revive(Option<u16>),
}

impl Wish {
    /// What a line means, if anything.
    pub(super) fn parse(line: &str) -> Option<Self> {
        let mut words = line.split_whitespace();
        let (first, second) = (words.next(), words.next());
        let port = second.map(str::parse).transpose().ok()?;
        let wish = match (first, port) {
            (None, _) => Self::Show,
            (Some("k" | "kill"), port) => Self::Kill(port),
            (Some("e" | "end"), port) => Self::End(port),
            (Some("p" | "pause"), port) => Self::Pause(port),
            (Some("r" | "revive"), port) => Self::Revive(port),
            (Some("q" | "quit" | "exit"), None) => Self::Quit,
            (Some("h" | "help" | "?"), None) => Self::Help,
            _ => return None,
        };
        words.next().is_none().then_some(wish)
    }
}

/// The lines, from a thread of their own: nothing can end a read of a terminal. There are no more when the input has ended.
pub(super) fn lines() -> UnboundedReceiver<String> {
    let (sender, receiver) = unbounded_channel();
    // Without the thread there is a cluster all the same.
    let _ = thread::Builder::new().name("typed".into()).spawn(move || {
        loop {
            wait_for_foreground();
            let mut line = String::new();
            let read = stdin().lock().read_line(&mut line);
            if !read.is_ok_and(|len| len > 0) || sender.send(line).is_err() {
                break;
            }
        }
    });
    receiver
}

/// The system stops a program that reads from a terminal in the background (`shoal local &`).
fn wait_for_foreground() {
    let input = stdin();
    while input.is_terminal()
        && tcgetpgrp(input.as_fd()).is_ok_and(|foreground| foreground != getpgrp())
    {
        thread::sleep(BACKGROUND);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_a_wish_or_nothing() {
        for (line, wish) in [
            ("\n", Some(Wish::Show)),
            ("k\n", Some(Wish::Kill(None))),
            (" kill 7000 ", Some(Wish::Kill(Some(7000)))),
            ("e 7001", Some(Wish::End(Some(7001)))),
            ("p", Some(Wish::Pause(None))),
            ("r 7000", Some(Wish::Revive(Some(7000)))),
            ("?", Some(Wish::Help)),
            ("q", Some(Wish::Quit)),
            ("q 7000", None),
            ("k 70000", None),
            ("k seven", None),
            ("k 7000 7001", None),
            ("set user:1 Alice", None),
        ] {
            assert_eq!(Wish::parse(line), wish, "{line}");
        }
    }
}
