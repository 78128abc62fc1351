//! The footers of DUMP payloads, and the values that only a payload can hold or must not hold.

use shoal_rdb::dump::{self, DumpError, Parts};
use shoal_rdb::dump_functions::{self, DumpFunctionsError};
use shoal_rdb::{Family, Limits, RdbErrorKind, Value, ValueType, VersionCheck};

use super::draw::Draw;
use super::module::Module;
use super::rdb_output::{Output, payload};
use super::records::canonical_listpack;

pub fn check(draw: &mut Draw) {
    draw.pick(&[
        check_footer,
        check_invalid,
        check_module,
        check_names,
        check_functions,
    ])(draw);
}

fn check_footer(draw: &mut Draw) {
    let version = draw.pick(&[0, 1, 11, 12, 13, 17, 18, 79, 80, 81, 82]);
    let mut bytes = payload(b"\0\x01a", version);
    assert_eq!(dump::append_footer(b"\0\x01a".to_vec(), version), bytes);
    let (is_intact, is_omitted) = draw.pick(&[(true, false), (false, true), (false, false)]);
    if !is_intact {
        bytes[5..].fill((!is_omitted).into());
    }
    let is_summed = is_intact || (is_omitted && (13..80).contains(&version));
    let is_known = matches!(version, 1..=17 | 80 | 81);
    let body = (is_known && is_summed).then_some(&bytes[..3]);
    assert_eq!(
        dump::strip_footer(&bytes),
        body.ok_or(DumpError::VersionOrChecksum)
    );
    assert_eq!(
        dump::strip_footer_with(&bytes, VersionCheck::Relaxed).is_ok(),
        version > 0 && is_summed
    );
    let limits = Limits {
        verify_checksum: false,
        string_len_max: draw.number(1),
    };
    assert_eq!(
        dump::read(&bytes, &limits).is_ok(),
        is_known && limits.string_len_max == 1
    );
    assert_eq!(
        Parts::with_version_check(&bytes, &limits, VersionCheck::Relaxed).is_ok(),
        version > 0
    );
    let family = if version < 80 {
        Family::Redis
    } else {
        Family::Valkey
    };
    assert_eq!(
        dump::family(&bytes),
        (is_known && version > 11).then_some(family)
    );
    assert!(dump::strip_footer(&bytes[4..]).is_err());
    assert_eq!(dump::strip_footer(&payload(b"", 11)), Ok(&[][..]));
}

fn check_invalid(draw: &mut Draw) {
    let timed = |kind: u8, base: &[u8], rest: &[u8]| [&[kind], base, rest].concat();
    let times = |time: &str| {
        let list = canonical_listpack(&["f", "v", time].map(Vec::from));
        timed(25, &[0; 8], &[&[list.len() as u8], &list[..]].concat())
    };
    let (body, version, kind) = draw.pick(&[
        (vec![0, 1, b'a', 0], 11, RdbErrorKind::TrailingBytes),
        (vec![2, 1, 1, b'a', 0], 11, RdbErrorKind::TrailingBytes),
        (vec![0, 2, b'a'], 11, RdbErrorKind::UnexpectedEnd),
        (vec![2, 0], 11, RdbErrorKind::EmptyAggregate),
        (vec![18, 1, 1, 0], 11, RdbErrorKind::EmptyListNode),
        (vec![22, 0], 11, RdbErrorKind::UnknownOpcode(22)),
        (vec![32, 0], 12, RdbErrorKind::UnknownOpcode(32)),
        (
            vec![28, 0],
            12,
            RdbErrorKind::UnsupportedType("Redis 8 array"),
        ),
        (
            vec![9, 7, 2, 1, b'f', 1, 0, b'v', 255],
            11,
            RdbErrorKind::Zipmap(shoal_rdb::ZipmapError::WrongCount),
        ),
        (
            vec![9, 8, 1, 1, b'f', 1, 0, b'v', 255, 0],
            11,
            RdbErrorKind::Zipmap(shoal_rdb::ZipmapError::WrongSize),
        ),
        (
            timed(22, &[1, 0, 0], &(-2_i64).to_le_bytes()),
            80,
            RdbErrorKind::BadFieldTime,
        ),
        (
            timed(24, &(-1_i64).to_le_bytes(), &[1, 1, 0, 0]),
            12,
            RdbErrorKind::BadFieldTime,
        ),
        (
            timed(24, &i64::MAX.to_le_bytes(), &[1, 2, 0, 0]),
            12,
            RdbErrorKind::BadFieldTime,
        ),
        (times("-1"), 12, RdbErrorKind::BadFieldTime),
        (times("x"), 12, RdbErrorKind::BadFieldTime),
    ]);
    let bytes = payload(&body, version);
    let error = dump::read(&bytes, &Limits::default()).unwrap_err();
    assert_eq!(error, DumpError::BadFormat(kind));
    assert_eq!(
        error.unsupported_feature(&bytes),
        (body[0] >= 28).then_some(kind)
    );
    let damage = error.damage(&bytes).unwrap();
    assert_eq!(
        (damage.form.map(ValueType::id), damage.kind),
        (Some(body[0]).filter(|it| *it != 28), kind)
    );
    assert!(DumpError::VersionOrChecksum.damage(&bytes).is_none());
}

