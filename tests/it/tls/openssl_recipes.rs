//! Runs the OpenSSL recipes published by Zeebe and Cribl with the installed `openssl`.
//!
//! Every prompt is answered with Enter, which yields unusual files: no host names, the same subject
//! and serial number throughout, and a CA with a different PEM label.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use phalanx_test_support::{isolated_command, require};
use phalanx_trust::{
    AnchorOrigin, Credentials, PeerRole, TlsContext, TlsInputs, certificates_from_pem,
};
use tempfile::TempDir;

use crate::support::now;

/// The files created by a recipe, in a directory that is deleted on drop.
pub(crate) struct OpensslRecipe {
    directory: TempDir,
    /// The nodes, in the order that the recipe creates them.
    pub(crate) nodes: Vec<NodeCertFiles>,
}

/// One node's certificate files.
#[derive(Clone, Debug)]
pub(crate) struct NodeCertFiles {
    /// The value for `certificateChainPath`.
    pub(crate) chain: PathBuf,
    /// The value for `privateKeyPath`.
    pub(crate) key: PathBuf,
    /// The value for `trustedCertificatesPath`, if the CA isn't in the chain file.
    pub(crate) trusted: Option<PathBuf>,
}

/// Accepts the default for each of openssl's prompts, which gives every certificate the same
/// subject.
const ENTER: &str = "\n\n\n\n\n\n\n\n\n";

/// The kind of certificate that `openssl x509 -req` writes when given no extensions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CertForm {
    /// Version 1, written up to OpenSSL 3.1.
    V1,
    /// Version 3 with only key identifiers, written since OpenSSL 3.2.
    V3,
}

impl CertForm {
    fn of(file: &Path) -> Self {
        let chain = certificates_from_pem(&fs::read(file).unwrap()).unwrap();
        // The optional `[0] version` field follows two SEQUENCE headers, each four bytes long in an
        // RSA certificate.
        match chain[0][8] {
            0xa0 => Self::V3,
            _ => Self::V1,
        }
    }
}

/// Where Cribl's recipe puts the root certificate.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RootCertLocation {
    /// In the same file as the node's certificate, after it.
    InChainFile,
    /// In a separate file.
    Separate,
}

impl OpensslRecipe {
    /// Creates chain files for nodes A, B and C by following Zeebe's documentation.
    ///
    /// Reports a skip and returns `None` if openssl isn't installed.
    pub(crate) fn chain_files() -> Option<Self> {
        let mut recipe = Self::new()?;
        for command in CHAIN_FILES.lines().filter(|line| !line.is_empty()) {
            recipe.run(command, ENTER);
        }
        for node in ["A", "B", "C"] {
            recipe.node(
                &format!("chainNode{node}.pem"),
                &format!("node{node}.key"),
                None,
            );
        }
        Some(recipe)
    }

    /// Like [`Self::chain_files`], but reissues the certificates in `form` if the installed OpenSSL
    /// writes the other form.
    pub(crate) fn chain_files_in(form: CertForm) -> Option<Self> {
        let recipe = Self::chain_files()?;
        if CertForm::of(&recipe.directory().join("ca.pem")) != form {
            recipe.sign("ca", "ca", form);
            recipe.run("openssl x509 -trustout -in ca.pem -out ca.pem", "");
            for node in ["A", "B", "C"] {
                recipe.sign(&format!("node{node}"), "ca", form);
                let chain = format!("cat node{node}.pem ca.pem > chainNode{node}.pem");
                recipe.run(&chain, "");
            }
        }
        Some(recipe)
    }

    /// Uses node A's key to issue another certificate with the same name as all the others.
    pub(crate) fn signed_by_node_a(&self, form: CertForm) -> NodeCertFiles {
        let request = "openssl req -new -newkey rsa:2048 -nodes -out minted.csr -keyout minted.key";
        self.run(request, ENTER);
        self.sign("minted", "nodeA", form);
        self.run("cat minted.pem chainNodeA.pem > chainMinted.pem", "");
        NodeCertFiles {
            chain: self.directory().join("chainMinted.pem"),
            key: self.directory().join("minted.key"),
            trusted: None,
        }
    }

