//! The parameters of `/api/v1/rules`, for this cluster's rules and those of sources. They are read in Prometheus' order, and
//! rejected with its messages.

use aws_lc_rs::digest::{SHA256, digest};
use chassis::form::{Form, bad_data, bad_parameter, number_error};
use model::{Failure, Matcher};
use promql::parse::parse_match_within;
use serde::Serialize;

const TOKEN: &str = "group_next_token";

/// Which rules a request selects.
#[derive(Debug)]
pub struct RuleFilter {
    /// One of these has to match the configured labels of a rule, unless there are none.
    pub selectors: Vec<Vec<Matcher>>,
    /// The parameter `type`.
    pub kind: RuleKindFilter,
    rule_names: Vec<String>,
    group_names: Vec<String>,
    files: Vec<String>,
    /// Whether rules are listed without their alerts.
    pub excludes_alerts: bool,
    page: Option<Page>,
}

/// The kinds of rules that a request selects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RuleKindFilter {
    /// Both kinds.
    Any,
    /// Only alerting rules.
    Alerting,
    /// Only recording rules.
    Recording,
}

#[derive(Debug, PartialEq, Eq)]
struct Page {
    groups_max: usize,
    /// The token of its first group; empty for the first page.
    token: String,
}

/// The data of a response.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct RuleGroupPage<G> {
    groups: Vec<G>,
    #[serde(skip_serializing_if = "Option::is_none")]
    group_next_token: Option<String>,
}

impl RuleFilter {
    /// Reads the parameters.
    ///
    /// # Errors
    /// When one is invalid.
    pub fn read(form: &Form) -> Result<Self, Failure> {
        let all = |name: &str| form.all(name).map(str::to_owned).collect();
        let mut budget = chassis::blocking::regex_budget();
        let selectors = form.all("match[]").map(|text| parse_match_within(text, &mut budget));
        let selectors = selectors.collect::<Result<_, _>>();
        let selectors = selectors.map_err(|error| bad_data(error.to_string()))?;
        let kind = match form.first("type").to_lowercase().as_str() {
            "" => RuleKindFilter::Any,
            "alert" => RuleKindFilter::Alerting,
            "record" => RuleKindFilter::Recording,
            kind => {
                return Err(bad_parameter("type", format_args!("not supported value {kind:?}")));
            }
        };
        let excludes_alerts = match form.first("exclude_alerts").to_lowercase().as_str() {
            "1" | "t" | "true" => true,
            "" | "0" | "f" | "false" => false,
            text => {
                let why = format_args!(
                    "error converting exclude_alerts: strconv.ParseBool: parsing {text:?}: invalid syntax"
                );
                return Err(bad_parameter("exclude_alerts", why));
            }
        };
        Ok(Self {
            selectors,
            kind,
            rule_names: all("rule_name[]"),
            group_names: all("rule_group[]"),
            files: all("file[]"),
            excludes_alerts,
            page: Page::read(form.first("group_limit"), form.first(TOKEN))?,
        })
    }

    /// Whether a rule is selected. `label` returns the value of one of its configured labels.
    pub fn shows_rule<'a>(
        &self,
        is_alerting: bool,
        name: &str,
        label: impl Fn(&str) -> Option<&'a str>,
    ) -> bool {
        let other = if is_alerting { RuleKindFilter::Recording } else { RuleKindFilter::Alerting };
        let matches =
            |matcher: &Matcher| matcher.matches(label(matcher.name()).unwrap_or_default());
        self.kind != other
            && allows(&self.rule_names, name)
            && (self.selectors.is_empty() || self.selectors.iter().any(|it| it.iter().all(matches)))
    }

    /// The requested page of `groups`, each of which follows its file and name. `entry` returns `None` for a group without
    /// a selected rule.
    ///
    /// # Errors
    /// When the page's token belongs to no group.
    pub fn select<'a, G, E>(
        &self,
        groups: impl Iterator<Item = (&'a str, &'a str, G)>,
        mut entry: impl FnMut(G) -> Option<E>,
    ) -> Result<RuleGroupPage<E>, Failure> {
        let (groups_max, first) =
            self.page.as_ref().map_or((usize::MAX, ""), |it| (it.groups_max, it.token.as_str()));
        let mut groups =
            groups.skip_while(|it| !first.is_empty() && token(it.0, it.1) != first).peekable();
        if !first.is_empty() && groups.peek().is_none() {
            let why = format_args!("invalid group_next_token '{first}'. were rule groups changed?");
            return Err(bad_parameter(TOKEN, why));
        }
        let mut page = RuleGroupPage { groups: vec![], group_next_token: None };
        let groups =
            groups.filter(|it| allows(&self.files, it.0) && allows(&self.group_names, it.1));
        for (file, name, group) in groups {
            let Some(entry) = entry(group) else { continue };
            if page.groups.len() == groups_max {
                page.group_next_token = Some(token(file, name));
                break;
            }
            page.groups.push(entry);
        }
        Ok(page)
    }
}

impl Page {
    fn read(limit: &str, token: &str) -> Result<Option<Self>, Failure> {
        if limit.is_empty() {
            let why = "group_limit needs to be present in order to paginate over the groups";
            return if token.is_empty() { Ok(None) } else { Err(bad_parameter(TOKEN, why)) };
        }
        let groups = limit.parse::<i32>().map_err(|error| {
            let why = number_error("ParseInt", limit, &error);
            bad_parameter(
                "group_limit",
                format_args!("group_limit needs to be a valid number: {why}"),
            )
        })?;
        let groups_max = usize::try_from(groups).ok().filter(|groups| *groups > 0);
        let why = "group_limit needs to be greater than 0";
        let groups_max = groups_max.ok_or_else(|| bad_parameter("group_limit", why))?;
        Ok(Some(Self { groups_max, token: token.to_owned() }))
    }
}

fn allows(names: &[String], name: &str) -> bool {
    names.is_empty() || names.iter().any(|it| it == name)
}

/// Identifies the first group of a page.
fn token(file: &str, name: &str) -> String {
    let hash = digest(&SHA256, format!("{file};{name}").as_bytes());
    hash.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}
