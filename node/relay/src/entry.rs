//! The side of a link that holds the clients' sockets.

use std::collections::{BTreeMap, VecDeque};

use crate::{CHUNK_MAX, ClientState, Error, Frame, INPUT_WINDOW_MIN, OUTPUT_WINDOW};

/// The unsent input at which a client should no longer be read.
const UNSENT_MAX: u64 = 32 * 1024;
/// The most input that is kept after its arrival at the host, in case it has to be repeated.
const KEPT_MAX: u64 = 64 * 1024;
/// The output for which credit is returned at once, and below which a client counts as reading.
const CREDIT_STEP: usize = OUTPUT_WINDOW / 2;

/// The way in which a client's input has ended. A later variant replaces an earlier one.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
#[non_exhaustive]
pub enum Ending {
    /// The client may still read its replies.
    HalfClosed,
    /// The entry is stopping.
    Dismissed,
    /// The connection is lost.
    Disconnected,
}

/// The effect of a frame on a client.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "each variant describes its fields")]
pub enum Event<'a> {
    /// Write `bytes` to the client, and call [`Entry::return_credit`] as they leave.
    Output { client: u64, bytes: &'a [u8] },
    /// Close the client, after its output unless the host `discards` that.
    Close { client: u64, discards: bool },
    /// The client has no host any longer, and waits for the next link or for [`Entry::take`].
    Released { client: u64 },
}

/// A client that leaves the entry's care.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Departure {
    /// The client's state.
    pub state: ClientState,
    /// The input that no host has executed.
    pub input: Vec<u8>,
    /// The output that has yet to be written to the client. [`Entry::take`] leaves it empty.
    pub output: Vec<u8>,
    /// The way in which the input has ended, if it has.
    pub ending: Option<Ending>,
}

/// The clients that a node relays, and the frames for their host. A client is either *attached* to
/// the current link, or *waiting*.
#[derive(Default)]
pub struct Entry {
    /// The boxes keep the map small, whose nodes are often half empty.
    clients: BTreeMap<u64, Box<Client>>,
    /// The bytes of the `Unread` frames of the clients whose `Release` has yet to arrive.
    unread: BTreeMap<u64, Vec<u8>>,
    is_linked: bool,
    frames: Vec<u8>,
}

struct Client {
    /// The encoded state at the last checkpoint or release.
    state: Box<[u8]>,
    /// The write offset at that point, which can be newer than the one in `state`.
    write_offset: u64,
    /// The input from the offset `log_start` on.
    log: VecDeque<u8>,
    log_start: u64,
    ending: Option<Ending>,
    attachment: Option<Attachment>,
}

/// A client's progress on one link.
#[derive(Default)]
struct Attachment {
    sent: u64,
    /// The offset up to which input may be sent.
    limit: u64,
    /// Whether the state no longer belongs to the start of the log, or output has followed it.
    has_left_checkpoint: bool,
    /// Whether the host has sent any frame for the client.
    is_acknowledged: bool,
    /// The bytes of output for which the host has no credit yet.
    uncredited: u32,
    sent_ending: Option<Ending>,
}

impl Entry {
    /// Adds a waiting client with the key `client`.
    pub fn add(&mut self, client: u64, state: &ClientState, input: Vec<u8>) {
        let new = Client {
            state: state.encode().into(),
            write_offset: state.write_offset,
            log: input.into(),
            log_start: 0,
            ending: None,
            attachment: None,
        };
        self.clients.insert(client, Box::new(new));
    }

    /// Attaches a waiting client, if there is a link.
    pub fn attach(&mut self, client: u64) {
        let known = self.clients.get_mut(&client);
        if let Some(known) = known.filter(|it| self.is_linked && it.attachment.is_none()) {
            known.attach(client, &mut self.frames);
        }
    }

    /// Takes a client's input, and sends as much of it as the host allows.
    pub fn handle_input(&mut self, client: u64, bytes: &[u8]) {
        if let Some(known) = self
            .clients
            .get_mut(&client)
            .filter(|it| it.ending.is_none())
        {
            known.log.extend(bytes);
            known.send(client, &mut self.frames);
        }
    }

    /// Ends a client's input. The host learns that after the input, and closes the client.
    pub fn end(&mut self, client: u64, ending: Ending) {
        if let Some(known) = self.clients.get_mut(&client) {
            known.ending = known.ending.max(Some(ending));
            known.send(client, &mut self.frames);
        }
    }

    /// Forgets a client at once, with its unsent input.
    pub fn remove(&mut self, client: u64) {
        self.unread.remove(&client);
        if (self.clients.remove(&client)).is_some_and(|it| it.attachment.is_some()) {
            Frame::Disconnect { client }.write(&mut self.frames);
        }
    }

