//! Checks that values and files work as people really write them, or fail with the cause, and that
//! extreme input is refused.

use std::fs;
use std::time::Duration;

use proptest::prelude::*;

use super::{SECTIONS, TLS_OFF, load_values, load_yaml, seeded};
use crate::schema::{self, table};
use crate::source::yaml;
use crate::value::parse;
use crate::{ConfigError, load};
use phalanx_gossip::member::Role;

const CLEAN: &str = "zeebe:\n  broker:\n    cluster:\n      nodeId: 2\n";
const VOTERS: &str = "zeebe.broker.cluster.voters";
const METADATA: &str = "zeebe.broker.cluster.metadata";
const URI: &str = "zeebe.broker.network.security.peerIdentity.uri";
const NAME: &str = "zeebe.broker.network.security.peerIdentity.commonName";
const DNS: &str = "zeebe.broker.network.security.peerIdentity.dns";

/// Loads a file, returning the node id and the line that sets it.
fn node_id(file: impl AsRef<[u8]>) -> Result<(usize, String), String> {
    let path = tempfile::NamedTempFile::new().unwrap();
    fs::write(&path, file).unwrap();
    let loaded = load(Role::Broker, Some(path.path()), std::iter::empty());
    let describe = |error: ConfigError| match error {
        ConfigError::Read { cause, .. } => cause.to_string(),
        other => other.to_string(),
    };
    let settings = loaded.map_err(describe)?.settings;
    let source = settings.setting(&table::NODE_ID).source.to_string();
    let line = source.rsplit(':').nth(1).unwrap_or_default().to_owned();
    Ok((settings.get(&table::NODE_ID), line))
}

/// Loads the values of `key` from a variable, or from the file if `value` starts with a colon.
fn values(key: &str, value: &str) -> Result<Vec<String>, String> {
    let (set, _) = if value.starts_with(':') {
        load_values(Role::Broker, &format!("{TLS_OFF}\n{key}{value}"), &[])?
    } else {
        load_values(Role::Broker, TLS_OFF, &[(&schema::variable(key), value)])?
    };
    let own = set.iter().filter(|entry| entry.starts_with(key));
    let value = |entry: &String| entry.split_once('=').unwrap().1.to_owned();
    Ok(own.map(value).collect())
}

#[test]
fn lists_are_read_in_every_unambiguous_form() {
    let rows: [(_, _, &[_]); _] = [
        (VOTERS, ": ['0,1,2']", &["0", "1", "2"]),
        (VOTERS, ": ['0, 1', 2]", &["0", "1", "2"]),
        (DNS, ": a.test, b.test", &["a.test", "b.test"]),
        (NAME, ": |\n  a\n  b\n", &["a", "b"]),
        (
            NAME,
            ": ['a[,]b', 'Acme Corp, Inc']",
            &["a[,]b", "Acme Corp, Inc"],
        ),
        (URI, ": spiffe://test/a,b", &["spiffe://test/a,b"]),
        (
            METADATA,
            ": {rack: r1, Tier: web}",
            &["rack=r1", "Tier=web"],
        ),
        (METADATA, ": {a.b: 1, c: }", &["a.b=1", "c="]),
        (METADATA, ": {a: b, 8080: http}", &["a=b", "8080=http"]),
        (METADATA, ": {0: a=b}", &["a=b"]),
        (METADATA, ": {zone: a, host: b}", &["zone=a", "host=b"]),
        (
            METADATA,
            ": [clusterName=a, tls=on]",
            &["clusterName=a", "tls=on"],
        ),
        (
            METADATA,
            ": {dsn: 'a=1;b=2', ip: 10.0.0.1}",
            &["dsn=a=1;b=2", "ip=10.0.0.1"],
        ),
        (VOTERS, ": [1-1, 1-2, 1-3]", &["1-1", "1-2", "1-3"]),
        (
            METADATA,
            ": ['tags=a=1,b=2', 'note=a b; c']",
            &["tags=a=1,b=2", "note=a b; c"],
        ),
    ];
    for (key, value, expected) in rows {
        assert_eq!(values(key, value).unwrap(), expected, "{key}{value}");
    }
}

