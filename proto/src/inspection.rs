//! The checks that every daemon makes of its own host for `quorate doctor`.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use quorate_attest::id::Digest;
use quorate_attest::preflight::printable;
use quorate_attest::shell;
use rustix::fs::{Mode, OFlags};

use crate::pb::v1::{HostCheck, HostCheckResult, Inspection};
use quorate_platform::file;
use quorate_platform::tls::{self, CertificateInfo, TlsMaterial};

/// The most checks of one inspection. The least severe are replaced by one that has their worst result.
pub const CHECKS_MAX: usize = 32;
/// The first part of the name of a [`HostCheck::not_tried`].
pub const NOT_TRIED: &str = "not-tried";
/// The longest fact or fix, in bytes.
const TEXT_BYTES_MAX: usize = 600;
const NAME_BYTES_MAX: usize = 64;
const DAY_SECONDS: u64 = 86_400;
/// A certificate that expires sooner is a warning.
const EXPIRY_WARNING: Duration = Duration::from_secs(30 * DAY_SECONDS);
/// Less free space is a warning.
const FREE_WARNING_MIB: u64 = 512;
/// Less free space is a failure: a journal or a store may be unable to grow.
const FREE_MIN_MIB: u64 = 32;
/// Slower durable writes are a warning: they approach Raft's election timeout.
const FSYNC_WARNING: Duration = Duration::from_millis(250);
/// A slow write is repeated, so that a short burst of other writes causes no warning.
const FSYNC_ATTEMPTS: usize = 3;

impl HostCheck {
    /// Returns a check that passed.
    pub fn passed(name: &str, fact: impl Into<String>) -> Self {
        Self::new(HostCheckResult::Passed, name, fact, "")
    }

    /// Returns a check that needs attention.
    pub fn warning(name: &str, fact: impl Into<String>, fix: impl Into<String>) -> Self {
        Self::new(HostCheckResult::Warning, name, fact, fix)
    }

    /// Returns a check that failed.
    pub fn failed(name: &str, fact: impl Into<String>, fix: impl Into<String>) -> Self {
        Self::new(HostCheckResult::Failed, name, fact, fix)
    }

    /// Returns a check that could not be made.
    pub fn unknown(name: &str, fact: impl Into<String>, fix: impl Into<String>) -> Self {
        Self::new(HostCheckResult::Unspecified, name, fact, fix)
    }

    /// Returns a warning that the steps behind the check `name` have not run on this host.
    pub fn not_tried(name: &str, why: &str, fix: impl Into<String>) -> Self {
        Self::warning(&format!("{NOT_TRIED}:{name}"), format!("not tried: {why}"), fix)
    }

    /// Returns a check with any result.
    pub fn new(
        result: HostCheckResult,
        name: &str,
        fact: impl Into<String>,
        fix: impl Into<String>,
    ) -> Self {
        Self { name: name.to_owned(), result: result.into(), fact: fact.into(), fix: fix.into() }
    }
}

impl Inspection {
    /// Returns an inspection of this machine with `checks`.
    pub fn of_this_host(checks: Vec<HostCheck>) -> Self {
        let boot = file::read("/proc/sys/kernel/random/boot_id", file::LINE_BYTES_MAX).ok();
        let machine = boot.map(|id| Digest::of(&id).to_string()).unwrap_or_default();
        Self { checks, machine, ..Self::default() }
    }

    /// Escapes the texts and cuts them, visibly, to the limits of the message.
    #[must_use]
    pub fn bounded(mut self) -> Self {
        if self.checks.len() > CHECKS_MAX {
            self.checks.sort_by_key(|check| match check.result() {
                HostCheckResult::Failed => 0,
                HostCheckResult::Unspecified => 1,
                HostCheckResult::Warning => 2,
                HostCheckResult::Passed => 3,
            });
            let rest = self.checks.split_off(CHECKS_MAX - 1);
            let names: BTreeSet<&str> = rest.iter().map(|check| check.name.as_str()).collect();
            let names = Vec::from_iter(names).join(", ");
            let fact = format!("{} further checks did not fit: {names}", rest.len());
            let worst = rest.first().map_or(HostCheckResult::Passed, HostCheck::result);
            self.checks.push(HostCheck::new(worst, "inspection", fact, "fix the others first"));
        }
        let cut = |text: &mut String, max| {
            if !text.is_empty() {
                *text = printable(text, max);
            }
        };
        for check in &mut self.checks {
            cut(&mut check.name, NAME_BYTES_MAX);
            cut(&mut check.fact, TEXT_BYTES_MAX);
            cut(&mut check.fix, TEXT_BYTES_MAX);
        }
        cut(&mut self.machine, 2 * NAME_BYTES_MAX);
        self
    }
}

/// Formats an error with those of its causes that its message does not contain.
pub fn causes(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(error.source(), |cause| cause.source());
    causes.map(ToString::to_string).fold(error.to_string(), |text, cause| {
        if text.contains(&cause) { text } else { format!("{text}: {cause}") }
    })
}

/// Checks the free space on the volume of `directory`.
pub fn disk(directory: &Path) -> HostCheck {
    let shown = directory.display();
    let free = match rustix::fs::statvfs(directory) {
        Ok(volume) => volume.f_bavail.saturating_mul(volume.f_frsize) >> 20,
        Err(why) => {
            let fact = format!("cannot measure the free space of {shown}: {why}");
            return HostCheck::unknown("disk", fact, "check that its volume is mounted");
        }
    };
    let (fact, fix) = (format!("{free} MiB are free in {shown}"), "free space or grow the volume");
    match free {
        ..FREE_MIN_MIB => HostCheck::failed("disk", fact, fix),
        FREE_MIN_MIB..FREE_WARNING_MIB => HostCheck::warning("disk", fact, fix),
        _ => HostCheck::passed("disk", fact),
    }
}

