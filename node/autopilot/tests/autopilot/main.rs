//! The tests of `shoal-autopilot`.

mod decide;
