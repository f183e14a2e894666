//! Reads jobs one by one: a mistake in one of them leaves the others as they are.
//!
//! YAML is read from front to back, and who has met a mistake cannot go on behind it. So the list is read once more for
//! each, up to a limit, without what has been read already.

use std::collections::HashSet;
use std::path::Path;
use std::sync::Arc;

use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, SeqAccess, Visitor};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::mistake::{Mistake, refused};
use super::scrape_job::ScrapeJob;
use super::sections::global::Global;
use super::sections::read_key;
use super::sections::scrape::Job;
use super::{read_text, shown, yaml};

/// The most mistakes that are looked for in one file. Jobs behind the last one are left out.
const MISTAKES_MAX: usize = 20;

/// A file that `scrape_config_files` names.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct JobFile {
    scrape_configs: Option<IgnoredAny>,
}

/// The jobs of one file as it has them, with their secrets covered.
#[derive(Debug, Default, Serialize)]
#[serde(transparent)]
pub struct ShownJobs(Vec<Value>);

/// The jobs of a configuration, from its own file and from others. No two have the same name.
#[derive(Debug)]
pub(super) struct JobReader<'a> {
    pub(super) jobs: Vec<Arc<ScrapeJob>>,
    pub(super) mistakes: Vec<Mistake>,
    /// Files that are not there, which Prometheus does not mind.
    pub(super) missing: Vec<Mistake>,
    names: HashSet<String>,
    global: &'a Global,
}

/// The rest of a list of jobs, which begins behind the first `next` ones.
struct Rest<'a, 'g> {
    reader: &'a mut JobReader<'g>,
    folder: &'a Path,
    shown: &'a mut Vec<Value>,
    next: &'a mut usize,
}

impl<'g> JobReader<'g> {
    /// Goes on behind the `jobs` that are known.
    pub(super) fn new(global: &'g Global, jobs: Vec<Arc<ScrapeJob>>) -> Self {
        let names = jobs.iter().map(|job| job.name.clone()).collect();
        Self { jobs, mistakes: Vec::new(), missing: Vec::new(), names, global }
    }

    /// Reads a file that has nothing but jobs.
    pub(super) fn read_file(&mut self, path: &Path) {
        let name = path.display().to_string();
        let text = match read_text(path) {
            Ok(text) => text,
            Err(error) => {
                let list = if path.exists() { &mut self.mistakes } else { &mut self.missing };
                list.push(Mistake::between_lines(&name, &error.to_string()));
                return;
            }
        };
        match yaml::read::<Option<JobFile>>(&text) {
            Ok(Some(JobFile { scrape_configs: Some(_) })) => drop(self.read(&name, &text)),
            Ok(_) => {}
            Err(error) => self.mistakes.push(Mistake::new(&name, &error)),
        }
    }

    /// Reads `scrape_configs` in the `text` of a file. Relative paths begin in the file's folder.
    pub(super) fn read(&mut self, name: &str, text: &str) -> ShownJobs {
        let folder = Path::new(name).parent().unwrap_or_else(|| Path::new(""));
        let (mut shown, mut next) = (Vec::new(), 0);
        for _ in 0..MISTAKES_MAX {
            let read = next;
            let rest = Rest { reader: self, folder, shown: &mut shown, next: &mut next };
            let Err(error) = read_key(text, "scrape_configs", rest) else { break };
            self.mistakes.push(Mistake::new(name, &error));
            if next == read {
                // It is no list.
                break;
            }
        }
        ShownJobs(shown)
    }

    /// Returns the job as it is shown.
    fn add(&mut self, mut job: Job, folder: &Path) -> Result<Value, String> {
        let name = job.own.job_name.clone().unwrap_or_default();
        if self.names.contains(&name) {
            return Err(format!("found multiple scrape configs with job name {name:?}"));
        }
        job.own.set_folder(folder);
        job.inline.set_folder(folder);
        let shown = shown::value(&job)?;
        self.jobs.push(Arc::new(ScrapeJob::new(job, self.global)?));
        self.names.insert(name);
        Ok(shown)
    }
}

impl<'de> DeserializeSeed<'de> for Rest<'_, '_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_seq(self)
    }
}

impl<'de> Visitor<'de> for Rest<'_, '_> {
    type Value = ();

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a list of jobs")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<(), A::Error> {
        for _ in 0..*self.next {
            list.next_element::<IgnoredAny>()?;
        }
        loop {
            *self.next += 1;
            if list.next_element_seed(NextJob(&mut self))?.is_none() {
                return Ok(());
            }
        }
    }
}

/// Reads one job. What is wrong between its settings is told here, where its place is still known.
struct NextJob<'a, 'r, 'g>(&'a mut Rest<'r, 'g>);

impl<'de> DeserializeSeed<'de> for NextJob<'_, '_, '_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        let job = Job::deserialize(deserializer)?;
        let Rest { reader, folder, shown, .. } = self.0;
        shown.push(reader.add(job, folder).map_err(|reason| refused(&reason))?);
        Ok(())
    }
}
