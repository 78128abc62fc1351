//! Encoders for the lengths and strings of an RDB file. Each chooses among the valid forms.

use super::draw::Draw;
use super::encodings::{choose, integer, lzf, tagged};

pub struct Output<'a> {
    pub draw: &'a mut Draw,
    pub out: Vec<u8>,
    /// Whether one defect may still be added.
    may_damage: bool,
    pub is_damaged: bool,
}

impl<'a> Output<'a> {
    pub fn new(draw: &'a mut Draw) -> Self {
        Self {
            may_damage: draw.one_in(4),
            is_damaged: false,
            out: Vec::new(),
            draw,
        }
    }

    pub fn length(&mut self, len: u64) {
        let mut forms = Vec::new();
        forms.extend((len < 64).then(|| vec![len as u8]));
        forms.extend((len < 16384).then(|| (0x4000 | len as u16).to_be_bytes().into()));
        forms.extend(u32::try_from(len).map(|len| [&[0x80][..], &len.to_be_bytes()].concat()));
        forms.push([&[0x81][..], &len.to_be_bytes()].concat());
        self.out.extend(choose(self.draw, forms));
    }

    pub fn string(&mut self, text: &[u8]) {
        let tags = [(0xc0, 1), (0xc1, 2), (0xc2, 4)];
        let integers = integer(text).map_or(Vec::new(), |number| tagged(number, &tags));
        if !integers.is_empty() && !self.draw.one_in(4) {
            self.out.extend(choose(self.draw, integers));
        } else if !text.is_empty() && self.draw.one_in(4) {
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
