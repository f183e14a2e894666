//! Reads jobs one by one: a mistake in one of them leaves the others as they are.

use std::collections::HashSet;
use std::marker::PhantomData;
use std::path::Path;
use std::sync::Arc;

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::mistake::Mistake;
use super::scrape_job::ScrapeJob;
use super::sections::global::Global;
use super::sections::scrape::Job;
use super::yaml::{Dialect, NodeValue, YamlDocument};
use super::{read_text, shown};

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
    /// About text that is not read.
    pub(super) warnings: Vec<String>,
    names: HashSet<String>,
    global: &'a Global,
}

impl<'g> JobReader<'g> {
    /// Goes on behind the `jobs` that are known.
    pub(super) fn new(global: &'g Global, jobs: Vec<Arc<ScrapeJob>>) -> Self {
        let names = jobs.iter().map(|job| job.name.clone()).collect();
        Self {
            jobs,
            mistakes: Vec::new(),
            missing: Vec::new(),
            warnings: Vec::new(),
            names,
            global,
        }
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
        let read = YamlDocument::parse(&text, Dialect::V2).and_then(|document| {
            if document.read::<JobFile>()?.scrape_configs.is_some() {
                self.read(&name, &document);
            }
            self.warnings
                .extend(document.check_end().err().map(|it| Mistake::new(&name, &it).line));
            Ok(())
        });
        self.mistakes.extend(read.err().map(|error| Mistake::new(&name, &error)));
    }

    /// Reads `scrape_configs` by Go's rules, or as YAML 1.2 if that makes more jobs valid.
    pub(super) fn read(&mut self, name: &str, document: &YamlDocument<'_>) -> ShownJobs {
        let known = self.jobs.len();
        let (mut shown, mut mistakes) = self.read_list(name, document);
        if !mistakes.is_empty()
            && let Some(standard) = document.standard()
        {
            let mut other = Self::new(self.global, self.jobs[..known].to_vec());
            let read = other.read_list(name, standard);
            if other.jobs.len() > self.jobs.len() {
                (self.jobs, self.names, (shown, mistakes)) = (other.jobs, other.names, read);
            }
        }
        self.mistakes.extend(mistakes);
        ShownJobs(shown)
    }

    /// Adds the valid jobs, and returns them as they are shown. Relative paths start in the file's directory.
    fn read_list(&mut self, name: &str, document: &YamlDocument<'_>) -> (Vec<Value>, Vec<Mistake>) {
        let folder = Path::new(name).parent().unwrap_or_else(|| Path::new(""));
        let (mut shown, mut mistakes) = (Vec::new(), Vec::new());
        let Some(list) = document.root().entry("scrape_configs") else { return (shown, mistakes) };
        let NodeValue::List(nodes) = &list.node.value else {
            let error = document.error(list.node.place, "expected a list of jobs");
            return (shown, vec![Mistake::new(name, &error)]);
        };
        for node in nodes.iter() {
            let added = document.decode(node, PhantomData).and_then(|job| {
                self.add(job, folder).map_err(|reason| document.error(node.place, &reason))
            });
            match added {
                Ok(job) => shown.push(job),
                Err(error) => mistakes.push(Mistake::new(name, &error)),
            }
            if mistakes.len() == MISTAKES_MAX {
                break;
            }
        }
        (shown, mistakes)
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
