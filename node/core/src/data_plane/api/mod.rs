//! The public methods of [`DataPlane`](super::DataPlane), which forward to the lower layers.

mod clients;
mod events;
mod inline;
mod link_batching;
mod management;
mod state;
