//! `BF.CARD`, `BF.INFO` and `BF.DEBUG`.

use shoal_keyspace::Version;
use shoal_keyspace::extension::{Call, Error};

use super::{not_found, wrong_arity};
use crate::filter::Filter;
use crate::options::Options;

/// The bytes of metadata that Redis includes in the size of a filter, and of each sub-filter.
const FILTER_OVERHEAD: u64 = 32;
const SUB_FILTER_OVERHEAD: u64 = 64;

pub(crate) fn card(call: &mut Call<'_>) -> Result<(), Error> {
    let key = call.key()?;
    let items = call.db.get::<Filter>(key)?.map_or(0, Filter::items);
    call.reply.integer(items.cast_signed());
    Ok(())
}

pub(crate) fn info(call: &mut Call<'_>) -> Result<(), Error> {
    if call.args.len() > 3 {
        return Err(wrong_arity("bf.info"));
    }
    let key = call.key()?;
    let filter = call.db.get::<Filter>(key)?.ok_or_else(not_found)?;
    let count = filter.sub_filters().len() as u64;
    let capacities = filter.sub_filters().iter().map(|it| it.shape().capacity);
    let size = FILTER_OVERHEAD + count * SUB_FILTER_OVERHEAD + filter.bytes();
    let is_scaling = !filter.options().has(Options::NON_SCALING);
    let expansion = is_scaling.then_some(u64::from(filter.expansion()));
    let fields = [
        ("CAPACITY", "Capacity", capacities.reduce(u64::wrapping_add)),
        ("SIZE", "Size", Some(size)),
        ("FILTERS", "Number of filters", Some(count)),
        ("ITEMS", "Number of items inserted", Some(filter.items())),
        ("EXPANSION", "Expansion rate", expansion),
    ];
    let selected = match call.args.get(2) {
        None => &fields[..],
        Some(word) => {
            let mut fields = fields.iter();
            let field = fields.find(|(name, ..)| word.eq_ignore_ascii_case(name.as_bytes()));
            std::slice::from_ref(field.ok_or_else(|| Error::new("Invalid information value"))?)
        }
    };
    // In RESP2, a single field has no label.
    let has_labels = selected.len() > 1 || call.reply.version() == Version::Resp3;
    if has_labels {
        call.reply.map(selected.len());
    } else {
        call.reply.array(1);
    }
    for (_, label, value) in selected {
        if has_labels {
            call.reply.simple(label);
        }
        match value {
            Some(value) => call.reply.integer(value.cast_signed()),
            None => call.reply.null(),
        }
    }
    Ok(())
}

pub(crate) fn debug(call: &mut Call<'_>) -> Result<(), Error> {
    let key = call.key()?;
    let filter = call.db.get::<Filter>(key)?.ok_or_else(not_found)?;
    let is_wide = filter.options().has(Options::HASH_64);
    call.reply.array(1 + filter.sub_filters().len());
    call.reply
        .bulk(format!("size:{}", filter.items()).as_bytes());
    for sub_filter in filter.sub_filters() {
        let shape = sub_filter.shape();
        let line = format!(
            "bytes:{} bits:{} hashes:{} hashwidth:{} capacity:{} size:{} ratio:{}",
            shape.bytes(),
            shape.bits,
            shape.hashes,
            if is_wide { 64 } else { 32 },
            shape.capacity,
            sub_filter.items(),
            format_rate(shape.error_rate),
        );
        call.reply.bulk(line.as_bytes());
    }
    Ok(())
}

/// Formats a number between 0 and 1 like C's `%g`: six significant digits without trailing zeros,
/// and with an exponent below 0.0001.
fn format_rate(rate: f64) -> String {
    let trim = |digits: &str| {
        digits
            .trim_end_matches('0')
            .trim_end_matches('.')
            .to_owned()
    };
    let scientific = format!("{rate:.5e}");
    let (digits, exponent) = scientific.split_once("e-").unwrap_or((&scientific, "0"));
    match exponent.parse().unwrap_or(0usize) {
        exponent @ 0..=4 => trim(&format!("{rate:.*}", 5 + exponent)),
        exponent => format!("{}e-{exponent:02}", trim(digits)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_rate_matches_printf() {
        for (rate, text) in [
            (0.5, "0.5"),
            (0.999_999_9, "1"),
            (0.000_156_25, "0.00015625"),
            (0.000_099_999_99, "0.0001"),
            (0.000_05, "5e-05"),
            (0.000_019_531_25, "1.95313e-05"),
            (5e-324, "4.94066e-324"),
        ] {
            assert_eq!(format_rate(rate), text);
        }
    }
}
