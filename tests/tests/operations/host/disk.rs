//! Cleaning a real file system that is full, and that also holds the agent's journal and records.

use std::fs::File;
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use quorate_harness::process::Daemon;
use quorate_harness::{ports, wait_until};

use super::{Site, WITHIN, assert_fails, redis, run};

/// A mount of this test, removed when dropped.
struct Mount(String);

impl Mount {
    fn new(source: &[&str], place: &Path) -> Self {
        std::fs::create_dir_all(place).expect("a mount point");
        let place = place.display().to_string();
        run(&[&["mount"], source, &[&place]].concat());
        Self(place)
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        drop(Command::new("umount").args(["--lazy", &self.0]).status());
    }
}

/// Writes a file of `mib` MiB that is `days` old.
fn write(path: &Path, mib: usize, days: u64) -> PathBuf {
    std::fs::create_dir_all(path.parent().expect("a folder")).expect("a folder");
    let mut file = File::create(path).expect("a file");
    file.write_all(&vec![1; mib << 20]).expect("space");
    file.set_modified(SystemTime::now() - Duration::from_secs(days * 86_400)).expect("a time");
    path.to_owned()
}

/// Appends to `file` until the disk is full or `most` bytes are written, and returns how many.
fn take_space(file: &mut File, most: usize) -> usize {
    for taken in (0..most).step_by(1_024) {
        if let Err(why) = file.write_all(&[1; 1_024]) {
            assert_eq!(why.kind(), ErrorKind::StorageFull);
            return taken;
        }
    }
    most
}

/// Sets a flag when dropped, also by a panic.
struct Ends<'a>(&'a AtomicBool);

impl Drop for Ends<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
#[ignore = "needs root, a loop device and redis-server"]
fn a_full_disk_that_holds_the_agents_own_journal_is_cleaned_unattended() {
    let mut site = Site::bare(&["s38"]);
    let (root, port) = (site.dir.path().to_owned(), ports::block(1));
    let (image, volume) = (root.join("image").display().to_string(), root.join("volume"));
    run(&["mkfs.ext4", "-q", "-m", "0", "-b", "4096", &image, "128M"]);
    let _volume = Mount::new(&["-o", "loop", &image], &volume);

    let logs = volume.join("logs");
    let old = [write(&logs.join("a.log.2"), 20, 8), write(&logs.join("b/b.log.9"), 20, 30)];
    let kept = [
        write(&logs.join("a.log"), 1, 30),
        write(&logs.join("a.log.1"), 1, 1),
        write(&logs.join("backups/.quorate-backups"), 0, 30),
        write(&logs.join("backups/n1/wal.log.1"), 1, 30),
        write(&volume.join("linked/c.log.1"), 1, 30),
        write(&volume.join("bound/d.log.1"), 1, 30),
    ];
    symlink(volume.join("linked"), logs.join("link")).expect("a link");
    let bound = volume.join("bound").display().to_string();
    let _bound = Mount::new(&["--bind", &bound], &logs.join("mount"));

    let mut server = Command::new("redis-server");
    server.args(["--bind", "127.0.0.1", "--port", &port.to_string(), "--dir"]).arg(&volume);
    let _server = Daemon::spawn(&mut server, &root.join("service.log")).expect("redis-server");
    wait_until("the service saves", WITHIN, || redis(port, &["save"]) == "OK");

    site.guarded.kill_agent(0);
    let (data, moved) = (site.data_dir(0), volume.join("agent"));
    run(&["mv", &data.display().to_string(), &moved.display().to_string()]);
    symlink(&moved, &data).expect("a link");
    let tables = format!(
        "[adapter.host.clean.logs]\nfolder = {logs:?}\npattern = \"*.log.*\"\nolder_than = \"7d\"\n\
         min_free_mib = 10\ncheck = [\"redis-cli\", \"-e\", \"-p\", \"{port}\", \"save\"]\n"
    );
    site.configure(0, &tables);
    site.operators().await_members();

    // The agent must even start on the full disk.
    site.guarded.kill_agent(0);
    let mut filler = File::create(volume.join("filler")).expect("a file");
    assert!(take_space(&mut filler, 128 << 20) < 128 << 20);
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _ends = Ends(&is_over);
        // Like a service that keeps logging, this takes the space that becomes free.
        scope.spawn(|| {
            let mut left = 12 << 20;
            while left > 0 && !is_over.load(Ordering::Relaxed) {
                left -= take_space(&mut filler, left.min(256 << 10));
                std::thread::sleep(Duration::from_millis(50));
            }
        });
        wait_until("the service cannot save", WITHIN, || redis(port, &["save"]) != "OK");
        site.restart_agent(0);
        assert_eq!(site.operators().await_end("1"), "EFFECTIVE");
    });

    assert!(old.iter().all(|path| !path.exists()));
    assert!(kept.iter().all(|path| path.exists()));
    assert_eq!(redis(port, &["save"]), "OK");
    let record = std::fs::read_to_string(moved.join("evidence/cache/1-clean-disk.json"));
    assert!(record.expect("the record").contains("b/b.log.9"));
}

#[test]
#[ignore = "needs redis-server"]
fn nothing_is_deleted_on_a_disk_with_enough_space() {
    let mut site = Site::bare(&[]);
    let old = write(&site.dir.path().join("logs/a.log.1"), 0, 30);
    site.configure(0, &site.redis_example(0).replace("min_free_mib = 512", "min_free_mib = 1"));
    site.operators().await_members();
    assert_fails(site.operators().two("clean-disk member:n1"), "1 are wanted");
    assert!(old.exists());
}

#[test]
#[ignore = "needs root and redis-server"]
fn the_how_to_cleans_a_disk_and_raises_a_limit() {
    let site = Site::new(&["s39"]);
    let logs = site.dir.path().join("logs");
    // Only touched pages take memory.
    let _volume = Mount::new(&["-t", "tmpfs", "-o", "size=520m", "tmpfs"], &logs);
    let old = write(&logs.join("redis.log.9"), 16, 30);
    assert_eq!(site.redis(1, &["config", "set", "maxmemory", "1"]), "OK");
    site.follow("care-for-a-host");
    assert!(!old.exists() && site.accepts_writes(1));
}
