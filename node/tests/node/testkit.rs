//! The client on which the other tests rely.

use std::io::{self, Read, Write};

use crate::harness::{Connection, text_of};

/// A stream on which every other read is interrupted, and the rest return one byte.
struct Interrupting {
    input: &'static [u8],
    is_interrupted: bool,
}

impl Read for Interrupting {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.is_interrupted = !self.is_interrupted;
        match self.is_interrupted {
            true => Err(io::ErrorKind::Interrupted.into()),
            false => self.input.read(&mut buffer[..1]),
        }
    }
}

impl Write for Interrupting {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn connection_repeats_interrupted_reads() {
    let mut connection = Connection::over(Interrupting {
        input: b"+PONG\r\n",
        is_interrupted: false,
    });
    assert_eq!(text_of(&connection.ask(&["PING"]).unwrap()), "PONG");
    let end = connection.receive().unwrap_err();
    assert_eq!(end.kind(), io::ErrorKind::UnexpectedEof);
}
