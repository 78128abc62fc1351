//! The backlog keeps exactly the chunks that its size and the slowest replica require. A spool
//! relieves it of old bytes, and the replica still receives the whole stream.

use bytes::Bytes;
use shoal_replication::{BACKLOG_SIZE_MIN, Backlog, CloseReason, PrimaryConfig, PrimaryEvent};
use shoal_slots::{Now, ReplOffset};

use super::basics::{around, drain};
use super::draw::Draw;
use super::lag::{KEY, primary_with_replica};

const CHUNK: u64 = BACKLOG_SIZE_MIN;

/// Returns bytes with a prime period, so that those from a wrong offset differ.
fn pattern(len: u64) -> Vec<u8> {
    let mut bytes = Vec::from_iter(0..251).repeat(len as usize / 251 + 1);
    bytes.truncate(len as usize);
    bytes
}

/// Returns a number next to a multiple of the chunk length.
fn chunks(draw: &mut Draw, max: usize) -> u64 {
    let count = draw.below(max + 1) as u64;
    around(draw, count * CHUNK)
}

pub fn check(draw: &mut Draw) {
    let (base, mut size, stream) = (draw.number(1 << 62), chunks(draw, 2), pattern(9 * CHUNK));
    let (mut backlog, mut start, mut end) = (Backlog::new(size, ReplOffset(base)), 0, 0);
    for round in 0..8 {
        let new_end = chunks(draw, 8).clamp(end, end + 3 * CHUNK);
        let bytes = &stream[end as usize..new_end as usize];
        match round % 2 {
            0 => backlog.append(bytes),
            _ => backlog.append_shared(&bytes.to_vec().into()),
        }
        end = new_end;
        if draw.one_in(4) {
            size = chunks(draw, 3);
            backlog.resize(size);
        }
        let slowest = draw.maybe(|draw| chunks(draw, 8));
        backlog.trim(slowest.map(|it| ReplOffset(base + it)));
        let needed = end
            .saturating_sub(size.max(CHUNK))
            .min(slowest.unwrap_or(end));
        start = start.max(needed / CHUNK * CHUNK);
        assert_eq!(
            (backlog.start().0, backlog.end().0),
            (base + start, base + end)
        );
        assert_eq!((backlog.len(), backlog.is_empty()), (end - start, end == 0));
        assert_eq!(backlog.size(), size.max(CHUNK));
        let used = (end - start).next_multiple_of(CHUNK);
        assert!((used..used + CHUNK + 1024).contains(&(backlog.memory() as u64)));
        for offset in [start, end, chunks(draw, 8)].map(|it| around(draw, it)) {
            let piece = offset as usize..end.min((offset / CHUNK + 1) * CHUNK) as usize;
            let expected = (start..=end).contains(&offset).then(|| &stream[piece]);
            assert_eq!(backlog.read(ReplOffset(base + offset)), expected);
            assert_eq!(
                backlog.covers(ReplOffset(base + offset)),
                expected.is_some()
            );
        }
    }
}

/// The queue of chunks shrinks once a replica that was over 256 chunks behind has caught up.
pub fn check_catch_up(draw: &mut Draw) {
    let (count, block) = (257 + draw.below(300) as u64, pattern(CHUNK + 251).into());
    let chunk = |index: u64| Bytes::slice(&block, index as usize % 251..).split_to(CHUNK as usize);
    let mut backlog = Backlog::new(CHUNK, ReplOffset(0));
    (0..count).for_each(|index| backlog.append_shared(&chunk(index)));
    let peak = backlog.memory() as u64 - count * CHUNK;
    let kept = 1 + draw.below(8) as u64;
    backlog.trim(Some(ReplOffset((count - kept) * CHUNK)));
    assert_eq!(backlog.len(), kept * CHUNK);
    assert!(backlog.memory() as u64 - kept * CHUNK <= peak / 2);
    for index in count - kept..count {
        assert!(backlog.read(ReplOffset(index * CHUNK)) == Some(&chunk(index)));
    }
}

pub fn check_spool(draw: &mut Draw) {
    let (mut config, now, stream) = (PrimaryConfig::new(), Now::default(), pattern(5 * CHUNK));
    config.backlog_size = CHUNK;
    let mut primary = primary_with_replica(config, "eof");
    primary.feed_without_select(&stream);
    let (mut sent, spooled) = (chunks(draw, 1), chunks(draw, 3) + CHUNK);
    primary.begin_spool();
    primary.extend_spool(spooled - 1);
    primary.begin_spool();
    primary.extend_spool(1);
    primary.output_written(now, KEY, sent as usize);
    let start = spooled / CHUNK * CHUNK;
    assert_eq!(primary.backlog().unwrap().start().0, start);
    assert_eq!(primary.spooled(), Some(ReplOffset(spooled)));

    while sent < start && !draw.one_in(5) {
        assert!(
            primary.output(KEY).is_empty() && primary.spool_readers().eq([(KEY, ReplOffset(sent))])
        );
        primary.supply_spooled(KEY, ReplOffset(sent + 1), "stale".into());
        let end = chunks(draw, 4).clamp(sent + 1, start);
        primary.supply_spooled(
            KEY,
            ReplOffset(sent),
            stream[sent as usize..end as usize].to_vec().into(),
        );
        assert_eq!(drain(|| primary.poll_event()), [PrimaryEvent::Output(KEY)]);
        let part = draw.number(end - sent - 1);
        for len in [part, end - sent - part] {
            assert_eq!(
                (
                    primary.supplied_len() as u64,
                    primary.spool_readers().count()
                ),
                (end - sent, 0)
            );
            let pieces = Vec::from_iter(
                [primary.output(KEY)]
                    .into_iter()
                    .chain(primary.later_output(KEY)),
            );
            let available = if end < start { end } else { 5 * CHUNK };
            assert!(pieces.concat() == stream[sent as usize..available as usize]);
            primary.output_written(now, KEY, len as usize);
            sent += len;
        }
    }
    if sent >= start && draw.flag() {
        // The spool ends once the backlog has moved beyond it.
        primary.output_written(now, KEY, (5 * CHUNK - sent) as usize);
        primary.extend_spool(0);
        assert_eq!(primary.spooled().is_some(), spooled >= 4 * CHUNK);
    }
    primary.end_spool(now);
    let reason = CloseReason::LagLimit {
        lag: 5 * CHUNK - sent,
    };
    let event = (sent < start).then_some(PrimaryEvent::Close {
        replica: KEY,
        reason,
    });
    assert_eq!(
        (drain(|| primary.poll_event()), primary.spooled()),
        (Vec::from_iter(event), None)
    );
}
