//! Why nodes do not find each other, in words for the operator. Clients reach a node at one port, and other nodes at another one, so that
//! a cluster may be impossible though every node answers.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::timeout;

use super::member::Member;

/// How long a port may take to accept a connection from here.
const CONNECT_MAX: Duration = Duration::from_secs(1);
/// What has to be the same on all nodes, or their buses do not understand each other.
const SHARED: [&str; 3] = ["tls-cluster", "cluster-name", "cluster-auth"];

/// `missing`: who does not know whom.
pub(super) async fn explain(members: &mut [Member], missing: &[(usize, usize)]) -> String {
    let mut strangers: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    for (one, other) in missing {
        strangers.entry(*other).or_default().push(*one);
    }
    // The node that is unknown to most is to blame, and its own ignorance follows from that.
    let most = strangers.values().map(Vec::len).max().unwrap_or(0);
    strangers.retain(|_, by| by.len() == most);
    let mut causes = Vec::new();
    for (stranger, by) in strangers {
        let cause = cause(members, stranger, &by).await;
        let address = |node: &usize| members.get(*node).map(|node| node.address.to_string());
        let first = by.first().and_then(address).unwrap_or_default();
        let who = match by.len() {
            1 => first,
            count => format!("{first} and {} more", count - 1),
        };
        let stranger = address(&stranger).unwrap_or_default();
        causes.push((cause, format!("  {who} cannot speak to {stranger}: ")));
    }
    // Two nodes that do not know each other may have one cause.
    let found = causes.iter().any(|(cause, _)| cause.is_ok());
    let lines = causes.into_iter().filter_map(|(cause, who)| match cause {
        Ok(cause) => Some(who + &cause),
        Err(guess) => (!found).then(|| who + &guess),
    });
    let lines: Vec<String> = lines.collect();
    format!("The nodes do not find each other:\n{}", lines.join("\n"))
}

/// Why a node cannot be reached. `Err` is advice on where to look.
async fn cause(members: &mut [Member], stranger: usize, by: &[usize]) -> Result<String, String> {
    let node = members.get(stranger).ok_or_else(String::new)?;
    let (ip, port) = (node.ip, node.bus_port());
    let announced = node.myself().map(|line| line.ip.as_str().to_owned());
    match timeout(CONNECT_MAX, TcpStream::connect((ip, port))).await {
        Ok(Ok(_)) => {}
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => {
            return Ok(format!(
                "no process listens at port {port} of {ip}, its bus port. That of a container has to be published, too"
            ));
        }
        _ => {
            return Ok(format!(
                "port {port} of {ip}, its bus port, does not answer. Is it behind a firewall? All nodes have to reach it"
            ));
        }
    }
    if let Some((name, theirs, ours)) = difference(members, stranger, by).await {
        return Ok(format!("its {name} is '{theirs}', and theirs is '{ours}'"));
    }
    let announced = announced.filter(|text| !text.is_empty() && *text != ip.to_string());
    if let Some(announced) = announced {
        return Ok(format!(
            "it says that it is at {announced} (cluster-announce-ip), and was found at {ip}"
        ));
    }
    Err(format!(
        "port {port} of {ip}, its bus port, is open from here. Look for a firewall between them, for different secrets \
         (cluster-auth-secret) or certificates, and into their logs"
    ))
}

/// The first option in which they differ, with both values.
async fn difference(
    members: &mut [Member],
    stranger: usize,
    by: &[usize],
) -> Option<(&'static str, String, String)> {
    let other = by.first().copied()?;
    for name in SHARED {
        // What a node does not know is off.
        let theirs = members.get_mut(stranger)?.option(name).await;
        let ours = members.get_mut(other)?.option(name).await;
        let (theirs, ours) = (theirs.unwrap_or_default(), ours.unwrap_or_default());
        if theirs != ours {
            return Some((name, theirs, ours));
        }
    }
    None
}
