//! Tests of loading whole configurations: error messages, precedence, includes and hostile input.

use std::collections::BTreeMap;

use shoal_config::{Config, FatalError, Host, LINE_LEN_MAX, options};

#[derive(Default)]
struct Files {
    files: BTreeMap<Vec<u8>, Vec<u8>>,
    reads: usize,
}

impl Files {
    fn with(files: &[(&str, &str)]) -> Self {
        let files = files
            .iter()
            .map(|(path, text)| (path.as_bytes().to_vec(), text.as_bytes().to_vec()));
        Self {
            files: files.collect(),
            reads: 0,
        }
    }
}

impl Host for Files {
    fn read(&mut self, path: &[u8]) -> Result<Vec<u8>, String> {
        self.reads += 1;
        self.files
            .get(path)
            .cloned()
            .ok_or("No such file or directory".into())
    }

    fn change_dir(&mut self, path: &[u8]) -> Result<Vec<u8>, String> {
        match path {
            b"/nowhere" => Err("No such file or directory".into()),
            path => Ok(path.to_vec()),
        }
    }
}

fn load(text: &str) -> Result<(Config, Vec<String>), FatalError> {
    load_with(text, &mut Files::default())
}

fn load_with(text: &str, files: &mut Files) -> Result<(Config, Vec<String>), FatalError> {
    let mut config = Config::new();
    let warnings = config.load(Some(b"root.conf"), text.as_bytes(), files)?;
    Ok((config, warnings))
}

fn load_error(text: &str) -> String {
    match load(text) {
        Ok(_) => format!("accepted: {text}"),
        Err(FatalError::AtLine { reason, .. } | FatalError::Whole { reason }) => reason,
        Err(other) => other.to_string(),
    }
}

#[test]
fn fatal_error_format_matches_redis() {
    let error = load("# one\n\n  port 6379 6380  \n").unwrap_err();
    assert_eq!(
        error.to_string(),
        "\n*** FATAL CONFIG FILE ERROR (Redis 7.4.7) ***\nReading the configuration file, at line 3\n\
         >>> 'port 6379 6380'\nwrong number of arguments"
    );
    let error = load("cluster-enabled yes\nreplicaof a 1").unwrap_err();
    assert_eq!(
        error.to_string(),
        "\n*** FATAL CONFIG FILE ERROR (Redis 7.4.7) ***\nreplicaof directive not allowed in cluster mode"
    );
}

#[test]
fn invalid_value_errors_match_redis() {
    for (line, reason) in [
        ("appendonly maybe", "argument must be 'yes' or 'no'"),
        (
            "port 70000",
            "argument must be between 0 and 65535 inclusive",
        ),
        ("port 0x10", "argument couldn't be parsed into an integer"),
        ("maxmemory abc", "argument must be a memory value"),
        (
            "maxmemory-clients 101%",
            "percentage argument must be less or equal to 100",
        ),
        (
            "maxmemory-clients x",
            "argument must be a memory or percent value",
        ),
        (
            "unixsocketperm 999",
            "argument couldn't be parsed as an octal number",
        ),
        (
            "unixsocketperm 1000",
            "argument must be between 0 and 777 inclusive",
        ),
        (
            "loglevel loud",
            "argument(s) must be one of the following: debug, verbose, notice, warning, nothing",
        ),
        (
            "shutdown-on-sigint save nosave",
            "shutdown options SAVE and NOSAVE can't be used simultaneously",
        ),
        ("save 1", "Invalid save parameters"),
        ("dir /nowhere", "No such file or directory"),
        ("sentinel foo", shoal_config::NO_SENTINEL),
        (
            "user a on\nuser a off",
            "Error in user declaration: Duplicate user found. A user can only be defined once in config files",
        ),
        ("foo.bar", "Module config specified without value"),
        ("include", "Bad directive or wrong number of arguments"),
    ] {
        assert_eq!(load_error(line), reason, "{line}");
    }
}

#[test]
fn later_lines_override_but_save_lines_accumulate() {
    let (config, _) = load("port 1\nPORT 2\nsave 900 1\nsave 300 10").unwrap();
    assert_eq!(config.port(), 2);
    assert_eq!(config.save_points(), [(900, 1), (300, 10)]);
    let (config, _) = load("save ''\nsave 60 1").unwrap();
    assert_eq!(config.save_points(), [(60, 1)]);
    let (config, _) = load("save \"60 1 30 2\"").unwrap();
    assert_eq!(config.save_points(), [(60, 1), (30, 2)]);
}

