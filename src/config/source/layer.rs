//! The unparsed values from one source, such as the file or the environment.

use std::collections::BTreeMap;

use super::flatten::ValueSyntax;
use crate::diagnostic::Diagnostics;
use crate::origin::SettingSource;
use crate::schema::{self, SettingKey, SettingKeyMatch, camunda};
use crate::value::list::{self, ListForm};

/// One source's values, with at most one for each key.
#[derive(Default)]
pub(crate) struct Layer(Vec<RawValue>);

/// A key's unparsed value.
pub(crate) struct RawValue {
    pub(crate) key: &'static SettingKey,
    pub(crate) source: SettingSource,
    /// Whether nothing was written. An explicitly empty list counts as a value.
    pub(crate) is_blank: bool,
    /// The alias that was used, if it overrides the key's other names in both the file and the
    /// environment.
    specific_alias: Option<&'static str>,
    /// The list elements by index, or the whole value under `None`.
    parts: BTreeMap<Option<usize>, (String, SettingSource)>,
}

/// The text of a scalar or of one list element.
#[derive(Clone, Copy)]
pub(crate) struct RawText<'a> {
    pub(crate) text: &'a str,
    pub(crate) source: &'a SettingSource,
    /// Whether this is an element of a list that was written as one string.
    pub(crate) is_from_string: bool,
}

impl Layer {
    /// Adds a value or list element. If a key appears under two spellings, the first non-blank
    /// value wins.
    pub(super) fn add(&mut self, raw: RawValue, diagnostics: &mut Diagnostics) {
        let key = raw.key;
        let Some(existing) = self.0.iter_mut().find(|it| it.key.is(key.spec)) else {
            return self.0.push(raw);
        };
        let is_new = |index: &Option<usize>| index.is_some() && !existing.parts.contains_key(index);
        if !existing.parts.contains_key(&None) && raw.parts.keys().all(is_new) {
            existing.is_blank &= raw.is_blank;
            return existing.parts.extend(raw.parts);
        }
        if raw.is_blank {
            return;
        }
        if existing.is_blank {
            *existing = raw;
        } else if raw.source.is_file() || (key.is_security_setting() && !existing.agrees_with(&raw))
        {
            // Picking one of two values for a security setting could pick the weaker.
            let text = format!("is also set at {}", raw.source);
            diagnostics.error(key, &existing.source, text, "remove one of them");
        } else {
            let text = format!("is ignored because {} sets the same key", existing.source);
            diagnostics.warning(key, &raw.source, text, "");
        }
    }

    /// Adds the values that the same source gives under an alias, which must agree with any that
    /// are already here unless the alias is more specific. A blank or a placeholder has no value to
    /// disagree with.
    pub(super) fn reconcile(&mut self, aliased: Self, diagnostics: &mut Diagnostics) {
        let lacks_value = |raw: &RawValue| raw.is_blank || raw.placeholder().is_some();
        for raw in aliased.0 {
            match self.0.iter_mut().find(|it| it.key.is(raw.key.spec)) {
                None => self.0.push(raw),
                Some(existing) if raw.outranks(existing) => *existing = raw,
                Some(existing) if existing.outranks(&raw) || lacks_value(&raw) => {}
                Some(existing) if lacks_value(existing) => *existing = raw,
                Some(existing) if existing.agrees_with(&raw) => {}
                Some(existing) => {
                    let text = format!("disagrees with Camunda's name for it at {}", raw.source);
                    diagnostics.error(raw.key, &existing.source, text, "remove one of them");
                }
            }
        }
    }

    /// Drops the values that lose to a more specific name in the layer `below`.
    pub(crate) fn yield_to(&mut self, below: &Self) {
        self.0
            .retain(|raw| below.get(raw.key).is_none_or(|it| !it.outranks(raw)));
    }

    /// Puts `top`'s values in place of this layer's.
    pub(crate) fn override_with(&mut self, top: Self) {
        self.0.retain(|raw| top.get(raw.key).is_none());
        self.0.extend(top.0);
    }

    /// Like [`Layer::override_with`], but keeps this layer's value where `top`'s is blank.
    pub(crate) fn merge(&mut self, mut top: Self) {
        top.0
            .retain(|raw| !raw.is_blank || self.get(raw.key).is_none());
        self.override_with(top);
    }

