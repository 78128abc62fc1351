//! Founding and joining.

use std::collections::BTreeSet;

use super::founded;

#[test]
fn six_identical_processes_form_a_cluster() {
    let nodes = founded(6, &[]);
    let field = |name| {
        BTreeSet::from_iter(
            nodes
                .iter()
                .map(|it| it.info_field(&["CLUSTER", "INFO"], name)),
        )
    };
    assert_eq!(field("cluster_id").into_iter().flatten().count(), 1);
    assert_eq!(field("cluster_size"), [Some("3".into())].into());
    assert_eq!(field("cluster_voters"), [Some("3".into())].into());
    assert_eq!(nodes.iter().filter(|it| it.is_replica()).count(), 3);
    let replies = nodes.iter().map(|it| it.text(&["SET", "key", "1"]));
    assert_eq!(replies.filter(|it| it == "OK").count(), 1);
}
