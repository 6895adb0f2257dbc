//! The measurements that every agent has built in: disk, memory and processor.

use std::collections::BTreeMap;
use std::path::Path;

use quorate_member::primitive::Measure;
use quorate_platform::{file, proc};

/// The busy and the total time of all processors since boot, in ticks.
pub(super) type CpuTimes = (u64, u64);

/// Measures the host, with the volume of `directory` and the process `pid`. The processor's load is
/// the mean since `before`. This call blocks.
pub(super) fn measure(
    directory: &Path,
    pid: Option<u32>,
    before: Option<CpuTimes>,
) -> (BTreeMap<String, Measure>, Option<CpuTimes>) {
    let volume = rustix::fs::statvfs(directory).ok();
    let free = volume.as_ref().map(|it| it.f_bavail.saturating_mul(it.f_frsize) >> 20);
    // As `df` counts: the blocks reserved for root are neither used nor available.
    let used = volume.and_then(|it| {
        let used = it.f_blocks.saturating_sub(it.f_bfree);
        percent(used, used.saturating_add(it.f_bavail))
    });
    let kib = |key| proc::value::<u64>("/proc/meminfo", key);
    let memory = kib("MemTotal:").zip(kib("MemAvailable:"));
    let memory = memory.and_then(|(total, left)| percent(total.saturating_sub(left), total));
    let resident = pid.and_then(|pid| proc::value::<u64>(format!("/proc/{pid}/status"), "VmRSS:"));
    let times = cpu_times();
    let load = times.zip(before).and_then(|((busy, total), (was_busy, was_total))| {
        percent(busy.saturating_sub(was_busy), total.saturating_sub(was_total))
    });
    let all = [
        ("disk-free-mib", free),
        ("disk-used-percent", used),
        ("memory-used-percent", memory),
        ("process-memory-mib", resident.map(|kib| kib >> 10)),
        ("cpu-percent", load),
    ];
    let measured = all.map(|(name, value)| {
        (name.to_owned(), value.map_or(Measure::Unreachable, |it| Measure::Value(it.to_string())))
    });
    (measured.into(), times)
}

fn percent(part: u64, whole: u64) -> Option<u64> {
    part.saturating_mul(100).checked_div(whole)
}

fn cpu_times() -> Option<CpuTimes> {
    let text = file::read_text("/proc/stat", file::TEXT_BYTES_MAX).ok()?;
    // The fields after the eighth count guests' time again.
    let fields = text.lines().next()?.split_whitespace().skip(1).take(8);
    let ticks: Vec<u64> = fields.map(|field| field.parse().ok()).collect::<Option<_>>()?;
    let (total, idle) = (ticks.iter().sum::<u64>(), ticks.get(3)? + ticks.get(4)?);
    Some((total - idle, total))
}
