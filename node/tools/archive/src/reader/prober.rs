//! The periodic queries of one node.

use core::time::Duration;

use shoal_observer::Info;
use shoal_slots::{Address, Instant, NodeId, UnixMillis};

use crate::connection::{Connection, text};
use crate::error::Result;
use crate::io::{Io, Job};
use crate::probe::{self, Member, Probe};

/// The time by which a query precedes a whole second, so that a restore to that second can use it.
const LEAD_MS: u64 = 20;

pub(super) struct Prober {
    pub(super) address: Address,
    /// The time of an additional query.
    pub(super) extra: Option<Instant>,
    /// Whether the node was a primary at its last reply.
    pub(super) is_primary: bool,
    /// Whether the last query has succeeded.
    pub(super) is_reachable: bool,
    /// The Server and Modules sections of the node's `INFO` at the last connection.
    pub(super) server: Info,
    due: Instant,
    connection: Option<(Connection, bool)>,
    job: Job<Result<(Connection, Option<Info>, Answer)>>,
}

pub(super) struct Answer {
    pub(super) probe: Probe,
    pub(super) is_cluster: bool,
    pub(super) is_extra: bool,
    pub(super) asked: Instant,
    /// The nodes of the cluster and the node's own time, if the query was a survey.
    pub(super) survey: Option<(Vec<Member>, Option<UnixMillis>)>,
}

impl Answer {
    /// Returns the IDs that a survey has found, or [`NodeId::ZERO`] for a standalone server.
    pub(super) fn members(&self) -> impl Iterator<Item = NodeId> {
        let listed = self.survey.iter().flat_map(|it| &it.0).map(|it| it.id);
        listed.chain((!self.is_cluster).then_some(NodeId::ZERO))
    }
}

impl Prober {
    pub(super) fn new(address: Address) -> Self {
        Self {
            address,
            extra: None,
            is_primary: false,
            is_reachable: false,
            server: Info::default(),
            due: Instant::ORIGIN,
            connection: None,
            job: Job::Idle,
        }
    }

    /// Starts a query if one is due, and returns whether it has.
    pub(super) fn start(
        &mut self,
        io: &Io,
        interval: Duration,
        is_survey: bool,
        is_restricted: bool,
    ) -> bool {
        if !self.job.is_idle() || !io.is_due(self.extra.map_or(self.due, |it| it.min(self.due))) {
            return false;
        }
        let (asked, interval) = (io.now(), interval.as_millis().max(1) as u64);
        let is_extra = asked < self.due;
        self.due =
            asked + Duration::from_millis(interval - (io.unix().0 as u64 + LEAD_MS) % interval);
        self.extra.take_if(|it| *it <= asked);
        let (io, address, was_primary) = (io.clone(), self.address.clone(), self.is_primary);
        let reused = self.connection.take();
        self.job = Job::start(async move {
            let is_new = reused.is_none();
            let (mut connection, is_cluster) = match reused {
                Some(reused) => reused,
                None => probe::connect(&io, &address).await?,
            };
            let server = match is_new {
                true => Some(identify(&mut connection).await?),
                false => None,
            };
            let survey = match is_survey {
                true => Some(survey(&mut connection, is_cluster, is_restricted).await?),
                false => None,
            };
            // Only the role of a replica matters.
            let is_whole = is_cluster && was_primary && !is_restricted;
            let mut probe = Probe::take(&mut connection, is_whole).await?;
            if is_cluster && !is_whole && probe.mark.is_some() {
                probe = match is_restricted {
                    true => Probe::take_restricted(&mut connection).await?,
                    false => Probe::take(&mut connection, true).await?,
                };
            }
            Ok((
                connection,
                server,
                Answer {
                    probe,
                    is_cluster,
                    is_extra,
                    asked,
                    survey,
                },
            ))
        });
        true
    }

    pub(super) fn poll(&mut self) -> Option<Result<Answer>> {
        let result = self.job.poll()?;
        self.is_reachable = result.is_ok();
        Some(result.map(|(connection, server, answer)| {
            if let Some(server) = server {
                self.server = server;
            }
            self.connection = Some((connection, answer.is_cluster));
            self.is_primary = answer.probe.mark.is_some();
            answer
        }))
    }
}

async fn identify(connection: &mut Connection) -> Result<Info> {
    // Servers before Redis 7 accept only one section.
    connection.send_lines(&["INFO server", "INFO modules"]);
    let (server, modules) = (connection.success().await?, connection.reply().await?);
    let sections = [&server, &modules].map(|it| it.as_bytes().unwrap_or_default());
    Ok(Info::new(String::from_utf8_lossy(&sections.concat())))
}

async fn survey(
    connection: &mut Connection,
    is_cluster: bool,
    is_restricted: bool,
) -> Result<(Vec<Member>, Option<UnixMillis>)> {
    connection.send_lines(&["TIME"]);
    let time = connection.reply().await?;
    let seconds = time
        .as_items()
        .and_then(|it| text(it.first()?).parse::<u32>().ok());
    let members = match is_cluster {
        true if is_restricted => {
            let members = probe::serving_members(connection).await?;
            members.into_iter().map(|(member, _)| member).collect()
        }
        true => probe::members(connection).await?,
        false => Vec::new(),
    };
    Ok((members, seconds.map(|it| UnixMillis(i64::from(it) * 1000))))
}
