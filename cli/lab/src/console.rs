//! The person who runs a test: its progress, and a shell on the hosts of a failed deployment.

use std::fmt::{Debug, Display};
use std::io;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use quorate_proto::shell;

use super::{Host, Site};

const POLL: Duration = Duration::from_millis(200);

/// Shows text to the person who runs a test.
pub trait Screen: Debug + Send + Sync {
    /// Shows a line of progress, which a script may do without.
    fn progress(&self, line: &str);
    /// Shows lines that the person must see.
    fn announce(&self, lines: &str);
}

/// The terminal that all labs of one run share.
#[derive(Debug)]
pub struct Console {
    screen: Box<dyn Screen>,
    began: Instant,
    /// The number of labs so far.
    labs: AtomicUsize,
    /// Whether the next lab that fails stays open.
    keeps_open: AtomicBool,
}

impl Console {
    /// Creates the console. With `keeps_open`, the first lab that fails stays open.
    pub fn new(screen: Box<dyn Screen>, keeps_open: bool) -> Self {
        let (labs, keeps_open) = (AtomicUsize::new(0), AtomicBool::new(keeps_open));
        Self { screen, began: Instant::now(), labs, keeps_open }
    }
}

impl Site {
    /// Adds a line to the transcript, and shows it.
    pub(crate) fn progress(&self, text: impl Display) {
        self.note(&text);
        let Some(console) = &self.subject.console else { return };
        let number = self.number.get_or_init(|| console.labs.fetch_add(1, SeqCst) + 1);
        let seconds = console.began.elapsed().as_secs();
        let time = format!("{}:{:02}", seconds / 60, seconds % 60);
        console.screen.progress(&format!("{time:>6} [{number}] {text}"));
    }

    /// If the person has asked for it, offers a shell on the hosts and waits until they are done.
    pub(crate) fn keep_open(&self, cause: &str) {
        let console = self.subject.console.as_ref();
        let Some(console) = console.filter(|it| it.keeps_open.swap(false, SeqCst)) else { return };
        self.pause_clients();
        // The script names process ids, so it lies where it vanishes with those processes.
        let (path, (script, hosts)) = (self.sandbox.path("shell"), self.shell_script());
        if let Err(why) = std::fs::write(&path, script) {
            console.screen.announce(&format!("cannot keep the deployment open: {why}"));
            return;
        }
        console.screen.announce(&format!(
            "\nThe test has failed: {cause}\n\n\
             The deployment stays open, with its clients paused. In another terminal, run:\n  \
             sh {path} HOST [COMMAND]\nThe hosts with power are {hosts}.\n\
             To close the deployment, press Enter here or remove that script.",
            path = path.display(),
        ));
        let (sender, enter) = mpsc::channel();
        // The end of the input closes nothing, because a job in the background has no input.
        std::thread::spawn(move || {
            io::stdin().read_line(&mut String::new()).is_ok_and(|length| length > 0)
                && sender.send(()).is_ok()
        });
        while path.exists() && enter.try_recv().is_err() {
            std::thread::sleep(POLL);
        }
    }

    /// Returns the script that enters a host, and a list of the names that it takes.
    fn shell_script(&self) -> (String, String) {
        let (mut cases, mut listed) = (String::new(), Vec::new());
        for host in [Host::WORKSTATION].into_iter().chain(self.hosts()) {
            let Some(pid) = self.first_process(host) else { continue };
            let member = self.member(host).filter(|member| self.host_of(member) == Some(host));
            let command = self.enter(host, pid);
            let variables = command.get_envs().filter_map(|(name, value)| {
                Some(format!("{}={}", name.to_string_lossy(), value?.to_string_lossy()))
            });
            let words = [command.get_program()].into_iter().chain(command.get_args());
            let words = variables.chain(words.map(|word| word.to_string_lossy().into_owned()));
            cases += &format!(
                "{host}{}) exec env -i TERM=\"$TERM\" {} env --default-signal=INT PS1='{host}$ ' \"$@\" ;;\n",
                member.map(|member| format!("|{member}")).unwrap_or_default(),
                shell::command(words),
            );
            listed.push(member.map_or(host.to_string(), |member| format!("{host} ({member})")));
        }
        let listed = listed.join(", ");
        // Ctrl-C must end the command on the host, and not the nsenter that waits for its shell.
        let script = format!(
            "host=$1\n[ $# = 0 ] || shift\n[ $# != 0 ] || set -- sh +m\ntrap '' INT\n\
             case $host in\n{cases}esac\necho 'name one of the hosts: {listed}' >&2\nexit 2\n"
        );
        (script, listed)
    }
}
