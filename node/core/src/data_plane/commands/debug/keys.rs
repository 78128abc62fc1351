//! `DEBUG` subcommands that inspect keys and hash tables.

use shoal_keyspace::{KeyInfo, Keyspace};

use crate::data_plane::base::{Call, LogLevel, NOT_AN_INTEGER, Outbox, Outcome, Reply};

const NO_SUCH_KEY: &str = "ERR no such key";

/// `DEBUG OBJECT key`.
pub(super) fn object(keyspace: &Keyspace, db: usize, call: &Call<'_>) -> Outcome {
    let info = lookup_key_info(keyspace, db, call)?;
    let mut text = format!(
        "Value at:{:#x} refcount:1 encoding:{} serializedlength:{} lru:{} lru_seconds_idle:{}",
        info.address, info.encoding, info.serialized_len, info.clock, info.idle_secs
    );
    if let Some(nodes) = info.nodes {
        let average = nodes.elements as f64 / nodes.count.max(1) as f64;
        let options = keyspace.options();
        text.push_str(&format!(
            " ql_nodes:{} ql_avg_node:{average:.2} ql_listpack_max:{} ql_compressed:{} ql_uncompressed_size:{}",
            nodes.count,
            options.list_max_listpack_size,
            u8::from(options.list_compress_depth > 0),
            nodes.bytes
        ));
    }
    Ok(Reply::Simple(text))
}

fn lookup_key_info(
    keyspace: &Keyspace,
    db: usize,
    call: &Call<'_>,
) -> Result<KeyInfo, &'static str> {
    let info = keyspace.key_info(db, call.arg(2).unwrap_or_default(), call.now.unix());
    info.ok_or(NO_SUCH_KEY)
}

/// Handles `DEBUG SDSLEN key`. Shoal stores a key and its value in one allocation, so the reply
/// attributes all memory except the key's bytes to the value.
pub(super) fn sdslen(keyspace: &Keyspace, db: usize, call: &Call<'_>) -> Outcome {
    let info = keyspace.string_info(db, call.arg(2).unwrap_or_default());
    let info = info.ok_or(NO_SUCH_KEY)?;
    let info = info.ok_or("ERR Not an sds encoded string.")?;
    Ok(Reply::Simple(format!(
        "key_sds_len:{}, key_sds_avail:0, key_zmalloc: {0}, val_sds_len:{}, val_sds_avail:0, val_zmalloc: {}",
        info.key_len,
        info.value_len,
        info.memory.saturating_sub(info.key_len)
    )))
}

/// `DEBUG LISTPACK key` and `DEBUG QUICKLIST key [0|1]`. Redis prints the whole structure; this
/// logs a summary.
pub(super) fn describe(
    name: &str,
    keyspace: &Keyspace,
    outbox: &mut Outbox,
    db: usize,
    call: &Call<'_>,
) -> Outcome {
    let (info, encoding) = (
        lookup_key_info(keyspace, db, call)?,
        name.to_ascii_lowercase(),
    );
    if info.encoding != encoding {
        return Err(format!("ERR Not a {encoding} encoded object."));
    }
    outbox.log(LogLevel::Notice, format!("{name}: {info:?}"));
    Ok(Reply::Simple(format!("{name} structure printed on stdout")))
}

/// `DEBUG HTSTATS db [full]`.
pub(super) fn htstats(keyspace: &Keyspace, call: &Call<'_>) -> Outcome {
    let db = call.arg_i64(2).ok_or(NOT_AN_INTEGER)?;
    let text = keyspace.inspect_database(usize::try_from(db).unwrap_or(usize::MAX));
    Ok(Reply::Text(text.ok_or("ERR Out of range database")?))
}

/// `DEBUG HTSTATS-KEY key [full]`.
pub(super) fn htstats_key(keyspace: &Keyspace, db: usize, call: &Call<'_>) -> Outcome {
    const NO_TABLE: &str =
        "ERR The value stored at the specified key is not represented using an hash table";
    let text = keyspace.inspect_table(db, call.arg(2).unwrap_or_default());
    Ok(Reply::Text(text.ok_or(NO_SUCH_KEY)?.ok_or(NO_TABLE)?))
}

/// Handles `DEBUG STRUCTSIZE`. Shoal has no `robj` or `dictEntry`, so it reports its own per-key
/// costs under those names: an 8-byte allocation header and one hash table pointer.
pub(super) fn structsize() -> Outcome {
    let text = format!("bits:{} robj:8 dictentry:8 ", usize::BITS);
    Ok(Reply::Bulk(text.into()))
}
