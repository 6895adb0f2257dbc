//! Faults of the file system that holds a member's data: it fills up, or becomes slow.

use std::fs::{self, File};
use std::io;
use std::time::Duration;

use quorate_proto::shell;
use rustix::fs::statvfs;

use super::{Host, Result, Site, failed, process, view};

/// The room that a volume keeps when it shrinks, because the member may be writing.
const SLACK_BYTES: u64 = 32 << 20;
const SLOW_CALLS: &str = "write,writev,pwrite64,pwritev,fsync,fdatasync";
const DELAY: Duration = Duration::from_secs(1);

impl Site {
    /// Fills the volume of `host` with a file beside the data, until a write fails with ENOSPC.
    pub(crate) fn fill_disk(&self, host: Host) -> Result<()> {
        let volume = self.sandbox.volume(&host.to_string());
        let fill = || {
            let facts = statvfs(&volume)?;
            let size = (facts.f_blocks - facts.f_bfree) * facts.f_frsize + SLACK_BYTES;
            self.sandbox.mount_volume(&host.to_string(), &format!("remount,size={size}"))?;
            match io::copy(&mut io::repeat(0), &mut File::create_new(volume.join("ballast"))?) {
                Err(error) if error.kind() == io::ErrorKind::StorageFull => Ok(()),
                other => other.map(drop),
            }
        };
        self.note(format_args!("{host}: the disk fills"));
        fill().map_err(|why| failed(format_args!("fill the disk of {host}"), why))
    }

    /// Ends [`Self::fill_disk`].
    pub(crate) fn free_disk(&self, host: Host) -> Result<()> {
        self.note(format_args!("{host}: the disk has room again"));
        fs::remove_file(self.sandbox.volume(&host.to_string()).join("ballast"))
            .and_then(|()| self.sandbox.mount_volume(&host.to_string(), "remount,size=50%"))
            .map_err(|why| failed(format_args!("free the disk of {host}"), why))
    }

    /// Delays each write and flush of the data files that the member has open. It returns after
    /// `span`, or when the member has ended.
    pub(crate) fn slow_disk(&self, host: Host, span: Duration) -> Result<()> {
        let what = format!("slow down the disk of {host}");
        let first = self.first_process(host).ok_or_else(|| failed(&what, "the host is off"))?;
        let pids = Vec::from_iter(self.member_processes(host).iter().map(ToString::to_string));
        let patterns = self.all_data(host)?.into_iter().map(|directory| {
            let path = view::resolve(directory.as_ref());
            format!("*{}/*", shell::command([path.components().as_path().display().to_string()]))
        });
        let script = format!(
            r#"for pid in {pids}; do for link in /proc/$pid/fd/*; do
    file=$(readlink $link); case $file in {patterns}) set -- "$@" -P "$file" ;; esac
done; done
[ $# -gt 0 ] || {{ echo 'the member has no open file in its data directories'; exit 1; }}
timeout -s KILL {seconds} strace -f -qq -o /dev/null -e trace={SLOW_CALLS} \
    -e inject={SLOW_CALLS}:delay_enter={micros} "$@" -p '{pids}' || [ $? = 137 ]"#,
            pids = pids.join(" "),
            patterns = Vec::from_iter(patterns).join(" | "),
            seconds = span.as_secs(),
            micros = DELAY.as_micros(),
        );
        self.note(&what);
        // The lab's root may trace a process that is not its child, also under Yama.
        let mut tracer = self.sandbox.as_root(first, "--pid");
        tracer.args(["unshare", "--mount-proc", "sh", "-c", &script]);
        process::succeed(&mut tracer).map_err(|why| failed(&what, why))
    }
}
