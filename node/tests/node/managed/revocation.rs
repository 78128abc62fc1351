//! The end of connections to `proxy-port` whose clients have moved to a proxy.

use super::edit;
use super::recommended::Recommended;
use crate::harness::Client;
use crate::harness::cluster::wait_long;

fn connect(cluster: &Recommended, node: usize) -> Client {
    let client = Client::try_connect(cluster.proxies[node]);
    client.unwrap().long_timeout()
}

/// Returns a client of each node that has logged in as `app`, and has moved to the proxy.
fn moved_clients(cluster: &Recommended) -> [Client; 3] {
    [0, 1, 2].map(|node| {
        let mut client = connect(cluster, node);
        client.ok(&["AUTH", "app", "old"]);
        client.ok(&["READONLY"]);
        client.text(&["GET", "key"]);
        assert!(!client.text(&["INFO", "proxy"]).contains("proxy_path:"));
        client
    })
}

#[test]
fn client_list_and_kill_cover_the_clients_that_have_moved_to_a_proxy() {
    let cluster = Recommended::found("");
    edit(&cluster.nodes[0], "ACL SETUSER app on >old ~* +@all");
    let (mut admin, mut clients) = (connect(&cluster, 1), moved_clients(&cluster));
    let ids = clients
        .each_mut()
        .map(|client| client.text(&["CLIENT", "ID"]));
    wait_long("all clients in the list", || {
        let list = admin.text(&["CLIENT", "LIST", "USER", "app"]);
        list.lines().count() == 3 && ids.iter().all(|id| list.contains(&format!("id={id} ")))
    });
    for command in [
        &["MULTI"][..],
        &["CLIENT", "KILL", "ID", &ids[0]],
        &["INCR", "n"],
    ] {
        admin.text(command);
    }
    assert_eq!(admin.text(&["EXEC"]), "1 1");
    assert_eq!(admin.text(&["CLIENT", "KILL", "USER", "app"]), "2");
    for client in &mut clients {
        assert_eq!(client.try_text(&["SET", "key", "2"]), None);
    }

    // On a node's own port, the command ends the clients of that node's proxy.
    for (node, mut client) in cluster.nodes.iter().zip(moved_clients(&cluster)) {
        node.text(&["CLIENT", "KILL", "USER", "app"]);
        assert_eq!(client.try_text(&["SET", "key", "2"]), None);
    }
}

#[test]
fn revocation_closes_the_idle_clients_of_every_proxy() {
    let cluster = Recommended::found("");
    edit(&cluster.nodes[0], "ACL SETUSER app on >old ~* +@all");
    let clients = moved_clients(&cluster);
    edit(&cluster.nodes[0], "ACL SETUSER app resetpass >new");
    let mut admin = connect(&cluster, 0);
    admin.wait_for_reply(&["CLIENT", "LIST", "USER", "app"], "");
    for mut client in clients {
        assert_eq!(client.try_text(&["GET", "key"]), None);
    }
}
