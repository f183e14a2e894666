//! How much one expansion may do. Whoever may edit rules may write templates, so none of them may stop a node.

use std::fmt;

use super::functions::Problem;

/// How many actions, parentheses, calls of templates and lists may be inside each other: each takes some of the stack.
pub(super) const DEPTH_MAX: usize = 100;

/// How many queries one expansion may need.
pub(super) const QUERIES_MAX: usize = 10;

/// How many bytes or values of a result cost a step more.
const STEP_SIZE: usize = 64;

/// What an expansion may use.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    /// Of its output, and of each text on the way to it.
    pub(super) bytes: usize,
    /// Parts of the template that are evaluated, with repetitions.
    pub(super) steps: usize,
}

/// A text that grows to a limit at most. What does not fit is dropped, and the whole is an error at its end.
#[derive(Debug)]
pub(super) struct Sink {
    text: String,
    bytes_max: usize,
    is_full: bool,
}

/// Counts steps.
#[derive(Debug)]
pub(super) struct Meter {
    steps: usize,
    steps_max: usize,
}

impl Limits {
    /// Each result of each rule expands its labels and annotations at each evaluation.
    pub(super) const RULE: Self = Self { bytes: 64 << 10, steps: 100_000 };

    /// A notification must reach people however many alerts it contains.
    pub(super) const NOTIFICATION: Self = Self { bytes: 16 << 20, steps: 20_000_000 };

    /// For passes over a template that do not execute it.
    pub(super) const ANALYSIS: Self = Self { bytes: 64 << 10, steps: 500_000 };
}

impl Sink {
    pub(super) fn new(limits: Limits) -> Self {
        Self { text: String::new(), bytes_max: limits.bytes, is_full: false }
    }

    pub(super) fn push_str(&mut self, text: &str) {
        if text.len() > self.bytes_max - self.text.len() {
            self.is_full = true;
        } else {
            self.text.push_str(text);
        }
    }

    pub(super) fn push(&mut self, c: char) {
        self.push_str(c.encode_utf8(&mut [0; 4]));
    }

    pub(super) fn repeat(&mut self, c: char, times: usize) {
        if times > self.bytes_max {
            self.is_full = true;
        }
        for _ in 0..times {
            if self.is_full {
                return;
            }
            self.push(c);
        }
    }

    /// Whether something did not fit: nothing that follows matters.
    pub(super) fn is_full(&self) -> bool {
        self.is_full
    }

    pub(super) fn finish(self) -> Result<String, Problem> {
        if self.is_full {
            return Err(format!("text of more than {} bytes", self.bytes_max).into());
        }
        Ok(self.text)
    }
}

impl fmt::Write for Sink {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.push_str(text);
        Ok(())
    }
}

impl Meter {
    pub(super) fn new(limits: Limits) -> Self {
        Self { steps: 0, steps_max: limits.steps }
    }

    /// Counts a step that makes or looks at so many bytes or values.
    pub(super) fn step(&mut self, size: usize) -> Result<(), Problem> {
        self.steps += 1 + size / STEP_SIZE;
        if self.steps > self.steps_max {
            return Err(format!("more than {} steps", self.steps_max).into());
        }
        Ok(())
    }
}
