//! The conversion of replies to Rust values.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::fmt;
use std::hash::{BuildHasher, Hash};

use bytes::Bytes;
use shoal_resp::Frame;

/// A type that a reply can be converted to.
///
/// | Type | Accepts |
/// | --- | --- |
/// | `()`, [`Frame`] | Any reply |
/// | `Option<T>` | A null, or a reply that `T` accepts |
/// | `bool` | A boolean, 0 or 1; `OK` as true and a null as false, as in `SET` with `NX` |
/// | Integers other than `u8`, `f32`, `f64` | A number, or a string that holds one |
/// | `String`, `Vec<u8>`, [`Bytes`] | A string or a number |
/// | `Vec<T>`, `HashSet<T>`, `BTreeSet<T>` | An array or a set |
/// | `Vec<(K, V)>`, `HashMap<K, V>`, `BTreeMap<K, V>` | A map, an array of pairs, or an array of alternating keys and values |
/// | Tuples | An array of the same length |
///
/// Some replies have different shapes in RESP2 and RESP3. These types fit both:
///
/// | Command | Type |
/// | --- | --- |
/// | `ZRANGE` with `WITHSCORES`, `ZPOPMIN` | `Vec<(String, f64)>` |
/// | `XRANGE` | `Vec<(String, HashMap<String, String>)>` |
/// | `XREAD` | `Option<HashMap<String, T>>`, where `T` is the type for `XRANGE` |
///
/// ```
/// use shoal_client_tokio::{ConversionError, Frame, FromReply};
///
/// #[derive(Debug, PartialEq)]
/// struct Point { x: f64, y: f64 }
///
/// impl FromReply for Point {
///     fn from_reply(reply: Frame) -> Result<Self, ConversionError> {
///         let (x, y) = FromReply::from_reply(reply)?;
///         Ok(Self { x, y })
///     }
/// }
///
/// let reply = Frame::from_iter(["1.5", "2"]);
/// assert_eq!(Point::from_reply(reply), Ok(Point { x: 1.5, y: 2.0 }));
/// ```
pub trait FromReply: Sized {
    /// Converts a reply, or an element of one.
    ///
    /// # Errors
    /// Fails if the reply has the wrong type or is out of range.
    fn from_reply(reply: Frame) -> Result<Self, ConversionError>;

    /// Converts the elements of an array. Pairs override this method to accept a flat array.
    ///
    /// # Errors
    /// Fails if an element cannot be converted.
    fn from_items(items: Vec<Frame>) -> Result<Vec<Self>, ConversionError> {
        items.into_iter().map(Self::from_reply).collect()
    }
}

/// The error for a reply that cannot be converted. The message omits the reply's data.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ConversionError(String);

impl ConversionError {
    /// Creates an error from a description of the expected reply, such as "a JSON document", and
    /// the actual reply.
    #[must_use]
    pub fn new(expected: &str, reply: &Frame) -> Self {
        let actual = match (reply.value(), reply.as_items(), reply.as_error()) {
            (_, Some(items), _) => format!("an array of length {}", items.len()),
            (_, _, Some(error)) => format!("the error {}", String::from_utf8_lossy(error)),
            (Frame::Null | Frame::NullArray, ..) => "null, which needs an `Option`".into(),
            (Frame::Integer(_) | Frame::BigNumber(_), ..) => "an unsuitable integer".into(),
            (Frame::Double(_), ..) => "a floating-point number".into(),
            (Frame::Boolean(_), ..) => "a boolean".into(),
            (Frame::Map(_), ..) => "a map".into(),
            _ => "a string of another form".into(),
        };
        Self(format!(
            "cannot convert the reply to {expected}: it is {actual}"
        ))
    }
}

impl fmt::Display for ConversionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for ConversionError {}

impl FromReply for Frame {
    fn from_reply(reply: Frame) -> Result<Self, ConversionError> {
        Ok(reply)
    }
}

impl FromReply for () {
    fn from_reply(_: Frame) -> Result<Self, ConversionError> {
        Ok(())
    }
}

impl<T: FromReply> FromReply for Option<T> {
    fn from_reply(reply: Frame) -> Result<Self, ConversionError> {
        (!reply.is_null()).then(|| T::from_reply(reply)).transpose()
    }
}

impl FromReply for bool {
    fn from_reply(reply: Frame) -> Result<Self, ConversionError> {
        match (reply.value(), reply.as_bytes()) {
            (Frame::Boolean(value), _) => Ok(*value),
            (Frame::Integer(1), _) | (_, Some(b"1" | b"OK")) => Ok(true),
            (Frame::Integer(0) | Frame::Null | Frame::NullArray, _) | (_, Some(b"0")) => Ok(false),
            _ => Err(ConversionError::new("`bool`", &reply)),
        }
    }
}

/// Returns the bytes of a string, or the digits of a number.
fn text(reply: &Frame) -> Option<Cow<'_, [u8]>> {
    let digits = match reply.value() {
        Frame::Integer(number) => number.to_string(),
        Frame::Double(number) => number.to_string(),
        Frame::Boolean(value) => u8::from(*value).to_string(),
        Frame::BigNumber(digits) => digits.as_str().into(),
        string => return string.as_bytes().map(Cow::Borrowed),
    };
    Some(Cow::Owned(digits.into()))
}

