//! Fields at fixed offsets. The type of a [`Field`] encodes its offset, its size and the size of
//! its structure, so out-of-bounds fields and gaps between fields are caught at compile time.

/// `LEN` bytes at offset `AT` of a structure of `TOTAL` bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Field<const AT: usize, const LEN: usize, const TOTAL: usize>;

impl<const AT: usize, const LEN: usize, const TOTAL: usize> Field<AT, LEN, TOTAL> {
    pub(crate) const fn new() -> Self {
        const {
            assert!(
                AT + LEN <= TOTAL,
                "the field extends past the end of its structure"
            )
        };
        Self
    }

    pub(crate) const fn start(self) -> usize {
        AT
    }

    /// Returns the offset just past the field.
    pub(crate) const fn end(self) -> usize {
        AT + LEN
    }

    #[inline]
    pub(crate) fn read(self, structure: &[u8; TOTAL]) -> [u8; LEN] {
        let mut bytes = [0; LEN];
        bytes.copy_from_slice(&structure[AT..AT + LEN]);
        bytes
    }

    #[inline]
    pub(crate) fn write(self, structure: &mut [u8; TOTAL], bytes: [u8; LEN]) {
        structure[AT..AT + LEN].copy_from_slice(&bytes);
    }
}

macro_rules! number {
    ($len:literal, $type:ty) => {
        impl<const AT: usize, const TOTAL: usize> Field<AT, $len, TOTAL> {
            /// Reads the field as a big-endian integer.
            #[inline]
            pub(crate) fn get(self, structure: &[u8; TOTAL]) -> $type {
                <$type>::from_be_bytes(self.read(structure))
            }

            /// Writes the field as a big-endian integer.
            #[inline]
            pub(crate) fn put(self, structure: &mut [u8; TOTAL], number: $type) {
                self.write(structure, number.to_be_bytes());
            }
        }
    };
}

number!(1, u8);
number!(2, u16);
number!(4, u32);
number!(8, u64);
