//! The operating system, where a simulator stands in for it.
//!
//! A seed must reproduce a run exactly. So on a thread that has [installed](install) a [`Machine`], the
//! agent and the gate run no program, open no socket, start no thread and draw no entropy. Files stay real.
//! The product never installs one.

use std::cell::RefCell;
use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::path::Path;
use std::rc::{Rc, Weak};
use std::thread;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use quorate_proto::client::Io;

thread_local! {
    static MACHINE: RefCell<Option<Weak<dyn Machine>>> = const { RefCell::new(None) };
}

/// The gate's end of a connection to its agent. Its calls block.
pub trait Line: Read + Write + Send {}

impl<T: Read + Write + Send> Line for T {}

/// The connections that gates make to their agent.
pub type Callers = BoxStream<'static, io::Result<Box<dyn Io>>>;

/// All hosts of a simulation. It tells them apart by their commands, addresses and directories.
pub trait Machine {
    /// Runs a program, and returns its exit code and its output.
    fn run(&self, command: &[OsString]) -> BoxFuture<'static, (i32, String)>;

    /// Connects to a member's `address`, and hangs up.
    fn knock(&self, address: &str) -> BoxFuture<'static, io::Result<()>>;

    /// Ends the process that listens at `address`, and returns whether there was one.
    fn end_listener(&self, address: &str) -> bool;

    /// Creates the gate's socket in an agent's data directory.
    fn listen(&self, data_dir: &Path) -> Callers;

    /// Connects to that socket.
    ///
    /// # Errors
    /// No agent listens there.
    fn connect(&self, data_dir: &Path) -> io::Result<Box<dyn Line>>;
}

/// Makes `machine` the operating system of this thread, for as long as it lives.
pub fn install(machine: Weak<dyn Machine>) {
    MACHINE.set(Some(machine));
}

/// Returns this thread's simulated machine, if it has one.
pub fn machine() -> Option<Rc<dyn Machine>> {
    MACHINE.with_borrow(|installed| installed.as_ref()?.upgrade())
}

/// Runs `work` on a thread that nobody waits for. A simulation runs it at once.
pub fn detach(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    if machine().is_some() {
        work();
        return Ok(());
    }
    thread::Builder::new().name(name.to_owned()).spawn(work).map(drop)
}

/// Fills `bytes` with entropy. A simulation takes them from its seeded generator.
pub fn random(bytes: &mut [u8]) -> Result<(), getrandom::Error> {
    if machine().is_some() {
        fastrand::fill(bytes);
        return Ok(());
    }
    getrandom::fill(bytes)
}
