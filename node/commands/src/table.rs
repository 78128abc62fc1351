//! The command table: one entry per command or subcommand, in the order of `COMMAND`.
//!
//! The doc comment of an entry is the summary that `COMMAND DOCS` returns, and must fit on one
//! line. The command reference in the manual is generated from this table.

/// Calls the macro `$then` with every entry of the command table.
///
/// `$then` receives `#[doc = "summary"] kind name "syntax" { field: value, }` for each entry, in
/// the order of [`Table::all`](crate::Table::all):
///
/// ```
/// macro_rules! syntaxes {
///     ($(#[doc = $summary:literal] $kind:ident $name:ident $syntax:literal $fields:tt)*) => {
///         [$($syntax),*]
///     };
/// }
/// let syntaxes: [&str; shoal_commands::COMMAND_COUNT] = shoal_commands::table!(syntaxes);
/// assert_eq!(syntaxes[0], "GET key");
/// ```
///
/// # Writing an entry
///
/// ```text
/// /// Stores strings at several keys atomically.
/// fn mset "MSET (key value)..." {
///     group: String, since: "1.0.1", cost: "O(N)", flags: "write denyoom", keys: "OW update",
/// }
/// /// Resumes the clients that CLIENT PAUSE has paused.
/// client Unpause "CLIENT UNPAUSE" => client_control::unpause {
///     group: Connection, since: "6.2.0", cost: "O(N)", flags: "admin noscript loading stale",
/// } with ALLOW_PAUSED
/// ```
///
/// - **Kind and name.** `fn mset` is executed by the function `mset` of `shoal-keyspace`.
///   `container` only groups the subcommands in the entries that follow. Any other kind (`node`,
///   or the name of a container) marks a command that the node executes itself.
/// - **Syntax.** `[optional]`, `(one | other)`, `repeated...`, `TOKEN argument`. Argument types and
///   the names in `COMMAND DOCS` are inferred, or given as in `min:string` and `by=(...)`. The
///   syntax determines the arity and the positions of the keys.
/// - **`=> handler`** names the function of `shoal-core` that executes a node command. Entries that
///   share a function can pass it one more argument: `=> help::show(help::CLIENT)`.
/// - **Fields.** `keys` has the key flags in the order of the syntax: `"OW update, RO access"`.
///   `rules` replaces it if the syntax does not locate the keys. `acl` lists the categories if the
///   flags and the group do not imply them. `Entry` in `rows.rs` documents the other fields.
/// - **`with`** lists the [`Attributes`](crate::Attributes) of the command: the special cases that
///   a server must handle and `COMMAND` does not report. The attributes of a container's entry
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

/// Calls the macro `$then` with the command table entries, after removing their handlers and
/// attributes.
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

