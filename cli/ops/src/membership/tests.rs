use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use quorate_attest::charter::Charter;
use quorate_attest::text::Statement as _;
use tempfile::TempDir;

use super::record::Record;
use super::*;
use crate::admission::{Newcomer, Roles, Standing};
use crate::amendment::Review;
use crate::deployment::HostPort;
use crate::description::{DeploymentFile, FILE, single};
use crate::failure::Failure;

/// A file, the hosts that wait at their doors, and the charters so far.
struct Site {
    folder: TempDir,
    text: String,
    doors: BTreeMap<String, (HostPort, String)>,
    charters: Vec<Charter>,
}

fn host(n: u8, more: &str) -> String {
    format!("[host.n{n}]\naddress = '10.0.0.{n}'\n{more}\n")
}

impl Site {
    /// Describes `count` hosts with coordinators and as many operators, each pair with its `party`.
    fn new(count: u8, party: fn(u8) -> String) -> Self {
        let mut text = "network = 'example.org/prod'\n".to_owned();
        for n in 1..=count {
            let host = host(n, &format!("coordinator = true\n{}", party(n)));
            write!(text, "[operator.o{n}]\n{}\n{host}", party(n)).unwrap();
        }
        text.push_str(
            "[cluster.kv]\nadapter = 'etcd'\nunit = 'etcd.service'\ndata_dir = '/etcd'\n",
        );
        text.extend((1..=count).map(|n| format!("members.n{n} = '10.0.0.{n}:2379'\n")));
        let folder = tempfile::tempdir().unwrap();
        let mut site = Self { folder, text, doors: BTreeMap::new(), charters: Vec::new() };
        for n in 1..=count {
            site.introduce(&format!("o{n}"));
            site.open_door(&format!("n{n}"));
        }
        site
    }

    fn founded() -> Self {
        let mut site = Self::new(3, |_| String::new());
        site.apply();
        site
    }

    fn file(&self) -> DeploymentFile {
        let path = self.folder.path().join(FILE);
        std::fs::write(&path, &self.text).unwrap();
        DeploymentFile::read(&path).unwrap()
    }

    fn machine(&self) -> PathBuf {
        tempfile::tempdir_in(self.folder.path()).unwrap().keep()
    }

    fn introduce(&mut self, name: &str) {
        let (mut file, seat) =
            (self.file(), Seat { name: name.parse().unwrap(), directory: self.machine() });
        assert!(seat.introduce(&mut file, None, None).unwrap().1);
        assert!(!seat.introduce(&mut file, None, None).unwrap().1);
        self.text = crate::files::read_edited(&file.path).unwrap();
    }

    fn open_door(&mut self, name: &str) {
        self.open_door_for(name, |roles| roles);
    }

    fn open_door_for(&mut self, name: &str, choose: fn(Roles) -> Roles) {
        let file = self.file();
        let host = file.host(name).unwrap();
        let new = Newcomer::prepare(&self.machine(), &file.network, &choose(file.roles(host)));
        self.doors.insert(name.to_owned(), (host.door(), new.unwrap().line.to_string()));
    }

    fn edit(&mut self, old: &str, new: &str) {
        assert!(self.text.contains(old), "{old}");
        self.text = self.text.replace(old, new);
    }

    /// Removes the lines of `table` that begin with `start`; with an empty one, the whole table.
    fn remove(&mut self, table: &str, start: &str) {
        let mut is_inside = false;
        let kept = self.text.lines().filter(|line| {
            if line.starts_with('[') {
                is_inside = *line == format!("[{table}]");
            }
            !(is_inside && line.starts_with(start))
        });
        self.text = kept.flat_map(|line| [line, "\n"]).collect();
    }

    fn standing(&self) -> Option<Standing> {
        Standing::after(&self.charters)
    }

    fn applicants(&self) -> Result<Vec<Applicant>, Failure> {
        let (file, doors) = (self.file(), Vec::from_iter(self.doors.values().cloned()));
        among(&file, &Vec::from_iter(&file.hosts), &doors, self.standing().as_ref(), &[])
    }

    fn difference(&self) -> Result<Difference, Failure> {
        difference(&self.file(), self.standing().as_ref(), &self.applicants()?)
    }

