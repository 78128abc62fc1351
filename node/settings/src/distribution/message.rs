//! The requests between nodes, and their responses.

use shoal_record::{Position, RecordId};

use super::codec::Field;
use super::edition::{Edition, Revision};

/// A request from one node to another, or to itself.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Request {
    /// The sender's cluster ID, or an empty string if it has none yet.
    pub(super) cluster: String,
    pub(super) question: Question,
}

impl Request {
    /// Returns the bytes to send. They can contain a document.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.write(&mut out);
        out
    }

    /// Parses the result of [`Self::encode`]. Returns `None` if `bytes` are invalid.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        Self::read_all(bytes)
    }
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) enum Question {
    /// Asks for the [`Answer::Version`] of this record.
    Version(RecordId),
    /// Asks for an [`Answer::Edition`].
    Fetch(Revision),
    /// Asks to store a candidate for the write that replaces this version of the register.
    Stage(Position, Edition),
    /// Asks whether this version or a later one is stored, and has this part in force.
    Confirm(u64, Part),
    /// Asks for an [`Answer::Offer`].
    Survey,
}

impl Question {
    /// Returns whether `answer` fits the question. A fetched document must match its digest.
    pub(super) fn admits(&self, answer: &Answer) -> bool {
        match (self, answer) {
            (Self::Fetch(revision), Answer::Edition(edition)) => edition.revision() == *revision,
            (Self::Version(_), Answer::Version(..))
            | (Self::Stage(..) | Self::Confirm(..), Answer::Done)
            | (Self::Survey, Answer::Offer(_)) => true,
            _ => answer.is_negative(),
        }
    }
}

/// The part of the document that an edit changes.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum Part {
    /// The ACL users.
    Users,
    /// The options. A member that has applied them only [partly](super::Applied::Partly) lags.
    Options,
    /// The libraries. The reply waits for the primaries to apply them.
    Libraries,
}

/// The response to a [`Request`].
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Response(pub(super) Answer);

impl Response {
    /// Stands for a response that is invalid or has not arrived in time.
    pub const FAILED: Self = Self(Answer::Declined);
    /// Stands for the response of a server that does not take part in the protocol.
    pub const UNMANAGED: Self = Self(Answer::Unmanaged);

    /// Returns the bytes to send. They can contain a document.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.0.write(&mut out);
        out
    }

    /// Parses the result of [`Self::encode`]. Returns `None` if `bytes` are invalid.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        Answer::read_all(bytes).map(Self)
    }
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) enum Answer {
    Declined,
    Unmanaged,
    /// The staging area is full, or the local settings are too large for a document.
    NoRoom,
    /// The node has stored a change of the voters, whose outcome it will soon know. An earlier
    /// release cannot parse this answer, and so takes it for `Declined`.
    Undecided,
    Done,
    /// The version of the node's committed record, and the newest version of the register for which
    /// the node has staged a candidate.
    Version(u64, Option<u64>),
    Edition(Edition),
    /// The node's document. Version 0 stands for its local settings, if it has no document.
    Offer(Revision),
}

impl Answer {
    /// Returns whether the question is worth repeating.
    pub(super) const fn is_negative(&self) -> bool {
        matches!(
            self,
            Self::Declined | Self::Unmanaged | Self::NoRoom | Self::Undecided
        )
    }
}

impl Field for Request {
    fn write(&self, out: &mut Vec<u8>) {
        self.cluster.write(out);
        match &self.question {
            Question::Version(record) => write_tagged(1, record, out),
            Question::Fetch(revision) => write_tagged(2, revision, out),
            Question::Stage(base, edition) => {
                write_tagged(3, base, out);
                edition.write(out);
            }
            Question::Confirm(version, part) => {
                write_tagged(4, version, out);
                out.push(*part as u8);
            }
            Question::Survey => out.push(5),
        }
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        let cluster = String::read(input)?;
        let question = match u8::read(input)? {
            1 => Question::Version(Field::read(input)?),
            2 => Question::Fetch(Field::read(input)?),
            3 => Question::Stage(Field::read(input)?, Field::read(input)?),
            4 => {
                let parts = [Part::Users, Part::Options, Part::Libraries];
                Question::Confirm(
                    Field::read(input)?,
                    *parts.get(usize::from(u8::read(input)?))?,
                )
            }
            5 => Question::Survey,
            _ => return None,
        };
        Some(Self { cluster, question })
    }
}

impl Field for Answer {
    fn write(&self, out: &mut Vec<u8>) {
        match self {
            Self::Declined => out.push(1),
            Self::Unmanaged => out.push(2),
            Self::NoRoom => out.push(3),
            Self::Done => out.push(4),
            Self::Version(version, None) => write_tagged(5, version, out),
            Self::Edition(edition) => write_tagged(6, edition, out),
            Self::Offer(revision) => write_tagged(7, revision, out),
            Self::Version(version, Some(base)) => {
                write_tagged(8, version, out);
                base.write(out);
            }
            Self::Undecided => out.push(9),
        }
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        Some(match u8::read(input)? {
            1 => Self::Declined,
            2 => Self::Unmanaged,
            3 => Self::NoRoom,
            4 => Self::Done,
            5 => Self::Version(Field::read(input)?, None),
            6 => Self::Edition(Field::read(input)?),
            7 => Self::Offer(Field::read(input)?),
            8 => Self::Version(Field::read(input)?, Some(Field::read(input)?)),
            9 => Self::Undecided,
            _ => return None,
        })
    }
}

fn write_tagged(tag: u8, field: &impl Field, out: &mut Vec<u8>) {
    out.push(tag);
    field.write(out);
}
