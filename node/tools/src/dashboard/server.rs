//! The dashboard's HTTP routes.

use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::Router;
use axum::body::Bytes;
use axum::extract::{Request, State};
use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
    X_FRAME_OPTIONS,
};
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::sse::{self, KeepAlive, Sse};
use axum::response::{Html, IntoResponse, Response};
use axum::routing::{get, post};
use futures_util::stream::{self, Stream, StreamExt};
use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use shoal_observer::Health;
use shoal_platform::http;
use tokio::net::TcpListener;
use tokio::sync::watch;

use super::action::Action;
use super::feed::Feed;
use super::guard::{Guard, has_type};
use super::metrics::{Metrics, Scope};
use super::runner::{Runner, Status};
use super::settings::{Settings, node_timeout};
use super::{page, simulation};
use crate::remote::{Access, Address, Watcher};

struct Site {
    guard: Guard,
    feed: Feed,
    access: Access,
    metrics: Metrics,
    settings: Settings,
    /// The only means of changing the cluster, or the reason why there is none.
    runner: Result<Arc<Runner>, &'static str>,
}

/// The body of a request that names a plan, or the operation that executes it.
#[derive(Deserialize)]
struct OperationId {
    id: u64,
}

/// The body of a request that names the source of slot migrations, by node ID.
#[derive(Deserialize)]
struct MigrationSource {
    source: String,
}

type Shared = State<Arc<Site>>;
/// The HTTP status and body of the response to a request that is not executed.
type Refusal = (StatusCode, String);

impl Site {
    /// Admits a request to change the cluster, and parses its JSON body.
    fn change_request<T: DeserializeOwned>(
        &self,
        headers: &HeaderMap,
        body: &[u8],
    ) -> Result<(&Arc<Runner>, T), Refusal> {
        let runner = self.runner.as_ref();
        let runner = runner.map_err(|why| (StatusCode::FORBIDDEN, (*why).into()))?;
        if !has_type(headers, "application/json") {
            return Err((StatusCode::UNSUPPORTED_MEDIA_TYPE, String::new()));
        }
        let request = serde_json::from_slice(body);
        let request = request.map_err(|error| (StatusCode::BAD_REQUEST, error.to_string()))?;
        Ok((runner, request))
    }
}

pub(crate) struct Dashboard {
    listener: TcpListener,
    site: Arc<Site>,
}

impl Dashboard {
    /// Binds to the first free one of `ports` consecutive ports, starting at `address`.
    ///
    /// # Errors
    /// Fails if no port can be bound or no token can be generated.
    pub(super) async fn open(
        address: SocketAddr,
        ports: u16,
        access: Access,
        nodes: Vec<Address>,
        settings: Settings,
    ) -> Result<Self, String> {
        let mut result = TcpListener::bind(address).await;
        for more in 1..ports {
            let Some(port) = address.port().checked_add(more).filter(|_| result.is_err()) else {
                break;
            };
            result = TcpListener::bind((address.ip(), port)).await;
        }
        let listener = result.map_err(|error| format!("cannot listen on {address}: {error}"))?;
        let guard = Guard::new(address.ip(), access.has_credentials())?;
        let (status, updates) = watch::channel(Status::default());
        let watcher = Watcher::new(access.clone(), &nodes);
        let feed = Feed::start(watcher, updates, settings.always_polls);
        let metrics = Metrics::start(access.clone(), feed.clone());
        let runner = if settings.is_read_only {
            Err("This dashboard is read-only. Restart it without --read-only to make changes")
        } else if settings.is_standalone {
            Err("This action needs a cluster, but the server has cluster mode disabled")
        } else {
            Ok(Runner::new(access.clone(), nodes, feed.clone(), status))
        };
        let site = Arc::new(Site {
            guard,
            feed,
            access,
            metrics,
            settings,
            runner,
        });
        Ok(Self { listener, site })
    }

    /// Returns the URL to open in a browser, including the token if reads require one.
    pub(crate) fn url(&self) -> String {
        let address = self.listener.local_addr().ok();
        let address = address.unwrap_or(SocketAddr::from(([127, 0, 0, 1], 0)));
        // Browsers cannot connect to the wildcard address.
        let shown = match address.ip() {
            IpAddr::V4(ip) if ip.is_unspecified() => {
                SocketAddr::from(([127, 0, 0, 1], address.port()))
            }
            _ => address,
        };
        format!("http://{shown}/{}", self.site.guard.query())
    }

    pub(crate) async fn serve(self) {
        let router = Router::new()
            .route("/", get(show))
            .route("/feed", get(stream_feed))
            .route("/charts", get(charts))
            .route("/plan", post(plan))
            .route("/discard", post(discard))
            .route("/start", post(start))
            .route("/cancel", post(cancel))
            .route("/cancel-migrations", post(cancel_migrations))
            .route("/act", post(act))
            .route("/simulate", get(list_scenarios).post(simulate))
            .layer(from_fn_with_state(self.site.clone(), admit))
            .with_state(self.site);
        http::serve(vec![self.listener], router).await;
    }
}

