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

use super::{Site, WITHIN, assert_effective, assert_fails, redis, run};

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
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// A site whose agent n1 has its data and its log on a small ext4, with a service that saves there.
struct Volume {
    _service: Daemon,
    /// Dropped before the site, whose folder holds it.
    _mount: Mount,
    site: Site,
    path: PathBuf,
    /// The service's port.
    port: u16,
}

impl Volume {
    fn new() -> Self {
        let mut site = Site::bare(&["s38"]);
        let (root, port) = (site.dir.path().to_owned(), ports::block(1));
        let (image, path) = (root.join("image").display().to_string(), root.join("volume"));
        run(&["mkfs.ext4", "-q", "-m", "0", "-b", "4096", "-N", "512", &image, "128M"]);
        let mount = Mount::new(&["-o", "loop", &image], &path);
        let logs = path.join("logs");
        std::fs::create_dir(&logs).expect("a folder");

        let mut server = Command::new("redis-server");
        server.args(["--bind", "127.0.0.1", "--port", &port.to_string(), "--dir"]).arg(&path);
        let service = Daemon::spawn(&mut server, &root.join("service.log")).expect("redis-server");
        wait_until("the service saves", WITHIN, || redis(port, &["save"]) == "OK");

        site.guarded.kill_agent(0);
        for (old, new) in [(site.data_dir(0), "agent"), (root.join("agent-n1.log"), "agent.log")] {
            run(&["mv", &old.display().to_string(), &path.join(new).display().to_string()]);
            symlink(path.join(new), old).expect("a link");
        }
        let tables = format!(
            "[adapter.host.clean.logs]\nfolder = {logs:?}\npattern = \"*.log.*\"\n\
             older_than = \"7d\"\nmin_free_mib = 10\n\
             check = [\"redis-cli\", \"-e\", \"-p\", \"{port}\", \"save\"]\n"
        );
        site.configure(0, &tables);
        site.operators().await_members();
        Self { _service: service, _mount: mount, site, path, port }
    }

    fn service_saves(&self) -> bool {
        redis(self.port, &["save"]) == "OK"
    }

    fn record(&self) -> String {
        let record = self.path.join("agent/evidence/cache/1-clean-disk.json");
        std::fs::read_to_string(record).expect("the record")
    }
}

#[test]
#[ignore = "needs root, a loop device and redis-server"]
fn a_full_disk_that_holds_the_agents_own_journal_is_cleaned_unattended() {
    clean_a_full_disk(false);
}

#[test]
#[ignore = "needs root, a loop device and redis-server"]
fn an_agent_starts_on_a_full_disk_and_cleans_it() {
    clean_a_full_disk(true);
}

fn clean_a_full_disk(restarts_agent: bool) {
    let mut disk = Volume::new();
    let (volume, logs) = (disk.path.clone(), disk.path.join("logs"));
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

    if restarts_agent {
        disk.site.guarded.kill_agent(0);
    }
    // The log ends with a block, so that not even one more line fits.
    let log = File::options().append(true).open(volume.join("agent.log")).expect("the log");
    let length = log.metadata().expect("its length").len();
    let rest = usize::try_from(length.next_multiple_of(4_096) - length).expect("a length");
    (&log).write_all(&vec![b'\n'; rest]).expect("space");
    let mut filler = File::create(volume.join("filler")).expect("a file");
    assert!(take_space(&mut filler, 128 << 20) < 128 << 20);
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _ends = SetOnDrop(&is_over);
        // Like a service that keeps logging, this takes the space that becomes free.
        scope.spawn(|| {
            let mut left = 12 << 20;
            while left > 0 && !is_over.load(Ordering::Relaxed) {
                left -= take_space(&mut filler, left.min(256 << 10));
                std::thread::sleep(Duration::from_millis(50));
            }
        });
        wait_until("the service cannot save", WITHIN, || !disk.service_saves());
        if restarts_agent {
            disk.site.guarded.restart_agent(0, &disk.site.prefix);
        }
        assert_eq!(disk.site.operators().await_end("1"), "EFFECTIVE");
    });

    assert!(old.iter().all(|path| !path.exists()));
    assert!(kept.iter().all(|path| path.exists()));
    assert!(disk.service_saves());
    assert!(disk.record().contains("b/b.log.9"));
}

#[test]
#[ignore = "needs root, a loop device and redis-server"]
fn a_disk_without_a_free_inode_is_cleaned() {
    let disk = Volume::new();
    let old = SystemTime::now() - Duration::from_secs(30 * 86_400);
    let create = |n| File::create(disk.path.join(format!("logs/a.log.{n}"))).ok();
    (0..).map_while(create).for_each(|file| file.set_modified(old).expect("a time"));
    assert!(!disk.service_saves());
    assert_effective(disk.site.operators().one("clean-disk member:n1 --playbook s38"));
    assert!(disk.service_saves());
    assert!(disk.record().contains("0 inodes are free"));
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
#[ignore = "needs redis-server"]
fn cleaning_spares_the_directories_that_other_settings_name() {
    let mut site = Site::bare(&[]);
    let volume = site.dir.path().join("volume");
    let [old, data, scratch] = ["export.rdb", "redis/appendonlydir/base.rdb", "scratch/dump.rdb"]
        .map(|name| write(&volume.join(name), 0, 30));
    let tables = format!(
        "[adapter.data]\ndirectory = {:?}\nscratch_dir = {:?}\n\
         [adapter.host.clean.dumps]\nfolder = {volume:?}\npattern = \"*.rdb\"\n\
         older_than = \"7d\"\nmin_free_mib = 100000000\n",
        volume.join("redis"),
        volume.join("scratch"),
    );
    site.configure(0, &tables);
    site.operators().await_members();
    // No volume has that much space, so the rule applies and misses its goal.
    assert_fails(site.operators().two("clean-disk member:n1"), "ineffective");
    assert!(!old.exists() && data.exists() && scratch.exists());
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
    site.follow("Care for a host");
    assert!(!old.exists() && site.accepts_writes(1));
}

#[test]
#[ignore = "needs root and redis-server"]
fn a_member_whose_disk_is_full_is_not_stopped_for_a_restart() {
    let mut site = Site::bare(&[]);
    let path = site.dir.path().join("volume");
    let _mount = Mount::new(&["-t", "tmpfs", "-o", "size=1m", "tmpfs"], &path);
    take_space(&mut File::create(path.join("filler")).expect("a file"), 2 << 20);
    let directory = format!("QUORATE__GATE__DIRECTORY={}", path.display());
    site.guarded.restart_agent(0, &["env".to_owned(), directory]);
    let deployment = &site.guarded.deployment;
    wait_until("status names the cause", WITHIN, || {
        deployment.json(&["status"]).to_string().contains("disk-full")
    });
    let before = deployment.pid("n1");
    let refused = deployment.quorate(&["restart", "n1", "--reason", "upgrade", "--confirm"]);
    let said = String::from_utf8_lossy(&[refused.stdout, refused.stderr].concat()).into_owned();
    assert!(!refused.status.success() && said.contains("can-start"), "{said}");
    assert_eq!(deployment.pid("n1"), before);
}
