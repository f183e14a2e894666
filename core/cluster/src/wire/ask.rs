//! Questions about labels, metadata, exemplars and cardinality, and their answers in pieces.

use model::cardinality::{LabelCardinalityQuery, PairPosition};
use model::{TenantId, TimeRange};
use proto::ingester as pb;
use proto::ingester::ask_request::Subject;

use super::{
    ClusterId, MessageError, PIECE_BYTES, decode_labels, decode_matchers, decode_scope,
    encode_labels, encode_matcher, encode_scope, present, wrong,
};
use crate::client::node::{IndexAnswer, IndexQuery, IndexQueryKind, ReadScope};
use crate::client::{
    Count, Exemplar, FAMILY_KINDS, FamilyMetadata, LabelCardinality, PartialCardinality,
    SeriesExemplars, SeriesRequest,
};

pub(crate) fn encode_question(
    cluster: ClusterId,
    question: &IndexQuery,
    scope: &ReadScope,
) -> pb::AskRequest {
    let IndexQuery { subject, request } = question;
    let SeriesRequest { tenant, matcher_sets, range, limit } = request;
    let after = resumed_after(subject);
    let within_name = after.filter(|after| after.is_within_name());
    let after_name = after.map(|after| after.name.clone());
    let (subject, name) = match subject {
        IndexQueryKind::Series => (Subject::Series, None),
        IndexQueryKind::LabelNames => (Subject::LabelNames, None),
        IndexQueryKind::LabelValues(name) => (Subject::LabelValues, Some(name.clone())),
        IndexQueryKind::Metadata(family) => (Subject::Metadata, family.clone()),
        IndexQueryKind::Exemplars => (Subject::Exemplars, None),
        IndexQueryKind::Cardinality(_) if within_name.is_some() => {
            (Subject::CardinalityWithinName, after_name)
        }
        IndexQueryKind::Cardinality(_) => (Subject::Cardinality, after_name),
        IndexQueryKind::LabelCardinality(_) if within_name.is_some() => {
            (Subject::LabelCardinalityWithinName, after_name)
        }
        IndexQueryKind::LabelCardinality(_) => (Subject::LabelCardinality, after_name),
    };
    let query = match &question.subject {
        IndexQueryKind::LabelCardinality(query) => Some(query),
        _ => None,
    };
    let set = |matchers: &Vec<_>| pb::MatcherSet {
        matchers: matchers.iter().map(encode_matcher).collect(),
    };
    pb::AskRequest {
        scope: Some(encode_scope(cluster, scope)),
        subject: subject.into(),
        name,
        tenant: tenant.as_str().to_owned(),
        matcher_sets: matcher_sets.iter().map(set).collect(),
        start_ms: range.start_ms,
        end_ms: range.end_ms,
        limit: *limit as u64,
        names: query.map(|query| query.names.clone()).unwrap_or_default(),
        bytes_max: query.map_or(0, |query| query.bytes_max),
        after_hash: within_name.map_or(0, |after| after.hash),
        continues_names: matches!(
            question.subject,
            IndexQueryKind::Cardinality(_) | IndexQueryKind::LabelCardinality(_)
        ),
    }
}

/// The position after which a question continues a count of label pairs.
const fn resumed_after(subject: &IndexQueryKind) -> Option<&PairPosition> {
    match subject {
        IndexQueryKind::Cardinality(after) => after.as_ref(),
        IndexQueryKind::LabelCardinality(query) => query.after.as_ref(),
        _ => None,
    }
}

