//! Splits a JSON array into its elements as it arrives, so that it never has to fit in memory.

use std::mem;

/// The maximum size of an element, in bytes. A member's metadata fits even if all of it is escaped.
const ELEMENT_LEN_MAX: usize = 1 << 20;

/// Finds the boundaries between elements, leaving their validation to a JSON parser.
#[derive(Debug, Default)]
pub(super) struct ArraySplitter {
    element: Vec<u8>,
    position: Position,
    /// How many arrays and objects are open within the element.
    depth: usize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Position {
    AfterArray,
    AfterBackslash,
    #[default]
    BeforeArray,
    InElement,
    InString,
}

/// Error returned when the input isn't an array that we can read.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum SplitError {
    #[error("an element exceeds {} MiB", ELEMENT_LEN_MAX >> 20)]
    ElementTooLong,
    #[error("expected a JSON array")]
    NotAnArray,
}

impl ArraySplitter {
    /// Consumes the next chunk and returns the elements that it completes.
    pub(super) fn feed(&mut self, chunk: &[u8]) -> Result<Vec<Vec<u8>>, SplitError> {
        use Position::{AfterArray, AfterBackslash, BeforeArray, InElement, InString};
        let mut elements = Vec::new();
        for &byte in chunk {
            match (self.position, byte) {
                (InString, b'\\') => self.position = AfterBackslash,
                (InString, b'"') => self.position = InElement,
                (InString | AfterBackslash, _) | (InElement, b'"') => self.position = InString,
                (BeforeArray, b'[') => {
                    self.position = InElement;
                    continue;
                }
                (BeforeArray | AfterArray, _) if byte.is_ascii_whitespace() => continue,
                (BeforeArray | AfterArray, _) => return Err(SplitError::NotAnArray),
                (InElement, b',') if self.depth == 0 => {
                    elements.push(mem::take(&mut self.element));
                    continue;
                }
                (InElement, b']') if self.depth == 0 => {
                    let last = mem::take(&mut self.element);
                    elements.extend(Some(last).filter(|last| !last.trim_ascii().is_empty()));
                    self.position = AfterArray;
                    continue;
                }
                (InElement, b'[' | b'{') => self.depth += 1,
                (InElement, b']' | b'}') => self.depth = self.depth.saturating_sub(1),
                (InElement, _) => {}
            }
            self.element.push(byte);
        }
        if self.element.len() > ELEMENT_LEN_MAX {
            return Err(SplitError::ElementTooLong);
        }
        Ok(elements)
    }

    /// Checks that the input ended with the array.
    pub(super) fn finish(self) -> Result<(), SplitError> {
        match self.position {
            Position::AfterArray => Ok(()),
            _ => Err(SplitError::NotAnArray),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn split(chunks: &[&[u8]]) -> Result<Vec<Value>, SplitError> {
        let mut splitter = ArraySplitter::default();
        let mut elements = Vec::new();
        for chunk in chunks {
            elements.extend(splitter.feed(chunk)?);
        }
        splitter.finish()?;
        let parse = |element: &Vec<u8>| serde_json::from_slice(element).unwrap();
        Ok(elements.iter().map(parse).collect())
    }

    #[test]
    fn splitter_handles_any_chunk_boundary() {
        let elements = [json!({ "a,]": ["\\", "\"}", {}] }), json!([]), json!("é[")];
        for expected in [&elements[..], &[]] {
            let text = serde_json::to_vec_pretty(expected).unwrap();
            for cut in 0..text.len() {
                let (first, second) = text.split_at(cut);
                assert_eq!(split(&[first, second]).unwrap(), expected, "cut at {cut}");
            }
        }
    }

    #[test]
    fn splitter_refuses_other_input() {
        for text in ["", "<html>", "{}", "[1,2", "[1]x", r#"["]"#] {
            let result = split(&[text.as_bytes()]);
            assert_eq!(result, Err(SplitError::NotAnArray), "{text}");
        }
        let endless = vec![b'['; 2 * ELEMENT_LEN_MAX];
        assert_eq!(split(&[&endless]), Err(SplitError::ElementTooLong));
    }
}
