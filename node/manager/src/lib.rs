#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod autopilot;
mod context;
mod database_limit;
mod databases;
mod health;
mod links;
mod lock;
mod manager;
mod membership;
mod output;
mod proxies;
mod runner;
mod service;
mod settings;

pub use manager::Manager;
pub use output::{Id, Output};
#[doc(hidden)]
pub use settings::settings_to_retire;
pub use shoal_core::management::check_options;
