//! Benchmarks a script that calls one command, both in the sandbox and, as a lower bound, in plain
//! Lua with a Rust callback.

#![allow(clippy::unwrap_used, reason = "a benchmark may panic")]

use std::hint::black_box;

use criterion::{Criterion, criterion_group, criterion_main};
use mlua::{Function, Lua, Table};
use shoal_resp::{Args, Version};
use shoal_script::{HostCall, LogLevel, Refused, Run, ScriptHost, Scripts, Tick, sha1_hex};

const SCRIPT: &str = "return redis.call('GET', KEYS[1])";
const VALUE: &[u8] = b"value-of-16-byte";

struct Host;

impl ScriptHost for Host {
    fn call(&mut self, call: &HostCall<'_>, reply: &mut Vec<u8>) -> Result<(), Refused> {
        black_box(call.args);
        reply.extend_from_slice(b"$16\r\n");
        reply.extend_from_slice(VALUE);
        reply.extend_from_slice(b"\r\n");
        Ok(())
    }

    fn log(&mut self, _: LogLevel, _: &[u8]) {}

    fn is_allowed(&mut self, _: Args<'_>) -> Option<bool> {
        Some(true)
    }

    fn tick(&mut self) -> Tick {
        Tick::Continue
    }
}

fn one_call(c: &mut Criterion) {
    let mut group = c.benchmark_group("a script of one call");
    let mut scripts = Scripts::new("7.2.4");
    let sha = sha1_hex(SCRIPT.as_bytes());
    scripts.load(sha, SCRIPT.as_bytes()).unwrap();
    group.bench_function("shoal-script", |b| {
        b.iter(|| {
            let run = Run {
                keys: &[b"key:000000000001"],
                argv: &[],
                version: Version::Resp2,
            };
            let mut execution = scripts.start(&sha, &run).unwrap().unwrap();
            let finished = execution.resume(&mut Host).unwrap();
            scripts.recycle(execution);
            black_box(finished.reply)
        });
    });
    let lua = Lua::new();
    let redis = lua.create_table().unwrap();
    let call = |lua: &Lua, words: (mlua::LuaString, mlua::LuaString)| {
        black_box(words);
        lua.create_string(VALUE)
    };
    redis
        .set("call", lua.create_function(call).unwrap())
        .unwrap();
    lua.globals().set("redis", redis).unwrap();
    let script: Function = lua.load(SCRIPT).into_function().unwrap();
    group.bench_function("mlua", |b| {
        b.iter(|| {
            let keys: Table = lua.create_sequence_from(["key:000000000001"]).unwrap();
            lua.globals().set("KEYS", keys).unwrap();
            let value: mlua::LuaString = script.call(()).unwrap();
            black_box(value.as_bytes().to_vec())
        });
    });
    group.finish();
}

criterion_group!(benches, one_call);
criterion_main!(benches);
