//! The protocol that commits documents and spreads them to all members.
//!
//! Documents are opaque here. The cluster record holds only the [`Revision`] of the newest one, in a
//! register. `node/docs/internals/settings.md` specifies the rules and the file format.

mod applier;
mod codec;
mod context;
mod copies;
mod edition;
mod editor;
mod error;
mod facts;
mod fetcher;
mod freshness;
mod gate;
mod keeper;
mod machine;
mod message;
mod offer;
mod output;
mod poll;
mod proposer;
mod publisher;
mod read;
mod store;
mod withdrawal;

pub use applier::Applied;
pub use edition::{Edition, Revision};
pub use editor::Edited;
pub use error::{EditError, Obstacle, Refusal};
pub use facts::{Electorate, Facts, RecordFacts};
pub use machine::Distribution;
pub use message::{Part, Request, Response};
pub use output::{Output, Timer, Topic};
pub use shoal_record::{NodeId, Outcome, Position, RecordId};
pub use store::{Store, StoreError};
