use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use shoal_acl::{Args, TABLE};
use shoal_config::options::{self, Id};
use shoal_config::{Flags, Kind, SetContext};

use super::*;

/// A document of the first format, which every release must read. Never change this file.
const STORED: &[u8] = include_bytes!("../../tests/data/format-1.document");

/// A node whose "compiler" stores the second argument under the name in the first.
#[derive(Default)]
struct Node {
    config: Config,
    policy: Policy,
}

impl EditHost for Node {
    fn config(&self) -> &Config {
        &self.config
    }

    fn policy(&self) -> Policy {
        self.policy
    }

    fn compile(
        &mut self,
        _: LibraryEdit,
        args: &[&[u8]],
        libraries: &mut Libraries,
    ) -> Result<EditReply, EditError> {
        libraries.insert(args[0].into(), args[1].into());
        Ok(EditReply::Name(args[0].into()))
    }
}

fn fresh() -> Document {
    let users = Users::new(Policy::default());
    Document::export(&users, &Config::new(), Libraries::new()).unwrap()
}

fn edit_with(document: &Document, name: &str, args: &[&str]) -> Result<Document, String> {
    let args = Vec::from_iter(args.iter().map(|arg| arg.as_bytes()));
    let edited = document.edit(name, &args, &mut Node::default());
    edited.map(|it| it.0).map_err(|error| error.to_string())
}

/// Executes a command whose name and arguments are separated by spaces.
fn edit(document: &Document, command: &str) -> Result<Document, String> {
    let words = Vec::from_iter(command.split(' '));
    edit_with(document, words[0], &words[1..])
}

/// Returns the users, the configuration and the remarks of a fresh node that applies `document`.
fn apply(document: &Document) -> (Users, Config, Remarks) {
    let (mut config, mut remarks) = (Config::new(), Remarks::default());
    document.apply_options(&mut config, &mut remarks);
    let users = document.users(Policy::default(), &mut remarks);
    (users, config, remarks)
}

fn permits(users: &Users, name: &str, command: &str) -> bool {
    let words = Vec::from_iter(command.split(' ').map(str::as_bytes));
    let args = Args::from_slices(&words);
    let user = users.get(name.as_bytes()).unwrap();
    user.check(TABLE.resolve(args).unwrap(), args).is_ok()
}

fn contains(bytes: &[u8], part: &str) -> bool {
    String::from_utf8_lossy(bytes).contains(part)
}

#[test]
fn stored_document_of_format_1_keeps_its_meaning_and_its_bytes() {
    let document = Document::decode(STORED).unwrap();
    assert_eq!(document.encode(), STORED);
    let (users, config, remarks) = apply(&document);
    assert_eq!(remarks, Remarks::default());
    assert!(users.must_authenticate() && users.authenticate(b"default", b"admin").is_some());
    assert!(users.authenticate(b"app", b"secret").is_some());
    assert!(permits(&users, "app", "GET app:1") && permits(&users, "app", "SET log:1 x"));
    assert!(!permits(&users, "app", "SET app:1 x") && !permits(&users, "app", "GET log:1"));
    assert_eq!(
        (config.maxmemory(), config.save_points()),
        (1 << 30, vec![])
    );
    assert!(config.read(options::CLUSTER_AUTOPILOT));
    assert!(contains(
        &document.libraries()[&b"counter"[..]],
        "register_function"
    ));
}

#[test]
fn truncated_extended_or_later_document_is_refused() {
    for len in 0..STORED.len() {
        let decoded = Document::decode(&STORED[..len]);
        assert!(matches!(decoded, Err(DecodeError::Damaged(_))), "{len}");
    }
    assert!(Document::decode(&[STORED, b"\0"].concat()).is_err());
    let mut later = STORED.to_vec();
    later[11] = 2;
    assert_eq!(Document::decode(&later), Err(DecodeError::LaterFormat(2)));
    let huge = [STORED, &[0; Document::LEN_MAX]].concat();
    assert_eq!(
        Document::decode(&huge),
        Err(DecodeError::TooLarge(huge.len()))
    );
}

#[test]
fn document_with_invalid_users_or_order_is_refused() {
    let with_users = |users: &[(&str, &str)]| {
        let mut document = fresh();
        let entries = users
            .iter()
            .map(|&(name, rules)| (name.into(), rules.into()));
        document.users = entries.collect();
        document.encode()
    };
    let mut unordered = with_users(&[("default", ""), ("eefault", "")]);
    let at = unordered
        .windows(7)
        .position(|it| it == b"eefault")
        .unwrap();
    unordered[at] = b'd';
    for bytes in [
        unordered,
        with_users(&[("app", "on")]),
        with_users(&[("default", "on"), ("shoal-node", "on")]),
        with_users(&[("default", "on\nuser shoal-node on")]),
        with_users(&[("default", "on"), ("a b", "on")]),
    ] {
        let decoded = Document::decode(&bytes);
        assert!(
            matches!(decoded, Err(DecodeError::Damaged(_))),
            "{decoded:?}"
        );
    }
}

