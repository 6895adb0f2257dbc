//! Name resolution that may delay a connection but does not prevent it.
//!
//! A lookup runs on its own thread and outlives its callers, so a late answer serves the next
//! attempt. Every connection starts a new lookup unless one is under way, and uses the previous answer
//! if the new one is slow. A failed lookup discards the previous answer. [`timeout`] does not count the
//! wait for a name's first answer.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::pin::pin;
use std::sync::{Arc, LazyLock};
use std::task::Poll;
use std::time::{Duration, Instant};

use tokio::net::TcpStream;
use tokio::sync::watch;

/// The longest wait for a lookup when there is no previous answer.
pub const LOOKUP_MAX: Duration = Duration::from_secs(30);
/// The time that a lookup gets before a recent answer is used in its place.
pub const REFRESH_RECENT: Duration = Duration::from_millis(100);
/// The time that a lookup gets before an older answer is used in its place.
pub const REFRESH_OLD: Duration = Duration::from_secs(1);
/// The age up to which an answer is recent.
pub const RECENT: Duration = Duration::from_secs(60);

static SYSTEM: LazyLock<Resolver> = LazyLock::new(|| {
    Resolver::new(Arc::new(|host| (host, 0).to_socket_addrs().map(Iterator::collect)))
});

thread_local! {
    /// Counts the polls on this thread that waited for a name. [`timeout`] compares it across a poll.
    static WAITS: Cell<u64> = const { Cell::new(0) };
}

/// Resolves `host:port`. An IP address needs no lookup.
///
/// # Errors
/// The text is not `host:port`, the lookup failed, or it took longer than [`LOOKUP_MAX`].
pub async fn lookup(address: &str) -> io::Result<Vec<SocketAddr>> {
    SYSTEM.lookup(address).await
}

/// Resolves `host:port` from a thread outside any async runtime.
pub fn lookup_blocking(address: &str) -> io::Result<Vec<SocketAddr>> {
    tokio::runtime::Builder::new_current_thread().enable_time().build()?.block_on(lookup(address))
}

/// Connects to the first address of `host:port` that accepts.
pub async fn connect(address: &str) -> io::Result<TcpStream> {
    TcpStream::connect(lookup(address).await?.as_slice()).await
}

/// Starts the lookup of `host:port` without waiting for it.
pub fn prefetch(address: &str) {
    if let Some((host, _)) = named(address) {
        SYSTEM.refresh(host);
    }
}

/// Explains why `host:port` cannot be dialed yet, if its lookup is still under way.
#[must_use]
pub fn pending(address: &str) -> Option<String> {
    let (host, _) = named(address)?;
    let names = SYSTEM.names.borrow();
    let name = names.get(host)?;
    (name.started.is_some() && !matches!(name.answer, Some(Ok(_)))).then(|| unfinished(host))
}

/// Waits, for at most `limit`, while the first lookup of every one of `addresses` is under way.
pub async fn any(addresses: &[&str], limit: Duration) {
    let is_over = |names: &Names| {
        addresses.iter().any(|address| {
            let name = named(address).and_then(|(host, _)| names.get(host));
            name.is_none_or(|name| name.answer.is_some())
        })
    };
    if is_over(&SYSTEM.names.borrow()) {
        return;
    }
    drop(tokio::time::timeout(limit, SYSTEM.names.subscribe().wait_for(is_over)).await);
}

/// The error of [`timeout`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("deadline has elapsed")]
pub struct Elapsed;

/// Runs `future` for at most `limit`, not counting its waits for a name.
///
/// The wait for a name whose last lookup failed does count, so an unknown name fails on time.
pub async fn timeout<F: Future>(limit: Duration, future: F) -> Result<F::Output, Elapsed> {
    let (mut future, mut over) = (pin!(future), pin!(tokio::time::sleep(limit)));
    let mut paused: Option<tokio::time::Instant> = None;
    poll_fn(|context| {
        if let Some(since) = paused.take() {
            let later = over.deadline() + since.elapsed();
            over.as_mut().reset(later);
        }
        let waits = WAITS.get();
        if let Poll::Ready(output) = future.as_mut().poll(context) {
            return Poll::Ready(Ok(output));
        }
        if WAITS.get() != waits {
            paused = Some(tokio::time::Instant::now());
            return Poll::Pending;
        }
        over.as_mut().poll(context).map(|()| Err(Elapsed))
    })
    .await
}

/// Splits `host:port`; `None` for an IP address and for text without a port.
fn named(address: &str) -> Option<(&str, u16)> {
    let (host, port) =
        address.rsplit_once(':').filter(|_| address.parse::<SocketAddr>().is_err())?;
    Some((host, port.parse().ok()?))
}

fn unfinished(host: &str) -> String {
    format!("the lookup of {host} has not finished; check the name servers in /etc/resolv.conf")
}

type Names = BTreeMap<String, Name>;
type Query = Arc<dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync>;

/// The state of one host name. Names come from configuration files, which bound their number.
#[derive(Default)]
struct Name {
    /// The start of the lookup that is under way.
    started: Option<Instant>,
    /// The number of finished lookups.
    finished: u64,
    /// The result of the last one: its addresses and their time, or its error.
    answer: Option<Result<(Vec<SocketAddr>, Instant), String>>,
}

impl Name {
    fn finish(&mut self, found: io::Result<Vec<SocketAddr>>) {
        self.started = None;
        self.finished += 1;
        self.answer = Some(found.map(|all| (all, Instant::now())).map_err(|why| why.to_string()));
    }
}

struct Resolver {
    names: watch::Sender<Names>,
    query: Query,
}

