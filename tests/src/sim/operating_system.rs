//! The operating system below every simulated agent and gate: programs, members' addresses and the gate's socket.
//!
//! A gate blocks while its agent answers. So it runs outside the hosts, and [`lend`] lets its connection advance the
//! simulation until the answer has come. No thread is involved.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures::future::BoxFuture;
use quorate_attest::log_time::{LogTime, Span};
use quorate_member::host::clock::Clock;
use quorate_member::host::simulated::{self, Callers, Line, Machine};
use quorate_member::probe::Reading;
use quorate_proto::client::Io;
use tokio::io::{AsyncRead as _, AsyncWrite as _, DuplexStream, ReadBuf};
use tokio::sync::mpsc;
use turmoil::Sim;

/// The time for which a gate waits for an answer.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// The capacity of a connection, which holds any question or answer.
const BUFFER_BYTES: usize = 8 << 20;

/// A function that advances the simulation by one step.
pub type Advance = Rc<dyn Fn(&mut Sim<'static>)>;

thread_local! {
    static LENT: RefCell<Option<(Sim<'static>, Advance)>> = const { RefCell::new(None) };
}

/// A command of a member's service manager.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "they are the keys of `[adapter.service]`")]
pub enum Command {
    Start,
    Stop,
    Running,
}

/// The answer of a service manager, which `Running` reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Status {
    /// The run with this number is under way.
    Runs(u64),
    /// A start waits for the gate.
    Pending,
    /// It has no process, although a person may have started one.
    Stopped,
}

/// The FAKE members of a simulation, with their service managers.
pub trait Members {
    /// Has the manager on `host` execute `command`, and returns its status afterwards.
    fn manage(&self, host: &str, command: Command) -> BoxFuture<'static, Status>;

    /// Returns what `host` finds at the address of `member`, or `None` if it waits in vain.
    fn reach(&self, host: &str, member: &str) -> Option<Reading>;

    /// Ends a member on `host` that its manager does not know. Returns whether there was one.
    fn end_stray(&self, host: &str) -> bool;
}

/// The operating system of all hosts of one simulation.
pub struct OperatingSystem {
    members: Weak<dyn Members>,
    /// The host that uses each address, and the member that it finds there.
    addresses: RefCell<BTreeMap<String, (String, String)>>,
    hosts: RefCell<Vec<String>>,
    sockets: RefCell<BTreeMap<PathBuf, mpsc::UnboundedSender<DuplexStream>>>,
}

impl OperatingSystem {
    /// Installs one on this thread, for as long as the result lives.
    #[must_use]
    pub fn install(members: Weak<dyn Members>) -> Rc<Self> {
        let (addresses, hosts, sockets) = Default::default();
        let system = Rc::new(Self { members, addresses, hosts, sockets });
        simulated::install(Rc::<Self>::downgrade(&system));
        system
    }

    /// Returns the probe with which `host` looks at `member`. Its port tells who asks.
    pub fn probe(&self, host: &str, member: &str) -> String {
        let mut hosts = self.hosts.borrow_mut();
        if hosts.iter().all(|known| known != host) {
            hosts.push(host.to_owned());
        }
        let port = 1 + hosts.iter().position(|known| known == host).expect("a host");
        let address = format!("127.0.1.{}:{port}", member.trim_start_matches('n'));
        self.addresses.borrow_mut().insert(address.clone(), (host.to_owned(), member.to_owned()));
        format!("tcp://{address}")
    }

    fn members(&self) -> Rc<dyn Members> {
        self.members.upgrade().expect("the members outlive their hosts")
    }
}

/// Returns the table that puts the member on `host` under its fake manager.
#[must_use]
pub fn manager_table(host: &str, (start_ms, stable_ms): (u64, u64)) -> String {
    let line = |verb| format!("{verb} = [\"/fake-manager\", \"{host}\", \"{verb}\"]\n");
    let commands = ["start", "stop", "running"].map(line).concat();
    format!("[adapter.service]\n{commands}start_ms = {start_ms}\nstable_ms = {stable_ms}\n")
}

impl Machine for OperatingSystem {
    fn run(&self, command: &[OsString]) -> BoxFuture<'static, (i32, String)> {
        let words = Vec::from_iter(command.iter().filter_map(|word| word.to_str()));
        let (host, command) = match words[..] {
            ["/fake-manager", host, "start"] => (host, Command::Start),
            ["/fake-manager", host, "stop"] => (host, Command::Stop),
            ["/fake-manager", host, "running"] => (host, Command::Running),
            _ => panic!("a simulated host has no program {words:?}"),
        };
        let status = self.members().manage(host, command);
        Box::pin(async move {
            match (command, status.await) {
                (Command::Start | Command::Stop, _) => (0, String::new()),
                (Command::Running, Status::Runs(number)) => (0, format!("run {number}")),
                (Command::Running, Status::Pending) => (75, String::new()),
                (Command::Running, Status::Stopped) => (3, String::new()),
            }
        })
    }

    fn knock(&self, address: &str) -> BoxFuture<'static, io::Result<()>> {
        let (host, member) = &self.addresses.borrow()[address];
        let found = self.members().reach(host, member);
        Box::pin(async move {
            match found {
                Some(Reading::Up) => Ok(()),
                Some(Reading::Down) => Err(ErrorKind::ConnectionRefused.into()),
                Some(Reading::Unreachable) => Err(ErrorKind::HostUnreachable.into()),
                None => std::future::pending().await,
            }
        })
    }

    fn end_listener(&self, address: &str) -> bool {
        self.members().end_stray(&self.addresses.borrow()[address].0)
    }

    fn listen(&self, data_dir: &Path) -> Callers {
        let (socket, mut callers) = mpsc::unbounded_channel();
        self.sockets.borrow_mut().insert(data_dir.to_owned(), socket);
        Box::pin(futures::stream::poll_fn(move |context| {
            callers
                .poll_recv(context)
                .map(|caller| caller.map(|it| Ok(Box::new(it) as Box<dyn Io>)))
        }))
    }

    fn connect(&self, data_dir: &Path) -> io::Result<Box<dyn Line>> {
        let (own, other) = tokio::io::duplex(BUFFER_BYTES);
        let sockets = self.sockets.borrow();
        let socket = sockets.get(data_dir);
        socket.and_then(|it| it.send(other).ok()).ok_or(ErrorKind::ConnectionRefused)?;
        Ok(Box::new(Connection(own)))
    }
}

