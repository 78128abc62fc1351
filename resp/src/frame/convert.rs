//! Conversions from Rust values to frames. Text and bytes become bulk strings, which are binary
//! safe.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use super::Frame;

impl From<i64> for Frame {
    fn from(value: i64) -> Self {
        Self::Integer(value)
    }
}

impl From<bool> for Frame {
    fn from(value: bool) -> Self {
        Self::Boolean(value)
    }
}

impl From<f64> for Frame {
    fn from(value: f64) -> Self {
        Self::Double(value)
    }
}

impl From<Bytes> for Frame {
    fn from(payload: Bytes) -> Self {
        Self::Bulk(payload)
    }
}

impl From<Vec<u8>> for Frame {
    fn from(payload: Vec<u8>) -> Self {
        Self::bulk(payload)
    }
}

impl From<&[u8]> for Frame {
    fn from(payload: &[u8]) -> Self {
        Self::Bulk(Bytes::copy_from_slice(payload))
    }
}

impl<const N: usize> From<&[u8; N]> for Frame {
    fn from(payload: &[u8; N]) -> Self {
        payload.as_slice().into()
    }
}

impl From<String> for Frame {
    fn from(text: String) -> Self {
        Self::bulk(text)
    }
}

impl From<&str> for Frame {
    fn from(text: &str) -> Self {
        text.as_bytes().into()
    }
}

impl From<Vec<Frame>> for Frame {
    fn from(items: Vec<Frame>) -> Self {
        Self::Array(items.into())
    }
}

/// Converts `None` to [`Frame::Null`].
impl<T: Into<Frame>> From<Option<T>> for Frame {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}

/// Collects the values into an array.
impl<T: Into<Frame>> FromIterator<T> for Frame {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        Self::array(items.into_iter().map(Into::into))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rust_values_convert_to_the_matching_frame_types() {
        let bulks: [Frame; 6] = [
            "a".into(),
            String::from("a").into(),
            b"a".into(),
            b"a"[..].into(),
            b"a".to_vec().into(),
            Bytes::from("a").into(),
        ];
        assert!(bulks.iter().all(|frame| *frame == Frame::bulk("a")));
        let others: Vec<Frame> = [7.into(), true.into(), 0.5.into(), None::<i64>.into()].into();
        let expected = [
            Frame::Integer(7),
            Frame::Boolean(true),
            Frame::Double(0.5),
            Frame::Null,
        ];
        assert_eq!(Frame::from(others), Frame::array(expected));
    }
}
