//! The checks that keep the founders from forming a second cluster.

use shoal_slots::NodeId;

use super::{Answer, ClusterId, Obstacle, Report, Standing, Survey};

/// The remedy for founders whose founding cannot complete.
const START_OVER: &str = "If the cluster has never formed, run CLUSTER RESET HARD on each founder \
                          as shoal-node, or empty their data directories";

/// Returns the report of the first founder.
pub(super) fn first_founder(survey: &Survey) -> Option<&Report> {
    let mut answers = survey.answers.iter().filter(|it| it.founder == Some(0));
    answers.find_map(|it| it.reply.as_ref().ok())
}

/// Returns one report per founder. Fails unless each name stands for one node of its own.
pub(super) fn founders(survey: &Survey) -> Result<Vec<(&Answer, &Report)>, Obstacle> {
    let mut founders = Vec::<(&Answer, &Report)>::new();
    for answer in survey.answers.iter().filter(|it| it.founder.is_some()) {
        let report = answer.report()?;
        let is_related =
            |it: &&(&Answer, &Report)| it.0.founder == answer.founder || it.1.node == report.node;
        match founders.iter().find(is_related) {
            None => founders.push((answer, report)),
            Some(it) if it.0.founder == answer.founder && it.1.node == report.node => {}
            Some((other, _)) => {
                return Err(Obstacle::fault(format!(
                    "each name in cluster-founders must stand for one node of its own, but {} and \
                     {} do not",
                    other.source, answer.source
                )));
            }
        }
    }
    Ok(founders)
}

/// Checks that no founder and no seed can belong to an existing cluster.
pub(super) fn check_all_fresh(survey: &Survey) -> Result<(), Obstacle> {
    founders(survey)?;
    for answer in &survey.answers {
        check_fresh(answer, answer.report()?)?;
    }
    match survey.is_complete {
        true => Ok(()),
        false => Err(Obstacle::wait("not all seeds have been asked yet")),
    }
}

pub(super) fn check_fresh(answer: &Answer, report: &Report) -> Result<(), Obstacle> {
    let source = &answer.source;
    Err(match report.standing {
        Standing::Fresh => return Ok(()),
        Standing::Busy => Obstacle::wait(format!("{source} is still starting")),
        Standing::Occupied => Obstacle::fault(format!(
            "{source} has peers, slots or keys, or was reset, so this node founds no cluster. If \
             that node is in a cluster, give the cluster voters. Otherwise, empty and restart it"
        )),
        Standing::Founding(id)
        | Standing::Bound(id)
        | Standing::Established(id)
        | Standing::Left(id) => Obstacle::fault(format!(
            "{source} has the cluster ID {id}, so this node founds no other cluster. {START_OVER}"
        )),
    })
}

/// Checks that the first founder can still complete the founding of `cluster`.
pub(super) fn check_first_founder(survey: &Survey, cluster: ClusterId) -> Result<(), Obstacle> {
    let has_lost =
        |it: &Report| it.standing != Standing::Busy && it.standing.cluster() != Some(cluster);
    match first_founder(survey).is_some_and(has_lost) {
        true => Err(Obstacle::fault(format!(
            "the first founder has lost its files while founding the cluster {cluster}. {START_OVER}"
        ))),
        false => Ok(()),
    }
}

/// Checks that a node without a cluster ID has `peers` because a founder has met its address. That
/// `CLUSTER MEET` was meant for a founder that has since lost its files.
pub(super) fn check_met_by_founder(survey: &Survey, peers: &[NodeId]) -> Result<(), Obstacle> {
    let is_founding = |it: &Report| matches!(it.standing, Standing::Founding(_));
    match survey
        .reports()
        .any(|it| is_founding(it) && peers.contains(&it.node))
    {
        true => Ok(()),
        false => Err(Obstacle::wait(
            "this node has peers but no cluster ID, and waits for them to have voters",
        )),
    }
}
