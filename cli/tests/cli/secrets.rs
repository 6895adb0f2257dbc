//! Commands stay on their hosts, and in files that only their owner can read.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};

use crate::support::{quorate, text};

const MEMBERS: &str = "n1=127.0.0.1:9001,n2=127.0.0.2:9002,n3=127.0.0.3:9003";
/// A FAKE system, which is sealed while its data directory has the file `sealed`.
const SYSTEM: &str = r#"
port = 9000
data = "DIRECTORY"
probe = "true"
command = "sleep 60"
functions = "password=hunter2"
[read]
running = """
cat /proc/$$/cmdline >{data}/arguments
echo participating=yes
if test -e {data}/sealed; then echo cause=sealed; fi"""
[alone]
arguments = ["--alone"]
[cause.sealed]
detail = "it is sealed"
cure = "unseal it"
command = "cat /proc/$$/cmdline >>{data}/arguments && test $password = hunter2 && rm {data}/sealed"
"#;

/// Runs `init` for the fake system, whose data is in the returned directory.
fn deployment() -> tempfile::TempDir {
    let directory = tempfile::tempdir().expect("a directory");
    let (prod, system) = (directory.path().join("prod"), directory.path().join("store.toml"));
    let data = directory.path().join("data");
    fs::create_dir(&data).expect("a directory");
    fs::write(&system, SYSTEM.replace("DIRECTORY", text(&data))).expect("a file");
    let init = ["init", text(&prod), "--network", "q.org", "--cluster", "kv", "--members", MEMBERS];
    quorate(&[&init[..], &["--system", text(&system)]].concat()).good();
    directory
}

#[test]
fn init_copies_a_command_only_into_files_that_no_other_user_can_read() {
    let directory = deployment();
    let (mut left, mut copies) = (vec![directory.path().join("prod")], 0);
    while let Some(path) = left.pop() {
        if path.is_dir() {
            left.extend(fs::read_dir(path).expect("a list").map(|it| it.expect("a name").path()));
        } else if fs::read_to_string(&path).is_ok_and(|text| text.contains("hunter2")) {
            let mode = fs::metadata(&path).expect("a file").permissions().mode();
            assert_eq!(mode & 0o077, 0, "{}", path.display());
            copies += 1;
        }
    }
    assert!(copies >= 4, "{copies}");
}

#[test]
fn a_cure_runs_from_the_hosts_own_file_and_only_while_its_cause_applies() {
    let directory = deployment();
    let config = directory.path().join("prod/agent-n1/agent.toml");
    let cure = |words: &[&str]| {
        quorate(&[&["agent", "cure", "--config", text(&config)], words].concat()).good()
    };
    let sealed = directory.path().join("data/sealed");
    assert!(cure(&["sealed"]).contains("nothing was run"));
    fs::write(&sealed, "").expect("a file");
    assert!(cure(&["other"]).contains("nothing was run"));
    assert!(cure(&["sealed", "--dry-run"]).contains("rm ") && sealed.exists());
    assert!(cure(&["sealed"]).contains("has run") && !sealed.exists());
    let arguments = fs::read_to_string(directory.path().join("data/arguments")).expect("a file");
    assert!(arguments.matches("/bin/sh").count() == 2 && !arguments.contains("hunter2"));
}

#[test]
#[ignore = "needs root"]
fn root_runs_a_cure_as_the_user_who_can_edit_it() {
    let directory = deployment();
    fs::write(directory.path().join("data/sealed"), "").expect("a file");
    let mut chown = quorate_harness::process::isolated("chown");
    assert!(chown.args(["-R", "65534", text(directory.path())]).status().expect("chown").success());
    let config = directory.path().join("prod/agent-n1/agent.toml");
    assert!(
        quorate(&["agent", "cure", "sealed", "--config", text(&config)]).good().contains("has run")
    );
    let written = fs::metadata(directory.path().join("data/arguments")).expect("a file");
    assert_eq!(written.uid(), 65534);
}
