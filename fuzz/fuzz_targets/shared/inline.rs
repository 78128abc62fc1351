//! An encoder for the arguments of inline requests, whose syntax AOF manifests also use.

use super::draw::Draw;

/// Encodes `argument` without quotes, in single quotes or in double quotes.
pub fn quote(draw: &mut Draw, argument: &[u8]) -> Vec<u8> {
    let is_plain = |byte: &u8| !byte.is_ascii_control() && !b" \"'*#".contains(byte);
    let plain = argument.iter().take_while(|byte| is_plain(byte)).count();
    if plain == argument.len() && plain > 0 && draw.flag() {
        return argument.to_vec();
    }
    // The opening quote may be inside the argument.
    let start = if draw.one_in(4) {
        draw.below(plain + 1)
    } else {
        0
    };
    let (mut out, rest) = (argument[..start].to_vec(), &argument[start..]);
    if draw.flag() && !rest.ends_with(b"\\") && !rest.iter().any(u8::is_ascii_control) {
        out.push(b'\'');
        for &byte in rest {
            if byte == b'\'' {
                out.push(b'\\');
            }
            out.push(byte);
        }
        out.push(b'\'');
        return out;
    }
    out.push(b'"');
    for &byte in rest {
        match (byte, draw.below(8)) {
            (_, 0) => out.extend(format!("\\x{byte:02X}").bytes()),
            (b'\n', _) => out.extend(b"\\n"),
            (b'\r', _) => out.extend(b"\\r"),
            (b'\t', _) => out.extend(b"\\t"),
            (7, _) => out.extend(b"\\a"),
            (8, _) => out.extend(b"\\b"),
            (b'"' | b'\\', _) | (b'0'..=b'9', 2) => out.extend([b'\\', byte]),
            (0, _) | (_, 1) => out.extend(format!("\\x{byte:02x}").bytes()),
            _ => out.push(byte),
        }
    }
    out.push(b'"');
    out
}
