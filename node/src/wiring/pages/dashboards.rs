//! Serves the files of the Dashboards page: the bundled ones, which `build.rs` embeds, and those in `--web.dashboards.path`.
//!
//! Each request lists the directory, so changes need no reload. Only summaries stay in memory. Usage reports count the
//! same files as readers.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};
use std::{mem, slice};

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, extract};
use chassis::routes::RouteAccess;
use chassis::status::Success;
use chassis::{Routes, status};
use model::{Failure, FailureKind};
use querier::LoadedReaders;
use serde::Serialize;
use serde_json::Value;
use tokio::sync::Mutex;
use xxhash_rust::xxh3::xxh3_64;

use crate::dashboard::{self, Dashboard, ReadError, elements, text};
use crate::readers::{self, FileReaders};

/// The path of each file below `deploy/grafana/dashboards`, and its contents.
const BUNDLED_FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/dashboards.rs"));

const FILE_BYTES_MAX: u64 = 5 << 20;

static BUNDLED: LazyLock<Vec<Summary>> = LazyLock::new(|| {
    let summaries =
        BUNDLED_FILES.iter().map(|&(file, bytes)| Summary::read(file, Source::Bundled(bytes)));
    summaries.collect::<Result<_, _>>().expect("a test reads the bundled dashboards")
});

/// An entry in the list of dashboards.
#[derive(Debug, Clone, Serialize)]
struct Summary {
    uid: String,
    title: String,
    description: String,
    tags: Vec<String>,
    /// The path below the directory.
    file: String,
    bundled: bool,
    #[serde(skip)]
    source: Source,
}

#[derive(Debug, Clone)]
enum Source {
    Bundled(&'static [u8]),
    File(PathBuf),
}

/// The inode, size and change time of a file. Unlike the modification time, tools cannot preserve the change time.
type FileVersion = (u64, u64, i64, i64);

type SummaryCache = BTreeMap<(PathBuf, FileVersion), Summary>;

#[derive(Debug)]
struct Catalog {
    directory: Option<PathBuf>,
    cache: SummaryCache,
}

#[derive(Debug, Default)]
struct Listing {
    summaries: Vec<Summary>,
    /// A warning for each file that cannot be used.
    unreadable: Vec<String>,
    /// A warning for each file with the UID of another.
    duplicates: Vec<String>,
}

/// The dashboards that the web UI shows.
#[derive(Debug, Clone)]
pub(crate) struct ServedDashboards(Arc<Mutex<Catalog>>);

/// The files contain queries but no samples, so every login may read them.
pub(super) fn routes(directory: Option<PathBuf>) -> Routes {
    if let Some(path) = directory.as_ref().filter(|path| !path.exists()) {
        tracing::warn!(path = %path.display(), "--web.dashboards.path does not exist");
    }
    Routes::new()
        .route("/api/v1/dashboards", RouteAccess::ANY_LOGIN, get(list))
        .route("/api/v1/dashboards/{uid}", RouteAccess::ANY_LOGIN, get(show))
        .with_state(ServedDashboards::new(directory))
}

async fn list(State(dashboards): State<ServedDashboards>) -> Response {
    match dashboards.with_catalog(Catalog::list).await {
        Ok(listing) => {
            let warnings = [listing.unreadable, listing.duplicates].concat();
            Json(Success::new(listing.summaries, &warnings)).into_response()
        }
        Err(failure) => status::api_error(&failure),
    }
}

async fn show(
    State(dashboards): State<ServedDashboards>,
    extract::Path(uid): extract::Path<String>,
) -> Response {
    let respond = move |catalog: &mut Catalog| status::api(catalog.model(&uid));
    dashboards.with_catalog(respond).await.unwrap_or_else(|failure| status::api_error(&failure))
}

impl ServedDashboards {
    pub(crate) fn new(directory: Option<PathBuf>) -> Self {
        Self(Arc::new(Mutex::new(Catalog::new(directory))))
    }

    /// The selectors of all dashboards, as the files are now.
    pub(crate) async fn readers(&self) -> Result<LoadedReaders, Failure> {
        self.with_catalog(Catalog::readers).await
    }

    /// Requests take turns, so a slow file system occupies one thread, and one file is parsed at a time.
    async fn with_catalog<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Catalog) -> T + Send + 'static,
    ) -> Result<T, Failure> {
        let mut catalog = Arc::clone(&self.0).lock_owned().await;
        tokio::task::spawn_blocking(move || work(&mut catalog)).await.map_err(|error| {
            let message = format!("cannot read the dashboards: {error}");
            Failure::new(FailureKind::Internal, "err-varve-internal", message)
        })
    }
}

impl Catalog {
    const fn new(directory: Option<PathBuf>) -> Self {
        Self { directory, cache: SummaryCache::new() }
    }

