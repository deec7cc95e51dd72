//! The types in which [`super::topics`] describes measurements: topics, cases, bounds and figures (measured values).

use anyhow::Result;

use super::load::Load;
use super::setup::{Lab, Setup};

/// A group of related cases. Each topic is one section of the report.
pub(super) struct Topic {
    /// The word that selects this topic on the command line.
    pub(super) name: &'static str,
    pub(super) title: &'static str,
    /// Describes the conditions of the measurement, for readers of the report.
    pub(super) about: &'static str,
    pub(super) cases: fn(Size) -> Vec<Case>,
}

/// How much data and time a run takes.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Size {
    Quick,
    Normal,
    Large,
}

impl Size {
    pub(super) fn pick<T>(self, quick: T, normal: T, large: T) -> T {
        match self {
            Size::Quick => quick,
            Size::Normal => normal,
            Size::Large => large,
        }
    }

    /// `count`, or a hundredth of it in a quick run.
    pub(super) fn scale(self, count: u64) -> u64 {
        if self == Size::Quick { count.div_ceil(100) } else { count }
    }
}

/// One measurement, which runs the same work on several setups. Each setup gets a column, and the bounds apply to the last.
pub(super) struct Case {
    pub(super) name: String,
    pub(super) setups: Vec<Setup>,
    pub(super) work: Work,
    pub(super) rounds: u32,
    pub(super) bounds: Vec<Bound>,
    /// A requirement that this machine or this run does not meet. If set, the case is skipped.
    pub(super) lacks: Option<&'static str>,
}

type Procedure = Box<dyn Fn(&Lab, Setup) -> Result<Figures>>;

pub(super) enum Work {
    /// The loads to run, and the names of the metrics to report (see [`super::load`]).
    /// There is one load per setup, and the runner starts each setup.
    Loads(Vec<Load>, Vec<&'static str>),
    /// A function that runs one round. This function starts the setup, not the runner.
    Procedure(Procedure),
}

pub(super) struct Bound {
    pub(super) figure: &'static str,
    pub(super) limit: Limit,
    /// Whether the bound is only a goal. A missed goal is reported, and does not fail the run.
    pub(super) is_goal: bool,
    /// The smallest size at which the bound is checked. With less data, fixed costs dominate.
    pub(super) from: Size,
}

#[derive(Clone, Copy)]
pub(super) enum Limit {
    AtMost(f64),
    AtLeast(f64),
    /// At most this multiple of the same figure in the given setup.
    Times(f64, Setup),
    /// At most this multiple of the best figure of the other setups.
    TimesBest(f64),
}

impl Case {
    pub(super) fn load(
        name: impl Into<String>,
        setups: &[Setup],
        load: Load,
        figures: &[&'static str],
    ) -> Case {
        Case::new(name.into(), setups, Work::Loads(vec![load; setups.len()], figures.to_vec()))
    }

    pub(super) fn procedure(
        name: impl Into<String>,
        setups: &[Setup],
        round: impl Fn(&Lab, Setup) -> Result<Figures> + 'static,
    ) -> Case {
        Case::new(name.into(), setups, Work::Procedure(Box::new(round))).rounds(1)
    }

    pub(super) fn new(name: String, setups: &[Setup], work: Work) -> Case {
        Case { name, setups: setups.to_vec(), work, rounds: 3, bounds: Vec::new(), lacks: None }
    }

    pub(super) fn rounds(self, rounds: u32) -> Case {
        Case { rounds, ..self }
    }

    pub(super) fn needs(self, what: &'static str, is_there: bool) -> Case {
        Case { lacks: (!is_there).then_some(what), ..self }
    }

    pub(super) fn bound(self, figure: &'static str, limit: Limit) -> Case {
        self.bound_from(Size::Normal, figure, limit)
    }

    pub(super) fn bound_from(mut self, from: Size, figure: &'static str, limit: Limit) -> Case {
        self.bounds.push(Bound { figure, limit, is_goal: false, from });
        self
    }

    pub(super) fn goal(mut self, figure: &'static str, limit: Limit) -> Case {
        self.bounds.push(Bound { figure, limit, is_goal: true, from: Size::Normal });
        self
    }
}

/// Measurements of one setup. A name occurs once for each round that measured it.
///
/// A name ends with its unit. Less is better, unless that unit ends with `/s`.
#[derive(Clone, Default, Debug)]
pub(super) struct Figures(pub(super) Vec<(String, f64)>);

impl Figures {
    pub(super) fn add(&mut self, name: impl Into<String>, value: f64) {
        self.0.push((name.into(), value));
    }

    pub(super) fn values(&self, name: &str) -> Vec<f64> {
        self.0.iter().filter(|(its, _)| its == name).map(|(_, value)| *value).collect()
    }
}

impl<const N: usize> From<[(&str, f64); N]> for Figures {
    fn from(figures: [(&str, f64); N]) -> Figures {
        Figures(figures.map(|(name, value)| (name.to_owned(), value)).to_vec())
    }
}
