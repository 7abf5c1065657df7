//! Parses a setting's text, explaining the mistakes that templates and shells tend to cause.

use super::inline_secrets;
use super::setting::Setting;
use crate::diagnostic::{Diagnostic, Diagnostics};
use crate::schema::{SettingKey, table};
use crate::source::layer::{RawText, RawValue};
use crate::value::kind::{SettingValue, ValueKind, is_wildcard};
use crate::value::mask::mask_tokens;
use crate::value::{MASK, contact_point, list};
use phalanx_trust::IdentityRuleKind;

const ELEMENTS_MAX: usize = 65_536;
/// Identity rules have a lower limit because they are compiled, and tried on every handshake.
const RULES_MAX: usize = 1_000;
/// The maximum total size of a list of identity rules, in bytes.
const RULES_SIZE_MAX: usize = 256 << 10;
/// The maximum length of a value or list element in bytes, unless it is a certificate or a secret.
const VALUE_LEN_MAX: usize = 128 << 10;
/// Values longer than this many characters are truncated in error messages.
const SHOWN_LEN_MAX: usize = 80;
/// Pairs of quotation marks, including those that word processors substitute.
const QUOTES: [(char, char); 4] = [('"', '"'), ('\'', '\''), ('“', '”'), ('‘', '’')];

/// Parses a value that isn't blank, or reports why it is invalid.
pub(super) fn setting(raw: &RawValue, diagnostics: &mut Diagnostics) -> Option<Setting> {
    let (key, source) = (raw.key, &raw.source);
    if let Some(source) = raw.placeholder() {
        let text = "contains a ${…} placeholder, which Phalanx does not expand";
        let mut remedy = "use a literal value".to_owned();
        if source.is_file() {
            remedy += &format!(", or override it with {}", raw.overriding_variable());
        }
        diagnostics.error(key, source, text, remedy);
        return None;
    }
    let texts: Vec<_> = raw.texts().take(ELEMENTS_MAX + 1).collect();
    if let Some(text) = exceeded_limit(key, &texts) {
        diagnostics.error(key, source, text, "shorten the list");
        return None;
    }
    if is_advertised_host(key) && texts.iter().any(|it| is_wildcard(it.text.trim())) {
        // Only warn, because this is common in Zeebe configurations.
        let text = "is ignored because a wildcard address cannot be advertised";
        diagnostics.warning(key, source, text, "");
        return Some(Setting::default_of(key));
    }
    for source in raw.blank_elements() {
        let text = "this list element is empty, so it is ignored";
        diagnostics.warning(key, source, text, "set a value or remove it");
    }
    let mut values = Vec::new();
    for (index, text) in texts.iter().enumerate() {
        warn_of_missing_unit(key, *text, diagnostics);
        match value(key, *text) {
            Ok(value) => values.push((value, text.source.clone())),
            Err(mut error) => {
                if may_be_split_token(key, &texts[index..]) {
                    error.text = format!(
                        "{MASK:?}: invalid contact point, or a join token with a comma or line \
                         break before its @"
                    );
                }
                diagnostics.push_error(error);
                return None;
            }
        }
    }
    Some(Setting {
        key,
        values,
        source: source.clone(),
    })
}

