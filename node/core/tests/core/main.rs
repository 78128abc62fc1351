//! Both planes, driven as a shell drives them: calls in, events out, time as a value.
//!
//! One program for all files: linking a program costs more than most tests take.

mod control_plane;
mod data_plane;
mod monitoring;
mod support;
