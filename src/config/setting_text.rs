//! Parses the text of one value or list element, explaining the mistakes that templates and shells
//! tend to cause.

use crate::diagnostic::Diagnostic;
use crate::lint::inline_secrets;
use crate::schema::{SettingKey, table};
use crate::source::origin::SettingSource;
use crate::value::kind::{SettingValue, ValueKind};
use crate::value::{MASK, contact_point, parse};
use phalanx_trust::IdentityRuleKind;

/// Values longer than this many characters are truncated in error messages.
const SHOWN_LEN_MAX: usize = 80;

/// The maximum length of a value or list element in bytes, unless it is a certificate or a secret.
const VALUE_LEN_MAX: usize = 128 << 10;

/// Pairs of quotation marks, including those that word processors substitute.
const QUOTES: [(char, char); 4] = [('"', '"'), ('\'', '\''), ('“', '”'), ('‘', '’')];

pub(crate) fn is_advertised_host(key: &SettingKey) -> bool {
    key.is(&table::ADVERTISED_HOST) || key.is(&table::INTERNAL_ADVERTISED_HOST)
}

/// Warns about a unitless duration far below the default, which was probably meant as seconds.
pub(crate) fn missing_unit_warning(
    key: &'static SettingKey,
    text: &str,
    source: &SettingSource,
) -> Option<Diagnostic> {
    let number = text.parse::<u32>().ok().filter(|number| *number > 0)?;
    let parse = |text| match key.spec.kind.parse(text) {
        Ok(SettingValue::Duration(duration)) => Some(duration),
        _ => None,
    };
    (parse(text)? * 10 < parse(key.default)?).then(|| {
        let text = format!("{number} has no unit and is read as milliseconds");
        let remedy = format!("use {number}s for seconds, or {number}ms to silence this warning");
        Diagnostic::new(Some(key), source, text, remedy)
    })
}

/// Parses `text`, returning a message and a remedy if it is invalid.
pub(crate) fn parse(
    key: &SettingKey,
    text: &str,
    source: &SettingSource,
) -> Result<SettingValue, (String, String)> {
    if text.contains(char::REPLACEMENT_CHARACTER) {
        let remedy = "save or export it as UTF-8".to_owned();
        return Err(("the value is not valid UTF-8".to_owned(), remedy));
    }
    if key.spec.is_secret() {
        return Ok(SettingValue::Secret(text.into()));
    }
    if text.len() > VALUE_LEN_MAX && key.spec.kind != ValueKind::Text {
        let problem = format!("the value is longer than {} KiB", VALUE_LEN_MAX >> 10);
        return Err((problem, format!("accepted: {}", key.spec.kind)));
    }
    let text = &*match key.spec.kind {
        ValueKind::Path => parse::path(text.trim()).ok_or_else(|| {
            let problem = "expected a path or a file: URL on this machine".to_owned();
            (problem, "write it like /etc/phalanx/name".to_owned())
        })?,
        _ => text.trim().into(),
    };
    if inline_secrets::is_file_content(key, text) {
        return Err((
            "the value looks like file contents".to_owned(),
            inline_secrets::remedy(key, source),
        ));
    }
    let is_quoted = |(open, close): (char, char)| {
        let rest = text.strip_prefix(open);
        rest.is_some_and(|rest| rest.ends_with(close))
    };
    let is_rule = matches!(key.spec.kind, ValueKind::IdentityRule(_));
    let cause = if QUOTES.into_iter().any(is_quoted) {
        "remove the quotes, which are being read as part of the value".to_owned()
    } else if key.spec.is_list && opens_wrapped_list(key.spec.kind, text) {
        "write the list without brackets or quotes, as in a,b,c".to_owned()
    } else if !is_rule && text.contains("$(") {
        "the variable was not expanded (Kubernetes only expands $(NAME) if NAME is defined first)"
            .to_owned()
    } else if is_advertised_host(key) && text.contains(':') && text.contains('%') {
        "an IPv6 zone means nothing to other machines, so use an address that needs none".to_owned()
    } else {
        match key.spec.kind.parse(text) {
            Ok(value) => return Ok(value),
            Err(cause) => cause.to_string(),
        }
    };
    let kind = key.spec.kind;
    let mut accepted = format!("accepted: {kind}{}", kind.hint());
    if key.is(&table::NODE_ID) && text.contains(char::is_alphabetic) {
        accepted += ". Brokers are numbered; for a named member, use `phalanx gateway --id NAME`, \
                     and set clusterSize to 0 if the cluster has no brokers";
    }
    Err((
        format!("{:?}: {cause}", for_error_message(key, text)),
        accepted,
    ))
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

/// Prepares `value` for an error message by masking secrets and truncating long values.
pub(crate) fn for_error_message(key: &SettingKey, value: &str) -> String {
    if inline_secrets::must_mask(key, value) {
        return MASK.to_owned();
    }
    let value = match key.spec.kind {
        ValueKind::ContactPoint => contact_point::masked(value),
        _ => value.to_owned(),
    };
    match value.char_indices().nth(SHOWN_LEN_MAX) {
        Some((suffix, _)) => format!("{}...", &value[..suffix]),
        None => value,
    }
}