    /// Removes and returns a waiting client.
    pub fn take(&mut self, client: u64) -> Option<Departure> {
        let state = self.state_of_waiting(client)?;
        let known = self.clients.remove(&client)?;
        Some(Departure {
            state,
            input: known.log.into(),
            output: Vec::new(),
            ending: known.ending,
        })
    }

    /// Returns the state of a client if it is waiting.
    #[must_use]
    pub fn state_of_waiting(&self, client: u64) -> Option<ClientState> {
        let known = self.clients.get(&client)?;
        ClientState::decode(&known.state)
            .ok()
            .filter(|_| known.attachment.is_none())
    }

    /// Returns the keys of the waiting clients.
    #[must_use]
    pub fn waiting(&self) -> Vec<u64> {
        let waiting = self
            .clients
            .iter()
            .filter(|(_, it)| it.attachment.is_none());
        waiting.map(|(client, _)| *client).collect()
    }

    /// Returns whether the client should not be read for now.
    #[must_use]
    pub fn is_full(&self, client: u64) -> bool {
        self.clients.get(&client).is_some_and(|known| {
            known.log_end() - known.attachment.as_ref().map_or(0, |it| it.sent) >= UNSENT_MAX
        })
    }

    /// Lets the host send more output if the client is reading. `unwritten` is the output that
    /// waits for its socket. Returns whether credit is withheld until more of that has left.
    pub fn return_credit(&mut self, client: u64, unwritten: usize) -> bool {
        let attachment = (self.clients.get_mut(&client)).and_then(|it| it.attachment.as_mut());
        let Some(attachment) = attachment.filter(|it| it.uncredited as usize >= CREDIT_STEP) else {
            return false;
        };
        if unwritten < CREDIT_STEP {
            let len = core::mem::take(&mut attachment.uncredited) as usize;
            Frame::Credit { client, len }.write(&mut self.frames);
        }
        unwritten >= CREDIT_STEP
    }

    /// Begins a link. [Attach](Self::attach) the waiting clients, and call [`Self::end_batch`].
    pub const fn open_link(&mut self) {
        self.is_linked = true;
    }

    /// Queues a [`Frame::EndOfBatch`].
    pub fn end_batch(&mut self) {
        Frame::EndOfBatch.write(&mut self.frames);
    }

    /// Handles a [`Frame::Handover`], after which the link must be closed. The host has ignored the
    /// clients that it has neither released nor closed.
    pub fn handle_handover(&mut self) {
        for known in self.clients.values_mut() {
            known.attachment.take_if(|it| !it.is_acknowledged);
        }
    }

    /// Handles the end of the link. A client waits for the next one if nobody could tell that it has
    /// gone back to its last checkpoint. The others are removed and returned, and must be closed.
    ///
    /// `is_repeatable` decides whether input that the host may have executed can run again.
    pub fn close_link(&mut self, is_repeatable: impl Fn(&[u8]) -> bool) -> Vec<u64> {
        (self.is_linked, self.frames) = (false, Vec::new());
        self.unread.clear();
        let lost = (self.clients).extract_if(.., |_, known| !known.rewind(&is_repeatable));
        lost.map(|(client, _)| client).collect()
    }

    /// Queues a [`Frame::Ping`].
    pub fn ping(&mut self) {
        Frame::Ping.write(&mut self.frames);
    }

    /// Returns whether [`Self::take_frames`] would return any bytes.
    #[must_use]
    #[inline]
    pub const fn has_frames(&self) -> bool {
        !self.frames.is_empty()
    }

    /// Removes and returns the bytes to write to the link.
    pub fn take_frames(&mut self) -> Vec<u8> {
        core::mem::take(&mut self.frames)
    }

    /// Handles a frame that concerns one client. That client may have been removed meanwhile.
    ///
    /// # Errors
    /// Fails for any other frame, and if the frame contradicts the client's progress.
    pub fn handle_frame<'a>(&mut self, frame: Frame<'a>) -> Result<Option<Event<'a>>, Error> {
        let (Frame::Output { client, .. }
        | Frame::Grant { client, .. }
        | Frame::Checkpoint { client, .. }
        | Frame::Close { client, .. }
        | Frame::Unread { client, .. }
        | Frame::Release { client, .. }) = frame
        else {
            return Err(Error::Unexpected);
        };
        let Some(known) = self.clients.get_mut(&client) else {
            return Ok(None);
        };
        let event = known.handle_frame(frame, &mut self.unread)?;
        match event {
            Some(Event::Close { .. }) => {
                self.clients.remove(&client);
                self.unread.remove(&client);
            }
            Some(_) => {}
            None => known.send(client, &mut self.frames),
        }
        Ok(event)
    }
}

/// Omits the buffers, which contain keys, values and passwords.
impl core::fmt::Debug for Entry {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Entry")
            .field("clients", &self.clients.len())
            .field("is_linked", &self.is_linked)
            .finish_non_exhaustive()
    }
}

impl Client {
    fn log_end(&self) -> u64 {
        self.log_start + self.log.len() as u64
    }

