//! The incarnation file has its documented text. A claim is accepted exactly if the loaded data
//! proves it, and the node acknowledges nothing that a claim on disk does not cover.

use shoal_replication::{ClaimKeeper, History, LoadedData, SyncNode};
use shoal_slots::{Incarnation, ReplOffset};

use super::basics::{around, node, replid};
use super::draw::Draw;
use super::leader::{Leader, shard};

const NOTHING: Option<ReplOffset> = Some(ReplOffset(0));
const SYNCED: Option<ReplOffset> = Some(ReplOffset(7));

pub fn check(draw: &mut Draw) {
    let mut sync = Leader::replica(shard(1, 1, 2)).node;
    // The node generates small incarnations, which must differ from this one.
    sync.restore(Incarnation(draw.number(u64::MAX).max(9)));
    check_startup(draw, &sync);
    check_always(draw, &mut sync);
    check_shutdown(draw, &mut sync);
}

fn line(sync: &SyncNode, data: Option<LoadedData>) -> String {
    let data = match data {
        Some(LoadedData::Aof(size)) => format!("aof {size}"),
        Some(LoadedData::Rdb(History { replid, offset })) => format!("rdb {replid} {offset}"),
        _ => "always".into(),
    };
    format!(
        "{} {} {:016x} {data}\n",
        node(0),
        sync.shard().id,
        sync.incarnation().0
    )
}

/// Returns the files with this size or offset.
fn files(is_aof: bool, mut history: History, size: u64) -> LoadedData {
    history.offset.0 = size;
    if is_aof {
        LoadedData::Aof(size)
    } else {
        LoadedData::Rdb(history)
    }
}

fn history(draw: &mut Draw) -> History {
    History {
        replid: replid(draw),
        offset: ReplOffset(0),
    }
}

/// Calls `advance` for an AOF that ends at 5 and is synced up to `durable`.
fn advance(keeper: &mut ClaimKeeper, sync: &SyncNode, durable: u64) -> Option<ReplOffset> {
    keeper.advance(sync, 5, |position| position <= durable, SYNCED)
}

fn check_startup(draw: &mut Draw, sync: &SyncNode) {
    let (is_aof, own, size) = (draw.flag(), history(draw), draw.number(1 << 62));
    let claimed = (!is_aof || draw.flag()).then(|| files(is_aof, own, size));
    let (mut text, mut found_size, other) =
        (line(sync, claimed), around(draw, size), history(draw));
    let (mut loaded, defect) = (Some(files(is_aof, own, found_size)), draw.below(14));
    match defect {
        0 => text = text.replace(node(0).as_str(), node(1).as_str()),
        1 => text = text.replace(sync.shard().id.as_str(), node(1).as_str()),
        2 => loaded = None,
        3 => loaded = Some(files(!is_aof, own, size)),
        4 => loaded = Some(files(false, other, size)),
        5 => drop(text.pop()),
        6 => text = text.replace('\n', " 1\n"),
        _ if claimed.is_none() => found_size = size,
        _ => {}
    }
    let mut keeper = ClaimKeeper::new(node(0));
    keeper.begin_startup();
    keeper.handle_read(text.as_bytes());
    assert!(keeper.is_unchecked());
    let (is_proven, is_parsed) = (defect > 6 && found_size >= size, !(5..=6).contains(&defect));
    assert_eq!(
        keeper.check(loaded, sync),
        is_proven.then(|| sync.incarnation())
    );
    assert_eq!(
        keeper.poll_update(),
        (is_parsed && !is_proven).then(String::new)
    );
    keeper.handle_read(b"");
    assert_eq!(
        (keeper.is_unchecked(), keeper.survives_crash()),
        (false, is_proven && claimed.is_none())
    );
    assert_eq!(
        (advance(&mut keeper, sync, 5), keeper.poll_update()),
        (NOTHING, None)
    );
    if is_proven {
        // Only `always` stays true while the node runs.
        let syncs_always = draw.flag();
        keeper.set_syncs_always(syncs_always);
        keeper.finish_startup();
        let stays = syncs_always && claimed.is_none();
        assert_eq!(
            advance(&mut keeper, sync, 4),
            if stays { SYNCED } else { NOTHING }
        );
        assert_eq!(keeper.poll_update(), (!stays).then(String::new));
    }
}

