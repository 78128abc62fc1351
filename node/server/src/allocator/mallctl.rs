//! Access by name to the jemalloc controls that hold a number.
//!
//! The typed access of `tikv-jemalloc-ctl` differs between the versions that this crate accepts.

use tikv_jemalloc_ctl::{Result, raw};

/// Parts of the names of controls that hold a pointer, write through one, or return no value.
const REFUSED: [&str; 7] = [
    "dss",
    "experimental",
    "hooks",
    "lookup",
    "name",
    "prof",
    "reset",
];

/// A type that is valid for every numeric control of its size. jemalloc refuses another size.
pub(super) trait Number: Copy {}

impl Number for bool {}
impl Number for isize {}
impl Number for u32 {}
impl Number for u64 {}
impl Number for usize {}

/// The name of a control that does not exist, or that jemalloc can safely use with any number.
pub(super) struct Control<'a>(&'a [u8]);

impl<'a> Control<'a> {
    /// Returns `None` unless the name ends with its only NUL, and the control holds a plain number.
    pub(super) fn new(name: &'a str) -> Option<Self> {
        let is_refused = REFUSED.iter().any(|part| name.contains(part));
        let text = name.strip_suffix('\0')?;
        (!text.is_empty() && !text.contains('\0') && !is_refused).then_some(Self(name.as_bytes()))
    }

    pub(super) fn read<T: Number>(&self) -> Result<T> {
        // SAFETY: the name ends with NUL, and the control writes only a value of the size of `T`.
        unsafe { raw::read(self.0) }
    }

    pub(super) fn write<T: Number>(&self, value: T) -> Result<()> {
        // SAFETY: the name ends with NUL, and the control does not take the value for a pointer.
        unsafe { raw::write(self.0, value) }
    }
}

pub(super) fn read<T: Number>(name: &str) -> Option<T> {
    Control::new(name)?.read().ok()
}

/// Sets a control, and ignores a failure.
pub(super) fn write<T: Number>(name: &str, value: T) {
    if let Some(control) = Control::new(name) {
        let _ = control.write(value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn controls_without_a_plain_number_are_refused() {
        assert!(read::<usize>("arenas.page\0").is_some_and(usize::is_power_of_two));
        for name in [
            "arena.0.name\0",
            "arena.0.dss\0",
            "arenas.lookup\0",
            "stats.mutexes.reset\0",
            "\0",
            "a\0b\0",
            "epoch",
        ] {
            assert!(Control::new(name).is_none(), "{name}");
        }
    }
}
