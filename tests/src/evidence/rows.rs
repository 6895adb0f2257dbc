//! The faults, tests and checks that cover each guarantee.

/// One guarantee.
#[derive(Debug)]
pub struct Row {
    /// Its name.
    pub guarantee: &'static str,
    /// Under which faults it is shown to hold.
    pub faults: &'static str,
    /// Tests made for it, as `file::name`.
    pub tests: &'static [&'static str],
    /// Checks of [`MEASURES`] that would fail without it.
    pub measures: &'static [&'static str],
}

/// The checks that measure, and the command of each.
pub const MEASURES: &[(&str, &str)] = &[
    ("histories-etcd", ".ci/nightly histories-etcd"),
    ("histories-postgres", ".ci/nightly histories-postgres"),
    ("histories-galera", ".ci/nightly histories-galera"),
    ("histories-consul", ".ci/nightly histories-consul"),
    ("histories-mongodb", ".ci/nightly histories-mongodb"),
    ("histories-zookeeper", ".ci/nightly histories-zookeeper"),
    ("histories-neo", ".ci/nightly histories-neo"),
    ("rolling-upgrade", ".ci/nightly upgrade"),
    ("simulation", ".ci/nightly simulation"),
    ("simulation-disks", ".ci/nightly simulation"),
    ("simulation-recovery", ".ci/nightly simulation-recovery"),
    ("simulation-lifecycle", ".ci/nightly simulation-lifecycle"),
    ("simulation-4-parties", ".ci/nightly simulation-parties"),
    ("simulation-7-parties", ".ci/nightly simulation-parties"),
    ("simulation-long", ".ci/nightly simulation-long-{1..5}"),
    ("mutants", ".ci/nightly mutants"),
    ("robustness", ".ci/nightly faults"),
    ("power-loss-store", ".ci/nightly power-loss"),
    ("power-loss-journal", ".ci/nightly power-loss"),
    ("model-two-agents", ".ci/nightly model"),
    ("model-restored-disk", ".ci/nightly model"),
    ("model-declarations", ".ci/nightly model"),
    ("fuzz", ".ci/nightly fuzz"),
    ("leader-kill-3", ".ci/nightly release"),
    ("leader-kill-4", ".ci/nightly release"),
    ("dead-cluster", ".ci/nightly etcd"),
    ("split-brain", ".ci/nightly etcd"),
    ("overload", ".ci/nightly benchmarks"),
    ("changed-bytes", ".ci/nightly other-tests"),
];

