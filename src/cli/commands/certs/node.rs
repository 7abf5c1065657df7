//! `phalanx certs node` issues node certificates and writes the matching settings.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clap::ValueEnum;
use serde_json::{Value, json};

use super::{DAY, absolute, show};
use crate::settings::{RedactingParser, with_default_host};
use crate::term::error::ErrorReport;
use crate::term::exit::{CommandError, CommandResult};
use crate::term::output::{print, print_warning};
use phalanx_common::{Timestamp, UtcDateTime, escape_line, needs_escaping};
use phalanx_config::ContactPoint;
use phalanx_config::schema::{SettingKey, table};
use phalanx_gossip::member::{MemberId, Role};
use phalanx_node::wall_clock;
use phalanx_trust::issue::{Ca, FileBatch, IssueError, NodeCertRequest, NodeKey, SigningRequest};
use phalanx_trust::{CertLoadError, CertLoadErrorKind, Passphrase};

/// The revocation file that all generated settings share. A running node can't be given one, so it
/// has to be in place before a key leaks.
const REVOCATION_FILE: &str = "revoked.txt";
const REVOCATION_HEADER: &str = "# Revoked keys. Add entries with `phalanx certs revoke`.\n";

#[derive(Debug, clap::Args)]
pub(super) struct NodeCertArgs {
    /// Output directory.
    #[arg(value_name = "OUT")]
    directory: PathBuf,
    /// CA certificate file, copied in full into each chain file.
    #[arg(long, value_name = "FILE")]
    ca: PathBuf,
    /// CA key (default: the --ca path with a .key extension).
    #[arg(long, value_name = "FILE")]
    ca_key: Option<PathBuf>,
    /// Password file for the CA key.
    #[arg(long, value_name = "FILE")]
    ca_key_password_file: Option<PathBuf>,
    /// Member ids: numbers for brokers, anything else for gateways.
    #[arg(long, value_name = "ID", required = true, value_delimiter = ',')]
    id: Vec<MemberId>,
    #[command(flatten)]
    subject: SubjectArgs,
    /// Validity in days, capped at the CA's expiry.
    #[arg(long, default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=36_500))]
    days: u32,
    /// Take the key and host names from this certificate signing request (single node only).
    #[arg(long, value_name = "FILE", conflicts_with = "key")]
    request: Option<PathBuf>,
    /// Format of the generated settings.
    #[arg(long, value_name = "FORM", default_value = "yaml")]
    settings: SettingsFormat,
    /// Contact point (repeatable).
    #[arg(long, value_name = "HOST:PORT", value_parser = RedactingParser { name: "--contact", parse: parse_contact })]
    contact: Vec<ContactPoint>,
    /// Where the files will be installed on the nodes (default: their current location).
    #[arg(long, value_name = "DIRECTORY")]
    installed_in: Option<PathBuf>,
}

fn parse_contact(text: &str) -> Result<ContactPoint, String> {
    let contact = with_default_host(text).parse::<ContactPoint>();
    contact.map_err(|error| error.to_string())
}

