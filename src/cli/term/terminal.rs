//! Terminal colours and progress lines.

use std::env;
use std::io::{self, IsTerminal, Write};

use phalanx_common::escape_line;
use phalanx_gossip::member::MemberState;

/// Moves the cursor to the top left and clears the screen.
pub(crate) const CLEAR: &str = "\x1b[H\x1b[J";
/// Moves the cursor to the start of the line and erases it.
const ERASE: &str = "\r\x1b[K";
/// The maximum progress line length in characters. A line that wrapped couldn't be fully erased.
const LINE_LEN_MAX: usize = 76;

/// Returns whether `stream` is a terminal and colour hasn't been disabled (<https://no-color.org>).
pub(crate) fn has_colour(stream: &impl IsTerminal) -> bool {
    stream.is_terminal() && env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
}

/// Colours each row of a member table by state, if standard output supports colour.
pub(crate) fn colour_by_state(
    table: &str,
    states: impl IntoIterator<Item = MemberState>,
) -> String {
    if has_colour(&io::stdout()) {
        coloured(table, states)
    } else {
        table.to_owned()
    }
}

fn coloured(table: &str, states: impl IntoIterator<Item = MemberState>) -> String {
    let colours = states.into_iter().map(colour);
    let colours = std::iter::once(None).chain(colours);
    table
        .lines()
        .zip(colours.chain(std::iter::repeat(None)))
        .map(|(line, colour)| match colour {
            Some(colour) => format!("\x1b[{colour}m{line}\x1b[0m"),
            None => line.to_owned(),
        })
        .collect::<Vec<_>>()
        .join("\n")
}

/// Returns a state's ANSI style, which is bold red for dead, yellow for suspect and dim for left.
const fn colour(state: MemberState) -> Option<&'static str> {
    match state {
        MemberState::Dead => Some("1;31"),
        MemberState::Left => Some("2"),
        MemberState::Suspect => Some("33"),
        _ => None,
    }
}

/// Truncates a line to `width` characters, marking the cut with `…`.
pub(crate) fn clip(line: &str, width: usize) -> String {
    if line.chars().nth(width).is_none() {
        return line.to_owned();
    }
    line.chars()
        .take(width.saturating_sub(1))
        .chain(['…'])
        .collect()
}

/// A progress line on standard error that is erased on drop. Nothing is shown unless standard error
/// is a terminal.
#[derive(Debug, Default)]
pub(crate) struct ProgressLine {
    current: String,
}

impl ProgressLine {
    /// Replaces the line's text.
    pub(crate) fn update(&mut self, text: &str) {
        if self.current != text && io::stderr().is_terminal() {
            self.current = text.to_owned();
            let line: String = escape_line(text).chars().take(LINE_LEN_MAX).collect();
            // If the terminal is gone, there is nowhere to report that.
            let _ = write!(io::stderr(), "{ERASE}{line} …");
        }
    }
}

impl Drop for ProgressLine {
    fn drop(&mut self) {
        if !self.current.is_empty() {
            let _ = write!(io::stderr(), "{ERASE}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lines_are_clipped() {
        assert_eq!([clip("äbcd", 4), clip("äbcde", 4)], ["äbcd", "äbc…"]);
    }

    #[test]
    fn member_rows_are_coloured_by_state() {
        use MemberState::{Alive, Dead, Left, Suspect};
        let text = coloured("id\n0\n1\n2\n3\nmore", [Alive, Suspect, Dead, Left]);
        let expected = "id\n0\n\x1b[33m1\x1b[0m\n\x1b[1;31m2\x1b[0m\n\x1b[2m3\x1b[0m\nmore";
        assert_eq!(text, expected);
    }
}
