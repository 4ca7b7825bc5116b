//! Searches, with the real programs.

mod cold_times;
mod column_files;
mod columns;
mod command_line;
mod costs;
mod counts;
mod filters;
mod loki;
mod manual;
mod ordinary_logs;
mod own_times;
mod pushes;
mod records;
mod routes;
mod tail;
mod tenants;
mod time_forms;