#[test]
fn full_document_refuses_growth_and_has_room_to_revoke_access() {
    let app = edit(&fresh(), "acl|setuser app on >leaked +@all").unwrap();
    let app = edit(&app, "cluster|config-set hz 11").unwrap();
    let empty = edit_with(&app, "function|load", &["big", ""]).unwrap();
    let code = "x".repeat(Document::LEN_MAX - REVOCATION_RESERVE - empty.encode().len());
    let full = edit_with(&empty, "function|load", &["big", &code]).unwrap();
    assert_eq!(Document::decode(&full.encode()).as_ref(), Ok(&full));
    for growth in [
        "acl|setuser new off",
        "acl|setuser app ~key",
        "function|load a b",
    ] {
        let error = edit(&full, growth).unwrap_err();
        assert!(error.contains("the limit is 983040"), "{error}");
    }
    let mut revoked = full.clone();
    for revocation in [
        "acl|setuser app -function",
        "acl|setuser app >new",
        "acl|setuser app OFF",
        "cluster|config-set requirepass new",
        "cluster|config-unset hz",
    ] {
        let before = revoked.encode().len();
        revoked = edit(&revoked, revocation).unwrap();
        assert!(revoked.encode().len() > before, "{revocation}");
    }
    assert!(edit(&revoked, "acl|setuser app on").is_ok());
    assert_eq!(edit(&full, "function|flush"), Ok(app));
    let libraries = [(b"big".into(), vec![0; Document::LEN_MAX])].into();
    assert!(Document::export(&apply(&full).0, &Config::new(), libraries).is_err());
}

#[test]
fn no_edit_creates_or_affects_the_node_user() {
    let errors = [
        edit(&fresh(), "acl|setuser shoal-node on >pw"),
        edit(&fresh(), "acl|deluser app shoal-node"),
        edit_with(&fresh(), "acl|load", &["user shoal-node on nopass"]),
    ];
    for error in errors {
        assert!(error.unwrap_err().contains("reserved"));
    }
    let mut users = Users::new(Policy::default());
    users.set(b"shoal-node", &[b"on"]).unwrap();
    let exported = Document::export(&users, &Config::new(), Libraries::new());
    assert_eq!(exported, Ok(fresh()));
}

#[test]
fn requirepass_becomes_a_password_hash_of_the_default_user() {
    let first = edit(&fresh(), "cluster|config-set requirepass first").unwrap();
    let second = edit(&first, "cluster|config-set REQUIREPASS hunter2").unwrap();
    assert!(!contains(&second.encode(), "hunter2"));
    let (users, config, _) = apply(&second);
    assert!(users.authenticate(b"default", b"hunter2").is_some());
    assert!(users.authenticate(b"default", b"first").is_none());
    assert_eq!(config.requirepass(), None);
    assert_eq!(
        edit(&second, "cluster|config-set requirepass "),
        Ok(fresh())
    );
}

#[test]
fn error_for_an_invalid_rule_quotes_no_password() {
    for rule in [
        "<hunter2",
        "<a hunter2",
        "(+get >hunter2)",
        "(>hunter2",
        "#hunter2",
    ] {
        let error = edit_with(&fresh(), "acl|setuser", &["app", rule]).unwrap_err();
        assert!(
            error.contains("(redacted)") && !error.contains("hunter2"),
            "{error}"
        );
    }
}

#[test]
fn no_secret_path_address_or_per_node_option_can_be_shared() {
    let single = [
        "aof-load-truncated",
        "appendonly",
        "cluster-allow-replica-migration",
        "cluster-replica-no-failover",
        "import-mode",
        "rdb-skip-unknown",
        "rdb-version-check",
        "replica-announced",
        "sync-eligible",
    ];
    let mut shared = 0;
    for option in options::all() {
        let name = option.name;
        let flags = [Flags::IMMUTABLE, Flags::PROTECTED, Flags::SENSITIVE];
        // Free-form text can be a path, an address or a secret.
        let is_text = matches!(
            option.kind,
            Kind::Text(_) | Kind::OptionalText(_) | Kind::Dir | Kind::Bind | Kind::Seeds
        );
        let must_stay_local = flags.iter().any(|flag| option.flags.contains(*flag))
            || is_text
                && ![
                    "cluster-autopilot-shards",
                    "cluster-lost-data-patience",
                    "locale-collate",
                    "maxmemory-rss",
                ]
                .contains(&name)
            || name
                .split('-')
                .any(|word| ["port", "tls", "priority"].contains(&word))
                && name != "max-new-tls-connections-per-cycle"
            || name.starts_with("cluster-auth")
            || single.contains(&name);
        assert!(!(must_stay_local && can_share(option.id)), "{name}");
        let value = match option.id {
            Id::REPL_BACKLOG_SIZE => option.default.into(),
            id => String::from_utf8(Config::new().display(id)).unwrap(),
        };
        match edit_with(&fresh(), "cluster|config-set", &[name, &value]) {
            _ if option.id == Id::REQUIREPASS => {}
            Err(error) => assert!(!can_share(option.id), "{error}"),
            Ok(document) => {
                let changes = document.apply_options(&mut Config::new(), &mut Remarks::default());
                assert!(
                    changes.shared.contains(&option.id) && changes.updates.is_empty(),
                    "{name}"
                );
                shared += 1;
            }
        }
    }
    assert!(shared > 150, "{shared}");
}

