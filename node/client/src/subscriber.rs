//! The handle for Pub/Sub.

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_core::Stream;

use crate::effect::Effect;
use crate::engine::Handle;
use crate::{Error, Event, Topic};

/// A set of subscriptions, which are restored after a connection failure, a failover or a slot
/// migration. Its connections close when the subscriber and its [handles](Self::handle) are dropped.
///
/// As a [`Stream`], a subscriber returns the results of [`next`](Self::next), and ends only when the
/// client's runtime shuts down.
pub struct Subscriber {
    topics: SubscriberHandle,
}

/// A cloneable handle that changes the subscriptions of a [`Subscriber`], also while another task
/// waits for its messages.
#[derive(Clone)]
#[non_exhaustive]
pub struct SubscriberHandle {
    handle: Handle,
}

/// Withdraws a subscription that no node has confirmed, if `subscribe` fails or is canceled.
struct Unconfirmed<'a>(&'a Handle, &'a Topic);

impl Subscriber {
    pub(crate) const fn new(handle: Handle) -> Self {
        let topics = SubscriberHandle { handle };
        Self { topics }
    }

    /// Returns a handle with which other tasks can subscribe and unsubscribe.
    #[must_use]
    pub fn handle(&self) -> SubscriberHandle {
        self.topics.clone()
    }

    /// Subscribes to a topic, and waits until a node has confirmed the subscription.
    ///
    /// # Errors
    /// Fails if the node refuses the subscription or cannot be reached.
    pub async fn subscribe(&self, topic: Topic) -> Result<(), Error> {
        self.topics.subscribe(topic).await
    }

    /// Ends a subscription. Messages that have arrived already are still returned.
    pub fn unsubscribe(&self, topic: &Topic) {
        self.topics.unsubscribe(topic);
    }

    /// Waits for the next message or gap. Canceling the call loses nothing.
    ///
    /// # Errors
    /// Fails if a node has refused to restore a subscription, for example because the user has lost
    /// a permission or the password has changed. That subscription has then ended, and the others continue.
    pub async fn next(&mut self) -> Result<Event, Error> {
        let handle = &self.topics.handle;
        poll_fn(|cx| handle.subscriptions(|all, _, _| all.inbox.poll(cx))).await
    }
}

impl SubscriberHandle {
    /// Subscribes to a topic, like [`Subscriber::subscribe`].
    ///
    /// # Errors
    /// Fails if the node refuses the subscription or cannot be reached.
    pub async fn subscribe(&self, topic: Topic) -> Result<(), Error> {
        let handle = self.handle.with_deadline();
        handle.load_slot_map().await?;
        handle.subscriptions(|all, _, _| all.add(topic.clone()));
        let _unconfirmed = Unconfirmed(&handle, &topic);
        Effect::Read.convert(handle.call(topic.subscribe()).await.0)
    }

    /// Ends a subscription, like [`Subscriber::unsubscribe`].
    pub fn unsubscribe(&self, topic: &Topic) {
        self.handle
            .subscriptions(|all, machine, now| all.remove(now, topic, machine));
    }
}

impl Stream for Subscriber {
    type Item = Result<Event, Error>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.topics
            .handle
            .subscriptions(|all, _, _| match all.inbox.has_ended() {
                true => Poll::Ready(None),
                false => all.inbox.poll(cx).map(Some),
            })
    }
}

impl Drop for Unconfirmed<'_> {
    fn drop(&mut self) {
        self.0.subscriptions(|all, _, _| all.end_wait(self.1));
    }
}

impl fmt::Debug for Subscriber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscriber").finish_non_exhaustive()
    }
}

impl fmt::Debug for SubscriberHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SubscriberHandle").finish_non_exhaustive()
    }
}