fn check_always(draw: &mut Draw, sync: &mut SyncNode) {
    let mut keeper = ClaimKeeper::new(node(0));
    keeper.clear();
    assert_eq!(keeper.poll_update(), Some(String::new()));
    keeper.handle_cleared();
    keeper.set_syncs_always(true);
    // The claim waits for an AOF with the dataset, and for the fsync of all earlier writes.
    assert_eq!(keeper.advance(sync, 1, |_| true, None), None);
    if draw.flag() {
        assert_eq!(keeper.advance(sync, 2, |_| false, SYNCED), SYNCED);
        keeper.set_syncs_always(false);
        assert_eq!(advance(&mut keeper, sync, 5), None);
        keeper.set_syncs_always(true);
    }
    assert_eq!(
        (advance(&mut keeper, sync, 4), keeper.poll_update()),
        (SYNCED, None)
    );
    assert_eq!(
        keeper.advance(sync, 9, |position| position <= 5, SYNCED),
        SYNCED
    );
    assert_eq!(
        (keeper.poll_update(), keeper.poll_update()),
        (Some(line(sync, None)), None)
    );
    keeper.handle_cleared();
    assert_eq!(
        (advance(&mut keeper, sync, 5), keeper.survives_crash()),
        (SYNCED, false)
    );
    keeper.handle_written();
    assert!(keeper.survives_crash());
    assert_eq!(
        (
            keeper.advance(sync, 9, |_| false, None),
            keeper.poll_update()
        ),
        (NOTHING, None)
    );

    let is_renewed = draw.flag();
    match is_renewed {
        true => sync.renew(),
        false => keeper.set_syncs_always(false),
    }
    assert_eq!(
        (advance(&mut keeper, sync, 5), keeper.survives_crash()),
        (NOTHING, false)
    );
    assert_eq!(
        keeper.poll_update(),
        Some(if is_renewed {
            line(sync, None)
        } else {
            String::new()
        })
    );
    assert_eq!(
        (advance(&mut keeper, sync, 5), keeper.poll_update()),
        (NOTHING, None)
    );
    keeper.handle_cleared();
    assert_eq!(advance(&mut keeper, sync, 5), SYNCED.filter(|_| is_renewed));
}

fn check_shutdown(draw: &mut Draw, sync: &mut SyncNode) {
    let (mut keeper, has_data) = (ClaimKeeper::new(node(0)), !draw.one_in(4));
    let data = files(draw.flag(), history(draw), draw.number(u64::MAX));
    if !has_data {
        sync.begin_resync();
    }
    keeper.begin_shutdown(data, sync);
    assert_eq!(
        (advance(&mut keeper, sync, 5), keeper.poll_update()),
        (None, None)
    );
    assert_eq!(
        (keeper.is_shutting_down(), keeper.may_exit()),
        (has_data, false)
    );
    assert_eq!(keeper.delay_exit(), has_data);
    if !has_data {
        return assert_eq!(advance(&mut keeper, sync, 5), NOTHING);
    } else if draw.one_in(4) {
        // The files belong to the earlier incarnation.
        sync.renew();
        advance(&mut keeper, sync, 5);
        return assert_eq!((keeper.poll_update(), keeper.may_exit()), (None, true));
    }
    assert_eq!(
        (advance(&mut keeper, sync, 5), keeper.poll_update()),
        (NOTHING, Some(line(sync, Some(data))))
    );
    keeper.handle_cleared();
    assert!(!keeper.may_exit());
    keeper.handle_written();
    assert_eq!(
        (
            advance(&mut keeper, sync, 5),
            keeper.may_exit(),
            keeper.survives_crash()
        ),
        (NOTHING, true, false)
    );
    keeper.cancel_shutdown();
    assert!(!keeper.is_shutting_down() && !keeper.may_exit());
    assert_eq!(
        (advance(&mut keeper, sync, 5), keeper.poll_update()),
        (NOTHING, Some(String::new()))
    );
}