impl Resolver {
    fn new(query: Query) -> Self {
        Self { names: watch::Sender::default(), query }
    }

    /// Starts a lookup unless one is under way. Returns the number of lookups finished before it.
    fn refresh(&self, host: &str) -> u64 {
        let (mut is_running, mut finished) = (false, 0);
        self.names.send_if_modified(|names| {
            let name = names.entry(host.to_owned()).or_default();
            (is_running, finished) = (name.started.is_some(), name.finished);
            name.started.get_or_insert_with(Instant::now);
            false
        });
        if is_running {
            return finished;
        }
        let finish = |names: &watch::Sender<Names>, host: &str, found| {
            names.send_modify(|names| names.entry(host.to_owned()).or_default().finish(found));
        };
        let (names, query, owned) = (self.names.clone(), Arc::clone(&self.query), host.to_owned());
        // Not the runtime's blocking pool: a process would wait for that before it exits.
        let thread = std::thread::Builder::new().name("resolve".into());
        if let Err(error) = thread.spawn(move || finish(&names, &owned, query(&owned))) {
            finish(&self.names, host, Err(error));
        }
        finished
    }

    async fn lookup(&self, address: &str) -> io::Result<Vec<SocketAddr>> {
        let Some((host, port)) = named(address) else {
            let invalid = |_| io::Error::new(io::ErrorKind::InvalidInput, "it is not host:port");
            return address.parse().map(|literal| vec![literal]).map_err(invalid);
        };
        let before = self.refresh(host);
        let (limit, is_excused) = {
            let names = self.names.borrow();
            let name = &names[host];
            let (limit, is_excused) = match &name.answer {
                None => (LOOKUP_MAX, true),
                Some(Err(_)) => (LOOKUP_MAX, false),
                Some(Ok((_, at))) if at.elapsed() <= RECENT => (REFRESH_RECENT, true),
                Some(Ok(_)) => (REFRESH_OLD, true),
            };
            (limit.saturating_sub(name.started.map_or(limit, |at| at.elapsed())), is_excused)
        };
        let mut changes = self.names.subscribe();
        let mut finished = pin!(async {
            let finished = changes.wait_for(|names| names[host].finished > before);
            drop(tokio::time::timeout(limit, finished).await);
        });
        poll_fn(|context| {
            let polled = finished.as_mut().poll(context);
            WAITS.set(WAITS.get().wrapping_add(u64::from(is_excused && polled.is_pending())));
            polled
        })
        .await;
        let with_port = |mut socket: SocketAddr| {
            socket.set_port(port);
            socket
        };
        match &self.names.borrow()[host].answer {
            Some(Ok((all, _))) => Ok(all.iter().copied().map(with_port).collect()),
            Some(Err(why)) => Err(io::Error::other(format!("cannot resolve {host}: {why}"))),
            None => Err(io::Error::new(io::ErrorKind::TimedOut, unfinished(host))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHORT: Duration = Duration::from_millis(20);

    /// A fake resolver whose lookups block until the test sends their result; `None` is a failure.
    fn fake() -> (Resolver, tokio::sync::mpsc::Sender<Option<&'static str>>) {
        let (answer, answers) = tokio::sync::mpsc::channel::<Option<&str>>(1);
        let answers = tokio::sync::Mutex::new(answers);
        let query = move |_: &str| match answers.blocking_lock().blocking_recv().flatten() {
            Some(ip) => Ok(vec![SocketAddr::new(ip.parse().unwrap(), 0)]),
            None => Err(io::Error::other("no such name")),
        };
        (Resolver::new(Arc::new(query)), answer)
    }

    async fn finished(resolver: &Resolver, count: u64) {
        let mut names = resolver.names.subscribe();
        names.wait_for(|names| names["a.test"].finished == count).await.unwrap();
    }

    #[tokio::test]
    async fn a_slow_first_lookup_does_not_count_against_a_timeout() {
        let (resolver, answer) = fake();
        let late = async {
            tokio::time::sleep(SHORT * 10).await;
            answer.send(Some("10.0.0.1")).await.unwrap();
        };
        let (found, ()) = tokio::join!(timeout(SHORT, resolver.lookup("a.test:80")), late);
        assert_eq!(found.unwrap().unwrap(), ["10.0.0.1:80".parse().unwrap()]);
        assert_eq!(timeout(SHORT, std::future::pending::<()>()).await, Err(Elapsed));
    }

    #[tokio::test]
    async fn the_previous_answer_serves_until_a_lookup_replaces_or_discards_it() {
        let (resolver, answer) = fake();
        let found = async || resolver.lookup("a.test:80").await.unwrap()[0].to_string();
        answer.send(Some("10.0.0.1")).await.unwrap();
        assert_eq!(found().await, "10.0.0.1:80");
        assert_eq!(found().await, "10.0.0.1:80", "the second lookup hangs");
        answer.send(Some("10.0.0.2")).await.unwrap();
        finished(&resolver, 2).await;
        assert_eq!(found().await, "10.0.0.2:80", "its late answer is kept");
        answer.send(None).await.unwrap();
        finished(&resolver, 3).await;
        let unknown = timeout(SHORT, resolver.lookup("a.test:80")).await;
        assert!(unknown.is_err(), "a name that failed has no address, and fails on time");
    }

    #[tokio::test]
    async fn an_ip_address_needs_no_lookup() {
        let (resolver, _answer) = fake();
        for address in ["127.0.0.1:1", "[::1]:1"] {
            assert_eq!(resolver.lookup(address).await.unwrap(), [address.parse().unwrap()]);
        }
        assert!(resolver.lookup("no-port").await.is_err());
        assert!(resolver.names.borrow().is_empty());
    }
}
