//! The subcommands of `CLUSTER SYNCSLOTS`.

use alloc::boxed::Box;
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;

use shoal_resp::{Args, canonical_integer, write_command};
use shoal_slots::{NodeId, SlotSet, UnixMillis};

use crate::outcome::one_line;
use crate::plan::MigrationId;
use crate::ranges::{RangeError, parse_slot_ranges, push_slot_ranges};

/// The capability with which a node announces Shoal's extensions.
const EXTENSIONS: &str = "shoal-1";
/// The capability that precedes the time of [`Message::EmptyStart`].
const EMPTY_START: &str = "shoal-empty-start";

/// A `CLUSTER SYNCSLOTS` command.
///
/// *Extensions* are not part of Valkey's protocol. The source and the target send them to each
/// other only after [`Message::Capa`]. A Valkey replica ignores extensions from its primary.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum Message {
    /// Starts an import. The target also sends this message to its replicas and its AOF.
    Establish {
        /// The name of the migration.
        id: MigrationId,
        /// The node that exports the slots.
        source: NodeId,
        /// The slots.
        slots: Box<SlotSet>,
    },
    /// A keepalive, in either direction.
    Ack,
    /// Announces capabilities, in either direction.
    Capa {
        /// Whether the sender supports the extensions.
        extensions: bool,
    },
    /// The source has sent every key.
    SnapshotEof,
    /// The target asks the source to pause writes to the slots.
    RequestPause,
    /// The source has paused writes, and has sent all changes.
    Paused,
    /// The target asks for permission to take over.
    RequestFailover,
    /// The source permits the takeover.
    FailoverGranted,
    /// From the target to its replicas and its AOF: the import has ended, and the keys of a failed
    /// import have been deleted.
    Finish {
        /// The name of the migration.
        id: MigrationId,
        /// The reason why the import failed, or `None` if it succeeded.
        failure: Option<String>,
    },
    /// Extension: the target has applied this many bytes since `ESTABLISH`.
    Processed(u64),
    /// Extension: the sender ends the migration for this reason. From the target, this message also
    /// guarantees that the target has not taken over and never will.
    Abort(String),
    /// Extension: the source has seen the takeover, and will never resume writes to the slots.
    Confirm,
    /// Extension, from the target to its replicas and its AOF: the import has received all data.
    Complete(MigrationId),
    /// Extension, from the source to its replicas and its AOF: an export has started.
    ExportBegin {
        /// The name of the migration.
        id: MigrationId,
        /// The slots.
        slots: Box<SlotSet>,
    },
    /// Extension, from the source to its replicas and its AOF: the export has ended, and the keys
    /// of the slots that moved have been deleted.
    ExportEnd(MigrationId),
    /// Extension, from a primary to its replicas: the deletions that follow remove the keys of these
    /// slots, which belong to another shard.
    Departed(Box<SlotSet>),
    /// From the source to the target, and from there to its replicas and its AOF: the slots may have
    /// lost their keys at this time, when a shard started without its data.
    ///
    /// This message is a form of `CAPA`, which any peer accepts.
    EmptyStart(UnixMillis),
}

/// An invalid `CLUSTER SYNCSLOTS` command.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum MessageError {
    /// The subcommand is unknown, or an argument is missing, repeated or malformed.
    #[error("syntax error")]
    Syntax,
    /// The slot ranges are invalid.
    #[error(transparent)]
    Ranges(#[from] RangeError),
}

impl Message {
    /// Returns `true` if `command` begins with `CLUSTER SYNCSLOTS`.
    #[must_use]
    pub fn is_syncslots(command: Args<'_>) -> bool {
        let is = |index, word: &[u8]| {
            let arg = command.get(index);
            arg.is_some_and(|arg| arg.eq_ignore_ascii_case(word))
        };
        is(0, b"CLUSTER") && is(1, b"SYNCSLOTS")
    }

    /// Parses a command, including its first two arguments, `CLUSTER SYNCSLOTS`.
    ///
    /// ```
    /// use shoal_migration::{Args, Message};
    ///
    /// let command: [&[u8]; 3] = [b"cluster", b"syncslots", b"paused"];
    /// assert_eq!(Message::parse(Args::from_slices(&command)), Ok(Message::Paused));
    /// ```
    ///
    /// # Errors
    /// Returns an error if `command` is not a valid `CLUSTER SYNCSLOTS` command.
    pub fn parse(command: Args<'_>) -> Result<Self, MessageError> {
        let subcommand = command.get(2).filter(|_| Self::is_syncslots(command));
        let subcommand = subcommand.ok_or(MessageError::Syntax)?;
        let args = command.slice(3..);
        let message = match subcommand.to_ascii_uppercase().as_slice() {
            b"ACK" => Some(Self::Ack),
            b"SNAPSHOT-EOF" => Some(Self::SnapshotEof),
            b"REQUEST-PAUSE" => Some(Self::RequestPause),
            b"PAUSED" => Some(Self::Paused),
            b"REQUEST-FAILOVER" => Some(Self::RequestFailover),
            b"FAILOVER-GRANTED" => Some(Self::FailoverGranted),
            b"CONFIRM" => Some(Self::Confirm),
            b"CAPA" if args.first() == Some(EMPTY_START.as_bytes()) => {
                let time = args.get(1).and_then(canonical_integer);
                time.map(UnixMillis).map(Self::EmptyStart)
            }
            b"CAPA" => Some(Self::Capa {
                extensions: args.iter().any(|arg| arg == EXTENSIONS.as_bytes()),
            }),
            b"ABORT" => args.first().map(one_line).map(Self::Abort),
            b"PROCESSED" => {
                let bytes = args.first().and_then(canonical_integer);
                bytes.and_then(|bytes| Some(Self::Processed(bytes.try_into().ok()?)))
            }
            b"ESTABLISH" => Fields::parse(args)?.establish(),
            b"FINISH" => Fields::parse(args)?.finish(),
            b"COMPLETE" => Fields::parse(args)?.id.map(Self::Complete),
            b"EXPORT-BEGIN" => {
                let Fields { id, slots, .. } = Fields::parse(args)?;
                id.zip(slots)
                    .map(|(id, slots)| Self::ExportBegin { id, slots })
            }
            b"EXPORT-END" => Fields::parse(args)?.id.map(Self::ExportEnd),
            b"DEPARTED" => Fields::parse(args)?.slots.map(Self::Departed),
            _ => None,
        };
        message.ok_or(MessageError::Syntax)
    }

