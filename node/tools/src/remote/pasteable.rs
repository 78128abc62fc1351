//! Adds the login options of a run to the commands that it advises, so that they work when pasted.

use shoal_observer::shell_word;

use super::{Endpoint, Login};

/// The connection options of a run, without its password. `shoal` and redis-cli name them alike.
pub(crate) struct LoginOptions(String);

impl LoginOptions {
    pub(crate) fn new(login: &Login, endpoint: &Endpoint) -> Self {
        let args = login.to_args(endpoint).into_iter();
        Self(args.map(|arg| shell_word(arg) + " ").collect())
    }

    /// Returns `text` with the options in each command that names a node.
    pub(crate) fn insert_into(&self, text: &str) -> String {
        let words = Vec::from_iter(text.split_inclusive(' '));
        let program = |word: &'_ str, name| word.trim_end().trim_start_matches('\'') == name;
        let mut result = String::new();
        for (index, word) in words.iter().enumerate() {
            let is_first_argument = match words[..index] {
                [.., last] if program(last, "redis-cli") => ["-h ", "--cluster "].contains(word),
                [.., first, "import ", _] if program(first, "shoal") => is_node(word),
                [.., before, _] => program(before, "shoal") && is_node(word),
                _ => false,
            };
            if is_first_argument {
                result += &self.0;
            }
            result += word;
        }
        result
    }
}

/// Returns `true` if `word` is an address with a port, or the placeholder for one.
fn is_node(word: &str) -> bool {
    let has_port = |rest: &str| rest.starts_with(|it: char| it.is_ascii_digit());
    word == "NODE " || word.split(':').skip(1).any(has_port)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_get_the_login_without_its_password_and_prose_is_unchanged() {
        let endpoint = "rediss://a%20b:secret@db1".parse().unwrap();
        let options = LoginOptions::new(&Login::default(), &endpoint);
        for text in [
            "Run:\n    shoal call @db1:7000 --node db1:7000 --save -- ACL DELUSER redis-cli x",
            "shoal failover @[::1]:7000 --force ; shoal doctor @db1:7000",
            "'redis-cli @-h db1 -p 7000 info', or: redis-cli @--cluster fix db1:7000",
            "shoal import /data/set-aside-1.rdb @db1:7000 --replace",
            "Use 'shoal failover @NODE --takeover', or run shoal failover with --to db1:7000",
        ] {
            let expected = text.replace('@', "--tls --user 'a b' ");
            assert_eq!(options.insert_into(&text.replace('@', "")), expected);
        }
    }
}
