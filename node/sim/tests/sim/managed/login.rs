//! The login of nodes as `shoal-node`.

use shoal_acl::{NodeClaim, NodeLogin};

use super::{SECRET, cluster, field, text, text_on};

#[test]
fn node_password_works_only_at_the_address_that_it_names() {
    let mut world = cluster(1, 3, 1, "");
    let hosts = world.hosts();
    assert_eq!(field(&mut world, hosts[0], "cluster_managed").unwrap(), "1");
    let request = ["CLUSTER", "MANAGER", "X"];
    assert!(text(&mut world, hosts[0], &request).starts_with("-NOPERM"));
    let login = NodeLogin::new(SECRET.as_bytes());
    let elsewhere = login.sign(NodeClaim::Password(Some(hosts[1].ip().into())));
    let connection = world.connect(hosts[0]).unwrap();
    let reply = text_on(&mut world, connection, &["AUTH", "shoal-node", &elsewhere]);
    assert!(reply.starts_with("-WRONGPASS"), "{reply}");
    let anywhere = login.sign(NodeClaim::Password(None));
    let reply = text_on(&mut world, connection, &["AUTH", "shoal-node", &anywhere]);
    assert_eq!(reply, "OK");
    assert_eq!(
        text_on(&mut world, connection, &request),
        "-ERR syntax error"
    );
}
