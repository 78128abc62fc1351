//! Encoders for the lengths and strings of an RDB file. Each chooses among the valid forms.
#![allow(dead_code, reason = "each target uses only some of the encoders")]

use super::draw::Draw;
use super::encodings::{choose, integer, lzf, tagged};

pub struct Output<'a> {
    pub draw: &'a mut Draw,
    pub out: Vec<u8>,
    /// Whether one defect may still be added.
    may_damage: bool,
    pub is_damaged: bool,
    /// Whether to use only the forms that Redis writes without compression.
    pub is_canonical: bool,
}

impl<'a> Output<'a> {
    pub fn new(draw: &'a mut Draw) -> Self {
        Self {
            may_damage: draw.one_in(4),
            is_damaged: false,
            is_canonical: false,
            out: Vec::new(),
            draw,
        }
    }

    pub fn canonical(draw: &'a mut Draw) -> Self {
        Self {
            may_damage: false,
            is_canonical: true,
            ..Self::new(draw)
        }
    }

    fn choose(&mut self, mut forms: Vec<Vec<u8>>) {
        forms.truncate(if self.is_canonical { 1 } else { usize::MAX });
        self.out.extend(choose(self.draw, forms));
    }

    fn varies(&mut self) -> bool {
        !self.is_canonical && self.draw.one_in(4)
    }

    pub fn length(&mut self, len: u64) {
        let mut forms = Vec::new();
        forms.extend((len < 64).then(|| vec![len as u8]));
        forms.extend((len < 16384).then(|| (0x4000 | len as u16).to_be_bytes().into()));
        forms.extend(u32::try_from(len).map(|len| [&[0x80][..], &len.to_be_bytes()].concat()));
        forms.push([&[0x81][..], &len.to_be_bytes()].concat());
        self.choose(forms);
    }

    pub fn string(&mut self, text: &[u8]) {
        let tags = [(0xc0, 1), (0xc1, 2), (0xc2, 4)];
        let integers = integer(text).map_or(Vec::new(), |number| tagged(number, &tags));
        if !integers.is_empty() && !self.varies() {
            self.choose(integers);
        } else if !text.is_empty() && self.varies() {
            let packed = lzf(self.draw, text);
            self.out.push(0xc3);
            self.length(packed.len() as u64);
            self.length(text.len() as u64);
            self.out.extend(packed);
        } else {
            self.length(text.len() as u64);
            self.out.extend(text);
        }
    }

    /// Returns whether the caller must add a defect that makes the output invalid.
    pub fn damages(&mut self) -> bool {
        self.is_damaged |= self.may_damage;
        std::mem::take(&mut self.may_damage)
    }
}

/// Appends the CRC-64 (Jones) of `bytes`, computed bit by bit.
pub fn append_checksum(bytes: &mut Vec<u8>) {
    let mut crc = 0_u64;
    for &byte in bytes.iter() {
        crc ^= u64::from(byte);
        for _ in 0..8 {
            crc = (crc >> 1) ^ ((crc & 1) * 0x95ac_9329_ac4b_c9b5);
        }
    }
    bytes.extend(crc.to_le_bytes());
}

/// Returns a DUMP payload.
pub fn payload(body: &[u8], version: u16) -> Vec<u8> {
    let mut bytes = [body, &version.to_le_bytes()].concat();
    append_checksum(&mut bytes);
    bytes
}

/// Returns the header of a file.
pub fn header(version: u16) -> Vec<u8> {
    match version {
        ..80 => format!("REDIS{version:04}").into(),
        _ => format!("VALKEY{version:03}").into(),
    }
}
