//! The members' readings: which are kept, what is shown, and what outlives a restart. The agents are scripted.

use std::path::Path;

use quorate_attest::{
    charter::Charter,
    log_time::{LogTime, Span},
    position::Position,
    reading::{
        Reading, ReadingNote, Role as MemberRole,
        data::{DataNote, Era, KnownData},
    },
    signed::Signed,
};
use quorate_coordinator::storage::readings;
use quorate_platform::identity::Role;
use quorate_proto::{
    client::{CallError, CheckIns, Client, Route},
    pb::v1 as pb,
};

use crate::support::{
    CLUSTER, Deployment, cluster, now,
    steps::{open_request, stop_all},
    until,
};

/// The reading of a member that participates.
fn note(site: &Deployment, member: &str, role: MemberRole, position: u64) -> ReadingNote {
    let mut reading = Reading::at(Some(position));
    (reading.role, reading.participating) = (Some(role), Some(true));
    reading.serving = Some(role == MemberRole::Writer);
    let agent = site.agents[member].vkey().name().clone();
    ReadingNote::new((site.charter.statement.origin.clone(), cluster(), agent), now(), reading)
}

fn dated(mut note: ReadingNote, time: LogTime) -> ReadingNote {
    (note.observed, note.measured) = (time, time);
    note
}

fn ago(seconds: u64) -> LogTime {
    now().saturating_sub(Span::from_secs(seconds))
}

/// Sends one check-in to coordinator `id`, on a stream of its own.
async fn check_in(
    client: &Client,
    id: u64,
    request: pb::StreamCheckInsRequest,
) -> Result<(), CallError> {
    let open = |channel, request: tonic::Request<pb::StreamCheckInsRequest>| async move {
        let requests = futures::stream::iter([request.into_inner()]);
        pb::readings_client::ReadingsClient::new(channel).stream_check_ins(requests).await
    };
    client.call(Route::Only(id), "", request, open).await.map(drop)
}

/// Checks in with coordinator 1.
async fn send(site: &Deployment, member: &str, note: ReadingNote) {
    let reading = site.agents[member].signed(note).to_bytes();
    let request = pb::StreamCheckInsRequest { reading, ..Default::default() };
    check_in(&site.client(Role::Agent, member), 1, request).await.unwrap();
}

/// Checks in as an agent that signs no readings.
async fn send_position(site: &Deployment, member: &str, observed: LogTime, position: u64) {
    let (origin, signer) = (site.charter.statement.origin.clone(), &site.agents[member]);
    let agent = signer.vkey().name().clone();
    let position =
        signer.signed(Position { origin, cluster: cluster(), agent, observed, position });
    let request = pb::CheckInRequest { position: position.to_bytes(), progress: None };
    let request = pb::StreamCheckInsRequest { check_in: Some(request), ..Default::default() };
    check_in(&site.client(Role::Agent, member), 1, request).await.unwrap();
}

fn reader(site: &Deployment) -> Client {
    site.client_of(Role::Reader, "eve", [1])
}

/// Waits until coordinator 1 knows the charter, and returns its view of the cluster.
async fn shown(site: &Deployment) -> pb::ClusterReading {
    let reader = reader(site);
    until("a cluster", || async { reader.cluster_readings().await.ok()?.pop() }).await
}

async fn positions(site: &Deployment) -> Vec<Option<u64>> {
    shown(site).await.members.iter().map(|member| member.position).collect()
}

