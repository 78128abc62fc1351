//! Pausable script execution.
//!
//! A script runs in a stackful coroutine. The *host* is the server that runs the script; see
//! [`ScriptHost`]. To call the host, the coroutine yields a request. The caller handles the request
//! on its own stack, and then resumes the coroutine. The server can thus pause a
//! slow script and do other work. Neither Lua nor the script can detect the pause.
//!
//! Each coroutine needs a stack, and a Lua function that forwards requests to the host. Creating
//! them takes longer than running a short script, so both are reused for later scripts.

use core::cell::{Cell, RefCell};
use core::fmt;
use std::rc::{Rc, Weak};
use std::sync::Arc;

use corosensei::stack::DefaultStack;
use corosensei::{Coroutine, CoroutineResult};
use mlua::{Lua, RegistryKey};
use shoal_resp::{Args, ReplyWriter, Version};

use crate::engine::host_link::{Exchange, HostLink, Service};
use crate::engine::invoke::with_host;
use crate::engine::memory::Running;
use crate::engine::raise::with_code;
use crate::engine::script_args::ScriptArgs;
use crate::engine::thread_bound::ThreadBound;
use crate::engine::vm::{Shared, Vm};
use crate::host::{HostCall, LogLevel, Refused, ScriptHost, Tick};
use crate::run::{Finished, Outcome, Run, StartError};

/// Size of a script's coroutine stack, in bytes. The stack must be large: an unoptimized build
/// needs about 10 MiB for the most deeply nested MessagePack value that is accepted. Only the pages
/// that are touched use memory.
const STACK: usize = 16 * 1024 * 1024;

/// The input and the result of a run. The buffers of the input are reused between runs.
#[derive(Default)]
pub(crate) struct Job {
    /// The name of the script in error messages.
    pub(crate) name: Vec<u8>,
    pub(crate) args: ScriptArgs,
    /// The RESP version of the client.
    pub(crate) version: Version,
    pub(crate) reply: Vec<u8>,
    pub(crate) outcome: Outcome,
}

/// The data that a coroutine shares with the code that resumes it.
#[derive(Default)]
struct Mailbox {
    /// The function to run next, and its Lua state. An idle coroutine exits if there is none.
    callee: Cell<Option<(Rc<Vm>, Arc<RegistryKey>)>>,
    job: RefCell<Job>,
    exchange: RefCell<Exchange>,
}

/// The error, if any, that prevented a script coroutine from starting.
type Failure = Option<Box<mlua::Error>>;

/// A coroutine that runs scripts one after another.
struct Worker {
    /// Yields the service that its script needs, or `None` when the script has finished.
    coroutine: Coroutine<(), Option<Service>, Failure, DefaultStack>,
    mailbox: Rc<Mailbox>,
    /// The last service that the script has requested. `None` before its start and after its end.
    requested: Option<Service>,
    /// The data shared with the callbacks of the Lua state.
    shared: Rc<Shared>,
    /// The cache to which [`Execution::recycle`] returns this worker.
    workers: Weak<Workers>,
}

impl Worker {
    #[cold]
    fn new(workers: &Rc<Workers>, lua: Lua, shared: Rc<Shared>) -> std::io::Result<Box<Self>> {
        let mailbox = Rc::<Mailbox>::default();
        Ok(Box::new(Self {
            mailbox: Rc::clone(&mailbox),
            requested: None,
            shared: Rc::clone(&shared),
            workers: Rc::downgrade(workers),
            coroutine: Coroutine::with_stack(DefaultStack::new(STACK)?, move |yielder, ()| {
                let host = HostLink {
                    exchange: &mailbox.exchange,
                    serve: &mut |service| yielder.suspend(Some(service)),
                };
                let worked = with_host(&lua, &shared, host, |host_fn| {
                    while let Some((vm, callee)) = mailbox.callee.take() {
                        vm.run_job(host_fn, &callee, &mut mailbox.job.borrow_mut());
                        // An idle coroutine must keep neither alive.
                        drop((callee, vm));
                        yielder.suspend(None);
                    }
                });
                worked.err().map(Box::new)
            }),
        }))
    }

