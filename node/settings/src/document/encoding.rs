//! The canonical encoding of a document. The README describes the format.

use super::{DecodeError, Document, Section, users};

const MAGIC: &[u8] = b"SHOALSET";
const FORMAT: u32 = 1;
/// The length of the format number, and of each count and length.
const NUMBER_LEN: usize = size_of::<u32>();

const fn sections(document: &Document) -> [&Section; 3] {
    [&document.users, &document.options, &document.libraries]
}

/// Returns the length of the encoding, in bytes.
pub(super) fn len(document: &Document) -> usize {
    let entry = |(name, value): (&Vec<u8>, &Vec<u8>)| 2 * NUMBER_LEN + name.len() + value.len();
    let section = |section: &Section| NUMBER_LEN + section.iter().map(entry).sum::<usize>();
    MAGIC.len() + NUMBER_LEN + sections(document).into_iter().map(section).sum::<usize>()
}

pub(super) fn encode(document: &Document) -> Vec<u8> {
    // `Document::LEN_MAX` bounds every count and length.
    let number = |number: usize| u32::try_from(number).unwrap_or(u32::MAX).to_be_bytes();
    let mut out = Vec::with_capacity(len(document));
    out.extend(MAGIC);
    out.extend(FORMAT.to_be_bytes());
    for section in sections(document) {
        out.extend(number(section.len()));
        for text in section.iter().flat_map(|(name, value)| [name, value]) {
            out.extend(number(text.len()));
            out.extend_from_slice(text);
        }
    }
    out
}

pub(super) fn decode(bytes: &[u8]) -> Result<Document, DecodeError> {
    let body = bytes.strip_prefix(MAGIC);
    let mut reader = Reader(body.ok_or(DecodeError::Damaged("it has no header"))?);
    // A later format may have a higher limit, so its number is the more useful error.
    match reader.number()? {
        0 => return Err(DecodeError::Damaged("its format number is 0")),
        FORMAT if bytes.len() > Document::LEN_MAX => {
            return Err(DecodeError::TooLarge(bytes.len()));
        }
        FORMAT => {}
        later => return Err(DecodeError::LaterFormat(later)),
    }
    let document = Document {
        users: reader.section()?,
        options: reader.section()?,
        libraries: reader.section()?,
    };
    if !reader.0.is_empty() {
        return Err(DecodeError::Damaged("bytes follow its end"));
    }
    users::check(&document.users).map_err(DecodeError::Damaged)?;
    Ok(document)
}

/// The bytes that remain to be decoded.
struct Reader<'a>(&'a [u8]);

impl Reader<'_> {
    const TRUNCATED: DecodeError = DecodeError::Damaged("it is truncated");

    fn section(&mut self) -> Result<Section, DecodeError> {
        let mut section = Section::new();
        for _ in 0..self.number()? {
            let (name, value) = (self.text()?, self.text()?);
            if section.last_key_value().is_some_and(|it| *it.0 >= name) {
                return Err(DecodeError::Damaged("its names are not in ascending order"));
            }
            section.insert(name, value);
        }
        Ok(section)
    }

    fn text(&mut self) -> Result<Vec<u8>, DecodeError> {
        let len = usize::try_from(self.number()?).unwrap_or(usize::MAX);
        let text = self.0.split_off(..len).ok_or(Self::TRUNCATED)?;
        Ok(text.to_vec())
    }

    fn number(&mut self) -> Result<u32, DecodeError> {
        let (number, rest) = self.0.split_first_chunk().ok_or(Self::TRUNCATED)?;
        self.0 = rest;
        Ok(u32::from_be_bytes(*number))
    }
}