#[test]
fn autopilot_options_are_in_every_document_and_cannot_be_unset() {
    let shared = fresh()
        .apply_options(&mut Config::new(), &mut Remarks::default())
        .shared;
    assert_eq!(shared.len(), 5);
    for option in options::all() {
        let is_autopilot = option.name.starts_with("cluster-autopilot");
        assert_eq!(shared.contains(&option.id), is_autopilot);
        assert_eq!(is_always_shared(option.id), is_autopilot);
        let unset = edit_with(&fresh(), "cluster|config-unset", &[option.name]);
        assert!(!is_autopilot || unset.is_err(), "{}", option.name);
    }
}

#[test]
fn option_is_stored_whole_and_under_its_canonical_name() {
    let set = |document, args: &[&str]| edit_with(document, "cluster|config-set", args).unwrap();
    let fresh = fresh();
    assert_eq!(
        set(&fresh, &["LUA-time-limit", "7", "maxmemory", "1kb"]),
        set(&fresh, &["maxmemory", "1024", "busy-reply-threshold", "7"])
    );
    let first = set(&fresh, &["client-output-buffer-limit", "pubsub 1 2 3"]);
    let second = set(&first, &["client-output-buffer-limit", "replica 4 5 6"]);
    let [_, replica, pubsub] = apply(&second).1.output_buffer_limits();
    assert_eq!((replica.hard, pubsub.hard), (4, 1));
    let events = set(&fresh, &["notify-keyspace-events", "KAn"]);
    assert!(apply(&events).1.notify_keyspace_events().contains(&b'n'));
}

#[test]
fn invalid_option_or_one_that_would_disconnect_the_nodes_is_refused() {
    for (args, part) in [
        (&["timeout"][..], "wrong number of arguments"),
        (&["timeout", "1", "nothing", "1"], "Unknown option"),
        (&["timeout", "soon"], "couldn't be parsed"),
        (&["timeout", "1", "timeout", "2"], "duplicate parameter"),
        (&["maxclients", "31"], "below 32"),
        (&["proto-max-bulk-len", "1mb"], "below 4194304"),
        (&["client-query-buffer-limit", "1mb"], "below 4194304"),
        (
            &["client-output-buffer-limit", "normal 0 1 0"],
            "below 4194304",
        ),
    ] {
        let error = edit_with(&fresh(), "cluster|config-set", args).unwrap_err();
        assert!(error.contains(part), "{error}");
    }
}

#[test]
fn options_of_a_later_release_are_skipped_preserved_and_removable() {
    let mut later = fresh();
    for (name, value) in [
        ("dir", "/"),
        ("future", "1"),
        ("loglevel", "new"),
        ("timeout", "9"),
    ] {
        later.options.insert(name.into(), value.into());
    }
    let (_, config, remarks) = apply(&later);
    let mut expected = Config::new();
    expected
        .update(&[(b"timeout", b"9")], SetContext::default())
        .unwrap();
    assert_eq!(config, expected);
    assert_eq!((remarks.warnings.len(), remarks.failures.len()), (2, 1));
    assert!(remarks.warnings[1].contains("'future'") && remarks.failures[0].contains("'loglevel'"));
    assert_eq!(
        edit(&later, "cluster|config-set timeout 9").as_ref(),
        Ok(&later)
    );
    let unset = edit(&later, "cluster|config-unset FUTURE").unwrap();
    assert!(!unset.options.contains_key(&b"future"[..]));
    assert!(edit(&unset, "cluster|config-unset future").is_err());
}

