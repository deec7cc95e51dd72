//! docs/SUMMARY.md, from which mdBook builds a site: the sections and pages of docs/README.md.

use std::fs;

#[test]
fn the_page_is_current() {
    let index = fs::read_to_string(crate::root().join("docs/README.md")).unwrap();
    let mut summary = "\n[The manual](README.md)\n".to_owned();
    for line in index.lines() {
        if let Some(title) = line.strip_prefix("## ") {
            summary += &format!("\n# {title}\n\n");
        } else if let Some((link, _)) = line.strip_prefix("- ").and_then(|it| it.split_once(".md)"))
            && !link.contains("../")
        {
            summary += &format!("- {link}.md)\n");
        }
    }
    super::check("SUMMARY.md", &summary);
}
