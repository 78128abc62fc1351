//! Compression of cluster bus packets in flight, for large simulations.
//!
//! The sender's slot bitmap makes up 90% of most packets. In a cluster with hundreds of shards, the
//! bitmap is almost all zeros. Omitting its leading and trailing zeros saves memory and copying
//! when 100,000 packets are in flight.

use core::ops::Range;

use bytes::Bytes;

/// The byte range of the sender's slot bitmap in a cluster bus packet with a full-size header.
const SLOTS: Range<usize> = 80..2128;

/// The first byte of a compressed packet. No uncompressed bus packet starts with this byte.
///
/// The next two bytes are the numbers of all-zero 64-byte blocks omitted from the start and from
/// the end of the slot bitmap. The rest of the packet follows.
const MARK: u8 = 0;

const WORD: usize = 64;

/// Compresses a bus packet by omitting the 64-byte blocks of zeros at the start and the end of its
/// slot bitmap.
pub(crate) fn pack(packet: Bytes) -> Bytes {
    let Some(slots) = packet.get(SLOTS) else {
        return packet;
    };
    let words = slots.as_chunks::<WORD>().0.iter();
    let is_zero = |word: &&[u8; WORD]| word.iter().fold(0, |any, byte| any | byte) == 0;
    let before = words.clone().take_while(is_zero).count();
    let after = words.skip(before).rev().take_while(is_zero).count();
    let parts = [
        &[MARK, before as u8, after as u8],
        &packet[..SLOTS.start],
        &slots[before * WORD..slots.len() - after * WORD],
        &packet[SLOTS.end..],
    ];
    parts.concat().into()
}

/// Restores a packet that [`pack`] compressed. Returns `None` if the input is not compressed.
pub(crate) fn unpack(packed: &[u8]) -> Option<Bytes> {
    const ZEROS: &[u8] = &[0; SLOTS.end - SLOTS.start];
    let ([MARK, before, after], rest) = packed.split_first_chunk()? else {
        return None;
    };
    let [before, after] = [before, after].map(|words| usize::from(*words) * WORD);
    let (head, rest) = rest.split_at(SLOTS.start);
    let (slots, tail) = rest.split_at(ZEROS.len() - before - after);
    let parts = [head, &ZEROS[..before], slots, &ZEROS[..after], tail];
    Some(parts.concat().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compressed_bus_packet_decompresses_to_the_original_bytes() {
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
