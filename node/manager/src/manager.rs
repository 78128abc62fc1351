//! The state machine that a driver runs.

use core::fmt::{self, Write};
use core::net::IpAddr;
use std::collections::VecDeque;
use std::sync::Arc;

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_config::info_fields::{
    CLUSTER_MANAGED, CLUSTER_REFUSING_CLIENTS, CLUSTER_REFUSING_LOGINS,
};
use shoal_config::{Config, options};
use shoal_core::management::{FromManager, NodeFacts, ToManager, check_options};
use shoal_core::{LinkInput, Ticket};
use shoal_slots::{Instant, NodeId};

use crate::autopilot::Autopilot;
use crate::context::{Context, Shared, path_of};
use crate::database_limit::DatabaseLimit;
use crate::databases::Databases;
use crate::links::Links;
use crate::membership::{self, MembershipService, Repair};
use crate::output::{Id, Outbox, Output};
use crate::proxies::Proxies;
use crate::service::{Input, Service};
use crate::settings::{self, Settings};

/// The management of one node with `cluster-managed yes`.
///
/// After each call, the driver drains [`poll_output`](Self::poll_output), and then waits for an
/// input or for [`poll_timeout`](Self::poll_timeout).
pub struct Manager {
    services: Vec<Box<dyn Service>>,
    /// The options and the seed, until the node's first facts create the context.
    starting: Option<(Config, u64)>,
    cx: Option<Context>,
    /// The lines of `CLUSTER INFO`, and the reason for refusing clients, as the node has them.
    reported: Option<(String, Option<String>)>,
    /// The reason for refusing logins, as the node has it.
    login_refusal: Option<&'static str>,
    /// The last [`ToManager::CheckSettings`], until it is answered.
    check: Option<Ticket>,
}

impl Manager {
    /// Creates the manager of a node that is starting. `read` returns the content of a file that an
    /// [`Output::Save`] has written, or `None` if the file does not exist.
    ///
    /// # Errors
    /// Fails if [`check_options`] does, or if a file is unreadable or damaged.
    pub fn new(
        config: Config,
        mut read: impl FnMut(&str) -> Result<Option<Vec<u8>>, String>,
        seed: u64,
    ) -> Result<Self, String> {
        check_options(&config)?;
        // Returns the path of the file with a suffix, for error messages, and its content.
        let mut load = |suffix: &str| {
            let path = path_of(&config, suffix);
            let content = read(&path).map_err(|reason| format!("Cannot read {path}: {reason}"))?;
            Ok::<_, String>((path, content))
        };
        let retirement = settings::Retirement::load(|suffix| Ok(load(suffix)?.1))?;
        let services: Vec<Box<dyn Service>> = vec![
            Box::new(membership::Superseded::default()),
            Box::new(MembershipService::new(load(membership::FILE)?)?),
            // This service takes one option before the next takes all others.
            Box::new(Databases::new(&config)),
            Box::new(Settings::new(load(settings::FILE)?, retirement)?),
            Box::new(crate::lock::Lock::default()),
            Box::new(Autopilot::default()),
            Box::new(DatabaseLimit::default()),
            Box::new(Proxies::default()),
        ];
        Ok(Self {
            services,
            starting: Some((config, seed)),
            cx: None,
            reported: None,
            login_refusal: None,
            check: None,
        })
    }

    /// Creates a manager that runs in place of a node whose start has failed. Once the cluster
    /// serves all slots, it moves the node's files aside, and ends with [`Output::Repaired`]. The
    /// driver ignores [`Output::Node`], and closes connections to its own node.
    ///
    /// `is_damaged` states whether nodes.conf or a data file is damaged. Returns `None` if no file
    /// is, or if the node is unmanaged, has never been a member or has no seeds.
    #[must_use]
    pub fn repair(
        config: Config,
        is_damaged: bool,
        read: impl FnMut(&str) -> Result<Option<Vec<u8>>, String>,
        seed: u64,
        now: Instant,
    ) -> Option<Self> {
        if !config.read(options::CLUSTER_MANAGED) || check_options(&config).is_err() {
            return None;
        }
        let mut manager = Self {
            services: vec![Box::new(Repair::new(&config, is_damaged, read, now)?)],
            starting: Some((config, seed)),
            cx: None,
            reported: None,
            login_refusal: None,
            check: None,
        };
        manager.start(now, Arc::new(NodeFacts::alone(NodeId::ZERO)));
        Some(manager)
    }

    /// Handles a message from the node.
    pub fn handle_node(&mut self, now: Instant, message: ToManager) {
        let input = match (message, &mut self.cx) {
            (ToManager::Facts(facts), None) => return self.start(now, facts),
            (ToManager::Facts(facts), Some(cx)) => {
                cx.facts = facts;
                Input::Changed
            }
            (ToManager::Options(config), Some(cx)) => {
                cx.config = *config;
                Input::Changed
            }
            (ToManager::Command(command), _) => Input::Command(command),
            (ToManager::Closed(client), _) => Input::ClientClosed(client),
            (ToManager::Written(id, outcome), _) => Input::Written(Id(id), outcome),
            (ToManager::CheckSettings(check), _) => {
                self.check = Some(check);
                Input::CheckSettings
            }
            (ToManager::QueryProxies(ticket, args), _) => Input::QueryProxies(ticket, args),
            _ => return,
        };
        self.run(now, |cx| cx.inputs.push_back(input));
    }

