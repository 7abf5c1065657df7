//! A lax PEM parser (RFC 7468) that never silently skips a certificate.
//!
//! Chain files get concatenated with `cat`, edited by hand and copied between systems. Other
//! parsers skip blocks that have an unusual label or lack a newline where two files were joined,
//! and nobody notices the empty truststore until a handshake fails. This parser turns every `BEGIN`
//! into either a block or an error.
//!
//! * Text outside blocks is ignored unless it looks like a damaged marker. That means `BEGIN` or
//!   `END` followed by a certificate or key label, with at least two dashes on one side. Long
//!   dashes count too, since word processors substitute them, as does a marker that is in a
//!   different encoding from the file.
//! * Markers can appear anywhere in a line, so `-----END X----------BEGIN X-----` is read as two.
//! * A commented-out certificate is an error, since other tools would no longer trust it.
//! * Lines may end in LF, CRLF or CR. Whitespace inside a block is ignored, but the base64 is
//!   otherwise strict.
//! * Blocks are decoded on demand, so reading certificates never copies a private key that sits
//!   between them.

use std::sync::LazyLock;

use base64ct::{Base64, Encoding};
use phalanx_common::trim_line;
use regex_lite::{Captures, Regex};
#[cfg(any(test, feature = "issue"))]
use rustls::pki_types::CertificateDer;
use thiserror::Error;
use zeroize::Zeroizing;

static MARKER: LazyLock<Regex> =
    LazyLock::new(|| pattern("-----(BEGIN|END) ([A-Z0-9 ]{1,63})-----"));

/// Matches text that was probably meant to be a marker.
static DAMAGED_MARKER: LazyLock<Regex> = LazyLock::new(|| {
    let dashes = "(?:[-\u{2010}-\u{2015}\u{2212}]{2}|[\u{2010}-\u{2015}\u{2212}])";
    let label = "(?:(?:X509 |TRUSTED )?CERTIFICATE|(?:RSA |EC |ENCRYPTED )?PRIVATE KEY)";
    let patterns = [
        // Dashes before the words.
        format!(r"{dashes}(?:BEGIN|END) +{label} *(?:[^A-Z0-9 ]|\z)"),
        // Dashes after the words.
        format!("(?:BEGIN|END) +{label}{dashes}"),
        // Spaces between the dashes and the words. People write headings like this too, so it only
        // counts if no real marker follows.
        format!(r"{dashes}\s*BEGIN +{label} *{dashes}[^\r\n]*[\r\n]\s*[^-\s]"),
    ];
    pattern(&patterns.join("|"))
});

/// What a marker's dashes decode to in the wrong encoding: UTF-16 read as UTF-8, UTF-8 read as
/// UTF-16, and UTF-16 read in the other byte order.
const MISDECODED_DASHES: [&str; 3] = ["-\0-\0-\0-", "\u{2d2d}\u{2d2d}", "\u{2d00}\u{2d00}"];

/// A PEM block that hasn't been decoded yet.
#[derive(Clone, Copy)]
pub(crate) struct PemBlock<'a> {
    pub(crate) label: &'a str,
    /// Everything before the `BEGIN` marker, for computing line numbers.
    before: &'a [u8],
    /// The text between the previous block and this one.
    preamble: &'a [u8],
    body: &'a [u8],
}

impl PemBlock<'_> {
    /// Returns whether the block holds a certificate, including OpenSSL's `TRUSTED CERTIFICATE`
    /// form.
    pub(crate) fn is_certificate(&self) -> bool {
        ["CERTIFICATE", "X509 CERTIFICATE", TRUSTED].contains(&self.label)
    }

    /// Returns whether the certificate may be followed by trust settings, as written by
    /// `openssl x509 -trustout -addtrust`.
    pub(crate) fn may_have_trailer(&self) -> bool {
        self.label == TRUSTED
    }

    /// Fails if the `BEGIN` marker follows anything on its line but a quote or a field name, as in
    /// JSON or a `.env` file. OpenSSL ignores such a block, so people use any prefix to disable one.
    pub(crate) fn check_not_commented_out(&self) -> Result<(), PemError> {
        let mut lines = self.preamble.rsplit(|byte| matches!(byte, b'\n' | b'\r'));
        let line = String::from_utf8_lossy(lines.next().unwrap_or_default());
        let line = trim_line(&line);
        let is_value = line.contains(['=', ':', '"', '\''])
            && line.starts_with(|it: char| it.is_alphanumeric() || "\"'{[".contains(it));
        if !line.is_empty() && !is_value {
            let fault = "the certificate is commented out; delete it, or remove the text before \
                BEGIN to trust it";
            return Err(PemError::new(self.before, fault));
        }
        Ok(())
    }

    /// Returns whether the body starts with RFC 1421 encryption headers.
    pub(crate) fn is_legacy_encrypted(&self) -> bool {
        self.body
            .trim_ascii_start()
            .starts_with(b"Proc-Type: 4,ENCRYPTED")
    }

    /// Returns the line number of the `BEGIN` marker, starting at 1.
    pub(crate) fn line(&self) -> usize {
        line_after(self.before)
    }

    /// Decodes the body, failing if it is empty or not valid base64.
    pub(crate) fn decode(&self) -> Result<Zeroizing<Vec<u8>>, PemError> {
        let fault = "PEM block is not valid base64; copy the file from its source again";
        decode_base64(self.body).ok_or_else(|| PemError::new(self.before, fault))
    }
}

