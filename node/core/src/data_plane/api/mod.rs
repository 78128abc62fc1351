//! The public methods of `DataPlane`.

mod clients;
mod events;
mod inline;
mod state;