macro_rules! numbers {
    ($($type:ty)*; |$integer:ident| $convert:expr) => {$(
        impl FromReply for $type {
            #[allow(clippy::useless_conversion, reason = "the macro also covers `i64`")]
            fn from_reply(reply: Frame) -> Result<Self, ConversionError> {
                let number = match reply {
                    Frame::Integer($integer) => $convert,
                    _ => text(&reply).and_then(|text| str::from_utf8(&text).ok()?.parse().ok()),
                };
                let name = concat!("a number in the range of `", stringify!($type), "`");
                number.ok_or_else(|| ConversionError::new(name, &reply))
            }
        }
    )*};
}

// `u8` is left out, which is what distinguishes `Vec<u8>` from a list of numbers.
numbers!(i8 i16 i32 i64 isize u16 u32 u64 usize; |integer| Self::try_from(integer).ok());
numbers!(f32 f64; |integer| Some(integer as Self));

impl FromReply for Vec<u8> {
    fn from_reply(reply: Frame) -> Result<Self, ConversionError> {
        let bytes = text(&reply).map(Cow::into_owned);
        bytes.ok_or_else(|| ConversionError::new("bytes", &reply))
    }
}

impl FromReply for Bytes {
    fn from_reply(reply: Frame) -> Result<Self, ConversionError> {
        match reply {
            Frame::Bulk(bytes) => Ok(bytes),
            reply => Vec::<u8>::from_reply(reply).map(Self::from),
        }
    }
}

impl FromReply for String {
    fn from_reply(reply: Frame) -> Result<Self, ConversionError> {
        let string = text(&reply).and_then(|text| Self::from_utf8(text.into_owned()).ok());
        string.ok_or_else(|| ConversionError::new("UTF-8 text", &reply))
    }
}

/// Returns the elements of an aggregate. The keys and values of a map alternate, as in RESP2.
fn items(reply: Frame, expected: &str) -> Result<Vec<Frame>, ConversionError> {
    match reply {
        Frame::Array(items) | Frame::Set(items) => Ok(items.into_vec()),
        Frame::Map(pairs) => Ok(pairs.into_flat().into_vec()),
        Frame::Attributed(attributed) => items(attributed.into_value(), expected),
        reply => Err(ConversionError::new(expected, &reply)),
    }
}

impl<T: FromReply> FromReply for Vec<T> {
    fn from_reply(reply: Frame) -> Result<Self, ConversionError> {
        T::from_items(items(reply, "a collection")?)
    }
}

macro_rules! collections {
    ($([$($generics:tt)*] $type:ty => $item:ty;)*) => {$(
        impl<$($generics)*> FromReply for $type {
            fn from_reply(reply: Frame) -> Result<Self, ConversionError> {
                Vec::<$item>::from_reply(reply).map(Self::from_iter)
            }
        }
    )*};
}

collections! {
    [T: FromReply + Ord] BTreeSet<T> => T;
    [T: FromReply + Eq + Hash, S: BuildHasher + Default] HashSet<T, S> => T;
    [K: FromReply + Ord, V: FromReply] BTreeMap<K, V> => (K, V);
    [K: FromReply + Eq + Hash, V: FromReply, S: BuildHasher + Default] HashMap<K, V, S> => (K, V);
}

/// Converts a list of pairs, which is either nested or flat. Only a nested list starts with an
/// array.
fn pairs<K: FromReply, V: FromReply>(items: Vec<Frame>) -> Result<Vec<(K, V)>, ConversionError> {
    let is_nested = items.first().is_some_and(|item| item.as_items().is_some());
    if is_nested || !items.len().is_multiple_of(2) {
        return items.into_iter().map(FromReply::from_reply).collect();
    }
    let mut items = items.into_iter();
    std::iter::from_fn(|| items.next().zip(items.next()))
        .map(|(key, value)| Ok((K::from_reply(key)?, V::from_reply(value)?)))
        .collect()
}

macro_rules! tuples {
    ($($len:literal: $($name:ident)+ $({ $method:item })?;)*) => {$(
        impl<$($name: FromReply),+> FromReply for ($($name,)+) {
            #[expect(non_snake_case, reason = "the variables are named after their types")]
            fn from_reply(reply: Frame) -> Result<Self, ConversionError> {
                let expected = concat!("a tuple of length ", $len);
                let [$($name),+] = <[Frame; $len]>::try_from(items(reply, expected)?)
                    .map_err(|items| ConversionError::new(expected, &Frame::array(items)))?;
                Ok(($($name::from_reply($name)?,)+))
            }

            $($method)?
        }
    )*};
}

tuples! {
    1: A;
    2: A B {
        fn from_items(items: Vec<Frame>) -> Result<Vec<Self>, ConversionError> {
            pairs(items)
        }
    };
    3: A B C;
    4: A B C D;
    5: A B C D E;
    6: A B C D E F;
    7: A B C D E F G;
    8: A B C D E F G H;
}
