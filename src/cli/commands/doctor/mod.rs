//! `phalanx doctor` diagnoses failed joins and connectivity problems between running members.
//!
//! | input | module | check |
//! |---|---|---|
//! | a configuration | `join` | performs a dry-run join |
//! | a running node | `connectivity` | has all members dial each other |

mod connectivity;
mod join;

use std::env;

pub(crate) use connectivity::{previous_anchor_warning, print_peer_checks};
use hyper::Uri;

use super::config::ConfigSection;
use crate::client::{self, parse_admin_url};
use crate::settings::SettingArgs;
use crate::term::exit::{CommandError, CommandResult};
use crate::term::output::OutputFormat;

#[derive(Debug, clap::Args)]
pub(crate) struct DoctorArgs {
    #[command(flatten)]
    settings: SettingArgs,
    /// Configuration section (default: broker).
    #[arg(long)]
    section: Option<ConfigSection>,
    /// Management port of a node that will test connectivity between all members. Defaults to
    /// PHALANX_ADMIN unless --section or settings are given.
    #[arg(long, value_name = "URL", value_parser = parse_admin_url, conflicts_with_all = ["SettingArgs", "section"])]
    admin: Option<Uri>,
    /// Output format.
    #[arg(long, short = 'o', alias = "output", default_value = "human")]
    format: OutputFormat,
}

pub(crate) fn run(args: &DoctorArgs) -> CommandResult {
    let admin = args
        .admin_url()
        .map_err(|error| CommandError::usage(format!("PHALANX_ADMIN: {error}")))?;
    match admin {
        Some(admin) => client::block_on(connectivity::run(&admin, args.format)),
        None => {
            let role = args.section.unwrap_or(ConfigSection::Broker).into();
            client::block_on(join::run(role, &args.settings, args.format))
        }
    }
}

impl DoctorArgs {
    /// Returns the URL of the node to query, or `None` to perform a dry-run join.
    fn admin_url(&self) -> Result<Option<Uri>, String> {
        let has_settings = self.section.is_some() || self.settings != SettingArgs::default();
        match env::var("PHALANX_ADMIN") {
            Ok(url) if self.admin.is_none() && !has_settings && !url.is_empty() => {
                let url = parse_admin_url(&url)?;
                eprintln!(
                    "querying the node at PHALANX_ADMIN; add --section broker to test a join \
                     instead"
                );
                Ok(Some(url))
            }
            _ => Ok(self.admin.clone()),
        }
    }
}

/// Explains the risk of members sharing a key. This is only a note, since it may be intentional.
fn shared_key_note(members: &[&str]) -> String {
    format!(
        "members {} share a key and can impersonate each other. This is expected if they mount the \
         same Secret. To give each node its own key, run `phalanx certs ca new-ca` followed by \
         `phalanx certs node nodes --ca new-ca/ca.pem --id 0,1,2`",
        members.join(" and ")
    )
}
