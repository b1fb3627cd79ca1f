//! What a broken call tells of itself: whether its request was ever begun.
//!
//! Owns the few signs by which that is certain, of which each is the word of this process's own connection, or that of a
//! member which has proven who it is. Whatever else breaks may have been done. There are four:
//!
//! - there was no connection;
//! - the connection ended before the request was put on it;
//! - the member refused the stream (RFC 9113, section 8.7: nothing of it was processed);
//! - the member ended the connection at its door, and says so ([`NOT_BEGUN`]).

use std::error::Error;

use tonic::{ConnectError, Status};

/// What a member begins its goodbye with when it has looked at no request of a connection.
pub const NOT_BEGUN: &str = "not begun: ";

/// Why a request was never begun; nothing where it may have been.
pub(super) fn never_begun(status: &Status) -> Option<String> {
    let mut cause = status.source();
    while let Some(error) = cause {
        if let Some(why) = sign(error) {
            return Some(why);
        }
        cause = error.source();
    }
    None
}

fn sign(error: &(dyn Error + 'static)) -> Option<String> {
    if let Some(ConnectError(why)) = error.downcast_ref() {
        return Some(innermost(why.as_ref()));
    }
    if let Some(http) = error.downcast_ref::<hyper::Error>() {
        return http.is_canceled().then(|| "the connection closed before the request was sent".to_owned());
    }
    let http2 = error.downcast_ref::<h2::Error>().filter(|error| error.is_remote())?;
    if http2.is_reset() && http2.reason() == Some(h2::Reason::REFUSED_STREAM) {
        return Some("the member rejected the request without processing it".to_owned());
    }
    let is_goodbye = http2.is_go_away() && http2.reason() == Some(h2::Reason::ENHANCE_YOUR_CALM);
    if is_goodbye { said_at_the_door(&http2.to_string()) } else { None }
}

/// What a member said at its door, out of the words of the library, which puts them last and in quotes.
fn said_at_the_door(text: &str) -> Option<String> {
    let (_, said) = text.split_once(NOT_BEGUN)?;
    Some(said.trim_end_matches(['"', ')']).to_owned())
}

/// The error at the bottom: what happened, where those above it say to what.
pub(super) fn innermost(error: &(dyn Error + 'static)) -> String {
    let mut last = error;
    while let Some(source) = last.source() {
        last = source;
    }
    last.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_words_of_a_member_are_found_in_those_of_the_library() {
        let text = r#"connection error received: detected excessive load (b"not begun: 16 are open: ask again")"#;
        assert_eq!(said_at_the_door(text).as_deref(), Some("16 are open: ask again"));
        assert_eq!(
            said_at_the_door(r#"connection error received: detected excessive load (b"too_many_resets")"#),
            None
        );
    }

    #[test]
    fn what_a_member_answers_is_no_sign_and_neither_is_a_connection_that_broke() {
        for status in [Status::cancelled("given up"), Status::resource_exhausted("full"), Status::unavailable("gone")] {
            assert_eq!(never_begun(&status), None);
        }
        let broken = Status::from_error(std::io::Error::from(std::io::ErrorKind::ConnectionReset).into());
        assert_eq!(never_begun(&broken), None);
        let of_this_end = Status::from_error(Box::new(h2::Error::from(h2::Reason::ENHANCE_YOUR_CALM)));
        assert_eq!(never_begun(&of_this_end), None);
    }

    #[test]
    fn a_connection_that_never_stood_carried_nothing() {
        let refused = std::io::Error::from(std::io::ErrorKind::ConnectionRefused);
        let status = Status::from_error(Box::new(ConnectError(refused.into())));
        assert_eq!(never_begun(&status).as_deref(), Some("connection refused"));
    }
}
