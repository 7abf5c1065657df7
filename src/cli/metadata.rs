//! `phalanx metadata`: shows and changes the metadata of members.

use std::io::{self, Read};

use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;
use hyper::Method;
use hyper::body::Bytes;

use super::client::{self, ClientError, Place};
use super::orders::{escaped, member_id};
use super::output::{Format, answer, columns};
use super::{Exit, escape};
use phalanx_admin::MetadataView;
use phalanx_gossip::member::{METADATA_LEN_MAX, MemberId};

/// The most characters of a value that a table shows.
const VALUE_LEN_MAX: usize = 60;
/// Asks for the original texts, because [`human`] has stricter escapes than the client.
const UNESCAPED: Format = Format::Json;

/// Arguments of `phalanx metadata`.
#[derive(Debug, clap::Args)]
// These options may also come before the subcommand.
#[command(mut_arg("admin", |arg| arg.global(true)), mut_arg("format", |arg| arg.global(true)))]
pub(super) struct Args {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    show: Show,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Remove a value from the metadata of the node.
    Remove {
        /// The key.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        key: String,
        #[command(flatten)]
        place: Place,
    },
    /// Set a value in the metadata of the node, until the node ends. All members can read it.
    Set {
        /// The key, of 1 to 128 bytes.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        key: String,
        /// The value, or - to read it from standard input. All metadata of a node has at most 64
        /// KiB.
        value: String,
        #[command(flatten)]
        place: Place,
    },
    /// Show the metadata of all live members. This is the default.
    Show(Show),
}

#[derive(Debug, clap::Args)]
struct Show {
    /// Show only the metadata of this member.
    #[arg(long, value_name = "ID", value_parser = member_id)]
    of: Option<MemberId>,
    #[command(flatten)]
    place: Place,
}

/// Runs `phalanx metadata`.
pub(super) fn run(args: Args) -> Exit {
    let (place, method, key, value) = match (args.command, args.show) {
        (Some(Command::Show(show)), _) | (None, show) => return client::run(all(&show)),
        (Some(_), Show { of: Some(id), .. }) => {
            eprintln!(
                "error: a node can change only its own metadata. Use --admin to ask {id} itself"
            );
            return Exit::Usage;
        }
        (Some(Command::Remove { key, place }), _) => (place, Method::DELETE, key, Vec::new()),
        (Some(Command::Set { key, value, place }), _) => match read_value(value) {
            Ok(value) => (place, Method::PUT, key, value),
            Err(error) => {
                eprintln!("error: cannot read the value from standard input: {error}");
                return Exit::CheckFailed;
            }
        },
    };
    client::run(async {
        let path = format!("/metadata/{}", escaped(&key));
        let own = client::ask(&place.admin, method, &path, value.into(), UNESCAPED).await?;
        Ok(answer(place.format, &[own][..], human))
    })
}

/// Returns the value, or reads it from standard input if it is a dash. A value that is too long for
/// a node is cut, but stays long enough that the node refuses it.
fn read_value(value: String) -> io::Result<Vec<u8>> {
    if value != "-" {
        return Ok(value.into_bytes());
    }
    let mut value = Vec::new();
    let mut input = io::stdin().lock().take(METADATA_LEN_MAX as u64 + 1);
    input.read_to_end(&mut value)?;
    Ok(value)
}

async fn all(Show { of, place }: &Show) -> Result<Exit, ClientError> {
    let mut all: Vec<MetadataView> = client::ask(
        &place.admin,
        Method::GET,
        "/metadata",
        Bytes::new(),
        UNESCAPED,
    )
    .await?;
    if let Some(id) = of {
        all.retain(|one| one.member == id.as_str());
        if all.is_empty() {
            eprintln!(
                "error: the node sees no live member with the id {id}. `phalanx members` shows all members"
            );
            return Ok(Exit::CheckFailed);
        }
    }
    Ok(answer(place.format, &all[..], human))
}

fn human(all: &[MetadataView]) -> String {
    let rows = all.iter().flat_map(|one| {
        let text = one.values.iter();
        let text = text.map(|(key, value)| (key, shortened(value)));
        let binary = one.binary.iter();
        let binary = binary.map(|(key, value)| (key, format!("{} (Base64)", shortened(value))));
        let mut entries: Vec<_> = text.chain(binary).collect();
        entries.sort();
        let mut rows: Vec<_> = entries
            .into_iter()
            .map(|(key, value)| [escape::line(&one.member), shortened(key), value])
            .collect();
        if rows.is_empty() {
            rows.push([escape::line(&one.member), "-".to_owned(), "-".to_owned()]);
        }
        rows
    });
    columns(["member", "key", "value"], rows)
}

/// Fits the text of another member into one line. Characters that could control the terminal are
/// written as escapes.
fn shortened(text: &str) -> String {
    let shown = text.escape_debug().to_string();
    let shown = shown.replace("\\\"", "\"").replace("\\'", "'");
    match shown.char_indices().nth(VALUE_LEN_MAX) {
        Some((end, _)) => format!("{}…", &shown[..end]),
        None => shown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_of_others_take_one_line_and_command_nothing() {
        assert_eq!(shortened("a\n'b'\u{1b}[2J"), "a\\n'b'\\u{1b}[2J");
        assert_eq!(
            shortened("\"\u{202e}\u{200b}é\""),
            "\"\\u{202e}\\u{200b}é\""
        );
        let long = shortened(&"x".repeat(VALUE_LEN_MAX + 1));
        assert_eq!(long.chars().count(), VALUE_LEN_MAX + 1);
        assert!(long.ends_with('…'));
    }
}