fn alarms(shown: &pb::ClusterReading) -> Vec<&str> {
    shown.alarms.iter().map(|alarm| alarm.name.as_str()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_newest_note_wins_and_none_enters_the_raft_log() {
    let site = Deployment::new(3, 0);
    let running = site.start_all().await;
    assert_eq!(positions(&site).await, [None; 3]);
    let (index, rounds) = (running[&1].handle().applied_index(), 50);
    for position in 1..=rounds {
        send(&site, "n1", note(&site, "n1", MemberRole::Writer, position)).await;
    }
    // An election or a checkpoint of the time may add an entry.
    assert!(running[&1].handle().applied_index() - index < 5);

    let future = now().saturating_add(Span::from_secs(3_600));
    for time in [ago(600), future] {
        send(&site, "n1", dated(note(&site, "n1", MemberRole::Writer, 7), time)).await;
    }
    send_position(&site, "n1", ago(600), 8).await;
    send(&site, "n2", dated(note(&site, "n2", MemberRole::Follower, 9), ago(600))).await;
    send_position(&site, "n2", now(), 40).await;
    assert_eq!(positions(&site).await, [Some(rounds), Some(40), None]);
    let members = shown(&site).await.members;
    assert_eq!(members.iter().map(|it| it.lag).collect::<Vec<_>>(), [Some(0), Some(10), None]);
    assert_eq!(members[1].role(), pb::MemberRole::Unspecified);

    let request = pb::ListReadingsRequest { cluster: CLUSTER.to_owned() };
    let listed = reader(&site).list_readings(Route::Any, request).await.unwrap();
    assert_eq!((listed.readings.len(), listed.positions.len()), (2, 2));
    let status = reader(&site).status_of(1, false).await.unwrap();
    assert_eq!(status.clusters[0].members[0].position, Some(rounds));
    stop_all(running).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_writers_are_reported_only_if_the_former_one_is_read_again() {
    let site = Deployment::new(3, 0);
    let running = site.start_all().await;
    shown(&site).await;
    send(&site, "n1", dated(note(&site, "n1", MemberRole::Writer, 5), ago(1))).await;
    send(&site, "n2", note(&site, "n2", MemberRole::Writer, 5)).await;
    let elected = shown(&site).await;
    assert_eq!((alarms(&elected), &elected.writers[..]), (vec![], &["n2".to_owned()][..]));

    send(&site, "n1", note(&site, "n1", MemberRole::Writer, 6)).await;
    let mut broken = note(&site, "n3", MemberRole::Follower, 2);
    broken.highest = Some((4, ago(60)));
    broken.reading.participating = Some(false);
    broken.reading.problem = Some("its login fails".to_owned());
    send(&site, "n3", broken).await;
    let split = shown(&site).await;
    assert_eq!(alarms(&split), ["two-writers", "not-participating", "position-fell"]);
    assert!(split.alarms[0].message.starts_with("n1 and n2 accept writes"));
    assert_eq!(split.alarms[1].message, "n3 does not participate: its login fails");
    stop_all(running).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_members_reading_outlives_a_crash_and_a_forged_file_is_ignored() {
    let site = Deployment::new(3, 0);
    let (running, data) = (site.start_all().await, site.folder(1).join("data"));
    shown(&site).await;
    send(&site, "n1", dated(note(&site, "n1", MemberRole::Writer, 41), ago(60))).await;
    until("it is saved", || async { readings::read(&data).unwrap().pop() }).await;
    for coordinator in running.into_values() {
        coordinator.abort().await;
    }

    let running = site.start_all().await;
    let lost = shown(&site).await.members.remove(0);
    assert_eq!((lost.position, lost.role()), (Some(41), pb::MemberRole::Writer));
    assert_eq!((lost.current, lost.participating), (false, None));
    assert!(lost.age.unwrap().seconds >= 60);
    // A shutdown saves what has only just arrived.
    send(&site, "n1", note(&site, "n1", MemberRole::Writer, 42)).await;
    send(&site, "n2", note(&site, "n2", MemberRole::Follower, 40)).await;
    stop_all(running).await;

    let text = std::fs::read_to_string(data.join("readings")).unwrap();
    std::fs::write(data.join("readings"), text.replace("position 40", "position 99")).unwrap();
    let running = site.start_all().await;
    assert_eq!(positions(&site).await, [Some(42), None, None]);
    stop_all(running).await;

    std::fs::write(data.join("readings"), text.replace("readings/v1", "readings/v9")).unwrap();
    assert!(readings::read(&data).unwrap_err().to_string().contains("has format 9"));
    let running = site.start_all().await;
    assert_eq!(positions(&site).await, [None; 3]);
    stop_all(running).await;
}

/// Sends a mark of n1 as the agent of `caller`, and returns the position that coordinator 1 then holds.
async fn exchange(site: &Deployment, caller: &str, position: u64, era: Era) -> Option<u64> {
    let ReadingNote { origin, cluster, agent, observed, reading, .. } =
        note(site, "n1", MemberRole::Writer, position);
    let mut known = KnownData::default();
    known.record_running((&cluster, &reading), (era, false), observed);
    let note =
        DataNote { origin, cluster, agent, observed, known, health: None, later: Vec::new() };
    let (own, client) =
        (site.agents[caller].signed(note).to_bytes(), site.client(Role::Agent, caller));
    let held = client.data_notes(Route::Only(1), CLUSTER, own).await.ok()?.pop()?;
    held.statement.known.mark?.data.position
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mark_outlives_a_crash_and_falls_only_after_a_decision() {
    let site = Deployment::new(3, 0);
    let (running, data) = (site.start_all().await, site.folder(1).join("data"));
    shown(&site).await;
    assert_eq!(exchange(&site, "n1", 120, Era::default()).await, Some(120));
    until("it is saved", || async { readings::read_data(&data).unwrap().pop() }).await;
    for coordinator in running.into_values() {
        coordinator.abort().await;
    }

    let running = site.start_all().await;
    shown(&site).await;
    assert_eq!(exchange(&site, "n2", 999, Era::default()).await, None, "another agent's word");
    assert_eq!(exchange(&site, "n1", 20, Era::default()).await, Some(120));
    assert_eq!(exchange(&site, "n1", 20, Era(1, 1)).await, Some(20));
    stop_all(running).await;
}

#[test]
fn the_frozen_marks_are_read_and_verify() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fixtures/marks-1");
    let charter = std::fs::read(folder.join("charter.leaf")).unwrap();
    let charter = Signed::<Charter>::parse(&charter).unwrap().statement;
    let saved = readings::read_data(&folder).unwrap().pop().unwrap();
    assert!(saved.verified_member(&charter).is_some());
    assert_eq!(saved.statement.known.mark.unwrap().data.position, Some(120));
}

#[test]
fn the_frozen_file_of_version_1_is_read_and_verifies() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fixtures/readings-1");
    let charter = std::fs::read(folder.join("charter.leaf")).unwrap();
    let charter = Signed::<Charter>::parse(&charter).unwrap().statement;
    let saved = readings::read(&folder).unwrap();
    let members = saved.iter().map(|note| note.verified_member(&charter).unwrap().as_str());
    assert_eq!(members.collect::<Vec<_>>(), ["n1", "n2", "n3"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_of_check_ins_carries_readings_and_tells_when_the_cluster_is_busy() {
    let site = Deployment::new(3, 0);
    let running = site.start_all().await;
    let check_ins = CheckIns::new(site.client(Role::Agent, "n1"));
    let (answers, _) = tokio::sync::mpsc::channel(1);
    let stream = tokio::spawn(check_ins.clone().run(1, answers));
    let quiet = |wanted: bool| std::future::ready((check_ins.is_quiet() == wanted).then_some(()));
    until("the cluster is quiet", || quiet(true)).await;

    for position in [7, 8] {
        let note = note(&site, "n1", MemberRole::Writer, position);
        check_ins.update(|next| {
            next.reading = site.agents["n1"].signed(note).to_bytes();
            true
        });
        until("the reading arrives", || async {
            (positions(&site).await[0] == Some(position)).then_some(())
        })
        .await;
    }

    let request = pb::InspectRequest { agents_only: true, ..Default::default() };
    reader(&site).inspect(Route::Only(1), request).await.unwrap();
    until("the inspection is asked for", || quiet(false)).await;
    until("that request lapses", || quiet(true)).await;

    let request = open_request(&site.proposal("ana", "n1", 1));
    site.client(Role::Operator, "ana").open_proposal(request).await.unwrap();
    until("the proposal is announced", || quiet(false)).await;
    // An open stream does not hold up a shutdown.
    stop_all(running).await;
    stream.abort();
}
