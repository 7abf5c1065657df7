//! Performs a dry-run join, checking the node's files and ports and each contact point's response.

use serde_json::{Value, json};

use super::shared_key_note;
use crate::daemon::start_failure;
use crate::settings::SettingArgs;
use crate::term::escape;
use crate::term::exit::{CommandResult, fail_unless};
use crate::term::output::{OutputFormat, print, print_json, report_warnings};
use crate::term::terminal::ProgressLine;
use phalanx_common::UtcDateTime;
use phalanx_gossip::member::Role;
use phalanx_gossip::wire::refusal::RefusalCode;
use phalanx_node::startup::dry_run::{
    ClockSkew, DryRunAttempt, DryRunFailure, DryRunReport, DryRunStep, dry_run_joins,
};
use phalanx_node::transport::tls::parameters::TlsParameters;

const NO_ADDRESS: &str =
    "check initialContactPoints and your DNS records (try `getent hosts NAME`)";

/// Loads the configuration, tries each contact point and prints the results.
pub(super) async fn run(role: Role, settings: &SettingArgs, format: OutputFormat) -> CommandResult {
    let loaded = settings.load(role)?;
    report_warnings(&loaded.warnings);
    let mut progress = ProgressLine::default();
    progress.update("trying the contact points");
    let result = dry_run_joins(loaded.node).await;
    drop(progress);
    let report =
        result.map_err(|error| start_failure::from_start_error(&error, &loaded.settings))?;
    let mut shared: Vec<_> = report.sharing_our_key().collect();
    shared.sort_unstable();
    shared.dedup();
    for id in shared {
        let members = [report.id.as_str(), id.as_str()];
        eprintln!("note: {}", shared_key_note(&members));
    }
    match format {
        // The report includes untrusted text from the contact points and their certificates.
        OutputFormat::Human => print(&escape::lines(&human(&report), "\n")),
        OutputFormat::Json => print_json(&entries(&report)),
    }?;
    fail_unless(report.is_success())
}

/// Returns one JSON object per address tried.
fn entries(report: &DryRunReport) -> Vec<Value> {
    let mut entries = Vec::new();
    for (contact, attempts) in &report.contacts {
        for attempt in attempts {
            let contact = contact.to_string();
            let member = attempt.member.as_ref().map(ToString::to_string);
            let address = attempt.addr.map(|addr| addr.to_string());
            let failure = attempt.failure.as_ref();
            entries.push(json!({
                // The joining node's member id.
                "from": report.id.as_str(),
                // The peer's member id if it authenticated, falling back to its address and then to
                // the contact point.
                "to": member.or_else(|| address.clone()).unwrap_or_else(|| contact.clone()),
                "ok": failure.is_none(),
                "code": failure.map(|failure| failure.code),
                "contact": contact,
                "address": address,
                "step": failure.map(|failure| failure.step.to_string()),
                "by_us": failure.map(|failure| failure.by_us),
                "cause": failure.and_then(|failure| failure.cause),
                "dialed_back": failure.and_then(|failure| failure.dialed_back),
                "detail": failure.map(detail),
                // How many seconds our clock is ahead of the peer's. If the skew isn't known
                // exactly, this is the smallest it could be.
                "clock_ahead_secs": attempt.skew.map(ahead_secs),
                "tls": attempt.session.map(tls),
                "origin": attempt.origin.map(|origin| origin.to_string()),
                "formed": attempt.origin.map(|origin| UtcDateTime(origin.formed_at()).to_string()),
                "remedy": failure.map(remedy),
            }));
        }
    }
    entries
}

fn tls(session: TlsParameters) -> String {
    format!(
        "{} {} {}",
        session.version(),
        session.key_exchange(),
        session.cipher_suite()
    )
}

fn ahead_secs(skew: ClockSkew) -> i64 {
    let secs = skew.amount.as_secs().cast_signed();
    if skew.ours_is_ahead { secs } else { -secs }
}

fn detail(failure: &DryRunFailure) -> String {
    let code = failure.code.root_cause(failure.cause);
    code.describe(failure.by_us, failure.detail.as_deref())
}

fn remedy(failure: &DryRunFailure) -> String {
    match failure.step {
        DryRunStep::Resolve => NO_ADDRESS.to_owned(),
        _ => failure
            .code
            .root_cause(failure.cause)
            .help()
            .remedy_and_command(),
    }
}

