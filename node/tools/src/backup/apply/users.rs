//! Orders the changes of ACL users so that logins keep working wherever the changes stop.
//!
//! Two users are *kept*: the one that the tool is logged in as, and the one that replicas will log in
//! as. They keep their rights and their passwords, and gain the passwords of the backup. Every other
//! user is replaced, but a user that replicas still log in as is replaced only after they have
//! switched. In a managed cluster, replicas log in as `shoal-node`, and so can the tool.
//!
//! A backup has only the hashes of passwords. An open user is therefore closed only if the tool's own
//! password proves that the operator can log in afterward, and replicas may get a new password.

use std::collections::BTreeSet;

use super::{Command, Stage};
use crate::backup::settings::{Settings, User, Users};
use crate::remote::Access;

const DEFAULT: &[u8] = b"default";

/// Returns a password of the backup's user `name` that its options hold in clear text, as those of
/// earlier releases do.
pub(super) fn saved_password<'a>(backup: &'a Settings, name: &[u8]) -> Option<&'a [u8]> {
    let user = backup.users.get(name)?;
    let options = ["masterauth", "requirepass"].into_iter();
    options
        .filter_map(|it| backup.option(it))
        .find(|it| user.has_password(it))
}

/// Returns the warnings for a restore that leaves the users of `nodes` as they are.
pub(super) fn omissions(backup: &Users, nodes: &[Users]) -> Vec<String> {
    let is_missing = |name: &&Vec<u8>| nodes.iter().any(|node| !node.contains_key(*name));
    let missing = list(backup.keys().filter(is_missing).map(Vec::as_slice));
    let is_open = |users: &Users| users.get(DEFAULT).is_some_and(User::is_open);
    let mut warnings = Vec::new();
    if !missing.is_empty() {
        warnings.push(format!(
            "The backup has ACL users that the target lacks: {missing}. To restore them, add --users"
        ));
    }
    if !is_open(backup) && nodes.iter().any(is_open) {
        let warning =
            "The target needs no password, unlike the backup's source. To change that, add --users";
        warnings.push(warning.into());
    }
    warnings
}

