//! The thread that writes a log, so that a blocked pipe or disk stops no other thread.
//!
//! A thread that logs waits for its line, so that the line normally precedes the effects that it
//! describes, and survives a `kill -9`. The time for such waits is rationed.

use std::collections::VecDeque;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crate::fs::PUBLIC_FILE_MODE;

/// The number of queued bytes from which lines are dropped.
const QUEUED_MAX: usize = 1 << 20;
/// The longest time that successive lines may wait in total.
const PATIENCE_MAX: Duration = Duration::from_millis(250);
/// The patience grows again by the elapsed time divided by this number.
const RECOVERY_DIVISOR: u32 = 20;
/// The longest wait for the remaining lines before an exit.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// A bounded queue of lines, and the thread that writes them. The thread starts with the first line.
#[derive(Debug, Default)]
pub struct LogWriter {
    shared: Arc<Shared>,
}

impl LogWriter {
    /// Appends `text` to the file at `path`, or to standard output. If the queue is full, it gets a
    /// message with the number of dropped lines instead, which `format` turns into a line.
    pub fn write(&self, path: Option<PathBuf>, text: String, format: impl FnOnce(&str) -> String) {
        let mut queue = self.shared.lock();
        if queue.bytes >= QUEUED_MAX {
            return queue.count_dropped(path, format);
        }
        if queue.thread.is_none() {
            let shared = Arc::clone(&self.shared);
            let builder = thread::Builder::new().name("shoal-logger".into());
            let Ok(thread) = builder.spawn(move || shared.run()) else {
                drop(queue);
                return Line { path, text }.write();
            };
            queue.thread = Some(thread);
        }
        queue.dropped = 0;
        queue.is_closing = false;
        queue.push(Line { path, text });
        self.shared.has_work.notify_one();

        let (number, start) = (queue.pushed, Instant::now());
        let patience = queue.patience(start);
        let is_pending = |queue: &mut Queue| queue.written < number;
        let waited = (self.shared.has_written).wait_timeout_while(queue, patience, is_pending);
        let (mut queue, result) = waited.unwrap_or_else(PoisonError::into_inner);
        queue.impatience = (queue.impatience + start.elapsed()).min(PATIENCE_MAX);
        if result.timed_out() {
            queue.overdue = number;
        }
    }

    /// Waits for a limited time until all lines are written and the thread has ended.
    pub fn flush(&self) {
        let mut queue = self.shared.lock();
        queue.is_closing = true;
        self.shared.has_work.notify_one();
        let is_running = |queue: &mut Queue| queue.thread.is_some();
        let waited = (self.shared.has_written).wait_timeout_while(queue, FLUSH_TIMEOUT, is_running);
        let (mut queue, _) = waited.unwrap_or_else(PoisonError::into_inner);
        if let Some(thread) = queue.ended.take() {
            drop(queue);
            let _ = thread.join();
        }
    }
}

impl Drop for LogWriter {
    fn drop(&mut self) {
        self.shared.lock().is_closing = true;
        self.shared.has_work.notify_one();
    }
}

/// Opens the log file for appending, and creates it.
///
/// # Errors
/// Returns the error of the operating system.
pub fn open(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options
        .append(true)
        .create(true)
        .mode(PUBLIC_FILE_MODE)
        .open(path)
}

#[derive(Debug, Default)]
struct Shared {
    queue: Mutex<Queue>,
    has_work: Condvar,
    has_written: Condvar,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn run(&self) {
        let mut queue = self.lock();
        loop {
            if let Some(line) = queue.lines.pop_front() {
                queue.bytes -= line.text.len();
                drop(queue);
                line.write();
                queue = self.lock();
                queue.written += 1;
                self.has_written.notify_all();
            } else if queue.is_closing {
                queue.ended = queue.thread.take();
                return self.has_written.notify_all();
            } else {
                queue = (self.has_work.wait(queue)).unwrap_or_else(PoisonError::into_inner);
            }
        }
    }
}

#[derive(Debug, Default)]
struct Queue {
    lines: VecDeque<Line>,
    bytes: usize,
    /// The number of dropped lines that the last of `lines` reports, or 0 if that is an ordinary one.
    dropped: u64,
    /// The number of lines that were ever queued.
    pushed: u64,
    written: u64,
    /// The number of the last line that was not written in time. No thread waits until it is.
    overdue: u64,
    /// The part of [`PATIENCE_MAX`] that was used up at `measured_at`.
    impatience: Duration,
    measured_at: Option<Instant>,
    thread: Option<JoinHandle<()>>,
    ended: Option<JoinHandle<()>>,
    /// Whether the thread ends once the queue is empty.
    is_closing: bool,
}

impl Queue {
    fn push(&mut self, line: Line) {
        self.bytes += line.text.len();
        self.pushed += 1;
        self.lines.push_back(line);
    }

    fn count_dropped(&mut self, path: Option<PathBuf>, format: impl FnOnce(&str) -> String) {
        if self.dropped > 0
            && let Some(report) = self.lines.pop_back()
        {
            self.bytes -= report.text.len();
            self.pushed -= 1;
        }
        self.dropped += 1;
        let count = self.dropped;
        let text = format(&format!(
            "Dropped {count} log lines, because the log was blocked"
        ));
        self.push(Line { path, text });
    }

    /// Returns the time for which a thread may wait for its line.
    fn patience(&mut self, now: Instant) -> Duration {
        let elapsed = now.duration_since(self.measured_at.replace(now).unwrap_or(now));
        self.impatience = self.impatience.saturating_sub(elapsed / RECOVERY_DIVISOR);
        match self.written < self.overdue {
            true => Duration::ZERO,
            false => PATIENCE_MAX.saturating_sub(self.impatience),
        }
    }
}

#[derive(Debug)]
struct Line {
    path: Option<PathBuf>,
    text: String,
}

impl Line {
    fn write(&self) {
        let bytes = self.text.as_bytes();
        // A log that cannot be written must not stop the node, and the error has nowhere to go.
        let _ = match &self.path {
            None => io::stdout().write_all(bytes),
            Some(path) => open(path).and_then(|mut file| file.write_all(bytes)),
        };
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::process::Command;

    use super::*;

    #[test]
    fn blocked_log_drops_lines_and_reports_their_number() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("log");
        // Opening a FIFO blocks until it has a reader.
        assert!(
            Command::new("mkfifo")
                .arg(&path)
                .status()
                .unwrap()
                .success()
        );
        let (writer, total) = (LogWriter::default(), 3000);
        for number in 0..total {
            let text = format!("{number:01023}\n");
            let negated_count = |report: &str| format!("-{}\n", report.split(' ').nth(1).unwrap());
            writer.write(Some(path.clone()), text, negated_count);
        }
        writer.flush();
        assert!(writer.shared.lock().bytes < QUEUED_MAX + 2048);

        let fifo = OpenOptions::new().read(true).write(true).open(&path);
        let mut lines = BufReader::new(fifo.unwrap()).lines();
        let (mut next, mut dropped) = (0, 0);
        while next < total {
            match lines.next().unwrap().unwrap().parse::<i64>().unwrap() {
                count @ ..0 => (next, dropped) = (next - count, dropped - count),
                number => {
                    assert_eq!(number, next);
                    next += 1;
                }
            }
        }
        assert!(next == total && dropped > 0);
    }
}