#[test]
fn rules_of_a_later_release_never_widen_a_user() {
    let mut later = fresh();
    for (name, rules) in [
        ("category", "on nopass ~* &* +@all -@future"),
        (
            "command",
            "on nopass ~a -@all +future +get +@future (~b -@all +set -config|future)",
        ),
        ("keyword", "on nopass ~* &* +@all only-on-mondays"),
    ] {
        later.users.insert(name.into(), rules.into());
    }
    let (users, _, remarks) = apply(&later);
    assert_eq!((remarks.warnings.len(), remarks.failures.len()), (1, 2));
    assert!(permits(&users, "command", "GET a") && permits(&users, "command", "SET b 1"));
    assert!(!permits(&users, "command", "SET a 1") && permits(&users, "default", "GET a"));
    for name in ["category", "keyword"] {
        assert!(users.authenticate(name.as_bytes(), b"").is_none());
        assert!(!permits(&users, name, "GET a"));
    }
    assert!(
        edit(&later, "acl|setuser command >pw")
            .unwrap_err()
            .contains("upgraded node")
    );
    let edited = edit(&later, "acl|setuser keyword reset on").unwrap();
    assert_eq!(apply(&edited).2.failures.len(), 1);
    assert!(contains(&edited.encode(), "+future"));
}

const NAMES: &[&str] = &["default", "app", "", "#x"];
const RULES: &[&str] = &[
    "on",
    "off",
    "nopass",
    "resetpass",
    ">a",
    ">b",
    "<a",
    "reset",
    "skip-sanitize-payload",
    "+@all",
    "-@all",
    "+@read",
    "-@dangerous",
    "+get",
    "-get",
    "+config|get",
    "-config",
    "+select|0",
    "+select|)",
    "~*",
    "%R~a*",
    "~b)",
    "resetkeys",
    "&*",
    "&news",
    "resetchannels",
    "db=0,2",
    "(+get ~a)",
    "(&news +publish)",
    "()",
    "clearselectors",
    "+nothing",
];

fn policies() -> impl Strategy<Value = Policy> {
    any::<(bool, bool)>().prop_map(|(open_channels, as_7_0)| Policy {
        open_channels,
        as_7_0,
    })
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 128,
        rng_seed: RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    /// The policy differs from edit to edit, and from that of the node that applies the document.
    #[test]
    fn users_equal_those_of_local_commands_under_any_policy(
        edits in prop::collection::vec(
            (policies(), 0..NAMES.len(), prop::collection::vec(0..RULES.len(), 0..4)),
            0..12,
        ),
        first in policies(),
        last in policies(),
    ) {
        let (mut node, mut local) = (Node::default(), Users::new(first));
        let mut document = Document::export(&local, &node.config, Libraries::new()).unwrap();
        for (policy, name, rules) in edits {
            let words = [NAMES[name]].into_iter().chain(rules.iter().map(|it| RULES[*it]));
            let args = Vec::from_iter(words.map(str::as_bytes));
            node.policy = policy;
            local.set_policy(policy);
            let edited = document.edit("acl|setuser", &args, &mut node);
            prop_assert_eq!(edited.is_ok(), local.set(args[0], &args[1..]).is_ok());
            document = edited.map_or(document, |it| it.0);
        }
        let mut remarks = Remarks::default();
        let users = Document::decode(&document.encode()).unwrap().users(last, &mut remarks);
        let exported = Document::export(&users, &node.config, Libraries::new()).unwrap();
        prop_assert_eq!(exported.encode(), document.encode());
        prop_assert_eq!(users.iter().len(), local.iter().len());
        for (user, local) in users.iter().zip(local.iter()) {
            prop_assert_eq!(
                (user.name(), user.flags(), user.passwords(), user.root()),
                (local.name(), local.flags(), local.passwords(), local.root())
            );
            // Unlike the local command, an edit keeps only the first of equal selectors.
            let all = local.selectors();
            let distinct = all.iter().enumerate().filter(|(at, it)| !all[..*at].contains(it));
            prop_assert!(distinct.map(|it| it.1).eq(user.selectors()));
        }
        prop_assert_eq!((users.policy(), remarks), (last, Remarks::default()));
    }

    #[test]
    fn changed_byte_is_refused_or_encodes_to_itself(at in 0..STORED.len(), byte: u8) {
        let mut bytes = STORED.to_vec();
        bytes[at] = byte;
        if let Ok(document) = Document::decode(&bytes) {
            prop_assert_eq!(document.encode(), bytes);
            prop_assert_eq!(apply(&document).0.iter().len(), 2);
        }
    }
}

#[test]
fn merge_makes_each_change_unless_the_same_entry_has_changed() {
    let edited = |document: &Document, commands: &[&str]| {
        (commands.iter()).fold(document.clone(), |it, command| edit(&it, command).unwrap())
    };
    let before = edited(&fresh(), &["acl|setuser both", "acl|setuser old"]);
    let changes = ["acl|deluser old", "acl|setuser new"];
    let after = edited(&before, &changes);
    let mut other = edited(&before, &["acl|setuser both on"]);
    let expected = edited(&other, &changes);
    assert_eq!(other.merge(&before, &after), Ok(true));
    let conflicting = edited(&after, &["acl|setuser both nopass"]);
    assert_eq!(other.merge(&before, &conflicting), Ok(false));
    assert_eq!(other, expected);
}
