//! Generates `docs/reference/limits.md` from the constants in the code.

use std::{fmt::Write as _, time::Duration};

use quorate_attest::charter::{Limit, Version};
use quorate_attest::id::Sentence;
use quorate_core::{
    BARS_PER_CLUSTER, OPEN_PER_CLUSTER, OPEN_PER_PROPOSER, REQUEST_ID_WINDOW, REQUEST_IDS_MAX,
};
use quorate_platform::resolve;
use quorate_proto::page;
use quorate_store::codec;

use crate::{
    admission::{
        VERIFICATIONS_WAITING_MAX,
        permits::{QUESTIONS_MAX, SHARE, WAIT_MAX, WAITING_MAX, YIELD_FOR},
        write_limit::{LEAST, SOON},
    },
    api::grpc::{self, size_limit},
    app::serve,
    replica::handle::{propose::WRITE_TIMEOUT, read::READ_TIMEOUT},
    runtime::config::LimitsConfig,
    signer::{exchange, held},
    storage::catalog,
    tasks::handover,
    transport::accept::Limits,
};

const HEAD: &str = "\
# Limits

<!-- Generated from coordinator/src/app/limits.rs: UPDATE_REFERENCE=1 cargo test -p quorate-coordinator limits -->

All input is bounded. Limits with a key are set in the table `[limits]` of
`coordinator.toml`; the others are constants, some of them by the charter's rules version. [The tests](../../tests/README.md#invalid-input) list
the answer to each bad input.
";

struct Section {
    title: &'static str,
    rows: Vec<[String; 3]>,
}

fn row(what: &str, most: impl ToString, beyond: &str) -> [String; 3] {
    [what.to_owned(), most.to_string(), beyond.to_owned()]
}

fn bytes(count: usize) -> String {
    match count {
        mib if mib % (1 << 20) == 0 => format!("{} MiB", mib >> 20),
        kib => format!("{} KiB", kib >> 10),
    }
}

fn time(span: Duration) -> String {
    match span.as_millis() {
        ms if ms % 60_000 == 0 => format!("{} min", ms / 60_000),
        ms if ms % 1_000 == 0 => format!("{} s", ms / 1_000),
        ms => format!("{ms} ms"),
    }
}

fn connections() -> Section {
    let config = LimitsConfig::default();
    let public = Limits::public(config.connections, config.connections_per_address);
    let peers = Limits::peers();
    let stay = peers.strangers.expect("strangers do not stay");
    let rows = vec![
        row(
            "connections, `limits.connections`; an agent keeps two",
            public.connections,
            "closed at once",
        ),
        row(
            "of them from one address, `limits.connections_per_address`",
            public.per_address,
            "closed at once",
        ),
        row("TLS handshake", time(public.handshake), "closed"),
        row(
            "HTTP/2's preface, or the head of a first request",
            time(public.greeting),
            "closed, however many bytes came",
        ),
        row(
            "answer to a PING, one every 10 s",
            time(serve::PING_TIMEOUT),
            "closed: a dead client holds nothing",
        ),
        row("age of a connection", time(serve::AGE), "GOAWAY; a watch goes on by its index"),
        row("after that", time(serve::AGE_GRACE), "closed"),
        row("connections at the coordinators' port", peers.connections, "closed at once"),
        row("of them from one address", peers.per_address, "closed at once"),
        row("connection of a non-coordinator there", time(stay), "closed"),
    ];
    Section { title: "Connections", rows }
}

fn bad_hosts() -> Section {
    let cooldown =
        format!("{}, doubling to {}", time(handover::COOLDOWN_MIN), time(handover::COOLDOWN_MAX));
    let rows = vec![
        row(
            "pause between a leader's checks of its ports and its log",
            time(handover::CHECK_EVERY),
            "the next check",
        ),
        row(
            "failed checks in a row",
            handover::BAD_ROUNDS,
            "it hands over to a follower in better condition",
        ),
        row(
            "cooldown between such handovers by one coordinator",
            cooldown,
            "it may hand over again",
        ),
        row(
            "a name lookup without an earlier answer",
            time(resolve::LOOKUP_MAX),
            "the connection fails; a late answer serves the next",
        ),
        row(
            &format!("a name lookup within {} of an answer", time(resolve::RECENT)),
            time(resolve::REFRESH_RECENT),
            "the earlier answer is used",
        ),
        row(
            "a name lookup after an older answer",
            time(resolve::REFRESH_OLD),
            "the earlier answer is used",
        ),
    ];
    Section { title: "Handovers and name lookups", rows }
}

