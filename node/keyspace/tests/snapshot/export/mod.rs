//! Tests of `SlotExporter`, whose output is applied to a second keyspace.

mod model;
mod pieces;
mod workload;

use shoal_keyspace::{ExportEncoding, Keyspace, KeyspaceConfig, Propagation, SlotExporter};
use shoal_resp::write_command;
use shoal_slots::{Slot, SlotSet, UnixMillis};

use crate::common::Node;

const DATABASES: usize = 3;
const ENCODINGS: [ExportEncoding; 2] = [ExportEncoding::Commands, ExportEncoding::Compact];

/// A source and a target that are connected by an exporter.
struct Migration {
    source: Node,
    target: Node,
    /// `None` until the export starts.
    exporter: Option<SlotExporter>,
    now: i64,
    /// All output of the exporter.
    stream: Vec<u8>,
}

impl Migration {
    fn new(seed: u64) -> Self {
        let node = |seed| {
            let mut config = KeyspaceConfig::cluster();
            config.databases = DATABASES as u16;
            Node::new(Keyspace::new(config, seed))
        };
        Self {
            source: node(seed),
            target: node(!seed),
            exporter: None,
            now: 1_700_000_000_000,
            stream: Vec::new(),
        }
    }

    /// Starts to export the slots of `tags`.
    fn start(&mut self, tags: &[&str], encoding: ExportEncoding) {
        let slots: SlotSet = tags
            .iter()
            .map(|tag| Slot::of_key(tag.as_bytes()))
            .collect();
        let mut exporter = SlotExporter::new(slots);
        exporter.set_encoding(encoding);
        self.exporter = Some(exporter);
    }

    fn exporter(&self) -> &SlotExporter {
        self.exporter.as_ref().unwrap()
    }

    /// Runs a space-separated command on the source, and returns the reply.
    fn run(&mut self, command: &str) -> Vec<u8> {
        self.run_args(&command.split(' ').map(str::as_bytes).collect::<Vec<_>>())
    }

    fn run_args(&mut self, args: &[&[u8]]) -> Vec<u8> {
        let reply = self.source.run(args, self.now);
        self.propagate(self.source.db, args);
        reply
    }

    /// Runs active expiry of keys and hash fields on the source.
    fn expire(&mut self) {
        let (source, now) = (&mut self.source, UnixMillis(self.now));
        source.effects.clear();
        source.keyspace.expire_cycle(now, 20, &mut source.effects);
        self.propagate(0, &[]);
        let source = &mut self.source;
        source.effects.clear();
        let report = source.keyspace.expire_fields(now, 200, &mut source.effects);
        self.propagate(report.db, &[]);
    }

    /// Records the effects of the last execution. `args` is empty for active expiry.
    fn propagate(&mut self, db: usize, args: &[&[u8]]) {
        self.emit(|exporter, source, out| {
            let mut record = |db, args: &[&[u8]]| {
                let mut command = Vec::new();
                write_command(&mut command, args);
                exporter.record(&source.keyspace, db, &command, out);
            };
            for expired in &source.effects.expired {
                record(expired.db, &[b"DEL", &expired.key]);
            }
            match &source.effects.propagation {
                _ if source.effects.dirty == 0 && !args.is_empty() => {}
                Propagation::Verbatim if !args.is_empty() => record(db, args),
                Propagation::Instead(commands) => {
                    for command in commands {
                        record(db, &command.iter().map(Vec::as_slice).collect::<Vec<_>>());
                    }
                }
                Propagation::Verbatim | Propagation::Nothing => {}
            }
        });
    }

    /// Advances the export, and returns the number of bytes that were written.
    fn advance(&mut self, budget: usize) -> usize {
        self.emit(|exporter, source, out| exporter.advance(&source.keyspace, budget, out))
    }

    fn flush(&mut self) {
        self.emit(|exporter, source, out| exporter.flush(&source.keyspace, out));
    }

    fn finish(&mut self) {
        while self.exporter().has_work() {
            self.advance(64 * 1024);
        }
    }

    /// Applies the output of `write` to the target, and returns its size.
    fn emit(&mut self, write: impl FnOnce(&mut SlotExporter, &Node, &mut Vec<u8>)) -> usize {
        let start = self.stream.len();
        if let Some(exporter) = &mut self.exporter {
            write(exporter, &self.source, &mut self.stream);
        }
        self.target.replay(&self.stream[start..], self.now);
        self.stream.len() - start
    }

    /// Asserts that the target has the source's keys of the slots of `tags`, and no other keys.
    fn assert_equal(&mut self, tags: &[&str]) {
        let mut count = 0;
        for (db, tag) in (0..DATABASES).flat_map(|db| tags.iter().map(move |tag| (db, tag))) {
            let slot = Slot::of_key(tag.as_bytes());
            for key in self.source.keyspace.keys_of(db, slot, usize::MAX) {
                let key = String::from_utf8(key).unwrap();
                let expected = describe(&mut self.source, db, &key);
                let actual = describe(&mut self.target, db, &key);
                let difference = expected.iter().zip(&actual).position(|(a, b)| a != b);
                let around = |lines: &[String]| {
                    let skipped = difference.unwrap_or(0).saturating_sub(6);
                    lines
                        .iter()
                        .skip(skipped)
                        .take(12)
                        .cloned()
                        .collect::<Vec<_>>()
                };
                assert!(
                    expected == actual,
                    "{key} in database {db}: {:?} != {:?}",
                    around(&expected),
                    around(&actual)
                );
                count += 1;
            }
        }
        assert_eq!(self.target.keyspace.total_keys(), count);
    }
}

/// Describes a key by its digest, and by the data that the digest omits: expiry times, and the
/// metadata and consumer groups of a stream.
fn describe(node: &mut Node, db: usize, key: &str) -> Vec<String> {
    const NOT_EXPORTED: [&str; 6] = [
        "iids-added",
        "iids-duplicates",
        "radix-tree-keys",
        "radix-tree-nodes",
        "seen-time",
        "active-time",
    ];
    let selected = core::mem::replace(&mut node.db, db);
    // At time 0, nothing has expired.
    let mut text = node.send(&format!("PEXPIRETIME {key}"), 0);
    text += &node.send(&format!("XINFO STREAM {key} FULL COUNT 0"), 0);
    let fields = node.send(&format!("HKEYS {key}"), 0);
    let mut fields: Vec<_> = fields.lines().skip(2).step_by(2).collect();
    fields.sort_unstable();
    let (count, fields) = (fields.len(), fields.join(" "));
    text += &node.send(&format!("HPEXPIRETIME {key} FIELDS {count} {fields}"), 0);
    text += &format!("{:?}", node.keyspace.digest_value(db, key.as_bytes()));
    node.db = selected;
    let labels = core::iter::once("").chain(text.lines());
    let lines = labels
        .zip(text.lines())
        .filter(|(label, _)| !NOT_EXPORTED.contains(label));
    lines.map(|(_, line)| line.to_owned()).collect()
}
