//! Prints figures and ratios as one Markdown table.

use std::io::Write;

use crate::peers::Figures;
use crate::peers::dashboard::DashboardFigure;
use crate::peers::old_samples::OldSamplesFigure;
use crate::peers::scraping::{ScrapeFigure, ScrapeLoad};
use crate::peers::writes::{WriteFigure, WriteLoad};
use crate::server::Product;

const PRODUCTS: [Product; 3] = [Product::Prometheus, Product::VictoriaMetrics, Product::Varve];
const LOADS: [WriteLoad; 4] =
    [WriteLoad::New, WriteLoad::Steady, WriteLoad::Million, WriteLoad::Wide];

/// Which of two figures is the better one.
#[derive(Debug, Clone, Copy)]
enum Better {
    Less,
    More,
}

/// A measured quantity of a write load: its name, which direction is better, how to read it.
type Quantity = (&'static str, Better, fn(&WriteFigure) -> f64);

const QUANTITIES: [Quantity; 6] = [
    ("server CPU, µs a sample", Better::Less, |figure| figure.cpu_us_per_sample),
    ("k samples/s", Better::More, |figure| figure.samples_per_second / 1e3),
    ("ack p99, ms", Better::Less, |figure| figure.ack_p99_ms),
    ("peak memory, MB", Better::Less, |figure| figure.peak_bytes as f64 / 1e6),
    ("bytes on disk a sample", Better::Less, |figure| figure.disk_bytes_per_sample),
    ("ready after kill -9, s", Better::Less, |figure| figure.ready_after_kill_s),
];

/// The same of old samples; some quantities are only of an archive.
type OldQuantity = (&'static str, Better, fn(&OldSamplesFigure) -> Option<f64>);

const OLD_QUANTITIES: [OldQuantity; 11] = [
    ("bytes a sample, scraped from a usual fleet", Better::Less, |it| Some(it.scraped_bytes)),
    ("bytes a sample of the load of other tables", Better::Less, |it| Some(it.load_bytes)),
    ("rate(x[5m]), 1,000 series, an hour four days ago, after a start, ms", Better::Less, |it| {
        Some(it.cold_ms)
    }),
    ("the same again, ms", Better::Less, |it| Some(it.warm_ms)),
    ("the same of the last hour, ms", Better::Less, |it| Some(it.recent_ms)),
    ("the same without an archive, ms", Better::Less, |it| Some(it.own?.recent_ms)),
    ("requests to the store for a file, after a start", Better::Less, |it| {
        Some(it.own?.requests_per_file)
    }),
    ("CPU of the ingester to ship a sample, ns", Better::Less, |it| {
        Some(it.own?.archiving.shipment_cpu_ns)
    }),
    ("the same as a share of what it takes to write it, %", Better::Less, |it| {
        Some(it.own?.shipment_share * 100.0)
    }),
    ("M samples/s that a core merges", Better::More, |it| {
        Some(it.own?.archiving.merged_per_second / 1e6)
    }),
    ("peak memory of the node that merges, MB", Better::Less, |it| {
        Some(it.own?.archiving.peak_bytes as f64 / 1e6)
    }),
];

/// The same of a load of scrapes.
type ScrapeQuantity = (ScrapeLoad, &'static str, fn(&ScrapeFigure) -> Option<f64>);

const SCRAPE_QUANTITIES: [ScrapeQuantity; 7] = [
    (ScrapeLoad::Gzipped, "server CPU, µs a sample", |it| Some(it.cpu_us_per_sample)),
    (ScrapeLoad::Plain, "server CPU, µs a sample", |it| Some(it.cpu_us_per_sample)),
    (ScrapeLoad::Small, "server CPU, µs a scrape", |it| Some(it.cpu_us_per_scrape)),
    (ScrapeLoad::Small, "memory, KB a target", |it| Some(it.bytes_per_target / 1e3)),
    (ScrapeLoad::Many, "server CPU, µs a scrape", |it| Some(it.cpu_us_per_scrape)),
    (ScrapeLoad::Many, "memory, KB a target", |it| Some(it.bytes_per_target / 1e3)),
    (ScrapeLoad::Many, "how late a scrape begins, p99, ms", |it| it.late_p99_ms),
];

/// The same of the dashboard.
type DashboardQuantity = (&'static str, fn(&DashboardFigure) -> Option<f64>);

const DASHBOARD_QUANTITIES: [DashboardQuantity; 2] = [
    ("a dashboard of 20 panels over 6 h, 20 k series, s", |it| it.alone_s),
    ("the same for 100 people at once, p95, s", |it| it.crowd_p95_s),
];

/// Prints everything measured; the last column is Varve over the better peer.
///
/// # Errors
/// The output is closed.
pub fn print(figures: &Figures, out: &mut impl Write) -> anyhow::Result<()> {
    writeln!(out, "| | Prometheus | VictoriaMetrics | Varve | Varve ÷ better peer |")?;
    writeln!(out, "|---|---|---|---|---|")?;
    for load in LOADS {
        let of_load = |product| {
            figures.writes.iter().find(|figure| figure.product == product && figure.load == load)
        };
        if PRODUCTS.into_iter().all(|product| of_load(product).is_none()) {
            continue;
        }
        for (name, better, read) in QUANTITIES {
            let values = PRODUCTS.map(|product| of_load(product).map(read));
            writeln!(out, "{}", row(&format!("{load}: {name}"), better, values))?;
        }
    }
    let mut names: Vec<&str> = figures.queries.iter().map(|figure| figure.name).collect();
    names.dedup();
    for (i, name) in names.iter().enumerate() {
        if names[..i].contains(name) {
            continue;
        }
        let median = |product| {
            let figure =
                figures.queries.iter().find(|f| f.product == product && f.name == *name)?;
            (figure.status == 200).then_some(figure.median_ms)
        };
        writeln!(out, "{}", row(&format!("{name}, ms"), Better::Less, PRODUCTS.map(median)))?;
    }
    if !figures.smallest.is_empty() {
        let cpu = |product| {
            let figure = figures.smallest.iter().find(|figure| figure.product == product)?;
            Some(figure.cpu_ms)
        };
        writeln!(out, "{}", row("vector(1): server CPU, ms", Better::Less, PRODUCTS.map(cpu)))?;
    }
    print_others(figures, out)
}

/// The rows that follow those of writes and single queries.
fn print_others(figures: &Figures, out: &mut impl Write) -> anyhow::Result<()> {
    for (name, read) in DASHBOARD_QUANTITIES.iter().filter(|_| !figures.dashboards.is_empty()) {
        let of =
            |product| figures.dashboards.iter().find(|it| it.product == product).and_then(read);
        writeln!(out, "{}", row(name, Better::Less, PRODUCTS.map(of)))?;
    }
    if !figures.old_samples.is_empty() {
        for (name, better, read) in OLD_QUANTITIES {
            let values = PRODUCTS.map(|product| {
                read(figures.old_samples.iter().find(|figure| figure.product == product)?)
            });
            writeln!(out, "{}", row(name, better, values))?;
        }
    }
    for (load, name, read) in SCRAPE_QUANTITIES {
        let values = PRODUCTS.map(|product| {
            let is_it = |it: &&ScrapeFigure| it.product == product && it.load == load;
            figures.scrapes.iter().find(is_it).and_then(read)
        });
        if values.iter().any(Option::is_some) {
            writeln!(out, "{}", row(&format!("{load}: {name}"), Better::Less, values))?;
        }
    }
    if !figures.mixed.is_empty() {
        let p95 = |product| {
            let figure = figures.mixed.iter().find(|figure| figure.product == product)?;
            (figure.failures == 0).then_some(figure.p95_ms)
        };
        let name = "p95 of 50 simple queries/s while 100 k samples/s are written, ms";
        writeln!(out, "{}", row(name, Better::Less, PRODUCTS.map(p95)))?;
    }
    Ok(())
}

fn row(name: &str, better: Better, values: [Option<f64>; 3]) -> String {
    let [prometheus, victoria, varve] = values;
    let peer = match better {
        Better::Less => prometheus.into_iter().chain(victoria).reduce(f64::min),
        Better::More => prometheus.into_iter().chain(victoria).reduce(f64::max),
    };
    let ratio = varve.zip(peer).map(|(ours, theirs)| ours / theirs);
    let [a, b, c] = values.map(cell);
    format!("| {name} | {a} | {b} | {c} | {} |", cell(ratio))
}

/// Three digits that matter; a dash where nothing was measured or the query was refused.
fn cell(value: Option<f64>) -> String {
    match value {
        None => "–".to_owned(),
        Some(value) if value >= 100.0 => format!("{value:.0}"),
        Some(value) if value >= 10.0 => format!("{value:.1}"),
        Some(value) => format!("{value:.2}"),
    }
}

#[cfg(test)]
mod tests {
    use super::{Better, row};

    #[test]
    fn the_ratio_is_to_the_better_peer() {
        let values = [Some(10.6), Some(3.0), Some(1.0)];
        assert_eq!(row("cpu", Better::Less, values), "| cpu | 10.6 | 3.00 | 1.00 | 0.33 |");
        let values = [Some(120.0), Some(464.0), None];
        assert_eq!(row("rate", Better::More, values), "| rate | 120 | 464 | – | – |");
    }
}
