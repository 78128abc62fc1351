//! Deprecated items, kept so that existing programs compile.

use alloc::vec::Vec;

use crate::dump::{DumpError, LongString};
use crate::listpack::ListpackRef;
use crate::{
    CollectionWriter, Family, FieldWithTtl, RdbErrorKind, Reader, StreamMetadata, StreamWriter,
    Value, ValueWriter, Writer,
};

/// The items that are exported from the crate root.
pub(crate) mod root {
    #[doc(hidden)]
    #[deprecated = "renamed to `FieldWithTtl`"]
    pub type TimedField = crate::FieldWithTtl;

    #[doc(hidden)]
    #[deprecated = "renamed to `CollectionWriter`"]
    pub type RowWriter<'a> = crate::CollectionWriter<'a>;

    #[doc(hidden)]
    #[deprecated = "renamed to `StreamMetadata`"]
    pub type StreamNumbers = crate::StreamMetadata;

    #[doc(hidden)]
    #[deprecated = "renamed to `VERSION_WITH_FIELD_TTLS`"]
    pub const VERSION_WITH_TIMED_FIELDS: u16 = crate::VERSION_WITH_FIELD_TTLS;
}

/// The items that are exported from `crate::dump`.
pub(crate) mod dump {
    use alloc::vec::Vec;

    use crate::dump::{DumpError, append_footer, strip_footer};

    #[doc(hidden)]
    #[deprecated = "renamed to `append_footer`"]
    #[must_use]
    pub fn seal(body: Vec<u8>, version: u16) -> Vec<u8> {
        append_footer(body, version)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `strip_footer`"]
    pub fn open(payload: &[u8]) -> Result<&[u8], DumpError> {
        strip_footer(payload)
    }
}

impl DumpError {
    #[doc(hidden)]
    #[deprecated = "renamed to `unsupported_feature`"]
    #[must_use]
    pub fn lack(self, payload: &[u8]) -> Option<RdbErrorKind> {
        self.unsupported_feature(payload)
    }
}

impl RdbErrorKind {
    #[doc(hidden)]
    #[deprecated = "renamed to `is_unsupported`"]
    #[must_use]
    pub const fn is_lack(&self) -> bool {
        self.is_unsupported()
    }
}

impl Family {
    #[doc(hidden)]
    #[deprecated = "renamed to `version_with_field_ttls`"]
    #[must_use]
    pub const fn version_with_timed_fields(self) -> u16 {
        self.version_with_field_ttls()
    }
}

impl LongString {
    #[doc(hidden)]
    #[deprecated = "renamed to `step`"]
    pub fn go_on(&mut self) -> bool {
        self.step()
    }
}

impl<'a> ListpackRef<'a> {
    #[doc(hidden)]
    #[deprecated = "renamed to `body`"]
    #[must_use]
    pub fn row(&self) -> &'a [u8] {
        self.body()
    }
}

impl Reader {
    #[doc(hidden)]
    #[deprecated = "renamed to `skip_unsupported`"]
    pub fn leave_out_unknown(&mut self) {
        self.skip_unsupported();
    }
}

impl Value {
    #[doc(hidden)]
    #[deprecated = "renamed to `has_same_content`"]
    #[must_use]
    pub fn holds_same(&self, other: &Self) -> bool {
        self.has_same_content(other)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `fields_with_ttls`"]
    #[must_use]
    pub fn timed_fields(&self) -> Option<Vec<FieldWithTtl>> {
        self.fields_with_ttls()
    }
}

impl<'a> ValueWriter<'a> {
    #[doc(hidden)]
    #[deprecated = "renamed to `hash_with_ttls`"]
    pub fn timed_hash(self, len: usize) -> CollectionWriter<'a> {
        self.hash_with_ttls(len)
    }
}

impl CollectionWriter<'_> {
    #[doc(hidden)]
    #[deprecated = "renamed to `pair_with_ttl`"]
    pub fn timed(&mut self, field: &[u8], value: &[u8], expire_at: Option<i64>) {
        self.pair_with_ttl(field, value, expire_at);
    }
}

impl StreamWriter<'_> {
    #[doc(hidden)]
    #[deprecated = "renamed to `metadata`"]
    pub fn numbers(&mut self, numbers: &StreamMetadata, groups: usize) {
        self.metadata(numbers, groups);
    }
}

impl Writer {
    #[doc(hidden)]
    #[deprecated = "renamed to `resume_collection`"]
    pub const fn resume_row(&mut self) -> CollectionWriter<'_> {
        self.resume_collection()
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `side_buffer`"]
    #[must_use]
    pub fn aside(&self) -> Self {
        self.side_buffer()
    }
}
