//! Lookup in the system's group database, which may be a file or a directory service.

use std::ffi::CString;
use std::io;
use std::mem::MaybeUninit;

/// Size of the buffer for a group's record, which includes the names of all members.
const RECORD_LEN_MAX: usize = 1 << 20;

/// Returns the ID of the group `name`.
pub(crate) fn group_id(name: &str) -> io::Result<u32> {
    let name = CString::new(name)?;
    let (mut group, mut found) = (MaybeUninit::<libc::group>::uninit(), std::ptr::null_mut());
    let mut buffer = vec![0; RECORD_LEN_MAX];
    // SAFETY: `name` is NUL-terminated, `group` and `found` are valid for writes, and `buffer` has
    // the length that is passed.
    let status = unsafe {
        libc::getgrnam_r(
            name.as_ptr(),
            group.as_mut_ptr(),
            buffer.as_mut_ptr(),
            buffer.len(),
            &raw mut found,
        )
    };
    if status != 0 {
        return Err(io::Error::from_raw_os_error(status));
    }
    // SAFETY: after a successful call, `found` is null or points to the initialized `group`.
    let found = unsafe { found.as_ref() };
    found
        .map(|it| it.gr_gid)
        .ok_or_else(|| io::Error::other("no such group"))
}
