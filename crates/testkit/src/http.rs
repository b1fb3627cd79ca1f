//! Plain HTTP requests with which tests prepare and inspect their servers.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

/// A server on the loopback address.
#[derive(Clone, Copy, Debug)]
pub struct Http {
    /// Its port.
    pub port: u16,
}

impl Http {
    /// Sends a request as the user `backup`, and returns the status and the body.
    pub fn try_send(self, method: &str, path: &str, body: &str) -> std::io::Result<(u16, String)> {
        self.try_send_with("Authorization: Basic YmFja3VwOnNlY3JldA==", method, path, body)
    }

    /// The same with other headers in place of the login.
    pub fn try_send_with(self, headers: &str, method: &str, path: &str, body: &str) -> std::io::Result<(u16, String)> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port))?;
        let content_type = if headers.contains("Content-Type:") { "" } else { "Content-Type: application/json\r\n" };
        let head = format!("{headers}\r\n{content_type}Connection: close");
        let request = format!("{method} {path} HTTP/1.0\r\n{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        stream.write_all(request.as_bytes())?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        let (head, body) = response.split_once("\r\n\r\n").ok_or(std::io::ErrorKind::UnexpectedEof)?;
        Ok((head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned()))
    }

    /// The body of a request that must succeed.
    #[track_caller]
    pub fn send(self, method: &str, path: &str, body: &str) -> String {
        let (status, response) = self.try_send(method, path, body).unwrap();
        assert!(status < 300, "{method} {path}: {status} {response}");
        response
    }
}
