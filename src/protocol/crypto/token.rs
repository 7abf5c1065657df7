//! Shared secrets, which serve as a second factor for joining and protect the management port.
//!
//! A join token is never sent. Instead, each side proves that it knows the token by computing an
//! HMAC-SHA-256 over a statement. The statement identifies the connection and the side making
//! the proof, which keeps the proof from being replayed elsewhere. See "Joining" in
//! `docs/reference/protocol.md`.

use std::fmt;
use std::sync::Arc;

use aws_lc_rs::hmac;
use zeroize::Zeroizing;

/// Minimum token length in bytes. Anything shorter would be too easy to guess.
pub const TOKEN_LEN_MIN: usize = 8;
/// Maximum token length in bytes.
pub const TOKEN_LEN_MAX: usize = 1_024;

/// A shared secret, such as the join token or the management token.
///
/// To allow rotation, a token can hold two secrets. The node then uses the first for its own
/// proofs, but accepts either from peers.
///
/// Secrets are omitted from `Debug` output. They are shared between clones and zeroized when the
/// last clone is dropped.
#[derive(Clone, PartialEq, Eq)]
pub struct Token(Arc<[Zeroizing<Vec<u8>>]>);

/// Error returned when a token is invalid.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TokenError {
    /// A secret is longer than [`TOKEN_LEN_MAX`].
    #[error("token must be at most {TOKEN_LEN_MAX} bytes")]
    TooLong {
        /// The secret's length in bytes.
        len: usize,
    },
    /// A secret is shorter than [`TOKEN_LEN_MIN`].
    #[error(
        "token must be at least {TOKEN_LEN_MIN} bytes, got {len} (lines starting with # are ignored)"
    )]
    TooShort {
        /// The secret's length in bytes.
        len: usize,
    },
    /// A secret contains a character that isn't allowed in a bearer token.
    #[error(
        "token may only contain ASCII letters, digits and `-._~+/=` (is it an unexpanded template \
         or variable, or still encrypted?)"
    )]
    InvalidCharacter,
    /// There are more than two secrets.
    #[error("expected at most two tokens, one per line")]
    TooMany,
}

phalanx_common::debug_as_text! { TokenError; }

impl Token {
    /// Parses one or two secrets, one per line. Blank lines, lines starting with `#` and
    /// surrounding whitespace are ignored.
    ///
    /// Secrets are limited to the characters of a bearer token (RFC 6750, section 2.1). This rules
    /// out most of the public strings that failed automation leaves behind, such as `<no value>` or
    /// an encrypted file's header.
    ///
    /// # Errors
    ///
    /// Returns a [`TokenError`] if a secret has an invalid character or length, or if there are
    /// more than two. The error never includes the secret.
    pub fn new(secret: &str) -> Result<Self, TokenError> {
        let lines = secret.split(['\n', '\r']).map(phalanx_common::trim_line);
        let lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
        let secrets: Arc<[_]> = lines.map(parse_secret).collect::<Result<_, _>>()?;
        match secrets.len() {
            0 => Err(TokenError::TooShort { len: 0 }),
            1 | 2 => Ok(Self(secrets)),
            _ => Err(TokenError::TooMany),
        }
    }

    /// Returns the raw secrets, primary first.
    pub fn expose(&self) -> impl Iterator<Item = &[u8]> {
        self.0.iter().map(|secret| secret.as_slice())
    }

    /// Computes a proof over `statement` using the primary secret.
    #[must_use]
    pub fn prove(&self, statement: &[u8]) -> [u8; 32] {
        let tag = hmac::sign(&key(&self.0[0]), statement);
        tag.as_ref().try_into().expect("HMAC-SHA-256 has 32 bytes")
    }

    /// Returns whether `proof` is valid for `statement` under either secret. Each comparison takes
    /// constant time.
    #[must_use]
    pub fn verify(&self, statement: &[u8], proof: &[u8; 32]) -> bool {
        self.0
            .iter()
            .any(|secret| hmac::verify(&key(secret), statement, proof).is_ok())
    }
}

