//! `shoal restore --users` and `--options`: applies the settings of a backup to every node.

mod options;
mod users;

use clap::{ArgGroup, Args};
use futures_util::future::{join_all, try_join_all};

use sha2::{Digest, Sha256};
use shoal_config::info_fields::CLUSTER_SETTINGS_VERSION;

use super::checked::hex;
use super::manifest::Manifest;
use super::settings::{Settings, parse_options, parse_users, query_options, query_users};
use crate::call::save_configuration;
use crate::console::{Console, PlanStep};
use crate::remote::{Access, Client, Deployment, Failure, Server, encode, text_of};
use crate::store::Store;
use crate::terminal::plural;

/// The settings to apply.
#[derive(Clone, Debug, Args)]
#[command(group(ArgGroup::new("settings").args(["users", "options"]).multiple(true)))]
pub(crate) struct Selection {
    /// Also apply the backup's ACL users to every node.
    #[arg(long)]
    users: bool,
    /// Also apply the backup's options to every node, except those that are local to a node.
    #[arg(long)]
    options: bool,
    /// Afterwards, write each node's configuration file, and its ACL file if it has one.
    #[arg(long, requires = "settings")]
    save: bool,
}

impl Selection {
    /// Reads the settings of a backup. Fails if it lacks the selected ones.
    pub(crate) fn read(&self, manifest: &Manifest, store: &Store) -> Result<Settings, String> {
        let settings = match Settings::read(manifest, store) {
            // A backup's data stays usable if its other files have been removed.
            Err(_) if !self.users && !self.options => Settings::default(),
            settings => settings?,
        };
        let lacks = |what| {
            Err(format!(
                "The backup in {store} has no {what}. Omit --{what}"
            ))
        };
        match () {
            () if self.users && settings.users.is_empty() => lacks("users"),
            () if self.options && settings.options.is_empty() => lacks("options"),
            () => Ok(settings),
        }
    }

    /// Adds the password that an interrupted run may have given to the login's user on some nodes.
    /// Only backups of earlier releases hold one.
    pub(crate) fn extend_access(&self, access: Access, backup: &Settings) -> Access {
        let password =
            users::saved_password(backup, access.user().as_bytes()).filter(|_| self.users);
        let password = password.and_then(|it| String::from_utf8(it.to_vec()).ok());
        let extended = access.clone().with_other_password(password);
        // `--user` without a password has no effect, and must not gain one.
        if extended.user() == access.user() {
            extended
        } else {
            access
        }
    }
}

/// Commands that all nodes execute before any executes those of the next stage.
struct Stage {
    text: String,
    commands: Vec<Command>,
}

struct Command {
    /// The index of the node.
    node: usize,
    args: Vec<Vec<u8>>,
    /// A description without secrets.
    label: String,
}

impl Command {
    fn new(node: usize, label: String, args: &[&[u8]]) -> Self {
        let args = args.iter().map(|arg| arg.to_vec()).collect();
        Self { node, args, label }
    }
}

/// The changes that give the target the selected settings.
#[derive(Default)]
pub(crate) struct Changes {
    nodes: Vec<Server>,
    /// The stages of `--users`. Each depends on the earlier ones.
    users: Vec<Stage>,
    options: Option<Stage>,
    save: bool,
    pub(crate) warnings: Vec<String>,
}

impl Changes {
    /// Compares the backup with every node. Fails if a node cannot be queried.
    pub(crate) async fn plan(
        selection: &Selection,
        backup: &Settings,
        access: &Access,
        deployment: &Deployment,
    ) -> Result<Self, String> {
        let mut changes = Self::default();
        if !selection.users && !backup.users.is_empty() {
            changes.warnings = warn_of_users(backup, access, deployment).await;
        }
        if !selection.users && !selection.options {
            return Ok(changes);
        }
        for server in deployment.servers(access).await {
            if let Some(problem) = &server.problem {
                return Err(format!(
                    "{} cannot be given the users and options: {problem}. Nothing was changed",
                    server.address
                ));
            }
            changes.nodes.push(server);
        }
        let query = async |server: &Server| {
            let settings = query(access, server).await;
            settings.map_err(|failure| format!("{}: {failure}", server.address))
        };
        let nodes = try_join_all(changes.nodes.iter().map(query)).await?;
        if selection.users {
            let mut random = [0; 32];
            getrandom::fill(&mut random).map_err(|error| error.to_string())?;
            let spare = hex(Sha256::new_with_prefix(random));
            changes.users = users::plan(
                backup,
                &nodes,
                access,
                spare.as_bytes(),
                &mut changes.warnings,
            )?;
        }
        if selection.options {
            changes.options = options::plan(backup, &nodes, &mut changes.warnings);
        }
        let mut commands = changes.options.iter().flat_map(|stage| &stage.commands);
        let is_stored = nodes.iter().all(|node| node.is_shared)
            && commands.all(|command| command.args[0] == b"CLUSTER");
        // The files of a node with shared settings may be read-only, and would not change.
        changes.save = selection.save && !is_stored;
        if !selection.save && !is_stored && !changes.steps().is_empty() {
            let warning = "Without --save, a node loses these users and options when it restarts";
            changes.warnings.push(warning.into());
        }
        Ok(changes)
    }

