//! Users from a file: `aclfile`, or `user` lines of the configuration.
//!
//! A file with a single error is refused as a whole, and all its errors are told in one line: an operator who mends it
//! wants to see them together, and half of the users may be worse than none.

use std::collections::BTreeMap;

use crate::error::RuleError;
use crate::parse::{is_name, lossy, merge};
use crate::user::{Policy, User};
use crate::users::Users;

/// What is wrong with lines so far.
struct Complaints<'a> {
    path: &'a str,
    text: String,
}

impl Complaints<'_> {
    fn add(&mut self, line: usize, what: &str) {
        let path = self.path;
        self.text.push_str(&format!("{path}:{line}{what}"));
    }
}

impl Users {
    /// The text of an ACL file, `path` being its name for errors. The users in it replace all others; a file without
    /// `default` has the one that may do everything.
    ///
    /// # Errors
    /// All errors in one line, in the words of the reference server. Nothing has changed.
    pub fn load(&mut self, text: &[u8], path: &str) -> Result<(), String> {
        let mut loaded = BTreeMap::new();
        let mut complaints = Complaints {
            path,
            text: String::new(),
        };
        for (index, line) in text.split(|&byte| byte == b'\n').enumerate() {
            read_line(line, index + 1, self.policy, &mut loaded, &mut complaints);
        }
        if !complaints.text.is_empty() {
            let end = "WARNING: ACL errors detected, no change to the previously active ACL rules was performed";
            return Err(complaints.text + end);
        }
        *self = Self::new(self.policy);
        for user in loaded.into_values() {
            self.put(user);
        }
        Ok(())
    }

    /// The text of an ACL file with all users.
    #[must_use]
    pub fn save(&self) -> Vec<u8> {
        let mut text = Vec::new();
        for user in self.iter() {
            text.extend_from_slice(&user.line(self.policy));
            text.push(b'\n');
        }
        text
    }

    /// `user` lines of the configuration, each without that word. Returns what the log should say.
    ///
    /// # Errors
    /// What the log should say before the server ends.
    pub fn configure(&mut self, lines: &[Vec<Vec<u8>>]) -> Result<Vec<String>, String> {
        let mut remarks = Vec::new();
        for line in lines {
            let Some((name, words)) = line.split_first() else {
                continue;
            };
            if !is_name(name) {
                return Err("Spaces not allowed in ACL usernames".to_owned());
            }
            let user = self.configured(name, words)?;
            if user.flags().contains(crate::UserFlags::OFF) {
                remarks.push(format!(
                    "The user '{}' is disabled (there is no 'on' modifier in the user description). Make sure this \
                     is not a configuration error.",
                    lossy(name)
                ));
            }
            self.put(user);
        }
        Ok(remarks)
    }

    fn configured(&self, name: &[u8], words: &[Vec<u8>]) -> Result<User, String> {
        let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        let mut user = User::new(name, self.policy);
        if name == b"default" {
            // That one is not new: it is as after a `reset`.
            user.apply(b"reset", self.policy)
                .map_err(|error| error.to_string())?;
        }
        let rules = merge(&words).map_err(|_| RuleError::Syntax.to_string())?;
        for rule in rules {
            user.apply(&rule, self.policy).map_err(|error| {
                let (rule, name) = (lossy(&rule), lossy(name));
                format!("Error loading ACL rule '{rule}' for the user named '{name}': {error}")
            })?;
        }
        Ok(user)
    }
}

fn read_line(
    line: &[u8],
    number: usize,
    policy: Policy,
    loaded: &mut BTreeMap<Vec<u8>, User>,
    complaints: &mut Complaints<'_>,
) {
    let line = line.trim_ascii();
    if matches!(line.first(), None | Some(b'#')) {
        return;
    }
    let mut words = line.split(|&byte| byte == b' ');
    let (first, name) = (words.next().unwrap_or_default(), words.next());
    let Some(name) = name.filter(|_| first == b"user") else {
        complaints.add(
            number,
            " should start with user keyword followed by the username. ",
        );
        return;
    };
    if !is_name(name) {
        complaints.text.push('\'');
        let what = format!(": username '{}' contains invalid characters. ", lossy(name));
        complaints.add(number, &what);
        return;
    }
    if loaded.contains_key(name) {
        let name = lossy(name);
        let text = format!("WARNING: Duplicate user '{name}' found on line {number}. ");
        complaints.text.push_str(&text);
        return;
    }
    let words: Vec<&[u8]> = words.collect();
    let mut user = User::new(name, policy);
    match merge(&words) {
        Ok(rules) => apply_all(&mut user, &rules, number, policy, complaints),
        Err(_) => complaints.add(number, ": Unmatched parenthesis in selector definition."),
    }
    loaded.insert(name.to_vec(), user);
}