#[test]
fn explicit_elements_are_taken_literally() {
    for (key, element) in [
        (VOTERS, "0-2"),
        (VOTERS, "a;b"),
        (VOTERS, "(eu)1"),
        (METADATA, "dsn=jdbc:sqlserver://db;databaseName=shop"),
        (METADATA, "query=select a where b=1"),
        (METADATA, "rack=r1, tier=web"),
        (METADATA, "#channel=ops"),
        (URI, "urn:a,urn:b"),
        (NAME, "a,b;c"),
        (NAME, "n[a b]"),
    ] {
        let in_file = values(key, &format!(": ['{element}']"));
        assert_eq!(in_file.unwrap(), [element]);
        let variable = schema::variable(key) + "_0_";
        let (set, _) = load_values(Role::Broker, TLS_OFF, &[(&variable, element)]).unwrap();
        assert!(set.contains(&format!("{key}[0]={element}")), "{set:?}");
    }
}

#[test]
fn string_with_one_valid_reading_is_accepted() {
    for (key, element) in [
        (VOTERS, "1.2.3.4:5"),
        (VOTERS, "1-2"),
        (METADATA, "url=http://a/?b=1&c=2"),
        (METADATA, "query=select a where b=1"),
        (METADATA, "note=a b; c"),
        (METADATA, "run=a --b=1"),
        (METADATA, "dsn=Server=db;Database=shop"),
        (NAME, "Acme Node 1"),
        (NAME, "Acme Corp, Inc"),
        (NAME, "a[;]b"),
        (NAME, "n{1,3}"),
        (NAME, r"\w+,\s\w+"),
    ] {
        assert_eq!(values(key, &format!(": '{element}'")).unwrap(), [element]);
    }
}

#[test]
fn dash_of_a_broken_sequence_is_refused() {
    for (key, value) in [
        (METADATA, ":\n  -\u{a0}rack=r1\n  -\u{a0}tier=web"),
        (METADATA, ": |\n  - rack=r1\n  - tier=web"),
        (NAME, ":\n  -\u{a0}node-1"),
    ] {
        let error = values(key, value).unwrap_err();
        assert!(error.contains("the dash is being read"), "{value}: {error}");
    }
}

#[test]
fn string_with_two_valid_readings_is_refused() {
    for (key, value) in [
        (VOTERS, "0;1;2"),
        (VOTERS, "0,1;2"),
        (METADATA, "rack=r1;owner=John Doe"),
        (METADATA, "cert=YQ==;rack=r1"),
        (METADATA, "rack=r1; tier = web"),
        (METADATA, "rack=r1 tier=web"),
        (METADATA, "rack=r1\ttier=web"),
        (METADATA, ":\n  rack=r1\n  url=http://a/?b=c"),
        (URI, "spiffe://test/a;spiffe://test/b"),
        (URI, ": spiffe://test/a,spiffe://test/b"),
        (NAME, ".*a;.*b"),
        (NAME, ": node-.*, gateway-.*"),
        (NAME, ": node-{memberId},{memberId}"),
    ] {
        let error = values(key, value).unwrap_err();
        assert!(error.contains("or a list split at"), "{value}: {error}");
    }
}

#[test]
fn broker_that_misspells_its_own_voter_id_is_refused() {
    let yaml = |id| format!("zeebe.broker.cluster: {{nodeId: {id}, voters: [00, 01, 02]}}");
    let error = load_values(Role::Broker, &yaml("01"), &[]).unwrap_err();
    assert!(error.contains("write 1 instead"), "{error}");
    load_values(Role::Broker, &yaml("3"), &[]).unwrap();
}

