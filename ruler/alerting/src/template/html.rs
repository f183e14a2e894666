//! Contextual escaping, as in Go's `html/template`. Values come from labels and annotations, which anybody may send: they
//! must never become tags, scripts or other links.
//!
//! ```text
//!  literal text ─scan─► context ─plan─► the context of each node ─escape─► a value that is safe there
//! ```
//!
//! Go rejects malformed HTML, and branches that end in different contexts. Such a template has no plan here, but its
//! notification is still sent: the context follows the output, and values are allowed only in text and in quoted attributes
//! that hold no code.

mod context;
mod css;
mod escape;
mod plan;
mod scan;
mod script;

use self::context::{Context, Delimiter, State};
pub(super) use self::escape::Escaper;
pub(super) use self::plan::Plan;
use self::scan::Scanner;
use super::TemplateError;
use super::functions::Problem;
use super::limits::{Limits, Sink};
use super::syntax::Node;
use super::value::Value;

/// The position of an execution in its HTML output.
#[derive(Debug, Clone, Copy)]
pub(super) struct Cursor<'t> {
    plan: &'t Result<Plan, TemplateError>,
    /// Where the current template was called.
    entry: Context,
    context: Context,
}

impl<'t> Cursor<'t> {
    pub(super) fn new(plan: &'t Result<Plan, TemplateError>) -> Self {
        Self { plan, entry: Context::default(), context: Context::default() }
    }

    /// Moves to the start of a node of the current template.
    pub(super) fn visit(&mut self, node: &Node) {
        let planned = self.plan.as_ref().ok().and_then(|plan| plan.context(self.entry, node));
        self.context = planned.unwrap_or(self.context);
    }

    /// Enters a called template, and returns what [`Self::leave`] needs.
    pub(super) fn enter(&mut self) -> Self {
        std::mem::replace(self, Self { entry: self.context, ..*self })
    }

    pub(super) fn leave(&mut self, caller: Self) {
        self.entry = caller.entry;
    }

    /// Writes literal text, without its comments.
    pub(super) fn literal(&mut self, text: &str, sink: &mut Sink) {
        let mut scanner = Scanner::new(self.context);
        scanner.rewrite(text, &mut |text| sink.push_str(text));
        self.context = scanner.context;
    }

    /// Escapes a value. `requested` is the escaper that ends its pipeline, and has not been applied yet.
    pub(super) fn escape(
        &self,
        value: &Value,
        requested: Option<Escaper>,
        limits: Limits,
    ) -> Result<Value, Problem> {
        let context = self.context.at_value();
        let is_plain = context.delimiter != Delimiter::Space
            && matches!(
                context.state,
                State::Text
                    | State::Rcdata
                    | State::HtmlComment
                    | State::Attribute
                    | State::Url
                    | State::Meta
                    | State::MetaUrl
            );
        match self.plan {
            Err(error) if !is_plain => Err(error.to_string().into()),
            _ => Escaper::chain(context, requested)
                .into_iter()
                .try_fold(value.clone(), |value, escaper| {
                    escaper.apply(&value, limits).map(Value::from)
                }),
        }
    }
}

#[cfg(test)]
mod tests;
