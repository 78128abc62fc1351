//! Tests scripts that exhaust the system's memory, using a global allocator with a low limit.

mod common;

use core::sync::atomic::{AtomicUsize, Ordering};
use std::alloc::{GlobalAlloc, Layout, System};

use common::{Host, run_with};
use shoal_script::Scripts;

/// Maximum memory of the whole test process, in bytes.
const MEMORY_MAX: usize = 32 << 20;

struct LimitedAllocator(AtomicUsize);

#[global_allocator]
static MEMORY: LimitedAllocator = LimitedAllocator(AtomicUsize::new(0));

// SAFETY: every call either fails with null or is forwarded unchanged to the system allocator.
unsafe impl GlobalAlloc for LimitedAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if self.0.fetch_add(layout.size(), Ordering::Relaxed) + layout.size() > MEMORY_MAX {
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

/// The cases share one test, because each exhausts the memory of the process.
#[test]
fn out_of_memory_fails_only_the_script() {
    let mut scripts = Scripts::new("7.2.4");
    let mut run = |text: &str| run_with(&mut scripts, &mut Host::default(), text);
    for greedy in [
        "local s = ('x'):rep(100000) while true do s = s .. s end",
        "local t = {} while true do t[#t + 1] = ('x'):rep(1000) .. #t end",
        "local t = {} for i = 1, 1e9 do t[i] = {i} end",
        // In this case, memory runs out inside a Rust callback.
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