#[test]
fn cluster_mode_has_one_database_unless_cluster_databases_is_set() {
    let (config, warnings) = load("cluster-enabled yes\ndatabases 9").unwrap();
    assert_eq!(config.databases(), 1);
    assert_eq!(
        warnings,
        ["WARNING: Changing databases number from 9 to 1 since we are in cluster mode"]
    );
    for (cluster, databases) in [("yes", 3), ("no", 16)] {
        let (config, _) = load(&format!("cluster-databases 3\ncluster-enabled {cluster}")).unwrap();
        assert_eq!(config.databases(), databases);
    }
}

#[test]
fn unsharded_start_implies_databases_that_a_rewritten_file_keeps_without_it() {
    for (line, count) in [
        ("", 16),
        ("databases 1", 16),
        ("cluster-databases 4", 4),
        ("cluster-unsharded-databases 1-3", 16),
        ("cluster-unsharded-databases 20", 21),
        ("cluster-arbiter yes", 16),
        ("cluster-arbiter yes\ncluster-databases 1", 1),
        ("cluster-start-unsharded no", 1),
        ("cluster-databases 1", 1),
        ("sentinel-port 26379\ndatabases 2", 2),
    ] {
        let mut text = format!("cluster-enabled yes\ncluster-start-unsharded yes\n{line}");
        for _ in 0..2 {
            let (mut config, warnings) = load(&text).unwrap();
            assert_eq!((config.databases(), warnings), (count, vec![]), "{text}");
            assert_eq!(config.read(options::DATABASES), count, "{text}");
            config.set_working_dir(b"/");
            text = String::from_utf8(config.rewrite(b"", None)).unwrap();
            assert!(!text.contains("cluster-start-unsharded"));
        }
    }
}

#[test]
fn unimplemented_options_are_stored_with_warning() {
    let (config, warnings) = load("io-threads-do-reads yes\nactiverehashing yes").unwrap();
    assert!(config.read(options::IO_THREADS_DO_READS));
    assert_eq!(
        warnings,
        ["The option 'io-threads-do-reads' is accepted but has no effect in this version"]
    );
}

#[test]
fn includes_are_expanded_in_place() {
    let mut files = Files::with(&[
        ("a.conf", "port 2\ninclude b.conf"),
        ("b.conf", "timeout 3"),
    ]);
    let (config, _) = load_with("port 1\ninclude a.conf\ntimeout 4", &mut files).unwrap();
    assert_eq!((config.port(), config.timeout().unwrap().as_secs()), (2, 4));
    let error = load("include no.conf").unwrap_err();
    assert_eq!(
        error.to_string(),
        "Fatal error, can't open config file 'no.conf': No such file or directory"
    );
    let mut files = Files::with(&[("a.conf", "\nport x")]);
    let error = load_with("include a.conf", &mut files).unwrap_err();
    assert!(
        error.to_string().contains("at line 2\n>>> 'port x'"),
        "{error}"
    );
}

#[test]
fn include_cycles_are_rejected() {
    for files in [
        &[("a.conf", "include a.conf")][..],
        &[("a.conf", "include b.conf"), ("b.conf", "include a.conf")],
        &[("a.conf", "include root.conf")],
    ] {
        let error = load_with("include a.conf", &mut Files::with(files)).unwrap_err();
        assert!(error.to_string().contains("cycle"), "{error}");
    }
}

#[test]
fn loading_config_files_that_each_include_the_next_one_twice_stops_after_1000_reads() {
    let names: Vec<String> = (0..30).map(|index| format!("{index}.conf")).collect();
    let texts: Vec<String> = (1..=30)
        .map(|next| format!("include {next}.conf\ninclude {next}.conf"))
        .collect();
    let files: Vec<(&str, &str)> = names
        .iter()
        .zip(&texts)
        .map(|(name, text)| (name.as_str(), text.as_str()))
        .collect();
    let mut files = Files::with(&files);
    assert!(load_with("include 0.conf", &mut files).is_err());
    assert!(files.reads <= 1001);
}

#[test]
fn unknown_or_incomplete_directive_is_rejected() {
    for line in ["nonsense", "nonsense 1 2", "\"port 1\" 2", "\x01 2", "port"] {
        assert!(load(line).is_err(), "{line:?}");
    }
}

#[test]
fn line_length_is_limited_to_one_mebibyte() {
    let fits = format!("requirepass {}", "a".repeat(LINE_LEN_MAX - 12));
    assert_eq!(
        load(&fits).unwrap().0.requirepass().map(|pass| pass.len()),
        Some(LINE_LEN_MAX - 12)
    );
    assert_eq!(
        load_error(&format!("{fits}a")),
        "line is longer than 1048576 bytes"
    );
}

