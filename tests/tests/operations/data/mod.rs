//! Backups of members and the actions that replace their data, on real etcd, Redis, PostgreSQL and S3.
//!
//! Each test is a script in this folder, which types the commands of an operator.

use quorate_harness::s3::S3;
use quorate_tests::manual;

/// The prelude's options for scripts that replace a member's data or wait for an incident.
pub(crate) const OPTIONS: &str = "POLL_SECONDS=0.5 ETCDCTL_LIMIT=30s";

fn run(name: &str, settings: &str) {
    let script = format!("operations/data/{name}");
    manual::run_script(&[&script], &format!("{OPTIONS} {settings}"), "10m");
}

#[test]
fn backups_are_taken_listed_and_verified_and_the_frozen_one_still_opens() {
    run("offline", "");
}

#[test]
fn list_suggests_the_last_backup_before_a_fall_that_fits_the_role() {
    run("backup_choice", "");
}

#[test]
#[ignore = "two minutes; needs etcd and etcdctl"]
fn backups_of_an_emptied_etcd_cluster_do_not_displace_the_good_ones() {
    run("backup_retention", "");
}

#[test]
#[ignore = "a minute; runs a deployment"]
fn backups_stay_the_deployments_own_after_a_restore_of_the_coordinators() {
    run("backup_identity", "");
}

#[test]
#[ignore = "a minute; needs redis-server"]
fn a_new_deployment_restores_its_predecessors_backup_of_a_busy_redis() {
    run("backup_redis", "");
}

#[test]
#[ignore = "two minutes; needs root and PostgreSQL"]
fn postgresql_is_backed_up_behind_the_gate_and_links_are_refused_by_name() {
    run("backup_postgresql", "");
}

#[test]
#[ignore = "two minutes; needs etcd, etcdctl, weed and curl"]
fn the_how_to_restores_a_lost_etcd_cluster_from_s3() {
    let place = tempfile::tempdir().unwrap();
    let s3 = S3::start(place.path());
    let page = manual::commands(&manual::page("how-to/restore-etcd.md"));
    let page = quorate_attest::shell::command(page);
    let (endpoint, credentials) = (&s3.endpoint, s3.credentials.display());
    run("etcd_restore", &format!("S3={endpoint} CREDENTIALS='{credentials}' PAGE=({page})"));
}

#[test]
#[ignore = "two minutes; needs etcd and etcdctl"]
fn one_vote_brings_a_serving_etcd_cluster_back_to_a_snapshot_or_a_backup() {
    run("etcd_snapshot", "");
}

#[test]
#[ignore = "two minutes; needs etcd and etcdctl"]
fn a_restore_that_fails_after_its_decision_leaves_the_old_data_and_can_be_repeated() {
    run("etcd_restore_fails", "");
}

#[test]
#[ignore = "two minutes; needs etcd, etcdctl and jq"]
fn a_restore_that_waits_for_a_lost_host_says_so_and_is_replaced() {
    run("etcd_restore_stranded", "");
}

#[test]
#[ignore = "a minute; needs etcd, etcdctl, jq and script"]
fn a_restore_during_a_prompt_is_not_proposed_again() {
    run("etcd_restore_overlap", "");
}

#[test]
#[ignore = "a minute; needs etcd and etcdctl"]
fn a_watched_etcd_cluster_that_its_owner_has_restored_is_reported_as_restored() {
    run("etcd_watched_restore", "");
}

#[test]
#[ignore = "two minutes; needs etcd and etcdctl"]
fn the_loss_of_a_backup_from_before_a_declaration_counts_from_the_fork() {
    run("etcd_fork", "");
}

#[test]
#[ignore = "five minutes; needs etcd and etcdctl"]
fn no_revision_is_used_again_after_a_declaration_or_a_restore() {
    run("etcd_revisions", "");
}

#[test]
#[ignore = "a minute; needs etcd and etcdctl"]
fn an_etcd_backup_is_restored_on_a_member_with_a_separate_log() {
    run("etcd_wal_dir", "");
}

#[test]
#[ignore = "four minutes; needs etcd and etcdctl"]
fn a_snapshot_that_was_restored_by_hand_on_one_or_all_members_is_adopted_by_a_declaration() {
    run("etcd_adopt", "RESTORED=1");
    run("etcd_adopt", "RESTORED='1 2 3'");
}

#[test]
#[ignore = "three minutes; needs etcd and etcdctl"]
fn one_vote_adopts_each_kind_of_restore_and_returns_the_other_members() {
    run("etcd_restored", "ROUNDS='all different_snapshots_and_tokens majority'");
    // A fourth declaration within the hour would open the breaker.
    run("etcd_restored", "ROUNDS=host_down");
}

#[test]
#[ignore = "a minute; needs etcd and etcdctl"]
fn adopted_data_never_serves_beside_the_old_whatever_is_killed() {
    run("etcd_restored", "ROUNDS='interrupted declined'");
}

