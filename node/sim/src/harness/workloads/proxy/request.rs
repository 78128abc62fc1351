//! The requests of the clients, and the keys and scripts that they use.

use shoal_resp::Frame;

use super::TAGS;

/// The number of lists. Each hash tag has two, which a key-by-key migration can separate.
pub(super) const LISTS: usize = 2 * TAGS.len();
pub(super) const QUEUE: &str = "queue{b}";
pub(super) const COUNTER: &str = "watched{a}";
/// An ordinary channel, and a shard channel.
pub(super) const CHANNELS: [&str; 2] = ["news", "{c}news"];

/// Appends to a list, and returns the same shape as `MULTI`, `RPUSH`, `TIME`, `EXEC`.
pub(super) const APPEND: &str = "return {redis.call('RPUSH',KEYS[1],ARGV[1]),redis.call('TIME')}";
/// Appends to a list, and returns its second argument as an error.
pub(super) const FORGE: &str =
    "redis.call('RPUSH',KEYS[1],ARGV[1]);return(redis.error_reply(ARGV[2]))";
/// Makes the rest of a script take its key from its first argument.
pub(super) const UNDECLARED: &str = "local KEYS={table.remove(ARGV,1)};";
/// Makes a sharded database refuse the rest of a script.
pub(super) const NO_CLUSTER: &str = "#!lua flags=no-cluster\n";
/// Errors that look like rejections, but differ from all that a node sends in a run.
pub(super) const FORGERIES: [&str; 4] = [
    "MOVED 1 10.0.0.1:7000",
    "ASK 1 10.0.0.2:7000",
    "SKIPPED forged",
    "CLUSTERDOWN forged",
];

/// The type of the key that holds a list or the counter.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) enum Storage {
    #[default]
    BuiltIn,
    /// A JSON document, which must exist before the first append. Its elements are strings.
    Json,
}

impl Storage {
    pub(super) fn append(self, list: usize, stamp: Stamp) -> String {
        let (key, element) = (list_key(list), self.element(stamp));
        match self {
            Self::BuiltIn => format!("RPUSH {key} {element}"),
            Self::Json => format!("JSON.ARRAPPEND {key} . {element}"),
        }
    }

    pub(super) fn element(self, stamp: Stamp) -> String {
        match self {
            Self::BuiltIn => stamp.0.to_string(),
            Self::Json => format!("\"{}\"", stamp.0),
        }
    }

    /// Adapts [`APPEND`] or [`FORGE`] to this type.
    pub(super) fn script(self, script: &str) -> String {
        match self {
            Self::BuiltIn => script.to_owned(),
            Self::Json => script.replace("'RPUSH',KEYS[1]", "'JSON.ARRAPPEND',KEYS[1],'.'"),
        }
    }

    pub(super) fn read(self, key: &str) -> String {
        match self {
            Self::BuiltIn => format!("LRANGE {key} 0 -1"),
            Self::Json => format!("JSON.RESP {key}"),
        }
    }

    pub(super) fn length(self, list: usize) -> String {
        match self {
            Self::BuiltIn => format!("LLEN {}", list_key(list)),
            Self::Json => format!("JSON.ARRLEN {}", list_key(list)),
        }
    }

    pub(super) fn get_counter(self) -> String {
        match self {
            Self::BuiltIn => format!("GET {COUNTER}"),
            Self::Json => format!("JSON.GET {COUNTER}"),
        }
    }

    pub(super) fn set_counter(self, value: u64) -> String {
        match self {
            Self::BuiltIn => format!("SET {COUNTER} {value}"),
            Self::Json => format!("JSON.SET {COUNTER} $ {value}"),
        }
    }
}

pub(super) fn list_key(list: usize) -> String {
    format!("list{}{{{}}}", list / TAGS.len(), TAGS[tag_of(list)])
}

/// Returns the key of a [`Request::Mark`].
pub(super) fn mark_key(stamp: Stamp) -> String {
    format!("mark{}{{{}}}", stamp.0, TAGS[stamp.0 as usize % TAGS.len()])
}

/// Returns the index of a list's hash tag.
pub(super) const fn tag_of(list: usize) -> usize {
    list % TAGS.len()
}

/// A number that is unique in a run. The stamps of a connection ascend in the order sent.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Stamp(pub(super) u64);

impl Stamp {
    const PER_CONNECTION: u64 = 100_000;

    pub(super) const fn first(connection: u64) -> Self {
        Self(connection * Self::PER_CONNECTION)
    }

    pub(super) const fn connection(self) -> u64 {
        self.0 / Self::PER_CONNECTION
    }
}

/// The meaning of a command, which decides how its reply is checked.
#[derive(Clone, Debug)]
pub(super) enum Request {
    /// A command on which later ones rely. The client leaves if it fails.
    Prepare,
    /// Appends each stamp to the list with that index.
    Append {
        entries: Vec<(usize, Stamp)>,
        /// The error that the command returns after it has appended.
        forgery: Option<&'static str>,
        /// The message that a transaction then publishes to the ordinary channel.
        message: Option<Stamp>,
        /// Whether a transaction then selects its own database.
        selects: bool,
    },
    /// A command without a reply, which may append the stamp to the list with that index.
    Muted(Option<(usize, Stamp)>),
    /// The command that follows muted ones, and returns `OK`.
    Unmuted,
    /// Creates a key that a later `WAIT` must cover.
    Mark(Stamp),
    /// Waits for this number of replicas.
    Wait(i64),
    Ping,
    ListClients,
    /// Kills the connection with this number.
    Kill(u64),
    Read(usize, Stamp),
    Push(Stamp),
    Pop,
    /// Sets or reads the connection's own keys, of which there is one for each hash tag.
    SetOwn(Stamp),
    GetOwn,
    ReadCounter,
    /// Ends a watched transaction that sets the counter to this value.
    Commit(u64),
    Scan,
    Keys,
    /// A command that returns an integer of at least this value.
    AtLeast(i64),
    Publish(usize, Stamp),
    Subscribe(usize),
    /// Reads the length of a list into the client's cache.
    Cache(usize),
    /// A command of a [`Mirror`](super::mirror::Mirror), with its reply if that is predictable.
    Mirrored(Option<Frame>),
}