fn calls() -> Section {
    let config = LimitsConfig::default();
    let headers = usize::try_from(serve::HEADERS_BYTES_MAX).expect("a small one");
    let rows = vec![
        row("streams of one connection", serve::STREAMS_MAX, "refused, `REFUSED_STREAM`"),
        row("streams of one coordinator", serve::PEER_STREAMS_MAX, "refused, `REFUSED_STREAM`"),
        row("header list", bytes(headers), "HTTP 431"),
        row("answer to a unary call", time(serve::CALL_TIMEOUT), "`CANCELLED`"),
        row(
            "a caller's burst, `limits.caller_burst`",
            config.caller_burst,
            "`CALLER_LIMITED`, with a time",
        ),
        row(
            "a caller's calls a second, `limits.caller_per_second`",
            config.caller_per_second,
            "`CALLER_LIMITED`, with a time",
        ),
        row(
            "a caller's watches, `limits.caller_watches`",
            config.caller_watches,
            "`CALLER_LIMITED`, with a time",
        ),
    ];
    Section { title: "Calls", rows }
}

fn messages() -> Section {
    let rows = vec![
        row("votes, acts and reads", bytes(grpc::SMALL_BYTES_MAX), "`OUT_OF_RANGE`"),
        row("agents' requests", bytes(grpc::AGENT_BYTES_MAX), "`OUT_OF_RANGE`"),
        row("every other request", bytes(grpc::REQUEST_BYTES_MAX), "`OUT_OF_RANGE`"),
        row("an answer", bytes(grpc::ANSWER_BYTES_MAX), "see [answers](#answers)"),
        row(
            "the text of a proposal",
            format!("{} bytes", grpc::proposals::TEXT_BYTES_MAX),
            "`MALFORMED`",
        ),
        row(
            "a reason or comment as signed, version 2; any 1,000 characters fit",
            format!("{} bytes", Sentence::REASON_BYTES_MAX),
            "`MALFORMED`",
        ),
        row("the same under version 1", format!("{} bytes", Sentence::BYTES_MAX), "`MALFORMED`"),
        row(
            "evidence for a ban",
            bytes(quorate_proto::evidence::EVIDENCE_BYTES_MAX),
            "`MALFORMED`",
        ),
        row("a signed statement", bytes(crate::replica::verify::NOTE_BYTES_MAX), "`MALFORMED`"),
        row("a signed charter", bytes(grpc::charters::NOTE_BYTES_MAX), "`MALFORMED`"),
        row("a command of the Raft log", bytes(codec::COMMAND_BYTES_MAX), "`MALFORMED`"),
        row("a message between coordinators", bytes(codec::MESSAGE_BYTES_MAX), "`OUT_OF_RANGE`"),
        row("an offer of cosignatures", bytes(exchange::MESSAGE_BYTES_MAX), "`OUT_OF_RANGE`"),
    ];
    Section { title: "Messages", rows }
}

fn charter() -> Section {
    let limit = |limit: Limit, what: &str| {
        let of = |version| match (limit, limit.max(version)) {
            (Limit::Bytes, Some(max)) if max % 1_024 == 0 => bytes(max),
            (_, Some(max)) => max.to_string(),
            (_, None) => "as many as fit".to_owned(),
        };
        let most = format!("{} (version 1: {})", of(Version::V2), of(Version::V1));
        row(
            &format!("`{limit}`: {what}"),
            most,
            "`init` and the amendment are refused by this name",
        )
    };
    let rows = vec![
        limit(Limit::MembersPerCluster, "members of one cluster, each with one agent at most"),
        limit(Limit::Members, "members of all clusters"),
        limit(Limit::Clusters, "clusters"),
        limit(Limit::Operators, "operators"),
        limit(Limit::Rules, "`rule` lines"),
        limit(Limit::Bytes, "bytes of the text"),
        row("`playbook` lines", 64, "the charter is refused"),
        row(
            "members of a cluster that already exists under version 1",
            Version::V1.limits().members,
            "alarm `charter-limit`; it may shrink or be [upgraded](../how-to/upgrade.md), not grow",
        ),
    ];
    Section { title: "The charter", rows }
}

