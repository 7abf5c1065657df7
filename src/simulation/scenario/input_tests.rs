//! Tests scenarios as people really write them, and scenarios at and beyond the limits.

use serde_json::{Value as Json, json};

use super::{LoadedScenario, SimRunner, parse_timeline, run};

fn parse(text: &str) -> Result<LoadedScenario, String> {
    LoadedScenario::parse(text, "a.yaml".as_ref()).map_err(|error| error.to_string())
}

fn timeline(nodes: u32, entry: &str, copies: usize) -> String {
    let entries = format!("  - {{{entry}}}\n").repeat(copies);
    format!("nodes: {{count: {nodes}}}\ntimeline:\n{entries}")
}

fn with_certificate(certificate: &str) -> String {
    format!("duration: 5s\nnodes: {{count: 2, tls: true, certificate: {{{certificate}}}}}")
}

#[track_caller]
fn assert_refused(text: &str, expected: &str) {
    let start = &text[..text.len().min(200)];
    let error = parse(text).map(drop).expect_err(start);
    assert!(error.contains(expected), "{start}\n{error}");
}

#[test]
fn ordinary_spellings_equal_clean_ones() {
    let link = |keys: &str| timeline(3, &format!("at: 1s, link: {{{keys}}}"), 1);
    let nodes = |keys: &str| format!("nodes: {{count: 3, {keys}}}");
    let group = |keys: &str| format!("nodes: {{groups: [{{name: a, count: 1, {keys}}}]}}");
    let top = |keys: &str| format!("nodes: {{count: 3}}\n{keys}");
    for (written, clean) in [
        (link("from: 'n1, n2;n3'"), link("from: [n1, n2, n3]")),
        (link("from: n1 .. n2"), link("from: n1..n2")),
        (link("from: not:not:n1"), link("from: n1")),
        (link("loss: 5 %"), link("loss: 5%")),
        (link("bandwidth: 10 Mbit"), link("bandwidth: 10mbit")),
        (
            link("queue: 8 KiB, mtu: 1kB"),
            link("queue: 8KB, mtu: 1024"),
        ),
        (link("both_ways: Yes"), link("both_ways: true")),
        (format!("---\n# generated\n---\n{}---\n", top("")), top("")),
        (link("latency: PT0.5S"), link("latency: 500ms")),
        ("nodes: {count: '3'}".to_owned(), top("")),
        ("nodes: {count: 0x3}".to_owned(), top("")),
        (nodes("dns: !!null 'null'"), top("")),
        ("nodes: {!x count: !!int '3'}".to_owned(), top("")),
        (
            timeline(3, "at: 1s, every: 1s, times: 1_000, crash: n1", 1),
            timeline(3, "at: 1s, every: 1s, times: 1000, crash: n1", 1),
        ),
        (top("about: !!binary Y2Fm w6k="), top("about: café")),
        (top("about: run\u{a0}#1"), top("about: 'run\u{a0}#1'")),
        (nodes("tls: on"), nodes("tls: true")),
        (nodes("tls: 'false'"), nodes("tls: false")),
        (group("tls: no"), group("tls: false")),
        (group("tls: ~"), group("")),
        (
            top("timeline:\n# - {at: 1s, crash: n1}\nnetwork:\n"),
            top(""),
        ),
    ] {
        let contents = |text| -> Json { json!(parse(text).expect(text).scenario) };
        assert_eq!(contents(&written), contents(&clean), "{written}");
    }
}

#[test]
fn settings_that_look_like_numbers_stay_text() {
    for name in ["1.10", "007", "1_000", "0X10", "123456789012345678901"] {
        let config = format!("config: {{zeebe.broker.cluster.clusterName: {name}}}");
        let restart = format!("- {{at: 1s, restart: {{nodes: n1, {config}}}}}");
        let text = format!("nodes: {{count: 3}}\ntimeline:\n{restart}");
        let in_scenario = parse(&text).expect(name).scenario.timeline;
        for entries in [in_scenario, parse_timeline(&restart).expect(name)] {
            let expected = json!({"zeebe.broker.cluster.clusterName": name});
            assert_eq!(json!(entries[0])["restart"]["config"], expected);
        }
    }
}