/// Returns the stages that give `nodes` the users of `backup`. `spare_password` is for the replicas,
/// if they need a login and the backup's is unknown. Fails if a user would stay open.
pub(super) fn plan(
    backup: &Settings,
    nodes: &[Settings],
    access: &Access,
    spare_password: &[u8],
    warnings: &mut Vec<String>,
) -> Result<Vec<Stage>, String> {
    let is_managed = nodes.iter().all(Settings::is_managed);
    let replicating = nodes.iter().filter(|_| !is_managed).map(replication_user);
    let replicating = replicating.collect();
    // Shared users are changed on one node.
    let sharing = nodes
        .first()
        .is_some_and(|node| node.is_shared && is_managed);
    let nodes = if sharing { &nodes[..1] } else { nodes };
    let mut planner = Planner {
        backup,
        nodes,
        access,
        replicating,
    };
    let login = match is_managed && access.has_node_login() {
        true => None,
        false => Some(planner.login()?),
    };
    let switch = (planner.new_replication_user())
        .map(|name| (name, planner.known_password(name).unwrap_or(spare_password)));
    let mut completed = backup.clone();
    if let Some((name, password)) = switch
        && let Some(user) = completed.users.get_mut(name)
        && !user.has_password(password)
    {
        user.rules.push(User::rule_for(password));
    }
    let backup = &completed;
    // No replica depends on the open user of a single server.
    if switch.is_none() && nodes.len() == 1 && planner.must_close(DEFAULT) {
        planner.replicating.remove(DEFAULT);
    }
    let mut kept = BTreeSet::from_iter(login);
    kept.extend(
        planner
            .replicating
            .iter()
            .filter(|name| switch.is_none_or(|it| it.0 == **name)),
    );

    let has_open_default =
        |settings: &Settings| settings.users.get(DEFAULT).is_some_and(User::is_open);
    let is_stricter = has_open_default(backup) && !nodes.iter().all(has_open_default);
    let (mut early, mut late, mut extended, mut closed) = (vec![], vec![], vec![], vec![]);
    for (name, saved) in &backup.users {
        let (name, shown) = (name.as_slice(), name.escape_ascii());
        let current = || nodes.iter().filter_map(|node| node.users.get(name));
        if kept.contains(name) {
            let is_replicating = planner.replicating.contains(name) && switch.is_none();
            let can_close = !is_replicating && saved.has(b"on");
            if !can_close && planner.must_close(name) {
                return Err(format!(
                    "The user {shown} would still need no password, because the replicas log in as \
                     it, and the backup has no other login for them. Give them one with masteruser \
                     and masterauth first. Nothing was changed"
                ));
            }
            extended.extend(planner.add_passwords(name, saved, false));
            if can_close {
                closed.extend(planner.add_passwords(name, saved, true));
            }
            warnings.extend(describe_kept(name, saved, current()));
        } else if saved.is_open() && (is_stricter || current().any(|user| !user.is_open())) {
            warnings.push(format!(
                "The user {shown} is not restored, because it would need no password"
            ));
        } else if planner.replicating.contains(name)
            || (login.is_some() && name == access.user().as_bytes())
        {
            late.extend(planner.replace(name, saved));
        } else {
            early.extend(planner.replace(name, saved));
        }
    }

    let changes = [&early, &late, &extended, &closed].into_iter().flatten();
    warnings.extend(describe_passwords(changes, nodes));

    let mut stages = Vec::new();
    let mut add = |text: String, commands: Vec<Command>| {
        stages.extend((!commands.is_empty()).then_some(Stage { text, commands }));
    };
    add(format!("Set the ACL users {}", names(&early)), early);
    add(
        format!("Add the backup's passwords to {}", names(&extended)),
        extended,
    );
    if let Some(name) = login.filter(|name| *name != access.user().as_bytes()) {
        let password = planner.known_password(name).unwrap_or_default();
        add(
            format!("Log in as {}", name.escape_ascii()),
            planner.on_all("AUTH", &[b"AUTH", name, password]),
        );
    }
    if let Some((name, password)) = switch {
        let shown = name.escape_ascii();
        let needs: [&[&[u8]]; 3] = [&[b"PING"], &[b"REPLCONF"], &[b"PSYNC", b"?", b"-1"]];
        let checks = needs.iter().flat_map(|command| {
            planner.on_all(
                "ACL DRYRUN",
                &[&[&b"ACL"[..], b"DRYRUN", name], *command].concat(),
            )
        });
        add(
            format!("Check that {shown} may replicate"),
            checks.collect(),
        );
        // With an explicit user, `AUTH` also succeeds on a node that has no password yet.
        let args: [&[u8]; 6] = [
            b"CONFIG",
            b"SET",
            b"masteruser",
            name,
            b"masterauth",
            password,
        ];
        let commands = planner.on_all("CONFIG SET masterauth", &args);
        let origin = match password == spare_password {
            true => "a new random",
            false => "the backup's",
        };
        add(
            format!("Let replicas log in as {shown}, with {origin} password"),
            commands,
        );
    }
    let text = format!(
        "Reconnect the replicas, and set the ACL users {}",
        names(&late)
    );
    if !late.is_empty() && !is_managed {
        // A link stays logged in as its old user, which may lose its rights.
        let args: [&[u8]; 4] = [b"CLIENT", b"KILL", b"TYPE", b"replica"];
        late.splice(..0, planner.on_all("CLIENT KILL", &args));
    }
    add(text, late);
    add(
        format!("Require the backup's passwords for {}", names(&closed)),
        closed,
    );
    if switch.is_some_and(|(name, _)| name == DEFAULT) && backup.option("masteruser").is_none() {
        let args: [&[u8]; 4] = [b"CONFIG", b"SET", b"masteruser", b""];
        add(
            "Clear masteruser".into(),
            planner.on_all("CONFIG SET masteruser", &args),
        );
    }
    Ok(stages)
}

