//! Fuzzes CONFIG SET. A change must be atomic and revertible, and the output of CONFIG GET and
//! CONFIG REWRITE must round-trip.
#![no_main]

use libfuzzer_sys::arbitrary::{self, Arbitrary};
use libfuzzer_sys::fuzz_target;
use shoal_config::options::{self, Definition, Id};
use shoal_config::{Config, Flags, Host, SetContext};

/// An option, selected by index, and its new value.
#[derive(Arbitrary, Debug)]
struct Pair<'a> {
    option: u16,
    by_alias: bool,
    text: Text<'a>,
}

/// An option value, which may be invalid.
#[derive(Arbitrary, Debug)]
enum Text<'a> {
    Any(&'a [u8]),
    Number(i64),
    Small(i8),
    Memory(u32, Unit),
    Words(Vec<Word>),
    /// The default value of the option with this index.
    Default(u16),
    OwnDefault,
}

#[derive(Arbitrary, Clone, Copy, Debug)]
enum Unit {
    K,
    Kb,
    Mb,
    G,
    Percent,
}

#[derive(Arbitrary, Clone, Copy, Debug)]
enum Word {
    Yes,
    No,
    Normal,
    Pubsub,
    Replica,
    Local,
    Save,
    Nosave,
    Force,
    Empty,
    Address,
    Number(u16),
}

impl Text<'_> {
    fn bytes(&self, spec: &Definition) -> Vec<u8> {
        match self {
            Self::Any(bytes) => bytes.to_vec(),
            Self::Number(number) => number.to_string().into_bytes(),
            Self::Small(number) => number.to_string().into_bytes(),
            Self::Memory(number, unit) => format!("{number}{}", unit.text()).into_bytes(),
            Self::Words(words) => {
                let words: Vec<String> = words.iter().map(|word| word.text()).collect();
                words.join(" ").into_bytes()
            }
            Self::Default(other) => option(*other).default.as_bytes().to_vec(),
            Self::OwnDefault => spec.default.as_bytes().to_vec(),
        }
    }
}

impl Unit {
    const fn text(self) -> &'static str {
        match self {
            Self::K => "k",
            Self::Kb => "Kb",
            Self::Mb => "mb",
            Self::G => "g",
            Self::Percent => "%",
        }
    }
}

impl Word {
    fn text(self) -> String {
        let text = match self {
            Self::Yes => "yes",
            Self::No => "no",
            Self::Normal => "normal",
            Self::Pubsub => "pubsub",
            Self::Replica => "replica",
            Self::Local => "local",
            Self::Save => "save",
            Self::Nosave => "NOSAVE",
            Self::Force => "force",
            Self::Empty => "",
            Self::Address => "127.0.0.1",
            Self::Number(number) => return number.to_string(),
        };
        text.to_owned()
    }
}

fn option(number: u16) -> &'static Definition {
    &options::all()[usize::from(number) % options::all().len()]
}

struct NoFiles;

impl Host for NoFiles {
    fn read(&mut self, _: &[u8]) -> Result<Vec<u8>, String> {
        Err("no files here".into())
    }

    fn change_dir(&mut self, path: &[u8]) -> Result<Vec<u8>, String> {
        Ok(path.to_vec())
    }
}

fuzz_target!(|commands: Vec<(bool, Vec<Pair<'_>>)>| {
    let mut config = Config::new();
    for (protected_allowed, pairs) in commands {
        let context = SetContext {
            protected_allowed,
            loading: false,
        };
        let words: Vec<(&[u8], Vec<u8>)> = pairs
            .iter()
            .map(|pair| {
                let spec = option(pair.option);
                let by_alias = pair.by_alias && !spec.alias.is_empty();
                let name = if by_alias { spec.alias } else { spec.name };
                (name.as_bytes(), pair.text.bytes(spec))
            })
            .collect();
        let words: Vec<(&[u8], &[u8])> = words
            .iter()
            .map(|(name, text)| (*name, &text[..]))
            .collect();
        let before = config.clone();
        match config.update(&words, context) {
            Err(_) => assert_eq!(config, before, "a refused change changes nothing"),
            Ok(changes) => {
                let mut back = config.clone();
                back.revert(changes);
                assert_eq!(back, before, "a change can be reverted");
                for (name, _) in &words {
                    assert_get_round_trips(&config, name, context);
                }
            }
        }
    }
    assert_rewrite_round_trips(&config);
});

/// Asserts that setting an option to its CONFIG GET value changes nothing.
fn assert_get_round_trips(config: &Config, name: &[u8], context: SetContext) {
    let shown = config.get(&[name]);
    let [(_, text)] = &shown[..] else {
        panic!(
            "{} must appear once in CONFIG GET: {shown:?}",
            name.escape_ascii()
        );
    };
    let mut again = config.clone();
    let changes = again.update(&[(name, text)], context);
    assert!(
        changes.is_ok(),
        "{} rejects its own CONFIG GET value: {}",
        name.escape_ascii(),
        text.escape_ascii()
    );
    // CONFIG GET shows the default `auto` as a number, because clients parse this option.
    if name == b"repl-backlog-size" && config.has_default(Id::REPL_BACKLOG_SIZE) {
        assert_eq!(again.repl_backlog_size(), config.repl_backlog_size());
        again.update(&[(name, b"auto")], context).unwrap();
    }
    assert_eq!(&again, config, "{}", name.escape_ascii());
}

fn assert_rewrite_round_trips(config: &Config) {
    let text = config.rewrite(b"", None);
    let mut again = Config::new();
    let read = again.load(None, &text, &mut NoFiles);
    assert!(read.is_ok(), "{read:?}\n{}", String::from_utf8_lossy(&text));
    for spec in options::all()
        .iter()
        .filter(|spec| !spec.flags.contains(Flags::HIDDEN))
    {
        let (original, reloaded) = (config.display(spec.id), again.display(spec.id));
        assert_eq!(
            original.escape_ascii().to_string(),
            reloaded.escape_ascii().to_string(),
            "{}",
            spec.name
        );
    }
}
