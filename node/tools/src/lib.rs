#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod apply;
mod archive;
mod backup;
mod call;
mod check_aof;
mod check_rdb;
mod commands;
mod console;
mod create;
mod dashboard;
mod doctor;
mod drain;
mod extensions;
mod import;
mod kept_keys;
mod lifecycle;
mod local;
mod man;
mod ping;
mod plan;
mod proxy;
mod recommended;
mod remote;
mod simulate;
mod store;
mod terminal;
mod top;

pub use check_aof::main as check_aof;
pub use check_rdb::main as check_rdb;
pub use commands::{dispatch, grouped_summary, help, summary};
pub use create::main as create;
pub use dashboard::main as dashboard;
pub use doctor::main as doctor;
pub use extensions::set_extensions;
pub use import::main as import;
pub use local::main as local;
pub use ping::main as ping;
pub use simulate::main as simulate;
pub use top::main as top;
