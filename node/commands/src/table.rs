//! The command table: one row per command or subcommand, in the order of `COMMAND`.

/// Calls the macro `$then` with every row of the command table.
///
/// `$then` receives `#[doc = "summary"] kind name "syntax" { field: value, }` for each row, in the
/// order of the command numbers:
///
/// ```
/// macro_rules! syntaxes {
///     ($(#[doc = $summary:literal] $kind:ident $name:ident $syntax:literal $fields:tt)*) => {
///         [$($syntax),*]
///     };
/// }
/// let syntaxes: [&str; shoal_commands::NUMBERS] = shoal_commands::table!(syntaxes);
/// assert_eq!(syntaxes[0], "GET key");
/// ```
///
/// # Writing a row
///
/// ```text
/// /// Sets several keys at once.
/// fn mset "MSET (key value)..." {
///     group: String, since: "1.0.1", cost: "O(N)", flags: "write denyoom", keys: "OW update",
/// }
/// /// Ends a pause.
/// client Unpause "CLIENT UNPAUSE" => client_control::unpause {
///     group: Connection, since: "6.2.0", cost: "O(N)", flags: "admin noscript loading stale",
/// } with ALLOW_PAUSED
/// ```
///
/// - **Kind and name.** `fn mset` is executed by the function `mset` of `shoal-keyspace`.
///   `container` only groups the subcommands in the rows that follow. `node`, or the name of a
///   container, is executed by the node.
/// - **Syntax.** `[optional]`, `(one | other)`, `repeated...`, `TOKEN argument`. Argument types and
///   the names in `COMMAND DOCS` are inferred, or given as in `min:string` and `by=(...)`. The
///   syntax determines the arity and the positions of the keys.
/// - **`=> handler`** names the function of `shoal-core` that executes a node command. Rows that
///   share a function can pass it one more argument: `=> help::show(help::CLIENT)`.
/// - **Fields.** `keys` has the key flags in the order of the syntax: `"OW update, RO access"`.
///   `rules` replaces it if the syntax does not locate the keys. `acl` lists the categories if the
///   flags and the group do not imply them. `Row` in `rows.rs` documents the other fields.
/// - **`with`** lists the [`Attributes`](crate::Attributes) of the command: the special cases that
///   a server must handle and `COMMAND` does not report. The attributes in the row of a container
///   apply to each of its subcommands instead of the container.
///
/// `$then` receives neither the handler nor the attributes. A misspelled flag, attribute or
/// handler is a compile error.
#[macro_export]
macro_rules! table {
    ($then:ident) => {
        $crate::full_table! { $crate::public_rows, $then }
    };
}

