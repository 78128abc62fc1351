//! The state that all threads of one node share, and functions that spawn its threads and tasks.
//!
//! Several nodes can run in one process, so per-node state cannot be global. It lives in a
//! [`Context`] instead. Each thread has a current context, much as it has a current tokio runtime.

use std::any::Any;
use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::Poll;
use std::thread::{self, JoinHandle};

use shoal_platform::audit::AuditLog;
use tokio::runtime::{self, LocalOptions, LocalRuntime};
use tokio::sync::Notify;

use crate::log::{self, Log};
use crate::process::{self, Launch};
use crate::working_dir::WorkingDir;
use crate::{Exit, ProcessControl};

thread_local! {
    static CURRENT: RefCell<Arc<Context>> = RefCell::default();
}

/// The state that the threads of one node share. A thread that belongs to no node has the default
/// context, which logs to standard output.
#[derive(Debug, Default)]
pub(crate) struct Context {
    pub(crate) log: Log,
    /// Set at startup if there is an `audit-log`.
    pub(crate) audit: OnceLock<AuditLog>,
    pub(crate) dir: WorkingDir,
    pub(crate) control: ProcessControl,
    pub(crate) launch: Launch,
    pub(crate) lifetime: Lifetime,
}

/// The threads of a node, and the reason for its exit once there is one.
#[derive(Debug, Default)]
pub(crate) struct Lifetime {
    threads: Mutex<Vec<JoinHandle<()>>>,
    exit: Mutex<Option<Exit>>,
    stopping: Notify,
    /// Whether the start has failed because nodes.conf or a data file is damaged.
    is_damaged: AtomicBool,
}

impl Lifetime {
    /// Requests that the node exit, and records `exit` as the reason.
    ///
    /// The first reason is kept, with one exception: a failure replaces a reason that is not a
    /// failure.
    pub(crate) fn stop(&self, exit: Exit) {
        let mut current = lock(&self.exit);
        if current
            .as_ref()
            .is_none_or(|current| exit.is_failure() && !current.is_failure())
        {
            *current = Some(exit);
        }
        self.stopping.notify_one();
    }

