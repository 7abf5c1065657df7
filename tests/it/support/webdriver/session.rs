//! A W3C WebDriver session, and the driver process that serves it.

use std::io::BufReader;
use std::path::Path;

use phalanx_test_support::{isolated_command, require, skip};
use serde_json::{Value, json};
use tempfile::TempDir;
use ureq::Agent;
use ureq::http::Request;

use super::TIMEOUT;
use crate::support::{ChildProcess, free_ports, wait_until};

/// Dropping a session closes its browser.
pub(super) struct Session {
    port: u16,
    id: String,
    _driver: ChildProcess,
    directory: TempDir,
}

impl Session {
    /// Starts the program `driver` and has it launch a browser, or reports a skip and returns
    /// `None`.
    pub(super) fn start(driver: &str, args: &[&str], capabilities: &Value) -> Option<Self> {
        if !require(driver) {
            return None;
        }
        let directory = TempDir::new().unwrap();
        let port = *free_ports(1).start();
        let mut command = isolated_command(driver);
        command.arg(format!("--port={port}")).args(args);
        command.env("HOME", directory.path());
        let process = ChildProcess::spawn(driver, &mut command, directory.path());
        wait_until("the driver is ready", TIMEOUT, || {
            driver_request(port, "GET", "/status", None)
        });
        let wanted = json!({ "capabilities": { "alwaysMatch": capabilities } });
        let opened = driver_request(port, "POST", "/session", Some(&wanted))
            .inspect_err(|error| skip(&format!("the program {driver} to work ({error})")))
            .ok()?;
        Some(Self {
            port,
            id: opened["sessionId"].as_str().unwrap().to_owned(),
            _driver: process,
            directory,
        })
    }

    /// Returns a scratch directory that lasts as long as the session.
    pub(super) fn directory(&self) -> &Path {
        self.directory.path()
    }

    pub(super) fn command(&self, name: &str, body: &Value) -> Value {
        let path = format!("/session/{}/{name}", self.id);
        driver_request(self.port, "POST", &path, Some(body)).unwrap()
    }

    pub(super) fn get(&self, name: &str) -> Value {
        let path = format!("/session/{}/{name}", self.id);
        driver_request(self.port, "GET", &path, None).unwrap()
    }

    pub(super) fn run(&self, script: &str) -> Value {
        self.command("execute/sync", &json!({ "script": script, "args": [] }))
    }
}

impl Drop for Session {
    /// The driver won't close the browser unless asked to.
    fn drop(&mut self) {
        let path = format!("/session/{}", self.id);
        if let Err(error) = driver_request(self.port, "DELETE", &path, None) {
            eprintln!("the browser may live on: {error}");
        }
    }
}

/// Sends a request to the driver and returns the response's `value`.
fn driver_request(
    port: u16,
    method: &str,
    path: &str,
    body: Option<&Value>,
) -> Result<Value, String> {
    let config = Agent::config_builder()
        .proxy(None)
        .max_redirects(0)
        .http_status_as_error(false)
        .timeout_global(Some(TIMEOUT));
    let request = Request::builder()
        .method(method)
        .uri(format!("http://127.0.0.1:{port}{path}"))
        .header("content-type", "application/json");
    let agent = Agent::from(config.build());
    let response = match body {
        Some(body) => agent.run(request.body(body.to_string()).unwrap()),
        None => agent.run(request.body(()).unwrap()),
    };
    let (head, body) = response.map_err(|error| error.to_string())?.into_parts();
    match serde_json::from_reader::<_, Value>(BufReader::new(body.into_reader())) {
        Ok(mut body) if head.status.is_success() => Ok(body["value"].take()),
        Ok(body) => Err(body.to_string()),
        Err(error) => Err(error.to_string()),
    }
}