    /// Puts the draft in force, and returns its changes as `+NAME`, `-NAME` or `~NAME`.
    fn apply(&mut self) -> String {
        let Difference::Draft(draft) = self.difference().unwrap() else {
            panic!("{:?}", self.difference())
        };
        let changes = self.charters.last().map(|old| Review::of(old, &draft.charter, &[]).changes);
        self.charters.push(draft.charter);
        self.assert_settled();
        self.doors.clear();
        self.assert_settled();
        let sign = |before: bool, after: bool| {
            if before && after {
                '~'
            } else if after {
                '+'
            } else {
                '-'
            }
        };
        let changes = changes.into_iter().flatten();
        changes
            .map(|it| format!("{}{} ", sign(it.before.is_some(), it.after.is_some()), it.name))
            .collect()
    }

    fn assert_settled(&self) {
        let difference = self.difference().unwrap();
        assert!(matches!(difference, Difference::None(_)), "{difference:?}");
    }

    /// Asserts that the file is refused, or incomplete, at the line that begins with `start`.
    fn assert_stops_at(&self, start: &str, cause: &str) {
        let failure = match self.difference() {
            Err(failure) => failure,
            Ok(Difference::Incomplete(mut missing)) => missing.remove(0),
            Ok(other) => panic!("{other:?}"),
        };
        let line: usize = failure.metadata["line"].parse().unwrap();
        assert!(self.text.lines().nth(line - 1).unwrap().starts_with(start), "{failure}");
        assert!(failure.message.contains(cause), "{failure}");
    }

    fn charter(&self) -> &Charter {
        self.charters.last().unwrap()
    }
}

#[track_caller]
fn assert_has(changes: &str, expected: &str) {
    for change in expected.split(' ') {
        assert!(changes.split(' ').any(|it| it == change), "{change} is not among {changes}");
    }
}

#[test]
fn every_founder_drafts_the_same_charter_and_another_file_names_another_log() {
    let mut site = Site::new(3, |_| String::new());
    let draft = |site: &Site| match site.difference().unwrap() {
        Difference::Draft(draft) => draft.charter,
        other @ (Difference::None(_) | Difference::Incomplete(_)) => panic!("{other:?}"),
    };
    let first = draft(&site);
    assert_eq!(first, draft(&site));
    assert!(
        first.is_watched(&first.cluster[0].name) && first.shares_hosts() && !first.has_parties()
    );
    site.text.push_str("[charter]\ngrace = '90s'\n");
    assert_ne!(draft(&site).origin, first.origin);

    site.doors.remove("n2");
    site.assert_stops_at("[host.n2]", "nothing waits at 10.0.0.2:7700");
    site.remove("operator.o3", "key");
    site.assert_stops_at("[operator.o3]", "no key yet");
}

#[test]
fn only_the_file_or_the_caller_names_a_request() {
    let mut site = Site::new(3, |_| String::new());
    let named =
        |site: &Site| site.applicants().unwrap().into_iter().filter(|it| it.is_named).count();
    assert_eq!(named(&site), 3);
    let fingerprint = site.applicants().unwrap()[3].fingerprint();
    site.edit("[host.n1]", &format!("[host.n1]\nfingerprint = '{fingerprint}'"));
    site.edit("[host.n2]", &format!("[host.n2]\nrequest = '{}'", site.doors["n2"].1));
    assert_eq!(named(&site), 5);

    site.open_door("n2");
    site.assert_stops_at("request", "waits with another request");
    site.open_door("n1");
    site.assert_stops_at("fingerprint", "has the fingerprint");
    site.remove("host.n1", "fingerprint");
    site.doors.get_mut("n1").unwrap().1 = site.doors["n3"].1.clone();
    site.assert_stops_at("[host.n1]", "asks for other roles");
}

