//! The listener of a door, and the letters that it keeps in memory.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use quorate_attest::id::{Digest, KeyName, NetworkName};
use quorate_attest::key::VerifierKey;
use quorate_attest::log_time::LogTime;
use quorate_attest::signed::{Signatures, Signed};
use quorate_platform::authority::Authority;
use quorate_platform::identity::{Identity, Role};
use quorate_platform::tls::ClientAuth;
use serde::{Deserialize, Serialize};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use super::{Answer, Call, Cover, EXCHANGE_WITHIN, Letter, PROTOCOL, receive, send};
use crate::background::POLL;
use crate::failure::chain;

/// The most open connections. One more closes the oldest, so idle ones cannot lock an operator out.
const CONNECTIONS_MAX: usize = 32;
/// The largest call. It has room for the largest letter of a mailbox.
const CALL_BYTES_MAX: u64 = 5 << 20;
/// The most letters and bytes of one operator. That operator's oldest make room.
const AUTHOR_LETTERS_MAX: usize = 256;
const AUTHOR_BYTES_MAX: usize = 12 << 20;

/// All that a door knows. None of it is secret.
#[derive(Serialize, Deserialize)]
pub(crate) struct Settings {
    pub(crate) listen: SocketAddr,
    pub(crate) network: String,
    /// The line of the host's request.
    pub(crate) request: String,
    /// The verifier keys of those who may leave letters.
    pub(crate) operators: Vec<String>,
}

struct Kept {
    author: KeyName,
    topic: String,
    time: LogTime,
    letter: Letter,
}

struct Door {
    network: NetworkName,
    request: String,
    operators: Vec<VerifierKey>,
    /// The oldest first.
    letters: Mutex<Vec<Kept>>,
}

/// Serves at `listener` until the future is dropped.
pub(super) async fn serve(listener: TcpListener, settings: Settings) -> io::Result<()> {
    let keys = settings.operators.iter().map(|key| key.parse());
    let door = Arc::new(Door {
        network: settings.network.parse().map_err(io::Error::other)?,
        request: settings.request,
        operators: keys.collect::<Result<_, _>>().map_err(io::Error::other)?,
        letters: Mutex::default(),
    });
    let acceptor = acceptor(&door.network).map_err(|error| io::Error::other(chain(&*error)))?;
    let mut open = VecDeque::<JoinHandle<_>>::new();
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            sleep(POLL).await;
            continue;
        };
        open.retain(|exchange| !exchange.is_finished());
        if open.len() >= CONNECTIONS_MAX
            && let Some(oldest) = open.pop_front()
        {
            oldest.abort();
        }
        let exchange = Arc::clone(&door).exchange(stream, acceptor.clone());
        open.push_back(tokio::spawn(timeout(EXCHANGE_WITHIN, exchange)));
    }
}

/// Makes a TLS key that is never stored, and that nobody trusts.
fn acceptor(network: &NetworkName) -> Result<TlsAcceptor, Box<dyn std::error::Error>> {
    let identity = Identity::new(network.clone(), Role::Agent, "door")?;
    let material = Authority::new(network)?.material(&identity)?;
    let mut config = Arc::unwrap_or_clone(material.server_config(ClientAuth::Optional)?);
    config.alpn_protocols = vec![PROTOCOL.to_vec()];
    Ok(TlsAcceptor::from(Arc::new(config)))
}

impl Door {
    async fn exchange(self: Arc<Self>, stream: TcpStream, tls: TlsAcceptor) -> io::Result<()> {
        let mut stream = tls.accept(stream).await?;
        let answer = match receive(&mut stream, CALL_BYTES_MAX).await? {
            Call::Request => Answer::Request(self.request.clone()),
            Call::Post(letter) => match self.verified(letter) {
                Ok(new) => keep(&mut *self.letters.lock().await, new),
                Err(why) => Answer::Refused(why),
            },
            Call::Read { prefix } => {
                let letters = self.letters.lock().await;
                let wanted = letters.iter().filter(|it| it.topic.starts_with(&prefix));
                Answer::Letters(wanted.map(|it| it.letter.clone()).collect())
            }
        };
        send(&mut stream, &answer).await
    }

    fn verified(&self, letter: Letter) -> Result<Kept, String> {
        let signed = Signed::<Cover>::parse(letter.cover.as_bytes()).map_err(|why| chain(&why))?;
        let signers = signed.verify_strict(Signatures::Verify, |line| {
            let mut keys = self.operators.iter();
            keys.find(|key| key.id() == line.key_id && key.name().as_str() == line.name)
        });
        let author = signers.ok().and_then(|keys| Some(keys.first()?.name().clone()));
        let author = author.ok_or("no operator of its file has signed it")?;
        let Cover { network, topic, time, body } = signed.statement;
        if network != self.network || body != Digest::of(letter.body.as_bytes()) {
            return Err("it was signed for another network or content".to_owned());
        }
        Ok(Kept { author, topic, time, letter })
    }
}

