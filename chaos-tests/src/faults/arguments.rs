//! The command line, and the drills that it selects.

use super::{
    contract::Check,
    fault::Abilities,
    plan::Drill,
    rows::{self, Row},
    topology::Sizes,
};
use anyhow::{Context, ensure};
use clap::{Parser, value_parser};
use rand::{RngExt, seq::SliceRandom};
use std::path::PathBuf;

/// Injects faults into three regions while users visit, and counts the harm to them.
#[derive(Debug, Parser)]
pub struct FaultsArgs {
    /// A `sojourn` binary. Repeat it to compare several; the first decides the exit code [default: SOJOURN_BIN, or the workspace's]
    #[arg(long, value_name = "FILE")]
    pub(super) binary: Vec<PathBuf>,
    /// Nodes per region.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u8).range(1..=9))]
    pub(super) nodes: u8,
    /// Give the second and third region only so many nodes, and put each fault into the first. That needs less CPU.
    #[arg(long, requires = "row", conflicts_with_all = ["random", "witness"], value_parser = value_parser!(u8).range(1..=9))]
    pub(super) other_nodes: Option<u8>,
    /// Use two regions and a witness, and run each row at each of the three sites.
    #[arg(long, requires = "row", conflicts_with = "random")]
    pub(super) witness: bool,
    /// One-way delay between regions.
    #[arg(long, default_value_t = 80)]
    pub(super) delay_ms: u64,
    /// Pages per second and region.
    #[arg(long, default_value_t = 20, value_parser = value_parser!(u16).range(1..=1000))]
    pub(super) rate: u16,
    /// List the rows.
    #[arg(long)]
    pub(super) list: bool,
    /// Run these rows, in this order [default: those of the availability contract]
    #[arg(long, value_name = "NAME", value_delimiter = ',', conflicts_with_all = ["only", "all"])]
    row: Vec<String>,
    /// Run the rows whose name or description contains this text.
    #[arg(long, value_name = "TEXT")]
    only: Option<String>,
    /// Run all rows.
    #[arg(long)]
    all: bool,
    /// Draw so many drills with random faults, lengths and pairs of faults.
    #[arg(long, value_name = "COUNT", conflicts_with_all = ["only", "all"], value_parser = value_parser!(u16).range(1..))]
    random: Option<u16>,
    /// Begin further rounds for so long. With 0, each row runs once.
    #[arg(long, default_value_t = 0)]
    pub(super) minutes: u64,
    /// Chooses places, random faults and the order of further rounds [default: any]
    #[arg(long)]
    pub(super) seed: Option<u64>,
    /// Fail only on these checks. The others are still reported [default: all]
    #[arg(long, value_delimiter = ',')]
    pub(super) check: Vec<Check>,
    /// Also fail if a drill is skipped, or stays inconclusive because the machine is too slow.
    #[arg(long)]
    pub(super) strict: bool,
    /// Begin every cluster as one region, and add the others before the drill.
    #[arg(long, conflicts_with = "witness")]
    grown: bool,
    /// Use emulated links even if real TCP is available.
    #[arg(long)]
    pub(super) emulated: bool,
    /// The binary with which the row `upgrade` begins [default: an earlier release in SOJOURN_RELEASED]
    #[arg(long, value_name = "FILE")]
    pub(super) upgrade_from: Option<PathBuf>,
    /// Also write the report as JSON.
    #[arg(long, value_name = "FILE")]
    pub(super) json: Option<PathBuf>,
    /// Keep the nodes' logs and all pages of each drill.
    #[arg(long, value_name = "DIRECTORY")]
    pub(super) logs: Option<PathBuf>,
}

impl FaultsArgs {
    pub(super) fn sizes(&self) -> Sizes {
        Sizes { first: self.nodes.into(), others: self.other_nodes.unwrap_or(self.nodes).min(self.nodes).into() }
    }

    /// The drills of a round, counted from 0.
    pub(super) fn round(
        &self,
        round: usize,
        abilities: Abilities,
        random: &mut impl RngExt,
    ) -> anyhow::Result<Vec<Drill>> {
        let mut drills: Vec<Drill> = if let Some(count) = self.random.map(usize::from) {
            let drawn = (1..=count).map(|number| Drill::draw(round * count + number, abilities, random));
            drawn.filter(|drill| self.row.is_empty() || self.row.contains(&drill.name)).collect()
        } else {
            self.rows()?.into_iter().map(|row| Drill::of(row, abilities.nodes, random)).collect()
        };
        drills.iter_mut().for_each(|drill| drill.is_grown |= self.grown);
        if self.witness {
            drills = drills.iter().flat_map(Drill::at_each_site).collect();
        }
        if self.other_nodes.is_some() {
            drills.iter_mut().for_each(Drill::move_to_first_region);
        }
        ensure!(round > 0 || !drills.is_empty(), "no row matches: see --list");
        if round > 0 && self.random.is_none() {
            drills.shuffle(random);
        }
        Ok(drills)
    }

    fn rows(&self) -> anyhow::Result<Vec<&'static Row>> {
        let named = |name: &String| {
            rows::all().find(|row| row.name == name).with_context(|| format!("there is no row `{name}`: see --list"))
        };
        match &self.only {
            Some(text) => Ok(rows::all().filter(|row| row.name.contains(text) || row.text.contains(text)).collect()),
            None if self.all => Ok(rows::all().collect()),
            None if self.row.is_empty() => Ok(rows::CONTRACT.iter().collect()),
            None => self.row.iter().map(named).collect(),
        }
    }
}