fn answers() -> Section {
    let scan = format!("the newest {} leaves", grpc::SCAN_MAX);
    let rows = vec![
        row("items on one page", page::SIZE_MAX, "the answer has a `next_page_token`"),
        row(
            "bytes of them",
            bytes(size_limit::ITEMS_BYTES_MAX),
            "the answer has a `next_page_token`",
        ),
        row(
            "budgets, actions, overrides, and facts without a `page_size`",
            bytes(grpc::ANSWER_BYTES_MAX),
            "`MALFORMED`, naming the field that narrows the request",
        ),
        row(
            "`status`",
            bytes(size_limit::ITEMS_BYTES_MAX),
            "voters and executions are omitted, then alarms; the alarm `shortened` says so",
        ),
        row(
            "unacknowledged decisions in `status`",
            grpc::UNACKNOWLEDGED_MAX,
            "it points to `decision list --unacknowledged`",
        ),
        row(
            "preflights of one proposal or dry run",
            bytes(size_limit::PREFLIGHTS_BYTES_MAX),
            "later ones show their verdict and figures, and count the rest as `omitted`",
        ),
        row(
            "leaves searched for one page",
            grpc::SCAN_MAX,
            "the page may be empty, and has a token",
        ),
        row(
            "search for an ended proposal or incident",
            &scan,
            "the answer says so; older ones are in `log export`",
        ),
        row(
            "search for the leaf of a pause or override in force",
            &scan,
            "it is listed with leaf index 0, an override without its signers",
        ),
        row(
            "ended decisions whose later `detail` and `cause` a watch reports",
            grpc::FOLLOWED_MAX,
            "older ones are sent again only when a leaf changes them",
        ),
    ];
    Section { title: "Answers", rows }
}

fn work() -> Section {
    let config = LimitsConfig::default();
    let rows = vec![
        row("writes under way, `limits.queued_writes`", config.queued_writes, "the call waits"),
        row("concurrent reads", QUESTIONS_MAX, "the call waits"),
        row(
            &format!("of either, for callers with {SHARE} calls of that kind under way"),
            "three quarters",
            "the call waits",
        ),
        row(
            "of them signed statements",
            format!("as many as are answered in {}, at least {LEAST}", time(SOON)),
            "the call waits",
        ),
        row(
            &format!(
                "a caller's calls of one kind, for {} after another's proposal, vote, veto or claim",
                time(YIELD_FOR)
            ),
            format!("{SHARE}; 1 of the other signed statements"),
            "the call waits",
        ),
        row(
            "waiting writes, and waiting reads",
            format!("{WAITING_MAX}, and {SHARE} of each caller and kind"),
            "`OVERLOADED`, with a time",
        ),
        row("that wait", time(WAIT_MAX), "`OVERLOADED`, with a time"),
        row(
            "statements with several signatures waiting for verification",
            VERIFICATIONS_WAITING_MAX,
            "`OVERLOADED`, with a time",
        ),
        row("a write, all hops together", time(WRITE_TIMEOUT), "`OUTCOME_UNKNOWN`"),
        row("a linearizable read", time(READ_TIMEOUT), "`NO_QUORUM`"),
        row("open proposals of a cluster", OPEN_PER_CLUSTER, "`OVERLOADED`, by the log"),
        row("open proposals of a proposer", OPEN_PER_PROPOSER, "`CALLER_LIMITED`, by the log"),
        row("dry runs at once", crate::tasks::presence::DRY_RUNS_MAX, "the oldest starts again"),
    ];
    Section { title: "Work", rows }
}

fn memory() -> Section {
    let window = time(Duration::from_millis(REQUEST_ID_WINDOW.get()));
    let rows = vec![
        row(
            "an operator's vetoes held by a cosigner",
            held::OF_OPERATOR_MAX,
            "the oldest is dropped",
        ),
        row(
            "an agent's withdrawals held by a cosigner",
            held::OF_AGENT_MAX,
            "the oldest is dropped",
        ),
        row(
            "vetoes, and refusals, in one offer to a peer",
            exchange::ITEMS_MAX,
            "the newest vetoes and the most urgent refusals are sent",
        ),
        row(
            "cached answers to request ids",
            format!("{REQUEST_IDS_MAX}, for {window}"),
            "a repeated request is evaluated again; a repeated statement changes nothing",
        ),
        row(
            "vetoed, rejected or withdrawn proposals of a cluster that bar automation",
            BARS_PER_CLUSTER,
            "automation opens nothing there until an operator acknowledges some",
        ),
        row(
            "unacknowledged decisions of a cluster that are indexed",
            catalog::UNACKNOWLEDGED_MAX,
            "`status` and metrics omit older ones; `decision list --unacknowledged` finds them",
        ),
    ];
    Section { title: "Memory", rows }
}

