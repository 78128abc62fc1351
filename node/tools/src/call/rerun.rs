//! The shell command that completes a `shoal call` on the nodes that it could not reach.

use serde_json::json;
use shoal_observer::shell_word;

use super::Options;
use super::command::Command;
use crate::console::Console;
use crate::remote::{Access, OTHER_PASSWORD, PASSWORD, Server};

/// Prints the command that runs `command` on `nodes`.
///
/// Shell variables stand for the secrets. Unlike a placeholder, an unset variable stops the shell,
/// so a pasted command cannot set a wrong password.
pub(super) fn report(
    options: &Options,
    access: &Access,
    command: &Command<'_>,
    nodes: &[&Server],
    console: &Console,
) {
    let mut variables = Variables::default();
    let mut words = vec!["shoal call".into(), shell_word(options.node.to_string())];
    let login = options.login.to_args(options.node.first()).into_iter();
    words.extend(login.map(shell_word));
    for node in nodes {
        let name = node
            .id
            .map_or_else(|| node.address.to_string(), |id| id.to_string());
        words.push(format!("--node {}", shell_word(name)));
    }
    words.extend(options.save.then(|| "--save".into()));
    words.extend(options.try_save.then(|| "--try-save".into()));
    words.push("--yes --".into());
    words.extend(command.parts().map(|part| match part {
        (shown, None) => shell_word(shown),
        ([], Some(secret)) => variables.reference(secret),
        (shown, Some(secret)) => shell_word(shown) + &variables.reference(secret),
    }));
    let mut legend = Vec::from_iter(
        (0..variables.0.len())
            .map(|index| format!("{} to the hidden value", Variables::name(index))),
    );

    // The nodes that have executed the command may accept only the new password.
    let is_new = |new: &&[u8]| access.passwords().next().map(str::as_bytes) != Some(*new);
    let other = match command.new_password(access.user()).filter(is_new) {
        Some(new) => Some(variables.reference(new)),
        None => options.other_password().map(|_| {
            legend.push("OTHER_PASSWORD to the other password of this run".into());
            r#""${OTHER_PASSWORD:?}""#.into()
        }),
    };
    if let Some(other) = other {
        words.insert(0, format!("{OTHER_PASSWORD}={other}"));
    }
    if options
        .login
        .explicit_password(options.node.first())
        .is_some()
    {
        legend.push("PASSWORD to the password of this run".into());
        words.insert(0, format!(r#"{PASSWORD}="${{PASSWORD:?}}""#));
    }
    let line = words.join(" ");
    let addresses = Vec::from_iter(nodes.iter().map(|node| node.address.to_string()));
    let setup = match legend.is_empty() {
        true => String::new(),
        false => format!(" set the shell variable {}, and", legend.join(" and ")),
    };
    let names = addresses.join(" ");
    let text = format!("To finish once {names} can be reached,{setup} run:\n  {line}");
    let event = json!({"event": "unfinished", "nodes": addresses, "command": line, "text": text});
    console.emit(event, &text);
}

/// The distinct secrets of a command, each of which has one shell variable.
#[derive(Default)]
struct Variables<'a>(Vec<&'a [u8]>);

impl<'a> Variables<'a> {
    fn name(index: usize) -> String {
        match index {
            0 => "SECRET".into(),
            _ => format!("SECRET_{}", index + 1),
        }
    }

    /// Returns a shell word for `secret`, which fails if its variable is unset or empty.
    fn reference(&mut self, secret: &'a [u8]) -> String {
        if secret.is_empty() {
            return "''".into();
        }
        let known = self.0.iter().position(|known| *known == secret);
        let index = known.unwrap_or_else(|| {
            self.0.push(secret);
            self.0.len() - 1
        });
        format!(r#""${{{}:?}}""#, Self::name(index))
    }
}
