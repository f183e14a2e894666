//! `/api/v1/format_query` and `/api/v1/parse_query`, which need no data.
//!
//! Both use the same language features as queries, so that an expression that they accept can also be evaluated.

use std::io::Write as _;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::Response;
use chassis::blocking::regex_budget;
use model::Failure;
use promql::ast::Expr;
use promql::json::describe;
use promql::parse::parse_within;
use promql::pretty::Pretty;

use super::form::Form;
use super::{QueryApi, bad_parameter, respond};
use crate::encode::data_body;
use crate::encode::text::put_string;

pub(super) async fn format(State(api): State<Arc<QueryApi>>, request: Request) -> Response {
    respond(read(&api, request).await.map(|expr| {
        let text = Pretty::new(&expr).to_string();
        Body::from(data_body(&[], |out| put_string(out, &text)))
    }))
}

pub(super) async fn describe_tree(State(api): State<Arc<QueryApi>>, request: Request) -> Response {
    respond(read(&api, request).await.map(|expr| {
        let tree = describe(&expr);
        Body::from(data_body(&[], |out| {
            write!(out, "{tree}").expect("a vector takes whatever is written to it");
        }))
    }))
}

async fn read(api: &QueryApi, request: Request) -> Result<Expr, Failure> {
    let form = Form::read(request).await?;
    parse_within(form.first("query"), &api.engine.features().parse, &mut regex_budget())
        .map_err(|errors| bad_parameter("query", errors))
}
