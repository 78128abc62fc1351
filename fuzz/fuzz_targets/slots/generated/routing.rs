//! Generates keys and redirections, and compares their slots and targets with the expected ones.

use shoal_slots::{Address, Host, Redirect, RedirectKind, Slot, hash_tag};

use super::draw::Draw;

pub fn check(draw: &mut Draw) {
    check_key(draw);
    check_redirect(draw);
}

/// Computes CRC16 (XMODEM) bit by bit, and reduces it to a slot.
fn slot_of(bytes: &[u8]) -> u16 {
    let mut crc = 0_u16;
    for &byte in bytes {
        crc ^= u16::from(byte) << 8;
        for _ in 0..8 {
            crc = (crc << 1) ^ ((crc >> 15) * 0x1021);
        }
    }
    crc % 16384
}

fn check_key(draw: &mut Draw) {
    let mut part = |excluded: u8| {
        let mut part = draw.bytes(70);
        for brace in draw.up_to(2, |draw| draw.pick(b"{}")) {
            part.insert(draw.below(part.len() + 1), brace);
        }
        part.retain(|&byte| byte != excluded);
        part
    };
    let (prefix, tag, suffix) = (part(b'{'), part(b'}'), part(0));
    let tagged = [&prefix[..], b"{", &tag, b"}", &suffix].concat();
    let unclosed = [&prefix[..], b"{", &tag].concat();
    let empty_tag = [&prefix[..], b"{}", &tagged].concat();
    for (key, hashed) in [
        (&tagged, if tag.is_empty() { &tagged } else { &tag }),
        (&prefix, &prefix),
        (&unclosed, &unclosed),
        (&empty_tag, &empty_tag),
    ] {
        assert_eq!(hash_tag(key), &hashed[..]);
        assert_eq!(Slot::of_key(key).get(), slot_of(hashed), "{key:?}");
        #[cfg(not(test))]
        assert_eq!(Slot::of_key(key).get(), redis_protocol::redis_keyslot(key));
        if !key.iter().any(|byte| b"*?[\\".contains(byte)) {
            let slot = Slot::new(slot_of(hashed));
            let pattern = [&key[..], &[draw.pick(b"*?[\\")]].concat();
            assert_eq!(Slot::of_pattern(key), slot);
            assert_eq!(Slot::of_pattern(&pattern), slot.filter(|_| key != hashed));
        }
    }
    let slot = draw.number(16383) as u16;
    assert_eq!(slot_of(&Slot::new(slot).unwrap().tag()), slot);
}

fn check_redirect(draw: &mut Draw) {
    let (code, kind) = draw.pick(&[("MOVED", RedirectKind::Moved), ("ASK", RedirectKind::Ask)]);
    let (slot, port, name) = (draw.number(16383) as u16, draw.short().max(1), draw.host());
    let (text, host, resolved) = draw.pick(&[
        (&name[..], Host::Named(name.clone()), Some(&name[..])),
        ("", Host::Same, Some("here")),
        ("?", Host::Unknown, None),
    ]);
    let (dash, end) = (draw.pick(&["", "-"]), draw.pick(&["", "\r\n"]));
    let error = format!("{dash}{code} {slot} {text}:{port}{end}");
    let parsed = Redirect::parse(error.as_bytes()).expect(&error);
    assert_eq!(
        parsed.address("here"),
        resolved.map(|host| Address::new(host, port))
    );
    assert_eq!(
        (parsed.kind, parsed.slot.get(), parsed.host, parsed.port),
        (kind, slot, host, port)
    );
    for damaged in [
        format!("{code}X {slot} {text}:{port}"),
        format!("{code} {} {text}:{port}", draw.pick(&[-1, 16384, 65536])),
        format!(
            "{code} {slot} {text}:{}",
            draw.pick(&["", "0", "65536", "65537"])
        ),
        format!("{code} {slot} {port}"),
        format!("{code} {slot}"),
    ] {
        assert_eq!(Redirect::parse(damaged.as_bytes()), None, "{damaged}");
    }
    for text in [format!("{name}:{port}"), format!("[{name}]:{port}")] {
        assert_eq!(text.parse(), Ok(Address::new(&name, port)));
    }
}
