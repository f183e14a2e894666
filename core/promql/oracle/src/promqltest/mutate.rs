//! Proof that scripts are judged: one expectation is changed, and the script must fail.

use super::run::{ScriptReport, run};
use super::script::{Command, Script};
use super::sequence::SequenceItem;
use crate::engine::{Engine, SampleValue};

/// Changes the last number that the script expects, or failing that the last histogram, and
/// returns the line of its statement; `None` when the script expects neither.
pub fn mutate(script: &mut Script) -> Option<usize> {
    for command in script.commands.iter_mut().rev() {
        let Command::Eval(eval) = command else { continue };
        if let Some(scalar) = &mut eval.expected.scalar {
            *scalar = other(*scalar);
            return Some(eval.line);
        }
        let items = eval.expected.series.iter_mut().flat_map(|series| &mut series.items);
        let values = items.filter_map(|item| match item {
            SequenceItem::Present { value, .. } => Some(value),
            SequenceItem::Missing => None,
        });
        if let Some(value) = values.last() {
            *value = match value {
                SampleValue::Float(float) => SampleValue::Float(other(*float)),
                SampleValue::Histogram(_) => SampleValue::Float(1.0),
            };
            return Some(eval.line);
        }
        if let Some(string) = &mut eval.expected.string {
            string.push(b'x');
            return Some(eval.line);
        }
    }
    None
}

/// Runs one statement of a script as it is, and with a changed expectation in `copy`.
///
/// # Errors
/// When there is nothing to change, or the change makes no difference to its statement.
pub fn must_fail(
    original: Script,
    mut copy: Script,
    engine: &mut dyn Engine,
) -> Result<usize, String> {
    let line = mutate(&mut copy).ok_or("there is no expectation that could be changed")?;
    let mut run_statement = |mut script: Script| {
        script.commands.retain(|it| !matches!(it, Command::Eval(eval) if eval.line != line));
        run(&script, engine)
    };
    let (before, after) = (run_statement(original)?, run_statement(copy)?);
    let fails = |report: &ScriptReport| report.failures.iter().any(|(failed, _)| *failed == line);
    match (fails(&before), fails(&after)) {
        (false, true) => Ok(line),
        (true, _) => Err(format!("line {line} fails even without the change")),
        (false, false) => Err(format!("line {line} passes with a changed expectation")),
    }
}

/// A number that is far from `number`.
fn other(number: f64) -> f64 {
    if number.is_finite() { number * 2.0 + 1.0 } else { 1.0 }
}
