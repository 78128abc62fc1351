//! Property tests: saving any user in the ACL file format and loading it yields an equivalent user.

use proptest::prelude::*;
use shoal_acl::{Policy, Users};

/// Rules chosen to overlap and conflict with each other.
const RULES: &[&str] = &[
    "on",
    "off",
    "nopass",
    "resetpass",
    ">a",
    ">b",
    "<a",
    "reset",
    "sanitize-payload",
    "skip-sanitize-payload",
    "+@all",
    "-@all",
    "allcommands",
    "nocommands",
    "+@read",
    "-@read",
    "+@hash",
    "-@dangerous",
    "+@connection",
    "-@connection",
    "+get",
    "-get",
    "+GET",
    "+config",
    "-config",
    "+config|get",
    "-config|set",
    "+select|0",
    "+select|A",
    "+select",
    "-select",
    "~*",
    "%R~*",
    "%W~*",
    "%RW~*",
    "~a*",
    "%R~a*",
    "%W~b",
    "resetkeys",
    "allkeys",
    "&*",
    "&news",
    "&n*",
    "resetchannels",
    "allchannels",
    "clearselectors",
    "db=0",
    "DB=3,1",
    "alldbs",
    "resetdbs",
    "(db=1 +get ~a)",
    "(resetdbs alldbs)",
    "(+get ~a)",
    "(%R~* -@all +@read)",
    "()",
    "(+@all -config &news)",
    "(allchannels +select|1)",
    "(+get ~a) +select|0)",
    "(~ab) +get)",
    "(+select|0))",
    "(~(a &(b)",
    "~(a)",
    "~b)",
    "&(",
    "+select|(",
    "+select|)",
    "~it's",
    "~a\"b\"",
];

/// Creates the user `alice` by applying the entries of `RULES` at the given indexes. Rules that
/// fail are skipped.
fn users_with_rules(policy: Policy, rules: &[usize]) -> Users {
    let mut users = Users::new(policy);
    for rule in rules {
        let _ = users.set(b"alice", &[RULES[*rule].as_bytes()]);
    }
    users
}

proptest! {
    #[test]
    fn user_with_random_rules_is_identical_after_save_and_load(
        rules in prop::collection::vec(0..RULES.len(), 0..20),
        open_channels: bool,
    ) {
        let policy = Policy { open_channels, ..Policy::default() };
        let users = users_with_rules(policy, &rules);
        let text = users.save();
        let mut again = Users::new(policy);
        let loaded = again.load(&text, "users.acl");
        prop_assert!(loaded.is_ok(), "{loaded:?}");
        prop_assert!(users.iter().eq(again.iter()), "{}", String::from_utf8_lossy(&text));
    }

    #[test]
    fn user_saved_in_redis_7_0_format_keeps_its_permissions(rules in prop::collection::vec(0..RULES.len(), 0..20)) {
        let policy = Policy { as_7_0: true, ..Policy::default() };
        let users = users_with_rules(policy, &rules);
        let mut again = Users::new(policy);
        let loaded = again.load(&users.save(), "users.acl");
        prop_assert!(loaded.is_ok(), "{loaded:?}");
        for words in [&["GET", "a"][..], &["SET", "a", "1"], &["CONFIG", "GET", "x"], &["SELECT", "0"], &["HSET", "b", "f", "v"]] {
            let words: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
            let args = shoal_resp::Args::from_slices(&words);
            let spec = shoal_commands::TABLE.resolve(args).expect("a command");
            let answer = |users: &Users| users.get(b"alice").map(|user| user.check(spec, args));
            prop_assert_eq!(answer(&users), answer(&again));
        }
    }
}

#[test]
fn debug_output_of_a_user_does_not_depend_on_the_password() {
    let text = |rule: &[u8]| {
        let mut users = shoal_acl::Users::new(shoal_acl::Policy::default());
        users.set(b"alice", &[rule]).unwrap();
        format!("{users:?}")
    };
    assert_eq!(text(b">one"), text(b">other"));
}
