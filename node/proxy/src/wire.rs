//! Small conversions from and to encoded RESP.

use shoal_resp::{
    Args, BytesMut, Decoder, Frame, Limits, Progress, ReplyWriter, RequestParser, Version,
    canonical_integer, write_command,
};

pub(crate) const OK: &[u8] = b"+OK\r\n";

/// Encodes a command.
pub(crate) fn command(args: &[&[u8]]) -> Vec<u8> {
    let mut out = Vec::new();
    write_command(&mut out, args);
    out
}

/// Returns the reply that `write` produces.
pub(crate) fn reply(version: Version, write: impl FnOnce(&mut ReplyWriter<'_>)) -> Vec<u8> {
    let mut out = Vec::new();
    write(&mut ReplyWriter::new(&mut out, version));
    out
}

/// Encodes an error. `text` starts with the code.
pub(crate) fn error(text: &str) -> Vec<u8> {
    reply(Version::Resp2, |out| out.error(text))
}

/// Encodes an error that consists of `prefix` and the text of another error.
pub(crate) fn wrap_error(prefix: &str, cause: &[u8]) -> Vec<u8> {
    let text = [prefix.as_bytes(), error_text(cause)].concat();
    reply(Version::Resp2, |out| out.error_bytes(&text))
}

#[inline]
pub(crate) fn is_error(reply: &[u8]) -> bool {
    matches!(reply.first(), Some(b'-' | b'!'))
}

/// Returns the text of a simple error, or nothing for any other reply.
pub(crate) fn error_text(reply: &[u8]) -> &[u8] {
    let text = reply.strip_prefix(b"-");
    text.unwrap_or_default().trim_ascii_end()
}

/// Returns whether a reply is an error with this code.
pub(crate) fn has_code(reply: &[u8], code: &str) -> bool {
    error_text(reply).split(|byte| *byte == b' ').next() == Some(code.as_bytes())
}

/// Returns the value of an integer reply.
pub(crate) fn integer(reply: &[u8]) -> Option<i64> {
    canonical_integer(reply.strip_prefix(b":")?.trim_ascii_end())
}

/// Returns the length of an array, and its encoded elements.
pub(crate) fn array(reply: &[u8]) -> Option<(usize, &[u8])> {
    let end = reply.iter().position(|byte| *byte == b'\n')?;
    let (header, elements) = reply.split_at(end + 1);
    let len = canonical_integer(header.strip_prefix(b"*")?.trim_ascii_end())?;
    Some((usize::try_from(len).ok()?, elements))
}

pub(crate) fn decode(reply: &[u8]) -> Option<Frame> {
    let mut decoder = Decoder::new(Limits::primary_link());
    decoder.decode(&mut BytesMut::from(reply)).ok()?
}

/// Calls `visit` with the arguments of an encoded command.
pub(crate) fn with_args<T>(request: &[u8], visit: impl FnOnce(Args<'_>) -> T) -> Option<T> {
    let mut parser = RequestParser::new(Limits::primary_link());
    let is_whole = matches!(parser.parse(request), Ok(Progress::Request { .. }));
    is_whole.then(|| visit(parser.args(request)))
}

/// Encodes `args`, with `value` in place of the argument at `index`.
pub(crate) fn with_argument(args: Args<'_>, index: usize, value: &[u8]) -> Vec<u8> {
    let replace = |(at, arg)| if at == index { value } else { arg };
    command(&Vec::from_iter(args.iter().enumerate().map(replace)))
}

/// Returns whether an argument is the keyword `word`.
pub(crate) fn is_word(arg: Option<&[u8]>, word: &str) -> bool {
    arg.is_some_and(|arg| arg.eq_ignore_ascii_case(word.as_bytes()))
}

/// Returns the bulk strings at the start of an encoded array or push.
pub(crate) fn bulks(aggregate: &[u8]) -> impl Iterator<Item = &[u8]> {
    fn line(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
        let end = bytes.iter().position(|byte| *byte == b'\n')?;
        Some((bytes[..end].trim_ascii_end(), &bytes[end + 1..]))
    }
    let mut rest = line(aggregate).unwrap_or_default().1;
    core::iter::from_fn(move || {
        let (header, after) = line(rest)?;
        let len = usize::try_from(canonical_integer(header.strip_prefix(b"$")?)?).ok()?;
        let (value, after) = after.split_at_checked(len)?;
        rest = after.get(2..)?;
        Some(value)
    })
}
