//! Tests `phalanx simulate` using the real binary and real files, and validates the bundled
//! scenarios.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use phalanx_simulation::scenario::LoadedScenario;
use phalanx_test_support::{files_below, isolated_command, repository};
use serde_json::Value;
use tempfile::TempDir;

/// A scenario named `planted` whose expectation can never be met.
const FAILING_SCENARIO: &str = "\
version: 1
name: planted
about: A crash is expected to go unnoticed.
cost: quick
duration: 60s
nodes: {count: 5}
timeline:
  - {at: 5s, pause: n2, for: 2s}
  - {at: 10s, crash: n4}
expect:
  always:
    - {never: {who: n4, as: dead}}
";

struct SimulateOutput {
    code: i32,
    stdout: String,
    stderr: String,
}

/// Runs `phalanx simulate` in `dir`.
fn simulate(dir: &Path, arguments: &[&str]) -> SimulateOutput {
    simulate_with(dir, arguments, &[])
}

fn simulate_with(dir: &Path, arguments: &[&str], variables: &[(&str, &str)]) -> SimulateOutput {
    let output = isolated_command(env!("CARGO_BIN_EXE_phalanx"))
        .arg("simulate")
        .args(arguments)
        .envs(variables.iter().copied())
        .current_dir(dir)
        .output()
        .unwrap();
    SimulateOutput {
        code: output.status.code().unwrap(),
        stdout: String::from_utf8(output.stdout).unwrap(),
        stderr: String::from_utf8(output.stderr).unwrap(),
    }
}

fn shipped(path: &str) -> String {
    repository()
        .join("simulations")
        .join(path)
        .display()
        .to_string()
}

/// Runs a sample of a directory's scenarios. `.ci/run simulations` runs them all.
fn assert_scenarios_pass(directory: &str, names: &[&str]) {
    for name in names {
        let file = shipped(&format!("{directory}/{name}.yaml"));
        let run = simulate(repository(), &[&file, "--no-shrink", "--twice"]);
        assert_eq!(run.code, 0, "{}{}", run.stdout, run.stderr);
        let verdict = format!("pass  {name}, seed 1");
        assert!(run.stdout.contains(&verdict), "{}", run.stdout);
    }
}

#[test]
fn shipped_partition_scenarios_pass() {
    assert_scenarios_pass(
        "partitions",
        &[
            "partition-halves",
            "partition-minority",
            "join-during-partition",
        ],
    );
}

#[test]
fn shipped_admission_scenarios_pass() {
    assert_scenarios_pass(
        "admission",
        &[
            "tls-cluster-refuses-plaintext",
            "plaintext-cluster-refuses-tls",
            "unknown-authority",
        ],
    );
}

#[test]
fn wan_profile_passes_with_voters() {
    assert_scenarios_pass("quorum", &["wan-profile-with-voters"]);
}

#[test]
fn simulate_output_is_independent_of_thread_count() {
    let dir = TempDir::new().unwrap();
    let files = [
        shipped("basics/bootstrap-3.yaml"),
        shipped("basics/graceful-leave.yaml"),
    ];
    let run = |jobs| {
        let options = ["--seeds", "3..6", "--format", "json", "--jobs", jobs];
        let arguments: Vec<_> = files.iter().map(String::as_str).chain(options).collect();
        simulate(dir.path(), &arguments)
    };
    let one = run("1");
    let three = run("3");
    assert_eq!(
        (one.code, &one.stdout),
        (0, &three.stdout),
        "{}",
        one.stderr
    );
    let lines: Vec<Value> = one
        .stdout
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    let keys: Vec<_> = lines
        .iter()
        .map(|line| {
            (
                line["scenario"].as_str().unwrap(),
                line["seed"].as_u64().unwrap(),
            )
        })
        .collect();
    let seeds = |name| (3..=6).map(move |seed| (name, seed));
    assert_eq!(
        keys,
        seeds("bootstrap-3")
            .chain(seeds("graceful-leave"))
            .collect::<Vec<_>>()
    );
    assert!(lines.iter().all(|line| line["result"] == "pass"));
    assert!(
        lines
            .iter()
            .all(|line| line["trace_hash"].as_str().unwrap().len() == 16)
    );
}

