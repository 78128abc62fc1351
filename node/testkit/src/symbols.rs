//! Patterns for the symbols of functions, which match in every build of the same source.

/// The parts of a [mangled name] that depend on the build, or on other code: the hash of a crate, a
/// reference to an earlier position, and the number of an `impl`. Each consists of a tag, at most
/// this many digits in base 62, and `_`.
///
/// [mangled name]: https://doc.rust-lang.org/rustc/symbol-mangling/v0.html
const NUMBERS: [(&str, usize); 4] = [("Cs", 11), ("B", 2), ("Ms", 2), ("Xs", 2)];

/// Returns the linker's pattern for `symbol`, or `None` if a linker script cannot name it.
pub fn symbol_pattern(symbol: &str) -> Option<String> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_.".contains(&byte);
    if !symbol.bytes().all(is_plain) {
        return None;
    }
    if !symbol.starts_with("_R") {
        return Some(symbol.into());
    }
    let (mut pattern, mut rest) = (String::new(), symbol);
    while !rest.is_empty() {
        let number = NUMBERS.into_iter().find_map(|(tag, digits_max)| {
            let (digits, after) = rest.strip_prefix(tag)?.split_once('_')?;
            (digits.len() <= digits_max).then_some((tag, after))
        });
        if let Some((tag, after)) = number {
            pattern.extend([tag, "*_"]);
            rest = after;
        } else {
            let (first, after) = rest.split_at(1);
            pattern += first;
            rest = after;
        }
    }
    Some(pattern)
}

/// Returns the pattern of each symbol in an executable, among those of other strings.
pub fn symbol_patterns(executable: &[u8]) -> impl Iterator<Item = String> {
    let strings = executable.split(|byte| *byte == 0);
    strings.filter_map(|bytes| symbol_pattern(str::from_utf8(bytes).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pattern_omits_the_numbers_of_a_build() {
        let pattern = symbol_pattern("_RNvMs2_NtCs3IVndMCIF1B_4slab4pageNtB5_4Page8is_empty");
        assert_eq!(
            pattern.as_deref(),
            Some("_RNvMs*_NtCs*_4slab4pageNtB*_4Page8is_empty")
        );
        assert_eq!(symbol_pattern("(below main)"), None);
    }
}
