//! The conversion of Rust values to command arguments.

use std::borrow::Cow;
use std::fmt;

use bytes::Bytes;
use shoal_resp::{ArgRange, Args};

/// A value that expands to any number of command arguments.
///
/// Strings, bytes and numbers are one argument each, and are never split at spaces. Tuples, arrays,
/// slices, vectors and options expand to the arguments of their elements. `None` is therefore no
/// argument at all, which suits an optional clause but not a missing value.
///
/// ```
/// use shoal_client_tokio::{Command, ToArgs};
///
/// struct UserKey(u64);
///
/// impl ToArgs for UserKey {
///     fn write_args(&self, command: &mut Command) {
///         command.arg(format!("user:{}", self.0));
///     }
/// }
///
/// let expiry = Some(("EX", 60));
/// let command = Command::new(("SET", UserKey(7), "Ada Lovelace", expiry));
/// assert_eq!(command, Command::new(["SET", "user:7", "Ada Lovelace", "EX", "60"]));
/// ```
pub trait ToArgs {
    /// Appends the arguments to `command`.
    fn write_args(&self, command: &mut Command);
}

/// A list of arguments, for a command that is built step by step.
///
/// The `Debug` output omits the arguments, which may be secret.
#[derive(Clone, Default, Eq, PartialEq)]
pub struct Command {
    bytes: Vec<u8>,
    ranges: Vec<ArgRange>,
}

impl Command {
    /// Creates a command that starts with `args`.
    #[must_use]
    pub fn new(args: impl ToArgs) -> Self {
        // Most commands fit without a reallocation.
        let mut command = Self {
            bytes: Vec::with_capacity(128),
            ranges: Vec::with_capacity(8),
        };
        command.arg(args);
        command
    }

    /// Appends the arguments that `args` expands to.
    pub fn arg(&mut self, args: impl ToArgs) -> &mut Self {
        args.write_args(self);
        self
    }

    pub(crate) fn args(&self) -> Args<'_> {
        Args::from_ranges(&self.bytes, &self.ranges)
    }

    pub(crate) fn clear(&mut self) -> &mut Self {
        self.bytes.clear();
        self.ranges.clear();
        self
    }
}

impl fmt::Debug for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Command")
            .field("len", &self.ranges.len())
            .finish_non_exhaustive()
    }
}

impl ToArgs for [u8] {
    #[inline]
    fn write_args(&self, command: &mut Command) {
        let start = command.bytes.len();
        command.bytes.extend_from_slice(self);
        let end = command.bytes.len();
        command.ranges.push(ArgRange { start, end });
    }
}

// `u8` does not implement the trait, which is what distinguishes bytes from a list of numbers.
impl<T: ToArgs> ToArgs for [T] {
    fn write_args(&self, command: &mut Command) {
        self.iter().for_each(|item| item.write_args(command));
    }
}

/// Implements [`ToArgs`] by converting `self` to a value that implements it.
macro_rules! delegate {
    ($([$($generics:tt)*] $type:ty => |$this:ident| $value:expr;)*) => {$(
        impl<$($generics)*> ToArgs for $type {
            #[inline]
            fn write_args(&self, command: &mut Command) {
                let $this = self;
                $value.write_args(command);
            }
        }
    )*};
}

delegate! {
    [] str => |text| text.as_bytes();
    [] String => |text| text.as_bytes();
    [] Cow<'_, str> => |text| text.as_bytes();
    [] Bytes => |bytes| bytes[..];
    [] Vec<u8> => |bytes| bytes[..];
    [const N: usize] [u8; N] => |bytes| bytes[..];
    [T: ToArgs] Vec<T> => |items| items[..];
    [T: ToArgs, const N: usize] [T; N] => |items| items[..];
    [T: ToArgs] Option<T> => |option| option.as_slice();
    [T: ToArgs + ?Sized] &T => |reference| (**reference);
    [] f32 => |number| number.to_string();
    [] f64 => |number| number.to_string();
}

macro_rules! integers {
    ($($type:ty)*) => {
        delegate! { $([] $type => |number| itoa::Buffer::new().format(*number);)* }
    };
}

integers!(i8 i16 i32 i64 isize u16 u32 u64 usize);

impl ToArgs for Command {
    fn write_args(&self, command: &mut Command) {
        self.args().iter().for_each(|arg| arg.write_args(command));
    }
}

/// Implements [`ToArgs`] for the tuple of all listed types, and for each shorter one.
macro_rules! tuples {
    () => {
        impl ToArgs for () {
            fn write_args(&self, _: &mut Command) {}
        }
    };
    ($first:ident $($rest:ident)*) => {
        impl<$first: ToArgs, $($rest: ToArgs),*> ToArgs for ($first, $($rest,)*) {
            #[expect(non_snake_case, reason = "the variables are named after their types")]
            fn write_args(&self, command: &mut Command) {
                let ($first, $($rest,)*) = self;
                command.arg($first)$(.arg($rest))*;
            }
        }
        tuples!($($rest)*);
    };
}

tuples!(A B C D E F G H I J K L);
