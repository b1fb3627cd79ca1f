//! The client against a server with scripted responses.

use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;
use std::sync::atomic::AtomicU32;

use super::*;
use crate::{Authenticator, Parameters};

/// A server that returns these statuses in turn, with the request's head as the body. 0 closes the connection.
fn server(statuses: &'static [u16]) -> HttpEndpoint {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("test+http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for (status, mut stream) in statuses.iter().zip(listener.incoming().flatten()) {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty());
            let head = lines.collect::<Vec<_>>().join("\n");
            if *status != 0 {
                write!(stream, "HTTP/1.1 {status} X\r\nretry-after: 0\r\nconnection: close\r\n\r\n{head}").unwrap();
            }
        }
    });
    HttpEndpoint::parse(&mut Parameters::parse(&url, "").unwrap()).unwrap()
}

#[test]
fn a_request_is_repeated_only_as_it_allows() {
    let status = |request: Request, statuses| {
        HttpClient::new(&server(statuses), Side::Source).unwrap().send(&request).ok().map(|it| it.status)
    };
    let post = || Request::new("POST", &[]);
    assert_eq!(status(post(), &[504, 0, 200]), Some(200));
    assert_eq!(status(post().not_idempotent(), &[429, 503, 504, 200]), Some(504));
    assert_eq!(status(post().not_idempotent(), &[503, 0, 200]), None);
    assert_eq!(status(post().no_retry_when_slow(), &[503, 0, 504, 200]), Some(504));
}

#[test]
fn an_expired_login_is_renewed_once_for_a_request() {
    struct Numbered(AtomicU32);
    impl Authenticator for Numbered {
        fn log_in(&self, _client: &HttpClient) -> Result<Credentials, SourceError> {
            Ok(Credentials::default().header("Token", &self.0.fetch_add(1, Ordering::Relaxed).to_string()))
        }
    }
    let mut endpoint = server(&[401, 200, 401, 401]);
    endpoint.use_authenticator(Arc::new(Numbered(AtomicU32::new(1))));
    let client = HttpClient::new(&endpoint, Side::Source).unwrap();
    let request = Request::path("GET", "v2/table/").header("accept", "text/csv");
    let head = String::from_utf8(client.send(&request).unwrap().body).unwrap();
    assert!(head.starts_with("GET /v2/table/ ") && head.contains("token: 2") && !head.contains("json"), "{head}");
    assert_eq!(client.send(&request).unwrap_err().code(), Code::SourceLogin);
    assert_eq!(client.clock(), None, "the server sends no date");
}
