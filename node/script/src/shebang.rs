//! Parsing of the shebang line of a script or library: `#!lua name=… flags=…`.

use bitflags::bitflags;

bitflags! {
    /// The flags that a script declares in its shebang, or a function when it is registered.
    #[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
    pub struct ScriptFlags: u8 {
        /// The script does not write data.
        const NO_WRITES = 1;
        /// The script may run when `maxmemory` is exceeded.
        const ALLOW_OOM = 1 << 1;
        /// The script may run on a replica that is disconnected from its primary.
        const ALLOW_STALE = 1 << 2;
        /// The script may not run in cluster mode.
        const NO_CLUSTER = 1 << 3;
        /// The script may access keys in several slots.
        const ALLOW_CROSS_SLOT_KEYS = 1 << 4;
        /// The script has no shebang, so the rules from before Redis 7.0 apply.
        const UNDECLARED = 1 << 5;
    }
}

impl ScriptFlags {
    const NAMES: [(Self, &'static str); 5] = [
        (Self::NO_WRITES, "no-writes"),
        (Self::ALLOW_OOM, "allow-oom"),
        (Self::ALLOW_STALE, "allow-stale"),
        (Self::NO_CLUSTER, "no-cluster"),
        (Self::ALLOW_CROSS_SLOT_KEYS, "allow-cross-slot-keys"),
    ];

    pub(crate) fn from_flag_name(name: &[u8]) -> Option<Self> {
        let known = Self::NAMES
            .iter()
            .find(|(_, known)| known.as_bytes() == name);
        known.map(|(flag, _)| *flag)
    }

    /// Returns the names of the flags that are set.
    pub fn names(self) -> impl Iterator<Item = &'static str> + Clone {
        Self::NAMES
            .into_iter()
            .filter(move |(flag, _)| self.contains(*flag))
            .map(|(_, name)| name)
    }
}

/// Parses the shebang of a script, and returns the flags and the code. The code starts with the
/// shebang's newline, so that line numbers are preserved.
pub(crate) fn of_script(body: &[u8]) -> Result<(ScriptFlags, &[u8]), Vec<u8>> {
    let Some((line, code)) = split(body, "Invalid script shebang")? else {
        return Ok((ScriptFlags::UNDECLARED, body));
    };
    let tokens = tokens(line).filter(|tokens| !tokens.is_empty());
    let tokens = tokens.ok_or_else(|| b"Invalid engine in script shebang".to_vec())?;
    let mut flags = ScriptFlags::empty();
    for (index, token) in tokens.iter().enumerate() {
        if index == 0 {
            if token != b"#!lua" {
                return Err([b"Unexpected engine in script shebang: ", &token[..]].concat());
            }
            continue;
        }
        let Some(list) = token.strip_prefix(b"flags=") else {
            return Err([b"Unknown lua shebang option: ", &token[..]].concat());
        };
        for name in list
            .split(|&byte| byte == b',')
            .filter(|_| !list.is_empty())
        {
            flags |= ScriptFlags::from_flag_name(name)
                .ok_or_else(|| [b"Unexpected flag in script shebang: ", name].concat())?;
        }
    }
    Ok((flags, code))
}

#[derive(Debug, Eq, PartialEq)]
pub(crate) struct LibraryHead<'a> {
    pub(crate) engine: Vec<u8>,
    pub(crate) name: Vec<u8>,
    pub(crate) code: &'a [u8],
}

pub(crate) fn of_library(source: &[u8]) -> Result<LibraryHead<'_>, Vec<u8>> {
    const INVALID: &str = "Invalid library metadata";
    let Some((line, code)) = split(source, INVALID)? else {
        return Err(b"Missing library metadata".to_vec());
    };
    let tokens = tokens(line).filter(|tokens| !tokens.is_empty());
    let tokens = tokens.ok_or_else(|| INVALID.as_bytes().to_vec())?;
    let mut name = None;
    for token in tokens.iter().skip(1) {
        match token.split_at_checked(5) {
            Some((key, value)) if key.eq_ignore_ascii_case(b"name=") => {
                if name.is_some() {
                    return Err(
                        b"Invalid metadata value, name argument was given multiple times".to_vec(),
                    );
                }
                name = Some(value.to_vec());
            }
            _ => return Err([b"Invalid metadata value given: ", &token[..]].concat()),
        }
    }
    let engine = tokens
        .first()
        .and_then(|token| token.get(2..))
        .unwrap_or_default()
        .to_vec();
    let name = name.ok_or_else(|| b"Library name was not given".to_vec())?;
    Ok(LibraryHead { engine, name, code })
}

pub(crate) const BAD_NAME: &str = "Library names can only contain letters, numbers, or underscores(_) and must be at \
     least one character long";

pub(crate) fn is_valid_name(name: &[u8]) -> bool {
    let plain = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_';
    !name.is_empty() && name.iter().all(plain)
}

/// Splits `body` into the shebang line and the rest. Returns `None` if there is no `#!`.
#[allow(clippy::type_complexity, reason = "two slices and an error")]
fn split<'a>(body: &'a [u8], invalid: &str) -> Result<Option<(&'a [u8], &'a [u8])>, Vec<u8>> {
    if !body.starts_with(b"#!") {
        return Ok(None);
    }
    let end = memchr::memchr2(b'\n', 0, body).filter(|&end| body.get(end) == Some(&b'\n'));
    match end.and_then(|end| body.split_at_checked(end)) {
        Some(parts) => Ok(Some(parts)),
        None => Err(invalid.as_bytes().to_vec()),
    }
}

/// Splits a line into arguments, quoted as in redis.conf. Returns `None` for unbalanced quotes.
fn tokens(line: &[u8]) -> Option<Vec<Vec<u8>>> {
    shoal_resp::split_args(line)
}
