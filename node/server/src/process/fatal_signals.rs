//! Crash reports for SIGSEGV, SIGBUS, SIGFPE, SIGILL and SIGABRT.
//!
//! The interrupted thread may hold any lock, including those of the allocator, so the handler
//! neither allocates nor logs. It stores the facts in static variables and waits while another
//! thread writes the report. An alarm ends the process if the report or the unwinder is stuck.
#![allow(unsafe_code)]

use std::ffi::{CStr, c_char, c_int, c_uint, c_void};
use std::mem::{self, MaybeUninit};
use std::ptr;
use std::sync::OnceLock;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicPtr, AtomicU8, AtomicUsize};
use std::thread::{self, Thread};
use std::time::Duration;

use super::crash::{REPORT_END, REPORT_START};
use crate::{context, log};

const SIGNALS: [(c_int, &str); 5] = [
    (libc::SIGSEGV, "SIGSEGV"),
    (libc::SIGBUS, "SIGBUS"),
    (libc::SIGFPE, "SIGFPE"),
    (libc::SIGILL, "SIGILL"),
    (libc::SIGABRT, "SIGABRT"),
];

/// Seconds after which the process ends even though the report is incomplete.
const TIMEOUT_SECS: c_uint = 5;

/// Maximum number of frames in the stack trace.
const FRAMES_MAX: usize = 64;

type Handler = extern "C" fn(c_int, *mut libc::siginfo_t, *mut c_void);

/// The thread that writes the report.
static REPORTER: OnceLock<Thread> = OnceLock::new();
/// The earlier handlers of [`SIGNALS`], with which the Rust runtime detects a stack overflow.
static PREVIOUS: OnceLock<[Option<Handler>; 5]> = OnceLock::new();
/// `crash-log-enabled`.
static FULL_REPORT: AtomicBool = AtomicBool::new(true);

/// The first fatal signal, or 0.
static SIGNAL: AtomicI32 = AtomicI32::new(0);
static CAUSE: OnceLock<Cause> = OnceLock::new();
/// The return addresses of the interrupted thread.
static FRAMES: [AtomicPtr<c_void>; FRAMES_MAX] =
    [const { AtomicPtr::new(ptr::null_mut()) }; FRAMES_MAX];
static FRAME_COUNT: AtomicUsize = AtomicUsize::new(0);
static STAGE: AtomicU8 = AtomicU8::new(0);

/// The steps of a report, which the handler and the reporter complete in turn. The cause is logged
/// before the stack is unwound, because unwinding a damaged stack can fault.
#[derive(Clone, Copy)]
enum Stage {
    CauseStored = 1,
    CauseLogged,
    FramesStored,
    FramesLogged,
}

impl Stage {
    fn complete(self) {
        STAGE.store(self as u8, SeqCst);
        if let Some(reporter) = REPORTER.get() {
            reporter.unpark();
        }
    }

    fn is_complete(self) -> bool {
        STAGE.load(SeqCst) >= self as u8
    }

    /// Waits for the step in a way that is safe in a signal handler.
    fn poll(self) {
        while !self.is_complete() {
            thread::sleep(Duration::from_millis(1));
        }
    }
}

#[derive(Clone, Copy)]
struct Cause {
    /// The `pthread_t` of the interrupted thread.
    thread: usize,
    origin: Origin,
}

#[derive(Clone, Copy)]
enum Origin {
    /// The kernel raised the signal for a fault at this address.
    Fault(usize),
    /// The process with this ID sent the signal.
    Sender(libc::pid_t),
}

/// Installs the handlers and starts the thread that reports to the log of the current node. Only
/// the first call has an effect.
pub(super) fn install() {
    if REPORTER.get().is_some() {
        return;
    }
    let node = context::current();
    let reporter = thread::Builder::new().name("shoal-crash".into());
    let spawned = reporter.spawn(move || {
        context::enter(node);
        report();
    });
    let Ok(reporter) = spawned else {
        return log::warning("Cannot start a thread: fatal signals will not be logged");
    };
    REPORTER.get_or_init(|| reporter.thread().clone());
    // The first stack trace loads the unwinder, which is not safe in a signal handler.
    store_frames();
    let handler = on_signal as Handler as libc::sighandler_t;
    PREVIOUS.get_or_init(|| SIGNALS.map(|(signal, _)| set_handler(signal, handler)));
}

