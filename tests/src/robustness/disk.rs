//! Disk faults: a small volume that fills up, and failing fsyncs.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::fs::{FallocateFlags, fallocate};

use crate::process::Process;
use crate::scenario::copy_folder;

/// Room for a store, its ballast and its headroom; the image is sparse.
const IMAGE_BYTES: u64 = 512 << 20;

fn run(program: &str, words: &[&str]) -> Result<(), String> {
    let output = Command::new(program).args(words).output();
    let output = output.map_err(|error| format!("{program} does not run: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    Err(format!(
        "{program} {}: {}",
        words.join(" "),
        String::from_utf8_lossy(&output.stderr).trim()
    ))
}

/// An ext4 file system in a file. Dropping it unmounts it.
#[derive(Debug)]
pub struct SmallDisk {
    mounted: PathBuf,
}

impl SmallDisk {
    /// Moves the content of `folder` to its own volume. No process may use it meanwhile.
    pub fn under(folder: &Path) -> Result<Self, String> {
        let image = folder.with_extension("image");
        let file = File::create(&image).map_err(|error| error.to_string())?;
        file.set_len(IMAGE_BYTES).map_err(|error| error.to_string())?;
        let (image, path) = (image.display().to_string(), folder.display().to_string());
        run("mkfs.ext4", &["-q", "-m", "0", "-O", "^has_journal", &image])?;
        let content = folder.with_extension("content");
        std::fs::rename(folder, &content).expect("the content is put aside");
        std::fs::create_dir(folder).expect("the mount point");
        run("mount", &["-o", "loop", &image, &path])?;
        let disk = Self { mounted: folder.to_owned() };
        for entry in std::fs::read_dir(&content).expect("the content").flatten() {
            let (from, to) = (entry.path(), folder.join(entry.file_name()));
            if from.is_dir() {
                copy_folder(&from, &to);
            } else {
                std::fs::copy(&from, &to).expect("a copy");
            }
        }
        Ok(disk)
    }

    fn hog(&self) -> PathBuf {
        self.mounted.join("hog")
    }

    /// Takes every free block.
    pub fn fill(&self) {
        let hog = File::create(self.hog()).expect("the file that fills the disk");
        let mut size = 0;
        for step in [64 << 20, 1 << 20, 4 << 10] {
            while fallocate(&hog, FallocateFlags::empty(), size, step).is_ok() {
                size += step;
            }
        }
        assert!(size > 0, "the disk was full before");
    }

    /// Gives them back.
    pub fn clear(&self) {
        std::fs::remove_file(self.hog()).expect("the file that filled the disk");
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Lazily: a process that was killed a moment ago may still hold it.
        let _gone = run("umount", &["-l", &self.mounted.display().to_string()]);
    }
}

/// Replacements for `fsync` and `fdatasync` that fail while a file exists, and record each failure. They
/// wait while another file exists.
const SOURCE: &str = r#"
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

static int fails(void) {
    const char *path = getenv("FAILING_SYNC");
    const char *held = getenv("HELD_SYNC");
    while (held && access(held, F_OK) == 0) usleep(10000);
    int file = path ? open(path, O_WRONLY | O_APPEND | O_CLOEXEC) : -1;
    if (file < 0) return 0;
    if (write(file, "x", 1) < 0) { /* it fails all the same */ }
    close(file);
    errno = EIO;
    return 1;
}
int fsync(int fd) { return fails() ? -1 : ((int (*)(int))dlsym(RTLD_NEXT, "fsync"))(fd); }
int fdatasync(int fd) { return fails() ? -1 : ((int (*)(int))dlsym(RTLD_NEXT, "fdatasync"))(fd); }
"#;

/// A process whose fsyncs can be made to fail or to wait.
#[derive(Debug)]
pub struct FailingSync {
    file: PathBuf,
}

impl FailingSync {
    /// From its next start on the process, a dynamic program, syncs through a library that can fail.
    pub fn of(process: &mut Process) -> Result<Self, String> {
        let base = process.log_path();
        let (source, library) = (base.with_extension("c"), base.with_extension("so"));
        std::fs::write(&source, SOURCE).expect("the source");
        let (source, library) = (source.display().to_string(), library.display().to_string());
        run("cc", &["-shared", "-fPIC", "-O1", "-o", &library, &source, "-ldl"])?;
        let failing = Self { file: base.with_extension("fails") };
        let file = failing.file.display().to_string();
        let held = failing.file.with_extension("held").display().to_string();
        process.runs_with(&[("LD_PRELOAD", library), ("FAILING_SYNC", file), ("HELD_SYNC", held)]);
        Ok(failing)
    }

    /// Every sync waits from now on.
    pub fn hold(&self) {
        std::fs::write(self.file.with_extension("held"), "").expect("the file that makes it wait");
    }

    /// The waiting syncs go on.
    pub fn release(&self) {
        std::fs::remove_file(self.file.with_extension("held")).expect("the file that made it wait");
    }

    /// Every sync fails from now on.
    pub fn fail(&self) {
        std::fs::write(&self.file, "").expect("the file that makes it fail");
    }

    /// How many have failed.
    #[must_use]
    pub fn failed(&self) -> u64 {
        std::fs::metadata(&self.file).map_or(0, |file| file.len())
    }

    /// The disk works again.
    pub fn heal(&self) {
        std::fs::remove_file(&self.file).expect("the file that made it fail");
    }
}