pub(crate) fn decode_question(
    request: pb::AskRequest,
) -> Result<(IndexQuery, ReadScope), MessageError> {
    let scope = decode_scope(present(request.scope, "scope")?)?;
    let subject = Subject::try_from(request.subject);
    let is_within_name =
        matches!(subject, Ok(Subject::CardinalityWithinName | Subject::LabelCardinalityWithinName));
    let hash = if is_within_name { request.after_hash } else { u64::MAX };
    let after = |name: Option<String>| name.map(|name| PairPosition { name, hash });
    let subject = match subject {
        Ok(Subject::Series) => IndexQueryKind::Series,
        Ok(Subject::LabelNames) => IndexQueryKind::LabelNames,
        Ok(Subject::LabelValues) => {
            IndexQueryKind::LabelValues(present(request.name, "label name")?)
        }
        Ok(Subject::Metadata) => IndexQueryKind::Metadata(request.name),
        Ok(Subject::Exemplars) => IndexQueryKind::Exemplars,
        Ok(Subject::Cardinality | Subject::CardinalityWithinName) => {
            IndexQueryKind::Cardinality(after(request.name))
        }
        Ok(Subject::LabelCardinality | Subject::LabelCardinalityWithinName) => {
            IndexQueryKind::LabelCardinality(LabelCardinalityQuery {
                names: request.names,
                after: after(request.name),
                bytes_max: request.bytes_max,
            })
        }
        Ok(Subject::Unknown) | Err(_) => {
            return Err(MessageError::newer(format!("question {}", request.subject)));
        }
    };
    let mut budget = chassis::blocking::regex_budget();
    let sets = request.matcher_sets.iter().map(|set| decode_matchers(&set.matchers, &mut budget));
    let request = SeriesRequest {
        tenant: TenantId::new(&request.tenant).map_err(|error| wrong(error.to_string()))?,
        matcher_sets: sets.collect::<Result<_, _>>()?,
        range: TimeRange::new(request.start_ms, request.end_ms),
        limit: usize::try_from(request.limit).unwrap_or(usize::MAX),
    };
    Ok((IndexQuery { subject, request }, scope))
}

/// An answer as messages; none when there is nothing to say.
pub(crate) fn encode_answer(answer: IndexAnswer) -> impl Iterator<Item = pb::AskReply> + Send {
    let IndexAnswer { series, texts, families, exemplars, cardinality: census } = answer;
    let series = in_pieces(series, |labels| labels.encoded().len()).map(|piece| pb::AskReply {
        series: piece.iter().map(encode_labels).collect(),
        ..pb::AskReply::default()
    });
    let texts = in_pieces(texts, String::len)
        .map(|texts| pb::AskReply { texts, ..pb::AskReply::default() });
    let families = in_pieces(families, |family| family.help.len()).map(|piece| pb::AskReply {
        families: piece.into_iter().map(encode_family).collect(),
        ..pb::AskReply::default()
    });
    let exemplars_bytes = |of: &SeriesExemplars| {
        let own = of.exemplars.iter().map(|exemplar| exemplar.labels.encoded().len());
        own.sum::<usize>() + of.labels.encoded().len()
    };
    let exemplars = in_pieces(exemplars, exemplars_bytes).map(|piece| pb::AskReply {
        exemplars: piece.iter().map(encode_exemplars).collect(),
        ..pb::AskReply::default()
    });
    let census = encode_census(census)
        .map(|piece| pb::AskReply { census: Some(piece), ..pb::AskReply::default() });
    series.chain(texts).chain(families).chain(exemplars).chain(census)
}

/// Adds what one message says to `answer`.
pub(crate) fn take_answer(
    answer: &mut IndexAnswer,
    reply: pb::AskReply,
) -> Result<(), MessageError> {
    let pb::AskReply { series, texts, families, exemplars, census, proof: _ } = reply;
    for encoded in &series {
        answer.series.push(decode_labels(encoded)?);
    }
    answer.texts.extend(texts);
    answer.families.extend(families.into_iter().map(decode_family));
    for of in exemplars {
        answer.exemplars.push(decode_exemplars(of)?);
    }
    if let Some(piece) = census {
        take_census(&mut answer.cardinality, piece);
    }
    Ok(())
}

/// The answer to `question`, once it is complete. Whoever counts label names goes on from where it ends, and
/// would never be done if that were not ahead.
pub(crate) fn finish_answer(
    question: &IndexQuery,
    answer: IndexAnswer,
) -> Result<IndexAnswer, MessageError> {
    let Some(after) = resumed_after(&question.subject) else { return Ok(answer) };
    if answer.cardinality.upto.as_ref().is_some_and(|upto| upto <= after) {
        return Err(wrong("a census ends before it begins"));
    }
    Ok(answer)
}

/// Cuts a list into lists of about [`PIECE_BYTES`].
fn in_pieces<T>(list: Vec<T>, bytes_of: impl Fn(&T) -> usize) -> impl Iterator<Item = Vec<T>> {
    let mut rest = list.into_iter();
    std::iter::from_fn(move || {
        let (mut piece, mut bytes) = (Vec::new(), 0);
        while bytes < PIECE_BYTES {
            let Some(next) = rest.next() else { break };
            bytes += bytes_of(&next) + size_of::<T>();
            piece.push(next);
        }
        Some(piece).filter(|piece| !piece.is_empty())
    })
}