#[test]
fn hosts_are_replaced_added_and_removed_role_by_role() {
    let mut site = Site::founded();
    site.open_door("n3");
    assert_has(&site.apply(), "-coordinator.3.key +coordinator.4.key ~kv/member.n3.key +kv/host-4");
    site.open_door_for("n2", |roles| Roles { agent: None, ..roles });
    let changes = site.apply();
    assert_has(&changes, "-coordinator.2.key +coordinator.5.key");
    assert!(!changes.contains("member.n2"), "{changes}");

    site.edit("members.n3", "members.n4 = '10.0.0.4:2379'\nmembers.n3");
    site.assert_stops_at("members.n4", "has no host");
    site.text.push_str(&host(4, ""));
    site.assert_stops_at("[host.n4]", "no key for its agent");
    site.open_door("n4");
    assert_has(&site.apply(), "+kv/member.n4.key");
    site.edit("10.0.0.4:2379", "10.0.0.4:2479");
    assert_has(&site.apply(), "~kv/rule.member-n4");
    site.remove("host.n4", "");
    assert_has(&site.apply(), "-kv/member.n4.key");
    assert_eq!(site.charter().member.len(), 4);
    site.remove("cluster.kv", "members.n4");
    assert_has(&site.apply(), "-kv/member.n4.domain");
}

#[test]
fn a_cluster_comes_and_goes_without_a_trace() {
    let mut site = Site::founded();
    site.text.push_str("[cluster.web]\nmembers = ['n7', 'n8', 'n9']\n");
    site.text.extend((7..=9).map(|n| host(n, "")));
    ["n7", "n8", "n9"].into_iter().for_each(|name| site.open_door(name));
    assert_has(&site.apply(), "+web/adapter +web/member.n8.key");
    ["cluster.web", "host.n7", "host.n8", "host.n9"].into_iter().for_each(|it| site.remove(it, ""));
    site.apply();
    assert!(!site.charter().text().contains(" web "), "{}", site.charter().text());
}

#[test]
fn a_key_is_revoked_by_removing_its_line_and_never_returns() {
    let mut site = Site::founded();
    let before = site.text.clone();
    site.remove("operator.o3", "key");
    assert_has(&site.apply(), "-operator.o3.key");
    let revoked = std::mem::replace(&mut site.text, before.clone());
    site.assert_stops_at("key", "cannot return");

    site.text = revoked;
    site.introduce("o3");
    assert_has(&site.apply(), "+operator.o3.key");
    site.edit("[operator.o3]", "[operator.o3]\nvote_only = true");
    assert_eq!(site.apply(), "+operator.o3.rights ");
    site.text = before.replace("[operator.o3]", "[operator.o3]\nvote_only = true");
    let Ok(Difference::None(warnings)) = site.difference() else {
        panic!("an old file changes a key")
    };
    assert!(warnings[0].contains("has left the charter"), "{warnings:?}");
}

#[test]
fn values_and_arming_change_only_what_the_file_names() {
    let mut site = Site::founded();
    site.edit("adapter = 'etcd'", "adapter = 'etcd'\narmed = true");
    site.text.push_str("[charter]\ngrace = '90s'\n'kv/hold' = '30s'\nbudget.local.burst = 5\n");
    assert_eq!(site.apply(), "~budget.local.burst ~grace +kv/hold ~kv/rule.mode ");
    site.remove("charter", "grace");
    site.remove("cluster.kv", "armed");
    site.assert_settled();
    site.edit("'30s'", "'30'");
    site.assert_stops_at("'kv/hold'", "a duration");
    site.edit("'kv/hold' = '30'", "graze = '1m'");
    site.assert_stops_at("graze", "did you mean grace");
}

#[test]
fn parties_pin_their_first_operators_authorities_and_leave_whole() {
    let mut site = Site::new(4, |n| format!("party = 'org{n}'"));
    site.apply();
    let charter = site.charter();
    assert!(charter.parties().iter().all(|party| charter.authority_of(party).is_some()));
    assert_eq!((charter.parties().len(), charter.faults), (4, 1));

    site.text.push_str("[operator.second]\nparty = 'org1'\n");
    site.introduce("second");
    assert_eq!(site.apply(), "+operator.second.domain +operator.second.key ");
    site.remove("operator.o4", "");
    site.remove("host.n4", "");
    site.remove("cluster.kv", "members.n4");
    site.apply();
    assert!(!site.charter().text().contains("org4"), "{}", site.charter().text());

    let exported =
        export(&site.standing().unwrap(), &[site.folder.path().to_owned()], Path::new(FILE));
    site.text = exported.unwrap().sketch.text().to_owned();
    site.assert_settled();
    site.text =
        site.text.lines().filter(|it| !it.starts_with("party")).flat_map(|it| [it, "\n"]).collect();
    site.assert_stops_at("[operator.", "the charter has parties");
}

