//! Streams a CSV file of any size.

use std::io;

use axum::body::Body;
use strongroom_core::error::Code;
use strongroom_host::console::WORKER_NAME;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::read::browse::listing::WriteRow;
use strongroom_report::csv;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;

use crate::http::Response;

const CHUNK_BYTES: usize = 64 << 10;
const CHUNKS_QUEUED: usize = 4;

/// An early failure is returned. A later one breaks the connection, so that a partial file never looks complete.
pub(crate) fn csv(
    name: &str,
    rows: impl FnOnce(&mut WriteRow<'_>) -> Result<(), Failure> + Send + 'static,
) -> Result<Response, Failure> {
    let (sender, mut receiver) = tokio::sync::mpsc::channel(CHUNKS_QUEUED);
    let broken = || Failure::new(Code::Internal, "the download was interrupted");
    let write = move || {
        let mut chunk = String::new();
        let mut add = |row: &[&str]| {
            chunk.push_str(&csv::line(row));
            if chunk.len() < CHUNK_BYTES {
                return Ok(());
            }
            sender.blocking_send(Ok(std::mem::take(&mut chunk))).map_err(|_| broken())
        };
        let ended = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| rows(&mut add)));
        sender.blocking_send(ended.unwrap_or_else(|_| Err(broken())).map(|()| chunk)).ok();
    };
    std::thread::Builder::new().name(WORKER_NAME.to_owned()).spawn(write).attempt(|| "can't start the download")?;
    let first = receiver.blocking_recv().ok_or_else(broken)??;
    let rest = ReceiverStream::new(receiver).map(|chunk: Result<String, Failure>| {
        chunk.map_err(|failure| {
            tracing::warn!(code = %failure.code(), "a download failed");
            io::Error::other(failure.to_string())
        })
    });
    let body = Body::from_stream(tokio_stream::once(Ok(first)).chain(rest));
    Ok(Response::download("text/csv", name, String::new()).streaming(body))
}
