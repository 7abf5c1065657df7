//! Tests that every broker refuses a leaked certificate soon after it's added to the revocation
//! file, and still does after a restart.

use std::fs::{self, OpenOptions};
use std::io::Write;

use phalanx_trust::DevCertificates;

use crate::cli::fixture::{
    BrokerFixture, BrokerProcess, BrokerSecurity, TIMEOUT, alive, all_but, phalanx, replace_files,
    request, run, wait_for_view,
};
use crate::support::{now, wait_until};
use crate::tls::openssl_recipes::NodeCertFiles;

/// The number of brokers. The last broker is an attacker that uses the second-to-last broker's
/// files.
const SIZE: usize = 4;

fn start(fixture: &BrokerFixture, id: usize, security: &BrokerSecurity) -> BrokerProcess {
    let all: Vec<usize> = (0..SIZE).collect();
    let mut variables = fixture.variables(id, security, &all);
    variables.extend([
        (
            "ZEEBE_BROKER_NETWORK_SECURITY_REVOKEDCERTIFICATESPATH",
            "revoked".to_owned(),
        ),
        (
            "ZEEBE_BROKER_NETWORK_SECURITY_RELOADINTERVAL",
            "500ms".to_owned(),
        ),
    ]);
    fixture.start_with_env(id, &variables)
}

/// Waits until brokers 0 and 1 are the only live members in each other's views.
fn until_refused(brokers: &[BrokerProcess]) {
    for broker in &brokers[..2] {
        wait_until("the certificate is refused", TIMEOUT, || {
            let mut states = broker.states()?;
            states.retain(|_, state| state == "alive");
            if states == alive(0..2) {
                Ok(())
            } else {
                Err(format!("{}: {states:?}", broker.id))
            }
        });
    }
}

fn exit_code(broker: &mut BrokerProcess) -> (Option<i32>, String) {
    (broker.wait().code(), broker.process.stderr())
}

#[test]
fn revoked_certificate_stays_refused_after_restart() {
    let fixture = BrokerFixture::new(u16::try_from(SIZE).unwrap());
    let ca = DevCertificates::new(now()).unwrap();
    let issue = |name: &str| {
        let files = ca
            .write_node(&fixture.directory().join(name), name)
            .unwrap();
        NodeCertFiles {
            chain: files.certificate_chain,
            key: files.private_key,
            trusted: None,
        }
    };
    let own = issue("own");
    let leaked = issue("leaked");
    replace_files(&own, &leaked);
    let names = [issue("first"), issue("second"), own.clone(), leaked.clone()];
    let security = names.map(BrokerSecurity::Tls);
    let revoked = fixture.directory().join("revoked");
    fs::write(&revoked, "# none yet").unwrap();
    let mut brokers: Vec<_> = (0..3)
        .map(|id| start(&fixture, id, &security[id]))
        .collect();
    brokers.push(fixture.start(3, &security[3]));
    wait_for_view(&brokers.iter().collect::<Vec<_>>(), &alive(0..SIZE));

    let mut command = phalanx(&[]);
    command.args(["certs", "revoke", "--to"]).arg(&revoked);
    let output = command.arg(&leaked.chain).output().unwrap();
    let entry = String::from_utf8(output.stdout).unwrap();
    let contents = fs::read_to_string(&revoked).unwrap();
    assert_eq!(
        contents,
        format!("# none yet\n{entry}"),
        "the entry should be appended on its own line"
    );
    until_refused(&brokers);

    // The rightful owner rejoins as soon as it has a new certificate.
    replace_files(&own, &issue("new"));
    wait_for_view(&[&brokers[2]], &all_but(0..SIZE, 3, "dead"));
    brokers[2].signal("TERM");
    brokers[2].wait();
    until_refused(&brokers);

    brokers[0].signal("KILL");
    brokers[0].wait();
    brokers[0] = start(&fixture, 0, &security[0]);
    until_refused(&brokers);
    brokers[3].signal("KILL");
    brokers[3].wait();
    brokers[3] = fixture.start_with(3, &security[3], &[0, 1]);
    let (code, log) = exit_code(&mut brokers[3]);
    assert_eq!(code, Some(4));
    assert!(log.contains("CertificateRevoked"), "{log}");
    // A node won't even start if its own certificate is in its revocation file.
    brokers[2] = start(&fixture, 2, &security[3]);
    let (code, log) = exit_code(&mut brokers[2]);
    assert_eq!(code, Some(3));
    assert!(log.contains("is revoked"), "{log}");

    // If the file is corrupted, running brokers keep the earlier revocations and new brokers refuse
    // to start.
    let mut open = OpenOptions::new().append(true).open(&revoked).unwrap();
    open.write_all(b"0123456789abcdef\n").unwrap();
    drop(open);
    brokers[0]
        .process
        .wait_for_stderr("failed to reload the revocation list");
    until_refused(&brokers);
    let (head, _) = request(fixture.admin_port(0), "POST", "/certificates/reload").unwrap();
    assert!(head.starts_with("HTTP/1.0 409"), "{head}");
    brokers[1].signal("KILL");
    brokers[1].wait();
    brokers[1] = start(&fixture, 1, &security[1]);
    let (code, log) = exit_code(&mut brokers[1]);
    assert_eq!(code, Some(3));
    assert!(log.contains("REVOKEDCERTIFICATESPATH"), "{log}");
}

#[test]
fn certs_revoke_warns_only_when_it_creates_the_file() {
    let directory = tempfile::tempdir().unwrap();
    let ca = DevCertificates::new(now()).unwrap();
    let leaked = ca.write_node(directory.path(), "leaked").unwrap();
    let mut command = phalanx(&[]);
    command.args(["certs", "revoke", "--to", "revoked.txt"]);
    command
        .arg(leaked.certificate_chain)
        .current_dir(&directory);
    for is_new in [true, false] {
        let (code, _, errors) = run(&mut command);
        assert_eq!(code, Some(0), "{errors}");
        let has_warned = errors.contains("warning: created revoked.txt");
        assert_eq!(has_warned, is_new, "{errors}");
    }
}
