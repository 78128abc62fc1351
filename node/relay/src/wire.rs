//! The encoding of fields. Numbers are LEB128, and strings and lists begin with their length.

use crate::Error;

pub(crate) fn put_number(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

pub(crate) fn put_string(out: &mut Vec<u8>, bytes: &[u8]) {
    put_number(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

pub(crate) fn put_list(out: &mut Vec<u8>, list: &[Vec<u8>]) {
    put_number(out, list.len() as u64);
    list.iter().for_each(|bytes| put_string(out, bytes));
}

/// The fields that have yet to be read.
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    pub(crate) fn number(&mut self) -> Result<u64, Error> {
        let mut number = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.0.split_off_first().ok_or(Error::Malformed)?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Ok(number);
            }
        }
        Err(Error::Malformed)
    }

    pub(crate) fn flag(&mut self) -> Result<bool, Error> {
        Ok(self.number()? != 0)
    }

    pub(crate) fn size(&mut self) -> Result<usize, Error> {
        usize::try_from(self.number()?).map_err(|_| Error::Malformed)
    }

    pub(crate) fn string(&mut self) -> Result<Vec<u8>, Error> {
        let len = self.size()?;
        Ok(self.0.split_off(..len).ok_or(Error::Malformed)?.to_vec())
    }

    pub(crate) fn text(&mut self) -> Result<String, Error> {
        String::from_utf8(self.string()?).map_err(|_| Error::Malformed)
    }

    pub(crate) fn list(&mut self) -> Result<Vec<Vec<u8>>, Error> {
        (0..self.number()?).map(|_| self.string()).collect()
    }

    /// Returns all remaining bytes, of which there may be at most `max`.
    pub(crate) fn rest(&mut self, max: usize) -> Result<&'a [u8], Error> {
        let rest = core::mem::take(&mut self.0);
        (rest.len() <= max).then_some(rest).ok_or(Error::TooLong)
    }

    /// Fails if bytes remain.
    pub(crate) fn finish(self) -> Result<(), Error> {
        self.0.is_empty().then_some(()).ok_or(Error::Malformed)
    }
}
