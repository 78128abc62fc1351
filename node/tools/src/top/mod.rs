//! `shoal top`: a cluster in a terminal, as it is right now.

mod board;

use std::io::{IsTerminal, Write, stdout};
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use rustix::termios::tcgetwinsize;
use tokio::signal::ctrl_c;
use tokio::time::{Instant, interval, sleep_until};

use crate::remote::{Address, Login, Watcher};
use crate::terminal::{run, say};
use board::Board;

/// How long nodes have to tell everything. Those that do not answer are silent after two seconds.
const PATIENCE: Duration = Duration::from_secs(10);
/// Commands a second are known when a node was asked twice.
const TWICE: Duration = Duration::from_millis(2200);
/// How often it is drawn.
const REDRAW: Duration = Duration::from_millis(500);

/// Show a cluster: for each shard who is primary, who follows and how far behind, and what happened last. Ctrl-C ends it.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal top", version)]
struct Options {
    /// Some nodes of the cluster; they name the others [default: 127.0.0.1:6379].
    #[arg(value_name = "HOST:PORT")]
    nodes: Vec<Address>,
    /// Print it once, as is done without a terminal.
    #[arg(long)]
    once: bool,
    #[command(flatten)]
    login: Login,
}

/// Shows it until the user ends it.
pub fn main() -> ExitCode {
    run(show(Options::parse_from(std::env::args_os().skip(1))))
}

async fn show(options: Options) -> Result<(), String> {
    let access = options.login.prepare()?;
    let nodes = match options.nodes.is_empty() {
        true => vec![Address::here(6379)],
        false => options.nodes,
    };
    let mut watcher = Watcher::new(access, &nodes);
    watcher.find(Instant::now() + PATIENCE).await?;
    let mut board = Board::default();
    if options.once || !stdout().is_terminal() {
        let end = Instant::now() + TWICE;
        loop {
            tokio::select! {
                message = watcher.next() => board.take(message),
                () = sleep_until(end) => break,
            }
        }
        say(board.text().trim_end());
        return Ok(());
    }
    let screen = Screen::open();
    let mut redraw = interval(REDRAW);
    let ended = ctrl_c();
    tokio::pin!(ended);
    loop {
        tokio::select! {
            message = watcher.next() => board.take(message),
            _ = redraw.tick() => screen.draw(&board.text()),
            _ = &mut ended => return Ok(()),
        }
    }
}

/// The terminal, which looks as before when this ends.
struct Screen;

impl Screen {
    /// Another page, without a cursor.
    fn open() -> Self {
        print("\x1b[?1049h\x1b[?25l");
        Self
    }

    /// Writes over what is there, as far as there is room.
    fn draw(&self, text: &str) {
        let size = tcgetwinsize(stdout()).ok();
        let size = size.filter(|size| size.ws_row > 1 && size.ws_col > 0);
        let (rows, columns) = size.map_or((24, 80), |size| (size.ws_row, size.ws_col));
        let mut page = String::from("\x1b[H");
        for line in text.lines().take(usize::from(rows) - 1) {
            page.extend(line.chars().take(usize::from(columns)));
            page.push_str("\x1b[K\n");
        }
        page.push_str("\x1b[J");
        print(&page);
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        print("\x1b[?25h\x1b[?1049l");
    }
}

fn print(text: &str) {
    // Who has closed the terminal sees nothing.
    let _ = stdout().write_all(text.as_bytes());
    let _ = stdout().flush();
}