/// The thirteen safety guarantees, in the order of the guarantees page.
pub const ROWS: &[Row] = &[
    Row {
        guarantee: "single-effect",
        faults: "leaders killed at any moment, executors lost and back, late reports, copied disks",
        tests: &[
            "tests/tests/system/end_to_end.rs::a_lost_executor_that_returns_continues_under_the_next_token",
            "node/tests/node/journal.rs::nothing_starts_without_a_claim_or_beside_another_action",
            "tests/tests/system/restored_disks.rs::a_clone_leaves_the_outcome_to_the_original_that_is_still_acting",
        ],
        measures: &["simulation", "robustness", "model-two-agents"],
    },
    Row {
        guarantee: "authority",
        faults: "a Byzantine leader, forged, moved, repeated and foreign votes, one cosignature too few",
        tests: &[
            "tests/tests/system/byzantine_leader/forged.rs::a_forged_vote_is_applied_by_all_and_cosigned_by_none",
            "tests/tests/system/byzantine_leader/forged.rs::a_decision_with_one_vote_too_few_gets_no_honest_cosignature",
            "tests/tests/system/offline.rs::votes_made_up_under_genuine_cosignatures_are_refused_by_shell_and_program",
        ],
        measures: &["fuzz"],
    },
    Row {
        guarantee: "token-monotone",
        faults: "tokens repeated, equal, lower; a restored agent disk; a Byzantine leader",
        tests: &[
            "tests/tests/system/byzantine_leader/forks.rs::a_number_is_never_used_twice",
            "tests/tests/system/restored_disks.rs::a_claim_below_the_recorded_sequence_or_of_another_journal_is_refused",
        ],
        measures: &["power-loss-journal"],
    },
    Row {
        guarantee: "no-double-execution",
        faults: "SIGKILL at each step of an execution, journals restored and cloned",
        tests: &[
            "node/tests/node/crash.rs::a_crash_at_any_step_causes_at_most_one_effect_and_one_report",
            "tests/tests/system/restored_disks.rs::a_cloned_agent_directory_never_doubles_an_effect",
        ],
        measures: &["robustness", "model-restored-disk"],
    },
    Row {
        guarantee: "acknowledged-never-lost",
        faults: "power loss at every write, failed fsync, full disk, snapshots cut short, all killed at once, leaders killed while votes come in",
        tests: &[
            "coordinator/store/tests/store/crash.rs::nothing_is_acknowledged_after_a_failed_fsync",
            "coordinator/store/tests/store/crash.rs::a_crash_while_a_snapshot_is_received_leaves_the_old_state_or_the_new_one",
            "tests/tests/system/leader_kill.rs::two_leaders_die_while_votes_come_in",
            "tests/tests/system/stale_reads.rs::a_deposed_leader_serves_its_old_state_only_as_a_stale_read",
        ],
        measures: &["power-loss-store", "robustness", "leader-kill-3", "leader-kill-4"],
    },
    Row {
        guarantee: "log-append-only",
        faults: "a leader that shows two histories, a restored coordinator, any changed byte of an export",
        tests: &[
            "tests/tests/system/byzantine_leader/forks.rs::at_most_one_of_two_forked_decisions_is_certified",
            "tests/tests/system/restored_disks.rs::a_coordinator_whose_disk_was_restored_ends_before_it_signs_or_votes",
        ],
        measures: &["changed-bytes", "leader-kill-3", "leader-kill-4"],
    },
    Row {
        guarantee: "budget",
        faults: "clocks that jump by an hour, leaders killed in mid-window, snapshots, crash loops",
        tests: &[
            "tests/tests/system/restart_budget/clocks.rs::clocks_that_jump_by_an_hour_open_no_budget_and_escalate_once",
            "tests/tests/system/restart_budget/mod.rs::a_crash_loop_is_started_three_times_and_escalated_once",
        ],
        measures: &[],
    },
    Row {
        guarantee: "dead-stays-dead",
        faults: "dead and fenced members that return, with old disks, under other names, without coordinators",
        tests: &[
            "node/tests/node/gate.rs::a_dead_or_fenced_member_never_starts",
            "node/tests/node/gate_disk.rs::a_dead_disk_starts_under_no_name",
            "tests/tests/system/etcd_dead_cluster/negative.rs::a_member_declared_dead_stays_dead_until_it_is_readmitted_with_nothing",
        ],
        measures: &["model-declarations"],
    },
    Row {
        guarantee: "one-survivor",
        faults: "two survivors cut from each other, a certificate in other hands, a gate killed as it starts",
        tests: &[
            "node/tests/node/gate_alone.rs::only_one_of_many_concurrent_gates_starts_alone",
            "node/tests/node/gate_alone.rs::a_permission_taken_by_a_gate_that_dies_is_never_granted_again",
        ],
        measures: &["dead-cluster", "split-brain"],
    },
    Row {
        guarantee: "floor",
        faults: "isolations and restarts towards quorum, harm not yet observed, a partition taken for a death, overrides for something else",
        tests: &[
            "tests/tests/system/etcd_dead_cluster/negative.rs::a_declaration_needs_evidence_and_gates_that_fail_closed",
            "coordinator/core/tests/golden.rs::every_golden_script_produces_its_expected_output",
        ],
        measures: &[],
    },
    Row {
        guarantee: "replay-equal",
        faults: "snapshots between any two leaves, a ledger that does not match its leaves, older files",
        tests: &[
            "tests/tests/system/byzantine_leader/snapshot.rs::a_ledger_that_contradicts_its_leaves_stops_cosigning",
            "coordinator/store/tests/store/snapshot.rs::after_a_restart_snapshot_and_log_give_the_same_state",
        ],
        measures: &["fuzz"],
    },
    Row {
        guarantee: "sign-once",
        faults: "power loss between signing and release, restored stores, an equivocating validator",
        tests: &[
            "coordinator/store/tests/store/sign_once.rs::a_released_signature_survives_power_loss_and_no_second_root_follows",
            "tests/tests/system/end_to_end.rs::two_verdicts_of_one_validator_become_evidence_and_neither_counts",
        ],
        measures: &["power-loss-store"],
    },
    Row {
        guarantee: "veto-final",
        faults: "a veto at the last moment, withheld by a Byzantine leader, votes that come after the end",
        tests: &[
            "tests/tests/system/byzantine_leader/withheld.rs::a_coordinator_that_holds_a_veto_does_not_cosign",
            "tests/tests/system/redis_sentinel.rs::a_proposal_is_superseded_without_effect_once_sentinel_has_failed_over",
        ],
        measures: &["model-two-agents"],
    },
];