/// Checks the time that a durable write takes in `directory`. The file has no name, so none remains.
///
/// Returns `None` if the file system has no such files or refuses the write, which other checks report.
pub fn fsync(directory: &Path) -> Option<HostCheck> {
    let fastest = || -> std::io::Result<Duration> {
        let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC;
        let mut file = File::from(rustix::fs::open(directory, flags, Mode::RUSR | Mode::WUSR)?);
        let mut fastest = Duration::MAX;
        for _ in 0..FSYNC_ATTEMPTS {
            let began = Instant::now();
            file.write_all(&[0; 4096])?;
            file.sync_data()?;
            fastest = fastest.min(began.elapsed());
            if fastest <= FSYNC_WARNING {
                break;
            }
        }
        Ok(fastest)
    };
    fastest().ok().map(|time| judge_fsync(directory, time))
}

fn judge_fsync(directory: &Path, time: Duration) -> HostCheck {
    let fact = format!("a durable write takes {} ms in {}", time.as_millis(), directory.display());
    if time > FSYNC_WARNING {
        return HostCheck::warning("fsync", fact, "use a faster disk, or one with less other load");
    }
    HostCheck::passed("fsync", fact)
}

/// Checks the validity of a TLS certificate and of its authority.
///
/// `files` are the certificate, its key and the authorities. A running daemon passes `in_use`,
/// because it presents the certificate that it has loaded, not the file.
pub fn certificates(in_use: Option<&TlsMaterial>, files: [&Path; 3]) -> Vec<HostCheck> {
    let [certificate, key, authorities] = files;
    let folder = file::parent(certificate).to_string_lossy();
    let renew = format!(
        "run `quorate apply` where the authority is, then `quorate up` on each host; or by hand \
         `{} --authority CA_DIR`, and send a running daemon SIGHUP",
        shell::command(["quorate", "tls", "renew", &folder])
    );
    let loaded =
        in_use.cloned().map_or_else(|| TlsMaterial::load(certificate, key, authorities), Ok);
    let chain: Vec<CertificateInfo> = match loaded {
        Ok(material) => {
            material.chain_in_use().iter().filter_map(|it| CertificateInfo::of(it).ok()).collect()
        }
        Err(why) => {
            let fix = "correct the file or its permissions";
            return vec![HostCheck::failed("certificate", causes(&why), fix)];
        }
    };
    let mut checks =
        vec![validity("certificate", chain.iter().min_by_key(|it| it.not_after), &renew)];
    let trusted = tls::certificates(authorities).unwrap_or_default();
    let issuer = trusted
        .iter()
        .filter_map(|it| CertificateInfo::of(it).ok())
        .filter(|it| chain.iter().any(|own| own.issuer == it.subject))
        .max_by_key(|it| it.not_after);
    let rotate = "create another with `quorate tls create-authority`, and add it to `authorities` in quorate.toml";
    checks.push(validity("authority", issuer.as_ref(), rotate));
    if in_use.is_some_and(TlsMaterial::is_unpinned) {
        let fact =
            "the charter pins another authority for this name, or the certificate has expired";
        checks.push(HostCheck::failed("pinned-authority", fact, renew));
    }
    checks
}

fn validity(name: &str, certificate: Option<&CertificateInfo>, fix: &str) -> HostCheck {
    let Some(certificate) = certificate else {
        let fact = format!("the TLS {name} is not among the readable certificates");
        return HostCheck::unknown(name, fact, "check that ca.pem holds the issuer of tls.pem");
    };
    if certificate.not_before > SystemTime::now() {
        let fact = format!("the TLS {name} is not valid yet");
        return HostCheck::failed(name, fact, "correct the clock of this host or of its issuer");
    }
    expiry(name, &format!("the TLS {name}"), certificate.not_after, fix)
}

/// Returns the check `name` of the certificate `subject`, which is valid until `end`.
pub fn expiry(name: &str, subject: &str, end: SystemTime, fix: &str) -> HostCheck {
    let days = |span: Duration| match span.as_secs() / DAY_SECONDS {
        0 => "less than a day".to_owned(),
        1 => "1 day".to_owned(),
        days => format!("{days} days"),
    };
    match end.duration_since(SystemTime::now()) {
        Err(past) => {
            let fact = format!("{subject} expired {} ago", days(past.duration()));
            HostCheck::failed(name, fact, fix)
        }
        Ok(left) => {
            let fact = format!("{subject} expires in {}", days(left));
            if left < EXPIRY_WARNING {
                HostCheck::warning(name, fact, fix)
            } else {
                HostCheck::passed(name, fact)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_overfull_inspection_keeps_its_worst_result() {
        let (passed, warning) = (HostCheck::passed("a", "x"), HostCheck::warning("b", "x", "y"));
        let failed = HostCheck::failed("c", "x", "y");
        for (many, last) in [(&passed, &passed), (&warning, &failed), (&failed, &failed)] {
            let checks = [vec![many.clone(); 40], vec![last.clone()]].concat();
            let checks = Inspection { checks, ..Inspection::default() }.bounded().checks;
            assert_eq!((checks.len(), &checks[0]), (CHECKS_MAX, last));
            assert_eq!(checks[CHECKS_MAX - 1].result(), many.result());
        }
    }

    #[test]
    fn a_slow_disk_is_a_warning() {
        let result = |ms| judge_fsync(Path::new("data"), Duration::from_millis(ms)).result();
        assert_eq!([result(250), result(251)], [HostCheckResult::Passed, HostCheckResult::Warning]);
    }
}
