//! Generates the table of limits from the constants that enforce them.
//!
//! Most of the constants are private, so their values are read from the source files.

use std::fs;

use phalanx_test_support::{assert_doc_table, repository};
use regex_lite::{Captures, Regex};

const SCENARIO: &str = "simulation/scenario/spec/limits.rs";

/// Each row gives an input, a file below `src` and the limit. In the limit, `{NAME}` stands for one
/// of the file's constants, `{NAME bytes}` for a size and `{name}` for the maximum value of a flag.
#[rustfmt::skip]
const LIMITS: &[(&str, &str, &str)] = &[
    ("**Settings**", "", ""),
    ("configuration or scenario file", "config/source/file.rs", "{FILE_LEN_MAX bytes}"),
    ("configuration file, after expanding aliases", "config/source/yaml.rs", "{SIZE_MAX bytes}, counting {NODE_SIZE bytes} extra per value, and {DEPTH_MAX} levels"),
    ("a key's full name", "config/source/flatten.rs", "{NAME_LEN_MAX bytes}"),
    ("a value, except for PEM and secrets", "config/settings/parse.rs", "{VALUE_LEN_MAX bytes}"),
    ("a list", "config/settings/parse.rs", "{ELEMENTS_MAX} elements, or {RULES_MAX} and {RULES_SIZE_MAX bytes} for `peerIdentity`"),
    ("unknown keys and variables", "config/lint/unknown_names.rs", "{NAMES_MAX}"),
    ("**Cluster**", "", ""),
    ("live members", "gossip/swim/index.rs", "{MEMBERS_MAX}, but see the next row"),
    ("the member list sent during a join", "node/transport/link.rs", "{QUEUE_LEN_MAX bytes}, or about 41,000 members with the longest ids"),
    ("contact points", "protocol/interface/contact_point.rs", "{CONTACT_POINTS_MAX}"),
    ("voters", "protocol/wire/frame/mod.rs", "{VOTERS_MAX}"),
    ("member id", "gossip/member/id.rs", "{MEMBER_ID_LEN_MAX bytes}"),
    ("cluster name", "gossip/member/cluster_name.rs", "{CLUSTER_NAME_LEN_MAX bytes}"),
    ("a member's metadata", "gossip/member/metadata.rs", "{METADATA_ENTRIES_MAX} keys of up to {METADATA_KEY_LEN_MAX bytes}, and {METADATA_LEN_MAX bytes} in all"),
    ("message subject", "messages/wire/mod.rs", "{SUBJECT_LEN_MAX bytes}"),
    ("message", "node/messaging/config.rs", "`message_len_max`, which can be raised to {MESSAGE_LEN_MAX bytes}"),
    ("**Credentials**", "", ""),
    ("token", "protocol/crypto/token.rs", "{TOKEN_LEN_MAX bytes}"),
    ("token file", "node/security/token.rs", "{FILE_LEN_MAX bytes}"),
    ("certificate, key, key store, password or revocation file", "trust/load/mod.rs", "{FILE_LEN_MAX bytes}"),
    ("a node's certificate chain", "trust/store/node_credentials.rs", "{PRESENTED_MAX} certificates and {CHAIN_BYTES_MAX bytes} as DER, or 1 KiB less with an RSA key over 4096 bits"),
    ("unlisted intermediate CAs between a certificate and the first CA in a node's files", "trust/verify/path.rs", "{INTERMEDIATES_MAX}"),
    ("a compiled `peerIdentity` pattern", "trust/verify/identity.rs", "{PATTERN_LEN_MAX bytes}"),
    ("PBKDF2 in an encrypted key", "trust/load/decrypt.rs", "{ITERATIONS_MAX} iterations"),
    ("scrypt in an encrypted key", "trust/load/decrypt.rs", "{SCRYPT_BLOCKS_MAX} for N × r, {SCRYPT_PARALLEL_MAX} for p and {SCRYPT_WORK_MAX} for N × r × p"),
    ("key derivation in a whole key store", "trust/load/decrypt.rs", "{KEY_STORE_COST_MAX} iterations, counting three per scrypt block, and 1,000,000 for any one key or MAC"),
    ("**Management port**", "", ""),
    ("connections", "admin/server.rs", "{CONNECTIONS_MAX}, after which the busiest source loses one"),
    ("event streams", "admin/context.rs", "{STREAMS_MAX}"),
    ("request path and headers", "admin/server.rs", "{HEAD_LEN_MAX bytes}"),
    ("request body", "admin/api/mod.rs", "{BODY_LEN_MAX bytes}"),
    ("**Commands**", "", ""),
    ("a node's response", "cli/client/response.rs", "{RESPONSE_LEN_MAX bytes}, or {ARRAY_LEN_MAX bytes} for all members' metadata"),
    ("members that `doctor` tests", "protocol/wire/frame/mod.rs", "{PEER_CHECKS_MAX}"),
    ("`local`", "cli/commands/local/args.rs", "{nodes} nodes"),
    ("`certs dev`", "cli/commands/certs/dev.rs", "{nodes} nodes and {days} days"),
    ("`certs ca`", "cli/commands/certs/ca.rs", "{days} days"),
    ("`certs node`", "cli/commands/certs/node.rs", "{days} days"),
    ("`simulate`", "cli/commands/simulate/seed_sweep.rs", "{RUNS_MAX} runs"),
    ("**Scenarios**", "", ""),
    ("YAML, after expanding aliases", "simulation/scenario/spec/read.rs", "{TREE_SIZE_MAX bytes}, counted as for a configuration file"),
    ("nodes", SCENARIO, "{NODES_MAX}"),
    ("length of a run", SCENARIO, "{RUN_YEARS_MAX} years"),
    ("any other duration", "simulation/scenario/spec/units.rs", "{DURATION_YEARS_MAX} years"),
    ("timeline, with every repetition and each node's turn", SCENARIO, "{FAULTS_MAX} faults and {TIMELINE_SIZE_MAX bytes}"),
    ("node selections (see below)", SCENARIO, "{NODE_SELECTIONS_MAX}"),
    ("groups with a `config` × restarts with a `config`", SCENARIO, "{SETTINGS_VARIANTS_MAX}, with {SETTINGS_SIZE_MAX bytes} of settings and {PATTERNS_MAX} `commonName` rules"),
    ("an `inject` entry", SCENARIO, "{DATAGRAMS_MAX} datagrams per node"),
    ("CA name", SCENARIO, "{AUTHORITY_LEN_MAX bytes}"),
];