    pub(crate) fn steps(&self) -> Vec<PlanStep> {
        let count = plural(self.nodes.len() as u64, "node", "nodes");
        let step = |kind, stage: &Stage| PlanStep::new(kind, &stage.text);
        let options = self.options.iter().map(|it| step("restore-options", it));
        let users = self.users.iter().map(|it| step("restore-users", it));
        let save = PlanStep::new("save", format!("Save the configuration of {count}"));
        options
            .chain(users)
            .chain(self.save.then_some(save))
            .collect()
    }

    /// Executes the stages, over connections that stay logged in when passwords change.
    pub(crate) async fn apply(mut self, access: &Access, console: &Console) -> Result<(), String> {
        let steps = self.steps();
        if steps.is_empty() {
            return Ok(());
        }
        let mut steps = steps.iter();
        let mut begin = || steps.next().inspect(|step| console.begin(step));
        let connect = async |server: &Server| {
            let client = server.connect(access).await;
            client.map_err(|failure| format!("{}: {failure}", server.address))
        };
        let mut clients = try_join_all(self.nodes.iter().map(connect)).await?;
        // Options do not depend on each other, so one that is refused stops nothing else.
        let mut errors = Vec::new();
        if let Some(mut stage) = self.options.take() {
            begin();
            errors.extend(options::drop_low_memory_limit(&mut stage, &mut clients).await);
            for error in self.execute(&stage, &mut clients).await {
                // Another run cannot help if the target's version or build lacks the value.
                match error.contains("must be one of") || error.contains("compiled with") {
                    true => console.unverified(&format!("An option is not restored. {error}")),
                    false => errors.push(error),
                }
            }
        }
        for stage in &self.users {
            begin();
            let refused = self.execute(stage, &mut clients).await;
            if !refused.is_empty() {
                return Err([errors, refused].concat().join("\n"));
            }
        }
        if self.save {
            begin();
            let results = join_all(clients.iter_mut().map(save_configuration)).await;
            let failed = self.nodes.iter().map(|it| &it.address).zip(results);
            errors.extend(failed.filter_map(|(node, result)| {
                Some(format!("{node}: applied, but not saved: {}", result.err()?))
            }));
        }
        match errors.is_empty() {
            true => Ok(()),
            false => Err(errors.join("\n")),
        }
    }

    /// Sends each node its commands of `stage`, and returns a message for each that has failed.
    async fn execute(&self, stage: &Stage, clients: &mut [Client]) -> Vec<String> {
        let send = async |(index, client): (usize, &mut Client)| {
            let (node, mut errors) = (&self.nodes[index].address, Vec::new());
            for command in stage.commands.iter().filter(|it| it.node == index) {
                let error = match client.exchange(&encode(&command.args), 1).await.as_deref() {
                    Ok([reply]) if reply.as_integer().is_some() || text_of(reply) == "OK" => {
                        continue;
                    }
                    // `ACL DRYRUN` reports a denial as a string.
                    Ok([reply]) => {
                        Failure::check(reply).map_or_else(|it| it.to_string(), |()| text_of(reply))
                    }
                    Ok(_) => "unexpected reply".into(),
                    Err(failure) => return vec![format!("{node}: {}: {failure}", command.label)],
                };
                let error = error.replace(char::is_control, "?");
                errors.push(format!("{node}: {}: {error}", command.label));
            }
            errors
        };
        join_all(clients.iter_mut().enumerate().map(send))
            .await
            .concat()
    }
}

async fn query(access: &Access, server: &Server) -> Result<Settings, Failure> {
    let mut client = server.connect(access).await?;
    let mut settings = Settings {
        users: parse_users(&query_users(&mut client).await?),
        options: parse_options(&query_options(&mut client).await?),
        is_shared: false,
    };
    if settings.is_managed() {
        let info = client.info(&["CLUSTER", "INFO"]).await?;
        let version = info.number::<u64>(CLUSTER_SETTINGS_VERSION);
        settings.is_shared = version.is_some_and(|version| version > 0);
    }
    Ok(settings)
}

/// Returns the warnings for a restore without `--users`. Nodes that cannot be queried are ignored.
async fn warn_of_users(backup: &Settings, access: &Access, deployment: &Deployment) -> Vec<String> {
    let mut servers = deployment.servers(access).await;
    servers.retain(|server| server.problem.is_none());
    let query = async |server: &Server| {
        let mut client = server.connect(access).await.ok()?;
        Some(parse_users(&query_users(&mut client).await.ok()?))
    };
    let nodes = join_all(servers.iter().map(query)).await;
    users::omissions(&backup.users, &Vec::from_iter(nodes.into_iter().flatten()))
}