/// Calls `$then` with the rows, stripped of handlers and attributes.
#[doc(hidden)]
#[macro_export]
macro_rules! public_rows {
    ($then:ident $(
        #$summary:tt $kind:ident $name:ident $syntax:tt
        $(=> $module:ident::$handler:ident $(($argument:expr))?)?
        { $($field:tt)* } $(with $($attribute:ident)|+)?
    )*) => {
        $then! { $(#$summary $kind $name $syntax { $($field)* })* }
    };
}

/// Calls `$then` with `$prefix` and the rows as written. For Shoal's own crates: the grammar can
/// change in any release.
#[doc(hidden)]
#[macro_export]
macro_rules! full_table {
    ($($then:ident)::+ $(, $prefix:tt)?) => { $($then)::+! { $($prefix)?
    /// Returns the string of a key.
    fn get "GET key" {
        group: String, since: "1.0.0", cost: "O(1)", flags: "readonly fast", keys: "RO access",
    }
    /// Returns the string of a key and deletes the key.
    fn getdel "GETDEL key" {
        group: String, since: "6.2.0", cost: "O(1)", flags: "write fast", keys: "RW access delete",
    }
    /// Returns the string of a key and sets or removes its expiry.
    fn getex "GETEX key [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST]" {
        group: String, since: "6.2.0", cost: "O(1)", flags: "write fast", keys: "RW access update",
        note: "RW and UPDATE because it changes the TTL",
    }
    /// Replaces the string of a key and returns the old one.
    fn getset "GETSET key value" {
        group: String, since: "1.0.0", cost: "O(1)", flags: "write denyoom fast", keys: "RW access update",
        deprecated: Some(("6.2.0", "`SET` with the `GET` argument")),
    }
    /// Returns the strings of several keys.
    fn mget "MGET key..." {
        group: String, since: "1.0.0", cost: "O(N) where N is the number of keys", flags: "readonly fast",
        keys: "RO access", tips: &["request_policy:multi_shard"],
    }
    /// Sets several keys at once.
    fn mset "MSET (key value)..." {
        group: String, since: "1.0.1", cost: "O(N) where N is the number of keys", flags: "write denyoom",
        keys: "OW update", tips: &["request_policy:multi_shard", "response_policy:all_succeeded"],
    }
    /// Sets several keys at once if none of them exists.
    fn msetnx "MSETNX (key value)..." {
        group: String, since: "1.0.1", cost: "O(N) where N is the number of keys", flags: "write denyoom",
        keys: "OW insert",
    }
    /// Sets a key that expires after some milliseconds.
    fn psetex "PSETEX key milliseconds value" {
        group: String, since: "2.6.0", cost: "O(1)", flags: "write denyoom", keys: "OW update",
    }
    /// Sets a key to a string, whatever it held before.
    fn set "SET key value [NX | XX] [IFEQ comparison-value | IFNE comparison-value | IFDEQ comparison-digest | IFDNE comparison-digest] [GET] [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]" {
        group: String, since: "1.0.0", cost: "O(1)", flags: "write denyoom", keys: "RW access update variable_flags",
        note: "RW and ACCESS due to the optional `GET` argument",
        added: "2.6.12 condition EX PX; 6.0.0 KEEPTTL; 6.2.0 GET EXAT PXAT; 8.4.0 comparison",
        history: &[
            ("2.6.12", "Takes `EX`, `PX`, `NX` and `XX`."),
            ("6.0.0", "Takes `KEEPTTL`."),
            ("6.2.0", "Takes `GET`, `EXAT` and `PXAT`."),
            ("7.0.0", "Takes `NX` and `GET` together."),
            ("8.4.0", "Takes `IFEQ`, `IFNE`, `IFDEQ` and `IFDNE`."),
        ],
    } with QUICK
    /// Sets a key that expires after some seconds.
    fn setex "SETEX key seconds value" {
        group: String, since: "2.0.0", cost: "O(1)", flags: "write denyoom", keys: "OW update",
    }
    /// Sets a key if it does not exist.
    fn setnx "SETNX key value" {
        group: String, since: "1.0.0", cost: "O(1)", flags: "write denyoom fast", keys: "OW insert",
    }
    /// Sets several keys at once, with an expiry or a condition.
    fn msetex "MSETEX numkeys (key value)... [NX | XX] [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]" {
        group: String, since: "8.4.0", cost: "O(N) where N is the number of keys", flags: "write denyoom movablekeys",
        keys: "OW update", tips: &["request_policy:multi_shard", "response_policy:all_succeeded"],
    }
    /// Deletes a key, if its string is or is not a certain one.
    fn delex "DELEX key [IFEQ comparison-value | IFNE comparison-value | IFDEQ comparison-digest | IFDNE comparison-digest]" {
        group: String, since: "8.4.0", cost: "O(1), or O(N) for a string of N bytes whose digest is compared",
        flags: "write fast", keys: "RW delete variable_flags",
    }
    /// Deletes a key if its string is this one.
    fn delifeq "DELIFEQ key value" {
        group: String, since: "9.0.0", cost: "O(1)", flags: "write fast", keys: "RM delete",
    }
    /// Returns the digest of a string, for conditions.
    fn digest "DIGEST key" {
        group: String, since: "8.4.0", cost: "O(N) where N is the length of the string", flags: "readonly fast",
        keys: "RO access",
    }
    /// Adds to a number within bounds, and sets or removes its expiry.
    fn increx "INCREX key [NX | XX] increment=[BYINT increment | BYFLOAT increment:double] [LBOUND lowerbound] [UBOUND upperbound] [SATURATE] [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST] [ENX]" {
        group: String, since: "8.8.0", cost: "O(1)", flags: "write denyoom fast", keys: "RW access update",
    }
    /// Appends to the string of a key, creating it if needed.
    fn append "APPEND key value" {
        group: String, since: "2.0.0", cost: "O(M) where M is the length of what is appended",
        flags: "write denyoom fast", keys: "RW insert",
    }
    /// Subtracts one from an integer.
    fn decr "DECR key" {
        group: String, since: "1.0.0", cost: "O(1)", flags: "write denyoom fast", keys: "RW access update",
    }
    /// Subtracts a number from an integer.
    fn decrby "DECRBY key decrement" {
        group: String, since: "1.0.0", cost: "O(1)", flags: "write denyoom fast", keys: "RW access update",
    }
    /// Returns a part of the string of a key.
    fn getrange "GETRANGE key start end" {
        group: String, since: "2.4.0", cost: "O(N) where N is the length of the result", flags: "readonly",
        keys: "RO access",
    }
    /// Adds one to an integer.
    fn incr "INCR key" {
        group: String, since: "1.0.0", cost: "O(1)", flags: "write denyoom fast", keys: "RW access update",
    }
    /// Adds a number to an integer.
    fn incrby "INCRBY key increment" {
        group: String, since: "1.0.0", cost: "O(1)", flags: "write denyoom fast", keys: "RW access update",
    }
    /// Adds a number to a floating-point number.
    fn incrbyfloat "INCRBYFLOAT key increment:double" {
        group: String, since: "2.6.0", cost: "O(1)", flags: "write denyoom fast", keys: "RW access update",
    }
    /// Finds the longest common subsequence of two strings.
    fn lcs "LCS key1 key2 [LEN] [IDX] [MINMATCHLEN min-match-len] [WITHMATCHLEN]" {
        group: String, since: "7.0.0", cost: "O(N*M) where N and M are the lengths of the strings", flags: "readonly",
        rules: &[KeySpec::range(1, 1, 1, READ)],
    }
    /// Overwrites a part of the string of a key.
    fn setrange "SETRANGE key offset value" {
        group: String, since: "2.2.0", cost: "O(M) where M is the length of the value", flags: "write denyoom",
        keys: "RW update",
    }
    /// Returns the length of the string of a key.
    fn strlen "STRLEN key" {
        group: String, since: "2.2.0", cost: "O(1)", flags: "readonly fast", keys: "RO",
    }
    /// Returns a part of the string of a key.
    fn substr "SUBSTR key start end" {
        group: String, since: "1.0.0", cost: "O(N) where N is the length of the result", flags: "readonly",
        keys: "RO access", deprecated: Some(("2.0.0", "`GETRANGE`")),
    }
    /// Counts the bits of a string that are set.
    fn bitcount "BITCOUNT key range=[start end [BYTE | BIT]]" {
        group: Bitmap, since: "2.6.0", cost: "O(N)", flags: "readonly", keys: "RO access", added: "7.0.0 unit",
        history: &[("7.0.0", "Added the `BYTE|BIT` option.")],
    }
    /// Reads, sets and adds to integers of any width inside a string.
    fn bitfield "BITFIELD key operation=[GET get-block=(encoding offset) | write=([OVERFLOW overflow-block=(WRAP | SAT | FAIL)] write-operation=(SET set-block=(encoding offset value:integer) | INCRBY incrby-block=(encoding offset increment)))]..." {
        group: Bitmap, since: "3.2.0", cost: "O(1) for each subcommand specified", flags: "write denyoom",
        keys: "RW access update variable_flags", note: "This command allows both access and modification of the key",
    }
    /// Reads integers of any width inside a string.
    fn bitfield_ro "BITFIELD_RO key [GET get-block=(encoding offset)]..." {
        group: Bitmap, since: "6.0.0", cost: "O(1) for each subcommand specified", flags: "readonly fast",
        keys: "RO access",
    }
    /// Combines strings bit by bit and stores the result.
    fn bitop "BITOP operation=(AND | OR | XOR | NOT | DIFF | DIFF1 | ANDOR | ONE) destkey key..." {
        group: Bitmap, since: "2.6.0", cost: "O(N)", flags: "write denyoom", keys: "OW update, RO access",
    }
    /// Finds the first bit that is set, or that is clear.
    fn bitpos "BITPOS key bit range=[start end-unit-block=[end [BYTE | BIT]]]" {
        group: Bitmap, since: "2.8.7", cost: "O(N)", flags: "readonly", keys: "RO access", added: "7.0.0 unit",
        history: &[("7.0.0", "Added the `BYTE|BIT` option.")],
    }
    /// Returns a bit of a string.
    fn getbit "GETBIT key offset" {
        group: Bitmap, since: "2.2.0", cost: "O(1)", flags: "readonly fast", keys: "RO access",
    }
    /// Sets or clears a bit of a string, creating the key if needed.
    fn setbit "SETBIT key offset value:integer" {
        group: Bitmap, since: "2.2.0", cost: "O(1)", flags: "write denyoom", keys: "RW access update",
    }
    /// Adds elements to a HyperLogLog, creating the key if needed.
    fn pfadd "PFADD key [element...]" {
        group: HyperLogLog, since: "2.8.9", cost: "O(1) to add every element.", flags: "write denyoom fast",
        keys: "RW insert",
    }
    /// Estimates how many different elements one or several HyperLogLogs saw.
    fn pfcount "PFCOUNT key..." {
        group: HyperLogLog, since: "2.8.9",
        cost: "O(1) for a single key, whose estimate is kept; O(N) with a large constant for N keys.",
        flags: "readonly may_replicate", keys: "RW access",
        note: "RW because it may change the internal representation of the key, and propagate to replicas",
    }
    /// Shows what a HyperLogLog looks like inside.
    fn pfdebug "PFDEBUG subcommand key" {
        group: HyperLogLog, since: "2.8.9", cost: "N/A", flags: "write denyoom admin", keys: "RW access",
        internal: true,
    }
    /// Merges HyperLogLogs into one.
    fn pfmerge "PFMERGE destkey [sourcekey...]" {
        group: HyperLogLog, since: "2.8.9", cost: "O(N) to merge N HyperLogLogs, but with high constant times.",
        flags: "write denyoom", keys: "RW access insert, RO access",
    }
    /// Tests the HyperLogLog implementation.
    fn pfselftest "PFSELFTEST" {
        group: HyperLogLog, since: "2.8.9", cost: "N/A", flags: "admin", internal: true,
    }
    /// Deletes fields of a hash, and the hash with its last field.
    fn hdel "HDEL key field..." {
        group: Hash, since: "2.0.0", cost: "O(N) where N is the number of fields", flags: "write fast",
        keys: "RW delete", history: &[("2.4.0", "Takes several fields.")],
    }
    /// Tells whether a hash has a field.
    fn hexists "HEXISTS key field" {
        group: Hash, since: "2.0.0", cost: "O(1)", flags: "readonly fast", keys: "RO",
    }
    /// Returns the value of a field.
    fn hget "HGET key field" {
        group: Hash, since: "2.0.0", cost: "O(1)", flags: "readonly fast", keys: "RO access",
    }
    /// Returns all fields and values of a hash.
    fn hgetall "HGETALL key" {
        group: Hash, since: "2.0.0", cost: "O(N) where N is the size of the hash", flags: "readonly", keys: "RO access",
        tips: &["nondeterministic_output_order"],
    }
    /// Sets the time to live of fields, in seconds.
    fn hexpire "HEXPIRE key seconds condition=[NX | XX | GT | LT] fields=(FIELDS numfields field...)" {
        group: Hash, since: "7.4.0", cost: "O(N) where N is the number of fields given", flags: "write fast",
        keys: "RW update",
    }
    /// Sets the Unix time at which fields are over, in seconds.
    fn hexpireat "HEXPIREAT key unix-time-seconds condition=[NX | XX | GT | LT] fields=(FIELDS numfields field...)" {
        group: Hash, since: "7.4.0", cost: "O(N) where N is the number of fields given", flags: "write fast",
        keys: "RW update",
    }
    /// Returns the Unix time at which fields are over, in seconds.
    fn hexpiretime "HEXPIRETIME key fields=(FIELDS numfields field...)" {
        group: Hash, since: "7.4.0", cost: "O(N) where N is the number of fields given", flags: "readonly fast",
        keys: "RO access",
    }
    /// Returns the values of fields and deletes the fields.
    fn hgetdel "HGETDEL key fields=(FIELDS numfields field...)" {
        group: Hash, since: "8.0.0", cost: "O(N) where N is the number of fields given", flags: "write fast",
        keys: "RW access delete",
    }
    /// Returns the values of fields and sets or removes their time to live.
    fn hgetex "HGETEX key [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST] fields=(FIELDS numfields field...)" {
        group: Hash, since: "8.0.0", cost: "O(N) where N is the number of fields given", flags: "write fast",
        keys: "RW access update",
    }
    /// Adds a number to the integer in a field.
    fn hincrby "HINCRBY key field increment" {
        group: Hash, since: "2.0.0", cost: "O(1)", flags: "write denyoom fast", keys: "RW access update",
    }
    /// Adds a number to the floating-point number in a field.
    fn hincrbyfloat "HINCRBYFLOAT key field increment:double" {
        group: Hash, since: "2.6.0", cost: "O(1)", flags: "write denyoom fast", keys: "RW access update",
    }
    /// Returns the fields of a hash.
    fn hkeys "HKEYS key" {
        group: Hash, since: "2.0.0", cost: "O(N) where N is the size of the hash", flags: "readonly", keys: "RO access",
        tips: &["nondeterministic_output_order"],
    }
    /// Returns how many fields a hash has.
    fn hlen "HLEN key" {
        group: Hash, since: "2.0.0", cost: "O(1)", flags: "readonly fast", keys: "RO",
    }
    /// Returns the values of several fields.
    fn hmget "HMGET key field..." {
        group: Hash, since: "2.0.0", cost: "O(N) where N is the number of fields", flags: "readonly fast",
        keys: "RO access",
    }
    /// Sets several fields.
    fn hmset "HMSET key (field value)..." {
        group: Hash, since: "2.0.0", cost: "O(N) where N is the number of fields", flags: "write denyoom fast",
        keys: "RW update", deprecated: Some(("4.0.0", "`HSET` with several fields")),
    }
    /// Removes the time to live of fields.
    fn hpersist "HPERSIST key fields=(FIELDS numfields field...)" {
        group: Hash, since: "7.4.0", cost: "O(N) where N is the number of fields given", flags: "write fast",
        keys: "RW update",
    }
    /// Sets the time to live of fields, in milliseconds.
    fn hpexpire "HPEXPIRE key milliseconds condition=[NX | XX | GT | LT] fields=(FIELDS numfields field...)" {
        group: Hash, since: "7.4.0", cost: "O(N) where N is the number of fields given", flags: "write fast",
        keys: "RW update",
    }
    /// Sets the Unix time at which fields are over, in milliseconds.
    fn hpexpireat "HPEXPIREAT key unix-time-milliseconds condition=[NX | XX | GT | LT] fields=(FIELDS numfields field...)" {
        group: Hash, since: "7.4.0", cost: "O(N) where N is the number of fields given", flags: "write fast",
        keys: "RW update",
    }
    /// Returns the Unix time at which fields are over, in milliseconds.
    fn hpexpiretime "HPEXPIRETIME key fields=(FIELDS numfields field...)" {
        group: Hash, since: "7.4.0", cost: "O(N) where N is the number of fields given", flags: "readonly fast",
        keys: "RO access",
    }
    /// Returns the time to live of fields, in milliseconds.
    fn hpttl "HPTTL key fields=(FIELDS numfields field...)" {
        group: Hash, since: "7.4.0", cost: "O(N) where N is the number of fields given", flags: "readonly fast",
        keys: "RO access",
    }
    /// Returns random fields of a hash.
    fn hrandfield "HRANDFIELD key options=[count [WITHVALUES]]" {
        group: Hash, since: "6.2.0", cost: "O(N) where N is the number of fields returned", flags: "readonly",
        keys: "RO access", tips: &["nondeterministic_output"],
    }
    /// Iterates over the fields of a hash in steps.
    fn hscan "HSCAN key cursor [MATCH pattern] [COUNT count] [NOVALUES]" {
        group: Hash, since: "2.8.0", cost: "O(1) per call, O(N) for all N fields", flags: "readonly", keys: "RO access",
        tips: &["nondeterministic_output"],
    }
    /// Sets fields of a hash, creating it if needed.
    fn hset "HSET key (field value)..." {
        group: Hash, since: "2.0.0", cost: "O(N) where N is the number of fields", flags: "write denyoom fast",
        keys: "RW update", history: &[("4.0.0", "Takes several fields and values.")],
    }
    /// Sets fields and their time to live.
    fn hsetex "HSETEX key key-condition=[NX | XX] condition=[FNX | FXX] [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL] fields=(FIELDS numfields data=(field value)...)" {
        group: Hash, since: "8.0.0", cost: "O(N) where N is the number of fields given", flags: "write denyoom fast",
        keys: "RW insert",
    }
    /// Sets a field if it does not exist.
    fn hsetnx "HSETNX key field value" {
        group: Hash, since: "2.0.0", cost: "O(1)", flags: "write denyoom fast", keys: "RW insert",
    }
    /// Returns the length of the value of a field.
    fn hstrlen "HSTRLEN key field" {
        group: Hash, since: "3.2.0", cost: "O(1)", flags: "readonly fast", keys: "RO",
    }
    /// Returns the time to live of fields, in seconds.
    fn httl "HTTL key fields=(FIELDS numfields field...)" {
        group: Hash, since: "7.4.0", cost: "O(N) where N is the number of fields given", flags: "readonly fast",
        keys: "RO access",
    }
    /// Returns the values of a hash.
    fn hvals "HVALS key" {
        group: Hash, since: "2.0.0", cost: "O(N) where N is the size of the hash", flags: "readonly", keys: "RO access",
        tips: &["nondeterministic_output_order"],
    }
    /// Adds members to a set, creating it if needed.
    fn sadd "SADD key member..." {
        group: Set, since: "1.0.0", cost: "O(N) where N is the number of members", flags: "write denyoom fast",
        keys: "RW insert", history: &[("2.4.0", "Takes several members.")],
    }
    /// Returns how many members a set has.
    fn scard "SCARD key" {
        group: Set, since: "1.0.0", cost: "O(1)", flags: "readonly fast", keys: "RO",
    }
    /// Returns the members of the first set that are in none of the others.
    fn sdiff "SDIFF key..." {
        group: Set, since: "1.0.0", cost: "O(N) where N is the number of members of all sets", flags: "readonly",
        keys: "RO access", tips: &["nondeterministic_output_order"],
    }
    /// Stores the members of the first set that are in none of the others.
    fn sdiffstore "SDIFFSTORE destination key..." {
        group: Set, since: "1.0.0", cost: "O(N) where N is the number of members of all sets", flags: "write denyoom",
        keys: "OW update, RO access",
    }
    /// Returns the members that are in all sets.
    fn sinter "SINTER key..." {
        group: Set, since: "1.0.0", cost: "O(N*M) where N is the size of the smallest set and M the number of sets",
        flags: "readonly", keys: "RO access", tips: &["nondeterministic_output_order"],
    }
    /// Counts the members that are in all sets.
    fn sintercard "SINTERCARD numkeys key... [LIMIT limit]" {
        group: Set, since: "7.0.0", cost: "O(N*M) where N is the size of the smallest set and M the number of sets",
        flags: "readonly movablekeys", keys: "RO access",
    }
    /// Stores the members that are in all sets.
    fn sinterstore "SINTERSTORE destination key..." {
        group: Set, since: "1.0.0", cost: "O(N*M) where N is the size of the smallest set and M the number of sets",
        flags: "write denyoom", keys: "RW update, RO access",
    }
    /// Tells whether a set has a member.
    fn sismember "SISMEMBER key member" {
        group: Set, since: "1.0.0", cost: "O(1)", flags: "readonly fast", keys: "RO",
    }
    /// Returns all members of a set.
    fn smembers "SMEMBERS key" {
        group: Set, since: "1.0.0", cost: "O(N) where N is the size of the set", flags: "readonly", keys: "RO access",
        tips: &["nondeterministic_output_order"],
    }
    /// Tells of several members whether a set has them.
    fn smismember "SMISMEMBER key member..." {
        group: Set, since: "6.2.0", cost: "O(N) where N is the number of members asked for", flags: "readonly fast",
        keys: "RO access",
    }
    /// Moves a member from one set to another.
    fn smove "SMOVE source destination member" {
        group: Set, since: "1.0.0", cost: "O(1)", flags: "write fast", keys: "RW access delete, RW insert",
    }
    /// Removes random members from a set and returns them.
    fn spop "SPOP key [count]" {
        group: Set, since: "1.0.0", cost: "O(N) where N is the number of members returned", flags: "write fast",
        keys: "RW access delete", added: "3.2.0 count", tips: &["nondeterministic_output"],
        history: &[("3.2.0", "Takes a count.")],
    }
    /// Returns random members of a set.
    fn srandmember "SRANDMEMBER key [count]" {
        group: Set, since: "1.0.0", cost: "O(N) where N is the number of members returned", flags: "readonly",
        keys: "RO access", added: "2.6.0 count", tips: &["nondeterministic_output"],
        history: &[("2.6.0", "Takes a count.")],
    }
    /// Removes members from a set, and the set with its last member.
    fn srem "SREM key member..." {
        group: Set, since: "1.0.0", cost: "O(N) where N is the number of members", flags: "write fast",
        keys: "RW delete", history: &[("2.4.0", "Takes several members.")],
    }
    /// Iterates over the members of a set in steps.
    fn sscan "SSCAN key cursor [MATCH pattern] [COUNT count]" {
        group: Set, since: "2.8.0", cost: "O(1) per call, O(N) for all N members", flags: "readonly", keys: "RO access",
        tips: &["nondeterministic_output"],
    }
    /// Returns the members of all sets.
    fn sunion "SUNION key..." {
        group: Set, since: "1.0.0", cost: "O(N) where N is the number of members of all sets", flags: "readonly",
        keys: "RO access", tips: &["nondeterministic_output_order"],
    }
    /// Stores the members of all sets.
    fn sunionstore "SUNIONSTORE destination key..." {
        group: Set, since: "1.0.0", cost: "O(N) where N is the number of members of all sets", flags: "write denyoom",
        keys: "OW update, RO access",
    }
    /// Pops members of the first sorted set that exists, or waits for one.
    fn bzmpop "BZMPOP timeout numkeys key... where=(MIN | MAX) [COUNT count]" {
        group: SortedSet, since: "7.0.0", cost: "O(K)+O(M*log(N)) for K keys, N members, and M of them popped",
        flags: "write blocking movablekeys", keys: "RW access delete",
    }
    /// Pops the highest member of the first sorted set that exists, or waits for one.
    fn bzpopmax "BZPOPMAX key... timeout" {
        group: SortedSet, since: "5.0.0", cost: "O(log(N)) where N is the number of members",
        flags: "write blocking fast", keys: "RW access delete",
        history: &[("6.0.0", "The timeout is a number, no longer an integer.")],
    }
    /// Pops the lowest member of the first sorted set that exists, or waits for one.
    fn bzpopmin "BZPOPMIN key... timeout" {
        group: SortedSet, since: "5.0.0", cost: "O(log(N)) where N is the number of members",
        flags: "write blocking fast", keys: "RW access delete",
        history: &[("6.0.0", "The timeout is a number, no longer an integer.")],
    }
    /// Adds members to a sorted set or changes their scores, creating it if needed.
    fn zadd "ZADD key [NX | XX] [GT | LT] [CH] [INCR] data=(score member)..." {
        group: SortedSet, since: "1.2.0", cost: "O(log(N)) for each member, where N is the number of members",
        flags: "write denyoom fast", keys: "RW update", added: "3.0.2 condition CH INCR; 6.2.0 comparison",
        history: &[
            ("2.4.0", "Takes several members."),
            ("3.0.2", "Added `XX`, `NX`, `CH` and `INCR`."),
            ("6.2.0", "Added `GT` and `LT`."),
        ],
    }
    /// Returns how many members a sorted set has.
    fn zcard "ZCARD key" {
        group: SortedSet, since: "1.2.0", cost: "O(1)", flags: "readonly fast", keys: "RO",
    }
    /// Adds a number to the score of a member.
    fn zincrby "ZINCRBY key increment member" {
        group: SortedSet, since: "1.2.0", cost: "O(log(N)) where N is the number of members",
        flags: "write denyoom fast", keys: "RW access update",
    }
    /// Pops members of the first of several sorted sets that exists.
    fn zmpop "ZMPOP numkeys key... where=(MIN | MAX) [COUNT count]" {
        group: SortedSet, since: "7.0.0", cost: "O(K)+O(M*log(N)) for K keys, N members, and M of them popped",
        flags: "write movablekeys", keys: "RW access delete",
    }
    /// Returns the scores of several members.
    fn zmscore "ZMSCORE key member..." {
        group: SortedSet, since: "6.2.0", cost: "O(N) where N is the number of members asked for",
        flags: "readonly fast", keys: "RO access",
    }
    /// Removes and returns the members with the highest scores.
    fn zpopmax "ZPOPMAX key [count]" {
        group: SortedSet, since: "5.0.0", cost: "O(M*log(N)) for N members, and M of them popped", flags: "write fast",
        keys: "RW access delete",
    }
    /// Removes and returns the members with the lowest scores.
    fn zpopmin "ZPOPMIN key [count]" {
        group: SortedSet, since: "5.0.0", cost: "O(M*log(N)) for N members, and M of them popped", flags: "write fast",
        keys: "RW access delete",
    }
    /// Returns random members of a sorted set.
    fn zrandmember "ZRANDMEMBER key options=[count [WITHSCORES]]" {
        group: SortedSet, since: "6.2.0", cost: "O(N) where N is the number of members returned", flags: "readonly",
        keys: "RO access", tips: &["nondeterministic_output"],
    }
    /// Returns the rank of a member, counted from the lowest score.
    fn zrank "ZRANK key member [WITHSCORE]" {
        group: SortedSet, since: "2.0.0", cost: "O(log(N)) where N is the number of members", flags: "readonly fast",
        keys: "RO access", history: &[("7.2.0", "Added `WITHSCORE`.")],
    }
    /// Removes members of a sorted set, and the sorted set with its last member.
    fn zrem "ZREM key member..." {
        group: SortedSet, since: "1.2.0", cost: "O(M*log(N)) for N members, and M of them removed", flags: "write fast",
        keys: "RW delete", history: &[("2.4.0", "Takes several members.")],
    }
    /// Returns the rank of a member, counted from the highest score.
    fn zrevrank "ZREVRANK key member [WITHSCORE]" {
        group: SortedSet, since: "2.0.0", cost: "O(log(N)) where N is the number of members", flags: "readonly fast",
        keys: "RO access", history: &[("7.2.0", "Added `WITHSCORE`.")],
    }
    /// Iterates over the members of a sorted set in steps.
    fn zscan "ZSCAN key cursor [MATCH pattern] [COUNT count] [NOSCORES]" {
        group: SortedSet, since: "2.8.0", cost: "O(1) per call, O(N) for all N members", flags: "readonly",
        keys: "RO access", tips: &["nondeterministic_output"],
    }
    /// Returns the score of a member.
    fn zscore "ZSCORE key member" {
        group: SortedSet, since: "1.2.0", cost: "O(1)", flags: "readonly fast", keys: "RO access",
    }
    /// Counts the members with scores in a range.
    fn zcount "ZCOUNT key min:double max:double" {
        group: SortedSet, since: "2.0.0", cost: "O(log(N)) where N is the number of members", flags: "readonly fast",
        keys: "RO access",
    }
    /// Counts the members in a range of texts, all scores being the same.
    fn zlexcount "ZLEXCOUNT key min max" {
        group: SortedSet, since: "2.8.9", cost: "O(log(N)) where N is the number of members", flags: "readonly fast",
        keys: "RO access",
    }
    /// Returns the members in a range of ranks, scores or texts.
    fn zrange "ZRANGE key start:string stop:string [BYSCORE | BYLEX] [REV] [LIMIT (offset count)] [WITHSCORES]" {
        group: SortedSet, since: "1.2.0",
        cost: "O(log(N)+M) where N is the number of members, M that of those in the range", flags: "readonly",
        keys: "RO access", added: "6.2.0 sortby REV LIMIT",
        history: &[("6.2.0", "Added `REV`, `BYSCORE`, `BYLEX` and `LIMIT`.")],
    }
    /// Returns the members in a range of texts, all scores being the same.
    fn zrangebylex "ZRANGEBYLEX key min max [LIMIT (offset count)]" {
        group: SortedSet, since: "2.8.9",
        cost: "O(log(N)+M) where N is the number of members, M that of those in the range", flags: "readonly",
        keys: "RO access", deprecated: Some(("6.2.0", "`ZRANGE` with the `BYLEX` argument")),
    }
    /// Returns the members with scores in a range.
    fn zrangebyscore "ZRANGEBYSCORE key min:double max:double [WITHSCORES] [LIMIT (offset count)]" {
        group: SortedSet, since: "1.0.5",
        cost: "O(log(N)+M) where N is the number of members, M that of those in the range", flags: "readonly",
        keys: "RO access", added: "2.0.0 WITHSCORES", history: &[("2.0.0", "Added `WITHSCORES`.")],
        deprecated: Some(("6.2.0", "`ZRANGE` with the `BYSCORE` argument")),
    }
    /// Stores the members in a range of ranks, scores or texts.
    fn zrangestore "ZRANGESTORE dst src min max [BYSCORE | BYLEX] [REV] [LIMIT (offset count)]" {
        group: SortedSet, since: "6.2.0",
        cost: "O(log(N)+M) where N is the number of members, M that of those in the range", flags: "write denyoom",
        keys: "OW update, RO access",
    }
    /// Removes the members in a range of texts, all scores being the same.
    fn zremrangebylex "ZREMRANGEBYLEX key min max" {
        group: SortedSet, since: "2.8.9",
        cost: "O(log(N)+M) where N is the number of members, M that of those in the range", flags: "write",
        keys: "RW delete",
    }
    /// Removes the members in a range of ranks.
    fn zremrangebyrank "ZREMRANGEBYRANK key start stop" {
        group: SortedSet, since: "2.0.0",
        cost: "O(log(N)+M) where N is the number of members, M that of those in the range", flags: "write",
        keys: "RW delete",
    }
    /// Removes the members with scores in a range.
    fn zremrangebyscore "ZREMRANGEBYSCORE key min:double max:double" {
        group: SortedSet, since: "1.2.0",
        cost: "O(log(N)+M) where N is the number of members, M that of those in the range", flags: "write",
        keys: "RW delete",
    }
    /// Returns the members in a range of ranks, the highest score first.
    fn zrevrange "ZREVRANGE key start stop [WITHSCORES]" {
        group: SortedSet, since: "1.2.0",
        cost: "O(log(N)+M) where N is the number of members, M that of those in the range", flags: "readonly",
        keys: "RO access", deprecated: Some(("6.2.0", "`ZRANGE` with the `REV` argument")),
    }
    /// Returns the members in a range of texts from the last to the first.
    fn zrevrangebylex "ZREVRANGEBYLEX key max min [LIMIT (offset count)]" {
        group: SortedSet, since: "2.8.9",
        cost: "O(log(N)+M) where N is the number of members, M that of those in the range", flags: "readonly",
        keys: "RO access", deprecated: Some(("6.2.0", "`ZRANGE` with the `REV` and `BYLEX` arguments")),
    }
    /// Returns the members with scores in a range, the highest first.
    fn zrevrangebyscore "ZREVRANGEBYSCORE key max:double min:double [WITHSCORES] [LIMIT (offset count)]" {
        group: SortedSet, since: "2.2.0",
        cost: "O(log(N)+M) where N is the number of members, M that of those in the range", flags: "readonly",
        keys: "RO access", history: &[("2.1.6", "Limits may be exclusive.")],
        deprecated: Some(("6.2.0", "`ZRANGE` with the `REV` and `BYSCORE` arguments")),
    }
    /// Returns the members of the first sorted set that are in none of the others.
    fn zdiff "ZDIFF numkeys key... [WITHSCORES]" {
        group: SortedSet, since: "6.2.0",
        cost: "O(N)+O(M*log(M)) for N members of all sets, and M members in the result", flags: "readonly movablekeys",
        keys: "RO access",
    }
    /// Stores the members of the first sorted set that are in none of the others.
    fn zdiffstore "ZDIFFSTORE destination numkeys key..." {
        group: SortedSet, since: "6.2.0",
        cost: "O(N)+O(M*log(M)) for N members of all sets, and M members in the result",
        flags: "write denyoom movablekeys", keys: "OW update, RO access",
    }
    /// Returns the members in all of several sorted sets.
    fn zinter "ZINTER numkeys key... [WEIGHTS weight...] [AGGREGATE (SUM | MIN | MAX)] [WITHSCORES]" {
        group: SortedSet, since: "6.2.0",
        cost: "O(N*K)+O(M*log(M)) for N members of the smallest of K sets, and M in the result",
        flags: "readonly movablekeys", keys: "RO access",
    }
    /// Counts the members in all of several sorted sets.
    fn zintercard "ZINTERCARD numkeys key... [LIMIT limit]" {
        group: SortedSet, since: "7.0.0", cost: "O(N*K) for N members of the smallest of K sets",
        flags: "readonly movablekeys", keys: "RO access",
    }
    /// Stores the members in all of several sorted sets.
    fn zinterstore "ZINTERSTORE destination numkeys key... [WEIGHTS weight...] [AGGREGATE (SUM | MIN | MAX)]" {
        group: SortedSet, since: "2.0.0",
        cost: "O(N*K)+O(M*log(M)) for N members of the smallest of K sets, and M in the result",
        flags: "write denyoom movablekeys", keys: "OW update, RO access",
    }
    /// Returns the members in any of several sorted sets.
    fn zunion "ZUNION numkeys key... [WEIGHTS weight...] [AGGREGATE (SUM | MIN | MAX)] [WITHSCORES]" {
        group: SortedSet, since: "6.2.0",
        cost: "O(N)+O(M*log(M)) for N members of all sets, and M members in the result", flags: "readonly movablekeys",
        keys: "RO access",
    }
    /// Stores the members in any of several sorted sets.
    fn zunionstore "ZUNIONSTORE destination numkeys key... [WEIGHTS weight...] [AGGREGATE (SUM | MIN | MAX)]" {
        group: SortedSet, since: "2.0.0",
        cost: "O(N)+O(M*log(M)) for N members of all sets, and M members in the result",
        flags: "write denyoom movablekeys", keys: "OW update, RO access",
    }
    /// Adds positions to a geospatial index, creating it if needed.
    fn geoadd "GEOADD key [NX | XX] [CH] data=(longitude latitude member)..." {
        group: Geo, since: "3.2.0", cost: "O(log(N)) for each member, where N is the number of members",
        flags: "write denyoom", keys: "RW update", added: "6.2.0 condition CH",
        history: &[("6.2.0", "Added `CH`, `NX` and `XX`.")],
    }
    /// Returns the distance between two members.
    fn geodist "GEODIST key member1 member2 [M | KM | FT | MI]" {
        group: Geo, since: "3.2.0", cost: "O(1)", flags: "readonly", keys: "RO access",
    }
    /// Returns the standard geohashes of members.
    fn geohash "GEOHASH key [member...]" {
        group: Geo, since: "3.2.0", cost: "O(1) for each member", flags: "readonly", keys: "RO access",
    }
    /// Returns the positions of members.
    fn geopos "GEOPOS key [member...]" {
        group: Geo, since: "3.2.0", cost: "O(1) for each member", flags: "readonly", keys: "RO access",
    }
    /// Returns or stores the members around a position.
    fn georadius "GEORADIUS key longitude latitude radius (M | KM | FT | MI) [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC | DESC] store=[STORE storekey=key | STOREDIST storedistkey=key]" {
        group: Geo, since: "3.2.0", cost: "O(N+log(M)) for M members, N of them in the cells that cover the area",
        flags: "write denyoom movablekeys",
        rules: &[KeySpec::one(1, READ), KeySpec::behind("STORE", 6, OVERWRITTEN), KeySpec::behind("STOREDIST", 6, OVERWRITTEN)],
        added: "6.2.0 ANY", history: &[("6.2.0", "Added `ANY` to `COUNT`."), ("7.0.0", "Units may be in capitals.")],
        deprecated: Some(("6.2.0", "`GEOSEARCH` and `GEOSEARCHSTORE` with the `BYRADIUS` argument")),
    }
    /// Returns the members around a position.
    fn georadius_ro "GEORADIUS_RO key longitude latitude radius (M | KM | FT | MI) [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC | DESC]" {
        group: Geo, since: "3.2.10", cost: "O(N+log(M)) for M members, N of them in the cells that cover the area",
        flags: "readonly", keys: "RO access", added: "6.2.0 ANY", history: &[("6.2.0", "Added `ANY` to `COUNT`.")],
        deprecated: Some(("6.2.0", "`GEOSEARCH` with the `BYRADIUS` argument")),
    }
    /// Returns or stores the members around a member.
    fn georadiusbymember "GEORADIUSBYMEMBER key member radius (M | KM | FT | MI) [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC | DESC] store=[STORE storekey=key | STOREDIST storedistkey=key]" {
        group: Geo, since: "3.2.0", cost: "O(N+log(M)) for M members, N of them in the cells that cover the area",
        flags: "write denyoom movablekeys",
        rules: &[KeySpec::one(1, READ), KeySpec::behind("STORE", 5, OVERWRITTEN), KeySpec::behind("STOREDIST", 5, OVERWRITTEN)],
        history: &[("7.0.0", "Units may be in capitals.")],
        deprecated: Some(("6.2.0", "`GEOSEARCH` and `GEOSEARCHSTORE` with the `BYRADIUS` and `FROMMEMBER` arguments")),
    }
    /// Returns the members around a member.
    fn georadiusbymember_ro "GEORADIUSBYMEMBER_RO key member radius (M | KM | FT | MI) [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC | DESC]" {
        group: Geo, since: "3.2.10", cost: "O(N+log(M)) for M members, N of them in the cells that cover the area",
        flags: "readonly", keys: "RO access",
        deprecated: Some(("6.2.0", "`GEOSEARCH` with the `BYRADIUS` and `FROMMEMBER` arguments")),
    }
    /// Returns the members in a circle or box.
    fn geosearch "GEOSEARCH key (FROMMEMBER member | FROMLONLAT (longitude latitude)) by=(circle=(BYRADIUS radius (M | KM | FT | MI)) | box=(BYBOX width height (M | KM | FT | MI))) [ASC | DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]" {
        group: Geo, since: "6.2.0", cost: "O(N+log(M)) for M members, N of them in the cells that cover the area",
        flags: "readonly", keys: "RO access", history: &[("7.0.0", "Units may be in capitals.")],
    }
    /// Stores the members in a circle or box.
    fn geosearchstore "GEOSEARCHSTORE destination source (FROMMEMBER member | FROMLONLAT (longitude latitude)) by=(circle=(BYRADIUS radius (M | KM | FT | MI)) | box=(BYBOX width height (M | KM | FT | MI))) [ASC | DESC] [COUNT count [ANY]] [STOREDIST]" {
        group: Geo, since: "6.2.0", cost: "O(N+log(M)) for M members, N of them in the cells that cover the area",
        flags: "write denyoom", keys: "OW update, RO access", history: &[("7.0.0", "Units may be in capitals.")],
    }
    /// Returns the element with an index.
    fn lindex "LINDEX key index" {
        group: List, since: "1.0.0", cost: "O(N) where N is the distance to the nearer end", flags: "readonly",
        keys: "RO access",
    }
    /// Inserts an element before or after another one.
    fn linsert "LINSERT key where=(BEFORE | AFTER) pivot element" {
        group: List, since: "2.2.0", cost: "O(N) where N is the number of elements before it", flags: "write denyoom",
        keys: "RW insert",
    }
    /// Returns how many elements a list has.
    fn llen "LLEN key" {
        group: List, since: "1.0.0", cost: "O(1)", flags: "readonly fast", keys: "RO",
    }
    /// Moves an element from one list to another, and returns it.
    fn lmove "LMOVE source destination wherefrom=(LEFT | RIGHT) whereto=(LEFT | RIGHT)" {
        group: List, since: "6.2.0", cost: "O(1)", flags: "write denyoom", keys: "RW access delete, RW insert",
    }
    /// Removes and returns elements of the first list that exists.
    fn lmpop "LMPOP numkeys key... where=(LEFT | RIGHT) [COUNT count]" {
        group: List, since: "7.0.0", cost: "O(N+M) where N is the number of keys and M that of elements",
        flags: "write movablekeys", keys: "RW access delete",
    }
    /// Removes and returns the first elements of a list.
    fn lpop "LPOP key [count]" {
        group: List, since: "1.0.0", cost: "O(N) where N is the number of elements returned", flags: "write fast",
        keys: "RW access delete", added: "6.2.0 count", history: &[("6.2.0", "Takes a `count`.")],
    }
    /// Returns the indices of elements that are equal to a text.
    fn lpos "LPOS key element [RANK rank] [COUNT num-matches] [MAXLEN len]" {
        group: List, since: "6.0.6", cost: "O(N) where N is the number of elements looked at", flags: "readonly",
        keys: "RO access",
    }
    /// Prepends elements to a list, creating it if needed.
    fn lpush "LPUSH key element..." {
        group: List, since: "1.0.0", cost: "O(N) where N is the number of elements added", flags: "write denyoom fast",
        keys: "RW insert", history: &[("2.4.0", "Takes several elements.")],
    }
    /// Prepends elements to a list that exists.
    fn lpushx "LPUSHX key element..." {
        group: List, since: "2.2.0", cost: "O(N) where N is the number of elements added", flags: "write denyoom fast",
        keys: "RW insert", history: &[("4.0.0", "Takes several elements.")],
    }
    /// Returns the elements between two indices.
    fn lrange "LRANGE key start stop" {
        group: List, since: "1.0.0", cost: "O(S+N) where S is the distance to the nearer end and N the count",
        flags: "readonly", keys: "RO access",
    }
    /// Removes elements that are equal to a text.
    fn lrem "LREM key count element" {
        group: List, since: "1.0.0", cost: "O(N+M) where N is the length and M the number of removed ones",
        flags: "write", keys: "RW delete",
    }
    /// Replaces the element with an index.
    fn lset "LSET key index element" {
        group: List, since: "1.0.0", cost: "O(N) where N is the distance to the nearer end", flags: "write denyoom",
        keys: "RW update",
    }
    /// Removes all elements that are not between two indices.
    fn ltrim "LTRIM key start stop" {
        group: List, since: "1.0.0", cost: "O(N) where N is the number of elements removed", flags: "write",
        keys: "RW delete",
    }
    /// Removes and returns the last elements of a list.
    fn rpop "RPOP key [count]" {
        group: List, since: "1.0.0", cost: "O(N) where N is the number of elements returned", flags: "write fast",
        keys: "RW access delete", added: "6.2.0 count", history: &[("6.2.0", "Takes a `count`.")],
    }
    /// Moves the last element of a list to the front of another.
    fn rpoplpush "RPOPLPUSH source destination" {
        group: List, since: "1.2.0", cost: "O(1)", flags: "write denyoom", keys: "RW access delete, RW insert",
        deprecated: Some(("6.2.0", "`LMOVE` with the `RIGHT` and `LEFT` arguments")),
    }
    /// Appends elements to a list, creating it if needed.
    fn rpush "RPUSH key element..." {
        group: List, since: "1.0.0", cost: "O(N) where N is the number of elements added", flags: "write denyoom fast",
        keys: "RW insert", history: &[("2.4.0", "Takes several elements.")],
    }
    /// Appends elements to a list that exists.
    fn rpushx "RPUSHX key element..." {
        group: List, since: "2.2.0", cost: "O(N) where N is the number of elements added", flags: "write denyoom fast",
        keys: "RW insert", history: &[("4.0.0", "Takes several elements.")],
    }
    /// Does as `LMOVE`, and waits while there is nothing to move.
    fn blmove "BLMOVE source destination wherefrom=(LEFT | RIGHT) whereto=(LEFT | RIGHT) timeout" {
        group: List, since: "6.2.0", cost: "O(1)", flags: "write denyoom blocking", keys: "RW access delete, RW insert",
    }
    /// Does as `LMPOP`, and waits while there is nothing to return.
    fn blmpop "BLMPOP timeout numkeys key... where=(LEFT | RIGHT) [COUNT count]" {
        group: List, since: "7.0.0", cost: "O(N+M) where N is the number of keys and M that of elements",
        flags: "write blocking movablekeys", keys: "RW access delete",
    }
    /// Removes and returns the first element of a list, or waits for one.
    fn blpop "BLPOP key... timeout" {
        group: List, since: "2.0.0", cost: "O(N) where N is the number of keys", flags: "write blocking",
        keys: "RW access delete", history: &[("6.0.0", "`timeout` may have a fraction.")],
    }
    /// Removes and returns the last element of a list, or waits for one.
    fn brpop "BRPOP key... timeout" {
        group: List, since: "2.0.0", cost: "O(N) where N is the number of keys", flags: "write blocking",
        keys: "RW access delete", history: &[("6.0.0", "`timeout` may have a fraction.")],
    }
    /// Does as `RPOPLPUSH`, and waits while there is nothing to move.
    fn brpoplpush "BRPOPLPUSH source destination timeout" {
        group: List, since: "2.2.0", cost: "O(1)", flags: "write denyoom blocking", keys: "RW access delete, RW insert",
        history: &[("6.0.0", "`timeout` may have a fraction.")],
        deprecated: Some(("6.2.0", "`BLMOVE` with the `RIGHT` and `LEFT` arguments")),
    }
    /// Appends an entry to a stream, which is made if there is none.
    fn xadd "XADD key [NOMKSTREAM] [KEEPREF | DELREF | ACKED] trim=[(MAXLEN | MINID) [= | ~] threshold [LIMIT count]] id-selector=(* | id) data=(field value)..." {
        group: Stream, since: "5.0.0", cost: "O(1), and O(N) for N entries that are trimmed",
        flags: "write denyoom fast", keys: "RW update",
        note: "UPDATE instead of INSERT because of the optional trimming feature",
        added: "6.2.0 NOMKSTREAM MINID LIMIT", tips: &["nondeterministic_output"],
        history: &[("6.2.0", "`NOMKSTREAM`, `MINID` and `LIMIT`."), ("7.0.0", "Ids of the form `<ms>-*`.")],
    }
    /// Deletes entries of a stream.
    fn xdel "XDEL key ID:string..." {
        group: Stream, since: "5.0.0", cost: "O(1) for each id, however long the stream is", flags: "write fast",
        keys: "RW delete",
    }
    /// Deletes entries as the consumer groups that refer to them allow.
    fn xdelex "XDELEX key [KEEPREF | DELREF | ACKED] IDS (numids id...)" {
        group: Stream, since: "8.2.0", cost: "O(1) for each entry and group", flags: "write fast", keys: "RW delete",
    }
    /// Returns the number of entries.
    fn xlen "XLEN key" {
        group: Stream, since: "5.0.0", cost: "O(1)", flags: "readonly fast", keys: "RO",
    }
    /// Returns the entries between two ids.
    fn xrange "XRANGE key start:string end:string [COUNT count]" {
        group: Stream, since: "5.0.0", cost: "O(N) where N is the number of entries returned", flags: "readonly",
        keys: "RO access", history: &[("6.2.0", "Ids that are not part of the range.")],
    }
    /// Returns the entries between two ids, the last one first.
    fn xrevrange "XREVRANGE key end:string start:string [COUNT count]" {
        group: Stream, since: "5.0.0", cost: "O(N) where N is the number of entries returned", flags: "readonly",
        keys: "RO access", history: &[("6.2.0", "Ids that are not part of the range.")],
    }
    /// Sets the last id of a stream, for replication.
    fn xsetid "XSETID key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id]" {
        group: Stream, since: "5.0.0", cost: "O(1)", flags: "write denyoom fast", keys: "RW update",
        added: "7.0.0 ENTRIESADDED MAXDELETEDID", history: &[("7.0.0", "`ENTRIESADDED` and `MAXDELETEDID`.")],
    }
    /// Deletes the oldest entries of a stream.
    fn xtrim "XTRIM key trim=((MAXLEN | MINID) [= | ~] threshold [LIMIT count]) [KEEPREF | DELREF | ACKED]" {
        group: Stream, since: "5.0.0", cost: "O(N) where N is the number of deleted entries, most of them by the dozen",
        flags: "write", keys: "RW delete", added: "6.2.0 MINID LIMIT", tips: &["nondeterministic_output"],
        history: &[("6.2.0", "`MINID` and `LIMIT`.")],
    }
    /// Acknowledges entries that were delivered to a group.
    fn xack "XACK key group ID:string..." {
        group: Stream, since: "5.0.0", cost: "O(1) for each id", flags: "write fast", keys: "RW update",
    }
    /// Acknowledges entries and deletes them.
    fn xackdel "XACKDEL key group [KEEPREF | DELREF | ACKED] IDS (numids id...)" {
        group: Stream, since: "8.2.0", cost: "O(1) for each entry and group", flags: "write fast",
        keys: "RW update delete",
    }
    /// Claims pending entries that no consumer acknowledged for some time.
    fn xautoclaim "XAUTOCLAIM key group consumer min-idle-time start:string [COUNT count] [JUSTID]" {
        group: Stream, since: "6.2.0", cost: "O(1) if COUNT is small", flags: "write fast", keys: "RW delete",
        tips: &["nondeterministic_output"],
        history: &[("7.0.0", "The reply lists the deleted entries that are pending no more.")],
    }
    /// Makes pending entries those of another consumer.
    fn xclaim "XCLAIM key group consumer min-idle-time ID:string... [IDLE ms] [TIME unix-time-milliseconds] [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID lastid]" {
        group: Stream, since: "5.0.0", cost: "O(log N) where N is the number of pending entries of the group",
        flags: "write fast", keys: "RW update", tips: &["nondeterministic_output"],
    }
    /// Changes the groups of a stream.
    container Xgroup "XGROUP" {
        group: Stream, since: "5.0.0", cost: "Depends on the subcommand",
    }
    /// Makes a group.
    fn xgroup_create "XGROUP CREATE key group (id | $) [MKSTREAM] [ENTRIESREAD entries-read]" {
        group: Stream, since: "5.0.0", cost: "O(1)", flags: "write denyoom", keys: "RW insert",
        history: &[("7.0.0", "`ENTRIESREAD`.")],
    }
    /// Makes a consumer of a group.
    fn xgroup_createconsumer "XGROUP CREATECONSUMER key group consumer" {
        group: Stream, since: "6.2.0", cost: "O(1)", flags: "write denyoom", keys: "RW insert",
    }
    /// Deletes a consumer of a group.
    fn xgroup_delconsumer "XGROUP DELCONSUMER key group consumer" {
        group: Stream, since: "5.0.0", cost: "O(1)", flags: "write", keys: "RW delete",
    }
    /// Deletes a group.
    fn xgroup_destroy "XGROUP DESTROY key group" {
        group: Stream, since: "5.0.0", cost: "O(N) where N is the number of pending entries of the group",
        flags: "write", keys: "RW delete",
    }
    /// Returns a summary of the subcommands.
    fn xgroup_help "XGROUP HELP" {
        group: Stream, since: "5.0.0", cost: "O(1)", flags: "loading stale",
    }
    /// Sets the last id that a group has delivered.
    fn xgroup_setid "XGROUP SETID key group (id | $) [ENTRIESREAD entriesread]" {
        group: Stream, since: "5.0.0", cost: "O(1)", flags: "write", keys: "RW update",
        history: &[("7.0.0", "`ENTRIESREAD`.")],
    }
    /// Describes streams.
    container Xinfo "XINFO" {
        group: Stream, since: "5.0.0", cost: "Depends on the subcommand",
    }
    /// Describes the consumers of a group.
    fn xinfo_consumers "XINFO CONSUMERS key group" {
        group: Stream, since: "5.0.0", cost: "O(1)", flags: "readonly", keys: "RO access",
        tips: &["nondeterministic_output"], history: &[("7.2.0", "`inactive`.")],
    }
    /// Describes the groups of a stream.
    fn xinfo_groups "XINFO GROUPS key" {
        group: Stream, since: "5.0.0", cost: "O(1)", flags: "readonly", keys: "RO access",
        history: &[("7.0.0", "`entries-read` and `lag`.")],
    }
    /// Returns a summary of the subcommands.
    fn xinfo_help "XINFO HELP" {
        group: Stream, since: "5.0.0", cost: "O(1)", flags: "loading stale",
    }
    /// Describes a stream.
    fn xinfo_stream "XINFO STREAM key full-block=[FULL [COUNT count]]" {
        group: Stream, since: "5.0.0", cost: "O(1)", flags: "readonly", keys: "RO access",
        history: &[
            ("6.0.0", "`FULL`."),
            ("7.0.0", "`max-deleted-entry-id`, `entries-added`, `recorded-first-entry-id`, `entries-read` and `lag`."),
            ("7.2.0", "`active-time`; `seen-time` is that of the last attempt."),
        ],
    }
    /// Returns what was delivered to a group and not acknowledged.
    fn xpending "XPENDING key group filters=[[IDLE min-idle-time:integer] start:string end:string count [consumer]]" {
        group: Stream, since: "5.0.0",
        cost: "O(N) where N is the number of entries returned; with IDLE, of entries looked at; without a range, of consumers",
        flags: "readonly", keys: "RO access", added: "6.2.0 IDLE", tips: &["nondeterministic_output"],
        history: &[("6.2.0", "`IDLE`, and ids that are not part of the range.")],
    }
    /// Returns entries of streams beyond given ids, and may wait for some.
    fn xread "XREAD [COUNT count] [BLOCK milliseconds] STREAMS (key... ID:string...)" {
        group: Stream, since: "5.0.0", flags: "readonly blocking movablekeys", rules: &[streams_after(1)],
        finder: Some(keys_of_read),
    } with OPTIONAL_BLOCKING
    /// Returns new or pending entries of streams to a consumer, and may wait.
    fn xreadgroup "XREADGROUP GROUP group-block=(group consumer) [COUNT count] [BLOCK milliseconds] [NOACK] STREAMS (key... ID:string...)" {
        group: Stream, since: "5.0.0",
        cost: "O(N) for each stream, where N is the number of entries returned; XADD pays O(N) for N clients that wait",
        flags: "write blocking movablekeys", rules: &[streams_after(4)], finder: Some(keys_of_read),
    } with OPTIONAL_BLOCKING
    /// Copies the value of a key to another key.
    fn copy "COPY source destination [DB destination-db] [REPLACE]" {
        group: Generic, since: "6.2.0", cost: "O(N) where N is the number of elements", flags: "write denyoom",
        keys: "RO access, OW update",
    } with TARGET_DATABASE_OPTION
    /// Deletes keys.
    fn del "DEL key..." {
        group: Generic, since: "1.0.0", cost: "O(N) where N is the number of keys and of the elements in them",
        flags: "write", keys: "RM delete", tips: &["request_policy:multi_shard", "response_policy:agg_sum"],
    }
    /// Counts how many of the keys exist.
    fn exists "EXISTS key..." {
        group: Generic, since: "1.0.0", cost: "O(N) where N is the number of keys", flags: "readonly fast", keys: "RO",
        tips: &["request_policy:multi_shard", "response_policy:agg_sum"], history: &[("3.0.3", "Takes several keys.")],
    }
    /// Moves a key to another database.
    fn r#move "MOVE key db" {
        group: Generic, since: "1.0.0", cost: "O(1)", flags: "write fast", keys: "RW access update",
    } with TARGET_DATABASE_ARG
    /// Looks inside values.
    container Object "OBJECT" {
        group: Generic, since: "2.2.3", cost: "That of the subcommand",
    }
    /// Returns how the value of a key is stored.
    fn object_encoding "OBJECT ENCODING key" {
        group: Generic, since: "2.2.3", cost: "O(1)", flags: "readonly", keys: "RO", tips: &["nondeterministic_output"],
    }
    /// Returns how frequently a key is used, on a logarithmic scale.
    fn object_freq "OBJECT FREQ key" {
        group: Generic, since: "4.0.0", cost: "O(1)", flags: "readonly", keys: "RO", tips: &["nondeterministic_output"],
    }
    /// Lists the subcommands.
    fn object_help "OBJECT HELP" {
        group: Generic, since: "6.2.0", cost: "O(1)", flags: "loading stale",
    }
    /// Returns for how many seconds a key has not been used.
    fn object_idletime "OBJECT IDLETIME key" {
        group: Generic, since: "2.2.3", cost: "O(1)", flags: "readonly", keys: "RO", tips: &["nondeterministic_output"],
    }
    /// Returns how often the value of a key is referred to.
    fn object_refcount "OBJECT REFCOUNT key" {
        group: Generic, since: "2.2.3", cost: "O(1)", flags: "readonly", keys: "RO", tips: &["nondeterministic_output"],
    }
    /// Renames a key, replacing what has the new name.
    fn rename "RENAME key newkey" {
        group: Generic, since: "1.0.0", cost: "O(1)", flags: "write", keys: "RW access delete, OW update",
    }
    /// Renames a key if nothing has the new name.
    fn renamenx "RENAMENX key newkey" {
        group: Generic, since: "1.0.0", cost: "O(1)", flags: "write fast", keys: "RW access delete, OW insert",
        history: &[("3.2.0", "Equal names are no error any more.")],
    }
    /// Counts the keys that exist and marks them as used.
    fn touch "TOUCH key..." {
        group: Generic, since: "3.2.1", cost: "O(N) where N is the number of keys", flags: "readonly fast", keys: "RO",
        tips: &["request_policy:multi_shard", "response_policy:agg_sum"],
    } with ALWAYS_TOUCHES
    /// Returns the type of the value of a key.
    fn r#type "TYPE key" {
        group: Generic, since: "1.0.0", cost: "O(1)", flags: "readonly fast", keys: "RO",
    }
    /// Deletes keys and frees their memory in the background.
    fn unlink "UNLINK key..." {
        group: Generic, since: "4.0.0",
        cost: "O(N) where N is the number of keys; elements are freed in the background", flags: "write fast",
        keys: "RM delete", tips: &["request_policy:multi_shard", "response_policy:agg_sum"],
    }
    /// Sorts the elements of a list, a set or a sorted set; may store them.
    fn sort "SORT key [BY by-pattern=pattern] [LIMIT (offset count)] [GET get-pattern=pattern]... [ASC | DESC] [ALPHA] [STORE destination]" {
        group: Generic, since: "1.0.0",
        cost: "O(N+M*log(M)) where N is the number of elements and M the number of those returned, O(N) if they are not sorted",
        flags: "write denyoom movablekeys", acl: "@dangerous @list @set @sortedset",
        rules: &[KeySpec::one(1, READ), SORTED_BY, SORTED_INTO],
    } with READS_UNNAMED_KEYS
    /// Sorts the elements of a list, a set or a sorted set.
    fn sort_ro "SORT_RO key [BY by-pattern=pattern] [LIMIT (offset count)] [GET get-pattern=pattern]... [ASC | DESC] [ALPHA]" {
        group: Generic, since: "7.0.0",
        cost: "O(N+M*log(M)) where N is the number of elements and M the number of those returned, O(N) if they are not sorted",
        flags: "readonly movablekeys", acl: "@dangerous @list @set @sortedset",
        rules: &[KeySpec::one(1, READ), SORTED_BY],
    } with READS_UNNAMED_KEYS
    /// Sets the time to live of a key in seconds.
    fn expire "EXPIRE key seconds [NX | XX | GT | LT]" {
        group: Generic, since: "1.0.0", cost: "O(1)", flags: "write fast", keys: "RW update", added: "7.0.0 condition",
        history: &[("7.0.0", "Takes `NX`, `XX`, `GT` and `LT`.")],
    }
    /// Sets the moment of expiry of a key in Unix seconds.
    fn expireat "EXPIREAT key unix-time-seconds [NX | XX | GT | LT]" {
        group: Generic, since: "1.2.0", cost: "O(1)", flags: "write fast", keys: "RW update", added: "7.0.0 condition",
        history: &[("7.0.0", "Takes `NX`, `XX`, `GT` and `LT`.")],
    }
    /// Returns the moment of expiry of a key in Unix seconds.
    fn expiretime "EXPIRETIME key" {
        group: Generic, since: "7.0.0", cost: "O(1)", flags: "readonly fast", keys: "RO access",
    }
    /// Removes the expiry of a key.
    fn persist "PERSIST key" {
        group: Generic, since: "2.2.0", cost: "O(1)", flags: "write fast", keys: "RW update",
    }
    /// Sets the time to live of a key in milliseconds.
    fn pexpire "PEXPIRE key milliseconds [NX | XX | GT | LT]" {
        group: Generic, since: "2.6.0", cost: "O(1)", flags: "write fast", keys: "RW update", added: "7.0.0 condition",
        history: &[("7.0.0", "Takes `NX`, `XX`, `GT` and `LT`.")],
    }
    /// Sets the moment of expiry of a key in Unix milliseconds.
    fn pexpireat "PEXPIREAT key unix-time-milliseconds [NX | XX | GT | LT]" {
        group: Generic, since: "2.6.0", cost: "O(1)", flags: "write fast", keys: "RW update", added: "7.0.0 condition",
        history: &[("7.0.0", "Takes `NX`, `XX`, `GT` and `LT`.")],
    }
    /// Returns the moment of expiry of a key in Unix milliseconds.
    fn pexpiretime "PEXPIRETIME key" {
        group: Generic, since: "7.0.0", cost: "O(1)", flags: "readonly fast", keys: "RO access",
    }
    /// Returns the time to live of a key in milliseconds.
    fn pttl "PTTL key" {
        group: Generic, since: "2.6.0", cost: "O(1)", flags: "readonly fast", keys: "RO access",
        tips: &["nondeterministic_output"], history: &[("2.8.0", "Replies -2 for a key that does not exist.")],
    }
    /// Returns the time to live of a key in seconds.
    fn ttl "TTL key" {
        group: Generic, since: "1.0.0", cost: "O(1)", flags: "readonly fast", keys: "RO access",
        tips: &["nondeterministic_output"], history: &[("2.8.0", "Replies -2 for a key that does not exist.")],
    }
    /// Counts the keys of the database.
    fn dbsize "DBSIZE" {
        group: Server, since: "1.0.0", cost: "O(1)", flags: "readonly fast", acl: "@keyspace",
        tips: &["request_policy:all_shards", "response_policy:agg_sum"],
    }
    /// Deletes all keys of all databases.
    fn flushall "FLUSHALL async=[ASYNC | SYNC]" {
        group: Server, since: "1.0.0", cost: "O(N) where N is the number of keys in all databases", flags: "write",
        acl: "@dangerous @keyspace", added: "4.0.0 ASYNC; 6.2.0 SYNC",
        tips: &["request_policy:all_shards", "response_policy:all_succeeded"],
        history: &[("4.0.0", "Takes `ASYNC`."), ("6.2.0", "Takes `SYNC`.")],
    } with ALL_DATABASES
    /// Deletes all keys of the database.
    fn flushdb "FLUSHDB async=[ASYNC | SYNC]" {
        group: Server, since: "1.0.0", cost: "O(N) where N is the number of keys in the database", flags: "write",
        acl: "@dangerous @keyspace", added: "4.0.0 ASYNC; 6.2.0 SYNC",
        tips: &["request_policy:all_shards", "response_policy:all_succeeded"],
        history: &[("4.0.0", "Takes `ASYNC`."), ("6.2.0", "Takes `SYNC`.")],
    }
    /// Returns all keys that match a pattern.
    fn keys "KEYS pattern" {
        group: Generic, since: "1.0.0", cost: "O(N) where N is the number of keys in the database", flags: "readonly",
        acl: "@dangerous @keyspace", tips: &["request_policy:all_shards", "nondeterministic_output_order"],
    }
    /// Returns a random key.
    fn randomkey "RANDOMKEY" {
        group: Generic, since: "1.0.0", cost: "O(1)", flags: "readonly",
        tips: &["request_policy:all_shards", "response_policy:special", "nondeterministic_output"],
    } with SCANS_KEYS
    /// Iterates over the keys in steps.
    fn scan "SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]" {
        group: Generic, since: "2.8.0", cost: "O(1) per call, O(N) for all N keys", flags: "readonly",
        added: "6.0.0 TYPE", tips: &["nondeterministic_output", "request_policy:special", "response_policy:special"],
        history: &[("6.0.0", "Takes `TYPE`.")],
    } with SCANS_KEYS
    /// Exchanges two databases.
    fn swapdb "SWAPDB index1 index2" {
        group: Server, since: "4.0.0", cost: "O(N) where N is the number of clients that watch keys",
        flags: "write fast", acl: "@dangerous @keyspace",
    } with DATABASE_ARGS
    /// Returns the value of a key in serialized form.
    fn dump "DUMP key" {
        group: Generic, since: "2.6.0", cost: "O(N) where N is the size of the value", flags: "readonly",
        keys: "RO access", tips: &["nondeterministic_output"],
    } with RETURNS_PAYLOAD
    /// Moves keys to another server.
    node Migrate "MIGRATE host port key-selector=(key | \"\") destination-db timeout:integer [COPY] [REPLACE] authentication=[AUTH auth=password | AUTH2 (username password)] [KEYS keys=key...]" => migrate::migrate {
        group: Generic, since: "2.6.0",
        cost: "As DUMP and DEL here and RESTORE there, and O(N) for the way between them", flags: "write movablekeys",
        acl: "@dangerous @keyspace", rules: MIGRATED, finder: Some(keys_of_migrate),
        added: "3.0.0 COPY REPLACE; 3.0.6 KEYS; 4.0.7 AUTH; 6.0.0 AUTH2", tips: &["nondeterministic_output"],
        history: &[
            ("3.0.0", "Takes `COPY` and `REPLACE`."),
            ("3.0.6", "Takes `KEYS`."),
            ("4.0.7", "Takes `AUTH`."),
            ("6.0.0", "Takes `AUTH2`."),
        ],
    } with DENY_SCRIPT | MIGRATES_KEYS | SECRET_MIGRATE_OPTIONS
    /// Creates a key from its serialized form.
    fn restore "RESTORE key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]" {
        group: Generic, since: "2.6.0", cost: "O(N) where N is the size of the value", flags: "write denyoom",
        acl: "@dangerous @keyspace", keys: "OW update", added: "3.0.0 REPLACE; 5.0.0 ABSTTL IDLETIME FREQ",
        history: &[
            ("3.0.0", "Takes `REPLACE`."),
            ("5.0.0", "Takes `ABSTTL`."),
            ("5.0.0", "Takes `IDLETIME` and `FREQ`."),
        ],
    } with TAKES_PAYLOAD
    /// Creates a key from its serialized form in a slot that is being imported.
    fn restore "RESTORE-ASKING key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]" {
        group: Server, since: "3.0.0", cost: "O(N) where N is the size of the value", flags: "write denyoom asking",
        acl: "@dangerous @keyspace", keys: "OW update", added: "3.0.0 REPLACE; 5.0.0 ABSTTL IDLETIME FREQ",
        history: &[
            ("3.0.0", "Takes `REPLACE`."),
            ("5.0.0", "Takes `ABSTTL`."),
            ("5.0.0", "Takes `IDLETIME` and `FREQ`."),
        ], internal: true,
    } with TAKES_PAYLOAD
    /// Forgets a transaction.
    node Discard "DISCARD" => transactions::discard {
        group: Transactions, since: "2.0.0", cost: "O(N), when N is the number of queued commands",
        flags: "noscript loading stale fast allow_busy",
    } with NOT_QUEUED
    /// Executes a transaction.
    node Exec "EXEC" => transactions::exec {
        group: Transactions, since: "1.2.0", cost: "Depends on commands in the transaction",
        flags: "noscript loading stale skip_slowlog",
    } with NOT_QUEUED | RUNS_TRANSACTION
    /// Begins a transaction.
    node Multi "MULTI" => transactions::multi {
        group: Transactions, since: "1.2.0", cost: "O(1)", flags: "noscript loading stale fast allow_busy",
    } with NOT_QUEUED
    /// Forgets which keys are watched.
    node Unwatch "UNWATCH" => transactions::unwatch {
        group: Transactions, since: "2.2.0", cost: "O(1)", flags: "noscript loading stale fast allow_busy",
    } with QUEUED_WHEN_OOM
    /// Lets the next transaction fail if one of the keys is touched before it.
    node Watch "WATCH key..." => transactions::watch {
        group: Transactions, since: "2.2.0", cost: "O(1) for every key.",
        flags: "noscript loading stale fast allow_busy", keys: "RO",
    } with NOT_QUEUED
    /// Authenticates the connection.
    node Auth "AUTH [username] password" => connection::auth {
        group: Connection, since: "1.0.0", cost: "O(N) where N is the number of passwords of the user",
        flags: "noscript loading stale fast no_auth allow_busy", added: "6.0.0 username",
        history: &[("6.0.0", "Takes a user name.")],
    } with SECRET_ARGS
    /// Returns its argument.
    node Echo "ECHO message" => connection::echo {
        group: Connection, since: "1.0.0", cost: "O(1)", flags: "loading stale fast",
    }
    /// Chooses the protocol version and describes the server.
    node Hello "HELLO arguments=[protover [AUTH username_password=(username password)] [SETNAME clientname]]" => connection::hello {
        group: Connection, since: "6.0.0", cost: "O(1)", flags: "noscript loading stale fast no_auth allow_busy",
        history: &[("6.2.0", "Without a version it only describes the connection.")],
    } with SECRET_HELLO_OPTIONS
    /// Answers, to show that the connection works.
    node Ping "PING [message]" => connection::ping {
        group: Connection, since: "1.0.0", cost: "O(1)", flags: "fast",
        tips: &["request_policy:all_shards", "response_policy:all_succeeded"],
    } with ALLOW_SUBSCRIBED | INTERNAL_QUERY | HEALTH_CHECK
    /// Closes the connection.
    node Quit "QUIT" => connection::quit {
        group: Connection, since: "1.0.0", cost: "O(1)", flags: "noscript loading stale fast no_auth allow_busy",
        arity: -1, deprecated: Some(("7.2.0", "closing the connection")),
    } with ALLOW_SUBSCRIBED | NOT_QUEUED
    /// Takes the connection back to how it began.
    node Reset "RESET" => connection::reset {
        group: Connection, since: "6.2.0", cost: "O(1)", flags: "noscript loading stale fast no_auth allow_busy",
    } with ALLOW_SUBSCRIBED | NOT_QUEUED
    /// Chooses the database of the connection.
    node Select "SELECT index" => connection::select {
        group: Connection, since: "1.0.0", cost: "O(1)", flags: "loading stale fast",
    } with SELECTS_DATABASE | DATABASE_ARGS
    /// Manages client connections.
    container Client "CLIENT" {
        group: Connection, since: "2.4.0", cost: "That of the subcommand",
    } with KEEPS_CACHING
    /// Says whether the keys of the next command are tracked.
    client Caching "CLIENT CACHING mode=(YES | NO)" => tracking::caching {
        group: Connection, since: "6.0.0", cost: "O(1)", flags: "noscript loading stale",
    }
    /// Says what the client can do, such as following a replica to its primary.
    client Capa "CLIENT CAPA capability..." => client::capa {
        group: Connection, since: "8.0.0", cost: "O(1)", flags: "noscript loading stale allow_busy",
    }
    /// Returns the name of the connection.
    client Getname "CLIENT GETNAME" => client::getname {
        group: Connection, since: "2.6.9", cost: "O(1)", flags: "noscript loading stale",
    }
    /// Returns the client that tracking messages go to.
    client Getredir "CLIENT GETREDIR" => tracking::getredir {
        group: Connection, since: "6.0.0", cost: "O(1)", flags: "noscript loading stale",
    }
    /// Lists the subcommands.
    client Help "CLIENT HELP" => help::show(help::CLIENT) {
        group: Connection, since: "5.0.0", cost: "O(1)", flags: "loading stale",
    }
    /// Returns the id of the connection.
    client Id "CLIENT ID" => client::id {
        group: Connection, since: "5.0.0", cost: "O(1)", flags: "noscript loading stale",
    }
    /// Describes the connection.
    client Info "CLIENT INFO" => client::info {
        group: Connection, since: "6.2.0", cost: "O(1)", flags: "noscript loading stale",
        tips: &["nondeterministic_output"],
    }
    /// Closes connections.
    client Kill "CLIENT KILL filter=(ip:port | new-format=([ID client-id] | [TYPE normal_master_slave_pubsub=(NORMAL | MASTER | SLAVE | REPLICA | PUBSUB)] | [USER username] | [ADDR ip:port] | [LADDR ip:port] | [SKIPME yes/no] | [MAXAGE maxage:integer] | [NAME client-name] | [IDLE idle:integer] | [FLAGS flags] | [LIB-NAME libname] | [LIB-VER libver] | [DB db] | [CAPA capa] | [IP ip] | [NOT-ID (client-id...)] | [NOT-TYPE client-type] | [NOT-ADDR ip:port] | [NOT-LADDR ip:port] | [NOT-USER username] | [NOT-FLAGS flags] | [NOT-NAME client-name] | [NOT-LIB-NAME libname] | [NOT-LIB-VER libver] | [NOT-DB db] | [NOT-CAPA capa] | [NOT-IP ip])...)" => client_control::kill {
        group: Connection, since: "2.4.0", cost: "O(N) where N is the number of connections",
        flags: "admin noscript loading stale", arity: -3,
        added: "2.8.12 ID TYPE; 3.2.0 MASTER; 5.0.0 REPLICA; 6.2.0 LADDR; 7.4.0 MAXAGE", dropped: "2.8.12 ip:port",
        history: &[
            ("2.8.12", "Takes filters."),
            ("2.8.12", "Takes `ID`."),
            ("3.2.0", "Takes `TYPE master`."),
            ("5.0.0", "Takes `TYPE replica`; `slave` still works."),
            ("6.2.0", "Takes `LADDR`."),
            ("7.4.0", "Takes `MAXAGE`."),
            ("9.0.0", "Takes several ids, and the filters of `CLIENT LIST`; as Valkey."),
        ],
    }
    /// Lists the connections.
    client List "CLIENT LIST [TYPE normal_master_replica_pubsub=(NORMAL | MASTER | REPLICA | PUBSUB)] [ID (client-id...)] [USER username] [ADDR ip:port] [LADDR ip:port] [SKIPME yes/no] [MAXAGE maxage:integer] [NAME client-name] [IDLE idle:integer] [FLAGS flags] [LIB-NAME libname] [LIB-VER libver] [DB db] [CAPA capa] [IP ip] [NOT-ID (client-id...)] [NOT-TYPE client-type] [NOT-ADDR ip:port] [NOT-LADDR ip:port] [NOT-USER username] [NOT-FLAGS flags] [NOT-NAME client-name] [NOT-LIB-NAME libname] [NOT-LIB-VER libver] [NOT-DB db] [NOT-CAPA capa] [NOT-IP ip]" => client::list {
        group: Connection, since: "2.4.0", cost: "O(N) where N is the number of connections",
        flags: "admin noscript loading stale", added: "5.0.0 TYPE; 6.2.0 ID", tips: &["nondeterministic_output"],
        history: &[
            ("2.8.12", "Tells the `id`."),
            ("5.0.0", "Takes `TYPE`."),
            ("6.0.0", "Tells the `user`."),
            ("6.2.0", "Tells `argv-mem`, `tot-mem`, `laddr` and `redir`, and takes `ID`."),
            ("7.0.0", "Tells `resp`, `multi-mem`, `rbs` and `rbp`."),
            ("7.0.3", "Tells `ssub`."),
            ("7.4.0", "Tells `watch`."),
            ("8.0.0", "Tells `tot-net-in`, `tot-net-out` and `tot-cmds`."),
            ("9.0.0", "Takes all filters of `CLIENT KILL`, and `NOT-` in front of most; as Valkey."),
        ],
    }
    /// Exempts the connection from eviction.
    client NoEvict "CLIENT NO-EVICT enabled=(ON | OFF)" => client::no_evict {
        group: Connection, since: "7.0.0", cost: "O(1)", flags: "admin noscript loading stale",
    }
    /// Keeps the connection from marking keys as used.
    client NoTouch "CLIENT NO-TOUCH enabled=(ON | OFF)" => client::no_touch {
        group: Connection, since: "7.2.0", cost: "O(1)", flags: "noscript loading stale",
    }
    /// Suspends commands of clients.
    client Pause "CLIENT PAUSE timeout:integer mode=[WRITE | ALL]" => client_control::pause {
        group: Connection, since: "2.9.50", cost: "O(1)", flags: "admin noscript loading stale", added: "6.2.0 mode",
        history: &[("6.2.0", "Takes `WRITE` and `ALL`.")],
    }
    /// Turns replies on or off.
    client Reply "CLIENT REPLY on_off_skip=(ON | OFF | SKIP)" => client::reply {
        group: Connection, since: "3.2.0", cost: "O(1)", flags: "noscript loading stale no_multi",
    }
    /// Sets attributes of the client library.
    client Setinfo "CLIENT SETINFO attr=(LIB-NAME libname | LIB-VER libver)" => client::setinfo {
        group: Connection, since: "7.2.0", cost: "O(1)", flags: "noscript loading stale",
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
    }
    /// Names the connection.
    client Setname "CLIENT SETNAME connection-name" => client::setname {
        group: Connection, since: "2.6.9", cost: "O(1)", flags: "noscript loading stale",
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
    }
    /// Tells the client of changes of what it has read.
    client Tracking "CLIENT TRACKING status=(ON | OFF) [REDIRECT client-id] [PREFIX prefix]... [BCAST] [OPTIN] [OPTOUT] [NOLOOP]" => tracking::tracking {
        group: Connection, since: "6.0.0", cost: "O(1). Some options may introduce additional complexity.",
        flags: "noscript loading stale",
    }
    /// Describes the tracking of the connection.
    client Trackinginfo "CLIENT TRACKINGINFO" => tracking::trackinginfo {
        group: Connection, since: "6.2.0", cost: "O(1)", flags: "noscript loading stale",
    }
    /// Wakes a client that waits.
    client Unblock "CLIENT UNBLOCK client-id timeout_error=[TIMEOUT | ERROR]" => client_control::unblock {
        group: Connection, since: "5.0.0", cost: "O(log N) where N is the number of connections",
        flags: "admin noscript loading stale",
    }
    /// Lets suspended clients go on.
    client Unpause "CLIENT UNPAUSE" => client_control::unpause {
        group: Connection, since: "6.2.0", cost: "O(N) where N is the number of suspended clients",
        flags: "admin noscript loading stale",
    } with ALLOW_PAUSED
    /// Manages and describes the cluster.
    container Cluster "CLUSTER" {
        group: Cluster, since: "3.0.0", cost: "That of the subcommand",
    } with CLUSTER_ONLY
    /// Assigns slots to this node.
    cluster Addslots "CLUSTER ADDSLOTS slot..." => cluster::forward(cluster_request::addslots) {
        group: Cluster, since: "3.0.0", cost: "O(N) where N is the number of slots",
        flags: "admin stale no_async_loading",
    } with DENY_SCRIPT
    /// Assigns ranges of slots to this node.
    cluster Addslotsrange "CLUSTER ADDSLOTSRANGE (start-slot end-slot)..." => cluster::forward(cluster_request::addslotsrange) {
        group: Cluster, since: "7.0.0", cost: "O(N) where N is the number of slots",
        flags: "admin stale no_async_loading",
    } with DENY_SCRIPT
    /// Raises the configuration epoch of this node.
    cluster Bumpepoch "CLUSTER BUMPEPOCH" => cluster::ask_control(ClusterRequest::BumpEpoch) {
        group: Cluster, since: "3.0.0", cost: "O(1)", flags: "admin stale no_async_loading",
        tips: &["nondeterministic_output"],
    } with DENY_SCRIPT
    /// Ends the atomic slot migrations that this node began.
    cluster Cancelslotmigrations "CLUSTER CANCELSLOTMIGRATIONS" => migrate::cancelslotmigrations {
        group: Cluster, since: "9.0.0", cost: "O(N) where N is the number of migrations",
        flags: "admin stale no_async_loading",
    } with DENY_SCRIPT | ALL_DATABASES
    /// Counts the nodes that hold a node for failed.
    cluster CountFailureReports "CLUSTER COUNT-FAILURE-REPORTS node-id" => cluster::forward(cluster_request::count_failure_reports) {
        group: Cluster, since: "3.0.0", cost: "O(N) where N is the number of reports", flags: "admin stale",
        tips: &["nondeterministic_output"],
    } with DENY_REPLAYED_SCRIPT
    /// Counts the keys of a slot on this node.
    cluster Countkeysinslot "CLUSTER COUNTKEYSINSLOT slot" => cluster::countkeysinslot {
        group: Cluster, since: "3.0.0", cost: "O(1)", flags: "stale",
    }
    /// Takes slots from their owner, as far as this node knows.
    cluster Delslots "CLUSTER DELSLOTS slot..." => cluster::forward(cluster_request::delslots) {
        group: Cluster, since: "3.0.0", cost: "O(N) where N is the number of slots",
        flags: "admin stale no_async_loading",
    } with DENY_SCRIPT
    /// Takes ranges of slots from their owner, as far as this node knows.
    cluster Delslotsrange "CLUSTER DELSLOTSRANGE (start-slot end-slot)..." => cluster::forward(cluster_request::delslotsrange) {
        group: Cluster, since: "7.0.0", cost: "O(N) where N is the number of slots",
        flags: "admin stale no_async_loading",
    } with DENY_SCRIPT
    /// Lists what this node saw and did when others failed.
    cluster Events "CLUSTER EVENTS [id]" => cluster::forward(cluster_request::events) {
        group: Cluster, since: "7.2.0", cost: "O(N) where N is the number of events", flags: "stale",
        tips: &["nondeterministic_output"],
    } with DENY_REPLAYED_SCRIPT
    /// Lets this replica take over from its primary.
    cluster Failover "CLUSTER FAILOVER options=[FORCE | TAKEOVER]" => cluster::forward(cluster_request::failover) {
        group: Cluster, since: "3.0.0", cost: "O(1)", flags: "admin stale no_async_loading",
    } with DENY_SCRIPT | STARTS_FAILOVER
    /// Deletes all keys of a slot.
    cluster Flushslot "CLUSTER FLUSHSLOT slot flush-type=[ASYNC | SYNC]" => cluster::flushslot {
        group: Cluster, since: "9.0.0", cost: "O(N) where N is the number of keys in the slot",
        flags: "write admin no_async_loading", acl: "@keyspace",
    } with DENY_SCRIPT | ALL_DATABASES
    /// Takes all slots from this node.
    cluster Flushslots "CLUSTER FLUSHSLOTS" => cluster::ask_control(ClusterRequest::FlushSlots) {
        group: Cluster, since: "3.0.0", cost: "O(1)", flags: "admin stale no_async_loading",
    } with DENY_SCRIPT
    /// Removes a node from the nodes that this one knows.
    cluster Forget "CLUSTER FORGET node-id" => cluster::forward(cluster_request::forget) {
        group: Cluster, since: "3.0.0", cost: "O(1)", flags: "admin stale no_async_loading",
    } with DENY_SCRIPT
    /// Returns keys of a slot on this node.
    cluster Getkeysinslot "CLUSTER GETKEYSINSLOT slot count" => cluster::getkeysinslot {
        group: Cluster, since: "3.0.0", cost: "O(N) where N is the number of keys returned", flags: "stale",
        tips: &["nondeterministic_output"],
    }
    /// Lists atomic slot migrations, running and ended ones.
    cluster Getslotmigrations "CLUSTER GETSLOTMIGRATIONS" => cluster::getslotmigrations {
        group: Cluster, since: "9.0.0", cost: "O(N) where N is the number of migrations",
        flags: "admin stale no_async_loading", tips: &["nondeterministic_output"],
    } with DENY_REPLAYED_SCRIPT
    /// Lists the subcommands.
    cluster Help "CLUSTER HELP" => cluster::ask_control(ClusterRequest::Help) {
        group: Cluster, since: "5.0.0", cost: "O(1)", flags: "loading stale",
    } with DENY_REPLAYED_SCRIPT
    /// Describes the state of the cluster.
    cluster Info "CLUSTER INFO" => cluster::ask_control(ClusterRequest::Info) {
        group: Cluster, since: "3.0.0", cost: "O(1)", flags: "stale", tips: &["nondeterministic_output"],
    } with ALLOW_LOADING | INTERNAL_QUERY | DENY_REPLAYED_SCRIPT
    /// Returns the slot of a key.
    cluster Keyslot "CLUSTER KEYSLOT key:string" => cluster::keyslot {
        group: Cluster, since: "3.0.0", cost: "O(N) where N is the length of the key", flags: "stale",
    }
    /// Lists the connections to other nodes.
    cluster Links "CLUSTER LINKS" => cluster::ask_control(ClusterRequest::Links) {
        group: Cluster, since: "7.0.0", cost: "O(N) where N is the number of nodes", flags: "stale",
        tips: &["nondeterministic_output"],
    } with DENY_REPLAYED_SCRIPT
    /// Makes another node known to this one.
    cluster Meet "CLUSTER MEET ip port [cluster_bus_port]" => cluster::forward(cluster_request::meet) {
        group: Cluster, since: "3.0.0", cost: "O(1)", flags: "admin stale no_async_loading",
        added: "4.0.0 cluster_bus_port", history: &[("4.0.0", "Takes a bus port.")],
    } with DENY_SCRIPT
    /// Begins to move slots to other nodes, each group as one.
    cluster Migrateslots "CLUSTER MIGRATESLOTS migrations=(SLOTSRANGE (start-slot end-slot)... NODE node-id)..." => migrate::migrateslots {
        group: Cluster, since: "9.0.0", cost: "O(N) where N is the number of slots",
        flags: "admin stale no_async_loading",
    } with DENY_SCRIPT | ALL_DATABASES
    /// Returns the id of this node.
    cluster Myid "CLUSTER MYID" => cluster::ask_control(ClusterRequest::MyId) {
        group: Cluster, since: "3.0.0", cost: "O(1)", flags: "stale",
    } with ALLOW_LOADING | DENY_REPLAYED_SCRIPT
    /// Returns the shard of this node.
    cluster Myshardid "CLUSTER MYSHARDID" => cluster::ask_control(ClusterRequest::MyShardId) {
        group: Cluster, since: "7.2.0", cost: "O(1)", flags: "stale", tips: &["nondeterministic_output"],
    } with ALLOW_LOADING | DENY_REPLAYED_SCRIPT
    /// Lists the nodes and their slots.
    cluster Nodes "CLUSTER NODES" => cluster::ask_control(ClusterRequest::Nodes) {
        group: Cluster, since: "3.0.0", cost: "O(N) where N is the number of nodes", flags: "stale",
        tips: &["nondeterministic_output"],
    } with ALLOW_LOADING | DENY_REPLAYED_SCRIPT
    /// Lists the replicas of a primary.
    cluster Replicas "CLUSTER REPLICAS node-id" => cluster::forward(cluster_request::replicas) {
        group: Cluster, since: "5.0.0", cost: "O(N) where N is the number of nodes", flags: "admin stale",
        tips: &["nondeterministic_output"],
    } with DENY_REPLAYED_SCRIPT
    /// Makes this node a replica of another.
    cluster Replicate "CLUSTER REPLICATE node-id" => cluster::forward(cluster_request::replicate) {
        group: Cluster, since: "3.0.0", cost: "O(1)", flags: "admin stale no_async_loading",
    } with DENY_SCRIPT
    /// Makes this node forget its cluster.
    cluster Reset "CLUSTER RESET hard_soft=[HARD | SOFT]" => cluster::forward(cluster_request::reset) {
        group: Cluster, since: "3.0.0", cost: "O(N) where N is the number of nodes", flags: "admin noscript stale",
    } with DENY_SCRIPT
    /// Saves what this node knows of its cluster.
    cluster Saveconfig "CLUSTER SAVECONFIG" => cluster::ask_control(ClusterRequest::SaveConfig) {
        group: Cluster, since: "3.0.0", cost: "O(1)", flags: "admin stale no_async_loading",
    } with DENY_SCRIPT
    /// Sets the configuration epoch of a new node.
    cluster SetConfigEpoch "CLUSTER SET-CONFIG-EPOCH config-epoch" => cluster::forward(cluster_request::set_config_epoch) {
        group: Cluster, since: "3.0.0", cost: "O(1)", flags: "admin stale no_async_loading",
    } with DENY_SCRIPT
    /// Moves a slot, or marks it as being moved.
    cluster Setslot "CLUSTER SETSLOT slot subcommand=(IMPORTING node-id | MIGRATING node-id | NODE node-id | STABLE)" => cluster::forward(cluster_request::setslot) {
        group: Cluster, since: "3.0.0", cost: "O(1)", flags: "admin stale no_async_loading",
    } with DENY_SCRIPT | SETS_SLOT
    /// Lists the shards with their slots and nodes.
    cluster Shards "CLUSTER SHARDS" => cluster::ask_control(ClusterRequest::Shards) {
        group: Cluster, since: "7.0.0", cost: "O(N) where N is the number of nodes", flags: "loading stale",
        tips: &["nondeterministic_output"],
    } with DENY_REPLAYED_SCRIPT
    /// Lists the replicas of a primary.
    cluster Slaves "CLUSTER SLAVES node-id" => cluster::forward(cluster_request::replicas) {
        group: Cluster, since: "3.0.0", cost: "O(N) where N is the number of nodes", flags: "admin stale",
        tips: &["nondeterministic_output"], deprecated: Some(("5.0.0", "`CLUSTER REPLICAS`")),
    } with DENY_REPLAYED_SCRIPT
    /// What nodes say to each other during a slot migration.
    cluster Slotimport "CLUSTER SLOTIMPORT action name [argument...]" => cluster::forward(cluster_request::slotimport) {
        group: Cluster, since: "9.0.0", cost: "O(N) where N is the number of slots",
        flags: "admin stale no_async_loading",
    } with DENY_SCRIPT
    /// Shows what each slot of this node holds and costs.
    cluster SlotStats "CLUSTER SLOT-STATS filter=(SLOTSRANGE (start-slot end-slot) | ORDERBY (metric [LIMIT limit] [ASC | DESC]))" => slot_stats::slot_stats {
        group: Cluster, since: "8.0.0", cost: "O(N log(N)) where N is the number of slots of this node",
        flags: "loading stale", tips: &["nondeterministic_output", "request_policy:all_shards"],
    } with DENY_REPLAYED_SCRIPT
    /// Lists the ranges of slots and who serves them.
    cluster Slots "CLUSTER SLOTS" => cluster::ask_control(ClusterRequest::Slots) {
        group: Cluster, since: "3.0.0", cost: "O(N) where N is the number of nodes", flags: "loading stale",
        tips: &["nondeterministic_output"],
        history: &[("4.0.0", "Tells node ids."), ("7.0.0", "Tells more about the addresses of a node.")],
        deprecated: Some(("7.0.0", "`CLUSTER SHARDS`")),
    } with DENY_REPLAYED_SCRIPT
    /// Walks through the keys of all nodes.
    node Clusterscan "CLUSTERSCAN cursor:string [MATCH pattern] [COUNT count] [TYPE type] [SLOT slot]" => cluster_scan::clusterscan {
        group: Cluster, since: "9.1.0", cost: "O(N) where N is the number of keys returned", flags: "readonly",
        acl: "@keyspace", rules: &[KeySpec::one(1, KeyFlags::NOT_KEY)],
        tips: &["nondeterministic_output", "request_policy:special", "response_policy:special"],
    }
    /// Lets the next command into a slot that is being imported.
    node Asking "ASKING" => cluster::asking {
        group: Cluster, since: "3.0.0", cost: "O(1)", flags: "fast", acl: "@connection",
    }
    /// Lets the connection read from a replica.
    node Readonly "READONLY" => cluster::readonly {
        group: Cluster, since: "3.0.0", cost: "O(1)", flags: "loading stale fast", acl: "@connection",
    }
    /// Stops the connection from reading from a replica.
    node Readwrite "READWRITE" => cluster::readwrite {
        group: Cluster, since: "3.0.0", cost: "O(1)", flags: "loading stale fast", acl: "@connection",
    }
    /// Describes all commands.
    command All "COMMAND" => command::describe(|_, out| reply::all(out)) {
        group: Server, since: "2.8.13", cost: "O(N) where N is the number of commands", flags: "loading stale",
        acl: "@connection", arity: -1, tips: &["nondeterministic_output_order"],
    }
    /// Counts the commands.
    command Count "COMMAND COUNT" => command::describe(|_, out| reply::count(out)) {
        group: Server, since: "2.8.13", cost: "O(1)", flags: "loading stale", acl: "@connection",
    }
    /// Returns the documentation of commands.
    command Docs "COMMAND DOCS [command-name...]" => command::describe(reply::docs) {
        group: Server, since: "7.0.0", cost: "O(N) where N is the number of commands", flags: "loading stale",
        acl: "@connection", tips: &["nondeterministic_output_order"],
    }
    /// Returns the keys of a request.
    command Getkeys "COMMAND GETKEYS" => command::describe(reply::get_keys) {
        group: Server, since: "2.8.13", cost: "O(N) where N is the number of arguments", flags: "loading stale",
        acl: "@connection", arity: -3,
    } with WRAPS_COMMAND
    /// Returns the keys of a request and what is done to them.
    command Getkeysandflags "COMMAND GETKEYSANDFLAGS" => command::describe(reply::get_keys_and_flags) {
        group: Server, since: "7.0.0", cost: "O(N) where N is the number of arguments", flags: "loading stale",
        acl: "@connection", arity: -3,
    } with WRAPS_COMMAND
    /// Lists the subcommands.
    command Help "COMMAND HELP" => command::describe(|_, out| reply::help(out)) {
        group: Server, since: "5.0.0", cost: "O(1)", flags: "loading stale", acl: "@connection",
    }
    /// Describes commands.
    command Info "COMMAND INFO [command-name...]" => command::describe(reply::info) {
        group: Server, since: "2.8.13", cost: "O(N) where N is the number of commands", flags: "loading stale",
        acl: "@connection", tips: &["nondeterministic_output_order"],
        history: &[("7.0.0", "Without names it describes all commands.")],
    }
    /// Lists the names of commands.
    command List "COMMAND LIST [FILTERBY (MODULE module-name | ACLCAT category | PATTERN pattern)]" => command::describe(reply::list) {
        group: Server, since: "7.0.0", cost: "O(N) where N is the number of commands", flags: "loading stale",
        acl: "@connection", tips: &["nondeterministic_output_order"],
    }
    /// Commands that took long, or came or went with much data.
    container Commandlog "COMMANDLOG" {
        group: Server, since: "8.1.0", cost: "Depends on the subcommand",
    }
    /// Returns commands that stood out.
    commandlog Get "COMMANDLOG GET count type=(SLOW | LARGE-REQUEST | LARGE-REPLY)" => command_log::get {
        group: Server, since: "8.1.0", cost: "O(N), N being the number of entries returned",
        flags: "admin loading stale", tips: &["request_policy:all_nodes", "nondeterministic_output"],
    }
    /// Lists the subcommands.
    commandlog Help "COMMANDLOG HELP" => help::show(help::COMMANDLOG) {
        group: Server, since: "8.1.0", cost: "O(1)", flags: "loading stale",
    }
    /// Returns how many commands are in a log.
    commandlog Len "COMMANDLOG LEN type=(SLOW | LARGE-REQUEST | LARGE-REPLY)" => command_log::len {
        group: Server, since: "8.1.0", cost: "O(1)", flags: "admin loading stale",
        tips: &["request_policy:all_nodes", "response_policy:agg_sum", "nondeterministic_output"],
    } with INTERNAL_QUERY
    /// Empties a log.
    commandlog Reset "COMMANDLOG RESET type=(SLOW | LARGE-REQUEST | LARGE-REPLY)" => command_log::reset {
        group: Server, since: "8.1.0", cost: "O(N), N being the number of entries", flags: "admin loading stale",
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
    }
    /// Reads and changes the configuration.
    container Config "CONFIG" {
        group: Server, since: "2.0.0", cost: "That of the subcommand",
    }
    /// Returns options and their values.
    config Get "CONFIG GET parameter=(parameter)..." => config::get {
        group: Server, since: "2.0.0", cost: "O(N) where N is the number of options",
        flags: "admin noscript loading stale", history: &[("7.0.0", "Takes several patterns.")],
    } with INTERNAL_QUERY
    /// Lists the subcommands.
    config Help "CONFIG HELP" => help::show(help::CONFIG) {
        group: Server, since: "5.0.0", cost: "O(1)", flags: "loading stale",
    }
    /// Sets the counters of INFO to zero.
    config Resetstat "CONFIG RESETSTAT" => config::resetstat {
        group: Server, since: "2.0.0", cost: "O(1)", flags: "admin noscript loading stale",
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
    }
    /// Writes the configuration in force into its file.
    config Rewrite "CONFIG REWRITE" => config::rewrite {
        group: Server, since: "2.8.0", cost: "O(1)", flags: "admin noscript loading stale",
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
    }
    /// Changes options.
    config Set "CONFIG SET parameter_value=(parameter value)..." => config::set {
        group: Server, since: "2.0.0", cost: "O(N) where N is the number of options",
        flags: "admin noscript loading stale", tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
        history: &[("7.0.0", "Takes several options.")],
    } with SECRET_CONFIG_VALUES
    /// Rules about who may do what.
    container Acl "ACL" {
        group: Server, since: "6.0.0", cost: "Depends on the subcommand",
    }
    /// Lists the categories, or the commands of one of them.
    acl Cat "ACL CAT [category]" => acl::cat {
        group: Server, since: "6.0.0", cost: "O(1), the number of commands being fixed",
        flags: "noscript loading stale",
    }
    /// Removes users and closes their connections.
    acl Deluser "ACL DELUSER username..." => acl::deluser {
        group: Server, since: "6.0.0", cost: "O(1) for each user", flags: "admin noscript loading stale",
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
    }
    /// Says whether a user may execute a command, without executing it.
    acl Dryrun "ACL DRYRUN username command [arg...]" => acl::dryrun {
        group: Server, since: "7.0.0", cost: "O(1)", flags: "admin noscript loading stale",
    } with WRAPS_COMMAND
    /// Invents a password that cannot be guessed.
    acl Genpass "ACL GENPASS [bits]" => acl::genpass {
        group: Server, since: "6.0.0", cost: "O(1)", flags: "noscript loading stale",
    }
    /// Returns what is known of a user.
    acl Getuser "ACL GETUSER username" => acl::getuser {
        group: Server, since: "6.0.0", cost: "O(N), N being the number of passwords and rules of the user",
        flags: "admin noscript loading stale",
        history: &[
            ("6.2.0", "Tells the patterns of channels."),
            ("7.0.0", "Tells selectors; patterns are told as rules."),
        ],
    }
    /// Lists the subcommands.
    acl Help "ACL HELP" => help::show(help::ACL) {
        group: Server, since: "6.0.0", cost: "O(1)", flags: "loading stale",
    }
    /// Returns all users as lines of an ACL file.
    acl List "ACL LIST" => acl::list {
        group: Server, since: "6.0.0", cost: "O(N), N being the number of users", flags: "admin noscript loading stale",
    }
    /// Reads the users from the ACL file again.
    acl Load "ACL LOAD" => acl::wait_for_file(AclFile::load) {
        group: Server, since: "6.0.0", cost: "O(N), N being the number of users", flags: "admin noscript loading stale",
    }
    /// Lists what was denied of late.
    acl Log "ACL LOG operation=[count | RESET]" => acl::log {
        group: Server, since: "6.0.0", cost: "O(N), N being the number of entries shown",
        flags: "admin noscript loading stale",
        history: &[("7.2.0", "Entries have a number, and the times of their first and last event.")],
    }
    /// Writes all users into the ACL file.
    acl Save "ACL SAVE" => acl::wait_for_file(AclFile::save) {
        group: Server, since: "6.0.0", cost: "O(N), N being the number of users", flags: "admin noscript loading stale",
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
    }
    /// Makes a user, or changes what one may do.
    acl Setuser "ACL SETUSER username [rule...]" => acl::setuser {
        group: Server, since: "6.0.0", cost: "O(N), N being the number of rules", flags: "admin noscript loading stale",
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
        history: &[
            ("6.2.0", "Takes patterns of channels."),
            ("7.0.0", "Takes selectors, and permissions of key patterns."),
        ],
    } with SECRET_ARGS
    /// Lists the names of all users.
    acl Users "ACL USERS" => acl::users {
        group: Server, since: "6.0.0", cost: "O(N), N being the number of users", flags: "admin noscript loading stale",
    }
    /// Returns the name of the user of this connection.
    acl Whoami "ACL WHOAMI" => acl::whoami {
        group: Server, since: "6.0.0", cost: "O(1)", flags: "noscript loading stale",
    }
    /// The keys that are used the most.
    container Hotkeys "HOTKEYS" {
        group: Server, since: "8.6.0", cost: "Depends on the subcommand",
    }
    /// Returns the keys that are used the most.
    hotkeys Get "HOTKEYS GET" => hot_keys::get {
        group: Server, since: "8.6.0", cost: "O(K) where K is the number of keys returned", flags: "admin noscript",
    }
    /// Lists the subcommands.
    hotkeys Help "HOTKEYS HELP" => help::show(help::HOTKEYS) {
        group: Server, since: "8.6.0", cost: "O(1)", flags: "loading stale",
    }
    /// Forgets which keys were used the most.
    hotkeys Reset "HOTKEYS RESET" => hot_keys::reset {
        group: Server, since: "8.6.0", cost: "O(1)", flags: "admin noscript",
    }
    /// Begins to look for the keys that take the most time or traffic.
    hotkeys Start "HOTKEYS START metrics=METRICS (count [CPU] [NET]) [COUNT k:integer] [DURATION seconds:integer] [SAMPLE ratio:integer] [SLOTS (count slot...)]" => hot_keys::start {
        group: Server, since: "8.6.0", cost: "O(1)", flags: "admin noscript", arity: -2,
    }
    /// Ends the search.
    hotkeys Stop "HOTKEYS STOP" => hot_keys::stop {
        group: Server, since: "8.6.0", cost: "O(1)", flags: "admin noscript",
    }
    /// Spikes of latency, and how long commands take.
    container Latency "LATENCY" {
        group: Server, since: "2.8.13", cost: "Depends on the subcommand",
    }
    /// Says what looks wrong with the latency, and what helps.
    latency Doctor "LATENCY DOCTOR" => latency::doctor {
        group: Server, since: "2.8.13", cost: "O(1)", flags: "admin noscript loading stale",
        tips: &["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"],
    }
    /// Draws the spikes of an event.
    latency Graph "LATENCY GRAPH event" => latency::graph {
        group: Server, since: "2.8.13", cost: "O(1)", flags: "admin noscript loading stale",
        tips: &["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"],
    }
    /// Lists the subcommands.
    latency Help "LATENCY HELP" => help::show(help::LATENCY) {
        group: Server, since: "2.8.13", cost: "O(1)", flags: "loading stale",
    }
    /// Returns how long commands take, as distributions.
    latency Histogram "LATENCY HISTOGRAM [command...]" => latency::histogram {
        group: Server, since: "7.0.0", cost: "O(N), N being the number of commands that were called",
        flags: "admin noscript loading stale",
        tips: &["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"],
    } with INTERNAL_QUERY
    /// Returns the spikes of an event.
    latency History "LATENCY HISTORY event" => latency::history {
        group: Server, since: "2.8.13", cost: "O(1)", flags: "admin noscript loading stale",
        tips: &["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"],
    }
    /// Returns the latest spike of each event.
    latency Latest "LATENCY LATEST" => latency::latest {
        group: Server, since: "2.8.13", cost: "O(1)", flags: "admin noscript loading stale",
        tips: &["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"],
    } with INTERNAL_QUERY
    /// Forgets the spikes of events.
    latency Reset "LATENCY RESET [event...]" => latency::reset {
        group: Server, since: "2.8.13", cost: "O(1)", flags: "admin noscript loading stale",
        tips: &["request_policy:all_nodes", "response_policy:agg_sum"],
    }
    /// Commands that took long.
    container Slowlog "SLOWLOG" {
        group: Server, since: "2.2.12", cost: "Depends on the subcommand",
    }
    /// Returns commands that took long.
    slowlog Get "SLOWLOG GET [count]" => command_log::get {
        group: Server, since: "2.2.12", cost: "O(N), N being the number of entries returned",
        flags: "admin loading stale", tips: &["request_policy:all_nodes", "nondeterministic_output"],
        history: &[("4.0.0", "Tells the address and name of the client.")],
    } with INTERNAL_QUERY
    /// Lists the subcommands.
    slowlog Help "SLOWLOG HELP" => help::show(help::SLOWLOG) {
        group: Server, since: "6.2.0", cost: "O(1)", flags: "loading stale",
    }
    /// Returns how many commands are in the slow log.
    slowlog Len "SLOWLOG LEN" => command_log::len {
        group: Server, since: "2.2.12", cost: "O(1)", flags: "admin loading stale",
        tips: &["request_policy:all_nodes", "response_policy:agg_sum", "nondeterministic_output"],
    } with INTERNAL_QUERY
    /// Empties the slow log.
    slowlog Reset "SLOWLOG RESET" => command_log::reset {
        group: Server, since: "2.2.12", cost: "O(N), N being the number of entries", flags: "admin loading stale",
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
    }
    /// Tells of the memory in use.
    container Memory "MEMORY" {
        group: Server, since: "4.0.0", cost: "That of the subcommand",
    }
    /// Says what looks wrong with the memory.
    memory Doctor "MEMORY DOCTOR" => memory::doctor {
        group: Server, since: "4.0.0", cost: "O(1)",
        tips: &["nondeterministic_output", "request_policy:all_shards", "response_policy:special"],
    } with DENY_REPLAYED_SCRIPT
    /// Lists the subcommands.
    memory Help "MEMORY HELP" => help::show(help::MEMORY) {
        group: Server, since: "4.0.0", cost: "O(1)", flags: "loading stale",
    }
    /// Returns what the allocator says of itself.
    memory MallocStats "MEMORY MALLOC-STATS" => memory::ask_allocator(AllocatorRequest::Stats) {
        group: Server, since: "4.0.0", cost: "Depends on how much memory is allocated",
        tips: &["nondeterministic_output", "request_policy:all_shards", "response_policy:special"],
    } with DENY_REPLAYED_SCRIPT
    /// Asks the allocator to give back what is unused.
    memory Purge "MEMORY PURGE" => memory::ask_allocator(AllocatorRequest::Purge) {
        group: Server, since: "4.0.0", cost: "Depends on how much memory is allocated",
        tips: &["request_policy:all_shards", "response_policy:all_succeeded"],
    } with DENY_REPLAYED_SCRIPT
    /// Says what the memory is used for.
    memory Stats "MEMORY STATS" => memory::stats {
        group: Server, since: "4.0.0", cost: "O(1)",
        tips: &["nondeterministic_output", "request_policy:all_shards", "response_policy:special"],
    } with DENY_REPLAYED_SCRIPT
    /// Returns how much memory a key and its value take.
    fn memory_usage "MEMORY USAGE key [SAMPLES count]" {
        group: Server, since: "4.0.0", cost: "O(1)", flags: "readonly", keys: "RO",
    }
    /// Modules; there are none.
    container Module "MODULE" {
        group: Server, since: "4.0.0", cost: "Depends on the subcommand",
    }
    /// Lists the subcommands.
    module Help "MODULE HELP" => help::show(help::MODULE) {
        group: Server, since: "5.0.0", cost: "O(1)", flags: "loading stale",
    }
    /// Lists the modules; there are none.
    module List "MODULE LIST" => module::list {
        group: Server, since: "4.0.0", cost: "O(1)", flags: "admin noscript", tips: &["nondeterministic_output_order"],
    }
    /// Would load a module; it is always refused.
    module Load "MODULE LOAD path [arg...]" => module::load {
        group: Server, since: "4.0.0", cost: "O(1)", flags: "admin noscript no_async_loading",
    }
    /// Would load a module with options; it is always refused.
    module Loadex "MODULE LOADEX path [CONFIG configs=(name value)]... [ARGS args...]" => module::load {
        group: Server, since: "7.0.0", cost: "O(1)", flags: "admin noscript no_async_loading",
    }
    /// Would unload a module; there is none.
    module Unload "MODULE UNLOAD name" => module::unload {
        group: Server, since: "4.0.0", cost: "O(1)", flags: "admin noscript no_async_loading",
    }
    /// Begins to write the append-only log anew.
    node Bgrewriteaof "BGREWRITEAOF" => persistence::bgrewriteaof {
        group: Server, since: "1.0.0", cost: "O(1)", flags: "admin noscript no_async_loading",
    }
    /// Begins to save all data to a file.
    node Bgsave "BGSAVE [SCHEDULE]" => persistence::bgsave {
        group: Server, since: "1.0.0", cost: "O(1)", flags: "admin noscript no_async_loading", added: "3.2.2 SCHEDULE",
        history: &[("3.2.2", "Takes `SCHEDULE`.")],
    }
    /// Returns the time when data was last saved.
    node Lastsave "LASTSAVE" => persistence::lastsave {
        group: Server, since: "1.0.0", cost: "O(1)", flags: "loading stale fast", acl: "@admin @dangerous",
        tips: &["nondeterministic_output"],
    }
    /// Saves all data to a file and waits for it.
    node Save "SAVE" => persistence::save {
        group: Server, since: "1.0.0", cost: "O(N) where N is the number of keys",
        flags: "admin noscript no_async_loading no_multi",
    }
    /// Shows every command that the server executes.
    node Monitor "MONITOR" => monitor::monitor {
        group: Server, since: "1.0.0", flags: "admin noscript loading stale",
    }
    /// Helps those who test the server.
    node Debug "DEBUG" => debug::debug {
        group: Server, since: "1.0.0", cost: "That of the subcommand", flags: "admin noscript loading stale", arity: -2,
        internal: true,
    }
    /// Describes the server and counts what it does.
    node Info "INFO [section...]" => info::info {
        group: Server, since: "1.0.0", cost: "O(1)", flags: "loading stale", acl: "@dangerous",
        tips: &["nondeterministic_output", "request_policy:all_shards", "response_policy:special"],
        history: &[("7.0.0", "Takes several sections.")],
    } with INTERNAL_QUERY
    /// Draws a picture and tells the version.
    node Lolwut "LOLWUT [VERSION version]" => server::lolwut {
        group: Server, since: "5.0.0", flags: "readonly fast",
    }
    /// Ends the server.
    node Shutdown "SHUTDOWN nosave_save=[NOSAVE | SAVE] [NOW] [FORCE] [FAILOVER] [ABORT]" => server::shutdown {
        group: Server, since: "1.0.0", cost: "O(N) if data is saved, where N is the number of keys",
        flags: "admin noscript loading stale no_multi allow_busy", added: "7.0.0 NOW FORCE ABORT",
        history: &[("7.0.0", "Takes `NOW`, `FORCE` and `ABORT`.")],
    }
    /// Returns the time of the server.
    node Time "TIME" => server::time {
        group: Server, since: "2.6.0", cost: "O(1)", flags: "loading stale fast", tips: &["nondeterministic_output"],
    }
    /// Hands the part of the primary over to one of its replicas.
    node Failover "FAILOVER [TO target=(host port [FORCE])] [ABORT] [TIMEOUT milliseconds]" => replication::failover {
        group: Server, since: "6.2.0", cost: "O(1)", flags: "admin noscript stale",
    }
    /// Begins or continues replication.
    node Psync "PSYNC replicationid offset" => replication::psync {
        group: Server, since: "2.8.0", flags: "admin noscript no_async_loading no_multi", arity: -3,
    }
    /// Talks between a replica and its primary.
    node Replconf "REPLCONF" => replication::replconf {
        group: Server, since: "3.0.0", cost: "O(1)", flags: "admin noscript loading stale allow_busy", arity: -1,
        internal: true,
    }
    /// Makes the server a replica of another, or a primary.
    node Replicaof "REPLICAOF args=((host port) | (NO ONE))" => replication::replicaof {
        group: Server, since: "5.0.0", cost: "O(1)", flags: "admin noscript stale no_async_loading",
    }
    /// Returns the part that the server plays in replication.
    node Role "ROLE" => replication::role {
        group: Server, since: "2.8.12", cost: "O(1)", flags: "noscript loading stale fast", acl: "@admin @dangerous",
    }
    /// Makes the server a replica of another, or a primary.
    node Slaveof "SLAVEOF args=((host port) | (NO ONE))" => replication::replicaof {
        group: Server, since: "1.0.0", cost: "O(1)", flags: "admin noscript stale no_async_loading",
        deprecated: Some(("5.0.0", "`REPLICAOF`")),
    }
    /// Begins replication, in the old way.
    node Sync "SYNC" => replication::sync {
        group: Server, since: "1.0.0", flags: "admin noscript no_async_loading no_multi",
    }
    /// Waits until replicas have acknowledged the writes of this connection.
    node Wait "WAIT numreplicas timeout:integer" => waits::wait {
        group: Generic, since: "3.0.0", cost: "O(1)", acl: "@connection",
        tips: &["request_policy:all_shards", "response_policy:agg_min"],
    }
    /// Waits until the writes of this connection are synced to append-only logs.
    node Waitaof "WAITAOF numlocal numreplicas timeout:integer" => waits::waitaof {
        group: Generic, since: "7.2.0", cost: "O(1)", acl: "@connection",
        tips: &["request_policy:all_shards", "response_policy:agg_min"],
    }
    /// Listens to channels whose names fit patterns.
    node Psubscribe "PSUBSCRIBE pattern..." => pubsub::subscribe(Topic::Pattern) {
        group: PubSub, since: "2.0.0", cost: "O(N) where N is the number of patterns to subscribe to.",
        flags: "pubsub noscript loading stale",
    } with ALLOW_SUBSCRIBED | SUBSCRIBES_PATTERNS
    /// Sends a message to a channel.
    node Publish "PUBLISH channel message" => pubsub::publish(Topic::Channel) {
        group: PubSub, since: "2.0.0",
        cost: "O(N+M) where N is the number of clients subscribed to the receiving channel and M is the total number of subscribed patterns (by any client).",
        flags: "pubsub loading stale fast may_replicate",
    } with PUBLISHES
    /// Describes publishers and subscribers.
    container Pubsub "PUBSUB" {
        group: PubSub, since: "2.8.0", cost: "That of the subcommand",
    }
    /// Returns the channels that a client listens to.
    pubsub Channels "PUBSUB CHANNELS [pattern]" => pubsub::channels(Topic::Channel) {
        group: PubSub, since: "2.8.0",
        cost: "O(N) where N is the number of active channels, and assuming constant time pattern matching (relatively short channels and patterns)",
        flags: "pubsub loading stale",
    }
    /// Returns a text about the subcommands.
    pubsub Help "PUBSUB HELP" => help::show(help::PUBSUB) {
        group: PubSub, since: "6.2.0", cost: "O(1)", flags: "loading stale",
    }
    /// Returns how many patterns a client listens to.
    pubsub Numpat "PUBSUB NUMPAT" => pubsub::numpat {
        group: PubSub, since: "2.8.0", cost: "O(1)", flags: "pubsub loading stale",
    }
    /// Returns how many listen to channels.
    pubsub Numsub "PUBSUB NUMSUB [channel...]" => pubsub::numsub(Topic::Channel) {
        group: PubSub, since: "2.8.0",
        cost: "O(N) for the NUMSUB subcommand, where N is the number of requested channels",
        flags: "pubsub loading stale",
    }
    /// Returns the channels of slots that a client listens to.
    pubsub Shardchannels "PUBSUB SHARDCHANNELS [pattern]" => pubsub::channels(Topic::Shard) {
        group: PubSub, since: "7.0.0",
        cost: "O(N) where N is the number of active shard channels, and assuming constant time pattern matching (relatively short shard channels).",
        flags: "pubsub loading stale",
    }
    /// Returns how many listen to channels of slots.
    pubsub Shardnumsub "PUBSUB SHARDNUMSUB [shardchannel...]" => pubsub::numsub(Topic::Shard) {
        group: PubSub, since: "7.0.0",
        cost: "O(N) for the SHARDNUMSUB subcommand, where N is the number of requested shard channels",
        flags: "pubsub loading stale",
    }
    /// Stops listening to channels whose names fit patterns.
    node Punsubscribe "PUNSUBSCRIBE [pattern...]" => pubsub::unsubscribe(Topic::Pattern) {
        group: PubSub, since: "2.0.0", cost: "O(N) where N is the number of patterns to unsubscribe.",
        flags: "pubsub noscript loading stale",
    } with ALLOW_SUBSCRIBED
    /// Sends a message to a channel of a slot.
    node Spublish "SPUBLISH shardchannel message" => pubsub::publish(Topic::Shard) {
        group: PubSub, since: "7.0.0",
        cost: "O(N) where N is the number of clients subscribed to the receiving shard channel.",
        flags: "pubsub loading stale fast may_replicate", rules: &[KeySpec::one(1, KeyFlags::NOT_KEY)],
    } with PUBLISHES
    /// Listens to channels of a slot.
    node Ssubscribe "SSUBSCRIBE shardchannel..." => pubsub::subscribe(Topic::Shard) {
        group: PubSub, since: "7.0.0", cost: "O(N) where N is the number of shard channels to subscribe to.",
        flags: "pubsub noscript loading stale", rules: &[KeySpec::range(1, -1, 1, KeyFlags::NOT_KEY)],
    } with ALLOW_SUBSCRIBED | SUBSCRIBES_CHANNELS
    /// Listens to channels.
    node Subscribe "SUBSCRIBE channel..." => pubsub::subscribe(Topic::Channel) {
        group: PubSub, since: "2.0.0", cost: "O(N) where N is the number of channels to subscribe to.",
        flags: "pubsub noscript loading stale",
    } with ALLOW_SUBSCRIBED | SUBSCRIBES_CHANNELS
    /// Stops listening to channels of a slot.
    node Sunsubscribe "SUNSUBSCRIBE [shardchannel...]" => pubsub::unsubscribe(Topic::Shard) {
        group: PubSub, since: "7.0.0", cost: "O(N) where N is the number of shard channels to unsubscribe.",
        flags: "pubsub noscript loading stale", rules: &[KeySpec::range(1, -1, 1, KeyFlags::NOT_KEY)],
    } with ALLOW_SUBSCRIBED
    /// Stops listening to channels.
    node Unsubscribe "UNSUBSCRIBE [channel...]" => pubsub::unsubscribe(Topic::Channel) {
        group: PubSub, since: "2.0.0", cost: "O(N) where N is the number of channels to unsubscribe.",
        flags: "pubsub noscript loading stale",
    } with ALLOW_SUBSCRIBED
    /// Runs a script.
    node Eval "EVAL script numkeys [key...] [arg...]" => eval::eval {
        group: Scripting, since: "2.6.0", cost: "Depends on the script that is executed.",
        flags: "noscript stale skip_monitor no_mandatory_keys movablekeys may_replicate", keys: "RW access update",
        note: "We cannot tell how the keys will be used so we assume the worst, RW and UPDATE",
    } with RUNS_SCRIPT | REPLAYED
    /// Runs a cached script, named by its SHA1.
    node Evalsha "EVALSHA sha1 numkeys [key...] [arg...]" => eval::evalsha {
        group: Scripting, since: "2.6.0", cost: "Depends on the script that is executed.",
        flags: "noscript stale skip_monitor no_mandatory_keys movablekeys may_replicate", keys: "RW access update",
    } with RUNS_CACHED_SCRIPT | REPLAYED
    /// Runs a cached script that changes nothing, named by its SHA1.
    node EvalshaRo "EVALSHA_RO sha1 numkeys [key...] [arg...]" => eval::evalsha {
        group: Scripting, since: "7.0.0", cost: "Depends on the script that is executed.",
        flags: "readonly noscript stale skip_monitor no_mandatory_keys movablekeys", keys: "RO access",
    } with RUNS_CACHED_SCRIPT
    /// Runs a script that changes nothing.
    node EvalRo "EVAL_RO script numkeys [key...] [arg...]" => eval::eval {
        group: Scripting, since: "7.0.0", cost: "Depends on the script that is executed.",
        flags: "readonly noscript stale skip_monitor no_mandatory_keys movablekeys", keys: "RO access",
        note: "We cannot tell how the keys will be used so we assume the worst, RO and ACCESS",
    } with RUNS_SCRIPT
    /// Calls a function of a library.
    node Fcall "FCALL function numkeys [key...] [arg...]" => eval::fcall {
        group: Scripting, since: "7.0.0", cost: "Depends on the function that is executed.",
        flags: "noscript stale skip_monitor no_mandatory_keys movablekeys may_replicate", keys: "RW access update",
        note: "We cannot tell how the keys will be used so we assume the worst, RW and UPDATE",
    } with RUNS_FUNCTION | REPLAYED
    /// Calls a function of a library that changes nothing.
    node FcallRo "FCALL_RO function numkeys [key...] [arg...]" => eval::fcall {
        group: Scripting, since: "7.0.0", cost: "Depends on the function that is executed.",
        flags: "readonly noscript stale skip_monitor no_mandatory_keys movablekeys", keys: "RO access",
        note: "We cannot tell how the keys will be used so we assume the worst, RO and ACCESS",
    } with RUNS_FUNCTION
    /// Manages cached scripts.
    container Script "SCRIPT" {
        group: Scripting, since: "2.6.0", cost: "Depends on subcommand.",
    }
    /// Would let scripts be stepped through.
    script Debug "SCRIPT DEBUG mode=(YES | SYNC | NO)" => manage::debug {
        group: Scripting, since: "3.2.0", cost: "O(1)", flags: "noscript",
    }
    /// Says which scripts are cached.
    script Exists "SCRIPT EXISTS sha1..." => manage::exists {
        group: Scripting, since: "2.6.0",
        cost: "O(N) with N being the number of scripts to check (so checking a single script is an O(1) operation).",
        flags: "noscript", tips: &["request_policy:all_shards", "response_policy:agg_logical_and"],
    }
    /// Forgets all cached scripts.
    script Flush "SCRIPT FLUSH flush-type=[ASYNC | SYNC]" => manage::flush {
        group: Scripting, since: "2.6.0", cost: "O(N) with N being the number of scripts in cache", flags: "noscript",
        added: "6.2.0 flush-type", tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
        history: &[("6.2.0", "Added the `ASYNC` and `SYNC` flushing mode modifiers.")],
    } with REPLAYED
    /// Lists the subcommands.
    script Help "SCRIPT HELP" => help::show(help::SCRIPT) {
        group: Scripting, since: "5.0.0", cost: "O(1)", flags: "loading stale",
    }
    /// Ends the script that runs.
    script Kill "SCRIPT KILL" => manage::kill {
        group: Scripting, since: "2.6.0", cost: "O(1)", flags: "noscript allow_busy",
        tips: &["request_policy:all_shards", "response_policy:one_succeeded"],
    }
    /// Caches a script.
    script Load "SCRIPT LOAD script" => manage::load {
        group: Scripting, since: "2.6.0", cost: "O(N) with N being the length in bytes of the script body.",
        flags: "noscript stale", tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
    } with REPLAYED
    /// Returns the text of a cached script.
    script Show "SCRIPT SHOW sha1" => manage::show {
        group: Scripting, since: "8.0.0", cost: "O(1)", flags: "noscript stale",
    }
    /// Manages libraries of functions.
    container Function "FUNCTION" {
        group: Scripting, since: "7.0.0", cost: "Depends on subcommand.",
    } with MANAGES_FUNCTIONS
    /// Deletes a library.
    function Delete "FUNCTION DELETE library-name" => functions::change(functions::delete) {
        group: Scripting, since: "7.0.0", cost: "O(1)", flags: "write noscript",
        tips: &["request_policy:all_shards", "response_policy:all_succeeded"],
    }
    /// Returns all libraries in a form for RESTORE.
    function Dump "FUNCTION DUMP" => functions::dump {
        group: Scripting, since: "7.0.0", cost: "O(N) where N is the number of functions", flags: "noscript",
    }
    /// Deletes all libraries.
    function Flush "FUNCTION FLUSH flush-type=[ASYNC | SYNC]" => functions::change(functions::flush) {
        group: Scripting, since: "7.0.0", cost: "O(N) where N is the number of functions deleted",
        flags: "write noscript", tips: &["request_policy:all_shards", "response_policy:all_succeeded"],
    }
    /// Lists the subcommands.
    function Help "FUNCTION HELP" => help::show(help::FUNCTION) {
        group: Scripting, since: "7.0.0", cost: "O(1)", flags: "loading stale",
    }
    /// Ends the function that runs.
    function Kill "FUNCTION KILL" => manage::kill {
        group: Scripting, since: "7.0.0", cost: "O(1)", flags: "noscript allow_busy",
        tips: &["request_policy:all_shards", "response_policy:one_succeeded"],
    }
    /// Tells of all libraries.
    function List "FUNCTION LIST [LIBRARYNAME library-name-pattern] [WITHCODE]" => functions::list {
        group: Scripting, since: "7.0.0", cost: "O(N) where N is the number of functions", flags: "noscript",
        tips: &["nondeterministic_output_order"],
    }
    /// Loads a library.
    function Load "FUNCTION LOAD [REPLACE] function-code" => functions::change(functions::load) {
        group: Scripting, since: "7.0.0", cost: "O(1) (considering compilation time is redundant)",
        flags: "write denyoom noscript", tips: &["request_policy:all_shards", "response_policy:all_succeeded"],
    }
    /// Loads what DUMP returned.
    function Restore "FUNCTION RESTORE serialized-value policy=[FLUSH | APPEND | REPLACE]" => functions::change(functions::restore) {
        group: Scripting, since: "7.0.0", cost: "O(N) where N is the number of functions on the payload",
        flags: "write denyoom noscript", tips: &["request_policy:all_shards", "response_policy:all_succeeded"],
    } with RESTORES_FUNCTIONS
    /// Tells of the function that runs.
    function Stats "FUNCTION STATS" => functions::stats {
        group: Scripting, since: "7.0.0", cost: "O(1)", flags: "noscript allow_busy",
        tips: &["nondeterministic_output", "request_policy:all_shards", "response_policy:special"],
    }
    } };
}
