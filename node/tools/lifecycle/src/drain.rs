//! Marks members for the autopilot to retire, and waits until they have left.

use core::net::IpAddr;
use std::collections::BTreeSet;

use shoal_observer::reply::text_of;
use shoal_slots::{Address, NodeId};

use crate::cluster::{Cluster, Node};
use crate::contacts::{AutopilotWatch, Contacts, in_no_cluster};
use crate::error::{Error, refuse};
use crate::goal::{Config, NodeRef};
use crate::io::{Effect, Io, Request};
use crate::planner::MAY_HAVE_LEFT;
use crate::step::{Plan, Step};
use crate::survey::Surveyor;

/// The members to drain, as an operator names them.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Members {
    /// One member. A failed member and its replacement share a hostname, and count as one.
    Named {
        /// The operator's text, which may be an announced hostname or that name's first label.
        text: String,
        /// The same text as an address or an ID.
        node: NodeRef,
    },
    /// The members whose hostname has a first label of `prefix` and a number, from `first` upward.
    Numbered {
        /// The text before the number, such as `db-`.
        prefix: String,
        /// The lowest number.
        first: u32,
    },
}

impl Members {
    /// Returns whether `node` is in the series of [`Self::Numbered`], and if so, whether it leaves.
    pub(crate) fn selects_by_number(&self, node: &Node) -> Option<bool> {
        let Self::Numbered { first, .. } = self else {
            return None;
        };
        Some(self.number_of(node)? >= *first)
    }

    /// Returns the number of `node` in the series of [`Self::Numbered`].
    pub(crate) fn number_of(&self, node: &Node) -> Option<u32> {
        let Self::Numbered { prefix, .. } = self else {
            return None;
        };
        let label = label_of(node).to_ascii_lowercase();
        let number = label.strip_prefix(&prefix.to_ascii_lowercase())?;
        number.parse().ok()
    }
}

/// The members that a list of names stands for.
#[derive(Default)]
pub(crate) struct Leaving {
    pub(crate) ids: BTreeSet<NodeId>,
    /// A warning for each name that matches no member.
    pub(crate) warnings: Vec<String>,
}

impl Leaving {
    pub(crate) async fn resolve(
        io: &Io,
        cluster: &Cluster,
        names: &[Members],
        config: &Config,
    ) -> Result<Self, Error> {
        let mut leaving = Self::default();
        for name in names {
            let (ids, absent) = match name {
                Members::Named { text, node } => (
                    resolve(io, cluster, text, node).await?,
                    format!("{text} is not a member of this cluster"),
                ),
                Members::Numbered { prefix, .. } => {
                    let mut series = cluster
                        .members()
                        .filter_map(|it| Some((it.id, name.selects_by_number(it)?)))
                        .peekable();
                    if series.peek().is_some() {
                        leaving.ids.extend(series.filter(|it| it.1).map(|it| it.0));
                        continue;
                    }
                    (
                        Vec::new(),
                        format!("No member has a hostname of {prefix} and a number"),
                    )
                }
            };
            match (cluster.nodes(), ids.is_empty()) {
                ([alone], true) => return Err(in_no_cluster(&alone.address)),
                ([_, _, ..], false) => leaving.ids.extend(ids),
                _ if config.require_member => refuse!("{absent}. {MAY_HAVE_LEFT}"),
                _ => leaving.warnings.push(absent),
            }
        }
        Ok(leaving)
    }

    pub(crate) fn steps(&self, cluster: &Cluster) -> Vec<Step> {
        let step = |it: &Node| Step::Drain {
            node: it.name(),
            hostname: it.hostname().into(),
        };
        let nodes = cluster.members().filter(|it| self.ids.contains(&it.id));
        nodes.map(step).collect()
    }
}

pub(crate) async fn run(
    io: Io,
    member: Address,
    names: Vec<Members>,
    config: Config,
) -> Result<(), Error> {
    let cluster = Surveyor::new(io.clone(), member, Vec::new())
        .survey()
        .await?;
    let leaving = Leaving::resolve(&io, &cluster, &names, &config).await?;
    for name in names.iter().filter(|_| config.require_member) {
        if let Members::Numbered { prefix, first } = name
            && !(cluster.members()).any(|node| name.selects_by_number(node) == Some(true))
        {
            refuse!("No member is {prefix}{first} or has a higher number. {MAY_HAVE_LEFT}");
        }
    }
    let plan = Plan {
        steps: leaving.steps(&cluster),
        warnings: leaving.warnings,
        ..Plan::default()
    };
    if plan.steps.is_empty() {
        io.perform(Effect::Confirm(plan)).await;
        return Ok(());
    }
    let mut contacts = Contacts::new(&io, &cluster, |it| !leaving.ids.contains(&it.id))?;
    contacts.autopilot().await?.check_on()?;
    io.perform(Effect::Confirm(plan.clone())).await;
    for step in plan.steps {
        io.perform(Effect::Begin(step)).await;
    }
    drain(&mut contacts, leaving.ids, &config).await
}