#[test]
fn ambiguous_values_name_the_cause() {
    assert_refused(
        &with_certificate("trusts: ['a,b']"),
        "list names separately",
    );
    assert_refused(&with_certificate("trusts: a"), "expected a list");
    assert_refused(&with_certificate("shared: maybe"), "expected true or false");
    assert_refused("# nodes: {count: 1}", "the scenario is empty");
    assert_refused("nodes:\n\u{a0}\u{a0}count: 1", "line 2, found a no-break");
    assert_refused("nodes.count=3", ".properties");
    assert_refused("nodes: {count: 1.5}", "expected an integer from 0 to");
    assert_refused("nodes: {count: 1, tls: }", "tls has no value");
    assert_refused("about: [a]", "about must be a single value");
    assert_refused(
        "nodes: {count: 1}\n---\nnodes: {count: 2}",
        "second document",
    );
    assert_refused("nodes: {count: 1}\nexpect:\n", "expect is empty");
}

#[test]
fn settings_are_checked_like_a_configuration_file() {
    let after_valid = |setting: &str| {
        format!(
            "nodes:\n  count: 1\n  config:\n    zeebe.broker.cluster.clusterName: a\n    {setting}"
        )
    };
    let misspelt = after_valid("zeebe.brokr.cluster.clusterSize: 1");
    assert_refused(&misspelt, "zeebe.brokr");
    let invalid = after_valid("zeebe.broker.cluster.clusterSize: many");
    assert_refused(&invalid, "a.yaml:5");
    let commented = after_valid("zeebe.broker.cluster.clusterId: a\u{a0}# b");
    assert_refused(&commented, "no-break");
}

#[test]
fn errors_name_the_line_of_their_key_or_value() {
    for (entry, expected) in [
        ("crsh: n1", "a.yaml:4: unknown name crsh"),
        (
            "slow:\n      nodes: n1\n      factor: x",
            "a.yaml:6: expected an integer",
        ),
        (
            "slow:\n      nodes: n1\n      fctor: 2",
            "a.yaml:6: unknown name fctor",
        ),
        ("slow:\n      nodes: n1", "a.yaml:5: missing field `factor`"),
        ("crash:\n    for: 1s", "a.yaml:4: expected a node set"),
    ] {
        let text = format!("nodes: {{count: 1}}\ntimeline:\n  - at: 1s\n    {entry}");
        assert_refused(&text, expected);
    }
}

#[test]
fn oversized_yaml_names_the_limit() {
    let terms = format!("at: 1s, crash: [{}]", "n1, ".repeat(400_000));
    assert_refused(&timeline(3, &terms, 1), "too large (over 64 MiB");
    let nested = format!("{}1{}", "{a: ".repeat(70), "}".repeat(70));
    let nested = format!("nodes: {{count: 1, config: {nested}}}");
    assert_refused(&nested, "nesting is too deep (over 64 levels)");
}

#[test]
fn limits_apply_to_the_whole_scenario() {
    let repeated = |fault: &str| format!("at: 1s, every: 1s, times: 90000, {fault}");
    let value = "x".repeat(8_000);
    let metadata = format!("metadata: {{nodes: n1, key: a, value: {value}}}");
    let rolling = "at: 1s, every: 1h, times: 300, rolling_restart: {nodes: all, down: 1s, gap: 1s}";
    let chaos = "at: 1s, chaos: {mean_gap: 499ns, until: 1101ms}";
    let many_terms = format!("at: 1s, crash: [{}]", "all, ".repeat(501));
    let trusts = format!(
        "at: 1s, certificate: {{nodes: all, certificate: {{trusts: [{}]}}}}",
        "a, ".repeat(500)
    );
    for (nodes, entry, copies, expected) in [
        (10_001, "at: 1s, crash: n1", 1, "1 to 10000 nodes"),
        (
            5,
            &repeated("pause: n1"),
            3,
            "a.yaml:5: the timeline expands to more than 200000 faults",
        ),
        (1_000, rolling, 1, "200000 faults"),
        (5, chaos, 1, "200000 faults"),
        (
            5,
            &repeated("inject: {to: n1, kind: random, count: 2}"),
            1,
            "100000 datagrams",
        ),
        (100, &repeated("isolate: n1"), 1, "select nodes more than"),
        (10_000, &many_terms, 1, "select nodes more than"),
        (
            10_000,
            "at: 1s, majorities_ring: all",
            1,
            "select nodes more than",
        ),
        (5, &repeated(&metadata), 1, "256 MiB"),
        (10_000, &trusts, 1, "256 MiB"),
        (5, "at: 1s, pause: n1, for: 11y", 1, "limit is 10 years"),
        (5, "at: 10000y, pause: n1", 1, "limited to 9999 years"),
        (5, "after: 10000y, pause: n1", 1, "limited to 9999 years"),
    ] {
        assert_refused(&timeline(nodes, entry, copies), expected);
    }
    assert_refused(
        "nodes: {count: 1}\nduration: 11y",
        "a.yaml:2: the run would last 11years",
    );
}

