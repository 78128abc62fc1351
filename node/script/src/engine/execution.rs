//! Pausable script execution.
//!
//! A script runs in a stackful coroutine. The *host* is the server that runs the script; see
//! [`ScriptHost`]. To call the host, the coroutine yields a request. The caller handles the request
//! on its own stack, and then resumes the coroutine with the response. The server can thus pause a
//! slow script and do other work. Neither Lua nor the script can detect the pause.
//!
//! Each coroutine needs a stack, and a Lua function that forwards requests to the host. Creating
//! them takes longer than running a short script, so both are reused for later scripts.

use core::cell::RefCell;
use core::fmt;
use core::time::Duration;
use std::rc::{Rc, Weak};

use corosensei::stack::DefaultStack;
use corosensei::{Coroutine, CoroutineResult, Yielder};
use mlua::{Lua, RegistryKey};
use shoal_resp::{Args, ReplyWriter, Version};

use crate::engine::arguments::Request;
use crate::engine::host_link::{CallOptions, HostLink};
use crate::engine::invoke::with_host;
use crate::engine::memory::Running;
use crate::engine::raise::with_code;
use crate::engine::thread_bound::ThreadBound;
use crate::engine::vm::Shared;
use crate::host::{HostCall, LogLevel, Refused, ScriptHost, Tick};
use crate::run::{Finished, Outcome};

/// Size of a script's coroutine stack, in bytes. The stack must be large: an unoptimized build
/// needs about 10 MiB for the most deeply nested MessagePack value that is accepted. Only the pages
/// that are touched use memory.
const STACK: usize = 16 * 1024 * 1024;

/// A closure that runs one script to completion. The closure receives the registry key of the Lua
/// function that implements `redis.call`.
pub(crate) type Job = Box<dyn FnOnce(&Rc<RegistryKey>) -> Finished>;

/// A request that the script's coroutine yields to the host.
enum HostRequest {
    Call {
        request: Request,
        reply: Vec<u8>,
        options: CallOptions,
    },
    Allowed(Request),
    Log(LogLevel, Vec<u8>),
    Tick,
    Clock,
    /// The script has finished, and the coroutine is waiting for the next job.
    Done(Finished),
}

/// The value with which the script's coroutine is resumed.
enum HostResponse {
    Nothing,
    Run(Job),
    Called {
        request: Request,
        reply: Vec<u8>,
        result: Result<(), Refused>,
    },
    Allowed {
        request: Request,
        allowed: Option<bool>,
    },
    Tick(Tick),
    Clock(Duration),
}

/// The error, if any, that prevented a script coroutine from starting.
type Failure = Option<mlua::Error>;
type Body = Coroutine<HostResponse, HostRequest, Failure, DefaultStack>;

/// A coroutine that runs scripts one after another.
struct Worker(Body);

impl Worker {
    fn new(lua: Lua, shared: Rc<Shared>) -> std::io::Result<Self> {
        let stack = DefaultStack::new(STACK)?;
        Ok(Self(Coroutine::with_stack(stack, move |yielder, first| {
            let mut host = HostProxy { yielder };
            let worked = with_host(&lua, &shared, &mut host, |host_fn| {
                let mut answer = first;
                while let HostResponse::Run(job) = answer {
                    answer = yielder.suspend(HostRequest::Done(job(host_fn)));
                }
            });
            worked.err()
        })))
    }

    fn resume(&mut self, answer: HostResponse) -> CoroutineResult<HostRequest, Failure> {
        // Set the allocator's mode, which determines whether an allocation may fail. The mode is
        // thread-local, so a script in another Lua state may have changed it. A paused script needs
        // the `unguarded` mode, in which allocations never fail, because it always resumes in Rust
        // code that cannot handle a Lua error.
        let _running = match answer {
            HostResponse::Run(_) => Running::callback(),
            _ => Running::unguarded(),
        };
        self.0.resume(answer)
    }
}