#[test]
fn single_run_prints_bounded_timeline() {
    let dir = TempDir::new().unwrap();
    let scenario = "\
nodes: {count: 3}
timeline: [{at: 10s, every: 10s, times: 7, crash: n3, for: 2s}]
";
    fs::write(dir.path().join("crashes.yaml"), scenario).unwrap();
    let single = simulate(dir.path(), &["crashes.yaml"]).stdout;
    let lines: Vec<_> = single.lines().collect();
    assert_eq!(lines.len(), 12, "{single}");
    assert_eq!(lines[0], "at 10 s  crash n3 for 2 s");
    assert!(lines[10].starts_with("and 2 more;"), "{single}");

    let json = simulate(dir.path(), &["crashes.yaml", "--format", "json"]).stdout;
    let json: Value = serde_json::from_str(&json).unwrap();
    assert_eq!(json["timeline"].as_array().unwrap().len(), 7);
    let known = &json["timeline"][0]["known_to_all_after_ms"];
    let expected = format!("known to all after {known} ms");
    assert!(
        lines[1].contains(&expected),
        "expected {expected:?} in: {single}\n{json}"
    );
}

#[test]
fn every_output_shows_when_each_side_knew() {
    let dir = TempDir::new().unwrap();
    let scenario = "{nodes: {count: 5}, timeline: [{at: 10s, isolate: n5, for: 1m}]}";
    fs::write(dir.path().join("a.yaml"), scenario).unwrap();
    let print = |flag, value| simulate(dir.path(), &["a.yaml", flag, value]).stdout;

    let printed = print("--report", ".");
    let both = r"known to 4 of 5 nodes after (\S+) s and to all after (\S+) s \(last: n5\)";
    let both = regex_lite::Regex::new(both).unwrap();
    let times = both.captures(&printed).expect(&printed);
    let page = fs::read_to_string(dir.path().join("a-1.html")).unwrap();
    assert!(page.contains(&times[0]));

    let json: Value = serde_json::from_str(&print("--format", "json")).unwrap();
    let impact = &json["timeline"][0];
    let early = &impact["known_early"];
    assert_eq!([&early["nodes"], &early["out_of"]], [4, 5]);
    let secs = |millis: &Value| ((millis.as_f64().unwrap() / 100.0).round() / 10.0).to_string();
    assert_eq!(secs(&early["after_ms"]), times[1]);
    assert_eq!(secs(&impact["known_to_all_after_ms"]), times[2]);

    let sweep = print("--seeds", "1..2");
    assert!(sweep.contains("known to one side: "), "{sweep}");
}

#[test]
fn long_node_lists_are_printed_as_ranges() {
    let dir = TempDir::new().unwrap();
    let scenario = "\
nodes: {groups: [{name: a, count: 11}, {name: b, count: 9, tls: true, contacts: n1, start: {at: 5s}}]}
timeline:
  - {at: 10s, cut: {a: n1..n9, b: n10..n11}, for: 1s}
  - {at: 20s, pause: [n1, n3..n11], for: 1s}
";
    fs::write(dir.path().join("a.yaml"), scenario).unwrap();
    let run = simulate(dir.path(), &["a.yaml", "--no-shrink"]);
    for expected in [
        "n12..n20 tried to join",
        "cut between n1..n9 | n10, n11 for",
        "pause n1, n3..n11 for",
    ] {
        assert!(
            run.stdout.contains(expected),
            "{}{}",
            run.stdout,
            run.stderr
        );
    }
}

#[test]
fn every_output_shows_mode_and_refusal() {
    let dir = TempDir::new().unwrap();
    let scenario = "\
nodes: {groups: [{name: a, count: 1, tls: true}, {name: b, count: 1, start: {at: 8s}}]}
timeline: [{at: 9s, start: {nodes: n2}}]
";
    fs::write(dir.path().join("a.yaml"), scenario).unwrap();
    let print = |flag, value| simulate(dir.path(), &["a.yaml", flag, value]).stdout;
    let expected = "\
at 8 s  n2 tried to join
        refused with SecurityMismatch
pass  a, seed 1 (TLS and plaintext)
";
    assert_eq!(print("--report", "."), expected);

    let page = fs::read_to_string(dir.path().join("a-1.html")).unwrap();
    assert!(page.contains("refused with SecurityMismatch") && page.contains("TLS and plaintext"));

    let sweep = print("--seeds", "1..2");
    assert!(sweep.contains("SecurityMismatch (2 of 2 seeds)"), "{sweep}");

    let json: Value = serde_json::from_str(&print("--format", "json")).unwrap();
    assert_eq!(json["tls"], "mixed");
    assert_eq!(json["refused_joins"][0]["code"], "SecurityMismatch");
}

