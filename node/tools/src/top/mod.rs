//! `shoal top`: a live view of a cluster in the terminal.

mod board;

use std::io::{IsTerminal, stdout};
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use rustix::termios::tcgetwinsize;
use tokio::signal::ctrl_c;
use tokio::time::{Instant, interval, sleep_until};

use crate::remote::Seeds;
use crate::terminal::{options, print, print_raw, run};
use board::Board;

/// How long to collect data before printing once. The ops/sec figure is the difference between two
/// `INFO` replies, so each node must be polled twice.
const SAMPLING_TIME: Duration = Duration::from_millis(2200);
const REDRAW_INTERVAL: Duration = Duration::from_millis(500);

/// Show each shard's primary, replicas and replication lag, and the latest cluster events. Press
/// Ctrl-C to exit.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal top", bin_name = "shoal top", version)]
pub(crate) struct Options {
    /// Print once and exit. This is the default if the output is not a terminal.
    #[arg(long)]
    once: bool,
    #[command(flatten)]
    seeds: Seeds,
}

/// Runs `shoal top` with the arguments of the process.
pub fn main() -> ExitCode {
    run(show(options()))
}

async fn show(options: Options) -> Result<(), String> {
    let mut watcher = options.seeds.discover().await?;
    let mut board = Board::default();
    if options.once || !stdout().is_terminal() {
        let end = Instant::now() + SAMPLING_TIME;
        loop {
            tokio::select! {
                message = watcher.next() => board.take(message),
                () = sleep_until(end) => break,
            }
        }
        print(board.text().trim_end());
        return Ok(());
    }
    let screen = Screen::open();
    let mut redraw = interval(REDRAW_INTERVAL);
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

/// A guard that restores the terminal when dropped.
struct Screen;

impl Screen {
    /// Switches to the alternate screen and hides the cursor.
    fn open() -> Self {
        print_raw("\x1b[?1049h\x1b[?25l");
        Self
    }

    /// Overwrites the screen with `text`, clipped to the terminal size.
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
        print_raw(&page);
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        print_raw("\x1b[?25h\x1b[?1049l");
    }
}