/// The numbers first, then the labels; one that is too long for a piece goes on in the next.
fn encode_census(census: PartialCardinality) -> impl Iterator<Item = pb::Census> + Send {
    let PartialCardinality { series, open_chunks, range, labels, upto } = census;
    let first = pb::Census {
        series,
        open_chunks,
        start_ms: range.map(|range| range.start_ms),
        end_ms: range.map(|range| range.end_ms),
        labels: Vec::new(),
        upto_hash: upto.as_ref().filter(|upto| upto.is_within_name()).map(|upto| upto.hash),
        upto: upto.map(|upto| upto.name),
    };
    let first = Some(first).filter(|first| *first != pb::Census::default());
    let parts = labels.into_iter().flat_map(|LabelCardinality { name, bytes, values }| {
        // The first pass over a name may have only its size.
        let empty = values.is_empty().then(Vec::new);
        let pieces = in_pieces(values, |value| value.name.len()).chain(empty);
        pieces.enumerate().map(move |(at, values)| {
            let values = values.into_iter();
            let values =
                values.map(|Count { name: value, count }| pb::ValueCensus { value, series: count });
            let bytes = if at == 0 { bytes } else { 0 };
            pb::LabelCensus { name: name.clone(), bytes, values: values.collect() }
        })
    });
    let bytes_of = |label: &pb::LabelCensus| {
        let values =
            label.values.iter().map(|value| value.value.len() + size_of::<pb::ValueCensus>());
        values.sum::<usize>() + label.name.len()
    };
    let labels = in_pieces(parts.collect(), bytes_of)
        .map(|labels| pb::Census { labels, ..pb::Census::default() });
    first.into_iter().chain(labels)
}

fn take_census(census: &mut PartialCardinality, piece: pb::Census) {
    let pb::Census { series, open_chunks, start_ms, end_ms, labels, upto, upto_hash } = piece;
    let upto = upto.map(|name| PairPosition { name, hash: upto_hash.unwrap_or(u64::MAX) });
    census.series = census.series.saturating_add(series);
    census.open_chunks = census.open_chunks.saturating_add(open_chunks);
    census.range = census.range.or(start_ms.zip(end_ms).map(|(a, b)| TimeRange::new(a, b)));
    census.upto = census.upto.take().or(upto);
    for pb::LabelCensus { name, bytes, values } in labels {
        let values = values.into_iter();
        let values =
            values.map(|pb::ValueCensus { value, series }| Count { name: value, count: series });
        match census.labels.last_mut().filter(|last| last.name == name) {
            Some(last) => {
                last.bytes = last.bytes.saturating_add(bytes);
                last.values.extend(values);
            }
            None => census.labels.push(LabelCardinality { name, bytes, values: values.collect() }),
        }
    }
}

fn encode_family(family: FamilyMetadata) -> pb::Family {
    let FamilyMetadata { family: name, kind, help, unit } = family;
    pb::Family { name, kind: kind.to_owned(), help, unit }
}

/// A kind that only newer versions know is none that this one could explain.
fn decode_family(family: pb::Family) -> FamilyMetadata {
    let pb::Family { name: family, kind, help, unit } = family;
    let known = FAMILY_KINDS.into_iter().find(|known| *known == kind);
    FamilyMetadata { family, kind: known.unwrap_or(FAMILY_KINDS[0]), help, unit }
}

fn encode_exemplars(of: &SeriesExemplars) -> pb::SeriesExemplars {
    let SeriesExemplars { labels, exemplars } = of;
    let each = exemplars.iter().map(|Exemplar { labels, value, timestamp_ms }| pb::Exemplar {
        labels: encode_labels(labels),
        value: *value,
        timestamp_ms: *timestamp_ms,
    });
    pb::SeriesExemplars { labels: encode_labels(labels), exemplars: each.collect() }
}

fn decode_exemplars(of: pb::SeriesExemplars) -> Result<SeriesExemplars, MessageError> {
    let pb::SeriesExemplars { labels, exemplars } = of;
    let each = exemplars.into_iter().map(|pb::Exemplar { labels, value, timestamp_ms }| {
        Ok(Exemplar { labels: decode_labels(&labels)?, value, timestamp_ms })
    });
    let exemplars = each.collect::<Result<_, MessageError>>()?;
    Ok(SeriesExemplars { labels: decode_labels(&labels)?, exemplars })
}
