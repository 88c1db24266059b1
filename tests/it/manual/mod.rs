//! The manual and the ways to install, against the product.

mod first_contact;
mod generated;
mod install;
mod package;
mod pages;
mod production;