/// Options for the certificate's names and key.
#[derive(Debug, clap::Args)]
struct SubjectArgs {
    /// Common name, which must contain {memberId} unless --settings is none. {memberId} is expanded
    /// here and in --host and --spiffe.
    #[arg(long, value_name = "NAME", default_value = "node-{memberId}")]
    cn: String,
    /// Host name or IP address (repeatable). localhost is added if the CA permits it.
    #[arg(long, value_name = "HOST", visible_aliases = ["dns", "ip"])]
    host: Vec<String>,
    /// SPIFFE id or other URI.
    #[arg(long, value_name = "URI")]
    spiffe: Option<String>,
    /// Reuse an existing private key (single node only).
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum SettingsFormat {
    Env,
    None,
    Yaml,
}

pub(super) fn run(args: &NodeCertArgs) -> CommandResult {
    print(&args.issue(wall_clock())?)
}

impl NodeCertArgs {
    /// Issues every certificate first, so that nothing is written if any of them fails.
    fn issue(&self, now: Timestamp) -> Result<String, CommandError> {
        if self.id.len() > 1 && (self.request.is_some() || self.subject.key.is_some()) {
            let text = "--request and --key can only be used with a single --id";
            return Err(CommandError::usage(text));
        }
        let mut ids = BTreeSet::new();
        if let Some(id) = self.id.iter().find(|id| !ids.insert(*id)) {
            return Err(CommandError::usage(format!(
                "--id lists {id} twice; ids must be unique"
            )));
        }
        self.id.iter().try_for_each(check_id)?;
        let cluster_size = self.cluster_size();
        let default_key = self.ca.with_extension("key");
        let ca_key = self.ca_key.as_ref().unwrap_or(&default_key);
        let passphrase = self.ca_key_password_file.clone().map(Passphrase::File);
        let ca = Ca::load(&self.ca, ca_key, passphrase.as_ref()).map_err(ca_error)?;
        let mut files = FileBatch::default();
        let mut text = format!("signed by {}\n", ca.subject());
        for id in &self.id {
            text += &self.issue_one(id, cluster_size, &ca, &mut files, now)?;
        }
        let has_settings = !matches!(self.settings, SettingsFormat::None);
        let revoked = self.directory.join(REVOCATION_FILE);
        if has_settings && !revoked.exists() {
            files.add(revoked.clone(), REVOCATION_HEADER.to_owned());
        }
        files.write()?;
        if self.request.is_some() {
            text += "\nThe private key is still on the machine that created the request. Move it \
                to the path given in the settings.";
        }
        text += &format!(
            "\nGive each node only its own files. Keep {} off the nodes.",
            show(ca_key)
        );
        if has_settings {
            text += &format!(
                "\nEvery node also needs {}, or the cluster's revocation file if it already has one.",
                show(&revoked)
            );
        }
        if has_settings && self.contact.is_empty() {
            print_warning(
                "no contact points given, so each node will form its own cluster. Pass \
                 --contact or set initialContactPoints in each file",
            );
        }
        Ok(text)
    }

    /// Returns the number of brokers if this command is issuing certificates for a whole cluster.
    fn cluster_size(&self) -> Option<usize> {
        let ids: BTreeSet<_> = self.id.iter().map(MemberId::as_str).collect();
        let has_number = |number: usize| ids.contains(number.to_string().as_str());
        (ids.len() > 1 && (0..ids.len()).all(has_number)).then_some(ids.len())
    }

    /// Issues one certificate and returns a summary for the user.
    fn issue_one(
        &self,
        id: &MemberId,
        cluster_size: Option<usize>,
        ca: &Ca,
        files: &mut FileBatch,
        now: Timestamp,
    ) -> Result<String, CommandError> {
        let stem = file_stem(id)?;
        let file = |note: &str| self.directory.join(format!("{stem}.{note}"));
        let mut request = self.subject.request(id);
        request.lifetime = DAY * self.days;
        let key = match &self.request {
            Some(file) => {
                let csr = SigningRequest::load(file)?;
                request.merge_csr(&csr)?;
                NodeKey::Requested(Box::new(csr))
            }
            None => self.subject.key()?,
        };
        let issued = ca.issue(&request, key, now)?;
        if !issued.has_trusted_common_name && !matches!(self.settings, SettingsFormat::None) {
            return Err(CommandError::usage(ErrorReport::new(
                format!(
                    "no peerIdentity rule could match the common name {:?}, since the CA has name \
                     constraints",
                    request.common_name
                ),
                "pass the same permitted name to --cn and --host, such as \
                 'broker-{memberId}.example.com'",
            )));
        }
        let mut written = vec!["pem"];
        files.add(file("pem"), issued.chain_pem);
        if let Some(pem) = issued.key_pem {
            written.push("key");
            files.add_secret(file("key"), pem);
        }
        let key = self.subject.key.clone().unwrap_or_else(|| file("key"));
        let settings = || self.settings_of(id, cluster_size, &file("pem"), &key);
        let settings = match self.settings {
            SettingsFormat::Env => Some(("env", as_variables(&settings()?))),
            SettingsFormat::None => None,
            SettingsFormat::Yaml => Some(("yaml", as_yaml(&settings()?))),
        };
        if let Some((extension, text)) = settings {
            written.push(extension);
            files.add(file(extension), text);
        }
        let written: Vec<_> = written
            .into_iter()
            .map(|extension| show(&file(extension)))
            .collect();
        let written = written.join(" ");
        let hosts = match &request.hosts[..] {
            [] => String::new(),
            hosts => format!(", for {}", hosts.join(", ")),
        };
        let note = if issued.is_capped_by_ca {
            " (when the CA expires)"
        } else {
            ""
        };
        let name = escape_line(&request.common_name);
        let until = UtcDateTime(issued.not_after);
        Ok(format!(
            "{id}: CN={name}{hosts}, valid until {until}{note}\n  {written}\n"
        ))
    }

