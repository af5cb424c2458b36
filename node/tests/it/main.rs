//! Tests of a whole region: three nodes with real logs on loopback ports, spoken to as applications do.
//!
//! Where it can be had, a `redis-server` says what the right answer is. Under `CI=true` a missing one is a failure.

#![allow(clippy::print_stderr)]

mod ack;
mod around;
mod audit;
mod configuration;
mod control;
mod dashboard;
mod dev;
mod doctor;
mod faults;
mod geo;
mod handover;
mod interface;
mod migrating;
mod operate;
mod packages;
mod ports;
mod process;
mod redis;
mod refuse;
mod region;
mod released;
mod resp;
mod scripts;
mod sealing;
mod secret;
mod tls;
mod traces;
mod transfer;
mod unsynced;
mod users;
mod wan;
mod wire;
mod world;
