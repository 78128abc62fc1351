//! Compares the other ways to build and traverse a listpack with its canonical entries.

use shoal_rdb::listpack::{Element, EncodedElement, Listpack, ListpackRef, bare, framed};

use super::draw::Draw;
use super::encodings::{element, integer, listpack, listpack_forms, listpack_of};

fn canonical(texts: &[Vec<u8>]) -> (Vec<Vec<u8>>, Vec<u8>) {
    let entries = Vec::from_iter(texts.iter().map(|text| listpack_forms(text).remove(0)));
    let bytes = listpack_of(&entries, texts.len() as u16);
    (entries, bytes)
}

pub fn check(draw: &mut Draw) {
    let mut texts = draw.up_to(6, |draw| match draw.one_in(8) {
        // The back length grows at entries of 128 and 16383 bytes.
        true => vec![b'x'; draw.pick(&[125, 126, 16377, 16378])],
        false => element(draw, 300),
    });
    let (entries, bytes) = canonical(&texts);
    let (mut list, mut encoded) = (Listpack::with_capacity(draw.below(20)), Vec::new());
    for group in texts.chunks(1 + draw.below(3)) {
        let appended = list.append(|out| {
            for text in group {
                match integer(text).filter(|_| draw.flag()) {
                    Some(number) => out.number(number),
                    None => out.text(text),
                }
            }
        });
        appended.unwrap();
    }
    assert!(list.as_bytes() == bytes && list.is_empty() == texts.is_empty());

    for (text, entry) in texts.iter().zip(&entries) {
        let (parsed, element) = (
            integer(text).map_or(Element::Str(text), Element::Int),
            EncodedElement::new(text),
        );
        let start = encoded.len();
        match draw.flag() {
            true => bare::encode(text, &mut encoded),
            false => bare::encode_element(draw.pick(&[parsed, Element::Str(text)]), &mut encoded),
        }
        assert_eq!(
            (bare::decode(entry), bare::size(entry)),
            (Some((parsed, entry.len())), Some(entry.len()))
        );
        assert!(element.bare_parts().concat() == *entry && element.bare_len() == entry.len());
        let mut target = vec![0; element.len()];
        element.write_to(&mut target);
        assert!(framed(&target, 1) == listpack_of(std::slice::from_ref(entry), 1));
        let mut other = text.clone();
        other
            .last_mut()
            .into_iter()
            .for_each(|byte| *byte ^= draw.below(2) as u8);
        let other = draw.pick(&[&other, &texts[0]]);
        assert_eq!(
            [
                parsed.is(other),
                EncodedElement::new(other).is_at(&encoded[start..])
            ],
            [other == text; 2]
        );
    }
    assert!(encoded == entries.concat() && bare::count(&encoded) == texts.len());
    assert!(bare::to_listpack(&encoded) == bytes);
    let foreign = listpack(draw, &texts);
    let parsed = ListpackRef::parse(&foreign).unwrap();
    assert!(bare::from_listpack(parsed) == encoded);
    assert_eq!(
        (parsed.pairs().count(), parsed.is_empty()),
        (texts.len() / 2, texts.is_empty())
    );
    assert_eq!(
        Listpack::from_bytes(foreign.clone()).unwrap().len(),
        texts.len()
    );
    assert!(Listpack::from_bytes(foreign[1..].to_vec()).is_err());

    let (index, mut cursor) = (draw.below(texts.len() + 1), list.iter_end());
    let text_at = |index: usize| texts.get(index).cloned();
    assert_eq!(cursor.skip_back(texts.len() - index), Some(()));
    let position = cursor.position();
    assert_eq!(cursor.is_at_end(), index == texts.len());
    assert_eq!(list.iter().nth(index).map(|it| it.to_vec()), text_at(index));
    assert_eq!(
        list.iter_at(position).next().map(|it| it.to_vec()),
        text_at(index)
    );
    assert_eq!(cursor.clone().skip_back(index + 1), None);
    assert_eq!(
        cursor.back().map(|it| it.to_vec()),
        index.checked_sub(1).and_then(text_at)
    );
    assert_eq!(cursor.count(), texts.len() - index.saturating_sub(1));

    let number = draw.signed() % draw.pick(&[200, i64::MAX]);
    list.replace_number(position, number).unwrap();
    texts
        .get_mut(index)
        .into_iter()
        .for_each(|text| *text = number.to_string().into());
    assert!(list.into_bytes() == canonical(&texts).1);

    if draw.one_in(300) {
        check_uncounted();
    }
}

/// The header holds 65535 while there are at least that many elements.
fn check_uncounted() {
    let count = |list: &Listpack| {
        (
            u16::from_le_bytes([list.as_bytes()[4], list.as_bytes()[5]]),
            list.len(),
        )
    };
    let mut list = Listpack::from_bytes(framed(&[1, 1].repeat(65534), 65534)).unwrap();
    for len in [65535, 65536] {
        list.push(b"1").unwrap();
        assert_eq!(count(&list), (65535, len));
    }
    assert!(bare::to_listpack(&[1].repeat(65536)) == list.as_bytes());
    assert!(framed(&[1, 1].repeat(65536), 65536) == list.as_bytes());
    list.remove(list.iter().position(), 2);
    assert_eq!(count(&list), (65534, 65534));
}
