//! One panel as Grafana reads it, and where it stands.

use serde::Deserialize;
use serde_json::{Map, Number, Value, json};

/// What the variables of a dashboard select.
const SCOPE: &str = "cluster=~'$cluster',namespace=~'$namespace',job=~'$job',instance=~'$instance'";

/// Columns of a dashboard.
const WIDTH: u32 = 24;

/// Panels under a heading.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DashboardRow {
    title: String,
    panels: Vec<PanelSource>,
}

/// A panel as it is written by hand.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct PanelSource {
    title: String,
    #[serde(rename = "as", default)]
    kind: PanelKind,
    unit: String,
    description: String,
    /// Expressions, by what their lines are called.
    queries: Map<String, Value>,
    width: Option<u32>,
    /// From the first one on a value is orange, from the second one on it is red.
    #[serde(default)]
    limits: Vec<Number>,
    #[serde(default)]
    stack: bool,
    /// A time of its own that the panel shows, up to now.
    over: Option<String>,
    /// Labels whose values are the rows and columns of a matrix.
    rows: Option<String>,
    columns: Option<String>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum PanelKind {
    #[default]
    Graph,
    Stat,
    Bars,
    Heatmap,
    Matrix,
}

/// The data source that somebody has chosen.
pub(super) fn data_source() -> Value {
    json!({"type": "prometheus", "uid": "${datasource}"})
}

/// All panels with their headings, from left to right and from top to bottom.
pub(super) fn panels(rows: &[DashboardRow]) -> Vec<Value> {
    let (mut placed, mut y) = (Vec::new(), 0);
    for row in rows {
        placed.push(json!({
            "id": placed.len() + 1,
            "type": "row",
            "title": row.title,
            "collapsed": false,
            "gridPos": {"h": 1, "w": WIDTH, "x": 0, "y": y},
            "panels": [],
        }));
        y += 1;
        let (mut x, mut height) = (0, 0);
        for panel in &row.panels {
            let (w, h) = panel.size();
            if x + w > WIDTH {
                (x, y, height) = (0, y + height, 0);
            }
            placed.push(panel.placed(placed.len() + 1, &json!({"h": h, "w": w, "x": x, "y": y})));
            (x, height) = (x + w, height.max(h));
        }
        y += height;
    }
    placed
}

impl PanelSource {
    fn size(&self) -> (u32, u32) {
        let (width, height) = if self.kind == PanelKind::Stat { (4, 4) } else { (12, 8) };
        (self.width.unwrap_or(width), height)
    }

    fn placed(&self, id: usize, place: &Value) -> Value {
        let mut panel = json!({
            "id": id,
            "type": self.kind.name(),
            "title": self.title,
            "description": self.description,
            "datasource": data_source(),
            "gridPos": place,
            "targets": self.targets(),
            "fieldConfig": {
                "defaults": {
                    "unit": self.unit,
                    "thresholds": self.thresholds(),
                    "custom": self.custom(),
                },
                "overrides": [],
            },
            "options": self.options(),
        });
        if let (Some(rows), Some(columns)) = (&self.rows, &self.columns) {
            let options = json!({"rowField": rows, "columnField": columns, "valueField": "Value"});
            panel["transformations"] = json!([{"id": "groupingToMatrix", "options": options}]);
        }
        if let Some(over) = &self.over {
            panel["timeFrom"] = json!(over);
        }
        panel
    }

    fn targets(&self) -> Vec<Value> {
        let is_instant = matches!(self.kind, PanelKind::Bars | PanelKind::Matrix);
        let format = match self.kind {
            PanelKind::Heatmap => "heatmap",
            PanelKind::Matrix => "table",
            PanelKind::Graph | PanelKind::Stat | PanelKind::Bars => "time_series",
        };
        let target = |((legend, expression), id): ((&String, &Value), char)| {
            let expression = expression.as_str().unwrap_or_default().replace("$scope", SCOPE);
            json!({
                "refId": id,
                "datasource": data_source(),
                "expr": expression,
                "legendFormat": legend,
                "format": format,
                "instant": is_instant,
                "range": !is_instant,
            })
        };
        self.queries.iter().zip('A'..).map(target).collect()
    }

    fn thresholds(&self) -> Value {
        let mut steps = vec![json!({"color": "green", "value": null})];
        let limits = ["orange", "red"].into_iter().zip(&self.limits);
        steps.extend(limits.map(|(color, limit)| json!({"color": color, "value": limit})));
        json!({"mode": "absolute", "steps": steps})
    }

    fn custom(&self) -> Value {
        match self.kind {
            PanelKind::Graph => json!({
                "drawStyle": "line",
                "lineWidth": 1,
                "fillOpacity": if self.stack { 30 } else { 0 },
                "showPoints": "never",
                "stacking": {"mode": if self.stack { "normal" } else { "none" }, "group": "A"},
                "thresholdsStyle": {"mode": if self.limits.is_empty() { "off" } else { "dashed" }},
            }),
            PanelKind::Matrix => json!({"align": "auto", "cellOptions": {"type": "auto"}}),
            PanelKind::Stat | PanelKind::Bars | PanelKind::Heatmap => json!({}),
        }
    }

    fn options(&self) -> Value {
        let last = json!({"calcs": ["lastNotNull"], "fields": "", "values": false});
        match self.kind {
            PanelKind::Graph => json!({
                "legend": {"showLegend": true, "displayMode": "list", "placement": "bottom", "calcs": []},
                "tooltip": {"mode": "multi", "sort": "desc"},
            }),
            PanelKind::Stat => json!({
                "reduceOptions": last,
                "colorMode": "value",
                "graphMode": "area",
                "justifyMode": "auto",
                "orientation": "auto",
                "textMode": "value",
            }),
            PanelKind::Bars => json!({
                "reduceOptions": last,
                "displayMode": "basic",
                "orientation": "horizontal",
                "valueMode": "color",
                "showUnfilled": true,
            }),
            PanelKind::Heatmap => json!({
                "calculate": false,
                "cellGap": 1,
                "color": {"mode": "scheme", "scheme": "Blues", "steps": 64},
                "yAxis": {"axisPlacement": "left", "unit": self.unit},
                "legend": {"show": true},
                "tooltip": {"mode": "single", "yHistogram": false},
            }),
            PanelKind::Matrix => json!({"showHeader": true, "cellHeight": "sm"}),
        }
    }
}

impl PanelKind {
    /// As Grafana calls it.
    const fn name(self) -> &'static str {
        match self {
            Self::Graph => "timeseries",
            Self::Stat => "stat",
            Self::Bars => "bargauge",
            Self::Heatmap => "heatmap",
            Self::Matrix => "table",
        }
    }
}
