//! `phalanx certs reload`: makes a running node load its certificate files at once.

use hyper::body::Bytes;

use super::super::Exit;
use super::super::client::{self, ClientError, Place};
use super::super::doctor::former_needed;
use super::super::output::{Format, print, print_json};
use phalanx_admin::{CertificatesView, ReloadView};

/// Arguments of `phalanx certs reload`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(flatten)]
    place: Place,
    /// Trust only what the new files list, at once. Use this if the key of a CA has leaked.
    #[arg(long)]
    files_alone: bool,
}

/// Runs `phalanx certs reload`.
pub(super) fn run(args: &Args) -> Exit {
    client::run(ask(args))
}

async fn ask(Args { place, files_alone }: &Args) -> Result<Exit, ClientError> {
    let path = match files_alone {
        true => "/certificates/reload?overlap=false",
        false => "/certificates/reload",
    };
    // The node asks its members about a new certificate before it replies.
    let reload = client::ask_all(&place.admin, path, Some(Bytes::new()), place.format).await?;
    let certificates = client::get::<CertificatesView>(&place.admin, "/certificates").await?;
    if let Some(text) = former_needed(&certificates) {
        eprintln!("warning: {text}");
    }
    Ok(match place.format {
        Format::Human => print(&human(&reload)),
        Format::Json => print_json(&reload),
    })
}

fn human(reload: &ReloadView) -> String {
    let waits_for = match &reload.waiting_for[..] {
        [] => "the answers of the members".to_owned(),
        members => members.join(", "),
    };
    let state = match (&reload.shown_at_latest, reload.renewed) {
        (_, true) => "the node now uses a new certificate".to_owned(),
        (None, false) => "the node uses the same certificate as before".to_owned(),
        (Some(latest), false) => {
            format!(
                "the node waits for {waits_for}, until {latest} at the latest, and then uses a new certificate"
            )
        }
    };
    let ReloadView {
        subject,
        not_after,
        anchors,
        former,
        ..
    } = reload;
    let mut text = format!(
        "{state}: {subject}, valid until {not_after}. It trusts {anchors} certificates, {former} of them from the old files"
    );
    for (heading, settings) in [
        ("the node now uses these new settings", &reload.applied),
        ("these new settings need a restart", &reload.needs_restart),
    ] {
        if !settings.is_empty() {
            text += &format!("\n{heading}: {}", settings.join(", "));
        }
    }
    text
}
