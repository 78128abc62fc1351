//! The place that holds a backup or an archive: a directory, or a prefix in an S3 bucket.

mod directory;
mod s3;

use std::fmt;
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

use shoal_platform::error_text;

pub(crate) use directory::PARTIAL;
use directory::{Directory, NewFile};
pub(crate) use s3::Prefix;

/// A set of named objects. An object appears whole or not at all, and is durable once written.
///
/// The methods block, so a command that must stay responsive calls them on another thread.
/// Only a missing object causes [`ErrorKind::NotFound`] in a read.
#[derive(Clone)]
pub(crate) enum Store {
    Directory(Directory),
    S3(Prefix),
}

impl Store {
    /// Parses a path or `s3://bucket/prefix`, without accessing it.
    pub(crate) fn open(location: &Path) -> Result<Self, String> {
        match location.to_str().and_then(|it| it.split_once("://")) {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("s3") => {
                Prefix::open(rest).map(Self::S3)
            }
            Some((scheme, _)) if !scheme.contains('/') => Err(format!(
                "{scheme}:// is not supported. Specify a directory or s3://BUCKET/PREFIX"
            )),
            _ if location.starts_with("s3:") => {
                Err("The S3 location is invalid. Specify s3://BUCKET/PREFIX".into())
            }
            _ => Ok(Self::Directory(Directory(location.to_owned()))),
        }
    }

    /// Returns the location of `name` in this store.
    pub(crate) fn join(&self, name: &str) -> Self {
        match self {
            Self::Directory(Directory(path)) => Self::Directory(Directory(path.join(name))),
            Self::S3(prefix) => Self::S3(prefix.join(name)),
        }
    }

    /// Returns the store that contains this one, and this one's name in it.
    pub(crate) fn split(&self) -> Option<(Self, String)> {
        match self {
            Self::Directory(Directory(path)) => {
                let path = path.canonicalize().ok()?;
                let parent = Self::Directory(Directory(path.parent()?.into()));
                Some((parent, path.file_name()?.to_str()?.into()))
            }
            Self::S3(prefix) => (prefix.split()).map(|(parent, name)| (Self::S3(parent), name)),
        }
    }

    /// Returns the path, if the store is a directory.
    pub(crate) fn path(&self) -> Option<&Path> {
        match self {
            Self::Directory(Directory(path)) => Some(path),
            Self::S3(_) => None,
        }
    }

    /// Returns the message for a failure to access the object `name`.
    pub(crate) fn describe(&self, name: &str, error: &io::Error) -> String {
        format!("{}: {}", self.join(name), error_text(error))
    }

    /// Opens an object of any size.
    pub(crate) fn read(&self, name: &str) -> io::Result<Box<dyn Read + Send + Sync>> {
        Ok(match self {
            Self::Directory(Directory(path)) => Box::new(File::open(path.join(name))?),
            Self::S3(prefix) => Box::new(prefix.read(name)),
        })
    }

    /// Returns the content of an object, cut off after `len_max` bytes.
    pub(crate) fn get(&self, name: &str, len_max: u64) -> io::Result<Vec<u8>> {
        const SMALL_LEN: usize = 64 << 10;
        const SEGMENT_LEN: usize = 2300 << 10;
        let (mut object, mut bytes) = (self.read(name)?.take(len_max), Vec::new());
        let mut start = object.by_ref().take(SMALL_LEN as u64);
        if start.read_to_end(&mut bytes)? == SMALL_LEN {
            // A buffer that doubles leaves resident pages behind, in each of the reading threads.
            bytes.reserve_exact(SEGMENT_LEN);
            object.read_to_end(&mut bytes)?;
        }
        Ok(bytes)
    }

    /// Creates an object. Fails with [`ErrorKind::AlreadyExists`] if it exists with other content.
    pub(crate) fn put_new(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let result = match self {
            Self::Directory(directory) => directory.put_new(name, bytes),
            Self::S3(prefix) => prefix.put_new(name, bytes),
        };
        match result {
            // An earlier attempt may have succeeded without a reply.
            Err(error)
                if error.kind() == ErrorKind::AlreadyExists
                    && self.get(name, bytes.len() as u64 + 1)? == bytes =>
            {
                Ok(())
            }
            result => result,
        }
    }

    /// Starts to write an object of any size, which replaces one of the same name.
    pub(crate) fn upload(&self, name: &str) -> io::Result<Upload> {
        Ok(match self {
            Self::Directory(directory) => Upload::File(directory.create(name)?),
            Self::S3(prefix) => Upload::S3(prefix.upload(name)),
        })
    }

    /// Returns the first `limit` names that start with `prefix` and sort after `after`.
    pub(crate) fn list(&self, prefix: &str, after: &str, limit: usize) -> io::Result<Vec<String>> {
        match self {
            Self::Directory(directory) => directory.list(prefix, after, limit),
            Self::S3(root) => {
                let objects = root.list(prefix, after, limit)?;
                Ok(objects.into_iter().map(|(name, _)| name).collect())
            }
        }
    }

    /// Deletes an object, if it exists.
    pub(crate) fn delete(&self, name: &str) -> io::Result<()> {
        let result = match self {
            Self::Directory(directory) => directory.delete(name),
            Self::S3(prefix) => prefix.delete(name),
        };
        match result {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }

    /// Deletes the temporary files of writers that were killed.
    pub(crate) fn sweep(&self) {
        if let Self::Directory(directory) = self {
            directory.sweep();
        }
    }
}

impl fmt::Display for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(Directory(path)) => path.display().fmt(f),
            Self::S3(prefix) => prefix.fmt(f),
        }
    }
}

/// An object that is being written. Dropping it before [`Self::finish`] discards the data.
pub(crate) enum Upload {
    File(NewFile),
    S3(s3::Upload),
}

impl Upload {
    pub(crate) async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::File(file) => file.write(bytes),
            Self::S3(upload) => upload.write(bytes).await,
        }
    }

    pub(crate) async fn finish(self) -> io::Result<()> {
        match self {
            Self::File(file) => file.replace(),
            Self::S3(upload) => upload.finish().await,
        }
    }
}