    pub(crate) fn note_damage(&self) {
        self.is_damaged.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_damaged(&self) -> bool {
        self.is_damaged.load(Ordering::Relaxed)
    }

    /// Forgets a failed start. Its threads must have ended.
    pub(crate) fn reset(&self) {
        *lock(&self.exit) = None;
        self.is_damaged.store(false, Ordering::Relaxed);
    }

    pub(crate) fn exit(&self) -> Option<Exit> {
        lock(&self.exit).clone()
    }

    /// Waits for [`Self::stop`]. Only the data thread may call this.
    pub(crate) async fn stopping(&self) -> Exit {
        loop {
            if let Some(exit) = self.exit() {
                return exit;
            }
            self.stopping.notified().await;
        }
    }

    /// Waits for all threads started by [`spawn_thread`]. Each of them exits when the sender of its
    /// work channel is dropped.
    pub(crate) fn join_threads(&self) {
        let threads = std::mem::take(&mut *lock(&self.threads));
        for thread in threads {
            // `join` cannot fail, because `spawn_thread` catches panics inside the thread.
            let _ = thread.join();
        }
    }
}

/// Returns the context of the calling thread.
pub(crate) fn current() -> Arc<Context> {
    CURRENT.with_borrow(Arc::clone)
}

/// Sets the context of the calling thread and returns the previous one.
pub(crate) fn enter(context: Arc<Context>) -> Arc<Context> {
    CURRENT.replace(context)
}

/// Returns whether the current node may change the process-wide settings that `aspect` covers.
pub(crate) fn controls(aspect: ProcessControl) -> bool {
    CURRENT.with_borrow(|context| context.control.contains(aspect))
}

/// Stops the node without saving or sending another reply.
///
/// With [`ProcessControl::EXIT`] this exits the process. Otherwise it unwinds the calling thread.
/// If the caller has locked the data plane or the control plane, unwinding poisons that mutex, so
/// no other task or thread can use the possibly inconsistent state.
pub(crate) fn halt(exit: Exit) -> ! {
    if controls(ProcessControl::EXIT) {
        current().audit.get().inspect(|it| it.close());
        process::exit(&exit);
    }
    current().lifetime.stop(exit);
    unwind()
}

/// Logs a fatal error and [halts](halt).
pub(crate) fn fail(reason: String) -> ! {
    log::warning(&reason);
    halt(Exit::Failed(reason))
}

/// Like [`fail`], but never exits the process, which may yet repair its damaged files.
pub(crate) fn fail_damaged(reason: String) -> ! {
    log::warning(&reason);
    current().lifetime.note_damage();
    current().lifetime.stop(Exit::Failed(reason));
    unwind()
}

/// Logs the reason for a crash and [halts](halt).
pub(crate) fn crash(reason: String) -> ! {
    log::warning(&format!("{reason}. Aborting."));
    halt(Exit::Crashed(reason))
}

/// Ends the calling task by unwinding its stack, without running the panic hook. Used when the node
/// is already stopping.
#[cold]
pub(crate) fn unwind() -> ! {
    resume_unwind(Box::new(Halted))
}

/// The payload with which [`unwind`] unwinds the stack. [`catch`] checks for this type to
/// distinguish a deliberate stop from a real panic.
struct Halted;

/// Runs `work` and returns its result. Returns `None` if `work` panics or calls `halt`, both of
/// which stop the node.
pub(crate) fn catch<T>(work: impl FnOnce() -> T) -> Option<T> {
    let report = |payload: Box<dyn Any + Send>| {
        if !payload.is::<Halted>() {
            let text = current().log.panic_message(&*payload);
            let reason = format!("A thread panicked: {text}");
            log::warning(&reason);
            current().lifetime.stop(Exit::Crashed(reason));
        }
    };
    catch_unwind(AssertUnwindSafe(work)).map_err(report).ok()
}

/// Wraps a task so that a panic in it stops the whole node. By default, tokio would cancel only
/// that task and leave the node running.
pub(crate) fn supervise(task: impl Future<Output = ()>) -> impl Future<Output = ()> {
    let mut task = Box::pin(task);
    poll_fn(move |cx| catch(|| task.as_mut().poll(cx)).unwrap_or(Poll::Ready(())))
}

/// Spawns a task on the calling thread. A panic in the task stops the node.
pub(crate) fn spawn_local(task: impl Future<Output = ()> + 'static) -> tokio::task::JoinHandle<()> {
    tokio::task::spawn_local(supervise(task))
}

/// Spawns a thread of the current node on the CPUs of `cpulist`.
pub(crate) fn spawn_thread(
    name: &str,
    cpulist: Option<String>,
    work: impl FnOnce() + Send + 'static,
) -> io::Result<()> {
    let context = current();
    let inherited = context.clone();
    let thread = thread::Builder::new().name(name.into()).spawn(move || {
        enter(inherited);
        process::pin(cpulist.as_deref());
        catch(work);
    })?;
    let mut threads = lock(&context.lifetime.threads);
    threads.retain(|thread| !thread.is_finished());
    threads.push(thread);
    Ok(())
}

/// Returns the builder of a single-threaded tokio runtime. The threads of its blocking pool inherit
/// the calling thread's node [`Context`].
pub(crate) fn runtime_builder() -> runtime::Builder {
    let context = current();
    let mut builder = runtime::Builder::new_current_thread();
    builder
        .enable_all()
        .on_thread_start(move || drop(enter(context.clone())));
    builder
}

/// Creates a runtime for the calling thread that supports [`spawn_local`]. Unlike a `LocalSet`, it
/// does not pass each wake-up through a second scheduler.
pub(crate) fn runtime() -> io::Result<LocalRuntime> {
    runtime_builder().build_local(LocalOptions::default())
}

/// Shuts down a tokio runtime, and waits for the tasks on its blocking pool.
///
/// Does not wait if the process will exit together with the node ([`ProcessControl::EXIT`]). A DNS
/// lookup on the pool could delay that exit by 30 seconds.
pub(crate) fn shut_down(runtime: LocalRuntime) {
    if controls(ProcessControl::EXIT) {
        runtime.shutdown_background();
    }
}

/// Locks a mutex and ignores poisoning. Use it only for data that stays valid after a panic.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn panic_in_thread_stops_node() {
        spawn_thread("test", None, || panic!("in a thread")).unwrap();
        current().lifetime.join_threads();
        let expected = Exit::Crashed("A thread panicked: in a thread".into());
        assert_eq!(current().lifetime.exit(), Some(expected));
    }

    #[test]
    fn panic_in_task_stops_node() {
        let exit = runtime().unwrap().block_on(async {
            spawn_local(async { panic!("in task {}", std::hint::black_box(1)) });
            current().lifetime.stopping().await
        });
        assert_eq!(exit, Exit::Crashed("A thread panicked: in task 1".into()));
    }
}