#[test]
fn keys_below_a_setting_are_not_dropped() {
    let contacts = "zeebe.broker.cluster.initialContactPoints";
    for (key, value) in [
        (contacts, ": {host: a, port: 1}"),
        (VOTERS, ": {a: true}"),
        (VOTERS, ": {0,1,2}"),
        (METADATA, ": [{name: rack, value: r1}]"),
        (METADATA, ": {tags: [a, b]}"),
        (METADATA, ": {rack:r1,tier:web}"),
        (METADATA, ": {clusterName: prod}"),
        (METADATA, ": {clusterSize: 3}"),
        (METADATA, ": {membership: {probeInterval: 5s}}"),
        (METADATA, ": {membership.probeInterval: 5s}"),
        (METADATA, ": {security: {enabled: true}}"),
        ("zeebe.broker.cluster.metadata.rack", "r1"),
        ("zeebe.broker.network.host", ": {name: a}"),
        // Reading these as metadata would publish the token and admit everyone.
        (METADATA, ": {token: 8d6bff1b2c0e4a7f93}"),
        (METADATA, ": {initialContactPoints: 8d6bff1b2c0e4a7f93@a:1}"),
        (METADATA, ": {network.security.clientAuth: required}"),
    ] {
        let error = values(key, value).unwrap_err();
        assert!(error.contains("wrong structure"), "{value}: {error}");
    }
}

#[test]
fn protection_indented_below_metadata_is_refused() {
    for entry in [
        "joinToken: 8d6bff1b2c0e4a7f93",
        "tls: true",
        "security.enabled: true",
        "security.revokedCertificatesPath: /revoked",
    ] {
        for switch in ["", TLS_OFF] {
            let yaml = format!("{switch}\n{METADATA}: {{rack: a, {entry}}}");
            let error = load_values(Role::Broker, &yaml, &[]).expect_err(&yaml);
            assert!(error.contains("indented too far"), "{error}");
            assert!(!error.contains("8d6bff"), "secret leaked: {error}");
        }
    }
    let yaml = format!("{METADATA}: {{rack: a, ip: b, name: c, class: d, example.com/tier: e}}");
    assert_eq!(load_values(Role::Broker, &yaml, &[]).unwrap().1, "");
}

#[test]
fn values_from_spring_and_helm_equal_clean_ones() {
    for (name, value, clean) in [
        ("cluster.membership.syncInterval", "PT0.25S", "250ms"),
        ("network.maxMessageSize", "4.194304e+06", "4MB"),
        ("network.security.dialBack", "false", "off"),
        ("network.security.hostnameVerification", "No", "off"),
        ("network.security.systemRoots", "off", "false"),
        ("network.security.systemRoots", "yes", "true"),
        ("network.security.privateKeyPath", "file:a.key", "a.key"),
        ("network.security.privateKeyPath", "file:///a%20b", "/a b"),
        ("cluster.tokenFile", "file:/run/token", "/run/token"),
    ] {
        let key = format!("zeebe.broker.{name}");
        assert_eq!(values(&key, value).unwrap(), [clean], "{name}");
    }
}

#[test]
fn unusable_value_error_names_the_cause() {
    for (name, value, cause) in [
        ("cluster.membership.syncInterval", "P1M", "months"),
        ("cluster.membership.syncInterval", "10000y", "1ms to 1d"),
        ("network.security.dialBack", "true", "any, off"),
        (
            "network.security.privateKeyPath",
            "classpath:a",
            "file: URL",
        ),
        (
            "network.security.privateKeyPath",
            "file://host/a",
            "this machine",
        ),
        ("network.security.privateKeyPath", "/caf\u{fffd}", "UTF-8"),
        ("network.security.privateKeyPassword", "\u{fffd}", "UTF-8"),
        ("cluster.clusterName", "“shop”", "remove the quotes"),
        ("cluster.initialContactPoints", "[fe80::1%eth0]:1", "zone"),
        ("network.advertisedHost", "fe80::1%eth0", "zone"),
    ] {
        let error = values(&format!("zeebe.broker.{name}"), value).unwrap_err();
        assert!(error.contains(cause), "{value}: {error}");
    }
}

