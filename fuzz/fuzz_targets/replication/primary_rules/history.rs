//! The stream has exactly the commands that the node's role allows, and the replication IDs change
//! as documented.

use shoal_replication::{CloseReason, History};
use shoal_slots::{Epoch, ReplId, ReplOffset, ShardId};

use super::basics::{at, replid, words};
use super::draw::Draw;
use super::model::Model;
use super::multibulk::multibulk;

pub struct Stream {
    pub replid: ReplId,
    /// The previous ID, and its last offset.
    pub previous: Option<History>,
    pub offset: u64,
    /// The latest bytes, which end at `offset`.
    pub backlog: Option<Vec<u8>>,
    pub db: Option<u32>,
    pub is_following: bool,
    pub is_paused: bool,
    pub keeps_backlog: bool,
}

impl Stream {
    pub fn new(replid: ReplId) -> Self {
        Self {
            replid,
            previous: None,
            offset: 0,
            backlog: None,
            db: None,
            is_following: false,
            is_paused: false,
            keeps_backlog: false,
        }
    }

    pub fn history(&self) -> History {
        let (replid, offset) = (self.replid, ReplOffset(self.offset));
        History { replid, offset }
    }

    /// Returns the stream after `offset`, if the backlog has it.
    pub fn after(&self, offset: u64) -> Option<&[u8]> {
        let (backlog, len) = (self.backlog.as_ref()?, self.offset.checked_sub(offset)?);
        backlog.get(backlog.len().checked_sub(len as usize)?..)
    }

    /// Appends a command if `is_allowed` and there is a backlog. Returns whether it has done so.
    pub fn append(&mut self, is_allowed: bool, text: &str) -> bool {
        let Some(backlog) = self.backlog.as_mut().filter(|_| is_allowed) else {
            return false;
        };
        let command = multibulk(&words(text));
        self.offset += command.len() as u64;
        backlog.extend(command);
        true
    }

    pub fn may_insert(&self) -> bool {
        !self.is_following && !self.is_paused
    }
}

impl Model {
    pub fn write(&mut self, draw: &mut Draw) {
        let has_replicas = self.has_replicas();
        let (primary, stream, number) = (&mut self.primary, &mut self.stream, draw.short());
        let (leads, may_insert, text) = (
            !stream.is_following,
            stream.may_insert(),
            format!("DEL {number}"),
        );
        let (command, offset) = (multibulk(&words(&text)), ReplOffset(number.into()));
        match draw.below(11) {
            0 => {
                primary.feed_without_select(&command);
                stream.append(leads, &text);
            }
            1 | 2 => {
                primary.feed_stream(&command);
                stream.append(!leads, &text);
            }
            3 => {
                let is_appended = stream.append(may_insert && has_replicas, "REPLCONF GETACK *");
                assert_eq!(primary.request_acks(), is_appended);
            }
            4 => {
                let is_appended = stream.append(may_insert, &format!("REPLCONF COMMIT {number}"));
                assert_eq!(primary.append_commit(offset), is_appended);
            }
            5 => {
                let is_appended =
                    stream.append(may_insert, &format!("REPLCONF COMMIT {number} LEASE 0"));
                assert_eq!(primary.append_release(offset), is_appended);
            }
            6 => {
                let shard = ShardId::parse(draw.id().as_bytes()).unwrap();
                let is_appended = stream.append(
                    may_insert,
                    &format!("REPLCONF PRIMARY-EPOCH {shard} {number}"),
                );
                assert_eq!(
                    primary.append_epoch(shard, Epoch(number.into())),
                    is_appended
                );
            }
            7 => {
                primary.begin_stream();
                if leads && stream.offset == 0 && !stream.append(true, "ping") {
                    stream.offset = 1;
                }
            }
            _ => {
                let db = draw.pick(&[0, 0, 12]);
                primary.feed(db, &command);
                if stream.append(leads && stream.db != Some(db), &format!("SELECT {db}")) {
                    stream.db = Some(db);
                }
                stream.append(leads, &text);
            }
        }
    }

    pub fn change_flag(&mut self, draw: &mut Draw) {
        let (is_on, stream) = (draw.one_in(3), &mut self.stream);
        if draw.flag() {
            stream.is_paused = is_on;
            return self.primary.set_paused(is_on);
        }
        stream.keeps_backlog = is_on;
        self.primary.keep_backlog(is_on);
        if is_on {
            self.ensure_history();
        }
    }

    pub fn change_history(&mut self, draw: &mut Draw) {
        let (now, replid, offset) = (at(self.now), replid(draw), ReplOffset(draw.number(1 << 40)));
        let other = History { replid, offset };
        match draw.below(10) {
            0 | 1 => {
                self.primary.become_replica();
                (self.stream.is_following, self.stream.db) = (true, None);
                self.stream.backlog.get_or_insert_default();
            }
            2 | 3 => {
                self.primary.become_primary(now);
                self.promote();
            }
            4 => {
                let replid = draw.pick(&[replid, self.stream.replid]);
                self.primary.switch_replid(replid);
                if replid != self.stream.replid {
                    self.rename(replid);
                }
            }
            5 if self.stream.is_following => {
                self.primary.abandon_history();
                self.stream.backlog = None;
                self.close(self.keys(|_| true), CloseReason::HistoryChanged);
            }
            6 => {
                self.primary.adopt(other);
                self.adopt(other);
            }
            7 => {
                self.primary.adopt_without_replid();
                let (replid, offset) = (self.fresh_replid(), ReplOffset(0));
                self.adopt(History { replid, offset });
            }
            8 => {
                self.stream.is_following = draw.flag();
                self.primary.restore(now, other, self.stream.is_following);
                self.adopt(other);
                if !self.stream.is_following {
                    self.promote();
                }
            }
            _ => {
                self.primary.start_history();
                self.start_history();
            }
        }
    }

    /// Returns the random ID that the primary has just generated.
    pub fn fresh_replid(&self) -> ReplId {
        assert_ne!(self.primary.replid(), self.stream.replid);
        self.primary.replid()
    }

    pub fn ensure_history(&mut self) {
        if !self.stream.is_following && self.stream.backlog.is_none() {
            self.start_history();
        }
    }

    fn start_history(&mut self) {
        (self.stream.replid, self.stream.previous) = (self.fresh_replid(), None);
        self.stream.db = None;
        self.stream.backlog.get_or_insert_default();
    }

    fn promote(&mut self) {
        self.rename(self.fresh_replid());
        self.stream.is_following = false;
        self.restart_idle_time();
    }

    fn rename(&mut self, replid: ReplId) {
        self.stream.previous = Some(self.stream.history());
        (self.stream.replid, self.stream.db) = (replid, None);
        self.close(self.keys(|_| true), CloseReason::HistoryChanged);
    }

    fn adopt(&mut self, history: History) {
        self.rename(history.replid);
        (self.stream.offset, self.stream.previous) = (history.offset.0, None);
        self.stream.backlog = Some(Vec::new());
    }
}
