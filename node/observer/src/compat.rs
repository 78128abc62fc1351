//! Deprecated items, kept so that existing programs compile.

use shoal_slots::Now;

use crate::{Message, Observer, Request, Response};

#[doc(hidden)]
#[deprecated = "renamed to `Response`"]
pub use crate::Response as Answer;

#[doc(hidden)]
#[deprecated = "renamed to `Request`"]
pub type Question = Request;

#[doc(hidden)]
#[deprecated = "renamed to `COMMANDS`"]
pub const QUESTIONS: [&[&str]; 10] = crate::metrics::COMMANDS;

impl Observer {
    #[doc(hidden)]
    #[deprecated = "renamed to `poll_request`"]
    #[must_use]
    pub fn poll_question(&mut self, now: Now) -> Option<Request> {
        self.poll_request(now)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `handle_response`"]
    pub fn handle_answer(&mut self, now: Now, request: &Request, response: Response) {
        self.handle_response(now, request, response);
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `boost_polling`"]
    pub fn look_closely(&mut self, now: Now) {
        self.boost_polling(now);
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `current_state`"]
    #[must_use]
    pub fn picture(&self, now: Now) -> Vec<Message> {
        self.current_state(now)
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `is_discovery_complete`"]
    #[must_use]
    pub fn knows_all(&self) -> bool {
        self.is_discovery_complete()
    }

    #[doc(hidden)]
    #[deprecated = "renamed to `discovery_error`"]
    #[must_use]
    pub fn refusal(&self) -> Option<&str> {
        self.discovery_error()
    }
}