/// Every unknown command is named; of other errors only the first, because it may be the cause of the rest.
fn apply_all(
    user: &mut User,
    rules: &[Vec<u8>],
    line: usize,
    policy: Policy,
    complaints: &mut Complaints<'_>,
) {
    let mut complained = false;
    for rule in rules {
        let rule = rule.trim_ascii();
        match user.apply(rule, policy) {
            Ok(()) => {}
            Err(error @ RuleError::Unknown) => {
                let what = format!(": Error in applying operation '{}': {error}. ", lossy(rule));
                complaints.add(line, &what);
            }
            Err(error) if !complained => {
                complaints.add(line, &format!(": {error}. "));
                complained = true;
            }
            Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_saved_file_reads_back_as_the_same() {
        let mut users = Users::new(Policy::default());
        let rules: [&[u8]; 7] = [
            b"on",
            b">secret",
            b"%R~a*",
            b"&news",
            b"+@read",
            b"(+set ~b)",
            b"(%W~c allchannels)",
        ];
        users.set(b"alice", &rules).expect("sound");
        let mut again = Users::new(Policy::default());
        again
            .load(&users.save(), "users.acl")
            .expect("our own text");
        assert!(users.iter().eq(again.iter()), "{}", lossy(&again.save()));
    }

    #[test]
    fn load_skips_comment_lines_and_counts_them() {
        let text = "# Users\n  #user bob on\n\t#\r\nuser alice on nopass\n";
        let mut users = Users::new(Policy::default());
        users.load(text.as_bytes(), "users.acl").expect("comments");
        let names: Vec<_> = users.iter().map(|user| lossy(user.name())).collect();
        assert_eq!(names, ["alice", "default"]);
        let error = users.load(format!("{text}nonsense").as_bytes(), "users.acl");
        assert!(error.is_err_and(|error| error.starts_with("users.acl:5 ")));
    }

    #[test]
    fn errors_are_told_together_and_change_nothing() {
        let mut users = Users::new(Policy::default());
        let text =
            b"user alice on +nothing nonsense (\nbob\nuser bob on\nuser bob off\n\nuser a\tb on\n";
        let error = users.load(text, "f").unwrap_err();
        assert_eq!(
            error,
            "f:1: Unmatched parenthesis in selector definition.f:2 should start with user keyword followed by the \
             username. WARNING: Duplicate user 'bob' found on line 4. 'f:6: username 'a\tb' contains invalid \
             characters. WARNING: ACL errors detected, no change to the previously active ACL rules was performed"
        );
        assert_eq!(users.iter().len(), 1);
        let error = users
            .load(b"user alice +nothing nonsense nonsense +neither", "f")
            .unwrap_err();
        assert!(error.starts_with(
            "f:1: Error in applying operation '+nothing': Unknown command or category name in ACL. f:1: Syntax \
             error. f:1: Error in applying operation '+neither'"
        ));
    }

    #[test]
    fn lines_of_the_configuration_make_users() {
        let mut users = Users::new(Policy::default());
        let words = |line: &str| {
            line.split(' ')
                .map(|word| word.as_bytes().to_vec())
                .collect()
        };
        let remarks = users.configure(&[words("alice on >x (+get ~a)"), words("default off")]);
        assert_eq!(remarks.map(|remarks| remarks.len()), Ok(1));
        assert!(users.must_authenticate());
        assert!(users.authenticate(b"alice", b"x").is_some());
        let error = users.configure(&[words("bob +nothing")]).unwrap_err();
        assert_eq!(
            error,
            "Error loading ACL rule '+nothing' for the user named 'bob': Unknown command or category name in ACL"
        );
    }
}
