//! Fuzzes conversions between Lua and RESP. Arguments of `redis.call` must reach the host intact,
//! and a reply returned by a script must be unchanged except for the documented conversions.
//!
//! Run with `-detect_leaks=0`, which limits the leak check to the exit. See `fuzz/README.md`.
#![no_main]

use std::cell::RefCell;
use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use libfuzzer_sys::arbitrary::{self, Arbitrary};
use libfuzzer_sys::fuzz_target;
use shoal_resp::{
    Args, BigNumber, Decoder, Frame, Limits, SimpleStr, Version, encode, push_double, write_command,
};
use shoal_script::{HostCall, LogLevel, Refused, Run, ScriptHost, Scripts, Tick, sha1_hex};

#[derive(Arbitrary, Debug)]
struct Input<'a> {
    resp2: bool,
    arguments: Vec<Argument<'a>>,
    reply: Reply<'a>,
}

#[derive(Arbitrary, Debug)]
enum Argument<'a> {
    Text(&'a [u8]),
    Number(f64),
    Integer(i32),
}

#[derive(Arbitrary, Debug)]
enum Reply<'a> {
    Simple(&'a [u8]),
    Error(&'a [u8]),
    Integer(i64),
    Bulk(&'a [u8]),
    Null,
    Boolean(bool),
    Double(f64),
    BigNumber(i128),
    Verbatim(&'a [u8]),
    Array(Vec<Reply<'a>>),
    Map(Vec<(Reply<'a>, Reply<'a>)>),
    Set(Vec<Reply<'a>>),
}

/// Maximum nesting depth of a generated reply, far above that of any real command.
const DEPTH_MAX: usize = 20;

impl Reply<'_> {
    /// Converts the reply to a frame, truncating simple strings and errors at CR, LF or NUL.
    fn frame(&self, depth: usize) -> Frame {
        let line = |text: &[u8]| {
            let text = text.split(|byte| matches!(byte, 0 | b'\r' | b'\n')).next();
            SimpleStr::lossy(text.unwrap_or_default())
        };
        let inner = |reply: &Self| reply.frame(depth + 1);
        match self {
            Self::Array(_) | Self::Map(_) | Self::Set(_) if depth > DEPTH_MAX => Frame::Null,
            Self::Simple(text) => Frame::Simple(line(text)),
            Self::Error(text) => Frame::Error(line(&[b"CODE ", *text].concat())),
            Self::Integer(number) => Frame::Integer(*number),
            Self::Bulk(bytes) => Frame::Bulk(Bytes::copy_from_slice(bytes)),
            Self::Null => Frame::Null,
            Self::Boolean(value) => Frame::Boolean(*value),
            Self::Double(number) => Frame::Double(*number),
            Self::BigNumber(number) => {
                let number = BigNumber::new(number.to_string());
                Frame::BigNumber(number.expect("digits are a number"))
            }
            Self::Verbatim(text) => Frame::Verbatim {
                format: *b"txt",
                text: Bytes::copy_from_slice(text),
            },
            Self::Array(items) => Frame::array(items.iter().map(inner)),
            Self::Set(items) => Frame::Set(items.iter().map(inner).collect()),
            Self::Map(pairs) => {
                let pairs = pairs.iter().map(|(key, value)| (inner(key), inner(value)));
                Frame::Map(pairs.collect())
            }
        }
    }
}

/// Models the conversion of `frame` to Lua and back, ignoring the order of maps and sets.
fn through_lua(frame: &Frame, version: Version) -> String {
    let inner = |frame: &Frame| through_lua(frame, version);
    match frame {
        // Lua numbers are doubles, so large integers lose precision.
        Frame::Integer(number) => format!(":{}", through_float(*number)),
        Frame::Array(items) => {
            // In RESP3, the array ends at its first null, because a null converts to Lua's nil. In
            // RESP2, a null converts to false, so the array continues.
            let ends = |frame: &&Frame| version == Version::Resp2 || !matches!(frame, Frame::Null);
            let items: Vec<String> = items.iter().take_while(ends).map(inner).collect();
            format!("[{}]", items.join(", "))
        }
        Frame::Set(items) => {
            let members = items.iter().map(|item| (item, &Frame::Boolean(true)));
            format!("~{{{}}}", table(members, version))
        }
        Frame::Map(pairs) => format!("%{{{}}}", table(pairs.iter(), version)),
        Frame::Double(number) if number.is_nan() => "nan".to_owned(),
        other => format!("{other:?}"),
    }
}

/// Models a Lua table: keys are unique, a nil key is skipped, and a nil value removes its key. Keys
/// that are tables compare by identity.
fn table<'a>(pairs: impl Iterator<Item = (&'a Frame, &'a Frame)>, version: Version) -> String {
    let mut table = BTreeMap::new();
    for (index, (key, value)) in pairs.enumerate() {
        let name = match key {
            Frame::Integer(number) => format!("{}", *number as f64),
            Frame::Bulk(_) | Frame::Boolean(_) => format!("{key:?}"),
            _ => format!("table {index}"),
        };
        match (key, value) {
            (Frame::Null, _) => {}
            (_, Frame::Null) => drop(table.remove(&name)),
            _ => drop(table.insert(
                name,
                (through_lua(key, version), through_lua(value, version)),
            )),
        }
    }
    let mut pairs: Vec<(String, String)> = table.into_values().collect();
    pairs.sort();
    // Escaping the texts with `Debug` would double their length at each level of nesting.
    let pairs = pairs.iter().map(|(key, value)| format!("{key}: {value}"));
    Vec::from_iter(pairs).join(", ")
}

fn through_float(number: i64) -> i64 {
    const LIMIT: f64 = 9_223_372_036_854_775_808.0;
    match number as f64 {
        float if float >= LIMIT => i64::MIN,
        float => float as i64,
    }
}

/// A script host that records the arguments of a call and returns a fixed reply.
struct Echo {
    received: Vec<Vec<u8>>,
    reply: Vec<u8>,
}

impl ScriptHost for Echo {
    fn call(&mut self, call: &HostCall<'_>, reply: &mut Vec<u8>) -> Result<(), Refused> {
        self.received = call.args.iter().map(<[u8]>::to_vec).collect();
        let words: Vec<&[u8]> = self.received.iter().map(Vec::as_slice).collect();
        let mut encoded = Vec::new();
        write_command(&mut encoded, &words);
        assert_eq!(
            call.encoded, encoded,
            "the call is encoded as a RESP command"
        );
        reply.extend_from_slice(&self.reply);
        Ok(())
    }

    fn log(&mut self, _: LogLevel, _: &[u8]) {}

    fn is_allowed(&mut self, _: Args<'_>) -> Option<bool> {
        None
    }

    fn tick(&mut self) -> Tick {
        Tick::Continue
    }
}

thread_local! {
    static SCRIPTS: RefCell<Scripts> = RefCell::new(Scripts::new("7.2.4"));
}

fuzz_target!(|input: Input<'_>| {
    let version = if input.resp2 {
        Version::Resp2
    } else {
        Version::Resp3
    };
    let sent = input.reply.frame(0);
    let mut reply = Vec::new();
    encode(&sent, version, &mut reply);
    // Derive the expected value from the encoded reply, not from the original frame. Encoding as
    // RESP2 replaces RESP3 types with RESP2 ones.
    let sent = read(&reply);
    let mut echo = Echo {
        received: Vec::new(),
        reply,
    };
    // Stay within Lua's limit on the number of arguments in one call.
    let arguments = &input.arguments[..input.arguments.len().min(100)];
    let answer = run(&mut echo, version, &script(arguments, version));
    let wanted: Vec<Vec<u8>> = arguments.iter().map(Argument::bytes).collect();
    assert_eq!(echo.received.first().map(Vec::as_slice), Some(&b"take"[..]));
    assert_eq!(
        echo.received[1..],
        wanted,
        "arguments reach the host unchanged"
    );
    assert_eq!(
        through_lua(&read(&answer), version),
        through_lua(&sent, version),
        "{}",
        answer.escape_ascii()
    );
});

/// Decodes `reply`, asserting that it is exactly one frame.
fn read(reply: &[u8]) -> Frame {
    let mut bytes = BytesMut::from(reply);
    let frame = Decoder::new(Limits::default()).decode(&mut bytes);
    let frame = frame.ok().flatten();
    assert!(
        bytes.is_empty(),
        "more than one reply: {}",
        reply.escape_ascii()
    );
    frame.unwrap_or_else(|| panic!("no reply: {}", reply.escape_ascii()))
}

impl Argument<'_> {
    fn bytes(&self) -> Vec<u8> {
        let mut text = Vec::new();
        match self {
            Self::Text(bytes) => text.extend_from_slice(bytes),
            Self::Number(number) if number.is_nan() => text.extend_from_slice(b"nan"),
            Self::Number(0.0) => text.push(b'0'),
            Self::Number(number) => push_double(&mut text, *number),
            Self::Integer(number) => text.extend_from_slice(number.to_string().as_bytes()),
        }
        text
    }

    /// Returns the argument as a Lua expression.
    fn source(&self) -> String {
        match self {
            Self::Text(bytes) => {
                let bytes: String = bytes.iter().map(|byte| format!("\\{byte:03}")).collect();
                format!("\"{bytes}\"")
            }
            Self::Number(number) if number.is_nan() => "math.abs(0/0)".to_owned(),
            Self::Number(number) if number.is_infinite() => {
                format!("{}/0", number.signum())
            }
            Self::Number(number) => format!("{number:e}"),
            Self::Integer(number) => number.to_string(),
        }
    }
}

fn script(arguments: &[Argument<'_>], version: Version) -> String {
    let arguments: String = arguments
        .iter()
        .map(|argument| format!(", {}", argument.source()))
        .collect();
    let version = if version == Version::Resp3 { 3 } else { 2 };
    format!("redis.setresp({version}) return redis.pcall('take'{arguments})")
}

fn run(host: &mut Echo, version: Version, text: &str) -> Vec<u8> {
    SCRIPTS.with_borrow_mut(|scripts| {
        if scripts.len() > 1000 {
            scripts.flush();
        }
        let sha = sha1_hex(text.as_bytes());
        let loaded = scripts.load(sha, text.as_bytes());
        assert!(loaded.is_ok(), "{text}");
        let run = Run {
            keys: &[],
            argv: &[],
            version,
        };
        let mut execution = scripts
            .start(&sha, &run)
            .expect("it was loaded")
            .expect("there is memory");
        let finished = loop {
            if let Some(finished) = execution.resume(host) {
                break finished;
            }
        };
        scripts.recycle(execution);
        finished.reply
    })
}
