//! The container that a start command runs. It outlives the Docker or Podman client that started it.

use std::path::Path;

use super::Launch;

const ENGINES: [&str; 2] = ["docker", "podman"];
/// The long options of `run` and `start` that take no value.
const SWITCHES: [&str; 18] = [
    "attach",
    "detach",
    "disable-content-trust",
    "env-host",
    "init",
    "interactive",
    "no-healthcheck",
    "no-hosts",
    "oom-kill-disable",
    "privileged",
    "publish-all",
    "quiet",
    "read-only",
    "replace",
    "rm",
    "rmi",
    "sig-proxy",
    "tty",
];

/// A container, as the command `docker run` or `docker start` names it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Container {
    /// The engine's client with its global options.
    pub(crate) client: Vec<String>,
    /// The variables that select the engine.
    pub(crate) environment: Vec<(String, String)>,
    /// Its name or id, if the command gives one.
    pub(crate) name: Option<String>,
    /// Whether the engine removes it when it ends.
    pub(crate) is_removed: bool,
}

impl Launch {
    /// Returns the container that this command runs, if it shows one.
    pub fn container(&self) -> Option<Container> {
        let words = self.words();
        let is = |word: &str, name: &str| Path::new(word).ends_with(name);
        let engine = words.iter().enumerate().rposition(|(at, word)| {
            ENGINES.iter().any(|name| is(word, name)) && verb_after(&words, at).is_some()
        })?;
        let verb = verb_after(&words, engine)?;
        let sudo = engine.checked_sub(1).filter(|at| is(&words[*at], "sudo"));
        let client = words[sudo.unwrap_or(engine)..verb].iter().filter(|it| *it != "container");
        let is_run = words[verb] == "run";
        let (mut name, mut is_removed) = (None, false);
        // The first operand ends the client's options; a later `--name` is the member's own.
        let mut rest = words[verb + 1..].iter().peekable();
        while let Some(option) = rest.next_if(|word| word.starts_with('-')) {
            let value = rest.next_if(|next| takes_value(option, is_run) && !next.starts_with('-'));
            match option.split_once('=').unwrap_or((option, "")) {
                ("--name", "") => name = value.cloned(),
                ("--name", given) => name = Some(given.to_owned()),
                ("--rm", "" | "true") => is_removed = true,
                _ => {}
            }
        }
        let variables =
            self.environment.iter().filter_map(|(name, it)| name.to_str().zip(it.to_str()));
        let environment = variables
            .filter(|(name, _)| name.starts_with("DOCKER_") || name.starts_with("CONTAINER_"))
            .map(|(name, value)| (name.to_owned(), value.to_owned()));
        let name = if is_run { name } else { rest.next().cloned() };
        Some(Container {
            client: client.cloned().collect(),
            environment: environment.collect(),
            name: name.filter(|name| !name.contains(['$', '`'])),
            is_removed,
        })
    }
}

/// Returns the position of `run` or `start`, if that is what the engine at `engine` is told to do.
fn verb_after(words: &[String], engine: usize) -> Option<usize> {
    let verb = |at: &usize| matches!(words[*at].as_str(), "run" | "start");
    let leads_on = |at: &usize| {
        words[*at].starts_with('-') || words[*at - 1].starts_with('-') || words[*at] == "container"
    };
    (engine + 1..words.len()).find(|at| verb(at) || !leads_on(at)).filter(verb)
}

fn takes_value(option: &str, is_run: bool) -> bool {
    if option.contains('=') {
        return false;
    }
    match option.strip_prefix("--") {
        Some("attach") => is_run,
        Some(long) => !SWITCHES.contains(&long),
        // In `-itp80:80` the value follows its letter directly.
        None => is_run && option.trim_start_matches(['-', 'd', 'i', 'P', 'q', 't']).len() == 1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_is_named_by_the_clients_options_and_not_by_the_members() {
        for (command, expected) in [
            ("docker run --rm --name a -v /d:/d img etcd --name n1", Some(("docker", Some("a")))),
            ("quorate gate -- docker run -it --name=a img", Some(("docker", Some("a")))),
            ("docker run -p80:80 -e A=b --name a img gate -- etcd", Some(("docker", Some("a")))),
            ("docker run --rm img --name n1", Some(("docker", None))),
            ("docker run -v /d:/d img etcd --name n1", Some(("docker", None))),
            ("sudo /bin/podman container start -a a", Some(("sudo /bin/podman", Some("a")))),
            ("docker --context c start --attach a", Some(("docker --context c", Some("a")))),
            ("docker run --name $NAME img", Some(("docker", None))),
            ("docker compose run a", None),
            ("etcd --data-dir /var/lib/docker --name n1", None),
        ] {
            let found = Launch::new(command.split(' '), [], None).container();
            let found = found.map(|it| (it.client.join(" "), it.name));
            let found = found.as_ref().map(|(client, name)| (client.as_str(), name.as_deref()));
            assert_eq!(found, expected, "{command}");
        }
    }
}