/// Applies `crash-log-enabled`.
pub(super) fn set_full_report(enabled: bool) {
    FULL_REPORT.store(enabled, SeqCst);
}

/// Lets the next `abort` end the process without another report.
pub(super) fn expect_abort() {
    if PREVIOUS.get().is_some() {
        set_handler(libc::SIGABRT, libc::SIG_DFL);
    }
}

/// Sets the action for `signal` to `SIG_DFL` or a [`Handler`]. Returns the previous handler, if it
/// has the same signature.
fn set_handler(signal: c_int, handler: libc::sighandler_t) -> Option<Handler> {
    // SAFETY: all zeros is a valid `sigaction`, and the callers pass only `SIG_DFL` or a `Handler`.
    // With `SA_SIGINFO`, any value but `SIG_DFL` and `SIG_IGN` is the address of a `Handler`.
    unsafe {
        let (mut new, mut old): (libc::sigaction, libc::sigaction) = mem::zeroed();
        new.sa_sigaction = handler;
        // After a stack overflow, only the alternate stack of the Rust runtime has room.
        new.sa_flags = libc::SA_SIGINFO | libc::SA_ONSTACK;
        libc::sigemptyset(&raw mut new.sa_mask);
        libc::sigaction(signal, &raw const new, &raw mut old);
        let is_handler = old.sa_flags & libc::SA_SIGINFO != 0
            && ![libc::SIG_DFL, libc::SIG_IGN].contains(&old.sa_sigaction);
        is_handler.then(|| mem::transmute::<libc::sighandler_t, Handler>(old.sa_sigaction))
    }
}

fn unblock(signal: c_int) {
    let mut set = MaybeUninit::uninit();
    // SAFETY: `sigemptyset` initializes the set.
    unsafe {
        libc::sigemptyset(set.as_mut_ptr());
        libc::sigaddset(set.as_mut_ptr(), signal);
        libc::pthread_sigmask(libc::SIG_UNBLOCK, set.as_ptr(), ptr::null_mut());
    }
}

extern "C" fn on_signal(signal: c_int, info: *mut libc::siginfo_t, machine: *mut c_void) {
    if SIGNAL.compare_exchange(0, signal, SeqCst, SeqCst).is_err() {
        // Only the first signal is reported.
        Stage::FramesLogged.poll();
        terminate();
    }
    set_handler(libc::SIGALRM, on_alarm as Handler as libc::sighandler_t);
    unblock(libc::SIGALRM);
    // SAFETY: the kernel passes a valid `info`, whose code selects the field that is read. The
    // other two calls have no preconditions.
    let cause = unsafe {
        libc::alarm(TIMEOUT_SECS);
        Cause {
            thread: libc::pthread_self() as usize,
            // Codes for a sender are at most 0 on Linux, and 0 or above 0x10000 on macOS.
            origin: match (*info).si_code {
                1..0x10000 => Origin::Fault((*info).si_addr().addr()),
                _ => Origin::Sender((*info).si_pid()),
            },
        }
    };
    // No other thread sets `CAUSE`, so this cannot block.
    CAUSE.get_or_init(|| cause);
    Stage::CauseStored.complete();
    Stage::CauseLogged.poll();
    if FULL_REPORT.load(SeqCst) {
        store_frames();
    }
    Stage::FramesStored.complete();
    Stage::FramesLogged.poll();
    let index = SIGNALS.iter().position(|(number, _)| *number == signal);
    if let Origin::Fault(_) = cause.origin
        && let Some(previous) = index.and_then(|index| *PREVIOUS.get()?.get(index)?)
    {
        // For a stack overflow, the runtime's handler writes to standard error and aborts.
        expect_abort();
        previous(signal, info, machine);
    }
    terminate();
}