#[test]
fn error_for_an_overlong_line_states_the_reason_before_a_shortened_copy_of_the_line() {
    let long = format!("logfile {}", "a".repeat(LINE_LEN_MAX));
    let text = load(&long).unwrap_err().to_string();
    let reason = text.find("line is longer than 1048576 bytes").unwrap();
    assert!(
        reason < text.find(">>> 'logfile aaa").unwrap() && text.len() < 500,
        "{text}"
    );
    assert!(text.ends_with("aaa...'"));
}

#[test]
fn over_1000_distinct_includes_fail_with_include_limit_error() {
    let names: Vec<String> = (0..1001).map(|index| format!("{index}.conf")).collect();
    let files: Vec<(&str, &str)> = names.iter().map(|name| (name.as_str(), "")).collect();
    let text = names
        .iter()
        .map(|name| format!("include {name}\n"))
        .collect::<String>();
    let error = load_with(&text, &mut Files::with(&files))
        .unwrap_err()
        .to_string();
    assert!(
        error.ends_with("more than 1000 files are included"),
        "{error}"
    );
}

#[test]
fn warnings_do_not_contain_secrets() {
    for line in [
        "requirepass secret # mine",
        "user alice on >secret # hers",
        "masterauth \"secret \u{ff}\" #x",
    ] {
        let (_, warnings) = load(line).unwrap();
        assert!(
            warnings.len() == 1 && !warnings[0].contains("secret"),
            "{warnings:?}"
        );
    }
}

#[test]
fn trailing_comments_are_accepted_with_a_warning() {
    let (config, warnings) = load("port 7000 # the first node's\nrequirepass #secret").unwrap();
    assert_eq!(config.port(), 7000);
    assert_eq!(config.requirepass().as_deref(), Some(&b"#secret"[..]));
    assert_eq!(warnings.len(), 1);
}

#[test]
fn options_with_empty_quoted_value_load_as_unset() {
    let text =
        "logfile ''\npidfile \"\"\nunixsocket ''\nrequirepass \"\"\nbind ''\nmaxmemory ''\nsave ''";
    let (config, _) = load(text).unwrap();
    assert_eq!(
        (config.logfile(), config.requirepass(), config.bind().len()),
        (None, None, 0)
    );
}

#[test]
fn rewritten_config_round_trips() {
    let text = "port 1\nbind 1.2.3.4 -::1\nrequirepass \"\\xff b\"\nsave 5 6\nunixsocketperm 700\nmaxmemory-clients 5%\n\
                client-output-buffer-limit pubsub 1mb 2kb 3\nnotify-keyspace-events KEA\noom-score-adj yes\n\
                shutdown-on-sigterm now force\nreplicaof h 5\nlatency-tracking-info-percentiles ''\nio-threads auto";
    let (config, _) = load(text).unwrap();
    for old in [
        "",
        text,
        "# only this\nport 5\nport 6\nsave 1 1\nsave 2 2\nsave 3 3",
    ] {
        let new = String::from_utf8(config.rewrite(old.as_bytes(), None)).unwrap();
        let (again, _) = load(&new).unwrap();
        assert_eq!(again, config, "{new}");
        assert_eq!(
            config.rewrite(new.trim_end().as_bytes(), None),
            new.into_bytes()
        );
    }
}

#[test]
fn arguments_that_need_quoting_survive_rewrite() {
    for text in [
        "bind a \"\" b",
        "bind \"\\\"a b\\\"\"",
        "bind a '#b'",
        "replicaof \"a b\" 5",
        "bind ''",
    ] {
        let (config, _) = load(text).unwrap();
        let new = String::from_utf8(config.rewrite(b"", None)).unwrap();
        assert_eq!(load(&new).unwrap().0, config, "{text} became {new}");
    }
}

