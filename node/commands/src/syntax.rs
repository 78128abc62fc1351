//! Parser that turns the syntax string of a command into its `COMMAND DOCS` arguments.
//!
//! Parsing happens at compile time, so invalid syntax is a compile error.
//!
//! | Syntax | Meaning |
//! | --- | --- |
//! | `key`, `count` | An argument. Its type is inferred from its name, or given: `min:string`. |
//! | `NX`, `*` | A pure token. |
//! | `EX seconds`, `LIMIT (offset count)` | A token followed by an argument. |
//! | `[…]`, `(…)` | An optional group, and a required group. |
//! | `A \| B` | A choice. |
//! | `key...` | A repeated argument. `[GET pattern]...` also repeats the token. |
//! | `by=(…)`, `auth=password` | An explicit name, for cases where none can be inferred. |

use crate::Group;
use crate::arguments::{ArgKind, ArgSpec};
use crate::const_str::{Words, str_eq, substring};
use crate::rows::Entry;

/// Fixed-size storage for the parsed arguments of all commands. The children of each block or
/// choice are stored next to each other, so that their parent can refer to them as a slice.
#[derive(Debug)]
pub(crate) struct Arguments<const N: usize> {
    all: [ArgSpec; N],
    len: usize,
}

impl<const N: usize> Arguments<N> {
    pub(crate) const fn new() -> Self {
        Self {
            all: [ArgSpec::new("", ArgKind::String); N],
            len: 0,
        }
    }

    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) const fn slice(&'static self, start: usize, count: usize) -> &'static [ArgSpec] {
        self.all.split_at(start).1.split_at(count).0
    }
}

/// Parses the syntax string of one command table entry into [`ArgSpec`] values.
pub(crate) struct SyntaxParser<'a, const N: usize> {
    /// The storage to which the parsed arguments are appended.
    pub(crate) into: &'a mut Arguments<N>,
    /// The static in which the parsed arguments will finally be stored. `None` in the first pass,
    /// which only counts arguments.
    ///
    /// An argument with nested arguments holds them as a `'static` slice. That slice must point
    /// into this static, because the buffer `into` is temporary.
    pub(crate) destination: Option<&'static Arguments<N>>,
    pub(crate) entry: &'static Entry,
    /// The bytes of the entry's syntax string.
    pub(crate) text: &'static [u8],
    /// The command's syntax string in lowercase. Argument names are slices of this string, such as
    /// `nx` for the keyword `NX`.
    pub(crate) lowercase: &'static str,
    /// The number of key specifications of the command.
    pub(crate) key_spec_count: usize,
    /// The index of the key specification for the next key argument.
    pub(crate) next_key_spec: usize,
}

