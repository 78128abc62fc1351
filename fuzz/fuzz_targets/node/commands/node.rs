//! A harness that executes commands on a keyspace as a server does.

use bytes::BytesMut;
use libfuzzer_sys::arbitrary::{Result, Unstructured};
use shoal_keyspace::command::{Handler, resolve};
use shoal_keyspace::{
    Blocking, Ctx, Effects, EventClass, Keyspace, KeyspaceConfig, Propagation, Store,
};
use shoal_resp::{Args, Decoder, Limits, ReplyWriter, Version};
use shoal_slots::UnixMillis;

/// Maximum string length in bytes, which bounds the memory and time per input.
const STRING_LEN_MAX: usize = 1 << 16;

/// The configuration selected for one fuzz input.
pub(crate) struct NodeConfig {
    pub(crate) cluster: bool,
    small: bool,
    old_encodings: bool,
    may_block: bool,
    hll_sparse_max: usize,
}

impl NodeConfig {
    pub(crate) fn choose(input: &mut Unstructured<'_>) -> Result<Self> {
        Ok(Self {
            // Cluster mode is rare, because creating 16384 slot tables is slow.
            cluster: input.ratio(1, 16)?,
            small: input.ratio(3, 4)?,
            old_encodings: input.ratio(1, 8)?,
            may_block: input.ratio(1, 8)?,
            hll_sparse_max: *input.choose(&[3000, 100, 0])?,
        })
    }

    fn keyspace(&self, seed: u64, small: bool) -> Keyspace {
        Keyspace::new(self.keyspace_config(small), seed)
    }

    pub(crate) fn store(&self) -> Store {
        Store::with_config(self.keyspace_config(self.small), 1)
    }

    fn keyspace_config(&self, small: bool) -> KeyspaceConfig {
        let mut config = if self.cluster {
            KeyspaceConfig::cluster()
        } else {
            KeyspaceConfig::standalone(2)
        };
        let options = &mut config.options;
        options.string_len_max = STRING_LEN_MAX;
        // Give the primary and the replica the same `hll-sparse-max-bytes`. The limit affects the
        // bytes of a HyperLogLog, and those bytes must be equal on both nodes.
        options.hll_sparse_max_bytes = self.hll_sparse_max;
        options.encodings_of_7_0 = self.old_encodings;
        if self.small {
            // Give the primary and the replica the same sorted set limits, so that they use the
            // same encoding. The result of a lexicographic range command depends on the encoding if
            // members have different scores.
            options.zset_max_listpack_entries = 4;
            options.zset_max_listpack_value = 10;
        }
        if small {
            options.hash_max_listpack_entries = 4;
            options.hash_max_listpack_value = 10;
            options.list_max_listpack_size = 3;
            options.set_max_intset_entries = 3;
            options.set_max_listpack_entries = 5;
            options.set_max_listpack_value = 10;
            options.stream_node_max_bytes = 60;
            options.stream_node_max_entries = 3;
        }
        config
    }
}

/// A keyspace with the state of one client.
pub(crate) struct Node {
    pub(crate) keyspace: Keyspace,
    pub(crate) effects: Effects,
    pub(crate) version: Version,
    pub(crate) db: usize,
    pub(crate) now: i64,
    from_primary: bool,
    may_block: bool,
    /// The last command, kept for verbatim propagation.
    last: Vec<Vec<u8>>,
}

impl Node {
    pub(crate) fn primary(config: &NodeConfig) -> Self {
        let mut effects = Effects::new(true);
        effects.wanted_events = EventClass::all();
        Self {
            keyspace: config.keyspace(1, config.small),
            effects,
            version: Version::Resp2,
            db: 0,
            now: 0,
            from_primary: false,
            may_block: config.may_block,
            last: Vec::new(),
        }
    }

    pub(crate) fn replica(config: &NodeConfig) -> Self {
        let mut keyspace = config.keyspace(2, false);
        keyspace.set_replica(true);
        Self {
            keyspace,
            effects: Effects::new(false),
            from_primary: true,
            may_block: false,
            ..Self::primary(config)
        }
    }

    /// Executes a command, asserts that the reply is well-formed, and returns it.
    pub(crate) fn execute(&mut self, args: &[Vec<u8>]) -> Vec<u8> {
        self.last = args.to_vec();
        let mut out = Vec::new();
        let slices: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
        let blocks = self.handle(Args::from_slices(&slices), &mut out);
        if blocks {
            assert!(out.is_empty(), "a command that waits has no reply yet");
        } else {
            check_reply(&out);
        }
        out
    }

    /// Runs the command's handler. Returns whether the command blocks.
    fn handle(&mut self, args: Args<'_>, out: &mut Vec<u8>) -> bool {
        self.effects.clear();
        let mut reply = ReplyWriter::new(out, self.version);
        let handler = match resolve(args).map(|spec| spec.handler) {
            Ok(Handler::Keyspace(handler)) => handler,
            Ok(_) => {
                reply.error("ERR not a command of the keyspace");
                return false;
            }
            Err(error) => {
                reply.error_bytes(error.to_string().as_bytes());
                return false;
            }
        };
        let mut ctx = Ctx {
            keyspace: &mut self.keyspace,
            args,
            reply,
            db: self.db,
            slot: None,
            hash: None,
            now: UnixMillis(self.now),
            from_primary: self.from_primary,
            all_keys: true,
            blocking: if self.may_block {
                Blocking::Allowed
            } else {
                Blocking::Forbidden
            },
            effects: &mut self.effects,
        };
        handler(&mut ctx);
        matches!(ctx.blocking, Blocking::Wanted(_))
    }

    /// Makes later commands see keys that have expired but have not been deleted yet.
    pub(crate) const fn show_expired_keys(&mut self) {
        self.from_primary = true;
    }

    /// Runs one active expiry cycle.
    pub(crate) fn expire(&mut self, budget: usize) {
        self.effects.clear();
        self.keyspace
            .expire_cycle(UnixMillis(self.now), budget, &mut self.effects);
    }

    /// Applies the writes and expirations of the last step to `replica`.
    pub(crate) fn feed(&mut self, replica: &mut Self) {
        for expired in core::mem::take(&mut self.effects.expired) {
            replica.db = expired.db;
            replica.execute(&[b"DEL".to_vec(), expired.key]);
        }
        replica.db = self.db;
        if self.effects.dirty > 0 {
            match core::mem::take(&mut self.effects.propagation) {
                Propagation::Verbatim => {
                    replica.execute(&self.last);
                }
                Propagation::Nothing => {}
                Propagation::Instead(commands) => {
                    for command in commands {
                        let reply = replica.execute(&command);
                        assert_ne!(
                            reply.first(),
                            Some(&b'-'),
                            "the replica refuses {command:?}"
                        );
                    }
                }
            }
        }
        self.effects.clear();
    }
}

/// Asserts that `reply` is exactly one complete frame.
fn check_reply(reply: &[u8]) {
    let mut bytes = BytesMut::from(reply);
    let frame = Decoder::new(Limits::default()).decode(&mut bytes);
    let shown = reply[..reply.len().min(200)].escape_ascii();
    assert!(
        matches!(frame, Ok(Some(_))),
        "no reply: {frame:?} from {shown}"
    );
    assert!(bytes.is_empty(), "more than one reply: {shown}");
}