#[test]
fn load_is_independent_of_encoding_and_line_endings() {
    let text = "# ours\nport 7000\ninclude users.conf\nrequirepass \"\u{e4} b\"\n";
    let users = "user alice on\nmaxclients 5\n";
    let utf16 = |text: &str| {
        let marked = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        let units = marked.encode_utf16();
        units.flat_map(u16::to_le_bytes).collect::<Vec<u8>>()
    };
    let saved = |save: &dyn Fn(&str) -> Vec<u8>| {
        let mut files = Files::default();
        files.files.insert(b"users.conf".to_vec(), save(users));
        let mut config = Config::new();
        let warnings = config
            .load(Some(b"redis.conf"), &save(text), &mut files)
            .unwrap();
        assert_eq!(warnings, [""; 0]);
        let rewritten = config.rewrite(&save(text), None);
        (config, String::from_utf8(rewritten).unwrap())
    };
    let clean = saved(&|text| text.into());
    assert_eq!(clean.0.port(), 7000);
    assert_eq!(saved(&|text| format!("\u{feff}{text}").into()), clean);
    assert_eq!(saved(&|text| text.replace('\n', "\r\n").into()), clean);
    assert_eq!(saved(&|text| text.replace('\n', "\r").into()), clean);
    assert_eq!(saved(&utf16), clean);
    let error = load_with("include x", &mut Files::default()).unwrap_err();
    assert!(matches!(error, FatalError::CannotOpen { .. }));
    let error = Config::new().load(
        Some(b"redis.conf"),
        b"\xff\xfe\0\0p\0\0\0",
        &mut Files::default(),
    );
    assert_eq!(
        error.unwrap_err().to_string(),
        "Fatal error, can't open config file 'redis.conf': it is encoded in UTF-32; save it as UTF-8"
    );
}

/// The lines of Valkey 9.1's default configuration file that Redis 7.2 does not support.
const VALKEY: &str = "hide-user-data-from-log yes
rdb-version-check strict
dual-channel-replication-enabled no
commandlog-execution-slower-than 20000
commandlog-slow-execution-max-len 64
commandlog-request-larger-than 1048576
commandlog-large-request-max-len 128
commandlog-reply-larger-than 1048576
commandlog-large-reply-max-len 128
";

#[test]
fn valkey_9_default_config_lines_load_and_survive_rewrite() {
    let (config, warnings) = load(VALKEY).unwrap();
    let slow = config.get(&[
        b"slowlog-log-slower-than",
        b"commandlog-slow-execution-max-len",
    ]);
    let values: Vec<&[u8]> = slow.iter().map(|(_, value)| value.as_slice()).collect();
    assert_eq!(values, [b"20000".as_slice(), b"64"]);
    assert_eq!(warnings, [""; 0]);
    // CONFIG REWRITE keeps the Valkey lines, but writes the Redis 7.2 name of each renamed option.
    let new = String::from_utf8(config.rewrite(VALKEY.as_bytes(), None)).unwrap();
    let kept = VALKEY
        .replace(
            "commandlog-execution-slower-than",
            "slowlog-log-slower-than",
        )
        .replace("commandlog-slow-execution-max-len", "slowlog-max-len");
    assert!(new.starts_with(&kept), "{new}");
    assert_eq!(load(&new).unwrap().0, config);
}

#[test]
fn redis_8_8_options_and_hidden_valkey_options_are_accepted() {
    let text = "array-slice-size 8192\narray-sparse-kmax 12\narray-sparse-kmin 6\n\
                slowlog-entry-max-argc 32\nslowlog-entry-max-string-len 128\n\
                enable-debug-assert no\ndebug-context \"\"\n";
    let (config, warnings) = load(text).unwrap();
    assert_eq!(warnings, [""; 0]);
    let rewritten = config.rewrite(text.as_bytes(), None);
    assert!(rewritten.starts_with(text.as_bytes()));
}

#[test]
fn valkey_option_names_such_as_primaryauth_load_as_aliases() {
    let text = "primaryauth secret\nprimaryuser me\nbio-cpulist 0-1\n";
    let old = "masterauth secret\nmasteruser me\nbio_cpulist 0-1\n";
    assert_eq!(load(text).unwrap(), load(old).unwrap());
    let (config, _) = load(text).unwrap();
    assert!(config.get(&[b"primary*"]).is_empty());
}

#[test]
fn redis_8_and_valkey_9_values_load_as_closest_supported_value_with_warning() {
    for (new, old) in [
        ("rdbcompression zstd", "rdbcompression yes"),
        (
            "cluster-slot-stats-enabled mem",
            "cluster-slot-stats-enabled yes",
        ),
        (
            "cluster-slot-stats-enabled cpu net",
            "cluster-slot-stats-enabled yes",
        ),
    ] {
        let (config, warnings) = load(new).unwrap();
        assert_eq!(config, load(old).unwrap().0, "{new}");
        let value = old.split_once(' ').unwrap().1;
        let expected = format!("'{new}' is not supported; using '{value}' instead");
        assert_eq!(warnings, [expected.as_str()]);
        let (name, value) = new.split_once(' ').unwrap();
        let mut set = Config::new();
        let updates = set.update(&[(name.as_bytes(), value.as_bytes())], Default::default());
        assert_eq!(updates.unwrap()[0].warning, Some(expected));
        assert_eq!(set.get(&[name.as_bytes()]), config.get(&[name.as_bytes()]));
    }
    assert!(load("cluster-slot-stats-enabled no cpu").is_err());
}

