//! The vocabulary of the data plane: requests and replies, the options, and the output queues.
//!
//! Every other directory may import this one, and this one imports no other.

mod audit;
mod bus_window;
mod call;
mod client_id;
mod disk_purpose;
mod disk_watch;
mod diverted;
mod driver_options;
mod env;
mod event;
mod followup;
mod lines;
mod member_login;
pub(crate) mod memory_times;
mod names;
mod notifications;
mod outbox;
mod pacer;
mod paths;
mod pieces;
mod pool;
mod protected_mode;
mod redaction;
mod reply;
mod request;
pub(crate) mod settings;
mod sizes;
mod slots;
mod slow_path;
mod unit_state;

pub(crate) use call::{Call, Flow, INVALID_SLOT, NO_CLUSTER, NOT_AN_INTEGER, READ_ONLY, SYNTAX};
pub(crate) use call::{is_word, parse_database, parse_i64, printable};
pub use client_id::ClientId;
pub(crate) use disk_purpose::{
    AclStep, AofPurpose, DiskPurpose, DiskResult, FileStep, IgnoredFile, LoadStep, SnapshotStep,
    SpoolStep, StartStep, TransferStep,
};
pub use driver_options::{Concern, DriverOption, NotApplied};
pub(crate) use driver_options::{PendingChanges, driver_option_names};
pub(crate) use env::Env;
pub use event::{
    AllocatorAnswer, AllocatorRequest, CertificateInfo, ClientInput, DataEvent, DataEventHandler,
    LogLevel, MemoryGauge, MemoryStats, PeerInfo, PrimaryLinkInput, ProcessInfo, Rejected,
    ShutdownRequest,
};
pub(crate) use followup::{Followup, LoadedPart, ReloadOptions, Target};
pub(crate) use lines::{Lines, lines};
pub(crate) use member_login::MemberLogin;
pub(crate) use names::Names;
pub(crate) use notifications::Notifications;
pub(crate) use outbox::Outbox;
pub(crate) use pacer::Pacer;
pub(crate) use paths::{path_in, path_of, rdb_path};
pub(crate) use pieces::Pieces;
pub(crate) use pool::{Capacity, Consumer, Pool, pool_min, share};
pub(crate) use redaction::Redaction;
pub(crate) use reply::{Outcome, Reply, ReplyWriterExt};
pub(crate) use request::{MAY_WRITE, OwnedRequest, Request, encoded_len};
pub(crate) use settings::{OnError, PersistenceSettings, Settings};
pub(crate) use sizes::Sizes;
pub(crate) use slots::slot_in;
pub(crate) use slow_path::SlowPath;
pub(crate) use unit_state::UnitState;
