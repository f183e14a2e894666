//! Builds the labels of new series. The parts that consecutive series share are translated once.
//!
//! If two sources give the same label name, the later one in this list wins: promoted resource attributes, the point's
//! attributes, `job` and `instance`, the scope, `__type__` and `__unit__`, the metric name and `le` or `quantile`.

use std::borrow::Cow;

use exposition::ByteRange;
use exposition::protobuf::{MessageReader, ProtobufError};
use model::labels::METRIC_NAME;
use model::metadata::FAMILY_KINDS;

use crate::attributes::{self, Attribute, Attributes};
use crate::batch::{OtlpBatch, Role};
use crate::error::{shown, utf8};
use crate::messages::{Kind, Metric, Origin, Repeated, field, reader};
use crate::{InvalidPoint, Options, names};

const SERVICE_NAME: &[u8] = b"service.name";
const SERVICE_NAMESPACE: &[u8] = b"service.namespace";
const SERVICE_INSTANCE: &[u8] = b"service.instance.id";

/// The resource attributes that become `job` and `instance`.
const IDENTIFYING: [&[u8]; 3] = [SERVICE_NAME, SERVICE_NAMESPACE, SERVICE_INSTANCE];

/// Labels, sorted by name. An empty value removes the label of a weaker source.
#[derive(Debug, Default)]
struct SortedLabels<'a>(Vec<(Cow<'a, str>, Cow<'a, str>)>);

#[derive(Debug, Default)]
struct ResourceLabels<'a> {
    promoted: SortedLabels<'a>,
    /// `job` and `instance`.
    identity: SortedLabels<'a>,
}

#[derive(Debug)]
struct MetricLabels {
    family: String,
    type_and_unit: SortedLabels<'static>,
}

/// The last result of a translation step, and what it was computed for.
#[derive(Debug)]
struct Last<K, V>(Option<(K, Result<V, InvalidPoint>)>);

/// Builds labels for the samples of one request.
#[derive(Debug)]
pub(crate) struct Labeler<'a> {
    body: &'a [u8],
    options: &'a Options,
    resource: Last<ByteRange, ResourceLabels<'a>>,
    scope: Last<Origin, SortedLabels<'a>>,
    metric: Last<u32, MetricLabels>,
    point: Last<ByteRange, SortedLabels<'a>>,
}

impl<'a> Labeler<'a> {
    pub(crate) const fn new(body: &'a [u8], options: &'a Options) -> Self {
        Self {
            body,
            options,
            resource: Last(None),
            scope: Last(None),
            metric: Last(None),
            point: Last(None),
        }
    }

    /// Adds the labels of a series to `batch`. Returns `None` for a `target_info` that identifies no target.
    pub(crate) fn build(
        &mut self,
        metric: &Metric<'a>,
        attributes: ByteRange,
        role: Role,
        batch: &mut OtlpBatch<'a>,
    ) -> Result<Option<ByteRange>, InvalidPoint> {
        let (body, options, origin) = (self.body, self.options, metric.origin);
        let resource = self
            .resource
            .get(origin.resource, || of_resource(reader(body, origin.resource), options))?;
        let scope = self.scope.get(origin, || of_scope(body, origin, options))?;
        let named = self.metric.get(metric.number, || of_metric(metric, options))?;
        let own = self
            .point
            .get(attributes, || of_point(reader(body, attributes), metric.kind, options))?;
        let is_target_info = metric.kind == Kind::TargetInfo;
        let (suffix, extra) = role.suffix_and_label();
        let name = [named.family.as_str(), suffix].concat();
        // The strongest source comes first, since the sort is stable and the first of equal names is kept.
        let mut labels: Vec<(&str, &str)> = Vec::with_capacity(own.0.len() + 8);
        labels.push((METRIC_NAME, &name));
        labels.extend(extra.as_ref().map(|(name, value)| (*name, value.as_str())));
        labels.extend(named.type_and_unit.iter().chain(scope.iter()));
        let promoted = resource.promoted.iter().filter(|_| !is_target_info);
        let weaker = resource.identity.iter().chain(own.iter()).chain(promoted);
        labels.extend(weaker.filter(|(_, value)| !value.is_empty()));
        labels.sort_by_key(|(name, _)| *name);
        labels.dedup_by_key(|(name, _)| *name);
        if is_target_info && !labels.iter().any(|(name, _)| matches!(*name, "job" | "instance")) {
            return Ok(None);
        }
        if !is_target_info
            && batch.overwritten.is_none()
            && let Some((lost, _)) = own.iter().find(|label| labels.binary_search(label).is_err())
        {
            batch.overwritten = Some((shown(lost.as_bytes()), shown(metric.name)));
        }
        Ok(Some(batch.add_labels(
            labels.into_iter().map(|(name, value)| (name.as_bytes(), value.as_bytes())),
        )))
    }
}

/// Whether a resource has an attribute that can identify a target, and one that describes it.
pub(crate) fn has_target_info(resource: MessageReader<'_>) -> Result<bool, ProtobufError> {
    let (mut list, mut identifies, mut describes) = (Repeated::new(resource, 1), false, false);
    while !(identifies && describes) {
        let Some(message) = list.read()? else { return Ok(false) };
        let key = Attribute::read(message)?.key;
        identifies |= matches!(key, SERVICE_NAME | SERVICE_INSTANCE | b"job" | b"instance");
        describes |= !IDENTIFYING.contains(&key);
    }
    Ok(true)
}