#[test]
fn safe_shutdown_flag_loads_and_survives_rewrite() {
    use shoal_config::options::{SHUTDOWN_ON_SIGINT, SHUTDOWN_ON_SIGTERM};
    let (config, warnings) = load("shutdown-on-sigterm failover safe save").unwrap();
    assert_eq!(warnings, [""; 0]);
    assert!(config.has_safe_flag(SHUTDOWN_ON_SIGTERM));
    assert!(!config.has_safe_flag(SHUTDOWN_ON_SIGINT));
    let flags = config.shutdown_on_sigterm();
    assert!(flags.save && flags.failover && !flags.force);
    let rewritten = String::from_utf8(config.rewrite(b"", None)).unwrap();
    assert!(rewritten.contains("shutdown-on-sigterm save safe failover\n"));
}

#[test]
fn invalid_value_of_an_option_that_a_release_ignored_loads_with_a_warning() {
    let defaults = load("").unwrap().0;
    for line in [
        "log-format xml",
        "max-new-connections-per-cycle 0",
        "lua-enable-deprecated-api maybe",
        "unixsocketgroup two words",
        "array-slice-size 1",
    ] {
        let (mut config, warnings) = load(line).unwrap();
        assert_eq!(config, defaults);
        let expected = format!("Ignored the invalid configuration line '{line}': ");
        assert!(matches!(&warnings[..], [one] if one.starts_with(&expected)));
        let (name, value) = line.split_once(' ').unwrap();
        let pair = (name.as_bytes(), value.as_bytes());
        assert!(config.update(&[pair], Default::default()).is_err());
    }
}

#[test]
fn line_that_every_release_rejected_prevents_startup() {
    for (line, why) in [
        ("rdma-port 6380", "does not support RDMA"),
        ("tls-auth-clients-user email", "CN, URI, off"),
        ("mptcp", "wrong number of arguments"),
    ] {
        let reason = load_error(line);
        assert!(reason.contains(why), "{line}: {reason}");
    }
}

#[test]
fn debug_output_shows_changed_options_but_no_secret() {
    let secrets = "requirepass hunter2\nmasterauth hunter2\ntls-key-file-pass hunter2\n\
        tls-client-key-file-pass hunter2\ncluster-auth-secret hunter2hunter2hunter2hunter2hunter2\n\
        cluster-auth-other-secret hunter2hunter2hunter2hunter2hunter2\n\
        user alice on >hunter2\nrename-command flushall hunter2\nport 7123";
    let mut config = Config::new();
    config
        .load(None, secrets.as_bytes(), &mut Files::default())
        .unwrap();
    let updates = config
        .update(&[(b"masterauth", b"other")], Default::default())
        .unwrap();
    let line = shoal_config::CommandLine::parse(&["--requirepass".into(), "hunter2".into()]);
    let text = format!("{config:?} {updates:?} {line:?}");
    assert!(text.contains(r#"port: "7123""#), "{text}");
    assert!(
        !text.contains("hunter2") && !text.contains("104, 117, 110"),
        "{text}"
    );
}

#[test]
fn managed_node_with_a_tls_port_encrypts_its_links_unless_a_line_says_otherwise() {
    let tls = |config: &Config| {
        (
            config.port(),
            config.tls_cluster(),
            config.tls_replication(),
        )
    };
    for (lines, expected) in [
        ("tls-port 1", (0, true, true)),
        ("tls-port 1\nport 6379", (6379, true, true)),
        ("tls-port 1\ntls-replication no", (6379, true, false)),
        ("tls-port 1\ntls-cluster no", (6379, false, true)),
        ("tls-port 1\ncluster-managed no", (6379, false, false)),
        ("", (6379, false, false)),
    ] {
        let (config, _) = load(&format!("cluster-managed yes\n{lines}")).unwrap();
        assert_eq!(tls(&config), expected, "{lines}");
        let rewritten = String::from_utf8(config.rewrite(b"", None)).unwrap();
        assert_eq!(tls(&load(&rewritten).unwrap().0), expected, "{rewritten}");
    }
    let (mut config, _) = load("cluster-managed yes").unwrap();
    let refusal = config.update(&[(b"tls-port", b"1")], Default::default());
    assert!(refusal.is_err() && config.tls_port() == 0);
}
