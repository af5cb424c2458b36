//! Chooses the home region of a new session, by the location of its client and by what operators have configured.

pub mod client_address;
pub mod geo_ip;
pub mod home_choice;
