//! The founding of a chain's deployment by one party for each validator, with the commands that they would run.

use quorate_proto::shell;
use serde_json::Value;

use super::deploy::on_each;
use super::{CLUSTER, DEPLOYMENT, Daemon, Host, NETWORK, Result, Site, failed, timers};

/// The parties, in the order of their validators. Each name is also that of its operator and its folder.
pub(crate) const PARTIES: [&str; 4] = ["org1", "org2", "org3", "org4"];
const COORDINATOR_PORT: u16 = 7700;

/// Returns the flag with which a command runs as the operator of `party`.
pub(crate) fn as_operator_of(party: &str) -> String {
    format!("--client-config {party}/operator/config.toml")
}

/// Lets automation restart the host's validator. Without that, each crash would wait for its operator.
fn allow_restarts(config: &mut toml::Table) {
    let kinds = toml::Table::from_iter([("restart".to_owned(), "allow".into())]);
    if let Some(consent) = config.get_mut("consent").and_then(toml::Value::as_table_mut) {
        consent.insert("kinds".to_owned(), kinds.into());
    }
}

impl Site {
    /// Founds the deployment on the prepared `hosts`, each with a coordinator, and starts everything.
    pub(super) fn found_with_parties(&self, hosts: &[Host]) -> Result<()> {
        for (party, host) in PARTIES.iter().zip(hosts) {
            let (member, address) = (self.member(*host).unwrap_or_default(), self.address(*host));
            self.must(
                *host,
                &format!(
                    "quorate join request {party} --network {NETWORK} --party {party} --coordinator \
                     {address}:{COORDINATOR_PORT} --agent {member} --operator {party} --out {party}.request"
                ),
            )?;
        }
        self.grant(hosts)?;
        for (party, host) in PARTIES.iter().zip(hosts) {
            self.accept(party, *host)?;
        }
        // The workstation is that of the first party's operator.
        self.must(Host::WORKSTATION, &format!("cp -R {}/operator/. {DEPLOYMENT}", PARTIES[0]))?;
        on_each(hosts, |host| self.start_daemons(host))?;
        self.progress("starting the members");
        self.start_members(hosts)
    }

    /// Drafts the first charter with shorter times, has all sign it, and writes the grants.
    fn grant(&self, hosts: &[Host]) -> Result<()> {
        let (here, [founder, others @ ..]) = (Host::WORKSTATION, PARTIES);
        let requests = PARTIES.map(|party| format!("{party}.request")).join(" ");
        let (members, flags) = (self.member_list(hosts), shell::command(self.subject.flags()));
        let found = format!(
            "quorate join found {DEPLOYMENT} {requests} --cluster {CLUSTER} --members {members} {flags}"
        );
        self.must(here, &found)?;
        let charter = format!("{DEPLOYMENT}/first.charter");
        let drafted = self.must(here, &format!("cat {charter}"))?;
        self.write_file(here, &charter, &timers::charter(&drafted, false))?;
        for party in others {
            let key = format!("{party}/operator/key.pem");
            self.must(here, &format!("quorate charter sign {charter} --key {key} >{party}.note"))?;
        }
        let notes = others.map(|party| format!("--note {party}.note")).join(" ");
        let grant = format!(
            "quorate join grant {requests} --deployment {DEPLOYMENT} {notes} --key \
             {founder}/operator/key.pem"
        );
        self.must(here, &grant).map(drop)
    }

    /// Accepts the grant of `party` on its host, and installs its daemons there.
    fn accept(&self, party: &str, host: Host) -> Result<()> {
        let accept = format!("quorate join accept {party} {party}.grant");
        let shown = self.must(host, &format!("{accept} --dry-run -o json"))?;
        let shown: Value = serde_json::from_str(&shown).unwrap_or_default();
        let digest = shown["digest"].as_str();
        let digest = digest.ok_or_else(|| failed("accept a grant", "its digest is not shown"))?;
        self.must(host, &format!("{accept} {}", shell::command([format!("--confirm={digest}")])))?;
        self.must(host, &format!("mv {party}/coordinator {party}/agent /etc/quorate"))?;
        self.edit(host, &Daemon::Agent.config(), allow_restarts).map(drop)
    }
}