/// Makes a blocking `call` to an agent, during which the simulation goes on by `advance`.
///
/// The call gets a clock that is `behind` the true time.
pub fn lend<T>(
    (sim, advance): (&mut Sim<'static>, &Advance),
    behind: Span,
    call: impl FnOnce(Clock) -> T,
) -> T {
    let millis = |sim: &Sim<'_>| u64::try_from(sim.since_epoch().as_millis()).expect("this age");
    let now = Arc::new(AtomicU64::new(millis(sim)));
    let (set, advance) = (Arc::clone(&now), Rc::clone(advance));
    let advance: Advance = Rc::new(move |sim| {
        advance(sim);
        set.store(millis(sim), Ordering::Relaxed);
    });
    let stand_in = turmoil::Builder::new().rng_seed(0).build();
    LENT.set(Some((std::mem::replace(sim, stand_in), advance)));
    let result = call(Clock::new(move || {
        LogTime::new(now.load(Ordering::Relaxed)).expect("a time").saturating_sub(behind)
    }));
    *sim = LENT.take().expect("the simulation").0;
    result
}

/// A gate's end of a connection.
struct Connection(DuplexStream);

/// Advances the simulation until `poll` is ready.
fn wait<T>(mut poll: impl FnMut(&mut Context<'_>) -> Poll<io::Result<T>>) -> io::Result<T> {
    let (mut sim, advance) = LENT.take().expect("the simulation");
    let end = sim.elapsed() + SILENCE_MAX;
    let result = loop {
        match poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(result) => break result,
            Poll::Pending if sim.elapsed() >= end => break Err(ErrorKind::TimedOut.into()),
            Poll::Pending => advance(&mut sim),
        }
    };
    LENT.set(Some((sim, advance)));
    result
}

impl Read for Connection {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let mut buffer = ReadBuf::new(bytes);
        wait(|context| Pin::new(&mut self.0).poll_read(context, &mut buffer))?;
        Ok(buffer.filled().len())
    }
}

impl Write for Connection {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        wait(|context| Pin::new(&mut self.0).poll_write(context, bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
