//! Asks the nodes of a cluster what an observer wants to know of them, each over a connection of its own.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use shoal_observer::{Answer, CLIENT_NAME, Message, Nodes, Observer, Question};
use shoal_platform::clock::Clock;
use shoal_slots::Now;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use super::{Access, Address, Client, Login, encode};

/// After this time a node counts as silent.
const ANSWER_MAX: Duration = Duration::from_secs(2);

/// The time limit for the first queries of all nodes.
const DISCOVERY_MAX: Duration = Duration::from_secs(10);

/// A connection that is not used is closed.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// The arguments of the commands that watch a cluster.
#[derive(Clone, Debug, Args)]
pub(crate) struct Seeds {
    /// Some nodes of the cluster; they name the others.
    #[arg(value_name = "HOST:PORT", default_value = "127.0.0.1:6379")]
    pub(crate) nodes: Vec<Address>,
    #[command(flatten)]
    login: Login,
}

impl Seeds {
    /// Returns a watcher that has queried every node of the cluster once.
    pub(crate) async fn discover(&self) -> Result<Watcher, String> {
        Watcher::discover(self.login.prepare()?, &self.nodes, DISCOVERY_MAX).await
    }
}

/// What a connection has to say.
enum News {
    /// With the time when it came. It may have to wait until it is read.
    Answer(Now, Question, Answer),
    Closed(String),
}

/// A cluster that is watched as long as a caller calls [`Self::next`].
pub(crate) struct Watcher {
    pub(crate) access: Access,
    clock: Clock,
    observer: Observer,
    /// One for each address; they end when this is dropped.
    connections: BTreeMap<String, UnboundedSender<Question>>,
    news: UnboundedReceiver<News>,
    /// For new connections.
    reporter: UnboundedSender<News>,
}

impl Watcher {
    pub(crate) fn new(access: Access, nodes: &[Address]) -> Self {
        let clock = Clock::start();
        let seeds = nodes.iter().map(ToString::to_string).collect();
        let (reporter, news) = unbounded_channel();
        Self {
            access,
            clock,
            observer: Observer::new(seeds, clock.now()),
            connections: BTreeMap::new(),
            news,
            reporter,
        }
    }

    pub(crate) const fn observer(&self) -> &Observer {
        &self.observer
    }

    /// All nodes as they were when they answered last.
    pub(crate) fn nodes(&self) -> Nodes {
        let picture = self.observer.picture(self.clock.now()).into_iter();
        let mut nodes = picture.filter_map(|message| match message {
            Message::Nodes(nodes) => Some(nodes),
            _ => None,
        });
        nodes.next().unwrap_or_default()
    }

    /// An operator is doing something to the cluster.
    pub(crate) fn look_closely(&mut self) {
        self.observer.look_closely(self.clock.now());
    }

    pub(crate) fn now(&self) -> Now {
        self.clock.now()
    }

    /// Goes on until there is something new. Nothing is lost if the future is dropped.
    pub(crate) async fn next(&mut self) -> Message {
        loop {
            self.send_questions();
            if let Some(message) = self.observer.poll_message(self.now()) {
                return message;
            }
            self.wait().await;
        }
    }

    /// Creates a watcher, and runs it until every node has been queried or `limit` has passed.
    ///
    /// # Errors
    /// Fails if none of `nodes` returns a view of its cluster.
    pub(crate) async fn discover(
        access: Access,
        nodes: &[Address],
        limit: Duration,
    ) -> Result<Self, String> {
        let (mut watcher, deadline) = (Self::new(access, nodes), Instant::now() + limit);
        while !watcher.observer.knows_all() {
            if let Some(why) = watcher.observer.refusal() {
                return Err(explain(why));
            }
            watcher.send_questions();
            if timeout_at(deadline, watcher.wait()).await.is_err() {
                break;
            }
        }
        Ok(watcher)
    }

    fn send_questions(&mut self) {
        let now = self.now();
        while let Some(question) = self.observer.poll_question(now) {
            self.ask(question);
        }
    }

    /// Takes one piece of news, or lets the time pass.
    async fn wait(&mut self) {
        let deadline = self.clock.deadline(Some(self.observer.poll_timeout()));
        let news = tokio::select! {
            Some(news) = self.news.recv() => news,
            () = sleep_until(deadline) => return,
        };
        match news {
            News::Answer(now, question, answer) => {
                self.observer.handle_answer(now, &question, answer);
            }
            News::Closed(address) => self.observer.handle_closed(self.clock.now(), &address),
        }
    }

    fn ask(&mut self, question: Question) {
        let address = question.address.clone();
        let known = self.connections.get(&address);
        let question = match known {
            None => question,
            // The task lives as long as its sender.
            Some(connection) => match connection.send(question) {
                Ok(()) => return,
                Err(refused) => refused.0,
            },
        };
        let (sender, questions) = unbounded_channel();
        let _ = sender.send(question);
        self.connections.insert(address, sender);
        let (access, reporter) = (self.access.clone(), self.reporter.clone());
        tokio::spawn(serve(access, self.clock, questions, reporter));
    }
}

/// What an operator can do about it, where that is known.
fn explain(why: &str) -> String {
    for (words, advice) in [
        (
            "NOAUTH",
            "put the password into the environment as REDISCLI_AUTH",
        ),
        (
            "cluster support disabled",
            "start it with 'cluster-enabled yes'",
        ),
    ] {
        if why.contains(words) {
            return format!("{why}: {advice}");
        }
    }
    why.to_owned()
}

/// Carries questions to one node until there are no more.
async fn serve(
    access: Access,
    clock: Clock,
    mut questions: UnboundedReceiver<Question>,
    reporter: UnboundedSender<News>,
) {
    let mut client: Option<Client> = None;
    let mut address = String::new();
    loop {
        let question = tokio::select! {
            question = questions.recv() => question,
            () = ended(&mut client) => {
                client = None;
                let _ = reporter.send(News::Closed(address.clone()));
                continue;
            }
            () = sleep(IDLE_MAX), if client.is_some() => {
                client = None;
                continue;
            }
        };
        let Some(question) = question else { break };
        address.clone_from(&question.address);
        let answer = match timeout(ANSWER_MAX, exchange(&access, &mut client, &question)).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(why)) => Answer::Silence(why),
            Err(_) => Answer::Silence("it does not answer".into()),
        };
        if let Answer::Silence(_) = answer {
            client = None;
        }
        let _ = reporter.send(News::Answer(clock.now(), question, answer));
    }
}

async fn ended(client: &mut Option<Client>) {
    match client {
        Some(client) => client.ended().await,
        None => std::future::pending().await,
    }
}

async fn exchange(
    access: &Access,
    client: &mut Option<Client>,
    question: &Question,
) -> Result<Answer, String> {
    let client = match client {
        Some(client) => client,
        None => {
            let address: Address = question.address.parse()?;
            let connected = Client::connect(access, &address).await;
            let client = client.insert(connected.map_err(|failure| failure.to_string())?);
            // Who may not say its name is called nothing.
            let _ = client.ask(&["CLIENT", "SETNAME", CLIENT_NAME]).await;
            client
        }
    };
    let request: Vec<u8> = question.commands().flat_map(|it| encode(&it)).collect();
    let began = Instant::now();
    let replies = client.exchange(&request, question.commands().len()).await;
    Ok(Answer::Replies {
        frames: replies.map_err(|failure| failure.to_string())?,
        took: began.elapsed(),
    })
}
