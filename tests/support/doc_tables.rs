//! Keeps the generated tables in `docs/` in sync with the code.

use std::{env, fs};

/// Asserts that `page` contains `expected` between the markers for `name`. With `UPDATE_DOCS=1`,
/// updates the page instead.
pub fn assert_doc_table(page: &str, name: &str, expected: &str) {
    let file = crate::repository().join(page);
    let text = fs::read_to_string(&file).unwrap();
    let begin = format!("<!-- {name}: written by a test -->\n");
    let end = format!("<!-- end of {name} -->\n");
    let (head, rest) = text.split_once(&begin).unwrap();
    let (_, tail) = rest.split_once(&end).unwrap();
    let expected = format!("{head}{begin}{expected}{end}{tail}");
    if env::var_os("UPDATE_DOCS").is_some() {
        fs::write(&file, expected).unwrap();
    } else {
        assert!(
            text == expected,
            "{page} is out of date; run `UPDATE_DOCS=1 cargo test docs -- --include-ignored`"
        );
    }
}
