//! A start command as a container engine or a kubelet holds it.

use std::ffi::OsString;
use std::path::PathBuf;

use serde_json::Value;

use super::Launch;
use super::yaml::to_json;

impl Launch {
    /// Reads JSON or YAML: a list of words; a container with `command`, `args` and `env`; or a pod,
    /// whose first container counts.
    pub(crate) fn from_specification(text: &str) -> Result<Self, String> {
        let document = to_json(text).map_err(|why| format!("its output is unreadable: {why}"))?;
        let container = document.pointer("/spec/containers/0").unwrap_or(&document);
        let lists = [&document, &container["command"], &container["args"]];
        let words = lists.into_iter().filter_map(Value::as_array).flatten();
        let command = words.map(Value::as_str).collect::<Option<Vec<&str>>>();
        let command = command.filter(|words| !words.is_empty()).ok_or(
            "it prints no command; expected a list of words, a map with `command` and `args`, or \
             a pod's manifest",
        )?;
        let variables = container["env"].as_array().into_iter().flatten().filter_map(|it| {
            let named = || it["name"].as_str().zip(it["value"].as_str());
            let (name, value) = it.as_str().and_then(|it| it.split_once('=')).or_else(named)?;
            Some((OsString::from(name), OsString::from(value)))
        });
        Ok(Self::new(command, variables, Some(PathBuf::from("/"))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_gives_the_command_and_its_variables() {
        let pod = "spec:\n  containers:\n  - command: [run, 7]\n    args:\n    - --a=b\n    env:\n    \
                   - {name: A, value: b=c}\n    - {name: B, valueFrom: {}}\n  - command: [other]\n";
        let container = r#"{"command":["run"],"args":["7","--a=b"],"env":["A=b=c"]}"#;
        for (text, variables) in [(pod, 1), (container, 1), (r#"["run", "7", "--a=b"]"#, 0)] {
            let launch = Launch::from_specification(text).unwrap();
            assert_eq!(launch.words(), ["run", "7", "--a=b"], "{text}");
            assert_eq!(launch.environment.len(), variables, "{text}");
            assert!(launch.environment.iter().all(|(name, it)| name == "A" && it == "b=c"));
        }
        for text in ["", "run 7", "[]", "[[run]]", r#"{"args":null}"#, "{"] {
            assert!(Launch::from_specification(text).is_err(), "{text}");
        }
    }
}
