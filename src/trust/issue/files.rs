//! All-or-nothing file creation that never overwrites an existing file.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use zeroize::Zeroizing;

use super::IssueError;
use crate::load::FILE_LEN_MAX;

/// A set of new files to be written together.
#[derive(Default)]
pub struct FileBatch(Vec<NewFile>);

struct NewFile {
    path: PathBuf,
    text: Zeroizing<String>,
    #[cfg_attr(not(unix), expect(dead_code, reason = "only Unix has modes"))]
    mode: u32,
}

impl FileBatch {
    /// Adds a world-readable file, such as a certificate.
    pub fn add(&mut self, path: PathBuf, text: String) {
        self.push(path, Zeroizing::new(text), 0o644);
    }

    /// Adds a file that only its owner can read, such as a private key.
    pub fn add_secret(&mut self, path: PathBuf, text: Zeroizing<String>) {
        self.push(path, text, 0o600);
    }

    fn push(&mut self, path: PathBuf, text: Zeroizing<String>, mode: u32) {
        self.0.push(NewFile { path, text, mode });
    }

    /// Writes all of the files, creating parent directories as needed.
    ///
    /// # Errors
    ///
    /// Returns [`IssueError::Exists`] if a file is already there, [`IssueError::TooLarge`] if
    /// nodes couldn't load one, or [`IssueError::Write`] on an I/O error. Any files and directories
    /// created so far are removed again.
    pub fn write(&self) -> Result<(), IssueError> {
        let mut created = CreatedFiles::default();
        for file in &self.0 {
            created.create_parent_dirs(&file.path)?;
            created.create_file(file)?;
        }
        created.0.clear();
        Ok(())
    }
}

/// Tracks newly created files and directories, and removes them on drop.
#[derive(Default)]
struct CreatedFiles(Vec<PathBuf>);

impl CreatedFiles {
    fn create_parent_dirs(&mut self, file: &Path) -> Result<(), IssueError> {
        let is_missing = |path: &&Path| !path.as_os_str().is_empty() && !path.exists();
        let missing = file.ancestors().skip(1).take_while(is_missing);
        for path in missing.collect::<Vec<_>>().into_iter().rev() {
            fs::create_dir(path).map_err(|cause| write_error(path, cause))?;
            self.0.push(path.to_owned());
        }
        Ok(())
    }

    fn create_file(&mut self, file: &NewFile) -> Result<(), IssueError> {
        if file.text.len() as u64 > FILE_LEN_MAX {
            let file = file.path.clone();
            return Err(IssueError::TooLarge { file });
        }
        let mut options = OpenOptions::new();
        options.write(true).create_new(true);
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, file.mode);
        let mut open = options
            .open(&file.path)
            .map_err(|cause| match cause.kind() {
                io::ErrorKind::AlreadyExists => IssueError::Exists {
                    file: file.path.clone(),
                },
                _ => write_error(&file.path, cause),
            })?;
        self.0.push(file.path.clone());
        let written = open
            .write_all(file.text.as_bytes())
            .and_then(|()| open.sync_all());
        written.map_err(|cause| write_error(&file.path, cause))
    }
}

impl Drop for CreatedFiles {
    fn drop(&mut self) {
        // `remove_dir` leaves a directory alone if someone else has put files in it.
        for path in self.0.iter().rev() {
            let _ = fs::remove_file(path).or_else(|_| fs::remove_dir(path));
        }
    }
}

fn write_error(path: &Path, cause: io::Error) -> IssueError {
    IssueError::Write {
        file: path.to_owned(),
        cause,
    }
}
