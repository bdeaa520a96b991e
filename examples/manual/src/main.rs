//! Runs the program of the manual that `PROGRAM` names. `PORTS`, such as `7400=4711,5432=4712`,
//! replaces the ports in its addresses.

use std::env;

type Program = (&'static str, fn() -> Result<(), String>);

include!(concat!(env!("OUT_DIR"), "/programs.rs"));

fn main() -> Result<(), String> {
    let name = env::var("PROGRAM").unwrap_or_default();
    let program = PROGRAMS.iter().find(|program| program.0 == name);
    program.ok_or(format!("the manual has no {name}.rs"))?.1()
}

fn with_ports(address: &str) -> String {
    let ports = env::var("PORTS").unwrap_or_default();
    let mut pairs = ports.split(',').filter_map(|pair| pair.split_once('='));
    let pair = pairs.find(|(old, _)| address.contains(&format!(":{old}")));
    pair.map_or_else(|| address.into(), |(old, new)| address.replacen(old, new, 1))
}
