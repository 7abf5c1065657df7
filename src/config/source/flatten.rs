//! Flattens a YAML tree into paths and scalars. Keys may be nested or have dots.

use super::origin::FilePosition;
use super::yaml::{YamlContent, YamlNode};

/// A scalar of a YAML tree, with its path. The path of a list's element ends with its number in
/// brackets.
pub(crate) struct YamlLeaf<'n> {
    pub(crate) path: String,
    /// The text. It is empty for null, and for a mapping or a list without elements.
    pub(crate) text: &'n str,
    /// True for `[]`.
    pub(crate) is_empty_list: bool,
    /// True for a key without a value, but not for `""`.
    pub(crate) is_null: bool,
    /// True for any scalar, including `""`.
    pub(crate) is_scalar: bool,
    pub(crate) at: FilePosition,
    /// The position of its name, or of the element of a list.
    pub(crate) name_at: FilePosition,
}

/// Returns the leaves of a tree in the order of the file.
pub(crate) fn leaves(root: &YamlNode) -> Vec<YamlLeaf<'_>> {
    let mut leaves = Vec::new();
    add(root, root.at, String::new(), &mut leaves);
    leaves
}

fn add<'n>(
    node: &'n YamlNode,
    name_at: FilePosition,
    path: String,
    leaves: &mut Vec<YamlLeaf<'n>>,
) {
    let text = match &node.content {
        YamlContent::Mapping(entries) if !entries.is_empty() => {
            for (name, child) in entries {
                // A message may have the name, and has only one line.
                let text = name.text.replace(char::is_control, "?");
                let path = match path.as_str() {
                    "" => text,
                    path => format!("{path}.{text}"),
                };
                add(child, name.at, path, leaves);
            }
            return;
        }
        YamlContent::Sequence(items) if !items.is_empty() => {
            for (index, item) in items.iter().enumerate() {
                add(item, item.at, format!("{path}[{index}]"), leaves);
            }
            return;
        }
        YamlContent::Scalar(text) => text,
        YamlContent::Mapping(_) | YamlContent::Null | YamlContent::Sequence(_) => "",
    };
    let at = node.at;
    leaves.push(YamlLeaf {
        path,
        text,
        is_empty_list: matches!(node.content, YamlContent::Sequence(_)),
        is_null: matches!(node.content, YamlContent::Null),
        is_scalar: matches!(node.content, YamlContent::Scalar(_)),
        at,
        name_at,
    });
}