    /// Returns the name of the subcommand.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Establish { .. } => "ESTABLISH",
            Self::Ack => "ACK",
            Self::Capa { .. } | Self::EmptyStart(_) => "CAPA",
            Self::SnapshotEof => "SNAPSHOT-EOF",
            Self::RequestPause => "REQUEST-PAUSE",
            Self::Paused => "PAUSED",
            Self::RequestFailover => "REQUEST-FAILOVER",
            Self::FailoverGranted => "FAILOVER-GRANTED",
            Self::Finish { .. } => "FINISH",
            Self::Processed(_) => "PROCESSED",
            Self::Abort(_) => "ABORT",
            Self::Confirm => "CONFIRM",
            Self::Complete(_) => "COMPLETE",
            Self::ExportBegin { .. } => "EXPORT-BEGIN",
            Self::ExportEnd(_) => "EXPORT-END",
            Self::Departed(_) => "DEPARTED",
        }
    }

    /// Returns the arguments of the command, beginning with `CLUSTER SYNCSLOTS`.
    #[must_use]
    pub fn to_args(&self) -> Vec<Vec<u8>> {
        let mut args = vec![b"CLUSTER".into(), b"SYNCSLOTS".into(), self.name().into()];
        let name = |id: &MigrationId| [b"NAME".to_vec(), id.as_bytes().to_vec()];
        match self {
            Self::Establish { id, source, slots } => {
                args.extend([b"SOURCE".to_vec(), source.as_bytes().to_vec()]);
                args.extend(name(id));
                push_slot_ranges(slots, &mut args);
            }
            Self::Finish { id, failure } => {
                let state = failure.as_ref().map_or("success", |_| "failed");
                args.extend([b"STATE".to_vec(), state.into()]);
                args.extend(name(id));
                if let Some(reason) = failure {
                    args.extend([b"MESSAGE".to_vec(), reason.as_bytes().to_vec()]);
                }
            }
            Self::ExportBegin { id, slots } => {
                args.extend(name(id));
                push_slot_ranges(slots, &mut args);
            }
            Self::Complete(id) | Self::ExportEnd(id) => args.extend(name(id)),
            Self::Departed(slots) => push_slot_ranges(slots, &mut args),
            Self::Capa { extensions: true } => args.push(EXTENSIONS.into()),
            Self::EmptyStart(time) => args.extend([EMPTY_START.into(), time.0.to_string().into()]),
            Self::Processed(bytes) => args.push(bytes.to_string().into()),
            Self::Abort(reason) => args.push(one_line(reason.as_bytes()).into()),
            _ => {}
        }
        args
    }

    /// Appends the command to `out` as a RESP array.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let args = self.to_args();
        let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
        write_command(out, &args);
    }
}

/// The named arguments of a subcommand, which may appear in any order.
#[derive(Default)]
struct Fields<'a> {
    id: Option<MigrationId>,
    source: Option<NodeId>,
    slots: Option<Box<SlotSet>>,
    state: Option<&'a [u8]>,
    message: Option<&'a [u8]>,
}

impl<'a> Fields<'a> {
    fn parse(mut args: Args<'a>) -> Result<Self, MessageError> {
        let mut fields = Self::default();
        while let Some(name) = args.first() {
            args = args.slice(1..);
            if name.eq_ignore_ascii_case(b"SLOTSRANGE") {
                let slots;
                (slots, args) = parse_slot_ranges(args)?;
                set_once(&mut fields.slots, Some(Box::new(slots)))?;
                continue;
            }
            let value = args.first().ok_or(MessageError::Syntax)?;
            args = args.slice(1..);
            match name.to_ascii_uppercase().as_slice() {
                b"NAME" => set_once(&mut fields.id, MigrationId::parse(value))?,
                b"SOURCE" => set_once(&mut fields.source, NodeId::parse(value).ok())?,
                b"STATE" => set_once(&mut fields.state, Some(value))?,
                b"MESSAGE" => set_once(&mut fields.message, Some(value))?,
                _ => return Err(MessageError::Syntax),
            }
        }
        Ok(fields)
    }

    fn establish(self) -> Option<Message> {
        Some(Message::Establish {
            id: self.id?,
            source: self.source?,
            slots: self.slots?,
        })
    }

    fn finish(self) -> Option<Message> {
        let failure = match self.state?.to_ascii_lowercase().as_slice() {
            b"success" => None,
            b"failed" => Some(one_line(self.message.unwrap_or_default())),
            _ => return None,
        };
        let id = self.id?;
        Some(Message::Finish { id, failure })
    }
}

/// Stores `value` in `field`. Fails if the value is invalid (`None`) or the field is already set.
fn set_once<T>(field: &mut Option<T>, value: Option<T>) -> Result<(), MessageError> {
    if field.is_some() || value.is_none() {
        return Err(MessageError::Syntax);
    }
    *field = value;
    Ok(())
}
