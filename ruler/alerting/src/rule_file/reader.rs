//! Finds groups and rules in a tree of YAML, and all that is wrong in them.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use config::mistake::nearest;
use config::values::{Count, Period};
use config::yaml::{NodeValue, Place, YamlEntry as Entry, YamlNode as Node};
use model::labels::METRIC_NAME;
use promql::expression::Expression;

use super::{RuleFileError, RuleFileOptions};
use crate::group::{AlertingRule, RecordingRule, Rule, RuleGroup, RuleText};

/// The keys of a mapping.
pub(crate) struct Keys {
    /// What the mapping is.
    pub(crate) what: &'static str,
    /// Prometheus' name for the mapping, which its error about other keys has.
    pub(crate) of: &'static str,
    pub(crate) known: &'static [&'static str],
}

const FILE: Keys = Keys { what: "a rule file", of: "rulefmt.RuleGroups", known: &["groups"] };

const GROUP: Keys = Keys {
    what: "a group",
    of: "rulefmt.RuleGroup",
    known: &[
        "name",
        "interval",
        "query_offset",
        "limit",
        "rules",
        "labels",
        "sources",
        "partial_response_strategy",
        "align_evaluation_time_on_interval",
    ],
};

const RULE: Keys = Keys {
    what: "a rule",
    of: "rulefmt.Rule",
    known: &["record", "alert", "expr", "for", "keep_firing_for", "labels", "annotations"],
};

/// Goes through a file once, and notes the mistakes on its way.
pub(crate) struct Reader<'a> {
    file: &'a str,
    options: &'a RuleFileOptions,
    errors: Vec<RuleFileError>,
    /// Keys that have no effect.
    pub(super) warnings: Vec<(Place, String)>,
    /// Which rule the next errors are about.
    context: String,
    group_names: HashSet<String>,
}

/// The values of a mapping by key.
pub(crate) type Fields<'n> = BTreeMap<&'n str, &'n Node>;

/// A text with its place.
pub(crate) type Text<'n> = (Place, &'n str);

/// Texts by name, each with the place of its name.
pub(crate) type Texts<'n> = BTreeMap<&'n str, Text<'n>>;

impl<'a> Reader<'a> {
    pub(crate) fn new(file: &'a str, options: &'a RuleFileOptions) -> Self {
        let (context, group_names) = (String::new(), HashSet::new());
        Self { file, options, errors: vec![], warnings: vec![], context, group_names }
    }

    /// Gives back what was read, unless there was a mistake.
    pub(crate) fn finish<T>(mut self, read: T) -> Result<T, Vec<RuleFileError>> {
        self.errors.sort_by_key(|error| error.places.first().copied());
        if self.errors.is_empty() { Ok(read) } else { Err(self.errors) }
    }

    pub(crate) fn groups(&mut self, root: &Node) -> Vec<RuleGroup> {
        let fields = self.fields(root, &FILE).unwrap_or_default();
        // Go drops the empty items of a list.
        let groups = self.list(&fields, "groups").iter().filter(|group| !group.is_null());
        groups.filter_map(|group| self.group(group)).collect()
    }

    /// `None` if there is something else in the place of a group.
    pub(crate) fn group(&mut self, node: &Node) -> Option<RuleGroup> {
        let fields = self.fields(node, &GROUP)?;
        let name = self.text(&fields, "name").map(|(_, name)| name).unwrap_or_default();
        if name.is_empty() {
            self.note(&[node.place], "Groupname must not be empty");
        } else if !self.group_names.insert(name.to_owned()) {
            let why = format!("groupname: \"{name}\" is repeated in the same file");
            self.note(&[node.place], &why);
        }
        if let Some(node) = fields.get("align_evaluation_time_on_interval") {
            let text = "align_evaluation_time_on_interval has no effect: groups are spread over their interval";
            self.warnings.push((node.place, text.to_owned()));
        }
        let interval = self.duration(&fields, "interval").filter(|interval| !interval.is_zero());
        let query_offset = self.duration(&fields, "query_offset");
        let limit = self.limit(&fields);
        let reads_sources = self.reads_sources(&fields);
        let allows_partial_response = self.allows_partial_response(&fields, reads_sources);
        let labels = self.texts(&fields, "labels");
        self.check_label_names(&labels);
        let mut rules = vec![];
        let written = self.list(&fields, "rules").iter().filter(|rule| !rule.is_null());
        for (i, rule) in written.enumerate() {
            let rule_name = ["alert", "record"].iter().find_map(|key| rule.text_of(key));
            let rule_name = rule_name.unwrap_or_default();
            self.context = format!("group {name:?}, rule {}, {rule_name:?}: ", i + 1);
            rules.extend(self.rule(rule, &labels));
            self.context.clear();
        }
        Some(RuleGroup {
            name: name.to_owned(),
            interval,
            query_offset,
            limit,
            reads_sources,
            allows_partial_response,
            rules,
        })
    }

