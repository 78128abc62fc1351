//! The process title that `ps` shows.
//!
//! Linux reads the title from the address range of the arguments. This module points that range at
//! its own buffer, so the title can be longer than the arguments and leaves them intact.

use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU8, Ordering};

use shoal_config::{Config, public_arguments};
use shoal_platform::error_text;

use crate::ProcessControl;
use crate::context::controls;

/// Size of the process title buffer in bytes. Two bytes are reserved: the title's NUL terminator,
/// and the buffer's last byte, which must be nonzero (see `TITLE`).
const LEN: usize = 2048;

/// The buffer that holds the NUL-terminated process title.
///
/// The last byte of the buffer is nonzero. Linux then shows the buffer only up to the first NUL.
///
/// The buffer is on the heap, because the kernel does not read a title from file-backed memory such
/// as a static array.
static TITLE: OnceLock<Box<[AtomicU8]>> = OnceLock::new();

/// Removes the first argument that may contain a secret, and all later ones, from the command line
/// that `ps` shows. `args` are the arguments after the program name, of which at most `public_max`
/// stay visible.
///
/// This works only on Linux, and only while the process has a single thread.
pub fn hide_secret_arguments(args: &[Vec<u8>], public_max: usize) {
    let public = public_arguments(args.get(..public_max).unwrap_or(args));
    if public.len() == args.len() {
        return;
    }
    let program = std::env::args_os().next().unwrap_or_else(|| "shoal".into());
    let shown = [&[program.as_bytes().to_vec()], public, &[b"...".to_vec()]].concat();
    let bytes = shown.join(&0).into_iter().chain([0]);
    // No log exists yet, and the program works without this.
    let _ = system::show(Vec::from_iter(bytes.map(AtomicU8::new)).leak());
}

/// Allocates the title buffer and registers it with the kernel, if titles are enabled.
pub(super) fn init(config: &Config) {
    let Some(title) = title(config, None) else {
        return;
    };
    let buffer = TITLE.get_or_init(|| (0..LEN).map(|_| AtomicU8::new(0)).collect());
    write(&title);
    if let Err(error) = system::show(buffer) {
        let reason = error_text(&error);
        crate::log::log(
            shoal_core::LogLevel::Verbose,
            &format!("Cannot set the process title: {reason}"),
        );
    }
}

/// Updates the title from the configuration.
pub(crate) fn show_title(config: &Config, file: Option<&Path>) {
    if let Some(title) = title(config, file) {
        write(&title);
    }
}

fn title(config: &Config, file: Option<&Path>) -> Option<Vec<u8>> {
    if !controls(ProcessControl::TITLE) {
        return None;
    }
    let program = std::env::args_os().next().unwrap_or_else(|| "shoal".into());
    let file = file.map(|path| path.as_os_str().as_bytes());
    config.proc_title(program.as_bytes(), file)
}

fn write(title: &[u8]) {
    let title = title.iter().copied().chain(std::iter::repeat(0));
    let buffer = TITLE.get().into_iter().flatten();
    for (cell, byte) in buffer.zip(title.take(LEN - 2).chain([0, 1])) {
        cell.store(byte, Ordering::Relaxed);
    }
}

#[cfg(target_os = "linux")]
mod system {
    use std::io;
    use std::sync::atomic::AtomicU8;

    use rustix::process::{PrctlMmMap, configure_virtual_memory_map};

    /// Tells the kernel to read the process's command line from `memory`, so that `ps` shows it.
    pub(super) fn show(memory: &'static [AtomicU8]) -> io::Result<()> {
        let stat = std::fs::read_to_string("/proc/self/stat")?;
        // In `/proc/self/stat`, the command name (field 2) is in parentheses and may contain
        // spaces. Split after it, so that the remaining text starts at field 3.
        let fields = stat.rsplit_once(')').map_or("", |(_, rest)| rest);
        let fields: Vec<u64> = fields
            .split_whitespace()
            .map(|field| field.parse().unwrap_or(0))
            .collect();
        let field = |number: usize| {
            let field = fields.get(number - 3).copied();
            field.filter(|address| *address != 0)
        };
        if field(20) != Some(1) {
            return Err(io::Error::other("the process has more than one thread"));
        }
        let map = || {
            let start = memory.as_ptr() as u64;
            Some(PrctlMmMap {
                start_code: field(26)?,
                end_code: field(27)?,
                start_stack: field(28)?,
                start_data: field(45)?,
                end_data: field(46)?,
                start_brk: field(47)?,
                env_start: field(50)?,
                env_end: field(51)?,
                brk: 0,
                arg_start: start,
                arg_end: start + memory.len() as u64,
                auxv: std::ptr::null_mut(),
                auxv_size: 0,
                exe_fd: -1,
            })
        };
        let mut map = map().ok_or(io::ErrorKind::Unsupported)?;
        // SAFETY: `sbrk(0)` changes nothing and returns the program break.
        map.brk = unsafe { libc::sbrk(0) } as u64;
        // SAFETY: `map` matches the process's current memory layout, except for the address range
        // of the arguments. That range is `'static`, and the kernel only reads it. The program
        // break cannot have moved since `sbrk`, because this is the only thread (checked above with
        // field 20 of `/proc/self/stat`).
        unsafe { configure_virtual_memory_map(&map) }.map_err(io::Error::from)
    }
}

#[cfg(not(target_os = "linux"))]
mod system {
    use std::io;
    use std::sync::atomic::AtomicU8;

    pub(super) fn show(_: &'static [AtomicU8]) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
