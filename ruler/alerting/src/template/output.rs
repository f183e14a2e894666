//! What a template prints: plain text, or HTML in which values cannot become anything else than they are.

use super::format::print;
use super::functions::Problem;
use super::html::{Cursor, Escaper};
use super::limits::{Limits, Sink};
use super::value::Value;

/// The output of an execution.
#[derive(Debug)]
pub(super) struct Output<'t> {
    sink: Sink,
    bytes_max: usize,
    /// Of HTML, where the next value would stand.
    pub(super) html: Option<Cursor<'t>>,
}

impl<'t> Output<'t> {
    pub(super) fn new(limits: Limits, html: Option<Cursor<'t>>) -> Self {
        Self { sink: Sink::new(limits), bytes_max: limits.bytes, html }
    }

    /// Writes a text of the template.
    pub(super) fn literal(&mut self, text: &str) {
        match &mut self.html {
            Some(html) => html.literal(text, &mut self.sink),
            None => self.sink.push_str(text),
        }
    }

    /// Writes a value. In HTML, its pipeline may have requested an escaper.
    pub(super) fn value(
        &mut self,
        value: &Value,
        requested: Option<Escaper>,
    ) -> Result<(), Problem> {
        match (&self.html, value) {
            (Some(html), _) => {
                let limits = Limits { bytes: self.bytes_max, steps: 0 };
                print(&mut self.sink, &[html.escape(value, requested, limits)?]);
            }
            (None, Value::Nil) => self.sink.push_str("<no value>"),
            (None, Value::Text(text)) => self.sink.push_str(text),
            (None, _) => print(&mut self.sink, std::slice::from_ref(value)),
        }
        Ok(())
    }

    /// # Errors
    /// When it is too long.
    pub(super) fn check(&self) -> Result<(), Problem> {
        if self.sink.is_full() {
            return Err(format!("output of more than {} bytes", self.bytes_max).into());
        }
        Ok(())
    }

    /// All of it, if the last check was passed.
    pub(super) fn finish(self) -> String {
        self.sink.finish().unwrap_or_default()
    }
}
