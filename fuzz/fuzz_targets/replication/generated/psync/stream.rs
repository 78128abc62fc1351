//! The replica returns exactly the writes of the complete units, acknowledges the right offsets,
//! and forwards the processed bytes.

use std::convert::Infallible;

use shoal_replication::{DisconnectReason, StreamCommand, StreamError};
use shoal_slots::ReplOffset;

use super::basics::{around, at, words};
use super::link::{Closed, Link};
use super::multibulk;
use super::records::{Record, Stream, Unit};
use super::resync::check_backpressure;

pub fn replicate(link: &mut Link<'_>, mut stream: Stream) -> Result<Infallible, Closed> {
    loop {
        process(link, &mut stream)?;
        acknowledge(link);
        link.disturb()?;
        if stream.sent == stream.bytes.len() {
            break;
        }
        let bytes = stream.next_read(link.draw);
        link.read(&bytes);
        if !bytes.is_empty() {
            check_backpressure(link, stream.sent - stream.processed);
        }
    }
    let (bytes, error) = match link.draw.below(4) {
        0 => (b"*1\r\n:1\r\n".into(), StreamError::NotACommand),
        1 => {
            let text = link
                .draw
                .pick(&["SELECT", "SELECT -1", "SELECT 4294967296", "SELECT x"]);
            (multibulk(&words(text)), StreamError::BadSelect)
        }
        _ => loop {
            link.wait(link.deadline())?;
            if link.draw.flag() {
                link.close()?;
            }
        },
    };
    // A link that has been up for long enough resets the backoff.
    link.wait(link.up_since.map(|it| it + link.config.retry_delay_max))?;
    link.feed(&bytes);
    assert!(link.replica.next_command(at(link.now)).is_none());
    link.position.replid = None;
    link.fail(Some(DisconnectReason::Stream(error)))
}

fn acknowledge(link: &mut Link<'_>) {
    let near = around(link.draw, link.position.offset);
    match link.draw.below(8) {
        0 => {
            link.ack_limit = link.draw.maybe(|_| near);
            link.replica.set_ack_limit(link.ack_limit.map(ReplOffset));
        }
        1 => {
            link.position.fsynced = link.draw.maybe(|_| ReplOffset(near));
            link.replica.set_fsynced(link.position.fsynced);
        }
        2..=4 => {
            link.replica.acknowledge_progress();
            if link.acked != Some(link.ack_offset()) {
                link.expect_ack();
            }
        }
        _ => {}
    }
    link.expect(&[]);
}

/// Applies the units that have arrived completely.
fn process(link: &mut Link<'_>, stream: &mut Stream) -> Result<(), Closed> {
    let (start, mut forwarded) = (stream.processed, Vec::new());
    let waiting = link.replica.received_offset().0 - link.replica.offset().0;
    assert_eq!(waiting as usize, stream.sent - start);
    while stream.units.front().is_some_and(|it| it.end <= stream.sent) {
        let unit = stream.units.pop_front().unwrap();
        let end = link.position.offset + (unit.end - stream.processed) as u64;
        if !apply(link, &unit, end, &mut forwarded) {
            link.replica.command_failed(at(link.now));
            forwarded.extend(link.replica.poll_stream().unwrap_or_default());
            assert_eq!(forwarded, stream.bytes[start..stream.processed]);
            link.position.replid = None;
            return link.fail(Some(DisconnectReason::NotApplicable));
        }
        (link.position.offset, stream.processed) = (end, unit.end);
    }
    assert!(link.replica.next_command(at(link.now)).is_none());
    forwarded.extend(link.replica.poll_stream().unwrap_or_default());
    assert_eq!(forwarded, stream.bytes[start..stream.processed]);
    // An incomplete unit may be larger than the limit. Later transactions are stored in parts.
    link.replica.config_mut().buffer_len_max = 0;
    assert!(link.replica.wants_bytes());
    Ok(())
}

/// Applies a unit that ends at the offset `end`. Returns `false` to simulate a failed write.
fn apply(link: &mut Link<'_>, unit: &Unit, end: u64, forwarded: &mut Vec<u8>) -> bool {
    let mut has_begun = false;
    for (index, record) in unit.records.iter().enumerate() {
        let position = &mut link.position;
        match record {
            Record::Select(db) => position.db = *db,
            Record::Epoch(shard, epoch) => position.epoch = Some((*shard, *epoch)),
            Record::Commit {
                offset,
                releases_lease,
            } => {
                (position.committed, position.is_released) = (Some(*offset), *releases_lease);
            }
            Record::GetAck => {
                position.last_write = end;
                link.expect_ack();
            }
            Record::Write(args) => {
                let (db, now) = (position.db, at(link.now));
                let expected = Some((args.clone(), multibulk(args), db, unit.is_transaction));
                let found = match has_begun {
                    true => link.replica.next_in_transaction(now),
                    false => link.replica.next_command(now),
                };
                assert_eq!(found.map(parts), expected);
                assert_eq!(link.replica.history(), link.position.history());
                if link.draw.one_in(40) {
                    return false;
                } else if link.draw.flag() {
                    forwarded.extend(link.replica.poll_stream().unwrap_or_default());
                }
                let mut lent = link.replica.lend_received().unwrap();
                assert_eq!(link.replica.selected_db(), db);
                assert_eq!(
                    lent.next_command(&mut link.replica, now).map(parts),
                    expected
                );
                let mut ahead = Vec::new();
                lent.find_ahead(|db, args| {
                    ahead.push((db, Vec::from_iter(args.iter().map(Vec::from))));
                    None::<()>
                });
                assert_eq!(ahead, writes(db, &unit.records[index..]));
                if link.draw.flag() {
                    lent.applied(&mut link.replica);
                    link.replica.take_back(lent);
                } else {
                    link.replica.take_back(lent);
                    link.replica.applied();
                }
                (link.position.last_write, has_begun) = (end, true);
            }
        }
    }
    if has_begun {
        assert!(!unit.is_transaction || link.replica.next_in_transaction(at(link.now)).is_none());
        assert!(link.replica.history().is_none_or(|it| it.offset.0 == end));
    }
    true
}

fn parts(command: StreamCommand<'_>) -> (Vec<Vec<u8>>, Vec<u8>, u32, bool) {
    let args = command.args.iter().map(Vec::from).collect();
    (args, command.raw.into(), command.db, command.in_transaction)
}

/// Returns the writes among `records`, each with its database.
fn writes(mut db: u32, records: &[Record]) -> Vec<(u32, Vec<Vec<u8>>)> {
    let mut writes = Vec::new();
    for record in records {
        match record {
            Record::Select(selected) => db = *selected,
            Record::Write(args) => writes.push((db, args.clone())),
            _ => {}
        }
    }
    writes
}
