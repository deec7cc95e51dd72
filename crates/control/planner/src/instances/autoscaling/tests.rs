//! The steps of autoscaling under loads that are given second by second.

use super::*;

const SHARDS: Option<Bounds> = Some(Bounds { min: 1, max: 4 });

/// Shards of 100 MiB, which shrink after 100 s.
fn policy(shards: Option<Bounds>, maxmemory: Option<Bounds>) -> Autoscaling {
    Autoscaling { shards, maxmemory, shrink_after_seconds: 100, ..Autoscaling::default() }
}

/// The steps as `second:shards` or `second:MiB`. `load` gives MiB of data and percent of a core. Fails if the data ever does not fit.
fn steps(policy: Autoscaling, seconds: u64, load: impl Fn(u64) -> (u64, u64)) -> String {
    let (mut watch, mut steps) = (Watch::default(), Vec::new());
    let mut size = Size { shards: 1, maxmemory: 100 * MIB };
    for second in 0..seconds {
        let ((mib, cpu), now) = (load(second), Tick(0).plus_ms(second * 1000));
        assert!(mib * MIB < size.shards * size.maxmemory, "full in second {second}: {steps:?}");
        let sample = Sample {
            policy,
            size,
            data_bytes: mib * MIB,
            peak_bytes: mib * MIB,
            base_bytes: MIB,
            cpu_percent: Some(cpu),
            is_scaling: false,
            may_shrink: true,
        };
        let Some(step) = watch.look(Some(&sample), now) else { continue };
        watch.note(step.sizes.first().copied(), now);
        if let Some(next) = step.sizes.first() {
            steps.push(match next.shards == size.shards {
                true => format!("{second}:{}M", next.maxmemory / MIB),
                false => format!("{second}:{}", next.shards),
            });
            size = *next;
        }
    }
    steps.join(" ")
}

#[test]
fn shards_follow_the_data_up_quickly_and_down_slowly() {
    let load = |second: u64| (if second < 400 { second.min(250) } else { 10 }, 5);
    assert_eq!(steps(policy(SHARDS, None), 1000, load), "35:2 79:3 148:4 500:3 601:2 702:1");
}

#[test]
fn maxmemory_grows_before_shards_are_added_and_shrinks_after_they_are_gone() {
    let maxmemory = Some(Bounds { min: 100 * MIB, max: 200 * MIB });
    let load = |second: u64| (if second < 300 { second.min(200) } else { 10 }, 5);
    assert_eq!(
        steps(policy(SHARDS, maxmemory), 900, load),
        "35:200M 80:2 400:1 501:150M 602:112M 703:100M"
    );
}

#[test]
fn only_lasting_cpu_load_adds_shards() {
    let spikes = |second: u64| (1, if second.is_multiple_of(30) { 5 } else { 100 });
    assert_eq!(steps(policy(SHARDS, None), 300, spikes), "");
    assert_eq!(steps(policy(SHARDS, None), 300, |_| (1, 100)), "30:2");
}

#[test]
fn no_steady_load_causes_steps_in_both_directions() {
    for (mib, cpu) in
        (1..100).step_by(7).flat_map(|mib| (0..300).step_by(13).map(move |cpu| (mib, cpu)))
    {
        let steps = steps(policy(SHARDS, None), 400, |_| (mib, cpu));
        let sizes =
            Vec::from_iter(steps.split_whitespace().map(|it| it.split_once(':').unwrap().1));
        assert!(sizes.is_sorted(), "{mib} MiB, {cpu} %: {steps}");
    }
}

#[test]
fn a_load_that_comes_and_goes_keeps_the_larger_size() {
    let load = |second: u64| (1, if second % 200 < 50 { 100 } else { 5 });
    assert_eq!(steps(policy(SHARDS, None), 3000, load), "30:2 150:1 230:2");
}

#[test]
fn a_size_outside_of_the_bounds_is_corrected_at_once() {
    assert_eq!(steps(policy(Some(Bounds { min: 3, max: 4 }), None), 300, |_| (1, 5)), "0:3");
}
