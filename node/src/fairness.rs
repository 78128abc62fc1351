//! How those who have much to do leave room for others: connections on a thread, and threads on a processor.

use std::future::Future;
use std::pin::pin;
use std::task::Context;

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

/// A client on this machine that was just answered may have been woken on this very processor, and would see the answer only
/// when this thread has used up its time, some milliseconds later.
fn leave_the_processor() {
    std::thread::yield_now();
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
    use std::cell::Cell;
    use std::future::poll_fn;
    use std::io::Write;
    use std::rc::Rc;
    use std::task::Poll;

    use tokio::io::AsyncReadExt;
    use tokio::net::UnixStream;
    use tokio::runtime::Builder;
    use tokio::task::{LocalSet, spawn_local};

    use super::*;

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
