//! Uses a counting allocator to check that the parsers allocate memory only for bytes that have
//! arrived, never for a length that a header declares. Covers rows 13, 16 and 23 of
//! `fuzz/bad-input.md`.

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::BytesMut;
use shoal_resp::{Decoder, Limits, Progress, RequestParser};

/// The system allocator, wrapped to count all allocated bytes.
struct Counting;

static ALLOCATED: AtomicUsize = AtomicUsize::new(0);

// SAFETY: Every call is forwarded unchanged to the system allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATED.fetch_add(layout.size(), Ordering::Relaxed);
        // SAFETY: The caller upholds the contract of `alloc`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: The caller upholds the contract of `dealloc`.
        unsafe { System.dealloc(block, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

fn allocated_by(work: impl FnOnce()) -> usize {
    let before = ALLOCATED.load(Ordering::Relaxed);
    work();
    ALLOCATED.load(Ordering::Relaxed) - before
}

/// All cases share one test, so that no other test thread allocates concurrently.
#[test]
fn parsers_allocate_for_bytes_received_not_for_lengths_declared_in_headers() {
    // A thousand connections each send the largest allowed request headers but no payload. The
    // parsers must allocate nothing.
    for limits in [Limits::unauthenticated(), Limits::default()] {
        let header: &[u8] = if limits.unauthenticated {
            b"*10\r\n$16384\r\n"
        } else {
            b"*2147483647\r\n$536870912\r\n"
        };
        let bytes = allocated_by(|| {
            for _ in 0..1000 {
                let mut parser = RequestParser::new(limits);
                assert_eq!(parser.parse(header), Ok(Progress::Incomplete));
            }
        });
        assert_eq!(bytes, 0);
    }

    // For a request with 100,000 empty arguments, the memory used by the argument list must stay
    // proportional to the input size.
    let many = [&b"*100000\r\n"[..], &b"$0\r\n\r\n".repeat(100_000)].concat();
    let mut parser = RequestParser::new(Limits::default());
    let bytes =
        allocated_by(|| assert!(matches!(parser.parse(&many), Ok(Progress::Request { .. }))));
    assert!(bytes < 12 * many.len(), "{bytes} for {}", many.len());

    // These replies declare billions of elements, both flat and nested, but send few of them.
    // Memory use must stay proportional to the bytes received.
    let nested = "*2000000000\r\n".repeat(1000);
    let maps = "%4294967\r\n:1\r\n".repeat(1000);
    let padded = format!("*2000000000\r\n*2000000000\r\n{}", "_\r\n".repeat(10_000));
    for input in [
        "*2147483647\r\n",
        "%2147483647\r\n",
        "~2147483647\r\n",
        "|2147483647\r\n",
        "$536870912\r\n",
    ]
    .into_iter()
    .chain([&nested[..], &maps, &padded])
    {
        let mut buffer = BytesMut::from(input.as_bytes());
        let mut decoder = Decoder::new(Limits::default());
        let bytes = allocated_by(|| assert_eq!(decoder.decode(&mut buffer), Ok(None)));
        assert!(
            bytes < 256 + 64 * input.len(),
            "{bytes} for {} of {}",
            input.len(),
            &input[..12]
        );
    }
}
