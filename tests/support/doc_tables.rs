//! Keeps the generated tables in `docs/` in sync with the code.

use std::sync::Mutex;
use std::{env, fs};

use crate::{read_between, read_file, repository};

/// Asserts that `page` contains `expected` between the markers for `name`. With `UPDATE_DOCS=1`,
/// updates the page instead.
#[track_caller]
pub fn assert_doc_table(page: &str, name: &str, expected: &str) {
    // Tests that share a page must not read it while another is rewriting it.
    static PAGES: Mutex<()> = Mutex::new(());
    let _guard = PAGES.lock();
    let begin = format!("<!-- {name}: written by a test -->\n");
    let end = format!("<!-- end of {name} -->\n");
    let found = read_between(page, &begin, &end);
    if env::var_os("UPDATE_DOCS").is_some() {
        let text = read_file(page).replacen(&format!("{begin}{found}"), &(begin + expected), 1);
        fs::write(repository().join(page), text).unwrap();
    } else {
        assert!(
            found == expected,
            "the {name:?} section of {page} is generated and out of date; make any edits in the \
             code, then run `UPDATE_DOCS=1 cargo test docs -- --include-ignored`"
        );
    }
}
