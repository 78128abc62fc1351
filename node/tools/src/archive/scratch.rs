//! The temporary objects of a restore.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use shoal_archive::{Request, Response, StoreError};
use shoal_platform::error_text;

/// Keeps all objects in one file without a name, so that even `kill -9` leaves no data behind.
#[derive(Default)]
pub(super) struct Scratch {
    file: Option<File>,
    len: u64,
    /// The offset and the length of each object.
    objects: BTreeMap<String, (u64, usize)>,
}

impl Scratch {
    pub(super) fn execute(&mut self, request: Request) -> Result<Response, StoreError> {
        self.try_execute(request).map_err(|error| {
            let (dir, reason) = (std::env::temp_dir(), error_text(&error));
            StoreError::Permanent(format!(
                "Cannot use a temporary file in {}: {reason}. Set TMPDIR to another directory",
                dir.display()
            ))
        })
    }

    fn try_execute(&mut self, request: Request) -> io::Result<Response> {
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(tempfile::tempfile()?),
        };
        match request {
            Request::Put { name, data } => {
                file.write_all_at(&data, self.len)?;
                self.objects.insert(name, (self.len, data.len()));
                self.len += data.len() as u64;
                Ok(Response::Done)
            }
            Request::Get { name } => {
                let Some(&(offset, len)) = self.objects.get(&name) else {
                    return Ok(Response::Missing);
                };
                let mut data = vec![0; len];
                file.read_exact_at(&mut data, offset)?;
                Ok(Response::Data(data.into()))
            }
            Request::Delete { name } => {
                if let Some((offset, len)) = self.objects.remove(&name) {
                    release(file, offset, len);
                }
                // A hole frees only whole blocks, and a follower runs for months.
                if self.objects.is_empty() {
                    *self = Self::default();
                }
                Ok(Response::Done)
            }
            Request::List { .. } => Err(io::ErrorKind::Unsupported.into()),
        }
    }
}

/// Frees the disk space of a range, if the file system can.
#[cfg(target_os = "linux")]
fn release(file: &File, offset: u64, len: usize) {
    use rustix::fs::{FallocateFlags, fallocate};

    let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    let _ = fallocate(file, flags, offset, len as u64);
}

#[cfg(not(target_os = "linux"))]
fn release(_: &File, _: u64, _: usize) {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_starts_anew_once_all_objects_are_deleted() {
        let mut scratch = Scratch::default();
        for _ in 0..3 {
            let (name, data) = (String::from("object"), "data".into());
            scratch
                .execute(Request::Put {
                    name: name.clone(),
                    data,
                })
                .unwrap();
            let len = scratch.file.as_ref().unwrap().metadata().unwrap().len();
            assert_eq!(len, 4);
            scratch.execute(Request::Delete { name }).unwrap();
        }
    }
}