fn check_module(draw: &mut Draw) {
    let module = Module::generate(draw);
    let mut output = Output::new(draw);
    output.out.push(7);
    module.encode(&mut output);
    let (bytes, why) = (payload(&output.out, 11), RdbErrorKind::Module(module.name));
    let error = dump::read(&bytes, &Limits::default()).unwrap_err();
    assert_eq!(error.unsupported_feature(&bytes), Some(why));
    let mut parts = Parts::new(
        &dump::for_version(&bytes, draw.pick(&[10, 11])).unwrap(),
        &Limits::default(),
    )
    .unwrap();
    parts.keep_module_values();
    let Ok(Some(Value::Module(value))) = parts.next() else {
        panic!("the module value is missing");
    };
    module.check(&value);
}

/// Checks a hash whose field names precede its values.
fn check_names(draw: &mut Draw) {
    let (names, values) = (["a", "7"].map(Vec::from), [draw.bytes(30), draw.bytes(30)]);
    let (kind, are_names_packed) = (draw.pick(&[29, 31]), draw.flag());
    let mut output = Output::new(draw);
    output.out.extend([kind, (!are_names_packed).into()]);
    if are_names_packed {
        output.string(&canonical_listpack(&names));
    } else {
        output.length(2);
        names.iter().for_each(|name| output.string(name));
    }
    match kind {
        29 => output.string(&canonical_listpack(
            &[&[b"0".to_vec()], &values[..]].concat(),
        )),
        _ => values.iter().for_each(|value| output.string(value)),
    }
    let value = dump::read(&payload(&output.out, 17), &Limits::default()).unwrap();
    let pairs = names
        .into_iter()
        .zip(values)
        .map(|it| (it.0.into(), it.1.into()));
    assert_eq!(value.hash_pairs(), Some(pairs.collect()));
}

fn check_functions(draw: &mut Draw) {
    let sources = draw.up_to(3, |draw| draw.bytes(100));
    let mut output = Output::canonical(draw);
    for source in &sources {
        output.out.push(0xf5);
        output.string(source);
    }
    let (body, version) = (output.out, draw.pick(&[10, 11, 80]));
    let write =
        |compress| dump_functions::write(version, compress, sources.iter().map(Vec::as_slice));
    assert_eq!(write(false), payload(&body, version));
    assert_eq!(
        dump_functions::read(&write(true), 100).as_ref(),
        Ok(&sources)
    );
    let (end, version, error) = draw.pick(&[
        (&[0xf6][..], 11, DumpFunctionsError::OldFunction),
        (&[0xfa], 11, DumpFunctionsError::NotAFunction),
        (&[0xf5], 11, DumpFunctionsError::BadSource),
        (&[], 18, DumpFunctionsError::VersionOrChecksum),
    ]);
    assert_eq!(
        dump_functions::read(&payload(&[&body, end].concat(), version), 100),
        Err(error)
    );
    assert!(dump_functions::read(&payload(b"\xf5\x02ab", 11), 1).is_err());
}
