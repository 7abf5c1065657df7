//! Renders pages in a real headless browser, so that tests can inspect them after their scripts
//! have run.

use std::io;
use std::path::Path;
use std::process::Output;

use phalanx_test_support::{isolated_command, repository, skip};
use tempfile::TempDir;

const NAMES: [&str; 4] = ["chromium", "chromium-browser", "google-chrome", "chrome"];

/// Saves a screenshot to the directory named by `PHALANX_PICTURES`, if it is set.
///
/// To update the screenshots in the book, run `PHALANX_PICTURES=docs/pictures .ci/run book`.
pub(crate) fn save_screenshot(name: &str, picture: &[u8]) {
    assert!(picture.starts_with(b"\x89PNG"));
    if let Some(directory) = std::env::var_os("PHALANX_PICTURES") {
        let directory = repository().join(directory);
        std::fs::create_dir_all(&directory).expect("failed to create the screenshot directory");
        std::fs::write(directory.join(format!("{name}.png")), picture)
            .expect("failed to save the screenshot");
    }
}

/// An installed browser.
pub(crate) struct HeadlessBrowser(&'static str);

impl HeadlessBrowser {
    /// Finds a usable browser, or reports a skip and returns `None`.
    pub(crate) fn find() -> Option<Self> {
        let found = NAMES.into_iter().map(Self).find(Self::is_usable);
        if found.is_none() {
            skip("the program chromium");
        }
        found
    }

    /// Tries a trivial page, since a snap can't read our temporary files even if it starts.
    fn is_usable(&self) -> bool {
        let dir = TempDir::new().unwrap();
        let file = dir.path().join("page.html");
        std::fs::write(&file, "<p>readable</p>").unwrap();
        let output = self.try_run(&["--dump-dom"], &file, "");
        output.is_ok_and(|it| String::from_utf8_lossy(&it.stdout).contains("<p>readable</p>"))
    }

    /// Returns the page's HTML after its scripts have run. `fragment` is the part of the URL after
    /// `#`.
    pub(crate) fn dump(&self, file: &Path, fragment: &str) -> String {
        let output = self.run(&["--dump-dom"], file, fragment);
        String::from_utf8(output.stdout).unwrap()
    }

    /// Runs the browser with name resolution disabled, so that it can only load `file`.
    fn try_run(&self, options: &[&str], file: &Path, fragment: &str) -> io::Result<Output> {
        let profile = TempDir::new().unwrap();
        isolated_command(self.0)
            .args([
                "--headless",
                "--no-sandbox",
                "--disable-gpu",
                "--disable-dev-shm-usage",
            ])
            .args(["--no-first-run", "--host-resolver-rules=MAP * ~NOTFOUND"])
            .arg(format!("--user-data-dir={}", profile.path().display()))
            .args(options)
            .arg(format!("file://{}#{fragment}", file.display()))
            .output()
    }

    fn run(&self, options: &[&str], file: &Path, fragment: &str) -> Output {
        let output = self
            .try_run(options, file, fragment)
            .expect("failed to start the browser");
        assert!(output.status.success(), "{output:?}");
        output
    }
}