    /// Runs the coroutine until it yields, and updates `requested`. Fails if the coroutine exits.
    // After a stack switch, the CPU would mispredict the return from this function.
    #[inline(always)]
    fn resume(&mut self) -> Result<(), Failure> {
        // Set the allocator's mode, which determines whether an allocation may fail. The mode is
        // thread-local, so a script in another Lua state may have changed it. A paused script needs
        // the `unguarded` mode, in which allocations never fail, because it always resumes in Rust
        // code that cannot handle a Lua error.
        let _running = match self.requested.take() {
            None => Running::callback(),
            Some(_) => Running::unguarded(),
        };
        self.requested = match self.coroutine.resume(()) {
            CoroutineResult::Yield(requested) => requested,
            CoroutineResult::Return(failure) => return Err(failure),
        };
        Ok(())
    }

    /// Returns whether the script may run now. All calls into a Lua state share one Lua stack, so:
    ///
    /// - A new script may start only if no other call is unfinished.
    /// - A paused script may continue only if it is the innermost unfinished call.
    fn can_run(&self) -> bool {
        self.shared.depth.get() == usize::from(self.requested.is_some())
    }
}

impl Drop for Worker {
    /// Kills a paused script and lets the coroutine exit, so that it releases its Lua values.
    fn drop(&mut self) {
        self.mailbox.callee.take();
        while self.coroutine.started() && !self.coroutine.done() {
            if let Some(service) = self.requested {
                let host = &mut NoHost(Tick::Kill("Script killed"));
                self.mailbox.exchange.borrow_mut().serve(service, host);
            }
            let _ = self.resume();
        }
    }
}

/// Holds at most one idle coroutine (a [`Worker`]) for reuse by the next script.
#[derive(Default)]
pub(crate) struct Workers(Cell<Option<Box<Worker>>>);

impl fmt::Debug for Workers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Workers").finish_non_exhaustive()
    }
}

/// A started script or function, which runs during calls to [`Execution::resume`].
pub struct Execution {
    worker: Option<Box<Worker>>,
}

/// A handle to a paused [`Execution`] that, unlike the execution, is `Send`.
///
/// The script stays on the thread that parked it. Dropping the handle kills the script.
#[derive(Debug)]
pub struct ParkedExecution(ThreadBound<RefCell<Option<Execution>>>);

impl ParkedExecution {
    /// Returns the execution, or `None` if another thread parked it.
    #[must_use]
    pub fn unpark(self) -> Option<Execution> {
        self.0.get()?.take()
    }
}

impl fmt::Debug for Execution {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Execution").finish_non_exhaustive()
    }
}

impl Execution {
    /// Creates an execution of `callee`, which does not run until the first `resume`. `name`
    /// identifies it in error messages.
    #[inline]
    pub(crate) fn start(
        vm: Rc<Vm>,
        callee: Arc<RegistryKey>,
        name: &[u8],
        run: &Run<'_>,
    ) -> Result<Self, StartError> {
        let worker = match vm.workers.0.take() {
            Some(worker) => worker,
            None => Worker::new(&vm.workers, vm.lua.clone(), Rc::clone(vm.shared()))
                .map_err(|error| StartError(error.to_string()))?,
        };
        worker.shared.reply_limit.set(None);
        worker.mailbox.callee.set(Some((vm, callee)));
        let mut job = worker.mailbox.job.borrow_mut();
        name.clone_into(&mut job.name);
        job.args.fill(run);
        job.version = run.version;
        drop(job);
        Ok(Self {
            worker: Some(worker),
        })
    }

    /// Gives the script the `cjson` settings and the seed of `math.random` that the earlier scripts
    /// of `user` have left. Call this before the first [`resume`](Self::resume).
    #[inline]
    pub fn set_user(&mut self, user: &[u8]) {
        if let Some(worker) = self.worker.as_ref().filter(|worker| worker.can_run()) {
            worker.shared.user.switch_to(user);
        }
    }

