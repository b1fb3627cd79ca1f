//! Which HTTP responses are retried, and after what pause.

use std::time::Duration;

use reqwest::header::{DATE, HeaderMap, RETRY_AFTER};
use reqwest::{RequestBuilder, Response};

/// The number of retries of a request that a person or another message is waiting for.
pub const BRIEF_RETRIES: u32 = 2;
/// The longest pause before such a retry.
const BRIEF_PAUSE_MAX: Duration = Duration::from_secs(2);

const FIRST_PAUSE: Duration = Duration::from_millis(250);

/// Whether a status means that the server is overloaded or briefly out of service.
pub const fn is_transient(status: u16) -> bool {
    matches!(status, 429 | 502..=504)
}

/// The pause after an attempt, counted from 0: what the server requested, or else one that doubles up to a minute.
pub fn delay(attempt: u32, retry_after: Option<Duration>) -> Duration {
    retry_after.unwrap_or_else(|| FIRST_PAUSE.saturating_mul(1 << attempt.min(8)))
}

/// The header `Retry-After`, which holds seconds or a time on the server's clock.
pub fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?;
    let until = || Some(Duration::try_from(time(text)?.duration_since(date(headers)?)).unwrap_or_default());
    text.trim().parse().ok().map(Duration::from_secs).or_else(until)
}

/// The header `Date`.
pub(crate) fn date(headers: &HeaderMap) -> Option<jiff::Timestamp> {
    time(headers.get(DATE)?.to_str().ok()?)
}

fn time(text: &str) -> Option<jiff::Timestamp> {
    Some(jiff::fmt::rfc2822::parse(text).ok()?.timestamp())
}

/// Sends a request with brief retries. `timeout` applies to each attempt, unless the request has its own.
pub async fn send(request: RequestBuilder, timeout: Duration) -> reqwest::Result<Response> {
    let (client, request) = request.build_split();
    let mut request = request?;
    request.timeout_mut().get_or_insert(timeout);
    for attempt in 0..BRIEF_RETRIES {
        let Some(copy) = request.try_clone() else { break };
        let response = client.execute(copy).await?;
        let (status, pause) = (response.status().as_u16(), delay(attempt, retry_after(response.headers())));
        // After a gateway error, the server behind it may have processed the request.
        let is_safe = request.method().is_idempotent() || !matches!(status, 502 | 504);
        if !is_transient(status) || !is_safe || pause > BRIEF_PAUSE_MAX {
            return Ok(response);
        }
        let _ = tokio::time::timeout(pause, std::future::pending::<()>()).await;
    }
    client.execute(request).await
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::TcpListener;

    use reqwest::{Method, Url};

    use super::*;
    use crate::connection::ConnectionSettings;

    /// The final status from a server that gives these answers in turn.
    fn final_status(method: Method, statuses: &'static [u16], retry_after_s: u32) -> u16 {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = Url::parse(&format!("http://{}", listener.local_addr().unwrap())).unwrap();
        std::thread::spawn(move || {
            for (status, mut stream) in statuses.iter().zip(listener.incoming().flatten()) {
                BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty).unwrap();
                let headers = format!("retry-after: {retry_after_s}\r\ncontent-length: 0\r\nconnection: close");
                write!(stream, "HTTP/1.1 {status} X\r\n{headers}\r\n\r\n").unwrap();
            }
        });
        let request = ConnectionSettings::default().client(&url).unwrap().request(method, url);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(send(request, Duration::from_secs(30))).unwrap().status().as_u16()
    }

    #[test]
    fn retries_are_bounded_and_never_repeat_a_post_that_may_have_been_processed() {
        assert_eq!(final_status(Method::POST, &[429, 503, 200], 0), 200);
        assert_eq!(final_status(Method::GET, &[504, 200], 0), 200);
        assert_eq!(final_status(Method::POST, &[504, 200], 0), 504);
        assert_eq!(final_status(Method::GET, &[503, 503, 503, 200], 0), 503);
        assert_eq!(final_status(Method::GET, &[429, 200], 60), 429);
        assert_eq!(final_status(Method::GET, &[404, 200], 0), 404);
    }
}
