//! How those who have much to do leave room for others: connections on a thread, and threads on a processor.

use std::cell::Cell;
use std::future::Future;
use std::pin::pin;
use std::task::Context;
use std::time::{Duration, Instant};

use tokio::task::yield_now;

/// Lets the task go on after the system was asked for news of all connections.
///
/// A task that only woke itself would run again before that, dozens of times: all other connections would wait for as long.
pub(crate) fn continue_after_others(cx: &mut Context<'_>) {
    leave_the_processor();
    // One poll is all it takes: it leaves the waker with the runtime.
    let _ = pin!(yield_now()).poll(cx);
}

/// As [`continue_after_others`], for an `async` function.
pub(crate) async fn others_first() {
    leave_the_processor();
    yield_now().await;
}

/// Yields the CPU, unless a recent yield was expensive.
///
/// A local client that was just answered may have been woken on this CPU. Without a yield it would
/// read the reply only after this thread's time slice, several milliseconds later.
fn leave_the_processor() {
    thread_local! {
        static BACKOFF: Cell<YieldBackoff> = const { Cell::new(YieldBackoff { until: None }) };
    }
    let (mut backoff, start) = (BACKOFF.get(), Instant::now());
    if backoff.allows(start) {
        std::thread::yield_now();
        backoff.record(start, Instant::now());
        BACKOFF.set(backoff);
    }
}

/// Limits the CPU time that a thread gives away by yielding.
///
/// Next to a CPU-bound process each yield costs a whole time slice, so yielding after every short
/// step would starve the server.
#[derive(Clone, Copy, Debug, Default)]
struct YieldBackoff {
    until: Option<Instant>,
}

impl YieldBackoff {
    /// A yield that takes longer has run a CPU-bound task, not a client that waited for a reply.
    const CHEAP: Duration = Duration::from_micros(250);
    /// Length of the backoff, as a multiple of the time that the yield took.
    const FACTOR: u32 = 32;
    /// Upper bound of the backoff, for a yield during which the process was stopped.
    const MAX: Duration = Duration::from_secs(1);

    fn allows(self, now: Instant) -> bool {
        self.until.is_none_or(|until| now >= until)
    }

    fn record(&mut self, start: Instant, end: Instant) {
        let cost = end - start;
        if cost > Self::CHEAP {
            self.until = Some(end + (cost * Self::FACTOR).min(Self::MAX));
        }
    }
}

/// How much this thread steps back, of 19.
#[cfg(target_os = "linux")]
const NICENESS: i32 = 10;

/// From now on this thread goes after those that answer clients, where processors are few.
#[cfg(target_os = "linux")]
pub(crate) fn work_in_background() {
    // It goes on without, too.
    let _ = rustix::process::setpriority_process(None, NICENESS);
}

/// Elsewhere niceness is that of the whole process.
#[cfg(not(target_os = "linux"))]
pub(crate) fn work_in_background() {}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::io::Write;
    use std::rc::Rc;
    use std::task::Poll;

    use tokio::io::AsyncReadExt;
    use tokio::net::UnixStream;
    use tokio::runtime::Builder;
    use tokio::task::{LocalSet, spawn_local};

    use super::*;

    /// Runs 10,000 steps of 100 µs in virtual time. Returns the number of yields.
    fn yields_per_second_of_work(cost: Duration) -> u32 {
        let (mut backoff, mut now, mut yields) = (YieldBackoff::default(), Instant::now(), 0);
        for _ in 0..10_000 {
            now += Duration::from_micros(100);
            if backoff.allows(now) {
                backoff.record(now, now + cost);
                now += cost;
                yields += 1;
            }
        }
        yields
    }

    #[test]
    fn cheap_yields_are_never_skipped() {
        assert_eq!(yields_per_second_of_work(Duration::from_micros(30)), 10_000);
    }

    #[test]
    fn yields_to_a_busy_process_cost_under_four_percent() {
        for slice in [700, 3_000, 12_000].map(Duration::from_micros) {
            let lost = slice * yields_per_second_of_work(slice);
            assert!(lost < Duration::from_millis(40), "{lost:?} at {slice:?}");
        }
    }

    #[test]
    fn who_always_has_more_to_say_lets_others_speak() {
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        let rounds = Rc::new(Cell::new(0));
        let talker = rounds.clone();
        let heard = async {
            let (mut sender, receiver) = std::os::unix::net::UnixStream::pair().unwrap();
            receiver.set_nonblocking(true).unwrap();
            let mut receiver = UnixStream::from_std(receiver).unwrap();
            spawn_local(poll_fn::<(), _>(move |cx| {
                talker.set(talker.get() + 1);
                if talker.get() == 3 {
                    sender.write_all(b"!").unwrap();
                }
                continue_after_others(cx);
                Poll::Pending
            }));
            let mut byte = [0];
            receiver.read_exact(&mut byte).await.unwrap();
        };
        runtime.block_on(LocalSet::new().run_until(heard));
        assert!(
            rounds.get() < 10,
            "{} rounds before another task",
            rounds.get()
        );
    }
}
