//! Parses pipelined requests as a server does, regardless of how the input is split into reads.
//!
//! ```sh
//! cargo run -p shoal-examples --bin parse_pipeline
//! ```
//!
//! The parser resumes where it stopped, so it scans no byte twice. Arguments are ranges of the read
//! buffer and are not copied. Until a request is complete, the caller may only append to the
//! buffer.
#![forbid(unsafe_code)]
#![allow(clippy::print_stdout, reason = "a program that prints")]

use shoal_resp::{Limits, Progress, RequestError, RequestParser};

/// Two RESP requests, an empty line and an inline request.
const PIPELINE: &[u8] = b"*3\r\n$3\r\nSET\r\n$8\r\ngreeting\r\n$5\r\nhello\r\n\
    *2\r\n$3\r\nGET\r\n$8\r\ngreeting\r\n\
    \r\n\
    ECHO \"two words\"\r\n";

fn main() {
    // Feed seven bytes at a time to simulate fragmented reads.
    let mut parser = RequestParser::new(Limits::default());
    let mut buffer = Vec::new();
    for piece in PIPELINE.chunks(7) {
        buffer.extend_from_slice(piece);
        if let Err(error) = take_requests(&mut parser, &mut buffer) {
            println!("-ERR {error}");
            return;
        }
    }
    println!("{} bytes left over", buffer.len());

    // Invalid input yields the same error text as Redis. A server then closes the connection.
    let mut parser = RequestParser::new(Limits::default());
    if let Err(error) = parser.parse(b"*1\r\n!boom\r\n") {
        println!("-ERR {error}");
    }
}

/// Prints each complete request and removes it from the buffer.
fn take_requests(parser: &mut RequestParser, buffer: &mut Vec<u8>) -> Result<(), RequestError> {
    loop {
        match parser.parse(buffer)? {
            Progress::Incomplete => return Ok(()),
            Progress::Skipped { consumed } => {
                println!("(empty request)");
                buffer.drain(..consumed);
            }
            Progress::Request { consumed } => {
                let words = parser.args(buffer).iter().map(String::from_utf8_lossy);
                println!("{}", words.collect::<Vec<_>>().join(" | "));
                buffer.drain(..consumed);
            }
        }
    }
}