impl<const N: usize> SyntaxParser<'_, N> {
    /// Parses the sequence of arguments in the byte range `at..end` of the syntax string, and
    /// appends them to `self.into`. Returns their position there as (start index, count).
    pub(crate) const fn list(&mut self, mut at: usize, end: usize) -> (usize, usize) {
        let (first, count) = (self.into.len, self.count(at, end));
        self.into.len += count;
        let mut index = first;
        while index < first + count {
            at = self.skip(at, end);
            let next = self.end_of_argument(at, end);
            self.into.all[index] = self.argument(at, next);
            at = next;
            index += 1;
        }
        (first, count)
    }

    const fn argument(&mut self, at: usize, end: usize) -> ArgSpec {
        let word_end = self.end_of_element(at, end);
        let (mut arg, mut at) = (ArgSpec::new("", ArgKind::PureToken), at);
        if self.is_token(at, word_end) {
            let word_at = self.after_name(at, word_end);
            let word = substring(self.entry.syntax, word_at, word_end);
            arg.token = Some(word);
            arg.name = match self.name(at, word_end) {
                Some(name) => name,
                None => name_of_token(word, substring(self.lowercase, word_at, word_end)),
            };
            if word_end == end {
                return self.with_versions(arg);
            }
            at = word_end + 1;
        }
        let body = self.after_name(at, end);
        let text = self.text;
        let repeated = end > body + 3 && text[end - 1] == b'.';
        let end = if repeated { end - 3 } else { end };
        if matches!(text[body], b'[' | b'(') {
            let (from, to) = (body + 1, end - 1);
            let choice = self.is_choice(from, to);
            if text[body] == b'[' && !choice && self.count(from, to) == 1 {
                let mut inner = self.argument(from, to);
                inner = inner.optional();
                return match (repeated, inner.token) {
                    (true, Some(_)) => inner.multiple_token(),
                    (true, None) => inner.multiple(),
                    _ => inner,
                };
            }
            arg.kind = if choice {
                ArgKind::OneOf
            } else {
                ArgKind::Block
            };
            arg.name = match (self.name(at, end), arg.token) {
                (Some(name), _) => name,
                (None, Some(_)) => substring(self.lowercase, self.token_before(at), at - 1),
                (None, None) => name_of_group(self.first_word(from, to), self.entry.group),
            };
            if text[body] == b'[' {
                arg = arg.optional();
            }
            let (first, count) = self.list(from, to);
            if let Some(destination) = self.destination {
                arg.arguments = destination.slice(first, count);
            }
        } else if self.destination.is_some() {
            self.value(&mut arg, at, body, end);
        }
        if repeated {
            arg = arg.multiple();
        }
        self.with_versions(arg)
    }

    /// Parses a placeholder for a value, such as `count` or `min:string`, and sets the name, type
    /// and key specification of `arg`.
    const fn value(&mut self, arg: &mut ArgSpec, at: usize, body: usize, end: usize) {
        let mut name_end = end;
        arg.kind = ArgKind::String;
        let mut colon = body;
        while colon < end {
            if self.text[colon] == b':'
                && let Some(kind) = parse_kind(substring(self.entry.syntax, colon + 1, end))
            {
                arg.kind = kind;
                name_end = colon;
            }
            colon += 1;
        }
        let shown = substring(self.entry.syntax, body, name_end);
        if name_end == end {
            arg.kind = kind_of(shown);
        }
        arg.name = shown;
        if let Some(name) = self.name(at, end) {
            arg.name = name;
            arg.display = Some(shown);
        }
        if matches!(arg.kind, ArgKind::Key) {
            assert!(
                self.key_spec_count > 0,
                "a command with a key needs the field `keys`"
            );
            let last = self.key_spec_count - 1;
            let rule = if self.next_key_spec < last {
                self.next_key_spec
            } else {
                last
            };
            arg.key_spec = Some(rule as u8);
            self.next_key_spec += 1;
        } else if matches!(arg.kind, ArgKind::Pattern) && self.key_spec_count > 1 {
            // Special case for SORT and SORT_RO, the only commands that have both a pattern and
            // several key specifications. Their BY and GET patterns share the specification at
            // index 1. The STORE destination of SORT follows at index 2.
            arg.key_spec = Some(1);
            self.next_key_spec = 2;
        }
    }

    /// Sets the versions that added and deprecated the argument.
    const fn with_versions(&self, mut arg: ArgSpec) -> ArgSpec {
        if self.entry.added.is_empty() && self.entry.dropped.is_empty() {
            return arg;
        }
        let word = match arg.token {
            Some(token) => token,
            None => arg.name,
        };
        arg.since = version_of(word, self.entry.added);
        arg.deprecated_since = version_of(word, self.entry.dropped);
        arg
    }

    const fn count(&self, mut at: usize, end: usize) -> usize {
        let mut count = 0;
        loop {
            at = self.skip(at, end);
            if at >= end {
                return count;
            }
            at = self.end_of_argument(at, end);
            count += 1;
        }
    }

    const fn skip(&self, mut at: usize, end: usize) -> usize {
        while at < end && matches!(self.text[at], b' ' | b'|') {
            at += 1;
        }
        at
    }

    /// Returns the offset at which the argument that starts at `at` ends.
    ///
    /// A keyword and the value or group after it form one argument, as in `EX seconds`. A keyword
    /// is an argument by itself if it is followed by another keyword, an optional group or `|`.
    const fn end_of_argument(&self, at: usize, end: usize) -> usize {
        let element_end = self.end_of_element(at, end);
        let next = element_end + 1;
        if next >= end || !self.is_token(at, element_end) {
            return element_end;
        }
        let next_end = self.end_of_element(next, end);
        let body = self.text[self.after_name(next, next_end)];
        if self.is_token(next, next_end) || matches!(body, b'[' | b'|') {
            element_end
        } else {
            next_end
        }
    }

    /// Returns the end of the word or bracketed group that starts at `at`: the offset of the next
    /// space outside brackets, or `end`.
    const fn end_of_element(&self, mut at: usize, end: usize) -> usize {
        let mut open = 0;
        while at < end {
            match self.text[at] {
                b'[' | b'(' => open += 1,
                b']' | b')' => open -= 1,
                b' ' if open == 0 => return at,
                _ => {}
            }
            at += 1;
        }
        assert!(open == 0, "{}", self.entry.syntax);
        end
    }

    const fn is_choice(&self, mut at: usize, end: usize) -> bool {
        while at < end {
            if self.text[at] == b'|' {
                return true;
            }
            at = self.end_of_element(at, end) + 1;
        }
        false
    }

    /// Returns whether the text in `at..end` is a literal token, which has no lowercase letters.
    const fn is_token(&self, at: usize, end: usize) -> bool {
        let text = self.text;
        let mut at = self.after_name(at, end);
        if matches!(text[at], b'[' | b'(' | b'|') {
            return false;
        }
        while at < end {
            if text[at].is_ascii_lowercase() {
                return false;
            }
            at += 1;
        }
        true
    }

    /// Returns the offset after the `name=` prefix at `start`, or `start` if there is none.
    const fn after_name(&self, start: usize, end: usize) -> usize {
        let (text, mut at) = (self.text, start);
        while at < end && matches!(text[at], b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_') {
            at += 1;
        }
        if at > start && at + 1 < end && text[at] == b'=' {
            at + 1
        } else {
            start
        }
    }

    const fn name(&self, at: usize, end: usize) -> Option<&'static str> {
        let body = self.after_name(at, end);
        if body == at {
            None
        } else {
            Some(substring(self.entry.syntax, at, body - 1))
        }
    }

    const fn token_before(&self, at: usize) -> usize {
        let mut start = at - 1;
        while start > 0 && !matches!(self.text[start - 1], b' ' | b'[' | b'(') {
            start -= 1;
        }
        start
    }

    /// Returns the first keyword or placeholder of a bracketed group in the syntax string, skipping
    /// any nested opening brackets.
    const fn first_word(&self, mut at: usize, end: usize) -> &'static str {
        let text = self.text;
        while matches!(text[at], b'[' | b'(') {
            at += 1;
        }
        let start = at;
        while at < end && !matches!(text[at], b' ' | b']' | b')' | b'.' | b':') {
            at += 1;
        }
        substring(self.entry.syntax, start, at)
    }
}

