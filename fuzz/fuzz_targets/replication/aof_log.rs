//! Fuzzes the AOF reader. The first byte selects the read size.
//!
//! The result must not depend on the read size. The prefix reported as valid must be a complete
//! AOF, and the parsed commands must round-trip.
//!
//! Each input also seeds a generated AOF, whose entries must be read exactly.
#![no_main]

#[path = "../shared/draw.rs"]
mod draw;
#[path = "generated/aof_log.rs"]
mod generated;
#[path = "../shared/multibulk.rs"]
mod multibulk;
#[path = "generated/aof_writer.rs"]
mod writer;

use libfuzzer_sys::fuzz_target;
use shoal_aof::{AofEntry, AofError, AofLimits, AofReader, TruncatedAof};

#[derive(Debug, Eq, PartialEq)]
struct Parsed {
    /// The raw bytes of each command.
    commands: Vec<Vec<u8>>,
    annotations: usize,
    error: Option<AofError>,
    end: Result<(), TruncatedAof>,
    valid_len: u64,
}

fn read(file: &[u8], piece: usize) -> Parsed {
    let limits = AofLimits {
        bulk_len_max: 1 << 20,
        line_len_max: 64,
    };
    let mut reader = AofReader::new(limits);
    let (mut commands, mut annotations, mut error) = (Vec::new(), 0, None);
    'file: for piece in file.chunks(piece) {
        reader.feed(piece);
        loop {
            match reader.next() {
                Ok(Some(AofEntry::Command { raw, args, .. })) => {
                    assert!(args.first().is_some());
                    assert_eq!(args.len(), args.iter().count(), "every argument is there");
                    commands.push(raw.to_vec());
                }
                Ok(Some(AofEntry::Annotation { .. })) => annotations += 1,
                Ok(None) => break,
                Err(found) => {
                    error = Some(found);
                    break 'file;
                }
            }
        }
    }
    // After an error, the amount of unread input depends on the read size, so do not compare it.
    let end = if error.is_none() {
        reader.finish()
    } else {
        Ok(())
    };
    Parsed {
        commands,
        annotations,
        error,
        end,
        valid_len: reader.valid_len(),
    }
}

fuzz_target!(|data: &[u8]| {
    generated::check(&mut draw::Draw::new(data));
    writer::check(&mut draw::Draw::new(data));
    let Some((&choice, file)) = data.split_first() else {
        return;
    };
    let whole = read(file, file.len().max(1));
    assert_eq!(whole, read(file, usize::from(choice) + 1));
    assert!(whole.valid_len <= file.len() as u64);

    let kept = read(&file[..whole.valid_len as usize], 7);
    assert_eq!((kept.error, kept.end), (None, Ok(())));
    assert!(whole.commands.starts_with(&kept.commands));

    let again = read(&whole.commands.concat(), 5);
    assert_eq!((again.commands, again.error), (whole.commands, None));
});
