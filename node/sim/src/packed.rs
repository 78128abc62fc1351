//! Packets of the bus while they are on their way in a large world.
//!
//! Nine tenths of most packets are the sender's slots, a bit for each, and among hundreds of shards nearly all bits are zero. A
//! hundred thousand packets are under way at a time: without the zeros before and behind the slots they take less memory, and less
//! time to write and to read it.

use core::ops::Range;

use bytes::Bytes;

/// Where the slots stand in a full header.
const SLOTS: Range<usize> = 80..2128;

/// No packet of the bus begins with it. Behind it stand the counts of the words that were left out, and then the rest.
const MARK: u8 = 0;

const WORD: usize = 64;

/// The packet without its zeros.
pub(crate) fn pack(packet: Bytes) -> Bytes {
    let Some(slots) = packet.get(SLOTS) else {
        return packet;
    };
    let words = slots.as_chunks::<WORD>().0.iter();
    let is_zero = |word: &&[u8; WORD]| word.iter().fold(0, |any, byte| any | byte) == 0;
    let before = words.clone().take_while(is_zero).count();
    let behind = words.skip(before).rev().take_while(is_zero).count();
    let parts = [
        &[MARK, before as u8, behind as u8],
        &packet[..SLOTS.start],
        &slots[before * WORD..slots.len() - behind * WORD],
        &packet[SLOTS.end..],
    ];
    parts.concat().into()
}

/// The packet as it was sent, if it is packed.
pub(crate) fn unpack(packed: &[u8]) -> Option<Bytes> {
    const ZEROS: &[u8] = &[0; SLOTS.end - SLOTS.start];
    let ([MARK, before, behind], rest) = packed.split_first_chunk()? else {
        return None;
    };
    let [before, behind] = [before, behind].map(|words| usize::from(*words) * WORD);
    let (head, rest) = rest.split_at(SLOTS.start);
    let (slots, tail) = rest.split_at(ZEROS.len() - before - behind);
    let parts = [head, &ZEROS[..before], slots, &ZEROS[..behind], tail];
    Some(parts.concat().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_packet_comes_out_as_it_went_in() {
        let last = SLOTS.end - 1;
        for set in [&[][..], &[80], &[last], &[143, 144], &[80, last], &[900]] {
            let mut packet = vec![b'R'; 2300];
            packet[SLOTS].fill(0);
            set.iter().for_each(|at| packet[*at] = 1);
            let packed = pack(packet.clone().into());
            assert_eq!(unpack(&packed).unwrap(), packet, "{set:?}");
            assert_eq!(packed.len() < 400, set != [80, last]);
            assert_eq!(unpack(&packet), None);
        }
        assert_eq!(pack(Bytes::from_static(b"RCmb")), &b"RCmb"[..]);
    }
}