fn parse_secret(line: &str) -> Result<Zeroizing<Vec<u8>>, TokenError> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~+/=".contains(&byte);
    if !line.bytes().all(is_allowed) {
        return Err(TokenError::InvalidCharacter);
    }
    match line.len() {
        len if len < TOKEN_LEN_MIN => Err(TokenError::TooShort { len }),
        len if len > TOKEN_LEN_MAX => Err(TokenError::TooLong { len }),
        _ => Ok(Zeroizing::new(line.into())),
    }
}

fn key(secret: &[u8]) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, secret)
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn join_token_proof_fails_for_other_token_or_message() {
        let token = Token::new("correct-horse-battery").unwrap();
        let proof = token.prove(b"statement");
        assert!(token.verify(b"statement", &proof));
        assert!(!token.verify(b"another", &proof));
        let other = Token::new("correct-horse-batterz").unwrap();
        assert!(!other.verify(b"statement", &proof));
    }

    #[test]
    fn join_token_list_signs_with_first_and_accepts_all() {
        let [old, new] = ["the-old-secret", "the-new-secret"].map(|one| Token::new(one).unwrap());
        let both = Token::new("the-new-secret\n\n# no secret\nthe-old-secret\n").unwrap();
        let proves = |one: &Token, to: &Token| to.verify(b"x", &one.prove(b"x"));
        assert!(proves(&old, &both) && proves(&new, &both));
        assert!(proves(&both, &new) && !proves(&both, &old));
        assert_eq!(Token::new("the-old-secret\n# no secret"), Ok(old));
        let short = Token::new("the-old-secret\nshort");
        assert_eq!(short, Err(TokenError::TooShort { len: 5 }));
    }

    #[test]
    fn token_ignores_surrounding_whitespace() {
        assert_eq!(Token::new(" 12345678\n"), Token::new("12345678"));
    }

    #[test]
    fn token_ignores_byte_order_mark() {
        let token = Token::new("\u{feff}# Generated file\n12345678");
        assert_eq!(token, Token::new("12345678"));
        let joined = Token::new("\u{feff}12345678\n\u{feff}abcdefgh");
        assert_eq!(joined.unwrap(), Token::new("12345678\nabcdefgh").unwrap());
    }

    #[test]
    fn token_length_is_bounded() {
        let rows = [
            (String::new(), TokenError::TooShort { len: 0 }),
            ("1234567".to_owned(), TokenError::TooShort { len: 7 }),
            ("x".repeat(1_025), TokenError::TooLong { len: 1_025 }),
        ];
        for (secret, expected) in rows {
            assert_eq!(Token::new(&secret), Err(expected));
        }
        assert!(Token::new(&"x".repeat(TOKEN_LEN_MAX)).is_ok());
    }

    #[test]
    fn token_is_one_or_two_lines_of_bearer_characters() {
        assert!(Token::new("azAZ09-._~+/==").is_ok());
        for text in ["<no value>", "{{ x }}", "pässwörter", "12345678\n${NEXT}"] {
            assert_eq!(
                Token::new(text),
                Err(TokenError::InvalidCharacter),
                "{text}"
            );
        }
        let three = "12345678\n".repeat(3);
        assert_eq!(Token::new(&three), Err(TokenError::TooMany));
    }

    #[test]
    fn token_debug_output_hides_secret() {
        let token = Token::new("correct-horse-battery").unwrap();
        assert_eq!(format!("{token:?}"), "Token(..)");
    }

    #[test]
    fn leading_comment_is_not_a_secret() {
        let commented = Token::new("# the cluster's join token\nthe-real-secret\n");
        assert_eq!(commented, Token::new("the-real-secret"));
        let comment_only = Token::new("# the cluster's join token");
        assert_eq!(comment_only, Err(TokenError::TooShort { len: 0 }));
    }
}
