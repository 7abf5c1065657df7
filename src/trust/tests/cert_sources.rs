//! Tests for inline PEM, passphrase files, key file permissions and files in the wrong format.

use std::fs;

use super::*;
use crate::x509::pem;

/// Returns a self-signed certificate and its key as PEM.
fn own() -> (String, String) {
    let key = TestKey::new();
    let own = CertBuilder::v3("own", "own").self_signed(&key);
    (chain_file(&[&own]), key.pem())
}

#[test]
fn inline_pem_accepts_base64_and_escaped_newlines() {
    let (chain, key) = own();
    let load = |chain: &str, key: &str| {
        let options = TlsInputs::new(Credentials::pem(chain, key));
        TlsContext::load(&options, NOW).map(|(context, _)| context.subject())
    };
    let encoded = |text: &str| pem::encode_base64(text.as_bytes()).to_string();
    for (chain, key) in [
        (chain.clone(), key.clone()),
        (encoded(&chain), encoded(&key)),
        (chain.clone(), encoded(&key)),
        // Kubernetes may encode a value that was already encoded.
        (encoded(&encoded(&chain)), encoded(&encoded(&key))),
        // Newlines may stay escaped inside quoted YAML or JSON strings.
        (chain.replace('\n', "\\n"), key.replace('\n', "\\r\\n")),
        (format!("\"{}\"", chain.replace('\n', "\\n")), key.clone()),
        (chain.replace('\n', " "), key.replace('\n', " ")),
    ] {
        assert_eq!(load(&chain, &key).unwrap(), "CN=own");
    }
    let error = load("not base64!", &key).unwrap_err();
    assert_eq!(
        (error.cert_source, error.reason()),
        (CertSource::CertificateChain, "bad-text")
    );
}

#[test]
fn passphrase_is_read_from_first_line_of_file() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("passphrase");
    for content in ["open sesame", "open sesame\n", "open sesame\r\nmore\n"] {
        fs::write(&file, content).unwrap();
        let passphrase = Passphrase::File(file.clone()).secret().unwrap();
        assert_eq!(passphrase.expose(), "open sesame");
        assert_eq!(format!("{passphrase:?} {passphrase}"), "****** ******");
    }
}

#[test]
fn credentials_hide_secrets_from_debug() {
    for credentials in [
        Credentials::pem("sesame", "sesame"),
        Credentials::pkcs12("own.p12", "sesame"),
        Credentials::files("own.pem", "own.key")
            .with_passphrase(Passphrase::Literal("sesame".into())),
    ] {
        assert!(!format!("{credentials:?}").contains("sesame"));
    }
}

#[cfg(unix)]
#[test]
fn readable_key_file_follows_permission_policy() {
    use std::os::unix::fs::PermissionsExt;
    let directory = tempfile::tempdir().unwrap();
    let (chain, key) = own();
    let path = |name| directory.path().join(name);
    fs::write(path("own.pem"), chain).unwrap();
    fs::write(path("own.key"), key).unwrap();
    for (mode, is_exposed) in [
        (0o600, false),
        (0o640, false),
        (0o400, false),
        (0o644, true),
        (0o660, true),
        (0o602, true),
    ] {
        fs::set_permissions(path("own.key"), fs::Permissions::from_mode(mode)).unwrap();
        let load = |key_permissions| {
            let options = TlsInputs {
                credentials: Credentials::files(path("own.pem"), path("own.key")),
                config: TlsConfig {
                    key_permissions,
                    ..TlsConfig::default()
                },
            };
            TlsContext::load(&options, NOW).map(|(_, warnings)| warnings)
        };
        let warned = load(KeyPermissionPolicy::Warn).unwrap();
        let is_warning = |warning: &TlsWarning| matches!(warning, TlsWarning::ExposedKey { .. });
        assert_eq!(warned.iter().any(is_warning), is_exposed, "{mode:o}");
        assert_eq!(load(KeyPermissionPolicy::Ignore).unwrap(), []);
        let refused = load(KeyPermissionPolicy::Refuse).map_err(|error| error.reason());
        assert_eq!(refused.is_err(), is_exposed, "{mode:o}");
        assert!(refused.is_ok() || refused == Err("exposed-key"));
    }
}