    /// A file replaces the bundled dashboard with its UID.
    fn list(&mut self) -> Listing {
        let Some(directory) = self.directory.clone() else {
            return Listing { summaries: BUNDLED.clone(), ..Listing::default() };
        };
        let previous = mem::take(&mut self.cache);
        let mut by_uid = BTreeMap::<String, Summary>::new();
        let mut listing = Listing::default();
        for (path, found) in dashboard::find_files(slice::from_ref(&directory)) {
            let relative = path.strip_prefix(&directory).ok().filter(|_| path != directory);
            // The flag may name a single file.
            let name = || path.file_name().filter(|_| path.is_file()).map(Path::new);
            let relative = relative.or_else(name);
            let file = relative.map_or("--web.dashboards.path".into(), Path::to_string_lossy);
            match found.and_then(|()| self.summary(&path, &file, &previous)) {
                Ok(mut summary) => {
                    let owner = by_uid.get(&summary.uid);
                    listing.duplicates.extend(owner.map(|owner| duplicate_warning(&file, owner)));
                    if !is_valid_uid(&summary.uid) || owner.is_some() {
                        summary.uid = format!("{:016x}", xxh3_64(file.as_bytes()));
                    }
                    by_uid.insert(summary.uid.clone(), summary);
                }
                Err(error) => listing.unreadable.push(format!("cannot read {file}: {error}")),
            }
        }
        for summary in BUNDLED.iter() {
            by_uid.entry(summary.uid.clone()).or_insert_with(|| summary.clone());
        }
        listing.summaries = by_uid.into_values().collect();
        listing
    }

    fn readers(&mut self) -> LoadedReaders {
        let Listing { summaries, mut unreadable, .. } = self.list();
        let mut bundled = FileReaders::new();
        let mut added = FileReaders::new();
        for summary in summaries {
            let found = if summary.bundled { &mut bundled } else { &mut added };
            match summary.source.read() {
                Ok(model) => readers::dashboards::add(found, Path::new(&summary.file), &model),
                Err(error) => unreadable.push(format!("cannot read {}: {error}", summary.file)),
            }
        }
        let unreadable =
            unreadable.iter().map(|why| format!("{why}; its dashboard queries are not counted"));
        LoadedReaders {
            rules: vec![],
            dashboards: added.selectors,
            bundled_dashboards: bundled.selectors,
            warnings: unreadable.chain(added.warnings).chain(bundled.warnings).collect(),
        }
    }

    fn summary(
        &mut self,
        path: &Path,
        file: &str,
        previous: &SummaryCache,
    ) -> Result<Summary, ReadError> {
        let metadata = path.metadata()?;
        // Opening a named pipe would block.
        if !metadata.is_file() {
            return Err(ReadError::NotAFile);
        }
        let version = (metadata.ino(), metadata.len(), metadata.ctime(), metadata.ctime_nsec());
        let key = (path.to_owned(), version);
        let summary = match previous.get(&key) {
            Some(summary) => summary.clone(),
            None => Summary::read(file, Source::File(path.to_owned()))?,
        };
        self.cache.insert(key, summary.clone());
        Ok(summary)
    }

    /// The UID is only compared with the list, so a request cannot name a path.
    fn model(&mut self, uid: &str) -> Result<Value, Failure> {
        let not_found = |message: String| {
            Failure::new(FailureKind::NotFound, "err-varve-no-such-dashboard", message)
        };
        let summaries = self.list().summaries;
        let Some(summary) = summaries.iter().find(|summary| summary.uid == uid) else {
            return Err(not_found(format!("no dashboard has the UID \"{uid:.100}\"")));
        };
        match summary.source.read() {
            Ok(Dashboard(model)) => Ok(model),
            Err(error) => Err(not_found(format!("cannot read {}: {error}", summary.file))),
        }
    }
}

impl Summary {
    fn read(file: &str, source: Source) -> Result<Self, ReadError> {
        let Dashboard(model) = source.read()?;
        let is_v2 = model["elements"].is_object();
        if !is_v2 && !model["panels"].is_array() && !model["rows"].is_array() {
            return Err(ReadError::NotADashboard);
        }
        let title = text(&model["title"]).trim();
        let tags = elements(&model["tags"]).iter().filter_map(Value::as_str);
        Ok(Self {
            uid: text(&model["uid"]).to_owned(),
            title: if title.is_empty() { file } else { title }.to_owned(),
            description: text(&model["description"]).to_owned(),
            tags: tags.map(str::to_owned).collect(),
            file: file.to_owned(),
            bundled: matches!(source, Source::Bundled(_)),
            source,
        })
    }
}

impl Source {
    fn read(&self) -> Result<Dashboard, ReadError> {
        match self {
            Self::Bundled(bytes) => dashboard::parse(bytes),
            Self::File(path) => dashboard::read(path, FILE_BYTES_MAX),
        }
    }
}

fn duplicate_warning(file: &str, owner: &Summary) -> String {
    let Summary { uid, file: other, .. } = owner;
    format!("{file} and {other} both have the UID \"{uid:.100}\"; links with it open {other}")
}