/// Error returned when a file isn't valid PEM.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("line {line}: {fault}")]
pub struct PemError {
    /// The line where the problem was found, starting at 1.
    pub line: usize,
    /// A description of the problem and its remedy.
    pub fault: &'static str,
}

impl PemError {
    fn new(before: &[u8], fault: &'static str) -> Self {
        let line = line_after(before);
        Self { line, fault }
    }
}

/// Splits a file into its PEM blocks, whatever their labels.
///
/// # Errors
///
/// Returns a [`PemError`] if a marker is damaged or unmatched.
pub(crate) fn blocks(text: &[u8]) -> Result<Vec<PemBlock<'_>>, PemError> {
    let mut blocks = Vec::new();
    // Where the previous marker ended, and the block it opened, if any.
    let mut end = 0;
    let mut open = None::<PemBlock<'_>>;
    for (start, marker) in matches(&MARKER, text) {
        let (marker, [word, label]) = marker.extract();
        let before = &text[..start];
        let body = &text[end..start];
        check_between(before, body)?;
        end = start + marker.len();
        open = match (open, word) {
            (None, "BEGIN") => Some(PemBlock {
                label,
                before,
                preamble: body,
                body: &[],
            }),
            (None, _) => {
                let fault =
                    "END line has no matching BEGIN line; copy the file from its source again";
                return Err(PemError::new(before, fault));
            }
            (Some(block), "END") if block.label == label => {
                blocks.push(PemBlock { body, ..block });
                None
            }
            (Some(block), "END") => {
                let fault = "PEM block's BEGIN and END labels do not match; copy the file from its \
                    source again";
                return Err(PemError::new(block.before, fault));
            }
            (Some(block), _) => return Err(PemError::new(block.before, NO_END)),
        };
    }
    check_between(text, &text[end..])?;
    match open {
        Some(block) => Err(PemError::new(block.before, NO_END)),
        None => Ok(blocks),
    }
}

/// Fails if `part`, which must be a suffix of `before`, contains a damaged marker.
fn check_between(before: &[u8], part: &[u8]) -> Result<(), PemError> {
    let before_offset = |start: usize| &before[..before.len() - part.len() + start];
    let is_misdecoded = |start: &usize| {
        (MISDECODED_DASHES.iter()).any(|dashes| part[*start..].starts_with(dashes.as_bytes()))
    };
    if let Some(start) = (0..part.len()).find(is_misdecoded) {
        let fault = "the file mixes UTF-8 and UTF-16, or is UTF-16 without a byte order mark; \
            convert each part to UTF-8 before joining them";
        return Err(PemError::new(before_offset(start), fault));
    }
    // The regex is slow, and most parts are plain base64, so rule those out cheaply first.
    let mut words = part.windows(4);
    if !words.any(|word| word == b"GIN " || word == b"END ") {
        return Ok(());
    }
    let Some((start, _)) = matches(&DAMAGED_MARKER, part).next() else {
        return Ok(());
    };
    let fault = "malformed BEGIN or END line, expected five dashes on each side";
    Err(PemError::new(before_offset(start), fault))
}

/// Finds all matches and their byte offsets, skipping over invalid UTF-8.
fn matches<'t>(
    pattern: &'static Regex,
    text: &'t [u8],
) -> impl Iterator<Item = (usize, Captures<'t>)> {
    let mut end = 0;
    text.utf8_chunks().flat_map(move |chunk| {
        let begin = end;
        end += chunk.valid().len() + chunk.invalid().len();
        let start = move |found: &Captures<'_>| {
            begin + found.get(0).expect("capture group 0 always exists").start()
        };
        let matches = pattern.captures_iter(chunk.valid());
        matches.map(move |found| (start(&found), found))
    })
}

