//! The figures behind the ratios, in one table for each benchmark.

use super::Section;
use crate::decisions::Decisions;
use crate::failover::Failover;
use crate::figures::{Distribution, MedianRange, Rounds};
use crate::idle::{Cost, Idle};
use crate::instructions::Instructions;
use crate::limits::Limits;
use crate::report::{mib, short};
use crate::results::Results;
use crate::steady::SteadyReport;
use crate::votes::Votes;

/// Every table whose figures are there.
pub(super) fn tables(results: &Results) -> Vec<Section> {
    let mut tables = Vec::new();
    tables.extend(results.votes.as_ref().map(votes));
    tables.extend(results.limits.as_ref().map(|found| limits(found, results.votes.as_ref())));
    tables.extend(results.decisions.as_ref().map(decisions));
    tables.extend(results.failover.as_ref().map(failover));
    tables.extend(results.steady.map(steady));
    tables.extend(results.idle.as_ref().map(idle));
    tables.extend(results.growth.as_ref().map(|report| {
        let mut section = Section::new("Cost of a long log", &["decisions"], "");
        section.header.extend(report.points.iter().map(|point| point.decisions.to_string()));
        section.rows = report.rows();
        section
    }));
    tables.extend(results.instructions.as_ref().map(instructions));
    tables
}

fn per_second(rounds: &Rounds) -> String {
    MedianRange::of(rounds.per_second.iter().copied()).map_or("-".to_owned(), |all| all.to_string())
}

/// Median, 99 % and 99.9 %.
fn calls(times: &Distribution) -> String {
    let at = |share| times.at(share).map_or("-".to_owned(), short);
    format!("{} / {} / {}", at(0.5), at(0.99), at(0.999))
}

fn votes(votes: &Votes) -> Section {
    let header =
        ["clients", "what", "writes/s, median (range)", "call ms (p50 / p99 / p99.9)", "failed"];
    let note = format!(
        "Three members each on one machine and one disk, mutual TLS and fsync on both sides, rounds in \
         turn. A vote is {} bytes, and so is each value put to etcd{}. Unnecessary elections \
         of coordinators: {}.",
        votes.note_bytes,
        votes
            .etcd
            .as_ref()
            .map_or(" (which was not there)".to_owned(), |version| format!(" {version}")),
        votes.false_elections,
    );
    let mut section = Section::new("Signed votes against etcd's puts", &header, note);
    for row in &votes.rows {
        let together = votes.together;
        let sides = [
            ("votes".to_owned(), Some(&row.votes)),
            ("etcd puts".to_owned(), row.puts.as_ref()),
            (format!("votes, {together} in a call"), Some(&row.votes_together)),
            (format!("etcd puts, {together} in a transaction"), row.puts_together.as_ref()),
        ];
        for (name, rounds) in sides {
            let Some(rounds) = rounds else { continue };
            let failed: u64 = rounds.failed.values().sum();
            let clients = row.clients.to_string();
            section.row([
                clients,
                name,
                per_second(rounds),
                calls(&rounds.calls),
                failed.to_string(),
            ]);
        }
    }
    section
}

fn limits(limits: &Limits, votes: Option<&Votes>) -> Section {
    let note =
        "A vote needs one verification on arrival, one fsync that it may share, and one call.";
    let header = ["limit of this machine", "per second", "votes/s as a share of it"];
    let mut section = Section::new("Hardware limits", &header, note);
    let best = |clients: Option<usize>| {
        let rows =
            votes?.rows.iter().filter(|row| clients.is_none_or(|count| row.clients == count));
        // Batched votes need fewer calls and fsyncs, but as many verifications.
        let rates = rows.flat_map(|row| match clients {
            Some(_) => vec![&row.votes],
            None => vec![&row.votes, &row.votes_together],
        });
        let rates = rates.filter_map(|rounds| MedianRange::of(rounds.per_second.iter().copied()));
        rates.map(|rate| rate.median).max_by(f64::total_cmp)
    };
    let mut line = |name: &str, limit: f64, votes: Option<f64>| {
        let share =
            votes.map_or("-".to_owned(), |votes| format!("{} %", short(votes / limit * 100.0)));
        section.row([name.to_owned(), short(limit), share]);
    };
    line("signatures verified, one core", limits.verified, None);
    line("signatures verified, all cores", limits.verified_on_all, best(None));
    line("appends with fdatasync (1 client)", limits.synced, best(Some(1)));
    line("empty gRPC calls of 64 clients", limits.echoed, best(Some(64)));
    section
}

