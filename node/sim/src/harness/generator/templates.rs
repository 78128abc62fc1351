//! Arguments for commands whose syntax alone leads to errors, unspecified results or lasting harm.
//!
//! `<name>` stands for a key of that kind, or else for a value of the argument with that name.

/// The template that follows the command's syntax.
pub(super) const SYNTAX: &str = "<syntax>";

/// Returns the alternatives for the arguments of the command with the full name `name`.
pub(super) fn of(name: &str) -> &'static [&'static str] {
    match name {
        "increx" => &[
            "<counter> BYINT <increment> PX <milliseconds>",
            "<counter> LBOUND -5 UBOUND 20 SATURATE",
            "<counter> EX <seconds> ENX",
            "<float> BYFLOAT <score> PERSIST",
        ],
        "setbit" => &["<key> <offset> <bit>"],
        "pfdebug" => &["ENCODING <key>", "TODENSE <key>"],
        "zadd" => &[
            SYNTAX,
            "<key> <score> <member> <score> <member>",
            "<lex> 0 <member> 0 <member>",
        ],
        "zrange" => &[
            "<key> <start> <stop> WITHSCORES",
            "<key> <max> <min> BYSCORE REV",
            "<lex> [m1 + BYLEX LIMIT <offset> <count>",
        ],
        "zrangestore" => &[
            "<key> <key> <start> <stop>",
            "<key> <key> <min> <max> BYSCORE",
            "<lex> <lex> - (m4 BYLEX",
        ],
        "xadd" => &[
            SYNTAX,
            "<key> * <field> <value>",
            "<key> <new-id> <field> <value>",
            "<key> MAXLEN 8 <new-id> <field> <value>",
        ],
        "xsetid" => &["<key> <unix-time-now>", SYNTAX],
        "xgroup|create" => &["<key> <group> 0 MKSTREAM", SYNTAX],
        "sort" => &[
            "<list> ALPHA DESC",
            "<set> ALPHA STORE <list>",
            "<zset> BY nosort STORE <list>",
        ],
        "sort_ro" => &["<list> ALPHA LIMIT <offset> <count>", "<set> ALPHA"],
        "restore" | "restore-asking" => &[
            "<key> 0 <dump>",
            "<key> <milliseconds> <dump> REPLACE",
            "<key> <unix-time-milliseconds> <dump> REPLACE ABSTTL",
        ],
        "select" => &["<db>"],
        "auth" => &["default password"],
        "hello" => &["", "2", "3", "3 AUTH default password SETNAME generated"],
        "client|import-lease" => &["ACQUIRE generated 1500", "RENEW generated <timeout>"],
        "client|kill" => &["TYPE normal", "TYPE pubsub", "TYPE replica", "TYPE master"],
        "client|list" => &["", "TYPE normal", "TYPE replica"],
        // TAKEOVER and UNCLEAN are allowed to lose acknowledged writes.
        "cluster|failover" => &["", "FORCE"],
        "cluster|events" => &[""],
        "shutdown" => &["", "SAVE", "NOSAVE", "NOW", "FAILOVER", "ABORT"],
        "command|getkeys" | "command|getkeysandflags" => &["SET <key> <value>"],
        "command|docs" | "command|info" => &["get", "set client"],
        // These options change no reply of a command with keys.
        "config|set" => &[
            "slowlog-max-len <count>",
            "latency-monitor-threshold <count>",
            "lazyfree-lazy-user-del <yes/no>",
            "lazyfree-lazy-expire <yes/no>",
            "rdbcompression <yes/no>",
        ],
        "acl|dryrun" => &["default GET <key>"],
        "hotkeys|start" => &["METRICS 1 CPU", "METRICS 2 CPU NET DURATION <seconds>"],
        "debug" => &["DIGEST", "HELP"],
        "script|debug" => &["NO"],
        "function|restore" => &["<functions> REPLACE"],
        _ => super::extensions::templates(name).unwrap_or(&[SYNTAX]),
    }
}