    pub(crate) fn get(&self, key: &SettingKey) -> Option<&RawValue> {
        self.0.iter().find(|raw| raw.key.is(key.spec))
    }

    /// Reports the lists whose indices have gaps.
    pub(super) fn check_indices(&self, diagnostics: &mut Diagnostics) {
        for raw in &self.0 {
            let mut indices = raw.parts.keys().flatten().enumerate();
            if let Some((gap, _)) = indices.find(|(expected, index)| expected != *index) {
                let text = format!("element {gap} is missing");
                let remedy = format!(
                    "number the elements consecutively from 0, or set {} to a comma-separated list",
                    raw.key.spelled_like(&raw.source)
                );
                diagnostics.error(raw.key, &raw.source, text, remedy);
            }
        }
    }
}

impl RawValue {
    pub(super) fn new(
        found: SettingKeyMatch,
        text: &str,
        syntax: ValueSyntax,
        source: &SettingSource,
    ) -> Self {
        let SettingKeyMatch { key, index, .. } = found;
        let is_empty_list = match syntax {
            ValueSyntax::EmptyList => true,
            // Only `[]` may clear a protection.
            ValueSyntax::EmptyMapping => !key.is_security_setting(),
            ValueSyntax::Null | ValueSyntax::Scalar => false,
        };
        let mut raw = Self {
            key,
            source: source.clone(),
            is_blank: false,
            specific_alias: found.alias.filter(|_| found.is_specific),
            parts: BTreeMap::from([(index, (text.to_owned(), source.clone()))]),
        };
        if !(is_empty_list && key.spec.is_list && index.is_none()) {
            let has_text = raw.texts().any(|it| !it.text.trim().is_empty());
            raw.is_blank = !has_text;
        }
        raw
    }

    /// Returns a scalar's text or a list's non-blank elements.
    pub(crate) fn texts(&self) -> impl Iterator<Item = RawText<'_>> {
        let spec = self.key.spec;
        self.parts.iter().flat_map(move |(index, (text, source))| {
            let form = match index {
                Some(_) => ListForm::Element,
                None if source.is_file() => ListForm::FileString,
                None => ListForm::Variable,
            };
            let elements = spec.is_list.then(|| list::split(spec.kind, form, text));
            let scalar = (!spec.is_list).then_some(text.as_str());
            let texts = elements.into_iter().flatten().chain(scalar);
            texts.map(move |text| RawText {
                text,
                source,
                is_from_string: spec.is_list && index.is_none(),
            })
        })
    }

    /// Returns where the value has a `${…}` placeholder, if it does.
    pub(crate) fn placeholder(&self) -> Option<&SettingSource> {
        self.parts.values().find_map(|(text, source)| {
            let (_, rest) = text.split_once("${")?;
            rest.contains('}').then_some(source)
        })
    }

    /// Returns the variable that would override this value.
    pub(crate) fn overriding_variable(&self) -> String {
        match self.specific_alias {
            Some(alias) => schema::variable(&format!("{}{alias}", camunda::PREFIX)),
            None => self.key.variable.clone(),
        }
    }

    /// Returns whether this value wins because only one of the two has a specific name. A specific
    /// name that is blank leaves the general one in effect.
    fn outranks(&self, other: &Self) -> bool {
        match (self.specific_alias, other.specific_alias) {
            (Some(_), None) => !self.is_blank,
            (None, Some(_)) => other.is_blank,
            _ => false,
        }
    }

    /// Returns whether both give the same value, or the same list elements in any order.
    fn agrees_with(&self, other: &Self) -> bool {
        let [ours, theirs] = [self, other].map(|raw| {
            let mut texts: Vec<_> = raw.texts().map(|it| it.text.trim()).collect();
            texts.sort_unstable();
            texts.into_iter().map(|text| raw.key.spec.kind.parse(text))
        });
        ours.eq(theirs)
    }

    /// Returns the sources of any blank list elements.
    pub(crate) fn blank_elements(&self) -> impl Iterator<Item = &SettingSource> {
        let elements = self.parts.range(Some(0)..).map(|(_, element)| element);
        elements.filter_map(|(text, source)| text.trim().is_empty().then_some(source))
    }
}
