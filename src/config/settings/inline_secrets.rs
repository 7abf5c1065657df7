//! Detects file contents pasted into a setting that expects a path.
//!
//! The contents may be secret, so they must never appear in a message.

use std::path::Path;

use crate::origin::SettingSource;
use crate::schema::{self, SettingKey, table};
use crate::value::contact_point::ContactUrl;
use crate::value::kind::ValueKind;
use crate::value::mask::{is_pasted_token, is_random};
use crate::value::parse;
use phalanx_trust::is_inline_pem_or_der;

/// The maximum length of a file name, in bytes.
const NAME_LEN_MAX: usize = 255;

/// Returns whether `text` must be masked when printed as the value of `key`.
pub(super) fn must_mask(key: &SettingKey, text: &str) -> bool {
    key.spec.is_secret() || is_inline_pem_or_der(text) || is_file_content(key, text)
}

/// Returns whether `text` looks like file contents where `key` expects a path or some other value.
pub(super) fn is_file_content(key: &SettingKey, text: &str) -> bool {
    match key.spec.kind {
        ValueKind::Path => parse::path(text).is_some_and(|path| !is_path(key, &path)),
        ValueKind::Secret | ValueKind::Text => false,
        // Refusals quote the rules.
        ValueKind::IdentityRule(_) if has_random_token(text) => true,
        _ => is_inline_pem_or_der(text),
    }
}

/// Tells a contact point with a token from a rule such as `{memberId}@shop:1`.
fn has_random_token(text: &str) -> bool {
    let token = text.parse().ok().and_then(|it: ContactUrl| it.token);
    token.is_some_and(|token| is_random(token.expose()))
}

/// Returns the advice to give when `key` was set to a file's contents.
pub(super) fn remedy(key: &SettingKey, source: &SettingSource) -> String {
    match (inline_key(key), key.spec.kind) {
        (Some(inline), _) => {
            let inline = inline.spelled_like(source);
            format!("use {inline} for inline values, or check that the file exists")
        }
        (None, ValueKind::Path) => "write it to a file and set the path instead".to_owned(),
        (None, kind) => format!("accepted: {kind}"),
    }
}

/// Returns the inline counterpart of a path setting, such as `privateKey` for `privateKeyPath`.
fn inline_key(key: &SettingKey) -> Option<&'static SettingKey> {
    let inline = key.spec.inline?;
    schema::keys()
        .iter()
        .find(|other| other.is(inline) && other.section == key.section)
}