impl Drop for Worker {
    /// Resumes the idle coroutine without a script to run, so that it exits and releases its Lua
    /// values.
    fn drop(&mut self) {
        if self.0.started() && !self.0.done() {
            self.resume(HostResponse::Nothing);
        }
    }
}

/// Holds at most one idle coroutine (a [`Worker`]) for reuse by the next script.
#[derive(Default)]
pub(crate) struct Workers(RefCell<Option<Worker>>);

impl fmt::Debug for Workers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Workers").finish_non_exhaustive()
    }
}

/// A started script or function, which runs during calls to [`Execution::resume`].
pub struct Execution {
    worker: Option<Worker>,
    /// The value with which to resume the coroutine next.
    pending: HostResponse,
    /// Whether the script has been resumed at least once and has not finished.
    is_running: bool,
    /// The data shared with the callbacks of the script's Lua state.
    shared: Rc<Shared>,
    /// The cache to which `recycle` returns the coroutine after the script has finished.
    workers: Weak<Workers>,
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
    /// Creates an execution of `job`, which does not run until the first `resume`.
    pub(crate) fn start(
        workers: &Rc<Workers>,
        lua: &Lua,
        shared: &Rc<Shared>,
        job: Job,
    ) -> std::io::Result<Self> {
        let worker = match workers.0.take() {
            Some(worker) => worker,
            None => Worker::new(lua.clone(), Rc::clone(shared))?,
        };
        shared.reply_limit.set(None);
        Ok(Self {
            worker: Some(worker),
            pending: HostResponse::Run(job),
            is_running: false,
            shared: Rc::clone(shared),
            workers: Rc::downgrade(workers),
        })
    }

    /// Limits the size of the script's reply. Encoding stops once the reply exceeds `limit` bytes.
    /// A [`Finished::reply`] longer than `limit` may therefore be incomplete, and must not be sent.
    ///
    /// The limit is needed because a small Lua table can produce a reply of any size, by referring
    /// to the same string or table many times.
    pub fn limit_reply(&mut self, limit: usize) {
        self.shared.reply_limit.set(Some(limit));
    }

    /// Runs the script until it finishes and returns the result, or returns `None` if the host
    /// pauses it.
    ///
    /// A Lua state runs one script at a time. A script that is first resumed while another one is
    /// paused in the same state finishes with an error reply.
    pub fn resume(&mut self, host: &mut dyn ScriptHost) -> Option<Finished> {
        if !self.can_run() {
            let busy = mlua::Error::runtime("another script is running");
            return (!self.is_running).then(|| start_failed(Some(busy)));
        }
        let mut answer = core::mem::replace(&mut self.pending, HostResponse::Nothing);
        let worker = self.worker.as_mut()?;
        if worker.0.done() {
            return None;
        }
        self.is_running = true;
        loop {
            let host_request = match worker.resume(answer) {
                CoroutineResult::Yield(HostRequest::Done(finished)) => {
                    self.is_running = false;
                    return Some(finished);
                }
                CoroutineResult::Yield(host_request) => host_request,
                CoroutineResult::Return(failure) => {
                    self.is_running = false;
                    return Some(start_failed(failure));
                }
            };
            answer = match host_request {
                HostRequest::Tick => match host.tick() {
                    Tick::Pause => {
                        self.pending = HostResponse::Tick(Tick::Continue);
                        return None;
                    }
                    tick => HostResponse::Tick(tick),
                },
                call @ HostRequest::Call { .. } => {
                    let called = serve(host, call);
                    if host.waits() {
                        self.pending = called;
                        return None;
                    }
                    called
                }
                other => serve(host, other),
            };
        }
    }

    /// Returns whether this script may run now. All calls into a Lua state share one Lua stack, so:
    ///
    /// - A new script may start only if no other call is unfinished.
    /// - A paused script may continue only if it is the innermost unfinished call.
    fn can_run(&self) -> bool {
        self.shared.depth.get() == usize::from(self.is_running)
    }

