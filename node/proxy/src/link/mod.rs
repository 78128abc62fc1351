//! A connection to a node, and the replies that it is waiting for.

mod handshake;
mod identity;
mod pools;
mod table;
mod turns;
mod unanswered;

use std::borrow::Cow;
use std::collections::{BTreeSet, VecDeque};

use shoal_slots::Instant;

pub(crate) use handshake::{Handshake, Permission, Step, Verdict};
pub(crate) use table::Links;
pub(crate) use turns::Turns;
pub(crate) use unanswered::{KeyAccess, UnansweredWrites};

use crate::buffer::{Buffer, append};
use crate::cluster::NodeIndex;
use crate::id::{ClientId, PoolId};
use crate::scanner::{BadReply, Scanner};
use crate::scripts::{Scripts, Sha};
use crate::{Config, wire};
use identity::Identity;

/// The number of scripts for which a link remembers that it has loaded them.
const LOADED_MAX: usize = 1024;
/// The unsent bytes that a shared link can take under any memory limit.
const UNSENT_MIN: usize = 64 << 10;
/// The largest job that does not queue behind others for room in a link.
const SMALL_JOB: usize = 4 << 10;
/// The end of a request whose upload is incomplete.
const OPEN_END: u64 = u64::MAX;
const MULTI: &[u8] = b"*1\r\n$5\r\nMULTI\r\n";
/// The start of the reply to the `EXEC` of one command.
const WRAPPER: &[u8] = b"*1\r\n";

/// The sessions that may send new commands on a link.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Owner {
    Pool(PoolId),
    Session(ClientId),
    /// The link has left its pool. It stays open while replies are outstanding, or while a session
    /// may need it for `WAIT`.
    Retired,
}

/// The kind of jobs that a shared link carries. Jobs whose replies a node can delay for different
/// reasons use different links.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Lane {
    /// Jobs that use no data, or all jobs if the nodes delay no reply.
    #[default]
    General,
    Reads,
    /// Jobs with a script in an unsharded database. Its other clients expect `BUSY` during a long
    /// script, which a node sends only on other links.
    Scripts,
    Writes,
}

/// A part of a session's job.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PartRef {
    pub(crate) client: ClientId,
    pub(crate) index: usize,
}

/// The purpose of an outstanding reply.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Expect {
    /// The reply of a part, whose request ends at offset `end` of the link's output.
    Reply {
        part: PartRef,
        end: u64,
        /// The number of bytes of [`WRAPPER`] that must arrive before the part's own reply.
        wrapper: u8,
    },
    /// `count` replies that precede that of a part, and matter only if they are errors.
    Preamble {
        part: PartRef,
        count: usize,
    },
    /// The reply to the `MULTI` of a part, which ends at offset `end` of the link's output.
    Multi {
        part: PartRef,
        end: u64,
    },
    /// Either `count` confirmations of a subscription change, or one error.
    Confirmations {
        part: PartRef,
        count: usize,
    },
    /// The reply to the read that finds the node for an upload.
    Scout(PartRef),
    /// The reply to `CLIENT ORDERED ON`.
    Begin,
    /// The reply to a session's `CLIENT ORDERED OFF`.
    End(ClientId),
    /// The reply to a session's `CLIENT PROXY PAUSED`.
    Inquiry(ClientId),
    /// The reply to `SCRIPT LOAD`.
    Load,
    /// The reply that contains the link's ID on the node.
    Identity,
    Handshake(Step),
    Ignored,
}

impl Expect {
    /// Returns the session that is waiting for the reply.
    pub(crate) const fn client(self) -> Option<ClientId> {
        match self {
            Self::Reply { part, .. }
            | Self::Preamble { part, .. }
            | Self::Multi { part, .. }
            | Self::Scout(part)
            | Self::Confirmations { part, .. } => Some(part.client),
            Self::End(client) | Self::Inquiry(client) => Some(client),
            Self::Begin | Self::Load | Self::Identity | Self::Handshake(_) | Self::Ignored => None,
        }
    }
}

