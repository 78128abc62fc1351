//! Commands on collections in the listpack encoding, at the sizes at which they change their method.

use shoal_keyspace::{Keyspace, KeyspaceConfig};

use crate::common::Node;

fn node() -> Node {
    Node::new(Keyspace::new(KeyspaceConfig::standalone(1), 1))
}

/// Returns an integer or a string of up to 42 bytes.
fn member(number: usize) -> String {
    format!("{}{number}", "m".repeat(number % 40))
}

#[test]
fn intersections_and_differences_of_many_inputs_find_every_member() {
    let (mut node, mut sets, mut zsets) = (node(), String::new(), String::new());
    for count in 1..=12 {
        // Each input lacks another five of 125 members.
        for number in (0..125).filter(|number| number % 25 != count) {
            let member = member(number);
            node.send(&format!("SADD s{count} {member}"), 0);
            node.send(&format!("ZADD z{count} {} {member}", number * count), 0);
        }
        sets += &format!(" s{count}");
        zsets += &format!(" z{count}");
        for command in [
            format!("SINTERCARD {count}{sets}"),
            format!("ZINTERCARD {count}{sets}"),
            format!("ZINTERSTORE out {count}{zsets}"),
        ] {
            assert_eq!(node.send(&command, 0), format!(":{}\r\n", 125 - 5 * count));
        }
        let sum = 120 * (1..=count).sum::<usize>();
        assert!(
            node.send("ZSCORE out 120", 0)
                .ends_with(&format!("\n{sum}\r\n"))
        );
    }
    assert!(node.send("OBJECT ENCODING s1", 0).contains("listpack"));
    assert_eq!(node.send("SDIFFSTORE out s1 s2", 0), ":5\r\n");
    assert_eq!(node.send("ZDIFFSTORE out 3 z1 z2 s2", 0), ":5\r\n");
}

#[test]
fn geosearchstore_of_the_whole_map_stores_each_member_once() {
    let mut node = node();
    for count in 1..=130 {
        let (longitude, latitude) = (count * 37 % 360 - 180, count * 11 % 160 - 80);
        node.send(&format!("GEOADD places {longitude} {latitude} {count}"), 0);
        node.send(
            "GEOSEARCHSTORE out places FROMLONLAT 1 1 BYRADIUS 30000 km",
            0,
        );
        assert_eq!(node.dump(b"out", 0), node.dump(b"places", 0));
    }
}

proptest::proptest! {
    #[test]
    fn decimal_score_is_rounded_correctly(text in r"-?[0-9]{1,9}\.?[0-9]{0,9}") {
        let mut node = node();
        node.send(&format!("ZADD z {text} member"), 0);
        let reply = node.send("ZSCORE z member", 0);
        proptest::prop_assert_eq!(reply.lines().nth(1).unwrap().parse::<f64>(), text.parse());
    }
}