/// Applies the [`Guard`] to a request, and adds security headers to the response.
async fn admit(State(site): Shared, request: Request, next: Next) -> Response {
    let checked = site
        .guard
        .check(request.method(), request.uri(), request.headers());
    let mut response = match checked {
        Ok(()) => next.run(request).await,
        Err(refusal) => refusal.into_response(),
    };
    let headers = response.headers_mut();
    let policy = format!("{}; frame-ancestors 'none'", *page::POLICY);
    if let Ok(policy) = HeaderValue::from_str(&policy) {
        headers.insert(CONTENT_SECURITY_POLICY, policy);
    }
    for (name, value) in [
        (X_FRAME_OPTIONS, "DENY"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        // Do not send the page's URL as a referrer, because it may contain the access token.
        (REFERRER_POLICY, "no-referrer"),
        (CACHE_CONTROL, "no-store"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
    response
}

async fn show(State(site): Shared) -> Html<String> {
    Html(page::live(site.guard.token(), &site.settings))
}

/// Streams server-sent events: the history, the current state, and then live updates.
async fn stream_feed(State(site): Shared, headers: HeaderMap) -> Response {
    let last = headers.get("last-event-id").and_then(|id| id.to_str().ok());
    let since = last.and_then(|id| id.parse().ok()).unwrap_or(0);
    let Some(subscription) = site.feed.subscribe(since).await else {
        return StatusCode::SERVICE_UNAVAILABLE.into_response();
    };
    let live = stream::unfold(subscription.live, async |mut live| {
        // If the browser has fallen so far behind that it missed messages, end the stream. The
        // browser then reconnects and catches up from the history.
        let entry = live.recv().await.ok()?;
        Some((entry, live))
    });
    let entries = stream::iter(subscription.before).chain(live);
    let events = entries.map(|entry| {
        let event = sse::Event::default().id(entry.id.to_string());
        Ok::<_, Infallible>(event.data(&*entry.json))
    });
    send(events).into_response()
}

fn send(
    events: impl Stream<Item = Result<sse::Event, Infallible>> + Send + 'static,
) -> impl IntoResponse {
    Sse::new(events).keep_alive(KeepAlive::new().interval(http::IDLE_TIMEOUT / 2))
}

/// Responds with the charts of the last `range` seconds. The optional parameter `node` is `total`
/// or a node's address.
async fn charts(State(site): Shared, uri: Uri) -> Response {
    let parameter = |name: &str| {
        let mut pairs = uri.query()?.split('&');
        let value = pairs.find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))?;
        Some(percent_decode_str(value).decode_utf8_lossy())
    };
    let scope = match parameter("node").as_deref() {
        None | Some("") => Scope::EachNode,
        Some("total") => Scope::Total,
        Some(address) => Scope::Node(address.into()),
    };
    let seconds = parameter("range").and_then(|range| range.parse().ok());
    match site.metrics.charts(seconds.unwrap_or(0), &scope).await {
        Some(charts) => json(&charts),
        None => (StatusCode::BAD_REQUEST, "Unsupported time range").into_response(),
    }
}

/// Responds with the plan for an action, which [`start`] executes.
async fn plan(State(site): Shared, headers: HeaderMap, body: Bytes) -> Result<Response, Refusal> {
    let (runner, action) = site.change_request::<Action>(&headers, &body)?;
    let proposal = runner.plan(&action).await;
    Ok(json(&proposal.map_err(|why| (StatusCode::CONFLICT, why))?))
}

async fn start(State(site): Shared, headers: HeaderMap, body: Bytes) -> Result<Response, Refusal> {
    let (runner, OperationId { id }) = site.change_request(&headers, &body)?;
    Ok(outcome(runner.start(id).await))
}

async fn discard(
    State(site): Shared,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Response, Refusal> {
    let (runner, OperationId { id }) = site.change_request(&headers, &body)?;
    runner.discard(id).await;
    Ok(outcome(Ok("Discarded the plan".into())))
}

async fn cancel(State(site): Shared, headers: HeaderMap, body: Bytes) -> Result<Response, Refusal> {
    let (runner, OperationId { id }) = site.change_request(&headers, &body)?;
    Ok(outcome(runner.cancel(id)))
}

async fn cancel_migrations(
    State(site): Shared,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Response, Refusal> {
    let (runner, MigrationSource { source }) = site.change_request(&headers, &body)?;
    Ok(outcome(runner.cancel_migrations(&source).await))
}

/// Executes an action without showing its plan.
async fn act(State(site): Shared, headers: HeaderMap, body: Bytes) -> Result<Response, Refusal> {
    let (runner, action) = site.change_request(&headers, &body)?;
    Ok(outcome(runner.run(&action).await))
}

fn outcome(result: Result<String, String>) -> Response {
    match result {
        Ok(text) => json(&serde_json::json!({ "text": text })),
        Err(why) => (StatusCode::CONFLICT, why).into_response(),
    }
}

/// Responds with the built-in scenarios, for the size and the node timeout of this cluster.
async fn list_scenarios(State(site): Shared) -> Response {
    let nodes = site.feed.nodes().await;
    let healthy = nodes.iter().filter(|node| node.health == Health::Well);
    let addresses = Vec::from_iter(healthy.filter_map(|node| node.address.parse().ok()));
    let timeout = node_timeout(&site.access, &addresses).await;
    json(&simulation::scenarios(&nodes, timeout))
}

/// Simulates a scenario, and responds with the HTML replay.
async fn simulate(headers: HeaderMap, scenario: String) -> Response {
    if !has_type(&headers, "text/plain") {
        return StatusCode::UNSUPPORTED_MEDIA_TYPE.into_response();
    }
    match simulation::run(&scenario).await {
        Ok(page) => Html(page).into_response(),
        Err(why) => (StatusCode::BAD_REQUEST, why).into_response(),
    }
}

fn json(value: &impl Serialize) -> Response {
    match serde_json::to_string(value) {
        Ok(text) => ([(CONTENT_TYPE, "application/json")], text).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}