/// Grafana allows the same characters, and they need no escaping in a URL.
fn is_valid_uid(uid: &str) -> bool {
    !uid.is_empty() && uid.chars().all(|it| it.is_ascii_alphanumeric() || it == '-' || it == '_')
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use expect_test::expect;
    use tempfile::TempDir;

    use super::*;

    fn dashboard_json(uid: &str, title: &str) -> String {
        format!(r#"{{"uid": "{uid}", "title": "{title}", "panels": []}}"#)
    }

    fn catalog_of(files: &[(&str, String)]) -> (TempDir, Catalog) {
        let directory = tempfile::tempdir().unwrap();
        for (name, contents) in files {
            let path = directory.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, contents).unwrap();
        }
        let catalog = Catalog::new(Some(directory.path().to_owned()));
        (directory, catalog)
    }

    /// Opens each dashboard that is not bundled, and returns the sorted titles.
    fn titles(catalog: &mut Catalog) -> Vec<String> {
        let mut titles = vec![];
        for summary in catalog.list().summaries.into_iter().filter(|summary| !summary.bundled) {
            assert_eq!(catalog.model(&summary.uid).unwrap()["title"], summary.title);
            titles.push(summary.title);
        }
        titles.sort();
        titles
    }

    #[test]
    fn the_bundled_dashboards_are_the_files_for_grafana() {
        let files = dashboard::read_all(&["../deploy/grafana/dashboards".into()]).unwrap();
        let mut catalog = Catalog::new(None);
        assert_eq!(catalog.list().summaries.len(), files.len());
        for (_, Dashboard(model)) in files {
            assert_eq!(catalog.model(text(&model["uid"])).unwrap(), model);
        }
        assert_eq!(catalog.model("unknown").unwrap_err().kind, FailureKind::NotFound);
    }

    #[test]
    fn every_form_of_a_file_opens_under_a_unique_uid() {
        let resource = r#"{"metadata": {"name": "r"}, "spec": {"title": "resource", "rows": []}}"#;
        let v2 = r#"{"metadata": {"name": "v"}, "spec": {"title": "v2", "elements": {}}}"#;
        let (_directory, mut catalog) = catalog_of(&[
            ("a.json", format!("\u{feff}{}", dashboard_json("a", "marked"))),
            ("b.JSON", format!(r#"{{"dashboard": {}}}"#, dashboard_json("b", "api"))),
            ("c.json", resource.to_owned()),
            ("team/copy.json", dashboard_json("a", "copy")),
            ("team/hosts.json", dashboard_json("sys-hosts", "hosts")),
            ("team/new.json", dashboard_json("", "new")),
            ("v2.json", v2.to_owned()),
        ]);
        assert_eq!(
            titles(&mut catalog),
            ["api", "copy", "hosts", "marked", "new", "resource", "v2"]
        );
        for (uid, title) in
            [("a", "marked"), ("r", "resource"), ("sys-hosts", "hosts"), ("v", "v2")]
        {
            assert_eq!(catalog.model(uid).unwrap()["title"], title);
        }
        let warning =
            r#"team/copy.json and a.json both have the UID "a"; links with it open a.json"#;
        assert_eq!(catalog.list().duplicates, [warning]);
    }

    #[test]
    fn a_single_file_is_listed_under_its_name() {
        let (directory, _) = catalog_of(&[("a.json", dashboard_json("a", "alone"))]);
        let summaries = Catalog::new(Some(directory.path().join("a.json"))).list().summaries;
        assert_eq!(summaries.iter().find(|summary| !summary.bundled).unwrap().file, "a.json");
    }

    #[test]
    fn a_broken_file_is_named_and_affects_no_other() {
        let (directory, mut catalog) = catalog_of(&[
            ("cut.json", "{".to_owned()),
            ("good.json", dashboard_json("good", "good")),
            ("large.json", dashboard_json("large", &"x".repeat(5 << 20))),
            ("other.json", "[]".to_owned()),
        ]);
        symlink("/dev/null", directory.path().join("device.json")).unwrap();
        assert_eq!(titles(&mut catalog), ["good"]);
        expect![[r#"
            cannot read cut.json: invalid JSON: EOF while parsing an object at line 1 column 1
            cannot read device.json: it is not a regular file
            cannot read large.json: it is larger than 5 MB
            cannot read other.json: it is not a Grafana dashboard, because it has no list of panels"#]]
        .assert_eq(&catalog.list().unreadable.join("\n"));

        drop(directory);
        let Listing { summaries, unreadable, .. } = catalog.list();
        assert_eq!(summaries.len(), BUNDLED_FILES.len());
        assert!(unreadable[0].starts_with("cannot read --web.dashboards.path: No such file"));
    }

    #[test]
    fn a_mounted_config_map_is_listed_once_and_follows_updates() {
        let (directory, mut catalog) = catalog_of(&[
            ("..old/a.json", dashboard_json("a", "old")),
            ("..new/a.json", dashboard_json("a", "new")),
        ]);
        let root = directory.path();
        symlink("..data/a.json", root.join("a.json")).unwrap();
        for version in ["old", "new"] {
            symlink(format!("..{version}"), root.join("..data_tmp")).unwrap();
            fs::rename(root.join("..data_tmp"), root.join("..data")).unwrap();
            assert_eq!(titles(&mut catalog), [version]);
        }
    }
}
