//! Compares the output of an `AofWriter` with the expected SELECT commands and timestamps, and
//! checks the detection of a file's format.

use shoal_aof::{AofWriter, FileFormat, UnixMillis};

use super::draw::Draw;
use super::multibulk::multibulk;

pub fn check(draw: &mut Draw) {
    let (mut writer, mut file, mut expected) = (AofWriter::default(), Vec::new(), Vec::new());
    let (mut selected, mut has_timestamps, mut latest) = (None, false, 0);
    let mut millis = draw.number(1 << 41) as i64;
    for _ in 0..10 {
        // The wall clock can also go back.
        millis += draw.pick(&[0, 1, 999, 1000, -1500]);
        if draw.one_in(4) {
            has_timestamps = !draw.one_in(3);
            writer.set_timestamps(has_timestamps);
        }
        if draw.one_in(6) {
            selected = None;
            writer.forget_db();
        }
        if has_timestamps && millis / 1000 > latest {
            latest = millis / 1000;
            expected.extend(format!("#TS:{latest}\r\n").bytes());
        }
        let (command, db) = (multibulk(&[draw.bytes(5)]), draw.pick(&[0, 0, 1, u32::MAX]));
        if draw.one_in(4) {
            writer.multi_or_exec(&mut file, UnixMillis(millis), &command);
        } else {
            writer.command(&mut file, UnixMillis(millis), db, &command);
            if selected.replace(db) != Some(db) {
                expected.extend(multibulk(&["SELECT".into(), db.to_string().into()]));
            }
        }
        expected.extend(command);
    }
    assert_eq!(file, expected);

    let (start, decisive, format) = draw.pick(&[
        ("REDIS0011", 5, FileFormat::Rdb),
        ("VALKEY080", 6, FileFormat::Rdb),
        ("REDIX0011", 5, FileFormat::Commands),
        ("*1\r\n$1\r\na", 1, FileFormat::Commands),
    ]);
    let len = draw.below(start.len());
    assert_eq!(
        FileFormat::of(&start.as_bytes()[..len]),
        (len >= decisive).then_some(format)
    );
}