/// Returns the line number at the end of `text`, starting at 1. LF, CRLF and CR all count as line
/// endings.
fn line_after(text: &[u8]) -> usize {
    let is_end = |(at, byte): &(usize, &u8)| match byte {
        b'\r' => true,
        b'\n' => *at == 0 || text[at - 1] != b'\r',
        _ => false,
    };
    1 + text.iter().enumerate().filter(is_end).count()
}

fn pattern(text: &str) -> Regex {
    Regex::new(text).expect("the pattern is valid")
}

/// Decodes strict base64 (RFC 4648 §4), ignoring whitespace.
///
/// Returns `None` if the input is empty, has the wrong length or padding, or has non-zero trailing
/// bits.
pub(crate) fn decode_base64(body: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
    // Preallocate both buffers, since reallocating would leave a copy of the secret in memory.
    let mut text = Zeroizing::new(Vec::with_capacity(body.len()));
    let is_space = |byte: &u8| matches!(byte, b' ' | b'\t' | b'\r' | b'\n');
    text.extend(body.iter().copied().filter(|byte| !is_space(byte)));
    let mut bytes = Zeroizing::new(vec![0; text.len() / 4 * 3]);
    let len = Base64::decode(&*text, &mut bytes).ok()?.len();
    bytes.truncate(len);
    (len > 0).then_some(bytes)
}