/// Drains `leaving`. After a failure, removes the marks that this call has made.
pub(crate) async fn drain(
    contacts: &mut Contacts<'_>,
    mut leaving: BTreeSet<NodeId>,
    config: &Config,
) -> Result<(), Error> {
    let status = contacts.autopilot().await?;
    let own = Vec::from_iter(
        leaving
            .iter()
            .copied()
            .filter(|id| !status.is_draining(*id)),
    );
    let mut unmarked = own.clone();
    let mut watch = AutopilotWatch::new(contacts.io, config.timeout);
    let mut reason = loop {
        // The drain list may have room only after other nodes have left.
        unmarked.retain(|id| leaving.contains(id));
        let refusal = mark(contacts, &mut unmarked).await.err();
        let remark = refusal.map(|it| format!(" ({it})")).unwrap_or_default();
        let have_left = |cluster: &Cluster, _: &_| {
            leaving.retain(|id| cluster.node(*id).is_some());
            leaving.is_empty()
        };
        match watch.poll(contacts, &remark, have_left).await {
            Ok(true) => return Ok(()),
            Ok(false) => {}
            Err(error) => break error.to_string(),
        }
    };
    for id in leaving {
        let args = ["UNDRAIN", id.as_str()];
        reason += &match own.contains(&id) && contacts.ask_autopilot(&args).await.is_ok() {
            true => format!("\nThe drain of {id} is canceled"),
            false => format!("\nA mark remains. To remove it, send CLUSTER AUTOPILOT UNDRAIN {id}"),
        };
    }
    Err(Error::Refused(reason))
}

async fn mark(contacts: &mut Contacts<'_>, unmarked: &mut Vec<NodeId>) -> Result<(), Error> {
    while let Some(id) = unmarked.last().copied() {
        contacts.ask_autopilot(&["DRAIN", id.as_str()]).await?;
        unmarked.pop();
    }
    Ok(())
}

fn label_of(node: &Node) -> &str {
    node.hostname().split('.').next().unwrap_or_default()
}

/// Returns the members that `name` stands for.
async fn resolve(
    io: &Io,
    cluster: &Cluster,
    name: &str,
    parsed: &NodeRef,
) -> Result<Vec<NodeId>, Error> {
    let (nodes, address) = (cluster.nodes(), parsed.address());
    let id = parsed.select(nodes.iter().map(|it| it.id))?;
    let found = Vec::from_iter(nodes.iter().filter(|it| {
        let with_port = format!("{}:{}", it.hostname(), it.announced().port);
        Some(it.id) == id
            || [Some(&it.address), Some(it.announced())].contains(&address.as_ref())
            || [it.hostname(), label_of(it), &with_port]
                .iter()
                .any(|it| it.eq_ignore_ascii_case(name))
    }));
    if let Some(first) = found.first() {
        let ports = found.iter().map(|it| it.announced().port);
        if BTreeSet::from_iter(ports.filter(|it| *it != 0)).len() > 1
            || found.iter().filter(|it| it.is_up()).count() > 1
            || found.iter().any(|it| it.hostname() != first.hostname())
        {
            refuse!("{name} stands for several members. Use a node ID");
        }
        return Ok(found.iter().map(|it| it.id).collect());
    }
    // A former ID or pod name is also a valid host name, which must not receive the password.
    let is_prefix = name.bytes().all(|it| it.is_ascii_hexdigit());
    let may_be_host = matches!(parsed, NodeRef::Address(_))
        || !is_prefix && nodes.iter().any(|it| it.hostname().is_empty());
    let Some(address) = address.filter(|_| may_be_host) else {
        return Ok(Vec::new());
    };
    let is_nameless = |it: &Node| !it.is_up() && it.hostname().is_empty();
    match io.query(Request::to(&address).with("CLUSTER MYID")).await {
        Ok(reply) => {
            let ids = nodes.iter().map(|it| it.id);
            Ok(ids.filter(|id| id.as_str() == text_of(&reply[0])).collect())
        }
        Err(_) if address.host.parse::<IpAddr>().is_err() && nodes.iter().any(is_nameless) => {
            refuse!("{name} does not reply, and may be a member that is down. Use a node ID")
        }
        Err(_) => Ok(Vec::new()),
    }
}
