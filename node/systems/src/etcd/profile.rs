//! etcd's profile, with the gate's checks of its start command.

use std::ffi::OsString;
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use quorate_member::host::launch::{Launch, LaunchError};
use quorate_member::profile::{AloneSetting, Bump, Declaration, Profile, StartCheck, TestRecipe};

use super::settings::{
    EtcdSettings, FORCE_NEW_CLUSTER, etcd_forces_new_cluster, etcd_program, with_etcd_settings,
};
use super::{act, init, join_only, raise};

const TEST_CLIENT: &str = "env $(cat etcdctl.env 2>/dev/null) etcdctl --endpoints {address}";

pub(crate) fn profile() -> Profile {
    Profile {
        name: "etcd".into(),
        position_unit: Some("revisions"),
        adapter: Some((super::build, super::PARAMETERS)),
        playbooks: init::PLAYBOOKS.into(),
        flags: vec![
            "--unit",
            "--service",
            "--container",
            "--peer-urls",
            "--server-cert",
            quorate_member::profile::MAKE_CERTIFICATES,
            "--backup-store",
        ]
        .into(),
        template: Some(init::template()),
        declaration: Some(Declaration {
            method: FORCE_NEW_CLUSTER.into(),
            backup_method: Some("restore".into()),
            rejoins: true,
            bump: Some(Bump { param: act::BUMP.into(), max: act::BUMP_MAX.unsigned_abs() }),
            ..Declaration::default()
        }),
        test: Some(TestRecipe {
            programs: vec!["etcd".to_owned(), "etcdctl".to_owned()],
            data: "/var/lib/etcd",
            flags: &[],
            stop_signal: "TERM",
            commands: include_str!("test.toml").replace("@etcdctl", TEST_CLIENT),
        }),
        start: Some(StartCheck {
            is_started_by: |launch| etcd_program(launch).is_some(),
            data_directory,
            client_ports,
            alone: Some(ALONE),
            join_only: join_only::check,
            founding: join_only::founding,
            prepare: raise_revision,
        }),
        mark: Some(super::mark::MARK),
        data_key: Some("data_dir".into()),
        forensic_key: Some("forensic_dir".into()),
        ..Profile::default()
    }
}

const ALONE: AloneSetting = AloneSetting {
    name: FORCE_NEW_CLUSTER,
    find: etcd_forces_new_cluster,
    turn_on: |launch| with_etcd_settings(&launch, &[(FORCE_NEW_CLUSTER, "true")]),
};

fn data_directory(launch: &Launch) -> Option<String> {
    let program = &*etcd_program(launch)?;
    let settings = EtcdSettings::read(launch).ok()?;
    // A script or wrapper may add the setting, and the word may be a user's name.
    let is_script = |path: PathBuf| {
        let mut start = [0; 2];
        File::open(path).and_then(|mut it| it.read_exact(&mut start)).is_ok() && start == *b"#!"
    };
    let may_be_added =
        launch.program() != Some(program) || launch.find(program).is_some_and(is_script);
    let default = || format!("{}.etcd", settings.get("name").as_deref().unwrap_or("default"));
    settings.get("data-dir").or_else(|| (!may_be_added).then(default))
}

fn client_ports(launch: &Launch) -> Vec<String> {
    let urls = EtcdSettings::read(launch).ok().and_then(|it| it.get("listen-client-urls"));
    let port = |url: &str| Some(url.trim().trim_end_matches('/').rsplit_once(':')?.1.to_owned());
    urls.unwrap_or_default().split(',').filter_map(port).collect()
}

fn raise_revision(launch: &Launch, data: &Path) -> Result<(), String> {
    raise::before_start(launch, data).map_err(|why| {
        format!(
            "cannot raise etcd's revision in {}: {why}; remove the cause that the member's log \
             names, and follow `quorate status`",
            data.display()
        )
    })
}

/// Returns a setting that would start the member alone: one of `alone_arguments`, or etcd's
/// `force-new-cluster` if `is_etcd` or the command names etcd.
pub fn start_alone_setting(
    launch: &Launch,
    alone_arguments: &[OsString],
    is_etcd: bool,
) -> Result<Option<String>, LaunchError> {
    let is_etcd = is_etcd || etcd_program(launch).is_some();
    launch.find_alone_setting(alone_arguments, is_etcd.then_some(ALONE))
}
