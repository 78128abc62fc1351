//! Two servers for `MIGRATE` tests, with connections on which the test controls delivery.

use shoal_core::{ClientId, DataEvent, DataLinkId, LinkInput};

use super::Rig;

/// The source and the target server of a `MIGRATE`. Data moves between them only when the test
/// delivers it, usually with [`Pair::pump`].
pub struct Pair {
    pub source: Rig,
    pub target: Rig,
    pub client: ClientId,
    /// The target's client ID for each open link of the source.
    sessions: Vec<(DataLinkId, ClientId)>,
}

impl Pair {
    pub fn new(source: Rig, target: Rig) -> Self {
        let (source, [client]) = source.with_clients();
        Self {
            source,
            target,
            client,
            sessions: Vec::new(),
        }
    }

    pub fn standalone(source: &str, target: &str) -> Self {
        Self::new(Rig::standalone(source), Rig::standalone(target))
    }

    pub fn ask(&mut self, command: &str) -> String {
        self.source.ask(self.client, command)
    }

    pub fn ask_target(&mut self, command: &str) -> String {
        let client = self.target.client();
        let answer = self.target.ask(client, command);
        self.target.disconnect(client);
        answer
    }

    /// Removes and returns the source's pending events for its connections to the target, in order.
    pub fn link_events(&mut self) -> Vec<DataEvent> {
        let is_link = |event: &DataEvent| {
            matches!(
                event,
                DataEvent::LinkConnect { .. }
                    | DataEvent::LinkWrite { .. }
                    | DataEvent::LinkClose { .. }
            )
        };
        let events = core::mem::take(&mut self.source.events);
        let (links, others) = events.into_iter().partition(is_link);
        self.source.events = others;
        links
    }

    /// Returns the ID of the connection that the source is opening to the target, and discards the
    /// source's pending connection events.
    pub fn connecting_link(&mut self) -> DataLinkId {
        let connecting = |event: &DataEvent| match event {
            DataEvent::LinkConnect { link, .. } => Some(*link),
            _ => None,
        };
        let events = self.link_events();
        events
            .iter()
            .find_map(connecting)
            .expect("a pending connection request")
    }

    /// Reports to the source that its pending connection is open, without involving the target.
    pub fn connect_link(&mut self) -> DataLinkId {
        let link = self.connecting_link();
        self.link_input(link, LinkInput::Connected);
        link
    }

    pub fn link_input(&mut self, link: DataLinkId, input: LinkInput<'_>) {
        self.source.plane.handle_link(self.source.now, link, input);
        self.source.drain();
    }

    /// Delivers data in both directions until none is pending.
    pub fn pump(&mut self) {
        loop {
            let events = self.link_events();
            if events.is_empty() {
                return;
            }
            for event in events {
                self.handle_event(event);
            }
        }
    }

    fn handle_event(&mut self, event: DataEvent) {
        match event {
            DataEvent::LinkConnect { link, .. } => {
                let end = self.target.client();
                self.sessions.push((link, end));
                self.link_input(link, LinkInput::Connected);
            }
            DataEvent::LinkWrite { link, bytes } => {
                self.link_input(link, LinkInput::Written(bytes.len()));
                let end = self.end(link);
                let answer = self.target.send(end, &bytes);
                if !answer.is_empty() {
                    self.link_input(link, LinkInput::Bytes(answer.as_bytes()));
                }
            }
            DataEvent::LinkClose { link } => {
                let end = self.end(link);
                self.target.disconnect(end);
                self.sessions.retain(|(other, _)| *other != link);
            }
            _ => unreachable!("only events of connections are kept"),
        }
    }

    fn end(&self, link: DataLinkId) -> ClientId {
        let found = self.sessions.iter().find(|(other, _)| *other == link);
        found.expect("an open connection").1
    }

    /// Runs a command on the source to completion and returns the reply.
    pub fn migrate(&mut self, command: &str) -> String {
        let early = self.ask(command);
        self.pump();
        early + &self.source.read(self.client)
    }
}
