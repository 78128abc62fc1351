//! A script under way, which can stand still.
//!
//! A script runs on a stack of its own. Whenever it wants something of its host, that stack stands still, the host is
//! asked on the caller's, and the script goes on with the answer. So a script that takes long can be left alone in the
//! middle while the server does something else, although neither Lua nor the script know anything of it.
//!
//! A stack, and what a script needs to reach its host, take longer to make than a short script runs. So they stay, and run one
//! script after the other.

use core::cell::RefCell;
use core::fmt;
use core::time::Duration;
use std::rc::{Rc, Weak};

use corosensei::stack::DefaultStack;
use corosensei::{Coroutine, CoroutineResult, Yielder};
use mlua::{Lua, RegistryKey};
use shoal_resp::{Args, ReplyWriter, Version};

use crate::arguments::Request;
use crate::host::{HostCall, LogLevel, Refused, ScriptHost, Tick};
use crate::host_link::{How, Reach};
use crate::invoke::with_host;
use crate::memory::Running;
use crate::raise::with_code;
use crate::run::Outcome;
use crate::thread_bound::ThreadBound;
use crate::vm::Shared;

/// Stack size of a script, in bytes. Only touched pages use memory. In an unoptimized build, the
/// deepest MessagePack nesting that is accepted needs about 10 MiB.
const STACK: usize = 16 * 1024 * 1024;

/// A script from its first instruction to its reply. It gets the function that reaches the host.
pub(crate) type Job = Box<dyn FnOnce(&Rc<RegistryKey>) -> Finished>;

/// What a script wants.
enum Question {
    Call {
        request: Request,
        reply: Vec<u8>,
        how: How,
    },
    Allowed(Request),
    Log(LogLevel, Vec<u8>),
    Tick,
    Clock,
    /// Nothing: it has ended. The next answer is another script.
    Done(Finished),
}

/// What it gets.
enum Answer {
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

/// A script's reply and how it ended.
#[derive(Debug)]
pub struct Finished {
    /// The reply.
    pub reply: Vec<u8>,
    /// How it ended.
    pub outcome: Outcome,
}

/// A script could not start: memory is short, or reloading it on another thread failed.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[error("{0}")]
pub struct StartError(pub String);

impl StartError {
    pub(crate) fn of(message: &[u8]) -> Self {
        Self(String::from_utf8_lossy(message).into_owned())
    }
}

/// What makes a worker useless, if it could not begin.
type Failure = Option<mlua::Error>;
type Body = Coroutine<Answer, Question, Failure, DefaultStack>;

/// A stack on which one script after the other runs.
struct Worker(Body);

impl Worker {
    fn new(lua: Lua, shared: Rc<Shared>) -> std::io::Result<Self> {
        let stack = DefaultStack::new(STACK)?;
        Ok(Self(Coroutine::with_stack(stack, move |yielder, first| {
            let mut host = Remote { yielder };
            let worked = with_host(&lua, &shared, &mut host, |reach| {
                let mut answer = first;
                while let Answer::Run(job) = answer {
                    answer = yielder.suspend(Question::Done(job(reach)));
                }
            });
            worked.err()
        })))
    }

    fn resume(&mut self, answer: Answer) -> CoroutineResult<Question, Failure> {
        // Scripts of other Lua states may have run on this thread in the meantime. A paused script
        // is always inside a function that uses the Lua stack directly.
        let _running = match answer {
            Answer::Run(_) => Running::ours(),
            _ => Running::unguarded(),
        };
        self.0.resume(answer)
    }
}

impl Drop for Worker {
    /// Who waits for another script gets none, and takes down what belongs to Lua.
    fn drop(&mut self) {
        if self.0.started() && !self.0.done() {
            self.resume(Answer::Nothing);
        }
    }
}

/// A worker that has nothing to do.
#[derive(Default)]
pub(crate) struct Workers(RefCell<Option<Worker>>);

impl fmt::Debug for Workers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Workers").finish_non_exhaustive()
    }
}

/// A script that was started.
pub struct Execution {
    worker: Option<Worker>,
    /// What it waits for, if it stands still.
    waiting: Answer,
    /// It has begun, and not ended.
    is_under_way: bool,
    /// What it shares with the Lua state that it runs in.
    shared: Rc<Shared>,
    /// The idle workers of that Lua state.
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
    /// Something that runs when it is resumed.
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
            waiting: Answer::Run(job),
            is_under_way: false,
            shared: Rc::clone(shared),
            workers: Rc::downgrade(workers),
        })
    }

    /// Stops encoding the script's return value once the reply exceeds `limit` bytes.
    ///
    /// A small table can encode to a reply of any size by repeating a string or another table. A
    /// [`Finished::reply`] longer than `limit` may be incomplete and must not be sent.
    pub fn limit_reply(&mut self, limit: usize) {
        self.shared.reply_limit.set(Some(limit));
    }

    /// Goes on until the script ends (then here is its reply), or the host pauses it.
    ///
    /// A Lua state runs one script at a time. A script that is first resumed while another one is
    /// paused in the same state finishes with an error reply.
    pub fn resume(&mut self, host: &mut dyn ScriptHost) -> Option<Finished> {
        if !self.can_run() {
            let busy = mlua::Error::runtime("another script is running");
            return (!self.is_under_way).then(|| Finished::not_begun(Some(busy)));
        }
        let mut answer = core::mem::replace(&mut self.waiting, Answer::Nothing);
        let worker = self.worker.as_mut()?;
        if worker.0.done() {
            return None;
        }
        self.is_under_way = true;
        loop {
            let question = match worker.resume(answer) {
                CoroutineResult::Yield(Question::Done(finished)) => {
                    self.is_under_way = false;
                    return Some(finished);
                }
                CoroutineResult::Yield(question) => question,
                CoroutineResult::Return(failure) => {
                    self.is_under_way = false;
                    return Some(Finished::not_begun(failure));
                }
            };
            answer = match question {
                Question::Tick => match host.tick() {
                    Tick::Pause => {
                        self.waiting = Answer::Tick(Tick::Continue);
                        return None;
                    }
                    tick => Answer::Tick(tick),
                },
                call @ Question::Call { .. } => {
                    let called = answer_with(host, call);
                    if host.waits() {
                        self.waiting = called;
                        return None;
                    }
                    called
                }
                other => answer_with(host, other),
            };
        }
    }

    /// Returns `false` if the top of the Lua stack belongs to another call.
    fn can_run(&self) -> bool {
        self.shared.depth.get() == usize::from(self.is_under_way)
    }

    /// Brings the reply to the command for which the script stands still, in the version that it asked for.
    pub fn answer(&mut self, answer: &[u8]) {
        if let Answer::Called { reply, .. } = &mut self.waiting {
            reply.clear();
            reply.extend_from_slice(answer);
        }
    }

    /// Converts the execution into a handle that can be stored in a type that is `Send`.
    #[must_use]
    pub fn park(self) -> ParkedExecution {
        ParkedExecution(ThreadBound::new(Rc::new(RefCell::new(Some(self)))))
    }

    /// Returns the worker of a finished script to its Lua state, if that still exists.
    pub(crate) fn recycle(mut self) {
        if !self.is_under_way
            && let Some(workers) = self.workers.upgrade()
            && let Some(worker) = self.worker.take_if(|worker| !worker.0.done())
        {
            workers.0.replace(Some(worker));
        }
    }
}

