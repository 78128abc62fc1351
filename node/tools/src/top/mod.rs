//! `shoal top`: a cluster in a terminal, as it is right now.

mod board;

use std::io::{IsTerminal, stdout};
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use rustix::termios::tcgetwinsize;
use tokio::signal::ctrl_c;
use tokio::time::{Instant, interval, sleep_until};

use crate::remote::Seeds;
use crate::terminal::{options, raw, run, say};
use board::Board;

/// Commands a second are known when a node was asked twice.
const TWICE: Duration = Duration::from_millis(2200);
/// How often it is drawn.
const REDRAW: Duration = Duration::from_millis(500);

/// Show a cluster: for each shard who is primary, who follows and how far behind, and what happened last. Ctrl-C ends it.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal top", version)]
struct Options {
    /// Print it once, as is done without a terminal.
    #[arg(long)]
    once: bool,
    #[command(flatten)]
    seeds: Seeds,
}

/// Shows it until the user ends it.
pub fn main() -> ExitCode {
    run(show(options()))
}

async fn show(options: Options) -> Result<(), String> {
    let mut watcher = options.seeds.discover().await?;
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
        raw("\x1b[?1049h\x1b[?25l");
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
        raw(&page);
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        raw("\x1b[?25h\x1b[?1049l");
    }
}
