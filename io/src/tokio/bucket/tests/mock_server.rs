//! An HTTP server on loopback that follows a script.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

pub(super) struct MockServer {
    pub(super) address: SocketAddr,
    requests: Arc<Mutex<Vec<MockRequest>>>,
}

#[derive(Clone)]
pub(super) struct MockRequest {
    /// The request line and the headers.
    pub(super) head: String,
    pub(super) body: Vec<u8>,
}

pub(super) enum MockStep {
    /// Sends these bytes, and closes the connection.
    Send(String),
    /// Responds with a status and an error code. The document repeats the request, as those of S3 do.
    Fail(u16, &'static str),
    /// Waits until the client closes the connection.
    Stall,
}

impl MockStep {
    /// Each header ends with a line break.
    pub(super) fn response(status: u16, headers: &str, body: &str) -> Self {
        Self::Send(response_text(status, headers, body))
    }
}

impl MockServer {
    /// Each step serves one connection with one request.
    pub(super) fn start(script: Vec<MockStep>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = Self { address: listener.local_addr().unwrap(), requests: Arc::default() };
        let requests = Arc::clone(&server.requests);
        thread::spawn(move || {
            for step in script {
                let (stream, _) = listener.accept().unwrap();
                // The client may close the connection at any time.
                let _ = serve(stream, step, &requests);
            }
        });
        server
    }

    pub(super) fn requests(&self) -> Vec<MockRequest> {
        self.requests.lock().unwrap().clone()
    }

    /// The method and the target of each request.
    pub(super) fn request_lines(&self) -> Vec<String> {
        let line_of = |request: &MockRequest| request.head.split(" HTTP/").next().unwrap().to_owned();
        self.requests.lock().unwrap().iter().map(line_of).collect()
    }
}

fn serve(mut stream: TcpStream, step: MockStep, requests: &Mutex<Vec<MockRequest>>) -> io::Result<()> {
    let mut reader = BufReader::new(stream.try_clone()?);
    let mut head = String::new();
    while reader.read_line(&mut head)? > "\r\n".len() {}
    if head.contains("expect: 100-continue") {
        stream.write_all(b"HTTP/1.1 100 Continue\r\n\r\n")?;
    }
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    reader.read_exact(&mut body)?;
    requests.lock().unwrap().push(MockRequest { head: head.clone(), body });
    match step {
        MockStep::Send(text) => stream.write_all(text.as_bytes()),
        MockStep::Fail(status, code) => {
            let echo = head.replace('&', "&amp;");
            let document = format!("<Error><Code>{code}</Code><Message>{echo}</Message></Error>");
            stream.write_all(response_text(status, "x-amz-bucket-region: eu-west-1\r\n", &document).as_bytes())
        }
        MockStep::Stall => reader.read(&mut [0]).map(drop),
    }
}

fn response_text(status: u16, headers: &str, body: &str) -> String {
    format!("HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {}\r\n{headers}\r\n{body}", body.len())
}