extern "C" fn on_alarm(_: c_int, _: *mut libc::siginfo_t, _: *mut c_void) {
    terminate();
}

/// Ends the process with the default action of the first fatal signal, which may dump core.
fn terminate() -> ! {
    let signal = SIGNAL.load(SeqCst);
    set_handler(signal, libc::SIG_DFL);
    unblock(signal);
    // SAFETY: both calls have no preconditions.
    unsafe {
        libc::raise(signal);
        // The kernel discards the signal if this is the first process of a container.
        libc::_exit(128 + signal)
    }
}

/// Stores the calling thread's stack trace in [`FRAMES`], if the C library can produce one.
fn store_frames() {
    #[cfg(any(all(target_os = "linux", target_env = "gnu"), target_os = "macos"))]
    {
        // SAFETY: an `AtomicPtr` has the layout of a pointer and allows writes through a shared
        // reference. The reporter reads the array only after `Stage::FramesStored`.
        let count =
            unsafe { libc::backtrace(FRAMES.as_ptr().cast_mut().cast(), FRAMES_MAX as c_int) };
        FRAME_COUNT.store(usize::try_from(count).unwrap_or(0), SeqCst);
    }
}

/// Waits for a fatal signal, and writes its report.
fn report() {
    let wait_for = |stage: Stage| {
        while !stage.is_complete() {
            thread::park();
        }
    };
    wait_for(Stage::CauseStored);
    let is_full = FULL_REPORT.load(SeqCst);
    if is_full {
        log::warning(REPORT_START);
    }
    if let Some(cause) = CAUSE.get() {
        log::warning(&describe(SIGNAL.load(SeqCst), *cause));
    }
    log::flush();
    Stage::CauseLogged.complete();
    wait_for(Stage::FramesStored);
    if is_full {
        for (index, frame) in FRAMES.iter().take(FRAME_COUNT.load(SeqCst)).enumerate() {
            log::warning(&format!("{index:4}: {}", locate(frame.load(SeqCst))));
        }
        log::warning(REPORT_END);
    }
    log::flush();
    Stage::FramesLogged.complete();
}

fn describe(signal: c_int, cause: Cause) -> String {
    let name = SIGNALS.iter().find(|(number, _)| *number == signal);
    let name = name.map_or("", |(_, name)| name);
    let mut buffer = [0_u8; 64];
    // SAFETY: the thread exists, because it waits in the handler. The length is that of the buffer.
    unsafe {
        let start = buffer.as_mut_ptr().cast::<c_char>();
        libc::pthread_getname_np(cause.thread as libc::pthread_t, start, buffer.len());
    }
    let thread = CStr::from_bytes_until_nul(&buffer).unwrap_or_default();
    let thread = thread.to_string_lossy();
    let origin = match cause.origin {
        Origin::Fault(address) => format!("fault at address {address:#x}"),
        Origin::Sender(pid) => format!("sent by process {pid}"),
    };
    let version = env!("CARGO_PKG_VERSION");
    format!("Shoal {version} crashed by signal: {signal} ({name}) in thread '{thread}', {origin}")
}

/// Formats a code address as a file and an offset, which `addr2line` accepts.
fn locate(address: *mut c_void) -> String {
    // SAFETY: all zeros is a valid `Dl_info`, and `dladdr` accepts any address. It sets `dli_fname`
    // to null or to a C string that lives as long as the file is loaded.
    unsafe {
        let mut info: libc::Dl_info = mem::zeroed();
        if libc::dladdr(address, &raw mut info) == 0 || info.dli_fname.is_null() {
            return format!("{address:p}");
        }
        let file = CStr::from_ptr(info.dli_fname).to_string_lossy();
        format!(
            "{file} +{:#x}",
            address.addr().wrapping_sub(info.dli_fbase.addr())
        )
    }
}
