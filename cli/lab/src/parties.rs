//! The founding of a chain's deployment by one party for each validator, with the commands that they would run.

use quorate_proto::shell;
use toml::Table;

use super::daemons::set;
use super::threads::on_each;
use super::{CLUSTER, DEPLOYMENT, Host, NETWORK, Result, Site, failed};

/// The parties, in the order of their validators. Each name is also that of its operator and its folder.
pub(crate) const PARTIES: [&str; 4] = ["org1", "org2", "org3", "org4"];
const FILE: &str = "quorate.toml";
/// The file in which the first charter collects its signatures. The grants appear beside it.
const ROUND: &str = "first.charter";

/// Returns the flag with which a command runs as the operator of `party`.
pub(crate) fn as_operator_of(party: &str) -> String {
    format!("--client-config {party}/operator/config.toml")
}

/// Returns a command of the operator of `party`, who has a configuration directory of its own.
fn by(party: &str, command: &str) -> String {
    format!("XDG_CONFIG_HOME=$PWD/{party} quorate {command} --as {party}")
}

/// Returns the command that writes the folders of the host of `member`, and starts nothing.
fn up(party: &str, member: &str) -> String {
    format!("quorate up --host {member} --into {party} --no-start")
}

impl Site {
    /// Founds the deployment on the prepared `hosts`, each with a coordinator, and starts everything.
    pub(super) fn found_with_parties(&self, hosts: &[Host]) -> Result<()> {
        let here = Host::WORKSTATION;
        self.describe_parties(hosts)?;
        // The first signers get their certificates only once the charter is complete.
        let apply = format!("apply --out {ROUND} --confirm={NETWORK}");
        for party in PARTIES.iter().chain(&PARTIES) {
            self.must(here, &by(party, &apply))?;
        }
        for (party, host) in PARTIES.iter().zip(hosts) {
            let member = self.member(*host).unwrap_or_default();
            self.must(*host, &format!("{} --grant {member}.grant", up(party, member)))?;
            self.must(here, &format!("cp -R {party}/quorate/*/{party}/operator {party}"))?;
        }
        self.shorten_times(ROUND, "org*/operator/key.pem", "org*/*/charter.leaf")?;
        for (party, host) in PARTIES.iter().zip(hosts) {
            self.must(*host, &format!("mv {party}/coordinator {party}/agent /etc/quorate"))?;
        }
        // The workstation is that of the first party's operator.
        self.must(here, &format!("cp -R {}/operator/. {DEPLOYMENT}", PARTIES[0]))?;
        on_each(hosts, |host| self.start_daemons(host))?;
        self.progress("starting the members");
        self.start_members(hosts)
    }

    /// Writes the deployment's file, with the requests of all operators and hosts.
    fn describe_parties(&self, hosts: &[Host]) -> Result<()> {
        let here = Host::WORKSTATION;
        let addresses = Vec::from_iter(hosts.iter().map(|host| self.address(*host).to_string()));
        let init = format!(
            "init --network {NETWORK} --cluster {CLUSTER} --operators {} --coordinators {} --hosts {} \
             --members {} {}",
            PARTIES.join(","),
            PARTIES.len(),
            addresses.join(","),
            self.member_list(hosts),
            shell::command(self.subject.flags()),
        );
        self.must(here, &by(PARTIES[0], &init))?;
        self.edit_description(|file| {
            for (party, host) in PARTIES.iter().zip(hosts) {
                set(file, &["operator", party], "party", *party);
                set(file, &["host", self.member(*host).unwrap_or_default()], "party", *party);
            }
            // Otherwise each crash would wait for the validator's operator.
            set(file, &["agent", "consent", "kinds"], "restart", "allow");
        })?;
        for party in PARTIES {
            self.must(here, &by(party, "apply"))?;
        }
        for (party, host) in PARTIES.iter().zip(hosts) {
            let member = self.member(*host).unwrap_or_default();
            let shown = self.must(*host, &format!("{} -o json", up(party, member)))?;
            let shown: serde_json::Value = serde_json::from_str(&shown).unwrap_or_default();
            let request = shown["request"].as_str();
            let request = request.ok_or_else(|| failed("request a host", "no request is shown"))?;
            self.edit_description(|file| {
                set(file, &["host", member], "request", request);
            })?;
        }
        Ok(())
    }

    /// Applies `change` to the deployment's file, which is on no host's own disk.
    fn edit_description(&self, change: impl FnOnce(&mut Table)) -> Result<()> {
        let here = Host::WORKSTATION;
        let text = self.must(here, &format!("cat {FILE}"))?;
        let read = text.parse::<Table>();
        let mut file = read.map_err(|why| failed(format_args!("read {FILE}"), why))?;
        change(&mut file);
        self.write_file(here, FILE, &file.to_string())
    }
}
