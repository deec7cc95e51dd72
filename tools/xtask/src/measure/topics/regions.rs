//! Measures global instances with large data, on loopback: joins under load, costs, and outages of regions.
//!
//! A case fails if a write is refused or lost, or if the regions end with different data.

use std::fs;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use testkit::client::Response;
use testkit::cluster::list;
use testkit::dataset::Dataset;
use testkit::site::Site;
use testkit::wait::within;
use testkit::workload::{Seen, Workload, look};

use crate::measure::case::Limit::{AtLeast, AtMost};
use crate::measure::case::{Case, Figures, Size, Topic};
use crate::measure::deployment::{Deployment, TIMEOUT, ask, timed};
use crate::measure::load::{Data, Load, NODE_CPU};
use crate::measure::meters::{Reading, with_descendants};
use crate::measure::setup::{Lab, POLLUX, Setup, Shape};

pub(super) const REGIONS: Topic = Topic {
    name: "regions",
    title: "Regions",
    about: "All regions run on one machine. A ratio compares a region with an instance that has no other regions.",
    cases,
};

const JOIN: &str = "seconds to join with the data";
const IDLE_OPS: &str = "ops that idle regions send";
const MEMORY_AT_REST: &str = "memory at rest, ratio";
const MEMORY_AWAY: &str = "memory if all keys change while a region is away, ratio";
const CHANNEL_RATE: &str = "SETs that a second of CPU time replicates";
const SET_CPU: &str = "master's CPU time for a SET, ratio";
const SET_16_CPU: &str = "the same at pipeline 16";

fn cases(size: Size) -> Vec<Case> {
    let standard = POLLUX.shaped(Shape::Standard);
    let (keys, log_mib) = (size.scale(2_000_000), size.pick(4, 256, 2048));
    let dataset = Dataset { keys, fields: 0 };
    vec![
        Case::procedure(format!("join, {keys} keys"), &[standard], move |lab, setup| {
            joins(&start(lab, setup, ["a", "b", "c"])?, dataset)
        })
        .goal(JOIN, AtMost(19.5)),
        Case::procedure(
            format!("absence, {log_mib} MiB of log"),
            &[standard],
            move |lab, setup| absence(start(lab, setup, ["a", "b"])?, log_mib << 20),
        ),
        Case::procedure("shut-out", &[standard], |lab, setup| {
            shut_out(&start(lab, setup, ["a", "b"])?)
        })
        .needs("more time than a quick run has", size != Size::Quick),
        Case::procedure("costs", &[standard.with("--edition single")], move |lab, setup| {
            costs(&start(lab, setup, ["a", "b", "alone"])?, dataset, lab.size)
        })
        .bound_from(Size::Quick, IDLE_OPS, AtMost(0.0))
        .bound(MEMORY_AT_REST, AtMost(1.05))
        .bound(MEMORY_AWAY, AtMost(2.0))
        .bound(CHANNEL_RATE, AtLeast(200_000.0))
        .bound(SET_CPU, AtMost(1.3)),
    ]
}