#[test]
fn retried_tls_mismatch_is_shown_once() {
    let dir = TempDir::new().unwrap();
    let scenario = "\
nodes:
  config: {zeebe.broker.cluster.joinRetryRefused: true}
  groups: [{name: a, count: 1}, {name: b, count: 1, tls: true}]
expect: {only_invariants: true}
";
    fs::write(dir.path().join("a.yaml"), scenario).unwrap();
    let printed = simulate(dir.path(), &["a.yaml"]).stdout;
    assert_eq!(printed.matches("SecurityMismatch").count(), 1, "{printed}");
}

#[test]
fn seed_range_summarizes_each_scripted_fault() {
    let dir = TempDir::new().unwrap();
    let scenario = "\
nodes: {count: 3}
timeline: [{at: 10s, every: 10s, times: 2, crash: n3, for: 2s}, {at: 40s, pause: n2, for: 1ms}]
";
    fs::write(dir.path().join("a.yaml"), scenario).unwrap();
    let printed = simulate(dir.path(), &["a.yaml", "a.yaml", "--seeds", "1..2"]).stdout;
    let summary = r"\{.*crash: n3.*\}
  known to all: median \d+ ms, maximum \d+ ms \(4 of 4 times\)
  recovery: median .*s, maximum .*s \(4 of 4 times\)
at 40 s  pause n2 for 1 ms
  no deaths
pass  a, 2 seeds \(plaintext\)
";
    let expected = regex_lite::Regex::new(&format!("^{summary}{summary}$")).unwrap();
    assert!(expected.is_match(&printed), "{printed}");
}

#[test]
fn interrupted_recovery_is_reported_as_such() {
    let dir = TempDir::new().unwrap();
    let scenario = "\
nodes: {count: 2}
timeline: [{at: 5s, crash: n2, for: 5s}]
expect: {eventually: [{within: 1us, of: 10s, views: truth}]}
";
    fs::write(dir.path().join("a.yaml"), scenario).unwrap();
    for seeds in ["1", "1..2"] {
        let printed = simulate(dir.path(), &["a.yaml", "--no-shrink", "--seeds", seeds]).stdout;
        assert!(printed.contains("the run was stopped early"), "{printed}");
    }
}

#[test]
fn failing_scenario_is_shrunk_and_replayable() {
    let dir = TempDir::new().unwrap();
    fs::write(dir.path().join("planted.yaml"), FAILING_SCENARIO).unwrap();
    let run = simulate(dir.path(), &["planted.yaml", "--seeds", "2..3"]);
    assert_eq!(run.code, 1, "{}", run.stderr);
    assert!(
        run.stdout.contains("FAIL  planted, 2 of 2 seeds"),
        "{}",
        run.stdout
    );
    assert!(
        run.stderr.contains("n4 as dead, which is not allowed"),
        "{}",
        run.stderr
    );
    assert!(
        run.stderr
            .contains("phalanx simulate planted.yaml --seeds 2"),
        "{}",
        run.stderr
    );

    let smaller = "planted-seed-2-shrunk.yaml";
    let again = simulate(dir.path(), &[smaller, "--seeds", "2", "--no-shrink"]);
    assert_eq!(again.code, 1, "{}", again.stderr);
    assert!(again.stdout.contains(", seed 2 "), "{}", again.stdout);
    assert!(again.stderr.contains("--seeds 1..2"), "{}", again.stderr);
    let text = fs::read_to_string(dir.path().join(smaller)).unwrap();
    assert!(
        !text.contains("pause") && text.contains("count: 2"),
        "{text}"
    );
}

#[test]
fn scenarios_settings_and_flags_share_duration_syntax() {
    let dir = TempDir::new().unwrap();
    let scenario_accepts = |text: String| {
        fs::write(dir.path().join("a.yaml"), text).unwrap();
        simulate(dir.path(), &["a.yaml", "--check"]).code == 0
    };
    for (time, is_valid) in [("0.5s", true), ("1m 30s", true), ("500", false)] {
        let scenario = format!("nodes: {{count: 1}}\nduration: {time}");
        assert_eq!(scenario_accepts(scenario), is_valid, "{time}");

        let flag = isolated_command(env!("CARGO_BIN_EXE_phalanx"))
            .args(["members", "--within", time, "--help"])
            .output()
            .unwrap();
        assert_eq!(flag.status.success(), is_valid, "{time}");

        // Only settings accept a bare number.
        let setting = format!("zeebe.broker.cluster.membership.probeInterval: {time}");
        let scenario = format!("nodes: {{count: 1, config: {{{setting}}}}}");
        assert!(scenario_accepts(scenario), "{time}");
    }
}

