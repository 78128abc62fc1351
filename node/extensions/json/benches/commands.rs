//! Measures the main commands through a [`Store`], which includes decoding the reply.

#![allow(missing_docs, reason = "criterion_group! defines a public function")]
#![allow(clippy::unwrap_used, reason = "a benchmark may fail")]

use criterion::{Criterion, criterion_group, criterion_main};
use shoal_keyspace::{Extensions, KeyspaceConfig, Store, UnixMillis};

/// Returns a container of about `bytes` bytes, with the items that `item` formats.
fn container(brackets: [char; 2], bytes: usize, item: fn(usize) -> String) -> String {
    let items: Vec<_> = (0..bytes / item(100).len()).map(item).collect();
    format!("{}{}{}", brackets[0], items.join(","), brackets[1])
}

fn commands(criterion: &mut Criterion) {
    let extensions = Extensions::new([&shoal_json::JSON]).unwrap();
    let mut store =
        Store::with_config(KeyspaceConfig::standalone(1).with_extensions(extensions), 1);
    let record =
        |n| format!(r#"{{"id":{n},"name":"customer {n}","score":{n}.5,"tags":["a","b"]}}"#);
    for (size, bytes) in [("1 KB", 1000), ("1 MB", 1_000_000)] {
        let records = container(['[', ']'], bytes, record);
        let members = container(['{', '}'], bytes, |n| format!(r#""field{n}":"value {n}""#));
        for (shape, document, path) in [
            ("records", &records, "$[8].name"),
            ("members", &members, "$.field25"),
        ] {
            let mut group = criterion.benchmark_group(format!("{shape}, {size}"));
            let rows: [(&str, &[&[&str]]); 4] = [
                ("set document", &[&["JSON.SET", "k", "$", document]]),
                ("get document", &[&["JSON.GET", "k"]]),
                ("get path", &[&["JSON.GET", "k", path]]),
                (
                    "set path",
                    &[
                        &["JSON.SET", "k", path, "1"],
                        &["JSON.SET", "k", path, "\"text\""],
                    ],
                ),
            ];
            store.call(UnixMillis(0), rows[0].1[0]).unwrap();
            for (name, commands) in rows {
                let mut commands = commands.iter().cycle();
                group.bench_function(name, |bencher| {
                    bencher.iter(|| store.call(UnixMillis(0), commands.next().unwrap()).unwrap());
                });
            }
        }
    }
}

criterion_group!(benches, commands);
criterion_main!(benches);
