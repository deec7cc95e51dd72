//! `pollux spec`: sizes and limits of instances, under names.

use anyhow::Result;
use api::{ChangeSpec, Spec};
use base::text::size;
use comfy_table::CellAlignment::Right;

use super::connection::connect;
use crate::args;
use crate::out::{say, show, table, trimmed};

pub(crate) async fn spec(command: args::Spec) -> Result<()> {
    match command {
        args::Spec::List { at } => {
            let specs = connect(&at)?.specs().await;
            print(&specs?, at.json);
        }
        args::Spec::Show { name, at } => {
            let spec = connect(&at)?.spec(&name).await;
            print_one(&spec?, at.json);
        }
        args::Spec::Set(args) => {
            let change = ChangeSpec {
                memory: args.memory,
                shards: args.shards,
                replicas: args.replicas,
                proxies: args.proxies,
                connections: args.connections,
                bandwidth: args.bandwidth,
            };
            let spec = connect(&args.at)?.change_spec(&args.name, &change).await;
            print_one(&spec?, args.at.json);
        }
        args::Spec::Delete { name, at } => {
            connect(&at)?.delete_spec(&name).await?;
            say(format_args!("specification {name} is removed"));
        }
    }
    Ok(())
}

fn print_one(spec: &Spec, json: bool) {
    show(json, spec, text(std::slice::from_ref(spec)));
}

fn print(specs: &[Spec], json: bool) {
    show(json, &specs, text(specs));
}

fn text(specs: &[Spec]) -> String {
    let mut table = table(&[
        "SPEC",
        "EDITION",
        "MEMORY",
        "SHARDS",
        "REPLICAS",
        "PROXIES",
        "CONNECTIONS",
        "BANDWIDTH",
    ]);
    for column in 2..8 {
        let column = table.column_mut(column).expect("the header has eight columns");
        column.set_cell_alignment(Right);
    }
    // 0 is no bound.
    let or_none = |bound: u64, text: String| if bound == 0 { "-".to_owned() } else { text };
    for spec in specs {
        table.add_row([
            spec.name.clone(),
            spec.edition().to_string(),
            size(spec.memory as f64),
            spec.shards.to_string(),
            spec.replicas.to_string(),
            spec.proxies.to_string(),
            or_none(spec.connections.into(), spec.connections.to_string()),
            or_none(spec.bandwidth, format!("{}/s", size(spec.bandwidth as f64))),
        ]);
    }
    trimmed(&table)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_specification_is_a_line() {
        let large = Spec::builtin().into_iter().find(|spec| spec.name == "cluster-64g-8");
        let mut large = large.unwrap();
        let row = |spec: &Spec| {
            let text = text(std::slice::from_ref(spec));
            text.lines().nth(1).unwrap().split_whitespace().collect::<Vec<_>>().join(" ")
        };
        assert_eq!(row(&large), "cluster-64g-8 cluster 64 GiB 8 1 4 80000 800 MiB/s");
        (large.connections, large.bandwidth) = (0, 0);
        assert_eq!(row(&large), "cluster-64g-8 cluster 64 GiB 8 1 4 - -");
    }
}
