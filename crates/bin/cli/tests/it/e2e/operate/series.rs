//! What users see of figures: `pollux top`, charts.

use serde_json::Value;
use testkit::site::Site;
use testkit::wait::eventually;

use crate::POLLUX;

#[test]
fn figures_show_who_is_busy() {
    let site = Site::running(POLLUX, &[]);
    let mut client = site.client();
    let mut write = || {
        for _ in 0..100 {
            client.call(&[b"SET", b"k", b"v"]).unwrap();
        }
    };
    let top = eventually("a busy master", || {
        write();
        let output = site.pollux(&["top", "--json"]);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let top: Value = serde_json::from_slice(&output.stdout).unwrap();
        let ops = top["instances"][0]["ops_per_second"].as_f64();
        ops.is_some_and(|ops| ops > 10.0).then_some(top)
    });
    let (instance, busiest) = (&top["instances"][0], &top["processes"][0]);
    assert!(instance["name"] == "default" && busiest["role"] == "master", "{top}");
    assert!(busiest["p99_us"].as_f64() > Some(0.0), "{busiest}");
    assert_eq!(top["processes"].as_array().unwrap().len(), 2);
    // Without a terminal it prints once.
    let text = String::from_utf8(site.pollux(&["top", "default"]).stdout).unwrap();
    assert!(text.starts_with("INSTANCE") && text.contains("replica"), "{text}");
    let unknown = site.pollux(&["top", "nothing"]);
    let text = String::from_utf8_lossy(&unknown.stderr).into_owned();
    assert!(!unknown.status.success() && text.contains("there is no instance nothing"), "{text}");
    let console = site
        .printed()
        .split_whitespace()
        .find_map(|it| Some(it.strip_prefix("http://")?.split('/').next()?.to_owned()));
    let (_, page) = super::people::ask(&console.unwrap(), "GET /metrics", "", "");
    for name in ["pollux_command_calls_total{", "pollux_command_seconds_total{"] {
        assert!(
            page.lines()
                .any(|it| it.starts_with(name) && it.contains(r#"role="master",command="set"}"#)),
            "{page}"
        );
    }
    let chart = "/v1/metrics?subjects=instance/default&names=commands_write&points=2000";
    eventually("the writes in a chart", || {
        write();
        let answer = site.get(chart)?;
        let values = answer["series"][0]["values"].as_array()?;
        values.iter().any(|value| value.as_f64() > Some(10.0)).then_some(())
    });
}
