//! Runs the book's procedure for a leaked CA key against a cluster that an intruder has joined.

use std::fs;

use phalanx_test_support::{TestCa, TestCertificate, isolated_command, read_between};

use super::page::MarkdownPage;
use crate::cli::fixture::{
    BrokerFixture, BrokerProcess, BrokerSecurity, TIMEOUT, alive, all_but, run, wait_for_view,
};
use crate::support::wait_until;
use crate::tls::openssl_recipes::NodeCertFiles;

const PAGE: &str = "docs/howto/rotate-certificates.md";
const HONEST: [usize; 3] = [0, 1, 2];
const INTRUDER: usize = 3;
const NEWCOMER: usize = 4;

#[test]
fn guide_locks_out_leaked_root() {
    let leak = Leak::of_root();
    leak.assert_guide_locks_out(&leak.ca.issue("intruder"), NewCa::Rejected);
}

/// The root stays in every chain file, so it keeps vouching for the removed CA.
#[test]
fn guide_locks_out_leaked_issuing_ca() {
    let root = TestCa::new("root");
    let [leaked, clean] = ["leaked", "clean"].map(|name| root.intermediate(name));
    let leak = Leak::new(leaked, clean, root.pem());
    leak.assert_guide_locks_out(&leak.ca.issue("intruder"), NewCa::Rejected);
}

/// Broker 0 trusts its own old certificate directly, so the revocation must reach that too.
#[test]
fn guide_locks_out_stolen_node_key() {
    let leak = Leak::of_root();
    leak.assert_guide_locks_out(&leak.install_certificate(&[0]), NewCa::Trusted);
}

#[test]
fn guide_locks_out_stolen_shared_key() {
    let leak = Leak::of_root();
    leak.assert_guide_locks_out(&leak.install_certificate(&HONEST), NewCa::Trusted);
}

/// Broker 2 can't return until the intruder is out, so the guide mustn't wait for it any earlier.
#[test]
fn guide_frees_id_held_by_intruder() {
    let leak = Leak::of_root();
    let stolen = leak.install_certificate(&HONEST);
    let [zero, one, mut two] = leak.start_brokers();
    two.signal("TERM");
    two.wait();
    let _intruder = leak.start_intruder(INTRUDER, 2, &stolen, NewCa::Trusted, 0);
    leak.wait_for_holder(&[&zero, &one], 2, INTRUDER);
    let two = leak.start_broker(2);
    wait_for_view(&[&two], &alive([2]));

    leak.follow_guide();
    leak.wait_for_holder(&[&zero, &one, &two], 2, 2);
    leak.assert_brokers_refuse(&stolen);
}

/// How an intruder treats the brokers' new CA.
enum NewCa {
    /// It objects to their new certificates, which keeps them pending.
    Rejected,
    /// It stays connected unless the brokers refuse it.
    Trusted,
}

/// The files of a cluster whose CA key has leaked, laid out as in the guide.
struct Leak {
    fixture: BrokerFixture,
    ca: TestCa,
    clean: TestCa,
    /// The PEM certificate above both CAs, if there is one.
    root: String,
}

impl Leak {
    fn of_root() -> Self {
        Self::new(TestCa::new("leaked"), TestCa::new("clean"), String::new())
    }

    fn new(ca: TestCa, clean: TestCa, root: String) -> Self {
        let leak = Self {
            fixture: BrokerFixture::new(5),
            ca,
            clean,
            root,
        };
        leak.write("next/ca.pem", &(leak.ca.pem() + &leak.root));
        leak.write("nodes/revoked.txt", "# none yet");
        for id in HONEST {
            leak.install_certificate(&[id]);
            let reissued = leak.clean.issue("broker");
            leak.write_pair(&format!("reissued/node{id}"), &reissued, "");
        }
        leak
    }

    /// Issues one certificate from the leaked CA, and gives it to each of `brokers`.
    fn install_certificate(&self, brokers: &[usize]) -> TestCertificate {
        let issued = self.ca.issue("broker");
        for id in brokers {
            self.write_pair(&format!("nodes/node{id}"), &issued, "");
        }
        issued
    }

    fn write_pair(&self, name: &str, issued: &TestCertificate, trusted: &str) {
        let chain = format!("{}{}{trusted}", issued.chain, self.root);
        self.write(&format!("{name}.pem"), &chain);
        self.write(&format!("{name}.key"), &issued.key);
    }