/// Encodes certificates as PEM, in the order given.
#[cfg(any(test, feature = "issue"))]
#[must_use]
pub fn certificates_to_pem(certificates: &[CertificateDer<'_>]) -> String {
    certificates
        .iter()
        .map(|one| encode("CERTIFICATE", one))
        .map(|block| block.to_string())
        .collect()
}

/// Encodes a PEM block (RFC 7468 §2) with a trailing newline.
#[cfg(any(test, feature = "issue", feature = "pkcs12"))]
pub(crate) fn encode(label: &str, der: &[u8]) -> Zeroizing<String> {
    let encoded = encode_base64(der);
    let mut text = Zeroizing::new(String::with_capacity(encoded.len() * 66 / 64 + 128));
    text.push_str(&format!("-----BEGIN {label}-----\n"));
    let mut rest = encoded.as_str();
    while !rest.is_empty() {
        let (line, after) = rest.split_at(rest.len().min(LINE_LEN));
        text.push_str(line);
        text.push('\n');
        rest = after;
    }
    text.push_str(&format!("-----END {label}-----\n"));
    text
}

/// Encodes bytes as a single line of base64 (RFC 4648 §4).
#[cfg(any(test, feature = "issue", feature = "pkcs12"))]
pub(crate) fn encode_base64(bytes: &[u8]) -> Zeroizing<String> {
    Zeroizing::new(Base64::encode_string(bytes))
}

const NO_END: &str = "PEM block has no END line, so the file is probably truncated; copy it from \
    its source again";
const TRUSTED: &str = "TRUSTED CERTIFICATE";
#[cfg(any(test, feature = "issue", feature = "pkcs12"))]
const LINE_LEN: usize = 64;

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::thread;
    use std::time::Duration;

    use proptest::prelude::*;

    use super::*;

    const ONE: &str = "-----BEGIN CERTIFICATE-----\nAAEC\n-----END CERTIFICATE-----";

    fn bodies(text: &str) -> Result<Vec<Vec<u8>>, PemError> {
        blocks(text.as_bytes())?
            .iter()
            .map(|block| Ok(block.decode()?.to_vec()))
            .collect()
    }

    #[test]
    fn pem_parser_tolerates_hand_edited_files() {
        for (case, text) in [
            ("as written", format!("{ONE}\n{ONE}\n")),
            ("no last line end", format!("{ONE}\n{ONE}")),
            ("no line end at the seam", format!("{ONE}{ONE}\n")),
            ("CRLF", format!("{ONE}\n{ONE}\n").replace('\n', "\r\n")),
            ("CR", format!("{ONE}\n{ONE}\n").replace('\n', "\r")),
            ("byte order mark", format!("\u{feff}{ONE}\n{ONE}\n")),
            (
                "prose around",
                format!(
                    "Bag Attributes\n a: b\n{ONE}\nthe END is near, we BEGIN again\n{ONE}\nbye\n"
                ),
            ),
            (
                "prose without a line end before",
                format!("subject=CN = x{ONE}\n{ONE}\n"),
            ),
            (
                "names and comments with the words of markers",
                format!(
                    "subject=CN = Acme BACKEND CERTIFICATE AUTHORITY\n friendlyName: FRONT-END CA\n\
                     issuer=O = Acme, OU = FRONTEND PRIVATE KEY INFRASTRUCTURE\n# BEGIN CERTIFICATE of node b\n{ONE}\n\
                     CN=WEST-END CERTIFICATE\n# END CERTIFICATE\n-- END of a list\n# ---- BEGIN CERTIFICATE ----\n{ONE}\n"
                ),
            ),
            (
                "indented",
                format!("  {}\n{ONE}\n", ONE.replace('\n', "\n  ")),
            ),
            (
                "another block between",
                format!("{ONE}\n-----BEGIN X-----\n!!\n-----END X-----\n{ONE}\n"),
            ),
        ] {
            let blocks = blocks(text.as_bytes()).unwrap_or_else(|error| panic!("{case}: {error}"));
            let certificates: Vec<_> = blocks
                .iter()
                .filter(|block| block.is_certificate())
                .collect();
            assert_eq!(certificates.len(), 2, "{case}");
            for block in certificates {
                assert_eq!(*block.decode().unwrap(), [0, 1, 2], "{case}");
            }
        }
    }

    #[test]
    fn damaged_pem_block_is_error() {
        for (text, expected) in [
            (ONE.replace("-----END CERTIFICATE-----", ""), "no END line"),
            (ONE.replace("-----END CERTIFICATE-----", ONE), "no END line"),
            (
                ONE.replace("END CERT", "END TRUSTED CERT"),
                "labels do not match",
            ),
            (
                ONE.replace("-----BEGIN", "----BEGIN"),
                "line 1: malformed BEGIN or END",
            ),
            (
                ONE.replace("CATE-----\nAAEC", "CATE----\nAAEC"),
                "line 1: malformed BEGIN or END",
            ),
            (
                ONE.replace("-----", "\u{2013}\u{2013}"),
                "line 1: malformed BEGIN or END",
            ),
            (
                ONE.replace("-----BEGIN CERTIFICATE-----\n", ""),
                "no matching BEGIN line",
            ),
            (ONE.replace("AAEC", ""), "not valid base64"),
            (ONE.replace("AAEC", "AAE"), "not valid base64"),
            (ONE.replace("AAEC", "AAE!"), "not valid base64"),
            (ONE.replace("AAEC", "AAF="), "not valid base64"),
            (ONE.replace("AAEC", "AA==AA=="), "not valid base64"),
            (ONE.replace("AAEC", "AA=A"), "not valid base64"),
        ] {
            let error = bodies(&text).expect_err(&text).to_string();
            assert!(
                error.contains(expected),
                "expected {expected:?} for {text}\n-> {error}"
            );
        }
    }

    /// This would take minutes if the parser rescanned the remaining input for every word.
    #[test]
    fn pem_parsing_takes_linear_time() {
        for word in [
            "END ",
            "BEGIN ",
            "-",
            "-----BEGIN X-----\n-----END X-----\n",
        ] {
            let text = word.repeat((1 << 20) / word.len());
            let (sender, parsed) = mpsc::channel();
            thread::spawn(move || sender.send(blocks(text.as_bytes()).is_ok()));
            let outcome = parsed.recv_timeout(Duration::from_secs(30));
            assert_eq!(outcome, Ok(true), "{word:?}");
        }
    }

    #[test]
    fn pem_errors_report_line_for_any_newline() {
        for end in ["\n", "\r\n", "\r"] {
            let text = format!("one\ntwo\n{}", ONE.replace("AAEC", "?")).replace('\n', end);
            let error = bodies(&text).unwrap_err();
            assert_eq!(
                error,
                PemError {
                    line: 3,
                    fault: "PEM block is not valid base64; copy the file from its source again"
                }
            );
        }
    }

    #[test]
    fn legacy_pem_encryption_is_detected() {
        let text = "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-256-CBC,00\n\nAAEC\n-----END RSA PRIVATE KEY-----";
        assert!(blocks(text.as_bytes()).unwrap()[0].is_legacy_encrypted());
    }

    #[test]
    fn pem_parsing_never_panics() {
        for bytes in phalanx_test_support::corruptions(ONE.as_bytes()) {
            if let Ok(blocks) = blocks(&bytes) {
                blocks.iter().for_each(|block| drop(block.decode()));
            }
        }
    }

    proptest! {
        /// However PEM fragments are combined, the result is either an error or one block per
        /// `BEGIN`.
        #[test]
        fn every_pem_begin_yields_block_or_error(pieces in proptest::collection::vec(0..PIECES.len(), 0..12)) {
            let text: String = pieces.iter().map(|piece| PIECES[*piece]).collect();
            if let Ok(blocks) = blocks(text.as_bytes()) {
                prop_assert_eq!(blocks.len(), text.matches("BEGIN").count(), "{}", text);
            }
        }

        /// Words like `BEGIN` and `CERTIFICATE` are harmless as long as no dashes surround them.
        #[test]
        fn text_around_pem_blocks_is_ignored(words in proptest::collection::vec((0..WORDS.len(), 0..GAPS.len()), 0..12)) {
            let words: String = words.iter().flat_map(|(word, gap)| [WORDS[*word], GAPS[*gap]]).collect();
            for text in [format!("{words}\n{ONE}"), format!("{ONE}\n{words}\n{ONE}\n{words}")] {
                let found = blocks(text.as_bytes()).map(|blocks| blocks.len());
                prop_assert_eq!(found, Ok(text.matches("-----BEGIN").count()), "{}", text);
            }
        }

        /// A block with damaged markers may be parsed or rejected, but never skipped.
        #[test]
        fn damaged_pem_markers_are_never_skipped(
            words in proptest::collection::vec((0..WORDS.len(), 0..GAPS.len()), 0..4),
            label in 0..7_usize,
            (begin, end) in ((0..DAMAGES.len(), 0..DAMAGES.len()), (0..DAMAGES.len(), 0..DAMAGES.len())),
        ) {
            let words: String = words.iter().flat_map(|(word, gap)| [WORDS[*word], GAPS[*gap]]).collect();
            let label = LABELS[label];
            let marker = |word: &str, (before, after): (usize, usize)| match (DAMAGES[before], DAMAGES[after]) {
                // With so few dashes, the marker would be indistinguishable from a comment.
                ("" | "-", "" | "-") => format!("----{word} {label}"),
                (before, after) => format!("{before}{word} {label}{after}"),
            };
            let text = format!("{words}\n{}\nAAEC\n{}\n{ONE}", marker("BEGIN", begin), marker("END", end));
            prop_assert!(blocks(text.as_bytes()).map_or(true, |blocks| blocks.len() == 2), "{}", text);
        }

        #[test]
        fn base64_round_trips(bytes in proptest::collection::vec(any::<u8>(), 1..200), width in 1_usize..80) {
            let encoded = encode_base64(&bytes);
            let lines: Vec<&str> = encoded.as_bytes().chunks(width).map(|line| std::str::from_utf8(line).unwrap()).collect();
            prop_assert_eq!(decode_base64(lines.join("\r\n").as_bytes()).unwrap().to_vec(), bytes);
        }
    }

    const LABELS: [&str; 7] = [
        "CERTIFICATE",
        "X509 CERTIFICATE",
        "TRUSTED CERTIFICATE",
        "PRIVATE KEY",
        "RSA PRIVATE KEY",
        "EC PRIVATE KEY",
        "ENCRYPTED PRIVATE KEY",
    ];
    const WORDS: [&str; 12] = [
        "BEGIN",
        "END",
        "CERTIFICATE",
        "TRUSTED CERTIFICATE",
        "PRIVATE KEY",
        "BACKEND",
        "FRONT-END",
        "AUTHORITY",
        "node",
        "CN=",
        "#",
        "\u{e9}",
    ];
    const GAPS: [&str; 6] = [" ", "  ", ", ", "\n", "=", " - "];
    /// Replacements for a marker's five dashes.
    const DAMAGES: [&str; 7] = [
        "",
        "-",
        "--",
        "----",
        "------",
        "\u{2014}",
        "\u{2013}\u{2013}-",
    ];

    const PIECES: [&str; 10] = [
        "-----BEGIN CERTIFICATE-----",
        "-----END CERTIFICATE-----",
        "-----BEGIN TRUSTED CERTIFICATE-----",
        "-----END TRUSTED CERTIFICATE-----",
        "----BEGIN CERTIFICATE-----",
        "\n",
        "\r\n",
        "AAEC",
        "-",
        "words ",
    ];
}
