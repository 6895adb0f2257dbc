//! The error table: stable reason, gRPC code, exit code, retry policy and remedy.
//! `docs/reference/reasons.md` is generated from it.
//!
//! Scripts match on reasons, so none is ever renamed or reused. Keep the table alphabetised.

use std::fmt;

use crate::exit_code::ExitCode;
use crate::grpc_code::GrpcCode;

/// The retry policy of an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Retry {
    /// A retry fails until something is changed.
    Never,
    /// Retry at the time given in the error.
    Later,
    /// Retry soon with the same request id, possibly at another coordinator.
    Soon,
}

/// One row of the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Row {
    /// The stable reason.
    pub reason: &'static str,
    /// The gRPC code.
    pub grpc: GrpcCode,
    /// The exit code of the command line.
    pub exit: ExitCode,
    /// The retry policy.
    pub retry: Retry,
    /// Keys of the metadata it carries.
    pub metadata: &'static [&'static str],
    /// The meaning, in one sentence.
    pub meaning: &'static str,
    /// The remedy, in one sentence.
    pub remedy: &'static str,
}

macro_rules! error_codes {
    ($($variant:ident = $reason:literal, $grpc:ident, $exit:ident, $retry:ident, [$($key:literal),*],
        $meaning:literal, $remedy:literal;)*) => {
        /// A stable error code.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum ErrorCode {
            $(#[doc = $meaning] $variant,)*
        }

        impl ErrorCode {
            /// Every code, alphabetically by reason.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)*];

            /// Its row of the table.
            #[must_use]
            pub const fn row(self) -> Row {
                match self {
                    $(Self::$variant => Row {
                        reason: $reason,
                        grpc: GrpcCode::$grpc,
                        exit: ExitCode::$exit,
                        retry: Retry::$retry,
                        metadata: &[$($key),*],
                        meaning: $meaning,
                        remedy: $remedy,
                    },)*
                }
            }

            /// Returns the code of a reason; `None` for one that this version does not know.
            #[must_use]
            pub fn from_reason(reason: &str) -> Option<Self> {
                match reason {
                    $($reason => Some(Self::$variant),)*
                    _ => None,
                }
            }
        }
    };
}