struct Planner<'a> {
    backup: &'a Settings,
    nodes: &'a [Settings],
    access: &'a Access,
    /// The users that the nodes log in as when they replicate.
    replicating: BTreeSet<&'a [u8]>,
}

impl<'a> Planner<'a> {
    /// Returns a password of the backup's user `name`, if the backup or the login reveals one.
    fn known_password(&self, name: &[u8]) -> Option<&'a [u8]> {
        let user = self.backup.users.get(name)?;
        let mut own = self.access.passwords().map(str::as_bytes);
        saved_password(self.backup, name).or_else(|| own.find(|it| user.has_password(it)))
    }

    /// Returns whether the user `name` needs no password on a node, unlike in the backup.
    fn must_close(&self, name: &[u8]) -> bool {
        let is_open = |node: &Settings| node.users.get(name).is_some_and(User::is_open);
        self.backup
            .users
            .get(name)
            .is_some_and(|saved| !saved.is_open())
            && self.nodes.iter().any(is_open)
    }

    /// Returns the user as which the tool is logged in at the end. If its own must be closed, that is
    /// one of the backup's whose password is known.
    fn login(&self) -> Result<&'a [u8], String> {
        let own = self.access.user().as_bytes();
        let admits = |name: &[u8]| {
            self.backup
                .users
                .get(name)
                .is_some_and(|user| user.has(b"on"))
                && self.known_password(name).is_some()
        };
        if !self.must_close(own) || admits(own) {
            return Ok(own);
        }
        let mut users = self.backup.users.iter();
        let administrator = users.find(|(name, user)| user.has(b"+@all") && admits(name));
        administrator.map(|(name, _)| name.as_slice()).ok_or_else(|| {
            "The target needs no password, and the backup has only the hashes of its passwords. Set \
             REDISCLI_AUTH to the password of its default user or of another administrator, so that \
             you can log in afterward. Nothing was changed"
                .into()
        })
    }

    /// Returns the user that replicas must switch to, so that the one that they now log in as can be
    /// restored. Returns `None` if they need not switch, or cannot.
    fn new_replication_user(&self) -> Option<&'a [u8]> {
        let name = self.backup.option("masteruser").unwrap_or(DEFAULT);
        let user = self.backup.users.get(name)?;
        // A default user with few rights cannot have been that of any replicas.
        let may_replicate = name != DEFAULT || user.has(b"+@all") || user.has(b"+psync");
        let is_obstacle = |current: &&[u8]| match *current == name {
            true => self.must_close(name),
            false => may_replicate && self.backup.users.contains_key(*current),
        };
        let is_usable = user.has(b"on") && !user.is_open();
        (is_usable && self.replicating.iter().any(is_obstacle)).then_some(name)
    }

    /// Returns the commands that replace a user on the nodes where it differs.
    fn replace(&self, name: &[u8], saved: &User) -> Vec<Command> {
        let nodes = self.nodes.iter().enumerate();
        let differing = nodes.filter(|(_, node)| node.users.get(name) != Some(saved));
        let rules = || {
            [&b"reset"[..]]
                .into_iter()
                .chain(saved.rules.iter().map(Vec::as_slice))
        };
        differing
            .map(|(node, _)| set_user(node, name, rules()))
            .collect()
    }

    /// Returns the commands that add the backup's passwords to a kept user, on the nodes where it
    /// accepts any password (`is_open`) or on the others. A node that lacks the user gets all of it.
    fn add_passwords(&self, name: &[u8], saved: &User, is_open: bool) -> Vec<Command> {
        let mut commands = Vec::new();
        for (index, node) in self.nodes.iter().enumerate() {
            let rules: Vec<&Vec<u8>> = match node.users.get(name) {
                Some(user) if user.has(b"nopass") == is_open => {
                    saved.hashes().filter(|hash| !user.has(hash)).collect()
                }
                None if !is_open => saved.rules.iter().collect(),
                _ => Vec::new(),
            };
            let password = self.known_password(name);
            if rules.is_empty() {
                continue;
            }
            // The option replaces all passwords, so it must come first.
            let is_settable = is_open && name == DEFAULT && !node.is_shared;
            if let Some(password) = password.filter(|_| is_settable) {
                let args: [&[u8]; 4] = [b"CONFIG", b"SET", b"requirepass", password];
                commands.push(Command::new(index, "CONFIG SET requirepass".into(), &args));
            }
            commands.push(set_user(index, name, rules.into_iter().map(Vec::as_slice)));
        }
        commands
    }

    fn on_all(&self, label: &str, args: &[&[u8]]) -> Vec<Command> {
        let nodes = 0..self.nodes.len();
        nodes
            .map(|node| Command::new(node, label.into(), args))
            .collect()
    }
}

