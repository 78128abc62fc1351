//! The payloads of single values, their conversion to other versions, and their comparison.

use shoal_rdb::{FieldWithTtl, Limits, ListNode, Value, dump};

use super::draw::Draw;
use super::encodings::{element, listpack};
use super::module::Module;
use super::rdb_output::{Output, payload};
use super::rdb_value::{Content, value, value_type};

/// Returns a value in any encoding.
pub fn generate(draw: &mut Draw) -> Value {
    let mut output = Output::canonical(draw);
    let kind = value_type(&mut output, 12);
    output.out.push(kind);
    value(&mut output, kind, 12);
    dump::read(&dump::append_footer(output.out, 12), &Limits::default()).unwrap()
}

pub fn check(draw: &mut Draw) {
    check_encodings(draw);
    let value = generate(draw);
    check_versions(draw, &value);
    check_comparison(draw, &value);
}

fn check_encodings(draw: &mut Draw) {
    let (text, module) = (element(draw, 16_385), Module::generate(draw));
    let mut output = Output::canonical(draw);
    output.out.push(0);
    output.string(&text);
    assert!(dump::string(&text, 11, false) == payload(&output.out, 11));
    assert!(dump::string(&text, 11, true).len() <= output.out.len() + 10 + 3);
    output.out = vec![7];
    module.encode(&mut output);
    let written = dump::write(10, false, |it| {
        it.module(module.name, module.version + 1024, |it| module.save(it))
    });
    assert_eq!(written, payload(&output.out, 10));
    assert_eq!(
        dump::hash([(&b"f"[..], &b"v"[..])], 11, false),
        payload(b"\x04\x01\x01f\x01v", 11)
    );
    assert_eq!(
        dump::hash_listpack(b"list", 11, false),
        payload(b"\x10\x04list", 11)
    );

    // Redis compresses only strings of more than 20 bytes.
    let run = vec![b'a'; draw.pick(&[20, 21, 1000])];
    assert_eq!(dump::string(&run, 11, true)[1] == 0xc3, run.len() > 20);

    // An expiry time before the epoch is stored as the epoch.
    let (time, version) = (draw.signed().min(i64::MAX - 1), draw.pick(&[12, 80]));
    let written = dump::write(version, false, |it| {
        it.hash_with_ttls(1).pair_with_ttl(b"f", b"v", Some(time))
    });
    let fields = dump::read(&written, &Limits::default())
        .unwrap()
        .fields_with_ttls();
    assert_eq!(fields.unwrap()[0].expire_at, Some(time.max(0)));
}

fn footer(payload: &[u8]) -> u16 {
    payload[payload.len() - 10].into()
}

fn check_versions(draw: &mut Draw, value: &Value) {
    let [first, second] = [(); 2].map(|()| draw.pick(&[10, 11, 12, 80]));
    let has_ttls = matches!(value, Value::TimedHash(_));
    let written = dump::write(first, draw.flag(), |writer| writer.value(value));
    let first = if has_ttls { first.max(12) } else { first };
    assert_eq!(footer(&written), first);
    assert_eq!(
        written[0] == 20,
        matches!(value, Value::SetListpack(_)) && first > 10
    );
    assert_eq!(written[0] == 22, has_ttls && first == 80);

    let Ok(converted) = dump::for_version(&written, second) else {
        return assert!(has_ttls && second < 12);
    };
    let is_readable = first == second || (first < 12 && first < second);
    assert_eq!(footer(&converted), if is_readable { first } else { second });
    let copy = dump::read(&converted, &Limits::default()).unwrap();
    assert_eq!(Content::of(&copy), Content::of(value));
}

/// Compares `value` with its content in another encoding, of which one detail may differ.
fn check_comparison(draw: &mut Draw, value: &Value) {
    let mut content = Content::of(value);
    let detail = draw.below(4);
    match &mut content {
        _ if detail == 0 => {}
        Content::String(text) => text.push(0),
        Content::List(elements) if detail == 1 => elements.rotate_left(1),
        Content::List(elements) | Content::Set(elements) => elements[0].push(0),
        Content::Zset(members) if detail == 1 => members[0].1 = 0.125,
        Content::Zset(members) => members[0].0.push(0),
        Content::Hash(fields) if detail == 1 => fields[0].2 = Some(7),
        Content::Hash(fields) if detail == 2 => fields[0].1.push(0),
        Content::Hash(fields) => fields[0].0.push(0),
    }
    let is_same = content == Content::of(value);
    let other = match content {
        Content::String(text) => Value::String(text.into()),
        Content::List(elements) => {
            Value::List(vec![ListNode::Listpack(listpack(draw, &elements).into())])
        }
        Content::Set(members) => Value::Set(members.into_iter().rev().map(Into::into).collect()),
        Content::Zset(members) => Value::Zset(
            members
                .into_iter()
                .rev()
                .map(|it| (it.0.into(), it.1))
                .collect(),
        ),
        Content::Hash(fields) => {
            let fields = fields
                .into_iter()
                .rev()
                .map(|(field, value, expire_at)| FieldWithTtl {
                    field: field.into(),
                    value: value.into(),
                    expire_at,
                });
            Value::TimedHash(fields.collect())
        }
    };
    assert_eq!(
        [
            value.has_same_content(&other),
            other.has_same_content(value)
        ],
        [is_same; 2]
    );
    assert!(!value.has_same_content(&Value::StreamNodes(Vec::new())));
}
