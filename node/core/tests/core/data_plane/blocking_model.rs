//! Compares blocking list commands with a simple model that serves clients in FIFO order.

use std::collections::{BTreeMap, VecDeque};

use proptest::prelude::*;

use crate::support::{Rig, bulk, encode};

const CLIENTS: usize = 6;
const KEYS: [&str; 3] = ["a", "b", "c"];

#[derive(Clone, Debug)]
enum Step {
    Pop {
        client: usize,
        keys: Vec<usize>,
    },
    Move {
        client: usize,
        from: usize,
        to: usize,
    },
    Push {
        key: usize,
        count: usize,
    },
    Delete {
        key: usize,
    },
    Reconnect {
        client: usize,
    },
}

fn step() -> impl Strategy<Value = Step> {
    let (client, key) = (0..CLIENTS, 0..KEYS.len());
    prop_oneof![
        4 => (client.clone(), prop::collection::vec(key.clone(), 1..4))
            .prop_map(|(client, keys)| Step::Pop { client, keys }),
        2 => (client.clone(), key.clone(), key.clone())
            .prop_map(|(client, from, to)| Step::Move { client, from, to }),
        4 => (key.clone(), 1..4usize).prop_map(|(key, count)| Step::Push { key, count }),
        1 => key.prop_map(|key| Step::Delete { key }),
        1 => client.prop_map(|client| Step::Reconnect { client }),
    ]
}

#[derive(Clone, Debug)]
enum Request {
    Pop(Vec<usize>),
    Move(usize, usize),
}

impl Request {
    fn sources(&self) -> Vec<usize> {
        match self {
            Self::Pop(keys) => keys.clone(),
            Self::Move(from, _) => vec![*from],
        }
    }
}

#[derive(Default)]
struct Model {
    lists: BTreeMap<usize, VecDeque<usize>>,
    /// Blocked clients, in order of arrival.
    waiting: Vec<(usize, Request)>,
    /// Unread replies, by client.
    replies: BTreeMap<usize, String>,
    next: usize,
}

impl Model {
    /// Tries to execute a request. Returns `None` if it blocks, and otherwise the key that it
    /// created, if any.
    fn attempt(&mut self, client: usize, request: &Request) -> Option<Option<usize>> {
        let holds = |key: &usize| self.lists.get(key).is_some_and(|list| !list.is_empty());
        let from = request.sources().into_iter().find(holds)?;
        let value = self.lists.get_mut(&from)?.pop_front()?;
        let (text, created) = match request {
            Request::Pop(_) => {
                let text = format!("*2\r\n$1\r\n{}\r\n{}", KEYS[from], bulk(value));
                (text, None)
            }
            Request::Move(_, to) => {
                let list = self.lists.entry(*to).or_default();
                list.push_back(value);
                (bulk(value), (list.len() == 1).then_some(*to))
            }
        };
        self.replies.entry(client).or_default().push_str(&text);
        Some(created)
    }

    /// Serves the clients blocked on a new key in FIFO order, then those on any keys they create.
    fn serve(&mut self, key: usize) {
        let mut ready = VecDeque::from([key]);
        while let Some(key) = ready.pop_front() {
            let queue: Vec<usize> = self
                .waiting
                .iter()
                .filter(|(_, request)| request.sources().contains(&key))
                .map(|(client, _)| *client)
                .collect();
            for client in queue {
                if self.lists.get(&key).is_none_or(VecDeque::is_empty) {
                    break;
                }
                let Some(at) = self.waiting.iter().position(|(id, _)| *id == client) else {
                    continue;
                };
                let (_, request) = self.waiting.remove(at);
                match self.attempt(client, &request) {
                    Some(created) => {
                        ready.extend(created.filter(|created| !ready.contains(created)))
                    }
                    None => self.waiting.push((client, request)),
                }
            }
        }
    }

    fn request(&mut self, client: usize, request: Request) {
        match self.attempt(client, &request) {
            Some(Some(created)) => self.serve(created),
            Some(None) => {}
            None => self.waiting.push((client, request)),
        }
    }

    fn push(&mut self, key: usize, count: usize) -> Vec<usize> {
        let values: Vec<usize> = (self.next..self.next + count).collect();
        self.next += count;
        let list = self.lists.entry(key).or_default();
        let created = list.is_empty();
        list.extend(&values);
        if created {
            self.serve(key);
        }
        values
    }

    fn is_waiting(&self, client: usize) -> bool {
        self.waiting.iter().any(|(id, _)| *id == client)
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn random_blpop_and_blmove_sequences_get_same_replies_as_a_simple_model(steps in prop::collection::vec(step(), 1..120)) {
        let mut rig = Rig::standalone("");
        let mut clients: Vec<_> = (0..CLIENTS).map(|_| rig.client()).collect();
        let other = rig.client();
        let mut model = Model::default();
        for step in steps {
            match step {
                Step::Pop { client, keys } if !model.is_waiting(client) => {
                    let names: Vec<&str> = keys.iter().map(|key| KEYS[*key]).collect();
                    let command = format!("BLPOP {} 0", names.join(" "));
                    rig.write(clients[client], &encode(&command));
                    model.request(client, Request::Pop(keys));
                }
                Step::Move { client, from, to } if !model.is_waiting(client) => {
                    let command = format!("BLMOVE {} {} LEFT RIGHT 0", KEYS[from], KEYS[to]);
                    rig.write(clients[client], &encode(&command));
                    model.request(client, Request::Move(from, to));
                }
                Step::Push { key, count } => {
                    let values: Vec<String> =
                        model.push(key, count).iter().map(usize::to_string).collect();
                    rig.ask(other, &format!("RPUSH {} {}", KEYS[key], values.join(" ")));
                }
                Step::Delete { key } => {
                    model.lists.remove(&key);
                    rig.ask(other, &format!("DEL {}", KEYS[key]));
                }
                Step::Reconnect { client } => {
                    model.waiting.retain(|(id, _)| *id != client);
                    rig.disconnect(clients[client]);
                    clients[client] = rig.client();
                }
                Step::Pop { .. } | Step::Move { .. } => {}
            }
            rig.drain();
            for (client, id) in clients.iter().enumerate() {
                let expected = model.replies.remove(&client).unwrap_or_default();
                prop_assert_eq!(rig.read(*id), expected, "client {}", client);
            }
        }
        for (key, name) in KEYS.iter().enumerate() {
            let len = model.lists.get(&key).map_or(0, VecDeque::len);
            prop_assert_eq!(rig.ask(other, &format!("LLEN {name}")), format!(":{len}\r\n"));
        }
        let info = rig.ask(other, "INFO clients");
        let blocked = format!("blocked_clients:{}\r\n", model.waiting.len());
        prop_assert!(info.contains(&blocked), "{}", info);
    }
}
