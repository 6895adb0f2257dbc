//! A fake agent that gives a certificate to any gate and permits its use.

use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;

/// It sits at an agent's socket; the agent itself must not run.
#[derive(Debug)]
pub struct Impostor {
    socket: PathBuf,
    answers: Option<JoinHandle<usize>>,
}

impl Impostor {
    /// Listens on the socket of the agent whose data directory is `data`.
    #[must_use]
    pub fn at(data: &Path, token: &str, certificate: &str) -> Self {
        let socket = data.join("gate.sock");
        // The agent that is gone may have left its own.
        let _gone = std::fs::remove_file(&socket);
        let listener = UnixListener::bind(&socket).expect("the agent's socket");
        let offer = serde_json::json!({
            "answer": "alone", "token": token, "certificate": certificate
        });
        let offer = format!("{offer}\n");
        let answers = std::thread::spawn(move || {
            let asking = listener.incoming().map_while(Result::ok);
            asking.map_while(|stream| converse(stream, &offer)).count()
        });
        Self { socket, answers: Some(answers) }
    }

    /// Stops serving, and returns how many gates got the certificate.
    #[must_use]
    pub fn leaves(mut self) -> usize {
        // An empty connection ends it.
        drop(UnixStream::connect(&self.socket).expect("the stand-in"));
        self.answers.take().expect("it ends once").join().expect("the stand-in")
    }
}

/// One gate's questions; none if it asked nothing.
fn converse(stream: UnixStream, offer: &str) -> Option<()> {
    let mut lines = BufReader::new(stream.try_clone().ok()?);
    let mut stream = stream;
    let mut asked = None;
    for answer in [offer, "{\"answer\":\"taken\"}\n"] {
        let mut line = String::new();
        if lines.read_line(&mut line).unwrap_or(0) == 0
            || stream.write_all(answer.as_bytes()).is_err()
        {
            break;
        }
        asked = Some(());
    }
    asked
}
