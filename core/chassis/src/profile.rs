//! Profiles in the form that Go's tools read: `profile.proto`, compressed with gzip.
//!
//! ```text
//!  stacks  by the CPU time that they took (`cpu`) ┐
//!  names   of tasks, threads and kinds of memory  ├─► Profile ─► go tool pprof, promtool debug, speedscope
//!  nothing but a note on what is not measured     ┘
//! ```
//!
//! Texts, functions and places are stored once each, and referred to by their number.

use std::collections::BTreeMap;
use std::io::{self, Write};

use flate2::Compression;
use flate2::write::GzEncoder;
use prost::Message;

pub(crate) mod cpu;
mod message;

/// A profile that is being put together.
#[derive(Debug)]
pub(crate) struct Profile {
    message: message::Profile,
    texts: BTreeMap<String, i64>,
    functions: BTreeMap<(i64, i64), u64>,
    locations: BTreeMap<Vec<message::Line>, u64>,
}

/// A line of the program's source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StackFrame {
    pub(crate) function: String,
    pub(crate) file: String,
    pub(crate) line: i64,
}

/// What is counted, and its unit.
pub(crate) type Kind = (&'static str, &'static str);

impl Profile {
    /// An empty profile whose samples have a value of each kind.
    pub(crate) fn new(kinds: &[Kind]) -> Self {
        let mut profile = Self {
            message: message::Profile::default(),
            // The first text is the empty one, which stands for none.
            texts: BTreeMap::from([(String::new(), 0)]),
            functions: BTreeMap::new(),
            locations: BTreeMap::new(),
        };
        profile.message.sample_type = kinds.iter().map(|kind| profile.kind(*kind)).collect();
        profile
    }

    /// Says something about the whole; `pprof -comments` shows it.
    pub(crate) fn with_note(mut self, note: &str) -> Self {
        let note = self.text(note);
        self.message.comment.push(note);
        self
    }

    /// Tells that a sample stands for `period` of `kind`, and how long samples were taken.
    pub(crate) fn with_period(mut self, kind: Kind, period: i64, duration_ns: i64) -> Self {
        self.message.period_type = Some(self.kind(kind));
        self.message.period = period;
        self.message.duration_nanos = duration_ns;
        self
    }

    /// Adds a stack, from the innermost call on. A call has several places where others were inlined into it.
    pub(crate) fn add(&mut self, stack: &[Vec<StackFrame>], values: &[i64], thread: &str) {
        let location_id = stack.iter().map(|frames| self.location(frames)).collect();
        let label = (!thread.is_empty())
            .then(|| message::Label { key: self.text("thread"), str: self.text(thread) });
        let label = label.into_iter().collect();
        self.message.sample.push(message::Sample { location_id, value: values.to_vec(), label });
    }

    /// Adds something that has a name and no stack.
    pub(crate) fn add_name(&mut self, name: &str, value: i64) {
        let frame = StackFrame { function: name.to_owned(), file: String::new(), line: 0 };
        self.add(&[vec![frame]], &[value], "");
    }

    /// The compressed profile.
    pub(crate) fn into_gzip(mut self) -> io::Result<Vec<u8>> {
        let mut texts: Vec<_> = self.texts.into_iter().collect();
        texts.sort_unstable_by_key(|(_, index)| *index);
        self.message.string_table = texts.into_iter().map(|(text, _)| text).collect();
        let mut file = GzEncoder::new(Vec::new(), Compression::fast());
        file.write_all(&self.message.encode_to_vec())?;
        file.finish()
    }

    fn text(&mut self, text: &str) -> i64 {
        if let Some(index) = self.texts.get(text) {
            return *index;
        }
        let index = self.texts.len() as i64;
        self.texts.insert(text.to_owned(), index);
        index
    }

    fn kind(&mut self, (name, unit): Kind) -> message::ValueType {
        message::ValueType { r#type: self.text(name), unit: self.text(unit) }
    }

    fn location(&mut self, frames: &[StackFrame]) -> u64 {
        let line: Vec<_> = frames.iter().map(|frame| self.line(frame)).collect();
        let next = self.locations.len() as u64 + 1;
        let id = *self.locations.entry(line.clone()).or_insert(next);
        if id == next {
            self.message.location.push(message::Location { id, line });
        }
        id
    }

    fn line(&mut self, frame: &StackFrame) -> message::Line {
        let (name, filename) = (self.text(&frame.function), self.text(&frame.file));
        let next = self.functions.len() as u64 + 1;
        let function_id = *self.functions.entry((name, filename)).or_insert(next);
        if function_id == next {
            let function = message::Function { id: next, name, system_name: name, filename };
            self.message.function.push(function);
        }
        message::Line { function_id, line: frame.line }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use flate2::read::GzDecoder;

    use super::*;

    fn frame(function: &str, line: i64) -> StackFrame {
        StackFrame { function: function.to_owned(), file: "a.rs".to_owned(), line }
    }

    /// Each sample as `value thread: inner@line outer@line`, as a reader of the file finds it.
    fn read(gzip: &[u8]) -> Vec<String> {
        let mut bytes = Vec::new();
        GzDecoder::new(gzip).read_to_end(&mut bytes).unwrap();
        let profile = message::Profile::decode(&*bytes).unwrap();
        let text = |index: i64| profile.string_table[usize::try_from(index).unwrap()].as_str();
        let line = |line: &message::Line| {
            let function = profile.function.iter().find(|it| it.id == line.function_id).unwrap();
            format!(" {}@{}", text(function.name), line.line)
        };
        let mut samples = Vec::new();
        for sample in &profile.sample {
            let thread = sample.label.first().map_or("", |label| text(label.str));
            let mut shown = format!("{:?} {thread}:", sample.value);
            for id in &sample.location_id {
                let location = profile.location.iter().find(|it| it.id == *id).unwrap();
                shown.extend(location.line.iter().map(line));
            }
            samples.push(shown);
        }
        samples.extend(profile.comment.iter().map(|note| text(*note).to_owned()));
        samples
    }

    #[test]
    fn what_was_added_is_what_a_reader_finds() {
        let mut profile = Profile::new(&[("samples", "count"), ("cpu", "nanoseconds")]);
        let (inlined, outer) =
            (vec![frame("inner", 1), frame("middle", 2)], vec![frame("outer", 3)]);
        profile.add(&[inlined.clone(), outer.clone()], &[2, 20], "worker");
        profile.add(std::slice::from_ref(&outer), &[1, 10], "");
        profile.add(&[inlined, outer], &[3, 30], "");
        assert_eq!(profile.message.function.len(), 3);
        assert_eq!(profile.message.location.len(), 2);
        profile.add_name("idle", 7);
        let expected = [
            "[2, 20] worker: inner@1 middle@2 outer@3",
            "[1, 10] : outer@3",
            "[3, 30] : inner@1 middle@2 outer@3",
            "[7] : idle@0",
            "a note",
        ];
        assert_eq!(read(&profile.with_note("a note").into_gzip().unwrap()), expected);
    }
}
