//! Tests that the table of contents lists every page, and that every link points to an existing
//! page and heading.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

use phalanx_test_support::repository;
use regex_lite::Regex;

use super::page::{MarkdownPage, pages};

#[test]
fn book_summary_lists_every_page_once() {
    let contents = MarkdownPage::open("docs/SUMMARY.md");
    let listed = links(&contents);
    for MarkdownPage { file, .. } in pages() {
        if let Some(path) = file.strip_prefix("docs/")
            && file != contents.file
        {
            assert!(
                listed.iter().filter(|(_, link)| link == path).count() == 1,
                "list {file} once in docs/SUMMARY.md, or move it out of `docs`"
            );
        }
    }
}

#[test]
fn book_links_resolve_to_pages_and_headings() {
    let mut pages = pages();
    let outside_book = [
        "ARCHITECTURE.md",
        "src/README.md",
        "src/simulation/tests/whole_nodes/GUARANTEES.md",
        "tests/README.md",
    ];
    pages.extend(outside_book.map(MarkdownPage::open));
    let headings: BTreeMap<&str, Vec<String>> = pages
        .iter()
        .map(|page| (page.file.as_str(), headings(page)))
        .collect();
    let mut wrong = Vec::new();
    let mut count = 0;
    for page in &pages {
        for (line, link) in links(page) {
            count += 1;
            let error = link_error(&page.file, &link, &headings);
            wrong.extend(error.map(|error| format!("{}:{line}: {link}: {error}", page.file)));
        }
    }
    assert!(wrong.is_empty(), "fix these links:\n{}", wrong.join("\n"));
    assert!(count > 100, "expected over 100 links, found {count}");
}

/// Describes what's wrong with a link on the page `from`, or returns `None` if it's valid.
fn link_error(from: &str, link: &str, headings: &BTreeMap<&str, Vec<String>>) -> Option<String> {
    let (path, anchor) = link.split_once('#').map_or((link, None), |(path, anchor)| {
        (path, Some(anchor.to_owned()))
    });
    let target = match path {
        "" => PathBuf::from(from),
        path => match resolved(&Path::new(from).parent().unwrap().join(path)) {
            Some(target) => target,
            None => return Some("out of the repository".to_owned()),
        },
    };
    let target = target.to_str().unwrap();
    if !repository().join(target).exists() {
        return Some(format!("there is no {target}"));
    }
    // Pages in the book may only link within the book.
    if from.starts_with("docs/") && !target.starts_with("docs/") {
        return Some("the book can't link outside `docs`; give the path as code".to_owned());
    }
    let anchor = anchor?;
    match headings.get(target) {
        Some(headings) if headings.contains(&anchor) => None,
        _ => Some(format!("{target} has no such heading")),
    }
}

/// Resolves `.` and `..`, returning `None` if the path escapes the repository.
fn resolved(path: &Path) -> Option<PathBuf> {
    let mut resolved = PathBuf::new();
    for component in path.components() {
        match component {
            Component::ParentDir if !resolved.pop() => return None,
            Component::Normal(part) => resolved.push(part),
            _ => {}
        }
    }
    Some(resolved)
}

/// Returns a page's relative links and their line numbers.
fn links(page: &MarkdownPage) -> Vec<(usize, String)> {
    let link = Regex::new(r#"\]\(([^)\s]+)\)|(?:src|href)="([^"]+)""#).unwrap();
    let mut links = Vec::new();
    for (number, line) in page.prose() {
        for found in link.captures_iter(&line) {
            let target = found.get(1).or_else(|| found.get(2)).unwrap().as_str();
            if !target.contains("://") {
                links.push((number, target.to_owned()));
            }
        }
    }
    links
}

/// Returns the anchors that mdBook and GitHub generate for a page's headings.
fn headings(page: &MarkdownPage) -> Vec<String> {
    let mut seen: BTreeMap<String, usize> = BTreeMap::new();
    let mut is_code = false;
    let mut headings = Vec::new();
    for line in page.text.lines() {
        is_code ^= line.trim_start().starts_with("```");
        let heading = line.trim_start_matches('#');
        if is_code || heading.len() == line.len() || !heading.starts_with(' ') {
            continue;
        }
        let kept = |c: char| match c {
            ' ' => Some('-'),
            c if c.is_alphanumeric() || "-_".contains(c) => Some(c.to_ascii_lowercase()),
            _ => None,
        };
        let anchor: String = heading.trim().chars().filter_map(kept).collect();
        let count = seen.entry(anchor.clone()).or_default();
        *count += 1;
        headings.push(match *count {
            1 => anchor,
            count => format!("{anchor}-{}", count - 1),
        });
    }
    headings
}
