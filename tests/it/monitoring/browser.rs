//! Drives headless Chromium through the DevTools protocol, over a pipe.

use crate::support::waiting::Ending;
use crate::support::{Folder, PATIENCE, have, holds_within};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};

/// One tab.
pub struct Browser {
    child: Child,
    messages: Receiver<Value>,
    calls: u64,
    session: Option<Value>,
    /// What the browser has reported without being asked.
    events: Vec<Value>,
    _profile: Folder,
}

impl Browser {
    /// Opens the page of an admin port, if there is a browser.
    pub fn open(port: u16) -> Option<Self> {
        if !have("chromium") {
            return None;
        }
        let profile = Folder::new();
        // Chromium reads the descriptor 3 and writes 4. As root it starts only without its sandbox.
        let mut child = Command::new("sh")
            .args(["-c", r#"exec chromium "$@" 3<&0 4>&1 </dev/null >/dev/null 2>&1"#, "sh", "--remote-debugging-pipe"])
            .args([
                "--headless",
                "--disable-gpu",
                "--disable-quic",
                "--no-first-run",
                "--disable-background-networking",
            ])
            .args(["--disable-component-update", "--disable-sync", "--no-proxy-server", "--hide-scrollbars"])
            .arg("--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1")
            .arg(format!("--user-data-dir={}", profile.path().display()))
            .args(rustix::process::geteuid().is_root().then_some("--no-sandbox"))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let (output, (sender, messages)) = (BufReader::new(child.stdout.take().unwrap()), channel());
        let parsed = output.split(0).map_while(|bytes| serde_json::from_slice(&bytes.ok()?).ok());
        std::thread::spawn(move || parsed.for_each(|message| _ = sender.send(message)));
        let mut browser = Self { child, messages, calls: 0, session: None, events: Vec::new(), _profile: profile };
        let target = browser.call("Target.createTarget", json!({"url": "about:blank"}))["targetId"].take();
        browser.session = Some(
            browser.call("Target.attachToTarget", json!({"targetId": target, "flatten": true}))["sessionId"].take(),
        );
        for domain in ["Runtime", "Log", "Network"] {
            browser.call(&format!("{domain}.enable"), json!({}));
        }
        browser.look(1180, "light");
        browser.call("Page.navigate", json!({"url": format!("http://127.0.0.1:{port}/")}));
        Some(browser)
    }

    #[track_caller]
    pub fn call(&mut self, method: &str, params: Value) -> Value {
        self.calls += 1;
        let mut request = json!({"id": self.calls, "method": method, "params": params});
        if let Some(session) = &self.session {
            request["sessionId"] = session.clone();
        }
        self.child.stdin.as_mut().unwrap().write_all(format!("{request}\0").as_bytes()).unwrap();
        loop {
            let mut message = self.messages.recv_timeout(PATIENCE).expect("the browser answers");
            if message["id"] == self.calls {
                assert!(message["error"].is_null(), "{method}: {message}");
                return message["result"].take();
            }
            self.events.push(message);
        }
    }

    /// The value of an expression.
    pub fn value(&mut self, expression: &str) -> Value {
        self.call("Runtime.evaluate", json!({"expression": expression, "returnByValue": true}))["result"]["value"]
            .take()
    }

    /// The visible text of each element that a selector finds, on one line.
    pub fn texts(&mut self, selector: &str) -> Vec<String> {
        let all = format!("[...document.querySelectorAll({})].filter(e => e.checkVisibility())", json!(selector));
        serde_json::from_value(self.value(&format!(r"{all}.map(e => e.innerText.replace(/\s+/g, ' '))")))
            .unwrap_or_default()
    }

    /// Waits until an element that a selector finds shows all of these words.
    #[track_caller]
    pub fn wait_for(&mut self, selector: &str, words: &[&str]) {
        let is_shown = holds_within(PATIENCE, || {
            self.texts(selector).iter().any(|text| words.iter().all(|word| text.contains(word)))
        });
        assert!(is_shown, "{selector} lacks {words:?}:\n{}\n{:#?}", self.texts("body").concat(), self.complaints());
    }

    /// Presses a key that has a name, such as `Tab`.
    pub fn press(&mut self, key: &str) {
        let (code, text) = match key {
            "Tab" => (9, ""),
            "Enter" => (13, "\r"),
            _ => (0, ""),
        };
        for kind in ["keyDown", "keyUp"] {
            self.call(
                "Input.dispatchKeyEvent",
                json!({"type": kind, "key": key, "windowsVirtualKeyCode": code, "text": text}),
            );
        }
    }

    /// Sets the window's width, and `light` or `dark`.
    pub fn look(&mut self, width: u32, scheme: &str) {
        let metrics = json!({"width": width, "height": 600, "deviceScaleFactor": 1, "mobile": false});
        self.call("Emulation.setDeviceMetricsOverride", metrics);
        self.call(
            "Emulation.setEmulatedMedia",
            json!({"features": [{"name": "prefers-color-scheme", "value": scheme}]}),
        );
    }

    /// Saves the whole page in the folder that `PICTURES` names, if it names one, after the charts have had this time to fill.
    pub fn photograph(&mut self, name: &str, after_s: u64) {
        let Ok(folder) = std::env::var("PICTURES") else { return };
        std::thread::sleep(std::time::Duration::from_secs(after_s));
        let clip = self.value("({x: 0, y: 0, width: innerWidth, height: document.body.offsetHeight, scale: 1})");
        let shot = self.call("Page.captureScreenshot", json!({"clip": clip, "captureBeyondViewport": true}));
        let file = std::fs::File::create(format!("{folder}/page-{name}.png")).unwrap();
        let mut decoder = Command::new("base64").arg("-d").stdin(Stdio::piped()).stdout(file).spawn().unwrap();
        decoder.stdin.take().unwrap().write_all(shot["data"].as_str().unwrap().as_bytes()).unwrap();
        assert!(decoder.wait_for_end().success());
    }

    /// The exceptions of scripts, and what the content security policy has blocked.
    pub fn complaints(&self) -> Vec<String> {
        let is_complaint = |event: &&Value| {
            let entry = &event["params"]["entry"];
            event["method"] == "Runtime.exceptionThrown" || entry["level"] == "error" && entry["source"] != "network"
        };
        self.events.iter().filter(is_complaint).map(Value::to_string).collect()
    }

    /// The URLs of all requests so far.
    pub fn requested(&self) -> Vec<&str> {
        self.events.iter().filter_map(|event| event["params"]["request"]["url"].as_str()).collect()
    }
}

impl Drop for Browser {
    /// Chromium ends with all its processes when its pipe closes.
    fn drop(&mut self) {
        drop(self.child.stdin.take());
        if !holds_within(PATIENCE, || !matches!(self.child.try_wait(), Ok(None))) {
            let _ = self.child.kill();
            let _ = self.child.wait();
        }
    }
}
