//! A typed [`Key`] and an untyped [`Id`] for every option.
//!
//! A key with an `Option` type reads the values `0`, `auto` and the empty string as `None`.
//!
//! ```
//! use shoal_config::{Config, options};
//!
//! let config = Config::new();
//! assert_eq!(config.read(options::CLUSTER_NODE_TIMEOUT).as_millis(), 15_000);
//! assert_eq!(config.read(options::MAXMEMORY_POLICY), "noeviction");
//! ```
//!
//! Reading an option as the wrong type does not compile:
//!
//! ```compile_fail,E0308
//! let limit: bool = shoal_config::Config::new().read(shoal_config::options::MAXMEMORY);
//! ```

use core::fmt;

use crate::format::{Format, Validate};
#[doc(hidden)]
pub use crate::local::is_local;
pub use crate::table::*;
use crate::{Flags, Kind, Value};

/// An option whose value has the type `T`. Pass it to [`Config::read`](crate::Config::read).
#[derive(Debug)]
pub struct Key<T> {
    id: Id,
    pub(crate) decode: fn(&Value) -> T,
}

impl<T> Key<T> {
    pub(crate) const fn new(id: Id, Format { decode, .. }: Format<T>) -> Self {
        Self { id, decode }
    }

    /// Returns the option's untyped identifier.
    #[must_use]
    pub const fn id(self) -> Id {
        self.id
    }
}

// `Copy` and `Clone` are implemented by hand, because deriving them would require `T: Copy`.
impl<T> Copy for Key<T> {}
impl<T> Clone for Key<T> {
    fn clone(&self) -> Self {
        *self
    }
}

/// Identifies an option of any type.
///
/// The constants can be used as patterns. A `match` needs a wildcard arm, because later versions
/// add options.
#[derive(Clone, Copy, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Id(pub(crate) u16);

impl Id {
    /// Returns the option's definition.
    #[must_use]
    pub const fn definition(self) -> &'static Definition {
        &DEFINITIONS[self.index()]
    }

    /// Returns the option's index in the option table. The index is always valid, because only the
    /// table creates `Id` values.
    pub(crate) const fn index(self) -> usize {
        self.0 as usize
    }
}

impl fmt::Debug for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.definition().name)
    }
}

/// The names, syntax, default and flags of an option.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Definition {
    /// The option's identifier.
    pub id: Id,
    /// The canonical name of the option, which CONFIG REWRITE writes.
    pub name: &'static str,
    /// An older name of the option, such as `slave-priority`, or an empty string if there is none.
    pub alias: &'static str,
    /// The syntax of the option's value. An option can have further restrictions on its value.
    pub kind: Kind,
    /// The default value, as text.
    pub default: &'static str,
    /// Restrictions and other attributes.
    pub flags: Flags,
    pub(crate) validate: Validate,
}

impl Definition {
    /// Returns whether the option has an effect in this version.
    #[must_use]
    pub const fn is_implemented(&self) -> bool {
        !self.flags.contains(Flags::UNIMPLEMENTED)
    }

    /// Returns whether the option takes several arguments.
    #[must_use]
    pub const fn is_multi(&self) -> bool {
        self.flags.contains(Flags::MULTI)
    }

    /// Returns whether the value must be kept out of logs.
    #[must_use]
    pub const fn is_sensitive(&self) -> bool {
        self.flags.contains(Flags::SENSITIVE)
    }
}

/// Returns all options, sorted by name.
#[must_use]
pub const fn all() -> &'static [Definition] {
    DEFINITIONS
}

/// Finds an option by its name, its alias, or the name that Redis 8 or Valkey 9 uses for it,
/// ignoring case. Returns the definition and the lowercase name that matched.
#[must_use]
pub fn find(name: &[u8]) -> Option<(&'static Definition, &'static str)> {
    all()
        .iter()
        .flat_map(|spec| [(spec, spec.name), (spec, spec.alias)])
        .find(|(_, known)| !known.is_empty() && known.as_bytes().eq_ignore_ascii_case(name))
        .or_else(|| crate::newer::renamed(name))
}