/// Whether one of the `attributes` of a resource is part of the labels of all its series.
pub(crate) fn is_label(key: &[u8], attributes: &[Attribute<'_>], options: &Options) -> bool {
    let identifies = match key {
        SERVICE_NAMESPACE => attributes.iter().any(|it| it.key == SERVICE_NAME),
        _ => IDENTIFYING.contains(&key),
    };
    identifies || options.promotes(&String::from_utf8_lossy(key))
}

fn of_resource<'a>(
    resource: MessageReader<'a>,
    options: &Options,
) -> Result<ResourceLabels<'a>, InvalidPoint> {
    let (attributes, mut labels) = (attributes::read(resource, 1)?, ResourceLabels::default());
    let value =
        |key: &[u8]| attributes.iter().find(|it| it.key == key).map(Attribute::text).transpose();
    let job = match (value(SERVICE_NAMESPACE)?, value(SERVICE_NAME)?) {
        (Some(namespace), Some(name)) => format!("{namespace}/{name}").into(),
        (_, name) => name.unwrap_or_default(),
    };
    *labels.identity.entry("job") = job;
    *labels.identity.entry("instance") = value(SERVICE_INSTANCE)?.unwrap_or_default();
    for attribute in &attributes {
        if options.promotes(&String::from_utf8_lossy(attribute.key)) {
            let (name, value) = (names::label(utf8(attribute.key)?, options)?, attribute.text()?);
            *labels.promoted.entry(name) = value;
        }
    }
    // Each series visits this list, and only the labels that it gets count against the request's limit.
    labels.promoted.0.retain(|(_, value)| !value.is_empty());
    Ok(labels)
}

fn of_scope<'a>(
    body: &'a [u8],
    origin: Origin,
    options: &Options,
) -> Result<SortedLabels<'a>, InvalidPoint> {
    let (scope, mut labels) = (reader(body, origin.scope), SortedLabels::default());
    let name = utf8(field(scope, 1)?.rest())?;
    if name.is_empty() {
        return Ok(labels);
    }
    for attribute in attributes::read(scope, 3)? {
        let key = format!("otel_scope_{}", utf8(attribute.key)?);
        *labels.entry(names::label(&key, options)?.into_owned()) = attribute.text()?;
    }
    labels.0.retain(|(_, value)| !value.is_empty());
    *labels.entry("otel_scope_name") = name.into();
    *labels.entry("otel_scope_version") = utf8(field(scope, 2)?.rest())?.into();
    *labels.entry("otel_scope_schema_url") = utf8(origin.schema_url.of(body))?.into();
    Ok(labels)
}

fn of_metric(metric: &Metric<'_>, options: &Options) -> Result<MetricLabels, InvalidPoint> {
    let mut type_and_unit = SortedLabels::default();
    if options.flags.type_and_unit_labels && metric.kind != Kind::TargetInfo {
        let (kind, unit) = (metric.family_kind(options), names::unit(utf8(metric.unit)?));
        if kind != 0 {
            *type_and_unit.entry("__type__") = FAMILY_KINDS[usize::from(kind)].into();
        }
        if !unit.is_empty() {
            // Prometheus translates the unit of the metadata a second time.
            *type_and_unit.entry("__unit__") = names::unit(&unit).into();
        }
    }
    Ok(MetricLabels { family: names::metric(metric, options)?, type_and_unit })
}

/// The values of attributes that get the same label name are joined with `;`, in the order of their keys.
fn of_point<'a>(
    point: MessageReader<'a>,
    kind: Kind,
    options: &Options,
) -> Result<SortedLabels<'a>, InvalidPoint> {
    let mut attributes: Attributes<'a> = attributes::read(point, kind.attributes_field())?;
    if kind == Kind::TargetInfo && !options.keeps_identifying {
        attributes.retain(|attribute| !IDENTIFYING.contains(&attribute.key));
    }
    attributes.sort_by_key(|attribute| attribute.key);
    let mut labels = SortedLabels(Vec::with_capacity(attributes.len()));
    for attribute in attributes.iter().filter(|it| it.key != METRIC_NAME.as_bytes()) {
        let (key, value) = (utf8(attribute.key)?, attribute.text()?);
        let is_verbatim = !options.escapes && !key.is_empty();
        let name = if is_verbatim { key.into() } else { names::label(key, options)? };
        let joined = labels.entry(name);
        if joined.is_empty() {
            *joined = value;
        } else if options.escapes {
            joined.to_mut().extend([";", &*value]);
        } else {
            return Err(InvalidPoint::DuplicateAttribute(shown(attribute.key)));
        }
    }
    labels.0.retain(|(_, value)| !value.is_empty());
    Ok(labels)
}

impl<'a> SortedLabels<'a> {
    /// The value of a label, which is empty if the label is new.
    fn entry(&mut self, name: impl Into<Cow<'a, str>>) -> &mut Cow<'a, str> {
        let name: Cow<'a, str> = name.into();
        let at = self.0.partition_point(|(known, _)| *known < name);
        if self.0.get(at).is_none_or(|(known, _)| *known != name) {
            self.0.insert(at, (name, "".into()));
        }
        &mut self.0[at].1
    }

    fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (&**name, &**value))
    }
}

impl<K: PartialEq, V> Last<K, V> {
    fn get(
        &mut self,
        key: K,
        compute: impl FnOnce() -> Result<V, InvalidPoint>,
    ) -> Result<&V, InvalidPoint> {
        self.0.take_if(|(last, _)| *last != key);
        let (_, result) = self.0.get_or_insert_with(|| (key, compute()));
        result.as_ref().map_err(InvalidPoint::clone)
    }
}
