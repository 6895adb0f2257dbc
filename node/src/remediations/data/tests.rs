//! Bad archives and failed replacements, with a folder as the store and a shell as a fake member.

use std::fs;
use std::path::{Path, PathBuf};

use quorate_attest::agent_statement::{Answer, Effect};
use quorate_attest::id::{Digest, ProposalId};
use quorate_member::host::{GateConfig, ProcessConfig, Supervisor};
use quorate_member::primitive::Preflight;
use quorate_member::probe::ProbeConfig;
use quorate_member::site::Site;
use tokio_util::sync::CancellationToken;

use super::*;
use crate::action::{Permits, plan_of};
use crate::adapters::{Adapters, build};

const DEADLINE: Duration = Duration::from_secs(60);

/// A member that runs for as long as its file `height` holds no 13.
struct Host {
    root: tempfile::TempDir,
    adapters: Adapters,
    process: Supervisor,
    adapter: Arc<dyn Adapter>,
    backups: Backups,
}

impl Host {
    fn new(settings: &str) -> Self {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().display();
        let settings = settings.replace("ROOT", &folder.to_string());
        let text = format!(
            "[member_process]\ndirectory = \"{folder}\"\npid_file = \"{folder}/pid\"\n\
             command = [\"sh\", \"-c\", \"sleep 0.5; grep -q 13 member/height || exec sleep 600\"]\n\
             [adapter.data]\ndirectory = \"member\"\nstore = \"store\"\n\
             position = [\"cat\", \"member/height\"]\n{settings}"
        );
        fs::create_dir_all(root.path().join("member/deep")).unwrap();
        let tables: toml::Table = text.parse().unwrap();
        let process: ProcessConfig = tables["member_process"].clone().try_into().unwrap();
        let second = Duration::from_secs(1);
        let site = Site {
            cluster: &"demo".parse().unwrap(),
            member: &"n1".parse().unwrap(),
            file: &root.path().join("agent.toml"),
            probe: &ProbeConfig {
                interval: second,
                timeout: second,
                failures: 3,
                freshness: DEADLINE,
                own: None,
                peers: Vec::new(),
            },
            process: Some(&process),
            verify: 2 * DEADLINE,
            gate: &GateConfig::default(),
            data_dir: &root.path().join("data"),
            execute: Duration::from_secs(60),
            charter: None,
            validator_keys: None,
        };
        let adapters =
            build(&site, &tables["adapter"].clone().try_into().unwrap(), &Permits::default())
                .unwrap();
        let (adapter, backups) =
            (adapters.of(Kind::RestoreBackup).unwrap(), adapters.backups().unwrap().clone());
        let process = Supervisor::new(process, "demo/n1");
        Self { root, adapters, process, adapter, backups }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    fn set_height(&self, height: &str) {
        fs::write(self.path("member/height"), height).unwrap();
    }

    fn height(&self) -> String {
        fs::read_to_string(self.path("member/height")).unwrap()
    }

    async fn backup_at(&self, height: &str) -> Backup {
        self.set_height(height);
        self.backups.take(&Progress::default()).await.unwrap()
    }

    fn work_folders(&self) -> usize {
        let names = fs::read_dir(self.root.path()).unwrap().map(|it| it.unwrap().file_name());
        names.filter(|name| name.to_string_lossy().contains(".quorate-")).count()
    }

    async fn prepare(&self, kind: Kind, params: &[String]) -> Result<Prepared, PrepareRefused> {
        let params = params.iter().map(|param| param.parse().unwrap()).collect();
        let action = Action { kind, target: "member:n1".parse().unwrap(), params };
        self.adapter
            .prepare(&action, &plan_of(&"process".parse().unwrap(), &action), DEADLINE)
            .await
    }

    async fn execute(&self, prepared: &Prepared) -> (Execution, Effect) {
        let order = Order {
            proposal: ProposalId(Digest::of(self.root.path().as_os_str().as_encoded_bytes())),
            token: "1.1".parse().unwrap(),
            deadline: DEADLINE,
            copy: DEADLINE,
            stop: CancellationToken::new(),
        };
        let execution = self.adapter.execute(prepared, &order).await;
        (execution, self.adapter.verify(prepared, DEADLINE).await.effect)
    }

    async fn restore(&self, backup: &Backup) -> (Execution, Effect) {
        let params = [format!("backup {}", backup.digest), "unverified yes".to_owned()];
        self.execute(&self.prepare(Kind::RestoreBackup, &params).await.unwrap()).await
    }

    async fn stop(&self) -> bool {
        let Some(running) = self.process.find() else { return false };
        self.process.stop_within(running, Duration::ZERO).await.is_ok()
    }

    /// Stores a backup of raw tar entries: path, type and link target.
    async fn forged(&self, entries: &[(&str, tar::EntryType, &Path)]) -> Backup {
        let mut tar = tar::Builder::new(Vec::new());
        for (path, kind, link) in entries {
            let mut header = tar::Header::new_gnu();
            header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
            header.set_link_name_literal(link.as_os_str().as_encoded_bytes()).unwrap();
            header.set_entry_type(*kind);
            header.set_mode(0o600);
            header.set_size(0);
            header.set_cksum();
            tar.append(&header, std::io::empty()).unwrap();
        }
        let bytes = zstd::encode_all(tar.into_inner().unwrap().as_slice(), 1).unwrap();
        let manifest = Manifest {
            format: manifest::FORMAT.to_owned(),
            cluster: "demo".to_owned(),
            archive: "forged.tar.zst".to_owned(),
            archive_digest: Digest::of(&bytes).to_string(),
            archive_bytes: bytes.len() as u64,
            entries: entries.len() as u64,
            ..Manifest::default()
        };
        self.backups.repository.store.write(&manifest.archive, bytes).await.unwrap();
        self.backups.repository.publish(manifest).await.unwrap()
    }
}

#[tokio::test]
async fn a_corrupt_or_truncated_archive_is_refused_with_nothing_changed() {
    let host = Host::new("");
    let backup = host.backup_at("7").await;
    host.set_height("9");
    let archive = host.path("store/demo").join(&backup.manifest.archive);
    let whole = fs::read(&archive).unwrap();
    let flipped = (0..whole.len()).step_by(7).map(|at| {
        let mut bytes = whole.clone();
        bytes[at] ^= 0x10;
        bytes
    });
    for bytes in flipped.chain([whole[..whole.len() - 1].to_vec(), Vec::new()]) {
        fs::write(&archive, bytes).unwrap();
        let (execution, effect) = host.restore(&backup).await;
        assert_eq!((execution.answer, effect), (Answer::RefusedPrecondition, Effect::Ineffective));
        assert_eq!((host.height().as_str(), host.work_folders()), ("9", 0), "{}", execution.detail);
    }
    assert_eq!(host.backups.last_intact().await.unwrap(), None);
    fs::write(&archive, whole).unwrap();
    let (execution, effect) = host.restore(&backup).await;
    assert!(host.stop().await);
    assert_eq!((effect, host.height().as_str()), (Effect::Effective, "7"), "{}", execution.detail);
    let old = execution.detail.rsplit(' ').next().unwrap();
    assert_eq!(fs::read_to_string(Path::new(old).join("height")).unwrap(), "9");
}

#[tokio::test]
async fn an_archive_whose_paths_leave_the_target_is_refused_with_nothing_changed() {
    use tar::EntryType::{Fifo, Link, Regular, Symlink};
    let host = Host::new("");
    host.set_height("9");
    let (outside, none) = (host.path("outside"), Path::new(""));
    for entries in [
        &[("../../outside", Regular, none)][..],
        &[(outside.to_str().unwrap(), Regular, none)],
        &[("link", Symlink, host.root.path()), ("link/outside", Regular, none)],
        &[("link", Link, &host.path("agent.toml"))],
        &[("pipe", Fifo, none)],
        &[(".quorate-identity", Regular, none)],
    ] {
        let (execution, _) = host.restore(&host.forged(entries).await).await;
        assert_eq!(execution.answer, Answer::RefusedPrecondition, "{entries:?}");
        assert!(execution.detail.contains("its archive holds"), "{}", execution.detail);
        assert_eq!(
            (host.height().as_str(), host.work_folders(), outside.exists()),
            ("9", 0, false)
        );
    }
}

#[tokio::test]
async fn the_old_data_is_put_back_and_served_if_the_member_fails_on_the_new() {
    let host = Host::new("");
    let backup = host.backup_at("13").await;
    host.set_height("20");
    host.process.start().await.unwrap();
    let (execution, effect) = host.restore(&backup).await;
    assert!(host.stop().await, "{}", execution.detail);
    assert_eq!((execution.answer, effect), (Answer::Failed, Effect::Ineffective));
    assert_eq!(host.height(), "20");
}

#[tokio::test]
async fn a_restore_needs_room_a_recent_test_and_the_same_version() {
    let host = Host::new("version = [\"cat\", \"version\"]\n");
    fs::write(host.path("version"), "15").unwrap();
    let taken = host.backup_at("7").await;
    fs::write(host.path("version"), "16").unwrap();
    let huge = Manifest { data_bytes: u64::MAX / 2, ..taken.manifest };
    let huge = host.backups.repository.publish(huge).await.unwrap();
    let prepared = host.prepare(Kind::RestoreBackup, &[format!("backup {}", huge.digest)]).await;
    let conditions = prepared.unwrap().preconditions.into_iter();
    let unmet: Vec<_> = conditions.filter(|it| !it.holds()).collect();
    let names: Vec<&str> = unmet.iter().map(|it| it.name.as_str()).collect();
    assert_eq!(names, ["backup-verified", "same-version", "data-space"], "{unmet:?}");
}

#[tokio::test]
async fn a_backup_is_verified_and_restored_only_once_its_contents_are_checked() {
    let host = Host::new("keep = 2\n");
    let oldest = host.backup_at("5").await;
    host.backup_at("6").await;
    let backup = host.backup_at("7").await;
    assert_eq!((backup.is_intact, backup.verified_ms), (true, None));
    assert_eq!(host.backups.state().await.unwrap().verified, None);
    assert_eq!(host.backups.prune(async { Ok([].into()) }).await.unwrap(), [oldest.digest]);
    let params = [format!("backup {}", backup.digest), "unverified yes".to_owned()];
    let refusal = async |params| host.prepare(Kind::RestoreBackup, params).await.unwrap().why_not();
    let why = refusal(&params[..1]).await.unwrap();
    assert!(why.contains("`check`") && why.contains("unverified=yes"), "{why}");
    assert_eq!(refusal(&params[..]).await, None);

    let mut checking = host.backups.clone();
    checking.system.commands.insert("check", quorate_member::host::program::Program::new(["true"]));
    assert_eq!(checking.state().await.unwrap().verified, None, "a new check has checked nothing");
    checking.verify(&backup, &Progress::default()).await.unwrap();
    assert_eq!(refusal(&params[..1]).await, None);
}

#[tokio::test]
async fn the_only_copy_is_not_wiped_and_a_rollback_never_takes_a_backup_above_its_height() {
    let host = Host::new("roll_forward = [\"true\"]\n");
    let (low, high) = (host.backup_at("5").await, host.backup_at("9").await);
    let wipe = host.prepare(Kind::WipeMember, &[]).await.unwrap();
    assert!(wipe.why_not().unwrap().contains("may hold the last copy"));
    let elsewhere = host.prepare(Kind::WipeMember, &["directory /elsewhere".to_owned()]).await;
    assert!(elsewhere.unwrap_err().to_string().contains("data directory is"));
    for (height, advice) in [(7, low.digest.to_string()), (4, "at or below 4".to_owned())] {
        let params = [format!("height {height}"), format!("backup {}", high.digest)];
        let refused = host.prepare(Kind::RollbackToHeight, &params).await.unwrap_err().to_string();
        assert!(refused.contains(&advice), "{refused}");
    }
}

#[tokio::test]
async fn a_copy_of_files_that_change_meanwhile_is_no_backup() {
    let host = Host::new("");
    host.set_height("1");
    // The position is read once more after the files are listed.
    let mut backups = host.backups.clone();
    let words = ["sh", "-c", "echo x >> member/deep/log; echo 1"].map(str::to_owned);
    let command = quorate_member::host::program::Program::in_directory(&words, host.root.path());
    backups.system.commands.insert("position", command.unwrap());
    let refused = backups.take(&Progress::default()).await.unwrap_err().to_string();
    assert!(refused.contains("changed during the copy"), "{refused}");
    assert!(backups.repository.store.names().await.unwrap().is_empty());
}

#[tokio::test]
async fn a_write_that_leaves_the_files_time_alone_is_a_change_too() {
    let host = Host::new("");
    let (backup, root) = (host.backup_at("1").await, host.path("member"));
    let list = || archive::list(&root, &host.backups.directory.fixed, &Default::default()).unwrap();
    let (entries, height) = (list(), root.join("height"));
    assert!(repository::packs_alike(root.clone(), entries.clone(), &backup.manifest).await);
    let written = height.metadata().unwrap().modified().unwrap();
    host.set_height("2");
    fs::File::open(&height).unwrap().set_modified(written).unwrap();
    assert_eq!(list(), entries);
    assert!(!repository::packs_alike(root.clone(), entries, &backup.manifest).await);
}

#[tokio::test]
async fn backups_without_an_archive_are_not_suggested_and_displace_no_intact_one() {
    let host = Host::new("keep = 1\n");
    let intact = host.backup_at("1").await;
    let lost = host.backup_at("2").await;
    fs::remove_file(host.path("store/demo").join(&lost.manifest.archive)).unwrap();
    assert_eq!(host.backups.prune(async { Ok([].into()) }).await.unwrap(), []);
    let catalog = host.backups.catalog().await.unwrap();
    assert_eq!(host.backups.suggest(&catalog).await.unwrap().0.digest, intact.digest);
}

#[tokio::test]
async fn an_unreadable_backup_is_reported_and_stops_neither_new_ones_nor_retention() {
    let host = Host::new("keep = 1\n");
    let (unreadable, old) = (host.backup_at("1").await, host.backup_at("2").await);
    let manifest = |backup: &Backup| {
        let name = format!("{}.v2.json", backup.digest).replace("sha256:", "");
        host.path("store/demo").join(name)
    };
    let spoil = |backup| fs::remove_file(manifest(backup)).and(fs::create_dir(manifest(backup)));
    spoil(&unreadable).unwrap();
    let new = host.backup_at("3").await;
    assert_eq!(host.backups.prune(async { Ok([].into()) }).await.unwrap(), [old.digest]);
    assert!(host.path("store/demo").join(&unreadable.manifest.archive).exists());
    let problems = host.backups.catalog().await.unwrap().problems();
    assert!(problems.len() == 1 && problems[0].contains("left out"), "{problems:?}");
    // With nothing to compare it with, an emptied member would go unnoticed.
    spoil(&new).unwrap();
    host.backups.take(&Progress::default()).await.unwrap_err();
}

#[tokio::test]
async fn an_unreadable_newest_backup_stops_only_its_own_members_next() {
    let host = Host::new("keep = 1\n");
    host.backup_at("1").await;
    let newest = host.backup_at("9").await;
    let name = format!("{}.v2.json", newest.digest).replace("sha256:", "");
    let manifest = host.path("store/demo").join(name);
    fs::remove_file(&manifest).unwrap();
    fs::create_dir(&manifest).unwrap();
    host.set_height("5");
    let refused = host.backups.take(&Progress::default()).await.unwrap_err().to_string();
    assert!(refused.contains("needed for comparison"), "{refused}");
    let catalog = host.backups.catalog().await.unwrap();
    host.backups.repository.check_comparable("another", &catalog).await.unwrap();
}

#[tokio::test]
async fn a_configured_scratch_folder_keeps_its_other_contents() {
    let host = Host::new("scratch_dir = \"volume\"\n");
    fs::create_dir_all(host.path("volume/data/other")).unwrap();
    host.backup_at("1").await;
    assert!(host.path("volume/data/other").exists());
}

#[tokio::test]
async fn exclusions_match_however_their_path_is_written() {
    let host = Host::new("exclude = [\"deep/\"]\nexclude_links = [\"./a\", \"ROOT/member/b\"]\n");
    for link in ["member/a", "member/b"] {
        std::os::unix::fs::symlink(host.root.path(), host.path(link)).unwrap();
    }
    assert_eq!(host.backup_at("1").await.manifest.entries, 1);
}

#[tokio::test]
async fn a_fall_is_noticed_after_a_backup_that_has_only_the_members_position() {
    let host = Host::new("");
    let taken = host.backup_at("9").await;
    let older_files = Manifest { position: None, ..taken.manifest.clone() };
    let repository = &host.backups.repository;
    let earlier = repository.publish(older_files).await.unwrap();
    repository.mark_tested(&earlier.digest, true).await.unwrap();
    let manifest = format!("{}.v2.json", taken.digest).replace("sha256:", "");
    repository.store.delete(&manifest).await.unwrap();
    host.backup_at("2").await;
    let fall = host.backups.state().await.unwrap().fall.unwrap();
    assert!(fall.contains("fell from position 9 to 2"), "{fall}");
}

#[tokio::test]
async fn a_rollback_prefers_a_backup_of_the_present_branch() {
    let host = Host::new("roll_forward = [\"true\"]\n");
    let given_up = host.backup_at("8").await.manifest;
    let later = Manifest { decision: 1, position: Some(6), position_max: Some(6), ..given_up };
    let later = host.backups.repository.publish(later).await.unwrap();
    host.backups.repository.mark_tested(&later.digest, true).await.unwrap();
    let refused = host.prepare(Kind::RollbackToHeight, &["height 9".to_owned()]).await.unwrap_err();
    assert!(refused.to_string().contains(&later.digest.to_string()), "{refused}");
}

#[test]
fn a_missing_data_directory_gets_a_warning_about_its_owner() {
    let (root, mut preflight) = (tempfile::tempdir().unwrap(), Preflight::new(Vec::new()));
    assert!(Directory::new(root.path()).room(1, &mut preflight).holds());
    assert!(Directory::new(&root.path().join("lost")).room(1, &mut preflight).holds());
    assert!(matches!(&preflight.warnings[..], [only] if only.contains("lost is missing")));
}

#[test]
fn the_gate_stays_closed_until_an_interrupted_replacement_is_undone() {
    let host = Host::new("");
    host.set_height("9");
    let swap = host.backups.directory.swap("1");
    fs::write(swap.begin("new").unwrap().join("height"), "7").unwrap();
    swap.install().unwrap();
    let gate = GateConfig { directory: Some(host.path("member")), ..Default::default() };
    let place = quorate_member::host::Place::look(&gate).unwrap();
    assert!(place.check_whole().is_err());
    host.adapters.recover_data();
    place.check_whole().unwrap();
    assert_eq!(host.height(), "9");
}
