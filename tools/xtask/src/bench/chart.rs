//! Plots as SVG: bars that show how much more or less than the first server the others need or give.
//!
//! ```text
//!   SET, pipeline 1    ====================|          the line: as much as the first server
//!   SET, pipeline 16   ========            |
//! ```

const WIDTH: usize = 760;
/// Space for the names of rows.
const LABELS_WIDTH: usize = 230;
/// Space behind the longest bar for its number.
const NUMBERS_WIDTH: usize = 40;
const BAR_HEIGHT: usize = 9;
const GAP: usize = 7;
/// Where the first row begins.
const TOP: usize = 62;

/// Readable on light and on dark pages. The last server has the strongest colour.
const STYLE: &str = "\
text { font: 11px sans-serif; fill: #333 } .title { font-size: 14px; font-weight: bold } .line { stroke: #666 } \
.other { fill: #a8b3bd } .next { fill: #d9a94e } .third { fill: #7aa6d6 } .last { fill: #23805a } \
@media (prefers-color-scheme: dark) { text { fill: #ddd } .line { stroke: #bbb } .other { fill: #66727d } .last { fill: #4dbb8c } }";

/// `rows`: a name, and the figure of each server in the order of `names`.
pub(super) fn bars(title: &str, names: &[String], rows: &[(String, Vec<f64>)]) -> String {
    let (Some((first, others)), true) = (names.split_first(), names.len() > 1) else {
        return String::new();
    };
    let relative = |values: &[f64]| -> Vec<f64> {
        values.iter().skip(1).map(|value| value / values[0]).collect()
    };
    let rows: Vec<(&str, Vec<f64>)> =
        rows.iter().map(|(name, values)| (name.as_str(), relative(values))).collect();
    let longest = rows.iter().flat_map(|(_, values)| values).copied().fold(1.0, f64::max);
    let scale = (WIDTH - LABELS_WIDTH - NUMBERS_WIDTH) as f64 / longest;
    let height = TOP + rows.len() * (others.len() * BAR_HEIGHT + GAP) + GAP;
    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{WIDTH}\" height=\"{height}\" \
         viewBox=\"0 0 {WIDTH} {height}\" role=\"img\">\n<title>{0}</title>\n<style>{STYLE}</style>\n\
         <text class=\"title\" x=\"0\" y=\"16\">{0}</text>\n",
        escaped(title)
    );
    let class = |at: usize| match at {
        _ if at + 1 == others.len() => "last",
        0 => "other",
        1 => "next",
        _ => "third",
    };
    let mut x = LABELS_WIDTH;
    for (at, name) in others.iter().enumerate() {
        svg += &format!(
            "<rect class=\"{}\" x=\"{x}\" y=\"28\" width=\"9\" height=\"9\"/><text x=\"{}\" y=\"37\">{}</text>\n",
            class(at),
            x + 14,
            escaped(name)
        );
        x += 40 + 7 * name.len();
    }
    let mut y = TOP;
    for (name, values) in &rows {
        let middle = y + (others.len() * BAR_HEIGHT) / 2 + 4;
        let end = LABELS_WIDTH - 8;
        svg += &format!(
            "<text x=\"{end}\" y=\"{middle}\" text-anchor=\"end\">{}</text>\n",
            escaped(name)
        );
        for (at, value) in values.iter().enumerate() {
            let (class, width) = (class(at), value * scale);
            svg += &format!(
                "<rect class=\"{class}\" x=\"{LABELS_WIDTH}\" y=\"{y}\" width=\"{width:.1}\" height=\"{}\"/>\
                 <text x=\"{:.1}\" y=\"{}\">{value:.2}</text>\n",
                BAR_HEIGHT - 1,
                LABELS_WIDTH as f64 + width + 4.0,
                y + BAR_HEIGHT - 1
            );
            y += BAR_HEIGHT;
        }
        y += GAP;
    }
    let line = LABELS_WIDTH as f64 + scale;
    svg += &format!(
        "<line class=\"line\" x1=\"{line:.1}\" x2=\"{line:.1}\" y1=\"{}\" y2=\"{y}\"/>\
         <text x=\"{line:.1}\" y=\"{}\" text-anchor=\"middle\">{}</text>\n</svg>\n",
        TOP - 6,
        TOP - 9,
        escaped(first)
    );
    svg
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_server_but_the_first_has_a_bar_in_each_row() {
        let names = ["redis-server", "a<b", "Pollux"].map(str::to_owned);
        let rows =
            [("SET".to_owned(), vec![2.0, 4.0, 1.0]), ("GET".to_owned(), vec![1.0, 1.0, 0.5])];
        let svg = bars("CPU time", &names, &rows);
        assert_eq!(svg.matches("<rect").count(), 2 + 2 * 2);
        assert!(svg.contains(">2.00<") && svg.contains(">0.50<") && svg.contains("a&lt;b"));
        // The longest bar and its number fit.
        assert!(svg.contains("width=\"490.0\""), "{svg}");
        assert_eq!(bars("CPU time", &names[..1], &[]), "");
    }
}