    /// `None` after a mistake that leaves nothing to build a rule from.
    fn rule(&mut self, node: &Node, group_labels: &Texts<'_>) -> Option<Rule> {
        let fields = self.fields(node, &RULE)?;
        let is_given = |(_, text): &Text<'_>| !text.is_empty();
        let record = self.text(&fields, "record").filter(is_given);
        let alert = self.text(&fields, "alert").filter(is_given);
        match (record, alert) {
            (Some((record, _)), Some((alert, _))) => {
                self.note(&[record, alert], "only one of 'record' and 'alert' must be set");
            }
            (None, None) => self.note(&[node.place], "one of 'record' or 'alert' must be set"),
            _ => {}
        }
        let expression = self.expression(node, &fields);
        let own_labels = self.texts(&fields, "labels");
        let mut labels = group_labels.clone();
        labels.extend(&own_labels);
        let annotations = self.texts(&fields, "annotations");
        let for_duration = self.duration(&fields, "for").unwrap_or_default();
        let keep_firing_for = self.duration(&fields, "keep_firing_for").unwrap_or_default();
        if let Some(record) = record {
            let only_for_alerts = [
                ("annotations", !annotations.is_empty()),
                ("for", !for_duration.is_zero()),
                ("keep_firing_for", !keep_firing_for.is_zero()),
            ];
            self.check_recording(record, only_for_alerts);
        }
        self.check_label_names(&own_labels);
        if let Some((place, _)) = annotations.get("") {
            self.note(&[*place], "invalid annotation name: ");
        }
        let Some((_, name)) = alert else {
            let owned = |(name, (_, text)): (&&str, &Text<'_>)| ((*name).into(), (*text).into());
            let labels = labels.iter().map(owned).collect();
            let name = record?.1.to_owned();
            return Some(Rule::Recording(RecordingRule { name, expression: expression?, labels }));
        };
        let labels = self.templates("label", name, &labels);
        let annotations = self.templates("annotation", name, &annotations);
        Some(Rule::Alerting(AlertingRule {
            name: name.to_owned(),
            expression: expression?,
            for_duration,
            keep_firing_for,
            labels,
            annotations,
        }))
    }

    fn expression(&mut self, rule: &Node, fields: &Fields<'_>) -> Option<Arc<Expression>> {
        let place = fields.get("expr").map_or(rule.place, |expr| expr.place);
        let text = match fields.get("expr").map(|expr| &expr.value) {
            None | Some(NodeValue::Null) => "",
            Some(_) => self.text(fields, "expr")?.1,
        };
        if text.is_empty() {
            self.note(&[place], "field 'expr' must be set in rule");
            return None;
        }
        let expression = Expression::parse(text, self.options.promql);
        let in_error = |error| self.note(&[place], &format!("could not parse expression: {error}"));
        expression.map(Arc::new).map_err(in_error).ok()
    }

    fn check_recording(&mut self, (place, name): Text<'_>, only_for_alerts: [(&str, bool); 3]) {
        for (field, _) in only_for_alerts.iter().filter(|(_, is_given)| *is_given) {
            self.note(&[place], &format!("invalid field '{field}' in recording rule"));
        }
        // Any other text is a name; this one is most likely an expression.
        if name.contains(['{', '}']) {
            let why = "braces present in the recording rule name; should it be in expr?";
            self.note(&[place], &format!("{why}: {name}"));
        }
    }

    fn check_label_names(&mut self, labels: &Texts<'_>) {
        for name in ["", METRIC_NAME] {
            if let Some((place, _)) = labels.get(name) {
                self.note(&[*place], &format!("invalid label name: {name}"));
            }
        }
    }

    fn templates(
        &mut self,
        kind: &str,
        alert: &str,
        texts: &Texts<'_>,
    ) -> BTreeMap<String, RuleText> {
        let mut templates = BTreeMap::new();
        for (name, (place, text)) in texts {
            match RuleText::parse(alert, text) {
                Ok(text) => {
                    let errors = text.mistakes().into_iter().map(|mistake| mistake.error);
                    self.warnings
                        .extend(errors.map(|error| (*place, format!("{kind} {name:?}: {error}"))));
                    templates.insert((*name).to_owned(), text);
                }
                Err(error) => self.note(&[*place], &format!("{kind} {name:?}: {error}")),
            }
        }
        templates
    }
}

impl Reader<'_> {
    pub(crate) fn note(&mut self, places: &[Place], text: &str) {
        let text = format!("{}{text}", self.context);
        let (file, places) = (self.file.to_owned(), places.to_vec());
        self.errors.push(RuleFileError { file, places, text });
    }

    fn note_kind(&mut self, node: &Node, what: &str, expected: &str) {
        let found = match &node.value {
            NodeValue::Null => "nothing",
            NodeValue::Text(_) => "a string",
            NodeValue::List(_) => "a list",
            NodeValue::Map(_) => "a mapping",
            NodeValue::Invalid(reason) => return self.note(&[node.place], reason),
        };
        self.note(&[node.place], &format!("{what} must be {expected}, not {found}"));
    }

