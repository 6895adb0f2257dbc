//! The lab: a deployment of Quorate and a real system on throw-away hosts, with clients and faults.
//!
//! The hosts are namespaces of this machine. They see the real file system read-only and without its
//! sockets, keep their disks in memory, and have no route out. So a system file's production commands
//! run unchanged, and reach nothing real. Everything ends with this process, however that ends.
//!
//! [`history`] runs `quorate system test` on such labs, and [`rehearsal`] tries a recovery on a copy of a
//! real member's data. All calls block, and may come from several threads.

mod by_hand;
mod chain;
mod changes;
mod clients;
mod console;
mod daemons;
mod deploy;
mod fence;
pub mod history;
mod hosts;
mod logs;
mod member;
mod network;
mod parties;
mod process;
pub mod rehearsal;
mod sandbox;
mod subject;
mod threads;
mod timers;
mod tryout;
mod view;
mod volume;

use std::collections::BTreeSet;
use std::fmt::Display;
use std::fs::File;
use std::io::Write as _;
use std::ops::Deref;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use quorate_ops::failure::{Failure, LocalReason};
use quorate_systems::system_file::TestEvent;
use tokio::sync::Mutex;

pub(crate) use self::chain::{Sentries, Topology, VALIDATORS, WireFault};
use self::clients::Clients;
pub(crate) use self::clients::{Write, WriteResult};
pub use self::console::{Console, Screen};
pub(crate) use self::daemons::Daemon;
pub(crate) use self::deploy::{Layout, Shape};
pub(crate) use self::hosts::Host;
use self::hosts::Rack;
use self::logs::Logs;
pub(crate) use self::member::Swap;
pub(crate) use self::parties::{PARTIES, as_operator_of};
pub(crate) use self::process::Output;
use self::sandbox::{Sandbox, TOOLS};
pub use self::subject::Subject;
use self::tryout::Tryout;
use self::view::View;

pub(crate) const NETWORK: &str = "lab.test/trial";
pub(crate) const CLUSTER: &str = "lab";
/// The names of the members. A cluster has the first three, or all.
pub(crate) const MEMBERS: [&str; 5] = ["n1", "n2", "n3", "n4", "n5"];
pub(crate) const OPERATORS: [&str; 3] = ["ana", "ben", "chen"];
/// The working directory of every command, which all hosts share.
const SHARED: &str = "/lab/shared";
/// The folder that `init` wrote, without the daemons' folders. Those are in `/etc/quorate` on their hosts.
pub(crate) const DEPLOYMENT: &str = "/lab/shared/prod";
/// The store for backups, which all hosts share.
const BACKUPS: &str = "/lab/backups";

pub(crate) type Result<T> = std::result::Result<T, Failure>;

fn failed(what: impl Display, why: impl Display) -> Failure {
    Failure::local(LocalReason::LabFailed, format!("cannot {what}: {why}"))
}

/// The purpose of a lab.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Quorate guards the cluster, with short timers.
    Histories,
    /// Quorate guards it with the shipped timers, and its notifications are recorded.
    Guarded,
    /// No daemon of Quorate runs, and an ordinary supervisor runs the members.
    Bare,
}

/// The hosts of a lab and all that runs on them.
#[derive(Debug)]
pub(crate) struct Site {
    subject: Subject,
    mode: Mode,
    /// Its number in the lines of progress.
    number: OnceLock<usize>,
    created: Instant,
    rack: Mutex<Rack>,
    clients: Clients,
    logs: Logs,
    /// Whether the charter lets decisions expire early.
    expires_early: AtomicBool,
    /// The hosts on which no agent is started.
    agentless: Mutex<BTreeSet<Host>>,
    is_closed: AtomicBool,
    sandbox: Sandbox,
}

impl Site {
    pub(crate) fn age(&self) -> Duration {
        self.created.elapsed()
    }

    fn is_closed(&self) -> bool {
        self.is_closed.load(SeqCst)
    }
}

/// A running lab. Dropping it ends every process and frees the disks.
#[derive(Debug)]
pub(crate) struct Lab {
    site: Arc<Site>,
    /// The fence device's FIFO.
    requests: File,
    /// The thread that runs the clients and the fence device.
    thread: Option<JoinHandle<()>>,
}

/// Returns whether the hosts would not find `program`.
pub(crate) fn is_missing(program: &str) -> bool {
    let mut shell = process::command("/bin/sh");
    process::succeed(shell.args(["-c", "command -v \"$0\"", program])).is_err()
}

/// Checks that this machine has the programs for a test of `subject`, and allows a lab.
pub(crate) fn check(subject: &Subject) -> Result<()> {
    if let Some(tool) = TOOLS.into_iter().find(|tool| is_missing(tool)) {
        return Err(failed("create throw-away hosts", format!("{tool} is not on the PATH"))
            .help("install util-linux, iproute2 and coreutils"));
    }
    if let Some(program) = subject.programs().into_iter().find(|it| is_missing(it)) {
        let what = format!("test {}", subject.name());
        return Err(failed(what, format!("{program} is not installed"))
            .help("install it on this host, or add its folder to the PATH"));
    }
    let lab = Lab::create(subject, Mode::Histories, &[])?;
    let mut first = lab.add_bridge(0).and_then(|()| lab.add_machine(None));
    first = first.and_then(|host| lab.must(host, "quorate --version").map(|_| host));
    let host = first.map_err(|failure| failure.help(REQUIREMENTS))?;
    if subject.chain().is_some() {
        let help =
            "a chain's bans and faults need a kernel with nftables; run `modprobe nf_tables`";
        lab.must(host, "nft add table ip lab").map_err(|failure| failure.help(help))?;
    }
    Ok(())
}

