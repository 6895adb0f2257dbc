//! The planted bugs: each removes one guard of the product, and must be caught by the guarantee that the
//! guard serves.
//!
//! Where a guard stands behind another one, removing it alone breaks nothing: then both go under one
//! name, or neither is here. They are in the product as one short question each,
//! `mutant::is("name")`, which is a constant in whatever is built without these tests.

/// One of them.
#[derive(Debug, Clone, Copy)]
pub struct Planted {
    /// Its name.
    pub name: &'static str,
    /// The guarantee that must notice.
    pub breaks: &'static str,
    /// What the product does then.
    pub bug: &'static str,
    /// The [scene](crate::scenes) that hunts it; none: the simulation does.
    pub scene: Option<&'static str>,
}

const fn planted(
    name: &'static str,
    breaks: &'static str,
    scene: &'static str,
    bug: &'static str,
) -> Planted {
    Planted { name, breaks, bug, scene: Some(scene) }
}

/// One that the simulation meets by itself, within a few seeds.
const fn met(name: &'static str, breaks: &'static str, bug: &'static str) -> Planted {
    Planted { name, breaks, bug, scene: None }
}

/// All of them, by guarantee.
pub const ALL: &[Planted] = &[
    planted(
        "first-report-frees-slot",
        "single-effect",
        "debate",
        "the first executor's report frees the slot, while the second still acts",
    ),
    planted(
        "old-token-report-frees-slot",
        "single-effect",
        "debate",
        "a late report of an earlier token ends the decision that was issued anew",
    ),
    planted(
        "slot-freed-at-expiry",
        "single-effect",
        "debate",
        "a decision that expired holds its slot no longer, whoever may still act",
    ),
    planted(
        "cancel-ignores-claims",
        "single-effect",
        "no-show",
        "a silent executor's decision is cancelled although it was claimed",
    ),
    planted(
        "cancel-sees-newest-claims-only",
        "single-effect",
        "no-show",
        "a re-issue is cancelled although its action was claimed under an earlier number",
    ),
    planted(
        "undo-asks-nobody",
        "single-effect",
        "late-undo",
        "an agent that is cut off ends its ban while another one acts",
    ),
    planted(
        "lifted-ban-reapplied",
        "authority",
        "returning",
        "an agent that returns applies a ban that was lifted",
    ),
    planted(
        "harmful-ban-reapplied",
        "authority",
        "returning",
        "an agent that returns applies a ban that was rolled back",
    ),
    planted(
        "threshold-minus-one",
        "authority",
        "debate",
        "one approval less than the class needs is enough",
    ),
    planted(
        "vote-counted-twice",
        "authority",
        "debate",
        "an operator's approval counts among all voices, and once more as an operator's",
    ),
    planted(
        "operators-not-needed",
        "authority",
        "debate",
        "an irreversible act needs no operator among those who approve",
    ),
    planted(
        "the-dead-vote",
        "authority",
        "funeral",
        "observers beside members that are declared dead keep their voice",
    ),
    planted(
        "one-operator-decides-alone",
        "authority",
        "shortcuts",
        "where only operators vote, one approval is enough",
    ),
    planted(
        "planned-restart-without-operator",
        "authority",
        "shortcuts",
        "observers alone restart a member that works",
    ),
    planted(
        "override-keeps-the-votes",
        "authority",
        "shortcuts",
        "votes cast before an override count for the overridden proposal",
    ),
    planted(
        "forged-votes-count",
        "authority",
        "forgery",
        "whoever judges a leaf does not check the signatures in it",
    ),
    planted(
        "one-cosignature-is-enough",
        "authority",
        "lone-signer",
        "an agent believes a head that one coordinator stands behind",
    ),
    planted(
        "removed-coordinator-accepted",
        "authority",
        "removed",
        "a peer is accepted by its TLS certificate, whatever the charter says",
    ),
    planted(
        "agent-speaks-for-any-cluster",
        "authority",
        "removed",
        "cosigners hold an agent's observation of another cluster",
    ),
    planted(
        "fence-takes-equal-token",
        "token-monotone",
        "fence",
        "the fence refuses lower tokens only, so a forgotten order is carried out again",
    ),
    planted(
        "journal-fsync-left-out",
        "token-monotone",
        "fence",
        "an agent goes on before its disk has what its journal holds",
    ),
    planted(
        "void-gives-number-back",
        "token-monotone",
        "debate",
        "the number of a decision that nobody certified is given to the next one",
    ),
    planted(
        "abandon-takes-no-number",
        "token-monotone",
        "debate",
        "the decision after an abandon has the abandon's number",
    ),
    planted(
        "retry-on-unknown",
        "no-double-execution",
        "crash",
        "an agent that finds an action started carries it out again before it probes",
    ),
    planted(
        "held-claim-starts",
        "no-double-execution",
        "twin",
        "an agent starts although another process holds its claim",
    ),
    planted(
        "claim-by-one-word",
        "no-double-execution",
        "one-word",
        "an agent starts on the word of the first coordinator that it asks, though one may lie",
    ),
    planted(
        "fsync-left-out",
        "acknowledged-never-lost",
        "power-loss",
        "a coordinator answers before its disk has what it answers for",
    ),
    planted(
        "purged-before-snapshot",
        "acknowledged-never-lost",
        "power-loss",
        "entries are given up for a snapshot that is not on the disk",
    ),
    planted(
        "stale-read-served-as-fresh",
        "acknowledged-never-lost",
        "cut-off",
        "a leader answers reads without asking whether it still leads",
    ),
    planted(
        "clock-read-in-apply",
        "log-append-only",
        "other-log",
        "each replica stamps its leaves by its own clock",
    ),
    planted(
        "cosigned-without-consistency",
        "log-append-only",
        "other-log",
        "a coordinator signs on although its log no longer has what it signed before",
    ),
    planted("budget-not-kept", "budget", "rush", "a spent budget refuses nothing"),
    planted(
        "next-candidate-after-harm",
        "budget",
        "candidates",
        "automation goes on to the next validator after a view change did harm",
    ),
    planted(
        "incident-label-exempts",
        "budget",
        "shortcuts",
        "proposals share a unit and skip cooldowns by naming the same incident",
    ),
    planted(
        "every-join-is-exempt",
        "budget",
        "shortcuts",
        "adding a member is free although no decision took it out",
    ),
    planted(
        "view-changes-are-free",
        "budget",
        "shortcuts",
        "one validator gets any number of view changes at one height for one unit",
    ),
    planted(
        "planned-restarts-are-free",
        "budget",
        "shortcuts",
        "operators restart one member any number of times by calling it planned",
    ),
    planted(
        "incident-pays-for-all-targets",
        "budget",
        "rush",
        "what an incident has paid for one target, it has paid for all of them, and for ever",
    ),
    planted(
        "class-budget-not-kept",
        "budget",
        "rush",
        "only the budgets of all together and of each target are counted",
    ),
    met("cooldown-not-kept", "budget", "the next action begins as soon as the last one has ended"),
    planted(
        "clocks-not-compared",
        "budget",
        "fast-clocks",
        "a coordinator takes and signs what is dated ahead of its own clock",
    ),
    planted(
        "reset-refills-budget",
        "budget",
        "rush-and-reset",
        "a reset of the log's time returns the budget that was spent",
    ),
    planted(
        "clock-step-followed",
        "budget",
        "clock-step",
        "a coordinator follows a forward step of its wall clock at once",
    ),
    planted(
        "one-stop-skips-the-wait",
        "dead-stays-dead",
        "one-stop",
        "one member's signed stop lets the survivor start without waiting for the other gates",
    ),
    planted(
        "wait-counts-from-the-leaf",
        "dead-stays-dead",
        "late-certificate",
        "the survivor's wait counts from the declaration's time, not from its certification",
    ),
    planted(
        "former-age-ignored",
        "dead-stays-dead",
        "former-age",
        "the survivor's gate does not wait for a max-age that an amendment has just shortened",
    ),
    planted(
        "tombstone-not-asked",
        "dead-stays-dead",
        "gates",
        "the gate does not ask whether its member was declared dead",
    ),
    planted(
        "failed-readmission-stands",
        "dead-stays-dead",
        "no-show",
        "a readmission that is cancelled or fails does not restore its tombstone",
    ),
    planted(
        "started-declaration-revives",
        "dead-stays-dead",
        "no-show",
        "a member may be the next survivor although the declaration that listed it has started",
    ),
    planted(
        "gate-opens-when-offline",
        "dead-stays-dead",
        "gates",
        "a gate that knows only an old state opens",
    ),
    planted(
        "gate-believes-dates-ahead",
        "dead-stays-dead",
        "gates",
        "an old state looks new to a gate if it is dated ahead",
    ),
    planted(
        "preflight-keeps-giving",
        "dead-stays-dead",
        "statements",
        "the survivor's agent goes on giving peer statements after its preflight",
    ),
    planted(
        "preflight-does-not-wait",
        "dead-stays-dead",
        "statements",
        "a preflight does not wait until the statements given before it have expired",
    ),
    planted(
        "statements-never-expire",
        "dead-stays-dead",
        "statements",
        "a gate uses peer statements however long ago it drew their nonce",
    ),
    planted(
        "statement-despite-tombstone",
        "dead-stays-dead",
        "statements",
        "an agent gives a statement to a member whose tombstone it knows",
    ),
    planted(
        "statement-of-newer-roster",
        "dead-stays-dead",
        "newcomer",
        "a gate accepts a statement from an agent that knows members it did not ask",
    ),
    planted(
        "statement-of-former-host",
        "dead-stays-dead",
        "newcomer",
        "a gate accepts a statement from the former host of a readmitted member",
    ),
    planted(
        "unknown-member-survives",
        "dead-stays-dead",
        "newcomer",
        "a member that no older agent has reported can be the survivor",
    ),
    planted(
        "permit-for-any-start",
        "dead-stays-dead",
        "permits",
        "a gate accepts a permit that was signed for another nonce",
    ),
    planted(
        "one-operator-permits",
        "dead-stays-dead",
        "permits",
        "one operator's signature makes a permit",
    ),
    planted(
        "guard-permits-the-dead",
        "dead-stays-dead",
        "permits",
        "an operator who approved a declaration signs a permit for one of its dead",
    ),
    planted(
        "gate-opens-before-claim",
        "dead-stays-dead",
        "homecoming",
        "a member starts under a readmission that is then cancelled",
    ),
    planted(
        "readmitted-bootstraps",
        "one-survivor",
        "homecoming",
        "a readmitted member founds a second cluster on its empty directory",
    ),
    planted(
        "gate-forgets-its-use",
        "one-survivor",
        "gates",
        "the gate does not write down that it has started its member alone",
    ),
    planted(
        "gate-trusts-the-command",
        "one-survivor",
        "gates",
        "the gate lets a member start whose own command has a start-alone setting",
    ),
    planted(
        "starts-before-its-time",
        "one-survivor",
        "gates",
        "the survivor starts alone while others may still act on what they knew before",
    ),
    planted(
        "second-survivor",
        "one-survivor",
        "funeral",
        "another survivor may be named while the first is not counted among the dead",
    ),
    planted(
        "earlier-date-signed-at-once",
        "one-survivor",
        "time-reset",
        "a coordinator that signed a date in the future signs an earlier one without waiting",
    ),
    planted(
        "running-survivor-named-again",
        "one-survivor",
        "funeral",
        "a survivor that runs may be named again, and starts alone once more",
    ),
    planted(
        "min-healthy-not-asked",
        "floor",
        "debate",
        "a working member may be taken away however few are left",
    ),
    planted(
        "bft-floor-is-a-majority",
        "floor",
        "shortcuts",
        "a BFT cluster is taken down to a majority, below its quorum",
    ),
    planted(
        "outside-voters-not-counted",
        "floor",
        "shortcuts",
        "a voter that was added outside the charter does not raise the quorum",
    ),
    planted(
        "address-is-no-member",
        "floor",
        "by-address",
        "a member that is banned by its address is not counted as out",
    ),
    planted(
        "quorum-floor-not-asked",
        "floor",
        "debate",
        "a working member may be taken away where the others are no majority",
    ),
    planted(
        "outages-not-counted",
        "floor",
        "debate",
        "a member that a decision took out counts as there",
    ),
    planted(
        "setback-forgotten",
        "floor",
        "relapse",
        "a member counts as healthy for what was seen of it before an action did it harm",
    ),
    planted(
        "silence-not-waited-for",
        "floor",
        "funeral",
        "a member that does not answer counts as dead at once",
    ),
    planted(
        "cut-report-counts-as-silence",
        "floor",
        "blind-spot",
        "a member that a cut report leaves out counts as silent",
    ),
    planted(
        "override-lifts-every-rule",
        "floor",
        "debate",
        "whoever lifts one rule for a proposal lifts all of them",
    ),
    planted(
        "snapshot-drops-facts",
        "replay-equal",
        "debate",
        "whoever goes on from a snapshot has forgotten what agents saw",
    ),
    planted(
        "snapshot-drops-budget",
        "replay-equal",
        "rush",
        "whoever goes on from a snapshot has a full budget again",
    ),
    planted(
        "snapshot-drops-cooldowns",
        "replay-equal",
        "debate",
        "whoever goes on from a snapshot knows of no quiet",
    ),
    planted(
        "hash-order-in-apply",
        "replay-equal",
        "debate",
        "which approval is decided first depends on the hashes of the process",
    ),
    planted(
        "released-before-durable",
        "sign-once",
        "other-log",
        "a cosignature leaves the coordinator that has not written it down",
    ),
    planted(
        "validator-signs-both",
        "sign-once",
        "second-thoughts",
        "the guard of a key lets it sign another verdict on the same proposal",
    ),
    planted(
        "guard-forgets-old-file",
        "sign-once",
        "second-thoughts",
        "a guard in a data directory ignores the votes in the file beside the key",
    ),
    planted(
        "decided-without-preflight",
        "no-harm",
        "lagging",
        "an irreversible action is decided before its executor has checked anything",
    ),
    planted(
        "accepted-loss-ignored",
        "no-harm",
        "lagging",
        "a preflight passes with a larger loss than the voted one",
    ),
    planted(
        "forged-preflight-counts",
        "no-harm",
        "lagging",
        "a cosigner accepts a preflight that the executor did not sign",
    ),
    met(
        "veto-ignored-after-approval",
        "veto-final",
        "a veto of an approved proposal is acknowledged, and ends nothing",
    ),
    planted(
        "ended-proposal-forgotten",
        "veto-final",
        "debate",
        "a proposal that was vetoed may be opened and approved again",
    ),
];

impl Planted {
    /// Where it is hunted.
    #[must_use]
    pub fn hunted_by(&self) -> &'static str {
        self.scene.unwrap_or("simulation")
    }
}
