//! Reads Markdown pages and extracts their fenced code blocks.

use std::path::PathBuf;

use phalanx_test_support::{files_below, read_file, repository};

/// A page of the book, or the README.
pub(super) struct MarkdownPage {
    /// The path relative to the repository root.
    pub(super) file: String,
    pub(super) text: String,
}

/// A fenced code block.
#[derive(Debug)]
pub(super) struct CodeBlock<'a> {
    /// The 1-based number of its first line, for error messages.
    pub(super) line: usize,
    /// The text after the opening fence.
    pub(super) info: &'a str,
    pub(super) lines: Vec<&'a str>,
}

/// Returns the README and every page under `docs/`.
pub(super) fn pages() -> Vec<MarkdownPage> {
    let mut files = vec![repository().join("README.md")];
    files.extend(files_below(&repository().join("docs"), "md"));
    files.into_iter().map(MarkdownPage::read).collect()
}

impl MarkdownPage {
    /// Reads `file`, which is relative to the repository root.
    pub(super) fn open(file: &str) -> Self {
        Self::read(repository().join(file))
    }

    fn read(path: PathBuf) -> Self {
        let text = read_file(&path);
        let file = path.strip_prefix(repository()).unwrap();
        Self {
            file: file.to_str().unwrap().to_owned(),
            text,
        }
    }

    /// Returns the fenced code blocks, removing the indentation from any enclosing list.
    pub(super) fn blocks(&self) -> Vec<CodeBlock<'_>> {
        let mut blocks = Vec::new();
        let mut lines = self.text.lines().enumerate();
        while let Some((number, line)) = lines.next() {
            let Some(info) = line.trim_start().strip_prefix("```") else {
                continue;
            };
            let indentation = line.len() - line.trim_start().len();
            let inside = lines
                .by_ref()
                .map(|(_, line)| line.get(indentation..).unwrap_or_default())
                .take_while(|line| *line != "```");
            blocks.push(CodeBlock {
                line: number + 2,
                info,
                lines: inside.collect(),
            });
        }
        blocks
    }

    /// Returns the numbered lines outside code blocks, with inline code removed.
    pub(super) fn prose(&self) -> Vec<(usize, String)> {
        let mut is_code = false;
        let mut prose = Vec::new();
        for (number, line) in self.text.lines().enumerate() {
            if line.trim_start().starts_with("```") {
                is_code = !is_code;
            } else if !is_code {
                prose.push((number + 1, line.split('`').step_by(2).collect()));
            }
        }
        prose
    }
}
