//! Two servers, and the connections that the first opens to the second. Nothing moves on them unless the test says so.

use shoal_core::{ClientId, DataEvent, DataLinkId, LinkInput};

use super::Rig;

/// The pair. What the source writes is carried by [`Pair::carry`], or by the test itself.
pub struct Pair {
    pub source: Rig,
    pub target: Rig,
    /// A client of the source.
    pub client: ClientId,
    /// The other ends of the connections.
    ends: Vec<(DataLinkId, ClientId)>,
}

impl Pair {
    pub fn new(source: Rig, target: Rig) -> Self {
        let (source, [client]) = source.with_clients();
        Self {
            source,
            target,
            client,
            ends: Vec::new(),
        }
    }

    /// Two servers with these lines of redis.conf.
    pub fn standalone(source: &str, target: &str) -> Self {
        Self::new(Rig::standalone(source), Rig::standalone(target))
    }

    pub fn ask(&mut self, command: &str) -> String {
        self.source.ask(self.client, command)
    }

    /// A command at the other server.
    pub fn ask_target(&mut self, command: &str) -> String {
        let client = self.target.client();
        let answer = self.target.ask(client, command);
        self.target.disconnect(client);
        answer
    }

    /// What the source's plane wants of its connections, in order.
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

    /// The connection that the source asks for.
    pub fn dialled(&mut self) -> DataLinkId {
        let dialled = |event: &DataEvent| match event {
            DataEvent::LinkConnect { link, .. } => Some(*link),
            _ => None,
        };
        let events = self.link_events();
        events
            .iter()
            .find_map(dialled)
            .expect("a connection is asked for")
    }

    pub fn tell(&mut self, link: DataLinkId, input: LinkInput<'_>) {
        self.source.plane.handle_link(self.source.now, link, input);
        self.source.drain();
    }

    /// Carries everything both ways until nothing moves.
    pub fn carry(&mut self) {
        loop {
            let events = self.link_events();
            if events.is_empty() {
                return;
            }
            for event in events {
                self.act(event);
            }
        }
    }

    fn act(&mut self, event: DataEvent) {
        match event {
            DataEvent::LinkConnect { link, .. } => {
                let end = self.target.client();
                self.ends.push((link, end));
                self.tell(link, LinkInput::Connected);
            }
            DataEvent::LinkWrite { link, bytes } => {
                self.tell(link, LinkInput::Written(bytes.len()));
                let end = self.end(link);
                let answer = self.target.send(end, &bytes);
                if !answer.is_empty() {
                    self.tell(link, LinkInput::Bytes(answer.as_bytes()));
                }
            }
            DataEvent::LinkClose { link } => {
                let end = self.end(link);
                self.target.disconnect(end);
                self.ends.retain(|(other, _)| *other != link);
            }
            _ => unreachable!("only events of connections are kept"),
        }
    }

    fn end(&self, link: DataLinkId) -> ClientId {
        let found = self.ends.iter().find(|(other, _)| *other == link);
        found.expect("an open connection").1
    }

    /// The command, carried out to its end.
    pub fn migrate(&mut self, command: &str) -> String {
        let early = self.ask(command);
        self.carry();
        early + &self.source.read(self.client)
    }
}