    /// Handles an event on a connection that [`Output::Connect`] has requested.
    pub fn handle_link(&mut self, now: Instant, link: Id, input: LinkInput<'_>) {
        self.run(now, |cx| {
            (cx.links).handle(
                now,
                &cx.config,
                (link, input),
                &mut cx.outbox,
                &mut cx.inputs,
            );
        });
    }

    /// Handles the result of an [`Output::LookUp`], which is empty after a failure.
    pub fn handle_lookup(&mut self, now: Instant, id: Id, ips: Vec<IpAddr>) {
        self.run(now, |cx| cx.inputs.push_back(Input::Resolved(id, ips)));
    }

    /// Handles the result of an [`Output::Save`] or an [`Output::Rename`].
    pub fn handle_saved(&mut self, now: Instant, id: Id, result: Result<(), String>) {
        self.run(now, |cx| cx.inputs.push_back(Input::Saved(id, result)));
    }

    /// Does the work that is due at `now`.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.run(now, |cx| {
            cx.links.handle_timeout(now, &mut cx.outbox, &mut cx.inputs);
            cx.inputs.push_back(Input::Timeout);
        });
    }

    /// Returns the time at which to call [`Self::handle_timeout`].
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let links = self.cx.as_ref()?.links.timeout();
        let services = self.services.iter().filter_map(|it| it.timeout());
        services.chain(links).min()
    }

    /// Returns the next action for the driver.
    #[must_use]
    pub fn poll_output(&mut self) -> Option<Output> {
        self.cx.as_mut()?.outbox.pop()
    }

    fn start(&mut self, now: Instant, facts: Arc<NodeFacts>) {
        let Some((config, seed)) = self.starting.take() else {
            return;
        };
        let mut rng = Pcg64Mcg::seed_from_u64(seed);
        self.cx = Some(Context {
            now,
            config,
            facts,
            shared: Shared::default(),
            links: Links::new(rng.next_u64()),
            rng,
            outbox: Outbox::default(),
            inputs: VecDeque::new(),
        });
        self.run(now, |cx| cx.inputs.push_back(Input::Changed));
    }

    /// Passes the inputs that `queue` adds to the services, and then those that follow from them.
    fn run(&mut self, now: Instant, queue: impl FnOnce(&mut Context)) {
        let Some(cx) = &mut self.cx else { return };
        cx.now = now;
        queue(cx);
        while let Some(input) = cx.inputs.pop_front() {
            let shared = cx.shared.clone();
            match &input {
                Input::Command(command) => {
                    match self.services.iter_mut().find(|it| it.accepts(command)) {
                        Some(service) => service.handle(cx, &input),
                        None => cx.reply(command, |out| out.error("ERR syntax error")),
                    }
                }
                Input::Timeout => {
                    let is_due =
                        |it: &&mut Box<dyn Service>| it.timeout().is_some_and(|at| at <= now);
                    self.services
                        .iter_mut()
                        .filter(is_due)
                        .for_each(|it| it.handle(cx, &input));
                }
                _ => self
                    .services
                    .iter_mut()
                    .for_each(|it| it.handle(cx, &input)),
            }
            if cx.shared != shared {
                cx.inputs.push_back(Input::Changed);
            }
        }
        self.report();
    }

    /// Tells the node what has changed in `CLUSTER INFO`, and whether to serve clients.
    fn report(&mut self) {
        let Some(cx) = &mut self.cx else { return };
        let refusal = self.services.iter().find_map(|it| it.refusal(cx));
        let mut fields = vec![(CLUSTER_MANAGED, "1".to_owned())];
        fields.extend(refusal.clone().map(|it| (CLUSTER_REFUSING_CLIENTS, it)));
        let login_refusal = self
            .services
            .iter()
            .find_map(|service| service.login_refusal());
        fields.extend(login_refusal.map(|reason| (CLUSTER_REFUSING_LOGINS, reason.into())));
        if core::mem::replace(&mut self.login_refusal, login_refusal) != login_refusal {
            let reason = login_refusal.map(String::from);
            cx.outbox
                .push(Output::Node(FromManager::RefuseLogins(reason)));
        }
        self.services.iter().for_each(|it| it.info(cx, &mut fields));
        let mut info = String::new();
        for (name, value) in fields {
            let _ = write!(info, "{name}:{}\r\n", value.replace(char::is_control, " "));
        }
        let old = self.reported.replace((info.clone(), refusal.clone()));
        let (old_info, old_refusal) = old.unzip();
        if old_info.as_ref() != Some(&info) {
            cx.outbox.push(Output::Node(FromManager::Info(info)));
        }
        if old_refusal.as_ref() != Some(&refusal) {
            cx.outbox.push(Output::Node(FromManager::Refuse(refusal)));
        }
        // This releases the clients, so both kinds of refusal must precede it.
        let holds_clients = self.services.iter().any(|service| service.holds_clients());
        if let Some(check) = self.check.take_if(|_| !holds_clients) {
            (cx.outbox).push(Output::Node(FromManager::SettingsChecked(check)));
        }
    }
}

impl fmt::Debug for Manager {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut manager = f.debug_struct("Manager");
        manager
            .field("reported", &self.reported)
            .finish_non_exhaustive()
    }
}
