//! Which rules somebody wants to see, by the parameters of `/api/v1/rules`. They are read in Prometheus' order, and refused in
//! its words.

use alerting::group::{Rule, RuleGroupId};
use aws_lc_rs::digest::{SHA256, digest};
use chassis::form::{Form, bad_data, bad_parameter, number_error};
use model::{Failure, Matcher};
use promql::parse::parse_match;

const TOKEN: &str = "group_next_token";

/// The parameters.
#[derive(Debug)]
pub(super) struct RuleFilter {
    /// One of these has to match the configured labels of a rule; any do if there are none.
    selectors: Vec<Vec<Matcher>>,
    kind: RuleKind,
    rule_names: Vec<String>,
    group_names: Vec<String>,
    files: Vec<String>,
    pub(super) excludes_alerts: bool,
    pub(super) page: Option<Page>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RuleKind {
    Any,
    Alerting,
    Recording,
}

/// Groups come page by page to those who ask for it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Page {
    /// How many groups it has.
    pub(super) groups_max: usize,
    /// The token of its first group; empty for the first page.
    pub(super) token: String,
}

impl RuleFilter {
    pub(super) fn read(form: &Form) -> Result<Self, Failure> {
        let all = |name: &str| form.all(name).map(str::to_owned).collect();
        let selectors = form.all("match[]").map(parse_match).collect::<Result<_, _>>();
        let selectors = selectors.map_err(|error| bad_data(error.to_string()))?;
        let kind = match form.first("type").to_lowercase().as_str() {
            "" => RuleKind::Any,
            "alert" => RuleKind::Alerting,
            "record" => RuleKind::Recording,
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

    pub(super) fn shows_group(&self, group: &RuleGroupId) -> bool {
        let is_in = |names: &[String], name: &String| names.is_empty() || names.contains(name);
        is_in(&self.group_names, &group.name) && is_in(&self.files, &group.namespace)
    }

    pub(super) fn shows_rule(&self, rule: &Rule) -> bool {
        let is_kind = match rule {
            Rule::Alerting(_) => self.kind != RuleKind::Recording,
            Rule::Recording(_) => self.kind != RuleKind::Alerting,
        };
        let is_named =
            self.rule_names.is_empty() || self.rule_names.iter().any(|name| name == rule.name());
        if !is_kind || !is_named || self.selectors.is_empty() {
            return is_kind && is_named;
        }
        let labels = rule.labels();
        let value = |name: &str| labels.get(name).copied().unwrap_or_default();
        let matches = |matcher: &Matcher| matcher.matches(value(matcher.name()));
        self.selectors.iter().any(|selector| selector.iter().all(matches))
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

    /// The refusal of a token that belongs to no group.
    pub(super) fn unknown_token(&self) -> Failure {
        let token = &self.token;
        let why = format_args!("invalid group_next_token '{token}'. were rule groups changed?");
        bad_parameter(TOKEN, why)
    }
}

/// What names a group as the first one of a page.
pub(super) fn token(group: &RuleGroupId) -> String {
    let hash = digest(&SHA256, group.to_string().as_bytes());
    hash.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}
