//! The volumes of a pod as directories, and the values that a pod takes from other objects and from its own fields.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};

use super::{Objects, find};
use crate::control_plane::Api;
use crate::{list, text};

type Files = BTreeMap<String, Vec<u8>>;

/// Creates or updates a volume below the directory of its pod, and returns its path. The error says what is missing.
pub(super) fn sync(
    api: &Api,
    objects: &Objects,
    pod: &Value,
    volume: &Value,
    directory: &Path,
) -> Result<PathBuf, String> {
    let path = match volume.get("persistentVolumeClaim") {
        Some(source) => {
            let claim = find(&objects.claims, pod, &source["claimName"])?;
            api.directory.join("volumes").join(text(&claim["metadata"]["uid"]))
        }
        None => directory.join("volumes").join(text(&volume["name"])),
    };
    fs::create_dir_all(&path).unwrap();
    if volume.get("persistentVolumeClaim").or(volume.get("emptyDir")).is_some() {
        return Ok(path);
    }
    let mut files = Files::new();
    for source in
        volume.get("projected").map_or(std::slice::from_ref(volume), |it| list(&it["sources"]))
    {
        files.extend(project(api, objects, pod, source, &path)?);
    }
    for (name, content) in &files {
        replace(api, &path.join(name), content);
    }
    for entry in fs::read_dir(&path).unwrap().map(Result::unwrap) {
        if !files.keys().any(|name| Path::new(name).starts_with(entry.file_name())) {
            fs::remove_file(entry.path()).unwrap();
        }
    }
    Ok(path)
}

fn project(
    api: &Api,
    objects: &Objects,
    pod: &Value,
    source: &Value,
    directory: &Path,
) -> Result<Files, String> {
    let name = |item: &Value| text(&item["path"]).to_owned();
    if let Some(request) = source.get("serviceAccountToken") {
        let token =
            fs::read(directory.join(name(request))).or_else(|_| token(api, pod, request))?;
        return Ok(Files::from([(name(request), token)]));
    }
    if let Some(fields) = source.get("downwardAPI") {
        let file = |item| (name(item), field(pod, &item["fieldRef"]).into_bytes());
        return Ok(list(&fields["items"]).iter().map(file).collect());
    }
    let reference = source.get("secret").or(source.get("configMap"));
    let reference = reference.ok_or_else(|| format!("{source} is not supported"))?;
    let mut files = entries(objects, pod, reference, source.get("secret").is_some())?;
    if reference["items"].is_null() {
        return Ok(files);
    }
    let file = |item: &Value| match files.remove(text(&item["key"])) {
        Some(content) => Ok((name(item), content)),
        None => Err(format!("the key {} was not found", item["key"])),
    };
    list(&reference["items"]).iter().map(file).collect()
}

/// The data of a Secret or ConfigMap.
pub(super) fn entries(
    objects: &Objects,
    pod: &Value,
    reference: &Value,
    is_secret: bool,
) -> Result<Files, String> {
    let name = reference.get("secretName").unwrap_or(&reference["name"]);
    let object =
        match find(if is_secret { &objects.secrets } else { &objects.config_maps }, pod, name) {
            Err(_) if reference["optional"] == true => return Ok(Files::new()),
            found => found?,
        };
    let decode = |value: &str| match is_secret {
        true => BASE64_STANDARD.decode(value).unwrap(),
        false => value.into(),
    };
    let data = object["data"].as_object().into_iter().flatten();
    Ok(data.map(|(key, value)| (key.clone(), decode(text(value)))).collect())
}

/// The value of a `fieldRef`.
pub(super) fn field(pod: &Value, reference: &Value) -> String {
    let path = text(&reference["fieldPath"]).trim_end_matches("']");
    let (path, key) = path.split_once("['").map_or((path, None), |(path, key)| (path, Some(key)));
    text(path.split('.').chain(key).fold(pod, |value, part| &value[part])).to_owned()
}

fn token(api: &Api, pod: &Value, request: &Value) -> Result<Vec<u8>, String> {
    let metadata = &pod["metadata"];
    let (namespace, account) =
        (text(&metadata["namespace"]), text(&pod["spec"]["serviceAccountName"]));
    let spec = json!({
        "audiences": Vec::from_iter(request.get("audience")),
        "boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": metadata["name"], "uid": metadata["uid"]},
    });
    let path = format!("/api/v1/namespaces/{namespace}/serviceaccounts/{account}/token");
    Ok(text(&api.request("POST", &path, &json!({"spec": spec}))?["status"]["token"]).into())
}

/// Writes a file atomically, unless it has this content.
pub(super) fn replace(api: &Api, path: &Path, content: &[u8]) {
    if !fs::read(path).is_ok_and(|it| it == content) {
        let staged = api.directory.join("staged");
        fs::write(&staged, content).unwrap();
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::rename(staged, path).unwrap();
    }
}
