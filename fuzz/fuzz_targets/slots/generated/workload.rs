//! Runs generated requests while the model moves slots, fails over and rejects commands.
//!
//! A reply must belong to its request. A write executes as often as its result states, requests
//! for one key execute in order, and a request fails only for a reason that the run has supplied.

use std::collections::BTreeSet;
use std::time::Duration;

use shoal_client::{Cause, Destination, Error, Request, RequestId};

use super::draw::Draw;
use super::model::{Cluster, Driver, Fault, configure, slot_of, words};

struct Submitted {
    id: RequestId,
    /// A word that no other request contains.
    label: String,
    keys: Vec<&'static str>,
    is_write: bool,
    /// The sequence, and whether the request is confirmed. `None` if it is not ordered.
    group: Option<(u64, bool)>,
    is_canceled: bool,
}

impl Submitted {
    fn precedes(&self, later: &Self) -> bool {
        let shares_key = self.keys.iter().any(|key| later.keys.contains(key));
        self.id < later.id && self.group.is_some() && self.group == later.group && shares_key
    }
}

pub fn check(draw: &mut Draw) {
    let config = configure(draw);
    let mut driver = draw.pick(&[Driver::new, Driver::start])(draw, &config);
    let (is_lossy, cancels) = (draw.one_in(3), draw.one_in(3));
    let mut all: Vec<Submitted> = Vec::new();
    for _ in 0..draw.pick(&[12, 60]) {
        driver.poll();
        let links = driver.open_links();
        let link = (!links.is_empty()).then(|| draw.pick(&links));
        match (draw.below(16), link) {
            (0..=5, _) => all.push(submit(draw, &mut driver, all.len())),
            (6..=8, Some(link)) => {
                driver.write(link, draw.pick(&[1, 40, usize::MAX, usize::MAX]));
                for _ in 0..draw.below(6) {
                    driver.serve(link);
                }
            }
            (9 | 10, _) => change(draw, &mut driver.cluster),
            (11, _) => driver.refuse("{", draw.pick(&["LOADING now", "CLUSTERDOWN now"])),
            (12, Some(link)) if is_lossy && draw.flag() => driver.disconnect(link),
            (12, _) if is_lossy => driver.fault("{", Fault::Close),
            (13, _) if cancels && !all.is_empty() => {
                let index = all.len() - 1 - draw.below(all.len().min(4));
                all[index].is_canceled = true;
                driver.cancel(all[index].id);
            }
            (14, _) => {
                driver.now += Duration::from_millis(draw.number(10));
                driver.client.handle_timeout(driver.now);
            }
            _ if draw.flag() => driver.settle(),
            _ => {}
        }
    }
    driver.settle();
    end_migration(&mut driver.cluster);
    let results = Vec::from_iter(all.iter().map(|it| driver.finish(it.id).0));
    driver.wait(config.max_backoff);

    let may_have_run = |index: usize| !matches!(results[index], Err(Error::NotApplied(_)));
    for (index, (request, result)) in all.iter().zip(&results).enumerate() {
        let executions = driver.executions(&request.label);
        let Err(error) = result else {
            let position = driver.position(request.id);
            assert!(driver.cluster.executed[position].0.contains(&request.label));
            assert!(executions == 1 || !request.is_write, "a write was repeated");
            for (earlier, result) in all.iter().zip(&results) {
                let conflicts = earlier.precedes(request) && (earlier.is_write || request.is_write);
                if conflicts && result.is_ok() {
                    assert!(
                        driver.position(earlier.id) < position,
                        "the order has changed"
                    );
                }
            }
            continue;
        };
        assert!(
            !request.is_write || executions <= may_have_run(index).into(),
            "{error:?}"
        );
        let is_justified = match error {
            _ if request.is_canceled => true,
            Error::NotApplied(Cause::Overtaken) => (0..all.len())
                .any(|it| request.precedes(&all[it]) && all[it].is_write && may_have_run(it)),
            Error::OutcomeUnknown(Cause::Disconnected(..) | Cause::Unconfirmed { .. }) => {
                request.is_write && is_lossy
            }
            _ => false,
        };
        assert!(is_justified, "{} has failed: {error:?}", request.label);
    }
}

fn submit(draw: &mut Draw, driver: &mut Driver, serial: usize) -> Submitted {
    let mut keys = draw
        .pick(&[
            ["{a}1", "{a}2", "{a}3"],
            ["{a}2", "{a}1", "{a}3"],
            ["{b}1", "{b}2", "{b}3"],
        ])
        .to_vec();
    keys.truncate(draw.pick(&[1, 1, 1, 2, 3]));
    let destination = match draw.below(6) {
        0 => Destination::slot(slot_of(keys[0])),
        1 => Destination::keys(slot_of(keys[0]), [""; 0]),
        2 | 3 if keys.len() == 1 => Destination::key(keys[0]),
        _ => Destination::keys(slot_of(keys[0]), &keys),
    };
    let (label, name) = (
        format!("<{serial}>"),
        draw.pick(&["GET", "SET", "SET", "EVAL"]),
    );
    let command = format!("{name} {} {label}", keys.join(" "));
    let mut request = match draw.one_in(4) {
        true => Request::transaction(destination, [vec!["GET", keys[0]], words(&command)]),
        false => Request::new(destination, &words(&command)),
    };
    if draw.flag() {
        request = request.or_by_digest(&words(&format!(
            "EVALSHA {:040}{}",
            0,
            &command[name.len()..]
        )));
    }
    let (is_write, sequence) = (name != "GET", draw.pick(&[0, 0, 0, 1]));
    let (is_confirmed, is_blocking) = (draw.one_in(6), draw.one_in(12));
    if !is_write {
        request = request.read_only();
    }
    if is_confirmed {
        request = request.confirmed(1, Duration::from_secs(1));
    }
    if is_blocking {
        request = request.blocking(Duration::from_secs(1));
    }
    Submitted {
        id: driver.submit(request.in_sequence(sequence)),
        label,
        keys,
        is_write,
        group: (!is_blocking).then_some((sequence, is_confirmed)),
        is_canceled: false,
    }
}

fn change(draw: &mut Draw, cluster: &mut Cluster) {
    let node = draw.below(6);
    let primary = cluster.primary_of[node].unwrap_or(node);
    match (draw.below(5), &mut cluster.migration) {
        (0, _) => cluster.has_script = false,
        (1, Some(_)) => end_migration(cluster),
        (_, Some((_, arrived))) => drop(arrived.insert(format!("{{a}}{}", 1 + draw.below(3)))),
        (1, None) => cluster.promote(node),
        (2, None) => cluster.owners[draw.below(2)] = primary,
        (_, None) if primary != cluster.owners[0] => {
            cluster.migration = Some((primary, BTreeSet::from(["{a}1".into()])));
        }
        _ => {}
    }
}

fn end_migration(cluster: &mut Cluster) {
    if let Some((target, _)) = cluster.migration.take() {
        cluster.owners[0] = target;
    }
}
