//! Checks the certificates that the mutual TLS guide creates.

use phalanx_test_support::{isolated_command, read_between, require};

use crate::cli::fixture::run;

/// Python has verified certificates this way by default since 3.13.
#[test]
fn recipe_passes_strict_verification() {
    if !require("openssl") {
        return;
    }
    let recipe = read_between("docs/howto/mutual-tls.md", "```sh\n", "```");
    let script = format!("{recipe}openssl verify -x509_strict -CAfile ca.pem node-0.pem");
    let directory = tempfile::tempdir().unwrap();
    let mut shell = isolated_command("sh");
    let (code, output, errors) = run(shell.args(["-ec", &script]).current_dir(&directory));
    assert_eq!(code, Some(0), "{output}{errors}");
}
