//! Checks the containers and the plain values of `shoal-slots` against simple models.
//!
//! Each input seeds operations on a `SlotSet`, a `SlotTable` or a `SlotMap`, and identifiers,
//! times, addresses and error replies whose meaning is known.
#![no_main]

#[path = "../../shared/draw.rs"]
mod draw;
mod owners;
mod set;
mod values;

use std::ops::RangeInclusive;

use libfuzzer_sys::fuzz_target;
use shoal_slots::Slot;

fuzz_target!(|data: &[u8]| {
    let draw = &mut draw::Draw::guided(data);
    values::check(draw);
    draw.pick(&[
        set::check,
        set::check,
        owners::check_table,
        owners::check_map,
    ])(draw);
});

/// The models cover only a window of the slots, which keeps them fast.
const WINDOW: u16 = 200;

fn window_start(draw: &mut draw::Draw) -> u16 {
    draw.pick(&[0, 4000, 16384 - WINDOW])
}

fn slot(number: u16) -> Slot {
    Slot::new(number).unwrap()
}

fn slots(range: &RangeInclusive<u16>) -> RangeInclusive<Slot> {
    slot(*range.start())..=slot(*range.end())
}

/// Returns a range in the window, which may be empty.
fn range(draw: &mut draw::Draw, start: u16) -> RangeInclusive<u16> {
    let mut ends = [(); 2].map(|()| start + draw.number(u64::from(WINDOW) - 1) as u16);
    if !draw.one_in(8) {
        ends.sort_unstable();
    }
    ends[0]..=ends[draw.pick(&[0, 1, 1, 1])]
}
