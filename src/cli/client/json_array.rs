//! Decodes a JSON array as it arrives, so that it never has to fit in memory.
//!
//! `serde_json` can only stream an array from a blocking reader, so this module steps over the
//! array's punctuation and leaves each element to the library.

use serde::de::DeserializeOwned;
use serde_json::Deserializer;

/// The maximum size of an element, in bytes. A member's metadata fits even if all of it is escaped.
const ELEMENT_LEN_MAX: usize = 1 << 20;

/// An incremental decoder for an array of objects.
#[derive(Debug, Default)]
pub(super) struct ArrayReader {
    /// The input that hasn't been decoded yet.
    unread: Vec<u8>,
    position: Position,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Position {
    AfterArray,
    AfterElement,
    #[default]
    BeforeArray,
    BeforeElement,
}

/// Error returned when the input isn't an array that we can read.
#[derive(Debug, thiserror::Error)]
pub(super) enum ArrayError {
    #[error(transparent)]
    Element(#[from] serde_json::Error),
    #[error("an element exceeds {} MiB", ELEMENT_LEN_MAX >> 20)]
    ElementTooLong,
    #[error("expected a JSON array")]
    NotAnArray,
}

impl ArrayReader {
    /// Consumes the next chunk and returns the elements that it completes.
    pub(super) fn feed<T: DeserializeOwned>(&mut self, chunk: &[u8]) -> Result<Vec<T>, ArrayError> {
        use Position::{AfterArray, AfterElement, BeforeArray, BeforeElement};
        self.unread.extend_from_slice(chunk);
        let mut elements = Vec::new();
        let mut rest = self.unread.trim_ascii_start();
        while let Some(next) = rest.first() {
            let (position, len) = match (self.position, next) {
                (BeforeArray, b'[') | (AfterElement, b',') => (BeforeElement, 1),
                (BeforeElement | AfterElement, b']') => (AfterArray, 1),
                (BeforeElement, b'{') => {
                    let mut values = Deserializer::from_slice(rest).into_iter();
                    match values.next().transpose() {
                        Err(error) if error.is_eof() => break,
                        element => elements.extend(element?),
                    }
                    (AfterElement, values.byte_offset())
                }
                _ => return Err(ArrayError::NotAnArray),
            };
            self.position = position;
            rest = rest[len..].trim_ascii_start();
        }
        if rest.len() > ELEMENT_LEN_MAX {
            return Err(ArrayError::ElementTooLong);
        }
        self.unread = rest.to_vec();
        Ok(elements)
    }

    /// Checks that the input ended with the array.
    pub(super) fn finish(self) -> Result<(), ArrayError> {
        match self.position {
            Position::AfterArray => Ok(()),
            _ => Err(ArrayError::NotAnArray),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use serde_json::Value;

    use super::*;

    fn read(chunks: &[&[u8]]) -> Result<Vec<Value>, ArrayError> {
        let mut reader = ArrayReader::default();
        let mut elements = Vec::new();
        for chunk in chunks {
            elements.extend(reader.feed::<Value>(chunk)?);
        }
        reader.finish().map(|()| elements)
    }

    #[test]
    fn reader_handles_any_chunk_boundary() {
        let nested = r#" [{"a,]": ["\\", "\"}", {}]}, {} ,{"é[\ud83d\ude80": [-1.5e3, null]}] "#;
        for text in [nested, "[ ]"] {
            let expected: Vec<Value> = serde_json::from_str(text).unwrap();
            for cut in 0..text.len() {
                let (first, second) = text.as_bytes().split_at(cut);
                assert_eq!(read(&[first, second]).unwrap(), expected, "cut at {cut}");
            }
        }
    }

    #[test]
    fn reader_refuses_other_input() {
        for text in ["", "<html>", "{}", "[{},{}", "[{}]x", "[{}{}]", r#"[{"]"#] {
            assert_matches!(
                read(&[text.as_bytes()]),
                Err(ArrayError::NotAnArray),
                "{text}"
            );
        }
        let endless = vec![b'a'; 2 * ELEMENT_LEN_MAX];
        assert_matches!(
            read(&[br#"[{""#, &endless]),
            Err(ArrayError::ElementTooLong)
        );
    }
}