#[test]
#[ignore = "two minutes; needs etcd and etcdctl"]
fn an_etcd_member_with_corrupt_data_is_wiped_and_rebuilt() {
    run("etcd_rebuild", "");
}

#[test]
#[ignore = "three minutes; needs etcd and etcdctl"]
fn one_operator_replaces_each_kind_of_lost_etcd_disk() {
    run("etcd_disks", "");
}

#[test]
#[ignore = "a minute; needs etcdctl and two releases of etcd"]
fn an_irreversible_action_waits_for_a_rolling_upgrade_unless_it_names_it() {
    run("etcd_upgrade", "");
}

#[test]
#[ignore = "a minute; needs redis-server"]
fn corrupt_redis_data_is_repaired_or_restored_and_pinned_backups_stay() {
    run("redis_corruption", "");
}

#[test]
#[ignore = "a minute; needs redis-server"]
fn an_aborted_replay_cannot_be_promoted_and_a_finished_one_can() {
    run("redis_replay", "");
}

#[test]
#[ignore = "half a minute; needs redis-server"]
fn a_busy_member_is_backed_up_during_a_quiesce() {
    run("redis_quiesce", "");
}

#[test]
#[ignore = "two minutes; needs root and PostgreSQL"]
fn postgresql_is_rolled_back_to_a_position_and_its_standby_resynced() {
    run("postgresql", "");
}

#[test]
#[ignore = "two minutes; needs redis-server"]
fn a_repair_of_a_redis_primary_cuts_no_replica_unless_the_loss_is_accepted() {
    run("redis_repair", "");
}

#[test]
#[ignore = "two minutes; needs redis-server"]
fn redis_is_read_and_restored_without_a_position_command() {
    run("redis_readings", "");
}

#[test]
#[ignore = "two minutes; needs redis-server"]
fn a_redis_primary_with_wrong_data_does_not_replace_that_of_its_replicas() {
    run("redis_wrong_disks", "");
}

#[test]
#[ignore = "three minutes; needs redis-server"]
fn redis_with_only_snapshots_loses_unsaved_writes_only_by_a_vote_and_no_pings() {
    run("redis_snapshots", "");
}

#[test]
#[ignore = "a minute; needs redis-server"]
fn arming_stops_no_primary_that_would_come_back_empty() {
    run("redis_arm", "");
}

#[test]
#[ignore = "two minutes; needs redis-server"]
fn a_redis_primary_behind_a_script_waits_after_a_power_cut_and_not_after_a_reboot() {
    run("redis_power_cut", "");
}

#[test]
#[ignore = "a minute; needs etcd, etcdctl and curl"]
fn a_backup_of_a_full_etcd_is_restored_and_none_is_taken_of_a_corrupt_one() {
    run("etcd_alarms", "");
}

#[test]
#[ignore = "half a minute; needs redis-server"]
fn a_backup_that_redis_would_ignore_is_refused_before_the_vote() {
    run("redis_formats", "");
}

#[test]
#[ignore = "two minutes; needs root and PostgreSQL"]
fn a_restore_of_a_standby_is_effective_only_if_it_follows_again() {
    run("postgresql_standby", "");
}

#[test]
#[ignore = "three minutes; needs etcd and etcdctl"]
fn emptied_and_rolled_back_etcd_members_wait_and_a_wiped_one_resyncs() {
    run("etcd_lost_volumes", "");
}

#[test]
#[ignore = "two minutes; needs etcd and etcdctl"]
fn a_restored_etcd_snapshot_starts_only_when_a_declaration_adopts_it() {
    run("etcd_foreign", "");
}

#[test]
#[ignore = "two minutes; needs etcd and etcdctl"]
fn an_etcd_restore_under_the_same_id_is_foreign_after_it_has_had_a_leader() {
    run("etcd_same_id", "");
}

#[test]
#[ignore = "two minutes; needs etcd and etcdctl"]
fn etcd_does_not_start_on_a_forced_copied_stale_or_mixed_disk() {
    run("etcd_faults", "");
}

#[test]
#[ignore = "a minute"]
fn a_late_report_of_a_coordinators_rollback_reaches_the_operators() {
    run("late_rollback", "");
}

#[test]
#[ignore = "three minutes; needs etcd and etcdctl"]
fn doctor_finds_etcds_limits_and_a_separate_log_is_copied() {
    run("etcd_limits", "");
}

#[test]
#[ignore = "two minutes; needs etcd, etcdctl and openssl"]
fn a_wrong_peer_certificate_refuses_a_rejoin_and_doctor_finds_a_closed_peer_port() {
    run("etcd_peers", "");
}

#[test]
#[ignore = "a minute; needs etcdctl, and two minor releases of etcd"]
fn a_host_with_an_older_etcd_rejoins_once_it_has_the_clusters_release() {
    run("etcd_older_release", "");
}
