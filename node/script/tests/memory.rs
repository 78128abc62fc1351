//! Scripts that want more memory than there is. This program has little.

mod common;

use core::sync::atomic::{AtomicUsize, Ordering};
use std::alloc::{GlobalAlloc, Layout, System};

use common::{Host, run_with};
use shoal_script::Scripts;

/// What all tests of this file may take together, in bytes.
const ALL: usize = 32 << 20;

struct Little(AtomicUsize);

#[global_allocator]
static MEMORY: Little = Little(AtomicUsize::new(0));

// SAFETY: every call either fails with null or is forwarded unchanged to the system allocator.
unsafe impl GlobalAlloc for Little {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if self.0.fetch_add(layout.size(), Ordering::Relaxed) + layout.size() > ALL {
            self.0.fetch_sub(layout.size(), Ordering::Relaxed);
            return core::ptr::null_mut();
        }
        // SAFETY: the caller upholds the contract of `alloc`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        self.0.fetch_sub(layout.size(), Ordering::Relaxed);
        // SAFETY: the caller upholds the contract of `dealloc`.
        unsafe { System.dealloc(block, layout) };
    }
}

/// One after the other: each takes all there is.
#[test]
fn a_script_without_memory_ends_with_an_error_and_nothing_else_does() {
    let mut scripts = Scripts::new("7.2.4");
    let mut run = |text: &str| run_with(&mut scripts, &mut Host::default(), text);
    for greedy in [
        "local s = ('x'):rep(100000) while true do s = s .. s end",
        "local t = {} while true do t[#t + 1] = ('x'):rep(1000) .. #t end",
        "local t = {} for i = 1, 1e9 do t[i] = {i} end",
        // Here it is a function of ours that finds no memory.
        "local t = {} while true do t[#t + 1] = cjson.decode('[\"' .. ('x'):rep(5000) .. #t .. '\"]') end",
    ] {
        let reply = run(greedy);
        assert!(
            reply.starts_with("-ERR Error running script ")
                && reply.ends_with(", not enough memory|"),
            "{greedy}: {reply}"
        );
        assert_eq!(run("return 1"), ":1|");
    }
    let caught = "local s = ('x'):rep(100000)
         local ok = pcall(function() while true do s = s .. s end end)
         return tostring(ok)";
    assert_eq!(run(caught), "$5|false|");
}
