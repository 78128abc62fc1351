//! The files in which an import keeps its state between runs.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::PathBuf;

use sha2::{Digest, Sha256};
use shoal_archive::import::Storage;
use shoal_platform::fs::{create, make_directories};

const READ_LEN: u64 = 256 << 10;
/// File systems allow 255 bytes, which must include the suffixes.
const NAME_LEN_MAX: usize = 240;

/// The path of a state file, which the names of the other files extend.
pub(super) struct StateFiles(pub(super) PathBuf);

impl StateFiles {
    /// Returns the default path of the state file for a source and a target.
    pub(super) fn default_path(source: &str, target: &str) -> PathBuf {
        let home = |name: &str| std::env::var_os(name).map(PathBuf::from);
        let state = home("XDG_STATE_HOME").or_else(|| Some(home("HOME")?.join(".local/state")));
        let safe = |char: char| {
            if char.is_alphanumeric() || ".-_".contains(char) {
                char
            } else {
                '_'
            }
        };
        let mut name: String = format!("import-{source}-to-{target}")
            .chars()
            .map(safe)
            .collect();
        if name.len() > NAME_LEN_MAX {
            let digest = Sha256::digest(&name);
            name.truncate(name.floor_char_boundary(NAME_LEN_MAX - 2 * digest.len()));
            name.extend(digest.iter().map(|byte| format!("{byte:02x}")));
        }
        let folder = state.map(|state| state.join("shoal"));
        folder.unwrap_or_default().join(name)
    }

    fn file(&self, suffix: &str) -> PathBuf {
        let mut path = self.0.clone().into_os_string();
        path.push(suffix);
        path.into()
    }

    /// Runs `work` with the path of a file, and names the file in an error.
    fn with<T>(
        &self,
        suffix: &str,
        work: impl FnOnce(PathBuf) -> io::Result<T>,
    ) -> Result<T, String> {
        work(self.file(suffix)).map_err(|error| format!("{}: {error}", self.path(suffix)))
    }
}

impl Storage for StateFiles {
    fn path(&self, suffix: &str) -> String {
        self.file(suffix).display().to_string()
    }

    fn read(&self, suffix: &str, offset: u64) -> Result<Option<Vec<u8>>, String> {
        self.with(suffix, |path| {
            let mut file = match File::open(path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
                file => file?,
            };
            file.seek(SeekFrom::Start(offset))?;
            let mut bytes = Vec::new();
            file.take(READ_LEN).read_to_end(&mut bytes)?;
            Ok(Some(bytes))
        })
    }

    fn create(&self, suffix: &str, content: &[u8]) -> Result<(), String> {
        self.with(suffix, |path| {
            (path.parent()).map_or(Ok(()), |parent| make_directories(parent, true))?;
            create(&path)?.write_all(content)
        })
    }

    fn append(&self, suffix: &str, content: &[u8]) -> Result<(), String> {
        self.with(suffix, |path| {
            File::options().append(true).open(path)?.write_all(content)
        })
    }

    fn rename(&self, from: &str, to: &str) -> Result<(), String> {
        self.with(to, |path| {
            File::options()
                .append(true)
                .open(self.file(from))?
                .sync_all()?;
            fs::rename(self.file(from), path)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lists_of_nodes_give_short_and_distinct_names() {
        let list = "shoal-0.shoal-nodes.production.svc.cluster.local:6379,".repeat(5);
        let [one, other] = ["a", "b"].map(|target| StateFiles::default_path(&list, target));
        assert_ne!(one, other);
        assert_eq!(one.file_name().unwrap().len(), NAME_LEN_MAX);
    }
}
