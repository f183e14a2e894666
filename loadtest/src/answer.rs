//! Reads answers of Prometheus' HTTP API. What that does not show is in [`promql_oracle::api`].

use std::borrow::Cow;

use promql_oracle::api::of_buckets;
use promql_oracle::histogram::{BoundedBucket, FloatHistogram};
use promql_oracle::{
    LabelSet, Point, QueryResult, QueryValue, SampleValue, Series, ShownAnnotation,
};
use serde::Deserialize;
use testkit::query::{HistogramAnswer, LabelMap, MatrixSeries, milliseconds};

#[derive(Debug, Deserialize)]
struct Envelope<'a> {
    data: Option<ResponseBody>,
    #[serde(default, borrow)]
    error: Cow<'a, str>,
    #[serde(default)]
    warnings: Vec<String>,
    #[serde(default)]
    infos: Vec<String>,
}

#[derive(Debug, Deserialize)]
#[serde(tag = "resultType", content = "result", rename_all = "lowercase")]
enum ResponseBody {
    Scalar((f64, String)),
    String((f64, String)),
    Vector(Vec<Sample>),
    Matrix(Vec<MatrixSeries>),
}

#[derive(Debug, Deserialize)]
struct Sample {
    metric: LabelMap,
    value: Option<(f64, String)>,
    histogram: Option<(f64, HistogramAnswer)>,
}

/// Reads the body of an answer to a query.
///
/// # Errors
/// With the server's words when it could not answer, or with what is wrong with the body.
pub fn read(body: &str) -> Result<QueryResult, String> {
    let envelope: Envelope<'_> =
        serde_json::from_str(body).map_err(|error| format!("{error}: {body}"))?;
    let annotations = |texts: Vec<String>, is_warning| {
        texts.into_iter().map(move |text| ShownAnnotation { is_warning, text })
    };
    let Some(data) = envelope.data else {
        let text = envelope.error;
        return Err(text.strip_prefix("invalid parameter \"query\": ").unwrap_or(&text).to_owned());
    };
    Ok(QueryResult {
        value: data.into_value()?,
        annotations: annotations(envelope.warnings, true)
            .chain(annotations(envelope.infos, false))
            .collect(),
    })
}

impl ResponseBody {
    fn into_value(self) -> Result<QueryValue, String> {
        Ok(match self {
            Self::Scalar((_, value)) => QueryValue::Scalar(number(&value)?),
            Self::String((_, text)) => QueryValue::String(text.into_bytes()),
            Self::Vector(vector) => {
                QueryValue::Vector(vector.iter().map(sample).collect::<Result<_, _>>()?)
            }
            Self::Matrix(matrix) => {
                QueryValue::Matrix(matrix.iter().map(series).collect::<Result<_, _>>()?)
            }
        })
    }
}

fn sample(of: &Sample) -> Result<(LabelSet, SampleValue), String> {
    let value = match (&of.value, &of.histogram) {
        (Some((_, value)), None) => SampleValue::Float(number(value)?),
        (None, Some((_, value))) => histogram(value)?.into(),
        _ => return Err(format!("a sample is a number or a histogram: {of:?}")),
    };
    Ok((labels(&of.metric), value))
}

fn series(of: &MatrixSeries) -> Result<Series, String> {
    let point =
        |seconds: f64, value| Point { timestamp_ms: milliseconds(seconds), value, start_ms: 0 };
    let mut points = Vec::new();
    for (at, value) in &of.values {
        points.push(point(*at, SampleValue::Float(number(value)?)));
    }
    for (at, value) in &of.histograms {
        points.push(point(*at, histogram(value)?.into()));
    }
    points.sort_by_key(|point| point.timestamp_ms);
    Ok(Series { labels: labels(&of.metric), points })
}

fn labels(metric: &LabelMap) -> LabelSet {
    LabelSet::from_pairs(metric.iter().map(|(name, value)| (name.as_str(), value.as_str())))
}

/// Go writes `+Inf`, which Rust reads as well.
fn number(text: &str) -> Result<f64, String> {
    text.parse().map_err(|_| format!("not a number: {text}"))
}

fn histogram(of: &HistogramAnswer) -> Result<FloatHistogram, String> {
    let mut buckets = Vec::new();
    for (_, lower, upper, count) in &of.buckets {
        let (lower, upper, count) = (number(lower)?, number(upper)?, number(count)?);
        buckets.push(BoundedBucket { lower, upper, count });
    }
    Ok(of_buckets(number(&of.count)?, number(&of.sum)?, &buckets))
}

#[cfg(test)]
mod tests {
    use promql_oracle::api::shown;

    use super::*;

    #[test]
    fn a_histogram_is_what_the_api_shows_of_it() {
        let body = r#"{"status":"success","data":{"resultType":"vector","result":[
            {"metric":{"a":"1"},"histogram":[1.5,{"count":"5","sum":"2.5","buckets":[
            [3,"-0.5","0.5","2"],[0,"1","2","3"]]}]}]},"infos":["odd"]}"#;
        let result = read(body).unwrap();
        let QueryValue::Vector(vector) = result.value else { panic!("it is a vector") };
        let histogram = FloatHistogram {
            count: 5.0,
            sum: 2.5,
            zero_threshold: 0.5,
            zero_count: 2.0,
            positive: [(0, 0.0), (1, 3.0)].into(),
            ..FloatHistogram::default()
        };
        assert_eq!(**vector[0].1.histogram().unwrap(), shown(&histogram));
        assert!(!result.annotations[0].is_warning);
    }

    #[test]
    fn an_error_is_the_servers_text() {
        let body = r#"{"status":"error","errorType":"bad_data",
            "error":"invalid parameter \"query\": 1:2: parse error: no"}"#;
        assert_eq!(read(body).unwrap_err(), "1:2: parse error: no");
    }
}
