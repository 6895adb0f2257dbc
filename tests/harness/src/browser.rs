//! Headless Chromium, driven over the DevTools protocol on a pipe.
//!
//! The browser resolves no names but `localhost` and [`OTHER_HOST`], so it reaches only this host.

use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use base64ct::{Base64, Encoding as _};
use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::{Value, json};

use crate::process::Daemon;

/// A name for 127.0.0.1 that the browser does not treat as a secure context.
pub const OTHER_HOST: &str = "board.test";

/// Long enough for a loaded machine.
const TIMEOUT: Duration = Duration::from_secs(180);
const LOOK_EVERY: Duration = Duration::from_millis(150);

/// A browser with one tab. It ends when dropped.
#[derive(Debug)]
pub struct Browser {
    process: Daemon,
    messages: Receiver<Value>,
    log: PathBuf,
    session: Value,
    last_id: u64,
    /// Uncaught exceptions and violations of the content security policy.
    errors: Vec<String>,
}

impl Browser {
    /// Starts `chromium` with a new profile in `directory`.
    #[must_use]
    pub fn start(directory: &Path) -> Self {
        let log = directory.join("chromium.log");
        let names = format!(
            "MAP {OTHER_HOST} 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost"
        );
        // The protocol uses the descriptors 3 and 4, which only a shell can set up in safe Rust.
        let mut child = Command::new("/bin/sh")
            .args(["-c", r#"exec chromium "$@" 3<&0 4>&1 </dev/null >"$0" 2>&1"#])
            .arg(&log)
            .args(["--headless=new", "--remote-debugging-pipe", "--no-sandbox", "--disable-gpu"])
            .args(["--no-first-run", "--disable-extensions", "--disable-dev-shm-usage"])
            .args(["--disable-background-networking", "--disable-component-update"])
            .args(["--no-proxy-server", "--hide-scrollbars"])
            .arg(format!("--host-resolver-rules={names}"))
            .arg(format!("--user-data-dir={}", directory.join("chromium").display()))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .process_group(0)
            .spawn()
            .expect("sh");
        let output = BufReader::new(child.stdout.take().expect("a pipe"));
        let (sender, messages) = channel();
        std::thread::spawn(move || {
            let texts = output.split(0).map_while(Result::ok);
            texts
                .filter_map(|text| serde_json::from_slice(&text).ok())
                .try_for_each(|it| sender.send(it))
        });
        let (process, errors) = (child.into(), Vec::new());
        let mut this = Self { process, messages, log, session: Value::Null, last_id: 0, errors };
        let tab = this.call("Target.createTarget", json!({ "url": "about:blank" }));
        let attach = json!({ "targetId": tab["targetId"], "flatten": true });
        this.session = this.call("Target.attachToTarget", attach)["sessionId"].take();
        this.call("Runtime.enable", json!({}));
        this.call("Log.enable", json!({}));
        this.call("Emulation.setFocusEmulationEnabled", json!({ "enabled": true }));
        this.resize(1280, 900);
        this
    }

    /// Calls a method of the DevTools protocol, and returns its result.
    pub fn call(&mut self, method: &str, params: Value) -> Value {
        self.try_call(method, params).unwrap_or_else(|error| panic!("{method}: {error}"))
    }

    fn try_call(&mut self, method: &str, params: Value) -> Result<Value, Value> {
        self.last_id += 1;
        let mut request = json!({ "id": self.last_id, "method": method, "params": params });
        if !self.session.is_null() {
            request["sessionId"] = self.session.clone();
        }
        let input = self.process.child.stdin.as_mut().expect("a pipe");
        // A browser that has ended is reported below, with its log.
        drop(input.write_all(format!("{request}\0").as_bytes()));
        loop {
            let mut message = self.messages.recv_timeout(TIMEOUT).unwrap_or_else(|error| {
                let log = std::fs::read_to_string(&self.log).unwrap_or_default();
                panic!("chromium did not answer {method} ({error}); is it installed?\n{log}")
            });
            if message["id"] == self.last_id {
                let error = message["error"].take();
                return if error.is_null() { Ok(message["result"].take()) } else { Err(error) };
            }
            let is_violation = message["params"]["entry"]["source"] == "security";
            if is_violation || message["method"] == "Runtime.exceptionThrown" {
                self.errors.push(message["params"].to_string());
            }
        }
    }

    /// Loads a page, and waits until its scripts have started.
    pub fn open(&mut self, url: &str) {
        self.eval("window.isLeft = true");
        let navigated = self.call("Page.navigate", json!({ "url": url }));
        assert!(navigated["errorText"].is_null(), "{url}: {navigated}");
        self.wait("!window.isLeft && document.readyState === 'complete'");
    }

    fn try_eval(&mut self, script: &str) -> Result<Value, Value> {
        let params = json!({ "expression": script, "returnByValue": true, "awaitPromise": true });
        let mut answer = self.try_call("Runtime.evaluate", params)?;
        let thrown = answer["exceptionDetails"].take();
        if thrown.is_null() { Ok(answer["result"]["value"].take()) } else { Err(thrown) }
    }

    /// Evaluates JavaScript in the page, awaiting a promise. This also works with scripts off.
    #[track_caller]
    pub fn eval(&mut self, script: &str) -> Value {
        match self.try_eval(script) {
            Ok(value) => value,
            Err(error) => panic!("{script}: {error}"),
        }
    }

    /// Evaluates `script` until it returns something other than `false` or nothing.
    #[track_caller]
    pub fn wait(&mut self, script: &str) -> Value {
        let begun = Instant::now();
        loop {
            let found = self.try_eval(script);
            match found {
                Ok(Value::Null | Value::Bool(false)) | Err(_) if begun.elapsed() < TIMEOUT => {}
                Ok(Value::Null | Value::Bool(false)) | Err(_) => {
                    let page = self.text("body");
                    panic!("timed out: {script}: {found:?}\n{page}\n{:?}", self.errors)
                }
                Ok(value) => return value,
            }
            std::thread::sleep(LOOK_EVERY);
        }
    }

    /// Returns the visible text of all elements that match a CSS selector, one a line.
    pub fn text(&mut self, selector: &str) -> String {
        self.eval(&text_of(selector)).as_str().unwrap_or_default().to_owned()
    }

    /// Waits until that text contains `words`.
    #[track_caller]
    pub fn wait_for_text(&mut self, selector: &str, words: &str) {
        self.wait(&format!("{}.includes({})", text_of(selector), json!(words)));
    }

    /// Waits until the board shows a decision with a settled badge, and returns the badge's state:
    /// `verified`, `unverified`, `voided` or `invalid`.
    #[track_caller]
    pub fn badge(&mut self, cluster: &str, token: &str) -> String {
        let settled = ":not([data-state=uncertified], [data-state=checking])";
        let badge =
            json!(format!(".badge[data-cluster='{cluster}'][data-token='{token}']{settled}"));
        let state = self.wait(&format!("document.querySelector({badge})?.dataset.state"));
        state.as_str().unwrap_or_default().to_owned()
    }

    /// Sets the size of the viewport, in CSS pixels.
    pub fn resize(&mut self, width: u32, height: u32) {
        let size =
            json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false });
        self.call("Emulation.setDeviceMetricsOverride", size);
    }