    /// Returns a node's settings.
    fn settings_of(
        &self,
        id: &MemberId,
        cluster_size: Option<usize>,
        chain: &Path,
        key: &Path,
    ) -> Result<Vec<(&'static SettingKey, Value)>, CommandError> {
        let (role, id_key, id_value) = id_setting(id);
        let mut settings = vec![(id_key, id_value)];
        if !self.contact.is_empty() {
            let contacts: Vec<_> = self.contact.iter().map(ToString::to_string).collect();
            settings.push((table::CONTACT_POINTS.key(role), json!(contacts)));
            if let (Role::Broker, Some(size)) = (role, cluster_size) {
                settings.push((table::CLUSTER_SIZE.key(role), json!(size)));
            }
        }
        settings.push((table::TLS_ENABLED.key(role), json!(true)));
        let revoked = self.directory.join(REVOCATION_FILE);
        for (row, file) in [
            (&table::CERTIFICATE_CHAIN_PATH, chain),
            (&table::PRIVATE_KEY_PATH, key),
            (&table::REVOKED_CERTIFICATES_PATH, &revoked),
        ] {
            let installed = match (&self.installed_in, file.file_name()) {
                (Some(directory), Some(name)) => directory.join(name),
                _ => absolute(file),
            };
            settings.push((row.key(role), json!(path_setting(&installed)?)));
        }
        let rule = self.subject.identity_rule(self.settings)?;
        settings.push((table::PEER_COMMON_NAME.key(role), json!([rule])));
        Ok(settings)
    }
}

impl SubjectArgs {
    /// Builds a member's certificate request, expanding `{memberId}`.
    fn request(&self, id: &MemberId) -> NodeCertRequest {
        let with_id = |text: &String| text.replace("{memberId}", id.as_str());
        NodeCertRequest {
            common_name: with_id(&self.cn),
            hosts: self.host.iter().map(with_id).collect(),
            uri: self.spiffe.as_ref().map(with_id),
            ..NodeCertRequest::default()
        }
    }

    /// Loads the key given by `--key`, or requests a new key.
    fn key(&self) -> Result<NodeKey, CertLoadError> {
        match &self.key {
            Some(file) => NodeKey::load(file, None),
            None => Ok(NodeKey::New),
        }
    }