    fn attach(&mut self, client: u64, frames: &mut Vec<u8>) {
        let state = &self.state;
        Frame::Attach { client, state }.write(frames);
        self.attachment = Some(Attachment {
            limit: INPUT_WINDOW_MIN,
            ..Attachment::default()
        });
        self.send(client, frames);
    }

    /// Sends the input that the window allows, and then the end of the input.
    fn send(&mut self, client: u64, frames: &mut Vec<u8>) {
        let end = self.log_end();
        let Some(attachment) = &mut self.attachment else {
            return;
        };
        while attachment.sent < end.min(attachment.limit) {
            let (start, (front, back)) = (attachment.sent - self.log_start, self.log.as_slices());
            let rest = match (start as usize).checked_sub(front.len()) {
                Some(start) => &back[start..],
                None => &front[start as usize..],
            };
            let room = (attachment.limit - attachment.sent).min(CHUNK_MAX as u64);
            let bytes = &rest[..rest.len().min(room as usize)];
            Frame::Input { client, bytes }.write(frames);
            attachment.sent += bytes.len() as u64;
        }
        // A stopping entry has no time for a long pipeline.
        let is_due = attachment.sent == end || self.ending == Some(Ending::Dismissed);
        if is_due && core::mem::replace(&mut attachment.sent_ending, self.ending) != self.ending {
            match self.ending {
                Some(Ending::HalfClosed) => Frame::EndOfInput { client }.write(frames),
                Some(Ending::Dismissed) => Frame::Dismiss { client }.write(frames),
                _ => Frame::Disconnect { client }.write(frames),
            }
        }
    }

    fn handle_frame<'a>(
        &mut self,
        frame: Frame<'a>,
        unread: &mut BTreeMap<u64, Vec<u8>>,
    ) -> Result<Option<Event<'a>>, Error> {
        let attachment = self.attachment.as_mut().ok_or(Error::Unexpected)?;
        attachment.is_acknowledged = true;
        // Any frame shows that the host has gone on, even one that is about to be refused.
        let had_left = core::mem::replace(&mut attachment.has_left_checkpoint, true);
        match frame {
            Frame::Output { client, bytes } => {
                attachment.uncredited = attachment.uncredited.saturating_add(bytes.len() as u32);
                return Ok(Some(Event::Output { client, bytes }));
            }
            Frame::Grant {
                received, limit, ..
            } if received <= attachment.sent => {
                attachment.limit = attachment.limit.max(limit);
                match received > self.log_start + KEPT_MAX {
                    true => self.drop_log(received),
                    false => attachment.has_left_checkpoint = had_left,
                }
            }
            Frame::Checkpoint {
                consumed,
                write_offset,
                state,
                ..
            } if consumed <= attachment.sent => {
                if !state.is_empty() {
                    ClientState::decode(state)?;
                    self.state = state.into();
                }
                attachment.limit = attachment.limit.max(consumed + INPUT_WINDOW_MIN);
                self.write_offset = write_offset;
                attachment.has_left_checkpoint = consumed < self.log_start;
                self.drop_log(consumed);
            }
            Frame::Close { client, discards } => {
                return Ok(Some(Event::Close { client, discards }));
            }
            Frame::Unread { client, bytes } => unread.entry(client).or_default().extend(bytes),
            Frame::Release {
                client,
                received,
                state,
            } if (self.log_start..=attachment.sent).contains(&received) => {
                self.write_offset = ClientState::decode(state)?.write_offset;
                let mut input = VecDeque::from(unread.remove(&client).unwrap_or_default());
                self.drop_log(received);
                input.append(&mut self.log);
                (self.state, self.log, self.log_start) = (state.into(), input, 0);
                self.attachment = None;
                return Ok(Some(Event::Released { client }));
            }
            _ => return Err(Error::Unexpected),
        }
        Ok(None)
    }

    /// Frees the input before `offset`.
    fn drop_log(&mut self, offset: u64) {
        self.log
            .drain(..offset.saturating_sub(self.log_start) as usize);
        self.log_start = self.log_start.max(offset);
        if self.log.is_empty() {
            self.log = VecDeque::new();
        }
    }

    /// Returns the client to its last checkpoint, if that is possible.
    fn rewind(&mut self, is_repeatable: impl Fn(&[u8]) -> bool) -> bool {
        let Some(attachment) = self.attachment.take() else {
            return true;
        };
        let sent = (attachment.sent - core::mem::take(&mut self.log_start)) as usize;
        let Ok(mut state) = ClientState::decode(&self.state) else {
            return false;
        };
        state.write_offset = self.write_offset;
        self.state = state.encode().into();
        // The host may have served the blocked command, or have sent a message.
        !attachment.has_left_checkpoint
            && state.blocked.is_none()
            && !state.is_listening()
            && self.ending.is_none()
            && is_repeatable(&self.log.make_contiguous()[..sent])
    }
}
