//! The accessors, conversions and comparison of frames, and the errors of the decoder.

use shoal_resp::{
    Attributed, BigNumber, Bytes, BytesMut, DecodeError, Decoder, Frame, Limits, LineBreak, Pairs,
    SimpleStr,
};

use super::draw::Draw;

pub fn check(draw: &mut Draw) {
    check_accessors(draw);
    check_conversions(draw);
    check_errors(draw);
}

/// The encodings of frames that all differ from each other.
const DISTINCT: &str = "+a|+b|-a|-b|:1|:2|$1 a|$1 b|_|*-1|#t|#f|,0|,-0|,1|,nan|(1|(2|!1 a|!1 b|\
    =5 txt:a|=5 txt:b|=5 mkd:a|*0|~0|>0|%0|*1 :1|*2 :1 :2|*2 :1 :3|~2 :1 :2|>2 :1 :2|%1 :1 :2|\
    *2 *1 :1 :2|*1 *2 :1 :2|*2 *0 *1 :1|*2 *1 *0 :1|*1 %1 :1 ~1 >1 _";

fn decode(text: &str) -> Frame {
    let mut bytes = BytesMut::from(format!("{text} ").replace(' ', "\r\n").as_str());
    Decoder::new(Limits::default())
        .decode(&mut bytes)
        .unwrap()
        .unwrap()
}

fn check_accessors(draw: &mut Draw) {
    let texts = Vec::from_iter(DISTINCT.split('|'));
    let index = draw.below(texts.len());
    let (text, frame) = (texts[index], decode(texts[index]));
    for other in [index, (index + 1) % texts.len(), draw.below(texts.len())] {
        assert_eq!(decode(texts[other]) == frame.clone(), other == index);
    }

    let pairs = Pairs::from_iter(draw.up_to(2, |draw| (draw.signed().into(), Frame::Null)));
    let attributed = Attributed::new(pairs.clone(), frame.clone());
    assert!(attributed.attributes().eq(pairs.iter()));
    assert_eq!(
        (pairs.flat().len(), pairs.is_empty()),
        (pairs.len() * 2, pairs.iter().len() == 0)
    );
    assert_eq!(attributed.clone().into_value(), frame);
    let once = Frame::Attributed(attributed);
    let twice = Frame::Attributed(Attributed::new(pairs, once.clone()));
    assert!(once != frame && once != twice);
    let subject = draw.pick(&[&frame, &once, &twice]);
    assert_eq!(*subject.value(), frame);

    let (kind, last) = (&text[..1], &text.as_bytes()[text.len() - 1..]);
    let is_null = text == "_" || text == "*-1";
    let number = text.get(1..2).and_then(|it| it.parse::<usize>().ok());
    assert_eq!(subject.is_null(), is_null);
    assert_eq!(subject.as_bytes(), "+$=".contains(kind).then_some(last));
    assert_eq!(subject.as_error(), "-!".contains(kind).then_some(last));
    assert_eq!(
        subject.as_integer(),
        number.filter(|_| kind == ":").map(|it| it as i64)
    );
    assert_eq!(
        subject.as_items().map(<[_]>::len),
        number.filter(|_| "*~>".contains(kind))
    );
    let pairs = match (kind, number) {
        ("%", _) => number,
        ("*", Some(even @ (0 | 2))) => Some(even / 2),
        _ => None,
    };
    assert_eq!(subject.as_pairs().map(|it| it.len()), pairs);
    if text.ends_with(":1 :2") && text.len() == 8 && pairs.is_some() {
        assert!(subject.as_pairs().unwrap().eq([(&1.into(), &2.into())]));
    }
}

fn check_conversions(draw: &mut Draw) {
    let strings: [Frame; 7] = [
        "a".into(),
        b"a".into(),
        b"a"[..].into(),
        b"a".to_vec().into(),
        String::from("a").into(),
        Bytes::from("a").into(),
        Some("a").into(),
    ];
    assert_eq!(draw.pick(&strings), decode("$1 a"));
    let items = vec![
        true.into(),
        1.5.into(),
        None::<i64>.into(),
        Frame::from_iter([1, 2]),
    ];
    assert_eq!(Frame::from(items), decode("*4 #t ,1.5 _ *2 :1 :2"));
    assert_eq!(Frame::error("a\r\nb").as_error(), Some(&b"a  b"[..]));

    let bytes = draw.bytes(20);
    let line_break = bytes.iter().position(|byte| b"\r\n".contains(byte));
    let expected = line_break.map_or(Ok(bytes.clone().into()), |at| Err(LineBreak { at }));
    assert_eq!(SimpleStr::new(bytes).map(SimpleStr::into_bytes), expected);
    let text = draw.text("+-019 ", 4);
    let found = BigNumber::new(text.clone()).ok();
    assert_eq!(
        found.as_ref().map(BigNumber::as_str),
        text.parse::<i32>().ok().map(|_| &text[..])
    );
}

fn check_errors(draw: &mut Draw) {
    let (text, error) = draw.pick(&[
        ("?", Some(DecodeError::UnknownType(b'?'))),
        ("$-2 ", Some(DecodeError::BadLength)),
        ("$6 ", Some(DecodeError::BulkTooLong { got: 6, max: 5 })),
        ("%3 ", Some(DecodeError::TooManyElements { got: 3, max: 2 })),
        ("*1 *? ", Some(DecodeError::TooDeep { max: 1 })),
        ("+1234567 ", None),
        ("+1234567\r", None),
        ("+12345678", Some(DecodeError::LineTooLong { max: 8 })),
        ("+\n", Some(DecodeError::BadLineEnd)),
        ("$1 abc", Some(DecodeError::BadPayloadEnd)),
        (":x ", Some(DecodeError::BadInteger)),
        ("#x ", Some(DecodeError::BadBoolean)),
        (",x ", Some(DecodeError::BadDouble)),
        ("(x ", Some(DecodeError::BadBigNumber)),
        ("_x ", Some(DecodeError::BadNull)),
        ("=1 x ", Some(DecodeError::BadVerbatim)),
        ("$? x", Some(DecodeError::ExpectedChunk(b'x'))),
        (". ", Some(DecodeError::UnexpectedEnd)),
        ("*? _ _ _ ", Some(DecodeError::StreamTooLong)),
        ("%? _ . ", Some(DecodeError::OddMap)),
    ]);
    let mut decoder = Decoder::new(Limits::default());
    let limits = decoder.limits_mut();
    (limits.bulk_len_max, limits.multibulk_len_max) = (5, 2);
    (limits.depth_max, limits.line_len_max) = (1, 8);
    let found = decoder.decode(&mut text.replace(' ', "\r\n").as_str().into());
    assert_eq!(found.err(), error, "{text}");
    if let Some(error) = error {
        assert_eq!(decoder.decode(&mut "_\r\n".into()), Err(error));
    }
}