    /// Returns the common name rule that binds each certificate to its member id.
    fn identity_rule(&self, format: SettingsFormat) -> Result<String, CommandError> {
        let escape = |letter: char| match letter {
            // A variable would be split into several rules at these.
            ',' | ';' => format!(r"\x{:02x}", u32::from(letter)),
            '\\' | '[' | ']' | '^' | '$' => format!(r"\{letter}"),
            // Unlike a backslash, a character class survives in an environment file.
            _ if ".+*?()|{}".contains(letter) => format!("[{letter}]"),
            _ => letter.to_string(),
        };
        let parts = self.cn.split("{memberId}");
        let parts: Vec<String> = parts.map(|it| it.chars().map(escape).collect()).collect();
        let rule = parts.join("{memberId}");
        let problem = if parts.len() == 1 {
            "it doesn't contain {memberId}"
        } else if self.cn.starts_with("*.") {
            "it is a wildcard"
        } else if matches!(format, SettingsFormat::Env) && rule.contains('\\') {
            "the rule needs a backslash, which systemd keeps with --settings yaml but would remove \
             from an environment file"
        } else if !is_read_as_written(&rule) {
            "a node would not read its whitespace, control characters or placeholders as written"
        } else {
            return Ok(rule);
        };
        Err(CommandError::usage(ErrorReport::new(
            format!(
                "cannot write a peerIdentity rule for --cn {:?}, since {problem}",
                self.cn
            ),
            "use a name such as node-{memberId}, or pass --settings none and write the settings \
             yourself",
        )))
    }
}

fn is_read_as_written(rule: &str) -> bool {
    let key = table::PEER_COMMON_NAME.key(Role::Broker);
    let variables = [(key.variable.clone(), rule.to_owned())];
    // Unlike the daemon's, an embedded node's rules are valid without its certificate files.
    let loaded = phalanx_config::load_embedded(Role::Broker, None, variables.into_iter());
    !rule.contains(needs_escaping)
        && loaded.is_ok_and(|it| it.settings.get(&table::PEER_COMMON_NAME) == [rule])
}

/// Returns a path as a setting's value, unless a node would reject or misread it.
fn path_setting(path: &Path) -> Result<&str, CommandError> {
    let is_plain = |text: &&str| {
        let variables = [
            (&*table::TLS_ENABLED, "false"),
            (&*table::PRIVATE_KEY_PATH, *text),
        ]
        .map(|(row, value)| (row.key(Role::Broker).variable.clone(), value.to_owned()));
        !text.contains(needs_escaping)
            && phalanx_config::load(Role::Broker, None, variables.into_iter()).is_ok()
    };
    path.to_str().filter(is_plain).ok_or_else(|| {
        CommandError::usage(ErrorReport::new(
            format!(
                "cannot write {} to the settings, since paths must be UTF-8 without control \
                 characters or placeholders such as ${{…}} and $(…)",
                show(path)
            ),
            "choose another directory for OUT or --installed-in, or pass --settings none",
        ))
    })
}

/// Replaces the library's advice for an encrypted key, which is about the daemon's settings.
fn ca_error(error: IssueError) -> CommandError {
    match &error {
        IssueError::Load(load) if matches!(load.kind, CertLoadErrorKind::EncryptedKey) => {
            let help = "pass --ca-key-password-file";
            CommandError::usage(ErrorReport::new(error.to_string(), help))
        }
        _ => error.into(),
    }
}

/// Returns the role that an id implies, and the setting that gives a node this id.
fn id_setting(id: &MemberId) -> (Role, &'static SettingKey, Value) {
    use Role::{Broker, Gateway};
    match id.as_str().parse::<u32>() {
        Ok(number) => (Broker, table::NODE_ID.key(Broker), json!(number)),
        Err(_) => (Gateway, table::MEMBER_ID.key(Gateway), json!(id.as_str())),
    }
}

/// Refuses an id that the daemon would read differently, since its certificate wouldn't match.
fn check_id(id: &MemberId) -> CommandResult {
    if id.as_str().contains(';') {
        return Err(CommandError::usage(ErrorReport::new(
            format!("--id {id} looks like a list, but would be one id"),
            "separate ids with commas, as in --id 0,1,2",
        )));
    }
    let (role, key, _) = id_setting(id);
    let variable = (key.variable.clone(), id.to_string());
    let loaded = phalanx_config::load(role, None, [variable].into_iter()).map_err(|error| {
        let mut error = CommandError::from(error);
        for report in &mut error.reports {
            report.cause = format!("a node would reject --id {id}: {}", report.cause);
        }
        error
    })?;
    match loaded.node.member_id {
        Some(read) if read != *id => Err(CommandError::usage(ErrorReport::new(
            format!("a node would read --id {id} as {read}, which its certificate wouldn't match"),
            format!("use --id {read}, and write out host names with --host if they differ"),
        ))),
        _ => Ok(()),
    }
}

/// Returns the base name for a node's files.
fn file_stem(id: &MemberId) -> Result<String, CommandError> {
    let id = id.as_str();
    if id.bytes().all(|byte| byte.is_ascii_digit()) {
        return Ok(format!("node{id}"));
    }
    if Path::new(id).file_name() == Some(id.as_ref()) {
        Ok(id.to_owned())
    } else {
        Err(CommandError::usage(format!(
            "--id {id} cannot be used as a file name"
        )))
    }
}

fn as_yaml(settings: &[(&SettingKey, Value)]) -> String {
    settings
        .iter()
        .map(|(key, value)| format!("{}: {value}\n", key.path))
        .collect()
}

/// Formats the settings as an environment file. Values are unquoted, since the file isn't meant for
/// a shell.
fn as_variables(settings: &[(&SettingKey, Value)]) -> String {
    let plain = |value: &Value| {
        value
            .as_str()
            .map_or_else(|| value.to_string(), str::to_owned)
    };
    let line = |(key, value): &(&SettingKey, Value)| {
        let value = match value {
            Value::Array(items) => items.iter().map(plain).collect::<Vec<_>>().join(","),
            value => plain(value),
        };
        format!("{}={value}\n", key.variable)
    };
    settings.iter().map(line).collect()
}
