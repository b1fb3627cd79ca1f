//! An HTTP server on the loopback interface that records the requests of notifications.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use serde_json::Value;

/// The path and the body of a request.
type Request = (String, Vec<u8>);

/// The server. Its thread ends with the test's process.
#[derive(Clone)]
pub(crate) struct Webhook {
    address: String,
    accepted: Arc<Mutex<Vec<Request>>>,
    is_failing: Arc<AtomicBool>,
}

impl Webhook {
    pub(crate) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let webhook = Self { address, accepted: Arc::default(), is_failing: Arc::default() };
        let server = webhook.clone();
        std::thread::spawn(move || listener.incoming().flatten().for_each(|stream| drop(server.answer(stream))));
        webhook
    }

    fn answer(&self, mut stream: TcpStream) -> std::io::Result<()> {
        let mut reader = BufReader::new(&stream);
        let head: Vec<String> =
            (&mut reader).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
        let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        let mut body = vec![0; length.unwrap_or(0)];
        reader.read_exact(&mut body)?;
        let is_failing = self.is_failing.load(Ordering::Relaxed);
        if let Some(path) = head.first().and_then(|line| line.split(' ').nth(1)).filter(|_| !is_failing) {
            self.accepted.lock().unwrap().push((path.to_owned(), body));
        }
        let status = if is_failing { "503 Service Unavailable" } else { "200 OK" };
        write!(stream, "HTTP/1.1 {status}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n")
    }

    /// The webhook's URL, whose path must never be printed.
    pub(crate) fn url(&self) -> String {
        format!("http://{}/secret-path", self.address)
    }

    pub(crate) fn heartbeat_url(&self) -> String {
        format!("http://{}/ping", self.address)
    }

    /// Makes it answer every request with an error, or accept them again.
    pub(crate) fn set_failing(&self, is_failing: bool) {
        self.is_failing.store(is_failing, Ordering::Relaxed);
    }

    pub(crate) fn pings(&self) -> usize {
        self.accepted.lock().unwrap().iter().filter(|(path, _)| path == "/ping").count()
    }

    /// The accepted messages of one kind of event, each checked against its schema.
    pub(crate) fn events(&self, event: &str) -> Vec<Value> {
        let accepted = self.accepted.lock().unwrap();
        let bodies =
            accepted.iter().filter(|(path, _)| path != "/ping").map(|(_, body)| serde_json::from_slice(body).unwrap());
        let check = |body: &Value| {
            let mut fields = body.clone();
            assert!(fields.as_object_mut().unwrap().remove("text").is_some(), "{body}");
            crate::support::schema::check(&fields);
        };
        bodies.inspect(check).filter(|body| body["event"] == event).collect()
    }
}
