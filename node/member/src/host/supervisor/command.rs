//! Compares a process's command line with the configured command.

/// Programs that say nothing by their name, because the script or archive is the service.
const INTERPRETERS: [&str; 15] = [
    "bash", "beam.smp", "bun", "dash", "deno", "dotnet", "env", "java", "node", "nodejs", "perl",
    "php", "python", "ruby", "sh",
];

/// Returns whether `actual` runs the `configured` command.
///
/// The programs' file names must be equal. Options may differ, because members are often first started
/// by hand with others. For an interpreter, every configured operand must be there too.
pub(super) fn runs(configured: &[String], actual: &[String]) -> bool {
    let Some((program, arguments)) = behind_gate(configured).split_first() else { return false };
    let program = file_name(program);
    let actual: Vec<&str> = behind_gate(actual).iter().map(String::as_str).collect();
    // Servers replace their command line with a title such as `nginx: master process`.
    let title = actual.first().and_then(|first| first.split([' ', ':']).next());
    let is_interpreter = |word: &str| {
        let name = file_name(word).trim_end_matches(|it: char| it.is_ascii_digit() || it == '.');
        INTERPRETERS.contains(&name)
    };
    // A script appears behind its interpreter.
    let words = if actual.first().is_some_and(|first| is_interpreter(first)) { 2 } else { 1 };
    let mut names = actual.iter().copied().take(words).chain(title).map(file_name);
    let mut operands = arguments.iter().filter(|word| !word.starts_with('-'));
    let is_there = |word: &String| actual.iter().any(|it| file_name(it) == file_name(word));
    names.any(|name| name == program) && (!is_interpreter(program) || operands.all(is_there))
}

/// Returns the command that `quorate gate … --` becomes, or else the command itself.
fn behind_gate(command: &[String]) -> &[String] {
    let is_gated = command.get(1).is_some_and(|word| word == "gate");
    let separator = command.iter().position(|word| is_gated && word == "--");
    separator.and_then(|at| command.get(at + 1..)).unwrap_or(command)
}

fn file_name(word: &str) -> &str {
    word.rsplit('/').next().unwrap_or(word)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_is_known_by_its_name_and_an_interpreter_by_its_operands() {
        let words = |text: &str| text.split('|').map(str::to_owned).collect::<Vec<_>>();
        for (configured, actual, expected) in [
            ("etcd|--name|n1", "/usr/bin/etcd|--name|n1|--force-new-cluster", true),
            ("quorate|gate|--|etcd", "etcd", true),
            ("quorate|gate|--|etcd", "quorate|gate|--config=a|--|etcd", true),
            ("/usr/bin/redis-server|a.conf", "/usr/bin/redis-server 127.0.0.1:6379", true),
            ("/usr/sbin/nginx", "nginx: master process /usr/sbin/nginx", true),
            ("/opt/start|7", "/bin/sh|/opt/start|7", true),
            ("java|-jar|/opt/a.jar", "java|-Xmx1g|-jar|a.jar", true),
            ("java|-jar|/opt/a.jar", "java|-jar|/opt/b.jar", false),
            ("python3.11|m.py|8001", "python3.11|m.py|8002", false),
            ("etcd", "less|etcd", false),
            ("etcd", "", false),
        ] {
            assert_eq!(
                runs(&words(configured), &words(actual)),
                expected,
                "{configured}, {actual}"
            );
        }
    }
}