    /// Limits the size of the script's reply. Encoding stops once the reply exceeds `limit` bytes.
    /// A [`Finished::reply`] longer than `limit` may therefore be incomplete, and must not be sent.
    ///
    /// The limit is needed because a small Lua table can produce a reply of any size, by referring
    /// to the same string or table many times.
    #[inline]
    pub fn limit_reply(&mut self, limit: usize) {
        if let Some(worker) = &self.worker {
            worker.shared.reply_limit.set(Some(limit));
        }
    }

    /// Runs the script until it finishes and returns the result, or returns `None` if the host
    /// pauses it.
    ///
    /// A Lua state runs one script at a time. A script that is first resumed while another one is
    /// paused in the same state finishes with an error reply.
    pub fn resume(&mut self, host: &mut dyn ScriptHost) -> Option<Finished> {
        let worker = self.worker.as_mut()?;
        if !worker.can_run() {
            let busy = mlua::Error::runtime("another script is running");
            return (worker.requested.is_none()).then(|| start_failed(Some(busy.into())));
        }
        if worker.coroutine.done() {
            return None;
        }
        loop {
            if let Err(failure) = worker.resume() {
                return Some(start_failed(failure));
            }
            let Some(service) = worker.requested else {
                let mut job = worker.mailbox.job.borrow_mut();
                let (reply, outcome) = (core::mem::take(&mut job.reply), job.outcome);
                return Some(Finished { reply, outcome });
            };
            let mut exchange = worker.mailbox.exchange.borrow_mut();
            exchange.serve(service, host);
            match service {
                Service::Call if host.waits() => return None,
                Service::Tick if exchange.tick == Some(Tick::Pause) => return None,
                _ => {}
            }
        }
    }

    /// Supplies the reply to the command that the paused script is waiting for. The reply must be
    /// encoded in the RESP version given by [`HostCall::version`].
    pub fn answer(&mut self, answer: &[u8]) {
        if let Some(worker) = &self.worker
            && worker.requested == Some(Service::Call)
        {
            answer.clone_into(&mut worker.mailbox.exchange.borrow_mut().text);
        }
    }

    /// Converts the execution into a `Send` handle, so that it can be stored in a `Send` type. The
    /// script itself stays on this thread.
    #[must_use]
    pub fn park(self) -> ParkedExecution {
        ParkedExecution(ThreadBound::new(Rc::new(RefCell::new(Some(self)))))
    }

    /// Keeps the coroutine of a finished script for reuse, unless its Lua state has been dropped.
    pub(crate) fn recycle(mut self) {
        if let Some(worker) = self.worker.take_if(|worker| worker.requested.is_none())
            && worker.mailbox.callee.take().is_none()
            && !worker.coroutine.done()
            && let Some(workers) = worker.workers.upgrade()
        {
            workers.0.set(Some(worker));
        }
    }
}

/// Returns the result of a script whose coroutine could not start.
fn start_failed(failure: Failure) -> Finished {
    let text = failure.map_or_else(String::new, |error| error.to_string());
    let mut reply = Vec::new();
    ReplyWriter::new(&mut reply, Version::Resp2).error_bytes(&with_code(text.as_bytes()));
    Finished {
        reply,
        outcome: Outcome::default(),
    }
}

impl Drop for Execution {
    #[inline]
    fn drop(&mut self) {
        // A function library that is being loaded has its Lua stack frames on top of a paused
        // script's frames. Killing the script then would corrupt the library's frames, so leak the
        // coroutine instead.
        core::mem::forget(
            self.worker
                .take_if(|it| it.requested.is_some() && !it.can_run()),
        );
    }
}

/// A [`ScriptHost`] for running Lua code without a server. It refuses commands, discards log lines
/// and returns the given value from every `tick`.
pub(crate) struct NoHost(pub(crate) Tick);

impl ScriptHost for NoHost {
    fn call(&mut self, _: &HostCall<'_>, _: &mut Vec<u8>) -> Result<(), Refused> {
        Err(Refused::new(
            "The script is no longer connected to the server",
        ))
    }

    fn log(&mut self, _: LogLevel, _: &[u8]) {}

    fn is_allowed(&mut self, _: Args<'_>) -> Option<bool> {
        None
    }

    fn tick(&mut self) -> Tick {
        self.0.clone()
    }
}