/// Something that has arrived on a link.
pub(crate) enum Event<'a> {
    /// A piece of a part's reply that is not an error of the node.
    Piece {
        part: PartRef,
        bytes: &'a [u8],
        is_last: bool,
    },
    /// Any other reply.
    Reply(Expect, Cow<'a, [u8]>),
    Push(Cow<'a, [u8]>),
}

pub(crate) struct Link {
    pub(crate) node: NodeIndex,
    pub(crate) owner: Owner,
    lane: Lane,
    pub(crate) handshake: Handshake,
    identity: Identity,
    /// The time at which the link was opened, or has last received something.
    pub(crate) heard_at: Instant,
    /// The time of a request that checks whether the link works, until anything arrives.
    pub(crate) probed_at: Option<Instant>,
    /// The sessions that wait for room in `output`. They also try again after a pause.
    pub(crate) senders: Vec<ClientId>,
    output: Buffer,
    /// Set during an upload: the commands that follow it.
    after_upload: Option<Vec<u8>>,
    /// The number of bytes that the driver has taken.
    written: u64,
    expected: VecDeque<Expect>,
    scanner: Scanner,
    /// The start of a message that is not streamed.
    partial: Vec<u8>,
    loaded: BTreeSet<Sha>,
    /// The generation of the script cache to which `loaded` refers.
    loaded_generation: u64,
    /// Whether the driver has an [`Output::Write`](crate::Output::Write) for the current output.
    is_announced: bool,
    is_paused: bool,
    /// This link's share of [`Links::memory`].
    accounted: usize,
}

impl Link {
    fn new(node: NodeIndex, (owner, lane): (Owner, Lane), now: Instant) -> Self {
        Self {
            node,
            owner,
            lane,
            probed_at: None,
            handshake: Handshake::default(),
            identity: Identity::NotAsked,
            heard_at: now,
            output: Buffer::default(),
            after_upload: None,
            senders: Vec::new(),
            written: 0,
            expected: VecDeque::new(),
            scanner: Scanner::default(),
            partial: Vec::new(),
            loaded: BTreeSet::new(),
            loaded_generation: 0,
            is_announced: false,
            is_paused: false,
            accounted: 0,
        }
    }

    /// Returns whether the link takes the requests of a job of `size` bytes now.
    #[inline]
    pub(crate) fn has_room(&self, size: usize, config: &Config) -> bool {
        (self.output.len() < UNSENT_MIN && self.senders.is_empty())
            || !matches!(self.owner, Owner::Pool(_))
            || match size <= SMALL_JOB {
                true => self.output.len() < 2 * unsent_max(config),
                false => self.output.len() < unsent_max(config) && self.senders.is_empty(),
            }
    }

    /// Removes the sessions that wait for room, if there is some.
    #[inline]
    pub(crate) fn take_senders(&mut self, config: &Config) -> Vec<ClientId> {
        match !self.senders.is_empty() && self.output.len() < unsent_max(config) {
            true => core::mem::take(&mut self.senders),
            false => Vec::new(),
        }
    }

    /// Queues a command. Call [`Links::flush`] afterward.
    pub(crate) fn send(&mut self, command: &[u8], expect: Expect) {
        match &mut self.after_upload {
            Some(later) => later.extend_from_slice(command),
            None => self.output.extend(command),
        }
        self.expected.push_back(expect);
    }

    /// Queues a request that needs no permission, and whose reply is ignored. A Shoal node answers it
    /// even while it runs a script, loads its data or pauses its clients.
    pub(crate) fn send_probe(&mut self, is_shoal: bool) {
        let request = match is_shoal {
            true => wire::command(&[b"CLIENT", b"ORDERED", b"OFF"]),
            false => wire::command(&[b"HELLO"]),
        };
        self.send(&request, Expect::Ignored);
    }

    /// Queues the request of a part, whose last reply is the part's.
    #[inline]
    pub(crate) fn send_part(&mut self, request: &[u8], part: PartRef) {
        self.output.extend(request);
        let end = self.written + self.output.len() as u64;
        self.expected.push_back(Expect::Reply {
            part,
            end,
            wrapper: 0,
        });
    }

    /// Queues the request of a part as a transaction of its own. Only the node can then cause an
    /// [`Event::Reply`]. An error of the command itself arrives as an [`Event::Piece`].
    pub(crate) fn send_wrapped(&mut self, request: &[u8], part: PartRef) {
        self.expect_multi(part);
        self.output.extend(MULTI);
        self.send(request, Expect::Preamble { part, count: 1 });
        self.output.extend(b"*1\r\n$4\r\nEXEC\r\n");
        let (end, wrapper) = (self.written + self.output.len() as u64, WRAPPER.len() as u8);
        self.expected
            .push_back(Expect::Reply { part, end, wrapper });
    }

    /// Queues the `start` of a part's request. No other part may follow until [`Self::end_upload`].
    pub(crate) fn begin_upload(&mut self, start: &[u8], part: PartRef) {
        self.send(
            start,
            Expect::Reply {
                part,
                end: OPEN_END,
                wrapper: 0,
            },
        );
        self.after_upload = Some(Vec::new());
    }

    pub(crate) fn continue_upload(&mut self, bytes: &[u8]) {
        self.output.extend(bytes);
    }

    /// Announces the reply to a further command of the transaction that is being uploaded.
    pub(crate) fn expect_queued(&mut self) {
        for at in 0..self.expected.len() {
            match &mut self.expected[at] {
                Expect::Preamble { count, .. } => return *count += 1,
                &mut Expect::Reply { part, .. } => {
                    return self
                        .expected
                        .insert(at, Expect::Preamble { part, count: 1 });
                }
                _ => {}
            }
        }
    }

    pub(crate) fn end_upload(&mut self) {
        for expect in &mut self.expected {
            if let Expect::Reply {
                end: end @ OPEN_END,
                ..
            } = expect
            {
                *end = self.written + self.output.len() as u64;
            }
        }
        self.output
            .extend(&self.after_upload.take().unwrap_or_default());
    }

    /// Returns the session whose upload is incomplete.
    #[inline]
    pub(crate) const fn uploader(&self) -> Option<ClientId> {
        match (self.owner, &self.after_upload) {
            (Owner::Session(client), Some(_)) => Some(client),
            _ => None,
        }
    }

    /// Announces a reply to the request that is sent next.
    pub(crate) fn expect(&mut self, expect: Expect) {
        self.expected.push_back(expect);
    }

    /// Announces the reply to the `MULTI` that is sent next.
    pub(crate) fn expect_multi(&mut self, part: PartRef) {
        let end = self.written + (self.output.len() + MULTI.len()) as u64;
        self.expect(Expect::Multi { part, end });
    }

    /// Loads a script, unless it is unknown or this link has loaded it before.
    pub(crate) fn load_script(&mut self, sha: &Sha, scripts: &Scripts) {
        if self.loaded_generation != scripts.generation() || self.loaded.len() >= LOADED_MAX {
            self.forget_scripts();
            self.loaded_generation = scripts.generation();
        }
        if !self.loaded.contains(sha)
            && let Some(command) = scripts.load_command(sha)
        {
            self.loaded.insert(*sha);
            self.send(command, Expect::Load);
        }
    }

    pub(crate) fn forget_scripts(&mut self) {
        self.loaded.clear();
    }

    /// Removes the next event from `input`. Returns `None` once all of it is consumed.
    #[inline]
    pub(crate) fn read<'a>(&mut self, input: &mut &'a [u8]) -> Result<Option<Event<'a>>, BadReply> {
        let Some(&first) = input.first() else {
            return Ok(None);
        };
        let is_streamed = match self.scanner.is_between_replies() {
            true => !matches!(first, b'-' | b'!' | b'>'),
            false => self.partial.is_empty(),
        };
        let end = self.scanner.scan(input)?;
        let (mut bytes, rest) = input.split_at(end.unwrap_or(input.len()));
        *input = rest;
        if is_streamed && let Some(Expect::Reply { part, wrapper, .. }) = self.expected.front_mut()
        {
            if *wrapper > 0 {
                bytes = strip_wrapper(bytes, wrapper)?;
                if bytes.is_empty() {
                    return Ok(None);
                }
            }
            let (part, is_last) = (*part, end.is_some());
            if is_last {
                self.expected.pop_front();
            }
            return Ok(Some(Event::Piece {
                part,
                bytes,
                is_last,
            }));
        }
        let message = if end.is_some() && self.partial.is_empty() {
            Cow::Borrowed(bytes)
        } else {
            append(&mut self.partial, bytes);
            if end.is_none() {
                return Ok(None);
            }
            Cow::Owned(core::mem::take(&mut self.partial))
        };
        if message.starts_with(b">") {
            return Ok(Some(Event::Push(message)));
        }
        let expect = self.expected.pop_front().ok_or(BadReply)?;
        match expect {
            Expect::Preamble { part, count } if count > 1 => {
                let count = count - 1;
                self.expected.push_front(Expect::Preamble { part, count });
            }
            // The commands behind it are running without a guarantee of their order.
            Expect::Begin | Expect::End(_) if wire::is_error(&message) => {
                self.expected.push_front(expect);
                return Err(BadReply);
            }
            _ => {}
        }
        Ok(Some(Event::Reply(expect, message)))
    }

    /// Counts a confirmation of a subscription change. Returns the part that it belongs to and
    /// whether it is the last, or `None` if none was expected.
    pub(crate) fn count_confirmation(&mut self) -> Option<(PartRef, bool)> {
        let Expect::Confirmations { part, count } = self.expected.front_mut()? else {
            return None;
        };
        *count -= 1;
        let (part, is_last) = (*part, *count == 0);
        if is_last {
            self.expected.pop_front();
        }
        Some((part, is_last))
    }

    /// Returns whether no reply is outstanding.
    pub(crate) fn is_idle(&self) -> bool {
        self.expected.is_empty()
    }

    /// Returns whether the link was opened only to probe its node, which has not answered yet.
    pub(crate) fn is_pending_probe(&self) -> bool {
        self.owner == Owner::Retired && self.probed_at.is_some()
    }

    /// Returns the sessions that are waiting for replies, with repetitions.
    pub(crate) fn clients(&self) -> impl Iterator<Item = ClientId> {
        let clients = self.expected.iter().filter_map(|it| it.client());
        clients.filter(|it| *it != ClientId::NONE)
    }

    /// Drops the replies to the parts of `clients` when they arrive.
    pub(crate) fn disown(&mut self, clients: &BTreeSet<ClientId>) {
        for expect in &mut self.expected {
            let client = match expect {
                Expect::Reply { part, .. }
                | Expect::Preamble { part, .. }
                | Expect::Multi { part, .. } => &mut part.client,
                Expect::End(client) => client,
                _ => continue,
            };
            if clients.contains(client) {
                *client = ClientId::NONE;
            }
        }
    }

    /// Returns the outstanding replies of a lost link. Each comes with whether the node may have
    /// received enough of the request to execute something.
    pub(crate) fn outstanding(&self) -> impl Iterator<Item = (Expect, bool)> {
        // If the node has refused `MULTI`, the commands behind it execute without `EXEC`.
        let mut may_be_torn = false;
        self.expected.iter().map(move |expect| match *expect {
            Expect::Multi { end, .. } => {
                may_be_torn = end < self.written;
                (*expect, true)
            }
            Expect::Reply { end, .. } => {
                let is_whole = end <= self.written;
                (*expect, core::mem::take(&mut may_be_torn) || is_whole)
            }
            _ => (*expect, true),
        })
    }

    #[inline]
    pub(crate) const fn output(&self) -> &Buffer {
        &self.output
    }

    /// Returns the memory of the message that is arriving.
    pub(crate) const fn input_memory(&self) -> usize {
        self.partial.capacity()
    }

    #[inline]
    pub(crate) fn memory(&self) -> usize {
        let queue = self.expected.capacity() * size_of::<Expect>();
        let scripts = self.loaded.len() * size_of::<Sha>();
        size_of::<Self>() + self.output.capacity() + self.partial.capacity() + queue + scripts
    }
}

/// Returns the unsent bytes from which requests for a shared link wait at their clients.
fn unsent_max(config: &Config) -> usize {
    UNSENT_MIN.max(config.memory_limit() / 16)
}

/// Removes the last `missing` bytes of [`WRAPPER`] from the start of `bytes`, as far as they have
/// arrived.
fn strip_wrapper<'a>(bytes: &'a [u8], missing: &mut u8) -> Result<&'a [u8], BadReply> {
    let expected = &WRAPPER[WRAPPER.len() - usize::from(*missing)..];
    let count = expected.len().min(bytes.len());
    *missing -= count as u8;
    bytes.strip_prefix(&expected[..count]).ok_or(BadReply)
}