const FAILURE_TIMEOUT: &str = "ZEEBE_BROKER_CLUSTER_MEMBERSHIP_FAILURETIMEOUT";

#[test]
fn broker_config_overrides_every_scenario_layer() {
    let dir = TempDir::new().unwrap();
    let scenario = "\
duration: 10s
nodes:
  config: {zeebe.gateway.cluster.membership.probeInterval: TIME}
  groups:
    - {name: a, count: 2, config: {zeebe.broker.cluster: {membership: {probe-interval: TIME}}}}
    - {name: b, count: 1, role: gateway}
timeline:
  - {at: 2s, restart: {nodes: n2, config: {zeebe.broker.cluster.membership.probeInterval: TIME}}}
";
    // A broker would reject this file for its lack of certificates.
    let config =
        "zeebe.broker: {cluster.membership.probeInterval: 0.5s, network.security.enabled: true}";
    fs::write(dir.path().join("broker.yaml"), config).unwrap();
    let run = |interval, flags: &[&str]| {
        fs::write(
            dir.path().join("a.yaml"),
            scenario.replace("TIME", interval),
        )
        .unwrap();
        let run = simulate(dir.path(), &[&["a.yaml", "-o", "json"], flags].concat());
        assert_eq!(run.code, 0, "{}", run.stderr);
        run.stdout
    };
    let overridden = run("2s", &["--config", "broker.yaml"]);
    assert_eq!(overridden, run("500ms", &[]));
    assert_ne!(overridden, run("2s", &[]));
}

#[test]
fn broker_config_can_disable_udp() {
    let dir = TempDir::new().unwrap();
    let scenario = "{nodes: {count: 3}, timeline: [{at: 10s, pause: n3, for: 45s}], duration: 70s}";
    fs::write(dir.path().join("a.yaml"), scenario).unwrap();
    for (udp, expected) in [(true, "no deaths"), (false, "known to all")] {
        let config = format!("zeebe.broker.network.udpEnabled: {udp}");
        fs::write(dir.path().join("broker.yaml"), config).unwrap();
        let arguments = ["a.yaml", "--config", "broker.yaml"];
        let run = simulate_with(dir.path(), &arguments, &[(FAILURE_TIMEOUT, "60s")]);
        assert!(run.stdout.contains(expected), "{}", run.stdout);
    }
}

#[test]
fn failure_with_broker_config_is_replayable() {
    let dir = TempDir::new().unwrap();
    let scenario = "\
nodes: {count: 3}
timeline: [{at: 5s, vanish: n3}]
expect: {eventually: [{within: 15s, of: 5s, seen: {who: n3, as: dead}}]}
";
    fs::write(dir.path().join("a.yaml"), scenario).unwrap();
    let config = "zeebe.broker.cluster.membership: {failureTimeout: 5s, gossipFanout: 3}";
    fs::write(dir.path().join("my broker.yaml"), config).unwrap();
    let variables = [(FAILURE_TIMEOUT, "1m 30s")];
    assert_eq!(simulate_with(dir.path(), &["a.yaml"], &variables).code, 0);

    let run = simulate_with(
        dir.path(),
        &["a.yaml", "--config", "my broker.yaml"],
        &variables,
    );
    let used = format!(
        "using gossipFanout: 3 from my broker.yaml:1:69\n\
         using failureTimeout: 90s from environment variable {FAILURE_TIMEOUT}\n"
    );
    assert!(run.stdout.starts_with(&used), "{}", run.stdout);
    let replay = format!(
        "{FAILURE_TIMEOUT}=90s phalanx simulate a.yaml --seeds 1 --config 'my broker.yaml'"
    );
    assert!(run.stderr.contains(&replay), "{}", run.stderr);

    let shrunk = fs::read_to_string(dir.path().join("a-seed-1-shrunk.yaml")).unwrap();
    assert!(shrunk.contains("failureTimeout: 90s"), "{shrunk}");
    let again = simulate(dir.path(), &["a-seed-1-shrunk.yaml", "--no-shrink"]);
    assert_eq!(again.code, 1, "{}", again.stderr);
}

