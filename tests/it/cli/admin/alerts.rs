//! Tests that Prometheus accepts our alert rules and Grafana queries, and that they only use
//! metrics that a running node exports.

use std::fmt::Write;
use std::path::{Path, PathBuf};

use phalanx_test_support::{isolated_command, read_file, repository, require};
use regex_lite::Regex;
use serde_json::Value;

use crate::cli::fixture::{BrokerFixture, BrokerSecurity, TIMEOUT, alive, request, wait_for_view};
use crate::support::wait_until;

#[test]
fn alerts_and_panels_use_existing_metrics() {
    let scrape = scrape();
    let names: Vec<&str> = scrape
        .lines()
        .filter(|line| !line.starts_with('#'))
        .map(|line| line.split(['{', ' ']).next().unwrap())
        .collect();
    let name = Regex::new(r"\bphalanx_[a-z_]+").unwrap();
    let selector = Regex::new(r"\b(phalanx_[a-z_]+)\{([^}]*)\}").unwrap();
    let matcher = Regex::new(r#"(\w+)=~?"([^"]*)""#).unwrap();
    let alerts = read("prometheus/alerts.yml");
    let expressions = panels().into_iter().chain(
        alerts
            .lines()
            .filter(|line| line.contains("phalanx_"))
            .map(str::to_owned),
    );
    let mut found = 0;
    for expression in expressions {
        for used in name.find_iter(&expression) {
            assert!(
                names.contains(&used.as_str()),
                "correct the unknown metric {} in docs/deploy: {expression}",
                used.as_str()
            );
            found += 1;
        }
        for selected in selector.captures_iter(&expression) {
            let lines = || {
                scrape
                    .lines()
                    .filter(|line| line.starts_with(&format!("{}{{", &selected[1])))
            };
            let matchers = matcher.captures_iter(&selected[2]);
            // These two labels are added by the scraper.
            for wanted in matchers.filter(|wanted| !["job", "instance"].contains(&&wanted[1])) {
                for value in wanted[2].split('|') {
                    let pair = format!("{}=\"{value}\"", &wanted[1]);
                    assert!(
                        lines().any(|line| line.contains(&pair)),
                        "correct the unknown label {pair} in docs/deploy: {expression}"
                    );
                }
            }
        }
    }
    assert!(found > 50, "expected over 50 metric names, found {found}");
}

#[test]
fn every_alert_is_documented_and_tested() {
    let alerts = read("prometheus/alerts.yml");
    let tests = read("prometheus/alerts_test.yml");
    for rule in alerts.split("- alert: ").skip(1) {
        let name = rule.lines().next().unwrap();
        for key in ["expr", "severity", "summary", "description", "action"] {
            assert!(
                rule.contains(&format!("{key}: ")),
                "add `{key}` to {name} in alerts.yml"
            );
        }
        let case = format!(r"alertname: {name}\n.*\n *exp_alerts:");
        let expects = |alerts| {
            Regex::new(&format!("{case}{alerts}"))
                .unwrap()
                .is_match(&tests)
        };
        assert!(
            expects(r" \[\]") && expects(r"\n *- "),
            "alerts_test.yml should test {name} both inactive and firing"
        );
    }
}

#[test]
#[ignore = "slow: evaluates every alert rule with promtool"]
fn alert_rules_pass_promtool_tests() {
    if !require("promtool") {
        return;
    }
    promtool(&["check", "rules"], &file("prometheus/alerts.yml"));
    promtool(&["test", "rules"], &file("prometheus/alerts_test.yml"));
    // Substitute this variable as Grafana would before sending the query.
    let mut rules = "groups:\n  - name: panels\n    rules:\n".to_owned();
    for expression in panels() {
        let expression = expression.replace("$__rate_interval", "5m");
        writeln!(
            rules,
            "      - record: panel\n        expr: {}",
            Value::from(expression)
        )
        .unwrap();
    }
    let directory = tempfile::tempdir().unwrap();
    let panels = directory.path().join("panels.yml");
    std::fs::write(&panels, rules).unwrap();
    promtool(&["check", "rules", "--lint=none"], &panels);
}

/// Starts a two-node cluster, has it refuse a plaintext broker, and returns the refusing node's
/// metrics.
fn scrape() -> String {
    let fixture = BrokerFixture::new(3);
    let security = fixture.certificates();
    let brokers = [0, 1].map(|id| fixture.start_with(id, &security[id], &[0, 1]));
    wait_for_view(&[&brokers[0], &brokers[1]], &alive(0..2));
    let mut plaintext_broker = fixture.start_with(2, &BrokerSecurity::Plain, &[0]);
    assert_eq!(plaintext_broker.wait().code(), Some(4));
    wait_until("the refusal is counted", TIMEOUT, || {
        let (_, metrics) = request(fixture.admin_port(0), "GET", "/metrics")?;
        let is_counted = metrics.contains("phalanx_refusals_total{");
        is_counted.then(|| metrics.clone()).ok_or(metrics)
    })
}

/// Returns the queries used by the Grafana panels.
fn panels() -> Vec<String> {
    let dashboard: Value = serde_json::from_str(&read("grafana/phalanx.json")).unwrap();
    dashboard["panels"]
        .as_array()
        .unwrap()
        .iter()
        .filter_map(|panel| panel["targets"].as_array())
        .flatten()
        .map(|target| target["expr"].as_str().unwrap().to_owned())
        .collect()
}

fn promtool(args: &[&str], file: &Path) {
    let output = isolated_command("promtool")
        .args(args)
        .arg(file)
        .output()
        .unwrap();
    let text = [output.stdout, output.stderr].concat();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&text)
    );
}

fn file(name: &str) -> PathBuf {
    repository().join("docs/deploy").join(name)
}

fn read(name: &str) -> String {
    read_file(file(name))
}
