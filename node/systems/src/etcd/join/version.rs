//! Whether this host's etcd is new enough to join.
//!
//! A cluster runs at the lowest minor release among its members, and an older etcd exits when it joins.
//! That happens if a new host installs the distribution's package after the cluster was upgraded.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_member::host::program::{Output, Program, Stdout};

use super::cluster::Cluster;

const ELF_MAGIC: [u8; 4] = *b"\x7fELF";
const ANSWER_BYTES_MAX: usize = 4_096;

/// Returns the obstacle if `program` is older than every living member. An unknown version is none.
pub(super) async fn too_old(program: &Path, cluster: &Cluster, within: Duration) -> Option<String> {
    let living = Vec::from_iter(cluster.living.iter().map(|one| one.status.version.as_str()));
    obstacle(program, &installed(program.to_owned(), within).await?, &living)
}

async fn installed(program: PathBuf, within: Duration) -> Option<String> {
    let command = Program {
        stdout: Stdout::Answer { limit: ANSWER_BYTES_MAX },
        clears_environment: true,
        ..Program::new([&program]).args(["--version"])
    };
    // A wrapper script might ignore the flag, and start the member past its gate.
    if !quorate_platform::blocking::run(move || is_executable_image(&program)).await.ok()? {
        return None;
    }
    let answer = command.ask(within).await.and_then(Output::answer).ok()?;
    let answer = String::from_utf8_lossy(&answer);
    Some(answer.lines().next()?.strip_prefix("etcd Version: ")?.to_owned())
}

fn is_executable_image(program: &Path) -> bool {
    let mut magic = [0; ELF_MAGIC.len()];
    File::open(program).and_then(|mut file| file.read_exact(&mut magic)).is_ok()
        && magic == ELF_MAGIC
}

fn obstacle(program: &Path, own: &str, living: &[&str]) -> Option<String> {
    let (major, minor) = living.iter().map(|version| minor_release(version)).min()??;
    (minor_release(own)? < (major, minor)).then(|| {
        format!(
            "{} is etcd {own}, which cannot join a cluster that runs {major}.{minor}; install etcd \
             {major}.{minor} on this host",
            program.display()
        )
    })
}

fn minor_release(version: &str) -> Option<(u32, u32)> {
    let mut numbers = version.split('.').map(|number| number.parse().ok());
    Some((numbers.next()??, numbers.next()??))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn only_a_minor_release_below_that_of_every_member_is_too_old() {
        let obstacle = |own, living| obstacle(Path::new("/usr/bin/etcd"), own, living);
        assert_eq!(
            obstacle("3.4.23", &["3.10.0", "3.5.16"]).unwrap(),
            "/usr/bin/etcd is etcd 3.4.23, which cannot join a cluster that runs 3.5; install etcd \
             3.5 on this host"
        );
        for (own, living) in [
            ("3.5.0", &["3.5.16"][..]),
            ("3.6.0", &["3.5.16"]),
            ("3.4.23", &["3.5.16", "3.4.16"]),
            ("3.4.23", &["3.5.16", ""]),
            ("3.4.23", &[]),
            ("unknown", &["3.5.16"]),
        ] {
            assert_eq!(obstacle(own, living), None, "{own} and {living:?}");
        }
    }

    #[tokio::test]
    async fn a_wrapper_script_is_not_run() {
        let folder = tempfile::tempdir().unwrap();
        let script = folder.path().join("etcd");
        fs::write(&script, "#!/bin/sh\necho 'etcd Version: 3.4.23'\n").unwrap();
        fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
        assert_eq!(installed(script, Duration::from_secs(20)).await, None);
    }
}
