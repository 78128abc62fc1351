//! Calls every function that scripts can reach with numbers at the limits of C's integer types.
//!
//! A call may return, raise an error or be killed. After a crash or a hang, `--nocapture` shows the
//! last call. `.ci/lua` runs these tests in a release build and under the sanitizers.
#![allow(clippy::print_stderr, reason = "a crash leaves no other message")]

use shoal_script::{
    Args, HostCall, Libraries, LogLevel, Refused, Run, ScriptHost, Scripts, Tick, sha1_hex,
};

use crate::common::{Host, NO_ARGUMENTS};

const FEW_NUMBERS: &str = "1, 2^31 - 1, -2^31, 2^32, 2^53, 2^63, -1/0, 0/0";
const NUMBERS: &str = "0, 1, -1, 0.5, 7999, 2^31 - 2, 2^31 - 1, 2^31, 2^31 + 1, -2^31, -2^31 - 1, \
    2^32 - 1, 2^32, 2^32 + 1, -2^32, 2^53 - 1, 2^53, -2^53, 2^63 - 1024, 2^63, -2^63, 2^64, \
    -1e308, 1/0, -1/0, 0/0";

/// Argument lists, in which `A` and `B` take every pair of numbers, also as strings.
const ARGUMENTS: &[&str] = &[
    "A",
    "A, B",
    "A, A, A, A",
    "false, A, A",
    "function(...) return ... end, A",
    "coroutine.create(function(...) return ... end), A",
    "A, {}",
    "{3, 2, 1}, A",
    "{3, 2, 1}, A, B",
    "{3, 2, 1}, '', A, B",
    "{A, A}",
    "{[A] = A}",
    "{[A] = A}, A, A",
    "{[A] = A}, '', A, A",
    "sparse()",
    "sparse(), A",
    "sparse(), A, 1",
    "sparse(), rawequal",
    "sparse(), math.randomseed",
    "'', A",
    "'step', A",
    "'text', A, B",
    "'text', '.', A",
    "'text', 't', A, true",
    "'text', '', A, A",
    // The formats of `string.format`.
    "'%c %d %i %o %u %x %e %g %q %s', A, A, A, A, A, A, A, A, A, A",
    "'%99.99f %#99.99g %+99.99d %#99.99o %99.99s', A, A, A, A, A",
    "'%' .. A .. 'd', A",
    "'%.' .. A .. 'f', A",
    // The formats of `struct`.
    "'bHi3lTi0I32fd', A, A, A, A, A, A, A, A, A",
    "'i' .. A, A",
    "'c' .. A .. 'c' .. A, 'text', 1",
    "'!' .. A .. 'bd', A, A",
    "'!8i2s', 'text', A",
    "'', 'text', A",
    "'dc0', struct.pack('d', A)",
    // JSON, Lua, and the lengths of a MessagePack string, array and map.
    "'[' .. A .. ', 1e' .. A .. ']'",
    "'return 1e' .. A",
    "struct.pack('>I1I4', 0xdb, A)",
    "struct.pack('>I1I4', 0xdd, A)",
    "struct.pack('>I1I4', 0xdf, A)",
];

/// Functions that no table of the environment holds, and operators.
const UNLISTED: &[&str] = &[
    "(ipairs({}))",
    "(pairs({}))",
    "string.gmatch('text', '')",
    "coroutine.wrap(function(...) while true do coroutine.yield(...) end end)",
    "getmetatable(_G).__index",
    "function(a, b) return a % b, a ^ b, a .. b end",
    "function(t, key, value) t[key] = value return t[key], #t end",
];