    /// Signs `{name}.csr` with `issuer`'s key and writes the result to `{name}.pem` in the given
    /// `form`.
    fn sign(&self, name: &str, issuer: &str, form: CertForm) {
        let signer = if name == issuer {
            format!("-key {name}.key")
        } else {
            format!("-CA {issuer}.pem -CAkey {issuer}.key -set_serial 01")
        };
        let options = format!("-days 365 -in {name}.csr {signer} -out {name}.pem");
        let file = self.directory().join(format!("{name}.pem"));
        self.run(&format!("openssl x509 -req {options}"), "");
        if CertForm::of(&file) != form {
            let command = match form {
                CertForm::V1 => "openssl req -x509v1 -config /dev/null",
                CertForm::V3 => {
                    "echo subjectKeyIdentifier=hash > ids && openssl x509 -req -extfile ids"
                }
            };
            self.run(&format!("{command} {options}"), "");
        }
        assert_eq!(CertForm::of(&file), form, "{name}");
    }

    /// Creates a leader and a worker under one root certificate by following Cribl's blog.
    ///
    /// Reports a skip and returns `None` if openssl isn't installed.
    pub(crate) fn leader_and_worker(root: RootCertLocation) -> Option<Self> {
        let mut recipe = Self::new()?;
        for command in LEADER_AND_WORKER.lines().filter(|line| !line.is_empty()) {
            recipe.run(command, "");
        }
        for name in ["leader", "worker"] {
            let key = format!("{name}.key");
            match root {
                RootCertLocation::InChainFile => {
                    let chain = format!("{name}-chain.pem");
                    recipe.run(&format!("cat {name}.pem root.pem > {chain}"), "");
                    recipe.node(&chain, &key, None);
                }
                RootCertLocation::Separate => {
                    recipe.node(&format!("{name}.pem"), &key, Some("root.pem"))
                }
            }
        }
        Some(recipe)
    }

    /// Returns the directory containing the files, for processes that use relative paths.
    pub(crate) fn directory(&self) -> &Path {
        self.directory.path()
    }

    fn new() -> Option<Self> {
        if !require("sh") || !require("openssl") {
            return None;
        }
        Some(Self {
            directory: tempfile::tempdir().unwrap(),
            nodes: Vec::new(),
        })
    }

    /// Runs a shell command with `answers` on its stdin.
    fn run(&self, command: &str, answers: &str) {
        let mut shell = isolated_command("sh")
            .args(["-c", command])
            .current_dir(self.directory())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let mut keyboard = shell.stdin.take().unwrap();
        // A command that doesn't prompt may have exited already.
        let _ = keyboard.write_all(answers.as_bytes());
        drop(keyboard);
        let output = shell.wait_with_output().unwrap();
        let text = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{command}: {text}");
    }

    fn node(&mut self, chain: &str, key: &str, trusted: Option<&str>) {
        let file = |name: &str| self.directory().join(name);
        let files = NodeCertFiles {
            chain: file(chain),
            key: file(key),
            trusted: trusted.map(file),
        };
        self.nodes.push(files);
    }
}

impl NodeCertFiles {
    /// Returns TLS inputs that use these files.
    pub(crate) fn options(&self) -> TlsInputs {
        let mut inputs = TlsInputs::new(Credentials::files(&self.chain, &self.key));
        inputs.config.trusted_certificates = self.trusted.clone();
        inputs.config.contact_hosts = vec!["127.0.0.1".to_owned()];
        inputs
    }

    fn load(&self) -> TlsContext {
        let (trust, warnings) = TlsContext::load(&self.options(), now()).unwrap();
        assert_eq!(warnings, []);
        trust
    }
}

