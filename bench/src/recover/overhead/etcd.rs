//! A declaration on etcd, beside `--force-new-cluster` by hand. The hand neither stops etcd nor raises the revision.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use futures::{StreamExt as _, stream};
use quorate_attest::log_time::LogTime;
use quorate_harness::process::{self, Daemon};
use quorate_proto::foreign::etcd::PutRequest;
use quorate_proto::foreign::etcd::kv_client::KvClient;
use tokio::time::{sleep, timeout};

use super::{DECLARE, Run, Subject, between, since_waits, until};
use crate::recover::etcd_access::put;
use crate::recover::scenario::{self, Plan, SETUP_TIMEOUT};
use crate::recover::site::{Layout, MEMBERS, SURVIVOR, Site};
use crate::topology::Topology;
use crate::world::now;

/// The size of a large Kubernetes object.
const VALUE_BYTES: usize = 10_000;
const BATCH: u64 = 1_000;
const WRITERS: usize = 128;
/// The member whose data is recovered by hand.
const BY_HAND: usize = 1;

pub(super) async fn measure(
    subject: Subject,
    (binary, root): (&Path, &Path),
    megabytes: u64,
) -> Result<Vec<Run>> {
    let site = Site::init(binary, root, Topology::Loopback, Layout::Separate, &[]).await?;
    for (at, member) in MEMBERS.into_iter().enumerate() {
        site.turn_off_automation(at)?;
        // The default of etcd 3.6. With 3.4's, every member would keep half of the data in memory too.
        let file = root.join(format!("offline/agent-{member}/etcd.toml"));
        let text = std::fs::read_to_string(&file)?;
        std::fs::write(
            file,
            text.replacen(r#""--name"#, r#""--snapshot-count=10000", "--name"#, 1),
        )?;
    }
    let started = timeout(SETUP_TIMEOUT, Box::pin(scenario::start(&Plan::attested(), &site))).await;
    started.context("the deployment did not start in time")??.0.stop().await;
    // Two members fill their stores sooner than three.
    site.power_off(2);
    timeout(SETUP_TIMEOUT * 3, fill(&site, megabytes))
        .await
        .context("etcd did not fill in time")??;
    let process = site.member_process(BY_HAND).context("n2 has ended")?.as_raw_pid();
    let words = std::fs::read(format!("/proc/{process}/cmdline"))?;
    let folder = std::fs::read_link(format!("/proc/{process}/cwd"))?;
    site.power_off(BY_HAND);
    let is_advised = async || {
        sleep(Duration::from_secs(2)).await;
        let status = site.run(None, &["status"]).await;
        status.is_ok_and(|it| String::from_utf8_lossy(&it.stdout).contains("quorate declare-dead"))
    };
    until("advice to declare", is_advised).await?;
    let (written, _) =
        tokio::try_join!(first_write(&site, SURVIVOR), site.succeed(None, &DECLARE))?;
    let quorate = since_waits(&site.run(None, &["log", "export"]).await?.stdout, written)?;
    site.power_off(SURVIVOR);

    let words = words.strip_suffix(&[0]).unwrap_or_default().split(|byte| *byte == 0);
    let mut command = process::command(&[], &Vec::from_iter(words.map(OsStr::from_bytes)));
    command.arg("--force-new-cluster").current_dir(folder);
    let (begun, bare) = (now()?, Daemon::spawn(&mut command, &root.join("by-hand.log"))?);
    let by_hand = between(begun, first_write(&site, BY_HAND).await?);
    drop(bare);
    site.delete_hosts()?;
    Ok(vec![Run::new(subject, "declaration", quorate, by_hand)])
}

async fn first_write(site: &Site, at: usize) -> Result<LogTime> {
    let writes = async || match site.etcd.connect(at) {
        Ok(channel) => put(channel, "recovered").await.is_ok(),
        Err(_) => false,
    };
    until("write", writes).await
}

/// Writes new keys until the survivor's store has that size. A put that times out is not repeated.
async fn fill(site: &Site, megabytes: u64) -> Result<()> {
    let store = site.host(SURVIVOR).join("etcd/member/snap/db");
    let (client, mut next) = (KvClient::new(site.etcd.connect(SURVIVOR)?), 0);
    // Zeros would become holes in a copy.
    let value = vec![b'v'; VALUE_BYTES];
    while store.metadata()?.len() < megabytes * 1_000_000 {
        let write = async |number| {
            let key = format!("bulk/{number}").into_bytes();
            drop(client.clone().put(PutRequest { key, value: value.clone() }).await);
        };
        stream::iter(next..next + BATCH).for_each_concurrent(WRITERS, write).await;
        next += BATCH;
    }
    // A member saves its commit index with the next entry. If `--force-new-cluster` discards entries that the store
    // has applied, etcd ignores as many new writes, and the timeouts of those would count as the hand's time.
    for _ in 0..2 {
        first_write(site, SURVIVOR).await?;
    }
    // Unwritten pages would delay every flush of the recovery.
    Ok(rustix::fs::syncfs(std::fs::File::open(store)?)?)
}
