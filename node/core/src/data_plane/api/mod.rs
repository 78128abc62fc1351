//! The public methods of [`DataPlane`](super::DataPlane), which forward to the lower layers.

mod clients;
mod events;
mod inline;
mod management;
mod proxy_port;
mod state;