#[test]
fn load_error_names_actual_file_format() {
    let directory = tempfile::tempdir().unwrap();
    let key = TestKey::new();
    let path = |name: &str| directory.path().join(name);
    let own = CertBuilder::v3("own", "own").self_signed(&key);
    let chain = chain_file(&[&own]);
    fs::write(path("own.pem"), &chain).unwrap();
    fs::write(path("own.key"), key.pem()).unwrap();
    let load = |credentials| TlsContext::load(&TlsInputs::new(credentials), NOW);
    let encoded = pem::encode_base64(chain.as_bytes());
    let request = pem("CERTIFICATE REQUEST", &[0x30, 3, 2, 1, 0]);
    let key_store = [0x30, 0x80, 2, 1, 3];
    let decode = "the file is base64-encoded and must be decoded first";
    for (content, format) in [
        (&b""[..], "the file is empty"),
        (b"\n", "the file is empty"),
        (b"<html>", "the file has no BEGIN line"),
        (
            request.as_bytes(),
            "the file is PEM containing CERTIFICATE REQUEST",
        ),
        (&own, "a DER certificate, which `openssl x509 -inform DER`"),
        (&key_store, "the file is PKCS#12"),
        (
            &[0xfe, 0xed, 0xfe, 0xed, 0],
            "(JKS), which keytool can convert",
        ),
        (encoded.as_bytes(), decode),
        (format!("tls.crt: {}", *encoded).as_bytes(), decode),
        (pem::encode_base64(&key_store).as_bytes(), decode),
    ] {
        fs::write(path("it"), content).unwrap();
        let mut cases = vec![
            (
                Credentials::files(path("it"), path("own.key")),
                "no-certificate",
            ),
            (Credentials::files(path("own.pem"), path("it")), "no-key"),
        ];
        if format != "the file is PKCS#12" {
            cases.push((Credentials::pkcs12(path("it"), "x"), "bad-key-store"));
        }
        for (credentials, reason) in cases {
            let error = load(credentials).unwrap_err();
            assert_eq!(error.reason(), reason, "{error}");
            assert!(
                error.to_string().contains(format),
                "expected {format:?} in: {error}"
            );
        }
    }
    // Docker creates a directory when asked to mount a file that doesn't exist.
    let error = load(Credentials::files(directory.path(), path("own.key"))).unwrap_err();
    assert!(
        error
            .remedy()
            .unwrap()
            .contains("Docker creates an empty directory")
    );
}

/// Each file does contain a key, but not one that a node can use.
#[test]
fn unusable_key_error_states_reason() {
    let (chain, _) = own();
    let legacy = "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n\nAAEC\n-----END RSA PRIVATE KEY-----\n";
    let corpus = phalanx_test_support::repository().join("tests/certs/corpus/keys");
    let read = |name| fs::read_to_string(corpus.join(name)).unwrap();
    let p224 = [
        0x30, 15, 2, 1, 1, 4, 1, 7, 0xa0, 7, 6, 5, 0x2b, 0x81, 4, 0, 33,
    ];
    for (key, reason, text) in [
        (
            read("rsa1024.key"),
            "unsupported-key",
            "1024-bit RSA key, which is too short",
        ),
        (read("k256.key"), "unsupported-key", "curve (secp256k1)"),
        (read("ed448.key"), "unsupported-key", "algorithm (ed448)"),
        (
            pem("EC PRIVATE KEY", &p224),
            "unsupported-key",
            "curve (P-224)",
        ),
        (legacy.to_owned(), "encrypted-key", "set privateKeyPassword"),
        (pem("DSA PRIVATE KEY", &[0]), "unsupported-key", "DSA"),
        (
            pem("OPENSSH PRIVATE KEY", &[0]),
            "unsupported-key",
            "OPENSSH",
        ),
        (
            pem("PRIVATE KEY", &[0x30, 3, 2, 1, 0]),
            "unsupported-key",
            "corrupt",
        ),
    ] {
        let error = load(&chain, &key).unwrap_err();
        assert_eq!(error.reason(), reason, "{error}");
        assert!(
            format!("{error:?}").contains(text),
            "expected {text:?} in {error:?}"
        );
    }
    let unset = TlsContext::load(&TlsInputs::new(Credentials::files("", "")), NOW).unwrap_err();
    assert_eq!(unset.reason(), "missing-setting");
}

/// People often copy PEM out of JSON with its newlines still escaped.
#[test]
fn pem_files_accept_escaped_newlines() {
    let directory = tempfile::tempdir().unwrap();
    let (chain, key) = own();
    for line_end in ["\\n", "\\r\\n"] {
        let write = |name: &str, text: &str| {
            let file = directory.path().join(name);
            fs::write(&file, text.replace('\n', line_end)).unwrap();
            file
        };
        let options = TlsInputs {
            credentials: Credentials::files(write("own.pem", &chain), write("own.key", &key)),
            config: TlsConfig {
                key_permissions: KeyPermissionPolicy::Ignore,
                ..TlsConfig::default()
            },
        };
        TlsContext::load(&options, NOW).unwrap();
    }
}