    pub(crate) fn fields<'n>(&mut self, node: &'n Node, keys: &Keys) -> Option<Fields<'n>> {
        if node.is_null() {
            return Some(Fields::new());
        }
        let NodeValue::Map(entries) = &node.value else {
            self.note_kind(node, keys.what, "a mapping");
            return None;
        };
        for entry in entries.iter() {
            let key = &*entry.key;
            if self.options.ignores_unknown_keys || keys.known.contains(&key) {
                continue;
            }
            let near = nearest(key, keys.known);
            let near = near.map(|near| format!("; did you mean '{near}'?")).unwrap_or_default();
            let why = format!("field {key} not found in type {}{near}", keys.of);
            self.note(&[entry.place], &why);
        }
        Some(entries.iter().map(|entry| (&*entry.key, &entry.node)).collect())
    }

    pub(crate) fn list<'n>(&mut self, fields: &Fields<'n>, key: &str) -> &'n [Node] {
        match fields.get(key).map(|node| (node, &node.value)) {
            None | Some((_, NodeValue::Null)) => &[],
            Some((_, NodeValue::List(nodes))) => nodes,
            Some((node, _)) => {
                self.note_kind(node, &format!("'{key}'"), "a list");
                &[]
            }
        }
    }

    /// `None` if there is no text, or something else.
    pub(crate) fn text<'n>(&mut self, fields: &Fields<'n>, key: &str) -> Option<Text<'n>> {
        let node = *fields.get(key)?;
        self.text_in(node, key).map(|text| (node.place, text))
    }

    pub(crate) fn text_in<'n>(&mut self, node: &'n Node, name: &str) -> Option<&'n str> {
        match &node.value {
            NodeValue::Null => None,
            NodeValue::Text(text) => Some(text),
            NodeValue::List(_) | NodeValue::Map(_) | NodeValue::Invalid(_) => {
                self.note_kind(node, &format!("'{name}'"), "a string");
                None
            }
        }
    }

    pub(crate) fn texts<'n>(&mut self, fields: &Fields<'n>, key: &str) -> Texts<'n> {
        let entries = match fields.get(key).map(|node| (node, &node.value)) {
            None | Some((_, NodeValue::Null)) => return Texts::new(),
            Some((_, NodeValue::Map(entries))) => entries,
            Some((node, _)) => {
                self.note_kind(node, &format!("'{key}'"), "a mapping");
                return Texts::new();
            }
        };
        let text = |entry: &'n Entry| {
            let text = self.text_in(&entry.node, &entry.key).unwrap_or_default();
            (&*entry.key, (entry.place, text))
        };
        entries.iter().map(text).collect()
    }

    pub(crate) fn duration(&mut self, fields: &Fields<'_>, key: &str) -> Option<Duration> {
        let (place, text) = self.text(fields, key)?;
        match text.parse::<Period>() {
            Ok(period) => Some(Duration::from_millis(period.ms.unsigned_abs())),
            Err(why) => {
                self.note(&[place], &why);
                None
            }
        }
    }

    fn reads_sources(&mut self, fields: &Fields<'_>) -> bool {
        let Some((place, text)) = self.text(fields, "sources") else { return false };
        if !matches!(text, "local" | "all") {
            self.note(&[place], &format!("'sources' must be 'local' or 'all', not {text:?}"));
        }
        text == "all"
    }

    /// Thanos ignores the case. An unknown value is only a warning, because earlier versions accepted any.
    fn allows_partial_response(&mut self, fields: &Fields<'_>, reads_sources: bool) -> bool {
        let Some(node) = fields.get("partial_response_strategy") else { return false };
        let strategy = match &node.value {
            NodeValue::Null => return false,
            NodeValue::Text(text) => Some(text.to_ascii_lowercase()),
            NodeValue::List(_) | NodeValue::Map(_) | NodeValue::Invalid(_) => None,
        };
        let reason = match strategy.as_deref() {
            Some("" | "abort") => return false,
            Some("warn") if reads_sources => return true,
            Some("warn") => "only a group with 'sources: all' can get a partial response",
            _ => "it must be 'abort' or 'warn'",
        };
        let text = format!("partial_response_strategy has no effect: {reason}");
        self.warnings.push((node.place, text));
        false
    }

    /// Any negative number means none, as in Prometheus.
    fn limit(&mut self, fields: &Fields<'_>) -> usize {
        let Some((place, text)) = self.text(fields, "limit") else { return 0 };
        let number = text.strip_prefix('-').unwrap_or(text).parse::<Count>();
        match number.map(|Count(count)| usize::try_from(count).unwrap_or(usize::MAX)) {
            Ok(_) if text.starts_with('-') => 0,
            Ok(limit) => limit,
            Err(why) => {
                self.note(&[place], &why);
                0
            }
        }
    }
}