#[test]
fn mistakes_in_broker_config_are_reported() {
    let dir = TempDir::new().unwrap();
    fs::write(dir.path().join("a.yaml"), "nodes: {count: 1}").unwrap();
    for (setting, code, expected) in [
        ("suspicionFloor: 30s", 2, "error: broker.yaml:1"),
        ("failureTimout: 30s", 0, "warning: broker.yaml:1"),
    ] {
        let config = format!("zeebe.broker.cluster.membership.{setting}");
        fs::write(dir.path().join("broker.yaml"), config).unwrap();
        let run = simulate(
            dir.path(),
            &["a.yaml", "--check", "--config", "broker.yaml"],
        );
        assert_eq!(run.code, code, "{}", run.stderr);
        assert!(run.stderr.contains(expected), "{}", run.stderr);
    }
}

#[test]
fn scenario_errors_escape_control_characters() {
    let dir = TempDir::new().unwrap();
    let text = FAILING_SCENARIO.replace("name: planted", r#"name: "\e[2J\u202e""#);
    fs::write(dir.path().join("planted.yaml"), text).unwrap();
    let stderr = simulate(dir.path(), &["planted.yaml"]).stderr;
    assert!(
        stderr.contains(r"name \u{1b}[2J\u{202e} must"),
        "{stderr:?}"
    );
}

#[test]
fn invalid_scenario_error_has_file_and_line() {
    let dir = TempDir::new().unwrap();
    let text = FAILING_SCENARIO.replace("crash: n4", "crsh: n4");
    fs::write(dir.path().join("planted.yaml"), text).unwrap();
    for arguments in [&["planted.yaml"][..], &["planted.yaml", "--check"], &["."]] {
        let run = simulate(dir.path(), arguments);
        assert_eq!((run.code, run.stdout.as_str()), (2, ""), "{}", run.stderr);
        let expected = "planted.yaml:9: unknown name crsh; did you mean crash?";
        assert!(
            run.stderr.contains(expected),
            "expected {expected:?} in: {}",
            run.stderr
        );
    }
    for name in ["b.yml", "c.YAML"] {
        fs::copy(dir.path().join("planted.yaml"), dir.path().join(name)).unwrap();
        let errors = simulate(dir.path(), &["."]).stderr;
        assert!(errors.contains(&format!("{name}:9:")), "{errors}");
    }
    let missing = simulate(dir.path(), &["nowhere.yaml"]);
    assert_eq!(missing.code, 2);
    assert!(
        missing.stderr.contains("nowhere.yaml"),
        "{}",
        missing.stderr
    );
}

#[test]
fn large_scenarios_run_one_seed_by_default() {
    let dir = TempDir::new().unwrap();
    fs::write(
        dir.path().join("planted.yaml"),
        FAILING_SCENARIO
            .replace("cost: quick", "cost: large")
            .replace("as: dead", "as: left"),
    )
    .unwrap();
    let run = simulate(dir.path(), &["planted.yaml", "--seeds", "4..9"]);
    assert_eq!(run.code, 0, "{}", run.stderr);
    assert!(run.stdout.contains("planted, seed 4"), "{}", run.stdout);
    assert!(
        run.stderr
            .contains("1 large scenarios ran with the first seed only"),
        "{}",
        run.stderr
    );
    let all = simulate(
        dir.path(),
        &["planted.yaml", "--seeds", "4..9", "--large", "--twice"],
    );
    assert!(
        all.stdout.contains("planted, 6 seeds") && !all.stderr.contains("only"),
        "{}",
        all.stderr
    );
}

#[test]
fn shipped_scenarios_are_valid_and_uniquely_named() {
    let mut names = BTreeMap::new();
    for file in files_below(&repository().join("simulations"), "yaml") {
        let loaded = LoadedScenario::load(&file).unwrap_or_else(|error| panic!("{error}"));
        let earlier = names.insert(loaded.scenario.name.clone(), file.clone());
        if let Some(earlier) = earlier {
            panic!("rename {file:?}, since {earlier:?} has the same name");
        }
        assert!(
            !loaded.scenario.expect.finally.is_empty(),
            "{} should have a `finally` expectation",
            file.display()
        );
    }
}

#[test]
fn hidden_files_are_not_scenarios() {
    let dir = TempDir::new().unwrap();
    fs::write(dir.path().join("a.yaml"), "nodes: {count: 1}").unwrap();
    for name in [
        ".DS_Store",
        ".a.yaml.swp",
        ".#a.yaml",
        "._a.yaml",
        "a.yaml~",
    ] {
        fs::write(dir.path().join(name), b"\0\xff").unwrap();
    }
    let run = simulate(dir.path(), &[".", "--check"]);
    assert_eq!(run.stdout, "valid scenarios: 1\n", "{}", run.stderr);
    assert_eq!(files_below(dir.path(), "yaml"), [dir.path().join("a.yaml")]);
}

#[test]
fn huge_seed_range_is_refused() {
    let dir = TempDir::new().unwrap();
    fs::write(dir.path().join("a.yaml"), "nodes: {count: 1}").unwrap();
    let run = simulate(
        dir.path(),
        &["a.yaml", "--seeds", &format!("0..{}", u64::MAX)],
    );
    assert_eq!(run.code, 2, "{}", run.stderr);
    assert!(run.stderr.contains("limit is 1000000"), "{}", run.stderr);
}

#[test]
fn scenario_may_be_utf16() {
    let dir = TempDir::new().unwrap();
    let units = "\u{feff}nodes:\r\n  count: 1\r\n---\r\n".encode_utf16();
    let bytes: Vec<_> = units.flat_map(u16::to_le_bytes).collect();
    fs::write(dir.path().join("a.yaml"), bytes).unwrap();
    let run = simulate(dir.path(), &["a.yaml"]);
    assert_eq!(run.code, 0, "{}", run.stderr);
}

#[cfg(unix)]
#[test]
fn linked_directories_are_read_once() {
    let dir = TempDir::new().unwrap();
    fs::write(dir.path().join("a.yaml"), "nodes: {count: 1}").unwrap();
    for name in ["here", "again"] {
        std::os::unix::fs::symlink(".", dir.path().join(name)).unwrap();
    }
    let run = simulate(dir.path(), &[".", "--check"]);
    assert_eq!(run.stdout, "valid scenarios: 1\n", "{}", run.stderr);
}

#[test]
fn directory_for_minimised_scenarios_is_created() {
    let dir = TempDir::new().unwrap();
    fs::write(dir.path().join("planted.yaml"), FAILING_SCENARIO).unwrap();
    let run = simulate(dir.path(), &["planted.yaml", "--shrink", "new/small"]);
    let file = dir.path().join("new/small/planted-seed-1-shrunk.yaml");
    assert!(file.exists(), "{}", run.stderr);
}

#[test]
fn namesakes_are_minimised_into_separate_files() {
    let dir = TempDir::new().unwrap();
    for folder in ["a", "b"] {
        fs::create_dir(dir.path().join(folder)).unwrap();
        let file = dir.path().join(folder).join("planted.yaml");
        fs::write(file, FAILING_SCENARIO).unwrap();
    }
    simulate(dir.path(), &["a", "b"]);
    for file in ["planted-seed-1-shrunk.yaml", "planted~2-seed-1-shrunk.yaml"] {
        assert_eq!(simulate(dir.path(), &[file, "--no-shrink"]).code, 1);
    }
}

#[cfg(target_os = "linux")]
#[test]
fn suggested_commands_survive_any_file_name_and_value() {
    use std::ffi::OsStr;
    use std::os::unix::ffi::OsStrExt;

    let dir = TempDir::new().unwrap();
    let scenario = r#"
nodes: {count: 2}
timeline: [{at: 5s, metadata: {nodes: n1, key: role, value: "a\nb: \e"}}]
expect: {finally: [{after: 5s, metadata: {who: n1, key: role}}]}
"#;
    let name = OsStr::from_bytes(b"it's $x\n\x1b[2J\xff.yaml");
    fs::write(dir.path().join(name), scenario).unwrap();
    assert_eq!(
        simulate(dir.path(), &[".", "--check", "-o", "json"]).code,
        0
    );

    let run = simulate(dir.path(), &["."]);
    assert!(!(run.stdout + &run.stderr).contains('\x1b'));
    let lines = run.stderr.lines();
    let commands: Vec<_> = lines.filter_map(|it| it.split_once(": phalanx ")).collect();
    assert_eq!(commands.len(), 2, "{}", run.stderr);
    for (_, arguments) in commands {
        let output = isolated_command("bash")
            .args(["-c", &format!("\"$0\" {arguments} --no-shrink")])
            .arg(env!("CARGO_BIN_EXE_phalanx"))
            .current_dir(dir.path())
            .output()
            .unwrap();
        let stderr = String::from_utf8(output.stderr).unwrap();
        assert!(stderr.contains(r"role as a\nb: \u{1b}"), "{stderr}");
    }
}
