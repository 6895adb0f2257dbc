//! `/livez`, `/readyz`, `/leaderz`: for kubelets and load balancers, without a certificate.
//!
//! Liveness never depends on a quorum, or a lost quorum would restart every process at once.

use axum::{
    extract::{RawQuery, State},
    http::StatusCode,
};
use quorate_proto::boot_wait::WaitStatus;

use crate::api::grpc::Context;

/// A replica that trails the commit by more than this is not ready.
const TRAILS_MAX: u64 = 1_000;

type Answer = (StatusCode, String);

/// Answers 200 while the process responds and its store accepts writes.
pub(super) async fn livez(State(state): State<Context>) -> Answer {
    match state.handle.faulted() {
        None => (StatusCode::OK, "ok\n".to_owned()),
        Some(fault) => (StatusCode::SERVICE_UNAVAILABLE, format!("fault: {fault}\n")),
    }
}

/// 200 on the leader.
pub(super) async fn leaderz(State(state): State<Context>) -> Answer {
    match (state.handle.leads(), state.handle.leader()) {
        (true, _) => (StatusCode::OK, "leader\n".to_owned()),
        (false, Some(leader)) => {
            (StatusCode::SERVICE_UNAVAILABLE, format!("coordinator {leader} leads\n"))
        }
        (false, None) => (StatusCode::SERVICE_UNAVAILABLE, "no leader\n".to_owned()),
    }
}

/// 200 when a leader is known, this replica is current, and it waits for no shared host.
/// `?verbose` lists the checks,
/// `?exclude=NAME` drops one, `?noleader` drops the leader's. `?certify` adds that this
/// coordinator has a majority and can cosign, which it may need longer for than for serving.
pub(super) async fn readyz(State(state): State<Context>, RawQuery(query): RawQuery) -> Answer {
    let query = query.unwrap_or_default();
    let words: Vec<&str> = query.split('&').collect();
    let is_excluded = |name: &str| {
        words.iter().any(|word| *word == format!("exclude={name}"))
            || (name == "leader" && words.contains(&"noleader"))
    };
    let trails = state.handle.trails_commit();
    let hosts = state.signer.hosts().status();
    let checks = [
        ("serving", state.readiness.is_ready()),
        ("store", state.handle.faulted().is_none()),
        ("leader", state.handle.leader().is_some()),
        ("raft", trails <= TRAILS_MAX),
    ];
    let shared = (hosts != WaitStatus::NotShared).then_some(("hosts", hosts.is_open()));
    let progress = state.signer.progress();
    // A leader that has lost its majority still passes the check `leader`.
    let is_cut_off = state.handle.may_be_behind();
    let certify =
        words.contains(&"certify").then_some(("certify", progress.can_cosign && !is_cut_off));
    let mut page = String::new();
    let mut ready = true;
    for (name, good) in checks.into_iter().chain(shared).chain(certify) {
        if is_excluded(name) {
            page += &format!("[+]{name} excluded\n");
            continue;
        }
        ready &= good;
        let mark = if good { "[+]" } else { "[-]" };
        let word = if good { "ok" } else { "failed" };
        page += &format!("{mark}{name} {word}\n");
        if name == "hosts" && !good {
            // The page needs no certificate, so the details are left to the command.
            page += "    run `quorate hosts status` for the cause and the next step\n";
        }
        if let ("certify", Some(percent)) = (name, progress.verifying) {
            page += &format!("    verifying the log, {percent}%\n");
        }
        if name == "certify" && is_cut_off {
            page += "    not in contact with a majority; run `quorate quorum list`\n";
        }
    }
    let code = if ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    let verbose = words.iter().any(|word| *word == "verbose" || word.starts_with("verbose="));
    match (verbose, ready) {
        (true, _) | (false, false) => (code, page),
        (false, true) => (code, "ok\n".to_owned()),
    }
}