error_codes! {
    AlreadyDeclared = "ALREADY_DECLARED", FailedPrecondition, Precondition, Never, ["decision"],
        "The same death is already declared.",
        "Nothing to do: `quorate decision show` shows the declaration.";
    BreakerOpen = "BREAKER_OPEN", FailedPrecondition, Precondition, Never, ["key", "attempts", "cap"],
        "Too many attempts on this target failed, so automation stopped trying.",
        "An operator must find the cause, then run `quorate budget reset`.";
    BudgetExhausted = "BUDGET_EXHAUSTED", ResourceExhausted, RateLimited, Later,
        ["key", "limit", "period", "next_allowed"],
        "The budget for actions of this kind is used up.",
        "Wait until `next_allowed`, amend the charter's budget, or run `quorate override sign --rule budget`.";
    CallerLimited = "CALLER_LIMITED", ResourceExhausted, RateLimited, Later, ["limit"],
        "The caller exceeded this coordinator's rate limit, or has too many open streams or proposals.",
        "Send fewer requests; the rate limit is in the coordinator's configuration. An open proposal ends with `quorate proposal withdraw`.";
    CertificateInvalid = "CERTIFICATE_INVALID", InvalidArgument, Negative, Never, ["step"],
        "The certificate does not prove the decision; `step` is the first check that failed.",
        "Fetch it again from another coordinator; keep this one as evidence.";
    CertificateNotAccepted = "CERTIFICATE_NOT_ACCEPTED", Unauthenticated, NotAuthorised, Never, ["why"],
        "The TLS certificate names no identity that this deployment knows.",
        "An operator must issue one with exactly one URI name, `spiffe://NETWORK/quorate/ROLE/ID`.";
    Cooldown = "COOLDOWN", ResourceExhausted, RateLimited, Later, ["key", "period", "next_allowed"],
        "The cooldown after the last action is not over.",
        "Wait, or have an operator end it with `quorate decision ack`.";
    DeclaredDead = "DECLARED_DEAD", FailedPrecondition, Precondition, Never, ["decision"],
        "The member or cluster is declared dead and stays dead.",
        "Keep its data, and run `quorate status`. While the cluster serves, the member can rejoin; otherwise it can be the next survivor.";
    DrillMismatch = "DRILL_MISMATCH", InvalidArgument, Negative, Never, ["have", "want"],
        "A drill's statement was used in production, or the reverse.",
        "Sign a statement with this deployment's origin.";
    DuplicateKey = "DUPLICATE_KEY", InvalidArgument, Usage, Never, ["key_id", "field"],
        "One public key is listed under two names.",
        "Give each name a key of its own with `quorate key generate`.";
    EpochMismatch = "EPOCH_MISMATCH", FailedPrecondition, Precondition, Never, ["have", "want"],
        "The statement belongs to another charter epoch.",
        "Create and sign it again under the current charter (`quorate charter show`).";
    Equivocation = "EQUIVOCATION", FailedPrecondition, Precondition, Never, ["evidence", "key"],
        "This key signed two conflicting verdicts; neither counts, and the evidence is kept.",
        "Investigate with the key's owner; operators can replace the key by an amendment.";
    EvidenceRequired = "EVIDENCE_REQUIRED", FailedPrecondition, Precondition, Never,
        ["incident", "have", "want"],
        "Closing an incident requires the SHA-256 of exactly one evidence file.",
        "`quorate incident close` writes the file, verifies it and names it.";
    ExpectationFailed = "EXPECTATION_FAILED", Aborted, Precondition, Never, ["field", "have", "want"],
        "A precondition of the request does not hold, so nothing was changed.",
        "Check the current state, then repeat the command with the current values.";
    ExpiryOutOfRange = "EXPIRY_OUT_OF_RANGE", InvalidArgument, Usage, Never, ["field", "min", "max"],
        "The expiry is too early or too late.",
        "Choose one between `min` and `max`; a proposal must outlast its veto window and grace, as the default of `--expires` does.";
    ForkDetected = "FORK_DETECTED", DataLoss, Negative, Never, ["size", "root_a", "root_b", "evidence"],
        "Two heads of one log contradict each other.",
        "Stop, keep both heads, and find out which coordinators signed them.";
    IndexOutOfRange = "INDEX_OUT_OF_RANGE", OutOfRange, Usage, Never, ["size"],
        "The log has no such index.",
        "Request one below `size`; a watch may start at `size`.";
    JournalRolledBack = "JOURNAL_ROLLED_BACK", FailedPrecondition, Precondition, Never,
        ["instance", "recorded", "have"],
        "The agent's journal is older than its last claim, or another journal holds the claim.",
        "An operator must make sure that only one such agent runs, then run `quorate agent enrol`.";
    Malformed = "MALFORMED", InvalidArgument, Usage, Never, ["field"],
        "A field of the request is malformed.",
        "Correct the field.";
    NoClientCertificate = "NO_CLIENT_CERTIFICATE", Unauthenticated, NotAuthorised, Never, [],
        "The method needs a TLS client certificate and none was presented.",
        "Connect with a certificate from `quorate apply`, `init` or `tls issue`.";
    NoExecutor = "NO_EXECUTOR", FailedPrecondition, Precondition, Never, ["kind", "hosts"],
        "Every executor of the proposal has reported that it has no adapter for this kind, so the proposal was not opened.",
        "Configure an adapter for the kind in `agent.toml` on those hosts, and restart their agents. `[adapter.exec]` runs a program of your own.";
    NoQuorum = "NO_QUORUM", Unavailable, NoQuorum, Soon, ["have", "need"],
        "Too few coordinators can reach each other to decide anything.",
        "Start the missing coordinators, or see `quorate recover --help`; `--stale` reads without a quorum.";
    NotCanonical = "NOT_CANONICAL", InvalidArgument, Usage, Never, ["field"],
        "The statement is not in its canonical form.",
        "Use the text as `quorate` printed it, byte for byte.";
    NotCertifiedYet = "NOT_CERTIFIED_YET", Unavailable, NoQuorum, Soon, ["have", "need"],
        "The leaf exists, but too few coordinators have cosigned a head that contains it.",
        "Retry shortly; if it persists, `quorate quorum list` shows which coordinators do not cosign.";
    NotLeader = "NOT_LEADER", Unavailable, NoQuorum, Soon, ["leader_id", "leader_addr"],
        "This coordinator is not the leader.",
        "Send the request to the leader; the client does this automatically.";
    NotYours = "NOT_YOURS", PermissionDenied, NotAuthorised, Never, ["owner"],
        "The object belongs to another identity.",
        "Its owner must send the request.";
    OutcomeUnknown = "OUTCOME_UNKNOWN", Unavailable, NoQuorum, Soon, ["request_id"],
        "The request was accepted, but whether it took effect is not known.",
        "Repeat it with the same request id: it takes effect at most once.";
    OutsideWindow = "OUTSIDE_WINDOW", FailedPrecondition, Precondition, Never,
        ["clock", "not_before", "expires"],
        "It is too early or too late to start the decision, or too early to re-issue one that can still be started.",
        "If too early, retry at the given time. After the expiry a new proposal is needed.";
    Overloaded = "OVERLOADED", ResourceExhausted, RateLimited, Later, ["limit"],
        "This coordinator is overloaded, or a cluster has reached a fixed limit.",
        "Retry later. Another coordinator can help only if the error names no cluster.";
    PageTokenInvalid = "PAGE_TOKEN_INVALID", InvalidArgument, Usage, Never, ["field"],
        "The page token was not made for this query.",
        "Start again without a page token.";
    ProposalClosed = "PROPOSAL_CLOSED", FailedPrecondition, Precondition, Never, ["proposal", "state"],
        "The proposal has ended.",
        "Open a new one with `quorate proposal create`.";
    RecordConflict = "RECORD_CONFLICT", FailedPrecondition, Precondition, Never, ["agent", "decision", "limit"],
        "This coordinator has reached its limit of records for that agent and decision.",
        "An operator should inspect the agent, which must write one record per decision.";
    ReplicaFaulted = "REPLICA_FAULTED", Unavailable, NoQuorum, Soon, ["fault"],
        "This coordinator stopped after a fault of its disk or store.",
        "Use another coordinator; repair this one's disk and restart it.";
    ReportConflict = "REPORT_CONFLICT", FailedPrecondition, Precondition, Never, ["recorded", "have"],
        "Another terminal report of this agent on this decision is recorded.",
        "Compare both with `quorate decision show`.";
    RequestIdReused = "REQUEST_ID_REUSED", InvalidArgument, Usage, Never, ["request_id"],
        "The request id was used for another request.",
        "Use a new UUID for a new request.";
    RoleNotAllowed = "ROLE_NOT_ALLOWED", PermissionDenied, NotAuthorised, Never, ["role", "method", "admits"],
        "The caller or signer may not do this.",
        "Use one of the roles listed in `admits`.";
    RuleRefused = "RULE_REFUSED", FailedPrecondition, Precondition, Never,
        ["rule", "facts", "next_allowed", "command"],
        "A named rule forbids it; `preflight` does so until every executor's preflight passes.",
        "Operators can sign an override of that rule, where it has one: `quorate override sign`.";
    SignatureInvalid = "SIGNATURE_INVALID", InvalidArgument, Negative, Never, ["key_id", "name"],
        "A signature does not verify over the text.",
        "Sign the exact text again.";
    SlotBusy = "SLOT_BUSY", FailedPrecondition, Precondition, Never, ["decision", "token", "since"],
        "Another remediation of this cluster is under way.",
        "`quorate status` shows why it has not ended and, if it is stuck, the command that frees the slot.";
    SnapshotInvalid = "SNAPSHOT_INVALID", InvalidArgument, Negative, Never, ["why"],
        "The snapshot is truncated, damaged or too large.",
        "The sender must create a new one.";
    StaleEvidence = "STALE_EVIDENCE", FailedPrecondition, Precondition, Never, ["age", "window"],
        "The observations that it depends on are too old.",
        "Agents must observe again; check that they run with `quorate agent list`.";
    StaleToken = "STALE_TOKEN", FailedPrecondition, Precondition, Never, ["token", "highest"],
        "The fencing token is not above the highest one seen.",
        "Nothing to do: a newer decision applies.";
    StartAloneRefused = "START_ALONE_REFUSED", FailedPrecondition, Precondition, Never, ["why"],
        "The member may not start as a single-node cluster.",
        "That needs a certified, unused declaration that names it as the survivor.";
    StoreQuota = "STORE_QUOTA", ResourceExhausted, Error, Never, ["used", "quota", "command"],
        "The store of a coordinator is nearly full, so nothing new is opened; votes, reports, abandons and starts of crashed members still pass.",
        "Free space on the coordinator or raise `store.quota_bytes`.";
    UnknownDecision = "UNKNOWN_DECISION", NotFound, Error, Never, ["name", "nearest"],
        "There is no such decision.",
        "`quorate decision list` shows them.";
    UnknownProposal = "UNKNOWN_PROPOSAL", NotFound, Error, Never, ["name", "nearest"],
        "There is no such proposal.",
        "`quorate proposal list` shows them.";
    UnknownRecord = "UNKNOWN_RECORD", NotFound, Error, Never, ["digest", "agent", "decision"],
        "This coordinator does not have the record.",
        "Ask the other coordinators, or copy the file from the agent's host, below `evidence/` in its data directory.";
    UnknownTarget = "UNKNOWN_TARGET", NotFound, Error, Never, ["name", "nearest"],
        "The charter has no such cluster, member or agent.",
        "`quorate charter show` lists them.";
    UnknownValidator = "UNKNOWN_VALIDATOR", PermissionDenied, NotAuthorised, Never, ["key_id", "epoch"],
        "The key is not a validator of the current charter.",
        "Use a key of the charter; the operators can add one by an amendment.";
    WeakKey = "WEAK_KEY", InvalidArgument, Negative, Never, ["key_id", "name"],
        "The public key is weak: signatures under it prove nothing.",
        "Make a new key with `quorate key generate`.";
    WrongOrigin = "WRONG_ORIGIN", InvalidArgument, Negative, Never, ["have", "want"],
        "The statement belongs to another log.",
        "Sign a statement with this deployment's origin.";
    WrongProposal = "WRONG_PROPOSAL", InvalidArgument, Negative, Never, ["have", "want"],
        "The vote names another proposal.",
        "Sign the text of this proposal.";
}

impl ErrorCode {
    /// Its stable reason.
    #[must_use]
    pub const fn reason(self) -> &'static str {
        self.row().reason
    }

    /// Its gRPC code.
    #[must_use]
    pub const fn grpc(self) -> GrpcCode {
        self.row().grpc
    }

    /// Returns the exit code of the command line.
    #[must_use]
    pub const fn exit(self) -> ExitCode {
        self.row().exit
    }

    /// Returns its retry policy.
    #[must_use]
    pub const fn retry(self) -> Retry {
        self.row().retry
    }

    /// Returns the path of its documentation, relative to the repository's root.
    #[must_use]
    pub fn help(self) -> String {
        format!("docs/reference/reasons.md#{}", self.reason().to_ascii_lowercase())
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.reason())
    }
}