/// Returns the version that `list` gives for the argument `wanted`. For example, in the list
/// `2.6.12 EX PX; 6.0.0 KEEPTTL`, the version of `PX` is `2.6.12`.
const fn version_of(wanted: &str, list: &'static str) -> Option<&'static str> {
    let (mut words, mut version) = (Words::of(list), "");
    while let Some(word) = words.next() {
        let word = match word.as_bytes() {
            [.., b';'] => substring(word, 0, word.len() - 1),
            _ => word,
        };
        if word.as_bytes()[0].is_ascii_digit() {
            version = word;
        } else if str_eq(word, wanted) {
            return Some(version);
        }
    }
    None
}

const fn parse_kind(name: &str) -> Option<ArgKind> {
    Some(match name.as_bytes() {
        b"string" => ArgKind::String,
        b"integer" => ArgKind::Integer,
        b"double" => ArgKind::Double,
        b"key" => ArgKind::Key,
        _ => return None,
    })
}

/// Infers the type of an argument from its name, for a placeholder without an explicit `:type`.
const fn kind_of(name: &str) -> ArgKind {
    match name.as_bytes() {
        b"bit" | b"bits" | b"client-id" | b"cluster_bus_port" | b"config-epoch" | b"count"
        | b"cursor" | b"db" | b"decrement" | b"destination-db" | b"end" | b"end-slot"
        | b"entries-added" | b"entries-read" | b"entriesread" | b"frequency" | b"increment"
        | b"index" | b"index1" | b"index2" | b"len" | b"limit" | b"milliseconds"
        | b"min-match-len" | b"ms" | b"num-matches" | b"numids" | b"numkeys" | b"numlocal"
        | b"numreplicas" | b"offset" | b"port" | b"protover" | b"rank" | b"seconds" | b"slot"
        | b"start" | b"start-slot" | b"stop" | b"ttl" | b"version" | b"weight" => ArgKind::Integer,
        b"height" | b"latitude" | b"longitude" | b"radius" | b"score" | b"timeout" | b"width" => {
            ArgKind::Double
        }
        b"destination" | b"destkey" | b"dst" | b"key" | b"key1" | b"key2" | b"newkey"
        | b"source" | b"sourcekey" | b"src" => ArgKind::Key,
        b"pattern" => ArgKind::Pattern,
        b"unix-time-milliseconds" | b"unix-time-seconds" => ArgKind::UnixTime,
        _ => ArgKind::String,
    }
}

/// Returns the `COMMAND DOCS` name of a token, which is usually the token in lowercase.
const fn name_of_token(word: &str, lowercase: &'static str) -> &'static str {
    match word.as_bytes() {
        b"*" => "auto-id",
        b"$" => "new-id",
        b"=" => "equal",
        b"~" => "approximately",
        b"\"\"" => "empty-string",
        b"ALPHA" => "sorting",
        b"CH" => "change",
        b"INCR" => "increment",
        b"BCAST" => "BCAST",
        b"NOLOOP" => "NOLOOP",
        b"OPTIN" => "OPTIN",
        b"OPTOUT" => "OPTOUT",
        _ => lowercase,
    }
}

/// Returns the name that `COMMAND DOCS` reports for an unnamed block or choice, based on its first
/// word. For example, `[NX | XX]` is named `condition`.
///
/// A built-in command must report the names of Redis. In an extension, any other first word is the
/// name.
#[expect(
    clippy::panic,
    reason = "fails the build if a group needs an explicit name: `name=(...)`"
)]
const fn name_of_group(first: &'static str, group: Group) -> &'static str {
    match first.as_bytes() {
        b"NX" | b"KEEPREF" => "condition",
        b"GT" | b"IFEQ" => "comparison",
        b"EX" => "expiration",
        b"ASC" => "order",
        b"M" | b"BYTE" => "unit",
        b"=" => "operator",
        b"MAXLEN" => "strategy",
        b"BYSCORE" => "sortby",
        b"FROMMEMBER" => "from",
        b"COUNT" => "count-block",
        b"NO" => "no-one",
        b"host" => "host-port",
        b"id" => "id-selector",
        b"key" => "key_value",
        b"field" => "field_value",
        b"start-slot" => "start-slot_end-slot",
        _ if matches!(group, Group::Module) => first,
        _ => panic!("{}", first),
    }
}

#[cfg(test)]
mod tests {
    use std::format;
    use std::string::String;
    use std::vec::Vec;

    use super::*;
    use crate::entries::TABLE;

    fn describe(arguments: &[ArgSpec]) -> String {
        let describe_one = |arg: &ArgSpec| {
            let mut text = format!("{}:{}", arg.name, arg.kind.as_str());
            text.extend(arg.token.map(|token| format!(" {token}")));
            text.extend(arg.display.map(|shown| format!(" shown={shown}")));
            text.extend(arg.key_spec.map(|rule| format!(" rule={rule}")));
            text.extend(arg.since.map(|since| format!(" since={since}")));
            text.extend(arg.flags.names().map(|flag| format!(" {flag}")));
            if !arg.arguments.is_empty() {
                text += &format!(" ({})", describe(arg.arguments));
            }
            text
        };
        arguments
            .iter()
            .map(describe_one)
            .collect::<Vec<_>>()
            .join(", ")
    }

    fn describe_arguments_of(name: &str) -> String {
        let command = TABLE.find_by_full_name(name.as_bytes());
        command.map_or(String::new(), |command| describe(command.arguments))
    }

    #[test]
    fn set_syntax_parses_to_expected_argument_names_and_versions() {
        let expected = "key:key rule=0, value:string, \
                        condition:oneof since=2.6.12 optional (nx:pure-token NX, xx:pure-token XX), \
                        comparison:oneof since=8.4.0 optional (comparison-value:string IFEQ, \
                        comparison-value:string IFNE, comparison-digest:string IFDEQ, \
                        comparison-digest:string IFDNE), \
                        get:pure-token GET since=6.2.0 optional, expiration:oneof optional (\
                        seconds:integer EX since=2.6.12, milliseconds:integer PX since=2.6.12, \
                        unix-time-seconds:unix-time EXAT since=6.2.0, \
                        unix-time-milliseconds:unix-time PXAT since=6.2.0, \
                        keepttl:pure-token KEEPTTL since=6.0.0)";
        assert_eq!(describe_arguments_of("set"), expected);
    }

    #[test]
    fn syntax_definitions_of_sort_and_xadd_parse_to_the_expected_argument_trees() {
        let expected = "key:key rule=0, by-pattern:pattern BY shown=pattern rule=1 optional, \
                        limit:block LIMIT optional (offset:integer, count:integer), \
                        get-pattern:pattern GET shown=pattern rule=1 optional multiple multiple_token, \
                        order:oneof optional (asc:pure-token ASC, desc:pure-token DESC), \
                        sorting:pure-token ALPHA optional, destination:key STORE rule=2 optional";
        assert_eq!(describe_arguments_of("sort"), expected);
        let expected = "key:key rule=0, nomkstream:pure-token NOMKSTREAM since=6.2.0 optional, \
                        condition:oneof optional (keepref:pure-token KEEPREF, delref:pure-token DELREF, \
                        acked:pure-token ACKED), \
                        idmp:oneof optional (pid:string IDMPAUTO, \
                        idmp:block IDMP (pid:string, iid:string)), \
                        trim:block optional (strategy:oneof (maxlen:pure-token MAXLEN, \
                        minid:pure-token MINID since=6.2.0), \
                        operator:oneof optional (equal:pure-token =, approximately:pure-token ~), \
                        threshold:string, count:integer LIMIT since=6.2.0 optional), \
                        id-selector:oneof (auto-id:pure-token *, id:string), \
                        data:block multiple (field:string, value:string)";
        assert_eq!(describe_arguments_of("xadd"), expected);
    }

    #[test]
    fn syntax_keyword_followed_by_value_parses_as_one_argument() {
        let expected = "group-block:block GROUP (group:string, consumer:string), \
                        count:integer COUNT optional, milliseconds:integer BLOCK optional, \
                        min-idle-time:integer CLAIM optional, noack:pure-token NOACK optional, \
                        streams:block STREAMS (key:key rule=0 multiple, ID:string multiple)";
        assert_eq!(describe_arguments_of("xreadgroup"), expected);
        let expected = "args:oneof (host-port:block (host:string, port:integer), \
                        no-one:block (no:pure-token NO, one:pure-token ONE))";
        assert_eq!(describe_arguments_of("replicaof"), expected);
    }
}