fn notifications() -> Section {
    use quorate_core::notify as state;

    use crate::{api::http::alertmanager as posts, notify};
    let rows = vec![
        row("sinks", state::SINKS_MAX, "the coordinator does not start"),
        row("one attempt", time(notify::ATTEMPT_TIMEOUT), "attempted again"),
        row("attempts of one delivery", notify::GIVE_UP_AFTER.words(), "given up and counted"),
        row(
            "events in the outbox",
            state::OUTBOX_MAX,
            "a finished one goes; else one of the longest queue, which is counted",
        ),
        row("open topics", state::TOPICS_MAX, "a new one is announced when another closes"),
        row("a post of Alertmanager", bytes(posts::BODY_BYTES_MAX), "400"),
        row("alerts in it", posts::ALERTS_MAX, "400"),
        row("posts at once", posts::POSTS_MAX, "503"),
        row("drafts", state::DRAFTS_MAX, "503"),
        row(
            "alerts that one draft follows",
            state::DRAFT_ALERTS_MAX,
            "followed from their next post once there is room",
        ),
        row(
            "bytes of an alert's name and summary",
            state::SUMMARY_BYTES_MAX,
            "cut, and marked with `…`",
        ),
        row("a draft without a post of its alerts", state::DRAFT_SILENCE_MAX.words(), "closed"),
    ];
    Section { title: "Notifications and drafts", rows }
}

fn mailbox() -> Section {
    use crate::{
        api::grpc::mailbox,
        storage::{letters, suspension},
    };
    let oldest = "that operator's oldest are deleted";
    let rows = vec![
        row("bytes of a topic", letters::TOPIC_BYTES_MAX, "`MALFORMED`"),
        row("a letter", bytes(letters::BODY_BYTES_MAX), "`MALFORMED`; pass it as a file"),
        row("a request for a certificate", bytes(letters::RENEWAL_BYTES_MAX), "`MALFORMED`"),
        row("letters of one operator", letters::AUTHOR_LETTERS_MAX, oldest),
        row("their size together", bytes(letters::AUTHOR_BYTES_MAX), oldest),
        row(
            "age of any other letter",
            letters::KEPT_FOR.words(),
            "not served; the next post deletes it",
        ),
        row(
            "letters, orders and plans of one operator in a second",
            mailbox::WRITES_PER_SECOND,
            "`CALLER_LIMITED`; the client waits",
        ),
        row(
            "calls of `FetchGrant` from one address in a second",
            mailbox::FETCHES_PER_SECOND,
            "`CALLER_LIMITED`; the client waits",
        ),
        row("a request of `Mailbox`", bytes(grpc::ANSWER_BYTES_MAX), "`OUT_OF_RANGE`"),
        row("a request of `Grants`", bytes(mailbox::GRANTS_BYTES_MAX), "`OUT_OF_RANGE`"),
        row("aborts that are served", suspension::ABORTS_MAX, "older ones stay on the host"),
    ];
    Section { title: "The mailbox", rows }
}

fn files() -> Section {
    let file = |what, max| row(what, bytes(usize::try_from(max).unwrap()), "refused unread");
    let rows = vec![
        file(
            "a configuration, charter or signed statement",
            quorate_platform::file::TEXT_BYTES_MAX,
        ),
        file(
            "PEM certificates; a guarded system's key, password or token",
            quorate_platform::file::PEM_BYTES_MAX,
        ),
        file("a signing or TLS key", quorate_platform::key_file::SECRET_BYTES_MAX),
        file("a pid file", quorate_platform::file::LINE_BYTES_MAX),
        file("a vote guard, about 400,000 votes", quorate_platform::file::GUARD_BYTES_MAX),
        row(
            "log lines waiting for standard error",
            bytes(crate::telemetry::LOG_QUEUE_BYTES_MAX),
            "dropped and counted",
        ),
    ];
    Section { title: "Files", rows }
}

fn reference() -> String {
    let mut page = HEAD.to_owned();
    for Section { title, rows } in [
        charter(),
        connections(),
        bad_hosts(),
        calls(),
        messages(),
        mailbox(),
        files(),
        answers(),
        work(),
        memory(),
        notifications(),
    ] {
        write!(page, "\n## {title}\n\n| what | at most | beyond it |\n|--|--|--|\n").expect("text");
        for [what, most, beyond] in rows {
            writeln!(page, "| {what} | {most} | {beyond} |").expect("text");
        }
    }
    page
}

#[test]
fn the_limits_page_matches_the_constants() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/limits.md");
    if std::env::var_os("UPDATE_REFERENCE").is_some() {
        std::fs::write(path, reference()).unwrap();
    }
    let page = std::fs::read_to_string(path).unwrap_or_default();
    assert_eq!(page, reference(), "run with UPDATE_REFERENCE=1 to write {path}");
}
