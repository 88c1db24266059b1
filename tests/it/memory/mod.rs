//! What a server keeps in memory, and what it gives up when that is full.

mod budget;
mod client_memory;
mod defrag;
mod eviction_pressure;
mod flow;
mod huge_pages;
mod least_recently_modified;
mod long_requests;
mod long_values;
mod maxmemory;
pub mod ordinary_load;
mod pipelines;