fn decisions(decisions: &Decisions) -> Section {
    let header = ["agents watching", "what", "ms (p50 / p99 / p99.9)"];
    let note = "From the moment in which the last needed vote is sent.";
    let mut section = Section::new("From the last vote to the certificate", &header, note);
    for row in &decisions.rows {
        let lines = [
            ("vote acknowledged", Some(&row.acknowledged)),
            ("certificate verified by the agents", Some(&row.certified)),
            ("  of it, verifying", Some(&row.verifying)),
            ("one put to etcd, in between", row.put.as_ref()),
        ];
        for (name, times) in lines {
            let Some(times) = times else { continue };
            section.row([row.agents.to_string(), name.to_owned(), calls(times)]);
        }
    }
    section
}

fn failover(failover: &Failover) -> Section {
    let header = ["timeouts", "the leader is", "until the next write, ms", "etcd, ms", "ratio"];
    let note = failover.not_cut.as_ref().map_or_else(String::new, |why| {
        format!("No leader was cut off, which takes root and network namespaces: {why}.")
    });
    let mut section = Section::new("Failover", &header, note);
    for row in &failover.rows {
        let ours = MedianRange::of(row.ours_ms.iter().copied());
        let theirs = MedianRange::of(row.theirs_ms.iter().flatten().copied());
        let text =
            |middle: Option<MedianRange>| middle.map_or("-".to_owned(), |one| one.to_string());
        let ratio = ours.zip(theirs).map(|(ours, theirs)| short(ours.median / theirs.median));
        let (tuning, fault) = (format!("{:?}", row.tuning), format!("{:?}", row.fault));
        section.row([
            tuning.to_lowercase(),
            fault.to_lowercase(),
            text(ours),
            text(theirs),
            ratio.unwrap_or_else(|| "-".to_owned()),
        ]);
    }
    section
}

fn steady(steady: SteadyReport) -> Section {
    let header = ["minutes", "writes", "failed", "elections"];
    let mut section = Section::new("Writes while all cores are busy", &header, "");
    let counts = [steady.writes, steady.failed, steady.false_elections].map(|it| it.to_string());
    section.row(std::iter::once(short(steady.minutes)).chain(counts));
    section
}

fn idle(idle: &Idle) -> Section {
    let header = ["process", "CPU time, % of a core", "resident MiB"];
    let note = format!("Over {:.0} seconds in which nothing happens.", idle.seconds);
    let mut section = Section::new("Idle cost", &header, note);
    let sides: [(&str, &[Cost]); 3] = [
        ("coordinator", &idle.coordinators),
        ("agent", &idle.agents),
        ("etcd", idle.etcd.as_deref().unwrap_or_default()),
    ];
    for (name, costs) in sides {
        let all =
            |figure: fn(&Cost) -> String| costs.iter().map(figure).collect::<Vec<_>>().join(", ");
        let time = all(|cost| short(cost.processor_percent));
        section.row([name.to_owned(), time, all(|cost| mib(cost.resident_bytes))]);
    }
    section
}

fn instructions(instructions: &Instructions) -> Section {
    let header = ["path", "instructions each time"];
    let mut section = Section::new("Instruction counts", &header, "Counted by callgrind.");
    for (name, count) in &instructions.0 {
        section.row([name.clone(), count.to_string()]);
    }
    section
}
