//! One server: its connections, commands, scripts, signals and threads.

mod admin;
mod big_restores;
mod causes;
mod clients;
mod crashes;
mod debugger;
mod dispatch;
mod error_parity;
mod foreign_text;
mod info;
mod io_threads;
mod leaving;
mod migrate;
mod process;
mod protocol;
mod reply_shapes;
mod scripts;
mod signals;
mod threads;
mod users;