fn exceeded_limit(key: &SettingKey, texts: &[RawText<'_>]) -> Option<String> {
    let (len_max, size_max) = if key.is_identity_rule() {
        (RULES_MAX, RULES_SIZE_MAX)
    } else {
        (ELEMENTS_MAX, usize::MAX)
    };
    if texts.len() > len_max {
        return Some(format!("must have at most {len_max} elements"));
    }
    let size: usize = texts.iter().map(|it| it.text.len()).sum();
    (size > size_max).then(|| format!("the rules add up to more than {} KiB", size_max >> 10))
}

/// Returns whether the first of `elements` could be the start of a token that a later one ends.
fn may_be_split_token(key: &SettingKey, elements: &[RawText<'_>]) -> bool {
    let token_end = elements.iter().position(|it| it.text.contains('@'));
    key.spec.kind == ValueKind::ContactPoint && token_end > Some(0)
}

/// Warns about a unitless duration far below the default, which was probably meant as seconds.
fn warn_of_missing_unit(key: &'static SettingKey, raw: RawText<'_>, diagnostics: &mut Diagnostics) {
    let kind = key.spec.kind;
    if let Ok(number @ 1..) = raw.text.trim().parse::<u32>()
        && let Ok(SettingValue::Duration(duration)) = kind.parse(raw.text.trim())
        && let Ok(SettingValue::Duration(default)) = kind.parse(key.default)
        && duration * 10 < default
    {
        let text = format!("{number} has no unit and is read as milliseconds");
        let remedy = format!("use {number}s for seconds, or {number}ms to silence this warning");
        diagnostics.warning(key, raw.source, text, remedy);
    }
}

/// Parses a scalar or one list element.
fn value(key: &'static SettingKey, raw: RawText<'_>) -> Result<SettingValue, Diagnostic> {
    let error = |text: &str, remedy: &str| Diagnostic::new(key, raw.source, text, remedy);
    let (kind, text) = (key.spec.kind, raw.text.trim());
    if text.contains(char::REPLACEMENT_CHARACTER) {
        return Err(error(
            "the value is not valid UTF-8",
            "save or export it as UTF-8",
        ));
    }
    if key.spec.is_secret() {
        return Ok(SettingValue::Secret(raw.text.into()));
    }
    if text.len() > VALUE_LEN_MAX && kind != ValueKind::Text {
        let problem = format!("the value is longer than {} KiB", VALUE_LEN_MAX >> 10);
        return Err(error(&problem, &format!("accepted: {kind}")));
    }
    if inline_secrets::is_file_content(key, text) {
        let remedy = inline_secrets::remedy(key, raw.source);
        return Err(error(
            "the value looks like a secret or file contents",
            &remedy,
        ));
    }
    let invalid = |cause: &str| {
        let problem = format!("{:?}: {}", for_error_message(key, text), mask_tokens(cause));
        error(&problem, &accepted_values(key, text))
    };
    if let Some(cause) = template_mistake(key, raw) {
        return Err(invalid(cause));
    }
    let value = kind.parse(text).map_err(|it| invalid(&it.to_string()))?;
    if raw.is_from_string
        && let Some(separator) = list::other_separator(kind, text)
    {
        let shown = for_error_message(key, text);
        let problem = format!("{shown:?} could be one element, or a list split at {separator:?}");
        let remedy = if raw.source.is_file() {
            "write each element as an item of a YAML sequence".to_owned()
        } else {
            let variable = &key.variable;
            format!(
                "separate elements with commas, or give each its own variable, as in {variable}_0_"
            )
        };
        return Err(error(&problem, &remedy));
    }
    Ok(value)
}

/// Recognises text that could pass for a value, but was mangled on its way here.
fn template_mistake(key: &SettingKey, raw: RawText<'_>) -> Option<&'static str> {
    let text = raw.text.trim();
    let is_quoted = |(open, close): (char, char)| {
        let rest = text.strip_prefix(open);
        rest.is_some_and(|rest| rest.ends_with(close))
    };
    Some(if QUOTES.into_iter().any(is_quoted) {
        "remove the quotes, which are being read as part of the value"
    } else if key.is(&table::PEER_COMMON_NAME) && is_bracketed_names(text) {
        "as a regular expression, a list in brackets would admit one-letter names; give each name \
         its own element, without brackets"
    } else if raw.is_from_string && opens_wrapped_list(key.spec.kind, text) {
        "write the list without brackets or quotes, as in a,b,c"
    } else if raw.is_from_string && text.split_whitespace().next() == Some("-") && text != "-" {
        "the dash is being read as part of the value; remove any `|` before the list, and replace \
         no-break spaces with ordinary ones"
    } else if !key.is_identity_rule() && text.contains("$(") {
        "the variable was not expanded (Kubernetes only expands $(NAME) if NAME is defined first)"
    } else if is_advertised_host(key) && text.contains(':') && text.contains('%') {
        "an IPv6 zone means nothing to other machines, so use an address that needs none"
    } else {
        return None;
    })
}

/// Says what to write instead of the invalid `text`.
fn accepted_values(key: &SettingKey, text: &str) -> String {
    let kind = key.spec.kind;
    let mut accepted = format!("accepted: {kind}{}", kind.hint());
    if key.is(&table::NODE_ID) && text.contains(char::is_alphabetic) {
        accepted += ". Brokers are numbered; for a named member, use `phalanx gateway --id NAME`, \
                     and set clusterSize to 0 if the cluster has no brokers";
    }
    accepted
}

fn is_advertised_host(key: &SettingKey) -> bool {
    key.is(&table::ADVERTISED_HOST) || key.is(&table::INTERNAL_ADVERTISED_HOST)
}

/// Returns whether a list element starts with the bracket or quote that a template put around the
/// whole list.
fn opens_wrapped_list(kind: ValueKind, element: &str) -> bool {
    const BRACKETS: &[char] = &['[', '(', '{'];
    let own_brackets = match kind {
        // IPv6 addresses and regular expressions.
        ValueKind::ContactPoint | ValueKind::IdentityRule(IdentityRuleKind::CommonName) => BRACKETS,
        // `{memberId}`.
        ValueKind::IdentityRule(_) => &['{'],
        _ => &[],
    };
    let rest = element.trim_start_matches(own_brackets);
    rest.starts_with(BRACKETS) || rest.starts_with(['"', '\'']) || rest.starts_with("@(")
}

/// Returns whether a whole rule is a single character class of more than digits and ranges, which is
/// what a template makes of a list such as `[node0 node1]` or `[node0]`.
fn is_bracketed_names(rule: &str) -> bool {
    let Some(class) = rule.strip_prefix('[').and_then(|it| it.strip_suffix(']')) else {
        return false;
    };
    // In `[ab]-[cd]`, the first bracket closes early.
    let depth = class.chars().try_fold(0_usize, |depth, c| match c {
        '[' => Some(depth + 1),
        ']' => depth.checked_sub(1),
        _ => Some(depth),
    });
    let mut rest = class.as_bytes();
    while let [_, b'-', _, tail @ ..] | [b'0'..=b'9', tail @ ..] = rest {
        rest = tail;
    }
    depth.is_some() && !rest.is_empty()
}

/// Prepares `value` for an error message by masking secrets and truncating long values.
fn for_error_message(key: &SettingKey, value: &str) -> String {
    if inline_secrets::must_mask(key, value) {
        return MASK.to_owned();
    }
    let value = match key.spec.kind {
        ValueKind::ContactPoint => mask_tokens(&contact_point::masked(value)),
        _ => mask_tokens(value),
    };
    match value.char_indices().nth(SHOWN_LEN_MAX) {
        Some((suffix, _)) => format!("{}...", &value[..suffix]),
        None => value,
    }
}
