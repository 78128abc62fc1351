//! Loading and saving users: the `aclfile` and the `user` lines of the configuration.
//!
//! Any error rejects the whole file, because a partial set of users can be worse than none. All
//! errors are reported in one message, so that the operator can fix them together.

use std::collections::BTreeMap;

use crate::error::RuleError;
use crate::parse::{is_name, lossy, merge};
use crate::user::{Policy, User};
use crate::users::Users;

struct LoadErrors<'a> {
    path: &'a str,
    text: String,
}

impl LoadErrors<'_> {
    fn add(&mut self, line: usize, message: &str) {
        let path = self.path;
        self.text.push_str(&format!("{path}:{line}{message}"));
    }
}

impl Users {
    /// Replaces all users with those in the ACL file `text`. `path` is used in error messages.
    ///
    /// If the file does not define `default`, that user is unrestricted.
    ///
    /// # Errors
    /// Returns all errors in one line, worded as in Redis, and leaves the users unchanged.
    pub fn load(&mut self, text: &[u8], path: &str) -> Result<(), String> {
        let mut loaded = BTreeMap::new();
        let mut errors = LoadErrors {
            path,
            text: String::new(),
        };
        for (index, line) in text.split(|&byte| byte == b'\n').enumerate() {
            read_line(line, index + 1, self, &mut loaded, &mut errors);
        }
        if !errors.text.is_empty() {
            let end = "WARNING: ACL errors detected, no change to the previously active ACL rules was performed";
            return Err(errors.text + end);
        }
        *self = Self::knowing(self.policy, self.known_commands());
        for user in loaded.into_values() {
            self.put(user);
        }
        Ok(())
    }

    /// Serializes all users in the ACL file format.
    #[must_use]
    pub fn save(&self) -> Vec<u8> {
        let mut text = Vec::new();
        for user in self.iter() {
            text.extend_from_slice(&user.line(self.policy));
            text.push(b'\n');
        }
        text
    }

    /// Adds the users from the `user` lines of the configuration, each given without the `user`
    /// keyword. Returns warnings to log.
    ///
    /// # Errors
    /// Returns a message to log before the server exits.
    pub fn configure(&mut self, lines: &[Vec<Vec<u8>>]) -> Result<Vec<String>, String> {
        let mut warnings = Vec::new();
        for line in lines {
            let Some((name, args)) = line.split_first() else {
                continue;
            };
            if !is_name(name) {
                return Err("Spaces not allowed in ACL usernames".to_owned());
            }
            let user = self.configured(name, args)?;
            if user.flags().contains(crate::UserFlags::OFF) {
                warnings.push(format!(
                    "The user '{}' is disabled (there is no 'on' modifier in the user description). Make sure this \
                     is not a configuration error.",
                    lossy(name)
                ));
            }
            self.put(user);
        }
        Ok(warnings)
    }

    fn configured(&self, name: &[u8], args: &[Vec<u8>]) -> Result<User, String> {
        let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
        let mut user = self.new_user(name);
        if name == b"default" {
            // Apply `reset` to the `default` user, because that user already exists before the
            // configuration is loaded. A reset user can differ from a new one: `reset` always sets
            // the flag `sanitize-payload`.
            user.apply(b"reset", self.policy)
                .map_err(|error| error.to_string())?;
        }
        let rules = merge(&args).map_err(|_| RuleError::Syntax.to_string())?;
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
    users: &Users,
    loaded: &mut BTreeMap<Vec<u8>, User>,
    errors: &mut LoadErrors<'_>,
) {
    let line = line.trim_ascii();
    if matches!(line.first(), None | Some(b'#')) {
        return;
    }
    let mut args = line.split(|&byte| byte == b' ');
    let (first, name) = (args.next().unwrap_or_default(), args.next());
    let Some(name) = name.filter(|_| first == b"user") else {
        errors.add(
            number,
            " should start with user keyword followed by the username. ",
        );
        return;
    };
    if !is_name(name) {
        errors.text.push('\'');
        let message = format!(": username '{}' contains invalid characters. ", lossy(name));
        errors.add(number, &message);
        return;
    }
    if loaded.contains_key(name) {
        let name = lossy(name);
        let text = format!("WARNING: Duplicate user '{name}' found on line {number}. ");
        errors.text.push_str(&text);
        return;
    }
    let args: Vec<&[u8]> = args.collect();
    let mut user = users.new_user(name);
    match merge(&args) {
        Ok(rules) => apply_all(&mut user, &rules, number, users.policy, errors),
        Err(_) => errors.add(number, ": Unmatched parenthesis in selector definition."),
    }
    loaded.insert(name.to_vec(), user);
}

/// Applies the rules of one line of the ACL file to `user`, and adds any errors to `errors`.
///
/// Every unknown command name is reported. Of all other errors in the line, only the first is
/// reported, because it may have caused the later ones.
fn apply_all(
    user: &mut User,
    rules: &[Vec<u8>],
    line: usize,
    policy: Policy,
    errors: &mut LoadErrors<'_>,
) {
    let mut reported = false;
    for rule in rules {
        let rule = rule.trim_ascii();
        match user.apply(rule, policy) {
            Ok(()) => {}
            Err(error @ RuleError::Unknown) => {
                let message = format!(": Error in applying operation '{}': {error}. ", lossy(rule));
                errors.add(line, &message);
            }
            Err(error) if !reported => {
                errors.add(line, &format!(": {error}. "));
                reported = true;
            }
            Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn saved_acl_file_loads_as_identical_users() {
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
        users.set(b"alice", &rules).expect("valid rules");
        let mut again = Users::new(Policy::default());
        again
            .load(&users.save(), "users.acl")
            .expect("a saved ACL file loads");
        assert!(users.iter().eq(again.iter()), "{}", lossy(&again.save()));
    }

    #[test]
    fn acl_file_comments_are_skipped_but_count_toward_line_numbers() {
        let text = "# Users\n  #user bob on\n\t#\r\nuser alice on nopass\n";
        let mut users = Users::new(Policy::default());
        users.load(text.as_bytes(), "users.acl").expect("comments");
        let names: Vec<_> = users.iter().map(|user| lossy(user.name())).collect();
        assert_eq!(names, ["alice", "default"]);
        let error = users.load(format!("{text}nonsense").as_bytes(), "users.acl");
        assert!(error.is_err_and(|error| error.starts_with("users.acl:5 ")));
    }

    #[test]
    fn invalid_acl_file_reports_all_errors_and_keeps_existing_users() {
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
    fn user_lines_in_config_create_users_and_reject_unknown_commands() {
        let mut users = Users::new(Policy::default());
        let args = |line: &str| {
            line.split(' ')
                .map(|word| word.as_bytes().to_vec())
                .collect()
        };
        let warnings = users.configure(&[args("alice on >x (+get ~a)"), args("default off")]);
        assert_eq!(warnings.map(|warnings| warnings.len()), Ok(1));
        assert!(users.must_authenticate());
        assert!(users.authenticate(b"alice", b"x").is_some());
        let error = users.configure(&[args("bob +nothing")]).unwrap_err();
        assert_eq!(
            error,
            "Error loading ACL rule '+nothing' for the user named 'bob': Unknown command or category name in ACL"
        );
    }
}