#[test]
fn file_encoding_does_not_change_settings() {
    let comment = format!("# {} 改为“是”上", "═•…".repeat(20));
    let windows = format!("\u{feff}{}{comment}", CLEAN.replace('\n', "\r\n"));
    let utf16 = |bytes: fn(u16) -> [u8; 2]| windows.encode_utf16().flat_map(bytes).collect();
    let files: [Vec<u8>; _] = [
        utf16(u16::to_le_bytes),
        utf16(u16::to_be_bytes),
        windows.clone().into(),
        format!("{CLEAN}      clusterName: Note:\u{a0}a").into(),
        format!("{CLEAN}# note").replace('\n', "\r").into(),
        [CLEAN.as_bytes(), b"# Z\xfcrich"].concat(),
        format!("{CLEAN}      clusterName: a\u{a0}b # a:\u{a0}b").into(),
    ];
    for file in files {
        assert_eq!(node_id(&file), Ok((2, "4".to_owned())), "{file:?}");
    }
}

#[test]
fn line_appended_in_another_encoding_is_refused() {
    let utf16 =
        |text: &str, bytes: fn(u16) -> [u8; 2]| Vec::from_iter(text.encode_utf16().flat_map(bytes));
    let switch = "zeebe.broker.network.security.enabled:\ttrue\n";
    for start in [CLEAN, "# note\n"] {
        for bytes in [u16::to_le_bytes, u16::to_be_bytes] {
            let file = [utf16(&format!("\u{feff}{start}"), bytes), switch.into()];
            node_id(file.concat()).unwrap_err();
            let error = node_id([start.into(), utf16(switch, bytes)].concat()).unwrap_err();
            assert!(error.contains("UTF-16"), "{error}");
        }
    }
}

#[test]
fn empty_documents_are_skipped() {
    for (before, after, line) in [
        ("", "---\n", "4"),
        ("---\n...\n", "...\n{}\n", "6"),
        ("", "...\n--- # end\n\n---", "4"),
        ("---\n# generated\n---\n", "", "7"),
        ("{}\r\n--- null\r\n---\r\n", "---\n{}\n", "7"),
        ("%YAML 1.2\n---\n", "---\n", "6"),
    ] {
        let file = format!("{before}{CLEAN}{after}");
        assert_eq!(node_id(&file), Ok((2, line.to_owned())), "{file:?}");
    }
    let error = node_id(format!("{CLEAN}---\n---\na: 1\n---\n")).unwrap_err();
    assert!(error.contains("second document"), "{error}");
}

#[test]
fn directives_stay_with_their_document() {
    const TAG: &str = "%TAG !y! tag:yaml.org,2002:\n";
    let tagged = CLEAN.replace('2', "!y!int 2");
    for (before, after, line) in [
        (format!("{TAG}---\n"), String::new(), "6"),
        (format!("%YAML 1.1\n{TAG}# a\n\n---\n"), String::new(), "9"),
        (format!("---\n...\n{TAG}---\n"), String::new(), "8"),
        (format!("{TAG}---\n"), format!("...\n{TAG}---\n"), "6"),
    ] {
        for line_break in ["\n", "\r\n", "\r"] {
            let file = format!("{before}{tagged}{after}").replace('\n', line_break);
            assert_eq!(node_id(&file), Ok((2, line.to_owned())), "{file:?}");
        }
    }
}

#[test]
fn block_scalar_may_contain_special_spaces() {
    yaml::parse("note: |- # text\n  \u{3000}a\n\n  x:\u{a0}y\u{a0}# z\n").unwrap();
}