fn replication_user(settings: &Settings) -> &[u8] {
    // A replica without a password does not log in.
    let user = settings
        .option("masterauth")
        .and(settings.option("masteruser"));
    user.unwrap_or(DEFAULT)
}

fn set_user<'a>(node: usize, name: &'a [u8], rules: impl Iterator<Item = &'a [u8]>) -> Command {
    let args = Vec::from_iter([&b"ACL"[..], b"SETUSER", name].into_iter().chain(rules));
    Command::new(node, format!("ACL SETUSER {}", name.escape_ascii()), &args)
}

/// Returns a warning if a kept user will still differ from the backup.
fn describe_kept<'a>(
    name: &[u8],
    saved: &User,
    current: impl Iterator<Item = &'a User>,
) -> Option<String> {
    let rights = |user: &User| {
        let rules = user
            .rules
            .iter()
            .filter(|it| !it.starts_with(b"#") && *it != b"nopass");
        Vec::from_iter(rules.cloned())
    };
    let mut differences = BTreeSet::new();
    for user in current {
        if user.hashes().any(|hash| !saved.has(hash)) {
            differences.insert("keeps its current password");
        }
        if rights(user) != rights(saved) {
            differences.insert("keeps its current rights");
        }
    }
    (!differences.is_empty()).then(|| {
        format!(
            "Unlike in the backup, the user {} {}, because this command or the replicas log in as \
             it. Change it afterwards with 'shoal call'",
            name.escape_ascii(),
            Vec::from_iter(differences).join(" and ")
        )
    })
}

/// Returns the warnings for the passwords that `commands` remove, and for those that they bring back.
fn describe_passwords<'a>(
    commands: impl Iterator<Item = &'a Command>,
    nodes: &[Settings],
) -> impl Iterator<Item = String> {
    let (mut losing, mut gaining) = (BTreeSet::new(), BTreeSet::new());
    for command in commands.filter(|it| it.args[1] == b"SETUSER") {
        let (name, rules) = (command.args[2].as_slice(), &command.args[3..]);
        let (user, has) = (nodes[command.node].users.get(name), |rule: &[u8]| {
            rules.iter().any(|it| it == rule)
        });
        if has(b"reset") && user.is_some_and(|user| user.hashes().any(|hash| !has(hash))) {
            losing.insert(name);
        }
        let works = |hash| user.is_some_and(|it| it.is_open() || (it.has(b"on") && it.has(hash)));
        if !has(b"off") && rules.iter().any(|it| it.starts_with(b"#") && !works(it)) {
            gaining.insert(name);
        }
    }
    let texts = [
        (losing, "The current passwords of these users stop working"),
        (
            gaining,
            "These users get passwords from the backup, which may have been revoked since",
        ),
    ];
    let texts = texts.map(|(names, text)| {
        (!names.is_empty()).then(|| format!("{text}: {}", list(names.into_iter())))
    });
    texts.into_iter().flatten()
}

/// Lists the users that `commands` change.
fn names(commands: &[Command]) -> String {
    let changes = commands
        .iter()
        .filter(|command| command.args[1] == b"SETUSER");
    list(BTreeSet::from_iter(changes.map(|command| command.args[2].as_slice())).into_iter())
}