#[test]
fn settings_are_limited_over_all_groups() {
    let groups = |count| "{name: a, count: 1, config: {}}, ".repeat(count);
    let name = |len| format!("{{zeebe.broker.cluster.clusterName: {}}}", "a".repeat(len));
    let restarts = format!("{{at: 1s, restart: {{nodes: n1, config: {}}}}}, ", name(1)).repeat(100);
    let text = format!(
        "nodes: {{groups: [{}]}}\ntimeline: [{restarts}]",
        groups(100)
    );
    assert_refused(&text, "2000 sets of settings");
    let text = format!(
        "nodes: {{groups: [{}], config: {}}}",
        groups(200),
        name(100_000)
    );
    assert_refused(&text, "16 MiB");
}

#[test]
fn patterns_are_limited_over_distinct_restarts() {
    let rules = "a, ".repeat(100);
    let scenario = |names: usize| {
        let restart = |number| {
            let config = format!("zeebe.broker.cluster.clusterName: c{}", number % names);
            format!("{{at: 1s, restart: {{nodes: n1, config: {{{config}}}}}}}, ")
        };
        let restarts: String = (0..60_usize).map(restart).collect();
        let config = format!("zeebe.broker.network.security.peerIdentity.commonName: [{rules}]");
        format!("nodes: {{count: 1, config: {{{config}}}}}\ntimeline: [{restarts}]")
    };
    assert_eq!(parse(&scenario(2)).map(drop), Ok(()));
    assert_refused(&scenario(60), "5000 commonName rules");
}

#[test]
fn large_scenarios_within_the_limits_load() {
    let flood = "at: 1s, inject: {to: n1, kind: random, count: 100000}";
    let negations = format!("at: 1s, crash: {}n1", "not:".repeat(100_001));
    for text in [
        timeline(10_000, "at: 1s, isolate: n2", 1),
        timeline(
            3,
            &format!("at: 1s, crash: [{}]", "n1, ".repeat(249_000)),
            1,
        ),
        timeline(3, flood, 3),
        timeline(3, "at: 1s, reset: *a", 200).replacen("*a", "&a n1", 1),
        timeline(3, &negations, 1),
        timeline(3, "at: 1s, crash: n1, for: 9999y", 1) + "duration: 1m",
    ] {
        assert_eq!(parse(&text).map(drop), Ok(()));
    }
}

#[test]
fn long_names_are_elided_in_errors() {
    let name = "a".repeat(100_000);
    for text in [
        format!("nodes: {{count: 1}}\n? {name}\n: 1"),
        timeline(1, &format!("at: 1s, crash: 'group:{name}'"), 1),
    ] {
        let error = parse(&text).map(drop).unwrap_err();
        assert!(error.len() < 2_000, "the error is {} bytes", error.len());
    }
}

#[test]
fn unusable_certificates_are_refused() {
    assert_refused(
        &with_certificate("from: 2y"),
        "expires before it becomes valid",
    );
    let authority = format!("authority: {}", "a".repeat(1_025));
    assert_refused(&with_certificate(&authority), "limited to 1024 bytes");
}

#[test]
fn extreme_certificates_run() {
    let authority = format!("authority: {}", "a".repeat(1_024));
    for (certificate, passes) in [
        ("valid: 9999y", true),
        (&authority, true),
        ("from: 9000y, valid: 9999y", false),
    ] {
        let case = parse(&with_certificate(certificate)).unwrap().case(1);
        let failure = run(&case, &mut SimRunner::new(&case)).failure;
        assert_eq!(failure.is_none(), passes, "{certificate}: {failure:?}");
    }
}
