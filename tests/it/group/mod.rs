//! Groups from `rekindle init`, and `rekindle group`.

mod app_folder;
mod applications;
mod company_ca;
mod defaults;
mod folders;
mod health;
mod init;
mod known_group;
mod load_balancers;
mod options;
mod progress;
mod renewals;
mod rights;
mod slow_servers;
mod tasks;
mod tending;
mod users;