fn is_path(key: &SettingKey, text: &str) -> bool {
    let is_too_long = text.split('/').any(|name| name.len() > NAME_LEN_MAX);
    if is_too_long
        || text.contains(char::is_control)
        || is_inline_pem_or_der(text)
        || is_pasted_token(text)
    {
        return false;
    }
    // Base64 can start with a slash too, but paths rarely end in `=`.
    if text.starts_with(['/', '.', '~']) && !text.ends_with('=') {
        return true;
    }
    // Unlike a private key, a password or token can look just like a relative path.
    let holds_secret = inline_key(key)
        .is_some_and(|inline| inline.spec.is_secret() && !inline.is(&table::PRIVATE_KEY));
    !holds_secret || Path::new(text).exists()
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use crate::{ConfigError, DisplayValue, LoadedConfig, load};
    use phalanx_gossip::member::Role;

    const SECURITY: &str = "ZEEBE_BROKER_NETWORK_SECURITY_";
    const KEY: &str =
        "-----BEGIN PRIVATE KEY-----\nMC4CAQAwBQYDK2VwBCIEIHJ7\n-----END PRIVATE KEY-----\n";
    const BASE64: &str = "LS0tLS1CRUdJTiBQUklWQVRFIEtFWS0tLS0tCk1DNENBUUF3QlFZREsyVndCQ0lFSUhKNwo=";
    const DER: &str = "MC4CAQAwBQYDK2VwBCIEIJ1hsZ3v/VpguoRK9JLsLMREScVpezJpGXA7rAMcrn9g";

    fn load_with(name: &str, value: &str) -> Result<LoadedConfig, ConfigError> {
        let variable = (name.to_owned(), value.to_owned());
        let switch = (format!("{SECURITY}ENABLED"), "false".to_owned());
        load(Role::Broker, None, [switch, variable].into_iter())
    }

    #[test]
    fn file_content_in_path_setting_is_rejected_and_masked() {
        let one_line = KEY.replace('\n', " ");
        let quoted = format!("\"{KEY}\"");
        let long = "c2VjcmV0".repeat(40);
        let token = "5f0c1d2e3a4b5c6d7e8f90a1b2c3d4e5";
        for (name, value, instead) in [
            ("PRIVATEKEYPATH", KEY, "PRIVATEKEY"),
            ("PRIVATEKEYPATH", &one_line, "PRIVATEKEY"),
            ("PRIVATEKEYPATH", &quoted, "PRIVATEKEY"),
            ("PRIVATEKEYPATH", BASE64, "PRIVATEKEY"),
            ("PRIVATEKEYPATH", DER, "PRIVATEKEY"),
            ("PRIVATEKEYPATH", &long, "PRIVATEKEY"),
            ("PRIVATEKEYPATH", token, "PRIVATEKEY"),
            ("CERTIFICATECHAINPATH", KEY, "CERTIFICATECHAIN"),
            ("TRUSTEDCERTIFICATESPATH", KEY, "write it to a file"),
            ("KEYSTORE_FILEPATH", DER, "write it to a file"),
            ("PRIVATEKEYPASSWORDFILE", "hunter2", "PRIVATEKEYPASSWORD"),
            (
                "PRIVATEKEYPASSWORDFILE",
                "/9j2Zkq+x8w=",
                "PRIVATEKEYPASSWORD",
            ),
            ("PEERIDENTITY_URI", KEY, "accepted"),
            ("PEERIDENTITY_URI", "tls://5f0c1d2e3a4b5c6d@a:1", "accepted"),
            ("PEERIDENTITY_DNS", BASE64, "accepted"),
            ("DIALBACK", BASE64, "any, off"),
        ] {
            let error = load_with(&format!("{SECURITY}{name}"), value)
                .unwrap_err()
                .to_string();
            assert!(error.contains("file contents"), "{name}: {error}");
            assert!(
                error.contains(instead),
                "{name}: expected {instead:?} in: {error}"
            );
            let secret = &value[value.len() / 2..][..4];
            assert!(!error.contains(secret), "{name} leaked: {error}");
        }
        let switch = (format!("{SECURITY}ENABLED"), "true".to_owned());
        let key = (format!("{SECURITY}PRIVATEKEYPATH"), KEY.to_owned());
        let error = load(Role::Broker, None, [switch, key].into_iter()).unwrap_err();
        assert_eq!(error.to_string().matches(" not set").count(), 1, "{error}");
        assert!(
            !error.to_string().contains("PRIVATEKEYPATH is not set"),
            "{error}"
        );
        let contacts = "ZEEBE_BROKER_CLUSTER_INITIALCONTACTPOINTS";
        let error = load_with(contacts, KEY).unwrap_err().to_string();
        assert!(error.ends_with("accepted: host:port"), "{error}");
        for name in [
            "ZEEBE_BROKER_CLUSTER_TOKENFILE",
            "MANAGEMENT_SERVER_TOKENFILE",
        ] {
            let error = load_with(name, token).unwrap_err().to_string();
            assert!(error.contains(&name.replace("FILE", "")), "{error}");
            assert!(!error.contains(&token[..8]), "secret leaked: {error}");
        }
    }

    #[test]
    fn ordinary_paths_are_not_mistaken_for_secrets() {
        for (name, value) in [
            ("PRIVATEKEYPATH", "node0.key"),
            ("PRIVATEKEYPATH", "certs/node1/Certificates-of-2026/private"),
            ("PRIVATEKEYPATH", "/etc/phalanx/certs/node0"),
            ("PRIVATEKEYPASSWORDFILE", "/run/secrets/password"),
            ("PRIVATEKEYPASSWORDFILE", "./password"),
            ("PRIVATEKEYPASSWORDFILE", "Cargo.toml"),
        ] {
            load_with(&format!("{SECURITY}{name}"), value).unwrap();
        }
    }

    #[test]
    fn private_key_in_inline_chain_is_masked() {
        let loaded = load_with(&format!("{SECURITY}CERTIFICATECHAIN"), KEY).unwrap();
        let mut entries = loaded.settings.entries();
        let chain = entries.find(|entry| entry.key.ends_with(".certificateChain"));
        assert_matches!(chain.unwrap().value, DisplayValue::Masked(_));
    }
}
