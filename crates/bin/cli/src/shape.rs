//! What an instance is made of: its edition, and how many shards, proxies and replicas it has.

use api::Edition;
use clap::Args;
use protocol::parameters::is_without_effect;
use serde::{Deserialize, Serialize};

use crate::args::value::{keyword, number};
use crate::out::Trouble;

/// Of the cluster edition, unless something else is said.
const SHARDS_DEFAULT: u16 = 3;
const PROXIES_DEFAULT: u16 = 2;

/// As a person asks for it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Args)]
pub(crate) struct ShapeArgs {
    /// `standard` (a master and its replicas), `single` (one node) or `cluster` (shards behind proxies) [default: standard]
    #[arg(long, value_parser = edition)]
    pub(crate) edition: Option<Edition>,
    /// Replicas of each master, 1 to 5; edition cluster: 0 to 5 [default: 1; edition single: 0]
    #[arg(long, value_name = "N", value_parser = number::<u8>(0..=5, 1))]
    pub(crate) replicas: Option<u8>,
    /// Shards of the cluster edition, 1 to 1024: each has a master and a part of the keys [default: 3]
    #[arg(long, value_name = "N", value_parser = number::<u16>(1..=1024, 3))]
    pub(crate) shards: Option<u16>,
    /// Proxies of the cluster edition, 1 to 1024: clients connect to any of them [default: 2]
    #[arg(long, value_name = "N", value_parser = number::<u16>(1..=1024, 2))]
    pub(crate) proxies: Option<u16>,
}

/// With the defaults of the edition.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Shape {
    pub(crate) edition: Edition,
    pub(crate) replicas: u8,
    /// Of the cluster edition, as `proxies`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) shards: Option<u16>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) proxies: Option<u16>,
}

impl ShapeArgs {
    /// Refuses what does not fit the edition.
    pub(crate) fn complete(self) -> Result<Shape, Trouble> {
        let edition = self.edition.unwrap_or_default();
        let is_cluster = edition == Edition::Cluster;
        let said = [("--shards", self.shards), ("--proxies", self.proxies)];
        if let Some((option, _)) = said.iter().find(|(_, said)| said.is_some() && !is_cluster) {
            return Err(Trouble::usage(
                format!(
                    "{option} is for the cluster edition, and this would be the {edition} edition"
                ),
                format!("add --edition cluster, or leave out {option}"),
            ));
        }
        let replicas = match (edition, self.replicas) {
            (Edition::Single, None | Some(0)) => 0,
            (Edition::Single, Some(n)) => {
                return Err(Trouble::usage(
                    format!("a single-node instance has no replicas, and --replicas says {n}"),
                    "leave out --replicas, or use --edition standard",
                ));
            }
            (Edition::Standard, Some(0)) => {
                return Err(Trouble::usage(
                    "a standard instance has 1 to 5 replicas, and --replicas says 0",
                    "use --edition single for one node",
                ));
            }
            (Edition::Standard | Edition::Cluster, replicas) => replicas.unwrap_or(1),
        };
        Ok(Shape {
            edition,
            replicas,
            shards: is_cluster.then(|| self.shards.unwrap_or(SHARDS_DEFAULT)),
            proxies: is_cluster.then(|| self.proxies.unwrap_or(PROXIES_DEFAULT)),
        })
    }
}

pub(crate) fn edition(text: &str) -> Result<Edition, String> {
    match keyword(text).as_str() {
        "standard" => Ok(Edition::Standard),
        "single" => Ok(Edition::Single),
        "cluster" => Ok(Edition::Cluster),
        _ => Err("standard, single or cluster".into()),
    }
}

/// A warning that lists the parameters without effect among `names`; `None` if there are none.
pub(crate) fn without_effect<'n>(names: impl Iterator<Item = &'n str>) -> Option<String> {
    let names: Vec<&str> = names.filter(|name| is_without_effect(name)).collect();
    let names = (!names.is_empty()).then(|| names.join(", "))?;
    Some(format!("no effect on an instance: {names} (`pollux help settings` says why)"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shape_has_the_defaults_of_its_edition() {
        use Edition::{Cluster, Single, Standard};
        let check = |said: ShapeArgs, expect: (Edition, u8, Option<u16>, Option<u16>)| {
            let shape = said.complete().unwrap();
            let found = (shape.edition, shape.replicas, shape.shards, shape.proxies);
            assert_eq!(found, expect, "{said:?}");
        };
        let none = ShapeArgs::default();
        check(none, (Standard, 1, None, None));
        check(ShapeArgs { edition: Some(Single), ..none }, (Single, 0, None, None));
        let cluster = ShapeArgs { edition: Some(Cluster), ..none };
        check(cluster, (Cluster, 1, Some(3), Some(2)));
        let said = ShapeArgs { replicas: Some(0), shards: Some(100), proxies: Some(1), ..cluster };
        check(said, (Cluster, 0, Some(100), Some(1)));
    }

    #[test]
    fn what_does_not_fit_the_edition_is_refused_with_a_way_out() {
        let none = ShapeArgs::default();
        let check = |said: ShapeArgs, what: &str, remedy: &str| {
            let trouble = said.complete().unwrap_err();
            assert!(trouble.is_usage);
            assert!(trouble.what.contains(what), "{trouble}");
            assert!(trouble.remedy.contains(remedy), "{trouble}");
        };
        check(ShapeArgs { shards: Some(3), ..none }, "--shards", "--edition cluster");
        let single = ShapeArgs { edition: Some(Edition::Single), ..none };
        check(ShapeArgs { proxies: Some(3), ..single }, "the single edition", "--edition cluster");
        check(ShapeArgs { replicas: Some(2), ..single }, "no replicas", "--edition standard");
        check(ShapeArgs { replicas: Some(0), ..none }, "1 to 5", "--edition single");
    }
}