/// Defines `names(table, prefix)`, which lists the functions in a table and in its nested tables.
const NAMES: &str = "
    local seen, found = {}, {}
    local function names(parent, prefix)
        seen[parent] = true
        for key, value in pairs(parent) do
            if type(value) == 'function' then
                found[#found + 1] = prefix .. key
            elseif type(value) == 'table' and not seen[value] then
                names(value, prefix .. key .. '.')
            end
        end
        return {ok = table.concat(found, ' ')}
    end";

/// Defines `sparse()`, which returns a small table whose length overflows an `int` if doubled.
fn define_sparse() -> String {
    let powers: String = (0..29).map(|it| format!("[3 * 2^{it}] = 1, ")).collect();
    format!("local function sparse() return {{1, 1, {powers} [9 * 2^27] = 1}} end")
}

/// A host that counts the calls that a script announces, and kills a call that lasts a whole tick.
#[derive(Default)]
struct Watchdog {
    calls: usize,
    calls_at_tick: usize,
}

impl ScriptHost for Watchdog {
    fn call(&mut self, call: &HostCall<'_>, reply: &mut Vec<u8>) -> Result<(), Refused> {
        self.calls += usize::from(call.args.first() == Some(b"announce"));
        reply.extend_from_slice(b":1\r\n");
        Ok(())
    }

    fn log(&mut self, _: LogLevel, _: &[u8]) {}

    fn is_allowed(&mut self, _: Args<'_>) -> Option<bool> {
        Some(true)
    }

    fn tick(&mut self) -> Tick {
        if std::mem::replace(&mut self.calls_at_tick, self.calls) == self.calls {
            Tick::Kill("killed")
        } else {
            Tick::Continue
        }
    }
}

enum Engine {
    Scripts(Scripts),
    Functions(Libraries),
}

impl Engine {
    const MEMORY_MAX: usize = 8 << 20;

    fn scripts(insecure_api: bool) -> Self {
        let mut scripts = Scripts::new("7.2.4");
        scripts.enable_insecure_api(insecure_api);
        scripts.limit_memory(Self::MEMORY_MAX);
        Self::Scripts(scripts)
    }

    fn functions(insecure_api: bool) -> Self {
        let mut libraries = Libraries::new("7.2.4");
        libraries.enable_insecure_api(insecure_api);
        libraries.limit_memory(Self::MEMORY_MAX);
        Self::Functions(libraries)
    }

    /// Runs `code` and returns its reply. `ARGV[1]` is the number of calls announced so far. In a
    /// function, `loading` is the `redis` table of the library's top-level code.
    fn run(&mut self, host: &mut Watchdog, code: &str) -> String {
        let calls = host.calls.to_string();
        let run = Run {
            argv: &[calls.as_bytes()],
            ..NO_ARGUMENTS
        };
        let started = match self {
            Self::Scripts(scripts) => {
                let sha = sha1_hex(code.as_bytes());
                scripts.load(sha, code.as_bytes()).expect("it compiles");
                scripts.start(&sha, &run)
            }
            Self::Functions(libraries) => {
                let source = format!(
                    "#!lua name=test\n local loading = redis
                     redis.register_function('f', function(_, ARGV) {code} end)"
                );
                let loaded = libraries.load(&mut Host::default(), source.as_bytes(), true);
                loaded.expect("it compiles");
                libraries.start(b"f", &run)
            }
        };
        let mut execution = started.expect("it is loaded").expect("memory is available");
        let finished = execution.resume(host).expect("the host never pauses");
        let reply = String::from_utf8_lossy(&finished.reply).into_owned();
        match self {
            Self::Scripts(scripts) => scripts.recycle(execution),
            Self::Functions(libraries) => libraries.recycle(execution),
        }
        reply
    }

    /// Returns the paths of all functions in the Lua table `table`.
    fn names(&mut self, table: &str) -> Vec<String> {
        let code = format!("{NAMES} return names({table}, '')");
        let reply = self.run(&mut Watchdog::default(), &code);
        let names = reply.strip_prefix('+').expect(&reply);
        names.split_whitespace().map(str::to_owned).collect()
    }

    /// Calls `function` with all `numbers` for `A` and `B` in `arguments`.
    fn sweep(&mut self, function: &str, arguments: &str, numbers: &str) {
        eprintln!("{function}({arguments})");
        let count = numbers.split(',').count();
        let [a, b] = ['A', 'B'].map(|it| if arguments.contains(it) { count } else { 1 });
        let (sparse, calls) = (define_sparse(), 2 * a * b);
        // The call has a new closure, because `setfenv` may change the environment of its caller.
        let code = format!(
            "{sparse} assert(#sparse() > 2^30)
             local numbers, callee = {{{numbers}}}, {function}
             for call = tonumber(ARGV[1]), {calls} - 1 do
                 local A, B = numbers[call % {a} + 1], numbers[math.floor(call / {a}) % {b} + 1]
                 if call >= {calls} / 2 then
                     A, B = ('%.20g'):format(A), ('%.20g'):format(B)
                 end
                 redis.call('announce')
                 pcall(function() callee({arguments}) end)
             end
             return 1"
        );
        let mut host = Watchdog::default();
        while host.calls < calls {
            let reply = self.run(&mut host, &code);
            assert!(reply == ":1\r\n" || reply.contains("killed"), "{reply}");
        }
    }
}

fn sweep_environment(new_engine: fn(bool) -> Engine, numbers: &str) {
    let names = new_engine(true).names("_G");
    for known in ["unpack", "setfenv", "string.rep", "cjson.encode"] {
        assert!(names.iter().any(|name| name == known), "{names:?}");
    }
    // Disabling the insecure API only removes functions, so one sweep covers both settings.
    assert_eq!(new_engine(false).names("_G").len(), names.len() - 2);
    for function in names.iter().map(String::as_str).chain(UNLISTED.to_vec()) {
        let mut engine = new_engine(true);
        for arguments in ARGUMENTS {
            engine.sweep(function, arguments, numbers);
        }
    }
}

#[test]
fn every_function_of_scripts_survives_boundary_numbers() {
    sweep_environment(Engine::scripts, FEW_NUMBERS);
}

#[test]
#[ignore = "slow"]
fn every_function_of_scripts_survives_neighbors_of_boundary_numbers() {
    sweep_environment(Engine::scripts, NUMBERS);
}

#[test]
fn every_function_of_libraries_survives_boundary_numbers() {
    sweep_environment(Engine::functions, FEW_NUMBERS);
}

/// A library's top-level code has no `pcall`, so each call needs its own load.
#[test]
fn every_function_of_a_loading_library_survives_boundary_numbers() {
    let names = Engine::functions(true).names("loading");
    assert!(names.iter().any(|name| name == "register_function"));
    let mut libraries = Libraries::new("7.2.4");
    for name in names {
        for arguments in [
            "A, A",
            "A .. '', A",
            "A, f",
            "{[A] = A}",
            "{function_name = A, description = A, callback = f}",
            "{function_name = 'f', callback = f, flags = {A, [A] = A}}",
        ] {
            eprintln!("redis.{name}({arguments})");
            for number in NUMBERS.split(',') {
                let source = format!(
                    "#!lua name=test\nlocal A, f = {number}, function() end redis.{name}({arguments})"
                );
                if let Err(error) = libraries.load(&mut Host::default(), source.as_bytes(), true) {
                    assert!(error.to_string().contains("register"), "{error}");
                }
            }
        }
    }
}