const REQUIREMENTS: &str = "a test needs Linux 5.11 or later with user namespaces, overlayfs, veth and \
    bridges. Check the sysctls user.max_user_namespaces, kernel.unprivileged_userns_clone and \
    kernel.apparmor_restrict_unprivileged_userns, or run it as root; a container must be privileged";

impl Lab {
    /// Creates a lab without hosts. Like the data directories, those in `private` start empty.
    fn create(subject: &Subject, mode: Mode, private: &[PathBuf]) -> Result<Self> {
        let data =
            Vec::from_iter(subject.members().iter().map(|it| PathBuf::from(subject.data(it))));
        let needed = [process::search_path(), subject.temporary_files()].concat();
        let create = || {
            let mut view = View::survey(&[&data[..], private].concat(), &needed)?;
            view.add_boot_directories();
            let sandbox = Sandbox::create(view, subject.chain().is_some())?;
            let site = Arc::new(Site {
                subject: subject.clone(),
                mode,
                number: OnceLock::new(),
                created: Instant::now(),
                rack: Mutex::default(),
                clients: Clients::default(),
                logs: Logs::create(&sandbox)?,
                expires_early: AtomicBool::new(false),
                agentless: Mutex::default(),
                is_closed: AtomicBool::new(false),
                sandbox,
            });
            site.install_controls()?;
            let requests = site.install_fence()?;
            let (own, queue) = (Arc::clone(&site), requests.try_clone()?);
            let thread = thread::Builder::new().spawn(move || {
                thread::scope(|scope| {
                    scope.spawn(|| own.serve_fence(queue));
                    own.serve_clients(scope);
                });
            })?;
            std::io::Result::Ok(Self { site, requests, thread: Some(thread) })
        };
        create().map_err(|why| failed("create throw-away hosts", why).help(REQUIREMENTS))
    }

    /// Starts `subject` on its hosts, guarded by what `init` writes, and waits until every member holds
    /// a first write. The first hosts have the members, and the next three any dedicated coordinators. The
    /// clients are paused. If it fails and `keeps_logs`, the failure names a folder with the logs.
    pub(crate) fn deploy(subject: &Subject, shape: Shape, keeps_logs: bool) -> Result<Self> {
        Self::set_up(subject, Mode::Histories, keeps_logs, |site| site.install(shape, None))
    }

    /// Starts a chain, guarded by what `init` writes, and waits until every validator has a block. The
    /// first three validators' hosts have the coordinators.
    pub(crate) fn deploy_chain(
        subject: &Subject,
        topology: Topology,
        keeps_logs: bool,
    ) -> Result<Self> {
        Self::set_up(subject, Mode::Histories, keeps_logs, |site| site.install_chain(topology))
    }

    /// Starts one of the two clusters for everyday events, on shared hosts and prepared for `event`.
    pub(crate) fn deploy_twin(
        subject: &Subject,
        mode: Mode,
        event: Option<&TestEvent>,
    ) -> Result<Self> {
        Self::set_up(subject, mode, true, |site| {
            if subject.chain().is_some() {
                return site.install_chain(Topology::FOUR);
            }
            site.install(Shape { layout: Layout::Shared, members: 3, expires_early: false }, event)
        })
    }

    fn set_up(
        subject: &Subject,
        mode: Mode,
        keeps_logs: bool,
        install: impl FnOnce(&Site) -> Result<()>,
    ) -> Result<Self> {
        let tryout = subject.tryout.get_or_init(|| Tryout::run(subject)).clone()?;
        let lab = Self::create(subject, mode, &tryout.private)?;
        lab.progress("creating the hosts");
        install(&lab.site).map_err(|failure| lab.give_up(failure, keeps_logs))?;
        Ok(lab)
    }

    /// Adds the log of a member that has ended to a failure of the setup, and the folder with all logs.
    fn give_up(&self, mut failure: Failure, keeps_logs: bool) -> Failure {
        let mut ended = self.hosts().into_iter().filter(|host| !self.member_runs(*host));
        if let Some(log) = ended.find_map(|host| self.member_log(host)) {
            failure.message += &format!("\n{log}");
        }
        if !keeps_logs {
            return failure;
        }
        let kept = self.keep_logs();
        self.keep_open(&failure.message);
        match kept {
            Ok(folder) => {
                let folder = folder.display();
                failure.help(format!("the logs are in {folder}")).with("logs", folder)
            }
            Err(other) => failure.help(other.message.clone()),
        }
    }
}

impl Deref for Lab {
    type Target = Site;

    fn deref(&self) -> &Site {
        &self.site
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        self.site.is_closed.store(true, SeqCst);
        self.site.sandbox.kill();
        // The line wakes the fence device.
        if self.requests.write_all(b"\n").is_ok() {
            drop(self.thread.take().map(JoinHandle::join));
        }
    }
}