    /// Emulates media features, such as `("prefers-color-scheme", "dark")`, and ends all others.
    pub fn prefer(&mut self, features: &[(&str, &str)]) {
        let features: Vec<_> =
            features.iter().map(|(name, value)| json!({ "name": name, "value": value })).collect();
        self.call("Emulation.setEmulatedMedia", json!({ "features": features }));
    }

    /// Saves the whole page as a PNG file.
    pub fn screenshot(&mut self, file: &Path) {
        let mut clip = self.call("Page.getLayoutMetrics", json!({}))["cssContentSize"].take();
        clip["scale"] = 1.into();
        let shot = json!({ "clip": clip, "captureBeyondViewport": true });
        let shot = self.call("Page.captureScreenshot", shot);
        let png = Base64::decode_vec(shot["data"].as_str().unwrap_or_default()).expect("base64");
        std::fs::write(file, png).expect("a writable file");
    }

    /// Returns the uncaught exceptions and policy violations since the last call.
    pub fn take_errors(&mut self) -> Vec<String> {
        self.eval("0");
        std::mem::take(&mut self.errors)
    }
}

fn text_of(selector: &str) -> String {
    format!(
        "[...document.querySelectorAll({})].map((it) => it.innerText).join('\\n')",
        json!(selector)
    )
}

impl Drop for Browser {
    fn drop(&mut self) {
        // The group is this browser's own, with its helper processes.
        let _ended = kill_process_group(Pid::from_child(&self.process.child), Signal::KILL);
    }
}
