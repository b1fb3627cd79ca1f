//! A daemon's health endpoints, over plain HTTP.
//!
//! There are three, which need no authentication: `/healthz` reports liveness, `/readyz` readiness, and `/metrics` the
//! metrics. The daemon provides their contents, which must not include source names, addresses or data. The listener
//! has no TLS, so it is meant for the local machine or a private network.

mod page;
mod slot;

use std::io;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use strongroom_platform::clock::Clock;
use tokio::net::TcpListener;

use crate::{CorrectedClock, Transport};
pub use page::Page;
pub use slot::HealthSlot;

/// The data behind a daemon's health endpoints. Each error is a short, human-readable reason.
pub trait Health: Clone + Send + Sync + 'static {
    /// Whether the daemon responds at all. If not, it should be restarted.
    fn alive(&self) -> impl Future<Output = Result<(), &'static str>> + Send;

    /// Whether the daemon can do its work.
    fn ready(&self) -> impl Future<Output = Result<(), &'static str>> + Send;

    /// The daemon's metrics.
    fn page(&self) -> impl Future<Output = Result<Page, &'static str>> + Send;
}

/// Binds the health address, if one is configured.
pub async fn listen(address: Option<&str>) -> io::Result<Option<TcpListener>> {
    match address {
        Some(address) => TcpListener::bind(address).await.map(Some),
        None => Ok(None),
    }
}

/// Serves the endpoints. Never returns, even without a listener.
pub async fn serve(health: impl Health, listener: Option<TcpListener>) {
    if let Some(listener) = listener
        && let Err(error) = axum::serve(listener, router(health)).await
    {
        tracing::error!(%error, until_restart = true, "the health endpoint has stopped");
    }
    std::future::pending::<()>().await;
}

/// Adds a metric for the time until this host's certificate expires. The metric is present even after expiry.
pub fn put_certificate(page: &mut Page, transport: &Transport, clock: &dyn Clock) {
    let left = certificate_left(transport, clock).as_secs();
    page.put("strongroom_certificate_expires_seconds", "Time until the certificate expires; 0 once it has.", left);
}

/// Adds metrics for this host's clock offset and the offset's error bound, if the true time is known.
pub fn put_clock(page: &mut Page, clock: &CorrectedClock) {
    let Some((ahead_us, error_us)) = clock.ahead() else { return };
    page.put_micros(
        "strongroom_clock_offset_seconds",
        "Offset to add to this host's clock to get the correct time.",
        ahead_us.saturating_neg(),
    );
    page.put_micros(
        "strongroom_clock_error_seconds",
        "Uncertainty of the clock offset.",
        i64::try_from(error_us).unwrap_or(i64::MAX),
    );
}

/// The time until this host's certificate expires.
pub fn certificate_left(transport: &Transport, clock: &dyn Clock) -> Duration {
    transport.own.current().validity().left(clock.wall())
}

fn router<H: Health>(health: H) -> Router {
    Router::new()
        .route("/healthz", get(async |State(health): State<H>| text_response("ok\n", health.alive().await)))
        .route("/readyz", get(async |State(health): State<H>| text_response("ready\n", health.ready().await)))
        .route("/metrics", get(async |State(health): State<H>| metrics_response(health.page().await)))
        .with_state(health)
}

fn text_response(good: &'static str, result: Result<(), &'static str>) -> Response {
    match result {
        Ok(()) => good.into_response(),
        Err(why) => unavailable(why),
    }
}

fn metrics_response(page: Result<Page, &'static str>) -> Response {
    match page {
        Ok(page) => ([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], page.to_text()).into_response(),
        Err(why) => unavailable(why),
    }
}

fn unavailable(why: &str) -> Response {
    (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")).into_response()
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpStream;

    use super::*;

    /// A daemon that is alive but not ready.
    #[derive(Clone)]
    struct Waiting;

    impl Health for Waiting {
        async fn alive(&self) -> Result<(), &'static str> {
            Ok(())
        }

        async fn ready(&self) -> Result<(), &'static str> {
            Err("no leader is heard")
        }

        async fn page(&self) -> Result<Page, &'static str> {
            let mut page = Page::default();
            page.put("strongroom_runs", "Runs.", 2);
            Ok(page)
        }
    }

    async fn read(address: SocketAddr, path: &str) -> String {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let request = format!("GET {path} HTTP/1.1\r\nhost: here\r\nconnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        answer
    }

    #[tokio::test]
    async fn endpoints_report_liveness_readiness_and_metrics() {
        assert!(listen(None).await.unwrap().is_none());
        let listener = listen(Some("127.0.0.1:0")).await.unwrap().unwrap();
        let address = listener.local_addr().unwrap();
        let reading = async {
            let (alive, ready, page) =
                (read(address, "/healthz").await, read(address, "/readyz").await, read(address, "/metrics").await);
            assert!(alive.starts_with("HTTP/1.1 200") && alive.ends_with("\r\n\r\nok\n"), "{alive}");
            assert!(ready.starts_with("HTTP/1.1 503") && ready.ends_with("\r\n\r\nno leader is heard\n"), "{ready}");
            assert!(page.contains("version=0.0.4") && page.ends_with("\nstrongroom_runs 2\n"), "{page}");
            assert!(read(address, "/").await.starts_with("HTTP/1.1 404"));
        };
        tokio::select! {
            () = reading => {}
            () = serve(Waiting, Some(listener)) => {}
        }
    }
}
