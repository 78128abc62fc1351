//! Fuzzes listpacks. A valid one must yield the same elements forward, backward and after
//! re-encoding, and edits must match a `Vec` model. The first byte selects parsing or editing.
//!
//! Each input also seeds a generated listpack, which must be parsed and encoded exactly.
#![no_main]

#[path = "generated/listpack_access.rs"]
mod access;
#[path = "../shared/draw.rs"]
mod draw;
#[path = "generated/encodings.rs"]
mod encodings;
#[path = "generated/listpack.rs"]
mod generated;

use libfuzzer_sys::arbitrary::{Result, Unstructured};
use libfuzzer_sys::fuzz_target;
use shoal_rdb::listpack::{Listpack, ListpackRef, bare, first_element, framed, last_element};

fuzz_target!(|data: &[u8]| {
    generated::check(&mut draw::Draw::new(data));
    access::check(&mut draw::Draw::new(data));
    match data.split_first() {
        Some((0, bytes)) => check_parse(bytes),
        Some((1, elements)) => {
            // Add a valid header and terminator, so that only the elements can be invalid.
            let size = u32::try_from(elements.len() + 7).unwrap().to_le_bytes();
            check_parse(&[&size, &[0xff, 0xff][..], elements, &[0xff]].concat());
        }
        Some((_, edits)) => drop(check_edits(&mut Unstructured::new(edits))),
        None => {}
    }
});

fn check_parse(bytes: &[u8]) {
    let Ok(list) = ListpackRef::parse(bytes) else {
        return;
    };
    let texts: Vec<Vec<u8>> = list.iter().map(|element| element.to_vec()).collect();
    assert_eq!(texts.len(), list.len());
    assert!(
        bytes.len() >= 7 + 2 * texts.len(),
        "each element takes at least two bytes"
    );
    let (mut row, mut forward, mut backward) = (list.body(), Vec::new(), Vec::new());
    while let Some((element, size)) = first_element(row) {
        forward.push(element.to_vec());
        row = &row[size..];
    }
    let mut row = list.body();
    while let Some((element, start)) = last_element(row) {
        backward.push(element.to_vec());
        row = &row[..start];
    }
    backward.reverse();
    assert_eq!((&forward, &backward), (&texts, &texts));
    // Re-encoding must preserve the elements and must not increase the size.
    let packed = bare::to_listpack(&bare::from_listpack(list));
    assert!(packed.len() <= bytes.len());
    let again = ListpackRef::parse(&packed).unwrap();
    assert!(
        again
            .iter()
            .map(|element| element.to_vec())
            .eq(texts.iter().cloned())
    );
    assert_eq!(framed(again.body(), again.len()), packed);
}

fn check_edits(input: &mut Unstructured<'_>) -> Result<()> {
    let (mut list, mut model) = (Listpack::new(), Vec::<Vec<u8>>::new());
    while !input.is_empty() {
        let len = input.arbitrary::<u8>()? as usize % (input.len() + 1);
        let text = input.bytes(len)?;
        let text = text.repeat(if input.ratio(1, 9)? { 300 } else { 1 });
        let index = input.choose_index(model.len() + 1)?;
        let mut elements = list.iter();
        elements.by_ref().take(index).for_each(drop);
        let position = elements.position();
        match input.int_in_range(0..=2)? {
            0 => {
                list.push(&text).unwrap();
                model.push(text);
            }
            1 => {
                list.replace(position, &text).unwrap();
                if let Some(old) = model.get_mut(index) {
                    *old = text;
                }
            }
            _ => {
                let count = input.int_in_range(0..=3)?;
                list.remove(position, count);
                model.drain(index..(index + count).min(model.len()));
            }
        }
        let checked = ListpackRef::parse(list.as_bytes()).unwrap();
        assert_eq!((list.len(), checked.len()), (model.len(), model.len()));
        assert!(
            checked
                .iter()
                .map(|element| element.to_vec())
                .eq(model.iter().cloned())
        );
    }
    Ok(())
}
