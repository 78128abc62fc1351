//! The owner of a migration's slots.

use shoal_migration::{ClusterView, Owner};
use shoal_slots::ViewNode;

use crate::common::{node, plan, slots};

#[test]
fn owner_follows_the_slot_map() {
    let cases = [
        (["0-20", "21", "22"], Owner::Source),
        (["10", "0-9", "11"], Owner::Target),
        (["0", "1-9", "10"], Owner::Split),
        (["10", "1-9", "0"], Owner::Other),
        (["10", "11", "12"], Owner::Other),
    ];
    for (ranges, expected) in cases {
        let member = |digit| ViewNode::new(node(digit), "127.0.0.1", 7000);
        let mut builder = ClusterView::builder(member(b'a'));
        let [target, other] = b"bc".map(|digit| builder.add(member(digit)).unwrap());
        for (index, text) in [builder.myself(), target, other].into_iter().zip(ranges) {
            builder.table_mut().assign(&slots(text), index);
        }
        assert_eq!(plan().owner(&builder.build()), expected, "{ranges:?}");
    }
}
