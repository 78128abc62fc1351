//! A mock host for testing scripts without a server.
#![allow(dead_code, reason = "not every test needs all of it")]

use shoal_resp::{Args, Version};
use shoal_script::{
    Execution, HostCall, LogLevel, Refused, Run, ScriptHost, Scripts, Tick, sha1_hex,
};

pub(crate) const NO_ARGUMENTS: Run<'_> = Run {
    keys: &[],
    argv: &[],
    version: Version::Resp2,
};

/// A mock host that replies as the command's arguments specify, and records all calls.
#[derive(Debug, Default)]
pub(crate) struct Host {
    /// The logged lines.
    pub(crate) lines: Vec<(LogLevel, String)>,
    /// The arguments of each command, and its `to_replicas` and `to_log` flags.
    pub(crate) calls: Vec<(Vec<String>, bool, bool)>,
    /// The number of times that `tick` pauses the script before it kills the script. With `None`,
    /// the script is never interrupted.
    pub(crate) ticks: Option<u32>,
    /// The number of times that a script was paused.
    pub(crate) pauses: u32,
}

impl Host {
    /// Returns a host that pauses a script `pauses` times, and then kills it.
    pub(crate) fn killing_after(pauses: u32) -> Self {
        Self {
            ticks: Some(pauses),
            ..Self::default()
        }
    }
}

impl ScriptHost for Host {
    /// Replies to `raw <bytes>` with those bytes, to `version` with the RESP version, and to other
    /// commands with `OK`. Rejects `refuse <text>`.
    fn call(&mut self, call: &HostCall<'_>, reply: &mut Vec<u8>) -> Result<(), Refused> {
        let words = call
            .args
            .iter()
            .map(|word| String::from_utf8_lossy(word).into_owned());
        self.calls
            .push((words.collect(), call.to_replicas, call.to_log));
        let argument = call.args.get(1).unwrap_or_default();
        match call.args.first().unwrap_or_default() {
            b"raw" => reply.extend_from_slice(argument),
            b"refuse" => return Err(Refused(argument.to_vec())),
            b"version" => reply.extend_from_slice(match call.version {
                Version::Resp2 => b":2\r\n",
                Version::Resp3 => b":3\r\n",
            }),
            _ => reply.extend_from_slice(b"+OK\r\n"),
        }
        Ok(())
    }

    fn log(&mut self, level: LogLevel, text: &[u8]) {
        self.lines
            .push((level, String::from_utf8_lossy(text).into_owned()));
    }

    fn is_allowed(&mut self, args: Args<'_>) -> Option<bool> {
        match args.first()? {
            b"unknown" => None,
            name => Some(name != b"forbidden"),
        }
    }

    fn tick(&mut self) -> Tick {
        match &mut self.ticks {
            None => Tick::Continue,
            Some(0) => Tick::Kill("Script killed by user with SCRIPT KILL..."),
            Some(left) => {
                *left -= 1;
                Tick::Pause
            }
        }
    }
}

/// Runs a script in a new Lua state. Returns its reply or its compile error.
pub(crate) fn run_as(host: &mut Host, version: Version, text: &str, argv: &[&[u8]]) -> String {
    run_in(&mut Scripts::new("7.2.4"), host, (version, text), argv)
}

pub(crate) fn run_with(scripts: &mut Scripts, host: &mut Host, text: &str) -> String {
    run_in(scripts, host, (Version::Resp2, text), &[])
}

pub(crate) fn run_in(
    scripts: &mut Scripts,
    host: &mut Host,
    (version, text): (Version, &str),
    argv: &[&[u8]],
) -> String {
    let sha = sha1_hex(text.as_bytes());
    if let Err(error) = scripts.load(sha, text.as_bytes()) {
        return String::from_utf8_lossy(&error.0).into_owned();
    }
    let run = Run {
        keys: &[],
        argv,
        version,
    };
    let started = scripts.start(&sha, &run).expect("the script was loaded");
    reply_of(started.expect("memory is available"), host)
}

/// Resumes an execution until it finishes, and returns its reply.
pub(crate) fn reply_of(mut execution: Execution, host: &mut Host) -> String {
    let finished = loop {
        match execution.resume(host) {
            Some(finished) => break finished,
            None => host.pauses += 1,
        }
    };
    String::from_utf8_lossy(&finished.reply).replace("\r\n", "|")
}

/// Runs a script and returns its RESP2 reply, with `|` in place of CRLF.
pub(crate) fn run(text: &str) -> String {
    run_as(&mut Host::default(), Version::Resp2, text, &[])
}

/// Asserts that the script's reply, as [`run`] formats it, is `expected`.
#[track_caller]
pub(crate) fn replies(text: &str, expected: &str) {
    assert_eq!(run(text), expected, "{text}");
}

/// Asserts that the script fails with an error that contains `expected`.
pub(crate) fn fails(text: &str, expected: &str) {
    let reply = run(text);
    assert!(
        reply.starts_with('-') && reply.contains(expected),
        "{text}\n{reply}"
    );
}