#[test]
fn pkcs7_bundle_error_gives_conversion_command() {
    let contents = [6, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 13, 1, 7, 2, 0xa0, 0];
    let der = [&[0x30, 13], &contents[..]].concat();
    let ber = [&[0x30, 0x80], &contents[..], &[0, 0]].concat();
    for (file, options) in [
        (pem("PKCS7", &der).into_bytes(), "-in "),
        (pem("CERTIFICATE", &der).into_bytes(), "-in "),
        (der, "-inform DER"),
        (ber, "-inform DER"),
    ] {
        let error = certificates_from_pem(&file).unwrap_err().to_string();
        assert!(
            error.contains(&format!("openssl pkcs7 -print_certs {options}")),
            "{error}"
        );
    }
}

#[cfg(feature = "pkcs12")]
#[test]
fn ber_key_store_error_gives_conversion_command() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, [0x30, 0x80, 2, 1, 3, 0x30, 0x80, 0, 0, 0, 0]).unwrap();
    let options = TlsInputs::new(Credentials::pkcs12(file.path(), ""));
    let error = TlsContext::load(&options, NOW).unwrap_err();
    assert!(
        error.remedy().unwrap().contains("openssl pkcs12"),
        "{error}"
    );
}

#[test]
fn pem_files_may_be_utf16() {
    let (chain, key) = own();
    let file = tempfile::NamedTempFile::new().unwrap();
    let banner = format!("# {}\n", "═".repeat(40));
    for bytes in encodings(&(banner + &chain + &key).replace('\n', "\r\n")) {
        fs::write(&file, &bytes).unwrap();
        let encoded = pem::encode_base64(&bytes);
        for credentials in [
            Credentials::files(file.path(), file.path()),
            Credentials::pem(encoded.as_str(), encoded.as_str()),
        ] {
            let (context, _) = TlsContext::load(&TlsInputs::new(credentials), NOW).unwrap();
            assert_eq!(context.subject(), "CN=own");
        }
    }
}

#[test]
fn certificate_in_another_encoding_is_never_skipped() {
    let [utf8, _, little, big] = encodings(&own().0);
    for first in [&utf8, &little, &big] {
        for second in [&utf8, &little, &big].into_iter().filter(|it| *it != first) {
            let error = certificates_from_pem(&[&first[..], second].concat()).unwrap_err();
            assert!(error.to_string().contains("mixes UTF-8"), "{error}");
        }
    }
    let without_mark = certificates_from_pem(&little[2..]).unwrap_err();
    assert!(without_mark.to_string().contains("byte order mark"));
    let both = certificates_from_pem(&[&little[..], &little].concat());
    assert_eq!(both.unwrap().len(), 2);
}

#[test]
fn commented_out_certificate_is_error() {
    let (chain, _) = own();
    for marker in [
        "#", "  # ", "// ", ";", "<!-- ", "rem ", ":: ", "> ", "OLD ",
    ] {
        for disabled in [
            format!("{marker}{chain}"),
            format!("{marker}{}", chain.replace('\n', " ")),
            chain
                .lines()
                .map(|line| format!("{marker}{line}\n"))
                .collect(),
        ] {
            let error = certificates_from_pem(format!("{chain}{disabled}").as_bytes());
            let error = error.unwrap_err().to_string();
            assert!(error.contains("commented out"), "{disabled}: {error}");
        }
    }
    let titled = certificates_from_pem(format!("# a title\n{chain}").as_bytes());
    assert_eq!(titled.unwrap().len(), 1);
}

#[test]
fn error_keeps_file_name_as_text() {
    let form = String::new();
    let error = CertLoadError {
        cert_source: CertSource::PrivateKey,
        file: Some("/Zoë's\nkey".into()),
        kind: CertLoadErrorKind::UnsupportedEncryption { form },
    };
    assert!(error.to_string().contains(r"/Zoë's\nkey"), "{error}");
    let remedy = error.remedy().unwrap();
    assert!(remedy.contains(r"-in $'/Zo\xc3\xab\'s\nkey' "), "{remedy}");
}

#[test]
fn long_list_of_labels_is_elided() {
    let pem = "-----BEGIN X-----\nAA==\n-----END X-----\n".repeat(5_000);
    let error = certificates_from_pem(pem.as_bytes())
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("PEM containing X") && error.len() < 2_000,
        "{error}"
    );
}
