//! Reads the keys of one RDB file.

use std::io::{self, Read};

use bytes::Bytes;
use shoal_archive::import::KeyError;
use shoal_archive::piece::{FileItem, FileKey, FileReader, PIECE_LEN};
use shoal_rdb::{Item, ModuleName, RdbErrorKind, Value};

/// The maximum number of module types whose auxiliary data is reported.
pub(super) const AUXILIARY_MAX: usize = 100;

/// A small value, or the next piece of a large one.
pub(super) enum Content {
    Whole(Value),
    Piece(Vec<u8>),
}

/// A reader that returns the keys, and collects the other items.
pub(super) struct Items {
    file: Box<dyn Read + Send + Sync>,
    reader: FileReader,
    pub(super) functions: Vec<Bytes>,
    /// The keys that were skipped because Shoal does not support their value type.
    pub(super) unsupported: Vec<KeyError>,
    /// The module types whose auxiliary data was skipped. That data belongs to no key.
    pub(super) auxiliary: Vec<ModuleName>,
    /// The unsharded databases of the file's cluster.
    pub(super) layout: shoal_slots::DatabaseLayout,
    ended: bool,
}

impl Items {
    pub(super) fn new(file: Box<dyn Read + Send + Sync>) -> Self {
        Self {
            file,
            reader: FileReader::new(PIECE_LEN),
            unsupported: Vec::new(),
            auxiliary: Vec::new(),
            functions: Vec::new(),
            layout: shoal_slots::DatabaseLayout::default(),
            ended: false,
        }
    }

    pub(super) fn has_other_items(&self) -> bool {
        !(self.functions.is_empty() && self.unsupported.is_empty() && self.auxiliary.is_empty())
    }

    pub(super) fn next(&mut self) -> Result<Option<(FileKey, Content)>, String> {
        loop {
            let item = match if self.ended { None } else { self.item()? } {
                Some(FileItem::Whole(key, value)) => return Ok(Some((key, Content::Whole(value)))),
                Some(FileItem::Piece(key, piece)) => return Ok(Some((key, Content::Piece(piece)))),
                Some(FileItem::Other(item)) => item,
                None => return Ok(None),
            };
            match item {
                Item::LeftOut {
                    key: None,
                    why: RdbErrorKind::Module(name),
                } => {
                    let is_listed =
                        self.auxiliary.len() < AUXILIARY_MAX && !self.auxiliary.contains(&name);
                    self.auxiliary.extend(is_listed.then_some(name));
                }
                Item::LeftOut { key, why } => {
                    let key = key.unwrap_or_default();
                    self.unsupported
                        .push(KeyError::new(self.reader.db(), &key, &why.to_string()));
                }
                Item::Aux { name, value } if name == "shoal-databases" => {
                    let layout = String::from_utf8_lossy(&value).parse();
                    self.layout = layout.map_err(|error| format!("shoal-databases: {error}"))?;
                }
                Item::Function(code) => self.functions.push(code),
                Item::Eof(_) => {
                    // The checksum of a backup's file is compared at the end of the file.
                    io::copy(&mut self.file, &mut io::sink()).map_err(|it| it.to_string())?;
                    self.ended = true;
                }
                _ => {}
            }
        }
    }

    fn item(&mut self) -> Result<Option<FileItem>, String> {
        loop {
            if let Some(item) = self.reader.poll().map_err(|error| error.to_string())? {
                return Ok(Some(item));
            }
            let mut chunk = vec![0; 1 << 18];
            let read = self.file.read(&mut chunk);
            match read.map_err(|error| error.to_string())? {
                0 => {
                    self.reader.finish().map_err(|error| error.to_string())?;
                    return Ok(None);
                }
                read => self.reader.feed(chunk.get(..read).unwrap_or_default()),
            }
        }
    }
}
