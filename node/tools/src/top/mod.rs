//! `shoal top`: a live view of a cluster in the terminal.

mod board;
mod history;
mod screen;
mod table;

use std::io::{IsTerminal, stdout};
use std::pin::pin;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use serde_json::json;
use tokio::time::{Instant, interval, sleep_until};

use crate::remote::Seeds;
use crate::terminal::{options, print, run, stop_signal};
use board::Board;
use screen::Screen;

/// How long to collect data before printing once. The ops/sec figure is the difference between two
/// `INFO` replies, so each node must be polled twice.
const SAMPLING_TIME: Duration = Duration::from_millis(2200);
const REDRAW_INTERVAL: Duration = Duration::from_millis(500);

/// Show the load and the replication lag of each node, slot migrations, and the latest events.
/// Press q to exit.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal top", bin_name = "shoal top", version)]
pub(crate) struct Options {
    /// Print once and exit. This is the default if the output is not a terminal.
    #[arg(long)]
    once: bool,
    /// Print once, as one JSON object per line.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    seeds: Seeds,
}

/// Runs `shoal top` with the arguments of the process.
pub fn main() -> ExitCode {
    run(show(options()))
}

async fn show(options: Options) -> Result<(), String> {
    let watcher = options.seeds.discover().await;
    if let (Err(text), true) = (&watcher, options.json) {
        print(&json!({"event": "error", "text": text}).to_string());
    }
    let (mut watcher, mut board) = (watcher?, Board::default());
    if options.once || options.json || !stdout().is_terminal() {
        let end = Instant::now() + SAMPLING_TIME;
        loop {
            tokio::select! {
                message = watcher.next() => board.take(message, watcher.observer()),
                () = sleep_until(end) => break,
            }
        }
        match options.json {
            true => board.json().iter().for_each(|it| print(&it.to_string())),
            false => print(&board.text(usize::MAX, usize::MAX)),
        }
        return Ok(());
    }
    let mut stopped = pin!(stop_signal()?);
    let screen = Screen::open();
    let mut quit = pin!(screen.quit_key());
    let mut redraw = interval(REDRAW_INTERVAL);
    loop {
        tokio::select! {
            message = watcher.next() => board.take(message, watcher.observer()),
            _ = redraw.tick() => screen.draw(|height, width| board.text(height, width)),
            () = &mut stopped => return Ok(()),
            () = &mut quit => return Ok(()),
        }
    }
}