#[test]
fn file_that_only_resembles_yaml_is_named() {
    let without_mark = CLEAN.bytes().flat_map(|byte| [byte, 0]).collect();
    let rows: [(Vec<u8>, _, _); _] = [
        (
            CLEAN.replace("  ", "\u{a0}\u{a0}").into(),
            ":2:1",
            "no-break",
        ),
        (CLEAN.replace(": ", ":\u{a0}").into(), ":4:7", "no-break"),
        ("a:\u{a0}b\nc: d".into(), "line 1", "no-break"),
        ("a: b\u{a0}# c".into(), ":1:4", "no-break"),
        (
            "# id\nzeebe.broker.cluster.nodeId = 2\n".into(),
            ":2:1",
            ".properties",
        ),
        (
            "! id\nzeebe.broker.cluster.nodeId=2\n".into(),
            ":1:",
            ".properties",
        ),
        (
            "export ZEEBE_BROKER_CLUSTER_NODEID=2\n".into(),
            ":1:1",
            ".env",
        ),
        (without_mark, "byte order mark", "UTF-16"),
        (
            b"zeebe.broker.cluster.clusterName: \xfc".into(),
            ":1:35",
            "UTF-8",
        ),
    ];
    for (file, at, cause) in rows {
        let error = node_id(file).unwrap_err();
        assert!(error.contains(at) && error.contains(cause), "{error}");
    }
}

#[test]
fn input_beyond_a_limit_is_refused() {
    let deep_aliases: String = (1..70)
        .map(|n| format!("a{n}: &a{n} [*a{}]\n", n - 1))
        .collect();
    let contacts = "zeebe.broker.cluster.initialContactPoints";
    for (yaml, limit) in [
        (format!("? {}\n: [1, 1]", "k".repeat(257)), "256 bytes"),
        (format!("a0: &a0 x\n{deep_aliases}"), "64 levels"),
        (format!("a: [{}]", "1,".repeat(4_097)), "4096 names"),
        (
            format!("{contacts}: {}", "a:1,".repeat(65_537)),
            "65536 elements",
        ),
        (format!("{DNS}: {}", "a,".repeat(1_001)), "1000 elements"),
        (
            format!("{NAME}: [{}]", ("a".repeat(11_000) + ",").repeat(24)),
            "256 KiB",
        ),
        (
            format!("{NAME}: {}", "a".repeat((128 << 10) + 1)),
            "128 KiB",
        ),
    ] {
        let error = node_id(yaml).unwrap_err();
        assert!(error.contains(limit), "expected {limit} in: {error}");
    }
    let at_limit = format!(
        "{TLS_OFF}\n{}: 1\n{DNS}: {}",
        "k".repeat(256),
        "a,".repeat(1_000)
    );
    load_yaml(Role::Broker, &at_limit, &[]).unwrap();
}

#[cfg(unix)]
#[test]
fn endless_file_is_refused() {
    let error = load(Role::Broker, Some("/dev/zero".as_ref()), std::iter::empty()).unwrap_err();
    assert!(format!("{error:?}").contains("16 MiB"), "{error:?}");
}

#[cfg(target_os = "linux")]
#[test]
fn file_errors_escape_names_and_keys() {
    use std::os::unix::ffi::OsStrExt;

    let directory = tempfile::tempdir().unwrap();
    let file = directory
        .path()
        .join(std::ffi::OsStr::from_bytes(b"a\n\x1b\xff"));
    let error =
        || -> ConfigError { load(Role::Broker, Some(&file), std::iter::empty()).unwrap_err() };
    let mut errors = vec![error()];
    for yaml in [
        r#"{"\e\n": 1, "\e\n": 2}"#,
        "zeebe.broker.cluster.nodeId: a",
    ] {
        fs::write(&file, yaml).unwrap();
        errors.push(error());
    }
    for error in errors.iter().map(ToString::to_string) {
        assert!(error.contains(r"a\n\u{1b}"), "{error:?}");
        assert!(!error.contains(char::is_control), "{error:?}");
    }
}

