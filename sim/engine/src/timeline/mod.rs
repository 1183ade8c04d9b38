//! Renders a recorded run as one self-contained HTML page.
//!
//! ```text
//!  run::record_plan() ──► RunReport, [Recorded] ──data──► JSON ──html──► page.html with CSS, scripts and JSON
//!                       │           lanes     what each node was and did
//!                       │           marks     descriptions of single events
//!                       │           messages  frames, assembled from bytes; wire: their content
//!                       │           diagnosis the violation, described; properties: the meaning of each
//!                       └─text──► the verdict and the events that explain it, for a terminal
//! ```
//!
//! The page holds data only as JSON in a `<script type="application/json">`, in which `<` is escaped, and its script
//! writes text only as text, never as HTML, since values come from clients.

mod data;
mod diagnosis;
mod lanes;
mod marks;
mod messages;
mod properties;
mod recorded_run;
mod text;
mod wire;

use recorded_run::RecordedRun;

use crate::run::RunReportOf;
use crate::subject::Subject;
use crate::trace::Recorded;

#[doc(hidden)]
#[deprecated]
#[allow(deprecated)]
pub use crate::compat::timeline::*;

/// The page of a run that [`run::record_plan`](crate::run::record_plan) recorded. `commands` are suggestions for the
/// reader: each a description and a command line.
pub fn html<S: Subject>(report: &RunReportOf<S>, recorded: Vec<Recorded>, commands: &[(&str, String)]) -> String {
    draw::<S>(&RecordedRun::new::<S>(report, recorded), report, commands)
}

/// The verdict on a recorded run with the events that explain it, for a terminal, and its [`html`] page. `decided` is
/// the time range in which the violation became inevitable, in nanoseconds, if [`rewind`](crate::rewind) found one.
pub fn text_and_html<S: Subject>(
    report: &RunReportOf<S>,
    recorded: Vec<Recorded>,
    decided: Option<(u64, u64)>,
    commands: &[(&str, String)],
) -> (String, String) {
    let run = RecordedRun::new::<S>(report, recorded);
    (text::text(&run, decided), draw::<S>(&run, report, commands))
}

fn draw<S: Subject>(run: &RecordedRun, report: &RunReportOf<S>, commands: &[(&str, String)]) -> String {
    let data = data::data::<S>(run, report, commands);
    assemble(&data["title"].as_str().map_or_else(String::new, escape), &data.to_string())
}

/// Fills in the template, in one pass: inserted text is not searched for markers.
fn assemble(title: &str, json: &str) -> String {
    const PAGE: &str = include_str!("page.html");
    const CSS: &str = include_str!("page.css");
    const SCRIPTS: &str =
        concat!(include_str!("model.js"), include_str!("draw.js"), include_str!("lanes.js"), include_str!("page.js"),);
    let json = json.replace('<', "\\u003c");
    let mut page = String::with_capacity(PAGE.len() + CSS.len() + SCRIPTS.len() + json.len());
    let mut rest = PAGE;
    for (marker, text) in [("@title@", title), ("@style@", CSS), ("@data@", &json), ("@script@", SCRIPTS)] {
        let (before, after) = rest.split_once(marker).expect("the template has every marker once, in this order");
        page.push_str(before);
        page.push_str(text);
        rest = after;
    }
    page.push_str(rest);
    page
}

/// Escapes text for HTML.
fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

/// Nanoseconds as `4.123 s`.
fn seconds(ns: u64) -> String {
    format!("{}.{:03} s", ns / 1_000_000_000, ns / 1_000_000 % 1_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_cannot_close_the_script_element() {
        let page = assemble(&escape("<b>\"&"), r#"{"x":"</script><script>alert(1)</script>@script@<!--"}"#);
        assert!(page.contains("<title>&lt;b&gt;&quot;&amp;</title>"));
        assert!(page.contains(r#"{"x":"\u003c/script>\u003cscript>alert(1)\u003c/script>@script@\u003c!--"}"#));
        assert_eq!(page.matches("<script").count(), 2, "the data and the script");
        assert_eq!(page.matches("</script").count(), 2);
    }

    #[test]
    fn times_are_in_seconds() {
        assert_eq!(seconds(4_123_456_789), "4.123 s");
    }
}
