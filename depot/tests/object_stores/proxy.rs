//! A fault-injecting proxy between the backend and a server, which drops, refuses and truncates requests and responses.

use std::io::{Read, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

/// The fault to inject into a request.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fault {
    /// The proxy sends this response instead of forwarding the request: status line, headers and body.
    Answer(&'static str),
    /// The connection breaks after this many bytes of the request body.
    CutRequest(usize),
    /// The connection is reset as soon as the request body arrives.
    Reset,
    /// The request is forwarded, and the connection breaks before the response.
    LoseAnswer,
    /// The request is forwarded, and the connection breaks after this many bytes of the response body.
    CutAnswer(usize),
    /// The request is forwarded without the headers that start with this prefix.
    Without(&'static str),
}

/// Selects the requests that get a fault.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rule {
    pub(crate) method: &'static str,
    /// A substring of the path or query.
    pub(crate) path: &'static str,
    /// The number of requests that are still to get the fault.
    pub(crate) times: usize,
    pub(crate) fault: Fault,
}

/// A running proxy.
pub(crate) struct Proxy {
    /// The proxy's listen address.
    pub(crate) address: SocketAddr,
    shared: Arc<Mutex<Shared>>,
}

#[derive(Default)]
struct Shared {
    rules: Vec<Rule>,
    heads: Vec<String>,
    injected: usize,
}

impl Proxy {
    /// Starts a proxy in front of `server`.
    pub(crate) fn before(server: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let shared: Arc<Mutex<Shared>> = Arc::default();
        let mine = Arc::clone(&shared);
        // The thread ends with the test's process.
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let shared = Arc::clone(&mine);
                // I/O errors are expected here, because the tests inject them.
                thread::spawn(move || drop(forward_request(stream, server, &shared)));
            }
        });
        Self { address, shared }
    }

    /// Replaces the fault rules. Returns the number of faults injected under the previous rules.
    pub(crate) fn set(&self, rules: &[Rule]) -> usize {
        let mut shared = self.shared.lock().unwrap();
        shared.rules = rules.to_vec();
        shared.heads.clear();
        std::mem::take(&mut shared.injected)
    }

    /// Returns the request line and headers of each of the requests received since the rules were set.
    pub(crate) fn heads(&self) -> Vec<String> {
        self.shared.lock().unwrap().heads.clone()
    }
}

fn forward_request(mut client: TcpStream, server: SocketAddr, shared: &Mutex<Shared>) -> std::io::Result<()> {
    let head = read_head(&mut client)?;
    let fault = {
        let mut shared = shared.lock().unwrap();
        shared.heads.push(head.clone());
        let first = head.lines().next().unwrap_or_default();
        let rule = shared
            .rules
            .iter_mut()
            .find(|rule| rule.times > 0 && first.starts_with(rule.method) && first.contains(rule.path));
        let fault = rule.map(|rule| {
            rule.times -= 1;
            rule.fault
        });
        shared.injected += usize::from(fault.is_some());
        fault
    };
    if matches!(fault, Some(Fault::Reset)) {
        // The kernel resets a connection that is closed with unread data.
        return client.peek(&mut [0]).map(drop);
    }
    let body_len = header(&head, "content-length").map_or(0, |value| value.parse().unwrap());
    let mut body = vec![0; if let Some(Fault::CutRequest(bytes)) = fault { bytes.min(body_len) } else { body_len }];
    client.read_exact(&mut body)?;
    match fault {
        Some(Fault::CutRequest(_)) => return client.shutdown(Shutdown::Both),
        Some(Fault::Answer(answer)) => return answer_with(&mut client, answer),
        _ => {}
    }
    let mut upstream = TcpStream::connect(server)?;
    upstream.write_all(forwarded(&head, fault).as_bytes())?;
    upstream.write_all(&body)?;
    let mut answer = Vec::new();
    upstream.read_to_end(&mut answer)?;
    let end = answer.windows(4).position(|window| window == b"\r\n\r\n").map_or(answer.len(), |at| at + 4);
    let len = match fault {
        Some(Fault::LoseAnswer) => 0,
        Some(Fault::CutAnswer(bytes)) => (end + bytes).min(answer.len()),
        _ => answer.len(),
    };
    client.write_all(answer.get(..len).unwrap_or_default())?;
    client.shutdown(Shutdown::Both)
}

fn answer_with(client: &mut TcpStream, answer: &str) -> std::io::Result<()> {
    let (head, body) = answer.split_once("\n\n").unwrap_or((answer, ""));
    let head = head.replace('\n', "\r\n");
    write!(client, "HTTP/1.1 {head}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}", body.len())?;
    client.shutdown(Shutdown::Write)
}

/// Rewrites a request head for the server. `Connection: close` makes the end of the response detectable.
fn forwarded(head: &str, fault: Option<Fault>) -> String {
    let dropped = |line: &str| match fault {
        Some(Fault::Without(name)) => line.to_ascii_lowercase().starts_with(name),
        _ => false,
    };
    let mut lines: Vec<&str> = head.trim_end().lines().filter(|line| !dropped(line)).collect();
    lines.push("Connection: close");
    format!("{}\r\n\r\n", lines.join("\r\n"))
}

fn read_head(stream: &mut TcpStream) -> std::io::Result<String> {
    let mut head = Vec::new();
    let mut byte = [0];
    while !head.ends_with(b"\r\n\r\n") {
        stream.read_exact(&mut byte)?;
        head.extend_from_slice(&byte);
    }
    Ok(String::from_utf8_lossy(&head).into_owned())
}

/// The value of a header.
pub(crate) fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    let mut lines = head.lines().filter_map(|line| line.split_once(':'));
    lines.find(|(found, _)| found.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
}
