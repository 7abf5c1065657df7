//! Checks the input that has no effect on the node.
//!
//! Such input only stops the node if it asks for a protection that the node would lack. Nodes tend
//! to share their configuration, so the same slip would disable that protection on all of them, and
//! the cluster would still form.

mod name;
mod other_role;
mod section;
mod typo;
mod unknown_names;

use crate::consumer::Consumer;
use crate::diagnostic::Diagnostics;
use crate::schema::table;
use crate::settings::ResolvedSettings;
use crate::source::reader::Leftovers;
use phalanx_gossip::member::Role;

/// Reports the `leftovers` from reading `settings`.
pub(crate) fn check(
    role: Role,
    consumer: Consumer,
    settings: &ResolvedSettings,
    leftovers: &Leftovers,
    diagnostics: &mut Diagnostics,
) {
    unknown_names::check(role, consumer, settings, leftovers, diagnostics);
    other_role::check(role, consumer, settings, leftovers, diagnostics);
    if let Some(source) = &leftovers.contact_token
        && !settings.restricts(table::TOKEN.key(role))
        && !diagnostics.has_error_for(&table::CONTACT_POINTS)
    {
        let contacts = settings.setting(&table::CONTACT_POINTS);
        let text = format!("would discard the join token in the contact points at {source}");
        let token_file = table::TOKEN_FILE.key(role).spelled_like(source);
        let remedy = format!("move the token to {token_file}");
        diagnostics.error(contacts.key, &contacts.source, text, remedy);
    }
}