proptest! {
    #![proptest_config(seeded())]

    #[test]
    fn iso_duration_equals_sum_of_its_terms(
        days in 0..400_u64, hours in 0..50_u64, minutes in 0..200_u64, millis in 0..99_999_u64,
    ) {
        let text = format!("P{days}DT{hours}H{minutes}M{}.{:03}S", millis / 1_000, millis % 1_000);
        let expected = Duration::from_millis(((days * 24 + hours) * 60 + minutes) * 60_000 + millis);
        prop_assert_eq!(parse::duration(&text), Some(expected));
    }

    #[test]
    fn exponent_form_equals_integer(number in 1_000_000..1_i64 << 50) {
        let text = format!("{:e}", number as f64).replace('e', "e+");
        prop_assert_eq!(parse::integer(&text), Some(number));
    }

    #[test]
    fn separated_list_is_read_whole_or_refused(
        words in prop::collection::vec("[a-z][a-z0-9]{0,4}", 2..5),
        separator in "(,|;|\n) ?",
        is_in_file: bool,
    ) {
        for (key, prefix, suffix) in [
            (VOTERS, "", ""),
            (METADATA, "", "=1"),
            (URI, "spiffe://test/", ""),
            (NAME, "", "-.*"),
            (DNS, "", ".test"),
            ("zeebe.broker.cluster.initialContactPoints", "", ":1"),
        ] {
            let elements: Vec<_> = words.iter().map(|word| format!("{prefix}{word}{suffix}")).collect();
            let list = elements.join(&separator);
            let written = if is_in_file { format!(": {list:?}") } else { list };
            if let Ok(read) = values(key, &written) {
                prop_assert_eq!(read, elements);
            } else {
                prop_assert!(is_in_file || separator.starts_with(';'), "{written} was refused");
            }
        }
    }

    #[test]
    fn value_parsers_never_panic(
        text in r"[+-]?P?T?([0-9]{1,25}[.,]?(e\+)?[0-9]{0,12}[DHMSWYTIBKé]{0,2}){0,3}|file:(/|%|[0-9a-fé]|localhost){0,8}",
    ) {
        for key in schema::keys_of(Role::Broker) {
            let _ = key.spec.kind.parse(&text);
        }
    }

    #[test]
    fn empty_documents_keep_line_numbers(before in "(---\n(# é\n|\\{\\}\n|~\n)?){0,4}", after in "(---\n(# é\n|\\{\\}\n|~\n)?){0,4}") {
        let root = yaml::parse(&format!("{before}---\na: 1\n{after}")).unwrap();
        prop_assert_eq!(root.at.line, before.lines().count() + 2);
    }
}

proptest! {
    // Each case tries every setting.
    #![proptest_config(ProptestConfig { cases: 12, ..seeded() })]

    #[test]
    fn no_message_repeats_a_token(
        token in "[0-9a-f]{32}|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|[A-Za-z0-9+/]{43}=",
    ) {
        let pasted = [
            token.clone(),
            format!("{token}@a"),
            format!("tls://{token}@a:1"),
            format!("b:1,{token}@[::1]:1"),
            format!("a:1?token={token}"),
        ];
        for role in SECTIONS {
            let tls_off = (table::TLS_ENABLED.key(role).variable.clone(), "false".to_owned());
            for (key, value) in schema::keys_of(role).flat_map(|key| pasted.iter().map(move |it| (key, it))) {
                let variables = [tls_off.clone(), (key.variable.clone(), value.clone())];
                let messages = match load(role, None, variables.into_iter()) {
                    Ok(loaded) => [loaded.missing_files(), loaded.warnings].concat(),
                    Err(ConfigError::Settings { problems, warnings }) => [problems, warnings].concat(),
                    Err(error) => panic!("{error}"),
                };
                for message in messages.iter().map(ToString::to_string) {
                    prop_assert!(!message.contains(&token[9..18]), "{value} leaked: {message}");
                }
            }
        }
    }
}

#[test]
fn plaintext_warning_does_not_repeat_a_token() {
    const TOKEN: &str = "8d6bff1b2c0e4a7f93";
    let host = ("ZEEBE_BROKER_NETWORK_HOST".to_owned(), TOKEN.to_owned());
    let loaded = load(Role::Broker, None, std::iter::once(host)).unwrap();
    let warning = loaded.node.plaintext_warning().unwrap();
    assert!(!warning.contains(TOKEN), "{warning}");
}
