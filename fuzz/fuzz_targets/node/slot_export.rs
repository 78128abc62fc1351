//! Fuzzes [`SlotExporter`] with every keyspace command, while large values are in transit.
//!
//! The export must end once the writes stop. The target must accept all of its commands, and must
//! then have exactly the source's keys of the exported slot.
//!
//! The first bytes select the configuration and the large values. The rest select commands, expiry
//! cycles and steps of the export.
#![no_main]

#[path = "commands"]
#[allow(dead_code, reason = "the target uses only some of the helpers")]
mod commands {
    pub(crate) mod arguments;
    pub(crate) mod contents;
    pub(crate) mod node;
    mod values;
}

use bytes::BytesMut;
use commands::arguments::Generator;
use commands::contents;
use commands::node::{Node, NodeConfig};
use libfuzzer_sys::arbitrary::{Result, Unstructured};
use libfuzzer_sys::fuzz_target;
use shoal_keyspace::{ExportEncoding, Propagation, SlotExporter};
use shoal_resp::{Decoder, Limits, write_command};
use shoal_slots::{Slot, SlotSet};

const STEPS_MAX: usize = 150;
/// The hash tag of the generator's keys, whose slot is exported, and one of another slot.
const TAGS: [&[u8]; 2] = [b"{t}", b"{u}"];
/// The commands that fill a key of the generator. `#` is a number, and `$` an element.
const FILLERS: [&str; 6] = [
    "APPEND {t}string0 $",
    "HSET {t}hash0 # $",
    "RPUSH {t}list0 $",
    "SADD {t}set0 $",
    "ZADD {t}sorted0 # $",
    "XADD {t}stream0 0-# f $",
];
/// The elements of a large value fill several pieces.
const ELEMENTS: usize = 160;
const ELEMENT_LEN: usize = 300;
/// The words of the commands that an export does not promise to follow. The result of a
/// lexicographic range depends on the encoding if the scores differ.
const EXCLUDED: [&str; 6] = [
    "flushall",
    "flushdb",
    "swapdb",
    "xsetid",
    "zremrangebylex",
    "bylex",
];

struct Migration {
    source: Node,
    target: Node,
    exporter: SlotExporter,
    output: Vec<u8>,
}

fuzz_target!(|data: &[u8]| {
    let input = &mut Unstructured::new(data);
    let Ok(mut migration) = Migration::new(input) else {
        return;
    };
    // Running out of input in the middle of a step is not a failure.
    let _ = migration.run(input);
    migration.finish();
});

impl Migration {
    fn new(input: &mut Unstructured<'_>) -> Result<Self> {
        let mut config = NodeConfig::choose(input)?;
        config.cluster = true;
        let mut source = Node::primary(&config);
        source.now = 1_700_000_000_000;
        for _ in 0..input.int_in_range(0..=2)? {
            let filler = input.choose(&FILLERS)?;
            for number in 1..=ELEMENTS {
                let command = filler.replace('#', &number.to_string());
                let command =
                    command.replace('$', &format!("{number:ELEMENT_LEN$}").replace(' ', "x"));
                source.execute(&Vec::from_iter(command.split(' ').map(Vec::from)));
            }
        }
        for number in 0..input.int_in_range(0..=100)? {
            source.execute(&["SET", &format!("{{t}}{number}"), "value"].map(Vec::from));
        }
        let mut exporter = SlotExporter::new(SlotSet::from_iter([Slot::of_key(TAGS[0])]));
        exporter.set_encoding(*input.choose(&[ExportEncoding::Commands, ExportEncoding::Compact])?);
        Ok(Self {
            source,
            target: Node::replica(&config),
            exporter,
            output: Vec::new(),
        })
    }

    fn run(&mut self, input: &mut Unstructured<'_>) -> Result<()> {
        let mut generator = Generator::new(true);
        for _ in 0..STEPS_MAX {
            if input.is_empty() {
                break;
            }
            self.source.now += input.choose(&[0, 0, 0, 1, 1000, 60_000])?;
            match input.int_in_range(0..=31)? {
                0 => {
                    self.source.expire(100);
                    self.record(&[]);
                }
                1 => (self.exporter).flush(&self.source.keyspace, &mut self.output),
                2..=4 => self.advance(*input.choose(&[1, 1, 1, 3000])?),
                choice => {
                    let mut args = generator.command(input)?;
                    if choice == 5 {
                        let keys = args.iter_mut().filter(|it| it.starts_with(TAGS[0]));
                        keys.take(1).for_each(|it| it[..3].copy_from_slice(TAGS[1]));
                    }
                    if !args.iter().any(|it| is_excluded(it)) {
                        let reply = self.source.execute(&args);
                        generator.learn(&args, &reply);
                        self.record(&args);
                    }
                }
            }
            self.apply_output();
        }
        Ok(())
    }

    /// Passes the commands to the exporter that replicas receive for the execution of `args`.
    fn record(&mut self, args: &[Vec<u8>]) {
        let effects = &self.source.effects;
        let expired = effects.expired.iter();
        let mut commands = Vec::from_iter(expired.map(|it| vec![b"DEL".to_vec(), it.key.clone()]));
        match &effects.propagation {
            _ if effects.dirty == 0 => {}
            Propagation::Verbatim => commands.push(args.to_vec()),
            Propagation::Instead(others) => commands.extend(others.iter().cloned()),
            Propagation::Nothing => {}
        }
        for args in commands {
            let mut command = Vec::new();
            write_command(
                &mut command,
                &Vec::from_iter(args.iter().map(Vec::as_slice)),
            );
            (self.exporter).record(&self.source.keyspace, 0, &command, &mut self.output);
        }
    }

    fn advance(&mut self, budget: usize) {
        (self.exporter).advance(&self.source.keyspace, budget, &mut self.output);
    }

    fn apply_output(&mut self) {
        let mut output = BytesMut::from(&std::mem::take(&mut self.output)[..]);
        let mut decoder = Decoder::new(Limits::default());
        self.target.now = self.source.now;
        while !output.is_empty() {
            let command = decoder.decode(&mut output).unwrap().unwrap();
            let args = command.as_items().unwrap().iter();
            let args = Vec::from_iter(args.map(|it| it.as_bytes().unwrap().to_vec()));
            let reply = self.target.execute(&args);
            assert!(reply[0] != b'-', "{command:?}: {}", reply.escape_ascii());
        }
    }

    fn finish(mut self) {
        let has_ended = (0..10_000).any(|_| {
            self.advance(1);
            !self.exporter.has_work()
        });
        assert!(has_ended && self.exporter.locked_keys().next().is_none());
        self.apply_output();
        let mut expected = contents::of(&mut self.source);
        expected.retain(|(_, key), _| key.starts_with(TAGS[0]));
        let actual = contents::of(&mut self.target);
        assert!(actual.keys().eq(expected.keys()), "the keys differ");
        for ((_, key), value) in expected {
            assert_eq!(actual[&(0, key.clone())], value, "{}", key.escape_ascii());
        }
    }
}

fn is_excluded(word: &[u8]) -> bool {
    let mut excluded = EXCLUDED.iter();
    excluded.any(|it| word.eq_ignore_ascii_case(it.as_bytes()))
}
