//! The datasets of the memory benchmark: many small keys of one type, or one large key.

use shoal_testkit::command;

/// A generator of keys or members of one type.
#[derive(Clone, Copy)]
pub(crate) struct Dataset {
    pub(crate) name: &'static str,
    /// The number of commands that create the full dataset.
    pub(crate) steps: u32,
    /// The number of keys or members that one command adds.
    pub(crate) items_per_step: u32,
    /// Appends the command with the given index.
    pub(crate) write: fn(u32, &mut Vec<u8>),
}

const MEMBERS_PER_STEP: u32 = 100;

pub(crate) const DATASETS: [Dataset; 24] = [
    small("string 16+16", |key, out| {
        command(
            out,
            &["SET", &format!("key:{key:012}"), &format!("val:{key:012}")],
        );
    }),
    small("string 16+100", |key, out| {
        command(
            out,
            &["SET", &format!("key:{key:012}"), &format!("val:{key:096}")],
        );
    }),
    small("string 16+1000", |key, out| {
        command(
            out,
            &["SET", &format!("key:{key:012}"), &format!("val:{key:0996}")],
        );
    }),
    small("string 16+16 with TTL", |key, out| {
        let (key, value) = (format!("key:{key:012}"), format!("val:{key:012}"));
        command(out, &["SET", &key, &value, "EX", "3600"]);
    }),
    small("hash of 5", |key, out| {
        let fields = (0..5).flat_map(|nth| [format!("f{nth}"), format!("{:08x}", mix(key, nth))]);
        aggregate(out, "HSET", "hash", key, fields);
    }),
    small("list of 10", |key, out| {
        aggregate(
            out,
            "RPUSH",
            "list",
            key,
            (0..10).map(|nth| format!("item:{:04x}", mix(key, nth) >> 16)),
        );
    }),
    small("set of 10 integers", |key, out| {
        aggregate(
            out,
            "SADD",
            "sset",
            key,
            (0..10).map(|nth| (mix(key, nth) % 10_000).to_string()),
        );
    }),
    small("zset of 10", |key, out| {
        let pairs = (0..10).flat_map(|nth| {
            [
                nth.to_string(),
                format!("member:{:03}", mix(key, nth) % 1000),
            ]
        });
        aggregate(out, "ZADD", "zset", key, pairs);
    }),
    large("zset of 10 million", |step, out| {
        let members = step * MEMBERS_PER_STEP..(step + 1) * MEMBERS_PER_STEP;
        let pairs = members.flat_map(|nth| [mix(nth, 1).to_string(), format!("member:{nth:09}")]);
        aggregate(out, "ZADD", "zset", 0, pairs);
    }),
    large("hash of 10 million", |step, out| {
        let fields = step * MEMBERS_PER_STEP..(step + 1) * MEMBERS_PER_STEP;
        let pairs = fields.flat_map(|nth| [format!("field:{nth:010}"), format!("value:{nth:010}")]);
        aggregate(out, "HSET", "hash", 0, pairs);
    }),
    string::<10>("string 20+10"),
    string::<13>("string 20+13"),
    string::<40>("string 20+40"),
    string::<128>("string 20+128"),
    string::<256>("string 20+256"),
    string::<300>("string 20+300"),
    string::<500>("string 20+500"),
    string::<1000>("string 20+1000"),
    string::<1500>("string 20+1500"),
    string::<4096>("string 20+4096"),
    string::<10_000>("string 20+10000"),
    string::<16_000>("string 20+16000"),
    string::<16_385>("string 20+16385"),
    string::<65_536>("string 20+65536"),
];

/// Defines a dataset of one million keys.
const fn small(name: &'static str, write: fn(u32, &mut Vec<u8>)) -> Dataset {
    Dataset {
        name,
        steps: 1_000_000,
        items_per_step: 1,
        write,
    }
}

/// Defines a dataset of 20-byte keys with values of `LEN` bytes: a million keys, or as many as make
/// up 128 MB. The filter `string 20+` selects all of these datasets.
const fn string<const LEN: usize>(name: &'static str) -> Dataset {
    let keys = 128_000_000 / (20 + LEN as u32);
    Dataset {
        name,
        steps: if keys < 1_000_000 { keys } else { 1_000_000 },
        items_per_step: 1,
        write: |key, out| {
            command(out, &["SET", &format!("key:{key:016}"), &"v".repeat(LEN)]);
        },
    }
}

/// Defines a dataset of one key with ten million members.
const fn large(name: &'static str, write: fn(u32, &mut Vec<u8>)) -> Dataset {
    Dataset {
        name,
        steps: 10_000_000 / MEMBERS_PER_STEP,
        items_per_step: MEMBERS_PER_STEP,
        write,
    }
}

fn aggregate(
    out: &mut Vec<u8>,
    name: &str,
    prefix: &str,
    key: u32,
    args: impl Iterator<Item = String>,
) {
    let args: Vec<String> = [name.to_owned(), format!("{prefix}:{key:011}")]
        .into_iter()
        .chain(args)
        .collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    command(out, &args);
}

/// Returns a deterministic pseudorandom number, so that all servers get the same data.
fn mix(a: u32, b: u32) -> u32 {
    let mixed = ((u64::from(a) << 32) | (u64::from(b) + 1)).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    (mixed >> 32) as u32 ^ mixed as u32
}
