//! Finds the setting that a misspelled name was meant to be.

use super::name::{Name, is_switch};
use super::section::Section;
use crate::schema::{self, SettingKey};
use crate::spelling::normalize;

/// The maximum edit distance that counts as a typo.
const TYPO_DISTANCE_MAX: usize = 2;

/// Returns the key whose path is within a typo of the name, or else the protection whose own name
/// is.
pub(super) fn closest_key(name: &Name<'_>) -> Option<&'static SettingKey> {
    let paths = schema::names().iter();
    let by_path = paths.map(|it| (typos(&name.letters, &it.normalized), it.key));
    closest(by_path).or_else(|| {
        let own_part = name.own_part().replace("path", "file");
        let keys = name
            .keys()
            .filter(|key| key.guards_access() && !is_switch(key))
            // A script's `PHALANX_UI_ENABLED` is no attempt at `udpEnabled`.
            .filter(|key| key.is_token() || !name.is_script_variable());
        let by_name = keys.map(|key| {
            let own_name = normalize(key.spec.name).replace("path", "file");
            (typos(&own_part, &own_name), key)
        });
        // A key that lost its indentation lands outside our sections.
        let is_stray = name.section == Section::Unrelated && name.unknown.source.is_file();
        (name.section.is_ours() || is_stray).then(|| closest(by_name))?
    })
}

fn closest(
    keys: impl Iterator<Item = (Option<usize>, &'static SettingKey)>,
) -> Option<&'static SettingKey> {
    let close = keys.filter(|(typos, _)| typos.is_some());
    close.min_by_key(|(typos, _)| *typos).map(|(_, key)| key)
}

/// Returns the edit distance between two normalized names, unless it is too large for a typo.
fn typos(a: &str, b: &str) -> Option<usize> {
    if a.len().abs_diff(b.len()) > TYPO_DISTANCE_MAX {
        return None;
    }
    // Keys share long prefixes, so skipping them saves most of the work.
    let common = a.bytes().zip(b.bytes()).take_while(|(a, b)| a == b).count();
    Some(strsim::osa_distance(&a[common..], &b[common..])).filter(|it| *it <= TYPO_DISTANCE_MAX)
}