fn list<'a>(names: impl Iterator<Item = &'a [u8]>) -> String {
    Vec::from_iter(names.map(|name| name.escape_ascii().to_string())).join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::settings::{parse_options, parse_users};
    use crate::remote::{Endpoint, Login};

    fn hash(password: &[u8]) -> String {
        String::from_utf8(User::rule_for(password)).unwrap()
    }

    /// Parses users and options that are separated by commas. `>x` stands for the hash of `x`.
    fn settings(text: &str) -> Settings {
        let word = |word: &str| {
            word.strip_prefix('>')
                .map_or(word.into(), |it| hash(it.as_bytes()))
        };
        let line = |line: &str| Vec::from_iter(line.split(' ').map(word)).join(" ") + "\n";
        let text: String = text.split(", ").map(line).collect();
        Settings {
            users: parse_users(text.as_bytes()),
            options: parse_options(text.as_bytes()),
            is_shared: false,
        }
    }

    /// Executes a command as a server would.
    fn execute(node: &mut Settings, args: &[Vec<u8>]) {
        match args[1].as_slice() {
            b"SETUSER" => {
                let user = node
                    .users
                    .entry(args[2].clone())
                    .or_insert(User { rules: vec![] });
                for rule in &args[3..] {
                    user.rules
                        .retain(|it| !(rule.starts_with(b"#") && (it == b"nopass" || it == rule)));
                    user.rules.push(rule.clone());
                    user.rules.retain(|_| rule != b"reset");
                }
            }
            b"SET" if args[2] == b"requirepass" => {
                let user = node.users.get_mut(DEFAULT).unwrap();
                user.rules
                    .retain(|it| !it.starts_with(b"#") && it != b"nopass");
                user.rules.push(hash(&args[3]).into());
            }
            b"SET" => {
                for pair in args[2..].chunks(2) {
                    node.options
                        .insert(String::from_utf8(pair[0].clone()).unwrap(), pair[1].clone());
                }
            }
            _ => {}
        }
    }

    /// Returns `true` if a client with this login has all rights. `AUTH` without a user fails on a
    /// node that has no password.
    fn admits(node: &Settings, name: Option<&[u8]>, password: Option<&[u8]>) -> bool {
        let user = node.users.get(password.and(name).unwrap_or(DEFAULT));
        let user = user.filter(|user| user.has(b"on") && user.has(b"+@all"));
        user.is_some_and(|user| match password {
            None => user.is_open(),
            Some(password) => user.has_password(password) || (user.is_open() && name.is_some()),
        })
    }

    const OPEN: &str = "user default on nopass +@all";
    const LOCKED: &str = "user default on >old +@all, masterauth old";
    const SEPARATE: &str = "user default off -@all, user admin on >a +@all, user copy on >c +@all, \
        masteruser copy, masterauth c";
    const BACKUPS: [&str; 8] = [
        "user default on nopass +@all, user app on >p +get",
        "user default on >new +@all, requirepass new, masterauth new",
        "user default on >new +@all, requirepass new",
        "user default on >unknown +get",
        "user default off -@all, user admin on >b +get, user copy on >d +@all, masteruser copy, masterauth d",
        "user default on >new +get, user sync on >s +@all, masteruser sync, masterauth s, requirepass new",
        "user default on >new +@all",
        "user default off -@all, user admin on >new +@all, user copy on >d +@all, masteruser copy",
    ];

    /// Restores `backup` to two nodes, checks all logins after each command, and returns a node and
    /// the warnings.
    fn restore(backup: &str, target: &str, url: &str) -> (Settings, Vec<String>) {
        try_restore(backup, target, url).unwrap()
    }

    fn try_restore(
        backup: &str,
        target: &str,
        url: &str,
    ) -> Result<(Settings, Vec<String>), String> {
        let (saved, mut nodes) = (settings(backup), [settings(target), settings(target)]);
        let access = Login::default()
            .prepare(&url.parse::<Endpoint>().unwrap())
            .unwrap();
        let password = saved_password(&saved, access.user().as_bytes());
        let password = password.map(|it| String::from_utf8(it.to_vec()).unwrap());
        let access = access.with_other_password(password);
        let mut warnings = Vec::new();
        let stages = plan(&saved, &nodes, &access, b"spare", &mut warnings)?;
        let mut user = access.user().as_bytes();
        let mut sent_password = None;
        for command in stages.iter().flat_map(|stage| &stage.commands) {
            if command.args[0] == b"AUTH" {
                user = &command.args[1];
                sent_password = Some(&command.args[2][..]);
            }
            execute(&mut nodes[command.node], &command.args);
            let context = format!("{backup} -> {target}: {}", command.label);
            for primary in &nodes {
                let user = Some(user);
                let mut passwords = access
                    .passwords()
                    .map(|it| Some(it.as_bytes()))
                    .chain([None, sent_password]);
                assert!(passwords.any(|it| admits(primary, user, it)), "{context}");
                for replica in &nodes {
                    let login = ["masteruser", "masterauth"].map(|name| replica.option(name));
                    assert!(admits(primary, login[0], login[1]), "{context}");
                }
            }
        }
        let [node, _] = nodes;
        Ok((node, warnings))
    }

    #[test]
    fn tool_and_replicas_can_log_in_after_every_command_of_a_restore_of_users() {
        let with_admin = format!("{OPEN}, user admin on >a +@all");
        for backup in BACKUPS {
            for url in ["redis://db", "redis://new@db"] {
                if let Ok((node, _)) = try_restore(backup, OPEN, url) {
                    assert_eq!(node.users[DEFAULT].is_open(), backup == BACKUPS[0]);
                }
            }
            restore(backup, LOCKED, "redis://old@db");
            restore(backup, SEPARATE, "redis://admin:a@db");
            if let Ok((node, _)) = try_restore(backup, &with_admin, "redis://admin:a@db") {
                assert_eq!(node.users[DEFAULT].is_open(), backup == BACKUPS[0]);
            }
        }
    }

    #[test]
    fn open_target_gets_the_password_of_the_backup_or_no_change() {
        let (node, warnings) = restore(BACKUPS[1], OPEN, "redis://db");
        assert!(admits(&node, None, Some(b"new")) && !admits(&node, None, None));
        assert_eq!((node.option("masteruser"), warnings.len()), (None, 0));
        for backup in &BACKUPS[6..] {
            let error = try_restore(backup, OPEN, "redis://db").err().unwrap();
            assert!(error.contains("REDISCLI_AUTH"), "{error}");
            let (node, _) = restore(backup, OPEN, "redis://new@db");
            assert!(!admits(&node, None, None));
        }
    }

    #[test]
    fn plan_names_each_password_that_stops_working_or_comes_back() {
        let target = format!("{LOCKED}, user app on >new +get, user gone off >p +get");
        let backup = "user default on >older +@all, user app on >leaked +get, user gone on >p +get";
        let (_, warnings) = restore(backup, &target, "redis://old@db");
        assert!(warnings.iter().any(|it| it.ends_with("stop working: app")));
        let gaining = "revoked since: app, default, gone";
        assert!(
            warnings.iter().any(|it| it.ends_with(gaining)),
            "{warnings:?}"
        );
        assert_eq!(restore(&target, &target, "redis://old@db").1, [""; 0]);
    }

    #[test]
    fn restore_of_users_never_opens_a_protected_target() {
        for (target, url) in [(LOCKED, "redis://old@db"), (SEPARATE, "redis://admin:a@db")] {
            let (node, warnings) = restore(&format!("{OPEN}, user x on nopass"), target, url);
            assert!(!node.users.contains_key(&b"x"[..]));
            assert!(
                !node.users[DEFAULT].is_open() && warnings[0].contains("user default"),
                "{warnings:?}"
            );
        }
    }
}
