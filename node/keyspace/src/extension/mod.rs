//! Commands and value types that a program adds to a keyspace.
//!
//! An *extension* is a static that the [`extension!`](crate::extension!) macro defines. It lists
//! [value types](ValueType), and commands with their keys and flags. The host, which is a
//! [`Store`](crate::Store) or a node, derives everything else from these declarations, such as
//! routing, ACL checks, `WATCH`, expiry, eviction, replication and persistence.
//!
//! ```
//! use shoal_keyspace::extension::{Call, Edit, Error, ModuleReader, ModuleWriter, ValueType};
//! use shoal_keyspace::{Extensions, Frame, KeyspaceConfig, Store, UnixMillis};
//!
//! #[derive(Clone, Debug)]
//! struct Maximum(i64);
//!
//! impl ValueType for Maximum {
//!     const NAME: &str = "maximum--";
//!     const VERSION: u16 = 0;
//!
//!     fn save(&self, out: &mut ModuleWriter<'_>) {
//!         out.signed(self.0);
//!     }
//!
//!     fn load(input: &mut ModuleReader, _version: u16) -> Result<Self, Error> {
//!         Ok(Self(input.signed()?))
//!     }
//!
//!     fn heap_bytes(&self) -> usize {
//!         0
//!     }
//! }
//!
//! fn offer(call: &mut Call<'_>) -> Result<(), Error> {
//!     let (key, number) = (call.key()?, call.integer(2)?);
//!     let highest = call.db.update(key, |maximum: &mut Edit<'_, Maximum>| {
//!         if number > maximum.0 {
//!             maximum.0 = number;
//!         }
//!         Ok(maximum.0)
//!     })?;
//!     if highest.is_none() {
//!         call.db.insert(key, Maximum(number))?;
//!     }
//!     call.reply.integer(highest.unwrap_or(number));
//!     Ok(())
//! }
//!
//! shoal_keyspace::extension! {
//!     /// The highest of a series of numbers.
//!     static MAXIMUM { name: "maximum", version: 1, category: "maximum", types: [Maximum] }
//!     /// Adds a number to a series, and returns the highest number so far.
//!     fn offer "MAX.OFFER key number:integer" { flags: "write denyoom fast", keys: "RW access update", }
//! }
//!
//! let config = KeyspaceConfig::standalone(16).with_extensions(Extensions::new([&MAXIMUM])?);
//! let (mut store, now) = (Store::with_config(config, 42), UnixMillis(0));
//! store.call(now, &["MAX.OFFER", "score", "7"])?;
//! assert_eq!(store.call(now, &["MAX.OFFER", "score", "3"])?, Frame::Integer(7));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Rules for handlers
//!
//! - A command is replicated as the client sent it, so its effect must depend only on its arguments
//!   and its keys. Otherwise it must call [`Database::replicate_as`]. The times that it passes to
//!   [`Database::set_expiry`] are exempt.
//! - A value is migrated as one `RESTORE` payload, so its saved form must stay below 500 MiB.
//! - A handler that can allocate much more than its request first checks [`Call::room`].
//! - A handler writes exactly one well-formed reply, and leaves earlier output in the writer alone.
//! - A handler runs while no other command does, and cannot block. A panic stops a node.

mod call;
mod database;
mod error;
mod expiry;
mod large;
mod macros;
mod registry;
mod value;

pub use crate::room::Room;
pub use call::{Call, Key};
pub use database::{Database, Edit};
pub use error::Error;
pub use large::{Defrag, PartialValue, TextLoader};
pub use registry::{Extension, Extensions, NameConflict};
pub use shoal_rdb::{ModuleReader, ModuleWriter};
pub use value::ValueType;
pub(crate) use value::{ModuleBox, RebuildCursor};

/// The items that the [`extension!`](crate::extension!) macro uses.
#[doc(hidden)]
pub mod private {
    pub use super::call::run;
    pub use super::value::Loader;
}
