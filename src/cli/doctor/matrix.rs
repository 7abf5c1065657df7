//! Tests the connections between the members of a running cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::once;

use hyper::Uri;
use serde_json::{Value, json};

use super::super::Exit;
use super::super::client::{self, ClientError};
use super::super::output::{Format, columns, print, print_json};
use super::shared_key;
use phalanx_admin::{CertificatesView, ExaminedView, NextCertificateView};

/// Asks a running node to make all members connect to each other.
pub(super) async fn run(admin: &Uri, format: Format) -> Result<Exit, ClientError> {
    let examined: Vec<ExaminedView> = client::ask_all(admin, "/doctor", None, format).await?;
    let exit = show(&examined, format, "verifies");
    // Without TLS, there are no certificates.
    if let Ok(certificates) = client::get::<CertificatesView>(admin, "/certificates").await {
        let mut by_key = BTreeMap::<&str, Vec<&str>>::new();
        for held in &certificates.members {
            let members = by_key.entry(&held.key_sha256).or_default();
            members.push(&held.member);
        }
        for members in by_key.values().filter(|members| members.len() > 1) {
            eprintln!("warning: {}", shared_key(members));
        }
        if let Some(text) = former_needed(&certificates) {
            eprintln!("warning: {text}");
        }
        if let (Format::Human, Some(next)) = (format, certificates.next) {
            print(&waiting(&next));
        }
    }
    Ok(exit)
}

/// Warns of members that need a CA which the files of the answering node no longer list.
pub(in super::super) fn former_needed(certificates: &CertificatesView) -> Option<String> {
    let first = certificates.former.first()?;
    let members = (!first.needed_by.is_empty()).then(|| first.needed_by.join(", "))?;
    let former = certificates.former.iter();
    let former: Vec<_> = former.map(|one| one.subject.as_str()).collect();
    Some(format!(
        "member {members} still needs old CAs ({}), which this node trusts until {} at the latest. Give these members new \
         certificates, or list their CA in this node's files again",
        former.join("; "),
        first.ends_at_latest
    ))
}

/// Explains why the node still uses its old certificate.
fn waiting(next: &NextCertificateView) -> String {
    let doubts = next.doubted_by.iter();
    let doubts: Vec<_> = doubts
        .map(|one| format!("{} ({})", one.member, one.code))
        .collect();
    let cause = match doubts.is_empty() {
        true => "no member has answered yet".to_owned(),
        false => format!(
            "not trusted by member {}. Install the new files there",
            doubts.join(", ")
        ),
    };
    format!(
        "the node does not use its new certificate {} yet, but will from {} at the latest. Reason: {cause}",
        next.subject, next.shown_at_latest
    )
}

/// Prints the results of the members. Exits with 1 if there is a problem.
pub(in super::super) fn show(examined: &[ExaminedView], format: Format, verb: &str) -> Exit {
    let printed = match format {
        Format::Human => print(&human(examined, verb)),
        Format::Json => print_json(&examined.iter().map(entry).collect::<Vec<_>>()),
    };
    match printed {
        Exit::Done if examined.iter().any(|one| !one.ok) => Exit::CheckFailed,
        printed => printed,
    }
}

fn entry(examined: &ExaminedView) -> Value {
    let mut entry = json!(examined);
    entry["mend"] = json!(examined.code.map(|code| code.advice().line()));
    entry
}

/// Returns a table with a row for each member that tested others and a column for each member that
/// was tested. The problems are below it.
fn human(examined: &[ExaminedView], verb: &str) -> String {
    if examined.is_empty() {
        return "there is no other member. To find out why, use `phalanx events`, or `phalanx doctor` with the configuration of the node".to_owned();
    }
    let verdict = |one: &ExaminedView| one.code.map_or("ok", |code| code.as_str());
    let pairs = examined.iter();
    let verdicts: BTreeMap<_, _> = pairs
        .map(|one| ((one.from.as_str(), one.to.as_str()), verdict(one)))
        .collect();
    let who: BTreeSet<_> = verdicts.keys().map(|(from, _)| *from).collect();
    let whom: BTreeSet<_> = verdicts.keys().map(|(_, to)| *to).collect();
    let rows = who.into_iter().map(|from| {
        let row = whom.iter();
        let row = row.map(|to| verdicts.get(&(from, *to)).copied().unwrap_or_default());
        once(from).chain(row).collect::<Vec<_>>()
    });
    let header: Vec<_> = once(verb).chain(whom.iter().copied()).collect();
    let mut text = columns(header, rows);
    for one in examined {
        if let Some(code) = one.code {
            let detail = one.detail.as_deref().unwrap_or("there are no details");
            let remedy = code.advice().line();
            text += &format!(
                "\n{} of {}: {code}: {detail}\n    {remedy}",
                one.from, one.to
            );
        }
    }
    text
}
