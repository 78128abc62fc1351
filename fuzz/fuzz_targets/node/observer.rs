//! Fuzzes the cluster observer with arbitrary replies from nodes. Its reports must stay consistent.
#![no_main]

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::BytesMut;
use libfuzzer_sys::fuzz_target;
use shoal_observer::{Message, Observer, Response};
use shoal_resp::{Decoder, Frame, Limits};
use shoal_slots::{Instant, Now};

/// Number of clock advances per input.
const TICKS: u64 = 40;

fuzz_target!(|data: &[u8]| {
    let mut input = BytesMut::from(data);
    let mut decoder = Decoder::new(Limits::default());
    let mut next = || decoder.decode(&mut input).ok().flatten();
    let mut now = Now {
        instant: Instant::from_micros(1),
        unix_micros: 1_800_000_000_000_000,
    };
    let mut observer = Observer::new(vec!["127.0.0.1:7000".into()], now);
    let mut owners = BTreeMap::new();
    for _ in 0..TICKS {
        while let Some(question) = observer.poll_request(now) {
            let frames: Vec<Frame> = question.commands().map_while(|_| next()).collect();
            let answer = if frames.is_empty() {
                Response::Silence("the input has ended".into())
            } else {
                Response::Replies {
                    frames,
                    took: Duration::from_micros(100),
                }
            };
            observer.handle_response(now, &question, answer);
        }
        while let Some(message) = observer.poll_message(now) {
            check(message, &mut owners);
        }
        let passed = observer.poll_timeout().since(now.instant);
        let passed = passed.clamp(Duration::from_millis(1), Duration::from_secs(1));
        now.instant += passed;
        now.unix_micros += passed.as_micros() as u64;
    }
    let mut owners = BTreeMap::new();
    for message in observer.current_state(now) {
        check(message, &mut owners);
    }
    // A full snapshot must not assign more slots than exist.
    let slots: usize = owners.values().sum();
    assert!(slots <= 16_384, "{slots}");
});

fn check(message: Message, owners: &mut BTreeMap<String, usize>) {
    match message {
        Message::Cluster(cluster) => assert!(cluster.served <= 16_384),
        Message::Nodes(nodes) => {
            for node in nodes.nodes {
                let sizes = node.slots.iter().map(|(first, last)| {
                    assert!(first <= last && *last < 16_384);
                    usize::from(last - first) + 1
                });
                owners.insert(node.id, sizes.sum());
                let rates = [node.rate, node.input, node.output];
                assert!(
                    rates
                        .into_iter()
                        .flatten()
                        .all(|rate| rate.is_finite() && rate >= 0.0)
                );
            }
        }
        Message::Heat(heat) => {
            assert_eq!(heat.keys.len(), 256);
            assert!(
                heat.load
                    .iter()
                    .all(|load| load.is_finite() && *load >= 0.0)
            );
        }
        Message::Findings(findings) => {
            let has_text = |finding: &shoal_observer::Finding| {
                !finding.title.is_empty() && !finding.advice.is_empty()
            };
            assert!(findings.findings.iter().all(has_text));
        }
        _ => {}
    }
}
