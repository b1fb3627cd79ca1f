//! Report documents, their CSV and HTML forms, and results of checks for CI systems.
//!
//! A report is a list of tables whose rows cite audit events. This crate knows no particular report, and does no I/O.

pub mod csv;
pub mod html;
pub mod junit;
mod model;

pub use model::{Cell, Column, Event, Figure, Report, Row, Section, Value};