fn start<const N: usize>(
    lab: &Lab,
    setup: Setup,
    names: [&'static str; N],
) -> Result<[Deployment; N]> {
    let all = names.map(|name| Deployment::start(lab, setup.shaped(Shape::Region(name))));
    let all = all.into_iter().collect::<Result<Vec<_>>>()?;
    all.try_into().ok().context("each name has a region")
}

/// Creates a global instance, and returns the token with which other regions join.
fn create(site: &Site) -> String {
    site.run_line("global create default --instance default");
    site.run_line("global token default").trim().to_owned()
}

fn join(site: &Site, token: &str) -> String {
    site.run_line(&format!("global join {token} --instance default"))
}

fn status(site: &Site) -> Value {
    site.get("/v1/global/default").unwrap_or_default()
}

fn members(site: &Site) -> Vec<Value> {
    list(&status(site)["regions"]).iter().map(|region| region["member"].clone()).collect()
}

fn wait(site: &Site, what: &str, mut is_so: impl FnMut(&Value) -> bool) -> Result<()> {
    let look = || is_so(&status(site)).then_some(());
    within(TIMEOUT, Duration::from_millis(100), what, look)
        .with_context(|| site.run_line("global status default"))
}

/// Waits until each region has all writes so far, and has dropped their stamps (the metadata that resolves conflicts).
fn settle(sites: &[&Site]) -> Result<()> {
    let is_at_rest = |status: &Value| {
        let own = list(&status["regions"]).iter().find(|it| it["name"] == status["region"]);
        own.is_some_and(|it| it["state"] == "active" && it["metrics"]["stamped_keys"] == 0)
    };
    // A status is up to a second old.
    sleep(Duration::from_secs(1));
    sites.iter().try_for_each(|site| wait(site, "the region is at rest", is_at_rest))
}

fn verify(sites: &[&Site]) -> Result<()> {
    settle(sites)?;
    sites[0].run_line("global verify default");
    Ok(())
}

/// Measures two joins: region B, which has the data, joins the empty region A. Then the nearly empty C joins them.
fn joins(regions: &[Deployment; 3], dataset: Dataset) -> Result<Figures> {
    let sites @ [a, b, c] = regions.each_ref().map(Deployment::site);
    dataset.fill(&mut b.client());
    let (token, mut figures, mut longest) = (create(a), Figures::default(), Duration::ZERO);
    let mut loads = vec![Workload::start(&a.endpoint(), "a", 1)];
    for (site, name, figure) in [(b, "b", JOIN), (c, "c", "seconds for a third region to join")] {
        loads.push(Workload::start(&site.endpoint(), name, 1));
        let longest_pause = || {
            loads.iter().for_each(Workload::go_on);
            loads.iter().map(|load| load.oracle.take_longest_gap()).max().unwrap_or_default()
        };
        longest_pause();
        figures.add(figure, timed(|| Ok(join(site, &token)))?);
        longest = longest.max(longest_pause());
    }
    figures.add("longest pause of a writer, ms", longest.as_secs_f64() * 1e3);
    let seen = Vec::from_iter(loads.into_iter().map(Workload::stop));
    ensure!(
        seen.iter().all(|seen| seen.error_count() + seen.disconnected() == 0),
        "a write is refused, or a connection is lost: {:?}\n{}",
        Vec::from_iter(seen.iter().flat_map(Seen::errors)),
        sites.map(Site::everything_printed).concat()
    );
    settle(&sites)?;
    for site in sites {
        let held = look(&mut site.client(), dataset, &seen);
        ensure!(held.is_clean(), "a write is lost or doubled: {held:?}");
    }
    verify(&sites).map(|()| figures)
}

/// A region that was down catches up from the log.
fn absence([a, mut b]: [Deployment; 2], log_bytes: u64) -> Result<Figures> {
    join(b.site(), &create(a.site()));
    let before = members(a.site());
    b.site_mut().kill_all();
    Data { keys: 10_000, ..Data::new("SET key:{key} {16K}", log_bytes >> 14) }.fill(a.port)?;
    ask(&mut a.client()?, "SET last 1")?;
    let seconds = timed(|| {
        b.site_mut().up(&[]);
        let last = || b.client().and_then(|mut client| ask(&mut client, "GET last"));
        wait(a.site(), "the last write arrives", |_| matches!(last(), Ok(Response::Bulk(_))))
    })?;
    ensure!(members(a.site()) == before, "the region has joined again, with a full copy");
    verify(&[a.site(), b.site()])?;
    Ok([("seconds to catch up", seconds)].into())
}

/// Measures the return of a region that was shut out, because the stamps kept for it exceeded the other region's memory.
fn shut_out(regions: &[Deployment; 2]) -> Result<Figures> {
    let sites @ [a, b] = regions.each_ref().map(Deployment::site);
    a.run_line("instance set default maxmemory=128mb");
    ask(&mut a.client(), "MSET gone-in-a 1 gone-in-b 1 counter:0 10")?;
    join(b, &create(a));
    let before = members(a);
    a.run_line("global pause default");
    wait(b, "the pause", |it| list(&it["channels"]).iter().all(|it| it["phase"] == "paused"))?;
    ask(&mut a.client(), "DEL gone-in-a")?;
    for command in ["DEL gone-in-b", "INCRBY counter:0 100", "SET new-in-b 1"] {
        ask(&mut b.client(), command)?;
    }
    // The stamps of these counters exceed `maxmemory`, and their data does not.
    Data::new("INCR counter:{n}", 400_000).fill(a.port())?;
    wait(a, "the shut-out", |status| status["regions"][1]["state"] != "active")?;
    let seconds = timed(|| {
        a.run_line("global resume default");
        wait(a, "the return", |status| status["regions"][1]["state"] == "active")
    })?;
    ensure!(members(a) != before, "the region has kept its timeline");
    verify(&sites)?;
    // The DEL of the region that was shut out is set aside, that is, not applied.
    let text = |text: &str| Response::Bulk(text.into());
    let expected = Response::Array(vec![Response::Null, text("1"), text("111"), text("1")]);
    for site in sites {
        let values = ask(&mut site.client(), "MGET gone-in-a gone-in-b counter:0 new-in-b")?;
        ensure!(values == expected, "after the return: {values:?}");
    }
    Ok([("seconds to return", seconds)].into())
}

fn costs(regions: &[Deployment; 3], dataset: Dataset, size: Size) -> Result<Figures> {
    let ([a, b, alone], mut figures) =
        (regions.each_ref().map(Deployment::site), Figures::default());
    let fill = || [a, alone].into_iter().for_each(|site| dataset.fill(&mut site.client()));
    let sent = |status: &Value| -> u64 {
        list(&status["channels"]).iter().filter_map(|it| it["sent_ops"].as_u64()).sum()
    };
    join(b, &create(a));
    fill();
    settle(&[a, b])?;
    let at_rest = sent(&status(a));
    ensure!(at_rest >= dataset.keys, "the status does not count the ops that were sent");
    sleep(Duration::from_secs(size.pick(2, 10, 10)));
    figures.add(IDLE_OPS, sent(&status(a)).abs_diff(at_rest) as f64);
    figures.add(MEMORY_AT_REST, used_memory(a)? / used_memory(alone)?);

    a.run_line("global pause default");
    fill();
    figures.add(MEMORY_AWAY, used_memory(a)? / used_memory(alone)?);

    // The sender, the gateway and the receiving master.
    let pids = [vec![sender_pid(a)?, regions[1].master_pid()], b.pids_of("config")].concat();
    let (before, until) = (Reading::take(&pids), sent(&status(a)) + dataset.keys);
    a.run_line("global resume default");
    wait(a, "the writes are sent", |status| sent(status) >= until)?;
    let seconds = Reading::take(&pids).since(&before, |it| it.cpu);
    figures.add(CHANNEL_RATE, dataset.keys as f64 / seconds);
    settle(&[a, b])?;

    for (figure, pipeline, requests) in [(SET_CPU, 1, 200_000), (SET_16_CPU, 16, 1_000_000)] {
        let requests = size.scale(requests);
        let load =
            Load::of_redis_benchmark("SET key:{key} {64}", 1_000_000, requests).pipeline(pipeline);
        let cpu = |at: usize| {
            anyhow::Ok(load.measure(&regions[at], requests, &[NODE_CPU])?.values(NODE_CPU)[0])
        };
        for _ in 0..size.pick(1, 3, 5) {
            let global = cpu(0)?;
            settle(&[a])?;
            figures.add(figure, global / cpu(2)?);
        }
    }
    Ok(figures)
}

/// `used_memory` without the buffers for the newest 16 MiB of the log. They vary by up to that much with the batch sizes.
fn used_memory(site: &Site) -> Result<f64> {
    let field = |name| site.client().info_field::<f64>("memory", name);
    Ok(field("used_memory")? - field("mem_replication_backlog")?)
}

/// Returns the pid of the site's `transfer --channels` process.
/// Its command line does not name the site's directory, so this searches the agent's descendants.
fn sender_pid(site: &Site) -> Result<u32> {
    let is_sender = |pid: &u32| {
        let line = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        line.contains("transfer\0--channels")
    };
    let mut pids = with_descendants(&site.pids_of("agent")).into_iter();
    pids.find(is_sender).context("no process runs the channels")
}
