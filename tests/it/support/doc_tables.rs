//! Compares tables in `docs/` with the code. Several packages have a link to this file, so that
//! their tests also compile after publication.

use std::path::Path;
use std::{env, fs};

/// Checks that `expected` is between the marks of `name` on a page. With `UPDATE_DOCS=1`, it is
/// written there instead.
pub(crate) fn assert_doc_table(page: &str, name: &str, expected: &str) {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let Some(file) = package
        .ancestors()
        .map(|folder| folder.join(page))
        .find(|file| file.exists())
    else {
        return println!("skipped: {page} is not a part of this package");
    };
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
            "{page} is out of date: UPDATE_DOCS=1 cargo test docs -- --include-ignored"
        );
    }
}