    fn write(&self, file: &str, text: &str) {
        let path = self.fixture.directory().join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn assert_guide_locks_out(&self, stolen: &TestCertificate, new_ca: NewCa) {
        let brokers = self.start_brokers();
        let _intruder = self.start_intruder(INTRUDER, INTRUDER, stolen, new_ca, 0);
        wait_for_view(&brokers.each_ref(), &alive(0..=INTRUDER));

        self.follow_guide();
        self.assert_brokers_refuse(stolen);
        wait_for_view(&brokers.each_ref(), &all_but(HONEST, INTRUDER, "dead"));
    }

    fn assert_brokers_refuse(&self, stolen: &TestCertificate) {
        for contact in HONEST {
            let mut newcomer =
                self.start_intruder(NEWCOMER, NEWCOMER, stolen, NewCa::Trusted, contact);
            assert_eq!(newcomer.wait().code(), Some(4), "through broker {contact}");
        }
    }

    /// Waits until `brokers` list member `id` as alive at the address of the given `process`.
    fn wait_for_holder(&self, brokers: &[&BrokerProcess], id: usize, process: usize) {
        let address = format!("127.0.0.1:{}", self.fixture.port(process));
        for broker in brokers {
            wait_until(&format!("member {id} is at {address}"), TIMEOUT, || {
                let members = broker.get("/members")?;
                let is_held = members.as_array().unwrap().iter().any(|it| {
                    it["id"] == *id.to_string()
                        && it["state"] == "alive"
                        && it["address"] == *address
                });
                is_held.then_some(()).ok_or_else(|| members.to_string())
            });
        }
    }

    fn start_brokers(&self) -> [BrokerProcess; 3] {
        let brokers = HONEST.map(|id| self.start_broker(id));
        wait_for_view(&brokers.each_ref(), &alive(HONEST));
        brokers
    }

    fn start_broker(&self, id: usize) -> BrokerProcess {
        let security = tls(&format!("nodes/node{id}"));
        let mut variables = self.fixture.variables(id, &security, &HONEST);
        let name = "ZEEBE_BROKER_NETWORK_SECURITY_REVOKEDCERTIFICATESPATH";
        variables.push((name, "nodes/revoked.txt".to_owned()));
        // This stands in for a supervisor that restarts a refused broker.
        variables.push(("ZEEBE_BROKER_CLUSTER_JOINRETRYREFUSED", "true".to_owned()));
        self.fixture.start_with_env(id, &variables)
    }

    /// Starts an intruder that claims `id`, using the fixture's ports for `process`.
    fn start_intruder(
        &self,
        process: usize,
        id: usize,
        stolen: &TestCertificate,
        new_ca: NewCa,
        contact: usize,
    ) -> BrokerProcess {
        let trusted = match new_ca {
            NewCa::Rejected => String::new(),
            NewCa::Trusted => self.clean.pem(),
        };
        let name = format!("stolen/node{process}");
        self.write_pair(&name, stolen, &trusted);
        let variables = self.fixture.variables(process, &tls(&name), &[contact]);
        self.fixture
            .start_with_args(process, &variables, &["--id", &id.to_string()])
    }

    /// Runs the guide's commands with its own shell functions, apart from issuing the certificates.
    fn follow_guide(&self) {
        let ports = HONEST.map(|id| self.fixture.admin_port(id).to_string());
        let functions = read_between(PAGE, "\ndone\n", "\nall_alive\n");
        let functions = functions.replace("9600 9610 9620", &ports.join(" "));
        let page = MarkdownPage {
            file: PAGE.to_owned(),
            text: read_between(PAGE, "CA key has leaked\n", "\n## "),
        };
        let blocks = page.blocks();
        let steps: Vec<_> = blocks[1..].iter().map(|it| it.lines.join("\n")).collect();
        let steps = steps.join("\n");
        let script = format!("phalanx() {{ \"$0\" \"$@\"; }}\n{functions}\n{steps}");
        let mut shell = isolated_command("sh");
        shell.args(["-ec", &script, env!("CARGO_BIN_EXE_phalanx")]);
        let (code, _, errors) = run(shell.current_dir(self.fixture.directory()));
        assert_eq!(code, Some(0), "the commands should succeed: {errors}");
    }
}

fn tls(name: &str) -> BrokerSecurity {
    BrokerSecurity::Tls(NodeCertFiles {
        chain: format!("{name}.pem").into(),
        key: format!("{name}.key").into(),
        trusted: None,
    })
}
