//! What a template prints: plain text, or HTML in which values cannot become anything else than they are.

use super::format::print;
use super::functions::Problem;
use super::html::Place;
use super::limits::{Limits, Sink};
use super::value::Value;

/// The output of an execution.
#[derive(Debug)]
pub(super) struct Output {
    sink: Sink,
    bytes_max: usize,
    /// Of HTML, where the next value would stand.
    place: Option<Place>,
}

impl Output {
    pub(super) fn new(limits: Limits, is_html: bool) -> Self {
        let place = is_html.then(Place::default);
        Self { sink: Sink::new(limits), bytes_max: limits.bytes, place }
    }

    /// Writes a text of the template.
    pub(super) fn literal(&mut self, text: &str) {
        match &mut self.place {
            Some(place) => *place = place.after(text, &mut |_, text| self.sink.push_str(text)),
            None => self.sink.push_str(text),
        }
    }

    /// Writes a value.
    pub(super) fn value(&mut self, value: &Value) -> Result<(), Problem> {
        match (&self.place, value) {
            (Some(place), _) => {
                let limits = Limits { bytes: self.bytes_max, steps: 0 };
                self.sink.push_str(&place.escaped(value, limits)?);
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