#[test]
fn docs_state_the_enforced_limits() {
    let placeholder = Regex::new(r"\{(\w+)( bytes)?\}").unwrap();
    let mut table = "\n| input | limit |\n|---|---|\n".to_owned();
    for (input, file, limit) in LIMITS {
        let limit = placeholder.replace_all(limit, |found: &Captures<'_>| {
            let value = lookup(file, &found[1]);
            let value = value.unwrap_or_else(|| panic!("{} is not in src/{file}", &found[1]));
            match found.get(2) {
                Some(_) => format_size(value),
                None => format_number(value),
            }
        });
        table += &format!("| {input} | {limit} |\n");
    }
    assert_doc_table("docs/reference/limits.md", "limits", &(table + "\n"));
}

/// Returns the value of a constant, or the end of a flag's range.
fn lookup(file: &str, name: &str) -> Option<u64> {
    let source = fs::read_to_string(repository().join("src").join(file)).ok()?;
    let constant = format!(r"const {name}: \w+ = ([^;]+);");
    let flag = format!(r"range\(1\.\.=(\w+)\)\)\]\s+(?:pub\(super\) )?{name}:");
    let expression = [constant, flag]
        .iter()
        .find_map(|pattern| Regex::new(pattern).unwrap().captures(&source))?;
    Some(evaluate(file, &expression[1]))
}

/// Evaluates products and shifts of numbers and constants.
fn evaluate(file: &str, expression: &str) -> u64 {
    if let Some((value, shift)) = expression.split_once("<<") {
        return evaluate(file, value) << evaluate(file, shift);
    }
    let factor = |text: &str| {
        let mut files = [file].into_iter().chain(LIMITS.iter().map(|row| row.1));
        let number = text.replace('_', "").parse().ok();
        let value = number.or_else(|| files.find_map(|file| lookup(file, text)));
        value.unwrap_or_else(|| panic!("cannot evaluate {expression} in src/{file}"))
    };
    expression.split('*').map(str::trim).map(factor).product()
}

fn format_size(bytes: u64) -> String {
    let units = [(30, "GiB"), (20, "MiB"), (10, "KiB"), (0, "bytes")];
    let fits = |(shift, _): &(u32, &str)| bytes.trailing_zeros() >= *shift;
    let (shift, unit) = units.into_iter().find(fits).unwrap();
    format!("{} {unit}", format_number(bytes >> shift))
}

fn format_number(number: u64) -> String {
    match number {
        ..1_000 => number.to_string(),
        _ => format!("{},{:03}", format_number(number / 1_000), number % 1_000),
    }
}
