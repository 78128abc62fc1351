//! The extensions of the program that runs the subcommands.

use std::sync::OnceLock;

use shoal_keyspace::Extensions;

static EXTENSIONS: OnceLock<Extensions> = OnceLock::new();

/// Makes the subcommands know the commands and value types of `extensions`.
///
/// Call this before any subcommand. Only the first call has an effect.
pub fn set_extensions(extensions: Extensions) {
    EXTENSIONS.get_or_init(|| extensions);
}

/// Returns the extensions of this program, which has none unless it has set them.
pub(crate) fn extensions() -> &'static Extensions {
    EXTENSIONS.get_or_init(Extensions::default)
}
