//! The checks of the member itself: its disks, its certificates, its system's limits and its next start.

use std::path::{Path, PathBuf};

use quorate_attest::reading::health::MemberCondition;
use quorate_member::forensic::share_a_volume;
use quorate_member::host::certificate;
use quorate_member::host::volume::Volume;
use quorate_member::primitive::FileGroup;
use quorate_platform::blocking;
use quorate_proto::inspection;
use quorate_proto::pb::v1::HostCheck;

use crate::adapters::Adapters;
use crate::app::drift;
use crate::config::Config;
use crate::gate::forecast_start;

/// A volume with a smaller share of free space or inodes is a warning.
const FREE_WARNING_PERCENT: u64 = 10;

pub(super) async fn inspect(config: &Config, adapters: &Adapters) -> Vec<HostCheck> {
    let deadline = config.probe.timeout;
    let (certificates, further, limits) = match adapters.reader() {
        Some(reader) => tokio::join!(
            reader.files(FileGroup::Certificates, deadline),
            reader.files(FileGroup::Data, deadline),
            reader.limits(deadline)
        ),
        None => (Ok(Vec::new()), Ok(Vec::new()), Vec::new()),
    };
    let (certificates, further) = (certificates.unwrap_or_default(), further.unwrap_or_default());
    let directories = [adapters.watched_directories().await, further].concat();
    let read = blocking::run(move || files(&directories, &certificates)).await;
    let read = read.unwrap_or_else(|why| {
        vec![HostCheck::unknown("member-disk", why.to_string(), "read the agent's log")]
    });
    let refused = Box::pin(forecast_start(config)).await.err();
    let fix = "correct that before the member is stopped; see docs/reference/gate.md";
    let health = adapters.agent().own_health().get();
    let works = health.is_some_and(|it| it.condition == MemberCondition::Participating);
    let drift = match Box::pin(drift::in_process(config)).await {
        None => Box::pin(drift::find(config, works)).await,
        found @ Some(_) => found,
    };
    let drift = drift.map(|it| HostCheck::failed("gate", it.detail, it.cure));
    let gate = Vec::from_iter(drift.or(refused.map(|why| HostCheck::failed("gate", why, fix))));
    [read, limits, gate].concat()
}

/// Checks the volumes of the data in `directories`, and the member's `certificates`. This call blocks.
fn files(directories: &[PathBuf], certificates: &[PathBuf]) -> Vec<HostCheck> {
    let mut volumes: Vec<Volume> = Vec::new();
    for volume in directories.iter().flat_map(|directory| Volume::all_of(directory)) {
        if !volumes.iter().any(|known| share_a_volume(&known.path, &volume.path)) {
            volumes.push(volume);
        }
    }
    volumes.iter().map(room).chain(certificates.iter().map(|path| expiry(path))).collect()
}

fn room(volume: &Volume) -> HostCheck {
    const NAME: &str = "member-disk";
    let percent = |free: u64, total| free.saturating_mul(100).checked_div(total).unwrap_or(100);
    let space = percent(volume.free_bytes, volume.total_bytes);
    let inodes = percent(volume.free_inodes, volume.total_inodes);
    let (path, mib) = (volume.path.display(), volume.free_bytes >> 20);
    let fact = format!("{mib} MiB ({space} %) and {inodes} % of the inodes are free in {path}");
    let fix = "delete other files than the member's, or grow the volume";
    if volume.is_read_only {
        HostCheck::failed(
            NAME,
            format!("{path} is read-only"),
            "repair and remount its file system",
        )
    } else if volume.lacks_space() || volume.lacks_inodes() {
        HostCheck::failed(NAME, format!("the disk is full: {fact}"), fix)
    } else if space.min(inodes) < FREE_WARNING_PERCENT {
        HostCheck::warning(NAME, fact, fix)
    } else {
        HostCheck::passed(NAME, fact)
    }
}

fn expiry(path: &Path) -> HostCheck {
    const NAME: &str = "member-certificate";
    let subject = format!("the certificate {}", path.display());
    match certificate::expiry(path) {
        Ok(end) => {
            let fix = "renew it, and restart the member unless it reloads its certificates";
            inspection::expiry(NAME, &subject, end, fix)
        }
        Err(why) => {
            let fact = format!("{subject} is unchecked: {why}");
            HostCheck::warning(NAME, fact, "let the agent's user read it")
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_proto::pb::v1::HostCheckResult::{Failed, Passed, Warning};

    use super::*;

    #[test]
    fn a_volume_is_a_warning_before_it_fills_and_a_failure_then() {
        for (mib, free_inodes, expected) in [
            (100, 100, Passed),
            (99, 100, Warning),
            (100, 99, Warning),
            (1, 100, Failed),
            (100, 0, Failed),
        ] {
            let volume = Volume {
                free_bytes: mib << 20,
                total_bytes: 1_000 << 20,
                free_inodes,
                total_inodes: 1_000,
                ..Volume::default()
            };
            assert_eq!(room(&volume).result(), expected, "{volume:?}");
        }
    }
}