impl Finished {
    /// Returns the error reply of a script that could not start.
    fn not_begun(failure: Failure) -> Self {
        let text = failure.map_or_else(String::new, |error| error.to_string());
        let mut reply = Vec::new();
        ReplyWriter::new(&mut reply, Version::Resp2).error_bytes(&with_code(text.as_bytes()));
        Self {
            reply,
            outcome: Outcome::default(),
        }
    }
}

impl Drop for Execution {
    /// A script that stands still is ended first: its stack holds what belongs to Lua.
    fn drop(&mut self) {
        if self.is_under_way && !self.can_run() {
            // Unwinding would corrupt the library load whose host callback drops this script.
            return core::mem::forget(self.worker.take());
        }
        let Some(worker) = self.worker.as_mut().filter(|_| self.is_under_way) else {
            return;
        };
        const KILL: Tick = Tick::Kill("Script killed");
        let mut answer = Answer::Tick(KILL);
        while let CoroutineResult::Yield(question) = worker.resume(answer) {
            if let Question::Done(_) = question {
                break;
            }
            answer = answer_with(&mut NoHost(KILL), question);
        }
    }
}

fn answer_with(mut host: &mut dyn ScriptHost, question: Question) -> Answer {
    match question {
        Question::Call {
            mut request,
            mut reply,
            how,
        } => {
            let result = Reach::call(&mut host, &mut request, &mut reply, how);
            Answer::Called {
                request,
                reply,
                result,
            }
        }
        Question::Allowed(request) => {
            let allowed = host.is_allowed(request.args());
            Answer::Allowed { request, allowed }
        }
        Question::Log(level, text) => {
            host.log(level, &text);
            Answer::Nothing
        }
        Question::Tick => Answer::Tick(host.tick()),
        Question::Clock => Answer::Clock(host.clock()),
        Question::Done(_) => Answer::Nothing,
    }
}

/// The host, as seen from the stack of the script.
struct Remote<'a> {
    yielder: &'a Yielder<Answer, Question>,
}

impl Reach for Remote<'_> {
    fn call(
        &mut self,
        request: &mut Request,
        reply: &mut Vec<u8>,
        how: How,
    ) -> Result<(), Refused> {
        let answer = self.yielder.suspend(Question::Call {
            request: core::mem::take(request),
            reply: core::mem::take(reply),
            how,
        });
        let Answer::Called {
            request: asked,
            reply: written,
            result,
        } = answer
        else {
            return Err(Refused::new("The server is gone"));
        };
        (*request, *reply) = (asked, written);
        result
    }

    fn log(&mut self, level: LogLevel, text: &[u8]) {
        self.yielder.suspend(Question::Log(level, text.to_vec()));
    }

    fn is_allowed(&mut self, request: &mut Request) -> Option<bool> {
        let question = Question::Allowed(core::mem::take(request));
        let Answer::Allowed {
            request: asked,
            allowed,
        } = self.yielder.suspend(question)
        else {
            return None;
        };
        *request = asked;
        allowed
    }

    fn tick(&mut self) -> Tick {
        match self.yielder.suspend(Question::Tick) {
            Answer::Tick(tick) => tick,
            _ => Tick::Continue,
        }
    }

    fn clock(&mut self) -> Duration {
        match self.yielder.suspend(Question::Clock) {
            Answer::Clock(time) => time,
            _ => Duration::ZERO,
        }
    }
}

/// A host that refuses commands, discards log lines and answers every tick with the given value.
pub(crate) struct NoHost(pub(crate) Tick);

impl ScriptHost for NoHost {
    fn call(&mut self, _: &HostCall<'_>, _: &mut Vec<u8>) -> Result<(), Refused> {
        Err(Refused::new("The server is gone"))
    }

    fn log(&mut self, _: LogLevel, _: &[u8]) {}

    fn is_allowed(&mut self, _: Args<'_>) -> Option<bool> {
        None
    }

    fn tick(&mut self) -> Tick {
        self.0.clone()
    }
}
