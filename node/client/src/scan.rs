//! Iteration over the keys of all primaries.

use std::fmt;

use shoal_client::{Address, Bytes, Cause, Destination, Frame, Request, Slot, SlotMap};

use crate::effect::Effect;
use crate::reservation::Reservation;
use crate::route::Route;
use crate::{Applied, Client, Command, Error, ErrorKind, FromReply};

/// An iterator over keys, from [`Client::scan`].
///
/// As with `SCAN`, a key that exists during the whole scan is returned at least once, unless its slot
/// is in a key-by-key migration. In a cluster, the scan uses `CLUSTERSCAN`, and continues through
/// failovers and migrations.
///
/// The scan uses `SCAN` on one primary after another if the server is standalone, a slot has no owner,
/// or a node refuses `CLUSTERSCAN`, as Redis does. It then ends with an error if a slot has changed its
/// owner, but cannot notice a slot that has moved and returned. A cursor of `SCAN` is valid for only
/// one server process, so such a scan keeps one of the
/// [`max_connections`](crate::Config::max_connections) to its node.
#[must_use = "a scan does nothing until `next` is called"]
pub struct Scan {
    client: Client,
    options: Command,
    /// The cursor of CLUSTERSCAN, while that command is in use.
    cluster_cursor: Option<Bytes>,
    /// The slot map at the start of the use of SCAN.
    map: Option<SlotMap>,
    /// The primaries that remain. The last one is being scanned.
    nodes: Vec<Address>,
    /// The cursor for that node, and the connection on which it is valid.
    cursor: Option<(Bytes, Reservation)>,
    page: std::vec::IntoIter<Frame>,
    /// Whether all keys are known to have been read.
    is_verified: bool,
}

impl Scan {
    pub(crate) fn new(client: Client, options: Command) -> Self {
        let is_covered = || client.slot_map().covered() == Slot::all().count();
        let is_cluster_wide = !client.handle.config().standalone && is_covered();
        Self {
            cluster_cursor: is_cluster_wide.then(|| "0".into()),
            client,
            options,
            map: None,
            nodes: Vec::new(),
            cursor: None,
            page: Vec::new().into_iter(),
            is_verified: false,
        }
    }

    /// Returns the next key, or `None` at the end. Canceling the call loses nothing.
    ///
    /// # Errors
    /// Fails if a node does not return its keys. The call may then be repeated, and may start again
    /// with that node's first key. Fails with [`ErrorKind::Unavailable`], at the latest at the end,
    /// if keys may have been missed. Start a new scan then.
    pub async fn next<T: FromReply>(&mut self) -> Result<Option<T>, Error> {
        loop {
            if let Some(key) = self.page.next() {
                return Effect::Read.convert(Ok(key)).map(Some);
            }
            if self.is_verified {
                return Ok(None);
            } else if let Some(cursor) = self.cluster_cursor.clone() {
                self.read_cluster_page(cursor).await?;
            } else if self.map.is_none() {
                let map = self.current_map().await?;
                self.nodes = map.primaries().cloned().collect();
                self.map = Some(map);
            } else if let Some(node) = self.nodes.last() {
                self.read_page(node.clone()).await?;
            } else {
                self.check_owners(&self.current_map().await?)?;
                self.is_verified = true;
            }
        }
    }

    async fn read_cluster_page(&mut self, cursor: Bytes) -> Result<(), Error> {
        let command = Command::new(("CLUSTERSCAN", &cursor, &self.options));
        // A cursor contains a hash tag for its slot.
        let args = Vec::from_iter(command.args().iter());
        let request = Request::new(Destination::key(&cursor), &args).read_only();
        let handle = &self.client.handle;
        let answer = handle
            .call(request.in_sequence(handle.new_sequence()))
            .await;
        match Effect::Read.convert::<(Bytes, Vec<Frame>)>(answer.0) {
            Ok((next, keys)) => {
                self.is_verified = next == "0";
                (self.cluster_cursor, self.page) = (Some(next), keys.into_iter());
            }
            // If the options are at fault, SCAN reports that too.
            Err(error) if error.kind() == ErrorKind::Reply => self.cluster_cursor = None,
            Err(error) => return Err(error),
        }
        Ok(())
    }

    async fn read_page(&mut self, node: Address) -> Result<(), Error> {
        let handle = &self.client.handle;
        let cursor = self.cursor.as_ref().map_or(&b"0"[..], |it| &it.0);
        let command = Command::new(("SCAN", cursor, &self.options));
        let route = Route::of(handle.catalog(), &command)?;
        let request = match &self.cursor {
            Some((_, held)) => route.request_to(Destination::connection(held.connection)),
            None => route.request_to(Destination::node(node)).reserving(),
        };
        let (answer, reserved) = handle.call(request).await;
        let reserved = reserved.map(|connection| Reservation {
            handle: handle.clone(),
            connection,
        });
        if matches!(&answer, Err(failure) if *failure.cause() != Cause::Canceled) {
            self.cursor = None;
            // A node that has been replaced may never answer again.
            self.check_owners(&self.client.slot_map())?;
        }
        let (next, keys): (Bytes, Vec<Frame>) = Effect::Read.convert(answer)?;
        let held = self.cursor.take().map(|(_, held)| held).or(reserved);
        if next == "0" {
            self.nodes.pop();
        } else {
            self.cursor = held.map(|held| (next, held));
        }
        self.page = keys.into_iter();
        Ok(())
    }

    /// Fails if a slot has another owner in `end` than at the start.
    fn check_owners(&self, end: &SlotMap) -> Result<(), Error> {
        let is_unchanged =
            |start: &SlotMap| Slot::all().all(|it| start.primary(it) == end.primary(it));
        let is_valid = self.map.as_ref().is_some_and(is_unchanged);
        let message = "a slot has changed its owner during the scan, so keys may be missing";
        let error = || Error::new(ErrorKind::Unavailable, Applied::No, message);
        is_valid.then_some(()).ok_or_else(error)
    }

    async fn current_map(&self) -> Result<SlotMap, Error> {
        if !self.client.handle.config().standalone {
            self.client.refresh().await?;
        }
        Ok(self.client.slot_map())
    }
}

impl fmt::Debug for Scan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scan").finish_non_exhaustive()
    }
}