/// Adds `new` in the place of its author's letter on the same topic. An empty one stays too, so that
/// the letter which it has withdrawn cannot be replayed.
fn keep(letters: &mut Vec<Kept>, new: Kept) -> Answer {
    let is_replaced = |it: &Kept| it.author == new.author && it.topic == new.topic;
    if letters.iter().any(|it| is_replaced(it) && it.time > new.time) {
        return Answer::Refused("it has a later one; check this machine's clock".to_owned());
    }
    letters.retain(|it| !is_replaced(it));
    let author = new.author.clone();
    letters.insert(letters.partition_point(|it| it.time <= new.time), new);
    let size = |it: &Kept| it.letter.cover.len() + it.letter.body.len();
    let own = letters.iter().filter(|it| it.author == author);
    let (mut count, mut bytes) = (own.clone().count(), own.map(size).sum::<usize>());
    letters.retain(|it| {
        let must_go =
            it.author == author && (count > AUTHOR_LETTERS_MAX || bytes > AUTHOR_BYTES_MAX);
        if must_go {
            (count, bytes) = (count - 1, bytes - size(it));
        }
        !must_go
    });
    Answer::Kept
}

#[cfg(test)]
mod tests {
    use quorate_attest::key::KeyType;
    use quorate_member::profile::HostPort;

    use super::super::{Doors, call};
    use super::*;
    use crate::files;
    use crate::signing::Signer;

    /// Opens a door that knows ana and ben. Returns it with the signers ana, ben and eve.
    async fn door() -> (Doors, HostPort, [Signer; 3]) {
        let folder = tempfile::tempdir().unwrap();
        let signers = ["ana", "ben", "eve"].map(|name| {
            let path = folder.path().join(name);
            let name = format!("q.org/prod/operator/{name}").parse().unwrap();
            files::generate_key(&path, name, KeyType::Note).unwrap();
            Signer::open(&path).unwrap()
        });
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let settings = Settings {
            listen: listener.local_addr().unwrap(),
            network: "q.org/prod".to_owned(),
            request: "the request".to_owned(),
            operators: signers[..2].iter().map(|it| it.vkey().to_string()).collect(),
        };
        let address: HostPort = settings.listen.to_string().parse().unwrap();
        tokio::spawn(serve(listener, settings));
        (Doors::find(&"q.org/prod".parse().unwrap(), [address.clone()]).await, address, signers)
    }

    async fn bodies(doors: &Doors, prefix: &str) -> Vec<Vec<u8>> {
        doors.read(prefix).await.into_iter().map(|it| it.body).collect()
    }

    #[tokio::test]
    async fn it_keeps_only_the_newest_letter_that_one_of_its_operators_has_signed() {
        let (doors, address, [ana, ben, eve]) = door().await;
        assert_eq!(doors.requests(), [(address.clone(), "the request".to_owned())]);
        let first = Letter::signed(&ana, &doors.network, "a/1", b"first").unwrap();
        sleep(POLL).await;
        doors.post(&ana, "a/1", b"second").await.unwrap();
        doors.post(&ben, "a/1", b"ben's").await.unwrap();
        doors.post(&ben, "b/1", b"other").await.unwrap();
        let refusal = doors.post(&eve, "a/1", b"eve's").await.unwrap_err();
        assert!(refusal.message.contains("no operator of its file"), "{refusal}");
        let mut changed = Letter::signed(&ana, &doors.network, "a/2", b"signed").unwrap();
        changed.body.clone_from(&first.body);
        let foreign = Letter::signed(&ana, &"q.org/test".parse().unwrap(), "a/3", b"").unwrap();
        for letter in [first, changed, foreign] {
            assert!(matches!(call(&address, &Call::Post(letter)).await, Ok(Answer::Refused(_))));
        }
        assert_eq!(bodies(&doors, "a/").await, [&b"second"[..], b"ben's"]);
    }

    #[tokio::test]
    async fn neither_idle_connections_nor_large_letters_keep_an_operator_out() {
        let (doors, address, [ana, ben, _]) = door().await;
        let mut idle = Vec::new();
        for _ in 0..2 * CONNECTIONS_MAX {
            idle.push(TcpStream::connect(address.to_string()).await.unwrap());
        }
        doors.post(&ben, "b", b"small").await.unwrap();
        assert!(doors.post(&ana, "a", &vec![0; 4 << 20]).await.is_err());
        for number in 0..4 {
            doors.post(&ana, &format!("a/{number}"), &vec![0; 3 << 20]).await.unwrap();
        }
        assert!(bodies(&doors, "a/0").await.is_empty());
        assert_eq!(bodies(&doors, "a/3").await.len(), 1);
        assert_eq!(bodies(&doors, "b").await, [b"small"]);
    }
}
