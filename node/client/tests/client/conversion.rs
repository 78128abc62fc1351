//! The conversion of arguments and replies.

use std::collections::{BTreeMap, HashSet};

use shoal_client_tokio::{Bytes, Command, ConversionError, FromReply};
use shoal_resp::{BytesMut, Decoder, Limits};

/// Converts a reply that is written with spaces in place of CRLF.
fn convert<T: FromReply>(reply: &str) -> Result<T, ConversionError> {
    let mut bytes = BytesMut::from(format!("{reply} ").replace(' ', "\r\n").as_str());
    let frame = Decoder::new(Limits::default()).decode(&mut bytes);
    T::from_reply(frame.unwrap().unwrap())
}

#[test]
fn bytes_are_one_argument_and_lists_are_several() {
    let bytes = (b"a b", vec![b'c'], &b"d"[..], Bytes::from("e"));
    let lists = (vec![1, 2], [("f", -1.5)], None::<i32>, f64::INFINITY);
    let expected = ["a b", "c", "d", "e", "1", "2", "f", "-1.5", "inf"];
    assert_eq!(Command::new((bytes, lists)), Command::new(expected));
}

#[test]
fn scalars_convert_alike_in_both_protocols() {
    for reply in [":1", "$1 1", "+1", ",1", "#t", "(1", "|1 +a +b :1"] {
        assert_eq!(convert(reply), Ok(1_u64), "{reply}");
        assert_eq!(convert(reply), Ok(Some(1.0)), "{reply}");
        assert_eq!(convert(reply), Ok("1".to_owned()), "{reply}");
        assert_eq!(convert(reply), Ok(Bytes::from("1")), "{reply}");
    }
    for reply in ["_", "$-1", "*-1"] {
        assert_eq!(
            (convert(reply), convert(reply)),
            (Ok(None::<String>), Ok(false))
        );
    }
    assert_eq!((convert("+OK"), convert(":0")), (Ok(true), Ok(false)));
    assert_eq!(convert("$4 -inf"), Ok(f64::NEG_INFINITY));
}

#[test]
fn pairs_convert_from_maps_and_from_flat_and_nested_arrays() {
    let pairs = vec![("a".to_owned(), 1), ("b".to_owned(), 2)];
    for reply in ["%2 +a :1 +b :2", "*4 +a +1 +b +2", "*2 *2 +a ,1 *2 +b ,2"] {
        assert_eq!(convert(reply), Ok(pairs.clone()));
        assert_eq!(convert(reply), Ok(BTreeMap::from_iter(pairs.clone())));
    }
    assert_eq!(convert("~2 :1 :2"), Ok(HashSet::from([1, 2])));
    assert_eq!(convert("*2 +0 *1 +k"), Ok((0, vec!["k".to_owned()])));
    assert_eq!(convert("*2 _ *2 :1 :2"), Ok(vec![None, Some((1, 2))]));
}

#[test]
fn mismatch_is_an_error_that_omits_the_data() {
    let errors = [
        convert::<u32>(":-1").unwrap_err(),
        convert::<i64>("+secret").unwrap_err(),
        convert::<i64>(",1.5").unwrap_err(),
        convert::<bool>(":2").unwrap_err(),
        convert::<String>("_").unwrap_err(),
        convert::<(i64, i64)>("*1 +secret").unwrap_err(),
        convert::<BTreeMap<String, i64>>("*3 +a :1 +secret").unwrap_err(),
    ];
    assert!(errors.iter().all(|it| !it.to_string().contains("secret")));
    assert!(errors[4].to_string().contains("Option"));
}