fn human(report: &DryRunReport) -> String {
    let mut lines = vec![format!(
        "member {}, bound to {}, advertising {}",
        report.id, report.bound, report.advertised
    )];
    lines.push(match &report.certificate {
        Some(own) => format!(
            "certificate {}, valid from {} to {}",
            own.subject,
            UtcDateTime(own.not_before),
            UtcDateTime(own.not_after)
        ),
        None => "plaintext (TLS is disabled)".to_owned(),
    });
    let ports = match report.udp {
        _ if report.is_running => {
            "the node is already running, so this test uses a different port. Peers that dial back \
             will reach the running node"
        }
        true => {
            "the ports are free. UDP was not tested because nodes ignore datagrams from non-members"
        }
        false => "the port is free. UDP is disabled",
    };
    lines.push(ports.to_owned());
    if report.contacts.is_empty() {
        lines.push(
            "no contact points are configured, so the node would form its own cluster".to_owned(),
        );
    }
    for (contact, attempts) in &report.contacts {
        lines.push(format!("contact point {contact}"));
        attempts
            .iter()
            .for_each(|attempt| describe_attempt(&mut lines, attempt));
    }
    if report.is_tls_mode_mismatch() {
        let text = if report.ready_on_tls_mismatch {
            "the node would run as its own cluster until the other nodes use the same \
             security.enabled setting"
        } else {
            "for a rolling change, set joinRetryRefused so that the node runs as its own cluster \
             in the meantime (a plaintext node also needs security.enabled explicitly set to false)"
        };
        lines.push(text.to_owned());
    }
    lines.join("\n")
}

/// Appends the verdict for one address, followed by its details.
fn describe_attempt(lines: &mut Vec<String>, attempt: &DryRunAttempt) {
    let addr = attempt.addr.map(|addr| addr.to_string());
    let member = attempt.member.as_ref().map(|id| format!("member {id}"));
    let endpoint = addr
        .into_iter()
        .chain(member)
        .collect::<Vec<_>>()
        .join(", ");
    let verdict = match &attempt.failure {
        None if attempt.is_itself => "this node's own address".to_owned(),
        None => "ok, the node can join".to_owned(),
        Some(failure) => {
            let code = failure.code;
            format!(
                "FAILS {}: {code}{}",
                describe_step(failure.step),
                describe_cause(failure)
            )
        }
    };
    lines.push(if endpoint.is_empty() {
        format!("  {verdict}")
    } else {
        format!("  {endpoint}: {verdict}")
    });
    let is_accepted = attempt.failure.is_none() && !attempt.is_itself;
    let cluster = match attempt.origin {
        Some(origin) => Some(format!("cluster {}", origin.describe())),
        None => is_accepted.then(|| "currently alone in its cluster".to_owned()),
    };
    let certificate = attempt.certificate.as_ref().map(|peer| {
        format!(
            "certificate {}, valid until {}, trusted via {} in the {}",
            peer.subject(),
            UtcDateTime(peer.not_after()),
            peer.anchor().subject,
            peer.anchor().origin
        )
    });
    let failure = attempt.failure.as_ref();
    let details = [
        cluster,
        attempt.session.map(tls),
        certificate,
        attempt
            .skew
            .map(|skew| format!("CLOCK: {}", describe_skew(skew))),
        failure.map(detail),
        failure.map(|failure| format!("help: {}", remedy(failure))),
    ];
    let details = details.into_iter().flatten();
    lines.extend(details.map(|detail| format!("    {detail}")));
}

fn describe_skew(skew: ClockSkew) -> String {
    let whose = if skew.ours_is_ahead {
        "the local clock is ahead of the peer's"
    } else {
        "the local clock is behind the peer's"
    };
    let by = skew.amount.as_secs();
    if skew.is_exact {
        format!("{whose} by {by} s. Check time synchronisation (`timedatectl`)")
    } else {
        format!(
            "compare the clocks first (`date -u` on both machines). If the certificate's dates are \
             correct, {whose} by at least {by} s"
        )
    }
}

/// Describes the step at which a join failed, worded to follow "FAILS".
const fn describe_step(step: DryRunStep) -> &'static str {
    match step {
        DryRunStep::Resolve => "to resolve",
        DryRunStep::Connect => "to connect",
        DryRunStep::Secure => "the TLS handshake",
        DryRunStep::Authenticate => "the identity check",
        DryRunStep::DialBack => "the dial-back check",
        DryRunStep::Validate => "to join",
    }
}

fn describe_cause(failure: &DryRunFailure) -> String {
    use RefusalCode::{ConnectionClosed, HandshakeFailed, HandshakeTimeout, Unreachable};
    // These codes mean that the connection failed, rather than that either node refused the other.
    let is_lost = matches!(
        failure.code,
        ConnectionClosed | HandshakeFailed | HandshakeTimeout | Unreachable
    );
    let who = match failure.by_us {
        _ if is_lost || matches!(failure.step, DryRunStep::Resolve | DryRunStep::Connect) => "",
        true => ". This node refused the peer",
        false => ". The peer refused this node",
    };
    match (failure.cause, failure.dialed_back) {
        (Some(cause), Some(addr)) => format!(" ({cause} at {addr}){who}"),
        (None, Some(addr)) => format!(" (node not found at {addr}){who}"),
        _ => who.to_owned(),
    }
}