const CHAIN_FILES: &str = "
openssl req -new -newkey rsa:2048 -nodes -out ca.csr -keyout ca.key
openssl x509 -trustout -signkey ca.key -days 365 -req -in ca.csr -out ca.pem
openssl genpkey -out nodeA.key -algorithm RSA -pkeyopt rsa_keygen_bits:2048
openssl genpkey -out nodeB.key -algorithm RSA -pkeyopt rsa_keygen_bits:2048
openssl genpkey -out nodeC.key -algorithm RSA -pkeyopt rsa_keygen_bits:2048
openssl req -new -key nodeA.key -out nodeA.csr
openssl req -new -key nodeB.key -out nodeB.csr
openssl req -new -key nodeC.key -out nodeC.csr
openssl x509 -req -days 365 -in nodeA.csr -CA ca.pem -CAkey ca.key -set_serial 01 -out nodeA.pem
openssl x509 -req -days 365 -in nodeB.csr -CA ca.pem -CAkey ca.key -set_serial 01 -out nodeB.pem
openssl x509 -req -days 365 -in nodeC.csr -CA ca.pem -CAkey ca.key -set_serial 01 -out nodeC.pem
cat nodeA.pem ca.pem > chainNodeA.pem
cat nodeB.pem ca.pem > chainNodeB.pem
cat nodeC.pem ca.pem > chainNodeC.pem
";

const LEADER_AND_WORKER: &str = "
openssl genrsa -out root.key 2048
openssl req -x509 -new -nodes -key root.key -sha256 -days 3165 -out root.pem -subj '/CN=LogStream CA'
openssl genrsa -out leader.key 2048
openssl req -new -key leader.key -out leader.csr -subj '/CN=leader.cribl'
openssl genrsa -out worker.key 2048
openssl req -new -key worker.key -out worker.csr -subj '/CN=worker.cribl'
openssl x509 -req -in leader.csr -CA root.pem -CAkey root.key -CAcreateserial -out leader.pem -days 365 -sha256
openssl x509 -req -in worker.csr -CA root.pem -CAkey root.key -CAcreateserial -out worker.pem -days 365 -sha256
";

/// Runs the commands as published, answering every prompt with Enter.
#[test]
fn openssl_recipe_nodes_trust_each_other() {
    let Some(recipe) = OpensslRecipe::chain_files() else {
        return;
    };
    let nodes = load_all(&recipe);
    assert_eq!(
        nodes[0].subject(),
        nodes[1].subject(),
        "the nodes should share a subject"
    );
    assert_mutual_trust(&nodes, AnchorOrigin::ChainFile);
    let Some(other) = OpensslRecipe::chain_files() else {
        return;
    };
    let untrusted = load_all(&other).swap_remove(1);
    assert_eq!(untrusted.subject(), nodes[1].subject());
    for node in &nodes {
        let verdict = node.verify_peer(untrusted.chain(), PeerRole::Server, now());
        assert_eq!(verdict.unwrap_err().reason(), "bad-signature");
    }
}

/// All nodes share one self-signed certificate from `openssl req -x509`, which is a complete chain
/// file by itself.
#[test]
fn shared_self_signed_certificate_is_trusted() {
    let Some(recipe) = OpensslRecipe::new() else {
        return;
    };
    recipe.run(
        "openssl req -x509 -newkey rsa:2048 -nodes -days 365 -keyout shared.key -out shared.pem",
        ENTER,
    );
    let shared = NodeCertFiles {
        chain: recipe.directory().join("shared.pem"),
        key: recipe.directory().join("shared.key"),
        trusted: None,
    };
    assert_mutual_trust(&[shared.load(), shared.load()], AnchorOrigin::ChainFile);
}

fn load_all(recipe: &OpensslRecipe) -> Vec<TlsContext> {
    for node in &recipe.nodes {
        let pem = fs::read_to_string(&node.chain).unwrap();
        assert!(pem.starts_with("-----BEGIN CERTIFICATE-----"), "{pem}");
    }
    recipe.nodes.iter().map(NodeCertFiles::load).collect()
}

fn assert_mutual_trust(nodes: &[TlsContext], origin: AnchorOrigin) {
    for (one, node) in nodes.iter().enumerate() {
        for (other, peer) in nodes.iter().enumerate() {
            if one == other {
                continue;
            }
            for role in [PeerRole::Client, PeerRole::Server] {
                let verified = node.verify_peer(peer.chain(), role, now()).unwrap();
                assert_eq!(verified.anchor().origin, origin);
            }
        }
    }
}
