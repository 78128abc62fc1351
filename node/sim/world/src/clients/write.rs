//! The commands with which simulated clients write sequence numbers and read them back.
//!
//! `MSET`, `MULTI` and `LPUSH` writes store the same number several times atomically, so a
//! partially applied write shows as a mismatch.

use shoal_resp::Frame;
use shoal_slots::Slot;

/// A kind of write. Each writer has separate keys for each kind.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
#[doc(hidden)]
pub enum Kind {
    /// `SET` of one key.
    Set,
    /// `MSET` of two keys.
    Mset,
    /// `SET` of two keys in a transaction.
    Multi,
    /// `LPUSH` of three elements.
    Push,
}

pub(crate) type Command = Vec<String>;

#[doc(hidden)]
pub fn slot_of(writer: usize) -> Slot {
    Slot::of_key(format!("{{writer:{writer}}}").as_bytes())
}

pub(super) fn command(words: &[&str]) -> Command {
    words.iter().map(ToString::to_string).collect()
}

impl Kind {
    pub(crate) const ALL: [Self; 4] = [Self::Set, Self::Mset, Self::Multi, Self::Push];

    pub(crate) fn write(self, writer: usize, number: u64) -> Vec<Command> {
        let ([one, other], n) = (self.keys(writer), number.to_string());
        match self {
            Self::Set => vec![command(&["SET", &one, &n])],
            Self::Mset => vec![command(&["MSET", &one, &n, &other, &n])],
            Self::Multi => vec![
                command(&["MULTI"]),
                command(&["SET", &one, &n]),
                command(&["SET", &other, &n]),
                command(&["EXEC"]),
            ],
            Self::Push => vec![command(&["LPUSH", &one, &n, &n, &n])],
        }
    }

    pub fn read(self, writer: usize) -> Command {
        let [one, other] = self.keys(writer);
        match self {
            Self::Set => command(&["MGET", &one]),
            Self::Mset | Self::Multi => command(&["MGET", &one, &other]),
            Self::Push => command(&["LRANGE", &one, "0", "-1"]),
        }
    }

    /// Parses the reply to the command from [`Self::read`]. Returns the sequence number that the
    /// last write stored, or zero if the keys are absent.
    ///
    /// Fails if the values show that a write was only partially applied.
    pub(crate) fn number_in(self, reply: &Frame) -> Result<u64, String> {
        let items = reply.as_items().ok_or_else(|| format!("{reply:?}"))?;
        let numbers: Vec<u64> = items.iter().map(number).collect();
        let whole = match self {
            Self::Push => numbers.as_chunks::<3>().1.is_empty(),
            _ => true,
        };
        let width = if self == Self::Push { 3 } else { 2 };
        let equal = numbers
            .chunks(width)
            .all(|group| group.iter().all(|number| Some(number) == group.first()));
        if whole && equal {
            Ok(numbers.first().copied().unwrap_or(0))
        } else {
            Err(format!("{numbers:?}"))
        }
    }

    fn keys(self, writer: usize) -> [String; 2] {
        ["one", "other"].map(|which| format!("{{writer:{writer}}}:{self:?}:{which}"))
    }
}

pub(super) fn number(frame: &Frame) -> u64 {
    let text = frame
        .as_bytes()
        .and_then(|bytes| core::str::from_utf8(bytes).ok());
    text.and_then(|text| text.parse().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(numbers: &[&'static str]) -> Frame {
        Frame::array(numbers.iter().map(|number| Frame::bulk(*number)))
    }

    #[test]
    fn checker_detects_a_partially_applied_transaction_or_list_push() {
        assert_eq!(Kind::Multi.number_in(&list(&["7", "7"])), Ok(7));
        assert!(Kind::Multi.number_in(&list(&["7", "6"])).is_err());
        assert_eq!(Kind::Push.number_in(&list(&[])), Ok(0));
        assert_eq!(
            Kind::Push.number_in(&list(&["9", "9", "9", "7", "7", "7"])),
            Ok(9)
        );
        assert!(Kind::Push.number_in(&list(&["9", "9"])).is_err());
        assert!(
            Kind::Push
                .number_in(&list(&["9", "9", "7", "7", "7", "9"]))
                .is_err()
        );
    }
}
