//! The files of an `include` directive.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use shoal_config::read_text;

use crate::error_text;

/// Returns the text of the file `path`, or of all matching files if it has wildcards. A relative
/// path starts at `base`.
///
/// # Errors
/// Returns the reason if a file cannot be read or decoded.
pub fn read_included(base: &Path, path: &[u8]) -> Result<Vec<u8>, String> {
    let read = |path: &Path| {
        let bytes = std::fs::read(path).map_err(|error| error_text(&error))?;
        // Decode each file separately, because their encodings may differ.
        let text = read_text(&bytes).map_err(|error| format!("{}: {error}", path.display()))?;
        Ok::<_, String>(text.into_owned())
    };
    if !path.iter().any(|byte| matches!(byte, b'*' | b'?' | b'[')) {
        return read(&base.join(OsStr::from_bytes(path)));
    }
    // A glob pattern that matches no file is not an error, so that an empty conf.d directory
    // can be included.
    let base = glob::Pattern::escape(&base.to_string_lossy());
    let pattern = Path::new(&base).join(OsStr::from_bytes(path));
    let mut text = Vec::new();
    for path in glob::glob(&pattern.to_string_lossy())
        .map_err(|error| error.to_string())?
        .flatten()
    {
        text.extend(read(&path)?);
        text.push(b'\n');
    }
    Ok(text)
}