#[test]
fn a_removed_party_leaves_no_line_behind_and_the_numbers_follow() {
    for (count, gone, keeps_member, faults, threshold, least) in [
        (4, &[4][..], false, 0, 2, "2"),
        (4, &[4], true, 0, 2, "2"),
        (5, &[4], false, 1, 3, "3"),
        (7, &[4], false, 1, 4, "4"),
        (7, &[4, 7], false, 1, 4, "3"),
    ] {
        let mut site = Site::new(count, |n| format!("party = 'org{n}'"));
        site.edit("adapter = 'etcd'", "adapter = 'etcd'\narmed = true");
        site.apply();
        for n in gone {
            site.remove(&format!("operator.o{n}"), "");
            site.remove(&format!("host.n{n}"), "");
            if keeps_member {
                site.assert_stops_at("[", "would have no operator");
            }
            site.remove("cluster.kv", &format!("members.n{n}"));
        }
        site.apply();
        let charter = site.charter();
        let floor = charter.rule(&charter.cluster[0].name, "min-healthy").unwrap().as_str();
        assert_eq!((charter.faults, charter.threshold, floor), (faults, threshold, least));
        let text = charter.text();
        // A random key in Base64 may contain a short trace such as `/4+`.
        for trace in [" org4", "-org4", "/o4+", " n4 ", " n4\n", "coordinator/4+", "-4 "] {
            assert!(!text.contains(trace), "{gone:?}: {trace:?} is in\n{text}");
        }
    }
}

#[test]
fn no_host_is_set_up_from_an_export_that_lacks_a_key_of_its_cluster() {
    let mut site = Site::founded();
    let (standing, folder) = (site.standing().unwrap(), site.folder.path().to_owned());
    let exported = |folders: &[PathBuf]| export(&standing, folders, Path::new(FILE)).unwrap();
    let refusal = |it: &Exported| it.file.check_complete(&it.file.hosts[0]).err();
    assert!(refusal(&exported(std::slice::from_ref(&folder))).is_none());
    let without_record = exported(&[]);
    assert!(refusal(&without_record).unwrap().message.contains("all keys of [cluster.kv]"));

    let record = "format = 'quorate-cluster/v1'\ncluster = 'kv'\nadapter = 'etcd'\nmembers = []\n\
                  [system]\nunit = 'etcd'\ndata_dir = '/etcd'";
    std::fs::write(folder.join("cluster-kv.toml"), record).unwrap();
    let with_wrong_unit = exported(&[folder]);
    assert!(with_wrong_unit.warnings.concat().contains("lacks the recorded unit"));
    assert!(refusal(&with_wrong_unit).is_some());

    // The operators can work with such a file.
    site.text = without_record.sketch.text().to_owned();
    site.assert_settled();
}

#[test]
fn the_frozen_records_of_all_versions_become_valid_tables() {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures");
    for (folder, cluster) in
        [("join", "kv"), ("cluster-2", "kv"), ("cluster-2", "chain"), ("cluster-3", "kv")]
    {
        let folder = fixtures.join(folder);
        let record = Record::find(std::slice::from_ref(&folder), &cluster.parse().unwrap());
        let Record { mut table, members, agents } = record.unwrap().unwrap();
        assert_eq!(members.len(), agents.len());
        let stored = crate::files::read_edited(&folder.join(format!("cluster-{cluster}.toml")));
        table.insert(
            "adapter".to_owned(),
            stored.unwrap().parse::<toml::Table>().unwrap()["adapter"].clone(),
        );
        table.insert("members".to_owned(), crate::description::Sketch::members(&members));
        table.remove("playbooks");
        let mut warnings = Vec::new();
        super::export::drop_refused(cluster, &mut table, &mut warnings);
        assert_eq!(warnings.concat().contains("gate_program"), cluster == "chain", "{warnings:?}");
        assert!(!table.contains_key("incomplete"), "{warnings:?}");
        let head = "network = 'q.org'\n[operator.a]\n[operator.b]\n[host.c]\naddress = 'c'\ncoordinator = true";
        DeploymentFile::parse(
            &format!("{head}\n{}", single("cluster", single(cluster, table))),
            Path::new(FILE),
        )
        .unwrap();
    }
}
