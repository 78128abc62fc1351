//! Measures the work of the granting node for one use of the topology lock.

#![allow(missing_docs, reason = "criterion generates an undocumented function")]

#[path = "../src/lock/grantor.rs"]
#[allow(dead_code, reason = "the benchmark has no faults")]
mod grantor;

use core::hint::black_box;

use criterion::{Criterion, criterion_group, criterion_main};
use grantor::{Grant, Grantor, Input, Output, View};

fn lock(criterion: &mut Criterion) {
    let mut grantor = Grantor::new(0);
    let mut view = View {
        version: 0,
        grant: None,
        is_node_gone: false,
        has_majority: true,
    };
    // Handles a command, commits its write, and returns the reply.
    let mut execute = |command| {
        let [Output::Write(grant)] = grantor.handle(&view, black_box(command))[..] else {
            return None;
        };
        (view.version, view.grant) = (view.version + 1, grant);
        let written = Input::Written { is_decided: true };
        grantor.handle(&view, written).pop()
    };
    let mut grant = Grant {
        node: 0,
        serial: 0,
        is_autopilot: false,
    };
    let mut cycle = || {
        grant.serial += 1;
        [Input::Acquire(7, grant), Input::Release(7)].map(&mut execute)
    };
    assert_eq!(
        cycle(),
        [Output::Granted(7, 1), Output::Released(7)].map(Some)
    );
    criterion.bench_function("acquire and release", |it| it.iter(&mut cycle));
}

criterion_group!(benches, lock);
criterion_main!(benches);
