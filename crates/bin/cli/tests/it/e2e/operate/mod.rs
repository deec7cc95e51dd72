//! Operating a cluster: people, figures, alarms, access rules, data, records.

mod access;
mod alarms;
mod browse;
mod collect;
mod login;
mod people;
mod records;
mod series;