/// Calls the macro `$then` with `$prefix` and the complete command table entries, including
/// handlers and attributes. It is designed for Shoal's own crates, which supply those handlers.
#[doc(hidden)]
#[macro_export]
macro_rules! full_table {
    ($($then:ident)::+ $(, $prefix:tt)?) => { $($then)::+! { $($prefix)?
    /// Returns the string stored at a key.
    fn get "GET key" {
        group: String, since: "1.0.0", cost: "O(1)", flags: "readonly fast", keys: "RO access",
    }
    /// Returns the string stored at a key, and deletes the key.
    fn getdel "GETDEL key" {
        group: String, since: "6.2.0", cost: "O(1)", flags: "write fast", keys: "RW access delete",
    }
    /// Returns the string stored at a key, and optionally sets or removes its TTL.
    fn getex "GETEX key [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST]" {
        group: String, since: "6.2.0", cost: "O(1)", flags: "write fast", keys: "RW access update",
        note: "RW and UPDATE because it changes the TTL",
    }
    /// Stores a string at a key, and returns the previous string.
    fn getset "GETSET key value" {
        group: String, since: "1.0.0", cost: "O(1)", flags: "write denyoom fast", keys: "RW access update",
        deprecated: Some(("6.2.0", "`SET` with the `GET` argument")),
    }
    /// Returns the strings stored at several keys.
    fn mget "MGET key..." {
        group: String, since: "1.0.0", cost: "O(N) where N is the number of keys", flags: "readonly fast",
        keys: "RO access", tips: &["request_policy:multi_shard"],
    }
    /// Stores strings at several keys atomically.
    fn mset "MSET (key value)..." {
        group: String, since: "1.0.1", cost: "O(N) where N is the number of keys", flags: "write denyoom",
        keys: "OW update", tips: &["request_policy:multi_shard", "response_policy:all_succeeded"],
    }
    /// Stores strings at several keys atomically, if none of the keys exists.
    fn msetnx "MSETNX (key value)..." {
        group: String, since: "1.0.1", cost: "O(N) where N is the number of keys", flags: "write denyoom",
        keys: "OW insert",
    }
    /// Stores a string at a key, with a TTL in milliseconds.
    fn psetex "PSETEX key milliseconds value" {
        group: String, since: "2.6.0", cost: "O(1)", flags: "write denyoom", keys: "OW update",
    }
    /// Stores a string at a key, replacing an existing value of any type.
    fn set "SET key value [NX | XX] [IFEQ comparison-value | IFNE comparison-value | IFDEQ comparison-digest | IFDNE comparison-digest] [GET] [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]" {
        group: String, since: "1.0.0", cost: "O(1)", flags: "write denyoom", keys: "RW access update variable_flags",
        note: "RW and ACCESS due to the optional `GET` argument",
        added: "2.6.12 condition EX PX; 6.0.0 KEEPTTL; 6.2.0 GET EXAT PXAT; 8.4.0 comparison",
        history: &[
            ("2.6.12", "Added `EX`, `PX`, `NX` and `XX`."),
            ("6.0.0", "Added `KEEPTTL`."),
            ("6.2.0", "Added `GET`, `EXAT` and `PXAT`."),
            ("7.0.0", "`NX` and `GET` can be combined."),
            ("8.4.0", "Added `IFEQ`, `IFNE`, `IFDEQ` and `IFDNE`."),
        ],
    } with QUICK
    /// Stores a string at a key, with a TTL in seconds.
    fn setex "SETEX key seconds value" {
        group: String, since: "2.0.0", cost: "O(1)", flags: "write denyoom", keys: "OW update",
    }
    /// Stores a string at a key, if the key does not exist.
    fn setnx "SETNX key value" {
        group: String, since: "1.0.0", cost: "O(1)", flags: "write denyoom fast", keys: "OW insert",
    }
    /// Stores strings at several keys atomically, with an optional TTL and condition.
    fn msetex "MSETEX numkeys (key value)... [NX | XX] [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]" {
        group: String, since: "8.4.0", cost: "O(N) where N is the number of keys", flags: "write denyoom movablekeys",
        keys: "OW update", tips: &["request_policy:multi_shard", "response_policy:all_succeeded"],
    }
    /// Deletes a key, optionally depending on its string value or digest.
    fn delex "DELEX key [IFEQ comparison-value | IFNE comparison-value | IFDEQ comparison-digest | IFDNE comparison-digest]" {
        group: String, since: "8.4.0", cost: "O(1), or O(N) for a string of N bytes whose digest is compared",
        flags: "write fast", keys: "RW delete variable_flags",
    }
    /// Deletes a key if its string value equals the given value.
    fn delifeq "DELIFEQ key value" {
        group: String, since: "9.0.0", cost: "O(1)", flags: "write fast", keys: "RM delete",
    }
    /// Returns a hash of a string value, for use with IFDEQ and IFDNE.
    fn digest "DIGEST key" {
        group: String, since: "8.4.0", cost: "O(N) where N is the length of the string", flags: "readonly fast",
        keys: "RO access",
    }
    /// Increments a number within optional bounds, and can set or remove its TTL.
    fn increx "INCREX key [NX | XX] increment=[BYINT increment | BYFLOAT increment:double] [LBOUND lowerbound] [UBOUND upperbound] [SATURATE] [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST] [ENX]" {
        group: String, since: "8.8.0", cost: "O(1)", flags: "write denyoom fast", keys: "RW access update",
    }
    /// Appends bytes to a string, creating the key if needed.
    fn append "APPEND key value" {
        group: String, since: "2.0.0", cost: "O(M) where M is the length of the appended value",
        flags: "write denyoom fast", keys: "RW insert",
    }
    /// Subtracts one from the integer stored at a key.
    fn decr "DECR key" {
        group: String, since: "1.0.0", cost: "O(1)", flags: "write denyoom fast", keys: "RW access update",
    }
    /// Subtracts the given amount from the integer stored at a key.
    fn decrby "DECRBY key decrement" {
        group: String, since: "1.0.0", cost: "O(1)", flags: "write denyoom fast", keys: "RW access update",
    }
    /// Returns the bytes of a string between two offsets.
    fn getrange "GETRANGE key start end" {
        group: String, since: "2.4.0", cost: "O(N) where N is the length of the result", flags: "readonly",
        keys: "RO access",
    }
    /// Adds one to the integer stored at a key.
    fn incr "INCR key" {
        group: String, since: "1.0.0", cost: "O(1)", flags: "write denyoom fast", keys: "RW access update",
    }
    /// Adds the given amount to the integer stored at a key.
    fn incrby "INCRBY key increment" {
        group: String, since: "1.0.0", cost: "O(1)", flags: "write denyoom fast", keys: "RW access update",
    }
    /// Adds the given amount to the floating-point number stored at a key.
    fn incrbyfloat "INCRBYFLOAT key increment:double" {
        group: String, since: "2.6.0", cost: "O(1)", flags: "write denyoom fast", keys: "RW access update",
    }
    /// Finds the longest common subsequence of two strings.
    fn lcs "LCS key1 key2 [LEN] [IDX] [MINMATCHLEN min-match-len] [WITHMATCHLEN]" {
        group: String, since: "7.0.0", cost: "O(N*M) where N and M are the lengths of the strings", flags: "readonly",
        rules: &[KeySpec::range(1, 1, 1, READ)],
    }
    /// Overwrites the bytes of a string, starting at an offset.
    fn setrange "SETRANGE key offset value" {
        group: String, since: "2.2.0", cost: "O(M) where M is the length of the value", flags: "write denyoom",
        keys: "RW update",
    }
    /// Returns the length in bytes of the string stored at a key.
    fn strlen "STRLEN key" {
        group: String, since: "2.2.0", cost: "O(1)", flags: "readonly fast", keys: "RO",
    }
    /// Returns the bytes of a string between two offsets.
    fn substr "SUBSTR key start end" {
        group: String, since: "1.0.0", cost: "O(N) where N is the length of the result", flags: "readonly",
        keys: "RO access", deprecated: Some(("2.0.0", "`GETRANGE`")),
    }
    /// Counts the 1 bits in a string, or in a range of the string.
    fn bitcount "BITCOUNT key range=[start end-unit-block=[end [BYTE | BIT]]]" {
        group: Bitmap, since: "2.6.0", cost: "O(N)", flags: "readonly", keys: "RO access", added: "7.0.0 unit",
        history: &[("7.0.0", "Added `BYTE` and `BIT`.")],
    }
    /// Reads, writes and increments integer fields at bit offsets in a string.
    fn bitfield "BITFIELD key operation=[GET get-block=(encoding offset) | write=([OVERFLOW overflow-block=(WRAP | SAT | FAIL)] write-operation=(SET set-block=(encoding offset value:integer) | INCRBY incrby-block=(encoding offset increment)))]..." {
        group: Bitmap, since: "3.2.0", cost: "O(1) for each operation", flags: "write denyoom",
        keys: "RW access update variable_flags", note: "This command allows both access and modification of the key",
    }
    /// Reads integer fields at bit offsets in a string.
    fn bitfield_ro "BITFIELD_RO key [GET get-block=(encoding offset)]..." {
        group: Bitmap, since: "6.0.0", cost: "O(1) for each operation", flags: "readonly fast",
        keys: "RO access",
    }
    /// Combines strings with a bitwise operation, and stores the result.
    fn bitop "BITOP operation=(AND | OR | XOR | NOT | DIFF | DIFF1 | ANDOR | ONE) destkey key..." {
        group: Bitmap, since: "2.6.0", cost: "O(N)", flags: "write denyoom", keys: "OW update, RO access",
    }
    /// Returns the position of the first 1 bit or 0 bit in a string.
    fn bitpos "BITPOS key bit range=[start end-unit-block=[end [BYTE | BIT]]]" {
        group: Bitmap, since: "2.8.7", cost: "O(N)", flags: "readonly", keys: "RO access", added: "7.0.0 unit",
        history: &[("7.0.0", "Added `BYTE` and `BIT`.")],
    }
    /// Returns the bit at an offset in a string.
    fn getbit "GETBIT key offset" {
        group: Bitmap, since: "2.2.0", cost: "O(1)", flags: "readonly fast", keys: "RO access",
    }
    /// Sets or clears the bit at an offset in a string, creating the key if needed.
    fn setbit "SETBIT key offset value:integer" {
        group: Bitmap, since: "2.2.0", cost: "O(1)", flags: "write denyoom", keys: "RW access update",
    }
    /// Adds elements to a HyperLogLog, creating the key if needed.
    fn pfadd "PFADD key [element...]" {
        group: HyperLogLog, since: "2.8.9", cost: "O(1) for each element", flags: "write denyoom fast",
        keys: "RW insert",
    }
    /// Estimates the number of distinct elements in one or more HyperLogLogs.
    fn pfcount "PFCOUNT key..." {
        group: HyperLogLog, since: "2.8.9",
        cost: "O(1) for one key, whose estimate is cached; O(N) with a large constant for N keys",
        flags: "readonly may_replicate", keys: "RW access",
        note: "RW because it may change the internal representation of the key, and propagate to replicas",
    }
    /// Inspects or converts the internal representation of a HyperLogLog.
    fn pfdebug "PFDEBUG subcommand key" {
        group: HyperLogLog, since: "2.8.9", cost: "N/A", flags: "write denyoom admin", keys: "RW access",
        internal: true,
    }
    /// Merges HyperLogLogs into the destination HyperLogLog.
    fn pfmerge "PFMERGE destkey [sourcekey...]" {
        group: HyperLogLog, since: "2.8.9", cost: "O(N) with a large constant, where N is the number of keys",
        flags: "write denyoom", keys: "RW access insert, RO access",
    }
    /// Tests the HyperLogLog implementation.
    fn pfselftest "PFSELFTEST" {
        group: HyperLogLog, since: "2.8.9", cost: "N/A", flags: "admin", internal: true,
    } with NEEDS_ONE_SERVER
    /// Deletes fields from a hash. Deleting the last field deletes the key.
    fn hdel "HDEL key field..." {
        group: Hash, since: "2.0.0", cost: "O(N) where N is the number of fields", flags: "write fast",
        keys: "RW delete", history: &[("2.4.0", "Accepts several fields.")],
    }
    /// Returns whether a hash contains a field.
    fn hexists "HEXISTS key field" {
        group: Hash, since: "2.0.0", cost: "O(1)", flags: "readonly fast", keys: "RO",
    }
    /// Returns the value of a hash field.
    fn hget "HGET key field" {
        group: Hash, since: "2.0.0", cost: "O(1)", flags: "readonly fast", keys: "RO access",
    }
    /// Returns all fields and values of a hash.
    fn hgetall "HGETALL key" {
        group: Hash, since: "2.0.0", cost: "O(N) where N is the size of the hash", flags: "readonly", keys: "RO access",
        tips: &["nondeterministic_output_order"],
    }
    /// Sets the TTL of hash fields, in seconds.
    fn hexpire "HEXPIRE key seconds condition=[NX | XX | GT | LT] fields=(FIELDS numfields field...)" {
        group: Hash, since: "7.4.0", cost: "O(N) where N is the number of fields given", flags: "write fast",
        keys: "RW update",
    }
    /// Sets the expiration time of hash fields, as a Unix time in seconds.
    fn hexpireat "HEXPIREAT key unix-time-seconds condition=[NX | XX | GT | LT] fields=(FIELDS numfields field...)" {
        group: Hash, since: "7.4.0", cost: "O(N) where N is the number of fields given", flags: "write fast",
        keys: "RW update",
    }
    /// Returns the expiration time of hash fields, as a Unix time in seconds.
    fn hexpiretime "HEXPIRETIME key fields=(FIELDS numfields field...)" {
        group: Hash, since: "7.4.0", cost: "O(N) where N is the number of fields given", flags: "readonly fast",
        keys: "RO access",
    }
    /// Returns the values of hash fields, and deletes the fields.
    fn hgetdel "HGETDEL key fields=(FIELDS numfields field...)" {
        group: Hash, since: "8.0.0", cost: "O(N) where N is the number of fields given", flags: "write fast",
        keys: "RW access delete",
    }
    /// Returns the values of hash fields, and optionally sets or removes their TTL.
    fn hgetex "HGETEX key [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST] fields=(FIELDS numfields field...)" {
        group: Hash, since: "8.0.0", cost: "O(N) where N is the number of fields given", flags: "write fast",
        keys: "RW access update",
    }
    /// Adds the given amount to the integer in a hash field.
    fn hincrby "HINCRBY key field increment" {
        group: Hash, since: "2.0.0", cost: "O(1)", flags: "write denyoom fast", keys: "RW access update",
    }
    /// Adds the given amount to the floating-point number in a hash field.
    fn hincrbyfloat "HINCRBYFLOAT key field increment:double" {
        group: Hash, since: "2.6.0", cost: "O(1)", flags: "write denyoom fast", keys: "RW access update",
    }
    /// Returns all field names of a hash.
    fn hkeys "HKEYS key" {
        group: Hash, since: "2.0.0", cost: "O(N) where N is the size of the hash", flags: "readonly", keys: "RO access",
        tips: &["nondeterministic_output_order"],
    }
    /// Counts the fields of a hash.
    fn hlen "HLEN key" {
        group: Hash, since: "2.0.0", cost: "O(1)", flags: "readonly fast", keys: "RO",
    }
    /// Returns the values of several hash fields.
    fn hmget "HMGET key field..." {
        group: Hash, since: "2.0.0", cost: "O(N) where N is the number of fields", flags: "readonly fast",
        keys: "RO access",
    }
    /// Sets several hash fields.
    fn hmset "HMSET key (field value)..." {
        group: Hash, since: "2.0.0", cost: "O(N) where N is the number of fields", flags: "write denyoom fast",
        keys: "RW update", deprecated: Some(("4.0.0", "`HSET` with several fields")),
    }
    /// Removes the TTL of hash fields.
    fn hpersist "HPERSIST key fields=(FIELDS numfields field...)" {
        group: Hash, since: "7.4.0", cost: "O(N) where N is the number of fields given", flags: "write fast",
        keys: "RW update",
    }
    /// Sets the TTL of hash fields, in milliseconds.
    fn hpexpire "HPEXPIRE key milliseconds condition=[NX | XX | GT | LT] fields=(FIELDS numfields field...)" {
        group: Hash, since: "7.4.0", cost: "O(N) where N is the number of fields given", flags: "write fast",
        keys: "RW update",
    }
    /// Sets the expiration time of hash fields, as a Unix time in milliseconds.
    fn hpexpireat "HPEXPIREAT key unix-time-milliseconds condition=[NX | XX | GT | LT] fields=(FIELDS numfields field...)" {
        group: Hash, since: "7.4.0", cost: "O(N) where N is the number of fields given", flags: "write fast",
        keys: "RW update",
    }
    /// Returns the expiration time of hash fields, as a Unix time in milliseconds.
    fn hpexpiretime "HPEXPIRETIME key fields=(FIELDS numfields field...)" {
        group: Hash, since: "7.4.0", cost: "O(N) where N is the number of fields given", flags: "readonly fast",
        keys: "RO access",
    }
    /// Returns the remaining TTL of hash fields, in milliseconds.
    fn hpttl "HPTTL key fields=(FIELDS numfields field...)" {
        group: Hash, since: "7.4.0", cost: "O(N) where N is the number of fields given", flags: "readonly fast",
        keys: "RO access",
    }
    /// Returns random fields of a hash.
    fn hrandfield "HRANDFIELD key options=[count [WITHVALUES]]" {
        group: Hash, since: "6.2.0", cost: "O(N) where N is the number of fields returned", flags: "readonly",
        keys: "RO access", tips: &["nondeterministic_output"],
    }
    /// Iterates over the fields and values of a hash with a cursor.
    fn hscan "HSCAN key cursor [MATCH pattern] [COUNT count] [NOVALUES]" {
        group: Hash, since: "2.8.0", cost: "O(1) per call, O(N) for all N fields", flags: "readonly", keys: "RO access",
        tips: &["nondeterministic_output"],
    }
    /// Sets fields of a hash, creating the key if needed.
    fn hset "HSET key (field value)..." {
        group: Hash, since: "2.0.0", cost: "O(N) where N is the number of fields", flags: "write denyoom fast",
        keys: "RW update", history: &[("4.0.0", "Accepts several fields and values.")],
    }
    /// Sets hash fields, with an optional TTL and conditions.
    fn hsetex "HSETEX key key-condition=[NX | XX] condition=[FNX | FXX] [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL] fields=(FIELDS numfields data=(field value)...)" {
        group: Hash, since: "8.0.0", cost: "O(N) where N is the number of fields given", flags: "write denyoom fast",
        keys: "RW insert",
    }
    /// Sets a hash field, if the field does not exist.
    fn hsetnx "HSETNX key field value" {
        group: Hash, since: "2.0.0", cost: "O(1)", flags: "write denyoom fast", keys: "RW insert",
    }
    /// Returns the length in bytes of the value of a hash field.
    fn hstrlen "HSTRLEN key field" {
        group: Hash, since: "3.2.0", cost: "O(1)", flags: "readonly fast", keys: "RO",
    }
    /// Returns the remaining TTL of hash fields, in seconds.
    fn httl "HTTL key fields=(FIELDS numfields field...)" {
        group: Hash, since: "7.4.0", cost: "O(N) where N is the number of fields given", flags: "readonly fast",
        keys: "RO access",
    }
    /// Returns all values of a hash, without the field names.
    fn hvals "HVALS key" {
        group: Hash, since: "2.0.0", cost: "O(N) where N is the size of the hash", flags: "readonly", keys: "RO access",
        tips: &["nondeterministic_output_order"],
    }
    /// Adds members to a set, creating the key if needed.
    fn sadd "SADD key member..." {
        group: Set, since: "1.0.0", cost: "O(N) where N is the number of members", flags: "write denyoom fast",
        keys: "RW insert", history: &[("2.4.0", "Accepts several members.")],
    }
    /// Counts the members of a set.
    fn scard "SCARD key" {
        group: Set, since: "1.0.0", cost: "O(1)", flags: "readonly fast", keys: "RO",
    }
    /// Returns the members of the first set that are in none of the other sets.
    fn sdiff "SDIFF key..." {
        group: Set, since: "1.0.0", cost: "O(N) where N is the number of members of all sets", flags: "readonly",
        keys: "RO access", tips: &["nondeterministic_output_order"],
    }
    /// Stores the members of the first set that are in none of the other sets.
    fn sdiffstore "SDIFFSTORE destination key..." {
        group: Set, since: "1.0.0", cost: "O(N) where N is the number of members of all sets", flags: "write denyoom",
        keys: "OW update, RO access",
    }
    /// Returns the intersection of the given sets.
    fn sinter "SINTER key..." {
        group: Set, since: "1.0.0", cost: "O(N*M) where N is the size of the smallest set and M the number of sets",
        flags: "readonly", keys: "RO access", tips: &["nondeterministic_output_order"],
    }
    /// Counts the members in the intersection of the given sets.
    fn sintercard "SINTERCARD numkeys key... [LIMIT limit]" {
        group: Set, since: "7.0.0", cost: "O(N*M) where N is the size of the smallest set and M the number of sets",
        flags: "readonly movablekeys", keys: "RO access",
    }
    /// Stores the intersection of the given sets at the destination key.
    fn sinterstore "SINTERSTORE destination key..." {
        group: Set, since: "1.0.0", cost: "O(N*M) where N is the size of the smallest set and M the number of sets",
        flags: "write denyoom", keys: "RW update, RO access",
    }
    /// Returns whether a set contains a member.
    fn sismember "SISMEMBER key member" {
        group: Set, since: "1.0.0", cost: "O(1)", flags: "readonly fast", keys: "RO",
    }
    /// Returns every member of a set.
    fn smembers "SMEMBERS key" {
        group: Set, since: "1.0.0", cost: "O(N) where N is the size of the set", flags: "readonly", keys: "RO access",
        tips: &["nondeterministic_output_order"],
    }
    /// Returns, for each given member, whether a set contains that member.
    fn smismember "SMISMEMBER key member..." {
        group: Set, since: "6.2.0", cost: "O(N) where N is the number of members given", flags: "readonly fast",
        keys: "RO access",
    }
    /// Moves a member from the source set to the destination set.
    fn smove "SMOVE source destination member" {
        group: Set, since: "1.0.0", cost: "O(1)", flags: "write fast", keys: "RW access delete, RW insert",
    }
    /// Removes and returns random members of a set.
    fn spop "SPOP key [count]" {
        group: Set, since: "1.0.0", cost: "O(N) where N is the number of members returned", flags: "write fast",
        keys: "RW access delete", added: "3.2.0 count", tips: &["nondeterministic_output"],
        history: &[("3.2.0", "Added `count`.")],
    }
    /// Returns random members of a set.
    fn srandmember "SRANDMEMBER key [count]" {
        group: Set, since: "1.0.0", cost: "O(N) where N is the number of members returned", flags: "readonly",
        keys: "RO access", added: "2.6.0 count", tips: &["nondeterministic_output"],
        history: &[("2.6.0", "Added `count`.")],
    }
    /// Removes members from a set. Removing the last member deletes the key.
    fn srem "SREM key member..." {
        group: Set, since: "1.0.0", cost: "O(N) where N is the number of members", flags: "write fast",
        keys: "RW delete", history: &[("2.4.0", "Accepts several members.")],
    }
    /// Iterates over the members of a set with a cursor.
    fn sscan "SSCAN key cursor [MATCH pattern] [COUNT count]" {
        group: Set, since: "2.8.0", cost: "O(1) per call, O(N) for all N members", flags: "readonly", keys: "RO access",
        tips: &["nondeterministic_output"],
    }
    /// Returns the union of the given sets.
    fn sunion "SUNION key..." {
        group: Set, since: "1.0.0", cost: "O(N) where N is the number of members of all sets", flags: "readonly",
        keys: "RO access", tips: &["nondeterministic_output_order"],
    }
    /// Stores the union of the given sets at the destination key.
    fn sunionstore "SUNIONSTORE destination key..." {
        group: Set, since: "1.0.0", cost: "O(N) where N is the number of members of all sets", flags: "write denyoom",
        keys: "OW update, RO access",
    }
    /// Pops members from the first non-empty sorted set. Blocks if all are empty.
    fn bzmpop "BZMPOP timeout numkeys key... where=(MIN | MAX) [COUNT count]" {
        group: SortedSet, since: "7.0.0", cost: "O(K)+O(M*log(N)) for K keys, N members and M popped members",
        flags: "write blocking movablekeys", keys: "RW access delete",
    }
    /// Like ZPOPMAX on the first non-empty sorted set, but blocks if all are empty.
    fn bzpopmax "BZPOPMAX key... timeout" {
        group: SortedSet, since: "5.0.0", cost: "O(log(N)) where N is the number of members",
        flags: "write blocking fast", keys: "RW access delete",
        history: &[("6.0.0", "`timeout` can be fractional.")],
    }
    /// Like ZPOPMIN on the first non-empty sorted set, but blocks if all are empty.
    fn bzpopmin "BZPOPMIN key... timeout" {
        group: SortedSet, since: "5.0.0", cost: "O(log(N)) where N is the number of members",
        flags: "write blocking fast", keys: "RW access delete",
        history: &[("6.0.0", "`timeout` can be fractional.")],
    }
    /// Adds sorted set members or updates their scores, creating the key if needed.
    fn zadd "ZADD key [NX | XX] [GT | LT] [CH] [INCR] data=(score member)..." {
        group: SortedSet, since: "1.2.0", cost: "O(log(N)) for each member, where N is the number of members",
        flags: "write denyoom fast", keys: "RW update", added: "3.0.2 condition CH INCR; 6.2.0 comparison",
        history: &[
            ("2.4.0", "Accepts several members."),
            ("3.0.2", "Added `XX`, `NX`, `CH` and `INCR`."),
            ("6.2.0", "Added `GT` and `LT`."),
        ],
    }
    /// Counts the members of a sorted set.
    fn zcard "ZCARD key" {
        group: SortedSet, since: "1.2.0", cost: "O(1)", flags: "readonly fast", keys: "RO",
    }
    /// Adds the given amount to the score of a sorted set member.
    fn zincrby "ZINCRBY key increment member" {
        group: SortedSet, since: "1.2.0", cost: "O(log(N)) where N is the number of members",
        flags: "write denyoom fast", keys: "RW access update",
    }
    /// Removes and returns members of the first non-empty sorted set.
    fn zmpop "ZMPOP numkeys key... where=(MIN | MAX) [COUNT count]" {
        group: SortedSet, since: "7.0.0", cost: "O(K)+O(M*log(N)) for K keys, N members and M popped members",
        flags: "write movablekeys", keys: "RW access delete",
    }
    /// Returns the scores of several sorted set members.
    fn zmscore "ZMSCORE key member..." {
        group: SortedSet, since: "6.2.0", cost: "O(N) where N is the number of members given",
        flags: "readonly fast", keys: "RO access",
    }
    /// Removes and returns the sorted set members with the highest scores.
    fn zpopmax "ZPOPMAX key [count]" {
        group: SortedSet, since: "5.0.0", cost: "O(M*log(N)) for N members and M popped members", flags: "write fast",
        keys: "RW access delete",
    }
    /// Removes and returns the sorted set members with the lowest scores.
    fn zpopmin "ZPOPMIN key [count]" {
        group: SortedSet, since: "5.0.0", cost: "O(M*log(N)) for N members and M popped members", flags: "write fast",
        keys: "RW access delete",
    }
    /// Returns random members of a sorted set.
    fn zrandmember "ZRANDMEMBER key options=[count [WITHSCORES]]" {
        group: SortedSet, since: "6.2.0", cost: "O(N) where N is the number of members returned", flags: "readonly",
        keys: "RO access", tips: &["nondeterministic_output"],
    }
    /// Returns the rank of a sorted set member, counted from the lowest score.
    fn zrank "ZRANK key member [WITHSCORE]" {
        group: SortedSet, since: "2.0.0", cost: "O(log(N)) where N is the number of members", flags: "readonly fast",
        keys: "RO access", history: &[("7.2.0", "Added `WITHSCORE`.")],
    }
    /// Removes members from a sorted set. Removing the last member deletes the key.
    fn zrem "ZREM key member..." {
        group: SortedSet, since: "1.2.0", cost: "O(M*log(N)) for N members and M removed members", flags: "write fast",
        keys: "RW delete", history: &[("2.4.0", "Accepts several members.")],
    }
    /// Returns the rank of a sorted set member, counted from the highest score.
    fn zrevrank "ZREVRANK key member [WITHSCORE]" {
        group: SortedSet, since: "2.0.0", cost: "O(log(N)) where N is the number of members", flags: "readonly fast",
        keys: "RO access", history: &[("7.2.0", "Added `WITHSCORE`.")],
    }
    /// Iterates over the members and scores of a sorted set with a cursor.
    fn zscan "ZSCAN key cursor [MATCH pattern] [COUNT count] [NOSCORES]" {
        group: SortedSet, since: "2.8.0", cost: "O(1) per call, O(N) for all N members", flags: "readonly",
        keys: "RO access", tips: &["nondeterministic_output"],
    }
    /// Returns the score of a sorted set member.
    fn zscore "ZSCORE key member" {
        group: SortedSet, since: "1.2.0", cost: "O(1)", flags: "readonly fast", keys: "RO access",
    }
    /// Counts the sorted set members in a score range.
    fn zcount "ZCOUNT key min:double max:double" {
        group: SortedSet, since: "2.0.0", cost: "O(log(N)) where N is the number of members", flags: "readonly fast",
        keys: "RO access",
    }
    /// Counts the members in a lexicographic range. Assumes equal scores.
    fn zlexcount "ZLEXCOUNT key min max" {
        group: SortedSet, since: "2.8.9", cost: "O(log(N)) where N is the number of members", flags: "readonly fast",
        keys: "RO access",
    }
    /// Returns the sorted set members in a rank, score or lexicographic range.
    fn zrange "ZRANGE key start:string stop:string [BYSCORE | BYLEX] [REV] [LIMIT (offset count)] [WITHSCORES]" {
        group: SortedSet, since: "1.2.0",
        cost: "O(log(N)+M) for N members in the sorted set and M members in the range", flags: "readonly",
        keys: "RO access", added: "6.2.0 sortby REV LIMIT",
        history: &[("6.2.0", "Added `REV`, `BYSCORE`, `BYLEX` and `LIMIT`.")],
    }
    /// Returns the members in a lexicographic range. Assumes equal scores.
    fn zrangebylex "ZRANGEBYLEX key min max [LIMIT (offset count)]" {
        group: SortedSet, since: "2.8.9",
        cost: "O(log(N)+M) for N members in the sorted set and M members in the range", flags: "readonly",
        keys: "RO access", deprecated: Some(("6.2.0", "`ZRANGE` with the `BYLEX` argument")),
    }
    /// Returns the sorted set members in a score range.
    fn zrangebyscore "ZRANGEBYSCORE key min:double max:double [WITHSCORES] [LIMIT (offset count)]" {
        group: SortedSet, since: "1.0.5",
        cost: "O(log(N)+M) for N members in the sorted set and M members in the range", flags: "readonly",
        keys: "RO access", added: "2.0.0 WITHSCORES", history: &[("2.0.0", "Added `WITHSCORES`.")],
        deprecated: Some(("6.2.0", "`ZRANGE` with the `BYSCORE` argument")),
    }
    /// Stores the sorted set members in a rank, score or lexicographic range.
    fn zrangestore "ZRANGESTORE dst src min max [BYSCORE | BYLEX] [REV] [LIMIT (offset count)]" {
        group: SortedSet, since: "6.2.0",
        cost: "O(log(N)+M) for N members in the sorted set and M members in the range", flags: "write denyoom",
        keys: "OW update, RO access",
    }
    /// Removes the members in a lexicographic range. Assumes equal scores.
    fn zremrangebylex "ZREMRANGEBYLEX key min max" {
        group: SortedSet, since: "2.8.9",
        cost: "O(log(N)+M) for N members in the sorted set and M members in the range", flags: "write",
        keys: "RW delete",
    }
    /// Removes the sorted set members in a rank range.
    fn zremrangebyrank "ZREMRANGEBYRANK key start stop" {
        group: SortedSet, since: "2.0.0",
        cost: "O(log(N)+M) for N members in the sorted set and M members in the range", flags: "write",
        keys: "RW delete",
    }
    /// Removes the sorted set members in a score range.
    fn zremrangebyscore "ZREMRANGEBYSCORE key min:double max:double" {
        group: SortedSet, since: "1.2.0",
        cost: "O(log(N)+M) for N members in the sorted set and M members in the range", flags: "write",
        keys: "RW delete",
    }
    /// Returns the sorted set members in a rank range, highest score first.
    fn zrevrange "ZREVRANGE key start stop [WITHSCORES]" {
        group: SortedSet, since: "1.2.0",
        cost: "O(log(N)+M) for N members in the sorted set and M members in the range", flags: "readonly",
        keys: "RO access", deprecated: Some(("6.2.0", "`ZRANGE` with the `REV` argument")),
    }
    /// Returns the sorted set members in a lexicographic range, in descending order.
    fn zrevrangebylex "ZREVRANGEBYLEX key max min [LIMIT (offset count)]" {
        group: SortedSet, since: "2.8.9",
        cost: "O(log(N)+M) for N members in the sorted set and M members in the range", flags: "readonly",
        keys: "RO access", deprecated: Some(("6.2.0", "`ZRANGE` with the `REV` and `BYLEX` arguments")),
    }
    /// Returns the sorted set members in a score range, highest score first.
    fn zrevrangebyscore "ZREVRANGEBYSCORE key max:double min:double [WITHSCORES] [LIMIT (offset count)]" {
        group: SortedSet, since: "2.2.0",
        cost: "O(log(N)+M) for N members in the sorted set and M members in the range", flags: "readonly",
        keys: "RO access", history: &[("2.1.6", "`min` and `max` can be exclusive.")],
        deprecated: Some(("6.2.0", "`ZRANGE` with the `REV` and `BYSCORE` arguments")),
    }
    /// Returns the members of the first sorted set that no other given set contains.
    fn zdiff "ZDIFF numkeys key... [WITHSCORES]" {
        group: SortedSet, since: "6.2.0",
        cost: "O(N)+O(M*log(M)) for N members in all inputs and M members in the result", flags: "readonly movablekeys",
        keys: "RO access",
    }
    /// Stores the members of the first sorted set that no other given set contains.
    fn zdiffstore "ZDIFFSTORE destination numkeys key..." {
        group: SortedSet, since: "6.2.0",
        cost: "O(N)+O(M*log(M)) for N members in all inputs and M members in the result",
        flags: "write denyoom movablekeys", keys: "OW update, RO access",
    }
    /// Returns the intersection of the given sorted sets.
    fn zinter "ZINTER numkeys key... [WEIGHTS weight...] [AGGREGATE (SUM | MIN | MAX | COUNT)] [WITHSCORES]" {
        group: SortedSet, since: "6.2.0",
        cost: "O(N*K)+O(M*log(M)) for K inputs, N members in the smallest input and M in the result",
        flags: "readonly movablekeys", keys: "RO access",
    }
    /// Counts the members in the intersection of the given sorted sets.
    fn zintercard "ZINTERCARD numkeys key... [LIMIT limit]" {
        group: SortedSet, since: "7.0.0", cost: "O(N*K) for K inputs and N members in the smallest input",
        flags: "readonly movablekeys", keys: "RO access",
    }
    /// Stores the intersection of the given sorted sets at the destination key.
    fn zinterstore "ZINTERSTORE destination numkeys key... [WEIGHTS weight...] [AGGREGATE (SUM | MIN | MAX | COUNT)]" {
        group: SortedSet, since: "2.0.0",
        cost: "O(N*K)+O(M*log(M)) for K inputs, N members in the smallest input and M in the result",
        flags: "write denyoom movablekeys", keys: "OW update, RO access",
    }
    /// Returns the union of the given sorted sets.
    fn zunion "ZUNION numkeys key... [WEIGHTS weight...] [AGGREGATE (SUM | MIN | MAX | COUNT)] [WITHSCORES]" {
        group: SortedSet, since: "6.2.0",
        cost: "O(N)+O(M*log(M)) for N members in all inputs and M members in the result", flags: "readonly movablekeys",
        keys: "RO access",
    }
    /// Stores the union of the given sorted sets at the destination key.
    fn zunionstore "ZUNIONSTORE destination numkeys key... [WEIGHTS weight...] [AGGREGATE (SUM | MIN | MAX | COUNT)]" {
        group: SortedSet, since: "2.0.0",
        cost: "O(N)+O(M*log(M)) for N members in all inputs and M members in the result",
        flags: "write denyoom movablekeys", keys: "OW update, RO access",
    }
    /// Adds members with coordinates to a geospatial index, creating it if needed.
    fn geoadd "GEOADD key [NX | XX] [CH] data=(longitude latitude member)..." {
        group: Geo, since: "3.2.0", cost: "O(log(N)) for each member, where N is the number of members",
        flags: "write denyoom", keys: "RW update", added: "6.2.0 condition CH",
        history: &[("6.2.0", "Added `CH`, `NX` and `XX`.")],
    }
    /// Computes the distance between two members of a geospatial index.
    fn geodist "GEODIST key member1 member2 [M | KM | FT | MI]" {
        group: Geo, since: "3.2.0", cost: "O(1)", flags: "readonly", keys: "RO access",
    }
    /// Returns the standard geohash strings of members of a geospatial index.
    fn geohash "GEOHASH key [member...]" {
        group: Geo, since: "3.2.0", cost: "O(1) for each member", flags: "readonly", keys: "RO access",
    }
    /// Returns the coordinates of members of a geospatial index.
    fn geopos "GEOPOS key [member...]" {
        group: Geo, since: "3.2.0", cost: "O(1) for each member", flags: "readonly", keys: "RO access",
    }
    /// Returns or stores the members within a radius of the given coordinates.
    fn georadius "GEORADIUS key longitude latitude radius (M | KM | FT | MI) [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC | DESC] store=[STORE storekey=key | STOREDIST storedistkey=key]" {
        group: Geo, since: "3.2.0", cost: "O(N+log(M)) for M members, of which N are in the geohash cells that cover the area",
        flags: "write denyoom movablekeys",
        rules: &[KeySpec::one(1, READ), KeySpec::after_keyword("STORE", 6, OVERWRITTEN), KeySpec::after_keyword("STOREDIST", 6, OVERWRITTEN)],
        added: "6.2.0 ANY", history: &[("6.2.0", "Added `ANY` to `COUNT`."), ("7.0.0", "Units can be uppercase.")],
        deprecated: Some(("6.2.0", "`GEOSEARCH` and `GEOSEARCHSTORE` with the `BYRADIUS` argument")),
    }
    /// Returns the members within a radius of the given coordinates.
    fn georadius_ro "GEORADIUS_RO key longitude latitude radius (M | KM | FT | MI) [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC | DESC]" {
        group: Geo, since: "3.2.10", cost: "O(N+log(M)) for M members, of which N are in the geohash cells that cover the area",
        flags: "readonly", keys: "RO access", added: "6.2.0 ANY", history: &[("6.2.0", "Added `ANY` to `COUNT`.")],
        deprecated: Some(("6.2.0", "`GEOSEARCH` with the `BYRADIUS` argument")),
    }
    /// Returns or stores the members within a radius of the given member.
    fn georadiusbymember "GEORADIUSBYMEMBER key member radius (M | KM | FT | MI) [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC | DESC] store=[STORE storekey=key | STOREDIST storedistkey=key]" {
        group: Geo, since: "3.2.0", cost: "O(N+log(M)) for M members, of which N are in the geohash cells that cover the area",
        flags: "write denyoom movablekeys",
        rules: &[KeySpec::one(1, READ), KeySpec::after_keyword("STORE", 5, OVERWRITTEN), KeySpec::after_keyword("STOREDIST", 5, OVERWRITTEN)],
        history: &[("7.0.0", "Units can be uppercase.")],
        deprecated: Some(("6.2.0", "`GEOSEARCH` and `GEOSEARCHSTORE` with the `BYRADIUS` and `FROMMEMBER` arguments")),
    }
    /// Returns the members within a radius of the given member.
    fn georadiusbymember_ro "GEORADIUSBYMEMBER_RO key member radius (M | KM | FT | MI) [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC | DESC]" {
        group: Geo, since: "3.2.10", cost: "O(N+log(M)) for M members, of which N are in the geohash cells that cover the area",
        flags: "readonly", keys: "RO access",
        deprecated: Some(("6.2.0", "`GEOSEARCH` with the `BYRADIUS` and `FROMMEMBER` arguments")),
    }
    /// Returns the members of a geospatial index that lie in a circle, box or polygon.
    fn geosearch "GEOSEARCH key [FROMMEMBER member | FROMLONLAT (longitude latitude)] by=(circle=(BYRADIUS radius (M | KM | FT | MI)) | box=(BYBOX width height (M | KM | FT | MI)) | polygon=(BYPOLYGON num-vertices:integer vertex=(longitude latitude)...)) [ASC | DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]" {
        group: Geo, since: "6.2.0", cost: "O(N+log(M)) for M members, of which N are in the geohash cells that cover the area",
        arity: -7, flags: "readonly", keys: "RO access", history: &[("7.0.0", "Units can be uppercase.")],
    }
    /// Stores the members of a geospatial index that lie in a circle, box or polygon.
    fn geosearchstore "GEOSEARCHSTORE destination source [FROMMEMBER member | FROMLONLAT (longitude latitude)] by=(circle=(BYRADIUS radius (M | KM | FT | MI)) | box=(BYBOX width height (M | KM | FT | MI)) | polygon=(BYPOLYGON num-vertices:integer vertex=(longitude latitude)...)) [ASC | DESC] [COUNT count [ANY]] [STOREDIST]" {
        group: Geo, since: "6.2.0", cost: "O(N+log(M)) for M members, of which N are in the geohash cells that cover the area",
        arity: -8, flags: "write denyoom", keys: "OW update, RO access",
        history: &[("7.0.0", "Units can be uppercase.")],
    }
    /// Returns the list element at an index.
    fn lindex "LINDEX key index" {
        group: List, since: "1.0.0", cost: "O(N) where N is the distance from the nearer end of the list", flags: "readonly",
        keys: "RO access",
    }
    /// Inserts an element into a list, before or after the pivot element.
    fn linsert "LINSERT key where=(BEFORE | AFTER) pivot element" {
        group: List, since: "2.2.0", cost: "O(N) where N is the number of elements before the pivot", flags: "write denyoom",
        keys: "RW insert",
    }
    /// Counts the elements of a list.
    fn llen "LLEN key" {
        group: List, since: "1.0.0", cost: "O(1)", flags: "readonly fast", keys: "RO",
    }
    /// Pops an element from one list, pushes it onto another, and returns it.
    fn lmove "LMOVE source destination wherefrom=(LEFT | RIGHT) whereto=(LEFT | RIGHT)" {
        group: List, since: "6.2.0", cost: "O(1)", flags: "write denyoom", keys: "RW access delete, RW insert",
    }
    /// Removes and returns elements of the first non-empty list.
    fn lmpop "LMPOP numkeys key... where=(LEFT | RIGHT) [COUNT count]" {
        group: List, since: "7.0.0", cost: "O(N+M) for N keys and M popped elements",
        flags: "write movablekeys", keys: "RW access delete",
    }
    /// Removes and returns the first elements of a list.
    fn lpop "LPOP key [count]" {
        group: List, since: "1.0.0", cost: "O(N) where N is the number of elements returned", flags: "write fast",
        keys: "RW access delete", added: "6.2.0 count", history: &[("6.2.0", "Added `count`.")],
    }
    /// Returns the indexes of list elements that equal the given element.
    fn lpos "LPOS key element [RANK rank] [COUNT num-matches] [MAXLEN len]" {
        group: List, since: "6.0.6", cost: "O(N) where N is the number of elements compared", flags: "readonly",
        keys: "RO access",
    }
    /// Prepends elements to a list, creating the key if needed.
    fn lpush "LPUSH key element..." {
        group: List, since: "1.0.0", cost: "O(N) where N is the number of elements added", flags: "write denyoom fast",
        keys: "RW insert", history: &[("2.4.0", "Accepts several elements.")],
    }
    /// Prepends elements to a list, if the list exists.
    fn lpushx "LPUSHX key element..." {
        group: List, since: "2.2.0", cost: "O(N) where N is the number of elements added", flags: "write denyoom fast",
        keys: "RW insert", history: &[("4.0.0", "Accepts several elements.")],
    }
    /// Returns the list elements between two indexes.
    fn lrange "LRANGE key start stop" {
        group: List, since: "1.0.0", cost: "O(S+N) for N returned elements at distance S from the nearer end of the list",
        flags: "readonly", keys: "RO access",
    }
    /// Removes occurrences of the given element from a list.
    fn lrem "LREM key count element" {
        group: List, since: "1.0.0", cost: "O(N+M) for N elements in the list and M removed elements",
        flags: "write", keys: "RW delete",
    }
    /// Replaces the list element at an index.
    fn lset "LSET key index element" {
        group: List, since: "1.0.0", cost: "O(N) where N is the distance from the nearer end of the list", flags: "write denyoom",
        keys: "RW update",
    }
    /// Removes all list elements outside a range of indexes.
    fn ltrim "LTRIM key start stop" {
        group: List, since: "1.0.0", cost: "O(N) where N is the number of elements removed", flags: "write",
        keys: "RW delete",
    }
    /// Removes and returns the last elements of a list.
    fn rpop "RPOP key [count]" {
        group: List, since: "1.0.0", cost: "O(N) where N is the number of elements returned", flags: "write fast",
        keys: "RW access delete", added: "6.2.0 count", history: &[("6.2.0", "Added `count`.")],
    }
    /// Moves the last element of a list to the head of another, and returns it.
    fn rpoplpush "RPOPLPUSH source destination" {
        group: List, since: "1.2.0", cost: "O(1)", flags: "write denyoom", keys: "RW access delete, RW insert",
        deprecated: Some(("6.2.0", "`LMOVE` with the `RIGHT` and `LEFT` arguments")),
    }
    /// Appends elements to a list, creating the key if needed.
    fn rpush "RPUSH key element..." {
        group: List, since: "1.0.0", cost: "O(N) where N is the number of elements added", flags: "write denyoom fast",
        keys: "RW insert", history: &[("2.4.0", "Accepts several elements.")],
    }
    /// Appends elements to a list, if the list exists.
    fn rpushx "RPUSHX key element..." {
        group: List, since: "2.2.0", cost: "O(N) where N is the number of elements added", flags: "write denyoom fast",
        keys: "RW insert", history: &[("4.0.0", "Accepts several elements.")],
    }
    /// Like LMOVE, but blocks while the source list is empty.
    fn blmove "BLMOVE source destination wherefrom=(LEFT | RIGHT) whereto=(LEFT | RIGHT) timeout" {
        group: List, since: "6.2.0", cost: "O(1)", flags: "write denyoom blocking", keys: "RW access delete, RW insert",
    }
    /// Like LMPOP, but blocks while all the lists are empty.
    fn blmpop "BLMPOP timeout numkeys key... where=(LEFT | RIGHT) [COUNT count]" {
        group: List, since: "7.0.0", cost: "O(N+M) for N keys and M popped elements",
        flags: "write blocking movablekeys", keys: "RW access delete",
    }
    /// Pops the head of the first non-empty list. Blocks if all are empty.
    fn blpop "BLPOP key... timeout" {
        group: List, since: "2.0.0", cost: "O(N) where N is the number of keys", flags: "write blocking",
        keys: "RW access delete", history: &[("6.0.0", "`timeout` can be fractional.")],
    }
    /// Pops the tail of the first non-empty list. Blocks if all are empty.
    fn brpop "BRPOP key... timeout" {
        group: List, since: "2.0.0", cost: "O(N) where N is the number of keys", flags: "write blocking",
        keys: "RW access delete", history: &[("6.0.0", "`timeout` can be fractional.")],
    }
    /// Like RPOPLPUSH, but blocks while the source list is empty.
    fn brpoplpush "BRPOPLPUSH source destination timeout" {
        group: List, since: "2.2.0", cost: "O(1)", flags: "write denyoom blocking", keys: "RW access delete, RW insert",
        history: &[("6.0.0", "`timeout` can be fractional.")],
        deprecated: Some(("6.2.0", "`BLMOVE` with the `RIGHT` and `LEFT` arguments")),
    }
    /// Appends an entry to a stream, creating the key if needed, and can trim it.
    fn xadd "XADD key [NOMKSTREAM] [KEEPREF | DELREF | ACKED] idmp=[IDMPAUTO pid:string | IDMP (pid:string iid:string)] trim=[(MAXLEN | MINID) [= | ~] threshold [LIMIT count]] id-selector=(* | id) data=(field value)..." {
        group: Stream, since: "5.0.0", cost: "O(1), plus O(N) for N trimmed entries",
        flags: "write denyoom fast", keys: "RW update",
        note: "UPDATE instead of INSERT because of the optional trimming feature",
        added: "6.2.0 NOMKSTREAM MINID LIMIT", tips: &["nondeterministic_output"],
        history: &[("6.2.0", "Added `NOMKSTREAM`, `MINID` and `LIMIT`."), ("7.0.0", "Accepts IDs of the form `<ms>-*`.")],
    }
    /// Deletes stream entries by ID.
    fn xdel "XDEL key ID:string..." {
        group: Stream, since: "5.0.0", cost: "O(1) for each ID, regardless of the length of the stream", flags: "write fast",
        keys: "RW delete",
    }
    /// Deletes stream entries, with a policy for references from consumer groups.
    fn xdelex "XDELEX key [KEEPREF | DELREF | ACKED] IDS (numids id...)" {
        group: Stream, since: "8.2.0", cost: "O(1) for each entry and consumer group", flags: "write fast", keys: "RW delete",
    }
    /// Counts the entries of a stream.
    fn xlen "XLEN key" {
        group: Stream, since: "5.0.0", cost: "O(1)", flags: "readonly fast", keys: "RO",
    }
    /// Returns the stream entries between two IDs.
    fn xrange "XRANGE key start:string end:string [COUNT count]" {
        group: Stream, since: "5.0.0", cost: "O(N) where N is the number of entries returned", flags: "readonly",
        keys: "RO access", history: &[("6.2.0", "Range bounds can be exclusive.")],
    }
    /// Returns the stream entries between two IDs, newest first.
    fn xrevrange "XREVRANGE key end:string start:string [COUNT count]" {
        group: Stream, since: "5.0.0", cost: "O(N) where N is the number of entries returned", flags: "readonly",
        keys: "RO access", history: &[("6.2.0", "Range bounds can be exclusive.")],
    }
    /// Sets the last ID of a stream. Used by replication.
    fn xsetid "XSETID key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id]" {
        group: Stream, since: "5.0.0", cost: "O(1)", flags: "write denyoom fast", keys: "RW update",
        added: "7.0.0 ENTRIESADDED MAXDELETEDID", history: &[("7.0.0", "Added `ENTRIESADDED` and `MAXDELETEDID`.")],
    }
    /// Deletes the oldest entries of a stream.
    fn xtrim "XTRIM key trim=((MAXLEN | MINID) [= | ~] threshold [LIMIT count]) [KEEPREF | DELREF | ACKED]" {
        group: Stream, since: "5.0.0", cost: "O(N) where N is the number of deleted entries; most are freed in whole nodes",
        flags: "write", keys: "RW delete", added: "6.2.0 MINID LIMIT", tips: &["nondeterministic_output"],
        history: &[("6.2.0", "Added `MINID` and `LIMIT`.")],
    }
    /// Acknowledges stream entries that were delivered to a consumer group.
    fn xack "XACK key group ID:string..." {
        group: Stream, since: "5.0.0", cost: "O(1) for each ID", flags: "write fast", keys: "RW update",
    }
    /// Acknowledges stream entries for a consumer group, and deletes the entries.
    fn xackdel "XACKDEL key group [KEEPREF | DELREF | ACKED] IDS (numids id...)" {
        group: Stream, since: "8.2.0", cost: "O(1) for each entry and consumer group", flags: "write fast",
        keys: "RW update delete",
    }
    /// Releases pending entries, so that any consumer can claim them immediately.
    fn xnack "XNACK key group mode=(SILENT | FAIL | FATAL) IDS (numids id...) [RETRYCOUNT count] [FORCE]" {
        group: Stream, since: "8.8.0", cost: "O(1) for each entry", flags: "write fast", keys: "RW update",
    }
    /// Sets how long and how many idempotent IDs a stream retains.
    fn xcfgset "XCFGSET key [IDMP-DURATION idmp-duration:integer] [IDMP-MAXSIZE idmp-maxsize:integer]" {
        group: Stream, since: "8.6.0", cost: "O(1)", flags: "write fast", keys: "RW update",
    }
    /// Records the idempotent ID of a stream entry. Used by replication.
    fn xidmprecord "XIDMPRECORD key pid:string iid:string stream-id:string" {
        group: Stream, since: "8.6.2", cost: "O(1)", flags: "write denyoom fast", keys: "RW update",
    }
    /// Scans for idle pending entries, and transfers them to the given consumer.
    fn xautoclaim "XAUTOCLAIM key group consumer min-idle-time start:string [COUNT count] [JUSTID]" {
        group: Stream, since: "6.2.0", cost: "O(1) if COUNT is small", flags: "write fast", keys: "RW delete",
        tips: &["nondeterministic_output"],
        history: &[("7.0.0", "The reply lists deleted entries that were removed from the pending list.")],
    }
    /// Transfers the given pending stream entries to another consumer.
    fn xclaim "XCLAIM key group consumer min-idle-time ID:string... [IDLE ms] [TIME unix-time-milliseconds] [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID lastid]" {
        group: Stream, since: "5.0.0", cost: "O(log N) where N is the number of pending entries of the group",
        flags: "write fast", keys: "RW update", tips: &["nondeterministic_output"],
    }
    /// Manages the consumer groups of a stream.
    container Xgroup "XGROUP" {
        group: Stream, since: "5.0.0", cost: "Depends on the subcommand",
    }
    /// Adds a consumer group to a stream.
    fn xgroup_create "XGROUP CREATE key group (id | $) [MKSTREAM] [ENTRIESREAD entries-read]" {
        group: Stream, since: "5.0.0", cost: "O(1)", flags: "write denyoom", keys: "RW insert",
        history: &[("7.0.0", "Added `ENTRIESREAD`.")],
    }
    /// Adds a consumer to a consumer group.
    fn xgroup_createconsumer "XGROUP CREATECONSUMER key group consumer" {
        group: Stream, since: "6.2.0", cost: "O(1)", flags: "write denyoom", keys: "RW insert",
    }
    /// Removes a consumer and its pending entries from a consumer group.
    fn xgroup_delconsumer "XGROUP DELCONSUMER key group consumer" {
        group: Stream, since: "5.0.0", cost: "O(1)", flags: "write", keys: "RW delete",
    }
    /// Deletes a consumer group.
    fn xgroup_destroy "XGROUP DESTROY key group" {
        group: Stream, since: "5.0.0", cost: "O(N) where N is the number of pending entries of the group",
        flags: "write", keys: "RW delete",
    }
    /// Lists the subcommands of XGROUP.
    fn xgroup_help "XGROUP HELP" {
        group: Stream, since: "5.0.0", cost: "O(1)", flags: "loading stale",
    }
    /// Sets the ID of the last entry that was delivered to a consumer group.
    fn xgroup_setid "XGROUP SETID key group (id | $) [ENTRIESREAD entriesread]" {
        group: Stream, since: "5.0.0", cost: "O(1)", flags: "write", keys: "RW update",
        history: &[("7.0.0", "Added `ENTRIESREAD`.")],
    }
    /// Reports on streams, consumer groups and consumers.
    container Xinfo "XINFO" {
        group: Stream, since: "5.0.0", cost: "Depends on the subcommand",
    }
    /// Lists the consumers of a consumer group, with their state.
    fn xinfo_consumers "XINFO CONSUMERS key group" {
        group: Stream, since: "5.0.0", cost: "O(1)", flags: "readonly", keys: "RO access",
        tips: &["nondeterministic_output"], history: &[("7.2.0", "Reports `inactive`.")],
    }
    /// Lists the consumer groups of a stream, with their state.
    fn xinfo_groups "XINFO GROUPS key" {
        group: Stream, since: "5.0.0", cost: "O(1)", flags: "readonly", keys: "RO access",
        history: &[("7.0.0", "Reports `entries-read` and `lag`.")],
    }
    /// Lists the subcommands of XINFO.
    fn xinfo_help "XINFO HELP" {
        group: Stream, since: "5.0.0", cost: "O(1)", flags: "loading stale",
    }
    /// Returns the metadata of a stream, and with FULL its entries and groups.
    fn xinfo_stream "XINFO STREAM key full-block=[FULL [COUNT count]]" {
        group: Stream, since: "5.0.0", cost: "O(1)", flags: "readonly", keys: "RO access",
        history: &[
            ("6.0.0", "Added `FULL`."),
            ("7.0.0", "Reports `max-deleted-entry-id`, `entries-added`, `recorded-first-entry-id`, `entries-read` and `lag`."),
            ("7.2.0", "Reports `active-time`. `seen-time` is now the time of the last attempted read or claim."),
        ],
    }
    /// Reports the entries that a consumer group has received but not acknowledged.
    fn xpending "XPENDING key group filters=[[IDLE min-idle-time:integer] start:string end:string count [consumer]]" {
        group: Stream, since: "5.0.0",
        cost: "O(N) for N returned entries, N scanned entries with IDLE, or N consumers without a range",
        flags: "readonly", keys: "RO access", added: "6.2.0 IDLE", tips: &["nondeterministic_output"],
        history: &[("6.2.0", "Added `IDLE` and exclusive range bounds.")],
    }
    /// Returns the stream entries after the given IDs. With BLOCK, waits for entries.
    fn xread "XREAD [COUNT count] [BLOCK milliseconds] STREAMS (key... ID:string...)" {
        group: Stream, since: "5.0.0", flags: "readonly blocking movablekeys", rules: &[streams_after(1)],
        finder: Some(keys_of_read),
    } with OPTIONAL_BLOCKING
    /// Reads new or pending stream entries as a consumer in a group. Can block.
    fn xreadgroup "XREADGROUP GROUP group-block=(group consumer) [COUNT count] [BLOCK milliseconds] [CLAIM min-idle-time:integer] [NOACK] STREAMS (key... ID:string...)" {
        group: Stream, since: "5.0.0",
        cost: "O(N) for each stream, for N returned entries; each blocked client also adds O(1) to XADD",
        flags: "write blocking movablekeys", rules: &[streams_after(4)], finder: Some(keys_of_read),
    } with OPTIONAL_BLOCKING
    /// Copies the value of a key to another key.
    fn copy "COPY source destination [DB destination-db] [REPLACE]" {
        group: Generic, since: "6.2.0", cost: "O(N) where N is the number of elements", flags: "write denyoom",
        keys: "RO access, OW update",
    } with TARGET_DATABASE_OPTION
    /// Deletes keys.
    fn del "DEL key..." {
        group: Generic, since: "1.0.0", cost: "O(N) where N is the total number of keys and their elements",
        flags: "write", keys: "RM delete", tips: &["request_policy:multi_shard", "response_policy:agg_sum"],
    }
    /// Counts the given keys that exist.
    fn exists "EXISTS key..." {
        group: Generic, since: "1.0.0", cost: "O(N) where N is the number of keys", flags: "readonly fast", keys: "RO",
        tips: &["request_policy:multi_shard", "response_policy:agg_sum"], history: &[("3.0.3", "Accepts several keys.")],
    }
    /// Moves a key from the selected database to the given database.
    fn r#move "MOVE key db" {
        group: Generic, since: "1.0.0", cost: "O(1)", flags: "write fast", keys: "RW access update",
    } with TARGET_DATABASE_ARG
    /// Inspects the internal state of keys.
    container Object "OBJECT" {
        group: Generic, since: "2.2.3", cost: "Depends on the subcommand",
    }
    /// Returns the name of the encoding in which a value is stored.
    fn object_encoding "OBJECT ENCODING key" {
        group: Generic, since: "2.2.3", cost: "O(1)", flags: "readonly", keys: "RO", tips: &["nondeterministic_output"],
    }
    /// Returns the LFU counter of a key, a logarithmic measure of access frequency.
    fn object_freq "OBJECT FREQ key" {
        group: Generic, since: "4.0.0", cost: "O(1)", flags: "readonly", keys: "RO", tips: &["nondeterministic_output"],
    }
    /// Lists the subcommands of OBJECT.
    fn object_help "OBJECT HELP" {
        group: Generic, since: "6.2.0", cost: "O(1)", flags: "loading stale",
    }
    /// Returns the number of seconds since a key was last accessed.
    fn object_idletime "OBJECT IDLETIME key" {
        group: Generic, since: "2.2.3", cost: "O(1)", flags: "readonly", keys: "RO", tips: &["nondeterministic_output"],
    }
    /// Returns the reference count of the value stored at a key.
    fn object_refcount "OBJECT REFCOUNT key" {
        group: Generic, since: "2.2.3", cost: "O(1)", flags: "readonly", keys: "RO", tips: &["nondeterministic_output"],
    }
    /// Renames a key, overwriting any key that has the new name.
    fn rename "RENAME key newkey" {
        group: Generic, since: "1.0.0", cost: "O(1)", flags: "write", keys: "RW access delete, OW update",
    }
    /// Renames a key, if no key has the new name.
    fn renamenx "RENAMENX key newkey" {
        group: Generic, since: "1.0.0", cost: "O(1)", flags: "write fast", keys: "RW access delete, OW insert",
        history: &[("3.2.0", "Renaming a key to its own name is no longer an error.")],
    }
    /// Updates the access time of keys, and counts the keys that exist.
    fn touch "TOUCH key..." {
        group: Generic, since: "3.2.1", cost: "O(N) where N is the number of keys", flags: "readonly fast", keys: "RO",
        tips: &["request_policy:multi_shard", "response_policy:agg_sum"],
    } with ALWAYS_TOUCHES
    /// Returns the data type of the value stored at a key.
    fn r#type "TYPE key" {
        group: Generic, since: "1.0.0", cost: "O(1)", flags: "readonly fast", keys: "RO",
    }
    /// Deletes keys and frees their memory in the background.
    fn unlink "UNLINK key..." {
        group: Generic, since: "4.0.0",
        cost: "O(N) where N is the number of keys; elements are freed in the background", flags: "write fast",
        keys: "RM delete", tips: &["request_policy:multi_shard", "response_policy:agg_sum"],
    }
    /// Sorts a list, set or sorted set, and returns or stores the result.
    fn sort "SORT key [BY by-pattern=pattern] [LIMIT (offset count)] [GET get-pattern=pattern]... [ASC | DESC] [ALPHA] [STORE destination]" {
        group: Generic, since: "1.0.0",
        cost: "O(N+M*log(M)) for N elements and M returned elements; O(N) if sorting is skipped",
        flags: "write denyoom movablekeys", acl: "@dangerous @list @set @sortedset",
        rules: &[KeySpec::one(1, READ), SORT_PATTERN_KEYS, SORT_STORE_KEY],
    } with READS_UNNAMED_KEYS
    /// Sorts a list, set or sorted set, and returns the result.
    fn sort_ro "SORT_RO key [BY by-pattern=pattern] [LIMIT (offset count)] [GET get-pattern=pattern]... [ASC | DESC] [ALPHA]" {
        group: Generic, since: "7.0.0",
        cost: "O(N+M*log(M)) for N elements and M returned elements; O(N) if sorting is skipped",
        flags: "readonly movablekeys", acl: "@dangerous @list @set @sortedset",
        rules: &[KeySpec::one(1, READ), SORT_PATTERN_KEYS],
    } with READS_UNNAMED_KEYS
    /// Sets the TTL of a key, in seconds.
    fn expire "EXPIRE key seconds [NX | XX | GT | LT]" {
        group: Generic, since: "1.0.0", cost: "O(1)", flags: "write fast", keys: "RW update", added: "7.0.0 condition",
        history: &[("7.0.0", "Added `NX`, `XX`, `GT` and `LT`.")],
    }
    /// Sets the expiration time of a key, as a Unix time in seconds.
    fn expireat "EXPIREAT key unix-time-seconds [NX | XX | GT | LT]" {
        group: Generic, since: "1.2.0", cost: "O(1)", flags: "write fast", keys: "RW update", added: "7.0.0 condition",
        history: &[("7.0.0", "Added `NX`, `XX`, `GT` and `LT`.")],
    }
    /// Returns the expiration time of a key, as a Unix time in seconds.
    fn expiretime "EXPIRETIME key" {
        group: Generic, since: "7.0.0", cost: "O(1)", flags: "readonly fast", keys: "RO access",
    }
    /// Removes the TTL of a key.
    fn persist "PERSIST key" {
        group: Generic, since: "2.2.0", cost: "O(1)", flags: "write fast", keys: "RW update",
    }
    /// Sets the TTL of a key, in milliseconds.
    fn pexpire "PEXPIRE key milliseconds [NX | XX | GT | LT]" {
        group: Generic, since: "2.6.0", cost: "O(1)", flags: "write fast", keys: "RW update", added: "7.0.0 condition",
        history: &[("7.0.0", "Added `NX`, `XX`, `GT` and `LT`.")],
    }
    /// Sets the expiration time of a key, as a Unix time in milliseconds.
    fn pexpireat "PEXPIREAT key unix-time-milliseconds [NX | XX | GT | LT]" {
        group: Generic, since: "2.6.0", cost: "O(1)", flags: "write fast", keys: "RW update", added: "7.0.0 condition",
        history: &[("7.0.0", "Added `NX`, `XX`, `GT` and `LT`.")],
    }
    /// Returns the expiration time of a key, as a Unix time in milliseconds.
    fn pexpiretime "PEXPIRETIME key" {
        group: Generic, since: "7.0.0", cost: "O(1)", flags: "readonly fast", keys: "RO access",
    }
    /// Returns the remaining TTL of a key, in milliseconds.
    fn pttl "PTTL key" {
        group: Generic, since: "2.6.0", cost: "O(1)", flags: "readonly fast", keys: "RO access",
        tips: &["nondeterministic_output"], history: &[("2.8.0", "Returns -2 for a key that does not exist.")],
    }
    /// Returns the remaining TTL of a key, in seconds.
    fn ttl "TTL key" {
        group: Generic, since: "1.0.0", cost: "O(1)", flags: "readonly fast", keys: "RO access",
        tips: &["nondeterministic_output"], history: &[("2.8.0", "Returns -2 for a key that does not exist.")],
    }
    /// Counts the keys in the selected database.
    fn dbsize "DBSIZE" {
        group: Server, since: "1.0.0", cost: "O(1)", flags: "readonly fast", acl: "@keyspace",
        tips: &["request_policy:all_shards", "response_policy:agg_sum"],
    } with COVERS_DATABASE
    /// Deletes all keys in all databases.
    fn flushall "FLUSHALL async=[ASYNC | SYNC]" {
        group: Server, since: "1.0.0", cost: "O(N) where N is the number of keys in all databases", flags: "write",
        acl: "@dangerous @keyspace", added: "4.0.0 ASYNC; 6.2.0 SYNC",
        tips: &["request_policy:all_shards", "response_policy:all_succeeded"],
        history: &[("4.0.0", "Added `ASYNC`."), ("6.2.0", "Added `SYNC`.")],
    } with COVERS_ALL_DATABASES | ALL_DATABASES
    /// Deletes all keys in the selected database.
    fn flushdb "FLUSHDB async=[ASYNC | SYNC]" {
        group: Server, since: "1.0.0", cost: "O(N) where N is the number of keys in the database", flags: "write",
        acl: "@dangerous @keyspace", added: "4.0.0 ASYNC; 6.2.0 SYNC",
        tips: &["request_policy:all_shards", "response_policy:all_succeeded"],
        history: &[("4.0.0", "Added `ASYNC`."), ("6.2.0", "Added `SYNC`.")],
    } with COVERS_DATABASE
    /// Returns the names of all keys that match a glob pattern.
    fn keys "KEYS pattern" {
        group: Generic, since: "1.0.0", cost: "O(N) where N is the number of keys in the database", flags: "readonly",
        acl: "@dangerous @keyspace", tips: &["request_policy:all_shards", "nondeterministic_output_order"],
    } with SCANS_KEYS | COVERS_DATABASE
    /// Returns the name of a random key.
    fn randomkey "RANDOMKEY" {
        group: Generic, since: "1.0.0", cost: "O(1)", flags: "readonly",
        tips: &["request_policy:all_shards", "response_policy:special", "nondeterministic_output"],
    } with SCANS_KEYS | COVERS_DATABASE
    /// Iterates over the keys of the selected database with a cursor.
    fn scan "SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]" {
        group: Generic, since: "2.8.0", cost: "O(1) per call, O(N) for all N keys", flags: "readonly",
        added: "6.0.0 TYPE", tips: &["nondeterministic_output", "request_policy:special", "response_policy:special"],
        history: &[("6.0.0", "Added `TYPE`.")],
    } with SCANS_KEYS | COVERS_DATABASE | NO_PROXY_MULTI
    /// Swaps the contents of two databases.
    fn swapdb "SWAPDB index1 index2" {
        group: Server, since: "4.0.0", cost: "O(N) where N is the number of clients that watch keys",
        flags: "write fast", acl: "@dangerous @keyspace",
    } with DATABASE_ARGS
    /// Serializes the value of a key into a payload for RESTORE.
    fn dump "DUMP key" {
        group: Generic, since: "2.6.0", cost: "O(N) where N is the size of the value", flags: "readonly",
        keys: "RO access", tips: &["nondeterministic_output"],
    } with RETURNS_PAYLOAD
    /// Moves keys to another server.
    node Migrate "MIGRATE host port key-selector=(key | \"\") destination-db timeout:integer [COPY] [REPLACE] authentication=[AUTH auth=password | AUTH2 (username password)] [KEYS keys=key...]" => migrate::migrate {
        group: Generic, since: "2.6.0",
        cost: "DUMP and DEL on the source, RESTORE on the target, and O(N) to transfer N bytes", flags: "write movablekeys",
        acl: "@dangerous @keyspace", rules: MIGRATE_KEYS, finder: Some(keys_of_migrate),
        added: "3.0.0 COPY REPLACE; 3.0.6 KEYS; 4.0.7 AUTH; 6.0.0 AUTH2", tips: &["nondeterministic_output"],
        history: &[
            ("3.0.0", "Added `COPY` and `REPLACE`."),
            ("3.0.6", "Added `KEYS`."),
            ("4.0.7", "Added `AUTH`."),
            ("6.0.0", "Added `AUTH2`."),
        ],
    } with DENY_SCRIPT | MIGRATES_KEYS | SECRET_MIGRATE_OPTIONS | NEEDS_ONE_SERVER
    /// Creates a key from a DUMP payload.
    fn restore "RESTORE key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]" {
        group: Generic, since: "2.6.0", cost: "O(N) where N is the size of the value", flags: "write denyoom",
        acl: "@dangerous @keyspace", keys: "OW update", added: "3.0.0 REPLACE; 5.0.0 ABSTTL IDLETIME FREQ",
        history: &[
            ("3.0.0", "Added `REPLACE`."),
            ("5.0.0", "Added `ABSTTL`."),
            ("5.0.0", "Added `IDLETIME` and `FREQ`."),
        ],
    } with TAKES_PAYLOAD
    /// Like RESTORE, but also accepted in a slot that this node is importing.
    fn restore "RESTORE-ASKING key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]" {
        group: Server, since: "3.0.0", cost: "O(N) where N is the size of the value", flags: "write denyoom asking",
        acl: "@dangerous @keyspace", keys: "OW update", added: "3.0.0 REPLACE; 5.0.0 ABSTTL IDLETIME FREQ",
        history: &[
            ("3.0.0", "Added `REPLACE`."),
            ("5.0.0", "Added `ABSTTL`."),
            ("5.0.0", "Added `IDLETIME` and `FREQ`."),
        ], internal: true,
    } with TAKES_PAYLOAD
    /// Cancels a transaction, dropping its queued commands.
    node Discard "DISCARD" => transactions::discard {
        group: Transactions, since: "2.0.0", cost: "O(N) for N queued commands",
        flags: "noscript loading stale fast allow_busy",
    } with NOT_QUEUED
    /// Executes the commands that were queued since MULTI.
    node Exec "EXEC" => exec::exec {
        group: Transactions, since: "1.2.0", cost: "The total cost of the queued commands",
        flags: "noscript loading stale skip_slowlog",
    } with NOT_QUEUED | RUNS_TRANSACTION | SKIPPED_BY_IMPORT
    /// Begins a transaction, in which commands are queued until EXEC.
    node Multi "MULTI" => transactions::multi {
        group: Transactions, since: "1.2.0", cost: "O(1)", flags: "noscript loading stale fast allow_busy",
    } with NOT_QUEUED | SKIPPED_BY_IMPORT
    /// Stops watching all keys that this connection watches.
    node Unwatch "UNWATCH" => transactions::unwatch {
        group: Transactions, since: "2.2.0", cost: "O(1)", flags: "noscript loading stale fast allow_busy",
    } with QUEUED_WHEN_OOM
    /// Makes the next EXEC fail if any of the keys is modified in the meantime.
    node Watch "WATCH key..." => transactions::watch {
        group: Transactions, since: "2.2.0", cost: "O(1) for each key",
        flags: "noscript loading stale fast allow_busy", keys: "RO",
    } with NOT_QUEUED
    /// Authenticates this connection as the given user, or as the default user.
    node Auth "AUTH [username] password" => connection::auth {
        group: Connection, since: "1.0.0", cost: "O(N) where N is the number of passwords of the user",
        flags: "noscript loading stale fast no_auth allow_busy", added: "6.0.0 username",
        history: &[("6.0.0", "Added `username`.")],
    } with SECRET_ARGS | NO_PROXY_MULTI
    /// Replies with the given message.
    node Echo "ECHO message" => connection::echo {
        group: Connection, since: "1.0.0", cost: "O(1)", flags: "loading stale fast",
    }
    /// Selects the RESP version, optionally authenticates, and describes the server.
    node Hello "HELLO arguments=[protover [AUTH username_password=(username password)] [SETNAME clientname]]" => connection::hello {
        group: Connection, since: "6.0.0", cost: "O(1)", flags: "noscript loading stale fast no_auth allow_busy",
        history: &[("6.2.0", "`protover` is optional; without it, the command only describes the connection.")],
    } with SECRET_HELLO_OPTIONS | NO_PROXY_MULTI
    /// Replies with PONG or the given message, to test the connection.
    node Ping "PING [message]" => connection::ping {
        group: Connection, since: "1.0.0", cost: "O(1)", flags: "fast",
        tips: &["request_policy:all_shards", "response_policy:all_succeeded"],
    } with ALLOW_SUBSCRIBED | INTERNAL_QUERY | HEALTH_CHECK | SKIPPED_BY_IMPORT
    /// Replies OK and then closes this connection.
    node Quit "QUIT" => connection::quit {
        group: Connection, since: "1.0.0", cost: "O(1)", flags: "noscript loading stale fast no_auth allow_busy",
        arity: -1, deprecated: Some(("7.2.0", "closing the connection")),
    } with ALLOW_SUBSCRIBED | NOT_QUEUED
    /// Restores the initial state of the connection.
    node Reset "RESET" => connection::reset {
        group: Connection, since: "6.2.0", cost: "O(1)", flags: "noscript loading stale fast no_auth allow_busy",
    } with ALLOW_SUBSCRIBED | NOT_QUEUED
    /// Selects the database that the connection uses.
    node Select "SELECT index" => connection::select {
        group: Connection, since: "1.0.0", cost: "O(1)", flags: "loading stale fast",
    } with SELECTS_DATABASE | DATABASE_ARGS
    /// Manages client connections.
    container Client "CLIENT" {
        group: Connection, since: "2.4.0", cost: "Depends on the subcommand",
    } with KEEPS_CACHING
    /// Turns key tracking on or off for the next command, in OPTIN or OPTOUT mode.
    client Caching "CLIENT CACHING mode=(YES | NO)" => tracking::caching {
        group: Connection, since: "6.0.0", cost: "O(1)", flags: "noscript loading stale",
    } with NO_PROXY_MULTI
    /// Declares client capabilities, such as following redirections to the primary.
    client Capa "CLIENT CAPA capability..." => client::capa {
        group: Connection, since: "8.0.0", cost: "O(1)", flags: "noscript loading stale allow_busy",
    } with NO_PROXY_MULTI
    /// Returns the name that CLIENT SETNAME gave this connection.
    client Getname "CLIENT GETNAME" => client::getname {
        group: Connection, since: "2.6.9", cost: "O(1)", flags: "noscript loading stale",
    } with NO_PROXY_MULTI
    /// Returns the ID of the client that receives this client's invalidations.
    client Getredir "CLIENT GETREDIR" => tracking::getredir {
        group: Connection, since: "6.0.0", cost: "O(1)", flags: "noscript loading stale",
    }
    /// Lists the subcommands of CLIENT.
    client Help "CLIENT HELP" => help::show(help::CLIENT) {
        group: Connection, since: "5.0.0", cost: "O(1)", flags: "loading stale",
    }
    /// Returns the ID of this connection.
    client Id "CLIENT ID" => client::id {
        group: Connection, since: "5.0.0", cost: "O(1)", flags: "noscript loading stale",
    } with NO_PROXY_MULTI
    /// Keeps import mode on until a timeout or a disconnection. Shoal only.
    client ImportLease "CLIENT IMPORT-LEASE action=(ACQUIRE | RENEW) lease-name milliseconds" => import_lease::command {
        group: Connection, since: "9.0.0", cost: "O(1)", flags: "admin noscript stale",
    } with SETS_OPTIONS | NEEDS_OWN_PORT
    /// Sets whether this connection can access expired keys while import-mode is on.
    client ImportSource "CLIENT IMPORT-SOURCE enabled=(ON | OFF)" => client::import_source {
        group: Connection, since: "8.1.0", cost: "O(1)", flags: "noscript loading stale",
    } with OPENS_STANDBY | NEEDS_ONE_SERVER
    /// Describes this connection, in the format of CLIENT LIST.
    client Info "CLIENT INFO" => client::info {
        group: Connection, since: "6.2.0", cost: "O(1)", flags: "noscript loading stale",
        tips: &["nondeterministic_output"],
    } with NO_PROXY_MULTI
    /// Closes the client connections that match an address or filters.
    client Kill "CLIENT KILL filter=(ip:port | new-format=([ID client-id] | [TYPE normal_master_slave_pubsub=(NORMAL | MASTER | SLAVE | REPLICA | PUBSUB)] | [USER username] | [ADDR ip:port] | [LADDR ip:port] | [SKIPME yes/no] | [MAXAGE maxage:integer] | [NAME client-name] | [IDLE idle:integer] | [FLAGS flags] | [LIB-NAME libname] | [LIB-VER libver] | [DB db] | [CAPA capa] | [IP ip] | [NOT-ID (client-id...)] | [NOT-TYPE client-type] | [NOT-ADDR ip:port] | [NOT-LADDR ip:port] | [NOT-USER username] | [NOT-FLAGS flags] | [NOT-NAME client-name] | [NOT-LIB-NAME libname] | [NOT-LIB-VER libver] | [NOT-DB db] | [NOT-CAPA capa] | [NOT-IP ip])...)" => client_control::kill {
        group: Connection, since: "2.4.0", cost: "O(N) where N is the number of connections",
        flags: "admin noscript loading stale", arity: -3,
        added: "2.8.12 ID TYPE; 3.2.0 MASTER; 5.0.0 REPLICA; 6.2.0 LADDR; 7.4.0 MAXAGE", dropped: "2.8.12 ip:port",
        history: &[
            ("2.8.12", "Added filters."),
            ("2.8.12", "Added `ID`."),
            ("3.2.0", "Added `TYPE master`."),
            ("5.0.0", "Added `TYPE replica`; `slave` still works."),
            ("6.2.0", "Added `LADDR`."),
            ("7.4.0", "Added `MAXAGE`."),
            ("9.0.0", "Accepts several IDs and the filters of `CLIENT LIST`, as in Valkey."),
        ],
    } with NO_PROXY_MULTI
    /// Lists all client connections, or those that match filters.
    client List "CLIENT LIST [TYPE normal_master_replica_pubsub=(NORMAL | MASTER | REPLICA | PUBSUB)] [ID (client-id...)] [USER username] [ADDR ip:port] [LADDR ip:port] [SKIPME yes/no] [MAXAGE maxage:integer] [NAME client-name] [IDLE idle:integer] [FLAGS flags] [LIB-NAME libname] [LIB-VER libver] [DB db] [CAPA capa] [IP ip] [NOT-ID (client-id...)] [NOT-TYPE client-type] [NOT-ADDR ip:port] [NOT-LADDR ip:port] [NOT-USER username] [NOT-FLAGS flags] [NOT-NAME client-name] [NOT-LIB-NAME libname] [NOT-LIB-VER libver] [NOT-DB db] [NOT-CAPA capa] [NOT-IP ip]" => client::list {
        group: Connection, since: "2.4.0", cost: "O(N) where N is the number of connections",
        flags: "admin noscript loading stale", added: "5.0.0 TYPE; 6.2.0 ID", tips: &["nondeterministic_output"],
        history: &[
            ("2.8.12", "Reports `id`."),
            ("5.0.0", "Added `TYPE`."),
            ("6.0.0", "Reports `user`."),
            ("6.2.0", "Reports `argv-mem`, `tot-mem`, `laddr` and `redir`. Added `ID`."),
            ("7.0.0", "Reports `resp`, `multi-mem`, `rbs` and `rbp`."),
            ("7.0.3", "Reports `ssub`."),
            ("7.4.0", "Reports `watch`."),
            ("8.0.0", "Reports `tot-net-in`, `tot-net-out` and `tot-cmds`."),
            ("9.0.0", "Accepts all filters of `CLIENT KILL`, most also negated with `NOT-`, as in Valkey."),
        ],
    } with NO_PROXY_MULTI
    /// Sets whether this connection is exempt from client eviction.
    client NoEvict "CLIENT NO-EVICT enabled=(ON | OFF)" => client::no_evict {
        group: Connection, since: "7.0.0", cost: "O(1)", flags: "admin noscript loading stale",
    } with NO_PROXY_MULTI
    /// Sets whether this connection leaves the LRU and LFU data of keys unchanged.
    client NoTouch "CLIENT NO-TOUCH enabled=(ON | OFF)" => client::no_touch {
        group: Connection, since: "7.2.0", cost: "O(1)", flags: "noscript loading stale",
    } with NO_PROXY_MULTI
    /// Skips all commands behind a temporary rejection, until `OFF`. Shoal only.
    client Ordered "CLIENT ORDERED enabled=(ON | OFF)" => client::ordered {
        group: Connection, since: "9.0.0", cost: "O(1)", flags: "noscript loading stale no_auth allow_busy",
    } with NOT_QUEUED | NOT_SKIPPED | QUICK | INTERNAL_QUERY | ALLOW_PAUSED | NEEDS_OWN_PORT
    /// Pauses all client commands, or only writes, for a time in milliseconds.
    client Pause "CLIENT PAUSE timeout:integer mode=[WRITE | ALL]" => client_control::pause {
        group: Connection, since: "2.9.50", cost: "O(1)", flags: "admin noscript loading stale", added: "6.2.0 mode",
        history: &[("6.2.0", "Added `WRITE` and `ALL`.")],
    } with NEEDS_ONE_SERVER
    /// Marks a proxy's link, reports the node's state, or ends a wait. Shoal only.
    client Proxy "CLIENT PROXY mode=(PRIVATE | SHARED | PROBE | PAUSED | SLOTS | ID | UNBLOCK client-id | RELAY link=(version node-id))" => proxy::command {
        group: Connection, since: "9.0.0", cost: "O(1)", flags: "noscript loading stale no_auth allow_busy",
    } with NOT_QUEUED | QUICK | ALLOW_PAUSED | NEEDS_OWN_PORT
    /// Turns replies to this connection on or off, or skips the next reply.
    client Reply "CLIENT REPLY on_off_skip=(ON | OFF | SKIP)" => client::reply {
        group: Connection, since: "3.2.0", cost: "O(1)", flags: "noscript loading stale no_multi",
    } with NO_PROXY_MULTI
    /// Records the name or version of the client library, for CLIENT LIST.
    client Setinfo "CLIENT SETINFO attr=(LIB-NAME libname | LIB-VER libver)" => client::setinfo {
        group: Connection, since: "7.2.0", cost: "O(1)", flags: "noscript loading stale",
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
    } with NO_PROXY_MULTI
    /// Sets the name of this connection, for CLIENT LIST.
    client Setname "CLIENT SETNAME connection-name" => client::setname {
        group: Connection, since: "2.6.9", cost: "O(1)", flags: "noscript loading stale",
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
    } with NO_PROXY_MULTI
    /// Sets whether this connection's replies wait for the sync set. Shoal only.
    client SyncReplication "CLIENT SYNC-REPLICATION enabled=(ON | OFF)" => client::sync_replication {
        group: Connection, since: "9.0.0", cost: "O(1)", flags: "noscript loading stale",
    } with NO_PROXY_MULTI
    /// Turns invalidation messages for client-side caching on or off.
    client Tracking "CLIENT TRACKING status=(ON | OFF) [REDIRECT client-id] [PREFIX prefix]... [BCAST] [OPTIN] [OPTOUT] [NOLOOP]" => tracking::tracking {
        group: Connection, since: "6.0.0", cost: "O(1), or more with options such as PREFIX",
        flags: "noscript loading stale",
    } with NO_PROXY_MULTI
    /// Returns the client-side caching settings of this connection.
    client Trackinginfo "CLIENT TRACKINGINFO" => tracking::trackinginfo {
        group: Connection, since: "6.2.0", cost: "O(1)", flags: "noscript loading stale",
    }
    /// Unblocks a client that is waiting in a blocking command.
    client Unblock "CLIENT UNBLOCK client-id timeout_error=[TIMEOUT | ERROR]" => client_control::unblock {
        group: Connection, since: "5.0.0", cost: "O(log N) where N is the number of connections",
        flags: "admin noscript loading stale",
    } with NEEDS_ONE_SERVER
    /// Resumes the clients that CLIENT PAUSE has paused.
    client Unpause "CLIENT UNPAUSE" => client_control::unpause {
        group: Connection, since: "6.2.0", cost: "O(N) where N is the number of paused clients",
        flags: "admin noscript loading stale",
    } with ALLOW_PAUSED | NEEDS_ONE_SERVER
    /// Manages and describes the cluster.
    container Cluster "CLUSTER" {
        group: Cluster, since: "3.0.0", cost: "Depends on the subcommand",
    } with CLUSTER_ONLY
    /// Assigns slots to this node.
    cluster Addslots "CLUSTER ADDSLOTS slot..." => cluster::forward(cluster_request::addslots) {
        group: Cluster, since: "3.0.0", cost: "O(N) where N is the number of slots",
        flags: "admin stale no_async_loading",
    } with DENY_SCRIPT | CHANGES_TOPOLOGY
    /// Assigns ranges of slots to this node.
    cluster Addslotsrange "CLUSTER ADDSLOTSRANGE (start-slot end-slot)..." => cluster::forward(cluster_request::addslotsrange) {
        group: Cluster, since: "7.0.0", cost: "O(N) where N is the number of slots",
        flags: "admin stale no_async_loading",
    } with DENY_SCRIPT | CHANGES_TOPOLOGY
    /// Makes nodes voters, and turns voter mode on. Shoal only.
    cluster Addvoter "CLUSTER ADDVOTER node-id..." => cluster::addvoter {
        group: Cluster, since: "9.0.0", cost: "O(N) where N is the number of nodes",
        flags: "admin stale no_async_loading",
    } with DENY_SCRIPT | CHANGES_TOPOLOGY
    /// Shows what the autopilot is doing, or retires a node. Shoal only.
    cluster Autopilot "CLUSTER AUTOPILOT subcommand=(STATUS | DRAIN node-id | UNDRAIN node-id)" => management::forward {
        group: Cluster, since: "9.0.0", cost: "O(N) where N is the number of nodes",
        flags: "admin noscript loading stale no_multi", tips: &["nondeterministic_output"],
    } with RETIRES_NODES | POLLED
    /// Gives this node a new config epoch, unless its epoch is already the highest.
    cluster Bumpepoch "CLUSTER BUMPEPOCH" => cluster::ask_control(ClusterRequest::BumpEpoch) {
        group: Cluster, since: "3.0.0", cost: "O(1)", flags: "admin stale no_async_loading",
        tips: &["nondeterministic_output"],
    } with DENY_SCRIPT | CHANGES_TOPOLOGY
    /// Cancels the atomic slot migrations that this node started.
    cluster Cancelslotmigrations "CLUSTER CANCELSLOTMIGRATIONS" => migrate::cancelslotmigrations {
        group: Cluster, since: "9.0.0", cost: "O(N) where N is the number of migrations",
        flags: "admin stale no_async_loading",
    } with DENY_SCRIPT | ALL_DATABASES | CHANGES_TOPOLOGY
    /// Sets a cluster-wide option through the voters. Shoal only.
    cluster ConfigSet "CLUSTER CONFIG-SET data=(parameter value)..." => cluster::config_set {
        group: Cluster, since: "9.0.0", cost: "O(N) where N is the number of nodes",
        flags: "admin stale no_async_loading",
    } with DENY_SCRIPT | SECRET_CONFIG_VALUES | SETS_OPTIONS
    /// Makes a shared option local again. Shoal only.
    cluster ConfigUnset "CLUSTER CONFIG-UNSET parameter" => management::config_unset {
        group: Cluster, since: "9.0.0", cost: "O(N) where N is the number of nodes",
        flags: "admin noscript stale no_async_loading no_multi",
    } with SETS_OPTIONS
    /// Counts the failure reports that this node holds about the given node.
    cluster CountFailureReports "CLUSTER COUNT-FAILURE-REPORTS node-id" => cluster::forward(cluster_request::count_failure_reports) {
        group: Cluster, since: "3.0.0", cost: "O(N) where N is the number of reports", flags: "admin stale",
        tips: &["nondeterministic_output"],
    } with DENY_REPLAYED_SCRIPT
    /// Counts the keys that this node stores in a slot.
    cluster Countkeysinslot "CLUSTER COUNTKEYSINSLOT slot" => cluster::countkeysinslot {
        group: Cluster, since: "3.0.0", cost: "O(1)", flags: "stale",
    }
    /// Marks slots as unassigned in this node's view of the cluster.
    cluster Delslots "CLUSTER DELSLOTS slot..." => cluster::forward(cluster_request::delslots) {
        group: Cluster, since: "3.0.0", cost: "O(N) where N is the number of slots",
        flags: "admin stale no_async_loading",
    } with DENY_SCRIPT | CHANGES_TOPOLOGY
    /// Marks ranges of slots as unassigned in this node's view of the cluster.
    cluster Delslotsrange "CLUSTER DELSLOTSRANGE (start-slot end-slot)..." => cluster::forward(cluster_request::delslotsrange) {
        group: Cluster, since: "7.0.0", cost: "O(N) where N is the number of slots",
        flags: "admin stale no_async_loading",
    } with DENY_SCRIPT | CHANGES_TOPOLOGY
    /// Removes a voter. Removing the last one turns voter mode off. Shoal only.
    cluster Delvoter "CLUSTER DELVOTER node-id" => cluster::delvoter {
        group: Cluster, since: "9.0.0", cost: "O(N) where N is the number of nodes",
        flags: "admin stale no_async_loading",
    } with DENY_SCRIPT | CHANGES_TOPOLOGY
    /// Lists this node's recent failure detection and election events. Shoal only.
    cluster Events "CLUSTER EVENTS [id]" => cluster::forward(cluster_request::events) {
        group: Cluster, since: "7.2.0", cost: "O(N) where N is the number of events", flags: "stale",
        tips: &["nondeterministic_output"],
    } with DENY_REPLAYED_SCRIPT
    /// Starts a manual failover, in which this replica replaces its primary.
    cluster Failover "CLUSTER FAILOVER options=[FORCE | TAKEOVER | UNCLEAN]" => cluster::failover {
        group: Cluster, since: "3.0.0", cost: "O(1)", flags: "admin stale no_async_loading",
    } with DENY_SCRIPT | STARTS_FAILOVER | CHANGES_TOPOLOGY
    /// Deletes all keys in a slot.
    cluster Flushslot "CLUSTER FLUSHSLOT slot flush-type=[ASYNC | SYNC]" => slot_deletion::flushslot {
        group: Cluster, since: "9.0.0", cost: "O(N) where N is the number of keys in the slot",
        flags: "write admin no_async_loading", acl: "@keyspace",
    } with DENY_SCRIPT | ALL_DATABASES | DELETES_SLOTS
    /// Marks all slots that this node owns as unassigned.
    cluster Flushslots "CLUSTER FLUSHSLOTS" => cluster::ask_control(ClusterRequest::FlushSlots) {
        group: Cluster, since: "3.0.0", cost: "O(1)", flags: "admin stale no_async_loading",
    } with DENY_SCRIPT | CHANGES_TOPOLOGY
    /// Removes a node from this node's view of the cluster.
    cluster Forget "CLUSTER FORGET node-id" => cluster::forward(cluster_request::forget) {
        group: Cluster, since: "3.0.0", cost: "O(1)", flags: "admin stale no_async_loading",
    } with DENY_SCRIPT | CHANGES_TOPOLOGY
    /// Returns the names of keys that this node stores in a slot.
    cluster Getkeysinslot "CLUSTER GETKEYSINSLOT slot count" => cluster::getkeysinslot {
        group: Cluster, since: "3.0.0", cost: "O(N) where N is the number of keys returned", flags: "stale",
        tips: &["nondeterministic_output"],
    }
    /// Lists running and finished atomic slot migrations.
    cluster Getslotmigrations "CLUSTER GETSLOTMIGRATIONS" => cluster::getslotmigrations {
        group: Cluster, since: "9.0.0", cost: "O(N) where N is the number of migrations",
        flags: "admin stale no_async_loading", tips: &["nondeterministic_output"],
    } with DENY_REPLAYED_SCRIPT | POLLED
    /// Lists the subcommands of CLUSTER.
    cluster Help "CLUSTER HELP" => cluster::ask_control(ClusterRequest::Help) {
        group: Cluster, since: "5.0.0", cost: "O(1)", flags: "loading stale",
    } with DENY_REPLAYED_SCRIPT
    /// Proves to another node that this one has the secret. Shoal only.
    cluster Identify "CLUSTER IDENTIFY cluster-name ip nonce signature" => management::identify {
        group: Cluster, since: "9.0.0", cost: "O(1)", flags: "noscript loading stale no_auth no_multi allow_busy",
    } with SECRET_ARGS
    /// Returns the state and statistics of the cluster, as seen by this node.
    cluster Info "CLUSTER INFO" => cluster::ask_control(ClusterRequest::Info) {
        group: Cluster, since: "3.0.0", cost: "O(1)", flags: "loading stale", tips: &["nondeterministic_output"],
    } with INTERNAL_QUERY | DENY_REPLAYED_SCRIPT
    /// Computes the hash slot of a key.
    cluster Keyslot "CLUSTER KEYSLOT key:string" => cluster::keyslot {
        group: Cluster, since: "3.0.0", cost: "O(N) where N is the length of the key", flags: "stale",
    }
    /// Lists this node's cluster bus connections.
    cluster Links "CLUSTER LINKS" => cluster::ask_control(ClusterRequest::Links) {
        group: Cluster, since: "7.0.0", cost: "O(N) where N is the number of nodes", flags: "stale",
        tips: &["nondeterministic_output"],
    } with DENY_REPLAYED_SCRIPT
    /// Takes, uses or releases the topology lock of a managed cluster. Shoal only.
    cluster Lock "CLUSTER LOCK subcommand=(acquire=(ACQUIRE [holder]) | USE token:integer | RELEASE)" => management::forward {
        group: Cluster, since: "9.0.0", cost: "O(1)", flags: "admin noscript loading stale no_multi",
    } with POLLED
    /// Carries a request between the nodes of a managed cluster. Shoal only.
    cluster Manager "CLUSTER MANAGER request [arg...]" => management::request {
        group: Cluster, since: "9.0.0", cost: "O(N) where N is the size of the shared settings",
        flags: "admin noscript loading stale no_multi",
    } with SECRET_ARGS | POLLED
    /// Starts a handshake with another node, so that both join the same cluster.
    cluster Meet "CLUSTER MEET ip port [cluster_bus_port]" => cluster::forward(cluster_request::meet) {
        group: Cluster, since: "3.0.0", cost: "O(1)", flags: "admin stale no_async_loading",
        added: "4.0.0 cluster_bus_port", history: &[("4.0.0", "Added the cluster bus port.")],
    } with DENY_SCRIPT | CHANGES_TOPOLOGY
    /// Starts atomic migrations of slot ranges to other nodes.
    cluster Migrateslots "CLUSTER MIGRATESLOTS migrations=(SLOTSRANGE (start-slot end-slot)... NODE node-id)..." => migrate::migrateslots {
        group: Cluster, since: "9.0.0", cost: "O(N) where N is the number of slots",
        flags: "admin stale no_async_loading",
    } with DENY_SCRIPT | ALL_DATABASES | CHANGES_TOPOLOGY
    /// Returns the ID of this node.
    cluster Myid "CLUSTER MYID" => cluster::ask_control(ClusterRequest::MyId) {
        group: Cluster, since: "3.0.0", cost: "O(1)", flags: "loading stale",
    } with INTERNAL_QUERY | DENY_REPLAYED_SCRIPT
    /// Returns the ID of this node's shard.
    cluster Myshardid "CLUSTER MYSHARDID" => cluster::ask_control(ClusterRequest::MyShardId) {
        group: Cluster, since: "7.2.0", cost: "O(1)", flags: "loading stale", tips: &["nondeterministic_output"],
    } with DENY_REPLAYED_SCRIPT
    /// Lists the known nodes with their addresses, flags and slots.
    cluster Nodes "CLUSTER NODES" => cluster::ask_control(ClusterRequest::Nodes) {
        group: Cluster, since: "3.0.0", cost: "O(N) where N is the number of nodes", flags: "loading stale",
        tips: &["nondeterministic_output"],
    } with DENY_REPLAYED_SCRIPT
    /// Lists the replicas of a primary.
    cluster Replicas "CLUSTER REPLICAS node-id" => cluster::forward(cluster_request::replicas) {
        group: Cluster, since: "5.0.0", cost: "O(N) where N is the number of nodes", flags: "admin stale",
        tips: &["nondeterministic_output"],
    } with DENY_REPLAYED_SCRIPT
    /// Makes this node a replica of a primary. NO ONE detaches and empties a replica.
    cluster Replicate "CLUSTER REPLICATE args=(node-id | (NO ONE))" => cluster::replicate {
        group: Cluster, since: "3.0.0", cost: "O(1)", flags: "admin stale no_async_loading",
    } with DENY_SCRIPT | CHANGES_TOPOLOGY
    /// Clears this node's peers and slots. HARD also resets its ID and epochs.
    cluster Reset "CLUSTER RESET hard_soft=[HARD | SOFT]" => cluster::forward(cluster_request::reset) {
        group: Cluster, since: "3.0.0", cost: "O(N) where N is the number of nodes", flags: "admin noscript stale",
    } with DENY_SCRIPT | CHANGES_TOPOLOGY
    /// Replaces lost voters, or turns voter mode off on this node. Shoal only.
    cluster Resetvoters "CLUSTER RESETVOTERS [node-id...]" => cluster::resetvoters {
        group: Cluster, since: "9.0.0", cost: "O(N) where N is the number of nodes",
        flags: "admin stale no_async_loading",
    } with DENY_SCRIPT | CHANGES_TOPOLOGY
    /// Writes this node's view of the cluster to nodes.conf.
    cluster Saveconfig "CLUSTER SAVECONFIG" => cluster::ask_control(ClusterRequest::SaveConfig) {
        group: Cluster, since: "3.0.0", cost: "O(1)", flags: "admin stale no_async_loading",
    } with DENY_SCRIPT
    /// Sets the config epoch of a node that has not joined a cluster yet.
    cluster SetConfigEpoch "CLUSTER SET-CONFIG-EPOCH config-epoch" => cluster::forward(cluster_request::set_config_epoch) {
        group: Cluster, since: "3.0.0", cost: "O(1)", flags: "admin stale no_async_loading",
    } with DENY_SCRIPT | CHANGES_TOPOLOGY
    /// Assigns a slot to a node, or sets or clears its migrating or importing state.
    cluster Setslot "CLUSTER SETSLOT slot subcommand=(IMPORTING node-id | MIGRATING node-id | NODE node-id | STABLE)" => cluster::forward(cluster_request::setslot) {
        group: Cluster, since: "3.0.0", cost: "O(1)", flags: "admin stale no_async_loading",
    } with DENY_SCRIPT | SETS_SLOT | CHANGES_TOPOLOGY
    /// Lists the shards with their slots and nodes.
    cluster Shards "CLUSTER SHARDS" => cluster::ask_control(ClusterRequest::Shards) {
        group: Cluster, since: "7.0.0", cost: "O(N) where N is the number of nodes", flags: "loading stale",
        tips: &["nondeterministic_output"],
    } with INTERNAL_QUERY | DENY_REPLAYED_SCRIPT
    /// Lists the replicas of a primary.
    cluster Slaves "CLUSTER SLAVES node-id" => cluster::forward(cluster_request::replicas) {
        group: Cluster, since: "3.0.0", cost: "O(N) where N is the number of nodes", flags: "admin stale",
        tips: &["nondeterministic_output"], deprecated: Some(("5.0.0", "`CLUSTER REPLICAS`")),
    } with DENY_REPLAYED_SCRIPT
    /// Refuses an atomic slot migration from an earlier Shoal release. Shoal only.
    cluster Slotimport "CLUSTER SLOTIMPORT action name [argument...]" => cluster::forward(cluster_request::slotimport) {
        group: Cluster, since: "9.0.0", cost: "O(N) where N is the number of slots",
        flags: "admin stale no_async_loading",
    } with DENY_SCRIPT
    /// Returns key counts and usage statistics for the slots of this node.
    cluster SlotStats "CLUSTER SLOT-STATS filter=(SLOTSRANGE (start-slot end-slot) | ORDERBY (metric [LIMIT limit] [ASC | DESC]))" => slot_stats::slot_stats {
        group: Cluster, since: "8.0.0", cost: "O(N log(N)) where N is the number of slots of this node",
        flags: "loading stale", tips: &["nondeterministic_output", "request_policy:all_shards"],
    } with DENY_REPLAYED_SCRIPT
    /// Lists the slot ranges, each with its primary and replicas.
    cluster Slots "CLUSTER SLOTS" => cluster_slots::slots {
        group: Cluster, since: "3.0.0", cost: "O(N) where N is the number of nodes", flags: "loading stale",
        tips: &["nondeterministic_output"],
        history: &[("4.0.0", "Reports node IDs."), ("7.0.0", "Reports additional endpoints of each node.")],
        deprecated: Some(("7.0.0", "`CLUSTER SHARDS`")),
    } with DENY_REPLAYED_SCRIPT
    /// Sent between nodes to carry out an atomic slot migration.
    cluster Syncslots "CLUSTER SYNCSLOTS action [argument...]" => migrate::syncslots {
        group: Cluster, since: "9.0.0", cost: "O(N) where N is the number of slots",
        flags: "admin stale no_async_loading no_multi",
    } with DENY_SCRIPT | POLLED
    /// Lists the voters and the arbiters. Shoal only.
    cluster Voters "CLUSTER VOTERS" => cluster::ask_voters(VoterRequest::List) {
        group: Cluster, since: "9.0.0", cost: "O(N) where N is the number of nodes", flags: "loading stale",
        tips: &["nondeterministic_output"],
    } with DENY_REPLAYED_SCRIPT
    /// Deletes all keys in slots that this node does not own.
    node Trimslots "TRIMSLOTS RANGES (numranges:integer slots=(startslot:integer endslot:integer)...)" => slot_deletion::trimslots {
        group: Server, since: "8.4.0", cost: "O(N) where N is the number of keys in the slots", flags: "write",
        acl: "@dangerous @keyspace",
    } with CLUSTER_ONLY | DENY_SCRIPT | ALL_DATABASES | DELETES_SLOTS
    /// Iterates over the keys of the whole cluster with a cursor.
    node Clusterscan "CLUSTERSCAN cursor:string [MATCH pattern] [COUNT count] [TYPE type] [SLOT slot]" => cluster_scan::clusterscan {
        group: Cluster, since: "9.1.0", cost: "O(N) where N is the number of keys returned", flags: "readonly",
        acl: "@keyspace", rules: &[KeySpec::one(1, KeyFlags::NOT_KEY)],
        tips: &["nondeterministic_output", "request_policy:special", "response_policy:special"],
    } with LISTS_KEYS
    /// Allows the next command to access a slot that this node is importing.
    node Asking "ASKING" => cluster::asking {
        group: Cluster, since: "3.0.0", cost: "O(1)", flags: "fast", acl: "@connection",
    }
    /// Allows this connection to read from a cluster replica without redirection.
    node Readonly "READONLY" => cluster::readonly {
        group: Cluster, since: "3.0.0", cost: "O(1)", flags: "loading stale fast", acl: "@connection",
    } with NO_PROXY_MULTI
    /// Undoes READONLY, so that a cluster replica redirects reads to its primary.
    node Readwrite "READWRITE" => cluster::readwrite {
        group: Cluster, since: "3.0.0", cost: "O(1)", flags: "loading stale fast", acl: "@connection",
    } with NO_PROXY_MULTI
    /// Returns the arity, flags and key positions of all commands.
    command All "COMMAND" => command::describe {
        group: Server, since: "2.8.13", cost: "O(N) where N is the number of commands", flags: "loading stale",
        acl: "@connection", arity: -1, tips: &["nondeterministic_output_order"],
    }
    /// Counts the commands that the server supports.
    command Count "COMMAND COUNT" => command::describe {
        group: Server, since: "2.8.13", cost: "O(1)", flags: "loading stale", acl: "@connection",
    }
    /// Returns the summaries and argument descriptions of commands.
    command Docs "COMMAND DOCS [command-name...]" => command::describe {
        group: Server, since: "7.0.0", cost: "O(N) where N is the number of commands", flags: "loading stale",
        acl: "@connection", tips: &["nondeterministic_output_order"],
    }
    /// Returns the keys among the arguments of the given command.
    command Getkeys "COMMAND GETKEYS" => command::describe {
        group: Server, since: "2.8.13", cost: "O(N) where N is the number of arguments", flags: "loading stale",
        acl: "@connection", arity: -3,
    } with WRAPS_COMMAND
    /// Returns the keys among the arguments of the given command, with access flags.
    command Getkeysandflags "COMMAND GETKEYSANDFLAGS" => command::describe {
        group: Server, since: "7.0.0", cost: "O(N) where N is the number of arguments", flags: "loading stale",
        acl: "@connection", arity: -3,
    } with WRAPS_COMMAND
    /// Lists the subcommands of COMMAND.
    command Help "COMMAND HELP" => command::help {
        group: Server, since: "5.0.0", cost: "O(1)", flags: "loading stale", acl: "@connection",
    }
    /// Returns the arity, flags and key positions of the given commands.
    command Info "COMMAND INFO [command-name...]" => command::describe {
        group: Server, since: "2.8.13", cost: "O(N) where N is the number of commands", flags: "loading stale",
        acl: "@connection", tips: &["nondeterministic_output_order"],
        history: &[("7.0.0", "Describes all commands if no name is given.")],
    }
    /// Lists the names of commands.
    command List "COMMAND LIST [FILTERBY (MODULE module-name | ACLCAT category | PATTERN pattern)]" => command::describe {
        group: Server, since: "7.0.0", cost: "O(N) where N is the number of commands", flags: "loading stale",
        acl: "@connection", tips: &["nondeterministic_output_order"],
    }
    /// Manages the logs of slow commands, large requests and large replies.
    container Commandlog "COMMANDLOG" {
        group: Server, since: "8.1.0", cost: "Depends on the subcommand",
    } with NEEDS_ONE_SERVER
    /// Returns recent slow commands, large requests or large replies.
    commandlog Get "COMMANDLOG GET count type=(SLOW | LARGE-REQUEST | LARGE-REPLY)" => command_log::get {
        group: Server, since: "8.1.0", cost: "O(N) where N is the number of entries returned",
        flags: "admin loading stale", tips: &["request_policy:all_nodes", "nondeterministic_output"],
    } with READS_SLOW_LOG
    /// Lists the subcommands of COMMANDLOG.
    commandlog Help "COMMANDLOG HELP" => help::show(help::COMMANDLOG) {
        group: Server, since: "8.1.0", cost: "O(1)", flags: "loading stale",
    }
    /// Counts the entries in one of the command logs.
    commandlog Len "COMMANDLOG LEN type=(SLOW | LARGE-REQUEST | LARGE-REPLY)" => command_log::len {
        group: Server, since: "8.1.0", cost: "O(1)", flags: "admin loading stale",
        tips: &["request_policy:all_nodes", "response_policy:agg_sum", "nondeterministic_output"],
    } with INTERNAL_QUERY
    /// Clears one of the command logs.
    commandlog Reset "COMMANDLOG RESET type=(SLOW | LARGE-REQUEST | LARGE-REPLY)" => command_log::reset {
        group: Server, since: "8.1.0", cost: "O(N) where N is the number of entries", flags: "admin loading stale",
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
    } with RESETS_SLOW_LOG
    /// Reads and changes the configuration.
    container Config "CONFIG" {
        group: Server, since: "2.0.0", cost: "Depends on the subcommand",
    }
    /// Returns the options whose names match glob patterns, with their values.
    config Get "CONFIG GET parameter=(parameter)..." => config::get {
        group: Server, since: "2.0.0", cost: "O(N) where N is the number of options",
        flags: "admin noscript loading stale", history: &[("7.0.0", "Accepts several patterns.")],
    } with INTERNAL_QUERY
    /// Lists the subcommands of CONFIG.
    config Help "CONFIG HELP" => help::show(help::CONFIG) {
        group: Server, since: "5.0.0", cost: "O(1)", flags: "loading stale",
    }
    /// Resets the statistics that INFO reports.
    config Resetstat "CONFIG RESETSTAT" => config::resetstat {
        group: Server, since: "2.0.0", cost: "O(1)", flags: "admin noscript loading stale",
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
    } with NO_PROXY_MULTI
    /// Updates the configuration file with the current option values.
    config Rewrite "CONFIG REWRITE" => config::rewrite {
        group: Server, since: "2.8.0", cost: "O(1)", flags: "admin noscript loading stale",
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
    } with AWAITS_OPTIONS | NEEDS_ONE_SERVER
    /// Changes one or more options atomically.
    config Set "CONFIG SET parameter_value=(parameter value)..." => config::set {
        group: Server, since: "2.0.0", cost: "O(N) where N is the number of options",
        flags: "admin noscript loading stale", tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
        history: &[("7.0.0", "Accepts several options.")],
    } with AWAITS_OPTIONS | SECRET_CONFIG_VALUES
    /// Manages ACL users and their permissions.
    container Acl "ACL" {
        group: Server, since: "6.0.0", cost: "Depends on the subcommand",
    }
    /// Lists the ACL categories, or the commands in one category.
    acl Cat "ACL CAT [category]" => acl::cat {
        group: Server, since: "6.0.0", cost: "O(1), because the number of commands is fixed",
        flags: "noscript loading stale",
    }
    /// Deletes ACL users and closes their connections.
    acl Deluser "ACL DELUSER username..." => acl::deluser {
        group: Server, since: "6.0.0", cost: "O(1) for each user", flags: "admin noscript loading stale",
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
    } with SECRET_ARGS | EDITS_SETTINGS
    /// Checks whether a user may run a command, without running the command.
    acl Dryrun "ACL DRYRUN username command [arg...]" => acl::dryrun {
        group: Server, since: "7.0.0", cost: "O(1)", flags: "admin noscript loading stale",
    } with WRAPS_COMMAND
    /// Generates a cryptographically secure random password.
    acl Genpass "ACL GENPASS [bits]" => acl::genpass {
        group: Server, since: "6.0.0", cost: "O(1)", flags: "noscript loading stale",
    }
    /// Returns the flags, password hashes and permissions of a user.
    acl Getuser "ACL GETUSER username" => acl::getuser {
        group: Server, since: "6.0.0", cost: "O(N) where N is the number of passwords and rules of the user",
        flags: "admin noscript loading stale",
        history: &[
            ("6.2.0", "Reports channel patterns."),
            ("7.0.0", "Reports selectors, and formats patterns as ACL rules."),
        ],
    } with SECRET_ARGS
    /// Lists the subcommands of ACL.
    acl Help "ACL HELP" => help::show(help::ACL) {
        group: Server, since: "6.0.0", cost: "O(1)", flags: "loading stale",
    }
    /// Lists all users and their rules, in the format of the ACL file.
    acl List "ACL LIST" => acl::list {
        group: Server, since: "6.0.0", cost: "O(N) where N is the number of users", flags: "admin noscript loading stale",
    }
    /// Replaces all users with those in the ACL file.
    acl Load "ACL LOAD" => acl::wait_for_file(AclFile::load) {
        group: Server, since: "6.0.0", cost: "O(N) where N is the number of users", flags: "admin noscript loading stale",
    } with EDITS_SETTINGS | NEEDS_ONE_SERVER
    /// Lists or clears recent permission denials and failed authentications.
    acl Log "ACL LOG operation=[count | RESET]" => acl::log {
        group: Server, since: "6.0.0", cost: "O(N) where N is the number of entries shown",
        flags: "admin noscript loading stale",
        history: &[("7.2.0", "Entries include an ID and the times of their first and last denial.")],
    } with NEEDS_ONE_SERVER
    /// Writes all users to the ACL file.
    acl Save "ACL SAVE" => acl::wait_for_file(AclFile::save) {
        group: Server, since: "6.0.0", cost: "O(N) where N is the number of users", flags: "admin noscript loading stale",
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
    } with NEEDS_ONE_SERVER
    /// Creates a user, or applies ACL rules to an existing user.
    acl Setuser "ACL SETUSER username [rule...]" => acl::setuser {
        group: Server, since: "6.0.0", cost: "O(N) where N is the number of rules", flags: "admin noscript loading stale",
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
        history: &[
            ("6.2.0", "Added channel patterns."),
            ("7.0.0", "Added selectors, and read and write permissions for key patterns."),
        ],
    } with SECRET_ARGS | EDITS_SETTINGS
    /// Lists the names of all users.
    acl Users "ACL USERS" => acl::users {
        group: Server, since: "6.0.0", cost: "O(N) where N is the number of users", flags: "admin noscript loading stale",
    }
    /// Returns the name of the user as which this connection is authenticated.
    acl Whoami "ACL WHOAMI" => acl::whoami {
        group: Server, since: "6.0.0", cost: "O(1)", flags: "noscript loading stale",
    }
    /// Detects the most heavily used keys.
    container Hotkeys "HOTKEYS" {
        group: Server, since: "8.6.0", cost: "Depends on the subcommand",
    } with NEEDS_ONE_SERVER
    /// Returns the most heavily used keys that were detected.
    hotkeys Get "HOTKEYS GET" => hot_keys::get {
        group: Server, since: "8.6.0", cost: "O(K) where K is the number of keys returned", flags: "admin noscript",
    } with LISTS_KEYS
    /// Lists the subcommands of HOTKEYS.
    hotkeys Help "HOTKEYS HELP" => help::show(help::HOTKEYS) {
        group: Server, since: "8.6.0", cost: "O(1)", flags: "loading stale",
    }
    /// Discards the results of hot key detection.
    hotkeys Reset "HOTKEYS RESET" => hot_keys::reset {
        group: Server, since: "8.6.0", cost: "O(1)", flags: "admin noscript",
    }
    /// Starts a session that ranks keys by CPU time or network traffic.
    hotkeys Start "HOTKEYS START metrics=METRICS (count [CPU] [NET]) [COUNT k:integer] [DURATION seconds:integer] [SAMPLE ratio:integer] [SLOTS (count slot...)]" => hot_keys::start {
        group: Server, since: "8.6.0", cost: "O(1)", flags: "admin noscript", arity: -2,
    }
    /// Stops the hot key detection session, and keeps its results.
    hotkeys Stop "HOTKEYS STOP" => hot_keys::stop {
        group: Server, since: "8.6.0", cost: "O(1)", flags: "admin noscript",
    }
    /// Reports latency spikes and command latency.
    container Latency "LATENCY" {
        group: Server, since: "2.8.13", cost: "Depends on the subcommand",
    } with NEEDS_ONE_SERVER
    /// Analyzes the recorded latency spikes, and suggests remedies.
    latency Doctor "LATENCY DOCTOR" => latency::doctor {
        group: Server, since: "2.8.13", cost: "O(1)", flags: "admin noscript loading stale",
        tips: &["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"],
    }
    /// Draws a text graph of the latency spikes of an event type.
    latency Graph "LATENCY GRAPH event" => latency::graph {
        group: Server, since: "2.8.13", cost: "O(1)", flags: "admin noscript loading stale",
        tips: &["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"],
    }
    /// Lists the subcommands of LATENCY.
    latency Help "LATENCY HELP" => help::show(help::LATENCY) {
        group: Server, since: "2.8.13", cost: "O(1)", flags: "loading stale",
    }
    /// Returns histograms of the execution times of commands.
    latency Histogram "LATENCY HISTOGRAM [command...]" => latency::histogram {
        group: Server, since: "7.0.0", cost: "O(N) where N is the number of commands that were called",
        flags: "admin noscript loading stale",
        tips: &["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"],
    } with INTERNAL_QUERY
    /// Returns the recorded latency spikes of an event type.
    latency History "LATENCY HISTORY event" => latency::history {
        group: Server, since: "2.8.13", cost: "O(1)", flags: "admin noscript loading stale",
        tips: &["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"],
    }
    /// Returns the most recent latency spike of each event type.
    latency Latest "LATENCY LATEST" => latency::latest {
        group: Server, since: "2.8.13", cost: "O(1)", flags: "admin noscript loading stale",
        tips: &["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"],
    } with INTERNAL_QUERY
    /// Discards the recorded latency spikes of some or all event types.
    latency Reset "LATENCY RESET [event...]" => latency::reset {
        group: Server, since: "2.8.13", cost: "O(1)", flags: "admin noscript loading stale",
        tips: &["request_policy:all_nodes", "response_policy:agg_sum"],
    }
    /// Manages the slow log.
    container Slowlog "SLOWLOG" {
        group: Server, since: "2.2.12", cost: "Depends on the subcommand",
    } with NEEDS_ONE_SERVER
    /// Returns the most recent entries of the slow log.
    slowlog Get "SLOWLOG GET [count]" => command_log::get {
        group: Server, since: "2.2.12", cost: "O(N) where N is the number of entries returned",
        flags: "admin loading stale", tips: &["request_policy:all_nodes", "nondeterministic_output"],
        history: &[("4.0.0", "Reports the address and name of the client.")],
    } with INTERNAL_QUERY
    /// Lists the subcommands of SLOWLOG.
    slowlog Help "SLOWLOG HELP" => help::show(help::SLOWLOG) {
        group: Server, since: "6.2.0", cost: "O(1)", flags: "loading stale",
    }
    /// Counts the entries in the slow log.
    slowlog Len "SLOWLOG LEN" => command_log::len {
        group: Server, since: "2.2.12", cost: "O(1)", flags: "admin loading stale",
        tips: &["request_policy:all_nodes", "response_policy:agg_sum", "nondeterministic_output"],
    } with INTERNAL_QUERY
    /// Clears the slow log.
    slowlog Reset "SLOWLOG RESET" => command_log::reset {
        group: Server, since: "2.2.12", cost: "O(N) where N is the number of entries", flags: "admin loading stale",
        tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
    }
    /// Reports memory usage.
    container Memory "MEMORY" {
        group: Server, since: "4.0.0", cost: "Depends on the subcommand",
    }
    /// Analyzes memory usage, and reports likely problems.
    memory Doctor "MEMORY DOCTOR" => memory::doctor {
        group: Server, since: "4.0.0", cost: "O(1)",
        tips: &["nondeterministic_output", "request_policy:all_shards", "response_policy:special"],
    } with DENY_REPLAYED_SCRIPT | NEEDS_ONE_SERVER
    /// Lists the subcommands of MEMORY.
    memory Help "MEMORY HELP" => help::show(help::MEMORY) {
        group: Server, since: "4.0.0", cost: "O(1)", flags: "loading stale",
    }
    /// Returns the internal statistics of the memory allocator.
    memory MallocStats "MEMORY MALLOC-STATS" => memory::ask_allocator(AllocatorRequest::Stats) {
        group: Server, since: "4.0.0", cost: "Depends on how much memory is allocated", flags: "loading",
        tips: &["nondeterministic_output", "request_policy:all_shards", "response_policy:special"],
    } with DENY_REPLAYED_SCRIPT | NEEDS_ONE_SERVER
    /// Makes the allocator return unused pages to the operating system.
    memory Purge "MEMORY PURGE" => memory::ask_allocator(AllocatorRequest::Purge) {
        group: Server, since: "4.0.0", cost: "Depends on how much memory is allocated", flags: "loading",
        tips: &["request_policy:all_shards", "response_policy:all_succeeded"],
    } with DENY_REPLAYED_SCRIPT | NEEDS_ONE_SERVER
    /// Returns a breakdown of the server's memory usage.
    memory Stats "MEMORY STATS" => memory::stats {
        group: Server, since: "4.0.0", cost: "O(1)",
        tips: &["nondeterministic_output", "request_policy:all_shards", "response_policy:special"],
    } with DENY_REPLAYED_SCRIPT | NEEDS_ONE_SERVER
    /// Returns the number of bytes that a key and its value occupy.
    fn memory_usage "MEMORY USAGE key [SAMPLES count]" {
        group: Server, since: "4.0.0", cost: "O(1)", flags: "readonly", keys: "RO",
    }
    /// Exists for compatibility. Shoal does not support modules.
    container Module "MODULE" {
        group: Server, since: "4.0.0", cost: "Depends on the subcommand",
    }
    /// Lists the subcommands of MODULE.
    module Help "MODULE HELP" => help::show(help::MODULE) {
        group: Server, since: "5.0.0", cost: "O(1)", flags: "loading stale",
    }
    /// Lists the extensions that are compiled into the server.
    module List "MODULE LIST" => module::list {
        group: Server, since: "4.0.0", cost: "O(1)", flags: "admin noscript", tips: &["nondeterministic_output_order"],
    }
    /// Always fails, because extensions are compiled in.
    module Load "MODULE LOAD path [arg...]" => module::load {
        group: Server, since: "4.0.0", cost: "O(1)", flags: "admin noscript no_async_loading",
    } with NEEDS_ONE_SERVER
    /// Always fails, because extensions are compiled in.
    module Loadex "MODULE LOADEX path [CONFIG configs=(name value)]... [ARGS args...]" => module::load {
        group: Server, since: "7.0.0", cost: "O(1)", flags: "admin noscript no_async_loading",
    } with NEEDS_ONE_SERVER
    /// Always fails, because extensions are compiled in.
    module Unload "MODULE UNLOAD name" => module::unload {
        group: Server, since: "4.0.0", cost: "O(1)", flags: "admin noscript no_async_loading",
    } with NEEDS_ONE_SERVER
    /// Starts a rewrite of the AOF in the background.
    node Bgrewriteaof "BGREWRITEAOF" => persistence::bgrewriteaof {
        group: Server, since: "1.0.0", cost: "O(1)", flags: "admin noscript no_async_loading",
    } with NEEDS_ONE_SERVER
    /// Starts saving an RDB snapshot in the background.
    node Bgsave "BGSAVE operation=[SCHEDULE | CANCEL | PAUSE | RESUME]" => persistence::bgsave {
        group: Server, since: "1.0.0", cost: "O(1)", flags: "admin noscript no_async_loading",
        added: "3.2.2 SCHEDULE; 8.1.0 CANCEL",
        history: &[("3.2.2", "Added `SCHEDULE`."), ("8.1.0", "Added `CANCEL`.")],
    } with PAUSES_SAVES | NEEDS_ONE_SERVER
    /// Returns the Unix time at which the last RDB snapshot was saved.
    node Lastsave "LASTSAVE" => persistence::lastsave {
        group: Server, since: "1.0.0", cost: "O(1)", flags: "loading stale fast", acl: "@admin @dangerous",
        tips: &["nondeterministic_output"],
    }
    /// Saves an RDB snapshot, and replies when the file is complete.
    node Save "SAVE" => persistence::save {
        group: Server, since: "1.0.0", cost: "O(N) where N is the number of keys",
        flags: "admin noscript no_async_loading no_multi",
    } with NEEDS_ONE_SERVER
    /// Streams the commands that the server executes to this connection.
    node Monitor "MONITOR" => monitor::monitor {
        group: Server, since: "1.0.0", flags: "admin noscript loading stale",
    } with NEEDS_ONE_SERVER
    /// Runs subcommands for testing and debugging the server.
    node Debug "DEBUG" => debug::debug {
        group: Server, since: "1.0.0", cost: "Depends on the subcommand", flags: "admin noscript loading stale", arity: -2,
        internal: true,
    } with NEEDS_ONE_SERVER
    /// Returns the state and statistics of the server, grouped into sections.
    node Info "INFO [section...]" => info::info {
        group: Server, since: "1.0.0", cost: "O(1)", flags: "loading stale", acl: "@dangerous",
        tips: &["nondeterministic_output", "request_policy:all_shards", "response_policy:special"],
        history: &[("7.0.0", "Accepts several sections.")],
    } with INTERNAL_QUERY | NO_PROXY_MULTI
    /// Returns a text picture and the server version.
    node Lolwut "LOLWUT [VERSION version]" => server::lolwut {
        group: Server, since: "5.0.0", flags: "readonly fast",
    }
    /// Shuts down the server, optionally after a snapshot or a failover.
    node Shutdown "SHUTDOWN nosave_save=[NOSAVE | SAVE] [NOW] [FORCE] [SAFE] [FAILOVER] [ABORT]" => server::shutdown {
        group: Server, since: "1.0.0", cost: "O(N) if data is saved, where N is the number of keys",
        flags: "admin noscript loading stale no_multi allow_busy", added: "7.0.0 NOW FORCE ABORT",
        history: &[("7.0.0", "Added `NOW`, `FORCE` and `ABORT`.")],
    } with NEEDS_OWN_PORT
    /// Returns the server's Unix time, in seconds and microseconds.
    node Time "TIME" => server::time {
        group: Server, since: "2.6.0", cost: "O(1)", flags: "loading stale fast", tips: &["nondeterministic_output"],
    }
    /// Swaps the roles of this primary and one of its replicas, outside cluster mode.
    node Failover "FAILOVER [TO target=(host port [FORCE])] [ABORT] [TIMEOUT milliseconds]" => replication::failover {
        group: Server, since: "6.2.0", cost: "O(1)", flags: "admin noscript stale",
    } with NEEDS_OWN_PORT
    /// Sent by a replica to request a partial or full resync.
    node Psync "PSYNC replicationid offset" => replication::psync {
        group: Server, since: "2.8.0", flags: "admin noscript no_async_loading no_multi", arity: -3,
    } with NEEDS_ONE_SERVER
    /// Exchanges settings and acknowledgments between a replica and its primary.
    node Replconf "REPLCONF" => replication::replconf {
        group: Server, since: "3.0.0", cost: "O(1)", flags: "admin noscript loading stale allow_busy", arity: -1,
        internal: true,
    } with POLLED | NEEDS_ONE_SERVER
    /// Makes the server a replica of another server, or with NO ONE a primary.
    node Replicaof "REPLICAOF args=((host port) | (NO ONE))" => replication::replicaof {
        group: Server, since: "5.0.0", cost: "O(1)", flags: "admin noscript stale no_async_loading",
    } with NEEDS_OWN_PORT
    /// Returns the role of the server (primary or replica) and its replication state.
    node Role "ROLE" => replication::role {
        group: Server, since: "2.8.12", cost: "O(1)", flags: "noscript loading stale fast", acl: "@admin @dangerous",
    } with POLLED | NO_PROXY_MULTI
    /// Makes the server a replica of another server, or with NO ONE a primary.
    node Slaveof "SLAVEOF args=((host port) | (NO ONE))" => replication::replicaof {
        group: Server, since: "1.0.0", cost: "O(1)", flags: "admin noscript stale no_async_loading",
        deprecated: Some(("5.0.0", "`REPLICAOF`")),
    } with NEEDS_OWN_PORT
    /// Sent by a replica that does not support PSYNC to request a full resync.
    node Sync "SYNC" => replication::sync {
        group: Server, since: "1.0.0", flags: "admin noscript no_async_loading no_multi",
    } with NEEDS_ONE_SERVER
    /// Waits until replicas have acknowledged the writes of this connection.
    node Wait "WAIT numreplicas timeout:integer" => waits::wait {
        group: Generic, since: "3.0.0", cost: "O(1)", acl: "@connection",
        tips: &["request_policy:all_shards", "response_policy:agg_min"],
    } with NO_PROXY_MULTI
    /// Waits until this connection's writes are synced to local or replica AOFs.
    node Waitaof "WAITAOF numlocal numreplicas timeout:integer" => waits::waitaof {
        group: Generic, since: "7.2.0", cost: "O(1)", acl: "@connection",
        tips: &["request_policy:all_shards", "response_policy:agg_min"],
    } with NO_PROXY_MULTI
    /// Subscribes to all channels that match glob patterns.
    node Psubscribe "PSUBSCRIBE pattern..." => pubsub::subscribe(Topic::Pattern) {
        group: PubSub, since: "2.0.0", cost: "O(N) for N given patterns",
        flags: "pubsub noscript loading stale",
    } with ALLOW_SUBSCRIBED | SUBSCRIBES_PATTERNS | NO_PROXY_MULTI
    /// Sends a message to the subscribers of a channel.
    node Publish "PUBLISH channel message" => pubsub::publish(Topic::Channel) {
        group: PubSub, since: "2.0.0",
        cost: "O(N+M) for N subscribers of the channel and M subscribed patterns on the server",
        flags: "pubsub loading stale fast may_replicate",
    } with PUBLISHES
    /// Reports on Pub/Sub channels and subscriptions.
    container Pubsub "PUBSUB" {
        group: PubSub, since: "2.8.0", cost: "Depends on the subcommand",
    }
    /// Lists the channels that have at least one subscriber.
    pubsub Channels "PUBSUB CHANNELS [pattern]" => pubsub::channels(Topic::Channel) {
        group: PubSub, since: "2.8.0",
        cost: "O(N) pattern matches for N channels with subscribers",
        flags: "pubsub loading stale",
    } with NO_PROXY_MULTI
    /// Lists the subcommands of PUBSUB.
    pubsub Help "PUBSUB HELP" => help::show(help::PUBSUB) {
        group: PubSub, since: "6.2.0", cost: "O(1)", flags: "loading stale",
    }
    /// Counts the distinct patterns that clients are subscribed to.
    pubsub Numpat "PUBSUB NUMPAT" => pubsub::numpat {
        group: PubSub, since: "2.8.0", cost: "O(1)", flags: "pubsub loading stale",
    } with NO_PROXY_MULTI
    /// Counts the subscribers of each given channel.
    pubsub Numsub "PUBSUB NUMSUB [channel...]" => pubsub::numsub(Topic::Channel) {
        group: PubSub, since: "2.8.0",
        cost: "O(N) for N given channels",
        flags: "pubsub loading stale",
    } with NO_PROXY_MULTI
    /// Lists the shard channels that have at least one subscriber.
    pubsub Shardchannels "PUBSUB SHARDCHANNELS [pattern]" => pubsub::channels(Topic::Shard) {
        group: PubSub, since: "7.0.0",
        cost: "O(N) pattern matches for N shard channels with subscribers",
        flags: "pubsub loading stale",
    } with NO_PROXY_MULTI
    /// Counts the subscribers of each given shard channel.
    pubsub Shardnumsub "PUBSUB SHARDNUMSUB [shardchannel...]" => pubsub::numsub(Topic::Shard) {
        group: PubSub, since: "7.0.0",
        cost: "O(N) for N given shard channels",
        flags: "pubsub loading stale",
    } with NO_PROXY_MULTI
    /// Unsubscribes from the given patterns, or from all patterns.
    node Punsubscribe "PUNSUBSCRIBE [pattern...]" => pubsub::unsubscribe(Topic::Pattern) {
        group: PubSub, since: "2.0.0", cost: "O(N) for N patterns",
        flags: "pubsub noscript loading stale",
    } with ALLOW_SUBSCRIBED | NO_PROXY_MULTI
    /// Sends a message to the subscribers of a shard channel.
    node Spublish "SPUBLISH shardchannel message" => pubsub::publish(Topic::Shard) {
        group: PubSub, since: "7.0.0",
        cost: "O(N) for N subscribers of the shard channel",
        flags: "pubsub loading stale fast may_replicate", rules: &[KeySpec::one(1, KeyFlags::NOT_KEY)],
    } with PUBLISHES
    /// Subscribes to shard channels.
    node Ssubscribe "SSUBSCRIBE shardchannel..." => pubsub::subscribe(Topic::Shard) {
        group: PubSub, since: "7.0.0", cost: "O(N) for N given shard channels",
        flags: "pubsub noscript loading stale", rules: &[KeySpec::range(1, -1, 1, KeyFlags::NOT_KEY)],
    } with ALLOW_SUBSCRIBED | SUBSCRIBES_CHANNELS | NO_PROXY_MULTI
    /// Subscribes to channels.
    node Subscribe "SUBSCRIBE channel..." => pubsub::subscribe(Topic::Channel) {
        group: PubSub, since: "2.0.0", cost: "O(N) for N given channels",
        flags: "pubsub noscript loading stale",
    } with ALLOW_SUBSCRIBED | SUBSCRIBES_CHANNELS | NO_PROXY_MULTI
    /// Unsubscribes from the given shard channels, or from all shard channels.
    node Sunsubscribe "SUNSUBSCRIBE [shardchannel...]" => pubsub::unsubscribe(Topic::Shard) {
        group: PubSub, since: "7.0.0", cost: "O(N) for N shard channels",
        flags: "pubsub noscript loading stale", rules: &[KeySpec::range(1, -1, 1, KeyFlags::NOT_KEY)],
    } with ALLOW_SUBSCRIBED | NO_PROXY_MULTI
    /// Unsubscribes from the given channels, or from all channels.
    node Unsubscribe "UNSUBSCRIBE [channel...]" => pubsub::unsubscribe(Topic::Channel) {
        group: PubSub, since: "2.0.0", cost: "O(N) for N channels",
        flags: "pubsub noscript loading stale",
    } with ALLOW_SUBSCRIBED | NO_PROXY_MULTI
    /// Runs a Lua script.
    node Eval "EVAL script numkeys [key...] [arg...]" => eval::eval {
        group: Scripting, since: "2.6.0", cost: "Depends on the script",
        flags: "noscript stale skip_monitor no_mandatory_keys movablekeys may_replicate", keys: "RW access update",
        note: "We cannot tell how the keys will be used so we assume the worst, RW and UPDATE",
    } with RUNS_SCRIPT | REPLAYED
    /// Runs a cached Lua script, identified by its SHA1 digest.
    node Evalsha "EVALSHA sha1 numkeys [key...] [arg...]" => eval::evalsha {
        group: Scripting, since: "2.6.0", cost: "Depends on the script",
        flags: "noscript stale skip_monitor no_mandatory_keys movablekeys may_replicate", keys: "RW access update",
    } with RUNS_CACHED_SCRIPT | REPLAYED
    /// Runs a cached Lua script in read-only mode, identified by its SHA1 digest.
    node EvalshaRo "EVALSHA_RO sha1 numkeys [key...] [arg...]" => eval::evalsha {
        group: Scripting, since: "7.0.0", cost: "Depends on the script",
        flags: "readonly noscript stale skip_monitor no_mandatory_keys movablekeys", keys: "RO access",
    } with RUNS_CACHED_SCRIPT
    /// Runs a Lua script in read-only mode.
    node EvalRo "EVAL_RO script numkeys [key...] [arg...]" => eval::eval {
        group: Scripting, since: "7.0.0", cost: "Depends on the script",
        flags: "readonly noscript stale skip_monitor no_mandatory_keys movablekeys", keys: "RO access",
        note: "We cannot tell how the keys will be used so we assume the worst, RO and ACCESS",
    } with RUNS_SCRIPT
    /// Calls a function from a loaded library.
    node Fcall "FCALL function numkeys [key...] [arg...]" => eval::fcall {
        group: Scripting, since: "7.0.0", cost: "Depends on the function",
        flags: "noscript stale skip_monitor no_mandatory_keys movablekeys may_replicate", keys: "RW access update",
        note: "We cannot tell how the keys will be used so we assume the worst, RW and UPDATE",
    } with RUNS_FUNCTION | REPLAYED
    /// Calls a read-only function from a loaded library.
    node FcallRo "FCALL_RO function numkeys [key...] [arg...]" => eval::fcall {
        group: Scripting, since: "7.0.0", cost: "Depends on the function",
        flags: "readonly noscript stale skip_monitor no_mandatory_keys movablekeys", keys: "RO access",
        note: "We cannot tell how the keys will be used so we assume the worst, RO and ACCESS",
    } with RUNS_FUNCTION
    /// Manages the cache of Lua scripts.
    container Script "SCRIPT" {
        group: Scripting, since: "2.6.0", cost: "Depends on the subcommand",
    }
    /// Accepts only NO, because Shoal has no Lua debugger.
    script Debug "SCRIPT DEBUG mode=(YES | SYNC | NO)" => manage::debug {
        group: Scripting, since: "3.2.0", cost: "O(1)", flags: "noscript",
    } with NEEDS_ONE_SERVER
    /// Returns, for each SHA1 digest, whether the script is cached.
    script Exists "SCRIPT EXISTS sha1..." => manage::exists {
        group: Scripting, since: "2.6.0",
        cost: "O(1) for each digest",
        flags: "noscript", tips: &["request_policy:all_shards", "response_policy:agg_logical_and"],
    }
    /// Clears the script cache.
    script Flush "SCRIPT FLUSH flush-type=[ASYNC | SYNC]" => manage::flush {
        group: Scripting, since: "2.6.0", cost: "O(N) for N cached scripts", flags: "noscript",
        added: "6.2.0 flush-type", tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
        history: &[("6.2.0", "Added `ASYNC` and `SYNC`.")],
    } with REPLAYED | NO_PROXY_MULTI
    /// Lists the subcommands of SCRIPT.
    script Help "SCRIPT HELP" => help::show(help::SCRIPT) {
        group: Scripting, since: "5.0.0", cost: "O(1)", flags: "loading stale",
    }
    /// Aborts the running script, unless the script has already written data.
    script Kill "SCRIPT KILL" => manage::kill {
        group: Scripting, since: "2.6.0", cost: "O(1)", flags: "noscript allow_busy",
        tips: &["request_policy:all_shards", "response_policy:one_succeeded"],
    } with NO_PROXY_MULTI
    /// Adds a Lua script to the cache, and returns its SHA1 digest.
    script Load "SCRIPT LOAD script" => manage::load {
        group: Scripting, since: "2.6.0", cost: "O(N) for a script of N bytes",
        flags: "noscript stale", tips: &["request_policy:all_nodes", "response_policy:all_succeeded"],
    } with REPLAYED
    /// Returns the source code of a cached script.
    script Show "SCRIPT SHOW sha1" => manage::show {
        group: Scripting, since: "8.0.0", cost: "O(1)", flags: "noscript stale",
    }
    /// Manages function libraries.
    container Function "FUNCTION" {
        group: Scripting, since: "7.0.0", cost: "Depends on the subcommand",
    } with MANAGES_FUNCTIONS
    /// Deletes a function library.
    function Delete "FUNCTION DELETE library-name" => functions::change(functions::delete) {
        group: Scripting, since: "7.0.0", cost: "O(1)", flags: "write noscript",
        tips: &["request_policy:all_shards", "response_policy:all_succeeded"],
    } with EDITS_SETTINGS | NO_PROXY_MULTI
    /// Serializes all function libraries into a payload for FUNCTION RESTORE.
    function Dump "FUNCTION DUMP" => functions::dump {
        group: Scripting, since: "7.0.0", cost: "O(N) where N is the number of functions", flags: "noscript",
    } with READS_FUNCTIONS
    /// Deletes all function libraries.
    function Flush "FUNCTION FLUSH flush-type=[ASYNC | SYNC]" => functions::change(functions::flush) {
        group: Scripting, since: "7.0.0", cost: "O(N) where N is the number of functions deleted",
        flags: "write noscript", tips: &["request_policy:all_shards", "response_policy:all_succeeded"],
    } with EDITS_SETTINGS | NO_PROXY_MULTI
    /// Lists the subcommands of FUNCTION.
    function Help "FUNCTION HELP" => help::show(help::FUNCTION) {
        group: Scripting, since: "7.0.0", cost: "O(1)", flags: "loading stale",
    }
    /// Aborts the running function, unless the function has already written data.
    function Kill "FUNCTION KILL" => manage::kill {
        group: Scripting, since: "7.0.0", cost: "O(1)", flags: "noscript allow_busy",
        tips: &["request_policy:all_shards", "response_policy:one_succeeded"],
    } with NO_PROXY_MULTI
    /// Lists the loaded libraries and their functions.
    function List "FUNCTION LIST [LIBRARYNAME library-name-pattern] [WITHCODE]" => functions::list {
        group: Scripting, since: "7.0.0", cost: "O(N) where N is the number of functions", flags: "noscript",
        tips: &["nondeterministic_output_order"],
    } with READS_FUNCTIONS
    /// Loads a function library from its source code.
    function Load "FUNCTION LOAD [REPLACE] function-code" => functions::change(functions::load) {
        group: Scripting, since: "7.0.0", cost: "O(1), plus the time to compile the library",
        flags: "write denyoom noscript", tips: &["request_policy:all_shards", "response_policy:all_succeeded"],
    } with EDITS_SETTINGS | NO_PROXY_MULTI
    /// Loads function libraries from a FUNCTION DUMP payload.
    function Restore "FUNCTION RESTORE serialized-value policy=[FLUSH | APPEND | REPLACE]" => functions::change(functions::restore) {
        group: Scripting, since: "7.0.0", cost: "O(N) for N restored functions",
        flags: "write denyoom noscript", tips: &["request_policy:all_shards", "response_policy:all_succeeded"],
    } with RESTORES_FUNCTIONS | EDITS_SETTINGS | NO_PROXY_MULTI
    /// Reports the running function, and counts the loaded libraries and functions.
    function Stats "FUNCTION STATS" => functions::stats {
        group: Scripting, since: "7.0.0", cost: "O(1)", flags: "noscript allow_busy",
        tips: &["nondeterministic_output", "request_policy:all_shards", "response_policy:special"],
    } with READS_FUNCTIONS
    } };
}