    /// Supplies the reply to the command that the paused script is waiting for. The reply must be
    /// encoded in the RESP version given by [`HostCall::version`].
    pub fn answer(&mut self, answer: &[u8]) {
        if let HostResponse::Called { reply, .. } = &mut self.pending {
            reply.clear();
            reply.extend_from_slice(answer);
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
        if !self.is_running
            && let Some(workers) = self.workers.upgrade()
            && let Some(worker) = self.worker.take_if(|worker| !worker.0.done())
        {
            workers.0.replace(Some(worker));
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
    /// Kills a paused script and lets it run to its end, so that the Lua values on its coroutine
    /// stack are released.
    fn drop(&mut self) {
        if self.is_running && !self.can_run() {
            // A function library is being loaded, and its Lua stack frames are on top of this
            // paused script's frames. Killing the script now would corrupt the library's frames, so
            // leak the coroutine instead.
            return core::mem::forget(self.worker.take());
        }
        let Some(worker) = self.worker.as_mut().filter(|_| self.is_running) else {
            return;
        };
        const KILL: Tick = Tick::Kill("Script killed");
        let mut answer = HostResponse::Tick(KILL);
        while let CoroutineResult::Yield(host_request) = worker.resume(answer) {
            if let HostRequest::Done(_) = host_request {
                break;
            }
            answer = serve(&mut NoHost(KILL), host_request);
        }
    }
}

fn serve(mut host: &mut dyn ScriptHost, host_request: HostRequest) -> HostResponse {
    match host_request {
        HostRequest::Call {
            mut request,
            mut reply,
            options,
        } => {
            let result = HostLink::call(&mut host, &mut request, &mut reply, options);
            HostResponse::Called {
                request,
                reply,
                result,
            }
        }
        HostRequest::Allowed(request) => {
            let allowed = host.is_allowed(request.args());
            HostResponse::Allowed { request, allowed }
        }
        HostRequest::Log(level, text) => {
            host.log(level, &text);
            HostResponse::Nothing
        }
        HostRequest::Tick => HostResponse::Tick(host.tick()),
        HostRequest::Clock => HostResponse::Clock(host.clock()),
        HostRequest::Done(_) => HostResponse::Nothing,
    }
}

/// Stands in for the server inside the script's coroutine. Each method yields its request to
/// `Execution::resume`, which calls the real [`ScriptHost`].
struct HostProxy<'a> {
    yielder: &'a Yielder<HostResponse, HostRequest>,
}

impl HostLink for HostProxy<'_> {
    fn call(
        &mut self,
        request: &mut Request,
        reply: &mut Vec<u8>,
        options: CallOptions,
    ) -> Result<(), Refused> {
        let answer = self.yielder.suspend(HostRequest::Call {
            request: core::mem::take(request),
            reply: core::mem::take(reply),
            options,
        });
        let HostResponse::Called {
            request: asked,
            reply: written,
            result,
        } = answer
        else {
            return Err(Refused::new(
                "The script is no longer connected to the server",
            ));
        };
        (*request, *reply) = (asked, written);
        result
    }

    fn log(&mut self, level: LogLevel, text: &[u8]) {
        self.yielder.suspend(HostRequest::Log(level, text.to_vec()));
    }

    fn is_allowed(&mut self, request: &mut Request) -> Option<bool> {
        let host_request = HostRequest::Allowed(core::mem::take(request));
        let HostResponse::Allowed {
            request: asked,
            allowed,
        } = self.yielder.suspend(host_request)
        else {
            return None;
        };
        *request = asked;
        allowed
    }

    fn tick(&mut self) -> Tick {
        match self.yielder.suspend(HostRequest::Tick) {
            HostResponse::Tick(tick) => tick,
            _ => Tick::Continue,
        }
    }

    fn clock(&mut self) -> Duration {
        match self.yielder.suspend(HostRequest::Clock) {
            HostResponse::Clock(time) => time,
            _ => Duration::ZERO,
        }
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
