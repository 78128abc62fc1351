//! Fuzzes the Lua libraries `cjson`, `cmsgpack` and `struct`, and whole scripts. Every run must
//! finish with a reply, and scalar JSON values must round-trip.
//!
//! The first byte selects the library.
//!
//! Run with `-detect_leaks=0`, which limits the leak check to the exit. See `fuzz/README.md`.
#![no_main]

mod stub_host;

use std::cell::RefCell;

use libfuzzer_sys::fuzz_target;
use shoal_resp::Version;
use shoal_script::{Run, Scripts, sha1_hex};
use stub_host::StubHost;

const JSON: &str = "local ok, value = pcall(cjson.decode, ARGV[1]) if not ok then return 0 end \
     local ok, text = pcall(cjson.encode, value) if not ok then return 0 end \
     assert(cjson.encode(cjson.decode(text)) == text or type(value) == 'table') return 1";
/// A Lua script that unpacks MessagePack input, packs the value and unpacks it again. The second
/// unpack is allowed to fail: `cmsgpack.pack` replaces a table that is nested too deeply with nil,
/// and unpacking fails if that nil is a table key.
const MSGPACK: &str = "local all = {pcall(cmsgpack.unpack, ARGV[1])} if not all[1] then return 0 end \
     local text = cmsgpack.pack(all[2]) pcall(cmsgpack.unpack, text) return 1";
const STRUCT: &str = "local format = string.sub(ARGV[1], 1, 8) pcall(struct.size, format) \
     pcall(struct.unpack, format, string.sub(ARGV[1], 9)) pcall(struct.pack, format, 1, 2, ARGV[1]) return 1";

thread_local! {
    static SCRIPTS: RefCell<Scripts> = RefCell::new({
        let mut scripts = Scripts::new("7.2.4");
        scripts.limit_memory(64 << 20);
        scripts
    });
}

fuzz_target!(|data: &[u8]| {
    let Some((&choice, body)) = data.split_first() else {
        return;
    };
    let text = match choice {
        b'j' => JSON.as_bytes(),
        b'm' => MSGPACK.as_bytes(),
        b's' => STRUCT.as_bytes(),
        _ => body,
    };
    SCRIPTS.with_borrow_mut(|scripts| {
        if scripts.len() > 1000 {
            scripts.flush();
        }
        let sha = sha1_hex(text);
        if scripts.load(sha, text).is_err() {
            return;
        }
        let run = Run {
            keys: &[],
            argv: &[body],
            version: Version::Resp3,
        };
        let Some(Ok(mut execution)) = scripts.start(&sha, &run) else {
            return;
        };
        let mut host = StubHost(0);
        let finished = loop {
            if let Some(finished) = execution.resume(&mut host) {
                break finished;
            }
        };
        if text != body {
            assert!(
                finished.reply.starts_with(b":")
                    || finished.reply.starts_with(b"-ERR not enough memory"),
                "{}",
                finished.reply.escape_ascii()
            );
        }
        scripts.recycle(execution);
    });
});
